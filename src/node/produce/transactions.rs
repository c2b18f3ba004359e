//! Produce within a transaction. Before the first batch of a partition is appended, the coordinator verifies that the
//! partition is in the transaction, or adds it for newer clients (KIP-890).

use super::{
    AckRule, PendingAppend, PendingAppends, Places, ProduceHandler, Refusal, RoutedBatches, Target, TargetBatches,
    is_transactional,
};
use crate::coordinator::transactions::{AddPartitionsOnAppend, VerifyPartitions, add_or_verify};
use crate::cores::partition_requests::{append, txn_states};
use coreline_formats::error_code::ErrorCode;
use coreline_formats::ids::{PartitionId, ProducerEpoch, ProducerId};
use coreline_formats::protocol::produce::TopicOutcome;
use coreline_monitoring::latency::{Stage, Timeline};
use coreline_store::{TxnProducer, TxnState, VerificationGuard};
use std::rc::Rc;

/// Positions of fields in a batch, and the length of its header.
const PRODUCER_ID_AT: usize = 43;
const PRODUCER_EPOCH_AT: usize = 51;
const BASE_SEQUENCE_AT: usize = 53;
const HEADER_LEN: usize = 61;
/// The first version whose clients do not add partitions to transactions themselves.
const TRANSACTIONS_V2_SINCE: i16 = 12;
/// The first version whose clients know `TRANSACTION_ABORTABLE`.
const ABORTABLE_SINCE: i16 = 11;

/// Returns the producer of a batch that is part of a transaction. Returns `None` for other batches, and if the header
/// is cut off.
fn producer_of(batch: &[u8], v2: bool) -> Option<TxnProducer> {
    if !is_transactional(batch) || batch.len() < HEADER_LEN {
        return None;
    }
    Some(TxnProducer {
        producer_id: ProducerId(i64::from_be_bytes(bytes_at(batch, PRODUCER_ID_AT)?)),
        producer_epoch: ProducerEpoch(i16::from_be_bytes(bytes_at(batch, PRODUCER_EPOCH_AT)?)),
        base_sequence: i32::from_be_bytes(bytes_at(batch, BASE_SEQUENCE_AT)?),
        v2,
    })
}

fn bytes_at<const N: usize>(batch: &[u8], at: usize) -> Option<[u8; N]> {
    batch.get(at..at + N)?.try_into().ok()
}

/// A batch that is part of a transaction, and its position in [`RoutedBatches`].
#[derive(Clone, Copy)]
struct TxnBatch {
    target: Target,
    at: usize,
    id: PartitionId,
    producer: TxnProducer,
}

/// Batches whose partition may not be in the transaction yet.
type Unverified = Vec<(TxnBatch, VerificationGuard)>;
/// Batches that are not appended.
type Refused = Vec<(TxnBatch, Refusal)>;

/// Removes refused batches and sets their outcomes.
fn remove_refused(routed: &mut RoutedBatches, mut refused: Refused, outcomes: &mut [TopicOutcome]) {
    // From the end, so that the positions of the others stay valid.
    refused.sort_by_key(|(batch, _)| std::cmp::Reverse((batch.target, batch.at)));
    for (batch, (error, message)) in refused {
        let found = routed.by_target.get_mut(&batch.target).expect("the batch was found there");
        found.batches.remove(batch.at);
        let outcome = found.places.remove(batch.at).outcome(outcomes);
        outcome.error = error;
        outcome.error_message = message;
    }
    routed.by_target.retain(|_, left| !left.batches.is_empty());
}

impl ProduceHandler {
    /// Appends the batches that the transaction allows. The outcomes of the others are already set when this returns.
    pub(super) async fn append_in_transaction(
        &self,
        transactional_id: &str,
        version: i16,
        rule: AckRule,
        mut routed: RoutedBatches,
        outcomes: &mut [TopicOutcome],
        timeline: &mut Timeline,
    ) -> PendingAppends {
        let (unverified, mut refused) = self.find_unverified(version, &routed).await;
        let addition = self.add_on_append(transactional_id, version, &routed, &unverified);
        let more = match addition.filter(|_| refused.is_empty()) {
            Some(addition) => match self.add_and_append(addition, rule, routed, &unverified).await {
                Ok(appends) => return appends,
                Err((code, returned)) => {
                    routed = returned;
                    unverified.iter().filter_map(|(batch, _)| Some((*batch, refusal(code, version)?))).collect()
                }
            },
            None => self.verify(transactional_id, version, &mut routed, unverified).await,
        };
        refused.extend(more);
        remove_refused(&mut routed, refused, outcomes);
        timeline.mark_now(Stage::Handle, || self.shard.runtime.now().nanos);
        self.append(rule, &mut routed, timeline).await
    }

