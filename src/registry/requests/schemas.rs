//! Questions about schemas, by id or all together.

use super::{Decided, answer, describe, not_served, prefix_of};
use crate::errors::schema_not_found;
use crate::rest::RestRequest;
use crate::schema::{RestError, SchemaId, SchemaType};
use crate::state::{Registry, Version, Which};
use crate::subject::plain;
use serde_json::{Map, Value, json};

/// The most schemas in one answer.
const LIST_MAX: usize = 1000;
/// The most text in one answer.
const LIST_BYTES_MAX: usize = 64 << 20;

/// Returns the descriptor of a schema in Protobuf if the request asks for that form. Serializers in Python and .NET cannot read
/// the text. As in other registries, everything else that a request may ask for means the text.
fn wanted_descriptor(registry: &Registry, request: &RestRequest, id: SchemaId) -> Result<Option<String>, RestError> {
    let is_protobuf = registry.schemas.get(id).is_some_and(|schema| schema.definition.kind == SchemaType::Protobuf);
    if request.parameter("format") != Some("serialized") || !is_protobuf {
        return Ok(None);
    }
    Ok(registry.parsed(id)?.descriptor())
}

/// Answers the description of a schema, in the form that the request asks for.
pub(super) fn described(
    registry: &Registry,
    request: &RestRequest,
    id: SchemaId,
    mut fields: Map<String, Value>,
) -> Decided {
    if let Some(descriptor) = wanted_descriptor(registry, request, id)? {
        fields.insert("schema".to_owned(), descriptor.into());
    }
    answer(fields)
}

/// Answers a schema without its description, in the form that the request asks for.
pub(super) fn alone(registry: &Registry, request: &RestRequest, id: SchemaId) -> Decided {
    let schema = registry.schemas.get(id).ok_or_else(|| schema_not_found(id))?;
    answer(wanted_descriptor(registry, request, id)?.map_or_else(|| schema.definition.to_json(), Value::from))
}

/// Answers `/schemas/ids/{id}`, and what follows it.
pub(super) fn by_id(registry: &Registry, request: &RestRequest, id: &str, rest: &[&str]) -> Decided {
    let id = SchemaId(id.parse().map_err(|_| RestError::new(404, format!("{id}: expected the id of a schema")))?);
    let schema = registry.schemas.get(id).ok_or_else(|| schema_not_found(id))?;
    let which = if request.flag("deleted") { Which::All } else { Which::Active };
    let is_asked = |version: Option<Version>| version.is_some_and(|version| which.includes(version.is_deleted));
    let versions = schema.versions.iter().filter(|of| is_asked(registry.version(of)));
    match rest {
        [] => {
            let mut fields = schema.definition.to_fields();
            if request.flag("fetchMaxId") {
                fields.insert("maxId".to_owned(), json!(registry.schemas.highest_id()));
            }
            // A client that knows the subject learns the version.
            let subject = request.parameter("subject").map(plain);
            if let Some(of) = schema.versions.iter().rfind(|of| Some(&*of.subject) == subject) {
                fields.insert("subject".to_owned(), Value::from(&*of.subject));
                fields.insert("version".to_owned(), of.version.into());
            }
            described(registry, request, id, fields)
        }
        ["schema"] => alone(registry, request, id),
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

/// Answers all schemas of the subjects with a prefix.
pub(super) fn list(registry: &Registry, request: &RestRequest) -> Decided {
    let which = if request.flag("deleted") { Which::All } else { Which::Active };
    let is_latest_only = request.flag("latestOnly");
    let versions = registry.subjects_with(prefix_of(request)).flat_map(|subject| {
        let mut versions: Vec<_> = registry.versions(subject, which).collect();
        if is_latest_only {
            versions = versions.split_off(versions.len().saturating_sub(1));
        }
        versions.into_iter().map(move |(number, version)| (subject, number, version))
    });
    let versions = request.page(versions, LIST_MAX)?;
    let schemas = versions.iter().filter_map(|(.., version)| registry.schemas.get(version.id));
    let bytes: usize = schemas.map(|schema| schema.definition.text.len()).sum();
    if bytes > LIST_BYTES_MAX {
        let why = format!("these schemas total {} MiB: request fewer at a time, with limit and offset", bytes >> 20);
        return Err(RestError::new(400, why));
    }
    let all = versions.into_iter().map(|(subject, number, version)| describe(registry, subject, number, version));
    answer(all.collect::<Vec<_>>())
}
