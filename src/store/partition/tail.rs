//! The tail of a log: its recent batches in memory, contiguous up to the log end.
//!
//! Small batches are copied into append-only chunks, so that they pin no network buffer and neighbours can be read as
//! one slice. Large batches keep the buffer in which they arrived. Each chunk or buffer is a run. Flushed batches stay
//! as a cache until the store evicts them, oldest run first. This module does no I/O.

use bytes::Bytes;
use coreline_io::{AppendBuf, prefetch};
use serde::{Deserialize, Serialize};
use std::collections::VecDeque;
use std::ops::Range;

/// Batches of at least this size keep the buffer in which they arrived; smaller ones are copied into a chunk.
pub const OWNED_BYTES_MIN: usize = 8 << 10;
const CHUNK_BYTES_MIN: usize = 1 << 10;
const CHUNK_BYTES_MAX: usize = 64 << 10;
const _: () = assert!(OWNED_BYTES_MIN <= CHUNK_BYTES_MAX);

/// One resident batch.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct TailBatch {
    /// Offset of its first record.
    pub(crate) base: i64,
    /// Offset of its last record: `base ≤ last`.
    pub(crate) last: i64,
    /// The largest timestamp in it.
    pub(crate) max_timestamp: i64,
    /// Byte position in its segment.
    pub(crate) position: u64,
    /// Size in bytes.
    pub(crate) len: u32,
    run: u64,
    at: u32,
}

impl TailBatch {
    fn end_in_run(&self) -> u32 {
        self.at + self.len
    }

    fn span(&self) -> Span {
        Span { run: self.run, from: self.at, to: self.end_in_run() }
    }

    /// Returns the position in the segment after this batch.
    pub(crate) fn end_position(&self) -> u64 {
        self.position + u64::from(self.len)
    }
}

#[derive(Debug)]
enum RunData {
    Chunk(AppendBuf),
    Owned(Bytes),
}

/// A piece of memory with one or more batches back to back.
#[derive(Debug)]
struct Run {
    data: RunData,
    /// Offset of the last record in the run.
    last: i64,
    /// Number of its batches that are still in the tail.
    batches: usize,
    /// True if the store's list of evictable runs has this run.
    cached: bool,
}

impl Run {
    fn memory(&self) -> usize {
        match &self.data {
            RunData::Chunk(chunk) => chunk.capacity(),
            RunData::Owned(bytes) => bytes.len(),
        }
    }

    fn slice(&self, from: u32, to: u32) -> Bytes {
        match &self.data {
            RunData::Chunk(chunk) => chunk.slice(from as usize..to as usize),
            RunData::Owned(bytes) => bytes.slice(from as usize..to as usize),
        }
    }
}

/// A run that may be evicted once flushed: its number in its partition, the memory that it occupies, and its batches.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct RunRef {
    pub(crate) run: u64,
    pub(crate) memory: usize,
    pub(crate) batches: usize,
}

/// Runs that were taken out of a tail. There may be a hundred thousand of them, so the store frees them in
/// [small steps](crate::reads::freed_memory).
#[derive(Debug, Default)]
pub(crate) struct RemovedRuns(VecDeque<Run>);

impl RemovedRuns {
    pub(crate) fn len(&self) -> usize {
        self.0.len()
    }

    /// Frees the first runs, at most `most`. Returns the number of bytes freed.
    pub(crate) fn free_some(&mut self, most: usize) -> usize {
        let count = most.min(self.0.len());
        self.0.drain(..count).map(|run| run.memory()).sum()
    }
}

/// Adjacent bytes of one run.
#[derive(Clone, Copy)]
struct Span {
    run: u64,
    from: u32,
    to: u32,
}

/// Bytes gathered from the tail.
#[derive(Debug, Default)]
pub(super) struct Gathered {
    pub(super) parts: Vec<Bytes>,
    pub(super) bytes: usize,
    /// Number of batches.
    pub(super) batches: usize,
}

/// The recent batches of a log. See the module documentation.
///
/// Invariants: batches are contiguous (`batches[i].last + 1 == batches[i + 1].base`); each run holds ≥ 1 batch.
#[derive(Debug, Default, Serialize, Deserialize)]
pub(super) struct Tail {
    #[serde(with = "super::only_if_empty")]
    batches: VecDeque<TailBatch>,
    #[serde(with = "super::only_if_empty")]
    runs: VecDeque<Run>,
    first_run: u64,
    chunk_bytes: usize,
}

