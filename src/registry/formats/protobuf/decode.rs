//! Decodes records into JSON that people read.

use super::super::readable::{float, short_float, text_or_hex, time_of};
use coreline_pure::log::batch::varint;
use prost_reflect::{
    DynamicMessage, FileDescriptor, Kind, MapKey, MessageDescriptor, ReflectMessage, Value as Decoded,
};
use serde_json::{Map, Value};

/// Decodes a record of one of the messages in a file.
pub(super) fn decode(file: &FileDescriptor, mut data: &[u8]) -> Result<Value, String> {
    let message =
        message_type(file, &mut data).ok_or("the data does not start with the index of a message in the schema")?;
    let wrong = format!("the data is not a valid {} message", message.full_name());
    let message = DynamicMessage::decode(message, data).map_err(|cause| format!("{wrong}: {cause}"))?;
    Ok(message_to_json(&message))
}

/// Takes the place of the message from the front of a record: the number of levels, then a number for each of them.
fn message_type(file: &FileDescriptor, data: &mut &[u8]) -> Option<MessageDescriptor> {
    let mut next = || usize::try_from(varint(data).ok()?).ok();
    let levels = next()?;
    // A single 0 stands for the first message.
    let first = if levels == 0 { 0 } else { next()? };
    let mut message = file.messages().nth(first)?;
    for _ in 1..levels {
        let nested = message.child_messages().nth(next()?)?;
        message = nested;
    }
    Some(message)
}

fn message_to_json(message: &DynamicMessage) -> Value {
    let of = message.descriptor();
    let known = of.full_name().strip_prefix("google.protobuf.").unwrap_or_default();
    if known == "Timestamp" {
        let number = |name| {
            message.get_field_by_name(name).and_then(|number| number.as_i64().or(number.as_i32().map(i64::from)))
        };
        if let Some(time) = number("seconds").and_then(|seconds| time_of(seconds, number("nanos")?)) {
            return time.into();
        }
    }
    // A text that may be missing, a list of any values, and their like stand for what they have.
    if !known.is_empty() && of.fields().len() == 1 {
        let mut set = of.fields().filter(|field| !field.supports_presence() || message.has_field(field));
        return set.next().map(|field| to_json(&message.get_field(&field), &field.kind())).unwrap_or_default();
    }
    let mut fields = message.fields().map(|(field, value)| (field.name().to_owned(), to_json(value, &field.kind())));
    if known == "Value" {
        return fields.next().map(|(_, value)| value).unwrap_or_default();
    }
    Value::Object(fields.collect::<Map<_, _>>())
}

fn to_json(value: &Decoded, kind: &Kind) -> Value {
    match value {
        Decoded::Bool(value) => (*value).into(),
        Decoded::I32(value) => (*value).into(),
        Decoded::I64(value) => (*value).into(),
        Decoded::U32(value) => (*value).into(),
        Decoded::U64(value) => (*value).into(),
        Decoded::F32(value) => short_float(*value),
        Decoded::F64(value) => float(*value),
        Decoded::String(text) => text.as_str().into(),
        Decoded::Bytes(bytes) => text_or_hex(bytes),
        Decoded::EnumNumber(number) => match kind {
            Kind::Enum(values) if values.full_name() == "google.protobuf.NullValue" => Value::Null,
            Kind::Enum(values) => values.get_value(*number).map_or((*number).into(), |value| value.name().into()),
            _ => (*number).into(),
        },
        Decoded::Message(message) => message_to_json(message),
        Decoded::List(items) => items.iter().map(|item| to_json(item, kind)).collect(),
        Decoded::Map(entries) => {
            let Some(field) = kind.as_message().and_then(|entry| entry.get_field(2)) else { return Value::Null };
            let kind = field.kind();
            entries.iter().map(|(key, value)| (key_to_text(key), to_json(value, &kind))).collect()
        }
    }
}

fn key_to_text(key: &MapKey) -> String {
    match key {
        MapKey::Bool(key) => key.to_string(),
        MapKey::I32(key) => key.to_string(),
        MapKey::I64(key) => key.to_string(),
        MapKey::U32(key) => key.to_string(),
        MapKey::U64(key) => key.to_string(),
        MapKey::String(key) => key.clone(),
    }
}
