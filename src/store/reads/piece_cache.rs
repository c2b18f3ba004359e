//! Decides which pieces of segments are read, and how long they stay in memory. It does no I/O.
//!
//! ```text
//!                   reader B                      reader A
//! segment  ─ ─ ─ ─ ─[──┴──][─────][─────][─────][───┴─][─────][─────]─ ─ ─ ─
//!             freed          kept for B, if there is room      read ahead for A
//! ```
//! A piece stays while a [reader](super::cursors) is on its way to it. So a single replay takes a few megabytes for each log,
//! and evicts nothing. Readers of one log share the device for as long as their distance fits.
//! Without room, nothing is read ahead and
//! pieces are only as large as requests: no byte is read in vain.
//!
//! Within a generation of a log, the bytes below its flushed end do not change, so a piece never becomes invalid.

use crate::partition::ColdRead;
use crate::reads::cursors::{Cursors, Reach};
use crate::types::ReadError;
use bytes::Bytes;
use coreline_io::sync::Notify;
use coreline_io::{BLOCK, LARGE_READ_BYTES, Monotonic};
use std::cell::{Cell, OnceCell};
use std::collections::{BTreeMap, VecDeque};
use std::ops::Range;
use std::rc::Rc;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};
use std::time::Duration;

/// The most bytes that are read ahead for one reader.
pub(super) const AHEAD_BYTES_MAX: u64 = 8 << 20;
/// From this size on, a piece is worth a huge page.
const LARGE_BYTES_MIN: u64 = 768 << 10;
/// The pieces that were used last stay for readers that have no cursor yet: up to this size, and for this long.
const RECENT_BYTES_MAX: usize = 16 << 20;
const RECENT_FOR: Duration = Duration::from_secs(5);

/// Where a piece begins.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Key {
    /// The generation of the log, which is unique in the store.
    generation: u64,
    segment: i64,
    pub(super) at: u64,
}

impl Key {
    fn new(cold: &ColdRead, at: u64) -> Self {
        Self { generation: cold.generation, segment: cold.segment, at }
    }
}

/// The place and size of a piece.
#[derive(Clone, Copy, Debug)]
pub(super) struct Extent {
    pub(super) key: Key,
    pub(super) len: usize,
    /// The bytes of the log before it.
    log_position: u64,
    /// It is read into a huge page.
    pub(super) is_large: bool,
    /// It has found room, and keeps that until its reader has passed it.
    pub(super) is_admitted: bool,
}

impl Extent {
    pub(super) fn end(&self) -> u64 {
        self.key.at + self.len as u64
    }

    fn memory(&self) -> usize {
        if self.is_large { LARGE_READ_BYTES } else { self.len.next_multiple_of(BLOCK) }
    }
}

/// A piece that is being read, or was.
#[derive(Debug)]
pub(super) struct Piece {
    pub(super) extent: Extent,
    /// When the budget let its read begin.
    pub(super) granted: Cell<Option<Monotonic>>,
    pub(super) result: OnceCell<Result<Bytes, ReadError>>,
    pub(super) done: Notify,
    used: Cell<Monotonic>,
    is_recent: Cell<bool>,
    /// The highest position up to which a reader has got it.
    served: Cell<u64>,
    /// The start and end position of batches that have passed their checksum with the bytes of this piece.
    verified: Cell<(u64, u64)>,
}

impl Piece {
    /// Returns true if the bytes of this piece within a batch are known to be right.
    pub(super) fn has_verified(&self, batch: &Range<u64>) -> bool {
        let (start, end) = self.verified.get();
        start <= batch.start && batch.end <= end
    }

    /// Notes that a batch has passed its checksum, so that other readers need not compute it.
    pub(super) fn note_verified(&self, batch: &Range<u64>) {
        let (start, end) = self.verified.get();
        let touches = start <= batch.end && batch.start <= end;
        self.verified.set(if touches {
            (start.min(batch.start), end.max(batch.end))
        } else {
            (batch.start, batch.end)
        });
    }
}

/// Counts the memory of a piece for as long as the cache or a response has some of its bytes.
#[derive(Debug)]
pub(super) struct Charge {
    held: Arc<AtomicUsize>,
    memory: usize,
    bytes: Bytes,
}

impl Charge {
    pub(super) fn attach(mut self, bytes: Bytes) -> Bytes {
        self.bytes = bytes;
        Bytes::from_owner(self)
    }
}

