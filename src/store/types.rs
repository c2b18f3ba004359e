//! Types in the interface of a [`LogStore`](super::LogStore): options, requests, results, errors.

use crate::shared::checkpoint_numbers::CheckpointNumbers;
use crate::shared::late_deletions::LateDeletions;
use crate::shared::shared_cleaner::SharedCleaner;
use crate::shared::shared_disk::SharedDisk;
use crate::shared::startup_reads::StartupReads;
use bytes::Bytes;
use coreline_formats::cold::Gather;
use coreline_formats::error_code::ErrorCode;
use coreline_formats::ids::{LeaderEpoch, Offset, PartitionId, ProducerEpoch, ProducerId, TopicId};
pub use coreline_formats::log::append_validation::RecordError;
use coreline_formats::log::log_config::LogConfig;
use coreline_formats::log::schema_ids::KnownSchemas;
pub use coreline_formats::log::transaction_verification::{TxnProducer, VerificationGuard};
use coreline_io::Monotonic;
use coreline_jobs::Jobs;
use coreline_shards::Blocking;
use std::any::Any;
use std::collections::BTreeMap;
use std::fmt;
use std::path::PathBuf;
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

/// Why the process must stop: durability is in doubt. `node/exit_codes.rs` has the exit codes.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum FatalReason {
    /// A write to the journal failed for another reason than a full disk.
    JournalWrite,
    /// A sync of the journal failed: writes before it may be lost.
    JournalSync,
    /// A write to a segment or index failed for another reason than a full disk.
    SegmentWrite,
    /// A sync of a segment failed.
    SegmentSync,
    /// A directory or small file that recovery relies on could not be written, renamed or made durable.
    Directory,
}

/// Called once when durability is in doubt. In the server, it ends the process, or takes one of several disks offline.
pub type FatalHook = Rc<dyn Fn(FatalReason, String)>;

/// Returns the number of bytes by which the memory for flushed batches may grow; negative if memory is short, because
/// other programs need it. Called on a helper thread.
pub type SpareMemory = Arc<dyn Fn() -> i64 + Send + Sync>;

