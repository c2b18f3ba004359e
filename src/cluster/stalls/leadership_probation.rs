//! How long a broker gets no leadership back after a demotion. This may take long, because it costs no copy of any record,
//! whereas each change of a leader interrupts its clients.
//!
//! ```text
//! stalls at      0 s  1 s  2 s        20 s            40 s          1,000 s
//! lasts until              7 s        30 s            60 s          1,005 s
//!                extended             doubled         doubled       forgotten
//! ```

use std::time::Duration;

const FIRST: Duration = Duration::from_secs(5);
const LONGEST: Duration = Duration::from_secs(320);
/// After this time without a stall since the end of a probation, the next one is as short as the first.
const FORGOTTEN_AFTER: Duration = Duration::from_secs(600);

/// See the [module](self).
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct LeadershipProbation {
    /// Zero before the first stall.
    length: Duration,
    until: Duration,
}

impl LeadershipProbation {
    /// Notes that the broker is stalled at `now`.
    pub(super) fn stalled(&mut self, now: Duration) {
        if !self.lasts(now) {
            let is_forgotten = now >= self.until + FORGOTTEN_AFTER;
            self.length = if is_forgotten { FIRST } else { (self.length * 2).clamp(FIRST, LONGEST) };
        }
        self.until = now + self.length;
    }

    pub(super) fn lasts(self, now: Duration) -> bool {
        now < self.until
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn it_is_extended_by_further_stalls_and_doubles_after_each_relapse() {
        let mut probation = LeadershipProbation::default();
        let mut until = |now: u64| {
            probation.stalled(Duration::from_secs(now));
            probation.until.as_secs()
        };
        assert_eq!([0, 1, 2, 20, 40, 1000].map(&mut until), [5, 6, 7, 30, 60, 1005]);
        let lengths = (1..=8).map(|relapse| 1000 + relapse * 400).map(|now| until(now) - now);
        assert_eq!(lengths.collect::<Vec<_>>(), [10, 20, 40, 80, 160, 320, 320, 320]);
    }
}
