//! Flushes: move committed batches from a partition's in-memory tail to its segment files, and decide which partitions
//! are flushed when. A flush does large aligned writes, seals full segments, and writes index files and producer
//! snapshots.
//!
//! Flushes run in rounds of many partitions ([`super::flush_round`]). To free space in the journal, a pass flushes the
//! partitions that still need their batches there; a pass begins only when the previous one is done. Only one flush or
//! direct write at a time may hold a partition's segments
//! ([`SegmentsLock`](crate::partition::segments_lock::SegmentsLock)).
//!
//! Recovery relies on the order of writes: epochs before the batches that begin them; a sync before index entries,
//! snapshots, or the next segment's file; `partition.metadata` before the first segment.

use crate::LogStore;
use crate::disk_full::storage_full;
use crate::lifecycle::StoreState;
use crate::partition::{Flushed, Partition, Piece};
use crate::recovery::frame_reader::write_again;
use crate::segments::file_names::{EPOCHS_FILE, LOG_START_FILE, METADATA_FILE};
use crate::types::{FatalReason, StoreError};
use bytes::Bytes;
use coreline_io::{BLOCK, File, IoError, IoErrorKind, IoResult, Runtime, TaskGroup, WriteSyncError};
use coreline_pure::ids::PartitionId;
use coreline_pure::log::partition_metadata;
use coreline_pure::log::segment::{FileKind, file_name};
use futures_util::future::select;
use std::path::PathBuf;
use std::pin::pin;
use std::rc::Rc;
use std::time::Duration;

/// Number of flusher tasks, and so the maximum of rounds under way.
pub(crate) const FLUSH_WORKERS: usize = 4;
/// Committed batches are queued for a flush after this time at the latest.
const FLUSH_AGE: Duration = Duration::from_secs(30);
/// After a round that nobody waited for, the flushers pause for this many times its duration, at most [`REST_MAX`].
const REST_FACTOR: u32 = 3;
const REST_MAX: Duration = Duration::from_millis(100);
/// Delay before a write that failed, for example because the disk is full, is tried again.
pub(crate) const RETRY_AFTER: Duration = Duration::from_millis(500);
static ZEROS: [u8; BLOCK] = [0; BLOCK];

/// How far to write a partition's batches to its segments.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Limit {
    /// Up to the committed end.
    Committed,
    /// Up to this offset, exclusive: a direct write of batches that are not committed yet.
    To(i64),
}

impl<R: Runtime> LogStore<R> {
    pub(crate) fn queue_flush(&self, partition: &Rc<Partition>) {
        if !partition.flush_queued.replace(true) {
            self.flushes.due.borrow_mut().push_back(partition.clone());
            self.flushes.wake.notify_all();
        }
    }

    /// Queues partitions that `live_after` leads to, unless a flush is still queued or under way. Tasks that wait until
    /// flushes make room call this repeatedly. Without the check, a partition that is being flushed would be queued
    /// again for the few batches that arrived meanwhile.
    pub(crate) fn start_flush_pass(&self, live_after: impl Fn(Option<PartitionId>) -> Option<PartitionId>) {
        if self.flushes.is_idle() {
            self.queue_flush_all(self.flushes.next_pass(live_after));
        } else if self.flush_hurries() {
            self.flushes.wake.notify_all();
        }
    }

    /// Returns true if flushes must go as fast as they can: appends wait for room or soon will, the journal is too long
    /// for a fast recovery, or the store is closing. Otherwise the flushers run one round at a time, with pauses,
    /// because clients wait for the group commits that share the device.
    pub(super) fn flush_hurries(&self) -> bool {
        !self.lifecycle.is_open()
            || self.pending.unflushed() > self.options.unflushed_bytes_max / 4 * 3
            || self.journal.is_pressed()
            || self.journal_is_too_long()
    }

    /// Pauses the flushers to leave the device to other I/O. The pause ends early when flushes must hurry.
    async fn rest(&self, after: Duration) {
        self.flushes.resting.set(true);
        let pause = self.rt.sleep((after * REST_FACTOR).min(REST_MAX));
        let hurry = async {
            loop {
                let woken = self.flushes.wake.notified();
                if self.flush_hurries() {
                    return;
                }
                woken.await;
            }
        };
        select(pin!(pause), pin!(hurry)).await;
        self.flushes.resting.set(false);
        self.flushes.wake.notify_all();
    }

