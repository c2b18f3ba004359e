//! Uses marks, which describe a segment up to its last flushed batch. The journal stores a mark when it notes a flush.
//! With a mark, a load after a crash reads a segment from its last flushed batch on, not as a whole.
//!
//! After a crash, most partitions have a [state](crate::checkpoints::states) and need no mark. Marks are for the
//! others: compacted partitions (`__consumer_offsets`, whose groups wait for the load), those with
//! `durability=written`, with more than 64 full segments, or written directly just before, and those that a clean
//! shutdown was closing when its time was over. Without a mark, a load of these reads up to 64 MiB, as it does for
//! partitions with idempotent producers, which have no marks. The test `marks_save_reads_of_partitions_without_a_state`
//! counts what is read.
//!
//! A mark is used only if the batch that it names begins and ends where the mark says. A segment that was truncated,
//! compacted or copied there by hand is read as if there were no mark.

use crate::files::scan::MARK_READ_BYTES;
use crate::partition::Partition;
use crate::partition::index_builder::IndexBuilder;
use crate::recovery::Loader;
use crate::types::StoreError;
use bytes::Bytes;
use coreline_formats::log::batch;
use coreline_formats::log::segment_mark::SegmentMark;

impl Loader {
    /// Returns the mark of the last segment, which begins at `base`, with the offset where the mark ends, and the
    /// segment's bytes from the mark's last batch on. `None` if no mark can be used. `whole` is the whole segment, if
    /// it is in memory.
    pub(super) async fn read_at_mark(
        &self,
        partition: &Partition,
        base: i64,
        index: &IndexBuilder,
        whole: Option<&Bytes>,
    ) -> Result<Option<(SegmentMark, i64, Bytes)>, StoreError> {
        let noted = self.contents.flush_mark(partition.id);
        let Some((to, mark)) = noted.filter(|(_, mark)| mark.base == base && index.fits(mark)) else { return Ok(None) };
        let bytes = match whole {
            Some(whole) => whole.slice((mark.last_batch as usize).min(whole.len())..),
            None => {
                let file =
                    self.storage.files.open_segment(partition, base).await.map_err(StoreError::io("open a segment"))?;
                let bytes = file.read_at(u64::from(mark.last_batch), MARK_READ_BYTES).await;
                bytes.map_err(StoreError::io("read a segment"))?
            }
        };
        let named = batch::parse_header(&bytes).is_ok_and(|header| {
            header.next_offset().0 == to
                && u64::from(mark.last_batch) + header.size_in_bytes() as u64 == u64::from(mark.position)
        });
        Ok(named.then_some((mark, to, bytes)))
    }
}
