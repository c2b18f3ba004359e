//! What the text of a schema says, with all that registries keep: documentation, defaults, aliases, and the order of
//! properties. The library `apache_avro` drops some of it, and a small text can make its parser copy gigabytes.

use super::super::InvalidSchema;
use super::ordered_json::Json;
use regex::{Captures, Regex};
use serde_json::Value;
use std::collections::{HashMap, HashSet};
use std::sync::LazyLock;

/// The types that every schema can use.
pub(super) const PRIMITIVES: [&str; 8] = ["null", "boolean", "int", "long", "float", "double", "bytes", "string"];
/// The longest name, with its namespace if it has one. A namespace is kept for each of its types, and the names of fields and
/// symbols for each time that a record has them.
const NAME_BYTES_MAX: usize = 500;
/// The attributes of a type that are no properties.
const OF_TYPES: [&str; 10] =
    ["type", "name", "namespace", "doc", "fields", "items", "values", "symbols", "size", "aliases"];
/// The attributes of a field that are no properties.
const OF_FIELDS: [&str; 6] = ["name", "type", "doc", "default", "order", "aliases"];

/// A type where it is used.
#[derive(Debug)]
pub(super) struct Type {
    pub(super) shape: Shape,
    /// What the specification does not define, and logical types.
    pub(super) properties: Vec<(String, Json)>,
}

#[derive(Debug)]
pub(super) enum Shape {
    /// One of [`PRIMITIVES`].
    Primitive(&'static str),
    Array(Box<Type>),
    Map(Box<Type>),
    Union(Vec<Type>),
    /// The place of a type with a name in [`Reader::types`].
    Named(usize),
}

impl Shape {
    /// Returns the name of the type, to tell it to people.
    pub(super) fn name<'a>(&self, types: &'a [NamedType]) -> &'a str {
        match self {
            Self::Primitive(name) => name,
            Self::Array(_) => "array",
            Self::Map(_) => "map",
            Self::Union(_) => "union",
            Self::Named(place) => &types[*place].name,
        }
    }
}

impl From<Shape> for Type {
    fn from(shape: Shape) -> Self {
        Self { shape, properties: Vec::new() }
    }
}

/// A type with a name. It is defined where it is used first.
#[derive(Debug)]
pub(super) struct NamedType {
    /// The name with its namespace.
    pub(super) name: String,
    /// Earlier names, with their namespaces.
    pub(super) aliases: Vec<String>,
    pub(super) doc: Option<String>,
    pub(super) definition: Definition,
    pub(super) properties: Vec<(String, Json)>,
}

#[derive(Debug)]
pub(super) enum Definition {
    Record {
        /// `record`, or `error` in the schemas of protocols.
        keyword: &'static str,
        fields: Vec<Field>,
    },
    Enum {
        symbols: Vec<String>,
        /// What counts for a reader that does not know a symbol.
        default: Option<String>,
    },
    /// So many bytes.
    Fixed(usize),
}

#[derive(Debug)]
pub(super) struct Field {
    pub(super) name: String,
    pub(super) of: Type,
    pub(super) doc: Option<String>,
    pub(super) default: Option<Json>,
    /// How records are sorted by it, if not in ascending order.
    pub(super) order: Option<String>,
    pub(super) aliases: Vec<String>,
    pub(super) properties: Vec<(String, Json)>,
}

/// Returns the namespace of a full name; nothing if it has none.
pub(super) fn namespace(name: &str) -> &str {
    name.rsplit_once('.').map_or("", |(namespace, _)| namespace)
}

/// Returns a full name without its namespace.
pub(super) fn short_name(name: &str) -> &str {
    name.rsplit_once('.').map_or(name, |(_, short)| short)
}

/// Returns the full name of something that is called `name` in a namespace.
fn full_name(name: &str, namespace: &str) -> String {
    if name.contains('.') || namespace.is_empty() {
        name.trim_start_matches('.').to_owned()
    } else {
        format!("{namespace}.{name}")
    }
}

/// Returns true for a name without dots. Registries take letters of all languages.
fn is_name(name: &str) -> bool {
    name.len() <= NAME_BYTES_MAX
        && name.starts_with(|c: char| c.is_alphabetic() || c == '_')
        && name.chars().all(|c| c.is_alphanumeric() || c == '_')
}

/// Returns the first name that is not valid, or there for the second time.
fn first_wrong<'a>(mut names: impl Iterator<Item = &'a str>) -> Option<&'a str> {
    let mut known = HashSet::new();
    names.find(|name| !is_name(name) || !known.insert(*name))
}

/// Reads schemas, one after the other. Each can use the named types of those before it.
#[derive(Debug, Default)]
pub(super) struct Reader {
    pub(super) types: Vec<NamedType>,
    places: HashMap<String, usize>,
    /// The way to the part that is being read: `fields/2`, `type`.
    path: Vec<String>,
}

