//! Configurations. The expected responses are those of Kafka 4.2 to the same requests.

use super::harness::*;
use coreline_formats::error_code::ErrorCode;
use coreline_formats::protocol::codec::text;
use kafka_protocol::messages::create_topics_request::{CreatableTopic, CreatableTopicConfig};
use kafka_protocol::messages::describe_configs_request::DescribeConfigsResource;
use kafka_protocol::messages::describe_configs_response::DescribeConfigsResult;
use kafka_protocol::messages::incremental_alter_configs_request::{AlterConfigsResource, AlterableConfig};
use kafka_protocol::messages::{
    AlterConfigsRequest, CreateTopicsRequest, DescribeConfigsRequest, IncrementalAlterConfigsRequest,
    ListConfigResourcesRequest, alter_configs_request as old,
};

const TOPIC: i8 = 2;
const BROKER: i8 = 4;
const SET: i8 = 0;
const DELETE: i8 = 1;
const APPEND: i8 = 2;

/// The type and name of a resource, and its operations: key, operation, value.
type Change<'a> = (i8, &'a str, &'a [(&'a str, i8, Option<&'a str>)]);

async fn alter(client: &mut Client, changes: &[Change<'_>], validate_only: bool) -> Vec<i16> {
    let config = |(key, operation, value): &(&str, i8, Option<&str>)| {
        let config = AlterableConfig::default().with_name(text(key)).with_config_operation(*operation);
        config.with_value(value.map(text))
    };
    let resource = |(kind, name, operations): &Change<'_>| {
        let resource = AlterConfigsResource::default().with_resource_type(*kind).with_resource_name(text(name));
        resource.with_configs(operations.iter().map(config).collect())
    };
    let request = IncrementalAlterConfigsRequest::default()
        .with_resources(changes.iter().map(resource).collect())
        .with_validate_only(validate_only);
    let response = client.ask(1, &request).await;
    for (asked, answered) in changes.iter().zip(&response.responses) {
        assert_eq!((asked.0, asked.1), (answered.resource_type, answered.resource_name.as_str()));
        assert_eq!(answered.error_message.is_none(), answered.error_code == 0);
    }
    response.responses.iter().map(|r| r.error_code).collect()
}

async fn describe(
    client: &mut Client,
    version: i16,
    kind: i8,
    name: &str,
    keys: Option<&[&str]>,
) -> DescribeConfigsResult {
    let keys = keys.map(|keys| keys.iter().map(|k| text(k)).collect());
    let resource = DescribeConfigsResource::default().with_resource_type(kind).with_resource_name(text(name));
    let request = DescribeConfigsRequest::default()
        .with_resources(vec![resource.with_configuration_keys(keys)])
        .with_include_synonyms(true)
        .with_include_documentation(version >= 3);
    client.ask(version, &request).await.results.remove(0)
}

/// Returns the value of one key, its source, and the sources of its synonyms.
async fn key(client: &mut Client, kind: i8, name: &str, key: &str) -> (Option<String>, i8, Vec<i8>) {
    let result = describe(client, 4, kind, name, Some(&[key])).await;
    assert_eq!(result.error_code, 0);
    let [config] = result.configs.as_slice() else { panic!("{key}: {:?}", result.configs) };
    let value = config.value.as_ref().map(ToString::to_string);
    (value, config.config_source, config.synonyms.iter().map(|s| s.source).collect())
}

fn expected(value: &str, source: i8, synonyms: &[i8]) -> (Option<String>, i8, Vec<i8>) {
    (Some(value.to_owned()), source, synonyms.to_vec())
}

