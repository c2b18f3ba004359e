//! Directories that leave their place: the queue of directories to remove, deleted topics, and locks for renames.

mod space_for_kept_files;
mod stray;

use crate::checkpoints::states::Invalidated;
use crate::common::Common;
use crate::disk_reserve::Reserve;
use crate::files::PartitionFiles;
use crate::files::shrinking::{shrink, step_bytes};
use crate::partition::Partition;
use crate::types::StoreError;
use coreline_formats::ids::{PartitionId, TopicId};
use coreline_formats::protocol::topic_name::{DELETED_SUFFIX, STRAY_SUFFIX, parse_directory_aside};
use coreline_io::TaskGroup;
use coreline_io::sync::{Notify, Permit, Semaphore};
use std::cell::{Cell, RefCell};
use std::collections::{BTreeSet, VecDeque};
use std::path::PathBuf;
use std::rc::Rc;

/// The largest number of deleted topics that are remembered. Directories of older ones are set aside instead of
/// removed.
const DELETED_MAX: usize = 1 << 16;
/// The largest number of concurrent directory renames. Only partitions with different indexes are renamed concurrently.
const RENAMES_MAX: usize = 64;

/// Returns true if a topic of this name has a partition with this index, and the partition is on this node.
pub(crate) type IsKnown = Box<dyn Fn(&str, i32) -> bool>;

/// Renames and removes the directories of partitions, and tracks the topics that they belonged to.
pub(crate) struct Directories {
    common: Rc<Common>,
    reserve: Rc<Reserve>,
    files: Rc<PartitionFiles>,
    waiting: RefCell<VecDeque<PathBuf>>,
    /// A task that removes the `waiting` directories is running.
    is_removing: Cell<bool>,
    /// Topics that were deleted since the process started, newest last.
    deleted: RefCell<VecDeque<TopicId>>,
    /// Tells which partitions this node has. Set once the metadata is known.
    is_known: RefCell<Option<IsKnown>>,
    known: Notify,
    /// Partitions of which this shard keeps records though the node does not have them.
    kept_aside: RefCell<BTreeSet<PartitionId>>,
    /// Locks that serialise directory renames, by partition index.
    renames: Vec<Rc<Semaphore>>,
}

impl Directories {
    pub(crate) fn new(common: &Rc<Common>, reserve: &Rc<Reserve>, files: &Rc<PartitionFiles>) -> Rc<Self> {
        Rc::new(Self {
            common: Rc::clone(common),
            reserve: Rc::clone(reserve),
            files: Rc::clone(files),
            waiting: RefCell::default(),
            is_removing: Cell::default(),
            deleted: RefCell::default(),
            is_known: RefCell::default(),
            known: Notify::default(),
            kept_aside: RefCell::default(),
            renames: (0..RENAMES_MAX).map(|_| Semaphore::new(1)).collect(),
        })
    }

    /// Adds a directory to the removal queue. Returns true if no task works on the queue yet.
    fn enqueue(&self, dir: PathBuf) -> bool {
        self.waiting.borrow_mut().push_back(dir);
        !self.is_removing.replace(true)
    }

    /// Returns the next directory to remove. If there is none, the removal task must end.
    fn next(&self) -> Option<PathBuf> {
        let next = self.waiting.borrow_mut().pop_front();
        self.is_removing.set(next.is_some());
        next
    }

    pub(crate) fn topics_deleted(&self, topics: impl IntoIterator<Item = TopicId>) {
        let mut deleted = self.deleted.borrow_mut();
        deleted.extend(topics);
        let surplus = deleted.len().saturating_sub(DELETED_MAX);
        deleted.drain(..surplus);
    }

    fn was_deleted(&self, topic: TopicId) -> bool {
        self.deleted.borrow().contains(&topic)
    }

    /// Locks directory renames for this partition index: no other task of this shard renames such a directory
    /// meanwhile.
    async fn lock(&self, partition: i32) -> Permit {
        self.renames[partition.unsigned_abs() as usize % self.renames.len()].acquire(1).await
    }

