//! Where the readers of segments have stopped. A reader that continues there needs no index, and the cursors tell which bytes
//! will be requested next.
//!
//! Readers are anonymous: a read at the offset of a cursor moves that cursor, and any other read adds one.

use coreline_io::Monotonic;
use std::collections::BTreeMap;
use std::ops::Range;
use std::time::Duration;

/// The most cursors of one log. The one that has not moved for the longest time makes room.
const OF_A_LOG_MAX: usize = 256;
/// A reader that has not returned for this long may have left, so only its own read-ahead is kept for it.
const ACTIVE_FOR: Duration = Duration::from_secs(5);
/// The same after its first read. Tools and consoles often look at a few records only.
const NEW_ACTIVE_FOR: Duration = Duration::from_millis(500);
const KEPT_FOR: Duration = Duration::from_secs(60);

/// A boundary between two batches.
#[derive(Clone, Copy, Debug)]
pub(super) struct Boundary {
    /// An offset for which a read begins here.
    pub(super) offset: i64,
    pub(super) position: u64,
    /// The lowest base offset that the batch there may have.
    pub(super) expected: i64,
}

/// The last read of a reader.
#[derive(Clone, Copy, Debug)]
pub(super) struct Cursor {
    pub(super) segment: i64,
    /// A fetch that had no room for the records, or has waited for more, reads from here again.
    pub(super) from: Boundary,
    pub(super) to: Boundary,
    /// The bytes of the log before `to`.
    pub(super) log_position: u64,
    pub(super) moved: Monotonic,
    pub(super) is_first: bool,
}

/// How many bytes ahead of a reader are kept for it.
#[derive(Clone, Copy, Debug)]
pub(super) struct Reach {
    pub(super) active: u64,
    /// It has read only once.
    pub(super) new: u64,
    pub(super) paused: u64,
}

/// The cursors of a store, by the generation of their log. Those of a log are in the order of their last moves.
#[derive(Debug, Default)]
pub(super) struct Cursors(BTreeMap<u64, Vec<Cursor>>);

impl Cursors {
    pub(super) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    fn of(&self, generation: u64) -> impl DoubleEndedIterator<Item = &Cursor> {
        self.0.get(&generation).into_iter().flatten()
    }

    /// Returns the cursor that a read of `offset` continues.
    pub(super) fn at(&self, generation: u64, offset: i64) -> Option<Cursor> {
        self.of(generation).rfind(|cursor| cursor.to.offset == offset).copied()
    }

    /// Returns where a read of `offset` begins in a segment, if that is known.
    pub(super) fn position(&self, generation: u64, segment: i64, offset: i64) -> Option<u64> {
        self.boundary(generation, segment, offset).map(|boundary| boundary.position)
    }

    pub(super) fn boundary(&self, generation: u64, segment: i64, offset: i64) -> Option<Boundary> {
        let mut known = self.of(generation).filter(|c| c.segment == segment).flat_map(|c| [c.from, c.to]);
        known.rfind(|boundary| boundary.offset == offset)
    }

    /// Notes a read.
    pub(super) fn advance(&mut self, generation: u64, read: Cursor) {
        let cursors = self.0.entry(generation).or_insert_with(|| Vec::with_capacity(1));
        // A repeated read leaves two cursors at one offset. The new one stays behind, because it counts for a shorter time.
        let at_offset = (0..cursors.len()).filter(|at| cursors[*at].to.offset == read.from.offset);
        let continued = at_offset.max_by_key(|at| !cursors[*at].is_first);
        if let Some(replaced) = continued.or((cursors.len() == OF_A_LOG_MAX).then_some(0)) {
            cursors.remove(replaced);
        }
        cursors.push(read);
        assert!(cursors.len() <= OF_A_LOG_MAX, "a log has {} cursors", cursors.len());
    }

    /// Returns true if a reader has yet to pass these bytes of a log, and they are within its reach.
    pub(super) fn await_bytes(&self, generation: u64, bytes: Range<u64>, reach: Reach, now: Monotonic) -> bool {
        self.of(generation).filter(|cursor| cursor.log_position < bytes.end).any(|cursor| {
            let reach = match now.since(cursor.moved) {
                pause if pause >= ACTIVE_FOR => reach.paused,
                pause if pause >= NEW_ACTIVE_FOR && cursor.is_first => reach.new,
                _ => reach.active,
            };
            bytes.start.saturating_sub(cursor.log_position) < reach
        })
    }

    /// Forgets the readers that have left the first log from generation `from` on. Returns the generation to continue with.
    pub(super) fn expire_next(&mut self, from: u64, now: Monotonic) -> Option<u64> {
        let (&generation, cursors) = self.0.range_mut(from..).next()?;
        cursors.retain(|cursor| now.since(cursor.moved) < KEPT_FOR);
        if cursors.is_empty() {
            self.0.remove(&generation);
        }
        Some(generation + 1)
    }
}
