//! Loads a partition at its first use: its directory, the valid end of its last segment, producer state, then its part
//! of the journal. Appends that arrive during the load are queued; reads wait until it ends.

use crate::checkpoints::states::Invalidated;
use crate::file_names::{DELETED_FILE_SUFFIX, LOG_START_FILE, TXN_INDEXES_FILE};
use crate::files::guard::WriteGuard;
use crate::flush_queue::queue::Limit;
use crate::lifecycle::{RETRY_AFTER, StoreState, storage_full};
use crate::partition::pending_appends::QueuedAppend;
use crate::partition::{LoadedLog, Log, Partition, Phase, Segment};
use crate::producer_lifetime::earliest_arrival_ms;
use crate::recovery::Loader;
use crate::recovery::directory_files::{buffer_bytes, list, small_files};
use crate::recovery::journal_contents::Recovered;
use crate::types::{AppendError, ReadError, Role, StoreError};
use coreline_formats::error_code::ErrorCode;
use coreline_formats::ids::{Offset, PartitionId};
use coreline_formats::log::batch;
use coreline_formats::log::checked_lines::has_checksum;
use coreline_formats::log::producer_state::ExpiryStep;
use coreline_formats::log::segment::FileKind;
use coreline_formats::log::txn_index::decode_notes;
use coreline_io::{DirContents, IoError, IoErrorKind, IoResult, TaskGroup};
use std::rc::Rc;
use std::time::Duration;

/// Maximum number of partitions that load at the same time.
const LOADS_MAX: usize = 256;
/// The least number of concurrent loads, however few files may be open.
const LOADS_MIN: usize = 8;

/// A partition's log according to its files, without the journal's part.
pub(super) struct OnDisk {
    pub(super) log: Log,
    /// The log start offset according to its file. It may be after the end of the segments, in the journal's part.
    pub(super) start: i64,
    /// True if the files may contain data that no sync covers.
    pub(super) settle: bool,
    /// How many bytes of the last segment are known to be synced.
    pub(super) synced: u64,
    /// The directory, as the load found it.
    pub(super) contents: DirContents,
    /// Producer state below this offset is known, from a snapshot. The journal may lack some of the batches below it.
    pub(super) producers_to: i64,
}

impl Loader {
    /// Returns the partition, and loads it if necessary.
    pub(crate) async fn loaded(self: &Rc<Self>, id: PartitionId) -> Result<Rc<Partition>, ReadError> {
        let partition =
            self.common.partitions.get_active(id).ok_or_else(|| self.common.partitions.unknown_partition(id))?;
        if !partition.unpack() {
            self.load(&partition).await?;
        }
        Ok(partition)
    }

    /// Starts to load a partition, whose phase must be `Loading` already. A partition that waits for its turn is an
    /// entry in a queue, not a task, because thousands may arrive at once.
    pub(crate) fn spawn_load(self: &Rc<Self>, partition: Rc<Partition>) {
        self.loads.waiting.borrow_mut().push_back(partition);
        if self.loads.tasks.get() >= self.loads_max() {
            return;
        }
        self.loads.tasks.set(self.loads.tasks.get() + 1);
        let this = self.clone();
        drop(self.common.rt.spawn(TaskGroup::Requests, "load partition", async move {
            while let Some(partition) = this.loads.next() {
                this.load_now(&partition).await;
                // A load that fails may do so without a wait.
                this.common.rt.yield_if_due().await;
            }
            this.loads.tasks.set(this.loads.tasks.get() - 1);
        }));
    }

    /// Returns the step that removes the expired producers of a snapshot.
    pub(super) fn expiry(&self) -> ExpiryStep {
        ExpiryStep::all(self.common.rt.wall_ms(), self.common.options.producer_id_expiration_ms)
    }

    /// Returns the limit on concurrent loads. Each load opens some files in addition to those that stay open.
    fn loads_max(&self) -> usize {
        (self.common.options.open_files_max / 4).clamp(LOADS_MIN, LOADS_MAX)
    }

