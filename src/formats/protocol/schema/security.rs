//! Schemas of requests about authentication, access and quotas.

use super::{Kind, Schema, field, int8, int32, int64, structs, text};

pub(in crate::protocol) const SASL_HANDSHAKE: Schema = &[text("mechanism")];

pub(in crate::protocol) const SASL_AUTHENTICATE: Schema = &[field("auth_bytes", Kind::Blob)];

/// An access rule, or a filter of rules: both have the same fields.
const ACL: Schema = &[
    int8("resource_type"),
    text("resource_name"),
    int8("pattern_type"),
    text("principal"),
    text("host"),
    int8("operation"),
    int8("permission_type"),
];

pub(in crate::protocol) const DESCRIBE_ACLS: Schema = ACL;

pub(in crate::protocol) const CREATE_ACLS: Schema = &[structs("creations", ACL)];

pub(in crate::protocol) const DELETE_ACLS: Schema = &[structs("filters", ACL)];

const PRINCIPAL: Schema = &[text("principal_type"), text("principal_name")];

pub(in crate::protocol) const CREATE_DELEGATION_TOKEN: Schema = &[
    text("owner_principal_type").from(3),
    text("owner_principal_name").from(3),
    structs("renewers", PRINCIPAL),
    int64("max_lifetime_ms"),
];

pub(in crate::protocol) const RENEW_DELEGATION_TOKEN: Schema = &[field("hmac", Kind::Blob), int64("renew_period_ms")];

pub(in crate::protocol) const EXPIRE_DELEGATION_TOKEN: Schema =
    &[field("hmac", Kind::Blob), int64("expiry_time_period_ms")];

pub(in crate::protocol) const DESCRIBE_DELEGATION_TOKEN: Schema = &[structs("owners", PRINCIPAL)];

pub(in crate::protocol) const DESCRIBE_CLIENT_QUOTAS: Schema =
    &[structs("components", &[text("entity_type"), int8("match_type"), text("match")]), int8("strict")];

pub(in crate::protocol) const ALTER_CLIENT_QUOTAS: Schema = &[
    structs(
        "entries",
        &[
            structs("entity", &[text("entity_type"), text("entity_name")]),
            structs("ops", &[text("key"), field("value", Kind::Fixed(8)), int8("remove")]),
        ],
    ),
    int8("validate_only"),
];

pub(in crate::protocol) const DESCRIBE_USER_SCRAM_CREDENTIALS: Schema = &[structs("users", &[text("name")])];

pub(in crate::protocol) const ALTER_USER_SCRAM_CREDENTIALS: Schema = &[
    structs("deletions", &[text("name"), int8("mechanism")]),
    structs(
        "upsertions",
        &[
            text("name"),
            int8("mechanism"),
            int32("iterations"),
            field("salt", Kind::Blob),
            field("salted_password", Kind::Blob),
        ],
    ),
];
