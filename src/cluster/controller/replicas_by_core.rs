//! Finds the replicas that one core of a broker has of a topic, without a look at all its partitions.
//!
//! A failover changes nearly every large topic of a cluster, and each core of each broker must apply that. So the cores of a
//! broker share an index, which stays valid while only leaders and in-sync replicas change.

use super::image::{PartitionImage, TopicImage};
use coreline_formats::ids::{BrokerId, PartitionId};
use std::sync::{Arc, OnceLock};

/// A topic with fewer partitions has no index: it would take more memory than it saves time.
const INDEXED_FROM: usize = 16;

/// The index of a topic. It is built at its first use, and is no part of the metadata: all are equal.
#[derive(Clone, Debug, Default)]
pub struct ReplicasByCore(Option<Arc<OnceLock<Index>>>);

#[derive(Debug)]
struct Index {
    /// The broker and its number of cores. A process asks about its own only.
    of: (BrokerId, u16),
    /// The core and the partition index of each replica, sorted.
    replicas: Vec<(u16, usize)>,
}

impl PartialEq for ReplicasByCore {
    fn eq(&self, _: &Self) -> bool {
        true
    }
}

impl Eq for ReplicasByCore {}

impl PartitionImage {
    /// Returns true if the replicas of both are on the same brokers and cores.
    pub(super) fn is_placed_as(&self, other: &Self) -> bool {
        self.replicas == other.replicas && self.shard == other.shard && self.moved == other.moved
    }
}

impl TopicImage {
    /// Drops the index. Must be called when partitions are added, or replicas go to other brokers or cores.
    pub(super) fn placement_changed(&mut self) {
        self.by_core = ReplicasByCore((self.partitions.len() >= INDEXED_FROM).then(Arc::default));
    }

    /// Returns true if another state of the topic has the same partitions, on the same brokers and cores.
    pub fn is_placed_as(&self, other: &Self) -> bool {
        let shares_index =
            self.by_core.0.as_ref().zip(other.by_core.0.as_ref()).is_some_and(|(a, b)| Arc::ptr_eq(a, b));
        let are_same = || self.partitions.iter().zip(&other.partitions).all(|(a, b)| a.is_placed_as(b));
        self.id == other.id && self.partitions.len() == other.partitions.len() && (shares_index || are_same())
    }

    /// Returns the partitions with a replica on one core of a broker that has `cores` cores, in order.
    pub fn partitions_on(
        &self,
        broker: BrokerId,
        core: u16,
        cores: u16,
    ) -> impl Iterator<Item = (PartitionId, &PartitionImage)> {
        let (indexed, others) = match self.index(broker, cores) {
            Some(replicas) => (&replicas[replicas.partition_point(|(on, _)| *on < core)..], 0..0),
            None => (&[][..], 0..self.partitions.len()),
        };
        let indexed = indexed.iter().take_while(move |(on, _)| *on == core).map(|(_, at)| *at);
        let others = others.filter(move |at| self.core_of(*at, broker, cores) == Some(core));
        indexed.chain(others).map(|at| (self.partition_id(at), &self.partitions[at]))
    }

    fn core_of(&self, at: usize, broker: BrokerId, cores: u16) -> Option<u16> {
        let partition = &self.partitions[at];
        partition.is_on(broker).then(|| partition.core_on(broker, cores))
    }

    fn index(&self, broker: BrokerId, cores: u16) -> Option<&[(u16, usize)]> {
        let cell = self.by_core.0.as_ref()?;
        // Not `get_or_init`: no core may wait for another one, which may be stalled.
        if cell.get().is_none() {
            let with_core = |at| Some((self.core_of(at, broker, cores)?, at));
            let mut replicas: Vec<_> = (0..self.partitions.len()).filter_map(with_core).collect();
            replicas.sort_unstable();
            let _ = cell.set(Index { of: (broker, cores), replicas });
        }
        cell.get().filter(|index| index.of == (broker, cores)).map(|index| &index.replicas[..])
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::controller::{ClusterImage, MetadataRecord};
    use coreline_formats::ids::{PartitionIndex, TopicId};
    use proptest::prelude::*;
    use uuid::Uuid;

    const TOPIC: TopicId = TopicId(Uuid::from_u128(1));

    fn partition(first: i32, shard: u16) -> PartitionImage {
        let replicas = [BrokerId(first), BrokerId((first + 1) % 4)].into();
        PartitionImage { leader: BrokerId(first), replicas, shard, ..PartitionImage::default() }
    }

    fn image(partitions: Vec<PartitionImage>) -> ClusterImage {
        let created = MetadataRecord::PartitionsCreated { topic: TOPIC, first: PartitionIndex(0), partitions };
        ClusterImage::from_records(1, &[MetadataRecord::TopicCreated { id: TOPIC, name: "t".into() }, created])
    }

    #[test]
    fn the_index_outlives_a_change_of_leaders() {
        let before = image((0..100).map(|n| partition(n % 4, n as u16)).collect());
        let mut after = before.clone();
        let partitions = vec![(PartitionIndex(0), PartitionImage { leader: BrokerId(1), ..partition(0, 0) })];
        after.apply(&MetadataRecord::PartitionsChanged { topic: TOPIC, partitions });
        let [before, after] = [&before, &after].map(|image| image.topic("t").expect("created"));
        let [old, new] = [before, after].map(|topic| topic.index(BrokerId(1), 8).expect("indexed"));
        assert!(std::ptr::eq(old, new) && before.is_placed_as(after));
        assert_eq!(after.partitions_on(BrokerId(1), 0, 8).next().expect("one").1.leader, BrokerId(1));
    }

    proptest! {
        #[test]
        fn it_finds_what_a_walk_finds(
            count in 10..30_i32,
            changes in prop::collection::vec((0..4_u8, 0..30_i32, 0..4_i32, 0..8_u16), 1..20),
        ) {
            let mut image = image((0..count).map(|n| partition(n % 4, n as u16)).collect());
            for (kind, index, first, shard) in changes {
                let (topic, index, new) = (TOPIC, PartitionIndex(index), partition(first, shard));
                let before = Arc::clone(image.topic("t").expect("created"));
                let end = PartitionIndex(before.partitions.len() as i32);
                image.apply(&match kind {
                    0 => MetadataRecord::PartitionsChanged { topic, partitions: vec![(index, new)] },
                    1 => MetadataRecord::PartitionPlaced { topic, index, shard },
                    2 => {
                        let moved = [(BrokerId(first), shard)].into_iter().collect();
                        let moved = PartitionImage { moved, ..before.partition(index.0).unwrap_or(&new).clone() };
                        MetadataRecord::PartitionsChanged { topic, partitions: vec![(index, moved)] }
                    }
                    _ => MetadataRecord::PartitionsCreated { topic, first: end, partitions: vec![new] },
                });
                let after = image.topic("t").expect("created");
                let places = |topic: &TopicImage| {
                    topic.partitions.iter().map(|p| (p.replicas.clone(), p.shard, p.moved.clone())).collect::<Vec<_>>()
                };
                prop_assert_eq!(after.is_placed_as(&before), places(after) == places(&before));
                for (broker, core, cores) in [(1, 0, 3), (1, 2, 3), (1, 2, 4), (2, 1, 3)] {
                    let broker = BrokerId(broker);
                    let all = after.partitions.iter().enumerate().map(|(at, p)| (after.partition_id(at), p));
                    let walked = all.filter(|(_, p)| p.is_on(broker) && p.core_on(broker, cores) == core);
                    prop_assert!(after.partitions_on(broker, core, cores).eq(walked));
                }
            }
        }
    }
}
