//! The merge of `_schemas` with [local logs](coreline_formats::log::local_schema_logs): that of this cluster, which takes all its
//! changes, and copies of those of other clusters. Each node reads them in another interleaving.
//!
//! The state is defined as that of each whole log in the order of [`Log`], with these rules:
//!
//! - The records of one log with one *turn* in their keys form a [`Layer`]. A key has the meaning that its first layer gives
//!   it, even by a tombstone. Compaction must keep those tombstones.
//! - A version of a later layer with such a key is *hidden*. Its id still resolves, because other clusters may use it.
//! - A promotion writes the keys of its subjects in a higher, odd turn, so the cluster that was promoted last decides everywhere.
//!   A change of another cluster's key takes a higher turn too, unless that is odd: then it counts only where it was made.
//! - A [`Release`] ends what its log has about a subject, which then follows the other logs again.
//! - The deletion of a whole subject affects only the versions of the log that has it.
//! - Only this cluster's log ends an id, because records here may have it. A version that another log deletes permanently
//!   counts as soft deleted, and the id of one that it replaces still resolves. Such an id is *retired*, and clashes if it is
//!   assigned again.
//! - That holds from the offset of `_schemas` that the first change of a local log records. The records before it are *history*:
//!   no other cluster used their ids, so a deletion among them ends an id as it does at the source.
//! - A reference names a version, and cannot reach a hidden one. If a version in use needs that, it is a conflict.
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
use crate::records::{self, HighestId, Key, Release, SchemaValue, SharedFrom, SubjectVersion};
use crate::schema::SchemaId;
use crate::state::Definition;
use crate::subject;
use coreline_formats::Error;
use coreline_formats::ids::{LEADER_EPOCHS_OF_LOST_SCHEMAS, LEADER_EPOCHS_OF_RESTORE};
use coreline_formats::log::local_schema_logs::RANGES;
use coreline_formats::log::schema_ids::RegistryTrouble;
use serde_json::Map;
use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

/// The ids of one range.
const IDS: i32 = 1_000_000;
/// The version numbers of one range in one round.
const BLOCK: i32 = 1000;
const ROUND: i32 = RANGES.end * BLOCK;
/// The least distance of a new id or version number from the highest one of `_schemas`, whose registry continues there.
const GAP: i32 = 50_000;
/// The ids that are left unused after each restore.
const SKIPPED_BY_RESTORE: i32 = 10_000;
/// The ids that are left unused after each unclean election.
const SKIPPED_BY_ELECTION: i32 = 1000;
const _: () = assert!(RANGES.end.checked_mul(IDS).is_some() && RANGES.start * BLOCK > GAP);

/// The topic that has a record. A lower one overrides a higher one.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Log {
    /// The local log of this cluster.
    Local,
    /// That of another cluster, with its rank among those.
    Foreign(usize),
    /// `_schemas`.
    Main,
}

/// The records of a log in one turn. A lower layer, which has a higher turn, overrides a higher one.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Layer {
    turn: Reverse<u32>,
    pub(super) log: Log,
}

impl Layer {
    pub(super) fn new(log: Log, turn: u32) -> Self {
        Self { turn: Reverse(turn), log }
    }
}

/// What a registry with local logs knows besides its subjects.
#[derive(Debug, Default)]
pub(crate) struct LocalLogs {
    /// The range of this cluster.
    range: i32,
    /// The keys of all local logs, each with the first layer that has it.
    keys: BTreeMap<Key, Layer>,
    /// The lowest turn that counts in this cluster's log, by released subject.
    floors: BTreeMap<Arc<str>, u32>,
    /// The subjects that another cluster has released. The order of their records matters.
    released_elsewhere: BTreeSet<Arc<str>>,
    /// The ids of the hidden versions.
    hidden: BTreeMap<SubjectVersion, BTreeMap<Layer, SchemaId>>,
    /// Includes each version that hides one with another id, so that the search for conflicts need not visit all that have moved.
    contested: BTreeSet<SubjectVersion>,
    /// The versions that another cluster has deleted permanently.
    purged: BTreeSet<SubjectVersion>,
    /// The versions that are skipped because their id belongs to another schema, with the reason.
    clashes: BTreeMap<(Layer, SubjectVersion), String>,
    /// The highest id of this cluster's range, by context.
    range_ids: BTreeMap<Arc<str>, i32>,
    /// The highest id in `_schemas`, by context.
    source_ids: BTreeMap<Arc<str>, i32>,
    /// The highest version number in `_schemas`, by subject.
    source_numbers: BTreeMap<Arc<str>, i32>,
    /// The offset after the record of `_schemas` that is being applied, or was applied last.
    pub(crate) source_next: i64,
    /// The offset of `_schemas` at which its history ends; `None` while no local log has a change.
    shared_from: Option<i64>,
    /// The last log of which a record was applied.
    last: Option<Log>,
    /// True if an id was found with two definitions outside the history, so that the order of records matters from then on.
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
    fn layer_of(&self, key: &Key) -> Layer {
        self.keys.get(key).copied().unwrap_or(Layer::new(Log::Main, 0))
    }

