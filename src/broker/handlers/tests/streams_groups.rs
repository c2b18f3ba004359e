//! Streams groups: internal topics are created with the rights of the client.

use super::harness::*;
use super::rights::allow;
use super::transactions::load_coordinators;
use bytes::BytesMut;
use coreline_cluster::controller::MetadataRecord;
use coreline_cluster::controller::features::STREAMS_VERSION;
use coreline_formats::error_code::ErrorCode;
use coreline_formats::protocol::ApiKey;
use coreline_formats::protocol::streams_group::{HeartbeatRequest, Subtopology, TopicInfo, Topology};
use coreline_security::acl_binding::{Operation, ResourceKind, WILDCARD};
use kafka_protocol::messages::streams_group_describe_response::DescribedGroup;
use kafka_protocol::messages::{GroupId, StreamsGroupDescribeRequest};

const AUTHORIZER: &[(&str, &str)] =
    &[("authorizer.class.name", "org.apache.kafka.metadata.authorizer.StandardAuthorizer")];

/// Joins with a topology that reads `in` and has the changelogs `a` and `b`. Returns the error code, and the whole response
/// as text.
async fn join(client: &mut Client) -> (i16, String) {
    let changelogs = ["a", "b"].map(|name| TopicInfo { name: name.into(), ..TopicInfo::default() });
    let subtopology = Subtopology {
        source_topics: vec!["in".into()],
        state_changelog_topics: changelogs.into(),
        ..Default::default()
    };
    let request = HeartbeatRequest {
        group_id: "app".into(),
        member_id: "member".into(),
        topology: Some(Topology { epoch: 0, subtopologies: vec![subtopology] }),
        active_tasks: Some(Vec::new()),
        standby_tasks: Some(Vec::new()),
        warmup_tasks: Some(Vec::new()),
        ..HeartbeatRequest::default()
    };
    let mut body = BytesMut::new();
    request.encode(&mut body);
    let response = client.ask_bytes(ApiKey::StreamsGroupHeartbeat, 1, &body).await.expect("a response");
    // The error code follows the throttle time.
    (i16::from_be_bytes([response[4], response[5]]), String::from_utf8_lossy(&response).into_owned())
}

async fn describe(client: &mut Client) -> DescribedGroup {
    let request = StreamsGroupDescribeRequest::default().with_group_ids(vec![GroupId("app".into())]);
    client.ask(1, &request).await.groups.remove(0)
}

#[test]
fn internal_topics_are_created_only_if_the_client_may_create_all_of_them() {
    let node = Node::start(1, AUTHORIZER);
    node.world.block_on(async {
        node.create("in", 3, &[]).await;
        let enabled = MetadataRecord::FeatureLevelChanged { name: STREAMS_VERSION.to_owned(), level: 1 };
        Node::decide(std::slice::from_ref(&node), &[enabled]);
        allow(&node, ResourceKind::Group, WILDCARD, Operation::Describe, true);
        allow(&node, ResourceKind::TransactionalId, WILDCARD, Operation::Describe, true);
        let mut client = node.connect().await;
        load_coordinators(&node, &mut client).await;
        let partitions = || ["a", "b"].map(|name| node.image().topic(name).map(|topic| topic.partitions.len()));
        let hidden = ErrorCode::TopicAuthorizationFailed.code();

        assert_eq!(join(&mut client).await.0, ErrorCode::GroupAuthorizationFailed.code());
        allow(&node, ResourceKind::Group, "app", Operation::Read, true);
        allow(&node, ResourceKind::Topic, "in", Operation::Describe, true);
        assert_eq!(join(&mut client).await.0, hidden);
        allow(&node, ResourceKind::Topic, WILDCARD, Operation::Describe, true);
        allow(&node, ResourceKind::Topic, "a", Operation::Create, true);
        let (code, response) = join(&mut client).await;
        assert!(
            response.contains("Internal topics are missing: a, b; Unauthorized to CREATE on topics b."),
            "{response}"
        );
        assert_eq!((code, partitions()), (0, [None, None]));
        allow(&node, ResourceKind::Topic, "b", Operation::Create, true);
        assert_eq!((join(&mut client).await.0, partitions()), (0, [Some(3), Some(3)]));

        assert_eq!(describe(&mut client).await.members.len(), 1);
        allow(&node, ResourceKind::Topic, WILDCARD, Operation::Describe, false);
        let group = describe(&mut client).await;
        assert_eq!((group.error_code, group.members.len(), group.topology), (hidden, 0, None));
    });
}
