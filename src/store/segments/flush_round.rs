//! Flushes many partitions together, so that thousands of small tails cost a few syncs instead of thousands.
//!
//! ```text
//! directories and partition.metadata of new partitions, changed epochs ─▶ one sync
//!   ─▶ if epochs replace older ones: their renames ─▶ one sync
//!   ─▶ batches of all partitions ─▶ one sync ─▶ snapshots, index blocks and log start of each partition
//! ```
//! The files of a partition are written in the order that [`super::flush`] describes. A shared sync covers the whole
//! file system. Rounds of fewer than `shared_sync_partitions` partitions sync each partition on its own, and so do
//! those that would wait longer for the data of other programs.
//!
//! On a full disk each partition is flushed separately, so that one that needs more space does not block the others.

use crate::file_names::{EPOCHS_FILE, NEXT_EPOCHS_FILE};
use crate::files::guard::StagedFiles;
use crate::flush_queue::queue::Limit;
use crate::lifecycle::StoreState;
use crate::partition::Partition;
use crate::segments::SegmentWriter;
use coreline_formats::log::segment::FileKind;
use coreline_io::{IoError, IoErrorKind, IoResult};
use futures_util::{StreamExt, stream};
use std::io;
use std::rc::Rc;

/// Maximum partitions of a round that are written or synced at the same time.
const WRITES_IN_FLIGHT: usize = 16;
/// A sync takes about as long as a write of this size.
const SYNC_BYTES: u64 = 1 << 20;

impl SegmentWriter {
    /// Flushes partitions together, and returns the result of each. The caller must hold their segments locks.
    pub(crate) async fn flush_locked(self: &Rc<Self>, taken: &[Rc<Partition>]) -> Vec<Result<(), Rc<IoError>>> {
        let all_failed = |error: IoError| vec![Err(Rc::new(error)); taken.len()];
        let shared = taken.len() >= self.common.options.shared_sync_partitions;
        // If the disk is full, each partition tries alone: that needs space for one file at a time, and one that finds
        // none does not hold up the others.
        if shared
            && let Err(error) = self.make_dirs(taken).await
            && error.kind != IoErrorKind::StorageFull
        {
            return all_failed(error);
        }
        let writes = stream::iter(taken).map(|partition| async move {
            self.check_running()?;
            // Without a shared sync, the last write may come with one.
            self.write_pieces(partition, Limit::Committed, !shared).await
        });
        let written: Vec<_> = writes.buffered(WRITES_IN_FLIGHT).collect().await;
        if shared && let Err(error) = self.sync_together(taken).await {
            return all_failed(error);
        }
        let syncs = stream::iter(taken.iter().zip(written)).map(|(partition, written)| async move {
            self.check_running()?;
            // If a write found no space, the pieces written before it are kept, so they must become durable.
            let synced = self.sync_segments(partition).await;
            written.and(synced).map_err(Rc::new)
        });
        let mut results: Vec<_> = syncs.buffered(WRITES_IN_FLIGHT).collect().await;
        let synced = taken.iter().zip(&results).filter_map(|(partition, result)| {
            let failed = result.as_ref().err().map(|error| error.kind);
            self.journal.may_release(partition, failed).then_some(partition)
        });
        let synced: Vec<_> = synced.collect();
        if let Err(error) = self.release_synced(&synced, true).await {
            let error = Rc::new(error);
            results.iter_mut().filter(|result| result.is_ok()).for_each(|result| *result = Err(error.clone()));
        }
        results
    }

    /// Returns an error once the store has stopped. A round of many partitions must not delay the end of the process:
    /// the journal still has all their batches.
    fn check_running(&self) -> IoResult<()> {
        match self.common.lifecycle.state() {
            StoreState::Stopped => Err(IoError::new("flush", io::Error::other("the node is shutting down"))),
            _ => Ok(()),
        }
    }

