//! A cache of pieces of segments that were read from the device or are being read, for readers that need them a little
//! later.

use crate::types::ReadError;
use bytes::Bytes;
use coreline_formats::id_map::IdMap;
use coreline_io::Monotonic;
use coreline_io::sync::{Notify, Semaphore};
use std::cell::{Cell, OnceCell, RefCell};
use std::collections::{HashMap, VecDeque};
use std::hash::{BuildHasherDefault, DefaultHasher};
use std::rc::Rc;

/// Pieces begin at multiples of this size, and none is longer.
pub(super) const PIECE_BYTES: u64 = 256 << 10;
/// Maximum bytes of pieces that are cached or being read. Pieces that readers still use may exceed it.
const KEPT_BYTES_MAX: usize = 8 << 20;
/// The part of [`KEPT_BYTES_MAX`] that may hold pieces which were read ahead and which no reader has requested yet.
const AHEAD_BYTES_MAX: usize = KEPT_BYTES_MAX * 3 / 4;

/// A piece of a segment.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(super) struct Piece {
    /// Generation of the log, unique in the store.
    pub(super) generation: u64,
    /// The segment's base offset.
    pub(super) segment: i64,
    pub(super) at: u64,
    pub(super) len: usize,
}

/// The read of a piece, under way or done.
#[derive(Debug, Default)]
pub(super) struct PieceRead {
    pub(super) result: OnceCell<Result<Bytes, ReadError>>,
    pub(super) done: Notify,
    /// The piece was read ahead, and no reader has requested it yet.
    pub(super) ahead: Cell<bool>,
}

/// The cached pieces of a shard's store.
#[derive(Debug, Default)]
pub(super) struct SharedReads {
    pub(super) pieces: RefCell<HashMap<Piece, Rc<PieceRead>, BuildHasherDefault<DefaultHasher>>>,
    /// The same pieces in the order of their reads, oldest first.
    pub(super) order: RefCell<VecDeque<Piece>>,
    pub(super) bytes: Cell<usize>,
    pub(super) ahead_bytes: Cell<usize>,
    pub(super) ahead_max: AheadMax,
    /// Lets one read at a time run while the journal is in use.
    pub(super) beside_journal: BesideJournal,
    /// When the log last told of a partition that it cannot be read.
    pub(super) failures_logged: RefCell<IdMap<Monotonic>>,
}

/// How many bytes of pieces may be read ahead, and not requested yet. Where many readers take turns, pieces have to
/// free space before their reader comes back, and are read twice. So each one that was wasted halves the limit, and
/// each one that was of use raises it.
#[derive(Debug)]
pub(super) struct AheadMax(Cell<usize>);

impl Default for AheadMax {
    fn default() -> Self {
        Self(Cell::new(AHEAD_BYTES_MAX))
    }
}

impl AheadMax {
    pub(super) fn get(&self) -> usize {
        self.0.get()
    }

    pub(super) fn was_used(&self, piece: &Piece) {
        self.0.set((self.0.get() + piece.len).min(AHEAD_BYTES_MAX));
    }

    fn was_wasted(&self) {
        // One piece stays, to find out when readers need them again.
        self.0.set((self.0.get() / 2).max(PIECE_BYTES as usize));
    }
}

#[derive(Debug)]
pub(super) struct BesideJournal(pub(super) Rc<Semaphore>);

impl Default for BesideJournal {
    fn default() -> Self {
        Self(Semaphore::new(1))
    }
}

impl SharedReads {
    /// Returns true if no piece is being read.
    #[cfg(test)]
    pub(super) fn are_done(&self) -> bool {
        self.pieces.borrow().values().all(|read| read.result.get().is_some())
    }

    pub(super) fn insert(&self, piece: Piece, read: Rc<PieceRead>) {
        self.pieces.borrow_mut().insert(piece, read);
        self.order.borrow_mut().push_back(piece);
        self.bytes.set(self.bytes.get() + piece.len);
        while self.bytes.get() > KEPT_BYTES_MAX && self.order.borrow().len() > 1 {
            let Some(oldest) = self.order.borrow_mut().pop_front() else { return };
            self.forget(&oldest);
        }
    }

    fn forget(&self, piece: &Piece) {
        if let Some(read) = self.pieces.borrow_mut().remove(piece) {
            self.bytes.set(self.bytes.get() - piece.len);
            if self.wanted(piece, &read) {
                self.ahead_max.was_wasted();
            }
        }
    }

    /// Forgets a read that failed, so that the next reader tries again. Its place in the order goes, too: readers may try
    /// for days.
    pub(super) fn failed(&self, piece: &Piece) {
        self.order.borrow_mut().retain(|other| other != piece);
        self.forget(piece);
    }

    /// Forgets all pieces of a segment, so that the next readers get them from the device.
    pub(super) fn forget_segment(&self, generation: u64, segment: i64) {
        let is_of = |piece: &Piece| (piece.generation, piece.segment) == (generation, segment);
        let pieces: Vec<Piece> = self.order.borrow().iter().copied().filter(is_of).collect();
        pieces.iter().for_each(|piece| self.failed(piece));
    }

    /// Stops counting a piece as read ahead. Returns false if it was not counted as such.
    pub(super) fn wanted(&self, piece: &Piece, read: &PieceRead) -> bool {
        let ahead = read.ahead.replace(false);
        if ahead {
            self.ahead_bytes.set(self.ahead_bytes.get() - piece.len);
        }
        ahead
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn failed_reads_leave_nothing_behind() {
        let reads = SharedReads::default();
        let piece = |at| Piece { generation: 1, segment: 0, at, len: 10 };
        reads.insert(piece(0), Rc::default());
        for _ in 0..3 {
            reads.insert(piece(1), Rc::default());
            reads.failed(&piece(1));
        }
        let kept = (reads.pieces.borrow().len(), reads.order.borrow().len(), reads.bytes.get());
        assert_eq!(kept, (1, 1, 10));
    }
}
