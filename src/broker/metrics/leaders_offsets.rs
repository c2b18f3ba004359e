//! Asks other brokers for the high watermarks that the [lag of groups](super::group_lag) needs and this node does not know.
//!
//! A scrape begins a survey of each leader, and waits for it briefly. Where a leader is late or missing, its last response counts
//! for a while: a lag that dropped for one scrape would restart the time of an alert. Nothing begins between scrapes.

use super::node_report::NodeReport;
use crate::Shard;
use coreline_cluster::controller::ClusterImage;
use coreline_formats::ids::{BrokerId, PartitionId};
use coreline_formats::protocol::codec::text;
use coreline_io::{Monotonic, Runtime, TaskGroup, within};
use futures_util::future::join_all;
use kafka_protocol::messages::ListOffsetsRequest;
use kafka_protocol::messages::list_offsets_request::{ListOffsetsPartition, ListOffsetsTopic};
use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

/// How long a scrape waits for all leaders.
const SCRAPE_WAITS: Duration = Duration::from_secs(1);
/// How long a leader may take for one request, for which it may have to load logs.
const RESPONSE_WITHIN: Duration = Duration::from_secs(10);
/// An older response does not count: consumers commit beyond it, and would seem to have no lag.
const AGE_MAX: Duration = Duration::from_secs(300);
/// The partitions of one request, which is built in one step.
const PARTITIONS_MAX: usize = 512;
const LIST_OFFSETS_VERSION: i16 = 6;
/// The timestamp that stands for the high watermark.
const LATEST: i64 = -1;

/// The responses of other brokers. It belongs to the shard of the endpoint.
#[derive(Debug, Default)]
pub(super) struct LeadersOffsets {
    /// High watermarks, and when they arrived.
    known: RefCell<BTreeMap<PartitionId, (u64, Monotonic)>>,
    /// The leaders whose surveys are in progress.
    asked: RefCell<BTreeSet<BrokerId>>,
}

impl LeadersOffsets {
    pub(super) fn high_watermark(&self, id: PartitionId) -> Option<u64> {
        self.known.borrow().get(&id).map(|(offset, _)| *offset)
    }

    /// Asks for the partitions with committed offsets that only other brokers know, and forgets all others.
    pub(super) async fn refresh<R: Runtime>(
        self: &Rc<Self>,
        shard: &Rc<Shard<R>>,
        node: &NodeReport,
        pause: &impl AsyncFn(),
    ) {
        let (mut by_leader, now) = (BTreeMap::<_, BTreeSet<_>>::new(), shard.runtime.now());
        // `known` stays whole during the pauses, at which the scrape may be given up.
        let mut kept = BTreeMap::new();
        for committed in node.shards.iter().flat_map(|report| &report.groups.committed) {
            let all = node.committed_partitions(committed);
            for (id, partition, _) in all.filter(|(id, partition, _)| node.must_ask_leader(partition, *id)) {
                if let Some(recent) = self.known.borrow().get(&id).filter(|(_, at)| now.since(*at) < AGE_MAX) {
                    kept.insert(id, *recent);
                }
                by_leader.entry(partition.leader).or_default().insert(id);
            }
            pause().await;
        }
        self.known.replace(kept);
        by_leader.retain(|leader, _| self.asked.borrow_mut().insert(*leader));
        let begin = |(leader, partitions)| {
            let (this, shard, image) = (Rc::clone(self), Rc::clone(shard), Arc::clone(&node.image));
            shard.runtime.clone().spawn(TaskGroup::Background, "offsets of a leader", async move {
                this.survey(&shard, &image, leader, partitions).await;
                this.asked.borrow_mut().remove(&leader);
            })
        };
        within(&shard.runtime, SCRAPE_WAITS, join_all(by_leader.into_iter().map(begin))).await;
    }

    async fn survey<R: Runtime>(
        &self,
        shard: &Shard<R>,
        image: &ClusterImage,
        leader: BrokerId,
        partitions: BTreeSet<PartitionId>,
    ) {
        let mut left = partitions.into_iter();
        while left.len() > 0
            && shard.image().is_active(leader)
            && let Some(to) = shard.address_of(leader)
        {
            let part: Vec<PartitionId> = left.by_ref().take(PARTITIONS_MAX).collect();
            let request = (LIST_OFFSETS_VERSION, &request(image, &part));
            match shard.peers.call_as_node(&to, "coreline metrics", request, RESPONSE_WITHIN).await {
                Ok(response) => {
                    // The response has the order of the request, and the offset -1 with each error.
                    let offsets = response.topics.iter().flat_map(|topic| &topic.partitions).map(|found| found.offset);
                    let now = shard.runtime.now();
                    let found = |(id, offset)| Some((id, (u64::try_from(offset).ok()?, now)));
                    self.known.borrow_mut().extend(part.into_iter().zip(offsets).filter_map(found));
                }
                Err(why) => tracing::debug!("failed to get high watermarks from broker {leader}: {why}"),
            }
            shard.runtime.yield_if_due().await;
        }
    }
}

fn request(image: &ClusterImage, partitions: &[PartitionId]) -> ListOffsetsRequest {
    let partition =
        |id: &PartitionId| ListOffsetsPartition::default().with_partition_index(id.index.0).with_timestamp(LATEST);
    let topic = |ids: &[PartitionId]| {
        let name = &image.topic_by_id(ids[0].topic).expect("the partitions are from this image").name;
        ListOffsetsTopic::default().with_name(text(name).into()).with_partitions(ids.iter().map(partition).collect())
    };
    let topics = partitions.chunk_by(|a, b| a.topic == b.topic).map(topic).collect();
    ListOffsetsRequest::default().with_replica_id((-1).into()).with_topics(topics)
}
