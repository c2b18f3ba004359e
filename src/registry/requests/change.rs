//! The records that a request leads to.

use super::{Decided, Decision};
use crate::records::{self, ContextValue, HighestId, Key, Release, SubjectVersion, TopicRecord};
use crate::rest::RestAnswer;
use crate::schema::SchemaId;
use crate::state::{Definition, Registry};
use crate::subject;
use serde::Serialize;
use serde_json::Value;
use std::collections::BTreeSet;
use std::sync::Arc;

/// See the [module](self).
pub(super) struct Change<'a> {
    registry: &'a Registry,
    records: Vec<TopicRecord>,
    /// The context whose highest id could be forgotten.
    keeps_highest_id: Option<Arc<str>>,
    /// The keys that the change copies from other logs to the local one.
    copied: BTreeSet<Key>,
    /// True if the keys become this cluster's own.
    is_promotion: bool,
    /// The lowest turn of the next records.
    pub(super) floor: u32,
}

impl<'a> Change<'a> {
    pub(super) fn new(registry: &'a Registry) -> Self {
        Self {
            registry,
            records: Vec::new(),
            keeps_highest_id: None,
            copied: BTreeSet::new(),
            is_promotion: false,
            floor: 0,
        }
    }

    /// Begins a change whose records override those of all other clusters.
    pub(super) fn of_promotion(registry: &'a Registry) -> Self {
        Self { is_promotion: true, ..Self::new(registry) }
    }

    fn bytes_of(&self, key: &Key) -> Vec<u8> {
        let turn = self.registry.local.as_ref().map_or(0, |local| local.next_turn(key, self.is_promotion));
        key.in_turn(turn.max(self.floor))
    }

    /// Writes a value, and returns its length.
    pub(super) fn put(&mut self, key: &Key, value: &impl Serialize) -> usize {
        let record = TopicRecord { key: self.bytes_of(key), ..records::record(key, value) };
        let length = record.value.as_ref().map_or(0, Vec::len);
        self.records.push(record);
        length
    }

    /// Lets a subject follow the other logs again.
    pub(super) fn release(&mut self, subject: &str, release: &Release) {
        self.records.push(records::record(&Key::Release(subject.into()), release));
    }

    /// Writes a version of a subject, and returns the length of the value.
    pub(super) fn put_version(
        &mut self,
        of: &SubjectVersion,
        id: SchemaId,
        definition: &Definition,
        is_deleted: bool,
    ) -> usize {
        // The source deletes a context when it has no subjects there.
        let context = subject::context_of(&of.subject);
        if self.registry.contexts.contains(context) && self.needs_copy(Key::Context(context.into())) {
            self.put(&Key::Context(context.into()), &ContextValue::new(context));
        }
        let value = self.registry.schemas.value_of(of, id, definition, is_deleted);
        self.put(&Key::Schema(of.clone()), &value)
    }

    /// Returns true once for a key that the registry's local log does not have. A promotion copies every key.
    pub(super) fn needs_copy(&mut self, key: Key) -> bool {
        self.registry.local.as_ref().is_some_and(|local| self.is_promotion || !local.has(&key))
            && self.copied.insert(key)
    }

    /// Copies the versions that a new schema refers to, directly or not, to the local log. Other clusters do not
    /// know that they are in use, and would allow their deletion.
    pub(super) fn keep_references(&mut self, within: &str, definition: &Definition) {
        let registry = self.registry;
        if !registry.has_local_log() {
            return;
        }
        let (mut holders, mut seen) = (vec![(within.to_owned(), definition)], BTreeSet::new());
        while let Some((within, holder)) = holders.pop() {
            for reference in &holder.references {
                let name = subject::qualify(&within, &reference.subject);
                let Some((number, version)) = registry.referenced(&within, reference) else { continue };
                let Some(schema) = registry.schemas.get(&name, version.id) else { continue };
                let of = SubjectVersion::new(&name, number);
                if self.needs_copy(Key::Schema(of.clone())) {
                    self.put_version(&of, version.id, &schema.definition, version.is_deleted);
                }
                if seen.insert(of) {
                    holders.push((name, &schema.definition));
                }
            }
        }
    }

    /// Copies a setting to the local log, or that there is none.
    pub(super) fn keep_setting(&mut self, key: &Key, value: Option<&impl Serialize>) {
        match (self.needs_copy(key.clone()), value) {
            (true, Some(value)) => drop(self.put(key, value)),
            (true, None) => self.remove(key),
            (false, _) => {}
        }
    }

    /// Deletes what has a key, in all forms that the key has in the topic.
    pub(super) fn remove(&mut self, key: &Key) {
        let others = self.registry.other_keys.get(key).into_iter().flatten().cloned();
        let keys = others.chain([self.bytes_of(key)]);
        self.records.extend(keys.map(|key| TopicRecord { key, value: None }));
    }

    /// Deletes what has a key that cannot be read.
    pub(super) fn remove_bytes(&mut self, key: Vec<u8>) {
        self.records.push(TopicRecord { key, value: None });
    }

    /// Deletes a version of a subject for ever.
    pub(super) fn remove_version(&mut self, of: &SubjectVersion) {
        let highest = self.registry.schemas.highest_id(&of.subject);
        // With a local log, the highest id of all may be that of another cluster.
        if self.registry.has_local_log() || self.registry.version(of).is_some_and(|version| version.id == highest) {
            self.keeps_highest_id = Some(subject::context_of(&of.subject).into());
        }
        self.remove(&Key::Schema(of.clone()));
    }

    /// Answers once everything is written.
    pub(super) fn answer(self, body: impl Into<Value>) -> Decided {
        self.finish(RestAnswer::ok(body.into()))
    }

    /// Answers with the status 204 once everything is written.
    pub(super) fn answer_without_content(self) -> Decided {
        self.finish(RestAnswer { status: 204, body: Value::Null })
    }

    fn finish(mut self, answer: RestAnswer) -> Decided {
        if let Some(context) = self.keeps_highest_id {
            let id = self.registry.highest_own_id(&context);
            self.records.insert(0, records::record(&Key::HighestId(context), &HighestId { id }));
        }
        let history = self.registry.local.as_ref().and_then(|local| local.unrecorded_history());
        if let Some(shared) = history.filter(|_| self.is_promotion || !self.records.is_empty()) {
            self.records.insert(0, records::record(&Key::SharedFrom, &shared));
        }
        Ok(if self.records.is_empty() {
            Decision::Answer(answer)
        } else {
            Decision::Write { records: self.records, answer }
        })
    }
}
