//! Reads what a load needs from a partition's directory besides the batches: the list of files and the small files.

use crate::file_names::{
    CHECKPOINT_FILE, EPOCHS_FILE, LOG_START_FILE, METADATA_FILE, REWRITTEN_FILE, TXN_INDEXES_FILE,
};
use crate::files::PartitionPath;
use crate::files::scan::SCAN_BYTES;
use crate::partition::index_builder::IndexBuilder;
use crate::partition::{Directory, Partition};
use crate::recovery::Loader;
use crate::types::StoreError;
use coreline_formats::ids::TopicId;
use coreline_formats::log::index::{OffsetEntry, TimeEntry, valid_offset_index, valid_time_index};
use coreline_formats::log::known_gaps::GAPS_FILE;
use coreline_formats::log::leader_epochs::LeaderEpochs;
use coreline_formats::log::producer_state::ProducerStates;
use coreline_formats::log::segment::{FileKind, file_name, parse_file_name};
use coreline_formats::log::txn_index::FileNote;
use coreline_formats::log::{batch, partition_metadata};
use coreline_io::{DirContents, DirEntry, IoErrorKind};
use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;

/// Files up to this size are read together with their directory.
const SMALL_FILE_BYTES: u64 = 64 << 10;

/// The files of a partition, from the entries of its directory.
#[derive(Debug, Default)]
pub(super) struct Listing {
    pub(super) logs: BTreeMap<i64, u64>,
    pub(super) indexes: BTreeSet<(i64, FileKind)>,
    pub(super) snapshots: BTreeSet<i64>,
    /// Segments with a transaction index according to `transaction-index-checkpoint`, and what it says about the index
    /// file.
    pub(super) txn_indexes: BTreeMap<i64, Option<FileNote>>,
    /// That file is corrupt, so all transaction indexes are rebuilt.
    pub(super) distrusts_txn_indexes: bool,
    /// That file is corrupt, or has no checksum yet.
    pub(super) rewrites_txn_notes: bool,
    /// Sealed segments whose indexes are rebuilt after the load.
    pub(super) rebuild_later: BTreeSet<i64>,
    /// True if `partition.metadata` names the topic. A crash can leave the file empty.
    pub(super) has_topic_id: bool,
    pub(super) epochs: bool,
    pub(super) log_start: bool,
}

impl Listing {
    /// Returns the state of the directory after a load. If `durable` is false, the directory's name may not be durable:
    /// the directory then counts as missing, and the next flush makes it durable.
    pub(super) fn directory(&self, durable: bool) -> Directory {
        if self.has_topic_id && durable { Directory::Synced } else { Directory::Missing }
    }
}

impl Loader {
    /// Returns the topic that the directory belongs to, which may be an earlier one with the same name. `None` if the
    /// file with its id is missing or corrupt.
    pub(super) async fn read_topic_id(
        &self,
        partition: &Partition,
        contents: &DirContents,
    ) -> Result<Option<TopicId>, StoreError> {
        if !contents.has(METADATA_FILE) {
            return Ok(None);
        }
        let text = self.storage.files.small_file(&self.storage.files.dir(partition), METADATA_FILE, contents).await;
        let text = text.map_err(StoreError::io("read the topic's id"))?;
        Ok(partition_metadata::decode_expecting(&String::from_utf8_lossy(&text), partition.id.topic))
    }

    /// Writes the topic's id into a directory that has segments but no valid id. Returns false if that fails.
    pub(super) async fn repair_topic_id(&self, partition: &Partition) -> bool {
        let guard = self.storage.files.side_files(partition);
        let path = guard.dir().join(METADATA_FILE);
        tracing::warn!(path = %path.display(), "the topic's id is missing or corrupt; relying on the directory's name");
        let written = guard.write_atomic(&path, partition_metadata::encode(partition.id.topic).as_bytes()).await;
        written.map_err(|error| self.common.lifecycle.directory_failed(error)).is_ok()
    }

    /// Reads the leader epochs. `None` if the file is missing or corrupt.
    pub(super) async fn read_epochs(
        &self,
        dir: &PartitionPath,
        contents: &DirContents,
    ) -> Result<Option<LeaderEpochs>, StoreError> {
        match self.storage.files.small_file(dir, EPOCHS_FILE, contents).await {
            Ok(text) => Ok(std::str::from_utf8(&text).ok().and_then(LeaderEpochs::decode)),
            Err(error) if error.kind == IoErrorKind::NotFound => Ok(None),
            Err(error) => Err(StoreError::io("read the leader epochs")(error)),
        }
    }

