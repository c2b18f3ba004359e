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
        "coreline.http.allowed.hosts",
        Kind::List,
        "",
        Rule::Any,
        "Further host names by which browsers may address an HTTP listener without authentication, such as that of a reverse proxy. Other names are rejected to prevent DNS rebinding attacks.",
    ),
    key(
        "coreline.http.trusted.proxies",
        Kind::List,
        "",
        Rule::Any,
        "The IP addresses or CIDR ranges of reverse proxies whose X-Forwarded-For header gives the client's address, for ACLs and logs. The header of other peers is ignored.",
    ),
    key(
        "coreline.http.plain.listeners",
        Kind::List,
        "",
        Rule::Any,
        "The listeners whose PLAIN users may authenticate at the HTTP listener. If empty, all listeners except the one in inter.broker.listener.name or security.inter.broker.protocol, unless that is the only one.",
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
        "coreline.http.proxy.avro.decimal.strings",
        Kind::String,
        "auto",
        Rule::OneOf(&["auto", "bytes"]),
        "How the REST proxy reads a string for an Avro decimal. auto: a printed number is that number, and is rejected if it is also valid as bytes. bytes: always as Avro's JSON encoding, without a check of the precision.",
    ),
    key(
        "coreline.http.proxy.buffer.bytes",
        Kind::Long,
        "67108864",
        Rule::AtLeast(16 << 20),
        "The limit on the request bodies that the REST proxy is processing, and separately on the responses that clients have not read yet. Further requests receive status 429.",
    ),
    key(
        "coreline.http.proxy.user.share.percent",
        Kind::Int,
        "75",
        Rule::Between(1, 100),
        "For each limit of the REST proxy, the percentage that one authenticated user may take of what the other users leave. 100 disables the limits for each user.",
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
