//! Decodes records into JSON.

use super::super::field_order::Parts;
use super::super::readable::{float, short_float, text_or_hex, time};
use super::super::records::{Budget, DEPTH_MAX, OBJECT_BYTES, RecordError, Style, VALUE_BYTES, unzigzag};
use super::ordered_json::Json;
use super::schema::{Definition, NamedType, Shape, Type};
use coreline_formats::protobuf_wire::take_varint;
use serde_json::{Map, Value};
use uuid::Uuid;

/// More decimal places than this are shown as bytes.
pub(super) const SCALE_MAX: usize = 100;
const TRUNCATED: &str = "the data ends before the value that the schema describes";

/// Decodes a whole record.
pub(super) fn decode(
    data: &[u8],
    root: &Type,
    types: &[NamedType],
    style: Style,
    budget: Budget,
) -> Result<Value, RecordError> {
    let mut decoder = Decoder { types, rest: data, budget, style };
    let decoded = decoder.value(root, 0).and_then(|value| match decoder.rest.len() {
        0 => Ok(value),
        rest => Err(format!("{rest} bytes are left after the value that the schema describes").into()),
    });
    // Confluent's serializers write a schema that is just `bytes` without the length. For people, the other form is
    // recognized, too.
    if matches!(root.shape, Shape::Primitive("bytes")) && (decoded.is_err() || style == Style::Standard) {
        return Ok(decoder.binary(data, &root.properties));
    }
    decoded
}

/// Returns the types of the parts of a value that was decoded for people.
pub(super) fn parts<'a>(of: &'a Type, value: &Value, types: &'a [NamedType]) -> Parts<'a, &'a Type> {
    let fields_of = |of: &Type| match of.shape {
        Shape::Named(place) => match &types[place].definition {
            Definition::Record { fields, .. } => Some(fields),
            _ => None,
        },
        _ => None,
    };
    match &of.shape {
        Shape::Array(of) | Shape::Map(of) => Parts { fields: Vec::new(), others: Some(&**of) },
        Shape::Union(branches) => {
            // The value has no tag, but a record has all its fields.
            let is_record = |branch: &&Type| {
                fields_of(branch).zip(value.as_object()).is_some_and(|(fields, members)| {
                    fields.len() == members.len() && fields.iter().all(|field| members.contains_key(&field.name))
                })
            };
            let is_collection = |branch: &&Type| {
                matches!((&branch.shape, value), (Shape::Array(_), Value::Array(_)) | (Shape::Map(_), Value::Object(_)))
            };
            let branch = branches.iter().find(is_record).or_else(|| branches.iter().find(is_collection));
            branch.map_or_else(Parts::default, |branch| parts(branch, value, types))
        }
        _ => {
            let fields = fields_of(of).into_iter().flatten().map(|field| (field.name.as_str(), Some(&field.of)));
            Parts { fields: fields.collect(), others: None }
        }
    }
}

struct Decoder<'a> {
    types: &'a [NamedType],
    rest: &'a [u8],
    budget: Budget,
    style: Style,
}

impl<'a> Decoder<'a> {
    fn long(&mut self) -> Result<i64, RecordError> {
        Ok(unzigzag(take_varint(&mut self.rest).ok_or(TRUNCATED)?))
    }

