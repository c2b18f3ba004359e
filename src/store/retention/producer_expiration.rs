//! Forgets producers that have not written to a partition for `producer.id.expiration.ms`. A timer does this, so that
//! partitions without new writes free the memory, too.
//!
//! Every `producer.id.expiration.check.interval.ms`, all loaded partitions are checked, at most
//! [`AT_A_TIME`] producers in one step. A partition without producers costs one comparison; one that is not loaded has
//! none in memory.

use crate::partition::Log;
use crate::retention::Retention;
use coreline_formats::ids::{PartitionId, ProducerId};
use coreline_formats::log::producer_state::ExpiryStep;
use std::time::Duration;

pub(super) const CHECK_INTERVAL: Duration = Duration::from_secs(600);
/// Producers checked in one step, which takes some tens of microseconds.
const AT_A_TIME: usize = 500;

impl Retention {
    /// Removes expired producers and transaction verifications from all loaded partitions.
    pub(super) async fn expire_producers(&self) {
        let expiration_ms = self.common.options.producer_id_expiration_ms;
        let mut left = 0;
        for id in self.common.partitions.ids() {
            let first = ExpiryStep { most: AT_A_TIME, ..ExpiryStep::all(self.common.rt.wall_ms(), expiration_ms) };
            self.in_steps(id, first, |log, step| log.producers.expire_some(step)).await;
            self.in_steps(id, first, |log, step| log.producers.expire_verifications(step)).await;
            left += self
                .common
                .partitions
                .get(id)
                .and_then(|partition| partition.with(|log| log.producers.states().len()))
                .unwrap_or(0);
        }
        self.common.counters.producers.set(left);
    }

    /// Runs `expire` until all producers of a partition are checked, and lets other tasks run in between. Stops early
    /// if the partition is removed.
    async fn in_steps(
        &self,
        id: PartitionId,
        first: ExpiryStep,
        expire: impl Fn(&mut Log, ExpiryStep) -> Option<ProducerId>,
    ) {
        let mut from = Some(first.from);
        while let Some(next) = from {
            let step = ExpiryStep { from: next, ..first };
            from =
                self.common.partitions.get(id).and_then(|partition| partition.with(|log| expire(log, step)).flatten());
            self.common.rt.yield_if_due().await;
        }
    }
}
