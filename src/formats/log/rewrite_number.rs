//! The file with the *rewrite number* of a partition's directory, which changes before its segments are compacted or truncated.
//! A [list of segments](super::partition_state::segment_list) describes the directory fully only while the number is the same.
//!
//! ```text
//! 5d1c7a0e9b3f2468     the number, as 16 hexadecimal digits
//! ·→→·…                the CRC-32C of the first line, highest bit first: a space for 0, a tab for 1
//! ```
//! The checksum is white space because releases before 0.6.0 take all else in the file for the number. They write only the
//! first line.

/// The length of a file without a checksum.
pub const UNCHECKED_LEN: usize = 17;

/// The text of the file.
pub fn encode(number: u64) -> String {
    let line = format!("{number:016x}\n");
    let crc = crc32c::crc32c(line.as_bytes());
    let bits: String = (0..u32::BITS).rev().map(|bit| if (crc >> bit) & 1 == 0 { ' ' } else { '\t' }).collect();
    format!("{line}{bits}\n")
}

/// Parses the file; `None` if it is corrupt.
pub fn decode(file: &[u8]) -> Option<u64> {
    let digits = std::str::from_utf8(file.get(..UNCHECKED_LEN - 1)?).ok()?;
    let number = u64::from_str_radix(digits, 16).ok()?;
    let whole = encode(number).into_bytes();
    (file == &whole[..] || file == &whole[..UNCHECKED_LEN]).then_some(number)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::log::checked_lines::corruptions;
    use proptest::prelude::*;

    #[test]
    fn no_corruption_gives_another_number() {
        let number = 0x5d1c_7a0e_9b3f_2468;
        for text in corruptions(&encode(number)) {
            let is_of_earlier_release = text == "5d1c7a0e9b3f2468\n";
            assert_eq!(decode(text.as_bytes()), is_of_earlier_release.then_some(number), "{text:?}");
        }
    }

    proptest! {
        #[test]
        fn it_comes_back_also_in_earlier_releases(number: u64) {
            let text = encode(number);
            prop_assert_eq!(decode(text.as_bytes()), Some(number));
            prop_assert_eq!(u64::from_str_radix(text.trim(), 16), Ok(number));
        }
    }
}
