//! Reads JSON (RFC 8259) in one pass, without building a tree. Keys and values of records keep their text, so that numbers
//! keep all their digits and fields their order.
//!
//! `serde_json` returns the text of a value only with its feature `raw_value`. That feature would also make every
//! `serde_json::Value` of the process parse nested documents, outside its recursion limit.

use crate::error::{ApiError, code, quoted};
use coreline_formats::text::without_utf8_mark;
use std::borrow::Cow;

/// The deepest nesting of arrays and objects in a key or value.
pub(crate) const DEPTH_MAX: u32 = 100;
const _: () = assert!(DEPTH_MAX <= u128::BITS);

/// A position in a text. Invalid JSON is a [`code::BAD_REQUEST`], and a value of the wrong type [`code::UNPROCESSABLE`].
#[derive(Clone, Copy, Debug)]
pub(crate) struct Cursor<'a> {
    text: &'a str,
    at: usize,
}

/// The text of one valid value.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Raw<'a> {
    text: &'a str,
    /// Whether there is whitespace between its tokens.
    is_spaced: bool,
}

/// Returns the number of bytes before the first quote, backslash or control character.
#[inline]
pub(crate) fn plain_len(bytes: &[u8]) -> usize {
    const ONES: u64 = u64::MAX / 255;
    let (words, rest) = bytes.as_chunks::<8>();
    for (index, word) in words.iter().enumerate() {
        let word = u64::from_le_bytes(*word);
        // Sets the high bit of the first byte that is less than `limit`, and of none before it.
        let below = |word: u64, limit: u64| word.wrapping_sub(ONES * limit) & !word;
        let equal = |byte: u8| below(word ^ (ONES * u64::from(byte)), 1);
        let found = (below(word, 0x20) | equal(b'"') | equal(b'\\')) & (ONES << 7);
        if found != 0 {
            return 8 * index + found.trailing_zeros() as usize / 8;
        }
    }
    8 * words.len() + rest.iter().take_while(|byte| !matches!(byte, ..0x20 | b'"' | b'\\')).count()
}

pub(crate) const fn is_whitespace(byte: u8) -> bool {
    matches!(byte, b' ' | b'\n' | b'\r' | b'\t')
}

/// Returns the error for a field that an object cannot have.
pub(crate) fn unknown_field(expected: &str) -> ApiError {
    ApiError::new(code::UNPROCESSABLE, format!("unknown field, expected {expected}"))
}

/// Appends a text as a JSON string.
pub(crate) fn write_string(out: &mut Vec<u8>, text: &str) {
    serde_json::to_writer(out, text).expect("writing to memory cannot fail");
}

/// Appends a number. It takes a fraction of the time of `write!`.
pub(crate) fn write_integer(out: &mut Vec<u8>, number: impl Into<i64>) {
    serde_json::to_writer(out, &number.into()).expect("writing to memory cannot fail");
}

impl<'a> Cursor<'a> {
    /// Starts at the beginning, after a byte order mark if there is one.
    pub(crate) fn new(bytes: &'a [u8]) -> Result<Self, ApiError> {
        let text = str::from_utf8(bytes).map_err(|error| {
            ApiError::new(code::BAD_REQUEST, format!("invalid JSON at byte {}: expected UTF-8", error.valid_up_to()))
        })?;
        Ok(Self { text, at: bytes.len() - without_utf8_mark(bytes).len() })
    }

    fn byte(&self) -> Option<u8> {
        self.text.as_bytes().get(self.at).copied()
    }

    /// Skips whitespace, and returns true if there was any.
    fn skip_whitespace(&mut self) -> bool {
        let start = self.at;
        while self.byte().is_some_and(is_whitespace) {
            self.at += 1;
        }
        self.at > start
    }

    fn take(&mut self, byte: u8) -> bool {
        let is_next = self.byte() == Some(byte);
        self.at += usize::from(is_next);
        is_next
    }

    #[cold]
    fn invalid(self, expected: &str) -> ApiError {
        let found = self.text.get(self.at..).and_then(|rest| rest.chars().next());
        let found = found.map_or_else(|| "the end".to_owned(), |found| format!("{found:?}"));
        ApiError::new(code::BAD_REQUEST, format!("invalid JSON at byte {}: expected {expected}, got {found}", self.at))
    }

    #[inline(always)]
    fn require(&mut self, byte: u8, expected: &str) -> Result<(), ApiError> {
        if self.take(byte) { Ok(()) } else { Err(self.invalid(expected)) }
    }

