//! Reads whole batches up to the high watermark or the last stable offset: from the tail without a copy, or from
//! segments by index and direct I/O.
//!
//! A batch from a segment is served only once it has passed its checksum, which most clients do not verify. That does not cover its
//! base offset, so a batch must also lie between its neighbours.
//!
//! A Fetch response contains empty batches only together with non-empty ones, or when no records follow, because
//! kafkajs does not advance past a response without records.

use crate::files::PartitionPath;
use crate::files::scan::may_begin_at;
use crate::indexes::short_segments::lost_offsets;
use crate::partition::{ColdRead, GrowingIndex, Log, Partition, ReadPlan};
use crate::reads::Reader;
use crate::reads::cursors::{Boundary, Cursor};
use crate::reads::piece_cache::Piece;
use crate::reads::shared_reads::{DiskWaits, Source};
use crate::types::{AbortedTransaction, Isolation, ReadError, ReadRequest, ReadResult, read_failed};
use bytes::{Bytes, BytesMut};
use coreline_formats::error_code::ErrorCode;
use coreline_formats::ids::{LeaderEpoch, Offset, PartitionId};
use coreline_formats::log::batch;
use coreline_formats::log::batch::{BatchError, RecordBatchHeader};
use coreline_formats::log::index::OffsetEntry;
use coreline_formats::log::known_gaps::GAPS_FILE;
use coreline_formats::log::segment::FileKind;
use coreline_formats::log::txn_index::AbortedTxn;
use coreline_formats::{Error, failure};
use std::collections::VecDeque;
use std::ops::Range;
use std::rc::Rc;
use std::time::Duration;

/// Maximum reads in flight for one request.
const READS_IN_FLIGHT: usize = 4;
/// A read that begins at an index entry takes this much more than the requested size, to cover the batches between the index entry and
/// the requested one.
const SLACK_BYTES: usize = 16 << 10;
/// While the cache is full, smaller parts are copied: in the response to a slow client, each would keep its whole piece.
const COPIED_BYTES_MAX: usize = 128 << 10;
/// The pause between two lines in the log about a partition that cannot be read. Its clients try again at once, for as
/// long as that lasts.
const LOG_INTERVAL: Duration = Duration::from_secs(60);

/// Where a batch begins in the bytes of a scan, and an offset that the scan had there.
#[derive(Clone, Copy)]
struct ScanPoint {
    at: usize,
    offset: i64,
}

/// What a read from a segment has found so far.
struct SegmentScan {
    /// Bytes of the segment from `position` on.
    rope: Rope,
    /// The pieces that they are part of.
    pieces: Vec<Rc<Piece>>,
    position: u64,
    /// The lowest base offset that the next batch may have.
    expected: i64,
    /// Where the last batch of the result begins in `rope`, and `next_offset` before it, if it has skipped offsets.
    after_hole: Option<ScanPoint>,
    /// False until a batch was found at a position from the index.
    is_proven: bool,
    /// Where the result begins in `rope`, and `expected` there.
    start: Option<ScanPoint>,
    /// Where the next batch begins in `rope`: the end of the result.
    end: usize,
    next_offset: i64,
    /// True if a batch of the result has records.
    has_records: bool,
    /// Readable bytes that follow the result.
    left_out: usize,
}

impl SegmentScan {
    /// Begins at a position where a batch is known to begin, with a base offset of `expected` or more.
    fn at(position: u64, offset: i64, expected: i64) -> Self {
        Self {
            rope: Rope::default(),
            pieces: Vec::new(),
            position,
            expected,
            after_hole: None,
            is_proven: true,
            start: None,
            end: 0,
            next_offset: offset,
            has_records: false,
            left_out: 0,
        }
    }

    /// Checks the offsets of the next batch. If they overlap with those of a batch that has skipped some, that one is to blame.
    fn check_offsets(&mut self, header: &RecordBatchHeader, end_offset: i64) -> Result<(), Error> {
        let base = header.base_offset.0;
        let expected = self.expected;
        if base < expected
            && let Some(before) = self.after_hole.take()
        {
            self.end = before.at;
            self.next_offset = before.offset;
        }
        if base < expected || base.saturating_add(header.last_offset_delta.into()) >= end_offset {
            return Err(failure!("a batch has base offset {base}, expected offsets in {expected}..{end_offset}"));
        }
        Ok(())
    }

