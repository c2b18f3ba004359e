//! The active controller compares the reports of all nodes. Nothing of this is stored: nodes repeat their reports, so a
//! new controller has them within one check.
//!
//! | evidence | standing |
//! | --- | --- |
//! | a slow disk, 4 times as slow as the median of the node's peers | [`Standing::Slow`] |
//! | a hung disk, 8 times as slow | [`Standing::Stalled`] |
//! | a stopped core | [`Standing::Stalled`] |
//! | at least 2 followers of a core, and more than half of them, get no response | [`Standing::Stalled`] |
//! | one follower gets no response, and the controller hears other nodes but not this one | [`Standing::Stalled`] |
//!
//! The last three must also last 4 times as long as the delays that the node's peers have again and again: under overload,
//! a successor would be no better.

use super::leadership_probation::LeadershipProbation;
use super::self_check::{LeaderCore, Report, Symptom};
use super::{Standing, Thresholds, lower_median};
use coreline_formats::cold::Gather;
use coreline_formats::ids::BrokerId;
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

const SLOW_FACTOR: u32 = 4;
const HUNG_FACTOR: u32 = 8;
/// The fewest followers that can prove by themselves that a leader is silent: the fault of a single link may be on either side.
const WITNESSES_MIN: usize = 2;
/// A report expires after this many check intervals.
const REPORT_CHECKS: u32 = 5;
/// For so long a node's recurring delay counts without a new report. Those delays also hold up its reports.
const DELAY_COUNTS_FOR: Duration = Duration::from_secs(10);

/// Returns what remains of a symptom of a disk whose slowest write took `slowest`, if that of other nodes takes `usual`.
pub fn compare_disk(symptom: Symptom, slowest: Duration, usual: Duration) -> Option<Symptom> {
    if symptom == Symptom::HungDisk && slowest / HUNG_FACTOR > usual {
        return Some(symptom);
    }
    (slowest / SLOW_FACTOR > usual).then_some(Symptom::SlowDisk)
}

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
    /// Returns when each other node has last responded to Raft or asked for metadata. Fenced brokers are left out.
    fn last_contacts(&self) -> BTreeMap<BrokerId, Duration>;
    /// Returns the longest time between two contacts of a healthy node.
    fn contact_interval(&self) -> Duration;
}

/// See the [module](self). Times are those of the controller's monotonic clock.
#[derive(Clone, Debug)]
pub struct Verdicts {
    thresholds: Thresholds,
    /// When this node became the active controller.
    since: Duration,
    /// The time of the last judgement.
    judged: Duration,
    /// Since when this node has run without a pause. After one, messages may wait unread in its sockets.
    listens_since: Duration,
    /// The last report of each node, and when it arrived.
    reports: BTreeMap<BrokerId, (Report, Duration)>,
    /// The recurring delay of each node, and when it was reported.
    delays: BTreeMap<BrokerId, (Duration, Duration)>,
    /// Since when a node has had a stopped core, or has been silent for some follower.
    suspected: BTreeMap<BrokerId, Duration>,
    /// Unresponsive leaders, and when they were found. Once they lead nothing, no follower reports them any more, so only
    /// a heartbeat ends this.
    unresponsive: BTreeMap<BrokerId, Duration>,
    demoted: BTreeMap<BrokerId, Cause>,
    probations: BTreeMap<BrokerId, LeadershipProbation>,
}

impl Verdicts {
    /// Creates the state of a node that has become the active controller at `now`.
    pub fn new(thresholds: Thresholds, now: Duration) -> Self {
        let (reports, delays, suspected, unresponsive, demoted, probations) = Default::default();
        let (since, judged, listens_since) = (now, now, now);
        Self { thresholds, since, judged, listens_since, reports, delays, suspected, unresponsive, demoted, probations }
    }

    /// Notes the report of a node.
    pub fn reported(&mut self, node: BrokerId, report: Report, now: Duration) {
        self.delays.insert(node, (report.recurring_delay, now));
        self.reports.insert(node, (report, now));
    }

