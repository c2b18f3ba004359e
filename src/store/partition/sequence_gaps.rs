//! Decides about a batch that skips sequence numbers of its producer.
//!
//! A producer has several batches in flight. If one is refused, for example by a leader that does not know the topic yet or by the
//! previous leader, the next one arrives with a gap that the producer is about to close. Appending it, as Kafka does for an unknown
//! producer, would lose the refused batch. `OUT_OF_ORDER_SEQUENCE_NUMBER` would make librdkafka take a new epoch, and repeat records.
//!
//! So a gap first gets an error that is retried. A producer retries from its oldest batch on, which makes the gap real once two
//! rounds in a row begin with the same batch:
//!
//! ```text
//! the log ends with 9    31 refused, 32 refused | 30 refused, 31 refused | 30 has a real gap
//! ```
//!
//! | the producer of a real gap | the batch |
//! | --- | --- |
//! | is unknown: its state has expired, or the topic was created again | is appended |
//! | has not written since the log returned from the trash: it used those numbers in a newer topic of that name | is appended |
//! | any other | gets `OUT_OF_ORDER_SEQUENCE_NUMBER` |

use super::{Log, Partition};
use crate::types::AppendError;
use coreline_formats::error_code::ErrorCode;
use coreline_formats::ids::{LeaderEpoch, ProducerEpoch, ProducerId};
use coreline_formats::log::batch::RecordBatchHeader;
use coreline_formats::log::producer_state::ProducerEntry;
use std::collections::{BTreeMap, BTreeSet};

/// The most producers with a gap that a partition remembers. One that is forgotten retries once more.
const PRODUCERS_MAX: usize = 1024;

/// Only in memory, because running producers write again within seconds.
#[derive(Debug, Default)]
pub(crate) struct SequenceGaps {
    rounds: BTreeMap<ProducerId, Round>,
    returned: Option<Returned>,
}

/// The batches with a gap that a producer has sent in ascending order.
#[derive(Clone, Copy, Debug)]
struct Round {
    epoch: ProducerEpoch,
    first: i32,
    last: i32,
}

/// A log that has returned from the trash.
#[derive(Debug)]
struct Returned {
    /// The first leader epoch after the return.
    epoch: LeaderEpoch,
    /// The producers that have begun a sequence since. A marker with a new epoch leaves no batch in the log that shows this.
    begun: BTreeSet<ProducerId>,
}

impl SequenceGaps {
    pub(crate) const fn after_return(epoch: LeaderEpoch) -> Self {
        Self { rounds: BTreeMap::new(), returned: Some(Returned { epoch, begun: BTreeSet::new() }) }
    }

    /// Notes a batch with a gap. Returns true if the gap is real.
    fn is_real(&mut self, id: ProducerId, epoch: ProducerEpoch, sequence: i32) -> bool {
        let new = Round { epoch, first: sequence, last: sequence };
        let Some(round) = self.rounds.get_mut(&id).filter(|round| round.epoch == epoch) else {
            if self.rounds.len() == PRODUCERS_MAX {
                self.rounds.pop_first();
            }
            self.rounds.insert(id, new);
            return false;
        };
        if sequence > round.last {
            round.last = sequence;
            return false;
        }
        std::mem::replace(round, new).first == sequence
    }

    /// Notes a batch without a gap.
    fn continues(&mut self, known: Option<&ProducerEntry>, batch: &RecordBatchHeader) {
        self.rounds.remove(&batch.producer_id);
        if let Some(returned) = &mut self.returned
            && known.is_some_and(|known| known.batches.is_empty())
        {
            returned.begun.insert(batch.producer_id);
        }
    }

    /// Returns true if a producer has written nothing since the log returned from the trash.
    fn was_away(&self, log: &Log, known: &ProducerEntry, id: ProducerId) -> bool {
        self.returned.as_ref().is_some_and(|returned| {
            !returned.begun.contains(&id)
                && known.batches.back().is_none_or(|last| log.epochs.epoch_of(last.last_offset) < Some(returned.epoch))
        })
    }
}

/// Returns true if a batch skips sequence numbers, and would not be refused for its epoch or its transaction.
fn skips(known: Option<&ProducerEntry>, batch: &RecordBatchHeader) -> bool {
    let Some(known) = known else { return batch.base_sequence > 0 };
    let last = known.batches.back().filter(|_| batch.producer_epoch == known.epoch);
    batch.producer_epoch >= known.epoch
        && batch.base_sequence > last.map_or(0, |last| last.last_sequence.saturating_add(1))
        && (batch.is_transactional() || known.current_txn_first_offset.is_none())
}

impl Partition {
    /// Returns true if a producer's last batch is older than the topic's time in the trash. That depends on the producer's clock,
    /// but unlike [`SequenceGaps::was_away`] it outlasts a restart and a move. Producers that have been idle since `expired_ms`
    /// are forgotten, so old timestamps prove nothing once the deletion is older.
    fn wrote_before_trash(&self, known: &ProducerEntry, expired_ms: i64) -> bool {
        let last_ms = known.batches.back().map_or(known.last_timestamp, |last| last.timestamp);
        self.spec.borrow().config.trashed_ms.is_some_and(|trashed_ms| last_ms.max(expired_ms) <= trashed_ms)
    }

    /// Returns true if a batch is exempt from the check of its sequence number.
    ///
    /// # Errors
    /// `NOT_LEADER_OR_FOLLOWER` for a gap that its producer may still close.
    pub(crate) fn resumes(&self, log: &Log, batch: &RecordBatchHeader, expired_ms: i64) -> Result<bool, AppendError> {
        if !batch.is_idempotent() {
            return Ok(false);
        }
        let id = batch.producer_id;
        let known = log.producers.states().get(id);
        self.sequence_gaps.with(|gaps| {
            if !skips(known, batch) {
                if let Some(gaps) = gaps {
                    gaps.continues(known, batch);
                }
                gaps.take_if(|gaps| gaps.rounds.is_empty() && gaps.returned.is_none());
                return Ok(false);
            }
            let gaps = gaps.get_or_insert_default();
            if gaps.is_real(id, batch.producer_epoch, batch.base_sequence) {
                return Ok(known
                    .is_some_and(|known| gaps.was_away(log, known, id) || self.wrote_before_trash(known, expired_ms)));
            }
            let message = format!("producer {id}: batches before sequence {} are missing", batch.base_sequence);
            Err(AppendError::new(ErrorCode::NotLeaderOrFollower, message))
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns the positions of the batches, each an epoch and a sequence number, at which a gap counts as real.
    fn real_at(sent: &[(i16, i32)]) -> Vec<usize> {
        let mut gaps = SequenceGaps::default();
        (0..sent.len()).filter(|at| gaps.is_real(ProducerId(7), ProducerEpoch(sent[*at].0), sent[*at].1)).collect()
    }

    #[test]
    fn a_gap_is_real_only_at_the_oldest_batch_that_a_producer_repeats() {
        assert_eq!(real_at(&[(0, 31), (0, 32), (0, 30), (0, 31), (0, 30), (1, 5), (1, 5)]), [4, 6]);
        assert_eq!(real_at(&[(0, 31), (0, 32), (0, 32), (0, 32)]), [3], "the producer has given up 31");
    }

    #[test]
    fn the_number_of_producers_is_bounded() {
        let mut gaps = SequenceGaps::default();
        assert!((0..5000).all(|id| !gaps.is_real(ProducerId(id), ProducerEpoch(0), 1)));
        assert_eq!(gaps.rounds.len(), PRODUCERS_MAX);
    }
}
