//! The configuration keys of brokers, with their defaults and descriptions.

use super::acl_keys::ACL_KEYS;
use super::key_definition::{Definition, Kind, Rule};
use super::oauth_keys::OAUTH_KEYS;
use super::quota_keys::QUOTA_KEYS;
use super::security_keys::{SECURITY_KEYS, TOKEN_KEYS};

pub(super) const MAX: &str = "9223372036854775807";
pub(super) const DURABILITY: Rule = Rule::OneOf(&["durable", "written"]);
pub(super) const ON_OFF: Rule = Rule::OneOf(&["on", "off"]);
pub(super) const CLEANUP_POLICIES: Rule = Rule::AnyOf(&["compact", "delete"]);
pub(super) const POLICIES_DOC: &str = "How old records are removed. delete: by age and size. compact: only the last record of each key stays. Empty: never.";
pub(super) const MIN_RATIO_DOC: &str = "Compact a partition once this share of its bytes is not compacted yet.";
pub(super) const MIN_LAG_DOC: &str = "Compaction does not remove records younger than this.";
pub(super) const MAX_LAG_DOC: &str = "Compact records that are this old, whatever the share of bytes not compacted yet. Segments are closed in time for it.";
pub(super) const DELETE_RETENTION_DOC: &str = "How long tombstones are kept after their first compaction.";
pub(super) const KEY_SCHEMA_DOC: &str = "Whether records are refused unless their key is null, or begins with the id of a schema that is registered for the subject TOPIC-key. Compressed batches must be decompressed for that, at the cost of coreline.validate.compressed.";
pub(super) const VALUE_SCHEMA_DOC: &str = "Whether records are refused unless their value is null, or begins with the id of a schema that is registered for the subject TOPIC-value. Compressed batches must be decompressed for that, at the cost of coreline.validate.compressed.";
const MIGRATIONS: Rule = Rule::OneOf(&["bidirectional", "upgrade", "downgrade", "disabled"]);
const PROTOCOLS: Rule = Rule::OneOf(&["PLAINTEXT", "SSL", "SASL_PLAINTEXT", "SASL_SSL"]);
const ASSIGNORS: Rule = Rule::SomeOf(&[
    "uniform",
    "range",
    "org.apache.kafka.coordinator.group.assignor.UniformAssignor",
    "org.apache.kafka.coordinator.group.assignor.RangeAssignor",
]);
pub(super) const TIMESTAMP_TYPES: Rule = Rule::OneOf(&["CreateTime", "LogAppendTime"]);

pub(super) const COMPRESSION_TYPES: Rule = Rule::OneOf(&["uncompressed", "zstd", "lz4", "snappy", "gzip", "producer"]);
pub(super) const COMPRESSION_DOC: &str = "The codec of stored batches. producer: batches are stored as they were sent. Otherwise helper threads recompress batches of other codecs.";
pub(super) const GZIP_DOC: &str = "Compression level with compression.type=gzip; -1 is gzip's default.";
pub(super) const LZ4_LEVELS: Rule = Rule::Between(1, 17);
pub(super) const LZ4_DOC: &str = "Compression level with compression.type=lz4. As in Kafka, 9 (the default) means the fast encoder; all other levels from 3 on mean the high-compression encoder.";
pub(super) const ZSTD_LEVELS: Rule = Rule::Between(-131_072, 22);
pub(super) const ZSTD_DOC: &str = "Compression level with compression.type=zstd.";
pub(super) const UNCLEAN_DOC: &str =
    "Whether a replica that may lack acknowledged records leads when no other can. Records are lost then.";
pub(super) const MIN_IN_SYNC_DOC: &str = "Number of replicas that must be in sync to accept a write with acks=all. At most the number of the partition's replicas is required.";
const LEADER_RATE_DOC: &str = "Bytes per second that this broker sends to replicas that are not in sync, as the leader of partitions in leader.replication.throttled.replicas. Like Kafka, it obeys only values that are set at run time.";
const FOLLOWER_RATE_DOC: &str = "Bytes per second that this broker takes in for its replicas in follower.replication.throttled.replicas while they are not in sync. Like Kafka, it obeys only values that are set at run time.";
pub(super) const LOCAL_MS_DOC: &str = "How long to keep local segments that are also in remote storage; -2: as retention.ms. Stored, but without effect: this version has no remote storage.";
pub(super) const LOCAL_BYTES_DOC: &str = "Bytes of a partition to keep in local segments that are also in remote storage; -2: as retention.bytes. Stored, but without effect: this version has no remote storage.";
pub(super) const PREALLOCATE_DOC: &str =
    "Reserve disk space for a whole segment when it is created, and release what is unused when it is closed.";

