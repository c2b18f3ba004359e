//! The rules of `protoc` for a linked file. New schemas must satisfy them; stored ones need not.
//!
//! | file | job |
//! | --- | --- |
//! | `mod` | files, messages and enums |
//! | `fields` | fields and extensions |
//! | `ranges` | reserved numbers and names, and extension ranges |
//! | `style` | names and visibility from edition 2024 on |

mod fields;
mod ranges;
mod style;

use super::features::{BEST_EFFORT_JSON, Edition, Features, LEGACY_REQUIRED, OPEN_ENUM};
use super::model::{Enum, Field, FileId, ImportKind, Message, Pool, Position, Problem, Target, camel_case, problem};
use super::options::number;
use coreline_formats::protobuf_wire::{flag, last_varint};
use std::collections::{HashMap, HashSet};

type Checked = Result<(), Problem>;

/// Fails with the first rule that is broken. Each rule is a condition and what to say about the declaration `name` if it holds.
fn reject(at: Position, name: &str, rules: &[(bool, &str)]) -> Checked {
    rules.iter().find(|(is_broken, _)| *is_broken).map_or(Ok(()), |(_, why)| problem(at, format!("`{name}`: {why}")))
}

pub(super) fn check(pool: &Pool, id: FileId) -> Checked {
    if let Some(violation) = &pool[id].violation {
        return Err(violation.clone());
    }
    file(pool, id)?;
    for message_id in pool[id].all_messages() {
        let declared = &pool[message_id];
        message(pool, declared)?;
        ranges::message(pool, declared)?;
        declared.fields.iter().try_for_each(|field| fields::member(pool, message_id, field))?;
    }
    for enum_id in pool[id].all_enums() {
        enumeration(pool, &pool[enum_id])?;
        ranges::enumeration(&pool[enum_id])?;
    }
    fields::extensions(pool, id)?;
    ranges::extensions(pool, id)?;
    style::check(pool, id)
}

fn file(pool: &Pool, id: FileId) -> Checked {
    let file = &pool[id];
    let (mut seen, mut has_option_import) = (HashSet::new(), false);
    for import in &file.imports {
        let (is_new_edition, is_for_options) = (file.edition >= Edition::Of2024, import.kind == ImportKind::Option);
        let is_lite = import.file.is_some_and(|imported| pool[imported].is_lite) && !is_for_options;
        reject(
            import.at,
            &import.name,
            &[
                (!seen.insert(&import.name), "it is imported twice"),
                (is_for_options && !is_new_edition, "`import option` needs edition 2024"),
                (!is_for_options && has_option_import, "`import option` must follow all other imports"),
                (import.kind == ImportKind::Weak && is_new_edition, "edition 2024 has no `import weak`"),
                (is_lite && !file.is_lite, "only files with optimize_for = LITE_RUNTIME can import such a file"),
            ],
        )?;
        has_option_import |= is_for_options;
    }
    let (options, at) = (pool.encoded(file.options), file.options.and_then(|options| pool[options].at));
    let has_stubs = flag(options, number::CC_GENERIC_SERVICES) || flag(options, number::JAVA_GENERIC_SERVICES);
    let checks_utf8 = file.edition.has_features() && flag(options, number::JAVA_STRING_CHECK_UTF8);
    reject(
        at,
        "option",
        &[
            (file.is_lite && has_stubs && !file.services.is_empty(), "LITE_RUNTIME has no generic services"),
            (file.features.has(LEGACY_REQUIRED), "fields cannot be required by default"),
            (checks_utf8, "editions have features.(pb.java).utf8_validation instead of java_string_check_utf8"),
        ],
    )
}

