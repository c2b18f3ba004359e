//! Renames the directories of partitions that were deleted, or whose name another topic uses.
//!
//! ```text
//! orders-3.<random>-delete   the deletion is on record: the directory is removed
//! orders-3.<random>-stray    another topic has the name, and no deletion of the old topic is on record: the directory
//!                            stays until the operator decides (`coreline log stray`)
//! ```
//! A topic can be unknown without having been deleted: the metadata was damaged or restored, or the directory came back
//! from a backup. A deletion is on record if this process was told of it, or if the directory was already renamed for
//! it. After a crash between the two, and if the topic was deleted while this node was down, the directory is a stray,
//! as in Kafka.

use crate::LogStore;
use crate::partition::Partition;
use crate::segments::file_names::{
    CHECKPOINT_FILE, DELETED_FILE_SUFFIX, EPOCHS_FILE, LOG_START_FILE, METADATA_FILE, REWRITTEN_FILE, TXN_INDEXES_FILE,
};
use crate::types::{PartitionSpec, Role, StoreError};
use coreline_io::{DirEntry, IoErrorKind, IoResult, Runtime};
use coreline_pure::ids::{LeaderEpoch, PartitionId, TopicId};
use coreline_pure::log::compaction::Swap;
use coreline_pure::log::log_config::LogConfig;
use coreline_pure::log::partition_metadata;
use coreline_pure::log::segment::{FileKind, parse_file_name};
use coreline_pure::protocol::topic_name::{
    BROKER_ENTRIES, DAMAGED_SUFFIX, DELETED_SUFFIX, STRAY_SUFFIX, directory_aside, parse_directory,
};
use std::path::{Path, PathBuf};
use std::rc::Rc;
use std::sync::Arc;

/// The largest number of directories without a topic that a log message names.
const NAMED_MAX: usize = 5;

impl<R: Runtime> LogStore<R> {
    /// Records that these topics were deleted: if one of their directories has the name that a newer topic needs, it
    /// may be removed. Call this before the newer topic is assigned.
    pub fn topics_deleted(&self, topics: impl IntoIterator<Item = TopicId>) {
        let topics = topics.into_iter().inspect(|topic| {
            // Nobody may ever ask for the metrics, which also drop what is gone.
            self.counters.forget_topic(*topic);
            self.replicas.forget_topic(*topic);
        });
        self.directories.topics_deleted(topics);
    }

    /// Tells the store which partitions this node has according to the metadata, at the start. The store logs the
    /// directories of other partitions once.
    pub fn partitions_known(&self, is_known: impl Fn(&str, i32) -> bool + 'static) {
        self.directories.is_known.replace(Some(Box::new(is_known)));
        self.directories.known.notify_all();
    }

    /// Assigns partitions that have records in the journal, but that this node does not have according to the metadata.
    /// Their records go into directories named after the topic ID, so that they are not lost with the journal. Call
    /// this before [`LogStore::assignments_complete`].
    pub fn keep_unknown(&self, is_known: impl Fn(PartitionId) -> bool) {
        for id in self.contents.ids_with_records(|id| !is_known(id)) {
            let topic: Arc<str> = partition_metadata::encode_id(id.topic).into();
            tracing::warn!(
                topic_id = %topic,
                partition = id.index.0,
                "the journal has records of a partition that this node does not have according to the metadata: they \
                 are kept in the directory {topic}-{}",
                id.index
            );
            self.directories.kept_aside.borrow_mut().insert(id);
            self.states.is_elsewhere(id);
            self.contents.keep_last_run(id);
            // Retention must not remove them before an operator has decided what they are.
            let config = Arc::new(LogConfig { retention_ms: -1, ..LogConfig::default() });
            let (leader_epoch, role) = (LeaderEpoch(0), Role::Alone);
            self.assign(PartitionSpec { id, topic, leader_epoch, config, role, all_in_sync: true });
        }
    }

    /// Removes what [`LogStore::keep_unknown`] has kept of partitions of which this node gets a replica again. The
    /// replica has another directory, and fetches from its leader what it lacks. Call this before it is assigned, also
    /// if another shard gets it: that one cannot remove the old records from the journal of this shard.
    pub async fn remove_kept_aside(self: &Rc<Self>, is_known: impl Fn(PartitionId) -> bool) {
        let kept = self.directories.kept_aside.borrow().clone();
        for id in kept.into_iter().filter(|id| is_known(*id)) {
            self.directories.kept_aside.borrow_mut().remove(&id);
            if let Err(error) = self.delete_partition(id).await {
                tracing::warn!(partition = %id, %error, "old records of a partition that has come back stay on disk");
            }
        }
    }

