//! Reads a schema, and everything that it refers to. Nothing is loaded from elsewhere: references lead into the schema
//! itself, or into those that it was registered with.

use super::model::{Choice, Dependency, Members, Model, Node, Rest};
use super::pattern_size;
use super::problem::segment;
use super::types::Types;
use crate::formats::{InvalidSchema, Referenced};
use crate::tree_size;
use coreline_formats::cold::Gather;
use jsonschema::{Draft, ReferencingError, Registry, Retrieve, Uri};
use serde_json::{Map, Value};
use std::collections::{BTreeSet, HashMap};
use std::error::Error;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering::Relaxed};

/// The address of a schema that has none.
const ADDRESS: &str = "json-schema:///";
/// The keywords without schemas that decide which values fit. `default` does not, but helps readers.
const PLAIN: [&str; 17] = [
    "const",
    "default",
    "enum",
    "exclusiveMaximum",
    "exclusiveMinimum",
    "maxContains",
    "maxItems",
    "maxLength",
    "maxProperties",
    "maximum",
    "minContains",
    "minItems",
    "minLength",
    "minProperties",
    "minimum",
    "multipleOf",
    "pattern",
];
/// Keywords that are no conditions, or those of other schemas.
const BARE: [&str; 11] = [
    "$comment",
    "$defs",
    "$dynamicRef",
    "$id",
    "$recursiveRef",
    "$ref",
    "$schema",
    "allOf",
    "definitions",
    "description",
    "title",
];
/// Which keywords are about which type.
const MEANT: [(Types, &[&str]); 4] = [
    (
        Types::OBJECT,
        &[
            "additionalProperties",
            "maxProperties",
            "minProperties",
            "patternProperties",
            "properties",
            "propertyNames",
            "required",
        ],
    ),
    (Types::ARRAY, &["additionalItems", "contains", "items", "maxItems", "minItems", "prefixItems", "uniqueItems"]),
    (Types::STRING, &["maxLength", "minLength", "pattern"]),
    (Types::NUMBER, &["exclusiveMaximum", "exclusiveMinimum", "maximum", "minimum", "multipleOf"]),
];

/// Reads a schema, which may break rules of its version.
pub(super) fn read(schema: &Value, draft: Draft, references: References) -> Result<Model, InvalidSchema> {
    let copied_bytes = Arc::clone(&references.copied_bytes);
    let builder = Registry::new().draft(draft).retriever(references).retrieve_known_draft_meta_schemas(false);
    let prepared = builder.add(ADDRESS, schema).and_then(|builder| builder.prepare());
    // The library replaces the errors of the retriever.
    if copied_bytes.load(Relaxed) > COPIED_BYTES_MAX {
        return Err(InvalidSchema(TOO_MANY_ADDRESSES.to_owned()));
    }
    let registry = prepared.map_err(|cause| leads_nowhere(&cause))?;
    let address = jsonschema::uri::from_str(ADDRESS).map_err(|cause| leads_nowhere(&cause))?;
    let root = registry.resolver(address).lookup("#").map_err(|cause| leads_nowhere(&cause))?;
    let (schema, resolver, draft) = root.into_inner();
    let mut reader = Reader { registry: &registry, nodes: Vec::new(), known: HashMap::new(), waiting: Vec::new() };
    reader.add(schema, resolver.base_uri(), draft);
    while let Some(next) = reader.waiting.pop() {
        let node = reader.node(&next)?;
        if let Some(place) = reader.nodes.get_mut(next.position) {
            *place = node;
        }
    }
    Ok(Model { nodes: reader.nodes })
}

fn leads_nowhere(cause: &ReferencingError) -> InvalidSchema {
    InvalidSchema(match cause {
        ReferencingError::Unretrievable { uri, .. } => {
            format!("the schema refers to {uri}, which is not among the references that it is registered with")
        }
        other => format!("a reference in the schema cannot be resolved: {other}"),
    })
}

/// The schemas that a schema was registered with, by name.
pub(super) struct References {
    named: Vec<Reference>,
    /// What further addresses of the same references have copied.
    copied_bytes: Arc<AtomicUsize>,
}

struct Reference {
    name: String,
    schema: Value,
    tree_bytes: usize,
    is_retrieved: AtomicBool,
}

