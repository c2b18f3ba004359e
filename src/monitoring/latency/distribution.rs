//! The times of a histogram without its empty cells: small enough to be copied, sent to another shard and added up.

use hdrhistogram::{Counter, Histogram};

/// How many requests took which time. Times are in nanoseconds and off by less than 1 %.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Distribution {
    /// Times and their numbers of requests. Times ascend; no number is 0.
    cells: Vec<(u64, u64)>,
    /// The number of all requests.
    count: u64,
    /// The sum of all times.
    sum: u128,
}

impl Distribution {
    /// Adds the times of a histogram.
    pub(super) fn add_histogram<C: Counter>(&mut self, histogram: &Histogram<C>) {
        // An iterator over an empty histogram would visit all its cells.
        if histogram.is_empty() {
            return;
        }
        let before = self.cells.len();
        for cell in histogram.iter_recorded() {
            let (nanos, count) = (cell.value_iterated_to(), cell.count_at_value().as_u64());
            self.cells.push((nanos, count));
            self.count += count;
            self.sum += u128::from(histogram.median_equivalent(nanos)) * u128::from(count);
        }
        self.unite(before);
    }

    /// Adds the times of another distribution.
    pub fn add(&mut self, other: &Self) {
        let before = self.cells.len();
        self.cells.extend_from_slice(&other.cells);
        self.count += other.count;
        self.sum += other.sum;
        self.unite(before);
    }

    /// Restores the order after cells were added from index `before` on.
    fn unite(&mut self, before: usize) {
        if before == 0 {
            return;
        }
        // Both parts are sorted, so this sort only merges them.
        self.cells.sort_by_key(|(nanos, _)| *nanos);
        self.cells.dedup_by(|next, kept| {
            let same = next.0 == kept.0;
            if same {
                kept.1 += next.1;
            }
            same
        });
    }

    /// Returns the number of requests.
    pub fn count(&self) -> u64 {
        self.count
    }

    /// Returns the mean, or 0 without requests.
    pub fn mean(&self) -> u64 {
        let mean = self.sum.checked_div(u128::from(self.count)).unwrap_or(0);
        u64::try_from(mean).unwrap_or(u64::MAX)
    }

    /// Returns the longest time, or 0 without requests.
    pub fn max(&self) -> u64 {
        self.cells.last().map_or(0, |(nanos, _)| *nanos)
    }

    /// Returns the time that the share `quantile` of all requests did not exceed. `instant` requests more, which are
    /// not in the distribution, took no time.
    pub fn quantile(&self, quantile: f64, instant: u64) -> u64 {
        let all = self.count + instant;
        let rank = ((all as f64 * quantile).ceil() as u64).clamp(1, all.max(1));
        let mut below = instant;
        if rank <= below {
            return 0;
        }
        let found = self.cells.iter().find(|(_, count)| {
            below += count;
            below >= rank
        });
        found.map_or(self.max(), |(nanos, _)| *nanos)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    fn histogram(times: &[u64]) -> Histogram<u32> {
        let mut histogram = Histogram::new_with_bounds(512, 300_000_000_000, 2).expect("valid bounds");
        times.iter().for_each(|nanos| histogram.saturating_record(*nanos));
        histogram
    }

    fn distribution(times: &[u64]) -> Distribution {
        let mut all = Distribution::default();
        all.add_histogram(&histogram(times));
        all
    }

    #[test]
    fn requests_that_took_no_time_count_for_quantiles() {
        let times = distribution(&[1_000_000, 2_000_000]);
        let milliseconds = |quantile, instant| (times.quantile(quantile, instant) as f64 / 1e6).round();
        assert_eq!([0.5, 0.51, 1.0].map(|q| milliseconds(q, 0)), [1.0, 2.0, 2.0]);
        assert_eq!([0.8, 0.81, 0.9, 0.91].map(|q| milliseconds(q, 8)), [0.0, 1.0, 1.0, 2.0]);
        let none = Distribution::default();
        assert_eq!((none.quantile(0.5, 0), none.quantile(1.0, 9), none.mean(), none.max()), (0, 0, 0, 0));
    }

    proptest! {
        /// The parts, added in any way, equal the histogram of all times.
        #[test]
        fn distributions_add_up(
            parts in prop::collection::vec(prop::collection::vec(0..400_000_000_000_u64, 0..50), 0..5),
            quantile in 0.001..=1.0,
        ) {
            let all = histogram(&parts.concat());
            let (mut one_by_one, mut at_once) = (Distribution::default(), Distribution::default());
            for part in &parts {
                one_by_one.add(&distribution(part));
                at_once.add_histogram(&histogram(part));
            }
            prop_assert_eq!(&one_by_one, &at_once);
            prop_assert!(at_once.cells.is_sorted_by(|a, b| a.0 < b.0), "{:?}", at_once);
            prop_assert_eq!((at_once.count(), at_once.max()), (all.len(), all.max()));
            prop_assert_eq!(at_once.quantile(quantile, 0), all.value_at_quantile(quantile));
            prop_assert!((at_once.mean() as f64 - all.mean()).abs() < 2.0);
        }
    }
}
