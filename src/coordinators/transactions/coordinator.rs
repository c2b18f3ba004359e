//! The coordinator of one partition of `__transaction_state`: handles events and requests.
//!
//! A request that arrives while the previous transaction is being completed waits for the completion, for up to
//! [`TransactionsConfig::request_wait_ms`]. Kafka answers `CONCURRENT_TRANSACTIONS` at once; its clients then wait 20
//! ms or more before they retry, although the completion takes one or two. As in Kafka 4.2, this check comes before the
//! check of the producer's id and epoch, because the completion may change both: a client that got the response to
//! EndTxn already uses the id and epoch of its next transaction, and a client that did not get it still uses the old
//! ones.

use super::producer_epoch::LAST_EPOCH;
use super::queries::{Described, Listed};
use super::records::{self, ReplayError};
use super::timeouts::{Deadlines, Due, set_timeout};
use super::transaction::{EndCheck, State, Transaction};
use super::{Effects, Event, Now, Producer, Record, Request, Response, Token, TopicPartition};
use crate::coordinator::ListPart;
use crate::unreadable::{Fault, Unreadable};
use coreline_formats::cold::Order;
use coreline_formats::error_code::ErrorCode;
use coreline_formats::ids::{Offset, ProducerId};
use std::collections::BTreeMap;
use std::ops::Bound::{Excluded, Unbounded};
use std::sync::Arc;

/// How many transactional ids one call of [`Coordinator::count_states`] visits.
const COUNTED_MAX: usize = 512;

/// After a load, overdue transactions are aborted after this time. If the disk is full, the log refuses that, and the
/// coordinator is loaded again: without a pause, it would do nothing else.
const ABORTED_AFTER_LOAD_MS: i64 = 1_000;

/// The largest size of what surrounds the partitions of a transaction in its batch, besides the transactional id.
const RECORD_OVERHEAD: usize = 256;

/// The settings of transactions.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct TransactionsConfig {
    /// `transaction.max.timeout.ms`.
    pub max_timeout_ms: i32,
    /// `transactional.id.expiration.ms`.
    pub id_expiration_ms: i64,
    /// `transaction.remove.expired.transaction.cleanup.interval.ms`.
    pub sweep_interval_ms: i64,
    /// How long a request waits for the completion of the previous transaction. The requests of brokers wait only until
    /// its end was decided so long ago.
    pub request_wait_ms: i64,
}

impl Default for TransactionsConfig {
    /// Kafka's defaults.
    fn default() -> Self {
        Self {
            max_timeout_ms: 900_000,
            id_expiration_ms: 604_800_000,
            sweep_interval_ms: 3_600_000,
            request_wait_ms: 1_000,
        }
    }
}

/// A request that waits for the completion of the previous transaction.
#[derive(Debug)]
pub(super) struct WaitingRequest {
    pub(super) token: Token,
    pub(super) request: Request,
    pub(super) until_ms: i64,
}

#[derive(Debug)]
pub(super) struct Entry {
    pub(super) txn: Transaction,
    /// Deadline of the transaction's timeout. Invariant: once loaded, it is set exactly while the transaction is
    /// ongoing, and then also in `deadlines`.
    pub(super) timeout_at: Option<i64>,
    /// In order of arrival. Invariant: empty unless the transaction is prepared.
    pub(super) waiting: Vec<WaitingRequest>,
}

/// The result of handling a request.
enum Verdict {
    Answer(Response),
    /// The request is handled again when the transaction is complete.
    Wait,
}

/// The coordinator of one partition; see the [module](self).
#[derive(Debug)]
pub struct Coordinator {
    pub(super) config: TransactionsConfig,
    /// Leader epoch of the partition; markers contain it.
    coordinator_epoch: i32,
    pub(super) entries: BTreeMap<Arc<str>, Entry>,
    /// Ordered by time, in monotonic milliseconds.
    pub(super) deadlines: Deadlines,
    /// Time of the next search for expired transactional ids.
    pub(super) next_sweep_ms: Option<i64>,
    /// Invariant: none of their ids is in `entries`.
    unreadable: Unreadable,
}

impl Coordinator {
    /// A coordinator without transactional ids.
    pub fn new(config: TransactionsConfig, coordinator_epoch: i32) -> Self {
        Self {
            config,
            coordinator_epoch,
            entries: BTreeMap::new(),
            deadlines: Deadlines::new(),
            next_sweep_ms: None,
            unreadable: Unreadable::default(),
        }
    }

