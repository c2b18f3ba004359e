//! Compares the segments that a load finds with the [list](crate::checkpoints::segment_lists) of the partition.

use crate::file_names::REWRITTEN_FILE;
use crate::partition::Partition;
use crate::recovery::Loader;
use crate::types::StoreError;
use coreline_formats::log::partition_state::segment_list::Found;
use coreline_io::{DirContents, Runtime};

impl<R: Runtime> Loader<R> {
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
        self.lists.read_once().await;
        let dir = self.files.dir(partition);
        let rewrite = match contents {
            Some(contents) if contents.entries.iter().any(|e| e.name == REWRITTEN_FILE) => {
                let text = self.files.small_file(&dir, REWRITTEN_FILE, contents).await;
                let text = text.map_err(StoreError::io("read the rewrite number"))?;
                // A corrupt file counts as a number that no list has.
                let number = std::str::from_utf8(&text).ok().and_then(|t| u64::from_str_radix(t.trim(), 16).ok());
                let number = number.unwrap_or(u64::MAX);
                self.lists.set_rewrite(partition.id, number);
                number
            }
            _ => 0,
        };
        let Some(list) = self.lists.saved(partition.id) else { return Ok(None) };
        let lost = |what: String| {
            StoreError::Corrupt(format!(
                "{}: {what}. Restore the directory to its state at the last shutdown (its files may be in lost+found \
                 or in a backup); or stop the broker and remove {} to accept all partitions as they are",
                dir.display(),
                self.lists.dir().display()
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
    pub(super) fn check_end(&self, partition: &Partition, end: i64, expected: Option<i64>) -> Result<(), StoreError> {
        if let Some(expected) = expected.filter(|expected| *expected > end) {
            return Err(StoreError::Corrupt(format!(
                "{}: batches end at offset {end}, expected at least {expected}: the last segment is truncated or \
                 corrupt. Restore it from a backup; or stop the broker and remove {} to accept all partitions as they \
                 are",
                self.files.dir(partition).display(),
                self.lists.dir().display()
            )));
        }
        Ok(())
    }
}