    /// Renames the directory of a deleted partition, and removes it in the background, unless the partition keeps it.
    /// Records that were kept aside then become a stray directory: those of a later replica may need their place.
    pub(crate) async fn remove_dir_of(
        self: &Rc<Self>,
        partition: &Partition,
        invalidated: &Invalidated,
    ) -> Result<(), StoreError> {
        let is_kept = partition.keeps_directory.get();
        if is_kept && !partition.is_kept_aside() {
            return Ok(());
        }
        let suffix = if is_kept { STRAY_SUFFIX } else { DELETED_SUFFIX };
        let dir = self.files.dir(partition);
        let mut renamed = self.rename_away(partition, partition.id.topic, suffix, invalidated).await;
        if renamed.as_ref().is_err_and(StoreError::is_full) {
            // The new name is longer, and may need another block of the data directory. If the reserve was spent already, some
            // of it may be left.
            let _alone = self.reserve.use_alone().await;
            self.reserve.spend_and_renew(&self.common.rt, &self.common.lifecycle).await;
            renamed = self.rename_away(partition, partition.id.topic, suffix, invalidated).await;
        }
        // Reads in progress may have opened a file in the meantime.
        self.files.forget_dir(&dir);
        let Some(target) = renamed? else { return Ok(()) };
        self.files.sync_names().await?;
        if is_kept {
            tracing::warn!(
                partition = %partition.id,
                "the partition was assigned to this node again; the journal records of its earlier replica were moved \
                 to {}. Remove that directory if the partition lacks no records",
                target.display()
            );
        } else {
            self.remove_later(target);
        }
        Ok(())
    }

    /// Removes a directory in the background, one directory at a time. The file-system calls of a shard run one after
    /// the other on one thread: thousands of queued removals would delay all others.
    fn remove_later(self: &Rc<Self>, dir: PathBuf) {
        if !self.enqueue(dir) {
            return;
        }
        let this = self.clone();
        drop(self.common.rt.spawn(TaskGroup::Background, "remove deleted partitions", async move {
            while let Some(dir) = this.next() {
                let files = this.common.rt.list_dir(&dir).await;
                let step = step_bytes(&this.common.rt, &this.common.options);
                for entry in files.unwrap_or_default().iter().filter(|entry| entry.len > step) {
                    shrink(&this.common.rt, &this.common.options, &dir.join(&entry.name)).await;
                }
                if let Err(error) = this.common.rt.remove_dir_all(&dir).await {
                    tracing::warn!(%error, "failed to remove the directory of a deleted partition; will retry at the next startup");
                    this.common.lifecycle.check_device(&error);
                }
            }
        }));
    }

    /// Removes directories that deletions left behind when the process died, and logs directories that belong to no
    /// topic.
    pub(crate) async fn remove_leftovers(self: Rc<Self>) {
        let Ok(mut entries) = self.common.rt.list_dir(&self.common.options.data_dir).await else { return };
        entries.retain(|e| e.is_dir);
        for entry in &entries {
            // Remove only directories with a name that a deletion gives. The broker does not own any others.
            if parse_directory_aside(&entry.name, DELETED_SUFFIX).is_some() {
                // Ignore errors: another deletion may be removing the same directory.
                let _ = self.common.rt.remove_dir_all(&self.common.options.data_dir.join(&entry.name)).await;
            }
            self.common.rt.yield_if_due().await;
        }
        self.log_strays(entries).await;
    }

    /// Tells which partitions this node has, so that the directories of others can be logged.
    pub(crate) fn set_known(&self, is_known: IsKnown) {
        self.is_known.replace(Some(is_known));
        self.known.notify_all();
    }

    /// Records that the records of an unknown partition are kept in a directory of their own.
    pub(crate) fn keep_aside(&self, id: PartitionId) {
        self.kept_aside.borrow_mut().insert(id);
    }

    pub(crate) fn kept_aside(&self) -> BTreeSet<PartitionId> {
        self.kept_aside.borrow().clone()
    }

    pub(crate) fn forget_kept_aside(&self, id: PartitionId) {
        self.kept_aside.borrow_mut().remove(&id);
    }
}
