//! Writes and checks lists of each partition's segments, which are stored outside the partitions' directories. If a
//! load finds fewer segments, it refuses the partition instead of serving a log with a gap. For the format, and why an
//! old list stays valid, see [`coreline_formats::log::partition_state::segment_list`].
//!
//! Each shard writes a file with the lists of all its partitions when the store is closed, and every few minutes while
//! it is in use. Each shard needs the files of all shards at its first load that reads a directory, because its
//! partitions may have been on another shard. A partition that was not loaded keeps its old list. A partition without a
//! list is accepted as it is.
//!
//! A replica may leave the node and come back on another shard, while the file of the first one still has its old list.
//! So a shard that gets a replica from other brokers first writes an empty list of it into its own file. On any shard,
//! that one counts then, because it has a higher leader epoch or generation.
//!
//! The generation is a logical clock. Each write has a higher one than all files had when the shard read them, and than the
//! shards had that handed partitions over to it.

use crate::checkpoints::high_watermarks::HighWatermarks;
use crate::common::Common;
use crate::partition::Partition;
use crate::shared::startup_reads::Unclaimed;
use crate::types::StoreError;
use coreline_formats::id_map::{IdMap, walk};
use coreline_formats::ids::PartitionId;
use coreline_formats::log::partition_state::segment_list::{Encoder, SegmentList, decode};
use coreline_io::sync::Semaphore;
use coreline_io::{IoError, IoErrorKind, IoResult, Monotonic, Runtime};
use std::cell::{Cell, RefCell};
use std::cmp::Ordering;
use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::rc::Rc;
use std::time::Duration;

const DIRECTORY: &str = "segment-lists";
/// The least time between two writes, while partitions are in use.
const WRITTEN_EVERY: Duration = Duration::from_secs(300);

/// The segment lists of a shard: those from the last write for partitions that are not loaded yet, and their file.
pub(crate) struct SegmentLists {
    common: Rc<Common>,
    high_watermarks: Rc<HighWatermarks>,
    /// The lists in the files, from when they are read until the shard has copied those of its partitions.
    in_files: RefCell<Option<Unclaimed<ListsInFiles>>>,
    /// The lists of partitions that are not loaded yet.
    lists: RefCell<IdMap<SegmentList>>,
    is_read: Cell<bool>,
    /// True once all partitions of the shard are assigned. Until then, any list may be needed.
    is_complete: Cell<bool>,
    /// Held by the task that reads or writes the files.
    turn: Rc<Semaphore>,
    written: Cell<Monotonic>,
    /// The highest generation that this shard has written or seen.
    generation: Cell<i64>,
    /// The last write has failed, which is in the log.
    has_failed: Cell<bool>,
    /// The rewrite numbers of loaded partitions that have one, as far as they are known.
    rewrites: RefCell<IdMap<u64>>,
    /// Partitions that were reset, while this shard's file does not say so yet. Each has another number every time
    /// that it begins.
    reset: RefCell<BTreeMap<PartitionId, u64>>,
    reset_count: Cell<u64>,
}

impl SegmentLists {
    pub(crate) fn new(common: &Rc<Common>, high_watermarks: &Rc<HighWatermarks>) -> Rc<Self> {
        Rc::new(Self {
            common: Rc::clone(common),
            high_watermarks: Rc::clone(high_watermarks),
            in_files: RefCell::default(),
            lists: RefCell::default(),
            is_read: Cell::default(),
            is_complete: Cell::default(),
            turn: Semaphore::new(1),
            written: Cell::default(),
            generation: Cell::default(),
            has_failed: Cell::default(),
            rewrites: RefCell::default(),
            reset: RefCell::default(),
            reset_count: Cell::default(),
        })
    }