const fn key(
    name: &'static str,
    kind: Kind,
    default: Option<&'static str>,
    rule: Rule,
    dynamic: bool,
    doc: &'static str,
) -> Definition {
    Definition { name, kind, default, rule, dynamic, doc }
}

/// Defines an integer key that is at least 1 and is fixed at start.
const fn positive(name: &'static str, default: &'static str, doc: &'static str) -> Definition {
    key(name, Kind::Int, Some(default), Rule::AtLeast(1), false, doc)
}

/// Defines a limit for replication traffic. As in Kafka, it can only be set at run time.
const fn throttled_rate(name: &'static str, doc: &'static str) -> Definition {
    key(name, Kind::Long, Some(MAX), Rule::AtLeast(0), true, doc)
}

/// The tables that make up [`BROKER_KEYS`].
const TABLES: &[&[Definition]] = &[GENERAL_KEYS, SECURITY_KEYS, OAUTH_KEYS, TOKEN_KEYS, QUOTA_KEYS, ACL_KEYS];

/// All keys of a broker, in the order of the documentation.
pub const BROKER_KEYS: &[Definition] = &joined();

const KEYS: usize = {
    let (mut count, mut table) = (0, 0);
    while table < TABLES.len() {
        count += TABLES[table].len();
        table += 1;
    }
    count
};

/// Puts the tables together.
const fn joined() -> [Definition; KEYS] {
    let mut all = [GENERAL_KEYS[0]; KEYS];
    let (mut at, mut table) = (0, 0);
    while table < TABLES.len() {
        let mut row = 0;
        while row < TABLES[table].len() {
            all[at] = TABLES[table][row];
            at += 1;
            row += 1;
        }
        table += 1;
    }
    all
}