impl Reader {
    /// Reads the next schema.
    pub(super) fn read(&mut self, text: &str) -> Result<Type, InvalidSchema> {
        // What is not closed goes to the end. Otherwise, the whole text is searched for the end of each one.
        static COMMENTS_AND_TEXTS: LazyLock<Regex> = LazyLock::new(|| {
            Regex::new(r#"(?s)//[^\n]*|/\*.*?(?:\*/|\z)|"(?:\\.|[^"\\])*"?"#).expect("a valid expression")
        });
        let json = serde_json::from_str::<Json>(text).or_else(|_| {
            // Avro's parser in Java skips comments, and so do other registries. With blanks in their place, errors name
            // the right line.
            let code = COMMENTS_AND_TEXTS.replace_all(text, |found: &Captures<'_>| {
                let part = &found[0];
                if part.starts_with('"') { part.to_owned() } else { part.replace(|c: char| c != '\n', " ") }
            });
            serde_json::from_str(&code)
        });
        let json = json.map_err(|cause| InvalidSchema(format!("an Avro schema must be valid JSON: {cause}")))?;
        self.any(&json, "")
    }

    fn invalid(&self, why: &str) -> InvalidSchema {
        InvalidSchema(if self.path.is_empty() { why.to_owned() } else { format!("/{}: {why}", self.path.join("/")) })
    }

    /// Reads a part of what is being read.
    fn below<T>(
        &mut self,
        step: impl Into<String>,
        read: impl FnOnce(&mut Self) -> Result<T, InvalidSchema>,
    ) -> Result<T, InvalidSchema> {
        self.path.push(step.into());
        let part = read(self)?;
        self.path.pop();
        Ok(part)
    }

    fn any(&mut self, json: &Json, namespace: &str) -> Result<Type, InvalidSchema> {
        match json {
            Json::Plain(Value::String(name)) => Ok(self.by_name(name, namespace)?.into()),
            Json::List(branches) => self.union(branches, namespace),
            Json::Object(_) => self.object(json, namespace),
            Json::Plain(other) => Err(self.invalid(&format!("expected a type, got {other}"))),
        }
    }

