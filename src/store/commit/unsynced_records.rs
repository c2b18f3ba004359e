//! Acknowledged records that are not synced yet (`coreline.durability=written`): which partitions have some, and when
//! they must be synced.

use crate::commit::Committer;
use crate::flush_queue::queue::Limit;
use crate::partition::Partition;
use crate::types::FatalReason;
use coreline_formats::ids::PartitionId;
use coreline_formats::log::log_config::Durability;
use coreline_io::{Monotonic, TaskGroup};
use std::rc::Rc;
use std::time::Duration;

/// Maximum number of acknowledged, unsynced bytes in the segments of a partition with `durability=written`. At this
/// limit the partition is flushed.
const UNSYNCED_BYTES_MAX: u64 = 8 << 20;
/// How often the task that syncs a segment in time looks at `flush.ms`, which may change.
const CONFIG_POLL_INTERVAL: Duration = Duration::from_secs(1);
/// Committed batches are queued for a flush after this time at the latest.
const FLUSH_AGE: Duration = Duration::from_secs(30);

impl Committer {
    /// Records that a group commit was not synced, which has `bytes` of the partition and was done at `now`.
    pub(super) fn note_journal_unsynced(&self, partition: &Rc<Partition>, bytes: usize, now: Monotonic) {
        self.storage.journal.pending().add_unsynced_in_journal(bytes);
        self.note_unsynced(partition, now);
        if let Some(time) = flush_time(partition) {
            let due = now.plus(time);
            self.queue.sync_due.set(Some(self.queue.sync_due.get().map_or(due, |d| d.min(due))));
        }
    }

    /// Records that a direct write of `bytes` up to offset `end` was not synced, unless a flush has done that since.
    pub(super) fn note_direct_unsynced(self: &Rc<Self>, partition: &Rc<Partition>, end: i64, bytes: usize) {
        let unsynced = partition.with(|log| log.direct_not_synced(end, bytes));
        if unsynced.is_none_or(|u| u == 0) {
            return;
        }
        self.storage.journal.pending().add_unsynced_in_segments(bytes);
        self.note_unsynced(partition, self.common.rt.now());
        if unsynced.is_some_and(|u| u >= UNSYNCED_BYTES_MAX) {
            self.storage.flush_queue.push(partition);
        }
        self.arm_age_flush();
        self.sync_in_time(partition);
    }

    /// Syncs a partition's segment `flush.ms` after the first acknowledged bytes that no sync covers. The flushers may
    /// do that much later: they take one round after the other, with pauses.
    fn sync_in_time(self: &Rc<Self>, partition: &Partition) {
        let id = partition.id;
        if flush_time(partition).is_none() || !self.queue.timed.borrow_mut().insert(id) {
            return;
        }
        let this = Rc::clone(self);
        drop(self.common.rt.spawn(TaskGroup::Flush, "sync by flush.ms", async move {
            // Looked up each time: the partition may be deleted meanwhile, and this node get a new replica of it.
            while this.common.lifecycle.is_running()
                && let Some(partition) = this.common.partitions.get(id)
                && let Some(due) = segment_sync_due(&partition)
            {
                let now = this.common.rt.now();
                if now < due {
                    this.common.rt.sleep(due.since(now).min(CONFIG_POLL_INTERVAL)).await;
                } else if this.storage.segments.write_out(&partition, Limit::Committed, true).await.is_err() {
                    // The flushers try it again, and report a full disk.
                    this.storage.flush_queue.push(&partition);
                    break;
                }
            }
            this.queue.timed.borrow_mut().remove(&id);
        }));
    }

    fn note_unsynced(&self, partition: &Rc<Partition>, now: Monotonic) {
        if partition.with(|log| log.not_synced_since(now)) == Some(true) {
            self.queue.unsynced.borrow_mut().insert(partition.id, partition.clone());
        }
    }