/// The keys that are not about security.
const GENERAL_KEYS: &[Definition] = &[
    key(
        "node.id",
        Kind::Int,
        Some("1"),
        Rule::AtLeast(0),
        false,
        "This node's id. Fixed once the data directory is formatted.",
    ),
    key(
        "broker.id",
        Kind::Int,
        None,
        Rule::AtLeast(0),
        false,
        "Older name of node.id; setting both to different values is an error.",
    ),
    key(
        "listeners",
        Kind::List,
        Some("PLAINTEXT://127.0.0.1:9092"),
        Rule::NotEmpty,
        false,
        "Where to accept connections, as NAME://host:port. All shards listen there, and the kernel distributes connections among them. Empty host or 0.0.0.0: all interfaces. Port 0: any free port.",
    ),
    key(
        "advertised.listeners",
        Kind::List,
        None,
        Rule::NotEmpty,
        false,
        "The address that the clients of each listener are told to connect to, if it differs from listeners. Needed where a listener accepts connections at all interfaces: without it clients are told an address of this machine.",
    ),
    key(
        "listener.security.protocol.map",
        Kind::String,
        Some("SASL_SSL:SASL_SSL,PLAINTEXT:PLAINTEXT,SSL:SSL,SASL_PLAINTEXT:SASL_PLAINTEXT"),
        Rule::NotEmpty,
        false,
        "The security protocol of each listener, as NAME:PROTOCOL: PLAINTEXT, SSL, SASL_PLAINTEXT or SASL_SSL. The settings ssl.… and sasl.… say more, for all listeners or, as listener.name.NAME.KEY, for one.",
    ),
    key(
        "inter.broker.listener.name",
        Kind::String,
        None,
        Rule::NotEmpty,
        false,
        "The listener through which other brokers reach this one. Not set: the first listener for clients or, if that uses TLS or SASL, the one with the name PLAINTEXT.",
    ),
    key(
        "security.inter.broker.protocol",
        Kind::String,
        Some("PLAINTEXT"),
        PROTOCOLS,
        false,
        "The name of the listener for other brokers, if inter.broker.listener.name is not set.",
    ),
    key(
        "controller.listener.names",
        Kind::List,
        Some(""),
        Rule::Any,
        false,
        "The listeners for controllers. Other nodes reach this one through the first that listeners has. A broker without the controller role has none in listeners, and names that of the controllers. Empty: no other node can join this one.",
    ),
    key(
        "process.roles",
        Kind::List,
        Some("broker,controller"),
        Rule::SomeOf(&["broker", "controller"]),
        false,
        "What the node is. broker: it stores partitions and serves clients. controller: it votes on the metadata of the cluster.",
    ),
    key(
        "controller.quorum.voters",
        Kind::List,
        Some(""),
        Rule::Any,
        false,
        "All controllers, at most five, as id@host:port, the same on all nodes. If it names other nodes, the data directory must be formatted before the first start, with coreline storage format.",
    ),
    key(
        "controller.quorum.bootstrap.servers",
        Kind::List,
        Some(""),
        Rule::Any,
        false,
        "Where to find controllers, as host:port, in clusters whose controllers change while they run (KIP-853). For the first start, see controller.quorum.voters.",
    ),
    key(
        "controller.quorum.auto.join.enable",
        Kind::Boolean,
        Some("false"),
        Rule::Any,
        false,
        "Whether this controller asks for a vote on the metadata once it has them. Those in controller.quorum.voters always do.",
    ),
    key(
        "controller.quorum.election.timeout.ms",
        Kind::Int,
        Some("1000"),
        Rule::AtLeast(100),
        false,
        "How long controllers do without their leader: they elect another after 0.75 to 1.5 times this. Use the same value on all of them.",
    ),
    key(
        "broker.heartbeat.interval.ms",
        Kind::Int,
        Some("2000"),
        Rule::AtLeast(1),
        false,
        "Time between two heartbeats of a broker. At most half of broker.session.timeout.ms.",
    ),
    key(
        "replica.lag.time.max.ms",
        Kind::Long,
        Some("30000"),
        Rule::AtLeast(1),
        false,
        "A replica that lacks a record for longer than this is not in sync any more.",
    ),
    key(
        "replica.fetch.wait.max.ms",
        Kind::Int,
        Some("500"),
        Rule::AtLeast(1),
        false,
        "How long a leader may wait for new records before it answers a follower. At most replica.lag.time.max.ms.",
    ),
    key(
        "replica.fetch.max.bytes",
        Kind::Int,
        Some("1048576"),
        Rule::AtLeast(0),
        false,
        "Largest size of the records of one partition in an answer to a follower. The first batch is sent whatever its size.",
    ),
    key(
        "replica.fetch.response.max.bytes",
        Kind::Int,
        Some("10485760"),
        Rule::AtLeast(0),
        false,
        "Largest size of all records in an answer to a follower. The first batch is sent whatever its size.",
    ),
    key(
        "replica.selector.class",
        Kind::String,
        None,
        Rule::Any,
        false,
        "Which replica consumers read from. org.apache.kafka.common.replica.RackAwareReplicaSelector: one whose broker.rack is their client.rack (KIP-392). Not set: the leader. Other classes cannot be loaded.",
    ),
    key(
        "auto.leader.rebalance.enable",
        Kind::Boolean,
        Some("true"),
        Rule::Any,
        false,
        "Whether the first replica of a partition leads it again once it is in sync.",
    ),
    key(
        "leader.imbalance.check.interval.seconds",
        Kind::Long,
        Some("300"),
        Rule::AtLeast(1),
        false,
        "With auto.leader.rebalance.enable: time between two searches for partitions that another replica leads.",
    ),
    throttled_rate("leader.replication.throttled.rate", LEADER_RATE_DOC),
    throttled_rate("follower.replication.throttled.rate", FOLLOWER_RATE_DOC),
    throttled_rate(
        "replica.alter.log.dirs.io.max.bytes.per.second",
        "Bytes per second for moves between data directories. Stored, but without effect: a node has one data directory.",
    ),
    key(
        "broker.session.timeout.ms",
        Kind::Int,
        Some("9000"),
        Rule::AtLeast(1),
        false,
        "A broker that the active controller has not heard of for this long is fenced: clients are not sent to it any more.",
    ),
    key("broker.rack", Kind::String, None, Rule::Any, false, "The place of this node, which clients are told."),
    key(
        "config.providers",
        Kind::List,
        Some(""),
        Rule::Any,
        false,
        "Names of providers for variables in other settings, such as ${env:NAME}. config.providers.NAME.class is EnvVarConfigProvider, FileConfigProvider or DirectoryConfigProvider of org.apache.kafka.common.config.provider, config.providers.NAME.param.… its parameters.",
    ),
    key(
        "log.dirs",
        Kind::List,
        Some("./data"),
        Rule::NotEmpty,
        false,
        "The data directory. Only one is supported: to use several disks, join them to one file system.",
    ),
    key("log.dir", Kind::String, None, Rule::NotEmpty, false, "The data directory, if log.dirs is not set."),
    key(
        "num.partitions",
        Kind::Int,
        Some("1"),
        Rule::AtLeast(1),
        false,
        "Number of partitions of new topics, if the request does not specify it.",
    ),
    key(
        "default.replication.factor",
        Kind::Int,
        Some("1"),
        Rule::AtLeast(1),
        false,
        "Number of replicas of new topics, if the request does not specify it.",
    ),
    key("min.insync.replicas", Kind::Int, Some("1"), Rule::AtLeast(1), true, MIN_IN_SYNC_DOC),
    key("unclean.leader.election.enable", Kind::Boolean, Some("false"), Rule::Any, true, UNCLEAN_DOC),
    key(
        "auto.create.topics.enable",
        Kind::Boolean,
        Some("true"),
        Rule::Any,
        false,
        "Create a topic when a client asks for its metadata and allows its creation.",
    ),
    key("delete.topic.enable", Kind::Boolean, Some("true"), Rule::Any, false, "Allow topics to be deleted."),
    key(
        "message.max.bytes",
        Kind::Int,
        Some("1048588"),
        Rule::AtLeast(0),
        true,
        "Largest record batch that topics accept by default, in bytes after compression.",
    ),
    key("compression.type", Kind::String, Some("producer"), COMPRESSION_TYPES, true, COMPRESSION_DOC),
    key("compression.gzip.level", Kind::Int, Some("-1"), Rule::GzipLevel, true, GZIP_DOC),
    key("compression.lz4.level", Kind::Int, Some("9"), LZ4_LEVELS, true, LZ4_DOC),
    key("compression.zstd.level", Kind::Int, Some("3"), ZSTD_LEVELS, true, ZSTD_DOC),
    key(
        "socket.request.max.bytes",
        Kind::Int,
        Some("104857600"),
        Rule::AtLeast(1),
        false,
        "Largest request in bytes. A larger one closes the connection.",
    ),
    key(
        "socket.listen.backlog.size",
        Kind::Int,
        Some("1024"),
        Rule::AtLeast(1),
        false,
        "Number of connections that the kernel queues until they are accepted.",
    ),
    key(
        "max.connections",
        Kind::Int,
        Some("2147483647"),
        Rule::AtLeast(0),
        false,
        "Largest number of connections of clients. Further ones wait; only the listener for other brokers, if clients have another one, accepts them. Also as listener.name.NAME.max.connections for one listener.",
    ),
    key(
        "connections.max.idle.ms",
        Kind::Long,
        Some("600000"),
        Rule::Any,
        false,
        "Close connections that are not used for this long. A fetch waits no longer than that, either. Negative: never.",
    ),
    key(
        "queued.max.request.bytes",
        Kind::Long,
        Some("-1"),
        Rule::PositiveOrUnset,
        false,
        "Bytes of requests that all shards together hold in memory. At the limit a request is not read until memory is free, without delaying others. -1: planned at start, at most 128 MiB a shard (tuning.md).",
    ),
    key(
        "fetch.max.bytes",
        Kind::Int,
        Some("57671680"),
        Rule::AtLeast(1024),
        false,
        "Largest number of bytes returned to one fetch. At least one batch is always returned.",
    ),
    key(
        "max.incremental.fetch.session.cache.slots",
        Kind::Int,
        Some("1000"),
        Rule::AtLeast(0),
        false,
        "Number of fetch sessions that all shards together keep (KIP-227).",
    ),
    key(
        "producer.id.expiration.ms",
        Kind::Int,
        Some("86400000"),
        Rule::AtLeast(1),
        false,
        "A partition forgets the sequence numbers of a producer that has not written to it for this long (KIP-98).",
    ),
    key("log.cleanup.policy", Kind::List, Some("delete"), CLEANUP_POLICIES, true, POLICIES_DOC),
    key("log.cleaner.min.cleanable.ratio", Kind::Double, Some("0.5"), Rule::Share, true, MIN_RATIO_DOC),
    key("log.cleaner.min.compaction.lag.ms", Kind::Long, Some("0"), Rule::AtLeast(0), true, MIN_LAG_DOC),
    key("log.cleaner.max.compaction.lag.ms", Kind::Long, Some(MAX), Rule::AtLeast(1), true, MAX_LAG_DOC),
    key("log.cleaner.delete.retention.ms", Kind::Long, Some("86400000"), Rule::AtLeast(0), true, DELETE_RETENTION_DOC),
    key(
        "log.cleaner.backoff.ms",
        Kind::Long,
        Some("15000"),
        Rule::AtLeast(0),
        true,
        "Time between two searches for partitions to compact.",
    ),
    key(
        "log.cleaner.dedupe.buffer.size",
        Kind::Long,
        Some("134217728"),
        Rule::AtLeast(0),
        true,
        "Bytes of memory for the keys that compactions of all shards compare, 24 for each key. A partition with more keys is compacted in several passes. Not set: a sixteenth of the memory that the process may use, at most the default.",
    ),
    key(
        "log.cleaner.io.buffer.size",
        Kind::Int,
        Some("524288"),
        Rule::AtLeast(0),
        true,
        "Bytes of read and write buffers for compactions of all shards, half for each.",
    ),
    key(
        "log.cleaner.io.buffer.load.factor",
        Kind::Double,
        Some("0.9"),
        Rule::Share,
        true,
        "How full log.cleaner.dedupe.buffer.size may get.",
    ),
    key(
        "log.cleaner.io.max.bytes.per.second",
        Kind::Double,
        Some("1.7976931348623157E308"),
        Rule::Positive,
        true,
        "Largest number of bytes that compactions of all shards read and write per second.",
    ),
    key(
        "log.retention.ms",
        Kind::Long,
        None,
        Rule::PositiveOrUnset,
        true,
        "How long records are kept: a segment is deleted when its newest record is older. Not set: log.retention.minutes. -1: forever.",
    ),
    key(
        "log.retention.minutes",
        Kind::Int,
        None,
        Rule::PositiveOrUnset,
        false,
        "How long records are kept, in minutes. Not set: log.retention.hours.",
    ),
    key(
        "log.retention.hours",
        Kind::Int,
        Some("168"),
        Rule::PositiveOrUnset,
        false,
        "How long records are kept, in hours.",
    ),
    key(
        "log.retention.bytes",
        Kind::Long,
        Some("-1"),
        Rule::Any,
        true,
        "Size that a partition keeps at least: old segments are deleted as long as the rest has this many bytes. -1: no limit.",
    ),
    key("log.local.retention.ms", Kind::Long, Some("-2"), Rule::AtLeast(-2), true, LOCAL_MS_DOC),
    key("log.local.retention.bytes", Kind::Long, Some("-2"), Rule::AtLeast(-2), true, LOCAL_BYTES_DOC),
    key(
        "log.retention.check.interval.ms",
        Kind::Long,
        Some("300000"),
        Rule::AtLeast(1),
        false,
        "Time between two searches for segments to delete.",
    ),
    key(
        "log.segment.delete.delay.ms",
        Kind::Long,
        Some("60000"),
        Rule::AtLeast(0),
        true,
        "How long the renamed files of deleted segments are kept before they are removed.",
    ),
    key(
        "log.roll.jitter.ms",
        Kind::Long,
        None,
        Rule::AtLeast(0),
        true,
        "Close segments up to this much earlier than log.roll.ms. Not set: log.roll.jitter.hours.",
    ),
    key(
        "log.roll.jitter.hours",
        Kind::Int,
        Some("0"),
        Rule::AtLeast(0),
        false,
        "Close segments up to this much earlier, in hours.",
    ),
    key(
        "log.segment.bytes",
        Kind::Int,
        Some("1073741824"),
        Rule::AtLeast(1 << 20),
        true,
        "Size at which a segment is closed and the next one created.",
    ),
    key(
        "log.roll.ms",
        Kind::Long,
        None,
        Rule::AtLeast(1),
        true,
        "Age at which a segment is closed. Not set: log.roll.hours.",
    ),
    key(
        "log.roll.hours",
        Kind::Int,
        Some("168"),
        Rule::AtLeast(1),
        false,
        "Age at which a segment is closed, in hours.",
    ),
    key(
        "log.index.interval.bytes",
        Kind::Int,
        Some("4096"),
        Rule::AtLeast(0),
        true,
        "Bytes of a segment between two entries of its offset index.",
    ),
    key(
        "log.index.size.max.bytes",
        Kind::Int,
        Some("10485760"),
        Rule::AtLeast(4),
        true,
        "Largest size of a segment's index. When an index is full, the segment is closed.",
    ),
    key("log.preallocate", Kind::Boolean, Some("false"), Rule::Any, true, PREALLOCATE_DOC),
    key(
        "log.message.timestamp.type",
        Kind::String,
        Some("CreateTime"),
        TIMESTAMP_TYPES,
        true,
        "Timestamps of records. CreateTime: as set by the producer. LogAppendTime: the broker's time when the records are appended.",
    ),
    key(
        "log.message.timestamp.before.max.ms",
        Kind::Long,
        Some(MAX),
        Rule::AtLeast(0),
        true,
        "How much earlier than the broker's time a record's timestamp may be.",
    ),
    key(
        "log.message.timestamp.after.max.ms",
        Kind::Long,
        Some("3600000"),
        Rule::AtLeast(0),
        true,
        "How much later than the broker's time a record's timestamp may be.",
    ),
    key(
        "log.flush.interval.messages",
        Kind::Long,
        Some(MAX),
        Rule::AtLeast(1),
        true,
        "With coreline.durability=written: flush to the disk after this many records.",
    ),
    key(
        "log.flush.interval.ms",
        Kind::Long,
        None,
        Rule::AtLeast(0),
        true,
        "With coreline.durability=written: flush to the disk after this many milliseconds.",
    ),
    positive(
        "offsets.topic.num.partitions",
        "50",
        "Number of partitions of __consumer_offsets when it is created. Groups are distributed among them.",
    ),
    key(
        "offsets.topic.replication.factor",
        Kind::Short,
        Some("3"),
        Rule::AtLeast(1),
        false,
        "Number of replicas of __consumer_offsets. A cluster with fewer brokers keeps one on each, and adds replicas as it grows.",
    ),
    key(
        "offsets.topic.segment.bytes",
        Kind::Int,
        Some("104857600"),
        Rule::AtLeast(1 << 20),
        false,
        "Segment size of __consumer_offsets when it is created. Small segments are compacted and loaded faster.",
    ),
    positive(
        "transaction.state.log.num.partitions",
        "50",
        "Number of partitions of __transaction_state when it is created. Transactional ids are distributed among them.",
    ),
    key(
        "transaction.state.log.replication.factor",
        Kind::Short,
        Some("3"),
        Rule::AtLeast(1),
        false,
        "Number of replicas of __transaction_state. A cluster with fewer brokers keeps one on each, and adds replicas as it grows.",
    ),
    positive("transaction.state.log.min.isr", "2", "min.insync.replicas of __transaction_state when it is created."),
    key(
        "transaction.state.log.segment.bytes",
        Kind::Int,
        Some("104857600"),
        Rule::AtLeast(1 << 20),
        false,
        "Segment size of __transaction_state when it is created. Small segments are compacted and loaded faster.",
    ),
    positive(
        "transaction.state.log.load.buffer.size",
        "5242880",
        "Bytes that a transaction coordinator reads at a time when it loads. A larger batch is read as a whole.",
    ),
    key(
        "transaction.partition.verification.enable",
        Kind::Boolean,
        Some("true"),
        Rule::Any,
        true,
        "Whether a partition asks the coordinator before it accepts the first batch of a transaction, for clients that add partitions themselves (KIP-890). Without this check, a late batch can begin a transaction that never ends.",
    ),
    positive("transaction.max.timeout.ms", "900000", "Longest timeout that a transactional producer may request."),
    positive(
        "transactional.id.expiration.ms",
        "604800000",
        "Remove transactional ids that were not used for this long.",
    ),
    positive(
        "transaction.remove.expired.transaction.cleanup.interval.ms",
        "3600000",
        "Time between two searches for expired transactional ids.",
    ),
    positive(
        "offsets.load.buffer.size",
        "5242880",
        "Bytes that a group coordinator reads at a time when it loads. A larger batch is read as a whole.",
    ),
    key(
        "offset.metadata.max.bytes",
        Kind::Int,
        Some("4096"),
        Rule::AtLeast(0),
        false,
        "Largest size of the metadata that a client commits with an offset.",
    ),
    positive(
        "offsets.retention.minutes",
        "10080",
        "How long committed offsets are kept after the group became empty, or after the commit if no member subscribes to the topic.",
    ),
    key(
        "offsets.retention.check.interval.ms",
        Kind::Long,
        Some("600000"),
        Rule::AtLeast(1),
        false,
        "Time between two searches for expired offsets.",
    ),
    key(
        "group.min.session.timeout.ms",
        Kind::Int,
        Some("6000"),
        Rule::AtLeast(0),
        false,
        "Shortest session timeout that a member of a classic group may request.",
    ),
    key(
        "group.max.session.timeout.ms",
        Kind::Int,
        Some("1800000"),
        Rule::AtLeast(0),
        false,
        "Longest session timeout that a member of a classic group may request.",
    ),
    key(
        "group.initial.rebalance.delay.ms",
        Kind::Int,
        Some("3000"),
        Rule::AtLeast(0),
        false,
        "How long a new classic group waits for more members before its first generation.",
    ),
    positive("group.max.size", "2147483647", "Largest number of members of a classic group."),
    positive(
        "group.consumer.session.timeout.ms",
        "45000",
        "Remove a member from its consumer group after this time without a heartbeat.",
    ),
    positive(
        "group.consumer.heartbeat.interval.ms",
        "5000",
        "Time between two heartbeats of a member of a consumer group.",
    ),
    positive("group.consumer.min.session.timeout.ms", "45000", "Shortest session timeout of a consumer group."),
    positive("group.consumer.max.session.timeout.ms", "60000", "Longest session timeout of a consumer group."),
    positive("group.consumer.min.heartbeat.interval.ms", "5000", "Shortest heartbeat interval of a consumer group."),
    positive("group.consumer.max.heartbeat.interval.ms", "15000", "Longest heartbeat interval of a consumer group."),
    key(
        "group.consumer.migration.policy",
        Kind::String,
        Some("bidirectional"),
        MIGRATIONS,
        false,
        "How a group with members may change its protocol. upgrade: to the consumer protocol. downgrade: to the classic one. bidirectional: both.",
    ),
    positive("group.consumer.max.size", "2147483647", "Largest number of members of a consumer group."),
    key(
        "group.consumer.assignors",
        Kind::List,
        Some("uniform,range"),
        ASSIGNORS,
        false,
        "Partition assignors for consumer groups. The first one is the default.",
    ),
    key(
        "group.consumer.regex.refresh.interval.ms",
        Kind::Int,
        Some("600000"),
        Rule::AtLeast(10_000),
        false,
        "Time between two matches of subscribed regular expressions against new topics.",
    ),
    key(
        "coreline.cores",
        Kind::String,
        Some("all"),
        Rule::NotEmpty,
        false,
        "The cores to run on, one shard on each: all, a count, or a list such as 0,2,4. A single number is a count; write 0, with a comma for core 0 only. A controller without the broker role runs on one core.",
    ),
    key(
        "coreline.core.port",
        Kind::Int,
        None,
        Rule::Between(1, 65_535),
        false,
        "Presents each core to clients as a broker of its own, so that no request crosses cores: core n listens on this port + n and, on node 1, is broker 1 + 1000n. Not set: off. Not for clusters of several nodes. Limitations: cores.md.",
    ),
    key(
        "coreline.steering",
        Kind::String,
        Some("on"),
        ON_OFF,
        false,
        "Whether a connection moves to the core that owns nearly all partitions it uses: on or off. Clients do not notice.",
    ),
    key(
        "coreline.balance",
        Kind::String,
        Some("off"),
        ON_OFF,
        false,
        "Whether partitions move from busy cores to others, one at a time: on or off. Clients wait some milliseconds during a move. Details: cores.md.",
    ),
    key(
        "coreline.balance.interval.ms",
        Kind::Long,
        Some("10000"),
        Rule::Between(100, 3_600_000),
        false,
        "With coreline.balance=on: time between two measurements of load. Partitions leave a core that was busy in six measurements in a row, and then stay for sixty.",
    ),
    key(
        "coreline.io.backend",
        Kind::String,
        Some("auto"),
        Rule::OneOf(&["auto", "io_uring", "epoll"]),
        false,
        "How files are read and written. io_uring: by io_uring; without it, the node does not start. epoll: by helper threads, which takes more CPU. auto: by io_uring where it is available, otherwise as epoll. Details: platforms.md.",
    ),
    key(
        "coreline.poll",
        Kind::String,
        Some("never"),
        Rule::OneOf(&["adaptive", "never", "dedicated"]),
        false,
        "Whether an idle core polls for work. never: it sleeps at once. adaptive: it polls for up to 50 µs first, if recent waits were short. dedicated: it polls all the time, for cores that run nothing else. Measurements: tuning.md.",
    ),
    key(
        "coreline.durability",
        Kind::String,
        Some("durable"),
        DURABILITY,
        true,
        "When a write is acknowledged. durable: after it is flushed to the disk. written: after it is written to the disk by direct I/O, without a flush.",
    ),
    key("coreline.key.schema.validation", Kind::Boolean, Some("false"), Rule::Any, true, KEY_SCHEMA_DOC),
    key("coreline.value.schema.validation", Kind::Boolean, Some("false"), Rule::Any, true, VALUE_SCHEMA_DOC),
    key(
        "coreline.journal.bytes",
        Kind::Long,
        Some("268435456"),
        Rule::AtLeast(16 << 20),
        false,
        "Size of each shard's journal. The journal is read at start, so its size bounds the time of recovery. While tens of thousands of partitions are flushed, it may grow by 4 KiB for each.",
    ),
    key(
        "coreline.recovery.max.ms",
        Kind::Long,
        Some("1000"),
        Rule::AtLeast(100),
        false,
        "Target for the time of a start after a crash. Each shard keeps its journal short enough for it, based on the speed of the last start and the number of partitions.",
    ),
    key(
        "coreline.stall.threshold.ms",
        Kind::Int,
        Some("250"),
        Rule::AtLeast(50),
        false,
        "A follower or a disk that takes longer than this, and several times as long as those of the other nodes, counts as stalled: the broker leaves the ISR or loses its leadership. Raise it if one replica is much farther away than the others. Use the same value on all nodes.",
    ),
    key(
        "coreline.commit.pause.max.us",
        Kind::Int,
        Some("1000"),
        Rule::AtLeast(0),
        false,
        "The longest time that a group commit waits for more records, in microseconds; 0 for never. It waits only while small requests come faster than the disk commits them, and at most four times as long as a commit takes.",
    ),
    key(
        "coreline.cache.bytes",
        Kind::Long,
        Some("67108864"),
        Rule::AtLeast(1 << 20),
        false,
        "Memory of each shard for recently written records, from which consumers that are not far behind are served. Not set: planned at start, and grows where consumers are further behind (tuning.md). Above 64 MiB it gives way when other programs need the memory.",
    ),
    key(
        "coreline.unflushed.bytes",
        Kind::Long,
        Some("134217728"),
        Rule::AtLeast(16 << 20),
        false,
        "Memory of each shard for records that are in the journal but not in their segments yet. At the limit, writes wait. Not set: planned at start, at most the default (tuning.md).",
    ),
    key(
        "coreline.open.files",
        Kind::Int,
        Some("4096"),
        Rule::AtLeast(16),
        false,
        "Largest number of files that each shard keeps open. It does not limit the number of partitions.",
    ),
    key(
        "coreline.latency",
        Kind::String,
        Some("on"),
        ON_OFF,
        false,
        "Whether the time of each stage of a request is measured, for coreline latency and the latency metrics: on or off.",
    ),
    key(
        "coreline.huge.code",
        Kind::String,
        Some("on"),
        ON_OFF,
        false,
        "Whether the program's code is moved to huge pages at start, which makes small requests cheaper: on or off. Profilers such as perf need off to name functions.",
    ),
    key(
        "coreline.metrics.listener",
        Kind::String,
        Some(""),
        Rule::Any,
        false,
        "Where to serve metrics (GET /metrics, OpenMetrics text), as host:port; port 0: any free port. Empty: off. There is no access control.",
    ),
    key(
        "coreline.metrics.topics.max",
        Kind::Int,
        Some("1000"),
        Rule::AtLeast(0),
        false,
        "Number of topics with their own metrics, in the order of their names. All others are summed up as topic (others).",
    ),
    key(
        "coreline.metrics.partitions.max",
        Kind::Int,
        Some("1000"),
        Rule::AtLeast(0),
        false,
        "Number of partitions with their own metrics under Kafka's names, in the order of their topics' names. All others are summed up as topic (others).",
    ),
    key(
        "coreline.metrics.kafka.names",
        Kind::String,
        Some("on"),
        ON_OFF,
        false,
        "Whether metrics that exist only for Kafka's dashboards and alert rules are served, too: on or off. Details: metrics.md.",
    ),
    key(
        "coreline.http.listener",
        Kind::String,
        Some(""),
        Rule::Any,
        false,
        "Where to serve the console, the schema registry, metrics and health checks: http://host:port or, with the certificate in ssl.keystore.location, https://host:port; port 0: any free port. Empty: off. Where clients of the broker must log in, users must do so here, too.",
    ),
];
