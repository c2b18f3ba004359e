//! A schema and the files that it imports, after parsing. Declarations are kept in flat lists, parents before their members,
//! so that each pass over a file is a loop.

use super::features::{Edition, Features};
use coreline_formats::cold::Order;
use std::collections::HashMap;
use std::fmt;
use std::ops::{Index, IndexMut, Range};

/// The most messages, fields, enums, values, ranges, imports and options in a schema and its imports.
pub(super) const DECLARATIONS_MAX: usize = 200_000;
/// The most text for a schema and its imports: their sources, their options, and each fully qualified name where it is
/// declared or used. Names that are only looked up count in part.
pub(super) const TEXT_BYTES_MAX: usize = 16 << 20;
/// The deepest nesting of message declarations. It equals that of `protoc`.
pub(super) const NESTING_MAX: usize = 31;
/// The largest number of a field.
pub(super) const FIELD_NUMBER_MAX: i32 = (1 << 29) - 1;

pub(super) type Name = Box<str>;

/// An offset in the text of a file; `None` in a descriptor.
pub(super) type Position = Option<u32>;

/// What is wrong with a file, and where.
#[derive(Clone, Debug)]
pub(super) struct Problem {
    pub(super) at: Position,
    pub(super) why: String,
}

pub(super) fn problem<T>(at: Position, why: impl Into<String>) -> Result<T, Problem> {
    Err(Problem { at, why: why.into() })
}

/// See the [module](self).
#[derive(Debug, Default)]
pub(super) struct Pool {
    files: Vec<File>,
    messages: Vec<Message>,
    enums: Vec<Enum>,
    extensions: Vec<Extension>,
    option_sets: Vec<OptionSet>,
    /// Everything by its fully qualified name. After compilation, only messages and extensions are left.
    pub(super) symbols: HashMap<Name, (FileId, Symbol)>,
    pub(super) extension_numbers: HashMap<(MessageId, i32), ExtensionId>,
    /// True if fields may keep types that are not found. Such a pool can only be printed.
    pub(super) is_partial: bool,
    declarations: usize,
    text_bytes: usize,
}

macro_rules! ids {
    ($($id:ident: $item:ident in $list:ident,)*) => {$(
        #[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
        pub(super) struct $id(u32);

        impl Index<$id> for Pool {
            type Output = $item;

            fn index(&self, id: $id) -> &$item {
                &self.$list[id.0 as usize]
            }
        }

        impl IndexMut<$id> for Pool {
            fn index_mut(&mut self, id: $id) -> &mut $item {
                &mut self.$list[id.0 as usize]
            }
        }
    )*};
}

ids! {
    FileId: File in files,
    MessageId: Message in messages,
    EnumId: Enum in enums,
    ExtensionId: Extension in extensions,
    OptionsId: OptionSet in option_sets,
}

/// What a fully qualified name stands for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Symbol {
    Package,
    Message(MessageId),
    Enum(EnumId),
    Extension(ExtensionId),
    Service,
    /// A field, oneof, enum value or method.
    Member,
}

/// Where something is declared: in a message, or at the top level of a file.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Scope {
    pub(super) file: FileId,
    pub(super) message: Option<MessageId>,
}

/// What is declared directly in a scope. Records identify their message by its index in `messages`.
#[derive(Debug, Default)]
pub(super) struct Members {
    pub(super) messages: Vec<MessageId>,
    pub(super) enums: Vec<EnumId>,
    pub(super) extensions: Vec<ExtensionId>,
}

#[derive(Debug, Default)]
pub(super) struct File {
    pub(super) name: Name,
    pub(super) edition: Edition,
    pub(super) package: Name,
    pub(super) imports: Vec<Import>,
    pub(super) options: Option<OptionsId>,
    pub(super) members: Members,
    pub(super) services: Vec<Service>,
    pub(super) features: Features,
    /// True with `optimize_for = LITE_RUNTIME`.
    pub(super) is_lite: bool,
    /// The first reason for which `protoc` rejects the file, although it can be used. Such files may be stored.
    pub(super) violation: Option<Problem>,
    // The declarations of a file are adjacent in the lists of the pool.
    messages: Range<u32>,
    enums: Range<u32>,
    extensions: Range<u32>,
    option_sets: Range<u32>,
}

impl File {
    pub(super) fn note_violation(&mut self, at: Position, why: impl Into<String>) {
        self.violation.get_or_insert_with(|| Problem { at, why: why.into() });
    }

