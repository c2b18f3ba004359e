//! Reading and writing of Kafka's primitive types, for messages that are handled without the codec crate.

use bytes::{BufMut, BytesMut};
use std::ops::Range;
use uuid::Uuid;

/// Bytes that do not follow the protocol. The connection is closed, because its next frame cannot be found reliably.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum DecodeError {
    /// The body ends before the field does.
    #[error("{what} at byte {at}: {wanted} bytes expected, {left} left")]
    Truncated {
        /// The field.
        what: &'static str,
        /// The field's position in the body.
        at: usize,
        /// Bytes that the field needs.
        wanted: usize,
        /// Bytes left in the body.
        left: usize,
    },
    /// A length or count that exceeds the body, or that the field does not allow.
    #[error("{what} at byte {at}: {value} is not a valid length, {left} bytes are left")]
    Length {
        /// The field.
        what: &'static str,
        /// The field's position in the body.
        at: usize,
        /// The length or count.
        value: i64,
        /// Bytes left in the body.
        left: usize,
    },
    /// A string that is not UTF-8.
    #[error("{what} at byte {at}: not UTF-8")]
    Utf8 {
        /// The field.
        what: &'static str,
        /// The field's position in the body.
        at: usize,
    },
    /// More array elements than one request may have.
    #[error("more than {max} array elements in one request")]
    Elements {
        /// The largest allowed number.
        max: usize,
    },
    /// An error of the codec crate.
    #[error("{0}")]
    Codec(String),
}

/// Reads fields one after the other. Returns an error instead of reading past the end.
#[derive(Clone, Debug)]
pub struct Reader<'a> {
    buf: &'a [u8],
    at: usize,
}

macro_rules! ints {
    ($($name:ident: $t:ty;)*) => {
        $(
            /// Reads the next big-endian number.
            #[inline]
            pub fn $name(&mut self, what: &'static str) -> Result<$t, DecodeError> {
                const N: usize = size_of::<$t>();
                let bytes = self.take(N, what)?;
                Ok(<$t>::from_be_bytes(bytes.try_into().expect("take gives N bytes")))
            }
        )*
    };
}

impl<'a> Reader<'a> {
    /// Reads from the start of `buf`.
    pub fn new(buf: &'a [u8]) -> Self {
        Self { buf, at: 0 }
    }

    /// Returns the position of the next byte.
    pub fn position(&self) -> usize {
        self.at
    }

    /// Returns the number of bytes that are left.
    pub fn left(&self) -> usize {
        self.buf.len() - self.at
    }