    fn log_of(&self, key: &Key) -> Log {
        self.layer_of(key).log
    }

    /// Returns true if a layer gives a key its meaning.
    pub(super) fn decides(&self, layer: Layer, key: &Key) -> bool {
        self.layer_of(key) == layer
    }

    /// Returns true if a layer's version is skipped, because its id belongs to another schema.
    pub(super) fn has_clash(&self, layer: Layer, key: &Key) -> bool {
        matches!(key, Key::Schema(of) if self.clashes.contains_key(&(layer, of.clone())))
    }

    /// Returns true if the record that is being applied is part of the history.
    fn is_history(&self, log: Log) -> bool {
        log == Log::Main && self.shared_from.is_none_or(|from| self.source_next <= from)
    }

    /// Returns true if the record that is being applied may end an id.
    fn ends_ids(&self, log: Log) -> bool {
        log == Log::Local || self.is_history(log)
    }

    /// Returns where the history ends, if this cluster's log does not say so yet.
    pub(crate) fn unrecorded_history(&self) -> Option<SharedFrom> {
        (!self.has(&Key::SharedFrom)).then(|| SharedFrom { offset: self.shared_from.unwrap_or(self.source_next) })
    }

    /// Returns true if the local log of any cluster has a key.
    pub(crate) fn is_overridden(&self, key: &Key) -> bool {
        self.log_of(key) != Log::Main
    }

    /// Returns the keys of a subject that a log decides, with their turns.
    fn keys_in(&self, log: Log, subject: &str) -> impl Iterator<Item = (&Key, u32)> {
        let (first, last) = SubjectVersion::all_of(subject).into_inner();
        let settings =
            [Key::Config(subject.into()), Key::Mode(subject.into())].map(|key| self.keys.get_key_value(&key));
        let keys = self.keys.range(Key::Schema(first)..=Key::Schema(last)).chain(settings.into_iter().flatten());
        keys.filter(move |(_, layer)| layer.log == log).map(|(key, layer)| (key, layer.turn.0))
    }

    /// Returns the turn in which this cluster writes a key.
    pub(crate) fn next_turn(&self, key: &Key, is_promotion: bool) -> u32 {
        let Layer { turn: Reverse(turn), log } = self.layer_of(key);
        let floor = key.subject().and_then(|subject| self.floors.get(subject)).copied().unwrap_or(0);
        if is_promotion {
            turn.max(floor).saturating_add(1) | 1
        } else if matches!(log, Log::Foreign(_)) && turn.is_multiple_of(2) {
            turn.saturating_add(2).max(floor)
        } else {
            turn.max(floor)
        }
    }

    /// Returns the release of all that this cluster's log decides about a subject; `None` if there is nothing.
    pub(crate) fn release_of(&self, subject: &str) -> Option<Release> {
        let highest = self.keys_in(Log::Local, subject).map(|(_, turn)| turn).max()?;
        Some(Release { turn: (highest | 1).saturating_add(1) })
    }

    /// Returns true if an id is from this cluster's range.
    pub(crate) fn is_own_id(&self, id: SchemaId) -> bool {
        id.0 / IDS == self.range
    }

