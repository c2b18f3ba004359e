//! WriteTxnMarkers: writes transaction markers into partitions. Coordinators of other nodes send this request, and tools that end
//! a hanging transaction (KIP-664).

use coreline_audit::{Changes, record_markers};
use coreline_formats::error_code::ErrorCode;
use coreline_formats::ids::{ProducerEpoch, ProducerId};
use coreline_formats::protocol::MARKERS_WITH_TRANSACTION_VERSION;
use coreline_node::Shard;
use coreline_node::coordinator::transactions::trashed_topics::deleted_since;
use coreline_node::cores::resolve::led_partition;
use coreline_node::cores::txn_markers::write_markers;
use coreline_node::net::RequestContext;
use coreline_node::security::audit;
use coreline_security::Resource;
use coreline_security::acl_binding::Operation;
use coreline_store::TxnMarker;
use kafka_protocol::messages::write_txn_markers_request::WritableTxnMarkerTopic;
use kafka_protocol::messages::write_txn_markers_response::{
    WritableTxnMarkerPartitionResult, WritableTxnMarkerResult, WritableTxnMarkerTopicResult,
};
use kafka_protocol::messages::{WriteTxnMarkersRequest, WriteTxnMarkersResponse};

pub(super) async fn handle(
    shard: &Shard,
    context: &RequestContext,
    request: WriteTxnMarkersRequest,
) -> WriteTxnMarkersResponse {
    let is_tool = context.rights.sees(Operation::Alter, Resource::Cluster);
    let allowed = if is_tool { Ok(()) } else { context.rights.check(Operation::ClusterAction, Resource::Cluster) };
    let (image, now_ms) = (shard.image(), shard.runtime.wall_ms());
    // For each partition of the request: an error, or the position in `markers`.
    let (mut places, mut markers) = (Vec::new(), Vec::new());
    for asked in &request.markers {
        let marker = |partition| TxnMarker {
            partition,
            producer_id: ProducerId(asked.producer_id.0),
            producer_epoch: ProducerEpoch(asked.producer_epoch),
            coordinator_epoch: asked.coordinator_epoch,
            commit: asked.transaction_result,
            v2: asked.transaction_version >= 2,
        };
        for WritableTxnMarkerTopic { name, partition_indexes: indexes, .. } in &asked.topics {
            let name = name.as_str();
            let topic = allowed.and_then(|()| image.topic_or_trashed(name).ok_or(ErrorCode::UnknownTopicOrPartition));
            for index in indexes {
                places.push(topic.and_then(|topic| led_partition(shard, topic, *index)).map(|(resolved, _)| {
                    markers.push(marker(resolved.id));
                    markers.len() - 1
                }));
                // The coordinator may not know yet that the topic it means is in the trash.
                let Ok(topic) = topic else { continue };
                let earlier = deleted_since(&image, name, *index, now_ms).filter(|other| other.id != topic.id);
                let led = earlier.filter_map(|other| led_partition(shard, other, *index).ok());
                markers.extend(led.map(|(resolved, _)| marker(resolved.id)));
            }
        }
    }
    let written = write_markers(shard, markers).await;
    let mut codes = places.into_iter().map(|place| match place {
        Ok(at) => written[at].as_ref().map_or_else(|error| error.code, |_| ErrorCode::None),
        Err(code) => code,
    });
    let markers = request.markers.into_iter().map(|asked| {
        let topics = asked.topics.into_iter().map(|topic| {
            let partitions = topic.partition_indexes.iter().map(|index| {
                let code = codes.next().expect("an answer for each partition");
                WritableTxnMarkerPartitionResult::default().with_partition_index(*index).with_error_code(code.code())
            });
            let partitions = partitions.collect();
            WritableTxnMarkerTopicResult::default().with_name(topic.name).with_partitions(partitions)
        });
        WritableTxnMarkerResult::default().with_producer_id(asked.producer_id).with_topics(topics.collect())
    });
    let response = WriteTxnMarkersResponse::default().with_markers(markers.collect());
    let header = &context.request.header;
    let is_coordinator = header.api_version >= MARKERS_WITH_TRANSACTION_VERSION
        && header.client_id.as_deref().is_some_and(|id| id.starts_with("broker-"))
        && context.rights.sees(Operation::ClusterAction, Resource::Cluster);
    if !is_coordinator {
        let mut changes = Changes::default();
        record_markers(&response, &mut changes);
        audit::changed(shard.audit.as_ref(), &context.actor(), changes);
    }
    response
}
