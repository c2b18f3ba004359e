//! The longest duration that was measured in the last 5 to 10 seconds.

use std::time::Duration;

/// The length of each of the two windows, in seconds.
const WINDOW_SECONDS: u64 = 5;
/// No measurement counts for longer.
pub(super) const COUNTS_FOR_MAX: Duration = Duration::from_secs(2 * WINDOW_SECONDS);

/// See the [module](self).
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct Slowest {
    /// The number of the window that `current` belongs to.
    window: u64,
    current: Duration,
    previous: Duration,
}

impl Slowest {
    pub(super) fn record(&mut self, took: Duration, now: Duration) {
        *self = self.at(now);
        self.current = self.current.max(took);
    }

    pub(super) fn get(self, now: Duration) -> Duration {
        let Self { current, previous, .. } = self.at(now);
        current.max(previous)
    }

    fn at(self, now: Duration) -> Self {
        let window = now.as_secs() / WINDOW_SECONDS;
        match window.saturating_sub(self.window) {
            0 => self,
            1 => Self { window, current: Duration::ZERO, previous: self.current },
            _ => Self { window, ..Self::default() },
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::stalls::ms;

    #[test]
    fn a_measurement_counts_for_5_to_10_seconds() {
        let mut slowest = Slowest::default();
        slowest.record(ms(300), ms(4_000));
        slowest.record(ms(20), ms(6_000));
        let seen = [6_000, 9_999, 10_000, 15_000].map(|now| slowest.get(ms(now)));
        assert_eq!(seen, [ms(300), ms(300), ms(20), ms(0)]);
    }
}
