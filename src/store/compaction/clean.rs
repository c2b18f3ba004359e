//! Cleans one partition: reads the keys of the dirty part into the offset map, then copies the segments in groups. Each
//! cleaned segment replaces its group before the next group is copied.
//!
//! The task does not block the core: it can yield after each step, and a step processes about 64 KiB of records.

use crate::compaction::files::{BatchReader, CleanedSegment};
use crate::compaction::{CleanError, Compactor, check_not_rebuilding, check_unchanged, rules, sealed_segments};
use crate::files::PartitionPath;
use crate::partition::{Partition, TxnFile};
use bytes::Bytes;
use coreline_formats::ids::{Offset, ProducerId};
use coreline_formats::log::batch::RecordBatchHeader;
use coreline_formats::log::compaction::{
    Assessment, BatchCleaner, Cleaned, Counts, KeyReader, KeyStep, OffsetMap, Retention, SegmentView, Step, Swap,
    Transactions, group,
};
use coreline_formats::log::leader_epochs::LeaderEpochs;
use coreline_formats::log::log_config::LogConfig;
use coreline_formats::log::producer_state::ProducerEntry;
use coreline_formats::log::segment::{FileKind, file_name};
use coreline_formats::log::txn_index::{AbortedTxn, FileNote};
use coreline_formats::log::{batch, txn_index};
use coreline_io::{IoError, IoErrorKind};
use std::cell::Cell;
use std::collections::HashMap;
use std::rc::Rc;
use std::sync::Arc;

/// A cleaning in progress.
pub(super) struct Job {
    pub(super) partition: Rc<Partition>,
    /// The settings with which the partition was assessed.
    config: Arc<LogConfig>,
    /// The log's generation when the cleaning began or last swapped segments. If the log has another one, somebody else
    /// changed its segments.
    pub(super) generation: Cell<u64>,
    /// The sealed segments that may be copied, oldest first.
    segments: Vec<SegmentView>,
    first_dirty: i64,
    first_uncleanable: i64,
    /// Bytes of one read or write.
    piece: usize,
    last_records: HashMap<ProducerId, i64>,
    epochs: LeaderEpochs,
    /// The aborted transactions that touch `segments`.
    aborted: Vec<AbortedTxn>,
    now_ms: i64,
    /// Whether all replicas were in sync when the cleaning began: then they have all of `segments`.
    pub(super) all_in_sync: bool,
}

impl Job {
    /// Returns false if the partition must now keep records that this cleaning may remove.
    pub(super) fn may_remove(&self) -> bool {
        let spec = self.partition.spec.borrow();
        spec.config.compacted
            && spec.config.min_compaction_lag_ms <= self.config.min_compaction_lag_ms
            && spec.config.delete_retention_ms <= self.config.delete_retention_ms
            && (spec.all_in_sync || !self.all_in_sync)
    }
}

/// A cleaned segment. Its files are durable and still have the suffix `.cleaned`.
pub(super) struct Built {
    pub(super) swap: Swap,
    pub(super) size: u64,
    /// The entry count and checksum of its transaction index, if it has one.
    pub(super) aborted: Option<FileNote>,
    /// The end of the last batch whose tombstones or marker have expired and are left out.
    pub(super) removed_end: Option<i64>,
    /// The cleaned segment differs from the old ones: records were removed, a delete horizon was set, or segments were
    /// joined.
    changed: bool,
    counts: Counts,
}

impl Compactor {
    /// Cleans a partition as far as the offset map reaches.
    pub(super) async fn clean(
        self: &Rc<Self>,
        partition: &Rc<Partition>,
        found: &Assessment,
        generation: u64,
        config: Arc<LogConfig>,
    ) -> Result<(), CleanError> {
        let mut job = self.begin(partition, found, generation, config).await?;
        let records = job.first_uncleanable.saturating_sub(job.first_dirty).max(1) as u64;
        let (_loan, map) = self.borrow_map(&job, records).await?;
        // The time for which tombstones stay must not include the wait.
        job.now_ms = self.common.rt.wall_ms();
        match self.clean_segments(&job, map).await {
            // A file could not be read or written because the partition changed meanwhile.
            Err(CleanError::Uncleanable(_)) if self.check_still_valid(&job).is_err() => Err(CleanError::Changed),
            other => other,
        }
    }

