//! Schemas in Avro.
//!
//! | file | job |
//! | --- | --- |
//! | `ordered_json` | JSON in the order of its text |
//! | `schema` | reads the text |
//! | `defaults` | checks the defaults of fields |
//! | `canonical` | writes the text as registries store it |
//! | `compatibility` | which schemas can read each other's records |
//! | `decode`, `encode` | records to JSON, and back |
//! | `logical_types` | reads decimals, dates and times as they are printed |

mod canonical;
mod compatibility;
mod decode;
mod defaults;
mod encode;
mod logical_types;
pub(super) mod ordered_json;
mod schema;
#[cfg(test)]
mod tests;

use super::field_order;
use super::records::{Budget, RecordError, Style};
use super::{Incompatibility, InvalidSchema, Referenced};
use canonical::Writer;
use compatibility::Comparison;
use ordered_json::Json;
use schema::{NamedType, Reader, Type};
use serde_json::Value;

/// A schema in Avro. [`Parsed`](super::Parsed) says what each method must do.
#[derive(Debug)]
pub struct AvroSchema {
    canonical: String,
    /// The type of the records.
    root: Type,
    /// All types with a name. The first `referenced` ones are defined by other schemas.
    types: Vec<NamedType>,
    referenced: usize,
    /// The first reason for which Apache Avro rejects the schema, although it can be used.
    violation: Option<InvalidSchema>,
}

impl AvroSchema {
    pub(super) fn parse(text: &str, references: &[Referenced]) -> Result<Self, InvalidSchema> {
        let mut reader = Reader::default();
        for reference in references {
            let in_reference =
                |InvalidSchema(why)| InvalidSchema(format!("in the reference {}: {why}", reference.name));
            reader.read(&reference.text).map_err(in_reference)?;
        }
        let referenced = reader.types.len();
        // A new schema may refer to stored ones that would be rejected today.
        reader.violation = None;
        let root = reader.read(text)?;
        let Reader { types, violation, has_forward_references, .. } = reader;
        let canonical = Writer::new(&types, referenced, false).write(&root, "").to_string();
        if has_forward_references && Json::parse(&canonical).is_err() {
            let why = "the schema is nested too deeply once each type is defined where it is first used";
            return Err(InvalidSchema(why.to_owned()));
        }
        Ok(Self { canonical, root, types, referenced, violation })
    }

    pub(super) fn check_new(&self) -> Result<(), InvalidSchema> {
        self.violation.clone().map_or_else(|| defaults::check(&self.root, &self.types, self.referenced), Err)
    }

    pub(super) fn canonical(&self) -> &str {
        &self.canonical
    }

    pub(super) fn normalized(&self) -> String {
        Writer::new(&self.types, self.referenced, true).write(&self.root, "").to_string()
    }

    pub(super) fn meaning(&self) -> String {
        canonical::meaning(&self.root, &self.types)
    }

    pub(super) fn problems_reading(&self, writer: &Self) -> Vec<Incompatibility> {
        Comparison::new(&self.types, &writer.types).problems(&self.root, &writer.root)
    }

    pub(super) fn decode(&self, data: &[u8], style: Style, budget: Budget) -> Result<Value, RecordError> {
        decode::decode(data, &self.root, &self.types, style, budget)
    }

    pub(super) fn encode(&self, value: &Value, style: Style) -> Result<Vec<u8>, RecordError> {
        encode::encode(value, &self.root, &self.types, style, false)
    }

    pub(super) fn encode_strings_as_bytes(&self, value: &Value) -> Result<Vec<u8>, RecordError> {
        encode::encode(value, &self.root, &self.types, Style::Standard, true)
    }

    pub(super) fn text_in_order(&self, value: &Value) -> String {
        field_order::text(value, Some(&self.root), &|of, value| decode::parts(of, value, &self.types))
    }
}
