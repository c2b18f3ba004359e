//! Adds a validated batch or a transaction marker to a loaded log, and queues the log for a commit.

use crate::commit::Committer;
use crate::commit::replicate_before_fsync::refusal_after_retraction;
use crate::partition::Partition;
use crate::partition::pending_appends::{AnswerSender, Payload, QueuedAppend};
use crate::partition::tail::OWNED_BYTES_MIN;
use crate::shared::shared_disk::Space;
use crate::types::{Acks, AppendError, Role, not_leader};
use std::rc::Rc;

impl Committer {
    /// Appends to the log of a loaded partition. Refuses the append if the partition was deleted meanwhile, or if
    /// another broker leads it.
    pub(crate) fn append_to_log(self: &Rc<Self>, partition: &Rc<Partition>, append: QueuedAppend) {
        let QueuedAppend { payload, origin, entered, sender } = append;
        if !self.common.lifecycle.is_open() {
            sender.send(Err(AppendError::stopping()));
            return;
        }
        let mut sender = Some(sender);
        let mut offer = None;
        let result = {
            // Without a clone: shards share the topic's name, and all of them would write to its counter.
            let spec = partition.spec.borrow();
            partition.with(|log| {
                // A move takes back what is not committed. Followers must not have been offered that.
                if spec.role == Role::Follower || spec.role == Role::Leader && partition.leaving.get() {
                    return Err(not_leader());
                }
                if let Some((error, retracted)) = refusal_after_retraction(log, spec.leader_epoch) {
                    offer = Some(retracted);
                    return Err(error);
                }
                let producers = log.producers.states().len();
                let done = match payload {
                    Payload::Mirrored(batches) => {
                        self.storage.space.admit(&spec.topic, Space::BelowReserve)?;
                        log.append_mirrored(&spec, *batches, origin.now_ms)?
                    }
                    // A coordinator may have added the partition to a transaction, which cannot have records here.
                    Payload::Marker(_) if spec.config.is_mirrored => log.skip_marker(),
                    // The handler has seen a promotion that this shard has not applied yet. The client tries again.
                    Payload::Batch(..) if spec.config.is_mirrored => return Err(not_leader()),
                    Payload::Batch(accepted, txn) => {
                        self.storage
                            .space
                            .admit(&spec.topic, Space::BelowReserve)
                            .inspect_err(|_| log.producers.refuse(&accepted.header))?;
                        let expired_ms = origin.now_ms.saturating_sub(self.common.options.producer_id_expiration_ms);
                        let resumes = partition.resumes(log, &accepted.header, expired_ms)?;
                        log.append(&spec, accepted, &origin, txn, resumes)?
                    }
                    Payload::Marker(marker) => log.append_marker(&spec, &marker, &origin)?,
                };
                self.common.counters.add_producers(log.producers.states().len().saturating_sub(producers));
                let sender = sender.take().expect("not answered yet");
                let for_all =
                    origin.acks == Acks::All || spec.role == Role::Leader && self.hooks().is_handed_over(partition.id);
                log.wait_for(done.end, done.appended, entered, for_all, sender);
                offer = done.added.and_then(|_| self.offer(log, partition.has_light_batches.get()));
                Ok(done)
            })
        };
        match result {
            None => answer_error(sender, self.common.partitions.unknown_partition(partition.id)),
            Some(Err(error)) => {
                self.common.counters.count_refused(partition.id.topic);
                answer_error(sender, error);
            }
            Some(Ok(done)) => {
                if let Some(bytes) = done.added {
                    self.common.counters.count(|s| {
                        s.batches += 1;
                        s.bytes += bytes as u64;
                        s.copied_bytes += if bytes < OWNED_BYTES_MIN { bytes as u64 } else { 0 };
                    });
                    let records = done.end - done.appended.base_offset.0;
                    self.common.counters.count_appended(partition.id.topic, bytes, records);
                    self.count_for_next_group(bytes);
                    self.storage.space.appended(bytes);
                }
                self.common.activity.was_used(partition.id, done.added.unwrap_or(0), 0);
                self.queue_commit(partition);
            }
        }
        self.announce(partition.id, offer);
    }
}

fn answer_error(sender: Option<AnswerSender>, error: AppendError) {
    if let Some(sender) = sender {
        sender.send(Err(error));
    }
}
