//! The records of the topic `_schemas`, as all registries write them. Keys and values are JSON. Compaction compares keys
//! byte by byte, so that their fields have a fixed order.

use super::schema::{Compatibility, Mode, Reference, SchemaId, SchemaType};
use super::subject;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Deserializer, Serialize};
use serde_json::{Map, Value};
use std::borrow::Cow;
use std::fmt;
use std::sync::Arc;

const NOOP_KEY: &[u8] = br#"{"keytype":"NOOP","magic":0}"#;

/// The subject in the key of [`Key::HighestId`].
const HIGHEST_ID: &str = "highest-id";

/// A record of the topic `_schemas`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TopicRecord {
    /// The key: JSON.
    pub key: Vec<u8>,
    /// The value: JSON; `None` deletes what has the key.
    pub value: Option<Vec<u8>>,
}

/// Returns the record that changes nothing. Whoever has read it has read everything before it.
#[must_use]
pub fn noop() -> TopicRecord {
    TopicRecord { key: NOOP_KEY.to_vec(), value: None }
}

/// Returns true for the key of [`noop`].
#[must_use]
pub const fn is_noop(key: &[u8]) -> bool {
    matches!(key, NOOP_KEY)
}

/// A version of a subject.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct SubjectVersion {
    pub(super) subject: Arc<str>,
    pub(super) version: i32,
}

impl SubjectVersion {
    pub(super) fn new(subject: &str, version: i32) -> Self {
        Self { subject: subject.into(), version }
    }
}

impl fmt::Display for SubjectVersion {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "version {} of subject {}", self.version, self.subject)
    }
}

/// What a record is about. Settings for all subjects have the subject [`subject::ALL`].
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Key {
    /// A version of a subject, with its schema.
    Schema(SubjectVersion),
    /// A [`Config`].
    Config(Arc<str>),
    /// A [`ModeValue`].
    Mode(Arc<str>),
    /// [`Deletion`] of all versions of a subject at once. They can still be read.
    DeleteSubject(Arc<str>),
    /// Deletion for ever of all versions that are deleted already.
    ClearSubject(Arc<str>),
    /// A [`HighestId`]. Without it, the id would be given again once its schema is deleted for ever and compacted away, and
    /// old records would be decoded by the new schema. To other registries this is a `NOOP`, which they skip.
    HighestId,
    /// Nothing that this registry needs.
    Other,
}

/// The fields of a key, in the order in which all registries write them.
#[derive(Serialize, Deserialize)]
struct KeyFields<'a> {
    keytype: Cow<'a, str>,
    #[serde(skip_serializing_if = "Option::is_none")]
    subject: Option<Cow<'a, str>>,
    #[serde(skip_serializing_if = "Option::is_none")]
    version: Option<i32>,
    #[serde(default)]
    magic: i32,
}

impl Key {
    /// Reads a key. The error says what is not understood.
    pub(super) fn parse(bytes: &[u8]) -> Result<Self, String> {
        let fields: KeyFields<'_> = serde_json::from_slice(bytes).map_err(|error| format!("invalid key: {error}"))?;
        let name = subject::plain(fields.subject.as_deref().unwrap_or(subject::ALL));
        if subject::is_in_context(name) {
            return Err(format!("the subject {} is in a context, which this registry does not support", shown(name)));
        }
        let subject: Arc<str> = name.into();
        match (&*fields.keytype, fields.version, fields.magic) {
            ("SCHEMA", Some(version @ 1..), 0 | 1) if !name.is_empty() => {
                Ok(Self::Schema(SubjectVersion { subject, version }))
            }
            ("CONFIG", ..) => Ok(Self::Config(subject)),
            ("MODE", ..) => Ok(Self::Mode(subject)),
            ("DELETE_SUBJECT", ..) => Ok(Self::DeleteSubject(subject)),
            ("CLEAR_SUBJECT", ..) => Ok(Self::ClearSubject(subject)),
            ("NOOP", ..) if name == HIGHEST_ID => Ok(Self::HighestId),
            ("NOOP" | "CONTEXT", ..) => Ok(Self::Other),
            (kind, ..) => Err(format!("a key of type {} with these fields is unknown", shown(kind))),
        }
    }

