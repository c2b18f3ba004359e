//! Records without timestamps (-1, from clients that set none). As in Kafka, a segment that has only such records is as
//! old as its file. `segment.ms` counts from the first retention pass that finds the segment after it was begun or its
//! log was loaded.

use crate::partition::{Log, Partition, Segment};
use crate::retention::Retention;
use crate::types::StoreError;
use coreline_formats::ids::PartitionId;
use coreline_formats::log::retention::SegmentFacts;
use coreline_io::Monotonic;
use std::cell::RefCell;
use std::collections::BTreeMap;

/// Modification times of segment files without timestamps. Maps the base offset to the segment's end offset when the
/// time was read, and the time in milliseconds.
#[derive(Debug, Default)]
pub(super) struct FileTimes(BTreeMap<i64, (i64, i64)>);

impl FileTimes {
    /// Returns the segments of a log as input for the retention plan.
    pub(super) fn segments(&self, log: &Log, now_ms: i64) -> Vec<SegmentFacts> {
        let facts = |(at, segment): (usize, &Segment)| {
            let end = log.end_of_segment(at);
            let newest_ms = match segment.max_timestamp {
                // Some batches are not in the file yet, so they are newer than its modification time.
                Some(none) if none < 0 && log.flushed_end() < end => Some(now_ms),
                Some(none) if none < 0 => self.0.get(&segment.base).filter(|known| known.0 == end).map(|known| known.1),
                known => known,
            };
            SegmentFacts { base: segment.base, size: segment.size, newest_ms }
        };
        log.segments.iter().enumerate().map(facts).collect()
    }
}

/// Active segments without timestamps: for each partition, the segment's base offset and when a retention pass first
/// saw it.
#[derive(Debug, Default)]
pub(super) struct UntimedSegments(pub(super) RefCell<BTreeMap<PartitionId, (i64, Monotonic)>>);

impl UntimedSegments {
    pub(super) fn forget_all_but(&self, is_here: impl Fn(PartitionId) -> bool) {
        self.0.borrow_mut().retain(|id, _| is_here(*id));
    }
}

impl Retention {
    /// Adds the modification time of a segment's file to `times`. Returns false if the segment is gone.
    pub(super) async fn read_file_time(
        &self,
        partition: &Partition,
        base: i64,
        times: &mut FileTimes,
    ) -> Result<bool, StoreError> {
        // Read the end offset before the file's time: the time does not cover batches that arrive in between.
        let end = partition.with(|log| {
            let segment = log.segments.iter().position(|s| s.base == base);
            segment.map(|segment| log.end_of_segment(segment))
        });
        let (Some(end), Some(time)) = (end.flatten(), self.storage.files.file_time(partition, base).await?) else {
            return Ok(false);
        };
        times.0.insert(base, (end, time));
        Ok(true)
    }

    /// Marks the active segment to be rolled before the next batch if it has no timestamps and is older than
    /// `segment.ms`. An append cannot detect this: it compares the timestamps of records.
    pub(super) fn close_untimed(&self, partition: &Partition) {
        let (config, now) = (partition.spec.borrow().config.clone(), self.common.rt.now());
        let mut known = self.untimed.0.borrow_mut();
        partition.with(|log| {
            let active = log.segments.active();
            if active.size == 0 || active.first_timestamp.is_none_or(|first| first >= 0) {
                known.remove(&partition.id);
                return;
            }
            let begun = known.entry(partition.id).or_insert((active.base, now));
            if begun.0 != active.base {
                *begun = (active.base, now);
            }
            let waited_ms = i64::try_from(now.since(begun.1).as_millis()).unwrap_or(i64::MAX);
            log.segments.close_after(waited_ms, &config);
        });
    }
}

/// Returns true if it is known that no record of this segment has a timestamp.
pub(super) fn has_no_times(partition: &Partition, base: i64) -> bool {
    let is_untimed = |s: &Segment| s.max_timestamp.is_some_and(|t| t < 0);
    partition.with(|log| log.segments.at(base).is_some_and(is_untimed)) == Some(true)
}
