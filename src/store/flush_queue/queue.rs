//! The queue of partitions that wait for a flush, how many of them a round takes, and the state of its pace.

use crate::partition::{PIECE_BYTES_MAX, Partition};
use coreline_formats::id_map::walk;
use coreline_formats::ids::PartitionId;
use coreline_io::sync::Notify;
use coreline_io::{BLOCK, Monotonic};
use std::cell::{Cell, RefCell};
use std::collections::VecDeque;
use std::rc::Rc;

/// Maximum partitions in one pass. A lap may hold half a million, and appends wait while their flush is queued.
const PASS_PARTITIONS: usize = 8 << 10;
/// Maximum partitions in one round. A direct write to any of them may have to wait until the round ends.
const ROUND_PARTITIONS: usize = 256;
/// When there is no hurry, a round takes one in this many of the queued partitions.
const GENTLE_PARTS: usize = 16;
/// Limit on the bytes that a thread of the shard writes and syncs at once.
const THREAD_BYTES_MAX: usize = 2 << 20;
/// The same for large direct writes: a piece, with the beginning of its first block and the rest of its last one.
const LARGE_THREAD_BYTES_MAX: usize = PIECE_BYTES_MAX + BLOCK;

/// How far to write a partition's batches to its segments.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Limit {
    /// Up to the committed end.
    Committed,
    /// Up to this offset, exclusive: a direct write of batches that are not committed yet.
    To(i64),
}

/// The partitions that wait for a flush, and the state of the flusher tasks.
#[derive(Debug, Default)]
pub(super) struct FlushQueue {
    pub(super) due: RefCell<VecDeque<Rc<Partition>>>,
    pub(super) wake: Rc<Notify>,

    /// The last partition of the latest pass, if that could not take all.
    end_of_pass: Cell<Option<PartitionId>>,
    /// Number of rounds under way.
    pub(super) rounds: Cell<usize>,
    /// True while the flushers pause after a round that nobody waited for, to leave the device to other I/O.
    pub(super) is_paused: Cell<bool>,
    /// A direct write has a clone while a thread of the shard makes it durable.
    direct_write: Rc<()>,
    /// The same for a second one: the disk's window may have room for several.
    second_direct_write: Rc<()>,
    /// The same for a large one, so that small ones do not wait for it.
    large_direct_write: Rc<()>,
    /// The same for a flush.
    flush: Rc<()>,
    pub(super) pace: FlushPace,
}

/// What flushers have written between group commits, see [`flush_pace`](super::pace).
#[derive(Debug, Default)]
pub(super) struct FlushPace {
    /// Bytes that flushers have written and that the sync of no group commit has covered.
    pub(super) unsynced: Cell<usize>,
    /// What flushers may write beside large group commits: as much as the latest one, and half of what they could write
    /// before it.
    pub(super) beside_large: Cell<usize>,
    /// Unlimited while a group commit is being synced.
    pub(super) holds_until: Cell<Monotonic>,
    /// When the device has last caught up with the flushers, as far as that is known.
    pub(super) caught_up: Cell<Monotonic>,
    /// Number of tasks that wait for the flushers.
    pub(super) waiting: Cell<usize>,
    /// Notified when flushers may write more: a group commit was synced, or a task waits for them.
    pub(super) changed: Notify,
}

impl FlushQueue {
    /// Lets a write of `bytes` up to `limit` use a thread of the shard until the result is dropped, unless another one
    /// of its kind does: the journal needs such a thread, too, and must not wait for large writes. Clients wait for
    /// direct writes, so flushes do not take the threads of these, and large flushes use none.
    pub(super) fn take_thread(&self, limit: Limit, bytes: usize) -> Option<Rc<()>> {
        let turn = match limit {
            Limit::Committed if bytes <= THREAD_BYTES_MAX => &self.flush,
            Limit::To(_) if bytes <= THREAD_BYTES_MAX && self.has_direct_write() => &self.second_direct_write,
            Limit::To(_) if bytes <= THREAD_BYTES_MAX => &self.direct_write,
            Limit::To(_) if bytes <= LARGE_THREAD_BYTES_MAX => &self.large_direct_write,
            _ => return None,
        };
        (Rc::strong_count(turn) == 1).then(|| Rc::clone(turn))
    }

