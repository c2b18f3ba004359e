//! Validates records. The library has no limits of its own: a few lines of a schema can make it recurse without end, or take
//! exponential time. A walk through the schema and the record therefore first finds an upper bound for its work.

use super::super::Referenced;
use super::super::records::{DEPTH_MAX, RecordError};
use super::MESSAGE_LEN_MAX;
use super::model::{Members, Model, Node};
use super::read::References;
use crate::tree_size;
use coreline_formats::{Error, failure};
use jsonschema::{Draft, ValidationError, Validator};
use serde_json::Value;

/// The most subschemas that may be applied within each other, over all levels of a record.
const APPLIED_MAX: usize = 500;
/// A step applies one subschema to one value. Between these limits, a record may take 4 steps for each such pair.
const STEPS_MIN: usize = 100_000;
const STEPS_MAX: usize = 10_000_000;
/// The most memory for the copies of `not` subschemas in the errors that explain a failure.
const COPIED_BYTES_MAX: usize = 8 << 20;

/// Compiles a schema to validate records.
pub(super) fn compile(
    schema: &Value,
    draft: Draft,
    references: &[Referenced],
    model: &Model,
) -> Result<Validator, Error> {
    let mut chains = vec![None; model.nodes.len()];
    if (0..model.nodes.len()).any(|node| chain_length(model, node, &mut chains, 0).is_none()) {
        return Err(failure!(
            "`$ref`, `allOf` and similar keywords form a cycle, or a chain of more than {APPLIED_MAX}"
        ));
    }
    let own = schema.to_string();
    let texts = references.iter().map(|reference| &*reference.text).chain([own.as_str()]);
    let anchors = texts.flat_map(|text| text.matches("\"$dynamicAnchor\"").chain(text.matches("\"$recursiveAnchor\"")));
    // The walk cannot tell which of them a reference means.
    if anchors.count() > 1 {
        return Err("more than one `$dynamicAnchor` or `$recursiveAnchor` is not supported".into());
    }
    let references = References::parse(references, draft).map_err(|why| why.0)?;
    jsonschema::options()
        .with_draft(draft)
        .with_retriever(references)
        .build(schema)
        .map_err(|cause| message(&cause).into())
}

/// Returns the most steps that the validation of a record can take, or an error if it exceeds a limit.
pub(super) fn steps(model: &Model, value: &Value) -> Result<usize, RecordError> {
    let limit = count_values(value, 0)?.saturating_mul(4 * model.nodes.len()).clamp(STEPS_MIN, STEPS_MAX);
    let mut walk = Walk { model, steps: 0, limit };
    walk.apply(0, value, 0)?;
    Ok(walk.steps)
}

/// Validates a record that takes at most so many [`steps`]. `not_bytes` is the [size](negated_bytes) of a `not` at most.
pub(super) fn validate(
    validator: &Validator,
    value: &Value,
    steps: usize,
    not_bytes: usize,
) -> Result<(), RecordError> {
    // To explain a failure, the library keeps an error for each step within `anyOf` and `oneOf`. That of a `not` has a copy of it.
    if steps > STEPS_MIN || steps.saturating_mul(not_bytes) > COPIED_BYTES_MAX {
        let why = "the record is not valid under the schema, and too large to tell where";
        return if validator.is_valid(value) { Ok(()) } else { Err(why.into()) };
    }
    validator.validate(value).map_err(|cause| {
        let path = cause.instance_path().to_string();
        path.split('/').skip(1).collect::<Vec<_>>().into_iter().rev().fold(message(&cause).into(), in_step)
    })
}

/// Returns the memory of the largest subschema of a `not`.
pub(super) fn negated_bytes(schema: &Value) -> usize {
    let of_entry = |(key, value): (&String, &Value)| {
        if key != "not" {
            return negated_bytes(value);
        }
        let text = value.to_string();
        text.len() + tree_size::up_to(text.as_bytes(), usize::MAX)
    };
    match schema {
        Value::Object(entries) => entries.iter().map(of_entry).max().unwrap_or(0),
        Value::Array(items) => items.iter().map(negated_bytes).max().unwrap_or(0),
        _ => 0,
    }
}

/// Adds a step of a JSON Pointer to the path of an error.
fn in_step(error: RecordError, step: &str) -> RecordError {
    match step.parse() {
        Ok(index) => error.in_item(index),
        Err(_) => error.in_field(&step.replace("~1", "/").replace("~0", "~")),
    }
}

