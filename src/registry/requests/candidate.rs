//! The schema in the body of a request, and the search for an equal one.

use super::unsupported;
use crate::contract;
use crate::errors::invalid_schema;
use crate::records::{Config, SCHEMA_BYTES_MAX};
use crate::rest::RestRequest;
use crate::schema::{Reference, RestError, SchemaId, SchemaType};
use crate::schema_memory_limit::Counted;
use crate::state::{Definition, Registry, Version, Which};
use coreline_formats::cold::Order;
use serde::Deserialize;
use serde_json::Value;
use std::fmt::Display;
use std::sync::Arc;

/// The most versions of a subject that are parsed to find an equal schema. Older ones are found only if their text is equal.
const COMPARED_MAX: usize = 100;

/// The version in a request that is satisfied only by the latest version, or else by a new one.
const LATEST: i32 = -1;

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
    schema_tags_to_add: Option<Vec<Value>>,
    schema_tags_to_remove: Option<Vec<Value>>,
    propagate_schema_tags: Option<bool>,
}

/// See the [module](self).
pub(super) struct Candidate<'a> {
    pub(super) registry: &'a Registry,
    pub(super) subject: &'a str,
    /// The settings of the subject, including inherited ones.
    pub(super) config: Config,
    /// With the metadata and the rules of the request.
    pub(super) definition: Definition,
    /// With the metadata and the rules that it has as a new version.
    pub(super) completed: Definition,
    pub(super) parsed: Counted,
    /// The text as it came. Another registry may have stored it so.
    sent: Arc<str>,
    is_normalized: bool,
    /// The id that the request wants; `None` if any is right.
    pub(super) id: Option<SchemaId>,
    /// The version that the request wants; `None` if any is right.
    pub(super) version: Option<i32>,
    /// True if the request accepts no older version than the [latest](LATEST).
    pub(super) wants_latest: bool,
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
        let has_tags = |tags: &Option<Vec<Value>>| tags.as_ref().is_some_and(|tags| !tags.is_empty());
        let changes_tags = [
            ("schemaTagsToAdd", has_tags(&self.schema_tags_to_add)),
            ("schemaTagsToRemove", has_tags(&self.schema_tags_to_remove)),
            ("propagateSchemaTags", self.propagate_schema_tags == Some(true)),
        ];
        if let Some((field, _)) = changes_tags.into_iter().find(|(_, is_set)| *is_set) {
            return Err(unsupported(422, &format!("{field}: send the schema with its tags")));
        }
        self.metadata.iter().try_for_each(|metadata| contract::check_metadata("metadata", metadata))?;
        self.rule_set.iter().try_for_each(|rule_set| contract::check_rule_set("ruleSet", rule_set))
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

impl<'a> Candidate<'a> {
    /// Reads and parses the schema of a request about a subject.
    pub(super) fn read(registry: &'a Registry, request: &RestRequest, subject: &'a str) -> Result<Self, RestError> {
        let mut body: Body = request.json()?;
        body.check()?;
        let (latest, config) = (registry.latest_definition(subject), registry.settings.config(subject));
        let (kind, sent, mut references) = body.take_schema(latest)?;
        for reference in &mut references {
            if let Some((version, _)) = registry.referenced(subject, reference) {
                reference.version = version;
            }
        }
        let resolved = registry.resolve(subject, &references).map_err(|why| invalid(kind, why))?;
        let parsed = registry.budget.parse(kind, &sent, &resolved, None)?.map_err(|why| invalid(kind, why))?;
        let is_normalized = request.flag("normalize") || config.normalize == Some(true);
        if is_normalized {
            references.order();
        }
        let text: Arc<str> = if is_normalized { parsed.normalized().into() } else { parsed.canonical().into() };
        let definition = Definition::new(kind, text, references, body.metadata, body.rule_set);
        Ok(Self {
            registry,
            subject,
            completed: definition.completed(latest, &config),
            config,
            definition,
            parsed,
            sent,
            is_normalized,
            id: body.id.filter(|id| *id >= 0).map(SchemaId),
            version: body.version.filter(|version| *version > 0),
            wants_latest: body.version == Some(LATEST),
        })
    }

