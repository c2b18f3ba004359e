//! How long a follower stays out of the ISR after a stall. Without a probation, a disk that stalls once a second would
//! rejoin in between and stall producers each time. But the partition has one usable copy less meanwhile, so there is a limit.
//!
//! ```text
//! stalls                  returns
//! at 0 s                  at 5 s
//! at 0, 1 and 2 s         at 7 s
//! every second            at 30 s, if it has all records then; its next removal begins the next 30 s
//! ```

use std::time::Duration;

/// A probation ends after this time without a stall.
const QUIET: Duration = Duration::from_secs(5);
/// After this time, a follower that has all records returns although it still stalls.
const OUT_MAX: Duration = Duration::from_secs(30);

/// See the [module](self).
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct Probation {
    since: Duration,
    until: Duration,
}

impl Probation {
    /// Notes that the follower is stalled at `now`.
    pub(super) fn stalled(&mut self, now: Duration) {
        if !self.lasts(now) {
            self.since = now;
        }
        self.until = now + QUIET;
    }

    /// Notes that the follower is removed from an ISR. A removal from a further partition does not prolong its absence.
    pub(super) fn removed(&mut self, now: Duration) {
        if self.is_served(now) {
            self.since = now;
        }
    }

    pub(super) fn lasts(self, now: Duration) -> bool {
        now < self.until
    }

    /// Returns true if the follower has been out for as long as it may be.
    pub(super) fn is_served(self, now: Duration) -> bool {
        now >= self.since + OUT_MAX
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const fn second(seconds: u64) -> Duration {
        Duration::from_secs(seconds)
    }

    #[test]
    fn it_ends_5_seconds_after_the_last_stall_however_many_came_before() {
        let mut probation = Probation::default();
        let until = |now| {
            probation.stalled(second(now));
            probation.until.as_secs()
        };
        assert_eq!([0, 1, 2, 12, 24, 36].map(until), [5, 6, 7, 17, 29, 41]);
        assert!(!probation.is_served(second(40)));
    }

    #[test]
    fn it_is_served_after_30_seconds_until_the_next_removal() {
        let mut probation = Probation::default();
        let is_served = |now: &u64| {
            probation.stalled(second(*now));
            if [100, 110, 133].contains(now) {
                probation.removed(second(*now));
            }
            probation.is_served(second(*now))
        };
        assert_eq!((100..165).filter(is_served).collect::<Vec<_>>(), [130, 131, 132, 163, 164]);
    }
}
