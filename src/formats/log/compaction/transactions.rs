//! Compaction of transactions: data of aborted transactions is removed, and a marker once no data of its transaction is
//! left.

use crate::cold::Gather;
use crate::ids::{Offset, ProducerId};
use crate::log::batch::{self, RecordBatchHeader};
use crate::log::txn_index::AbortedTxn;
use crate::log::txn_marker::marker_type;
use std::collections::{BTreeMap, BTreeSet};

/// Tracks transactions during a cleaning. Must see all batches in log order, from any batch on.
#[derive(Clone, Debug, Default)]
pub struct Transactions {
    /// Aborted transactions that have not begun yet, by first offset.
    aborted: BTreeMap<Offset, AbortedTxn>,
    /// The latest aborted transaction of each producer, and whether any of its data was seen.
    open_aborted: BTreeMap<ProducerId, (AbortedTxn, bool)>,
    /// Aborted transactions whose markers stay.
    kept: Vec<AbortedTxn>,
    /// Producers with data of a transaction that is not known to be aborted.
    open: BTreeSet<ProducerId>,
}

const ABORT: i16 = 0;
const COMMIT: i16 = 1;

impl Transactions {
    /// Begins with the aborted transactions that overlap the range to clean.
    pub fn new(aborted: impl IntoIterator<Item = AbortedTxn>) -> Self {
        Self { aborted: aborted.into_iter().map(|t| (t.first_offset, t)).gather(), ..Self::default() }
    }

    /// Returns the entries for the transaction index of the cleaned segment: aborted transactions whose data was seen,
    /// in the order of their markers.
    pub fn take_kept(&mut self) -> Vec<AbortedTxn> {
        std::mem::take(&mut self.kept)
    }

    /// True if the batch's records may be removed: data of an aborted transaction, or a marker without data.
    pub fn on_batch(&mut self, header: &RecordBatchHeader, bytes: &[u8]) -> bool {
        while let Some(entry) = self.aborted.first_entry().filter(|e| *e.key() <= header.last_offset()) {
            let txn = entry.remove();
            self.open_aborted.insert(txn.producer_id, (txn, false));
        }
        if header.is_control() {
            return self.on_marker(header, bytes);
        }
        if !header.is_transactional() {
            return false;
        }
        // An aborted transaction that ended before this batch does not concern it.
        let aborted = self.open_aborted.get_mut(&header.producer_id);
        if let Some((_, seen)) = aborted.filter(|(txn, _)| header.base_offset < txn.last_offset) {
            *seen = true;
            return true;
        }
        self.open.insert(header.producer_id);
        false
    }

    fn on_marker(&mut self, header: &RecordBatchHeader, bytes: &[u8]) -> bool {
        let kind = batch::records(header, bytes).next().and_then(Result::ok).and_then(|r| r.key).and_then(marker_type);
        match kind {
            Some(ABORT) => match self.open_aborted.remove(&header.producer_id) {
                Some((txn, true)) => {
                    self.kept.push(txn);
                    false
                }
                _ => true,
            },
            Some(COMMIT) => !self.open.remove(&header.producer_id),
            _ => false,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::ids::{LeaderEpoch, ProducerEpoch};
    use crate::log::batch::BatchBuilder;

    fn on(transactions: &mut Transactions, producer: i64, offset: i64, marker: Option<i16>) -> bool {
        let attributes = if marker.is_some() { 0x30 } else { 0x10 };
        let mut builder =
            BatchBuilder::default().attributes(attributes).producer(ProducerId(producer), ProducerEpoch(0), 0);
        let key = marker.map_or_else(|| b"key".to_vec(), |kind| [[0, 0], kind.to_be_bytes()].concat());
        builder.push(1, Some(&key), Some(b"value"));
        let bytes = builder.build(Offset(offset), LeaderEpoch(0));
        transactions.on_batch(&batch::parse_header(&bytes).expect("a header"), &bytes)
    }

    #[test]
    fn a_marker_outlives_its_data() {
        let aborted = AbortedTxn {
            producer_id: ProducerId(1),
            first_offset: Offset(0),
            last_offset: Offset(2),
            last_stable_offset: Offset(1),
        };
        let mut t = Transactions::new([aborted]);
        assert!(on(&mut t, 1, 0, None), "data of the aborted one");
        assert!(!on(&mut t, 2, 1, None));
        assert!(!on(&mut t, 1, 2, Some(ABORT)), "its data was there");
        assert_eq!(t.take_kept(), [aborted]);
        assert!(!on(&mut t, 2, 3, Some(COMMIT)), "its data is there");
        assert!(!on(&mut t, 1, 4, None), "a new one");
        let mut from_the_middle = Transactions::new([aborted]);
        assert!(!on(&mut from_the_middle, 1, 4, None), "the aborted one ended before");
        let mut again = Transactions::new([aborted]);
        assert!(on(&mut again, 1, 2, Some(ABORT)), "nothing is left of it");
        assert_eq!(again.take_kept(), []);
        assert!(on(&mut again, 2, 3, Some(COMMIT)));
        assert!(!on(&mut again, 2, 5, Some(7)), "a marker of a later version");
    }
}
