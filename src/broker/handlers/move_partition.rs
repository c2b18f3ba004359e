//! MovePartition, an API of Coreline: lists the cores of this node's partitions, and moves a partition to another core.

use coreline_cluster::controller::{ClusterImage, CommandError};
use coreline_formats::error_code::ErrorCode;
use coreline_formats::ids::{PartitionId, PartitionIndex};
use coreline_formats::protocol::move_partition::{MovePartitionRequest, MovePartitionResponse, PlacedPartition};
use coreline_node::Shard;
use coreline_node::cores::partition_moves::move_partition;
use coreline_node::net::RequestContext;
use coreline_security::acl_binding::Operation;
use std::rc::Rc;

/// The core in requests that move nothing.
const ONLY_LIST: i32 = -1;

pub(super) async fn handle(
    shard: &Rc<Shard>,
    context: &RequestContext,
    request: MovePartitionRequest,
) -> MovePartitionResponse {
    let needed = if request.to_core == ONLY_LIST { Operation::Describe } else { Operation::Alter };
    match context.rights.check_cluster(needed) {
        Ok(()) => move_or_list(shard, request).await,
        Err(CommandError { code, message }) => {
            MovePartitionResponse { error_code: code.code(), error_message: Some(message), ..Default::default() }
        }
    }
}

pub(super) async fn move_or_list(shard: &Rc<Shard>, request: MovePartitionRequest) -> MovePartitionResponse {
    let found = match u16::try_from(request.to_core) {
        Ok(to) => move_one(shard, &request, to).await,
        Err(_) if request.to_core == ONLY_LIST => placed(shard, &shard.image(), &request),
        Err(_) => {
            let message = format!("core {} does not exist", request.to_core);
            Err(CommandError::new(ErrorCode::InvalidRequest, message))
        }
    };
    let (code, error_message, partitions) = match found {
        Ok(partitions) => (ErrorCode::None, None, partitions),
        Err(error) => (error.code, Some(error.message), Vec::new()),
    };
    let cores = i32::try_from(shard.shards).unwrap_or(i32::MAX);
    MovePartitionResponse { error_code: code.code(), error_message, cores, partitions }
}

/// Returns the new place of the partition. The metadata of this shard may not show it: a stopping shard gets no more.
async fn move_one(
    shard: &Rc<Shard>,
    request: &MovePartitionRequest,
    to: u16,
) -> Result<Vec<PlacedPartition>, CommandError> {
    let image = shard.image();
    let topic = request.topic.as_ref().and_then(|name| image.topic(name));
    let Some(topic) = topic.filter(|topic| topic.partition(request.partition).is_some()) else {
        return Err(unknown(request));
    };
    let partition = PartitionId { topic: topic.id, index: PartitionIndex(request.partition) };
    move_partition(shard, partition, to).await?;
    Ok(vec![PlacedPartition { topic: topic.name.to_string(), index: request.partition, core: to.into() }])
}

/// Lists the partitions that were asked for, as far as they are on this node.
fn placed(
    shard: &Shard,
    image: &ClusterImage,
    request: &MovePartitionRequest,
) -> Result<Vec<PlacedPartition>, CommandError> {
    let (mut found, mut elsewhere) = (Vec::new(), None);
    for topic in image.visible_topics().filter(|topic| request.topic.as_ref().is_none_or(|name| **name == *topic.name))
    {
        for (index, partition) in (0..).zip(&topic.partitions) {
            if request.partition != -1 && request.partition != index {
                continue;
            }
            if partition.is_on(shard.node_id()) {
                let core = i32::from(shard.core_of(partition).0);
                found.push(PlacedPartition { topic: topic.name.to_string(), index, core });
            } else {
                elsewhere = Some(partition.leader);
            }
        }
    }
    match elsewhere {
        _ if !found.is_empty() || request.topic.is_none() => Ok(found),
        None => Err(unknown(request)),
        Some(broker) => {
            let message = format!("the partition is on broker {broker}: send the request to that broker");
            Err(CommandError::new(ErrorCode::NotLeaderOrFollower, message))
        }
    }
}

fn unknown(request: &MovePartitionRequest) -> CommandError {
    let message = match (&request.topic, request.partition) {
        (None, _) => "specify the topic and the index of the partition to move".to_owned(),
        (Some(topic), -1) => format!("topic {topic} does not exist, or the request names no partition"),
        (Some(topic), partition) => format!("partition {topic}-{partition} does not exist"),
    };
    CommandError::new(ErrorCode::UnknownTopicOrPartition, message)
}
