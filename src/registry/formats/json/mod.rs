//! Schemas in JSON Schema: drafts 4, 6 and 7, 2019-09 and 2020-12.
//!
//! The stored text keeps the order of keys, as that of other registries does: two schemas that differ in it are different,
//! unless a request asks to normalize them.
//!
//! | file | job |
//! | --- | --- |
//! | `text` | the text without blanks |
//! | `read`, `model` | follows references; what is left to compare |
//! | `compare` | why a schema cannot read what another one has written |
//! | `values`, `members`, `objects` | the keywords, one after the other |
//! | `patterns` | regular expressions |
//! | `pattern_size` | the memory of compiled regular expressions |
//! | `validate` | checks records before they are written |
//! | `types`, `problem` | sets of types; problems and their paths |

mod compare;
mod members;
mod model;
mod objects;
mod pattern_size;
mod patterns;
mod problem;
mod read;
mod text;
mod types;
mod validate;
mod values;

#[cfg(test)]
mod tests;

use super::records::{Budget, RecordError};
use super::{Incompatibility, InvalidSchema, Referenced};
use coreline_formats::{Error, failure};
use jsonschema::{Draft, ValidationError, Validator, draft201909, draft202012};
use model::Model;
use serde_json::{Value, json};
use std::sync::{LazyLock, OnceLock};

/// A longer message is shortened: it leaves out the wrong value.
const MESSAGE_LEN_MAX: usize = 300;

/// The most memory for the regular expressions of one validator.
const PATTERN_BYTES_MAX: usize = 64 << 20;

/// A schema in JSON Schema. [`Parsed`](super::Parsed) says what each method must do.
#[derive(Debug)]
pub struct JsonSchema {
    canonical: String,
    model: Model,
    references: Vec<Referenced>,
    /// What the regular expressions take in the validator.
    pattern_bytes: usize,
    /// What the largest subschema of a `not` takes.
    not_bytes: usize,
    /// Built when the first record is encoded: most schemas are only stored and compared.
    validator: OnceLock<Result<Validator, Error>>,
}

impl JsonSchema {
    pub(super) fn parse(text: &str, references: &[Referenced]) -> Result<Self, InvalidSchema> {
        let schema = to_value(text)?;
        let parsed = read::References::parse(references, draft_of(&schema))?;
        let pattern_bytes = pattern_size::of_schema(&schema) + parsed.pattern_bytes();
        let not_bytes = validate::negated_bytes(&schema).max(parsed.negated_bytes());
        let model = read::read(&schema, draft_of(&schema), parsed)?;
        let canonical = text::without_blanks(text);
        Ok(Self {
            canonical,
            model,
            references: references.to_vec(),
            pattern_bytes,
            not_bytes,
            validator: OnceLock::new(),
        })
    }

    /// Returns the memory that the first encoding of a record adds.
    pub(crate) fn validator_bytes(&self) -> usize {
        if self.pattern_bytes <= PATTERN_BYTES_MAX { self.pattern_bytes } else { 0 }
    }

    /// Other registries check less: theirs may have `examples` that are a text, or `"required": true`.
    pub(super) fn check_new(&self) -> Result<(), InvalidSchema> {
        let schema = to_value(&self.canonical)?;
        check(&schema, draft_of(&schema))
    }

    pub(super) fn canonical(&self) -> &str {
        &self.canonical
    }

    pub(super) fn normalized(&self) -> String {
        // Objects are sorted when they are read.
        let sorted = serde_json::from_str(&self.canonical).map(|schema: Value| schema.to_string());
        sorted.unwrap_or_else(|_| self.canonical.clone())
    }

    pub(super) fn problems_reading(&self, writer: &Self) -> Vec<Incompatibility> {
        compare::compare(&self.model, &writer.model)
    }

    pub(super) fn decode(&self, data: &[u8], mut budget: Budget) -> Result<Value, RecordError> {
        budget.charge(data.len().saturating_add(crate::tree_size::up_to(data, usize::MAX)))?;
        serde_json::from_slice(data).map_err(|cause| format!("expected JSON: {cause}").into())
    }

    pub(super) fn encode(&self, value: &Value) -> Result<Vec<u8>, RecordError> {
        let validator = self.validator.get_or_init(|| {
            if self.pattern_bytes > PATTERN_BYTES_MAX {
                let [needed, most] = [self.pattern_bytes, PATTERN_BYTES_MAX].map(|bytes| bytes >> 20);
                return Err(failure!("its patterns may take {needed} MiB, and the limit is {most}; use maxLength instead of long repetitions"));
            }
            let schema = to_value(&self.canonical).map_err(|why| why.0)?;
            validate::compile(&schema, draft_of(&schema), &self.references, &self.model)
        });
        let validator = validator.as_ref().map_err(|why| format!("the schema cannot validate records: {why}"))?;
        validate::validate(validator, value, validate::steps(&self.model, value)?, self.not_bytes)?;
        Ok(value.to_string().into_bytes())
    }
}

fn to_value(text: &str) -> Result<Value, InvalidSchema> {
    serde_json::from_str(text).map_err(|cause| InvalidSchema(format!("a JSON Schema must be valid JSON: {cause}")))
}

/// Returns the version of a schema. Without `$schema`, or with an unknown one, other registries take draft 7, too.
fn draft_of(schema: &Value) -> Draft {
    match Draft::Draft7.detect(schema) {
        Draft::Unknown => Draft::Draft7,
        known => known,
    }
}

static DRAFT_4: LazyLock<Validator> = LazyLock::new(|| rules(Draft::Draft4, "http://json-schema.org/draft-04/schema#"));
static DRAFT_6: LazyLock<Validator> = LazyLock::new(|| rules(Draft::Draft6, "http://json-schema.org/draft-06/schema#"));
static DRAFT_7: LazyLock<Validator> = LazyLock::new(|| rules(Draft::Draft7, "http://json-schema.org/draft-07/schema#"));

/// Returns the rules of an old version, which are a schema themselves. In the library's own ones, regular expressions must be
/// those of JavaScript.
fn rules(draft: Draft, address: &str) -> Validator {
    let rules = jsonschema::options().with_draft(draft).with_format("regex", patterns::is_pattern);
    rules.build(&json!({ "$ref": address })).expect("the library has the schemas of all versions")
}

/// Checks a schema by the rules of its version.
fn check(schema: &Value, draft: Draft) -> Result<(), InvalidSchema> {
    let (version, checked) = match draft {
        Draft::Draft4 => ("draft 4", DRAFT_4.validate(schema)),
        Draft::Draft6 => ("draft 6", DRAFT_6.validate(schema)),
        Draft::Draft7 => ("draft 7", DRAFT_7.validate(schema)),
        Draft::Draft201909 => ("draft 2019-09", draft201909::meta::validate(schema)),
        _ => ("draft 2020-12", draft202012::meta::validate(schema)),
    };
    checked.map_err(|cause: ValidationError<'_>| {
        let (path, mut told) = (cause.instance_path(), cause.to_string());
        if told.len() > MESSAGE_LEN_MAX {
            // It repeats a part of the schema.
            told = cause.masked().to_string();
        }
        InvalidSchema(format!("not valid in JSON Schema {version}, at #{path}: {told}"))
    })
}
