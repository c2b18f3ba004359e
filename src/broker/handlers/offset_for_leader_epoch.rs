//! OffsetForLeaderEpoch: the end offset of a leader epoch. With it a consumer detects that its records were truncated (KIP-101,
//! KIP-320).

use coreline_formats::error_code::ErrorCode;
use coreline_formats::ids::{LeaderEpoch, Offset};
use coreline_node::Shard;
use coreline_node::cores::messages::{EpochEndLookup, PartitionReply, PartitionRequest};
use coreline_node::cores::partition_requests::{refused, scatter_resolved, stopping};
use coreline_node::cores::pauses::Pauses;
use coreline_node::cores::resolve::{by_name, check_complete, enter_named, known_epoch, led_partition};
use coreline_node::net::RequestContext;
use coreline_security::Resource;
use coreline_security::acl_binding::Operation;
use coreline_store::EpochEnd;
use kafka_protocol::messages::offset_for_leader_epoch_request::OffsetForLeaderPartition;
use kafka_protocol::messages::offset_for_leader_epoch_response::{EpochEndOffset, OffsetForLeaderTopicResult};
use kafka_protocol::messages::{OffsetForLeaderEpochRequest, OffsetForLeaderEpochResponse};

pub(super) async fn handle(
    shard: &Shard,
    context: &RequestContext,
    request: OffsetForLeaderEpochRequest,
) -> OffsetForLeaderEpochResponse {
    let named = |topic: &str, index: i32| {
        let mut topics = request.topics.iter().filter(|t| t.topic.as_str() == topic);
        topics.any(|t| t.partitions.iter().any(|p| p.partition == index))
    };
    let _permit = enter_named(shard, named).await;
    let image = shard.image();
    let unknown = EpochEnd { leader_epoch: LeaderEpoch(-1), end_offset: Offset(-1) };
    let is_broker = context.rights.sees(Operation::ClusterAction, Resource::Cluster);
    // A client that knows a later epoch may have read from this broker's successor. It would take "unknown epoch" for a
    // truncation, and reset its offset. But the epoch may also be that of a deleted topic with the same name.
    let is_later = |name: &str, asked: &OffsetForLeaderPartition| {
        let known = image.topic(name).and_then(|topic| topic.partition(asked.partition));
        known.is_some_and(|known| known.replicas.len() > 1 && known.leader_epoch.0 < asked.leader_epoch)
    };
    let pauses = Pauses::new(&shard.runtime);
    let later = request.topics.iter().flat_map(|t| t.partitions.iter().map(|p| is_later(&t.topic, p)));
    let may_be_replaced =
        pauses.collect(later).await.contains(&true) && !shard.controller.is_newest(&shard.runtime, image.index).await;
    let partitions = request.topics.iter().flat_map(|topic| {
        let named = Resource::Topic(&topic.topic);
        let allowed = if is_broker { Ok(()) } else { context.rights.check(Operation::Describe, named) };
        topic.partitions.iter().map(move |p| (&topic.topic, allowed, p))
    });
    let lookups = partitions.map(|(name, allowed, partition)| {
        allowed.and_then(|()| check_complete(&image, name)).map_err(refused)?;
        let resolved = by_name(shard, &image, name, partition.partition, led_partition).map_err(refused)?;
        if may_be_replaced && is_later(name, partition) {
            return Err(refused(ErrorCode::UnknownLeaderEpoch));
        }
        let epoch = LeaderEpoch(partition.leader_epoch);
        let current_leader_epoch = known_epoch(partition.current_leader_epoch);
        Ok((resolved.shard, EpochEndLookup { id: resolved.id, epoch, current_leader_epoch }))
    });
    let unwrap = |reply| match reply {
        PartitionReply::EpochEnds(ends) => ends,
        other => unreachable!("expected end offsets of epochs, got {other:?}"),
    };
    let mut found =
        scatter_resolved(shard, lookups, PartitionRequest::FindEpochEnds, unwrap, stopping).await.into_iter();
    let mut topics = Vec::with_capacity(request.topics.len());
    for topic in request.topics {
        let partitions = topic.partitions.iter().map(|partition| {
            let found = found.next().expect("an answer for each partition");
            let (error, end) = found.map_or_else(|error| (error.code, unknown), |end| (ErrorCode::None, end));
            EpochEndOffset::default()
                .with_error_code(error.code())
                .with_partition(partition.partition)
                .with_leader_epoch(end.leader_epoch.0)
                .with_end_offset(end.end_offset.0)
        });
        let partitions = pauses.collect(partitions).await;
        topics.push(OffsetForLeaderTopicResult::default().with_topic(topic.topic).with_partitions(partitions));
    }
    OffsetForLeaderEpochResponse::default().with_topics(topics)
}
