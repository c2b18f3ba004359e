//! The stores of one shard. [`Stores::log`] is the way to the log of a partition, on whichever disk it is. The other methods
//! need more than that one log. With one log directory, a call goes straight to the only store.
//!
//! | file | methods about |
//! | --- | --- |
//! | `appends` | appends to several partitions at once |
//! | `whole_log` | one log, including its part in the object store |
//! | `assignment` | which partitions the shard has |
//! | `leftovers` | the files of replicas that moved away while the node or a disk was down |
//! | `all` | all stores: metrics, corrupt replicas, shutdown |

mod all;
mod appends;
mod assignment;
mod leftovers;
mod whole_log;

pub use leftovers::Leftovers;
pub use whole_log::WholeLog;

use super::shard_disks::ShardDisks;
use coreline_formats::ids::PartitionId;
use coreline_store::{LogStore, PartitionLog, Routed};
use std::rc::Rc;

/// The stores of one shard. Owned by the shard, and lives as long as the shard.
pub struct Stores(Layout, Rc<whole_log::Tiering>);

enum Layout {
    One(Rc<LogStore>),
    Several(Rc<ShardDisks>),
}

impl std::fmt::Debug for Stores {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_list().entries(self.all().map(|(store, _)| store)).finish()
    }
}

impl Stores {
    /// Creates the stores of a shard on a node with one log directory.
    pub fn one(store: Rc<LogStore>) -> Rc<Self> {
        Rc::new(Self(Layout::One(store), Rc::default()))
    }

    /// Returns the stores of a shard on a node with several log directories.
    pub fn of_several(disks: Rc<ShardDisks>) -> Rc<Self> {
        Rc::new(Self(Layout::Several(disks), Rc::default()))
    }

    /// Returns the disks of the shard; `None` on a node with one log directory.
    pub const fn several(&self) -> Option<&Rc<ShardDisks>> {
        match &self.0 {
            Layout::One(_) => None,
            Layout::Several(shard) => Some(shard),
        }
    }

    /// Returns the index of the disk whose store has a partition; 0 if there is none.
    pub fn disk_of(&self, id: PartitionId) -> u16 {
        self.several().and_then(|shard| shard.route(id)).unwrap_or(0)
    }

    /// Returns the log of a partition.
    #[inline]
    pub fn log(&self, id: PartitionId) -> WholeLog<'_> {
        let local = match &self.0 {
            Layout::One(store) => store.log(id),
            Layout::Several(shard) => PartitionLog::routed(&**shard, id),
        };
        WholeLog { id, local, tiering: &self.1 }
    }

    /// Returns the store of a partition, unless its disk is offline.
    #[inline]
    fn of(&self, id: PartitionId) -> Option<Routed<'_>> {
        self.log(id).store()
    }

    /// Returns the stores whose disks are online.
    fn all(&self) -> impl Iterator<Item = Routed<'_>> {
        let only = if let Layout::One(store) = &self.0 { Some((store, None)) } else { None };
        let several =
            self.several().into_iter().flat_map(|shard| shard.stores().filter_map(|(disk, _)| shard.routed(disk)));
        only.into_iter().chain(several)
    }

    /// Does something with each store, also with those that open later: adds a hook, for example.
    pub fn set_up(&self, setup: impl Fn(&Rc<LogStore>) + 'static) {
        self.all().for_each(|(store, _)| setup(store));
        if let Some(shard) = self.several() {
            shard.setups.borrow_mut().push(Rc::new(setup));
        }
    }
}