    async fn clean_segments(self: &Rc<Self>, job: &Job, mut map: OffsetMap) -> Result<(), CleanError> {
        let partition = &job.partition;
        let mapped_end = self.fill_map(job, &mut map).await?;
        let count = job.segments.partition_point(|s| s.base < mapped_end);
        let end = job.segments.get(count).map_or(job.first_uncleanable, |s| s.base);
        let retention = Retention {
            map: &map,
            mapped_end,
            upper_bound: job.first_uncleanable,
            now_ms: job.now_ms,
            delete_retention_ms: job.config.delete_retention_ms,
            all_in_sync: job.all_in_sync,
            last_records: &job.last_records,
            epochs: &job.epochs,
        };
        let mut transactions = Transactions::new(job.aborted.iter().copied());
        let mut counts = Counts::default();
        for range in group(&job.segments[..count], end, &rules(&job.config)) {
            let segments = &job.segments[range];
            let built = match self.copy_group(job, segments, &retention, &mut transactions).await {
                Ok(built) => built,
                Err(error) => {
                    self.remove_cleaned(job, segments[0].base).await;
                    return Err(error);
                }
            };
            counts.read += built.counts.read;
            counts.kept += built.counts.kept;
            if built.changed {
                self.swap_in(job, &built).await?;
            } else {
                self.remove_cleaned(job, segments[0].base).await;
            }
        }
        if !self.storage.locks.lock(partition).await {
            return Err(CleanError::Changed);
        }
        let noted = match self.check_still_valid(job) {
            Ok(()) => self.note_compacted(partition, mapped_end).await,
            changed => changed,
        };
        self.storage.locks.unlock(partition);
        noted?;
        self.common.counters.count(|s| {
            s.compactions += 1;
            s.compacted_records += counts.read - counts.kept;
        });
        tracing::debug!(
            partition = %partition.dir_name(), read = counts.read, kept = counts.kept, end = mapped_end, "compacted"
        );
        Ok(())
    }

    async fn begin(
        self: &Rc<Self>,
        partition: &Rc<Partition>,
        found: &Assessment,
        generation: u64,
        config: Arc<LogConfig>,
    ) -> Result<Job, CleanError> {
        let (mut segments, _) = sealed_segments(partition, &config)?;
        segments.retain(|s| s.base < found.first_uncleanable);
        let state = partition.with(|log| {
            let high_watermark = log.ends().high_watermark;
            // Batches above the high watermark may still be removed, so the producer's newest one below it counts.
            let last = |e: &ProducerEntry| {
                let committed = e.batches.iter().rev().find(|b| b.last_offset < high_watermark);
                committed.map(|b| b.last_offset.0)
            };
            let producers = log.producers.states().iter();
            let last_records = producers.filter_map(|(id, entry)| Some((id, last(entry)?))).collect();
            (log.segments.generation() == generation).then(|| (last_records, log.epochs().clone()))
        });
        let (last_records, epochs) = state.flatten().ok_or(CleanError::Changed)?;
        // An index may have been found wrong since the assessment. If a full disk has no space for a new one, the next
        // call fails, and the partition would be set aside.
        check_not_rebuilding(partition)?;
        let (from, to) = (segments.first().map_or(0, |s| s.base), found.first_uncleanable);
        let aborted = self.storage.indexes.aborted_between(partition, Offset(from), Offset(to)).await;
        check_unchanged(partition, generation)?;
        let aborted = aborted.map_err(|e| CleanError::Uncleanable(e.message))?.ok_or(CleanError::Changed)?;
        Ok(Job {
            partition: partition.clone(),
            config,
            generation: Cell::new(generation),
            segments,
            first_dirty: found.first_dirty,
            first_uncleanable: found.first_uncleanable,
            piece: self.settings.borrow().io_buffer_bytes,
            last_records,
            epochs,
            aborted,
            now_ms: self.common.rt.wall_ms(),
            all_in_sync: partition.spec.borrow().all_in_sync,
        })
    }

