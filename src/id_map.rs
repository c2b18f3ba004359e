//! Hash maps by topic and by partition.
//!
//! The order in which they iterate depends only on earlier operations, so that simulations are reproducible. Their keys
//! must be ids that the metadata have: a client that chooses keys could choose colliding ones.

use crate::ids::{PartitionId, TopicId, mix};
use std::collections::HashMap;
use std::hash::{BuildHasherDefault, Hasher};

/// A map by partition.
pub type IdMap<V> = HashMap<PartitionId, V, BuildHasherDefault<IdHasher>>;
/// A map by topic.
pub type TopicMap<V> = HashMap<TopicId, V, BuildHasherDefault<IdHasher>>;

/// So many partitions that follow each other are neighbours in a map, too. Requests and starts go through the partitions
/// of a topic in order, and in a large map each jump waits for memory. Longer runs would collide more often.
const NEIGHBOURS: u64 = 8;
/// A map takes the place of a key from the lowest bits of its hash, and tells neighbours apart by these highest ones.
const TAG_BITS: u32 = 7;

/// Hashes a [`TopicId`] or a [`PartitionId`].
#[derive(Clone, Copy, Debug, Default)]
pub struct IdHasher {
    topic: u64,
    index: u64,
}

impl Hasher for IdHasher {
    fn write(&mut self, bytes: &[u8]) {
        self.topic = bytes.iter().fold(self.topic, |hash, byte| mix(hash ^ u64::from(*byte)));
    }

    #[inline]
    fn write_u128(&mut self, topic: u128) {
        self.topic = mix(mix(topic as u64) ^ (topic >> u64::BITS) as u64);
    }

    #[inline]
    fn write_i32(&mut self, index: i32) {
        self.index = index.cast_unsigned().into();
    }

    #[inline]
    fn finish(&self) -> u64 {
        let (run, within) = (self.index / NEIGHBOURS, self.index % NEIGHBOURS);
        mix(self.topic ^ run).wrapping_add(within) ^ (within << (u64::BITS - TAG_BITS))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::ids::PartitionIndex;
    use std::collections::BTreeSet;
    use std::hash::BuildHasher;
    use uuid::Uuid;

    fn hash(topic: u128, index: i32) -> u64 {
        let id = PartitionId { topic: TopicId(Uuid::from_u128(topic)), index: PartitionIndex(index) };
        IdMap::<()>::default().hasher().hash_one(id)
    }

    #[test]
    fn partitions_that_follow_each_other_are_neighbours_with_different_tags() {
        let hashes: Vec<u64> = (16..24).map(|index| hash(7, index)).collect();
        assert!(hashes.windows(2).all(|pair| pair[1] as u32 == pair[0] as u32 + 1), "{hashes:x?}");
        let tags: BTreeSet<u64> = hashes.iter().map(|hash| hash >> (u64::BITS - TAG_BITS)).collect();
        assert_eq!(tags.len(), hashes.len());
    }

    #[test]
    fn partitions_are_spread_over_the_whole_map() {
        const PLACES: u64 = 1 << 14;
        let one_topic = (0..PLACES as i32).map(|index| hash(1, index)).collect();
        let low_bits_differ = (0..u128::from(PLACES)).map(|topic| hash(topic, 0)).collect();
        let high_bits_differ = (0..u128::from(PLACES)).map(|topic| hash(topic << 100, 0)).collect();
        let spreads: [Vec<u64>; 3] = [one_topic, low_bits_differ, high_bits_differ];
        for hashes in spreads {
            // Random places would leave 37 % free.
            let taken: BTreeSet<u64> = hashes.iter().map(|hash| hash % PLACES).collect();
            assert!(taken.len() as u64 > PLACES * 60 / 100, "{} of {PLACES}", taken.len());
        }
    }
}
