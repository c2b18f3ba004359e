//! Where readers find the batches of a log: in memory, or in which segment.

use super::Log;
use super::tail::{RunRef, TailBatch};
use crate::types::{Isolation, ReadError, ReadRequest, ReadResult};
use coreline_formats::ids::Offset;
use coreline_formats::log::index::TimeEntry;

/// What a read finds in memory: the result, or where to look on disk.
pub(crate) enum ReadPlan {
    Done(ReadResult),
    Cold(ColdRead),
    /// Segment files are being renamed: plan again when that is done.
    Wait,
}

/// An index of a segment that is not sealed.
pub(crate) struct GrowingIndex {
    /// The valid bytes of its file.
    pub(crate) written: u64,
    /// The entries that are not in the file yet.
    pub(crate) pending: Vec<u8>,
}

/// A read from one segment.
pub(crate) struct ColdRead {
    /// The result, without its records.
    pub(crate) result: ReadResult,
    pub(crate) segment: i64,
    /// End of the bytes to read from disk: later batches are in the tail, or there are none.
    pub(crate) end_position: u64,
    /// No batch before `end_position` has this offset, or a later one.
    pub(crate) end_offset: i64,
    /// Bytes of the segment that are in the tail and that this reader may see.
    pub(crate) resident_bytes: u64,
    /// The size of the earlier segments.
    pub(crate) bytes_before: u64,
    /// The offset index of a growing segment; `None` for a sealed one.
    pub(crate) growing: Option<GrowingIndex>,
    /// The reader may see offsets below this one.
    pub(crate) limit: i64,
    pub(crate) generation: u64,
}

impl Log {
    /// Decides where to read from. `after`: segments up to this one have no batches from the requested offset on.
    pub(crate) fn plan_read(&self, request: &ReadRequest, after: Option<i64>) -> Result<ReadPlan, ReadError> {
        let ends = self.ends();
        let offset = request.offset.0;
        self.check_range(offset)?;
        let limit = match request.isolation {
            Isolation::Replica => Offset(self.fetchable_end()),
            isolation => ends.readable(isolation),
        };
        let result = ReadResult {
            high_watermark: ends.high_watermark,
            last_stable_offset: ends.last_stable,
            end_bounds: self.end_bounds(),
            log_start_offset: ends.log_start,
            followers_begin: Offset(self.followers_begin()),
            ..ReadResult::default()
        };
        if offset >= limit.0 {
            return Ok(ReadPlan::Done(result));
        }
        if request.max_bytes == 0 && !request.at_least_one {
            // The size of the next batch is not worth a read from the disk.
            return Ok(ReadPlan::Done(ReadResult { behind: true, ..result }));
        }
        let segment = match after {
            None => Some(self.segments.holding(offset)),
            Some(base) => self.segments.get(self.segments.partition_point(|s| s.base <= base)),
        };
        // Compaction may have removed everything between the requested offset and the tail. Then read from the start of
        // the tail.
        let resident = self.tail.start().filter(|start| after.is_some() && segment.is_none_or(|s| *start <= s.base));
        if let Some(from) = self.tail.find(offset).or(resident.map(|_| 0)) {
            return Ok(self.read_tail(request, from, limit.0, result));
        }
        let Some(segment) = segment else { return Ok(ReadPlan::Done(result)) };
        if self.is_renaming() {
            return Ok(ReadPlan::Wait);
        }
        let of_segment = |b: &&TailBatch| self.segments.holding(b.base).base == segment.base;
        let next = self.tail.get(0).filter(of_segment);
        let resident_bytes = next.filter(|first| first.last < limit.0).map_or(0, |first| {
            let unreadable = self.tail.find(limit.0).and_then(|at| self.tail.get(at)).filter(of_segment);
            unreadable.map_or(segment.size, |b| b.position) - first.position
        });
        let following = self.segments.get(self.segments.partition_point(|s| s.base <= segment.base));
        Ok(ReadPlan::Cold(ColdRead {
            result: ReadResult { behind: self.is_behind(segment.base, limit.0), ..result },
            segment: segment.base,
            end_position: next.map_or(segment.size, |b| b.position),
            end_offset: following.map_or(self.end(), |following| following.base),
            resident_bytes,
            bytes_before: self.segments.bytes_before(segment.base),
            growing: segment
                .index()
                .map(|i| GrowingIndex { written: i.offsets.written, pending: i.offsets.pending.clone() }),
            limit: limit.0,
            generation: self.segments.generation(),
        }))
    }

