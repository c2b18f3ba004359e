//! Writes a decoded record with its fields in the order of its schema. A `serde_json::Value` has them sorted by name.

use super::avro::ordered_json::Json;
use serde_json::Value;
use std::collections::HashSet;
use std::fmt::Write as _;

/// A larger JSON Schema is not consulted, because it is parsed again for each record.
const JSON_SCHEMA_BYTES_MAX: usize = 64 << 10;
/// The longest chain of `$ref` that is followed.
const REFERENCES_MAX: usize = 8;

/// What a schema says about the inside of an object or an array. `T` is a type in that schema.
pub(super) struct Parts<'a, T> {
    /// The fields in their order, each with its type if that is known.
    pub(super) fields: Vec<(&'a str, Option<T>)>,
    /// The type of items, and of all other members.
    pub(super) others: Option<T>,
}

impl<T> Default for Parts<'_, T> {
    fn default() -> Self {
        Self { fields: Vec::new(), others: None }
    }
}

/// Returns the JSON text of a value of the type `of`. Members that are no fields follow the fields.
pub(super) fn text<'a, T: Copy>(value: &Value, of: Option<T>, parts: &dyn Fn(T, &Value) -> Parts<'a, T>) -> String {
    let mut out = String::new();
    write(value, of, parts, &mut out);
    out
}

fn write<'a, T: Copy>(value: &Value, of: Option<T>, parts: &dyn Fn(T, &Value) -> Parts<'a, T>, out: &mut String) {
    let comma = |index| if index == 0 { "" } else { "," };
    match (value, of) {
        (Value::Array(items), Some(of)) => {
            let others = parts(of, value).others;
            out.push('[');
            for (index, item) in items.iter().enumerate() {
                out.push_str(comma(index));
                write(item, others, parts, out);
            }
            out.push(']');
        }
        (Value::Object(members), Some(of)) => {
            let (Parts { fields, others }, mut seen) = (parts(of, value), HashSet::new());
            let known = fields.into_iter().filter_map(|(name, of)| Some((members.get_key_value(name)?, of)));
            let all = known.chain(members.iter().map(|member| (member, others)));
            out.push('{');
            for (index, ((name, member), of)) in all.filter(|((name, _), _)| seen.insert(*name)).enumerate() {
                let _ = write!(out, "{}{}:", comma(index), Value::from(name.as_str()));
                write(member, of, parts, out);
            }
            out.push('}');
        }
        _ => {
            let _ = write!(out, "{value}");
        }
    }
}

/// Does the same for a JSON Schema, by its `properties`, its `items`, and its references to its own parts.
pub(super) fn text_by_json_schema(value: &Value, schema: &str) -> String {
    let root = if schema.len() <= JSON_SCHEMA_BYTES_MAX { Json::parse(schema).ok() } else { None };
    let Some(root) = &root else { return value.to_string() };
    text(value, Some(root), &|of, value| json_parts(of, value, root))
}

fn json_parts<'a>(of: &'a Json, value: &Value, root: &'a Json) -> Parts<'a, &'a Json> {
    let target = |of: &&'a Json| -> Option<&'a Json> {
        let pointer = of.get("$ref")?.as_str()?.strip_prefix('#')?;
        pointer.split('/').skip(1).try_fold(root, |outer, name| outer.get(name))
    };
    let of = std::iter::successors(Some(of), target).take(REFERENCES_MAX).last().unwrap_or(of);
    if value.is_array() {
        return Parts { fields: Vec::new(), others: of.get("items") };
    }
    let fields = of.get("properties").into_iter().flat_map(Json::entries).map(|(name, of)| (name.as_str(), Some(of)));
    Parts { fields: fields.collect(), others: of.get("additionalProperties") }
}
