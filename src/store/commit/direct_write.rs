//! Direct writes: large amounts of one partition are committed in its segment, without the journal.
//!
//! They are written once instead of twice, and no flush of them holds up later commits. But each needs a sync of its own,
//! and that of a growing file also writes the file system's metadata.
//!
//! The lower threshold applies only if nothing else is pending, the topic is `durable`, no state of an idle partition
//! has to be invalidated, and no file but the segment has to change. The thresholds follow from the device flushes and
//! bytes of both paths, which `scripts/bench/flushes` counts.

use crate::commit::Committer;
use crate::commit::fair_share::{HeavyWrite, WindowTurn};
use crate::flush_queue::queue::Limit;
use crate::lifecycle::DISK_FULL_CODE;
use crate::partition::{Lane, Log, Partition};
use crate::types::{CommitTimes, Role};
use coreline_formats::log::log_config::Durability;
use coreline_io::{IoErrorKind, TaskGroup};
use std::rc::Rc;
use std::time::Duration;

/// The journal records the end of a sole replica's direct write after this time at the latest.
const NOTED_AFTER: Duration = Duration::from_secs(1);

impl Committer {
    /// Returns true if the `waiting` bytes of a partition should be written directly. Half of the usual amount is enough
    /// if they would delay light clients, or if a group commit would have nothing else (`is_alone`), and the append need not
    /// wait for more than its own write.
    pub(super) fn is_better_direct(
        &self,
        partition: &Partition,
        waiting: usize,
        is_alone: impl FnOnce() -> bool,
    ) -> bool {
        let least = self.common.options.direct_bytes_min;
        // Invalidating a partition's state takes another sync, which pays only if more appends follow.
        let is_in_use = |log: &Log| log.journaled_bytes() > 0 || !partition.has_checkpoint.get();
        waiting >= least
            || waiting >= least / 2
                && (self.share().is_some() || is_alone() && !self.storage.flush_queue.has_direct_write())
                && partition.spec.borrow().config.durability == Durability::Durable
                && partition.with(|log| is_in_use(log) && log.lacks_only_batches()) == Some(true)
    }

    /// Commits waiting batches of a partition in its segment: all of them, or as many as a `turn` allows.
    pub(super) fn start_direct(self: &Rc<Self>, partition: Rc<Partition>, turn: Option<WindowTurn>) {
        let bytes_max = turn.map_or(usize::MAX, |turn| turn.share.write_bytes());
        let submitted = partition.with(|log| (log.submit_directly(bytes_max), log.end(), log.lacks_only_batches()));
        let Some(((end, bytes), log_end, begins_at_once)) = submitted else { return };
        partition.has_light_batches.set(false);
        // A write that waits for a flush or for other files must not block the window meanwhile.
        let heavy_write = turn.filter(|_| begins_at_once).map(|WindowTurn { share, has_waited }| {
            self.queue.direct_bytes.set(self.queue.direct_bytes.get() + bytes);
            self.begin_heavy_write(share, bytes, has_waited || end < log_end)
        });
        self.common.counters.count(|s| s.direct_writes += 1);
        self.storage.states.needs_checkpoint(&partition);
        let this = self.clone();
        drop(self.common.rt.spawn(TaskGroup::Replication, "direct write", async move {
            this.direct(&partition, end, bytes, heavy_write).await;
        }));
    }

    /// Has the journal record the ends of direct writes, even if no group commit follows. Until then, a load after a crash would
    /// take corruption in them for a torn write, and cut off acknowledged records.
    fn note_end_soon(self: &Rc<Self>) {
        if self.queue.notes_are_timed.replace(true) {
            return;
        }
        let this = Rc::clone(self);
        drop(self.common.rt.spawn(TaskGroup::Flush, "record direct writes", async move {
            this.common.rt.sleep(NOTED_AFTER).await;
            this.queue.notes_are_timed.set(false);
            // On a full disk, the journal needs its space for entries that free some.
            if this.common.lifecycle.is_open()
                && !this.common.lifecycle.disk_is_full()
                && this.storage.journal.has_flushed()
            {
                this.queue.notes_are_due.set(true);
                this.queue.wake.notify_all();
            }
        }));
    }

    /// Writes a partition's batches below `end` directly to its segment, then answers the appends.
    async fn direct(
        self: &Rc<Self>,
        partition: &Rc<Partition>,
        end: i64,
        bytes: usize,
        heavy_write: Option<HeavyWrite>,
    ) {
        let (sync, committed) = {
            let spec = partition.spec.borrow().clone();
            partition.with(|log| (log.needs_sync(&spec, end), log.ends().committed.0)).unwrap_or((true, end))
        };
        let began = self.common.rt.now();
        let _timed = self.write_times.begin(|| self.common.rt.now().since_start());
        let result = self.storage.segments.write_out(partition, Limit::To(end), sync).await;
        let done = self.common.rt.now();
        let times = CommitTimes { began, done, partitions: 1, bytes: bytes as u64, ..CommitTimes::default() };
        if let Some(heavy_write) = heavy_write {
            self.queue.direct_bytes.set(self.queue.direct_bytes.get() - bytes);
            if sync && result.is_ok() {
                heavy_write.synced(began, done);
            }
        }
        let progress = match result {
            Ok(()) => {
                self.common.budget.committed(began, done);
                if !sync {
                    self.note_direct_unsynced(partition, end, bytes);
                } else if partition.spec.borrow().role == Role::Alone {
                    self.note_end_soon();
                }
                partition.with(|log| log.direct_done(end, bytes, times))
            }
            Err(error) if error.kind == IoErrorKind::StorageFull => {
                self.common.lifecycle.space_ran_out("segment", &error);
                partition.with(|log| log.direct_failed(end, times, DISK_FULL_CODE, &error.to_string()))
            }
            Err(_) => None,
        };
        let runs = partition.with(|log| log.newly_cached(committed)).unwrap_or_default();
        self.storage.cache.keep_in_memory(partition, runs);
        if let Some(progress) = progress {
            self.report(partition, &progress);
        }
        self.arm_age_flush();
        partition.changed.notify_all();
        self.common.lifecycle.progressed();
        // The journal's writer may be busy with a group commit, and the window must not stay empty until then.
        let waiting = partition.with(|log| if log.is_idle() { log.bytes_to_submit() } else { 0 });
        let is_large =
            waiting.is_some_and(|waiting| waiting > 0 && self.is_better_direct(partition, waiting, || false));
        if is_large && partition.lane.get().is_none() && self.share().is_some() {
            partition.lane.set(Some(Lane::Direct));
            self.queue.direct.borrow_mut().push_back(Rc::clone(partition));
        }
        self.queue_commit(partition);
        self.start_queued_direct(true);
    }
}
