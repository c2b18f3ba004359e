//! The merge of `_schemas` with the *local log*, which takes this cluster's changes once a mirror has made `_schemas` read-only.
//! The source's registry knows nothing of the local log, and each node reads the two topics in another interleaving.
//!
//! The state is defined as that of the whole local log, followed by `_schemas` with these rules:
//!
//! - A key that the local log has, even as a tombstone, keeps its local meaning. Compaction must keep those tombstones.
//! - A version of `_schemas` with such a key is *hidden*. Its id still resolves, because the source's producers may use it.
//! - The deletion of a whole subject affects only the versions of the log that has it.
//!
//! New local ids and version numbers begin far above those of the source. A reference names a subject and a number, so even the
//! numbers must mean the same on both sides:
//!
//! ```text
//! _schemas     orders-value   1 (id 7)   2 (id 9)                         3 (id 12)
//! local log    orders-value                         100001 (id 10000001)
//! merged       orders-value   1, 2, 3, 100001; the latest is 100001
//! ```

use super::{Registry, Version, Warning};
use crate::records::{self, Deletion, HighestId, Key, SchemaValue, SubjectVersion};
use crate::schema::SchemaId;
use crate::state::Definition;
use crate::subject;
use serde_json::Map;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

/// The least distance of a new local id from the highest id of the source.
const ID_GAP: i32 = 5_000_000;
/// The same for the version numbers of a subject.
const VERSION_GAP: i32 = 50_000;

/// The topic that has a record.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Log {
    /// `_schemas`.
    Main,
    /// The [local log](self).
    Local,
}

/// What a registry with a local log knows besides its subjects.
#[derive(Debug, Default)]
pub(crate) struct LocalLog {
    /// The keys of all its records.
    keys: BTreeSet<Key>,
    /// The versions of `_schemas` that have one of those keys.
    hidden: BTreeMap<SubjectVersion, Version>,
    /// The highest id in `_schemas`, by context.
    source_ids: BTreeMap<Arc<str>, i32>,
    /// The highest version number in `_schemas`, by subject.
    source_numbers: BTreeMap<Arc<str>, i32>,
    has_source_records: bool,
    /// True if an id was found with two definitions. The first one stays, so the order of records matters from then on.
    pub(super) has_conflict: bool,
    needs_replay: bool,
}

/// Returns the number after which local ones begin. It moves in steps, so that local numbers are mostly consecutive.
fn floor(of_source: Option<&i32>, gap: i32) -> i32 {
    (of_source.map_or(0, |highest| highest / gap) + 2).saturating_mul(gap)
}

fn raise(highest: &mut BTreeMap<Arc<str>, i32>, name: &str, number: i32) {
    let known = highest.entry(name.into()).or_default();
    *known = number.max(*known);
}

/// Returns the name under which a hidden version holds its schema. No record and no request can have a negative number.
fn as_hidden(of: &SubjectVersion) -> SubjectVersion {
    SubjectVersion { subject: Arc::clone(&of.subject), version: -of.version }
}

impl LocalLog {
    pub(crate) fn has(&self, key: &Key) -> bool {
        self.keys.contains(key)
    }

    fn note_source(&mut self, key: &Key, value: Option<&[u8]>) {
        self.has_source_records = true;
        let within = match key {
            Key::Schema(of) => {
                raise(&mut self.source_numbers, &of.subject, of.version);
                &of.subject
            }
            Key::HighestId(context) => context,
            _ => return,
        };
        if let Some(Ok(HighestId { id })) = value.map(serde_json::from_slice) {
            raise(&mut self.source_ids, subject::context_of(within), id.0);
        }
    }
}

impl Registry {
    /// Returns the same registry with a [local log](self), to which all its changes must be written. Call it before any record
    /// is applied, and apply the local log first.
    #[must_use]
    pub fn with_local_log(self) -> Self {
        Self { local: Some(LocalLog::default()), ..self }
    }

    /// Returns true if it [has a local log](Self::with_local_log).
    #[must_use]
    pub fn has_local_log(&self) -> bool {
        self.local.is_some()
    }

    /// Returns true if a local record may have had another effect before the records of `_schemas`. The caller must then read
    /// both topics again into a new registry.
    #[must_use]
    pub fn needs_replay(&self) -> bool {
        self.local.as_ref().is_some_and(|local| local.needs_replay)
    }

    /// Returns the id after which the next new one comes.
    pub(crate) fn id_before_next(&self, within: &str) -> SchemaId {
        let floor = |local: &LocalLog| floor(local.source_ids.get(subject::context_of(within)), ID_GAP);
        SchemaId(self.schemas.highest_id(within).0.max(self.local.as_ref().map_or(0, floor)))
    }