#[test]
fn configurations_in_every_version() {
    let node = Node::start(1, &[("log.segment.bytes", "2097152")]);
    node.world.block_on(async {
        node.create("t", 1, &[("flush.ms", "5000")]).await;
        let mut client = node.connect().await;
        for version in 1..=4 {
            let all = describe(&mut client, version, TOPIC, "t", None).await;
            assert_eq!(all.configs.len(), coreline_config::TOPIC_KEYS.len());
            let own = all.configs.iter().find(|c| c.name.as_str() == "flush.ms").unwrap();
            assert_eq!((own.value.as_ref().unwrap().as_str(), own.config_source, own.read_only), ("5000", 1, false));
            assert_eq!(
                (own.config_type, own.documentation.as_ref().is_some_and(|d| !d.is_empty())),
                if version >= 3 { (5, true) } else { (0, false) }
            );
            let broker = describe(&mut client, version, BROKER, "1", Some(&["node.id"])).await;
            assert_eq!((broker.configs.len(), broker.configs[0].read_only), (1, true));
        }
        assert_eq!(key(&mut client, TOPIC, "t", "segment.bytes").await, expected("2097152", 4, &[4, 5]));
        assert_eq!(key(&mut client, TOPIC, "t", "segment.ms").await, expected("604800000", 5, &[]));
        let table = [
            (TOPIC, "absent", ErrorCode::UnknownTopicOrPartition),
            (TOPIC, "a b", ErrorCode::InvalidTopicException),
            (TOPIC, "", ErrorCode::InvalidTopicException),
            (BROKER, "9", ErrorCode::InvalidRequest),
            (BROKER, "x", ErrorCode::InvalidRequest),
            (3, "t", ErrorCode::InvalidRequest),
        ];
        for (kind, name, code) in table {
            assert_eq!(describe(&mut client, 4, kind, name, None).await.error_code, code.code(), "{kind} {name}");
        }
        for (kind, name, reason) in
            [(8, "2", "expected 1 but received 2"), (16, "", "Subscription name can't be empty")]
        {
            let refused = describe(&mut client, 4, kind, name, None).await;
            assert!(refused.error_message.is_some_and(|why| why.contains(reason)), "{kind} {name}");
        }
        assert_eq!(describe(&mut client, 4, TOPIC, "t", Some(&["no.such"])).await.configs, []);
    });
}

