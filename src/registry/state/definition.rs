//! What a schema consists of, apart from its id and its subjects.

use crate::contract::{self, VERSION_PROPERTY};
use crate::guid;
use crate::records::{Config, SchemaValue, SubjectVersion};
use crate::schema::{Reference, SchemaId, SchemaType};
use coreline_formats::cold::Gather;
use serde_json::{Map, Value, json};
use std::sync::Arc;
use uuid::Uuid;

/// JSON that only clients understand, with sorted keys.
pub(super) type Opaque = Option<Arc<str>>;

pub(super) fn to_opaque(value: Option<Value>) -> Opaque {
    value.filter(|value| !value.is_null()).map(|value| value.to_string().into())
}

pub(super) fn from_opaque(text: &Opaque) -> Option<Value> {
    text.as_deref().and_then(|text| serde_json::from_str(text).ok())
}

/// See the [module](self). Equal ones have one id in all subjects of a context.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Definition {
    pub(crate) text: Arc<str>,
    pub(crate) kind: SchemaType,
    pub(crate) references: Vec<Reference>,
    /// Properties and tags.
    metadata: Opaque,
    /// What clients do with fields, such as encryption.
    rules: Opaque,
}

impl Definition {
    pub(crate) fn new(
        kind: SchemaType,
        text: Arc<str>,
        references: Vec<Reference>,
        metadata: Option<Value>,
        rules: Option<Value>,
    ) -> Self {
        Self { text, kind, references, metadata: to_opaque(metadata), rules: to_opaque(rules) }
    }

    pub(crate) fn with_text(&self, text: &Arc<str>) -> Self {
        Self { text: Arc::clone(text), ..self.clone() }
    }

    /// Returns the same for a new version. Missing metadata and rules are those of the `latest` version, and both are merged
    /// with the defaults and the overrides of the subject.
    pub(crate) fn completed(&self, latest: Option<&Self>, config: &Config) -> Self {
        let complete = |part: fn(&Self) -> &Opaque, default: &Option<Value>, overriding: &Option<Value>| {
            let own = from_opaque(part(self)).or_else(|| from_opaque(part(latest?)));
            to_opaque(contract::merge(contract::merge(default.clone(), own), overriding.clone()))
        };
        let metadata = complete(|of| &of.metadata, &config.default_metadata, &config.override_metadata);
        let rules = complete(|of| &of.rules, &config.default_rule_set, &config.override_rule_set);
        Self { metadata, rules, ..self.clone() }
    }

    /// Returns the version that the metadata state.
    pub(crate) fn stated_version(&self) -> Option<String> {
        self.property(VERSION_PROPERTY)
    }

    /// Returns the same with metadata that state the version.
    pub(crate) fn stating_version(&self, version: i32) -> Self {
        let stated = json!({ "properties": { VERSION_PROPERTY: version.to_string() } });
        Self { metadata: to_opaque(contract::merge(from_opaque(&self.metadata), Some(stated))), ..self.clone() }
    }

    /// Returns true if another schema has the type of this one, and its metadata and rules, if it has any.
    pub(crate) fn fits(&self, other: &Self) -> bool {
        let essence = |part: &Opaque| from_opaque(part).map(contract::essence);
        let is_same = |own: &Opaque, other: &Opaque| own.is_none() || own == other || essence(own) == essence(other);
        self.kind == other.kind && is_same(&self.metadata, &other.metadata) && is_same(&self.rules, &other.rules)
    }

    /// Returns a property of the metadata.
    pub(crate) fn property(&self, name: &str) -> Option<String> {
        from_opaque(&self.metadata)?.get("properties")?.get(name)?.as_str().map(str::to_owned)
    }

    /// Returns true if the metadata have all these properties.
    pub(crate) fn has_properties(&self, wanted: &[(&str, &str)]) -> bool {
        let metadata = from_opaque(&self.metadata);
        let properties = metadata.as_ref().and_then(|metadata| metadata.get("properties")?.as_object());
        properties.is_some_and(|properties| {
            wanted.iter().all(|(key, value)| properties.get(*key).and_then(Value::as_str) == Some(*value))
        })
    }

    /// Returns true if a rule has this type, such as `ENCRYPT`.
    pub(crate) fn has_rule_of(&self, kind: &str) -> bool {
        from_opaque(&self.rules).is_some_and(|rule_set| contract::rules(&rule_set).any(|rule| rule["type"] == kind))
    }

    pub(crate) fn guid(&self) -> Uuid {
        let (metadata, rules) = (from_opaque(&self.metadata), from_opaque(&self.rules));
        guid::derive(&self.text, &self.references, metadata.as_ref(), rules.as_ref())
    }

    /// Returns the value of the record for a version of a subject.
    pub(super) fn to_value(
        &self,
        of: &SubjectVersion,
        id: SchemaId,
        deleted: bool,
        unknown: Map<String, Value>,
    ) -> SchemaValue {
        SchemaValue {
            subject: of.subject.to_string(),
            version: of.version,
            id,
            schema_type: self.kind,
            references: self.references.clone(),
            metadata: from_opaque(&self.metadata),
            rule_set: from_opaque(&self.rules),
            schema: self.text.to_string(),
            deleted,
            unknown,
        }
    }

    /// Returns the fields by which the REST interface describes the schema, except its text.
    pub(crate) fn to_fields(&self) -> Map<String, Value> {
        let references = (!self.references.is_empty()).then(|| json!(self.references));
        let fields = [
            ("schemaType", Some(Value::from(self.kind.name()))),
            ("references", references),
            ("metadata", from_opaque(&self.metadata)),
            ("ruleSet", from_opaque(&self.rules)),
        ];
        fields.into_iter().filter_map(|(name, value)| Some((name.to_owned(), value?))).gather()
    }

    pub(crate) fn bytes(&self) -> usize {
        let opaque = [&self.metadata, &self.rules].into_iter().flatten().map(|text| text.len());
        let references = self.references.iter().map(|reference| reference.name.len() + reference.subject.len());
        self.text.len() + opaque.chain(references).sum::<usize>()
    }
}
