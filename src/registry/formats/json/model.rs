//! A schema as it is compared: references lead to what they name, and keywords that differ between the versions of JSON
//! Schema have one form.

use super::types::Types;
use serde_json::{Map, Value};
use std::collections::{BTreeMap, BTreeSet};

/// A schema and everything that it refers to.
#[derive(Debug)]
pub(super) struct Model {
    /// The schema itself is the first one. Others are known by their position.
    pub(super) nodes: Vec<Node>,
}

/// One schema or subschema. The default is `false`, which no value fits.
#[derive(Debug, Default)]
pub(super) struct Node {
    /// True if there is no condition, besides those of the schemas that this one refers to.
    pub(super) is_bare: bool,
    /// The types that `type`, `enum` and `const` allow.
    pub(super) types: Types,
    /// The types that the other keywords are about. Many schemas say `properties`, and mean `"type": "object"`, too.
    pub(super) meant: Types,
    /// Keywords that have no schemas, such as `maxLength`.
    pub(super) plain: Map<String, Value>,
    /// Schemas that values must fit, too, with their paths: `/allOf/1`. That of `$ref` is empty.
    pub(super) all: Vec<(String, usize)>,
    /// `anyOf` and `oneOf`.
    pub(super) choices: Vec<Choice>,
    /// The schemas under `not`, `if`, `then`, `else`, `contains` and `propertyNames`.
    pub(super) single: BTreeMap<&'static str, usize>,
    /// Names that an object must have.
    pub(super) required: BTreeSet<String>,
    /// Names that an object must have if it has another one.
    pub(super) required_with: BTreeMap<String, Dependency<BTreeSet<String>>>,
    /// Schemas that an object must fit if it has a name.
    pub(super) fits_with: BTreeMap<String, Dependency<usize>>,
    pub(super) properties: Members,
    pub(super) items: Members,
    /// Schemas that another keyword hides from comparisons, but a validator may apply to the value.
    pub(super) hidden: Vec<usize>,
    /// The same for each item.
    pub(super) hidden_of_items: Vec<usize>,
}

impl Node {
    /// Returns `true`, which every value fits.
    pub(super) fn bare() -> Self {
        Self { is_bare: true, types: Types::ALL, ..Self::default() }
    }
}

/// What counts if an object has a property.
#[derive(Debug)]
pub(super) struct Dependency<T> {
    /// Where it is: `/dependencies/a`.
    pub(super) path: String,
    pub(super) needed: T,
}

/// Schemas of which values must fit at least one.
#[derive(Debug)]
pub(super) struct Choice {
    pub(super) keyword: &'static str,
    pub(super) members: Vec<usize>,
}

/// What a schema says of the properties of objects, or of the items of arrays, whose names are `0`, `1` …
#[derive(Debug, Default)]
pub(super) struct Members {
    /// The keyword of `named`.
    pub(super) keyword: &'static str,
    pub(super) named: BTreeMap<String, usize>,
    /// Schemas by regular expressions for names.
    pub(super) patterns: BTreeMap<String, usize>,
    /// The schema of all others, unless any value is allowed.
    pub(super) rest: Option<Rest>,
    /// As `rest`, but only for names of which no schema beside this one says anything.
    pub(super) unevaluated: Option<Rest>,
}

/// The schema of members without one of their own.
#[derive(Debug)]
pub(super) struct Rest {
    pub(super) keyword: &'static str,
    pub(super) schema: usize,
    /// The kind of the problem if the schema allows nothing, but the other one does.
    pub(super) removed: &'static str,
    /// The kind of the problem if the other schema allows any value.
    pub(super) narrowed: &'static str,
}