    fn queue_flush_all(&self, ids: impl IntoIterator<Item = PartitionId>) {
        for id in ids {
            if let Some(partition) = self.resident(id) {
                self.queue_flush(&partition);
            }
        }
    }

    /// Schedules a flush of all partitions with unflushed batches after [`FLUSH_AGE`], so that the batches of quiet
    /// partitions reach their segments, too.
    pub(crate) fn arm_age_flush(self: &Rc<Self>) {
        if self.flushes.age_armed.replace(true) {
            return;
        }
        let store = self.clone();
        drop(self.rt.spawn(TaskGroup::Background, "flush by age", async move {
            store.rt.sleep(FLUSH_AGE).await;
            store.flushes.age_armed.set(false);
            for id in store.journal.all_live() {
                store.queue_flush_all([id]);
                store.rt.yield_if_due().await;
            }
            store.queue_flush_unsynced();
            store.note_idle().await;
        }));
    }

    /// Runs one flusher task. Returns when the store has stopped.
    pub(crate) async fn run_flusher(self: Rc<Self>) {
        while self.lifecycle.is_running() {
            let woken = self.flushes.wake.notified();
            let hurry = self.flush_hurries();
            let round = self.flushes.next_round(hurry);
            if round.is_empty() {
                woken.await;
                continue;
            }
            round.iter().for_each(|partition| partition.flush_queued.set(false));
            self.flushes.rounds.set(self.flushes.rounds.get() + 1);
            let begun = self.rt.now();
            let failed = self.flush_round(round).await;
            self.flushes.rounds.set(self.flushes.rounds.get() - 1);
            if let Some((_, error)) = failed.iter().find(|(_, error)| error.kind == IoErrorKind::StorageFull) {
                self.space_ran_out("segment", error);
            }
            self.lifecycle.progressed();
            if !failed.is_empty() {
                self.rt.sleep(RETRY_AFTER).await;
                failed.iter().for_each(|(partition, _)| self.queue_flush(partition));
            } else if !hurry {
                self.rest(self.rt.now().since(begun)).await;
            }
        }
    }

    /// Stops the store because the time for a clean shutdown is over. Rounds under way end early, and no other round
    /// begins.
    pub(crate) fn stop_now(&self) -> Result<(), StoreError> {
        if self.lifecycle.state() == StoreState::Dead {
            return Err(StoreError::Stopped);
        }
        self.lifecycle.enter(StoreState::Stopped);
        self.commits.wake.notify_all();
        self.flushes.wake.notify_all();
        self.replicas.wake();
        self.lifecycle.progressed();
        let partitions = self.journal.all_live().count();
        tracing::info!(
            partitions,
            "the disk is too slow to flush all in time: the next start reads them from the journal"
        );
        Ok(())
    }

    /// Writes all committed batches of a partition to its segments, syncs them, and releases the journal's copy.
    pub(crate) async fn flush_partition(self: &Rc<Self>, partition: &Rc<Partition>) -> IoResult<()> {
        if !self.load_to_flush(partition).await? {
            return Ok(());
        }
        self.write_out(partition, Limit::Committed, true).await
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
        Err(IoError::new("load the partition", std::io::Error::other("see the log")).on(&self.dir(partition)))
    }

    /// Writes batches to segments up to `limit`. If `sync` is true, they are durable when this returns. After any error
    /// but a full disk, the store has stopped.
    pub(crate) async fn write_out(
        self: &Rc<Self>,
        partition: &Rc<Partition>,
        limit: Limit,
        sync: bool,
    ) -> IoResult<()> {
        if !self.take_segments_unless_stuck(partition).await? {
            return Ok(());
        }
        let result = self.write_out_taken(partition, limit, sync, matches!(limit, Limit::Committed)).await;
        self.leave_segments(partition);
        result
    }

