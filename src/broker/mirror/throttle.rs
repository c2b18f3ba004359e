//! One shard's share of the throttle of a mirror, and what it needs of it.

use coreline_io::Monotonic;
use coreline_mirror::pace::UNLIMITED;
use std::cell::Cell;
use std::time::Duration;

/// All rates are in bytes per second. Invariant: `rate` is 0 exactly if `even` is.
#[derive(Debug, Default)]
pub(super) struct Throttle {
    /// The share by the number of partitions; 0 if there is no throttle, or nothing to copy.
    even: Cell<u64>,
    rate: Cell<u64>,
    next_fetch: Cell<Monotonic>,
    demand: Cell<u64>,
    /// The bytes that were copied until the last measurement, and its time.
    measured: Cell<(u64, Monotonic)>,
}

impl Throttle {
    /// Returns the limit; 0 for none.
    pub(super) fn rate(&self) -> u64 {
        self.rate.get()
    }

    /// Returns the time before which no fetch is allowed.
    pub(super) fn next_fetch(&self) -> Monotonic {
        self.next_fetch.get()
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
        let owed = self.next_fetch.get().since(now).as_secs_f64() * self.rate.replace(rate) as f64;
        self.next_fetch.set(Monotonic::default());
        self.spend(owed as u64, now);
    }

    /// Counts the bytes of the response to a fetch that was sent at this time.
    pub(super) fn spend(&self, bytes: u64, sent: Monotonic) {
        if self.rate.get() > 0 && bytes > 0 {
            let time = Duration::try_from_secs_f64(bytes as f64 / self.rate.get() as f64).unwrap_or(Duration::MAX);
            self.next_fetch.set(self.next_fetch.get().max(sent).plus(time));
        }
    }

    /// Derives the demand from the total of the bytes that the shard has copied.
    pub(super) fn measure(&self, copied: u64, has_backlog: bool, now: Monotonic) {
        let (before, since) = self.measured.replace((copied, now));
        let used = (copied - before) as f64 / now.since(since).as_secs_f64().max(0.001);
        let owes = self.next_fetch.get().since(now) > Duration::from_secs(1);
        let is_limited = has_backlog || owes || used > 0.75 * self.rate.get() as f64;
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
        assert_eq!((throttle.rate(), throttle.demand(), throttle.next_fetch()), (0, 0, at(0)));
    }
}
