//! Appends of the node's own records, such as audit events and dead letters.

use super::messages::{AppendRequest, PartitionBatch, PartitionReply, PartitionRequest};
use super::partition_requests::scatter;
use super::resolve::led_partition;
use crate::Shard;
use bytes::{Bytes, BytesMut};
use coreline_cluster::controller::{ClusterImage, CommandError};
use coreline_formats::error_code::ErrorCode;
use coreline_formats::ids::PartitionId;
use coreline_store::{Acks, AppendError};
use std::time::Duration;

/// Appends a batch to a partition that this broker leads, on any shard, and waits for the in-sync replicas. `check` gets the
/// metadata by which the batch is routed.
pub async fn append_as_leader(
    shard: &Shard,
    id: PartitionId,
    batch: Bytes,
    within: Duration,
    check: impl FnOnce(&ClusterImage) -> Result<(), CommandError>,
) -> Result<(), CommandError> {
    let permit = shard.gate.enter_unless_closed(|moving| moving == id).await;
    let image = shard.image();
    check(&image)?;
    let topic = image.visible_topic_by_id(id.topic).ok_or(ErrorCode::UnknownTopicId);
    let found = topic.and_then(|topic| led_partition(shard, topic, id.index.0));
    let owner = found.map_err(|code| CommandError::new(code, code.text()))?.0.shard;
    if let Some(shortfall) = shard.write_refusals.of_id(&shard.config, &image, id) {
        return Err(CommandError::new(ErrorCode::NotEnoughReplicas, shortfall.to_string()));
    }
    let now_ms = shard.runtime.wall_ms();
    let within = Some(within);
    let wrap =
        |batches| PartitionRequest::Append(AppendRequest { acks: Acks::All, now_ms, batches, within, is_light: false });
    let unwrap = |reply| match reply {
        PartitionReply::Appended(reply) => reply.results,
        other => unreachable!("expected the result of an append, got {other:?}"),
    };
    let stopping = || Err(AppendError::new(ErrorCode::NotLeaderOrFollower, "the node is shutting down"));
    let batch = PartitionBatch { id, records: BytesMut::from(batch), guard: None };
    let mut results = scatter(shard, vec![(owner, batch)], wrap, unwrap, stopping).await;
    drop(permit);
    results.remove(0).map(drop).map_err(|error| CommandError::new(error.code, error.message))
}
