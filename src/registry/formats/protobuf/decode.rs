//! Decodes records into JSON.

use super::super::field_order::{self, Parts};
use super::super::readable::{float, short_float, text_or_hex, time_of};
use super::super::records::{Budget, OBJECT_BYTES, RecordError, Style, VALUE_BYTES, excerpt, unzigzag};
use super::model::{Field, FileId, Kind, MessageId, Pool, Scalar};
use super::record::{Datum, Record, Values};
use super::well_known::{NULL_VALUE, WellKnown, duration_text, path_text, timestamp_text};
use base64::prelude::{BASE64_STANDARD, Engine as _};
use coreline_formats::cold::Gather;
use coreline_formats::protobuf_wire::{DEPTH_MAX, take_varint};
use serde_json::{Map, Value};
use std::iter::once;

/// Decodes a record of one of the messages in a file.
pub(super) fn decode(
    pool: &Pool,
    file: FileId,
    mut data: &[u8],
    style: Style,
    budget: Budget,
) -> Result<Value, RecordError> {
    let of = message_type(pool, file, &mut data)
        .ok_or("the data does not start with the index of a message in the schema")?;
    Decoder { pool, style, budget }.message(of, data, 0)
}

/// Returns the text of a record that was decoded for people, with the fields in the order of their declaration.
pub(super) fn text_in_order(pool: &Pool, file: FileId, mut data: &[u8], value: &Value) -> String {
    let type_of = |field: &Field| if let Kind::Message(of) = field.kind { Some(of) } else { None };
    field_order::text(value, message_type(pool, file, &mut data), &|of, value| {
        let (fields, others) = (Vec::new(), Some(of));
        match &pool[of] {
            _ if value.is_array() => Parts { fields, others },
            entry if entry.is_map_entry => Parts { fields, others: entry.fields.last().and_then(type_of) },
            message => Parts {
                fields: message.fields.iter().map(|field| (&*field.name, type_of(field))).collect(),
                others: None,
            },
        }
    })
}

/// Takes the message indexes from the front of a record: the number of levels, then an index for each of them.
fn message_type(pool: &Pool, file: FileId, data: &mut &[u8]) -> Option<MessageId> {
    let mut next = || usize::try_from(unzigzag(take_varint(data)?)).ok();
    let levels = next()?;
    // A single 0 stands for the first message.
    let first = *pool[file].members.messages.get(if levels == 0 { 0 } else { next()? })?;
    (1..levels).try_fold(first, |outer, _| pool[outer].members.messages.get(next()?).copied())
}

struct Decoder<'a> {
    pool: &'a Pool,
    style: Style,
    budget: Budget,
}

