//! `__consumer_offsets`, the topic that holds groups and their offsets.

use crate::coordinator::internal_topic::InternalTopic;
use coreline_config::keys;
pub use coreline_formats::protocol::topic_name::OFFSETS_TOPIC;

/// The topic and its settings.
pub const OFFSETS: InternalTopic = InternalTopic {
    name: OFFSETS_TOPIC,
    partitions_key: keys::OFFSETS_TOPIC_NUM_PARTITIONS,
    replication_key: keys::OFFSETS_TOPIC_REPLICATION_FACTOR,
    segment_bytes_key: keys::OFFSETS_TOPIC_SEGMENT_BYTES,
    compression: "producer",
    min_in_sync_key: None,
};
