//! Collects the metrics of a shard's partitions in short steps, so that even 100,000 partitions do not delay other
//! tasks.

use crate::LogStore;
use crate::partition::Log;
use crate::shared::shared_disk::SharedDisk;
use crate::types::{Role, StoreStats, TopicIntake};
use coreline_cluster::controller::core_balancing::PartitionLoad;
use coreline_cluster::stalls::write_times::WriteTimes;
use coreline_formats::id_map::IdMap;
use coreline_formats::ids::{Offset, PartitionId, TopicId};
use coreline_monitoring::metrics::Times;
use std::sync::Arc;

/// Maximum number of partitions listed in [`Survey::uncleanable`].
const NAMED_MAX: usize = 1000;
/// Number of partitions or topics in one step.
const STEP: usize = 32;

/// Offsets and size of a loaded log.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct LogFacts {
    /// Bytes in its segments.
    pub size: u64,
    /// Number of segments.
    pub segments: u64,
    /// The log start offset.
    pub log_start: u64,
    /// The high watermark.
    pub high_watermark: u64,
    /// The log end offset.
    pub log_end: u64,
}

/// The loaded logs of a shard.
pub type LogsById = IdMap<LogFacts>;

/// The partitions of a shard, and totals over them.
#[derive(Clone, Debug, Default)]
pub struct Survey {
    /// Number of partitions.
    pub partitions: u64,
    /// The loaded partitions.
    pub logs: LogsById,
    /// Partitions whose last load failed.
    pub failed: u64,
    /// Partitions that this broker leads and whose last load failed.
    pub failed_leaders: u64,
    /// Segments of loaded partitions.
    pub segments: u64,
    /// Open transactions in loaded partitions.
    pub open_transactions: u64,
    /// Loaded partitions that this broker leads, with a transaction that has been open for too long.
    pub late: u64,
    /// What was appended to each topic.
    pub intake: Vec<(TopicId, TopicIntake)>,
    /// Partitions that cannot be compacted, by topic and index; at most 1,000.
    pub uncleanable: Vec<(Arc<str>, i32)>,
    /// Partitions that wait for the cleaner.
    pub compaction_waiting: u64,
    /// The store's counters.
    pub stats: StoreStats,
    /// Distribution of the times that group commits took.
    pub flush_times: Times,
}

impl Survey {
    /// Adds the survey of another store of the same shard.
    pub fn merge(&mut self, other: Self) {
        self.partitions += other.partitions;
        other.logs.into_entries().for_each(|(id, facts)| self.logs.insert(id, facts));
        self.failed += other.failed;
        self.failed_leaders += other.failed_leaders;
        self.segments += other.segments;
        self.open_transactions += other.open_transactions;
        self.late += other.late;
        self.intake = TopicIntake::merge(std::mem::take(&mut self.intake), other.intake);
        self.uncleanable.extend(other.uncleanable);
        self.compaction_waiting += other.compaction_waiting;
        self.stats = self.stats.plus(other.stats);
        self.flush_times.merge(&other.flush_times);
    }

    fn look_at(&mut self, id: PartitionId, log: &Log, is_led: bool, late_before_ms: i64) {
        let segments = log.segments.len() as u64;
        self.segments += segments;
        let ends = log.ends();
        let [log_start, high_watermark, log_end] =
            [ends.log_start, ends.high_watermark, ends.log_end].map(|offset| offset.0.cast_unsigned());
        let size = log.segments.size();
        self.logs.insert(id, LogFacts { size, segments, log_start, high_watermark, log_end });
        let mut late = false;
        let producers = log.producers.states();
        for (_, producer) in producers.open_transactions() {
            self.open_transactions += 1;
            late |= producers.get(producer).is_some_and(|entry| entry.last_timestamp < late_before_ms);
        }
        // As in Kafka, only the leader counts: the sum over all brokers is a number of partitions.
        self.late += u64::from(late && is_led);
    }
}

