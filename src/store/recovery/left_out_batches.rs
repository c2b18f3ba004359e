//! Reads the batches again that the replay has [left out](super::journal_contents) because they were flushed.
//!
//! That is needed only if a partition's files are corrupt, missing or unreadable: the journal may then have the only copy. It keeps
//! the laps of a partition until that is loaded, so they are still there. Each such partition costs passes over them.
//!
//! Such batches, and those in the file of a [refused partition](super::refused_partitions), are at first known only by their
//! headers. A load that succeeds then reads those that its segments lack. One that fails copies them from file to file, so a
//! partition that cannot be loaded never has them all in memory.

use crate::frame_reader::FrameReader;
use crate::partition::Partition;
use crate::recovery::Loader;
use crate::recovery::journal_contents::{Keep, Recovered, is_header_only};
use crate::recovery::journal_replay::open;
use crate::recovery::load::OnDisk;
use crate::recovery::missing_records::has_segments;
use crate::recovery::refused_partitions::NewFile;
use crate::types::StoreError;
use bytes::Bytes;
use coreline_formats::ids::{Offset, PartitionId};
use coreline_formats::log::batch;
use coreline_formats::log::journal::Entry;

impl Loader {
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

    /// Completes the journal's part of a partition with headers. If that fails, the part stays as it is.
    pub(super) async fn read_left_out(&self, id: PartitionId) -> Result<(), StoreError> {
        let left_out_end = || self.contents.with(id, Recovered::left_out_end).flatten();
        let Some(flushed) = left_out_end() else { return Ok(()) };
        let _alone = self.loads.reserve(usize::MAX).await;
        let mut found = Recovered::default();
        let add = async |entry: Entry| {
            match entry {
                Entry::Batches { partition, base_offset, bytes } if partition == id => {
                    let added = found.add(base_offset.0, &bytes, Keep::Headers);
                    added.map_err(|e| StoreError::Corrupt(format!("journal, {partition}: {e}")))?;
                }
                Entry::Truncate { partition, to } if partition == id => found.cut(to.0),
                Entry::Deleted { partition } if partition == id => found = Recovered::default(),
                _ => {}
            }
            Ok(())
        };
        // In a box: otherwise the future of each load would have space for it.
        if let Err(error) = Box::pin(self.read_journal_again(id, add)).await {
            // If the part is moved to a file now, that must tell how far the segments reached.
            self.contents.was_flushed(id, flushed);
            return Err(error);
        }
        // The partition may have been deleted meanwhile.
        if left_out_end().is_some()
            && let Some(in_memory) = self.contents.take(id)
        {
            found.cut(flushed);
            found.batches.extend(in_memory.batches);
            found.log_start = in_memory.log_start;
            self.contents.put(id, found);
        }
        Ok(())
    }

    /// Reads the records of those batches from offset `from` on of which only the headers are in memory.
    pub(super) async fn read_records(&self, id: PartitionId, from: i64) -> Result<(), StoreError> {
        let is_wanted = |(_, last, bytes): &(i64, i64, Bytes)| *last >= from && is_header_only(bytes);
        let lacks_records = || self.contents.with(id, |part| part.batches.iter().any(is_wanted)) == Some(true);
        if !lacks_records() {
            return Ok(());
        }
        let _alone = self.loads.reserve(usize::MAX).await;
        let fill = async |last: i64, stored: &[u8]| {
            if last >= from {
                self.contents.fill(id, last, stored);
            }
            Ok(())
        };
        Box::pin(self.read_stored_batches(id, fill)).await?;
        if lacks_records() { Err(changed(id)) } else { Ok(()) }
    }

