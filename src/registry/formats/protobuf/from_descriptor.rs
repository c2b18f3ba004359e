//! Reads a `FileDescriptorProto` into a pool, as the parser reads a text. The numbers are those of `descriptor.proto`.

use super::super::records::excerpt;
use super::features::Edition;
use super::lexer::{is_identifier, quoted};
use super::model::{
    EnumValue, Field, FileId, Header, Import, ImportKind, Kind, Label, MessageId, Method, NESTING_MAX, Name, Oneof,
    OptionsId, Pool, Problem, Scalar, Scope, Service, Span, Target, Visibility, problem,
};
use super::to_descriptor::GROUP;
use base64::prelude::{BASE64_STANDARD, Engine as _};
use coreline_formats::protobuf_wire::{self, all_bytes, all_varints, flag, last_varint};
use std::collections::HashSet;

/// Returns the descriptor that a schema consists of; `None` if it is a text. Serializers for Python, JavaScript and .NET
/// register descriptors in base64.
pub(super) fn from_base64(schema: &str) -> Option<Vec<u8>> {
    let descriptor = BASE64_STANDARD.decode(schema.trim()).ok()?;
    // Many short words are base64 of some field. A file has a name, a package, an import or a declaration.
    let is_file = (1..=7).any(|number| all_bytes(&descriptor, number).next().is_some());
    (is_file && protobuf_wire::is_message(&descriptor)).then_some(descriptor)
}

/// Adds the declarations of a descriptor to `file`, which is the last file of the pool.
pub(super) fn read(pool: &mut Pool, file: FileId, descriptor: &[u8]) -> Result<(), Problem> {
    let (scope, mut reader) = (Scope { file, message: None }, Reader { pool, file });
    let syntax = string(descriptor, 12)?.filter(|syntax| !syntax.is_empty()).unwrap_or("proto2");
    let edition = Edition::ALL.into_iter().find(|edition| match edition.has_features() {
        true => syntax == "editions" && last_varint(descriptor, 14) == Some(*edition as u64),
        false => syntax == edition.name(),
    });
    let unknown = format!("the descriptor has an unknown syntax or edition: {}", excerpt(syntax));
    reader.pool[file].edition = match edition {
        Some(edition) => edition,
        None if syntax == "editions" => {
            reader.pool[file].note_violation(None, unknown);
            Edition::Of2024
        }
        None => return problem(None, unknown),
    };
    if string(descriptor, 2)?.is_some_and(|package| !package.is_empty()) {
        reader.pool[file].package = reference(descriptor, 2)?.trim_start_matches('.').into();
    }
    reader.imports(descriptor)?;
    reader.pool[file].options = reader.options(descriptor, 8, Target::File, scope)?;
    reader.members(descriptor, [4, 5, 7], scope, 0)?;
    for service in parts(descriptor, 6) {
        reader.service(service?, scope)?;
    }
    Ok(())
}

fn parts(message: &[u8], number: i32) -> impl Iterator<Item = Result<&[u8], Problem>> {
    let checked =
        |part| if protobuf_wire::is_message(part) { Ok(part) } else { problem(None, "the descriptor is malformed") };
    all_bytes(message, number).map(checked)
}

fn utf8(bytes: &[u8]) -> Result<&str, Problem> {
    std::str::from_utf8(bytes).or_else(|_| problem(None, "a string in the descriptor is not valid UTF-8"))
}

fn string(message: &[u8], number: i32) -> Result<Option<&str>, Problem> {
    all_bytes(message, number).last().map(utf8).transpose()
}

fn invalid_name<T>(name: &str) -> Result<T, Problem> {
    problem(None, format!("`{}` is not a valid name", excerpt(name)))
}

/// Returns the name of a declaration. Anything but an identifier would change the meaning of the file's text.
fn name(message: &[u8]) -> Result<&str, Problem> {
    let name = string(message, 1)?.unwrap_or_default();
    if is_identifier(name) { Ok(name) } else { invalid_name(name) }
}

/// Returns a name that may have dots.
fn reference(message: &[u8], number: i32) -> Result<&str, Problem> {
    let name = string(message, number)?.unwrap_or_default();
    if name.strip_prefix('.').unwrap_or(name).split('.').all(is_identifier) { Ok(name) } else { invalid_name(name) }
}

fn integer(message: &[u8], number: i32) -> i32 {
    last_varint(message, number).unwrap_or_default() as i32
}