    /// Checks what a schema must have that does not come from another registry.
    pub(super) fn check_new(&self) -> Result<(), RestError> {
        self.parsed.check_new().map_err(|why| invalid(self.definition.kind, why))
    }

    /// Returns the same for a request that accepts any id and version.
    pub(super) fn anywhere(self) -> Self {
        Self { id: None, version: None, wants_latest: false, ..self }
    }

    /// Returns the version that the metadata of the request state.
    pub(super) fn stated_version(&self) -> Option<i32> {
        self.definition.stated_version()?.parse().ok()
    }

    /// Returns the version of the subject that has this schema, with the metadata and the rules of `wanted`. Of several, it is
    /// the one that the request states, or else the newest.
    pub(super) fn find(&self, wanted: &Definition, which: Which) -> Result<Option<(i32, Version)>, RestError> {
        if let Some(found) = self.accepted(which).find(|(_, version)| self.has_text_of(wanted, version.id)) {
            return Ok(Some(found));
        }
        let meaning = self.parsed.meaning(self.is_normalized);
        for found in self.accepted(which).take(COMPARED_MAX) {
            if self.is_meaning_of(wanted, found.1.id, &meaning)? {
                return Ok(Some(found));
            }
        }
        Ok(None)
    }

    /// Returns the versions of the subject with the id and number that the request wants, in the order of preference.
    fn accepted(&self, which: Which) -> impl Iterator<Item = (i32, Version)> {
        let all = move || {
            self.registry.versions(self.subject, which).rev().take(if self.wants_latest { 1 } else { usize::MAX })
        };
        let stated = self.stated_version().and_then(|stated| all().find(|(number, _)| *number == stated));
        stated.into_iter().chain(all()).filter(move |(number, version)| {
            self.version.is_none_or(|wanted| wanted == *number) && self.id.is_none_or(|wanted| wanted == version.id)
        })
    }

    /// Returns an id under which the schema is known in other subjects.
    pub(super) fn known_id(&self, definition: &Definition) -> Option<SchemaId> {
        let id_of = |definition: &Definition| self.registry.schemas.id_of(self.subject, definition);
        id_of(definition).or_else(|| id_of(&definition.with_text(&self.sent)))
    }

    /// Returns true if an id stands for this schema.
    pub(super) fn is(&self, id: SchemaId) -> Result<bool, RestError> {
        let wanted = &self.definition;
        Ok(self.has_text_of(wanted, id) || self.is_meaning_of(wanted, id, &self.parsed.meaning(self.is_normalized))?)
    }

    fn has_text_of(&self, wanted: &Definition, id: SchemaId) -> bool {
        self.registry.schemas.get(self.subject, id).is_some_and(|known| {
            let known = &known.definition;
            [&wanted.text, &self.sent].contains(&&known.text) && self.fits(wanted, known)
        })
    }

    /// Compares parsed schemas: other registries store the same schema in another form, and clients send it in several.
    fn is_meaning_of(&self, wanted: &Definition, id: SchemaId, meaning: &str) -> Result<bool, RestError> {
        let known = self.registry.schemas.get(self.subject, id).filter(|known| self.fits(wanted, &known.definition));
        match known.map(|_| self.registry.parsed_in(self.subject, id, Some(&self.parsed))) {
            Some(Ok(known)) => Ok(known.meaning(self.is_normalized) == meaning),
            // Otherwise the schema would be registered twice.
            Some(Err(error)) if error.is_unavailable() => Err(error),
            // A version that this node can never parse beside the new schema must not close the subject to all others.
            _ => Ok(false),
        }
    }

    fn fits(&self, wanted: &Definition, known: &Definition) -> bool {
        let mut references = known.references.clone();
        if self.is_normalized {
            references.order();
        }
        // Serializers for Avro send a schema with all types in it, and without references.
        let has_references = wanted.references.is_empty() || wanted.references == references;
        has_references && wanted.fits(known)
    }
}
