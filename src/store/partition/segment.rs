//! One segment of a log. It grows until the next segment begins, and is then sealed. Its indexes may be rebuilt later.

use super::index_builder::IndexBuilder;
use crate::types::ReadError;
use coreline_formats::error_code::ErrorCode;
use coreline_formats::log::txn_index::{AbortedTxn, FileNote};
use serde::{Deserialize, Serialize};

/// A segment of a log, on disk or still to be written.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct Segment {
    /// Offset of its first record, which also names its files.
    pub(crate) base: i64,
    /// Bytes of all its batches, flushed or not.
    pub(crate) size: u64,
    /// The largest timestamp of its first batch: `segment.ms` counts from it.
    pub(crate) first_timestamp: Option<i64>,
    /// The largest timestamp of its batches; `None` for a sealed segment until it is read from the time index.
    pub(crate) max_timestamp: Option<i64>,
    /// Aborted transactions whose marker is in this segment, oldest first. Empty once the segment is sealed: the file
    /// has them.
    pub(crate) aborted: Vec<AbortedTxn>,
    pub(crate) txn_file: TxnFile,
    stage: Stage,
}

#[derive(Debug, Serialize, Deserialize)]
enum Stage {
    /// Batches can be added. `index` builds the index files.
    Growing { index: Box<IndexBuilder>, files: GrowingFiles },
    /// All files are complete.
    Sealed { offsets: IndexFile, times: IndexFile },
    /// The segment is complete, but its indexes are missing or wrong, and are being rebuilt in the background.
    Rebuilding {
        /// Attempts that have failed so far.
        failures: u32,
    },
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
enum GrowingFiles {
    /// Nothing is written yet.
    Missing,
    /// The index files have bytes from before the last start that may not be durable. They are written again when the
    /// segment is sealed or the store is closed.
    IndexesUnsettled,
    Written,
}

/// An index of a sealed segment.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
enum IndexFile {
    Found,
    /// The index was compared with the batches, or built from them.
    Checked,
}

/// State of a segment's transaction index file.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum TxnFile {
    /// There is no file.
    Missing,
    /// The file holds the noted entries: the first ones of `aborted`, or all entries of a sealed segment.
    Holds(FileNote),
    /// The file is from before the last load, and may have entries of batches that were cut since. With the file's
    /// note, if there is one.
    Stale(Option<FileNote>),
    /// There is no valid file, but one may be needed: the segment is being scanned.
    Unknown,
}

impl TxnFile {
    /// Returns the note of the file's content, if there is one.
    pub(crate) fn note(self) -> Option<FileNote> {
        match self {
            Self::Holds(note) | Self::Stale(Some(note)) => Some(note),
            Self::Missing | Self::Stale(None) | Self::Unknown => None,
        }
    }
}

impl Segment {
    /// Creates an empty segment without files.
    pub(crate) fn new(base: i64) -> Self {
        let stage = Stage::Growing { index: Box::new(IndexBuilder::new(base)), files: GrowingFiles::Missing };
        Self { max_timestamp: Some(-1), ..Self::at(base, stage) }
    }

    /// Creates a sealed segment that is on disk.
    pub(crate) fn sealed(base: i64, size: u64) -> Self {
        let stage = Stage::Sealed { offsets: IndexFile::Found, times: IndexFile::Found };
        Self { size, ..Self::at(base, stage) }
    }

    fn at(base: i64, stage: Stage) -> Self {
        let first_timestamp = None;
        let max_timestamp = None;
        let aborted = Vec::new();
        let txn_file = TxnFile::Missing;
        Self { base, size: 0, first_timestamp, max_timestamp, aborted, txn_file, stage }
    }

    /// Lets a segment that is on disk grow again. `unsettled`: its index files may have bytes that are not durable.
    pub(crate) fn grow_again(&mut self, index: IndexBuilder, unsettled: bool) {
        let files = if unsettled { GrowingFiles::IndexesUnsettled } else { GrowingFiles::Written };
        self.stage = Stage::Growing { index: Box::new(index), files };
    }

    /// Seals the segment, whose files must be complete and durable. It accepts no more batches.
    pub(crate) fn seal(&mut self) {
        self.stage = Stage::Sealed { offsets: IndexFile::Found, times: IndexFile::Found };
        self.aborted = Vec::new();
    }