    /// Returns true if a version number is from this cluster's range.
    pub(crate) fn is_own_number(&self, number: i32) -> bool {
        number % ROUND / BLOCK == self.range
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

    pub(super) fn note_conflict(&mut self, layer: Layer, of: &SubjectVersion, clash: Option<&String>) {
        self.has_conflict |= clash.is_none() || !self.is_history(layer.log);
        self.clashes.extend(clash.map(|why| ((layer, of.clone()), format!("{of} is skipped, because {why}"))));
    }
}

impl Registry {
    /// Returns the same registry with local logs. All its changes must be written to that of this cluster, which has this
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
    pub fn has_local_log(&self) -> bool {
        self.local.is_some()
    }

    /// Returns true if a record may have had another effect before those of later logs. The caller must then read all topics
    /// again into a new registry.
    pub fn needs_replay(&self) -> bool {
        self.local.as_ref().is_some_and(|local| local.needs_replay)
    }

    /// Describes an id that means another schema here than in the cluster that has assigned it, if there is one.
    pub fn conflict(&self) -> Option<RegistryTrouble> {
        let local = self.local.as_ref()?;
        let (cause, next_step) = match local.clashes.values().next() {
            Some(clash) => {
                (clash.clone(), "delete one of the two versions permanently, in the cluster where it was registered")
            }
            None => (
                local.contested.iter().find_map(|of| self.wrong_reference(local, of))?,
                "in that cluster, delete the version that has the reference, and let it refer to a new version of that subject",
            ),
        };
        Some(RegistryTrouble { cause, next_step, needs_operator: true })
    }

    /// Describes a version in use whose own log has another schema under a name that it refers to.
    fn wrong_reference(&self, local: &LocalLogs, of: &SubjectVersion) -> Option<String> {
        let definition = |id| self.schemas.get(&of.subject, id).map(|schema| &schema.definition);
        let (hidden, visible) = (local.hidden.get(of)?, self.version(of).and_then(|version| definition(version.id)));
        let is_misled = |user: &&SubjectVersion| {
            let log = local.log_of(&Key::Schema((*user).clone()));
            let meant = hidden.iter().find(|(layer, _)| layer.log == log).filter(|_| !self.is_in(log, of));
            self.version(user).is_some_and(|version| !version.is_deleted)
                && meant.is_some_and(|(_, id)| definition(*id) != visible)
        };
        let users = self.schemas.referring_to(of).filter_map(|key| self.schemas.get(&key.context, key.id));
        let user = users.flat_map(|schema| &schema.versions).find(is_misled)?;
        Some(format!("{user} of another cluster refers to {of}, which has another schema here, or is deleted"))
    }

    /// Returns the highest id that this registry may have assigned.
    pub(crate) fn highest_own_id(&self, within: &str) -> SchemaId {
        let Some(local) = &self.local else { return self.schemas.highest_id(within) };
        SchemaId(local.range_ids.get(subject::context_of(within)).copied().unwrap_or(local.range * IDS))
    }

    /// Leaves ids unused if the leader epochs of two consecutive batches show restores or unclean elections between them:
    /// producers remember the ids in the records that these have lost. Call it at this place of the log that takes changes.
    pub fn note_leader_epochs(&mut self, before: i32, next: i32) {
        let elections_in = |epoch: i32| epoch % LEADER_EPOCHS_OF_RESTORE / LEADER_EPOCHS_OF_LOST_SCHEMAS;
        let restores = next / LEADER_EPOCHS_OF_RESTORE - before / LEADER_EPOCHS_OF_RESTORE;
        let elections = elections_in(next) - elections_in(before);
        let count = restores.max(0) * SKIPPED_BY_RESTORE + elections.max(0) * SKIPPED_BY_ELECTION;
        if count == 0 {
            return;
        }
        for context in self.contexts.clone().iter().map(|context| &**context).chain([subject::DEFAULT]) {
            self.skip_ids_in(context, count);
        }
        self.skipped_in_new_contexts = self.skipped_in_new_contexts.saturating_add(count);
    }

    /// Gives none of the ids that an earlier reading of the same topics has seen, because these may have lost their ends.
    pub fn keep_ids_of(&mut self, earlier: &Self) {
        for context in earlier.contexts.iter().map(|context| &**context).chain([subject::DEFAULT]) {
            self.raise_own_id(context, earlier.highest_own_id(context));
        }
    }

