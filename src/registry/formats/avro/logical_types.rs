//! Reads decimals, dates, times, UUIDs and durations in the form in which `decode` prints them for people.
//!
//! Avro's JSON encoding has a decimal as a string of its bytes, and the printed form is a string, too. With a scale of 2:
//!
//! ```text
//!             as bytes           as a number   precision 10   precision 18
//! "09"        123.45                           123.45         123.45
//! "123.45"    540916767918.61    123.45        123.45         rejected: both fit
//! "$12.00"    397937138852.32                  rejected       397937138852.32
//! ```
//!
//! A JSON number and `{"decimal": "123.45"}` have only one meaning.

use super::super::records::{RecordError, Style, excerpt};
use super::decode::{SCALE_MAX, decimal, property};
use super::ordered_json::Json;
use jiff::Timestamp;
use serde_json::Value;
use uuid::Uuid;

/// The digits that always fit into an `i128`.
const DIGITS_MAX: u64 = 38;
/// A JSON number with a fraction is read as a double, which keeps 15 digits.
const EXACT_BELOW: u128 = 10_u128.pow(15);
const SECOND_NANOS: i128 = 1_000_000_000;

fn logical_type(properties: &[(String, Json)]) -> &str {
    property(properties, "logicalType").and_then(Json::as_str).unwrap_or_default()
}

/// Returns the number for a date or a time in words; `None` if the type is none, or the value is no string.
pub(super) fn moment(value: &Value, properties: &[(String, Json)]) -> Option<Result<i64, RecordError>> {
    let (text, logical) = (value.as_str()?, logical_type(properties));
    let (kind, unit_nanos) = match logical.rsplit_once('-') {
        Some((kind, "millis")) => (kind, 1_000_000),
        Some((kind, "micros")) => (kind, 1_000),
        Some((kind, "nanos")) if kind != "time" => (kind, 1),
        None if logical == "date" => (logical, 86_400 * SECOND_NANOS),
        _ => return None,
    };
    let (instant, example) = match kind {
        "date" => (format!("{text}T00:00:00Z"), "2026-01-31"),
        "time" => (format!("1970-01-01T{text}Z"), "12:30:00.5"),
        "timestamp" => (text.to_owned(), "2026-01-31T12:30:00.5Z"),
        "local-timestamp" => (format!("{text}Z"), "2026-01-31T12:30:00.5"),
        _ => return None,
    };
    // ISO 8601 also has forms without separators, but "1230" is more likely a number in quotes.
    let instant = instant.parse::<Timestamp>().ok().filter(|_| text.contains(['-', ':']));
    let Some(nanos) = instant.map(Timestamp::as_nanosecond) else {
        return Some(Err(RecordError::expected(format!("an integer, or a {logical} such as \"{example}\""), value)));
    };
    let units = i64::try_from(nanos / unit_nanos).ok().filter(|_| nanos % unit_nanos == 0);
    Some(
        units
            .ok_or_else(|| RecordError::expected(format!("a time within the range and precision of {logical}"), value)),
    )
}

/// Returns the bytes for a decimal, a UUID or a duration; `None` if the value is to be read as any other bytes. `size` is that
/// of a `fixed` type.
pub(super) fn binary(
    value: &Value,
    properties: &[(String, Json)],
    size: Option<usize>,
    style: Style,
) -> Option<Result<Vec<u8>, RecordError>> {
    match logical_type(properties) {
        "decimal" => Decimal::of(properties, size)?.read(value, style),
        // Other lengths could be the 16 bytes themselves, or any others.
        "uuid" => Some(Ok(Uuid::try_parse(value.as_str().filter(|text| text.len() == 36)?).ok()?.into_bytes().into())),
        "duration" => duration(value.as_str()?).map(Ok),
        _ => None,
    }
}

/// Parses `P1M2DT0.500S`. As bytes, those 12 characters would be more than 70 million years.
fn duration(text: &str) -> Option<Vec<u8>> {
    let (months, rest) = text.strip_prefix('P')?.strip_suffix('S')?.split_once('M')?;
    let (days, seconds) = rest.split_once("DT")?;
    let parts = [months.parse().ok()?, days.parse().ok()?, u32::try_from(unscaled(seconds, 3)?).ok()?];
    Some(parts.into_iter().flat_map(u32::to_le_bytes).collect())
}

/// Splits a number into its sign, and its digits before and after the point. Zeros must not lead.
fn split_number(text: &str) -> Option<(i128, &str, &str)> {
    let (sign, digits) = text.strip_prefix('-').map_or((1, text), |digits| (-1, digits));
    let (before, after) = digits.split_once('.').unwrap_or((digits, "0"));
    let are_digits = |part: &str| !part.is_empty() && part.bytes().all(|byte| byte.is_ascii_digit());
    let is_number = are_digits(before) && are_digits(after) && (before == "0" || !before.starts_with('0'));
    is_number.then_some((sign, before, after))
}

