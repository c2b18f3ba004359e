//! One shard's share of the throttle of a mirror, and what it needs of it.

use crate::fetch_size_and_throttle::UNLIMITED;
use coreline_io::Monotonic;
use coreline_pacing::rate_limiter::{self, RateLimiter};
use std::cell::Cell;
use std::time::Duration;

/// All rates are in bytes per second. Invariant: `limiter` is unlimited if `even` is 0.
#[derive(Debug, Default)]
pub(super) struct Throttle {
    /// The share by the number of partitions; 0 if there is no throttle, or nothing to copy.
    even: Cell<u64>,
    limiter: RateLimiter,
    demand: Cell<u64>,
    /// The bytes that were copied until the last measurement, and its time.
    measured: Cell<(u64, Monotonic)>,
}

impl Throttle {
    /// Returns the limit.
    pub(super) fn rate(&self) -> u64 {
        self.limiter.rate()
    }

    /// Returns the time before which no fetch is allowed.
    pub(super) fn next_fetch(&self) -> Monotonic {
        Monotonic::default().plus(self.limiter.paid_at())
    }

    pub(super) fn demand(&self) -> u64 {
        if self.even.get() == 0 { 0 } else { self.demand.get().max(1) }
    }

    /// Takes the share by the number of partitions. If that has changed, it holds until the demands are known again.
    pub(super) fn set_even(&self, even: u64, now: Monotonic) {
        if self.even.replace(even) != even {
            self.demand.set(UNLIMITED);
            self.set_share(None, now);
        }
    }

    /// Takes the share by need; `None` if that is unknown. Bytes that are not paid for yet are paid at the new rate.
    pub(super) fn set_share(&self, share: Option<u64>, now: Monotonic) {
        let rate = share.filter(|share| *share > 0 && self.even.get() > 0).unwrap_or(self.even.get());
        self.limiter.set_rate(now.since_start(), if rate == 0 { rate_limiter::UNLIMITED } else { rate });
    }

    /// Counts the bytes of the response to a fetch that was sent at this time.
    pub(super) fn spend(&self, bytes: u64, sent: Monotonic) {
        self.limiter.book(sent.since_start(), bytes);
    }

    /// Derives the demand from the total of the bytes that the shard has copied.
    pub(super) fn measure(&self, copied: u64, has_backlog: bool, now: Monotonic) {
        let (before, since) = self.measured.replace((copied, now));
        let used = (copied - before) as f64 / now.since(since).as_secs_f64().max(0.001);
        let owes = self.next_fetch().since(now) > Duration::from_secs(1);
        let is_limited = has_backlog || owes || used > 0.75 * self.limiter.rate() as f64;
        self.demand.set(if is_limited { UNLIMITED } else { (1.5 * used) as u64 });
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_new_share_forgives_no_bytes() {
        let (throttle, at) = (Throttle::default(), |seconds| Monotonic::default().plus(Duration::from_secs(seconds)));
        throttle.set_even(100, at(0));
        throttle.spend(1000, at(0));
        throttle.set_share(Some(400), at(2));
        assert_eq!(throttle.next_fetch(), at(4));
        throttle.measure(1000, false, at(2));
        assert_eq!(throttle.demand(), UNLIMITED);
        throttle.measure(1200, false, at(4));
        assert_eq!(throttle.demand(), 150);
        throttle.set_even(0, at(3));
        assert_eq!((throttle.rate(), throttle.demand(), throttle.next_fetch()), (rate_limiter::UNLIMITED, 0, at(0)));
    }
}
