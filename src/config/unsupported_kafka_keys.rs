//! The broker keys of Kafka that this broker does not obey, and what becomes of them. With [`BROKER_KEYS`](super::BROKER_KEYS)
//! these are all keys of Kafka 4.4, so that a node starts with the `server.properties` that somebody has.
//!
//! When the broker learns to obey a key, the key moves to `BROKER_KEYS`.

/// Keys that are accepted and change nothing, all for one reason.
#[derive(Debug)]
pub(super) struct KeysWithoutEffect {
    /// Why they have no effect.
    pub(super) why: &'static str,
    /// The keys. A name that ends with a dot stands for all keys that begin with it.
    pub(super) keys: &'static [&'static str],
}

/// A key whose loss would change what is safe or correct.
#[derive(Debug)]
pub(super) struct RefusedKey {
    pub(super) name: &'static str,
    /// The only value that is accepted: Kafka's default, with which this broker does the same as Kafka.
    pub(super) accepted: &'static str,
    /// What would be lost with any other value.
    pub(super) why: &'static str,
}

/// Why the key of a plugin has no effect.
pub(super) const OF_PLUGINS: &str = "it configures a plugin or tool, and Kafka only passes it through";

/// Why a key that only the launchers of container images read has no effect.
pub(super) const OF_IMAGES: &str = "container images set it, but Kafka brokers do not read it";