impl AsRef<[u8]> for Charge {
    fn as_ref(&self) -> &[u8] {
        &self.bytes
    }
}

impl Drop for Charge {
    fn drop(&mut self) {
        self.held.fetch_sub(self.memory, Relaxed);
    }
}

/// The pieces of a store. No two of them overlap.
#[derive(Debug, Default)]
pub(super) struct PieceCache {
    pieces: BTreeMap<Key, Rc<Piece>>,
    pub(super) cursors: Cursors,
    /// The pieces that were used last, oldest first. Some may be gone.
    recent: VecDeque<Extent>,
    recent_bytes: usize,
    held: Arc<AtomicUsize>,
    /// Only the reads that requests wait for may exceed it. These have reserved memory of their own.
    pub(super) limit: usize,
}

impl PieceCache {
    pub(super) fn held(&self) -> usize {
        self.held.load(Relaxed)
    }

    pub(super) fn is_empty(&self) -> bool {
        self.pieces.is_empty() && self.cursors.is_empty()
    }

    /// Returns true if `bytes` more fit into some eighths of the limit. Pieces for distant readers get 6, read-ahead gets 7, and
    /// the next partitions of a fetch get all 8.
    fn has_room(&self, bytes: usize, eighths: usize) -> bool {
        self.held() + bytes <= self.limit / 8 * eighths
    }

    pub(super) fn fits(&self, extent: &Extent) -> bool {
        self.has_room(extent.memory(), 8)
    }

    /// Returns true if pieces in responses take the room that is needed for reading ahead.
    pub(super) fn is_full(&self) -> bool {
        !self.has_room(0, 7)
    }

    fn last_from(&self, cold: &ColdRead, at: u64) -> Option<&Rc<Piece>> {
        self.pieces.range(Key::new(cold, 0)..=Key::new(cold, at)).next_back().map(|(_, piece)| piece)
    }

    /// Returns the piece with the byte at this position.
    pub(super) fn get(&self, cold: &ColdRead, at: u64) -> Option<Rc<Piece>> {
        self.last_from(cold, at).filter(|piece| at < piece.extent.end()).cloned()
    }

    /// Plans a piece for the first bytes of `wanted` that no piece has. With room, it continues to `size` bytes. Only a large
    /// piece can be read in steps, so no other one exceeds the `window`.
    pub(super) fn plan(&self, cold: &ColdRead, wanted: Range<u64>, size: u64, window: usize) -> Option<Extent> {
        let mut from = wanted.start;
        while let Some(piece) = self.get(cold, from).filter(|_| from < wanted.end) {
            from = piece.extent.end();
        }
        if from >= wanted.end.min(cold.end_position) {
            return None;
        }
        let whole_blocks = |bytes: u64| bytes / BLOCK as u64 * BLOCK as u64;
        let block = whole_blocks(from);
        let at = self.last_from(cold, from).map_or(block, |before| before.extent.end().max(block));
        let next = self.pieces.range(Key::new(cold, from)..Key::new(cold, cold.end_position)).next();
        let gap_end = next.map_or(cold.end_position, |(key, _)| key.at);
        let size_max = (self.limit / 8).clamp(BLOCK, LARGE_READ_BYTES);
        let extent = |end: u64, is_admitted| {
            let end = end.next_multiple_of(BLOCK as u64).min(gap_end);
            let is_large = is_admitted && size_max == LARGE_READ_BYTES && end - at >= LARGE_BYTES_MIN;
            let end = match is_large {
                true => gap_end.min(block + LARGE_READ_BYTES as u64),
                false => end.min(block + whole_blocks(window.min(size_max) as u64)),
            };
            let key = Key::new(cold, at);
            let log_position = cold.bytes_before + at;
            Extent { key, len: (end - at) as usize, log_position, is_large, is_admitted }
        };
        let generous = extent(wanted.end.max(block + size), true);
        Some(if self.has_room(generous.memory(), 7) { generous } else { extent(wanted.end, false) })
    }

    fn overlaps(&self, extent: &Extent) -> bool {
        let before_end = Key { at: 0, ..extent.key }..Key { at: extent.end(), ..extent.key };
        self.pieces.range(before_end).next_back().is_some_and(|(_, piece)| extent.key.at < piece.extent.end())
    }