    /// Moves the journal's part of a partition that cannot be loaded to a file of its own. If that fails, it stays in the journal.
    pub(crate) async fn save_refused(&self, partition: &Partition) -> Result<(), StoreError> {
        let id = partition.id;
        // A journal that cannot be read again must not keep its other records from moving there.
        self.read_left_out_if_possible(partition).await;
        let part = self.contents.with(id, |part| (part.batches.clone(), part.log_start));
        let Some((batches, log_start)) = part else { return Ok(()) };
        let mut file = self.refused.create(id, log_start).await?;
        if let Err(error) = Box::pin(self.copy_batches(id, &batches, &mut file)).await {
            self.refused.discard(id).await;
            return Err(error);
        }
        self.refused.keep(file).await?;
        self.contents.take(id);
        self.storage.journal.release_all(id);
        Ok(())
    }

    pub(super) async fn read_left_out_if_possible(&self, partition: &Partition) {
        if let Err(error) = self.read_left_out(partition.id).await {
            tracing::warn!(partition = %partition.dir_name(), %error, "failed to read the journal's copy of flushed records");
        }
    }

    /// Writes `batches` to `file`. Those that lack their records come before the others, and in the order in which they are stored.
    async fn copy_batches(
        &self,
        id: PartitionId,
        batches: &[(i64, i64, Bytes)],
        file: &mut NewFile,
    ) -> Result<(), StoreError> {
        let mut rest = batches.iter().peekable();
        if batches.iter().any(|(_, _, bytes)| is_header_only(bytes)) {
            let _alone = self.loads.reserve(usize::MAX).await;
            let copy = async |_: i64, stored: &[u8]| match rest.next_if(|(_, _, known)| stored.starts_with(known)) {
                Some((base, ..)) => file.push(Offset(*base), Bytes::copy_from_slice(stored)).await,
                None => Ok(()),
            };
            self.read_stored_batches(id, copy).await?;
        }
        for (base, _, bytes) in rest {
            if is_header_only(bytes) {
                return Err(changed(id));
            }
            file.push(Offset(*base), bytes.clone()).await?;
        }
        Ok(())
    }

    /// Calls `found` with the last offset and the bytes of each batch of a partition: in its file, and then in the journal. Some may
    /// have been truncated since.
    async fn read_stored_batches(
        &self,
        id: PartitionId,
        mut found: impl AsyncFnMut(i64, &[u8]) -> Result<(), StoreError>,
    ) -> Result<(), StoreError> {
        let mut split = async |entry: Entry| {
            if let Entry::Batches { partition, bytes, .. } = entry
                && partition == id
            {
                for (header, range) in batch::batches(&bytes).map_while(Result::ok) {
                    found(header.last_offset().0, &bytes[range]).await?;
                }
            }
            Ok(())
        };
        if self.refused.has_readable_file(id) {
            self.refused.read_entries(id, &mut split).await?;
        }
        self.read_journal_again(id, split).await
    }

    /// Calls `found` with all entries in those laps of the last process that have not been released by the partition.
    async fn read_journal_again(
        &self,
        id: PartitionId,
        mut found: impl AsyncFnMut(Entry) -> Result<(), StoreError>,
    ) -> Result<(), StoreError> {
        // The files of older laps may be in use again. Before a load, only a deletion releases batches that were left out.
        let Some(oldest) = self.storage.journal.oldest_lap_of(id) else { return Ok(()) };
        for lap in self.contents.laps().iter().filter(|lap| oldest <= lap.lap) {
            let file = open(&self.common.rt, self.storage.journal.dir(), lap.file).await?;
            let mut reader = FrameReader::new(&file);
            for sequence in 0..lap.frames {
                let Some((_, entries)) = reader.next(Some((lap.lap, sequence))).await? else {
                    let message =
                        format!("journal: frame {sequence} of file {} was valid at startup, but is not now", lap.file);
                    return Err(StoreError::Corrupt(message));
                };
                for entry in entries {
                    found(entry).await?;
                }
                self.common.rt.yield_if_due().await;
            }
        }
        Ok(())
    }
}

fn changed(id: PartitionId) -> StoreError {
    StoreError::Corrupt(format!("journal, {id}: a batch that was read before cannot be found again"))
}