/// Settings of one shard's store.
#[derive(Clone)]
pub struct StoreOptions {
    /// The node's data directory.
    pub data_dir: PathBuf,
    /// The shard that owns this store. Its number is part of the name of the journal's directory.
    pub shard: u16,
    /// Whether this store removes what deletions have left in the data directory. One store of each directory does.
    pub tidies_directory: bool,
    /// Files in the journal's ring, at least 2.
    pub journal_files: usize,
    /// Size of a journal file, rounded down to whole blocks. Files are smaller if `recovery_max` requires it.
    pub journal_file_bytes: u64,
    /// Size of one write of zeros. They fill a journal file at its first use, ahead of the writer. A group commit may have to
    /// wait for one. Whole blocks.
    pub journal_fill_bytes: u64,
    /// Target for the duration of a restart after a crash (`coreline.recovery.max.ms`). If it would take longer,
    /// records move from the journal to segments early, even if the journal has space.
    pub recovery_max: Duration,
    /// The longest time that a group commit waits for more appends (`coreline.commit.pause.max.us`).
    pub commit_pause_max: Duration,
    /// Disk space reserved for deletions on a full disk, in bytes; 0 for none.
    pub reserve_bytes: u64,
    /// Maximum number of record bytes in a group commit. The last partition in the group may exceed it.
    pub group_bytes_max: usize,
    /// A partition with this many waiting bytes is written directly to its segment, without the journal. Half as many
    /// may be enough if nothing else waits.
    pub direct_bytes_min: usize,
    /// An upper limit on the disk's [window](SharedDisk::window). For simulations, whose writes are small.
    pub window_bytes_max: usize,
    /// Number of unflushed bytes at which a partition is flushed to its segment. Each partition has its own limit
    /// between half and one and a half times this.
    pub flush_bytes: usize,
    /// Maximum number of bytes that flushes write between two group commits if nobody waits for them. More if the group
    /// commits are large.
    pub flush_pace_bytes: usize,
    /// A flush of at least this many partitions uses one sync of the file system. Smaller ones sync each partition,
    /// because a sync of the file system also waits for the data of other processes. At least 1.
    pub shared_sync_partitions: usize,
    /// Maximum number of acknowledged bytes that are not in segments yet. Above it, appends wait.
    pub unflushed_bytes_max: usize,
    /// Maximum size of flushed batches that stay in memory for readers near the end of the log.
    pub cache_bytes_max: usize,
    /// Maximum size of those batches together with what was read from segments, if it is more than `cache_bytes_max`.
    pub cache_bytes_grown: usize,
    /// Has no effect: the threads that read from segments take their own page faults.
    pub maps_memory_ahead: bool,
    /// If set, a cache above 64 MiB grows and shrinks with the free memory.
    pub spare_memory: Option<SpareMemory>,
    /// Maximum number of open segment and index files.
    pub open_files_max: usize,
    /// Missing indexes of segments up to this size are rebuilt while the partition is loaded. Those of larger segments
    /// are rebuilt in the background, while the partition can be read.
    pub rebuild_at_once_bytes_max: u64,
    /// Milliseconds after which an idle producer's state is forgotten (`producer.id.expiration.ms`).
    pub producer_id_expiration_ms: i64,
    /// How this shard compacts.
    pub cleaner: CleanerOptions,
    /// Interval of checks for segments to delete (`log.retention.check.interval.ms`).
    pub retention_check_interval: Duration,
    /// If the shard has more partitions than this, each of these checks also packs idle logs, which saves memory.
    pub pack_above_partitions: usize,
    /// If set, markers of transaction version 2 are written a second time after this period, as may happen in a
    /// cluster. For simulations.
    pub markers_again: Option<Duration>,
    /// The registered schemas, for topics that accept no others.
    pub schemas: KnownSchemas,
    /// The deletions that wait for space in a journal. All shards of a node have the same.
    pub late_deletions: LateDeletions,
    /// The numbers of the checkpoints of high watermarks. All shards of a node have the same.
    pub checkpoint_numbers: CheckpointNumbers,
    /// The memory and the rate for compaction. All stores of a node have the same.
    pub shared_cleaner: SharedCleaner,
    /// The checkpoint files that have been read at startup. All stores of a node have the same.
    pub startup_reads: StartupReads,
    /// The state of the disk. All shards of a node have the same.
    pub disk: SharedDisk,
    /// Where compaction and retention report that they are stuck.
    pub jobs: Jobs,
    /// Helper threads for work that would block the shard's thread too long, such as recompressing batches.
    pub helpers: Blocking,
    /// Returns freed memory to the operating system. Called on a helper thread when many batches have left a cache that
    /// may exceed 64 MiB.
    pub give_back_memory: Option<fn()>,
    /// Called when durability is in doubt.
    pub fatal: FatalHook,
}

/// How a shard compacts its partitions. It compacts one at a time, in the background.
#[derive(Clone, Debug, PartialEq)]
pub struct CleanerOptions {
    /// `log.cleaner.backoff.ms`: pause between two rounds of the cleaner.
    pub backoff: Duration,
    /// `log.cleaner.dedupe.buffer.size`: maximum size of a key map in bytes.
    pub dedupe_buffer_bytes: usize,
    /// The key maps of all stores with the same [`SharedCleaner`] together take at most this many buffers.
    pub dedupe_buffers: usize,
    /// Half of `log.cleaner.io.buffer.size`: bytes in one read or write. A larger batch is still read whole.
    pub io_buffer_bytes: usize,
    /// `log.cleaner.io.buffer.load.factor`: how full the key map may get, from 0 to 1.
    pub load_factor: f64,
    /// `log.cleaner.io.max.bytes.per.second`, for all stores with the same [`SharedCleaner`] together.
    pub bytes_per_second: f64,
}

impl Default for CleanerOptions {
    fn default() -> Self {
        Self {
            backoff: Duration::from_secs(15),
            dedupe_buffer_bytes: 128 << 20,
            dedupe_buffers: 1,
            io_buffer_bytes: 512 << 10,
            load_factor: 0.9,
            bytes_per_second: f64::MAX,
        }
    }
}

