//! Writes a linked file as a text, in the layout of Confluent's registry.
//!
//! Maps are written as `map<…>`, because `protoc` rejects the option `map_entry`. Records identify their message by its
//! index among all nested types, those of maps and groups included. A map or group is therefore written exactly where its
//! type is in that order, even if other fields must wait for it.

use super::features::Edition;
use super::lexer::quoted;
use super::model::{
    Enum, Extension, Field, FileId, Header, ImportKind, Kind, Label, Message, MessageId, Name, Oneof, OptionsId, Pool,
    Scope, Service, Span, Visibility,
};
use super::option_text::block;
use coreline_formats::cold::Order;
use std::collections::HashMap;

/// Writes a file. If it `is_normalized`, whatever has no order is sorted, so that files that mean the same have the same text.
pub(super) fn write(pool: &Pool, id: FileId, is_normalized: bool) -> String {
    let file = &pool[id];
    let mut writer =
        Writer { pool, edition: file.edition, is_normalized, text: String::new(), indent: 0, section: None };
    writer.line(Section::Header, &format!("{} = \"{}\";", file.edition.keyword(), file.edition.name()));
    if !file.package.is_empty() {
        writer.line(Section::Header, &format!("package {};", file.package));
    }
    let mut imports: Vec<_> = file.imports.iter().map(|import| (import.kind, &import.name)).collect();
    imports.order_by_key(|(kind, name)| (*kind, is_normalized.then_some(*name)));
    imports.dedup();
    for (kind, name) in imports {
        let kind = match kind {
            ImportKind::Plain => "",
            ImportKind::Public => "public ",
            ImportKind::Weak => "weak ",
            ImportKind::Option => "option ",
        };
        writer.line(Section::Imports, &format!("import {kind}{};", quoted(name.as_bytes(), true)));
    }
    writer.option_statements(file.options);
    writer.members(Scope { file: id, message: None });
    file.services.iter().for_each(|service| writer.service(service));
    writer.text
}

/// Statements of different sections are separated by an empty line.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Section {
    Header,
    Imports,
    Reserved,
    Options,
    Fields,
    Oneofs,
    ExtensionRanges,
    Types,
    Extensions,
    Services,
}

/// Fields that are written together.
enum Unit<'a> {
    Field(&'a Field),
    Oneof(&'a Oneof, Vec<&'a Field>),
    /// With the name of the message that they extend.
    Extensions(&'a str, Vec<&'a Field>),
}

impl<'a> Unit<'a> {
    fn fields(&self) -> &[&'a Field] {
        match self {
            Self::Field(field) => std::slice::from_ref(field),
            Self::Oneof(_, fields) | Self::Extensions(_, fields) => fields,
        }
    }

    /// Returns the types of its maps and groups.
    fn declared_types(&self) -> impl Iterator<Item = MessageId> {
        self.fields().iter().filter_map(|field| match field.kind {
            Kind::Message(id) if field.declares_type => Some(id),
            _ => None,
        })
    }
}

struct Writer<'a> {
    pool: &'a Pool,
    edition: Edition,
    is_normalized: bool,
    text: String,
    indent: usize,
    /// The section of the last statement in the current block.
    section: Option<Section>,
}

impl<'a> Writer<'a> {
    fn line(&mut self, section: Section, text: &str) {
        if self.section.replace(section).is_some_and(|last| last != section) {
            self.text.push('\n');
        }
        for line in text.split('\n') {
            self.text.extend(std::iter::repeat_n("  ", self.indent).chain([line, "\n"]));
        }
    }

    fn block(&mut self, section: Section, head: &str, body: impl FnOnce(&mut Self)) {
        self.line(section, &format!("{head} {{"));
        (self.section, self.indent) = (None, self.indent + 1);
        body(self);
        self.indent -= 1;
        if self.section.replace(section).is_some() {
            self.line(section, "}");
        } else {
            self.text.insert(self.text.len() - 1, '}');
        }
    }

    fn options(&self, options: Option<OptionsId>, more: impl IntoIterator<Item = String>) -> Vec<String> {
        let written = options.iter().flat_map(|id| &self.pool[*id].written);
        let mut options: Vec<_> = written.map(Name::to_string).chain(more).collect();
        if self.is_normalized {
            // The values of a repeated option keep their order.
            options.order_by(|a, b| a.split(' ').next().cmp(&b.split(' ').next()));
        }
        options
    }

