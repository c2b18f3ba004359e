//! All subjects and schemas of a registry, as the records of `_schemas` say.
//!
//! The state depends only on the last record of each key: a registry that reads the topic after compaction gives the same
//! answers.

mod definition;
mod local_log;
mod references;
mod schemas;
mod settings;
mod topics;
mod unreadable;

pub(super) use definition::Definition;
pub use local_log::Log;
pub use schemas::SchemaKey;
pub(super) use schemas::{Schema, Schemas};

use super::records::{self, Config, Deletion, HighestId, Key, ModeValue, SchemaValue, SubjectVersion, shown};
use super::schema::SchemaId;
use super::schema_memory_limit::Budget;
use super::subject;
use coreline_formats::{Error, failure};
use local_log::{Layer, LocalLogs};
use settings::Settings;
use std::collections::{BTreeMap, BTreeSet};
use std::ops::Bound;
use std::sync::Arc;
use unreadable::Unreadable;

/// The property by which Confluent's registry marks metadata with encrypted properties.
const ENCRYPTED_PROPERTY: &str = "__enc__";

/// What the log should say about a record that was applied, if a part of it has no effect.
type Warning = Option<String>;

/// A version of a subject.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Version {
    pub(super) id: SchemaId,
    /// Deleted, but not for ever: it can still be read.
    pub(super) is_deleted: bool,
    /// The timestamp of its record.
    pub(super) timestamp_ms: Option<i64>,
}

/// Which versions a request is about.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Which {
    /// Those that are not deleted.
    Active,
    All,
    Deleted,
}

impl Which {
    pub(super) fn includes(self, is_deleted: bool) -> bool {
        match self {
            Self::Active => !is_deleted,
            Self::All => true,
            Self::Deleted => is_deleted,
        }
    }
}

/// All subjects and schemas of a registry. Several threads read it at a time.
#[derive(Debug, Default)]
pub struct Registry {
    /// The versions of each subject, by number. No subject is without any.
    subjects: BTreeMap<Arc<str>, BTreeMap<i32, Version>>,
    pub(super) schemas: Schemas,
    pub(super) settings: Settings,
    /// The prefixes of all contexts except the default one.
    pub(super) contexts: BTreeSet<Arc<str>>,
    /// The subjects and aliases outside the default context: each name without its context, and with it.
    in_contexts: BTreeSet<(Arc<str>, Arc<str>)>,
    /// The names, without a context, for which [`Self::update_ids`] has work.
    changed: BTreeSet<Arc<str>>,
    /// Versions whose records are not understood. A new version with such a number would make compaction delete the record.
    pub(super) skipped: BTreeSet<SubjectVersion>,
    pub(super) unreadable: Unreadable,
    /// What [losses](Self::note_leader_epochs) leave unused in contexts of which no record is left.
    skipped_in_new_contexts: i32,
    /// Other bytes that stand for a key in the topic: some registries order the fields differently. Compaction does not
    /// know that they are the same key, so that each must be deleted.
    pub(super) other_keys: BTreeMap<Key, BTreeSet<Vec<u8>>>,
    /// See [`Self::set_cluster_id`].
    pub(super) cluster_id: Option<String>,
    pub(super) budget: Budget,
    /// See [`Self::with_local_log`].
    pub(super) local: Option<LocalLogs>,
}

impl Registry {
    /// Creates an empty registry whose parsed schemas count in `budget`.
    pub fn within(budget: Budget) -> Self {
        Self { budget, ..Self::default() }
    }

    /// Applies the next record of the topic.
    ///
    /// # Errors
    /// The record is not understood, and the log should name it. Unless its type is unknown, it fails its subject.
    pub fn apply(&mut self, key: Option<&[u8]>, value: Option<&[u8]>) -> Result<(), Error> {
        self.apply_record(key, value, None).map(drop)
    }

    /// As [`Self::apply`], with the timestamp of the record. Returns a warning for the log if a part of the record has no effect.
    ///
    /// # Errors
    /// See [`Self::apply`].
    pub(crate) fn apply_record(
        &mut self,
        key: Option<&[u8]>,
        value: Option<&[u8]>,
        timestamp_ms: Option<i64>,
    ) -> Result<Warning, Error> {
        self.apply_from((Log::Main, 0), key, value, timestamp_ms)
    }

