//! The task of a partition that is [`FollowState::Joining`]: it aligns the log with that of the leader if necessary, finds the log
//! end, and hands the partition to a fetcher.

use super::states::FollowState;
use super::{DISK_AGAIN, Fetcher, Follower, Purpose, RECONNECT};
use crate::replication::common::{LeaderCore, is_in_sync_again, spawn};
use crate::replication::guarded_truncation::{Divergence, follow_log_start};
use crate::replication::stuck_followers::next_step_here;
use bytes::Bytes;
use coreline_cluster::replication::following::LogEnd;
use coreline_formats::error_code::ErrorCode;
use coreline_formats::ids::{LeaderEpoch, Offset, PartitionId};
use coreline_formats::log::batch;
use coreline_formats::protocol::replica_fetch::{LACKS_PRODUCERS, ReplicaFetchPartition};
use coreline_store::Diverged;
use std::rc::Rc;
use std::time::Duration;

/// The pause before a partition is tried again that the leader, or this broker, has refused.
const AGAIN: Duration = Duration::from_millis(50);

/// What must happen to a log before it is fetched again. It has no records: they would stay in memory meanwhile.
pub(super) enum Alignment {
    /// The log has records that the leader lacks.
    Truncate(Divergence),
    /// The leader may have removed tombstones or transaction markers before this offset, which the log may lack.
    CheckRemovedEnd(Offset),
    /// The position is outside the leader's log, which begins at this offset.
    FollowLogStart(Offset),
    /// The log lacks the producers of the batches before `log_start`.
    TakeOverProducers { log_start: Offset, snapshot: Bytes },
    /// The log stays as it is, and the error may pass.
    Pause(Duration),
}

impl Alignment {
    /// Returns what a response of the leader calls for, if it has no records that can be appended now.
    pub(super) fn required_by(fetched: ReplicaFetchPartition) -> Self {
        if fetched.diverged_end >= 0 {
            Self::Truncate(Divergence {
                at: Diverged { epoch: LeaderEpoch(fetched.diverged_epoch), end: Offset(fetched.diverged_end) },
                leader_log_start: Offset(fetched.log_start),
                leader_high_watermark: Offset(fetched.high_watermark),
            })
        } else if let Some(removed_end) = fetched.removed_end() {
            Self::CheckRemovedEnd(removed_end)
        } else if fetched.error_code == ErrorCode::OffsetOutOfRange.code() && fetched.log_start >= 0 {
            Self::FollowLogStart(Offset(fetched.log_start))
        } else if fetched.error_code == ErrorCode::UnknownProducerId.code() {
            Self::TakeOverProducers { log_start: Offset(fetched.log_start), snapshot: fetched.records }
        } else {
            Self::Pause(pause_after(fetched.error_code))
        }
    }
}

/// Returns the pause before a partition is tried again after this error.
fn pause_after(code: i16) -> Duration {
    let is = |error: ErrorCode| error.code() == code;
    if is(ErrorCode::KafkaStorageError) || is(ErrorCode::CorruptMessage) {
        DISK_AGAIN
    } else if is(ErrorCode::LeaderNotAvailable) {
        // The leader loads the log.
        RECONNECT
    } else {
        AGAIN
    }
}

impl Follower {
    /// Returns what to do about records that could not be appended.
    ///
    /// DeleteRecords may move the start of a log into a batch. A log that has just begun there takes the whole batch. But
    /// a follower that ends there may have other records before it, of an earlier leader:
    /// ```text
    /// leader      [ 70 ‥ 89 ][ 90 ‥      begins at 80
    /// follower    ‥ 78 ][ 79 ]           without its last batch, it ends before 80, and begins anew there
    /// ```
    pub(super) fn alignment_after_failed_append(
        &self,
        id: PartitionId,
        fetched: &ReplicaFetchPartition,
        error: ErrorCode,
    ) -> Alignment {
        let leader_log_start = Offset(fetched.log_start);
        let begins_within =
            batch::parse_header(&fetched.records).is_ok_and(|first| first.base_offset < leader_log_start);
        let ends_there =
            self.shard.store.log(id).local_end_offsets().is_some_and(|ends| ends.log_end == leader_log_start);
        if error == ErrorCode::OffsetOutOfRange && begins_within && ends_there {
            let at = Diverged { epoch: LeaderEpoch(fetched.leader_epoch), end: Offset(leader_log_start.0 - 1) };
            return Alignment::Truncate(Divergence { at, leader_log_start, leader_high_watermark: Offset(-1) });
        }
        Alignment::Pause(pause_after(error.code()))
    }