const fn group(why: &'static str, keys: &'static [&'static str]) -> KeysWithoutEffect {
    KeysWithoutEffect { why, keys }
}

const fn refused(name: &'static str, accepted: &'static str, why: &'static str) -> RefusedKey {
    RefusedKey { name, accepted, why }
}

/// Keys that are refused unless they have Kafka's default value.
pub(super) const REFUSED_KEYS: &[RefusedKey] = &[
    refused(
        "client.quota.callback.class",
        "",
        "the quotas in the cluster metadata would apply instead of those from the callback",
    ),
    refused(
        "create.topic.policy.class.name",
        "",
        "topics that violate the policy could be created; see policies.md for its replacement",
    ),
    refused(
        "alter.config.policy.class.name",
        "",
        "configuration changes that violate the policy would be accepted; see policies.md for its replacement",
    ),
    refused("log.cleaner.enable", "true", "topics with cleanup.policy=compact are always compacted"),
    refused(
        "transaction.two.phase.commit.enable",
        "false",
        "prepared transactions would time out while they wait for the second phase",
    ),
];

/// Keys that earlier releases of Coreline obeyed. Their files and metadata still load.
pub(super) const RETIRED: &[&str] = &["coreline.strict.enable"];

/// Keys that are accepted and have no effect.
pub(super) const KEYS_WITHOUT_EFFECT: &[KeysWithoutEffect] = &[
    group("Coreline has retired it, because its checks are no longer optional", RETIRED),
    group(
        "each core runs one thread, and coreline.cores sets the number of cores",
        &[
            "num.network.threads",
            "num.io.threads",
            "background.threads",
            "num.recovery.threads.per.data.dir",
            "num.replica.alter.log.dirs.threads",
            "log.cleaner.threads",
            "group.coordinator.threads",
            "group.coordinator.background.threads",
        ],
    ),
    group(
        "the operating system sizes the socket buffers",
        &["socket.send.buffer.bytes", "socket.receive.buffer.bytes", "replica.socket.receive.buffer.bytes"],
    ),
    group("queued requests are limited by size, with queued.max.request.bytes", &["queued.max.requests"]),
    group(
        "requests between nodes have fixed timeouts",
        &[
            "request.timeout.ms",
            "socket.connection.setup.timeout.ms",
            "socket.connection.setup.timeout.max.ms",
            "controller.socket.timeout.ms",
            "replica.socket.timeout.ms",
            "controller.quorum.request.timeout.ms",
            "controller.quorum.retry.backoff.ms",
            "add.partitions.to.txn.retry.backoff.ms",
            "add.partitions.to.txn.retry.backoff.max.ms",
        ],
    ),
    group(
        "controller.quorum.election.timeout.ms determines when controllers elect a leader",
        &["controller.quorum.fetch.timeout.ms", "controller.quorum.election.backoff.max.ms"],
    ),
    group(
        "controllers send metadata to each other in parts of a fixed size",
        &["controller.quorum.fetch.max.bytes", "controller.quorum.fetch.snapshot.max.bytes"],
    ),
    group(
        "metadata changes are written immediately, and concurrent changes are batched",
        &["controller.quorum.append.linger.ms"],
    ),
    group(
        "at startup, a node waits for the controllers indefinitely",
        &["initial.broker.registration.timeout.ms", "server.max.startup.time.ms"],
    ),
    group("the controller listener always starts before the client listeners", &["early.start.listeners"]),
    group("controlled shutdown is always enabled", &["controlled.shutdown.enable"]),
    group(
        "the controller does not log event processing times",
        &["controller.performance.sample.period.ms", "controller.performance.always.log.threshold.ms"],
    ),
    group("each core fetches directly from the cores that lead its partitions", &["num.replica.fetchers"]),
    group(
        "followers receive new records immediately, and retry without backoff",
        &["replica.fetch.min.bytes", "replica.fetch.backoff.ms"],
    ),
    group(
        "replication throttles apply continuously, not as an average over windows",
        &[
            "replication.quota.window.num",
            "replication.quota.window.size.seconds",
            "alter.log.dirs.replication.quota.window.num",
            "alter.log.dirs.replication.quota.window.size.seconds",
        ],
    ),
    group("leader elections do not wait for a periodic check", &["unclean.leader.election.interval.ms"]),
    group(
        "coordinators wait 5 s for replication, which is Kafka's default, and then ask clients to retry",
        &["offsets.commit.timeout.ms"],
    ),
    group(
        "the journal makes records durable without periodic checkpoints or delays",
        &[
            "log.flush.scheduler.interval.ms",
            "log.flush.offset.checkpoint.interval.ms",
            "log.flush.start.offset.checkpoint.interval.ms",
            "replica.high.watermark.checkpoint.interval.ms",
            "log.initial.task.delay.ms",
        ],
    ),
    group(
        "a node with a failed log directory keeps trying to give up its leaderships",
        &["log.dir.failure.timeout.ms"],
    ),
    group(
        "snapshots limit the size of the metadata log",
        &[
            "metadata.log.max.record.bytes.between.snapshots",
            "metadata.log.max.snapshot.interval.ms",
            "metadata.log.segment.bytes",
            "metadata.log.segment.ms",
            "metadata.max.idle.interval.ms",
            "metadata.max.retention.bytes",
            "metadata.max.retention.ms",
        ],
    ),
    group(
        "delayed requests are removed as soon as they complete",
        &[
            "fetch.purgatory.purge.interval.requests",
            "producer.purgatory.purge.interval.requests",
            "delete.records.purgatory.purge.interval.requests",
        ],
    ),
    group(
        "classic and consumer groups are always enabled, and offsets are written immediately and uncompressed",
        &[
            "group.coordinator.rebalance.protocols",
            "group.coordinator.append.linger.ms",
            "group.coordinator.cached.buffer.max.bytes",
            "offsets.topic.compression.codec",
        ],
    ),
    group(
        "a consumer group's assignment is computed immediately, on the core of its coordinator",
        &[
            "group.consumer.assignment.interval.ms",
            "group.consumer.assignor.offload.enable",
            "group.consumer.max.assignment.interval.ms",
            "group.consumer.min.assignment.interval.ms",
        ],
    ),
    group(
        "transactions expire at their deadline, not at a periodic check",
        &["transaction.abort.timed.out.transaction.cleanup.interval.ms"],
    ),
    group("a response describes at most 2000 partitions", &["max.request.partition.size.limit"]),
    group(
        "there are no unstable API or feature versions",
        &["unstable.api.versions.enable", "unstable.feature.versions.enable"],
    ),
    group("share groups work differently here, see share-groups.md", super::share_keys::UNUSED),
    group(
        "the group coordinator has fixed assignors and no warm-up tasks, see streams-groups.md",
        super::membership::UNUSED,
    ),
    group(
        "the Kerberos library obtains new tickets from the keytab, and never runs kinit",
        &[
            "sasl.kerberos.kinit.cmd",
            "sasl.kerberos.min.time.before.relogin",
            "sasl.kerberos.ticket.renew.jitter",
            "sasl.kerberos.ticket.renew.window.factor",
        ],
    ),
    group(
        "a node refreshes its access token after 80 % of the token's lifetime",
        &[
            "sasl.login.refresh.buffer.seconds",
            "sasl.login.refresh.min.period.seconds",
            "sasl.login.refresh.window.factor",
            "sasl.login.refresh.window.jitter",
        ],
    ),
    group(
        "a node retries a failed token request when it next needs a token",
        &["sasl.login.retry.backoff.max.ms", "sasl.login.retry.backoff.ms"],
    ),
    group(
        "a node obtains access tokens with client credentials or from a file, not with JWT assertions",
        &[
            "sasl.oauthbearer.assertion.algorithm",
            "sasl.oauthbearer.assertion.claim.aud",
            "sasl.oauthbearer.assertion.claim.exp.seconds",
            "sasl.oauthbearer.assertion.claim.iss",
            "sasl.oauthbearer.assertion.claim.jti.include",
            "sasl.oauthbearer.assertion.claim.nbf.seconds",
            "sasl.oauthbearer.assertion.claim.sub",
            "sasl.oauthbearer.assertion.file",
            "sasl.oauthbearer.assertion.private.key.file",
            "sasl.oauthbearer.assertion.private.key.passphrase",
            "sasl.oauthbearer.assertion.template.file",
        ],
    ),
    group(
        "TLS and SASL do not use Java providers or plugins",
        &[
            "sasl.client.callback.handler.class",
            "sasl.login.class",
            "ssl.allow.san.changes",
            "ssl.engine.factory.class",
            "ssl.keymanager.algorithm",
            "ssl.protocol",
            "ssl.provider",
            "ssl.secure.random.implementation",
            "ssl.trustmanager.algorithm",
            "security.providers",
        ],
    ),
    group(
        "tiered storage is built in, and does not have this setting; see coreline.remote.storage.url",
        &[
            "remote.fetch.max.wait.ms",
            "remote.list.offsets.request.timeout.ms",
            "remote.log.index.file.cache.total.size.bytes",
            "remote.log.index.file.cache.ttl.ms",
            "remote.log.manager.copier.thread.pool.size",
            "remote.log.manager.copy.quota.window.num",
            "remote.log.manager.copy.quota.window.size.seconds",
            "remote.log.manager.expiration.thread.pool.size",
            "remote.log.manager.fetch.quota.window.num",
            "remote.log.manager.fetch.quota.window.size.seconds",
            "remote.log.manager.follower.thread.pool.size",
            "remote.log.manager.task.retry.backoff.max.ms",
            "remote.log.manager.task.retry.backoff.ms",
            "remote.log.manager.task.retry.jitter",
            "remote.log.manager.thread.pool.size",
            "remote.log.metadata.custom.metadata.max.bytes",
            "remote.log.metadata.manager.class.name",
            "remote.log.metadata.manager.class.path",
            "remote.log.metadata.manager.impl.prefix",
            "remote.log.metadata.manager.listener.name",
            "remote.log.reader.max.pending.tasks",
            "remote.log.reader.threads",
            "remote.log.storage.manager.class.name",
            "remote.log.storage.manager.class.path",
            "remote.log.storage.manager.impl.prefix",
            "rlmm.config.",
            "rsm.config.",
        ],
    ),
    group(
        "metrics are served by coreline.metrics.listener",
        &[
            "metric.reporters",
            "metrics.num.samples",
            "metrics.recording.level",
            "metrics.sample.window.ms",
            "kafka.metrics.reporters",
            "kafka.metrics.polling.interval.secs",
            "auto.include.jmx.reporter",
            "jmx.",
        ],
    ),
    group(
        "it was removed in Kafka 4 or earlier",
        &[
            "zookeeper.",
            "advertised.host.name",
            "advertised.port",
            "host.name",
            "port",
            "broker.id.generation.enable",
            "reserved.broker.max.id",
            "control.plane.listener.name",
            "controlled.shutdown.max.retries",
            "controlled.shutdown.retry.backoff.ms",
            "eligible.leader.replicas.enable",
            "group.coordinator.new.enable",
            "inter.broker.protocol.version",
            "leader.imbalance.per.broker.percentage",
            "log.message.downconversion.enable",
            "log.message.format.version",
            "log.message.timestamp.difference.max.ms",
            "offsets.commit.required.acks",
            "password.encoder.",
            "quota.consumer.default",
            "quota.producer.default",
        ],
    ),
    group(
        OF_PLUGINS,
        &[
            "client.quota.callback.",
            "confluent.",
            "cruise.control.",
            "internal.",
            "opa.authorizer.",
            "prometheus.metrics.reporter.",
            "rest.",
            "schema.registry.",
            "strimzi.",
        ],
    ),
    group(
        OF_IMAGES,
        &[
            "cluster.id",
            "create.topics",
            "gc.log.opts",
            "heap.opts",
            "log4j.opts",
            "max.partition.fetch.bytes",
            "max.request.size",
            "opts",
            "ssl.key.credentials",
            "ssl.keystore.credentials",
            "ssl.keystore.filename",
            "ssl.truststore.credentials",
            "ssl.truststore.filename",
        ],
    ),
];

/// The keys above whose values are secret.
const SECRETS: &[&str] = &[
    "delegation.token.master.key",
    "password.encoder.old.secret",
    "password.encoder.secret",
    "sasl.oauthbearer.assertion.private.key.passphrase",
    "zookeeper.ssl.keystore.password",
    "zookeeper.ssl.truststore.password",
];

/// Returns why a key has no effect; `None` if it is not in the table.
pub(super) fn why_without_effect(key: &str) -> Option<&'static str> {
    let is_in = |group: &&KeysWithoutEffect| {
        group.keys.iter().any(|known| key == *known || (known.ends_with('.') && key.starts_with(known)))
    };
    KEYS_WITHOUT_EFFECT.iter().find(is_in).map(|group| group.why)
}