    /// As [`Self::apply_record`], for a record of any log, with its offset there.
    ///
    /// # Errors
    /// See [`Self::apply`].
    ///
    /// # Panics
    /// The record is from a local log, and the registry was created without one.
    pub fn apply_from(
        &mut self,
        (log, offset): (Log, i64),
        key: Option<&[u8]>,
        value: Option<&[u8]>,
        timestamp_ms: Option<i64>,
    ) -> Result<Warning, Error> {
        if let Some(local) = self.local.as_mut().filter(|_| log == Log::Main) {
            local.source_next = offset.saturating_add(1);
        }
        let bytes = key.ok_or("the record has no key")?;
        if records::is_noop(bytes) {
            return Ok(None);
        }
        // Some registries write an empty value to delete a key.
        let value = value.filter(|value| !value.is_empty());
        let key = match Key::parse(bytes) {
            Ok(Some(key)) => key,
            Ok(None) => return Err(failure!("the key {} is not supported", shown(&String::from_utf8_lossy(bytes)))),
            Err(why) => {
                self.note_unreadable_key(log, bytes, value, why.message());
                // A tombstone has nothing to lose.
                return value.map_or(Ok(None), |_| Err(why));
            }
        };
        let layer = Layer::new(log, if log == Log::Main { 0 } else { records::turn_of(bytes) });
        let applied = self.merge(layer, &key, value, timestamp_ms);
        let applied = applied.map_err(|why| why.about(shown(&String::from_utf8_lossy(bytes))));
        if let Key::Schema(of) = &key {
            self.reserve(log, of, value.filter(|_| applied.is_err()));
        }
        if self.local.as_ref().is_none_or(|local| local.decides(layer, &key)) {
            // A clash between clusters has a report and a remedy of its own.
            let is_clash = self.local.as_ref().is_some_and(|local| local.has_clash(layer, &key));
            self.unreadable.note(&key, value, applied.as_ref().err().filter(|_| !is_clash));
        }
        if let Some(subject) = key.subject() {
            self.note_change(subject);
        }
        if !self.has_local_log() && *bytes != *key.to_bytes() {
            let others = self.other_keys.entry(key).or_default();
            match value {
                Some(_) => others.insert(bytes.to_vec()),
                None => others.remove(bytes),
            };
        }
        applied
    }

    /// Reserves the number and the id of a version whose value was `skipped`, or frees the number.
    fn reserve(&mut self, log: Log, of: &SubjectVersion, skipped: Option<&[u8]>) {
        let Some(value) = skipped else {
            self.skipped.remove(of);
            return;
        };
        self.skipped.insert(of.clone());
        self.reserve_id(log, &of.subject, value);
    }

    fn apply_value(
        &mut self,
        layer: Layer,
        key: &Key,
        value: Option<&[u8]>,
        timestamp_ms: Option<i64>,
    ) -> Result<Warning, Error> {
        let log = layer.log;
        match (key, value) {
            (Key::Schema(of), Some(value)) => {
                return self.set_version(layer, of, records::parse_value(value)?, timestamp_ms);
            }
            (Key::Schema(of), None) => self.end_version(log, of),
            (Key::Config(subject), Some(value)) => {
                let config: Config = records::parse_value(value)?;
                let unsupported = shown(&config.unsupported().join(", "));
                self.settings.set_config(subject, Some(config));
                let warning =
                    || format!("the configuration of '{}' has unsupported settings: {unsupported}", shown(subject));
                return Ok((!unsupported.is_empty()).then(warning));
            }
            (Key::Config(subject), None) => self.settings.set_config(subject, None),
            (Key::Mode(subject), Some(value)) => {
                let ModeValue { mode, .. } = records::parse_value(value)?;
                self.settings.modes.insert(Arc::clone(subject), mode);
            }
            (Key::Mode(subject), None) => {
                self.settings.modes.remove(subject);
            }
            (Key::DeleteSubject(subject), Some(value)) => {
                let Deletion { version: last, .. } = records::parse_value(value)?;
                self.delete_up_to(log, subject, last);
            }
            (Key::ClearSubject(subject), Some(_)) => self.clear(log, subject),
            (Key::Context(context), Some(_)) => self.add_context(context),
            (Key::Context(context), None) => {
                if self.subjects_in(context).next().is_none() {
                    self.contexts.remove(context);
                }
            }
            (Key::HighestId(context), Some(value)) => {
                let HighestId { id } = records::parse_value(value)?;
                self.schemas.raise_highest_id(context, id);
            }
            (Key::Release(subject), Some(value)) => self.release(log, subject, &records::parse_value(value)?),
            (Key::SharedFrom, Some(value)) => self.share_from(log, &records::parse_value(value)?),
            (Key::DeleteSubject(_) | Key::ClearSubject(_) | Key::HighestId(_) | Key::Release(_), None)
            | (Key::SharedFrom, None)
            | (Key::Other, _) => {}
        }
        Ok(None)
    }

