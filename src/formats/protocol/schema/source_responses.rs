//! Schemas of the responses that a mirror receives from its source.

use super::{Kind, Schema, field, int8, int16, int32, int32s, int64, structs, text, uuid};
use crate::protocol::ApiKey;

/// The API, the version that is sent, whether that is flexible, and the schema of its response.
pub(in crate::protocol) const RESPONSES: &[(ApiKey, i16, bool, Schema)] = &[
    (ApiKey::Fetch, 11, false, FETCH),
    (ApiKey::ListOffsets, 5, false, LIST_OFFSETS),
    (ApiKey::Metadata, 10, true, METADATA),
    (ApiKey::OffsetFetch, 7, true, OFFSET_FETCH),
    (ApiKey::ListGroups, 4, true, LIST_GROUPS),
    (ApiKey::SaslHandshake, 1, false, &[int16("error_code"), field("mechanisms", Kind::Texts)]),
    (ApiKey::DescribeAcls, 1, false, DESCRIBE_ACLS),
    (ApiKey::DescribeConfigs, 2, false, DESCRIBE_CONFIGS),
    (ApiKey::DescribeLogDirs, 1, false, DESCRIBE_LOG_DIRS),
    (ApiKey::DescribeClientQuotas, 0, false, DESCRIBE_CLIENT_QUOTAS),
    (ApiKey::DescribeUserScramCredentials, 0, true, DESCRIBE_SCRAM_USERS),
    (ApiKey::DescribeShareGroupOffsets, 0, true, &[int32("throttle_time_ms"), structs("groups", SHARE_GROUP)]),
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
    int32("preferred_read_replica"),
    field("records", Kind::Blob),
];

const FETCH: Schema = &[
    int32("throttle_time_ms"),
    int16("error_code"),
    int32("session_id"),
    structs("responses", &[text("topic"), structs("partitions", FETCHED_PARTITION)]),
];

const LISTED_OFFSET: Schema =
    &[int32("partition_index"), int16("error_code"), int64("timestamp"), int64("offset"), int32("leader_epoch")];

const LIST_OFFSETS: Schema =
    &[int32("throttle_time_ms"), structs("topics", &[text("name"), structs("partitions", LISTED_OFFSET)])];

const PARTITION: Schema = &[
    int16("error_code"),
    int32("partition_index"),
    int32("leader_id"),
    int32("leader_epoch"),
    int32s("replica_nodes"),
    int32s("isr_nodes"),
    int32s("offline_replicas"),
];

const TOPIC: Schema = &[
    int16("error_code"),
    text("name"),
    uuid("topic_id"),
    int8("is_internal"),
    structs("partitions", PARTITION),
    int32("topic_authorized_operations"),
];

const METADATA: Schema = &[
    int32("throttle_time_ms"),
    structs("brokers", &[int32("node_id"), text("host"), int32("port"), text("rack")]),
    text("cluster_id"),
    int32("controller_id"),
    structs("topics", TOPIC),
    int32("cluster_authorized_operations"),
];

const COMMITTED_OFFSET: Schema =
    &[int32("partition_index"), int64("offset"), int32("leader_epoch"), text("metadata"), int16("error_code")];

const OFFSET_FETCH: Schema = &[
    int32("throttle_time_ms"),
    structs("topics", &[text("name"), structs("partitions", COMMITTED_OFFSET)]),
    int16("error_code"),
];

const LIST_GROUPS: Schema = &[
    int32("throttle_time_ms"),
    int16("error_code"),
    structs("groups", &[text("group_id"), text("protocol_type"), text("group_state")]),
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
