//! Writes a linked file as a `FileDescriptorProto`. The numbers are those of `descriptor.proto`.
//!
//! Stored files may have imports that are missing. These are left out, with the extensions and methods that need them: no
//! client could load them.

use super::features::Edition;
use super::lexer::Lexer;
use super::model::{
    Enum, Field, FileId, Header, ImportKind, Kind, MessageId, OptionsId, Pool, Scalar, Scope, Service, Span, Visibility,
};
use super::names::synthetic_oneofs;
use coreline_formats::protobuf_wire::Raw;
use std::collections::HashSet;

/// The values of `FieldDescriptorProto.Type` that are no scalars.
pub(super) const GROUP: u64 = 10;
const MESSAGE: u64 = 11;
const ENUM: u64 = 14;

/// A message that is being written.
#[derive(Default)]
struct Out(Vec<u8>);

impl Out {
    fn named(name: &str) -> Self {
        let mut out = Self::default();
        out.bytes(1, name.as_bytes());
        out
    }

    fn bytes(&mut self, number: i32, bytes: &[u8]) {
        Raw::Bytes(bytes).put(number, &mut self.0);
    }

    fn integer(&mut self, number: i32, value: i64) {
        Raw::Varint(value.cast_unsigned()).put(number, &mut self.0);
    }

    fn flag(&mut self, number: i32, is_set: bool) {
        if is_set {
            self.integer(number, 1);
        }
    }

    fn options(&mut self, number: i32, pool: &Pool, options: Option<OptionsId>) {
        if !pool.encoded(options).is_empty() {
            self.bytes(number, pool.encoded(options));
        }
    }

    /// Writes the messages, enums and extensions of a file or message, which have these three numbers there.
    fn members(&mut self, numbers: [i32; 3], pool: &Pool, scope: Scope) {
        let members = pool.members(scope);
        members.messages.iter().for_each(|id| self.bytes(numbers[0], &message(pool, *id).0));
        members.enums.iter().for_each(|id| self.bytes(numbers[1], &enumeration(pool, &pool[*id]).0));
        for extension in members.extensions.iter().map(|id| &pool[*id]) {
            if extension.extendee.id.is_some() && extension.field.kind != Kind::Unresolved {
                let mut out = field(pool, &extension.field, None);
                out.bytes(2, extension.extendee.name.as_bytes());
                self.bytes(numbers[2], &out.0);
            }
        }
    }

    /// Writes the options, the reserved numbers and names, and the visibility. The ranges of a message end one `beyond`.
    fn header(&mut self, numbers: [i32; 4], pool: &Pool, header: &Header, beyond: i32) {
        self.options(numbers[0], pool, header.options);
        header.reserved_numbers.iter().for_each(|span| self.bytes(numbers[1], &range(*span, beyond).0));
        header.reserved_names.iter().for_each(|name| self.bytes(numbers[2], name.as_bytes()));
        if header.visibility != Visibility::Unset {
            self.integer(numbers[3], header.visibility as i64);
        }
    }
}

pub(super) fn write(pool: &Pool, id: FileId) -> Vec<u8> {
    let file = &pool[id];
    let mut out = Out::named(&file.name);
    if !file.package.is_empty() {
        out.bytes(2, file.package.as_bytes());
    }
    let mut seen = HashSet::new();
    let imports = file.imports.iter().filter(|import| import.file.is_some_and(|file| seen.insert(file)));
    let (for_options, regular): (Vec<_>, Vec<_>) = imports.partition(|import| import.kind == ImportKind::Option);
    for (index, import) in (0..).zip(regular) {
        out.bytes(3, import.name.as_bytes());
        match import.kind {
            ImportKind::Public => out.integer(10, index),
            ImportKind::Weak => out.integer(11, index),
            ImportKind::Plain | ImportKind::Option => {}
        }
    }
    for_options.iter().for_each(|import| out.bytes(15, import.name.as_bytes()));
    out.members([4, 5, 7], pool, Scope { file: id, message: None });
    file.services.iter().for_each(|declared| out.bytes(6, &service(pool, declared).0));
    out.options(8, pool, file.options);
    match file.edition {
        Edition::Proto2 => {}
        Edition::Proto3 => out.bytes(12, b"proto3"),
        edition => {
            out.bytes(12, b"editions");
            out.integer(14, edition as i64);
        }
    }
    out.0
}