/// Each address that leads to a reference gets a copy of it. All copies after the first ones may take this much memory.
const COPIED_BYTES_MAX: usize = 16 << 20;
const TOO_MANY_ADDRESSES: &str = "its references are reached by too many different addresses; use one address for each";

impl References {
    pub(super) fn parse(references: &[Referenced], draft: Draft) -> Result<Self, InvalidSchema> {
        let mut parsed = Vec::with_capacity(references.len());
        for Referenced { name, text } in references {
            let mut schema: Value = serde_json::from_str(text).map_err(|cause| {
                InvalidSchema(format!(
                    "the reference {name} must also be a JSON Schema, but is not valid JSON: {cause}"
                ))
            })?;
            if draft.detect(&schema) == Draft::Unknown
                && let Some(keywords) = schema.as_object_mut()
            {
                // It is read as a schema of the same version as the one that refers to it.
                keywords.remove("$schema");
            }
            let tree_bytes = text.len() + tree_size::up_to(text.as_bytes(), usize::MAX);
            parsed.push(Reference { name: name.clone(), schema, tree_bytes, is_retrieved: false.into() });
        }
        Ok(Self { named: parsed, copied_bytes: Arc::default() })
    }

    /// Returns the memory that their regular expressions take in a validator.
    pub(super) fn pattern_bytes(&self) -> usize {
        self.named.iter().map(|reference| pattern_size::of_schema(&reference.schema)).sum()
    }

    /// See [`super::validate::negated_bytes`].
    pub(super) fn negated_bytes(&self) -> usize {
        self.named.iter().map(|reference| super::validate::negated_bytes(&reference.schema)).max().unwrap_or(0)
    }
}

impl Retrieve for References {
    fn retrieve(&self, address: &Uri<String>) -> Result<Value, Box<dyn Error + Send + Sync>> {
        // Names are addresses, or relative to that of a schema.
        let is_meant = |name: &str| {
            let name = name.trim_start_matches(['.', '/']).trim_end_matches('#');
            address.as_str().strip_suffix(name).is_some_and(|before| before.is_empty() || before.ends_with('/'))
        };
        let meant = self.named.iter().filter(|reference| is_meant(&reference.name));
        let meant = meant.max_by_key(|reference| reference.name.len()).ok_or("no reference has this name")?;
        let bytes = if meant.is_retrieved.swap(true, Relaxed) { meant.tree_bytes } else { 0 };
        if self.copied_bytes.fetch_add(bytes, Relaxed) + bytes > COPIED_BYTES_MAX {
            return Err(TOO_MANY_ADDRESSES.into());
        }
        Ok(meant.schema.clone())
    }
}

/// A schema that is not read yet.
struct Waiting<'r> {
    position: usize,
    schema: &'r Value,
    /// The address of the document that it is in.
    address: Arc<Uri<String>>,
    draft: Draft,
}

struct Reader<'r> {
    registry: &'r Registry<'r>,
    nodes: Vec<Node>,
    /// The position of each schema by its place in memory: several references may lead to it.
    known: HashMap<*const Value, usize>,
    waiting: Vec<Waiting<'r>>,
}

impl<'r> Reader<'r> {
    /// Returns the position of a schema, which is read later.
    fn add(&mut self, schema: &'r Value, address: Arc<Uri<String>>, draft: Draft) -> usize {
        let position = self.nodes.len();
        let known = *self.known.entry(std::ptr::from_ref(schema)).or_insert(position);
        if known == position {
            self.nodes.push(Node::default());
            self.waiting.push(Waiting { position, schema, address, draft });
        }
        known
    }

    /// Adds a part of a schema.
    fn part(&mut self, schema: &'r Value, of: &Waiting<'r>) -> Result<usize, InvalidSchema> {
        let draft = of.draft.detect(schema);
        let part = draft.create_resource_ref(schema);
        if part.id().is_none() {
            return Ok(self.add(schema, Arc::clone(&of.address), draft));
        }
        let inside = self.registry.resolver((*of.address).clone()).in_subresource(part);
        let address = inside.map_err(|cause| leads_nowhere(&cause))?.base_uri();
        Ok(self.add(schema, address, draft))
    }

