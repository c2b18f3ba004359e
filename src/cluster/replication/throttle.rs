//! Limits the bytes per second that a core sends or takes in.

use std::time::Duration;

/// The longest time to wait before the throttle is asked again: the rate may have changed.
const WAIT_MAX: Duration = Duration::from_secs(1);

/// Bytes pass in pieces of any size. After each one, nothing may pass for as long as the rate gives it.
#[derive(Clone, Copy, Debug)]
pub struct Throttle {
    /// Bytes per second.
    rate: u64,
    /// Bytes that have passed ahead of their time.
    ahead: f64,
    /// When `ahead` was true.
    at: Duration,
}

impl Default for Throttle {
    /// Returns a throttle without a limit.
    fn default() -> Self {
        Self { rate: u64::MAX, ahead: 0.0, at: Duration::ZERO }
    }
}

impl Throttle {
    /// Changes the limit, which holds at once.
    pub fn set_rate(&mut self, bytes_per_second: u64) {
        self.rate = bytes_per_second;
    }

    /// Returns how long to wait before more bytes may pass, or until that is known better.
    pub fn wait(&mut self, now: Duration) -> Duration {
        let rate = self.rate as f64;
        self.ahead = (self.ahead - rate * now.saturating_sub(self.at).as_secs_f64()).max(0.0);
        self.at = now;
        if self.rate == 0 {
            return WAIT_MAX;
        }
        Duration::from_secs_f64((self.ahead / rate).min(WAIT_MAX.as_secs_f64()))
    }

    /// Notes that bytes have passed.
    pub fn passed(&mut self, now: Duration, bytes: u64) {
        self.wait(now);
        self.ahead += bytes as f64;
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    const fn ms(ms: u64) -> Duration {
        Duration::from_millis(ms)
    }

    #[test]
    fn bytes_wait_for_those_before_them() {
        let mut throttle = Throttle::default();
        throttle.passed(ms(0), u64::MAX / 2);
        assert!(throttle.wait(ms(2000)).is_zero(), "there is no limit");
        throttle.set_rate(1000);
        assert!(throttle.wait(ms(10_000)).is_zero(), "time without bytes");
        throttle.passed(ms(10_000), 500);
        assert_eq!([10_000, 10_400, 10_500].map(|now| throttle.wait(ms(now))), [ms(500), ms(100), ms(0)]);
        throttle.passed(ms(10_500), 100_000);
        assert_eq!(throttle.wait(ms(10_500)), WAIT_MAX);
        throttle.set_rate(1_000_000);
        assert_eq!(throttle.wait(ms(10_500)), ms(100), "another rate holds at once");
        throttle.set_rate(0);
        assert_eq!([20_000, 90_000].map(|now| throttle.wait(ms(now))), [WAIT_MAX; 2], "nothing may pass");
    }

    proptest! {
        #[test]
        fn the_rate_is_kept_and_used(
            rate in 100_000..1_000_000_000_u64,
            pieces in prop::collection::vec((1..2_000_000_u64, 0..50_u64), 1..50),
        ) {
            let mut throttle = Throttle::default();
            throttle.set_rate(rate);
            let (mut now, mut idle, mut passed) = (ms(0), ms(0), 0);
            for (bytes, late) in pieces {
                loop {
                    let wait = throttle.wait(now);
                    if wait.is_zero() {
                        break;
                    }
                    now += wait;
                }
                // Bytes that come later than they may cannot make up for that.
                now += ms(late);
                idle += ms(late);
                throttle.passed(now, bytes);
                passed += bytes;
            }
            while !throttle.wait(now).is_zero() {
                now += throttle.wait(now);
            }
            let least = Duration::from_secs_f64(passed as f64 / rate as f64);
            prop_assert!(now + ms(1) >= least && now <= least + idle + ms(1), "{now:?}, not {least:?} and {idle:?}");
        }
    }
}
