//! What a single node without security answers to requests about security, replicas and the metadata quorum.

use super::harness::*;
use coreline_formats::error_code::ErrorCode;
use coreline_formats::protocol::codec::text;
use coreline_formats::protocol::{Api, ApiKey};
use coreline_io::sim::SimNode;
use kafka_protocol::messages as m;
use kafka_protocol::protocol::Request as CodecRequest;
use std::ops::RangeInclusive;
use uuid::Uuid;

/// Returns the served versions of an API.
fn versions<T: CodecRequest>() -> RangeInclusive<i16> {
    let api = Api::find(T::KEY).expect("it is served");
    api.min..=api.max
}

fn named(name: &str) -> m::TopicName {
    text(name).into()
}

#[test]
fn authentication_is_refused_on_a_plaintext_listener() {
    let node = Node::start(1, &[]);
    node.world.block_on(async {
        let mut client = node.connect().await;
        let illegal = ErrorCode::IllegalSaslState.code();
        for version in versions::<m::SaslHandshakeRequest>() {
            let response = client.ask(version, &m::SaslHandshakeRequest::default().with_mechanism(text("PLAIN"))).await;
            assert_eq!((response.error_code, response.mechanisms.len()), (illegal, 0));
        }
        for version in versions::<m::SaslAuthenticateRequest>() {
            assert_eq!(client.ask(version, &m::SaslAuthenticateRequest::default()).await.error_code, illegal);
        }
        let refused = ErrorCode::DelegationTokenRequestNotAllowed.code();
        for version in versions::<m::CreateDelegationTokenRequest>() {
            let response = client.ask(version, &m::CreateDelegationTokenRequest::default()).await;
            let found = (response.error_code, response.principal_name.as_str(), response.expiry_timestamp_ms);
            assert_eq!(found, (refused, "ANONYMOUS", -1));
        }
        for version in versions::<m::RenewDelegationTokenRequest>() {
            let response = client.ask(version, &m::RenewDelegationTokenRequest::default()).await;
            assert_eq!((response.error_code, response.expiry_timestamp_ms), (refused, -1));
            let response = client.ask(version, &m::ExpireDelegationTokenRequest::default()).await;
            assert_eq!((response.error_code, response.expiry_timestamp_ms), (refused, -1));
        }
        for version in versions::<m::DescribeDelegationTokenRequest>() {
            assert_eq!(client.ask(version, &m::DescribeDelegationTokenRequest::default()).await.error_code, refused);
        }
    });
}

#[test]
fn access_rules_need_an_authorizer() {
    let node = Node::start(1, &[]);
    node.world.block_on(async {
        let mut client = node.connect().await;
        let disabled = ErrorCode::SecurityDisabled.code();
        let rule = m::create_acls_request::AclCreation::default();
        let rule = rule.with_resource_type(2).with_operation(3).with_permission_type(3);
        let filter = m::delete_acls_request::DeleteAclsFilter::default();
        let filter = filter.with_resource_type_filter(1).with_operation(1).with_permission_type(1);
        let all = m::DescribeAclsRequest::default();
        let all = all.with_resource_type_filter(1).with_operation(1).with_permission_type(1);
        for version in versions::<m::DescribeAclsRequest>() {
            assert_eq!(client.ask(version, &all).await.error_code, disabled);
            let request = m::CreateAclsRequest::default().with_creations(vec![rule.clone(); 2]);
            let codes: Vec<i16> = client.ask(version, &request).await.results.iter().map(|r| r.error_code).collect();
            assert_eq!(codes, [disabled; 2]);
            let request = m::DeleteAclsRequest::default().with_filters(vec![filter.clone(); 3]);
            let results = client.ask(version, &request).await.filter_results;
            assert_eq!(results.iter().map(|r| r.error_code).collect::<Vec<_>>(), [disabled; 3]);
        }
        // As in Kafka, unknown codes close the connection.
        client.send(3, &all.with_operation(0)).await;
        assert!(client.receive::<m::DescribeAclsRequest>(3).await.is_none());
        let mut client = node.connect().await;
        client.send(3, &m::CreateAclsRequest::default().with_creations(vec![rule.with_permission_type(0)])).await;
        assert!(client.receive::<m::CreateAclsRequest>(3).await.is_none());
        let mut client = node.connect().await;
        client.send(3, &m::DeleteAclsRequest::default().with_filters(vec![filter.with_pattern_type_filter(0)])).await;
        assert!(client.receive::<m::DeleteAclsRequest>(3).await.is_none());
    });
}

