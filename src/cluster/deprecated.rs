//! What earlier releases exported, on top of what has replaced it. Nothing in the product calls it.

#![allow(missing_docs, reason = "each deprecation names the item that has the documentation")]

use crate::controller::{AFTER_EVICTION_MIN, PartitionImage};
use crate::replication::leading::Leading;
use crate::stalls::self_check::SelfCheck;
use coreline_formats::ids::BrokerId;
use std::time::Duration;

impl PartitionImage {
    #[deprecated(note = "ignores `min.insync.racks`; use `InSyncRule::refusal`")]
    #[allow(deprecated)]
    pub fn lacks_in_sync(&self, wanted: usize) -> Option<usize> {
        Some(self.min_to_write(wanted)).filter(|min| self.isr.len() < *min)
    }

    #[deprecated(note = "ignores `min.insync.racks`; use `InSyncRule::is_enough_after_eviction`")]
    pub fn min_after_eviction(&self, wanted: usize) -> usize {
        self.min_in_sync(wanted).max(AFTER_EVICTION_MIN)
    }

    #[deprecated(note = "ignores `min.insync.racks`; use `InSyncRule::refusal`")]
    pub fn min_to_write(&self, wanted: usize) -> usize {
        let known = self.min_in_sync(wanted);
        if self.eligible.is_empty() { known } else { known.max(self.isr.len() + 1) }
    }
}

impl Leading {
    #[deprecated(note = "use `is_in_sync`")]
    pub fn in_sync_followers(&self) -> impl Iterator<Item = BrokerId> {
        self.isr.iter().copied().filter(|id| *id != self.me)
    }
}

impl SelfCheck {
    #[deprecated(note = "use `dead_core`")]
    pub fn core_silent_for(&self, time: Duration) -> Option<u16> {
        self.silent_core(time)
    }
}

#[cfg(test)]
mod tests {
    #![allow(deprecated)]

    use super::*;

    #[test]
    fn partitions_count_their_in_sync_replicas() {
        let [a, b, c] = [1, 2, 3].map(BrokerId);
        let partition = PartitionImage { replicas: [a, b, c].into(), isr: [a, b].into(), ..PartitionImage::default() };
        assert_eq!([2, 3, 9].map(|wanted| partition.lacks_in_sync(wanted)), [None, Some(3), Some(3)]);
        assert_eq!([1, 3].map(|wanted| partition.min_after_eviction(wanted)), [2, 3]);
        assert_eq!(PartitionImage { eligible: [c].into(), ..partition }.min_to_write(1), 3);
    }
}
