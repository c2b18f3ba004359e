//! The keys about encryption, authentication, authorization, quotas and the audit log.

use super::INT_MAX;
use crate::key_definition::Rule::{AddressLimits, Any, AtLeast, Between, PositiveOrUnset};
use crate::key_definition::Safer::Word;
use coreline_security::{keyring, roles, wrong_passwords};

// TLS and SASL. Each key can also be set for one listener, as `listener.name.NAME.KEY`. Texts and lists are checked
// where a listener uses them: files of nodes without TLS may have values from older versions of Java.
broker_keys! {
    table SECURITY_KEYS;

    /// The key store file with this node's certificate and private key. Replace the file to renew the certificate;
    /// existing connections stay open. With a listener prefix, the settings of both stores are dynamic: see secrets.md.
    SSL_KEYSTORE_LOCATION("ssl.keystore.location"): String, Any, Node;
    /// The format of ssl.keystore.location: JKS, JCEKS, PKCS12 or PEM. The format of a file is detected from its
    /// content.
    SSL_KEYSTORE_TYPE("ssl.keystore.type"): String = "JKS", Any, Node;
    /// The password of the key store file.
    SSL_KEYSTORE_PASSWORD("ssl.keystore.password"): Password, Any, Node;
    /// The password of the private key, if it differs from the key store password.
    SSL_KEY_PASSWORD("ssl.key.password"): Password, Any, Node;
    /// The private key in PEM format, as an alternative to a key store file.
    SSL_KEYSTORE_KEY("ssl.keystore.key"): Password, Any, Node;
    /// The certificate chain in PEM format, as an alternative to a key store file.
    SSL_KEYSTORE_CERTIFICATE_CHAIN("ssl.keystore.certificate.chain"): Password, Any, Node;
    /// The trust store file with the trusted CA certificates. If not set, the system's CA certificates are used.
    SSL_TRUSTSTORE_LOCATION("ssl.truststore.location"): String, Any, Node;
    /// The format of ssl.truststore.location: JKS, JCEKS, PKCS12 or PEM. The format of a file is detected from its
    /// content.
    SSL_TRUSTSTORE_TYPE("ssl.truststore.type"): String = "JKS", Any, Node;
    /// The password of the trust store file.
    SSL_TRUSTSTORE_PASSWORD("ssl.truststore.password"): Password, Any, Node;
    /// The trusted CA certificates in PEM format, as an alternative to a trust store file.
    SSL_TRUSTSTORE_CERTIFICATES("ssl.truststore.certificates"): Password, Any, Node;
    /// Whether clients authenticate with a certificate (mTLS): required, requested or none. SASL_SSL listeners use only
    /// the value set with their listener prefix.
    SSL_CLIENT_AUTH("ssl.client.auth"): String = "none", Any, Security, any_case;
    /// The enabled TLS versions: TLSv1.2, TLSv1.3 or both. Older versions in the list are ignored with a warning.
    SSL_ENABLED_PROTOCOLS("ssl.enabled.protocols"): List = "TLSv1.2,TLSv1.3", Any, Security, unordered(",");
    /// The enabled cipher suites, in order of preference. If empty, all secure cipher suites are enabled and the
    /// client's preference applies.
    SSL_CIPHER_SUITES("ssl.cipher.suites"): List = "", Any, Security;
    /// Enables host name verification of certificates on connections to other nodes. An empty value disables it.
    SSL_ENDPOINT_IDENTIFICATION_ALGORITHM("ssl.endpoint.identification.algorithm"): String = "https", Any, Node;
    /// Rules that map the distinguished name of a client certificate to a principal name, as a comma-separated list of
    /// `RULE:pattern/replacement/[LU]`.
    SSL_PRINCIPAL_MAPPING_RULES("ssl.principal.mapping.rules"): String = "DEFAULT", Any, Security;
    /// The enabled SASL mechanisms: any of PLAIN, SCRAM-SHA-256, SCRAM-SHA-512, OAUTHBEARER and, in builds with
    /// Kerberos support, GSSAPI.
    SASL_ENABLED_MECHANISMS("sasl.enabled.mechanisms"): List = "GSSAPI", Any, Security, unordered(",");
    /// The JAAS login module and its options. username and password are this node's credentials for connections to
    /// other nodes. For PLAIN, user_NAME="PASSWORD" defines a user, but only in
    /// listener.name.NAME.plain.sasl.jaas.config. For GSSAPI, principal and keyTab identify this node's key.
    SASL_JAAS_CONFIG("sasl.jaas.config"): Password, Any, Node, per_mechanism;
    /// Rules that map Kerberos principals to user names, in Kafka's format. DEFAULT uses the first component of a
    /// principal in the machine's default realm.
    SASL_KERBEROS_PRINCIPAL_TO_LOCAL_RULES("sasl.kerberos.principal.to.local.rules"): List = "DEFAULT", Any, Security;
    /// The Kerberos service name of the other nodes (the first component of their principals), if serviceName is not
    /// set in sasl.jaas.config.
    SASL_KERBEROS_SERVICE_NAME("sasl.kerberos.service.name"): String, Any, Node;
    /// The SASL mechanism for connections to other nodes. The credentials are the username and password options in
    /// sasl.jaas.config of the same listener.
    SASL_MECHANISM_INTER_BROKER_PROTOCOL("sasl.mechanism.inter.broker.protocol"): String = "GSSAPI", Any, Node;
    /// The SASL mechanism for connections to other nodes. The credentials are the username and password options in
    /// sasl.jaas.config of the same listener.
    SASL_MECHANISM_CONTROLLER_PROTOCOL("sasl.mechanism.controller.protocol"): String = "GSSAPI", Any, Node;
    /// The maximum size in bytes of a request before the client has authenticated.
    SASL_SERVER_MAX_RECEIVE_SIZE("sasl.server.max.receive.size"): Int = "524288", AtLeast(0), Node;
    /// The maximum session lifetime. Clients must re-authenticate after this time, or earlier if their credentials
    /// expire (KIP-368). With 0, only the expiry of credentials ends a session.
    CONNECTIONS_MAX_REAUTH_MS("connections.max.reauth.ms"): Long = "0", AtLeast(0), Security, per_mechanism;
    /// The delay of the response to a failed authentication.
    CONNECTION_FAILED_AUTHENTICATION_DELAY_MS("connection.failed.authentication.delay.ms"):
        Int = "100", AtLeast(0), Node;
    /// After 20 wrong passwords from one address, its responses are slowed so that it can try one password in this
    /// time. 0 disables the limit. See secrets.md.
    FAILED_AUTHENTICATION_INTERVAL_MS(wrong_passwords::INTERVAL_KEY): Int = "1000", AtLeast(0), Node;
}

