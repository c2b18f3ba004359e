//! The merge of `_schemas` with [local logs](coreline_formats::log::local_schema_logs): that of this cluster, which takes all its
//! changes, and copies of those of other clusters. Each node reads them in another interleaving.
//!
//! The state is defined as that of each whole log in the order of [`Log`], with these rules:
//!
//! - A key that an earlier log has, even as a tombstone, keeps that meaning. Compaction must keep those tombstones.
//! - A version of a later log with such a key is *hidden*. Its id still resolves, because other clusters may use it.
//! - The deletion of a whole subject affects only the versions of the log that has it.
//! - Only this cluster's log ends an id, because records here may have it. A version that another log deletes permanently
//!   counts as soft deleted, and the id of one that it replaces still resolves. Such an id is *retired*: it gives way if it is
//!   assigned again.
//!
//! New ids and version numbers come from this cluster's range. A reference names a subject and a number, so even the numbers must
//! mean the same everywhere. A new version must also be the latest, so each range has a block of numbers in each round:
//!
//! ```text
//! _schemas    orders-value   1 (id 7)
//! range 417   orders-value              417,001 (id 417,000,001)
//! range 230   orders-value                                         2,230,001 (id 230,000,001)
//! ```

use super::{Registry, Warning};
use crate::records::{self, HighestId, Key, SchemaValue, SubjectVersion};
use crate::schema::SchemaId;
use crate::state::Definition;
use crate::subject;
use coreline_formats::log::local_schema_logs::RANGES;
use serde_json::Map;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

/// The ids of one range.
const IDS: i32 = 1_000_000;
/// The version numbers of one range in one round.
const BLOCK: i32 = 1000;
const ROUND: i32 = RANGES.end * BLOCK;
/// The least distance of a new id or version number from the highest one of `_schemas`, whose registry continues there.
const GAP: i32 = 50_000;
const _: () = assert!(RANGES.end.checked_mul(IDS).is_some() && RANGES.start * BLOCK > GAP);

/// The topic that has a record. A lower one overrides a higher one.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Log {
    /// The [local log](self) of this cluster.
    Local,
    /// That of another cluster, with its rank among those.
    Foreign(usize),
    /// `_schemas`.
    Main,
}

/// What a registry with local logs knows besides its subjects.
#[derive(Debug, Default)]
pub(crate) struct LocalLogs {
    /// The range of this cluster.
    range: i32,
    /// The keys of all local logs, each with the first log that has it.
    keys: BTreeMap<Key, Log>,
    /// The ids of the hidden versions.
    hidden: BTreeMap<(Log, SubjectVersion), SchemaId>,
    /// The versions that another cluster has deleted permanently.
    purged: BTreeSet<SubjectVersion>,
    /// The versions that are skipped because their id belongs to another schema, with the reason.
    clashes: BTreeMap<(Log, SubjectVersion), String>,
    /// The highest id of this cluster's range, by context.
    range_ids: BTreeMap<Arc<str>, i32>,
    /// The highest id in `_schemas`, by context.
    source_ids: BTreeMap<Arc<str>, i32>,
    /// The highest version number in `_schemas`, by subject.
    source_numbers: BTreeMap<Arc<str>, i32>,
    /// The last log of which a record was applied.
    last: Option<Log>,
    /// True if an id was found with two definitions, so that the order of records matters from then on.
    has_conflict: bool,
    needs_replay: bool,
}

fn raise(highest: &mut BTreeMap<Arc<str>, i32>, name: &str, number: i32) {
    let known = highest.entry(name.into()).or_default();
    *known = number.max(*known);
}

/// Returns the name under which a hidden version holds its schema. No record and no request can have a number below 1.
fn as_hidden(of: &SubjectVersion) -> SubjectVersion {
    SubjectVersion { subject: Arc::clone(&of.subject), version: -of.version }
}

/// Returns the name under which a subject holds its retired ids.
fn as_retired(of: &SubjectVersion) -> SubjectVersion {
    SubjectVersion { subject: Arc::clone(&of.subject), version: 0 }
}

impl LocalLogs {
    fn log_of(&self, key: &Key) -> Log {
        self.keys.get(key).copied().unwrap_or(Log::Main)
    }

