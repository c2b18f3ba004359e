//! The configuration keys of topics: all those of Kafka 4.4, and Coreline's own, with their defaults and descriptions.

use super::backup::{RESTORING_DOC, RESTORING_FROM};
use super::deletion::{PROTECTION, PROTECTION_DOC, TRASH_DOC, TRASH_MS};
use super::general_broker_keys::{
    CLEANUP_POLICIES, COMPRESSION_DOC, COMPRESSION_TYPES, DECOMPRESSED_DOC, DELETE_RETENTION_DOC, DURABILITY, GZIP_DOC,
    KEY_SCHEMA_DOC, LOCAL_BYTES_DOC, LOCAL_MS_DOC, LZ4_DOC, LZ4_LEVELS, MAX, MAX_LAG_DOC, MIN_IN_SYNC_DOC, MIN_LAG_DOC,
    MIN_RATIO_DOC, POLICIES_DOC, PREALLOCATE_DOC, TIMESTAMP_TYPES, UNCLEAN_DOC, VALUE_SCHEMA_DOC, ZSTD_DOC,
    ZSTD_LEVELS,
};
use super::key_definition::{Definition, Kind, Rule, TopicDefinition};
use super::racks::{KEEP_RACKS, KEEP_RACKS_DOC, LEADER_RACKS, LEADER_RACKS_DOC, MIN_RACKS, MIN_RACKS_DOC};
use super::tiering::{LAG_BYTES_DOC, LAG_MS_DOC};

const I32: i64 = i32::MAX as i64;
const LEADERS_DOC: &str = "The leader replicas whose replication to out-of-sync followers is throttled to leader.replication.throttled.rate: a list of partition:broker, or * for all.";
const FOLLOWERS_DOC: &str = "The follower replicas that are throttled to follower.replication.throttled.rate while they are out of sync: a list of partition:broker, or * for all.";
const REMOTE_DOC: &str = "Whether tiered storage is enabled for the topic. The brokers need coreline.remote.storage.url, and the topic must not be compacted.";
const REMOTE_COPY_DOC: &str =
    "Whether to stop uploading the records of a tiered topic. Those in the object store stay readable.";
const REMOTE_DELETE_DOC: &str =
    "Must be true to disable tiered storage for the topic, which deletes its records in the object store.";

const fn topic(
    name: &'static str,
    kind: Kind,
    default: &'static str,
    rule: Rule,
    synonyms: &'static [(&'static str, i64)],
    doc: &'static str,
) -> TopicDefinition {
    TopicDefinition { key: Definition { name, kind, default: Some(default), rule, dynamic: true, doc }, synonyms }
}

/// Stored topics may have this key. It has no effect, because compressed batches are always validated.
pub(super) const RETIRED_TOPIC_KEY: &str = "coreline.validate.compressed";

const MAX_CORES_DOC: &str = "The maximum number of cores that the topic's partitions use on each broker. With fewer cores, a request for many partitions needs fewer fsyncs. When it changes, partitions move between cores, one at a time. 0 means no limit.";

const HOUR_MS: i64 = 3_600_000;
const MINUTE_MS: i64 = 60_000;

