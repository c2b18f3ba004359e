//! Overwrites with zeros all that the journal's files held at some moment, while appends go on.
//!
//! Reusing a file does not suffice: a quiet journal takes years for that, and a lap leaves the end of its file as it was.
//! Each file has a position from which on it may have old bytes. It is 0 at first, and a new lap moves it to its own end.
//!
//! ```text
//! files                     0        1        2
//! at first                  [ 7 ···· [ 8 ···· [ 6 ····    lap 8 is the current one, and · is old
//! lap 9 begins              [ 7 ···· [ 8 ···· [ 9 ····    laps 7 and 8 get no more frames, and are flushed
//! lap 10 needs only 9       [ 10 ··· [ 000000 [ 9 0000
//! lap 11 begins             [ 10 000 [ 11 000 [ 9 0000
//! ```
//!
//! No recovery reads what is overwritten, so a crash may come at any point, and the format does not change:
//!
//! - Behind the end of a full lap, nothing counts. The lap was synced before it ended, and ends with a whole block.
//! - The start of a file is overwritten only once both the [note](super::last_lap) and the first frame of a later lap say
//!   durably that no old lap is needed. The file then is like one that is being reused.
//! - No zeros go to the current file, and the writer takes no file while a slice of it is being written.

use crate::journal::Journal;
use bytes::Bytes;
use coreline_formats::cold::Gather;
use coreline_formats::log::journal::Lap;
use coreline_io::{BLOCK, OpenOptions, WriteSyncError};
use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;

/// The size of one write, in writes of the zero-fill. The writer may have to wait for one.
const SLICES_PER_WRITE: u64 = 4;

/// What an erasure has yet to overwrite.
#[derive(Debug, Default)]
pub(super) struct OldBytes {
    /// The newest lap when the erasure began.
    through: Cell<Lap>,
    /// No recovery reads that lap any more, or an earlier one.
    are_unneeded: Cell<bool>,
    /// For each file, the position from which on it may have old bytes.
    from: RefCell<BTreeMap<usize, u64>>,
    /// The file of which a slice is being overwritten.
    writing: Cell<Option<usize>>,
}

impl OldBytes {
    /// Notes that a lap has ended, and has durably written `bytes` of its file.
    pub(super) fn lap_ended(&self, lap: Lap, file: usize, bytes: u64) {
        if lap > self.through.get() {
            self.from.borrow_mut().entry(file).and_modify(|from| *from = bytes.max(*from));
        }
    }

    /// Forgets a file that is about to be removed.
    pub(super) fn forget(&self, file: usize) {
        self.from.borrow_mut().remove(&file);
    }
}

/// What an erasure needs next.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum ErasureStep {
    /// [`Journal::overwrite_next`] for this file.
    Overwrite(usize),
    /// A flush of the partitions in the oldest lap.
    Flush,
    /// A new lap with a durable frame.
    NewLap,
}

impl Journal {
    /// Lets all that the files hold now count as old. No slice may be under way.
    pub(crate) fn begin_erasure(&self) {
        assert_eq!(self.old.writing.get(), None, "one erasure runs at a time");
        self.old.through.set(self.last_lap());
        self.old.are_unneeded.set(false);
        self.old.from.replace(self.files().into_iter().map(|file| (file, 0)).gather());
    }

    /// Returns `None` once no old byte is left.
    pub(crate) fn erasure_step(&self) -> Option<ErasureStep> {
        let OldBytes { through, are_unneeded, .. } = &self.old;
        let from = self.old.from.borrow();
        if from.is_empty() {
            return None;
        }
        are_unneeded.set(are_unneeded.get() || self.durably_live_from().is_some_and(|lap| lap > through.get()));
        let ready = from.iter().find(|(file, from)| self.is_at_rest(**file) && (**from > 0 || are_unneeded.get()));
        let holds_old_lap = self.oldest_full_lap().is_some_and(|lap| lap <= through.get());
        Some(match ready {
            Some((file, _)) => ErasureStep::Overwrite(*file),
            None if self.is_short() || holds_old_lap => ErasureStep::Flush,
            None => ErasureStep::NewLap,
        })
    }

    /// Overwrites the next slice of a file. There must be no `await` since [`Self::erasure_step`] has named it.
    pub(crate) async fn overwrite_next(&self, file: usize) -> Result<(), WriteSyncError> {
        assert!(self.is_at_rest(file), "the writer has file {file}");
        let at = self.old.from.borrow()[&file];
        self.old.writing.set(Some(file));
        let next = self.overwrite_slice(file, at).await;
        self.old.writing.set(None);
        self.changed.notify_all();
        match next? {
            Some(next) => drop(self.old.from.borrow_mut().entry(file).and_modify(|from| *from = next)),
            None => self.old.forget(file),
        }
        Ok(())
    }

    /// Waits until no slice of a file is being overwritten. The caller has taken it from the free ones, so none follows.
    pub(super) async fn wait_for_erasure(&self, file: usize) {
        while self.old.writing.get() == Some(file) {
            self.changed.notified().await;
        }
    }

    /// Overwrites all files while `has_time`. The clean mark must be durable. The newest lap goes last: if the mark is lost,
    /// the note covers the other laps only together with that one.
    pub(crate) async fn overwrite_all(&self, has_time: impl Fn() -> bool) -> Result<(), WriteSyncError> {
        for file in self.files() {
            let mut next = Some(0);
            while let Some(at) = next.filter(|_| has_time()) {
                next = self.overwrite_slice(file, at).await?;
            }
        }
        Ok(())
    }

    /// Returns where the next slice begins. After the last one, the zeros of all are durable.
    async fn overwrite_slice(&self, index: usize, at: u64) -> Result<Option<u64>, WriteSyncError> {
        let file =
            self.common.rt.open(&self.path(index), OpenOptions::default()).await.map_err(WriteSyncError::Write)?;
        let left = file.size().await.map_err(WriteSyncError::Write)?.saturating_sub(at);
        let len = left.min(self.common.options.journal_fill_bytes * SLICES_PER_WRITE);
        // Most of a quiet journal is zeros already. A killed process may not have synced them, though. Those at the end
        // may be a hole, for which a full disk has no space.
        let found = if len > 0 { file.read_at(at, len as usize).await } else { Ok(Bytes::new()) };
        let blocks = found.map_or((len as usize).div_ceil(BLOCK), |found| used_blocks(&found));
        let has_bytes = blocks > 0;
        if has_bytes {
            file.write_at(at, &[Bytes::from(vec![0; blocks * BLOCK])]).await.map_err(WriteSyncError::Write)?;
        }
        if has_bytes || len == left {
            file.sync_data().await.map_err(WriteSyncError::Sync)?;
        }
        Ok((len < left).then_some(at + len))
    }
}

/// Returns the number of blocks up to the last one that is not all zeros.
fn used_blocks(bytes: &[u8]) -> usize {
    static ZEROS: [u8; BLOCK] = [0; BLOCK];
    bytes.chunks(BLOCK).rposition(|block| !ZEROS.starts_with(block)).map_or(0, |last| last + 1)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn zeros_at_the_end_of_a_slice_are_not_written_again() {
        for (first_zero, len, blocks) in [(0, 2 * BLOCK, 0), (BLOCK, 3 * BLOCK, 1), (BLOCK + 1, BLOCK + 9, 2)] {
            let mut bytes = vec![0; len];
            bytes[..first_zero].fill(7);
            assert_eq!(used_blocks(&bytes), blocks, "{first_zero} of {len} bytes");
        }
    }
}
