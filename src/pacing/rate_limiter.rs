//! Keeps transfers to a number of bytes per second.

use std::sync::atomic::AtomicU64;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

/// The rate that does not limit anything. The rate 0 stops all transfers.
pub const UNLIMITED: u64 = u64::MAX;

const NANOS_PER_SECOND: u128 = 1_000_000_000;

/// Transfers of any size take turns: each may begin when the rate has paid for those before it. Idle time earns no credit.
///
/// ```text
/// 1,000 bytes per second    0 ms: book 500 → begins at 0     0 ms: book 500 → begins at 500     3,000 ms: book 500 → begins at 3,000
/// ```
///
/// Times are those since the start of the node. Cores may share a limiter: it takes no lock, and is only read while it is
/// unlimited.
#[derive(Debug)]
pub struct RateLimiter {
    bytes_per_second: AtomicU64,
    /// When all bytes so far are paid for, in nanoseconds.
    paid_at: AtomicU64,
}

/// The time that the rate gives to one transfer.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Turn {
    /// How long it is until the transfer may begin.
    pub begins_in: Duration,
    /// How long it is until the next one may.
    pub ends_in: Duration,
}

fn nanos(time: Duration) -> u64 {
    u64::try_from(time.as_nanos()).unwrap_or(u64::MAX)
}

/// Returns the nanoseconds that a rate needs for an amount in billionths of a byte. Bytes that pass although the rate is 0 stay
/// owed, at the lowest rate that there is.
fn price(nanobytes: u128, rate: u64) -> u64 {
    if rate == UNLIMITED { 0 } else { u64::try_from(nanobytes / u128::from(rate.max(1))).unwrap_or(u64::MAX) }
}

impl Default for RateLimiter {
    fn default() -> Self {
        Self::new(UNLIMITED)
    }
}

impl RateLimiter {
    /// Creates a limiter that nothing is owed to.
    pub const fn new(bytes_per_second: u64) -> Self {
        Self { bytes_per_second: AtomicU64::new(bytes_per_second), paid_at: AtomicU64::new(0) }
    }

    /// Returns the rate in bytes per second.
    pub fn rate(&self) -> u64 {
        self.bytes_per_second.load(Relaxed)
    }

    /// Changes the rate at once. Bytes that are not paid for yet are paid at the new rate.
    pub fn set_rate(&self, now: Duration, bytes_per_second: u64) {
        if self.rate() == bytes_per_second {
            return;
        }
        let (old, now) = (self.bytes_per_second.swap(bytes_per_second, Relaxed), nanos(now));
        let convert = |paid_at: u64| {
            let owed = price(u128::from(paid_at.saturating_sub(now)) * u128::from(old.max(1)), bytes_per_second);
            Some(if owed == 0 { 0 } else { now.saturating_add(owed) })
        };
        _ = self.paid_at.try_update(Relaxed, Relaxed, convert);
    }

    /// Returns when all bytes so far are paid for.
    pub fn paid_at(&self) -> Duration {
        Duration::from_nanos(self.paid_at.load(Relaxed))
    }

    /// Returns how long it is until the next transfer may begin, unless the rate changes; [`Duration::MAX`] if that is 0.
    pub fn wait(&self, now: Duration) -> Duration {
        if self.rate() == 0 { Duration::MAX } else { self.paid_at().saturating_sub(now) }
    }

    /// Counts a transfer, before or after it is made.
    pub fn book(&self, now: Duration, bytes: u64) -> Turn {
        let rate = self.rate();
        let (price, now) = (price(u128::from(bytes) * NANOS_PER_SECOND, rate), nanos(now));
        let add = |paid_at: u64| (price > 0).then(|| paid_at.max(now).saturating_add(price));
        let (Ok(before) | Err(before)) = self.paid_at.try_update(Relaxed, Relaxed, add);
        let begins_in = if rate == 0 { Duration::MAX } else { Duration::from_nanos(before.saturating_sub(now)) };
        Turn { begins_in, ends_in: begins_in.saturating_add(Duration::from_nanos(price)) }
    }

    /// Counts a transfer only if it may begin now. Returns true if so.
    pub fn try_book(&self, now: Duration, bytes: u64) -> bool {
        let rate = self.rate();
        let (price, now) = (price(u128::from(bytes) * NANOS_PER_SECOND, rate), nanos(now));
        let add = |paid_at: u64| (paid_at <= now).then(|| now.saturating_add(price));
        rate == UNLIMITED || rate > 0 && self.paid_at.try_update(Relaxed, Relaxed, add).is_ok()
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
    fn transfers_wait_for_those_before_them() {
        let limiter = RateLimiter::new(1000);
        let turns = [0, 0, 3000].map(|now| limiter.book(ms(now), 500)).map(|turn| (turn.begins_in, turn.ends_in));
        assert_eq!(turns, [(ms(0), ms(500)), (ms(500), ms(1000)), (ms(0), ms(500))]);
        assert_eq!([3000, 3400, 3500].map(|now| limiter.wait(ms(now))), [ms(500), ms(100), ms(0)]);
        assert_eq!([3499, 3500, 3500].map(|now| limiter.try_book(ms(now), 100)), [false, true, false]);
        limiter.book(ms(9000), 0);
        assert_eq!(limiter.paid_at(), ms(3600), "nothing was transferred");
    }

    #[test]
    fn a_new_rate_holds_at_once_and_forgives_nothing() {
        let limiter = RateLimiter::default();
        assert_eq!(limiter.book(ms(0), u64::MAX).ends_in, ms(0));
        limiter.set_rate(ms(0), 1000);
        limiter.book(ms(1000), 101_000);
        limiter.set_rate(ms(2000), 1_000_000);
        assert_eq!(limiter.wait(ms(2000)), ms(100));
        limiter.set_rate(ms(2000), 0);
        assert!(limiter.wait(ms(3000)) == Duration::MAX && !limiter.try_book(ms(3000), 0), "0 stops all transfers");
        assert_eq!(limiter.book(ms(2000), 0).begins_in, Duration::MAX);
        limiter.set_rate(ms(2000), 1000);
        assert_eq!(limiter.wait(ms(2000)), ms(100_000));
        limiter.set_rate(ms(2000), UNLIMITED);
        assert!(limiter.wait(ms(2000)).is_zero() && limiter.try_book(ms(2000), u64::MAX));
    }

    proptest! {
        #[test]
        fn the_rate_is_kept_and_used(
            rate in 100_000..1_000_000_000_u64,
            pieces in prop::collection::vec((1..2_000_000_u64, 0..50_u64), 1..50),
        ) {
            let limiter = RateLimiter::new(rate);
            let (mut now, mut idle, mut passed) = (ms(0), ms(0), 0);
            for (bytes, late) in pieces {
                // Bytes that come later than they may cannot make up for that.
                now += limiter.wait(now) + ms(late);
                idle += ms(late);
                limiter.book(now, bytes);
                passed += bytes;
            }
            now += limiter.wait(now);
            let least = Duration::from_secs_f64(passed as f64 / rate as f64);
            prop_assert!(now + ms(1) >= least && now <= least + idle + ms(1), "{now:?}, not {least:?} and {idle:?}");
        }
    }
}