impl StoreOptions {
    /// The defaults for a shard: a journal of 4 × 64 MiB, up to 128 MiB of unflushed and 64 MiB of cached bytes.
    pub fn new(data_dir: impl Into<PathBuf>, shard: u16, fatal: FatalHook) -> Self {
        Self {
            data_dir: data_dir.into(),
            shard,
            tidies_directory: shard == 0,
            journal_files: 4,
            journal_file_bytes: 64 << 20,
            journal_fill_bytes: 256 << 10,
            recovery_max: Duration::from_secs(1),
            commit_pause_max: Duration::ZERO,
            reserve_bytes: 0,
            group_bytes_max: 1 << 20,
            direct_bytes_min: 128 << 10,
            window_bytes_max: usize::MAX,
            flush_bytes: 512 << 10,
            flush_pace_bytes: 512 << 10,
            shared_sync_partitions: 16,
            unflushed_bytes_max: 128 << 20,
            cache_bytes_max: 64 << 20,
            cache_bytes_grown: 64 << 20,
            maps_memory_ahead: false,
            spare_memory: None,
            open_files_max: 4096,
            rebuild_at_once_bytes_max: 16 << 20,
            producer_id_expiration_ms: 86_400_000,
            cleaner: CleanerOptions::default(),
            retention_check_interval: Duration::from_secs(300),
            pack_above_partitions: if cfg!(test) { 0 } else { 20_000 },
            markers_again: None,
            schemas: KnownSchemas::default(),
            late_deletions: LateDeletions::default(),
            checkpoint_numbers: CheckpointNumbers::default(),
            shared_cleaner: SharedCleaner::default(),
            startup_reads: StartupReads::default(),
            disk: SharedDisk::default(),
            jobs: Jobs::default(),
            helpers: Blocking::inline(),
            give_back_memory: None,
            fatal,
        }
    }
}

impl StoreOptions {
    /// Returns an upper bound for the size of a frame, in bytes.
    pub(crate) fn frame_bytes_max(&self) -> u64 {
        (self.group_bytes_max + self.direct_bytes_min) as u64 * 2 + 4 * coreline_io::BLOCK as u64
    }

    /// Asserts relations between options that the store relies on.
    pub(crate) fn check(&self) {
        let block = coreline_io::BLOCK as u64;
        assert!(self.journal_files >= 2, "the journal needs two files: one to write, one to recycle");
        assert!(self.journal_file_bytes.is_multiple_of(block), "journal files are whole blocks");
        assert!(
            self.journal_fill_bytes >= block && self.journal_fill_bytes.is_multiple_of(block),
            "zeros go in whole blocks"
        );
        assert!(self.shared_sync_partitions >= 1, "a sync is of something");
        let frame = self.frame_bytes_max();
        assert!(frame <= self.journal_file_bytes, "a journal file must hold the largest group: {frame} bytes");
        assert!(frame <= coreline_formats::log::journal::FRAME_BYTES_MAX as u64, "a frame must hold the largest group");
    }
}

impl fmt::Debug for StoreOptions {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("StoreOptions")
            .field("data_dir", &self.data_dir)
            .field("shard", &self.shard)
            .finish_non_exhaustive()
    }
}

/// A partition that this shard owns.
#[derive(Clone, Debug)]
pub struct PartitionSpec {
    /// The partition's id.
    pub id: PartitionId,
    /// How the name of its directory begins. It is usually the topic's name, and never changes.
    pub topic: Arc<str>,
    /// The epoch of the current leadership. It is written into each batch.
    pub leader_epoch: LeaderEpoch,
    /// The topic's settings.
    pub config: Arc<LogConfig>,
    /// The part that this log has among the replicas of the partition.
    pub role: Role,
    /// True if all replicas of the partition are in sync. Only then does compaction remove tombstones and markers.
    pub all_in_sync: bool,
}

impl PartitionSpec {
    /// Returns the name that clients use for the topic.
    pub fn topic_name(&self) -> &Arc<str> {
        self.config.topic_name.as_ref().unwrap_or(&self.topic)
    }
}

