//! Decides which segments of a log to delete, from its segments, settings and the time. `src/store/retention` does
//! the deletion.
//!
//! Kafka's rules (`retention.ms`, `retention.bytes`, the log start offset). Whole segments only, oldest first:
//!
//! ```text
//! segments   [0 ‥ 99]  [100 ‥ 199]  [200 ‥ 299]  [300 ‥ 340]   active, 41 records
//! start 150  deleted: all of it is before the start
//! size       ─────────  deleted while the rest of the log still has at least retention.bytes
//! age        ─────────  deleted while its max timestamp is more than retention.ms ago
//! ```
//! If the records of a segment have no timestamps, the modification time of its file counts.
//!
//! Nothing at or above the high watermark is deleted. If all segments are to be deleted, the active one is rolled
//! first.

/// The properties of a segment that the decision depends on.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct SegmentFacts {
    /// Offset of its first record.
    pub base: i64,
    /// Bytes of its batches.
    pub size: u64,
    /// The max timestamp of its records or, if they have none, the file's modification time. `None` if not read yet.
    pub newest_ms: Option<i64>,
}

/// The topic's settings for retention.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Policy {
    /// `cleanup.policy` contains `delete`. Otherwise only segments before the log start offset are deleted.
    pub deletes: bool,
    /// `retention.ms`; negative: no limit.
    pub retention_ms: i64,
    /// `retention.bytes`; negative: no limit.
    pub retention_bytes: i64,
}

impl Policy {
    /// Returns that of a topic with these settings.
    pub const fn of(config: &super::log_config::LogConfig) -> Self {
        Self { deletes: config.deletes, retention_ms: config.retention_ms, retention_bytes: config.retention_bytes }
    }
}

/// The properties of a log that the decision depends on. `start ≤ high_watermark ≤ end`; there is at least one segment,
/// in order.
#[derive(Clone, Copy, Debug)]
pub struct LogFacts<'a> {
    /// Oldest first; the last one is active.
    pub segments: &'a [SegmentFacts],
    /// The log start offset.
    pub start: i64,
    /// The high watermark.
    pub high_watermark: i64,
    /// The log end offset.
    pub end: i64,
    /// Bytes above the high watermark. They may be truncated, so they do not count towards `retention.bytes`.
    pub waiting_bytes: u64,
}

/// The local part of a tiered log on its leader. `start ≤ last_stable ≤ high_watermark ≤ end`.
#[derive(Clone, Debug, Default)]
pub struct LocalFacts {
    /// The local log start offset.
    pub start: i64,
    /// Where local retention would let the log begin; at least `start`.
    pub due: i64,
    /// The last stable offset.
    pub last_stable: i64,
    /// The high watermark.
    pub high_watermark: i64,
    /// The log end offset.
    pub end: i64,
    /// Bytes above the high watermark.
    pub waiting_bytes: u64,
    /// The base offset and the size of each segment. The last one is active.
    pub segments: Vec<(i64, u64)>,
    /// The leader epochs of the local records.
    pub epochs: super::leader_epochs::LeaderEpochs,
}

/// The decision.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Plan {
    /// Delete nothing. By age alone nothing is due before `until_ms` (`None`: never).
    Keep {
        /// Wall-clock milliseconds.
        until_ms: Option<i64>,
    },
    /// First find out the age of the segment with this base offset.
    Read {
        /// Its base offset.
        base: i64,
    },
    /// Delete segments and move the log start offset to `start`.
    Delete {
        /// The new log start offset, not before the old one.
        start: i64,
        /// How many of the oldest segments to delete.
        segments: usize,
        /// The active segment is among them: roll it first.
        roll: bool,
    },
}