    pub(super) fn all_messages(&self) -> impl Iterator<Item = MessageId> + use<> {
        self.messages.clone().map(MessageId)
    }

    pub(super) fn all_enums(&self) -> impl Iterator<Item = EnumId> + use<> {
        self.enums.clone().map(EnumId)
    }

    pub(super) fn all_extensions(&self) -> impl Iterator<Item = ExtensionId> + use<> {
        self.extensions.clone().map(ExtensionId)
    }

    pub(super) fn all_option_sets(&self) -> impl Iterator<Item = OptionsId> + use<> {
        self.option_sets.clone().map(OptionsId)
    }
}

#[derive(Debug)]
pub(super) struct Import {
    pub(super) name: Name,
    pub(super) kind: ImportKind,
    /// `None` if the file is missing.
    pub(super) file: Option<FileId>,
    pub(super) at: Position,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum ImportKind {
    Plain,
    Public,
    Weak,
    /// For custom options only.
    Option,
}

/// The keyword before a message or enum, with its number in descriptors.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) enum Visibility {
    #[default]
    Unset = 0,
    Local = 1,
    Export = 2,
}

/// What messages and enums have in common.
#[derive(Debug)]
pub(super) struct Header {
    pub(super) name: Name,
    /// Set when the file is linked.
    pub(super) full_name: Name,
    pub(super) scope: Scope,
    pub(super) visibility: Visibility,
    pub(super) options: Option<OptionsId>,
    pub(super) features: Features,
    pub(super) reserved_numbers: Vec<Span>,
    pub(super) reserved_names: Vec<Name>,
    pub(super) at: Position,
}

impl Header {
    pub(super) fn new(name: &str, scope: Scope, visibility: Visibility, at: Position) -> Self {
        Self {
            name: name.into(),
            full_name: Name::default(),
            scope,
            visibility,
            options: None,
            features: Features::default(),
            reserved_numbers: Vec::new(),
            reserved_names: Vec::new(),
            at,
        }
    }
}

/// A range of numbers that includes both ends.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Span {
    pub(super) first: i32,
    pub(super) last: i32,
}

impl fmt::Display for Span {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if self.first == self.last { write!(f, "{}", self.first) } else { write!(f, "{} to {}", self.first, self.last) }
    }
}

#[derive(Debug)]
pub(super) struct Message {
    pub(super) header: Header,
    pub(super) fields: Vec<Field>,
    /// Without those that a descriptor has for optional fields of proto3.
    pub(super) oneofs: Vec<Oneof>,
    pub(super) members: Members,
    pub(super) extension_ranges: Vec<(Span, Option<OptionsId>)>,
    // The rest is set when the file is linked.
    /// True for the type of a map. It then has the fields `[key, value]`.
    pub(super) is_map_entry: bool,
    /// True if the field of a group declares it.
    pub(super) is_group: bool,
    pub(super) is_message_set: bool,
    pub(super) required_fields: u32,
    pub(super) by_number: SortedIndex,
    pub(super) by_name: SortedIndex,
    pub(super) by_json_name: SortedIndex,
}

impl Message {
    pub(super) fn field(&self, number: i32) -> Option<&Field> {
        self.by_number.find(&self.fields, |field| field.number.cmp(&number))
    }

    pub(super) fn field_named(&self, name: &str) -> Option<&Field> {
        self.by_name.find(&self.fields, |field| (*field.name).cmp(name))
    }

    pub(super) fn field_in_json(&self, name: &str) -> Option<&Field> {
        self.by_json_name.find(&self.fields, |field| (*field.json_name).cmp(name)).or_else(|| self.field_named(name))
    }
}

/// The positions of the items of a list, sorted by a key.
#[derive(Debug, Default)]
pub(super) struct SortedIndex(Box<[u32]>);

impl SortedIndex {
    pub(super) fn new<'a, T, K: Ord>(items: &'a [T], key: impl Fn(&'a T) -> K) -> Self {
        let mut positions: Box<[u32]> = (0..items.len() as u32).collect();
        positions.order_by_key(|position| key(&items[*position as usize]));
        Self(positions)
    }

    /// Returns the first item that `compare` finds equal.
    fn find<'a, T>(&self, items: &'a [T], compare: impl Fn(&T) -> std::cmp::Ordering) -> Option<&'a T> {
        let first = self.0.partition_point(|position| compare(&items[*position as usize]).is_lt());
        self.0.get(first).map(|position| &items[*position as usize]).filter(|item| compare(item).is_eq())
    }
}

