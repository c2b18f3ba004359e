//! Gets new leader epochs for partitions that have [retracted](coreline_store::Offer::Retracted) batches.
//!
//! Each rejected append or move asks again, so a failed request needs no retry of its own.

use crate::Shard;
use coreline_cluster::controller::Command;
use coreline_formats::ids::{LeaderEpoch, PartitionId};
use coreline_io::sync::Notify;
use std::cell::RefCell;
use std::collections::BTreeMap;
use std::rc::Rc;

/// The largest number of partitions in one command.
const RENEWALS_MAX: usize = 10_000;

/// The leader epochs of one shard that must end.
#[derive(Default)]
pub(super) struct EpochRenewals {
    due: RefCell<BTreeMap<PartitionId, LeaderEpoch>>,
    became_due: Notify,
}

impl EpochRenewals {
    pub(super) fn request(&self, id: PartitionId, ending: LeaderEpoch) {
        self.due.borrow_mut().insert(id, ending);
        self.became_due.notify_all();
    }

    /// Sends the requests to the active controller, until the node stops.
    pub(super) async fn run(self: Rc<Self>, shard: Rc<Shard>) {
        let leader = shard.node_id();
        loop {
            let became_due = self.became_due.notified();
            let partitions: Vec<_> = self.due.take().into_iter().take(RENEWALS_MAX).collect();
            let Some(epoch) = shard.image().last_epoch_of(leader).filter(|_| !partitions.is_empty()) else {
                became_due.await;
                continue;
            };
            if let Err(error) = shard.controller.submit(Command::RenewLeaderEpochs { leader, epoch, partitions }).await
            {
                tracing::debug!("failed to begin new leader epochs: {error}");
            }
        }
    }
}