    /// Returns true if only whitespace is left.
    pub(crate) fn is_at_end(&mut self) -> bool {
        self.skip_whitespace();
        self.byte().is_none()
    }

    /// Checks that only whitespace is left.
    pub(crate) fn finish(mut self) -> Result<(), ApiError> {
        if self.is_at_end() { Ok(()) } else { Err(self.invalid("the end")) }
    }

    /// Skips `null`, and returns true if that was next.
    pub(crate) fn take_null(&mut self) -> bool {
        self.skip_whitespace();
        self.take_word("null")
    }

    #[inline(always)]
    fn take_word(&mut self, word: &str) -> bool {
        let is_next = self.text.as_bytes()[self.at..].starts_with(word.as_bytes());
        self.at += if is_next { word.len() } else { 0 };
        is_next
    }

    /// Reads an object. `field` must read the value of each field; its errors get the field's name.
    pub(crate) fn object(
        &mut self,
        mut field: impl FnMut(&mut Self, &str) -> Result<(), ApiError>,
    ) -> Result<(), ApiError> {
        self.sequence(*b"{}", "an object", |cursor| {
            let start = cursor.at;
            cursor.skip_string()?;
            let name = Raw { text: &cursor.text[start..cursor.at], is_spaced: false }.string()?;
            cursor.skip_whitespace();
            cursor.require(b':', "':'")?;
            field(cursor, &name).map_err(|error| error.at(quoted(&name)))
        })
    }

    /// Reads an array. `element` must read each element; its errors get the element's index.
    pub(crate) fn array(&mut self, mut element: impl FnMut(&mut Self) -> Result<(), ApiError>) -> Result<(), ApiError> {
        let mut count = 0;
        self.sequence(*b"[]", "an array", |cursor| {
            count += 1;
            element(cursor).map_err(|error| error.at(format_args!("element {}", count - 1)))
        })
    }

    fn sequence(
        &mut self,
        [open, close]: [u8; 2],
        kind: &str,
        mut item: impl FnMut(&mut Self) -> Result<(), ApiError>,
    ) -> Result<(), ApiError> {
        self.skip_whitespace();
        if !self.take(open) {
            return Err(self.value()?.unexpected(kind));
        }
        self.skip_whitespace();
        if self.take(close) {
            return Ok(());
        }
        loop {
            item(self)?;
            self.skip_whitespace();
            if self.take(close) {
                return Ok(());
            }
            self.require(b',', "',' or a closing bracket")?;
            self.skip_whitespace();
        }
    }