    /// Leaves the next ids of a context unused.
    pub(super) fn skip_ids_in(&mut self, within: &str, count: i32) {
        self.raise_own_id(within, SchemaId(self.highest_own_id(within).0.saturating_add(count)));
    }

    fn raise_own_id(&mut self, within: &str, id: SchemaId) {
        match &mut self.local {
            Some(local) => raise(&mut local.range_ids, subject::context_of(within), id.0),
            None => self.schemas.raise_highest_id(within, id),
        }
    }

    /// Returns the id of the next new schema; `None` if all are used.
    pub(crate) fn next_id(&self, within: &str) -> Option<SchemaId> {
        let SchemaId(highest) = self.highest_own_id(within);
        let Some(local) = &self.local else {
            return highest.max(self.skipped_in_new_contexts).checked_add(1).map(SchemaId);
        };
        // After an import of this cluster's schemas, the source continues in this range. Steps keep most ids consecutive.
        let source = local.source_ids.get(subject::context_of(within)).filter(|id| **id / IDS == local.range);
        let highest = highest.max((local.range * IDS).saturating_add(self.skipped_in_new_contexts));
        let next = highest.max(source.map_or(0, |id| (id / GAP + 2) * GAP)).checked_add(1)?;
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
        layer: Layer,
        key: &Key,
        value: Option<&[u8]>,
        timestamp_ms: Option<i64>,
    ) -> Result<Warning, Error> {
        let log = layer.log;
        let Some(local) = &mut self.local else {
            assert_eq!(log, Log::Main, "the registry has no local log");
            return self.apply_value(layer, key, value, timestamp_ms);
        };
        local.note_numbers(log, key, value);
        local.last = local.last.max(Some(log));
        let before = local.layer_of(key);
        if layer < before {
            local.keys.insert(key.clone(), layer);
        }
        if let Key::Schema(of) = key {
            local.clashes.retain(|(other, version), _| other.log != log || version != of);
            if layer < before {
                self.hide(before, of);
            }
        }
        let applied = match key {
            Key::Schema(of) if layer > before => {
                value.map(records::parse_value).transpose().and_then(|value| self.set_hidden(layer, of, value))
            }
            Key::Config(_) | Key::Mode(_) | Key::Context(_) if layer > before => Ok(None),
            _ => self.apply_value(layer, key, value, timestamp_ms),
        };
        if let Key::Schema(of) = key {
            self.note_contest(of);
        }
        let local = self.local_mut();
        // A version of a later log creates its context again, and a release uncovers the records of later logs.
        let depends_on_order = local.has_conflict
            || !local.clashes.is_empty()
            || matches!((key, value), (Key::Context(_), None) | (Key::Release(_), _))
            || key.subject().is_some_and(|subject| local.released_elsewhere.contains(subject));
        local.needs_replay |= local.last > Some(log) && depends_on_order;
        applied
    }

    fn note_contest(&mut self, of: &SubjectVersion) {
        let visible = self.version(of).map(|version| version.id);
        let local = self.local_mut();
        if local.hidden.get(of).is_some_and(|hidden| hidden.values().any(|id| Some(*id) != visible)) {
            local.contested.insert(of.clone());
        } else {
            local.contested.remove(of);
        }
    }

    /// Ends the history at the lowest offset that a local log has.
    pub(super) fn share_from(&mut self, log: Log, &SharedFrom { offset }: &SharedFrom) {
        let Some(local) = self.local.as_mut().filter(|_| log != Log::Main) else { return };
        if local.shared_from.is_none_or(|known| offset < known) {
            local.shared_from = Some(offset);
            local.needs_replay |= local.source_next > offset;
        }
    }

    /// Forgets the versions of a subject or a context that a log has cleared, and that were skipped for their ids. Registries
    /// clear only what has no version in use.
    pub(super) fn clear_clashes(&mut self, log: Log, scope: &str) {
        let Some(local) = &mut self.local else { return };
        let is_cleared = |(layer, of): &(Layer, SubjectVersion), _: &mut String| {
            layer.log == log && [&*of.subject, subject::context_of(&of.subject)].contains(&scope)
        };
        for ((_, of), _) in local.clashes.extract_if(.., is_cleared) {
            self.skipped.remove(&of);
        }
    }