    /// As [`Self::write_out`]. The caller must hold the segments lock. `keeps_state` is false if files are about to
    /// change in another way than by a flush: then the partition's state ends first, and no new one is written.
    pub(crate) async fn write_out_taken(
        self: &Rc<Self>,
        partition: &Rc<Partition>,
        limit: Limit,
        sync: bool,
        keeps_state: bool,
    ) -> IoResult<()> {
        let touched = if keeps_state { Ok(()) } else { self.touch(partition).await };
        // A flush that somebody waits for goes on as long as more is committed.
        let ends = sync && matches!(limit, Limit::To(_));
        let mut result = match touched {
            Ok(()) => self.write_pieces(partition, limit, ends).await,
            Err(error) => Err(error),
        };
        if sync || result.is_err() {
            // If a write found no space, the pieces written before it are kept, so they must become durable.
            let synced = self.sync_segments(partition).await;
            let may_let_go = self.may_let_go(partition, synced.as_ref().err().map(|error| error.kind));
            let let_go = if may_let_go { self.release_synced(&[partition], keeps_state).await } else { Ok(()) };
            result = result.and(synced).and(let_go);
        }
        partition.with(|log| log.assert_invariants());
        result
    }

    /// Waits until no other task holds the partition's segments, then takes them. Returns false if the partition is not
    /// loaded, for example because it was deleted.
    pub(crate) async fn take_segments(&self, partition: &Rc<Partition>) -> bool {
        loop {
            if let Some(taken) = self.try_take_segments(partition).await {
                return taken;
            }
        }
    }

    /// As [`Self::take_segments`], but returns `None` if another task holds the segments and the partition has changed
    /// since.
    pub(crate) async fn try_take_segments(&self, partition: &Rc<Partition>) -> Option<bool> {
        let changed = partition.changed.notified();
        let taken = partition.with(|log| log.take_segments());
        if taken == Some(false) {
            let _waiting = self.hurry_flushers();
            changed.await;
            return None;
        }
        Some(taken.is_some())
    }

    /// Lets other tasks take the partition's segments.
    pub(crate) fn leave_segments(&self, partition: &Partition) {
        partition.with(|log| log.free_segments());
        partition.changed.notify_all();
    }

    /// Writes batches to segments up to `limit`. `ends`: the last of them may be durable afterwards, and batches that are
    /// committed while they are written stay for the next flush.
    pub(crate) async fn write_pieces(
        self: &Rc<Self>,
        partition: &Rc<Partition>,
        limit: Limit,
        ends: bool,
    ) -> IoResult<()> {
        loop {
            let bytes_max = self.piece_bytes(limit);
            let piece = partition.with(|log| match limit {
                Limit::Committed => {
                    let committed = log.ends().committed.0;
                    let piece = log.next_piece(committed, bytes_max)?;
                    let producers = log.producers_when_written(&piece);
                    Some((piece, producers, committed))
                }
                Limit::To(end) => Some((log.next_piece(end, bytes_max)?, None, end)),
            });
            let Some((piece, producers, end)) = piece.flatten() else { return Ok(()) };
            // For each piece: the flush may take long, and the topic's durability may change meanwhile.
            self.touch_to_flush(partition).await?;
            self.states.remember_producers(partition.id, producers);
            self.make_dir(partition).await?;
            self.write_epochs(partition).await?;
            while let Some(base) = partition.with(|log| log.to_seal()).flatten() {
                self.seal(partition, base).await?;
            }
            if let Limit::Committed = limit {
                self.wait_for_group_commit(piece.bytes).await;
            }
            let is_last = ends && piece.end >= end;
            self.write_piece(partition, piece, limit, is_last).await?;
            if is_last {
                return Ok(());
            }
        }
    }

