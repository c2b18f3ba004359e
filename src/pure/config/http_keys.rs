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
        "Whether coreline.http.listener also serves the REST API for producing and consuming records.",
    ),
];
