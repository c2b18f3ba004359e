//! Which schemas of a subject must be able to read whose records.

use super::candidate::Candidate;
use super::{Decided, answer, parse_version};
use crate::errors::{invalid_schema, version_not_found};
use crate::rest::RestRequest;
use crate::schema::{Compatibility, RestError};
use crate::state::{Definition, Registry, Version, Which};
use serde_json::json;

/// The most problems that an answer names.
const PROBLEMS_MAX: usize = 20;

/// What a level demands of a new schema.
struct Demands {
    reads_old_records: bool,
    is_read_by_old_schemas: bool,
    /// The number of versions, from the latest one on.
    versions: usize,
}

impl Demands {
    fn of(level: Compatibility) -> Self {
        let (reads_old_records, is_read_by_old_schemas, versions) = match level {
            Compatibility::Backward => (true, false, 1),
            Compatibility::BackwardTransitive => (true, false, usize::MAX),
            Compatibility::Forward => (false, true, 1),
            Compatibility::ForwardTransitive => (false, true, usize::MAX),
            Compatibility::Full => (true, true, 1),
            Compatibility::FullTransitive => (true, true, usize::MAX),
            Compatibility::None => (false, false, 0),
        };
        Self { reads_old_records, is_read_by_old_schemas, versions }
    }
}

/// Returns why a schema does not fit to the versions of a subject, the latest first; nothing if it does.
pub(super) fn problems(
    candidate: &Candidate<'_>,
    versions: impl Iterator<Item = (i32, Version)>,
) -> Result<Vec<String>, RestError> {
    let Candidate { registry, subject, .. } = *candidate;
    let level = candidate.config.compatibility_level.unwrap_or_default();
    let demands = Demands::of(level);
    let group = |definition: &Definition| definition.property(candidate.config.compatibility_group.as_deref()?);
    let own = group(&candidate.completed);
    let is_compared = |(_, version): &(i32, Version)| {
        registry.schemas.get(subject, version.id).is_some_and(|schema| group(&schema.definition) == own)
    };
    let mut problems = Vec::new();
    for (number, version) in versions.filter(is_compared).take(demands.versions) {
        let old = registry.parsed_in(subject, version.id, Some(&candidate.parsed)).map_err(|error| {
            if error.is_unavailable() {
                return error;
            }
            let help = "delete this version, or set the compatibility to NONE";
            invalid_schema(format!("version {number} of {subject} cannot be compared ({help}): {}", error.message))
        })?;
        if demands.reads_old_records {
            let found = candidate.parsed.problems_reading(&old).into_iter();
            problems.extend(found.map(|problem| format!("cannot read records of version {number}: {problem}")));
        }
        if demands.is_read_by_old_schemas {
            let found = old.problems_reading(&candidate.parsed).into_iter();
            problems.extend(found.map(|problem| format!("version {number} could not read its records: {problem}")));
        }
        if problems.len() > PROBLEMS_MAX {
            problems.truncate(PROBLEMS_MAX);
            problems.push("and more".to_owned());
            break;
        }
    }
    if !problems.is_empty() {
        problems.push(format!("the compatibility of {subject} is {}", level.name()));
    }
    Ok(problems)
}

/// Answers whether a schema could be registered, as far as one version is concerned, or all that the level demands.
pub(super) fn check(registry: &Registry, request: &RestRequest, subject: &str, version: Option<&str>) -> Decided {
    let versions: Vec<_> = match version.map(parse_version).transpose()? {
        None => registry.versions(subject, Which::Active).rev().collect(),
        Some(None) => registry.latest(subject).into_iter().collect(),
        Some(Some(number)) => {
            let found = registry.versions(subject, Which::Active).find(|(known, _)| *known == number);
            vec![found.ok_or_else(|| version_not_found(number))?]
        }
    };
    let checked = Candidate::read(registry, request, subject).and_then(|candidate| {
        candidate.check_new()?;
        registry.check_references(subject, &candidate.definition.references)?;
        problems(&candidate, versions.into_iter())
    });
    let is_verbose = request.flag("verbose");
    let problems = match checked {
        Err(error) if is_verbose && error.status == 422 => vec![error.message],
        checked => checked?,
    };
    let is_compatible = problems.is_empty();
    if is_verbose {
        return answer(json!({ "is_compatible": is_compatible, "messages": problems }));
    }
    answer(json!({ "is_compatible": is_compatible }))
}