impl Decoder<'_> {
    fn message(&mut self, of: MessageId, bytes: &[u8], depth: usize) -> Result<Value, RecordError> {
        if depth > DEPTH_MAX {
            return Err(RecordError::too_deep(DEPTH_MAX));
        }
        let (message, is_standard) = (&self.pool[of], self.style == Style::Standard);
        let record = Record::read(self.pool, of, bytes, &mut self.budget)?;
        let [seconds, nanos] =
            [1, 2].map(|number| if let Some(Datum::Signed(value)) = record.get(number) { *value } else { 0 });
        let out_of_range = || format!("the {} is out of range", message.header.name);
        match WellKnown::of(message) {
            Some(WellKnown::Wrapper) => {
                let field = &message.fields[0];
                self.field(field, record.fields.get(&field.number).map_or(&[], |values| &values.data), depth)
            }
            Some(WellKnown::Value) => {
                let set = record.fields.values().next();
                set.map_or(Ok(Value::Null), |Values { field, data, .. }| self.field(field, data, depth))
            }
            Some(WellKnown::Timestamp) if !is_standard => {
                time_of(seconds, nanos).map_or_else(|| self.object(of, &record, depth), |time| Ok(time.into()))
            }
            Some(WellKnown::Timestamp) => Ok(timestamp_text(seconds, nanos).ok_or_else(out_of_range)?.into()),
            Some(WellKnown::Duration) if is_standard => {
                Ok(duration_text(seconds, nanos).ok_or_else(out_of_range)?.into())
            }
            Some(WellKnown::FieldMask) => {
                let paths = record.fields.values().flat_map(|values| &values.data).map(Datum::as_bytes);
                self.budget.charge(bytes.len())?;
                Ok(match self.style {
                    Style::Standard => paths.map(path_text).collect::<Vec<_>>().join(",").into(),
                    Style::Readable => paths.map(text_or_hex).collect(),
                })
            }
            Some(WellKnown::Any) if is_standard && !record.fields.is_empty() => self.any(&record, depth),
            _ => self.object(of, &record, depth),
        }
    }

    fn insert(&mut self, object: &mut Map<String, Value>, key: String, value: Value) -> Result<(), RecordError> {
        self.budget.charge(key.len() + if object.is_empty() { OBJECT_BYTES } else { 2 * VALUE_BYTES })?;
        object.insert(key, value);
        Ok(())
    }

    fn object(&mut self, of: MessageId, record: &Record<'_>, depth: usize) -> Result<Value, RecordError> {
        let (pool, mut object) = (self.pool, Map::new());
        for Values { field, extension, data } in record.fields.values() {
            let name = match (extension, self.style) {
                (Some(extension), _) => format!("[{}]", extension.full_name),
                (None, Style::Readable) => field.name.to_string(),
                (None, Style::Standard) => field.json_name.to_string(),
            };
            let value = self.field(field, data, depth).map_err(|error| error.in_field(&name))?;
            self.insert(&mut object, name, value)?;
        }
        if self.style == Style::Standard && WellKnown::of(&pool[of]).is_none() {
            self.budget.charge(pool[of].fields.len())?;
            let unset = pool[of]
                .fields
                .iter()
                .filter(|field| !field.has_presence && !record.fields.contains_key(&field.number));
            for field in unset {
                let value = self.field(field, &[], depth)?;
                self.insert(&mut object, field.json_name.to_string(), value)?;
            }
        }
        Ok(object.into())
    }

    fn any(&mut self, record: &Record<'_>, depth: usize) -> Result<Value, RecordError> {
        let [url, bytes] = [1, 2].map(|number| record.get(number).map_or(&[][..], Datum::as_bytes));
        let url = String::from_utf8_lossy(url);
        let of = url.rsplit_once('/').and_then(|(_, name)| self.pool.message_named(name));
        let of = of.ok_or_else(|| format!("the type {} is not in the schema or its imports", excerpt(&url)))?;
        let mut object = match (self.message(of, bytes, depth + 1)?, WellKnown::of(&self.pool[of])) {
            (Value::Object(members), None) => members,
            (value, _) => once(("value".to_owned(), value)).gather::<Map<String, Value>>(),
        };
        self.budget.charge(OBJECT_BYTES + url.len())?;
        object.insert("@type".to_owned(), url.into());
        Ok(object.into())
    }

    /// Returns the value of a field, or its default if there is no `data`.
    fn field(&mut self, field: &Field, data: &[Datum<'_>], depth: usize) -> Result<Value, RecordError> {
        let pool = self.pool;
        if let (Some((key, value)), Kind::Message(entry)) = (pool.map_fields(field), field.kind) {
            let mut map = Map::new();
            for datum in data {
                let entry = Record::read(pool, entry, datum.as_bytes(), &mut self.budget)?;
                let key = match self.value(key, entry.get(1), depth + 1)? {
                    Value::String(key) => key,
                    other => other.to_string(),
                };
                let value = self.value(value, entry.get(2), depth + 1).map_err(|error| error.in_field(&key))?;
                self.insert(&mut map, key, value)?;
            }
            return Ok(map.into());
        }
        if !field.is_repeated() {
            return self.value(field, data.last(), depth);
        }
        let items = data.iter().enumerate();
        items
            .map(|(index, datum)| self.value(field, Some(datum), depth).map_err(|error| error.in_item(index)))
            .collect()
    }

    fn value(&mut self, field: &Field, datum: Option<&Datum<'_>>, depth: usize) -> Result<Value, RecordError> {
        let (zero, is_standard) = (Datum::zero(field.kind), self.style == Style::Standard);
        let is_quoted = is_standard && matches!(field.kind, Kind::Scalar(scalar) if scalar.is_64_bit_integer());
        let value: Value = match (datum.unwrap_or(&zero), field.kind) {
            (Datum::Bytes(bytes), Kind::Message(of)) => return self.message(of, bytes, depth + 1),
            (Datum::Bytes(bytes), Kind::Scalar(Scalar::String)) => match std::str::from_utf8(bytes) {
                Ok(text) => text.into(),
                Err(_) if is_standard => return Err("the string is not valid UTF-8".into()),
                Err(_) => text_or_hex(bytes),
            },
            (Datum::Bytes(bytes), _) if is_standard => BASE64_STANDARD.encode(bytes).into(),
            (Datum::Bytes(bytes), _) => text_or_hex(bytes),
            (_, Kind::Enum(id)) if &*self.pool[id].header.full_name == NULL_VALUE => Value::Null,
            (Datum::Signed(number), Kind::Enum(id)) => {
                self.pool[id].value(*number).map_or((*number).into(), |value| (*value.name).into())
            }
            (Datum::Signed(value), _) if is_quoted => value.to_string().into(),
            (Datum::Unsigned(value), _) if is_quoted => value.to_string().into(),
            (Datum::Signed(value), _) => (*value).into(),
            (Datum::Unsigned(value), _) => (*value).into(),
            (Datum::Float(value), _) => short_float(*value),
            (Datum::Double(value), _) => float(*value),
            (Datum::Bool(value), _) => (*value).into(),
        };
        self.budget.charge(if value.is_object() { OBJECT_BYTES } else { value.as_str().map_or(0, str::len) })?;
        Ok(value)
    }
}
