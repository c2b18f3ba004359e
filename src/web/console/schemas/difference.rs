//! The difference between two texts, line by line.

/// A larger table would take a moment. The lines between the first and the last difference then count as all new.
const CELLS_MAX: usize = 1 << 18;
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
    let (old, new): (Vec<&str>, Vec<&str>) = (old.lines().collect(), new.lines().collect());
    let equal = |pair: &(&&str, &&str)| pair.0 == pair.1;
    let before = old.iter().zip(&new).take_while(equal).count();
    let (old_rest, new_rest) = (&old[before..], &new[before..]);
    let after = old_rest.iter().rev().zip(new_rest.iter().rev()).take_while(equal).count();
    let (old_middle, end) = old_rest.split_at(old_rest.len() - after);
    let new_middle = &new_rest[..new_rest.len() - after];
    let mut found: Vec<Line<'a>> = old[..before].iter().copied().map(Line::Both).collect();
    if old_middle.len().saturating_mul(new_middle.len()) > CELLS_MAX {
        found.extend(old_middle.iter().copied().map(Line::Old));
        found.extend(new_middle.iter().copied().map(Line::New));
    } else {
        add_middle(&mut found, old_middle, new_middle);
    }
    found.extend(end.iter().copied().map(Line::Both));
    found
}

/// Keeps as many lines as possible: the longest common subsequence.
fn add_middle<'a>(found: &mut Vec<Line<'a>>, old: &[&'a str], new: &[&'a str]) {
    // The number of common lines from here to both ends, with a row for each old line.
    let width = new.len() + 1;
    let mut common = vec![0_u32; (old.len() + 1) * width];
    for at_old in (0..old.len()).rev() {
        for at_new in (0..new.len()).rev() {
            let cell = at_old * width + at_new;
            common[cell] = if old[at_old] == new[at_new] {
                common[cell + width + 1] + 1
            } else {
                common[cell + width].max(common[cell + 1])
            };
        }
    }
    let (mut at_old, mut at_new) = (0, 0);
    while at_old < old.len() && at_new < new.len() {
        let cell = at_old * width + at_new;
        if old[at_old] == new[at_new] {
            found.push(Line::Both(old[at_old]));
            (at_old, at_new) = (at_old + 1, at_new + 1);
        } else if common[cell + width] >= common[cell + 1] {
            found.push(Line::Old(old[at_old]));
            at_old += 1;
        } else {
            found.push(Line::New(new[at_new]));
            at_new += 1;
        }
    }
    found.extend(old[at_old..].iter().copied().map(Line::Old));
    found.extend(new[at_new..].iter().copied().map(Line::New));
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