    /// Adds what a reference leads to.
    fn target(&mut self, reference: &str, of: &Waiting<'r>) -> Result<usize, InvalidSchema> {
        let found = self.registry.resolver((*of.address).clone()).lookup(reference);
        let (schema, resolver, draft) = found.map_err(|cause| leads_nowhere(&cause))?.into_inner();
        Ok(self.add(schema, resolver.base_uri(), draft))
    }

    fn node(&mut self, at: &Waiting<'r>) -> Result<Node, InvalidSchema> {
        let Value::Object(keywords) = at.schema else {
            return Ok(if *at.schema == Value::Bool(false) { Node::default() } else { Node::bare() });
        };
        let mut node = Node::bare();
        for keyword in ["$ref", "$recursiveRef", "$dynamicRef"] {
            if let Some(reference) = keywords.get(keyword).and_then(Value::as_str) {
                node.all.push((String::new(), self.target(reference, at)?));
            }
        }
        if at.draft <= Draft::Draft7 && !node.all.is_empty() {
            // Up to this version, nothing else beside a reference counts.
            return Ok(node);
        }
        node.is_bare = keywords.keys().all(|keyword| BARE.contains(&keyword.as_str()));
        node.types = types(keywords);
        let is_meant = |words: &[&str]| words.iter().any(|word| keywords.contains_key(*word));
        let meant = MEANT.iter().filter(|(_, words)| is_meant(words)).map(|(types, _)| *types);
        node.meant = meant.fold(Types::NONE, Types::or);
        node.plain = plain(keywords);
        node.required = names(keywords.get("required"));
        for (index, schema) in list(keywords, "allOf").iter().enumerate() {
            node.all.push((format!("/allOf/{index}"), self.part(schema, at)?));
        }
        for keyword in ["anyOf", "oneOf"].into_iter().filter(|keyword| keywords.contains_key(*keyword)) {
            let members = list(keywords, keyword).iter().map(|schema| self.part(schema, at));
            node.choices.push(Choice { keyword, members: members.collect::<Result<_, _>>()? });
        }
        for keyword in ["not", "if", "then", "else", "contains", "propertyNames"] {
            if let Some(schema) = keywords.get(keyword) {
                node.single.insert(keyword, self.part(schema, at)?);
            }
        }
        self.dependencies(&mut node, keywords, at)?;
        node.properties = self.properties(keywords, at)?;
        node.items = self.items(keywords, at)?;
        if at.draft < Draft::Draft202012 && node.items.keyword == "prefixItems" {
            // A validator of this version does not know that keyword.
            let single = ["items", "additionalItems"].into_iter().filter_map(|keyword| keywords.get(keyword));
            for schema in single.filter(|schema| schema.is_object()).chain(list(keywords, "items")) {
                node.hidden_of_items.push(self.part(schema, at)?);
            }
        }
        Ok(node)
    }

    fn dependencies(
        &mut self,
        node: &mut Node,
        keywords: &'r Map<String, Value>,
        at: &Waiting<'r>,
    ) -> Result<(), InvalidSchema> {
        for keyword in ["dependencies", "dependentRequired", "dependentSchemas"] {
            for (name, needed) in entries(keywords, keyword) {
                let path = format!("/{keyword}/{}", segment(name));
                if needed.is_array() {
                    let needed = names(Some(needed));
                    node.required_with.insert(name.clone(), Dependency { path, needed });
                } else {
                    let needed = self.part(needed, at)?;
                    let replaced = node.fits_with.insert(name.clone(), Dependency { path, needed });
                    node.hidden.extend(replaced.map(|dependency| dependency.needed));
                }
            }
        }
        Ok(())
    }

    fn properties(&mut self, keywords: &'r Map<String, Value>, at: &Waiting<'r>) -> Result<Members, InvalidSchema> {
        let mut members = Members { keyword: "properties", ..Members::default() };
        for (name, schema) in entries(keywords, "properties") {
            members.named.insert(name.clone(), self.part(schema, at)?);
        }
        for (pattern, schema) in entries(keywords, "patternProperties") {
            members.patterns.insert(pattern.clone(), self.part(schema, at)?);
        }
        let kinds = ("ADDITIONAL_PROPERTIES_REMOVED", "ADDITIONAL_PROPERTIES_NARROWED");
        members.rest = self.rest(keywords, "additionalProperties", kinds, at)?;
        if !keywords.contains_key("additionalProperties") {
            let kinds = ("UNEVALUATED_PROPERTIES_REMOVED", "UNEVALUATED_PROPERTIES_NARROWED");
            members.unevaluated = self.rest(keywords, "unevaluatedProperties", kinds, at)?;
        }
        Ok(members)
    }

