//! What a flush or a direct write moves next from a log's memory to its files, and how far they are.

use super::segments_lock::SegmentsLock;
use super::tail::{RunRef, TailBatch};
use super::{Log, Segment};
use bytes::Bytes;
use coreline_formats::log::partition_state::PRODUCERS_BYTES_MAX;
use coreline_io::BLOCK;

/// Limit on the bytes of one write to a segment.
pub(crate) const PIECE_BYTES_MAX: usize = 4 << 20;

/// One write to a segment.
#[derive(Debug)]
pub(crate) struct Piece {
    pub(crate) segment_base: i64,
    /// True if the segment's file must be created.
    pub(crate) create: bool,
    /// Position of the new bytes in the segment.
    pub(crate) position: u64,
    /// The bytes of the block before `position`, which are written again with it; `None` if they are not in the tail.
    pub(crate) prefix: Option<Vec<Bytes>>,
    /// The batches, and sometimes the beginning of the next ones: see [`Log::rest_of_block`].
    pub(crate) parts: Vec<Bytes>,
    /// Size of the batches.
    pub(crate) bytes: usize,
    /// The offset after the last batch.
    pub(crate) end: i64,
    pub(crate) batches: Vec<TailBatch>,
}

impl Piece {
    /// Returns the number of bytes of the block before `position`.
    pub(crate) fn prefix_len(&self) -> usize {
        (self.position % BLOCK as u64) as usize
    }

    /// Asserts the order of writes that recovery relies on, just before this piece is written to `log`.
    pub(crate) fn assert_may_write(&self, log: &Log) {
        log.assert_segments_locked();
        assert!(log.files.has_directory(), "the directory and partition.metadata come before the first segment");
        assert!(!log.files.has_surplus(), "what a failed write has left is truncated before the next write");
        assert_eq!(self.batches[0].base, log.flushed_end, "segments have no gaps");
        // So only the last segment can end with a torn batch.
        let previous = log.segments.index_of(self.segment_base).checked_sub(1).map(|at| &log.segments[at]);
        assert!(previous.is_none_or(Segment::is_sealed), "a segment is sealed before the next one is written");
    }
}

/// What can be released after a write to a segment.
#[derive(Debug, Default)]
pub(crate) struct Freed {
    /// Bytes that no longer count as journaled and unflushed.
    pub(crate) journaled: usize,
    /// Runs of the tail that may be evicted.
    pub(crate) runs: Vec<RunRef>,
}

/// How far a log is written to its segments.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Flushed {
    /// The segment with the last flushed batch.
    pub(crate) segment: i64,
    /// The offset after that batch.
    pub(crate) end: i64,
    /// True if everything up to there is synced.
    pub(crate) is_synced: bool,
}

impl Log {
    /// Returns the end of the batches that are written to segments.
    pub(crate) fn flushed_end(&self) -> i64 {
        self.flushed_end
    }

    /// Returns the end of the batches that are written to segments and synced.
    pub(crate) fn synced_end(&self) -> i64 {
        self.synced_end
    }

    pub(crate) fn flushed(&self) -> Flushed {
        let segment = self.segments.holding((self.flushed_end - 1).max(0)).base;
        Flushed { segment, end: self.flushed_end, is_synced: self.flushed_end <= self.synced_end }
    }

    /// Returns true if a write to the active segment could begin at once, and no other file would have to change with it.
    pub(crate) fn lacks_only_batches(&self) -> bool {
        self.segments_lock == SegmentsLock::Free && self.segments.active().is_on_disk() && self.files.is_current()
    }

