//! Changes to a partition other than appends: deletes the partition, moves its log start offset, truncates its log.
//! Each change is in the journal before the request is answered.

pub(super) mod directories;
pub(super) mod late_deletions;
mod stray;

use crate::LogStore;
use crate::append::not_leader;
use crate::partition::tail::RemovedRuns;
use crate::partition::{Partition, Phase};
use crate::reads::read::{read_failed, with_ends};
use crate::segments::file_names::{CHECKPOINT_FILE, EPOCHS_FILE};
use crate::segments::flush::Limit::Committed;
use crate::segments::flush::RETRY_AFTER;
use crate::types::{EndOffsets, PartitionSpec, ReadError, Role, StoreError};
use coreline_io::{File, IoErrorKind, OpenOptions, Runtime, TaskGroup};
use coreline_pure::error_code::ErrorCode;
use coreline_pure::ids::{Offset, PartitionId};
use coreline_pure::log::index::{TIME_ENTRY_LEN, TimeEntry, valid_offset_index, valid_time_index};
use coreline_pure::log::journal::Entry;
use coreline_pure::log::leader_epochs::LeaderEpochs;
use coreline_pure::log::segment::{FileKind, file_name, parse_file_name};
use coreline_pure::protocol::topic_name::{DELETED_SUFFIX, parse_directory_aside};
use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use std::rc::Rc;
use std::time::Duration;

/// Bytes by which a deleted file shrinks in one step. Less in tests, because simulated files are small.
const SHRINK_BYTES: u64 = if cfg!(test) { 16 << 10 } else { 64 << 20 };
/// The pause between two steps. It limits the rate to 1.3 GB/s.
const SHRINK_PAUSE: Duration = Duration::from_millis(50);

impl<R: Runtime> LogStore<R> {
    pub(super) async fn delete_partition(self: &Rc<Self>, id: PartitionId) -> Result<(), StoreError> {
        let Some(partition) = self.take_out(id).await else { return Ok(()) };
        self.cleaner.forget(id);
        // Nobody will flush this partition, so a commit that waits for space in the journal must not wait for its
        // flush.
        self.journal.release_all(id);
        // A truncation loads the log again. The directory must not be renamed meanwhile.
        let _turn = self.replicas.turn(id).await;
        if partition.with_phase(|phase| matches!(phase, Phase::Loading(_))) {
            // The directory must not be renamed during the load. Whether the load succeeds does not matter.
            let _ = self.load(&partition).await;
        }
        self.hold(&partition).await;
        self.journal.release_all(id);
        let (unflushed, runs) = partition.with_phase(|phase| match std::mem::replace(phase, Phase::Deleted) {
            Phase::Ready(log) => {
                let mut log = log.into_log();
                let unknown = self.unknown_partition(id);
                log.refuse_acks_all(unknown.code, &unknown.message);
                log.undo_uncommitted(unknown.code, &unknown.message);
                self.pending.segments_synced(log.unsynced_in_segments());
                (log.journaled_bytes(), log.take_runs())
            }
            Phase::Loading(queued) => {
                for append in queued {
                    append.sender.send(Err(self.unknown_partition(id)));
                }
                (0, RemovedRuns::default())
            }
            Phase::Unloaded | Phase::Deleted => (0, RemovedRuns::default()),
        });
        self.free_runs(runs);
        // Not earlier: a load in progress needs these batches. Without them, whoever waits for the load would see a log
        // without its end.
        self.contents.take(id);
        self.contents.forget_flushes(id);
        self.states.forget(id);
        self.replicas.take(id);
        if partition.spec.borrow().role != Role::Alone {
            // The node may get the partition back, on any shard, after others have lost records of it.
            self.replicas.note_change();
        }
        self.pending.flushed(unflushed);
        partition.changed.notify_all();
        // The journal writer may be waiting for these bytes to be flushed, and no other flush may be due that would
        // wake it.
        self.lifecycle.progressed();
        let journaled = self.journal_entry(Entry::Deleted { partition: id }).await;
        self.journal.release_all(id);
        self.forget_files(&self.dir(&partition));
        self.forget_refused(id).await;
        if let Err(code) = journaled {
            self.delete_later(partition);
            return Err(StoreError::Refused(code));
        }
        if self.options.late_deletions.contains(id) {
            // The deletion of an earlier replica removes the directory, once no journal needs it any more.
            return Ok(());
        }
        self.remove_dir_of(&partition).await
    }