    /// See [`crate::PartitionLog::start_load`].
    pub(crate) fn start_load(self: &Rc<Self>, id: PartitionId) {
        let Some(partition) = self.common.partitions.get_active(id) else { return };
        if partition.with_phase(|phase| {
            let unloaded = matches!(phase, Phase::Unloaded);
            if unloaded {
                *phase = Phase::Loading(Vec::new());
            }
            unloaded
        }) {
            self.spawn_load(partition);
        }
    }

    /// Waits until the partition is loaded. Starts the load if it has not begun.
    pub(crate) async fn load(self: &Rc<Self>, partition: &Rc<Partition>) -> Result<(), ReadError> {
        loop {
            let changed = partition.changed.notified();
            let start = partition.with_phase(|phase| match phase {
                Phase::Ready(_) => Some(Ok(())),
                Phase::Deleted => Some(Err(self.common.partitions.unknown_partition(partition.id).into())),
                Phase::Loading(_) => None,
                Phase::Unloaded => {
                    *phase = Phase::Loading(Vec::new());
                    self.spawn_load(partition.clone());
                    None
                }
            });
            match start {
                Some(done) => return done,
                None => changed.await,
            }
            if partition.with_phase(|phase| matches!(phase, Phase::Unloaded)) {
                let why = partition.load_error.get().unwrap_or_default();
                let message = format!("{} could not be loaded: {why}", partition.dir_name());
                return Err(ReadError::new(ErrorCode::KafkaStorageError, message));
            }
        }
    }

    async fn load_now(self: &Rc<Self>, partition: &Rc<Partition>) {
        let result = self.load_log(partition).await;
        if matches!(result, Err(StoreError::Corrupt(_)))
            && self.storage.damage.take_perhaps_new(partition.id)
            && self.storage.directories.has_records_of_earlier_replica(partition.id).await
        {
            self.storage.damage.begins_anew(partition.id);
        }
        let queued = partition.with_phase(|phase| {
            let Phase::Loading(queued) = phase else { return None };
            let queued = std::mem::take(queued);
            if result.is_err() {
                *phase = Phase::Unloaded;
            }
            Some(queued)
        });
        // The partition was deleted during the load, and the deletion has answered the appends.
        let Some(queued) = queued else { return };
        match result {
            Ok(mut log) => {
                log.producers.active_at_least(earliest_arrival_ms(&self.common.options, self.common.rt.wall_ms()));
                self.common.counters.add_producers(log.producers.states().len());
                if let Some(handed) = self.common.partitions.take_arriving(partition.id) {
                    if let Some(target) = handed.compaction_target {
                        self.storage.cleaner_queue.request(partition.id, target);
                    }
                    handed.put_into(&mut log);
                }
                log.segments.loaded(self.common.partitions.next_generation());
                log.segments.set_jitter_salt(partition.jitter_salt());
                self.storage.damage.forget(partition.id);
                partition.is_listed.set(true);
                let (role, known) = (partition.spec.borrow().role, self.storage.high_watermarks.take(partition.id));
                if role != Role::Alone {
                    log.recall_high_watermark(known);
                    if known > Some(log.ends().high_watermark.0) {
                        // A power loss has taken unsynced records, and others will get their offsets.
                        self.storage.high_watermarks.note_change();
                    }
                }
                let begun = log.begin_epoch(role, self.common.rt.now());
                self.storage.journal.pending().add_unflushed(log.journaled_bytes());
                let synced = log.synced_end();
                let flush = log.journaled_bytes() > 0 || !log.files.has_start();
                let rebuild = log.segments.iter().any(Segment::is_rebuilding);
                partition.with_phase(|phase| *phase = Phase::Ready(LoadedLog::new(log)));
                partition.load_error.replace(None);
                self.commits.report(partition, &begun);
                let entered = self.common.rt.now();
                for append in queued {
                    self.commits.append_to_log(partition, QueuedAppend { entered, ..append });
                }
                self.storage.journal.release(partition.id, synced, !flush);
                if flush {
                    self.storage.flush_queue.push(partition);
                }
                if self.refused.contains(partition.id) {
                    self.remove_refused_later(partition);
                }
                if rebuild {
                    self.storage.indexes.rebuild_in_background(partition.clone());
                }
            }
            Err(error) => {
                if error.is_damage() && !matches!(error, StoreError::Corrupt(_)) {
                    self.storage.damage.disk_has_failed(partition.id);
                }
                // Only a follower replaces its files without an operator.
                let is_follower = partition.spec.borrow().role == Role::Follower;
                let is_leftover = is_follower && error.is_damage() && self.storage.damage.has_leftovers(partition.id);
                if error.is_damage() && partition.spec.borrow().role != Role::Alone {
                    self.storage.damage.found_damage(partition.id);
                }
                let before = partition.load_error.replace(Some(error.to_string()));
                // Each request for the partition tries again, so only a new error is logged.
                if before != Some(error.to_string()) && !is_leftover {
                    tracing::error!(partition = %partition.dir_name(), %error, "failed to load the partition; requests for it will be rejected");
                }
                for append in queued {
                    append.sender.send(Err(AppendError::new(ErrorCode::KafkaStorageError, error.to_string())));
                }
            }
        }
        partition.changed.notify_all();
    }

