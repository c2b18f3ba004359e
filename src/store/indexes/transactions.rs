//! The indexes of aborted transactions, and the file that records which segments have one.
//!
//! An index is written when its segment is rolled and before each producer snapshot. After a crash, later entries are
//! recovered from the batches. `transaction-index-checkpoint` holds the entry count and checksum of each index, so that
//! one that is missing or short is rebuilt. Otherwise `read_committed` consumers would receive aborted records.

use crate::file_names::TXN_INDEXES_FILE;
use crate::indexes::Indexes;
use crate::partition::{Log, Partition, TxnFile};
use crate::types::{ReadError, StoreError};
use bytes::Bytes;
use coreline_formats::cold::Gather;
use coreline_formats::ids::Offset;
use coreline_formats::log::batch::RecordBatchHeader;
use coreline_formats::log::producer_state::ProducerStates;
use coreline_formats::log::segment::FileKind;
use coreline_formats::log::txn_index;
use coreline_formats::log::txn_index::{AbortedTxn, Entries, FileNote};
use coreline_formats::log::txn_marker::read_marker;
use coreline_formats::{Error, failure};
use coreline_io::{IoErrorKind, IoResult};
use std::collections::BTreeMap;
use std::rc::Rc;

impl Indexes {
    /// Returns the aborted transactions that overlap `from..to`. `None`: segments or their indexes changed meanwhile,
    /// and the caller must read again.
    pub(crate) async fn aborted_between(
        self: &Rc<Self>,
        partition: &Rc<Partition>,
        from: Offset,
        to: Offset,
    ) -> Result<Option<Vec<AbortedTxn>>, ReadError> {
        let changed = partition.changed.notified();
        let sources = self.common.partitions.with_log(partition, |log, _| {
            let (mut files, mut resident) = (Vec::new(), Vec::new());
            let mut complete = false;
            for segment in &log.segments[log.segments.index_of(from.0)..] {
                if !segment.is_sealed() {
                    complete = complete || txn_index::collect(&segment.aborted[..], from, to, &mut resident);
                } else if segment.txn_file == TxnFile::Unknown {
                    segment.check_rebuild()?;
                    return Ok(None);
                } else if segment.txn_file != TxnFile::Missing {
                    files.push(segment.base);
                }
            }
            // The reader waits while a compaction renames files, as it does above while a missing index is rebuilt.
            let is_known = !log.is_renaming() || files.is_empty();
            Ok::<_, ReadError>(is_known.then(|| (log.segments.generation(), files, resident)))
        })??;
        let Some((generation, files, mut resident)) = sources else {
            changed.await;
            return Ok(None);
        };
        let mut found = Vec::new();
        for base in files {
            let bytes = self.txn_index_bytes(partition, base).await;
            if partition.with(|log| log.segments.generation()) != Some(generation) {
                return Ok(None);
            }
            let bytes = match bytes {
                Ok(bytes) => bytes,
                Err(why) => {
                    self.suspect_txn_index(partition, base, generation, why.message());
                    return Ok(None);
                }
            };
            if txn_index::collect(&Entries(&bytes), from, to, &mut found) {
                return Ok(Some(found));
            }
        }
        found.append(&mut resident);
        Ok(Some(found))
    }

    /// Returns the transaction index of a sealed segment that has one, or else what is wrong with the file.
    async fn txn_index_bytes(&self, partition: &Partition, base: i64) -> Result<Bytes, Error> {
        let path = self.files.segment_path(partition, base, FileKind::TxnIndex);
        if let Some(bytes) = self.files.index(&path) {
            return Ok(bytes);
        }
        let note = |log: &mut Log| log.segments.at(base).and_then(|s| s.txn_file.note());
        let (generation, note) = partition.with(|log| (log.segments.generation(), note(log))).unzip();
        let bytes = Bytes::from(self.files.read(&path).await.map_err(|e| e.to_string())?);
        if !txn_index::decode(&bytes, Offset(base)).1 {
            return Err("its entries are out of order, or do not belong to this segment".into());
        }
        if note.flatten().is_some_and(|note| !note.fits(&bytes)) {
            return Err(failure!("it does not match {TXN_INDEXES_FILE}"));
        }
        if generation == partition.with(|log| log.segments.generation()) {
            self.files.keep_index(path, bytes.clone());
        }
        Ok(bytes)
    }

    /// Writes the transaction index of an unsealed segment: the aborted transactions whose markers are before `end`.
    /// Does nothing if the file already holds them.
    pub(crate) async fn write_txn_index(&self, partition: &Partition, base: i64, end: i64) -> IoResult<()> {
        let due = partition.with(|log| {
            let segment = log.segments.at(base).filter(|s| !s.is_sealed())?;
            let count = segment.aborted.partition_point(|txn| txn.last_offset.0 < end);
            let known = match segment.txn_file {
                TxnFile::Missing => Some(0),
                TxnFile::Holds(note) => Some(note.entries()),
                TxnFile::Stale(_) | TxnFile::Unknown => None,
            };
            (known != Some(count)).then(|| txn_index::encode(&segment.aborted[..count]))
        });
        let Some(bytes) = due.flatten() else { return Ok(()) };
        let path = self.files.segment_path(partition, base, FileKind::TxnIndex);
        self.files.forget(&path);
        let written = self.files.side_files(partition).write_atomic(&path, &bytes).await;
        self.files.forget(&path);
        written.map_err(|e| self.common.lifecycle.directory_failed(e))?;
        let noted = partition.with(|log| {
            let segment = log.segments.at_mut(base)?;
            segment.txn_file = TxnFile::Holds(FileNote::of(&bytes));
            Some(())
        });
        if noted.flatten().is_some() {
            self.note_txn_indexes(partition).await.map_err(|e| self.common.lifecycle.directory_failed(e))?;
        }
        Ok(())
    }