    /// Stops fetching a partition until a task has aligned its log.
    pub(super) fn start_aligning(
        self: &Rc<Self>,
        fetcher: &Fetcher,
        id: PartitionId,
        epoch: LeaderEpoch,
        alignment: Alignment,
    ) {
        self.suspend_fetching(fetcher, id, epoch);
        spawn(&self.shard, "align with a leader", Rc::clone(self).align(id, epoch, alignment));
    }

    /// Makes the end of a log fit that of its leader, and fetches from there on.
    async fn align(self: Rc<Self>, id: PartitionId, epoch: LeaderEpoch, alignment: Alignment) {
        let Some(leader) = self.leader_in(id, epoch) else { return self.join(id, epoch, Purpose::KeepUp).await };
        let aligned = match alignment {
            Alignment::Truncate(divergence) => {
                let refused = || {
                    let cause = format_args!(
                        "the leader, broker {}, lacks committed records, which this replica refuses to truncate",
                        leader.broker
                    );
                    self.failed(
                        id,
                        cause,
                        "check that a controller is active, or stop that broker so that another replica leads",
                    );
                };
                self.truncations.truncate_if_allowed(&self.shard, id, epoch, divergence, refused).await
            }
            Alignment::CheckRemovedEnd(removed_end) => {
                self.checked_logs.check(&self.shard, id, epoch, removed_end, is_in_sync_again(&self.shard)).await
            }
            Alignment::FollowLogStart(log_start) => follow_log_start(&self.shard, id, epoch, log_start).await,
            Alignment::TakeOverProducers { log_start, snapshot } => {
                self.shard.store.log(id).take_over_producers(epoch, log_start, snapshot).await
            }
            Alignment::Pause(pause) => {
                self.shard.runtime.sleep(pause).await;
                Ok(())
            }
        };
        if let Err(error) = aligned {
            let cause = format_args!("the log cannot be reconciled with the leader's log: {error}");
            self.failed(id, cause, next_step_here(error.code));
            if error.code != ErrorCode::NotLeaderOrFollower && self.stuck_followers.must_log(id) {
                tracing::warn!(
                    partition = %self.shard.image().partition_name(id),
                    "failed to reconcile the log with the leader's log; will retry: {error}"
                );
            }
            self.shard.runtime.sleep(RECONNECT).await;
        }
        self.join(id, epoch, Purpose::KeepUp).await;
    }

    /// Fetches a partition from the end of its log on, once that is known. It begins on the connection for `purpose`. The task
    /// of each partition that joins ends with this.
    pub(super) async fn join(self: Rc<Self>, id: PartitionId, leader_epoch: LeaderEpoch, purpose: Purpose) {
        let store = &self.shard.store;
        while self.leader_in(id, leader_epoch).is_some() {
            // It would rejoin the ISR of an idle partition at once, and hold up the next write.
            if store.several().is_some_and(|disks| disks.hangs(id)) {
                self.shard.runtime.sleep(pause_after(ErrorCode::KafkaStorageError.code())).await;
                continue;
            }
            match store.log(id).committed_end().await {
                // A move has hidden the log meanwhile, so it cannot tell whether it lacks producers.
                Ok(_) if store.log(id).local_end_offsets().is_none() => self.shard.runtime.sleep(AGAIN).await,
                Ok((end, last_epoch)) => {
                    let noted =
                        self.shard.first_copies.follows_from(&self.shard.runtime, &self.shard.image(), id, end).await;
                    if let Err(why) = noted {
                        self.failed(id, why, next_step_here(ErrorCode::KafkaStorageError));
                        self.shard.runtime.sleep(DISK_AGAIN).await;
                        continue;
                    }
                    let Some(leader) = self.leader_in(id, leader_epoch) else { break };
                    let lacks_producers = last_epoch.0 < 0 && store.log(id).lacks_producers();
                    let last_epoch = if lacks_producers { LeaderEpoch(LACKS_PRODUCERS) } else { last_epoch };
                    let end = LogEnd { leader_epoch, end: end.0, last_epoch };
                    return self.begin(id, leader, FollowState::Joining, end, purpose);
                }
                Err(error) => {
                    tracing::debug!(partition = %id, "cannot be followed yet: {error}");
                    self.failed(id, format_args!("the log cannot be loaded: {error}"), next_step_here(error.code));
                    self.shard.runtime.sleep(pause_after(error.code.code())).await;
                }
            }
        }
        self.followed.borrow_mut().end_orphaned_task(id, leader_epoch);
    }

    /// Returns the leader of a partition, if it is followed in this epoch.
    fn leader_in(&self, id: PartitionId, epoch: LeaderEpoch) -> Option<LeaderCore> {
        self.leader_of(id).filter(|(_, followed)| *followed == epoch).map(|(leader, _)| leader)
    }
}
