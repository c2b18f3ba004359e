//! Which schemas can read what others have written. Data have numbers, not names: what counts is whether a number still means
//! the same.

use super::super::{Incompatibility, PROBLEMS_MAX};
use super::compile::Compiled;
use super::features::Edition;
use super::model::{Field, Kind, Message, MessageId, Pool, Scalar};
use std::collections::{HashMap, HashSet, VecDeque};

/// Returns why records of `writer` cannot be read by `reader`.
pub(super) fn problems(reader: &Compiled, writer: &Compiled) -> Vec<Incompatibility> {
    let (readers, writers) = (&reader.pool, &writer.pool);
    let (reader, writer) = (&readers[reader.file], &writers[writer.file]);
    let mut comparison =
        Comparison { readers, writers, problems: Vec::new(), open: VecDeque::new(), seen: HashSet::new() };
    if reader.package != writer.package {
        let message = format!("the package was `{}`, not `{}`", writer.package, reader.package);
        comparison.add("PACKAGE_CHANGED", "#/".to_owned(), message);
    }
    comparison.add_messages(&reader.members.messages, &writer.members.messages);
    while let Some((reader, writer)) = comparison.open.pop_front().filter(|_| comparison.problems.len() < PROBLEMS_MAX)
    {
        comparison.compare(
            Side { pool: readers, message: &readers[reader] },
            Side { pool: writers, message: &writers[writer] },
        );
    }
    comparison.problems
}

/// A message of the reader or of the writer.
#[derive(Clone, Copy)]
struct Side<'a> {
    pool: &'a Pool,
    message: &'a Message,
}

impl<'a> Side<'a> {
    /// Returns the name of the message in its package.
    fn local_name(self) -> &'a str {
        let header = &self.message.header;
        header.full_name[self.pool[header.scope.file].package.len()..].trim_start_matches('.')
    }

    fn oneof(self, field: &Field) -> Option<&'a str> {
        field.oneof.map(|oneof| &*self.message.oneofs[oneof as usize].name)
    }

    fn path(self) -> String {
        format!("#/{}", self.local_name().replace('.', "/"))
    }

    fn path_of(self, field: &Field) -> String {
        match self.oneof(field) {
            Some(oneof) => format!("{}/{oneof}/{}", self.path(), field.number),
            None => format!("{}/{}", self.path(), field.number),
        }
    }

    /// Returns how often a field occurs; `None` if its text does not say it.
    fn label(self, field: &Field) -> Option<&'static str> {
        let is_proto3 = self.pool[self.message.header.scope.file].edition == Edition::Proto3;
        match (field.is_repeated(), field.is_required) {
            (true, _) => Some("repeated"),
            (_, true) => Some("required"),
            _ => (field.is_proto3_optional || (field.oneof.is_none() && !is_proto3)).then_some("optional"),
        }
    }
}

struct Comparison<'a> {
    readers: &'a Pool,
    writers: &'a Pool,
    problems: Vec<Incompatibility>,
    /// Messages that must still be compared: one of the reader, and one of the writer.
    open: VecDeque<(MessageId, MessageId)>,
    /// All that were ever open, so that recursive messages come to an end.
    seen: HashSet<(MessageId, MessageId)>,
}

