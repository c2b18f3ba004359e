//! Checks the indexes of complete segments when they are first used. A power loss cannot corrupt them, because they are
//! synced before the next segment's file exists, but a failing disk, a restored backup or a manual change can. An index
//! that is short, corrupt or made for other data is not used. The offset and the time index of the segment are then
//! rebuilt in the background; until that is done, a search begins at the segment's start, which is slow but correct. A
//! load does not check indexes: it would have to read every index of every partition.
//!
//! | check | what it finds |
//! | --- | --- |
//! | file size; entries ascend and lie within the segment | a torn file, zeros, most flipped bits |
//! | the batch that the last entry names, and what follows it | an index that is short, or made for other data |
//! | at each search: the batch that the entry names | flipped bits that the first two checks miss |

use crate::indexes::Indexes;
use crate::indexes::short_segments::lost_by_index;
use crate::partition::{Log, Partition, Segment, TxnFile};
use crate::types::{ReadError, read_failed};
use bytes::Bytes;
use coreline_formats::log::batch;
use coreline_formats::log::batch::RecordBatchHeader;
use coreline_formats::log::index::{
    OffsetEntry, TimeEntry, offset_index_is_sound, time_index_is_sound, valid_offset_index,
};
use coreline_formats::log::segment::FileKind;
use coreline_io::IoErrorKind;
use std::ops::ControlFlow;
use std::rc::Rc;

/// Maximum bytes that a check walks over, from the batch that the last entry names.
const WALK_BYTES_MAX: u64 = 1 << 20;
const WALK_PIECE: usize = 64 << 10;

/// A complete segment, as it was when a check began.
#[derive(Clone, Copy)]
pub(super) struct Sealed {
    pub(super) base: i64,
    /// Base offset of the next segment, or the log end.
    pub(super) end: i64,
    pub(super) size: u64,
    rebuilding: bool,
    pub(super) generation: u64,
}

/// How a walk over batches ended.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Walk {
    /// The callback ended it, or the segment did.
    Done,
    /// It reached [`WALK_BYTES_MAX`].
    Far,
    /// It met bytes that are no batch of this segment.
    Lost,
}

impl Indexes {
    /// Returns the index file of a growing segment, as far as it is written.
    pub(crate) async fn growing_index(
        &self,
        partition: &Partition,
        base: i64,
        kind: FileKind,
    ) -> Result<Bytes, ReadError> {
        match self.files.read(&self.files.segment_path(partition, base, kind)).await {
            Ok(bytes) => Ok(Bytes::from(bytes)),
            // Without an index a scan begins at the segment's start.
            Err(error) if error.kind == IoErrorKind::NotFound => Ok(Bytes::new()),
            Err(error) => Err(read_failed(error)),
        }
    }

    /// Returns a whole index file of a complete segment, and caches it. Returns no bytes while the index is being
    /// rebuilt.
    pub(crate) async fn sealed_index(
        self: &Rc<Self>,
        partition: &Rc<Partition>,
        base: i64,
        kind: FileKind,
    ) -> Result<Bytes, ReadError> {
        // If the segment is gone, the caller notices that the log has changed.
        let Some(segment) = sealed(partition, base).filter(|s| !s.rebuilding) else { return Ok(Bytes::new()) };
        let path = self.files.segment_path(partition, base, kind);
        if let Some(bytes) = self.files.index(&path) {
            return Ok(bytes);
        }
        let wrong = match self.files.read(&path).await {
            Ok(bytes) => {
                let mut bytes = Bytes::from(bytes);
                if kind == FileKind::OffsetIndex
                    && lost_by_index(&self.files, partition, segment, &bytes).await.is_some()
                {
                    self.damage.read_has_failed(partition, base, false);
                    bytes.truncate(valid_offset_index(&bytes, base, segment.size));
                }
                match self.find_fault(partition, segment, kind, &bytes).await? {
                    None if sealed(partition, base).is_some_and(|s| s.rebuilding) => return Ok(Bytes::new()),
                    None => {
                        // If the segments changed meanwhile, this may be the index of a removed file. While compacted
                        // files take their names, it may be the one that had this name before.
                        let same =
                            |log: &mut Log| log.segments.generation() == segment.generation && !log.is_renaming();
                        if partition.with(same) == Some(true) {
                            self.files.keep_index(path, bytes.clone());
                        }
                        return Ok(bytes);
                    }
                    Some(why) => why.to_owned(),
                }
            }
            Err(error) => error.to_string(),
        };
        self.suspect_index(partition, base, segment.generation, &wrong);
        Ok(Bytes::new())
    }

