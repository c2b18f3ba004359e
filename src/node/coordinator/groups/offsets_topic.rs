//! `__consumer_offsets`, the topic that holds groups and their offsets.

use crate::coordinator::internal_topic::InternalTopic;
pub use coreline_formats::protocol::topic_name::OFFSETS_TOPIC;

/// The topic and its settings.
pub const OFFSETS: InternalTopic = InternalTopic {
    name: OFFSETS_TOPIC,
    partitions_key: "offsets.topic.num.partitions",
    replication_key: "offsets.topic.replication.factor",
    segment_bytes_key: "offsets.topic.segment.bytes",
    compression: "producer",
    min_in_sync_key: None,
};
