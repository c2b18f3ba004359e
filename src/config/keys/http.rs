//! The keys of the HTTP listener, and the token of scrapes.

use crate::key_definition::Rule::{Any, AtLeast, Between, OneOf};

broker_keys! {
    table HTTP_KEYS;

    /// The bearer token with which a scrape of either listener gets all metrics, of at least 16 characters. If it is
    /// set, or if clients must authenticate, the metrics listener withholds the series that name topics, groups, users
    /// or clients from other scrapes.
    METRICS_TOKEN("coreline.metrics.token"): Password, Any, Node;
    /// The address of the console, schema registry, metrics and health checks: http://host:port, or https://host:port
    /// with the certificate in ssl.keystore.location. Port 0 selects a free port. Disabled if empty. If Kafka clients
    /// must authenticate, HTTP users must authenticate as well.
    HTTP_LISTENER("coreline.http.listener"): String = "", Any, Node;
    /// Further host names by which browsers may address an HTTP listener without authentication, such as that of a
    /// reverse proxy. Other names are rejected to prevent DNS rebinding attacks.
    HTTP_ALLOWED_HOSTS("coreline.http.allowed.hosts"): List = "", Any, Node;
    /// The IP addresses or CIDR ranges of reverse proxies whose X-Forwarded-For header gives the client's address, for
    /// ACLs and logs. The header of other peers is ignored.
    HTTP_TRUSTED_PROXIES("coreline.http.trusted.proxies"): List = "", Any, Node;
    /// The listeners whose PLAIN users may authenticate at the HTTP listener. If empty, all listeners except the one in
    /// inter.broker.listener.name or security.inter.broker.protocol, unless that is the only one.
    HTTP_PLAIN_LISTENERS("coreline.http.plain.listeners"): List = "", Any, Node;
    /// Whether the console can change topics, records, groups, schemas, users, ACLs, quotas and the placement of
    /// replicas, with the permissions of its user. auto: all actions if users must authenticate; otherwise only
    /// resetting offsets and aborting transactions. off: none. See console.md.
    HTTP_CONSOLE_ACTIONS("coreline.http.console.actions"): String = "auto", OneOf(&["auto", "on", "off"]), Node;
    /// The issuer URL of the OpenID Connect provider through which users log in to the console, exactly as the provider
    /// states it. Disabled if empty. If set, all HTTP users must authenticate. See console.md.
    HTTP_OIDC_ISSUER("coreline.http.oidc.issuer"): String = "", Any, Node;
    /// The client ID of the console at the OpenID Connect provider.
    HTTP_OIDC_CLIENT_ID("coreline.http.oidc.client.id"): String = "", Any, Node;
    /// The client secret of the console at the OpenID Connect provider. If not set, the console is a public client.
    HTTP_OIDC_CLIENT_SECRET("coreline.http.oidc.client.secret"): Password, Any, Node;
    /// The redirect URI that is registered at the OpenID Connect provider: the address by which browsers reach this
    /// node's HTTP listener, followed by /console/login/callback.
    HTTP_OIDC_REDIRECT_URL("coreline.http.oidc.redirect.url"): String = "", Any, Node;
    /// The scopes that the console requests besides openid. Some providers send groups only with the scope groups.
    HTTP_OIDC_SCOPES("coreline.http.oidc.scopes"): List = "profile,email", Any, Node;
    /// The claim that holds the name of a console user. Choose one that is unique and that users cannot change.
    HTTP_OIDC_USER_CLAIM("coreline.http.oidc.user.claim"): String = "sub", Any, Node;
    /// The text before that name in the principal, as in User:oidc:alice. If empty, a user of the provider has the
    /// permissions of any other user with the same name; names in super.users are then rejected.
    HTTP_OIDC_USER_PREFIX("coreline.http.oidc.user.prefix"): String = "oidc:", Any, Node;
    /// How long a console session lasts after a login by OpenID Connect. Changes at the provider, such as a disabled
    /// user or other groups, take effect only at the next login.
    HTTP_OIDC_SESSION_MS("coreline.http.oidc.session.ms"): Long = "3600000", Between(1000, 43_200_000), Node;
    /// A PEM file with the CAs that verify the certificate of the OpenID Connect provider. If empty, those of the
    /// operating system are used.
    HTTP_OIDC_SSL_TRUSTSTORE_LOCATION("coreline.http.oidc.ssl.truststore.location"): String = "", Any, Node;
    /// Whether coreline.http.listener also serves the REST API for producing and consuming records. See rest-proxy.md.
    HTTP_PROXY("coreline.http.proxy"): Boolean = "false", Any, Node;
    /// How the REST proxy reads a string for an Avro decimal. auto: a printed number is that number, and is rejected if
    /// it is also valid as bytes. bytes: always as Avro's JSON encoding, without a check of the precision.
    HTTP_PROXY_AVRO_DECIMAL_STRINGS("coreline.http.proxy.avro.decimal.strings"):
        String = "auto", OneOf(&["auto", "bytes"]), Node;
    /// The limit on the request bodies that the REST proxy is processing, and separately on the responses that clients
    /// have not read yet. Further requests receive status 429.
    HTTP_PROXY_BUFFER_BYTES("coreline.http.proxy.buffer.bytes"): Long = "67108864", AtLeast(16 << 20), Node;
    /// For each limit of the REST proxy, the percentage that one authenticated user may take of what the other users
    /// leave. 100 disables the limits for each user.
    HTTP_PROXY_USER_SHARE_PERCENT("coreline.http.proxy.user.share.percent"): Int = "75", Between(1, 100), Node;
    /// The maximum number of consumer instances in the REST proxy of this node. Creating another one fails with
    /// status 429.
    HTTP_PROXY_CONSUMERS_MAX("coreline.http.proxy.consumers.max"): Int = "1000", AtLeast(0), Node;
    /// A consumer instance of the REST proxy that receives no request for this time leaves its group and is deleted.
    HTTP_PROXY_CONSUMER_TIMEOUT_MS("coreline.http.proxy.consumer.timeout.ms"): Int = "300000", AtLeast(1000), Node;
}
