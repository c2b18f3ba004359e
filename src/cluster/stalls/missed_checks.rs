//! Core 0 checks the cores of its node, so it cannot report that it has stopped itself. The other cores notice that the checks
//! stay away, and tell their followers, who report the leader.

use super::Thresholds;
use std::time::Duration;

/// For how long a core has not been checked. Times are those of the node's monotonic clock.
#[derive(Clone, Copy, Debug)]
pub struct MissedChecks {
    thresholds: Thresholds,
    /// The time of the last check.
    checked: Option<Duration>,
    /// The time of the last check or look; `None` before the first of either.
    last: Option<Duration>,
    missed: Duration,
    /// The last check has ended a pause.
    has_resumed: bool,
}

impl MissedChecks {
    /// Creates the state before the first check.
    pub const fn new(thresholds: Thresholds) -> Self {
        Self { thresholds, checked: None, last: None, missed: Duration::ZERO, has_resumed: false }
    }

    /// Notes a check. Returns true if it ends a pause of the checking core, or follows the one that did: other nodes that have
    /// paused too may resume a moment later, and what they said before may still be on its way.
    pub fn checked(&mut self, now: Duration) -> bool {
        (self.last, self.missed) = (Some(now), Duration::ZERO);
        let ends_pause =
            self.checked.replace(now).is_some_and(|before| now.saturating_sub(before) > self.thresholds.silent());
        std::mem::replace(&mut self.has_resumed, ends_pause) || ends_pause
    }

    /// Returns true if the last look found that the checking core has stopped.
    pub fn has_stopped(&self) -> bool {
        self.missed >= self.thresholds.stopped() + self.thresholds.check_interval()
    }

    /// Returns true if the checking core has stopped. One long gap between 2 looks is no proof: the whole process may have paused.
    /// Checks must be due from the first look on, because the checking core may stop before its first check.
    pub fn look(&mut self, now: Duration) -> bool {
        if let Some(last) = self.last.replace(now) {
            self.missed += now.saturating_sub(last).min(self.thresholds.stopped() / 2);
        }
        self.has_stopped()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_checks_that_stay_away_while_this_core_runs_count() {
        let (mut checks, ms) = (MissedChecks::new(Thresholds::from_millis(250)), Duration::from_millis);
        assert_eq!(
            [3000, 3500, 4000, 4200].map(|at| checks.look(ms(at))),
            [false, false, false, true],
            "no first check"
        );
        assert!(!checks.checked(ms(5000)));
        assert_eq!([5200, 60_000, 60_200].map(|at| checks.look(ms(at))), [false; 3], "a pause between 2 checks");
        checks.checked(ms(60_200));
        assert_eq!([60_700, 61_200, 61_399, 61_400].map(|at| checks.look(ms(at))), [false, false, false, true]);
        assert_eq!([61_500, 61_550, 61_590].map(|at| checks.checked(ms(at))), [true, true, false]);
        assert!(!checks.look(ms(61_600)));
    }
}