impl Tail {
    pub(super) fn len(&self) -> usize {
        self.batches.len()
    }

    /// Returns the first offset in the tail.
    pub(super) fn start(&self) -> Option<i64> {
        self.batches.front().map(|b| b.base)
    }

    pub(super) fn get(&self, index: usize) -> Option<&TailBatch> {
        self.batches.get(index)
    }

    pub(super) fn last(&self) -> Option<&TailBatch> {
        self.batches.back()
    }

    /// [Prefetches](super::prefetch) the first batch, the last one with the place after it, and the last run.
    pub(super) fn prefetch_lists(&self) {
        if let (Some(first), Some(last), Some(run)) = (self.batches.front(), self.batches.back(), self.runs.back()) {
            prefetch(first);
            prefetch(std::ptr::from_ref(last).cast::<[TailBatch; 2]>());
            prefetch(run);
        }
    }

    /// Prefetches the place of the next small batch.
    pub(super) fn prefetch_chunk(&self) {
        if let Some(Run { data: RunData::Chunk(chunk), .. }) = self.runs.back() {
            prefetch(chunk.written().as_ptr_range().end);
        }
    }

    /// Returns the memory held, in bytes.
    #[cfg(test)]
    fn memory(&self) -> usize {
        self.runs.iter().map(Run::memory).sum()
    }

    /// Adds a batch at the end. Returns the additional memory in bytes.
    pub(super) fn push(&mut self, base: i64, last: i64, max_timestamp: i64, position: u64, data: Bytes) -> usize {
        assert!(base <= last, "batch {base}..={last}");
        assert!(self.batches.back().is_none_or(|b| b.last + 1 == base), "batch {base} after {:?}", self.batches.back());
        let len = u32::try_from(data.len()).expect("a batch is smaller than 4 GiB: its length is an i32");
        let (at, added) = if data.len() >= OWNED_BYTES_MIN {
            self.runs.push_back(Run { last, batches: 0, cached: false, data: RunData::Owned(data) });
            (0, len as usize)
        } else {
            self.copy_into_chunk(&data)
        };
        let run = self.first_run + self.runs.len() as u64 - 1;
        let holder = self.runs.back_mut().expect("just made or found");
        holder.last = last;
        holder.batches += 1;
        self.batches.push_back(TailBatch { base, last, max_timestamp, position, len, run, at });
        added
    }

    fn copy_into_chunk(&mut self, data: &[u8]) -> (u32, usize) {
        let fits = matches!(self.runs.back(), Some(Run { data: RunData::Chunk(c), .. }) if c.remaining() >= data.len());
        let mut added = 0;
        if !fits {
            // Double the size each time: a partition with few writes stays small, a busy one has few chunks.
            self.chunk_bytes = (self.chunk_bytes * 2).clamp(CHUNK_BYTES_MIN, CHUNK_BYTES_MAX);
            let capacity = self.chunk_bytes.max(data.len());
            let chunk = AppendBuf::with_capacity(capacity);
            added = capacity;
            self.runs.push_back(Run { last: -1, batches: 0, cached: false, data: RunData::Chunk(chunk) });
        }
        let Some(Run { data: RunData::Chunk(chunk), .. }) = self.runs.back_mut() else {
            unreachable!("the last run is a chunk with room")
        };
        let range = chunk.append(data);
        (range.start as u32, added)
    }

    /// Returns the index of the batch that holds `offset`, or of the first one after it. `None` if `offset` is before
    /// the first batch or the tail is empty.
    pub(super) fn find(&self, offset: i64) -> Option<usize> {
        if offset < self.start()? {
            return None;
        }
        // Commits and most reads ask for one of the last batches. So the search begins at the end, with steps that double
        // until bisection is quicker, and avoids memory that is not in the processor's cache.
        let mut candidates = 0..self.batches.len();
        let mut step = 1_usize;
        while !candidates.is_empty() {
            let probe = candidates.end.saturating_sub(step).max(candidates.start.midpoint(candidates.end));
            if self.batches[probe].last < offset {
                candidates.start = probe + 1;
            } else {
                candidates.end = probe;
            }
            step = step.saturating_mul(2);
        }
        Some(candidates.start)
    }

