//! The records of the topic `_schemas`, as all registries write them. Keys and values are JSON. Compaction compares keys
//! byte by byte, so that their fields have a fixed order.

use super::schema::{Compatibility, Mode, Reference, SchemaId, SchemaType};
use super::subject;
use coreline_formats::{Error, failure};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Deserializer, Serialize};
use serde_json::{Map, Value};
use std::borrow::Cow;
use std::fmt;
use std::ops::RangeInclusive;
use std::sync::Arc;

const NOOP_KEY: &[u8] = br#"{"keytype":"NOOP","magic":0}"#;

/// The only tenant of a registry outside Confluent Cloud.
const TENANT: &str = "default";

/// The subject in the key of [`Key::HighestId`].
const HIGHEST_ID: &str = "highest-id";

/// The type of [`Key::Release`].
const RELEASE: &str = "RELEASE_SUBJECT";

/// The type of [`Key::SharedFrom`].
const SHARED_FROM: &str = "SHARED_FROM";

/// A record of the topic `_schemas`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TopicRecord {
    /// The key: JSON.
    pub key: Vec<u8>,
    /// The value: JSON; `None` deletes what has the key.
    pub value: Option<Vec<u8>>,
}

/// Returns the record that changes nothing. Whoever has read it has read everything before it.
pub fn noop() -> TopicRecord {
    TopicRecord { key: NOOP_KEY.to_vec(), value: None }
}

/// Returns true for the key of [`noop`].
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

    /// Returns the range of all versions of a subject.
    pub(super) fn all_of(subject: &str) -> RangeInclusive<Self> {
        Self::new(subject, i32::MIN)..=Self::new(subject, i32::MAX)
    }
}

impl fmt::Display for SubjectVersion {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "version {} of subject {}", self.version, shown(&self.subject))
    }
}

/// What a record is about. The settings of a context have its prefix as their subject.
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
    /// A [`ContextValue`]: the context with this prefix exists, even without subjects.
    Context(Arc<str>),
    /// The [`HighestId`] of the context with this prefix. Without it, the id would be given again once its schema is deleted
    /// for ever and compacted away, and old records would be decoded by the new schema. To other registries this is a `NOOP`,
    /// which they skip.
    HighestId(Arc<str>),
    /// The [`Release`] of a subject. Only local logs have it.
    Release(Arc<str>),
    /// A [`SharedFrom`]. Only local logs have it.
    SharedFrom,
    /// Nothing that this registry needs.
    Other,
}

/// The fields of a key, in the order in which all registries write them.
#[derive(Serialize, Deserialize)]
struct KeyFields<'a> {
    keytype: Cow<'a, str>,
    #[serde(skip_serializing_if = "Option::is_none")]
    tenant: Option<Cow<'a, str>>,
    #[serde(skip_serializing_if = "Option::is_none")]
    context: Option<Cow<'a, str>>,
    #[serde(skip_serializing_if = "Option::is_none")]
    subject: Option<Cow<'a, str>>,
    #[serde(skip_serializing_if = "Option::is_none")]
    version: Option<i32>,
    #[serde(default)]
    magic: i32,
    /// Orders the records of local logs. It is in the key because a tombstone has no value.
    #[serde(skip_serializing_if = "Option::is_none")]
    turn: Option<u32>,
}

/// Returns the turn in the key of a local log.
pub(super) fn turn_of(key: &[u8]) -> u32 {
    serde_json::from_slice::<KeyFields<'_>>(key).ok().and_then(|fields| fields.turn).unwrap_or(0)
}

