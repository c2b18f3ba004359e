//! A partition's `log-start-offset-checkpoint`: Kafka's format of offset checkpoints, with one entry and a
//! [checksum](super::checked_lines).

use super::checked_lines::{checked, offset_of_entry, with_checksum};

/// Returns the text of the file.
pub fn encode(topic: &str, partition: i32, start: i64) -> String {
    with_checksum(format!("0\n1\n{topic} {partition} {start}\n"))
}

/// Returns the offset in the text of the file; `None` if it is corrupt.
pub fn decode(text: &str) -> Option<i64> {
    let ["0", "1", entry] = checked(text)?[..] else { return None };
    offset_of_entry(entry)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::log::checked_lines::corruptions;
    use proptest::prelude::*;

    #[test]
    fn the_offset_ends_the_third_line() {
        assert!(encode("orders", 3, 14).starts_with("0\n1\norders 3 14\n"));
        assert_eq!(["0\n1\norders 3 14\n", "0\r\n1\r\norders 3 14\r\n"].map(decode), [Some(14); 2]);
        assert_eq!(["", "0\n1\n", "0\n1\norders 3 x\n", "0\n1\norders 3 1"].map(decode), [None; 4]);
    }

    proptest! {
        #[test]
        fn a_file_gives_its_offset_or_none(topic in "[a-zA-Z0-9._-]{1,20}", partition: i32, start in 0..i64::MAX) {
            let text = encode(&topic, partition, start);
            prop_assert_eq!(decode(&text), Some(start));
            for corrupt in corruptions(&text) {
                prop_assert!(decode(&corrupt).is_none_or(|found| found == start), "{corrupt:?}");
            }
        }
    }
}