#[test]
fn credentials_are_checked_before_they_are_stored() {
    use m::alter_user_scram_credentials_request::{ScramCredentialDeletion, ScramCredentialUpsertion};
    use m::describe_user_scram_credentials_request::UserName;
    let node = Node::start(1, &[]);
    node.world.block_on(async {
        let mut client = node.connect().await;
        let all = m::DescribeUserScramCredentialsRequest::default().with_users(None);
        let response = client.ask(0, &all).await;
        assert_eq!((response.error_code, response.results.len()), (0, 0));
        let users = ["a", "b", "b"].map(|name| UserName::default().with_name(text(name))).to_vec();
        let request = m::DescribeUserScramCredentialsRequest::default().with_users(Some(users));
        let results = client.ask(0, &request).await.results;
        let found: Vec<_> = results.iter().map(|r| (r.user.as_str(), r.error_code)).collect();
        let (missing, twice) = (ErrorCode::ResourceNotFound.code(), ErrorCode::DuplicateResource.code());
        assert_eq!(found, [("a", missing), ("b", twice)]);

        let deletion =
            |name, mechanism| ScramCredentialDeletion::default().with_name(text(name)).with_mechanism(mechanism);
        let upsertion = |name, mechanism, iterations| {
            let upsertion = ScramCredentialUpsertion::default().with_name(text(name)).with_salt("salt".into());
            let upsertion = upsertion.with_salted_password(vec![7; if mechanism == 2 { 64 } else { 32 }].into());
            upsertion.with_mechanism(mechanism).with_iterations(iterations)
        };
        let request = m::AlterUserScramCredentialsRequest::default()
            .with_deletions(vec![deletion("gone", 1), deletion("odd", 9)])
            .with_upsertions(vec![
                upsertion("", 1, 4096),
                upsertion("few", 1, 4095),
                upsertion("gone", 1, 4096),
                upsertion("many", 2, 16_385),
                upsertion("new", 2, 16_384),
                upsertion("no salt", 1, 4096).with_salt("".into()),
                upsertion("odd", 1, 4096),
                upsertion("short", 1, 4096).with_salted_password("abc".into()),
                upsertion("two", 1, 4096),
                upsertion("two", 2, 4096),
            ]);
        let results = client.ask(0, &request).await.results;
        let found: Vec<_> = results.iter().map(|r| (r.user.as_str(), r.error_code)).collect();
        let unacceptable = ErrorCode::UnacceptableCredential.code();
        let expected = [
            ("", unacceptable),
            ("few", unacceptable),
            ("gone", missing),
            ("many", unacceptable),
            ("new", 0),
            ("no salt", unacceptable),
            ("odd", ErrorCode::UnsupportedSaslMechanism.code()),
            ("short", unacceptable),
            ("two", twice),
        ];
        assert_eq!(found, expected);
        let results = client.ask(0, &all).await.results;
        let found: Vec<_> = results.iter().map(|r| (r.user.as_str(), r.credential_infos[0].iterations)).collect();
        assert_eq!(found, [("new", 16_384)]);
    });
}

