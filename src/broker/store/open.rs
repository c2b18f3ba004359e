//! Opens a store: reads its journal and starts its tasks.

use crate::broker::store::LogStore;
use crate::broker::store::append::registered_schemas::RegisteredSchemas;
use crate::broker::store::commit_hooks::CommitHooks;
use crate::broker::store::compaction::cleaner::Cleaner;
use crate::broker::store::counters::Counters;
use crate::broker::store::deletion::directories::Directories;
use crate::broker::store::journal::commit_queue::CommitQueue;
use crate::broker::store::journal::disk_reserve::Reserve;
use crate::broker::store::journal::pending_bytes::PendingBytes;
use crate::broker::store::journal::size_limit::SizeLimit;
use crate::broker::store::lifecycle::Lifecycle;
use crate::broker::store::partition::map::Partitions;
use crate::broker::store::partition_load::Activity;
use crate::broker::store::reads::disk_read_cache::SharedReads;
use crate::broker::store::reads::flushed_batches::FlushedBatches;
use crate::broker::store::recovery::journal_replay::replay;
use crate::broker::store::recovery::load_queue::Loads;
use crate::broker::store::recovery::request_line::Gather;
use crate::broker::store::replicas::read_checkpoints;
use crate::broker::store::retention::waiting::{Removals, UntimedSegments};
use crate::broker::store::segments::flush::FLUSH_WORKERS;
use crate::broker::store::segments::flush_queue::FlushQueue;
use crate::broker::store::segments::segment_files::SegmentFiles;
use crate::broker::store::types::{StoreError, StoreOptions};
use crate::stalls::write_times::WriteTimes;
use coreline_io::{Runtime, TaskGroup};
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
