//! A broker of Kafka 2.8 for tests: it has the topic `t`, of which the group `g` has read partition 1 up to offset 5. The
//! workers of a Kafka Connect are a group, too. Its coordinators are still loading when it is first asked for its groups.

use super::{str_bytes, topic_name};
use bytes::{BufMut, Bytes, BytesMut};
use coreline_connection::{ConnectOptions, Route};
use coreline_formats::error_code::ErrorCode;
use kafka_protocol::messages::api_versions_response::ApiVersion;
use kafka_protocol::messages::list_groups_response::ListedGroup;
use kafka_protocol::messages::metadata_response::{
    MetadataResponseBroker, MetadataResponsePartition, MetadataResponseTopic,
};
use kafka_protocol::messages::offset_fetch_response::{OffsetFetchResponsePartition, OffsetFetchResponseTopic};
use kafka_protocol::messages::{
    ApiKey, ApiVersionsResponse, BrokerId, FindCoordinatorResponse, ListGroupsResponse, MetadataResponse,
    OffsetFetchResponse, ResponseHeader,
};
use kafka_protocol::protocol::{Encodable, HeaderVersion};
use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

/// The APIs, and their highest versions.
const APIS: [(ApiKey, i16); 5] = [
    (ApiKey::ApiVersions, 3),
    (ApiKey::FindCoordinator, 3),
    (ApiKey::ListGroups, 4),
    (ApiKey::OffsetFetch, 7),
    (ApiKey::Metadata, 11),
];

#[derive(Debug, Default)]
struct OldKafka {
    has_loaded: AtomicBool,
}

/// Returns the settings of connections that lead to this broker, whatever their address is.
pub(crate) fn old_kafka() -> ConnectOptions {
    ConnectOptions { route: Some(Arc::new(OldKafka::default())), ..Duration::from_secs(60).into() }
}

impl Route for OldKafka {
    fn ask(&self, _address: &str, request: &[u8], _within: Duration) -> io::Result<Bytes> {
        let api = APIS.iter().find(|(api, _)| *api as i16 == i16::from_be_bytes([request[4], request[5]]));
        Ok(match api.expect("an API of this broker").0 {
            ApiKey::ApiVersions => {
                let known =
                    |(api, max): (ApiKey, i16)| ApiVersion::default().with_api_key(api as i16).with_max_version(max);
                answer(request, &ApiVersionsResponse::default().with_api_keys(APIS.map(known).into()))
            }
            ApiKey::FindCoordinator => {
                answer(request, &FindCoordinatorResponse::default().with_host(str_bytes("old")).with_port(9092))
            }
            ApiKey::ListGroups if !self.has_loaded.swap(true, Ordering::Relaxed) => {
                let loading = ErrorCode::CoordinatorLoadInProgress.code();
                answer(request, &ListGroupsResponse::default().with_error_code(loading))
            }
            ApiKey::ListGroups => {
                let group = |(id, protocol): (&str, &str)| {
                    ListedGroup::default().with_group_id(str_bytes(id).into()).with_protocol_type(str_bytes(protocol))
                };
                let groups = [("workers", "connect"), ("g", "consumer"), ("without-members", "")].map(group);
                answer(request, &ListGroupsResponse::default().with_groups(groups.into()))
            }
            ApiKey::OffsetFetch => {
                let partition =
                    OffsetFetchResponsePartition::default().with_partition_index(1).with_committed_offset(5);
                let partition = partition.with_committed_leader_epoch(2).with_metadata(Some(str_bytes("m")));
                let topic = OffsetFetchResponseTopic::default().with_name(topic_name("t"));
                let topic = topic.with_partitions(vec![partition]);
                answer(request, &OffsetFetchResponse::default().with_topics(vec![topic]))
            }
            _ => {
                let partition = |index: i32| {
                    let nodes = vec![BrokerId(1), BrokerId(2)];
                    let partition = MetadataResponsePartition::default().with_partition_index(index);
                    partition.with_leader_id(BrokerId(2)).with_replica_nodes(nodes.clone()).with_isr_nodes(nodes)
                };
                let topic = MetadataResponseTopic::default().with_name(Some(topic_name("t")));
                let topic = topic.with_partitions([1, 0].map(partition).into());
                let broker = MetadataResponseBroker::default().with_node_id(BrokerId(2)).with_host(str_bytes("old"));
                let response = MetadataResponse::default().with_brokers(vec![broker.with_port(9092)]);
                answer(request, &response.with_topics(vec![topic]))
            }
        })
    }
}

/// Returns the frame of a response, in the version of the request.
pub(crate) fn answer<P: Encodable + HeaderVersion>(request: &[u8], response: &P) -> Bytes {
    let version = i16::from_be_bytes([request[6], request[7]]);
    let correlation_id = i32::from_be_bytes([request[8], request[9], request[10], request[11]]);
    let header = ResponseHeader::default().with_correlation_id(correlation_id);
    let mut frame = BytesMut::new();
    frame.put_u32(0);
    header.encode(&mut frame, P::header_version(version)).expect("a known version");
    response.encode(&mut frame, version).expect("a version that this broker knows");
    let size = frame.len() as u32 - 4;
    frame[..4].copy_from_slice(&size.to_be_bytes());
    frame.freeze()
}