fn range(span: Span, beyond: i32) -> Out {
    let mut out = Out::default();
    out.integer(1, span.first.into());
    out.integer(2, span.last.saturating_add(beyond).into());
    out
}

fn message(pool: &Pool, id: MessageId) -> Out {
    let message = &pool[id];
    let mut out = Out::named(&message.header.name);
    let mut synthetic = message.oneofs.len() as u32..;
    for declared in &message.fields {
        let oneof = if declared.is_proto3_optional { synthetic.next() } else { declared.oneof };
        out.bytes(2, &field(pool, declared, oneof).0);
    }
    out.members([3, 4, 6], pool, pool.inside(id));
    for (span, options) in &message.extension_ranges {
        let mut range = range(*span, 1);
        range.options(3, pool, *options);
        out.bytes(5, &range.0);
    }
    for declared in &message.oneofs {
        let mut oneof = Out::named(&declared.name);
        oneof.options(2, pool, declared.options);
        out.bytes(8, &oneof.0);
    }
    synthetic_oneofs(message).iter().for_each(|name| out.bytes(8, &Out::named(name).0));
    out.header([7, 9, 10, 11], pool, &message.header, 1);
    out
}

fn field(pool: &Pool, field: &Field, oneof: Option<u32>) -> Out {
    let mut out = Out::named(&field.name);
    out.integer(3, field.number.into());
    out.integer(4, field.label as i64);
    let declared = match field.kind {
        Kind::Scalar(scalar) => scalar as u64,
        Kind::Enum(_) => ENUM,
        _ if field.is_group => GROUP,
        _ => MESSAGE,
    };
    out.integer(5, declared.cast_signed());
    if !matches!(field.kind, Kind::Scalar(_)) {
        out.bytes(6, pool.type_name(field).as_bytes());
    }
    match (&field.default, field.kind) {
        (None, _) => {}
        (Some(literal), Kind::Scalar(Scalar::String)) => {
            out.bytes(7, &Lexer::new(literal).and_then(|mut lexer| lexer.bytes()).unwrap_or_default());
        }
        (Some(literal), Kind::Scalar(Scalar::Bytes)) => out.bytes(7, &literal.as_bytes()[1..literal.len() - 1]),
        (Some(literal), _) => out.bytes(7, literal.as_bytes()),
    }
    out.options(8, pool, field.options);
    if let Some(oneof) = oneof {
        out.integer(9, oneof.into());
    }
    out.bytes(10, field.json_name.as_bytes());
    out.flag(17, field.is_proto3_optional);
    out
}

fn enumeration(pool: &Pool, values: &Enum) -> Out {
    let mut out = Out::named(&values.header.name);
    for declared in &values.values {
        let mut value = Out::named(&declared.name);
        value.integer(2, declared.number.into());
        value.options(3, pool, declared.options);
        out.bytes(2, &value.0);
    }
    out.header([3, 4, 5, 6], pool, &values.header, 0);
    out
}

fn service(pool: &Pool, service: &Service) -> Out {
    let mut out = Out::named(&service.name);
    for declared in service.methods.iter().filter(|method| method.types.iter().all(|(name, _)| name.id.is_some())) {
        let (mut method, [request, response]) = (Out::named(&declared.name), &declared.types);
        method.bytes(2, request.0.name.as_bytes());
        method.bytes(3, response.0.name.as_bytes());
        method.options(4, pool, declared.options);
        method.flag(5, request.1);
        method.flag(6, response.1);
        out.bytes(2, &method.0);
    }
    out.options(3, pool, service.options);
    out
}
