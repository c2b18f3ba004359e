//! What tiered storage needs of a log. The store knows only the local part of a tiered log: its log start offset is the
//! local one, and only [`PartitionLog::advance_local_start`] and the leader move it.

use super::disk_failure_alarm::Patience;
use super::log::PartitionLog;
use crate::LogStore;
use crate::types::{PartitionSpec, ReadError};
use coreline_formats::ids::{LeaderEpoch, Offset, PartitionId};
use coreline_formats::log::retention::{LocalFacts, Policy};
use futures_util::future::LocalBoxFuture;
use std::ops::Range;

impl<'a> PartitionLog<'a> {
    /// Waits a moment for the current group commit, if the disk has light clients. Call it between the turns of a transfer.
    pub async fn yield_to_light_clients(self) {
        if let Some((store, _)) = self.store() {
            store.reader.yield_to_light_clients().await;
        }
    }

    /// Describes a log that leads in `epoch`, and what `policy` would delete of it.
    ///
    /// # Errors
    /// As [`Self::read_local`].
    pub async fn local_facts(self, epoch: LeaderEpoch, policy: Policy) -> Result<LocalFacts, ReadError> {
        self.wait(Patience::UntilHung, |store, id| store.retention.local_facts(id, epoch, policy)).await
    }

    /// Deletes the local records before `start` from a log that leads in `epoch`. Followers do the same.
    ///
    /// # Errors
    /// As [`Self::read_local`].
    pub fn advance_local_start(self, epoch: LeaderEpoch, start: Offset) -> LocalBoxFuture<'a, Result<(), ReadError>> {
        Box::pin(
            self.wait(Patience::UntilOffline, move |store, id| store.retention.advance_local_start(id, epoch, start.0)),
        )
    }

    /// Empties a tiered log that leads in `epoch`, and continues it after `skipped`. The object store must have all its records,
    /// and those offsets. Returns false, and changes nothing, unless the log ends where they begin and has no open transaction.
    ///
    /// # Errors
    /// As [`Self::read_local`].
    pub fn skip_uploaded(
        self,
        epoch: LeaderEpoch,
        skipped: Range<Offset>,
    ) -> LocalBoxFuture<'a, Result<bool, ReadError>> {
        Box::pin(self.wait(Patience::UntilOffline, move |store, id| store.replicas.skip_uploaded(id, epoch, skipped)))
    }
}

impl LogStore {
    /// Returns the spec of a partition of this shard, if its topic is tiered.
    pub fn tiered_spec(&self, id: PartitionId) -> Option<PartitionSpec> {
        let partition = self.common.partitions.get(id)?;
        let spec = partition.spec.borrow();
        spec.config.tiering.is_some().then(|| spec.clone())
    }
}
