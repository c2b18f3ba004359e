//! Requests that come for others: through the HTTP side of this node, or of another one.

use super::harness::*;
use crate::http_link::{LocalRequest, answer_one};
use bytes::{Bytes, BytesMut};
use coreline_cluster::controller::MetadataRecord;
use coreline_cluster::controller::security::SecurityChange;
use coreline_formats::error_code::ErrorCode;
use coreline_formats::protocol::ApiKey;
use coreline_formats::protocol::client_frame::{decode_answer, encode_request};
use coreline_formats::protocol::codec::text;
use coreline_formats::protocol::describe_load::{DescribeLoadRequest, DescribeLoadResponse};
use coreline_formats::protocol::forward::{ForwardRequest, ForwardResponse};
use coreline_node::net::on_behalf::Asker;
use coreline_node::net::request_memory::RequestMemory;
use coreline_security::acl_binding::{Operation, PatternKind, Permission, ResourceKind, WILDCARD};
use coreline_security::{Acl, Principal};
use kafka_protocol::messages::{MetadataRequest, MetadataResponse};
use kafka_protocol::protocol::{Decodable, Encodable};
use std::net::SocketAddr;
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

const AUTHORIZER: &[(&str, &str)] =
    &[("authorizer.class.name", "org.apache.kafka.metadata.authorizer.StandardAuthorizer")];
const VERSION: i16 = 12;

fn allow(node: &Node, principal: Principal, resource: ResourceKind, name: &str, operation: Operation) {
    let (name, host) = (name.to_owned(), WILDCARD.to_owned());
    let (pattern, permission) = (PatternKind::Literal, Permission::Allow);
    let acl = Acl { resource, pattern, name, principal, host, operation, permission };
    Node::decide(std::slice::from_ref(node), &[MetadataRecord::Security(SecurityChange::Acl { acl, exists: true })]);
}

/// Asks for all topics.
fn metadata() -> Bytes {
    let request = MetadataRequest::default().with_topics(None);
    encode_request(&text("a page"), 7, VERSION, &request).expect("encodes")
}

/// Returns the broker that has answered, and the topics that it names.
fn read(frame: &Bytes) -> (i32, Vec<String>) {
    assert_eq!(frame[..8], [&(frame.len() as i32 - 4).to_be_bytes()[..], &[0, 0, 0, 7]].concat());
    let response: MetadataResponse = decode_answer(&mut frame.slice(4..), VERSION).expect("decodes");
    let names = response.topics.iter().filter_map(|topic| Some(topic.name.as_ref()?.to_string()));
    let mut names: Vec<String> = names.collect();
    names.sort();
    // Every broker says that it is the controller.
    (response.controller_id.0, names)
}

async fn forward(client: &mut Client, principal: Option<&str>, request: Bytes) -> ForwardResponse {
    let principal = principal.map(str::to_owned);
    let forward =
        ForwardRequest { principal, address: "10.0.0.9:5000".to_owned(), request, ..ForwardRequest::default() };
    let mut body = BytesMut::new();
    forward.encode(&mut body, 0).expect("encodes");
    let mut answer = client.ask_bytes(ApiKey::Forward, 0, &body).await.expect("a response");
    ForwardResponse::decode(&mut answer, 0).expect("decodes")
}

#[test]
fn a_forwarded_request_has_the_rights_of_its_user() {
    let node = Node::start(1, AUTHORIZER);
    node.world.block_on(async {
        node.create("mine", 1, &[]).await;
        node.create("other", 1, &[]).await;
        allow(&node, Principal::user("bob"), ResourceKind::Topic, "mine", Operation::Describe);
        let mut client = node.connect().await;
        let refused = forward(&mut client, Some("User:bob"), metadata()).await;
        assert_eq!(refused.error_code, ErrorCode::ClusterAuthorizationFailed.code());
        allow(&node, Principal::anonymous(), ResourceKind::Cluster, "kafka-cluster", Operation::ClusterAction);
        for (principal, topics) in
            [(Some("User:bob"), &["mine"][..]), (Some("User:eve"), &[][..]), (None, &["mine", "other"][..])]
        {
            let answer = forward(&mut client, principal, metadata()).await;
            assert_eq!(
                (answer.error_code, read(&answer.response).1),
                (0, topics.iter().map(|t| (*t).to_owned()).collect())
            );
        }
        let inside = ForwardRequest { request: metadata(), ..ForwardRequest::default() };
        let nested = encode_request(&text("a page"), 7, 0, &inside).expect("encodes");
        let longest = "b".repeat(i16::MAX as usize);
        for (principal, request) in [
            (None, nested),
            (Some("bob"), metadata()),
            (Some(longest.as_str()), metadata()),
            (None, Bytes::from_static(b"abc")),
        ] {
            let refused = forward(&mut client, principal, request).await;
            assert_eq!(refused.error_code, ErrorCode::InvalidRequest.code(), "{refused:?}");
        }
        assert_eq!(read(&forward(&mut client, None, metadata()).await.response).0, 1, "the connection goes on");
    });
}

#[test]
fn requests_of_the_http_side_reach_the_broker_that_must_answer() {
    let nodes = Node::start_cluster(2, 2, &[]);
    nodes[0].world.block_on(async {
        for node in &nodes {
            drop(node.connect().await);
        }
        let (handlers, memory) = (Rc::clone(&nodes[0].handlers.borrow()[1]), RequestMemory::new(1 << 20));
        let address = SocketAddr::from(([10, 0, 0, 9], 5000));
        let asker = Asker::User { principal: Arc::new(Principal::anonymous()), address, groups: Default::default() };
        for (to, id) in [("anything".to_owned(), 1), (format!("{}:9092", nodes[1].node.ip()), 2)] {
            let request = LocalRequest { asker: asker.clone(), to, frame: metadata(), within: Duration::from_secs(5) };
            let answer = answer_one(&handlers, &nodes[0].security, &memory, request).await.expect("an answer");
            assert_eq!(read(&answer.into_bytes()).0, id);
        }
        assert_eq!(memory.available(), 1 << 20);
    });
}

#[test]
fn the_load_is_that_of_all_cores() {
    let node = Node::start(1, &[]);
    node.world.block_on(async {
        node.create("t", 6, &[]).await;
        node.create("b", 1, &[]).await;
        let mut client = node.connect().await;
        let one = |t, p| super::producing::topic_data(9, t, uuid::Uuid::nil(), vec![(p, Some(batch(&["a", "b"])))]);
        for (topic, partition) in (0..6).map(|partition| ("t", partition)).chain([("b", 0)]) {
            client.ask(9, &super::producing::produce(-1, vec![one(topic, partition)])).await;
        }
        let mut body = BytesMut::new();
        DescribeLoadRequest { with_topics: true }.encode(&mut body, 0).expect("encodes");
        let mut answer = client.ask_bytes(ApiKey::DescribeLoad, 0, &body).await.expect("a response");
        let found = DescribeLoadResponse::decode(&mut answer, 0).expect("decodes");
        assert_eq!(found.cores.iter().map(|core| core.core).collect::<Vec<_>>(), [0, 1, 2]);
        let sum = |of: fn(&coreline_formats::protocol::describe_load::CoreRow) -> i64| {
            found.cores.iter().map(of).sum::<i64>()
        };
        assert_eq!((sum(|core| core.partitions), sum(|core| core.requests)), (7, 7));
        let topics: Vec<_> = found.topics.iter().map(|topic| (topic.name.as_str(), topic.records)).collect();
        assert_eq!(topics, [("b", 2), ("t", 12)]);
    });
}