    /// Applies a record of the partition; call it in log order.
    ///
    /// # Errors
    /// The record cannot be decoded. It is noted as [unreadable](Self::unreadable).
    pub fn replay(&mut self, key: &[u8], value: Option<&[u8]>) -> Result<(), ReplayError> {
        // A tombstone has nothing to lose, whatever its key is.
        let replayed = self.apply_record(key, value).or_else(|error| value.map_or(Ok(()), |_| Err(error)));
        let fault =
            |error: &ReplayError| Fault { owner: records::decode_key(key).ok().flatten(), why: error.to_string() };
        self.unreadable.note(key, replayed.as_ref().err().map(fault));
        replayed
    }

    fn apply_record(&mut self, key: &[u8], value: Option<&[u8]>) -> Result<(), ReplayError> {
        let Some(id) = records::decode_key(key)? else { return Ok(()) };
        // Also if the value is unreadable: the timeout of the earlier state could abort a transaction that it has committed.
        self.entries.remove(&id);
        if let Some(value) = value {
            let mut txn = records::decode(value)?;
            txn.restore_last_epoch();
            self.entries.insert(id, Entry { txn, timeout_at: None, waiting: Vec::new() });
        }
        Ok(())
    }

    /// Notes a batch whose records cannot be read as [unreadable](Self::unreadable); call it in log order.
    pub fn note_unreadable_batch(&mut self, offset: Offset, why: &str) {
        self.unreadable.note_batch(offset, why);
    }

    /// Returns the records that could not be replayed. The driver must refuse all requests about their ids.
    pub const fn unreadable(&self) -> &Unreadable {
        &self.unreadable
    }

    /// Called after the last record of the partition was replayed: orders the markers of prepared transactions, and
    /// restarts the timeouts of ongoing ones. A transaction's timeout still counts from its start, but does not end at
    /// once.
    pub fn loaded(&mut self, now: Now, effects: &mut Effects) {
        self.entries.retain(|_, entry| entry.txn.state != State::Dead);
        for (id, entry) in &mut self.entries {
            match entry.txn.state {
                State::Ongoing => {
                    let end_ms = entry.txn.start_ms.saturating_add(i64::from(entry.txn.timeout_ms));
                    let left_ms = end_ms.saturating_sub(now.wall_ms).min(i64::from(entry.txn.timeout_ms));
                    let at = now.monotonic_ms + left_ms.max(ABORTED_AFTER_LOAD_MS);
                    set_timeout(&mut self.deadlines, id, entry, Some(at));
                }
                state if state.is_prepared() => effects.orders.push(entry.txn.marker_order(id, self.coordinator_epoch)),
                _ => {}
            }
        }
        self.next_sweep_ms = Some(now.monotonic_ms + self.config.sweep_interval_ms);
    }

    /// Counts transactional ids by the name of their state, for metrics. There may be many, so one call counts only
    /// some of those after `after`. Returns the last of them, with which the next call begins, or `None` if there are
    /// no more.
    pub fn count_states(&self, after: Option<&str>, counts: &mut BTreeMap<&'static str, u64>) -> Option<Arc<str>> {
        let begin = after.map_or(Unbounded, Excluded);
        for (visited, (id, entry)) in self.entries.range::<str, _>((begin, Unbounded)).enumerate() {
            *counts.entry(entry.txn.state.name()).or_default() += 1;
            if visited + 1 == COUNTED_MAX {
                return Some(id.clone());
            }
        }
        None
    }

    /// Returns when the prepared transaction of an id began, in milliseconds since the Unix epoch, and its partitions.
    pub fn extent_of(&self, id: &Arc<str>) -> Option<(i64, Vec<TopicPartition>)> {
        let txn = &self.entries.get(id).filter(|entry| entry.txn.state.is_prepared())?.txn;
        Some((txn.start_ms, txn.marker_order(id, self.coordinator_epoch).partitions))
    }

    /// Returns the coordinator's epoch unless a commit is decided and not complete.
    pub fn quiet_epoch(&self) -> Option<i32> {
        self.entries.values().all(|entry| entry.txn.state != State::PrepareCommit).then_some(self.coordinator_epoch)
    }

    /// When the next [`Event::Tick`] is due, in monotonic milliseconds.
    pub fn next_deadline(&self) -> Option<i64> {
        self.deadlines.first().map(|(at, ..)| *at).into_iter().chain(self.next_sweep_ms).min()
    }

    /// Handles an event.
    pub fn step(&mut self, now: Now, event: Event, effects: &mut Effects) {
        match event {
            Event::Request { token, request } => self.request(now, token, request, effects),
            Event::Gone(token) => self.drop_request(token),
            Event::MarkersWritten { id, producer } => self.markers_written(now, &id, producer, effects),
            Event::Tick => self.tick(now, effects),
        }
    }

