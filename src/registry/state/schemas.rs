//! All schemas by context and id, with indexes of equal ones, of GUIDs and of references.
//!
//! A parameter `within` is a context, or any subject in it.

use super::definition::{Definition, Opaque, from_opaque, to_opaque};
use crate::guid;
use crate::records::{SchemaValue, SubjectVersion};
use crate::schema::{Reference, SchemaId};
use crate::schema_memory_limit::Counted;
use crate::subject::{self, context_of};
use serde_json::{Map, Value};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, PoisonError, Weak};
use uuid::Uuid;

/// About what a version of a subject takes in memory besides its schema.
const VERSION_BYTES: usize = 256;

/// What identifies a schema in the whole registry: each context assigns its own ids.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct SchemaKey {
    /// The prefix of the context.
    pub(crate) context: Arc<str>,
    /// The id in that context.
    pub id: SchemaId,
}

impl SchemaKey {
    pub(crate) fn new(within: &str, id: SchemaId) -> Self {
        Self { context: context_of(within).into(), id }
    }

    fn lowest() -> Self {
        Self::new(subject::DEFAULT, SchemaId(0))
    }
}

/// A schema with its id.
#[derive(Debug)]
pub(crate) struct Schema {
    pub(crate) definition: Arc<Definition>,
    pub(crate) guid: Uuid,
    /// The versions that have it, deleted ones included: at least one.
    pub(crate) versions: BTreeSet<SubjectVersion>,
    /// Fields of other registries, which are written again.
    unknown: Opaque,
    parsed: Mutex<Weak<Counted>>,
}

impl Schema {
    fn bytes(&self) -> usize {
        self.definition.bytes() + self.unknown.as_ref().map_or(0, |text| text.len())
    }

    pub(super) fn parsed(&self) -> Option<Arc<Counted>> {
        self.parsed.lock().unwrap_or_else(PoisonError::into_inner).upgrade()
    }

    /// Returns the newest version of a subject that has this schema.
    pub(crate) fn version_in(&self, subject: &str) -> Option<&SubjectVersion> {
        self.versions.range(SubjectVersion::all_of(subject)).next_back()
    }
}

/// The schemas of one context.
#[derive(Debug, Default)]
struct Context {
    by_id: BTreeMap<SchemaId, Schema>,
    by_definition: BTreeSet<(Arc<Definition>, SchemaId)>,
    /// The highest id that was ever given.
    highest_id: i32,
}

/// See the [module](self).
#[derive(Debug, Default)]
pub(crate) struct Schemas {
    contexts: BTreeMap<Arc<str>, Context>,
    by_guid: BTreeSet<(Uuid, SchemaKey)>,
    /// Each version that a schema refers to, with that schema.
    references: BTreeSet<(SubjectVersion, SchemaKey)>,
    bytes: usize,
    /// False if no parsed schema is kept.
    has_parsed: AtomicBool,
}

fn target(within: &str, reference: &Reference) -> SubjectVersion {
    SubjectVersion::new(&subject::qualify(within, &reference.subject), reference.version)
}

impl Schemas {
    fn context_mut(&mut self, within: &str) -> &mut Context {
        self.contexts.entry(context_of(within).into()).or_default()
    }

    pub(crate) fn get(&self, within: &str, id: SchemaId) -> Option<&Schema> {
        self.contexts.get(context_of(within))?.by_id.get(&id)
    }

    /// Returns the lowest id of a schema.
    pub(crate) fn id_of(&self, within: &str, definition: &Definition) -> Option<SchemaId> {
        let lowest = (Arc::new(definition.clone()), SchemaId(0));
        let (found, id) = self.contexts.get(context_of(within))?.by_definition.range(lowest..).next()?;
        (**found == *definition).then_some(*id)
    }

    /// Returns the schemas with a GUID, those of the default context first.
    pub(crate) fn with_guid(&self, guid: Uuid) -> impl Iterator<Item = &SchemaKey> {
        let from = self.by_guid.range((guid, SchemaKey::lowest())..);
        from.take_while(move |(found, _)| *found == guid).map(|(_, key)| key)
    }

    pub(crate) fn highest_id(&self, within: &str) -> SchemaId {
        SchemaId(self.contexts.get(context_of(within)).map_or(0, |context| context.highest_id))
    }

    pub(super) fn raise_highest_id(&mut self, within: &str, SchemaId(id): SchemaId) {
        let context = self.context_mut(within);
        context.highest_id = context.highest_id.max(id);
    }

    pub(super) fn bytes(&self) -> usize {
        self.bytes
    }

