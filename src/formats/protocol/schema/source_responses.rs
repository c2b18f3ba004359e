//! Schemas of the responses that a mirror receives from its source.

use super::streams_groups::DESCRIBED_STREAMS_GROUP;
use super::{Field, Kind, Schema, field, int8, int16, int32, int32s, int64, structs, text, uuid};
use crate::protocol::ApiKey;

/// The API, the lowest and the highest version that may be sent, and the schema of its response.
pub(in crate::protocol) const RESPONSES: &[(ApiKey, i16, i16, Schema)] = &[
    (ApiKey::Fetch, 6, 11, FETCH),
    (ApiKey::ListOffsets, 2, 5, LIST_OFFSETS),
    (ApiKey::Metadata, 5, 10, METADATA),
    (ApiKey::OffsetFetch, 2, 7, OFFSET_FETCH),
    (ApiKey::DescribeGroups, 0, 5, &[int32("throttle_time_ms").from(1), structs("groups", CLASSIC_GROUP)]),
    (ApiKey::ListGroups, 0, 4, LIST_GROUPS),
    // With version 0, tokens would follow without headers.
    (ApiKey::SaslHandshake, 1, 1, &[int16("error_code"), field("mechanisms", Kind::Texts)]),
    (ApiKey::ApiVersions, 0, 0, API_VERSIONS),
    // The codec lacks version 0 of these three.
    (ApiKey::DescribeAcls, 1, 1, DESCRIBE_ACLS),
    (ApiKey::DescribeConfigs, 1, 2, DESCRIBE_CONFIGS),
    (ApiKey::DescribeLogDirs, 1, 1, DESCRIBE_LOG_DIRS),
    (ApiKey::SaslAuthenticate, 0, 1, SASL_AUTHENTICATE),
    (ApiKey::DescribeClientQuotas, 0, 0, DESCRIBE_CLIENT_QUOTAS),
    (ApiKey::DescribeUserScramCredentials, 0, 0, DESCRIBE_SCRAM_USERS),
    (ApiKey::DescribeProducers, 0, 0, DESCRIBE_PRODUCERS),
    (ApiKey::DescribeTransactions, 0, 0, &[int32("throttle_time_ms"), structs("transaction_states", TRANSACTION)]),
    (ApiKey::ListTransactions, 0, 0, LIST_TRANSACTIONS),
    (ApiKey::ConsumerGroupDescribe, 0, 0, &[int32("throttle_time_ms"), structs("groups", CONSUMER_GROUP)]),
    (ApiKey::ShareGroupDescribe, 1, 1, &[int32("throttle_time_ms"), structs("groups", DESCRIBED_SHARE_GROUP)]),
    (ApiKey::StreamsGroupDescribe, 0, 0, &[int32("throttle_time_ms"), structs("groups", DESCRIBED_STREAMS_GROUP)]),
    (ApiKey::DescribeShareGroupOffsets, 0, 0, &[int32("throttle_time_ms"), structs("groups", SHARE_GROUP)]),
];

const API_VERSIONS: Schema =
    &[int16("error_code"), structs("api_keys", &[int16("api_key"), int16("min_version"), int16("max_version")])];

const SASL_AUTHENTICATE: Schema = &[
    int16("error_code"),
    text("error_message"),
    field("auth_bytes", Kind::Blob),
    int64("session_lifetime_ms").from(1),
];

const CLASSIC_MEMBER: Schema = &[
    text("member_id"),
    text("group_instance_id").from(4),
    text("client_id"),
    text("client_host"),
    field("member_metadata", Kind::Blob),
    field("member_assignment", Kind::Blob),
];

const CLASSIC_GROUP: Schema = &[
    int16("error_code"),
    text("group_id"),
    text("group_state"),
    text("protocol_type"),
    text("protocol_data"),
    structs("members", CLASSIC_MEMBER),
    int32("authorized_operations").from(3),
];

const ASSIGNMENT: Schema =
    &[structs("topic_partitions", &[uuid("topic_id"), text("topic_name"), int32s("partitions")])];

const CONSUMER_MEMBER: Schema = &[
    text("member_id"),
    text("instance_id"),
    text("rack_id"),
    int32("member_epoch"),
    text("client_id"),
    text("client_host"),
    field("subscribed_topic_names", Kind::Texts),
    text("subscribed_topic_regex"),
    field("assignment", Kind::Struct(ASSIGNMENT)),
    field("target_assignment", Kind::Struct(ASSIGNMENT)),
];

const SHARE_MEMBER: Schema = &[
    text("member_id"),
    text("rack_id"),
    int32("member_epoch"),
    text("client_id"),
    text("client_host"),
    field("subscribed_topic_names", Kind::Texts),
    field("assignment", Kind::Struct(ASSIGNMENT)),
];

const fn group_of(members: Schema) -> [Field; 9] {
    [
        int16("error_code"),
        text("error_message"),
        text("group_id"),
        text("group_state"),
        int32("group_epoch"),
        int32("assignment_epoch"),
        text("assignor_name"),
        structs("members", members),
        int32("authorized_operations"),
    ]
}

const CONSUMER_GROUP: Schema = &group_of(CONSUMER_MEMBER);
const DESCRIBED_SHARE_GROUP: Schema = &group_of(SHARE_MEMBER);

const PRODUCER: Schema = &[
    int64("producer_id"),
    int32("producer_epoch"),
    int32("last_sequence"),
    int64("last_timestamp"),
    int32("coordinator_epoch"),
    int64("current_txn_start_offset"),
];

const PRODUCERS: Schema =
    &[int32("partition_index"), int16("error_code"), text("error_message"), structs("active_producers", PRODUCER)];