    /// Returns the largest timestamp of a complete segment, -1 if it has none, and reads it only once. `None` while the
    /// indexes of the segment are being rebuilt.
    pub(crate) async fn largest_timestamp(
        self: &Rc<Self>,
        partition: &Rc<Partition>,
        base: i64,
    ) -> Result<Option<i64>, ReadError> {
        let known = |log: &mut Log| (log.segments.generation(), log.segments.at(base).and_then(|s| s.max_timestamp));
        let (generation, known) = partition.with(known).unzip();
        if let Some(Some(known)) = known {
            return Ok(Some(known));
        }
        let index = self.sealed_index(partition, base, FileKind::TimeIndex).await?;
        let timestamp = TimeEntry::last(&index, base).map_or(-1, |entry| entry.timestamp);
        let found = partition.with(|log| {
            // Compaction may have joined the segment with later ones meanwhile.
            let same = Some(log.segments.generation()) == generation;
            let Some(segment) = log.segments.at_mut(base).filter(|_| same) else { return Some(timestamp) };
            // It is known already if the index was wrong, and has been rebuilt.
            (!segment.is_rebuilding()).then(|| *segment.max_timestamp.get_or_insert(timestamp))
        });
        Ok(found.unwrap_or(Some(timestamp)))
    }

    /// Rebuilds the offset and time index of a segment, because one of them is wrong. Does nothing if the log's
    /// segments changed since `generation`.
    pub(crate) fn suspect_index(self: &Rc<Self>, partition: &Rc<Partition>, base: i64, generation: u64, why: &str) {
        self.start_rebuild(partition, base, generation, why, false);
    }

    /// As [`Self::suspect_index`], for a wrong transaction index. Readers that need it wait until it is rebuilt.
    pub(super) fn suspect_txn_index(self: &Rc<Self>, partition: &Rc<Partition>, base: i64, generation: u64, why: &str) {
        self.start_rebuild(partition, base, generation, why, true);
    }

    fn start_rebuild(self: &Rc<Self>, partition: &Rc<Partition>, base: i64, generation: u64, why: &str, txn: bool) {
        let begin = partition.with(|log| {
            let busy = log.segments.iter().any(Segment::is_rebuilding);
            let same = log.segments.generation() == generation;
            // A rebuild that is under way makes the transaction index, too, if that is unknown.
            let segment = log.segments.at_mut(base).filter(|s| same && s.is_sealed() && (txn || !s.is_rebuilding()))?;
            segment.rebuild();
            if txn {
                segment.txn_file = TxnFile::Unknown;
            }
            Some(!busy)
        });
        let Some(begin) = begin.flatten() else { return };
        tracing::warn!(partition = %partition.dir_name(), segment = base, why, "index is corrupt; rebuilding the indexes of the segment");
        for kind in [FileKind::OffsetIndex, FileKind::TimeIndex, FileKind::TxnIndex] {
            self.files.forget(&self.files.segment_path(partition, base, kind));
        }
        // A rebuild that is already under way continues with this segment.
        if begin {
            self.rebuild_in_background(partition.clone());
        }
    }

