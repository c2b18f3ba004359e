//! From texts to linked descriptors.

use super::super::{InvalidSchema, Referenced};
use super::known_files::known_file;
use super::text;
use base64::prelude::{BASE64_STANDARD, Engine as _};
use prost_reflect::prost::Message as _;
use prost_reflect::prost_types::field_descriptor_proto::{Label, Type};
use prost_reflect::prost_types::{
    DescriptorProto, EnumDescriptorProto, FileDescriptorProto, MessageOptions, UninterpretedOption,
};
use prost_reflect::{DescriptorPool, FileDescriptor};
use protox::file::File;
use regex::Regex;
use std::collections::HashSet;
use std::sync::LazyLock;

/// The name of a schema's own file.
const OWN_NAME: &str = "schema";
/// The most options that the parser may copy.
const COPIES_MAX: usize = 200_000;
/// The most memory for names. Each field has that of its message and package, too.
const NAMES_BYTES_MAX: usize = 64 << 20;
/// The longest name of a field, or of a value of an enum. Data have a number of a few bytes in its place, but decoded ones have
/// the name each time.
const NAME_BYTES_MAX: usize = 255;

/// Parses the text of a schema, without looking at other files.
pub(super) fn parse(schema: &str) -> Result<FileDescriptorProto, InvalidSchema> {
    parse_file(OWN_NAME, schema)
}

fn parse_file(name: &str, schema: &str) -> Result<FileDescriptorProto, InvalidSchema> {
    // What a descriptor says is only checked if it comes as a text.
    let written = from_base64(schema).map(|file| text::write(&file));
    let schema = written.as_deref().unwrap_or(schema);
    if copied_options(schema) > COPIES_MAX {
        return Err(InvalidSchema("there are too many options for a list of extensions".to_owned()));
    }
    // With line and column.
    let file = File::from_source(name, schema).map_err(|cause| InvalidSchema(format!("{cause:?}")))?;
    let mut file = FileDescriptorProto::from(file);
    file.message_type.iter_mut().for_each(restore_maps);
    Ok(file)
}

/// Makes maps of fields that are written as descriptors have them, which serializers in Java do: `repeated PartsEntry parts = 7;`
/// and a message `PartsEntry` with the option `map_entry`.
fn restore_maps(message: &mut DescriptorProto) {
    let fields = message.field.iter().filter(|field| field.label() == Label::Repeated);
    let entries = fields.filter_map(|field| {
        let entry = field.type_name().rsplit('.').next()?;
        // As the parser calls it. The normalized text has only the map.
        (entry == text::name_in_json(&format!("_{}_entry", field.name()))).then_some(entry)
    });
    let entries: HashSet<&str> = entries.collect();
    for nested in &mut message.nested_type {
        if entries.contains(nested.name()) && is_map_entry(nested) {
            nested.options = Some(MessageOptions { map_entry: Some(true), ..MessageOptions::default() });
        }
        restore_maps(nested);
    }
}

