//! Writes all files of a new journal once, so that group commits are as fast in its first lap as in later ones.
//!
//! Otherwise each file is filled with zeros just ahead of the writer, and every such write delays a group commit. With small
//! requests, that goes on for minutes.

use crate::journal::Journal;
use crate::lifecycle::Lifecycle;
use bytes::Bytes;
use coreline_io::{File, OpenOptions, WriteSyncError};
use std::rc::Rc;
use std::time::Duration;

/// Startup has the disk to itself for this long.
const BEGINS_AFTER: Duration = Duration::from_millis(250);
/// A file is preallocated only while the disk has space for this many whole journals.
const FREE_JOURNALS_MIN: u64 = 16;
/// The size of one write, in writes of the zero-fill. A client that is already there may have to wait for one.
const SLICES_PER_WRITE: u64 = 4;

impl Journal {
    /// Creates the files that the ring lacks. Returns once they are complete, or the store closes.
    pub(crate) async fn preallocate(
        self: &Rc<Self>,
        lifecycle: &Lifecycle,
        failed: impl FnOnce(WriteSyncError) + 'static,
    ) -> Result<(), WriteSyncError> {
        self.common.rt.sleep(BEGINS_AFTER).await;
        if !lifecycle.is_open() || !self.has_space_to_spare().await {
            return Ok(());
        }
        self.fills_whole_files.set(true);
        self.fill_ahead(failed);
        while self.has_space_to_spare().await
            && lifecycle.is_open()
            && let Some(index) = self.take_missing_file()
        {
            let options = OpenOptions { create: true, ..OpenOptions::default() };
            let file = self.common.rt.open(&self.path(index), options).await.map_err(WriteSyncError::Write)?;
            let written = self.write_zeros(&file, lifecycle).await;
            // An incomplete file is as good as a new one.
            self.add_free_file(index);
            written?;
        }
        Ok(())
    }

    async fn has_space_to_spare(&self) -> bool {
        let needed = self.file_bytes * self.common.options.journal_files as u64 * FREE_JOURNALS_MIN;
        self.common.rt.free_bytes(&self.dir).await.is_ok_and(|free| free >= needed)
    }

    async fn write_zeros(&self, file: &File, lifecycle: &Lifecycle) -> Result<(), WriteSyncError> {
        let slice = (self.common.options.journal_fill_bytes * SLICES_PER_WRITE).min(self.file_bytes) as usize;
        let zeros = Bytes::from(vec![0; slice]);
        for at in (0..self.file_bytes).step_by(slice).take_while(|_| lifecycle.is_open()) {
            let len = slice.min((self.file_bytes - at) as usize);
            file.write_at(at, &[zeros.slice(..len)]).await.map_err(WriteSyncError::Write)?;
            file.sync_data().await.map_err(WriteSyncError::Sync)?;
        }
        Ok(())
    }
}