    /// Returns the key as other registries write it.
    pub(super) fn to_bytes(&self) -> Vec<u8> {
        let (keytype, subject, version, magic) = match self {
            Self::Schema(of) => ("SCHEMA", &*of.subject, Some(of.version), 1),
            Self::Config(subject) => ("CONFIG", &**subject, None, 0),
            Self::Mode(subject) => ("MODE", &**subject, None, 0),
            Self::DeleteSubject(subject) => ("DELETE_SUBJECT", &**subject, None, 0),
            Self::ClearSubject(subject) => ("CLEAR_SUBJECT", &**subject, None, 0),
            Self::HighestId => ("NOOP", HIGHEST_ID, None, 0),
            Self::Other => ("NOOP", subject::ALL, None, 0),
        };
        let subject = (subject != subject::ALL).then_some(Cow::Borrowed(subject));
        to_json(&KeyFields { keytype: Cow::Borrowed(keytype), subject, version, magic })
    }
}

/// Returns the beginning of a name that may have any length and any character.
fn shown(name: &str) -> String {
    name.chars().take(100).flat_map(char::escape_debug).collect()
}

/// Reads a field that may be `null`, which means the same as none.
fn or_default<'de, D: Deserializer<'de>, T: Deserialize<'de> + Default>(deserializer: D) -> Result<T, D::Error> {
    Ok(Option::deserialize(deserializer)?.unwrap_or_default())
}

fn is_avro(kind: &SchemaType) -> bool {
    *kind == SchemaType::Avro
}

/// The value of [`Key::Schema`].
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub(super) struct SchemaValue {
    /// As in the key, which counts.
    #[serde(default)]
    pub(super) subject: String,
    /// As in the key, which counts.
    #[serde(default)]
    pub(super) version: i32,
    pub(super) id: SchemaId,
    #[serde(default, deserialize_with = "or_default", skip_serializing_if = "is_avro")]
    pub(super) schema_type: SchemaType,
    #[serde(default, deserialize_with = "or_default", skip_serializing_if = "Vec::is_empty")]
    pub(super) references: Vec<Reference>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) metadata: Option<Value>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) rule_set: Option<Value>,
    pub(super) schema: String,
    /// True if it was deleted, but not for ever.
    #[serde(default, deserialize_with = "or_default")]
    pub(super) deleted: bool,
    /// Fields of other registries.
    #[serde(flatten)]
    pub(super) unknown: Map<String, Value>,
}

/// The value of [`Key::Config`].
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub(super) struct Config {
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) subject: Option<String>,
    /// Whether new schemas are always normalized.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) normalize: Option<bool>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) compatibility_level: Option<Compatibility>,
    /// A property of metadata. Only versions with the same value of it must be compatible.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) compatibility_group: Option<String>,
    /// Fields of other registries.
    #[serde(flatten)]
    pub(super) unknown: Map<String, Value>,
}

/// The value of [`Key::Mode`].
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub(super) struct ModeValue {
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) subject: Option<String>,
    pub(super) mode: Mode,
}

/// The value of [`Key::DeleteSubject`].
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub(super) struct Deletion {
    pub(super) subject: String,
    /// The last version that is deleted.
    pub(super) version: i32,
}

/// The value of [`Key::HighestId`].
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub(super) struct HighestId {
    pub(super) id: SchemaId,
}

/// Reads a value.
pub(super) fn parse_value<T: DeserializeOwned>(value: &[u8]) -> Result<T, String> {
    serde_json::from_slice(value).map_err(|error| format!("invalid value: {error}"))
}

/// Returns a record with a value.
pub(super) fn record(key: &Key, value: &impl Serialize) -> TopicRecord {
    TopicRecord { key: key.to_bytes(), value: Some(to_json(value)) }
}

fn to_json(value: &impl Serialize) -> Vec<u8> {
    serde_json::to_vec(value).expect("strings, numbers and lists")
}