fn message(cause: &ValidationError<'_>) -> String {
    let mut message = cause.to_string();
    if message.len() > MESSAGE_LEN_MAX {
        // It repeats the value.
        message = cause.masked().to_string();
        message.truncate(message.floor_char_boundary(MESSAGE_LEN_MAX));
    }
    message.replace(char::is_control, " ")
}

fn count_values(value: &Value, depth: usize) -> Result<usize, RecordError> {
    let add = |sum: usize, member| Ok(sum + count_values(member, depth + 1)?);
    match value {
        Value::Array(_) | Value::Object(_) if depth + 1 == DEPTH_MAX => Err(RecordError::too_deep(depth)),
        Value::Array(items) => items.iter().try_fold(1, add),
        Value::Object(members) => members.values().try_fold(1, add),
        _ => Ok(1),
    }
}

/// Returns the length of the longest chain of subschemas that begins with `node` and applies to one value; `None` if it
/// exceeds [`APPLIED_MAX`], as a cycle does. `chains` has the lengths that are known.
fn chain_length(model: &Model, node: usize, chains: &mut [Option<usize>], depth: usize) -> Option<usize> {
    if chains[node].is_none() && depth < APPLIED_MAX {
        let mut longest = 0;
        for next in applied_in_place(&model.nodes[node], |_| true) {
            longest = longest.max(chain_length(model, next, chains, depth + 1)?);
        }
        chains[node] = Some(longest + 1);
    }
    chains[node].filter(|length| *length <= APPLIED_MAX)
}

/// Returns the subschemas that apply to the same value as `node`.
fn applied_in_place(node: &Node, has_property: impl Fn(&str) -> bool) -> Vec<usize> {
    let all = node.all.iter().map(|(_, schema)| schema);
    let choices = node.choices.iter().flat_map(|choice| &choice.members);
    let conditions = ["not", "if", "then", "else"].into_iter().filter_map(|keyword| node.single.get(keyword));
    let dependent = node.fits_with.iter().filter(|(name, _)| has_property(name)).map(|(_, with)| &with.needed);
    all.chain(choices).chain(conditions).chain(dependent).chain(&node.hidden).copied().collect()
}

/// Applies every subschema that may apply, and checks nothing.
struct Walk<'a> {
    model: &'a Model,
    steps: usize,
    limit: usize,
}

impl Walk<'_> {
    fn charge(&mut self, steps: usize) -> Result<(), RecordError> {
        self.steps += steps;
        if self.steps > self.limit {
            let why = "simplify the `anyOf`, `oneOf` and `allOf` of the schema, or send a smaller record";
            return Err(format!("validation may take more than {} steps; {why}", self.limit).into());
        }
        Ok(())
    }

    fn apply(&mut self, node: usize, value: &Value, depth: usize) -> Result<(), RecordError> {
        if depth == APPLIED_MAX {
            return Err(format!("the record is nested more than {APPLIED_MAX} subschemas deep").into());
        }
        let (node, before) = (&self.model.nodes[node], self.steps);
        self.charge(1 + node.fits_with.len())?;
        for schema in applied_in_place(node, |name| value.get(name).is_some()) {
            self.apply(schema, value, depth + 1)?;
        }
        for (index, item) in value.as_array().into_iter().flatten().enumerate() {
            let name = if node.items.named.is_empty() { String::new() } else { index.to_string() };
            self.member(&node.items, &name, node.single.get("contains"), item, depth)?;
            node.hidden_of_items.iter().try_for_each(|schema| self.apply(*schema, item, depth + 1))?;
        }
        for (name, member) in value.as_object().into_iter().flatten() {
            self.member(&node.properties, name, None, member, depth)?;
            node.single.get("propertyNames").map_or(Ok(()), |schema| self.apply(*schema, &Value::Null, depth + 1))?;
        }
        // To find what is unevaluated, the library applies the other keywords again.
        if node.properties.unevaluated.is_some() || node.items.unevaluated.is_some() {
            self.charge(self.steps - before)?;
        }
        Ok(())
    }

    fn member(
        &mut self,
        members: &Members,
        name: &str,
        also: Option<&usize>,
        value: &Value,
        depth: usize,
    ) -> Result<(), RecordError> {
        self.charge(1)?;
        let rest = members.rest.as_ref().or(members.unevaluated.as_ref()).map(|rest| &rest.schema);
        let own = members.named.get(name).or(rest);
        let mut schemas = own.into_iter().chain(members.patterns.values()).chain(also);
        schemas.try_for_each(|schema| self.apply(*schema, value, depth + 1))
    }
}
