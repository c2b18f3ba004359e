//! The formats of a backup. A chunk holds Kafka's batches, unchanged. The head and an index are a magic number, the fields in
//! the encoding of `postcard`, and a CRC-32C of both.

use crate::plan::Plan;
use bytes::Bytes;
use coreline_pure::controller::ClusterImage;
use coreline_pure::controller::records::decode_records;
use coreline_pure::ids::{LeaderEpoch, PartitionId, TopicId};
use coreline_pure::protocol::topic_name::STATE_TOPIC;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::fmt;

pub(crate) const HEAD: &[u8; 4] = b"CBH1";
pub(crate) const INDEX: &[u8; 4] = b"CBI1";

pub(crate) fn seal(magic: &[u8; 4], value: &impl Serialize) -> Bytes {
    let mut out = postcard::to_extend(value, magic.to_vec()).expect("a vector grows");
    out.extend(crc32c::crc32c(&out).to_be_bytes());
    out.into()
}

pub(crate) fn unseal<T: DeserializeOwned>(magic: &[u8; 4], bytes: &[u8]) -> Result<T, &'static str> {
    let (framed, checksum) = bytes.split_last_chunk::<4>().ok_or("it is truncated")?;
    if crc32c::crc32c(framed) != u32::from_be_bytes(*checksum) {
        return Err("its checksum does not match");
    }
    let body = framed.strip_prefix(magic).ok_or("its format is unknown; a later release may have written it")?;
    postcard::from_bytes(body).map_err(|_| "its fields are invalid")
}

/// The name of a chunk or an index.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Name {
    /// The attempt that wrote it. If a backup of this or a later attempt does not name the object, no later one will.
    pub attempt: u64,
    pub(crate) random: u64,
}

impl fmt::Display for Name {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:010}-{:016x}", self.attempt, self.random)
    }
}

impl Name {
    /// Returns `None` for any name that this program would not have given.
    pub(crate) fn parse(text: &str) -> Option<Self> {
        let (attempt, random) = text.split_once('-')?;
        let name = Self { attempt: attempt.parse().ok()?, random: u64::from_str_radix(random, 16).ok()? };
        Some(name).filter(|name| name.to_string() == text)
    }
}

/// An object with the batches of the offsets `base..end`.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Chunk {
    /// Its name.
    pub name: Name,
    /// Its first offset.
    pub base: i64,
    /// The offset after its last batch.
    pub end: i64,
    /// Its size.
    pub bytes: u64,
    pub(crate) checksum: u32,
}

/// What tiered storage had of a partition when it was backed up.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Tiered {
    /// The log start offset.
    pub start: i64,
    /// The leader epoch of the last record before the chain.
    pub last_epoch: Option<LeaderEpoch>,
}

/// The records `start..end` of a partition. Its chunks are in order, and end after `start`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Chain {
    /// The log start offset; for a tiered partition, the offset before which the records are in tiered storage.
    pub start: i64,
    /// The offset up to which the records are uploaded. In a backup, it is the cut.
    pub end: i64,
    /// The leader epoch of the last batch.
    pub(crate) last_epoch: LeaderEpoch,
    /// The leader epoch in which the chain was last compared with the log.
    pub(crate) checked_in: LeaderEpoch,
    /// The attempt that began to read the log from its start. Only that one may read what compaction has changed.
    pub(crate) begun_in: u64,
    /// Present if the partition is tiered.
    pub tiered: Option<Tiered>,
    /// The chunks.
    pub chunks: Vec<Chunk>,
}

impl Chain {
    /// Returns the size of the chunks.
    #[must_use]
    pub fn bytes(&self) -> u64 {
        self.chunks.iter().fold(0, |sum, chunk| sum.saturating_add(chunk.bytes))
    }
}

/// The contents of an index: one complete backup.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Backup {
    /// The records of a snapshot of the cluster metadata.
    pub(crate) metadata: Vec<u8>,
    /// A chain for each partition, except those of `__transaction_state`.
    pub chains: BTreeMap<PartitionId, Chain>,
}

impl Backup {
    /// Decodes the cluster metadata.
    ///
    /// # Errors
    /// A later release has written them, or they do not match the chains.
    pub fn image(&self) -> Result<ClusterImage, String> {
        let records = decode_records(Bytes::copy_from_slice(&self.metadata));
        let records = records.map_err(|error| format!("the metadata of the backup cannot be read: {error}"))?;
        let image = ClusterImage::from_snapshot(0, records);
        let missing = partitions(&image).find(|id| !self.chains.contains_key(id));
        match missing {
            Some(id) => Err(format!("the backup lacks {}", image.partition_name(id))),
            None => Ok(image),
        }
    }

    /// Returns all chunks.
    pub fn chunks(&self) -> impl Iterator<Item = (PartitionId, &Chunk)> {
        self.chains.iter().flat_map(|(id, chain)| chain.chunks.iter().map(|chunk| (*id, chunk)))
    }
}

/// Returns the partitions that a backup has. Transactional ids are left out: a producer that kept its id could commit a
/// transaction whose first records the restore has lost.
pub(crate) fn partitions(image: &ClusterImage) -> impl Iterator<Item = PartitionId> {
    let topics = image.topics().filter(|topic| &*topic.name != STATE_TOPIC);
    topics.flat_map(|topic| (0..topic.partitions.len()).map(|index| topic.partition_id(index)))
}

/// The last complete backup.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Latest {
    /// The name of its index.
    pub index: Name,
    /// It has all records that were committed at this time.
    pub time_ms: i64,
}

/// The only object that changes, and only by conditional writes.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Head {
    /// The number of the last attempt to take a backup.
    pub(crate) attempt: u64,
    /// When that attempt began or succeeded, which shows whether the cluster is alive.
    pub written_ms: i64,
    /// The interval between backups.
    pub interval_ms: i64,
    /// A driver with older metadata must not write. A restore raises it beyond the reach of the old cluster.
    pub(crate) metadata_index: u64,
    /// The last complete backup.
    pub latest: Option<Latest>,
    /// Topics of that backup that have been deleted since.
    pub deleted: Vec<TopicId>,
    /// The restore of that backup, until the restored cluster has a backup of its own.
    pub restore: Option<Plan>,
}
