//! Schemas of requests about client metrics (KIP-714).

use super::{Kind, Schema, field, int8, int32, text, uuid};

pub(in crate::protocol) const GET_TELEMETRY_SUBSCRIPTIONS: Schema = &[uuid("client_instance_id")];

pub(in crate::protocol) const PUSH_TELEMETRY: Schema = &[
    uuid("client_instance_id"),
    int32("subscription_id"),
    int8("terminating"),
    int8("compression_type"),
    field("metrics", Kind::Blob),
];

pub(in crate::protocol) const DESCRIBE_CLIENT_METRICS: Schema = &[text("filter"), uuid("instance")];