// OAUTHBEARER: first the keys of listeners, then those of this node's own logins. Each can also be set for one
// listener, and for the mechanism: `listener.name.NAME.oauthbearer.KEY`.
broker_keys! {
    table OAUTH_KEYS;

    /// The URL of the identity provider's JSON Web Key Set (JWKS), used to verify OAuth 2.0 access tokens:
    /// https://HOST/PATH or file:/PATH. A file may be replaced at any time.
    SASL_OAUTHBEARER_JWKS_ENDPOINT_URL("sasl.oauthbearer.jwks.endpoint.url"): String, Any, Node;
    /// The interval between refreshes of the JWKS. A token with an unknown key also triggers a refresh, at most once
    /// every 10 seconds.
    SASL_OAUTHBEARER_JWKS_ENDPOINT_REFRESH_MS("sasl.oauthbearer.jwks.endpoint.refresh.ms"):
        Long = "3600000", AtLeast(1), Node;
    /// The initial backoff after a failed JWKS request. It doubles with each failure.
    SASL_OAUTHBEARER_JWKS_ENDPOINT_RETRY_BACKOFF_MS("sasl.oauthbearer.jwks.endpoint.retry.backoff.ms"):
        Long = "100", AtLeast(0), Node;
    /// The maximum backoff after a failed JWKS request.
    SASL_OAUTHBEARER_JWKS_ENDPOINT_RETRY_BACKOFF_MAX_MS("sasl.oauthbearer.jwks.endpoint.retry.backoff.max.ms"):
        Long = "10000", AtLeast(0), Node;
    /// The accepted audiences (aud claim) of a JWT. If empty, tokens that have an audience are rejected, as in Kafka.
    SASL_OAUTHBEARER_EXPECTED_AUDIENCE("sasl.oauthbearer.expected.audience"): List = "", Any, Security, unordered(",");
    /// The required issuer (iss claim) of a JWT. A listener with a JWKS needs it, unless
    /// sasl.oauthbearer.allow.unverified.issuer is true.
    SASL_OAUTHBEARER_EXPECTED_ISSUER("sasl.oauthbearer.expected.issuer"): String, Any, Security;
    /// Applies if sasl.oauthbearer.expected.audience is empty. true: tokens for any audience are accepted. false:
    /// startup fails, as by default in Kafka 4.4.
    SASL_OAUTHBEARER_ALLOW_UNVERIFIED_AUDIENCE("sasl.oauthbearer.allow.unverified.audience"): Boolean, Any, Security;
    /// Applies if sasl.oauthbearer.expected.issuer is not set. true: tokens of any issuer are accepted. Otherwise
    /// startup fails, as in Kafka 4.4.
    SASL_OAUTHBEARER_ALLOW_UNVERIFIED_ISSUER("sasl.oauthbearer.allow.unverified.issuer"): Boolean, Any, Security;
    /// The JWT claim that contains the principal name.
    SASL_OAUTHBEARER_SUB_CLAIM_NAME("sasl.oauthbearer.sub.claim.name"): String = "sub", Any, Security;
    /// The JWT claim that contains the scopes.
    SASL_OAUTHBEARER_SCOPE_CLAIM_NAME("sasl.oauthbearer.scope.claim.name"): String = "scope", Any, Security;
    /// The allowed clock skew between this node and the identity provider.
    SASL_OAUTHBEARER_CLOCK_SKEW_SECONDS("sasl.oauthbearer.clock.skew.seconds"): Int = "30", AtLeast(0), Node;
    /// The server callback handler that validates OAUTHBEARER tokens. Only Kafka's built-in classes are supported. If
    /// not set, it is inferred from the other settings.
    SASL_SERVER_CALLBACK_HANDLER_CLASS("sasl.server.callback.handler.class"): String, Any, Node;
    /// Only Kafka's built-in classes are supported.
    SASL_OAUTHBEARER_JWT_VALIDATOR_CLASS("sasl.oauthbearer.jwt.validator.class"):
        String = "org.apache.kafka.common.security.oauthbearer.DefaultJwtValidator", Any, Node;
    /// The OAuth 2.0 token endpoint from which this node obtains its access token for connections to other nodes:
    /// https://HOST/PATH, or file:/PATH for a token that is renewed externally.
    SASL_OAUTHBEARER_TOKEN_ENDPOINT_URL("sasl.oauthbearer.token.endpoint.url"): String, Any, Node;
    /// The OAuth client ID of this node.
    SASL_OAUTHBEARER_CLIENT_CREDENTIALS_CLIENT_ID("sasl.oauthbearer.client.credentials.client.id"): String, Any, Node;
    /// The OAuth client secret of this node.
    SASL_OAUTHBEARER_CLIENT_CREDENTIALS_CLIENT_SECRET("sasl.oauthbearer.client.credentials.client.secret"):
        Password, Any, Node;
    /// The scopes to request from the token endpoint.
    SASL_OAUTHBEARER_SCOPE("sasl.oauthbearer.scope"): String, Any, Node;
    /// Whether the client ID, client secret and scopes are URL-encoded as RFC 6749 specifies. Some identity providers
    /// require this, and others reject it.
    SASL_OAUTHBEARER_HEADER_URLENCODE("sasl.oauthbearer.header.urlencode"): Boolean = "false", Any, Node;
    /// The timeout for connecting to the identity provider. If not set, it is 10 seconds.
    SASL_LOGIN_CONNECT_TIMEOUT_MS("sasl.login.connect.timeout.ms"): Int, AtLeast(1), Node;
    /// The timeout for reading a response from the identity provider. If not set, it is 10 seconds.
    SASL_LOGIN_READ_TIMEOUT_MS("sasl.login.read.timeout.ms"): Int, AtLeast(1), Node;
    /// The HTTP proxy for JWKS and token requests to the identity provider, as http://HOST:PORT or
    /// http://USER:PASSWORD@HOST:PORT. If not set, the node connects directly; HTTPS_PROXY is ignored.
    OAUTHBEARER_PROXY_URL("coreline.oauthbearer.proxy.url"): Password, Any, Node;
    /// The login callback handler that obtains this node's OAUTHBEARER tokens. If not set, it is inferred from the
    /// other settings.
    SASL_LOGIN_CALLBACK_HANDLER_CLASS("sasl.login.callback.handler.class"): String, Any, Node;
    /// Only Kafka's built-in classes are supported.
    SASL_OAUTHBEARER_JWT_RETRIEVER_CLASS("sasl.oauthbearer.jwt.retriever.class"):
        String = "org.apache.kafka.common.security.oauthbearer.DefaultJwtRetriever", Any, Node;
}

