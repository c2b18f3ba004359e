//! DeleteRecords: moves the log start offset of partitions (KIP-107). Responds once the new offsets are durable on all
//! replicas that may lead next.

use coreline_cluster::controller::ClusterImage;
use coreline_config::topic_protection_and_trash::is_protected;
use coreline_formats::error_code::ErrorCode;
use coreline_formats::ids::Offset;
use coreline_io::Monotonic;
use coreline_node::Shard;
use coreline_node::cores::messages::{PartitionReply, PartitionRequest};
use coreline_node::cores::partition_requests::{refused, scatter, scatter_resolved, stopping};
use coreline_node::cores::pauses::Pauses;
use coreline_node::cores::resolve::{Resolved, enter_named, led_partition};
use coreline_node::net::RequestContext;
use coreline_security::Resource;
use coreline_security::acl_binding::Operation;
use coreline_store::ReadError;
use kafka_protocol::messages::delete_records_request::DeleteRecordsPartition;
use kafka_protocol::messages::delete_records_response::{DeleteRecordsPartitionResult, DeleteRecordsTopicResult};
use kafka_protocol::messages::{DeleteRecordsRequest, DeleteRecordsResponse};
use std::time::Duration;

/// The low watermark of a partition with an error.
const NO_LOW_WATERMARK: i64 = -1;

/// A partition whose records are deleted.
struct Target {
    partition: Resolved,
    /// Records before this offset are deleted.
    to: Offset,
    /// True if other brokers have replicas.
    is_replicated: bool,
}

pub(super) async fn handle(
    shard: &Shard,
    context: &RequestContext,
    request: DeleteRecordsRequest,
) -> DeleteRecordsResponse {
    let named = |topic: &str, index: i32| {
        let mut topics = request.topics.iter().filter(|t| t.name.as_str() == topic);
        topics.any(|t| t.partitions.iter().any(|p| p.partition_index == index))
    };
    let permit = enter_named(shard, named).await;
    let until = shard.runtime.now().plus(Duration::from_millis(u64::try_from(request.timeout_ms).unwrap_or(0)));
    let image = shard.image();
    let partitions = request.topics.iter().flat_map(|topic| {
        let allowed = context.rights.check(Operation::Delete, Resource::Topic(&topic.name));
        topic.partitions.iter().map(move |p| (&topic.name, allowed, p))
    });
    let targets = partitions.map(|(name, allowed, asked)| allowed.and_then(|()| target(shard, &image, name, asked)));
    let pauses = Pauses::new(&shard.runtime);
    let targets: Vec<Result<Target, ErrorCode>> = pauses.collect(targets).await;
    let items = targets.iter().map(|target| {
        let found = target.as_ref().map_err(|code| refused(*code));
        found.map(|Target { partition, to, .. }| (partition.shard, (partition.id, *to)))
    });
    let mut found = scatter_resolved(shard, items, PartitionRequest::DeleteRecords, starts, stopping).await;
    // Clients of a partition that moves to another core wait for all permits, and must not wait for silent replicas.
    drop(permit);
    wait_for_replicas(shard, &targets, &mut found, until).await;
    let mut found = found.into_iter();
    let mut topics = Vec::with_capacity(request.topics.len());
    for topic in request.topics {
        let partitions = topic.partitions.iter().map(|partition| {
            let found = found.next().expect("an answer for each partition");
            let (error, start) =
                found.map_or_else(|e| (e.code, Offset(NO_LOW_WATERMARK)), |start| (ErrorCode::None, start));
            DeleteRecordsPartitionResult::default()
                .with_partition_index(partition.partition_index)
                .with_low_watermark(start.0)
                .with_error_code(error.code())
        });
        let partitions = pauses.collect(partitions).await;
        topics.push(DeleteRecordsTopicResult::default().with_name(topic.name).with_partitions(partitions));
    }
    DeleteRecordsResponse::default().with_topics(topics)
}

fn target(
    shard: &Shard,
    image: &ClusterImage,
    name: &str,
    asked: &DeleteRecordsPartition,
) -> Result<Target, ErrorCode> {
    let topic = image.topic(name).ok_or(ErrorCode::UnknownTopicOrPartition)?;
    let (partition, found) = led_partition(shard, topic, asked.partition_index)?;
    // Clients must not delete the records of coordinators.
    if topic.internal {
        return Err(ErrorCode::InvalidTopicException);
    }
    if image.mirrors.read_only(topic.id).is_some() || is_protected(&topic.configs) {
        return Err(ErrorCode::PolicyViolation);
    }
    Ok(Target { partition, to: Offset(asked.offset), is_replicated: found.replicas.len() > 1 })
}

fn starts(reply: PartitionReply) -> Vec<Result<Offset, ReadError>> {
    match reply {
        PartitionReply::RecordsDeleted(starts) => starts,
        other => unreachable!("expected log start offsets, got {other:?}"),
    }
}

/// Waits until the records are gone on all replicas that may lead next. `found` has the new log start offsets, and gets
/// the errors.
async fn wait_for_replicas(
    shard: &Shard,
    targets: &[Result<Target, ErrorCode>],
    found: &mut [Result<Offset, ReadError>],
    until: Monotonic,
) {
    let (mut places, mut items) = (Vec::new(), Vec::new());
    for (place, (target, start)) in targets.iter().zip(found.iter()).enumerate() {
        if let (Ok(Target { partition, is_replicated: true, .. }), Ok(start)) = (target, start) {
            places.push(place);
            items.push((partition.shard, (partition.id, *start)));
        }
    }
    let within = until.since(shard.runtime.now());
    let wrap = |items| PartitionRequest::AwaitDeletions { items, within };
    let answers = scatter(shard, items, wrap, starts, || Err(stopping())).await;
    for (place, answer) in places.into_iter().zip(answers) {
        found[place] = answer;
    }
}