    async fn load_log(self: &Rc<Self>, partition: &Rc<Partition>) -> Result<Log, StoreError> {
        // After the store has died, the contents of its files are unknown: only another process may use them.
        if self.common.lifecycle.state() == StoreState::Dead {
            return Err(StoreError::Stopped);
        }
        if self.storage.damage.is_given_up(partition.id) {
            let why = partition.load_error.get().unwrap_or_default();
            return Err(StoreError::Corrupt(why));
        }
        if self.common.options.late_deletions.contains(partition.id) {
            return Err(StoreError::io("wait until the replica that was here before is deleted")(storage_full()));
        }
        self.refused
            .finish_setting_aside(partition.id)
            .await
            .map_err(StoreError::io("keep the records of an earlier replica"))?;
        if self.common.partitions.is_arriving(partition.id) {
            // The partition may have been on this shard before. Files that are still open from then may have been
            // replaced.
            self.storage.files.forget_dir(&self.storage.files.dir(partition));
        }
        if self.refused.contains(partition.id) {
            self.read_left_out_if_possible(partition).await;
        }
        let is_kept = self.refused.restore(partition.id).await?;
        let loaded = self.load_files(partition).await;
        if loaded.as_ref().is_err_and(|error| !error.is_full()) && self.common.lifecycle.is_running() {
            // Until the partition can be loaded, these records must not keep the journal's files in use.
            if is_kept {
                self.contents.take(partition.id);
            } else if let Err(error) = self.save_refused(partition).await {
                tracing::warn!(
                    partition = %partition.dir_name(),
                    %error,
                    "failed to move this partition's records from the journal to a file; other partitions may have to \
                     wait for journal space"
                );
            }
        }
        loaded
    }

    /// Returns the log according to the partition's state, or else its directory.
    async fn load_on_disk(self: &Rc<Self>, partition: &Rc<Partition>) -> Result<OnDisk, StoreError> {
        if let Some(known) = self.log_from_checkpoint(partition).await {
            return Ok(known);
        }
        // This invalidates the partition's state, because from here on the journal may free records that the state does not
        // cover.
        let guard = self.write_guard(partition).await?;
        let found = self.load_segments(&guard, partition).await?;
        self.storage.states.needs_checkpoint(partition);
        Ok(found)
    }

