//! All subjects and schemas of a registry, as the records of `_schemas` say.
//!
//! The state depends only on the last record of each key: a registry that reads the topic after compaction gives the same
//! answers.

mod references;
mod schemas;

pub(super) use schemas::{Definition, Schemas};

use super::records::{self, Config, Deletion, HighestId, Key, ModeValue, SchemaValue, SubjectVersion};
use super::schema::{Compatibility, Mode, SchemaId};
use super::subject;
use super::wire::topic_of;
use coreline_pure::log::schema_ids::SchemaIds;
use std::collections::{BTreeMap, BTreeSet};
use std::ops::Bound;
use std::sync::Arc;

/// A version of a subject.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Version {
    pub(super) id: SchemaId,
    /// Deleted, but not for ever: it can still be read.
    pub(super) is_deleted: bool,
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
    /// Settings by subject; [`subject::ALL`] has those for all.
    pub(super) configs: BTreeMap<Arc<str>, Config>,
    pub(super) modes: BTreeMap<Arc<str>, Mode>,
    /// Other bytes that stand for a key in the topic: some registries order the fields differently. Compaction does not
    /// know that they are the same key, so that each must be deleted.
    pub(super) other_keys: BTreeMap<Key, BTreeSet<Vec<u8>>>,
    /// See [`Self::set_cluster_id`].
    pub(super) cluster_id: Option<String>,
}

impl Registry {
    /// Applies the next record of the topic.
    ///
    /// # Errors
    /// The record is not understood: it changes nothing, and the log should name it.
    pub fn apply(&mut self, key: Option<&[u8]>, value: Option<&[u8]>) -> Result<(), String> {
        let bytes = key.ok_or("the record has no key")?;
        if records::is_noop(bytes) {
            return Ok(());
        }
        let key = Key::parse(bytes)?;
        // Some registries write an empty value to delete a key.
        let value = value.filter(|value| !value.is_empty());
        self.apply_value(&key, value)?;
        if *bytes != *key.to_bytes() {
            let others = self.other_keys.entry(key).or_default();
            match value {
                Some(_) => others.insert(bytes.to_vec()),
                None => others.remove(bytes),
            };
        }
        Ok(())
    }

    fn apply_value(&mut self, key: &Key, value: Option<&[u8]>) -> Result<(), String> {
        match (key, value) {
            (Key::Schema(of), Some(value)) => self.set_version(of, records::parse_value(value)?)?,
            (Key::Schema(of), None) => self.remove_version(of),
            (Key::Config(subject), Some(value)) => {
                self.configs.insert(Arc::clone(subject), records::parse_value(value)?);
            }
            (Key::Config(subject), None) => {
                self.configs.remove(subject);
            }
            (Key::Mode(subject), Some(value)) => {
                let ModeValue { mode, .. } = records::parse_value(value)?;
                self.modes.insert(Arc::clone(subject), mode);
            }
            (Key::Mode(subject), None) => {
                self.modes.remove(subject);
            }
            (Key::DeleteSubject(subject), Some(value)) => {
                let Deletion { version: last, .. } = records::parse_value(value)?;
                let versions =
                    self.subjects.get_mut(subject).into_iter().flat_map(|versions| versions.range_mut(..=last));
                versions.for_each(|(_, version)| version.is_deleted = true);
            }
            (Key::ClearSubject(subject), Some(_)) => self.clear(subject),
            (Key::HighestId, Some(value)) => {
                let HighestId { id } = records::parse_value(value)?;
                self.schemas.raise_highest_id(id);
            }
            (Key::DeleteSubject(_) | Key::ClearSubject(_) | Key::HighestId, None) | (Key::Other, _) => {}
        }
        Ok(())
    }

    fn set_version(&mut self, of: &SubjectVersion, value: SchemaValue) -> Result<(), String> {
        let SchemaValue { id, schema_type, references, metadata, rule_set, schema, deleted, unknown, .. } = value;
        if id.0 < 0 {
            return Err(format!("{of} has the id {}: expected a positive one", id.0));
        }
        self.schemas.check(of, id, &schema)?;
        let definition = Definition::new(schema_type, schema.into(), references, metadata, rule_set);
        let is_known = |known: Version| {
            known.id == id && self.schemas.get(id).is_some_and(|schema| *schema.definition == definition)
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
        versions.insert(of.version, Version { id, is_deleted: deleted });
        Ok(())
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

    /// Removes the deleted versions of a subject, or of all.
    fn clear(&mut self, subject: &str) {
        let subjects = self.subjects.keys().filter(|name| subject == subject::ALL || ***name == *subject);
        let deleted: Vec<_> = subjects
            .flat_map(|name| {
                self.versions(name, Which::Deleted).map(move |(version, _)| SubjectVersion::new(name, version))
            })
            .collect();
        for of in &deleted {
            self.remove_version(of);
        }
    }

    /// Tells the id of the Kafka cluster, which the registry cannot know itself. Some clients ask for it.
    pub fn set_cluster_id(&mut self, id: impl Into<String>) {
        self.cluster_id = Some(id.into());
    }

    /// Returns the subjects that have a schema, for the rights of who asks for it. Deleted versions count: records with the
    /// schema are still there.
    #[must_use]
    pub fn subjects_of(&self, id: SchemaId) -> Vec<String> {
        let versions = self.schemas.get(id).into_iter().flat_map(|schema| &schema.versions);
        let mut subjects: Vec<String> = versions.map(|of| of.subject.to_string()).collect();
        subjects.dedup();
        subjects
    }

    /// Returns the ids that records of each topic may have, for topics that refuse others.
    #[must_use]
    pub fn ids(&self) -> SchemaIds {
        let mut ids = SchemaIds::default();
        for subject in self.subjects.keys() {
            let Some((topic, is_key)) = topic_of(subject) else { continue };
            for (_, Version { id, .. }) in self.versions(subject, Which::Active) {
                ids.allow(topic, is_key, id.0);
            }
        }
        ids
    }

    /// Returns the memory that the texts of all schemas take, and about what their versions take.
    #[must_use]
    pub fn bytes(&self) -> usize {
        self.schemas.bytes()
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

    /// Returns a setting of a subject, or that for all.
    fn config<T>(&self, subject: &str, get: impl Fn(&Config) -> Option<T>) -> Option<T> {
        [subject, subject::ALL].into_iter().filter_map(|name| self.configs.get(name)).find_map(get)
    }

    pub(super) fn level_of(&self, subject: &str) -> Compatibility {
        self.config(subject, |config| config.compatibility_level).unwrap_or_default()
    }

    /// See [`Config::compatibility_group`].
    pub(super) fn compatibility_group(&self, subject: &str) -> Option<String> {
        self.config(subject, |config| config.compatibility_group.clone())
    }

    pub(super) fn normalizes(&self, subject: &str) -> bool {
        self.config(subject, |config| config.normalize).unwrap_or_default()
    }

    pub(super) fn mode_of(&self, subject: &str) -> Mode {
        let of_all = self.modes.get(subject::ALL).copied().unwrap_or_default();
        match of_all {
            Mode::ReadOnlyOverride => of_all,
            _ => self.modes.get(subject).copied().unwrap_or(of_all),
        }
    }
}