    pub(crate) fn is_sealed(&self) -> bool {
        !matches!(self.stage, Stage::Growing { .. })
    }

    pub(crate) fn is_on_disk(&self) -> bool {
        !matches!(self.stage, Stage::Growing { files: GrowingFiles::Missing, .. })
    }

    /// Returns the index builder of a segment that is not sealed.
    pub(crate) fn index(&self) -> Option<&IndexBuilder> {
        match &self.stage {
            Stage::Growing { index, .. } => Some(index),
            Stage::Sealed { .. } | Stage::Rebuilding { .. } => None,
        }
    }

    pub(crate) fn index_mut(&mut self) -> Option<&mut IndexBuilder> {
        match &mut self.stage {
            Stage::Growing { index, .. } => Some(index),
            Stage::Sealed { .. } | Stage::Rebuilding { .. } => None,
        }
    }

    /// Records that batches were written, so the segment's file exists. Returns the index builder, to which the caller
    /// adds them.
    pub(crate) fn written(&mut self) -> &mut IndexBuilder {
        let Stage::Growing { index, files } = &mut self.stage else { panic!("nothing is written to a sealed segment") };
        if *files == GrowingFiles::Missing {
            *files = GrowingFiles::Written;
        }
        index
    }

    pub(crate) fn has_unsettled_indexes(&self) -> bool {
        matches!(self.stage, Stage::Growing { files: GrowingFiles::IndexesUnsettled, .. })
    }

    /// Records that the index files are completely durable.
    pub(crate) fn indexes_settled(&mut self) {
        if let Stage::Growing { files: files @ GrowingFiles::IndexesUnsettled, .. } = &mut self.stage {
            *files = GrowingFiles::Written;
        }
    }

    pub(crate) fn is_rebuilding(&self) -> bool {
        matches!(self.stage, Stage::Rebuilding { .. })
    }

    /// Marks the indexes of a sealed segment as missing or wrong, to be rebuilt.
    pub(crate) fn rebuild(&mut self) {
        assert!(self.is_sealed(), "a segment that grows has its indexes in memory");
        if !self.is_rebuilding() {
            self.stage = Stage::Rebuilding { failures: 0 };
        }
    }

    /// Records that the indexes could not be rebuilt. They are tried again later.
    pub(crate) fn rebuild_failed(&mut self) {
        if let Stage::Rebuilding { failures } = &mut self.stage {
            *failures = failures.saturating_add(1);
        }
    }

    /// Returns how often the indexes could not be rebuilt so far.
    pub(crate) fn failed_rebuilds(&self) -> u32 {
        if let Stage::Rebuilding { failures } = self.stage { failures } else { 0 }
    }

    /// Fails if the indexes could not be rebuilt. Those who need them must not wait: the next attempts may fail, too.
    pub(crate) fn check_rebuild(&self) -> Result<(), ReadError> {
        if self.failed_rebuilds() == 0 {
            return Ok(());
        }
        let message = format!("the indexes of segment {} are missing, and cannot be rebuilt now", self.base);
        Err(ReadError::new(ErrorCode::KafkaStorageError, message))
    }

    /// Records that the indexes were rebuilt from the batches.
    pub(crate) fn rebuilt(&mut self) {
        self.stage = Stage::Sealed { offsets: IndexFile::Checked, times: IndexFile::Checked };
    }

    /// True if the offset index was compared with the batches, or built from them.
    pub(crate) fn offsets_are_checked(&self) -> bool {
        matches!(self.stage, Stage::Sealed { offsets: IndexFile::Checked, .. })
    }

    pub(crate) fn times_are_checked(&self) -> bool {
        matches!(self.stage, Stage::Sealed { times: IndexFile::Checked, .. })
    }

    pub(crate) fn offsets_checked(&mut self) {
        if let Stage::Sealed { offsets, .. } = &mut self.stage {
            *offsets = IndexFile::Checked;
        }
    }

    pub(crate) fn times_checked(&mut self) {
        if let Stage::Sealed { times, .. } = &mut self.stage {
            *times = IndexFile::Checked;
        }
    }
}
