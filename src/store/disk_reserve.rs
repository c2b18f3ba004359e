//! Reserves a little disk space for operations that free more. A deletion and a move of the log start must be journaled
//! first, which fails on a full disk. Then the file `reserve` in the journal's directory is removed, and the operation
//! is tried once more. What it leaves is for others that failed at the same time: a topic may have many partitions on
//! the shard. The file is created again when there is space.
//!
//! A truncation frees little, but a follower learns of its leader's deletions only afterwards. So it may take half of the reserve:
//! for its journal entry, its rewrite number, and the indexes and producer snapshots of the flush that precedes it.

use crate::lifecycle::{Lifecycle, RETRY_AFTER};
use bytes::Bytes;
use coreline_formats::ids::mix;
use coreline_io::sync::{Notify, Permit, Semaphore};
use coreline_io::{IoError, IoErrorKind, IoResult, OpenOptions, Runtime, TaskGroup};
use std::cell::Cell;
use std::path::{Path, PathBuf};
use std::rc::Rc;

const FILE: &str = "reserve";
/// The reserve is created only if this many times its size is free, so that it does not fill the disk itself.
const FREE_PARTS_LEFT: u64 = 4;

/// The disk reserve of one shard.
#[derive(Debug)]
pub(crate) struct Reserve {
    path: PathBuf,
    /// Size of the reserve; 0 for none.
    bytes: u64,
    /// A task creates the file, or waits for disk space to do so.
    is_being_created: Cell<bool>,
    /// How many times the reserve was spent.
    times_spent: Cell<u64>,
    /// One permit, for the operation that uses its space. Others wait for it.
    turns: Rc<Semaphore>,
    /// Writes to segments under way. On a full disk, they would take the space that is freed.
    writes: Cell<usize>,
    written: Notify,
}

/// A write to a segment that is under way.
pub(crate) struct SegmentWrite<'a>(&'a Reserve);

impl Drop for SegmentWrite<'_> {
    fn drop(&mut self) {
        self.0.writes.set(self.0.writes.get() - 1);
        self.0.written.notify_all();
    }
}

impl Reserve {
    /// `journal`: the directory of the shard's journal.
    pub(crate) fn new(journal: &Path, bytes: u64) -> Self {
        Self {
            path: journal.join(FILE),
            bytes,
            is_being_created: Cell::new(false),
            times_spent: Cell::new(0),
            turns: Semaphore::new(1),
            writes: Cell::new(0),
            written: Notify::default(),
        }
    }

    async fn make(&self, rt: &Runtime) -> IoResult<()> {
        match rt.open(&self.path, OpenOptions::default()).await {
            // Older versions wrote zeros: their file is written again.
            Ok(file) if file.size().await? >= self.bytes && file.read_at(0, 1).await?[..] != [0_u8] => return Ok(()),
            Err(error) if error.kind != IoErrorKind::NotFound => return Err(error),
            _ => {}
        }
        if rt.free_bytes(self.dir()).await? < self.bytes * FREE_PARTS_LEFT {
            return Err(IoError::new("reserve disk space for deletions", std::io::ErrorKind::StorageFull.into()));
        }
        let file = rt.open(&self.path, OpenOptions { create: true, ..OpenOptions::default() }).await?;
        file.write_at(0, &[contents(self.bytes)]).await?;
        file.sync_data().await
    }

    /// Keeps flushes from taking the space that is about to be freed. Waits for their writes that are under way, and for
    /// earlier callers. This lasts as long as the returned value.
    pub(crate) async fn use_alone(&self) -> Permit {
        let turn = self.turns.acquire(1).await;
        while self.writes.get() > 0 {
            self.written.notified().await;
        }
        turn
    }

    /// Returns true while an operation [has the free space alone](Self::use_alone).
    pub(crate) fn is_in_use(&self) -> bool {
        // A task that waits for the permit gets it at once when it is returned.
        self.turns.available() == 0
    }

    /// Returns how many times the reserve was spent.
    pub(crate) fn times_spent(&self) -> u64 {
        self.times_spent.get()
    }