/// The part that a log has among the replicas of its partition.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Role {
    /// There is no other replica: what this log commits is committed.
    #[default]
    Alone,
    /// It takes appends. Its followers decide how far the high watermark is.
    Leader,
    /// It takes only what the leader sends, and learns the high watermark from it.
    Follower,
}

/// When an append is answered.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Acks {
    /// `acks=0` and `acks=1`, and `all` while there is one replica: when the batch is committed, that is, written to
    /// the journal or a segment, and synced if the topic requires it.
    Local,
    /// `acks=all`: when the high watermark has passed the batch, that is, when all in-sync replicas have committed it.
    All,
}

/// When to answer an append, and the time when it was received.
#[derive(Clone, Copy, Debug)]
pub struct AppendOrigin {
    /// When to answer.
    pub acks: Acks,
    /// The wall clock in milliseconds. Used for the log append time, limits of timestamps, and the expiry of producers.
    pub now_ms: i64,
}

/// A guard that the caller passes with an append. The store drops it once the batch is committed on this broker, or
/// refused. Until then the batch counts as memory of its request, and afterwards as memory of the log.
pub type UntilCommitted = Rc<dyn Any>;

/// Permissions of an append: to begin a transaction, and to omit sequence numbers.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct TxnAppend {
    /// Required for the first batch of a transaction: the guard from [`TxnState::Unverified`], once the coordinator has
    /// confirmed that the partition belongs to the transaction.
    pub guard: Option<VerificationGuard>,
    /// The batch comes from a coordinator of this node. Such batches need no sequence numbers.
    pub by_coordinator: bool,
}

/// Batches of another cluster, with the leader epoch of this one.
#[derive(Debug)]
pub struct MirroredBatches {
    /// The log end that they continue.
    pub after: Offset,
    /// Whole batches with valid checksums and ascending offsets, from `after` on. There may be gaps.
    pub batches: Vec<coreline_formats::log::synthetic_batches::Batch>,
}

/// What a partition knows of a producer's transaction.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum TxnState {
    /// The transaction is open in this partition: its batches may be appended.
    Ongoing,
    /// No transaction is open. Before the first batch is appended, the coordinator must be asked.
    Unverified(VerificationGuard),
}

/// The end of a transaction in one partition.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct TxnMarker {
    /// The partition that gets the marker.
    pub partition: PartitionId,
    /// The producer of the transaction.
    pub producer_id: ProducerId,
    /// The producer epoch in the marker. With transaction version 2, this is the epoch of the next transaction.
    pub producer_epoch: ProducerEpoch,
    /// The coordinator's epoch. Markers with an older epoch than the last one are refused.
    pub coordinator_epoch: i32,
    /// True if the transaction is committed, false if it is aborted.
    pub commit: bool,
    /// Transaction version 2: the producer's epoch grows with each transaction.
    pub v2: bool,
}

/// Called whenever the high watermark of a partition moves, or the log start of a leader. The last stable offset may
/// have moved, too. Must not block.
pub type HighWatermarkHook = Rc<dyn Fn(PartitionId, EndOffsets)>;

/// Called whenever the committed end of a log with the role [`Role::Leader`] moves. Must not block.
pub type CommitHook = Rc<dyn Fn(PartitionId, Offset)>;

/// Returns true if another broker may lead a partition in the place of this one. Must not block.
pub type DoubtHook = Rc<dyn Fn(PartitionId) -> bool>;

/// Returns true while the leadership of a partition is being handed over. Must not block, or call the store.
pub type HandOverHook = Rc<dyn Fn(PartitionId) -> bool>;

/// Batches that a follower has fetched from its leader.
#[derive(Clone, Debug)]
pub struct FetchedBatches {
    /// The leader epoch in which they were sent.
    pub leader_epoch: LeaderEpoch,
    /// Whole batches.
    pub records: Bytes,
    /// If true, large batches are not copied, and keep the whole buffer of `records` in memory.
    pub is_kept: bool,
    /// What to do if they begin after the log end.
    pub gap: LeadingGap,
    /// The leader's high watermark. Batches below it are not new, and do not renew their producers.
    pub high_watermark: Offset,
}