#[test]
fn changes_apply_to_a_topic_a_broker_or_all_brokers() {
    let node = Node::start(2, &[]);
    node.world.block_on(async {
        node.create("t", 1, &[]).await;
        let mut client = node.connect().await;
        let max = "max.message.bytes";
        assert_eq!(key(&mut client, TOPIC, "t", max).await, expected("1048588", 5, &[5]));
        let all: Change<'_> = (BROKER, "", &[("message.max.bytes", SET, Some("3000"))]);
        let broker: Change<'_> = (BROKER, "1", &[("message.max.bytes", SET, Some("2000"))]);
        let topic: Change<'_> = (TOPIC, "t", &[(max, SET, Some("1000"))]);
        assert_eq!(alter(&mut client, &[all], true).await, [0]);
        assert_eq!(key(&mut client, TOPIC, "t", max).await, expected("1048588", 5, &[5]), "only validated");
        assert_eq!(alter(&mut client, &[all], false).await, [0]);
        assert_eq!(key(&mut client, TOPIC, "t", max).await, expected("3000", 3, &[3, 5]));
        assert_eq!(alter(&mut client, &[broker, topic], false).await, [0, 0]);
        assert_eq!(key(&mut client, TOPIC, "t", max).await, expected("1000", 1, &[1, 2, 3, 5]));
        assert_eq!(key(&mut client, BROKER, "1", "message.max.bytes").await, expected("2000", 2, &[2, 3, 5]));
        let default = describe(&mut client, 4, BROKER, "", None).await;
        assert_eq!((default.configs.len(), default.configs[0].synonyms.len()), (1, 1));
        let undo: [Change<'_>; 2] =
            [(TOPIC, "t", &[(max, DELETE, None)]), (BROKER, "1", &[("message.max.bytes", DELETE, Some("any"))])];
        assert_eq!(alter(&mut client, &undo, false).await, [0, 0]);
        assert_eq!(key(&mut client, TOPIC, "t", max).await, expected("3000", 3, &[3, 5]));
    });
}

#[test]
fn settings_without_effect_can_be_set_and_read_back() {
    let node = Node::start(1, &[]);
    node.world.block_on(async {
        let mut client = node.connect().await;
        let (threads, secret) = ("log.cleaner.threads", "password.encoder.secret");
        let change: Change<'_> = (BROKER, "", &[(threads, SET, Some("4")), (secret, SET, Some("hidden"))]);
        assert_eq!(alter(&mut client, &[change], false).await, [0]);
        for name in ["", "1"] {
            assert_eq!(key(&mut client, BROKER, name, threads).await, expected("4", 3, &[3]));
        }
        assert_eq!(node.image().broker_configs[&None].keys().collect::<Vec<_>>(), [threads]);
        assert_eq!(alter(&mut client, &[(BROKER, "", &[(threads, DELETE, None)])], false).await, [0]);
        assert_eq!(describe(&mut client, 4, BROKER, "1", Some(&[threads])).await.configs, []);
    });
}

#[test]
fn invalid_changes_are_refused_as_in_kafka() {
    let node = Node::start(3, &[]);
    node.world.block_on(async {
        node.create("t", 1, &[]).await;
        let mut client = node.connect().await;
        let ms = "segment.ms";
        let table: &[(Change<'_>, ErrorCode)] = &[
            ((TOPIC, "t", &[]), ErrorCode::None),
            ((TOPIC, "t", &[("no.such", DELETE, None)]), ErrorCode::None),
            ((TOPIC, "t", &[("no.such", SET, Some("1"))]), ErrorCode::InvalidConfig),
            ((TOPIC, "t", &[(ms, SET, Some("many"))]), ErrorCode::InvalidConfig),
            ((TOPIC, "t", &[(ms, SET, Some("0"))]), ErrorCode::InvalidConfig),
            ((TOPIC, "t", &[(ms, SET, None)]), ErrorCode::InvalidRequest),
            ((TOPIC, "t", &[(ms, APPEND, Some("1"))]), ErrorCode::InvalidConfig),
            ((TOPIC, "t", &[(ms, 9, Some("1"))]), ErrorCode::InvalidRequest),
            ((TOPIC, "t", &[(ms, SET, Some("1")), (ms, SET, Some("2"))]), ErrorCode::InvalidRequest),
            ((TOPIC, "t", &[(ms, SET, Some("1")), ("flush.ms", SET, Some("x"))]), ErrorCode::InvalidConfig),
            ((TOPIC, "absent", &[(ms, SET, Some("1"))]), ErrorCode::UnknownTopicOrPartition),
            ((TOPIC, "absent", &[(ms, SET, Some("many"))]), ErrorCode::InvalidConfig),
            ((TOPIC, "a b", &[(ms, SET, Some("1"))]), ErrorCode::InvalidTopicException),
            ((TOPIC, "", &[(ms, SET, Some("1"))]), ErrorCode::InvalidRequest),
            ((TOPIC, "t", &[("log.segment.bytes", SET, Some("2097152"))]), ErrorCode::InvalidConfig),
            ((BROKER, "1", &[("node.id", SET, Some("5"))]), ErrorCode::InvalidRequest),
            ((BROKER, "1", &[("message.max.bytes", SET, Some("x"))]), ErrorCode::InvalidRequest),
            ((BROKER, "9", &[("message.max.bytes", SET, Some("1"))]), ErrorCode::InvalidRequest),
            ((3, "t", &[(ms, SET, Some("1"))]), ErrorCode::InvalidRequest),
        ];
        for (change, code) in table {
            assert_eq!(alter(&mut client, &[*change], false).await, [code.code()], "{change:?}");
        }
        let twice: [Change<'_>; 3] =
            [(TOPIC, "t", &[(ms, SET, Some("1"))]), (BROKER, "1", &[]), (TOPIC, "t", &[("flush.ms", SET, Some("1"))])];
        let refused = ErrorCode::InvalidRequest.code();
        assert_eq!(alter(&mut client, &twice, false).await, [refused, 0, refused]);
        assert_eq!(key(&mut client, TOPIC, "t", ms).await.1, 5, "nothing was changed");
    });
}

#[test]
fn alter_configs_replaces_all_settings() {
    let node = Node::start(4, &[]);
    node.world.block_on(async {
        node.create("t", 1, &[("segment.bytes", "2097152")]).await;
        let mut client = node.connect().await;
        for (version, name, value, code) in [
            (0, "flush.ms", Some("5000"), ErrorCode::None),
            (1, "flush.ms", None, ErrorCode::InvalidRequest),
            (2, "no.such", Some("1"), ErrorCode::InvalidConfig),
        ] {
            let config = old::AlterableConfig::default().with_name(text(name)).with_value(value.map(text));
            let resource = old::AlterConfigsResource::default().with_resource_type(TOPIC).with_resource_name(text("t"));
            let request = AlterConfigsRequest::default().with_resources(vec![resource.with_configs(vec![config])]);
            let response = client.ask(version, &request).await;
            assert_eq!(response.responses[0].error_code, code.code(), "{name}");
        }
        assert_eq!(key(&mut client, TOPIC, "t", "flush.ms").await, expected("5000", 1, &[1]));
        assert_eq!(key(&mut client, TOPIC, "t", "segment.bytes").await.1, 5, "not in the request, so removed");
    });
}

/// Sends AlterConfigs with one setting for each resource. Returns the error codes.
async fn alter_all(client: &mut Client, resources: &[(i8, &str, &str, &str)]) -> Vec<i16> {
    let resource = |(kind, name, key, value): &(i8, &str, &str, &str)| {
        let config = old::AlterableConfig::default().with_name(text(key)).with_value(Some(text(value)));
        let resource = old::AlterConfigsResource::default().with_resource_type(*kind).with_resource_name(text(name));
        resource.with_configs(vec![config])
    };
    let request = AlterConfigsRequest::default().with_resources(resources.iter().map(resource).collect());
    client.ask(2, &request).await.responses.iter().map(|r| r.error_code).collect()
}

#[test]
fn a_resource_that_is_named_twice_is_not_changed() {
    let node = Node::start(4, &[]);
    node.world.block_on(async {
        node.create("t", 1, &[]).await;
        node.create("u", 1, &[]).await;
        let mut client = node.connect().await;
        let changes = [(TOPIC, "t", "flush.ms", "5"), (TOPIC, "u", "flush.ms", "6"), (TOPIC, "t", "segment.ms", "7")];
        let refused = ErrorCode::InvalidRequest.code();
        assert_eq!(alter_all(&mut client, &changes).await, [refused, 0, refused]);
        assert_eq!(key(&mut client, TOPIC, "t", "flush.ms").await.1, 5);
        assert_eq!(key(&mut client, TOPIC, "u", "flush.ms").await, expected("6", 1, &[1]));
    });
}

#[test]
fn appending_to_an_unset_list_starts_from_its_default() {
    let node = Node::start(4, &[]);
    node.world.block_on(async {
        node.create("t", 1, &[]).await;
        let mut client = node.connect().await;
        let policy: &[_] = &[("log.cleanup.policy", APPEND, Some("compact"))];
        assert_eq!(alter(&mut client, &[(BROKER, "", policy)], false).await, [0]);
        assert_eq!(key(&mut client, BROKER, "", "log.cleanup.policy").await, expected("delete,compact", 3, &[3]));
        // As in Kafka, the list starts from the default of the key, not from the value for all brokers.
        let all: &[_] = &[("log.cleanup.policy", SET, Some("compact"))];
        assert_eq!(alter(&mut client, &[(BROKER, "", all)], false).await, [0]);
        assert_eq!(alter(&mut client, &[(BROKER, "1", policy)], false).await, [0]);
        assert_eq!(key(&mut client, BROKER, "1", "log.cleanup.policy").await.0.as_deref(), Some("delete,compact"));
        let own: &[_] = &[("cleanup.policy", APPEND, Some("delete"))];
        assert_eq!(alter(&mut client, &[(TOPIC, "t", own)], false).await, [0]);
        assert_eq!(key(&mut client, TOPIC, "t", "cleanup.policy").await.0.as_deref(), Some("delete"));
    });
}

#[test]
fn settings_of_a_topic_must_be_consistent_with_the_brokers() {
    let node = Node::start(4, &[("log.cleaner.min.compaction.lag.ms", "1000")]);
    node.world.block_on(async {
        let mut client = node.connect().await;
        let max = "max.compaction.lag.ms";
        let refused = ErrorCode::InvalidConfig.code();
        for (name, value, code) in [("low", "999", refused), ("t", "1000", 0), ("t", "999", 36)] {
            let config = CreatableTopicConfig::default().with_name(text(max)).with_value(Some(text(value)));
            let topic = CreatableTopic::default().with_name(text(name).into()).with_configs(vec![config]);
            let topic = topic.with_num_partitions(1).with_replication_factor(1);
            let request = CreateTopicsRequest::default().with_topics(vec![topic]).with_timeout_ms(5000);
            let response = client.ask(7, &request).await;
            assert_eq!(response.topics[0].error_code, code, "{name}: {:?}", response.topics[0].error_message);
        }
        assert_eq!(alter(&mut client, &[(TOPIC, "t", &[(max, SET, Some("999"))])], false).await, [refused]);
        assert_eq!(alter_all(&mut client, &[(TOPIC, "t", max, "999")]).await, [refused]);
        let both: &[_] = &[(max, SET, Some("999")), ("min.compaction.lag.ms", SET, Some("5"))];
        assert_eq!(alter(&mut client, &[(TOPIC, "t", both)], false).await, [0]);
        // After the deletion the broker's value applies again, and contradicts the topic's.
        let back: &[_] = &[("min.compaction.lag.ms", DELETE, None)];
        assert_eq!(alter(&mut client, &[(TOPIC, "t", back)], false).await, [refused]);
    });
}

/// Fails if an entry of a topic that is named twice is checked alone: the other one would be created.
#[test]
fn a_topic_named_twice_is_not_created_although_one_entry_is_invalid() {
    let node = Node::start(4, &[]);
    node.world.block_on(async {
        let mut client = node.connect().await;
        let topic = |value: Option<&str>| {
            let config = CreatableTopicConfig::default().with_name(text("segment.ms")).with_value(value.map(text));
            let topic = CreatableTopic::default().with_name(text("t").into()).with_configs(vec![config]);
            topic.with_num_partitions(1).with_replication_factor(1)
        };
        for values in [[None, Some("5")], [Some("5"), None]] {
            let request = CreateTopicsRequest::default().with_topics(values.map(topic).to_vec()).with_timeout_ms(5000);
            let response = client.ask(7, &request).await;
            let codes: Vec<i16> = response.topics.iter().map(|topic| topic.error_code).collect();
            assert_eq!(codes, [ErrorCode::InvalidRequest.code()], "{values:?}");
            assert!(node.image().topic("t").is_none(), "{values:?}");
        }
    });
}

#[test]
fn resources_are_listed() {
    let node = Node::start(5, &[]);
    node.world.block_on(async {
        node.create("t", 1, &[]).await;
        let mut client = node.connect().await;
        type Listed = (i16, &'static [i8], &'static [(&'static str, i8)]);
        let table: [Listed; 5] = [
            (0, &[], &[]),
            (1, &[], &[("t", TOPIC), ("1", BROKER), ("1", 8)]),
            (1, &[BROKER], &[("1", BROKER)]),
            (1, &[TOPIC, TOPIC], &[("t", TOPIC)]),
            (1, &[16], &[]),
        ];
        for (version, kinds, expected) in table {
            let request = ListConfigResourcesRequest::default().with_resource_types(kinds.to_vec());
            let response = client.ask(version, &request).await;
            let found: Vec<_> =
                response.config_resources.iter().map(|r| (r.resource_name.as_str(), r.resource_type)).collect();
            assert_eq!((response.error_code, found.as_slice()), (0, expected));
        }
        let response = client.ask(1, &ListConfigResourcesRequest::default().with_resource_types(vec![3])).await;
        assert_eq!(response.error_code, ErrorCode::UnsupportedVersion.code());
    });
}
