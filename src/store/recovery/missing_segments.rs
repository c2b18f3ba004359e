//! Compares the segments that a load finds with the [list](crate::checkpoints::segment_lists) of the partition.

use crate::file_names::REWRITTEN_FILE;
use crate::partition::Partition;
use crate::recovery::Loader;
use crate::types::StoreError;
use coreline_formats::log::partition_state::segment_list::Found;
use coreline_formats::log::rewrite_number::UNCHECKED_LEN;
use coreline_io::DirContents;

impl Loader {
    /// Refuses a partition whose directory is missing or lacks a listed segment. `start` is the log start offset,
    /// `bases` are the base offsets of the segments that were found. Returns the offset that the log must reach at
    /// least, for [`Self::check_end`].
    pub(super) async fn check_segments(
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
        let dir = self.storage.files.dir(partition);
        let rewrite = match contents {
            Some(contents) => self.storage.files.rewrite_number(&dir, contents).await?,
            None => 0,
        };
        if rewrite != 0 {
            self.storage.lists.set_rewrite(partition.id, rewrite);
        }
        let Some(list) = self.storage.lists.saved(partition.id) else { return Ok(None) };
        let lost = |what: String| {
            StoreError::Corrupt(format!(
                "{}: {what}. Restore the directory to its state at the last shutdown (its files may be in lost+found \
                 or in a backup); or stop the broker and remove {} to accept all partitions as they are",
                dir.display(),
                self.storage.lists.dir().display()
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

    /// Adds the checksum to the rewrite number that [`Self::check_segments`] has read, if an earlier release wrote it.
    pub(super) async fn protect_rewrite_number(&self, partition: &Partition, contents: &DirContents) {
        let number = self.storage.lists.rewrite_of(partition.id);
        let is_unchecked =
            contents.entries.iter().any(|file| file.len == UNCHECKED_LEN as u64 && file.name == REWRITTEN_FILE);
        if is_unchecked && number != 0 && !partition.is_kept_aside() {
            // On a full disk, the next load adds it.
            drop(self.storage.files.side_files(partition).write_rewrite_number(number).await);
        }
    }

    /// Refuses a partition whose log ends before `expected`.
    pub(super) fn check_end(&self, partition: &Partition, end: i64, expected: Option<i64>) -> Result<(), StoreError> {
        if let Some(expected) = expected.filter(|expected| *expected > end) {
            return Err(StoreError::Corrupt(format!(
                "{}: batches end at offset {end}, expected at least {expected}: the last segment is truncated or \
                 corrupt. Restore it from a backup; or stop the broker and remove {} to accept all partitions as they \
                 are",
                self.storage.files.dir(partition).display(),
                self.storage.lists.dir().display()
            )));
        }
        Ok(())
    }
}
