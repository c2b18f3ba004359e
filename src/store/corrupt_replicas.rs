//! Tracks replicas with corrupt files, and failed reads that may point to one. Loads, reads, index rebuilds and the cleaner
//! report here; [`crate::replicas`] acts on the reports.

use crate::common::Common;
use crate::failing_partitions::FailingPartitions;
use crate::partition::Partition;
use crate::types::Role;
use coreline_formats::ids::PartitionId;
use coreline_io::sync::{Notified, Notify};
use coreline_io::{Monotonic, Runtime, TaskGroup};
use coreline_jobs::Kind;
use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;
use std::time::Duration;

/// Time from a failed read to the check of its segment. A device that fails for a moment must not cost a whole copy.
const CHECK_AFTER: Duration = Duration::from_secs(60);

/// A partition counts as unreadable for 1 to 2 times this long after a read has failed. Clients that wait for the records try
/// again sooner.
const REPORTED_FOR: Duration = Duration::from_secs(10);

/// A failed read of a log in use.
#[derive(Clone, Copy, Debug)]
pub(crate) struct FailedRead {
    /// An offset in the segment.
    pub(crate) offset: i64,
    pub(crate) at: Monotonic,
    /// Since when a follower or a client has been stuck here.
    pub(crate) stuck_since: Option<Monotonic>,
}

/// The replicas of a shard that are known or suspected to be corrupt.
pub(crate) struct Damage {
    rt: Runtime,
    /// The partitions whose readers are stuck. While there are any, a task forgets those whose reads no longer fail.
    unreadable: FailingPartitions,
    /// Partitions whose files are corrupt. True if nothing may load them until the files are set aside, and no leader may
    /// count on those that are in use.
    damaged: RefCell<BTreeMap<PartitionId, bool>>,
    /// Notified when there is a new one, or a read of another partition has failed.
    found: Notify,
    /// Loaded partitions of which a read has failed.
    failed_reads: RefCell<BTreeMap<PartitionId, FailedRead>>,
    /// Partitions whose files were set aside since startup.
    replaced: RefCell<BTreeSet<PartitionId>>,
    /// New replicas that have not been loaded yet. A directory of theirs is left from an earlier assignment.
    new_replicas: RefCell<BTreeSet<PartitionId>>,
    /// Replicas that the last process got, and may not have loaded. Their directories may as well be their own.
    perhaps_new: RefCell<BTreeSet<PartitionId>>,
}

impl Damage {
    pub(crate) fn new(common: &Common) -> Rc<Self> {
        Rc::new(Self {
            rt: common.rt.clone(),
            unreadable: FailingPartitions::new(&common.options.jobs, Kind::Repair),
            damaged: RefCell::default(),
            found: Notify::default(),
            failed_reads: RefCell::default(),
            replaced: RefCell::default(),
            new_replicas: RefCell::default(),
            perhaps_new: RefCell::default(),
        })
    }

    /// Records that this node gets a replica which it has not had until now.
    pub(crate) fn begins_anew(&self, id: PartitionId) {
        self.new_replicas.borrow_mut().insert(id);
    }

    /// Records that the last process got this replica, and may not have loaded it.
    pub(crate) fn may_be_new(&self, id: PartitionId) {
        self.perhaps_new.borrow_mut().insert(id);
    }

    /// Returns true once after [`Self::may_be_new`].
    pub(crate) fn take_perhaps_new(&self, id: PartitionId) -> bool {
        self.perhaps_new.borrow_mut().remove(&id)
    }

    /// Returns true if the files of a partition are left from an earlier assignment. They need not make a whole log, although
    /// the disk is intact: what the journal had of that log has gone elsewhere ([`crate::LogStore::keep_unknown`]).
    pub(crate) fn has_leftovers(&self, id: PartitionId) -> bool {
        self.new_replicas.borrow().contains(&id)
    }

    /// Records that the disk cannot read the files of a partition, whatever they are.
    pub(crate) fn disk_has_failed(&self, id: PartitionId) {
        self.perhaps_new.borrow_mut().remove(&id);
        self.new_replicas.borrow_mut().remove(&id);
    }

    /// Records that the files of a partition are corrupt.
    pub(crate) fn found_damage(&self, id: PartitionId) {
        let is_new = !self.damaged.borrow().contains_key(&id);
        if is_new {
            self.damaged.borrow_mut().insert(id, false);
            self.found.notify_all();
        }
    }

