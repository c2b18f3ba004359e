//! Writes transaction markers into partitions, on the shards that own them.

use super::messages::{PartitionReply, PartitionRequest};
use super::partition_requests::scatter_resolved;
use super::resolve::{Resolved, led_partition};
use crate::Shard;
use coreline_cluster::controller::ClusterImage;
use coreline_formats::error_code::ErrorCode;
use coreline_formats::ids::{Offset, PartitionId};
use coreline_store::{AppendError, TxnMarker};
use std::cell::Cell;
use std::time::Duration;

/// How long markers may wait for other replicas. The markers of other transactions, which are written together with
/// them, wait as long; those that are late are sent again, which does no harm.
const REPLICATED_WITHIN: Duration = Duration::from_secs(1);

/// Writes each marker into its partition, with one message and one group commit per shard. When this returns, the
/// markers are on all in-sync replicas; the offsets are in the order of the markers.
///
/// The error is `UNKNOWN_TOPIC_OR_PARTITION` for a partition that does not exist, `NOT_ENOUGH_REPLICAS` or
/// `REQUEST_TIMED_OUT` if other replicas do not get the marker, and `NOT_LEADER_OR_FOLLOWER` when the node stops.
pub async fn write_markers(shard: &Shard, markers: Vec<TxnMarker>) -> Vec<Result<Offset, AppendError>> {
    let image = shard.image();
    let has_replicas = Cell::new(false);
    let resolved = markers.into_iter().map(|marker| {
        let (resolved, is_replicated) = resolve(shard, &image, marker.partition)?;
        has_replicas.set(has_replicas.get() || is_replicated);
        Ok((resolved.shard, marker))
    });
    // All markers are resolved before the first one is sent.
    let wrap = |markers| {
        let within = has_replicas.get().then_some(REPLICATED_WITHIN);
        PartitionRequest::WriteMarkers { markers, within }
    };
    let unwrap = |reply| match reply {
        PartitionReply::MarkersWritten(results) => results,
        other => unreachable!("expected the offsets of markers, got {other:?}"),
    };
    let stopping = || AppendError::new(ErrorCode::NotLeaderOrFollower, "the node is shutting down");
    scatter_resolved(shard, resolved, wrap, unwrap, stopping).await
}

/// Returns the partition of a marker, and whether other brokers have replicas of it.
fn resolve(shard: &Shard, image: &ClusterImage, id: PartitionId) -> Result<(Resolved, bool), AppendError> {
    let refused = |code: ErrorCode| AppendError::new(code, code.text());
    let topic = image.topic_by_id(id.topic).ok_or_else(|| refused(ErrorCode::UnknownTopicOrPartition))?;
    let (resolved, partition) = led_partition(shard, topic, id.index.0).map_err(refused)?;
    // Markers wait for all in-sync replicas, as with acks=all.
    if let Some(shortfall) = shard.write_refusals.of(&shard.config, image, topic, id.index.0, partition) {
        return Err(AppendError::new(ErrorCode::NotEnoughReplicas, shortfall.to_string()));
    }
    Ok((resolved, partition.replicas.len() > 1))
}
