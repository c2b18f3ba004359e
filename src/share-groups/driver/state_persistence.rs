//! The task of a queue: loads its state from the group coordinator, and writes it back.
//!
//! The task first claims the share-partition, which fences earlier owners. A replaced leader can therefore confirm
//! nothing, but it may still deliver records. To rule that out, each delivery would have to wait for the coordinator.

use super::active_share_partition::Queue;
use super::{Shares, refusal};
use crate::record_delivery_state::SharePartition;
use crate::snapshot::Snapshot;
use coreline_formats::error_code::{CommandError, ErrorCode};
use coreline_formats::ids::{LeaderEpoch, Offset, PartitionId};
use coreline_formats::protocol::share::call::{CLAIM, ShareCallRequest, ShareCallResponse, WRITE};
use coreline_pacing::backoff::Backoff;
use coreline_store::{EpochEnd, ReadError};
use futures_util::future::select;
use std::pin::pin;
use std::rc::Rc;
use std::time::Duration;

/// The pauses before a request to another broker is sent again.
pub(super) const BACKOFF: Backoff = Backoff::new(Duration::from_millis(10), Duration::from_secs(1));
/// How long fetches get the error of a failed load before the next attempt.
const FAILED_FOR: Duration = Duration::from_millis(500);
/// The largest number of ranges of dropped records in one line of the log.
const RANGES_IN_A_LINE: usize = 100;

impl Shares {
    /// Runs until the queue ends.
    pub(super) async fn keep_up(self: Rc<Self>, queue: Rc<Queue>) {
        let work = async {
            let owner_epoch = match self.load(&queue).await {
                Ok(owner_epoch) => owner_epoch,
                Err(error) => return self.fail(&queue, error),
            };
            let (writer, timer) = (pin!(self.write_states(&queue, owner_epoch)), pin!(self.run_timer(&queue)));
            select(select(writer, timer), pin!(self.write_dead_letters(&queue))).await;
        };
        // No version is that high, so this waits for the error.
        select(pin!(queue.is_durable(i64::MAX)), pin!(work)).await;
        if queue.check().is_err() {
            self.shard.runtime.sleep(FAILED_FOR).await;
        }
        self.end(&queue, refusal(ErrorCode::NotLeaderOrFollower));
    }

    /// Claims the share-partition and loads its state. Returns the owner epoch.
    async fn load(self: &Rc<Self>, queue: &Queue) -> Result<i64, CommandError> {
        let epoch = i64::from(queue.leader_epoch.get());
        let claim = || ShareCallRequest { epoch, ..ShareCallRequest::about(CLAIM, &[queue.id]) };
        // These are the codes that consumers survive.
        let claimed = self.insist(queue, claim).await.map_err(|error| match error.code {
            ErrorCode::FencedLeaderEpoch => CommandError::new(ErrorCode::NotLeaderOrFollower, error.message),
            _ => CommandError::new(ErrorCode::UnknownServerError, error.message),
        })?;
        let invalid = |text: String| CommandError::new(ErrorCode::UnknownServerError, text);
        let owner_epoch = *claimed.numbers.first().ok_or_else(|| invalid("The claim has no owner epoch.".into()))?;
        let unreadable = |error: ReadError| match error.code {
            ErrorCode::KafkaStorageError => CommandError::new(error.code, error.message),
            _ => CommandError::new(ErrorCode::NotLeaderOrFollower, error.message),
        };
        let current = LeaderEpoch(queue.leader_epoch.get());
        let mut snapshot = match claimed.payload.is_empty() {
            true => Snapshot::at(self.first_start_offset(&queue.group, queue.id, current).await.map_err(unreadable)?),
            false => Snapshot::decode(&claimed.payload).map_err(|error| invalid(error.to_string()))?,
        };
        let ends = self.shard.store.log(queue.id).load_end_offsets().await.map_err(unreadable)?;
        let current = LeaderEpoch(queue.leader_epoch.get());
        let common_end =
            self.common_end((queue.id, current), &mut snapshot, ends.log_end.0).await.map_err(unreadable)?;
        if common_end < snapshot.end {
            tracing::warn!(group = %queue.group,
                partition = %self.name_of(queue.id),
                "a share group goes back from offset {} to {common_end}: the log does not have the records that it had passed",
                snapshot.end
            );
        }
        let state = SharePartition::restore(&snapshot, common_end, self.settings(&queue.group));
        queue.check()?;
        queue.ends.set(ends);
        queue.state.replace(Some(state));
        self.follow_log_start(queue);
        Ok(owner_epoch)
    }