impl LogStore {
    /// Visits every partition. Calls `pause` after each short step, so that other tasks may run. A transaction is late
    /// if the last batch of its producer has a timestamp before `late_before_ms`. `known` tells whether a topic still
    /// exists: the counters of other topics are dropped.
    pub async fn survey(&self, late_before_ms: i64, known: impl Fn(TopicId) -> bool, pause: &impl AsyncFn()) -> Survey {
        let mut survey = Survey::default();
        for (done, partition) in
            self.common.partitions.ids().filter_map(|id| self.common.partitions.get(id)).enumerate()
        {
            let has_failed = partition.load_error.is_some();
            let is_led = partition.spec.borrow().role != Role::Follower;
            survey.partitions += 1;
            survey.failed += u64::from(has_failed);
            survey.failed_leaders += u64::from(has_failed && is_led);
            partition.with(|log| survey.look_at(partition.id, log, is_led, late_before_ms));
            if done.is_multiple_of(STEP) {
                pause().await;
            }
        }
        survey.intake = self.intake(known, pause).await;
        survey.uncleanable = self.uncleanable(NAMED_MAX);
        survey.compaction_waiting = self.storage.cleaner_queue.waiting_len() as u64;
        survey.stats = self.stats();
        survey.flush_times = self.common.counters.commit_times();
        survey
    }

    /// Returns what was appended to each topic. `known` and `pause` are those of [`LogStore::survey`].
    pub async fn intake(&self, known: impl Fn(TopicId) -> bool, pause: &impl AsyncFn()) -> Vec<(TopicId, TopicIntake)> {
        let (topics, mut found) = (self.common.counters.topics(), Vec::new());
        for step in topics.chunks(STEP) {
            for id in step {
                if known(*id) {
                    found.extend(self.common.counters.appended_to(*id).map(|intake| (*id, intake)));
                } else {
                    self.common.counters.forget_topic(*id);
                }
            }
            pause().await;
        }
        found
    }

    /// Returns the number of partitions of this shard.
    pub fn partition_count(&self) -> usize {
        self.common.partitions.len()
    }

    /// Returns partitions that cannot be compacted, by topic and index; at most `most`.
    pub fn uncleanable(&self, most: usize) -> Vec<(Arc<str>, i32)> {
        let named = |id| self.common.partitions.get(id).map(|p| (p.spec.borrow().topic_name().clone(), p.id.index.0));
        self.storage.cleaner_queue.uncleanable_ids(most).into_iter().filter_map(named).collect()
    }

    /// Switches the counting of partition loads on or off.
    pub fn count_activity(&self, counted: bool) {
        self.common.activity.count(counted);
    }

    /// Returns the load of each partition since the last call. Partitions without load are left out.
    pub fn take_activity(&self) -> Vec<(PartitionId, PartitionLoad)> {
        self.common.activity.take()
    }

    /// Returns the times of the writes that appends wait for: group commits and direct writes.
    pub fn write_times(&self) -> &WriteTimes {
        self.commits.write_times()
    }

    /// Returns what the stores of this node know about their disk.
    pub fn disk(&self) -> &SharedDisk {
        &self.common.options.disk
    }

    /// Returns the store's counters.
    pub fn stats(&self) -> StoreStats {
        StoreStats {
            not_durable_bytes: self.storage.journal.pending().unsynced(),
            unflushed_bytes: self.storage.journal.pending().unflushed() as u64,
            cache_bytes: (self.storage.cache.batches().bytes() + self.reader.cached_bytes()) as u64,
            open_files: self.storage.files.open_len() as u64,
            uncleanable_partitions: self.storage.cleaner_queue.uncleanable_len() as u64,
            ..self.common.counters.stats()
        }
    }

    /// Returns true if the disk has reached its reserve, or [has run out of space](Self::has_run_out_of_space).
    pub fn disk_is_full(&self) -> bool {
        self.common.lifecycle.needs_space()
    }

    /// Returns true if the last write found no disk space, or one in the last seconds: on a full disk, small writes
    /// still succeed now and then.
    pub fn has_run_out_of_space(&self) -> bool {
        self.common.lifecycle.disk_was_full_recently()
    }

    /// Returns the number of producers in all loaded logs. It decreases only at a check for expired ones.
    pub fn producer_count(&self) -> usize {
        self.common.counters.producers.get()
    }

    /// Returns each loaded partition that this broker leads and that has an open transaction, with the first offset of the oldest.
    pub async fn oldest_transactions(&self) -> Vec<(PartitionId, Offset)> {
        let oldest = |log: &mut Log| log.producers.states().open_transactions().next().map(|(first, _)| first);
        let mut found = Vec::new();
        for partition in self.common.partitions.ids().filter_map(|id| self.common.partitions.get(id)) {
            if partition.spec.borrow().role != Role::Follower && !partition.spec.borrow().config.is_mirrored {
                found.extend(partition.with(oldest).flatten().map(|first| (partition.id, first)));
            }
            self.common.rt.yield_if_due().await;
        }
        found
    }
}