    /// Writes a piece of a write up to `limit`. With `sync` it may be durable afterwards.
    async fn write_piece(
        self: &Rc<Self>,
        partition: &Rc<Partition>,
        piece: Piece,
        limit: Limit,
        sync: bool,
    ) -> IoResult<()> {
        let Some(_writing) = self.reserve.begin_write() else { return Err(storage_full()) };
        self.cut_after_failure(partition).await?;
        let path = self.segment_path(partition, piece.segment_base, FileKind::Log);
        if piece.create {
            partition.with(|log| log.files.names_changed());
        }
        let file = self.files.get(&self.rt, &path, piece.create).await;
        let file = file.map_err(|e| self.write_failed(e))?;
        if piece.create {
            self.reserve(partition, &file).await;
        }
        let prefix = match &piece.prefix {
            Some(parts) => parts.clone(),
            None => match self.read_prefix(&file, &piece).await {
                Ok(bytes) => vec![bytes],
                Err(error) => {
                    // With the partition's state, the next start would come here again. Without it, the load looks at
                    // the segment, and only this partition is refused.
                    let _ = self.touch(partition).await;
                    return Err(self.write_failed(error));
                }
            },
        };
        let mut parts = prefix;
        parts.extend(piece.parts.iter().cloned());
        let total = parts.iter().map(Bytes::len).sum::<usize>();
        let padding = total.next_multiple_of(BLOCK) - total;
        if padding > 0 {
            parts.push(Bytes::from_static(&ZEROS[..padding]));
        }
        let at = piece.position - piece.prefix_len() as u64;
        // While a thread of the shard writes and syncs, the core sleeps and wakes at less cost than with io_uring. With a
        // new file, the directory must be synced, too, before the batches count as durable.
        let syncs_file_only = sync && partition.with(|log| log.files.has_new_names()) == Some(false);
        let thread = if syncs_file_only { self.flushes.take_thread(limit, total + padding) } else { None };
        let written = match &thread {
            Some(_) => file.write_and_sync(at, &parts).await,
            None => file.write_at(at, &parts).await.map_err(WriteSyncError::Write),
        };
        match written {
            Ok(()) => {}
            Err(WriteSyncError::Write(error)) => {
                partition.with(|log| log.piece_refused(&piece));
                return Err(self.write_failed(error));
            }
            Err(WriteSyncError::Sync(error)) => return Err(self.sync_failed(error)),
        }
        self.lifecycle.disk_has_room();
        self.counters.count(|s| s.segment_bytes += (total + padding) as u64);
        let interval = partition.spec.borrow().config.index_interval_bytes;
        let freed = partition.with(|log| log.piece_written(&piece, interval));
        if let Some(freed) = freed {
            self.pending.flushed(freed.journaled);
            self.keep_in_memory(partition, freed.runs);
            self.lifecycle.progressed();
        }
        if thread.is_some() {
            self.segments_synced(partition, piece.end);
        }
        Ok(())
    }

    /// Reserves the disk space of a whole new segment if the topic sets `preallocate`. If that fails, the segment takes
    /// space as it grows, and a write fails only when the disk is really full.
    async fn reserve(&self, partition: &Partition, file: &R::File) {
        let config = partition.spec.borrow().config.clone();
        if config.preallocate
            && let Err(error) = file.reserve(config.segment_bytes).await
        {
            let bytes = config.segment_bytes;
            tracing::warn!(partition = %partition.dir_name(), bytes, "no disk space is reserved for the whole segment (preallocate): {error}");
        }
    }

    /// Reads the bytes of the last, incomplete block of the segment. The next write covers whole blocks and repeats
    /// them.
    async fn read_prefix(&self, file: &R::File, piece: &Piece) -> IoResult<Bytes> {
        let at = piece.position - piece.prefix_len() as u64;
        let bytes = file.read_at(at, piece.prefix_len()).await?;
        if bytes.len() != piece.prefix_len() {
            let cause = format!("{} bytes before the end are there, expected {}", bytes.len(), piece.prefix_len());
            return Err(IoError::new("read the last block", std::io::Error::other(cause)).at(at));
        }
        Ok(bytes)
    }

    /// Syncs the flushed batches, then writes what may only follow them: producer snapshots, index blocks and the log
    /// start. The caller releases the journal's copy afterwards ([`LogStore::release_synced`]), if it
    /// [may](LogStore::may_let_go).
    pub(crate) async fn sync_segments(self: &Rc<Self>, partition: &Rc<Partition>) -> IoResult<()> {
        let state = partition.with(|log| (log.flushed(), log.files.has_surplus()));
        let Some((Flushed { segment: base, end, is_synced }, has_surplus)) = state else { return Ok(()) };
        if !is_synced || has_surplus {
            let file = self.segment_file(partition, base).await.map_err(|e| self.sync_failed(e))?;
            file.sync_data().await.map_err(|e| self.sync_failed(e))?;
            if partition.with(|log| log.files.has_new_names()) == Some(true) {
                self.rt.sync_dir(&self.dir(partition)).await.map_err(|e| self.sync_failed(e))?;
                partition.with(|log| log.files.names_synced());
            }
            self.segments_synced(partition, end);
        }
        self.cut_after_failure(partition).await?;
        self.write_snapshots(partition).await?;
        self.write_index_blocks(partition, base).await?;
        self.write_log_start(partition).await
    }

