//! Closes a store: flushes its partitions, completes their files, and marks the journal as clean.

use crate::commit::Committer;
use crate::common::Common;
use crate::flush_queue::queue::Limit;
use crate::flusher::FLUSH_WORKERS;
use crate::lifecycle::StoreState;
use crate::partition::Partition;
use crate::recovery::Loader;
use crate::recovery::clean_shutdown::{CleanMark, write_clean};
use crate::recovery::journal_contents::JournalContents;
use crate::storage::Storage;
use crate::types::StoreError;
use coreline_formats::cold::Gather;
use coreline_formats::error_code::ErrorCode;
use coreline_io::{IoResult, Monotonic};
use futures_util::{StreamExt, stream};
use std::cell::Cell;
use std::collections::BTreeSet;
use std::rc::Rc;
use std::time::Duration;

/// Maximum number of partitions that are closed at the same time.
const CLOSE_CONCURRENCY: usize = 16;
const _: () = assert!(CLOSE_CONCURRENCY >= FLUSH_WORKERS);

/// Closes a store.
pub(crate) struct Shutdown {
    common: Rc<Common>,
    storage: Rc<Storage>,
    commits: Rc<Committer>,
    contents: Rc<JournalContents>,
    loader: Rc<Loader>,
}

impl Shutdown {
    pub(crate) fn new(
        common: &Rc<Common>,
        storage: &Rc<Storage>,
        commits: &Rc<Committer>,
        contents: &Rc<JournalContents>,
        loader: &Rc<Loader>,
    ) -> Rc<Self> {
        Rc::new(Self {
            common: Rc::clone(common),
            storage: Rc::clone(storage),
            commits: Rc::clone(commits),
            contents: Rc::clone(contents),
            loader: Rc::clone(loader),
        })
    }

    /// Stops the store because the time for a clean shutdown is over. Rounds under way end early, and no other round
    /// begins.
    pub(crate) fn stop_now(&self) -> Result<(), StoreError> {
        if self.common.lifecycle.state() == StoreState::Dead {
            return Err(StoreError::Stopped);
        }
        self.common.lifecycle.stop();
        self.common.lifecycle.progressed();
        let partitions = self.storage.journal.all_live().count();
        tracing::info!(
            partitions,
            "failed to flush all partitions in time, because the disk is slow; the next startup will replay them from \
             the journal"
        );
        Ok(())
    }

    /// Closes the store. Begins no flush after `within`. Marks the journal as clean if everything was flushed.
    pub(crate) async fn close(self: &Rc<Self>, within: Option<Duration>) -> Result<(), StoreError> {
        let deadline = within.map(|time| self.common.rt.now().plus(time));
        if !self.common.lifecycle.is_open() {
            return Err(StoreError::Stopped);
        }
        self.common.lifecycle.begin_closing();
        self.storage.cleaner_queue.wake();
        self.wait_for_commits().await?;
        // Records of topics with `durability=written` may be acknowledged but not synced.
        self.commits.request_sync();
        self.wait_for_commits().await?;
        self.storage.high_watermarks.write().await;
        self.common.partitions.for_each(|partition| {
            partition
                .with_unless_packed(|log| log.refuse_acks_all(ErrorCode::KafkaStorageError, "the store is stopping"));
        });
        // Usually the closing of a partition invalidates its state, and those that are not closed in time keep theirs
        // for the next startup. Without a limit all are closed, and one removal saves a note for each. A full disk may
        // have no space for notes, and the removal makes some for the flushes.
        if within.is_none() || self.common.lifecycle.disk_was_full_recently() {
            self.storage.states.remove_all().await.map_err(StoreError::io("remove the partitions' states"))?;
        }
        let (mut result, left, full) = self.close_partitions(deadline).await;
        if self.common.lifecycle.state() != StoreState::Closing {
            return Err(StoreError::Stopped);
        }
        self.storage.lists.write().await;
        self.storage.journal.finish();
        if left > 0 {
            tracing::info!(
                partitions = left,
                "failed to flush all partitions in time; the next startup will replay them from the journal"
            );
        }
        if full > 0 {
            self.common.lifecycle.note_lack_of_space();
            tracing::warn!(
                partitions = full,
                "failed to flush partitions because the disk is full; their records remain in the journal"
            );
        }
        // If the journal still holds records, some partitions could not be flushed: the next startup must read it.
        if result.is_ok() && left == 0 && full == 0 && self.storage.journal.all_live().next().is_none() {
            let mark = CleanMark { lap: self.storage.journal.last_lap(), unsettled: self.still_unsettled() };
            // Without disk space for the mark, the next startup loads partitions as after a crash.
            result = match self.write_clean_mark(mark).await {
                Err(error) if error.is_full() => Ok(()),
                Err(error) => Err(error),
                Ok(()) => {
                    self.commits.erase_closed_journal(deadline).await;
                    Ok(())
                }
            };
        }
        self.common.lifecycle.stop();
        result
    }

