//! Clients under an authorizer. What they may not describe looks to them as if it did not exist.

use super::fetching::{fetch, wanted};
use super::groups::{commit, commit_codes, fetch_one};
use super::harness::*;
use super::transactions::{Kind, Producer, load_coordinators};
use bytes::{Bytes, BytesMut};
use coreline_cluster::controller::MetadataRecord;
use coreline_cluster::controller::security::SecurityChange;
use coreline_config::shared_defaults::BrokerDefaults;
use coreline_formats::error_code::ErrorCode;
use coreline_formats::protocol::codec::text;
use coreline_formats::protocol::{Api, ApiKey, schema};
use coreline_security::acl_binding::{Operation, PatternKind, Permission, ResourceKind, WILDCARD};
use coreline_security::required_rights::{Answer, REQUIRED_RIGHTS, RequiredRight, WITHOUT_RIGHTS};
use coreline_security::{Acl, Principal, Resource};
use kafka_protocol::messages::create_acls_request::AclCreation;
use kafka_protocol::messages::delete_acls_request::DeleteAclsFilter;
use kafka_protocol::messages::metadata_request::MetadataRequestTopic;
use kafka_protocol::messages::{
    ConsumerGroupHeartbeatRequest, CreateAclsRequest, DeleteAclsRequest, DescribeAclsRequest, FindCoordinatorRequest,
    GroupId, ListGroupsRequest, ListTransactionsRequest, MetadataRequest,
};
use std::collections::BTreeSet;
use uuid::Uuid;

const AUTHORIZER: &[(&str, &str)] =
    &[("authorizer.class.name", "org.apache.kafka.metadata.authorizer.StandardAuthorizer")];

/// The name of a topic, a group and a transactional id that exist, and one of the same length that nothing has.
const SECRET: &str = "secret-1";
const MISSING: &str = "absent-1";

/// The bit field of the operations that an ACL for Read allows.
const READ_AND_DESCRIBE: i32 = (1 << 3) | (1 << 8);

/// APIs that need rights and have no code for their lack here: the request or its response has no place for it, or the
/// listener refuses it anyway.
const WITHOUT_CODE: [&str; 5] =
    ["CreateDelegationToken", "DescribeCluster", "DescribeLatency", "DescribeLoad", "NodeCall"];

/// Creates or deletes an ACL that allows every client something.
pub(super) fn allow(node: &Node, resource: ResourceKind, name: &str, operation: Operation, exists: bool) {
    let acl = Acl {
        resource,
        pattern: PatternKind::Literal,
        name: name.to_owned(),
        principal: Principal::anonymous(),
        host: WILDCARD.to_owned(),
        operation,
        permission: Permission::Allow,
    };
    Node::decide(std::slice::from_ref(node), &[MetadataRecord::Security(SecurityChange::Acl { acl, exists })]);
}

fn allow_everything(node: &Node, exists: bool) {
    ResourceKind::ALL.iter().for_each(|kind| allow(node, *kind, WILDCARD, Operation::All, exists));
}

/// Creates everything that has the name [`SECRET`]. Returns a client without rights.
async fn with_secrets(node: &Node) -> Client {
    node.create(SECRET, 1, &[]).await;
    // While these features are off, their APIs refuse everybody before they ask for permissions.
    let enable = |name: &str| MetadataRecord::FeatureLevelChanged { name: name.to_owned(), level: 1 };
    Node::decide(std::slice::from_ref(node), &["share.version", "streams.version"].map(enable));
    allow_everything(node, true);
    let mut client = node.connect().await;
    load_coordinators(node, &mut client).await;
    assert_eq!(commit_codes(&mut client, 2, &commit(SECRET, &[(SECRET, 0, 5, "")])).await, [0]);
    drop(Producer::init(node, Kind::New, SECRET).await);
    allow_everything(node, false);
    client
}

/// Sends a request that names everything `name`. Returns `None` if the broker closes the connection.
async fn ask(node: &Node, client: &mut Client, api: &Api, version: i16, (name, byte): (&str, u8)) -> Option<Bytes> {
    let mut body = BytesMut::new();
    schema::put_example(&mut body, api.schema, (version, api.flexible(version)), (name, byte));
    let answer = client.ask_bytes(api.key, version, &body).await;
    if answer.is_none() {
        *client = node.connect().await;
    }
    answer
}

