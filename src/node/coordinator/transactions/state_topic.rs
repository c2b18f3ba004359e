//! `__transaction_state`, the topic that holds transactional ids.

use crate::coordinator::internal_topic::InternalTopic;
pub use coreline_formats::protocol::topic_name::STATE_TOPIC;

/// The topic and its settings.
pub const STATE: InternalTopic = InternalTopic {
    name: STATE_TOPIC,
    partitions_key: "transaction.state.log.num.partitions",
    replication_key: "transaction.state.log.replication.factor",
    segment_bytes_key: "transaction.state.log.segment.bytes",
    compression: "uncompressed",
    min_in_sync_key: Some("transaction.state.log.min.isr"),
};
