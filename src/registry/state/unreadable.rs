//! The records that cannot be decoded. All replicas have them, so no repair helps. Each fails its subject until a later record
//! replaces it, or an operator discards it. One about a context fails the changes in that context.
//!
//! Other registries have given one id to two schemas. The second one is reported and discarded in the same way, but it is known
//! to be a version that cannot be served, so the rest of its subject goes on.

use super::{Log, Registry};
use crate::records::{HighestId, Key, SchemaValue, parse_value, shown};
use crate::schema::{RestError, SchemaId};
use crate::subject;
use coreline_formats::Error;
use coreline_formats::log::schema_ids::RegistryTrouble;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

/// See the [module](self).
#[derive(Debug, Default)]
pub(crate) struct Unreadable {
    /// By subject or context, and key. No entry is empty.
    records: BTreeMap<Arc<str>, BTreeMap<Key, Fault>>,
    /// The keys that cannot be read themselves, with what is wrong.
    keys: BTreeMap<Vec<u8>, String>,
    /// Those that this cluster's local log has deleted. Other logs may be read later, and cannot be changed.
    discarded: BTreeSet<Vec<u8>>,
}

#[derive(Debug)]
struct Fault {
    why: String,
    /// The schema id, if that can be read.
    id: Option<SchemaId>,
    /// True if nothing is wrong but that the id belongs to another schema.
    is_clash: bool,
}

fn id_in(value: &[u8]) -> Option<SchemaId> {
    // This builds no tree, so it needs no limit.
    serde_json::from_slice(value).ok().map(|HighestId { id }| id)
}

fn refusal(scope: &str, why: &str) -> RestError {
    let name = if subject::is_context(scope) { String::new() } else { format!(" {}", shown(scope)) };
    let next_step = format!("replace it, or run `coreline schema discard{name}`");
    RestError::new(50001, format!("a stored record cannot be decoded ({why}): {next_step}"))
}

impl Unreadable {
    /// Notes the record that decides about a key, with what is wrong with it.
    pub(super) fn note(&mut self, key: &Key, value: Option<&[u8]>, why: Option<&Error>) {
        let scope = match key {
            Key::HighestId(context) => context,
            key => key.subject().map_or(subject::DEFAULT, |subject| subject),
        };
        if let Some(why) = why {
            let schema = value.filter(|_| matches!(key, Key::Schema(_)));
            let is_clash = schema.is_some_and(|value| parse_value::<SchemaValue>(value).is_ok_and(|it| it.id.0 >= 0));
            let fault = Fault { why: why.to_string(), id: schema.and_then(id_in), is_clash };
            self.records.entry(scope.into()).or_default().insert(key.clone(), fault);
        } else if let Some(records) = self.records.get_mut(scope) {
            records.remove(key);
            if records.is_empty() {
                self.records.remove(scope);
            }
        }
    }

    /// Fails if a subject or a context has such a record.
    pub(crate) fn check(&self, scope: &str) -> Result<(), RestError> {
        let first = self.records.get(scope).and_then(|records| records.values().find(|fault| !fault.is_clash));
        first.map_or(Ok(()), |fault| Err(refusal(scope, &fault.why)))
    }

    /// Fails if such a record has this schema id.
    pub(crate) fn check_id(&self, within: &str, id: SchemaId) -> Result<(), RestError> {
        let in_context =
            self.records.iter().filter(|(scope, _)| subject::context_of(scope) == subject::context_of(within));
        let mut all = in_context.flat_map(|(scope, records)| records.values().map(move |record| (scope, record)));
        let found = all.find(|(_, fault)| fault.id == Some(id) && !fault.is_clash);
        found.map_or(Ok(()), |(scope, fault)| Err(refusal(scope, &fault.why)))
    }

    /// Returns the records of a subject, or those of all contexts, each with its subject or context and what is wrong.
    pub(crate) fn of<'a>(&'a self, name: Option<&'a str>) -> impl Iterator<Item = (&'a str, &'a Key, &'a str)> {
        let is_wanted = move |scope: &str| name.map_or_else(|| subject::is_context(scope), |name| name == scope);
        let scopes = self.records.iter().filter(move |(scope, _)| is_wanted(scope));
        scopes.flat_map(|(scope, records)| records.iter().map(move |(key, fault)| (&**scope, key, fault.why.as_str())))
    }

    /// Returns the keys that cannot be read, with what is wrong.
    pub(crate) const fn keys(&self) -> &BTreeMap<Vec<u8>, String> {
        &self.keys
    }
}

impl Registry {
    /// Notes a record whose key cannot be read. It fails no subject, because nobody knows which.
    pub(super) fn note_unreadable_key(&mut self, log: Log, key: &[u8], value: Option<&[u8]>, why: &str) {
        let Unreadable { keys, discarded, .. } = &mut self.unreadable;
        match value {
            Some(value) => {
                if !discarded.contains(key) {
                    keys.insert(key.to_vec(), why.to_owned());
                }
                if let Some(id) = id_in(value) {
                    self.schemas.raise_highest_id(subject::DEFAULT, id);
                }
            }
            None => {
                keys.remove(key);
                discarded.extend((log == Log::Local).then(|| key.to_vec()));
            }
        }
    }

    /// Notes an intact batch whose records cannot be read. It stands for a record whose key cannot be read, so a tombstone of that
    /// key discards it. Compaction cannot pass the batch, so that tombstone stays as long.
    pub fn note_unreadable_batch(&mut self, (log, offset): (Log, i64), topic: &str, why: &str) {
        let key = format!("the batch at offset {offset} of {topic}");
        self.note_unreadable_key(log, key.as_bytes(), Some(&[]), &format!("{key}: {why}"));
    }

    /// Keeps the id in an unreadable value from being given to another schema: topics may have records with it. If even the id
    /// cannot be read, it is at most the next one.
    pub(super) fn reserve_id(&mut self, log: Log, within: &str, value: &[u8]) {
        match id_in(value) {
            Some(id) => self.schemas.raise_highest_id(within, id),
            None if self.has_local_log() == (log == Log::Local) => self.skip_ids_in(within, 1),
            None => {}
        }
    }

    /// Describes what an operator must mend: an id that means two schemas, or a record that cannot be decoded.
    pub fn trouble(&self) -> Option<RegistryTrouble> {
        self.conflict().or_else(|| {
            let Unreadable { records, keys, .. } = &self.unreadable;
            let all = records.iter().flat_map(|(scope, records)| records.values().map(move |it| (&**scope, it)));
            let (scope, why) = match all.min_by_key(|(_, fault)| fault.is_clash) {
                Some((scope, Fault { why, is_clash: true, .. })) => {
                    let cause = format!("a version of subject {} is not served ({why})", shown(scope));
                    let next_step =
                        "register its schema again if you need it, and run `coreline schema discard SUBJECT`";
                    return Some(RegistryTrouble { cause, next_step, needs_operator: true });
                }
                Some((scope, fault)) => (scope, &fault.why),
                None => (subject::DEFAULT, keys.values().next()?),
            };
            let (whose, next_step) = if subject::is_context(scope) {
                ("no subject".to_owned(), "run `coreline schema discard`")
            } else {
                (
                    format!("subject {}", shown(scope)),
                    "its requests fail until you run `coreline schema discard SUBJECT`",
                )
            };
            let cause = format!("a record of {whose} cannot be decoded ({why})");
            Some(RegistryTrouble { cause, next_step, needs_operator: true })
        })
    }
}
