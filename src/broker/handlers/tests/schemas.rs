//! Topics that accept only records with a registered schema. The tests stand for the registry.

use super::harness::*;
use super::producing::{produce, topic_data};
use coreline_formats::error_code::ErrorCode;
use coreline_formats::log::schema_ids::SchemaIds;
use kafka_protocol::messages::ProduceRequest;
use kafka_protocol::messages::produce_response::PartitionProduceResponse;
use std::time::Duration;
use uuid::Uuid;

/// Returns a request with one record. Its value begins with the id of a schema.
fn record_with(schema: u8) -> ProduceRequest {
    let value = format!("\0\0\0\0{}v", char::from(schema));
    produce(1, vec![topic_data(9, "t", Uuid::nil(), vec![(0, Some(batch(&[&value])))])])
}

async fn answer_to(client: &mut Client) -> PartitionProduceResponse {
    let (_, mut response) = client.receive::<ProduceRequest>(9).await.expect("a response");
    response.responses.remove(0).partition_responses.remove(0)
}

async fn send(client: &mut Client, schema: u8) -> PartitionProduceResponse {
    client.send(9, &record_with(schema)).await;
    answer_to(client).await
}

fn registered(ids: &[i32]) -> SchemaIds {
    let mut registered = SchemaIds::default();
    ids.iter().for_each(|id| registered.allow("t", false, *id));
    registered
}

/// Starts a node with a topic that checks values, for which the schema 1 is registered.
async fn start(node: &Node) -> Client {
    node.create("t", 1, &[("coreline.value.schema.validation", "true")]).await;
    node.schemas.publish(registered(&[1]));
    node.connect().await
}

/// Waits until the core asks for newer schemas, publishes these, and answers.
async fn answer_core(node: &Node, ids: &[i32]) {
    let waiting = node.schemas.waiting();
    node.until(|| !waiting.is_empty()).await;
    node.schemas.publish(registered(ids));
    waiting.try_recv().expect("a question").send(()).expect("the core waits");
}

#[test]
fn a_schema_that_was_registered_a_moment_ago_is_accepted_and_the_order_is_kept() {
    let node = Node::start(1, &[]);
    node.world.block_on(async {
        let mut client = start(&node).await;
        assert_eq!(send(&mut client, 1).await.base_offset, 0);
        client.send(9, &record_with(2)).await;
        let waiting = node.schemas.waiting();
        node.until(|| !waiting.is_empty()).await;
        // A batch of somebody else that needs nothing newer is still behind it.
        let mut other = node.connect().await;
        other.send(9, &record_with(1)).await;
        let id = node.image().topic("t").expect("the topic exists").partition_id(0);
        let waits = || node.handlers.borrow().iter().any(|core| core.shard().store.log(id).pending_appends() == 2);
        node.until(waits).await;
        answer_core(&node, &[1, 2]).await;
        assert_eq!((answer_to(&mut other).await.base_offset, answer_to(&mut client).await.base_offset), (2, 1));
    });
}

#[test]
fn a_client_that_goes_on_with_unknown_schemas_does_not_make_others_wait() {
    let node = Node::start(1, &[]);
    node.world.block_on(async {
        let mut client = start(&node).await;
        for _ in 0..2 {
            client.send(9, &record_with(7)).await;
            answer_core(&node, &[1]).await;
            let refused = answer_to(&mut client).await;
            assert_eq!(refused.error_code, ErrorCode::InvalidRecord.code());
            let error = &refused.record_errors[0];
            let message = error.batch_index_error_message.as_ref().expect("a message");
            let expected = "the value begins with schema id 7, which is not registered for the subject t-value";
            assert_eq!((error.batch_index, message.as_str()), (0, expected));
            // Nobody answers these, so they would take a second if they asked.
            let before = node.runtime().now();
            for _ in 0..3 {
                assert_eq!(send(&mut client, 7).await.error_code, ErrorCode::InvalidRecord.code());
            }
            assert!(node.runtime().now().since(before) < Duration::from_millis(500));
            node.runtime().sleep(Duration::from_secs(1)).await;
        }
    });
}

#[test]
fn a_new_schema_is_not_refused_for_good_because_of_another_one() {
    let node = Node::start(1, &[]);
    node.world.block_on(async {
        let mut client = start(&node).await;
        client.send(9, &record_with(7)).await;
        answer_core(&node, &[1]).await;
        assert_eq!(answer_to(&mut client).await.error_code, ErrorCode::InvalidRecord.code());
        // Another node has registered the schema 2, and this one learns it soon.
        let refused = send(&mut client, 2).await;
        assert_eq!(refused.error_code, ErrorCode::RequestTimedOut.code(), "the client tries again");
        node.schemas.publish(registered(&[1, 2]));
        assert_eq!(send(&mut client, 2).await.error_code, 0);
        assert_eq!(send(&mut client, 7).await.error_code, ErrorCode::InvalidRecord.code());
    });
}

#[test]
fn clients_try_again_while_the_registry_is_silent() {
    let node = Node::start(1, &[]);
    node.world.block_on(async {
        let mut client = start(&node).await;
        for _ in 0..2 {
            let refused = send(&mut client, 2).await;
            assert_eq!(refused.error_code, ErrorCode::RequestTimedOut.code());
            assert!(refused.error_message.is_some_and(|message| message.contains("try again")));
        }
        node.schemas.publish(registered(&[1, 2]));
        let accepted = send(&mut client, 2).await;
        assert_eq!((accepted.error_code, accepted.base_offset), (0, 0));
    });
}

#[test]
fn the_default_of_a_broker_does_not_count_for_the_topic_with_the_schemas() {
    let node = Node::start(1, &[("coreline.value.schema.validation", "true")]);
    node.world.block_on(async {
        node.create("free", 1, &[("coreline.value.schema.validation", "false")]).await;
        node.create("_schemas", 1, &[]).await;
        node.create("t", 1, &[]).await;
        let mut client = node.connect().await;
        for (topic, expected) in [("free", 0), ("_schemas", 0), ("t", ErrorCode::InvalidRecord.code())] {
            let data = topic_data(9, topic, Uuid::nil(), vec![(0, Some(batch(&["{}"])))]);
            let response = client.ask(9, &produce(1, vec![data])).await;
            assert_eq!(response.responses[0].partition_responses[0].error_code, expected, "{topic}");
        }
    });
}
