//! Decides when a segment rolls: by its size, by its age (`segment.ms`, `segment.jitter.ms`, `max.compaction.lag.ms`),
//! or because its index is full.

use super::batch::RecordBatchHeader;
use super::log_config::LogConfig;
use crate::ids::mix;

impl LogConfig {
    /// The age at which a segment rolls. In a compacted topic it is at most `max.compaction.lag.ms`, because only
    /// closed segments are compacted.
    pub fn roll_ms(&self) -> i64 {
        if self.compacted && self.max_compaction_lag_ms > 0 {
            self.segment_ms.min(self.max_compaction_lag_ms)
        } else {
            self.segment_ms
        }
    }
}

/// Returns how much earlier than `segment.ms` the segment at `base` rolls: less than `segment.jitter.ms`. The time
/// differs between logs (`salt`) and between segments, so that they do not all roll at once.
pub fn roll_jitter_ms(salt: u64, base: i64, jitter_ms: i64, segment_ms: i64) -> i64 {
    let most = jitter_ms.min(segment_ms).max(0).unsigned_abs();
    if most == 0 {
        return 0;
    }
    let hash = mix(salt ^ base.unsigned_abs());
    i64::try_from(hash % most).expect("less than an i64")
}

/// The segment to which batches are appended.
#[derive(Clone, Copy, Debug)]
pub struct ActiveSegment {
    /// Offset of its first record.
    pub base: i64,
    /// Bytes of its batches.
    pub size: u64,
    /// The largest timestamp of its first batch.
    pub first_timestamp: Option<i64>,
}

impl ActiveSegment {
    /// True if a batch of `len` bytes must begin the next segment: by `segment.bytes`, by `segment.ms` (measured by
    /// record timestamps, as in Kafka), because the index is full, or because the batch's offsets are too far from the
    /// segment's base offset.
    #[inline]
    pub fn is_full(&self, config: &LogConfig, jitter_salt: u64, header: &RecordBatchHeader, len: u64) -> bool {
        if self.size == 0 {
            return false;
        }
        let first = self.first_timestamp.filter(|first| *first >= 0);
        let waited_ms = first.map_or(0, |first| header.max_timestamp.saturating_sub(first));
        let jitter_ms = roll_jitter_ms(jitter_salt, self.base, config.segment_jitter_ms, config.roll_ms());
        let index_entries_max = config.segment_index_bytes / 8;
        self.size + len > config.segment_bytes
            || waited_ms > config.roll_ms() - jitter_ms
            || self.size / config.index_interval_bytes.max(1) >= index_entries_max
            || self.overflows(header, len)
    }

    /// True if the indexes of the segment could not hold the position or the offsets of a batch of `len` bytes.
    pub fn overflows(&self, header: &RecordBatchHeader, len: u64) -> bool {
        self.size > 0 && (self.size + len > i32::MAX as u64 || header.last_offset().0 - self.base > i64::from(i32::MAX))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn jitter_is_less_than_both_bounds() {
        for base in 0..200 {
            assert!((0..7).contains(&roll_jitter_ms(3, base, 7, 100)) && roll_jitter_ms(3, base, 100, 9) < 9);
        }
        assert_eq!(roll_jitter_ms(3, 5, 0, 100), 0);
        assert!(
            (0..50).map(|b| roll_jitter_ms(1, b, 1_000, 1_000)).collect::<std::collections::BTreeSet<_>>().len() > 40
        );
    }
}
