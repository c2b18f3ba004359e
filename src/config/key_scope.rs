//! Says of each key of a broker whether it belongs to the node or to the cluster. A test fails for a key that is in no list.
//!
//! A key belongs to the cluster if a client would notice which broker it has reached, or if one broker would decide about the
//! records of all. `shared_defaults` compares those keys. The dynamic ones can be stored in the metadata.

use super::backup::{DELETE_DELAY, INTERVAL, KEEP};
use super::deletion::MIN_FREE_PERCENT;

/// Whom a setting belongs to.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum KeyScope {
    /// Each node has its own value: its addresses, paths, secrets and resources.
    Node,
    /// All brokers should have the same value.
    Cluster,
    /// As [`Self::Cluster`], and a broker with another value endangers the backups.
    Backups,
    /// As [`Self::Cluster`], and a broker with another value admits other clients, or allows them other things.
    Security,
}

const LISTS: [(KeyScope, &[&str]); 4] = [
    (KeyScope::Security, SECURITY),
    (KeyScope::Backups, BACKUPS),
    (KeyScope::Cluster, CLUSTER),
    (KeyScope::Node, NODE),
];

impl KeyScope {
    /// Returns the scope of a key of [`BROKER_KEYS`](super::BROKER_KEYS); `None` for any other name.
    pub fn of(key: &str) -> Option<Self> {
        LISTS.into_iter().find(|(_, keys)| keys.contains(&key)).map(|(scope, _)| scope)
    }

    /// Returns true if a cluster whose brokers differ in such a setting is not healthy.
    pub const fn must_agree(self) -> bool {
        matches!(self, Self::Backups | Self::Security)
    }

    /// Returns its name in the manual.
    pub(super) const fn name(self) -> &'static str {
        match self {
            Self::Node => "node",
            Self::Cluster => "cluster",
            Self::Backups => "cluster (backups)",
            Self::Security => "cluster (security)",
        }
    }
}

/// The dynamic keys that can be stored only for all brokers. Kafka cannot change them at run time, so AlterConfigs keeps them
/// although it replaces all others: tools that use it send only the settings that they know.
pub const ONLY_FOR_ALL_BROKERS: &[&str] = &[
    INTERVAL,
    DELETE_DELAY,
    KEEP,
    MIN_FREE_PERCENT,
    "auto.create.topics.enable",
    "default.replication.factor",
    "offsets.topic.replication.factor",
    "transaction.state.log.replication.factor",
    "transaction.state.log.min.isr",
];

const SECURITY: &[&str] = &[
    "ssl.client.auth",
    "ssl.principal.mapping.rules",
    "sasl.enabled.mechanisms",
    "sasl.kerberos.principal.to.local.rules",
    "connections.max.reauth.ms",
    "sasl.oauthbearer.expected.audience",
    "sasl.oauthbearer.expected.issuer",
    "sasl.oauthbearer.allow.unverified.audience",
    "sasl.oauthbearer.allow.unverified.issuer",
    "sasl.oauthbearer.sub.claim.name",
    "sasl.oauthbearer.scope.claim.name",
    "delegation.token.secret.key",
    "authorizer.class.name",
    "super.users",
    "allow.everyone.if.no.acl.found",
    "coreline.acl.groups.enable",
    "coreline.acl.groups.claim",
    "ssl.enabled.protocols",
    "ssl.cipher.suites",
    "coreline.mirror.allowed.paths",
    "coreline.audit.enable",
];

const BACKUPS: &[&str] = &[
    "coreline.remote.storage.url",
    "coreline.backup.interval.ms",
    "coreline.backup.delete.delay.ms",
    "coreline.backup.keep.ms",
];

