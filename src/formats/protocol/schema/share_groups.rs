//! Schemas of requests about share groups (KIP-932).

use super::{Kind, Schema, field, int8, int16, int32, int32s, int64, structs, text, uuid};

pub(in crate::protocol) const SHARE_GROUP_HEARTBEAT: Schema = &[
    text("group_id"),
    text("member_id"),
    int32("member_epoch"),
    text("rack_id"),
    field("subscribed_topic_names", Kind::Texts),
];

const ACKNOWLEDGED: Schema =
    &[int64("first_offset"), int64("last_offset"), field("acknowledge_types", Kind::Numbers(1))];

/// The topics of ShareFetch and ShareAcknowledge.
const SHARED_TOPIC: Schema = &[
    uuid("topic_id"),
    structs("partitions", &[int32("partition_index"), structs("acknowledgement_batches", ACKNOWLEDGED)]),
];

pub(in crate::protocol) const SHARE_FETCH: Schema = &[
    text("group_id"),
    text("member_id"),
    int32("share_session_epoch"),
    int32("max_wait_ms"),
    int32("min_bytes"),
    int32("max_bytes"),
    int32("max_records"),
    int32("batch_size"),
    int8("share_acquire_mode").from(2),
    int8("is_renew_ack").from(2),
    structs("topics", SHARED_TOPIC),
    structs("forgotten_topics_data", &[uuid("topic_id"), int32s("partitions")]),
];

pub(in crate::protocol) const SHARE_ACKNOWLEDGE: Schema = &[
    text("group_id"),
    text("member_id"),
    int32("share_session_epoch"),
    int8("is_renew_ack").from(2),
    structs("topics", SHARED_TOPIC),
];

pub(in crate::protocol) const INITIALIZE_SHARE_GROUP_STATE: Schema = &[
    text("group_id"),
    structs(
        "topics",
        &[uuid("topic_id"), structs("partitions", &[int32("partition"), int32("state_epoch"), int64("start_offset")])],
    ),
];

/// ReadShareGroupState and ReadShareGroupStateSummary.
pub(in crate::protocol) const READ_SHARE_GROUP_STATE: Schema = &[
    text("group_id"),
    structs("topics", &[uuid("topic_id"), structs("partitions", &[int32("partition"), int32("leader_epoch")])]),
];

const STATE_BATCH: Schema =
    &[int64("first_offset"), int64("last_offset"), int8("delivery_state"), int16("delivery_count")];

pub(in crate::protocol) const WRITE_SHARE_GROUP_STATE: Schema = &[
    text("group_id"),
    structs(
        "topics",
        &[
            uuid("topic_id"),
            structs(
                "partitions",
                &[
                    int32("partition"),
                    int32("state_epoch"),
                    int32("leader_epoch"),
                    int64("start_offset"),
                    int32("delivery_complete_count").from(1),
                    structs("state_batches", STATE_BATCH),
                ],
            ),
        ],
    ),
];

pub(in crate::protocol) const DELETE_SHARE_GROUP_STATE: Schema =
    &[text("group_id"), structs("topics", &[uuid("topic_id"), structs("partitions", &[int32("partition")])])];

pub(in crate::protocol) const DESCRIBE_SHARE_GROUP_OFFSETS: Schema =
    &[structs("groups", &[text("group_id"), structs("topics", &[text("topic_name"), int32s("partitions")])])];

pub(in crate::protocol) const ALTER_SHARE_GROUP_OFFSETS: Schema = &[
    text("group_id"),
    structs("topics", &[text("topic_name"), structs("partitions", &[int32("partition_index"), int64("start_offset")])]),
];

pub(in crate::protocol) const DELETE_SHARE_GROUP_OFFSETS: Schema =
    &[text("group_id"), structs("topics", &[text("topic_name")])];

pub(in crate::protocol) const SHARE_CALL: Schema = &[
    int8("operation"),
    text("group"),
    structs("partitions", &[uuid("topic"), int32("index")]),
    int64("epoch"),
    int64("sequence"),
    field("payload", Kind::Blob),
];

pub(in crate::protocol) const REDRIVE_RECORDS: Schema = &[
    text("group"),
    text("topic"),
    uuid("topic_id"),
    int32("partition"),
    uuid("letters_topic_id"),
    int32("letters_partition"),
    int32("oldest_epoch"),
    int64("oldest_offset"),
    structs(
        "letters",
        &[
            int32("position_epoch"),
            int64("position_offset"),
            int32("from_epoch"),
            int64("from_offset"),
            int64("offset"),
            int32("epoch"),
        ],
    ),
    int8("validate_only"),
];
