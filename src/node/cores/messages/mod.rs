//! The messages between the cores of a node: plain data. There is one request type, one reply type and one event type.
//! Their parts about partitions and coordinators are in the files `partitions` and `coordinators`.

mod coordinators;
mod feature;
mod partitions;
mod telemetry;

pub use coordinators::{CoordinatorMessage, CoordinatorReply, GroupMessage, TransactionMessage};
pub use feature::{FeatureMessage, ShardCall};
pub use partitions::{
    AppendReply, AppendRequest, EpochEndLookup, OffsetLookup, PartitionBatch, PartitionRead, PartitionReply,
    PartitionRequest, ShardRead, WatchedPartition,
};
pub use telemetry::{TelemetryCall, TelemetryReply};

use crate::exit_codes::ExitReason;
use crate::metrics::{CoreLoad, CoreTraffic, ShardReport};
use bytes::Bytes;
use coreline_cluster::controller::core_balancing::LoadSummary;
use coreline_cluster::controller::node_messages::{QuorumAnswer, QuorumCall};
use coreline_cluster::controller::{ClusterImage, Command, CommandError, Outcome};
use coreline_cluster::stalls::self_check::{CoreSample, Symptom};
use coreline_formats::ids::{BrokerId, PartitionId};
use coreline_formats::protocol::describe_connections::DescribeConnectionsResponse;
use coreline_formats::protocol::self_test::{Measurement, Step};
use coreline_io::Monotonic;
use coreline_monitoring::latency::{Snapshot, Span};
use coreline_security::Principal;
use coreline_security::time_quota::TimeQuota;
use coreline_shards::activity::Activity;
use coreline_shards::{HandOff, MeshProtocol, ShardId};
use coreline_store::Handed;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

/// The message types that the broker sends between its shards.
#[derive(Debug)]
pub struct BrokerMesh;

impl MeshProtocol for BrokerMesh {
    type Request = Request;
    type Reply = Reply;
    type Event = Event;
}

/// A request from one shard to another. Rare ones that are large are in a box, because every request takes the space of
/// the largest.
#[derive(Debug)]
pub enum Request {
    /// To shard 0: change the metadata. Answered once every shard has applied the change.
    Submit(Box<Command>),
    /// To shard 0: a question or a command about the metadata quorum.
    CallQuorum(Box<QuorumCall>),
    /// From shard 0: the newest metadata. Answered once the receiver has applied it.
    Publish(Arc<ClusterImage>),
    /// From shard 0, once, at start: open the log with this metadata and listen on these ports.
    Start {
        /// The metadata as loaded.
        image: Arc<ClusterImage>,
        /// The port of each listener, as shard 0 has found it.
        ports: Vec<u16>,
    },
    /// From shard 0, once: all shards are ready, accept connections.
    Serve,
    /// To shard 0: move a partition to another shard.
    MovePartition {
        /// The partition.
        partition: PartitionId,
        /// The new owner.
        to: u16,
    },
    /// From shard 0: one step of the move of a partition.
    MoveStep(MoveStep),
    /// From shard 0: prepare the planned changes of leaders.
    HandOver {
        /// All partitions that this node is to hand over, each with its successor.
        partitions: Arc<Vec<(PartitionId, BrokerId)>>,
        /// Some shard was not ready after the last request for them.
        is_late: bool,
    },
    /// The log sizes of partitions of the receiver.
    LogSizes(Vec<PartitionId>),
    /// How long requests took on the receiver's connections.
    Latencies {
        /// The period.
        span: Span,
        /// How many of the slowest requests to list.
        slowest: usize,
    },
    /// The load of the receiver's partitions since the last such request.
    PartitionLoads,
    /// What the receiver has done since its start.
    Load {
        /// Whether to add what was appended to each topic.
        with_topics: bool,
    },
    /// The receiver's load by client, topic and disk.
    Traffic {
        /// Whether to add the topics.
        with_topics: bool,
    },
    /// The receiver's open connections.
    Connections {
        /// The text that selects them.
        filter: String,
    },
    /// Close the receiver's connections of a user.
    Disconnect(Box<Disconnect>),
    /// To the last shard: one measurement of a self-test.
    SelfTest {
        /// What to measure.
        step: Step,
        /// The index of a directory, or the id of a broker.
        target: i32,
        /// How long to measure.
        duration: Duration,
    },
    /// From a feature.
    Feature(FeatureMessage),
    /// To shard 0: the metrics of the whole node, as text.
    MetricsPage,
    /// The receiver's part of the metrics.
    Report,
    /// Whether the receiver serves clients.
    Health,
    /// The receiver's background work that does not advance.
    StuckJobs,
    /// The node's regular check for stalls.
    Check {
        /// Until when the receiver can be sure of its leaderships; `None` before the first heartbeat.
        lease: Option<Monotonic>,
        /// The result of the last check.
        symptom: Option<Symptom>,
        /// How long a slow write takes on the other nodes; zero if that is unknown.
        usual_write: Duration,
    },
    /// A request about partitions that the receiver owns, and the quota for its time.
    Partitions(PartitionRequest, TimeQuota),
}

/// Which connections to close.
#[derive(Clone, Debug)]
pub struct Disconnect {
    /// The user whose connections are meant.
    pub principal: Principal,
    /// The client that has asked, and waits for the response.
    pub spared: SocketAddr,
    /// If true, the connections are counted and stay open.
    pub only_counts: bool,
}

