//! Recovery at startup: reads the journal, then loads each partition when it is first used.
//!
//! | module | purpose |
//! | --- | --- |
//! | `journal_replay`, `journal_damage`, `journal_contents` | reads the journal, tells corruption from a torn write, keeps the records until they are loaded |
//! | `left_out_batches` | reads flushed records from the journal again, if the segments lack them |
//! | `clean_shutdown`, `power_loss`, `older_version` | how the last process ended, and what that invalidates |
//! | `load`, `load_queue` | loads a partition |
//! | `from_state` | a load that does not read the directory |
//! | `directory_files`, `log_end`, `segment_marks`, `missing_indexes` | a load that reads it |
//! | `unsynced_files` | makes durable what a load has accepted |
//! | `missing_records`, `missing_segments`, `holes`, `refused_partitions` | refuses a log that has lost records, and keeps its part of the journal |

pub(crate) mod clean_shutdown;
mod directory_files;
mod from_state;
mod holes;
pub(crate) mod journal_contents;
mod journal_damage;
pub(crate) mod journal_replay;
mod left_out_batches;
mod load;
mod load_queue;
mod log_end;
mod missing_indexes;
mod missing_records;
mod missing_segments;
pub(crate) mod older_version;
pub(crate) mod power_loss;
pub(crate) mod refused_partitions;
mod segment_marks;
mod unsynced_files;

use crate::checkpoints::high_watermarks::HighWatermarks;
use crate::checkpoints::segment_lists::SegmentLists;
use crate::checkpoints::states::StateCheckpoints;
use crate::cleaner_queue::CleanerQueue;
use crate::commit::Committer;
use crate::common::Common;
use crate::corrupt_replicas::Damage;
use crate::counters::Counters;
use crate::files::PartitionFiles;
use crate::files::directories::Directories;
use crate::flush_queue::FlushScheduler;
use crate::indexes::Indexes;
use crate::journal::Journal;
use crate::lifecycle::Lifecycle;
use crate::partition::map::Partitions;
use crate::partition::truncation_lock::Turns;
use crate::recovery::journal_contents::JournalContents;
use crate::recovery::load_queue::Loads;
use crate::recovery::refused_partitions::RefusedRecords;
use crate::removals::Removals;
use crate::segments::SegmentWriter;
use crate::types::StoreOptions;
use coreline_io::Runtime;
use std::rc::Rc;

/// Loads partitions from their files and from the journal.
pub(crate) struct Loader {
    rt: Runtime,
    options: Rc<StoreOptions>,
    lifecycle: Rc<Lifecycle>,
    partitions: Rc<Partitions>,
    counters: Rc<Counters>,
    turns: Rc<Turns>,
    damage: Rc<Damage>,
    cleaner_queue: Rc<CleanerQueue>,
    journal: Rc<Journal>,
    high_watermarks: Rc<HighWatermarks>,
    lists: Rc<SegmentLists>,
    states: Rc<StateCheckpoints>,
    files: Rc<PartitionFiles>,
    directories: Rc<Directories>,
    flush_queue: Rc<FlushScheduler>,
    indexes: Rc<Indexes>,
    removals: Rc<Removals>,
    segments: Rc<SegmentWriter>,
    commits: Rc<Committer>,
    contents: Rc<JournalContents>,
    refused: Rc<RefusedRecords>,
    loads: Loads,
}

impl Loader {
    #[expect(clippy::too_many_arguments, reason = "one for each part that this one calls")]
    pub(crate) fn new(
        common: &Common,
        turns: &Rc<Turns>,
        damage: &Rc<Damage>,
        cleaner_queue: &Rc<CleanerQueue>,
        journal: &Rc<Journal>,
        high_watermarks: &Rc<HighWatermarks>,
        lists: &Rc<SegmentLists>,
        states: &Rc<StateCheckpoints>,
        files: &Rc<PartitionFiles>,
        directories: &Rc<Directories>,
        flush_queue: &Rc<FlushScheduler>,
        indexes: &Rc<Indexes>,
        removals: &Rc<Removals>,
        segments: &Rc<SegmentWriter>,
        commits: &Rc<Committer>,
        contents: &Rc<JournalContents>,
        refused: &Rc<RefusedRecords>,
    ) -> Rc<Self> {
        Rc::new(Self {
            rt: common.rt.clone(),
            options: Rc::clone(&common.options),
            lifecycle: Rc::clone(&common.lifecycle),
            partitions: Rc::clone(&common.partitions),
            counters: Rc::clone(&common.counters),
            turns: Rc::clone(turns),
            damage: Rc::clone(damage),
            cleaner_queue: Rc::clone(cleaner_queue),
            journal: Rc::clone(journal),
            high_watermarks: Rc::clone(high_watermarks),
            lists: Rc::clone(lists),
            states: Rc::clone(states),
            files: Rc::clone(files),
            directories: Rc::clone(directories),
            flush_queue: Rc::clone(flush_queue),
            indexes: Rc::clone(indexes),
            removals: Rc::clone(removals),
            segments: Rc::clone(segments),
            commits: Rc::clone(commits),
            contents: Rc::clone(contents),
            refused: Rc::clone(refused),
            loads: Loads::new(common.options.unflushed_bytes_max),
        })
    }
}
