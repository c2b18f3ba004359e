//! Deadlines of a coordinator. Extending one, as every heartbeat does, only writes a number: the queue is updated when
//! the old entry is due.

use std::cmp::Reverse;
use std::collections::BinaryHeap;
use std::sync::Arc;

/// The purpose of a deadline.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum TimerKind {
    /// A member's session, or the time to use a new member id.
    Session(Arc<str>),
    /// The time for a member to revoke partitions or tasks.
    Rebalance(Arc<str>),
    /// The join phase of a classic group.
    Join,
    /// The sync phase of a classic group.
    Sync,
    /// The next step of the assignment of a Streams group.
    Assignment,
    /// The next slice of the search for the topics of regular expressions.
    Resolution,
    /// The next search for expired offsets. Belongs to no group.
    OffsetExpiration,
    /// The continuation of a sweep. Belongs to no group.
    Sweep,
}

/// Identifies a deadline.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Timer {
    /// Id of the group.
    pub group: Arc<str>,
    /// The purpose of the deadline.
    pub kind: TimerKind,
}

/// The queue of all deadlines of a coordinator, in monotonic milliseconds.
#[derive(Debug, Default)]
pub struct Timers {
    queue: BinaryHeap<Reverse<(i64, u64, Timer)>>,
    /// Number of the newest entry. It identifies the entry, and orders entries with the same time.
    sequence: u64,
}

/// One deadline, stored with the object it belongs to. Invariant: while it is set, the queue has an entry for it that
/// is not later.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Deadline {
    deadline_ms: Option<i64>,
    /// Time and number of its entry in the queue.
    queued: Option<(i64, u64)>,
}

impl Timers {
    /// Time of the first entry. It may turn out that no deadline is due then.
    pub fn next_deadline(&self) -> Option<i64> {
        self.queue.peek().map(|Reverse((at, ..))| *at)
    }

    /// The next entry whose time has come.
    pub(super) fn peek(&self, now_ms: i64) -> Option<&Timer> {
        self.queue.peek().filter(|Reverse((at, ..))| *at <= now_ms).map(|Reverse((.., timer))| timer)
    }

    /// Removes the next entry whose time has come. [`Deadline::take_due`] tells whether its deadline is due.
    pub fn pop(&mut self, now_ms: i64) -> Option<(Timer, u64)> {
        if self.next_deadline()? > now_ms {
            return None;
        }
        self.queue.pop().map(|Reverse((_, number, timer))| (timer, number))
    }

    /// Number of entries, also of those whose deadline has changed since.
    #[cfg(test)]
    pub(super) fn len(&self) -> usize {
        self.queue.len()
    }

    fn push(&mut self, at: i64, timer: Timer) -> u64 {
        self.sequence += 1;
        self.queue.push(Reverse((at, self.sequence, timer)));
        self.sequence
    }
}

impl Deadline {
    /// Sets the deadline, earlier or later than before. `timer` identifies it, and is only called if the queue needs a
    /// new entry.
    pub(crate) fn set(&mut self, timers: &mut Timers, deadline_ms: i64, timer: impl FnOnce() -> Timer) {
        self.deadline_ms = Some(deadline_ms);
        if self.queued.is_none_or(|(at, _)| at > deadline_ms) {
            self.queued = Some((deadline_ms, timers.push(deadline_ms, timer())));
        }
    }

    /// Unsets the deadline.
    pub(crate) fn clear(&mut self) {
        self.deadline_ms = None;
    }

    /// True if the deadline is set.
    pub(crate) fn is_set(&self) -> bool {
        self.deadline_ms.is_some()
    }

    /// Handles an entry that was removed from the queue. Returns true, and unsets the deadline, if it is due. Returns
    /// false for entries that were replaced by an earlier one, or that belong to an older deadline with the same name.
    pub(crate) fn take_due(&mut self, timers: &mut Timers, now_ms: i64, timer: &Timer, number: u64) -> bool {
        if self.queued.is_none_or(|(_, queued)| queued != number) {
            return false;
        }
        self.queued = None;
        match self.deadline_ms {
            None => false,
            Some(deadline) if deadline > now_ms => {
                self.queued = Some((deadline, timers.push(deadline, timer.clone())));
                false
            }
            Some(_) => {
                self.deadline_ms = None;
                true
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn timer() -> Timer {
        Timer { group: Arc::from("g"), kind: TimerKind::Join }
    }

    /// The times at which the deadline is due, with one call per millisecond.
    fn due_times(timers: &mut Timers, deadline: &mut Deadline, until: i64) -> Vec<i64> {
        let mut times = Vec::new();
        for now in 0..=until {
            while let Some((timer, number)) = timers.pop(now) {
                if deadline.take_due(timers, now, &timer, number) {
                    times.push(now);
                }
            }
        }
        times
    }

    #[test]
    fn a_deadline_is_due_once_at_the_time_last_set() {
        for (deadlines, expected) in [
            (vec![Some(5)], vec![5]),
            (vec![Some(5), Some(9)], vec![9]),
            (vec![Some(9), Some(5)], vec![5]),
            (vec![Some(9), Some(5), Some(7)], vec![7]),
            (vec![Some(5), None], vec![]),
            (vec![Some(5), None, Some(3)], vec![3]),
            (vec![Some(5), None, Some(8)], vec![8]),
        ] {
            let (mut timers, mut deadline) = (Timers::default(), Deadline::default());
            for time in &deadlines {
                match time {
                    Some(at) => deadline.set(&mut timers, *at, timer),
                    None => deadline.clear(),
                }
            }
            assert_eq!(due_times(&mut timers, &mut deadline, 20), expected, "{deadlines:?}");
            assert!(!deadline.is_set());
        }
    }

    #[test]
    fn extending_a_deadline_does_not_grow_the_queue() {
        let (mut timers, mut deadline) = (Timers::default(), Deadline::default());
        for at in 10..10_000 {
            deadline.set(&mut timers, at, timer);
        }
        assert_eq!(timers.queue.len(), 1);
        assert_eq!(due_times(&mut timers, &mut deadline, 10_100), [9999]);
    }

    #[test]
    fn an_entry_of_an_older_deadline_with_the_same_name_is_ignored() {
        let (mut timers, mut old, mut new) = (Timers::default(), Deadline::default(), Deadline::default());
        old.set(&mut timers, 5, timer);
        new.set(&mut timers, 5, timer);
        assert_eq!(due_times(&mut timers, &mut new, 10), [5]);
    }
}
