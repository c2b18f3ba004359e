//! All schemas by id, with indexes of equal ones and of references.

use crate::formats::Parsed;
use crate::records::{SchemaValue, SubjectVersion};
use crate::schema::{Reference, SchemaId, SchemaType};
use crate::subject;
use serde_json::{Map, Value};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, OnceLock};

/// The most text whose parsed schemas stay in memory: they take several times as much. Others are parsed at each use.
const PARSED_BYTES_MAX: usize = 64 << 20;

/// About what a version of a subject takes in memory besides its schema.
const VERSION_BYTES: usize = 256;

/// JSON that only clients understand, with sorted keys.
type Opaque = Option<Arc<str>>;

fn to_opaque(value: Option<Value>) -> Opaque {
    value.filter(|value| !value.is_null()).map(|value| value.to_string().into())
}

fn from_opaque(text: &Opaque) -> Option<Value> {
    text.as_deref().and_then(|text| serde_json::from_str(text).ok())
}

/// What a schema consists of. Equal ones have one id in all subjects.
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

    /// Returns the same for a new version, with the metadata and rules of the latest one in place of missing ones.
    pub(crate) fn filled_from(self, latest: &Self, version: i32) -> Self {
        let metadata = self.metadata.or_else(|| {
            let mut metadata = from_opaque(&latest.metadata)?;
            // Some registries tell the version there, and clients take it for the true one.
            if let Some(told) = metadata.pointer_mut("/properties/confluent:version") {
                *told = version.to_string().into();
            }
            to_opaque(Some(metadata))
        });
        let rules = self.rules.or_else(|| latest.rules.clone());
        Self { metadata, rules, ..self }
    }

    /// Returns true if another schema has the type of this one, and its metadata and rules, if it has any.
    pub(crate) fn fits(&self, other: &Self) -> bool {
        let is_same = |own: &Opaque, other: &Opaque| own.is_none() || own == other;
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

    /// Returns the value of the record for a version of a subject.
    fn to_value(&self, of: &SubjectVersion, id: SchemaId, deleted: bool, unknown: Map<String, Value>) -> SchemaValue {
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

    /// Returns the fields by which the REST interface describes the schema.
    pub(crate) fn to_fields(&self) -> Map<String, Value> {
        let references = (!self.references.is_empty()).then(|| serde_json::json!(self.references));
        let fields = [
            ("schemaType", (self.kind != SchemaType::Avro).then(|| Value::from(self.kind.name()))),
            ("references", references),
            ("metadata", from_opaque(&self.metadata)),
            ("ruleSet", from_opaque(&self.rules)),
            ("schema", Some(Value::from(&*self.text))),
        ];
        fields.into_iter().filter_map(|(name, value)| Some((name.to_owned(), value?))).collect()
    }

    /// Returns the text alone: as JSON, if it is some.
    pub(crate) fn to_json(&self) -> Value {
        serde_json::from_str(&self.text).unwrap_or_else(|_| Value::from(&*self.text))
    }

    fn bytes(&self) -> usize {
        let opaque = [&self.metadata, &self.rules].into_iter().flatten().map(|text| text.len());
        let references = self.references.iter().map(|reference| reference.name.len() + reference.subject.len());
        self.text.len() + opaque.chain(references).sum::<usize>()
    }
}

/// A schema with its id.
#[derive(Debug)]
pub(crate) struct Schema {
    pub(crate) definition: Arc<Definition>,
    /// The versions that have it, deleted ones included: at least one.
    pub(crate) versions: BTreeSet<SubjectVersion>,
    /// Fields of other registries, which are written again.
    unknown: Opaque,
    parsed: OnceLock<Arc<Parsed>>,
}

impl Schema {
    fn bytes(&self) -> usize {
        self.definition.bytes() + self.unknown.as_ref().map_or(0, |text| text.len())
    }

    pub(super) fn parsed(&self) -> Option<Arc<Parsed>> {
        self.parsed.get().cloned()
    }
}

/// See the [module](self).
#[derive(Debug, Default)]
pub(crate) struct Schemas {
    by_id: BTreeMap<SchemaId, Schema>,
    by_definition: BTreeSet<(Arc<Definition>, SchemaId)>,
    /// Each version that a schema refers to, with that schema.
    references: BTreeSet<(SubjectVersion, SchemaId)>,
    /// The highest id that was ever given.
    highest_id: i32,
    bytes: usize,
    /// The length of the texts whose parsed schemas are kept.
    parsed_bytes: AtomicUsize,
}

fn target(reference: &Reference) -> SubjectVersion {
    SubjectVersion::new(subject::plain(&reference.subject), reference.version)
}

impl Schemas {
    pub(crate) fn get(&self, id: SchemaId) -> Option<&Schema> {
        self.by_id.get(&id)
    }

    /// Returns the lowest id of a schema.
    pub(crate) fn id_of(&self, definition: &Definition) -> Option<SchemaId> {
        let lowest = (Arc::new(definition.clone()), SchemaId(0));
        let (found, id) = self.by_definition.range(lowest..).next()?;
        (**found == *definition).then_some(*id)
    }

    pub(crate) fn highest_id(&self) -> SchemaId {
        SchemaId(self.highest_id)
    }

    pub(super) fn raise_highest_id(&mut self, SchemaId(id): SchemaId) {
        self.highest_id = self.highest_id.max(id);
    }

    pub(super) fn bytes(&self) -> usize {
        self.bytes
    }

    /// Returns the schemas that refer to a version.
    pub(crate) fn referring_to(&self, of: &SubjectVersion) -> impl Iterator<Item = SchemaId> {
        let first = (of.clone(), SchemaId(0));
        self.references.range(first..).take_while(move |(target, _)| target == of).map(|(_, id)| *id)
    }

    /// Returns the value to write for a version of a subject.
    pub(crate) fn value_of(
        &self,
        of: &SubjectVersion,
        id: SchemaId,
        definition: &Definition,
        deleted: bool,
    ) -> SchemaValue {
        let known = self.get(id).filter(|known| *known.definition == *definition);
        let unknown = match known.and_then(|known| from_opaque(&known.unknown)) {
            Some(Value::Object(fields)) => fields,
            _ => Map::new(),
        };
        definition.to_value(of, id, deleted, unknown)
    }

    /// Checks that an id does not stand for another text in another version.
    pub(super) fn check(&self, of: &SubjectVersion, id: SchemaId, text: &str) -> Result<(), String> {
        let other = self.get(id).filter(|known| *known.definition.text != *text);
        match other.and_then(|known| known.versions.iter().find(|other| *other != of)) {
            Some(other) => Err(format!("the id {} belongs to another schema, that of {other}", id.0)),
            None => Ok(()),
        }
    }

    /// Notes that a version of a subject has a schema.
    pub(super) fn add(
        &mut self,
        of: SubjectVersion,
        id: SchemaId,
        definition: Definition,
        unknown: Map<String, Value>,
    ) {
        self.raise_highest_id(id);
        if self.get(id).is_none() {
            let unknown = to_opaque((!unknown.is_empty()).then_some(Value::Object(unknown)));
            self.insert(id, Arc::new(definition), unknown);
        }
        if let Some(schema) = self.by_id.get_mut(&id)
            && schema.versions.insert(of)
        {
            self.bytes += VERSION_BYTES;
        }
    }

    fn insert(&mut self, id: SchemaId, definition: Arc<Definition>, unknown: Opaque) {
        self.by_definition.insert((Arc::clone(&definition), id));
        self.references.extend(definition.references.iter().map(|reference| (target(reference), id)));
        let schema = Schema { definition, versions: BTreeSet::new(), unknown, parsed: OnceLock::new() };
        self.bytes += schema.bytes();
        self.by_id.insert(id, schema);
    }

    /// Notes that a version of a subject does not have a schema any more. A schema without versions is forgotten.
    pub(super) fn remove(&mut self, of: &SubjectVersion, id: SchemaId) {
        let Some(schema) = self.by_id.get_mut(&id) else { return };
        if schema.versions.remove(of) {
            self.bytes -= VERSION_BYTES;
        }
        if schema.versions.is_empty() {
            self.forget(id);
        }
        if self.referring_to(of).next().is_some() {
            self.forget_parsed();
        }
    }

    fn forget(&mut self, id: SchemaId) {
        let Some(schema) = self.by_id.remove(&id) else { return };
        self.bytes -= schema.bytes();
        if schema.parsed.get().is_some() {
            *self.parsed_bytes.get_mut() -= schema.definition.text.len();
        }
        for reference in &schema.definition.references {
            self.references.remove(&(target(reference), id));
        }
        self.by_definition.remove(&(schema.definition, id));
    }

    /// Forgets what was parsed with the text of a schema that is gone now.
    fn forget_parsed(&mut self) {
        for schema in self.by_id.values_mut() {
            schema.parsed = OnceLock::new();
        }
        *self.parsed_bytes.get_mut() = 0;
    }

    /// Keeps a parsed schema for its next use, if there is room.
    pub(super) fn keep_parsed(&self, schema: &Schema, parsed: &Arc<Parsed>) {
        let has_room = self.parsed_bytes.load(Ordering::Relaxed) < PARSED_BYTES_MAX;
        if has_room && schema.parsed.set(Arc::clone(parsed)).is_ok() {
            self.parsed_bytes.fetch_add(schema.definition.text.len(), Ordering::Relaxed);
        }
    }
}