    /// Reads the keys of the dirty part into a map. Returns the end offset of the part that it covers.
    async fn fill_map(&self, job: &Job, map: &mut OffsetMap) -> Result<i64, CleanError> {
        // Skip records of aborted transactions: they do not replace older records with the same key.
        let mut transactions = Transactions::new(job.aborted.iter().copied());
        let first = job.segments.partition_point(|s| s.base <= job.first_dirty).saturating_sub(1);
        for segment in &job.segments[first..] {
            let position = if segment.base < job.first_dirty {
                self.storage.files.position_before(&job.partition, segment.base, job.first_dirty).await?
            } else {
                0
            };
            let mut reader = self.batch_reader(job, segment, position).await?;
            while let Some((header, bytes)) = self.next_batch(job, &mut reader).await? {
                let aborted = transactions.on_batch(&header, &bytes);
                if aborted || header.is_control() || header.last_offset().0 < job.first_dirty {
                    continue;
                }
                if let Some(end) = self.read_keys(job, &header, &bytes, map).await? {
                    return Ok(end);
                }
            }
        }
        Ok(job.first_uncleanable)
    }

    /// Reads the keys of one batch into the map. If the map is full, returns the offset up to which it covers the log.
    async fn read_keys(
        &self,
        job: &Job,
        header: &RecordBatchHeader,
        bytes: &[u8],
        map: &mut OffsetMap,
    ) -> Result<Option<i64>, CleanError> {
        let mut keys = KeyReader::new(header, bytes, job.first_dirty).map_err(|e| uncleanable(job, &e))?;
        loop {
            match keys.step(map).map_err(|e| uncleanable(job, &e))? {
                KeyStep::Done => return Ok(None),
                KeyStep::Full(offset) => return Ok(Some(offset)),
                KeyStep::More => self.common.rt.yield_if_due().await,
            }
        }
    }

    /// Copies the records that stay from neighbouring segments into one new segment.
    async fn copy_group(
        &self,
        job: &Job,
        segments: &[SegmentView],
        retention: &Retention<'_>,
        transactions: &mut Transactions,
    ) -> Result<Built, CleanError> {
        let base = segments[0].base;
        let path = self.cleaned_path(job, base, FileKind::Log);
        let interval = job.config.index_interval_bytes;
        let file = self
            .storage
            .files
            .side_files(&job.partition)
            .create(&path)
            .await
            .map_err(|e| self.cleaned_write_failed(job, e))?;
        let mut writer = CleanedSegment::new(file, base, job.piece, interval);
        let (mut changed, mut removed_end) = (segments.len() > 1, None);
        let mut counts = Counts::default();
        for segment in segments {
            let mut reader = self.batch_reader(job, segment, 0).await?;
            while let Some((header, bytes)) = self.next_batch(job, &mut reader).await? {
                let may_go = transactions.on_batch(&header, &bytes);
                let (cleaned, found) = self.clean_batch(job, &header, &bytes, retention, may_go).await?;
                counts.read += found.read;
                counts.kept += found.kept;
                if found.kept < found.read && retention.is_past_horizon(&header) {
                    removed_end = Some(header.next_offset().0);
                }
                changed |= cleaned != Cleaned::Same;
                let bytes: Bytes = match cleaned {
                    Cleaned::Gone => continue,
                    Cleaned::Same => bytes,
                    Cleaned::Rewritten(new) => new.into(),
                };
                let header = batch::parse_header(&bytes).expect("a batch that was made here has a header");
                if writer.size() + bytes.len() as u64 > i32::MAX as u64 {
                    return Err(CleanError::Uncleanable(format!("segment {base} would exceed 2 GiB")));
                }
                let written = writer.push(&header, &bytes).await.map_err(|e| self.cleaned_write_failed(job, e))?;
                self.common.counters.count(|s| s.compaction_written_bytes += written as u64);
                self.storage
                    .space
                    .admit_copy(written, writer.size())
                    .map_err(|why| CleanError::NoSpace(why.to_owned()))?;
                self.throttle(job, written).await?;
            }
        }
        let aborted = self.write_cleaned_txn_index(job, segments, &transactions.take_kept()).await?;
        let size = self.finish_files(job, writer, base).await?;
        self.keep_file_time(job, segments).await;
        let swap = Swap { replaced: segments.iter().map(|s| s.base).collect() };
        Ok(Built { swap, size, aborted, removed_end, changed, counts })
    }

