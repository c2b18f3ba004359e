//! What the replicas of a partition need of their logs: a follower appends what its leader has sent, and finds the
//! place where its log parts from the leader's. The high watermark comes from outside.
//!
//! | file | purpose |
//! | --- | --- |
//! | `mod` | leader epochs of logs, the high watermark |
//! | `fetched` | appends batches as a leader has sent them |
//! | `follower_truncation` | finds where the log of a follower parts from that of its leader, and cuts it there |
//! | `set_aside` | keeps a copy of the records that a follower removes after an unclean election |
//! | `log_start` | moves the start of a follower's log; logs that begin anew |
//! | `earlier_producers` | producers whose batches were deleted before a replica began |
//! | `damaged` | sets damaged files aside, so that a follower fetches everything again |
//! | `unreadable` | finds damage of logs in use, after a read has failed |
//! | `lag_in_bytes` | how much of a log a follower lacks |
//! | `checkpoint`, `checkpoint_numbers` | notes high watermarks for the next start |
//! | `state` | what the shard remembers of replicated partitions besides their logs |

mod checkpoint;
pub(super) mod checkpoint_numbers;
mod damaged;
mod earlier_producers;
mod fetched;
mod follower_truncation;
mod lag_in_bytes;
mod log_start;
mod set_aside;
pub(super) mod state;
mod unreadable;

use super::LogStore;
use super::partition::Partition;
use super::types::{CommitHook, PartitionSpec, ReadError, Role};
pub(super) use checkpoint::read_checkpoints;
use coreline_io::Runtime;
use coreline_pure::error_code::ErrorCode;
use coreline_pure::ids::{LeaderEpoch, Offset, PartitionId};

/// Where the log of a follower parts from that of its leader.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Diverged {
    /// The newest leader epoch that both logs may have in common; -1 if there is none.
    pub epoch: LeaderEpoch,
    /// The end of that epoch in the leader's log.
    pub end: Offset,
}

impl<R: Runtime> LogStore<R> {
    /// Adds a hook that is called whenever a leader has committed more records on its own disk, and when a log is
    /// loaded that leads or begins to lead. The hook must not call the store's `append`.
    pub fn on_commit(&self, hook: CommitHook) {
        self.hooks.add_for_commits(hook);
    }

    /// Moves the high watermark of a partition to `to`, but not beyond what is committed here, and never back. Does
    /// nothing unless `leader_epoch` is the current one, and the partition has other replicas.
    pub fn set_high_watermark(&self, id: PartitionId, leader_epoch: LeaderEpoch, to: Offset) {
        let Some(partition) = self.partition(id) else { return };
        let (role, epoch) = {
            let spec = partition.spec.borrow();
            (spec.role, spec.leader_epoch)
        };
        if role != Role::Alone && epoch == leader_epoch {
            self.replicated_to(&partition, to.0);
        }
    }

    /// Refuses the waiting appends of a replicated partition with `NOT_LEADER_OR_FOLLOWER`. Their batches stay in the log.
    pub fn refuse_waiting(&self, id: PartitionId, message: &str) {
        if let Some(partition) = self.partition(id) {
            partition.with_unless_packed(|log| log.refuse_waiting(message));
        }
    }

    /// Changes [`PartitionSpec::all_in_sync`].
    pub fn set_all_in_sync(&self, id: PartitionId, all_in_sync: bool) {
        if let Some(partition) = self.resident(id) {
            partition.spec.borrow_mut().all_in_sync = all_in_sync;
        }
    }

    /// Notes that the records below `to` are committed on all in-sync replicas.
    fn replicated_to(&self, partition: &Partition, to: i64) {
        let now = self.rt.now();
        let progress = partition.with(|log| log.replicated_to(to, now)).unwrap_or_default();
        if progress.high_watermark.is_some() {
            self.replicas.note_change();
            self.report(partition, &progress);
        }
    }

    /// Replaces the spec of a partition. With another role or leader epoch, its log begins a new epoch.
    pub(super) fn reassign(&self, partition: &Partition, spec: PartitionSpec) {
        let (role, epoch) = (spec.role, spec.leader_epoch);
        let before = partition.spec.replace(spec);
        let is_alone = role == Role::Alone;
        if (before.role, before.leader_epoch) == (role, epoch) || is_alone && before.role == Role::Alone {
            return;
        }
        let now = self.rt.now();
        let begun = partition.with(|log| log.begin_epoch(role, now));
        if begun.is_none() && before.role == Role::Alone && self.replicas.known(partition.id).is_none() {
            // What the log has committed alone counts as committed. It is read at the next load.
            self.replicas.keep(partition.id, i64::MAX);
        }
        self.replicas.note_change();
        partition.retention_due_ms.set(i64::MIN);
        partition.changed.notify_all();
        self.report(partition, &begun.unwrap_or_default());
    }

    /// Returns the offset below which the records of a partition that is being loaded are committed on all in-sync
    /// replicas. A transaction counts as open until the high watermark has passed its marker.
    pub(super) fn committed_before(&self, partition: &Partition) -> Offset {
        let is_alone = partition.spec.borrow().role == Role::Alone;
        Offset(if is_alone { i64::MAX } else { self.replicas.known(partition.id).unwrap_or(0) })
    }
}

/// Fails unless the log still follows the leader of this epoch. Whoever changes a log for its leader checks it when it comes
/// to its turn: meanwhile the log may have told its end to another leader.
fn check_follows(partition: &Partition, leader_epoch: LeaderEpoch) -> Result<(), ReadError> {
    let spec = partition.spec.borrow();
    if spec.role == Role::Follower && spec.leader_epoch == leader_epoch {
        return Ok(());
    }
    Err(ReadError::new(ErrorCode::NotLeaderOrFollower, "the log does not follow that leader"))
}
