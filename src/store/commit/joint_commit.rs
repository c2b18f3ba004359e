//! Appends to several partitions that are committed together: all in the frame of one group commit, or none.
//!
//! The records of a transaction depend on each other across partitions. The record that a transaction has begun comes
//! before its first batch. The record of the decision to end it comes before the markers, and the markers come before
//! the record that it is complete. Each of them may count only if the previous one does. In one frame, none has to wait
//! until the previous one is on disk, because a crash keeps or loses a frame as a whole.
//!
//! ```text
//! one call:  append to a, append to b, join(a, b)      next group: [batches of a │ batches of b │ …other waiting batches]
//!                                                      refused (full disk): both appends are reverted
//! ```
//!
//! Invariant: a log with joined batches is not written directly to its segment, and the next group takes these batches.

use crate::commit::Committer;
use crate::commit::group_commit::Group;
use crate::partition::Partition;
use crate::types::Role;
use coreline_formats::error_code::ErrorCode;
use coreline_formats::ids::PartitionId;
use coreline_io::IoError;

impl Committer {
    /// See [`crate::LogStore::can_join`].
    pub(crate) fn can_join(&self, ids: &[PartitionId], bytes: usize) -> bool {
        if !self.common.lifecycle.is_open() || bytes >= self.common.options.direct_bytes_min {
            return false;
        }
        let mut all = self.queue.joined.bytes.get() + bytes;
        for id in ids {
            let Some(partition) =
                self.common.partitions.get_active(*id).filter(|p| p.spec.borrow().role == Role::Alone)
            else {
                return false;
            };
            let waiting = partition.with(|log| log.bytes_to_join());
            let Some(waiting) = waiting.flatten().filter(|_| partition.pending_appends.is_empty()) else {
                return false;
            };
            all += waiting;
        }
        all <= self.common.options.group_bytes_max
    }

    /// See [`crate::LogStore::join`].
    pub(crate) fn join(&self, ids: &[PartitionId], bytes: usize) {
        let joined = &self.queue.joined;
        let mut all = bytes;
        for partition in ids.iter().filter_map(|id| self.common.partitions.get_active(*id)) {
            if let Some(waiting) = partition.with(|log| log.join()).flatten() {
                all += waiting;
                joined.partitions.borrow_mut().push(partition);
            }
        }
        joined.bytes.set(joined.bytes.get() + all);
        self.hurry_commit();
        self.queue.wake.notify_all();
    }

    /// Adds the joined batches to a group, which must be the next one.
    pub(super) fn take_joined(&self, group: &mut Group) {
        let (partitions, bytes) = self.queue.joined.take();
        let mut room = self.common.options.group_bytes_max.saturating_sub(bytes);
        for partition in partitions {
            match partition.with(|log| log.take_joined(&mut room)).flatten() {
                Some(limit) => self.add_member(group, partition, limit),
                // Its batch was refused. No group will tell a deletion or a move that the log is idle.
                None => partition.changed.notify_all(),
            }
        }
    }

    /// Refuses the joined batches after a group was refused, because they may depend on it.
    pub(super) fn refuse_joined(&self, error: &IoError) {
        for partition in self.queue.joined.take().0 {
            partition.with(|log| log.undo_uncommitted(ErrorCode::KafkaStorageError, &error.to_string()));
            partition.changed.notify_all();
        }
    }

    /// Waits until a partition has no joined batches and no group commit in progress.
    pub(crate) async fn joined_is_committed(&self, partition: &Partition) {
        loop {
            let changed = partition.changed.notified();
            if partition.with(|log| log.is_in_group()) != Some(true) {
                return;
            }
            changed.await;
        }
    }
}