/// Replaces the name of what exists by the other one.
fn renamed(answer: &[u8]) -> Vec<u8> {
    let mut answer = answer.to_vec();
    while let Some(at) = answer.windows(SECRET.len()).position(|bytes| bytes == SECRET.as_bytes()) {
        answer[at..at + SECRET.len()].copy_from_slice(MISSING.as_bytes());
    }
    answer
}

fn refusal(on: ResourceKind) -> ErrorCode {
    let resource = match on {
        ResourceKind::Topic => Resource::Topic(""),
        ResourceKind::Group => Resource::Group(""),
        ResourceKind::Cluster => Resource::Cluster,
        ResourceKind::TransactionalId => Resource::TransactionalId(""),
        ResourceKind::DelegationToken => Resource::DelegationToken(""),
        ResourceKind::User => Resource::User(""),
    };
    resource.refusal()
}

#[test]
fn the_table_of_rights_has_every_api() {
    let listed: BTreeSet<&str> =
        REQUIRED_RIGHTS.iter().map(|row| row.api).chain(WITHOUT_RIGHTS.iter().map(|(api, _)| *api)).collect();
    assert_eq!(listed, Api::all().iter().map(|api| api.key.name()).collect());
}

#[test]
fn without_rights_what_exists_gets_the_same_answers_as_what_does_not() {
    let node = Node::start(1, AUTHORIZER);
    node.world.block_on(async {
        let mut client = with_secrets(&node).await;
        let before = node.image();
        let mut without_code: BTreeSet<&str> = WITHOUT_CODE.into_iter().collect();
        for api in Api::all() {
            // It needs no rights and names no resource, and its response has a random id.
            if api.key == ApiKey::GetTelemetrySubscriptions {
                continue;
            }
            let name = api.key.name();
            let refuses = |row: &&RequiredRight| row.api == name && row.answer != Answer::LeftOut;
            let codes: Vec<[u8; 2]> =
                REQUIRED_RIGHTS.iter().filter(refuses).map(|row| refusal(row.on).code().to_be_bytes()).collect();
            let mut is_refused = codes.is_empty();
            for (version, byte) in (api.min..=api.max).flat_map(|version| (0..=4).map(move |byte| (version, byte))) {
                let existing = ask(&node, &mut client, api, version, (SECRET, byte)).await;
                let missing = ask(&node, &mut client, api, version, (MISSING, byte)).await;
                let existing = existing.map(|answer| renamed(&answer));
                assert_eq!(existing.as_deref(), missing.as_deref(), "{name} version {version} with {byte}");
                let has_code = |answer: Bytes| answer.windows(2).any(|bytes| codes.iter().any(|code| code == bytes));
                is_refused |= missing.is_some_and(has_code);
            }
            assert!(is_refused || without_code.remove(name), "{name} refuses nothing");
        }
        assert_eq!(without_code, BTreeSet::new(), "these have a code");
        // Lists without filters.
        assert!(client.ask(5, &ListGroupsRequest::default()).await.groups.is_empty());
        assert!(client.ask(0, &ListTransactionsRequest::default()).await.transaction_states.is_empty());
        assert!(client.ask(12, &MetadataRequest::default().with_topics(None)).await.topics.is_empty());
        // Nothing has changed.
        let mut after = (*node.image()).clone();
        after.index = before.index;
        assert_eq!(after, *before);
        allow_everything(&node, true);
        assert_eq!(fetch_one(&mut client, SECRET, SECRET, 0).await, (5, 0));
        let transactions = client.ask(0, &ListTransactionsRequest::default()).await.transaction_states;
        assert_eq!(transactions.iter().map(|txn| txn.transactional_id.as_str()).collect::<Vec<_>>(), [SECRET]);
    });
}

