//! Takes batches and markers to their logs. Nothing here awaits, so a log receives its appends in the order of the
//! calls.
//!
//! ```text
//! submit                 finds the partition
//! validate               checks the batch, if need be on a helper thread
//! append_in_turn         after earlier appends of the partition
//! append_when_loaded     after its load, which the first append starts
//! append_to_log          answers, or waits for the next group commit
//!   Log::append          recognises duplicates, assigns offsets, adds to the memory of the log
//! ```

pub(super) mod registered_schemas;
pub(super) mod validation;

use crate::LogStore;
use crate::partition::pending_appends::{AnswerSender, AppendResult, Outcome, Payload, QueuedAppend};
use crate::partition::tail::OWNED_BYTES_MIN;
use crate::partition::{Partition, Phase};
use crate::types::{Acks, AppendError, AppendOrigin, Role};
use bytes::BytesMut;
use coreline_io::Runtime;
use coreline_io::sync::{OneshotReceiver, oneshot};
use coreline_pure::error_code::ErrorCode;
use coreline_pure::ids::PartitionId;
use std::rc::Rc;

impl<R: Runtime> LogStore<R> {
    /// Returns the error for a partition that this shard does not have.
    pub(super) fn unknown_partition(&self, id: PartitionId) -> AppendError {
        if self.replicas.has_moved_away(id) {
            return AppendError::new(ErrorCode::NotLeaderOrFollower, format!("partition {id} has left this shard"));
        }
        AppendError::new(ErrorCode::UnknownTopicOrPartition, format!("partition {id} is not on this shard"))
    }

    /// See [`LogStore::append`].
    pub(super) fn submit(
        self: &Rc<Self>,
        id: PartitionId,
        payload: Payload<BytesMut>,
        origin: AppendOrigin,
    ) -> OneshotReceiver<AppendResult> {
        let (sender, receiver) = oneshot();
        self.submit_with(AnswerSender::new(sender, None), id, payload, origin);
        receiver
    }

    /// As [`Self::submit`], but sends the result through `sender`.
    pub(super) fn submit_with(
        self: &Rc<Self>,
        sender: AnswerSender,
        id: PartitionId,
        payload: Payload<BytesMut>,
        origin: AppendOrigin,
    ) {
        let Some(partition) = self.partition(id) else {
            sender.send(Err(self.unknown_partition(id)));
            return;
        };
        if !self.lifecycle.is_open() {
            sender.send(Err(AppendError::stopping()));
            return;
        }
        self.validate(partition, payload, origin, sender);
    }

    /// Appends what was validated, or answers with the error. If the partition is not loaded, the append waits for the
    /// load, which the first one starts.
    fn append_when_loaded(self: &Rc<Self>, partition: &Rc<Partition>, outcome: Outcome) {
        let mut append = match outcome {
            Ok(append) => Some(append),
            Err((error, sender)) => {
                self.counters.count_refused(partition.id.topic);
                sender.send(Err(error));
                return;
            }
        };
        let load = partition.with_phase(|phase| match phase {
            Phase::Unloaded => {
                *phase = Phase::Loading(append.take().into_iter().collect());
                true
            }
            Phase::Loading(queue) => {
                queue.extend(append.take());
                false
            }
            Phase::Ready(_) | Phase::Deleted => false,
        });
        if load {
            self.spawn_load(partition.clone());
        } else if let Some(append) = append {
            self.append_to_log(partition, append);
        }
    }

    /// Appends to the log of a loaded partition. Refuses the append if the partition was deleted meanwhile, or if
    /// another broker leads it.
    pub(super) fn append_to_log(self: &Rc<Self>, partition: &Rc<Partition>, append: QueuedAppend) {
        let QueuedAppend { payload, origin, entered, sender } = append;
        if !self.lifecycle.is_open() {
            sender.send(Err(AppendError::stopping()));
            return;
        }
        let mut sender = Some(sender);
        let result = {
            // Without a clone: shards share the topic's name, and all of them would write to its counter.
            let spec = partition.spec.borrow();
            partition.with(|log| {
                if spec.role == Role::Follower {
                    return Err(not_leader());
                }
                let done = match payload {
                    Payload::Batch(accepted, txn) => log.append(&spec, accepted, &origin, txn)?,
                    Payload::Marker(marker) => log.append_marker(&spec, &marker, &origin)?,
                };
                let sender = sender.take().expect("not answered yet");
                log.wait_for(done.end, done.appended, entered, origin.acks == Acks::All, sender);
                Ok(done)
            })
        };
        match result {
            None => answer_error(sender, self.unknown_partition(partition.id)),
            Some(Err(error)) => {
                self.counters.count_refused(partition.id.topic);
                answer_error(sender, error);
            }
            Some(Ok(done)) => {
                if let Some(bytes) = done.added {
                    self.counters.count(|s| {
                        s.batches += 1;
                        s.bytes += bytes as u64;
                        s.copied_bytes += if bytes < OWNED_BYTES_MIN { bytes as u64 } else { 0 };
                    });
                    let records = done.end - done.appended.base_offset.0;
                    self.counters.count_appended(partition.id.topic, bytes, records);
                    self.gathered(bytes);
                }
                self.activity.was_used(partition.id, done.added.unwrap_or(0), 0);
                self.queue_commit(partition);
            }
        }
    }
}

fn answer_error(sender: Option<AnswerSender>, error: AppendError) {
    if let Some(sender) = sender {
        sender.send(Err(error));
    }
}

/// The error for appends to a log that takes only what its leader sends.
pub(super) fn not_leader() -> AppendError {
    AppendError::new(ErrorCode::NotLeaderOrFollower, "another broker leads the partition")
}