    fn request(&mut self, now: Now, token: Token, request: Request, effects: &mut Effects) {
        let verdict = match &request {
            Request::InitProducerId { id, timeout_ms, expected, fresh } => {
                self.init_producer_id(now, id, *timeout_ms, (*expected, *fresh), effects)
            }
            Request::AddPartitions { id, producer, partitions, verify_only, v2 } => {
                self.add_partitions(now, id, *producer, partitions, (*verify_only, *v2), effects)
            }
            Request::EndTxn { id, producer, commit, v2, fresh } => {
                self.end_txn(now, id, *producer, (*commit, *v2, *fresh), effects)
            }
            Request::Abort(id) => {
                let ongoing = self.entries.get(id).filter(|entry| entry.txn.state == State::Ongoing);
                let producer = ongoing.map(|entry| entry.txn.producer.id);
                if producer.is_some() {
                    self.abort(now, id, effects);
                }
                Verdict::Answer(Response::Abort(producer))
            }
            Request::Describe(id) => {
                let found = self.entries.get(id).map(|entry| Described::from(&entry.txn));
                Verdict::Answer(Response::Describe(found.ok_or(ErrorCode::TransactionalIdNotFound)))
            }
            Request::List { filters, after } => {
                let part = ListPart::of(&self.entries, after.as_deref(), |id, Entry { txn, .. }| {
                    let matches = filters.matches(txn, now.wall_ms);
                    matches.then(|| Listed { id: Arc::clone(id), producer_id: txn.producer.id, state: txn.state })
                });
                Verdict::Answer(Response::List(part))
            }
            Request::Discard(request) => {
                let (described, keys) = self.unreadable.discard(request);
                for key in keys {
                    effects.divide();
                    effects.records.push(Record { key, value: None });
                }
                Verdict::Answer(Response::Discard(described))
            }
        };
        match verdict {
            Verdict::Answer(response) => effects.answers.push((token, response)),
            Verdict::Wait => self.wait_for_completion(now, token, request),
        }
    }

    fn init_producer_id(
        &mut self,
        now: Now,
        id: &Arc<str>,
        timeout_ms: i32,
        (expected, fresh): (Option<Producer>, Option<ProducerId>),
        effects: &mut Effects,
    ) -> Verdict {
        let refused = |code| Verdict::Answer(Response::InitProducerId(Err(code)));
        if timeout_ms <= 0 || timeout_ms > self.config.max_timeout_ms {
            return refused(ErrorCode::InvalidTransactionTimeout);
        }
        if !self.entries.contains_key(id) {
            let Some(fresh) = fresh else { return Verdict::Answer(Response::NeedsProducerId) };
            let txn = Transaction::new(fresh, timeout_ms, now.wall_ms);
            self.entries.insert(Arc::clone(id), Entry { txn, timeout_at: None, waiting: Vec::new() });
        }
        let entry = self.entries.get_mut(id).expect("the id exists or was just created");
        if entry.txn.state.is_prepared() {
            return Verdict::Wait;
        }
        if expected.is_some_and(|expected| !entry.txn.may_continue_as(expected)) {
            return refused(ErrorCode::ProducerFenced);
        }
        if entry.txn.state == State::Ongoing {
            if expected.is_none() {
                return Verdict::Answer(Response::NeedsAbort(entry.txn.producer.id));
            }
            // The producer gives up its own transaction. Its request continues when the abort is complete.
            self.abort(now, id, effects);
        }
        let entry = self.entries.get_mut(id).expect("the id exists");
        if entry.txn.state.is_prepared() {
            return Verdict::Wait;
        }
        match entry.txn.init(expected, fresh, timeout_ms, now.wall_ms) {
            Ok(Some(producer)) => {
                write(id, &entry.txn, effects);
                Verdict::Answer(Response::InitProducerId(Ok(producer)))
            }
            Ok(None) => Verdict::Answer(Response::NeedsProducerId),
            Err(code) => refused(code),
        }
    }