    /// Logs those directories in `entries` that belong to no partition of this node. Waits until the metadata is known.
    pub(crate) async fn name_strays(&self, entries: Vec<DirEntry>) {
        let is_known = loop {
            let known = self.directories.known.notified();
            if let Some(is_known) = self.directories.is_known.take() {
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
            self.rt.yield_if_due().await;
        }
        if !found.is_empty() {
            tracing::warn!(
                directories = found.len(),
                "this node has no partition with these directories according to the metadata, they are left alone: \
                 {}{}; \
                 `coreline log stray list {}` names them all and says how to get their records back",
                found[..found.len().min(NAMED_MAX)].join(", "),
                if found.len() > NAMED_MAX { ", …" } else { "" },
                self.options.data_dir.display()
            );
        }
    }

    /// Renames a directory that has the name of `partition` but belongs to another topic, `found`.
    pub(crate) async fn set_aside(self: &Rc<Self>, partition: &Partition, found: TopicId) -> Result<(), StoreError> {
        let dir = self.dir(partition);
        let deleted = self.directories.was_deleted(found);
        let suffix = if deleted { DELETED_SUFFIX } else { STRAY_SUFFIX };
        let renamed = self.rename_away(partition, found, suffix).await?;
        self.forget_files(&dir);
        self.rt.sync_dir(&self.options.data_dir).await.map_err(StoreError::io("set a directory aside"))?;
        match renamed {
            Some(target) if deleted => self.remove_later(target),
            Some(target) => tracing::warn!(
                partition = %partition.dir_name(),
                topic_id = %partition_metadata::encode_id(found),
                "the directory is of another topic, and no deletion of that is on record: its records are kept in {}; \
                 `coreline log stray` gives them back, or remove that directory",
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
    ) -> Result<Option<PathBuf>, StoreError> {
        let dir = self.dir(partition);
        let _lock = self.directories.lock(partition.id.index.0).await;
        let found = match self.topic_of(&dir).await {
            Ok(found) => found,
            // `partition.metadata` is missing. It is written after the directory is created and before the first
            // segment: without a segment, another task is just creating the directory.
            Err(error) if error.kind == IoErrorKind::NotFound => {
                let entries = self.rt.list_dir(&dir).await.unwrap_or_default();
                if !entries.iter().any(|e| matches!(parse_file_name(&e.name), Some((_, FileKind::Log)))) {
                    return Ok(None);
                }
                None
            }
            // A damaged partition may have bad sectors here, too. Its directory is kept, so the topic need not be known.
            Err(error) if error.kind == IoErrorKind::Device && suffix == DAMAGED_SUFFIX => None,
            Err(error) => return Err(StoreError::io("read the topic's id")(error)),
        };
        if found.is_some_and(|found| found != topic) {
            return Ok(None);
        }
        let random = u128::from(self.rt.next_u64()) << 64 | u128::from(self.rt.next_u64());
        let target = directory_aside(&partition.spec.borrow().topic, partition.id.index.0, random, suffix);
        let target = self.options.data_dir.join(target);
        let renamed = match BROKER_ENTRIES.contains(&partition.dir_name().as_str()) {
            true => self.move_files(&dir, &target).await,
            false => self.rt.rename(&dir, &target).await,
        };
        match renamed {
            Ok(()) => {}
            Err(error) if error.kind == IoErrorKind::NotFound => return Ok(None),
            Err(error) => return Err(StoreError::io("rename a partition's directory")(error)),
        }
        // Since the check above, another shard may have set the directory aside and created one for a newer topic:
        // rename that one back.
        if found.is_some() && self.topic_of(&target).await.is_ok_and(|now| now != found) {
            self.rt.rename(&target, &dir).await.map_err(StoreError::io("give a directory its name back"))?;
            return Ok(None);
        }
        Ok(Some(target))
    }

    /// Returns the topic that a partition's directory belongs to, or `None` if its metadata file is damaged.
    async fn topic_of(&self, dir: &Path) -> IoResult<Option<TopicId>> {
        let text = self.rt.read_file(&dir.join(METADATA_FILE)).await?;
        Ok(std::str::from_utf8(&text).ok().and_then(partition_metadata::decode))
    }

    /// Moves only the partition's files out of a directory that the broker itself uses. Older versions allowed topics
    /// with the names of such directories.
    async fn move_files(&self, dir: &Path, target: &Path) -> IoResult<()> {
        self.rt.create_dir_all(target).await?;
        let mut names: Vec<String> = self.rt.list_dir(dir).await?.into_iter().map(|e| e.name).collect();
        names.retain(|name| is_partition_file(name));
        // Move the file with the topic ID last: until then, it shows that the remaining files belong to this topic.
        names.sort_by_key(|name| name == METADATA_FILE);
        for name in names {
            self.rt.rename(&dir.join(&name), &target.join(&name)).await?;
        }
        self.rt.sync_dir(target).await?;
        self.rt.sync_dir(dir).await
    }
}

fn is_partition_file(name: &str) -> bool {
    const SMALL: [&str; 7] =
        [METADATA_FILE, EPOCHS_FILE, LOG_START_FILE, CHECKPOINT_FILE, TXN_INDEXES_FILE, REWRITTEN_FILE, Swap::FILE];
    let segment = name.strip_suffix(DELETED_FILE_SUFFIX).or(name.strip_suffix(Swap::SUFFIX)).unwrap_or(name);
    SMALL.contains(&name) || parse_file_name(segment).is_some()
}