#[test]
fn leaders_stay_where_they_are() {
    use m::elect_leaders_request::TopicPartitions;
    const UNKNOWN: i16 = ErrorCode::UnknownTopicOrPartition as i16;
    const NOT_NEEDED: i16 = ErrorCode::ElectionNotNeeded as i16;
    const INVALID: i16 = ErrorCode::InvalidRequest as i16;
    let node = Node::start(1, &[]);
    node.world.block_on(async {
        node.create("t", 2, &[]).await;
        let mut client = node.connect().await;
        let asked = |name: &str, indexes: &[i32]| {
            TopicPartitions::default().with_topic(named(name)).with_partitions(indexes.to_vec())
        };
        for version in versions::<m::ElectLeadersRequest>() {
            for kind in 0..=i8::from(version > 0) {
                let request = m::ElectLeadersRequest::default().with_election_type(kind);
                let response = client.ask(version, &request.clone().with_topic_partitions(None)).await;
                assert_eq!((response.error_code, response.replica_election_results.len()), (0, 0));
                let topics = vec![asked("t", &[0, 1, 2]), asked("u", &[0])];
                let response = client.ask(version, &request.with_topic_partitions(Some(topics))).await;
                let results = response.replica_election_results;
                let found = results.iter().map(|t| {
                    let partitions = t.partition_result.iter().map(|p| (p.partition_id, p.error_code));
                    (t.topic.as_str(), partitions.collect::<Vec<_>>())
                });
                let expected = [("t", vec![(0, NOT_NEEDED), (1, NOT_NEEDED), (2, UNKNOWN)]), ("u", vec![(0, UNKNOWN)])];
                assert_eq!(found.collect::<Vec<_>>(), expected, "version {version}, type {kind}");
            }
        }
        let odd = m::ElectLeadersRequest::default().with_election_type(2);
        let response = client.ask(2, &odd.with_topic_partitions(Some(vec![asked("t", &[0])]))).await;
        let partition = &response.replica_election_results[0].partition_result[0];
        assert_eq!((response.error_code, partition.error_code), (INVALID, INVALID));
    });
}

/// Asks for new replicas of partition `index` of `t`, or to cancel a reassignment. Returns the error code.
async fn reassign(client: &mut Client, version: i16, index: i32, replicas: Option<&[i32]>) -> i16 {
    use m::alter_partition_reassignments_request::{ReassignablePartition, ReassignableTopic};
    let replicas = replicas.map(|ids| ids.iter().map(|id| m::BrokerId(*id)).collect());
    let partition = ReassignablePartition::default().with_partition_index(index).with_replicas(replicas);
    let topic = ReassignableTopic::default().with_name(named("t")).with_partitions(vec![partition]);
    let request = m::AlterPartitionReassignmentsRequest::default().with_topics(vec![topic]);
    let response = client.ask(version, &request).await;
    assert_eq!(response.error_code, 0);
    response.responses[0].partitions[0].error_code
}

#[test]
fn partitions_can_only_be_reassigned_to_where_they_are() {
    let invalid = ErrorCode::InvalidReplicaAssignment.code();
    let unknown = ErrorCode::UnknownTopicOrPartition.code();
    let node = Node::start(1, &[]);
    node.world.block_on(async {
        let mut client = node.connect().await;
        assert_eq!(reassign(&mut client, 1, 0, Some(&[1])).await, unknown, "no topic");
        node.create("t", 1, &[]).await;
        let cases: [(i32, Option<&[i32]>, i16); 7] = [
            (0, Some(&[1]), 0),
            (0, Some(&[]), invalid),
            (0, Some(&[9]), invalid),
            (0, Some(&[1, 9]), invalid),
            (0, Some(&[1, 1]), invalid),
            (0, None, ErrorCode::NoReassignmentInProgress.code()),
            (7, Some(&[1]), unknown),
        ];
        for version in versions::<m::AlterPartitionReassignmentsRequest>() {
            for (index, replicas, code) in cases {
                assert_eq!(reassign(&mut client, version, index, replicas).await, code, "{index} to {replicas:?}");
            }
        }
        let all = m::ListPartitionReassignmentsRequest::default().with_topics(None);
        let response = client.ask(0, &all).await;
        assert_eq!((response.error_code, response.topics.len()), (0, 0));
    });
}

#[test]
fn a_partition_is_not_reassigned_to_another_core() {
    let node = Node::start(1, &[("coreline.core.port", "9100")]);
    node.world.block_on(async {
        node.create("t", 1, &[]).await;
        let mut client = node.connect().await;
        let core = i32::from(node.image().topic("t").expect("created").partitions[0].shard);
        for other in 0..SHARDS as i32 {
            let expected = if other == core { 0 } else { ErrorCode::InvalidReplicaAssignment.code() };
            assert_eq!(reassign(&mut client, 1, 0, Some(&[1 + 1000 * other])).await, expected, "to core {other}");
        }
    });
}