    /// Closes all partitions that may have something to flush. Returns the first error, how many partitions were left because
    /// `deadline` had passed, and how many because the disk was full.
    async fn close_partitions(self: &Rc<Self>, deadline: Option<Monotonic>) -> (Result<(), StoreError>, usize, usize) {
        // Chosen now: while a partition loads, its part of the journal is in other hands. One whose files are being cut
        // counts as loading, too.
        let is_due = |p: &Rc<Partition>| p.is_ready() || self.contents.holds(p.id) || self.common.turns.has_turn(p.id);
        let due: Vec<_> = self.common.partitions.all().into_iter().filter(is_due).collect();
        let (left, full) = (Cell::new(0_usize), Cell::new(0_usize));
        let close_one = |partition| {
            let (left, full) = (&left, &full);
            async move {
                if deadline.is_some_and(|d| self.common.rt.now() >= d) {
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
                if is_refused && self.common.lifecycle.state() == StoreState::Closing { Ok(()) } else { closed }
            }
        };
        let mut closing = stream::iter(due.into_iter().map(close_one)).buffer_unordered(CLOSE_CONCURRENCY);
        let mut result = Ok(());
        while let Some(closed) = closing.next().await {
            result = result.and(closed);
        }
        (result, left.get(), full.get())
    }

    /// Writes the clean mark. Removes the states before, because files may be changed by hand after a clean shutdown.
    /// The next startup would remove them, too, but only after the mark, and it may be killed in between.
    async fn write_clean_mark(self: &Rc<Self>, mark: CleanMark) -> Result<(), StoreError> {
        self.storage.states.remove_all().await.map_err(StoreError::io("remove the partitions' states"))?;
        write_clean(&self.common.rt, self.storage.journal.dir(), mark).await
    }

    /// Returns the directories whose files may still hold unsynced bytes from before startup: partitions that were
    /// unsettled at startup and were not fully settled since.
    fn still_unsettled(&self) -> BTreeSet<String> {
        // A partition that was loaded from its recorded state is not settled until its old index blocks are written
        // again.
        let settled =
            |p: &Partition| p.with(|log| log.segments.iter().all(|s| !s.has_unsettled_indexes())) == Some(true);
        let unused = self.common.partitions.all().into_iter().filter(|p| !settled(p)).map(|p| p.dir_name());
        unused.filter(|name| self.contents.is_unsettled(name)).gather()
    }

    /// Waits until no commit is in progress or queued.
    async fn wait_for_commits(&self) -> Result<(), StoreError> {
        loop {
            let progress = self.common.lifecycle.next_progress();
            if !self.common.lifecycle.is_running() {
                return Err(StoreError::Stopped);
            }
            let has_uncommitted = |p: &Partition| p.with_unless_packed(|log| log.has_uncommitted()) == Some(true);
            let is_writing = self.commits.is_busy() || self.commits.has_work() || self.commits.is_sync_due();
            if !is_writing && !self.common.partitions.any(has_uncommitted) {
                return Ok(());
            }
            progress.await;
        }
    }

    async fn close_partition(self: &Rc<Self>, partition: Rc<Partition>) -> Result<(), StoreError> {
        let closing = async {
            // If the segments cannot be taken, the log is not loaded any more: its files are being cut.
            loop {
                if !self.loader.load_to_flush(&partition).await? {
                    return Ok(());
                }
                if self.storage.locks.lock_unless_stuck(&partition).await? {
                    break;
                }
            }
            let completed = self.complete_partition(&partition).await;
            // A deletion may be waiting for the segments, and the controller for the deletion.
            self.storage.locks.unlock(&partition);
            completed
        };
        let closed = closing.await;
        if self.common.partitions.get(partition.id).is_none() {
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
            self.storage.segments.sync_segments(partition).await?;
            self.storage.journal.free_synced(partition);
            return Ok(());
        }
        // The state must be invalidated before the files are completed, and before the flush, which would write a new
        // one.
        self.storage.segments.write_out_locked(partition, Limit::Committed, true, false).await?;
        // Without a directory, nothing was ever flushed: a full disk refused all appends.
        if partition.with(|log| log.is_touched() && log.files.has_directory()) != Some(true) {
            return Ok(());
        }
        if let Some(base) = partition.with(|log| log.complete()).flatten() {
            self.storage.segments.complete_files(partition, base).await?;
        }
        self.storage.segments.write_snapshots(partition).await
    }
}