impl Key {
    /// Reads a key. Returns `None` for an unknown type. The error says what is not understood.
    pub(super) fn parse(bytes: &[u8]) -> Result<Option<Self>, Error> {
        let invalid =
            |why: &dyn fmt::Display| failure!("invalid key {}: {why}", shown(&String::from_utf8_lossy(bytes)));
        let fields: KeyFields<'_> = serde_json::from_slice(bytes).map_err(|error| invalid(&error))?;
        let subject: Arc<str> =
            subject::qualify(subject::DEFAULT, fields.subject.as_deref().unwrap_or_default()).into();
        let (context, name) = subject::split(&subject);
        Ok(Some(match (&*fields.keytype, fields.version, fields.magic) {
            ("SCHEMA", Some(version @ 1..), 0 | 1) if !name.is_empty() => {
                Self::Schema(SubjectVersion { subject, version })
            }
            ("SCHEMA", ..) => return Err(invalid(&"expected a subject, a version above 0, and the magic 0 or 1")),
            ("CONFIG", ..) => Self::Config(subject),
            ("MODE", ..) => Self::Mode(subject),
            ("DELETE_SUBJECT", ..) => Self::DeleteSubject(subject),
            ("CLEAR_SUBJECT", ..) => Self::ClearSubject(subject),
            ("CONTEXT", ..) => Self::Context(subject::prefix_of(fields.context.as_deref().unwrap_or_default()).into()),
            (RELEASE, ..) => Self::Release(subject),
            (SHARED_FROM, ..) => Self::SharedFrom,
            ("NOOP", ..) if name == HIGHEST_ID => Self::HighestId(context.into()),
            ("NOOP", ..) => Self::Other,
            _ => return Ok(None),
        }))
    }

    /// Returns the key as other registries write it.
    pub(super) fn to_bytes(&self) -> Vec<u8> {
        self.in_turn(0)
    }

    /// Returns the key as a local log has it in a turn.
    pub(super) fn in_turn(&self, turn: u32) -> Vec<u8> {
        let (keytype, subject, version, magic) = match self {
            Self::Schema(of) => ("SCHEMA", Cow::from(&*of.subject), Some(of.version), 1),
            Self::Config(subject) => ("CONFIG", Cow::from(&**subject), None, 0),
            Self::Mode(subject) => ("MODE", Cow::from(&**subject), None, 0),
            Self::DeleteSubject(subject) => ("DELETE_SUBJECT", Cow::from(&**subject), None, 0),
            Self::ClearSubject(subject) => ("CLEAR_SUBJECT", Cow::from(&**subject), None, 0),
            Self::Context(_) => ("CONTEXT", Cow::default(), None, 0),
            Self::HighestId(context) => ("NOOP", Cow::from(format!("{context}{HIGHEST_ID}")), None, 0),
            Self::Release(subject) => (RELEASE, Cow::from(&**subject), None, 0),
            Self::SharedFrom => (SHARED_FROM, Cow::default(), None, 0),
            Self::Other => ("NOOP", Cow::default(), None, 0),
        };
        let (tenant, context) = match self {
            Self::Context(prefix) => (Some(TENANT.into()), Some(subject::context_name(prefix).into())),
            _ => (None, None),
        };
        let subject = Some(subject).filter(|subject| !subject.is_empty());
        let turn = (turn > 0).then_some(turn);
        to_json(&KeyFields { keytype: Cow::Borrowed(keytype), tenant, context, subject, version, magic, turn })
    }

    /// Returns the subject or the context whose state the record changes.
    pub(super) fn subject(&self) -> Option<&Arc<str>> {
        match self {
            Self::Schema(SubjectVersion { subject, .. })
            | Self::Config(subject)
            | Self::Mode(subject)
            | Self::DeleteSubject(subject)
            | Self::Release(subject)
            | Self::ClearSubject(subject) => Some(subject),
            Self::Context(_) | Self::HighestId(_) | Self::SharedFrom | Self::Other => None,
        }
    }
}

/// Returns the beginning of a name that may have any length and any character.
pub(super) fn shown(name: &str) -> String {
    name.chars().take(200).flat_map(char::escape_debug).collect::<String>().replace("\\\"", "\"")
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
    /// The subject that requests for this one are about.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) alias: Option<String>,
    /// Whether new schemas are always normalized.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) normalize: Option<bool>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) compatibility_level: Option<Compatibility>,
    /// A property of metadata. Only versions with the same value of it must be compatible.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) compatibility_group: Option<String>,
    /// What the metadata of a new version is merged into.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) default_metadata: Option<Value>,
    /// What is merged into the metadata of a new version.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) override_metadata: Option<Value>,
    /// As `default_metadata`, for rules.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) default_rule_set: Option<Value>,
    /// As `override_metadata`, for rules.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) override_rule_set: Option<Value>,
    /// Fields of other registries.
    #[serde(flatten)]
    pub(super) unknown: Map<String, Value>,
}

impl Config {
    /// Fields of other registries that describe the record, and are no settings.
    pub(super) const BOOKKEEPING: [&str; 2] = ["offset", "ts"];

