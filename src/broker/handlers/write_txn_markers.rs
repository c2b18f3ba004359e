//! WriteTxnMarkers: writes transaction markers into partitions. Coordinators of other nodes send this request, and tools that end
//! a hanging transaction (KIP-664).

use crate::Shard;
use crate::cores::resolve::{by_name, led_partition};
use crate::cores::txn_markers::write_markers;
use crate::net::RequestContext;
use coreline_formats::error_code::ErrorCode;
use coreline_formats::ids::{ProducerEpoch, ProducerId};
use coreline_formats::protocol::txn_markers::Marker;
use coreline_io::Runtime;
use coreline_security::Resource;
use coreline_security::acl_binding::Operation;
use coreline_store::TxnMarker;
use kafka_protocol::messages::write_txn_markers_response::{
    WritableTxnMarkerPartitionResult, WritableTxnMarkerResult, WritableTxnMarkerTopicResult,
};
use kafka_protocol::messages::{TopicName, WriteTxnMarkersResponse};

pub(super) async fn handle<R: Runtime>(
    shard: &Shard<R>,
    context: &RequestContext,
    request: Vec<Marker>,
) -> WriteTxnMarkersResponse {
    let is_tool = context.rights.sees(Operation::Alter, Resource::Cluster);
    let allowed = if is_tool { Ok(()) } else { context.rights.check(Operation::ClusterAction, Resource::Cluster) };
    let image = shard.image();
    // For each partition of the request: an error, or the position in `markers`.
    let (mut places, mut markers) = (Vec::new(), Vec::new());
    for asked in &request {
        for (topic, indexes) in &asked.topics {
            for index in indexes {
                let led = allowed.and_then(|()| by_name(shard, &image, topic, *index, led_partition));
                places.push(led.map(|resolved| {
                    markers.push(TxnMarker {
                        partition: resolved.id,
                        producer_id: ProducerId(asked.producer_id),
                        producer_epoch: ProducerEpoch(asked.producer_epoch),
                        coordinator_epoch: asked.coordinator_epoch,
                        commit: asked.commit,
                        v2: asked.transaction_version >= 2,
                    });
                    markers.len() - 1
                }));
            }
        }
    }
    let written = write_markers(shard, markers).await;
    let mut codes = places.into_iter().map(|place| match place {
        Ok(at) => written[at].as_ref().map_or_else(|error| error.code, |_| ErrorCode::None),
        Err(code) => code,
    });
    let markers = request.into_iter().map(|asked| {
        let topics = asked.topics.into_iter().map(|(name, indexes)| {
            let partitions = indexes.iter().map(|index| {
                let code = codes.next().expect("an answer for each partition");
                WritableTxnMarkerPartitionResult::default().with_partition_index(*index).with_error_code(code.code())
            });
            let partitions = partitions.collect();
            WritableTxnMarkerTopicResult::default().with_name(TopicName(name.into())).with_partitions(partitions)
        });
        WritableTxnMarkerResult::default().with_producer_id(asked.producer_id.into()).with_topics(topics.collect())
    });
    WriteTxnMarkersResponse::default().with_markers(markers.collect())
}