#[test]
fn a_client_sees_only_the_topics_that_it_may_describe() {
    let node = Node::start(1, AUTHORIZER);
    node.world.block_on(async {
        node.create("mine", 1, &[]).await;
        node.create("other", 1, &[]).await;
        allow(&node, ResourceKind::Topic, "mine", Operation::Read, true);
        let mut client = node.connect().await;
        let id = |name: &str| node.image().topic(name).expect("the topic exists").id.0;
        let named = |name: &str| MetadataRequestTopic::default().with_name(Some(text(name).into()));
        let by_id = |name: &str| MetadataRequestTopic::default().with_name(None).with_topic_id(id(name));
        let refused = ErrorCode::TopicAuthorizationFailed.code();
        // Whether a name exists is not told, nor the name of an id.
        let table = [
            (None, vec![(0, Some("mine"), id("mine"))]),
            (Some(named("other")), vec![(refused, Some("other"), Uuid::nil())]),
            (Some(named("none")), vec![(refused, Some("none"), Uuid::nil())]),
            (Some(by_id("other")), vec![(refused, None, id("other"))]),
            (Some(by_id("mine")), vec![(0, Some("mine"), id("mine"))]),
        ];
        for (asked, expected) in table {
            let request = MetadataRequest::default().with_topics(asked.map(|topic| vec![topic]));
            let topics = client.ask(12, &request.with_include_topic_authorized_operations(true)).await.topics;
            let found = topics.iter().map(|t| (t.error_code, t.name.as_ref().map(|name| name.as_str()), t.topic_id));
            assert_eq!(found.collect::<Vec<_>>(), expected);
            let allowed = |code: i16| if code == 0 { READ_AND_DESCRIBE } else { i32::MIN };
            assert!(topics.iter().all(|t| t.topic_authorized_operations == allowed(t.error_code)), "{topics:?}");
        }
        assert!(node.image().topic("none").is_none(), "who may not describe a topic does not create it");
    });
}

#[test]
fn rights_that_are_taken_away_count_for_the_next_request() {
    let node = Node::start(1, AUTHORIZER);
    node.world.block_on(async {
        node.create("t", 1, &[]).await;
        allow_everything(&node, true);
        let mut client = node.connect().await;
        load_coordinators(&node, &mut client).await;
        let heartbeat = ConsumerGroupHeartbeatRequest::default()
            .with_group_id(GroupId(text("g")))
            .with_member_id(text("0000000000000000000000"))
            .with_rebalance_timeout_ms(10_000)
            .with_subscribed_topic_names(Some(vec![text("t").into()]))
            .with_topic_partitions(Some(Vec::new()));
        let joined = client.ask(1, &heartbeat).await;
        assert_eq!(joined.error_code, 0, "{:?}", joined.error_message);
        let session = client.ask(12, &fetch(0, vec![wanted(0, 0)]).with_session_epoch(0)).await.session_id;
        let next = |epoch| fetch(0, Vec::new()).with_session_id(session).with_session_epoch(epoch);
        assert!(client.ask(12, &next(1)).await.responses.is_empty());

        allow_everything(&node, false);
        let heartbeat = heartbeat.with_member_epoch(joined.member_epoch);
        assert_eq!(client.ask(1, &heartbeat).await.error_code, ErrorCode::GroupAuthorizationFailed.code());
        let refused = ErrorCode::TopicAuthorizationFailed.code();
        let fetched = client.ask(12, &next(2)).await;
        let codes = fetched.responses.iter().flat_map(|topic| &topic.partitions).map(|partition| partition.error_code);
        assert_eq!(codes.collect::<Vec<_>>(), [refused]);
        // The member may use the group again, but not its topic.
        allow(&node, ResourceKind::Group, "g", Operation::Read, true);
        assert_eq!(client.ask(1, &heartbeat).await.error_code, refused);
    });
}

/// As in Kafka, the version counts first.
#[test]
fn coordinators_of_share_groups_are_refused_to_old_clients_whatever_their_rights() {
    let node = Node::start(1, AUTHORIZER);
    node.world.block_on(async {
        let mut client = node.connect().await;
        let request = FindCoordinatorRequest::default().with_key_type(2).with_coordinator_keys(vec![text("g")]);
        for (version, code) in [(5, ErrorCode::InvalidRequest), (6, ErrorCode::ClusterAuthorizationFailed)] {
            let found = client.ask(version, &request).await.coordinators;
            assert_eq!(found[0].error_code, code.code(), "version {version}");
        }
    });
}