    /// Returns the offset up to which a stored state is about the records that the log has now, and updates its lineage.
    pub(super) async fn common_end(
        &self,
        (id, current): (PartitionId, LeaderEpoch),
        snapshot: &mut Snapshot,
        log_end: i64,
    ) -> Result<i64, ReadError> {
        let mut common_end = snapshot.end.min(log_end);
        while let Some(epoch) = snapshot.lineage.newest() {
            let EpochEnd { leader_epoch, end_offset } =
                self.shard.store.log(id).offset_for_leader_epoch(epoch, Some(current)).await?;
            if snapshot.lineage.compare((leader_epoch, end_offset), &mut common_end) {
                break;
            }
        }
        if snapshot.lineage.newest().is_none() {
            snapshot.lineage.note(current, Offset(common_end));
        }
        Ok(common_end)
    }

    /// Returns the state to store. The records that it drops are logged before they are gone for good.
    fn next_snapshot(&self, queue: &Queue) -> Option<Snapshot> {
        let (snapshot, dropped) = self.update(queue, |state| (state.snapshot(), std::mem::take(&mut state.dropped)))?;
        self.log_dropped(
            queue,
            &dropped,
            "they have reached share.delivery.count.limit, and the group has no dead-letter topic",
        );
        Some(snapshot)
    }

    /// Logs the first and last offsets of records that are finished without being accepted, and without a dead letter.
    pub(super) fn log_dropped(&self, queue: &Queue, ranges: &[(i64, i64)], why: &str) {
        let text =
            |(first, last): &(i64, i64)| if first == last { first.to_string() } else { format!("{first}-{last}") };
        for ranges in ranges.chunks(RANGES_IN_A_LINE) {
            let offsets = ranges.iter().map(text).collect::<Vec<_>>().join(",");
            tracing::warn!(group = %queue.group, partition = %self.name_of(queue.id), %offsets, "a share group drops records: {why}");
        }
    }

    /// Writes the state whenever it has changed. Returns when the coordinator refuses it.
    async fn write_states(self: &Rc<Self>, queue: &Queue, owner_epoch: i64) {
        loop {
            while queue.durable.get() == queue.version.get() {
                queue.changed.notified().await;
            }
            // Let the other requests of this round add their acknowledgements.
            self.shard.runtime.yield_now().await;
            let mut sequence = 0;
            let write = || {
                sequence = queue.version.get();
                let payload = self.next_snapshot(queue).map(|snapshot| snapshot.encode()).unwrap_or_default();
                ShareCallRequest {
                    epoch: owner_epoch,
                    sequence,
                    payload,
                    ..ShareCallRequest::about(WRITE, &[queue.id])
                }
            };
            if let Err(error) = self.insist(queue, write).await {
                if matches!(error.code, ErrorCode::FencedStateEpoch | ErrorCode::GroupIdNotFound) {
                    return tracing::debug!(group = %queue.group, partition = %queue.id, "a share-partition is fenced");
                }
                tracing::warn!(group = %queue.group, partition = %queue.id, "failed to store a share-partition: {}", error.message);
                return self.fail(queue, CommandError::new(ErrorCode::UnknownServerError, error.message));
            }
            queue.durable.set(sequence);
            queue.written.notify_all();
            self.wake_next(queue);
        }
    }

    /// Sends requests to the coordinator until it gives a final answer.
    async fn insist(
        self: &Rc<Self>,
        queue: &Queue,
        mut request: impl FnMut() -> ShareCallRequest,
    ) -> Result<ShareCallResponse, CommandError> {
        use ErrorCode as E;
        let mut backoff = BACKOFF;
        loop {
            match self.ask_coordinator(ShareCallRequest { group: queue.group.to_string(), ..request() }).await {
                Err(CommandError {
                    code: E::NotCoordinator | E::CoordinatorNotAvailable | E::CoordinatorLoadInProgress | E::RequestTimedOut
                    // The coordinator's metadata is behind. If the topic was deleted, this queue is about to end.
                    | E::UnknownTopicOrPartition,
                    ..
                }) => self.shard.runtime.sleep(backoff.next_pause()).await,
                result => return result,
            }
        }
    }
}
