//! The active controller compares the reports of all nodes. Nothing of this is stored: nodes repeat their reports, so a
//! new controller has them within one check.
//!
//! | evidence | standing |
//! | --- | --- |
//! | a slow disk, 4 times as slow as the median of the node's peers | [`Standing::Slow`] |
//! | a hung disk, 8 times as slow | [`Standing::Stalled`] |
//! | a stopped core | [`Standing::Stalled`] |
//! | at least 2 followers of a core, and more than half of them, get no response | [`Standing::Stalled`] |

use super::probation::Probation;
use super::self_check::{LeaderCore, Report, Symptom};
use super::{Standing, Thresholds, lower_median};
use coreline_formats::ids::BrokerId;
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

const SLOW_FACTOR: u32 = 4;
const HUNG_FACTOR: u32 = 8;
/// The fewest followers that must find a leader silent: the fault of a single link may be on either side.
const WITNESSES_MIN: usize = 2;
/// A report expires after this many check intervals.
const REPORT_CHECKS: u32 = 5;

/// Why a node is demoted.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Cause {
    /// Its own report.
    Reported(Symptom),
    /// It does not respond to its followers.
    Unresponsive,
}

impl std::fmt::Display for Cause {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match self {
            Self::Reported(Symptom::SlowDisk) => f.write_str("its disk is much slower than those of the other nodes"),
            Self::Reported(Symptom::HungDisk) => f.write_str("a write to its disk hangs"),
            Self::Reported(Symptom::StoppedCore(core)) => write!(f, "its core {core} is not responding"),
            Self::Unresponsive => f.write_str("it is not responding to its followers"),
        }
    }
}

/// What a judgement needs to know of the cluster.
pub trait Cluster {
    /// Returns the other nodes whose disks are compared with that of a node.
    fn peers_of(&self, node: BrokerId) -> Vec<BrokerId>;
    /// Returns the brokers that are in-sync followers of partitions which a core leads.
    fn followers_of(&self, leader: LeaderCore) -> BTreeSet<BrokerId>;
    /// Returns when the last heartbeat of a broker arrived; `None` if it is fenced.
    fn last_heartbeat(&self, broker: BrokerId) -> Option<Duration>;
}

/// See the [module](self). Times are those of the controller's monotonic clock.
#[derive(Clone, Debug)]
pub struct Verdicts {
    thresholds: Thresholds,
    /// When this node became the active controller.
    since: Duration,
    /// The last report of each node, and when it arrived.
    reports: BTreeMap<BrokerId, (Report, Duration)>,
    /// Unresponsive leaders, and when they were found. Once they lead nothing, no follower reports them any more, so only
    /// a heartbeat ends this.
    unresponsive: BTreeMap<BrokerId, Duration>,
    demoted: BTreeMap<BrokerId, Cause>,
    probations: BTreeMap<BrokerId, Probation>,
}

impl Verdicts {
    /// Creates the state of a node that has become the active controller at `now`.
    #[must_use]
    pub fn new(thresholds: Thresholds, now: Duration) -> Self {
        let (reports, unresponsive) = (BTreeMap::new(), BTreeMap::new());
        Self { thresholds, since: now, reports, unresponsive, demoted: BTreeMap::new(), probations: BTreeMap::new() }
    }

    /// Notes the report of a node.
    pub fn reported(&mut self, node: BrokerId, report: Report, now: Duration) {
        self.reports.insert(node, (report, now));
    }

    /// Forgets everything about a broker, because a new process has registered.
    pub fn restarted(&mut self, broker: BrokerId) {
        self.reports.remove(&broker);
        self.unresponsive.remove(&broker);
        self.demoted.remove(&broker);
        self.probations.remove(&broker);
    }

