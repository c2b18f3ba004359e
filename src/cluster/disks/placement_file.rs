//! The files in `replica-placement/` of the metadata directory, which record the disk of each replica.
//!
//! A file is written once, atomically, and is named after its number. Each entry has a number of its own, and the highest
//! one of a partition counts, whichever file has it. So cores write their files independently, and a file with all entries
//! can replace older ones while others are being written.
//!
//! ```text
//! file    "CLRP" | version u16 | crc32c u32 of the rest | number u64 | disks u16 × disk | topic …
//! disk    id 16 bytes | flags u8: 1 needs a drain, 2 replaced | length u16 | path
//! topic   id 16 bytes | count u32 × (partition i32 | index of the disk in this file u16 | number u64)
//! ```

use bytes::{Buf, BufMut};
use coreline_formats::id_map::IdMap;
use coreline_formats::ids::{PartitionId, PartitionIndex, TopicId};
use uuid::Uuid;

/// The directory of the files, in the metadata directory.
pub const DIRECTORY: &str = "replica-placement";

const MAGIC: &[u8; 4] = b"CLRP";
const VERSION: u16 = 1;
/// Where the checksum is, and where the bytes begin that it covers.
const CHECKSUM_AT: usize = 6;
const COVERED_FROM: usize = CHECKSUM_AT + 4;

/// A disk that the node has used.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct KnownDisk {
    /// Its `directory.id`. Nil for the metadata directory, whose id changes in a quorum recovery.
    pub id: Uuid,
    /// The absolute path at which it was last configured.
    pub path: String,
    /// The node has started without it, so its journals may belong to other cores than their partitions do now.
    pub needs_drain: bool,
    /// An operator has formatted a new disk in its place, so its records will not return.
    pub is_replaced: bool,
}

/// The disk of a replica.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Placement {
    /// The index of the disk.
    pub disk: u16,
    /// Increases with each decision of the node.
    pub number: u64,
}

/// The contents of one file, or of several that were [merged](Self::merge).
#[derive(Clone, Debug, Default)]
pub struct PlacementFile {
    /// At least as high as the number of each entry.
    pub number: u64,
    /// All disks that the node knew.
    pub disks: Vec<KnownDisk>,
    /// Each refers to one of `disks`.
    pub entries: IdMap<Placement>,
}

/// Why a file cannot be read.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum PlacementError {
    /// The bytes are not what was written.
    #[error("the file is corrupt")]
    Corrupt,
    /// It has another version.
    #[error("the file was written by a newer Coreline, in version {0}; this one reads version {VERSION}")]
    Newer(u16),
}

impl From<bytes::TryGetError> for PlacementError {
    fn from(_: bytes::TryGetError) -> Self {
        Self::Corrupt
    }
}

/// Returns the name of the file with this number.
pub fn file_name(number: u64) -> String {
    format!("{number:020}")
}

/// Returns the number of a file; `None` for any other name, such as that of a temporary file.
pub fn parse_file_name(name: &str) -> Option<u64> {
    name.parse().ok().filter(|number| file_name(*number) == name)
}

/// Builds a file entry by entry, so that the caller can pause in between.
#[derive(Debug)]
pub struct Encoder {
    bytes: Vec<u8>,
    /// The current topic, where its count is, and that count.
    topic: Option<(TopicId, usize, u32)>,
}

impl Encoder {
    /// Begins a file.
    ///
    /// # Panics
    /// If there are more than 65,535 disks, or a path is longer than that.
    pub fn new(number: u64, disks: &[KnownDisk]) -> Self {
        let mut bytes = MAGIC.to_vec();
        bytes.put_u16(VERSION);
        bytes.put_u32(0);
        bytes.put_u64(number);
        bytes.put_u16(u16::try_from(disks.len()).expect("disks are counted in 16 bits"));
        for disk in disks {
            bytes.put_u128(disk.id.as_u128());
            bytes.put_u8(u8::from(disk.needs_drain) | u8::from(disk.is_replaced) << 1);
            bytes.put_u16(u16::try_from(disk.path.len()).expect("the system limits paths to 4,096 bytes"));
            bytes.put_slice(disk.path.as_bytes());
        }
        Self { bytes, topic: None }
    }

