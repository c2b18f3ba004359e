//! Encodes records that are given in ProtoJSON, the standard JSON form of Protobuf, or as they are decoded for people.

use super::super::readable::bytes_of;
use super::super::records::{Budget, RecordError, Style, VALUE_BYTES, excerpt, float_of, narrowed};
use super::features::OPEN_ENUM;
use super::model::{Field, FileId, Kind, MessageId, Pool, Scalar};
use super::record::Datum;
use super::well_known::{NULL_VALUE, WellKnown, duration_of, path_of, timestamp_of};
use base64::prelude::{BASE64_STANDARD_NO_PAD, Engine as _};
use coreline_formats::protobuf_wire::{DEPTH_MAX, Raw};
use serde_json::{Map, Value};
use std::collections::{BTreeMap, HashSet};

/// The largest integer that a floating-point number stands for exactly.
const EXACT_MAX: f64 = 9_007_199_254_740_992.0;

/// Returns the index of the first message in a file, followed by a value of that message.
pub(super) fn encode(pool: &Pool, file: FileId, value: &Value, style: Style) -> Result<Vec<u8>, RecordError> {
    let of = *pool[file].members.messages.first().ok_or("the schema defines no message")?;
    Ok([vec![0], Encoder { pool, style, budget: Budget::default() }.message(of, value, 0)?].concat())
}

struct Encoder<'a> {
    pool: &'a Pool,
    style: Style,
    budget: Budget,
}

impl<'a> Encoder<'a> {
    fn message(&mut self, of: MessageId, value: &Value, depth: usize) -> Result<Vec<u8>, RecordError> {
        if depth > DEPTH_MAX {
            return Err(RecordError::too_deep(DEPTH_MAX));
        }
        let (message, mut out) = (&self.pool[of], Vec::new());
        let expected = |what: &str| RecordError::expected(what, value);
        let members =
            || value.as_object().ok_or_else(|| expected(&format!("an object for {}", message.header.full_name)));
        // People see these as ordinary messages.
        let is_plain = self.style == Style::Readable && value.is_object() && value.get("@type").is_none();
        match WellKnown::of(message) {
            Some(WellKnown::Any | WellKnown::Duration | WellKnown::Timestamp) if is_plain => {
                return self.object(of, members()?.iter(), depth);
            }
            None => return self.object(of, members()?.iter(), depth),
            Some(WellKnown::Any) => return self.any(members()?, depth),
            Some(WellKnown::Wrapper) => self.field(&message.fields[0], value, depth, &mut out)?,
            Some(WellKnown::Value) => {
                let number = match value {
                    Value::Null => 1,
                    Value::Number(_) => 2,
                    Value::String(_) => 3,
                    Value::Bool(_) => 4,
                    Value::Object(_) => 5,
                    Value::Array(_) => 6,
                };
                self.field(
                    message.field(number).ok_or("google.protobuf.Value lacks a field")?,
                    value,
                    depth,
                    &mut out,
                )?;
            }
            Some(WellKnown::FieldMask) => {
                let paths = value.as_str().ok_or_else(|| expected("field paths such as \"id,user.name\""))?;
                for path in paths.split(',').filter(|path| !path.is_empty()) {
                    Raw::Bytes(path_of(path).as_bytes()).put(1, &mut out);
                }
            }
            Some(time @ (WellKnown::Timestamp | WellKnown::Duration)) => {
                let (seconds, nanos) = match time {
                    WellKnown::Duration => value.as_str().and_then(duration_of).ok_or("a duration such as \"1.5s\""),
                    _ => value.as_str().and_then(timestamp_of).ok_or("a time such as \"2026-01-31T12:30:00Z\""),
                }
                .map_err(expected)?;
                for (number, part) in [(1, seconds), (2, nanos)].into_iter().filter(|(_, part)| *part != 0) {
                    Raw::Varint(part.cast_unsigned()).put(number, &mut out);
                }
            }
        }
        Ok(out)
    }

