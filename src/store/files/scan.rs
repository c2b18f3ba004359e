//! Reads the batches of a segment in order, for loads, truncations and index rebuilds.

use crate::files::PartitionFiles;
use crate::partition::Partition;
use crate::types::StoreError;
use bytes::{Buf, Bytes};
use coreline_formats::log::batch;
use coreline_formats::log::batch::RecordBatchHeader;
use coreline_formats::log::index::OffsetEntry;
use coreline_formats::log::segment::{FileKind, ScanEnd, scan};
use coreline_io::{IoResult, Runtime};
use std::ops::ControlFlow;
use std::rc::Rc;

pub(crate) const SCAN_BYTES: usize = 1 << 20;
/// Bytes that are read at once at a mark: the last batch, and usually everything after it.
pub(crate) const MARK_READ_BYTES: usize = 64 << 10;

impl PartitionFiles {
    /// Reads the largest timestamp of a segment's first batch: `segment.ms` counts from it.
    pub(crate) async fn first_timestamp(&self, partition: &Partition, base: i64) -> Result<Option<i64>, StoreError> {
        let file = self.open_segment(partition, base).await.map_err(StoreError::io("open a segment"))?;
        let bytes = file.read_at(0, batch::HEADER_LEN).await.map_err(StoreError::io("read a segment"))?;
        Ok(batch::parse_header(&bytes).ok().map(|h| h.max_timestamp))
    }

    /// Calls `found(header, batch, position)` for each valid batch from `start` on. Returns the position after the last
    /// one.
    pub(crate) async fn scan_segment(
        &self,
        partition: &Rc<Partition>,
        base: i64,
        start: u64,
        found: impl FnMut(&RecordBatchHeader, &[u8], u64),
    ) -> Result<u64, StoreError> {
        self.scan_on(partition, base, start, None, found).await
    }

    /// Scans like [`Self::scan_segment`]. `read` is what was already read at `start`: [`MARK_READ_BYTES`], or fewer at
    /// the end of the file.
    pub(crate) async fn scan_on(
        &self,
        partition: &Rc<Partition>,
        base: i64,
        start: u64,
        read: Option<Bytes>,
        found: impl FnMut(&RecordBatchHeader, &[u8], u64),
    ) -> Result<u64, StoreError> {
        let file = self.open_segment(partition, base).await.map_err(StoreError::io("open a segment"))?;
        scan_file(&self.common.rt, |at, len| file.read_at(at, len), (base, start), read, found)
            .await
            .map_err(StoreError::io("read a segment"))
    }

    /// Returns the position in a complete segment at which a scan for offset `from` must begin. This is the position
    /// from the offset index, if a batch begins there whose base offset is not after `from`; otherwise the segment's
    /// start.
    pub(crate) async fn position_before(&self, partition: &Partition, base: i64, from: i64) -> Result<u64, StoreError> {
        let index = self.read(&self.segment_path(partition, base, FileKind::OffsetIndex)).await;
        let position = index.map_or(0, |index| u64::from(OffsetEntry::lookup(&index, base, from)));
        if position == 0 {
            return Ok(0);
        }
        let file = self.open_segment(partition, base).await.map_err(StoreError::io("read a segment"))?;
        let bytes = file.read_at(position, batch::HEADER_LEN).await.map_err(StoreError::io("read a segment"))?;
        let good = batch::parse_header(&bytes).is_ok_and(|h| may_begin_at(&h, base, from));
        Ok(if good { position } else { 0 })
    }
}

/// Scans the segment at `base` from the position `start` on. See [`PartitionFiles::scan_on`].
pub(crate) async fn scan_file<F: Future<Output = IoResult<Bytes>>>(
    rt: &Runtime,
    read_at: impl Fn(u64, usize) -> F,
    (base, start): (i64, u64),
    mut read: Option<Bytes>,
    mut found: impl FnMut(&RecordBatchHeader, &[u8], u64),
) -> IoResult<u64> {
    let (mut position, mut expected, mut want) = (start, base, SCAN_BYTES);
    let mut buffer = Bytes::new();
    loop {
        let from = position + buffer.len() as u64;
        let (more, at_end) = match read.take() {
            Some(read) => (read.clone(), read.len() < MARK_READ_BYTES),
            None => {
                let more = read_at(from, want).await?;
                let at_end = more.len() < want;
                (more, at_end)
            }
        };
        buffer = if buffer.is_empty() { more } else { [&buffer[..], &more[..]].concat().into() };
        let mut undecided = None;
        let (used, end) = scan(&buffer, expected, |header, at| {
            // A batch after a hole is taken only once the scan has seen the next header.
            let needed = header.size_in_bytes() + batch::HEADER_LEN;
            if header.base_offset.0 > expected && at + needed > buffer.len() && !at_end {
                undecided = Some(ScanEnd::More(needed));
                return ControlFlow::Break(());
            }
            found(header, &buffer[at..at + header.size_in_bytes()], position + at as u64);
            expected = header.next_offset().0;
            ControlFlow::Continue(())
        });
        buffer.advance(used);
        position += used as u64;
        match undecided.unwrap_or(end) {
            ScanEnd::Invalid => return Ok(position),
            ScanEnd::More(_) if at_end => return Ok(position),
            ScanEnd::More(needed) => want = needed.saturating_sub(buffer.len()).max(SCAN_BYTES),
        }
        rt.yield_if_due().await;
    }
}

/// Returns true if a search for `offset` in the segment at `base` may begin with this batch.
pub(crate) fn may_begin_at(header: &RecordBatchHeader, base: i64, offset: i64) -> bool {
    (base..=offset).contains(&header.base_offset.0)
}
