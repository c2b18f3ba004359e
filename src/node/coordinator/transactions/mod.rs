//! The coordinators of transactions: one [`Coordinator`](coreline_coordinators::transactions::Coordinator) for each partition of
//! `__transaction_state`.
//!
//! ```text
//! EndTxn ─▶ coordinator: Prepare… ─ committed ─▶ response
//!                                      └─▶ order ─▶ marker writer ─ one message per shard ─▶ markers, durable ─┐
//!                                                                 └─ one request per broker ─▶ markers there ──┤
//!           coordinator: Complete… ◀─ MarkersWritten ──────────────────────────────────────────────────────────┘
//! ```
//!
//! | file | job |
//! | --- | --- |
//! | `kind` | what the driver must know about transactions |
//! | `state_topic` | the internal topic |
//! | `marker_writer` | writes the markers of transactions that end |
//! | `trashed_topics` | lets transactions end in topics that are in the trash |
//! | `other_brokers` | requests to other brokers: for markers there, and to coordinators there |
//! | `verify` | adds partitions to a transaction, or verifies that they are in it, before the first batch is appended |

mod kind;
mod marker_writer;
mod other_brokers;
pub mod state_topic;
pub mod trashed_topics;
mod verify;

pub use kind::Transactions;
pub(crate) use verify::AddPartitionsOnAppend;
pub use verify::{VerifyPartitions, add_or_verify};

use crate::Shard;
use crate::coordinator::Coordinators;
use kind::TransactionKind;
use marker_writer::MarkerWriter;
use std::rc::Rc;

/// Starts the transaction coordinators of a shard, and the writer that carries out their orders.
pub fn start(shard: &Rc<Shard>) -> Rc<Transactions> {
    let transactions = Coordinators::new(Rc::clone(shard), TransactionKind::new(&shard.config));
    let writer = Rc::new(MarkerWriter::new(Rc::downgrade(&transactions)));
    let joining = Rc::clone(&writer);
    transactions.on_order(Box::new(move |partition, order| writer.write_markers(partition, order)));
    transactions.on_join(Box::new(move |partition, order| joining.append_joined(partition, order)));
    transactions
}
