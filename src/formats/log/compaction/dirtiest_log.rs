//! Decides when a log is dirty enough to be compacted, which part of it, and which log is first, by Kafka's rules.

/// The properties of a segment that the decision depends on.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct SegmentView {
    /// The segment's base offset.
    pub base: i64,
    /// Bytes of its batches.
    pub size: u64,
    /// Bytes of its offset index.
    pub index_bytes: u64,
    /// Bytes of its time index.
    pub time_index_bytes: u64,
    /// The max timestamp of its records. Only read if there is a minimum lag.
    pub largest_timestamp: i64,
    /// The timestamp of its first batch. Only read if there is a maximum lag.
    pub first_timestamp: Option<i64>,
}

/// The properties of a log that the decision depends on.
#[derive(Clone, Copy, Debug)]
pub struct LogView<'a> {
    /// The log start offset.
    pub log_start: i64,
    /// Where the last cleaning ended, from the cleaner's checkpoint.
    pub checkpoint: i64,
    /// The high watermark or the last stable offset, whichever is lower. Nothing at or above it is cleaned.
    pub stable_end: i64,
    /// All segments but the active one, oldest first.
    pub sealed: &'a [SegmentView],
    /// Base offset of the active segment.
    pub active_base: i64,
}

/// A topic's settings for compaction.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct CleaningRules {
    /// `min.cleanable.dirty.ratio`.
    pub min_dirty_ratio: f64,
    /// `min.compaction.lag.ms`.
    pub min_lag_ms: i64,
    /// `max.compaction.lag.ms`.
    pub max_lag_ms: i64,
    /// `segment.bytes`.
    pub segment_bytes: u64,
    /// `segment.index.bytes`.
    pub segment_index_bytes: u64,
}

/// The part of a log that can be cleaned, and whether it should be cleaned now.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct Assessment {
    /// The first offset whose key the map must hold.
    pub first_dirty: i64,
    /// Base offset of a segment: the cleaning leaves this segment and all later ones unchanged.
    pub first_uncleanable: i64,
    /// Bytes before the dirty part.
    pub clean_bytes: u64,
    /// Bytes of the dirty part that can be cleaned.
    pub dirty_bytes: u64,
    /// True if some dirty records are older than `max.compaction.lag.ms`.
    pub overdue: bool,
    /// True if the log should be cleaned now.
    pub wanted: bool,
    /// If `wanted` is false: the time in milliseconds at which it may become true without new records.
    pub look_again_ms: Option<i64>,
}

impl Assessment {
    /// The ratio of dirty bytes to all bytes, 0 to 1.
    pub(crate) fn dirty_ratio(&self) -> f64 {
        let total = self.clean_bytes + self.dirty_bytes;
        if total == 0 { 0.0 } else { self.dirty_bytes as f64 / total as f64 }
    }
}

/// Determines what can be cleaned in a log.
pub fn assess(log: &LogView<'_>, rules: &CleaningRules, now_ms: i64) -> Assessment {
    let known = log.log_start..=log.active_base;
    let first_dirty = if known.contains(&log.checkpoint) { log.checkpoint } else { log.log_start };
    let end_of = |i: usize| log.sealed.get(i + 1).map_or(log.active_base, |s| s.base);
    let dirty = || log.sealed.iter().enumerate().filter(|(i, _)| end_of(*i) > first_dirty).map(|(_, s)| s);
    let too_young =
        |s: &&SegmentView| rules.min_lag_ms > 0 && s.largest_timestamp > now_ms.saturating_sub(rules.min_lag_ms);
    let young = dirty().find(too_young);
    let limit = log.stable_end.min(young.map_or(log.active_base, |s| s.base)).min(log.active_base);
    // Only whole segments are cleaned: a segment that contains the limit waits.
    let cleanable = log.sealed.iter().enumerate().take_while(|(i, _)| end_of(*i) <= limit).count();
    let first_uncleanable = log.sealed.get(cleanable).map_or(log.active_base, |s| s.base);
    let (mut clean_bytes, mut dirty_bytes) = (0, 0);
    for (i, segment) in log.sealed[..cleanable].iter().enumerate() {
        *(if end_of(i) > first_dirty { &mut dirty_bytes } else { &mut clean_bytes }) += segment.size;
    }
    let oldest = dirty().filter_map(|s| s.first_timestamp).filter(|t| *t > 0).min();
    let due_at = oldest.map(|t| t.saturating_add(rules.max_lag_ms.max(0)));
    let overdue = due_at.is_some_and(|due| due < now_ms);
    let mut found = Assessment {
        first_dirty,
        first_uncleanable,
        clean_bytes,
        dirty_bytes,
        overdue,
        wanted: false,
        look_again_ms: None,
    };
    found.wanted = dirty_bytes > 0 && (overdue || found.dirty_ratio() > rules.min_dirty_ratio);
    if !found.wanted {
        let old_enough = young.map(|s| s.largest_timestamp.saturating_add(rules.min_lag_ms));
        found.look_again_ms = [due_at.filter(|_| !overdue), old_enough].into_iter().flatten().min();
    }
    found
}

/// Chooses the log to clean next: the one with the highest dirty ratio, the first among equals.
pub fn choose<T>(candidates: impl IntoIterator<Item = (T, Assessment)>) -> Option<(T, Assessment)> {
    let mut best: Option<(T, Assessment)> = None;
    for (name, found) in candidates.into_iter().filter(|(_, a)| a.wanted) {
        if best.as_ref().is_none_or(|(_, b)| found.dirty_ratio() > b.dirty_ratio()) {
            best = Some((name, found));
        }
    }
    best
}

