//! Schemas of messages about Streams groups (KIP-1071).

use super::{Kind, Schema, field, int8, int16, int32, int32s, int64, structs, text};

const KEY_VALUE: Schema = &[text("key"), text("value")];

const CREATED_TOPIC: Schema =
    &[text("name"), int32("partitions"), int16("replication_factor"), structs("topic_configs", KEY_VALUE)];

const TOPOLOGY: Schema = &[
    int32("epoch"),
    structs(
        "subtopologies",
        &[
            text("subtopology_id"),
            field("source_topics", Kind::Texts),
            field("source_topic_regex", Kind::Texts),
            structs("state_changelog_topics", CREATED_TOPIC),
            field("repartition_sink_topics", Kind::Texts),
            structs("repartition_source_topics", CREATED_TOPIC),
            structs(
                "copartition_groups",
                &[
                    field("source_topics", Kind::Numbers(2)),
                    field("source_topic_regex", Kind::Numbers(2)),
                    field("repartition_source_topics", Kind::Numbers(2)),
                ],
            ),
        ],
    ),
];

/// Only the beginning of the request. It is always refused, so the description that follows is not read.
pub(in crate::protocol) const TOPOLOGY_DESCRIPTION_UPDATE: Schema =
    &[text("group_id"), text("member_id"), int32("topology_epoch")];

const TASKS: Schema = &[text("subtopology_id"), int32s("partitions")];

const TASK_OFFSET: Schema = &[text("subtopology_id"), int32("partition"), int64("offset")];

pub(in crate::protocol) const STREAMS_GROUP_HEARTBEAT: Schema = &[
    text("group_id"),
    text("member_id"),
    int32("member_epoch"),
    int32("endpoint_information_epoch"),
    text("instance_id"),
    text("rack_id"),
    int32("rebalance_timeout_ms"),
    field("topology", Kind::Optional(TOPOLOGY)),
    structs("active_tasks", TASKS),
    structs("standby_tasks", TASKS),
    structs("warmup_tasks", TASKS),
    text("process_id"),
    field("user_endpoint", Kind::Optional(&[text("host"), int16("port")])),
    structs("client_tags", KEY_VALUE),
    structs("task_offsets", TASK_OFFSET),
    structs("task_end_offsets", TASK_OFFSET),
    int8("shutdown_application"),
];

pub(in crate::protocol) const STREAMS_GROUP_DESCRIBE: Schema = &[
    field("group_ids", Kind::Texts),
    int8("include_authorized_operations"),
    int8("include_topology_description").from(1),
];

const DESCRIBED_SUBTOPOLOGY: Schema = &[
    text("subtopology_id"),
    field("source_topics", Kind::Texts),
    field("repartition_sink_topics", Kind::Texts),
    structs("state_changelog_topics", CREATED_TOPIC),
    structs("repartition_source_topics", CREATED_TOPIC),
];

const ASSIGNMENT: Schema =
    &[structs("active_tasks", TASKS), structs("standby_tasks", TASKS), structs("warmup_tasks", TASKS)];

const DESCRIBED_MEMBER: Schema = &[
    text("member_id"),
    int32("member_epoch"),
    text("instance_id"),
    text("rack_id"),
    text("client_id"),
    text("client_host"),
    int32("topology_epoch"),
    text("process_id"),
    field("user_endpoint", Kind::Optional(&[text("host"), int16("port")])),
    structs("client_tags", KEY_VALUE),
    structs("task_offsets", TASK_OFFSET),
    structs("task_end_offsets", TASK_OFFSET),
    field("assignment", Kind::Struct(ASSIGNMENT)),
    field("target_assignment", Kind::Struct(ASSIGNMENT)),
    int8("is_classic"),
];

/// A group in a StreamsGroupDescribe response of version 0, which a mirror receives from its source.
pub(super) const DESCRIBED_STREAMS_GROUP: Schema = &[
    int16("error_code"),
    text("error_message"),
    text("group_id"),
    text("group_state"),
    int32("group_epoch"),
    int32("assignment_epoch"),
    field("topology", Kind::Optional(&[int32("epoch"), structs("subtopologies", DESCRIBED_SUBTOPOLOGY)])),
    structs("members", DESCRIBED_MEMBER),
    int32("authorized_operations"),
];