/// With its number in descriptors.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) enum Label {
    #[default]
    Optional = 1,
    Required = 2,
    Repeated = 3,
}

/// With its number in descriptors.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Scalar {
    Double = 1,
    Float = 2,
    Int64 = 3,
    Uint64 = 4,
    Int32 = 5,
    Fixed64 = 6,
    Fixed32 = 7,
    Bool = 8,
    String = 9,
    Bytes = 12,
    Uint32 = 13,
    Sfixed32 = 15,
    Sfixed64 = 16,
    Sint32 = 17,
    Sint64 = 18,
}

impl Scalar {
    pub(super) const ALL: [(Self, &'static str); 15] = [
        (Self::Double, "double"),
        (Self::Float, "float"),
        (Self::Int64, "int64"),
        (Self::Uint64, "uint64"),
        (Self::Int32, "int32"),
        (Self::Fixed64, "fixed64"),
        (Self::Fixed32, "fixed32"),
        (Self::Bool, "bool"),
        (Self::String, "string"),
        (Self::Bytes, "bytes"),
        (Self::Uint32, "uint32"),
        (Self::Sfixed32, "sfixed32"),
        (Self::Sfixed64, "sfixed64"),
        (Self::Sint32, "sint32"),
        (Self::Sint64, "sint64"),
    ];

    pub(super) fn named(name: &str) -> Option<Self> {
        Self::ALL.iter().find(|(_, known)| *known == name).map(|(scalar, _)| *scalar)
    }

    pub(super) fn name(self) -> &'static str {
        Self::ALL.iter().find(|(scalar, _)| *scalar == self).map_or("", |(_, name)| name)
    }

    pub(super) const fn is_64_bit_integer(self) -> bool {
        matches!(self, Self::Int64 | Self::Uint64 | Self::Fixed64 | Self::Sfixed64 | Self::Sint64)
    }

    pub(super) const fn is_map_key(self) -> bool {
        !matches!(self, Self::Double | Self::Float | Self::Bytes)
    }
}

/// The type of a field.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) enum Kind {
    /// A name that is not linked. After linking, it is left only in a partial pool, or in an extension of a file with a violation.
    #[default]
    Unresolved,
    Scalar(Scalar),
    Message(MessageId),
    Enum(EnumId),
}

#[derive(Debug, Default)]
pub(super) struct Field {
    pub(super) name: Name,
    pub(super) json_name: Name,
    pub(super) number: i32,
    pub(super) label: Label,
    pub(super) kind: Kind,
    /// As it is written, while the kind is [`Kind::Unresolved`].
    pub(super) type_name: Name,
    /// An index in [`Message::oneofs`].
    pub(super) oneof: Option<u32>,
    pub(super) is_proto3_optional: bool,
    pub(super) is_group: bool,
    /// A constant as the language writes it. Linking brings it into one form.
    pub(super) default: Option<Name>,
    pub(super) options: Option<OptionsId>,
    pub(super) at: Position,
    // The rest is set when the file is linked.
    pub(super) features: Features,
    /// True for a map or group, whose declaration also declares its type.
    pub(super) declares_type: bool,
    pub(super) is_required: bool,
    pub(super) has_presence: bool,
    pub(super) is_packed: bool,
    /// True if a message is enclosed in tags, as a group is, instead of being prefixed with its length.
    pub(super) is_delimited: bool,
}

impl Field {
    pub(super) fn new(name: &str, number: i32, at: Position) -> Self {
        Self { name: name.into(), json_name: camel_case(name).into(), number, at, ..Self::default() }
    }

    pub(super) fn is_repeated(&self) -> bool {
        self.label == Label::Repeated
    }

    pub(super) const fn is_map(&self) -> bool {
        self.declares_type && !self.is_group
    }

    pub(super) fn is_packable(&self) -> bool {
        self.is_repeated() && !matches!(self.kind, Kind::Message(_) | Kind::Scalar(Scalar::String | Scalar::Bytes))
    }

    pub(super) fn has_custom_json_name(&self) -> bool {
        *self.json_name != camel_case(&self.name)
    }
}

/// Returns the default JSON name of a field: `fooBar` for `foo_bar`.
pub(super) fn camel_case(field: &str) -> String {
    let mut parts = field.split('_');
    let mut name = parts.next().unwrap_or_default().to_owned();
    for part in parts {
        let mut chars = part.chars();
        name.extend(chars.next().map(|first| first.to_ascii_uppercase()));
        name.push_str(chars.as_str());
    }
    name
}

