//! Decides which neighbouring segments a cleaning joins into one.

use super::{CleaningRules, SegmentView};

/// Groups neighbouring segments that are joined into one, so that segments do not become ever smaller. A group stays
/// within the maximum size of a segment and of its indexes. `segments` are those to copy; the segment after them begins
/// at `end`.
pub fn group(segments: &[SegmentView], end: i64, rules: &CleaningRules) -> Vec<std::ops::Range<usize>> {
    let mut groups = Vec::new();
    let mut at = 0;
    while at < segments.len() {
        let first = &segments[at];
        let (mut size, mut index, mut times) = (first.size, first.index_bytes, first.time_index_bytes);
        let mut next = at + 1;
        while let Some(segment) = segments.get(next) {
            let last = segments.get(next + 1).map_or(end, |s| s.base) - 1;
            let fits = size + segment.size <= rules.segment_bytes
                && index + segment.index_bytes <= rules.segment_index_bytes
                && times + segment.time_index_bytes <= rules.segment_index_bytes
                && last - first.base <= i64::from(i32::MAX);
            if !fits {
                break;
            }
            size += segment.size;
            index += segment.index_bytes;
            times += segment.time_index_bytes;
            next += 1;
        }
        groups.push(at..next);
        at = next;
    }
    groups
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    const RULES: CleaningRules = CleaningRules::EXAMPLE;

    /// Segments of 10 offsets with these sizes.
    fn segments(sizes: &[u64]) -> Vec<SegmentView> {
        let segment = |(i, size): (i64, &u64)| SegmentView {
            base: i * 10,
            size: *size,
            index_bytes: 8,
            time_index_bytes: 12,
            largest_timestamp: 0,
            first_timestamp: None,
        };
        (0..).zip(sizes).map(segment).collect()
    }

    #[test]
    fn groups_fill_a_segment() {
        let mut segments = segments(&[400; 5]);
        assert_eq!(group(&segments, 50, &RULES), [0..2, 2..4, 4..5]);
        segments[1].size = 0;
        assert_eq!(group(&segments, 50, &RULES), [0..3, 3..5], "400 + 0 + 400");
        let few_entries = CleaningRules { segment_index_bytes: 12, ..RULES };
        assert_eq!(group(&segments, 50, &few_entries).len(), 5);
        let far: Vec<_> = (0..3).map(|i| SegmentView { base: i * 2_000_000_000, ..segments[0] }).collect();
        assert_eq!(group(&far, 4_000_000_001, &CleaningRules { segment_bytes: 10_000, ..RULES }), [0..1, 1..3]);
    }

    proptest! {
        #[test]
        fn groups_have_all_segments_and_are_no_larger_than_one(sizes in prop::collection::vec(0..900_u64, 0..12)) {
            let segments = segments(&sizes);
            let mut expected = 0;
            for range in group(&segments, segments.len() as i64 * 10, &RULES) {
                prop_assert_eq!(range.start, expected);
                prop_assert!(!range.is_empty());
                let size: u64 = sizes[range.clone()].iter().sum();
                prop_assert!(size <= RULES.segment_bytes || range.len() == 1);
                expected = range.end;
            }
            prop_assert_eq!(expected, segments.len());
        }
    }
}
