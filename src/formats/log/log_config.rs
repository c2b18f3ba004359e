//! The settings of a topic that its log obeys, with Kafka's names and defaults.

use super::batch::Compression;

/// The guarantee of an acknowledgement (`coreline.durability`).
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Durability {
    /// The batch was synced to the device: it survives a power loss.
    #[default]
    Durable,
    /// The batch was written to the device: it survives the end of the process.
    Written,
}

/// `message.timestamp.type`.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum TimestampType {
    /// Records keep the producer's timestamps.
    #[default]
    CreateTime,
    /// The broker sets its own time on each batch.
    LogAppendTime,
}

/// How batches are stored if `compression.type` is not `producer`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Encoding {
    /// The codec. A batch that already uses this codec is stored unchanged, whatever its level.
    pub codec: Compression,
    /// The codec's level; `None` for its default.
    pub level: Option<i32>,
}

/// A fraction, usually from 0 to 1. Stored as bits, so that settings can be compared with `Eq`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Ratio(u64);

impl Ratio {
    /// Makes a ratio from a number.
    pub const fn new(value: f64) -> Self {
        Self(value.to_bits())
    }

    /// Returns the number.
    pub const fn get(self) -> f64 {
        f64::from_bits(self.0)
    }
}

/// The settings of a tiered topic. `retention.ms` and `retention.bytes` apply to its whole log.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Tiering {
    /// `local.retention.ms`, with -2 resolved; negative: no limit.
    pub local_retention_ms: i64,
    /// `local.retention.bytes`, with -2 resolved; negative: no limit.
    pub local_retention_bytes: i64,
    /// False with `remote.log.copy.disable`.
    pub copies: bool,
    /// `remote.copy.lag.ms`, with -1 resolved; negative: the age of a segment does not matter.
    pub copy_lag_ms: i64,
    /// `remote.copy.lag.bytes`, with -1 resolved; negative: the size of later segments does not matter.
    pub copy_lag_bytes: i64,
    /// How often tiered storage was disabled for the topic. What an earlier generation has uploaded is deleted.
    pub generation: u32,
}

/// The settings of one topic.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LogConfig {
    /// `segment.bytes`.
    pub segment_bytes: u64,
    /// `segment.ms`.
    pub segment_ms: i64,
    /// `segment.jitter.ms`: a segment rolls up to this much earlier than `segment_ms`.
    pub segment_jitter_ms: i64,
    /// `segment.index.bytes`: a segment rolls when its offset index has this size.
    pub segment_index_bytes: u64,
    /// `index.interval.bytes`: log bytes between two index entries.
    pub index_interval_bytes: u64,
    /// `max.message.bytes`: the largest batch.
    pub max_message_bytes: usize,
    /// `max.decompressed.message.bytes`: the largest record that a producer may send in a compressed batch.
    pub max_decompressed_message_bytes: usize,
    /// `message.timestamp.type`.
    pub message_timestamp_type: TimestampType,
    /// `message.timestamp.before.max.ms`.
    pub message_timestamp_before_max_ms: i64,
    /// `message.timestamp.after.max.ms`.
    pub message_timestamp_after_max_ms: i64,
    /// `cleanup.policy` contains `delete`: old segments are deleted by age and size.
    pub deletes: bool,
    /// `retention.ms`; negative: no limit.
    pub retention_ms: i64,
    /// `retention.bytes` for each partition; negative: no limit.
    pub retention_bytes: i64,
    /// `file.delete.delay.ms`: time between renaming a deleted segment's files and removing them.
    pub file_delete_delay_ms: i64,
    /// Present with `remote.storage.enable`.
    pub tiering: Option<Tiering>,
    /// `cleanup.policy` contains `compact`: each record needs a key.
    pub compacted: bool,
    /// `min.cleanable.dirty.ratio`: the share of uncompacted bytes from which a cleaning is worthwhile.
    pub min_cleanable_dirty_ratio: Ratio,
    /// `min.compaction.lag.ms`: a record is not compacted before this time.
    pub min_compaction_lag_ms: i64,
    /// `max.compaction.lag.ms`: a record is compacted after this time, whatever the dirty ratio.
    pub max_compaction_lag_ms: i64,
    /// `delete.retention.ms`: a tombstone stays for this time after its first cleaning.
    pub delete_retention_ms: i64,
    /// `compression.type` and the matching level; `None` for `producer`: batches are stored unchanged.
    pub compression: Option<Encoding>,
    /// `coreline.key.schema.validation`: each key begins with the id of a schema that is registered for the topic.
    pub validate_key_schemas: bool,
    /// `coreline.value.schema.validation`: the same for each value.
    pub validate_value_schemas: bool,
    /// `preallocate`: reserve a segment's disk space when it is created.
    pub preallocate: bool,
    /// `coreline.durability`.
    pub durability: Durability,
    /// `flush.messages`: sync after this many records. Applies to [`Durability::Written`].
    pub flush_messages: i64,
    /// `flush.ms`: sync after this time. Applies to [`Durability::Written`].
    pub flush_ms: i64,
    /// True if the log takes only the batches of a mirror. This follows from the metadata, and is not a setting.
    pub is_mirrored: bool,
    /// When the topic last went into the trash, if it ever has. This follows from the metadata, too.
    pub trashed_ms: Option<i64>,
    /// The topic's name, if its directories have another one. This follows from the metadata, too.
    pub topic_name: Option<std::sync::Arc<str>>,
}

impl LogConfig {
    /// Returns true if keys or values must begin with the id of a registered schema.
    pub const fn validates_schemas(&self) -> bool {
        self.validate_key_schemas || self.validate_value_schemas
    }
}

/// The default of `max.decompressed.message.bytes`, which stands for no limit.
const MAX_DECOMPRESSED_DEFAULT: usize = 2_147_483_639;

impl Default for LogConfig {
    fn default() -> Self {
        Self {
            segment_bytes: 1 << 30,
            segment_ms: 7 * 24 * 3_600_000,
            segment_jitter_ms: 0,
            segment_index_bytes: 10 << 20,
            index_interval_bytes: 4096,
            max_message_bytes: 1_048_588,
            max_decompressed_message_bytes: MAX_DECOMPRESSED_DEFAULT,
            message_timestamp_type: TimestampType::CreateTime,
            message_timestamp_before_max_ms: i64::MAX,
            message_timestamp_after_max_ms: 3_600_000,
            deletes: true,
            retention_ms: 7 * 24 * 3_600_000,
            retention_bytes: -1,
            file_delete_delay_ms: 60_000,
            tiering: None,
            compacted: false,
            min_cleanable_dirty_ratio: Ratio::new(0.5),
            min_compaction_lag_ms: 0,
            max_compaction_lag_ms: i64::MAX,
            delete_retention_ms: 86_400_000,
            compression: None,
            validate_key_schemas: false,
            validate_value_schemas: false,
            preallocate: false,
            durability: Durability::Durable,
            flush_messages: i64::MAX,
            flush_ms: i64::MAX,
            is_mirrored: false,
            trashed_ms: None,
            topic_name: None,
        }
    }
}