    fn take(&mut self, length: usize) -> Result<&'a [u8], RecordError> {
        let bytes = self.rest.split_off(..length).ok_or(TRUNCATED)?;
        self.budget.charge(length)?;
        Ok(bytes)
    }

    fn array<const N: usize>(&mut self) -> Result<[u8; N], RecordError> {
        Ok(self.take(N)?.try_into().map_err(|_| TRUNCATED)?)
    }

    fn bytes(&mut self) -> Result<&'a [u8], RecordError> {
        let length = self.long()?;
        self.take(usize::try_from(length).map_err(|_| format!("expected a length, got {length}"))?)
    }

    fn string(&mut self) -> Result<&'a str, RecordError> {
        Ok(std::str::from_utf8(self.bytes()?).map_err(|_| "the string is not valid UTF-8")?)
    }

    /// Reads the index of a branch or symbol, and returns what it selects.
    fn choice<'b, T>(&mut self, choices: &'b [T]) -> Result<&'b T, RecordError> {
        let index = self.long()?;
        let chosen = usize::try_from(index).ok().and_then(|index| choices.get(index));
        Ok(chosen.ok_or_else(|| format!("expected an index below {}, got {index}", choices.len()))?)
    }

    fn value(&mut self, of: &Type, depth: usize) -> Result<Value, RecordError> {
        if depth > DEPTH_MAX {
            return Err(RecordError::too_deep(DEPTH_MAX));
        }
        self.budget.charge(VALUE_BYTES)?;
        match &of.shape {
            Shape::Primitive(name) => self.primitive(name, &of.properties),
            Shape::Named(place) => self.named(*place, depth),
            Shape::Union(branches) => {
                let branch = self.choice(branches)?;
                let value = self.value(branch, depth)?;
                if self.style == Style::Readable || matches!(branch.shape, Shape::Primitive("null")) {
                    return Ok(value);
                }
                let mut tagged = Map::new();
                self.insert(&mut tagged, branch.shape.name(self.types), value)?;
                Ok(tagged.into())
            }
            Shape::Array(of) => {
                let mut items = Vec::new();
                self.blocks(|this| {
                    items.push(this.value(of, depth + 1).map_err(|error| error.in_item(items.len()))?);
                    Ok(())
                })?;
                Ok(items.into())
            }
            Shape::Map(of) => {
                let mut entries = Map::new();
                self.blocks(|this| {
                    let key = this.string()?;
                    let value = this.value(of, depth + 1).map_err(|error| error.in_field(key))?;
                    this.insert(&mut entries, key, value)
                })?;
                Ok(entries.into())
            }
        }
    }

    fn insert(&mut self, object: &mut Map<String, Value>, key: &str, value: Value) -> Result<(), RecordError> {
        self.budget.charge(key.len() + if object.is_empty() { OBJECT_BYTES } else { VALUE_BYTES })?;
        object.insert(key.to_owned(), value);
        Ok(())
    }

    /// Reads the members of an array or map.
    fn blocks(&mut self, mut member: impl FnMut(&mut Self) -> Result<(), RecordError>) -> Result<(), RecordError> {
        loop {
            let count = self.long()?;
            if count == 0 {
                return Ok(());
            }
            if count < 0 {
                // The size of the block follows, for readers that skip it.
                self.long()?;
            }
            (0..count.unsigned_abs()).try_for_each(|_| member(self))?;
        }
    }

    fn named(&mut self, place: usize, depth: usize) -> Result<Value, RecordError> {
        let types = self.types;
        match &types[place].definition {
            Definition::Record { fields, .. } => {
                let mut record = Map::new();
                for field in fields {
                    let value = self.value(&field.of, depth + 1).map_err(|error| error.in_field(&field.name))?;
                    self.insert(&mut record, &field.name, value)?;
                }
                Ok(record.into())
            }
            Definition::Enum { symbols, .. } => {
                let symbol = self.choice(symbols)?;
                self.budget.charge(symbol.len())?;
                Ok(symbol.as_str().into())
            }
            Definition::Fixed(size) => self.take(*size).map(|bytes| self.binary(bytes, &types[place].properties)),
        }
    }

    fn primitive(&mut self, name: &str, properties: &[(String, Json)]) -> Result<Value, RecordError> {
        Ok(match name {
            "null" => Value::Null,
            "boolean" => match self.array()? {
                [byte @ (0 | 1)] => (byte == 1).into(),
                [byte] => return Err(format!("expected a boolean, got the byte {byte}").into()),
            },
            "int" | "long" => {
                let value = self.long()?;
                if name == "int" && i32::try_from(value).is_err() {
                    return Err(format!("expected an int (32 bits), got {value}").into());
                }
                moment(self.logical_type(properties), value).map_or(value.into(), Value::from)
            }
            "float" => short_float(f32::from_le_bytes(self.array()?)),
            "double" => float(f64::from_le_bytes(self.array()?)),
            "bytes" => self.bytes().map(|bytes| self.binary(bytes, properties))?,
            _ => self.string()?.into(),
        })
    }

    /// Returns the logical type by which a value is shown; nothing in the standard encoding.
    fn logical_type<'b>(&self, properties: &'b [(String, Json)]) -> &'b str {
        let logical = property(properties, "logicalType").filter(|_| self.style == Style::Readable);
        logical.and_then(Json::as_str).unwrap_or_default()
    }

    /// Returns a value of the type `bytes` or `fixed`.
    fn binary(&self, bytes: &[u8], properties: &[(String, Json)]) -> Value {
        if self.style == Style::Standard {
            return bytes.iter().map(|byte| char::from(*byte)).collect::<String>().into();
        }
        let scale =
            || property(properties, "scale").map_or(Some(0), |scale| usize::try_from(scale.to_value().as_u64()?).ok());
        let in_words = match self.logical_type(properties) {
            "decimal" => scale().and_then(|scale| decimal(bytes, scale)),
            "uuid" => Uuid::from_slice(bytes).ok().map(|id| id.to_string()),
            "duration" => duration(bytes),
            _ => None,
        };
        in_words.map_or_else(|| text_or_hex(bytes), Value::from)
    }
}