    /// Creates the missing directories of all partitions, each with `partition.metadata`, and writes the epochs files
    /// that have changed: after a restart of the node, that of every partition. They share their syncs. For
    /// a single partition, [`SegmentWriter::make_dir`] and [`Self::write_epochs`] do the same.
    async fn make_dirs(self: &Rc<Self>, partitions: &[Rc<Partition>]) -> IoResult<()> {
        let mut files = StagedFiles::default();
        // Each partition with files, whether it is new, and whether its epochs are among the files.
        let mut written = Vec::new();
        for partition in partitions {
            let due = partition.with(|log| {
                let is_new = !log.files.has_directory();
                let is_due = log.flushed_end() < log.ends().committed.0 && !log.files.has_surplus();
                is_due.then(|| (is_new, log.take_epochs_to_write()))
            });
            let Some((is_new, epochs)) = due.flatten().filter(|(is_new, epochs)| *is_new || epochs.is_some()) else {
                continue;
            };
            let guard = self.files.side_files(partition);
            let dir = self.files.dir(partition);
            if is_new {
                guard.first_files().for_each(|(path, text)| guard.stage(&mut files, path, text.into_bytes()));
            }
            written.push((partition, is_new, epochs.is_some()));
            // An existing file is replaced by a rename, so that a crash leaves either the old or the new one.
            let name = if is_new { EPOCHS_FILE } else { NEXT_EPOCHS_FILE };
            if let Some(text) = epochs {
                guard.stage(&mut files, dir.join(name), text.into_bytes());
            }
        }
        if files.is_empty() {
            return Ok(());
        }
        let result: IoResult<()> = async {
            self.files.write_staged(files).await?;
            let mut renamed = None;
            for (partition, ..) in written.iter().filter(|(_, is_new, _)| !is_new) {
                let dir = self.files.dir(partition);
                let path = renamed.insert(dir.join(EPOCHS_FILE));
                self.files.side_files(partition).rename(&dir.join(NEXT_EPOCHS_FILE), path).await?;
            }
            // Before any batch: the old file may name an epoch that was removed since, and would claim those batches for it.
            let Some(path) = renamed else { return Ok(()) };
            self.files.sync_file_system(&path).await.map_err(|e| self.common.lifecycle.sync_failed(e))
        }
        .await;
        let result = result.map_err(|e| self.common.lifecycle.directory_failed(e));
        for (partition, is_new, has_epochs) in written {
            partition.with(|log| match &result {
                Ok(()) if is_new => log.files.names_synced(),
                Err(_) if has_epochs => log.files.epochs_outdated(),
                _ => {}
            });
        }
        result
    }

    /// Makes the flushed batches of all partitions durable with one sync, if enough partitions need it. Otherwise does
    /// nothing, and each partition is synced on its own.
    async fn sync_together(&self, partitions: &[Rc<Partition>]) -> IoResult<()> {
        let dirty = partitions.iter().filter_map(|partition| {
            // After a failed write, `sync_segments` syncs the partition and truncates what the write left.
            let flushed = partition.with(|log| (!log.files.has_surplus()).then(|| log.flushed())).flatten();
            flushed.filter(|flushed| !flushed.is_synced).map(|flushed| (partition, flushed))
        });
        let dirty: Vec<_> = dirty.collect();
        // The node's own writes are direct, so what is dirty in the page cache belongs to other programs.
        if dirty.len() < self.common.options.shared_sync_partitions
            || self.common.rt.dirty_bytes() > dirty.len() as u64 * SYNC_BYTES
        {
            return Ok(());
        }
        self.common.lifecycle.check_alive()?;
        let (partition, flushed) = dirty[0];
        let path = self.files.segment_path(partition, flushed.segment, FileKind::Log);
        self.files.sync_file_system(&path).await.map_err(|e| self.common.lifecycle.sync_failed(e))?;
        for (partition, flushed) in dirty {
            partition.with(|log| log.files.names_synced());
            self.segments_synced(partition, flushed.end);
        }
        Ok(())
    }
}
