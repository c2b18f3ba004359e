//! DescribeQuorum: the state of the metadata quorum, as its leader sees it (KIP-595, KIP-836, KIP-853). A node that is
//! a cluster of its own describes itself.

use super::support::metadata_access::MetadataAccess;
use coreline_cluster::controller::CommandError;
use coreline_cluster::controller::node_messages::{Follower, QuorumCall, QuorumState};
use coreline_cluster::controller::voters::{Voter, first_voter_id};
use coreline_controller::meta_properties;
use coreline_formats::error_code::ErrorCode;
use coreline_formats::protocol::codec::text;
use coreline_security::acl_binding::Operation;
use kafka_protocol::messages::describe_quorum_request::TopicData as AskedTopic;
use kafka_protocol::messages::describe_quorum_response::{Listener, Node, PartitionData, ReplicaState, TopicData};
use kafka_protocol::messages::{DescribeQuorumRequest, DescribeQuorumResponse, TopicName};
use std::time::Duration;

const TOPIC: &str = "__cluster_metadata";
/// The first version with directory ids and listeners.
const DIRECTORIES: i16 = 2;
/// How long the answer of the leader may take. While there is none, an operator wants to know that soon.
const WITHIN: Duration = Duration::from_secs(5);
/// The name of the controller listener where this node does not know it.
const LISTENER: &str = "CONTROLLER";

pub(super) async fn handle(
    node: &MetadataAccess<'_>,
    version: i16,
    request: DescribeQuorumRequest,
) -> DescribeQuorumResponse {
    if let Err(error) = node.rights.check_cluster(Operation::Describe) {
        return refuse(version, &error);
    }
    if !names_the_log(&request) {
        return DescribeQuorumResponse::default().with_topics(request.topics.into_iter().map(unknown).collect());
    }
    let config = node.config;
    if config.quorum.is_alone() {
        let listener = &config.listeners[config.registered_listener.0];
        return describe(version, &only_voter(node).await, &listener.name);
    }
    match node.controller.call_quorum_within(node.runtime, QuorumCall::Describe, WITHIN).await {
        Ok(state) => {
            let listener = config.quorum.listener.as_ref().map_or(LISTENER, |listener| &listener.name);
            describe(version, &state, listener)
        }
        Err(error) => refuse(version, &error),
    }
}

fn refuse(version: i16, error: &CommandError) -> DescribeQuorumResponse {
    let response = DescribeQuorumResponse::default().with_error_code(error.code.code());
    if version < DIRECTORIES { response } else { response.with_error_message(Some(text(&error.message))) }
}

/// Returns true if the request asks for partition 0 of the metadata log, and for nothing else.
fn names_the_log(request: &DescribeQuorumRequest) -> bool {
    let [topic] = &*request.topics else { return false };
    topic.topic_name.as_str() == TOPIC && matches!(&*topic.partitions, [only] if only.partition_index == 0)
}

/// Describes the quorum. Entries are numbered from 1 and Kafka's offsets from 0, so the index of the last entry is the
/// end offset.
fn describe(version: i16, state: &QuorumState, listener: &str) -> DescribeQuorumResponse {
    let offset = |index: u64| i64::try_from(index).unwrap_or(i64::MAX);
    let replica = |follower: &Follower| {
        let replica = ReplicaState::default()
            .with_replica_id(follower.node.0.into())
            .with_log_end_offset(offset(follower.last))
            .with_last_fetch_timestamp(follower.heard_ms)
            .with_last_caught_up_timestamp(follower.caught_up_ms);
        if version < DIRECTORIES { replica } else { replica.with_replica_directory_id(follower.directory) }
    };
    let partition = PartitionData::default()
        .with_leader_id(state.leader.0.into())
        .with_leader_epoch(i32::try_from(state.term).unwrap_or(i32::MAX))
        .with_high_watermark(offset(state.committed))
        .with_current_voters(state.voters.iter().map(replica).collect())
        .with_observers(state.observers.iter().map(replica).collect());
    let topic = TopicData::default().with_topic_name(TopicName(text(TOPIC))).with_partitions(vec![partition]);
    let response = DescribeQuorumResponse::default().with_topics(vec![topic]);
    let node = |voter: &Voter| {
        let listener = Listener::default().with_name(text(listener)).with_host(text(&voter.host)).with_port(voter.port);
        Node::default().with_node_id(voter.node.0.into()).with_listeners(vec![listener])
    };
    if version < DIRECTORIES { response } else { response.with_nodes(state.controllers.iter().map(node).collect()) }
}

