//! Gets schemas through the registry's REST interface, as a serializer would, so the registry checks the user's permissions
//! for every request. Only the parsing is cached.

use super::caller::Caller;
use crate::registry::has_write_rules;
use bytes::Bytes;
use coreline_registry::formats::Referenced;
use coreline_registry::rest::{RestAnswer, RestMethod, RestRequest};
use coreline_registry::wire::Identifier;
use coreline_registry::{Counted, Reference, SchemaType};
use coreline_rest_messages::{ApiError, Format, SchemaChoice, UsedSchema, code};
use serde::Deserialize;
use serde_json::{Map, Value, json};
use std::cell::RefCell;
use std::collections::{BTreeSet, VecDeque};
use std::sync::{Arc, Weak};

/// The most schemas that one schema refers to, directly or not.
const REFERENCES_MAX: usize = 100;
/// The limits of the cache. The most recent schema stays even if its text is larger.
const CACHED_MAX: usize = 64;
const CACHED_BYTES_MAX: usize = 1 << 20;

/// A schema that is ready for use.
#[derive(Clone, Debug)]
pub(super) struct Schema {
    pub(super) used: Arc<UsedSchema>,
    pub(super) parsed: Arc<Counted>,
}

/// The fields of the registry's responses that matter here.
#[derive(Debug, Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
struct Described {
    id: Option<i32>,
    version: Option<i32>,
    schema_type: SchemaType,
    schema: String,
    references: Vec<Reference>,
    /// Lists of rules, by their phase.
    rule_set: Option<Map<String, Value>>,
}

/// Everything on which a parsed schema depends. An id would not do, because a deleted one can be imported again.
#[derive(Debug, PartialEq, Eq)]
struct Definition {
    kind: SchemaType,
    text: String,
    references: Vec<Referenced>,
}

impl Definition {
    fn bytes(&self) -> usize {
        self.text.len() + self.references.iter().map(|referenced| referenced.text.len()).sum::<usize>()
    }
}

/// The schemas that were parsed most recently, newest first.
#[derive(Debug, Default)]
pub(super) struct ParsedSchemas(RefCell<VecDeque<(Definition, Weak<Counted>)>>);

impl ParsedSchemas {
    fn get(&self, definition: &Definition) -> Option<Arc<Counted>> {
        self.0.borrow().iter().find(|(known, _)| known == definition).and_then(|(_, parsed)| parsed.upgrade())
    }

    fn insert(&self, definition: Definition, parsed: Weak<Counted>) {
        let mut all = self.0.borrow_mut();
        all.retain(|(_, parsed)| parsed.strong_count() > 0);
        all.push_front((definition, parsed));
        all.truncate(CACHED_MAX);
        while all.len() > 1 && all.iter().map(|(known, _)| known.bytes()).sum::<usize>() > CACHED_BYTES_MAX {
            all.pop_back();
        }
    }
}

/// The registry as one user sees it.
#[derive(Debug)]
pub(super) struct Source<'a> {
    caller: &'a Caller,
}

fn invalid(message: impl Into<String>) -> ApiError {
    ApiError::new(code::INVALID_SCHEMA, message)
}

const fn format_of(kind: SchemaType) -> Format {
    match kind {
        SchemaType::Avro => Format::Avro,
        SchemaType::Json => Format::JsonSchema,
        SchemaType::Protobuf => Format::Protobuf,
    }
}

impl<'a> Source<'a> {
    pub(super) const fn new(caller: &'a Caller) -> Self {
        Self { caller }
    }

    /// Returns the schema that a request has chosen for a subject. One that it gives as text is registered.
    pub(super) async fn chosen(&self, choice: &SchemaChoice, subject: String) -> Result<Schema, ApiError> {
        let described = if let Some(id) = choice.id {
            let described = self.get(&["schemas", "ids", &id.to_string()], &[("subject", &subject)]).await?;
            Described { id: Some(id), ..described }
        } else if let Some(text) = &choice.text {
            let kind = SchemaType::ALL.iter().copied().find(|kind| Some(format_of(*kind)) == choice.format);
            let (schema_type, schema) = (kind.unwrap_or_default(), text.clone());
            let body = json!({ "schemaType": schema_type, "schema": schema }).to_string();
            let registered = self.ask(RestMethod::Post, &["subjects", &subject, "versions"], &[], body.into()).await?;
            // Reading it back would need the permission to read the topic.
            Described { schema_type, schema, ..registered }
        } else {
            let version = choice.version.map_or_else(|| "latest".to_owned(), |version| version.to_string());
            self.get(&["subjects", &subject, "versions", &version], &[]).await?
        };
        let id = described.id.ok_or_else(|| invalid("the registry has returned no schema id"))?;
        if has_write_rules(described.rule_set.as_ref()) {
            return Err(invalid(format!("schema {id} has rules, which the REST proxy cannot run: use a Kafka client")));
        }
        let used = UsedSchema { format: format_of(described.schema_type), subject, id, version: described.version };
        let parsed =
            self.load(described, choice.format).await.map_err(|error| error.at(format_args!("schema {id}")))?;
        Ok(Schema { used: Arc::new(used), parsed })
    }