    /// Copies a partition's list from the files, before its entry is first read or changed. One that came with the partition
    /// stays: it is newer, even if a truncation has lowered its rank.
    fn claim(&self, id: PartitionId) {
        let mut in_files = self.in_files.borrow_mut();
        let found = in_files.as_mut().and_then(|files| files.claim(id)?.of(id, self.common.options.shard));
        let Some(list) = found.filter(|_| !self.is_reset(id)) else { return };
        self.lists.borrow_mut().get_or_insert_with(id, || list.clone());
    }

    /// Returns the first partition after `last` that has a list.
    fn after(&self, last: Option<PartitionId>) -> Option<PartitionId> {
        self.lists.borrow().after(last)
    }

    /// Drops the lists of partitions that this shard does not have, now that it knows its own.
    pub(crate) fn keep_only(&self, is_here: impl Fn(PartitionId) -> bool) {
        self.common.partitions.ids().for_each(|id| self.claim(id));
        self.in_files.take();
        self.lists.borrow_mut().retain(|id, _| is_here(id));
        self.is_complete.set(true);
    }

    /// Drops the list of a partition that was loaded: its log in memory is newer.
    pub(crate) fn is_loaded(&self, id: PartitionId) {
        self.claim(id);
        self.lists.borrow_mut().remove(&id);
    }

    /// Remembers the rewrite number of a listed log that is loaded without reading its directory. Its next list would
    /// not fit the directory otherwise, and a load could check only the first segment.
    pub(crate) fn keep_rewrite(&self, id: PartitionId) {
        self.claim(id);
        if let Some(list) = self.lists.borrow().get(&id).filter(|list| list.rewrite != 0) {
            self.rewrites.borrow_mut().get_or_insert_with(id, || list.rewrite);
        }
    }

    /// Drops what is known of a replica whose files are gone: if there is another one, it is reset.
    pub(crate) fn forget(&self, id: PartitionId) {
        self.claim(id);
        self.lists.borrow_mut().remove(&id);
        self.rewrites.borrow_mut().remove(&id);
        self.reset_count.set(self.reset_count.get() + 1);
        self.reset.borrow_mut().insert(id, self.reset_count.get());
    }

    /// True if the partition was reset, and this shard's file does not say so yet. It must before the new replica
    /// writes anything: otherwise a load after a crash would miss the segments of an earlier one.
    fn is_reset(&self, id: PartitionId) -> bool {
        self.reset.borrow().contains_key(&id)
    }

    pub(crate) fn dir(&self) -> PathBuf {
        self.common.options.data_dir.join(DIRECTORY)
    }

    /// Returns the name of this shard's file.
    fn file_name(&self) -> String {
        format!("shard-{:04}", self.common.options.shard)
    }

    /// Reads the lists of this shard's partitions, once.
    async fn read_locked(&self) -> Result<(), StoreError> {
        if self.is_read.get() {
            return Ok(());
        }
        let dir = self.dir();
        let read = ListsInFiles::read(&self.common.rt, &dir);
        let in_files =
            self.common.options.startup_reads.get(&self.common.rt, (&dir, self.common.options.shard), read).await;
        if let Some(why) = &in_files.failure {
            // They were whole at startup, so this is the device. The next call tries again.
            let error = IoError::new("read", std::io::Error::other(why.clone()));
            return Err(StoreError::io("check for lost segments")(IoError { kind: IoErrorKind::Device, ..error }));
        }
        self.has_seen(in_files.generation);
        self.in_files.replace(Some(Unclaimed::new(in_files)));
        for id in self.common.partitions.ids() {
            self.claim(id);
            // A log in memory is newer than its list.
            if self.common.partitions.get(id).is_some_and(|partition| partition.is_ready()) {
                self.keep_rewrite(id);
                self.is_loaded(id);
            }
            self.common.rt.yield_if_due().await;
        }
        // The first partitions are loaded while others are still being assigned.
        if self.is_complete.get() {
            self.in_files.take();
        }
        self.is_read.set(true);
        Ok(())
    }