/// What a follower does with fetched batches that begin after the end of its log.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum LeadingGap {
    /// It accepts them. The leader has read from the log end, so compaction has removed the offsets in between.
    Accept,
    /// It refuses them. They were streamed, and may follow batches that this log has lost.
    Refuse,
}

/// What has happened to the uncommitted batches that a leader offers to its followers.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Offer {
    /// Followers can fetch more.
    Extended {
        /// The new batches are those of a [light client](crate::PartitionLog::favour).
        is_light: bool,
    },
    /// An append was rejected, because offered batches were removed in this leader epoch. The log needs a new epoch.
    Retracted(LeaderEpoch),
}

/// Called for each [`Offer`]. Must not block, and must not append.
pub type OfferHook = Rc<dyn Fn(PartitionId, Offer)>;

/// Called when a marker is committed; must not block, and must not append.
pub type MarkerHook = Rc<dyn Fn(&TxnMarker)>;

/// The result of a successful append.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Appended {
    /// The offset of the first record. For a duplicate, the offset of the original batch.
    pub base_offset: Offset,
    /// The log append time, or -1 if the records keep the producer's timestamps. For a duplicate, as in Kafka, the
    /// largest timestamp of the original batch, whether the broker or the producer set it.
    pub log_append_time_ms: i64,
    /// The log start offset.
    pub log_start_offset: Offset,
}

/// When an append passed the stages of its commit. Those that it did not wait for are zero.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct CommitTimes {
    /// When the append entered the log. Zero if it did so at once; otherwise it waited for its partition to be loaded
    /// or for a helper thread.
    pub entered: Monotonic,
    /// When the write that contains the batch began.
    pub began: Monotonic,
    /// When this write was done, including the sync if the topic requires one.
    pub done: Monotonic,
    /// When the other in-sync replicas had committed the batch, too. Zero if the append did not wait for them.
    pub replicated: Monotonic,
    /// Number of the group commit; `None` for a write directly to the segment.
    pub group: Option<u64>,
    /// Number of partitions in the write.
    pub partitions: u32,
    /// Number of bytes in the write.
    pub bytes: u64,
}

/// A refused append. Nothing of it is in the log, except that records may be there after `NOT_LEADER_OR_FOLLOWER`: they
/// waited for other replicas when another broker began to lead.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{code}: {message}")]
pub struct AppendError {
    /// Kafka's code.
    pub code: ErrorCode,
    /// What was expected and what was received.
    pub message: String,
    /// The faulty records, if the fault is in single records.
    pub record_errors: Vec<RecordError>,
}

impl AppendError {
    pub(crate) fn stopped() -> Self {
        Self::new(ErrorCode::KafkaStorageError, "the store has stopped")
    }

    pub(crate) fn stopping() -> Self {
        Self::new(ErrorCode::KafkaStorageError, "the store is stopping")
    }

    /// Creates an error with a message for the client.
    pub fn new(code: ErrorCode, message: impl Into<String>) -> Self {
        Self { code, message: message.into(), record_errors: Vec::new() }
    }
}

/// `isolation.level` of a consumer.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Isolation {
    /// Up to the high watermark.
    #[default]
    ReadUncommitted,
    /// Up to the last stable offset.
    ReadCommitted,
    /// Up to the end of what the leader has committed on its own disk, or [offers](Offer): for its followers.
    Replica,
}

/// A read from one partition.
#[derive(Clone, Copy, Debug)]
pub struct ReadRequest {
    /// The first offset to read.
    pub offset: Offset,
    /// Maximum number of bytes to return.
    pub max_bytes: usize,
    /// Return at least one batch, even if it is larger than `max_bytes`.
    pub at_least_one: bool,
    /// Whether to read up to the high watermark or the last stable offset.
    pub isolation: Isolation,
    /// The leader epoch that the reader knows. The read fails if it is not the current one.
    pub current_leader_epoch: Option<LeaderEpoch>,
}

/// An aborted transaction in the range that was read.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct AbortedTransaction {
    /// The transaction's producer.
    pub producer_id: ProducerId,
    /// The first offset of the transaction.
    pub first_offset: Offset,
}

