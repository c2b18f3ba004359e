//! What the kept backups need of tiered storage. The broker that takes the backups tells it to all shards, which then hold those
//! records although they are deleted.

use coreline_formats::ids::PartitionId;
use serde::{Deserialize, Serialize};

/// See the [module](self). An outdated value only holds too much. Brokers send the fields to each other in this order.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Holds {
    /// The lowest log start offset of each tiered partition in those backups, in the order of the partitions.
    pub starts: Vec<(PartitionId, i64)>,
    /// Another partition is held whole if it is tiered after this metadata index, because the next backup may have it. `None` if no
    /// further backups will be kept.
    pub all_after: Option<u64>,
    /// True if some of the backups are of another incarnation, whose records a restore has set aside.
    pub has_set_aside: bool,
    /// No backup that is kept, now or later, has metadata before this index. `None` if there will be none.
    pub oldest_index: Option<u64>,
}

impl Holds {
    /// What a shard assumes until it is told.
    pub const ALL: Self = Self { starts: Vec::new(), all_after: Some(0), has_set_aside: true, oldest_index: Some(0) };

    /// Returns the lowest log start offset of a partition, if a backup has it as tiered.
    pub fn start_of(&self, id: PartitionId) -> Option<i64> {
        self.starts.binary_search_by_key(&id, |(id, _)| *id).ok().map(|at| self.starts[at].1)
    }
}
