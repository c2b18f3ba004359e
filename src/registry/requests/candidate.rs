//! The schema in the body of a request, and the search for an equal one.

use crate::errors::invalid_schema;
use crate::formats::Parsed;
use crate::rest::RestRequest;
use crate::schema::{Reference, RestError, SchemaId, SchemaType};
use crate::state::{Definition, Registry, Version, Which};
use serde::Deserialize;
use serde_json::Value;
use std::fmt::Display;
use std::sync::Arc;

/// The largest value of a record with a schema: it fits into a batch of a topic with default settings.
pub(super) const SCHEMA_BYTES_MAX: usize = 1_000_000;

/// The most versions of a subject that are parsed to find an equal schema. Older ones are found only if their text is equal.
const COMPARED_MAX: usize = 100;

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct Body {
    schema: Option<String>,
    schema_type: Option<String>,
    references: Option<Vec<Reference>>,
    id: Option<i32>,
    version: Option<i32>,
    metadata: Option<Value>,
    rule_set: Option<Value>,
    // What follows would change the text of the schema.
    schema_tags_to_add: Option<Value>,
    schema_tags_to_remove: Option<Value>,
    propagate_schema_tags: Option<bool>,
}

/// See the [module](self).
pub(super) struct Candidate {
    /// As it is stored if it is new.
    pub(super) definition: Definition,
    pub(super) parsed: Parsed,
    /// The text as it came. Another registry may have stored it so.
    sent: Arc<str>,
    is_normalized: bool,
    /// The id that the request wants; `None` if any is right.
    pub(super) id: Option<SchemaId>,
    /// The version that the request wants; `None` if any is right.
    pub(super) version: Option<i32>,
}

/// Refuses a schema with too many bytes.
pub(super) fn check_length(length: usize) -> Result<(), RestError> {
    if length <= SCHEMA_BYTES_MAX {
        return Ok(());
    }
    let why =
        format!("the schema has {length} bytes, including references and metadata; the limit is {SCHEMA_BYTES_MAX}");
    Err(RestError::new(42209, why))
}

fn invalid(kind: SchemaType, why: impl Display) -> RestError {
    invalid_schema(format!("Invalid schema of type {}: {why}", kind.name()))
}

impl Body {
    fn check(&self) -> Result<(), RestError> {
        let tags = [&self.schema_tags_to_add, &self.schema_tags_to_remove];
        if tags.into_iter().any(Option::is_some) || self.propagate_schema_tags == Some(true) {
            return Err(RestError::new(
                422,
                "this registry does not write tags into schemas: send the schema with its tags",
            ));
        }
        for (name, value) in [("metadata", &self.metadata), ("ruleSet", &self.rule_set)] {
            if value.as_ref().is_some_and(|value| !value.is_object()) {
                return Err(RestError::new(422, format!("{name}: expected an object")));
            }
        }
        Ok(())
    }

    /// Returns type, text and references. Without a text they are those of the latest version, which then gets other
    /// metadata or rules.
    fn take_schema(
        &mut self,
        latest: Option<&Definition>,
    ) -> Result<(SchemaType, Arc<str>, Vec<Reference>), RestError> {
        let text = self.schema.take().filter(|text| !text.trim().is_empty());
        let Some(text) = text else {
            let latest = latest.ok_or_else(|| invalid_schema("the request has no schema"))?;
            return Ok((latest.kind, Arc::clone(&latest.text), latest.references.clone()));
        };
        check_length(text.len())?;
        let kind = match &self.schema_type {
            None => SchemaType::default(),
            Some(name) => SchemaType::parse(name).ok_or_else(|| {
                invalid_schema(format!("Invalid schema type {name}: expected one of {}", SchemaType::names()))
            })?,
        };
        Ok((kind, text.into(), self.references.take().unwrap_or_default()))
    }
}

