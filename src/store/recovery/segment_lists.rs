//! Writes and checks lists of each partition's segments, which are stored outside the partitions' directories. If a
//! load finds fewer segments, it refuses the partition instead of serving a log with a gap. For the format, and why an
//! old list stays valid, see [`coreline_pure::log::partition_state::segment_list`].
//!
//! Each shard writes a file with the lists of all its partitions when the store is closed, and every few minutes while
//! it is in use. Each shard reads the files of all shards at its first load that reads a directory, because its
//! partitions may have been on another shard. A partition that was not loaded keeps its old list. A partition without a
//! list is accepted as it is.
//!
//! A replica may leave the node and come back on another shard, while the file of the first one still has its old list.
//! So a shard that gets a replica from other brokers first writes an empty list of it into its own file. On any shard,
//! that one counts then, because it has a higher leader epoch.

use super::listed_segments::SegmentLists;
use crate::LogStore;
use crate::partition::Partition;
use crate::segments::file_names::REWRITTEN_FILE;
use crate::types::StoreError;
use coreline_io::{DirContents, IoErrorKind, IoResult, Runtime};
use coreline_pure::id_map::walk;
use coreline_pure::ids::PartitionId;
use coreline_pure::log::partition_state::segment_list::{Encoder, Found, SegmentList, decode};
use std::path::{Path, PathBuf};
use std::time::Duration;

const DIRECTORY: &str = "segment-lists";
/// The least time between two writes, while partitions are in use.
const WRITTEN_EVERY: Duration = Duration::from_secs(300);

/// Removes the lists of all shards. Each partition is taken as it is found, until there are new ones.
pub(super) async fn remove_lists<R: Runtime>(rt: &R, data_dir: &Path) -> IoResult<()> {
    match rt.remove_dir_all(&data_dir.join(DIRECTORY)).await {
        Err(error) if error.kind == IoErrorKind::NotFound => Ok(()),
        removed => removed,
    }
}

impl<R: Runtime> LogStore<R> {
    fn lists(&self) -> &SegmentLists {
        &self.states.lists
    }

    fn lists_dir(&self) -> PathBuf {
        self.options.data_dir.join(DIRECTORY)
    }

    /// Returns the name of this shard's file.
    fn list_name(&self) -> String {
        format!("shard-{:04}", self.options.shard)
    }

    /// Notes that this node gets a replica of a partition that other brokers have had until now. If it was here before,
    /// on any shard, its old segments are not expected. Removes the records that the journal had of it if it could not be
    /// loaded: its directory may be gone since, and the log would begin with them. Nor does a high watermark count that a
    /// checkpoint still has of it. Call this before the partition is assigned.
    pub async fn begins_anew(&self, id: PartitionId) {
        // A partition that another shard has handed over brings its files along.
        if !self.partitions.is_arriving(id) {
            self.forget_refused(id).await;
            // Nothing may wait between this and the assignment: a write of the lists would pass over the partition, and
            // count as done for it.
            self.lists().forget(id);
            self.replicas.keep(id, 0);
            self.replicas.note_change();
        }
    }

    /// Reads the lists of this shard's partitions, once. Ignores files that it cannot read: their partitions are
    /// accepted as they are.
    async fn read_segment_lists(&self) {
        if self.lists().is_read.get() {
            return;
        }
        let dir = self.lists_dir();
        let mut entries = self.rt.list_dir(&dir).await.unwrap_or_else(|error| {
            if error.kind != IoErrorKind::NotFound {
                tracing::warn!(%error, "partitions are not checked for missing segments");
            }
            Vec::new()
        });
        // This shard's file comes first: of two lists with the same rank, its own is newer.
        let own = self.list_name();
        entries.sort_by_key(|entry| entry.name != own);
        // Ignores an unfinished file that a crash left behind.
        let is_list = |name: &str| name.strip_prefix("shard-").is_some_and(|n| n.bytes().all(|b| b.is_ascii_digit()));
        for entry in entries.iter().filter(|e| is_list(&e.name)) {
            let path = dir.join(&entry.name);
            let file = self.rt.read_file(&path).await;
            let Some(lists) = file.as_ref().ok().and_then(|file| decode(file)) else {
                let why = file.err().map_or_else(|| "its checksum is wrong".to_owned(), |error| error.to_string());
                tracing::warn!(path = %path.display(), why, "the partitions in this list are not checked for missing segments");
                continue;
            };
            for (id, list) in lists {
                // The first partitions are loaded while others are still being assigned.
                let is_needed = self.partitions.contains(id) || !self.lists().is_complete.get();
                if is_needed && !self.lists().has_begun(id) {
                    self.lists().add(id, list);
                }
                self.rt.yield_if_due().await;
            }
        }
        for id in self.partitions.ids() {
            // A log in memory is newer than its list.
            if self.partitions.get(id).is_some_and(|partition| partition.is_ready()) {
                self.lists().keep_rewrite(id);
                self.lists().is_loaded(id);
            }
            self.rt.yield_if_due().await;
        }
        self.lists().is_read.set(true);
    }

