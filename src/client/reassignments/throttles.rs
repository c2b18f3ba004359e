//! The throttles of the replicas that move (KIP-73): which replicas of each topic are slowed down, and how much each
//! broker may send and receive for them.

use super::Reassignments;
use super::brokers::{Brokers, change_settings};
use super::plan::Replicas;
use crate::groups::TopicPartition;
use crate::settings::Kind;
use coreline_config::keys;
use coreline_connection::Client;
use coreline_formats::Error;
use coreline_formats::cold::Gather;
use std::collections::{BTreeMap, BTreeSet};

const LEADER_REPLICAS: &str = keys::topic::LEADER_REPLICATION_THROTTLED_REPLICAS.name;
const FOLLOWER_REPLICAS: &str = keys::topic::FOLLOWER_REPLICATION_THROTTLED_REPLICAS.name;
const LEADER_RATE: &str = keys::LEADER_REPLICATION_THROTTLED_RATE.name;
const FOLLOWER_RATE: &str = keys::FOLLOWER_REPLICATION_THROTTLED_RATE.name;
const DIRECTORY_RATE: &str = keys::REPLICA_ALTER_LOG_DIRS_IO_MAX_BYTES_PER_SECOND.name;
/// The limits on copies between brokers, and those together with the limit on moves between the disks of a broker.
pub const COPY_RATES: [&str; 2] = [LEADER_RATE, FOLLOWER_RATE];
pub const ALL_RATES: [&str; 3] = [LEADER_RATE, FOLLOWER_RATE, DIRECTORY_RATE];

/// The brokers that a partition is copied from, and those that it is copied to.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
struct Copies {
    sources: BTreeSet<i32>,
    targets: BTreeSet<i32>,
}

/// Returns all copies of the cluster once partitions that are `now` somewhere get the `wanted` replicas.
fn copies(going_on: &Reassignments, wanted: &Replicas, now: &Replicas) -> BTreeMap<TopicPartition, Copies> {
    let mut all: BTreeMap<TopicPartition, Copies> = BTreeMap::new();
    for (partition, reassignment) in going_on {
        let targets: BTreeSet<i32> = reassignment.adding.iter().copied().gather();
        let sources = reassignment.replicas.iter().copied().filter(|id| !targets.contains(id)).gather();
        all.insert(partition.clone(), Copies { sources, targets });
    }
    for (partition, replicas) in wanted {
        let copies = all.entry(partition.clone()).or_insert_with(|| Copies {
            sources: now.get(partition).into_iter().flatten().copied().gather(),
            targets: BTreeSet::new(),
        });
        copies.targets = replicas.iter().copied().filter(|id| !copies.sources.contains(id)).gather();
    }
    all
}

/// Returns the throttled replicas of each topic, in the form of the setting.
fn by_topic(
    copies: &BTreeMap<TopicPartition, Copies>,
    ends: impl Fn(&Copies) -> &BTreeSet<i32>,
) -> BTreeMap<&str, String> {
    let mut replicas: BTreeMap<&str, BTreeSet<String>> = BTreeMap::new();
    for ((topic, index), copy) in copies {
        replicas.entry(topic).or_default().extend(ends(copy).iter().map(|id| format!("{index}:{id}")));
    }
    replicas.into_iter().map(|(topic, replicas)| (topic, Vec::from_iter(replicas).join(","))).gather()
}

/// Throttles all copies between brokers to `rate` bytes per second.
pub fn throttle_copies(
    client: &mut Client,
    brokers: &Brokers,
    (going_on, wanted, now): (&Reassignments, &Replicas, &Replicas),
    rate: i64,
) -> Result<(), Error> {
    let copies = copies(going_on, wanted, now);
    let mut targets = by_topic(&copies, |copies| &copies.targets);
    for (topic, sources) in by_topic(&copies, |copies| &copies.sources) {
        let targets = targets.remove(topic).unwrap_or_default();
        let changes = [(LEADER_REPLICAS, Some(sources)), (FOLLOWER_REPLICAS, Some(targets))];
        change_settings(client, Kind::Topic, topic, &changes)?;
    }
    let involved = copies.values().flat_map(|copies| copies.sources.union(&copies.targets));
    let involved: BTreeSet<i32> = involved.copied().gather();
    let changes = COPY_RATES.map(|key| (key, Some(rate.to_string())));
    brokers.change_settings(client, &involved, &changes)
}

/// Throttles copies between the data directories of brokers to `rate` bytes per second.
pub fn throttle_directories(
    client: &mut Client,
    brokers: &Brokers,
    ids: &BTreeSet<i32>,
    rate: i64,
) -> Result<(), Error> {
    brokers.change_settings(client, ids, &[(DIRECTORY_RATE, Some(rate.to_string()))])
}

/// What [`clear`] is about to do.
#[derive(Clone, Copy, Debug)]
pub enum Clearing<'a> {
    Brokers(&'a BTreeSet<i32>),
    Topics(&'a BTreeSet<&'a str>),
}

/// Removes all throttles of these partitions' topics, and the `rates` of all brokers: which ones were involved is not known
/// any more. `tell` is called before each step.
pub fn clear(
    client: &mut Client,
    brokers: &Brokers,
    replicas: &Replicas,
    rates: &[&'static str],
    tell: fn(Clearing<'_>),
) -> Result<(), Error> {
    let ids: BTreeSet<i32> = brokers.ids().chain(replicas.values().flatten().copied()).gather();
    tell(Clearing::Brokers(&ids));
    brokers.change_settings(client, &ids, &Vec::from_iter(rates.iter().map(|key| (*key, None))))?;
    let topics: BTreeSet<&str> = replicas.keys().map(|(topic, _)| topic.as_str()).gather();
    tell(Clearing::Topics(&topics));
    for topic in topics {
        change_settings(client, Kind::Topic, topic, &[(LEADER_REPLICAS, None), (FOLLOWER_REPLICAS, None)])?;
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::reassignments::Reassignment;

    #[test]
    fn old_replicas_send_and_new_ones_receive() {
        let at = |topic: &str, index: i32| (topic.to_owned(), index);
        let going_on = |replicas: &[i32], adding: &[i32]| Reassignment {
            replicas: replicas.to_vec(),
            adding: adding.to_vec(),
            removing: Vec::new(),
        };
        let going_on =
            BTreeMap::from([(at("a", 0), going_on(&[4, 1, 2], &[4])), (at("b", 7), going_on(&[3, 1], &[3]))]);
        let wanted = BTreeMap::from([(at("a", 0), vec![2, 5]), (at("a", 10), vec![1, 2]), (at("a", 2), vec![3, 1])]);
        let now = BTreeMap::from([(at("a", 0), vec![4, 1, 2]), (at("a", 10), vec![1, 2]), (at("a", 2), vec![1, 2])]);
        let copies = copies(&going_on, &wanted, &now);
        let sources = by_topic(&copies, |copies| &copies.sources);
        // Sorted as texts, as Kafka's tool does.
        assert_eq!(sources, BTreeMap::from([("a", "0:1,0:2,10:1,10:2,2:1,2:2".to_owned()), ("b", "7:1".to_owned())]));
        let targets = by_topic(&copies, |copies| &copies.targets);
        assert_eq!(targets, BTreeMap::from([("a", "0:5,2:3".to_owned()), ("b", "7:3".to_owned())]));
    }
}
