//! Answers `OUT_OF_ORDER_SEQUENCE_NUMBER` only if the producer is at fault. Otherwise it gets an error that it retries.
//! The store reports a gap only when the producer repeats it. These are the cases that a repetition does not rule out:
//!
//! | why the numbers have a gap | the producer is told | what librdkafka does with the error that Kafka gives |
//! | --- | --- | --- |
//! | the batch before was refused, for example just before this broker began to lead | the error of that batch | It takes a new epoch and sends everything again that is not acknowledged: what had arrived is stored twice |
//! | the batches in between went to a new leader, of which this broker does not know yet | `NOT_LEADER_OR_FOLLOWER` | It ends with a fatal error |

use crate::Shard;
use crate::net::Session;
use crate::net::recent_refusals::RecentRefusals;
use coreline_formats::error_code::ErrorCode;
use coreline_formats::protocol::produce::{PartitionOutcome, TopicOutcome};
use coreline_io::Runtime;
use std::cell::RefCell;
use std::rc::Rc;

const GAP: ErrorCode = ErrorCode::OutOfOrderSequenceNumber;
/// Errors after which a producer sends the same batch again.
const PASSING: [ErrorCode; 3] =
    [ErrorCode::NotLeaderOrFollower, ErrorCode::NotEnoughReplicas, ErrorCode::KafkaStorageError];

/// What is known of a Produce request besides its outcomes.
pub(in crate::handlers) struct GapCheck {
    session: Rc<RefCell<Session>>,
    /// The number of the request on its connection.
    request: u64,
    /// The index of the metadata by which this broker leads. `None` if no partition has other replicas.
    led_by: Option<u64>,
}

impl GapCheck {
    /// Call this once for each request, in their order.
    pub(in crate::handlers) fn new(session: Rc<RefCell<Session>>, led_by: Option<u64>) -> Self {
        let request = session.borrow_mut().refusals.next_request();
        Self { session, request, led_by }
    }

    /// Replaces the errors for gaps that the producer has not made. Only needed if an outcome is an error.
    pub(in crate::handlers) async fn excuse<R: Runtime>(self, shard: &Shard<R>, topics: &mut [TopicOutcome]) {
        excuse_after_refusals(&mut self.session.borrow_mut().refusals, self.request, topics);
        let Some(led_by) = self.led_by.filter(|_| gaps(topics).next().is_some()) else { return };
        if shard.controller.is_newest(&shard.runtime, led_by).await {
            return;
        }
        for gap in gaps(topics) {
            replace(gap, ErrorCode::NotLeaderOrFollower, "leadership may have moved to another broker");
        }
    }
}

fn gaps(topics: &mut [TopicOutcome]) -> impl Iterator<Item = &mut PartitionOutcome> {
    topics.iter_mut().flat_map(|topic| &mut topic.partitions).filter(|outcome| outcome.error == GAP)
}

fn excuse_after_refusals(refusals: &mut RecentRefusals, request: u64, topics: &mut [TopicOutcome]) {
    refusals.forget_before(request);
    for TopicOutcome { name, id, partitions } in topics {
        for outcome in partitions {
            if PASSING.contains(&outcome.error) {
                refusals.note(request, (name.clone(), *id, outcome.index), outcome.error);
            } else if outcome.error == GAP
                && let Some(code) = refusals.before(request, &(name.clone(), *id, outcome.index))
            {
                replace(outcome, code, "an earlier batch was rejected");
            }
        }
    }
}

fn replace(gap: &mut PartitionOutcome, code: ErrorCode, why: &str) {
    gap.error = code;
    gap.error_message = Some(format!("{why}: {}", gap.error_message.as_deref().unwrap_or_default()));
}