    fn add_context(&mut self, context: &str) {
        if context != subject::DEFAULT {
            self.contexts.insert(context.into());
        }
    }

    fn set_version(
        &mut self,
        layer: Layer,
        of: &SubjectVersion,
        value: SchemaValue,
        timestamp_ms: Option<i64>,
    ) -> Result<Warning, Error> {
        let SchemaValue { id, schema_type, references, metadata, rule_set, schema, deleted, unknown, .. } = value;
        let definition = Definition::new(schema_type, schema.into(), references, metadata, rule_set);
        let warning = self.check_id(layer, (of, of), id, &definition)?;
        self.before_replacing(layer.log, of, id);
        let is_known = |known: Version| {
            known.id == id && self.schemas.get(&of.subject, id).is_some_and(|schema| *schema.definition == definition)
        };
        let previous = self.version(of);
        if !previous.is_some_and(is_known) {
            if let Some(previous) = previous {
                self.schemas.remove(of, previous.id);
            }
            // Many versions share one name.
            let subject = self.subjects.get_key_value(&of.subject).map_or(&of.subject, |(name, _)| name);
            let of = SubjectVersion { subject: Arc::clone(subject), version: of.version };
            self.schemas.add(of, id, definition, unknown);
        }
        let versions = self.subjects.entry(Arc::clone(&of.subject)).or_default();
        versions.insert(of.version, Version { id, is_deleted: deleted, timestamp_ms });
        self.add_context(subject::context_of(&of.subject));
        Ok(warning)
    }

    /// Checks that a version may have an id: other versions with that id must have the same text. `holder` is the name under
    /// which it would hold the schema.
    fn check_id(
        &mut self,
        layer: Layer,
        (of, holder): (&SubjectVersion, &SubjectVersion),
        id: SchemaId,
        definition: &Definition,
    ) -> Result<Warning, Error> {
        if id.0 < 0 {
            return Err(failure!("{of} has the id {}: expected a positive one", id.0));
        }
        let Some((other, known)) = self.schemas.conflict(holder, id, definition) else {
            let encrypted = definition.property(ENCRYPTED_PROPERTY);
            return Ok(encrypted.map(|_| format!("the sensitive properties of {of} stay encrypted")));
        };
        let clash = (known.text != definition.text).then(|| {
            let former = || format!("a former version of subject {}", shown(&other.subject));
            let owner = if other.version > 0 { other.to_string() } else { former() };
            format!("the id {} belongs to another schema, that of {owner}", id.0)
        });
        if let Some(local) = &mut self.local {
            local.note_conflict(layer, of, clash.as_ref());
        }
        clash.map_or_else(
            || {
                Ok(Some(format!(
                    "{of} gets the type, references, metadata and rules of {other}, which has the same id"
                )))
            },
            |why| Err(why.into()),
        )
    }

    /// Marks the versions of a subject that are in a log as deleted, up to a number.
    fn delete_up_to(&mut self, log: Log, subject: &str, last: i32) {
        let Some((name, mut versions)) = self.subjects.remove_entry(subject) else { return };
        for (number, version) in versions.range_mut(..=last) {
            version.is_deleted |= self.is_in(log, &SubjectVersion { subject: Arc::clone(&name), version: *number });
        }
        self.subjects.insert(name, versions);
    }