/// Returns the entry of a key that is refused unless it has its default value.
pub(super) fn refused_key(key: &str) -> Option<&'static RefusedKey> {
    REFUSED_KEYS.iter().find(|refused| refused.name == key)
}

/// Returns why this broker does not obey a key that Kafka has, or passes on to a plugin; `None` for any other key.
pub(super) fn why_not_obeyed(key: &str) -> Option<&'static str> {
    refused_key(key).map(|refused| refused.why).or_else(|| why_without_effect(key))
}

/// Returns the full names in both tables.
pub(super) fn names() -> impl Iterator<Item = &'static str> {
    let accepted = KEYS_WITHOUT_EFFECT.iter().flat_map(|group| group.keys.iter().copied());
    accepted.filter(|name| !name.ends_with('.')).chain(REFUSED_KEYS.iter().map(|refused| refused.name))
}

/// Returns `KEY` of `listener.name.NAME.KEY`, the form of settings for a single listener; `None` for other keys.
pub(super) fn key_of_listener(key: &str) -> Option<&str> {
    let (_, of_listener) = key.strip_prefix("listener.name.")?.split_once('.')?;
    Some(of_listener)
}

/// Returns true if the value of a key that the broker does not obey must not be shown. As in Kafka, the value of every key that
/// Kafka itself does not define counts as secret.
pub(super) fn is_secret(key: &str) -> bool {
    let key = key_of_listener(key).unwrap_or(key);
    let is_provider_class = key.starts_with("config.providers.") && key.ends_with(".class");
    SECRETS.contains(&key) || !(is_provider_class || names().any(|name| name == key))
}