    pub(crate) fn forget_damage(&self, id: PartitionId) {
        self.damaged.borrow_mut().remove(&id);
    }

    pub(crate) fn damaged(&self) -> Vec<PartitionId> {
        self.damaged.borrow().keys().copied().collect()
    }

    pub(crate) fn give_up(&self, id: PartitionId, is_given_up: bool) {
        if let Some(known) = self.damaged.borrow_mut().get_mut(&id) {
            *known = is_given_up;
        }
    }

    /// Returns true if a partition is known or suspected to be corrupt.
    pub(crate) fn is_suspect(&self, id: PartitionId) -> bool {
        self.damaged.borrow().contains_key(&id) || self.failed_reads.borrow().contains_key(&id)
    }

    /// Returns true if a corrupt partition must not be loaded.
    pub(crate) fn is_given_up(&self, id: PartitionId) -> bool {
        self.damaged.borrow().get(&id) == Some(&true)
    }

    /// Records that a read of a loaded log has failed in the segment that holds `offset`.
    pub(crate) fn read_has_failed(&self, partition: &Partition, offset: i64, by_reader: bool) {
        let (id, at) = (partition.id, self.rt.now());
        // A disk that has corrupted a second copy would corrupt one after the other.
        let may_help = partition.spec.borrow().role != Role::Alone && !self.replaced.borrow().contains(&id);
        if may_help && !self.failed_reads.borrow().contains_key(&id) {
            let read = FailedRead { offset, at, stuck_since: None };
            self.failed_reads.borrow_mut().insert(id, read);
            self.found.notify_all();
        }
        if by_reader && let Some(read) = self.failed_reads.borrow_mut().get_mut(&id) {
            read.stuck_since = read.stuck_since.or(Some(at));
        }
    }

    /// Reports a stuck job for as long as readers get an error. Nothing else would tell the operator of a sole replica.
    pub(crate) fn reader_is_stuck(self: &Rc<Self>, partition: &Partition, cause: &str) {
        let has_task = !self.unreadable.is_empty();
        self.unreadable.given_up(
            partition,
            format_args!("records cannot be read: {cause}"),
            "check the disk, and start the brokers of all other replicas: a replica with enough others is replaced. Otherwise \
             restore the file from a backup",
        );
        if has_task {
            return;
        }
        let this = Rc::clone(self);
        drop(self.rt.spawn(TaskGroup::Background, "report failed reads", async move {
            while !this.unreadable.is_empty() {
                this.rt.sleep(REPORTED_FOR).await;
                this.unreadable.end_pass();
            }
        }));
    }

    /// Removes and returns a failed read that is a minute old and `is_wanted`.
    pub(crate) fn next_failed_read(
        &self,
        is_wanted: impl Fn(PartitionId, &FailedRead) -> bool,
    ) -> Option<(PartitionId, FailedRead)> {
        let (now, mut failed) = (self.rt.now(), self.failed_reads.borrow_mut());
        let is_due = |id: &PartitionId, read: &FailedRead| now.since(read.at) >= CHECK_AFTER && is_wanted(*id, read);
        let id = failed.iter().find(|(id, read)| is_due(id, read)).map(|(id, _)| *id)?;
        failed.remove_entry(&id)
    }

    /// Forgets all reports about a partition that was loaded, replaced or deleted.
    pub(crate) fn forget(&self, id: PartitionId) {
        self.forget_damage(id);
        self.failed_reads.borrow_mut().remove(&id);
        self.new_replicas.borrow_mut().remove(&id);
        self.perhaps_new.borrow_mut().remove(&id);
    }

    /// Waits for the next report.
    pub(crate) fn notified(&self) -> Notified<'_> {
        self.found.notified()
    }

    /// Records that the files of a partition were set aside.
    pub(crate) fn was_replaced(&self, id: PartitionId) {
        self.replaced.borrow_mut().insert(id);
    }

    /// Lets the next failed read of a partition count, although its files were set aside before.
    pub(crate) fn allow_another_replacement(&self, id: PartitionId) {
        self.replaced.borrow_mut().remove(&id);
    }

    pub(crate) fn has_failed_reads(&self) -> bool {
        !self.failed_reads.borrow().is_empty()
    }

    /// Puts back a result of [`Self::next_failed_read`].
    pub(crate) fn put_back(&self, id: PartitionId, read: FailedRead) {
        self.failed_reads.borrow_mut().insert(id, read);
    }
}
