//! The configuration keys of the HTTP listener, and the token of scrapes.

use super::key_definition::{Definition, Kind, Rule};

const fn key(name: &'static str, kind: Kind, default: &'static str, rule: Rule, doc: &'static str) -> Definition {
    Definition { name, kind, default: Some(default), rule, dynamic: false, doc }
}

/// The keys.
pub(super) const HTTP_KEYS: &[Definition] = &[
    Definition {
        default: None,
        ..key(
            super::METRICS_TOKEN,
            Kind::Password,
            "",
            Rule::Any,
            "The bearer token with which a scrape of either listener gets all metrics, of at least 16 characters. If it is set, or if clients must authenticate, the metrics listener withholds the series that name topics, groups, users or clients from other scrapes.",
        )
    },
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
        "Whether the console can change topics, records, groups, schemas, users, ACLs, quotas and the placement of replicas, with the permissions of its user. auto: all actions if users must authenticate; otherwise only resetting offsets and aborting transactions. off: none. See console.md.",
    ),
    key(
        "coreline.http.oidc.issuer",
        Kind::String,
        "",
        Rule::Any,
        "The issuer URL of the OpenID Connect provider through which users log in to the console, exactly as the provider states it. Disabled if empty. If set, all HTTP users must authenticate. See console.md.",
    ),
    key(
        "coreline.http.oidc.client.id",
        Kind::String,
        "",
        Rule::Any,
        "The client ID of the console at the OpenID Connect provider.",
    ),
    Definition {
        default: None,
        ..key(
            "coreline.http.oidc.client.secret",
            Kind::Password,
            "",
            Rule::Any,
            "The client secret of the console at the OpenID Connect provider. If not set, the console is a public client.",
        )
    },
    key(
        "coreline.http.oidc.redirect.url",
        Kind::String,
        "",
        Rule::Any,
        "The redirect URI that is registered at the OpenID Connect provider: the address by which browsers reach this node's HTTP listener, followed by /console/login/callback.",
    ),
    key(
        "coreline.http.oidc.scopes",
        Kind::List,
        "profile,email",
        Rule::Any,
        "The scopes that the console requests besides openid. Some providers send groups only with the scope groups.",
    ),
    key(
        "coreline.http.oidc.user.claim",
        Kind::String,
        "sub",
        Rule::Any,
        "The claim that holds the name of a console user. Choose one that is unique and that users cannot change.",
    ),
    key(
        "coreline.http.oidc.user.prefix",
        Kind::String,
        "oidc:",
        Rule::Any,
        "The text before that name in the principal, as in User:oidc:alice. If empty, a user of the provider has the permissions of any other user with the same name; names in super.users are then rejected.",
    ),
    key(
        "coreline.http.oidc.session.ms",
        Kind::Long,
        "3600000",
        Rule::Between(1000, 43_200_000),
        "How long a console session lasts after a login by OpenID Connect. Changes at the provider, such as a disabled user or other groups, take effect only at the next login.",
    ),
    key(
        "coreline.http.oidc.ssl.truststore.location",
        Kind::String,
        "",
        Rule::Any,
        "A PEM file with the CAs that verify the certificate of the OpenID Connect provider. If empty, those of the operating system are used.",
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