fn message(pool: &Pool, message: &Message) -> Checked {
    let header = &message.header;
    let (options, is_proto3) = (pool.encoded(header.options), pool[header.scope.file].edition == Edition::Proto3);
    let is_false_entry = last_varint(options, number::MAP_ENTRY).is_some() && !message.is_map_entry;
    reject(
        header.at,
        &header.full_name,
        &[
            (is_false_entry, "use map<key, value> instead of the option map_entry"),
            (is_proto3 && !message.extension_ranges.is_empty(), "proto3 has no extension ranges"),
            (is_proto3 && message.is_message_set, "proto3 has no message_set_wire_format"),
            (message.is_message_set && !message.fields.is_empty(), "a message set can have only extensions"),
        ],
    )?;
    let used: HashSet<u32> = message.fields.iter().filter_map(|field| field.oneof).collect();
    for (index, oneof) in (0..).zip(&message.oneofs) {
        reject(oneof.at, &oneof.name, &[(!used.contains(&index), "a oneof needs at least one field")])?;
    }
    if flag(options, number::MESSAGE_LEGACY_JSON_CONFLICTS) { Ok(()) } else { json_names(message) }
}

/// The default JSON names of fields must differ, and so must their effective ones. proto2 requires this only of custom names.
fn json_names(message: &Message) -> Checked {
    let is_lenient = message.header.features.has(BEST_EFFORT_JSON);
    let (mut defaults, mut effective) = (HashMap::<String, &Field>::new(), HashMap::<&str, &Field>::new());
    for field in &message.fields {
        let by_default = *defaults.entry(camel_case(&field.name)).or_insert(field);
        let in_effect = *effective.entry(&field.json_name).or_insert(field);
        let are_custom = field.has_custom_json_name() && in_effect.has_custom_json_name();
        for (other, is_error) in [(by_default, !is_lenient), (in_effect, !is_lenient || are_custom)] {
            if is_error && other.number != field.number {
                let (prefix, name) = (&message.header.full_name, &field.name);
                return problem(field.at, format!("`{prefix}.{name}` and `{}` have the same name in JSON", other.name));
            }
        }
        let is_bracketed = field.json_name.starts_with('[') && field.json_name.ends_with(']');
        reject(field.at, &field.name, &[(is_bracketed, "only extensions have a JSON name in brackets")])?;
    }
    Ok(())
}

fn enumeration(pool: &Pool, values: &Enum) -> Checked {
    let header = &values.header;
    let (options, is_proto2) = (pool.encoded(header.options), pool[header.scope.file].edition == Edition::Proto2);
    let allow_alias = last_varint(options, number::ALLOW_ALIAS);
    let has_aliases =
        values.values.iter().map(|value| value.number).collect::<HashSet<_>>().len() < values.values.len();
    let begins_with_zero = values.values.first().is_some_and(|first| first.number == 0);
    reject(
        header.at,
        &header.full_name,
        &[
            (values.values.is_empty(), "an enum needs at least one value"),
            (header.features.has(OPEN_ENUM) && !begins_with_zero, "the first value of an open enum must be 0"),
            (
                has_aliases && allow_alias != Some(1),
                "two values have the same number; set allow_alias = true to allow this",
            ),
            (!has_aliases && allow_alias.is_some(), "the option allow_alias has no effect; remove it"),
        ],
    )?;
    if is_proto2 && flag(options, number::ENUM_LEGACY_JSON_CONFLICTS) {
        return Ok(());
    }
    let prefix = header.name.replace('_', "");
    let mut generated = HashMap::new();
    for value in &values.values {
        let other = *generated.entry(generated_name(&prefix, &value.name)).or_insert(value);
        if other.number != value.number {
            let why = "are the same when case and the name of the enum as a prefix are ignored";
            return problem(value.at, format!("the enum values `{}` and `{}` {why}", value.name, other.name));
        }
    }
    Ok(())
}

/// Returns what code generators may call a value: `DarkRed` for `COLOR_DARK_RED` in the enum `Color`.
fn generated_name(prefix: &str, value: &str) -> String {
    let stripped = prefix.chars().try_fold(value, |rest, letter| {
        rest.trim_start_matches('_').strip_prefix(|c: char| c.eq_ignore_ascii_case(&letter))
    });
    let stripped = stripped.map(|rest| rest.trim_start_matches('_')).filter(|rest| !rest.is_empty());
    camel_case(&format!("_{}", stripped.unwrap_or(value).to_ascii_lowercase()))
}

/// Returns the features that a field sets itself.
fn own_features(pool: &Pool, field: &Field) -> Features {
    Features::default().merged(Target::Field, pool.encoded(field.options))
}