    /// Judges all nodes. Returns those that are demoted for a new cause.
    pub fn judge(&mut self, cluster: &impl Cluster, now: Duration) -> Vec<(BrokerId, Cause)> {
        let interval = self.thresholds.check_interval();
        self.reports.retain(|_, (_, arrived)| now.saturating_sub(*arrived) < interval * REPORT_CHECKS);
        // The first report must not be compared with those that are still on their way.
        if now.saturating_sub(self.since) < interval * 3 / 2 {
            return Vec::new();
        }
        self.find_unresponsive(cluster, now);
        let unresponsive = self.unresponsive.keys().map(|node| (*node, Cause::Unresponsive));
        let reported = self.reports.keys().filter_map(|node| Some((*node, self.confirmed(*node, cluster)?)));
        let demoted: BTreeMap<BrokerId, Cause> = reported.chain(unresponsive).collect();
        demoted.keys().for_each(|node| self.probations.entry(*node).or_default().stalled(now));
        let before = std::mem::replace(&mut self.demoted, demoted);
        let is_new = |(node, cause): &(&BrokerId, &Cause)| before.get(node) != Some(cause);
        self.demoted.iter().filter(is_new).map(|(node, cause)| (*node, *cause)).collect()
    }

    /// Returns the symptom that a node has reported, as far as the comparison with its peers confirms it.
    fn confirmed(&self, node: BrokerId, cluster: &impl Cluster) -> Option<Cause> {
        let slowest = |node| self.reports.get(&node).map_or(Duration::ZERO, |(report, _)| report.slowest_write);
        let symptom = self.reports.get(&node)?.0.symptom?;
        let usual = lower_median(cluster.peers_of(node).into_iter().map(slowest).collect());
        match symptom {
            Symptom::StoppedCore(_) => Some(symptom),
            Symptom::HungDisk if slowest(node) / HUNG_FACTOR > usual => Some(symptom),
            Symptom::HungDisk | Symptom::SlowDisk => (slowest(node) / SLOW_FACTOR > usual).then_some(Symptom::SlowDisk),
        }
        .map(Cause::Reported)
    }

    fn find_unresponsive(&mut self, cluster: &impl Cluster, now: Duration) {
        self.unresponsive.retain(|leader, found| cluster.last_heartbeat(*leader).is_some_and(|heard| heard <= *found));
        let mut witnesses = BTreeMap::<LeaderCore, BTreeSet<BrokerId>>::new();
        for (node, (report, _)) in &self.reports {
            for leader in &report.silent_leaders {
                witnesses.entry(*leader).or_default().insert(*node);
            }
        }
        for (leader, witnesses) in witnesses {
            // This check comes first, because finding the followers visits all partitions.
            if witnesses.len() < WITNESSES_MIN || self.unresponsive.contains_key(&leader.0) {
                continue;
            }
            let followers = cluster.followers_of(leader);
            let agreeing = witnesses.intersection(&followers).count();
            if agreeing >= WITNESSES_MIN && 2 * agreeing > followers.len() {
                self.unresponsive.insert(leader.0, now);
            }
        }
    }

    /// Returns the nodes that are demoted, each with the cause.
    #[must_use]
    pub const fn demoted(&self) -> &BTreeMap<BrokerId, Cause> {
        &self.demoted
    }

