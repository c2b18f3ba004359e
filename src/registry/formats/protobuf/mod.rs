//! Schemas in Protobuf.
//!
//! | file | job |
//! | --- | --- |
//! | `source` | parses texts and descriptors, and links them with what they import |
//! | `known_files` | what schemas import without a reference |
//! | `text` | writes the text of a descriptor |
//! | `compatibility` | which schemas can read each other's records |
//! | `decode` | decodes records |

mod compatibility;
mod decode;
mod known_files;
mod source;
#[cfg(test)]
mod tests;
mod text;

use super::{Incompatibility, InvalidSchema, Referenced};
use base64::prelude::{BASE64_STANDARD, Engine as _};
use prost_reflect::FileDescriptor;
use prost_reflect::prost::Message as _;
use prost_reflect::prost_types::{DescriptorProto, FileDescriptorProto};
use serde_json::Value;

/// A schema in Protobuf. [`Parsed`](super::Parsed) says what each method must do.
#[derive(Debug)]
pub struct ProtobufSchema {
    canonical: String,
    /// The messages, linked with those of other files.
    file: FileDescriptor,
}

impl ProtobufSchema {
    pub(super) fn parse(text: &str, references: &[Referenced]) -> Result<Self, InvalidSchema> {
        let canonical = text.trim().to_owned();
        Ok(Self { file: source::link(&canonical, references)?, canonical })
    }

    pub(super) fn canonical(&self) -> &str {
        &self.canonical
    }

    pub(super) fn normalized(&self) -> String {
        let file = self.whole_file();
        let text = text::write(&file);
        // `text` cannot write some rare parts of the language.
        let is_same = source::parse(&text).is_ok_and(|written| are_alike(&written.message_type, &file.message_type));
        if is_same { text } else { self.canonical.clone() }
    }

    /// As [`normalized`](Self::normalized), but a descriptor with options of other files is like no other one: they may say
    /// which fields are encrypted, and its text does not have them.
    pub(super) fn meaning(&self) -> String {
        if source::has_other_options(&self.canonical) { self.canonical.clone() } else { self.normalized() }
    }

    pub(super) fn descriptor(&self) -> String {
        if source::from_base64(&self.canonical).is_some() {
            return self.canonical.clone();
        }
        let linked = self.file.file_descriptor_proto();
        let file = FileDescriptorProto {
            source_code_info: None,
            // Without the files that are missing: no client could load them.
            dependency: linked.dependency.clone(),
            public_dependency: linked.public_dependency.clone(),
            weak_dependency: Vec::new(),
            ..self.whole_file()
        };
        BASE64_STANDARD.encode(file.encode_to_vec())
    }

    /// Returns everything that the text says. The linked file has only what data depend on.
    fn whole_file(&self) -> FileDescriptorProto {
        let linked = self.file.file_descriptor_proto();
        let Ok(mut file) = source::parse(&self.canonical) else { return linked.clone() };
        use_full_names(&mut file.message_type, &linked.message_type);
        file
    }

    pub(super) fn problems_reading(&self, writer: &Self) -> Vec<Incompatibility> {
        compatibility::problems(&self.file, &writer.file)
    }

    pub(super) fn decode(&self, data: &[u8]) -> Result<Value, String> {
        decode::decode(&self.file, data)
    }
}

/// Returns the text of a schema that was registered as a descriptor, for people to read; `None` if it is a text already. Options
/// that other files define are not in it.
#[must_use]
pub fn text_of_descriptor(schema: &str) -> Option<String> {
    source::from_base64(schema).map(|file| text::write(&file))
}

/// Returns true if messages have the same names in the same places. Records have the places.
fn are_alike(a: &[DescriptorProto], b: &[DescriptorProto]) -> bool {
    let is_alike =
        |(a, b): (&DescriptorProto, &DescriptorProto)| a.name == b.name && are_alike(&a.nested_type, &b.nested_type);
    a.len() == b.len() && a.iter().zip(b).all(is_alike)
}

/// Calls the types of fields as the linked file does: `.shop.Order.State` instead of `State`. Only that file knows whether this
/// is a message.
fn use_full_names(messages: &mut [DescriptorProto], linked: &[DescriptorProto]) {
    for (message, linked) in messages.iter_mut().zip(linked) {
        for (field, linked) in message.field.iter_mut().zip(&linked.field) {
            field.type_name.clone_from(&linked.type_name);
            field.r#type = linked.r#type;
        }
        use_full_names(&mut message.nested_type, &linked.nested_type);
    }
}