    /// Returns the next write to a segment: batches of one segment that are not flushed, up to offset `limit`. At most
    /// `bytes_max` bytes, unless the first batch is larger.
    pub(crate) fn next_piece(&self, limit: i64, bytes_max: usize) -> Option<Piece> {
        if self.flushed_end >= limit {
            return None;
        }
        let from = self.tail.find(self.flushed_end).expect("what is not flushed is resident");
        let first = *self.tail.get(from)?;
        let at = self.segments.index_of(first.base);
        let segment = &self.segments[at];
        let next_base = self.segments.get(at + 1).map_or(i64::MAX, |s| s.base);
        let mut batches = Vec::new();
        let gathered = self.tail.gather(from, |b, taken| {
            let fits = taken == 0 || taken + b.len as usize <= bytes_max;
            let take = fits && b.last < limit && b.base < next_base;
            if take {
                batches.push(*b);
            }
            take
        });
        let end = batches.last()?.last + 1;
        let prefix = self.tail.bytes_before(from, (first.position % BLOCK as u64) as usize);
        let mut parts = gathered.parts;
        parts.extend(self.rest_of_block(from + batches.len(), first.position + gathered.bytes as u64));
        Some(Piece {
            segment_base: segment.base,
            create: !segment.is_on_disk(),
            position: first.position,
            prefix,
            parts,
            bytes: gathered.bytes,
            end,
            batches,
        })
    }

    /// Returns what a write that ends at `position` of a segment must have after it, up to the end of the block: the beginning
    /// of the batches from index `next` of the tail on, if the file may have them there already.
    ///
    /// A flush before the last crash may have written them, and the journal may have noted it. Zeros would replace the
    /// beginning of the next batch until that is written, and a load after another crash might not notice.
    ///
    /// The next batch may belong to the next segment by now, because `segment.bytes` was lowered. This file has it all
    /// the same until it is sealed.
    fn rest_of_block(&self, next: usize, position: u64) -> Vec<Bytes> {
        let mut room = (position.next_multiple_of(BLOCK as u64) - position) as usize;
        let unseen_end = self.files.unseen_end();
        let mut parts = self.tail.gather(next, |b, taken| taken < room && b.last < unseen_end).parts;
        for part in &mut parts {
            part.truncate(room);
            room -= part.len();
        }
        parts
    }

    /// Returns the committed end and a snapshot of the producer state there. `None` if `piece` does not end there, if
    /// there are no producers, or if there are too many for a partition state.
    pub(crate) fn producers_when_written(&self, piece: &Piece) -> Option<(i64, Vec<u8>)> {
        let is_known = piece.end == self.committed_end && !self.producers.states().is_empty();
        (is_known && self.producers_fit()).then(|| (piece.end, self.producers.snapshot_at(piece.end)))
    }

    /// Returns a snapshot of the producer state at offset `end`: empty if there are no producers, `None` if the state
    /// at `end` is not known or too large. `written`: the result of [`Self::producers_when_written`] for the last piece.
    pub(super) fn producers_at(&self, end: i64, written: Option<(i64, Vec<u8>)>) -> Option<Vec<u8>> {
        match written {
            Some((at, producers)) if at == end => Some(producers),
            _ if self.producers.states().is_empty() => Some(Vec::new()),
            _ => (self.log_end == end && self.producers_fit()).then(|| self.producers.states().encode_snapshot()),
        }
    }

    /// Returns false if the producers are too many for a partition state. They may be a million, for example if each
    /// producer sends one record and ends: no flush should encode them all for nothing.
    fn producers_fit(&self) -> bool {
        self.producers.states().snapshot_len_min() <= PRODUCERS_BYTES_MAX
    }

    /// Asserts that the flushed batches of the segment at `base` are durable. Index entries must not point at others.
    pub(crate) fn assert_synced(&self, base: i64) {
        let end = self.flushed_end_of(base);
        assert!(end <= self.synced_end, "segment {base} is written up to {end}, but synced up to {}", self.synced_end);
    }