    /// Adds a piece that was just planned.
    pub(super) fn insert(&mut self, extent: Extent, now: Monotonic) -> (Rc<Piece>, Charge) {
        debug_assert!(!self.overlaps(&extent), "{extent:?} overlaps a piece");
        let piece = Rc::new(Piece {
            extent,
            granted: Cell::default(),
            result: OnceCell::new(),
            done: Notify::default(),
            used: Cell::new(now),
            is_recent: Cell::default(),
            served: Cell::default(),
            verified: Cell::default(),
        });
        let replaced = self.pieces.insert(extent.key, Rc::clone(&piece));
        assert!(replaced.is_none() && extent.len > 0, "{extent:?} fills a gap");
        self.held.fetch_add(extent.memory(), Relaxed);
        (piece, Charge { held: Arc::clone(&self.held), memory: extent.memory(), bytes: Bytes::new() })
    }

    /// Notes that a reader has got these bytes. Returns how many of them another one had got before.
    pub(super) fn served(&mut self, cold: &ColdRead, bytes: Range<u64>, now: Monotonic) -> u64 {
        let first = self.get(cold, bytes.start).map_or(bytes.start, |piece| piece.extent.key.at);
        let pieces = self.pieces.range(Key::new(cold, first)..Key::new(cold, bytes.end));
        let mut shared = 0;
        for piece in pieces.map(|(_, piece)| Rc::clone(piece)).collect::<Vec<_>>() {
            let from = bytes.start.max(piece.extent.key.at);
            let to = bytes.end.min(piece.extent.end());
            shared += piece.served.replace(piece.served.get().max(to)).min(to).saturating_sub(from);
            self.used(&piece, now);
        }
        shared
    }

    /// Makes a piece a candidate for eviction, and evicts the oldest candidates that nobody awaits.
    pub(super) fn used(&mut self, piece: &Piece, now: Monotonic) {
        piece.used.set(now);
        if piece.is_recent.replace(true) {
            return;
        }
        while self.recent_bytes + piece.extent.memory() > RECENT_BYTES_MAX.min(self.limit / 4)
            && let Some(oldest) = self.recent.pop_front()
        {
            self.recent_bytes -= oldest.memory();
            match self.pieces.get(&oldest.key) {
                Some(kept) if self.is_awaited(&kept.extent, self.has_room(0, 6), now) => kept.is_recent.set(false),
                _ => self.forget(oldest.key),
            }
        }
        self.recent.push_back(piece.extent);
        self.recent_bytes += piece.extent.memory();
    }

    fn is_awaited(&self, extent: &Extent, has_room: bool, now: Monotonic) -> bool {
        let near = if extent.is_admitted || has_room { AHEAD_BYTES_MAX } else { 0 };
        let active = if has_room { near.max(self.limit as u64) } else { near };
        // Readers that may have left must not take the room of those that are there.
        let reach = Reach { active, new: near, paused: if self.has_room(0, 4) { near } else { 0 } };
        let bytes = extent.log_position..extent.log_position + extent.len as u64;
        self.cursors.await_bytes(extent.key.generation, bytes, reach, now)
    }

    /// Evicts the first piece from `from` on if its readers have left, or if the machine `is_short` of memory. Returns the key to
    /// continue with.
    pub(super) fn expire_next(&mut self, from: Key, is_short: bool, now: Monotonic) -> Option<Key> {
        let (&key, piece) = self.pieces.range(from..).next()?;
        let is_needed = now.since(piece.used.get()) < RECENT_FOR || self.is_awaited(&piece.extent, true, now);
        if piece.result.get().is_some() && (!is_needed || is_short && self.held() > self.limit) {
            self.forget(key);
        }
        Some(Key { at: key.at + 1, ..key })
    }

    /// Removes a piece, so that the next reader gets its bytes from the device.
    pub(super) fn forget(&mut self, key: Key) {
        self.pieces.remove(&key);
    }

    /// Removes all pieces of a segment.
    pub(super) fn forget_segment(&mut self, generation: u64, segment: i64) {
        let key = |at| Key { generation, segment, at };
        self.pieces.extract_if(key(0)..key(u64::MAX), |_, _| true).for_each(drop);
    }

    /// Returns true if no piece is being read.
    #[cfg(test)]
    pub(super) fn is_idle(&self) -> bool {
        self.pieces.values().all(|piece| piece.result.get().is_some())
    }
}
