//! Has a follower begin its log again if the leader has removed tombstones or transaction markers that it never received.
//! [`coreline_formats::log::compaction::FollowerLog`] decides.
//!
//! ```text
//! records from before the removed end ─┬─▶ the log can continue ─▶ such records are appended for this leader epoch
//!                                      └─▶ it cannot ─▶ it leaves the ISR and the ELR ─▶ it is emptied ─▶ it can continue
//! ```

use crate::Shard;
use coreline_cluster::controller::{Command, CommandError, Outcome};
use coreline_formats::error_code::ErrorCode;
use coreline_formats::ids::{LeaderEpoch, Offset, PartitionId};
use coreline_formats::protocol::replica_fetch::ReplicaFetchPartition;
use coreline_store::ReadError;
use std::cell::RefCell;
use std::collections::BTreeMap;
use std::time::Duration;

/// The old files are deleted if this many other replicas are in sync. Otherwise they may soon be the only copy of some records.
const OTHERS_MIN: usize = 2;
/// The pause after a log could not be emptied.
const AGAIN: Duration = Duration::from_secs(5);

/// The followers of a shard that are known to fit a leader that has removed tombstones: its epoch, and the offset that it told.
#[derive(Default)]
pub(super) struct CheckedLogs(RefCell<BTreeMap<PartitionId, (LeaderEpoch, Offset)>>);

impl CheckedLogs {
    /// Returns true if the records of `fetched` must not be appended before [`Self::check`].
    pub(super) fn must_check(&self, id: PartitionId, fetched: &ReplicaFetchPartition) -> bool {
        fetched.removed_end().is_some_and(|told| {
            self.0.borrow().get(&id).is_none_or(|(epoch, checked)| epoch.0 != fetched.leader_epoch || *checked < told)
        })
    }

    pub(super) fn forget(&self, id: PartitionId) {
        self.0.borrow_mut().remove(&id);
    }

    /// Takes the next step after the leader of `epoch` has told `removed_end`. The caller fetches again in any case.
    pub(super) async fn check(
        &self,
        shard: &Shard,
        id: PartitionId,
        epoch: LeaderEpoch,
        removed_end: Offset,
        is_in_sync: impl Fn(&str, i32) -> bool + 'static,
    ) -> Result<(), ReadError> {
        if shard.store.log(id).continue_log(epoch, removed_end).await? {
            self.0.borrow_mut().insert(id, (epoch, removed_end));
            return Ok(());
        }
        self.forget(id);
        let found = shard.controller.look(|image| {
            let partition = image.partition(id).filter(|partition| partition.leader_epoch == epoch)?;
            Some((partition.is_candidate(shard.node_id()), partition.isr.len()))
        });
        let begun = match found {
            None => return Err(ReadError::new(ErrorCode::NotLeaderOrFollower, "the log does not follow that leader")),
            // Its disk is a copy that it has not recognised. It must not be elected with an empty log.
            Some((true, _)) => stop_being_a_candidate(shard, id).await,
            Some((false, in_sync)) => {
                let keeps_files = in_sync < OTHERS_MIN;
                shard.store.log(id).begin_again(epoch, keeps_files, is_in_sync).await
            }
        };
        if begun.as_ref().is_err_and(|error| error.code != ErrorCode::NotLeaderOrFollower) {
            shard.runtime.sleep(AGAIN).await;
        }
        begun
    }
}

/// Leaves the ISR and the ELR, if another replica can lead. That begins a new leader epoch.
async fn stop_being_a_candidate(shard: &Shard, id: PartitionId) -> Result<(), ReadError> {
    let broker = shard.node_id();
    let epoch = shard.image().last_epoch_of(broker).unwrap_or(-1);
    let command = Command::LoseRecords { broker, epoch, partitions: vec![id], log_ends: Vec::new() };
    let left: Result<(), CommandError> = match shard.controller.submit(command).await {
        Ok(Outcome::Partitions(results)) => results.into_iter().collect(),
        Ok(other) => unreachable!("expected the outcome of partitions, got {other:?}"),
        Err(error) => Err(error),
    };
    left.map_err(|CommandError { code, message }| {
        ReadError::new(code, format!("the replica is outdated, and failed to leave the ISR and the ELR: {message}"))
    })
}

/// Adds the leader's removed end to the response for a follower whose log ends before it. Call this after the records were read.
pub(super) async fn tell_removed_end(
    shard: &Shard,
    id: PartitionId,
    follower_end: Offset,
    response: &mut ReplicaFetchPartition,
) -> Result<(), ReadError> {
    let removed_end = shard.store.log(id).removed_end().await?;
    if follower_end < removed_end {
        response.set_removed_end(removed_end);
    }
    Ok(())
}
