//! Compares the keywords without schemas: types, lists of values, limits.

use super::model::Node;
use super::problem::problem;
use super::types::Types;
use crate::formats::Incompatibility;
use serde_json::Value;
use std::collections::HashSet;

/// Values or names of a list that are compared in the time of one step.
pub(super) const LISTED_IN_STEP: usize = 16;

/// A limit for something that is counted.
struct Limit {
    keyword: &'static str,
    /// What has the limit.
    types: Types,
    is_maximum: bool,
    /// A minimum that everything fits.
    trivial: f64,
    /// The kinds of the problems if the other schema has no limit, or a wider one.
    added: &'static str,
    tightened: &'static str,
}

const fn maximum(keyword: &'static str, types: Types, added: &'static str, tightened: &'static str) -> Limit {
    Limit { keyword, types, is_maximum: true, trivial: f64::INFINITY, added, tightened }
}

const fn minimum(keyword: &'static str, types: Types, added: &'static str, tightened: &'static str) -> Limit {
    Limit { keyword, types, is_maximum: false, trivial: 0.0, added, tightened }
}

const LIMITS: [Limit; 8] = [
    maximum("maxLength", Types::STRING, "MAX_LENGTH_ADDED", "MAX_LENGTH_DECREASED"),
    minimum("minLength", Types::STRING, "MIN_LENGTH_ADDED", "MIN_LENGTH_INCREASED"),
    maximum("maxItems", Types::ARRAY, "MAX_ITEMS_ADDED", "MAX_ITEMS_DECREASED"),
    minimum("minItems", Types::ARRAY, "MIN_ITEMS_ADDED", "MIN_ITEMS_INCREASED"),
    maximum("maxContains", Types::ARRAY, "MAX_CONTAINS_ADDED", "MAX_CONTAINS_DECREASED"),
    // `contains` alone means one.
    Limit { trivial: 1.0, ..minimum("minContains", Types::ARRAY, "MIN_CONTAINS_ADDED", "MIN_CONTAINS_INCREASED") },
    maximum("maxProperties", Types::OBJECT, "MAX_PROPERTIES_ADDED", "MAX_PROPERTIES_DECREASED"),
    minimum("minProperties", Types::OBJECT, "MIN_PROPERTIES_ADDED", "MIN_PROPERTIES_INCREASED"),
];

/// A limit for numbers, which may exclude itself.
struct Bound {
    keyword: &'static str,
    excludes: bool,
    /// 1 for a maximum. A minimum is the maximum of the negative numbers.
    sign: f64,
    added: &'static str,
    tightened: &'static str,
}

const BOUNDS: [Bound; 4] = [
    Bound { keyword: "maximum", excludes: false, sign: 1.0, added: "MAXIMUM_ADDED", tightened: "MAXIMUM_DECREASED" },
    Bound {
        keyword: "exclusiveMaximum",
        excludes: true,
        sign: 1.0,
        added: "EXCLUSIVE_MAXIMUM_ADDED",
        tightened: "EXCLUSIVE_MAXIMUM_DECREASED",
    },
    Bound { keyword: "minimum", excludes: false, sign: -1.0, added: "MINIMUM_ADDED", tightened: "MINIMUM_INCREASED" },
    Bound {
        keyword: "exclusiveMinimum",
        excludes: true,
        sign: -1.0,
        added: "EXCLUSIVE_MINIMUM_ADDED",
        tightened: "EXCLUSIVE_MINIMUM_INCREASED",
    },
];

/// Compares the types that were written with those that a schema allows.
pub(super) fn compare_types(written: Types, own: &Node) -> Vec<Incompatibility> {
    if written.are_within(own.types) {
        return Vec::new();
    }
    let kept = written.and(own.types).each().len();
    let kind = if kept == written.each().len() {
        // Only fractions are gone.
        "TYPE_NARROWED"
    } else if kept > 0 && own.types.each().len() > 1 && written != Types::ALL {
        "SUM_TYPE_NARROWED"
    } else {
        "TYPE_CHANGED"
    };
    let message = format!("it allows {}, but the other schema allows {}", own.types.in_words(), written.in_words());
    vec![problem(kind, "", message)]
}

/// Compares everything else. `parts` are the schemas that values of the other schema fit, all of them.
pub(super) fn compare_values(parts: &[&Node], written: Types, own: &Node) -> Vec<Incompatibility> {
    let mut found: Vec<Incompatibility> =
        LIMITS.iter().filter_map(|limit| compare_limit(parts, written, own, limit)).collect();
    if written.meets(Types::NUMBER) {
        found.extend(BOUNDS.iter().filter_map(|bound| compare_bound(parts, own, bound)));
        found.extend(compare_multiples(parts, written, own));
    }
    found.extend(compare_lists(parts, written, own));
    if written.meets(Types::STRING) {
        found.extend(compare_patterns(parts, own));
    }
    let is_unique = |node: &Node| node.plain.contains_key("uniqueItems");
    if written.meets(Types::ARRAY) && is_unique(own) && !parts.iter().any(|part| is_unique(part)) {
        let message = "items must be unique, but the other schema allows duplicates";
        found.push(problem("UNIQUE_ITEMS_ADDED", "/uniqueItems", message));
    }
    found
}

fn number(node: &Node, keyword: &str) -> Option<f64> {
    node.plain.get(keyword).and_then(Value::as_f64)
}

