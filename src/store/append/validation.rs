//! Validates appends. Compressed batches are [scanned in steps](super::compressed_scans), and a helper thread does other work that
//! takes long. A partition's appends still reach its log in order.
//!
//! ```text
//! appends of one partition, in order of arrival     a: must be recompressed   b, c: stored unchanged
//!   a ─▶ helper thread …                 ┐
//!   b ─▶ waits for a                     ├─ a is done ─▶ a, b, c are appended to the log
//!   c ─▶ waits for a                     ┘
//! ```
//! An append that needs neither is passed to the log within the call, unless earlier appends of the partition
//! still wait. One with an unknown schema waits for the [registry](super::registered_schemas) in the same way.
//! Back-pressure: the queue of the helper threads is bounded, and the records of unanswered requests count against the
//! shard's memory for requests.

use crate::append::Appender;
use crate::append::registered_schemas::{RegistryStatus, WAIT_MAX};
use crate::partition::Partition;
use crate::partition::pending_appends::{AnswerSender, Outcome, Payload, QueuedAppend};
use crate::types::{AppendError, AppendOrigin, PartitionSpec, TxnAppend};
use bytes::BytesMut;
use coreline_formats::error_code::ErrorCode;
use coreline_formats::ids::TopicId;
use coreline_formats::log::append_validation::{Accepted, Intake, Refused, Unregistered};
use coreline_formats::log::schema_ids::SchemaIds;
use coreline_io::TaskGroup;
use std::rc::Rc;
use std::sync::Arc;

/// What decides about a batch that has to wait: a copy, because the partition's settings may change meanwhile.
#[derive(Clone)]
struct Rules {
    spec: PartitionSpec,
    now_ms: i64,
    own: bool,
}

impl Rules {
    fn intake<'a>(&'a self, schemas: Option<&'a SchemaIds>) -> Intake<'a> {
        Intake { schemas, ..intake_of(&self.spec, self.now_ms, self.own) }
    }
}

impl Appender {
    /// Validates an append and passes it to the log: within this call, unless this append needs a helper thread or a
    /// newer schema, or an earlier one still waits.
    pub(super) fn validate(
        self: &Rc<Self>,
        partition: Rc<Partition>,
        payload: Payload<BytesMut>,
        origin: AppendOrigin,
        sender: AnswerSender,
    ) {
        let (records, txn) = match payload {
            Payload::Batch(records, txn) => (records, txn),
            Payload::Marker(marker) => {
                return self.append_in_turn(&partition, Ok(QueuedAppend::new(Payload::Marker(marker), origin, sender)));
            }
            Payload::Mirrored(batches) => {
                let append = QueuedAppend::new(Payload::Mirrored(batches), origin, sender);
                return self.append_in_turn(&partition, Ok(append));
            }
        };
        let now_ms = origin.now_ms;
        let own = txn.by_coordinator;
        let checked = self.check_at_once(intake_of(&partition.spec.borrow(), now_ms, own), records);
        let checked = match checked {
            Ok(result) if !has_unknown_schemas(&result) => {
                return self.append_in_turn(&partition, outcome(result, txn, origin, sender));
            }
            checked => checked,
        };
        let rules = Rules { spec: partition.spec.borrow().clone(), now_ms, own };
        let place = partition.pending_appends.push(None);
        let is_light = partition.has_light_batches.get();
        let this = self.clone();
        let _detached = self.common.rt.spawn(TaskGroup::Requests, "validate an append", async move {
            let result = match checked {
                Ok(result) => result,
                Err(records) => this.check_heavy(&rules, records, is_light).await,
            };
            let result = match result {
                Err(Refused { unregistered: Some(unregistered), .. }) => {
                    this.check_again(partition.id.topic, &rules, unregistered).await
                }
                result => result,
            };
            *place.borrow_mut() = Some(outcome(result, txn, origin, sender));
            while let Some(mut outcome) = partition.pending_appends.take_ready() {
                outcome.iter_mut().for_each(|append| append.entered = this.common.rt.now());
                this.append_when_loaded(&partition, outcome);
            }
        });
    }

    /// Checks a batch, or returns it if that takes too long for the shard's own thread. The registered schemas are those
    /// that this core knows now.
    fn check_at_once(&self, intake: Intake<'_>, records: BytesMut) -> Result<Result<Accepted, Refused>, BytesMut> {
        let schemas = self.schemas.for_topic(intake.config);
        let intake = Intake { schemas: schemas.as_deref().map(|schemas| &**schemas), ..intake };
        if !intake.is_heavy(&records) {
            return Ok(intake.accept(records));
        }
        match self.small_scans.scan(&intake, &records) {
            Some(found) => intake.accept_scanned(records, found),
            None => Err(records),
        }
    }

