//! Rolls and seals segments. A sealed segment is durable, has its exact length and complete indexes.

use crate::flush_queue::queue::Limit;
use crate::frame_reader::write_again;
use crate::partition::Partition;
use crate::segments::SegmentWriter;
use bytes::Bytes;
use coreline_formats::log::known_gaps::GAPS_FILE;
use coreline_formats::log::segment::FileKind;
use coreline_io::{IoErrorKind, IoResult, TaskGroup};
use std::rc::Rc;

impl SegmentWriter {
    /// Rolls the active segment if the log ends at `end` and is synced up to there. Returns false if not.
    pub(crate) async fn roll_at(self: &Rc<Self>, partition: &Rc<Partition>, end: i64) -> IoResult<bool> {
        let this = Rc::clone(self);
        let partition = Rc::clone(partition);
        // A caller may give up. If this ended halfway, the segments would stay locked.
        let rolling = async move {
            this.write_out(&partition, Limit::Committed, true).await?;
            if !this.locks.lock(&partition).await {
                return Ok(false);
            }
            let rolled = partition.with(|log| log.roll_at(end));
            let sealed = this.seal_closed(&partition).await;
            this.locks.unlock(&partition);
            sealed.map(|()| rolled == Some(true))
        };
        self.common.rt.spawn(TaskGroup::Replication, "roll a segment", rolling).await
    }

    /// As [`Self::roll_at`], before all segments are deleted. The active one stays if the log has grown. If a full
    /// disk has no space to close it, it is [discarded](Self::discard_dead) later.
    pub(crate) async fn roll_if_possible(self: &Rc<Self>, partition: &Rc<Partition>, end: i64) -> IoResult<()> {
        match self.roll_at(partition, end).await {
            Err(error) if error.kind != IoErrorKind::StorageFull => Err(error),
            Err(error) => {
                self.common.lifecycle.space_ran_out("segment", &error);
                Ok(())
            }
            Ok(_) => Ok(()),
        }
    }

    /// Takes the segments before the log start out of the log, although they are not flushed or sealed. Returns their base offsets and
    /// sizes. The caller holds the segments lock until their files are durably gone.
    pub(crate) fn discard_dead(&self, partition: &Rc<Partition>) -> Vec<(i64, u64)> {
        let discarded =
            partition.with(|log| (log.discard_dead(self.common.partitions.next_generation()), log.segments[0].base));
        let Some(((dead, freed), first)) = discarded else { return Vec::new() };
        self.journal.pending().flushed(freed.journaled);
        self.cache.keep_in_memory(partition, freed.runs);
        self.segments_synced(partition, first);
        self.common.lifecycle.progressed();
        dead
    }

    /// Seals the segments that are rolled and flushed. The caller holds the segments lock.
    async fn seal_closed(self: &Rc<Self>, partition: &Rc<Partition>) -> IoResult<()> {
        while let Some(base) = partition.with(|log| log.to_seal()).flatten() {
            self.seal(partition, base).await?;
        }
        Ok(())
    }

    /// Seals segments that a full disk left unsealed, even if nothing more is appended.
    pub(crate) async fn complete_segments(self: &Rc<Self>, partition: &Rc<Partition>) -> IoResult<()> {
        self.write_out(partition, Limit::Committed, true).await?;
        if !self.locks.lock(partition).await {
            return Ok(());
        }
        let sealed = self.seal_closed(partition).await;
        self.locks.unlock(partition);
        sealed
    }

    /// Seals a segment: makes its data and indexes durable, at their exact length. The next segment's file may be
    /// created only afterwards.
    pub(super) async fn seal(self: &Rc<Self>, partition: &Rc<Partition>, base: i64) -> IoResult<()> {
        self.complete_files(partition, base).await?;
        let end = partition.with(|log| log.flushed_end_of(base));
        self.segments_synced(partition, end.unwrap_or(0));
        // Retention may delete a sealed segment, so a snapshot must hold the producer state of its batches.
        self.write_snapshots(partition).await?;
        self.forbid_gaps(partition, base).await?;
        partition.with(|log| {
            log.assert_segments_locked();
            log.assert_synced(base);
            let segment = log.segments.at_mut(base).expect("the segment that is sealed");
            segment.seal();
        });
        if partition.spec.borrow().config.compacted {
            self.cleaner_queue.mark(partition.id);
        }
        Ok(())
    }

