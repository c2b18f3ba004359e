//! Answers `OUT_OF_ORDER_SEQUENCE_NUMBER` only if this broker is sure that it leads.
//!
//! The batches that seem to be missing may have gone to a new leader, of which this broker does not know yet. librdkafka would end
//! with a fatal error, so the producer gets `NOT_LEADER_OR_FOLLOWER`.

use crate::Shard;
use coreline_formats::error_code::ErrorCode;
use coreline_formats::protocol::produce::{PartitionOutcome, TopicOutcome};

/// What is known of a Produce request besides its outcomes.
pub(super) struct GapCheck {
    /// The index of the metadata by which this broker leads. `None` if no partition has other replicas.
    pub(super) led_by: Option<u64>,
}

impl GapCheck {
    /// Replaces the errors for gaps that the producer may not have made. Only needed if an outcome is an error.
    pub(super) async fn make_retriable_unless_leader(&self, shard: &Shard, topics: &mut [TopicOutcome]) {
        let Some(led_by) = self.led_by.filter(|_| gaps(topics).next().is_some()) else { return };
        if shard.controller.is_newest(&shard.runtime, led_by).await {
            return;
        }
        for gap in gaps(topics) {
            let found = gap.error_message.as_deref().unwrap_or_default();
            gap.error_message = Some(format!("leadership may have moved to another broker: {found}"));
            gap.error = ErrorCode::NotLeaderOrFollower;
        }
    }
}

fn gaps(topics: &mut [TopicOutcome]) -> impl Iterator<Item = &mut PartitionOutcome> {
    let outcomes = topics.iter_mut().flat_map(|topic| &mut topic.partitions);
    outcomes.filter(|outcome| outcome.error == ErrorCode::OutOfOrderSequenceNumber)
}