    /// Gathers whole batches from index `from` on, as long as `take` returns true for the batch and the bytes gathered
    /// so far. Batches that are adjacent in memory become one part.
    pub(super) fn gather(&self, from: usize, mut take: impl FnMut(&TailBatch, usize) -> bool) -> Gathered {
        let mut gathered = Gathered::default();
        let mut open: Option<Span> = None;
        for batch in self.batches.range(from.min(self.batches.len())..) {
            if !take(batch, gathered.bytes) {
                break;
            }
            gathered.bytes += batch.len as usize;
            gathered.batches += 1;
            open = Some(match open {
                Some(span) if span.run == batch.run && span.to == batch.at => Span { to: batch.end_in_run(), ..span },
                other => {
                    gathered.parts.extend(other.map(|piece| self.piece(piece)));
                    batch.span()
                }
            });
        }
        gathered.parts.extend(open.map(|piece| self.piece(piece)));
        gathered
    }

    /// Returns the indexes and the size in bytes of a range of batches: from the one that holds `from`, or the first
    /// one after it, to the last one that ends below `to`. `None` if `from` is before the first batch or the tail is
    /// empty.
    pub(super) fn between(&self, from: i64, to: i64) -> Option<(Range<usize>, usize)> {
        let start = self.find(from)?;
        let mut bytes = 0;
        let whole = self.batches.range(start..).take_while(|b| b.last < to);
        let count = whole.inspect(|b| bytes += b.len as usize).count();
        Some((start..start + count, bytes))
    }

    /// Returns the offset after the batches from offset `from` on that fit into `bytes_max`, and their bytes. Takes at least 1.
    pub(super) fn first_from(&self, from: i64, bytes_max: usize) -> Option<(i64, usize)> {
        let mut bytes = 0;
        let fitting = self.batches.range(self.find(from)?..).take_while(|batch| {
            let fits = bytes == 0 || bytes + batch.len as usize <= bytes_max;
            bytes += if fits { batch.len as usize } else { 0 };
            fits
        });
        let end = fitting.last()?.last + 1;
        Some((end, bytes))
    }

    /// Passes the bytes of the batches with these indexes to `put`, in order. Batches that are adjacent in memory are
    /// one piece.
    pub(super) fn pieces(&self, batches: Range<usize>, mut put: impl FnMut(&[u8])) {
        let mut open: Option<Span> = None;
        for batch in self.batches.range(batches) {
            open = Some(match open {
                Some(span) if span.run == batch.run && span.to == batch.at => Span { to: batch.end_in_run(), ..span },
                other => {
                    other.into_iter().for_each(|piece| put(self.bytes_of(piece)));
                    batch.span()
                }
            });
        }
        open.into_iter().for_each(|piece| put(self.bytes_of(piece)));
    }

    fn bytes_of(&self, Span { run, from, to }: Span) -> &[u8] {
        let range = from as usize..to as usize;
        match &self.runs[(run - self.first_run) as usize].data {
            RunData::Chunk(chunk) => &chunk.written()[range],
            RunData::Owned(bytes) => &bytes[range],
        }
    }

    fn piece(&self, Span { run, from, to }: Span) -> Bytes {
        self.runs[(run - self.first_run) as usize].slice(from, to)
    }

    /// Returns the `count` bytes of the segment right before batch `index`, if they are in the tail.
    pub(super) fn bytes_before(&self, index: usize, count: usize) -> Option<Vec<Bytes>> {
        let mut parts = Vec::new();
        let mut at = index;
        let mut missing = count;
        let mut position = self.batches.get(index)?.position;
        while missing > 0 {
            at = at.checked_sub(1)?;
            let batch = &self.batches[at];
            if batch.end_position() != position {
                return None;
            }
            let take = missing.min(batch.len as usize) as u32;
            parts.push(self.piece(Span { from: batch.end_in_run() - take, ..batch.span() }));
            missing -= take as usize;
            position = batch.position;
        }
        parts.reverse();
        Some(parts)
    }

    /// Drops the batches from `offset` on, including one that holds it. Returns the number of bytes freed.
    pub(super) fn truncate(&mut self, offset: i64) -> usize {
        let mut freed = 0;
        while let Some(batch) = self.batches.back().filter(|b| b.last >= offset) {
            let run = (batch.run - self.first_run) as usize;
            assert!(run + 1 == self.runs.len(), "the last batch is in the last run");
            let holder = &mut self.runs[run];
            holder.batches -= 1;
            holder.last = batch.base - 1;
            self.batches.pop_back();
            if holder.batches == 0 {
                freed += self.runs.pop_back().expect("just used").memory();
            }
        }
        freed
    }

