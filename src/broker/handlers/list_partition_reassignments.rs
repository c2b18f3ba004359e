//! ListPartitionReassignments: the partitions that are getting other replicas (KIP-455).

use super::support::metadata_access::MetadataAccess;
use coreline_cluster::controller::commands::is_reassigning;
use coreline_cluster::controller::{PartitionImage, TopicImage};
use coreline_formats::ids::BrokerId;
use coreline_formats::protocol::codec::text;
use coreline_security::acl_binding::Operation;
use kafka_protocol::messages::list_partition_reassignments_response::{
    OngoingPartitionReassignment, OngoingTopicReassignment,
};
use kafka_protocol::messages::{
    BrokerId as CodecId, ListPartitionReassignmentsRequest, ListPartitionReassignmentsResponse, TopicName,
};

pub(super) async fn handle(
    node: &MetadataAccess<'_>,
    request: ListPartitionReassignmentsRequest,
) -> ListPartitionReassignmentsResponse {
    let response = ListPartitionReassignmentsResponse::default().with_error_message(None);
    let found = match node.rights.check_cluster(Operation::Describe) {
        Ok(()) => node.newest_image(request.timeout_ms).await,
        Err(error) => Err(error),
    };
    let image = match found {
        Ok(image) => image,
        Err(error) => {
            let response = response.with_error_code(error.code.code());
            return response.with_error_message(Some(text(&error.message)));
        }
    };
    // As in Kafka, unknown topics and partitions are left out.
    let wanted: Vec<(&TopicImage, Option<&[i32]>)> = match &request.topics {
        None => image.visible_topics().map(|topic| (&**topic, None)).collect(),
        Some(asked) => {
            let named = asked.iter().map(|asked| (image.topic(&asked.name), &asked.partition_indexes[..]));
            named.filter_map(|(topic, indexes)| Some((&**topic?, Some(indexes)))).collect()
        }
    };
    let mut topics = Vec::new();
    for (topic, indexes) in wanted {
        topics.extend(match indexes {
            None => going_on(topic, 0..topic.partitions.len() as i32),
            Some(indexes) => going_on(topic, indexes.iter().copied()),
        });
        // There may be thousands.
        node.runtime.yield_if_due().await;
    }
    response.with_topics(topics)
}

/// Returns those of a topic's partitions that are getting other replicas; `None` if there are none.
fn going_on(topic: &TopicImage, indexes: impl Iterator<Item = i32>) -> Option<OngoingTopicReassignment> {
    let found = indexes.filter_map(|index| Some((index, topic.partition(index)?)));
    let found = found.filter(|(_, partition)| is_reassigning(partition));
    let partitions: Vec<_> = found.map(|(index, partition)| describe(index, partition)).collect();
    (!partitions.is_empty()).then(|| {
        let name = TopicName(text(&topic.name));
        OngoingTopicReassignment::default().with_name(name).with_partitions(partitions)
    })
}

fn describe(index: i32, partition: &PartitionImage) -> OngoingPartitionReassignment {
    let ids = |replicas: &[BrokerId]| replicas.iter().map(|id| CodecId(id.0)).collect();
    OngoingPartitionReassignment::default()
        .with_partition_index(index)
        .with_replicas(ids(&partition.replicas))
        .with_adding_replicas(ids(&partition.adding))
        .with_removing_replicas(ids(&partition.removing))
}
