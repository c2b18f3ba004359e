//! Makes JSON of a message by its schema. The fields have the order of the schema.

use super::schemas::{Field, Schema, Type};
use crate::base64;
use coreline_formats::ids::TopicId;
use coreline_formats::log::partition_metadata::encode_id;
use coreline_formats::protocol::wire::DecodeError;
pub(super) use coreline_formats::protocol::wire::Reader;

/// A decoded value.
#[derive(Clone, Debug, PartialEq)]
enum Value {
    /// A finished piece of JSON.
    Json(String),
    Bytes(Vec<u8>),
    Array(Vec<Value>),
    Object(Object),
}

/// The fields of a message or of a structure in it.
#[derive(Clone, Debug, Default, PartialEq)]
pub(super) struct Object(Vec<(&'static str, Value)>);

impl Value {
    fn json(&self) -> String {
        match self {
            Self::Json(json) => json.clone(),
            Self::Bytes(bytes) => text(&base64::encode(bytes)),
            Self::Array(items) => format!("[{}]", items.iter().map(Self::json).collect::<Vec<_>>().join(",")),
            Self::Object(fields) => fields.json(),
        }
    }
}

impl Object {
    pub(super) fn json(&self) -> String {
        let fields: Vec<(&str, String)> = self.0.iter().map(|(name, value)| (*name, value.json())).collect();
        object(&fields)
    }

    /// Returns a field as JSON.
    pub(super) fn get(&self, name: &str) -> Option<String> {
        self.0.iter().find(|(field, _)| *field == name).map(|(_, value)| value.json())
    }

    /// Replaces the bytes of all fields with this name, also in structures, by the JSON that `decode` makes of them.
    pub(super) fn replace_bytes(&mut self, name: &str, decode: fn(&[u8]) -> Option<String>) {
        for (field, value) in &mut self.0 {
            match value {
                Value::Bytes(bytes) if *field == name => {
                    if let Some(json) = decode(bytes) {
                        *value = Value::Json(json);
                    }
                }
                Value::Object(fields) => fields.replace_bytes(name, decode),
                Value::Array(items) => {
                    for item in items {
                        if let Value::Object(fields) = item {
                            fields.replace_bytes(name, decode);
                        }
                    }
                }
                _ => {}
            }
        }
    }
}

/// Formats a string as JSON.
pub(super) fn text(value: &str) -> String {
    serde_json::Value::from(value).to_string()
}

/// Formats fields, whose values are JSON, as a JSON object.
pub(super) fn object(fields: &[(&str, String)]) -> String {
    let fields: Vec<String> = fields.iter().map(|(name, value)| format!("\"{name}\":{value}")).collect();
    format!("{{{}}}", fields.join(","))
}

/// Reads a message of the given version. From version `flexible_from` on, it has compact types and tagged fields.
pub(super) fn decode(
    reader: &mut Reader<'_>,
    schema: Schema,
    version: i16,
    flexible_from: i16,
) -> Result<Object, DecodeError> {
    let flexible = version >= flexible_from;
    let is_present = |field: &&Field| (field.from..=field.to).contains(&version);
    let fields: Vec<&Field> = schema.iter().filter(is_present).collect();
    let mut values: Vec<Option<Value>> = vec![None; fields.len()];
    for (field, value) in fields.iter().zip(&mut values).filter(|(field, _)| field.tag.is_none()) {
        *value = Some(read(reader, field, version, flexible_from)?);
    }
    if flexible {
        reader.tags(|tag, bytes| {
            if let Some(index) = fields.iter().position(|field| field.tag == Some(tag)) {
                values[index] = Some(read(&mut Reader::new(bytes), fields[index], version, flexible_from)?);
            }
            Ok(())
        })?;
    }
    // Tagged fields that are missing have their default values. Kafka's tools leave them out.
    let named = fields.iter().zip(values).filter_map(|(field, value)| Some((field.name, value?)));
    Ok(Object(named.collect()))
}

fn read(r: &mut Reader<'_>, field: &Field, version: i16, flexible_from: i16) -> Result<Value, DecodeError> {
    read_type(r, field.name, &field.kind, version, flexible_from)
}

fn read_type(
    r: &mut Reader<'_>,
    name: &'static str,
    kind: &Type,
    version: i16,
    flexible_from: i16,
) -> Result<Value, DecodeError> {
    let flexible = version >= flexible_from;
    let null = || Value::Json("null".to_owned());
    Ok(match kind {
        Type::Int8 => Value::Json(r.i8(name)?.to_string()),
        Type::Int16 => Value::Json(r.i16(name)?.to_string()),
        Type::Uint16 => Value::Json(r.i16(name)?.cast_unsigned().to_string()),
        Type::Int32 => Value::Json(r.i32(name)?.to_string()),
        Type::Int64 => Value::Json(r.i64(name)?.to_string()),
        Type::Text => Value::Json(text(r.string(flexible, name)?)),
        Type::NullableText => r.nullable_string(flexible, name)?.map_or_else(null, |t| Value::Json(text(t))),
        Type::Uuid => Value::Json(text(&encode_id(TopicId(r.uuid(name)?)))),
        // The lengths of bytes and arrays have the same encoding.
        Type::Bytes => match r.nullable_array(flexible, name)? {
            Some(length) => Value::Bytes(r.take(length, name)?.to_vec()),
            None => null(),
        },
        Type::Array(item) => match r.nullable_array(flexible, name)? {
            Some(count) => {
                let items = (0..count).map(|_| read_type(r, name, item, version, flexible_from));
                Value::Array(items.collect::<Result<_, _>>()?)
            }
            None => null(),
        },
        Type::Struct(schema) => Value::Object(decode(r, schema, version, flexible_from)?),
        // A byte says whether the structure follows.
        Type::NullableStruct(schema) if r.i8(name)? >= 0 => Value::Object(decode(r, schema, version, flexible_from)?),
        Type::NullableStruct(_) => null(),
    })
}