    /// Adds the next batch to the result.
    fn add(&mut self, header: &RecordBatchHeader) {
        let before = ScanPoint { at: self.end, offset: self.next_offset };
        self.after_hole = (header.base_offset.0 > self.expected).then_some(before);
        self.end += header.size_in_bytes();
        assert!(self.end <= self.rope.len(), "a batch of the result was read completely");
        self.next_offset = header.next_offset().0;
        self.expected = self.next_offset;
        self.has_records |= header.record_count > 0;
    }

    /// Returns true if there is a batch for the result.
    fn has_batches(&self) -> bool {
        self.start.is_some_and(|start| start.at < self.end)
    }

    /// Skips a batch between the index entry and the requested one, and frees its memory.
    fn skip(&mut self, header: &RecordBatchHeader) {
        self.end += header.size_in_bytes();
        self.expected = header.next_offset().0;
        if self.end >= self.rope.len() {
            *self = Self::at(self.position + self.end as u64, self.next_offset, self.expected);
        }
    }

    /// Returns true if the next batch belongs to the result. Only the first one is worth another read.
    fn takes(&mut self, header: &RecordBatchHeader, request: &ReadRequest, limit: i64) -> bool {
        let start = self.start.get_or_insert(ScanPoint { at: self.end, offset: self.expected }).at;
        if header.last_offset().0 >= limit {
            return false;
        }
        let is_first = start == self.end;
        let end = self.end + header.size_in_bytes();
        let fits = end - start <= request.max_bytes || (is_first && request.at_least_one);
        if fits && (is_first || end <= self.rope.len()) {
            return true;
        }
        self.left_out = header.size_in_bytes();
        false
    }
}

/// Consecutive bytes of a segment, in several pieces.
#[derive(Debug, Default)]
struct Rope {
    pieces: Vec<Bytes>,
    len: usize,
}

impl Rope {
    fn push(&mut self, piece: Bytes) {
        self.len += piece.len();
        if !piece.is_empty() {
            self.pieces.push(piece);
        }
    }

    fn len(&self) -> usize {
        self.len
    }

    /// Returns the batch header at `at`, or `None` if some of its bytes are missing.
    fn header(&self, at: usize) -> Option<Result<RecordBatchHeader, BatchError>> {
        if at + batch::HEADER_LEN > self.len {
            return None;
        }
        let mut within = at;
        for piece in &self.pieces {
            if let Some(header) = piece.get(within..within + batch::HEADER_LEN) {
                return Some(batch::parse_header(header));
            }
            let Some(later) = within.checked_sub(piece.len()) else { break };
            within = later;
        }
        let parts = self.slices(at, at + batch::HEADER_LEN);
        let mut joined = BytesMut::with_capacity(batch::HEADER_LEN);
        parts.iter().for_each(|p| joined.extend_from_slice(p));
        Some(batch::parse_header(&joined))
    }

    /// Returns the pieces that have bytes from `from` to `to`, each with the range of those bytes in it.
    fn ranges(&self, from: usize, to: usize) -> impl Iterator<Item = (&Bytes, Range<usize>)> {
        let mut end = 0;
        self.pieces.iter().filter_map(move |piece| {
            let start = end;
            end += piece.len();
            let first = from.max(start);
            let last = to.min(end);
            (first < last).then(|| (piece, first - start..last - start))
        })
    }

    fn parts(&self, from: usize, to: usize) -> impl Iterator<Item = &[u8]> {
        self.ranges(from, to).map(|(piece, range)| &piece[range])
    }

    /// Returns the bytes from `from` to `to` in pieces, none of them empty.
    fn slices(&self, from: usize, to: usize) -> Vec<Bytes> {
        self.ranges(from, to).map(|(piece, range)| piece.slice(range)).collect()
    }
}

impl Reader {
    /// See [`crate::PartitionLog::read_local`].
    ///
    /// Compaction leaves batches without records, perhaps as the last ones of a segment, where a read ends. Some
    /// consumers (kafkajs) ask for the same offset for ever if they get nothing else. So they get the next records
    /// instead, if there are any.
    pub(crate) async fn read_partition(
        self: &Rc<Self>,
        id: PartitionId,
        request: &ReadRequest,
        waits: &DiskWaits,
    ) -> Result<ReadResult, ReadError> {
        let (mut result, mut empty_to) = self.read_next(id, request, waits).await?;
        while let Some(offset) = empty_to.filter(|_| request.isolation != Isolation::Replica) {
            // In a box: otherwise the future of each read would have space for it.
            match Box::pin(self.read_next(id, &ReadRequest { offset, ..*request }, waits)).await {
                Ok((next, to)) if !next.records.is_empty() => {
                    result = next;
                    empty_to = to;
                }
                _ => break,
            }
        }
        Ok(result)
    }