    fn add_partitions(
        &mut self,
        now: Now,
        id: &Arc<str>,
        producer: Producer,
        partitions: &[TopicPartition],
        (verify_only, v2): (bool, bool),
        effects: &mut Effects,
    ) -> Verdict {
        let answer = |outcome| Verdict::Answer(Response::AddPartitions(outcome));
        let Some(entry) = self.entries.get_mut(id) else { return answer(Err(ErrorCode::InvalidProducerIdMapping)) };
        let is_prepared = entry.txn.state.is_prepared();
        if is_prepared && !verify_only {
            return Verdict::Wait;
        }
        if producer.id != entry.txn.producer.id {
            return answer(Err(ErrorCode::InvalidProducerIdMapping));
        }
        // The epoch after the last one only fences. The marker of a transaction with it could not have a higher one.
        if producer != entry.txn.producer || producer.epoch > LAST_EPOCH {
            return answer(Err(ErrorCode::ProducerFenced));
        }
        if is_prepared {
            return Verdict::Wait;
        }
        if verify_only {
            let code = |p| if entry.txn.has(p) { ErrorCode::None } else { ErrorCode::TransactionAbortable };
            return answer(Ok(partitions.iter().map(code).collect()));
        }
        if !partitions.iter().all(|partition| entry.txn.has(partition)) {
            if !has_room(id, &entry.txn, partitions, effects.batch_bytes_max()) {
                tracing::warn!(
                    id = &**id,
                    "failed to add partitions to a transaction: its state would exceed max.message.bytes"
                );
                return answer(Err(ErrorCode::UnknownServerError));
            }
            let begins = entry.txn.state != State::Ongoing;
            entry.txn.add(partitions, v2, now.wall_ms);
            if begins {
                let at = now.monotonic_ms + i64::from(entry.txn.timeout_ms);
                set_timeout(&mut self.deadlines, id, entry, Some(at));
            }
            write(id, &entry.txn, effects);
        }
        answer(Ok(vec![ErrorCode::None; partitions.len()]))
    }

    fn end_txn(
        &mut self,
        now: Now,
        id: &Arc<str>,
        producer: Producer,
        (commit, v2, fresh): (bool, bool, Option<ProducerId>),
        effects: &mut Effects,
    ) -> Verdict {
        let answer = |outcome| Verdict::Answer(Response::EndTxn(outcome));
        let Some(entry) = self.entries.get_mut(id) else { return answer(Err(ErrorCode::InvalidProducerIdMapping)) };
        let ending = if v2 { entry.txn.check_end_v2(producer, commit) } else { entry.txn.check_end(producer, commit) };
        if matches!(ending, Ok(EndCheck::Done) | Err(ErrorCode::InvalidTxnState)) {
            // Another coordinator may have taken over and begun the next transaction: then these answers are about the
            // previous one. They wait for this record, which a coordinator that was replaced cannot commit.
            write(id, &entry.txn, effects);
        }
        match ending {
            Err(code) => answer(Err(code)),
            Ok(EndCheck::Done) => answer(Ok(entry.txn.producer)),
            Ok(EndCheck::Wait) => Verdict::Wait,
            Ok(EndCheck::Prepare) => {
                if v2 && entry.txn.is_exhausted() && fresh.is_none() {
                    return Verdict::Answer(Response::NeedsProducerId);
                }
                entry.txn.prepare(commit, v2, fresh, now.wall_ms);
                let next = entry.txn.after_end();
                self.on_prepared(now, id, effects);
                answer(Ok(next))
            }
        }
    }

    /// Writes the decision to commit or abort, and orders the markers.
    pub(super) fn on_prepared(&mut self, now: Now, id: &Arc<str>, effects: &mut Effects) {
        let entry = self.entries.get_mut(id).expect("the caller has prepared its transaction");
        set_timeout(&mut self.deadlines, id, entry, None);
        write(id, &entry.txn, effects);
        if entry.txn.partitions.is_empty() {
            // Without partitions, there are no markers to write.
            entry.txn.complete(now.wall_ms);
            write(id, &entry.txn, effects);
        } else {
            effects.orders.push(entry.txn.marker_order(id, self.coordinator_epoch));
        }
    }

    fn markers_written(&mut self, now: Now, id: &Arc<str>, producer: Producer, effects: &mut Effects) {
        let Some(entry) = self.entries.get_mut(id) else { return };
        if !entry.txn.state.is_prepared() || entry.txn.producer != producer {
            return;
        }
        entry.txn.complete(now.wall_ms);
        write(id, &entry.txn, effects);
        let mut waiting = std::mem::take(&mut entry.waiting);
        // An older client sends EndTxn only after AddPartitions is answered. So one that has waited is a copy that is about the
        // completed transaction: after an AddPartitions, it would end the next one.
        waiting.order_by_key(|WaitingRequest { request, .. }| !matches!(request, Request::EndTxn { v2: false, .. }));
        for WaitingRequest { token, request, until_ms } in waiting {
            self.deadlines.remove(&(until_ms, Due::RequestWait, Arc::clone(id)));
            self.request(now, token, request, effects);
        }
    }