/// Returns the name of the type of a map: `FooBarEntry` for `foo_bar`.
pub(super) fn map_entry_name(field: &str) -> String {
    camel_case(&format!("_{field}_entry"))
}

#[derive(Debug)]
pub(super) struct Extension {
    pub(super) field: Field,
    pub(super) scope: Scope,
    pub(super) extendee: MessageName,
    /// Set when the file is linked.
    pub(super) full_name: Name,
}

/// The use of a message by an extension or a method.
#[derive(Debug)]
pub(super) struct MessageName {
    /// As it is written, or fully qualified once `id` is known.
    pub(super) name: Name,
    pub(super) id: Option<MessageId>,
}

impl From<&str> for MessageName {
    fn from(name: &str) -> Self {
        Self { name: name.into(), id: None }
    }
}

#[derive(Debug)]
pub(super) struct Oneof {
    pub(super) name: Name,
    pub(super) options: Option<OptionsId>,
    pub(super) at: Position,
}

#[derive(Debug)]
pub(super) struct Enum {
    pub(super) header: Header,
    pub(super) values: Vec<EnumValue>,
    pub(super) by_number: SortedIndex,
    pub(super) by_name: SortedIndex,
}

impl Enum {
    pub(super) fn value(&self, number: i64) -> Option<&EnumValue> {
        self.by_number.find(&self.values, |value| i64::from(value.number).cmp(&number))
    }

    pub(super) fn value_named(&self, name: &str) -> Option<&EnumValue> {
        self.by_name.find(&self.values, |value| (*value.name).cmp(name))
    }
}

#[derive(Debug)]
pub(super) struct EnumValue {
    pub(super) name: Name,
    pub(super) number: i32,
    pub(super) options: Option<OptionsId>,
    pub(super) at: Position,
}

#[derive(Debug)]
pub(super) struct Service {
    pub(super) name: Name,
    pub(super) methods: Vec<Method>,
    pub(super) options: Option<OptionsId>,
    pub(super) at: Position,
}

#[derive(Debug)]
pub(super) struct Method {
    pub(super) name: Name,
    /// The request and the response, each with whether it is a stream.
    pub(super) types: [(MessageName, bool); 2],
    pub(super) options: Option<OptionsId>,
    pub(super) at: Position,
}

/// The kind of declaration that has options, with its number in `FieldOptions.OptionTargetType`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Target {
    File = 1,
    ExtensionRange = 2,
    Message = 3,
    Field = 4,
    Oneof = 5,
    Enum = 6,
    EnumValue = 7,
    Service = 8,
    Method = 9,
}

/// The options of one declaration.
#[derive(Debug)]
pub(super) struct OptionSet {
    pub(super) target: Target,
    /// Where the names of custom options are looked up.
    pub(super) scope: Scope,
    pub(super) at: Position,
    /// The options message, as descriptors have it.
    pub(super) encoded: Vec<u8>,
    /// Options as `name = value`. Those that cannot be interpreted stay here. In the schema's own file, `encoded` is then
    /// written out here again, so that printing needs no definitions.
    pub(super) written: Vec<Name>,
}

impl Pool {
    /// Counts a declaration against [`DECLARATIONS_MAX`].
    pub(super) fn declare(&mut self) -> Result<(), Problem> {
        self.declarations += 1;
        if self.declarations > DECLARATIONS_MAX {
            return problem(None, format!("the schema and its imports have more than {DECLARATIONS_MAX} declarations"));
        }
        Ok(())
    }

    /// Counts text against [`TEXT_BYTES_MAX`].
    pub(super) fn charge(&mut self, bytes: usize) -> Result<(), Problem> {
        self.text_bytes = self.text_bytes.saturating_add(bytes);
        if self.text_bytes > TEXT_BYTES_MAX {
            let limit = TEXT_BYTES_MAX >> 20;
            return problem(None, format!("the schema and its imports exceed {limit} MiB with fully qualified names"));
        }
        Ok(())
    }

    /// Begins a file. All its declarations must be added before the next file begins.
    pub(super) fn add_file(&mut self, name: &str) -> FileId {
        let empty = |length: usize| length as u32..length as u32;
        self.files.push(File {
            name: name.into(),
            messages: empty(self.messages.len()),
            enums: empty(self.enums.len()),
            extensions: empty(self.extensions.len()),
            option_sets: empty(self.option_sets.len()),
            ..File::default()
        });
        FileId(self.files.len() as u32 - 1)
    }

