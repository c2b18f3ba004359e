//! CompactTopic, an API of Coreline: starts the compaction of a topic's partitions, or reports how far compaction is.

use crate::Shard;
use crate::cores::messages::{PartitionReply, PartitionRequest};
use crate::cores::partition_requests::{refused, scatter_resolved, stopping};
use crate::cores::resolve::{enter_named, led_partition};
use crate::net::RequestContext;
use coreline_formats::error_code::ErrorCode;
use coreline_formats::protocol::compact_topic::{CompactTopicRequest, CompactTopicResponse, CompactedPartition};
use coreline_io::Runtime;
use coreline_security::Resource;
use coreline_security::acl_binding::Operation;
use coreline_store::{CompactionState, ReadError};
use std::collections::BTreeSet;

pub(super) async fn handle<R: Runtime>(
    shard: &Shard<R>,
    context: &RequestContext,
    mut request: CompactTopicRequest,
) -> CompactTopicResponse {
    let refuse = |code: ErrorCode, message: String| CompactTopicResponse {
        error_code: code.code(),
        error_message: Some(message),
        partitions: Vec::new(),
    };
    let needed = if request.begin { Operation::AlterConfigs } else { Operation::Describe };
    if let Err(code) = context.rights.check(needed, Resource::Topic(&request.topic)) {
        return refuse(code, format!("the client needs {} permission on topic {}", needed.name(), request.topic));
    }
    let count = request.partitions.len();
    let remove_repeated = move || {
        let mut seen = BTreeSet::new();
        request.partitions.retain(|index| seen.insert(*index));
        request
    };
    let request = shard.off_core_if_many(count, remove_repeated).await;
    let named = |topic: &str, index: i32| {
        topic == request.topic && (request.partitions.is_empty() || request.partitions.contains(&index))
    };
    let _permit = enter_named(shard, named).await;
    let image = shard.image();
    let Some(topic) = image.topic(&request.topic) else {
        return refuse(ErrorCode::UnknownTopicOrPartition, format!("topic {} does not exist", request.topic));
    };
    let indexes: Vec<i32> = if request.partitions.is_empty() {
        (0..i32::try_from(topic.partitions.len()).unwrap_or(i32::MAX)).collect()
    } else {
        request.partitions
    };
    let items = indexes.iter().map(|index| {
        let (resolved, _) = led_partition(shard, topic, *index).map_err(|code| match topic.partition(*index) {
            Some(partition) if code == ErrorCode::NotLeaderOrFollower => ReadError::new(
                code,
                format!("it is on broker {}: send the compaction request to that broker", partition.leader),
            ),
            _ => refused(code),
        })?;
        Ok((resolved.shard, (resolved.id, request.begin)))
    });
    let unwrap = |reply| match reply {
        PartitionReply::CompactionStates(states) => states,
        other => unreachable!("expected states of compactions, got {other:?}"),
    };
    let answers = scatter_resolved(shard, items, PartitionRequest::Compact, unwrap, stopping).await;
    let partition = |(&index, answer): (&i32, Result<CompactionState, ReadError>)| {
        let mut partition = CompactedPartition { index, ..CompactedPartition::default() };
        match answer {
            Ok(state) => {
                partition.pending = state.pending;
                (partition.start, partition.compacted_end, partition.end) =
                    (state.log_start.0, state.compacted_end.0, state.high_watermark.0);
                partition.error_message = state.failure;
                if partition.error_message.is_some() {
                    partition.error_code = ErrorCode::KafkaStorageError.code();
                }
            }
            Err(error) => {
                partition.error_code = error.code.code();
                partition.error_message = Some(error.message);
            }
        }
        partition
    };
    let partitions = indexes.iter().zip(answers).map(partition).collect();
    CompactTopicResponse { error_code: 0, error_message: None, partitions }
}
