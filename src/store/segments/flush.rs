//! Moves batches from a partition's in-memory tail to its segment files, in large aligned writes, and writes index files
//! and producer snapshots. Only one flush or direct write at a time may [hold](crate::segment_locks) a partition's segments.
//!
//! Recovery relies on the order of writes: epochs before the batches that begin them; a sync before index entries,
//! snapshots, or the next segment's file; `partition.metadata` before the first segment.
//!
//! So only the last segment can end with a partial batch, and index entries always point to durable data. The journal
//! releases its copy only after the segment and its directory are synced.
//!
//! Batches are copied, because direct I/O writes whole blocks from aligned memory. The last block is rewritten as it
//! fills up. Its existing bytes do not change, so a torn write cannot corrupt them.

use crate::file_names::{EPOCHS_FILE, LOG_START_FILE};
use crate::files::guard::{Flush, WriteGuard};
use crate::flush_queue::queue::Limit;
use crate::lifecycle::storage_full;
use crate::partition::{Flushed, Partition, Piece};
use crate::segments::SegmentWriter;
use bytes::Bytes;
use coreline_formats::log::log_start;
use coreline_formats::log::segment::{FileKind, file_name};
use coreline_io::{BLOCK, File, IoError, IoErrorKind, IoResult, WriteSyncError};
use std::rc::Rc;

static ZEROS: [u8; BLOCK] = [0; BLOCK];

impl SegmentWriter {
    /// Writes batches to segments up to `limit`. If `sync` is true, they are durable when this returns. After any error
    /// but a full disk, the store has stopped.
    pub(crate) async fn write_out(
        self: &Rc<Self>,
        partition: &Rc<Partition>,
        limit: Limit,
        sync: bool,
    ) -> IoResult<()> {
        if !self.locks.lock_unless_stuck(partition).await? {
            return Ok(());
        }
        let result = self.write_out_locked(partition, limit, sync, matches!(limit, Limit::Committed)).await;
        self.locks.unlock(partition);
        result
    }

    /// As [`Self::write_out`]. The caller must hold the segments lock. `keeps_state` is false if files are about to
    /// change in another way than by a flush: then the partition's state is invalidated first, and no new one is
    /// written.
    pub(crate) async fn write_out_locked(
        self: &Rc<Self>,
        partition: &Rc<Partition>,
        limit: Limit,
        sync: bool,
        keeps_state: bool,
    ) -> IoResult<()> {
        let touched = if keeps_state { Ok(()) } else { self.files.invalidate(partition).await.map(drop) };
        // A flush that somebody waits for continues as long as more is committed.
        let ends = sync && matches!(limit, Limit::To(_));
        let mut result = match touched {
            Ok(()) => self.write_pieces(partition, limit, ends).await,
            Err(error) => Err(error),
        };
        if sync || result.is_err() {
            // If a write found no space, the pieces written before it are kept, so they must become durable.
            let synced = self.sync_segments(partition).await;
            let may_release = self.journal.may_release(partition, synced.as_ref().err().map(|error| error.kind));
            let released = if may_release { self.release_synced(&[partition], keeps_state).await } else { Ok(()) };
            result = result.and(synced).and(released);
        }
        partition.with(|log| log.assert_invariants());
        result
    }

    /// Writes batches to segments up to `limit`. `ends`: the last of them may be durable afterwards, and batches that are
    /// committed while they are written stay for the next flush.
    pub(super) async fn write_pieces(
        self: &Rc<Self>,
        partition: &Rc<Partition>,
        limit: Limit,
        ends: bool,
    ) -> IoResult<()> {
        let committed_before = partition.with(|log| log.ends().committed.0).unwrap_or(0);
        loop {
            let bytes_max = self.flush_queue.piece_bytes(limit);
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
            self.common.lifecycle.check_alive()?;
            // For each piece: the flush may take long, and the topic's durability may change meanwhile.
            let guard = self.files.prepare_flush(partition).await?;
            self.states.remember_producers(partition.id, producers);
            self.make_dir(partition).await?;
            self.write_epochs(partition).await?;
            let mut has_sealed = false;
            while let Some(base) = partition.with(|log| log.to_seal()).flatten() {
                self.seal(partition, base).await?;
                has_sealed = true;
            }
            if let Limit::Committed = limit {
                self.flush_queue.wait_for_group_commit(piece.bytes).await;
            }
            let is_last = ends && piece.end >= end;
            let is_renewed = has_sealed && matches!(limit, Limit::Committed) && piece.end > committed_before;
            self.write_piece(&guard, partition, piece, limit, is_last).await?;
            if is_last {
                return Ok(());
            }
            // While segments roll faster than they are sealed, this would never end, and retention would never get the segments.
            if is_renewed && self.takes_appends(partition) {
                self.flush_queue.push(partition);
                return Ok(());
            }
        }
    }