    pub(super) fn add_message(&mut self, header: Header) -> Result<MessageId, Problem> {
        self.declare()?;
        let (id, scope) = (MessageId(self.messages.len() as u32), header.scope);
        self.messages.push(Message {
            header,
            fields: Vec::new(),
            oneofs: Vec::new(),
            members: Members::default(),
            extension_ranges: Vec::new(),
            is_map_entry: false,
            is_group: false,
            is_message_set: false,
            required_fields: 0,
            by_number: SortedIndex::default(),
            by_name: SortedIndex::default(),
            by_json_name: SortedIndex::default(),
        });
        self[scope.file].messages.end += 1;
        self.members_mut(scope).messages.push(id);
        Ok(id)
    }

    pub(super) fn add_enum(&mut self, header: Header) -> Result<EnumId, Problem> {
        self.declare()?;
        let (id, scope) = (EnumId(self.enums.len() as u32), header.scope);
        let (by_number, by_name) = Default::default();
        self.enums.push(Enum { header, values: Vec::new(), by_number, by_name });
        self[scope.file].enums.end += 1;
        self.members_mut(scope).enums.push(id);
        Ok(id)
    }

    pub(super) fn add_extension(&mut self, scope: Scope, extendee: &str, field: Field) -> Result<(), Problem> {
        self.charge(extendee.len())?;
        let id = ExtensionId(self.extensions.len() as u32);
        self.extensions.push(Extension { field, scope, extendee: extendee.into(), full_name: Name::default() });
        self[scope.file].extensions.end += 1;
        self.members_mut(scope).extensions.push(id);
        Ok(())
    }

    pub(super) fn add_options(&mut self, target: Target, scope: Scope, at: Position) -> Result<OptionsId, Problem> {
        self.declare()?;
        self.option_sets.push(OptionSet { target, scope, at, encoded: Vec::new(), written: Vec::new() });
        self[scope.file].option_sets.end += 1;
        Ok(OptionsId(self.option_sets.len() as u32 - 1))
    }

    pub(super) fn members(&self, scope: Scope) -> &Members {
        scope.message.map_or(&self[scope.file].members, |message| &self[message].members)
    }

    fn members_mut(&mut self, scope: Scope) -> &mut Members {
        match scope.message {
            Some(message) => &mut self[message].members,
            None => &mut self[scope.file].members,
        }
    }

    /// Returns the scope of the members of a message.
    pub(super) fn inside(&self, message: MessageId) -> Scope {
        Scope { file: self[message].header.scope.file, message: Some(message) }
    }

    /// Returns the fully qualified name of a scope, once its file is linked.
    pub(super) fn prefix(&self, scope: Scope) -> &str {
        scope.message.map_or(&self[scope.file].package, |message| &self[message].header.full_name)
    }

    pub(super) fn features(&self, scope: Scope) -> Features {
        scope.message.map_or(self[scope.file].features, |message| self[message].header.features)
    }

    pub(super) fn encoded(&self, options: Option<OptionsId>) -> &[u8] {
        options.map_or(&[], |id| &self[id].encoded)
    }

    pub(super) fn message_named(&self, full_name: &str) -> Option<MessageId> {
        if let Some((_, Symbol::Message(id))) = self.symbols.get(full_name) { Some(*id) } else { None }
    }

    pub(super) fn extension_named(&self, full_name: &str) -> Option<ExtensionId> {
        if let Some((_, Symbol::Extension(id))) = self.symbols.get(full_name) { Some(*id) } else { None }
    }

    /// Returns the type of a field as a text has it: `int32`, or `.shop.Order`.
    pub(super) fn type_name(&self, field: &Field) -> String {
        match field.kind {
            Kind::Unresolved => field.type_name.to_string(),
            Kind::Scalar(scalar) => scalar.name().to_owned(),
            Kind::Message(id) => format!(".{}", self[id].header.full_name),
            Kind::Enum(id) => format!(".{}", self[id].header.full_name),
        }
    }

    /// Returns the key and the value of a map; `None` for other fields.
    pub(super) fn map_fields(&self, field: &Field) -> Option<(&Field, &Field)> {
        let Kind::Message(entry) = field.kind else { return None };
        if let ([key, value], true) = (&self[entry].fields[..], field.is_map()) { Some((key, value)) } else { None }
    }
}
