//! How fast a mirror fetches: the size of a fetch that the link can carry, and each shard's share of the throttle.

use coreline_formats::cold::Order;
use std::time::Duration;

/// The least that a fetch asks for.
pub(crate) const FETCH_BYTES_MIN: u64 = 64 << 10;
/// Memory limits a fetch long before this does.
const FETCH_BYTES_MAX: u64 = 1 << 30;
/// How long a response should take.
const RESPONSE_TIME: Duration = Duration::from_secs(2);
const TIMEOUT_MIN: Duration = Duration::from_secs(20);
const TIMEOUT_MAX: Duration = Duration::from_secs(640);

/// The size and the timeout of fetches, fitted to the link. A response that times out is lost as a whole, so fetches begin
/// small. A source sends its first batch whole, so on a slow link the timeout must grow, too.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Pace {
    /// The most bytes to ask for.
    pub bytes: u64,
    /// How long to wait for the response.
    pub timeout: Duration,
}

impl Default for Pace {
    fn default() -> Self {
        Self { bytes: 4 * FETCH_BYTES_MIN, timeout: TIMEOUT_MIN }
    }
}

impl Pace {
    /// Returns the pace after a response with `bytes` of records.
    #[must_use]
    pub(crate) fn after_response(self, bytes: u64, took: Duration) -> Self {
        let carried = (bytes as f64 * RESPONSE_TIME.as_secs_f64() / took.as_secs_f64().max(0.001)) as u64;
        let bytes = match took > RESPONSE_TIME {
            true if bytes > 0 => carried.min(self.bytes),
            // A short burst says little about the link.
            _ => carried.min(bytes.saturating_mul(4)).max(self.bytes),
        };
        let timeout = (self.timeout - self.timeout / 16).max(took.saturating_mul(3));
        Self { bytes: bytes.clamp(FETCH_BYTES_MIN, FETCH_BYTES_MAX), timeout: timeout.clamp(TIMEOUT_MIN, TIMEOUT_MAX) }
    }

    /// Returns the pace after a response that was still arriving when it timed out.
    #[must_use]
    pub(crate) fn after_timeout(self) -> Self {
        Self { bytes: FETCH_BYTES_MIN, timeout: (self.timeout * 2).min(TIMEOUT_MAX) }
    }
}

/// The demand of a shard that would use more than it gets.
pub(crate) const UNLIMITED: u64 = u64::MAX;

/// Divides a throttle among shards by their demands, all in bytes per second. A demand of 0 stands for a shard without
/// partitions. No shard gets more than its demand while another one gets less than its own, except for a small reserve
/// with which an idle shard can begin.
///
/// ```text
/// throttle 1000, demands [0, 1, 100, unlimited, unlimited]   shares [0, 12, 100, 444, 444]
/// ```
pub(crate) fn shares(throttle: u64, demands: &[u64]) -> Vec<u64> {
    let mut order: Vec<usize> = (0..demands.len()).filter(|at| demands[*at] > 0).collect();
    order.order_by_key(|at| demands[*at]);
    let count = order.len().max(1) as u64;
    let (mut shares, mut left) = (vec![0; demands.len()], throttle);
    for (served, at) in (0..).zip(&order) {
        shares[*at] = demands[*at].max(throttle / 20 / count).min(left / (count - served));
        left -= shares[*at];
    }
    order.iter().for_each(|at| shares[*at] += left / count);
    assert!(shares.iter().sum::<u64>() <= throttle, "{shares:?} exceed {throttle}");
    shares
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_throttle_goes_to_the_shards_that_need_it() {
        assert_eq!(shares(1000, &[0, 1, 100, UNLIMITED, UNLIMITED]), [0, 12, 100, 444, 444]);
        assert_eq!(shares(1000, &[100, 0, 300]), [400, 0, 600]);
        assert_eq!(shares(1000, &[900, 800]), [500, 500]);
        assert_eq!(shares(u64::MAX, &[0]), [0]);
    }

    #[test]
    fn fetches_fit_any_link_even_if_one_batch_takes_minutes() {
        // Bytes per second, the size of a batch, and how many responses may be lost.
        for (rate, batch, lost_max) in [(250_000, 50_000, 0), (5000, 1000, 1), (50_000, 8 << 20, 4), (1 << 30, 1000, 0)]
        {
            let (mut pace, mut lost, mut took) = (Pace::default(), 0, Duration::ZERO);
            for _ in 0..30 {
                let bytes = pace.bytes.min(8 << 20).max(batch);
                took = Duration::from_secs_f64(0.5 + bytes as f64 / f64::from(rate));
                lost += u32::from(took > pace.timeout);
                pace = if took > pace.timeout { pace.after_timeout() } else { pace.after_response(bytes, took) };
            }
            assert!(lost <= lost_max && took < pace.timeout, "{rate}: {lost} lost, {pace:?}");
            assert!(pace.bytes >= (rate as u64).min(8 << 20), "{rate}: {pace:?}");
        }
    }
}