    /// Notes that all batches below `end` are durable in segments.
    pub(crate) fn segments_synced(&self, partition: &Partition, end: i64) {
        let Some((synced_end, acknowledged)) = partition.with(|log| log.synced_to(end)) else { return };
        // The note would count for the directory with the topic's name, if the partition came back.
        if !partition.is_kept_aside() {
            self.commits.note_flushed(partition.id, synced_end);
        }
        self.pending.segments_synced(acknowledged);
    }

    /// Truncates the bytes that a write left when it found no space, so that they are never read as batches. This must
    /// happen before the log changes in any other way.
    async fn cut_after_failure(&self, partition: &Rc<Partition>) -> IoResult<()> {
        let Some((base, position)) = partition.with(|log| log.files.surplus()).flatten() else { return Ok(()) };
        match self.segment_file(partition, base).await {
            Ok(file) => {
                // The write may not have come that far, and a truncation would make the file longer.
                if file.size().await.map_err(|e| self.write_failed(e))? > position {
                    file.truncate(position).await.map_err(|e| self.write_failed(e))?;
                }
                file.sync_data().await.map_err(|e| self.sync_failed(e))?;
            }
            Err(error) if error.kind == IoErrorKind::NotFound => {}
            Err(error) => return Err(self.write_failed(error)),
        }
        // Only after the truncation: if that found no space either, the next write tries it again.
        partition.with(|log| log.files.truncated(base));
        Ok(())
    }

    /// Called before the first write after a load. Ends the process if the newest segment is missing: a load that used the
    /// partition's state has not looked at the files, and the next one would come here again. So the state ends before, and
    /// the segments are listed. The next load looks for them then, and only this partition is refused.
    pub(super) async fn find_files(self: &Rc<Self>, partition: &Rc<Partition>) -> IoResult<()> {
        if partition.with(|log| log.files.take_unseen()) != Some(true) {
            return Ok(());
        }
        let newest = partition.with(|log| log.segments.iter().rev().find(|s| s.is_on_disk()).map(|s| s.base));
        let Some(base) = newest.flatten() else { return Ok(()) };
        match self.segment_file(partition, base).await {
            Err(error) if error.kind == IoErrorKind::NotFound => {
                let _ = self.touch(partition).await;
                // In a box: otherwise the future of each write would have room for it.
                Box::pin(self.write_segment_lists()).await;
                Err(self.write_failed(error))
            }
            // The write meets any other error, too.
            _ => Ok(()),
        }
    }

    /// Creates the partition's directory with the topic's id in it, unless it exists. After a load, this looks whether its
    /// files are there.
    async fn make_dir(self: &Rc<Self>, partition: &Rc<Partition>) -> IoResult<()> {
        if partition.with(|log| log.files.has_directory()) != Some(false) {
            return self.find_files(partition).await;
        }
        let dir = self.dir(partition);
        let made = async {
            self.rt.create_dir_all(&dir).await?;
            self.rt.sync_dir(&self.options.data_dir).await?;
            let text = partition_metadata::encode(partition.id.topic);
            self.rt.write_file_atomic(&dir.join(METADATA_FILE), text.as_bytes()).await
        };
        made.await.map_err(|e| self.directory_failed(e))?;
        partition.with(|log| log.files.names_synced());
        Ok(())
    }

    async fn write_epochs(&self, partition: &Rc<Partition>) -> IoResult<()> {
        let Some(text) = partition.with(|log| log.take_epochs_to_write()).flatten() else { return Ok(()) };
        let path = self.dir(partition).join(EPOCHS_FILE);
        let written = self.rt.write_file_atomic(&path, text.as_bytes()).await;
        if written.is_err() {
            partition.with(|log| log.files.epochs_outdated());
        }
        written.map_err(|e| self.directory_failed(e))
    }

