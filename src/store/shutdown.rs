//! Closes a store, and empties the journals when the number of cores changes.

use super::LogStore;
use super::journal::files::JournalFiles;
use super::journal::last_lap;
use super::lifecycle::StoreState;
use super::partition::Partition;
use super::recovery::clean_shutdown::{CleanMark, write_clean};
use super::segments::flush::{FLUSH_WORKERS, Limit};
use super::types::{PartitionSpec, StoreError, StoreOptions};
use coreline_io::{IoError, IoErrorKind, IoResult, Monotonic, Runtime};
use coreline_pure::error_code::ErrorCode;
use coreline_pure::ids::PartitionId;
use futures_util::StreamExt;
use futures_util::stream;
use std::cell::Cell;
use std::collections::BTreeSet;
use std::path::Path;
use std::rc::Rc;
use std::time::Duration;

/// Maximum number of partitions that are closed at the same time.
const CLOSE_CONCURRENCY: usize = 16;
const _: () = assert!(CLOSE_CONCURRENCY >= FLUSH_WORKERS);
/// The name of an emptied journal while it is being removed.
const DRAINED: &str = "drained";

impl<R: Runtime> LogStore<R> {
    /// Closes the store. Begins no flush after `within`. Marks the journal as clean if everything was flushed.
    pub(super) async fn close(self: &Rc<Self>, within: Option<Duration>) -> Result<(), StoreError> {
        let deadline = within.map(|time| self.rt.now().plus(time));
        if !self.lifecycle.is_open() {
            return Err(StoreError::Stopped);
        }
        self.lifecycle.enter(StoreState::Closing);
        self.cleaner.wake();
        self.wait_for_commits().await?;
        self.sync_journal().await?;
        self.write_high_watermarks().await;
        self.partitions.for_each(|partition| {
            partition
                .with_unless_packed(|log| log.refuse_acks_all(ErrorCode::KafkaStorageError, "the store is stopping"));
        });
        // Usually the closing of a partition ends its state, and those that are not closed in time keep theirs for the
        // next start. Without a limit all are closed, and one removal saves a note for each. A full disk may have no
        // room for notes, and the removal makes some for the flushes.
        if within.is_none() || self.disk_is_full() {
            self.remove_states().await.map_err(StoreError::io("remove the partitions' states"))?;
        }
        let (mut result, left, full) = self.close_partitions(deadline).await;
        if self.lifecycle.state() != StoreState::Closing {
            return Err(StoreError::Stopped);
        }
        self.write_segment_lists().await;
        self.journal.finish();
        if left > 0 {
            tracing::info!(partitions = left, "not flushed in time: the next start reads them from the journal");
        }
        if full > 0 {
            tracing::warn!(partitions = full, "the disk is full: what is in no segment yet stays in the journal");
        }
        // If the journal still holds records, some partitions could not be flushed: the next start must read it.
        if result.is_ok() && left == 0 && full == 0 && self.journal.all_live().next().is_none() {
            let mark = CleanMark { lap: self.journal.last_lap(), unsettled: self.still_unsettled() };
            // Without disk space for the mark, the next start loads partitions as after a crash.
            result = match self.write_clean_mark(mark).await {
                Err(error) if error.is_full() => Ok(()),
                written => written,
            };
        }
        self.lifecycle.enter(StoreState::Stopped);
        self.commits.wake.notify_all();
        self.flushes.wake();
        self.replicas.wake();
        result
    }

