//! What the encoders and decoders of all formats share: limits, and errors that name the field.

use serde_json::Value;
use std::fmt;

/// The deepest nesting of a record in Avro or JSON Schema. JSON parsers stop at the same depth.
pub(super) const DEPTH_MAX: usize = 128;
/// The memory that one record may take, encoded or decoded.
pub(super) const RECORD_BYTES_MAX: usize = 64 << 20;
/// The memory of a value, besides its text or its members.
pub(super) const VALUE_BYTES: usize = size_of::<Value>();
/// The memory of an object with a few members: one node of a B-tree.
pub(super) const OBJECT_BYTES: usize = 640;
/// The longest part of a value or key that an error quotes.
const QUOTED_CHARS: usize = 60;

/// The JSON into which a record is decoded.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Style {
    /// For people: dates, decimals and text are shown as such, and unions have no tags.
    Readable,
    /// For programs: the JSON encoding that the specification of the format defines.
    Standard,
}

/// Why a record cannot be encoded or decoded.
#[derive(Debug)]
pub(super) struct RecordError {
    /// The path to the value, innermost step first.
    path: Vec<String>,
    why: String,
}

impl RecordError {
    /// Creates the error for a value of the wrong type.
    pub(super) fn expected(what: impl fmt::Display, value: &Value) -> Self {
        let got = match value {
            Value::Array(_) => "an array".to_owned(),
            Value::Object(_) => "an object".to_owned(),
            Value::String(text) => format!("\"{}\"", excerpt(text)),
            other => other.to_string(),
        };
        format!("expected {what}, got {got}").into()
    }

    /// Creates the error for a value below more than `limit` levels.
    pub(super) fn too_deep(limit: usize) -> Self {
        format!("the record is nested more than {limit} levels deep").into()
    }

    /// Notes that the error is in a field, or in the entry of a map.
    pub(super) fn in_field(mut self, name: &str) -> Self {
        self.path.push(format!(".{}", excerpt(name)));
        self
    }

    /// Notes that the error is in an item of an array.
    pub(super) fn in_item(mut self, index: usize) -> Self {
        self.path.push(format!("[{index}]"));
        self
    }
}

impl<T: Into<String>> From<T> for RecordError {
    fn from(why: T) -> Self {
        Self { path: Vec::new(), why: why.into() }
    }
}

impl fmt::Display for RecordError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if !self.path.is_empty() {
            let path: String = self.path.iter().rev().map(String::as_str).collect();
            write!(f, "field `{}`: ", path.strip_prefix('.').unwrap_or(&path))?;
        }
        f.write_str(&self.why)
    }
}

/// Returns the beginning of a user's text for an error message, with control characters escaped.
pub(super) fn excerpt(text: &str) -> String {
    let mut chars = text.chars();
    let mut excerpt = chars.by_ref().take(QUOTED_CHARS).collect::<String>().escape_debug().to_string();
    excerpt.extend(chars.next().map(|_| '…'));
    excerpt
}

/// The memory that is left for a record. A few bytes can stand for many values: an array of nulls, or defaults.
#[derive(Debug)]
pub(super) struct Budget {
    limit: usize,
    used: usize,
}

impl Default for Budget {
    fn default() -> Self {
        Self::new(RECORD_BYTES_MAX)
    }
}

impl Budget {
    pub(super) const fn new(limit: usize) -> Self {
        Self { limit, used: 0 }
    }

    pub(super) const fn is_exhausted(&self) -> bool {
        self.used > self.limit
    }

    pub(super) fn charge(&mut self, bytes: usize) -> Result<(), RecordError> {
        self.used = self.used.saturating_add(bytes);
        if self.is_exhausted() {
            return Err(format!("the record needs more than {} MiB of memory", self.limit >> 20).into());
        }
        Ok(())
    }
}

/// Returns a floating-point number of JSON, where Avro and Protobuf write those that JSON lacks as strings.
pub(super) fn float_of(value: &Value) -> Option<f64> {
    match value.as_str() {
        Some("NaN") => Some(f64::NAN),
        Some("Infinity") => Some(f64::INFINITY),
        Some("-Infinity") => Some(f64::NEG_INFINITY),
        _ => value.as_f64(),
    }
}

/// Returns a number as a 32-bit float; `None` if it is out of range.
pub(super) fn narrowed(value: f64) -> Option<f32> {
    Some(value as f32).filter(|narrow| narrow.is_finite() || !value.is_finite())
}

/// Maps 0, -1, 1, -2 … to 0, 1, 2, 3 …
pub(super) const fn zigzag(value: i64) -> u64 {
    ((value << 1) ^ (value >> 63)).cast_unsigned()
}

/// The inverse of [`zigzag`].
pub(super) const fn unzigzag(value: u64) -> i64 {
    (value >> 1).cast_signed() ^ -(value & 1).cast_signed()
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn an_error_names_the_path_and_quotes_little() {
        let error = RecordError::expected("a long", &json!(format!("\u{1b}{}", "x".repeat(100))));
        let error = error.in_field("price").in_item(2).in_field("lines");
        let expected = format!("field `lines[2].price`: expected a long, got \"\\u{{1b}}{}…\"", "x".repeat(59));
        assert_eq!(error.to_string(), expected);
    }
}