    /// Writes the transaction index of the new segment, if it has entries or a replaced segment has such an index.
    /// Returns the entry count and checksum of the file.
    async fn write_cleaned_txn_index(
        &self,
        job: &Job,
        segments: &[SegmentView],
        kept: &[AbortedTxn],
    ) -> Result<Option<FileNote>, CleanError> {
        let bases: Vec<i64> = segments.iter().map(|s| s.base).collect();
        let had = job.partition.with(|log| {
            let mut replaced = log.segments.iter().filter(|s| bases.contains(&s.base));
            replaced.any(|s| s.txn_file != TxnFile::Missing)
        });
        if kept.is_empty() && had != Some(true) {
            return Ok(None);
        }
        let path = self.cleaned_path(job, bases[0], FileKind::TxnIndex);
        let bytes = txn_index::encode(kept);
        let written = self.storage.files.side_files(&job.partition).write_atomic(&path, &bytes).await;
        written.map_err(|e| self.cleaned_write_failed(job, e))?;
        Ok(Some(FileNote::of(&bytes)))
    }

    async fn clean_batch(
        &self,
        job: &Job,
        header: &RecordBatchHeader,
        bytes: &[u8],
        retention: &Retention<'_>,
        may_go: bool,
    ) -> Result<(Cleaned, Counts), CleanError> {
        let mut cleaner = BatchCleaner::new(header, bytes, retention, may_go).map_err(|e| uncleanable(job, &e))?;
        loop {
            match cleaner.step().map_err(|e| uncleanable(job, &e))? {
                Step::Done(cleaned, counts) => return Ok((cleaned, counts)),
                Step::More => self.common.rt.yield_if_due().await,
            }
        }
    }

    /// Completes the new segment and its indexes, and makes them and their names durable. Returns the segment's size.
    async fn finish_files(&self, job: &Job, writer: CleanedSegment, base: i64) -> Result<u64, CleanError> {
        let finished = writer.finish().await.map_err(|e| self.cleaned_write_failed(job, e))?;
        let (file, size, index) = finished;
        file.sync_data().await.map_err(|e| self.cleaned_sync_failed(e))?;
        for (kind, bytes) in
            [(FileKind::TimeIndex, &index.times.pending), (FileKind::OffsetIndex, &index.offsets.pending)]
        {
            let written = self
                .storage
                .files
                .side_files(&job.partition)
                .write_atomic(&self.cleaned_path(job, base, kind), bytes)
                .await;
            written.map_err(|e| self.cleaned_write_failed(job, e))?;
        }
        self.check_still_valid(job)?;
        self.storage.files.sync_dir(&self.storage.files.dir(&job.partition)).await.map_err(|e| {
            // A partition that was deleted or emptied has no directory to sync.
            let is_gone =
                !job.partition.is_ready() || e.kind == IoErrorKind::NotFound && self.check_still_valid(job).is_err();
            if is_gone { CleanError::Changed } else { self.cleaned_sync_failed(e) }
        })?;
        Ok(size)
    }

    /// Gives the new file the modification time of the newest segment that it replaces: records without timestamps are
    /// as old as their file.
    async fn keep_file_time(&self, job: &Job, segments: &[SegmentView]) {
        let newest = segments.last().expect("a group has a segment").base;
        let cleaned = self.cleaned_path(job, segments[0].base, FileKind::Log);
        let kept = match self
            .storage
            .files
            .modified_ms(&self.storage.files.segment_path(&job.partition, newest, FileKind::Log))
            .await
        {
            Ok(modified_ms) => {
                self.storage.files.side_files(&job.partition).set_modified_ms(&cleaned, modified_ms).await
            }
            Err(error) => Err(error),
        };
        if let Err(error) = kept
            && self.check_still_valid(job).is_ok()
        {
            tracing::warn!(%error, "failed to preserve the modification time of a compacted segment; its records without timestamps will be retained longer");
        }
    }

