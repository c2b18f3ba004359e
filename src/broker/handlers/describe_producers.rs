//! DescribeProducers: the active idempotent producers of partitions (KIP-664).

use super::support::repeated_names::NamedPartitions;
use coreline_formats::error_code::ErrorCode;
use coreline_formats::protocol::codec::text;
use coreline_formats::protocol::topic_name;
use coreline_node::Shard;
use coreline_node::cores::messages::{PartitionReply, PartitionRequest};
use coreline_node::cores::partition_requests::{refused, scatter_resolved, stopping};
use coreline_node::cores::pauses::Pauses;
use coreline_node::cores::resolve::{by_name, enter_named, replica_of};
use coreline_node::net::RequestContext;
use coreline_security::Resource;
use coreline_security::acl_binding::Operation;
use coreline_store::{ProducerInfo, ReadError};
use kafka_protocol::messages::describe_producers_response::{PartitionResponse, ProducerState, TopicResponse};
use kafka_protocol::messages::{DescribeProducersRequest, DescribeProducersResponse};

pub(super) async fn handle(
    shard: &Shard,
    context: &RequestContext,
    mut request: DescribeProducersRequest,
) -> DescribeProducersResponse {
    let count: usize = request.topics.iter().map(|topic| 1 + topic.partition_indexes.len()).sum();
    let remove_repeated = move || {
        let mut asked = NamedPartitions::default();
        request.topics.retain_mut(|topic| asked.keep_new(&topic.name, &mut topic.partition_indexes));
        request
    };
    let request = shard.off_core_if_many(count, remove_repeated).await;
    let named = |topic: &str, index: i32| {
        let mut topics = request.topics.iter().filter(|t| t.name.as_str() == topic);
        topics.any(|t| t.partition_indexes.contains(&index))
    };
    let _permit = enter_named(shard, named).await;
    let image = shard.image();
    let partitions =
        request.topics.iter().flat_map(|topic| topic.partition_indexes.iter().map(move |i| (&topic.name, i)));
    let items = partitions.map(|(name, index)| {
        topic_name::check(name).map_err(|error| ReadError::new(ErrorCode::InvalidTopicException, error.to_string()))?;
        context.rights.check(Operation::Read, Resource::Topic(name)).map_err(refused)?;
        // As in Kafka, each replica tells what it knows: tools compare them.
        let resolved = by_name(shard, &image, name, *index, replica_of).map_err(refused)?;
        Ok((resolved.shard, resolved.id))
    });
    let unwrap = |reply| match reply {
        PartitionReply::Producers(producers) => producers,
        other => unreachable!("expected producers, got {other:?}"),
    };
    let mut found = scatter_resolved(shard, items, PartitionRequest::ListProducers, unwrap, stopping).await.into_iter();
    let (pauses, mut topics) = (Pauses::new(&shard.runtime), Vec::with_capacity(request.topics.len()));
    for topic in request.topics {
        let partitions = topic.partition_indexes.iter().map(|index| {
            let response = PartitionResponse::default().with_partition_index(*index);
            match found.next().expect("an answer for each partition") {
                Ok(producers) => response.with_active_producers(producers.iter().map(state).collect()),
                Err(error) => {
                    response.with_error_code(error.code.code()).with_error_message(Some(text(&error.message)))
                }
            }
        });
        let partitions = pauses.collect(partitions).await;
        topics.push(TopicResponse::default().with_name(topic.name).with_partitions(partitions));
    }
    DescribeProducersResponse::default().with_topics(topics)
}

fn state(producer: &ProducerInfo) -> ProducerState {
    ProducerState::default()
        .with_producer_id(producer.producer_id.0.into())
        .with_producer_epoch(i32::from(producer.producer_epoch.0))
        .with_last_sequence(producer.last_sequence)
        .with_last_timestamp(producer.last_timestamp)
        .with_coordinator_epoch(producer.coordinator_epoch)
        .with_current_txn_start_offset(producer.current_txn_start_offset.0)
}
