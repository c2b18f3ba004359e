//! A checksum for a small text file, in a last line of its own. Earlier releases wrote these files without it, and ignore it.
//!
//! ```text
//! 0
//! 1
//! orders 3 14
//! crc32c=…       of all bytes before this line, as 8 hexadecimal digits
//! ```
//!
//! A properties file has it in a comment, which Kafka and earlier releases ignore. That is the first line, so that a truncated file
//! keeps it, and it covers the values instead of the bytes, so that an editor may change line ends and comments.

use crate::text::without_utf8_mark;

const LABEL: &str = "crc32c=";

/// Appends the checksum to some whole lines.
pub(super) fn with_checksum(text: String) -> String {
    format!("{text}{LABEL}{:08x}\n", crc32c::crc32c(text.as_bytes()))
}

/// Returns true if the last line of a file is meant as its checksum.
pub fn has_checksum(text: &str) -> bool {
    text.lines().next_back().is_some_and(|line| line.starts_with(LABEL))
}

/// Returns the lines before the checksum; `None` if it is wrong, or the file ends within a line.
///
/// A corrupt label makes the checksum an ordinary line. So the caller must reject a line that it does not expect.
pub(super) fn checked(text: &str) -> Option<Vec<&str>> {
    let mut lines: Vec<&str> = text.ends_with('\n').then(|| text.lines().collect())?;
    if has_checksum(text) {
        let covered = &text[..text.rfind(LABEL)?];
        lines.pop();
        (with_checksum(covered.to_owned()) == text).then_some(())?;
    }
    Some(lines)
}

/// How to accept a properties file whose comment does not match, as the end of a sentence.
pub const TO_ACCEPT_EDIT: &str = "If you have edited it, delete the line that begins with #crc32c";

/// Returns the checksum of a text, as 8 hexadecimal digits.
pub fn checksum(text: &str) -> String {
    format!("{:08x}", crc32c::crc32c(text.as_bytes()))
}

/// Returns the first line of a properties file with these lines of values.
pub fn comment_for(values: &str) -> String {
    format!("#{LABEL}{}\n", checksum(values))
}

/// Returns the checksum in the comment of a properties file; `None` if it has no such comment.
pub fn checksum_in_comment(file: &[u8]) -> Option<String> {
    let text = String::from_utf8_lossy(without_utf8_mark(file));
    let mut lines = text.split(['\r', '\n']);
    lines.find_map(|line| Some(line.strip_prefix('#')?.strip_prefix(LABEL)?.trim().to_owned()))
}

/// Returns false if a properties file was written with other values than those that were read from it.
pub fn comment_matches(file: &[u8], values: &str) -> bool {
    checksum_in_comment(file).is_none_or(|found| found == checksum(values))
}

/// Returns the offset in an entry of Kafka's offset checkpoints: `TOPIC PARTITION OFFSET`.
pub(super) fn offset_of_entry(line: &str) -> Option<i64> {
    let fields: Vec<&str> = line.split_whitespace().collect();
    let [_, _, offset] = fields[..] else { return None };
    offset.parse().ok().filter(|offset| *offset >= 0)
}

/// Returns each text that one flipped bit or a truncation makes of `text`.
#[cfg(test)]
pub(super) fn corruptions(text: &str) -> impl Iterator<Item = String> {
    let flipped = (0..8 * text.len()).map(|bit| {
        let mut bytes = text.as_bytes().to_vec();
        bytes[bit / 8] ^= 1 << (bit % 8);
        String::from_utf8_lossy(&bytes).into_owned()
    });
    flipped.chain((0..text.len()).map(|len| text[..len].to_owned()))
}
