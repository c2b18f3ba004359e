//! Estimates the memory that JSON takes as a tree, without building one. It can be 90 times the size of the text: each
//! `{"a":0}` gets a map with room for 11 entries.

use crate::json_text::string_len;

/// The first node of a map.
const OBJECT_BYTES: usize = 640;
/// The smallest allocation of a list.
const ARRAY_BYTES: usize = 128;
/// A key or a value, with the spare capacity of its list or map.
const ITEM_BYTES: usize = 64;

/// Returns true if the objects, arrays and values of a text may take more than `bytes_max`, besides the characters of its
/// strings. The text need not be valid.
pub(super) fn exceeds(json: &[u8], bytes_max: usize) -> bool {
    json.len() > bytes_max / OBJECT_BYTES && up_to(json, bytes_max) > bytes_max
}

/// Returns the estimate that [`exceeds`] compares. It stops counting beyond `bytes_max`.
pub(super) fn up_to(json: &[u8], bytes_max: usize) -> usize {
    let mut bytes = 0;
    let mut at = 0;
    while at < json.len() && bytes <= bytes_max {
        match json[at] {
            b'"' => at += string_len(&json[at..]) - 1,
            b'{' => bytes += OBJECT_BYTES,
            b'[' => bytes += ARRAY_BYTES,
            b',' | b':' => bytes += ITEM_BYTES,
            _ => {}
        }
        at += 1;
    }
    bytes
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;
    use serde_json::json;

    proptest! {
        #[test]
        fn only_the_structure_counts(key in r#"[{}\[\],:"\\a]{0,9}"#, value in r#"[{}\[\],:"\\a]{0,9}"#) {
            let (text, bytes) = (json!({ key: [value, 1] }).to_string(), OBJECT_BYTES + ARRAY_BYTES + 2 * ITEM_BYTES);
            prop_assert!(!exceeds(text.as_bytes(), bytes) && exceeds(text.as_bytes(), bytes - 1));
        }
    }
}