    /// Closes all partitions that may have something to flush. Returns the first error, how many partitions were left because
    /// `deadline` had passed, and how many because the disk was full.
    async fn close_partitions(self: &Rc<Self>, deadline: Option<Monotonic>) -> (Result<(), StoreError>, usize, usize) {
        // Chosen now: while a partition loads, its part of the journal is in other hands. One whose files are being cut
        // counts as loading, too.
        let is_due = |p: &Rc<Partition>| p.is_ready() || self.contents.holds(p.id) || self.replicas.has_turn(p.id);
        let due: Vec<_> = self.partitions.all().into_iter().filter(is_due).collect();
        let (left, full) = (Cell::new(0_usize), Cell::new(0_usize));
        let close_one = |partition| {
            let (left, full) = (&left, &full);
            async move {
                if deadline.is_some_and(|d| self.rt.now() >= d) {
                    left.set(left.get() + 1);
                    return Ok(());
                }
                let closed = self.close_partition(Rc::clone(&partition)).await;
                if closed.as_ref().is_err_and(StoreError::is_full) {
                    full.set(full.get() + 1);
                    return Ok(());
                }
                // A partition that cannot be loaded needs no closing, once its part of the journal is in a separate
                // file.
                let is_refused = !partition.is_ready() && !self.contents.holds(partition.id);
                if is_refused && self.lifecycle.state() == StoreState::Closing { Ok(()) } else { closed }
            }
        };
        let mut closing = stream::iter(due.into_iter().map(close_one)).buffer_unordered(CLOSE_CONCURRENCY);
        let mut result = Ok(());
        while let Some(closed) = closing.next().await {
            result = result.and(closed);
        }
        (result, left.get(), full.get())
    }

    /// Writes the clean mark. Removes the states before, because files may be changed by hand after a clean stop. The
    /// next start would remove them, too, but only after the mark, and it may be killed in between.
    async fn write_clean_mark(self: &Rc<Self>, mark: CleanMark) -> Result<(), StoreError> {
        self.remove_states().await.map_err(StoreError::io("remove the partitions' states"))?;
        write_clean(&self.rt, &self.journal.dir, mark).await
    }

    /// Returns the directories whose files may still hold unsynced bytes from before the start: partitions that were
    /// unsettled at the start and were not fully settled since.
    fn still_unsettled(&self) -> BTreeSet<String> {
        // A partition that was loaded from its recorded state is not settled until its old index blocks are written
        // again.
        let settled =
            |p: &Partition| p.with(|log| log.segments.iter().all(|s| !s.has_unsettled_indexes())) == Some(true);
        let unused = self.partitions.all().into_iter().filter(|p| !settled(p)).map(|p| p.dir_name());
        unused.filter(|name| self.contents.is_unsettled(name)).collect()
    }

    /// Waits until no commit is in progress or queued.
    async fn wait_for_commits(&self) -> Result<(), StoreError> {
        loop {
            let progress = self.lifecycle.next_progress();
            if !self.lifecycle.is_running() {
                return Err(StoreError::Stopped);
            }
            let has_uncommitted = |p: &Partition| p.with_unless_packed(|log| log.has_uncommitted()) == Some(true);
            if !self.commits.busy.get() && !self.has_work() && !self.partitions.any(has_uncommitted) {
                return Ok(());
            }
            progress.await;
        }
    }

    async fn close_partition(self: &Rc<Self>, partition: Rc<Partition>) -> Result<(), StoreError> {
        let closing = async {
            // If the segments cannot be taken, the log is not loaded any more: its files are being cut.
            loop {
                if !self.load_to_flush(&partition).await? {
                    return Ok(());
                }
                if self.take_segments_unless_stuck(&partition).await? {
                    break;
                }
            }
            let completed = self.complete_partition(&partition).await;
            // A deletion may be waiting for the segments, and the controller for the deletion.
            self.leave_segments(&partition);
            completed
        };
        let closed = closing.await;
        if self.resident(partition.id).is_none() {
            // The partition was deleted or has left since the list was made. The flush may have failed because the
            // directory disappeared during a load.
            return Ok(());
        }
        closed.map_err(|e| StoreError::io(format!("close {}", partition.dir_name()))(e))
    }