    /// Ends what a log decides about a subject. The ids of its versions are retired.
    pub(super) fn release(&mut self, log: Log, subject: &Arc<str>, release: &Release) {
        let Some(local) = self.local.as_mut().filter(|_| log != Log::Main) else { return };
        if log == Log::Local {
            local.floors.insert(Arc::clone(subject), release.turn);
        } else {
            local.released_elsewhere.insert(Arc::clone(subject));
        }
        let ended = local.keys_in(log, subject).filter(|(_, turn)| *turn < release.turn);
        let ended: Vec<Key> = ended.map(|(key, _)| key.clone()).collect();
        for key in &ended {
            self.local_mut().keys.remove(key);
            match key {
                Key::Schema(of) => {
                    if let Some(version) = self.version(of) {
                        self.hold(as_retired(of), version.id);
                    }
                    self.local_mut().purged.remove(of);
                    self.remove_version(of);
                }
                Key::Config(_) => self.settings.set_config(subject, None),
                _ => drop(self.settings.modes.remove(subject)),
            }
        }
    }

    /// Applies the permanent deletion of a version.
    pub(super) fn end_version(&mut self, log: Log, of: &SubjectVersion) {
        let Some(local) = self.local.as_mut().filter(|local| !local.ends_ids(log)) else {
            return self.remove_version(of);
        };
        if let Some(version) = self.subjects.get_mut(&of.subject).and_then(|versions| versions.get_mut(&of.version)) {
            version.is_deleted = true;
            local.purged.insert(of.clone());
            // So that not even the same version can give the id to another schema.
            let id = version.id;
            self.hold(as_retired(of), id);
        }
    }

    /// Prepares for a record that gives a version this id.
    pub(super) fn before_replacing(&mut self, log: Log, of: &SubjectVersion, id: SchemaId) {
        let Some(local) = self.local.as_mut().filter(|local| !local.ends_ids(log)) else { return };
        local.purged.remove(of);
        if let Some(previous) = self.version(of).filter(|previous| previous.id != id) {
            self.hold(as_retired(of), previous.id);
        }
    }

    /// Keeps a known schema from being forgotten.
    fn hold(&mut self, holder: SubjectVersion, id: SchemaId) {
        if let Some(schema) = self.schemas.get(&holder.subject, id) {
            let definition = Definition::clone(&schema.definition);
            self.schemas.add(holder, id, definition, Map::new());
        }
    }

    /// Hides the version that a layer has, if there is one.
    fn hide(&mut self, layer: Layer, of: &SubjectVersion) {
        let Some(version) = self.version(of) else { return };
        if self.local_mut().purged.remove(of) {
            self.hold(as_retired(of), version.id);
        } else {
            self.hold(as_hidden(of), version.id);
            self.local_mut().hidden.entry(of.clone()).or_default().insert(layer, version.id);
        }
        self.remove_version(of);
    }

    /// Sets or ends a hidden version.
    fn set_hidden(&mut self, layer: Layer, of: &SubjectVersion, value: Option<SchemaValue>) -> Result<Warning, Error> {
        let local = self.local_mut();
        if let Some(previous) = local.hidden.get_mut(of).and_then(|hidden| hidden.remove(&layer)) {
            if !local.is_history(layer.log) && value.as_ref().is_none_or(|value| value.id != previous) {
                self.hold(as_retired(of), previous);
            }
            self.schemas.remove(&as_hidden(of), previous);
        }
        let Some(value) = value else { return Ok(None) };
        let SchemaValue { id, schema_type, references, metadata, rule_set, schema, unknown, .. } = value;
        let definition = Definition::new(schema_type, schema.into(), references, metadata, rule_set);
        let warning = self.check_id(layer, (of, &as_hidden(of)), id, &definition)?;
        self.schemas.add(as_hidden(of), id, definition, unknown);
        self.local_mut().hidden.entry(of.clone()).or_default().insert(layer, id);
        self.add_context(subject::context_of(&of.subject));
        let is_other = self.version(of).is_some_and(|local| local.id != id);
        let other = || format!("{of} has another schema in this cluster, so this one is found only by its id {}", id.0);
        Ok(warning.or_else(|| is_other.then(other)))
    }

    fn local_mut(&mut self) -> &mut LocalLogs {
        self.local.as_mut().expect("only a registry with a local log merges")
    }
}