    fn by_name(&self, name: &str, namespace: &str) -> Result<Shape, InvalidSchema> {
        if let Some(primitive) = PRIMITIVES.iter().find(|primitive| **primitive == name) {
            return Ok(Shape::Primitive(primitive));
        }
        // A type without a namespace is known in all of them.
        let place = self.places.get(&full_name(name, namespace)).or_else(|| self.places.get(name));
        place.map(|place| Shape::Named(*place)).ok_or_else(|| {
            self.invalid(&match name {
                "record" | "enum" | "fixed" | "array" | "map" => {
                    format!(r#"{name} needs an object of its own: "type": {{"type": "{name}", …}}"#)
                }
                _ => {
                    format!("unknown type `{name}`; define it first, or add a reference to the schema that defines it")
                }
            })
        })
    }

    fn union(&mut self, branches: &[Json], namespace: &str) -> Result<Type, InvalidSchema> {
        let mut types = Vec::new();
        let mut names = HashSet::new();
        for (number, branch) in branches.iter().enumerate() {
            let branch = self.below(number.to_string(), |reader| {
                let branch = reader.any(branch, namespace)?;
                let name = branch.shape.name(&reader.types);
                if name == "union" {
                    return Err(reader.invalid("a union cannot directly contain another union"));
                }
                if !names.insert(name.to_owned()) {
                    return Err(reader.invalid(&format!("the union has {name} twice")));
                }
                Ok(branch)
            })?;
            types.push(branch);
        }
        Ok(Shape::Union(types).into())
    }

    fn object(&mut self, object: &Json, namespace: &str) -> Result<Type, InvalidSchema> {
        let kind = object.get("type").ok_or_else(|| self.invalid("`type` is missing"))?;
        let Some(kind) = kind.as_str() else {
            return self.below("type", |reader| reader.any(kind, namespace));
        };
        let shape = match kind {
            "record" | "error" | "enum" | "fixed" => return self.definition(kind, object, namespace),
            "array" => Shape::Array(Box::new(self.part(object, "items", namespace)?)),
            "map" => Shape::Map(Box::new(self.part(object, "values", namespace)?)),
            name => self.by_name(name, namespace)?,
        };
        // The properties of a type with a name are those of its definition.
        let properties = if matches!(shape, Shape::Named(_)) { Vec::new() } else { properties(object, &OF_TYPES) };
        Ok(Type { shape, properties })
    }

    /// Reads the type in an attribute.
    fn part(&mut self, object: &Json, attribute: &str, namespace: &str) -> Result<Type, InvalidSchema> {
        let part = object.get(attribute).ok_or_else(|| self.invalid(&format!("`{attribute}` is missing")))?;
        self.below(attribute, |reader| reader.any(part, namespace))
    }

    fn definition(&mut self, kind: &str, object: &Json, outer: &str) -> Result<Type, InvalidSchema> {
        let name = self.text(object, "name")?;
        let name = full_name(name, object.get("namespace").and_then(Json::as_str).unwrap_or(outer));
        if name.len() > NAME_BYTES_MAX {
            return Err(self.invalid(&format!("a name can have at most {NAME_BYTES_MAX} bytes, got {}", name.len())));
        }
        // Libraries take any namespace: that of Debezium's schemas has the name of a server, often with a dash.
        if !is_name(short_name(&name)) || PRIMITIVES.contains(&name.as_str()) {
            return Err(self.invalid(&format!("a type cannot have the name `{name}`")));
        }
        let place = self.types.len();
        if self.places.insert(name.clone(), place).is_some() {
            return Err(self.invalid(&format!("the type `{name}` is defined twice")));
        }
        let definition = match kind {
            "enum" => self.enumeration(object)?,
            "fixed" => Definition::Fixed(self.size(object)?),
            _ => Definition::Record { keyword: if kind == "error" { "error" } else { "record" }, fields: Vec::new() },
        };
        let mut properties = properties(object, &OF_TYPES);
        if kind == "enum" {
            properties.retain(|(key, _)| key != "default");
        }
        let aliases = self.texts(object, "aliases")?;
        let aliases = aliases.iter().map(|alias| full_name(alias, namespace(&name))).collect();
        let doc = optional_text(object, "doc");
        self.types.push(NamedType { name: name.clone(), aliases, doc, definition, properties });
        if matches!(kind, "record" | "error") {
            let inner = match namespace(&name) {
                "" => outer,
                own => own,
            };
            let read = self.fields(object, inner)?;
            if let Definition::Record { fields, .. } = &mut self.types[place].definition {
                *fields = read;
            }
        }
        Ok(Shape::Named(place).into())
    }

    fn enumeration(&self, object: &Json) -> Result<Definition, InvalidSchema> {
        let symbols = self.texts(object, "symbols")?;
        if let Some(wrong) = first_wrong(symbols.iter().map(String::as_str)) {
            return Err(self.invalid(&format!("the symbol `{wrong}` is a duplicate or not a valid name")));
        }
        let default = optional_text(object, "default");
        if let Some(default) = default.as_ref().filter(|default| !symbols.contains(default)) {
            return Err(self.invalid(&format!("the default `{default}` is not one of the symbols")));
        }
        Ok(Definition::Enum { symbols, default })
    }

    fn size(&self, object: &Json) -> Result<usize, InvalidSchema> {
        let size = object.get("size").map(Json::to_value).and_then(|size| size.as_u64());
        let size = size.and_then(|size| i32::try_from(size).ok()).and_then(|size| usize::try_from(size).ok());
        size.ok_or_else(|| self.invalid("a fixed needs a `size`, the number of its bytes"))
    }

    fn fields(&mut self, object: &Json, namespace: &str) -> Result<Vec<Field>, InvalidSchema> {
        let Some(Json::List(list)) = object.get("fields") else {
            return Err(self.invalid("a record needs a list of `fields`"));
        };
        let mut fields = Vec::new();
        for (number, field) in list.iter().enumerate() {
            fields.push(self.below(format!("fields/{number}"), |reader| reader.field(field, namespace))?);
        }
        match first_wrong(fields.iter().map(|field| field.name.as_str())) {
            None => Ok(fields),
            Some(wrong) => Err(self.invalid(&format!("the field `{wrong}` is a duplicate or not a valid name"))),
        }
    }

    fn field(&mut self, field: &Json, namespace: &str) -> Result<Field, InvalidSchema> {
        let order = optional_text(field, "order").map(|order| order.to_ascii_lowercase());
        if let Some(wrong) = order.as_ref().filter(|o| !["ascending", "descending", "ignore"].contains(&o.as_str())) {
            return Err(self.invalid(&format!("`order` must be ascending, descending or ignore, not {wrong}")));
        }
        Ok(Field {
            name: self.text(field, "name")?.to_owned(),
            of: self.part(field, "type", namespace)?,
            doc: optional_text(field, "doc"),
            default: field.get("default").cloned(),
            order: order.filter(|order| order != "ascending"),
            aliases: self.texts(field, "aliases")?,
            properties: properties(field, &OF_FIELDS),
        })
    }

    fn text<'a>(&self, object: &'a Json, attribute: &str) -> Result<&'a str, InvalidSchema> {
        let text = object.get(attribute).and_then(Json::as_str);
        text.ok_or_else(|| self.invalid(&format!("`{attribute}` is missing, or is not a string")))
    }

    /// Reads a list of texts; nothing if there is none.
    fn texts(&self, object: &Json, attribute: &str) -> Result<Vec<String>, InvalidSchema> {
        let texts = match object.get(attribute) {
            None => Some(Vec::new()),
            Some(Json::List(items)) => items.iter().map(|item| item.as_str().map(str::to_owned)).collect(),
            Some(_) => None,
        };
        texts.ok_or_else(|| self.invalid(&format!("`{attribute}` is not a list of strings")))
    }
}

fn optional_text(object: &Json, attribute: &str) -> Option<String> {
    object.get(attribute).and_then(Json::as_str).map(str::to_owned)
}

fn properties(object: &Json, others: &[&str]) -> Vec<(String, Json)> {
    object.entries().iter().filter(|(key, _)| !others.contains(&key.as_str())).cloned().collect()
}