    /// Repeats a deletion for which the journal had no space, and removes the directory only after that. If the
    /// directory were removed earlier, a restart would find records in the journal without the segments before them. If
    /// this node gets a replica of the partition again, on any shard, that one is loaded only when the deletion is over:
    /// otherwise the journal entry would remove its new records, or this task its directory, and without the entry, old
    /// records could follow them after a crash.
    fn delete_later(self: &Rc<Self>, partition: Rc<Partition>) {
        if !self.options.late_deletions.begin(partition.id, self.options.shard) {
            return;
        }
        let store = self.clone();
        drop(self.rt.spawn(TaskGroup::Background, "delete again", async move {
            while store.lifecycle.is_running() {
                store.rt.sleep(RETRY_AFTER).await;
                if store.journal_entry(Entry::Deleted { partition: partition.id }).await.is_err() {
                    continue;
                }
                let (late, shard) = (&store.options.late_deletions, store.options.shard);
                if late.journaled(partition.id, shard) {
                    if let Err(error) = store.remove_dir_of(&partition).await {
                        tracing::warn!(partition = %partition.dir_name(), %error, "a deleted partition stays on disk");
                    }
                    late.end(partition.id, shard);
                }
                return;
            }
        }));
    }

    /// Renames the directory of a deleted partition, and removes it in the background.
    pub(super) async fn remove_dir_of(self: &Rc<Self>, partition: &Partition) -> Result<(), StoreError> {
        let dir = self.dir(partition);
        let mut renamed = self.rename_away(partition, partition.id.topic, DELETED_SUFFIX).await;
        if renamed.as_ref().is_err_and(StoreError::is_full) {
            // The new name is longer, and may need another block of the data directory. If the reserve was spent already, some
            // of it may be left.
            let _alone = self.reserve.use_alone().await;
            self.spend_reserve().await;
            renamed = self.rename_away(partition, partition.id.topic, DELETED_SUFFIX).await;
        }
        // Reads in progress may have opened a file in the meantime.
        self.forget_files(&dir);
        let Some(target) = renamed? else { return Ok(()) };
        self.sync_names().await?;
        self.remove_later(target);
        Ok(())
    }

    /// Drops open files and cached indexes below `dir`: a new topic of the same name must not write to the files of the
    /// deleted one.
    pub(super) fn forget_files(&self, dir: &Path) {
        self.files.forget_dir(dir);
    }

    /// Removes a directory in the background, one directory at a time. The file-system calls of a shard run one after
    /// the other on one thread: thousands of queued removals would delay all others.
    pub(super) fn remove_later(self: &Rc<Self>, dir: PathBuf) {
        if !self.directories.remove_later(dir) {
            return;
        }
        let store = self.clone();
        drop(self.rt.spawn(TaskGroup::Background, "remove deleted partitions", async move {
            while let Some(dir) = store.directories.next() {
                for entry in store.rt.list_dir(&dir).await.unwrap_or_default().iter().filter(|e| e.len > SHRINK_BYTES) {
                    shrink(&store.rt, &dir.join(&entry.name)).await;
                }
                if let Err(error) = store.rt.remove_dir_all(&dir).await {
                    tracing::warn!(%error, "a deleted partition stays on disk until the next start");
                }
            }
        }));
    }

    /// Removes directories that deletions left behind when the process died, and logs directories that belong to no
    /// topic.
    pub(super) async fn remove_leftovers(self: Rc<Self>) {
        let Ok(mut entries) = self.rt.list_dir(&self.options.data_dir).await else { return };
        entries.retain(|e| e.is_dir);
        for entry in &entries {
            // Remove only directories with a name that a deletion gives. The broker does not own any others.
            if parse_directory_aside(&entry.name, DELETED_SUFFIX).is_some() {
                // Ignore errors: another deletion may be removing the same directory.
                let _ = self.rt.remove_dir_all(&self.options.data_dir.join(&entry.name)).await;
            }
            self.rt.yield_if_due().await;
        }
        self.name_strays(entries).await;
    }