    /// Flushes a partition and completes its files. The caller must hold the segments lock.
    async fn complete_partition(self: &Rc<Self>, partition: &Rc<Partition>) -> IoResult<()> {
        if partition.with(|log| !log.is_touched() && log.files.has_start()) == Some(true) {
            // Nothing was added since the load, so the partition's state stays true.
            self.sync_segments(partition).await?;
            self.free_synced(partition);
            return Ok(());
        }
        // The state must end before the files are completed. It ends before the flush, which would write a new one.
        self.write_out_taken(partition, Limit::Committed, true, false).await?;
        // Without a directory, nothing was ever flushed: a full disk refused all appends.
        if partition.with(|log| log.is_touched() && log.files.has_directory()) != Some(true) {
            return Ok(());
        }
        if let Some(base) = partition.with(|log| log.complete()).flatten() {
            self.complete_files(partition, base).await?;
        }
        self.write_snapshots(partition).await
    }

    /// Moves the records of all journals to segments and removes the journals. This is needed when the number of cores
    /// changes, because other shards then own the partitions.
    ///
    /// The node calls this once, before any [`LogStore::open`]. It can be repeated after an interruption. `names`
    /// returns the spec of a partition if it still exists.
    ///
    /// # Errors
    /// As [`LogStore::open`], and if a journal could not be emptied, for example because the disk is full.
    pub async fn drain_journals(
        runtime: &R,
        options: &StoreOptions,
        names: &dyn Fn(PartitionId) -> Option<PartitionSpec>,
    ) -> Result<(), StoreError> {
        let root = options.data_dir.join("journal");
        let entries = match runtime.list_dir(&root).await {
            Ok(entries) => entries,
            Err(error) if error.kind == IoErrorKind::NotFound => return Ok(()),
            Err(error) => return Err(StoreError::io("list the journals")(error)),
        };
        let found: BTreeSet<u16> =
            entries.iter().filter_map(|e| e.name.strip_prefix("shard-").and_then(|n| n.parse().ok())).collect();
        if entries.iter().any(|entry| entry.name == DRAINED) {
            // An earlier call was interrupted.
            let removed = runtime.remove_dir_all(&root.join(DRAINED)).await;
            removed.map_err(StoreError::io("remove a drained journal"))?;
        }
        if found.is_empty() {
            return Ok(());
        }
        tracing::info!(journals = found.len(), "the number of cores has changed, journals are drained");
        for shard in found {
            let options = StoreOptions { shard, ..options.clone() };
            let store = LogStore::open(runtime.clone(), options).await?;
            store.states.lists.is_partial.set(true);
            store.keep_unknown(|id| names(id).is_some());
            let ids = store.contents.ids();
            for spec in ids.into_iter().filter_map(names) {
                store.assign(spec);
            }
            store.assignments_complete();
            store.shutdown().await?;
            if store.journal.all_live().next().is_some() {
                if store.lifecycle.disk_is_full() {
                    let cause = std::io::Error::from(std::io::ErrorKind::StorageFull);
                    let error = IoError::new("move the journal to segments", cause).on(&store.journal.dir);
                    return Err(StoreError::io("change the number of cores")(error));
                }
                return Err(StoreError::Corrupt(format!(
                    "the journal of shard {shard} could not be moved to segments"
                )));
            }
            remove_drained(runtime, &root, &store.journal).await.map_err(StoreError::io("remove a drained journal"))?;
        }
        runtime.sync_dir(&root).await.map_err(StoreError::io("remove drained journals"))
    }
}

/// Removes the emptied journal of a shard, below `root`. Its files go one by one, so it gets another name first: of a
/// part that an interruption leaves, old records could count again, without the truncation that removed them.
async fn remove_drained<R: Runtime>(runtime: &R, root: &Path, journal: &JournalFiles<R>) -> IoResult<()> {
    // The store does not write this if it had no room to complete a partition's files. Then every later start would miss
    // the journal.
    last_lap::end(runtime, &journal.dir, journal.last_lap()).await?;
    let drained = root.join(DRAINED);
    runtime.rename(&journal.dir, &drained).await?;
    runtime.sync_dir(root).await?;
    runtime.remove_dir_all(&drained).await
}
