//! What a log tells the next load of its files: the mark of its last flushed segment, its state, and the list of its
//! segments. They are stored outside the partition's directory, and describe only what is durable.

use super::index_builder::IndexBuilder;
use super::{Log, Segment, TxnFile};
use coreline_formats::ids::{LeaderEpoch, Offset};
use coreline_formats::log::partition_state::PartitionState;
use coreline_formats::log::partition_state::segment_list::SegmentList;
use coreline_formats::log::producer_state::ProducerStates;
use coreline_formats::log::segment_mark::SegmentMark;

impl Log {
    /// Returns the mark of everything that is synced. `None` during a flush, because the index already contains what
    /// the flush has written. Also `None` with producers or aborted transactions, which are known only for the end of
    /// the log.
    pub(crate) fn mark(&self) -> Option<SegmentMark> {
        let segment = self.segments.holding((self.flushed_end - 1).max(0));
        let plain = self.synced_end == self.flushed_end
            && segment.is_on_disk()
            && segment.txn_file == TxnFile::Missing
            && segment.aborted.is_empty()
            && self.producers.states().is_empty();
        let index = segment.index().filter(|_| plain)?;
        index.mark(segment.first_timestamp?, self.snapshots.bytes_since())
    }

    /// Returns the state of the partition's files. `None` if a part of them is not synced, or if a state cannot
    /// describe them. `producers` is the producer state at the end of the last flush, if that is known.
    pub(crate) fn state(&self, producers: Option<(i64, Vec<u8>)>) -> Option<PartitionState> {
        let at = self.segments.index_of((self.flushed_end - 1).max(0));
        let segment = &self.segments[at];
        let sealed = &self.segments[..at];
        let plain = self.synced_end == self.flushed_end
            && self.flushed_end > segment.base
            && self.files.is_settled()
            && !self.is_swapping()
            && self.unsynced.segment_bytes() == 0
            && segment.is_on_disk()
            && segment.aborted.is_empty()
            && sealed.iter().all(|s| s.is_sealed() && !s.is_rebuilding())
            && self.segments[..=at].iter().all(|s| s.txn_file == TxnFile::Missing)
            && self.epochs.latest().is_some();
        let index = segment.index().filter(|_| plain)?;
        let producers = self.producers_at(self.flushed_end, producers)?;
        let mark = index.mark(segment.first_timestamp?, self.snapshots.bytes_since())?;
        let (last_offset, last_time) = index.last_entries();
        let mut epochs = self.epochs.clone();
        epochs.truncate_from_end(Offset(self.flushed_end));
        Some(PartitionState {
            log_start: self.log_start,
            mark,
            last_offset,
            last_time,
            sealed: sealed.iter().map(|s| (s.base, s.size)).collect(),
            epochs,
            snapshots: self.snapshots.files().to_vec(),
            producers,
        })
    }

    /// Returns the log that a state describes, up to offset `to`.
    pub(crate) fn from_state(state: PartitionState, to: i64) -> Option<Self> {
        let PartitionState { mark, last_offset, last_time, sealed, epochs, snapshots, producers, .. } = state;
        let mut segments: Vec<Segment> = sealed.into_iter().map(|(base, size)| Segment::sealed(base, size)).collect();
        let mut active = Segment::sealed(mark.base, u64::from(mark.position));
        active.first_timestamp = Some(mark.first_timestamp);
        active.max_timestamp = Some(mark.max.timestamp);
        active.grow_again(IndexBuilder::at(&mark, last_offset, last_time)?, mark.index_bytes != (0, 0));
        segments.push(active);
        let mut log = Self::new(segments[0].base, to, segments);
        if !producers.is_empty() {
            log.producers.found(ProducerStates::decode_snapshot(&producers)?);
        }
        log.producers.committed(Offset(to));
        log.epochs = epochs;
        log.snapshots.found(snapshots, mark.bytes_since_snapshot);
        log.files.names_synced();
        (mark.base < to).then_some(log)
    }

    /// Returns the list of the log's durable segments. `None` if the log has no directory, or while compaction replaces
    /// segments.
    pub(crate) fn segment_list(&self, epoch: LeaderEpoch, rewrite: u64) -> Option<SegmentList> {
        if !self.files.has_directory() || self.is_swapping() {
            return None;
        }
        let mut bases: Vec<i64> =
            self.segments.iter().filter(|s| s.is_on_disk() && s.base < self.synced_end).map(|s| s.base).collect();
        // The name of the newest file may not be durable.
        let newest = if self.files.has_new_names() { bases.pop() } else { None };
        let end = newest.unwrap_or(self.synced_end);
        let has_deleted = bases.first().is_some_and(|first| *first < self.log_start) && self.files.has_start();
        let start = if has_deleted { self.log_start.min(end) } else { 0 };
        Some(SegmentList { epoch: Some(epoch), start, end, rewrite, bases })
    }
}