/// Decides what to delete at `now_ms`.
pub fn plan(now_ms: i64, policy: Policy, log: LogFacts<'_>) -> Plan {
    let LogFacts { segments, start, high_watermark, end, waiting_bytes } = log;
    let upper = |n: usize| segments.get(n + 1).map_or(end, |next| next.base);
    let last = segments.len() - 1;
    // An empty active segment stays: the log start offset cannot move past it.
    let may_go = |n: usize| n <= last && upper(n) <= high_watermark && (n < last || segments[n].size > 0);
    let mut n = 0;
    while n < last && upper(n) <= start {
        n += 1;
    }
    let mut until_ms = None;
    if policy.deletes {
        if let Ok(limit) = u64::try_from(policy.retention_bytes) {
            let mut left = segments[n..].iter().map(|s| s.size).sum::<u64>().saturating_sub(waiting_bytes);
            while may_go(n) && left.saturating_sub(segments[n].size) >= limit {
                left = left.saturating_sub(segments[n].size);
                n += 1;
            }
        }
        while policy.retention_ms >= 0 && may_go(n) {
            let Some(newest_ms) = segments[n].newest_ms else { return Plan::Read { base: segments[n].base } };
            if now_ms.saturating_sub(newest_ms) <= policy.retention_ms {
                until_ms = Some(newest_ms.saturating_add(policy.retention_ms).saturating_add(1));
                break;
            }
            n += 1;
        }
    }
    match n.checked_sub(1) {
        None => Plan::Keep { until_ms },
        Some(gone) => Plan::Delete { start: start.max(upper(gone)), segments: n, roll: n > last },
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    const KEEP: Policy = Policy { deletes: true, retention_ms: -1, retention_bytes: -1 };

    fn segments(facts: &[(i64, u64, i64)]) -> Vec<SegmentFacts> {
        facts.iter().map(|&(base, size, t)| SegmentFacts { base, size, newest_ms: Some(t) }).collect()
    }

    fn all_of(segments: &[SegmentFacts], start: i64, end: i64) -> LogFacts<'_> {
        LogFacts { segments, start, high_watermark: end, end, waiting_bytes: 0 }
    }

    #[test]
    fn by_size_by_age_and_by_start() {
        let four = segments(&[(0, 100, 10), (100, 100, 20), (200, 100, 30), (300, 50, 40)]);
        let delete = |start, segments, roll| Plan::Delete { start, segments, roll };
        for (policy, now, start, expected) in [
            (KEEP, 1_000, 0, Plan::Keep { until_ms: None }),
            (KEEP, 1_000, 150, delete(150, 1, false)),
            (KEEP, 1_000, 340, delete(340, 3, false)),
            (Policy { deletes: false, retention_ms: 0, ..KEEP }, 1_000, 150, delete(150, 1, false)),
            (Policy { deletes: false, retention_ms: 0, ..KEEP }, 1_000, 0, Plan::Keep { until_ms: None }),
            (Policy { retention_bytes: 350, ..KEEP }, 1_000, 0, Plan::Keep { until_ms: None }),
            (Policy { retention_bytes: 250, ..KEEP }, 1_000, 0, delete(100, 1, false)),
            (Policy { retention_bytes: 251, ..KEEP }, 1_000, 0, Plan::Keep { until_ms: None }),
            (Policy { retention_bytes: 0, ..KEEP }, 1_000, 0, delete(341, 4, true)),
            (Policy { retention_ms: 5, ..KEEP }, 15, 0, Plan::Keep { until_ms: Some(16) }),
            (Policy { retention_ms: 5, ..KEEP }, 16, 0, delete(100, 1, false)),
            (Policy { retention_ms: 5, ..KEEP }, 46, 0, delete(341, 4, true)),
            (Policy { retention_ms: 0, ..KEEP }, 40, 0, delete(300, 3, false)),
        ] {
            assert_eq!(plan(now, policy, all_of(&four, start, 341)), expected, "{policy:?} at {now} from {start}");
        }
    }

    #[test]
    fn uncommitted_empty_and_unread_segments_stay() {
        let policy = Policy { retention_ms: 5, ..KEEP };
        let two = segments(&[(0, 100, 10), (100, 100, 20)]);
        let log = LogFacts { high_watermark: 150, ..all_of(&two, 0, 200) };
        assert_eq!(plan(1_000, policy, log), Plan::Delete { start: 100, segments: 1, roll: false });
        let policy_bytes = Policy { retention_bytes: 100, ..KEEP };
        let log = LogFacts { high_watermark: 199, ..all_of(&two, 0, 200) };
        assert_eq!(plan(1_000, policy_bytes, log), Plan::Delete { start: 100, segments: 1, roll: false });
        assert_eq!(plan(1_000, policy_bytes, LogFacts { waiting_bytes: 1, ..log }), Plan::Keep { until_ms: None });
        let empty = segments(&[(100, 0, -1)]);
        assert_eq!(plan(1_000, policy, all_of(&empty, 100, 100)), Plan::Keep { until_ms: None });
        let unread = [SegmentFacts { base: 0, size: 5, newest_ms: None }, two[1]];
        assert_eq!(plan(1_000, policy, all_of(&unread, 0, 200)), Plan::Read { base: 0 });
    }

    fn any_log() -> impl Strategy<Value = (Vec<SegmentFacts>, i64, i64, i64)> {
        let segment = (1..50i64, 0..1_000u64, proptest::option::of(0..2_000i64));
        (proptest::collection::vec(segment, 1..8), 0.0..1.0f64, 0.0..1.0f64).prop_map(|(shapes, a, b)| {
            let (mut found, mut base) = (Vec::new(), 0);
            for (records, size, newest_ms) in shapes {
                found.push(SegmentFacts { base, size, newest_ms });
                base += records;
            }
            let high_watermark = (base as f64 * a.max(b)) as i64;
            (found, (base as f64 * a.min(b)) as i64, high_watermark, base)
        })
    }

    proptest! {
        #[test]
        fn a_plan_is_sound(
            (segments, start, high_watermark, end) in any_log(),
            (deletes, retention_ms, retention_bytes) in (any::<bool>(), -1..1_500i64, -1..4_000i64),
            now in 0..3_000i64,
        ) {
            let policy = Policy { deletes, retention_ms, retention_bytes };
            let log = LogFacts { segments: &segments, start, high_watermark, end, waiting_bytes: 0 };
            match plan(now, policy, log) {
                Plan::Keep { until_ms } => {
                    prop_assert!(segments.len() < 2 || segments[1].base > start, "segments before the log start are deleted");
                    if let Some(until) = until_ms {
                        prop_assert!(until > now);
                        let same = matches!(plan(until - 1, policy, log), Plan::Keep { .. });
                        prop_assert!(same, "nothing goes before {until}");
                    }
                }
                Plan::Read { base } => {
                    let found = segments.iter().find(|s| s.base == base).expect("a segment of the log");
                    prop_assert!(deletes && retention_ms >= 0 && found.newest_ms.is_none());
                }
                Plan::Delete { start: new, segments: n, roll } => {
                    prop_assert!(n >= 1 && start <= new && new <= high_watermark);
                    prop_assert_eq!(roll, n == segments.len());
                    let first_kept = segments.get(n).map_or(end, |s| s.base);
                    prop_assert!(first_kept <= new, "deleted segments are before the new start");
                    prop_assert!(new == start || new == first_kept, "the start moves no further than the deletion");
                    let kept: u64 = segments[n..].iter().map(|s| s.size).sum();
                    let newest = &segments[n - 1];
                    let by_start = first_kept <= start;
                    let by_size = deletes && retention_bytes >= 0 && kept >= retention_bytes.unsigned_abs();
                    let by_age = deletes && retention_ms >= 0
                        && newest.newest_ms.is_some_and(|t| now - t > retention_ms);
                    prop_assert!(by_start || by_size || by_age);
                }
            }
        }
    }
}
