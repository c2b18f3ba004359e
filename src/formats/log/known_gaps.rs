//! The file that explains the holes between the segments of a log. Compaction leaves them, and so may an import or a restore.
//!
//! ```text
//! 0                    version
//! 5d1c7a0e9b3f2468     the directory's rewrite number when this was written
//! 0 100 180 240 300    the segments that the log had
//! 100 180 240          those that a compaction was about to join, if any
//! crc32c=…
//! ```
//! Here a hole may lie between 100 and 180, and between 100 and 300. One between 0 and 180 means that segment 100 is lost. A log gets
//! the file when it seals its first segment, at the latest.
//!
//! An empty file accepts whatever holes the next load finds. Releases before 0.6.0 ignore the file, but change the rewrite number
//! when they compact the log.

use crate::log::checked_lines::{checked, has_checksum, with_checksum};

/// The file's name in the partition's directory.
pub const GAPS_FILE: &str = "gaps-accepted";

/// The contents of the file.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct KnownGaps {
    /// The rewrite number of the directory; 0 if it had none.
    pub rewrite: u64,
    /// Base offsets, ascending.
    pub bases: Vec<i64>,
    /// The base offsets in `compaction.swap`, which has no room for a checksum.
    pub joined: Vec<i64>,
}

impl KnownGaps {
    /// Returns true if the segment `next` is known to follow the segment `base`.
    pub fn explains(&self, base: i64, next: i64) -> bool {
        let last_joined = self.joined.last().copied().filter(|_| self.joined[0] == base);
        [base].into_iter().chain(last_joined).any(|before| are_neighbours(&self.bases, before, next))
    }

    /// The text of the file.
    pub fn encode(&self) -> String {
        let line = |bases: &[i64]| bases.iter().map(i64::to_string).collect::<Vec<_>>().join(" ");
        with_checksum(format!("0\n{:016x}\n{}\n{}\n", self.rewrite, line(&self.bases), line(&self.joined)))
    }

    /// Parses the text of the file; `None` if it is corrupt or empty.
    pub fn decode(text: &str) -> Option<Self> {
        let lines = checked(text).filter(|_| has_checksum(text))?;
        let ["0", rewrite, bases, joined] = lines[..] else { return None };
        let numbers = |line: &str| line.split_whitespace().map(|base| base.parse().ok()).collect::<Option<_>>();
        Some(Self { rewrite: u64::from_str_radix(rewrite, 16).ok()?, bases: numbers(bases)?, joined: numbers(joined)? })
    }
}

/// Returns true if `next` follows `base` in the ascending `bases`.
pub fn are_neighbours(bases: &[i64], base: i64, next: i64) -> bool {
    bases.binary_search(&base).is_ok_and(|at| bases.get(at + 1) == Some(&next))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::log::checked_lines::corruptions;
    use proptest::prelude::*;

    fn example() -> KnownGaps {
        KnownGaps { rewrite: 7, bases: vec![0, 100, 180, 240, 300], joined: vec![100, 180, 240] }
    }

    #[test]
    fn it_explains_the_holes_before_and_after_a_swap() {
        let pairs = [(0, 100), (100, 180), (100, 300), (0, 180), (100, 240), (180, 300), (300, 400)];
        assert_eq!(
            pairs.map(|(base, next)| example().explains(base, next)),
            [true, true, true, false, false, false, false]
        );
    }

    #[test]
    fn no_corruption_goes_unnoticed() {
        for text in corruptions(&example().encode()) {
            assert_eq!(KnownGaps::decode(&text), None, "{text:?}");
        }
    }

    proptest! {
        #[test]
        fn it_comes_back(rewrite: u64, bases: Vec<i64>, joined: Vec<i64>, text in ".{0,80}") {
            let gaps = KnownGaps { rewrite, bases, joined };
            prop_assert_eq!(KnownGaps::decode(&gaps.encode()), Some(gaps));
            prop_assert_eq!(KnownGaps::decode(&text), None);
        }
    }
}