    /// Records that a piece was written to its segment, and adds its batches to the indexes.
    pub(crate) fn piece_written(&mut self, piece: &Piece, interval: u64) -> Freed {
        assert_eq!(piece.batches[0].base, self.flushed_end);
        let from = self.flushed_end;
        let index = self.segments.at_mut(piece.segment_base).expect("the segment that was written").written();
        for b in &piece.batches {
            index.on_batch(b.base, b.last, b.max_timestamp, b.position, b.len, interval);
        }
        self.flushed_end = piece.end;
        let journaled =
            piece.batches.iter().filter(|b| b.last < self.committed_end).map(|b| b.len as usize).sum::<usize>();
        let journaled = journaled.min(self.journaled_bytes);
        self.journaled_bytes -= journaled;
        Freed { journaled, runs: self.newly_cached(from) }
    }

    /// Notes that the disk had no room for a piece. What the write left of it must be removed before the next write. But the
    /// file may have had the first batches before, and the journal may have noted that: these stay.
    ///
    /// Even if all of them stay, the write counts as failed until the file is synced. Meanwhile, appends to this log go past
    /// the journal, and find no room either. If the journal took them all, they could need more room than a deletion makes.
    pub(crate) fn piece_refused(&mut self, piece: &Piece) {
        let unseen_end = self.files.unseen_end();
        let new = piece.batches.iter().find(|b| unseen_end <= b.base);
        // No file is that long, so nothing is removed if no batch is new.
        let position = new.map_or(u64::MAX, |batch| batch.position);
        self.files.write_failed(piece.segment_base, position);
    }

    /// Returns the base offset of the segment that may have more batches than count as flushed, after a crash.
    pub(crate) fn unseen_segment(&self) -> Option<i64> {
        let is_unseen = self.flushed_end < self.files.unseen_end().min(self.end());
        is_unseen.then(|| self.segments.holding(self.flushed_end).base)
    }

    /// Notes the durable length of the segment file at `base`. No flush before the last crash has written the batches after
    /// it, so a follower can remove them without a flush, for which a full disk has no room.
    pub(crate) fn file_ends_at(&mut self, base: i64, len: u64) {
        let Some(first) = self.tail.find(self.flushed_end) else { return };
        let unseen = (first..).map_while(|at| self.tail.get(at)).take_while(|b| b.base < self.files.unseen_end());
        let mut own = unseen.take_while(|b| self.segments.holding(b.base).base == base);
        if let Some(absent) = own.find(|b| b.position >= len).map(|b| b.base) {
            self.files.may_reach(absent);
        }
    }

    /// Returns the runs that may be evicted from now on, of those with batches from offset `from` on. A direct write
    /// flushes batches before they are committed: they may be evicted only after the commit.
    pub(crate) fn newly_cached(&mut self, from: i64) -> Vec<RunRef> {
        self.tail.newly_cached(from, self.flushed_end.min(self.committed_end))
    }

    /// Records that all batches below `end` are durable in segments. Returns the end of all such batches, and how many
    /// acknowledged bytes were not durable until now.
    pub(crate) fn synced_to(&mut self, end: i64) -> (i64, u64) {
        assert!(end <= self.flushed_end, "synced up to {end}, but written up to {}", self.flushed_end);
        self.synced_end = self.synced_end.max(end);
        let is_whole = self.synced_end >= self.flushed_end;
        let acknowledged = if is_whole { self.unsynced.segments_synced() } else { 0 };
        (self.synced_end, acknowledged)
    }

    fn next_to_flush(&self) -> Option<&TailBatch> {
        self.tail.find(self.flushed_end).and_then(|at| self.tail.get(at))
    }

    /// Returns the leader epochs as text if their file must be written. If the write fails, the caller tells `files`.
    pub(crate) fn take_epochs_to_write(&mut self) -> Option<String> {
        // After a crash, those batches would count as records of a later epoch, and as equal to those of other replicas.
        assert!(!self.files.has_surplus(), "what a failed write has left is truncated before the epochs change");
        self.files.take_epochs().then(|| self.epochs.encode())
    }

    /// Returns the log start if its file must be written. If the write fails, the caller tells `files`.
    pub(crate) fn take_start_to_write(&mut self) -> Option<i64> {
        self.files.take_start().then_some(self.log_start)
    }

