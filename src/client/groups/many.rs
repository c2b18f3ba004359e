//! The lag and the members of many groups, with few requests: each coordinator is asked for many groups at a time, and
//! each leader for many partitions.

use super::committed::committed_offsets;
use super::descriptions::describe_groups;
use super::{Groups, Listed, TopicPartition, group_id};
use coreline_connection::OffsetSpec;
use coreline_formats::Error;
use coreline_formats::cold::Gather;
use kafka_protocol::messages::GroupId;
use kafka_protocol::messages::offset_fetch_response::OffsetFetchResponseTopics;
use std::collections::{BTreeMap, BTreeSet};

/// Groups that one request names. More would keep a core of the broker busy for long.
const GROUPS_MAX: usize = 100;

/// The records that each group has not read yet, by group and topic. Topics whose end is unknown are missing, and
/// groups whose coordinator does not return their offsets.
pub type Lags = BTreeMap<String, BTreeMap<String, i64>>;

/// The committed offsets of each group.
type Offsets = BTreeMap<String, Vec<OffsetFetchResponseTopics>>;

/// Is called regularly with the number of groups that were asked. An error ends the work.
pub(crate) type Tell<'a> = &'a mut dyn FnMut(usize) -> Result<(), Error>;

impl Groups {
    /// Returns the address of each coordinator with its groups, in portions for one request. Groups that were listed
    /// before need no look-up.
    fn by_coordinator<'a>(
        &mut self,
        groups: impl Iterator<Item = &'a Listed>,
    ) -> Result<Vec<(String, Vec<GroupId>)>, Error> {
        let mut found: BTreeMap<String, Vec<GroupId>> = BTreeMap::new();
        for Listed { group, .. } in groups {
            let (address, _) = self.cluster.coordinator(group)?;
            found.entry(address).or_default().push(group_id(group));
        }
        let mut portions = Vec::new();
        for (address, groups) in found {
            portions.extend(groups.chunks(GROUPS_MAX).map(|some| (address.clone(), some.to_vec())));
        }
        Ok(portions)
    }

    fn committed(&mut self, groups: &[Listed], tell: Tell<'_>) -> Result<Offsets, Error> {
        let (mut committed, mut asked) = (Offsets::new(), 0);
        // Share groups have no committed offsets.
        for (address, groups) in self.by_coordinator(groups.iter().filter(|group| group.kind != "Share"))? {
            tell(asked)?;
            asked += groups.len();
            let found = committed_offsets(self.cluster.connections.client_at(&address)?, &groups)?;
            let known = found.into_iter().filter(|group| group.error_code == 0);
            committed.extend(known.map(|group| (group.group_id.0.to_string(), group.topics)));
        }
        Ok(committed)
    }

    /// Returns how far groups are behind.
    pub fn lags(&mut self, groups: &[Listed], tell: Tell<'_>) -> Result<Lags, Error> {
        let committed = self.committed(groups, tell)?;
        let mut partitions: BTreeSet<TopicPartition> = BTreeSet::new();
        for topic in committed.values().flatten() {
            partitions.extend(topic.partitions.iter().map(|p| (topic.name.0.to_string(), p.partition_index)));
        }
        let partitions: Vec<TopicPartition> = partitions.into_iter().collect();
        let ends = self.log_offsets(&partitions, OffsetSpec::Latest)?;
        Ok(lags(&committed, ends.iter().map(|(partition, end)| (partition, *end))))
    }

    /// Returns how far groups are behind these ends of partitions.
    pub(crate) fn lags_behind<'a>(
        &mut self,
        ends: impl IntoIterator<Item = (&'a TopicPartition, i64)>,
        groups: &[Listed],
        tell: Tell<'_>,
    ) -> Result<Lags, Error> {
        Ok(lags(&self.committed(groups, tell)?, ends))
    }

    /// Returns the number of members of groups. Those that cannot be described are missing.
    pub fn member_counts(&mut self, groups: &[Listed]) -> Result<BTreeMap<String, usize>, Error> {
        let (empty, others): (Vec<&Listed>, Vec<&Listed>) = groups.iter().partition(|group| group.state == "Empty");
        let mut counts: BTreeMap<String, usize> = empty.iter().map(|group| (group.group.clone(), 0)).gather();
        // Old brokers do not list the type.
        for kind in ["Classic", "", "Consumer", "Share", "Streams"] {
            for (address, groups) in self.by_coordinator(others.iter().copied().filter(|group| group.kind == kind))? {
                let found = describe_groups(self.cluster.connections.client_at(&address)?, kind, groups)?;
                counts.extend(found.into_iter().flatten().map(|found| (found.group, found.members.len())));
            }
        }
        Ok(counts)
    }
}

fn lags<'a>(committed: &Offsets, ends: impl IntoIterator<Item = (&'a TopicPartition, i64)>) -> Lags {
    let mut ends_of: BTreeMap<&str, BTreeMap<i32, i64>> = BTreeMap::new();
    for ((topic, partition), end) in ends {
        ends_of.entry(topic).or_default().insert(*partition, end);
    }
    let of_topic = |topic: &OffsetFetchResponseTopics| {
        let ends = ends_of.get(topic.name.0.as_str())?;
        let read = topic.partitions.iter().filter(|partition| partition.committed_offset >= 0);
        let lags = read.filter_map(|partition| {
            let end = ends.get(&partition.partition_index)?;
            Some(end.saturating_sub(partition.committed_offset).max(0))
        });
        Some((topic.name.0.to_string(), lags.fold(0, i64::saturating_add)))
    };
    committed.iter().map(|(group, topics)| (group.clone(), topics.iter().filter_map(of_topic).gather())).gather()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::topic_name;
    use kafka_protocol::messages::offset_fetch_response::OffsetFetchResponsePartitions;

    fn topic(name: &str, offsets: &[i64]) -> OffsetFetchResponseTopics {
        let partition = |(index, offset): (i32, &i64)| {
            OffsetFetchResponsePartitions::default().with_partition_index(index).with_committed_offset(*offset)
        };
        let partitions = (0..).zip(offsets).map(partition).collect();
        OffsetFetchResponseTopics::default().with_name(topic_name(name)).with_partitions(partitions)
    }

    #[test]
    fn a_lag_is_the_distance_to_the_ends_that_are_known() {
        let committed = BTreeMap::from([
            ("g".to_owned(), vec![topic("a", &[5, 7, -1, 3]), topic("deleted", &[1])]),
            ("none".to_owned(), Vec::new()),
        ]);
        // The third partition has no committed offset, the fourth no known end, and the second was truncated.
        let ends = [(0, 9), (1, 2), (2, 100)].map(|(partition, end)| (("a".to_owned(), partition), end));
        let found = lags(&committed, ends.iter().map(|(partition, end)| (partition, *end)));
        let expected = BTreeMap::from([("a".to_owned(), 4)]);
        assert_eq!(found, Lags::from([("g".to_owned(), expected), ("none".to_owned(), BTreeMap::new())]));
    }
}
