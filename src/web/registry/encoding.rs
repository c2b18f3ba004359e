//! Encodes a key or value that a user of the console has typed, in the form in which the console shows records.

use super::SharedRegistry;
use coreline_formats::{Error, failure};
use coreline_registry::SchemaId;
use coreline_registry::formats::Parsed;
use coreline_rest_messages::compact;
use serde_json::{Map, Value};

/// The largest text. Its tree can take 80 times as much memory, and each page that is in progress may have one.
const TEXT_BYTES_MAX: usize = 64 << 10;

/// Returns true if a schema's `ruleSet` has rules that a serializer must run. Skipping one could store a field unencrypted.
pub(crate) fn has_write_rules(rule_set: Option<&Map<String, Value>>) -> bool {
    let mut phases = rule_set.into_iter().flatten().filter(|(phase, _)| *phase != "migrationRules");
    phases.any(|(_, rules)| rules.as_array().is_some_and(|rules| !rules.is_empty()))
}

impl SharedRegistry {
    /// Returns the bytes that a serializer would store for a schema of the default context. The caller has checked that its user
    /// may read that schema. This may parse it: call it on a thread that may block.
    pub(crate) fn encode(&self, id: SchemaId, text: &str) -> Result<Vec<u8>, Error> {
        if text.len() > TEXT_BYTES_MAX {
            return Err(failure!(
                "the console encodes at most {} KiB: use the REST proxy or a client",
                TEXT_BYTES_MAX >> 10
            ));
        }
        let counted = self.replica.state().parsed(id).map_err(|error| error.message)?;
        let schema: &Parsed = &counted;
        let data = match serde_json::from_str::<Value>(text) {
            // The user's own text has all digits of its numbers, and the order of its fields.
            Ok(value) if matches!(schema, Parsed::Json(_)) => {
                schema.encode(&value)?;
                compact(text.as_bytes()).map_err(|error| error.message)?.into_owned()
            }
            Ok(value) => schema.encode_readable(&value)?,
            // A string, as keys often are, needs no quotes.
            Err(cause) => schema.encode_readable(&text.into()).map_err(|_| failure!("expected JSON: {cause}"))?,
        };
        Ok([&[0][..], &id.0.to_be_bytes(), &data].concat())
    }
}
