//! Tells clients that have asked the wrong broker who leads a partition, and where that broker is (KIP-951).

use super::client_view::ClientView;
use crate::Shard;
use coreline_cluster::controller::{ClusterImage, TopicImage};
use coreline_config::ListenerId;
use coreline_formats::error_code::ErrorCode;
use coreline_formats::ids::PartitionId;
use coreline_formats::protocol::current_leader::NodeEndpoint;
use coreline_formats::protocol::fetch::{FetchedTopic, NODE_ENDPOINTS};
use coreline_formats::protocol::produce::{CURRENT_LEADERS, TopicOutcome};
use coreline_formats::protocol::share::PartitionResponse;

/// Adds the current leaders to the outcomes of partitions that this broker does not lead. Returns their addresses.
pub(crate) fn tell_producer(
    shard: &Shard,
    listener: ListenerId,
    version: i16,
    topics: &mut [TopicOutcome],
) -> Vec<NodeEndpoint> {
    let is_wrong = |code: ErrorCode| code == ErrorCode::NotLeaderOrFollower;
    if version < CURRENT_LEADERS || !topics.iter().flat_map(|t| &t.partitions).any(|p| is_wrong(p.error)) {
        return Vec::new();
    }
    let image = shard.image();
    let mut leaders = CurrentLeaders::new(shard, &image, listener);
    for topic in topics {
        let found = if topic.name.is_empty() { image.topic_by_id(topic.id) } else { image.topic(&topic.name) };
        for partition in topic.partitions.iter_mut().filter(|p| is_wrong(p.error)) {
            partition.current_leader = leaders.find(found.map(|found| &**found), partition.index);
        }
    }
    leaders.named
}

/// Adds the current leaders to the partitions of a Fetch response whose leader or leader epoch the client does not
/// know. Returns their addresses.
pub(crate) fn tell_consumer(
    shard: &Shard,
    listener: ListenerId,
    version: i16,
    topics: &mut [FetchedTopic],
) -> Vec<NodeEndpoint> {
    let is_wrong = |code: ErrorCode| matches!(code, ErrorCode::NotLeaderOrFollower | ErrorCode::FencedLeaderEpoch);
    if version < NODE_ENDPOINTS || !topics.iter().flat_map(|t| &t.partitions).any(|p| is_wrong(p.error)) {
        return Vec::new();
    }
    let image = shard.image();
    let mut leaders = CurrentLeaders::new(shard, &image, listener);
    for topic in topics {
        let found = image.topic_by_id(topic.id);
        for partition in topic.partitions.iter_mut().filter(|p| is_wrong(p.error)) {
            partition.current_leader = leaders.find(found.map(|found| &**found), partition.index);
        }
    }
    leaders.named
}

/// Adds the current leaders to the partitions of a share consumer that this broker does not lead. Returns their addresses.
pub fn tell_share_consumer(
    shard: &Shard,
    listener: ListenerId,
    partitions: &mut [(PartitionId, PartitionResponse)],
) -> Vec<NodeEndpoint> {
    let is_wrong = |each: &PartitionResponse| {
        [&each.fetch_error, &each.acknowledge_error]
            .into_iter()
            .flatten()
            .any(|e| e.code == ErrorCode::NotLeaderOrFollower)
    };
    if !partitions.iter().any(|(_, each)| is_wrong(each)) {
        return Vec::new();
    }
    let image = shard.image();
    let mut leaders = CurrentLeaders::new(shard, &image, listener);
    for (id, each) in partitions.iter_mut().filter(|(_, each)| is_wrong(each)) {
        each.current_leader =
            leaders.find(image.topic_by_id(id.topic).map(|found| &**found), id.index.0).or(Some((-1, -1)));
    }
    leaders.named
}

/// The leaders that one response names.
struct CurrentLeaders<'a> {
    view: ClientView<'a>,
    named: Vec<NodeEndpoint>,
}

impl<'a> CurrentLeaders<'a> {
    fn new(shard: &'a Shard, image: &'a ClusterImage, listener: ListenerId) -> Self {
        Self { view: ClientView::new(shard, image, listener), named: Vec::new() }
    }

    /// Returns the leader's id and epoch; the id is -1 if no broker leads the partition now. Returns `None` if there is
    /// no such partition.
    fn find(&mut self, topic: Option<&TopicImage>, index: i32) -> Option<(i32, i32)> {
        let partition = topic?.partition(index)?;
        let epoch = partition.leader_epoch.0;
        let Ok(leader) = self.view.leader(partition) else { return Some((-1, epoch)) };
        let id = leader.id.0;
        if !self.named.iter().any(|endpoint| endpoint.id == id) {
            let host = leader.host.clone();
            let rack = leader.rack.clone();
            self.named.push(NodeEndpoint { id, host, port: leader.port, rack });
        }
        Some((id, epoch))
    }
}