    async fn write_log_start(self: &Rc<Self>, partition: &Rc<Partition>) -> IoResult<()> {
        if partition.with(|log| log.files.has_start()) != Some(false) {
            return Ok(());
        }
        self.make_dir(partition).await?;
        // Moving the log start removed the epochs before it, so their file must change first.
        self.write_epochs(partition).await?;
        let Some(start) = partition.with(|log| log.take_start_to_write()).flatten() else { return Ok(()) };
        let spec = partition.spec.borrow().clone();
        let text = format!("0\n1\n{} {} {start}\n", spec.topic, spec.id.index);
        let written = self.rt.write_file_atomic(&self.dir(partition).join(LOG_START_FILE), text.as_bytes()).await;
        if written.is_err() {
            partition.with(|log| log.files.start_outdated());
        }
        written.map_err(|e| self.directory_failed(e))
    }

    /// Writes the pending producer snapshots whose batches are all synced, and removes those that are not needed any more.
    pub(crate) async fn write_snapshots(&self, partition: &Rc<Partition>) -> IoResult<()> {
        loop {
            let next = partition.with(|log| log.next_snapshot());
            let Some((offset, bytes, segment)) = next.flatten() else { return Ok(()) };
            let dir = self.dir(partition);
            // A load that begins at the snapshot reads earlier aborted transactions from the transaction index.
            if let Err(error) = self.write_txn_index(partition, segment, offset).await {
                partition.with(|log| log.snapshots.put_back(offset, bytes));
                return Err(error);
            }
            let path = dir.join(file_name(offset, FileKind::Snapshot));
            let written = self.rt.write_file_atomic(&path, &bytes).await;
            if let Err(error) = written {
                partition.with(|log| log.snapshots.put_back(offset, bytes));
                return Err(self.directory_failed(error));
            }
            let old = partition.with(|log| {
                let high_watermark = log.ends().high_watermark.0;
                log.snapshots.written(offset, high_watermark)
            });
            for offset in old.unwrap_or_default() {
                // An error is harmless: it only leaves one snapshot too many.
                let _ = self.rt.remove_file(&dir.join(file_name(offset, FileKind::Snapshot))).await;
            }
        }
    }

    /// Writes the pending whole blocks of the offset index of the segment at `base`. If there are any, writes all
    /// pending entries of the time index first.
    async fn write_index_blocks(&self, partition: &Rc<Partition>, base: i64) -> IoResult<()> {
        let due = partition.with(|log| {
            let index = log.segments.at(base)?.index()?;
            // Usually there are none. Then the entries of the time index need not be copied, either.
            let offsets = index.offsets.blocks()?;
            Some((index.times.rest(), offsets))
        });
        let Some((times, (at, offsets))) = due.flatten() else { return Ok(()) };
        if let Some((at, times)) = times {
            self.write_index(partition, base, FileKind::TimeIndex, at, &times).await?;
        }
        self.write_index(partition, base, FileKind::OffsetIndex, at, &offsets).await?;
        partition.with(|log| {
            let segment = log.segments.at_mut(base);
            let Some(index) = segment.and_then(|s| s.index_mut()) else { return };
            index.offsets.blocks_written(offsets.len());
            let times = index.times.pending.len() / BLOCK * BLOCK;
            index.times.blocks_written(times);
        });
        Ok(())
    }

    async fn write_index(
        &self,
        partition: &Rc<Partition>,
        base: i64,
        kind: FileKind,
        at: u64,
        bytes: &[u8],
    ) -> IoResult<()> {
        let path = self.segment_path(partition, base, kind);
        let file = self.files.get(&self.rt, &path, true).await.map_err(|e| self.write_failed(e))?;
        file.write_at(at, &[Bytes::copy_from_slice(bytes)]).await.map_err(|e| self.write_failed(e))
    }

