//! The languages of schemas: what is valid, which schemas can read each other's records, and what the records say.

mod avro;
mod field_order;
mod json;
mod protobuf;
mod readable;
mod records;
#[cfg(test)]
mod tests;

pub use avro::AvroSchema;
pub use json::JsonSchema;
pub use protobuf::{ProtobufSchema, text_of_descriptor};

use super::schema::SchemaType;
use coreline_formats::{Error, failure};
use records::{Budget, RECORD_BYTES_MAX, Style};
use serde_json::Value;
use std::sync::Arc;

/// The largest number of reasons that an answer gives for an incompatible schema.
const PROBLEMS_MAX: usize = 50;

/// Something that a schema refers to, by the name that it uses.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Referenced {
    /// See [`Reference::name`](super::Reference::name).
    pub name: String,
    /// The schema.
    pub text: Arc<str>,
}

/// A text that is no valid schema. The message says what was expected, and where.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{0}")]
pub struct InvalidSchema(pub String);

/// Why a schema cannot read what another one has written. The message names the field and both schemas' view of it.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{kind} at {path}: {message}")]
pub struct Incompatibility {
    /// The kind, as other registries name it: `READER_FIELD_MISSING_DEFAULT_VALUE`, for example.
    pub kind: &'static str,
    /// The place in the schema that reads: `/fields/2`, `#/properties/a`, or a message and its field.
    pub path: String,
    /// What is wrong, and what would help.
    pub message: String,
}

/// Returns kinds and paths: `TYPE_MISMATCH /items`.
#[cfg(test)]
fn brief(problems: &[Incompatibility]) -> String {
    problems.iter().map(|problem| format!("{} {}", problem.kind, problem.path)).collect::<Vec<_>>().join(", ")
}

/// A valid schema.
#[derive(Debug)]
pub enum Parsed {
    /// Avro.
    Avro(AvroSchema),
    /// JSON Schema.
    Json(JsonSchema),
    /// Protocol Buffers.
    Protobuf(ProtobufSchema),
}

impl Parsed {
    /// Parses a schema. `references` has what it refers to, directly or not: each after those that it refers to itself.
    /// This takes everything that other registries have stored. A new schema needs [`check_new`](Self::check_new), too.
    ///
    /// The text comes from outside. A parser must neither panic nor recurse without bound: both would end the broker.
    ///
    /// # Errors
    /// The text is not valid, or refers to something that is missing.
    pub fn parse(kind: SchemaType, text: &str, references: &[Referenced]) -> Result<Self, InvalidSchema> {
        match kind {
            SchemaType::Avro => AvroSchema::parse(text, references).map(Self::Avro),
            SchemaType::Json => JsonSchema::parse(text, references).map(Self::Json),
            SchemaType::Protobuf => ProtobufSchema::parse(text, references).map(Self::Protobuf),
        }
    }

    /// Checks what only new schemas must satisfy: all rules of Apache Avro 1.12, of `protoc`, or of their draft of JSON
    /// Schema.
    ///
    /// # Errors
    /// It names the place.
    pub fn check_new(&self) -> Result<(), InvalidSchema> {
        match self {
            Self::Avro(schema) => schema.check_new(),
            Self::Json(schema) => schema.check_new(),
            Self::Protobuf(schema) => schema.check_new(),
        }
    }

    /// Returns the text as it is stored: schemas that differ only in blanks are the same schema.
    pub fn canonical(&self) -> &str {
        match self {
            Self::Avro(schema) => schema.canonical(),
            Self::Json(schema) => schema.canonical(),
            Self::Protobuf(schema) => schema.canonical(),
        }
    }

    /// Returns the `.proto` text of a Protobuf schema that was given as a descriptor, as it must be served; `None` for all
    /// other schemas, which are served as they are stored.
    pub fn text_of_descriptor(&self) -> Option<&str> {
        match self {
            Self::Protobuf(schema) => schema.text_of_descriptor(),
            Self::Avro(_) | Self::Json(_) => None,
        }
    }

    /// Returns the text with `normalize=true`: schemas that mean the same, but are written in another order, are the same
    /// schema then.
    pub fn normalized(&self) -> String {
        match self {
            Self::Avro(schema) => schema.normalized(),
            Self::Json(schema) => schema.normalized(),
            Self::Protobuf(schema) => schema.normalized(),
        }
    }

    /// Returns a text that only schemas with the same meaning share, in whatever form clients and other registries have them:
    /// with references or without them in Avro, as a text or a descriptor in Protobuf. In JSON Schema, the order of keys
    /// counts unless schemas are normalized.
    pub fn meaning(&self, is_normalized: bool) -> String {
        match self {
            Self::Avro(schema) => schema.meaning(),
            Self::Json(schema) if !is_normalized => schema.canonical().to_owned(),
            Self::Json(schema) => schema.normalized(),
            Self::Protobuf(schema) if !is_normalized => schema.meaning(),
            Self::Protobuf(schema) => schema.normalized(),
        }
    }