const CLUSTER: &[&str] = &[
    "replica.lag.time.max.ms",
    "replica.selector.class",
    "auto.leader.rebalance.enable",
    "leader.imbalance.check.interval.seconds",
    "num.partitions",
    "default.replication.factor",
    "min.insync.replicas",
    "unclean.leader.election.enable",
    "auto.create.topics.enable",
    "delete.topic.enable",
    "max.decompressed.message.bytes",
    "message.max.bytes",
    "compression.type",
    "compression.gzip.level",
    "compression.lz4.level",
    "compression.zstd.level",
    "producer.id.expiration.ms",
    "log.cleanup.policy",
    "log.cleaner.min.cleanable.ratio",
    "log.cleaner.min.compaction.lag.ms",
    "log.cleaner.max.compaction.lag.ms",
    "log.cleaner.delete.retention.ms",
    "log.retention.ms",
    "log.retention.minutes",
    "log.retention.hours",
    "log.retention.bytes",
    "log.local.retention.ms",
    "log.local.retention.bytes",
    "log.segment.delete.delay.ms",
    "log.roll.jitter.ms",
    "log.roll.jitter.hours",
    "log.segment.bytes",
    "log.roll.ms",
    "log.roll.hours",
    "log.index.interval.bytes",
    "log.index.size.max.bytes",
    "log.message.timestamp.type",
    "log.message.timestamp.before.max.ms",
    "log.message.timestamp.after.max.ms",
    "log.flush.interval.messages",
    "log.flush.interval.ms",
    "offsets.topic.num.partitions",
    "offsets.topic.replication.factor",
    "offsets.topic.segment.bytes",
    "transaction.state.log.num.partitions",
    "transaction.state.log.replication.factor",
    "transaction.state.log.min.isr",
    "transaction.state.log.segment.bytes",
    "transaction.partition.verification.enable",
    "transaction.max.timeout.ms",
    "transactional.id.expiration.ms",
    "offset.metadata.max.bytes",
    "offsets.retention.minutes",
    "group.min.session.timeout.ms",
    "group.max.session.timeout.ms",
    "group.initial.rebalance.delay.ms",
    "group.max.size",
    "group.consumer.session.timeout.ms",
    "group.consumer.heartbeat.interval.ms",
    "group.consumer.min.session.timeout.ms",
    "group.consumer.max.session.timeout.ms",
    "group.consumer.min.heartbeat.interval.ms",
    "group.consumer.max.heartbeat.interval.ms",
    "group.consumer.migration.policy",
    "group.consumer.max.size",
    "group.consumer.assignors",
    "group.consumer.regex.refresh.interval.ms",
    "coreline.durability",
    "coreline.key.schema.validation",
    "coreline.value.schema.validation",
    "coreline.cluster.balance",
    "coreline.cluster.balance.interval.ms",
    "coreline.cluster.balance.repair.ms",
    "coreline.cluster.balance.disk.percent",
    "coreline.cluster.balance.latency.percent",
    "coreline.cluster.balance.exclude.topics",
    "group.share.session.timeout.ms",
    "group.share.min.session.timeout.ms",
    "group.share.max.session.timeout.ms",
    "group.share.heartbeat.interval.ms",
    "group.share.min.heartbeat.interval.ms",
    "group.share.max.heartbeat.interval.ms",
    "group.share.max.size",
    "group.streams.session.timeout.ms",
    "group.streams.min.session.timeout.ms",
    "group.streams.max.session.timeout.ms",
    "group.streams.heartbeat.interval.ms",
    "group.streams.min.heartbeat.interval.ms",
    "group.streams.max.heartbeat.interval.ms",
    "group.streams.max.size",
    "group.streams.num.standby.replicas",
    "group.streams.max.standby.replicas",
    "group.streams.initial.rebalance.delay.ms",
    "group.streams.assignment.interval.ms",
    "group.streams.min.assignment.interval.ms",
    "group.streams.max.assignment.interval.ms",
    "group.streams.rack.aware.assignment.tags",
    "group.share.record.lock.duration.ms",
    "group.share.min.record.lock.duration.ms",
    "group.share.max.record.lock.duration.ms",
    "group.share.delivery.count.limit",
    "group.share.min.delivery.count.limit",
    "group.share.max.delivery.count.limit",
    "group.share.partition.max.record.locks",
    "group.share.min.partition.max.record.locks",
    "group.share.max.partition.max.record.locks",
    "errors.deadletterqueue.auto.create.topics.enable",
    "errors.deadletterqueue.topic.name.prefix",
    "delegation.token.max.lifetime.ms",
    "delegation.token.expiry.time.ms",
    "quota.window.num",
    "quota.window.size.seconds",
    "controller.quota.window.num",
    "controller.quota.window.size.seconds",
    "coreline.audit.replication.factor",
    "coreline.audit.retention.ms",
    "coreline.audit.retention.bytes",
    "min.insync.racks",
    "coreline.min.insync.racks.cap",
    "coreline.leader.racks",
    "coreline.stall.keep.racks",
    "coreline.topic.trash.ms",
    "coreline.topic.trash.min.free.percent",
    "log.remote.copy.lag.ms",
    "log.remote.copy.lag.bytes",
    "follower.fetch.last.tiered.offset.enable",
];