    /// Reads a key or value of a record, or any other value within the nesting limit.
    pub(crate) fn value(&mut self) -> Result<Raw<'a>, ApiError> {
        self.value_within(DEPTH_MAX)
    }

    /// Reads any value with at most `depth_max` levels, which must not exceed 128.
    pub(crate) fn value_within(&mut self, depth_max: u32) -> Result<Raw<'a>, ApiError> {
        // A copy stays in registers, because everything that changes it is inlined.
        let mut cursor = *self;
        let value = cursor.scan_value(depth_max);
        *self = cursor;
        value
    }

    #[inline(always)]
    fn scan_value(&mut self, depth_max: u32) -> Result<Raw<'a>, ApiError> {
        self.skip_whitespace();
        // One bit for each open bracket, the innermost lowest: 1 for an object.
        let (start, mut objects, mut depth, mut is_spaced) = (self.at, 0_u128, 0, false);
        loop {
            if objects & 1 == 1 {
                self.skip_string()?;
                is_spaced |= self.skip_whitespace();
                self.require(b':', "':'")?;
                is_spaced |= self.skip_whitespace();
            }
            if let Some(open @ (b'{' | b'[')) = self.byte() {
                if depth == depth_max {
                    let message = format!("nested too deeply at byte {}: the limit is {DEPTH_MAX} levels", self.at);
                    return Err(ApiError::new(code::TOO_LARGE, message));
                }
                self.at += 1;
                is_spaced |= self.skip_whitespace();
                if !self.take(if open == b'{' { b'}' } else { b']' }) {
                    (objects, depth) = (objects << 1 | u128::from(open == b'{'), depth + 1);
                    continue;
                }
            } else {
                self.skip_scalar()?;
            }
            loop {
                if depth == 0 {
                    return Ok(Raw { text: &self.text[start..self.at], is_spaced });
                }
                is_spaced |= self.skip_whitespace();
                if self.take(b',') {
                    is_spaced |= self.skip_whitespace();
                    break;
                }
                self.require(if objects & 1 == 1 { b'}' } else { b']' }, "',' or a closing bracket")?;
                (objects, depth) = (objects >> 1, depth - 1);
            }
        }
    }

    #[inline(always)]
    fn skip_scalar(&mut self) -> Result<(), ApiError> {
        match self.byte() {
            Some(b'"') => self.skip_string(),
            Some(b'-' | b'0'..=b'9') => self.skip_number(),
            _ if self.take_word("null") || self.take_word("true") || self.take_word("false") => Ok(()),
            _ => Err(self.invalid("a value")),
        }
    }

    #[inline(always)]
    fn skip_string(&mut self) -> Result<(), ApiError> {
        self.require(b'"', "a string")?;
        let bytes = self.text.as_bytes();
        loop {
            self.at += plain_len(&bytes[self.at..]);
            if self.take(b'"') {
                return Ok(());
            }
            self.require(b'\\', "the end of the string")?;
            self.at += match &bytes[self.at..] {
                [b'"' | b'\\' | b'/' | b'b' | b'f' | b'n' | b'r' | b't', ..] => 1,
                [b'u', a, b, c, d, ..] if [a, b, c, d].into_iter().all(u8::is_ascii_hexdigit) => 5,
                _ => return Err(self.invalid("an escape sequence")),
            };
        }
    }

    #[inline(always)]
    fn skip_number(&mut self) -> Result<(), ApiError> {
        self.take(b'-');
        if !self.take(b'0') {
            self.skip_digits()?;
        }
        if self.take(b'.') {
            self.skip_digits()?;
        }
        if self.take(b'e') || self.take(b'E') {
            let _has_sign = self.take(b'+') || self.take(b'-');
            self.skip_digits()?;
        }
        Ok(())
    }

    #[inline(always)]
    fn skip_digits(&mut self) -> Result<(), ApiError> {
        let start = self.at;
        while self.byte().is_some_and(|byte| byte.is_ascii_digit()) {
            self.at += 1;
        }
        if self.at > start { Ok(()) } else { Err(self.invalid("a digit")) }
    }

    /// Reads any value; `None` for `null`.
    pub(crate) fn optional(&mut self) -> Result<Option<Raw<'a>>, ApiError> {
        if self.take_null() { Ok(None) } else { self.value().map(Some) }
    }

    /// Reads a string or `null`.
    pub(crate) fn optional_string(&mut self) -> Result<Option<Cow<'a, str>>, ApiError> {
        self.optional()?.map(Raw::string).transpose()
    }

    /// Reads a partition, a schema id or a version, or `null`.
    pub(crate) fn optional_index(&mut self) -> Result<Option<i32>, ApiError> {
        let index = |raw: Raw<'_>| {
            let index = raw.text.parse().ok().filter(|index| *index >= 0);
            index.ok_or_else(|| raw.unexpected("an integer from 0 to 2147483647"))
        };
        self.optional()?.map(index).transpose()
    }
}

impl<'a> Raw<'a> {
    fn unexpected(self, expected: &str) -> ApiError {
        let found = match self.text.as_bytes()[0] {
            b'{' => "an object",
            b'[' => "an array",
            b'"' => "a string",
            _ => &self.text[..self.text.len().min(30)],
        };
        ApiError::new(code::UNPROCESSABLE, format!("expected {expected}, got {found}"))
    }

    /// Returns the characters of a string.
    pub(crate) fn string(self) -> Result<Cow<'a, str>, ApiError> {
        let inside = self.text.strip_prefix('"').and_then(|rest| rest.strip_suffix('"'));
        let inside = inside.ok_or_else(|| self.unexpected("a string"))?;
        if !inside.as_bytes().contains(&b'\\') {
            return Ok(Cow::Borrowed(inside));
        }
        let unpaired = |_| ApiError::new(code::UNPROCESSABLE, "expected Unicode text, got an unpaired surrogate");
        serde_json::from_str(self.text).map(Cow::Owned).map_err(unpaired)
    }

    /// Returns the text without whitespace between tokens. A key's partition then does not depend on the client's formatting.
    pub(crate) fn compact(self) -> Cow<'a, [u8]> {
        let bytes = self.text.as_bytes();
        if !self.is_spaced {
            return Cow::Borrowed(bytes);
        }
        let (mut out, mut kept_from) = (Vec::with_capacity(bytes.len()), 0);
        let mut cursor = Cursor { text: self.text, at: 0 };
        while let Some(byte) = cursor.byte() {
            if byte == b'"' {
                cursor.skip_string().expect("the text was validated");
            } else if is_whitespace(byte) {
                out.extend_from_slice(&bytes[kept_from..cursor.at]);
                cursor.skip_whitespace();
                kept_from = cursor.at;
            } else {
                cursor.at += 1;
            }
        }
        out.extend_from_slice(&bytes[kept_from..]);
        Cow::Owned(out)
    }
}