    async fn load_files(self: &Rc<Self>, partition: &Rc<Partition>) -> Result<Log, StoreError> {
        self.refused.check(partition.id)?;
        let mut on_disk = loop {
            let on_disk = self.load_on_disk(partition).await?;
            if !self.needs_left_out(partition, &on_disk) {
                break on_disk;
            }
            self.read_left_out(partition.id).await?;
        };
        self.check_records(partition, &on_disk)?;
        if on_disk.settle {
            self.settle(partition, &on_disk.log, on_disk.synced, &on_disk.contents).await?;
        }
        // Without a segment, the next flush writes the file.
        let lacks_id = !on_disk.log.files.has_directory() && on_disk.log.segments[0].is_on_disk();
        if lacks_id && self.repair_topic_id(partition).await {
            on_disk.log.files.names_synced();
        }
        self.read_records(partition.id, on_disk.log.end()).await?;
        let recovered = self.contents.take(partition.id);
        let loaded = self.add_journal_part(partition, on_disk, recovered.as_ref()).await;
        if let (Err(_), Some(recovered)) = (&loaded, recovered) {
            // The next load needs it again.
            self.contents.put(partition.id, recovered);
        }
        loaded
    }

    /// Invalidates the state checkpoint for a load that may change files. Only the first call of a load does I/O.
    pub(super) async fn write_guard<'a>(
        &'a self,
        partition: &'a Rc<Partition>,
    ) -> Result<WriteGuard<'a, Invalidated>, StoreError> {
        let guard = match self.storage.files.invalidate(partition).await {
            // Only a loaded log can delete its records.
            Err(full) if full.kind == IoErrorKind::StorageFull => {
                self.storage.files.invalidate_to_free_space(partition).await.or(Err(full))
            }
            other => other,
        };
        guard.map_err(StoreError::io("void the partition's state"))
    }

    /// Completes the log that was found on disk with the journal's part, and moves the log start.
    async fn add_journal_part(
        self: &Rc<Self>,
        partition: &Rc<Partition>,
        on_disk: OnDisk,
        recovered: Option<&Recovered>,
    ) -> Result<Log, StoreError> {
        let journaled_start = recovered.and_then(|r| r.log_start).unwrap_or(0);
        let OnDisk { mut log, start, producers_to, contents, .. } = on_disk;
        let start_file = contents.files.get(LOG_START_FILE);
        let lacks_checksum = start_file.is_some_and(|file| !has_checksum(&String::from_utf8_lossy(file)));
        let is_lost = start > 0 && !contents.entries.is_empty() && !contents.has(LOG_START_FILE);
        drop(contents);
        let new_start = start.max(journaled_start);
        tracing::debug!(
            partition = %partition.dir_name(),
            start,
            end = log.end(),
            journal = ?recovered.and_then(|r| Some((r.batches.first()?.0, r.batches.last()?.1))),
            "segments read"
        );
        // A partition that still has its state was loaded without reading its files. They may have all that the journal
        // has, from a flush that a crash interrupted.
        let journaled = recovered.and_then(|r| r.batches.last()).filter(|_| partition.has_checkpoint.get());
        log.files.may_reach(journaled.map_or(0, |batch| batch.1 + 1));
        if partition.spec.borrow().role != Role::Alone {
            log.expect_truncation(log.end().max(producers_to));
        }
        // Segments may be deleted while only the journal has the new log start offset. If none is left, the log seems to end
        // at the old one.
        let journal_end = recovered.map_or(0, |r| r.end_after(0));
        let reached = journal_end.max(producers_to).max(self.contents.flushed_to(partition.id).unwrap_or(0));
        if let Some(recovered) = recovered {
            self.replay(partition, &mut log, recovered, (new_start, producers_to)).await?;
        }
        // From here on the partition's files may differ from what the journal says about flushes.
        self.contents.forget_flushes(partition.id);
        if new_start > log.end() {
            if new_start > reached && partition.spec.borrow().role != Role::Follower {
                tracing::warn!(
                    partition = %partition.dir_name(),
                    start = new_start,
                    end = log.end(),
                    "the log ends before its log start offset; restarting it empty at that offset"
                );
            }
            log = self.start_over(partition, &log, new_start, producers_to).await?;
        }
        // A log start offset that came from the file need not be written to it again, unless an earlier release wrote it.
        log.load_start(new_start, journaled_start <= start && !lacks_checksum && !is_lost);
        log.assert_invariants();
        self.storage.lists.is_loaded(partition.id);
        partition.was_loaded.set(true);
        Ok(log)
    }

    /// Adds the batches that the journal has after the end of the segments.
    async fn replay(
        self: &Rc<Self>,
        partition: &Rc<Partition>,
        log: &mut Log,
        recovered: &Recovered,
        (start, producers_to): (i64, i64),
    ) -> Result<(), StoreError> {
        let mut expected = log.end();
        let mut anew = None;
        for (base, last, _) in recovered.batches.iter().filter(|b| b.1 >= log.end()) {
            // The gap is before the log start: an earlier process emptied the log and continued it after the gap.
            if *base > expected && *base <= start {
                anew = Some(*base);
            }
            expected = last + 1;
        }
        if let Some(base) = anew {
            *log = self.start_over(partition, log, base, producers_to).await?;
        }
        replay_into(log, partition, recovered, producers_to, self.storage.high_watermarks.committed_before(partition))
    }

    /// Empties a log that ends before its start, and continues it at `start`. This happens to a follower that was away
    /// until its leader had deleted the records which it needs next. It also happens if a power loss took records that
    /// were written but not synced, after the first of them were deleted: their offsets must not be assigned again.
    /// And it happens without any loss after a crash that follows the deletion of all segments.
    async fn start_over(
        self: &Rc<Self>,
        partition: &Rc<Partition>,
        log: &Log,
        start: i64,
        producers_to: i64,
    ) -> Result<Log, StoreError> {
        let (partition_name, end) = (partition.dir_name(), log.end());
        let segments = log.segments.iter().rev().filter(|s| s.is_on_disk()).map(|s| s.base);
        let mut old: Vec<(i64, FileKind)> =
            segments.flat_map(|base| FileKind::SEGMENT.into_iter().rev().map(move |kind| (base, kind))).collect();
        let is_follower = partition.spec.borrow().role == Role::Follower;
        if is_follower {
            tracing::info!(partition = %partition_name, start, end, "the log ends before the leader's log start offset; restarting it at that offset");
        }
        // Transactions may have ended in what a follower lacks. So it knows the producers only if its leader has told them.
        let keeps_producers = !is_follower || start <= producers_to;
        if !keeps_producers {
            old.extend(log.snapshots.files().iter().map(|offset| (*offset, FileKind::Snapshot)));
        }
        let guard = self.write_guard(partition).await?;
        for (base, kind) in old {
            let path = self.storage.files.segment_path(partition, base, kind);
            self.storage.files.forget(&path);
            match guard.remove(&path).await {
                Err(error) if error.kind != IoErrorKind::NotFound => {
                    return Err(StoreError::io("remove a file from before the log's start")(error));
                }
                _ => {}
            }
        }
        if !keeps_producers && !log.snapshots.files().is_empty() {
            // A power loss must not bring them back once the log continues.
            let synced = self.storage.files.sync_dir(&self.storage.files.dir(partition)).await;
            synced.map_err(|e| {
                StoreError::io("remove the snapshots of producers")(self.common.lifecycle.sync_failed(e))
            })?;
        }
        Ok(log.emptied(start, keeps_producers))
    }

    async fn load_segments(
        self: &Rc<Self>,
        guard: &WriteGuard<'_, Invalidated>,
        partition: &Rc<Partition>,
    ) -> Result<OnDisk, StoreError> {
        if !partition.is_kept_aside() {
            self.storage.lists.read_once().await?;
        }
        let dir = self.storage.files.dir(partition);
        let mut contents = match self.storage.files.read_dir_together(dir.clone(), small_files).await? {
            Ok(contents) => contents,
            Err(error) if error.kind == IoErrorKind::NotFound => return self.without_directory(partition).await,
            Err(error) => return Err(StoreError::io("read the partition's directory")(error)),
        };
        let topic = self.read_topic_id(partition, &contents).await?;
        if let Some(other) = topic.filter(|topic| *topic != partition.id.topic) {
            self.storage.directories.set_aside(partition, other, guard.proof()).await?;
            return self.without_directory(partition).await;
        }
        if let Some(entries) = self.storage.files.settle_compaction(guard, &contents).await? {
            contents = DirContents { entries, ..DirContents::default() };
        }
        let mut listing = list(&contents.entries);
        listing.has_topic_id = topic.is_some();
        let start = match listing.log_start {
            true => self.storage.files.read_log_start(&dir, &contents).await?.unwrap_or(0),
            // The file may be lost, and deleted records must not reappear.
            false => self
                .storage
                .lists
                .saved(partition.id)
                .filter(|_| !partition.is_kept_aside())
                .map_or(0, |list| list.start),
        };
        if contents.has(TXN_INDEXES_FILE) {
            let text = self.storage.files.small_file(&dir, TXN_INDEXES_FILE, &contents).await;
            let text = text.map_err(StoreError::io("read which transaction indexes there are"))?;
            let text = String::from_utf8_lossy(&text);
            let notes = decode_notes(&text);
            listing.rewrites_txn_notes = notes.is_none() || !has_checksum(&text);
            // Without the notes, any segment may have lost its index, or entries of it.
            listing.distrusts_txn_indexes = notes.is_none();
            listing.txn_indexes = notes.unwrap_or_default();
        }
        let journaled_start = self.contents.with(partition.id, |r| r.log_start).flatten().unwrap_or(0);
        let bases: Vec<i64> = listing.logs.keys().copied().collect();
        let expected_end = self.check_segments(partition, Some(&contents), start.max(journaled_start), &bases).await?;
        let left = contents.entries.iter().filter(|e| e.name.ends_with(DELETED_FILE_SUFFIX));
        self.storage.removals.schedule(left.map(|e| dir.join(&e.name)).collect(), Duration::ZERO);
        if listing.logs.is_empty() {
            let mut empty = self.empty(partition, start);
            empty.settle = self.contents.is_unsettled(&partition.dir_name());
            // Without a segment, the directory's name and `partition.metadata` may not be durable. They always are
            // before the first segment is created.
            empty.log.files.found(listing.directory(!empty.settle));
            // Retention may have deleted all batches of the producers. Their state is still needed.
            let (producers, snapshot) = self.read_snapshot(partition, &listing, &contents).await?;
            empty.log.producers.found(producers);
            empty.producers_to = snapshot.unwrap_or(0);
            empty.log.snapshots.found(listing.snapshots.iter().copied().collect(), 0);
            empty.contents = contents;
            return Ok(empty);
        }
        let _memory = self.loads.reserve(buffer_bytes(&listing, &contents)).await;
        self.rebuild_indexes(partition, &mut listing).await?;
        let loaded =
            self.load_end(partition, &mut listing, &contents, start.max(journaled_start), expected_end).await?;
        let (mut log, synced, producers_to) = loaded;
        self.check_end(partition, log.end(), expected_end)?;
        self.storage.files.repair_cleaner_checkpoint(partition, &mut log, &contents).await;
        self.check_holes(partition, &log, &contents, start.max(journaled_start)).await?;
        self.protect_rewrite_number(partition, &contents).await;
        log.files.found(listing.directory(true));
        let settle = self.contents.is_unsettled(&partition.dir_name());
        Ok(OnDisk { log, start, settle, synced, contents, producers_to })
    }

    /// Returns an empty log for a partition that has no directory: nothing of it was flushed. Refuses the partition if
    /// the segment lists show that its directory is lost.
    async fn without_directory(&self, partition: &Partition) -> Result<OnDisk, StoreError> {
        self.check_segments(partition, None, 0, &[]).await?;
        Ok(self.empty(partition, 0))
    }

    /// Returns a log without segments: nothing was flushed yet, or all flushed records were before `start` and are
    /// deleted.
    fn empty(&self, partition: &Partition, start: i64) -> OnDisk {
        let first = self.contents.with(partition.id, |r| r.batches.first().map(|b| b.0)).flatten().unwrap_or(start);
        let log = Log::new(first, first, vec![Segment::new(first)]);
        OnDisk { log, start, settle: false, synced: 0, contents: DirContents::default(), producers_to: 0 }
    }

    /// As [`Self::remove_refused`], in the background, and again while the disk is full. If the file stayed until all
    /// records have expired, the next startup would find no segments, and the log would seem to have lost later
    /// records.
    fn remove_refused_later(self: &Rc<Self>, partition: &Rc<Partition>) {
        let (this, partition) = (Rc::clone(self), Rc::clone(partition));
        drop(self.common.rt.spawn(TaskGroup::Flush, "flush what was refused", async move {
            while this.common.lifecycle.is_running() && !partition.is_gone() {
                let turn = this.common.turns.turn(partition.id).await;
                if this.remove_refused(&partition).await.is_ok() {
                    return;
                }
                drop(turn);
                this.common.rt.sleep(RETRY_AFTER).await;
            }
        }));
    }

    /// Flushes a loaded partition, then removes its file, if it has one. If it has other replicas, the caller has the
    /// [turn](crate::partition::truncation_lock::Turn). Before a truncation this must be done: the next load would
    /// add the removed records again, also in the place of newer ones.
    pub(crate) async fn remove_refused(self: &Rc<Self>, partition: &Rc<Partition>) -> IoResult<()> {
        if !self.refused.contains(partition.id) {
            return Ok(());
        }
        self.flush_partition(partition).await?;
        if partition.is_ready() {
            self.refused.remove(partition.id).await;
        }
        Ok(())
    }

    /// Writes all committed batches of a partition to its segments, syncs them, and releases the journal's copy.
    pub(crate) async fn flush_partition(self: &Rc<Self>, partition: &Rc<Partition>) -> IoResult<()> {
        if !self.load_to_flush(partition).await? {
            return Ok(());
        }
        self.storage.segments.write_out(partition, Limit::Committed, true).await
    }

    /// Loads a partition that is to be flushed, unless it is loaded. Returns false if there is nothing to flush: the
    /// load refused the partition, and the journal has nothing of it.
    pub(crate) async fn load_to_flush(self: &Rc<Self>, partition: &Rc<Partition>) -> IoResult<bool> {
        if partition.is_ready() || self.load(partition).await.is_ok() {
            return Ok(true);
        }
        if !self.contents.holds(partition.id) {
            return Ok(false);
        }
        Err(self
            .storage
            .files
            .dir(partition)
            .annotate(IoError::new("load the partition", std::io::Error::other("see the log"))))
    }
}