    /// Returns false if a flush must write all batches, because the log is about to be truncated, moved or closed.
    fn takes_appends(&self, partition: &Partition) -> bool {
        self.common.lifecycle.is_open()
            && !partition.leaving.get()
            && partition.with(|log| log.is_held()) == Some(false)
    }

    /// Writes a piece of a write up to `limit`. With `sync` it may be durable afterwards.
    async fn write_piece(
        self: &Rc<Self>,
        guard: &WriteGuard<'_, Flush>,
        partition: &Rc<Partition>,
        piece: Piece,
        limit: Limit,
        sync: bool,
    ) -> IoResult<()> {
        let Some(_writing) = self.reserve.begin_write() else { return Err(storage_full()) };
        self.cut_after_failure(partition).await?;
        partition.with(|log| piece.assert_may_write(log));
        if piece.create {
            partition.with(|log| log.files.names_changed());
        }
        let file = guard.open_for(&piece).await.map_err(|e| self.common.lifecycle.write_failed(e))?;
        if piece.create {
            self.preallocate(partition, &file).await;
        }
        let prefix = match &piece.prefix {
            Some(parts) => parts.clone(),
            None => match self.read_prefix(&file, &piece).await {
                Ok(bytes) => vec![bytes],
                Err(error) => {
                    // With the partition's state, the next startup would come here again. Without it, the load looks at
                    // the segment, and only this partition is refused.
                    let _ = self.files.invalidate(partition).await;
                    return Err(self.common.lifecycle.write_failed(error));
                }
            },
        };
        assert_eq!(prefix.iter().map(Bytes::len).sum::<usize>(), piece.prefix_len(), "a write begins at a block");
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
        let thread = if syncs_file_only { self.flush_queue.take_thread(limit, total + padding) } else { None };
        let written = match &thread {
            Some(_) => file.write_and_sync(at, &parts).await,
            None => file.write_at(at, &parts).await.map_err(WriteSyncError::Write),
        };
        match written {
            Ok(()) => {}
            Err(WriteSyncError::Write(error)) => {
                partition.with(|log| log.piece_refused(&piece));
                return Err(self.common.lifecycle.write_failed(error));
            }
            Err(WriteSyncError::Sync(error)) => return Err(self.common.lifecycle.sync_failed(error)),
        }
        self.common.lifecycle.disk_has_space();
        self.common.counters.count(|s| s.segment_bytes += (total + padding) as u64);
        let interval = partition.spec.borrow().config.index_interval_bytes;
        let freed = partition.with(|log| log.piece_written(&piece, interval));
        if let Some(freed) = freed {
            self.journal.pending().flushed(freed.journaled);
            self.cache.keep_in_memory(partition, freed.runs);
            self.common.lifecycle.progressed();
        }
        if thread.is_some() {
            self.segments_synced(partition, piece.end);
        }
        Ok(())
    }

    /// Reserves the disk space of a whole new segment if the topic sets `preallocate`. If that fails, the segment takes
    /// space as it grows, and a write fails only when the disk is really full.
    async fn preallocate(&self, partition: &Partition, file: &File) {
        let config = partition.spec.borrow().config.clone();
        if config.preallocate
            && let Err(error) = file.reserve(config.segment_bytes).await
        {
            let bytes = config.segment_bytes;
            tracing::warn!(partition = %partition.dir_name(), bytes, "failed to preallocate disk space for the segment (preallocate): {error}");
        }
    }

    /// Reads the bytes of the last, incomplete block of the segment. The next write covers whole blocks and repeats
    /// them.
    async fn read_prefix(&self, file: &File, piece: &Piece) -> IoResult<Bytes> {
        let at = piece.position - piece.prefix_len() as u64;
        let bytes = file.read_at(at, piece.prefix_len()).await?;
        if bytes.len() != piece.prefix_len() {
            let cause = format!("{} bytes before the end are there, expected {}", bytes.len(), piece.prefix_len());
            return Err(IoError::new("read the last block", std::io::Error::other(cause)).at(at));
        }
        Ok(bytes)
    }