    /// Takes the next producer snapshot to write, if all batches before it are durable: its offset, its bytes, and the
    /// segment that ends or grows there.
    pub(crate) fn next_snapshot(&mut self) -> Option<(i64, Vec<u8>, i64)> {
        let (offset, bytes) = self.snapshots.next_due(self.synced_end)?;
        Some((offset, bytes, self.segments.holding((offset - 1).max(0)).base))
    }

    /// Returns the base offset of the first segment that is full and completely flushed, but not sealed yet.
    pub(crate) fn to_seal(&self) -> Option<i64> {
        let pair = self.segments.windows(2).find(|pair| !pair[0].is_sealed())?;
        (pair[1].base <= self.flushed_end).then_some(pair[0].base)
    }

    /// Returns true if a flush continues with indexes, snapshots or other small files, and not with batches.
    pub(crate) fn has_side_files_next(&self) -> bool {
        self.flushed_end == self.committed_end || self.to_seal().is_some()
    }

    /// Returns true if batches were appended since the load, or replayed from the journal by it.
    pub(crate) fn is_touched(&self) -> bool {
        self.touched
    }

    /// Takes a snapshot of the producers at the end of a log that is closed or handed over. Returns the segment whose
    /// files must be completed. `None` if nothing was added since the load.
    pub(crate) fn complete(&mut self) -> Option<i64> {
        if self.touched {
            self.snapshots.take_if_new(self.log_end, self.producers.states());
        }
        self.touched.then(|| self.segments.active().base)
    }

    /// Closes the active segment of a log that ends at `end` and is synced up to there. Returns false if it is not.
    pub(crate) fn roll_at(&mut self, end: i64) -> bool {
        let is_whole = self.log_end == end && self.synced_end == end;
        if is_whole && self.segments.active().size > 0 {
            // As at every roll, take a snapshot of the producer state: it must outlive the segments that it was built
            // from.
            self.snapshots.take_if_new(end, self.producers.states());
            self.segments.roll(end);
        }
        is_whole
    }

    /// Returns the end of the flushed batches of the segment at `base`.
    pub(crate) fn flushed_end_of(&self, base: i64) -> i64 {
        let next = self.segments.iter().map(|s| s.base).find(|next| *next > base);
        next.map_or(self.flushed_end, |next| next.min(self.flushed_end))
    }

    /// Returns the size of the flushed batches of the segment at `base`: its file ends there.
    pub(crate) fn flushed_size_of(&self, base: i64) -> Option<u64> {
        let next = self.next_to_flush().filter(|next| self.segments.holding(next.base).base == base);
        next.map(|next| next.position).or_else(|| Some(self.segments.at(base)?.size))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::partition::Segment;
    use coreline_formats::ids::{LeaderEpoch, Offset, ProducerEpoch, ProducerId};
    use coreline_formats::log::batch::{BatchBuilder, parse_header};
    use coreline_formats::log::producer_state::ProducerStates;

    #[test]
    fn a_flush_does_not_encode_more_producers_than_a_state_has_room_for() {
        for (producers, fit) in [(10, true), (1000, false)] {
            let mut states = ProducerStates::default();
            for id in 0..producers {
                let mut batch = BatchBuilder::default().producer(ProducerId(id), ProducerEpoch(0), 0);
                batch.push(0, None, Some(b"value"));
                let batch = batch.build(Offset(0), LeaderEpoch(0));
                states.update(&parse_header(&batch).expect("a header"));
            }
            let mut log = Log::new(0, 0, vec![Segment::new(0)]);
            log.producers.found(states);
            log.tail.push(0, 0, 0, 0, Bytes::from_static(b"batch"));
            (log.log_end, log.submitted_end, log.committed_end) = (1, 1, 1);
            let piece = log.next_piece(1, usize::MAX).expect("not flushed yet");
            assert_eq!(log.producers_when_written(&piece).is_some(), fit, "{producers} when written");
            assert_eq!(log.producers_at(1, None).is_some(), fit, "{producers} afterwards");
        }
    }
}
