//! The steps of a [reversal](crate::reversal) that the leader of a partition takes.

use super::commands::submit;
use super::fetcher::is_routine;
use super::mirror_on_shard::Running;
use super::partition::{Duty, Partition};
use crate::reversal::{Next, next_step};
use coreline_cluster::controller::commands::{MirrorCommand, RewindStep};
use coreline_cluster::controller::mirrors::SetAside;
use coreline_cluster::settings::topic_config;
use coreline_formats::ids::Offset;
use coreline_store::ReadError;
use futures_util::stream::{self, StreamExt};
use std::rc::Rc;
use std::time::Duration;

/// Each partition that is being set aside has up to 8 MiB in memory.
const AT_ONCE: usize = 2;
const STEPS_IN_A_COMMAND: usize = 1000;
const PAUSE: Duration = Duration::from_millis(50);
/// The pause after a round without progress: a copy that fails may be large.
const RETRY: Duration = Duration::from_secs(1);

impl Running {
    pub(super) async fn keep_rewinding(self: Rc<Self>) {
        loop {
            let has_work = self.has_work.notified();
            let is_pending = |id| self.shard.controller.look(|image| image.mirrors.pending_rewind(id).is_some());
            let pending = self.select(|partition| partition.duty.get() == Duty::Rewind && is_pending(partition.id));
            if pending.is_empty() {
                has_work.await;
                continue;
            }
            let mut pause = RETRY;
            for some in pending.chunks(STEPS_IN_A_COMMAND) {
                let steps = stream::iter(some).map(|partition| self.step_or_note(partition)).buffered(AT_ONCE);
                let steps: Vec<RewindStep> = steps.filter_map(std::future::ready).collect().await;
                if steps.is_empty() {
                    continue;
                }
                match submit(&self.shard, &self.name, MirrorCommand::Rewind(steps)).await {
                    Ok(_) => pause = PAUSE,
                    Err(error) => self.note_problem(error.message),
                }
            }
            self.shard.runtime.sleep(pause).await;
        }
    }

    async fn step_or_note(&self, partition: &Partition) -> Option<RewindStep> {
        self.step(partition).await.unwrap_or_else(|error| {
            if !is_routine(error.code) {
                self.note_problem(format!("cannot rewind {}-{}: {}", partition.key.0, partition.key.1, error.message));
            }
            None
        })
    }

    /// Takes the next step. Returns `None` if it is too early or too late for one.
    async fn step(&self, partition: &Partition) -> Result<Option<RewindStep>, ReadError> {
        let (shard, id, leader_epoch) = (&*self.shard, partition.id, partition.epoch);
        let ends = shard.store.log(id).load_end_offsets().await?;
        let (image, broker) = (shard.image(), shard.node_id());
        let Some((topic, rewind)) = image.topic_by_id(id.topic).zip(image.mirrors.pending_rewind(id)) else {
            return Ok(None);
        };
        if ends.committed != ends.log_end || shard.gate.is_closed(id) {
            return Ok(None);
        }
        let is_compacted = topic_config(&shard.config, &image, topic).0.compacted;
        let copy = match next_step(rewind, broker, ends.log_end.0, is_compacted) {
            Next::SetAside(from) => {
                let (directory, offsets) = shard.store.log(id).set_aside(leader_epoch, Offset(from)).await?;
                let (directory, start, end) = (directory.display().to_string(), offsets.start.0, offsets.end.0);
                tracing::warn!(
                    mirror = self.name,
                    partition = image.partition_name(id),
                    "records from offset {} on were never mirrored, and will be removed: a copy is in {directory}",
                    rewind.common_end
                );
                Some(SetAside { broker, directory, start, end })
            }
            Next::Truncate(to) => {
                shard.store.log(id).rewind(leader_epoch, Offset(to)).await?;
                None
            }
            Next::Finish => {
                // The segment may have more than the log, and nothing looks at it after this step.
                shard.store.log(id).rewind(leader_epoch, ends.log_end).await?;
                None
            }
        };
        Ok(Some(RewindStep { partition: id, leader_epoch, copy }))
    }
}