    /// Seals a segment: makes its data and indexes durable, at their exact length. The next segment's file may be
    /// created only afterwards.
    pub(crate) async fn seal(self: &Rc<Self>, partition: &Rc<Partition>, base: i64) -> IoResult<()> {
        self.touch(partition).await?;
        self.complete_files(partition, base).await?;
        let end = partition.with(|log| log.flushed_end_of(base));
        self.segments_synced(partition, end.unwrap_or(0));
        // Retention may delete a sealed segment, so a snapshot must hold the producer state of its batches.
        self.write_snapshots(partition).await?;
        partition.with(|log| {
            let segment = log.segments.at_mut(base).expect("the segment that is sealed");
            segment.seal();
        });
        if partition.spec.borrow().config.compacted {
            self.cleaner.mark(partition.id);
        }
        Ok(())
    }

    /// Syncs the segment at `base`, truncates its padding, and completes its indexes.
    pub(crate) async fn complete_files(&self, partition: &Rc<Partition>, base: i64) -> IoResult<()> {
        let state = partition.with(|log| {
            let size = log.flushed_size_of(base)?;
            let segment = log.segments.at_mut(base)?;
            let unsettled = segment.has_unsettled_indexes();
            let index = segment.is_on_disk().then(|| segment.index_mut())??;
            index.push_time();
            let (offsets, times) = (&index.offsets, &index.times);
            let parts = [(FileKind::TimeIndex, times), (FileKind::OffsetIndex, offsets)];
            let parts = parts.map(|(kind, index)| (kind, index.written, index.rest(), index.len()));
            Some((size, parts, unsettled))
        });
        let Some((size, indexes, unsettled)) = state.flatten() else { return Ok(()) };
        let file = self.segment_file(partition, base).await.map_err(|e| self.write_failed(e))?;
        file.sync_data().await.map_err(|e| self.sync_failed(e))?;
        file.truncate(size).await.map_err(|e| self.write_failed(e))?;
        file.sync_data().await.map_err(|e| self.sync_failed(e))?;
        partition.with(|log| log.files.truncated(base));
        for (kind, written, rest, len) in indexes {
            let path = self.segment_path(partition, base, kind);
            let file = self.files.get(&self.rt, &path, true).await.map_err(|e| self.write_failed(e))?;
            if unsettled {
                write_again(&self.rt, &*file, 0, written).await.map_err(|e| self.write_failed(e))?;
            }
            if let Some((at, bytes)) = rest {
                file.write_at(at, &[Bytes::from(bytes)]).await.map_err(|e| self.write_failed(e))?;
            }
            file.truncate(len).await.map_err(|e| self.write_failed(e))?;
            file.sync_data().await.map_err(|e| self.sync_failed(e))?;
        }
        let flushed_end = partition.with(|log| {
            let segment = log.segments.at_mut(base);
            segment.into_iter().for_each(|s| s.indexes_settled());
            log.flushed_end()
        });
        let flushed_end = flushed_end.unwrap_or(0);
        self.write_txn_index(partition, base, flushed_end).await?;
        self.rt.sync_dir(&self.dir(partition)).await.map_err(|e| self.sync_failed(e))
    }

    pub(crate) fn dir(&self, partition: &Partition) -> PathBuf {
        self.options.data_dir.join(partition.dir_name())
    }

    pub(crate) fn segment_path(&self, partition: &Partition, base: i64, kind: FileKind) -> PathBuf {
        self.dir(partition).join(file_name(base, kind))
    }

    /// Returns the file with the batches of a segment, and opens it if necessary.
    pub(crate) async fn segment_file(&self, partition: &Partition, base: i64) -> IoResult<Rc<R::File>> {
        self.files.get(&self.rt, &self.segment_path(partition, base, FileKind::Log), false).await
    }

    /// Stops the store after a failed write to a segment or index, unless the disk is full. Returns the error.
    pub(crate) fn write_failed(&self, error: IoError) -> IoError {
        if error.kind != IoErrorKind::StorageFull {
            self.die(FatalReason::SegmentWrite, &error);
        }
        error
    }

    pub(crate) fn directory_failed(&self, error: IoError) -> IoError {
        if error.kind != IoErrorKind::StorageFull {
            self.die(FatalReason::Directory, &error);
        }
        error
    }

    /// Stops the store after a failed sync: any of the writes that it covered may be lost. Returns the error.
    pub(crate) fn sync_failed(&self, error: IoError) -> IoError {
        self.die(FatalReason::SegmentSync, &error);
        error
    }
}