    /// See [`crate::PartitionLog::read_local_now`].
    pub(crate) fn read_now(&self, id: PartitionId, request: &ReadRequest) -> Option<ReadResult> {
        let partition = self.common.partitions.get_active(id).filter(|partition| partition.unpack())?;
        if request.isolation == Isolation::ReadCommitted
            && partition.with(|log| request.offset < log.ends().last_stable)?
        {
            // The aborted transactions among the records may be on the disk.
            return None;
        }
        match self.plan(&partition, request, None) {
            Ok(ReadPlan::Done(result)) => Some(result),
            Ok(ReadPlan::Cold(_) | ReadPlan::Wait) | Err(_) => None,
        }
    }

    /// Decides where to read from.
    fn plan(&self, partition: &Partition, request: &ReadRequest, after: Option<i64>) -> Result<ReadPlan, ReadError> {
        self.common.partitions.with_log(partition, |log, epoch| {
            check_epoch(request.current_leader_epoch, epoch, log)?;
            log.plan_read(request, after)
        })?
    }

    /// Reads from memory, or from one segment. If the batches from the segment have no records, also returns the offset
    /// after them.
    pub(super) async fn read_next(
        self: &Rc<Self>,
        id: PartitionId,
        request: &ReadRequest,
        waits: &DiskWaits,
    ) -> Result<(ReadResult, Option<Offset>), ReadError> {
        let partition = self.loader.loaded(id).await?;
        let mut after = None;
        loop {
            if !partition.is_ready() {
                // It was truncated meanwhile, and is loaded again.
                self.loader.load(&partition).await?;
            }
            let changed = partition.changed.notified();
            match self.plan(&partition, request, after)? {
                ReadPlan::Done(result) => {
                    if let Some(result) = self.with_aborted(&partition, request, result).await? {
                        return Ok((result, None));
                    }
                    after = None;
                }
                ReadPlan::Wait => changed.await,
                ReadPlan::Cold(cold) => {
                    let segment = cold.segment;
                    let generation = cold.generation;
                    // In a box: otherwise each read from memory would copy the space for it.
                    let read = Box::pin(self.read_cold(&partition, request, cold, waits)).await;
                    if partition.with(|log| log.segments.generation()) != Some(generation) {
                        // Segments were truncated, deleted or compacted meanwhile, so the result may mix old and new
                        // bytes.
                        after = None;
                        continue;
                    }
                    match read {
                        Ok(Some((result, has_records))) => {
                            if let Some(result) = self.with_aborted(&partition, request, result).await? {
                                let empty_to = (!has_records && !result.records.is_empty()).then_some(result.end);
                                return Ok((result, empty_to));
                            }
                            after = None;
                        }
                        // Compaction removed the rest of the segment: continue with the next one.
                        Ok(None) => after = Some(segment),
                        Err(error) => {
                            if self.should_log_failure(id) {
                                tracing::error!(partition = %partition.dir_name(), "{}", error.message);
                                // The device may have sent other bytes than it has. Not each time: clients try again at
                                // once.
                                self.pieces.borrow_mut().forget_segment(generation, segment);
                            }
                            self.storage.damage.reader_is_stuck(&partition, &error.message);
                            self.storage.damage.read_has_failed(&partition, segment, true);
                            return Err(error);
                        }
                    }
                }
            }
        }
    }

    /// Returns true if the log should tell that a partition cannot be read.
    pub(crate) fn should_log_failure(&self, id: PartitionId) -> bool {
        let now = self.common.rt.now();
        let mut logged = self.failures_logged.borrow_mut();
        let is_due = logged.get(&id).is_none_or(|at| now.since(*at) >= LOG_INTERVAL);
        if is_due {
            logged.insert(id, now);
        }
        is_due
    }

