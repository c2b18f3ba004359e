//! The messages between the core of a share consumer's connection and the cores of its partitions. They travel as events:
//! an acknowledgement waits for another broker, and a call of the mesh must not be held that long.

use crate::backlog::Backlog;
use crate::batch_acquisition::Delivery;
use crate::record_delivery_state::Allowance;
use coreline_formats::error_code::CommandError;
use coreline_formats::ids::PartitionId;
use coreline_formats::protocol::share::call::Position;
use coreline_formats::protocol::share::redrive::{RedriveRequest, Verdict};
use coreline_formats::protocol::share::{Acknowledgement, Acquired};
use coreline_node::net::share_session::SessionKey;
use coreline_security::time_quota::TimeQuota;
use coreline_shards::ShardId;
use std::sync::Arc;

/// A message about share groups.
#[derive(Debug)]
pub(crate) enum ShareMessage {
    /// A request with the sender's id for it, and the quota for the receiver's time. Answered once, by `Reply`.
    Request(u64, ShareTask, TimeQuota),
    /// The reply to a `Request` of the receiver.
    Reply(u64, ShareReply),
    /// A partition of the sender has records for the receiver's fetch with this id.
    Wake(u64),
    /// The sender's fetch with this id no longer waits for these partitions of a group.
    EndWait(u64, Arc<str>, Vec<PartitionId>),
    /// The connection of a session is done with a response.
    Settle(Settlement),
    /// A session has ended: its records are released.
    EndSession(SessionKey),
}

/// What has become of a response, for the partitions of one shard.
#[derive(Debug)]
pub(crate) struct Settlement {
    /// Whose response it is.
    pub session: SessionKey,
    /// The records that were acquired for it.
    pub records: Vec<(PartitionId, Vec<Acquired>)>,
    /// False if the consumer does not get them.
    pub is_sent: bool,
    /// How long the connection will read no acknowledgement.
    pub muted_ms: i64,
}

/// A request about share groups.
#[derive(Debug)]
pub(crate) enum ShareTask {
    /// To shard 0: count a new session against the broker's limit. The shard is that of the core's own port, if the client
    /// uses these: it then has a session for each.
    Admit(SessionKey, Option<ShardId>),
    /// Apply acknowledgements, and reply when they are durable.
    Acknowledge(SessionKey, Vec<(PartitionId, Vec<Acknowledgement>)>),
    /// Acquire records, without waiting for any.
    Acquire(Acquire),
    /// Make the records of dead letters available again, and reply when that is durable.
    Redrive(PartitionId, Box<RedriveRequest>),
    /// Compare the positions of groups with the logs.
    Measure(Vec<(PartitionId, Position)>),
}

/// A fetch of partitions of one shard.
#[derive(Debug)]
pub(crate) struct Acquire {
    /// Who fetches.
    pub session: SessionKey,
    /// The partitions, in the order in which they are tried.
    pub partitions: Vec<PartitionId>,
    /// How many records are wanted.
    pub allowance: Allowance,
    /// Nothing is acquired unless the partitions have this many bytes.
    pub min_bytes: usize,
    /// The limit for all partitions. The first batch of a fetch may exceed it.
    pub max_bytes: usize,
    /// The sender's id for the fetch, if it is to be woken in case it gets nothing.
    pub waiter: Option<u64>,
}

/// The reply to the [`ShareTask`] of the same name.
#[derive(Debug)]
pub(crate) enum ShareReply {
    /// False if the limit is reached.
    Admit(bool),
    /// The result for each partition.
    Acknowledge(Vec<(PartitionId, Result<(), CommandError>)>),
    /// The partitions that have records or an error, and what is left of the allowance.
    Acquire(Vec<(PartitionId, Result<Delivery, CommandError>)>, Allowance),
    /// What has become of each letter.
    Redrive(Result<Vec<Verdict>, CommandError>),
    /// The backlog at each position, as far as it is known.
    Measure(Vec<Option<Backlog>>),
}
