//! Corruption of logs in use. A load reads only the end of a log, so a failed read of old records may be the first to
//! find it.
//!
//! ```text
//! a read fails ─▶ a minute later, its whole segment is read ─┬─▶ it can be: the error has passed
//!                                                            └─▶ corrupt ─▶ given up ─▶ another broker leads ─▶ set aside
//! ```
//! The log stays in use until another broker leads. From then on, it goes the way of one that cannot be loaded: see
//! [`super::corrupt_replica_replacement`]. One partition is checked at a time: a device that fails for some minutes must not cost a copy of
//! all.
//!
//! While another replica is down, or is stuck at the corruption, this one cannot be spared. So another one leads first, from
//! which followers and clients get the records.

use crate::corrupt_replicas::FailedRead;
use crate::indexes::short_segments::lost_offsets;
use crate::partition::Partition;
use crate::replicas::{Replicas, check_follows};
use crate::types::{ReadError, StoreError};
use coreline_formats::error_code::ErrorCode;
use coreline_formats::ids::{LeaderEpoch, PartitionId};
use coreline_io::{IoErrorKind, TaskGroup};
use futures_util::future::LocalBoxFuture;
use std::rc::Rc;
use std::time::Duration;

/// How long a reader must have been stuck at corrupt records before another broker leads. If that one has corrupted
/// them, too, the two take turns, but not more often than this.
const STUCK_FOR: Duration = Duration::from_secs(600);
/// Why a log that was in use is given up.
pub(super) const UNREADABLE: &str = "some of its records cannot be read";

impl Replicas {
    /// See [`crate::LogStore::look_into_failed_read`].
    pub(crate) fn look_into_failed_read<'a>(
        self: &'a Rc<Self>,
        can_spare: &'a dyn Fn(PartitionId) -> bool,
        is_in_sync: &'a dyn Fn(&str, i32) -> bool,
    ) -> LocalBoxFuture<'a, bool> {
        Box::pin(async move {
            // The check may have taken long.
            if let Some((partition, _)) = self.find_damage_in_use(|id, _| can_spare(id)).await
                && can_spare(partition.id)
            {
                match self
                    .storage
                    .directories
                    .make_room_for_damaged(&self.storage.files.dir(&partition), is_in_sync)
                    .await
                {
                    Ok(()) if self.common.partitions.get_active(partition.id).is_none() => {}
                    Ok(()) => self.storage.damage.found_damage(partition.id),
                    Err(error) => {
                        tracing::warn!(partition = %partition.dir_name(), "{UNREADABLE}: {}", error.message);
                    }
                }
            }
            self.storage.damage.has_failed_reads()
        })
    }

    /// See [`crate::LogStore::find_stuck_reader`].
    pub(crate) fn find_stuck_reader<'a>(
        self: &'a Rc<Self>,
        can_lead: &'a dyn Fn(PartitionId) -> bool,
    ) -> LocalBoxFuture<'a, Option<PartitionId>> {
        Box::pin(async move {
            let now = self.common.rt.now();
            let is_stuck = |read: &FailedRead| read.stuck_since.is_some_and(|at| now.since(at) >= STUCK_FOR);
            let (partition, read) = self.find_damage_in_use(|id, read| is_stuck(read) && can_lead(id)).await?;
            // It is still to be replaced, once the others can spare it.
            let read = FailedRead { stuck_since: None, ..read };
            self.storage.damage.put_back(partition.id, read);
            Some(partition.id)
        })
    }

    /// Removes one failed read that is a minute old and `is_wanted`, and reads its segment. Returns it if that is
    /// corrupt, and the partition still here: a deletion forgets only what was noted before.
    pub(super) async fn find_damage_in_use(
        self: &Rc<Self>,
        is_wanted: impl Fn(PartitionId, &FailedRead) -> bool,
    ) -> Option<(Rc<Partition>, FailedRead)> {
        let (id, read) = self.storage.damage.next_failed_read(is_wanted)?;
        let partition = self.common.partitions.get_active(id)?;
        let (this, checked) = (Rc::clone(self), Rc::clone(&partition));
        let check = async move { this.is_damaged_at(&checked, read.offset).await };
        let is_damaged = self.common.rt.spawn(TaskGroup::Background, "check a segment", check).await;
        (is_damaged && self.common.partitions.get_active(id).is_some()).then_some((partition, read))
    }

    /// Reads the whole segment that holds `offset`. Returns true if a batch of it is corrupt or missing, or the device
    /// cannot read it. Returns false also if the segment was removed or replaced meanwhile.
    async fn is_damaged_at(&self, partition: &Rc<Partition>, offset: i64) -> bool {
        let segment = partition.with(|log| {
            let base = log.segments.holding(offset).base;
            (base, log.flushed_size_of(base).unwrap_or(0), log.segments.generation())
        });
        let Some((base, size, generation)) = segment else { return false };
        if lost_offsets(&self.storage.files, partition, base).await.is_some() {
            return true;
        }
        if size == 0 {
            return false;
        }
        let scanned = self.storage.files.scan_segment(partition, base, 0, |_, _, _| {}).await;
        if partition.with(|log| log.segments.generation()) != Some(generation) {
            return false;
        }
        match scanned {
            Ok(end) => end < size,
            Err(StoreError::Io { source, .. }) if source.kind == IoErrorKind::NotFound => true,
            Err(error) => error.is_damage(),
        }
    }

    /// Lets an empty log take the place of one that is in use. It must still follow the leader of `leader_epoch`. The caller
    /// has the turn.
    pub(super) async fn replace_in_use(
        self: &Rc<Self>,
        partition: &Rc<Partition>,
        leader_epoch: LeaderEpoch,
        is_in_sync: &impl Fn(&str, i32) -> bool,
    ) -> Result<(), ReadError> {
        self.truncation
            .change_files(partition, async || {
                check_follows(partition, leader_epoch)?;
                partition.with(|log| log.undo_uncommitted(ErrorCode::NotLeaderOrFollower, UNREADABLE));
                let (end, segments) = (partition.with(|log| log.end()), self.storage.lists.current_list(partition));
                partition.load_error.replace(Some(UNREADABLE.to_owned()));
                self.truncation.unload(partition, end.unwrap_or(0));
                // The segments stay listed: a load after a crash could take the log for whole although one is missing.
                self.storage.lists.insert(partition.id, segments);
                self.replace_unloaded(partition, leader_epoch, is_in_sync).await
            })
            .await
    }
}