#[test]
fn partitions_are_in_the_only_directory() {
    use m::alter_replica_log_dirs_request::{AlterReplicaLogDir, AlterReplicaLogDirTopic};
    let node = Node::start(1, &[("log.dirs", "/somewhere")]);
    node.world.block_on(async {
        node.create("t", 1, &[]).await;
        let mut client = node.connect().await;
        let dir = |path: &str, name: &str, indexes: &[i32]| {
            let topic = AlterReplicaLogDirTopic::default().with_name(named(name)).with_partitions(indexes.to_vec());
            AlterReplicaLogDir::default().with_path(text(path)).with_topics(vec![topic])
        };
        let dirs = vec![dir("/somewhere", "t", &[0, 7]), dir("/elsewhere", "t", &[8]), dir("/somewhere", "u", &[0])];
        for version in versions::<m::AlterReplicaLogDirsRequest>() {
            let response = client.ask(version, &m::AlterReplicaLogDirsRequest::default().with_dirs(dirs.clone())).await;
            let found = response.results.iter().map(|t| {
                let partitions = t.partitions.iter().map(|p| (p.partition_index, p.error_code));
                (t.topic_name.as_str(), partitions.collect::<Vec<_>>())
            });
            let (unknown, elsewhere) = (ErrorCode::UnknownTopicOrPartition.code(), ErrorCode::LogDirNotFound.code());
            let expected = [("t", vec![(0, 0), (7, unknown), (8, elsewhere)]), ("u", vec![(0, unknown)])];
            assert_eq!(found.collect::<Vec<_>>(), expected);
        }
    });
}

#[test]
fn the_quorum_is_this_node() {
    use m::describe_quorum_request::{PartitionData, TopicData};
    let settings = &[
        ("log.dirs", SimNode::DATA_DIR),
        ("listeners", "OUTER://localhost:9094,INNER://localhost:9092"),
        ("listener.security.protocol.map", "OUTER:PLAINTEXT,INNER:PLAINTEXT"),
        ("inter.broker.listener.name", "INNER"),
    ];
    let node = Node::start(1, settings);
    let properties = "version=1\nnode.id=1\ncluster.id=cluster\ndirectory.id=AAAAAAAAAAAAAAAAAAAABw\n";
    node.node.put_file("/data/meta.properties", properties.as_bytes());
    node.world.block_on(async {
        node.create("t", 1, &[]).await;
        let mut client = node.connect().await;
        let asked = |name: &str, index| {
            let partition = PartitionData::default().with_partition_index(index);
            let topic = TopicData::default().with_topic_name(named(name)).with_partitions(vec![partition]);
            m::DescribeQuorumRequest::default().with_topics(vec![topic])
        };
        for version in versions::<m::DescribeQuorumRequest>() {
            let response = client.ask(version, &asked("__cluster_metadata", 0)).await;
            let partition = &response.topics[0].partitions[0];
            let index = i64::try_from(node.image().index).expect("small");
            let state = (partition.error_code, partition.leader_id.0, partition.leader_epoch, partition.high_watermark);
            assert_eq!(state, (0, 1, 3, index));
            let [voter] = &*partition.current_voters else { panic!("{partition:?}") };
            assert_eq!((voter.replica_id.0, voter.log_end_offset, partition.observers.len()), (1, index, 0));
            assert_eq!(voter.last_caught_up_timestamp >= 0, version >= 1);
            assert_eq!(voter.replica_directory_id, Uuid::from_u128(if version >= 2 { 7 } else { 0 }));
            let listeners = response.nodes.iter().flat_map(|n| &n.listeners).map(|l| (l.name.as_str(), l.port));
            let expected: &[(&str, u16)] = if version >= 2 { &[("INNER", 9092)] } else { &[] };
            assert_eq!(listeners.collect::<Vec<_>>(), expected);
            for other in [asked("t", 0), asked("__cluster_metadata", 1)] {
                let response = client.ask(version, &other).await;
                let code = response.topics[0].partitions[0].error_code;
                assert_eq!((response.error_code, code), (0, ErrorCode::UnknownTopicOrPartition.code()));
            }
        }
    });
}

