//! The rules for fields and extensions.

use super::super::features::{DELIMITED, Edition, IMPLICIT_PRESENCE, OPEN_ENUM, PACKED, VERIFY_UTF8};
use super::super::model::{FIELD_NUMBER_MAX, Field, FileId, Kind, Label, MessageId, Pool, Scalar};
use super::super::names::qualified;
use super::super::options::number;
use super::{Checked, own_features, reject};
use coreline_formats::protobuf_wire::{flag, last_varint};
use std::collections::HashSet;

/// The numbers that Protobuf keeps for itself.
const RESERVED_NUMBERS: std::ops::Range<i32> = 19_000..20_000;

/// Checks a field of the message `parent`.
pub(super) fn member(pool: &Pool, parent: MessageId, field: &Field) -> Checked {
    let header = &pool[parent].header;
    let name = qualified(&header.full_name, &field.name);
    let is_implicit = field.features.has(IMPLICIT_PRESENCE) && !field.is_repeated() && field.oneof.is_none();
    let (is_closed, lacks_zero) = match field.kind {
        Kind::Enum(id) => {
            (!pool[id].header.features.has(OPEN_ENUM), pool[id].values.first().is_some_and(|first| first.number != 0))
        }
        _ => (false, false),
    };
    let edition = pool[header.scope.file].edition;
    reject(
        field.at,
        &name,
        &[
            (field.number > FIELD_NUMBER_MAX, "a field number can be at most 536870911"),
            (pool[parent].is_map_entry && lacks_zero, "the first value of an enum in a map must be 0"),
            (is_closed && is_implicit, "a field with implicit presence cannot have a closed (proto2) enum"),
            (
                is_implicit && field.default.is_some(),
                "a field in proto3, or with implicit presence, cannot have a default",
            ),
        ],
    )?;
    any_field(pool, edition, &name, field)?;
    // The key and the value of a map have a copy of its features.
    if pool[parent].is_map_entry { Ok(()) } else { features(pool, &name, field) }
}

pub(super) fn extensions(pool: &Pool, file: FileId) -> Checked {
    let (edition, mut numbers) = (pool[file].edition, HashSet::new());
    for extension in pool[file].all_extensions().map(|id| &pool[id]) {
        let (field, Some(id)) = (&extension.field, extension.extendee.id) else { continue };
        let extendee = &pool[id].header;
        let is_option = extendee.full_name.starts_with("google.protobuf.") && extendee.name.ends_with("Options");
        let is_optional_message =
            field.label == Label::Optional && matches!(field.kind, Kind::Message(_)) && !field.is_group;
        reject(
            field.at,
            &extension.full_name,
            &[
                (!numbers.insert((id, field.number)), "another extension of the message has the same number"),
                (field.is_required, "an extension cannot be required"),
                (field.has_custom_json_name(), "an extension cannot have a json_name"),
                (edition == Edition::Proto3 && !is_option, "in proto3, extensions can only define options"),
                (
                    pool[id].is_message_set && !is_optional_message,
                    "an extension of a message set must be an optional message",
                ),
                (
                    pool[file].is_lite && !pool[extendee.scope.file].is_lite,
                    "LITE_RUNTIME can extend only its own messages",
                ),
                (own_features(pool, field).sets(IMPLICIT_PRESENCE), "an extension cannot set field_presence"),
            ],
        )?;
        any_field(pool, edition, &extension.full_name, field)?;
        features(pool, &extension.full_name, field)?;
    }
    Ok(())
}

fn any_field(pool: &Pool, edition: Edition, name: &str, field: &Field) -> Checked {
    let (options, is_proto3) = (pool.encoded(field.options), edition == Edition::Proto3);
    let message = if let Kind::Message(id) = field.kind { Some(&pool[id]) } else { None };
    let is_capitalized = message.is_some_and(|group| group.header.name.starts_with(|c: char| c.is_ascii_uppercase()));
    let is_closed = matches!(field.kind, Kind::Enum(id) if !pool[id].header.features.has(OPEN_ENUM));
    let is_lazy = flag(options, number::LAZY) || flag(options, number::UNVERIFIED_LAZY);
    let is_wide = matches!(field.kind, Kind::Scalar(scalar) if scalar.is_64_bit_integer());
    let has_packed = last_varint(options, number::PACKED).is_some();
    reject(
        field.at,
        name,
        &[
            (field.number < 1, "a field number must be positive"),
            (
                RESERVED_NUMBERS.contains(&field.number),
                "the field numbers 19000 to 19999 are reserved for Protobuf itself",
            ),
            (field.label == Label::Required && edition != Edition::Proto2, "only proto2 has the label `required`"),
            (field.is_group && edition != Edition::Proto2, "only proto2 has groups"),
            (
                field.is_group && !(is_capitalized && field.declares_type),
                "the name of a group must begin with a capital letter",
            ),
            (is_proto3 && field.default.is_some(), "a field in proto3 cannot have a default"),
            (is_proto3 && is_closed, "a field in proto3 cannot have a closed (proto2) enum"),
            (message.is_some_and(|entry| entry.is_map_entry) && !field.is_map(), "its type belongs to a map"),
            (field.json_name.contains('\0'), "a json_name cannot have a NUL character"),
            (is_lazy && (message.is_none() || field.is_delimited), "only a field with a message type can be lazy"),
            (flag(options, number::PACKED) && !field.is_packable(), "only repeated numbers and enums can be packed"),
            (has_packed && edition.has_features(), "editions have features.repeated_field_encoding instead of packed"),
            (flag(options, number::JSTYPE) && !is_wide, "only 64-bit integers can have a jstype"),
            (last_varint(options, number::CTYPE).is_some() && edition >= Edition::Of2024, "edition 2024 has no ctype"),
        ],
    )
}

/// A field may set only the features that apply to it.
fn features(pool: &Pool, name: &str, field: &Field) -> Checked {
    let own = own_features(pool, field);
    let is_string = |field: &Field| field.kind == Kind::Scalar(Scalar::String);
    let has_string =
        is_string(field) || pool.map_fields(field).is_some_and(|(key, value)| is_string(key) || is_string(value));
    let is_message = matches!(field.kind, Kind::Message(_));
    let is_singular = !field.is_repeated() && field.oneof.is_none();
    reject(
        field.at,
        name,
        &[
            (
                own.sets(IMPLICIT_PRESENCE) && !is_singular,
                "repeated fields and those in a oneof cannot set field_presence",
            ),
            (own.has(IMPLICIT_PRESENCE) && is_message, "a field with a message type cannot have implicit presence"),
            (own.sets(PACKED) && !field.is_repeated(), "only repeated fields can set repeated_field_encoding"),
            (own.has(PACKED) && !field.is_packable(), "only repeated numbers and enums can be packed"),
            (own.sets(VERIFY_UTF8) && !has_string, "only strings can set utf8_validation"),
            (own.sets(DELIMITED) && (!is_message || field.is_map()), "only messages can set message_encoding"),
        ],
    )
}
