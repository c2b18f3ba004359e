//! Which schemas belong to a topic: those of the subjects `TOPIC-key` and `TOPIC-value` in any context, and of the subjects that
//! these are aliases for. Deserializers look in the same places.

use super::{Registry, SchemaKey, Which};
use crate::schema::SchemaId;
use crate::subject;
use crate::wire::{Identifier, topic_of};
use coreline_formats::log::schema_ids::{Allowed, SchemaIds};
use std::sync::Arc;

impl Registry {
    /// Updates the indexes after a record about a subject.
    pub(super) fn note_change(&mut self, name: &Arc<str>) {
        let (context, unqualified) = subject::split(name);
        if context != subject::DEFAULT {
            let entry = (Arc::from(unqualified), Arc::clone(name));
            if self.subjects.contains_key(name) || self.settings.alias_target(name).is_some() {
                self.in_contexts.insert(entry);
            } else {
                self.in_contexts.remove(&entry);
            }
        }
        let names = self.settings.aliases_of(name).chain([name]).map(|name| subject::split(name).1);
        self.changed.extend(names.filter(|name| topic_of(name).is_some()).map(Arc::from));
    }

    /// Returns a subject, and, unless it names a context, the subjects with its name in other contexts.
    pub(crate) fn namesakes<'a>(&'a self, name: &'a str) -> impl Iterator<Item = &'a str> {
        let from = self.in_contexts.range((Arc::from(name), Arc::from(""))..);
        let others = from.take_while(move |(unqualified, _)| **unqualified == *name);
        std::iter::once(name).chain(others.map(|(_, qualified)| &**qualified))
    }

    /// Returns the subjects in which a name may have schemas.
    pub(crate) fn meanings(&self, name: &str) -> Vec<String> {
        let both = |name: &str| self.settings.alias_target(name).into_iter().chain([name.to_owned()]);
        self.namesakes(name).flat_map(both).collect()
    }

    /// Returns the subject that a client means by `name` when it asks for a schema id: the first that has the id.
    pub(crate) fn subject_with(&self, name: &str, id: SchemaId) -> Option<String> {
        let has_id = |name: &String| self.schemas.get(name, id).is_some_and(|schema| schema.version_in(name).is_some());
        self.meanings(name).into_iter().find(has_id)
    }

    /// Returns the schemas that a record may mean, which are several only for a GUID. An id is that of the context in which a
    /// subject of the record's `topic` has it, and otherwise that of the default context.
    pub fn identified(&self, schema: Identifier, topic: Option<&str>) -> Vec<SchemaKey> {
        let id = match schema {
            Identifier::Guid(guid) => return self.schemas.with_guid(guid).cloned().collect(),
            Identifier::Id(id) => SchemaId(id),
        };
        let names = topic.into_iter().flat_map(|topic| [format!("{topic}-value"), format!("{topic}-key")]);
        let within = names.filter_map(|name| self.subject_with(&name, id)).next().unwrap_or_default();
        self.schemas.get(&within, id).map(|_| SchemaKey::new(&within, id)).into_iter().collect()
    }

    fn set_ids(&self, ids: &mut SchemaIds, name: &str) {
        let Some((topic, is_key)) = topic_of(name) else { return };
        let subjects = self.meanings(name);
        let schemas = subjects.iter().flat_map(|subject| {
            let versions = self.versions(subject, Which::Active);
            versions.filter_map(|(_, version)| Some((version.id.0, self.schemas.get(subject, version.id)?.guid)))
        });
        ids.set(topic, is_key, schemas.collect::<Allowed>());
    }

    /// Returns the ids that records of each topic may have, for topics that refuse others. This visits all subjects.
    pub fn ids(&self) -> SchemaIds {
        let mut ids = SchemaIds::default();
        for name in self.subjects.keys().chain(self.settings.aliases().map(|(_, alias)| alias)) {
            self.set_ids(&mut ids, subject::split(name).1);
        }
        ids
    }

    /// Brings `ids` from the state of the previous call, or from nothing, to that of [`Self::ids`]. It visits only the subjects
    /// that have changed, and returns false if there are none.
    pub fn update_ids(&mut self, ids: &mut SchemaIds) -> bool {
        let changed = std::mem::take(&mut self.changed);
        changed.iter().for_each(|name| self.set_ids(ids, name));
        !changed.is_empty()
    }
}
