//! The formats of a backup. A chunk holds Kafka's batches, unchanged. The head and an index are a magic number, the fields in
//! the encoding of `postcard`, and a CRC-32C of both.
//!
//! From level 2 of `coreline.format.version` on, small chunks share [packs](crate::packs). The entry of such a chunk ends with its
//! position, and the head has another magic number, so that release 0.4.0 refuses the store.
//!
//! Fields that release b1b18319 lacks are [appended]. That release ignores them, and they are left out while they are empty.

use crate::restore_plan::Plan;
use crate::thinning_and_expiry::Kept;
use bytes::Bytes;
use coreline_cluster::controller::ClusterImage;
use coreline_cluster::controller::records::decode_records;
use coreline_formats::cold::Gather;
use coreline_formats::ids::{LeaderEpoch, PartitionId, TopicId};
use coreline_formats::protocol::topic_name::STATE_TOPIC;
use coreline_formats::sealed::{self, Malformed};
use coreline_formats::{Error, failure};
use serde::de::{self, DeserializeOwned, SeqAccess, Visitor};
use serde::{Deserialize, Deserializer, Serialize, Serializer};
use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

pub(crate) const HEAD: &[u8; 4] = b"CBH1";
pub(crate) const HEAD_WITH_PACKS: &[u8; 4] = b"CBH2";
pub(crate) const INDEX: &[u8; 4] = b"CBI1";

pub(crate) fn seal(magic: &[u8; 4], value: &impl Serialize) -> Bytes {
    sealed::seal(magic, |out| postcard::to_extend(value, out).expect("a vector grows"))
}

pub(crate) fn unseal<T: DeserializeOwned>(magic: &[u8; 4], bytes: &[u8]) -> Result<T, Malformed> {
    postcard::from_bytes(sealed::unseal(magic, bytes)?).map_err(|_| "its fields are invalid")
}

/// Reads a field at the end of a format, which earlier releases do not write. `postcard` does not tell the end of the input from
/// other errors, but the checksum has excluded those.
pub(crate) fn appended<'de, D: Deserializer<'de>, T: Deserialize<'de> + Default>(input: D) -> Result<T, D::Error> {
    Ok(T::deserialize(input).unwrap_or_default())
}

/// These bits of its random number mark the name of an index, so that a listing finds the backups.
const INDEX_MARK: u64 = 0xffff << 48;

/// From level 1 of `coreline.format.version` on, attempts have at least this number, and write their chunks to subfolders.
pub(crate) const SUBFOLDERS_FROM: u64 = 1_000_000_000;
/// From level 2 on, attempts have at least this number. They write their indexes to subfolders, too, and may write packs.
pub(crate) const PACKS_FROM: u64 = 2_000_000_000;
/// How many attempts share a subfolder. This bounds the size of a listing, however many backups are kept.
pub(crate) const SUBFOLDER_ATTEMPTS: u64 = 64;
const _: () =
    assert!(SUBFOLDERS_FROM.is_multiple_of(SUBFOLDER_ATTEMPTS) && PACKS_FROM.is_multiple_of(SUBFOLDER_ATTEMPTS));

/// What a pack holds. The value is the first 3 bits of the random number in its name.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum PackKind {
    /// Records that no earlier backup has.
    Fresh = 0b100,
    /// Chunks that were merged from fresh ones.
    Merged = 0b101,
}

/// Returns the first attempt of the subfolder that an attempt writes to.
pub(crate) const fn subfolder_of(attempt: u64) -> u64 {
    attempt - attempt % SUBFOLDER_ATTEMPTS
}