#[cfg(test)]
impl CleaningRules {
    /// Rules for tests.
    pub(super) const EXAMPLE: Self = Self {
        min_dirty_ratio: 0.5,
        min_lag_ms: 0,
        max_lag_ms: i64::MAX,
        segment_bytes: 1000,
        segment_index_bytes: 100,
    };
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    const RULES: CleaningRules = CleaningRules::EXAMPLE;

    /// Segments of 10 offsets and 400 bytes. Timestamps begin at 1000, with 100 for each segment.
    fn sealed(count: i64) -> Vec<SegmentView> {
        let segment = |i| SegmentView {
            base: i * 10,
            size: 400,
            index_bytes: 8,
            time_index_bytes: 12,
            largest_timestamp: 1099 + i * 100,
            first_timestamp: Some(1000 + i * 100),
        };
        (0..count).map(segment).collect()
    }

    fn view(sealed: &[SegmentView], checkpoint: i64) -> LogView<'_> {
        LogView { log_start: 0, checkpoint, stable_end: 1_000_000, sealed, active_base: sealed.len() as i64 * 10 }
    }

    #[test]
    fn the_ratio_must_be_passed() {
        let segments = sealed(4);
        let found = assess(&view(&segments, 20), &RULES, 5000);
        assert_eq!((found.clean_bytes, found.dirty_bytes, found.wanted), (800, 800, false), "equal is not enough");
        let found = assess(&view(&segments, 10), &RULES, 5000);
        assert_eq!((found.clean_bytes, found.dirty_bytes, found.wanted), (400, 1200, true));
        assert_eq!((found.first_dirty, found.first_uncleanable), (10, 40));
        let none = assess(&view(&segments, 40), &RULES, 5000);
        assert_eq!((none.dirty_bytes, none.wanted, none.look_again_ms), (0, false, None));
        assert!(!assess(&view(&[], 0), &RULES, 5000).wanted);
    }

    #[test]
    fn a_checkpoint_outside_the_log_is_ignored() {
        let segments = sealed(3);
        let log = LogView { log_start: 5, ..view(&segments, 31) };
        assert_eq!(assess(&log, &RULES, 5000).first_dirty, 5);
        assert_eq!(assess(&LogView { checkpoint: 2, ..log }, &RULES, 5000).first_dirty, 5);
    }

    #[test]
    fn unstable_segments_stay() {
        let segments = sealed(4);
        let log = LogView { stable_end: 25, ..view(&segments, 0) };
        let found = assess(&log, &RULES, 5000);
        assert_eq!((found.first_uncleanable, found.dirty_bytes), (20, 800), "25 is in the middle of the third");
        let nothing = assess(&LogView { stable_end: 5, ..log }, &RULES, 5000);
        assert_eq!((nothing.first_uncleanable, nothing.wanted), (0, false));
    }

    #[test]
    fn lags_table() {
        let segments = sealed(4);
        // The segments' max timestamps are 1099, 1199, 1299, 1399.
        let young = CleaningRules { min_lag_ms: 500, ..RULES };
        for (now, end) in [(1598, 0), (1599, 10), (1700, 20), (1899, 40)] {
            let found = assess(&view(&segments, 0), &young, now);
            assert_eq!(found.first_uncleanable, end, "at {now}");
        }
        assert_eq!(assess(&view(&segments, 0), &young, 1500).look_again_ms, Some(1599));
        // First timestamps are 1000, 1100, …; the log is clean up to 30, so the oldest dirty one is 1300.
        let old = CleaningRules { max_lag_ms: 200, ..RULES };
        assert_eq!(assess(&view(&segments, 30), &old, 1500).look_again_ms, Some(1500));
        assert!(!assess(&view(&segments, 30), &old, 1500).wanted);
        let overdue = assess(&view(&segments, 30), &old, 1501);
        assert!(overdue.overdue && overdue.wanted && overdue.dirty_ratio() < 0.5);
    }

    #[test]
    fn the_dirtiest_goes_first() {
        let segments = sealed(5);
        let at = |checkpoint| assess(&view(&segments, checkpoint), &RULES, 5000);
        let chosen = choose([("a", at(20)), ("b", at(10)), ("c", at(50)), ("d", at(10))]);
        assert_eq!(chosen.map(|c| c.0), Some("b"));
        assert!(choose([("c", at(50))]).is_none());
    }

    proptest! {
        #[test]
        fn plans_are_consistent(
            sizes in proptest::collection::vec(0..900_u64, 0..12),
            checkpoint in -5..140_i64, start in 0..40_i64, stable in 0..140_i64, lag in 0..800_i64, now in 900..3000_i64,
        ) {
            let mut segments = sealed(sizes.len() as i64);
            segments.iter_mut().zip(&sizes).for_each(|(s, size)| s.size = *size);
            let active = sizes.len() as i64 * 10;
            let log = LogView { log_start: start.min(active), stable_end: stable.max(start), ..view(&segments, checkpoint) };
            let rules = CleaningRules { min_lag_ms: lag, ..RULES };
            let found = assess(&log, &rules, now);
            prop_assert!(found.first_uncleanable <= active && (log.log_start..=active).contains(&found.first_dirty));
            prop_assert!(found.first_uncleanable <= stable.max(start) || found.first_uncleanable == 0);
            for s in segments.iter().filter(|s| s.base + 10 > found.first_dirty && s.base < found.first_uncleanable) {
                prop_assert!(lag == 0 || s.largest_timestamp <= now - lag);
            }
        }
    }
}
