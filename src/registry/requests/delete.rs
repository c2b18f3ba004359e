//! Deletion: first so that schemas can still be read, then for ever.

use super::change::Change;
use super::{Decided, check_writable};
use crate::errors::{subject_not_found, version_not_found};
use crate::records::{Deletion, Key, SubjectVersion};
use crate::rest::RestRequest;
use crate::schema::RestError;
use crate::state::{Registry, Which};

/// Checks that no schema refers to a version, except those in one subject. Deleted schemas can still be read, and need what
/// they refer to: they count if the version is deleted for ever.
fn check_unused(
    registry: &Registry,
    of: &SubjectVersion,
    is_permanent: bool,
    except: Option<&str>,
) -> Result<(), RestError> {
    let which = if is_permanent { Which::All } else { Which::Active };
    let users = registry.users_of(of, which, except);
    let Some(first) = users.first() else { return Ok(()) };
    let why = format!("One or more references exist to {of}: delete schema {} first, for example", first.0);
    Err(RestError::new(42206, why))
}

/// Deletes the settings of a subject whose last version is deleted for ever.
fn remove_settings(registry: &Registry, change: &mut Change<'_>, subject: &str) {
    if registry.settings.own_config(subject).is_some() {
        change.remove(&Key::Config(subject.into()));
    }
    if registry.settings.modes.contains_key(subject) {
        change.remove(&Key::Mode(subject.into()));
    }
}

/// Deletes a version of a subject.
pub(super) fn version(registry: &Registry, request: &RestRequest, subject: &str, version: &str) -> Decided {
    let is_permanent = request.flag("permanent");
    let (number, version) = registry.find_version(subject, version, Which::All)?;
    let told = format!("Subject '{subject}' Version {number}");
    match (is_permanent, version.is_deleted) {
        (false, true) => {
            let why = format!("{told} was soft deleted. Set permanent=true to delete permanently");
            return Err(RestError::new(40406, why));
        }
        (true, false) => {
            let why = format!("{told} was not deleted first before being permanently deleted");
            return Err(RestError::new(40407, why));
        }
        _ => check_writable(registry, subject)?,
    }
    let of = SubjectVersion::new(subject, number);
    check_unused(registry, &of, is_permanent, None)?;
    let mut change = Change::new(registry);
    if is_permanent {
        change.remove_version(&of);
        if registry.versions(subject, Which::All).nth(1).is_none() {
            remove_settings(registry, &mut change, subject);
        }
    } else {
        let schema = registry.schemas.get(subject, version.id).ok_or_else(|| version_not_found(number))?;
        change.put_version(&of, version.id, &schema.definition, true);
    }
    change.answer(number)
}

/// Deletes all versions of a subject.
pub(super) fn subject(registry: &Registry, request: &RestRequest, subject: &str) -> Decided {
    let is_permanent = request.flag("permanent");
    let last = registry.versions(subject, Which::All).next_back();
    let (last, _) = last.ok_or_else(|| subject_not_found(subject))?;
    let is_active = registry.has_versions(subject, Which::Active);
    match (is_permanent, is_active) {
        (false, false) => {
            let why = format!("Subject '{subject}' was soft deleted. Set permanent=true to delete permanently");
            return Err(RestError::new(40404, why));
        }
        (true, true) => {
            let why = format!("Subject '{subject}' was not deleted first before being permanently deleted");
            return Err(RestError::new(40405, why));
        }
        _ => check_writable(registry, subject)?,
    }
    let which = if is_permanent { Which::Deleted } else { Which::Active };
    let numbers: Vec<i32> = registry.versions(subject, which).map(|(number, _)| number).collect();
    for number in &numbers {
        check_unused(registry, &SubjectVersion::new(subject, *number), is_permanent, Some(subject))?;
    }
    let mut change = Change::new(registry);
    if is_permanent {
        // Before the versions: without any, the subject could not be deleted again if the rest of the change is not written.
        remove_settings(registry, &mut change, subject);
        // The latest first: it may refer to earlier ones.
        for number in numbers.iter().rev() {
            change.remove_version(&SubjectVersion::new(subject, *number));
        }
    } else if registry.has_local_log() {
        // One record for the subject would not reach the versions of other logs.
        for (number, version) in registry.versions(subject, Which::Active).rev() {
            let schema = registry.schemas.get(subject, version.id).ok_or_else(|| version_not_found(number))?;
            change.put_version(&SubjectVersion::new(subject, number), version.id, &schema.definition, true);
        }
    } else {
        // Up to the very last version. Compaction forgets an earlier deletion, and this one must stand for it.
        let deletion = Deletion { subject: subject.to_owned(), version: last };
        change.put(&Key::DeleteSubject(subject.into()), &deletion);
    }
    change.answer(numbers)
}