    /// Refuses a partition whose directory is missing or lacks a listed segment. `start` is the log start offset,
    /// `bases` are the base offsets of the segments that were found. Returns the offset that the log must reach at
    /// least, for [`Self::check_end`].
    pub(crate) async fn check_segments(
        &self,
        partition: &Partition,
        contents: Option<&DirContents>,
        start: i64,
        bases: &[i64],
    ) -> Result<Option<i64>, StoreError> {
        // The records of an unknown topic are kept in another directory than the one that the lists describe.
        if partition.is_kept_aside() {
            return Ok(None);
        }
        if !self.lists().is_read.get() {
            let _turn = self.lists().turn.acquire(1).await;
            self.read_segment_lists().await;
        }
        let dir = self.dir(partition);
        let rewrite = match contents {
            Some(contents) if contents.entries.iter().any(|e| e.name == REWRITTEN_FILE) => {
                let text = self.small_file(&dir, REWRITTEN_FILE, contents).await;
                let text = text.map_err(StoreError::io("read the rewrite number"))?;
                // A damaged file counts as a number that no list has.
                let number = std::str::from_utf8(&text).ok().and_then(|t| u64::from_str_radix(t.trim(), 16).ok());
                let number = number.unwrap_or(u64::MAX);
                self.lists().rewrites.borrow_mut().insert(partition.id, number);
                number
            }
            _ => 0,
        };
        let lists = self.lists().lists.borrow();
        let Some(list) = lists.get(&partition.id) else { return Ok(None) };
        let lost = |what: String| {
            StoreError::Corrupt(format!(
                "{}: {what}. Put the directory back as it was when the broker stopped last (its files may be in lost+found, or in a \
                 backup); or stop the broker and remove {}, and every partition is taken as it is found",
                dir.display(),
                self.lists_dir().display()
            ))
        };
        if contents.is_none() && list.end > 0 {
            return Err(lost(format!("the directory is missing, it had records up to offset {}", list.end - 1)));
        }
        if let Some(base) = list.missing(Found { start, rewrite, bases }) {
            return Err(lost(format!("the segment that begins at offset {base} is missing")));
        }
        Ok(list.end_at_least(start, rewrite))
    }

    /// Refuses a partition whose log ends before `expected`.
    pub(crate) fn check_end(&self, partition: &Partition, end: i64, expected: Option<i64>) -> Result<(), StoreError> {
        if let Some(expected) = expected.filter(|expected| *expected > end) {
            return Err(StoreError::Corrupt(format!(
                "{}: batches end at offset {end}, expected at least {expected}: the last segment was cut or is damaged. Put it back \
                 from a backup; or stop the broker and remove {}, and every partition is taken as it is found",
                self.dir(partition).display(),
                self.lists_dir().display()
            )));
        }
        Ok(())
    }

    /// Gives the directory a new rewrite number. Must be called before segments are joined or truncated: of older
    /// lists, only the first segment can be checked afterwards.
    pub(crate) async fn segments_are_rewritten(&self, partition: &Partition) -> IoResult<()> {
        let number = self.rt.next_u64().clamp(1, u64::MAX - 1);
        let path = self.dir(partition).join(REWRITTEN_FILE);
        self.rt.write_file_atomic(&path, format!("{number:016x}\n").as_bytes()).await?;
        self.lists().rewrites.borrow_mut().insert(partition.id, number);
        Ok(())
    }

    /// Returns the list of a partition's segments, if it is loaded and has any.
    pub(crate) fn current_list(&self, partition: &Partition) -> Option<SegmentList> {
        let rewrite = self.lists().rewrites.borrow().get(&partition.id).copied().unwrap_or(0);
        let epoch = partition.spec.borrow().leader_epoch;
        partition.with(|log| log.segment_list(epoch, rewrite))?
    }

    /// Adds the list of a partition that came from another shard.
    pub(crate) fn list_came(&self, id: PartitionId, list: Option<SegmentList>) {
        if let Some(list) = list {
            self.lists().lists.borrow_mut().insert(id, list);
        }
    }

