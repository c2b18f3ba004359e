//! Decodes text as people save it: UTF-8, or UTF-16 with a byte order mark. No other encoding is guessed, because a wrong guess
//! would silently give another password or another name.

use encoding_rs::{Encoding, UTF_8};
use std::borrow::Cow;

/// The byte order marks of UTF-32. They only choose the message: such a text is refused for its NUL characters.
const UTF_32_MARKS: [&[u8]; 2] = [b"\xff\xfe\0\0", b"\0\0\xfe\xff"];

/// Why bytes are not text. It quotes nothing, because they may be a secret.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Flaw {
    /// They are not valid in the encoding with this name.
    #[error("the text is not valid {0}: save it as UTF-8")]
    Malformed(&'static str),
    /// Binary data and wider encodings can be valid UTF-8, but they have this character.
    #[error("the text has a NUL character, as UTF-16 without a byte order mark does: save it as UTF-8")]
    Nul,
    /// The byte order mark names this encoding, so the character is part of the text, and would be in any other encoding.
    #[error("the {0} text has a NUL character: remove it")]
    StrayNul(&'static str),
    /// They begin with a byte order mark of UTF-32.
    #[error("the text is UTF-32: save it as UTF-8")]
    Utf32,
}

impl Flaw {
    /// Returns why the text that these bytes decode to has a NUL character.
    fn of_nul(bytes: &[u8]) -> Self {
        if UTF_32_MARKS.iter().any(|mark| bytes.starts_with(mark)) {
            return Self::Utf32;
        }
        Encoding::for_bom(bytes).map_or(Self::Nul, |(encoding, _)| Self::StrayNul(encoding.name()))
    }

    /// Returns the character that stands where the flaw is.
    const fn character(self) -> char {
        match self {
            Self::Malformed(_) => char::REPLACEMENT_CHARACTER,
            Self::Nul | Self::StrayNul(_) | Self::Utf32 => '\0',
        }
    }
}

/// A flaw and its place.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("line {line}: {flaw}")]
pub struct TextError {
    /// The line number, from 1.
    pub line: usize,
    /// What is wrong with the line.
    pub flaw: Flaw,
}

/// A text that may have flaws, for a format in which they do no harm in some places, such as comments.
#[derive(Debug)]
pub struct Unchecked<'a> {
    /// The text without its byte order mark, and with U+FFFD for malformed bytes.
    pub text: Cow<'a, str>,
    flaws: Vec<Flaw>,
}

impl<'a> Unchecked<'a> {
    /// Decodes bytes in the encoding of their byte order mark, or as UTF-8 if they have none.
    pub fn decode(bytes: &'a [u8]) -> Self {
        let (text, encoding, is_malformed) = UTF_8.decode(bytes);
        let mut flaws = Vec::new();
        flaws.extend(text.contains('\0').then(|| Flaw::of_nul(bytes)));
        flaws.extend(is_malformed.then_some(Flaw::Malformed(encoding.name())));
        Self { text, flaws }
    }

    /// Returns a flaw in something that was taken from the text.
    pub fn flaw_in(&self, part: &str) -> Option<Flaw> {
        self.flaws.iter().copied().find(|flaw| part.contains(flaw.character()))
    }
}

/// Returns the text of a file without its byte order mark. Line ends stay as they are.
///
/// # Errors
/// The text has a [`Flaw`].
pub fn decode(bytes: &[u8]) -> Result<Cow<'_, str>, TextError> {
    let Unchecked { text, flaws } = Unchecked::decode(bytes);
    let Some(&flaw) = flaws.first() else { return Ok(text) };
    let before = text.split(flaw.character()).next().unwrap_or_default();
    Err(TextError { line: 1 + before.matches('\n').count(), flaw })
}

/// Returns the byte order mark that the bytes begin with: 3 bytes in UTF-8, 2 in UTF-16, or none.
pub fn byte_order_mark(bytes: &[u8]) -> &[u8] {
    &bytes[..Encoding::for_bom(bytes).map_or(0, |(_, len)| len)]
}

/// Removes the byte order mark of UTF-8, for a format that has no other encoding, such as JSON over HTTP (RFC 8259).
pub fn without_utf8_mark(bytes: &[u8]) -> &[u8] {
    match Encoding::for_bom(bytes) {
        Some((encoding, len)) if encoding == UTF_8 => &bytes[len..],
        _ => bytes,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn files_are_decoded() {
        let encodings: [&[u8]; 4] =
            [b"a=\xc3\xa4\n", b"\xef\xbb\xbfa=\xc3\xa4\n", b"\xff\xfea\0=\0\xe4\0\n\0", b"\xfe\xff\0a\0=\0\xe4\0\n"];
        for bytes in encodings {
            assert_eq!(decode(bytes).as_deref(), Ok("a=ä\n"), "{bytes:?}");
        }
        assert_eq!(decode("\u{fffd}\r\n".as_bytes()).as_deref(), Ok("\u{fffd}\r\n"), "a character like any other");
    }

    #[test]
    fn other_encodings_are_refused() {
        let table: [(&str, &[u8], usize, Flaw); 9] = [
            ("Latin-1", b"a=1\r\nb=\xe4\n", 2, Flaw::Malformed("UTF-8")),
            ("half of a surrogate pair", b"\xff\xfea\0\n\0\x3d\xd8", 2, Flaw::Malformed("UTF-16LE")),
            ("half of a unit", b"\xfe\xff\0a\0", 1, Flaw::Malformed("UTF-16BE")),
            ("UTF-16 without a mark", b"a\0=\0", 1, Flaw::Nul),
            ("the same, and no ASCII", b"\xe4\0=\0", 1, Flaw::Nul),
            ("UTF-32", b"\xff\xfe\0\0a\0\0\0", 1, Flaw::Utf32),
            ("UTF-32, big endian", b"\0\0\xfe\xff\0\0\0a", 1, Flaw::Utf32),
            ("a NUL in UTF-16 with a mark", b"\xff\xfea\0\n\0\0\0", 2, Flaw::StrayNul("UTF-16LE")),
            ("a NUL in UTF-8 with a mark", b"\xef\xbb\xbfa\0", 1, Flaw::StrayNul("UTF-8")),
        ];
        for (what, bytes, line, flaw) in table {
            assert_eq!(decode(bytes), Err(TextError { line, flaw }), "{what}");
        }
    }
}
