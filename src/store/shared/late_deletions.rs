//! The deletions of partitions that wait until a journal has space for them.

use coreline_formats::ids::PartitionId;
use std::collections::BTreeSet;
use std::ops::RangeInclusive;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

/// Partitions of which a journal, and the directory, still have what a deleted replica has left, each with the shard of
/// that journal. All shards of a node share them: if the node gets a replica of such a partition again, no shard may load
/// it before the old directory is removed.
#[derive(Clone, Debug, Default)]
pub struct LateDeletions(Arc<Mutex<BTreeSet<(PartitionId, u16)>>>);

/// Stands for the shard of a [`LoadHold`].
const HOLDER: u16 = u16::MAX;

/// Keeps all shards from loading a partition on one disk, until it is dropped.
#[derive(Debug)]
pub struct LoadHold(LateDeletions, PartitionId);

impl Drop for LoadHold {
    fn drop(&mut self) {
        self.0.end(self.1, HOLDER);
    }
}

impl LateDeletions {
    /// Begins the deletion of what a replica has left behind. Returns `None` while another deletion of it waits.
    #[must_use]
    pub fn hold(&self, id: PartitionId) -> Option<LoadHold> {
        let mut all = self.all();
        let is_alone = all.range(on_any_shard(id)).next().is_none();
        (is_alone && all.insert((id, HOLDER))).then(|| LoadHold(self.clone(), id))
    }

    fn all(&self) -> MutexGuard<'_, BTreeSet<(PartitionId, u16)>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Records that the journal of a shard had no space for the deletion of a partition. Returns false if an earlier
    /// deletion of it waits there already.
    pub(crate) fn begin(&self, id: PartitionId, shard: u16) -> bool {
        self.all().insert((id, shard))
    }

    /// Records that the journal of a shard has the deletion. Returns true if no other shard waits: then the caller must
    /// remove the directory, and call [`Self::end`].
    pub(crate) fn journaled(&self, id: PartitionId, shard: u16) -> bool {
        let mut all = self.all();
        let is_last = all.range(on_any_shard(id)).count() == 1;
        if !is_last {
            all.remove(&(id, shard));
        }
        is_last
    }

    /// Lets the node load the partition again.
    pub(crate) fn end(&self, id: PartitionId, shard: u16) {
        self.all().remove(&(id, shard));
    }

    /// True if the deletion of an earlier replica waits, on any shard.
    pub(crate) fn contains(&self, id: PartitionId) -> bool {
        self.all().range(on_any_shard(id)).next().is_some()
    }
}

fn on_any_shard(id: PartitionId) -> RangeInclusive<(PartitionId, u16)> {
    (id, 0)..=(id, u16::MAX)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_last_of_several_shards_removes_the_directory() {
        let (late, id) = (LateDeletions::default(), PartitionId::default());
        assert!(late.begin(id, 0) && late.begin(id, 3) && !late.begin(id, 3));
        assert!(!late.journaled(id, 0), "the journal of shard 3 still needs it");
        assert!(late.journaled(id, 3) && late.contains(id), "not before the directory is removed");
        late.end(id, 3);
        assert!(!late.contains(id));
    }

    #[test]
    fn a_hold_lasts_until_it_is_dropped_and_yields_to_a_deletion() {
        let (late, id) = (LateDeletions::default(), PartitionId::default());
        let hold = late.hold(id);
        assert!(late.contains(id) && late.hold(id).is_none());
        drop(hold);
        assert!(!late.contains(id));
        assert!(late.begin(id, 0) && late.hold(id).is_none());
    }
}
