//! One broker's part in [pacing the balancer's moves](coreline_pacing::move_rate): it counts Produce requests by their latency,
//! and keeps the copies of all its cores to the rate that it is told. Both end by themselves when the balancer falls silent.

use coreline_io::Monotonic;
use coreline_pacing::move_rate::{CLASSES, class_of};
use coreline_pacing::rate_limiter::RateLimiter;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::atomic::{AtomicU32, AtomicU64};
use std::time::Duration;

/// How long a rate is valid.
const VALID_FOR: Duration = Duration::from_secs(10);

/// Shared by the shards of a node. While no move is paced, it is only read.
#[derive(Clone, Debug)]
pub struct MovePace(Arc<Shared>);

#[derive(Debug)]
struct Shared {
    /// When the rate expires, in nanoseconds of the node's clock; 0 if there is none.
    expires: AtomicU64,
    limiter: RateLimiter,
    requests: [AtomicU32; CLASSES],
}

impl Default for MovePace {
    fn default() -> Self {
        let requests = [const { AtomicU32::new(0) }; CLASSES];
        Self(Arc::new(Shared { expires: AtomicU64::new(0), limiter: RateLimiter::default(), requests }))
    }
}

impl MovePace {
    /// Sets the rate, and returns the numbers of requests since the last call. Those from before an expiry are left out.
    pub fn renew(&self, bytes_per_second: u64, now: Monotonic) -> Vec<u32> {
        let is_continued = self.rate(now).is_some();
        self.0.limiter.set_rate(now.since_start(), bytes_per_second);
        self.0.expires.store(now.nanos + VALID_FOR.as_nanos() as u64, Relaxed);
        self.0.requests.iter().map(|count| count.swap(0, Relaxed) * u32::from(is_continued)).collect()
    }

    /// Returns the rate in bytes per second, if there is a valid one.
    pub fn rate(&self, now: Monotonic) -> Option<u64> {
        (now.nanos < self.0.expires.load(Relaxed)).then(|| self.0.limiter.rate())
    }

    /// Returns true if there is a valid rate. Reads the clock only if there ever was one.
    pub fn is_valid(&self, now: impl FnOnce() -> Monotonic) -> bool {
        self.0.expires.load(Relaxed) > 0 && self.rate(now()).is_some()
    }

    /// Counts a Produce request. Reads the clock only while there is a rate.
    pub fn answered(&self, arrived: Monotonic, now: impl FnOnce() -> Monotonic) {
        if self.rate(arrived).is_some() {
            self.0.requests[class_of(now().since(arrived))].fetch_add(1, Relaxed);
        }
    }

    /// Counts copied bytes, and returns how long their connection must rest. Connections take turns.
    pub fn copied(&self, bytes: u64, now: Monotonic) -> Duration {
        self.rate(now).map_or(Duration::ZERO, |_| self.0.limiter.book(now.since_start(), bytes).ends_in.min(VALID_FOR))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const fn at(ms: u64) -> Monotonic {
        Monotonic { nanos: ms * 1_000_000 }
    }

    #[test]
    fn connections_share_the_rate_until_it_expires() {
        let pace = MovePace::default();
        assert_eq!(pace.copied(500, at(0)), Duration::ZERO);
        pace.renew(1000, at(0));
        assert_eq!([0, 0, 3000, 10_000].map(|ms| pace.copied(500, at(ms)).as_millis()), [500, 1000, 500, 0]);
    }

    #[test]
    fn each_request_is_reported_once() {
        let pace = MovePace::default();
        let reported = |ms| pace.renew(0, at(ms)).iter().sum::<u32>();
        pace.answered(at(0), || unreachable!("the clock is not read"));
        assert_eq!(reported(1), 0);
        pace.answered(at(2), || at(3));
        assert_eq!([reported(4), reported(5)], [1, 0]);
        pace.answered(at(6), || at(7));
        assert_eq!(reported(60_000), 0, "it belongs to an earlier run");
    }
}