    /// Forgets everything about a broker, because a new process has registered.
    pub fn restarted(&mut self, broker: BrokerId) {
        self.reports.remove(&broker);
        self.delays.remove(&broker);
        self.suspected.remove(&broker);
        self.unresponsive.remove(&broker);
        self.demoted.remove(&broker);
        self.probations.remove(&broker);
    }

    /// Judges all nodes. Returns those that are demoted for a new cause.
    pub fn judge(&mut self, cluster: &impl Cluster, now: Duration) -> Vec<(BrokerId, Cause)> {
        let interval = self.thresholds.check_interval();
        self.reports.retain(|_, (_, arrived)| now.saturating_sub(*arrived) < interval * REPORT_CHECKS);
        self.delays.retain(|_, (_, arrived)| now.saturating_sub(*arrived) < DELAY_COUNTS_FOR);
        if now.saturating_sub(std::mem::replace(&mut self.judged, now)) > interval * 2 + self.thresholds.slow() {
            self.listens_since = now;
        }
        if !self.has_all_reports(now) {
            return Vec::new();
        }
        self.note_suspects(now);
        self.find_unresponsive(cluster, now);
        let unresponsive = self.unresponsive.keys().map(|node| (*node, Cause::Unresponsive));
        let reported = self.reports.keys().filter_map(|node| Some((*node, self.confirmed(*node, cluster, now)?)));
        let demoted: BTreeMap<BrokerId, Cause> = reported.chain(unresponsive).gather();
        demoted.keys().for_each(|node| self.probations.entry(*node).or_default().stalled(now));
        let before = std::mem::replace(&mut self.demoted, demoted);
        let is_new = |(node, cause): &(&BrokerId, &Cause)| before.get(node) != Some(cause);
        self.demoted.iter().filter(is_new).map(|(node, cause)| (*node, *cause)).collect()
    }

    /// The first report must not be compared with those that are still on their way.
    fn has_all_reports(&self, now: Duration) -> bool {
        now.saturating_sub(self.since) >= self.thresholds.check_interval() * 3 / 2
    }

    /// Returns how long a slow write takes on the peers of a node; `None` while this controller is too new to know.
    pub fn usual_write(&self, node: BrokerId, cluster: &impl Cluster, now: Duration) -> Option<Duration> {
        let slowest = |peer| self.reports.get(&peer).map_or(Duration::ZERO, |(report, _)| report.slowest_write);
        let times = cluster.peers_of(node).into_iter().map(|peer| slowest(peer).max(self.recurring_delay(peer)));
        self.has_all_reports(now).then(|| lower_median(times.collect()))
    }

    fn recurring_delay(&self, node: BrokerId) -> Duration {
        self.delays.get(&node).map_or(Duration::ZERO, |(delay, _)| *delay)
    }

    /// Returns the symptom that a node has reported, as far as the comparison with its peers confirms it.
    fn confirmed(&self, node: BrokerId, cluster: &impl Cluster, now: Duration) -> Option<Cause> {
        let (report, _) = self.reports.get(&node)?;
        match report.symptom? {
            stopped @ Symptom::StoppedCore(_) => self.outlasts_peers(node, cluster, now).then_some(stopped),
            of_disk => compare_disk(of_disk, report.slowest_write, self.usual_write(node, cluster, now)?),
        }
        .map(Cause::Reported)
    }

    fn note_suspects(&mut self, now: Duration) {
        let mut suspects = BTreeSet::new();
        for (node, (report, _)) in &self.reports {
            suspects.extend(matches!(report.symptom, Some(Symptom::StoppedCore(_))).then_some(*node));
            suspects.extend(report.silent_leaders.iter().map(|(leader, _)| *leader));
        }
        let since = |node| (node, self.suspected.get(&node).copied().unwrap_or(now));
        self.suspected = suspects.into_iter().map(since).gather();
    }

