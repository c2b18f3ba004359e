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

use super::CleanError;
use super::clean::{Built, Job};
use crate::LogStore;
use crate::partition::segments_lock::SegmentsLock;
use crate::partition::tail::RemovedRuns;
use crate::partition::{Log, Partition, Segment, TxnFile};
use crate::types::StoreError;
use coreline_io::{DirEntry, IoError, IoErrorKind, IoResult, Runtime};
use coreline_pure::log::compaction::Swap;
use coreline_pure::log::segment::{FileKind, file_name};
use std::path::Path;
use std::rc::Rc;
use std::time::Duration;

/// The wait before the next attempt if the disk is full.
const RETRY_AFTER: Duration = Duration::from_millis(500);

impl<R: Runtime> LogStore<R> {
    /// Replaces old segments with a cleaned one. Flushes, truncations and deletions of the partition wait until it is
    /// done. Reads from disk wait only while files are renamed.
    pub(super) async fn swap_in(self: &Rc<Self>, job: &Job, built: &Built) -> Result<(), CleanError> {
        let partition = &job.partition;
        if !self.take_segments(partition).await {
            return Err(CleanError::Changed);
        }
        let result = self.swap_held(job, built).await;
        partition.with(|log| {
            log.free_segments();
            log.assert_invariants();
        });
        self.cleaner.waits_for_room.set(false);
        partition.changed.notify_all();
        if result.is_err() && self.lifecycle.is_open() {
            self.remove_cleaned(job, built.swap.target()).await;
        }
        result
    }

    async fn swap_held(self: &Rc<Self>, job: &Job, built: &Built) -> Result<(), CleanError> {
        self.still_wanted(job)?;
        let partition = &job.partition;
        let dir = self.dir(partition);
        let list = dir.join(Swap::FILE);
        // From here on no segment may be removed, because the list names them. There must be no `await` between
        // `still_wanted` above and this line: a partition that is leaving then either has its swap in progress or never
        // begins one.
        partition.with(|log| log.swap_segments(SegmentsLock::Swapping));
        self.touch(partition).await.map_err(|e| self.clean_failed(&e))?;
        if let Err(error) = self.rt.write_file_atomic(&list, built.swap.encode().as_bytes()).await {
            let error = self.directory_failed(error);
            self.until_done(partition, || async { ignore_missing(self.rt.remove_file(&list).await) }).await?;
            self.until_done(partition, || self.rt.sync_dir(&dir)).await?;
            return Err(self.clean_failed(&error));
        }
        let generation = self.partitions.next_generation();
        partition.with(|log| {
            log.segments.reads_outdated(generation);
            log.swap_segments(SegmentsLock::Renaming);
        });
        job.generation.set(generation);
        self.until_done(partition, || self.rename_cleaned(&dir, &built.swap)).await?;
        let generation = self.partitions.next_generation();
        let (noted, runs) = partition.with(|log| replace(log, built, generation)).unwrap_or_default();
        self.free_runs(runs);
        job.generation.set(generation);
        partition.changed.notify_all();
        if noted {
            self.until_done(partition, || self.note_txn_indexes(partition)).await?;
        }
        self.until_done(partition, || self.remove_replaced(&dir, &built.swap)).await?;
        self.until_done(partition, || self.end_swap(&dir)).await
    }

    /// Repeats a step that must succeed. Retries only if the disk is full: any other error stops the store.
    async fn until_done<F: Future<Output = IoResult<()>>>(
        &self,
        partition: &Partition,
        mut step: impl FnMut() -> F,
    ) -> Result<(), CleanError> {
        loop {
            let Err(error) = step().await else {
                self.cleaner.waits_for_room.set(false);
                return Ok(());
            };
            if error.kind != IoErrorKind::StorageFull {
                return Err(self.clean_failed(&self.directory_failed(error)));
            }
            // The deletion of the partition waits for this swap, and may be what makes room.
            if !self.lifecycle.is_running() || self.resident(partition.id).is_none() {
                return Err(CleanError::Changed);
            }
            self.cleaner.waits_for_room.set(true);
            partition.changed.notify_all();
            self.rt.sleep(RETRY_AFTER).await;
        }
    }