    /// Begins a write to a segment, which lasts as long as the returned value. Returns `None` while free space is for the
    /// operations that need the reserve.
    pub(crate) fn begin_write(&self) -> Option<SegmentWrite<'_>> {
        if self.is_in_use() {
            return None;
        }
        self.writes.set(self.writes.get() + 1);
        Some(SegmentWrite(self))
    }

    /// Removes the reserve. Returns false if there was none.
    async fn spend(&self, rt: &Runtime) -> bool {
        // Journaling file systems reuse freed blocks only after their own journal is written.
        let is_spent = rt.remove_file(&self.path).await.is_ok() && rt.sync_dir(self.dir()).await.is_ok();
        self.times_spent.set(self.times_spent.get() + u64::from(is_spent));
        is_spent
    }

    /// Frees the second half of the reserve, and restores it in the background. The caller [has the space
    /// alone](Self::use_alone) as long as it keeps the returned value.
    pub(crate) async fn spend_half(self: &Rc<Self>, rt: &Runtime, lifecycle: &Rc<Lifecycle>) -> Permit {
        let alone = self.use_alone().await;
        let Ok(file) = rt.open(&self.path, OpenOptions::default()).await else { return alone };
        let half = self.bytes / 2;
        if file.size().await.is_ok_and(|size| size > half) && file.truncate(half).await.is_ok() {
            // Journaling file systems reuse freed blocks only after their own journal is written.
            if let Err(error) = file.sync_data().await {
                lifecycle.directory_failed(error);
            }
            self.keep(rt, lifecycle);
        }
        alone
    }

    fn dir(&self) -> &Path {
        self.path.parent().expect("a file in a directory")
    }

    /// Creates the reserve in the background, if one is configured. Waits until there is free space for it.
    pub(crate) fn keep(self: &Rc<Self>, rt: &Runtime, lifecycle: &Rc<Lifecycle>) {
        if self.bytes == 0 || self.is_being_created.replace(true) {
            return;
        }
        let (this, disk, lifecycle) = (self.clone(), rt.clone(), lifecycle.clone());
        drop(rt.spawn(TaskGroup::Background, "reserve", async move {
            while lifecycle.is_running() {
                match this.make(&disk).await {
                    Ok(()) => break,
                    Err(error) if error.kind == IoErrorKind::StorageFull => disk.sleep(RETRY_AFTER).await,
                    Err(error) => {
                        tracing::warn!(%error, "failed to reserve disk space for deletions on a full disk");
                        lifecycle.check_device(&error);
                        break;
                    }
                }
            }
            this.is_being_created.set(false);
        }));
    }

    /// Frees the disk reserve for an operation that will free more space, and creates a new one in the background.
    /// Returns false if there was no reserve.
    pub(crate) async fn spend_and_renew(self: &Rc<Self>, rt: &Runtime, lifecycle: &Rc<Lifecycle>) -> bool {
        let spent = self.spend(rt).await;
        self.keep(rt, lifecycle);
        spent
    }
}

/// Returns what a reserve of this size has in it. Zeros would take no space on a file system that compresses.
fn contents(bytes: u64) -> Bytes {
    (0..bytes / 8).flat_map(|n| mix(n).to_ne_bytes()).collect::<Vec<u8>>().into()
}

#[cfg(test)]
mod tests {
    use super::*;
    use coreline_formats::log::batch::Compression;
    use coreline_formats::log::compression::Compressor;
    use coreline_io::BLOCK;
    use coreline_io::sim::{SimNode, SimOptions, SimWorld};
    use futures_util::FutureExt;
    use std::io::Write;
    use std::pin::pin;

    #[test]
    fn a_reserve_takes_its_space_also_where_files_are_compressed() {
        let (contents, codec) = (contents(1 << 20), Compression::Zstd);
        let mut compressor = Compressor::new(codec, Vec::new()).expect("there is memory");
        compressor.write_all(&contents).expect("there is memory");
        assert_eq!(contents.len(), 1 << 20);
        assert!(compressor.finish().expect("there is memory").len() >= contents.len());
    }

    #[test]
    fn a_reserve_of_zeros_is_written_again() {
        let world = SimWorld::new(1, SimOptions::default());
        let node = world.node("a");
        let journal = Path::new(SimNode::DATA_DIR);
        node.put_file(journal.join(FILE), &[0; BLOCK]);
        world.block_on(Reserve::new(journal, BLOCK as u64).make(&node.runtime())).expect("there is room");
        assert_ne!(node.file_contents(journal.join(FILE)).expect("it is there")[0], 0);
    }

    /// To see it fail, let `begin_write` look only at `writes`.
    #[test]
    fn no_flush_takes_the_space_before_all_who_need_it_are_done() {
        let reserve = Reserve::new(Path::new("journal"), 1);
        let first = reserve.use_alone().now_or_never().expect("nobody else needs it");
        let mut waiting = pin!(reserve.use_alone());
        assert!(waiting.as_mut().now_or_never().is_none(), "it is not its turn");
        drop(first);
        assert!(reserve.begin_write().is_none());
        drop(waiting.now_or_never().expect("it is its turn"));
        assert!(reserve.begin_write().is_some());
    }
}
