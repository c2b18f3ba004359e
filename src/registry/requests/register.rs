//! Registration of schemas, and the search for a registered one.

use super::candidate::{Candidate, check_length};
use super::change::Change;
use super::{Decided, answer, compatibility, subjects};
use crate::errors::{invalid_schema, not_permitted};
use crate::records::{Key, SubjectVersion};
use crate::rest::RestRequest;
use crate::schema::{Mode, RestError, SchemaId};
use crate::state::{Definition, Registry, Version, Which};
use crate::subject;
use serde_json::json;
use std::collections::BTreeSet;

/// The most memory for schemas. Each node keeps all of them.
const BYTES_MAX: usize = 1 << 30;

/// Finds the version of a subject with the schema of the request.
pub(super) fn find(registry: &Registry, request: &RestRequest, subject: &str) -> Decided {
    let which = if request.flag("deleted") { Which::All } else { Which::Active };
    let candidate = Candidate::read(registry, request, subject)?.anywhere();
    subjects::found(registry, request, subject, which, candidate.find(registry, subject, which))
}

/// Registers a schema as the next version of a subject. If the subject has it already, nothing changes.
pub(super) fn register(registry: &Registry, request: &RestRequest, subject: &str) -> Decided {
    subject::check(subject)?;
    let candidate = Candidate::read(registry, request, subject)?;
    if let Some((version, Version { id, .. })) = candidate.find(registry, subject, Which::Active) {
        return answer(json!({ "id": id, "version": version }));
    }
    let refused = |why: &str| Err(not_permitted(format!("Subject {subject} {why}")));
    match (registry.mode_of(subject), candidate.id) {
        (Mode::ReadWrite, None) | (Mode::Import, Some(_)) => {}
        (Mode::ReadWrite, Some(_)) => return refused("is not in import mode: the request must not have an id"),
        (Mode::Import, None) => return refused("is in import mode: the request must have an id"),
        (Mode::ReadOnly | Mode::ReadOnlyOverride, _) => return refused("is in read-only mode"),
    }
    registry.check_references(&candidate.definition.references)?;
    if registry.bytes() >= BYTES_MAX {
        let why =
            "the schemas have reached the total size limit of 1 GiB: delete some permanently, with permanent=true";
        return Err(RestError::new(507, why));
    }
    let next = next_version(registry, subject)?;
    let latest = registry.latest(subject).and_then(|(_, version)| registry.schemas.get(version.id));
    // An imported schema has only what the other registry has sent.
    let definition = match latest.filter(|_| candidate.id.is_none()) {
        Some(latest) => candidate.definition.clone().filled_from(&latest.definition, next),
        None => candidate.definition.clone(),
    };
    match candidate.id {
        Some(id) => import(registry, subject, &candidate, &definition, id, candidate.version.unwrap_or(next)),
        None => add(registry, subject, &candidate, &definition, next),
    }
}

fn next_version(registry: &Registry, subject: &str) -> Result<i32, RestError> {
    let last = registry.versions(subject, Which::All).next_back().map_or(0, |(number, _)| number);
    last.checked_add(1).ok_or_else(|| RestError::new(42202, format!("no version number is available after {last}")))
}

fn add(registry: &Registry, subject: &str, candidate: &Candidate, definition: &Definition, next: i32) -> Decided {
    candidate.check_new()?;
    if let Some(wanted) = candidate.version.filter(|wanted| *wanted != next) {
        return Err(invalid_schema(format!(
            "Version is not one more than previous version: expected {next}, not {wanted}"
        )));
    }
    let versions = registry.versions(subject, Which::Active).rev();
    let problems = compatibility::problems(registry, subject, candidate, versions)?;
    if !problems.is_empty() {
        let why = "Schema being registered is incompatible with an earlier schema for subject";
        return Err(RestError::new(40901, format!("{why} \"{subject}\": {}", problems.join("; "))));
    }
    let SchemaId(highest) = registry.schemas.highest_id();
    let known = candidate.known_id(registry, definition);
    let id = known.or_else(|| highest.checked_add(1).map(SchemaId));
    let id = id.ok_or_else(|| RestError::new(507, format!("no schema id is available after {highest}")))?;
    // One id stands for one text, even if another registry has written it differently.
    let known = known.and_then(|id| registry.schemas.get(id)).map(|known| &*known.definition);
    let (mut change, of) = (Change::new(registry), SubjectVersion::new(subject, next));
    put(&mut change, &of, id, known.unwrap_or(definition))?;
    // Whoever deletes and registers the same schema again and again does not pile up versions.
    for (number, _) in registry.versions(subject, Which::Deleted).filter(|(_, version)| version.id == id) {
        let old = SubjectVersion::new(subject, number);
        if registry.users_of(&old, Which::All, subject::ALL).is_empty() {
            change.remove(&Key::Schema(old));
        }
    }
    registered(change, &of, id)
}

/// Registers a schema with the id and version that it has in another registry. Deleted schemas give way to it.
fn import(
    registry: &Registry,
    subject: &str,
    candidate: &Candidate,
    definition: &Definition,
    id: SchemaId,
    version: i32,
) -> Decided {
    let of = SubjectVersion::new(subject, version);
    let known = registry.schemas.get(id);
    let same = known.filter(|_| candidate.is(registry, id));
    let mut in_the_way = BTreeSet::new();
    if let (Some(known), None) = (known, same) {
        in_the_way.extend(known.versions.iter().cloned());
    }
    if registry.version(&of).is_some_and(|known| known.id != id) {
        in_the_way.insert(of.clone());
    }
    let mut change = Change::new(registry);
    for old in &in_the_way {
        let is_active = registry.version(old).is_some_and(|version| !version.is_deleted);
        if is_active || !registry.users_of(old, Which::All, subject::ALL).is_empty() {
            let why = format!("{of} cannot have the id {}: {old} uses it for another schema", id.0);
            return Err(not_permitted(why));
        }
        change.remove_version(old);
    }
    put(&mut change, &of, id, same.map_or(definition, |same| &*same.definition))?;
    registered(change, &of, id)
}

fn put(change: &mut Change<'_>, of: &SubjectVersion, id: SchemaId, definition: &Definition) -> Result<(), RestError> {
    check_length(change.put_version(of, id, definition, false))
}

fn registered(change: Change<'_>, of: &SubjectVersion, id: SchemaId) -> Decided {
    change.answer(json!({ "id": id, "version": of.version }))
}