/// The answer to a [`Request`].
#[derive(Debug)]
pub enum Reply {
    /// To `Submit` and `MovePartition`.
    Submitted(Result<Outcome, CommandError>),
    /// To `CallQuorum`.
    Quorum(Box<QuorumAnswer>),
    /// Success without a result.
    Done,
    /// To `Start`: why the receiver cannot start.
    StartFailed {
        /// The process ends with this reason's exit code.
        reason: ExitReason,
        /// The shard and its error.
        message: String,
    },
    /// To `MoveStep`.
    MoveStep(MoveStepResult),
    /// To `HandOver`.
    HandOver {
        /// Empty if the successors have all that the sender has acknowledged. Otherwise the replicas that lack some.
        late: Vec<(PartitionId, BrokerId)>,
    },
    /// To `LogSizes`: bytes on the disk and, if known, in the object store. Partitions that cannot be read are left out.
    LogSizes(Vec<(PartitionId, u64, Option<u64>)>),
    /// To `Latencies`.
    Latencies(Snapshot),
    /// To `PartitionLoads`.
    PartitionLoads(LoadSummary),
    /// To `Load`.
    Load(Box<CoreLoad>),
    /// To `Traffic`.
    Traffic(Box<CoreTraffic>),
    /// To `Connections`.
    Connections(DescribeConnectionsResponse),
    /// To `Disconnect`: the number of connections.
    Disconnected(i64),
    /// To `SelfTest`.
    SelfTest(Result<Measurement, CommandError>),
    /// To `Feature`.
    Feature(FeatureMessage),
    /// To `MetricsPage`; `None` while the node starts or stops.
    MetricsPage(Option<Bytes>),
    /// To `Report`.
    Report(Box<ShardReport>),
    /// To `Health`, as soon as the sender is ready to serve.
    Health {
        /// True if writes are refused because the disk is full.
        disk_is_full: bool,
        /// The age of the oldest unfinished write.
        unfinished_write: Duration,
        /// True if the sender refuses requests because other brokers may lead its partitions.
        may_be_replaced: bool,
    },
    /// To `StuckJobs`.
    StuckJobs(Box<coreline_jobs::Report>),
    /// To `Check`.
    Checked(CoreSample, Activity),
    /// To `Partitions`.
    Partitions {
        /// The answer.
        reply: PartitionReply,
        /// How long the receiver worked on the request. `None` for an append: its reply holds the times of its stages.
        took: Option<Duration>,
    },
}

/// A message that has no reply.
#[derive(Debug)]
pub enum Event {
    /// A fetch on the sender waits until one of these partitions has an end offset beyond the given one. Answered at
    /// most once, by `WatchFired`.
    Watch {
        /// The sender's id for the watch.
        id: u64,
        /// Partitions of the receiver, with the end offset that the fetch has seen.
        partitions: Vec<WatchedPartition>,
    },
    /// The fetch has ended.
    Unwatch {
        /// The id given in `Watch`.
        id: u64,
    },
    /// A partition that the receiver watches has a new end offset.
    WatchFired {
        /// The id given in `Watch`.
        id: u64,
    },
    /// Append batches that other replicas must have, too. Answered once, by `Appended`.
    Append {
        /// The sender's id for the batches.
        id: u64,
        /// The batches.
        request: Box<AppendRequest>,
        /// The quota for the receiver's time.
        quota: TimeQuota,
    },
    /// The batches of an `Append` of the receiver are committed on the sender, or refused. Sent only if `Appended` does
    /// not tell it in time.
    Committed {
        /// The id given in `Append`.
        id: u64,
    },
    /// The outcome of an `Append` of the receiver.
    Appended {
        /// The id given in `Append`.
        id: u64,
        /// The outcome.
        reply: Box<AppendReply>,
        /// True if all batches are committed on the sender, or refused. Otherwise `Committed` follows: they have timed
        /// out.
        is_committed: bool,
    },
    /// A connection that the receiver serves from now on.
    Connection(HandOff),
    /// About groups.
    Group(GroupMessage),
    /// About transactions.
    Transaction(TransactionMessage),
    /// From a feature.
    Feature(FeatureMessage),
}

/// A step in the move of a partition from one shard to another. The order of the steps is in
/// [`partition_moves`](super::partition_moves).
#[derive(Debug)]
pub enum MoveStep {
    /// To every shard: hold back new requests for the partition. Answered once the owner has received all requests that
    /// were sent before.
    Close {
        /// The partition.
        partition: PartitionId,
        /// The shard that owns the partition.
        owner: ShardId,
    },
    /// To the owner. Messages keep their order: the answer proves that all earlier messages of the sender have arrived.
    Barrier,
    /// To the owner: flush the partition to its segments and release it.
    HandOver(PartitionId),
    /// To the previous owner: the partition stays, also if it was handed over already.
    TakeBack(PartitionId),
    /// To the new owner, before the metadata names it: the state that moves with the partition. Transaction markers may
    /// arrive as soon as the metadata names the new owner.
    Expect(PartitionId, Box<Handed>),
    /// To the new owner, once the metadata names it: load the partition.
    TakeOver(PartitionId),
    /// To every shard: the move has succeeded or failed. Let requests for the partition pass again.
    Open(PartitionId),
}

/// The answer to a [`MoveStep`]. Only `HandOver` gives a state.
pub type MoveStepResult = Result<Option<Box<Handed>>, CommandError>;
