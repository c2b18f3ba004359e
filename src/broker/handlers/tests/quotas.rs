//! Quotas of clients: how they are set, and what happens to clients that have used them up.

use super::fetching::{fetch, partitions_of, put, wanted};
use super::harness::*;
use super::producing::{produce, topic_data};
use coreline_formats::error_code::ErrorCode;
use coreline_formats::protocol::codec::text;
use coreline_security::acl_binding::{CLUSTER_NAME, Operation, ResourceKind};
use coreline_security::authorizer::AuthorizerRules;
use futures_util::future::join_all;
use kafka_protocol::messages as m;
use kafka_protocol::messages::create_partitions_request::CreatePartitionsTopic;
use kafka_protocol::messages::create_topics_request::CreatableTopic;
use kafka_protocol::messages::delete_topics_request::DeleteTopicState;
use kafka_protocol::messages::metadata_request::MetadataRequestTopic;
use kafka_protocol::protocol::Encodable;
use std::time::Duration;
use uuid::Uuid;

/// A part of whom a quota is for: its type, and its name if it is not the default.
type Part = (&'static str, Option<&'static str>);
/// A quota with its new value, or `None` to remove it.
type Change<'a> = (&'a str, Option<f64>);

/// Returns a request that changes quotas of entities.
fn alter(entries: &[(&[Part], &[Change<'_>])]) -> m::AlterClientQuotasRequest {
    use m::alter_client_quotas_request::{EntityData, EntryData, OpData};
    let part =
        |(kind, name): &Part| EntityData::default().with_entity_type(text(kind)).with_entity_name(name.map(text));
    let op = |(key, value): &Change<'_>| {
        let op = OpData::default().with_key(text(key)).with_value(value.unwrap_or_default());
        op.with_remove(value.is_none())
    };
    let entry = |(entity, quotas): &(&[Part], &[Change<'_>])| {
        let entry = EntryData::default().with_entity(entity.iter().map(part).collect());
        entry.with_ops(quotas.iter().map(op).collect())
    };
    m::AlterClientQuotasRequest::default().with_entries(entries.iter().map(entry).collect())
}

/// Sets a quota of the client id that all clients of these tests have.
async fn limit(client: &mut Client, key: &str, value: f64) {
    let response = client.ask(1, &alter(&[(&[("client-id", Some("test"))], &[(key, Some(value))])])).await;
    assert_eq!(response.entries[0].error_code, 0, "{:?}", response.entries[0].error_message);
}

/// Returns all quotas, each entity in one line.
async fn list(client: &mut Client, version: i16) -> Vec<String> {
    let response = client.ask(version, &m::DescribeClientQuotasRequest::default()).await;
    assert_eq!(response.error_code, 0);
    let entry = |entry: &m::describe_client_quotas_response::EntryData| {
        let parts = entry.entity.iter().map(|part| {
            let name = part.entity_name.as_ref().map_or("(default)", |name| name.as_str());
            format!("{}={name}", part.entity_type.as_str())
        });
        let values = entry.values.iter().map(|value| format!("{}={}", value.key.as_str(), value.value));
        parts.chain(values).collect::<Vec<_>>().join(" ")
    };
    response.entries.expect("entries").iter().map(entry).collect()
}

#[test]
fn quotas_are_set_listed_and_removed() {
    let node = Node::start(1, &[]);
    node.world.block_on(async {
        let mut client = node.connect().await;
        let (alice, anybody) = ([("user", Some("alice")), ("client-id", None)], [("ip", None)]);
        let quotas = [("producer_byte_rate", Some(1024.0)), ("request_percentage", Some(12.5))];
        for version in 0..=1 {
            let request = alter(&[
                (&alice, &quotas),
                (&anybody, &[("connection_creation_rate", Some(5.0))]),
                (&[("user", Some("bob"))], &[("producer_byte_rate", Some(0.5))]),
                (&anybody, &[("connection_creation_rate", Some(6.0))]),
            ]);
            let response = client.ask(version, &request.clone().with_validate_only(true)).await;
            let codes: Vec<i16> = response.entries.iter().map(|entry| entry.error_code).collect();
            let invalid = ErrorCode::InvalidRequest.code();
            assert_eq!((codes, list(&mut client, version).await.len()), (vec![0, 0, invalid, invalid], 0));

            let response = client.ask(version, &request).await;
            let codes: Vec<i16> = response.entries.iter().map(|entry| entry.error_code).collect();
            assert_eq!(codes, [0, 0, invalid, invalid], "the others are set");
            assert_eq!(response.entries[0].entity[1].entity_type, text("client-id"));
            let expected = [
                "ip=(default) connection_creation_rate=5",
                "user=alice client-id=(default) producer_byte_rate=1024 request_percentage=12.5",
            ];
            assert_eq!(list(&mut client, version).await, expected);

            let none = quotas.map(|(key, _)| (key, None));
            let removal = alter(&[(&alice, &none), (&anybody, &[("connection_creation_rate", None)])]);
            let response = client.ask(version, &removal).await;
            assert!(response.entries.iter().all(|entry| entry.error_code == 0));
            assert_eq!(list(&mut client, version).await, Vec::<String>::new());
        }
    });
}

#[test]
fn clients_without_quotas_take_no_account() {
    let node = Node::start(1, &[]);
    node.world.block_on(async {
        node.create("t", 1, &[]).await;
        let mut client = node.connect().await;
        let work = async |client: &mut Client| {
            put(client, 0, "value").await;
            assert_eq!(client.ask(12, &fetch(0, vec![wanted(0, 0)])).await.throttle_time_ms, 0);
        };
        work(&mut client).await;
        let others = alter(&[(&[("user", Some("somebody"))], &[("producer_byte_rate", Some(1.0))])]);
        client.ask(1, &others).await;
        work(&mut client).await;
        assert_eq!(node.security.accounts(), 0);
        limit(&mut client, "producer_byte_rate", 1e6).await;
        work(&mut client).await;
        assert_eq!(node.security.accounts(), 1);
    });
}

#[test]
fn the_connections_of_a_client_use_one_quota_on_all_shards() {
    /// Bytes of the header of a request.
    const HEADER: usize = 15;
    const SECONDS: u64 = 300;
    for seed in 0..4 {
        let node = &Node::start(seed, &[]);
        node.world.block_on(async {
            node.create("t", SHARDS as i32, &[]).await;
            limit(&mut node.connect().await, "producer_byte_rate", 1000.0).await;
            let begun = node.runtime().now();
            // Each client writes to a partition of another shard, and its connection moves there.
            let write = |index: i32| async move {
                let (mut client, mut sent, mut waits) = (node.connect().await, 0, 0);
                let value = "v".repeat(900);
                while node.runtime().now().since(begun) < Duration::from_secs(SECONDS) {
                    let request =
                        produce(1, vec![topic_data(9, "t", Uuid::nil(), vec![(index, Some(batch(&[&value])))])]);
                    sent += request.compute_size(9).expect("a size") + HEADER;
                    let response = client.ask(9, &request).await;
                    assert_eq!(response.responses[0].partition_responses[0].error_code, 0);
                    waits += usize::from(response.throttle_time_ms > 0);
                }
                (client, sent, waits)
            };
            let clients = join_all((0..SHARDS as i32).map(write)).await;
            let shards = node.handlers.borrow().clone();
            let used = shards.iter().filter(|handlers| handlers.shard().meters.connections.get() > 0).count();
            assert!(used > 1, "seed {seed}: all connections are on one shard");
            assert!(clients.iter().all(|(.., waits)| *waits > 50), "seed {seed}");
            // Ten seconds are paid for in advance.
            let (sent, expected) = (clients.iter().map(|(_, sent, _)| sent).sum::<usize>(), 1000 * (SECONDS + 10));
            let part = sent as f64 / expected as f64;
            assert!((0.97..1.03).contains(&part), "seed {seed}: {sent} bytes instead of {expected}");
        });
    }
}

/// Reads three partitions until there are `count` values. Returns them by partition, and the number of responses that
/// told the client to wait.
async fn read_all(client: &mut Client, count: usize, uses_session: bool) -> (Vec<Vec<String>>, usize) {
    let (mut found, mut waits) = (vec![Vec::new(); 3], 0);
    let (mut session, mut epoch) = (0, if uses_session { 0 } else { -1 });
    // Partitions whose offset the session does not know.
    let mut changed = vec![0, 1, 2];
    while found.iter().map(Vec::len).sum::<usize>() < count {
        let partitions = changed.iter().map(|p| wanted(*p, found[*p as usize].len() as i64)).collect();
        let request = fetch(0, partitions).with_session_id(session).with_session_epoch(epoch);
        let response = client.ask(12, &request).await;
        assert_eq!(response.error_code, 0);
        if response.throttle_time_ms > 0 {
            assert!(response.responses.is_empty(), "the records come later");
            waits += 1;
        }
        let mut new: Vec<(i32, i16, Vec<String>)> = partitions_of(&response);
        new.retain(|(.., values)| !values.is_empty());
        changed = if response.session_id == 0 { vec![0, 1, 2] } else { new.iter().map(|(p, ..)| *p).collect() };
        for (index, error, values) in new {
            assert_eq!(error, 0);
            found[index as usize].extend(values);
        }
        if response.session_id != 0 {
            (session, epoch) = (response.session_id, epoch + 1);
        }
    }
    (found, waits)
}

#[test]
fn a_fetch_that_must_wait_loses_and_repeats_nothing() {
    for uses_session in [false, true] {
        let node = Node::start(1, &[]);
        node.world.block_on(async {
            // The records have timestamps of 1970: retention would delete them during the test.
            node.create("t", 3, &[("retention.ms", "-1")]).await;
            let mut client = node.connect().await;
            let value = |i: i32| format!("{i} {}", "v".repeat(1000));
            for i in 0..45 {
                put(&mut client, i % 3, &value(i)).await;
            }
            limit(&mut client, "consumer_byte_rate", 1000.0).await;
            let begun = node.runtime().now();
            let (found, waits) = read_all(&mut client, 45, uses_session).await;
            for (p, found) in (0..).zip(found) {
                let expected: Vec<String> = (0..15).map(|i| value(3 * i + p)).collect();
                assert!(found == expected, "partition {p}: {} values", found.len());
            }
            // More than 45 kB, of which 10 kB are paid for in advance.
            let took = node.runtime().now().since(begun);
            assert!(waits > 2 && took > Duration::from_secs(35), "{waits} waits, {took:?}");
            assert!(took < Duration::from_secs(50), "{took:?}");
        });
    }
}

#[test]
fn changes_of_the_cluster_wait_for_their_quota() {
    let node = Node::start(1, &[]);
    node.world.block_on(async {
        let mut admin = node.connect().await;
        limit(&mut admin, "controller_mutation_rate", 1.0).await;
        let create = |name, partitions| {
            let topic = CreatableTopic::default().with_name(text(name).into()).with_num_partitions(partitions);
            let topics = vec![topic.with_replication_factor(1)];
            m::CreateTopicsRequest::default().with_topics(topics).with_timeout_ms(10_000)
        };
        let (refused, exceeded) = (ErrorCode::PolicyViolation.code(), ErrorCode::ThrottlingQuotaExceeded.code());
        let response = admin.ask(7, &create("huge", 20_000)).await;
        let found = (response.topics[0].error_code, response.throttle_time_ms);
        assert_eq!(found, (refused, 0), "what the controller refuses does not count");
        // Eleven partitions are paid for in advance, and the last change may take more.
        let response = admin.ask(7, &create("a", 15)).await;
        assert_eq!((response.topics[0].error_code, response.throttle_time_ms), (0, 0));

        let must_wait = |ms: i32| (3000..=4000).contains(&ms);
        let response = admin.ask(7, &create("b", 1)).await;
        assert_eq!(response.topics[0].error_code, exceeded);
        assert!(must_wait(response.throttle_time_ms), "{} ms", response.throttle_time_ms);
        let state = DeleteTopicState::default().with_name(Some(text("a").into()));
        let request = m::DeleteTopicsRequest::default().with_topics(vec![state]).with_timeout_ms(10_000);
        let response = node.connect().await.ask(6, &request).await;
        assert_eq!((response.responses[0].error_code, must_wait(response.throttle_time_ms)), (exceeded, true));
        let more = CreatePartitionsTopic::default().with_name(text("a").into()).with_count(16).with_assignments(None);
        let request = m::CreatePartitionsRequest::default().with_topics(vec![more]).with_timeout_ms(10_000);
        let response = node.connect().await.ask(3, &request).await;
        assert_eq!((response.results[0].error_code, must_wait(response.throttle_time_ms)), (exceeded, true));
        let name = Some(text("automatic").into());
        let request =
            m::MetadataRequest::default().with_topics(Some(vec![MetadataRequestTopic::default().with_name(name)]));
        let response = node.connect().await.ask(12, &request.with_allow_auto_topic_creation(true)).await;
        let found = (response.topics[0].error_code, response.throttle_time_ms);
        assert_eq!(found, (ErrorCode::LeaderNotAvailable.code(), 0), "only the topic waits, not its producer");
        let topics = |node: &Node| node.image().topics().map(|t| t.partitions.len()).collect::<Vec<_>>();
        assert_eq!(topics(&node), [15]);

        // The next request of the same connection is read after the wait.
        assert_eq!(admin.ask(7, &create("b", 1)).await.topics[0].error_code, 0);
        // Older clients do not know the error. Only their next request waits.
        let response = node.connect().await.ask(5, &create("c", 1)).await;
        assert_eq!((response.topics[0].error_code, response.throttle_time_ms > 0), (0, true));
        assert_eq!(topics(&node), [15, 1, 1]);
    });
}

/// In the simulator, a core works in no time, and a connection counts only what took some. So the client gets an account only
/// when another core counts its part.
#[test]
fn other_cores_count_what_they_do_for_a_request() {
    let node = Node::start(1, &[("coreline.core.port", "9100")]);
    node.world.block_on(async {
        node.create("t", SHARDS as i32, &[]).await;
        // A connection to the port of a core stays there.
        let mut client = node.connect_to(9100).await;
        let keys = (0..20).map(|i| text(&format!("group {i}"))).collect();
        let found = client.ask(4, &m::FindCoordinatorRequest::default().with_coordinator_keys(keys)).await;
        let (image, mut percent) = (node.image(), 10.0);
        let partitions = &image.topic("t").expect("created").partitions;
        for (core, broker) in [(0, 1), (1, 1001)] {
            let index =
                partitions.iter().position(|partition| partition.shard == core).expect("each core has one") as i32;
            let group = found.coordinators.iter().find(|group| group.node_id.0 == broker).expect("each core has some");
            let heartbeat = m::HeartbeatRequest::default().with_group_id(group.key.clone().into());
            for api in ["Produce", "Fetch", "Heartbeat"] {
                // With another quota, the client gets another account.
                percent += 1.0;
                limit(&mut client, "request_percentage", percent).await;
                let before = node.security.accounts();
                match api {
                    "Produce" => put(&mut client, index, "value").await,
                    "Fetch" => drop(client.ask(12, &fetch(0, vec![wanted(index, 0)])).await),
                    _ => drop(client.ask(4, &heartbeat).await),
                }
                assert_eq!(node.security.accounts() - before, usize::from(core != 0), "{api} on core {core}");
            }
        }
    });
}

#[test]
fn a_quota_does_not_tell_whether_a_hidden_topic_exists() {
    let node = Node::start_guarded(1, AuthorizerRules::default());
    node.world.block_on(async {
        node.create("hidden", 1, &[]).await;
        let allow = |operation, kind, name: &str| super::rights::allow(&node, kind, name, operation, true);
        allow(Operation::AlterConfigs, ResourceKind::Cluster, CLUSTER_NAME);
        ["first", "second"].iter().for_each(|own| allow(Operation::Create, ResourceKind::Topic, own));
        let create = |topics: &[(&str, i32)]| {
            let topic = |(name, partitions): &(&str, i32)| {
                let topic = CreatableTopic::default().with_name(text(name).into()).with_num_partitions(*partitions);
                topic.with_replication_factor(1)
            };
            m::CreateTopicsRequest::default().with_topics(topics.iter().map(topic).collect()).with_timeout_ms(10_000)
        };
        let mut client = node.connect().await;
        limit(&mut client, "controller_mutation_rate", 1.0).await;
        assert_eq!(client.ask(7, &create(&[("first", 30)])).await.topics[0].error_code, 0, "more than is left");

        // A topic that is named twice is refused without a look at the client's rights, and so are too many partitions.
        for other in ["hidden", "missing"] {
            let request = create(&[("second", 1), (other, 6000), (other, 6000)]);
            let response = node.connect().await.ask(7, &request).await;
            let codes: Vec<i16> = response.topics.iter().map(|topic| topic.error_code).collect();
            let expected = [ErrorCode::ThrottlingQuotaExceeded, ErrorCode::PolicyViolation].map(ErrorCode::code);
            assert_eq!((codes, response.throttle_time_ms > 0), (expected.to_vec(), true), "{other}");
        }
    });
}
