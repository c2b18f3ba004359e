//! The state of one transactional id: its producer, and the progress of its transaction.

use super::producer_epoch::{LAST_EPOCH, NO_EPOCH};
use super::{Order, Producer, TopicPartition};
use coreline_formats::error_code::ErrorCode;
use coreline_formats::ids::{ProducerEpoch, ProducerId};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

/// Stands for no producer id.
pub(crate) const NO_ID: ProducerId = ProducerId(-1);

/// State of a transaction. Names and numbers are Kafka's.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum State {
    /// The producer has not started a transaction yet.
    Empty,
    /// The transaction has partitions.
    Ongoing,
    /// The transaction will be committed; its markers are being written.
    PrepareCommit,
    /// The transaction will be aborted; its markers are being written.
    PrepareAbort,
    /// The transaction was committed.
    CompleteCommit,
    /// The transaction was aborted.
    CompleteAbort,
    /// The transactional id has expired. Found only in records: the coordinator deletes such ids at once.
    Dead,
}

impl State {
    /// All states.
    pub const ALL: [Self; 7] = [
        Self::Empty,
        Self::Ongoing,
        Self::PrepareCommit,
        Self::PrepareAbort,
        Self::CompleteCommit,
        Self::CompleteAbort,
        Self::Dead,
    ];

    /// The number in records.
    pub const fn status(self) -> i8 {
        self as i8
    }

    /// The state with this number.
    pub(crate) fn from_status(status: i8) -> Option<Self> {
        Self::ALL.into_iter().find(|state| state.status() == status)
    }

    /// Kafka's name of the state.
    pub const fn name(self) -> &'static str {
        match self {
            Self::Empty => "Empty",
            Self::Ongoing => "Ongoing",
            Self::PrepareCommit => "PrepareCommit",
            Self::PrepareAbort => "PrepareAbort",
            Self::CompleteCommit => "CompleteCommit",
            Self::CompleteAbort => "CompleteAbort",
            Self::Dead => "Dead",
        }
    }

    /// True if the end is decided and the markers are being written.
    pub const fn is_prepared(self) -> bool {
        matches!(self, Self::PrepareCommit | Self::PrepareAbort)
    }

    /// True if there is no transaction in progress.
    pub const fn is_idle(self) -> bool {
        matches!(self, Self::Empty | Self::CompleteCommit | Self::CompleteAbort)
    }

    const fn prepared(commit: bool) -> Self {
        if commit { Self::PrepareCommit } else { Self::PrepareAbort }
    }
}

/// The result of checking an EndTxn request.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum EndCheck {
    /// The transaction, which may have no partitions, can be ended now.
    Prepare,
    /// The transaction has ended this way already: the previous response was lost.
    Done,
    /// The transaction is being completed.
    Wait,
}

/// The state of one transactional id.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Transaction {
    /// The current producer. Its epoch is -1 until the first InitProducerId is done.
    pub producer: Producer,
    /// The producer id before the last change of state, or [`NO_ID`].
    pub previous_id: ProducerId,
    /// The next producer id, while a transaction ends that has used up the epochs of the current one; else [`NO_ID`].
    pub next_id: ProducerId,
    /// The previous epoch, if its owner may still repeat a request whose response was lost; else -1. It is not in
    /// records, see [`Transaction::restore_last_epoch`].
    pub last_epoch: ProducerEpoch,
    /// Maximum duration of a transaction.
    pub timeout_ms: i32,
    /// State of the transaction.
    pub state: State,
    /// Partitions of the transaction; empty unless it is ongoing or prepared.
    pub partitions: BTreeMap<Arc<str>, BTreeSet<i32>>,
    /// Start of the transaction, in wall-clock milliseconds; -1 if there was none.
    pub start_ms: i64,
    /// Time of the last change, in wall-clock milliseconds.
    pub last_update_ms: i64,
    /// `transaction.version` of the client that started or ended the transaction: 0 or 2.
    pub client_version: i16,
}

impl Transaction {
    /// The state of a new transactional id.
    pub fn new(id: ProducerId, timeout_ms: i32, now_ms: i64) -> Self {
        Self {
            producer: Producer { id, epoch: NO_EPOCH },
            previous_id: NO_ID,
            next_id: NO_ID,
            last_epoch: NO_EPOCH,
            timeout_ms,
            state: State::Empty,
            partitions: BTreeMap::new(),
            start_ms: -1,
            last_update_ms: now_ms,
            client_version: 0,
        }
    }

    /// Adds partitions. The first one starts a transaction.
    pub fn add(&mut self, partitions: &[TopicPartition], v2: bool, now_ms: i64) {
        assert!(self.state.is_idle() || self.state == State::Ongoing, "a prepared transaction gets no more partitions");
        if self.state.is_idle() {
            self.start_ms = now_ms;
        }
        self.set_state(State::Ongoing, now_ms);
        self.client_version = version(v2);
        for (topic, index) in partitions {
            match self.partitions.get_mut(topic) {
                Some(indexes) => {
                    indexes.insert(*index);
                }
                None => {
                    self.partitions.insert(topic.clone(), BTreeSet::from([*index]));
                }
            }
        }
    }

    /// True if the partition is in the ongoing transaction.
    pub fn has(&self, (topic, index): &TopicPartition) -> bool {
        self.state == State::Ongoing && self.partitions.get(topic).is_some_and(|indexes| indexes.contains(index))
    }

