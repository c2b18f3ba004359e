//! The throttles of replication (KIP-73): which replicas of a topic they hold for, and how many bytes per second a
//! broker may send and take in for them.

use super::describe::DynamicValues;
use super::keys;
use super::typed_key::Key;
use super::value::items;
use coreline_formats::cold::Gather;
use coreline_formats::ids::{BrokerId, PartitionIndex};
use std::collections::{BTreeMap, BTreeSet};

/// Bytes per second for throttled replicas. Without a limit, the largest number.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ReplicationRates {
    /// `leader.replication.throttled.rate`: what a broker sends.
    pub leader: u64,
    /// `follower.replication.throttled.rate`: what it takes in.
    pub follower: u64,
}

/// Returns the rates of a broker. As in Kafka, only those that were set at run time count.
pub fn resolve_replication_rates(dynamic: DynamicValues<'_>) -> ReplicationRates {
    let rate = |key: Key<i64>| key.definition.read::<i64>(dynamic.get(key.name)).unsigned_abs();
    ReplicationRates {
        leader: rate(keys::LEADER_REPLICATION_THROTTLED_RATE),
        follower: rate(keys::FOLLOWER_REPLICATION_THROTTLED_RATE),
    }
}

/// Some replicas of a topic's partitions.
#[derive(Clone, Debug, PartialEq, Eq)]
enum Replicas {
    All,
    /// By partition and broker.
    These(BTreeSet<(i32, i32)>),
}

impl Replicas {
    /// Reads `*`, or a list of partition:broker.
    fn read(text: &str) -> Self {
        if text.trim() == "*" {
            return Self::All;
        }
        let pair = |item: &str| {
            let (partition, broker) = item.split_once(':')?;
            Some((partition.parse().ok()?, broker.parse().ok()?))
        };
        Self::These(items(text).filter_map(pair).gather())
    }

    fn contain(&self, partition: PartitionIndex, broker: BrokerId) -> bool {
        match self {
            Self::All => true,
            Self::These(replicas) => replicas.contains(&(partition.0, broker.0)),
        }
    }
}

/// The throttled replicas of a topic.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ThrottledReplicas {
    leaders: Replicas,
    followers: Replicas,
}

impl ThrottledReplicas {
    /// Reads the settings of a topic. Returns `None` if they throttle nothing.
    pub fn of_topic(settings: &BTreeMap<String, String>) -> Option<Self> {
        let read = |key: &str| Replicas::read(settings.get(key).map_or("", String::as_str));
        let (leaders, followers) = (
            read(keys::topic::LEADER_REPLICATION_THROTTLED_REPLICAS.name),
            read(keys::topic::FOLLOWER_REPLICATION_THROTTLED_REPLICAS.name),
        );
        let none = Replicas::These(BTreeSet::new());
        (leaders != none || followers != none).then_some(Self { leaders, followers })
    }

    /// Returns true if this leader of a partition must limit what it sends.
    pub fn hold_for_leader(&self, partition: PartitionIndex, leader: BrokerId) -> bool {
        self.leaders.contain(partition, leader)
    }

    /// Returns true if this follower of a partition must limit what it takes in.
    pub fn hold_for_follower(&self, partition: PartitionIndex, follower: BrokerId) -> bool {
        self.followers.contain(partition, follower)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::tests::map;

    #[test]
    fn replicas_are_named_by_partition_and_broker() {
        let (leader, follower) = ("leader.replication.throttled.replicas", "follower.replication.throttled.replicas");
        let of = |settings: &[(&str, &str)]| ThrottledReplicas::of_topic(&map(settings));
        for settings in [&[][..], &[("retention.ms", "5")], &[(leader, ""), (follower, " ")]] {
            assert_eq!(of(settings), None, "{settings:?}");
        }
        for (text, expected) in [
            ("*", [true, true, true]),
            (" * ", [true, true, true]),
            ("0:1, 3:12", [true, false, true]),
            ("0:12,3:1", [false, false, false]),
            ("3:12,99999999999:1", [false, false, true]),
        ] {
            let places = [(0, 1), (1, 1), (3, 12)].map(|(index, broker)| (PartitionIndex(index), BrokerId(broker)));
            let found = of(&[(leader, text)]).expect("some are throttled");
            assert_eq!(places.map(|(index, broker)| found.hold_for_leader(index, broker)), expected, "{text}");
            assert_eq!(places.map(|(index, broker)| found.hold_for_follower(index, broker)), [false; 3], "{text}");
            let found = of(&[(follower, text)]).expect("some are throttled");
            assert_eq!(places.map(|(index, broker)| found.hold_for_follower(index, broker)), expected, "{text}");
        }
    }

    #[test]
    fn the_rate_of_a_broker_takes_precedence_over_that_of_all() {
        let none = i64::MAX.unsigned_abs();
        let rates = |dynamic: DynamicValues<'_>| {
            let ReplicationRates { leader, follower } = resolve_replication_rates(dynamic);
            (leader, follower)
        };
        assert_eq!(rates(DynamicValues::default()), (none, none));
        let all = map(&[("leader.replication.throttled.rate", "7"), ("follower.replication.throttled.rate", "0")]);
        let own = map(&[("leader.replication.throttled.rate", " 8 ")]);
        assert_eq!(rates(DynamicValues { broker: None, default: Some(&all) }), (7, 0));
        assert_eq!(rates(DynamicValues { broker: Some(&own), default: Some(&all) }), (8, 0));
        assert_eq!(rates(DynamicValues { broker: Some(&own), default: None }), (8, none));
    }
}
