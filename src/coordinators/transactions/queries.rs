//! Results and filters of DescribeTransactions and ListTransactions.

use super::transaction::{State, Transaction};
use super::{Producer, TopicPartition};
use coreline_formats::ids::ProducerId;
use std::collections::BTreeSet;
use std::sync::Arc;

/// A transactional id in the response to DescribeTransactions.
#[derive(Clone, Debug, PartialEq, Eq)]
#[allow(missing_docs, reason = "as in `Transaction`")]
pub struct Described {
    pub state: State,
    pub producer: Producer,
    pub timeout_ms: i32,
    pub start_ms: i64,
    pub partitions: Vec<TopicPartition>,
}

impl From<&Transaction> for Described {
    fn from(txn: &Transaction) -> Self {
        let all = txn.partitions.iter();
        Self {
            state: txn.state,
            producer: txn.producer,
            timeout_ms: txn.timeout_ms,
            start_ms: txn.start_ms,
            partitions: all.flat_map(|(topic, all)| all.iter().map(|index| (Arc::clone(topic), *index))).collect(),
        }
    }
}

/// A transactional id in the response to ListTransactions.
#[derive(Clone, Debug, PartialEq, Eq)]
#[allow(missing_docs, reason = "as in `Transaction`")]
pub struct Listed {
    pub id: Arc<str>,
    pub producer_id: ProducerId,
    pub state: State,
}

/// Filters of ListTransactions. The handler applies the pattern, to the ids that the client may describe.
#[derive(Clone, Debug, Default)]
pub struct Filters {
    /// States to return; empty for all.
    pub states: Vec<State>,
    /// Producer ids to return; empty for all.
    pub producer_ids: BTreeSet<ProducerId>,
    /// Minimum age of the transaction, exclusive; negative for any age.
    pub longer_than_ms: i64,
}

impl Filters {
    pub(super) fn matches(&self, txn: &Transaction, now_ms: i64) -> bool {
        let age_ms = now_ms.saturating_sub(txn.start_ms);
        (self.states.is_empty() || self.states.contains(&txn.state))
            && (self.producer_ids.is_empty() || self.producer_ids.contains(&txn.producer.id))
            && (self.longer_than_ms < 0 || age_ms > self.longer_than_ms)
    }
}
