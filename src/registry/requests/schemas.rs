//! Questions about schemas: by id, by GUID, or all together.

use super::subjects::{has_prefix, with_prefix};
use super::{Decided, answer, describe, not_served};
use crate::errors::schema_not_found;
use crate::rest::RestRequest;
use crate::schema::{RestError, SchemaId};
use crate::state::{Registry, Version, Which};
use crate::subject;
use coreline_formats::cold::Gather;
use serde_json::{Value, json};
use std::collections::{BTreeMap, BTreeSet};
use uuid::Uuid;

/// The most schemas in one answer.
const LIST_MAX: usize = 1000;
/// The most text in one answer.
const LIST_BYTES_MAX: usize = 64 << 20;

/// Answers `/schemas/ids/{id}`, and what follows it. The parameter `subject` has the context.
pub(super) fn by_id(registry: &Registry, request: &RestRequest, id: &str, rest: &[&str]) -> Decided {
    let id = SchemaId(id.parse().map_err(|_| RestError::new(404, format!("{id}: expected the id of a schema")))?);
    let within = request.parameter("subject").unwrap_or_default();
    // A consumer gives up on a record whose schema is missing.
    let missing = || registry.unreadable.check_id(within, id).err().unwrap_or_else(|| schema_not_found(id));
    let schema = registry.schemas.get(within, id).ok_or_else(missing)?;
    let which = if request.flag("deleted") { Which::All } else { Which::Active };
    let is_asked = |version: Option<Version>| version.is_some_and(|version| which.includes(version.is_deleted));
    let versions = schema.versions.iter().filter(|of| is_asked(registry.version(of)));
    match rest {
        [] => {
            // A client that knows the subject learns the version.
            let version = schema.version_in(within).and_then(|of| Some((of.version, registry.version(of)?)));
            let mut fields = match version {
                Some(version) => describe::version(registry, request, within, version)?,
                None => describe::schema(registry, request, within, id)?,
            };
            fields.remove("id");
            if request.flag("fetchMaxId") {
                fields.insert("maxId".to_owned(), json!(registry.schemas.highest_id(within)));
            }
            answer(fields)
        }
        ["schema"] => answer(describe::text(registry, request, within, id)?),
        ["subjects"] => {
            let mut subjects: Vec<&str> = versions.map(|of| &*of.subject).collect();
            subjects.dedup();
            answer(request.page(subjects, usize::MAX)?)
        }
        ["versions"] => {
            let versions = versions.map(|of| json!({ "subject": &*of.subject, "version": of.version }));
            answer(request.page(versions, usize::MAX)?)
        }
        _ => Err(not_served(request)),
    }
}

/// Answers `/schemas/guids/{guid}`, and what follows it.
pub(super) fn by_guid(registry: &Registry, request: &RestRequest, guid: &str, rest: &[&str]) -> Decided {
    let not_found = || RestError::new(40403, format!("Schema {guid} not found"));
    let mut keys = registry.schemas.with_guid(Uuid::try_parse(guid).map_err(|_| not_found())?).peekable();
    let first = *keys.peek().ok_or_else(not_found)?;
    match rest {
        [] => answer(describe::schema(registry, request, &first.context, first.id)?),
        ["ids"] => {
            let ids = keys.map(|key| json!({ "context": subject::context_name(&key.context), "id": key.id }));
            answer(request.page(ids, usize::MAX)?)
        }
        _ => Err(not_served(request)),
    }
}

/// Answers all schemas of the subjects with a prefix. With `aliases=true`, aliases with the prefix add their subjects.
pub(super) fn list(registry: &Registry, request: &RestRequest) -> Decided {
    let which = if request.flag("deleted") { Which::All } else { Which::Active };
    let prefix = request.parameter("subjectPrefix").unwrap_or_default();
    let mut aliases = BTreeMap::<&str, Vec<&str>>::new();
    let mut subjects: Box<dyn Iterator<Item = &str>> = Box::new(with_prefix(registry, prefix));
    if request.flag("aliases") {
        for (target, alias) in registry.settings.aliases().filter(|(_, alias)| has_prefix(alias, prefix)) {
            aliases.entry(target).or_default().push(alias);
        }
        subjects = Box::new(subjects.chain(aliases.keys().copied()).gather::<BTreeSet<&str>>().into_iter());
    }
    let count = if request.flag("latestOnly") { 1 } else { usize::MAX };
    // The latest version of a subject with an unreadable record is unknown.
    let subjects = subjects.filter(|subject| count > 1 || registry.unreadable.check(subject).is_ok());
    let versions = subjects.flat_map(|subject| {
        let newest: Vec<_> = registry.versions(subject, which).rev().take(count).collect();
        newest
            .into_iter()
            .rev()
            .filter_map(move |found| Some((subject, found, &registry.schemas.get(subject, found.1.id)?.definition)))
    });
    let rule_type = request.parameter("ruleType").filter(|kind| !kind.is_empty());
    let versions = versions.filter(|(.., definition)| rule_type.is_none_or(|kind| definition.has_rule_of(kind)));
    let versions = request.page(versions, LIST_MAX)?;
    let bytes: usize = versions.iter().map(|(.., definition)| definition.bytes()).sum();
    if bytes > LIST_BYTES_MAX {
        let why = format!("these schemas total {} MiB: request fewer at a time, with limit and offset", bytes >> 20);
        return Err(RestError::new(400, why));
    }
    let all = versions.into_iter().map(|(subject, version, _)| {
        let mut fields = describe::version(registry, request, subject, version)?;
        fields.extend(aliases.get(subject).map(|aliases| ("aliases".to_owned(), json!(aliases))));
        Ok(Value::from(fields))
    });
    answer(all.collect::<Result<Vec<_>, RestError>>()?)
}
