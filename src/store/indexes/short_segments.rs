//! Detects a sealed segment that has lost its last batches, for example because a restore replaced it with an older copy.
//!
//! Such a file ends at a batch boundary, like a segment whose last records were removed by compaction. Only the offset index
//! tells the two apart, so it must not be rebuilt:
//!
//! ```text
//! segment 100  [100..149]                    segment 200  [200..
//! its index    120 → byte 4,096    140 → byte 8,192    180 → byte 16,384, beyond the end: offsets 150 to 199 are lost
//! ```
//! The entry must lie beyond the segment by both position and offset, so that one flipped bit proves nothing.

use crate::files::PartitionFiles;
use crate::partition::Partition;
use coreline_formats::log::index::{OffsetEntry, offset_index_is_sound, valid_offset_index};
use coreline_formats::log::segment::FileKind;
use coreline_io::Runtime;
use std::ops::Range;
use std::rc::Rc;

/// Returns the offsets that are missing at the end of the sealed segment at `base`. Returns `None` without proof, which
/// includes files that cannot be read: their readers report those.
pub(crate) async fn lost_offsets<R: Runtime>(
    files: &PartitionFiles<R>,
    partition: &Rc<Partition>,
    base: i64,
) -> Option<Range<i64>> {
    let segment = super::check::sealed(partition, base)?;
    let index = files.read(&files.segment_path(partition, base, FileKind::OffsetIndex)).await.ok()?;
    lost_by_index(files, partition, segment, &index).await
}

/// As [`lost_offsets`], with the contents of the offset index.
pub(super) async fn lost_by_index<R: Runtime>(
    files: &PartitionFiles<R>,
    partition: &Rc<Partition>,
    segment: super::check::Sealed,
    index: &[u8],
) -> Option<Range<i64>> {
    let base = segment.base;
    let last = OffsetEntry::last(index, base).filter(|last| u64::from(last.position) >= segment.size)?;
    if !offset_index_is_sound(index, base, segment.end, u64::MAX) {
        return None;
    }
    let inside = &index[..valid_offset_index(index, base, segment.size)];
    let from = OffsetEntry::last(inside, base).map_or(0, |entry| u64::from(entry.position));
    let mut next = base;
    let end = files.scan_segment(partition, base, from, |header, _, _| next = header.next_offset().0).await.ok()?;
    // While compacted files take their names, the index may belong to another file than the segment.
    let is_unchanged = partition.with(|log| log.segments.generation() == segment.generation && !log.is_renaming())?;
    (is_unchanged && end == segment.size && last.offset >= next).then_some(next..segment.end)
}
