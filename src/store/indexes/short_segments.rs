//! Detects a sealed segment that has lost its last batches, for example because a restore replaced it with an older copy.
//!
//! Such a file ends at a batch boundary, like a segment whose last records were removed by compaction. Two files tell them apart.
//!
//! [`KnownGaps`] names the segments that may end before the next one. In a log that was never compacted, no later segment does.
//!
//! For the other segments, only the offset index is proof, so it must not be rebuilt:
//!
//! ```text
//! segment 100  [100..149]                    segment 200  [200..
//! its index    120 → byte 4,096    140 → byte 8,192    180 → byte 16,384, beyond the end: offsets 150 to 199 are lost
//! ```
//! The entry must lie beyond the segment by both position and offset, so that one flipped bit proves nothing.

use crate::file_names::CHECKPOINT_FILE;
use crate::files::PartitionFiles;
use crate::partition::Partition;
use coreline_formats::log::index::{OffsetEntry, offset_index_is_sound, valid_offset_index};
use coreline_formats::log::known_gaps::{GAPS_FILE, KnownGaps};
use coreline_formats::log::segment::FileKind;
use coreline_io::IoErrorKind;
use std::ops::Range;
use std::rc::Rc;

/// Returns the offsets that are missing at the end of the sealed segment at `base`. Returns `None` without proof, which
/// includes files that cannot be read: their readers report those.
pub(crate) async fn lost_offsets(files: &PartitionFiles, partition: &Rc<Partition>, base: i64) -> Option<Range<i64>> {
    let segment = super::check::sealed(partition, base)?;
    let index = files.read(&files.segment_path(partition, base, FileKind::OffsetIndex)).await.unwrap_or_default();
    if !must_reach_next(files, partition, segment).await {
        return lost_by_index(files, partition, segment, &index).await;
    }
    let next = end_of_batches(files, partition, segment, &index).await?;
    (next < segment.end).then_some(next..segment.end)
}

/// Returns true if the offset index of the sealed segment at `base` proves a loss.
pub(super) async fn index_proves_loss(files: &PartitionFiles, partition: &Rc<Partition>, base: i64) -> bool {
    let Some(segment) = super::check::sealed(partition, base) else { return false };
    let index = files.read(&files.segment_path(partition, base, FileKind::OffsetIndex)).await.unwrap_or_default();
    lost_by_index(files, partition, segment, &index).await.is_some()
}

/// Returns true if nothing can explain a hole after a segment.
async fn must_reach_next(files: &PartitionFiles, partition: &Partition, segment: super::check::Sealed) -> bool {
    let is_compacted = partition.spec.borrow().config.compacted;
    if is_compacted || partition.with(|log| log.start() < segment.end) != Some(true) {
        return false;
    }
    let dir = files.dir(partition);
    let text = files.read(&dir.join(GAPS_FILE)).await.unwrap_or_default();
    let known = KnownGaps::decode(&String::from_utf8_lossy(&text));
    known.is_some_and(|known| known.bases.last().is_none_or(|last| *last <= segment.base))
        && files.modified_ms(&dir.join(CHECKPOINT_FILE)).await.is_err_and(|error| error.kind == IoErrorKind::NotFound)
}

/// As [`lost_offsets`], if the contents of the offset index prove the loss.
pub(super) async fn lost_by_index(
    files: &PartitionFiles,
    partition: &Rc<Partition>,
    segment: super::check::Sealed,
    index: &[u8],
) -> Option<Range<i64>> {
    let base = segment.base;
    let last = OffsetEntry::last(index, base).filter(|last| u64::from(last.position) >= segment.size)?;
    if !offset_index_is_sound(index, base, segment.end, u64::MAX) {
        return None;
    }
    let next = end_of_batches(files, partition, segment, index).await?;
    (last.offset >= next).then_some(next..segment.end)
}

/// Returns the offset after the last batch of a segment; `None` if its end is corrupt, or it has changed meanwhile.
async fn end_of_batches(
    files: &PartitionFiles,
    partition: &Rc<Partition>,
    segment: super::check::Sealed,
    index: &[u8],
) -> Option<i64> {
    let base = segment.base;
    let inside = &index[..valid_offset_index(index, base, segment.size)];
    let from = OffsetEntry::last(inside, base).map_or(0, |entry| u64::from(entry.position));
    let mut next = base;
    let end = files.scan_segment(partition, base, from, |header, _, _| next = header.next_offset().0).await.ok()?;
    // While compacted files take their names, the index may belong to another file than the segment.
    let is_unchanged = partition.with(|log| log.segments.generation() == segment.generation && !log.is_renaming())?;
    (is_unchanged && end == segment.size).then_some(next)
}
