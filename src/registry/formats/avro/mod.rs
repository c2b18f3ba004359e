//! Schemas in Avro.
//!
//! | file | job |
//! | --- | --- |
//! | `ordered_json` | JSON in the order of its text |
//! | `schema` | reads the text |
//! | `defaults` | checks the defaults of fields |
//! | `canonical` | writes the text as registries store it |
//! | `compatibility` | which schemas can read each other's records |
//! | `decode` | decodes records |

mod canonical;
mod compatibility;
mod decode;
mod defaults;
mod ordered_json;
mod schema;
#[cfg(test)]
mod tests;

use super::{Incompatibility, InvalidSchema, Referenced};
use apache_avro::types::Value as AvroValue;
use canonical::Writer;
use compatibility::Comparison;
use decode::{Layouts, to_json};
use schema::{NamedType, Reader, Shape, Type};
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
    layouts: Layouts,
}

impl AvroSchema {
    pub(super) fn parse(text: &str, references: &[Referenced]) -> Result<Self, InvalidSchema> {
        let mut reader = Reader::default();
        let mut schemas = Vec::new();
        for reference in references {
            let in_reference =
                |InvalidSchema(why)| InvalidSchema(format!("in the reference {}: {why}", reference.name));
            schemas.push(reader.read(&reference.text).map_err(in_reference)?);
        }
        let referenced = reader.types.len();
        schemas.push(reader.read(text)?);
        let types = reader.types;
        let layouts = Layouts::new(&schemas, &types).map_err(InvalidSchema)?;
        let root = schemas.pop().ok_or_else(|| InvalidSchema("there is no schema".to_owned()))?;
        let canonical = Writer::new(&types, referenced, false).write(&root, "").to_string();
        Ok(Self { canonical, root, types, referenced, layouts })
    }

    pub(super) fn check_new(&self) -> Result<(), InvalidSchema> {
        defaults::check(&self.types, self.referenced)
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

    pub(super) fn decode(&self, data: &[u8]) -> Result<Value, String> {
        let value = match (self.layouts.decode(data), &self.root.shape) {
            // Serializers in Java write bytes as they are, without their length.
            (Err(_), Shape::Primitive("bytes")) => AvroValue::Bytes(data.to_vec()),
            (decoded, _) => decoded?,
        };
        Ok(to_json(value, &self.root, &self.types))
    }
}