#[test]
fn another_broker_may_describe_the_shared_defaults_and_no_other_setting() {
    let node = Node::start(1, AUTHORIZER);
    node.world.block_on(async {
        let (mut client, shared) = (node.connect().await, BrokerDefaults::request(1));
        let refused = ErrorCode::ClusterAuthorizationFailed.code();
        assert_eq!(client.ask(4, &shared).await.results[0].error_code, refused);
        allow(&node, ResourceKind::Cluster, "kafka-cluster", Operation::ClusterAction, true);
        BrokerDefaults::from_response(&client.ask(4, &shared).await).expect("allowed");
        for keys in [None, Some(vec![text("log.retention.ms"), text("log.dirs")])] {
            let mut other = shared.clone();
            other.resources[0].configuration_keys = keys;
            assert_eq!(client.ask(4, &other).await.results[0].error_code, refused);
        }
    });
}

#[test]
fn acls_are_created_described_and_deleted() {
    let node = Node::start(1, AUTHORIZER);
    node.world.block_on(async {
        node.create("t", 1, &[]).await;
        allow(&node, ResourceKind::Cluster, "kafka-cluster", Operation::Alter, true);
        let mut client = node.connect().await;
        let names = async |client: &mut Client| {
            let topics = client.ask(12, &MetadataRequest::default().with_topics(None)).await.topics;
            topics.into_iter().filter_map(|topic| topic.name).map(|name| name.to_string()).collect::<Vec<_>>()
        };
        assert_eq!(names(&mut client).await, [""; 0]);
        let acl = AclCreation::default().with_resource_type(2).with_resource_name(text("t")).with_host(text("*"));
        let acl = acl.with_principal(text("User:*")).with_operation(8).with_permission_type(3);
        let request = CreateAclsRequest::default().with_creations(vec![acl.clone(), acl.with_operation(1)]);
        let created = client.ask(3, &request).await.results;
        let codes: Vec<i16> = created.iter().map(|result| result.error_code).collect();
        assert_eq!(codes, [0, ErrorCode::InvalidRequest.code()]);
        assert_eq!(names(&mut client).await, ["t"]);

        let every = DescribeAclsRequest::default()
            .with_resource_type_filter(2)
            .with_resource_name_filter(None)
            .with_pattern_type_filter(1)
            .with_principal_filter(None)
            .with_host_filter(None)
            .with_operation(1)
            .with_permission_type(1);
        let described = client.ask(3, &every).await;
        assert_eq!((described.error_code, described.resources.len()), (0, 1));
        let found = &described.resources[0];
        assert_eq!((found.resource_type, found.resource_name.as_str(), found.pattern_type), (2, "t", 3));
        let found = found.acls.iter().map(|acl| (acl.principal.as_str(), acl.host.as_str(), acl.operation));
        assert_eq!(found.collect::<Vec<_>>(), [("User:*", "*", 8)]);

        let filter = DeleteAclsFilter::default().with_resource_type_filter(2).with_resource_name_filter(None);
        let filter = filter.with_pattern_type_filter(1).with_principal_filter(Some(text("User:*")));
        let filter = filter.with_host_filter(None).with_operation(1).with_permission_type(1);
        let unknown = filter.clone().with_operation(99);
        let request = DeleteAclsRequest::default().with_filters(vec![unknown, filter]);
        let too_many = DeleteAclsRequest::default().with_filters(vec![request.filters[1].clone(); 10_001]);
        let results = client.ask(3, &too_many).await.filter_results;
        let is_refused = |message: Option<&str>| message.is_some_and(|text| text.contains("at most 10000 filters"));
        assert_eq!(results.iter().filter(|r| is_refused(r.error_message.as_deref())).count(), 10_001);
        let deleted = client.ask(3, &request).await.filter_results;
        let found: Vec<(i16, usize)> = deleted.iter().map(|r| (r.error_code, r.matching_acls.len())).collect();
        assert_eq!(found, [(ErrorCode::InvalidRequest.code(), 0), (0, 1)]);
        assert_eq!(names(&mut client).await, [""; 0]);

        allow(&node, ResourceKind::Cluster, "kafka-cluster", Operation::Alter, false);
        let refused = ErrorCode::ClusterAuthorizationFailed.code();
        assert_eq!(client.ask(3, &every).await.error_code, refused);
        assert_eq!(client.ask(3, &request).await.filter_results.iter().map(|r| r.error_code).max(), Some(refused));
    });
}