    /// Adds the aborted transactions of a result, if the request is `read_committed`.
    /// Returns `None` if the caller must read again, because segments changed or a transaction index was not available.
    async fn with_aborted(
        self: &Rc<Self>,
        partition: &Rc<Partition>,
        request: &ReadRequest,
        mut result: ReadResult,
    ) -> Result<Option<ReadResult>, ReadError> {
        if request.isolation != Isolation::ReadCommitted || result.records.is_empty() {
            return Ok(Some(result));
        }
        let aborted = self.storage.indexes.aborted_between(partition, request.offset, result.end).await?;
        let Some(found) = aborted else { return Ok(None) };
        let of = |txn: &AbortedTxn| AbortedTransaction { producer_id: txn.producer_id, first_offset: txn.first_offset };
        result.aborted = found.iter().map(of).collect();
        Ok(Some(result))
    }

    /// Reads from one segment. Returns the result, and whether one of its batches has records.
    /// Returns `None` if the segment has no batches from the requested offset on.
    async fn read_cold(
        self: &Rc<Self>,
        partition: &Rc<Partition>,
        request: &ReadRequest,
        cold: ColdRead,
        waits: &DiskWaits,
    ) -> Result<Option<(ReadResult, bool)>, ReadError> {
        let offset = request.offset.0;
        let boundary = self.pieces.borrow().cursors.boundary(cold.generation, cold.segment, offset);
        let (position, expected, is_known) = match boundary {
            Some(known) => (known.position, known.expected, true),
            None if offset <= cold.segment => (0, cold.segment, true),
            None => (self.lookup(partition, &cold, offset).await?, cold.segment, false),
        };
        let path = self.storage.files.segment_path(partition, cold.segment, FileKind::Log);
        let file = self.storage.files.open(&path).await.map_err(read_failed)?;
        let pace = self.pace(&cold, request);
        let source = Source { cold: &cold, request, file, piece_bytes: pace.piece_bytes() };
        // Trust a position from the index only after a batch was found there.
        let is_proven = is_known || position == 0;
        let mut found = SegmentScan { is_proven, ..SegmentScan::at(position, offset, expected) };
        // After an error, the reader gets the good batches before it, and the error when it asks for more.
        if let Err(error) = self.find_batches(partition, &source, &path, &mut found, waits).await
            && !found.has_batches()
        {
            return Err(error);
        }
        let Some(ScanPoint { at: start, offset: expected }) = found.start else {
            // In a box, because the futures of all reads would otherwise have space for it.
            let Some(lost) = Box::pin(lost_offsets(&self.storage.files, partition, cold.segment)).await else {
                return Ok(None);
            };
            let what = format!(
                "it ends there, before the next segment: offsets {} to {} are missing. Restore the segment from a backup; or, \
                 to continue without these records, delete its .index file and make {GAPS_FILE} beside it an empty file",
                lost.start,
                lost.end - 1
            );
            return Err(damaged(&path, cold.end_position, &what));
        };
        let bytes = found.position + start as u64..found.position + found.end as u64;
        assert!(found.next_offset <= cold.limit, "a read up to offset {} ends at {}", cold.limit, found.next_offset);
        let mut records = found.rope.slices(start, found.end);
        if !bytes.is_empty() {
            let from = Boundary { offset, position: bytes.start, expected };
            let to = Boundary { offset: found.next_offset, position: bytes.end, expected: found.next_offset };
            self.note_served(&cold, from, to);
            self.read_ahead(partition, ReadRequest { offset: Offset(found.next_offset), ..*request }, pace);
        }
        if self.pieces.borrow().is_full() {
            let small = records.iter_mut().filter(|part| part.len() < COPIED_BYTES_MAX);
            small.for_each(|part| *part = Bytes::copy_from_slice(part));
        }
        let end = Offset(found.next_offset);
        let available = found.end - start + found.left_out;
        Ok(Some((ReadResult { records, end, available, ..cold.result }, found.has_records)))
    }

    /// Moves the cursor of a reader that has got the batches between two boundaries.
    fn note_served(self: &Rc<Self>, cold: &ColdRead, from: Boundary, to: Boundary) {
        let now = self.common.rt.now();
        let mut pieces = self.pieces.borrow_mut();
        let log_position = cold.bytes_before + to.position;
        let is_first = pieces.cursors.at(cold.generation, from.offset).is_none();
        pieces
            .cursors
            .advance(cold.generation, Cursor { segment: cold.segment, from, to, log_position, moved: now, is_first });
        let shared = pieces.served(cold, from.position..to.position, now);
        drop(pieces);
        self.common.counters.count(|s| {
            s.cold_bytes += to.position - from.position;
            s.shared_read_bytes += shared;
        });
        self.start_upkeep();
    }

