//! Counters for the metrics of a shard's log. `api/metrics.rs` reads them.

use crate::types::{StoreStats, TopicIntake};
use coreline_formats::id_map::TopicMap;
use coreline_formats::ids::TopicId;
use coreline_monitoring::metrics::Times;
use std::cell::{Cell, RefCell};

#[derive(Debug, Default)]
pub(super) struct Counters {
    stats: Cell<StoreStats>,
    commit_times: RefCell<Times>,
    /// What was appended to each topic, and how much was refused.
    appended: RefCell<TopicMap<TopicIntake>>,
    /// The producers of all loaded logs. Those that are gone still count until the next check for expired ones.
    pub(crate) producers: Cell<usize>,
}

impl Counters {
    #[inline]
    pub(crate) fn add_producers(&self, count: usize) {
        self.producers.set(self.producers.get() + count);
    }

    pub(crate) fn stats(&self) -> StoreStats {
        self.stats.get()
    }

    pub(crate) fn count(&self, change: impl FnOnce(&mut StoreStats)) {
        let mut stats = self.stats.get();
        change(&mut stats);
        self.stats.set(stats);
    }

    /// Counts a group commit that took `nanos` nanoseconds.
    pub(crate) fn count_commit(&self, nanos: u64) {
        self.commit_times.borrow_mut().add(nanos, 1);
    }

    /// Returns the distribution of the times that group commits took.
    pub(crate) fn commit_times(&self) -> Times {
        self.commit_times.borrow().clone()
    }

    pub(crate) fn count_appended(&self, topic: TopicId, bytes: usize, records: i64) {
        let mut appended = self.appended.borrow_mut();
        let intake = appended.entry(topic).or_default();
        intake.bytes += bytes as u64;
        intake.records += u64::try_from(records).unwrap_or(0);
        intake.batches += 1;
    }

    /// Counts a batch that was refused.
    #[cold]
    pub(crate) fn count_refused(&self, topic: TopicId) {
        self.appended.borrow_mut().entry(topic).or_default().refused += 1;
    }

    /// Returns the topics that have received batches.
    pub(crate) fn topics(&self) -> Vec<TopicId> {
        self.appended.borrow().keys().copied().collect()
    }

    pub(crate) fn appended_to(&self, topic: TopicId) -> Option<TopicIntake> {
        self.appended.borrow().get(&topic).copied()
    }

    pub(crate) fn forget_topic(&self, topic: TopicId) {
        self.appended.borrow_mut().remove(&topic);
    }
}
