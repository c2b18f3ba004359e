//! Finds segments that were lost before any [list](crate::checkpoints::segment_lists) had them.
//!
//! A segment ends where the next one begins. Only compaction leaves a hole between two, and an import or a restore. They record
//! it as [`KnownGaps`]. Every other deliberate gap is filled with empty batches. A log gets that file with its first sealed segment, so
//! one that has neither the file nor a list is from an import or a restore of an earlier release.
//!
//! ```text
//! listed  0 100        found  0 100 300    the batches of segment 100 end at offset 200: segment 200 is lost
//! ```
//! Neighbours in the list are not checked, so after a graceful shutdown this reads nothing.

use crate::file_names::CHECKPOINT_FILE;
use crate::partition::{Log, Partition};
use crate::recovery::Loader;
use crate::types::StoreError;
use coreline_formats::log::index::{OFFSET_ENTRY_LEN, OffsetEntry};
use coreline_formats::log::known_gaps::{GAPS_FILE, KnownGaps, are_neighbours};
use coreline_formats::log::segment::{FileKind, file_name};
use coreline_io::DirContents;
use std::rc::Rc;

impl Loader {
    /// Refuses a log with a hole after `start` that nothing explains.
    pub(super) async fn check_holes(
        &self,
        partition: &Rc<Partition>,
        log: &Log,
        contents: &DirContents,
        start: i64,
    ) -> Result<(), StoreError> {
        // A later load follows a truncation, and a failover waits for it.
        if partition.was_loaded.get() || partition.is_kept_aside() {
            return Ok(());
        }
        let dir = self.storage.files.dir(partition);
        let known = self.storage.files.known_gaps(&dir, contents).await?;
        let listed = self.storage.lists.saved(partition.id).unwrap_or_default();
        let rewrite = self.storage.lists.rewrite_of(partition.id);
        let is_accepted = known.is_none() && contents.has(GAPS_FILE);
        // Earlier releases have recorded the holes of compaction only in the lists.
        let is_recorded = known.as_ref().is_some_and(|known| known.rewrite == rewrite)
            || listed.rewrite == rewrite && !listed.bases.is_empty();
        let is_compacted = partition.spec.borrow().config.compacted || contents.has(CHECKPOINT_FILE);
        let is_foreign = !contents.has(GAPS_FILE) && listed.bases.is_empty();
        if is_accepted || (is_foreign || is_compacted && !is_recorded) && log.segments.len() > 1 {
            let bases = log.segments.iter().map(|segment| segment.base).collect();
            // On a full disk, the next load records them.
            drop(self.storage.files.side_files(partition).record_gaps(bases, Vec::new()).await);
            return Ok(());
        }
        let known = known.unwrap_or_else(KnownGaps::default);
        for (segment, next) in log.segments.iter().zip(log.segments.iter().skip(1)) {
            let is_known =
                are_neighbours(&listed.bases, segment.base, next.base) || known.explains(segment.base, next.base);
            if is_known || next.base <= start {
                continue;
            }
            let end = self.end_of_segment(partition, contents, segment.base, segment.size).await;
            if let Some(end) = end.filter(|end| *end < next.base) {
                return Err(StoreError::Corrupt(format!(
                    "{}: there are no segments with the offsets {end} to {}. Restore them from a backup; or, to accept \
                     the loss, stop the broker and make {} an empty file",
                    dir.display(),
                    next.base - 1,
                    dir.join(GAPS_FILE).display()
                )));
            }
        }
        Ok(())
    }

    /// Returns the offset after the last batch of a segment. Returns `None` if its end is corrupt, which its readers report.
    async fn end_of_segment(
        &self,
        partition: &Rc<Partition>,
        contents: &DirContents,
        base: i64,
        size: u64,
    ) -> Option<i64> {
        let indexed = self.last_indexed_position(partition, contents, base).await.filter(|position| *position < size);
        for from in indexed.into_iter().chain([0]) {
            let mut end = base;
            let scanned =
                self.storage.files.scan_segment(partition, base, from, |header, _, _| end = header.next_offset().0);
            if scanned.await.ok()? == size {
                return Some(end);
            }
        }
        None
    }

    async fn last_indexed_position(&self, partition: &Partition, contents: &DirContents, base: i64) -> Option<u64> {
        let name = file_name(base, FileKind::OffsetIndex);
        let at = contents.entries.iter().find(|file| file.name == name)?.len.checked_sub(OFFSET_ENTRY_LEN as u64)?;
        let index = self.storage.files.open(&self.storage.files.dir(partition).join(name)).await.ok()?;
        let entry = index.read_at(at, OFFSET_ENTRY_LEN).await.ok()?;
        OffsetEntry::last(&entry, base).map(|entry| u64::from(entry.position))
    }
}