    /// Syncs the flushed batches, then writes what may only follow them: producer snapshots, index blocks and the log
    /// start. The caller releases the journal's copy afterwards ([`Self::release_synced`]), if it
    /// [may](crate::journal::Journal::may_release).
    pub(crate) async fn sync_segments(self: &Rc<Self>, partition: &Rc<Partition>) -> IoResult<()> {
        self.common.lifecycle.check_alive()?;
        let state = partition.with(|log| (log.flushed(), log.files.has_surplus()));
        let Some((Flushed { segment: base, end, is_synced }, has_surplus)) = state else { return Ok(()) };
        if !is_synced || has_surplus {
            let file =
                self.files.open_segment(partition, base).await.map_err(|e| self.common.lifecycle.sync_failed(e))?;
            file.sync_data().await.map_err(|e| self.common.lifecycle.sync_failed(e))?;
            if partition.with(|log| log.files.has_new_names()) == Some(true) {
                self.files
                    .sync_dir(&self.files.dir(partition))
                    .await
                    .map_err(|e| self.common.lifecycle.sync_failed(e))?;
                partition.with(|log| log.files.names_synced());
            }
            self.segments_synced(partition, end);
        }
        self.cut_after_failure(partition).await?;
        self.write_snapshots(partition).await?;
        self.write_index_blocks(partition, base).await?;
        self.write_log_start(partition).await
    }

    /// Records that all batches below `end` are durable in segments.
    pub(super) fn segments_synced(&self, partition: &Partition, end: i64) {
        let Some((synced_end, acknowledged)) = partition.with(|log| log.synced_to(end)) else { return };
        // The note would count for the directory with the topic's name, if the partition came back.
        if !partition.is_kept_aside() {
            self.journal.note_flushed(partition.id, synced_end);
        }
        self.journal.pending().segments_synced(acknowledged);
    }

    /// Finds out which batches of the journal a flush has written before the last crash. A failed flush tells that only if it
    /// gets as far as the segment. The caller holds the segments.
    pub(crate) async fn find_file_end(&self, partition: &Rc<Partition>) -> IoResult<()> {
        let Some(base) = partition.with(|log| log.unseen_segment()).flatten() else { return Ok(()) };
        let file = match self.files.side_files(partition).open_unseen(base).await {
            // The flush before the truncation deals with a missing file.
            Err(error) if error.kind == IoErrorKind::NotFound => return Ok(()),
            file => file.map_err(|e| self.common.lifecycle.write_failed(e))?,
        };
        // The last process may have shortened it without a sync.
        file.sync_data().await.map_err(|e| self.common.lifecycle.sync_failed(e))?;
        let len = file.size().await.map_err(|e| self.common.lifecycle.write_failed(e))?;
        partition.with(|log| log.file_ends_at(base, len));
        Ok(())
    }

    /// Truncates the bytes that a write left when it found no space, so that they are never read as batches. This must
    /// happen before the log changes in any other way.
    async fn cut_after_failure(&self, partition: &Rc<Partition>) -> IoResult<()> {
        let Some((base, position)) = partition.with(|log| log.files.surplus()).flatten() else { return Ok(()) };
        match self.files.side_files(partition).open_with_surplus(base).await {
            Ok(file) => {
                // The write may not have come that far, and a truncation would make the file longer.
                let len = file.size().await.map_err(|e| self.common.lifecycle.write_failed(e))?;
                if len > position {
                    file.truncate(position).await.map_err(|e| self.common.lifecycle.write_failed(e))?;
                }
                file.sync_data().await.map_err(|e| self.common.lifecycle.sync_failed(e))?;
                partition.with(|log| log.file_ends_at(base, len.min(position)));
            }
            Err(error) if error.kind == IoErrorKind::NotFound => {}
            Err(error) => return Err(self.common.lifecycle.write_failed(error)),
        }
        // Only after the truncation: if that found no space either, the next write tries it again.
        partition.with(|log| log.files.truncated(base));
        Ok(())
    }

    /// Creates the partition's directory with the topic's id in it, unless it exists.
    pub(crate) async fn make_dir(self: &Rc<Self>, partition: &Rc<Partition>) -> IoResult<()> {
        if partition.with(|log| log.files.has_directory()) != Some(false) {
            return Ok(());
        }
        let guard = self.files.side_files(partition);
        let made = async {
            guard.create_dir().await?;
            for (path, text) in guard.first_files() {
                guard.write_atomic(&path, text.as_bytes()).await?;
            }
            Ok(())
        };
        made.await.map_err(|e| self.common.lifecycle.directory_failed(e))?;
        partition.with(|log| log.files.names_synced());
        Ok(())
    }

