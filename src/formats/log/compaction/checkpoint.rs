//! The file `cleaner-offset-checkpoint` of a partition: how far its log is compacted, and how far it may lack tombstones
//! and transaction markers.
//!
//! ```text
//! 0                  Kafka's format: the version, the number of entries,
//! 1
//! orders 3 9000      and the topic, the partition and the end of the compacted part
//! removed 4200       ignored by older versions, which write the file without it
//! crc32c=…           likewise
//! ```

use crate::log::checked_lines::{checked, offset_of_entry, with_checksum};

/// See the comment at the top of this file.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, serde::Serialize, serde::Deserialize)]
pub struct CleanerCheckpoint {
    /// The offset at which the last cleaning ended.
    pub compacted_end: i64,
    /// The log has all tombstones and markers from this offset on, unless later records supersede them. Earlier ones may have
    /// expired here, or on the replica of which this log is a copy. It is after the log end while that copy is incomplete.
    pub removed_end: i64,
}

impl CleanerCheckpoint {
    /// Returns the contents of the file.
    pub fn encode(self, topic: &str, partition: i32) -> String {
        with_checksum(format!("0\n1\n{topic} {partition} {}\nremoved {}\n", self.compacted_end, self.removed_end))
    }

    /// Reads the file; `None` if it is corrupt. If it does not say what was removed, that may be anything in the compacted part.
    pub fn decode(file: &[u8]) -> Option<Self> {
        let lines = checked(str::from_utf8(file).ok()?)?;
        let ["0", "1", entry, ref more @ ..] = lines[..] else { return None };
        let compacted_end = offset_of_entry(entry)?;
        let removed_end = match more {
            [] => compacted_end,
            [removed] => removed.strip_prefix("removed ")?.parse().ok().filter(|end| *end >= 0)?,
            _ => return None,
        };
        Some(Self { compacted_end, removed_end })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::log::checked_lines::corruptions;
    use proptest::prelude::*;

    #[test]
    fn a_file_of_an_older_version_may_have_removed_all_that_it_has_compacted() {
        let expected = CleanerCheckpoint { compacted_end: 9000, removed_end: 9000 };
        assert_eq!(CleanerCheckpoint::decode(b"0\n1\norders 3 9000\n"), Some(expected));
    }

    proptest! {
        #[test]
        fn it_is_read_as_written_and_begins_as_older_versions_expect(compacted_end in 0..i64::MAX, removed_end in 0..i64::MAX) {
            let checkpoint = CleanerCheckpoint { compacted_end, removed_end };
            let (file, older) = (checkpoint.encode("orders", 3), format!("0\n1\norders 3 {compacted_end}\n"));
            prop_assert_eq!(CleanerCheckpoint::decode(file.as_bytes()), Some(checkpoint));
            prop_assert!(file.starts_with(&older));
            for corrupt in corruptions(&file).filter(|corrupt| *corrupt != older) {
                let found = CleanerCheckpoint::decode(corrupt.as_bytes());
                prop_assert!(found.is_none_or(|found| found == checkpoint), "{corrupt:?}");
            }
        }

        #[test]
        fn arbitrary_text_gives_no_negative_offset(text in "([-0-9a ]{0,22}\n){0,5}") {
            let found = CleanerCheckpoint::decode(text.as_bytes()).unwrap_or_default();
            prop_assert!(found.compacted_end >= 0 && found.removed_end >= 0);
        }
    }
}
