//! What tiered storage needs of a log. The store knows only the local part of a tiered log: its log start offset is the
//! local one, and only [`LogStore::advance_local_start`] and the leader move it.

use crate::LogStore;
use crate::types::{PartitionSpec, ReadError};
use coreline_formats::ids::{LeaderEpoch, Offset, PartitionId};
use coreline_formats::log::retention::{LocalFacts, Policy};
use coreline_io::Runtime;
use std::rc::Rc;

impl<R: Runtime> LogStore<R> {
    /// Returns the spec of a partition of this shard, if its topic is tiered.
    #[must_use]
    pub fn tiered_spec(&self, id: PartitionId) -> Option<PartitionSpec> {
        let partition = self.partitions.get(id)?;
        let spec = partition.spec.borrow();
        spec.config.tiering.is_some().then(|| spec.clone())
    }

    /// Describes a log that leads in `epoch`, and what `policy` would delete of it.
    ///
    /// # Errors
    /// As [`LogStore::read`].
    pub async fn local_facts(
        self: &Rc<Self>,
        id: PartitionId,
        epoch: LeaderEpoch,
        policy: Policy,
    ) -> Result<LocalFacts, ReadError> {
        self.retention.local_facts(id, epoch, policy).await
    }

    /// Deletes the local records before `start` from a log that leads in `epoch`. Followers do the same.
    ///
    /// # Errors
    /// As [`LogStore::read`].
    pub async fn advance_local_start(
        self: &Rc<Self>,
        id: PartitionId,
        epoch: LeaderEpoch,
        start: Offset,
    ) -> Result<(), ReadError> {
        self.retention.advance_local_start(id, epoch, start.0).await
    }
}