    /// Returns the standing of a node.
    #[must_use]
    pub fn standing_of(&self, node: BrokerId, now: Duration) -> Standing {
        match self.demoted.get(&node) {
            Some(Cause::Reported(Symptom::SlowDisk)) => Standing::Slow,
            Some(_) => Standing::Stalled,
            None if self.probations.get(&node).is_some_and(|probation| probation.lasts(now)) => Standing::OnProbation,
            None => Standing::Healthy,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::stalls::{DEFAULT, ms};

    const NOW: Duration = ms(10_000);

    /// Brokers 1 to `count`, which all follow each other.
    struct Brokers {
        count: i32,
        heartbeat: Duration,
    }

    impl Cluster for Brokers {
        fn peers_of(&self, node: BrokerId) -> Vec<BrokerId> {
            (1..=self.count).map(BrokerId).filter(|peer| *peer != node).collect()
        }

        fn followers_of(&self, (leader, _): LeaderCore) -> BTreeSet<BrokerId> {
            self.peers_of(leader).into_iter().collect()
        }

        fn last_heartbeat(&self, _: BrokerId) -> Option<Duration> {
            Some(self.heartbeat)
        }
    }

    fn disk(symptom: Option<Symptom>, slowest_ms: u64) -> Report {
        Report { symptom, slowest_write: ms(slowest_ms), ..Report::default() }
    }

    fn finds_1_silent() -> Report {
        Report { silent_leaders: [(BrokerId(1), 0)].into(), ..Report::default() }
    }

    fn judged(reports: &[Report]) -> Verdicts {
        let mut verdicts = Verdicts::new(DEFAULT, Duration::ZERO);
        (1..).zip(reports).for_each(|(node, report)| verdicts.reported(BrokerId(node), report.clone(), NOW));
        verdicts.judge(&Brokers { count: reports.len() as i32, heartbeat: Duration::ZERO }, NOW);
        verdicts
    }

    #[test]
    fn a_node_is_demoted_only_if_it_differs_from_its_peers() {
        use Standing::{Healthy, Slow, Stalled};
        let (slow, hung, well) = (Some(Symptom::SlowDisk), Some(Symptom::HungDisk), Report::default);
        let cases = [
            (vec![disk(slow, 400), well(), well()], Slow),
            (vec![disk(None, 700), well(), well()], Healthy),
            (vec![disk(slow, 400), disk(None, 100), disk(None, 100)], Healthy),
            (vec![disk(hung, 1300), well(), well()], Stalled),
            (vec![disk(hung, 1300), disk(hung, 1300), well()], Stalled),
            (vec![disk(hung, 1300), disk(None, 200), disk(None, 200)], Slow),
            (vec![disk(hung, 6000), disk(hung, 5000), disk(hung, 5000)], Healthy),
            (vec![disk(Some(Symptom::StoppedCore(1)), 0), well(), well()], Stalled),
            (vec![well(), finds_1_silent(), well()], Healthy),
            (vec![well(), finds_1_silent(), finds_1_silent()], Stalled),
            (vec![well(), finds_1_silent(), finds_1_silent(), well(), well()], Healthy),
        ];
        for (reports, expected) in cases {
            assert_eq!(judged(&reports).standing_of(BrokerId(1), NOW), expected, "{reports:?}");
        }
    }

    #[test]
    fn an_unresponsive_leader_stays_demoted_until_its_next_heartbeat_and_then_serves_a_probation() {
        let mut verdicts = judged(&[Report::default(), finds_1_silent(), finds_1_silent()]);
        let mut standing_at = |now, heartbeat| {
            verdicts.judge(&Brokers { count: 3, heartbeat: ms(heartbeat) }, ms(now));
            verdicts.standing_of(BrokerId(1), ms(now))
        };
        assert_eq!(standing_at(14_000, 9_000), Standing::Stalled);
        assert_eq!(standing_at(14_200, 14_100), Standing::OnProbation);
        assert_eq!(standing_at(19_000, 18_100), Standing::Healthy);
    }

    #[test]
    fn a_new_controller_waits_for_the_reports_of_all_nodes() {
        let (mut verdicts, cluster) = (Verdicts::new(DEFAULT, NOW), Brokers { count: 3, heartbeat: NOW });
        verdicts.reported(BrokerId(1), disk(Some(Symptom::HungDisk), 2000), NOW);
        assert_eq!(verdicts.judge(&cluster, NOW + ms(200)), []);
        assert_eq!(verdicts.judge(&cluster, NOW + ms(400)), [(BrokerId(1), Cause::Reported(Symptom::HungDisk))]);
        assert_eq!(verdicts.judge(&cluster, NOW + ms(600)), []);
    }
}
