//! Opens a store: reads its journal and starts its tasks.

use crate::LogStore;
use crate::append::registered_schemas::RegisteredSchemas;
use crate::commit_hooks::CommitHooks;
use crate::compaction::cleaner::Cleaner;
use crate::counters::Counters;
use crate::deletion::directories::Directories;
use crate::journal::commit_queue::CommitQueue;
use crate::journal::disk_reserve::Reserve;
use crate::journal::pending_bytes::PendingBytes;
use crate::journal::size_limit::SizeLimit;
use crate::lifecycle::Lifecycle;
use crate::partition::map::Partitions;
use crate::partition_load::Activity;
use crate::reads::disk_read_cache::SharedReads;
use crate::reads::flushed_batches::FlushedBatches;
use crate::recovery::journal_replay::replay;
use crate::recovery::load_queue::Loads;
use crate::recovery::request_line::Gather;
use crate::replicas::read_checkpoints;
use crate::retention::waiting::{Removals, UntimedSegments};
use crate::segments::flush::FLUSH_WORKERS;
use crate::segments::flush_queue::FlushQueue;
use crate::segments::segment_files::SegmentFiles;
use crate::types::{StoreError, StoreOptions};
use coreline_io::{Runtime, TaskGroup};
use coreline_pure::stalls::write_times::WriteTimes;
use std::rc::Rc;
impl<R: Runtime> LogStore<R> {
    /// Opens the store of `options.shard` and reads its journal. Partitions are loaded at their first use.
    ///
    /// # Errors
    /// An I/O error, or a journal that is damaged or missing.
    pub async fn open(runtime: R, mut options: StoreOptions) -> Result<Rc<Self>, StoreError> {
        options.journal_file_bytes -= options.journal_file_bytes % coreline_io::BLOCK as u64;
        options.check();
        let replay = replay(&runtime, &options).await?;
        let cleaner = Cleaner::new(options.cleaner.clone());
        let flushed_batches = FlushedBatches::new(options.cache_bytes_max, options.cache_bytes_grown);
        let reserve = Reserve::new(&replay.files.dir, options.reserve_bytes);
        let replicas = read_checkpoints(&runtime, &options.data_dir, &options.checkpoint_numbers).await;
        let schemas = RegisteredSchemas::new(options.schemas.clone());
        let store = Rc::new(Self {
            files: SegmentFiles::new(options.open_files_max),
            rt: runtime,
            commits: CommitQueue::new(options.commit_pause_max),
            options,
            lifecycle: Lifecycle::default(),
            partitions: Partitions::default(),
            pending: PendingBytes::default(),
            flushed_batches,
            hooks: CommitHooks::default(),
            counters: Counters::default(),
            contents: replay.contents,
            journal: Rc::new(replay.files),
            flushes: FlushQueue::default(),
            cleaner,
            reserve,
            loads: Loads::default(),
            gather: Gather::default(),
            size_limit: SizeLimit::new(replay.costs),
            states: replay.states,
            directories: Directories::default(),
            removals: Removals::default(),
            untimed: UntimedSegments::default(),
            shared_reads: SharedReads::default(),
            activity: Activity::default(),
            replicas,
            schemas,
            write_times: WriteTimes::default(),
        });
        drop(store.rt.spawn(TaskGroup::Replication, "journal writer", store.clone().run_writer()));
        for _ in 0..FLUSH_WORKERS {
            drop(store.rt.spawn(TaskGroup::Flush, "flusher", store.clone().run_flusher()));
        }
        drop(store.rt.spawn(TaskGroup::Background, "cleaner", store.clone().run_cleaner()));
        drop(store.rt.spawn(TaskGroup::Background, "retention", store.clone().run_retention()));
        drop(store.rt.spawn(TaskGroup::Background, "high watermarks", store.clone().run_checkpoints()));
        if store.options.shard == 0 {
            drop(store.rt.spawn(TaskGroup::Background, "remove leftovers", store.clone().remove_leftovers()));
        }
        Ok(store)
    }
}