    /// Blocks commits, flushes and direct writes of a partition, and waits for those in progress. [`LogStore::let_go`]
    /// ends this.
    pub(super) async fn hold(&self, partition: &Rc<Partition>) {
        let _waiting = self.hurry_flushers();
        loop {
            let changed = partition.changed.notified();
            let idle = partition.with(|log| {
                log.hold();
                log.is_idle() && log.take_segments()
            });
            if idle.unwrap_or(true) {
                return;
            }
            changed.await;
        }
    }

    pub(super) fn let_go(&self, partition: &Rc<Partition>) {
        partition.with(|log| log.free_segments());
        self.let_commit(partition);
    }

    /// Allows commits again after [`LogStore::hold`]. The caller has already released the segments lock.
    pub(super) fn let_commit(&self, partition: &Rc<Partition>) {
        partition.with(|log| log.let_commit());
        partition.changed.notify_all();
        self.queue_commit(partition);
        // A store that closes waits for batches that may have been removed instead of committed.
        self.lifecycle.progressed();
    }

    /// Moves the log start offset for DeleteRecords. As in Kafka, an offset before the log start offset is not an
    /// error.
    pub(super) async fn move_log_start(self: &Rc<Self>, id: PartitionId, to: Offset) -> Result<Offset, ReadError> {
        let partition = self.loaded(id).await?;
        let PartitionSpec { config, role, .. } = partition.spec.borrow().clone();
        if role == Role::Follower {
            return Err(not_leader().into());
        }
        if config.compacted && !config.deletes {
            let message = "records of a topic that is only compacted cannot be deleted";
            return Err(ReadError::new(ErrorCode::PolicyViolation, message));
        }
        let start = self.with_log(&partition, |log, _| {
            let EndOffsets { log_start, high_watermark, .. } = log.ends();
            let to = if to.0 == -1 { high_watermark.0 } else { to.0 };
            if to < 0 || to > high_watermark.0 {
                let message = format!("offset {to} is not in {log_start}..={high_watermark}");
                return Err(with_ends(ReadError::new(ErrorCode::OffsetOutOfRange, message), log));
            }
            Ok(to)
        })??;
        self.begin_at(&partition, start).await.map_err(failed)?;
        self.with_log(&partition, |log, _| log.ends().log_start)
    }

    /// Truncates the log: flushes all batches to segments, journals the truncation, truncates the segments, and loads
    /// the partition again.
    ///
    /// ```text
    /// batches 0..=9 10..=24 25..=30, truncate to 17 → the whole batch that contains 17 is removed: the log ends at 10
    /// ```
    pub(super) async fn cut_log(self: &Rc<Self>, id: PartitionId, to: Offset) -> Result<EndOffsets, ReadError> {
        let partition = self.loaded(id).await?;
        let _turn = self.replicas.turn(id).await;
        self.load(&partition).await?;
        self.remove_refused(&partition).await.map_err(read_failed)?;
        let is_cut = self.cut_segments(&partition, to, || Ok(())).await?;
        self.with_log(&partition, |log, _| {
            if is_cut {
                return Ok(log.ends());
            }
            let message = format!("truncated to {to}, the log would end before its start, {}", log.start());
            Err(with_ends(ReadError::new(ErrorCode::OffsetOutOfRange, message), log))
        })?
    }

    /// See [`Self::cut_log`]. Returns false if the log would end before its start: it stays as it is. It also stays if
    /// `may_cut` fails, which is called when everything else is done: a log that leads by then has shown its end. The
    /// caller has the [turn](crate::replicas::state::Turn).
    pub(super) async fn cut_segments(
        self: &Rc<Self>,
        partition: &Rc<Partition>,
        to: Offset,
        may_cut: impl Fn() -> Result<(), ReadError>,
    ) -> Result<bool, ReadError> {
        self.change_files(partition, async || self.cut_held(partition, to, &may_cut).await).await
    }