    /// `<base>.log.cleaned`
    fn cleaned_path(&self, job: &Job, base: i64, kind: FileKind) -> PartitionPath {
        self.storage.files.dir(&job.partition).join(format!("{}{}", file_name(base, kind), Swap::SUFFIX))
    }

    async fn batch_reader(&self, job: &Job, segment: &SegmentView, position: u64) -> Result<BatchReader, CleanError> {
        self.check_still_valid(job)?;
        let path = self.storage.files.segment_path(&job.partition, segment.base, FileKind::Log);
        let file = self.storage.files.open(&path).await.map_err(|e| self.read_failed(job, &e))?;
        self.check_still_valid(job)?;
        Ok(BatchReader::new(
            file,
            Rc::clone(&self.common.budget),
            path,
            segment.base,
            position,
            segment.size,
            job.piece,
        ))
    }

    async fn next_batch(
        &self,
        job: &Job,
        reader: &mut BatchReader,
    ) -> Result<Option<(RecordBatchHeader, Bytes)>, CleanError> {
        let mut read = 0;
        let batch = reader.next(&mut read).await;
        self.common.counters.count(|s| s.compaction_read_bytes += read as u64);
        self.throttle(job, read).await?;
        self.common.rt.yield_if_due().await;
        // Not earlier: other tasks may have run, and the caller may create a file next.
        self.check_still_valid(job)?;
        if batch.is_err() {
            self.storage.damage.read_has_failed(&job.partition, reader.expected, false);
        }
        batch
    }

    /// Fails if the partition's segments changed or are about to, it is leaving this shard or not compacted any more, its records must stay
    /// for longer than when it was assessed, or the store is closing.
    pub(super) fn check_still_valid(&self, job: &Job) -> Result<(), CleanError> {
        check_unchanged(&job.partition, job.generation.get())?;
        let stays = !job.partition.leaving.get() && job.may_remove();
        if stays && self.common.lifecycle.is_open() { Ok(()) } else { Err(CleanError::Changed) }
    }

    /// Removes the files of a cleaned segment that is not swapped in. A file that cannot be removed is removed by the
    /// next load or replaced by the next cleaning.
    pub(super) async fn remove_cleaned(&self, job: &Job, base: i64) {
        // The files of a deleted partition go with its directory. Until then, the list of a swap may name them. After that,
        // another core may be compacting a new topic of the same name: without its cleaned segment, it would lose records.
        if self.common.partitions.get(job.partition.id).is_none() {
            return;
        }
        for kind in FileKind::SEGMENT {
            let _ = self.storage.files.side_files(&job.partition).remove(&self.cleaned_path(job, base, kind)).await;
        }
    }

    fn read_failed(&self, job: &Job, error: &IoError) -> CleanError {
        match self.check_still_valid(job) {
            Err(changed) => changed,
            Ok(()) => CleanError::Uncleanable(error.to_string()),
        }
    }

    /// Handles a failed write to one of the cleaner's own files. No record is lost, but any error except a full disk
    /// puts the device in doubt and stops the store.
    fn cleaned_write_failed(&self, job: &Job, error: IoError) -> CleanError {
        if error.kind == IoErrorKind::NotFound && self.check_still_valid(job).is_err() {
            return CleanError::Changed;
        }
        self.clean_failed(&self.common.lifecycle.write_failed(error))
    }

    fn cleaned_sync_failed(&self, error: IoError) -> CleanError {
        self.clean_failed(&self.common.lifecycle.sync_failed(error))
    }
}

fn uncleanable(job: &Job, error: &batch::BatchError) -> CleanError {
    CleanError::Uncleanable(format!("{}: {error}", job.partition.dir_name()))
}
