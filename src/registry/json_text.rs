//! Splits JSON into tokens, as they are written. A parser changes numbers with many digits, sorts the fields of objects, and
//! keeps only one of several with the same name. Nothing here validates: any text has tokens.

const BLANKS: [char; 4] = [' ', '\t', '\r', '\n'];
const PUNCTUATION: [char; 6] = ['{', '}', '[', ']', ',', ':'];

/// Returns brackets, commas, colons, strings and other values, without the blanks between them.
pub fn tokens(json: &str) -> impl Iterator<Item = &str> {
    let ends_word = |c: char| c == '"' || BLANKS.contains(&c) || PUNCTUATION.contains(&c);
    let mut rest = json;
    std::iter::from_fn(move || {
        rest = rest.trim_start_matches(BLANKS);
        let len = match rest.chars().next()? {
            '"' => string_len(rest.as_bytes()),
            first if PUNCTUATION.contains(&first) => 1,
            _ => rest.find(ends_word).unwrap_or(rest.len()),
        };
        let (token, after) = rest.split_at(len);
        rest = after;
        Some(token)
    })
}

/// Returns the length of the string that a text begins with, with both quotes. A string without an end takes the whole text.
pub(crate) fn string_len(text: &[u8]) -> usize {
    let mut is_escaped = false;
    for (at, byte) in text.iter().enumerate().skip(1) {
        match *byte {
            b'"' if !is_escaped => return at + 1,
            b'\\' if !is_escaped => is_escaped = true,
            _ => is_escaped = false,
        }
    }
    text.len()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn tokens_stay_as_they_are_written() {
        let found: Vec<&str> = tokens(" {\"a \\\"\\\\\" :[1.10,\tnull]}\r\nä\"no end ").collect();
        assert_eq!(found, ["{", "\"a \\\"\\\\\"", ":", "[", "1.10", ",", "null", "]", "}", "ä", "\"no end "]);
    }
}
