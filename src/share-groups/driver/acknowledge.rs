//! Applies acknowledgements on the core that owns their partitions, and waits until they are durable.

use super::active_share_partition::Queue;
use super::messages::ShareReply;
use super::{Shares, refusal};
use crate::record_delivery_state::SharePartition;
use coreline_formats::error_code::{CommandError, ErrorCode};
use coreline_formats::ids::PartitionId;
use coreline_formats::protocol::share::{AcknowledgeType, Acknowledgement};
use coreline_io::within;
use coreline_node::net::share_session::SessionKey;
use std::rc::Rc;
use std::time::Duration;

/// How long an acknowledgement waits for its write. Kafka's default for `share.coordinator.write.timeout.ms`.
const DURABLE_WITHIN: Duration = Duration::from_secs(5);

impl Shares {
    /// Applies acknowledgements before it returns. The future waits until they are durable.
    pub(super) fn acknowledge_here(
        self: &Rc<Self>,
        session: &SessionKey,
        all: Vec<(PartitionId, Vec<Acknowledgement>)>,
    ) -> impl Future<Output = ShareReply> + use<> {
        let applied: Vec<_> = all.into_iter().map(|(id, each)| (id, self.apply(session, id, &each))).collect();
        let (shares, deadline) = (Rc::clone(self), self.shard.runtime.now().plus(DURABLE_WITHIN));
        async move {
            let mut results = Vec::with_capacity(applied.len());
            for (id, applied) in applied {
                let confirm = async {
                    let (queue, version) = applied?;
                    let runtime = &shares.shard.runtime;
                    let durable = within(runtime, deadline.since(runtime.now()), queue.is_durable(version));
                    let message = "The group coordinator has not stored the acknowledgements in time. They may still take effect.";
                    durable.await.unwrap_or_else(|| Err(CommandError::new(ErrorCode::RequestTimedOut, message)))
                };
                results.push((id, confirm.await));
            }
            ShareReply::Acknowledge(results)
        }
    }

    /// Applies the acknowledgements of one partition. Returns the version that has them.
    fn apply(
        &self,
        session: &SessionKey,
        id: PartitionId,
        all: &[Acknowledgement],
    ) -> Result<(Rc<Queue>, i64), CommandError> {
        let not_held = || refusal(ErrorCode::InvalidRecordState);
        let Some(queue) = self.find(&session.group, id) else {
            return Err(self.leader_epoch(&self.shard.image(), id).err().unwrap_or_else(not_held));
        };
        let now_ms = self.now_ms();
        let acknowledge = |state: &mut SharePartition| {
            if state.settings.backoff_first_ms > 0 && all.iter().any(|each| each.kind == AcknowledgeType::Release) {
                queue.arm(now_ms + state.settings.backoff_first_ms);
            }
            // The memory for the ranges that this may split was reserved when the records were acquired.
            state.acknowledge(now_ms, &session.member, all)
        };
        self.update(&queue, acknowledge).ok_or_else(not_held)??;
        self.wake_next(&queue);
        let version = queue.request_write();
        Ok((queue, version))
    }
}