    /// Returns the schemas that refer to a version.
    pub(crate) fn referring_to(&self, of: &SubjectVersion) -> impl Iterator<Item = &SchemaKey> {
        let first = (of.clone(), SchemaKey::lowest());
        self.references.range(first..).take_while(move |(target, _)| target == of).map(|(_, key)| key)
    }

    /// Returns the value to write for a version of a subject.
    pub(crate) fn value_of(
        &self,
        of: &SubjectVersion,
        id: SchemaId,
        definition: &Definition,
        deleted: bool,
    ) -> SchemaValue {
        let known = self.get(&of.subject, id).filter(|known| *known.definition == *definition);
        let unknown = match known.and_then(|known| from_opaque(&known.unknown)) {
            Some(Value::Object(fields)) => fields,
            _ => Map::new(),
        };
        definition.to_value(of, id, deleted, unknown)
    }

    /// Returns another version in which an id stands for another definition, and that definition.
    pub(super) fn conflict(
        &self,
        of: &SubjectVersion,
        id: SchemaId,
        definition: &Definition,
    ) -> Option<(&SubjectVersion, &Definition)> {
        let known = self.get(&of.subject, id).filter(|known| *known.definition != *definition)?;
        Some((
            known
                .versions
                .iter()
                .find(|other| *other != of && other.version > 0)
                .or_else(|| known.versions.iter().find(|other| *other != of))?,
            &known.definition,
        ))
    }

    /// Notes that a version of a subject has a schema.
    pub(super) fn add(
        &mut self,
        of: SubjectVersion,
        id: SchemaId,
        definition: Definition,
        unknown: Map<String, Value>,
    ) {
        self.raise_highest_id(&of.subject, id);
        if self.get(&of.subject, id).is_none() {
            self.insert(&SchemaKey::new(&of.subject, id), Arc::new(definition), unknown);
        }
        if let Some(schema) = self.context_mut(&of.subject).by_id.get_mut(&id)
            && schema.versions.insert(of)
        {
            self.bytes += VERSION_BYTES;
        }
    }

    fn insert(&mut self, key: &SchemaKey, definition: Arc<Definition>, unknown: Map<String, Value>) {
        let guid = guid::stored(&unknown).unwrap_or_else(|| definition.guid());
        self.by_guid.insert((guid, key.clone()));
        let targets = definition.references.iter().map(|reference| target(&key.context, reference));
        self.references.extend(targets.map(|target| (target, key.clone())));
        let unknown = to_opaque((!unknown.is_empty()).then_some(Value::Object(unknown)));
        let schema = Schema { definition, guid, versions: BTreeSet::new(), unknown, parsed: Mutex::default() };
        self.bytes += schema.bytes();
        let context = self.context_mut(&key.context);
        context.by_definition.insert((Arc::clone(&schema.definition), key.id));
        context.by_id.insert(key.id, schema);
    }

    /// Notes that a version of a subject does not have a schema any more. A schema without versions is forgotten.
    pub(super) fn remove(&mut self, of: &SubjectVersion, id: SchemaId) {
        let Some(schema) = self.context_mut(&of.subject).by_id.get_mut(&id) else { return };
        let (was_there, is_unused) = (schema.versions.remove(of), schema.versions.is_empty());
        if was_there {
            self.bytes -= VERSION_BYTES;
        }
        if is_unused {
            self.forget(&SchemaKey::new(&of.subject, id));
        }
        if self.referring_to(of).next().is_some() {
            self.forget_parsed();
        }
    }

    fn forget(&mut self, key: &SchemaKey) {
        let context = self.context_mut(&key.context);
        let Some(schema) = context.by_id.remove(&key.id) else { return };
        context.by_definition.remove(&(Arc::clone(&schema.definition), key.id));
        self.bytes -= schema.bytes();
        for reference in &schema.definition.references {
            self.references.remove(&(target(&key.context, reference), key.clone()));
        }
        self.by_guid.remove(&(schema.guid, key.clone()));
    }

    /// Forgets what was parsed with the text of a schema that is gone now.
    fn forget_parsed(&mut self) {
        // While the topic is read from its beginning, nothing is parsed, and each such record would visit all schemas.
        if !std::mem::take(self.has_parsed.get_mut()) {
            return;
        }
        for schema in self.contexts.values_mut().flat_map(|context| context.by_id.values_mut()) {
            schema.parsed = Mutex::default();
        }
    }

    /// Lets the next use of a schema find its parsed form, while that lives.
    pub(super) fn note_parsed(&self, schema: &Schema, parsed: Weak<Counted>) {
        *schema.parsed.lock().unwrap_or_else(PoisonError::into_inner) = parsed;
        self.has_parsed.store(true, Ordering::Relaxed);
    }
}