const DESCRIBE_PRODUCERS: Schema =
    &[int32("throttle_time_ms"), structs("topics", &[text("name"), structs("partitions", PRODUCERS)])];

const TRANSACTION: Schema = &[
    int16("error_code"),
    text("transactional_id"),
    text("transaction_state"),
    int32("transaction_timeout_ms"),
    int64("transaction_start_time_ms"),
    int64("producer_id"),
    int16("producer_epoch"),
    structs("topics", &[text("topic"), int32s("partitions")]),
];

const LIST_TRANSACTIONS: Schema = &[
    int32("throttle_time_ms"),
    int16("error_code"),
    field("unknown_state_filters", Kind::Texts),
    structs("transaction_states", &[text("transactional_id"), int64("producer_id"), text("transaction_state")]),
];

const START_OFFSET: Schema = &[
    int32("partition_index"),
    int64("start_offset"),
    int32("leader_epoch"),
    int16("error_code"),
    text("error_message"),
];

const SHARE_GROUP: Schema = &[
    text("group_id"),
    structs("topics", &[text("topic_name"), uuid("topic_id"), structs("partitions", START_OFFSET)]),
    int16("error_code"),
    text("error_message"),
];

const SCRAM_USER: Schema = &[
    text("user"),
    int16("error_code"),
    text("error_message"),
    structs("credential_infos", &[int8("mechanism"), int32("iterations")]),
];

const DESCRIBE_SCRAM_USERS: Schema =
    &[int32("throttle_time_ms"), int16("error_code"), text("error_message"), structs("results", SCRAM_USER)];

const FETCHED_PARTITION: Schema = &[
    int32("partition_index"),
    int16("error_code"),
    int64("high_watermark"),
    int64("last_stable_offset"),
    int64("log_start_offset"),
    structs("aborted_transactions", &[int64("producer_id"), int64("first_offset")]),
    int32("preferred_read_replica").from(11),
    field("records", Kind::Blob),
];

const FETCH: Schema = &[
    int32("throttle_time_ms"),
    int16("error_code").from(7),
    int32("session_id").from(7),
    structs("responses", &[text("topic"), structs("partitions", FETCHED_PARTITION)]),
];

const LISTED_OFFSET: Schema = &[
    int32("partition_index"),
    int16("error_code"),
    int64("timestamp"),
    int64("offset"),
    int32("leader_epoch").from(4),
];

const LIST_OFFSETS: Schema =
    &[int32("throttle_time_ms"), structs("topics", &[text("name"), structs("partitions", LISTED_OFFSET)])];

const PARTITION: Schema = &[
    int16("error_code"),
    int32("partition_index"),
    int32("leader_id"),
    int32("leader_epoch").from(7),
    int32s("replica_nodes"),
    int32s("isr_nodes"),
    int32s("offline_replicas"),
];

const TOPIC: Schema = &[
    int16("error_code"),
    text("name"),
    uuid("topic_id").from(10),
    int8("is_internal"),
    structs("partitions", PARTITION),
    int32("topic_authorized_operations").from(8),
];

const METADATA: Schema = &[
    int32("throttle_time_ms"),
    structs("brokers", &[int32("node_id"), text("host"), int32("port"), text("rack")]),
    text("cluster_id"),
    int32("controller_id"),
    structs("topics", TOPIC),
    int32("cluster_authorized_operations").from(8),
];

const COMMITTED_OFFSET: Schema =
    &[int32("partition_index"), int64("offset"), int32("leader_epoch").from(5), text("metadata"), int16("error_code")];

const OFFSET_FETCH: Schema = &[
    int32("throttle_time_ms").from(3),
    structs("topics", &[text("name"), structs("partitions", COMMITTED_OFFSET)]),
    int16("error_code"),
];

const LIST_GROUPS: Schema = &[
    int32("throttle_time_ms").from(1),
    int16("error_code"),
    structs("groups", &[text("group_id"), text("protocol_type"), text("group_state").from(4)]),
];

const ACL: Schema = &[text("principal"), text("host"), int8("operation"), int8("permission_type")];

const DESCRIBE_ACLS: Schema = &[
    int32("throttle_time_ms"),
    int16("error_code"),
    text("error_message"),
    structs("resources", &[int8("resource_type"), text("resource_name"), int8("pattern_type"), structs("acls", ACL)]),
];

const CONFIG: Schema = &[
    text("name"),
    text("value"),
    int8("read_only"),
    int8("config_source"),
    int8("is_sensitive"),
    structs("synonyms", &[text("name"), text("value"), int8("source")]),
];

const CONFIGS: Schema = &[
    int16("error_code"),
    text("error_message"),
    int8("resource_type"),
    text("resource_name"),
    structs("configs", CONFIG),
];

const DESCRIBE_CONFIGS: Schema = &[int32("throttle_time_ms"), structs("results", CONFIGS)];

const LOG: Schema = &[int32("partition_index"), int64("size"), int64("offset_lag"), int8("is_future_key")];

const DESCRIBE_LOG_DIRS: Schema = &[
    int32("throttle_time_ms"),
    structs(
        "results",
        &[int16("error_code"), text("log_dir"), structs("topics", &[text("name"), structs("partitions", LOG)])],
    ),
];

const QUOTA: Schema = &[
    structs("entity", &[text("entity_type"), text("entity_name")]),
    structs("values", &[text("key"), int64("value")]),
];

const DESCRIBE_CLIENT_QUOTAS: Schema =
    &[int32("throttle_time_ms"), int16("error_code"), text("error_message"), structs("entries", QUOTA)];