    /// Adds an entry. The file is smallest if the partitions of a topic follow each other.
    pub fn push(&mut self, id: PartitionId, placement: Placement) {
        let (at, count) = match self.topic {
            Some((topic, at, count)) if topic == id.topic => (at, count + 1),
            _ => {
                self.bytes.put_u128(id.topic.0.as_u128());
                self.bytes.put_u32(0);
                (self.bytes.len() - 4, 1)
            }
        };
        self.topic = Some((id.topic, at, count));
        self.bytes[at..at + 4].copy_from_slice(&count.to_be_bytes());
        self.bytes.put_i32(id.index.0);
        self.bytes.put_u16(placement.disk);
        self.bytes.put_u64(placement.number);
    }

    /// Returns the file.
    pub fn finish(mut self) -> Vec<u8> {
        let checksum = crc32c::crc32c(&self.bytes[COVERED_FROM..]);
        self.bytes[CHECKSUM_AT..COVERED_FROM].copy_from_slice(&checksum.to_be_bytes());
        self.bytes
    }
}

impl PlacementFile {
    /// Reads a file.
    ///
    /// # Errors
    /// It is corrupt, or of a newer version.
    pub fn decode(file: &[u8]) -> Result<Self, PlacementError> {
        let mut rest = file.strip_prefix(MAGIC).ok_or(PlacementError::Corrupt)?;
        let (version, checksum) = (rest.try_get_u16()?, rest.try_get_u32()?);
        if checksum != crc32c::crc32c(rest) {
            return Err(PlacementError::Corrupt);
        }
        if version != VERSION {
            return Err(PlacementError::Newer(version));
        }
        Self::decode_contents(rest)
    }

    /// Reads the part of a file after its checksum.
    ///
    /// # Errors
    /// It is corrupt.
    pub fn decode_contents(mut rest: &[u8]) -> Result<Self, PlacementError> {
        let mut found = Self { number: rest.try_get_u64()?, ..Self::default() };
        for _ in 0..rest.try_get_u16()? {
            let (id, flags, len) = (Uuid::from_u128(rest.try_get_u128()?), rest.try_get_u8()?, rest.try_get_u16()?);
            let path = rest.split_off(..usize::from(len)).ok_or(PlacementError::Corrupt)?;
            let path = String::from_utf8(path.to_vec()).map_err(|_| PlacementError::Corrupt)?;
            found.disks.push(KnownDisk { id, path, needs_drain: flags & 1 != 0, is_replaced: flags & 2 != 0 });
        }
        while !rest.is_empty() {
            let topic = TopicId(Uuid::from_u128(rest.try_get_u128()?));
            for _ in 0..rest.try_get_u32()? {
                let index = PartitionIndex(rest.try_get_i32()?);
                let placement = Placement { disk: rest.try_get_u16()?, number: rest.try_get_u64()? };
                if usize::from(placement.disk) >= found.disks.len() || index.0 < 0 {
                    return Err(PlacementError::Corrupt);
                }
                found.number = found.number.max(placement.number);
                found.entries.insert(PartitionId { topic, index }, placement);
            }
        }
        Ok(found)
    }