/// The name of an object: a chunk, a pack or an index.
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
    pub(crate) const fn of_index(attempt: u64, random: u64) -> Self {
        Self { attempt, random: random | INDEX_MARK }
    }

    pub(crate) const fn of_chunk(attempt: u64, random: u64) -> Self {
        Self { attempt, random: random >> 1 }
    }

    pub(crate) const fn of_pack(attempt: u64, kind: PackKind, random: u64) -> Self {
        assert!(attempt >= PACKS_FROM, "the name would not be taken for that of a pack");
        Self { attempt, random: ((kind as u64) << 61) | (random >> 3) }
    }

    pub(crate) fn pack_kind(self) -> Option<PackKind> {
        let is_marked = |kind: &PackKind| self.attempt >= PACKS_FROM && self.random >> 61 == *kind as u64;
        [PackKind::Fresh, PackKind::Merged].into_iter().find(is_marked)
    }

    /// Returns true if the object may hold chunks of several partitions.
    pub fn is_pack(self) -> bool {
        self.pack_kind().is_some()
    }

    /// Returns true if the name is marked as that of an index. Release b1b18319 sets the mark only by chance.
    pub const fn is_marked_as_index(self) -> bool {
        self.random & INDEX_MARK == INDEX_MARK
    }

    /// Returns the subfolder of `backup/` that has the object, if it is in one.
    pub(crate) fn subfolder(self) -> Option<u64> {
        let from = if self.is_marked_as_index() { PACKS_FROM } else { SUBFOLDERS_FROM };
        (self.attempt >= from).then(|| subfolder_of(self.attempt))
    }

    /// Returns `None` for any name that this program would not have given.
    pub fn parse(text: &str) -> Option<Self> {
        let (attempt, random) = text.split_once('-')?;
        let name = Self { attempt: attempt.parse().ok()?, random: u64::from_str_radix(random, 16).ok()? };
        Some(name).filter(|name| name.to_string() == text)
    }
}

/// The batches of the offsets `base..end`: an object, or a part of a pack.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Chunk {
    /// The name of its object.
    pub name: Name,
    /// Its first offset.
    pub base: i64,
    /// The offset after its last batch.
    pub end: i64,
    /// Its size.
    pub bytes: u64,
    pub(crate) checksum: u32,
    /// Where it begins in its object. It is stored only if that is a pack, and is 0 otherwise.
    pub(crate) position: u64,
}

impl Chunk {
    /// Returns its bytes within its object.
    pub(crate) const fn span(&self) -> std::ops::Range<u64> {
        self.position..self.position.saturating_add(self.bytes)
    }
}

impl Serialize for Chunk {
    fn serialize<S: Serializer>(&self, out: S) -> Result<S::Ok, S::Error> {
        let fields = (self.name, self.base, self.end, self.bytes, self.checksum);
        if self.name.is_pack() { (fields, self.position).serialize(out) } else { (fields,).serialize(out) }
    }
}

impl<'de> Deserialize<'de> for Chunk {
    fn deserialize<D: Deserializer<'de>>(input: D) -> Result<Self, D::Error> {
        struct Fields;

        impl<'de> Visitor<'de> for Fields {
            type Value = Chunk;

            fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                f.write_str("a chunk")
            }

            fn visit_seq<A: SeqAccess<'de>>(self, mut input: A) -> Result<Chunk, A::Error> {
                let short = |len| de::Error::invalid_length(len, &self);
                let (name, base, end, bytes, checksum): (Name, _, _, _, _) =
                    input.next_element()?.ok_or_else(|| short(0))?;
                let position = if name.is_pack() { input.next_element()?.ok_or_else(|| short(1))? } else { 0 };
                Ok(Chunk { name, base, end, bytes, checksum, position })
            }
        }

        input.deserialize_tuple(2, Fields)
    }
}

pub(crate) fn bytes_of(chunks: &[Chunk]) -> u64 {
    chunks.iter().fold(0, |sum, chunk| sum.saturating_add(chunk.bytes))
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
    /// The attempt that began to read the log from its start. Only that one may miss expired tombstones.
    pub(crate) begun_in: u64,
    /// Present if the partition is tiered.
    pub tiered: Option<Tiered>,
    /// The chunks.
    pub chunks: Vec<Chunk>,
}

impl Chain {
    /// Returns the offsets that are left to tiered storage.
    pub fn tiered_offsets(&self) -> std::ops::Range<i64> {
        self.tiered.map_or(self.start, |tiered| tiered.start)..self.start
    }

    /// Returns the size of the chunks.
    pub fn bytes(&self) -> u64 {
        bytes_of(&self.chunks)
    }