    /// Syncs the acknowledged records of a partition at once if its topic has just become `durable`. From now on, nobody
    /// expects a power loss to take any of them: the broker would stay in the ISR after one.
    pub(crate) fn sync_if_durable(&self, id: PartitionId) {
        let Some(partition) = self.queue.unsynced.borrow().get(&id).cloned() else { return };
        if partition.spec.borrow().config.durability != Durability::Durable {
            return;
        }
        self.request_sync();
        if partition.with(|log| log.unsynced_in_segments() > 0) == Some(true) {
            self.storage.flush_queue.push(&partition);
        }
    }

    /// Updates the state after a sync of the journal: all its frames are durable.
    pub(super) fn all_synced(&self) {
        self.queue.sync_due.set(None);
        self.storage.journal.pending().journal_synced();
        self.queue.unsynced.borrow_mut().retain(|_, partition| {
            let in_segments = partition.with(|log| {
                log.journal_synced();
                log.unsynced_in_segments() > 0
            });
            in_segments == Some(true)
        });
    }

    /// Queues a flush of all partitions with acknowledged, unsynced bytes in segments.
    fn queue_flush_unsynced(&self) {
        for partition in self.queue.unsynced.borrow().values() {
            if partition.with(|log| log.unsynced_in_segments() > 0) == Some(true) {
                self.storage.flush_queue.push(partition);
            }
        }
    }

    /// Syncs the journal if the oldest unsynced record in it is due.
    pub(super) async fn sync_if_due(self: &Rc<Self>) {
        if !self.is_sync_due() {
            return;
        }
        match self.storage.journal.sync_frames().await {
            Ok(()) => self.all_synced(),
            Err(error) => self.common.lifecycle.die(FatalReason::JournalSync, &error),
        }
        self.common.lifecycle.progressed();
    }

    /// Lets the writer sync the journal at once. Only the writer may sync frames: of 2 overlapping syncs, only 1 gets an error.
    pub(crate) fn request_sync(&self) {
        self.queue.sync_due.set(Some(self.common.rt.now()));
        self.queue.wake.notify_all();
    }

    /// Returns true from the time when a sync of the journal is due until it has succeeded.
    pub(crate) fn is_sync_due(&self) -> bool {
        self.queue.sync_due.get().is_some_and(|due| due <= self.common.rt.now())
    }

    /// Schedules a flush of all partitions with unflushed batches after [`FLUSH_AGE`], so that the batches of quiet
    /// partitions reach their segments, too.
    pub(super) fn arm_age_flush(self: &Rc<Self>) {
        if self.age_armed.replace(true) {
            return;
        }
        let this = self.clone();
        drop(self.common.rt.spawn(TaskGroup::Background, "flush by age", async move {
            this.common.rt.sleep(FLUSH_AGE).await;
            this.age_armed.set(false);
            for id in this.storage.journal.all_live() {
                this.storage.flush_queue.push_all([id]);
                this.common.rt.yield_if_due().await;
            }
            this.queue_flush_unsynced();
            this.storage.segments.checkpoint_idle().await;
        }));
    }
}

/// Returns for how long records may stay unsynced: `flush.ms` of the partition's topic, if it is set. A `durable` topic has
/// such records only from a write that was under way when its setting changed.
fn flush_time(partition: &Partition) -> Option<Duration> {
    let config = &partition.spec.borrow().config;
    let flush_ms = if config.durability == Durability::Durable { 0 } else { config.flush_ms };
    u64::try_from(flush_ms).ok().filter(|ms| *ms < i64::MAX as u64).map(Duration::from_millis)
}

/// Returns when the partition's segment must be synced by `flush.ms`, if it has acknowledged bytes that no sync covers.
fn segment_sync_due(partition: &Partition) -> Option<Monotonic> {
    let time = flush_time(partition)?;
    let since = partition.with(|log| log.segment_unsynced_since());
    Some(since.flatten()?.plus(time))
}