    /// Returns the schema that a record of a subject names.
    pub(super) async fn identified(
        &self,
        id: Identifier,
        subject: &str,
        format: Format,
    ) -> Result<Arc<Counted>, ApiError> {
        let described = match id {
            Identifier::Id(id) => self.get(&["schemas", "ids", &id.to_string()], &[("subject", subject)]).await?,
            Identifier::Guid(guid) => self.get(&["schemas", "guids", &guid.to_string()], &[]).await?,
        };
        self.load(described, Some(format)).await
    }

    async fn load(&self, described: Described, expected: Option<Format>) -> Result<Arc<Counted>, ApiError> {
        let Described { schema_type: kind, schema: text, references, .. } = described;
        if let Some(expected) = expected.filter(|expected| *expected != format_of(kind)) {
            return Err(invalid(format!(
                "expected a schema of type {}, got {}",
                expected.name(),
                format_of(kind).name()
            )));
        }
        self.parse(Definition { kind, text, references: self.resolve(references).await? }).await
    }

    /// Returns everything that a schema refers to, each after what it refers to itself.
    async fn resolve(&self, references: Vec<Reference>) -> Result<Vec<Referenced>, ApiError> {
        let (mut resolved, mut seen) = (Vec::new(), BTreeSet::new());
        // A depth-first search. Each level has a schema, and those of its references that were not visited yet.
        let mut path = vec![(None, references.into_iter())];
        while let Some((_, rest)) = path.last_mut() {
            let Some(Reference { name, subject, version }) = rest.find(|next| seen.insert(next.name.clone())) else {
                resolved.extend(path.pop().and_then(|(referenced, _)| referenced));
                continue;
            };
            if seen.len() > REFERENCES_MAX {
                return Err(invalid(format!("the schema refers to more than {REFERENCES_MAX} schemas")));
            }
            let found =
                self.get(&["subjects", &subject, "versions", &version.to_string()], &[("deleted", "true")]).await?;
            path.push((Some(Referenced { name, text: found.schema.into() }), found.references.into_iter()));
        }
        Ok(resolved)
    }

    async fn parse(&self, definition: Definition) -> Result<Arc<Counted>, ApiError> {
        let cache = &self.caller.shared.schemas;
        if let Some(parsed) = cache.get(&definition) {
            return Ok(parsed);
        }
        let budget = self.caller.shared.app.registry.budget();
        let parse = move || (budget.parse(definition.kind, &definition.text, &definition.references, None), definition);
        let (parsed, definition) = self.caller.on_worker(parse).await?;
        let parsed = parsed.map_err(|error| refusal(error.status, &error.message))?;
        let parsed = Arc::new(parsed.map_err(|error| invalid(error.to_string()))?);
        cache.insert(definition, self.caller.shared.app.registry.budget().keep(&parsed));
        Ok(parsed)
    }

    async fn get(&self, path: &[&str], query: &[(&str, &str)]) -> Result<Described, ApiError> {
        // The subjects of references then include their context.
        let query = [query, &[("referenceFormat", "qualified")]].concat();
        self.ask(RestMethod::Get, path, &query, Bytes::new()).await
    }

    async fn ask(
        &self,
        method: RestMethod,
        path: &[&str],
        query: &[(&str, &str)],
        body: Bytes,
    ) -> Result<Described, ApiError> {
        let path = path.iter().map(|part| (*part).to_owned()).collect();
        let query = query.iter().map(|(name, value)| ((*name).to_owned(), (*value).to_owned())).collect();
        let (registry, request) = (&self.caller.shared.app.registry, RestRequest { method, path, query, body });
        let RestAnswer { status, body } = registry.ask(&self.caller.user, request).await;
        match status {
            200 => serde_json::from_value(body).map_err(|error| invalid(format!("schema registry: {error}"))),
            _ => Err(refusal(status, body["message"].as_str().unwrap_or_default())),
        }
    }
}

/// Returns the proxy's error for an HTTP status of the registry.
fn refusal(status: u16, message: &str) -> ApiError {
    let code = match status {
        403 => code::FORBIDDEN,
        409 => code::SCHEMA_CONFLICT,
        500.. => code::RETRIABLE,
        _ => code::INVALID_SCHEMA,
    };
    ApiError::new(code, format!("schema registry: {message}"))
}