impl Comparison<'_> {
    fn add(&mut self, kind: &'static str, path: String, message: String) {
        if self.problems.len() < PROBLEMS_MAX {
            self.problems.push(Incompatibility { kind, path, message });
        }
    }

    fn add_pair(&mut self, reader: MessageId, writer: MessageId) {
        if self.seen.insert((reader, writer)) {
            self.open.push_back((reader, writer));
        }
    }

    /// Compares the messages that are defined in one place.
    fn add_messages(&mut self, now: &[MessageId], before: &[MessageId]) {
        let (readers, writers) = (self.readers, self.writers);
        let now: HashMap<_, _> = now.iter().map(|id| (&readers[*id].header.name, *id)).collect();
        for id in before.iter().filter(|id| !writers[**id].is_map_entry) {
            let name = &writers[*id].header.name;
            match now.get(name) {
                Some(reader) => self.add_pair(*reader, *id),
                None => {
                    let message = format!("the message `{name}` is missing, but records may have it");
                    self.add("MESSAGE_REMOVED", Side { pool: writers, message: &writers[*id] }.path(), message);
                }
            }
        }
    }

    fn compare(&mut self, reader: Side<'_>, writer: Side<'_>) {
        self.compare_oneofs(reader, writer);
        let kept = kept_oneofs(reader, writer);
        for field in &writer.message.fields {
            match (reader.message.field(field.number), writer.oneof(field)) {
                (Some(now), _) => self.compare_fields(reader, now, writer, field),
                (None, Some(oneof)) if kept.contains(oneof) => {
                    let message = format!("the oneof `{oneof}` has lost its field `{}`", field.name);
                    self.add("ONEOF_FIELD_REMOVED", writer.path_of(field), message);
                }
                (None, None) if field.is_required => {
                    let message = format!("the field `{}` was required, but is missing", field.name);
                    self.add("REQUIRED_FIELD_REMOVED", writer.path_of(field), message);
                }
                (None, _) => {}
            }
        }
        let required = reader.message.fields.iter().filter(|field| field.is_required);
        for field in required.filter(|field| writer.message.field(field.number).is_none()) {
            self.add_required(reader, field);
        }
        self.add_messages(&reader.message.members.messages, &writer.message.members.messages);
    }

    /// Finds fields of which only one may be set now, although records may have several.
    fn compare_oneofs(&mut self, reader: Side<'_>, writer: Side<'_>) {
        // For each oneof: the oneofs that its fields were in, and the number of those that were in none.
        let mut origins = vec![(HashSet::new(), 0); reader.message.oneofs.len()];
        for field in &reader.message.fields {
            let (Some(now), Some(before)) = (field.oneof, writer.message.field(field.number)) else { continue };
            let (oneofs, outside) = &mut origins[now as usize];
            oneofs.extend(before.oneof);
            *outside += usize::from(before.oneof.is_none());
        }
        for (oneof, (oneofs, outside)) in reader.message.oneofs.iter().zip(origins) {
            if outside + oneofs.len() > 1 {
                let kind = if outside > 1 { "MULTIPLE_FIELDS_MOVED_TO_ONEOF" } else { "FIELD_MOVED_TO_EXISTING_ONEOF" };
                let message = format!("records may have several fields that are in the oneof `{}` now", oneof.name);
                self.add(kind, format!("{}/{}", reader.path(), oneof.name), message);
            }
        }
    }

    fn compare_fields(&mut self, reader: Side<'_>, now: &Field, writer: Side<'_>, before: &Field) {
        let pairs = match (reader.pool.map_fields(now), writer.pool.map_fields(before)) {
            (Some(now), Some(before)) => vec![(now.0, before.0), (now.1, before.1)],
            _ => vec![(now, before)],
        };
        for (read, written) in pairs {
            if let Some((kind, read, written)) = self.compare_kinds(read, written) {
                let message =
                    format!("the field `{}` was written as {written}, which cannot be read as {read}", now.name);
                self.add(kind, reader.path_of(now), message);
            }
        }
        let is_number = !matches!(now.kind, Kind::Scalar(Scalar::String | Scalar::Bytes) | Kind::Message(_));
        let labels = (reader.label(now), writer.label(before));
        // A list of numbers may be packed, which the reader of a single number skips.
        let is_relabelled = matches!(labels, (Some(label), Some(written)) if label != written)
            || before.is_repeated() && !now.is_repeated();
        if is_number && encoding(now) == encoding(before) && is_relabelled {
            let [label, written] = [labels.0, labels.1].map(|label| label.unwrap_or("singular"));
            let message = format!("the number `{}` was {written}, not {label}", now.name);
            self.add("FIELD_NUMERIC_LABEL_CHANGED", reader.path_of(now), message);
        } else if now.is_required && !before.is_required {
            self.add_required(reader, now);
        }
    }

    fn add_required(&mut self, reader: Side<'_>, field: &Field) {
        let message = format!("the field `{}` is required, but records may lack it; make it optional", field.name);
        self.add("REQUIRED_FIELD_ADDED", reader.path_of(field), message);
    }

    /// Returns the kind of a problem, with what is read and what was written.
    fn compare_kinds(&mut self, now: &Field, before: &Field) -> Option<(&'static str, String, String)> {
        let kind = match (now.kind, before.kind) {
            (Kind::Message(reader), Kind::Message(writer)) if encoding(now) == encoding(before) => {
                let sides = [(self.readers, reader), (self.writers, writer)];
                let [read, written] = sides.map(|(pool, id)| Side { pool, message: &pool[id] });
                if read.local_name() != written.local_name() {
                    let [read, written] = [read, written].map(|side| side.message.header.full_name.to_string());
                    return Some(("FIELD_NAMED_TYPE_CHANGED", read, written));
                }
                self.add_pair(reader, writer);
                return None;
            }
            (Kind::Message(_), _) | (_, Kind::Message(_)) => "FIELD_KIND_CHANGED",
            _ if encoding(now) != encoding(before) => "FIELD_SCALAR_KIND_CHANGED",
            _ => return None,
        };
        Some((kind, encoding(now).to_owned(), encoding(before).to_owned()))
    }
}

/// Returns the oneofs of the writer of which something is left. Without the others, nothing is lost that somebody needs.
fn kept_oneofs<'a>(reader: Side<'a>, writer: Side<'a>) -> HashSet<&'a str> {
    let kept_fields = writer.message.fields.iter().filter(|field| reader.message.field(field.number).is_some());
    let names = reader.message.oneofs.iter().map(|oneof| &*oneof.name);
    names.chain(kept_fields.filter_map(|field| writer.oneof(field))).collect()
}

/// Returns how data have a value. Types with the same encoding can read each other.
fn encoding(field: &Field) -> &'static str {
    match field.kind {
        Kind::Scalar(Scalar::Sint32 | Scalar::Sint64) => "a signed integer (sint32, sint64)",
        Kind::Scalar(Scalar::String | Scalar::Bytes) => "a string or bytes",
        Kind::Scalar(Scalar::Fixed32 | Scalar::Sfixed32) => "a 32-bit fixed-size integer",
        Kind::Scalar(Scalar::Fixed64 | Scalar::Sfixed64) => "a 64-bit fixed-size integer",
        Kind::Scalar(Scalar::Float) => "a float",
        Kind::Scalar(Scalar::Double) => "a double",
        Kind::Scalar(_) | Kind::Enum(_) => "an integer",
        _ if field.is_map() => "a map",
        _ if field.is_delimited => "a group",
        Kind::Message(_) | Kind::Unresolved => "a message",
    }
}