    /// Returns true if the chunks are in order, do not overlap, and end within `start..=end`.
    pub(crate) fn is_valid(&self) -> bool {
        let is_within = |chunk: &Chunk| self.start.max(chunk.base) < chunk.end && chunk.end <= self.end;
        self.start <= self.end && self.chunks.iter().all(is_within) && self.chunks.is_sorted_by(|a, b| a.end <= b.base)
    }
}

/// The partitions that could not be copied, each with the reason.
pub type Gaps = BTreeMap<PartitionId, String>;

/// What an index says about itself, from level 1 of `coreline.format.version` on.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Details {
    /// The time of the cut.
    pub time_ms: i64,
    /// These partitions have their chains of an earlier backup, or empty ones.
    pub gaps: Gaps,
    /// Why the cut may split a transaction, if it may.
    pub split: Option<String>,
    /// Partitions whose first records were deleted between the cut and their upload, each with the number of those offsets.
    pub purged: BTreeMap<PartitionId, i64>,
    /// The effective [defaults](crate::backed_up_broker_settings) of the broker that took the backup.
    pub defaults: BTreeMap<String, String>,
}

impl Details {
    /// Says why the backup is partial; `None` if it is complete.
    pub fn shortfall(&self, image: &ClusterImage) -> Option<String> {
        const NAMED_MAX: usize = 5;
        let Some(why) = self.gaps.values().next() else { return self.split.clone() };
        let names: Vec<String> = self.gaps.keys().take(NAMED_MAX).map(|id| image.partition_name(*id)).collect();
        let more = self.gaps.len() - names.len();
        let more = if more > 0 { format!(" and {more} more") } else { String::new() };
        Some(format!("{}{more} cannot be copied: {why}", names.join(", ")))
    }
}

/// The contents of an index: one backup.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Backup {
    /// The records of a snapshot of the cluster metadata.
    pub(crate) metadata: Vec<u8>,
    /// A chain for each partition, except those of `__transaction_state`.
    pub chains: BTreeMap<PartitionId, Chain>,
    /// A backup without them is complete.
    #[serde(deserialize_with = "appended", skip_serializing_if = "Option::is_none")]
    pub details: Option<Details>,
    /// Empty without `details`.
    #[serde(deserialize_with = "appended", skip_serializing_if = "Positions::is_empty")]
    pub(crate) positions: Positions,
}

/// The fields of an index that release 0.4.0 ignores.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Positions {
    /// The last stable offset of each tiered partition that has chunks.
    pub(crate) stable: BTreeMap<PartitionId, i64>,
    /// The index of the metadata; 0 if it is not known. Release 0.5.0 ignores it.
    #[serde(deserialize_with = "appended")]
    pub(crate) metadata_index: u64,
}

impl Positions {
    fn is_empty(&self) -> bool {
        *self == Self::default()
    }
}

impl Backup {
    /// Decodes the cluster metadata.
    ///
    /// # Errors
    /// A later release has written them, or they do not match the chains.
    pub fn image(&self) -> Result<ClusterImage, Error> {
        let records = decode_records(Bytes::copy_from_slice(&self.metadata));
        let records = records.map_err(|error| format!("the metadata of the backup cannot be read: {error}"))?;
        let image = ClusterImage::from_snapshot(self.positions.metadata_index, records);
        let missing = partitions(&image).find(|id| !self.chains.contains_key(id));
        match missing {
            Some(id) => Err(failure!("the backup lacks {}", image.partition_name(id))),
            None => Ok(image),
        }
    }

    /// Returns true if it lacks the newest records of a partition, or may split a transaction.
    pub fn is_partial(&self) -> bool {
        self.details.as_ref().is_some_and(|details| !details.gaps.is_empty() || details.split.is_some())
    }

    /// Returns the least number of writes that have uploaded the records which `earlier` lacks.
    pub fn writes_since(&self, earlier: &Self) -> usize {
        let last = earlier.chunks().map(|(_, chunk)| chunk.name.attempt).max();
        let names = self.chunks().map(|(_, chunk)| chunk.name);
        names.filter(|name| Some(name.attempt) > last).gather::<BTreeSet<_>>().len()
    }

