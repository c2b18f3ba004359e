//! How far the directory of a log is behind the log in memory, apart from the batches.

use serde::{Deserialize, Serialize};

/// State of a partition's directory and of the file `partition.metadata` in it.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum Directory {
    /// One of them is missing or may not be durable.
    #[default]
    Missing,
    /// The directory entries of the newest segment and of the last renamed file may not be durable.
    Unsynced,
    Synced,
}

/// What flushes must still do in the directory of a log besides writing batches.
#[derive(Debug, Default, Serialize, Deserialize)]
pub(crate) struct Files {
    directory: Directory,
    /// Where a failed write may have left bytes after the batches of a segment: its base offset, and the position.
    surplus: Option<(i64, u64)>,
    /// True if the leader epochs changed since their file was written.
    epochs_are_due: bool,
    /// True if the log start changed since its checkpoint file was written.
    start_is_due: bool,
    /// After a load that used the partition's state, the newest segment may have the batches below this offset, although
    /// they count as not flushed.
    unseen_end: i64,
    /// True if the file of the known gaps was seen or written since the load. It stays as long as the directory.
    has_gaps_file: bool,
}

impl Files {
    /// Takes over what a load has found.
    pub(crate) fn found(&mut self, directory: Directory) {
        self.directory = directory;
    }

    /// Notes that the newest segment may have the batches below `end`, although they count as not flushed: a flush that a
    /// crash interrupted may have written them.
    pub(crate) fn may_reach(&mut self, end: i64) {
        self.unseen_end = end;
    }

    /// Returns the offset of [`Self::may_reach`]; 0 if the segments end where the log says.
    pub(super) fn unseen_end(&self) -> i64 {
        self.unseen_end
    }

    /// Returns what is to do for an empty log in the same directory.
    pub(super) fn of_emptied(&self) -> Self {
        Self { directory: self.directory, ..Self::default() }
    }

    pub(crate) fn has_directory(&self) -> bool {
        self.directory != Directory::Missing
    }

    pub(crate) fn has_gaps_file(&self) -> bool {
        self.has_gaps_file
    }

    /// Notes that the file of the known gaps exists.
    pub(crate) fn gaps_file_exists(&mut self) {
        self.has_gaps_file = true;
    }

    /// Returns true if names in the directory may not be durable.
    pub(crate) fn has_new_names(&self) -> bool {
        self.directory == Directory::Unsynced
    }

    /// Notes that a file is created or renamed.
    pub(crate) fn names_changed(&mut self) {
        self.directory = Directory::Unsynced;
    }

    /// Notes that the directory is durable with all its names.
    pub(crate) fn names_synced(&mut self) {
        self.directory = Directory::Synced;
    }

    /// Notes that a failed write may have left bytes from `position` of the segment at `base` on: the file must be truncated to
    /// there before the next write. The next batch may begin another segment, so the log does not tell later where that was.
    pub(super) fn write_failed(&mut self, base: i64, position: u64) {
        self.surplus = Some((base, position));
    }

    /// Returns where a file must be truncated because a failed write may have left bytes there: the segment's base
    /// offset, and the position.
    pub(crate) fn surplus(&self) -> Option<(i64, u64)> {
        self.surplus
    }

    pub(crate) fn has_surplus(&self) -> bool {
        self.surplus.is_some()
    }

    /// Notes that the segment at `base` was truncated to the end of its batches.
    pub(crate) fn truncated(&mut self, base: i64) {
        self.surplus.take_if(|(segment, _)| *segment == base);
    }

    /// Notes that the file of the leader epochs is outdated: the next flush writes it.
    pub(crate) fn epochs_outdated(&mut self) {
        self.epochs_are_due = true;
    }

    /// Returns true if the leader epochs must be written. If the caller fails to do it, the file is outdated again.
    pub(super) fn take_epochs(&mut self) -> bool {
        std::mem::take(&mut self.epochs_are_due)
    }

    /// Notes that the checkpoint file of the log start is outdated: the next flush writes it.
    pub(crate) fn start_outdated(&mut self) {
        self.start_is_due = true;
    }

    /// Returns true if the log start must be written. If the caller fails to do it, the file is outdated again.
    pub(super) fn take_start(&mut self) -> bool {
        std::mem::take(&mut self.start_is_due)
    }

    /// Returns true if the checkpoint file has the log start.
    pub(crate) fn has_start(&self) -> bool {
        !self.start_is_due
    }

    /// Returns true if all names are durable, no segment has a surplus, and the log start is written.
    pub(super) fn is_settled(&self) -> bool {
        self.directory == Directory::Synced && self.surplus.is_none() && !self.start_is_due
    }

    /// Returns true if, besides that, the leader epochs are written.
    pub(super) fn is_current(&self) -> bool {
        self.is_settled() && !self.epochs_are_due
    }
}
