//! Chooses a leader by comparing logs, when no in-sync replica of a partition has run without interruption.
//!
//! A broker that restarts may come back with less than it acknowledged, and may be unable to notice. So it moves from the
//! ISR to the eligible replicas when it registers. If only eligible replicas can lead, the partition gets
//! [`NO_LEADER`] and a new leader epoch, in which no log changes. Each candidate then reports its log:
//!
//! ```text
//! candidate   last epoch   end    high watermark
//! 1           4            100    100              short: 2 knows that records up to 180 were committed
//! 2           4            200    180              leads
//! 3           4            190    150              stays eligible
//! ```
//!
//! | reports | the controller elects |
//! | --- | --- |
//! | of all candidates, or of one that has not restarted since it was in sync | at once |
//! | of two or more, so that one bad disk cannot decide | when the sessions of the others have ended, or after the wait |
//! | of one | after the wait; after [`LOADING_MAX`] if another candidate serves clients and is still loading its log |
//!
//! The wait for a [leader whose end the controller has not seen](super::eligible_replica_wait) has no limit.
//!
//! Replicas that are no candidates report, too. While no candidate runs, an unclean election chooses among them by the same
//! order. It needs the report of each one that runs. It passes over a log that cannot be loaded after the wait, or after
//! [`LOADING_MAX`] if all others are empty.
//!
//! The reports are not stored. Brokers repeat them to the next active controller.

use super::elections::NO_LEADER;
use super::eligible_replica_wait::UnwatchedLeaders;
use super::image::{ClusterImage, PartitionImage};
use super::leader_racks::LeaderRacks;
use coreline_formats::ids::{BrokerId, LeaderEpoch, Offset, PartitionId};
use coreline_formats::log::journal::salvage::LogEnd;
use serde::{Deserialize, Serialize};
use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::ops::Bound;
use std::time::Duration;

/// The longest wait for a candidate that serves clients and has not reported: it may have a million logs to load.
pub(crate) const LOADING_MAX: Duration = Duration::from_secs(300);

/// An automatic unclean election waits this many times as long as others: machines take their time to boot.
const UNCLEAN_WAITS: u32 = 10;

/// The high watermark that a replica reports if it knows that it has not been in sync since its log was empty. A controller of
/// release 0.4.0 takes it for the lowest one.
pub const NEVER_IN_SYNC: Offset = Offset(-1);

/// What a candidate reports of one partition.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct LogReport {
    /// The partition.
    pub partition: PartitionId,
    /// The leader epoch in which the partition has no leader. A report of another epoch is ignored.
    pub leader_epoch: LeaderEpoch,
    /// The log; `None` if it cannot be loaded.
    pub log: Option<ReportedLog>,
}

/// The log of a candidate.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ReportedLog {
    /// The log end offset, and the leader epoch of the last record.
    pub end: LogEnd,
    /// The high watermark, or [`NEVER_IN_SYNC`]. After a crash it is that of the last checkpoint.
    pub high_watermark: Offset,
    /// True if the process that reports was in the ISR itself, so that the log cannot have lost records in a restart.
    pub is_uninterrupted: bool,
}

/// The result of a comparison.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Choice {
    /// The next leader.
    pub leader: BrokerId,
    /// Candidates whose logs end below the high watermark of another one. They are not eligible any more.
    pub short: Vec<BrokerId>,
    /// True if the leader has restarted, and no other log was there to compare its own with.
    pub is_unverified: bool,
}

/// A report as the controller keeps it.
#[derive(Clone, Copy, Debug)]
struct Received {
    broker: BrokerId,
    /// The epoch of the registration of the process that has reported.
    broker_epoch: i64,
    leader_epoch: LeaderEpoch,
    /// When that process first reported in this leader epoch.
    at: Duration,
    log: Option<ReportedLog>,
}

/// The reports that the active controller has received in its term. Times are those of its monotonic clock.
#[derive(Clone, Debug)]
pub struct LogReports {
    /// How long an election waits for absent candidates.
    wait: Duration,
    term: u64,
    /// At most one report for each broker.
    received: BTreeMap<PartitionId, Vec<Received>>,
    /// The replicas without whose reports no eligible one is elected.
    pub unwatched: UnwatchedLeaders,
}

/// What a command needs to compare logs.
#[derive(Clone, Copy, Debug)]
pub struct Comparison<'a> {
    /// The reports so far.
    pub reports: &'a LogReports,
    /// The time of the controller's monotonic clock.
    pub now: Duration,
}

impl LogReports {
    /// Creates the state of a controller without reports. An election waits `wait` for absent candidates.
    pub fn new(wait: Duration) -> Self {
        Self { wait, term: 0, received: BTreeMap::new(), unwatched: UnwatchedLeaders::default() }
    }

