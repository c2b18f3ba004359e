//! Truncates the log of a follower for its leader, but not below the high watermark unless an unclean election allows it.
//! [`coreline_cluster::replication::truncation_refusal`] decides. The active controller is told of refusals, and elects again.
//!
//! It also moves the log start for the leader, but gives up no record of a tiered topic unless it sees the cluster's object store.

use crate::Shard;
use coreline_cluster::controller::commands::RefusedTruncation;
use coreline_cluster::controller::partition_names::in_words;
use coreline_cluster::controller::{Command, CommandError, Outcome};
use coreline_cluster::replication::truncation_refusal::{LeaderLog, Relief, Verdict};
use coreline_config::tiering::is_enabled;
use coreline_formats::error_code::ErrorCode;
use coreline_formats::ids::{LeaderEpoch, Offset, PartitionId};
use coreline_io::sync::{Notify, Semaphore};
use coreline_store::{Diverged, ReadError};
use std::cell::RefCell;
use std::collections::BTreeMap;
use std::rc::Rc;
use std::time::Duration;

/// The largest number of refusals in one command.
const REFUSALS_MAX: usize = 10_000;
/// The pause before the same leader is asked again after a refusal. The next leader is asked at once.
const ASK_AGAIN: Duration = Duration::from_secs(1);
/// The pause before a leader that is rewinding its log is asked again.
const REWIND_POLL: Duration = Duration::from_millis(100);
/// The pause before records are set aside again after a failure.
const SET_ASIDE_AGAIN: Duration = Duration::from_secs(5);
/// The shortest time between two warnings that the controller does not decide.
const WARN_AGAIN: Duration = Duration::from_secs(60);

/// Fails if this follower has records before `start` that it must keep although its leader has deleted them. The leader of a tiered
/// partition has only moved them to the object store, which may be a wrong one.
async fn check_dispensable(shard: &Shard, id: PartitionId, start: Offset) -> Result<(), ReadError> {
    // The metadata tell it also while a move hides the log.
    let is_tiered =
        shard.controller.look(|image| image.topic_by_id(id.topic).is_some_and(|topic| is_enabled(&topic.configs)));
    let ends = shard.store.log(id).local_end_offsets();
    if !is_tiered || ends.is_some_and(|ends| ends.log_start >= start.min(ends.log_end)) {
        return Ok(());
    }
    let checked = match shard.store.tiers() {
        Some(tiers) => Box::pin(tiers.check_as_follower()).await.map_err(|error| error.to_string()),
        None => Err("set coreline.remote.storage.url as on the other brokers".to_owned()),
    };
    checked.map_err(|why| {
        let message =
            format!("this replica keeps the records that its leader has uploaded, until it sees that store: {why}");
        ReadError::new(ErrorCode::PolicyViolation, message)
    })
}

/// Moves the start of a follower's log to that of its leader, if that is allowed. Followers must not call the store for this.
pub(super) async fn follow_log_start(
    shard: &Shard,
    id: PartitionId,
    leader_epoch: LeaderEpoch,
    start: Offset,
) -> Result<(), ReadError> {
    check_dispensable(shard, id, start).await?;
    shard.store.log(id).follow_log_start(leader_epoch, start).await
}

/// Where the log of a follower parts from that of its leader, and what is known of the leader's log.
#[derive(Clone, Copy)]
pub(super) struct Divergence {
    pub(super) at: Diverged,
    /// -1 if the leader has not told it.
    pub(super) leader_log_start: Offset,
    /// -1 if the leader has not told it, or the follower has found the divergence itself.
    pub(super) leader_high_watermark: Offset,
}

/// What a shard keeps to guard its truncations.
pub(super) struct TruncationGuard {
    /// The refusals that the controller has not been told of.
    refusals: RefCell<BTreeMap<PartitionId, RefusedTruncation>>,
    has_refusals: Notify,
    /// Held while records are set aside, which takes memory: thousands of partitions may have had an unclean election.
    setting_aside: Rc<Semaphore>,
}

impl Default for TruncationGuard {
    fn default() -> Self {
        Self { refusals: RefCell::default(), has_refusals: Notify::default(), setting_aside: Semaphore::new(1) }
    }
}