    fn wait_for_completion(&mut self, now: Now, token: Token, request: Request) {
        let id = request.id().expect("only requests with a transactional id wait");
        let entry = self.entries.get_mut(id).expect("a request waits only for an existing id");
        let mut wait_ms = self.config.request_wait_ms;
        if matches!(request, Request::AddPartitions { v2: true, .. }) {
            // Brokers ask this way, for a limited number of producers at a time. While a node with partitions of many
            // transactions is down, their producers must not keep all others waiting.
            let prepared_for_ms = now.wall_ms.saturating_sub(entry.txn.last_update_ms).max(0);
            wait_ms = wait_ms.saturating_sub(prepared_for_ms).max(0);
        }
        let until_ms = now.monotonic_ms + wait_ms;
        self.deadlines.insert((until_ms, Due::RequestWait, Arc::clone(id)));
        entry.waiting.push(WaitingRequest { token, request, until_ms });
    }

    /// Removes a waiting request. Searches all ids, but there are few waiting requests: usually at most one for each
    /// producer.
    fn drop_request(&mut self, token: Token) {
        for entry in self.entries.values_mut().filter(|entry| !entry.waiting.is_empty()) {
            entry.waiting.retain(|waiting| waiting.token != token);
        }
    }

    /// Checks all invariants.
    ///
    /// # Panics
    /// Panics if an invariant is violated.
    pub fn assert_invariants(&self) {
        for (id, entry) in &self.entries {
            let state = entry.txn.state;
            assert!(
                state.is_prepared() || entry.waiting.is_empty(),
                "{id}: requests wait, but the transaction is {state:?}"
            );
            assert_eq!(
                entry.timeout_at.is_some(),
                state == State::Ongoing,
                "{id}: exactly ongoing transactions have a timeout"
            );
            let timer = entry.timeout_at.map(|at| (at, Due::Timeout, Arc::clone(id)));
            assert!(
                timer.is_none_or(|timer| self.deadlines.contains(&timer)),
                "{id}: the timeout is missing in the deadlines"
            );
            assert!(!state.is_idle() || entry.txn.partitions.is_empty(), "{id}: {state:?} with partitions");
        }
    }
}

impl Request {
    /// The transactional id whose state the request needs.
    pub const fn id(&self) -> Option<&Arc<str>> {
        match self {
            Self::InitProducerId { id, .. }
            | Self::AddPartitions { id, .. }
            | Self::EndTxn { id, .. }
            | Self::Abort(id)
            | Self::Describe(id) => Some(id),
            Self::List { .. } | Self::Discard(_) => None,
        }
    }

    /// The response if the previous transaction is not completed in time.
    pub(super) fn concurrent_error(&self) -> Response {
        let code = ErrorCode::ConcurrentTransactions;
        match self {
            Self::InitProducerId { .. } => Response::InitProducerId(Err(code)),
            Self::AddPartitions { .. } => Response::AddPartitions(Err(code)),
            Self::EndTxn { .. } => Response::EndTxn(Err(code)),
            Self::Abort(_) => Response::Abort(None),
            Self::Describe(_) => Response::Describe(Err(code)),
            Self::List { .. } => Response::List(ListPart { entries: Vec::new(), rest_after: None }),
            Self::Discard(_) => Response::Discard(Vec::new()),
        }
    }
}

/// Returns true if the log takes the records of a transaction with these partitions, until its end: all partitions are
/// in each of them.
fn has_room(id: &str, txn: &Transaction, partitions: &[TopicPartition], batch_bytes_max: usize) -> bool {
    let room = batch_bytes_max.saturating_sub(RECORD_OVERHEAD + id.len());
    let known = txn.partitions.iter().map(|(topic, indexes)| (topic.len(), indexes.len()));
    let added = partitions.iter().map(|(topic, _)| (topic.len(), 1));
    // Nearly all transactions are much smaller, even if each of the new partitions had a topic of its own.
    let bytes_max: usize = known.chain(added).map(|(name, indexes)| name + 16 + 4 * indexes).sum();
    if bytes_max <= room {
        return true;
    }
    let mut all = txn.clone();
    all.add(partitions, true, 0);
    records::encode(&all).len() <= room
}

fn write(id: &str, txn: &Transaction, effects: &mut Effects) {
    effects.records.push(Record { key: records::key(id), value: Some(records::encode(txn)) });
}
