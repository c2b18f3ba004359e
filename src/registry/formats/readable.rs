//! Values of records in JSON that people read.

use super::records::RecordError;
use jiff::Timestamp;
use serde_json::{Number, Value, json};

/// Returns bytes as text if they are text, otherwise as `{"hex": "…"}`.
pub(super) fn text_or_hex(bytes: &[u8]) -> Value {
    let is_text = |text: &&str| !text.chars().any(|c| c.is_control() && !matches!(c, '\n' | '\r' | '\t'));
    std::str::from_utf8(bytes).ok().filter(is_text).map_or_else(|| json!({ "hex": hex::encode(bytes) }), Value::from)
}

/// The inverse of [`text_or_hex`].
pub(super) fn bytes_of(value: &Value) -> Result<Vec<u8>, RecordError> {
    let from_hex = |digits: &str| hex::decode(digits).ok();
    let bytes = match value {
        Value::String(text) => Some(text.as_bytes().to_vec()),
        Value::Object(members) if members.len() == 1 => members.get("hex").and_then(Value::as_str).and_then(from_hex),
        _ => None,
    };
    bytes.ok_or_else(|| RecordError::expected(r#"bytes, as text or as {"hex": "00ff"}"#, value))
}

/// Returns a number, or `"NaN"`, `"Infinity"` or `"-Infinity"`, which JSON has no numbers for.
pub(super) fn float(value: f64) -> Value {
    Number::from_f64(value).map_or_else(|| value.to_string().replace("inf", "Infinity").into(), Value::Number)
}

/// As [`float`], with as few digits as tell the number from others of its type.
pub(super) fn short_float(value: f32) -> Value {
    float(value.to_string().parse().unwrap_or_else(|_| f64::from(value)))
}

/// Returns the time that is `units` after the beginning of 1970, as `2026-01-31T12:30:00.5Z`; `None` if it is after the
/// year 9999, or before the year −9999. `per_second` is the number of units in a second.
pub(super) fn time(units: i64, per_second: i64) -> Option<String> {
    time_of(units.div_euclid(per_second), units.rem_euclid(per_second) * (1_000_000_000 / per_second))
}

/// As [`time`], from seconds and nanoseconds.
pub(super) fn time_of(seconds: i64, nanos: i64) -> Option<String> {
    Some(Timestamp::new(seconds, i32::try_from(nanos).ok()?).ok()?.to_string())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn values_are_written_for_people() {
        assert_eq!(text_or_hex("Grüße\n".as_bytes()), "Grüße\n");
        assert_eq!(text_or_hex(b"a\0"), json!({ "hex": "6100" }));
        assert_eq!(text_or_hex(&[0xff]), json!({ "hex": "ff" }));
        assert_eq!((float(0.1), short_float(0.1), float(f64::NAN)), (json!(0.1), json!(0.1), json!("NaN")));
        assert_eq!(time(1_500, 1_000).as_deref(), Some("1970-01-01T00:00:01.5Z"));
        assert_eq!(time(-1, 1).as_deref(), Some("1969-12-31T23:59:59Z"));
        assert_eq!(time(i64::MAX, 1), None);
    }
}
