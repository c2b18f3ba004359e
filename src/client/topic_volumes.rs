//! How much data topics hold.

use super::groups::TopicPartition;
use super::leaders::Leaders;
use coreline_connection::OffsetSpec;
use coreline_formats::Error;
use coreline_formats::cold::Gather;
use std::collections::BTreeMap;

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

/// Asks the leaders of the partitions of topics. Sizes need Describe on the cluster, and are left out without `with_sizes`.
pub fn measure(leaders: &mut Leaders, topics: &[&str], with_sizes: bool) -> Result<BTreeMap<String, Volume>, Error> {
    let topics = leaders.refresh(Some(topics))?.topics.iter().filter(|(_, topic)| topic.error_code == 0);
    let topics: Vec<(String, i32)> = topics.map(|(name, topic)| (name.clone(), topic.leaders.len() as i32)).collect();
    let partitions_of = |(name, count): &(String, i32)| Vec::from_iter((0..*count).map(|index| (name.clone(), index)));
    let starts = leaders.offsets(&Vec::from_iter(topics.iter().flat_map(partitions_of)), OffsetSpec::Earliest, false);
    // A broker that does not respond is not waited for again: its topics stay without figures.
    let reached = starts.partitions.iter().filter(|(_, start)| !start.as_ref().is_err_and(Error::is_transient));
    let reached: Vec<TopicPartition> = reached.map(|(at, _)| at.clone()).collect();
    let (starts, ends) = (starts.known(), leaders.offsets(&reached, OffsetSpec::Latest, false).known());
    let sizes = if with_sizes { leaders.sizes(&reached).known() } else { BTreeMap::new() };
    let volumes = topics.iter().map(|topic| {
        let sum = |figure: &dyn Fn(&TopicPartition) -> Option<i64>| {
            partitions_of(topic).iter().try_fold(0, |sum, at| Some(figure(at)?.saturating_add(sum)))
        };
        let volume = Volume {
            bytes: sum(&|at| sizes.get(at)?.local.try_into().ok()),
            remote_bytes: sum(&|at| sizes.get(at)?.remote?.try_into().ok()),
            records: sum(&|at| Some(ends.get(at)?.saturating_sub(*starts.get(at)?).max(0))),
        };
        (topic.0.clone(), volume)
    });
    Ok(volumes.gather())
}
