//! The configuration keys of the HTTP listener.

use super::key_definition::{Definition, Kind, Rule};

const fn key(name: &'static str, kind: Kind, default: &'static str, rule: Rule, doc: &'static str) -> Definition {
    Definition { name, kind, default: Some(default), rule, dynamic: false, doc }
}

/// The keys.
pub(super) const HTTP_KEYS: &[Definition] = &[
    key(
        "coreline.http.listener",
        Kind::String,
        "",
        Rule::Any,
        "The address of the console, schema registry, metrics and health checks: http://host:port, or https://host:port with the certificate in ssl.keystore.location. Port 0 selects a free port. Disabled if empty. If Kafka clients must authenticate, HTTP users must authenticate as well.",
    ),
    key(
        "coreline.http.console.actions",
        Kind::String,
        "auto",
        Rule::OneOf(&["auto", "on", "off"]),
        "Whether the console can change topics, records, groups, schemas, users, ACLs, quotas and the placement of replicas, with the permissions of its user. auto: only if users must authenticate. See console.md.",
    ),
    key(
        "coreline.http.proxy",
        Kind::Boolean,
        "false",
        Rule::Any,
        "Whether coreline.http.listener also serves the REST API for producing and consuming records. See rest-proxy.md.",
    ),
    key(
        "coreline.http.proxy.buffer.bytes",
        Kind::Long,
        "67108864",
        Rule::AtLeast(16 << 20),
        "The limit on the request bodies that the REST proxy is processing, and separately on the responses that clients have not read yet. Further requests receive status 429.",
    ),
    key(
        "coreline.http.proxy.consumers.max",
        Kind::Int,
        "1000",
        Rule::AtLeast(0),
        "The maximum number of consumer instances in the REST proxy of this node. Creating another one fails with status 429.",
    ),
    key(
        "coreline.http.proxy.consumer.timeout.ms",
        Kind::Int,
        "300000",
        Rule::AtLeast(1000),
        "A consumer instance of the REST proxy that receives no request for this time leaves its group and is deleted.",
    ),
];
