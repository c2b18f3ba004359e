//! How many partitions each core of each broker has.

use super::image::PartitionImage;
use coreline_formats::ids::BrokerId;
use std::collections::BTreeMap;
use std::sync::Arc;

/// Numbers of partitions, by broker and core. Clones share them until one changes.
///
/// Invariant: no list is empty or ends with 0, so that equal numbers compare equal.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct CoreLoads(Arc<BTreeMap<BrokerId, Vec<u32>>>);

impl CoreLoads {
    /// Returns the number of partitions on each core of a broker. Cores after the end of the list have none.
    pub(super) fn of(&self, broker: BrokerId) -> &[u32] {
        self.0.get(&broker).map_or(&[], Vec::as_slice)
    }

    /// Counts each replica of new partitions.
    pub(super) fn add(&mut self, partitions: &[PartitionImage]) {
        let loads = Arc::make_mut(&mut self.0);
        for partition in partitions {
            for broker in &partition.replicas {
                let (cores, at) = (loads.entry(*broker).or_default(), usize::from(partition.slot_on(*broker)));
                cores.resize(cores.len().max(at + 1), 0);
                cores[at] += 1;
            }
        }
    }

    /// Forgets the replicas of partitions that were counted before.
    pub(super) fn remove(&mut self, partitions: &[PartitionImage]) {
        let loads = Arc::make_mut(&mut self.0);
        for partition in partitions {
            for broker in &partition.replicas {
                let cores = loads.get_mut(broker).expect("its partitions were counted");
                cores[usize::from(partition.slot_on(*broker))] -= 1;
                while cores.last() == Some(&0) {
                    cores.pop();
                }
                if cores.is_empty() {
                    loads.remove(broker);
                }
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    proptest! {
        #[test]
        fn what_was_added_and_removed_leaves_no_trace(
            partitions in prop::collection::vec((0..5_u16, prop::collection::btree_set(0..4_i32, 1..4)), 0..40),
            kept in 0..40_usize,
        ) {
            let partition = |(shard, replicas): (u16, std::collections::BTreeSet<i32>)| PartitionImage {
                shard,
                replicas: replicas.into_iter().map(BrokerId).collect(),
                ..PartitionImage::default()
            };
            let partitions: Vec<PartitionImage> = partitions.into_iter().map(partition).collect();
            let (kept, gone) = partitions.split_at(kept.min(partitions.len()));
            let (mut loads, mut expected) = (CoreLoads::default(), CoreLoads::default());
            loads.add(&partitions);
            let before = loads.clone();
            loads.remove(gone);
            expected.add(kept);
            prop_assert_eq!(&loads, &expected);
            for broker in (0..4).map(BrokerId) {
                let replicas = kept.iter().filter(|partition| partition.is_on(broker)).count();
                prop_assert_eq!(loads.of(broker).iter().sum::<u32>() as usize, replicas);
            }
            loads.add(gone);
            prop_assert_eq!(loads, before);
        }
    }
}
