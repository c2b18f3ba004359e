//! Reads and writes the [`CleanerCheckpoint`] of a partition. A loaded log keeps it in memory once it is read.

use crate::file_names::CHECKPOINT_FILE;
use crate::files::PartitionFiles;
use crate::partition::{Log, Partition};
use coreline_formats::log::checked_lines::has_checksum;
use coreline_formats::log::compaction::CleanerCheckpoint;
use coreline_io::{DirContents, IoError, IoErrorKind, IoResult};

impl PartitionFiles {
    /// Returns the checkpoint, which has zeros if the log has never been compacted.
    pub(crate) async fn cleaner_checkpoint(&self, partition: &Partition) -> IoResult<CleanerCheckpoint> {
        let state = partition.with(|log| (log.segments.generation(), log.cleaner_checkpoint.as_deref().copied()));
        if let Some((_, Some(known))) = state {
            return Ok(known);
        }
        // In a box: otherwise the future of each read for a follower would have space for it.
        let found = match Box::pin(self.read(&self.dir(partition).join(CHECKPOINT_FILE))).await {
            Ok(file) => CleanerCheckpoint::decode(&file).map_or_else(|| in_place_of_corrupt(partition), Ok)?,
            Err(error) if error.kind == IoErrorKind::NotFound => CleanerCheckpoint::default(),
            Err(error) => return Err(error),
        };
        let newer = partition.with(|log| {
            // If the log was truncated meanwhile, the file belongs to what it had before. A cleaning may have ended, too.
            if state.is_some_and(|(generation, _)| generation == log.segments.generation()) {
                log.cleaner_checkpoint.get_or_insert_with(|| Box::new(found));
            }
            log.cleaner_checkpoint.as_deref().copied()
        });
        Ok(newer.flatten().unwrap_or(found))
    }

    /// Adds the checksum to the file of an earlier release, and replaces a lost file. `log` is being loaded from `contents`.
    pub(crate) async fn repair_cleaner_checkpoint(&self, partition: &Partition, log: &mut Log, contents: &DirContents) {
        let dir = self.dir(partition);
        let repaired = if contents.has(CHECKPOINT_FILE) {
            let file = self.small_file(&dir, CHECKPOINT_FILE, contents).await.unwrap_or_default();
            CleanerCheckpoint::decode(&file).filter(|_| !has_checksum(&String::from_utf8_lossy(&file)))
        } else {
            // The file is written before a swap is recorded. A truncation may remove it, but changes the rewrite number.
            let known = self.known_gaps(&dir, contents).await.ok().flatten();
            let rewrite = self.lists.rewrite_of(partition.id);
            known.filter(|known| !known.joined.is_empty() && known.rewrite == rewrite).map(|_| {
                tracing::warn!(partition = %partition.dir_name(), "{CHECKPOINT_FILE} is missing; the whole log counts as dirty");
                CleanerCheckpoint { compacted_end: 0, removed_end: log.segments.active().base }
            })
        };
        if let Some(repaired) = repaired {
            log.cleaner_checkpoint = Some(Box::new(repaired));
            if let Err(error) = self.write_cleaner_checkpoint(partition, repaired).await {
                // On a full disk, the next load writes it.
                self.common.lifecycle.check_device(&error);
            }
        }
    }

    /// Replaces the checkpoint durably. The caller holds the segments lock, and the partition has a directory.
    pub(crate) async fn write_cleaner_checkpoint(&self, partition: &Partition, new: CleanerCheckpoint) -> IoResult<()> {
        let text = new.encode(&partition.spec.borrow().topic, partition.id.index.0);
        self.side_files(partition).write_atomic(&self.dir(partition).join(CHECKPOINT_FILE), text.as_bytes()).await?;
        partition.with(|log| log.cleaner_checkpoint = Some(Box::new(new)));
        Ok(())
    }
}

/// Returns a checkpoint that is safe whatever the file had: all is compacted again, and any sealed segment may lack tombstones.
fn in_place_of_corrupt(partition: &Partition) -> IoResult<CleanerCheckpoint> {
    let unloaded = || IoError::new("read the cleaner's checkpoint", std::io::Error::other("it is corrupt"));
    let removed_end = partition.with(|log| log.segments.active().base).ok_or_else(unloaded)?;
    tracing::warn!(partition = %partition.dir_name(), "{CHECKPOINT_FILE} is corrupt; the whole log counts as dirty");
    Ok(CleanerCheckpoint { compacted_end: 0, removed_end })
}