/// The result of a read: whole, consecutive batches. The first batch holds the requested offset or, if compaction
/// removed that record, the next one.
#[derive(Clone, Debug, Default)]
pub struct ReadResult {
    /// The high watermark: records below it are committed.
    pub high_watermark: Offset,
    /// The last stable offset: no record below it belongs to an open transaction.
    pub last_stable_offset: Offset,
    /// Set while a new leader does not know how far its predecessor was. The two offsets above may then be too low.
    pub end_bounds: Option<EndBounds>,
    /// The log start offset.
    pub log_start_offset: Offset,
    /// If the log leads: from this offset on, all in-sync followers have the records, too.
    pub followers_begin: Offset,
    /// The bytes of the batches, in pieces. A piece may hold several batches, and a batch may span several pieces.
    /// Pieces may be sent to another core.
    pub records: Vec<Bytes>,
    /// The offset after the last batch in `records`. Meaningless if there is none.
    pub end: Offset,
    /// The aborted transactions in this range. Only filled for [`Isolation::ReadCommitted`].
    pub aborted: Vec<AbortedTransaction>,
    /// Bytes that this reader may read from the segment: those in `records`, and at least the next batch if there is
    /// one that did not fit. They count towards `fetch.min.bytes`.
    pub available: usize,
    /// More readable records follow in a later segment, or there was no space for any. The reader is behind, so the
    /// response must not wait for new records.
    pub behind: bool,
}

/// The highest ends that an earlier leader can have shown to consumers.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct EndBounds {
    /// The start of the leader epoch.
    pub high_watermark: Offset,
    /// The same, or the start of an earlier transaction that has no marker in the log.
    pub last_stable: Offset,
}

/// A failed read or query.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{code}: {message}")]
pub struct ReadError {
    /// Kafka's code.
    pub code: ErrorCode,
    /// What was expected and what was received.
    pub message: String,
    /// The partition's offsets, if known. Fetch responses contain them also with an error.
    pub offsets: Option<EndOffsets>,
}

impl ReadError {
    /// Creates an error with a message for the client.
    pub fn new(code: ErrorCode, message: impl Into<String>) -> Self {
        Self { code, message: message.into(), offsets: None }
    }
}

impl From<AppendError> for ReadError {
    fn from(error: AppendError) -> Self {
        Self::new(error.code, error.message)
    }
}

impl From<ReadError> for AppendError {
    fn from(error: ReadError) -> Self {
        Self::new(error.code, error.message)
    }
}

/// The offsets that describe a partition: `log_start ≤ last_stable ≤ high_watermark ≤ committed ≤ log_end`.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct EndOffsets {
    /// The log start offset: the first one that can be read.
    pub log_start: Offset,
    /// The last stable offset: no record below it belongs to an open transaction.
    pub last_stable: Offset,
    /// The high watermark: records below it are committed on all in-sync replicas.
    pub high_watermark: Offset,
    /// Records below this offset are committed on this replica.
    pub committed: Offset,
    /// The log end offset: the next record gets it.
    pub log_end: Offset,
}

/// A query of ListOffsets.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum OffsetQuery {
    /// The log start offset (-2).
    Earliest,
    /// The start of the local part of the log (-4).
    EarliestLocal,
    /// The last offset in the object store (-5). The store itself finds none.
    LatestTiered,
    /// The first offset that is not in the object store yet (-6). The store itself finds none.
    EarliestPendingUpload,
    /// The end offset for a consumer with this isolation level (-1).
    Latest(Isolation),
    /// The record with the largest timestamp (-3).
    MaxTimestamp,
    /// The first record with this timestamp (in milliseconds) or a later one.
    Timestamp(i64),
}

/// The result of an [`OffsetQuery`]. If no record qualifies, there is none.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct OffsetFound {
    /// The offset.
    pub offset: Offset,
    /// The record's timestamp, or -1.
    pub timestamp: i64,
    /// The leader epoch that belongs to the offset, or -1.
    pub leader_epoch: LeaderEpoch,
}

