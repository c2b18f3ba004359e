//! The groups or transactional ids of a partition that have [unreadable records](coreline_coordinators::unreadable). Their
//! requests are refused, and each is a stuck job.

use super::kind::Kind;
use coreline_coordinators::unreadable::{Owner, Unreadable};
use coreline_formats::ids::PartitionIndex;
use coreline_jobs::{Job, Jobs, Kind as JobKind};
use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;

/// How many ids of a partition the log names after a load.
const LOGGED_MAX: usize = 100;

/// It is apart from the state machine, which is on another thread during a long step.
#[derive(Default)]
pub(super) struct FailedIds {
    jobs: RefCell<BTreeMap<Owner, Job>>,
    /// The number of their records. After a load, it only falls.
    records: Cell<usize>,
}

impl FailedIds {
    /// Takes the result of a load.
    pub(super) fn report<K: Kind>(&self, jobs: &Jobs, partition: PartitionIndex, unreadable: &Unreadable) {
        let kind = K::NAME;
        let mut failed = BTreeMap::new();
        for (owner, records) in unreadable.by_owner() {
            let others = if records.len() > 1 { format!(", and {} more", records.len() - 1) } else { String::new() };
            let cause = format!("a record in {}-{} cannot be decoded ({}{others})", K::TOPIC, partition.0, records[0]);
            let (subject, next_step) = match owner {
                Some(id) => (
                    format!("{kind} {id}"),
                    format!(
                        "its requests fail until you stop its clients, and run `coreline {kind} discard {id}`. If a \
                         newer release has written the record, upgrade instead"
                    ),
                ),
                None => (
                    format!("{kind} partition {}", partition.0),
                    format!("its key names no {kind}, so no request fails. Run `coreline {kind} discard`"),
                ),
            };
            if failed.len() < LOGGED_MAX {
                tracing::error!(id = ?owner, cause = ?cause, "the {kind} coordinator has an unreadable record");
            }
            let job = jobs.track(JobKind::Coordinator, subject);
            job.blocked(cause, next_step);
            failed.insert(owner.clone(), job);
        }
        self.jobs.replace(failed);
        self.records.set(unreadable.count());
    }

    pub(super) fn contains(&self, id: &str) -> bool {
        self.records.get() > 0 && self.jobs.borrow().contains_key(&Some(id.into()))
    }

    /// Forgets the ids whose records were discarded.
    pub(super) fn follow(&self, unreadable: &Unreadable) {
        if self.records.replace(unreadable.count()) != unreadable.count() {
            let left = unreadable.by_owner();
            self.jobs.borrow_mut().retain(|owner, _| left.contains_key(owner));
        }
    }
}
