//! Tells light clients from heavy ones, by what a connection has produced lately.

use std::time::Duration;

/// A larger request is never light.
pub const LIGHT_REQUEST_BYTES: usize = 64 << 10;
/// A connection that produces more than this is heavy.
pub const LIGHT_BYTES_PER_SECOND: u64 = 8 << 20;
/// A light client may be this far ahead of that rate: after a delay, it sends its backlog at once.
const BURST: Duration = Duration::from_millis(50);
/// A connection is light again at most this long after it has slowed down.
const MEMORY: Duration = Duration::from_secs(1);

/// A leaky bucket: the time at which a rate has paid for all bytes so far. Times are since any fixed start.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Bucket {
    paid_at: Duration,
}

impl Bucket {
    /// Adds bytes, and returns how far the sender is ahead of the rate. Anything beyond 1 s is forgotten.
    pub fn add(&mut self, now: Duration, bytes: usize, bytes_per_second: u64) -> Duration {
        let price = Duration::from_nanos((bytes as u64).saturating_mul(1_000_000_000) / bytes_per_second);
        let ahead = (self.paid_at.saturating_sub(now) + price).min(MEMORY);
        self.paid_at = now + ahead;
        ahead
    }
}

/// The recent Produce requests of one connection.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct LoadMeter(Bucket);

impl LoadMeter {
    /// Counts a request. Returns true if it is that of a light client.
    pub fn is_light(&mut self, now: Duration, bytes: usize) -> bool {
        self.0.add(now, bytes, LIGHT_BYTES_PER_SECOND) <= BURST && bytes <= LIGHT_REQUEST_BYTES
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns the share of light requests in 2 seconds.
    fn light_share(meter: &mut LoadMeter, from: u64, bytes: usize, per_second: u32) -> f64 {
        let at = |n| Duration::from_secs(from) + Duration::from_secs(1) * n / per_second;
        let light = (0..2 * per_second).filter(|n| meter.is_light(at(*n), bytes)).count();
        light as f64 / f64::from(2 * per_second)
    }

    #[test]
    fn large_requests_and_high_rates_are_heavy() {
        let share = |bytes, per_second| light_share(&mut LoadMeter::default(), 0, bytes, per_second);
        assert_eq!(share(1_100, 5_000), 1.0);
        assert_eq!(share(LIGHT_REQUEST_BYTES, 100), 1.0);
        assert_eq!(share(LIGHT_REQUEST_BYTES + 1, 1), 0.0);
        assert!(share(16 << 10, 5_000) < 0.01);
    }

    #[test]
    fn a_client_that_slows_down_is_light_again() {
        let mut meter = LoadMeter::default();
        light_share(&mut meter, 0, 1 << 20, 1_000);
        assert!(light_share(&mut meter, 2, 100, 100) < 0.6);
        assert_eq!(light_share(&mut meter, 4, 100, 100), 1.0);
    }
}
