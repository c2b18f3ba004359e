//! Schemas in Protobuf: proto2, proto3, and the editions 2023 and 2024. The compiler is our own, because the libraries for
//! Rust know no editions, differ from `protoc` in what they accept, and need over 200 bytes of memory per byte of text.
//!
//! ```text
//! text ───────▶ parser ──────────┐                  ┌─▶ rules, text, to_descriptor
//! descriptor ─▶ from_descriptor ─┴─▶ link ─▶ Pool ──┴─▶ compatibility, decode, encode
//! ```
//!
//! | file | job |
//! | --- | --- |
//! | `model`, `features` | files and their declarations; editions |
//! | `compile`, `known_files` | loads a schema and its imports; what schemas import without a reference |
//! | `lexer`, `parser`, `from_descriptor` | read a text or a descriptor |
//! | `link`, `names` | resolve names |
//! | `options`, `option_text`, `constants` | options and defaults, from text and back |
//! | `rules` | what else `protoc` rejects |
//! | `text`, `to_descriptor` | write a text or a descriptor |
//! | `compatibility` | which schemas can read each other's records |
//! | `record` | the binary encoding |
//! | `decode`, `encode`, `well_known` | records to JSON, and back |

mod compatibility;
mod compile;
mod constants;
mod decode;
mod encode;
mod features;
mod from_descriptor;
mod known_files;
mod lexer;
mod link;
mod model;
mod names;
mod option_text;
mod options;
mod parser;
mod record;
mod rules;
#[cfg(test)]
mod tests;
mod text;
mod to_descriptor;
mod well_known;

use super::records::{Budget, RecordError, Style};
use super::{Incompatibility, InvalidSchema, Referenced};
use base64::prelude::{BASE64_STANDARD, Engine as _};
use compile::{Compiled, compile, located};
use from_descriptor::from_base64;
use serde_json::Value;

/// A schema in Protobuf. [`Parsed`](super::Parsed) says what each method must do.
#[derive(Debug)]
pub struct ProtobufSchema {
    /// The text or descriptor, as it was given.
    source: String,
    /// The text of a descriptor.
    printed: Option<String>,
    /// Why `protoc` rejects the schema.
    violation: Option<InvalidSchema>,
    compiled: Compiled,
}

impl ProtobufSchema {
    pub(super) fn parse(source: &str, references: &[Referenced]) -> Result<Self, InvalidSchema> {
        let source = source.trim_start_matches(|c: char| c == '\u{feff}' || c.is_whitespace()).trim_end();
        let compiled = compile(source, references)?;
        let mut violation = rules::check(&compiled.pool, compiled.file).err().map(|problem| located(&problem, source));
        let printed = from_base64(source).map(|_| text::write(&compiled.pool, compiled.file, false));
        if let (Some(printed), None) = (&printed, &violation) {
            // A descriptor can say what no text can, such as an enum value that is called `option`.
            let normalized = |compiled: &Compiled| text::write(&compiled.pool, compiled.file, true);
            let is_same = compile(printed, references).is_ok_and(|again| normalized(&again) == normalized(&compiled));
            violation = (!is_same).then(|| InvalidSchema("no .proto file has this descriptor".to_owned()));
        }
        Ok(Self { source: source.to_owned(), printed, violation, compiled })
    }

    pub(super) fn check_new(&self) -> Result<(), InvalidSchema> {
        self.violation.clone().map_or(Ok(()), Err)
    }

    /// A descriptor is stored as its text, unless it has an edition or custom options. Nodes of earlier releases cannot parse
    /// the former in a text, and would serve descriptors without the latter, which may say which fields are encrypted.
    pub(super) fn canonical(&self) -> &str {
        let Compiled { pool, file, options } = &self.compiled;
        let needs_descriptor = pool[*file].edition.has_features() || options.has_custom || options.has_unknown;
        self.printed
            .as_deref()
            .filter(|_| !needs_descriptor && self.violation.is_none())
            .map_or(&self.source, str::trim_end)
    }

    pub(super) fn text_of_descriptor(&self) -> Option<&str> {
        self.printed.as_deref().map(str::trim_end)
    }

    pub(super) fn normalized(&self) -> String {
        // The text would lack options, or would not be valid.
        if self.printed.is_some() && (self.compiled.options.has_unknown || self.violation.is_some()) {
            return self.source.clone();
        }
        text::write(&self.compiled.pool, self.compiled.file, true)
    }

    /// As [`normalized`](Self::normalized). A descriptor with options that have no definition is like no other schema.
    pub(super) fn meaning(&self) -> String {
        let Compiled { pool, file, options } = &self.compiled;
        if options.has_unknown { self.source.clone() } else { text::write(pool, *file, true) }
    }

    pub(super) fn descriptor(&self) -> String {
        match self.printed {
            Some(_) => self.source.clone(),
            None => BASE64_STANDARD.encode(to_descriptor::write(&self.compiled.pool, self.compiled.file)),
        }
    }

    pub(super) fn problems_reading(&self, writer: &Self) -> Vec<Incompatibility> {
        compatibility::problems(&self.compiled, &writer.compiled)
    }

    pub(super) fn decode(&self, data: &[u8], style: Style, budget: Budget) -> Result<Value, RecordError> {
        decode::decode(&self.compiled.pool, self.compiled.file, data, style, budget)
    }

    pub(super) fn encode(&self, value: &Value, style: Style) -> Result<Vec<u8>, RecordError> {
        encode::encode(&self.compiled.pool, self.compiled.file, value, style)
    }

    pub(super) fn text_in_order(&self, data: &[u8], value: &Value) -> String {
        decode::text_in_order(&self.compiled.pool, self.compiled.file, data, value)
    }
}

/// Returns the text of a schema that is stored as a descriptor; `None` if it is a text already. Without the schema's
/// references, custom options that they define are not in it: [`Parsed::text_of_descriptor`](super::Parsed::text_of_descriptor)
/// has those, too.
pub fn text_of_descriptor(schema: &str) -> Option<String> {
    from_base64(schema)?;
    let Compiled { pool, file, .. } = compile::without_references(schema).ok()?;
    Some(text::write(&pool, file, false))
}