    fn items(&mut self, keywords: &'r Map<String, Value>, at: &Waiting<'r>) -> Result<Members, InvalidSchema> {
        const ADDITIONAL: (&str, &str) = ("ADDITIONAL_ITEMS_REMOVED", "ADDITIONAL_ITEMS_NARROWED");
        // Since 2020, `prefixItems` is what was `items` before, and `items` what was `additionalItems`.
        let (keyword, rest, kinds) = match (keywords.get("prefixItems"), keywords.get("items")) {
            (Some(Value::Array(_)), _) => ("prefixItems", "items", ADDITIONAL),
            (_, Some(Value::Array(_))) => ("items", "additionalItems", ADDITIONAL),
            _ => ("items", "items", ("SCHEMA_ADDED", "SCHEMA_ADDED")),
        };
        let mut members = Members { keyword, ..Members::default() };
        for (index, schema) in list(keywords, keyword).iter().enumerate() {
            members.named.insert(index.to_string(), self.part(schema, at)?);
        }
        members.rest = self.rest(keywords, rest, kinds, at)?;
        if !keywords.contains_key(rest) {
            let kinds = ("UNEVALUATED_ITEMS_REMOVED", "UNEVALUATED_ITEMS_NARROWED");
            members.unevaluated = self.rest(keywords, "unevaluatedItems", kinds, at)?;
        }
        Ok(members)
    }

    /// Reads the schema of members without one of their own, unless it allows everything.
    fn rest(
        &mut self,
        keywords: &'r Map<String, Value>,
        keyword: &'static str,
        (removed, narrowed): (&'static str, &'static str),
        at: &Waiting<'r>,
    ) -> Result<Option<Rest>, InvalidSchema> {
        let is_limit =
            |schema: &&Value| **schema != Value::Bool(true) && schema.as_object().is_none_or(|s| !s.is_empty());
        let Some(schema) = keywords.get(keyword).filter(is_limit) else { return Ok(None) };
        Ok(Some(Rest { keyword, schema: self.part(schema, at)?, removed, narrowed }))
    }
}

fn list<'r>(keywords: &'r Map<String, Value>, keyword: &str) -> &'r [Value] {
    keywords.get(keyword).and_then(Value::as_array).map_or(&[], Vec::as_slice)
}

fn entries<'r>(keywords: &'r Map<String, Value>, keyword: &str) -> impl Iterator<Item = (&'r String, &'r Value)> {
    keywords.get(keyword).and_then(Value::as_object).into_iter().flatten()
}

fn names(list: Option<&Value>) -> BTreeSet<String> {
    let names = list.and_then(Value::as_array).into_iter().flatten();
    names.filter_map(Value::as_str).map(str::to_owned).gather()
}

fn types(keywords: &Map<String, Value>) -> Types {
    let mut types = keywords.get("type").map_or(Types::ALL, Types::named);
    if let Some(Value::Array(values)) = keywords.get("enum") {
        types = types.and(values.iter().map(Types::of).fold(Types::NONE, Types::or));
    }
    keywords.get("const").map_or(types, |value| types.and(Types::of(value)))
}

fn plain(keywords: &Map<String, Value>) -> Map<String, Value> {
    let known = PLAIN.iter().filter_map(|keyword| Some(((*keyword).to_owned(), keywords.get(*keyword)?.clone())));
    let mut plain: Map<String, Value> = known.gather();
    if let Some(is_unique @ Value::Bool(true)) = keywords.get("uniqueItems") {
        plain.insert("uniqueItems".to_owned(), is_unique.clone());
    }
    for (limit, exclusive) in [("maximum", "exclusiveMaximum"), ("minimum", "exclusiveMinimum")] {
        // In draft 4, `exclusiveMaximum` says whether `maximum` itself is excluded.
        if let Some(Value::Bool(is_exclusive)) = plain.get(exclusive) {
            let limit = if *is_exclusive { plain.remove(limit) } else { None };
            plain.remove(exclusive);
            plain.extend(limit.map(|limit| (exclusive.to_owned(), limit)));
        }
    }
    plain
}