impl TruncationGuard {
    /// Removes what the leader does not have, if that is allowed. The caller asks the leader again in
    /// any case. Calls `refused` if it is not allowed.
    pub(super) async fn truncate_if_allowed(
        &self,
        shard: &Shard,
        id: PartitionId,
        leader_epoch: LeaderEpoch,
        divergence: Divergence,
        refused: impl FnOnce(),
    ) -> Result<(), ReadError> {
        let store = &shard.store;
        if shard.controller.look(|image| image.mirrors.pending_rewind(id).is_some()) {
            // The leader truncates for the reversal of a mirror. That counts only once the controller has recorded it.
            shard.runtime.sleep(REWIND_POLL).await;
            return Ok(());
        }
        let diverged = divergence.at;
        let plan = store.log(id).plan_truncation(diverged).await?;
        let leader = LeaderLog { log_start: divergence.leader_log_start, diverged_end: diverged.end };
        let verdict = shard.controller.look(|image| {
            let partition = image.partition(id).filter(|partition| partition.leader_epoch == leader_epoch)?;
            Some((plan.judge(leader, partition, shard.node_id()), partition.is_candidate(shard.node_id())))
        });
        // Otherwise another leader has been elected, which this shard is about to follow.
        let (verdict, may_lead) = verdict
            .ok_or_else(|| ReadError::new(ErrorCode::NotLeaderOrFollower, "the log does not follow that leader"))?;
        match verdict {
            Verdict::Refuse if shard.config.refuses_truncation => {
                let refusal = RefusedTruncation {
                    partition: id,
                    leader_epoch,
                    high_watermark: plan.high_watermark,
                    committed_epoch: plan.committed_epoch,
                    leader_high_watermark: divergence.leader_high_watermark,
                };
                self.refusals.borrow_mut().insert(id, refusal);
                self.has_refusals.notify_all();
                refused();
                shard.runtime.sleep(ASK_AGAIN).await;
                Ok(())
            }
            Verdict::Refuse => {
                let (after, _) = store.log(id).truncate_to(leader_epoch, diverged).await?;
                let name = shard.image().partition_name(id);
                let before = plan.high_watermark;
                tracing::warn!(partition = %name, %before, %after, "committed records were lost: the leader does not have them");
                Ok(())
            }
            Verdict::Truncate => {
                if plan.to < leader.log_start.min(plan.high_watermark) {
                    // These committed records may go only because the leader's log begins after them.
                    check_dispensable(shard, id, leader.log_start).await?;
                }
                if !store.log(id).disk_is_full() {
                    match store.log(id).truncate_to(leader_epoch, diverged).await {
                        // A disk can lack the space for a truncation although no append has found it full.
                        Err(error) if error.code == ErrorCode::KafkaStorageError => {}
                        truncated => return truncated.map(drop),
                    }
                }
                let mut diverged = diverged;
                match plan.relief(leader, may_lead) {
                    Relief::FollowLogStart(start) => follow_log_start(shard, id, leader_epoch, start).await?,
                    Relief::DropLog => {
                        check_dispensable(shard, id, leader.log_start).await?;
                        diverged.end = Offset(plan.log_start.0 - 1);
                    }
                }
                store.log(id).truncate_to(leader_epoch, diverged).await.map(drop)
            }
            Verdict::SetAside(from) => {
                let turn = self.setting_aside.acquire(1).await;
                let truncated = store.log(id).set_aside_and_truncate(leader_epoch, diverged, from).await;
                drop(turn);
                if truncated.as_ref().is_err_and(|error| error.code == ErrorCode::KafkaStorageError) {
                    // What the leader has deleted may make the space for the copy.
                    let followed = follow_log_start(shard, id, leader_epoch, leader.log_start.min(from)).await;
                    shard.runtime.sleep(SET_ASIDE_AGAIN).await;
                    followed?;
                }
                truncated
            }
        }
    }

    /// Tells the active controller of refused truncations, until the node stops.
    pub(super) async fn report_refusals(self: Rc<Self>, shard: Rc<Shard>) {
        let broker = shard.node_id();
        let now = || shard.runtime.now().since_start();
        let mut quiet_until = Duration::ZERO;
        loop {
            let found = self.has_refusals.notified();
            let next = || self.refusals.borrow_mut().pop_first().map(|(_, refusal)| refusal);
            let refusals: Vec<RefusedTruncation> = std::iter::from_fn(next).take(REFUSALS_MAX).collect();
            let image = shard.image();
            let Some(epoch) = image.last_epoch_of(broker).filter(|_| !refusals.is_empty()) else {
                found.await;
                continue;
            };
            let names: Vec<String> = refusals.iter().map(|refusal| image.partition_name(refusal.partition)).collect();
            match shard.controller.submit(Command::RefuseTruncations { broker, epoch, refusals }).await {
                Ok(Outcome::Partitions(results)) => {
                    // The others were decided by another follower's refusal, or are refused and reported again.
                    let decided = names.into_iter().zip(results).filter(|(_, result)| result.is_ok());
                    let names: Vec<String> = decided.map(|(name, _)| name).collect();
                    if !names.is_empty() {
                        tracing::warn!(
                            "refused to truncate {} below the high watermark: the leader lacks committed records. The \
                             active controller has held a new election. Check the disk of that leader",
                            in_words(&names)
                        );
                    }
                }
                Ok(other) => unreachable!("expected the outcome of partitions, got {other:?}"),
                Err(CommandError { message, .. }) if now() >= quiet_until => {
                    quiet_until = now() + WARN_AGAIN;
                    tracing::warn!(
                        "refused to truncate {} below the high watermark, and failed to tell the active controller: \
                         {message}. The leader lacks committed records: stop its broker, so that another replica leads",
                        in_words(&names)
                    );
                }
                Err(_) => {}
            }
        }
    }
}