    /// Reads the valid part of a segment's indexes and checks it against the batches. Also returns the entries of the
    /// offset index. Both are empty if an index is missing or corrupt, or does not match the segment.
    pub(super) async fn read_indexes(
        &self,
        partition: &Rc<Partition>,
        base: i64,
        log_bytes: u64,
        contents: &DirContents,
    ) -> Result<(IndexBuilder, Vec<u8>), StoreError> {
        let none = || Ok((IndexBuilder::new(base), Vec::new()));
        let dir = self.storage.files.dir(partition);
        let mut files = Vec::new();
        for kind in [FileKind::OffsetIndex, FileKind::TimeIndex] {
            let name = file_name(base, kind);
            if !contents.entries.iter().any(|e| e.name == name) {
                return none();
            }
            match self.storage.files.small_file(&dir, &name, contents).await {
                Ok(bytes) => files.push(bytes),
                Err(error) if error.kind == IoErrorKind::NotFound => return none(),
                Err(error) => return Err(StoreError::io("read an index")(error)),
            }
        }
        let offsets = &files[0][..valid_offset_index(&files[0], base, log_bytes)];
        let times = &files[1][..valid_time_index(&files[1], base)];
        let Some(entry) = (offsets.len() / 8).checked_sub(1).and_then(|n| OffsetEntry::get(offsets, base, n)) else {
            return none();
        };
        // If the last entry does not name a batch, the index was made for other contents of the segment.
        let bytes = match contents.files.get(&file_name(base, FileKind::Log)) {
            Some(whole) => whole.slice((entry.position as usize).min(whole.len())..),
            None => {
                let file =
                    self.storage.files.open_segment(partition, base).await.map_err(StoreError::io("open a segment"))?;
                let bytes = file.read_at(u64::from(entry.position), batch::HEADER_LEN).await;
                bytes.map_err(StoreError::io("read a segment"))?
            }
        };
        let named = batch::parse_header(&bytes).ok().filter(|header| header.last_offset().0 == entry.offset);
        let Some(header) = named else { return none() };
        // The time index is written first, so it reaches at least the time of this batch. If it has lost entries, only a
        // scan of the whole segment finds the largest timestamp: the batches from here on may all be older.
        let latest = TimeEntry::last(times, base).map_or(0, |last| last.timestamp);
        let is_damaged = files[1][times.len()..].iter().any(|byte| *byte != 0);
        if is_damaged || header.record_count > 0 && header.max_timestamp > latest {
            return none();
        }
        Ok((IndexBuilder::from_files(base, offsets, times), offsets.to_vec()))
    }

    /// Reads the newest valid snapshot. Returns the producer state and the snapshot's offset.
    pub(super) async fn read_snapshot(
        &self,
        partition: &Rc<Partition>,
        listing: &Listing,
        contents: &DirContents,
    ) -> Result<(ProducerStates, Option<i64>), StoreError> {
        let dir = self.storage.files.dir(partition);
        for offset in listing.snapshots.iter().rev() {
            let name = file_name(*offset, FileKind::Snapshot);
            let bytes = self
                .storage
                .files
                .small_file(&dir, &name, contents)
                .await
                .map_err(StoreError::io("read a snapshot"))?;
            if let Some(mut states) = ProducerStates::decode_snapshot(&bytes) {
                states.expire_some(self.expiry());
                return Ok((states, Some(*offset)));
            }
            tracing::warn!(path = %dir.join(&name).display(), "producer snapshot is corrupt; using an older one");
        }
        Ok((ProducerStates::default(), None))
    }
}

/// Chooses the files that are read together with a partition's directory: small ones that a load needs.
pub(super) fn small_files(entries: &[DirEntry]) -> Vec<usize> {
    let newest = |kind| {
        let of_kind = entries.iter().enumerate().filter_map(move |(at, e)| {
            parse_file_name(&e.name).filter(|(_, k)| *k == kind).map(|(base, _)| (base, at))
        });
        of_kind.max().map(|(_, at)| at)
    };
    let named =
        [METADATA_FILE, EPOCHS_FILE, LOG_START_FILE, TXN_INDEXES_FILE, REWRITTEN_FILE, GAPS_FILE, CHECKPOINT_FILE];
    let named = entries.iter().enumerate().filter(|(_, e)| named.contains(&e.name.as_str())).map(|(at, _)| at);
    let files = FileKind::ALL.into_iter().filter_map(newest).chain(named);
    files.filter(|at| entries[*at].len <= SMALL_FILE_BYTES).collect()
}

/// Estimates the memory that a load needs for the files that were not read with the directory.
pub(super) fn buffer_bytes(listing: &Listing, contents: &DirContents) -> usize {
    let last = listing.logs.last_key_value().map(|(base, _)| *base);
    let (mut segments, mut indexes) = (0, 0);
    for entry in contents.entries.iter().filter(|entry| !contents.files.contains_key(&entry.name)) {
        match parse_file_name(&entry.name) {
            Some((_, FileKind::Log)) => segments += entry.len,
            Some((base, FileKind::OffsetIndex | FileKind::TimeIndex)) if Some(base) == last => indexes += entry.len,
            _ => {}
        }
    }
    // A scan joins the rest of one piece with the next, and the offset index is copied.
    usize::try_from(2 * (segments.min(SCAN_BYTES as u64) + indexes)).unwrap_or(usize::MAX)
}

pub(super) fn list(entries: &[DirEntry]) -> Listing {
    let mut listing = Listing::default();
    for entry in entries {
        listing.epochs |= entry.name == EPOCHS_FILE;
        listing.log_start |= entry.name == LOG_START_FILE;
        match parse_file_name(&entry.name) {
            Some((base, FileKind::Log)) => drop(listing.logs.insert(base, entry.len)),
            Some((offset, FileKind::Snapshot)) => drop(listing.snapshots.insert(offset)),
            Some((base, kind)) => drop(listing.indexes.insert((base, kind))),
            None => {}
        }
    }
    listing
}