    /// Returns true if this cluster's log has a key.
    pub(crate) fn has(&self, key: &Key) -> bool {
        self.log_of(key) == Log::Local
    }

    fn note_numbers(&mut self, log: Log, key: &Key, value: Option<&[u8]>) {
        let within = match key {
            Key::Schema(of) => {
                if log == Log::Main {
                    raise(&mut self.source_numbers, &of.subject, of.version);
                }
                &of.subject
            }
            Key::HighestId(context) => context,
            _ => return,
        };
        if let Some(Ok(HighestId { id: SchemaId(id) })) = value.map(serde_json::from_slice) {
            if log == Log::Main {
                raise(&mut self.source_ids, subject::context_of(within), id);
            }
            if id / IDS == self.range {
                raise(&mut self.range_ids, subject::context_of(within), id);
            }
        }
    }

    pub(super) fn note_conflict(&mut self, log: Log, of: &SubjectVersion, clash: Option<&String>) {
        self.has_conflict = true;
        self.clashes.extend(clash.map(|why| ((log, of.clone()), format!("{of} is skipped, because {why}"))));
    }
}

impl Registry {
    /// Returns the same registry with [local logs](self). All its changes must be written to that of this cluster, which has this
    /// range. Call it before any record is applied, and apply the logs in their order.
    ///
    /// # Panics
    /// There is no such range.
    #[must_use]
    pub fn with_local_log(self, range: i32) -> Self {
        assert!(RANGES.contains(&range), "no local log has the range {range}");
        Self { local: Some(LocalLogs { range, ..LocalLogs::default() }), ..self }
    }

    /// Returns true if it [has a local log](Self::with_local_log).
    #[must_use]
    pub fn has_local_log(&self) -> bool {
        self.local.is_some()
    }

    /// Returns true if a record may have had another effect before those of later logs. The caller must then read all topics
    /// again into a new registry.
    #[must_use]
    pub fn needs_replay(&self) -> bool {
        self.local.as_ref().is_some_and(|local| local.needs_replay)
    }

    /// Describes a version whose id has another schema in another log, if there is one.
    #[must_use]
    pub fn clash(&self) -> Option<&str> {
        self.local.as_ref()?.clashes.values().next().map(String::as_str)
    }

    /// Returns the highest id that this registry may have assigned.
    pub(crate) fn highest_own_id(&self, within: &str) -> SchemaId {
        let Some(local) = &self.local else { return self.schemas.highest_id(within) };
        SchemaId(local.range_ids.get(subject::context_of(within)).copied().unwrap_or(local.range * IDS))
    }

    /// Returns the id of the next new schema; `None` if all are used.
    pub(crate) fn next_id(&self, within: &str) -> Option<SchemaId> {
        let SchemaId(highest) = self.highest_own_id(within);
        let Some(local) = &self.local else { return highest.checked_add(1).map(SchemaId) };
        // After an import of this cluster's schemas, the source continues in this range. Steps keep most ids consecutive.
        let source = local.source_ids.get(subject::context_of(within)).filter(|id| **id / IDS == local.range);
        let next = highest.max(source.map_or(0, |id| (id / GAP + 2) * GAP)) + 1;
        (next / IDS == local.range).then_some(SchemaId(next))
    }

    /// Returns the number after which the next version of a subject comes.
    pub(crate) fn number_before_next(&self, subject: &str) -> i32 {
        let last = self.last_number(subject);
        let Some(local) = &self.local else { return last };
        let source = local.source_numbers.get(subject).copied().unwrap_or(0);
        let mut blocks = (local.range * BLOCK..i32::MAX - BLOCK).step_by(ROUND as usize);
        blocks.find(|start| last < start + BLOCK - 1 && source <= start - GAP).map_or(i32::MAX, |start| start.max(last))
    }

