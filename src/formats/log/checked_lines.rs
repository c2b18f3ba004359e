//! A checksum for a small text file, in a last line of its own. Earlier releases wrote these files without it, and ignore it.
//!
//! ```text
//! 0
//! 1
//! orders 3 14
//! crc32c=…       of all bytes before this line, as 8 hexadecimal digits
//! ```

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