/// Returns true for a message with that option. It must be what the parser makes for a map: decoding relies on it.
fn is_map_entry(message: &DescriptorProto) -> bool {
    let [key, value] = &message.field[..] else { return false };
    let mut options = message.options.iter().flat_map(|options| &options.uninterpreted_option);
    let is_number_or_text =
        !matches!(key.r#type(), Type::Double | Type::Float | Type::Bytes | Type::Enum | Type::Message | Type::Group);
    options.any(|option| is_option(option, "map_entry") && option.identifier_value.as_deref() == Some("true"))
        && is_number_or_text
        && (key.number(), value.number()) == (1, 2)
        && [key, value].iter().all(|field| field.label() == Label::Optional)
        && message.oneof_decl.is_empty()
        && message.nested_type.is_empty()
        && message.enum_type.is_empty()
}

/// Returns true for `option name = …;`. The parser does not interpret options.
fn is_option(option: &UninterpretedOption, name: &str) -> bool {
    matches!(&option.name[..], [part] if !part.is_extension && part.name_part == name)
}

/// Returns at least the number of options that the parser copies: of `extensions 2, 4 to 6 [a = 1, b = 2];`, it keeps all
/// for each range.
fn copied_options(schema: &str) -> usize {
    // What is not closed goes to the end. Otherwise, the whole text is searched for the end of each one.
    static COMMENTS_AND_TEXTS: LazyLock<Regex> = LazyLock::new(|| {
        Regex::new(r#"(?s)(?://|#)[^\n]*|/\*.*?(?:\*/|\z)|"(?:\\.|[^"\\])*"?|'(?:\\.|[^'\\])*'?"#)
            .expect("a valid expression")
    });
    static RANGES: LazyLock<Regex> =
        LazyLock::new(|| Regex::new(r"\bextensions\b([\w\s,]*)\[").expect("a valid expression"));
    let code = COMMENTS_AND_TEXTS.replace_all(schema, " ");
    let commas = |text: &str| text.bytes().filter(|byte| *byte == b',').count();
    let mut rest = commas(&code);
    let (mut copies, mut end) = (0_usize, 0);
    for found in RANGES.captures_iter(&code) {
        let (all, ranges) = (found.get_match(), commas(&found[1]));
        rest -= commas(&code[end..all.end()]);
        end = all.end();
        copies = copies.saturating_add(ranges.saturating_mul(rest + 1));
    }
    copies
}

/// Some serializers register a descriptor instead of its text.
pub(super) fn from_base64(schema: &str) -> Option<FileDescriptorProto> {
    let descriptor = BASE64_STANDARD.decode(schema.trim()).ok()?;
    let mut file = FileDescriptorProto::decode(&descriptor[..]).ok()?;
    // The parser knows no editions. Their files are like those of proto2, besides options.
    if file.syntax() == "editions" {
        file.syntax = None;
    }
    Some(file)
}

/// Returns true for a descriptor of an edition, or with options that other files define. [`from_base64`] leaves both
/// out.
pub(super) fn has_other_options(schema: &str) -> bool {
    let Ok(descriptor) = BASE64_STANDARD.decode(schema.trim()) else { return false };
    from_base64(schema).is_some_and(|file| file.encoded_len() != descriptor.len())
}

/// Returns the file of a schema, with everything that it refers to.
pub(super) fn link(schema: &str, references: &[Referenced]) -> Result<FileDescriptor, InvalidSchema> {
    let mut pool = DescriptorPool::new();
    for Referenced { name, text } in references {
        let in_reference = |InvalidSchema(why)| InvalidSchema(format!("in the reference {name}: {why}"));
        parse_file(name, text).and_then(|file| add(&mut pool, file)).map_err(in_reference)?;
    }
    let file = parse(schema)?;
    // Others may import a file that has only options.
    let is_for_others = !file.extension.is_empty() || !file.service.is_empty() || !file.public_dependency.is_empty();
    if file.message_type.is_empty() && file.enum_type.is_empty() && !is_for_others {
        return Err(InvalidSchema("a Protobuf schema must define a message".to_owned()));
    }
    if pool.get_file_by_name(OWN_NAME).is_some() {
        return Err(InvalidSchema(format!("a reference cannot have the name {OWN_NAME}")));
    }
    add(&mut pool, file)?;
    pool.get_file_by_name(OWN_NAME).ok_or_else(|| InvalidSchema("the schema has no file".to_owned()))
}

/// Adds a file, after those that it imports without a reference. It loses the imports that are missing: many schemas
/// have some for options only, on which data do not depend.
fn add(pool: &mut DescriptorPool, mut file: FileDescriptorProto) -> Result<(), InvalidSchema> {
    // These are numbers in the list of imports, which change if it gets shorter.
    let public: HashSet<i32> = file.public_dependency.drain(..).collect();
    file.weak_dependency.clear();
    let (mut missing, mut removed) = (None, 0);
    for (number, name) in (0_i32..).zip(std::mem::take(&mut file.dependency)) {
        let is_public = public.contains(&number);
        if pool.get_file_by_name(&name).is_none() {
            let Some(known) = known_file(&name) else {
                let why = format!("{name} is imported, but there is no reference with this name");
                if is_public {
                    // It is there for its types.
                    return Err(InvalidSchema(why));
                }
                removed += 1;
                missing = missing.or(Some(why));
                continue;
            };
            add(pool, known)?;
        }
        if is_public {
            file.public_dependency.push(number - removed);
        }
        file.dependency.push(name);
    }
    strip(&mut file);
    if names_bytes(&file) > NAMES_BYTES_MAX {
        return Err(InvalidSchema("the names are too long for so many fields".to_owned()));
    }
    if has_long_name(&file.message_type, &file.enum_type) {
        return Err(InvalidSchema(format!("the name of a field or value can have at most {NAME_BYTES_MAX} bytes")));
    }
    pool.add_file_descriptor_proto(file).map_err(|cause| {
        // A type may be from there.
        InvalidSchema(missing.map_or_else(|| cause.to_string(), |why| format!("{cause}; {why}")))
    })
}

/// Removes what data do not depend on. It would take memory, and options need files that a registry may not have. An
/// option that only the parser may set would even make a wrong descriptor.
fn strip(file: &mut FileDescriptorProto) {
    (file.options, file.source_code_info) = (None, None);
    file.extension.clear();
    file.service.clear();
    file.message_type.iter_mut().for_each(strip_message);
    file.enum_type.iter_mut().for_each(strip_enum);
}

fn strip_message(message: &mut DescriptorProto) {
    if let Some(options) = &mut message.options {
        options.uninterpreted_option.clear();
    }
    message.extension.clear();
    message.extension_range.clear();
    message.reserved_range.clear();
    for field in &mut message.field {
        (field.options, field.default_value) = (None, None);
    }
    for oneof in &mut message.oneof_decl {
        oneof.options = None;
    }
    message.nested_type.iter_mut().for_each(strip_message);
    message.enum_type.iter_mut().for_each(strip_enum);
}

fn strip_enum(values: &mut EnumDescriptorProto) {
    // Without it, two names for one number are an error.
    if let Some(options) = &mut values.options {
        options.uninterpreted_option.retain(|option| is_option(option, "allow_alias"));
    }
    values.reserved_range.clear();
    for value in &mut values.value {
        value.options = None;
    }
}

/// Returns true if a field, or a value of an enum, has a name that is too long.
fn has_long_name(messages: &[DescriptorProto], enums: &[EnumDescriptorProto]) -> bool {
    let is_long = |name: &str| name.len() > NAME_BYTES_MAX;
    enums.iter().flat_map(|values| &values.value).any(|value| is_long(value.name()))
        || messages.iter().any(|message| {
            message.field.iter().any(|field| is_long(field.name()))
                || has_long_name(&message.nested_type, &message.enum_type)
        })
}

/// Returns the length of all full names.
fn names_bytes(file: &FileDescriptorProto) -> usize {
    let package = file.package();
    let messages = file.message_type.iter().map(|message| names_in_message(message, package.len())).sum::<usize>();
    let values = file.enum_type.iter().map(|values| values.value.len()).sum::<usize>();
    messages + package.len() * (values + package.split('.').count())
}

fn names_in_message(message: &DescriptorProto, outer: usize) -> usize {
    let length = outer + message.name().len();
    let values = message.enum_type.iter().map(|values| values.value.len()).sum::<usize>();
    let names = 1 + message.field.len() + message.oneof_decl.len() + values;
    length * names + message.nested_type.iter().map(|nested| names_in_message(nested, length)).sum::<usize>()
}