    /// Returns the list of a partition's segments, if it is loaded and has any.
    pub(crate) fn current_list(&self, partition: &Partition) -> Option<SegmentList> {
        let rewrite = self.rewrite_of(partition.id);
        let epoch = partition.spec.borrow().leader_epoch;
        partition.with(|log| log.segment_list(epoch, rewrite))?
    }

    /// Adds the list of a partition that came from another shard.
    pub(crate) fn insert(&self, id: PartitionId, list: Option<SegmentList>) {
        self.claim(id);
        if let Some(list) = list {
            self.lists.borrow_mut().insert(id, list);
        }
    }

    /// Returns the highest generation that this shard's file may have.
    pub(crate) fn generation(&self) -> i64 {
        self.generation.get()
    }

    /// Makes the following writes outrank the lists of a generation.
    pub(crate) fn has_seen(&self, generation: i64) {
        self.generation.set(self.generation.get().max(generation));
    }

    /// Writes the lists if the last write is long enough ago.
    pub(crate) async fn write_if_due(&self) {
        if self.common.rt.now().since(self.written.get()) >= WRITTEN_EVERY {
            self.write().await;
        }
    }

    /// Writes the lists of all partitions of this shard. An error is only logged, because the previous file stays
    /// valid.
    pub(crate) async fn write(&self) {
        self.try_write().await;
    }

    /// As [`Self::write`]. Returns false if the file was not written.
    pub(crate) async fn try_write(&self) -> bool {
        let _turn = self.turn.acquire(1).await;
        self.write_locked().await
    }

    /// Writes the lists after segments were cut: the old list may end later than the log ever will. Once retention has
    /// deleted all segments, a load would miss the rest. One write is enough for all partitions that were cut together.
    pub(crate) async fn write_after_truncation(&self) {
        self.write_shared(|| true).await;
    }

    /// Writes the lists if a partition was reset, and this shard's file does not say so yet. One write is enough
    /// for all partitions that came together. Returns false if it failed: a full disk has no space for it, although the
    /// journal may still have some for records.
    pub(crate) async fn write_if_reset(&self, id: PartitionId) -> bool {
        if self.is_reset(id) {
            self.write_shared(|| self.is_reset(id)).await;
        }
        !self.is_reset(id)
    }

    /// Waits for the turn, and writes the lists if that `is_needed` still. A write that began after the call was for
    /// this caller, too. If it has failed, there is still no space.
    async fn write_shared(&self, is_needed: impl Fn() -> bool) {
        let asked = self.common.rt.now();
        let _turn = self.turn.acquire(1).await;
        if is_needed() && self.written.get() <= asked {
            self.write_locked().await;
        }
    }

    /// Returns what the file is to say about a partition, and with which generation.
    fn list_to_write(&self, id: PartitionId) -> Option<(i64, SegmentList)> {
        let older = || self.saved(id);
        let Some(partition) = self.common.partitions.get(id) else {
            // Partitions that are not assigned yet keep their lists. They keep their generations, too: another shard may
            // have the partition, and a newer list.
            let list = older().filter(|_| !self.is_complete.get())?;
            let in_files = self.in_files.borrow().as_ref().map(Unclaimed::contents);
            return Some((in_files.and_then(|files| Some(files.best.get(&id)?.0)).unwrap_or(0), list));
        };
        // If the log is held, it may be about to be truncated. Its older list is used. So is that of a topic that was
        // unknown at startup: its newest segments are in another directory.
        let is_current = partition.with(|log| !log.is_held()) == Some(true) && !partition.is_kept_aside();
        let now = if is_current { self.current_list(&partition) } else { None };
        // Without a list, another shard's of an earlier replica would count.
        let epoch = Some(partition.spec.borrow().leader_epoch);
        let list = now.or_else(older);
        if list.is_some() || self.is_reset(id) {
            partition.is_listed.set(true);
        }
        // While this shard knows nothing about the replica, another file may still have its list.
        let generation = if partition.is_listed.get() { self.generation.get() } else { 0 };
        Some((generation, list.unwrap_or_else(|| SegmentList { epoch, ..SegmentList::default() })))
    }

