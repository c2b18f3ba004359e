//! The partitions on which the cleaner, retention or reads fail, as jobs that wait. Those on which it works cost nothing.

use crate::partition::Partition;
use coreline_formats::ids::PartitionId;
use coreline_jobs::{Job, Jobs, Kind};
use std::cell::RefCell;
use std::collections::BTreeMap;
use std::fmt::Display;

/// The failures of one kind of work of a store.
#[derive(Debug)]
pub(crate) struct FailingPartitions {
    jobs: Jobs,
    kind: Kind,
    by_id: RefCell<BTreeMap<PartitionId, Failing>>,
}

#[derive(Debug)]
struct Failing {
    job: Job,
    /// True if it has failed since the last [`FailingPartitions::end_pass`].
    is_recent: bool,
}

impl FailingPartitions {
    pub(crate) fn new(jobs: &Jobs, kind: Kind) -> Self {
        Self { jobs: jobs.clone(), kind, by_id: RefCell::default() }
    }

    /// Notes a failure after which the work is tried again.
    pub(crate) fn failed(&self, partition: &Partition, cause: impl Display) {
        self.waits(partition, cause, "check the disk and its free space");
    }

    /// Notes that the work pauses, and is tried again.
    pub(crate) fn waits(&self, partition: &Partition, cause: impl Display, next_step: &str) {
        self.with_job(partition, |job| job.waits_for(cause, next_step));
    }

    /// Notes a failure that only an operator or a repair ends.
    pub(crate) fn given_up(&self, partition: &Partition, cause: impl Display, next_step: &str) {
        self.with_job(partition, |job| job.blocked(cause, next_step));
    }

    /// Forgets the failures of a partition, because the work has succeeded or is no longer wanted.
    pub(crate) fn forget(&self, id: PartitionId) {
        self.by_id.borrow_mut().remove(&id);
    }

    /// Forgets the partitions that have not failed during a pass over all of them.
    pub(crate) fn end_pass(&self) {
        self.by_id.borrow_mut().retain(|_, failing| std::mem::take(&mut failing.is_recent));
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.by_id.borrow().is_empty()
    }

    fn with_job(&self, partition: &Partition, tell: impl FnOnce(&Job)) {
        let mut by_id = self.by_id.borrow_mut();
        let new = || Failing { job: self.jobs.track(self.kind, partition.dir_name()), is_recent: true };
        let failing = by_id.entry(partition.id).or_insert_with(new);
        failing.is_recent = true;
        tell(&failing.job);
    }
}
