//! Directories that leave their place: the queue of directories to remove, deleted topics, and locks for renames.

use coreline_io::sync::{Notify, Permit, Semaphore};
use coreline_pure::ids::{PartitionId, TopicId};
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
pub(super) type IsKnown = Box<dyn Fn(&str, i32) -> bool>;

/// Tracks directories that leave their place, and the topics that they belonged to.
pub(crate) struct Directories {
    waiting: RefCell<VecDeque<PathBuf>>,
    /// A task that removes the `waiting` directories is running.
    is_removing: Cell<bool>,
    /// Topics that were deleted since the process started, newest last.
    deleted: RefCell<VecDeque<TopicId>>,
    /// Tells which partitions this node has. Set once the metadata is known.
    pub(super) is_known: RefCell<Option<IsKnown>>,
    pub(super) known: Notify,
    /// Partitions of which this shard keeps records though the node does not have them.
    pub(super) kept_aside: RefCell<BTreeSet<PartitionId>>,
    /// Locks that serialise directory renames, by partition index.
    renames: Vec<Rc<Semaphore>>,
}

impl Default for Directories {
    fn default() -> Self {
        Self {
            waiting: RefCell::default(),
            is_removing: Cell::new(false),
            deleted: RefCell::default(),
            is_known: RefCell::default(),
            known: Notify::default(),
            kept_aside: RefCell::default(),
            renames: (0..RENAMES_MAX).map(|_| Semaphore::new(1)).collect(),
        }
    }
}

impl std::fmt::Debug for Directories {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Directories").field("deleted", &self.deleted.borrow().len()).finish_non_exhaustive()
    }
}

impl Directories {
    /// Adds a directory to the removal queue. Returns true if no task works on the queue yet.
    pub(super) fn remove_later(&self, dir: PathBuf) -> bool {
        self.waiting.borrow_mut().push_back(dir);
        !self.is_removing.replace(true)
    }

    /// Returns the next directory to remove. If there is none, the removal task must end.
    pub(super) fn next(&self) -> Option<PathBuf> {
        let next = self.waiting.borrow_mut().pop_front();
        self.is_removing.set(next.is_some());
        next
    }

    pub(super) fn topics_deleted(&self, topics: impl IntoIterator<Item = TopicId>) {
        let mut deleted = self.deleted.borrow_mut();
        deleted.extend(topics);
        let surplus = deleted.len().saturating_sub(DELETED_MAX);
        deleted.drain(..surplus);
    }

    pub(super) fn was_deleted(&self, topic: TopicId) -> bool {
        self.deleted.borrow().contains(&topic)
    }

    /// Locks directory renames for this partition index: no other task of this shard renames such a directory
    /// meanwhile.
    pub(super) async fn lock(&self, partition: i32) -> Permit {
        self.renames[partition.unsigned_abs() as usize % self.renames.len()].acquire(1).await
    }
}
