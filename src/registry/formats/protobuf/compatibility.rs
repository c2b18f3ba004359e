//! Which schemas can read what others have written. Data have numbers, not names: what counts is whether a number still means
//! the same.

use super::super::{Incompatibility, PROBLEMS_MAX};
use prost_reflect::{Cardinality, FieldDescriptor, FileDescriptor, Kind, MessageDescriptor, OneofDescriptor, Syntax};
use std::collections::{HashMap, HashSet, VecDeque};

/// Returns why records of `writer` cannot be read by `reader`.
pub(super) fn problems(reader: &FileDescriptor, writer: &FileDescriptor) -> Vec<Incompatibility> {
    let mut comparison = Comparison::default();
    if reader.package_name() != writer.package_name() {
        let message = format!("the package was `{}`, not `{}`", writer.package_name(), reader.package_name());
        comparison.add("PACKAGE_CHANGED", "#/".to_owned(), message);
    }
    comparison.add_messages(reader.messages(), writer.messages());
    while let Some((reader, writer)) = comparison.open.pop_front() {
        comparison.compare(&reader, &writer);
        if comparison.problems.len() >= PROBLEMS_MAX {
            break;
        }
    }
    comparison.problems.truncate(PROBLEMS_MAX);
    comparison.problems
}

#[derive(Default)]
struct Comparison {
    problems: Vec<Incompatibility>,
    /// Messages that must still be compared: one of the reader, and one of the writer.
    open: VecDeque<(MessageDescriptor, MessageDescriptor)>,
    /// The names of all that were ever open, so that recursive messages come to an end.
    seen: HashSet<(String, String)>,
}

impl Comparison {
    fn add(&mut self, kind: &'static str, path: String, message: String) {
        self.problems.push(Incompatibility { kind, path, message });
    }

    fn add_pair(&mut self, reader: MessageDescriptor, writer: MessageDescriptor) {
        if self.seen.insert((reader.full_name().to_owned(), writer.full_name().to_owned())) {
            self.open.push_back((reader, writer));
        }
    }

    /// Compares the messages that are defined in one place.
    fn add_messages(
        &mut self,
        readers: impl Iterator<Item = MessageDescriptor>,
        writers: impl Iterator<Item = MessageDescriptor>,
    ) {
        let readers: HashMap<String, MessageDescriptor> = readers.map(|m| (m.name().to_owned(), m)).collect();
        for writer in writers.filter(|message| !message.is_map_entry()) {
            match readers.get(writer.name()) {
                Some(reader) => self.add_pair(reader.clone(), writer),
                None => {
                    let message = format!("the message `{}` is missing, but records may have it", writer.name());
                    self.add("MESSAGE_REMOVED", path(&writer), message);
                }
            }
        }
    }

    fn compare(&mut self, reader: &MessageDescriptor, writer: &MessageDescriptor) {
        self.compare_oneofs(reader, writer);
        let kept = kept_oneofs(reader, writer);
        for field in writer.fields() {
            match (reader.get_field(field.number()), oneof(&field)) {
                (Some(now), _) => self.compare_fields(&now, &field),
                (None, Some(oneof)) if kept.contains(oneof.name()) => {
                    let message = format!("the oneof `{}` has lost its field `{}`", oneof.name(), field.name());
                    self.add("ONEOF_FIELD_REMOVED", path_of_field(&field), message);
                }
                (None, None) if field.is_required() => {
                    let message = format!("the field `{}` was required, but is missing", field.name());
                    self.add("REQUIRED_FIELD_REMOVED", path_of_field(&field), message);
                }
                (None, _) => {}
            }
        }
        for field in reader.fields().filter(|field| field.is_required() && writer.get_field(field.number()).is_none()) {
            let message =
                format!("the field `{}` is required, but records may lack it; make it optional", field.name());
            self.add("REQUIRED_FIELD_ADDED", path_of_field(&field), message);
        }
        self.add_messages(reader.child_messages(), writer.child_messages());
    }

    /// Finds fields of which only one may be set now, although records may have several.
    fn compare_oneofs(&mut self, reader: &MessageDescriptor, writer: &MessageDescriptor) {
        for oneof_now in reader.oneofs().filter(|oneof| !oneof.is_synthetic()) {
            let before: Vec<_> = oneof_now.fields().filter_map(|field| writer.get_field(field.number())).collect();
            let oneofs: HashSet<String> =
                before.iter().filter_map(|field| Some(oneof(field)?.name().to_owned())).collect();
            let outside = before.iter().filter(|field| oneof(field).is_none()).count();
            if outside + oneofs.len() > 1 {
                let kind = if outside > 1 { "MULTIPLE_FIELDS_MOVED_TO_ONEOF" } else { "FIELD_MOVED_TO_EXISTING_ONEOF" };
                let path = format!("{}/{}", path(reader), oneof_now.name());
                let message =
                    format!("records may have several fields that are in the oneof `{}` now", oneof_now.name());
                self.add(kind, path, message);
            }
        }
    }

