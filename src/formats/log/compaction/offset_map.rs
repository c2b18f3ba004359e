//! Maps each key to its last offset, within a fixed amount of memory.
//!
//! An entry has 24 bytes: a 128-bit keyed hash and an offset. Kafka's map is the same with MD5. Two keys with equal
//! hashes would be treated as one; the hash has a random key, so that a client cannot construct such a pair.

use siphasher::sip128::{Hasher128, SipHasher13};
use std::hash::Hasher;

/// Bytes of an entry.
pub const ENTRY_BYTES: usize = size_of::<Entry>();
const _: () = assert!(ENTRY_BYTES == 24);
const LOAD_FACTOR_MIN: f64 = 0.01;

/// The hash of a key, and the offset after its last one. An empty entry is all zeros: the allocator has such memory at
/// once, while filling a large map would hold up the core.
type Entry = [u64; 3];

/// The keys of the dirty part with their last offsets. Lives for one cleaning.
///
/// Invariant: `used ≤ used_max < entries.len()`, so that a search ends at an empty entry.
#[derive(Debug)]
pub struct OffsetMap {
    entries: Vec<Entry>,
    used: usize,
    used_max: usize,
    seed: (u64, u64),
}

impl OffsetMap {
    /// A map for at most `records` records. Takes at most `bytes` and is filled up to `load_factor`
    /// (`log.cleaner.io.buffer.load.factor`). There is always room for two keys, so that each cleaning makes progress.
    pub fn new(bytes: usize, load_factor: f64, records: u64, seed: (u64, u64)) -> Self {
        let slots = Self::bytes_needed(bytes, load_factor, records) / ENTRY_BYTES;
        let used_max = ((slots as f64 * load_factor.clamp(LOAD_FACTOR_MIN, 1.0)) as usize).clamp(2, slots - 1);
        Self { entries: vec![[0; 3]; slots], used: 0, used_max, seed }
    }

    /// The memory that [`Self::new`] takes with these arguments, in bytes.
    pub fn bytes_needed(bytes: usize, load_factor: f64, records: u64) -> usize {
        let wanted = ((records as f64 / load_factor.clamp(LOAD_FACTOR_MIN, 1.0)) as u64).saturating_add(2);
        (bytes / ENTRY_BYTES).min(usize::try_from(wanted).unwrap_or(usize::MAX)).max(3) * ENTRY_BYTES
    }

    /// Number of keys.
    pub const fn len(&self) -> usize {
        self.used
    }

    /// True if the map has no key.
    pub const fn is_empty(&self) -> bool {
        self.used == 0
    }

    /// Memory used, in bytes.
    pub const fn bytes(&self) -> usize {
        self.entries.len() * ENTRY_BYTES
    }

    /// Records that `key` was last seen at `offset`. False if the key is new and the map is full.
    pub fn put(&mut self, key: &[u8], offset: i64) -> bool {
        assert!(offset >= 0, "offset {offset}");
        let digest = self.digest(key);
        let at = self.find(digest);
        if self.entries[at][2] == 0 {
            if self.used == self.used_max {
                return false;
            }
            self.used += 1;
        }
        self.entries[at] = [digest[0], digest[1], offset as u64 + 1];
        true
    }

    /// The last offset of `key`.
    pub fn get(&self, key: &[u8]) -> Option<i64> {
        let end = self.entries[self.find(self.digest(key))][2];
        end.checked_sub(1).map(|offset| offset as i64)
    }

    fn digest(&self, key: &[u8]) -> [u64; 2] {
        let mut hasher = SipHasher13::new_with_keys(self.seed.0, self.seed.1);
        hasher.write(key);
        let hash = hasher.finish128();
        [hash.h1, hash.h2]
    }

    /// The slot that holds this digest, or the empty slot where it belongs.
    fn find(&self, digest: [u64; 2]) -> usize {
        // The high half of the product spreads digests over any number of slots without a division.
        let mut at = ((u128::from(digest[0]) * self.entries.len() as u128) >> 64) as usize;
        loop {
            let entry = &self.entries[at];
            if entry[2] == 0 || entry[..2] == digest {
                return at;
            }
            at = if at + 1 == self.entries.len() { 0 } else { at + 1 };
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;
    use std::collections::HashMap;

    #[test]
    fn the_budget_is_kept() {
        let mut map = OffsetMap::new(100 * ENTRY_BYTES, 0.9, u64::MAX, (1, 2));
        assert_eq!(map.bytes(), 100 * ENTRY_BYTES);
        let taken = (0..200_u64).take_while(|n| map.put(&n.to_be_bytes(), *n as i64)).count();
        assert_eq!(taken, 90);
        assert!(map.put(&5_u64.to_be_bytes(), 777), "a key that is there needs no room");
        assert_eq!(map.get(&5_u64.to_be_bytes()), Some(777));
        assert_eq!(map.len(), 90);
    }

    #[test]
    fn few_records_take_few_bytes() {
        let mut map = OffsetMap::new(128 << 20, 0.9, 10, (1, 2));
        assert!(map.bytes() < 20 * ENTRY_BYTES);
        assert!((0..10_u64).all(|n| map.put(&n.to_be_bytes(), n as i64)));
        let mut least = OffsetMap::new(0, 0.9, 10, (1, 2));
        assert!(least.put(b"a", 0) && least.put(b"b", 1) && !least.put(b"c", 2));
    }

    proptest! {
        #[test]
        fn it_is_a_map(puts in proptest::collection::vec((0..40_u8, 0..1000_i64), 0..200), bytes in 0..2000_usize, load in 0.0..1.0) {
            let mut map = OffsetMap::new(bytes, load, 200, (7, 9));
            let mut model = HashMap::new();
            for (key, offset) in puts {
                let known = model.contains_key(&key);
                let taken = map.put(&[key], offset);
                prop_assert!(taken || !known);
                if taken {
                    model.insert(key, offset);
                }
            }
            for key in 0..40_u8 {
                prop_assert_eq!(map.get(&[key]), model.get(&key).copied());
            }
            prop_assert_eq!(map.len(), model.len());
        }
    }
}
