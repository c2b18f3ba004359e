//! The delay that a node has suffered at least twice in the last minute, from its disks or for lack of a processor.
//!
//! Overload and shared storage delay each node again and again, but seldom all at the same moment. Without this memory, the
//! node whose turn it is would look worse than the others. A single delay does not count: nodes that stall one after the
//! other, as in a rolling snapshot, are not slow alike.

use super::Thresholds;
use std::collections::VecDeque;
use std::time::Duration;

const REMEMBERED_FOR: Duration = Duration::from_secs(60);

#[derive(Clone, Copy, Debug)]
struct Delay {
    ended: Duration,
    length: Duration,
}

/// See the [module](self).
#[derive(Clone, Debug, Default)]
pub(super) struct RecurringDelays(VecDeque<Delay>);

impl RecurringDelays {
    /// Takes the longest delay that has ended since the last check.
    pub(super) fn record(&mut self, length: Duration, thresholds: Thresholds, now: Duration) {
        self.0.retain(|delay| now.saturating_sub(delay.ended) < REMEMBERED_FOR);
        if length < thresholds.slow() {
            return;
        }
        // One stall ends on several cores and disks, which successive checks may see.
        let apart = (length / 2).max(thresholds.slow() * 2);
        match self.0.back_mut().filter(|last| now.saturating_sub(last.ended) <= apart) {
            Some(last) => last.length = last.length.max(length),
            None => self.0.push_back(Delay { ended: now, length }),
        }
    }

    /// Returns the second longest delay; zero if there were fewer than two.
    pub(super) fn get(&self) -> Duration {
        let top_two = |(first, second): (Duration, Duration), delay: &Delay| {
            (first.max(delay.length), second.max(first.min(delay.length)))
        };
        self.0.iter().fold(Default::default(), top_two).1
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::stalls::{DEFAULT, ms};

    #[test]
    fn only_a_delay_that_has_happened_twice_within_a_minute_counts() {
        let mut delays = RecurringDelays::default();
        // The time, the delay that has ended, and the result.
        let steps = [
            (3_000, 3000, 0),
            (3_200, 3100, 0),
            (5_000, 249, 0),
            (6_000, 400, 400),
            (9_000, 900, 900),
            (63_000, 0, 400),
            (66_000, 0, 0),
        ];
        for (now, length, expected) in steps {
            delays.record(ms(length), DEFAULT, ms(now));
            assert_eq!(delays.get(), ms(expected), "at {now} ms");
        }
    }
}
