//! Takes batches and markers to their logs. Nothing here awaits, so a log receives its appends in the order of the
//! calls.
//!
//! ```text
//! submit                 finds the partition
//! validate               checks the batch, if need be in steps, or on a helper thread
//! append_in_turn         after earlier appends of the partition
//! append_when_loaded     after its load, which the first append starts
//! append_to_log          answers, or waits for the next group commit
//!   Log::append          recognises duplicates, assigns offsets, adds to the memory of the log
//! ```

mod compressed_scans;
mod registered_schemas;
mod transactions;
mod validation;

use crate::append::compressed_scans::{CompressedScans, SmallScans};
use crate::append::registered_schemas::RegisteredSchemas;
use crate::commit::Committer;
use crate::common::Common;
use crate::partition::pending_appends::{AnswerSender, AppendResult, Outcome, Payload};
use crate::partition::{Partition, Phase};
use crate::recovery::Loader;
use crate::types::{AppendError, AppendOrigin};
use bytes::BytesMut;
use coreline_formats::ids::PartitionId;
use coreline_io::sync::{OneshotReceiver, oneshot};
use std::rc::Rc;

/// Validates appends, and passes them to their logs in order.
pub(crate) struct Appender {
    common: Rc<Common>,
    commits: Rc<Committer>,
    loader: Rc<Loader>,
    schemas: RegisteredSchemas,
    small_scans: SmallScans,
    light_scans: CompressedScans,
    heavy_scans: CompressedScans,
}

impl Appender {
    pub(crate) fn new(common: &Rc<Common>, commits: &Rc<Committer>, loader: &Rc<Loader>) -> Rc<Self> {
        Rc::new(Self {
            common: Rc::clone(common),
            commits: Rc::clone(commits),
            loader: Rc::clone(loader),
            schemas: RegisteredSchemas::new(common.options.schemas.clone()),
            small_scans: SmallScans::default(),
            light_scans: CompressedScans::new(),
            heavy_scans: CompressedScans::new(),
        })
    }

    /// See [`crate::PartitionLog::append`].
    fn submit(
        self: &Rc<Self>,
        id: PartitionId,
        payload: Payload<BytesMut>,
        origin: AppendOrigin,
    ) -> OneshotReceiver<AppendResult> {
        let (sender, receiver) = oneshot();
        self.submit_with(AnswerSender::new(sender, None), id, payload, origin);
        receiver
    }

    /// As [`Self::submit`], but sends the result through `sender`.
    pub(crate) fn submit_with(
        self: &Rc<Self>,
        sender: AnswerSender,
        id: PartitionId,
        payload: Payload<BytesMut>,
        origin: AppendOrigin,
    ) {
        let Some(partition) = self.common.partitions.get_active(id) else {
            sender.send(Err(self.common.partitions.unknown_partition(id)));
            return;
        };
        if !self.common.lifecycle.is_open() {
            sender.send(Err(AppendError::stopping()));
            return;
        }
        if matches!(payload, Payload::Marker(_)) {
            self.commits.favour(id, self.common.rt.now());
        }
        self.validate(partition, payload, origin, sender);
    }

    /// Appends what was validated, or answers with the error. If the partition is not loaded, the append waits for the
    /// load, which the first one starts.
    fn append_when_loaded(self: &Rc<Self>, partition: &Rc<Partition>, outcome: Outcome) {
        let mut append = match outcome {
            Ok(append) if partition.is_ready() => return self.commits.append_to_log(partition, append),
            Ok(append) => Some(append),
            Err((error, sender)) => {
                self.common.counters.count_refused(partition.id.topic);
                sender.send(Err(error));
                return;
            }
        };
        let load = partition.with_phase(|phase| match phase {
            Phase::Unloaded => {
                *phase = Phase::Loading(append.take().into_iter().collect());
                true
            }
            Phase::Loading(queue) => {
                queue.extend(append.take());
                false
            }
            Phase::Ready(_) | Phase::Deleted => false,
        });
        if load {
            self.loader.spawn_load(partition.clone());
        } else if let Some(append) = append {
            self.commits.append_to_log(partition, append);
        }
    }

    /// See [`crate::PartitionLog::takes_at_once`].
    pub(crate) fn takes_at_once(&self, id: PartitionId, records: &[u8]) -> bool {
        self.common
            .partitions
            .get_active(id)
            .is_some_and(|partition| partition.is_ready() && !self.has_to_wait(&partition, records))
    }
}
