//! Requests about partitions, to the shard that owns them.

use bytes::BytesMut;
use coreline_formats::ids::{LeaderEpoch, Offset, PartitionId};
use coreline_formats::protocol::compact_topic::JournalErasure;
use coreline_io::Monotonic;
use coreline_shards::ShardId;
use coreline_store::{
    Acks, AppendError, CommitTimes, Committed, CompactionState, DiskWaits, EpochEnd, Isolation, OffsetFound,
    OffsetQuery, ProducerInfo, ReadError, ReadRequest, ReadResult, TxnMarker, TxnProducer, TxnState, VerificationGuard,
};
use std::time::Duration;

/// A record batch and its partition.
#[derive(Debug)]
pub struct PartitionBatch {
    /// The partition.
    pub id: PartitionId,
    /// Exactly one batch.
    pub records: BytesMut,
    /// Present for the first batch of a transaction.
    pub guard: Option<VerificationGuard>,
}

/// Record batches for partitions of one shard.
#[derive(Debug)]
pub struct AppendRequest {
    /// When to answer.
    pub acks: Acks,
    /// The wall clock of the shard that received the Produce request.
    pub now_ms: i64,
    /// In log order.
    pub batches: Vec<PartitionBatch>,
    /// How long the answer may wait for other replicas. `None` if it need not: no timer runs then.
    pub within: Option<Duration>,
    /// The batches come from a light client, and go before those of others.
    pub is_light: bool,
}

/// A read of one partition.
#[derive(Clone, Copy, Debug)]
pub struct PartitionRead {
    /// The partition.
    pub id: PartitionId,
    /// Its `max_bytes` is the limit of this partition; the limit of the whole request is in [`PartitionRequest::Read`].
    pub request: ReadRequest,
}

/// A partition in which a fetch waits for records.
#[derive(Clone, Copy, Debug)]
pub struct WatchedPartition {
    /// The partition.
    pub id: PartitionId,
    /// The end offset that the fetch has seen, for its isolation level.
    pub seen_end: Offset,
    /// The isolation level of the fetch.
    pub isolation: Isolation,
}

/// ListOffsets for one partition.
#[derive(Clone, Copy, Debug)]
pub struct OffsetLookup {
    /// The partition.
    pub id: PartitionId,
    /// The offset to find.
    pub query: OffsetQuery,
    /// The leader epoch that the client knows.
    pub current_leader_epoch: Option<LeaderEpoch>,
    /// Offsets that a reader of this isolation level cannot read are not found.
    pub isolation: Isolation,
}

/// OffsetForLeaderEpoch for one partition.
#[derive(Clone, Copy, Debug)]
pub struct EpochEndLookup {
    /// The partition.
    pub id: PartitionId,
    /// The epoch whose end offset is asked for.
    pub epoch: LeaderEpoch,
    /// The leader epoch that the client knows.
    pub current_leader_epoch: Option<LeaderEpoch>,
}

/// A request to the shard that owns the partitions.
#[derive(Debug)]
pub enum PartitionRequest {
    /// Append batches.
    Append(AppendRequest),
    /// Read in this order until `max_bytes` are used up. The first partition that has records gives at least one batch.
    Read {
        /// The partitions.
        reads: Vec<PartitionRead>,
        /// The limit for all of them.
        max_bytes: usize,
    },
    /// Find offsets.
    FindOffsets {
        /// The partitions, and the offsets to find.
        lookups: Vec<OffsetLookup>,
        /// The answer may wait: partitions that nobody has used yet are loaded a few at a time, beside other requests.
        gives_way: bool,
    },
    /// Find the end offsets of leader epochs.
    FindEpochEnds(Vec<EpochEndLookup>),
    /// List the producers that the partitions know.
    ListProducers(Vec<PartitionId>),
    /// Delete the records before an offset; -1 is the high watermark.
    DeleteRecords(Vec<(PartitionId, Offset)>),
    /// Wait until all replicas that may lead next have deleted the records before the log start offset.
    AwaitDeletions {
        /// The partitions, and their new log start offsets.
        items: Vec<(PartitionId, Offset)>,
        /// How long the answer may wait.
        within: Duration,
    },
    /// Compact now if the flag is set; otherwise only report how far compaction is.
    Compact(Vec<(PartitionId, bool)>),
    /// Reports how far the overwriting of the shard's journals is.
    EraseJournals {
        /// True to begin it anew.
        begin: bool,
    },
    /// Write transaction markers.
    WriteMarkers {
        /// The markers.
        markers: Vec<TxnMarker>,
        /// How long the answer may wait for other replicas. `None` if no partition has any.
        within: Option<Duration>,
    },
    /// Tell whether the producer's transaction is open in the partition.
    FindTxnStates(Vec<(PartitionId, TxnProducer)>),
}

/// The answer to a [`PartitionRequest`], item by item in the order of the request.
#[derive(Debug)]
pub enum PartitionReply {
    /// To `Append`.
    Appended(AppendReply),
    /// To `Read`.
    Read(ShardRead),
    /// To `FindOffsets`.
    Offsets(Vec<Result<Option<OffsetFound>, ReadError>>),
    /// To `FindEpochEnds`.
    EpochEnds(Vec<Result<EpochEnd, ReadError>>),
    /// To `ListProducers`.
    Producers(Vec<Result<Vec<ProducerInfo>, ReadError>>),
    /// To `DeleteRecords` and `AwaitDeletions`: the new log start offsets.
    RecordsDeleted(Vec<Result<Offset, ReadError>>),
    /// To `Compact`.
    CompactionStates(Vec<Result<CompactionState, ReadError>>),
    /// To `EraseJournals`.
    JournalErasure(JournalErasure),
    /// To `WriteMarkers`: the offsets of the markers.
    MarkersWritten(Vec<Result<Offset, AppendError>>),
    /// To `FindTxnStates`.
    TxnStates(Vec<Result<TxnState, ReadError>>),
}

/// What one shard has read for a fetch.
#[derive(Debug)]
pub struct ShardRead {
    /// One for each partition.
    pub results: Vec<Result<ReadResult, ReadError>>,
    /// How long the read took on the owner.
    pub took: Duration,
    /// How long it waited for the read budget and the disk.
    pub waits: DiskWaits,
}

/// The outcome of an [`AppendRequest`], and the times of its stages.
#[derive(Debug)]
pub struct AppendReply {
    /// One for each batch.
    pub results: Vec<Committed>,
    /// The shard that owns the partitions.
    pub shard: ShardId,
    /// When the request reached that shard.
    pub arrived: Monotonic,
}

impl AppendReply {
    /// Returns the times of the batch that was committed last, and when the other replicas had all batches.
    pub(crate) fn times(&self) -> CommitTimes {
        let mut last = CommitTimes::default();
        let mut replicated = Monotonic::default();
        for (_, times) in self.results.iter().flatten() {
            replicated = replicated.max(times.replicated);
            if times.done >= last.done {
                last = *times;
            }
        }
        CommitTimes { replicated, ..last }
    }
}