    fn remove_version(&mut self, of: &SubjectVersion) {
        let Some(versions) = self.subjects.get_mut(&of.subject) else { return };
        let removed = versions.remove(&of.version);
        if versions.is_empty() {
            self.subjects.remove(&of.subject);
        }
        if let Some(Version { id, .. }) = removed {
            self.schemas.remove(of, id);
        }
    }

    /// Removes the deleted versions of a subject, or of all subjects of a context.
    fn clear(&mut self, log: Log, scope: &str) {
        let deleted: Vec<_> = self
            .subjects_in(scope)
            .flat_map(|name| {
                self.versions(name, Which::Deleted).map(move |(version, _)| SubjectVersion::new(name, version))
            })
            .filter(|of| self.is_in(log, of))
            .collect();
        for of in &deleted {
            self.end_version(log, of);
            self.note_change(&of.subject);
        }
        self.clear_clashes(log, scope);
    }

    /// Tells the id of the Kafka cluster, which the registry cannot know itself. Some clients ask for it.
    pub fn set_cluster_id(&mut self, id: impl Into<String>) {
        self.cluster_id = Some(id.into());
    }

    /// Returns the subjects that have a schema of the default context. Deleted versions count: records with the schema are still
    /// there.
    pub fn subjects_of(&self, id: SchemaId) -> Vec<String> {
        let versions = self.schemas.get(subject::DEFAULT, id).into_iter().flat_map(|schema| &schema.versions);
        let mut subjects: Vec<String> = versions.map(|of| of.subject.to_string()).collect();
        subjects.dedup();
        subjects
    }

    /// Returns the memory that the texts of all schemas and configurations take, and about what the versions take.
    pub fn bytes(&self) -> usize {
        self.schemas.bytes() + self.settings.bytes()
    }

    /// Returns the subjects of a context, or the one subject with that name.
    pub(super) fn subjects_in(&self, scope: &str) -> impl Iterator<Item = &Arc<str>> {
        let is_context = subject::is_context(scope);
        let candidates = self.subjects_with(scope).take_while(move |name| is_context || ***name == *scope);
        candidates.filter(move |name| subject::context_of(name) == subject::context_of(scope))
    }

    /// Returns the names that begin with a prefix.
    pub(super) fn subjects_with(&self, prefix: &str) -> impl Iterator<Item = &Arc<str>> {
        let subjects = self.subjects.range::<str, _>((Bound::Included(prefix), Bound::Unbounded));
        subjects.map(|(name, _)| name).take_while(move |name| name.starts_with(prefix))
    }

    /// Returns the versions of a subject, the oldest first.
    pub(super) fn versions(&self, subject: &str, which: Which) -> impl DoubleEndedIterator<Item = (i32, Version)> {
        let versions = self.subjects.get(subject).into_iter().flatten();
        versions
            .map(|(number, version)| (*number, *version))
            .filter(move |(_, version)| which.includes(version.is_deleted))
    }

    pub(super) fn has_versions(&self, subject: &str, which: Which) -> bool {
        self.versions(subject, which).next().is_some()
    }

    pub(super) fn version(&self, of: &SubjectVersion) -> Option<Version> {
        self.subjects.get(&of.subject)?.get(&of.version).copied()
    }

    /// Returns the latest version that is not deleted.
    pub(super) fn latest(&self, subject: &str) -> Option<(i32, Version)> {
        self.versions(subject, Which::Active).next_back()
    }

    /// Returns the schema of the latest version that is not deleted.
    pub(super) fn latest_definition(&self, subject: &str) -> Option<&Definition> {
        Some(&self.schemas.get(subject, self.latest(subject)?.1.id)?.definition)
    }

    /// Returns the highest number that a version of a subject has, even a deleted or skipped one; 0 if there is none.
    pub(super) fn last_number(&self, subject: &str) -> i32 {
        let known = self.versions(subject, Which::All).next_back().map_or(0, |(number, _)| number);
        self.skipped.range(SubjectVersion::all_of(subject)).next_back().map_or(known, |of| of.version.max(known))
    }
}