/// Adds the batches that the journal has after the end of the segments. Producer state below `producers_to` is already
/// known. The journal may end before that offset, if segments after it were deleted; its batches would set the state
/// back. Batches below `committed` are committed on the other replicas, too.
fn replay_into(
    log: &mut Log,
    partition: &Partition,
    recovered: &Recovered,
    producers_to: i64,
    committed: Offset,
) -> Result<(), StoreError> {
    let config = partition.spec.borrow().config.clone();
    // The segments must begin where they did before: a flush that a crash interrupted may have written them.
    log.segments.set_jitter_salt(partition.jitter_salt());
    for (base, last, bytes) in &recovered.batches {
        if *last < log.end() {
            continue;
        }
        let header = batch::parse_header(bytes).map_err(|e| StoreError::Corrupt(e.to_string()))?;
        if !(*base..=header.base_offset.0).contains(&log.end()) {
            return Err(StoreError::Corrupt(format!(
                "{}: the journal continues at offset {base}, but the segments end at {}",
                partition.dir_name(),
                log.end()
            )));
        }
        batch::check_crc(&header, bytes).map_err(|e| StoreError::Corrupt(format!("journal: {e}")))?;
        log.replay_batch(&config, &header, bytes.clone(), producers_to, committed);
    }
    if let Some(start) = recovered.log_start {
        log.move_start(start);
    }
    Ok(())
}
