//! Requests to the coordinator of a group or a transaction, and its replies. Both travel as events: a JoinGroup may
//! wait for minutes, and a call of the mesh must not be held that long.

use coreline_coordinators::coordinator::{Client, Token};
use coreline_coordinators::{groups, transactions};
use coreline_formats::error_code::ErrorCode;
use coreline_formats::ids::PartitionId;
use coreline_io::Monotonic;
use coreline_security::time_quota::TimeQuota;
use coreline_store::CommitTimes;

/// The messages between shards about groups.
pub type GroupMessage = CoordinatorMessage<(Client, groups::Request), groups::Response>;

/// The messages between shards about transactions.
pub type TransactionMessage = CoordinatorMessage<(Client, transactions::Request), transactions::Response>;

/// A message between the shard of a client's connection and the shard of the coordinator.
#[derive(Debug)]
pub enum CoordinatorMessage<Q, A> {
    /// A request to the coordinator on the receiver. Answered once, by `Reply`.
    Request {
        /// The sender's id for the request, unique among all shards.
        token: Token,
        /// The coordinator's partition.
        partition: PartitionId,
        /// The client and its request.
        request: Box<Q>,
        /// The quota for the receiver's time.
        quota: TimeQuota,
    },
    /// The sender no longer waits for the reply.
    Cancel {
        /// The token of the request.
        token: Token,
        /// The coordinator's partition.
        partition: PartitionId,
    },
    /// The reply to a `Request` of the receiver.
    Reply {
        /// The token of the request.
        token: Token,
        /// The reply.
        reply: Box<CoordinatorReply<A>>,
    },
}

/// A coordinator's reply, and the times of its stages.
#[derive(Debug)]
pub struct CoordinatorReply<A> {
    /// The response, or why there is none.
    pub result: Result<A, ErrorCode>,
    /// When the request reached the coordinator's shard, if that is not the client's.
    pub arrived: Monotonic,
    /// The group commit that the reply waited for; all zero if it waited for none.
    pub commit: CommitTimes,
    /// When the reply left the coordinator's shard, if that is not the client's.
    pub sent: Monotonic,
}
