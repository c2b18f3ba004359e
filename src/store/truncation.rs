//! Truncates logs, and runs other changes for which a log is unloaded. Each is in the journal before files change.
//!
//! The shard flushes the log, writes a checkpoint if the high watermark decreases, writes a journal entry, truncates
//! the files starting with the newest, and reloads the partition. If no segment can contain the removed records, it
//! truncates the log in memory and writes the journal entry before the next append.

use crate::checkpoints::states::Invalidated;
use crate::commit::Committer;
use crate::common::Common;
use crate::file_names::{CHECKPOINT_FILE, EPOCHS_FILE};
use crate::files::PartitionPath;
use crate::files::guard::WriteGuard;
use crate::flush_queue::queue::Limit;
use crate::partition::tail::RemovedRuns;
use crate::partition::{Partition, Phase};
use crate::reads::read::with_ends;
use crate::recovery::Loader;
use crate::storage::Storage;
use crate::types::{EndOffsets, ReadError, StoreError, read_failed, store_failed};
use coreline_formats::cold::Gather;
use coreline_formats::error_code::ErrorCode;
use coreline_formats::ids::{Offset, PartitionId};
use coreline_formats::log::compaction::CleanerCheckpoint;
use coreline_formats::log::index::{TIME_ENTRY_LEN, TimeEntry, valid_offset_index, valid_time_index};
use coreline_formats::log::journal::Entry;
use coreline_formats::log::leader_epochs::LeaderEpochs;
use coreline_formats::log::segment::{FileKind, file_name, parse_file_name};
use coreline_io::{IoError, IoErrorKind, IoResult};
use std::collections::BTreeSet;
use std::rc::Rc;

/// Whether a change of a log's files needs all its batches in them.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Flush {
    Required,
    /// The change discards them all.
    IfSpace,
}

/// Removes batches from the end of logs.
pub(crate) struct Truncation {
    common: Rc<Common>,
    storage: Rc<Storage>,
    commits: Rc<Committer>,
    loader: Rc<Loader>,
}

impl Truncation {
    pub(crate) fn new(
        common: &Rc<Common>,
        storage: &Rc<Storage>,
        commits: &Rc<Committer>,
        loader: &Rc<Loader>,
    ) -> Rc<Self> {
        Rc::new(Self {
            common: Rc::clone(common),
            storage: Rc::clone(storage),
            commits: Rc::clone(commits),
            loader: Rc::clone(loader),
        })
    }

    /// Truncates the log: flushes all batches to segments, journals the truncation, truncates the segments, and loads
    /// the partition again.
    ///
    /// ```text
    /// batches 0..=9 10..=24 25..=30, truncate to 17 → the whole batch that contains 17 is removed: the log ends at 10
    /// ```
    pub(crate) async fn truncate(self: &Rc<Self>, id: PartitionId, to: Offset) -> Result<EndOffsets, ReadError> {
        let partition = self.loader.loaded(id).await?;
        let _turn = self.common.turns.turn(id).await;
        self.loader.load(&partition).await?;
        self.loader.remove_refused(&partition).await.map_err(read_failed)?;
        let is_cut = self.cut_segments(&partition, to, || Ok(())).await?;
        self.common.partitions.with_log(&partition, |log, _| {
            if is_cut {
                return Ok(log.ends());
            }
            let message = format!("truncated to {to}, the log would end before its start, {}", log.start());
            Err(with_ends(ReadError::new(ErrorCode::OffsetOutOfRange, message), log))
        })?
    }

    /// See [`Self::truncate`]. Returns false if the log would end before its start: it stays as it is. It also stays if
    /// `may_cut` fails, which is called when everything else is done: a log that leads by then has shown its end. The
    /// caller has the [turn](crate::partition::truncation_lock::Turn).
    pub(crate) async fn cut_segments(
        self: &Rc<Self>,
        partition: &Rc<Partition>,
        to: Offset,
        may_cut: impl Fn() -> Result<(), ReadError>,
    ) -> Result<bool, ReadError> {
        self.change_files(partition, async || self.cut_held(partition, to, &may_cut).await).await
    }