    /// See [`Self::try_write`]. The caller has the turn.
    async fn write_locked(&self) -> bool {
        if self.common.lifecycle.is_draining() || !self.common.lifecycle.is_running() {
            return false;
        }
        self.written.set(self.common.rt.now());
        let reset = self.reset.borrow().clone();
        // Nor may a load after a crash take the high watermark of an earlier replica for that of the new one.
        if !reset.is_empty() && !self.high_watermarks.write().await {
            return false;
        }
        let written = async {
            self.read_locked().await?;
            self.generation.set(self.generation.get().saturating_add(1));
            // While partitions are being assigned, any list may be one that this shard's file must keep.
            let in_files = self.in_files.borrow().as_ref().map(Unclaimed::contents);
            if let Some(in_files) = in_files {
                for id in walk(|last| in_files.best.after(last)) {
                    self.claim(id);
                    self.common.rt.yield_if_due().await;
                }
            }
            let mut lists = Encoder::with_capacity(self.common.partitions.len());
            // One walk through both, because partitions may be assigned during its pauses.
            let after = |last| self.common.partitions.after(last).into_iter().chain(self.after(last)).min();
            for id in walk(after) {
                if let Some((generation, list)) = self.list_to_write(id) {
                    lists.push(generation, id, &list);
                }
                self.common.rt.yield_if_due().await;
            }
            let bytes = lists.finish();
            let dir = self.dir();
            self.common.rt.create_dir_all(&dir).await.map_err(StoreError::io("write the segment lists"))?;
            self.common
                .rt
                .sync_dir(&self.common.options.data_dir)
                .await
                .map_err(StoreError::io("write the segment lists"))?;
            let path = dir.join(self.file_name());
            self.common
                .rt
                .write_large_file_atomic(&path, bytes.into())
                .await
                .map_err(StoreError::io("write the segment lists"))
        };
        match written.await {
            Ok(()) => {
                self.has_failed.set(false);
                // Some may have been reset once more in the meantime.
                self.reset.borrow_mut().retain(|id, number| reset.get(id).copied() != Some(*number));
            }
            Err(error) => {
                if let StoreError::Io { source, .. } = &error
                    && self.is_read.get()
                {
                    self.common.lifecycle.check_device(source);
                }
                // Only the first time: while a replica waits for it, the write is tried again every second.
                if !self.has_failed.replace(true) {
                    tracing::warn!(%error, "failed to write the segment list; the previous one remains in use");
                }
            }
        }
        !self.has_failed.get()
    }

    /// Reads the files of all shards, unless that has been done.
    pub(crate) async fn read_once(&self) -> Result<(), StoreError> {
        if !self.is_read.get() {
            let _turn = self.turn.acquire(1).await;
            self.read_locked().await?;
        }
        Ok(())
    }

    /// Returns the saved list of a partition that is not loaded.
    pub(crate) fn saved(&self, id: PartitionId) -> Option<SegmentList> {
        self.claim(id);
        self.lists.borrow().get(&id).cloned()
    }

    /// Returns the rewrite number of a partition that is loaded or loading.
    pub(crate) fn rewrite_of(&self, id: PartitionId) -> u64 {
        self.rewrites.borrow().get(&id).copied().unwrap_or(0)
    }

    /// Records the rewrite number that a partition's directory has.
    pub(crate) fn set_rewrite(&self, id: PartitionId, number: u64) {
        self.rewrites.borrow_mut().insert(id, number);
    }
}

/// Refuses a data directory with a corrupt list at startup. Its loads could not tell whether segments are missing.
pub(crate) async fn check_lists(rt: &Runtime, data_dir: &Path) -> Result<(), StoreError> {
    read_files(rt, &data_dir.join(DIRECTORY), async |_, _| {}).await
}