    /// Reads the next `len` bytes.
    #[inline]
    pub fn take(&mut self, len: usize, what: &'static str) -> Result<&'a [u8], DecodeError> {
        let left = self.left();
        if len > left {
            return Err(DecodeError::Truncated { what, at: self.at, wanted: len, left });
        }
        let bytes = &self.buf[self.at..self.at + len];
        self.at += len;
        Ok(bytes)
    }

    ints! {
        u8: u8;
        i8: i8;
        i16: i16;
        i32: i32;
        i64: i64;
    }

    /// Reads a UUID.
    #[inline]
    pub fn uuid(&mut self, what: &'static str) -> Result<Uuid, DecodeError> {
        let bytes = self.take(16, what)?;
        Ok(Uuid::from_bytes(bytes.try_into().expect("take gives 16 bytes")))
    }

    /// Reads an unsigned varint. Refuses one that does not fit into 32 bits.
    pub fn varint(&mut self, what: &'static str) -> Result<u32, DecodeError> {
        let at = self.at;
        let mut value = 0u64;
        for shift in (0..35).step_by(7) {
            let byte = self.u8(what)?;
            value |= u64::from(byte & 0x7f) << shift;
            if byte < 0x80 {
                return match u32::try_from(value) {
                    Ok(value) => Ok(value),
                    Err(_) => Err(self.bad_length(what, at, value as i64)),
                };
            }
        }
        Err(self.bad_length(what, at, value as i64))
    }

    fn bad_length(&self, what: &'static str, at: usize, value: i64) -> DecodeError {
        DecodeError::Length { what, at, value, left: self.left() }
    }

    /// Reads the length of a nullable string: `None` for null.
    pub(super) fn string_length(&mut self, flexible: bool, what: &'static str) -> Result<Option<usize>, DecodeError> {
        let at = self.at;
        if flexible {
            // As in Kafka, a compact string has the same maximum length as any other string.
            return match self.varint(what)? {
                0 => Ok(None),
                n if n - 1 > i16::MAX as u32 => Err(self.bad_length(what, at, i64::from(n) - 1)),
                n => Ok(Some(n as usize - 1)),
            };
        }
        match self.i16(what)? {
            -1 => Ok(None),
            n if n < 0 => Err(self.bad_length(what, at, i64::from(n))),
            n => Ok(Some(n as usize)),
        }
    }

    /// Reads a nullable string.
    pub fn nullable_string(&mut self, flexible: bool, what: &'static str) -> Result<Option<&'a str>, DecodeError> {
        let Some(len) = self.string_length(flexible, what)? else { return Ok(None) };
        let at = self.at;
        let bytes = self.take(len, what)?;
        match std::str::from_utf8(bytes) {
            Ok(text) => Ok(Some(text)),
            Err(_) => Err(DecodeError::Utf8 { what, at }),
        }
    }

    /// Reads a string. Refuses null.
    pub fn string(&mut self, flexible: bool, what: &'static str) -> Result<&'a str, DecodeError> {
        let at = self.at;
        self.nullable_string(flexible, what)?.ok_or_else(|| self.bad_length(what, at, -1))
    }

    /// Reads the length of nullable bytes or records, or of a nullable array: `None` for null.
    fn nullable_length(&mut self, flexible: bool, what: &'static str) -> Result<Option<usize>, DecodeError> {
        let at = self.at;
        if flexible {
            return Ok((self.varint(what)? as usize).checked_sub(1));
        }
        match self.i32(what)? {
            -1 => Ok(None),
            n if n < 0 => Err(self.bad_length(what, at, i64::from(n))),
            n => Ok(Some(n as usize)),
        }
    }

    /// Reads past a nullable bytes or records field and returns the position of its content; `None` for null.
    pub fn nullable_bytes(&mut self, flexible: bool, what: &'static str) -> Result<Option<Range<usize>>, DecodeError> {
        let Some(len) = self.nullable_length(flexible, what)? else { return Ok(None) };
        let start = self.at;
        self.take(len, what)?;
        Ok(Some(start..self.at))
    }

    /// Reads the number of elements of a nullable array: `None` for null. The number never exceeds the number of bytes
    /// left, so the caller can safely reserve memory for the elements.
    pub fn nullable_array(&mut self, flexible: bool, what: &'static str) -> Result<Option<usize>, DecodeError> {
        let at = self.at;
        match self.nullable_length(flexible, what)? {
            Some(count) if count > self.left() => Err(self.bad_length(what, at, count as i64)),
            count => Ok(count),
        }
    }

    /// Reads the number of elements of an array. Refuses null.
    pub fn array(&mut self, flexible: bool, what: &'static str) -> Result<usize, DecodeError> {
        let at = self.at;
        self.nullable_array(flexible, what)?.ok_or_else(|| self.bad_length(what, at, -1))
    }

    /// Reads an array of 32-bit integers.
    pub fn i32s(&mut self, flexible: bool, what: &'static str) -> Result<Vec<i32>, DecodeError> {
        let count = self.array(flexible, what)?;
        (0..count).map(|_| self.i32(what)).collect()
    }

    /// Reads an array of structures of a flexible version. `each` reads the fields of one; the tagged fields after them are
    /// skipped. Refuses null.
    pub fn structs<T>(
        &mut self,
        what: &'static str,
        each: impl FnMut(&mut Self) -> Result<T, DecodeError>,
    ) -> Result<Vec<T>, DecodeError> {
        let at = self.at;
        self.nullable_structs(what, each)?.ok_or_else(|| self.bad_length(what, at, -1))
    }

    /// As [`Self::structs`], for an array that may be null.
    pub(crate) fn nullable_structs<T>(
        &mut self,
        what: &'static str,
        mut each: impl FnMut(&mut Self) -> Result<T, DecodeError>,
    ) -> Result<Option<Vec<T>>, DecodeError> {
        let Some(count) = self.nullable_array(true, what)? else { return Ok(None) };
        let structure = |_| {
            let value = each(self)?;
            self.skip_tags(true)?;
            Ok(value)
        };
        (0..count).map(structure).collect::<Result<_, _>>().map(Some)
    }

    /// Reads the tagged fields at the end of a structure of a flexible version. `each` gets the tag and the bytes of one,
    /// and ignores those that it does not know.
    pub fn tags(&mut self, mut each: impl FnMut(u32, &'a [u8]) -> Result<(), DecodeError>) -> Result<(), DecodeError> {
        for _ in 0..self.varint("number of tagged fields")? {
            let tag = self.varint("tag")?;
            let len = self.varint("length of a tagged field")?;
            each(tag, self.take(len as usize, "tagged field")?)?;
        }
        Ok(())
    }

    /// Skips the tagged fields at the end of a structure, if the version has them.
    pub fn skip_tags(&mut self, flexible: bool) -> Result<(), DecodeError> {
        if flexible { self.tags(|_, _| Ok(())) } else { Ok(()) }
    }
}

/// Returns the number of bytes that [`put_varint`] writes.
pub const fn varint_len(value: u32) -> usize {
    match value {
        0..=0x7f => 1,
        0x80..=0x3fff => 2,
        0x4000..=0x1f_ffff => 3,
        0x20_0000..=0xfff_ffff => 4,
        _ => 5,
    }
}

/// Writes an unsigned varint.
pub fn put_varint(buf: &mut BytesMut, mut value: u32) {
    while value >= 0x80 {
        buf.put_u8((value as u8) | 0x80);
        value >>= 7;
    }
    buf.put_u8(value as u8);
}

/// Returns the beginning of a text that fits into a string of the protocol, which has at most 32,767 bytes. Only the
/// broker's own error messages can be longer: they may quote a long name.
pub fn fitting(text: &str) -> &str {
    &text[..text.floor_char_boundary(i16::MAX as usize)]
}

/// Writes a string. Cuts off what the protocol does not allow, see [`fitting`].
pub fn put_string(buf: &mut BytesMut, flexible: bool, text: &str) {
    let text = fitting(text);
    if flexible {
        put_varint(buf, text.len() as u32 + 1);
    } else {
        buf.put_i16(text.len() as i16);
    }
    buf.put_slice(text.as_bytes());
}

/// Writes a nullable string.
pub fn put_nullable_string(buf: &mut BytesMut, flexible: bool, text: Option<&str>) {
    match text {
        Some(text) => put_string(buf, flexible, text),
        None if flexible => buf.put_u8(0),
        None => buf.put_i16(-1),
    }
}

/// Writes the length of an array or of a bytes field.
pub fn put_length(buf: &mut BytesMut, flexible: bool, len: usize) {
    if flexible {
        put_varint(buf, len as u32 + 1);
    } else {
        buf.put_i32(len as i32);
    }
}

/// Writes an empty list of tagged fields, if the version has them.
pub fn put_no_tags(buf: &mut BytesMut, flexible: bool) {
    if flexible {
        buf.put_u8(0);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    #[test]
    fn impossible_lengths_are_refused() {
        assert_eq!(Reader::new(&[0xff, 0xff, 0xff, 0xff, 0x0f]).varint("n"), Ok(u32::MAX));
        assert!(Reader::new(&[0xff, 0xff, 0xff, 0xff, 0x1f]).varint("n").is_err());
        assert!(Reader::new(&[0x80, 0x80, 0x80, 0x80, 0x80, 0x00]).varint("n").is_err());
        let huge = [0x7f, 0xff, 0xff, 0xff, 0, 0];
        assert_eq!(
            Reader::new(&huge).array(false, "topics"),
            Err(DecodeError::Length { what: "topics", at: 0, value: i64::from(i32::MAX), left: 2 })
        );
        assert!(Reader::new(&[0x80, 0, 0, 0]).nullable_array(false, "topics").is_err());
        assert_eq!(Reader::new(&[0xff; 4]).nullable_array(false, "topics"), Ok(None));
        assert!(Reader::new(&[0]).array(true, "topics").is_err());
    }

    #[test]
    fn long_strings_are_cut_between_characters() {
        let mut buf = BytesMut::new();
        put_string(&mut buf, false, &"ä".repeat(20_000));
        assert_eq!(Reader::new(&buf).string(false, "s"), Ok(&*"ä".repeat(16_383)));
    }

    proptest! {
        #[test]
        fn varints_survive_a_round_trip(value: u32) {
            let mut buf = BytesMut::new();
            put_varint(&mut buf, value);
            prop_assert_eq!(buf.len(), varint_len(value));
            prop_assert_eq!(Reader::new(&buf).varint("n"), Ok(value));
        }

        #[test]
        fn strings_survive_a_round_trip(text in ".{0,40}", flexible: bool) {
            let mut buf = BytesMut::new();
            put_string(&mut buf, flexible, &text);
            put_nullable_string(&mut buf, flexible, None);
            let mut reader = Reader::new(&buf);
            prop_assert_eq!(reader.string(flexible, "s"), Ok(text.as_str()));
            prop_assert_eq!(reader.nullable_string(flexible, "s"), Ok(None));
            prop_assert_eq!(reader.left(), 0);
        }
    }
}