    /// Returns where the read of `offset` begins, if that needs no index.
    pub(super) fn known_position(&self, cold: &ColdRead, offset: i64) -> Option<u64> {
        let known = self.pieces.borrow().cursors.position(cold.generation, cold.segment, offset);
        known.or((offset <= cold.segment).then_some(0))
    }

    /// See [`crate::PartitionLog::bytes_from`].
    pub(crate) fn bytes_from(&self, id: PartitionId, Offset(offset): Offset) -> u64 {
        let count = |log: &mut Log| {
            let generation = log.segments.generation();
            log.bytes_from(offset, |segment| self.pieces.borrow().cursors.position(generation, segment, offset))
        };
        self.common.partitions.get_active(id).and_then(|partition| partition.with(count)).unwrap_or(0)
    }

    /// Reads a segment from the position of `found` on, until the result is complete. After an error, `found` has the
    /// batches before it.
    async fn find_batches(
        self: &Rc<Self>,
        partition: &Rc<Partition>,
        source: &Source<'_>,
        path: &PartitionPath,
        found: &mut SegmentScan,
        waits: &DiskWaits,
    ) -> Result<(), ReadError> {
        let Source { request, cold, .. } = *source;
        let offset = request.offset.0;
        let is_exact = self.known_position(cold, offset).is_some();
        let mut want = request.max_bytes.saturating_add(if is_exact { batch::HEADER_LEN } else { SLACK_BYTES });
        loop {
            let at = found.position + found.end as u64;
            if at >= cold.end_position {
                found.left_out = cold.resident_bytes as usize;
                return Ok(());
            }
            let Some(header) = found.rope.header(found.end) else {
                self.read_more(source, found, want, waits).await?;
                if found.rope.header(found.end).is_none() {
                    if found.is_proven {
                        return Err(damaged(path, at, "no batch header"));
                    }
                    self.storage.indexes.suspect_index(
                        partition,
                        cold.segment,
                        cold.generation,
                        "an entry points past the end of the segment",
                    );
                    *found = SegmentScan::at(0, offset, cold.segment);
                }
                continue;
            };
            let is_named = header.as_ref().is_ok_and(|h| may_begin_at(h, cold.segment, offset));
            if !std::mem::replace(&mut found.is_proven, true) && !is_named {
                self.storage.indexes.suspect_index(
                    partition,
                    cold.segment,
                    cold.generation,
                    "an entry does not point to a batch",
                );
                *found = SegmentScan::at(0, offset, cold.segment);
                continue;
            }
            let header = header.map_err(|e| damaged(path, at, &e.to_string()))?;
            found.check_offsets(&header, cold.end_offset).map_err(|what| damaged(path, at, what.message()))?;
            if header.last_offset().0 < offset {
                found.skip(&header);
                continue;
            }
            if !found.takes(&header, request, cold.limit) {
                return Ok(());
            }
            let end = found.end + header.size_in_bytes();
            if end > found.rope.len() {
                want = want.max(end);
                self.read_more(source, found, want, waits).await?;
                if end > found.rope.len() {
                    return Err(damaged(path, at, "the batch is longer than the segment"));
                }
            }
            self.check_crc(&header, found).await.map_err(|e| damaged(path, at, &e.to_string()))?;
            found.add(&header);
        }
    }

    /// Checks the checksum of the next batch, unless another reader has. Gives way in between: its bytes may be many.
    async fn check_crc(&self, header: &RecordBatchHeader, found: &SegmentScan) -> Result<(), BatchError> {
        let end = found.end + header.size_in_bytes();
        let bytes = found.position + found.end as u64..found.position + end as u64;
        let overlaps = |piece: &&Rc<Piece>| piece.extent.key.at < bytes.end && bytes.start < piece.extent.end();
        if found.pieces.iter().filter(overlaps).all(|piece| piece.has_verified(&bytes)) {
            return Ok(());
        }
        let mut computed = 0;
        for part in found.rope.parts(found.end + batch::CRC_START, end) {
            computed = batch::append_crc(computed, part);
            self.common.rt.yield_if_due().await;
        }
        self.common.counters.count(|stats| stats.verified_bytes += bytes.end - bytes.start);
        if computed != header.crc {
            return Err(BatchError::Crc { received: header.crc, computed });
        }
        found.pieces.iter().filter(overlaps).for_each(|piece| piece.note_verified(&bytes));
        Ok(())
    }

