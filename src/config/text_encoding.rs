//! Decodes the text of a configuration file, in whatever encoding an editor has saved it.

use super::properties::PropertiesError;
use std::borrow::Cow;

/// Returns the text of a file: in the encoding of its byte order mark (UTF-8 or UTF-16), otherwise as UTF-8 if it is valid
/// UTF-8, otherwise as ISO-8859-1, in which Java reads properties files.
///
/// # Errors
/// UTF-16 that is cut off or has half of a surrogate pair.
pub(crate) fn decode_text(bytes: &[u8]) -> Result<String, PropertiesError> {
    match bytes {
        [0xef, 0xbb, 0xbf, text @ ..] => Ok(utf8_or_latin1(text).into_owned()),
        [0xfe, 0xff, text @ ..] => utf16(text, u16::from_be_bytes),
        [0xff, 0xfe, text @ ..] => utf16(text, u16::from_le_bytes),
        text => Ok(utf8_or_latin1(text).into_owned()),
    }
}

/// Returns the text of bytes without a mark: as UTF-8 or, if they are not that, as ISO-8859-1.
pub fn utf8_or_latin1(bytes: &[u8]) -> Cow<'_, str> {
    match std::str::from_utf8(bytes) {
        Ok(text) => text.into(),
        // The first 256 characters of Unicode are those of ISO-8859-1.
        Err(_) => bytes.iter().copied().map(char::from).collect::<String>().into(),
    }
}

fn utf16(bytes: &[u8], unit: fn([u8; 2]) -> u16) -> Result<String, PropertiesError> {
    let (units, rest) = bytes.as_chunks::<2>();
    let mut text = String::with_capacity(bytes.len());
    let damaged = |text: &str, expected: String| PropertiesError {
        line: 1 + text.matches('\n').count(),
        what: format!("the UTF-16 text is malformed: expected {expected}"),
    };
    for decoded in char::decode_utf16(units.iter().map(|pair| unit(*pair))) {
        match decoded {
            Ok(c) => text.push(c),
            Err(e) => {
                return Err(damaged(&text, format!("the other half of \\u{:04x}", e.unpaired_surrogate())));
            }
        }
    }
    if rest.is_empty() { Ok(text) } else { Err(damaged(&text, "two bytes for each character".to_owned())) }
}