// Delegation tokens are for all listeners.
broker_keys! {
    table TOKEN_KEYS;

    /// The secret key for delegation tokens (KIP-48). Setting it allows authenticated clients to create tokens. Use the
    /// same key on all nodes; changing it invalidates all tokens.
    DELEGATION_TOKEN_SECRET_KEY("delegation.token.secret.key"): Password, Any, Security;
    /// The maximum lifetime of a delegation token, regardless of renewals.
    DELEGATION_TOKEN_MAX_LIFETIME_MS("delegation.token.max.lifetime.ms"): Long = "604800000", AtLeast(1), Cluster;
    /// How long a delegation token is valid before it must be renewed.
    DELEGATION_TOKEN_EXPIRY_TIME_MS("delegation.token.expiry.time.ms"): Long = "86400000", AtLeast(1), Cluster;
    /// The interval at which expired delegation tokens are removed. An expired token is rejected even before it is
    /// removed.
    DELEGATION_TOKEN_EXPIRY_CHECK_INTERVAL_MS("delegation.token.expiry.check.interval.ms"):
        Long = "3600000", AtLeast(1), Node;
}

broker_keys! {
    table ENCRYPTION_KEYS;

    /// Whether a dynamic change of a key store may change the distinguished name with which this node authenticates to
    /// other nodes.
    SSL_ALLOW_DN_CHANGES("ssl.allow.dn.changes"): Boolean = "false", Any, Node;
    /// The key that encrypts credentials in the metadata and in backups: at least 32 random characters. It is used once
    /// all nodes have it. See secrets.md.
    CREDENTIAL_ENCRYPTION_KEY(keyring::KEY): Password, Any, Node;
    /// Earlier encryption keys, separated by commas. They only decrypt, during a rotation and after the restore of an
    /// older backup.
    CREDENTIAL_ENCRYPTION_OLD_KEYS(keyring::OLD_KEYS): Password, Any, Node;
}