/// Calls `found` with the shard and the contents of each file, once it has passed its checksum.
async fn read_files(rt: &Runtime, dir: &Path, mut found: impl AsyncFnMut(u16, &[u8])) -> Result<(), StoreError> {
    let entries = match rt.list_dir(dir).await {
        Err(error) if error.kind == IoErrorKind::NotFound => Vec::new(),
        entries => entries.map_err(StoreError::io("list the segment lists"))?,
    };
    for entry in entries {
        // Ignores an unfinished file that a crash left behind.
        let Some(shard) = entry.name.strip_prefix("shard-").and_then(|n| n.parse().ok()) else { continue };
        let path = dir.join(&entry.name);
        let file = rt.read_file(&path).await.map_err(StoreError::io("read a segment list"))?;
        if decode(&file).is_none() {
            return Err(StoreError::Corrupt(format!(
                "{} is corrupt, so lost segments could go unnoticed. It has no records: check the disk, and remove the file",
                path.display()
            )));
        }
        found(shard, &file).await;
    }
    Ok(())
}

/// The lists in the files of all shards.
#[derive(Debug, Default)]
struct ListsInFiles {
    /// For each partition, the first list with the highest rank, and its generation.
    best: IdMap<(i64, SegmentList)>,
    /// Lists that had the same rank as an earlier one, with the shard of their file.
    ties: BTreeMap<(PartitionId, u16), (i64, SegmentList)>,
    /// The highest generation of all lists.
    generation: i64,
    /// Why a file could not be read.
    failure: Option<String>,
}

impl ListsInFiles {
    async fn read(rt: &Runtime, dir: &Path) -> Self {
        let mut found = Self::default();
        let add = async |shard: u16, file: &[u8]| {
            for (generation, id, list) in decode(file).into_iter().flatten() {
                found.add(id, shard, generation, list);
                rt.yield_if_due().await;
            }
        };
        let read = read_files(rt, dir, add).await;
        found.failure = read.err().map(|error| error.to_string());
        found
    }

    fn add(&mut self, id: PartitionId, shard: u16, generation: i64, list: SegmentList) {
        self.generation = self.generation.max(generation);
        match self.best.get(&id).map(|(of_best, best)| list.rank_in(generation).cmp(&best.rank_in(*of_best))) {
            None | Some(Ordering::Greater) => self.best.insert(id, (generation, list)),
            Some(Ordering::Equal) => drop(self.ties.insert((id, shard), (generation, list))),
            Some(Ordering::Less) => {}
        }
    }

    /// Returns the list that counts for a shard. Of two lists with the same rank, its own is newer.
    fn of(&self, id: PartitionId, shard: u16) -> Option<&SegmentList> {
        let (best, rank) = (self.best.get(&id)?, |(generation, list): &(i64, SegmentList)| list.rank_in(*generation));
        Some(&self.ties.get(&(id, shard)).filter(|own| rank(own) == rank(best)).unwrap_or(best).1)
    }
}

/// Removes the lists of all shards. Each partition is taken as it is found, until there are new ones.
pub(crate) async fn remove_lists(rt: &Runtime, data_dir: &Path) -> IoResult<()> {
    match rt.remove_dir_all(&data_dir.join(DIRECTORY)).await {
        Err(error) if error.kind == IoErrorKind::NotFound => Ok(()),
        removed => removed,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_highest_rank_counts_and_then_the_own_file() {
        let (id, mut files) = (PartitionId::default(), ListsInFiles::default());
        for (shard, end) in [(0, 5), (1, 5), (2, 9), (3, 9), (4, 7)] {
            files.add(id, shard, 0, SegmentList { end, rewrite: shard.into(), ..SegmentList::default() });
        }
        assert_eq!([0, 1, 2, 3, 4].map(|shard| files.of(id, shard).expect("listed").rewrite), [2, 2, 2, 3, 2]);
    }
}
