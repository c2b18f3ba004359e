//! Registration of schemas, and the search for a registered one.

use super::candidate::{Candidate, check_length};
use super::change::Change;
use super::{Decided, answer, check_memory, compatibility, contexts, describe, subjects};
use crate::errors::{invalid_schema, not_permitted, schema_not_found};
use crate::records::{Key, SubjectVersion};
use crate::rest::RestRequest;
use crate::schema::{Mode, RestError, SchemaId};
use crate::state::{Definition, Registry, Version, Which};
use crate::subject;
use std::collections::BTreeSet;

/// Finds the version of a subject with the schema of the request.
pub(super) fn find(registry: &Registry, request: &RestRequest, subject: &str) -> Decided {
    let which = if request.flag("deleted") { Which::All } else { Which::Active };
    let (subject, found) = subjects::in_any_context(registry, subject, |subject| {
        let candidate = Candidate::read(registry, request, subject)?.anywhere();
        let mut found = candidate.find(&candidate.definition, which)?;
        if found.is_none() && candidate.config.changes_contracts() {
            found = candidate.find(&candidate.completed, which)?;
        }
        found.ok_or_else(|| subjects::not_found(registry, subject, which))
    })?;
    answer(describe::version(registry, request, subject, found)?)
}

/// Registers a schema as the next version of a subject. If the subject has it already, nothing changes.
pub(super) fn register(registry: &Registry, request: &RestRequest, subject: &str) -> Decided {
    subject::check(subject)?;
    let candidate = Candidate::read(registry, request, subject)?;
    let last = registry.last_number(subject);
    // An imported schema has only what the other registry has sent.
    let is_import = candidate.id.is_some();
    let wanted =
        if candidate.config.changes_contracts() && !is_import { &candidate.completed } else { &candidate.definition };
    // By stating the next version in its metadata, a client makes a new version of an unchanged schema.
    let states_next =
        !is_import && candidate.stated_version().is_some_and(|stated| Some(stated) == last.checked_add(1));
    if !states_next && let Some(found) = candidate.find(wanted, Which::Active)? {
        let (number, Version { id, .. }) = found;
        let known = registry.schemas.get(subject, id).ok_or_else(|| schema_not_found(id))?;
        return answer(describe::registered(&candidate, request, number, id, &known.definition)?);
    }
    let refused = |why: &str| Err(not_permitted(format!("Subject {subject} {why}")));
    match (registry.settings.mode(subject), candidate.id) {
        (Mode::ReadWrite, None) | (Mode::Import, Some(_)) => {}
        (Mode::ReadWrite, Some(_)) => return refused("is not in import mode: the request must not have an id"),
        (Mode::Import, None) => return refused("is in import mode: the request must have an id"),
        (Mode::ReadOnly | Mode::ReadOnlyOverride, _) => return refused("is in read-only mode"),
    }
    registry.check_references(subject, &candidate.definition.references)?;
    check_memory(registry)?;
    let before = registry.number_before_next(subject);
    let next = before
        .checked_add(1)
        .ok_or_else(|| RestError::new(42202, format!("no version number is available after {before}")))?;
    let mut change = Change::new(registry);
    contexts::create(registry, &mut change, subject)?;
    let (of, id, definition) = match candidate.id {
        Some(id) => import(&candidate, &mut change, id, candidate.version.unwrap_or(next))?,
        None => add(&candidate, &mut change, next, request.flag("force"))?,
    };
    change.answer(describe::registered(&candidate, request, of.version, id, &definition)?)
}

/// A new version, with its id and its schema.
type Registered = (SubjectVersion, SchemaId, Definition);

/// Adds the next version. With `force`, it need not be compatible.
fn add(candidate: &Candidate<'_>, change: &mut Change<'_>, next: i32, force: bool) -> Result<Registered, RestError> {
    let Candidate { registry, subject, .. } = *candidate;
    candidate.check_new()?;
    if let Some(wanted) = candidate.version.filter(|wanted| *wanted != next) {
        return Err(invalid_schema(format!(
            "Version is not one more than previous version: expected {next}, not {wanted}"
        )));
    }
    let versions = registry.versions(subject, Which::Active).rev().filter(|_| !force);
    let problems = compatibility::problems(candidate, versions)?;
    if !problems.is_empty() {
        let why = "Schema being registered is incompatible with an earlier schema for subject";
        return Err(RestError::new(40901, format!("{why} \"{subject}\": {}", problems.join("; "))));
    }
    // Clients take a version in the metadata for the true one.
    let states_version =
        candidate.version.is_some() || candidate.wants_latest || candidate.completed.stated_version().is_some();
    let definition =
        if states_version { candidate.completed.stating_version(next) } else { candidate.completed.clone() };
    let id = candidate.known_id(&definition).or_else(|| registry.next_id(subject));
    let id = id.ok_or_else(|| {
        RestError::new(507, format!("no schema id is available after {}", registry.highest_own_id(subject).0))
    })?;
    // One id stands for one text, even if another registry has written it differently.
    let definition = registry.schemas.get(subject, id).map_or(definition, |known| Definition::clone(&known.definition));
    let of = SubjectVersion::new(subject, next);
    put(change, &of, id, &definition)?;
    // Whoever deletes and registers the same schema again and again does not pile up versions.
    for (number, _) in registry.versions(subject, Which::Deleted).filter(|(_, version)| version.id == id) {
        let old = SubjectVersion::new(subject, number);
        if registry.users_of(&old, Which::All, None).is_empty() {
            change.remove(&Key::Schema(old));
        }
    }
    Ok((of, id, definition))
}

/// Registers a schema with the id and version that it has in another registry. Deleted schemas give way to it.
fn import(
    candidate: &Candidate<'_>,
    change: &mut Change<'_>,
    id: SchemaId,
    version: i32,
) -> Result<Registered, RestError> {
    let Candidate { registry, subject, .. } = *candidate;
    let of = SubjectVersion::new(subject, version);
    let known = registry.schemas.get(subject, id);
    let same = if candidate.is(id)? { known } else { None };
    let mut in_the_way = BTreeSet::new();
    if let (Some(known), None) = (known, same) {
        in_the_way.extend(known.versions.iter().cloned());
    }
    if registry.version(&of).is_some_and(|known| known.id != id) {
        in_the_way.insert(of.clone());
    }
    for old in &in_the_way {
        // A version that the local log hides is unknown, and cannot give way.
        let is_active = registry.version(old).is_none_or(|version| !version.is_deleted);
        if is_active || !registry.users_of(old, Which::All, None).is_empty() {
            let why = format!("{of} cannot have the id {}: {old} uses it for another schema", id.0);
            return Err(not_permitted(why));
        }
        change.remove_version(old);
    }
    let definition = same.map_or(&candidate.definition, |same| &*same.definition);
    put(change, &of, id, definition)?;
    Ok((of, id, definition.clone()))
}

fn put(change: &mut Change<'_>, of: &SubjectVersion, id: SchemaId, definition: &Definition) -> Result<(), RestError> {
    change.keep_references(&of.subject, definition);
    check_length(change.put_version(of, id, definition, false))
}
