//! Epochs of producers: when a producer gets the next epoch or, after the last one, a new id, and which producers are
//! fenced.

use super::Producer;
use super::transaction::{NO_ID, State, Transaction, version};
use coreline_formats::error_code::ErrorCode;
use coreline_formats::ids::{ProducerEpoch, ProducerId};

/// Stands for no epoch.
pub(super) const NO_EPOCH: ProducerEpoch = ProducerEpoch(-1);
/// The highest epoch that a client gets. The one above it is reserved for fencing.
pub(super) const LAST_EPOCH: ProducerEpoch = ProducerEpoch(i16::MAX - 1);

impl Transaction {
    /// True if clients cannot get a higher epoch with this producer id.
    pub(crate) fn is_exhausted(&self) -> bool {
        self.producer.epoch >= LAST_EPOCH
    }

    /// Initializes the producer, or a new instance of it, and returns its id and epoch. `fresh` is a new producer id,
    /// for when the epochs of the current one are used up.
    ///
    /// # Errors
    /// `PRODUCER_FENCED`. `Ok(None)` means that `fresh` is needed.
    pub fn init(
        &mut self,
        expected: Option<Producer>,
        fresh: Option<ProducerId>,
        timeout_ms: i32,
        now_ms: i64,
    ) -> Result<Option<Producer>, ErrorCode> {
        assert!(self.state.is_idle(), "the previous transaction must be complete");
        let before = self.producer;
        let (next, last_epoch) = match expected {
            Some(Producer { epoch, .. })
                if self.is_exhausted() && epoch != before.epoch && epoch != self.last_epoch =>
            {
                return Err(ErrorCode::ProducerFenced);
            }
            _ if self.is_exhausted() => {
                let Some(id) = fresh else { return Ok(None) };
                (Producer { id, epoch: ProducerEpoch(0) }, expected.map_or(NO_EPOCH, |expected| expected.epoch))
            }
            None => (self.with_bumped_epoch(), NO_EPOCH),
            Some(expected) if before.epoch == NO_EPOCH || expected.epoch == before.epoch => {
                (self.with_bumped_epoch(), before.epoch)
            }
            // A repeated request: the response was lost.
            Some(expected) if expected.epoch == self.last_epoch => (before, self.last_epoch),
            Some(_) => return Err(ErrorCode::ProducerFenced),
        };
        self.set_state(State::Empty, now_ms);
        self.producer = next;
        self.last_epoch = last_epoch;
        self.timeout_ms = timeout_ms;
        self.start_ms = -1;
        Ok(Some(next))
    }

    /// Aborts the transaction without its producer, and fences the producer's epoch.
    pub fn fence(&mut self, now_ms: i64) {
        assert_eq!(self.state, State::Ongoing, "only ongoing transactions are aborted this way");
        // The epoch increases by one, as if a client of version 2 had ended the transaction, even if an older client
        // has started it. Kafka 4.2 does the same. If the transaction has timed out, its producer may continue with the
        // new epoch: by InitProducerId with its old epoch, or by an abort of version 2. If a new instance has caused
        // the abort, the new instance gets the epoch after that, which fences the old one.
        self.last_epoch = self.producer.epoch;
        self.producer = self.with_bumped_epoch();
        self.client_version = version(true);
        self.set_state(State::PrepareAbort, now_ms);
    }

    /// True if a producer that names its current id and epoch may continue with them.
    ///
    /// During a transaction, only the producer that has started it may. Kafka differs here: it aborts the transaction
    /// for a fenced producer, too, and refuses that producer afterwards.
    pub(crate) fn may_continue_as(&self, expected: Producer) -> bool {
        if self.state == State::Ongoing {
            return expected == self.producer;
        }
        self.producer.epoch == NO_EPOCH
            || expected.id == self.producer.id
            || (expected.id == self.previous_id && expected.epoch >= LAST_EPOCH)
    }

    /// Restores the epoch before the last transaction's end, if that end has increased it. Called for each loaded
    /// record. After an InitProducerId there is nothing to restore: it may have come from a new instance, which fences
    /// all older epochs.
    pub(crate) fn restore_last_epoch(&mut self) {
        let has_ended = self.state.is_prepared() || matches!(self.state, State::CompleteCommit | State::CompleteAbort);
        if has_ended && self.client_version >= 2 {
            // Epoch 0 means that the previous producer id was used up.
            self.last_epoch =
                if self.producer.epoch.0 > 0 { ProducerEpoch(self.producer.epoch.0 - 1) } else { LAST_EPOCH };
        }
    }

    /// The producer's id and epoch after the decided end of the transaction.
    pub(crate) fn after_end(&self) -> Producer {
        match self.next_id {
            NO_ID => self.producer,
            id => Producer { id, epoch: ProducerEpoch(0) },
        }
    }

    pub(super) fn with_bumped_epoch(&self) -> Producer {
        Producer { id: self.producer.id, epoch: ProducerEpoch(self.producer.epoch.0.saturating_add(1)) }
    }
}