    /// Flushes a partition, lets `change` work on its files while nothing else does, and loads it again.
    pub(crate) async fn change_files<T>(
        self: &Rc<Self>,
        partition: &Rc<Partition>,
        change: impl AsyncFnOnce() -> Result<T, ReadError>,
    ) -> Result<T, ReadError> {
        self.change_after(Flush::Required, partition, change).await
    }

    /// As [`Self::change_files`], with a choice of what a full disk means.
    pub(crate) async fn change_after<T>(
        self: &Rc<Self>,
        flush: Flush,
        partition: &Rc<Partition>,
        change: impl AsyncFnOnce() -> Result<T, ReadError>,
    ) -> Result<T, ReadError> {
        // The partition takes no appends until this is done.
        let _waiting = self.storage.flush_queue.suspend_pacing();
        partition.with(|log| log.hold());
        self.commits.joined_is_committed(partition).await;
        if let Err(error) = self.flush_held(flush, partition).await {
            // A swap that waits for space keeps the segments locked.
            let is_swapping = partition.with(|log| log.is_swapping()) == Some(true);
            if flush == Flush::Required || error.kind != IoErrorKind::StorageFull || is_swapping {
                self.commits.resume_commits(partition);
                return Err(read_failed(error));
            }
        }
        self.commits.hold(partition).await;
        let changed = change().await;
        self.commits.unhold(partition);
        let changed = changed?;
        self.loader.load(partition).await?;
        Ok(changed)
    }

    /// Writes and syncs all committed batches of a log that is held. If the change needs that, indexes and producer
    /// snapshots may take half of the reserve, and then the space of the states: the change may be
    /// the only way to free the disk.
    async fn flush_held(&self, flush: Flush, partition: &Rc<Partition>) -> IoResult<()> {
        // The segments come before the reserve, as in retention. Otherwise both could wait for each other.
        if !self.storage.locks.lock_unless_stuck(partition).await? {
            return Ok(());
        }
        let write_out = || self.storage.segments.write_out_locked(partition, Limit::Committed, true, true);
        // A sync that has found no space has ended the store.
        let lacks_space = |result: &IoResult<()>| {
            result.as_ref().is_err_and(|error| error.kind == IoErrorKind::StorageFull)
                && self.common.lifecycle.is_running()
        };
        let mut result = write_out().await;
        // It does not wait for the reserve: whoever has that may wait for the journal, and the journal for this log.
        if lacks_space(&result)
            && flush == Flush::Required
            && partition.with(|log| log.has_side_files_next()) == Some(true)
            && !self.storage.reserve.is_in_use()
        {
            let alone = self.storage.reserve.spend_half(&self.common.rt, &self.common.lifecycle).await;
            result = write_out().await;
            drop(alone);
            // Until now, the batches of the next segment were refused, like those of all other logs.
            if lacks_space(&result) {
                result = write_out().await;
            }
            // The reserve may have been spent already.
            if lacks_space(&result) && self.storage.states.remove_all().await.is_ok() {
                result = write_out().await;
            }
        }
        self.storage.locks.unlock(partition);
        result
    }

