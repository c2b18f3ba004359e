//! How far the followers of partitions are behind, for metrics.

use super::{Leading, UNKNOWN};
use coreline_formats::ids::{BrokerId, PartitionId};
use std::collections::{BTreeMap, HashMap};
use std::time::Duration;

/// How far a follower is behind its leader.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Lag {
    /// The number of records that the leader has committed and the follower lacks. 0 for a follower that has not told
    /// its position yet.
    pub records: u64,
    /// For how long the follower has lacked a record: `replica.lag.time.max.ms` limits this time.
    pub time: Duration,
}

impl Lag {
    /// Returns the larger number of records, and the longer time.
    #[must_use]
    pub fn max(self, other: Self) -> Self {
        Self { records: self.records.max(other.records), time: self.time.max(other.time) }
    }
}

/// The largest lags over some partitions.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Lags {
    /// By follower, also of those that lack nothing.
    pub followers: BTreeMap<BrokerId, Lag>,
    /// By partition: the number of records that its slowest follower lacks. Partitions without a lag are left out.
    pub partitions: HashMap<PartitionId, u64>,
}

impl Lags {
    /// Adds the lag of one follower of a partition.
    pub fn add(&mut self, partition: PartitionId, follower: BrokerId, lag: Lag) {
        let largest = self.followers.entry(follower).or_default();
        *largest = largest.max(lag);
        if lag.records > 0 {
            let slowest = self.partitions.entry(partition).or_default();
            *slowest = lag.records.max(*slowest);
        }
    }
}

impl Leading {
    /// Returns how far each follower is behind. `end` is the end of what the leader has committed.
    pub fn lags(&self, end: i64, now: Duration) -> impl Iterator<Item = (BrokerId, Lag)> {
        self.followers.iter().map(move |follower| {
            let records = if follower.end == UNKNOWN { 0 } else { u64::try_from(end - follower.end).unwrap_or(0) };
            let since = follower.lacks_since.filter(|_| follower.end < end);
            (follower.id, Lag { records, time: since.map_or(Duration::ZERO, |since| now.saturating_sub(since)) })
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::controller::{InSyncRule, PartitionImage};
    use coreline_formats::ids::PartitionIndex;

    const fn at(seconds: u64) -> Duration {
        Duration::from_secs(seconds)
    }

    #[test]
    fn a_follower_lags_by_what_it_lacks() {
        let brokers = [1, 2, 3].map(BrokerId).to_vec();
        let image = PartitionImage {
            leader: BrokerId(1),
            replicas: brokers.clone().into(),
            isr: brokers.into(),
            ..PartitionImage::default()
        };
        let rule = InSyncRule::new(Default::default(), &image, |_| None);
        let mut leading = Leading::new(PartitionId::default(), &image, rule, 100, at(0));
        let lags = |leading: &Leading, end, now| {
            leading.lags(end, at(now)).map(|(id, lag)| (id.0, lag.records, lag.time.as_secs())).collect::<Vec<_>>()
        };
        assert_eq!(lags(&leading, 100, 4), [(2, 0, 4), (3, 0, 4)], "nobody has told a position");
        leading.followed((BrokerId(2), 1), 100, 100, at(5));
        leading.followed((BrokerId(3), 1), 70, 100, at(5));
        assert_eq!(lags(&leading, 100, 6), [(2, 0, 0), (3, 30, 6)]);
        leading.followed((BrokerId(3), 1), 100, 120, at(7));
        assert_eq!(lags(&leading, 120, 8), [(2, 20, 0), (3, 20, 3)], "it had everything that was there at 5 s");
    }

    #[test]
    fn the_largest_lag_counts() {
        let partition = |index| PartitionId { index: PartitionIndex(index), ..PartitionId::default() };
        let lag = |records, seconds| Lag { records, time: at(seconds) };
        let mut lags = Lags::default();
        lags.add(partition(0), BrokerId(2), lag(5, 1));
        lags.add(partition(0), BrokerId(3), lag(9, 0));
        lags.add(partition(1), BrokerId(2), lag(0, 4));
        assert_eq!(lags.followers, BTreeMap::from([(BrokerId(2), lag(5, 4)), (BrokerId(3), lag(9, 0))]));
        assert_eq!(lags.partitions, HashMap::from([(partition(0), 9)]));
    }
}