    /// Returns the batches whose transaction is not open in their partition, and the batches that are refused.
    async fn find_unverified(&self, version: i16, routed: &RoutedBatches) -> (Unverified, Refused) {
        let mut batches = Vec::new();
        for (target, of_target) in routed.by_target.iter() {
            for (at, batch) in of_target.batches.iter().enumerate() {
                let producer = producer_of(&batch.records, version >= TRANSACTIONS_V2_SINCE);
                batches.extend(producer.map(|producer| TxnBatch { target: *target, at, id: batch.id, producer }));
            }
        }
        let items = batches.iter().map(|batch| (batch.target.shard, (batch.id, batch.producer))).collect();
        let states = txn_states(&self.shard, items).await;
        let mut unverified = Vec::new();
        let mut refused = Vec::new();
        for (batch, state) in batches.into_iter().zip(states) {
            match state {
                Ok(TxnState::Ongoing) => {}
                Ok(TxnState::Unverified(guard)) => unverified.push((batch, guard)),
                Err(error) => refused.push((batch, (error.code, Some(error.message)))),
            }
        }
        (unverified, refused)
    }

    /// Has the coordinator verify or add the partitions of unverified batches. Returns the batches that it refuses.
    async fn verify(
        &self,
        transactional_id: &str,
        version: i16,
        routed: &mut RoutedBatches,
        unverified: Unverified,
    ) -> Refused {
        let mut refused = Vec::new();
        let codes = self.call_coordinator(transactional_id, version, &unverified).await;
        for ((batch, guard), code) in unverified.into_iter().zip(codes) {
            match refusal(code, version) {
                None => {
                    let found = routed.by_target.get_mut(&batch.target).expect("the batch was found there");
                    found.batches[batch.at].guard = Some(guard);
                }
                Some(refusal) => refused.push((batch, refusal)),
            }
        }
        refused
    }

    /// Returns the request that adds the partitions in the same group commit as the batches. Returns `None` if that is
    /// not possible: the partitions are then added first.
    fn add_on_append(
        &self,
        transactional_id: &str,
        version: i16,
        routed: &RoutedBatches,
        unverified: &Unverified,
    ) -> Option<AddPartitionsOnAppend> {
        let producer = |batch: &TxnBatch| (batch.producer.producer_id, batch.producer.producer_epoch);
        let (first, _) = unverified.first()?;
        let all_here = routed.by_target.keys().all(|target| target.shard == self.shard.id);
        if version < TRANSACTIONS_V2_SINCE
            || !all_here
            || unverified.iter().any(|(batch, _)| producer(batch) != producer(first))
        {
            return None;
        }
        let mut batches = routed.by_target.values().flat_map(|of_target| &of_target.batches);
        if !batches.all(|batch| self.shard.store.log(batch.id).takes_at_once(&batch.records)) {
            return None;
        }
        let partitions = VerifyPartitions {
            transactional_id: transactional_id.to_owned(),
            producer_id: first.producer.producer_id,
            producer_epoch: first.producer.producer_epoch,
            partitions: unverified.iter().map(|(batch, _)| batch.id).collect(),
            verify_only: false,
        };
        AddPartitionsOnAppend::new(&self.transactions, &partitions)
    }

