//! Reads the batches of a segment and writes a cleaned segment, both in large pieces. Writes are aligned to blocks.
//! Clients do not read the new files before the swap.

use crate::compaction::CleanError;
use crate::files::{PartitionPath, ReadOnlyFile};
use crate::partition::index_builder::IndexBuilder;
use crate::read_budget::ReadBudget;
use bytes::{Bytes, BytesMut};
use coreline_formats::log::batch;
use coreline_formats::log::batch::RecordBatchHeader;
use coreline_io::{BLOCK, File, IoResult};
use std::rc::Rc;

/// Reads a sealed segment batch by batch, and checks each batch.
pub(super) struct BatchReader {
    file: ReadOnlyFile,
    budget: Rc<ReadBudget>,
    path: PartitionPath,
    /// Position of `buffer` in the file.
    position: u64,
    end: u64,
    buffer: Bytes,
    piece: usize,
    /// The lowest base offset that the next batch may have.
    pub(super) expected: i64,
}

impl BatchReader {
    pub(super) fn new(
        file: ReadOnlyFile,
        budget: Rc<ReadBudget>,
        path: PartitionPath,
        base: i64,
        position: u64,
        end: u64,
        piece: usize,
    ) -> Self {
        Self { file, budget, path, position, end, buffer: Bytes::new(), piece, expected: base }
    }

    /// Returns the next batch, or `None` at the end. Adds the number of bytes read from the disk to `read`.
    pub(super) async fn next(&mut self, read: &mut usize) -> Result<Option<(RecordBatchHeader, Bytes)>, CleanError> {
        if self.position + self.buffer.len() as u64 == self.end && self.buffer.is_empty() {
            return Ok(None);
        }
        *read += self.fill(batch::HEADER_LEN).await?;
        let header = batch::parse_header(&self.buffer).map_err(|e| self.damaged(&e.to_string()))?;
        *read += self.fill(header.size_in_bytes()).await?;
        batch::check_crc(&header, &self.buffer).map_err(|e| self.damaged(&e.to_string()))?;
        if header.base_offset.0 < self.expected {
            let what = format!("batch has base offset {}, expected at least {}", header.base_offset, self.expected);
            return Err(self.damaged(&what));
        }
        self.expected = header.next_offset().0;
        let bytes = self.buffer.split_to(header.size_in_bytes());
        self.position += bytes.len() as u64;
        Ok(Some((header, bytes)))
    }

    /// Reads more if `buffer` holds fewer than `len` bytes; at the end of the segment it may still hold fewer. Returns
    /// the number of bytes read.
    async fn fill(&mut self, len: usize) -> Result<usize, CleanError> {
        if self.buffer.len() >= len {
            return Ok(0);
        }
        let from = self.position + self.buffer.len() as u64;
        let missing = len - self.buffer.len();
        let grant = self.budget.acquire(missing.max(self.piece)).await;
        let want = missing.max(self.piece.min(grant.bytes)).min((self.end - from) as usize);
        let more = self.file.read_at(from, want).await;
        drop(grant);
        let more = more.map_err(|e| CleanError::Uncleanable(e.to_string()))?;
        let read = more.len();
        if self.buffer.is_empty() {
            self.buffer = more;
        } else {
            let mut joined = BytesMut::with_capacity(self.buffer.len() + read);
            joined.extend_from_slice(&self.buffer);
            joined.extend_from_slice(&more);
            self.buffer = joined.freeze();
        }
        Ok(read)
    }

    fn damaged(&self, what: &str) -> CleanError {
        CleanError::Uncleanable(format!("segment {} is corrupt at byte {}: {what}", self.path.display(), self.position))
    }
}

/// Writes a cleaned segment.
pub(super) struct CleanedSegment {
    file: File,
    /// Bytes written to the file, always whole blocks.
    written: u64,
    pending: BytesMut,
    piece: usize,
    interval: u64,
    pub(super) index: IndexBuilder,
}

impl CleanedSegment {
    /// Takes over an empty file.
    pub(super) fn new(file: File, base: i64, piece: usize, interval: u64) -> Self {
        let piece = piece.next_multiple_of(BLOCK);
        Self { file, written: 0, pending: BytesMut::new(), piece, interval, index: IndexBuilder::new(base) }
    }

    /// Returns the size of all batches so far.
    pub(super) fn size(&self) -> u64 {
        self.written + self.pending.len() as u64
    }

    /// Adds a batch. Returns the number of bytes written to the disk.
    pub(super) async fn push(&mut self, header: &RecordBatchHeader, bytes: &[u8]) -> IoResult<usize> {
        let (base, last) = (header.base_offset.0, header.last_offset().0);
        let len = bytes.len() as u32;
        // An empty batch has no record that a search by timestamp could find.
        let timestamp = if header.record_count > 0 { header.max_timestamp } else { -1 };
        self.index.on_batch(base, last, timestamp, self.size(), len, self.interval);
        self.pending.extend_from_slice(bytes);
        if self.pending.len() < self.piece {
            return Ok(0);
        }
        let whole = self.pending.len() / BLOCK * BLOCK;
        let piece = self.pending.split_to(whole).freeze();
        self.write(piece).await
    }

    async fn write(&mut self, piece: Bytes) -> IoResult<usize> {
        let len = piece.len();
        self.file.write_at(self.written, &[piece]).await?;
        self.written += len as u64;
        Ok(len)
    }

    /// Writes the remaining bytes and truncates the file to its exact length. The caller syncs the file.
    pub(super) async fn finish(mut self) -> IoResult<(File, u64, IndexBuilder)> {
        let size = self.size();
        if !self.pending.is_empty() {
            let mut last = std::mem::take(&mut self.pending);
            last.resize(last.len().next_multiple_of(BLOCK), 0);
            self.write(last.freeze()).await?;
        }
        self.file.truncate(size).await?;
        self.index.push_time();
        Ok((self.file, size, self.index))
    }
}