    /// Writes [`TXN_INDEXES_FILE`]: which segments have a transaction index, with the entry count and checksum of each.
    /// This reveals index files that were removed or that lost entries. The index files are written first: a note of
    /// fewer entries still fits the file, but a note of more would cause a rebuild.
    pub(crate) async fn note_txn_indexes(&self, partition: &Partition) -> IoResult<()> {
        let notes = partition.with(|log| {
            let with_file = log.segments.iter().filter(|s| matches!(s.txn_file, TxnFile::Holds(_) | TxnFile::Stale(_)));
            with_file.map(|s| (s.base, s.txn_file.note())).gather::<BTreeMap<i64, _>>()
        });
        let Some(notes) = notes else { return Ok(()) };
        self.write_txn_notes(partition, &notes).await
    }

    pub(crate) async fn write_txn_notes(
        &self,
        partition: &Partition,
        notes: &BTreeMap<i64, Option<FileNote>>,
    ) -> IoResult<()> {
        let text = txn_index::encode_notes(notes);
        self.files
            .side_files(partition)
            .write_atomic(&self.files.dir(partition).join(TXN_INDEXES_FILE), text.as_bytes())
            .await
    }

    /// Returns the entries of an unsealed segment's transaction index: empty if there is no file, `None` if the file is
    /// corrupt or does not fit `note`.
    pub(crate) async fn read_txn_index(
        &self,
        partition: &Partition,
        base: i64,
        note: Option<FileNote>,
    ) -> Result<Option<Vec<AbortedTxn>>, StoreError> {
        let bytes = match self.files.read(&self.files.segment_path(partition, base, FileKind::TxnIndex)).await {
            Ok(bytes) => bytes,
            Err(error) if error.kind == IoErrorKind::NotFound => return Ok(Some(Vec::new())),
            Err(error) => return Err(StoreError::io("read a transaction index")(error)),
        };
        let (entries, whole) = txn_index::decode(&bytes, Offset(base));
        let whole = whole && note.is_none_or(|note| note.fits(&bytes));
        if !whole {
            tracing::warn!(partition = %partition.dir_name(), segment = base, "transaction index is corrupt");
        }
        Ok(whole.then_some(entries))
    }

    /// Returns a note of the transaction index of a sealed segment; `None` if the file is unreadable, corrupt, or does
    /// not fit `note`.
    pub(crate) async fn sound_txn_index(
        &self,
        partition: &Partition,
        base: i64,
        end: i64,
        note: Option<FileNote>,
    ) -> Option<FileNote> {
        let path = self.files.segment_path(partition, base, FileKind::TxnIndex);
        let bytes = match self.files.read(&path).await {
            Ok(bytes) => bytes,
            Err(error) => {
                tracing::warn!(partition = %partition.dir_name(), segment = base, %error, "failed to read a transaction index");
                return None;
            }
        };
        let (entries, whole) = txn_index::decode(&bytes, Offset(base));
        let sound = whole && entries.last().is_none_or(|last| last.last_offset.0 < end);
        let fits = note.is_none_or(|note| note.fits(&bytes));
        if sound && !fits {
            tracing::warn!(partition = %partition.dir_name(), segment = base, "transaction index does not match {TXN_INDEXES_FILE}");
        }
        (sound && fits).then(|| FileNote::of(&bytes))
    }

    /// Rebuilds the transaction indexes of the segments `wanted`, and returns a note of each. Scans all segments in
    /// `bases` up to the last wanted one, because a transaction may begin in an earlier segment than its marker.
    pub(crate) async fn rebuild_txn_indexes(
        &self,
        partition: &Rc<Partition>,
        bases: &[i64],
        wanted: &[i64],
    ) -> Result<Vec<(i64, FileNote)>, StoreError> {
        let mut producers = ProducerStates::default();
        let mut found: BTreeMap<i64, Vec<AbortedTxn>> = BTreeMap::new();
        for base in bases.iter().filter(|base| wanted.last().is_some_and(|last| *base <= last)) {
            let scanned = self.scan_complete(partition, *base, |header, bytes, _| {
                let aborted = producers.note(header, bytes).aborted;
                producers.committed(header.next_offset());
                found.entry(*base).or_default().extend(aborted);
            });
            scanned.await?;
        }
        let mut made = Vec::new();
        for base in wanted {
            let entries = found.remove(base).unwrap_or_default();
            tracing::info!(
                partition = %partition.dir_name(), segment = base, entries = entries.len(), "rebuilding a transaction index"
            );
            let path = self.files.segment_path(partition, *base, FileKind::TxnIndex);
            let bytes = txn_index::encode(&entries);
            let written = self.files.side_files(partition).write_atomic(&path, &bytes).await;
            let written = written.inspect_err(|error| self.common.lifecycle.check_device(error));
            written.map_err(StoreError::io("write a rebuilt transaction index"))?;
            made.push((*base, FileNote::of(&bytes)));
        }
        Ok(made)
    }
}

/// True if the batch is a marker that aborts a transaction.
pub(super) fn is_abort(header: &RecordBatchHeader, bytes: &[u8]) -> bool {
    read_marker(header, bytes).is_some_and(|marker| !marker.commit)
}
