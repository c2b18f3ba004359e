//! Rebuilds missing or wrong indexes of sealed segments from their batches (for wrong ones see `check`). Small
//! segments are scanned while their partition loads, large ones afterwards in the background. Until the indexes exist,
//! a read searches from the segment's start, which is slow but correct. Queries for the largest timestamp and for
//! aborted transactions wait for the first attempt. If that fails, the former scan the segment, and the latter fail.
//! Retention and compaction are postponed.

use crate::indexes::Indexes;
use crate::indexes::short_segments::index_proves_loss;
use crate::indexes::transactions::is_abort;
use crate::partition::index_builder::IndexBuilder;
use crate::partition::{Log, Partition, Segment, TxnFile};
use crate::types::StoreError;
use coreline_formats::log::batch;
use coreline_formats::log::batch::RecordBatchHeader;
use coreline_formats::log::segment::FileKind;
use coreline_io::TaskGroup;
use std::rc::Rc;
use std::time::Duration;

/// Delay before a failed rebuild is tried again.
const RETRY_AFTER: Duration = Duration::from_secs(10);

impl Indexes {
    /// Rebuilds the indexes of all segments that are marked for it, in a background task.
    pub(crate) fn rebuild_in_background(self: &Rc<Self>, partition: Rc<Partition>) {
        let this = self.clone();
        drop(self.common.rt.spawn(TaskGroup::Background, "rebuild indexes", async move {
            while let Some(base) = partition.with(|log| next_to_rebuild(log)).flatten() {
                let rebuilt = this.rebuild(&partition, base).await;
                if let Err(error) = &rebuilt {
                    tracing::warn!(partition = %partition.dir_name(), segment = base, %error, "failed to rebuild indexes; will retry");
                    partition.with(|log| log.segments.at_mut(base).into_iter().for_each(Segment::rebuild_failed));
                }
                partition.changed.notify_all();
                if rebuilt.is_err() {
                    this.common.rt.sleep(RETRY_AFTER).await;
                    if !this.common.lifecycle.is_running() {
                        return;
                    }
                }
            }
        }));
    }

    /// Rebuilds the indexes of one segment. Discards the result if the log's segments changed meanwhile.
    async fn rebuild(self: &Rc<Self>, partition: &Rc<Partition>, base: i64) -> Result<(), StoreError> {
        let Some(generation) = partition.with(|log| log.segments.generation()) else { return Ok(()) };
        let (index, aborts) = self.scan_for_indexes(partition, base).await?;
        if !self.locks.lock(partition).await {
            return Ok(());
        }
        let written = async {
            // Segments were truncated, deleted or compacted meanwhile, so the scan may mix old and new bytes. If this
            // segment still exists, the caller scans it again.
            if partition.with(|log| log.segments.generation()) != Some(generation) {
                return Ok(());
            }
            self.write_rebuilt(partition, base, &index).await?;
            let unknown = partition.with(|log| log.segments.at(base).is_some_and(|s| s.txn_file == TxnFile::Unknown));
            let mut txn_file = None;
            if unknown == Some(true) {
                txn_file = Some(TxnFile::Missing);
                if aborts {
                    let bases = partition.with(|log| log.segments.iter().map(|s| s.base).collect::<Vec<_>>());
                    let made = self.rebuild_txn_indexes(partition, &bases.unwrap_or_default(), &[base]).await?;
                    txn_file = Some(TxnFile::Stale(made.first().map(|(_, note)| *note)));
                }
            }
            partition.with(|log| {
                let Some(segment) = log.segments.at_mut(base) else { return };
                segment.max_timestamp = Some(index.max.map_or(-1, |max| max.timestamp));
                segment.txn_file = txn_file.unwrap_or(segment.txn_file);
                segment.rebuilt();
            });
            if txn_file.is_some() {
                let noted = self.note_txn_indexes(partition).await;
                noted.map_err(|e| {
                    StoreError::io("note which transaction indexes there are")(
                        self.common.lifecycle.directory_failed(e),
                    )
                })?;
            }
            Ok(())
        };
        let written = written.await;
        self.locks.unlock(partition);
        written
    }

    /// Scans a segment. Returns what its indexes must contain, and whether a transaction was aborted in it.
    pub(crate) async fn scan_for_indexes(
        &self,
        partition: &Rc<Partition>,
        base: i64,
    ) -> Result<(IndexBuilder, bool), StoreError> {
        tracing::info!(partition = %partition.dir_name(), segment = base, "rebuilding indexes from the segment");
        let interval = partition.spec.borrow().config.index_interval_bytes;
        let (mut index, mut aborts) = (IndexBuilder::new(base), false);
        self.scan_complete(partition, base, |h, bytes, position| {
            aborts |= is_abort(h, bytes);
            let len = h.size_in_bytes() as u32;
            let timestamp = if h.record_count > 0 { h.max_timestamp } else { -1 };
            index.on_batch(h.base_offset.0, h.last_offset().0, timestamp, position, len, interval);
        })
        .await?;
        index.push_time();
        Ok((index, aborts))
    }

    /// Calls `found(header, batch, position)` for each valid batch of a complete segment. Goes on after a corrupt one,
    /// as readers do, if its header still tells where the next one begins.
    pub(super) async fn scan_complete(
        &self,
        partition: &Rc<Partition>,
        base: i64,
        mut found: impl FnMut(&RecordBatchHeader, &[u8], u64),
    ) -> Result<(), StoreError> {
        let file = self.files.open_segment(partition, base).await.map_err(StoreError::io("open a segment"))?;
        let size = file.size().await.map_err(StoreError::io("read a segment"))?;
        let mut at = 0;
        loop {
            let scanned = self.files.scan_segment(partition, base, at, &mut found).await;
            if matches!(scanned, Ok(end) if end >= size) {
                return Ok(());
            }
            // Other replicas may have what this one has lost.
            self.damage.read_has_failed(partition, base, false);
            at = scanned?;
            tracing::warn!(partition = %partition.dir_name(), segment = base, at, "skipping a corrupt batch while rebuilding indexes");
            let header = file.read_at(at, batch::HEADER_LEN).await.map_err(StoreError::io("read a segment"))?;
            let Ok(header) = batch::parse_header(&header) else { return Ok(()) };
            at += header.size_in_bytes() as u64;
        }
    }

    /// Writes the complete offset and time index of a sealed segment, but keeps an offset index that proves a loss.
    pub(crate) async fn write_rebuilt(
        &self,
        partition: &Rc<Partition>,
        base: i64,
        index: &IndexBuilder,
    ) -> Result<(), StoreError> {
        for (kind, bytes) in
            [(FileKind::TimeIndex, &index.times.pending), (FileKind::OffsetIndex, &index.offsets.pending)]
        {
            if kind == FileKind::OffsetIndex && index_proves_loss(&self.files, partition, base).await {
                self.damage.read_has_failed(partition, base, false);
                continue;
            }
            let path = self.files.segment_path(partition, base, kind);
            self.files.forget(&path);
            self.files
                .side_files(partition)
                .write_atomic(&path, bytes)
                .await
                .inspect_err(|error| self.common.lifecycle.check_device(error))
                .map_err(StoreError::io("write a rebuilt index"))?;
            self.files.forget(&path);
        }
        Ok(())
    }
}

/// Returns the next segment whose indexes must be rebuilt. One that the device cannot read does not keep others waiting.
fn next_to_rebuild(log: &Log) -> Option<i64> {
    let rebuilding = log.segments.iter().filter(|segment| segment.is_rebuilding());
    rebuilding.min_by_key(|segment| segment.failed_rebuilds()).map(|segment| segment.base)
}
