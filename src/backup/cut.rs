//! Finds one consistent cut across all partitions.
//!
//! ```text
//! Begin   Hold   Drain   Measure offsets   Measure records   Measure schemas   Confirm   Release
//!          [──────────────── EndTxn requests wait, at most 2 s ─────────────────────────────)
//!                  [─────────────── no commit is under way ───────────────────────)
//! ```
//!
//! While no commit is under way, each committed transaction is below all high watermarks with its records and markers. Any other
//! has no commit marker, and a restore aborts it. Holding requests back only makes such a period likely. The proof is that every
//! coordinator is the same after it as before, so a slow or dead node fails the attempt, and cannot spoil the cut.

use crate::driver::Cluster;
use crate::format::partitions;
use crate::messages::{Call, Ends, Phase, Quiet, Report, Step};
use crate::worker::HOLD_MAX;
use coreline_io::Runtime;
use coreline_pure::controller::ClusterImage;
use coreline_pure::ids::PartitionId;
use coreline_pure::protocol::topic_name::STATE_TOPIC;
use futures_util::future::join_all;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

/// Loading many logs takes long. Nothing waits meanwhile.
const BEGIN_WITHIN: Duration = Duration::from_secs(60);
const METADATA_POLL: Duration = Duration::from_millis(10);

/// The metadata, and the offsets of all their partitions.
pub(crate) struct Cut {
    pub(crate) time_ms: i64,
    pub(crate) image: Arc<ClusterImage>,
    pub(crate) ends: BTreeMap<PartitionId, Ends>,
}

/// Sends a call to all active brokers.
pub(crate) async fn ask_all(cluster: &dyn Cluster, call: Call, timeout: Duration) -> Result<Report, String> {
    let image = cluster.image();
    let brokers = image.brokers.keys().filter(|broker| image.is_active(**broker));
    let mut report = Report::merged(join_all(brokers.map(|broker| cluster.call(*broker, &call, timeout))).await);
    report.failure.take().map_or(Ok(report), Err)
}

pub(crate) async fn take<R: Runtime>(rt: &R, cluster: &dyn Cluster, attempt: u64) -> Result<Cut, String> {
    let ask = |step, timeout| ask_all(cluster, Call { attempt, step }, timeout);
    // No commit should wait for an attempt that is certain to fail.
    let image = cluster.image();
    for topic in image.topics() {
        if let Some(index) = topic.partitions.iter().position(|partition| image.leader_of(partition).is_none()) {
            return Err(format!("{}-{index} has no leader", topic.name));
        }
    }
    ask(Step::Begin, BEGIN_WITHIN).await?;
    let time_ms = rt.wall_ms();
    let measured = async {
        ask(Step::Hold, HOLD_MAX).await?;
        let mut reports = vec![ask(Step::Drain, HOLD_MAX).await?];
        for phase in [Phase::Offsets, Phase::Records, Phase::Schemas] {
            reports.push(ask(Step::Measure(phase), HOLD_MAX).await?);
        }
        Ok::<_, String>((Report::merged(reports), ask(Step::Confirm, HOLD_MAX).await?))
    };
    let measured = measured.await;
    // A shard that misses this releases the requests by itself.
    let _ = ask(Step::Release, HOLD_MAX).await;
    let (before, after) = measured?;
    let deadline = rt.now().plus(HOLD_MAX);
    while cluster.image().index < before.metadata_index.max(after.metadata_index) {
        if rt.now() >= deadline {
            return Err("this broker lags behind the cluster metadata".to_owned());
        }
        rt.sleep(METADATA_POLL).await;
    }
    let image = cluster.image();
    check_quiet(&image, before.coordinators, after.coordinators)?;
    Ok(Cut { time_ms, ends: ends_of(&image, before.ends)?, image })
}

/// Checks that no commit was under way between two descriptions of the coordinators.
fn check_quiet(image: &ClusterImage, mut before: Vec<Quiet>, mut after: Vec<Quiet>) -> Result<(), String> {
    before.sort_unstable();
    after.sort_unstable();
    if before != after {
        return Err("a transaction was committed, or its coordinator moved, while the offsets were read".to_owned());
    }
    let Some(topic) = image.topic(STATE_TOPIC) else { return Ok(()) };
    for (index, partition) in topic.partitions.iter().enumerate() {
        let current = (topic.partition_id(index), partition.leader_epoch);
        if before.binary_search_by_key(&current, |quiet| (quiet.id, quiet.epoch)).is_err() {
            return Err(format!("the leader of {STATE_TOPIC}-{index} has changed"));
        }
    }
    Ok(())
}

/// Returns the offsets that the current leaders have reported. Those of an earlier leader may be outdated.
fn ends_of(image: &ClusterImage, reported: Vec<(PartitionId, Ends)>) -> Result<BTreeMap<PartitionId, Ends>, String> {
    let is_current =
        |(id, ends): &(PartitionId, Ends)| image.partition(*id).is_some_and(|p| p.leader_epoch == ends.epoch);
    let ends: BTreeMap<_, _> = reported.into_iter().filter(is_current).collect();
    match partitions(image).find(|id| !ends.contains_key(id)) {
        Some(id) => Err(format!("{} is new, or its leader has changed", image.partition_name(id))),
        None => Ok(ends),
    }
}