    /// Returns true if a suspect has not responded for much longer than its peers are delayed again and again.
    fn outlasts_peers(&self, node: BrokerId, cluster: &impl Cluster, now: Duration) -> bool {
        // No node is suspected much sooner than this.
        let lasted = self.thresholds.stopped() + now.saturating_sub(self.suspected[&node]);
        let delays = cluster.peers_of(node).into_iter().map(|peer| self.recurring_delay(peer));
        lasted / SLOW_FACTOR >= lower_median(delays.collect())
    }

    /// Returns true if this controller does not hear a node either, and is neither paused nor cut off itself.
    fn misses(&self, node: BrokerId, cluster: &impl Cluster, now: Duration) -> bool {
        let mut contacts = cluster.last_contacts();
        let Some(heard) = contacts.remove(&node) else { return false };
        let due = heard.max(self.listens_since) + cluster.contact_interval();
        let hears_others = contacts.is_empty() || contacts.values().any(|other| *other > due + self.thresholds.slow());
        hears_others && now > due + self.thresholds.silent()
    }

    fn find_unresponsive(&mut self, cluster: &impl Cluster, now: Duration) {
        self.unresponsive.retain(|leader, found| cluster.last_heartbeat(*leader).is_some_and(|heard| heard <= *found));
        let mut witnesses = BTreeMap::<LeaderCore, BTreeSet<BrokerId>>::new();
        for (node, (report, _)) in &self.reports {
            for leader in &report.silent_leaders {
                witnesses.entry(*leader).or_default().insert(*node);
            }
        }
        for (core @ (leader, _), witnesses) in witnesses {
            if self.unresponsive.contains_key(&leader) || !self.outlasts_peers(leader, cluster, now) {
                continue;
            }
            let is_missed = self.misses(leader, cluster, now);
            // This check comes first, because finding the followers visits all partitions.
            if witnesses.len() < WITNESSES_MIN && !is_missed {
                continue;
            }
            let followers = cluster.followers_of(core);
            let agreeing = witnesses.intersection(&followers).count();
            if agreeing >= WITNESSES_MIN && 2 * agreeing > followers.len() || agreeing > 0 && is_missed {
                self.unresponsive.insert(leader, now);
            }
        }
    }

    /// Returns the nodes that are demoted, each with the cause.
    pub const fn demoted(&self) -> &BTreeMap<BrokerId, Cause> {
        &self.demoted
    }

