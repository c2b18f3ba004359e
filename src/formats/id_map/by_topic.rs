//! A hash map by topic.

use crate::ids::{TopicId, mix};
use std::collections::HashMap;
use std::hash::{BuildHasherDefault, Hasher};

/// A map by topic. Its keys must be ids that the metadata have: a client that chooses keys could choose colliding ones.
pub type TopicMap<V> = HashMap<TopicId, V, BuildHasherDefault<IdHasher>>;

/// Hashes a [`TopicId`].
#[derive(Clone, Copy, Debug, Default)]
pub struct IdHasher(u64);

impl Hasher for IdHasher {
    fn write(&mut self, bytes: &[u8]) {
        self.0 = bytes.iter().fold(self.0, |hash, byte| mix(hash ^ u64::from(*byte)));
    }

    #[inline]
    fn write_u128(&mut self, topic: u128) {
        self.0 = mix(mix(topic as u64) ^ (topic >> u64::BITS) as u64);
    }

    #[inline]
    fn finish(&self) -> u64 {
        self.0
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::collections::BTreeSet;
    use std::hash::BuildHasher;
    use uuid::Uuid;

    #[test]
    fn topics_are_spread_over_the_whole_map() {
        const PLACES: u128 = 1 << 14;
        let hash = |topic| TopicMap::<()>::default().hasher().hash_one(TopicId(Uuid::from_u128(topic)));
        for shift in [0, 100] {
            // Random places would leave 37 % free.
            let taken: BTreeSet<u128> = (0..PLACES).map(|topic| u128::from(hash(topic << shift)) % PLACES).collect();
            assert!(taken.len() as u128 > PLACES * 60 / 100, "{} of {PLACES}", taken.len());
        }
    }
}
