//! Prepares partitions for their promotion: aborts the transactions that are still open, and resets each producer of the
//! source whose id a producer of this cluster may have, too. Both take one marker, which replicates like any batch.

use super::mirror_on_shard::Running;
use super::partition::{Duty, Partition, Step};
use crate::local_log;
use coreline_cluster::controller::ClusterImage;
use coreline_cluster::controller::mirrors::schemas::local_logs;
use coreline_formats::log::schema_ids::is_registry_topic;
use coreline_formats::log::synthetic_batches::{ENDED, end_markers};
use coreline_jobs::Rounds;
use coreline_store::{AppendError, MirroredBatches};
use futures_util::stream::{self, StreamExt};
use std::rc::Rc;
use std::time::Duration;

/// Partitions that are sealed at the same time share group commits.
const AT_ONCE: usize = 1024;
const RETRY: Duration = Duration::from_millis(100);

impl Running {
    pub(super) async fn keep_sealing(self: Rc<Self>) {
        let rounds = Rounds::every(&self.shard.runtime, RETRY);
        loop {
            let has_work = self.has_work.notified();
            let waiting = self.select(|partition| partition.awaits(Duty::Seal));
            if waiting.is_empty() {
                has_work.await;
                continue;
            }
            let one = async |partition: Rc<Partition>| {
                if let Err(error) = self.seal(&partition).await {
                    self.note_problem(format!(
                        "cannot promote {}-{}: {}",
                        partition.key.0, partition.key.1, error.message
                    ));
                }
            };
            stream::iter(waiting).for_each_concurrent(AT_ONCE, one).await;
            rounds.pause().await;
        }
    }

    async fn seal(&self, partition: &Partition) -> Result<(), AppendError> {
        let (shard, id) = (&self.shard, partition.id);
        let after = shard.store.log(id).load_end_offsets().await?.log_end;
        // No producer of this cluster will write such a topic, and after a marker no mirror could continue it.
        let stays_a_copy =
            |image: &ClusterImage| is_registry_topic(&partition.key.0) && local_logs(image).next().is_some();
        let early = self
            .shard
            .controller
            .look(|image| image.mirrors.early_producer_ids.filter(|_| !stays_a_copy(image)).unwrap_or(0));
        let mut producers = shard.store.log(id).producers().await?;
        producers.retain(|p| p.current_txn_start_offset.0 >= 0 || p.producer_id.0 < early && p.producer_epoch != ENDED);
        if !partition.awaits(Duty::Seal) || self.shard.gate.is_closed(id) {
            return Ok(());
        }
        if !producers.is_empty() {
            let (ids, now_ms): (Vec<_>, _) =
                (producers.iter().map(|p| p.producer_id).collect(), self.shard.runtime.wall_ms());
            let batches = end_markers(&ids, after.0, partition.epoch, now_ms).collect();
            local_log::append(shard, id, MirroredBatches { after, batches }, now_ms).await?;
        }
        partition.step.replace(Step::Sealed);
        Ok(())
    }
}