    async fn check_heavy(&self, rules: &Rules, records: BytesMut, is_light: bool) -> Result<Accepted, Refused> {
        let scans = if is_light { &self.light_scans } else { &self.heavy_scans };
        let checked = match scans.scan(&self.common.rt, rules.intake(None), &records).await {
            Some(found) => rules.intake(None).accept_scanned(records, found),
            None => Err(records),
        };
        match checked {
            Ok(result) => result,
            Err(records) => self.check_on_helper(rules, records).await,
        }
    }

    async fn check_on_helper(&self, rules: &Rules, records: BytesMut) -> Result<Accepted, Refused> {
        let schemas = self.schemas.for_topic(&rules.spec.config).map(|schemas| Arc::clone(&schemas));
        let rules = rules.clone();
        let work = move || rules.intake(schemas.as_deref()).accept(records);
        let failed = |_| Refused::new(ErrorCode::UnknownServerError, "failed to recompress the records");
        self.common.options.helpers.run(work).await.map_err(failed).and_then(|result| result)
    }

    /// Checks a batch with unknown schemas again, once the registry has told which ones are new.
    async fn check_again(
        &self,
        topic: TopicId,
        rules: &Rules,
        Unregistered { batch, ids }: Unregistered,
    ) -> Result<Accepted, Refused> {
        let registry = self.schemas.refresh(&self.common.rt, topic, &ids).await;
        let result = match self.check_at_once(rules.intake(None), batch) {
            Ok(result) => result,
            Err(records) => self.check_on_helper(rules, records).await,
        };
        let Err(Refused { unregistered: Some(Unregistered { ids, .. }), .. }) = &result else { return result };
        let why = match registry {
            RegistryStatus::UpToDate => {
                self.schemas.record_miss(&self.common.rt, topic, registry, ids);
                return result;
            }
            RegistryStatus::TimedOut => {
                self.schemas.record_miss(&self.common.rt, topic, registry, ids);
                format!("did not respond within {} ms", WAIT_MAX.as_millis())
            }
            RegistryStatus::NotQueried => "was queried for other schemas too recently".to_owned(),
        };
        let topic = rules.spec.topic_name();
        let why = format!(
            "topic {topic} accepts only records with a registered schema, but this broker's schema registry {why}: try again"
        );
        // Clients send the batch again after this error, not after the other one.
        Err(Refused::new(ErrorCode::RequestTimedOut, why))
    }

    /// True if these records do not reach the log within the call: their check takes long, or earlier appends wait.
    pub(super) fn has_to_wait(&self, partition: &Partition, records: &[u8]) -> bool {
        let spec = partition.spec.borrow();
        let intake = intake_of(&spec, self.common.rt.wall_ms(), false);
        !partition.pending_appends.is_empty()
            || (intake.is_heavy(records) && self.small_scans.scan(&intake, records).is_none())
    }

    /// Passes on an append that needs no helper thread. It waits only for earlier appends.
    fn append_in_turn(self: &Rc<Self>, partition: &Rc<Partition>, outcome: Outcome) {
        if partition.pending_appends.is_empty() {
            self.append_when_loaded(partition, outcome);
        } else {
            partition.pending_appends.push(Some(outcome));
        }
    }
}

/// Returns what decides about a batch for a partition, besides the registered schemas.
fn intake_of(spec: &PartitionSpec, now_ms: i64, own: bool) -> Intake<'_> {
    Intake { config: &spec.config, topic: spec.topic_name(), partition: spec.id.index.0, now_ms, own, schemas: None }
}

/// Returns true if a batch was refused only because of schemas that this core does not know.
fn has_unknown_schemas(result: &Result<Accepted, Refused>) -> bool {
    result.as_ref().is_err_and(|refused| refused.unregistered.is_some())
}

fn outcome(result: Result<Accepted, Refused>, txn: TxnAppend, origin: AppendOrigin, sender: AnswerSender) -> Outcome {
    match result {
        Ok(accepted) => Ok(QueuedAppend::new(Payload::Batch(accepted, txn), origin, sender)),
        Err(Refused { code, message, record_errors, .. }) => {
            Err((AppendError { code, message, record_errors }, sender))
        }
    }
}