/// The result of OffsetForLeaderEpoch. Both fields are -1 if the epoch is unknown.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct EpochEnd {
    /// The largest known epoch that is not larger than the requested one.
    pub leader_epoch: LeaderEpoch,
    /// The first offset after this epoch.
    pub end_offset: Offset,
}

/// An active idempotent producer of a partition.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ProducerInfo {
    /// The producer's id.
    pub producer_id: ProducerId,
    /// The producer's epoch.
    pub producer_epoch: ProducerEpoch,
    /// The sequence number of the last record, or -1.
    pub last_sequence: i32,
    /// The timestamp of the last batch in milliseconds.
    pub last_timestamp: i64,
    /// The coordinator epoch of the last transaction marker, or -1.
    pub coordinator_epoch: i32,
    /// The first offset of the open transaction, or -1.
    pub current_txn_start_offset: Offset,
}

/// The progress of a partition's compaction.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct CompactionState {
    /// A requested compaction has not finished yet.
    pub pending: bool,
    /// The log start offset.
    pub log_start: Offset,
    /// The log is compacted up to this offset.
    pub compacted_end: Offset,
    /// The high watermark.
    pub high_watermark: Offset,
    /// Why the partition cannot be compacted, if so.
    pub failure: Option<String>,
}

/// Why an operation on the store or on the files of a partition failed.
#[derive(Debug, thiserror::Error)]
pub enum StoreError {
    /// An I/O error.
    #[error("{context}: {source}")]
    Io {
        /// What the store was doing.
        context: String,
        /// The operation, the path and the system's message.
        #[source]
        source: coreline_io::IoError,
    },
    /// The files do not hold what the broker wrote: they are corrupt or missing.
    #[error("{0}")]
    Corrupt(String),
    /// The change was refused: it could not be journaled, or the partition is moving to another shard.
    #[error("{0}")]
    Refused(ErrorCode),
    /// A replica cannot move to another shard now, for this reason.
    #[error("the replica cannot be moved now, because {0}")]
    Unsettled(&'static str),
    /// The store has stopped.
    #[error("the store has stopped")]
    Stopped,
}

impl StoreError {
    pub(crate) fn io(context: impl Into<String>) -> impl FnOnce(coreline_io::IoError) -> Self {
        let context = context.into();
        move |source| Self::Io { context, source }
    }

    /// Returns true if files are corrupt or missing, or if the device cannot read them.
    pub(crate) fn is_damage(&self) -> bool {
        match self {
            Self::Corrupt(_) => true,
            Self::Io { source, .. } => source.kind == coreline_io::IoErrorKind::Device,
            Self::Refused(_) | Self::Unsettled(_) | Self::Stopped => false,
        }
    }

