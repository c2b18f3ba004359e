//! The keys of topics: all those of Kafka 4.4, and Coreline's own.

use super::LONG_MAX;
use crate::key_definition::Rule::{AtLeast, Between, Replicas};

const HOUR_MS: i64 = 3_600_000;
const MINUTE_MS: i64 = 60_000;

topic_keys! {
    table TOPIC_KEYS;

    CLEANUP_POLICY("cleanup.policy"): List from LOG_CLEANUP_POLICY;
    MIN_CLEANABLE_DIRTY_RATIO("min.cleanable.dirty.ratio"): Double from LOG_CLEANER_MIN_CLEANABLE_RATIO;
    MIN_COMPACTION_LAG_MS("min.compaction.lag.ms"): Long from LOG_CLEANER_MIN_COMPACTION_LAG_MS;
    MAX_COMPACTION_LAG_MS("max.compaction.lag.ms"): Long from LOG_CLEANER_MAX_COMPACTION_LAG_MS;
    DELETE_RETENTION_MS("delete.retention.ms"): Long from LOG_CLEANER_DELETE_RETENTION_MS;
    /// The retention time. A segment is deleted when its newest record is older than this. -1 means no time limit.
    RETENTION_MS("retention.ms"):
        Long from LOG_RETENTION_MS or LOG_RETENTION_MINUTES * MINUTE_MS or LOG_RETENTION_HOURS * HOUR_MS = "604800000",
        AtLeast(-1);
    RETENTION_BYTES("retention.bytes"): Long from LOG_RETENTION_BYTES;
    FILE_DELETE_DELAY_MS("file.delete.delay.ms"): Long from LOG_SEGMENT_DELETE_DELAY_MS;
    SEGMENT_BYTES("segment.bytes"): Int from LOG_SEGMENT_BYTES, Between(1 << 20, i32::MAX as i64);
    /// The age of the active segment at which a new segment is rolled, measured by record timestamps.
    SEGMENT_MS("segment.ms"): Long from LOG_ROLL_MS or LOG_ROLL_HOURS * HOUR_MS = "604800000";
    /// The maximum jitter subtracted from segment.ms. It differs for each segment, so that segments are not all rolled
    /// at the same time.
    SEGMENT_JITTER_MS("segment.jitter.ms"): Long from LOG_ROLL_JITTER_MS or LOG_ROLL_JITTER_HOURS * HOUR_MS = "0";
    SEGMENT_INDEX_BYTES("segment.index.bytes"): Int from LOG_INDEX_SIZE_MAX_BYTES;
    INDEX_INTERVAL_BYTES("index.interval.bytes"): Int from LOG_INDEX_INTERVAL_BYTES;
    MAX_DECOMPRESSED_MESSAGE_BYTES("max.decompressed.message.bytes"): Int from MAX_DECOMPRESSED_MESSAGE_BYTES;
    /// The maximum size of a record batch, in bytes after compression.
    MAX_MESSAGE_BYTES("max.message.bytes"): Int from MESSAGE_MAX_BYTES;
    MESSAGE_TIMESTAMP_TYPE("message.timestamp.type"): String from LOG_MESSAGE_TIMESTAMP_TYPE;
    MESSAGE_TIMESTAMP_BEFORE_MAX_MS("message.timestamp.before.max.ms"): Long from LOG_MESSAGE_TIMESTAMP_BEFORE_MAX_MS;
    MESSAGE_TIMESTAMP_AFTER_MAX_MS("message.timestamp.after.max.ms"): Long from LOG_MESSAGE_TIMESTAMP_AFTER_MAX_MS;
    MIN_INSYNC_REPLICAS("min.insync.replicas"): Int from MIN_INSYNC_REPLICAS;
    COMPRESSION_TYPE("compression.type"): String from COMPRESSION_TYPE;
    COMPRESSION_GZIP_LEVEL("compression.gzip.level"): Int from COMPRESSION_GZIP_LEVEL;
    COMPRESSION_LZ4_LEVEL("compression.lz4.level"): Int from COMPRESSION_LZ4_LEVEL;
    COMPRESSION_ZSTD_LEVEL("compression.zstd.level"): Int from COMPRESSION_ZSTD_LEVEL;
    PREALLOCATE("preallocate"): Boolean from LOG_PREALLOCATE;
    UNCLEAN_LEADER_ELECTION_ENABLE("unclean.leader.election.enable"): Boolean from UNCLEAN_LEADER_ELECTION_ENABLE;
    /// The leader replicas whose replication to out-of-sync followers is throttled to
    /// leader.replication.throttled.rate: a list of partition:broker, or * for all.
    LEADER_REPLICATION_THROTTLED_REPLICAS("leader.replication.throttled.replicas"): List = "", Replicas;
    /// The follower replicas that are throttled to follower.replication.throttled.rate while they are out of sync: a
    /// list of partition:broker, or * for all.
    FOLLOWER_REPLICATION_THROTTLED_REPLICAS("follower.replication.throttled.replicas"): List = "", Replicas;
    /// Whether tiered storage is enabled for the topic. The brokers need coreline.remote.storage.url, and the topic
    /// must not be compacted.
    REMOTE_STORAGE_ENABLE("remote.storage.enable"): Boolean = "false";
    REMOTE_COPY_LAG_MS("remote.copy.lag.ms"): Long from LOG_REMOTE_COPY_LAG_MS;
    REMOTE_COPY_LAG_BYTES("remote.copy.lag.bytes"): Long from LOG_REMOTE_COPY_LAG_BYTES;
    /// Whether to stop uploading the records of a tiered topic. Those in the object store stay readable.
    REMOTE_LOG_COPY_DISABLE("remote.log.copy.disable"): Boolean = "false";
    /// Must be true to disable tiered storage for the topic, which deletes its records in the object store.
    REMOTE_LOG_DELETE_ON_DISABLE("remote.log.delete.on.disable"): Boolean = "false";
    LOCAL_RETENTION_MS("local.retention.ms"): Long from LOG_LOCAL_RETENTION_MS;
    LOCAL_RETENTION_BYTES("local.retention.bytes"): Long from LOG_LOCAL_RETENTION_BYTES;
    FLUSH_MESSAGES("flush.messages"): Long from LOG_FLUSH_INTERVAL_MESSAGES;
    FLUSH_MS("flush.ms"): Long from LOG_FLUSH_INTERVAL_MS = LONG_MAX;
    /// Whether share groups may use the topic as their dead-letter topic.
    ERRORS_DEADLETTERQUEUE_GROUP_ENABLE("errors.deadletterqueue.group.enable"): Boolean = "false";
    DURABILITY("coreline.durability"): String from DURABILITY;
    /// The maximum number of cores that the topic's partitions use on each broker. With fewer cores, a request for many
    /// partitions needs fewer fsyncs. When it changes, partitions move between cores, one at a time. 0 means no limit.
    MAX_CORES("coreline.max.cores"): Int = "0", AtLeast(0);
    MIN_INSYNC_RACKS("min.insync.racks"): Int from MIN_INSYNC_RACKS;
    LEADER_RACKS("coreline.leader.racks"): List from LEADER_RACKS;
    STALL_KEEP_RACKS("coreline.stall.keep.racks"): Boolean from STALL_KEEP_RACKS;
    /// Whether to refuse deleting the topic, deleting its records with DeleteRecords, and any change of a setting or a
    /// dynamic default that would delete its records sooner. Its current retention and compaction still apply.
    DELETION_PROTECTION("coreline.deletion.protection"): Boolean = "false";
    TOPIC_TRASH_MS("coreline.topic.trash.ms"): Long from TOPIC_TRASH_MS;
    KEY_SCHEMA_VALIDATION("coreline.key.schema.validation"): Boolean from KEY_SCHEMA_VALIDATION;
    VALUE_SCHEMA_VALIDATION("coreline.value.schema.validation"): Boolean from VALUE_SCHEMA_VALIDATION;
    /// Set by coreline restore --topic until the topic is complete. While it is not empty, clients can neither read nor
    /// write the topic, and nothing expires.
    RESTORING_FROM("coreline.restoring.from"): String = "";
}
