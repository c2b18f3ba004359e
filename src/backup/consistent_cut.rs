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
//!
//! A [lenient](Mode::Lenient) attempt goes on after a failure, and notes what its cut lacks.

use crate::driver::Cluster;
use crate::format::{Gaps, partitions};
use crate::messages::{Call, Ends, Phase, Quiet, Report, Step};
use crate::transaction_hold::HOLD_MAX;
use coreline_cluster::controller::ClusterImage;
use coreline_formats::cold::{Gather, Order};
use coreline_formats::ids::{BrokerId, PartitionId};
use coreline_formats::protocol::topic_name::STATE_TOPIC;
use coreline_formats::{Error, failure};
use coreline_io::Runtime;
use futures_util::future::join_all;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

/// Loading many logs takes long. Nothing waits meanwhile.
const BEGIN_WITHIN: Duration = Duration::from_secs(60);
const METADATA_POLL: Duration = Duration::from_millis(10);

const NO_LEADER: &str = "it has no leader";

/// What an attempt does if a part of the cluster fails.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Mode {
    /// It fails.
    Strict,
    /// It takes a partial backup.
    Lenient,
}

/// The metadata, and the offsets of their partitions. Each partition is either in `ends` or in `gaps`.
pub(crate) struct Cut {
    pub(crate) time_ms: i64,
    pub(crate) image: Arc<ClusterImage>,
    pub(crate) ends: BTreeMap<PartitionId, Ends>,
    pub(crate) gaps: Gaps,
    /// Why it may split a transaction, if it may.
    pub(crate) split: Option<String>,
}

/// The brokers that take part in an attempt.
pub(crate) struct Participants<'a> {
    cluster: &'a dyn Cluster,
    attempt: u64,
    mode: Mode,
    brokers: Vec<BrokerId>,
    /// The last failure of each broker that was not one of single partitions.
    failures: BTreeMap<BrokerId, String>,
}

impl<'a> Participants<'a> {
    /// Begins with all active brokers.
    pub(crate) fn new(cluster: &'a dyn Cluster, attempt: u64, mode: Mode) -> Self {
        let image = cluster.image();
        let brokers = image.brokers.keys().copied().filter(|broker| image.is_active(*broker)).collect();
        Self { cluster, attempt, mode, brokers, failures: BTreeMap::new() }
    }

    /// Sends a call to all of them. Only a strict attempt gets an error.
    pub(crate) async fn ask(&mut self, step: Step, timeout: Duration) -> Result<Report, Error> {
        let call = Call { attempt: self.attempt, step };
        let reports = join_all(self.brokers.iter().map(|broker| self.cluster.call(*broker, &call, timeout))).await;
        for (broker, report) in self.brokers.iter().zip(&reports) {
            self.failures.extend(report.general_failure().map(|why| (*broker, why.clone())));
        }
        match Report::merged(reports) {
            Report { failure: Some(why), .. } if self.mode == Mode::Strict => Err(why.into()),
            report => Ok(report),
        }
    }

    /// Returns what is known before the offsets were read, with those offsets, and what is known after that.
    async fn measure(&mut self) -> Result<(Report, Report), Error> {
        self.ask(Step::Hold, HOLD_MAX).await?;
        let mut reports = vec![self.ask(Step::Drain, HOLD_MAX).await?];
        for phase in [Phase::Offsets, Phase::Records, Phase::Schemas] {
            reports.push(self.ask(Step::Measure(phase), HOLD_MAX).await?);
        }
        Ok((Report::merged(reports), self.ask(Step::Confirm, HOLD_MAX).await?))
    }

    /// Says why the leader of a partition has reported nothing about it.
    fn silence(&self, image: &ClusterImage, id: PartitionId) -> String {
        match image.partition(id).and_then(|partition| image.leader_of(partition)) {
            Some(leader) => self.failures.get(&leader).map_or("it is new, or its leader has changed", String::as_str),
            None => NO_LEADER,
        }
        .to_owned()
    }
}

pub(crate) async fn take(rt: &Runtime, all: &mut Participants<'_>) -> Result<Cut, Error> {
    let (cluster, is_strict) = (all.cluster, all.mode == Mode::Strict);
    // No commit should wait for an attempt that is certain to fail.
    let image = cluster.image();
    for topic in image.topics().filter(|_| is_strict) {
        if let Some(index) = topic.partitions.iter().position(|partition| image.leader_of(partition).is_none()) {
            return Err(failure!("{}-{index}: {NO_LEADER}", topic.name));
        }
    }
    all.ask(Step::Begin, BEGIN_WITHIN).await?;
    // Nor for a broker that does not respond.
    all.brokers.retain(|broker| !all.failures.contains_key(broker));
    let time_ms = rt.wall_ms();
    let measured = all.measure().await;
    // A shard that misses this releases the requests by itself.
    let _ = all.ask(Step::Release, HOLD_MAX).await;
    let (mut before, after) = measured?;
    let deadline = rt.now().plus(HOLD_MAX);
    while cluster.image().index < before.metadata_index.max(after.metadata_index) {
        if rt.now() >= deadline {
            return Err("this broker lags behind the cluster metadata".into());
        }
        rt.sleep(METADATA_POLL).await;
    }
    let image = cluster.image();
    let split = check_quiet(&image, before.coordinators, after.coordinators).err().map(Error::into_message);
    // The offsets of an earlier leader may be outdated.
    let is_current =
        |(id, ends): &(PartitionId, Ends)| image.partition(*id).is_some_and(|p| p.leader_epoch == ends.epoch);
    let ends: BTreeMap<_, _> = before.ends.into_iter().filter(is_current).gather();
    let gap = |id| (id, before.gaps.remove(&id).unwrap_or_else(|| all.silence(&image, id)));
    let gaps: Gaps = partitions(&image).filter(|id| !ends.contains_key(id)).map(gap).gather();
    let first_gap = gaps.first_key_value().map(|(id, why)| format!("{}: {why}", image.partition_name(*id)));
    match first_gap.or(split.clone()) {
        Some(why) if is_strict => Err(why.into()),
        _ => Ok(Cut { time_ms, image, ends, gaps, split }),
    }
}

/// Checks that no commit was under way between two descriptions of the coordinators.
fn check_quiet(image: &ClusterImage, mut before: Vec<Quiet>, mut after: Vec<Quiet>) -> Result<(), Error> {
    before.order();
    after.order();
    if before != after {
        return Err("a transaction was committed, or its coordinator moved, while the offsets were read".into());
    }
    let Some(topic) = image.topic(STATE_TOPIC) else { return Ok(()) };
    for (index, partition) in topic.partitions.iter().enumerate() {
        let current = (topic.partition_id(index), partition.leader_epoch);
        if before.binary_search_by_key(&current, |quiet| (quiet.id, quiet.epoch)).is_err() {
            return Err(failure!(
                "the coordinator of {STATE_TOPIC}-{index} is offline, has moved, or cannot finish a commit"
            ));
        }
    }
    Ok(())
}
