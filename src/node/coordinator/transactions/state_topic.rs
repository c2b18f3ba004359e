//! `__transaction_state`, the topic that holds transactional ids.

use crate::coordinator::internal_topic::InternalTopic;
use coreline_config::keys;
pub use coreline_formats::protocol::topic_name::STATE_TOPIC;

/// The topic and its settings.
pub const STATE: InternalTopic = InternalTopic {
    name: STATE_TOPIC,
    partitions_key: keys::TRANSACTION_STATE_LOG_NUM_PARTITIONS,
    replication_key: keys::TRANSACTION_STATE_LOG_REPLICATION_FACTOR,
    segment_bytes_key: keys::TRANSACTION_STATE_LOG_SEGMENT_BYTES,
    compression: "uncompressed",
    min_in_sync_key: Some(keys::TRANSACTION_STATE_LOG_MIN_ISR),
};
