//! Reports how far the followers of this shard's partitions are behind, for metrics.

use super::Leader;
use coreline_cluster::replication::leading::lag_metrics::Lags;

/// Number of partitions in one step.
const STEP: usize = 32;

impl Leader {
    /// Returns how far the followers of the partitions that this shard leads are behind. Calls `pause` after each short
    /// step, so that other tasks may run.
    pub(crate) async fn report(&self, pause: &impl AsyncFn()) -> Lags {
        let ids = self.partitions();
        let mut lags = Lags::default();
        for step in ids.chunks(STEP) {
            let now = self.now();
            for id in step {
                // A partition that is not loaded has had no new records since the start.
                let Some(ends) = self.shard.store.log(*id).end_offsets() else { continue };
                if let Some(led) = self.led.borrow().get(id) {
                    let found = led.leading.lags(ends.committed.0, now);
                    found.for_each(|(follower, lag)| lags.add(*id, follower, lag));
                }
            }
            pause().await;
        }
        lags
    }
}