    /// Records that no hole follows the segment at `base` or a later one, unless the log has a record of its holes. Without one, a
    /// hole could be one that an earlier release has left.
    async fn forbid_gaps(&self, partition: &Partition, base: i64) -> IoResult<()> {
        let bases = partition.with(|log| {
            let has_file = log.segments.at(base).is_some_and(|segment| segment.is_on_disk());
            let is_due = has_file && !log.files.has_gaps_file();
            is_due.then(|| Vec::from_iter(log.segments.iter().map(|segment| segment.base).filter(|at| *at <= base)))
        });
        let Some(bases) = bases.flatten().filter(|_| !partition.is_kept_aside()) else { return Ok(()) };
        // If it is unknown whether the file exists, or there is no space for it, the next roll tries again.
        match self.files.modified_ms(&self.files.dir(partition).join(GAPS_FILE)).await {
            Ok(_) => {}
            Err(error) if error.kind != IoErrorKind::NotFound => return Ok(()),
            Err(_) => match self.files.side_files(partition).record_gaps(bases, Vec::new()).await {
                Err(error) if error.kind == IoErrorKind::StorageFull => return Ok(()),
                recorded => recorded?,
            },
        }
        partition.with(|log| log.files.gaps_file_exists());
        Ok(())
    }

    /// Syncs the segment at `base`, truncates its padding, and completes its indexes. Invalidates the state checkpoint first.
    pub(crate) async fn complete_files(&self, partition: &Rc<Partition>, base: i64) -> IoResult<()> {
        self.common.lifecycle.check_alive()?;
        let guard = self.files.invalidate(partition).await?;
        let state = partition.with(|log| {
            let size = log.flushed_size_of(base)?;
            let segment = log.segments.at_mut(base)?;
            let unsettled = segment.has_unsettled_indexes();
            let index = segment.is_on_disk().then(|| segment.index_mut())??;
            index.push_time();
            let offsets = &index.offsets;
            let times = &index.times;
            let parts = [(FileKind::TimeIndex, times), (FileKind::OffsetIndex, offsets)];
            let parts = parts.map(|(kind, index)| (kind, index.written, index.rest(), index.len()));
            Some((size, parts, unsettled))
        });
        let Some((size, indexes, unsettled)) = state.flatten() else { return Ok(()) };
        let file = guard.open(&self.files.segment_path(partition, base, FileKind::Log), false).await;
        let file = file.map_err(|e| self.common.lifecycle.write_failed(e))?;
        file.sync_data().await.map_err(|e| self.common.lifecycle.sync_failed(e))?;
        file.truncate(size).await.map_err(|e| self.common.lifecycle.write_failed(e))?;
        file.sync_data().await.map_err(|e| self.common.lifecycle.sync_failed(e))?;
        partition.with(|log| log.files.truncated(base));
        for (kind, written, rest, len) in indexes {
            let path = self.files.segment_path(partition, base, kind);
            let file = guard.open(&path, true).await.map_err(|e| self.common.lifecycle.write_failed(e))?;
            if unsettled {
                write_again(&self.common.rt, &file, 0, written)
                    .await
                    .map_err(|e| self.common.lifecycle.write_failed(e))?;
            }
            if let Some((at, bytes)) = rest {
                file.write_at(at, &[Bytes::from(bytes)]).await.map_err(|e| self.common.lifecycle.write_failed(e))?;
            }
            file.truncate(len).await.map_err(|e| self.common.lifecycle.write_failed(e))?;
            file.sync_data().await.map_err(|e| self.common.lifecycle.sync_failed(e))?;
        }
        let flushed_end = partition.with(|log| {
            let segment = log.segments.at_mut(base);
            segment.into_iter().for_each(|s| s.indexes_settled());
            log.flushed_end()
        });
        let flushed_end = flushed_end.unwrap_or(0);
        self.indexes.write_txn_index(partition, base, flushed_end).await?;
        self.files.sync_dir(&self.files.dir(partition)).await.map_err(|e| self.common.lifecycle.sync_failed(e))
    }
}