// The quotas of clients themselves are in the metadata.
broker_keys! {
    table QUOTA_KEYS;

    /// The maximum number of connections from one IP address. Additional connections are closed. A value of 0 requires
    /// max.connections.per.ip.overrides.
    MAX_CONNECTIONS_PER_IP("max.connections.per.ip"): Int = INT_MAX, AtLeast(0), Node;
    /// Overrides of max.connections.per.ip for individual IP addresses. Host names are not resolved.
    MAX_CONNECTIONS_PER_IP_OVERRIDES("max.connections.per.ip.overrides"): String = "", AddressLimits, Node;
    /// The maximum number of new connections per second. Additional connections are delayed. Use
    /// listener.name.NAME.max.connection.creation.rate to limit a single listener.
    MAX_CONNECTION_CREATION_RATE("max.connection.creation.rate"): Int = INT_MAX, AtLeast(1), Node, limit_of_listeners;
    /// The number of sample windows for client quotas. After an idle period, a client may burst up to its quota for all
    /// windows but one.
    QUOTA_WINDOW_NUM("quota.window.num"): Int = "11", AtLeast(1), Cluster;
    /// The duration of each sample window.
    QUOTA_WINDOW_SIZE_SECONDS("quota.window.size.seconds"): Int = "1", AtLeast(1), Cluster;
    /// The number of sample windows for the controller_mutation_rate quota. A client may burst up to its quota for all
    /// windows.
    CONTROLLER_QUOTA_WINDOW_NUM("controller.quota.window.num"): Int = "11", AtLeast(1), Cluster;
    /// The duration of each sample window.
    CONTROLLER_QUOTA_WINDOW_SIZE_SECONDS("controller.quota.window.size.seconds"): Int = "1", AtLeast(1), Cluster;
}

