//! Damage of logs in use. A load reads only the end of a log, so a failed read of old records may be the first to find it.
//!
//! ```text
//! a read fails ─▶ a minute later, its whole segment is read ─┬─▶ it can be: the error has passed
//!                                                            └─▶ damaged ─▶ given up ─▶ another broker leads ─▶ set aside
//! ```
//! The log stays in use until another broker leads. From then on, it goes the way of one that cannot be loaded: see
//! [`super::damaged`]. One partition is looked into at a time: a device that fails for some minutes must not cost a copy of
//! all.
//!
//! While a follower is stuck at the damage, this replica cannot be spared. So another one leads first, from which the
//! follower gets the records.

use super::check_follows;
use super::state::FailedRead;
use crate::LogStore;
use crate::partition::Partition;
use crate::types::{ReadError, Role, StoreError};
use coreline_io::{IoErrorKind, Runtime, TaskGroup};
use coreline_pure::error_code::ErrorCode;
use coreline_pure::ids::{LeaderEpoch, PartitionId};
use std::rc::Rc;
use std::time::Duration;

/// Time from a failed read to the look at its segment. A device that fails for a moment must not cost a whole copy.
const LOOK_AFTER: Duration = Duration::from_secs(60);
/// How long a follower must have been stuck at damaged records before another broker leads. If that one has damaged them,
/// too, the two take turns, but not more often than this.
const STUCK_FOR: Duration = Duration::from_secs(600);
/// Why a log that was in use is given up.
pub(super) const UNREADABLE: &str = "some of its records cannot be read";

impl<R: Runtime> LogStore<R> {
    /// Notes that a read of a loaded log has failed in the segment that holds `offset`.
    pub(crate) fn read_has_failed(&self, partition: &Partition, offset: i64, by_follower: bool) {
        let (id, replicas, at) = (partition.id, &self.replicas, self.rt.now());
        // A disk that has damaged a second copy would damage one after the other.
        let may_help = partition.spec.borrow().role != Role::Alone && !replicas.replaced.borrow().contains(&id);
        if may_help && !replicas.failed_reads.borrow().contains_key(&id) {
            let read = FailedRead { offset, at, stuck_since: None };
            replicas.failed_reads.borrow_mut().insert(id, read);
            replicas.damage.notify_all();
        }
        if by_follower && let Some(read) = replicas.failed_reads.borrow_mut().get_mut(&id) {
            read.stuck_since = read.stuck_since.or(Some(at));
        }
    }

    /// Looks into one failed read, if it is a minute old, and the other replicas `can_spare` this one. If its segment is
    /// damaged, and there is room for another copy, the partition is among the [damaged](Self::damaged) ones from now on.
    /// `is_in_sync` is as for [`Self::set_damaged_aside`]. Returns true while there are other failed reads.
    pub async fn look_into_failed_read(
        self: &Rc<Self>,
        can_spare: impl Fn(PartitionId) -> bool,
        is_in_sync: impl Fn(&str, i32) -> bool,
    ) -> bool {
        // The check may have taken long.
        if let Some((partition, _)) = self.find_damage_in_use(|id, _| can_spare(id)).await
            && can_spare(partition.id)
        {
            match self.make_room_aside(&self.dir(&partition), is_in_sync).await {
                Ok(()) if self.partition(partition.id).is_none() => {}
                Ok(()) => self.replicas.found_damage(partition.id),
                Err(error) => {
                    tracing::warn!(partition = %partition.dir_name(), "{UNREADABLE}: {}", error.message);
                }
            }
        }
        !self.replicas.failed_reads.borrow().is_empty()
    }

    /// Returns a partition in which a follower has been stuck for ten minutes at records that are damaged here, if another
    /// replica `can_lead`. Returns it again only if a follower is stuck for as long again.
    pub async fn find_stuck_follower(self: &Rc<Self>, can_lead: impl Fn(PartitionId) -> bool) -> Option<PartitionId> {
        let now = self.rt.now();
        let is_stuck = |read: &FailedRead| read.stuck_since.is_some_and(|at| now.since(at) >= STUCK_FOR);
        let (partition, read) = self.find_damage_in_use(|id, read| is_stuck(read) && can_lead(id)).await?;
        // It is still to be replaced, once the others can spare it.
        let read = FailedRead { stuck_since: None, ..read };
        self.replicas.failed_reads.borrow_mut().insert(partition.id, read);
        Some(partition.id)
    }

    /// Removes one failed read that is a minute old and `is_wanted`, and reads its segment. Returns it if that is
    /// damaged, and the partition still here: a deletion forgets only what was noted before.
    async fn find_damage_in_use(
        self: &Rc<Self>,
        is_wanted: impl Fn(PartitionId, &FailedRead) -> bool,
    ) -> Option<(Rc<Partition>, FailedRead)> {
        let (id, read) = self.next_failed_read(is_wanted)?;
        let partition = self.partition(id)?;
        let (store, checked) = (Rc::clone(self), Rc::clone(&partition));
        let check = async move { store.is_damaged_at(&checked, read.offset).await };
        let is_damaged = self.rt.spawn(TaskGroup::Background, "check a segment", check).await;
        (is_damaged && self.partition(id).is_some()).then_some((partition, read))
    }

    fn next_failed_read(
        &self,
        is_wanted: impl Fn(PartitionId, &FailedRead) -> bool,
    ) -> Option<(PartitionId, FailedRead)> {
        let (now, mut failed) = (self.rt.now(), self.replicas.failed_reads.borrow_mut());
        let is_due = |id: &PartitionId, read: &FailedRead| now.since(read.at) >= LOOK_AFTER && is_wanted(*id, read);
        let id = failed.iter().find(|(id, read)| is_due(id, read)).map(|(id, _)| *id)?;
        failed.remove_entry(&id)
    }

    /// Reads the whole segment that holds `offset`. Returns true if a batch of it is damaged or missing, or the device
    /// cannot read it. Returns false also if the segment was removed or replaced meanwhile.
    async fn is_damaged_at(&self, partition: &Rc<Partition>, offset: i64) -> bool {
        let segment = partition.with(|log| {
            let base = log.segments.holding(offset).base;
            (base, log.flushed_size_of(base).unwrap_or(0), log.segments.generation())
        });
        let Some((base, size, generation)) = segment.filter(|(_, size, _)| *size > 0) else { return false };
        let scanned = self.scan_segment(partition, base, 0, |_, _, _| {}).await;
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
        self.change_files(partition, async || {
            check_follows(partition, leader_epoch)?;
            partition.with(|log| log.undo_uncommitted(ErrorCode::NotLeaderOrFollower, UNREADABLE));
            let (end, segments) = (partition.with(|log| log.end()), self.current_list(partition));
            partition.load_error.replace(Some(UNREADABLE.to_owned()));
            self.unload(partition, end.unwrap_or(0));
            // The segments stay listed: a load after a crash could take the log for whole although one is missing.
            self.list_came(partition.id, segments);
            self.begin_again(partition, leader_epoch, is_in_sync).await
        })
        .await
    }
}