    /// Writes the lists if the last write is long enough ago.
    pub(crate) async fn write_segment_lists_sometimes(&self) {
        if self.rt.now().since(self.lists().written.get()) >= WRITTEN_EVERY {
            self.write_segment_lists().await;
        }
    }

    /// Writes the lists of all partitions of this shard. An error is only logged, because the previous file stays
    /// valid.
    pub(crate) async fn write_segment_lists(&self) {
        let _turn = self.lists().turn.acquire(1).await;
        self.write_lists().await;
    }

    /// Writes the lists after segments were cut: the old list may end later than the log ever will. Once retention has
    /// deleted all segments, a load would miss the rest. One write is enough for all partitions that were cut together.
    pub(crate) async fn write_lists_after_cut(&self) {
        self.write_lists_together(|| true).await;
    }

    /// Writes the lists if a partition has begun anew, and this shard's file does not say so yet. One write is enough
    /// for all partitions that came together. Returns false if it failed: a full disk has no room for it, although the
    /// journal may still have some for records.
    pub(crate) async fn write_if_anew(&self, id: PartitionId) -> bool {
        if self.lists().has_begun(id) {
            self.write_lists_together(|| self.lists().has_begun(id)).await;
        }
        !self.lists().has_begun(id)
    }

    /// Waits for the turn, and writes the lists if that `is_needed` still. A write that began after the call was for this
    /// caller, too. If it has failed, there is still no room.
    async fn write_lists_together(&self, is_needed: impl Fn() -> bool) {
        let asked = self.rt.now();
        let _turn = self.lists().turn.acquire(1).await;
        if is_needed() && self.lists().written.get() <= asked {
            self.write_lists().await;
        }
    }

    /// Returns what the file is to say about a partition.
    fn list_to_write(&self, id: PartitionId) -> Option<SegmentList> {
        let older = || self.lists().lists.borrow().get(&id).cloned();
        let Some(partition) = self.resident(id) else {
            // Partitions that are not assigned yet keep their lists.
            return older().filter(|_| !self.lists().is_complete.get());
        };
        // If the log is held, it may be about to be truncated. Its older list is used. So is that of a topic that was
        // unknown at the start: its newest segments are in another directory.
        let is_current = partition.with(|log| !log.is_held()) == Some(true) && !partition.is_kept_aside();
        let now = if is_current { self.current_list(&partition) } else { None };
        // Without a list, another shard's of an earlier replica would count.
        let epoch = Some(partition.spec.borrow().leader_epoch);
        Some(now.or_else(older).unwrap_or_else(|| SegmentList { epoch, ..SegmentList::default() }))
    }

    /// See [`Self::write_segment_lists`]. The caller has the turn.
    async fn write_lists(&self) {
        if self.lists().is_partial.get() || !self.lifecycle.is_running() {
            return;
        }
        self.lists().written.set(self.rt.now());
        let begun = self.lists().begun.borrow().clone();
        // Nor may a load after a crash take the high watermark of an earlier replica for that of the new one.
        if !begun.is_empty() && !self.write_high_watermarks().await {
            return;
        }
        let written = async {
            self.read_segment_lists().await;
            let mut lists = Encoder::with_capacity(self.partitions.len());
            // One walk through both, because partitions may be assigned during its pauses.
            let after = |last| self.partitions.after(last).into_iter().chain(self.lists().after(last)).min();
            for id in walk(after) {
                if let Some(list) = self.list_to_write(id) {
                    lists.push(id, &list);
                }
                self.rt.yield_if_due().await;
            }
            let bytes = lists.finish();
            let dir = self.lists_dir();
            self.rt.create_dir_all(&dir).await.map_err(StoreError::io("write the segment lists"))?;
            self.rt.sync_dir(&self.options.data_dir).await.map_err(StoreError::io("write the segment lists"))?;
            let path = dir.join(self.list_name());
            self.rt
                .write_large_file_atomic(&path, bytes.into())
                .await
                .map_err(StoreError::io("write the segment lists"))
        };
        match written.await {
            Ok(()) => {
                self.lists().has_failed.set(false);
                // Some may have begun anew once more in the meantime.
                self.lists().begun.borrow_mut().retain(|id, number| begun.get(id).copied() != Some(*number));
            }
            Err(error) => {
                // Only the first time: while a replica waits for it, the write is tried again every second.
                if !self.lists().has_failed.replace(true) {
                    tracing::warn!(%error, "the list of segments could not be written: the older one stays");
                }
            }
        }
    }
}