    /// Reads from batch `from` of the tail on, up to offset `limit`.
    fn read_tail(&self, request: &ReadRequest, from: usize, limit: i64, mut result: ReadResult) -> ReadPlan {
        let mut end = request.offset.0;
        let mut left_out = 0;
        let gathered = self.tail.gather(from, |b, taken| {
            let first = taken == 0 && request.at_least_one;
            let take = b.last < limit && (first || taken + b.len as usize <= request.max_bytes);
            if take {
                end = b.last + 1;
            } else if b.last < limit {
                left_out = b.len as usize;
            }
            take
        });
        debug_assert!(end <= limit, "a read up to offset {limit} ends at {end}");
        result.behind = self.tail.get(from).is_some_and(|first| self.is_behind(first.base, limit));
        result.available = gathered.bytes + left_out;
        result.records = gathered.parts;
        result.end = Offset(end);
        ReadPlan::Done(result)
    }

    /// Returns true if the last record before `limit` is in a later segment than `offset`.
    fn is_behind(&self, offset: i64, limit: i64) -> bool {
        let segments = &self.segments;
        // Most readers are in the last segment: check that first, without a search.
        offset < segments.active().base && segments.index_of(offset) < segments.index_of(limit - 1)
    }

    /// Returns the number of bytes from `offset` on. It is exact for batches in memory, and if its position in a
    /// segment is `known`. Elsewhere, it assumes that all records of a segment have the same size.
    pub(crate) fn bytes_from(&self, offset: i64, known: impl FnOnce(i64) -> Option<u64>) -> u64 {
        if offset >= self.log_end {
            return 0;
        }
        let resident = self.tail.find(offset).and_then(|at| self.tail.get(at));
        let at = self.segments.index_of(resident.map_or(offset, |batch| batch.base));
        let segment = &self.segments[at];
        let position = match resident {
            Some(batch) => batch.position,
            None => known(segment.base).unwrap_or_else(|| {
                let before = u128::from((offset - segment.base).max(0).unsigned_abs());
                let all = u128::from((self.end_of_segment(at) - segment.base).max(1).unsigned_abs());
                (u128::from(segment.size) * before / all) as u64
            }),
        };
        let later: u64 = self.segments[at + 1..].iter().map(|segment| segment.size).sum();
        segment.size.saturating_sub(position) + later
    }

    /// Returns the largest timestamp of the batches in memory from the log start to the high watermark. Memory may
    /// still hold batches of segments that retention has deleted.
    pub(crate) fn resident_max(&self) -> Option<TimeEntry> {
        let mut best: Option<TimeEntry> = None;
        let first = self.tail.find(self.log_start).unwrap_or(0);
        let batches = (first..self.tail.len()).filter_map(|at| self.tail.get(at));
        for batch in batches.take_while(|b| b.last < self.high_watermark) {
            if best.is_none_or(|b| batch.max_timestamp > b.timestamp) {
                best = Some(TimeEntry { timestamp: batch.max_timestamp, offset: batch.last });
            }
        }
        best
    }

    #[cfg(test)]
    pub(crate) fn resident_batches(&self) -> usize {
        self.tail.len()
    }

    /// Returns true if `offset` is before the batches in memory.
    pub(crate) fn is_on_disk_only(&self, offset: Offset) -> bool {
        offset.0 < self.tail.start().unwrap_or(self.log_end)
    }

    /// Frees a run of batches that readers had a while to use, and those before it, as far as they are in segments.
    pub(crate) fn evict(&mut self, run: RunRef) {
        self.tail.evict(run.run, self.flushed_end.min(self.committed_end));
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::partition::Segment;
    use bytes::Bytes;

    #[test]
    fn the_largest_timestamp_in_memory_is_of_a_record_that_is_there() {
        let mut log = Log::new(0, 0, vec![Segment::new(0)]);
        for (base, timestamp) in [(0, 900), (10, 50), (20, 70), (30, 800)] {
            log.tail.push(base, base + 9, timestamp, 0, Bytes::from_static(b"batch"));
        }
        log.high_watermark = 30;
        for (log_start, expected) in [(0, Some((900, 9))), (10, Some((70, 29))), (25, Some((70, 29))), (30, None)] {
            log.log_start = log_start;
            let found = log.resident_max().map(|entry| (entry.timestamp, entry.offset));
            assert_eq!(found, expected, "with log start {log_start}");
        }
    }
}
