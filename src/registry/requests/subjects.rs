//! Questions about subjects and their versions.

use super::{Decided, answer, describe, not_served, prefix_of, schemas};
use crate::errors::{subject_not_found, version_not_found};
use crate::records::SubjectVersion;
use crate::rest::RestRequest;
use crate::schema::{RestError, SchemaId};
use crate::state::{Registry, Version, Which};
use crate::subject;

/// Returns which versions a list has.
fn which(request: &RestRequest) -> Which {
    match (request.flag("deletedOnly"), request.flag("deleted")) {
        (true, _) => Which::Deleted,
        (false, true) => Which::All,
        (false, false) => Which::Active,
    }
}

/// Returns the version of a path; `None` for the latest one.
pub(super) fn parse_version(text: &str) -> Result<Option<i32>, RestError> {
    match text.parse::<i32>() {
        _ if text.eq_ignore_ascii_case("latest") => Ok(None),
        Ok(-1) => Ok(None),
        Ok(number @ 1..) => Ok(Some(number)),
        _ => {
            let why = "is not a valid version id. Allowed values are between [1, 2^31-1] and the string \"latest\"";
            Err(RestError::new(42202, format!("The specified version '{text}' {why}")))
        }
    }
}

impl Registry {
    /// Returns the version that a path names.
    pub(super) fn find_version(&self, subject: &str, text: &str, which: Which) -> Result<(i32, Version), RestError> {
        let wanted = parse_version(text)?;
        let found = match wanted {
            None => self.latest(subject),
            Some(number) => self.version(&SubjectVersion::new(subject, number)).map(|version| (number, version)),
        };
        found.filter(|(_, version)| which.includes(version.is_deleted)).ok_or_else(|| {
            let is_known = self.has_versions(subject, which);
            if is_known { version_not_found(wanted.unwrap_or(-1)) } else { subject_not_found(subject) }
        })
    }
}

/// Answers the names of subjects. A subject is deleted if all its versions are.
pub(super) fn list(registry: &Registry, request: &RestRequest) -> Decided {
    let which = which(request);
    let subjects = registry.subjects_with(prefix_of(request)).filter(|subject| match which {
        Which::All => true,
        Which::Active => registry.has_versions(subject, Which::Active),
        Which::Deleted => !registry.has_versions(subject, Which::Active),
    });
    answer(request.page(subjects.map(|subject| &**subject), usize::MAX)?)
}

/// Answers the numbers of a subject's versions.
pub(super) fn versions(registry: &Registry, request: &RestRequest, subject: &str) -> Decided {
    let which = which(request);
    if !registry.has_versions(subject, which) {
        return Err(subject_not_found(subject));
    }
    answer(request.page(registry.versions(subject, which).map(|(number, _)| number), usize::MAX)?)
}

/// Answers the newest version whose metadata have all properties of the request. Serializers with the setting
/// `use.latest.with.metadata` ask for it.
pub(super) fn with_metadata(registry: &Registry, request: &RestRequest, subject: &str) -> Decided {
    let which = if request.flag("deleted") { Which::All } else { Which::Active };
    let all = |wanted: &'static str| {
        request.query.iter().filter(move |(name, _)| name == wanted).map(|(_, value)| value.as_str())
    };
    let properties: Vec<(&str, &str)> = all("key").zip(all("value")).collect();
    let has_them = |(_, version): &(i32, Version)| {
        registry.schemas.get(version.id).is_some_and(|schema| schema.definition.has_properties(&properties))
    };
    let version = registry.versions(subject, which).rev().find(has_them);
    found(registry, request, subject, which, version)
}

/// Answers the version that a search has found.
pub(super) fn found(
    registry: &Registry,
    request: &RestRequest,
    subject: &str,
    which: Which,
    version: Option<(i32, Version)>,
) -> Decided {
    match version {
        Some((number, version)) => {
            let described = describe(registry, subject, number, version);
            schemas::described(registry, request, version.id, described)
        }
        None if registry.has_versions(subject, which) => Err(RestError::new(40403, "Schema not found")),
        None => Err(subject_not_found(subject)),
    }
}

/// Answers `/subjects/{subject}/versions/{version}`, and what follows it.
pub(super) fn version(
    registry: &Registry,
    request: &RestRequest,
    subject: &str,
    version: &str,
    rest: &[&str],
) -> Decided {
    let is_about_references = rest == ["referencedby"];
    let which = if request.flag("deleted") { Which::All } else { Which::Active };
    let searched = if is_about_references { Which::All } else { which };
    let (number, version) = registry.find_version(subject, version, searched)?;
    match rest {
        [] => {
            let described = describe(registry, subject, number, version);
            schemas::described(registry, request, version.id, described)
        }
        ["schema"] => schemas::alone(registry, request, version.id),
        ["referencedby"] => {
            let users = registry.users_of(&SubjectVersion::new(subject, number), which, subject::ALL);
            answer(request.page(users.into_iter().map(|SchemaId(id)| id), usize::MAX)?)
        }
        _ => Err(not_served(request)),
    }
}
