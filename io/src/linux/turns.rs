//! Decides how long bulk work may hold a shard's core: large socket transfers and background tasks.
//!
//! A small Produce request needs the core about 6 times, half of them on the [writer thread](super::durable), and each time it can
//! wait for a whole turn. So turns are short while the shard makes small durable writes. Otherwise they are long, which is cheaper.
//!
//! The kernel does not always let the writer thread preempt the executor, despite its priority, and may not look again for 8 ms.
//! So bulk work also pauses briefly while a small write is overdue. It does not call `sched_yield`, which would give a whole
//! time slice to any other process on the core.

use super::clock;
use crate::runtime::{Monotonic, TaskGroup};
use std::cell::Cell;
use std::sync::Arc;
use std::time::Duration;

/// A task that has run for this long without waiting ends its turn, and the sockets are checked before the next one.
const TURN_TIME: Duration = Duration::from_micros(250);
const SHORT_TURN_TIME: Duration = Duration::from_micros(60);
/// After this many bytes of large transfers, about 100 µs of work, other connections get a turn.
const TURN_BYTES: usize = 256 << 10;
/// Smaller sends would not be zero-copy.
pub(super) const SHORT_TURN_BYTES: usize = 64 << 10;
const SMALL_WRITE_BYTES_MAX: usize = 64 << 10;
/// Turns are short for this time after a small write has begun.
const SHORT_FOR: Duration = Duration::from_millis(20);
/// The time from the start of a small write to the first pause, and between pauses. A pause lasts for the kernel's timer slack of
/// 50 µs, so bulk work loses at most 15 % of the core to a slow disk.
const PAUSE_AFTER: Duration = Duration::from_micros(350);

thread_local! {
    /// Those of the shard that runs on this thread, on all its disks.
    static SMALL_WRITES: SmallWrites = SmallWrites::default();
}

#[derive(Default)]
struct SmallWrites {
    short_until: Cell<Option<Monotonic>>,
    next_pause: Cell<Option<Monotonic>>,
    /// Each write has a clone until it is done.
    under_way: Arc<()>,
}

impl SmallWrites {
    fn begin(&self, len: usize, now: Monotonic) -> Option<Arc<()>> {
        (len <= SMALL_WRITE_BYTES_MAX).then(|| {
            self.short_until.set(Some(now.plus(SHORT_FOR)));
            self.next_pause.set(Some(now.plus(PAUSE_AFTER)));
            Arc::clone(&self.under_way)
        })
    }

    fn are_recent(&self, now: Monotonic) -> bool {
        self.short_until.get().is_some_and(|until| now < until)
    }

    /// A write that is no longer recent waits for its disk, and not for the core.
    fn take_pause(&self, now: Monotonic) -> bool {
        let is_awaited = Arc::strong_count(&self.under_way) > 1 && self.are_recent(now);
        let is_due = is_awaited && self.next_pause.get().is_some_and(|due| now >= due);
        if is_due {
            self.next_pause.set(Some(now.plus(PAUSE_AFTER)));
        }
        is_due
    }
}

/// Notes a durable write of this shard. The result must be dropped when the write is done.
pub(super) fn write_begins(len: usize) -> Option<Arc<()>> {
    SMALL_WRITES.with(|writes| writes.begin(len, clock::now()))
}

/// Returns the bytes of large transfers in one turn.
pub(super) fn turn_bytes() -> usize {
    if SMALL_WRITES.with(|writes| writes.are_recent(clock::now())) { SHORT_TURN_BYTES } else { TURN_BYTES }
}

/// Leaves the core to the writer thread for a moment, if a small write is overdue.
pub(super) fn pause_if_due() {
    if SMALL_WRITES.with(|writes| writes.take_pause(clock::now())) {
        std::thread::sleep(Duration::from_micros(1));
    }
}

/// The turn of a task, which is one poll.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) enum Turn {
    #[default]
    Long,
    Short,
}

impl Turn {
    pub(crate) fn of(group: TaskGroup, now: Monotonic) -> Self {
        let is_short = group == TaskGroup::Background && SMALL_WRITES.with(|writes| writes.are_recent(now));
        if is_short { Self::Short } else { Self::Long }
    }

    pub(crate) fn time(self) -> Duration {
        if self == Self::Short { SHORT_TURN_TIME } else { TURN_TIME }
    }

    /// Returns true if the executor must check its sockets and helper threads before the next turn.
    pub(crate) fn end(self, took: Duration) -> bool {
        if self == Self::Short {
            pause_if_due();
        }
        self == Self::Short || took > TURN_TIME
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_background_tasks_get_short_turns_and_only_after_a_small_write() {
        let now = clock::now();
        let write = |len| drop(SMALL_WRITES.with(|writes| writes.begin(len, now)));
        write(SMALL_WRITE_BYTES_MAX + 1);
        assert_eq!((Turn::of(TaskGroup::Background, now), turn_bytes()), (Turn::Long, TURN_BYTES));
        write(SMALL_WRITE_BYTES_MAX);
        assert_eq!(Turn::of(TaskGroup::Background, now), Turn::Short);
        assert_eq!(Turn::of(TaskGroup::Requests, now), Turn::Long);
        assert_eq!(Turn::of(TaskGroup::Background, now.plus(SHORT_FOR)), Turn::Long);
    }

    #[test]
    fn pauses_are_rare_and_end_with_the_write_or_when_its_disk_hangs() {
        let (writes, began) = (SmallWrites::default(), clock::now());
        let pauses =
            |micros| (0..micros).filter(|at| writes.take_pause(began.plus(Duration::from_micros(*at)))).count();
        drop(writes.begin(4096, began));
        assert_eq!(pauses(1000), 0, "the write is done");
        let _hanging = writes.begin(4096, began);
        assert_eq!(pauses(300), 0, "the write is not overdue");
        assert_eq!(pauses(100_000), 57);
    }
}