    /// Reads until the rope holds `want` bytes or the segment ends. Reads several pieces at a time.
    async fn read_more(
        self: &Rc<Self>,
        source: &Source<'_>,
        found: &mut SegmentScan,
        want: usize,
        waits: &DiskWaits,
    ) -> Result<(), ReadError> {
        let mut next = found.position + found.rope.len() as u64;
        let missing = want.saturating_sub(found.rope.len()).max(SLACK_BYTES) as u64;
        let end = next.saturating_add(missing).min(source.cold.end_position);
        let mut in_flight = VecDeque::new();
        loop {
            while next < end && in_flight.len() < READS_IN_FLIGHT {
                let piece = self.piece_at(source, next..end);
                // A later reader, for which the segment was longer, may have planned the piece.
                let at = piece.extent.key.at;
                let to = piece.extent.end().min(source.cold.end_position);
                in_flight.push_back((piece, (next - at) as usize..(to - at) as usize));
                next = to;
            }
            let Some((piece, part)) = in_flight.pop_front() else { return Ok(()) };
            let bytes = self.bytes_of(&piece, waits).await?;
            found.rope.push(bytes.slice(part.start.min(bytes.len())..part.end.min(bytes.len())));
            found.pieces.push(piece);
            if bytes.len() < part.end {
                // The file is shorter than it should be: no piece may follow.
                return Ok(());
            }
        }
    }

    /// Returns the position at which a scan for `offset` begins, from the offset index. The batch there ends before `offset`:
    /// nothing before it would show that its base offset is corrupt and too low, and the scan would skip its records.
    pub(super) async fn lookup(
        self: &Rc<Self>,
        partition: &Rc<Partition>,
        cold: &ColdRead,
        offset: i64,
    ) -> Result<u64, ReadError> {
        let base = cold.segment;
        let offset = offset - 1;
        let Some(GrowingIndex { written, pending }) = &cold.growing else {
            let index = self.storage.indexes.sealed_index(partition, base, FileKind::OffsetIndex).await?;
            return Ok(u64::from(OffsetEntry::lookup(&index, base, offset)));
        };
        if OffsetEntry::get(pending, base, 0).is_some_and(|e| e.offset <= offset) {
            return Ok(u64::from(OffsetEntry::lookup(pending, base, offset)));
        }
        if *written == 0 {
            return Ok(0);
        }
        let index = self.storage.indexes.growing_index(partition, base, FileKind::OffsetIndex).await?;
        Ok(u64::from(OffsetEntry::lookup(&index[..(*written as usize).min(index.len())], base, offset)))
    }
}

/// Returns an error if the leader epoch of a request is not the current one.
pub(crate) fn check_epoch(theirs: Option<LeaderEpoch>, ours: LeaderEpoch, log: &Log) -> Result<(), ReadError> {
    let Some(theirs) = theirs.filter(|e| e.0 >= 0 && *e != ours) else { return Ok(()) };
    let code = if theirs < ours { ErrorCode::FencedLeaderEpoch } else { ErrorCode::UnknownLeaderEpoch };
    let mut error = ReadError::new(code, format!("leader epoch {theirs} in the request, {ours} here"));
    error.offsets = Some(log.ends());
    Err(error)
}

fn damaged(path: &PartitionPath, at: u64, what: &str) -> ReadError {
    ReadError::new(ErrorCode::KafkaStorageError, format!("segment {} is corrupt at byte {at}: {what}", path.display()))
}

/// Adds the log's offsets to an error, for the response.
pub(crate) fn with_ends(mut error: ReadError, log: &Log) -> ReadError {
    error.offsets = Some(log.ends());
    error
}

/// Returns the leader epoch in which `offset` was written, or -1.
pub(super) fn epoch_of(log: &Log, offset: Offset) -> LeaderEpoch {
    log.epochs().epoch_of(offset).unwrap_or(LeaderEpoch(-1))
}
