//! Reads the batches again that the replay has [left out](super::journal_contents) because they were flushed.
//!
//! That is needed only if a partition's files are corrupt, missing or unreadable: the journal may then have the only copy. It keeps
//! the laps of a partition until that is loaded, so they are still there. Each such partition costs a pass over them.

use crate::frame_reader::FrameReader;
use crate::partition::Partition;
use crate::recovery::Loader;
use crate::recovery::journal_contents::{Recovered, ReplayedLap};
use crate::recovery::journal_replay::open;
use crate::recovery::load::OnDisk;
use crate::recovery::missing_records::has_segments;
use crate::types::StoreError;
use coreline_formats::ids::PartitionId;
use coreline_formats::log::journal::Entry;
use coreline_io::Runtime;

impl<R: Runtime> Loader<R> {
    /// Returns true if the files lack records that are not deleted, and that the batches in memory may have followed.
    pub(super) fn needs_left_out(&self, partition: &Partition, on_disk: &OnDisk) -> bool {
        let is_needed = |recovered: &Recovered| {
            let Some(left_out) = recovered.left_out_end() else { return false };
            let start = on_disk.start.max(recovered.log_start.unwrap_or(0));
            // A log without segments begins with the first batch in memory, whatever is missing before it.
            let end = on_disk.log.end();
            if has_segments(on_disk) { left_out > start.max(end) } else { left_out.max(end) > start }
        };
        self.contents.with(partition.id, is_needed) == Some(true)
    }

    /// Completes the journal's part of a partition. If that fails, the part stays as it is.
    pub(super) async fn read_left_out(&self, id: PartitionId) -> Result<(), StoreError> {
        let left_out_end = || self.contents.with(id, Recovered::left_out_end).flatten();
        let Some(flushed) = left_out_end() else { return Ok(()) };
        let _alone = self.loads.reserve(usize::MAX).await;
        let mut found = Recovered::default();
        // The files of older laps may be in use again. There is no such lap only if the partition has just been deleted.
        let Some(oldest) = self.journal.oldest_lap_of(id) else { return Err(StoreError::Stopped) };
        for lap in self.contents.laps().iter().filter(|lap| oldest <= lap.lap) {
            // In a box: otherwise the future of each load would have space for it.
            if let Err(error) = Box::pin(self.add_batches_of(*lap, id, &mut found)).await {
                // If the part is moved to a file now, that must tell how far the segments reached.
                self.contents.was_flushed(id, flushed);
                return Err(error);
            }
        }
        // The partition may have been deleted meanwhile.
        if left_out_end().is_some() {
            found.log_start = self.contents.with(id, |recovered| recovered.log_start).flatten();
            self.contents.put(id, found);
        }
        Ok(())
    }

    async fn add_batches_of(&self, lap: ReplayedLap, id: PartitionId, found: &mut Recovered) -> Result<(), StoreError> {
        let file = open(&self.rt, self.journal.dir(), lap.file).await?;
        let mut reader = FrameReader::<R>::new(&file);
        for sequence in 0..lap.frames {
            let Some((_, entries)) = reader.next(Some((lap.lap, sequence))).await? else {
                let message =
                    format!("journal: frame {sequence} of file {} was valid at startup, but is not now", lap.file);
                return Err(StoreError::Corrupt(message));
            };
            for entry in entries {
                match entry {
                    Entry::Batches { partition, base_offset, bytes } if partition == id => {
                        let added = found.add(base_offset.0, &bytes, 0);
                        added.map_err(|e| StoreError::Corrupt(format!("journal, {partition}: {e}")))?;
                    }
                    Entry::Truncate { partition, to } if partition == id => found.cut(to.0),
                    Entry::Deleted { partition } if partition == id => *found = Recovered::default(),
                    _ => {}
                }
            }
            self.rt.yield_if_due().await;
        }
        Ok(())
    }
}
