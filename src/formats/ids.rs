//! Ids and offsets as types of their own, so that the compiler tells them apart.

use serde::{Deserialize, Serialize};
use std::fmt;
use std::hash::{Hash, Hasher};
use uuid::Uuid;

macro_rules! number {
    ($(#[$doc:meta])* $name:ident($inner:ty)) => {
        $(#[$doc])*
        #[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
        pub struct $name(pub $inner);

        impl fmt::Display for $name {
            fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                self.0.fmt(f)
            }
        }
    };
}

number!(
    /// A record's offset in its partition, from 0.
    Offset(i64)
);
number!(
    /// The epoch of a partition's leader, from 0. Each new leader has a higher one.
    LeaderEpoch(i32)
);
number!(
    /// A partition's index in its topic, from 0.
    PartitionIndex(i32)
);
number!(
    /// A producer's id, as InitProducerId returned it (KIP-98).
    ProducerId(i64)
);
number!(
    /// A producer's epoch: a producer with a newer one fences those with older ones (KIP-98).
    ProducerEpoch(i16)
);
number!(
    /// A broker's node id.
    BrokerId(i32)
);

/// A topic's id (KIP-516). Unlike the name it is never used again after the topic is deleted.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct TopicId(pub Uuid);

impl Hash for TopicId {
    /// As one number, which [`IdHasher`](crate::id_map::IdHasher) takes in a few instructions.
    #[inline]
    fn hash<H: Hasher>(&self, state: &mut H) {
        state.write_u128(self.0.as_u128());
    }
}

impl fmt::Display for TopicId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(f)
    }
}

/// Identifies a partition by topic id and index. Shards use it as the key of all their state.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct PartitionId {
    /// The topic's id.
    pub topic: TopicId,
    /// The partition's index in the topic.
    pub index: PartitionIndex,
}

impl fmt::Display for PartitionId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}-{}", self.topic, self.index)
    }
}

impl Offset {
    /// Returns the offset `count` records later.
    #[must_use]
    pub fn plus(self, count: i64) -> Self {
        Self(self.0 + count)
    }
}

/// Hashes a number, so that neighbours end up far apart (SplitMix64, public domain).
#[inline]
pub fn mix(n: u64) -> u64 {
    let n = n.wrapping_add(0x9e37_79b9_7f4a_7c15);
    let n = (n ^ (n >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
    let n = (n ^ (n >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
    n ^ (n >> 31)
}

/// Each restore of a cluster takes all leader epochs beyond a further multiple of this number.
pub const LEADER_EPOCHS_OF_RESTORE: i32 = 100_000;

/// An unclean election in a topic of the schema registry raises the leader epoch by this number. The registry, which is a
/// client, can see nothing else of it after a restart.
pub const LEADER_EPOCHS_OF_LOST_SCHEMAS: i32 = 1000;
