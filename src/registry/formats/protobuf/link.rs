//! Links a parsed file with its imports: registers its names, resolves types, and derives how each field is encoded.
//!
//! What prevents the use of a file is an error here. The other rules of `protoc` are violations, mostly found by `rules`.

use super::constants;
use super::features::{DELIMITED, Features, IMPLICIT_PRESENCE, LEGACY_REQUIRED, PACKED};
use super::lexer::{Lexer, is_identifier};
use super::model::{
    Field, FileId, Kind, Label, MessageId, MessageName, Name, Pool, Position, Problem, Scope, SortedIndex, Symbol,
    Target, map_entry_name, problem,
};
use super::names::{Visible, prefixes, qualified, synthetic_oneofs};
use super::options::{self, number};
use coreline_formats::protobuf_wire;
use std::collections::hash_map::Entry;
use std::mem::take;

/// The limits of `protoc` for the name of a package.
const PACKAGE_BYTES_MAX: usize = 511;
const PACKAGE_PARTS_MAX: usize = 101;

/// Links a file whose imports are linked.
pub(super) fn link(pool: &mut Pool, file: FileId) -> Result<(), Problem> {
    let package = &pool[file].package;
    if package.len() > PACKAGE_BYTES_MAX || package.split('.').count() > PACKAGE_PARTS_MAX {
        return problem(
            None,
            format!("a package name can have {PACKAGE_BYTES_MAX} bytes and {PACKAGE_PARTS_MAX} parts"),
        );
    }
    let mut linker = Linker { visible: Visible::new(pool, file, false), pool, file };
    linker.declare_names()?;
    let resolved = linker.resolve_types();
    linker.pool.charge(linker.visible.cost())?;
    resolved?;
    // Features are standard options, and decide how the values of custom options are encoded.
    let for_options = Visible::new(linker.pool, file, true);
    options::interpret(linker.pool, file, &for_options, false);
    linker.derive_encodings();
    options::interpret(linker.pool, file, &for_options, true);
    linker.pool.charge(for_options.cost())
}

struct Linker<'a> {
    pool: &'a mut Pool,
    file: FileId,
    visible: Visible,
}