    /// Combines files. The disks are those of the newest file. A disk is forgotten only when it has no replica, so a
    /// partition whose newest entry names another one has left the node.
    pub fn merge(files: Vec<Self>) -> Self {
        const FORGOTTEN: u16 = u16::MAX;
        let Some(newest) = files.iter().max_by_key(|file| file.number) else { return Self::default() };
        let mut all = Self { number: newest.number, disks: newest.disks.clone(), entries: IdMap::default() };
        for file in files {
            let index_of = |disk: &KnownDisk| (0..).zip(&all.disks).find(|(_, known)| known.id == disk.id);
            let indexes: Vec<u16> = file.disks.iter().map(|d| index_of(d).map_or(FORGOTTEN, |(at, _)| at)).collect();
            for (id, Placement { disk, number }) in file.entries.into_entries() {
                if all.entries.get(&id).is_none_or(|known| known.number < number) {
                    all.entries.insert(id, Placement { disk: indexes[usize::from(disk)], number });
                }
            }
        }
        all.entries.retain(|_, placement| placement.disk != FORGOTTEN);
        all
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    fn disk(id: u128) -> KnownDisk {
        KnownDisk { id: Uuid::from_u128(id), path: format!("/dísk{id}"), needs_drain: id == 2, is_replaced: id == 3 }
    }

    fn id(topic: u128, index: i32) -> PartitionId {
        PartitionId { topic: TopicId(Uuid::from_u128(topic)), index: PartitionIndex(index) }
    }

    fn encode(number: u64, disks: &[u128], entries: &[(PartitionId, u16, u64)]) -> Vec<u8> {
        let mut file = Encoder::new(number, &disks.iter().copied().map(disk).collect::<Vec<_>>());
        entries.iter().for_each(|&(id, disk, number)| file.push(id, Placement { disk, number }));
        file.finish()
    }

    fn listed(file: &PlacementFile) -> Vec<(PartitionId, u16, u64)> {
        file.entries.entries().map(|(id, placement)| (id, placement.disk, placement.number)).collect()
    }

    #[test]
    fn the_newest_entry_counts_whichever_file_has_it() {
        let [moved, kept, left] = [0, 1, 2].map(|index| id(1, index));
        let files = [
            encode(3, &[1, 2, 3], &[(moved, 0, 1), (kept, 1, 2), (left, 0, 3)]),
            // The move began before the file with all entries was written, and ended after it.
            encode(5, &[1, 2, 3], &[(moved, 1, 4), (left, 2, 5)]),
            encode(6, &[2, 1], &[(moved, 1, 1), (kept, 0, 2)]),
        ];
        let all = PlacementFile::merge(files.iter().map(|file| PlacementFile::decode(file).unwrap()).collect());
        assert_eq!((all.number, &all.disks), (6, &vec![disk(2), disk(1)]));
        assert_eq!(listed(&all), [(moved, 0, 4), (kept, 0, 2)]);
    }

    #[test]
    fn a_newer_version_is_named() {
        let mut file = encode(1, &[1], &[]);
        file[5] = 2;
        assert_eq!(PlacementFile::decode(&file).unwrap_err(), PlacementError::Newer(2));
        assert_eq!([parse_file_name(&file_name(7)), parse_file_name("7")], [Some(7), None]);
    }

    proptest! {
        #[test]
        fn a_file_is_read_as_written_or_refused(
            entries in prop::collection::btree_map((0..3_u128, 0..200_i32), (0..3_u16, 0..99_u64), 0..40),
            at: prop::sample::Index,
            bit in 0..8_u8,
        ) {
            let entries: Vec<_> = entries.into_iter().map(|((t, i), (disk, number))| (id(t, i), disk, number)).collect();
            let mut file = encode(99, &[1, 2, 3], &entries);
            let read = PlacementFile::decode(&file).unwrap();
            prop_assert_eq!((read.number, &read.disks, listed(&read)), (99, &[1, 2, 3].map(disk).to_vec(), entries));
            let at = at.index(file.len());
            prop_assert!(PlacementFile::decode(&file[..at]).is_err());
            file[at] ^= 1 << bit;
            prop_assert!(PlacementFile::decode(&file).is_err());
            drop(PlacementFile::decode_contents(&file[COVERED_FROM..]));
        }
    }
}