    /// Returns the standing of a node.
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
        /// The last contacts of brokers 1, 2 and so on. The next one is the active controller.
        contacts: Vec<Duration>,
    }

    fn brokers(count: i32, heartbeat: Duration) -> Brokers {
        Brokers { count, heartbeat, contacts: Vec::new() }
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

        fn last_contacts(&self) -> BTreeMap<BrokerId, Duration> {
            (1..).map(BrokerId).zip(self.contacts.iter().copied()).collect()
        }

        fn contact_interval(&self) -> Duration {
            ms(500)
        }
    }

    fn disk(symptom: Option<Symptom>, slowest_ms: u64) -> Report {
        Report { symptom, slowest_write: ms(slowest_ms), ..Report::default() }
    }

    fn finds_1_silent() -> Report {
        Report { silent_leaders: [(BrokerId(1), 0)].into(), ..Report::default() }
    }

    fn delayed(recurring_ms: u64) -> Report {
        Report { recurring_delay: ms(recurring_ms), ..Report::default() }
    }

    fn judged(reports: &[Report]) -> Verdicts {
        let mut verdicts = Verdicts::new(DEFAULT, Duration::ZERO);
        (1..).zip(reports).for_each(|(node, report)| verdicts.reported(BrokerId(node), report.clone(), NOW));
        verdicts.judge(&brokers(reports.len() as i32, Duration::ZERO), NOW);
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
            (vec![disk(slow, 900), delayed(300), delayed(300)], Healthy),
            (vec![disk(slow, 900), delayed(300), well()], Slow),
            (vec![well(), finds_1_silent(), well()], Healthy),
            (vec![well(), finds_1_silent(), finds_1_silent()], Stalled),
            (vec![well(), finds_1_silent(), finds_1_silent(), well(), well()], Healthy),
        ];
        for (reports, expected) in cases {
            assert_eq!(judged(&reports).standing_of(BrokerId(1), NOW), expected, "{reports:?}");
        }
    }

    /// Judges these reports at each of the times after [`NOW`]. Returns the first at which broker 1 is demoted.
    fn demoted_at(reports: &[Report], times: &[u64], contacts_at: impl Fn(Duration) -> Vec<Duration>) -> Option<u64> {
        let mut verdicts = Verdicts::new(DEFAULT, Duration::ZERO);
        times.iter().copied().find(|after| {
            let now = NOW + ms(*after);
            (1..).zip(reports).for_each(|(node, report)| verdicts.reported(BrokerId(node), report.clone(), now));
            verdicts.judge(&Brokers { contacts: contacts_at(now), ..brokers(3, Duration::ZERO) }, now);
            verdicts.standing_of(BrokerId(1), now) == Standing::Stalled
        })
    }

    fn every_check() -> Vec<u64> {
        (0..8000).step_by(200).collect()
    }

    #[test]
    fn one_witness_suffices_only_if_a_controller_that_hears_others_misses_the_leader_too() {
        let (reports, long_ago) = ([Report::default(), Report::default(), finds_1_silent()], ms(1));
        assert_eq!(demoted_at(&reports, &every_check(), |now| vec![long_ago, now]), Some(1200));
        assert_eq!(
            demoted_at(&reports, &every_check(), |now| vec![now - ms(500), now]),
            None,
            "the witness is cut off"
        );
        assert_eq!(demoted_at(&reports, &every_check(), |_| vec![long_ago; 2]), None, "the controller is cut off");
        let paused = [0, 200, 2000, 2200, 4000, 4200];
        assert_eq!(demoted_at(&reports, &paused, |now| vec![long_ago, now]), None, "the controller hardly runs");
        assert_eq!(demoted_at(&[], &every_check(), |now| vec![long_ago, now]), None, "no follower waits");
    }

    #[test]
    fn under_overload_a_pause_must_last_4_times_as_long_as_those_of_the_other_nodes() {
        let witness = Report { recurring_delay: ms(1000), ..finds_1_silent() };
        let stopped = disk(Some(Symptom::StoppedCore(1)), 0);
        for reports in [[Report::default(), witness.clone(), witness], [stopped, delayed(1000), delayed(1000)]] {
            assert_eq!(demoted_at(&reports, &every_check(), |now| vec![now; 2]), Some(3000), "{reports:?}");
        }
    }

    #[test]
    fn an_unresponsive_leader_stays_demoted_until_its_next_heartbeat_and_then_serves_a_probation() {
        let mut verdicts = judged(&[Report::default(), finds_1_silent(), finds_1_silent()]);
        let mut standing_at = |now, heartbeat| {
            verdicts.judge(&brokers(3, ms(heartbeat)), ms(now));
            verdicts.standing_of(BrokerId(1), ms(now))
        };
        assert_eq!(standing_at(14_000, 9_000), Standing::Stalled);
        assert_eq!(standing_at(14_200, 14_100), Standing::OnProbation);
        assert_eq!(standing_at(19_000, 18_100), Standing::Healthy);
    }

    #[test]
    fn a_new_controller_waits_for_the_reports_of_all_nodes() {
        let (mut verdicts, cluster) = (Verdicts::new(DEFAULT, NOW), brokers(3, NOW));
        verdicts.reported(BrokerId(1), disk(Some(Symptom::HungDisk), 2000), NOW);
        assert_eq!(verdicts.judge(&cluster, NOW + ms(200)), []);
        assert_eq!(verdicts.judge(&cluster, NOW + ms(400)), [(BrokerId(1), Cause::Reported(Symptom::HungDisk))]);
        assert_eq!(verdicts.judge(&cluster, NOW + ms(600)), []);
    }
}
