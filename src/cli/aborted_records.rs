//! Notices when `coreline consume` prints records of aborted transactions. With `read_uncommitted`, only the marker at the end
//! of a transaction tells that, so the records have been printed by then.

use crate::terminal::note;
use coreline_client::fetched_records::{Fetched, TransactionStep};
use std::collections::BTreeSet;

const ADVICE: &str = "To leave them out, add --isolation-level read_committed.";

/// Follows the transactions of the printed records.
#[derive(Debug, Default)]
pub(crate) struct AbortWatch {
    /// The partition and the producer id of each transaction with printed records whose marker is still to come.
    open: BTreeSet<(i32, i64)>,
    has_aborted: bool,
}

impl AbortWatch {
    /// Notes that the first `count` records of a part were printed. Warns at the first aborted transaction.
    pub(crate) fn printed(&mut self, part: &Fetched, count: usize) {
        let last = part.records[..count].last().map(|record| record.offset);
        for (producer, step) in &part.transactions {
            let key = (part.partition, *producer);
            match *step {
                TransactionStep::Records { first } => self.open.extend((Some(first) <= last).then_some(key)),
                TransactionStep::End { is_aborted } => {
                    if self.open.remove(&key) && is_aborted && !std::mem::replace(&mut self.has_aborted, true) {
                        note(format_args!("WARNING: the output has records of aborted transactions. {ADVICE}"));
                    }
                }
            }
        }
    }

    /// Warns if reading has ended inside a transaction.
    pub(crate) fn finish(&self) {
        if !self.has_aborted && !self.open.is_empty() {
            note(format_args!("WARNING: the output ends inside a transaction, whose records may be aborted. {ADVICE}"));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use coreline_client::fetched_records::Record;

    #[test]
    fn only_printed_records_of_an_aborted_transaction_count() {
        let (records, end) =
            (|first| TransactionStep::Records { first }, |is_aborted| TransactionStep::End { is_aborted });
        let part = Fetched {
            records: [0, 1, 4].map(|offset| Record { offset, ..Record::default() }).into(),
            transactions: vec![(7, records(0)), (8, records(1)), (7, end(false)), (8, end(true)), (7, records(4))],
            ..Fetched::default()
        };
        for (count, expected) in [(0, (false, 0)), (1, (false, 0)), (2, (true, 0)), (3, (true, 1))] {
            let mut watch = AbortWatch::default();
            watch.printed(&part, count);
            assert_eq!((watch.has_aborted, watch.open.len()), expected, "{count}");
        }
    }
}
