//! Writes batches from memory to segments, for flushes and direct writes.
//!
//! | module | purpose |
//! | --- | --- |
//! | `flush` | the writes of one partition, and their order |
//! | `flush_round` | many partitions with shared syncs |
//! | `roll` | ends a segment and completes its files |
//! | `release` | lets the journal free what is durable in segments |

mod flush;
mod flush_round;
mod release;
mod roll;

use crate::cache::BatchCache;
use crate::checkpoints::segment_lists::SegmentLists;
use crate::checkpoints::states::StateCheckpoints;
use crate::cleaner_queue::CleanerQueue;
use crate::common::Common;
use crate::disk_reserve::Reserve;
use crate::files::PartitionFiles;
use crate::flush_queue::FlushScheduler;
use crate::indexes::Indexes;
use crate::journal::Journal;
use crate::segment_locks::SegmentLocks;
use std::rc::Rc;

/// Writes the segments of loaded partitions, with their indexes, producer snapshots and small files.
pub(crate) struct SegmentWriter {
    common: Rc<Common>,
    reserve: Rc<Reserve>,
    cleaner_queue: Rc<CleanerQueue>,
    cache: Rc<BatchCache>,
    journal: Rc<Journal>,
    lists: Rc<SegmentLists>,
    states: Rc<StateCheckpoints>,
    files: Rc<PartitionFiles>,
    flush_queue: Rc<FlushScheduler>,
    locks: Rc<SegmentLocks>,
    indexes: Rc<Indexes>,
}

impl SegmentWriter {
    #[expect(clippy::too_many_arguments, reason = "one for each part that this one calls")]
    pub(crate) fn new(
        common: &Rc<Common>,
        reserve: &Rc<Reserve>,
        cleaner_queue: &Rc<CleanerQueue>,
        cache: &Rc<BatchCache>,
        journal: &Rc<Journal>,
        lists: &Rc<SegmentLists>,
        states: &Rc<StateCheckpoints>,
        files: &Rc<PartitionFiles>,
        flush_queue: &Rc<FlushScheduler>,
        locks: &Rc<SegmentLocks>,
        indexes: &Rc<Indexes>,
    ) -> Rc<Self> {
        Rc::new(Self {
            common: Rc::clone(common),
            reserve: Rc::clone(reserve),
            cleaner_queue: Rc::clone(cleaner_queue),
            cache: Rc::clone(cache),
            journal: Rc::clone(journal),
            lists: Rc::clone(lists),
            states: Rc::clone(states),
            files: Rc::clone(files),
            flush_queue: Rc::clone(flush_queue),
            locks: Rc::clone(locks),
            indexes: Rc::clone(indexes),
        })
    }
}