// The texts of these keys are checked when there is an authorizer: other nodes may have any values.
broker_keys! {
    table ACL_KEYS;

    /// The authorizer. org.apache.kafka.metadata.authorizer.StandardAuthorizer enables authorization with ACLs. If
    /// empty, all clients are allowed all operations.
    AUTHORIZER_CLASS_NAME("authorizer.class.name"): String = "", Any, Security;
    /// Principals that are allowed all operations, as User:NAME or Group:NAME, separated by semicolons. Include the
    /// controllers as users, because a new cluster has no ACLs. Other nodes only need an ACL for ClusterAction on the
    /// cluster.
    SUPER_USERS("super.users"): String = "", Any, Security, unordered(";");
    /// Whether all clients may access a resource that no ACL matches. If false, only super.users may access it.
    ALLOW_EVERYONE_IF_NO_ACL_FOUND("allow.everyone.if.no.acl.found"): String = "false", Any, Security, any_case;
    /// The class that builds the principal of a connection. If an authorizer is configured, only the default is
    /// accepted.
    PRINCIPAL_BUILDER_CLASS("principal.builder.class"):
        String = "org.apache.kafka.common.security.authenticator.DefaultKafkaPrincipalBuilder", Any, Node;
    /// Whether ACLs and super.users for Group:NAME apply to the members of that role or group. It can be set only as a
    /// dynamic default of the cluster, so that all nodes have the same value.
    ACL_GROUPS_ENABLE(roles::ENABLE): Boolean = "false", Any, Security, dynamic;
    /// The JWT claim with the groups of a user, or the path to it, such as realm_access.roles; empty for none. It can
    /// be set only as a dynamic default of the cluster.
    ACL_GROUPS_CLAIM(roles::CLAIM): String = roles::DEFAULT_CLAIM, Any, Security, dynamic;
}

// None is dynamic: whoever may change settings through the API must not be able to switch auditing off, or to let its
// events expire.
broker_keys! {
    table AUDIT_KEYS;

    /// Whether this node writes changes, logins, denials and first accesses to the topic __coreline_audit. Set it on
    /// all nodes.
    AUDIT_ENABLE("coreline.audit.enable"): Boolean = "false", Any, Security, safer(Word("true"));
    /// The replication factor of the audit log. While the cluster has fewer brokers, the topic has fewer replicas.
    AUDIT_REPLICATION_FACTOR("coreline.audit.replication.factor"): Int = "3", Between(1, 32767), Cluster;
    /// How long audit events are kept; -1 for no limit. A node that has this setting applies it to the topic at
    /// startup.
    AUDIT_RETENTION_MS("coreline.audit.retention.ms"): Long = "7776000000", PositiveOrUnset, Cluster;
    /// The size above which the oldest audit events are deleted; -1 for no limit. A node that has this setting applies
    /// it to the topic at startup.
    AUDIT_RETENTION_BYTES("coreline.audit.retention.bytes"): Long = "10737418240", PositiveOrUnset, Cluster;
}