    /// Notes the reports of the process that has registered a broker with this epoch.
    pub fn note(&mut self, image: &ClusterImage, sender: (BrokerId, i64), reports: &[LogReport], now: Duration) {
        let (broker, broker_epoch) = sender;
        self.begin_term(image);
        if image.brokers.get(&broker).is_none_or(|known| known.epoch != broker_epoch) {
            return;
        }
        for &LogReport { partition, leader_epoch, log } in reports {
            if !image.partition(partition).is_some_and(|known| awaits_reports(known, leader_epoch)) {
                continue;
            }
            let received = self.received.entry(partition).or_default();
            let earlier = received.iter().position(|known| known.broker == broker).map(|at| received.swap_remove(at));
            let repeated = earlier.filter(|r| (r.broker_epoch, r.leader_epoch) == (broker_epoch, leader_epoch));
            received.push(Received { broker, broker_epoch, leader_epoch, at: repeated.map_or(now, |r| r.at), log });
        }
    }

    /// Forgets the reports of those of these partitions that have a leader again, or were deleted.
    pub fn forget_decided(&mut self, image: &ClusterImage, partitions: &[PartitionId]) {
        self.begin_term(image);
        for id in partitions {
            if image.partition(*id).is_none_or(|partition| partition.leader != NO_LEADER) {
                self.received.remove(id);
            }
            if image.partition(*id).is_none_or(|partition| image.leader_of(partition).is_some()) {
                self.unwatched.forget(*id);
            }
        }
    }

    /// Forgets the reports of an earlier term: absent candidates get the whole wait to find the new controller.
    fn begin_term(&mut self, image: &ClusterImage) {
        if std::mem::replace(&mut self.term, image.term) != image.term {
            self.received.clear();
        }
    }

    /// Returns the partitions with reports in ascending order: all, or those that follow `after`.
    pub fn partitions(&self, after: Option<PartitionId>) -> impl Iterator<Item = PartitionId> {
        self.received.range((after.map_or(Bound::Unbounded, Bound::Excluded), Bound::Unbounded)).map(|(id, _)| *id)
    }
}