#[test]
fn brokers_and_voters_cannot_change() {
    let node = Node::start(1, &[]);
    node.world.block_on(async {
        let mut client = node.connect().await;
        for (id, code) in [(1, ErrorCode::InvalidRequest), (9, ErrorCode::BrokerIdNotRegistered)] {
            let request = m::UnregisterBrokerRequest::default().with_broker_id(id.into());
            assert_eq!(client.ask(0, &request).await.error_code, code.code(), "broker {id}");
        }
        // Cluster, node id, directory id.
        let cases = [
            (Some("another"), 2, 7, ErrorCode::InconsistentClusterId),
            (None, -1, 7, ErrorCode::InvalidRequest),
            (None, 2, 0, ErrorCode::InvalidRequest),
            (Some("cluster"), 2, 7, ErrorCode::UnsupportedVersion),
            (None, 1, 7, ErrorCode::UnsupportedVersion),
        ];
        for (cluster, id, directory, code) in cases {
            let (cluster, directory) = (cluster.map(text), Uuid::from_u128(directory));
            let removed = m::RemoveRaftVoterRequest::default().with_cluster_id(cluster.clone()).with_voter_id(id);
            let response = client.ask(0, &removed.with_voter_directory_id(directory)).await;
            assert_eq!(response.error_code, code.code());
            let listener = m::add_raft_voter_request::Listener::default().with_name(text("CONTROLLER"));
            let added = m::AddRaftVoterRequest::default().with_cluster_id(cluster).with_voter_id(id);
            let added = added.with_voter_directory_id(directory).with_listeners(vec![listener]);
            assert_eq!(client.ask(0, &added).await.error_code, code.code());
        }
        // Version 1: any cluster, 4 bytes each of timeout and node id, a directory id, no listeners, a flag.
        let added = [&[0, 0, 0, 0, 0, 0, 0, 0, 2][..], &[7; 16], &[1, 1, 0]].concat();
        let response = client.ask_bytes(ApiKey::AddRaftVoter, 1, &added).await.expect("a response");
        assert_eq!(response[4..6], ErrorCode::InvalidRequest.code().to_be_bytes());
    });
}

#[test]
fn messages_that_quote_long_names_are_cut() {
    use m::describe_client_quotas_request::ComponentData;
    use m::elect_leaders_request::TopicPartitions;
    let node = Node::start(1, &[]);
    node.world.block_on(async {
        let mut client = node.connect().await;
        // The longest string that a request can have. A message with more words does not fit into a response.
        let longest = "n".repeat(i16::MAX as usize);
        let topic = TopicPartitions::default().with_topic(named(&longest)).with_partitions(vec![0]);
        let request = m::ElectLeadersRequest::default().with_topic_partitions(Some(vec![topic]));
        let response = client.ask(0, &request).await;
        let partition = &response.replica_election_results[0].partition_result[0];
        assert_eq!(partition.error_code, ErrorCode::UnknownTopicOrPartition.code());
        let component = ComponentData::default().with_entity_type(text(&longest));
        let request = m::DescribeClientQuotasRequest::default().with_components(vec![component]);
        let response = client.ask(0, &request).await;
        assert_eq!(response.error_code, ErrorCode::UnsupportedVersion.code());
        assert_eq!(response.error_message.expect("a message").len(), longest.len());
    });
}

#[test]
fn share_groups_and_streams_groups_are_refused() {
    let node = Node::start(1, &[]);
    node.world.block_on(async {
        let mut client = node.connect().await;
        let unsupported = ErrorCode::UnsupportedVersion.code();
        assert_eq!(client.ask(1, &m::ShareGroupHeartbeatRequest::default()).await.error_code, unsupported);
        let described = m::ShareGroupDescribeRequest::default().with_group_ids(vec![m::GroupId(text("g"))]);
        assert_eq!(client.ask(1, &described).await.groups[0].error_code, unsupported);
        let response = client.ask_bytes(ApiKey::StreamsGroupDescribe, 0, &[2, 2, b'g', 0, 0]).await;
        assert_eq!(response.expect("a response")[5..7], unsupported.to_be_bytes());
        // The connection lives on.
        assert_eq!(client.ask(12, &m::MetadataRequest::default()).await.brokers.len(), 1);
    });
}