    /// Returns the runs that the store must add to its list of evictable runs once everything below `to` is flushed
    /// and committed: those with batches in `from..to` that end below `to` and are not in the list yet.
    pub(super) fn newly_cached(&mut self, from: i64, to: i64) -> Vec<RunRef> {
        let mut found: Vec<RunRef> = Vec::new();
        let start = self.batches.partition_point(|b| b.last < from);
        let mut flushed = 0;
        for batch in self.batches.range(start..).take_while(|b| b.last < to) {
            flushed += batch.len as usize;
            let run = &mut self.runs[(batch.run - self.first_run) as usize];
            if run.last < to && !run.cached {
                run.cached = true;
                found.push(RunRef { run: batch.run, memory: run.memory(), batches: run.batches });
            }
        }
        // With thousands of partitions, each gets few bytes between two flushes. Smaller chunks keep the unused part of
        // the last one small in proportion.
        if flushed > 0 {
            self.chunk_bytes = self.chunk_bytes.min(flushed / 8);
        }
        found
    }

    /// Removes the batches that end before `offset`, because they were replaced on disk. Returns the runs that held
    /// nothing else.
    pub(super) fn forget_before(&mut self, offset: i64) -> RemovedRuns {
        let gone = self.batches.partition_point(|b| b.last < offset);
        let end = self.first_run + self.runs.len() as u64;
        let first_run = self.batches.get(gone).map_or(end, |b| b.run);
        // The first run that stays may hold some of the removed batches, too.
        let shared = self.batches.range(..gone).rev().take_while(|b| b.run == first_run).count();
        self.batches.drain(..gone);
        let removed = self.runs.drain(..(first_run - self.first_run) as usize).collect();
        self.first_run = first_run;
        if let Some(first) = self.runs.front_mut() {
            first.batches -= shared;
            assert!(first.batches > 0, "each run holds a batch");
        }
        RemovedRuns(removed)
    }

    /// Returns all runs of a tail that is not used any more.
    pub(super) fn into_runs(self) -> RemovedRuns {
        RemovedRuns(self.runs)
    }

