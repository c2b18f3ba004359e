//! The configuration keys of topics: all those of Kafka 4.2, and Coreline's own, with their defaults and descriptions.

use super::broker_defaults::{
    CLEANUP_POLICIES, COMPRESSION_DOC, COMPRESSION_TYPES, DELETE_RETENTION_DOC, DURABILITY, GZIP_DOC, KEY_SCHEMA_DOC,
    LOCAL_BYTES_DOC, LOCAL_MS_DOC, LZ4_DOC, LZ4_LEVELS, MAX, MAX_LAG_DOC, MIN_IN_SYNC_DOC, MIN_LAG_DOC, MIN_RATIO_DOC,
    POLICIES_DOC, PREALLOCATE_DOC, TIMESTAMP_TYPES, UNCLEAN_DOC, VALUE_SCHEMA_DOC, ZSTD_DOC, ZSTD_LEVELS,
};
use super::key_definition::{Definition, Kind, Rule, TopicDefinition};

const I32: i64 = i32::MAX as i64;
const LEADERS_DOC: &str = "Leaders that limit what they send to replicas that are not in sync: partition:broker, or * for all. leader.replication.throttled.rate is the limit.";
const FOLLOWERS_DOC: &str = "Replicas that limit what they take in while they are not in sync: partition:broker, or * for all. follower.replication.throttled.rate is the limit.";
const REMOTE: &str =
    "Tiered Storage functionality is disabled in the broker. Topic cannot be configured with remote log storage.";
const REMOTE_DOC: &str =
    "Whether segments are copied to remote storage. Only false is accepted: this version has no remote storage.";
const REMOTE_COPY_DOC: &str = "Whether to stop copying segments to remote storage. Stored, but without effect: this version has no remote storage.";
const REMOTE_DELETE_DOC: &str = "Whether to delete segments in remote storage when it is disabled for the topic. Stored, but without effect: this version has no remote storage.";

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

const VALIDATE_DOC: &str = "Whether to decompress batches before they are accepted, and refuse those with unreadable records. Uncompressed batches are always checked. Costs 1 to 20 ms of a core for each MiB, depending on the codec (lz4 the least, gzip the most).";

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
        "How long records are kept: a segment is deleted when its newest record is older. -1: forever.",
    ),
    topic(
        "retention.bytes",
        Kind::Long,
        "-1",
        Rule::Any,
        &[("log.retention.bytes", 1)],
        "Size that a partition keeps at least: old segments are deleted as long as the rest has this many bytes. -1: no limit.",
    ),
    topic(
        "file.delete.delay.ms",
        Kind::Long,
        "60000",
        Rule::AtLeast(0),
        &[("log.segment.delete.delay.ms", 1)],
        "How long the renamed files of deleted segments are kept before they are removed.",
    ),
    topic(
        "segment.bytes",
        Kind::Int,
        "1073741824",
        Rule::Between(1 << 20, I32),
        &[("log.segment.bytes", 1)],
        "Size at which a segment is closed and the next one created.",
    ),
    topic(
        "segment.ms",
        Kind::Long,
        "604800000",
        Rule::AtLeast(1),
        &[("log.roll.ms", 1), ("log.roll.hours", HOUR_MS)],
        "Age at which a segment is closed, measured by the timestamps of its records.",
    ),
    topic(
        "segment.jitter.ms",
        Kind::Long,
        "0",
        Rule::AtLeast(0),
        &[("log.roll.jitter.ms", 1), ("log.roll.jitter.hours", HOUR_MS)],
        "Close segments up to this much earlier than segment.ms, by a different time for each, so that not all are closed at once.",
    ),
    topic(
        "segment.index.bytes",
        Kind::Int,
        "10485760",
        Rule::AtLeast(4),
        &[("log.index.size.max.bytes", 1)],
        "Largest size of a segment's index. When an index is full, the segment is closed.",
    ),
    topic(
        "index.interval.bytes",
        Kind::Int,
        "4096",
        Rule::AtLeast(0),
        &[("log.index.interval.bytes", 1)],
        "Bytes of a segment between two entries of its offset index.",
    ),
    topic(
        "max.message.bytes",
        Kind::Int,
        "1048588",
        Rule::AtLeast(0),
        &[("message.max.bytes", 1)],
        "Largest record batch that the topic accepts, in bytes after compression.",
    ),
    topic(
        "message.timestamp.type",
        Kind::String,
        "CreateTime",
        TIMESTAMP_TYPES,
        &[("log.message.timestamp.type", 1)],
        "Timestamps of records. CreateTime: as set by the producer. LogAppendTime: the broker's time when the records are appended.",
    ),
    topic(
        "message.timestamp.before.max.ms",
        Kind::Long,
        MAX,
        Rule::AtLeast(0),
        &[("log.message.timestamp.before.max.ms", 1)],
        "How much earlier than the broker's time a record's timestamp may be.",
    ),
    topic(
        "message.timestamp.after.max.ms",
        Kind::Long,
        "3600000",
        Rule::AtLeast(0),
        &[("log.message.timestamp.after.max.ms", 1)],
        "How much later than the broker's time a record's timestamp may be.",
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
    topic("remote.storage.enable", Kind::Boolean, "false", Rule::OnlyFalse(REMOTE), &[], REMOTE_DOC),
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
        "With coreline.durability=written: flush to the disk after this many records.",
    ),
    topic(
        "flush.ms",
        Kind::Long,
        MAX,
        Rule::AtLeast(0),
        &[("log.flush.interval.ms", 1)],
        "With coreline.durability=written: flush to the disk after this many milliseconds.",
    ),
    topic(
        "coreline.durability",
        Kind::String,
        "durable",
        DURABILITY,
        &[("coreline.durability", 1)],
        "When a write is acknowledged. durable: after it is flushed to the disk. written: after it is written to the disk, without a flush.",
    ),
    topic("coreline.validate.compressed", Kind::Boolean, "false", Rule::Any, &[], VALIDATE_DOC),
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
];
