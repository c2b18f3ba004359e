//! How much of a log a follower lacks.

use crate::LogStore;
use coreline_io::Runtime;
use coreline_pure::ids::{Offset, PartitionId};

impl<R: Runtime> LogStore<R> {
    /// Returns the number of bytes in a log from `offset` on; 0 if the log is not loaded. Reads nothing, so the number
    /// may be an estimate.
    #[must_use]
    pub fn bytes_from(&self, id: PartitionId, offset: Offset) -> u64 {
        self.partition(id).and_then(|partition| partition.with(|log| log.bytes_from(offset.0))).unwrap_or(0)
    }
}