    fn option_statements(&mut self, options: Option<OptionsId>) {
        for option in self.options(options, None) {
            self.line(Section::Options, &format!("option {option};"));
        }
    }

    fn option_list(&self, options: Option<OptionsId>, more: impl IntoIterator<Item = String>) -> String {
        match &self.options(options, more)[..] {
            [] => String::new(),
            [option] => format!(" [{option}]"),
            options => format!(" {}", block('[', options, ']')),
        }
    }

    fn sorted<T: Ord>(&self, items: impl Iterator<Item = T>) -> Vec<T> {
        let mut items: Vec<_> = items.collect();
        if self.is_normalized {
            items.order();
        }
        items
    }

    /// Writes the reserved numbers and names and the options of a message or enum.
    fn preamble(&mut self, header: &Header) {
        for span in self.sorted(header.reserved_numbers.iter()) {
            self.line(Section::Reserved, &format!("reserved {span};"));
        }
        for name in self.sorted(header.reserved_names.iter()) {
            let name = if self.edition.has_features() { name.to_string() } else { quoted(name.as_bytes(), true) };
            self.line(Section::Reserved, &format!("reserved {name};"));
        }
        self.option_statements(header.options);
    }

    fn body(&mut self, id: MessageId) {
        self.preamble(&self.pool[id].header);
        self.members(self.pool.inside(id));
    }

    fn members(&mut self, scope: Scope) {
        let pool = self.pool;
        let mut units = scope.message.map(|id| self.field_units(&pool[id])).unwrap_or_default();
        let field_units = units.len();
        units.extend(self.extension_units(scope));
        let owners =
            units.iter().enumerate().flat_map(|(index, unit)| unit.declared_types().map(move |id| (id, index)));
        let owners: HashMap<_, _> = owners.collect();
        let mut units: Vec<_> = units.into_iter().map(Some).collect();
        let (mut next, mut nested) = (0, pool.members(scope).messages.iter().peekable());
        let mut ranges = scope.message.map(|id| &pool[id].extension_ranges);
        loop {
            // Fields come as early as they can: up to the next one that must wait for its type.
            while next < field_units && units[next].as_ref().is_none_or(|unit| unit.declared_types().next().is_none()) {
                self.unit(units[next].take());
                next += 1;
            }
            if nested.peek().is_none_or(|id| !owners.contains_key(id)) {
                self.extension_ranges(ranges.take().map_or(&[], Vec::as_slice));
            }
            let Some(id) = nested.next() else { break };
            match owners.get(id) {
                Some(owner) => self.unit(units[*owner].take()),
                None => self.block(Section::Types, &head("message", &pool[*id].header), |this| this.body(*id)),
            }
        }
        pool.members(scope).enums.iter().for_each(|id| self.enumeration(&pool[*id]));
        units.into_iter().for_each(|unit| self.unit(unit));
    }

    fn extension_ranges(&mut self, ranges: &[(Span, Option<OptionsId>)]) {
        for (span, options) in
            self.sorted(ranges.iter().map(|(span, options)| (*span, self.option_list(*options, None))))
        {
            self.line(Section::ExtensionRanges, &format!("extensions {span}{options};"));
        }
    }