    /// Returns the number after which the next version of a subject comes.
    pub(crate) fn number_before_next(&self, subject: &str) -> i32 {
        let floor = |local: &LocalLog| floor(local.source_numbers.get(subject), VERSION_GAP);
        self.last_number(subject).max(self.local.as_ref().map_or(0, floor))
    }

    /// Returns true if the record of a version is in this log.
    pub(super) fn is_in(&self, log: Log, of: &SubjectVersion) -> bool {
        self.local.as_ref().is_none_or(|local| local.has(&Key::Schema(of.clone())) == (log == Log::Local))
    }

    /// Applies a record by the rules of the [module](self).
    pub(super) fn merge(
        &mut self,
        log: Log,
        key: &Key,
        value: Option<&[u8]>,
        timestamp_ms: Option<i64>,
    ) -> Result<Warning, String> {
        let Some(local) = &mut self.local else {
            assert_eq!(log, Log::Main, "the registry has no local log");
            return self.apply_value(log, key, value, timestamp_ms);
        };
        if log == Log::Local {
            return self.merge_local(key, value, timestamp_ms);
        }
        local.note_source(key, value);
        match (key, value) {
            (Key::Schema(of), _) if local.has(key) => {
                return self.set_hidden(of, value.map(records::parse_value).transpose()?);
            }
            (Key::Config(_) | Key::Mode(_) | Key::Context(_), _) if local.has(key) => return Ok(None),
            (Key::DeleteSubject(name), Some(value)) => {
                let Deletion { version: last, .. } = records::parse_value(value)?;
                let hidden = local.hidden.range_mut(SubjectVersion::all_of(name));
                hidden.filter(|(of, _)| of.version <= last).for_each(|(_, version)| version.is_deleted = true);
            }
            (Key::ClearSubject(scope), Some(_)) => {
                let is_within = |name: &str| name == &**scope || subject::context_of(name) == &**scope;
                let cleared = local.hidden.iter().filter(|(of, version)| version.is_deleted && is_within(&of.subject));
                for of in cleared.map(|(of, _)| of.clone()).collect::<Vec<_>>() {
                    self.set_hidden(&of, None)?;
                }
            }
            _ => {}
        }
        self.apply_value(log, key, value, timestamp_ms)
    }

    fn merge_local(&mut self, key: &Key, value: Option<&[u8]>, timestamp_ms: Option<i64>) -> Result<Warning, String> {
        let is_new = self.local_mut().keys.insert(key.clone());
        if let (true, Key::Schema(of)) = (is_new, key)
            && let Some(version) = self.version(of)
            && let Some(schema) = self.schemas.get(&of.subject, version.id)
        {
            let definition = Definition::clone(&schema.definition);
            self.schemas.add(as_hidden(of), version.id, definition, Map::new());
            self.local_mut().hidden.insert(of.clone(), version);
            self.remove_version(of);
        }
        let applied = self.apply_value(Log::Local, key, value, timestamp_ms);
        let local = self.local_mut();
        // A version of `_schemas` creates its context again.
        let ends_context = matches!((key, value), (Key::Context(_), None));
        local.needs_replay |= local.has_source_records && (local.has_conflict || ends_context);
        applied
    }

    /// Sets or removes a hidden version.
    fn set_hidden(&mut self, of: &SubjectVersion, value: Option<SchemaValue>) -> Result<Warning, String> {
        let holder = as_hidden(of);
        if let Some(previous) = self.local_mut().hidden.remove(of) {
            self.schemas.remove(&holder, previous.id);
        }
        let Some(value) = value else { return Ok(None) };
        let SchemaValue { id, schema_type, references, metadata, rule_set, schema, deleted, unknown, .. } = value;
        let definition = Definition::new(schema_type, schema.into(), references, metadata, rule_set);
        let warning = self.check_id(&holder, id, &definition)?;
        self.schemas.add(holder, id, definition, unknown);
        self.local_mut().hidden.insert(of.clone(), Version { id, is_deleted: deleted, timestamp_ms: None });
        self.add_context(subject::context_of(&of.subject));
        let is_other = self.version(of).is_some_and(|local| local.id != id);
        let other = || format!("{of} has another schema in this cluster, so this one is found only by its id {}", id.0);
        Ok(warning.or_else(|| is_other.then(other)))
    }

    fn local_mut(&mut self) -> &mut LocalLog {
        self.local.as_mut().expect("only a registry with a local log merges")
    }
}