pub(super) fn property<'a>(properties: &'a [(String, Json)], name: &str) -> Option<&'a Json> {
    properties.iter().find(|(key, _)| key == name).map(|(_, value)| value)
}

/// Returns a date or a time in words; `None` if the number is none.
fn moment(logical: &str, value: i64) -> Option<String> {
    let local = |units, per_second| Some(time(units, per_second)?.trim_end_matches('Z').to_owned());
    let of_day = |per_second| Some(local(value, per_second)?.split_once('T')?.1.to_owned());
    match logical {
        "date" => Some(time(value.checked_mul(86_400)?, 1)?.split_once('T')?.0.to_owned()),
        "time-millis" => of_day(1_000),
        "time-micros" => of_day(1_000_000),
        "timestamp-millis" => time(value, 1_000),
        "timestamp-micros" => time(value, 1_000_000),
        "timestamp-nanos" => time(value, 1_000_000_000),
        "local-timestamp-millis" => local(value, 1_000),
        "local-timestamp-micros" => local(value, 1_000_000),
        "local-timestamp-nanos" => local(value, 1_000_000_000),
        _ => None,
    }
}

/// Returns a number that is stored as a whole one of up to 16 bytes, without its last `scale` decimal places.
pub(super) fn decimal(bytes: &[u8], scale: usize) -> Option<String> {
    let first = *bytes.first()?;
    let mut whole = [if first >= 0x80 { 0xff } else { 0 }; 16];
    let start = whole.len().checked_sub(bytes.len()).filter(|_| scale <= SCALE_MAX)?;
    whole[start..].copy_from_slice(bytes);
    let whole = i128::from_be_bytes(whole);
    let digits = format!("{:0>1$}", whole.unsigned_abs(), scale + 1);
    let (before, after) = digits.split_at(digits.len() - scale);
    let point = if scale == 0 { "" } else { "." };
    Some(format!("{}{before}{point}{after}", if whole < 0 { "-" } else { "" }))
}

/// Returns months, days and milliseconds as ISO 8601 writes them: `P1M2DT0.5S`.
fn duration(bytes: &[u8]) -> Option<String> {
    let parts: Vec<u32> = bytes.as_chunks().0.iter().map(|part| u32::from_le_bytes(*part)).collect();
    let [months, days, millis] = parts[..] else { return None };
    Some(format!("P{months}M{days}DT{}.{:03}S", millis / 1_000, millis % 1_000))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn logical_types_are_told_in_words() {
        for (logical, value, expected) in [
            ("date", 19_000, Some("2022-01-08")),
            ("time-millis", 45_000_500, Some("12:30:00.5")),
            ("time-micros", 1, Some("00:00:00.000001")),
            ("timestamp-millis", -1, Some("1969-12-31T23:59:59.999Z")),
            ("local-timestamp-micros", 0, Some("1970-01-01T00:00:00")),
            ("timestamp-nanos", i64::MAX, Some("2262-04-11T23:47:16.854775807Z")),
            ("date", i64::MAX, None),
            ("price", 1, None),
        ] {
            assert_eq!(moment(logical, value).as_deref(), expected, "{logical} {value}");
        }
        for (bytes, scale, expected) in [
            (&[0x04, 0xd2][..], 2, Some("12.34")),
            (&[0xff][..], 2, Some("-0.01")),
            (&[0x00][..], 0, Some("0")),
            (&[0x80; 16][..], 0, Some("-169473963133173273960190490760135540608")),
            (&[1; 17][..], 0, None),
            (&[1][..], 1_000, None),
            (&[][..], 0, None),
        ] {
            assert_eq!(decimal(bytes, scale).as_deref(), expected, "{bytes:?} {scale}");
        }
        assert_eq!(duration(&[1, 0, 0, 0, 2, 0, 0, 0, 0xf4, 1, 0, 0]).as_deref(), Some("P1M2DT0.500S"));
        assert_eq!(duration(&[1, 2]), None);
    }
}
