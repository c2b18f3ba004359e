//! Schemas of requests about mirrors.

use super::{Kind, Schema, field, int8, int16, int32, int64, structs, text};

pub(in crate::protocol) const DESCRIBE_MIRROR: Schema = &[text("name"), int8("is_local"), text("origins_in")];

pub(in crate::protocol) const ALTER_MIRROR: Schema = &[
    int8("action"),
    text("name"),
    text("source"),
    structs("security", &[text("key"), field("value", Kind::Blob)]),
    text("pattern"),
    int16("replication_factor"),
    int64("throttle"),
    int32("flags"),
    field("topics", Kind::Texts),
    int32("timeout_ms"),
];