    async fn write_epochs(&self, partition: &Rc<Partition>) -> IoResult<()> {
        self.cut_after_failure(partition).await?;
        let Some(text) = partition.with(|log| log.take_epochs_to_write()).flatten() else { return Ok(()) };
        let path = self.files.dir(partition).join(EPOCHS_FILE);
        let written = self.files.side_files(partition).write_atomic(&path, text.as_bytes()).await;
        if written.is_err() {
            partition.with(|log| log.files.epochs_outdated());
        }
        written.map_err(|e| self.common.lifecycle.directory_failed(e))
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
        let text = log_start::encode(&spec.topic, spec.id.index.0, start);
        let written = self
            .files
            .side_files(partition)
            .write_atomic(&self.files.dir(partition).join(LOG_START_FILE), text.as_bytes())
            .await;
        if written.is_err() {
            partition.with(|log| log.files.start_outdated());
        }
        written.map_err(|e| self.common.lifecycle.directory_failed(e))
    }

    /// Writes the pending producer snapshots whose batches are all synced, and removes those that are not needed any more.
    pub(crate) async fn write_snapshots(&self, partition: &Rc<Partition>) -> IoResult<()> {
        loop {
            let next = partition.with(|log| log.next_snapshot());
            let Some((offset, bytes, segment)) = next.flatten() else { return Ok(()) };
            // A load that begins at the snapshot reads earlier aborted transactions from the transaction index.
            let mut written = self.indexes.write_txn_index(partition, segment, offset).await;
            if written.is_ok() {
                written = self.write_snapshot(partition, offset, &bytes).await;
            }
            if let Err(error) = written {
                partition.with(|log| log.snapshots.put_back(offset, bytes));
                return Err(error);
            }
        }
    }

    /// Writes one producer snapshot, and removes those that are not needed any more.
    pub(crate) async fn write_snapshot(&self, partition: &Rc<Partition>, offset: i64, bytes: &[u8]) -> IoResult<()> {
        let dir = self.files.dir(partition);
        let path = dir.join(file_name(offset, FileKind::Snapshot));
        let written = self.files.side_files(partition).write_atomic(&path, bytes).await;
        written.map_err(|error| self.common.lifecycle.directory_failed(error))?;
        let old = partition.with(|log| {
            let high_watermark = log.ends().high_watermark.0;
            log.snapshots.written(offset, high_watermark)
        });
        for offset in old.unwrap_or_default() {
            // An error is harmless: it only leaves one snapshot too many.
            let _ = self.files.side_files(partition).remove(&dir.join(file_name(offset, FileKind::Snapshot))).await;
        }
        Ok(())
    }

    /// Writes the pending whole blocks of the offset index of the segment at `base`. If there are any, writes all
    /// pending entries of the time index first.
    async fn write_index_blocks(&self, partition: &Rc<Partition>, base: i64) -> IoResult<()> {
        let due = partition.with(|log| {
            let index = log.segments.at(base)?.index()?;
            // Usually there are none. Then the entries of the time index need not be copied, either.
            let offsets = index.offsets.blocks()?;
            log.assert_synced(base);
            Some((index.times.rest(), index.times.len(), offsets))
        });
        let Some((times, times_len, (at, offsets))) = due.flatten() else { return Ok(()) };
        if let Some((at, times)) = times {
            self.write_index(partition, base, FileKind::TimeIndex, at, &times).await?;
        }
        self.write_index(partition, base, FileKind::OffsetIndex, at, &offsets).await?;
        partition.with(|log| {
            let segment = log.segments.at_mut(base);
            let Some(index) = segment.and_then(|s| s.index_mut()) else { return };
            index.written_to(at + offsets.len() as u64, times_len);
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
        let path = self.files.segment_path(partition, base, kind);
        let file = self
            .files
            .side_files(partition)
            .open(&path, true)
            .await
            .map_err(|e| self.common.lifecycle.write_failed(e))?;
        file.write_at(at, &[Bytes::copy_from_slice(bytes)]).await.map_err(|e| self.common.lifecycle.write_failed(e))
    }
}