    /// Returns the only supported value of a setting that this registry knows by name but cannot change.
    pub(super) fn fixed_value(name: &str) -> Option<Value> {
        match name {
            "validateFields" | "validateRules" => Some(false.into()),
            "validateNewSchemas" => Some(true.into()),
            "compatibilityPolicy" => Some("STRICT".into()),
            _ => None,
        }
    }

    /// Returns the names of the settings that have no effect here.
    pub(super) fn unsupported(&self) -> Vec<&str> {
        let is_harmless = |name: &str, value: &Value| {
            value.is_null() || Self::BOOKKEEPING.contains(&name) || Self::fixed_value(name).as_ref() == Some(value)
        };
        self.unknown.iter().filter(|(name, value)| !is_harmless(name, value)).map(|(name, _)| name.as_str()).collect()
    }

    /// Returns the same with the settings of `parent` in place of missing ones. An alias is not inherited.
    pub(super) fn inheriting(self, parent: &Self) -> Self {
        let parent = parent.clone();
        Self {
            normalize: self.normalize.or(parent.normalize),
            compatibility_level: self.compatibility_level.or(parent.compatibility_level),
            compatibility_group: self.compatibility_group.or(parent.compatibility_group),
            default_metadata: self.default_metadata.or(parent.default_metadata),
            override_metadata: self.override_metadata.or(parent.override_metadata),
            default_rule_set: self.default_rule_set.or(parent.default_rule_set),
            override_rule_set: self.override_rule_set.or(parent.override_rule_set),
            ..self
        }
    }

    /// Returns true if it changes the metadata or the rules of new versions.
    pub(super) fn changes_contracts(&self) -> bool {
        let all = [&self.default_metadata, &self.override_metadata, &self.default_rule_set, &self.override_rule_set];
        all.into_iter().any(Option::is_some)
    }

    /// Returns the length of its record's value.
    pub(super) fn bytes(&self) -> usize {
        to_json(self).len()
    }
}

/// The value of [`Key::Context`].
#[derive(Clone, Debug, PartialEq, Serialize)]
pub(super) struct ContextValue<'a> {
    tenant: &'a str,
    context: &'a str,
}

impl<'a> ContextValue<'a> {
    pub(super) fn new(prefix: &'a str) -> Self {
        Self { tenant: TENANT, context: subject::context_name(prefix) }
    }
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

/// The value of [`Key::Release`].
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub(super) struct Release {
    /// What the log has about the subject in lower turns no longer counts.
    pub(super) turn: u32,
}

/// The value of [`Key::SharedFrom`].
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub(super) struct SharedFrom {
    /// The offset of the first record of `_schemas` whose writer may not know all users of an id.
    pub(super) offset: i64,
}

/// The largest value of a record with a schema: it fits into a batch of a topic with default settings.
pub(super) const SCHEMA_BYTES_MAX: usize = 1_000_000;

/// The most memory for the objects, arrays and values of a larger record than that. A schema is one string in it.
const TREE_BYTES_MAX: usize = 64 << 20;

/// Reads a value.
pub(super) fn parse_value<T: DeserializeOwned>(value: &[u8]) -> Result<T, Error> {
    // Whoever may write to the topic can store any record, and every node reads it at each startup. What the registry of
    // any version has accepted must still be read.
    if value.len() > SCHEMA_BYTES_MAX && crate::tree_size::exceeds(value, TREE_BYTES_MAX) {
        return Err(failure!("invalid value: its JSON would take more than {} MiB of memory", TREE_BYTES_MAX >> 20));
    }
    serde_json::from_slice(value).map_err(|error| failure!("invalid value: {error}"))
}

/// Returns a record with a value.
pub(super) fn record(key: &Key, value: &impl Serialize) -> TopicRecord {
    TopicRecord { key: key.to_bytes(), value: Some(to_json(value)) }
}

fn to_json(value: &impl Serialize) -> Vec<u8> {
    serde_json::to_vec(value).expect("strings, numbers and lists")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_value_is_not_parsed_if_its_tree_is_too_large() {
        let parse =
            |objects| parse_value::<HighestId>(format!(r#"{{"id":1,"x":[{}0]}}"#, "{},".repeat(objects)).as_bytes());
        assert_eq!(parse(333_000), Ok(HighestId { id: SchemaId(1) }), "an earlier version may have written it");
        assert!(parse(334_000).is_err_and(|why| why.message().contains("64 MiB")));
    }
}
