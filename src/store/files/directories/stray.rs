//! Renames the directories of partitions that were deleted, or whose name another topic uses.
//!
//! ```text
//! orders-3.<random>-delete   the deletion is on record: the directory is removed
//! orders-3.<random>-stray    another topic has the name, and no deletion of the old topic is on record: the directory
//!                            stays until the operator decides (`coreline log stray`)
//! ```
//! A topic can be unknown without having been deleted: the metadata was corrupt or restored, or the directory came back
//! from a backup. A deletion is on record if this process was told of it, or if the directory was already renamed for
//! it. After a crash between the two, and if the topic was deleted while this node was down, the directory is a stray,
//! as in Kafka.

use crate::checkpoints::states::Invalidated;
use crate::file_names::{
    CHECKPOINT_FILE, DELETED_FILE_SUFFIX, EPOCHS_FILE, LOG_START_FILE, METADATA_FILE, REWRITTEN_FILE, TXN_INDEXES_FILE,
};
use crate::files::PartitionPath;
use crate::files::directories::Directories;
use crate::partition::Partition;
use crate::types::StoreError;
use coreline_formats::cold::Order;
use coreline_formats::ids::{PartitionId, TopicId};
use coreline_formats::log::compaction::Swap;
use coreline_formats::log::known_gaps::GAPS_FILE;
use coreline_formats::log::partition_metadata;
use coreline_formats::log::segment::{FileKind, parse_file_name};
use coreline_formats::protocol::topic_name::{
    BROKER_ENTRIES, DAMAGED_SUFFIX, DELETED_SUFFIX, OUTDATED_SUFFIX, STRAY_SUFFIX, directory_aside, parse_directory,
    parse_directory_aside,
};
use coreline_io::{DirEntry, IoErrorKind, IoResult};
use std::path::{Path, PathBuf};
use std::rc::Rc;

/// The largest number of directories without a topic that a log message names.
const NAMED_MAX: usize = 5;

impl Directories {
    /// Logs those directories in `entries` that belong to no partition of this node. Waits until the metadata is known.
    pub(super) async fn log_strays(&self, entries: Vec<DirEntry>) {
        let is_known = loop {
            let known = self.known.notified();
            if let Some(is_known) = self.is_known.take() {
                break is_known;
            }
            known.await;
        };
        let is_stray = |name: &str| {
            !BROKER_ENTRIES.contains(&name)
                && parse_directory(name).is_some_and(|(topic, index)| !is_known(topic, index))
        };
        let mut found: Vec<&str> = Vec::new();
        for entry in &entries {
            if is_stray(&entry.name) {
                found.push(&entry.name);
            }
            self.common.rt.yield_if_due().await;
        }
        if !found.is_empty() {
            tracing::warn!(
                directories = found.len(),
                "ignoring stray directories of partitions that are not assigned to this node: {}{}; `coreline log \
                 stray list {}` lists them all, and says what becomes of them",
                found[..found.len().min(NAMED_MAX)].join(", "),
                if found.len() > NAMED_MAX { ", …" } else { "" },
                self.common.options.data_dir.display()
            );
        }
    }

    /// Returns true if a stray directory has what the journal had of an earlier replica of a partition. That explains why the
    /// directory which that replica has left is no whole log.
    pub(crate) async fn has_records_of_earlier_replica(&self, id: PartitionId) -> bool {
        let topic = partition_metadata::encode_id(id.topic);
        let entries = self.common.rt.list_dir(&self.common.options.data_dir).await.unwrap_or_default();
        entries.iter().any(|entry| parse_directory_aside(&entry.name, STRAY_SUFFIX) == Some((&topic, id.index.0)))
    }

    /// Renames a directory that has the name of `partition` but belongs to another topic, `found`.
    pub(crate) async fn set_aside(
        self: &Rc<Self>,
        partition: &Partition,
        found: TopicId,
        invalidated: &Invalidated,
    ) -> Result<(), StoreError> {
        let dir = self.files.dir(partition);
        let deleted = self.was_deleted(found);
        let suffix = if deleted { DELETED_SUFFIX } else { STRAY_SUFFIX };
        let renamed = self.rename_away(partition, found, suffix, invalidated).await?;
        self.files.forget_dir(&dir);
        self.common
            .rt
            .sync_dir(&self.common.options.data_dir)
            .await
            .map_err(StoreError::io("set a directory aside"))?;
        match renamed {
            Some(target) if deleted => self.remove_later(target),
            Some(target) => tracing::warn!(
                partition = %partition.dir_name(),
                topic_id = %partition_metadata::encode_id(found),
                "the directory belongs to a different topic ID, and no deletion of that topic is recorded; its \
                 records were moved to {}. Restore them with `coreline log stray`, or remove that directory",
                target.display()
            ),
            None => {}
        }
        Ok(())
    }