    fn field_for(&self, of: MessageId, key: &str) -> Option<&'a Field> {
        let pool = self.pool;
        pool[of].field_in_json(key).or_else(|| {
            let extension = &pool[pool.extension_named(key.strip_prefix('[')?.strip_suffix(']')?)?];
            (extension.extendee.id == Some(of) && extension.field.kind != Kind::Unresolved).then_some(&extension.field)
        })
    }

    fn object<'b>(
        &mut self,
        of: MessageId,
        members: impl Iterator<Item = (&'b String, &'b Value)>,
        depth: usize,
    ) -> Result<Vec<u8>, RecordError> {
        let (pool, mut set, mut oneofs) = (self.pool, BTreeMap::new(), HashSet::new());
        let message = &pool[of];
        for (key, value) in members {
            let field = self.field_for(of, key);
            let field = field.ok_or_else(|| format!("{} has no field `{}`", message.header.full_name, excerpt(key)))?;
            let takes_null = match field.kind {
                Kind::Message(id) => WellKnown::of(&pool[id]) == Some(WellKnown::Value),
                Kind::Enum(id) => &*pool[id].header.full_name == NULL_VALUE,
                _ => false,
            };
            if value.is_null() && (field.is_repeated() || !takes_null) {
                continue;
            }
            if let Some(oneof) = field.oneof.filter(|oneof| !oneofs.insert(*oneof)) {
                let why = format!("another field of the oneof `{}` is set, too", message.oneofs[oneof as usize].name);
                return Err(RecordError::from(why).in_field(key));
            }
            if set.insert(field.number, (field, key, value)).is_some() {
                return Err(RecordError::from("the field is set under both of its names").in_field(key));
            }
        }
        if set.values().filter(|(field, ..)| field.is_required).count() < message.required_fields as usize {
            let missing = message.fields.iter().find(|field| field.is_required && !set.contains_key(&field.number));
            return Err(RecordError::from("the field is required").in_field(missing.map_or("", |field| &field.name)));
        }
        let mut out = Vec::new();
        for (field, key, value) in set.into_values() {
            self.field(field, value, depth, &mut out).map_err(|error| error.in_field(key))?;
        }
        Ok(out)
    }

    fn any(&mut self, members: &Map<String, Value>, depth: usize) -> Result<Vec<u8>, RecordError> {
        let mut out = Vec::new();
        if members.is_empty() {
            return Ok(out);
        }
        let url =
            members.get("@type").and_then(Value::as_str).ok_or("a google.protobuf.Any needs the string `@type`")?;
        let of = url.rsplit_once('/').and_then(|(_, name)| self.pool.message_named(name));
        let of = of.ok_or_else(|| format!("the type {} is not in the schema or its imports", excerpt(url)))?;
        let value = match (WellKnown::of(&self.pool[of]), members.get("value")) {
            (None, _) => self.object(of, members.iter().filter(|(key, _)| *key != "@type"), depth + 1)?,
            (Some(_), Some(value)) if members.len() == 2 => self.message(of, value, depth + 1)?,
            (Some(_), _) => {
                return Err(format!("{} needs exactly the members `@type` and `value`", excerpt(url)).into());
            }
        };
        Raw::Bytes(url.as_bytes()).put(1, &mut out);
        if !value.is_empty() {
            Raw::Bytes(&value).put(2, &mut out);
        }
        Ok(out)
    }

    fn field(&mut self, field: &Field, value: &Value, depth: usize, out: &mut Vec<u8>) -> Result<(), RecordError> {
        if let Some((key_field, value_field)) = self.pool.map_fields(field) {
            for (key, value) in value.as_object().ok_or_else(|| RecordError::expected("an object", value))? {
                let is_bool = key_field.kind == Kind::Scalar(Scalar::Bool);
                let as_json = key.parse().ok().filter(|_| is_bool).map_or_else(|| key.as_str().into(), Value::Bool);
                let mut entry = Vec::new();
                for (field, value) in [(key_field, &as_json), (value_field, value)] {
                    self.datum(field, value, depth + 1).map_err(|error| error.in_field(key))?.put(field, &mut entry);
                }
                Raw::Bytes(&entry).put(field.number, out);
            }
        } else if field.is_repeated() {
            let mut packed = Vec::new();
            for (index, item) in
                value.as_array().ok_or_else(|| RecordError::expected("an array", value))?.iter().enumerate()
            {
                let datum = self.datum(field, item, depth).map_err(|error| error.in_item(index))?;
                if field.is_packed { datum.to_raw(field).put_untagged(&mut packed) } else { datum.put(field, out) }
            }
            if !packed.is_empty() {
                Raw::Bytes(&packed).put(field.number, out);
            }
        } else {
            let datum = self.datum(field, value, depth)?;
            if field.has_presence || !datum.is_zero() {
                datum.put(field, out);
            }
        }
        Ok(())
    }

    fn datum<'b>(&mut self, field: &Field, value: &'b Value, depth: usize) -> Result<Datum<'b>, RecordError> {
        self.budget.charge(VALUE_BYTES + value.as_str().map_or(0, str::len))?;
        let datum = match field.kind {
            Kind::Message(of) => Some(Datum::Bytes(self.message(of, value, depth + 1)?.into())),
            Kind::Enum(id) => {
                let values = &self.pool[id];
                let is_valid = |number: &i64| values.header.features.has(OPEN_ENUM) || values.value(*number).is_some();
                let null = (value.is_null() && &*values.header.full_name == NULL_VALUE).then_some(0);
                let named = value.as_str().and_then(|name| values.value_named(name)).map(|value| value.number.into());
                let number = || integer(value, field.kind).map(|number| number as i64).filter(is_valid);
                null.or(named).or_else(number).map(Datum::Signed)
            }
            Kind::Scalar(Scalar::String) => value.as_str().map(|text| Datum::Bytes(text.as_bytes().into())),
            Kind::Scalar(Scalar::Bytes) if self.style == Style::Readable => Some(Datum::Bytes(bytes_of(value)?.into())),
            Kind::Scalar(Scalar::Bytes) => {
                // Both alphabets are valid, with or without padding.
                let standard =
                    value.as_str().map(|text| text.trim_end_matches('=').replace('-', "+").replace('_', "/"));
                let bytes = standard.and_then(|text| BASE64_STANDARD_NO_PAD.decode(text).ok());
                Some(Datum::Bytes(bytes.ok_or_else(|| RecordError::expected("bytes in base64", value))?.into()))
            }
            Kind::Scalar(Scalar::Bool) => value.as_bool().map(Datum::Bool),
            Kind::Scalar(Scalar::Double) => float(value).map(Datum::Double),
            Kind::Scalar(Scalar::Float) => float(value).and_then(narrowed).map(Datum::Float),
            kind => integer(value, kind).map(|integer| Datum::integer(kind, integer)),
        };
        let of = || format!("a value of the type {}", self.pool.type_name(field).trim_start_matches('.'));
        datum.ok_or_else(|| RecordError::expected(of(), value))
    }
}

/// Numbers may be quoted.
fn float(value: &Value) -> Option<f64> {
    float_of(value).or_else(|| value.as_str()?.parse().ok().filter(|float: &f64| float.is_finite()))
}

/// Integers may be quoted, and may be written as `1e3`.
fn integer(value: &Value, kind: Kind) -> Option<i128> {
    let exact = value.as_number().and_then(serde_json::Number::as_i128).or_else(|| value.as_str()?.parse().ok());
    let whole =
        || float(value).filter(|float| float.fract() == 0.0 && float.abs() < EXACT_MAX).map(|float| float as i128);
    let (min, max) = Datum::range(kind);
    exact.or_else(whole).filter(|integer| (min..=max).contains(integer))
}