    /// Returns true if the record of a version is in this log.
    pub(super) fn is_in(&self, log: Log, of: &SubjectVersion) -> bool {
        self.local.as_ref().is_none_or(|local| local.log_of(&Key::Schema(of.clone())) == log)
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
        local.note_numbers(log, key, value);
        local.last = local.last.max(Some(log));
        let before = local.log_of(key);
        if log < before {
            local.keys.insert(key.clone(), log);
        }
        if let Key::Schema(of) = key {
            local.clashes.remove(&(log, of.clone()));
            if log < before {
                self.hide(before, of);
            }
        }
        let applied = match key {
            Key::Schema(of) if log > before => {
                value.map(records::parse_value).transpose().and_then(|value| self.set_hidden(log, of, value))
            }
            Key::Config(_) | Key::Mode(_) | Key::Context(_) if log > before => Ok(None),
            _ => self.apply_value(log, key, value, timestamp_ms),
        };
        let local = self.local_mut();
        // A version of a later log creates its context again.
        let ends_context = matches!((key, value), (Key::Context(_), None));
        local.needs_replay |= local.last > Some(log) && (local.has_conflict || ends_context);
        applied
    }

    /// Applies the permanent deletion of a version.
    pub(super) fn end_version(&mut self, log: Log, of: &SubjectVersion) {
        let Some(local) = self.local.as_mut().filter(|_| log != Log::Local) else { return self.remove_version(of) };
        if let Some(version) = self.subjects.get_mut(&of.subject).and_then(|versions| versions.get_mut(&of.version)) {
            version.is_deleted = true;
            local.purged.insert(of.clone());
        }
    }

    /// Prepares for a record that gives a version this id.
    pub(super) fn before_replacing(&mut self, log: Log, of: &SubjectVersion, id: SchemaId) {
        let Some(local) = self.local.as_mut().filter(|_| log != Log::Local) else { return };
        local.purged.remove(of);
        if let Some(previous) = self.version(of).filter(|previous| previous.id != id) {
            self.hold(as_retired(of), previous.id);
        }
    }

    /// Forgets a retired id that is assigned to another schema.
    pub(super) fn make_way(&mut self, within: &str, id: SchemaId, definition: &Definition) {
        let (Some(local), Some(known)) = (&mut self.local, self.schemas.get(within, id)) else { return };
        let is_retired = known.versions.iter().all(|of| of.version == 0 || local.purged.contains(of));
        if !is_retired || *known.definition == *definition {
            return;
        }
        local.has_conflict = true;
        for holder in known.versions.clone() {
            self.local_mut().purged.remove(&holder);
            self.remove_version(&holder);
            self.schemas.remove(&holder, id);
        }
    }

    /// Keeps a known schema from being forgotten.
    fn hold(&mut self, holder: SubjectVersion, id: SchemaId) {
        if let Some(schema) = self.schemas.get(&holder.subject, id) {
            let definition = Definition::clone(&schema.definition);
            self.schemas.add(holder, id, definition, Map::new());
        }
    }

    /// Hides the version that a log has, if there is one.
    fn hide(&mut self, log: Log, of: &SubjectVersion) {
        let Some(version) = self.version(of) else { return };
        if self.local_mut().purged.remove(of) {
            self.hold(as_retired(of), version.id);
        } else {
            self.hold(as_hidden(of), version.id);
            self.local_mut().hidden.insert((log, of.clone()), version.id);
        }
        self.remove_version(of);
    }

    /// Sets or ends a hidden version.
    fn set_hidden(&mut self, log: Log, of: &SubjectVersion, value: Option<SchemaValue>) -> Result<Warning, String> {
        if let Some(previous) = self.local_mut().hidden.remove(&(log, of.clone())) {
            if value.as_ref().is_none_or(|value| value.id != previous) {
                self.hold(as_retired(of), previous);
            }
            self.schemas.remove(&as_hidden(of), previous);
        }
        let Some(value) = value else { return Ok(None) };
        let SchemaValue { id, schema_type, references, metadata, rule_set, schema, unknown, .. } = value;
        let definition = Definition::new(schema_type, schema.into(), references, metadata, rule_set);
        let warning = self.check_id(log, (of, &as_hidden(of)), id, &definition)?;
        self.schemas.add(as_hidden(of), id, definition, unknown);
        self.local_mut().hidden.insert((log, of.clone()), id);
        self.add_context(subject::context_of(&of.subject));
        let is_other = self.version(of).is_some_and(|local| local.id != id);
        let other = || format!("{of} has another schema in this cluster, so this one is found only by its id {}", id.0);
        Ok(warning.or_else(|| is_other.then(other)))
    }

    fn local_mut(&mut self) -> &mut LocalLogs {
        self.local.as_mut().expect("only a registry with a local log merges")
    }
}
