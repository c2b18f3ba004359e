//! The difference between two texts, line by line.

use similar::{Algorithm, ChangeTag, capture_diff_slices_deadline};
use std::time::{Duration, Instant};

/// After this time, the lines that are not compared yet count as all new.
const SEARCH_TIME_MAX: Duration = Duration::from_millis(100);
/// Equal lines that are shown before and after a difference.
const AROUND: usize = 3;

/// A line of two texts.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Line<'a> {
    /// Both have it.
    Both(&'a str),
    /// Only the old text has it.
    Old(&'a str),
    /// Only the new text has it.
    New(&'a str),
}

/// Returns the lines of both texts in their order.
pub(super) fn lines<'a>(old: &'a str, new: &'a str) -> Vec<Line<'a>> {
    let old: Vec<&'a str> = old.lines().collect();
    let new: Vec<&'a str> = new.lines().collect();
    let edits = capture_diff_slices_deadline(Algorithm::Myers, &old, &new, Some(Instant::now() + SEARCH_TIME_MAX));
    let changes = edits.iter().flat_map(|edit| edit.iter_changes(&old, &new));
    changes
        .map(|change| match change.tag() {
            ChangeTag::Equal => Line::Both(change.value()),
            ChangeTag::Delete => Line::Old(change.value()),
            ChangeTag::Insert => Line::New(change.value()),
        })
        .collect()
}

/// Leaves out lines that are far from a difference: `None` stands for some of them.
pub(super) fn near_differences<'a>(lines: &[Line<'a>]) -> Vec<Option<Line<'a>>> {
    let mut shown = Vec::new();
    for (at, line) in lines.iter().enumerate() {
        let around = &lines[at.saturating_sub(AROUND)..(at + AROUND + 1).min(lines.len())];
        if around.iter().any(|line| !matches!(line, Line::Both(_))) {
            shown.push(Some(*line));
        } else if shown.last() != Some(&None) {
            shown.push(None);
        }
    }
    shown
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    #[test]
    fn changed_lines_are_between_equal_ones() {
        let found = lines("a\nb\nc\nd", "a\nx\nc\nd\ne");
        let expected =
            [Line::Both("a"), Line::Old("b"), Line::New("x"), Line::Both("c"), Line::Both("d"), Line::New("e")];
        assert_eq!(found, expected);
    }

    #[test]
    fn equal_lines_far_away_are_left_out() {
        let old: String = (0..20).map(|line| format!("{line}\n")).collect();
        let new = old.replace("10\n", "");
        let shown = near_differences(&lines(&old, &new));
        assert_eq!((shown.len(), shown.first(), shown.last()), (9, Some(&None), Some(&None)));
        assert_eq!((shown[1], shown[4]), (Some(Line::Both("7")), Some(Line::Old("10"))));
        assert_eq!(near_differences(&lines(&old, &old)), [None]);
    }

    proptest! {
        #[test]
        fn both_texts_can_be_read_from_the_difference(old in "[abc\n]{0,40}", new in "[abc\n]{0,40}") {
            let found = lines(&old, &new);
            let of_old = found.iter().filter_map(|line| match line {
                Line::Both(text) | Line::Old(text) => Some(*text),
                Line::New(_) => None,
            });
            let of_new = found.iter().filter_map(|line| match line {
                Line::Both(text) | Line::New(text) => Some(*text),
                Line::Old(_) => None,
            });
            prop_assert_eq!(of_old.collect::<Vec<_>>(), old.lines().collect::<Vec<_>>());
            prop_assert_eq!(of_new.collect::<Vec<_>>(), new.lines().collect::<Vec<_>>());
        }
    }
}