    async fn cut_held(
        self: &Rc<Self>,
        partition: &Rc<Partition>,
        to: Offset,
        may_cut: &impl Fn() -> Result<(), ReadError>,
    ) -> Result<bool, ReadError> {
        let state = self.common.partitions.with_log(partition, |log, _| {
            log.undo_uncommitted(ErrorCode::NotLeaderOrFollower, "the log is being truncated");
            let segment = log.segments.holding(to.0.max(log.start())).base;
            (log.end(), log.flushed_end(), log.start(), segment)
        })?;
        let (end, flushed, start, segment) = state;
        if to.0 >= end {
            return Ok(true);
        }
        assert_eq!(end, flushed, "a held log that was flushed is flushed");
        let (cut_offset, cut_position) =
            self.find_cut(partition, segment, to.0.max(start)).await.map_err(store_failed)?;
        if cut_offset < start {
            return Ok(false);
        }
        let guard = self.storage.files.invalidate_to_free_space(partition).await;
        let guard = guard.map_err(|code| ReadError::new(code, "the partition's state could not be invalidated"))?;
        let mut marked = guard.mark_rewritten().await;
        if marked.as_ref().is_err_and(|error| error.kind == IoErrorKind::StorageFull) {
            // Without the truncation, a follower cannot free the segment that it ends in.
            let _alone = self.storage.reserve.spend_half(&self.common.rt, &self.common.lifecycle).await;
            marked = guard.mark_rewritten().await;
        }
        marked.map_err(read_failed)?;
        self.storage.high_watermarks.expect_shorter_log(partition, cut_offset).await;
        // Journal the truncation first. The journal may hold the last of the removed batches without those before them:
        // a replay after a crash must not add them behind the truncated segments.
        let entry = Entry::Truncate { partition: partition.id, to: Offset(cut_offset) };
        self.commits
            .journal_entry(entry)
            .await
            .map_err(|code| ReadError::new(code, "the truncation could not be journaled"))?;
        may_cut()?;
        let (later, epochs) = self.common.partitions.with_log(partition, |log, _| {
            let later: Vec<i64> = log.segments.iter().map(|s| s.base).filter(|b| *b > segment).collect();
            let mut epochs: LeaderEpochs = log.epochs().clone();
            epochs.truncate_from_end(Offset(cut_offset));
            (later, epochs)
        })?;
        // Until its files are cut, the log counts as loading: it may lead before that. Then consumers would read the
        // batches that go, and a producer that sends one of them again would be told that it is there.
        self.unload(partition, cut_offset);
        partition.with_phase(|phase| *phase = Phase::Loading(Vec::new()));
        let cut = self.cut_files(&guard, partition, segment, (cut_offset, cut_position), later, &epochs).await;
        self.storage.journal.release(partition.id, cut_offset, false);
        // Also if the truncation failed halfway. What was appended meanwhile waits for this load.
        self.loader.spawn_load(Rc::clone(partition));
        cut.map(|()| true)
    }

    /// Returns the end of the last batch of a segment that ends at `to` or before: its next offset, and the position
    /// after it.
    async fn find_cut(&self, partition: &Rc<Partition>, segment: i64, to: i64) -> Result<(i64, u64), StoreError> {
        let mut from = self.storage.files.position_before(partition, segment, to - 1).await?;
        loop {
            let mut cut = (segment, 0);
            let scanned = self.storage.files.scan_segment(partition, segment, from, |header, _, position| {
                if header.next_offset().0 <= to {
                    cut = (header.next_offset().0, position + header.size_in_bytes() as u64);
                }
            });
            scanned.await?;
            if cut.1 > 0 || from == 0 {
                return Ok(cut);
            }
            // The batch that the index names holds `to`: the one before it is looked for from the start.
            from = 0;
        }
    }

    /// Takes a log out of memory, because its files change: the next load finds that it ends at `end`.
    pub(crate) fn unload(self: &Rc<Self>, partition: &Partition, end: i64) {
        let runs = partition.with_phase(|phase| match std::mem::replace(phase, Phase::Unloaded) {
            Phase::Ready(log) => {
                let mut log = log.into_log();
                log.refuse_acks_all(ErrorCode::NotLeaderOrFollower, "the log is being truncated");
                self.storage.high_watermarks.keep(partition.id, log.ends().high_watermark.0.min(end));
                self.storage.journal.pending().flushed(log.journaled_bytes());
                self.storage.journal.pending().segments_synced(log.unsynced_in_segments());
                log.take_runs()
            }
            _ => RemovedRuns::default(),
        });
        self.storage.cache.free_runs(runs);
        self.common.lifecycle.progressed();
    }