    /// Returns true if the disk is full. Then durability is not in doubt, and the operation can be tried again.
    pub fn is_full(&self) -> bool {
        matches!(self, Self::Io { source, .. } if source.kind == coreline_io::IoErrorKind::StorageFull)
    }
}

/// Counters of one store, for metrics. They count from the start, except for those with "currently".
#[derive(Clone, Copy, Debug, Default)]
pub struct StoreStats {
    /// Batches appended.
    pub batches: u64,
    /// Record bytes appended.
    pub bytes: u64,
    /// Record bytes in small batches, which are copied into memory of their partition.
    pub copied_bytes: u64,
    /// Group commits.
    pub groups: u64,
    /// Bytes written to the journal, padding included.
    pub journal_bytes: u64,
    /// Writes directly to a segment, without the journal.
    pub direct_writes: u64,
    /// Bytes written to segments, padding included.
    pub segment_bytes: u64,
    /// Bytes of segments that were searched or returned by reads.
    pub cold_bytes: u64,
    /// Bytes read from the device for such reads, also ahead of them.
    pub device_read_bytes: u64,
    /// Bytes that such reads took from the reads of others, finished or in progress.
    pub shared_read_bytes: u64,
    /// Bytes of batches whose checksum such reads have computed.
    pub verified_bytes: u64,
    /// Acknowledged bytes that are currently not synced to the device.
    pub not_durable_bytes: u64,
    /// Acknowledged bytes that are currently in the journal but not in segments.
    pub unflushed_bytes: u64,
    /// Flushed bytes that are currently kept in memory.
    pub cache_bytes: u64,
    /// Segment and index files that are currently open.
    pub open_files: u64,
    /// Segments removed because they were before the log start offset.
    pub retention_segments: u64,
    /// Bytes in these segments.
    pub retention_bytes: u64,
    /// Records that followers copied aside and removed after unclean elections.
    pub set_aside_records: u64,
    /// Completed compactions of a partition.
    pub compactions: u64,
    /// Records removed by compactions.
    pub compacted_records: u64,
    /// Bytes read by compactions.
    pub compaction_read_bytes: u64,
    /// Bytes written by compactions, padding included.
    pub compaction_written_bytes: u64,
    /// Partitions that currently cannot be compacted. The broker's log names them.
    pub uncleanable_partitions: u64,
}

impl StoreStats {
    /// Returns the counters of two stores together.
    #[must_use]
    pub const fn plus(self, other: Self) -> Self {
        Self {
            batches: self.batches + other.batches,
            bytes: self.bytes + other.bytes,
            copied_bytes: self.copied_bytes + other.copied_bytes,
            groups: self.groups + other.groups,
            journal_bytes: self.journal_bytes + other.journal_bytes,
            direct_writes: self.direct_writes + other.direct_writes,
            segment_bytes: self.segment_bytes + other.segment_bytes,
            cold_bytes: self.cold_bytes + other.cold_bytes,
            device_read_bytes: self.device_read_bytes + other.device_read_bytes,
            shared_read_bytes: self.shared_read_bytes + other.shared_read_bytes,
            verified_bytes: self.verified_bytes + other.verified_bytes,
            not_durable_bytes: self.not_durable_bytes + other.not_durable_bytes,
            unflushed_bytes: self.unflushed_bytes + other.unflushed_bytes,
            cache_bytes: self.cache_bytes + other.cache_bytes,
            open_files: self.open_files + other.open_files,
            retention_segments: self.retention_segments + other.retention_segments,
            retention_bytes: self.retention_bytes + other.retention_bytes,
            set_aside_records: self.set_aside_records + other.set_aside_records,
            compactions: self.compactions + other.compactions,
            compacted_records: self.compacted_records + other.compacted_records,
            compaction_read_bytes: self.compaction_read_bytes + other.compaction_read_bytes,
            compaction_written_bytes: self.compaction_written_bytes + other.compaction_written_bytes,
            uncleanable_partitions: self.uncleanable_partitions + other.uncleanable_partitions,
        }
    }
}

/// Bytes and records appended to a topic on this shard since startup.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct TopicIntake {
    /// Bytes in batches.
    pub bytes: u64,
    /// Records.
    pub records: u64,
    /// Batches.
    pub batches: u64,
    /// Batches that were refused, which the other numbers leave out.
    pub refused: u64,
}

impl TopicIntake {
    /// Returns what was appended to two stores together.
    pub fn merge(one: Vec<(TopicId, Self)>, other: Vec<(TopicId, Self)>) -> Vec<(TopicId, Self)> {
        if one.is_empty() {
            return other;
        }
        let mut all: BTreeMap<TopicId, Self> = one.into_iter().gather();
        for (topic, more) in other {
            let sum = all.entry(topic).or_default();
            sum.bytes += more.bytes;
            sum.records += more.records;
            sum.batches += more.batches;
            sum.refused += more.refused;
        }
        all.into_iter().collect()
    }
}

/// The error for appends to a log that takes only what its leader sends.
pub(crate) fn not_leader() -> AppendError {
    AppendError::new(ErrorCode::NotLeaderOrFollower, "another broker leads the partition")
}

pub(crate) fn read_failed(error: coreline_io::IoError) -> ReadError {
    ReadError::new(ErrorCode::KafkaStorageError, error.to_string())
}

pub(crate) fn store_failed(error: StoreError) -> ReadError {
    ReadError::new(ErrorCode::KafkaStorageError, error.to_string())
}
