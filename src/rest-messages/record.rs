//! The formats in which JSON carries keys and values, and a record as a produce request describes it.

use crate::error::{ApiError, code};
use crate::json::Raw;
use base64::Engine as _;
use base64::engine::general_purpose::PAD_INDIFFERENT;
use bytes::Bytes;
use coreline_formats::log::new_records::NewRecord;
use std::borrow::Cow;
use std::sync::{Arc, LazyLock};

/// The most records in one portion of a stream, and in the response to a read.
pub const RECORDS_MAX: usize = 10_000;
/// The most records in one request. Log shippers cannot split a buffer, and 2 MB of short lines are about 80,000 records.
pub(crate) const REQUEST_RECORDS_MAX: usize = 100_000;

#[cfg(any(target_arch = "x86_64", target_arch = "aarch64"))]
static BASE64: LazyLock<base64::engine::Simd> = LazyLock::new(|| base64::engine::Simd::standard(PAD_INDIFFERENT));
#[cfg(not(any(target_arch = "x86_64", target_arch = "aarch64")))]
static BASE64: LazyLock<base64::engine::GeneralPurpose> =
    LazyLock::new(|| base64::engine::GeneralPurpose::new(&base64::alphabet::STANDARD, PAD_INDIFFERENT));

/// How a key or value is embedded in JSON.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Format {
    /// Any bytes, as a string in base64.
    Binary,
    /// A JSON document, as itself.
    Json,
    /// UTF-8 text, as a string.
    String,
    /// A schema id and Avro data, in JSON.
    Avro,
    /// A schema id and a JSON document that matches its JSON Schema.
    JsonSchema,
    /// A schema id and a Protobuf message, in JSON.
    Protobuf,
}

impl Format {
    /// All formats.
    pub const ALL: [Self; 6] = [Self::Binary, Self::Json, Self::String, Self::Avro, Self::JsonSchema, Self::Protobuf];

    /// Returns the name in version 3. Version 2 has it in lower case.
    pub const fn name(self) -> &'static str {
        match self {
            Self::Binary => "BINARY",
            Self::Json => "JSON",
            Self::String => "STRING",
            Self::Avro => "AVRO",
            Self::JsonSchema => "JSONSCHEMA",
            Self::Protobuf => "PROTOBUF",
        }
    }

    /// Returns the media type of version 2; `None` if that version does not have the format.
    pub const fn media_type(self) -> Option<&'static str> {
        match self {
            Self::Binary => Some("application/vnd.kafka.binary.v2+json"),
            Self::Json => Some("application/vnd.kafka.json.v2+json"),
            Self::String => None,
            Self::Avro => Some("application/vnd.kafka.avro.v2+json"),
            Self::JsonSchema => Some("application/vnd.kafka.jsonschema.v2+json"),
            Self::Protobuf => Some("application/vnd.kafka.protobuf.v2+json"),
        }
    }

    /// Returns the format with a name, in any case.
    pub fn parse(name: &str) -> Option<Self> {
        Self::ALL.into_iter().find(|format| format.name().eq_ignore_ascii_case(name))
    }

    /// Returns true if the data begin with a schema id.
    pub const fn has_schema(self) -> bool {
        matches!(self, Self::Avro | Self::JsonSchema | Self::Protobuf)
    }

    /// Converts a value that is part of `body`. In a format with a schema, the result is still JSON.
    pub(crate) fn read(self, value: Raw<'_>, body: &Bytes) -> Result<Bytes, ApiError> {
        let bytes = match self {
            Self::Binary => Cow::Owned(BASE64.decode(value.string()?.as_bytes()).map_err(|error| {
                ApiError::new(code::UNPROCESSABLE, format!("expected a string in base64: {error}"))
            })?),
            Self::String => match value.string()? {
                Cow::Borrowed(text) => Cow::Borrowed(text.as_bytes()),
                Cow::Owned(text) => Cow::Owned(text.into_bytes()),
            },
            Self::Json | Self::Avro | Self::JsonSchema | Self::Protobuf => value.compact(),
        };
        Ok(match bytes {
            Cow::Borrowed(part) => body.slice_ref(part),
            Cow::Owned(bytes) => bytes.into(),
        })
    }
}

/// Appends bytes as a JSON string in base64.
pub(crate) fn write_base64(out: &mut Vec<u8>, bytes: &[u8]) {
    out.push(b'"');
    let start = out.len();
    out.resize(start + bytes.len().div_ceil(3) * 4, 0);
    BASE64.encode_slice(bytes, &mut out[start..]).expect("there is room for the padded text");
    out.push(b'"');
}

/// The schema that a request selects for a key or value: by `id`, by `text`, or by `version`, else the latest one.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct SchemaChoice {
    /// The format that the schema must have.
    pub format: Option<Format>,
    /// The subject; by default the topic's name with `-key` or `-value`.
    pub subject: Option<String>,
    /// The id of a registered schema.
    pub id: Option<i32>,
    /// A version of the subject.
    pub version: Option<i32>,
    /// A schema to register.
    pub text: Option<String>,
}

/// The schema that a [`SchemaChoice`] has led to.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct UsedSchema {
    /// Its format.
    pub format: Format,
    /// Its subject.
    pub subject: String,
    /// Its id.
    pub id: i32,
    /// Its version in the subject.
    pub version: Option<i32>,
}

/// A record of a produce request. The arrays have the key first, and then the value.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Draft {
    /// The partition, if the client has chosen one.
    pub partition: Option<i32>,
    /// The record. A key or value with a schema is JSON, which has to be encoded before it is sent.
    pub record: NewRecord,
    /// The formats that the request names.
    pub formats: [Option<Format>; 2],
    /// The schemas to encode with.
    pub schemas: [Option<Arc<SchemaChoice>>; 2],
}

/// A record of a produce request, or why it is invalid.
pub type Entry = Result<Draft, ApiError>;

/// Returns the error for a request that already has `count` records, if it can have no other.
pub(crate) fn check_count(count: usize) -> Result<(), ApiError> {
    if count < REQUEST_RECORDS_MAX {
        return Ok(());
    }
    Err(ApiError::new(code::TOO_LARGE, format!("a request can have at most {REQUEST_RECORDS_MAX} records")))
}