/// All keys of a topic, in the order of the documentation.
pub const TOPIC_KEYS: &[TopicDefinition] = &[
    topic("cleanup.policy", Kind::List, "delete", CLEANUP_POLICIES, &[("log.cleanup.policy", 1)], POLICIES_DOC),
    topic(
        "min.cleanable.dirty.ratio",
        Kind::Double,
        "0.5",
        Rule::Share,
        &[("log.cleaner.min.cleanable.ratio", 1)],
        MIN_RATIO_DOC,
    ),
    topic(
        "min.compaction.lag.ms",
        Kind::Long,
        "0",
        Rule::AtLeast(0),
        &[("log.cleaner.min.compaction.lag.ms", 1)],
        MIN_LAG_DOC,
    ),
    topic(
        "max.compaction.lag.ms",
        Kind::Long,
        MAX,
        Rule::AtLeast(1),
        &[("log.cleaner.max.compaction.lag.ms", 1)],
        MAX_LAG_DOC,
    ),
    topic(
        "delete.retention.ms",
        Kind::Long,
        "86400000",
        Rule::AtLeast(0),
        &[("log.cleaner.delete.retention.ms", 1)],
        DELETE_RETENTION_DOC,
    ),
    topic(
        "retention.ms",
        Kind::Long,
        "604800000",
        Rule::AtLeast(-1),
        &[("log.retention.ms", 1), ("log.retention.minutes", MINUTE_MS), ("log.retention.hours", HOUR_MS)],
        "The retention time. A segment is deleted when its newest record is older than this. -1 means no time limit.",
    ),
    topic(
        "retention.bytes",
        Kind::Long,
        "-1",
        Rule::Any,
        &[("log.retention.bytes", 1)],
        "The retention size of a partition. Old segments are deleted as long as at least this many bytes remain. -1 means no size limit.",
    ),
    topic(
        "file.delete.delay.ms",
        Kind::Long,
        "60000",
        Rule::AtLeast(0),
        &[("log.segment.delete.delay.ms", 1)],
        "The delay before the files of a deleted segment are removed from the file system.",
    ),
    topic(
        "segment.bytes",
        Kind::Int,
        "1073741824",
        Rule::Between(1 << 20, I32),
        &[("log.segment.bytes", 1)],
        "The size at which a new segment is rolled.",
    ),
    topic(
        "segment.ms",
        Kind::Long,
        "604800000",
        Rule::AtLeast(1),
        &[("log.roll.ms", 1), ("log.roll.hours", HOUR_MS)],
        "The age of the active segment at which a new segment is rolled, measured by record timestamps.",
    ),
    topic(
        "segment.jitter.ms",
        Kind::Long,
        "0",
        Rule::AtLeast(0),
        &[("log.roll.jitter.ms", 1), ("log.roll.jitter.hours", HOUR_MS)],
        "The maximum jitter subtracted from segment.ms. It differs for each segment, so that segments are not all rolled at the same time.",
    ),
    topic(
        "segment.index.bytes",
        Kind::Int,
        "10485760",
        Rule::AtLeast(4),
        &[("log.index.size.max.bytes", 1)],
        "The maximum size of a segment index. A new segment is rolled when an index is full.",
    ),
    topic(
        "index.interval.bytes",
        Kind::Int,
        "4096",
        Rule::AtLeast(0),
        &[("log.index.interval.bytes", 1)],
        "The number of bytes of a segment between entries in its offset index.",
    ),
    topic(
        "max.decompressed.message.bytes",
        Kind::Int,
        "2147483639",
        Rule::Between(1, 2_147_483_639),
        &[("max.decompressed.message.bytes", 1)],
        DECOMPRESSED_DOC,
    ),
    topic(
        "max.message.bytes",
        Kind::Int,
        "1048588",
        Rule::AtLeast(0),
        &[("message.max.bytes", 1)],
        "The maximum size of a record batch, in bytes after compression.",
    ),
    topic(
        "message.timestamp.type",
        Kind::String,
        "CreateTime",
        TIMESTAMP_TYPES,
        &[("log.message.timestamp.type", 1)],
        "The timestamp type of records. CreateTime is set by the producer. LogAppendTime is the time at which the broker appends the record.",
    ),
    topic(
        "message.timestamp.before.max.ms",
        Kind::Long,
        MAX,
        Rule::AtLeast(0),
        &[("log.message.timestamp.before.max.ms", 1)],
        "The maximum time by which a record timestamp may be earlier than the broker's clock.",
    ),
    topic(
        "message.timestamp.after.max.ms",
        Kind::Long,
        "3600000",
        Rule::AtLeast(0),
        &[("log.message.timestamp.after.max.ms", 1)],
        "The maximum time by which a record timestamp may be later than the broker's clock.",
    ),
    topic("min.insync.replicas", Kind::Int, "1", Rule::AtLeast(1), &[("min.insync.replicas", 1)], MIN_IN_SYNC_DOC),
    topic("compression.type", Kind::String, "producer", COMPRESSION_TYPES, &[("compression.type", 1)], COMPRESSION_DOC),
    topic("compression.gzip.level", Kind::Int, "-1", Rule::GzipLevel, &[("compression.gzip.level", 1)], GZIP_DOC),
    topic("compression.lz4.level", Kind::Int, "9", LZ4_LEVELS, &[("compression.lz4.level", 1)], LZ4_DOC),
    topic("compression.zstd.level", Kind::Int, "3", ZSTD_LEVELS, &[("compression.zstd.level", 1)], ZSTD_DOC),
    topic("preallocate", Kind::Boolean, "false", Rule::Any, &[("log.preallocate", 1)], PREALLOCATE_DOC),
    topic(
        "unclean.leader.election.enable",
        Kind::Boolean,
        "false",
        Rule::Any,
        &[("unclean.leader.election.enable", 1)],
        UNCLEAN_DOC,
    ),
    topic("leader.replication.throttled.replicas", Kind::List, "", Rule::Replicas, &[], LEADERS_DOC),
    topic("follower.replication.throttled.replicas", Kind::List, "", Rule::Replicas, &[], FOLLOWERS_DOC),
    topic("remote.storage.enable", Kind::Boolean, "false", Rule::Any, &[], REMOTE_DOC),
    topic("remote.copy.lag.ms", Kind::Long, "0", Rule::AtLeast(-1), &[("log.remote.copy.lag.ms", 1)], LAG_MS_DOC),
    topic(
        "remote.copy.lag.bytes",
        Kind::Long,
        "-1",
        Rule::AtLeast(-1),
        &[("log.remote.copy.lag.bytes", 1)],
        LAG_BYTES_DOC,
    ),
    topic("remote.log.copy.disable", Kind::Boolean, "false", Rule::Any, &[], REMOTE_COPY_DOC),
    topic("remote.log.delete.on.disable", Kind::Boolean, "false", Rule::Any, &[], REMOTE_DELETE_DOC),
    topic("local.retention.ms", Kind::Long, "-2", Rule::AtLeast(-2), &[("log.local.retention.ms", 1)], LOCAL_MS_DOC),
    topic(
        "local.retention.bytes",
        Kind::Long,
        "-2",
        Rule::AtLeast(-2),
        &[("log.local.retention.bytes", 1)],
        LOCAL_BYTES_DOC,
    ),
    topic(
        "flush.messages",
        Kind::Long,
        MAX,
        Rule::AtLeast(1),
        &[("log.flush.interval.messages", 1)],
        "With coreline.durability=written, the number of records after which an fsync is forced.",
    ),
    topic(
        "flush.ms",
        Kind::Long,
        MAX,
        Rule::AtLeast(0),
        &[("log.flush.interval.ms", 1)],
        "With coreline.durability=written, the time in milliseconds after which an fsync is forced.",
    ),
    topic(
        "errors.deadletterqueue.group.enable",
        Kind::Boolean,
        "false",
        Rule::Any,
        &[],
        "Whether share groups may use the topic as their dead-letter topic.",
    ),
    topic(
        "coreline.durability",
        Kind::String,
        "durable",
        DURABILITY,
        &[("coreline.durability", 1)],
        "When a write is acknowledged. durable: after it is written and synced to disk (fsync). written: after it is written with direct I/O, without fsync.",
    ),
    topic("coreline.max.cores", Kind::Int, "0", Rule::AtLeast(0), &[], MAX_CORES_DOC),
    topic(MIN_RACKS, Kind::Int, "1", Rule::AtLeast(1), &[(MIN_RACKS, 1)], MIN_RACKS_DOC),
    topic(LEADER_RACKS, Kind::List, "", Rule::Any, &[(LEADER_RACKS, 1)], LEADER_RACKS_DOC),
    topic(KEEP_RACKS, Kind::Boolean, "true", Rule::Any, &[(KEEP_RACKS, 1)], KEEP_RACKS_DOC),
    topic(PROTECTION, Kind::Boolean, "false", Rule::Any, &[], PROTECTION_DOC),
    topic(TRASH_MS, Kind::Long, "0", Rule::AtLeast(0), &[(TRASH_MS, 1)], TRASH_DOC),
    topic(
        "coreline.key.schema.validation",
        Kind::Boolean,
        "false",
        Rule::Any,
        &[("coreline.key.schema.validation", 1)],
        KEY_SCHEMA_DOC,
    ),
    topic(
        "coreline.value.schema.validation",
        Kind::Boolean,
        "false",
        Rule::Any,
        &[("coreline.value.schema.validation", 1)],
        VALUE_SCHEMA_DOC,
    ),
    topic(RESTORING_FROM, Kind::String, "", Rule::Any, &[], RESTORING_DOC),
];