    /// Evicts runs from the front up to number `run`, as long as all their batches are below `flushed`. Returns the
    /// number of bytes freed.
    pub(super) fn evict(&mut self, run: u64, flushed: i64) -> usize {
        let mut freed = 0;
        while self.first_run <= run {
            let Some(front) = self.runs.front_mut() else { break };
            if front.last >= flushed {
                // The run grew since it was listed. The next flush lists it again.
                front.cached = false;
                break;
            }
            for _ in 0..front.batches {
                let batch = self.batches.pop_front().expect("a run's batches are resident");
                assert_eq!(batch.run, self.first_run, "batches and runs go in step");
            }
            freed += front.memory();
            self.runs.pop_front();
            self.first_run += 1;
        }
        if self.runs.is_empty() {
            // Most partitions are idle from here on.
            self.batches = VecDeque::new();
            self.runs = VecDeque::new();
            self.chunk_bytes = 0;
        }
        freed
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn tail(sizes: &[usize]) -> Tail {
        let mut tail = Tail::default();
        let mut position = 0;
        for (i, size) in sizes.iter().enumerate() {
            let base = i as i64 * 10;
            tail.push(base, base + 9, 0, position, Bytes::from(vec![i as u8; *size]));
            position += *size as u64;
        }
        tail
    }

    fn joined(parts: &[Bytes]) -> Vec<u8> {
        parts.concat()
    }

    #[test]
    fn small_neighbours_come_out_as_one_slice() {
        let tail = tail(&[100, 200, 300]);
        let all = tail.gather(0, |_, _| true);
        assert_eq!((all.parts.len(), all.bytes, all.batches), (1, 600, 3));
        assert_eq!(joined(&all.parts), [vec![0; 100], vec![1; 200], vec![2; 300]].concat());
    }

    #[test]
    fn large_batches_keep_their_buffer() {
        let tail = tail(&[100, 20_000, 100]);
        let all = tail.gather(0, |_, _| true);
        assert_eq!(all.parts.len(), 3);
        assert_eq!(all.bytes, 20_200);
        assert_eq!(tail.gather(1, |b, taken| taken + b.len as usize <= 20_000).batches, 1);
    }

    #[test]
    fn find_gives_the_holder() {
        let tail = tail(&[100, 100]);
        assert_eq!(tail.find(0), Some(0));
        assert_eq!(tail.find(9), Some(0));
        assert_eq!(tail.find(10), Some(1));
        assert_eq!(tail.find(20), Some(2));
        assert_eq!(tail.find(-1), None);
    }

    #[test]
    fn all_ways_to_find_agree() {
        let tail = tail(&[100; 9]);
        for offset in -1..95 {
            let plain = tail.batches.iter().position(|b| b.last >= offset).or(Some(9)).filter(|_| offset >= 0);
            assert_eq!(tail.find(offset), plain, "offset {offset}");
        }
    }

    #[test]
    fn pieces_are_what_gather_gives() {
        let tail = tail(&[100, 200, 20_000, 300, 400]);
        for (from, to) in [(0, 50), (0, 15), (10, 40), (20, 30), (30, 50), (41, 50), (45, 45)] {
            let (range, bytes) = tail.between(from, to).expect("resident");
            let mut pieces = Vec::new();
            tail.pieces(range.clone(), |piece| pieces.push(piece.to_vec()));
            let gathered = tail.gather(range.start, |b, _| b.last < to);
            assert_eq!((pieces.concat(), bytes), (joined(&gathered.parts), gathered.bytes), "{from}..{to}");
            assert_eq!(pieces.len(), gathered.parts.len(), "{from}..{to}: neighbours come in one piece");
        }
        assert_eq!(tail.between(-1, 50), None);
    }

    #[test]
    fn bytes_before_crosses_runs() {
        let tail = tail(&[100, 20_000, 100]);
        assert_eq!(joined(&tail.bytes_before(2, 20_050).expect("resident")), [vec![0; 50], vec![1; 20_000]].concat());
        assert_eq!(tail.bytes_before(1, 101), None);
        assert_eq!(tail.bytes_before(0, 0).map(|p| p.len()), Some(0));
    }

    #[test]
    fn truncate_and_push_again() {
        let mut tail = tail(&[100, 100, 20_000]);
        assert_eq!(tail.truncate(15), 20_000);
        assert_eq!(tail.last().map(|b| b.last), Some(9));
        tail.push(10, 10, 0, 100, Bytes::from_static(b"xy"));
        assert_eq!(joined(&tail.gather(1, |_, _| true).parts), b"xy");
        assert_eq!(tail.truncate(0), CHUNK_BYTES_MIN);
        assert_eq!((tail.len(), tail.memory()), (0, 0));
    }

    #[test]
    fn forgetting_keeps_what_follows() {
        let mut tail = tail(&[100, 100, 20_000, 100]);
        let runs = tail.newly_cached(0, 40);
        assert_eq!(tail.forget_before(10).len(), 0, "the first run holds another batch");
        assert_eq!((tail.start(), tail.runs.len(), tail.runs[0].batches), (Some(10), 3, 1));
        let mut removed = tail.forget_before(30);
        assert_eq!((tail.start(), tail.runs.len(), removed.len()), (Some(30), 1, 2));
        assert_eq!((removed.free_some(1), removed.free_some(5), removed.len()), (CHUNK_BYTES_MIN, 20_000, 0));
        assert_eq!(tail.evict(runs[1].run, 40), 0, "it went before");
        assert!(tail.evict(runs[2].run, 40) > 0);
        assert_eq!(tail.len(), 0);
        tail.push(40, 49, 0, 20_300, Bytes::from_static(b"z"));
        assert_eq!(tail.forget_before(50).len(), 1, "nothing is left");
        tail.push(50, 50, 0, 20_301, Bytes::from_static(b"y"));
        assert_eq!(joined(&tail.gather(0, |_, _| true).parts), b"y");
    }

    #[test]
    fn evict_stops_at_what_is_not_flushed() {
        let mut tail = tail(&[20_000, 20_000, 100, 100]);
        let runs = tail.newly_cached(0, 30);
        assert_eq!(runs.iter().map(|r| r.run).collect::<Vec<_>>(), [0, 1], "the third run holds an unflushed batch");
        assert_eq!(tail.evict(0, 30), 20_000);
        assert_eq!(tail.start(), Some(10));
        assert_eq!(tail.evict(2, 30), 20_000, "run 2 ends at 40");
        assert_eq!(tail.start(), Some(20));
        assert_eq!(tail.newly_cached(20, 40).len(), 1);
        assert_eq!(tail.newly_cached(20, 40).len(), 0, "listed once");
        assert!(tail.evict(2, 40) > 0);
        assert_eq!(tail.len(), 0);
        tail.push(40, 40, 0, 40_200, Bytes::from_static(b"z"));
        assert_eq!(tail.start(), Some(40));
    }
}
