//! Transactions: which producer uses which transactional id, and how each transaction ends. A pure state machine.
//!
//! A [`Coordinator`] manages all transactional ids of one partition of `__transaction_state`. Like every
//! [coordinator](crate::coordinator), it takes an [`Event`] and returns records and responses. It also returns
//! [orders](Order) to write markers into the partitions of a transaction whose end is decided.
//!
//! ```text
//!               InitProducerId            add partitions              EndTxn                  markers written
//! (nothing) ───────────────────▶ Empty ──────────────────▶ Ongoing ───────────▶ Prepare{Commit,Abort} ────▶ Complete{Commit,Abort}
//!                                  ▲                          │ timeout, or InitProducerId: abort             │        │
//!                                  └── InitProducerId ────────┴───────────────────────────────────────────────┘        │
//!                                                             ▲─────────────────── add partitions ─────────────────────┘
//! ```
//!
//! `Prepare…` fixes the result: once its record is committed, the transaction ends as decided, even after crashes.
//! The order to write markers follows that record, and is repeated after every load that finds the record.
//!
//! | file | job |
//! | --- | --- |
//! | `coordinator` | handles events and requests |
//! | `transaction` | the state of one transactional id, and how it changes |
//! | `producer_epoch` | when a producer gets a new epoch or a new id, and which epochs are fenced |
//! | `timeouts` | transactions that take too long, requests that wait too long, transactional ids that expire |
//! | `queries` | DescribeTransactions and ListTransactions |
//! | `records` | records of the topic |

pub mod coordinator;
mod producer_epoch;
pub mod queries;
pub mod records;
mod timeouts;
pub mod transaction;

#[cfg(test)]
mod tests;

pub use crate::coordinator::{Client, Now, Record, Token};
pub use coordinator::{Coordinator, TransactionsConfig};

use crate::coordinator::ListPart;
use coreline_formats::error_code::ErrorCode;
use coreline_formats::ids::{ProducerEpoch, ProducerId};
use queries::{Described, Filters, Listed};
use std::sync::Arc;

/// Topic and index of a partition.
pub type TopicPartition = (Arc<str>, i32);

/// A producer's id and epoch.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Producer {
    /// Producer id.
    pub id: ProducerId,
    /// Producer epoch.
    pub epoch: ProducerEpoch,
}

/// A request to the coordinator, always about a transactional id of its partition.
#[derive(Clone, Debug)]
pub enum Request {
    /// InitProducerId.
    InitProducerId {
        /// The transactional id.
        id: Arc<str>,
        /// Maximum duration of the producer's transactions.
        timeout_ms: i32,
        /// The producer's previous id and epoch, if the request has them (KIP-360).
        expected: Option<Producer>,
        /// An unused producer id; `None` until [`Response::NeedsProducerId`] asks for one.
        fresh: Option<ProducerId>,
    },
    /// AddPartitionsToTxn and AddOffsetsToTxn, or partitions that a Produce or TxnOffsetCommit request adds or
    /// verifies.
    AddPartitions {
        /// The transactional id.
        id: Arc<str>,
        /// The producer that sent the request.
        producer: Producer,
        /// The partitions.
        partitions: Vec<TopicPartition>,
        /// Only check whether the partitions are in the transaction.
        verify_only: bool,
        /// The producer's epoch increases with every transaction (`transaction.version` 2, KIP-890).
        v2: bool,
    },
    /// EndTxn.
    EndTxn {
        /// The transactional id.
        id: Arc<str>,
        /// The producer that sent the request.
        producer: Producer,
        /// True to commit, false to abort.
        commit: bool,
        /// Same as in `AddPartitions`.
        v2: bool,
        /// Same as in `InitProducerId`.
        fresh: Option<ProducerId>,
    },
    /// Aborts the ongoing transaction of an id, and fences its producer.
    Abort(Arc<str>),
    /// DescribeTransactions, for one transactional id.
    Describe(Arc<str>),
    /// ListTransactions, for some of the transactional ids of this partition.
    List {
        /// Which of them to return.
        filters: Arc<Filters>,
        /// The id after which to go on; `None` to begin.
        after: Option<Arc<str>>,
    },
    /// Discards the unreadable record of a transactional id.
    Discard(crate::unreadable::Discard),
}

/// The response to the [`Request`] of the same name. Error codes are those of the newest version.
#[derive(Clone, Debug, PartialEq)]
#[allow(missing_docs, reason = "as the requests")]
pub enum Response {
    InitProducerId(Result<Producer, ErrorCode>),
    /// One code for the whole request, or one for each partition.
    AddPartitions(Result<Vec<ErrorCode>, ErrorCode>),
    /// The producer's id and epoch for its next transaction.
    EndTxn(Result<Producer, ErrorCode>),
    /// Repeat the request with a fresh producer id.
    NeedsProducerId,
    /// An InitProducerId without `expected` has met the ongoing transaction of this producer. Send [`Request::Abort`], and
    /// repeat the request. The caller thus knows of each abort that it may have caused, even if its response is lost.
    NeedsAbort(ProducerId),
    /// The producer whose transaction was aborted; `None` if none was ongoing.
    Abort(Option<ProducerId>),
    Describe(Result<Described, ErrorCode>),
    List(ListPart<Listed>),
    Discard(Vec<String>),
}

/// An input of the coordinator.
#[derive(Clone, Debug)]
pub enum Event {
    /// A client sent a request.
    Request {
        /// Identifies the request.
        token: Token,
        /// The request.
        request: Request,
    },
    /// The client of a request has disconnected.
    Gone(Token),
    /// All markers of an order are committed. Deleted partitions do not need one.
    MarkersWritten {
        /// The transactional id.
        id: Arc<str>,
        /// The producer in the order.
        producer: Producer,
    },
    /// Time has passed; due at the coordinator's next deadline.
    Tick,
}

/// An order to write markers. The driver retries until all are written, then reports [`Event::MarkersWritten`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Order {
    /// The transactional id.
    pub id: Arc<str>,
    /// The producer id and epoch in the markers. With `transaction.version` 2, the epoch is one above the
    /// transaction's.
    pub producer: Producer,
    /// True if the markers have the epoch of the next transaction (`transaction.version` 2).
    pub v2: bool,
    /// Leader epoch of the coordinator's partition.
    pub coordinator_epoch: i32,
    /// True to commit, false to abort.
    pub commit: bool,
    /// The partitions that need a marker.
    pub partitions: Vec<TopicPartition>,
}

/// The effects of one step.
pub type Effects = crate::coordinator::Effects<Response, Order>;
