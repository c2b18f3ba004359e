//! Replaces old segments with the cleaned segment that was made from them. A crash at any point leaves either the old
//! segments or the new one.
//!
//! ```text
//! 1. write `<base>.{log,…index}.cleaned`        files and names are durable, nothing refers to them yet
//! 2. write `compaction.swap`                    lists the replaced segments; from here on the new segment is valid
//! 3. rename the new files to their final names, remove the files of the other replaced segments, sync the directory
//! 4. remove `compaction.swap`, sync             before any other change to the segments
//! ```
//!
//! A load that finds `compaction.swap` repeats steps 3 and 4, however much of them was done. A load that finds only
//! `.cleaned` files removes them. Kafka has no such list: its load reads the new segment to find out which old ones it
//! covers. With the list, a load need not read the segment. It also removes all old segments if the cleaned one ends
//! before they did.
//!
//! Step 4 must be durable first, because a swap file that reappeared after a power loss could delete newer segments
//! with the same names.
//!
//! If the new segment lacks expired tombstones or markers, `cleaner-offset-checkpoint` records that before step 2. It
//! gets the end of the compacted part only after step 4: compacting a range again after a crash is harmless.

use crate::compaction::clean::{Built, Job};
use crate::compaction::{CleanError, Compactor};
use crate::files::swap::ignore_missing;
use crate::partition::segments_lock::SegmentsLock;
use crate::partition::tail::RemovedRuns;
use crate::partition::{Log, Partition, Segment, TxnFile};
use coreline_formats::log::compaction::Swap;
use coreline_io::{IoErrorKind, IoResult};
use std::rc::Rc;
use std::time::Duration;

/// The wait before the next attempt if the disk is full.
const RETRY_AFTER: Duration = Duration::from_millis(500);

impl Compactor {
    /// Replaces old segments with a cleaned one. Flushes, truncations and deletions of the partition wait until it is
    /// done. Reads from disk wait only while files are renamed.
    pub(super) async fn swap_in(self: &Rc<Self>, job: &Job, built: &Built) -> Result<(), CleanError> {
        let partition = &job.partition;
        if !self.storage.locks.lock(partition).await {
            return Err(CleanError::Changed);
        }
        let result = self.swap_held(job, built).await;
        partition.with(|log| {
            log.free_segments();
            log.assert_invariants();
        });
        self.storage.cleaner_queue.set_stuck(false);
        partition.changed.notify_all();
        if result.is_err() && self.common.lifecycle.is_open() {
            self.remove_cleaned(job, built.swap.target()).await;
        }
        result
    }

    async fn swap_held(self: &Rc<Self>, job: &Job, built: &Built) -> Result<(), CleanError> {
        self.check_still_valid(job)?;
        let partition = &job.partition;
        assert!(
            built.removed_end.is_none() || job.all_in_sync,
            "tombstones and markers expire only while all replicas are in sync"
        );
        // First: a follower that reads the new segment, also after a crash, must be told what it lacks.
        self.note_removed(partition, built.removed_end.unwrap_or(0)).await?;
        self.check_still_valid(job)?;
        let dir = self.storage.files.dir(partition);
        let list = dir.join(Swap::FILE);
        // From here on no segment may be removed, because the list names them. There must be no `await` between
        // `check_still_valid` above and this line: a partition that is leaving then either has its swap in progress or never
        // begins one.
        partition.with(|log| log.swap_segments(SegmentsLock::Swapping));
        let guard = self.storage.files.invalidate(partition).await.map_err(|e| self.clean_failed(&e))?;
        let bases = partition.with(|log| log.segments.iter().map(|segment| segment.base).collect()).unwrap_or_default();
        guard.record_gaps(bases, built.swap.replaced.clone()).await.map_err(|e| self.clean_failed(&e))?;
        let listed = match guard.write_atomic(&list, built.swap.encode().as_bytes()).await {
            Ok(()) if job.may_remove() => Ok(()),
            // The settings have changed during these writes. No segment has been touched yet.
            Ok(()) => Err(CleanError::Changed),
            Err(error) => Err(self.clean_failed(&self.common.lifecycle.directory_failed(error))),
        };
        if let Err(error) = listed {
            self.until_done(partition, || async { ignore_missing(guard.remove(&list).await) }).await?;
            self.until_done(partition, || self.storage.files.sync_dir(&dir)).await?;
            return Err(error);
        }
        let generation = self.common.partitions.next_generation();
        partition.with(|log| {
            log.segments.reads_outdated(generation);
            log.swap_segments(SegmentsLock::Renaming);
        });
        job.generation.set(generation);
        self.until_done(partition, || self.storage.files.rename_cleaned(&guard, &built.swap)).await?;
        let generation = self.common.partitions.next_generation();
        let (noted, runs) = partition.with(|log| replace(log, built, generation)).unwrap_or_default();
        self.storage.cache.free_runs(runs);
        job.generation.set(generation);
        partition.changed.notify_all();
        if noted {
            self.until_done(partition, || self.storage.indexes.note_txn_indexes(partition)).await?;
        }
        self.until_done(partition, || self.storage.files.remove_replaced(&guard, &built.swap)).await?;
        self.until_done(partition, || self.storage.files.end_swap(&guard)).await
    }

    /// Repeats a step that must succeed. Retries only if the disk is full: any other error stops the store.
    async fn until_done<F: Future<Output = IoResult<()>>>(
        &self,
        partition: &Partition,
        mut step: impl FnMut() -> F,
    ) -> Result<(), CleanError> {
        loop {
            let Err(error) = step().await else {
                self.storage.cleaner_queue.set_stuck(false);
                return Ok(());
            };
            if error.kind != IoErrorKind::StorageFull {
                return Err(self.clean_failed(&self.common.lifecycle.directory_failed(error)));
            }
            // The deletion of the partition waits for this swap, and may be what frees space.
            if !self.common.lifecycle.is_running() || self.common.partitions.get(partition.id).is_none() {
                return Err(CleanError::Changed);
            }
            self.storage.cleaner_queue.set_stuck(true);
            self.storage.cleaner_queue.failing.failed(partition, error);
            partition.changed.notify_all();
            self.common.rt.sleep(RETRY_AFTER).await;
        }
    }
}

/// Replaces several segments with one in memory. Returns whether transaction indexes changed, and the batches that were
/// in memory: their positions in the file have changed.
fn replace(log: &mut Log, built: &Built, generation: u64) -> (bool, RemovedRuns) {
    let bases = &built.swap.replaced;
    let mut new = Segment::sealed(bases[0], built.size);
    new.txn_file = built.aborted.map_or(TxnFile::Missing, TxnFile::Holds);
    let (had_index, runs) = log.replace_segments(bases, new, generation);
    (had_index || built.aborted.is_some(), runs)
}