    /// Flushes a partition, lets `change` work on its files while nothing else does, and loads it again.
    pub(super) async fn change_files<T>(
        self: &Rc<Self>,
        partition: &Rc<Partition>,
        change: impl AsyncFnOnce() -> Result<T, ReadError>,
    ) -> Result<T, ReadError> {
        // The partition takes no appends until this is done.
        let _waiting = self.hurry_flushers();
        partition.with(|log| log.hold());
        self.joined_is_committed(partition).await;
        if let Err(error) = self.write_out(partition, Committed, true).await {
            self.let_commit(partition);
            return Err(read_failed(error));
        }
        self.hold(partition).await;
        let changed = change().await;
        self.let_go(partition);
        let changed = changed?;
        self.load(partition).await?;
        Ok(changed)
    }

    async fn cut_held(
        self: &Rc<Self>,
        partition: &Rc<Partition>,
        to: Offset,
        may_cut: &impl Fn() -> Result<(), ReadError>,
    ) -> Result<bool, ReadError> {
        let state = self.with_log(partition, |log, _| {
            log.undo_uncommitted(ErrorCode::NotLeaderOrFollower, "the log is being truncated");
            let segment = log.segments.holding(to.0.max(log.start())).base;
            (log.end(), log.flushed_end(), log.start(), segment)
        })?;
        let (end, flushed, start, segment) = state;
        if to.0 >= end {
            return Ok(true);
        }
        assert_eq!(end, flushed, "a held log that was flushed is flushed");
        let (cut_offset, cut_position) = self.find_cut(partition, segment, to.0.max(start)).await.map_err(failed)?;
        if cut_offset < start {
            return Ok(false);
        }
        self.touch(partition).await.map_err(read_failed)?;
        self.segments_are_rewritten(partition).await.map_err(read_failed)?;
        self.expect_shorter_log(partition, cut_offset).await;
        // Journal the truncation first. The journal may hold the last of the removed batches without those before them:
        // a replay after a crash must not add them behind the truncated segments.
        let entry = Entry::Truncate { partition: partition.id, to: Offset(cut_offset) };
        self.journal_entry(entry)
            .await
            .map_err(|code| ReadError::new(code, "the truncation could not be journaled"))?;
        may_cut()?;
        let (later, epochs) = self.with_log(partition, |log, _| {
            let later: Vec<i64> = log.segments.iter().map(|s| s.base).filter(|b| *b > segment).collect();
            let mut epochs: LeaderEpochs = log.epochs().clone();
            epochs.truncate_from_end(Offset(cut_offset));
            (later, epochs)
        })?;
        // Until its files are cut, the log counts as loading: it may lead before that. Then consumers would read the
        // batches that go, and a producer that sends one of them again would be told that it is there.
        self.unload(partition, cut_offset);
        partition.with_phase(|phase| *phase = Phase::Loading(Vec::new()));
        let cut = self.cut_files(partition, segment, (cut_offset, cut_position), later, &epochs).await;
        self.journal.release(partition.id, cut_offset, false);
        // Also if the truncation failed halfway. What was appended meanwhile waits for this load.
        self.spawn_load(Rc::clone(partition));
        cut.map(|()| true)
    }