    /// Adds the partitions and appends all batches. If the coordinator refuses, returns its error and the batches.
    async fn add_and_append(
        &self,
        addition: AddPartitionsOnAppend,
        rule: AckRule,
        mut routed: RoutedBatches,
        unverified: &Unverified,
    ) -> Result<PendingAppends, (ErrorCode, RoutedBatches)> {
        for (batch, guard) in unverified {
            let found = routed.by_target.get_mut(&batch.target).expect("the batch was found there");
            found.batches[batch.at].guard = Some(*guard);
        }
        let batches = routed.by_target.values().flat_map(|of_target| &of_target.batches);
        let bytes = batches.map(|batch| batch.records.len()).sum();
        let shard = Rc::clone(&self.shard);
        let now_ms = self.shard.runtime.wall_ms();
        let places: Places = routed.by_target.values().flat_map(|of_target| of_target.places.iter().copied()).collect();
        let append_all = move |added: Result<(), ErrorCode>| -> Result<PendingAppends, (ErrorCode, RoutedBatches)> {
            if let Err(code) = added {
                return Err((code, routed));
            }
            let by_target = std::mem::take(&mut routed.by_target);
            let append_to = |(target, TargetBatches { places, batches }): (Target, TargetBatches)| -> PendingAppend {
                let request = rule.request(target, now_ms, batches);
                let appending = append(&shard, request, shard.runtime.now(), routed.until_committed(target));
                PendingAppend::local(places, appending)
            };
            Ok(by_target.into_iter().map(append_to).collect())
        };
        // `None` means that the node stops and nothing was appended.
        let nothing_appended =
            || Ok(PendingAppends::from([PendingAppend { places, outcome: Box::pin(std::future::ready(None)) }]));
        addition.add_and_append(&self.transactions, bytes, append_all).await.unwrap_or_else(nothing_appended)
    }

    /// Has the coordinator verify or add the partitions of the batches. Returns a code for each batch. Usually one call
    /// is enough, because a request has the batches of one producer.
    async fn call_coordinator(
        &self,
        transactional_id: &str,
        version: i16,
        unverified: &[(TxnBatch, VerificationGuard)],
    ) -> Vec<ErrorCode> {
        let producer =
            |(batch, _): &(TxnBatch, VerificationGuard)| (batch.producer.producer_id, batch.producer.producer_epoch);
        let mut codes = Vec::with_capacity(unverified.len());
        for same in unverified.chunk_by(|a, b| producer(a) == producer(b)) {
            let (producer_id, producer_epoch) = producer(&same[0]);
            let partitions = VerifyPartitions {
                transactional_id: transactional_id.to_owned(),
                producer_id,
                producer_epoch,
                partitions: same.iter().map(|(batch, _)| batch.id).collect(),
                verify_only: version < TRANSACTIONS_V2_SINCE,
            };
            codes.extend(add_or_verify(&self.transactions, partitions).await);
        }
        codes
    }
}

/// Converts the coordinator's code to the error for a producer, as in Kafka. Returns `None` if the code is `NONE`.
fn refusal(code: ErrorCode, version: i16) -> Option<Refusal> {
    let for_client = match code {
        ErrorCode::None => return None,
        ErrorCode::TransactionAbortable if version < ABORTABLE_SINCE => ErrorCode::InvalidTxnState,
        ErrorCode::ProducerFenced => ErrorCode::InvalidProducerEpoch,
        // The previous transaction is not complete yet. Older clients do not retry after this error, so they get
        // another one, after which they retry.
        ErrorCode::ConcurrentTransactions if version >= TRANSACTIONS_V2_SINCE => code,
        ErrorCode::ConcurrentTransactions
        | ErrorCode::CoordinatorLoadInProgress
        | ErrorCode::CoordinatorNotAvailable
        | ErrorCode::NotCoordinator => ErrorCode::NotEnoughReplicas,
        code => code,
    };
    Some((for_client, Some(format!("The partition is not in the transaction: the coordinator returned {code}."))))
}

#[cfg(test)]
mod tests {
    use super::*;
    use ErrorCode as E;

    #[test]
    fn coordinator_errors_become_errors_for_producers() {
        for (code, versions) in [
            // Expected errors in versions 9, 11 and 12.
            (E::None, [None, None, None]),
            (
                E::ConcurrentTransactions,
                [E::NotEnoughReplicas, E::NotEnoughReplicas, E::ConcurrentTransactions].map(Some),
            ),
            (E::CoordinatorLoadInProgress, [Some(E::NotEnoughReplicas); 3]),
            (E::NotCoordinator, [Some(E::NotEnoughReplicas); 3]),
            (E::TransactionAbortable, [E::InvalidTxnState, E::TransactionAbortable, E::TransactionAbortable].map(Some)),
            (E::ProducerFenced, [Some(E::InvalidProducerEpoch); 3]),
            (E::InvalidProducerIdMapping, [Some(E::InvalidProducerIdMapping); 3]),
        ] {
            let found = [9, 11, 12].map(|version| refusal(code, version).map(|(code, _)| code));
            assert_eq!(found, versions, "{code}");
        }
    }
}
