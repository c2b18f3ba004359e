//! How responses describe a schema, in the form that the parameters `format` and `referenceFormat` ask for.

use super::candidate::Candidate;
use super::unsupported;
use crate::errors::schema_not_found;
use crate::formats::text_of_descriptor;
use crate::rest::RestRequest;
use crate::schema::{Reference, RestError, SchemaId, SchemaType};
use crate::schema_memory_limit::Counted;
use crate::state::{Definition, Registry, Schema, Version};
use crate::subject;
use serde_json::{Map, Value, json};
use std::ops::Deref;

pub(super) type Fields = Map<String, Value>;

/// Returns the text of a registered schema.
pub(super) fn text(
    registry: &Registry,
    request: &RestRequest,
    within: &str,
    id: SchemaId,
) -> Result<String, RestError> {
    let definition = &registry.schemas.get(within, id).ok_or_else(|| schema_not_found(id))?.definition;
    formatted(request, definition, || registry.parsed_in(within, id, None))
}

/// Returns the text of a schema. As in other registries, a format of another schema type has no effect.
fn formatted<P: Deref<Target = Counted>>(
    request: &RestRequest,
    definition: &Definition,
    parsed: impl FnOnce() -> Result<P, RestError>,
) -> Result<String, RestError> {
    let text = match (definition.kind, request.parameter("format").map(str::to_ascii_lowercase).as_deref()) {
        // Serializers in Python and .NET cannot read the text.
        (SchemaType::Protobuf, Some("serialized")) => parsed()?.descriptor(),
        (SchemaType::Protobuf, Some(format @ "ignore_extensions")) => {
            return Err(unsupported(422, &format!("format={format}")));
        }
        (SchemaType::Avro, Some("resolved")) if !definition.references.is_empty() => {
            return Err(unsupported(422, "format=resolved for schemas with references"));
        }
        // Some descriptors are stored as they came. Their custom options can only be printed with the references.
        (SchemaType::Protobuf, _) if may_be_descriptor(&definition.text) => match parsed() {
            Ok(parsed) => parsed.text_of_descriptor().map(str::to_owned),
            Err(error) if error.is_unavailable() => return Err(error),
            Err(_) => text_of_descriptor(&definition.text),
        },
        _ => None,
    };
    Ok(text.unwrap_or_else(|| definition.text.to_string()))
}

/// Returns false for the text of a `.proto` file with any statement, which then need not be parsed: base64 lacks these signs.
fn may_be_descriptor(text: &str) -> bool {
    !text.contains([';', '{'])
}

/// Describes a schema without its id and its subjects.
pub(super) fn schema(
    registry: &Registry,
    request: &RestRequest,
    within: &str,
    id: SchemaId,
) -> Result<Fields, RestError> {
    let Schema { definition, guid, .. } = registry.schemas.get(within, id).ok_or_else(|| schema_not_found(id))?;
    let mut fields = definition.to_fields();
    fields.insert("guid".to_owned(), guid.to_string().into());
    fields.insert("schema".to_owned(), text(registry, request, within, id)?.into());
    let is_qualified =
        request.parameter("referenceFormat").is_some_and(|format| format.eq_ignore_ascii_case("qualified"));
    if is_qualified && !definition.references.is_empty() {
        let qualified =
            |to: &Reference| json!(Reference { subject: subject::qualify(within, &to.subject), ..to.clone() });
        fields.insert("references".to_owned(), definition.references.iter().map(qualified).collect());
    }
    Ok(fields)
}

/// Describes a version of a subject, with its schema.
pub(super) fn version(
    registry: &Registry,
    request: &RestRequest,
    subject: &str,
    (number, version): (i32, Version),
) -> Result<Fields, RestError> {
    let mut fields = schema(registry, request, subject, version.id)?;
    fields.insert("subject".to_owned(), subject.into());
    fields.insert("version".to_owned(), number.into());
    fields.insert("id".to_owned(), version.id.0.into());
    fields.insert("deleted".to_owned(), version.is_deleted.into());
    fields.extend(version.timestamp_ms.map(|ms| ("ts".to_owned(), ms.into())));
    Ok(fields)
}

/// Describes the result of a registration, which may not be applied yet. Serializers in Java take the rules that they must execute
/// from this alone.
pub(super) fn registered(
    candidate: &Candidate<'_>,
    request: &RestRequest,
    number: i32,
    id: SchemaId,
    definition: &Definition,
) -> Result<Fields, RestError> {
    let known = candidate.registry.schemas.get(candidate.subject, id).filter(|known| *known.definition == *definition);
    let mut fields = definition.to_fields();
    fields.insert("id".to_owned(), id.0.into());
    fields.insert("version".to_owned(), number.into());
    fields.insert("guid".to_owned(), known.map_or_else(|| definition.guid(), |known| known.guid).to_string().into());
    // A known schema may be stored in another form than the request has.
    let text = match known {
        Some(_) => text(candidate.registry, request, candidate.subject, id)?,
        None => formatted(request, definition, || Ok(&candidate.parsed))?,
    };
    fields.insert("schema".to_owned(), text.into());
    Ok(fields)
}