    fn field_units(&self, message: &'a Message) -> Vec<Unit<'a>> {
        let (mut units, mut oneofs) = (Vec::new(), vec![Vec::new(); message.oneofs.len()]);
        for field in &message.fields {
            match field.oneof {
                Some(oneof) => oneofs[oneof as usize].push(field),
                None => units.push(Unit::Field(field)),
            }
        }
        for (oneof, mut fields) in message.oneofs.iter().zip(oneofs) {
            if self.is_normalized && !fields.iter().any(|field| field.declares_type) {
                fields.order_by_key(|field| field.number);
            }
            units.push(Unit::Oneof(oneof, fields));
        }
        if self.is_normalized {
            units.order_by_key(|unit| {
                (matches!(unit, Unit::Oneof(..)), unit.fields().first().map(|field| field.number))
            });
        }
        units
    }

    fn extension_units(&self, scope: Scope) -> Vec<Unit<'a>> {
        let pool = self.pool;
        let mut extensions: Vec<_> = pool.members(scope).extensions.iter().map(|id| &pool[*id]).collect();
        if self.is_normalized {
            extensions.order_by_key(|extension| (&extension.extendee.name, extension.field.number));
        }
        let blocks = extensions
            .chunk_by(|a, b| a.extendee.name == b.extendee.name && !a.field.declares_type && !b.field.declares_type);
        let fields = |block: &[&'a Extension]| block.iter().map(|extension| &extension.field).collect();
        blocks.map(|block| Unit::Extensions(&block[0].extendee.name, fields(block))).collect()
    }

    fn unit(&mut self, unit: Option<Unit<'_>>) {
        match unit {
            None => {}
            Some(Unit::Field(field)) => self.field(field),
            Some(Unit::Oneof(oneof, fields)) => {
                self.block(Section::Oneofs, &format!("oneof {}", oneof.name), |this| {
                    this.option_statements(oneof.options);
                    fields.into_iter().for_each(|field| this.field(field));
                });
            }
            Some(Unit::Extensions(extendee, fields)) => {
                self.block(Section::Extensions, &format!("extend {extendee}"), |this| {
                    fields.into_iter().for_each(|field| this.field(field));
                });
            }
        }
    }

    fn field(&mut self, field: &Field) {
        let pool = self.pool;
        let label = match field.label {
            _ if field.is_map() || field.oneof.is_some() => "",
            Label::Repeated => "repeated ",
            Label::Required => "required ",
            Label::Optional if self.edition == Edition::Proto2 || field.is_proto3_optional => "optional ",
            Label::Optional => "",
        };
        let default = field.default.as_ref().map(|default| format!("default = {default}"));
        let json_name =
            field.has_custom_json_name().then(|| format!("json_name = {}", quoted(field.json_name.as_bytes(), true)));
        let tail =
            format!("= {}{}", field.number, self.option_list(field.options, default.into_iter().chain(json_name)));
        let type_name = match (pool.map_fields(field), field.kind) {
            (Some((key, value)), _) => format!("map<{}, {}>", pool.type_name(key), pool.type_name(value)),
            (None, Kind::Message(group)) if field.declares_type => {
                let head = format!("{label}group {} {tail}", pool[group].header.name);
                return self.block(Section::Fields, &head, |this| this.body(group));
            }
            (None, _) => pool.type_name(field),
        };
        self.line(Section::Fields, &format!("{label}{type_name} {} {tail};", field.name));
    }

    fn enumeration(&mut self, values: &Enum) {
        self.block(Section::Types, &head("enum", &values.header), |this| {
            this.preamble(&values.header);
            let mut sorted: Vec<_> = values.values.iter().collect();
            // The first value is the default.
            if let (Some((_, others)), true) = (sorted.split_first_mut(), this.is_normalized) {
                others.order_by_key(|value| value.number);
            }
            // Values follow the options without an empty line.
            this.section = this.section.map(|_| Section::Fields);
            for value in sorted {
                let options = this.option_list(value.options, None);
                this.line(Section::Fields, &format!("{} = {}{options};", value.name, value.number));
            }
        });
    }

    fn service(&mut self, service: &Service) {
        self.block(Section::Services, &format!("service {}", service.name), |this| {
            this.option_statements(service.options);
            for method in &service.methods {
                let [request, response] = method.types.each_ref().map(|(message, is_stream)| {
                    format!("({}{})", if *is_stream { "stream " } else { "" }, message.name)
                });
                let head = format!("rpc {} {request} returns {response}", method.name);
                if this.options(method.options, None).is_empty() {
                    this.line(Section::Fields, &format!("{head};"));
                } else {
                    this.block(Section::Fields, &head, |this| this.option_statements(method.options));
                }
            }
        });
    }
}

fn head(keyword: &str, header: &Header) -> String {
    let visibility = match header.visibility {
        Visibility::Unset => "",
        Visibility::Local => "local ",
        Visibility::Export => "export ",
    };
    format!("{visibility}{keyword} {}", header.name)
}