    /// Returns the offsets of a tiered partition that its chunks bring back unchanged, and the leader epoch that it had then.
    /// Tiered storage may have uploaded them after the backup.
    pub fn stable_in_chunks(&self, id: PartitionId) -> Option<(std::ops::Range<i64>, LeaderEpoch)> {
        let chain = self.chains.get(&id)?;
        let offsets = chain.start..*self.positions.stable.get(&id)?;
        (!offsets.is_empty()).then_some((offsets, chain.checked_in))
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

/// A backup that the head names.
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
    /// When that attempt was last known to run, which shows whether the cluster is alive. It is not the time of any backup.
    pub written_ms: i64,
    /// The interval between backups.
    pub interval_ms: i64,
    /// A driver with older metadata must not write. A restore raises it beyond the reach of the old cluster.
    pub metadata_index: u64,
    /// The last complete backup.
    pub latest: Option<Latest>,
    /// Topics of that backup, or of the partial one, that have been deleted since.
    pub deleted: Vec<TopicId>,
    /// The restore of that backup, until the restored cluster has a backup of its own.
    pub restore: Option<Plan>,
    /// Empty below level 1 of `coreline.format.version`.
    #[serde(deserialize_with = "appended", skip_serializing_if = "Additions::is_empty")]
    pub additions: Additions,
}

/// The fields of the head that release b1b18319 lacks.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Additions {
    /// The last partial backup, if it is newer than the complete one.
    pub partial: Option<Latest>,
    /// The broker settings that the restore sets for the whole cluster, so that retention deletes no more than before.
    pub kept_defaults: BTreeMap<String, String>,
    /// The earlier backups.
    pub kept: Kept,
    /// True if the restore brings back what was deleted after its backup.
    pub is_point_in_time: bool,
    /// True if an export has written this head, and neither a cluster nor a restore has used it since.
    pub is_export: bool,
    /// The topics that went into the [trash](crate::trash) after the complete backup.
    pub trashed: Vec<u8>,
    /// Those topics when the restore began. A node that joins it late must not see what the restored cluster has noted since.
    pub trashed_before_restore: Vec<u8>,
    /// The topics whose retention by time the restore lifts. Release 0.5.0 ignores them.
    #[serde(deserialize_with = "appended", skip_serializing_if = "Vec::is_empty")]
    pub unexpiring: Vec<TopicId>,
}

impl Head {
    pub(crate) fn encode(&self) -> Bytes {
        seal(if self.attempt >= PACKS_FROM { HEAD_WITH_PACKS } else { HEAD }, self)
    }

    pub(crate) fn decode(bytes: &[u8]) -> Result<Self, Malformed> {
        unseal(if bytes.starts_with(HEAD_WITH_PACKS) { HEAD_WITH_PACKS } else { HEAD }, bytes)
    }

    /// Records that a purge has given up the earliest kept backups, or else a topic. The cluster then also erases those records
    /// from the packs that it still needs.
    pub fn note_purge(&mut self, is_of_topic: bool) {
        let oldest = self.additions.kept.points.first().filter(|_| !is_of_topic);
        let through = oldest.map_or(self.attempt, |oldest| oldest.index.attempt);
        if self.attempt >= PACKS_FROM {
            self.additions.kept.erase_through(through);
        }
    }

    /// Returns the head of an export of `latest` that leaves these topics out. No cluster writes there, so it counts as dead.
    #[must_use]
    pub fn exported(&self, latest: Option<Latest>, deleted: Vec<TopicId>) -> Self {
        let Self { attempt, interval_ms, metadata_index, .. } = *self;
        let additions = Additions { is_export: true, ..Additions::default() };
        Self { attempt, written_ms: 0, interval_ms, metadata_index, latest, deleted, restore: None, additions }
    }
}

impl Additions {
    /// Drops all but the kept backups.
    pub(crate) fn reset(&mut self) {
        *self = Self { kept: std::mem::take(&mut self.kept), ..Self::default() };
    }

    fn is_empty(&self) -> bool {
        *self == Self::default()
    }
}