impl Comparison<'_> {
    /// Returns true if only an unclean election may replace the [last leader](super::eligible_replica_wait) of a partition.
    pub fn awaits_last_leader(&self, image: &ClusterImage, id: PartitionId) -> bool {
        let Some((partition, received)) = image.partition(id).zip(self.reports.received.get(&id)) else { return false };
        let has_reported = |broker| current_report(image, partition, received, broker).is_some();
        self.reports.unwatched.is_awaited(image, id, has_reported)
    }

    /// Returns who leads a partition next; `None` if it has a leader, or the election waits for more reports.
    /// `is_alive` returns true while the session of a broker lasts.
    pub fn choose(&self, image: &ClusterImage, id: PartitionId, is_alive: &dyn Fn(BrokerId) -> bool) -> Option<Choice> {
        let (partition, received) = (image.partition(id)?, self.reports.received.get(&id)?);
        let report_of = |broker| current_report(image, partition, received, broker);
        // Nobody waits for a broker that was removed from the cluster.
        let is_candidate = |broker: &BrokerId| partition.is_candidate(*broker) && image.brokers.contains_key(broker);
        let candidates = || partition.replicas.iter().copied().filter(is_candidate);
        let first = candidates().filter_map(report_of).min_by_key(|report| report.at)?;
        let waited = self.now.saturating_sub(first.at);
        let log_of = |broker: BrokerId| report_of(broker)?.log;
        let logs: Vec<(BrokerId, ReportedLog)> = candidates().filter_map(|b| Some((b, log_of(b)?))).collect();
        let mut missing = candidates().filter(|broker| log_of(*broker).is_none());
        let is_certain = logs.iter().any(|(_, log)| log.is_uninterrupted);
        let is_due = if is_certain || logs.len() == candidates().count() {
            true
        } else if logs.len() > 1 {
            waited >= self.reports.wait || !missing.any(is_alive)
        } else {
            let is_loading = missing.any(|broker| image.is_active(broker) && report_of(broker).is_none());
            waited >= self.reports.wait && (!is_loading || waited >= LOADING_MAX)
        };
        if !is_due {
            return None;
        }
        let (best, short) = rank(&logs);
        // If no log can be loaded, clients get the error of one of them, as from any other leader.
        Some(Choice { leader: best.unwrap_or(first.broker), short, is_unverified: !is_certain && logs.len() < 2 })
    }

    /// Returns the leader of an unclean election that no operator has asked for. While a replica is absent, one that has been in sync
    /// must run, and the election waits a bounded time for those that `may_start`.
    pub fn choose_automatically(
        &self,
        image: &ClusterImage,
        id: PartitionId,
        may_start: &dyn Fn(BrokerId) -> bool,
    ) -> Option<BrokerId> {
        let leader = self.choose_unclean(image, id).ok()??;
        let (partition, received) = (image.partition(id)?, self.reports.received.get(&id)?);
        let replicas = partition.replicas.iter().copied();
        let mut absent =
            replicas.clone().filter(|broker| !image.is_active(*broker) && image.brokers.contains_key(broker));
        if absent.clone().next().is_none() {
            return Some(leader);
        }
        // An empty log may be that of a new disk.
        let was_in_sync = |report: &&Received| {
            !partition.adding.contains(&report.broker)
                && report.log.is_some_and(|log| log.end.offset > Offset(0) && log.high_watermark != NEVER_IN_SYNC)
        };
        let reports = replicas.filter_map(|broker| current_report(image, partition, received, broker));
        let waited = self.now.saturating_sub(reports.filter(was_in_sync).map(|report| report.at).min()?);
        (waited >= self.reports.wait * UNCLEAN_WAITS || !absent.any(may_start)).then_some(leader)
    }

    /// Returns the running replica whose unclean election loses least; `None` if there is none, or a candidate runs.
    ///
    /// # Errors
    /// The broker for whose log the election waits.
    pub(crate) fn choose_unclean(&self, image: &ClusterImage, id: PartitionId) -> Result<Option<BrokerId>, BrokerId> {
        let Some((topic, partition)) = image.topic_by_id(id.topic).zip(image.partition(id)) else { return Ok(None) };
        let order = LeaderRacks::of_topic(image, topic).in_order(image, partition);
        let running = || order.iter().copied().filter(|broker| image.is_active(*broker));
        if partition.leader != NO_LEADER || running().any(|broker| partition.is_candidate(broker)) {
            return Ok(None);
        }
        let received = self.reports.received.get(&id).map_or(&[][..], Vec::as_slice);
        let report_of = |broker| current_report(image, partition, received, broker).ok_or(broker);
        let reports: Vec<_> = running().map(report_of).collect::<Result<_, _>>()?;
        let mut logs: Vec<_> = reports.iter().filter_map(|report| Some((report.broker, report.log?))).collect();
        let has_records = logs.iter().any(|(_, log)| log.end.offset > Offset(0));
        let wait = if has_records { self.reports.wait } else { LOADING_MAX };
        if let Some(unreadable) = reports.iter().find(|r| r.log.is_none() && self.now.saturating_sub(r.at) < wait) {
            return Err(unreadable.broker);
        }
        // A replica that has missed the last unclean election may be longer only by records that were given up then. One
        // that knows no epoch may be such a replica. It has no records of its own to lose, and a leader skips those of a bucket.
        let is_recent = |(_, log): &(BrokerId, ReportedLog)| log.end.epoch >= partition.unclean_epoch;
        if partition.unclean_epoch > LeaderEpoch(0) && logs.iter().any(is_recent) {
            logs.retain(is_recent);
        }
        Ok(rank(&logs).0.or_else(|| running().next()))
    }
}

/// Returns the report that the running process of a broker has made since the partition lost its leader.
fn current_report<'a>(
    image: &ClusterImage,
    partition: &PartitionImage,
    received: &'a [Received],
    broker: BrokerId,
) -> Option<&'a Received> {
    let epoch = image.brokers.get(&broker).filter(|known| !known.fenced)?.epoch;
    received.iter().find(|r| (r.broker, r.broker_epoch) == (broker, epoch) && awaits_reports(partition, r.leader_epoch))
}

/// Returns the broker with the most complete log, and those whose logs end below the high watermark of another one.
fn rank(logs: &[(BrokerId, ReportedLog)]) -> (Option<BrokerId>, Vec<BrokerId>) {
    // The last epoch alone would mislead: a log whose records were all deleted may not know it any more.
    let committed = logs.iter().map(|(_, log)| log.high_watermark).max().unwrap_or_default();
    let (whole, short): (Vec<_>, Vec<_>) = logs.iter().partition(|(_, log)| log.end.offset >= committed);
    // Of equal logs, the first one wins, so that the preferred leader leads.
    let best = whole.into_iter().min_by_key(|(_, log)| Reverse((log.is_uninterrupted, log.end)));
    (best.map(|(broker, _)| broker), short.into_iter().map(|(broker, _)| broker).collect())
}

/// Returns true if a partition has no leader in this leader epoch.
fn awaits_reports(partition: &PartitionImage, leader_epoch: LeaderEpoch) -> bool {
    partition.leader == NO_LEADER && partition.leader_epoch == leader_epoch
}
