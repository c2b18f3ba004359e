//! Lets producers continue in a log that has returned from the trash.
//!
//! Meanwhile, a producer may have used its next sequence numbers in a newer topic of that name. Its first batch here then has a
//! gap, which ends librdkafka. But a gap may also follow a batch that was refused, and is still to be repeated. A producer repeats
//! from its oldest batch on, so the gap is accepted once the lowest sequence number comes for the second time:
//!
//! ```text
//! the log ends with 9    31 refused, 32 refused, 30 refused, 31 refused, 30 appended, 31 appended
//! ```

use super::{Log, Partition};
use crate::types::AppendError;
use coreline_formats::error_code::ErrorCode;
use coreline_formats::ids::{LeaderEpoch, ProducerEpoch, ProducerId};
use coreline_formats::log::batch::RecordBatchHeader;
use coreline_formats::log::producer_state::ProducerEntry;
use std::collections::{BTreeMap, BTreeSet};

/// Only in memory, because running producers write again within seconds.
#[derive(Debug)]
pub(crate) struct Returned {
    /// The first leader epoch after the return.
    epoch: LeaderEpoch,
    /// For producers that the log knows, the lowest sequence number with a gap.
    lowest: BTreeMap<ProducerId, (ProducerEpoch, i32)>,
    /// The producers that have begun a sequence since. A marker with a new epoch leaves no batch in the log that shows this.
    begun: BTreeSet<ProducerId>,
}

impl Returned {
    pub(crate) const fn new(epoch: LeaderEpoch) -> Self {
        Self { epoch, lowest: BTreeMap::new(), begun: BTreeSet::new() }
    }

    /// Returns true if a batch has a gap, and its producer has written nothing since the return.
    fn is_first_gap(&mut self, log: &Log, batch: &RecordBatchHeader) -> bool {
        let Some(known) = log.producers.states().get(batch.producer_id) else { return false };
        if known.batches.is_empty() && batch.base_sequence == 0 {
            self.begun.insert(batch.producer_id);
        }
        skips(known, batch)
            && !self.begun.contains(&batch.producer_id)
            && known.batches.back().is_none_or(|last| log.epochs.epoch_of(last.last_offset) < Some(self.epoch))
    }

    /// Returns true if a batch with a gap is the oldest one that its producer repeats.
    fn is_repeated(&mut self, id: ProducerId, seen: (ProducerEpoch, i32)) -> bool {
        let before = self.lowest.get(&id).copied();
        if before.is_none_or(|before| seen.0 > before.0 || seen < before) {
            self.lowest.insert(id, seen);
        }
        before == Some(seen)
    }
}

/// Returns true if a batch skips sequence numbers of its producer.
fn skips(known: &ProducerEntry, batch: &RecordBatchHeader) -> bool {
    let last = known.batches.back().filter(|_| batch.producer_epoch == known.epoch);
    batch.producer_epoch >= known.epoch
        && batch.base_sequence > last.map_or(0, |last| last.last_sequence.saturating_add(1))
        && (batch.is_transactional() || known.current_txn_first_offset.is_none())
}

impl Partition {
    /// Returns true if a batch may skip sequence numbers.
    ///
    /// # Errors
    /// It may once its producer repeats it.
    pub(crate) fn resumes(&self, log: &Log, batch: &RecordBatchHeader) -> Result<bool, AppendError> {
        self.returned.with(|returned| {
            let Some(returned) = returned.as_mut() else { return Ok(false) };
            if !returned.is_first_gap(log, batch) {
                return Ok(false);
            }
            if returned.is_repeated(batch.producer_id, (batch.producer_epoch, batch.base_sequence)) {
                return Ok(true);
            }
            Err(AppendError::new(ErrorCode::NotEnoughReplicas, "the topic has returned from the trash; try again"))
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_gap_is_accepted_only_at_the_oldest_batch_that_a_producer_repeats() {
        let mut returned = Returned::new(LeaderEpoch(1));
        let sent = [(0, 31), (0, 32), (0, 30), (0, 31), (0, 30), (1, 5), (1, 5)];
        let accepted =
            sent.map(|(epoch, sequence)| returned.is_repeated(ProducerId(7), (ProducerEpoch(epoch), sequence)));
        assert_eq!(accepted, [false, false, false, false, true, false, true]);
    }
}