/// Validates a whole document, and returns it on one line.
///
/// # Errors
/// It is not JSON, or is nested too deeply.
pub fn compact(bytes: &[u8]) -> Result<Cow<'_, [u8]>, ApiError> {
    let mut cursor = Cursor::new(bytes)?;
    let value = cursor.value()?;
    cursor.finish().map(|()| value.compact())
}

#[cfg(test)]
pub(crate) mod tests {
    use super::*;
    use proptest::prelude::*;
    use serde::de::IgnoredAny;
    use serde_json::Value;

    pub(crate) fn any_value() -> impl Strategy<Value = Value> {
        let text = || "[a \"\\\\\n\u{1}é{}\\[,]{0,20}";
        let leaf = prop_oneof![
            Just(Value::Null),
            any::<bool>().prop_map(Value::from),
            any::<i64>().prop_map(Value::from),
            (-9e30..9e30).prop_map(Value::from),
            text().prop_map(Value::from),
        ];
        leaf.prop_recursive(4, 24, 4, move |inner| {
            prop_oneof![
                prop::collection::vec(inner.clone(), 0..4).prop_map(Value::from),
                prop::collection::vec((text(), inner), 0..4).prop_map(Value::from_iter),
            ]
        })
    }

    #[test]
    fn numbers_and_the_order_of_fields_are_kept() {
        let text = "\u{feff} { \"b\" : 1.10 , \"a\": [ 12345678901234567890123, \" \\\" \" ] }\r\n";
        assert_eq!(compact(text.as_bytes()).as_deref(), Ok(&br#"{"b":1.10,"a":[12345678901234567890123," \" "]}"#[..]));
    }

    #[test]
    fn nesting_is_limited() {
        let nested = |depth: usize| format!("{}[]{}", "{\"a\":".repeat(depth - 1), "}".repeat(depth - 1));
        let error_code = |depth| compact(nested(depth).as_bytes()).err().map(|error| error.code);
        assert_eq!([100, 101, 100_000].map(error_code), [None, Some(413), Some(413)]);
    }

    #[test]
    fn invalid_documents_are_rejected() {
        let texts =
            ["", "01", "1.", "-", "1e", "[1,]", "[1}", "{\"a\"}", "{\"a\":1,}", "{1:1}", "nul", "1 1", "\"\\x\""];
        for text in texts.into_iter().chain(["\"\\u12g4\"", "\"a", "\"0123456789\n0123456789\""]) {
            assert_eq!(compact(text.as_bytes()).map_err(|error| error.code), Err(400), "{text}");
        }
        let error = compact(b"[1, 2;").expect_err("a semicolon");
        assert_eq!(error.message, "invalid JSON at byte 5: expected ',' or a closing bracket, got ';'");
    }

    proptest! {
        #[test]
        fn whitespace_is_removed(value in any_value()) {
            let (pretty, plain) = (format!("{value:#}"), value.to_string());
            prop_assert_eq!(compact(pretty.as_bytes()), Ok(Cow::Borrowed(plain.as_bytes())));
        }

        #[test]
        fn the_same_texts_are_valid_as_in_serde_json(
            value in any_value(),
            edits in prop::collection::vec((any::<usize>(), "[\\[\\]{}\",:\\\\u0e.\\- \n]?", 0..2_usize), 1..3),
        ) {
            let mut chars: Vec<char> = value.to_string().chars().collect();
            for (at, inserted, removed) in edits {
                let at = at % (chars.len() + 1);
                chars.splice(at..chars.len().min(at + removed), inserted.chars());
            }
            let text = String::from_iter(chars);
            prop_assert_eq!(compact(text.as_bytes()).is_ok(), serde_json::from_str::<IgnoredAny>(&text).is_ok(), "{}", text);
        }

        #[test]
        fn words_and_bytes_find_the_same_end(bytes in prop::collection::vec(any::<u8>(), 0..40)) {
            let expected = bytes.iter().take_while(|byte| **byte >= 0x20 && !b"\"\\".contains(byte)).count();
            prop_assert_eq!(plain_len(&bytes), expected);
        }
    }
}