/// Returns the quorum of a node that is a cluster of its own. Clients reach it as a controller where they reach it as a
/// broker.
async fn only_voter(node: &MetadataAccess<'_>) -> QuorumState {
    let directory = meta_properties::directory_id(node.runtime, node.config).await.unwrap_or_default();
    let (id, image, now) = (node.node_id(), node.image(), node.runtime.wall_ms());
    let controller = image.brokers.get(&id).map(|broker| Voter {
        id: first_voter_id(id),
        node: id,
        directory,
        host: broker.host.clone(),
        port: broker.port,
    });
    QuorumState {
        leader: id,
        term: image.term,
        committed: image.index,
        voters: vec![Follower { node: id, directory, last: image.index, heard_ms: now, caught_up_ms: now }],
        observers: Vec::new(),
        controllers: controller.into_iter().collect(),
    }
}

/// Returns the response for a topic that is not the metadata log.
fn unknown(topic: AskedTopic) -> TopicData {
    let code = ErrorCode::UnknownTopicOrPartition;
    let partitions = topic.partitions.iter().map(|asked| {
        PartitionData::default()
            .with_partition_index(asked.partition_index)
            .with_error_code(code.code())
            .with_error_message(Some(text(code.text())))
    });
    let partitions = partitions.collect();
    TopicData::default().with_topic_name(topic.topic_name).with_partitions(partitions)
}

#[cfg(test)]
mod tests {
    use super::*;
    use coreline_formats::ids::BrokerId;
    use coreline_formats::protocol::frame::{Request, RequestHeader};
    use coreline_formats::protocol::{Api, ApiKey, codec};
    use uuid::Uuid;

    #[test]
    fn all_voters_and_observers_are_described_in_every_version() {
        let follower = |node: i32, last| Follower {
            node: BrokerId(node),
            directory: Uuid::from_u128(node as u128),
            last,
            heard_ms: 50,
            caught_up_ms: 40,
        };
        let voter = |node: i32| Voter {
            id: 9,
            node: BrokerId(node),
            directory: Uuid::nil(),
            host: format!("host-{node}"),
            port: 9093,
        };
        let state = QuorumState {
            leader: BrokerId(2),
            term: 7,
            committed: 30,
            voters: vec![follower(1, 29), follower(2, 31), follower(3, 0)],
            observers: vec![follower(4, 30)],
            controllers: (1..=3).map(voter).collect(),
        };
        for version in 0..=2 {
            let response = describe(version, &state, "C");
            let partition = &response.topics[0].partitions[0];
            assert_eq!((partition.leader_id.0, partition.leader_epoch, partition.high_watermark), (2, 7, 30));
            let replicas = partition.current_voters.iter().chain(&partition.observers);
            let found: Vec<_> = replicas.map(|r| (r.replica_id.0, r.log_end_offset)).collect();
            assert_eq!(found, [(1, 29), (2, 31), (3, 0), (4, 30)]);
            let nodes =
                response.nodes.iter().flat_map(|n| n.listeners.iter().map(move |l| (n.node_id.0, l.host.as_str())));
            let expected: &[(i32, &str)] = &[(1, "host-1"), (2, "host-2"), (3, "host-3")];
            assert_eq!(nodes.collect::<Vec<_>>(), if version < 2 { &[] } else { expected });
            // A field that the version does not have would panic here.
            let api = Api::of(ApiKey::DescribeQuorum);
            let header = RequestHeader { api_key: 55, api_version: version, correlation_id: 1, client_id: None };
            assert!(!codec::encode(&Request { api, header, fallback: false }, &response).is_empty());
        }
    }
}