    /// Waits until the swap of a partition has ended. One that is leaving begins no other swap after that.
    ///
    /// # Errors
    /// The disk is full, and the swap waits for free space.
    pub(crate) async fn swap_is_over(&self, partition: &Partition) -> IoResult<()> {
        loop {
            let changed = partition.changed.notified();
            if partition.with(|log| log.is_swapping()) != Some(true) {
                return Ok(());
            }
            if self.cleaner.waits_for_room.get() {
                let cause = std::io::Error::from(std::io::ErrorKind::StorageFull);
                return Err(IoError::new("put a compacted segment in its place", cause).on(&self.dir(partition)));
            }
            changed.await;
        }
    }

    /// As [`LogStore::take_segments`], but does not wait for a swap that waits for free space, which may never come.
    ///
    /// # Errors
    /// The disk is full, and such a swap holds the segments.
    pub(crate) async fn take_segments_unless_stuck(&self, partition: &Rc<Partition>) -> IoResult<bool> {
        loop {
            self.swap_is_over(partition).await?;
            // A swap that finds no space changes the partition, too.
            if let Some(taken) = self.try_take_segments(partition).await {
                return Ok(taken);
            }
        }
    }

    async fn rename_cleaned(&self, dir: &Path, swap: &Swap) -> IoResult<()> {
        for kind in FileKind::SEGMENT {
            let path = dir.join(file_name(swap.target(), kind));
            let cleaned = dir.join(format!("{}{}", file_name(swap.target(), kind), Swap::SUFFIX));
            let renamed = self.rt.rename(&cleaned, &path).await;
            self.files.forget(&path);
            ignore_missing(renamed)?;
        }
        Ok(())
    }

    async fn remove_replaced(&self, dir: &Path, swap: &Swap) -> IoResult<()> {
        for base in &swap.replaced[1..] {
            for kind in FileKind::SEGMENT {
                let path = dir.join(file_name(*base, kind));
                self.files.forget(&path);
                ignore_missing(self.rt.remove_file(&path).await)?;
            }
        }
        self.rt.sync_dir(dir).await
    }

    async fn end_swap(&self, dir: &Path) -> IoResult<()> {
        ignore_missing(self.rt.remove_file(&dir.join(Swap::FILE)).await)?;
        self.rt.sync_dir(dir).await
    }

    /// Called at a load: finishes a swap that had begun, and removes files that a cleaning left. Returns the
    /// directory's new entries if it changed any.
    pub(crate) async fn settle_compaction(
        &self,
        dir: &Path,
        entries: &[DirEntry],
    ) -> Result<Option<Vec<DirEntry>>, StoreError> {
        let begun = entries.iter().any(|e| e.name == Swap::FILE);
        let is_cleaned = |e: &&DirEntry| e.name.ends_with(Swap::SUFFIX);
        if !begun && !entries.iter().any(|e| is_cleaned(&e)) {
            return Ok(None);
        }
        if begun {
            let list = dir.join(Swap::FILE);
            let text = self.rt.read_file(&list).await.map_err(StoreError::io("read the list of a swap"))?;
            let swap = std::str::from_utf8(&text).ok().and_then(Swap::decode).ok_or_else(|| {
                StoreError::Corrupt(format!("{}: expected a version, a count and base offsets", list.display()))
            })?;
            tracing::info!(dir = %dir.display(), segment = swap.target(), "a compacted segment takes its place");
            self.rename_cleaned(dir, &swap).await.map_err(StoreError::io("finish a swap"))?;
            self.remove_replaced(dir, &swap).await.map_err(|e| self.settle_failed(e))?;
            self.end_swap(dir).await.map_err(|e| self.settle_failed(e))?;
        }
        for entry in entries.iter().filter(is_cleaned) {
            let removed = ignore_missing(self.rt.remove_file(&dir.join(&entry.name)).await);
            removed.map_err(StoreError::io("remove what a compaction left"))?;
        }
        self.rt.list_dir(dir).await.map(Some).map_err(StoreError::io("list the partition"))
    }

    fn settle_failed(&self, error: IoError) -> StoreError {
        StoreError::io("finish a swap")(self.directory_failed(error))
    }
}

fn ignore_missing(result: IoResult<()>) -> IoResult<()> {
    match result {
        Err(error) if error.kind == IoErrorKind::NotFound => Ok(()),
        other => other,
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