    /// Checks EndTxn from a client whose epoch stays the same over several transactions (`transaction.version` 0).
    ///
    /// # Errors
    /// `INVALID_PRODUCER_ID_MAPPING`, `PRODUCER_FENCED`, `INVALID_TXN_STATE`.
    pub(crate) fn check_end(&self, producer: Producer, commit: bool) -> Result<EndCheck, ErrorCode> {
        if producer.id != self.producer.id {
            return Err(ErrorCode::InvalidProducerIdMapping);
        }
        if producer.epoch != self.producer.epoch {
            return Err(ErrorCode::ProducerFenced);
        }
        match (self.state, commit) {
            (State::Ongoing, _) => Ok(EndCheck::Prepare),
            (State::CompleteCommit, true) | (State::CompleteAbort, false) => Ok(EndCheck::Done),
            (State::PrepareCommit | State::PrepareAbort, _) => Ok(EndCheck::Wait),
            _ => Err(ErrorCode::InvalidTxnState),
        }
    }

    /// Like [`Transaction::check_end`], for a client whose epoch increases with every transaction
    /// (`transaction.version` 2). The epoch below the current one shows that the request is repeated (KIP-890).
    ///
    /// # Errors
    /// Same as [`Transaction::check_end`].
    pub(crate) fn check_end_v2(&self, producer: Producer, commit: bool) -> Result<EndCheck, ErrorCode> {
        if self.state.is_prepared() {
            // This is a repeated request, or an abort of the next transaction, which has no partitions yet. Which one
            // is known only after the completion.
            return Ok(EndCheck::Wait);
        }
        let current = self.producer;
        let is_previous_epoch = producer.epoch.0.checked_add(1) == Some(current.epoch.0);
        let is_last_of_previous_id =
            producer.id == self.previous_id && producer.epoch == LAST_EPOCH && current.epoch.0 == 0;
        if producer.id != current.id && !is_last_of_previous_id {
            return Err(ErrorCode::InvalidProducerIdMapping);
        }
        let is_repeated = is_previous_epoch || is_last_of_previous_id;
        let has_ended = matches!(self.state, State::CompleteCommit | State::CompleteAbort);
        let valid = producer == current || has_ended && is_repeated;
        if !valid {
            return Err(ErrorCode::ProducerFenced);
        }
        match (self.state, commit) {
            (State::Ongoing, _) | (State::Empty, false) => Ok(EndCheck::Prepare),
            // Clients never get the highest epoch: the coordinator has aborted the transaction, and the producer goes on
            // with another id.
            (State::CompleteAbort, false) if current.epoch.0 == i16::MAX => Ok(EndCheck::Prepare),
            (State::CompleteCommit, true) | (State::CompleteAbort, false) if is_repeated => Ok(EndCheck::Done),
            // The coordinator has aborted the transaction, for example after its timeout: a client that had asked for
            // the abort would not ask for a commit now. After `INVALID_TXN_STATE`, the threads of Kafka Streams would
            // end.
            (State::CompleteAbort, true) if is_repeated => Err(ErrorCode::ProducerFenced),
            // An abort of a transaction without partitions.
            (State::CompleteCommit | State::CompleteAbort, false) if !is_repeated => Ok(EndCheck::Prepare),
            _ => Err(ErrorCode::InvalidTxnState),
        }
    }

    /// Decides the end of the transaction. `fresh` is the next producer id, for when the epochs of the current one are
    /// used up.
    pub fn prepare(&mut self, commit: bool, v2: bool, fresh: Option<ProducerId>, now_ms: i64) {
        if v2 {
            self.last_epoch = self.producer.epoch.min(LAST_EPOCH);
            self.next_id = fresh.filter(|_| self.is_exhausted()).unwrap_or(NO_ID);
            self.producer = self.with_bumped_epoch();
        }
        if self.state != State::Ongoing {
            self.start_ms = now_ms;
        }
        self.client_version = version(v2);
        self.set_state(State::prepared(commit), now_ms);
    }

    /// Completes the transaction after all its markers are written.
    pub fn complete(&mut self, now_ms: i64) {
        let next = match self.state {
            State::PrepareCommit => State::CompleteCommit,
            State::PrepareAbort => State::CompleteAbort,
            other => unreachable!("the end of a transaction in state {} was not decided", other.name()),
        };
        self.set_state(next, now_ms);
        self.partitions.clear();
        if self.next_id != NO_ID {
            self.producer = Producer { id: self.next_id, epoch: ProducerEpoch(0) };
            self.next_id = NO_ID;
        }
    }

    /// The order to write the markers.
    pub(crate) fn marker_order(&self, id: &Arc<str>, coordinator_epoch: i32) -> Order {
        assert!(self.state.is_prepared(), "only prepared transactions need markers");
        let partitions = self.partitions.iter();
        Order {
            id: Arc::clone(id),
            producer: self.producer,
            v2: self.client_version >= 2,
            coordinator_epoch,
            commit: self.state == State::PrepareCommit,
            partitions: partitions
                .flat_map(|(topic, all)| all.iter().map(|index| (Arc::clone(topic), *index)))
                .collect(),
        }
    }

    pub(super) fn set_state(&mut self, state: State, now_ms: i64) {
        // As in Kafka, records contain the producer id before the change.
        self.previous_id = self.producer.id;
        self.state = state;
        // The wall clock may go back.
        self.last_update_ms = self.last_update_ms.max(now_ms);
        if state == State::Empty {
            self.partitions.clear();
        }
    }
}

/// The `transaction.version` in records.
pub(super) const fn version(v2: bool) -> i16 {
    if v2 { 2 } else { 0 }
}