    /// Returns the descriptor of a schema in Protobuf, a `FileDescriptorProto` in base64; `None` for other languages. What it
    /// imports is not in it.
    pub fn descriptor(&self) -> Option<String> {
        match self {
            Self::Protobuf(schema) => Some(schema.descriptor()),
            Self::Avro(_) | Self::Json(_) => None,
        }
    }

    /// Returns why this schema cannot read what `writer` has written; nothing if it can.
    pub fn problems_reading(&self, writer: &Self) -> Vec<Incompatibility> {
        match (self, writer) {
            (Self::Avro(reader), Self::Avro(writer)) => reader.problems_reading(writer),
            (Self::Json(reader), Self::Json(writer)) => reader.problems_reading(writer),
            (Self::Protobuf(reader), Self::Protobuf(writer)) => reader.problems_reading(writer),
            _ => vec![Incompatibility {
                kind: "SCHEMA_TYPE_CHANGED",
                path: "/".to_owned(),
                message: "the schemas of a subject must have the same type".to_owned(),
            }],
        }
    }

    /// Decodes a record's key or value, without the five bytes before it, into JSON for people: logical types are shown in
    /// words, and unions have no tags.
    ///
    /// # Errors
    /// The bytes are not what the schema describes, or exceed a limit. The error names the field.
    pub fn decode(&self, data: &[u8]) -> Result<Value, Error> {
        self.decode_within(data, RECORD_BYTES_MAX)
    }

    /// As [`decode`](Self::decode), with another limit on the memory of the result.
    ///
    /// # Errors
    /// As [`decode`](Self::decode).
    pub fn decode_within(&self, data: &[u8], bytes_max: usize) -> Result<Value, Error> {
        self.decode_in(data, Style::Readable, Budget::new(bytes_max))
    }

    /// As [`decode`](Self::decode), but into the JSON that [`encode`](Self::encode) takes, which is what consumers of the
    /// REST Proxy expect. In Protobuf, fields without presence are included even if they have their default value.
    ///
    /// # Errors
    /// As [`decode`](Self::decode).
    pub fn decode_as_json(&self, data: &[u8]) -> Result<Value, Error> {
        self.decode_in(data, Style::Standard, Budget::default())
    }

    fn decode_in(&self, data: &[u8], style: Style, budget: Budget) -> Result<Value, Error> {
        let decoded = match self {
            Self::Avro(schema) => schema.decode(data, style, budget),
            Self::Json(schema) => schema.decode(data, budget),
            Self::Protobuf(schema) => schema.decode(data, style, budget),
        };
        decoded.map_err(|error| failure!("{error}"))
    }

    /// Returns the JSON text of what [`decode`](Self::decode) has made of `data`, with the fields in the order of the schema.
    pub fn text_in_order(&self, data: &[u8], decoded: &Value) -> String {
        match self {
            Self::Avro(schema) => schema.text_in_order(decoded),
            Self::Json(schema) => field_order::text_by_json_schema(decoded, schema.canonical()),
            Self::Protobuf(schema) => schema.text_in_order(data, decoded),
        }
    }

    /// Encodes a record's key or value, and returns what follows the magic byte and the schema's id.
    ///
    /// | format | `value` | result |
    /// | --- | --- | --- |
    /// | Avro | Avro's JSON encoding: `{"note": {"string": "gift"}}`. A missing field gets its default. Logical types may also be in words. | the binary encoding |
    /// | Protobuf | ProtoJSON of the first message in the schema | the message indexes, then the message |
    /// | JSON Schema | any value that is valid under the schema | the value as text |
    ///
    /// # Errors
    /// The value does not fit the schema, or exceeds a limit. The error names the field.
    pub fn encode(&self, value: &Value) -> Result<Vec<u8>, Error> {
        self.encode_in(value, Style::Standard)
    }

    /// As [`encode`](Self::encode), but a string for an Avro decimal always has its bytes, even if it looks like a number.
    ///
    /// # Errors
    /// As [`encode`](Self::encode).
    pub fn encode_strings_as_bytes(&self, value: &Value) -> Result<Vec<u8>, Error> {
        match self {
            Self::Avro(schema) => schema.encode_strings_as_bytes(value).map_err(|error| failure!("{error}")),
            Self::Json(_) | Self::Protobuf(_) => self.encode(value),
        }
    }

    /// As [`encode`](Self::encode), but from the JSON for people that [`decode`](Self::decode) returns. A union of Avro needs a
    /// tag only if the value fits several of its branches.
    ///
    /// # Errors
    /// As [`encode`](Self::encode).
    pub fn encode_readable(&self, value: &Value) -> Result<Vec<u8>, Error> {
        self.encode_in(value, Style::Readable)
    }

    fn encode_in(&self, value: &Value, style: Style) -> Result<Vec<u8>, Error> {
        let encoded = match self {
            Self::Avro(schema) => schema.encode(value, style),
            Self::Json(schema) => schema.encode(value),
            Self::Protobuf(schema) => schema.encode(value, style),
        };
        encoded.map_err(|error| failure!("{error}"))
    }
}