impl Linker<'_> {
    fn note_violation(&mut self, at: Position, why: String) {
        self.pool[self.file].note_violation(at, why);
    }

    /// Registers a name, and returns it fully qualified.
    fn declare(&mut self, prefix: &str, name: &str, symbol: Symbol, at: Position) -> Result<Name, Problem> {
        let full_name: Name = qualified(prefix, name).into();
        self.pool.charge(full_name.len())?;
        let (file, known) = match self.pool.symbols.entry(full_name.clone()) {
            Entry::Occupied(known) => *known.get(),
            Entry::Vacant(entry) => {
                entry.insert((self.file, symbol));
                return Ok(full_name);
            }
        };
        let place = if file == self.file { String::new() } else { format!(" in {}", self.pool[file].name) };
        let why = format!("`{full_name}` is already defined{place}");
        match (known, symbol) {
            (Symbol::Package, Symbol::Package) => {}
            // Extensions and services come last, and records do not depend on them.
            (_, Symbol::Extension(_) | Symbol::Service) | (Symbol::Extension(_) | Symbol::Service, _) => {
                self.note_violation(at, why);
            }
            _ => return problem(at, why),
        }
        Ok(full_name)
    }

    fn declare_names(&mut self) -> Result<(), Problem> {
        let package = self.pool[self.file].package.clone();
        for prefix in prefixes(&package) {
            self.declare("", prefix, Symbol::Package, None)?;
        }
        for id in self.pool[self.file].all_messages() {
            let header = &self.pool[id].header;
            let (prefix, name, at) = (self.pool.prefix(header.scope).to_owned(), header.name.clone(), header.at);
            let full_name = self.declare(&prefix, &name, Symbol::Message(id), at)?;
            let (fields, oneofs) = (take(&mut self.pool[id].fields), take(&mut self.pool[id].oneofs));
            let members = fields.iter().map(|field| (&field.name, field.at));
            for (name, at) in members.chain(oneofs.iter().map(|oneof| (&oneof.name, oneof.at))) {
                self.declare(&full_name, name, Symbol::Member, at)?;
            }
            let message = &mut self.pool[id];
            message.by_number = SortedIndex::new(&fields, |field| field.number);
            message.by_name = SortedIndex::new(&fields, |field| &field.name);
            message.by_json_name = SortedIndex::new(&fields, |field| &field.json_name);
            (message.header.full_name, message.fields, message.oneofs) = (full_name, fields, oneofs);
        }
        for id in self.pool[self.file].all_enums() {
            let header = &self.pool[id].header;
            let (prefix, name, at) = (self.pool.prefix(header.scope).to_owned(), header.name.clone(), header.at);
            let full_name = self.declare(&prefix, &name, Symbol::Enum(id), at)?;
            let values = take(&mut self.pool[id].values);
            for value in &values {
                // As in C++, values belong to the scope around their enum.
                self.declare(&prefix, &value.name, Symbol::Member, value.at)?;
            }
            let linked = &mut self.pool[id];
            linked.by_number = SortedIndex::new(&values, |value| value.number);
            linked.by_name = SortedIndex::new(&values, |value| &value.name);
            (linked.header.full_name, linked.values) = (full_name, values);
        }
        for id in self.pool[self.file].all_extensions() {
            let field = &self.pool[id].field;
            let (prefix, name, at) = (self.pool.prefix(self.pool[id].scope).to_owned(), field.name.clone(), field.at);
            self.pool[id].full_name = self.declare(&prefix, &name, Symbol::Extension(id), at)?;
        }
        for id in self.pool[self.file].all_messages() {
            let header = &self.pool[id].header;
            let mut oneofs =
                synthetic_oneofs(&self.pool[id]).into_iter().map(|name| qualified(&header.full_name, &name));
            if let Some(name) = oneofs.find(|name| self.pool.symbols.contains_key(name.as_str())) {
                self.note_violation(header.at, format!("`{name}` is also the name of the oneof of an optional field"));
            }
        }
        let services = take(&mut self.pool[self.file].services);
        for service in &services {
            let full_name = self.declare(&package, &service.name, Symbol::Service, service.at)?;
            for method in &service.methods {
                if let Err(Problem { at, why }) = self.declare(&full_name, &method.name, Symbol::Member, method.at) {
                    self.note_violation(at, why);
                    self.pool.charge(0)?;
                }
            }
        }
        self.pool[self.file].services = services;
        Ok(())
    }

    fn resolve_types(&mut self) -> Result<(), Problem> {
        for id in self.pool[self.file].all_messages() {
            let (prefix, mut fields) = (self.pool[id].header.full_name.clone(), take(&mut self.pool[id].fields));
            for field in &mut fields {
                self.resolve_field(&prefix, field)?;
            }
            self.pool[id].fields = fields;
            let message = &self.pool[id];
            for field in &message.fields {
                if let Some(first) = message.field(field.number).filter(|first| first.name != field.name) {
                    let (name, number) = (&field.name, field.number);
                    return problem(field.at, format!("`{prefix}.{name}` has the number {number} of `{}`", first.name));
                }
            }
        }
        for id in self.pool[self.file].all_extensions() {
            let (prefix, mut field) =
                (self.pool.prefix(self.pool[id].scope).to_owned(), take(&mut self.pool[id].field));
            let mut extendee = std::mem::replace(&mut self.pool[id].extendee, "".into());
            self.resolve_message(&prefix, &mut extendee, field.at)?;
            if let Err(Problem { at, why }) = self.resolve_field(&prefix, &mut field) {
                self.note_violation(at, why);
                self.pool.charge(0)?;
            } else if let Some(extendee) = extendee.id {
                self.pool.extension_numbers.entry((extendee, field.number)).or_insert(id);
            }
            (self.pool[id].field, self.pool[id].extendee) = (field, extendee);
        }
        let mut services = take(&mut self.pool[self.file].services);
        for service in &mut services {
            let prefix = qualified(&self.pool[self.file].package, &service.name);
            for method in &mut service.methods {
                for (name, _) in &mut method.types {
                    self.resolve_message(&prefix, name, method.at)?;
                }
            }
        }
        self.pool[self.file].services = services;
        Ok(())
    }

    fn resolve_message(&mut self, prefix: &str, message: &mut MessageName, at: Position) -> Result<(), Problem> {
        if let Some(Symbol::Message(id)) = self.visible.find(self.pool, prefix, &message.name, false) {
            *message = MessageName { name: format!(".{}", self.pool[id].header.full_name).into(), id: Some(id) };
        } else {
            self.note_violation(at, format!("`{}` is not a known message type", message.name));
        }
        self.pool.charge(message.name.len())
    }

    fn resolve_field(&mut self, prefix: &str, field: &mut Field) -> Result<(), Problem> {
        if field.kind == Kind::Unresolved {
            field.kind = match self.visible.find(self.pool, prefix, &field.type_name, true) {
                Some(Symbol::Message(id)) => Kind::Message(id),
                Some(Symbol::Enum(id)) if !field.is_group => Kind::Enum(id),
                _ if self.pool.is_partial => {
                    field.default = field.default.take().filter(|name| is_identifier(name));
                    return Ok(());
                }
                _ => return problem(field.at, self.unknown_type(prefix, field)),
            };
            field.type_name = Name::default();
            self.pool.charge(self.pool.type_name(field).len())?;
        }
        if let Some(default) = field.default.take() {
            match self.default_value(field, &default) {
                Ok(default) => field.default = Some(default.into()),
                Err(Problem { why, .. }) => {
                    self.note_violation(
                        field.at,
                        format!("the default of `{}`: {why}", qualified(prefix, &field.name)),
                    );
                }
            }
        }
        Ok(())
    }

    fn unknown_type(&self, prefix: &str, field: &Field) -> String {
        let name = &field.type_name;
        let why = format!("the type `{name}` of `{}` is not a known message or enum", qualified(prefix, &field.name));
        let mut imports = self.pool[self.file].imports.iter();
        match (imports.find(|import| import.file.is_none()), self.pool.symbols.get(name.trim_start_matches('.'))) {
            (Some(missing), _) => format!("{why}; {}", missing_import(&missing.name)),
            (None, Some((file, Symbol::Message(_) | Symbol::Enum(_)))) if *file != self.file => {
                format!(
                    "{why}; import {}, and begin the name with a dot if an inner scope hides it",
                    self.pool[*file].name
                )
            }
            (None, _) => why,
        }
    }

    /// Checks the default of a field, and returns it in one form.
    fn default_value(&self, field: &Field, written: &str) -> Result<String, Problem> {
        if field.is_repeated() || matches!(field.kind, Kind::Message(_)) {
            return problem(None, "repeated fields and messages cannot have one");
        }
        let mut lexer = Lexer::new(written)?;
        let first = lexer.token;
        let datum = constants::read(&mut lexer, self.pool, field.kind)?;
        lexer.expect_end()?;
        // The name of an alias is kept.
        let is_enum = matches!(field.kind, Kind::Enum(_));
        Ok(if is_enum { first.to_owned() } else { constants::write(&datum, self.pool, field.kind) })
    }

    fn derive_encodings(&mut self) {
        let pool = &mut *self.pool;
        let options = pool.encoded(pool[self.file].options);
        let is_lite = protobuf_wire::last_varint(options, number::OPTIMIZE_FOR) == Some(number::LITE_RUNTIME);
        pool[self.file].features = Features::defaults(pool[self.file].edition).merged(Target::File, options);
        pool[self.file].is_lite = is_lite;
        for id in pool[self.file].all_messages() {
            let (header, scope) = (&pool[id].header, pool.inside(id));
            let options = pool.encoded(header.options);
            let features = pool.features(header.scope).merged(Target::Message, options);
            pool[id].is_message_set = protobuf_wire::flag(options, number::MESSAGE_SET_WIRE_FORMAT);
            pool[id].header.features = features;
            let oneofs = pool[id].oneofs.iter();
            let oneofs: Vec<_> =
                oneofs.map(|oneof| features.merged(Target::Oneof, pool.encoded(oneof.options))).collect();
            let mut fields = take(&mut pool[id].fields);
            for field in &mut fields {
                derive_encoding(pool, scope, field.oneof.map_or(features, |oneof| oneofs[oneof as usize]), field);
                field.is_delimited &= !pool[id].is_map_entry;
            }
            pool[id].required_fields = fields.iter().filter(|field| field.is_required).count() as u32;
            pool[id].fields = fields;
        }
        for id in pool[self.file].all_enums() {
            let header = &pool[id].header;
            pool[id].header.features = pool.features(header.scope).merged(Target::Enum, pool.encoded(header.options));
        }
        for id in pool[self.file].all_extensions() {
            let (scope, mut field) = (pool[id].scope, take(&mut pool[id].field));
            derive_encoding(pool, scope, pool.features(scope), &mut field);
            pool[id].field = Field { has_presence: !field.is_repeated(), ..field };
        }
    }
}