/// Returns a number times 10 to the power of `scale`; `None` if that is no integer, or is too large.
fn unscaled(text: &str, scale: usize) -> Option<i128> {
    let (sign, before, after) = split_number(text)?;
    let after = Some(after.trim_end_matches('0')).filter(|after| after.len() <= scale)?;
    Some(sign * format!("{before}{after:0<scale$}").parse::<i128>().ok()?)
}

/// Removes the bytes that only repeat the sign of a number in two's complement.
fn shortest(mut bytes: &[u8]) -> &[u8] {
    while let [0, 0..0x80, ..] | [0xff, 0x80..=0xff, ..] = bytes {
        bytes = &bytes[1..];
    }
    bytes
}

#[derive(Clone, Copy, Debug)]
struct Decimal {
    precision: u64,
    scale: usize,
    size: Option<usize>,
}

impl Decimal {
    fn of(properties: &[(String, Json)], size: Option<usize>) -> Option<Self> {
        let number = |name| property(properties, name).map(|number| number.to_value().as_u64());
        let scale = usize::try_from(number("scale").unwrap_or(Some(0))?).ok().filter(|scale| *scale <= SCALE_MAX)?;
        Some(Self { precision: number("precision").flatten().unwrap_or(u64::MAX), scale, size })
    }

    fn read(self, value: &Value, style: Style) -> Option<Result<Vec<u8>, RecordError>> {
        let encoded = match value {
            Value::Number(number) if number.is_f64() => {
                let whole = unscaled(&number.as_f64()?.to_string(), self.scale);
                if whole.is_some_and(|whole| whole.unsigned_abs() >= EXACT_BELOW) {
                    let why = r#"a JSON number keeps only 15 digits: send the decimal as {"decimal": "DIGITS"}"#;
                    return Some(Err(why.into()));
                }
                whole.and_then(|whole| self.encode(whole))
            }
            Value::Number(number) => self.encode_text(&number.to_string()),
            Value::Object(members) if members.len() == 1 => self.encode_text(members.get("decimal")?.as_str()?),
            Value::String(text) if style == Style::Readable => self.encode_text(text),
            Value::String(text) => {
                let bytes: Option<Vec<u8>> = text.chars().map(|c| u8::try_from(c).ok()).collect();
                // With a scale, digits without a point are never printed, and are the bytes of common amounts.
                let is_number = split_number(text).is_some() && (self.scale == 0 || text.contains('.'));
                match bytes.filter(|bytes| self.holds(bytes)) {
                    Some(bytes) if is_number => return Some(Err(self.ambiguous(text, &bytes))),
                    Some(bytes) => Some(bytes),
                    None if is_number => self.encode_text(text),
                    // If "12345" were a number, its sender would expect "1234" to be one.
                    None if split_number(text).is_some() => {
                        return Some(Err(RecordError::expected("a decimal with its point, or a JSON number", value)));
                    }
                    None => None,
                }
            }
            _ => None,
        };
        let Self { precision, scale, .. } = self;
        let what = || format!("a decimal of at most {precision} digits, with at most {scale} after the point");
        Some(encoded.ok_or_else(|| RecordError::expected(what(), value)))
    }

    fn ambiguous(self, text: &str, bytes: &[u8]) -> RecordError {
        let (text, other) = (excerpt(text), decimal(bytes, self.scale).unwrap_or_else(|| "another number".to_owned()));
        format!(
            "\"{text}\" is ambiguous, because in Avro's JSON encoding these characters are the bytes of {other}: send a \
             JSON number, or {{\"decimal\": \"{text}\"}} with the number that you mean"
        )
        .into()
    }

    fn has_digits_for(self, whole: i128) -> bool {
        self.precision > DIGITS_MAX || whole.unsigned_abs() < 10_u128.pow(self.precision as u32)
    }

    /// Returns true if bytes are a value of this type.
    fn holds(self, bytes: &[u8]) -> bool {
        let number = shortest(bytes);
        let sign = -i128::from(number.first().is_some_and(|first| *first >= 0x80));
        let is_within = match number.len() {
            ..=16 => self.has_digits_for(number.iter().fold(sign, |whole, byte| (whole << 8) | i128::from(*byte))),
            _ => self.precision > DIGITS_MAX,
        };
        is_within && self.size.is_none_or(|size| size == bytes.len())
    }

    fn encode_text(self, text: &str) -> Option<Vec<u8>> {
        self.encode(unscaled(text, self.scale)?)
    }

    fn encode(self, whole: i128) -> Option<Vec<u8>> {
        let all = whole.to_be_bytes();
        let number = shortest(&all);
        // The size in a schema can be 2 GiB, and nothing has been charged for it yet.
        let padding =
            self.size.map_or(Some(0), |size| size.checked_sub(number.len())).filter(|bytes| *bytes <= 1024)?;
        self.has_digits_for(whole).then(|| [&vec![if whole < 0 { 0xff } else { 0 }; padding][..], number].concat())
    }
}