    fn compare_fields(&mut self, reader: &FieldDescriptor, writer: &FieldDescriptor) {
        let (now, before) = (reader.kind(), writer.kind());
        self.compare_kinds(reader, &now, &before);
        let is_number =
            !matches!(now, Kind::String | Kind::Bytes | Kind::Message(_)) && encoding(&now) == encoding(&before);
        if let (Some(label), Some(written)) = (label(reader), label(writer))
            && is_number
            && label != written
        {
            let [label, written] = [label, written].map(|label| format!("{label:?}").to_lowercase());
            let message = format!("the number `{}` was {written}, not {label}", reader.name());
            self.add("FIELD_NUMERIC_LABEL_CHANGED", path_of_field(reader), message);
        }
    }

    fn compare_kinds(&mut self, field: &FieldDescriptor, now: &Kind, before: &Kind) {
        let (kind, now, before) = match (now, before) {
            (Kind::Message(now), Kind::Message(before)) if now.is_map_entry() && before.is_map_entry() => {
                for (now, before) in now.fields().zip(before.fields()) {
                    self.compare_kinds(field, &now.kind(), &before.kind());
                }
                return;
            }
            (Kind::Message(now), Kind::Message(before)) if now.is_map_entry() == before.is_map_entry() => {
                if local_name(now) == local_name(before) {
                    return self.add_pair(now.clone(), before.clone());
                }
                ("FIELD_NAMED_TYPE_CHANGED", now.full_name(), before.full_name())
            }
            (now @ Kind::Message(_), before) | (now, before @ Kind::Message(_)) => {
                ("FIELD_KIND_CHANGED", encoding(now), encoding(before))
            }
            (now, before) if encoding(now) != encoding(before) => {
                ("FIELD_SCALAR_KIND_CHANGED", encoding(now), encoding(before))
            }
            _ => return,
        };
        let message = format!("the field `{}` was written as {before}, which cannot be read as {now}", field.name());
        self.add(kind, path_of_field(field), message);
    }
}

/// Returns the oneofs of the writer of which something is left. Without the others, nothing is lost that somebody needs.
fn kept_oneofs(reader: &MessageDescriptor, writer: &MessageDescriptor) -> HashSet<String> {
    let names: HashSet<String> = reader.oneofs().map(|oneof| oneof.name().to_owned()).collect();
    let is_kept = |oneof: &OneofDescriptor| {
        names.contains(oneof.name()) || oneof.fields().any(|field| reader.get_field(field.number()).is_some())
    };
    writer.oneofs().filter(is_kept).map(|oneof| oneof.name().to_owned()).collect()
}

/// Returns the oneof that the text of a field is in. An optional field has one in its descriptor only.
fn oneof(field: &FieldDescriptor) -> Option<OneofDescriptor> {
    field.containing_oneof().filter(|oneof| !oneof.is_synthetic())
}

/// Returns how often a field occurs; `None` if its text does not say it.
fn label(field: &FieldDescriptor) -> Option<Cardinality> {
    let is_told = match field.containing_oneof() {
        Some(oneof) => oneof.is_synthetic(),
        None => field.cardinality() != Cardinality::Optional || field.parent_file().syntax() == Syntax::Proto2,
    };
    is_told.then(|| field.cardinality())
}

/// Returns how data have a value. Types with the same encoding can read each other.
fn encoding(kind: &Kind) -> &'static str {
    match kind {
        Kind::Int32 | Kind::Int64 | Kind::Uint32 | Kind::Uint64 | Kind::Bool | Kind::Enum(_) => "an integer",
        Kind::Sint32 | Kind::Sint64 => "a signed integer (sint32, sint64)",
        Kind::String | Kind::Bytes => "a string or bytes",
        Kind::Fixed32 | Kind::Sfixed32 => "a 32-bit fixed-size integer",
        Kind::Fixed64 | Kind::Sfixed64 => "a 64-bit fixed-size integer",
        Kind::Float => "a float",
        Kind::Double => "a double",
        Kind::Message(message) if message.is_map_entry() => "a map",
        Kind::Message(_) => "a message",
    }
}

/// Returns the name of a message in its package.
fn local_name(message: &MessageDescriptor) -> &str {
    let name = message.full_name();
    name.strip_prefix(message.package_name()).map_or(name, |name| name.trim_start_matches('.'))
}

fn path(message: &MessageDescriptor) -> String {
    format!("#/{}", local_name(message).replace('.', "/"))
}

fn path_of_field(field: &FieldDescriptor) -> String {
    let message = path(field.parent_message());
    match oneof(field) {
        Some(oneof) => format!("{message}/{}/{}", oneof.name(), field.number()),
        None => format!("{message}/{}", field.number()),
    }
}