struct Reader<'a> {
    pool: &'a mut Pool,
    file: FileId,
}

impl Reader<'_> {
    fn imports(&mut self, file: &[u8]) -> Result<(), Problem> {
        let [public, weak] = [10, 11].map(|number| all_varints(file, number).collect::<HashSet<_>>());
        let regular = (0..).zip(all_bytes(file, 3)).map(|(index, name)| match () {
            () if public.contains(&index) => (ImportKind::Public, name),
            () if weak.contains(&index) => (ImportKind::Weak, name),
            () => (ImportKind::Plain, name),
        });
        for (kind, name) in regular.chain(all_bytes(file, 15).map(|name| (ImportKind::Option, name))) {
            self.pool.declare()?;
            self.pool[self.file].imports.push(Import { name: utf8(name)?.into(), kind, file: None, at: None });
        }
        Ok(())
    }

    fn options(&mut self, of: &[u8], number: i32, target: Target, scope: Scope) -> Result<Option<OptionsId>, Problem> {
        let encoded = parts(of, number).collect::<Result<Vec<_>, _>>()?.concat();
        if encoded.is_empty() {
            return Ok(None);
        }
        let id = self.pool.add_options(target, scope, None)?;
        self.pool[id].encoded = encoded;
        Ok(Some(id))
    }

    /// Reads the messages, enums and extensions of a file or message, which have these three numbers there.
    fn members(&mut self, of: &[u8], numbers: [i32; 3], scope: Scope, depth: usize) -> Result<(), Problem> {
        for message in parts(of, numbers[0]) {
            self.message(message?, scope, depth)?;
        }
        for values in parts(of, numbers[1]) {
            self.enumeration(values?, scope)?;
        }
        for extension in parts(of, numbers[2]) {
            let (extendee, field) = extension.and_then(|part| Ok((reference(part, 2)?, self.field(part, scope)?)))?;
            self.pool.add_extension(scope, extendee, Field { oneof: None, ..field })?;
        }
        Ok(())
    }

    /// Reads a range. That of a message does not include its end.
    fn span(&mut self, range: &[u8], target: Target) -> Result<Span, Problem> {
        self.pool.declare()?;
        let span = Span { first: integer(range, 1), last: integer(range, 2) };
        if target == Target::Enum {
            return Ok(span);
        }
        if span.first < 0 || span.last < 1 {
            return problem(None, "a range of field numbers is negative");
        }
        Ok(Span { last: span.last - 1, ..span })
    }

    fn header(&mut self, of: &[u8], target: Target, scope: Scope) -> Result<Header, Problem> {
        let [options, numbers, names, visibility] = if target == Target::Enum { [3, 4, 5, 6] } else { [7, 9, 10, 11] };
        let visibility = match last_varint(of, visibility) {
            _ if self.pool[self.file].edition < Edition::Of2024 => Visibility::Unset,
            Some(1) => Visibility::Local,
            Some(2) => Visibility::Export,
            _ => Visibility::Unset,
        };
        let mut header = Header::new(name(of)?, scope, visibility, None);
        header.options = self.options(of, options, target, scope)?;
        for range in parts(of, numbers) {
            header.reserved_numbers.push(self.span(range?, target)?);
        }
        for name in all_bytes(of, names) {
            self.pool.declare()?;
            let name = utf8(name)?;
            if self.pool[self.file].edition.has_features() && !is_identifier(name) {
                return invalid_name(name);
            }
            header.reserved_names.push(name.into());
        }
        Ok(header)
    }

    fn message(&mut self, message: &[u8], outer: Scope, depth: usize) -> Result<(), Problem> {
        // The type of a map may be one level deeper than a declared message.
        if depth > NESTING_MAX {
            return problem(None, format!("messages are nested more than {NESTING_MAX} levels deep"));
        }
        let header = self.header(message, Target::Message, outer)?;
        let id = self.pool.add_message(header)?;
        let scope = self.pool.inside(id);
        for field in parts(message, 2) {
            let field = self.field(field?, scope)?;
            self.pool[id].fields.push(field);
        }
        self.pool[id].fields.shrink_to_fit();
        self.oneofs(message, id)?;
        for range in parts(message, 5) {
            let range = range?;
            let range = (self.span(range, Target::Message)?, self.options(range, 3, Target::ExtensionRange, outer)?);
            self.pool[id].extension_ranges.push(range);
        }
        self.members(message, [3, 4, 6], scope, depth + 1)
    }

    /// Reads the oneofs of a message, without those that only mark a field of proto3 as optional.
    fn oneofs(&mut self, message: &[u8], id: MessageId) -> Result<(), Problem> {
        let optional = self.pool[id].fields.iter_mut().filter(|field| field.is_proto3_optional);
        let synthetic: HashSet<u32> = optional.filter_map(|field| field.oneof.take()).collect();
        let mut indexes = Vec::new();
        for (index, oneof) in (0..).zip(parts(message, 8)) {
            let oneof = oneof?;
            self.pool.declare()?;
            indexes.push((!synthetic.contains(&index)).then_some(self.pool[id].oneofs.len() as u32));
            if !synthetic.contains(&index) {
                let options = self.options(oneof, 2, Target::Oneof, self.pool.inside(id))?;
                self.pool[id].oneofs.push(Oneof { name: name(oneof)?.into(), options, at: None });
            }
        }
        for field in &mut self.pool[id].fields {
            let Some(index) = field.oneof else { continue };
            field.oneof = indexes.get(index as usize).copied().flatten();
            if field.oneof.is_none() || field.label != Label::Optional {
                return problem(
                    None,
                    format!("the field `{}` cannot be in the oneof with the index {index}", field.name),
                );
            }
        }
        Ok(())
    }

    fn field(&mut self, part: &[u8], scope: Scope) -> Result<Field, Problem> {
        self.pool.declare()?;
        let mut field = Field::new(name(part)?, integer(part, 3), None);
        field.label = match last_varint(part, 4) {
            Some(2) => Label::Required,
            Some(3) => Label::Repeated,
            _ => Label::Optional,
        };
        let declared = last_varint(part, 5);
        match Scalar::ALL.iter().find(|(scalar, _)| declared == Some(*scalar as u64)) {
            Some((scalar, _)) => field.kind = Kind::Scalar(*scalar),
            None => field.type_name = reference(part, 6)?.into(),
        }
        field.is_group = declared == Some(GROUP);
        field.default = all_bytes(part, 7).last().map(|default| default_literal(default, field.kind)).transpose()?;
        field.options = self.options(part, 8, Target::Field, scope)?;
        field.oneof = last_varint(part, 9).map(|index| index as u32);
        if let Some(json_name) = string(part, 10)? {
            field.json_name = json_name.into();
        }
        field.is_proto3_optional =
            flag(part, 17) && !field.is_repeated() && self.pool[self.file].edition == Edition::Proto3;
        Ok(field)
    }

    fn enumeration(&mut self, values: &[u8], scope: Scope) -> Result<(), Problem> {
        let header = self.header(values, Target::Enum, scope)?;
        let id = self.pool.add_enum(header)?;
        for value in parts(values, 2) {
            let value = value?;
            self.pool.declare()?;
            let options = self.options(value, 3, Target::EnumValue, scope)?;
            self.pool[id].values.push(EnumValue {
                name: name(value)?.into(),
                number: integer(value, 2),
                options,
                at: None,
            });
        }
        Ok(())
    }

    fn service(&mut self, service: &[u8], scope: Scope) -> Result<(), Problem> {
        self.pool.declare()?;
        let mut methods = Vec::new();
        for method in parts(service, 2) {
            let method = method?;
            self.pool.declare()?;
            let types =
                [(reference(method, 2)?.into(), flag(method, 5)), (reference(method, 3)?.into(), flag(method, 6))];
            let options = self.options(method, 4, Target::Method, scope)?;
            methods.push(Method { name: name(method)?.into(), types, options, at: None });
        }
        let options = self.options(service, 3, Target::Service, scope)?;
        self.pool[self.file].services.push(Service { name: name(service)?.into(), methods, options, at: None });
        Ok(())
    }
}

/// Returns a default as a text has it. A descriptor has strings as they are, and bytes with escapes but without quotes.
fn default_literal(default: &[u8], kind: Kind) -> Result<Name, Problem> {
    Ok(match kind {
        Kind::Scalar(Scalar::String) => quoted(default, true).into(),
        Kind::Scalar(Scalar::Bytes) => format!("\"{}\"", utf8(default)?).into(),
        _ => utf8(default)?.into(),
    })
}
