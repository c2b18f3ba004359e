//! How much data topics hold.

use super::leaders::Leaders;
use super::topic_name;
use coreline_config::tiering::REMOTE_SIZE_TAG;
use coreline_connection::{Client, OffsetSpec};
use kafka_protocol::messages::DescribeLogDirsRequest;
use kafka_protocol::messages::describe_log_dirs_request::DescribableLogDirTopic;
use std::collections::{BTreeMap, BTreeSet};

/// Partitions in one request, so that none of them holds a core of the broker for long.
const PARTITIONS_MAX: usize = 1000;

/// The data of a topic. A figure is `None` unless it is known for all partitions.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Volume {
    /// The size of the leaders' local logs.
    pub bytes: Option<i64>,
    /// The size of the records in tiered storage, some of which are in the local logs, too.
    pub remote_bytes: Option<i64>,
    /// The offsets between log start and high watermark. Transaction markers and records that compaction has removed count
    /// too.
    pub records: Option<i64>,
}

/// Partitions by topic.
type Partitions<'a> = BTreeMap<&'a str, Vec<i32>>;
/// A figure of each partition that has reported it, by topic.
type Figures = BTreeMap<String, Vec<i64>>;

/// Asks the leaders of the partitions of topics. Sizes need Describe on the cluster, and are left out without `with_sizes`.
pub fn measure(leaders: &mut Leaders, topics: &[&str], with_sizes: bool) -> Result<BTreeMap<String, Volume>, String> {
    let topics = leaders.refresh(Some(topics))?.topics.clone();
    let mut by_leader = BTreeMap::<i32, Vec<(&str, i32)>>::new();
    for (name, topic) in &topics {
        for (index, leader) in (0..).zip(&topic.leaders).filter(|(_, leader)| **leader >= 0) {
            by_leader.entry(*leader).or_default().push((name, index));
        }
    }
    let (mut bytes, mut remote, mut records) = (Figures::new(), Figures::new(), Figures::new());
    for (leader, led) in by_leader {
        // The topics of a broker that does not respond stay without figures.
        let _ = led.chunks(PARTITIONS_MAX).try_for_each(|chunk| -> Result<(), String> {
            let mut partitions = Partitions::new();
            chunk.iter().for_each(|(name, index)| partitions.entry(name).or_default().push(*index));
            add_records(leaders.client(leader)?, &partitions, &mut records)?;
            if with_sizes { add_bytes(leaders.client(leader)?, &partitions, &mut bytes, &mut remote) } else { Ok(()) }
        });
    }
    let volumes = topics.iter().filter(|(_, topic)| topic.error_code == 0).map(|(name, topic)| {
        let sum = |figures: &Figures| {
            let complete = figures.get(name).filter(|figures| figures.len() == topic.leaders.len());
            complete.map(|figures| figures.iter().copied().fold(0, i64::saturating_add))
        };
        (name.clone(), Volume { bytes: sum(&bytes), remote_bytes: sum(&remote), records: sum(&records) })
    });
    Ok(volumes.collect())
}

fn add_records(client: &mut Client, partitions: &Partitions<'_>, records: &mut Figures) -> Result<(), String> {
    let starts = client.list_offsets_of(partitions, OffsetSpec::Earliest)?;
    for (partition, end) in client.list_offsets_of(partitions, OffsetSpec::Latest)? {
        if let (Some(Ok(start)), Ok(end)) = (starts.get(&partition), end) {
            records.entry(partition.0).or_default().push(end.saturating_sub(*start).max(0));
        }
    }
    Ok(())
}

fn add_bytes(
    client: &mut Client,
    partitions: &Partitions<'_>,
    bytes: &mut Figures,
    remote: &mut Figures,
) -> Result<(), String> {
    let topic = |(name, indexes): (&&str, &Vec<i32>)| {
        DescribableLogDirTopic::default().with_topic(topic_name(name)).with_partitions(indexes.clone())
    };
    let request = DescribeLogDirsRequest::default().with_topics(Some(partitions.iter().map(topic).collect()));
    let (response, mut seen) = (client.call(&request)?, BTreeSet::new());
    for topic in response.results.iter().flat_map(|directory| &directory.topics) {
        // A replica that is moving to another disk is listed on both.
        let current = topic.partitions.iter().filter(|partition| !partition.is_future_key);
        for partition in current.filter(|partition| seen.insert((topic.name.as_str(), partition.partition_index))) {
            bytes.entry(topic.name.to_string()).or_default().push(partition.partition_size);
            if let Some(size) =
                partition.unknown_tagged_fields.get(&REMOTE_SIZE_TAG).and_then(|field| field.first_chunk())
            {
                remote.entry(topic.name.to_string()).or_default().push(i64::from_be_bytes(*size));
            }
        }
    }
    Ok(())
}