    /// Returns the end of the last batch of a segment that ends at `to` or before: its next offset, and the position
    /// after it.
    async fn find_cut(&self, partition: &Rc<Partition>, segment: i64, to: i64) -> Result<(i64, u64), StoreError> {
        let mut from = self.position_before(partition, segment, to - 1).await?;
        loop {
            let mut cut = (segment, 0);
            let scanned = self.scan_segment(partition, segment, from, |header, _, position| {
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
    pub(super) fn unload(self: &Rc<Self>, partition: &Partition, end: i64) {
        let runs = partition.with_phase(|phase| match std::mem::replace(phase, Phase::Unloaded) {
            Phase::Ready(log) => {
                let mut log = log.into_log();
                log.refuse_acks_all(ErrorCode::NotLeaderOrFollower, "the log is being truncated");
                self.replicas.keep(partition.id, log.ends().high_watermark.0.min(end));
                log.take_runs()
            }
            _ => RemovedRuns::default(),
        });
        self.free_runs(runs);
    }

    /// Removes everything from `offset` on, which begins at byte `position` of `segment`: the newest files first, so that
    /// a crash leaves no gap in the log. `later` are the segments after that one, `epochs` the leader epochs that stay.
    async fn cut_files(
        &self,
        partition: &Partition,
        segment: i64,
        (offset, position): (i64, u64),
        later: Vec<i64>,
        epochs: &LeaderEpochs,
    ) -> Result<(), ReadError> {
        let dir = self.dir(partition);
        // The log in memory may not know all snapshots: not every load lists the directory.
        let found = self.rt.list_dir(&dir).await.map_err(read_failed)?;
        let found = found.iter().filter_map(|e| parse_file_name(&e.name));
        let snapshots = found.filter(|(at, kind)| *kind == FileKind::Snapshot && *at > offset).map(|(at, _)| at);
        let snapshots: BTreeSet<i64> = snapshots.collect();
        // The checkpoint of compaction may be after the new log end. Without it, the next compaction begins at the log
        // start offset. It goes first: if a crash left it beside a shorter log, what follows would count as compacted.
        let mut gone: Vec<PathBuf> = vec![dir.join(CHECKPOINT_FILE)];
        // The snapshots go before the batches: a load takes a snapshot after the log's end for a sign of damage.
        gone.extend(snapshots.iter().map(|s| dir.join(file_name(*s, FileKind::Snapshot))));
        for base in later.into_iter().rev() {
            gone.extend(FileKind::SEGMENT.into_iter().rev().map(|k| dir.join(file_name(base, k))));
        }
        // Keep the file of the transaction index. Its entries are still valid for transactions that ended before the
        // newest remaining snapshot, and a load uses only those.
        self.files.forget(&dir.join(file_name(segment, FileKind::TxnIndex)));
        for path in gone {
            self.files.forget(&path);
            let removed = self.rt.remove_file(&path).await;
            self.files.forget(&path);
            match removed {
                Err(error) if error.kind != IoErrorKind::NotFound => return Err(read_failed(error)),
                _ => {}
            }
        }
        self.rt.sync_dir(&dir).await.map_err(|e| read_failed(self.sync_failed(e)))?;
        self.cut_indexes(partition, segment, (offset, position)).await?;
        let file = self.segment_file(partition, segment).await.map_err(read_failed)?;
        file.truncate(position).await.map_err(|e| read_failed(self.write_failed(e)))?;
        file.sync_data().await.map_err(|e| read_failed(self.sync_failed(e)))?;
        let text = epochs.encode();
        self.rt.write_file_atomic(&dir.join(EPOCHS_FILE), text.as_bytes()).await.map_err(read_failed)
    }

    /// Removes the batches from `offset` on, which begin at byte `position`, from the indexes of a segment. Without the
    /// other entries, the next load would read the whole segment.
    async fn cut_indexes(
        &self,
        partition: &Partition,
        segment: i64,
        (offset, position): (i64, u64),
    ) -> Result<(), ReadError> {
        for kind in [FileKind::OffsetIndex, FileKind::TimeIndex] {
            let path = self.segment_path(partition, segment, kind);
            let index = match self.rt.read_file(&path).await {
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
            self.files.forget(&path);
            let written = self.rt.write_file_atomic(&path, &index[..kept]).await;
            self.files.forget(&path);
            written.map_err(read_failed)?;
        }
        Ok(())
    }
}

/// Shrinks a file step by step before its removal: while a file system frees all blocks of a large file at once, all
/// syncs wait. Ignores errors: they occur again at the removal, which reports them.
///
/// Syncs the directory first, so that the file's new name is durable. If a power loss restored the old name, the
/// shortened file would look like a damaged segment.
pub(super) async fn shrink<R: Runtime>(rt: &R, path: &Path) {
    let Ok(file) = rt.open(path, OpenOptions::default()).await else { return };
    let Ok(mut len) = file.size().await else { return };
    if len <= SHRINK_BYTES {
        return;
    }
    let Some(dir) = path.parent() else { return };
    if rt.sync_dir(dir).await.is_err() {
        return;
    }
    while len > SHRINK_BYTES {
        len -= SHRINK_BYTES;
        if file.truncate(len).await.is_err() {
            return;
        }
        rt.sleep(SHRINK_PAUSE).await;
    }
}

pub(super) fn failed(error: StoreError) -> ReadError {
    ReadError::new(ErrorCode::KafkaStorageError, error.to_string())
}