fn compare_limit(parts: &[&Node], written: Types, own: &Node, limit: &Limit) -> Option<Incompatibility> {
    let Limit { keyword, types, is_maximum, trivial, added, tightened } = *limit;
    let value = number(own, keyword).filter(|value| written.meets(types) && (is_maximum || *value > trivial))?;
    let others = parts.iter().filter_map(|part| number(part, keyword));
    let Some(other) = others.reduce(if is_maximum { f64::min } else { f64::max }) else {
        let message = format!("{keyword} is {value}, but the other schema has no such limit");
        return Some(problem(added, format!("/{keyword}"), message));
    };
    let fits = if is_maximum { other <= value } else { other >= value };
    if fits {
        return None;
    }
    Some(problem(tightened, format!("/{keyword}"), format!("{keyword} is {value}, but {other} in the other schema")))
}

/// Returns the lower one of two maxima. Each tells whether it excludes itself.
fn lower(a: (f64, bool), b: (f64, bool)) -> (f64, bool) {
    if (b.0, !b.1) < (a.0, !a.1) { b } else { a }
}

fn compare_bound(parts: &[&Node], own: &Node, bound: &Bound) -> Option<Incompatibility> {
    let Bound { keyword, excludes, sign, added, tightened } = *bound;
    let value = number(own, keyword)?;
    let others = BOUNDS.iter().filter(|other| other.sign == sign).flat_map(|other| {
        parts.iter().filter_map(move |part| Some((number(part, other.keyword)? * sign, other.excludes)))
    });
    let Some((other, is_excluded)) = others.reduce(lower) else {
        let message = format!("{keyword} is {value}, but the other schema has no such limit");
        return Some(problem(added, format!("/{keyword}"), message));
    };
    if other < value * sign || (other == value * sign && (is_excluded || !excludes)) {
        return None;
    }
    let message = format!("{keyword} is {value}, but the other schema allows values to {}", other * sign);
    Some(problem(tightened, format!("/{keyword}"), message))
}

fn compare_multiples(parts: &[&Node], written: Types, own: &Node) -> Option<Incompatibility> {
    let value = number(own, "multipleOf")?;
    // Fractions such as 0.1 are not exact.
    let is_multiple = |a: f64, b: f64| ((a / b) - (a / b).round()).abs() < 1e-9;
    let is_integer = written.and(Types::NUMBER).are_within(Types::INTEGER);
    let others: Vec<f64> = parts.iter().filter_map(|part| number(part, "multipleOf")).collect();
    if others.iter().any(|other| is_multiple(*other, value)) || (is_integer && is_multiple(1.0, value)) {
        return None;
    }
    let (kind, other) = match others.first() {
        None => ("MULTIPLE_OF_ADDED", "any number".to_owned()),
        Some(other) if is_multiple(value, *other) => ("MULTIPLE_OF_EXPANDED", format!("multiples of {other}")),
        Some(other) => ("MULTIPLE_OF_CHANGED", format!("multiples of {other}")),
    };
    Some(problem(kind, "/multipleOf", format!("it allows multiples of {value}, but the other schema allows {other}")))
}

fn compare_patterns(parts: &[&Node], own: &Node) -> Option<Incompatibility> {
    let pattern = own.plain.get("pattern")?;
    let mut others = parts.iter().filter_map(|part| part.plain.get("pattern")).peekable();
    let kind = if others.peek().is_none() { "PATTERN_ADDED" } else { "PATTERN_CHANGED" };
    let message = "strings must match a pattern that the other schema does not have";
    (!others.any(|other| other == pattern)).then(|| problem(kind, "/pattern", message))
}

/// Returns what it costs to compare lists of values: the same long one may be there for each property.
pub(super) fn listed_steps(parts: &[&Node], own: &Node) -> usize {
    let count = |node: &Node| listed(node).map_or(0, |(_, values)| values.len());
    match count(own) {
        0 => 0,
        own => (own + parts.iter().map(|part| count(part)).sum::<usize>()) / LISTED_IN_STEP,
    }
}

/// Returns the values that a node allows, if it lists them, and the keyword that does.
fn listed(node: &Node) -> Option<(&'static str, &[Value])> {
    let single = node.plain.get("const").map(|value| ("const", std::slice::from_ref(value)));
    single.or_else(|| Some(("enum", node.plain.get("enum")?.as_array()?.as_slice())))
}

fn compare_lists(parts: &[&Node], written: Types, own: &Node) -> Option<Incompatibility> {
    let (keyword, values) = listed(own)?;
    let path = format!("/{keyword}");
    let mut lists = parts.iter().filter_map(|part| Some(listed(part)?.1.iter().collect::<HashSet<&Value>>()));
    let Some(mut others) = lists.next() else {
        let message = "it allows only certain values, but the other schema also allows others";
        return Some(problem("ENUM_ARRAY_NARROWED", path, message));
    };
    lists.for_each(|list| others.retain(|value| list.contains(value)));
    others.retain(|value| Types::of(value).are_within(written));
    let mut missing = others.clone();
    // Many properties may have the same long list. It is read only until all values are found.
    if missing.is_empty() || values.iter().any(|value| missing.remove(value) && missing.is_empty()) {
        return None;
    }
    let is_part = values.iter().all(|value| others.contains(value));
    let kind = if is_part { "ENUM_ARRAY_NARROWED" } else { "ENUM_ARRAY_CHANGED" };
    Some(problem(kind, path, format!("it lacks {} of the values that the other schema allows", missing.len())))
}