impl Candidate {
    /// Reads and parses the schema of a request about a subject.
    pub(super) fn read(registry: &Registry, request: &RestRequest, subject: &str) -> Result<Self, RestError> {
        let mut body: Body = request.json()?;
        body.check()?;
        let latest = registry.latest(subject).and_then(|(_, version)| registry.schemas.get(version.id));
        let latest = latest.map(|schema| &*schema.definition);
        let (kind, sent, mut references) = body.take_schema(latest)?;
        for reference in &mut references {
            if let Some((version, _)) = registry.referenced(reference) {
                reference.version = version;
            }
        }
        let resolved = registry.resolve(&references).map_err(|why| invalid(kind, why))?;
        let parsed = Parsed::parse(kind, &sent, &resolved).map_err(|why| invalid(kind, why))?;
        let is_normalized = request.flag("normalize") || registry.normalizes(subject);
        if is_normalized {
            references.sort();
        }
        let text: Arc<str> = if is_normalized { parsed.normalized().into() } else { parsed.canonical().into() };
        Ok(Self {
            definition: Definition::new(kind, text, references, body.metadata, body.rule_set),
            parsed,
            sent,
            is_normalized,
            id: body.id.filter(|id| *id >= 0).map(SchemaId),
            version: body.version.filter(|version| *version > 0),
        })
    }

    /// Checks what a schema must have that does not come from another registry.
    pub(super) fn check_new(&self) -> Result<(), RestError> {
        self.parsed.check_new().map_err(|why| invalid(self.definition.kind, why))
    }

    /// Returns the same for a request that accepts any id and version.
    pub(super) fn anywhere(self) -> Self {
        Self { id: None, version: None, ..self }
    }

    /// Returns the newest version of a subject that has this schema.
    pub(super) fn find(&self, registry: &Registry, subject: &str, which: Which) -> Option<(i32, Version)> {
        let has_text = |(_, version): &(i32, Version)| self.has_text_of(registry, version.id);
        self.accepted(registry, subject, which).find(has_text).or_else(|| {
            let meaning = self.parsed.meaning(self.is_normalized);
            let means = |(_, version): &(i32, Version)| self.is_meaning_of(registry, version.id, &meaning);
            self.accepted(registry, subject, which).take(COMPARED_MAX).find(means)
        })
    }

    /// Returns the versions of a subject with the id and number that the request wants, the newest first.
    fn accepted(&self, registry: &Registry, subject: &str, which: Which) -> impl Iterator<Item = (i32, Version)> {
        registry.versions(subject, which).rev().filter(move |(number, version)| {
            self.version.is_none_or(|wanted| wanted == *number) && self.id.is_none_or(|wanted| wanted == version.id)
        })
    }

    /// Returns an id under which the schema is known in other subjects.
    pub(super) fn known_id(&self, registry: &Registry, definition: &Definition) -> Option<SchemaId> {
        registry.schemas.id_of(definition).or_else(|| registry.schemas.id_of(&definition.with_text(&self.sent)))
    }

    /// Returns true if an id stands for this schema.
    pub(super) fn is(&self, registry: &Registry, id: SchemaId) -> bool {
        self.has_text_of(registry, id) || self.is_meaning_of(registry, id, &self.parsed.meaning(self.is_normalized))
    }

    fn has_text_of(&self, registry: &Registry, id: SchemaId) -> bool {
        registry.schemas.get(id).is_some_and(|known| {
            let known = &known.definition;
            [&self.definition.text, &self.sent].contains(&&known.text) && self.fits(known)
        })
    }

    /// Compares parsed schemas: other registries store the same schema in another form, and clients send it in several.
    fn is_meaning_of(&self, registry: &Registry, id: SchemaId, meaning: &str) -> bool {
        let known = registry.schemas.get(id).filter(|known| self.fits(&known.definition));
        let known = known.and_then(|_| registry.parsed(id).ok());
        known.is_some_and(|known| known.meaning(self.is_normalized) == meaning)
    }

    fn fits(&self, known: &Definition) -> bool {
        let mut references = known.references.clone();
        if self.is_normalized {
            references.sort();
        }
        // Serializers for Avro send a schema with all types in it, and without references.
        let has_references = self.definition.references.is_empty() || self.definition.references == references;
        has_references && self.definition.fits(known)
    }
}