    /// Renames a partition's directory if it belongs to `topic`: meanwhile it may belong to a newer topic. Returns the
    /// new path, or `None` if there is nothing to rename.
    pub(crate) async fn rename_away(
        &self,
        partition: &Partition,
        topic: TopicId,
        suffix: &str,
        invalidated: &Invalidated,
    ) -> Result<Option<PathBuf>, StoreError> {
        invalidated.assert_covers(partition.id);
        let PartitionPath(dir) = self.files.dir(partition);
        let _lock = self.lock(partition.id.index.0).await;
        let found = match self.topic_of(&dir).await {
            Ok(found) => found,
            // `partition.metadata` is missing. It is written after the directory is created and before the first
            // segment: without a segment, another task is just creating the directory.
            Err(error) if error.kind == IoErrorKind::NotFound => {
                let entries = self.common.rt.list_dir(&dir).await.unwrap_or_default();
                if !entries.iter().any(|e| matches!(parse_file_name(&e.name), Some((_, FileKind::Log)))) {
                    return Ok(None);
                }
                None
            }
            // A corrupt partition may have bad sectors here, too. Its directory is kept, so the topic need not be
            // known.
            Err(error) if error.kind == IoErrorKind::Device && [DAMAGED_SUFFIX, OUTDATED_SUFFIX].contains(&suffix) => {
                None
            }
            Err(error) => return Err(StoreError::io("read the topic's id")(error)),
        };
        if found.is_some_and(|found| found != topic) {
            return Ok(None);
        }
        let random = u128::from(self.common.rt.next_u64()) << 64 | u128::from(self.common.rt.next_u64());
        let target = directory_aside(&partition.spec.borrow().topic, partition.id.index.0, random, suffix);
        let target = self.common.options.data_dir.join(target);
        let renamed = match BROKER_ENTRIES.contains(&partition.dir_name().as_str()) {
            true => self.move_files(&dir, &target).await,
            false => self.common.rt.rename(&dir, &target).await,
        };
        match renamed {
            Ok(()) => {}
            Err(error) if error.kind == IoErrorKind::NotFound => return Ok(None),
            Err(error) => {
                self.common.lifecycle.check_device(&error);
                return Err(StoreError::io("rename a partition's directory")(error));
            }
        }
        // Since the check above, another shard may have set the directory aside and created one for a newer topic:
        // rename that one back.
        if found.is_some() && self.topic_of(&target).await.is_ok_and(|now| now != found) {
            self.common.rt.rename(&target, &dir).await.map_err(StoreError::io("give a directory its name back"))?;
            return Ok(None);
        }
        Ok(Some(target))
    }

    /// Returns the topic that a partition's directory belongs to, or `None` if its metadata file is corrupt.
    pub(crate) async fn topic_of(&self, dir: &Path) -> IoResult<Option<TopicId>> {
        let text = self.common.rt.read_file(&dir.join(METADATA_FILE)).await?;
        Ok(std::str::from_utf8(&text).ok().and_then(partition_metadata::decode))
    }

    /// Moves only the partition's files out of a directory that the broker itself uses. Older versions allowed topics
    /// with the names of such directories.
    async fn move_files(&self, dir: &Path, target: &Path) -> IoResult<()> {
        self.common.rt.create_dir_all(target).await?;
        let mut names: Vec<String> = self.common.rt.list_dir(dir).await?.into_iter().map(|e| e.name).collect();
        names.retain(|name| is_partition_file(name));
        // Move the file with the topic ID last: until then, it shows that the remaining files belong to this topic.
        names.order_by_key(|name| name == METADATA_FILE);
        for name in names {
            self.common.rt.rename(&dir.join(&name), &target.join(&name)).await?;
        }
        self.common.rt.sync_dir(target).await?;
        self.common.rt.sync_dir(dir).await
    }
}

fn is_partition_file(name: &str) -> bool {
    const SMALL: [&str; 8] = [
        METADATA_FILE,
        EPOCHS_FILE,
        LOG_START_FILE,
        CHECKPOINT_FILE,
        TXN_INDEXES_FILE,
        REWRITTEN_FILE,
        GAPS_FILE,
        Swap::FILE,
    ];
    let segment = name.strip_suffix(DELETED_FILE_SUFFIX).or(name.strip_suffix(Swap::SUFFIX)).unwrap_or(name);
    SMALL.contains(&name) || parse_file_name(segment).is_some()
}