    /// Returns true while a direct write has a thread.
    pub(super) fn has_direct_write(&self) -> bool {
        Rc::strong_count(&self.direct_write) > 1
    }

    /// Returns true if no partition is queued and no round is under way.
    pub(super) fn is_idle(&self) -> bool {
        self.rounds.get() == 0 && self.due.borrow().is_empty()
    }

    /// Chooses the partitions of the next pass. If there are too many for one, each pass continues where the one before
    /// has ended: otherwise the first partitions would be flushed again and again, and the others never.
    pub(super) fn next_pass(&self, after: impl Fn(Option<PartitionId>) -> Option<PartitionId>) -> Vec<PartitionId> {
        let from = self.end_of_pass.get().filter(|end| after(Some(*end)).is_some());
        let pass: Vec<PartitionId> = walk(|last| after(last.or(from))).take(PASS_PARTITIONS).collect();
        self.end_of_pass.set(pass.get(PASS_PARTITIONS - 1).copied());
        pass
    }

    /// Takes the partitions of the next round from the queue. In a hurry, that is half of the queue, so that the other
    /// flushers get a share. Otherwise it is a small part, and nothing while another round is under way or the flushers
    /// pause.
    pub(super) fn next_round(&self, hurry: bool) -> Vec<Rc<Partition>> {
        if !hurry && (self.rounds.get() > 0 || self.is_paused.get()) {
            return Vec::new();
        }
        let mut due = self.due.borrow_mut();
        let parts = if hurry { 2 } else { GENTLE_PARTS };
        let count = due.len().div_ceil(parts).min(ROUND_PARTITIONS);
        due.drain(..count).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use coreline_formats::id_map::IdMap;
    use coreline_formats::ids::PartitionIndex;

    #[test]
    fn passes_take_turns_if_there_are_too_many_partitions_for_one() {
        const PASS: i32 = PASS_PARTITIONS as i32;
        let id = |index| PartitionId { index: PartitionIndex(index), ..PartitionId::default() };
        let queue = FlushQueue::default();
        // Partitions that have records in the journal → those of the next pass
        let table = [
            (0..3, 0..3),
            (0..5, 0..5),
            (0..PASS + 2, 0..PASS),
            (0..PASS + 2, PASS..PASS + 2),
            (0..PASS, 0..PASS),
            (0..PASS, 0..PASS),
        ];
        for (live, expected) in table {
            let live: IdMap<()> = live.map(|index| (id(index), ())).collect();
            let pass = queue.next_pass(|last| live.after(last));
            assert!(pass.into_iter().eq(expected.clone().map(id)), "{expected:?}");
        }
    }

    #[test]
    fn writes_of_different_kinds_can_use_threads_at_the_same_time() {
        let queue = FlushQueue::default();
        let kinds = [
            (Limit::Committed, THREAD_BYTES_MAX),
            (Limit::To(1), THREAD_BYTES_MAX),
            (Limit::To(1), THREAD_BYTES_MAX),
            (Limit::To(1), LARGE_THREAD_BYTES_MAX),
        ];
        let mut taken: Vec<_> = kinds.iter().map(|(limit, bytes)| queue.take_thread(*limit, *bytes)).collect();
        assert!(taken.iter().all(Option::is_some));
        for (at, (limit, bytes)) in kinds.into_iter().enumerate() {
            assert!(queue.take_thread(limit, bytes).is_none(), "{bytes} bytes {limit:?}: all are taken");
            taken[at] = None;
            taken[at] = queue.take_thread(limit, bytes);
            assert!(taken[at].is_some(), "{bytes} bytes {limit:?}: it is free again");
        }
        // These are divided into several writes, or nobody waits for them.
        assert!(queue.take_thread(Limit::To(1), LARGE_THREAD_BYTES_MAX + BLOCK).is_none());
        assert!(queue.take_thread(Limit::Committed, THREAD_BYTES_MAX + BLOCK).is_none());
    }
}