    async fn find_fault(
        self: &Rc<Self>,
        partition: &Rc<Partition>,
        segment: Sealed,
        kind: FileKind,
        bytes: &Bytes,
    ) -> Result<Option<&'static str>, ReadError> {
        let Sealed { base, end, size, .. } = segment;
        let offsets = kind == FileKind::OffsetIndex;
        let sound =
            if offsets { offset_index_is_sound(bytes, base, end, size) } else { time_index_is_sound(bytes, base, end) };
        if !sound {
            return Ok(Some("its entries are out of order, or do not belong to this segment"));
        }
        let checked = |s: &Segment| if offsets { s.offsets_are_checked() } else { s.times_are_checked() };
        if partition.with(|log| log.segments.at(base).is_some_and(checked)) == Some(true) {
            return Ok(None);
        }
        let wrong = match offsets {
            true => self.offsets_against_batches(partition, segment, bytes).await?,
            false => self.times_against_batches(partition, segment, bytes).await?,
        };
        partition.with(|log| {
            let same = log.segments.generation() == segment.generation && wrong.is_none();
            let Some(segment) = log.segments.at_mut(base).filter(|_| same) else { return };
            if offsets {
                return segment.offsets_checked();
            }
            segment.times_checked();
            // Searches by time skip the segment from now on without reading the index.
            segment.max_timestamp = segment.max_timestamp.or(TimeEntry::last(bytes, base).map(|last| last.timestamp));
        });
        Ok(wrong)
    }

    /// Checks that the last entry names a batch, and that it is not far from the segment's end. Returns what is wrong,
    /// if anything.
    async fn offsets_against_batches(
        &self,
        partition: &Partition,
        segment: Sealed,
        index: &[u8],
    ) -> Result<Option<&'static str>, ReadError> {
        let last = OffsetEntry::last(index, segment.base);
        let from = last.map_or(0, |entry| u64::from(entry.position));
        let mut named = None;
        self.walk(partition, segment, from, |header| {
            named = Some(*header);
            ControlFlow::Break(())
        })
        .await?;
        let Some(header) = named else { return Ok(last.map(|_| "its last entry does not point to a batch")) };
        // Kafka writes one entry for several batches that were appended together, with the last offset of them all.
        if last.is_some_and(|entry| header.last_offset().0 > entry.offset) {
            return Ok(Some("its last entry points to a different batch"));
        }
        let config = partition.spec.borrow().config.clone();
        // One large batch may follow the last entry without an entry of its own.
        let near = WALK_BYTES_MAX + 4 * config.index_interval_bytes + config.max_message_bytes as u64;
        let rest = segment.size.saturating_sub(from + header.size_in_bytes() as u64);
        if rest <= near {
            return Ok(None);
        }
        // That batch may be larger than `max.message.bytes` allows now. A new index would have no entry for it, either.
        let walk = self.walk(partition, segment, from, |_| ControlFlow::Continue(())).await?;
        Ok((walk != Walk::Done).then_some("it ends long before the segment does"))
    }

    /// Checks that the last entry matches its batch, and that no batch after it has a larger timestamp. Returns what is
    /// wrong, if anything.
    async fn times_against_batches(
        self: &Rc<Self>,
        partition: &Rc<Partition>,
        segment: Sealed,
        index: &[u8],
    ) -> Result<Option<&'static str>, ReadError> {
        let offsets = Box::pin(self.sealed_index(partition, segment.base, FileKind::OffsetIndex)).await?;
        let last = TimeEntry::last(index, segment.base);
        let from = last.map_or(0, |entry| OffsetEntry::lookup(&offsets, segment.base, entry.offset));
        let largest = last.map_or(-1, |entry| entry.timestamp);
        let (mut named, mut later) = (last.is_none(), false);
        let walk = self.walk(partition, segment, u64::from(from), |header| {
            if named {
                later |= header.record_count > 0 && header.max_timestamp > largest;
            } else if last.is_some_and(|entry| header.last_offset().0 >= entry.offset) {
                named = header.max_timestamp == largest;
                later = !named;
            }
            if later { ControlFlow::Break(()) } else { ControlFlow::Continue(()) }
        });
        let walk = walk.await?;
        Ok(match (later, named) {
            (true, true) => Some("a batch after its last entry has a later timestamp"),
            (true, false) => Some("its last entry does not match its batch"),
            (false, false) if walk != Walk::Far => Some("its last entry does not point to a batch"),
            (false, _) => None,
        })
    }

    /// Calls `found` for each batch from byte `from` on, until `found` breaks or [`WALK_BYTES_MAX`] is reached.
    async fn walk(
        &self,
        partition: &Partition,
        segment: Sealed,
        from: u64,
        mut found: impl FnMut(&RecordBatchHeader) -> ControlFlow<()>,
    ) -> Result<Walk, ReadError> {
        let file = self.files.open_segment(partition, segment.base).await.map_err(read_failed)?;
        let (mut at, mut piece_at, mut piece) = (from, from, Bytes::new());
        while at < segment.size {
            if at - from >= WALK_BYTES_MAX {
                return Ok(Walk::Far);
            }
            if at + batch::HEADER_LEN as u64 > piece_at + piece.len() as u64 {
                (piece_at, piece) = (at, file.read_at(at, WALK_PIECE).await.map_err(read_failed)?);
            }
            let Ok(header) = batch::parse_header(&piece[(at - piece_at) as usize..]) else { return Ok(Walk::Lost) };
            if header.base_offset.0 < segment.base || header.last_offset().0 >= segment.end {
                return Ok(Walk::Lost);
            }
            if found(&header).is_break() {
                return Ok(Walk::Done);
            }
            at += header.size_in_bytes() as u64;
        }
        Ok(Walk::Done)
    }
}

pub(super) fn sealed(partition: &Partition, base: i64) -> Option<Sealed> {
    let found = partition.with(|log| {
        let at = log.segments.iter().position(|s| s.base == base && s.is_sealed())?;
        let (segment, end) = (&log.segments[at], log.end_of_segment(at));
        let (size, rebuilding) = (segment.size, segment.is_rebuilding());
        Some(Sealed { base, end, size, rebuilding, generation: log.segments.generation() })
    });
    found.flatten()
}
