//! DescribeTopicPartitions: topics in pages, sorted by name (KIP-966). Lists of all topics leave out those that the
//! client may not describe.

use coreline_cluster::controller::TopicImage;
use coreline_formats::cold::Gather;
use coreline_formats::error_code::ErrorCode;
use coreline_formats::log::local_schema_logs::is_local_log;
use coreline_formats::protocol::codec::text;
use coreline_formats::protocol::topic_name;
use coreline_node::Shard;
use coreline_node::net::RequestContext;
use coreline_node::requests::client_view::ClientView;
use coreline_security::Resource;
use coreline_security::acl_binding::Operation;
use kafka_protocol::messages::describe_topic_partitions_request::TopicRequest;
use kafka_protocol::messages::describe_topic_partitions_response::{
    Cursor, DescribeTopicPartitionsResponsePartition, DescribeTopicPartitionsResponseTopic,
};
use kafka_protocol::messages::{DescribeTopicPartitionsRequest, DescribeTopicPartitionsResponse, TopicName};
use std::collections::BTreeSet;
use std::rc::Rc;

/// `max.request.partition.size.limit` of Kafka.
const PARTITIONS_MAX: usize = 2000;
const NO_OPERATIONS: i32 = i32::MIN;

pub(super) async fn handle(
    shard: &Rc<Shard>,
    context: &RequestContext,
    request: DescribeTopicPartitionsRequest,
) -> DescribeTopicPartitionsResponse {
    let (image, rights) = (shard.image(), &context.rights);
    if !cursor_is_valid(&request) {
        let refused = |t: &TopicRequest| failed(&t.name.0, ErrorCode::InvalidRequest);
        return DescribeTopicPartitionsResponse::default().with_topics(request.topics.iter().map(refused).collect());
    }
    let (from, first) = request
        .cursor
        .as_ref()
        .map_or(("", 0), |c| (c.topic_name.0.as_str(), usize::try_from(c.partition_index).unwrap_or(0)));
    let wants_all = request.topics.is_empty();
    let all = wants_all.then(|| image.visible_topics().map(|topic| &*topic.name)).into_iter().flatten();
    let asked: BTreeSet<&str> = request.topics.iter().map(|t| t.name.0.as_str()).gather();
    let mut left = usize::try_from(request.response_partition_limit).unwrap_or(0).clamp(1, PARTITIONS_MAX);
    let view = ClientView::new(shard, &image, context.listener());
    let mut answer = DescribeTopicPartitionsResponse::default();
    for name in all.chain(asked) {
        // There may be thousands: clients name the topics of all later pages, too.
        shard.runtime.yield_if_due().await;
        if name < from || wants_all && !rights.sees(Operation::Describe, Resource::Topic(name)) {
            continue;
        }
        if left == 0 {
            return answer.with_next_cursor(Some(cursor(name, 0)));
        }
        if let Err(code) = rights.check(Operation::Describe, Resource::Topic(name)) {
            answer.topics.push(failed(name, code));
            continue;
        }
        let operations = rights.operations(Resource::Topic(name));
        let Some(topic) = image.topic(name) else {
            answer.topics.push(unknown(name).with_topic_authorized_operations(operations));
            continue;
        };
        let start = if name == from { first } else { 0 };
        let (described, next) = describe(&view, topic, start, left);
        left -= described.partitions.len();
        answer.topics.push(described.with_topic_authorized_operations(operations));
        if let Some(next) = next {
            return answer.with_next_cursor(Some(cursor(name, next)));
        }
    }
    answer
}

fn cursor(name: &str, partition: usize) -> Cursor {
    let index = i32::try_from(partition).expect("indexes are 31 bits");
    Cursor::default().with_topic_name(TopicName(text(name))).with_partition_index(index)
}

/// Returns true if there is no cursor, or if it is at a partition of a requested topic.
fn cursor_is_valid(request: &DescribeTopicPartitionsRequest) -> bool {
    let Some(cursor) = &request.cursor else { return true };
    let asked = request.topics.is_empty() || request.topics.iter().any(|t| t.name == cursor.topic_name);
    cursor.partition_index >= 0 && asked
}

fn unknown(name: &str) -> DescribeTopicPartitionsResponseTopic {
    let valid = topic_name::check(name).is_ok();
    let code = if valid { ErrorCode::UnknownTopicOrPartition } else { ErrorCode::InvalidTopicException };
    failed(name, code)
}

fn failed(name: &str, code: ErrorCode) -> DescribeTopicPartitionsResponseTopic {
    DescribeTopicPartitionsResponseTopic::default()
        .with_error_code(code.code())
        .with_name(Some(TopicName(text(name))))
        .with_topic_authorized_operations(NO_OPERATIONS)
}

/// Describes up to `limit` partitions from `start`. Also returns the index of the next partition, if there is one.
fn describe(
    view: &ClientView<'_>,
    topic: &TopicImage,
    start: usize,
    limit: usize,
) -> (DescribeTopicPartitionsResponseTopic, Option<usize>) {
    let end = topic.partitions.len().min(start.saturating_add(limit));
    let partitions = (start..end).map(|i| partition(view, topic, i)).collect();
    let described = DescribeTopicPartitionsResponseTopic::default()
        .with_name(Some(TopicName(text(&topic.name))))
        .with_topic_id(topic.id.0)
        .with_is_internal(topic.internal || is_local_log(&topic.name))
        .with_partitions(partitions);
    (described, (end < topic.partitions.len()).then_some(end))
}

fn partition(view: &ClientView<'_>, topic: &TopicImage, index: usize) -> DescribeTopicPartitionsResponsePartition {
    let (partition, is_offline) = (&topic.partitions[index], view.is_on_offline_disk(topic.partition_id(index)));
    // Unlike in Metadata, a partition without a leader has no error code.
    let leader = view.leader(partition).ok().filter(|_| !is_offline).map_or(-1, |leader| leader.id.0);
    DescribeTopicPartitionsResponsePartition::default()
        .with_partition_index(i32::try_from(index).expect("indexes are 31 bits"))
        .with_leader_id(leader.into())
        .with_leader_epoch(partition.leader_epoch.0)
        .with_replica_nodes(view.ids(partition, &partition.replicas))
        .with_isr_nodes(view.ids(partition, &partition.isr))
        .with_eligible_leader_replicas(Some(view.ids(partition, &partition.eligible)))
        .with_last_known_elr(Some(Vec::new()))
        .with_offline_replicas(if is_offline {
            view.ids(partition, &partition.replicas)
        } else {
            view.offline(partition)
        })
}