    /// Removes everything from `offset` on, which begins at byte `position` of `segment`: the newest files first, so that
    /// a crash leaves no gap in the log. `later` are the segments after that one, `epochs` the leader epochs that stay.
    async fn cut_files(
        &self,
        guard: &WriteGuard<'_, Invalidated>,
        partition: &Partition,
        segment: i64,
        (offset, position): (i64, u64),
        later: Vec<i64>,
        epochs: &LeaderEpochs,
    ) -> Result<(), ReadError> {
        let dir = self.storage.files.dir(partition);
        // The log in memory may not know all snapshots: not every load lists the directory.
        let found = self.storage.files.list(&dir).await.map_err(read_failed)?;
        let found = found.iter().filter_map(|e| parse_file_name(&e.name));
        let snapshots = found.filter(|(at, kind)| *kind == FileKind::Snapshot && *at > offset).map(|(at, _)| at);
        let snapshots: BTreeSet<i64> = snapshots.gather();
        // The checkpoint of compaction may be after the new log end, so the next compaction begins at the log start offset.
        // That changes first: if a crash left it beside a shorter log, what follows would count as compacted.
        let mut gone: Vec<PartitionPath> = Vec::new();
        match self
            .storage
            .files
            .cleaner_checkpoint(partition)
            .await
            .map_or(offset, |known| known.removed_end.min(offset))
        {
            0 => gone.push(dir.join(CHECKPOINT_FILE)),
            removed_end => {
                let checkpoint = CleanerCheckpoint { compacted_end: 0, removed_end };
                self.storage
                    .files
                    .write_cleaner_checkpoint(partition, checkpoint)
                    .await
                    .map_err(|e| self.change_failed(e))?;
            }
        }
        // The snapshots go before the batches: a load takes a snapshot after the log's end for a sign of corruption.
        gone.extend(snapshots.iter().map(|s| dir.join(file_name(*s, FileKind::Snapshot))));
        for base in later.into_iter().rev() {
            gone.extend(FileKind::SEGMENT.into_iter().rev().map(|k| dir.join(file_name(base, k))));
        }
        // Keep the file of the transaction index. Its entries are still valid for transactions that ended before the
        // newest remaining snapshot, and a load uses only those.
        self.storage.files.forget(&dir.join(file_name(segment, FileKind::TxnIndex)));
        for path in gone {
            self.storage.files.forget(&path);
            let removed = guard.remove(&path).await;
            self.storage.files.forget(&path);
            match removed {
                Err(error) if error.kind != IoErrorKind::NotFound => return Err(self.change_failed(error)),
                _ => {}
            }
        }
        self.storage.files.sync_dir(&dir).await.map_err(|e| read_failed(self.common.lifecycle.sync_failed(e)))?;
        self.cut_indexes(guard, partition, segment, (offset, position)).await?;
        let file = guard.open(&dir.join(file_name(segment, FileKind::Log)), false).await.map_err(read_failed)?;
        file.truncate(position).await.map_err(|e| read_failed(self.common.lifecycle.write_failed(e)))?;
        file.sync_data().await.map_err(|e| read_failed(self.common.lifecycle.sync_failed(e)))?;
        let text = epochs.encode();
        guard.write_atomic(&dir.join(EPOCHS_FILE), text.as_bytes()).await.map_err(|e| self.change_failed(e))
    }

    fn change_failed(&self, error: IoError) -> ReadError {
        read_failed(self.common.lifecycle.partition_file_failed(error))
    }

    /// Removes the batches from `offset` on, which begin at byte `position`, from the indexes of a segment. Without the
    /// other entries, the next load would read the whole segment.
    async fn cut_indexes(
        &self,
        guard: &WriteGuard<'_, Invalidated>,
        partition: &Partition,
        segment: i64,
        (offset, position): (i64, u64),
    ) -> Result<(), ReadError> {
        for kind in [FileKind::OffsetIndex, FileKind::TimeIndex] {
            let path = self.storage.files.segment_path(partition, segment, kind);
            let index = match self.storage.files.read(&path).await {
                Ok(index) => index,
                Err(error) if error.kind == IoErrorKind::NotFound => continue,
                Err(error) => return Err(read_failed(error)),
            };
            let kept = if kind == FileKind::OffsetIndex {
                valid_offset_index(&index, segment, position)
            } else {
                let stays = |n: &usize| TimeEntry::get(&index, segment, *n).is_some_and(|entry| entry.offset < offset);
                let entries = valid_time_index(&index, segment) / TIME_ENTRY_LEN;
                (0..entries).take_while(stays).count() * TIME_ENTRY_LEN
            };
            self.storage.files.forget(&path);
            let written = guard.write_atomic(&path, &index[..kept]).await;
            self.storage.files.forget(&path);
            written.map_err(|e| self.change_failed(e))?;
        }
        Ok(())
    }
}