const NODE: &[&str] = &[
    "node.id",
    "broker.id",
    "listeners",
    "advertised.listeners",
    "listener.security.protocol.map",
    "inter.broker.listener.name",
    "security.inter.broker.protocol",
    "controller.listener.names",
    "process.roles",
    "controller.quorum.voters",
    "controller.quorum.bootstrap.servers",
    "controller.quorum.auto.join.enable",
    "controller.quorum.election.timeout.ms",
    "broker.heartbeat.interval.ms",
    "replica.fetch.wait.max.ms",
    "replica.fetch.max.bytes",
    "replica.fetch.response.max.bytes",
    "leader.replication.throttled.rate",
    "follower.replication.throttled.rate",
    "replica.alter.log.dirs.io.max.bytes.per.second",
    "broker.session.timeout.ms",
    "broker.rack",
    "config.providers",
    "coreline.founding.cluster.id",
    "coreline.founding.users",
    "coreline.founding.settings",
    "log.dirs",
    "log.dir",
    "metadata.log.dir",
    "cordoned.log.dirs",
    "socket.request.max.bytes",
    "socket.listen.backlog.size",
    "max.connections",
    "connections.max.idle.ms",
    "queued.max.request.bytes",
    "fetch.max.bytes",
    "max.incremental.fetch.session.cache.slots",
    "producer.id.expiration.check.interval.ms",
    "coreline.producer.states.max",
    "coreline.disk.reserve.bytes",
    "coreline.scrub.interval.ms",
    "log.cleaner.backoff.ms",
    "log.cleaner.dedupe.buffer.size",
    "log.cleaner.io.buffer.size",
    "log.cleaner.io.buffer.load.factor",
    "log.cleaner.io.max.bytes.per.second",
    "log.retention.check.interval.ms",
    "log.preallocate",
    "transaction.state.log.load.buffer.size",
    "transaction.remove.expired.transaction.cleanup.interval.ms",
    "offsets.load.buffer.size",
    "offsets.retention.check.interval.ms",
    "coreline.cores",
    "coreline.test.shards",
    "coreline.core.port",
    "coreline.steering",
    "coreline.balance",
    "coreline.balance.interval.ms",
    "coreline.io.backend",
    "coreline.poll",
    "coreline.journal.bytes",
    "coreline.recovery.max.ms",
    "coreline.stall.threshold.ms",
    "coreline.commit.pause.max.us",
    "coreline.latency.objective.ms",
    "coreline.journal.preallocate",
    "coreline.socket.zerocopy",
    "coreline.cache.bytes",
    "coreline.unflushed.bytes",
    "coreline.open.files",
    "coreline.latency",
    "coreline.huge.code",
    "coreline.metrics.listener",
    "coreline.metrics.topics.max",
    "coreline.metrics.partitions.max",
    "coreline.metrics.kafka.names",
    "coreline.metrics.token",
    "coreline.http.listener",
    "coreline.http.allowed.hosts",
    "coreline.http.trusted.proxies",
    "coreline.http.plain.listeners",
    "coreline.http.console.actions",
    "coreline.http.oidc.issuer",
    "coreline.http.oidc.client.id",
    "coreline.http.oidc.client.secret",
    "coreline.http.oidc.redirect.url",
    "coreline.http.oidc.scopes",
    "coreline.http.oidc.user.claim",
    "coreline.http.oidc.user.prefix",
    "coreline.http.oidc.session.ms",
    "coreline.http.oidc.ssl.truststore.location",
    "coreline.http.proxy",
    "coreline.http.proxy.avro.decimal.strings",
    "coreline.http.proxy.buffer.bytes",
    "coreline.http.proxy.user.share.percent",
    "coreline.http.proxy.consumers.max",
    "coreline.http.proxy.consumer.timeout.ms",
    "group.share.max.share.sessions",
    "ssl.keystore.location",
    "ssl.keystore.type",
    "ssl.keystore.password",
    "ssl.key.password",
    "ssl.keystore.key",
    "ssl.keystore.certificate.chain",
    "ssl.truststore.location",
    "ssl.truststore.type",
    "ssl.truststore.password",
    "ssl.truststore.certificates",
    "ssl.endpoint.identification.algorithm",
    "sasl.jaas.config",
    "sasl.kerberos.service.name",
    "sasl.mechanism.inter.broker.protocol",
    "sasl.mechanism.controller.protocol",
    "sasl.server.max.receive.size",
    "connection.failed.authentication.delay.ms",
    "coreline.failed.authentication.interval.ms",
    "sasl.oauthbearer.jwks.endpoint.url",
    "sasl.oauthbearer.jwks.endpoint.refresh.ms",
    "sasl.oauthbearer.jwks.endpoint.retry.backoff.ms",
    "sasl.oauthbearer.jwks.endpoint.retry.backoff.max.ms",
    "sasl.oauthbearer.clock.skew.seconds",
    "sasl.server.callback.handler.class",
    "sasl.oauthbearer.jwt.validator.class",
    "sasl.oauthbearer.token.endpoint.url",
    "sasl.oauthbearer.client.credentials.client.id",
    "sasl.oauthbearer.client.credentials.client.secret",
    "sasl.oauthbearer.scope",
    "sasl.oauthbearer.header.urlencode",
    "sasl.login.connect.timeout.ms",
    "sasl.login.read.timeout.ms",
    "coreline.oauthbearer.proxy.url",
    "sasl.login.callback.handler.class",
    "sasl.oauthbearer.jwt.retriever.class",
    "telemetry.max.bytes",
    "coreline.telemetry.otlp.endpoint",
    "coreline.telemetry.otlp.authorization",
    "coreline.telemetry.otlp.ca.file",
    "delegation.token.expiry.check.interval.ms",
    "ssl.allow.dn.changes",
    "coreline.credential.encryption.key",
    "coreline.credential.encryption.old.keys",
    "max.connections.per.ip",
    "max.connections.per.ip.overrides",
    "max.connection.creation.rate",
    "principal.builder.class",
    "remote.log.storage.system.enable",
    "coreline.remote.storage.endpoint",
    "coreline.remote.storage.region",
    "coreline.remote.storage.access.key.id",
    "coreline.remote.storage.secret.access.key",
    "coreline.remote.storage.session.token",
    "coreline.remote.storage.credentials.file",
    "coreline.remote.storage.sse.kms.key.id",
    "coreline.remote.storage.path.style.access",
    "coreline.remote.storage.checksum.enable",
    "coreline.remote.storage.proxy.url",
    "coreline.remote.storage.service.account.file",
    "coreline.remote.storage.instance.credentials",
    "coreline.remote.storage.ca.file",
    "coreline.remote.storage.cache.bytes",
    "remote.log.manager.task.interval.ms",
    "remote.log.manager.copy.max.bytes.per.second",
    "remote.log.manager.fetch.max.bytes.per.second",
];

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{BROKER_KEYS, Kind, TOPIC_KEYS, broker_key};
    use coreline_security::roles;

    #[test]
    fn each_key_belongs_to_the_node_or_to_the_cluster() {
        let listed = || LISTS.into_iter().flat_map(|(_, keys)| keys);
        for key in BROKER_KEYS {
            let count = listed().filter(|name| **name == key.name).count();
            assert_eq!(count, 1, "{} must be in exactly one list of key_scope.rs", key.name);
        }
        assert_eq!(listed().count(), BROKER_KEYS.len(), "a list has a name that is no key");
    }

    #[test]
    fn all_units_of_a_setting_have_one_scope() {
        for topic in TOPIC_KEYS {
            let same = |pair: &[(&str, i64)]| KeyScope::of(pair[0].0) == KeyScope::of(pair[1].0);
            assert!(topic.synonyms.windows(2).all(same), "{}", topic.key.name);
        }
    }

    #[test]
    fn the_api_neither_changes_security_nor_moves_the_store() {
        for key in BROKER_KEYS.iter().filter(|key| key.dynamic) {
            // These 2 need the permission that ACLs need.
            let is_security = SECURITY.contains(&key.name) && !roles::SETTINGS.contains(&key.name);
            let is_of_store = key.name.starts_with("coreline.remote.storage.");
            assert!(!is_security && !is_of_store && key.kind != Kind::Password, "{}", key.name);
        }
        for name in ONLY_FOR_ALL_BROKERS {
            assert!(broker_key(name).is_ok_and(|key| key.dynamic) && !NODE.contains(name), "{name}");
        }
    }
}
