//! The file that records which segments a cleaned segment replaces. While the file exists, the cleaned segment is the
//! valid one.

use std::fmt::Write;

/// The segments `replaced` become one, which has the base offset of the first.
///
/// ```text
/// 0
/// 3
/// 100
/// 180
/// 240
/// ```
/// The lines are version, count, and base offsets. Here the new segment 100 replaces the old segments 100, 180 and 240.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Swap {
    /// Base offsets in ascending order, at least one.
    pub replaced: Vec<i64>,
}

impl Swap {
    /// The file's name in the partition's directory.
    pub const FILE: &'static str = "compaction.swap";
    /// Suffix of the new files until they replace the old ones.
    pub const SUFFIX: &'static str = ".cleaned";

    /// The base offset of the new segment.
    pub fn target(&self) -> i64 {
        self.replaced[0]
    }

    /// The text of the file.
    pub fn encode(&self) -> String {
        assert!(!self.replaced.is_empty() && self.replaced.is_sorted());
        let mut text = format!("0\n{}\n", self.replaced.len());
        for base in &self.replaced {
            writeln!(text, "{base}").expect("to memory");
        }
        text
    }

    /// Parses the text of the file; `None` if it is damaged.
    pub fn decode(text: &str) -> Option<Self> {
        let mut lines = text.lines();
        let version = lines.next()?;
        let count: usize = lines.next()?.parse().ok()?;
        let replaced: Vec<i64> = lines.map(|l| l.parse().ok()).collect::<Option<_>>()?;
        let grows = replaced.windows(2).all(|pair| pair[0] < pair[1]) && replaced.first().is_some_and(|b| *b >= 0);
        (version == "0" && replaced.len() == count && grows).then_some(Self { replaced })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    #[test]
    fn it_comes_back() {
        let swap = Swap { replaced: vec![100, 180, 240] };
        assert_eq!(Swap::decode(&swap.encode()), Some(swap));
        for text in ["", "0\n0\n", "0\n2\n1\n", "0\n1\n-1\n", "0\n2\n5\n5\n", "1\n1\n5\n", "0\n1\nx\n"] {
            assert_eq!(Swap::decode(text), None, "{text:?}");
        }
    }

    proptest! {
        #[test]
        fn arbitrary_bytes_do_not_panic(text in "[0-9\n-]{0,40}") {
            if let Some(swap) = Swap::decode(&text) {
                prop_assert!(!swap.replaced.is_empty());
            }
        }
    }
}
