//! Acknowledged records that are not synced yet (`coreline.durability=written`): which partitions have some, and when
//! they must be synced.

use crate::LogStore;
use crate::partition::Partition;
use crate::segments::flush::Limit;
use crate::types::{FatalReason, StoreError};
use coreline_io::{Monotonic, Runtime, TaskGroup};
use coreline_pure::ids::PartitionId;
use coreline_pure::log::log_config::Durability;
use std::rc::Rc;
use std::time::Duration;

/// Maximum number of acknowledged, unsynced bytes in the segments of a partition with `durability=written`. At this
/// limit the partition is flushed.
const UNSYNCED_BYTES_MAX: u64 = 8 << 20;
/// How often the task that syncs a segment in time looks at `flush.ms`, which may change.
const TIMED_LOOK: Duration = Duration::from_secs(1);

impl<R: Runtime> LogStore<R> {
    /// Notes that a group commit was not synced, which has `bytes` of the partition and was done at `now`.
    pub(super) fn note_journal_unsynced(&self, partition: &Rc<Partition>, bytes: usize, now: Monotonic) {
        self.pending.add_unsynced_in_journal(bytes);
        self.note_unsynced(partition, now);
        if let Some(time) = flush_time(partition) {
            let due = now.plus(time);
            self.commits.sync_due.set(Some(self.commits.sync_due.get().map_or(due, |d| d.min(due))));
        }
    }

    /// Notes that a direct write of `bytes` up to offset `end` was not synced, unless a flush has done that since.
    pub(super) fn note_direct_unsynced(self: &Rc<Self>, partition: &Rc<Partition>, end: i64, bytes: usize) {
        let unsynced = partition.with(|log| log.direct_not_synced(end, bytes));
        if unsynced.is_none_or(|u| u == 0) {
            return;
        }
        self.pending.add_unsynced_in_segments(bytes);
        self.note_unsynced(partition, self.rt.now());
        if unsynced.is_some_and(|u| u >= UNSYNCED_BYTES_MAX) {
            self.queue_flush(partition);
        }
        self.arm_age_flush();
        self.sync_in_time(partition);
    }

    /// Syncs a partition's segment `flush.ms` after the first acknowledged bytes that no sync covers. The flushers may
    /// do that much later: they take one round after the other, with pauses.
    fn sync_in_time(self: &Rc<Self>, partition: &Partition) {
        let id = partition.id;
        if flush_time(partition).is_none() || !self.commits.timed.borrow_mut().insert(id) {
            return;
        }
        let store = Rc::clone(self);
        drop(self.rt.spawn(TaskGroup::Flush, "sync by flush.ms", async move {
            // Looked up each time: the partition may be deleted meanwhile, and this node get a new replica of it.
            while store.lifecycle.is_running()
                && let Some(partition) = store.resident(id)
                && let Some(due) = segment_sync_due(&partition)
            {
                let now = store.rt.now();
                if now < due {
                    store.rt.sleep(due.since(now).min(TIMED_LOOK)).await;
                } else if store.write_out(&partition, Limit::Committed, true).await.is_err() {
                    // The flushers try it again, and report a full disk.
                    store.queue_flush(&partition);
                    break;
                }
            }
            store.commits.timed.borrow_mut().remove(&id);
        }));
    }

    fn note_unsynced(&self, partition: &Rc<Partition>, now: Monotonic) {
        if partition.with(|log| log.not_synced_since(now)) == Some(true) {
            self.commits.unsynced.borrow_mut().insert(partition.id, partition.clone());
        }
    }

    /// Syncs the acknowledged records of a partition at once if its topic has just become `durable`. From now on, nobody
    /// expects a power loss to take any of them: the broker would stay in the ISR after one.
    pub(crate) fn sync_if_durable(&self, id: PartitionId) {
        let Some(partition) = self.commits.unsynced.borrow().get(&id).cloned() else { return };
        if partition.spec.borrow().config.durability != Durability::Durable {
            return;
        }
        self.commits.sync_due.set(Some(self.rt.now()));
        self.commits.wake.notify_all();
        if partition.with(|log| log.unsynced_in_segments() > 0) == Some(true) {
            self.queue_flush(&partition);
        }
    }

    /// Updates the state after a sync of the journal: all its frames are durable.
    pub(super) fn all_synced(&self) {
        self.commits.sync_due.set(None);
        self.pending.journal_synced();
        self.commits.unsynced.borrow_mut().retain(|_, partition| {
            let in_segments = partition.with(|log| {
                log.journal_synced();
                log.unsynced_in_segments() > 0
            });
            in_segments == Some(true)
        });
    }

    /// Queues a flush of all partitions with acknowledged, unsynced bytes in segments.
    pub(crate) fn queue_flush_unsynced(&self) {
        for partition in self.commits.unsynced.borrow().values() {
            if partition.with(|log| log.unsynced_in_segments() > 0) == Some(true) {
                self.queue_flush(partition);
            }
        }
    }

    /// Syncs the journal if the oldest unsynced record in it is due.
    pub(super) async fn sync_if_due(self: &Rc<Self>) {
        if self.commits.sync_due.get().is_none_or(|due| due > self.rt.now()) {
            return;
        }
        match self.journal.sync_frames().await {
            Ok(()) => self.all_synced(),
            Err(error) => self.die(FatalReason::JournalSync, &error),
        }
    }

    /// Syncs the journal before the store closes: records of topics with `durability=written` may be acknowledged but
    /// not synced.
    pub(crate) async fn sync_journal(self: &Rc<Self>) -> Result<(), StoreError> {
        self.journal.sync_frames().await.map_err(StoreError::io("sync the journal"))?;
        self.all_synced();
        Ok(())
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
