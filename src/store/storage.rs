//! The parts below the commit, which keep a store's files and what is known of them. Each higher part needs many of them.

use crate::cache::BatchCache;
use crate::checkpoints::high_watermarks::HighWatermarks;
use crate::checkpoints::segment_lists::SegmentLists;
use crate::checkpoints::states::StateCheckpoints;
use crate::cleaner_queue::CleanerQueue;
use crate::common::Common;
use crate::corrupt_replicas::Damage;
use crate::delayed_file_deletion::Removals;
use crate::disk_reserve::Reserve;
use crate::files::PartitionFiles;
use crate::files::directories::Directories;
use crate::flush_queue::FlushScheduler;
use crate::full_disk_write_refusals::FreeSpace;
use crate::indexes::Indexes;
use crate::journal::Journal;
use crate::segment_locks::SegmentLocks;
use crate::segments::SegmentWriter;
use std::rc::Rc;

/// Layers 2 to 4 of a store, which the higher parts share. None of these parts keeps the whole, so no `Rc` forms a cycle.
pub(crate) struct Storage {
    pub(crate) reserve: Rc<Reserve>,
    pub(crate) damage: Rc<Damage>,
    pub(crate) cleaner_queue: Rc<CleanerQueue>,
    pub(crate) cache: Rc<BatchCache>,
    pub(crate) journal: Rc<Journal>,
    pub(crate) high_watermarks: Rc<HighWatermarks>,
    pub(crate) lists: Rc<SegmentLists>,
    pub(crate) states: Rc<StateCheckpoints>,
    pub(crate) files: Rc<PartitionFiles>,
    pub(crate) directories: Rc<Directories>,
    pub(crate) flush_queue: Rc<FlushScheduler>,
    pub(crate) space: Rc<FreeSpace>,
    pub(crate) locks: Rc<SegmentLocks>,
    pub(crate) indexes: Rc<Indexes>,
    pub(crate) removals: Rc<Removals>,
    pub(crate) segments: Rc<SegmentWriter>,
}

impl Storage {
    /// Builds the other parts around those that startup has read from the disk.
    pub(crate) fn new(
        common: &Rc<Common>,
        journal: Rc<Journal>,
        high_watermarks: Rc<HighWatermarks>,
        states: Rc<StateCheckpoints>,
    ) -> Rc<Self> {
        let reserve = Rc::new(Reserve::new(journal.dir(), common.options.reserve_bytes));
        let cleaner_queue = Rc::new(CleanerQueue::new(&common.options.jobs));
        let damage = Damage::new(common);
        let cache = BatchCache::new(common);
        let lists = SegmentLists::new(common, &high_watermarks);
        let files = PartitionFiles::new(common, &lists, &states);
        let directories = Directories::new(common, &reserve, &files);
        let flush_queue = FlushScheduler::new(common, &journal);
        let space = FreeSpace::new(common, &journal);
        let locks = SegmentLocks::new(&cleaner_queue, &files, &flush_queue);
        let indexes = Indexes::new(common, &damage, &files, &locks);
        let removals = Removals::new(common, &files, &locks);
        let segments = SegmentWriter::new(
            common,
            &reserve,
            &cleaner_queue,
            &cache,
            &journal,
            &lists,
            &states,
            &files,
            &flush_queue,
            &locks,
            &indexes,
        );
        Rc::new(Self {
            reserve,
            damage,
            cleaner_queue,
            cache,
            journal,
            high_watermarks,
            lists,
            states,
            files,
            directories,
            flush_queue,
            space,
            locks,
            indexes,
            removals,
            segments,
        })
    }
}
