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

use super::group_commit::Group;
use crate::LogStore;
use crate::partition::Partition;
use crate::partition::pending_appends::Payload;
use crate::types::{Acks, AppendOrigin, Role, TxnMarker};
use coreline_io::{IoError, Runtime, TaskGroup};
use coreline_pure::error_code::ErrorCode;
use coreline_pure::ids::PartitionId;
use futures_util::FutureExt;
use std::rc::Rc;

impl<R: Runtime> LogStore<R> {
    /// Returns true if the batches that the caller appends to these partitions in the same call may be
    /// [joined](Self::join). `bytes` is their total size. Never true with other replicas: a transaction must not count
    /// here before each of its records counts there.
    pub fn can_join(&self, ids: &[PartitionId], bytes: usize) -> bool {
        if !self.lifecycle.is_open() || bytes >= self.options.direct_bytes_min {
            return false;
        }
        let mut all = self.commits.joined.bytes.get() + bytes;
        for id in ids {
            let Some(partition) = self.partition(*id).filter(|p| p.spec.borrow().role == Role::Alone) else {
                return false;
            };
            let waiting = partition.with(|log| log.bytes_to_join());
            let Some(waiting) = waiting.flatten().filter(|_| partition.pending_appends.is_empty()) else {
                return false;
            };
            all += waiting;
        }
        all <= self.options.group_bytes_max
    }

    /// Puts the waiting batches of these partitions into one group; they are committed or refused together. `bytes` is
    /// what was appended to them in this call, as given to [`Self::can_join`] before.
    pub fn join(&self, ids: &[PartitionId], bytes: usize) {
        let joined = &self.commits.joined;
        let mut all = bytes;
        for partition in ids.iter().filter_map(|id| self.partition(*id)) {
            if let Some(waiting) = partition.with(|log| log.join()).flatten() {
                all += waiting;
                joined.partitions.borrow_mut().push(partition);
            }
        }
        joined.bytes.set(joined.bytes.get() + all);
        self.hurry_commit();
        self.commits.wake.notify_all();
    }

    /// Returns true if an append of these records would enter the log, or be refused, in the call itself.
    pub fn takes_at_once(&self, id: PartitionId, records: &[u8]) -> bool {
        self.partition(id).is_some_and(|partition| partition.is_ready() && !Self::needs_helper(&partition, records))
    }

    /// Returns the end of a partition's log, including batches that are not committed. `None` if the partition is not
    /// loaded.
    pub fn appended_end(&self, id: PartitionId) -> Option<i64> {
        self.partition(id)?.with(|log| log.end())
    }

    /// Appends markers that will be joined. Returns false if one was refused or answered at once.
    pub fn append_markers(self: &Rc<Self>, markers: Vec<TxnMarker>, now_ms: i64) -> bool {
        let origin = AppendOrigin { acks: Acks::All, now_ms };
        let mut all = true;
        for marker in markers {
            let mut wait = self.submit(marker.partition, Payload::Marker(marker), origin);
            let taken = (&mut wait).now_or_never().is_none();
            all &= taken;
            if taken && self.options.markers_again.is_some() {
                let store = Rc::downgrade(self);
                drop(self.rt.spawn(TaskGroup::Requests, "joined markers again", async move {
                    // Repeat a marker only if its group was committed. Otherwise the decision behind it was refused,
                    // too.
                    if let (Some(Ok(_)), Some(store)) = (wait.await, store.upgrade()) {
                        store.repeat_markers(&[marker], origin);
                    }
                }));
            }
        }
        all
    }

    /// Adds the joined batches to a group, which must be the next one.
    pub(crate) fn take_joined(&self, group: &mut Group) {
        let (partitions, bytes) = self.commits.joined.take();
        let mut room = self.options.group_bytes_max.saturating_sub(bytes);
        for partition in partitions {
            if let Some(limit) = partition.with(|log| log.take_joined(&mut room)).flatten() {
                self.add_member(group, partition, limit);
            }
        }
    }

    /// Refuses the joined batches after a group was refused, because they may depend on it.
    pub(crate) fn refuse_joined(&self, error: &IoError) {
        for partition in self.commits.joined.take().0 {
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