pub(super) fn missing_import(name: &str) -> String {
    format!("{} is imported, but there is no reference with this name", name.escape_debug())
}

fn derive_encoding(pool: &mut Pool, scope: Scope, inherited: Features, field: &mut Field) {
    let options = pool.encoded(field.options);
    let features = inherited.merged(Target::Field, options);
    let packed = protobuf_wire::last_varint(options, number::PACKED).map_or(features.has(PACKED), |packed| packed != 0);
    field.features = features;
    field.is_packed = packed && field.is_packable();
    field.is_required = field.label == Label::Required || (features.has(LEGACY_REQUIRED) && !field.is_repeated());
    let is_explicit = field.oneof.is_some() || field.is_proto3_optional || !features.has(IMPLICIT_PRESENCE);
    field.has_presence = !field.is_repeated() && (is_explicit || matches!(field.kind, Kind::Message(_)));
    let Kind::Message(id) = field.kind else { return };
    let header = &pool[id].header;
    if header.scope == scope && field.is_group {
        // Extensions may have the same name. If each declared the type, the text would double with each level of nesting.
        field.declares_type = header.name.to_ascii_lowercase() == *field.name && !pool[id].is_group;
        pool[id].is_group |= field.declares_type;
    } else if header.scope == scope && !pool[id].is_map_entry && is_entry_of(pool, id, field) {
        (field.declares_type, pool[id].is_map_entry) = (true, true);
    }
    field.is_delimited = field.is_group || (features.has(DELIMITED) && !field.is_map());
}

/// Returns true if a message is what `map<…>` declares for a field. Java serializers write maps as descriptors have them:
/// `repeated PartsEntry parts = 7;` and a message `PartsEntry` with the option `map_entry`.
fn is_entry_of(pool: &Pool, id: MessageId, field: &Field) -> bool {
    let entry = &pool[id];
    let [key, value] = &entry.fields[..] else { return false };
    let is_plain = |field: &Field| field.label == Label::Optional && !field.is_proto3_optional && !field.is_group;
    field.is_repeated()
        && *entry.header.name == map_entry_name(&field.name)
        && protobuf_wire::flag(pool.encoded(entry.header.options), number::MAP_ENTRY)
        && matches!(key.kind, Kind::Scalar(scalar) if scalar.is_map_key())
        && (&*key.name, key.number, &*value.name, value.number) == ("key", 1, "value", 2)
        && is_plain(key)
        && is_plain(value)
        && entry.oneofs.is_empty()
        && entry.extension_ranges.is_empty()
        && entry.members.messages.is_empty()
        && entry.members.enums.is_empty()
        && entry.members.extensions.is_empty()
}
