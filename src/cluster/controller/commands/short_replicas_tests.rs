//! Tests of the decisions against a replica that comes back with less than it acknowledged: the comparison of logs, refused
//! truncations, and the record of unclean elections.

use super::*;
use crate::controller::commands::RefusedTruncation;
use crate::controller::feature_updates::{FeatureUpdate, UpgradeType};
use crate::controller::features::{FORMAT_VERSION, REPLICATION_VERSION, SupportedLevels};
use crate::controller::longest_log_and_unclean_elections::{LOADING_MAX, LogReport, ReportedLog};
use crate::controller::voters::Voter;

const FIRST: PartitionId = PartitionId { topic: TOPIC, index: PartitionIndex(0) };
const WAIT: Duration = Duration::from_secs(9);

/// Returns a log of a broker that has restarted.
fn log(epoch: i32, end: i64, high_watermark: i64) -> Option<ReportedLog> {
    let end = LogEnd { epoch: LeaderEpoch(epoch), offset: Offset(end) };
    Some(ReportedLog { end, high_watermark: Offset(high_watermark), is_uninterrupted: false })
}

impl Cluster {
    /// Three brokers with one partition, whose controller compares logs.
    fn comparing(min_in_sync: usize) -> Self {
        let settings = ElectionSettings { min_in_sync, ..ElectionSettings::default() };
        Self { reports: Some(LogReports::new(WAIT)), ..Self::new(3, &[&[1, 2, 3]], settings) }
    }

    /// All brokers have failed at once, and these have started again.
    fn after_outage(started: &[i32]) -> Self {
        let mut cluster = Self::comparing(2);
        cluster.fence(&[1, 2, 3]);
        started.iter().for_each(|id| cluster.start(*id, false));
        cluster.alive = started.to_vec();
        cluster
    }

    fn report(&mut self, id: i32, log: Option<ReportedLog>) -> String {
        let (broker, epoch) = (BrokerId(id), self.epoch(id));
        let reports = vec![LogReport { partition: FIRST, leader_epoch: self.partition().leader_epoch, log }];
        self.reports.as_mut().expect("it compares").note(&self.image, (broker, epoch), &reports, self.now);
        self.run(&Command::ReportLogs { broker, epoch, reports });
        self.state()
    }

    fn pass(&mut self, time: Duration) -> String {
        self.now += time;
        self.run(&Command::ElectLongestLogs { partitions: vec![FIRST] });
        self.state()
    }

    fn set_level(&mut self, level: i16, upgrade: UpgradeType) -> bool {
        let updates = vec![FeatureUpdate { name: REPLICATION_VERSION.to_owned(), level, upgrade }];
        let command = Command::UpdateFeatures { controller: BrokerId(1), updates, validate_only: false };
        self.run(&command) == Outcome::Features(Ok(()))
    }

    /// Returns the refusal of a follower whose last committed record is of `committed_epoch`.
    fn refusal(&self, id: i32, committed_epoch: LeaderEpoch, (own, leaders): (i64, i64)) -> Command {
        let refusal = RefusedTruncation {
            partition: FIRST,
            leader_epoch: self.partition().leader_epoch,
            high_watermark: Offset(own),
            committed_epoch,
            leader_high_watermark: Offset(leaders),
        };
        Command::RefuseTruncations { broker: BrokerId(id), epoch: self.epoch(id), refusals: vec![refusal] }
    }

    fn refuse(&mut self, id: i32, committed_epoch: LeaderEpoch, marks: (i64, i64)) -> Result<String, ErrorCode> {
        only(self.run(&self.refusal(id, committed_epoch, marks))).map(|()| self.state())
    }
}

#[test]
fn the_longest_log_leads_after_an_outage() {
    for (logs, expected) in [
        ([log(4, 200, 0), log(4, 200, 0), log(4, 200, 0)], "1 | 1 | 2 3"),
        ([log(4, 100, 0), log(4, 190, 0), log(4, 200, 0)], "3 | 3 | 1 2"),
        ([log(4, 100, 100), log(4, 200, 180), log(4, 190, 150)], "2 | 2 | 3"),
        ([log(-1, 0, 0), log(4, 200, 0), log(4, 200, 0)], "2 | 2 | 1 3"),
        // Records of an earlier leader that were never committed.
        ([log(3, 900, 100), log(4, 200, 100), log(4, 190, 100)], "2 | 2 | 1 3"),
        // The others have deleted all their records, and the first one is an older copy.
        ([log(4, 100, 100), log(-1, 200, 200), log(-1, 200, 200)], "2 | 2 | 3"),
    ] {
        let mut cluster = Cluster::after_outage(&[1, 2, 3]);
        let states = [1, 2, 3].map(|id| cluster.report(id, logs[id as usize - 1]));
        assert_eq!(states, ["none |  | 1 2 3", "none |  | 1 2 3", expected], "{logs:?}");
    }
}

#[test]
fn an_election_waits_for_absent_candidates_for_a_limited_time() {
    let (waits, moment) = ("none | 3 | 1 2", Duration::from_millis(1));
    let mut two = Cluster::after_outage(&[1, 2]);
    two.report(1, log(4, 100, 0));
    assert_eq!(two.report(2, log(4, 200, 0)), "2 | 2 | 1 3", "the session of the third has ended");

    let mut starting = Cluster { alive: vec![1, 2, 3], ..Cluster::after_outage(&[1, 2]) };
    starting.report(1, log(4, 100, 0));
    assert_eq!(starting.report(2, log(4, 200, 0)), waits);
    assert_eq!([starting.pass(WAIT - moment), starting.pass(moment)], [waits, "2 | 2 | 1 3"]);

    let mut one = Cluster::after_outage(&[1]);
    one.pass(WAIT);
    one.report(1, log(4, 100, 0));
    assert_eq!([one.pass(WAIT - moment), one.pass(moment)], ["none | 2 3 | 1", "1 | 1 | 2 3"]);

    let mut loading = Cluster::after_outage(&[1, 2]);
    loading.report(1, log(4, 100, 0));
    assert_eq!([loading.pass(LOADING_MAX - moment), loading.pass(moment)], [waits, "1 | 1 | 2 3"]);

    let mut unreadable = Cluster::after_outage(&[1, 2]);
    unreadable.report(1, None);
    assert_eq!([unreadable.report(2, log(4, 100, 0)), unreadable.pass(WAIT)], [waits, "2 | 2 | 1 3"]);

    let mut impatient = Cluster::after_outage(&[2]);
    assert_eq!((impatient.elect(Election::Unclean), impatient.state().as_str()), (Ok(()), "2 | 2 | 1 3"));
}

/// Broker 3 was the last one in sync and is gone. The others have started again.
fn without_complete_replica(unclean: bool) -> Cluster {
    let settings = ElectionSettings { unclean, ..ElectionSettings::default() };
    let mut cluster = Cluster { reports: Some(LogReports::new(WAIT)), ..Cluster::new(3, &[&[1, 2, 3]], settings) };
    cluster.fence(&[1, 2]);
    [1, 2].into_iter().for_each(|id| cluster.start(id, false));
    cluster.fence(&[3]);
    assert_eq!(cluster.state(), "none | 3 | ");
    cluster
}

#[test]
fn an_unclean_election_chooses_the_most_complete_log() {
    for (first, second, expected) in [
        (log(-1, 0, 0), log(0, 30, 0), "2 | 2 | "),
        (log(0, 30, 30), log(0, 30, 30), "1 | 1 | "),
        (log(0, 900, 10), log(1, 30, 10), "2 | 2 | "),
    ] {
        let mut automatic = without_complete_replica(true);
        assert_eq!([automatic.report(1, first), automatic.report(2, second)], ["none | 3 | ", expected]);

        let mut manual = without_complete_replica(false);
        manual.report(1, first);
        assert_eq!(manual.elect(Election::Unclean), Err(ErrorCode::LeaderNotAvailable));
        assert_eq!(
            [manual.report(2, second), manual.pass(LOADING_MAX)],
            ["none | 3 | "; 2],
            "nobody has accepted a loss"
        );
        assert_eq!((manual.elect(Election::Unclean), manual.state().as_str()), (Ok(()), expected));
    }
}

#[test]
fn a_second_unclean_election_keeps_what_was_written_after_the_first() {
    for (first, second, expected) in [
        // The first replica has missed the election in epoch 5.
        (log(4, 200, 200), log(5, 120, 120), "2 | 2 | "),
        // It may have missed it, and has no records that the other one could truncate.
        (log(-1, 200, 200), log(5, 120, 120), "2 | 2 | "),
        (log(6, 200, 200), log(5, 120, 120), "1 | 1 | "),
        // Neither has a record from after the election.
        (log(4, 100, 100), log(-1, 200, 200), "2 | 2 | "),
    ] {
        let mut cluster = without_complete_replica(true);
        let partition = PartitionImage { unclean_epoch: LeaderEpoch(5), ..cluster.partition().clone() };
        let partitions = vec![(FIRST.index, partition)];
        cluster.image.apply(&MetadataRecord::PartitionsChanged { topic: TOPIC, partitions });
        cluster.report(1, first);
        assert_eq!(cluster.report(2, second), expected, "{first:?}, {second:?}");
    }
}

#[test]
fn an_unclean_election_waits_for_each_running_replica_and_a_while_for_an_unreadable_one() {
    let moment = Duration::from_millis(1);
    // An empty log may be that of a new disk, which only an operator elects.
    for (only, wait, expected) in [(log(0, 30, 0), WAIT, "1 | 1 | "), (log(-1, 0, 0), LOADING_MAX, "none | 3 | ")] {
        let mut cluster = without_complete_replica(true);
        cluster.report(1, only);
        assert_eq!([cluster.pass(LOADING_MAX), cluster.report(2, None)], ["none | 3 | "; 2]);
        assert_eq!([cluster.pass(wait - moment), cluster.pass(moment)], ["none | 3 | ", expected]);
    }
}

#[test]
fn a_complete_replica_that_returns_ends_the_comparison_of_the_others() {
    let mut cluster = without_complete_replica(true);
    cluster.report(1, log(0, 30, 0));
    cluster.start(3, false);
    assert_eq!([cluster.report(2, log(0, 40, 0)), cluster.pass(LOADING_MAX)], ["3 | 3 | "; 2]);
}

#[test]
fn reports_of_an_earlier_process_epoch_or_term_do_not_count() {
    let outdated: [fn(&mut Cluster); 3] = [
        |cluster| cluster.start(1, false),
        |cluster| assert_eq!(cluster.lose_records(3), Ok(())),
        |cluster| cluster.image.term += 1,
    ];
    for outdate in outdated {
        let mut cluster = Cluster::after_outage(&[1, 2, 3]);
        cluster.report(1, log(4, 300, 0));
        outdate(&mut cluster);
        cluster.report(2, log(4, 200, 0));
        assert!(cluster.report(3, log(4, 200, 0)).starts_with("none"));
        assert!(cluster.report(1, log(4, 100, 0)).starts_with("2 | 2 |"));
    }
}

#[test]
fn a_replica_that_has_not_restarted_leads_without_a_wait() {
    let mut cluster = Cluster::comparing(2);
    cluster.start(1, false);
    assert_eq!(cluster.state(), "2 | 2 3 | ", "a restart of the leader");
    cluster.fence(&[2]);
    assert_eq!(cluster.state(), "3 | 3 | 2", "a failover");
    cluster.serve(2, true);
    cluster.fence(&[3]);
    let uninterrupted = log(4, 100, 0).map(|log| ReportedLog { is_uninterrupted: true, ..log });
    assert_eq!(cluster.report(2, uninterrupted), "2 | 2 | 3", "it was only fenced for a while");

    let mut paused = Cluster::after_outage(&[1]);
    paused.serve(3, true);
    assert_eq!(paused.state(), "3 | 3 | 1 2", "it is still in sync");

    let mut alone = Cluster::comparing(1);
    alone.fence(&[2, 3]);
    alone.start(1, false);
    assert_eq!(alone.state(), "1 | 1 | ", "there is no other candidate");
}

/// A controller that does not compare logs may take over at any time.
#[test]
fn the_rules_without_a_comparison_end_a_wait() {
    let mut cluster = Cluster { reports: None, ..Cluster::after_outage(&[1, 2, 3]) };
    cluster.run(&Command::ElectMissingLeaders);
    assert_eq!(cluster.state(), "1 | 1 | 2 3");
}

#[test]
fn a_candidate_that_refuses_to_truncate_leads() {
    let epoch = LeaderEpoch(0);
    let mut cluster = Cluster::comparing(2);
    let late = cluster.refusal(2, epoch, (200, 100));
    assert_eq!(cluster.refuse(3, epoch, (200, 900)).as_deref(), Ok("3 | 2 3 | "));
    assert_eq!(only(cluster.run(&late)), Err(ErrorCode::FencedLeaderEpoch));
    assert_eq!(cluster.refuse(3, epoch, (200, 100)), Err(ErrorCode::UnknownTopicOrPartition), "it leads");

    let mut cluster = Cluster::after_outage(&[1]);
    cluster.report(1, log(0, 100, 100));
    cluster.pass(WAIT);
    assert_eq!(cluster.refuse(3, epoch, (200, 100)), Err(ErrorCode::IneligibleReplica));
    cluster.start(3, false);
    assert_eq!(cluster.refuse(3, epoch, (200, 100)).as_deref(), Ok("3 | 3 | 2"));
    assert_eq!(cluster.partition().unclean_epoch, LeaderEpoch(0));
}

/// With `min.insync.replicas=1`, the short leader has committed records of its own.
#[test]
fn of_two_histories_the_one_with_more_committed_records_stays() {
    let mut cluster = Cluster::comparing(1);
    assert!(cluster.set_level(1, UpgradeType::Upgrade));
    cluster.fence(&[2, 3]);
    [1, 2, 3].into_iter().for_each(|id| cluster.start(id, false));
    let (old, short) = (LeaderEpoch(0), cluster.partition().leader_epoch);
    assert_eq!(cluster.refuse(2, old, (500, 130)).as_deref(), Ok("2 | 2 | "));
    assert_eq!(cluster.refuse(3, old, (600, 500)).as_deref(), Ok("3 | 3 | "), "it has still more");
    assert_eq!(cluster.partition().unclean_epoch, LeaderEpoch(0));
    assert_eq!(cluster.refuse(1, short, (600, 600)).as_deref(), Ok("3 | 3 | "));
    assert_eq!(cluster.partition().unclean_epoch, LeaderEpoch(short.0 + 1));
    assert_eq!(cluster.refuse(1, short, (900, 600)), Err(ErrorCode::ElectionNotNeeded));
}

#[test]
fn an_eligible_replica_comes_before_one_that_refuses_and_is_out_of_sync() {
    let mut cluster = Cluster::comparing(2);
    assert!(cluster.set_level(1, UpgradeType::Upgrade));
    cluster.fence(&[3]);
    cluster.fence(&[2]);
    [2, 3].into_iter().for_each(|id| cluster.start(id, false));
    assert_eq!(cluster.refuse(3, LeaderEpoch(0), (500, 0)).as_deref(), Ok("2 | 2 | "));
}

#[test]
fn unclean_elections_are_recorded_from_the_feature_level_on() {
    let elect_uncleanly = |cluster: &mut Cluster, next: i32| {
        cluster.fence(&[cluster.partition().leader.0]);
        cluster.start(next, false);
        assert_eq!(cluster.elect(Election::Unclean), Ok(()));
        (cluster.partition().leader_epoch, cluster.partition().unclean_epoch)
    };
    let mut cluster = Cluster::comparing(1);
    cluster.fence(&[2, 3]);
    let (unrecorded, marked) = elect_uncleanly(&mut cluster, 2);
    assert_eq!(marked, LeaderEpoch(0), "older versions could not read it");
    assert!(cluster.set_level(1, UpgradeType::Upgrade));
    assert_eq!(cluster.partition().unclean_epoch, unrecorded, "broker 1 has not seen that election yet");
    let (elected, marked) = elect_uncleanly(&mut cluster, 3);
    assert!(marked == elected && elected > unrecorded);
    cluster.start(1, false);
    cluster.alter_isr(&ids(&[3, 1]));
    cluster.fence(&[3]);
    assert_eq!((cluster.state().as_str(), cluster.partition().unclean_epoch), ("1 | 1 | ", elected));
    assert!(!cluster.set_level(0, UpgradeType::SafeDowngrade));
}

#[test]
fn only_a_new_cluster_raises_the_feature_level_by_itself() {
    let voter = |id: u64| Voter { id, node: BrokerId(id as i32), directory: Uuid::nil(), host: "h".into(), port: 1 };
    let (old, new) = (SupportedLevels::from_iter([]), SupportedLevels::default());
    let released = SupportedLevels::from_iter([(REPLICATION_VERSION.to_owned(), (0, 1))]);
    let all_but_formats = new.all().filter(|(name, _)| *name != FORMAT_VERSION);
    let previous: SupportedLevels = all_but_formats.map(|(name, levels)| (name.to_owned(), levels)).collect();
    for (told, restarts, expected) in [
        (vec![(1, &new), (2, &new)], false, 3),
        (vec![(1, &new), (2, &previous)], false, 3),
        (vec![(1, &new), (2, &released)], false, 1),
        (vec![(1, &new)], false, 0),
        (vec![(1, &new), (2, &old)], false, 0),
        (vec![(1, &new), (2, &old), (2, &new)], false, 0),
        (vec![(1, &new), (2, &new)], true, 0),
    ] {
        let mut cluster = Cluster::comparing(2);
        cluster.image.apply(&MetadataRecord::VotersChanged { voters: vec![voter(1), voter(2)] });
        if restarts {
            cluster.start(1, false);
        }
        for (id, levels) in &told {
            cluster.run(&Command::UpdateVoter { voter: voter(*id), levels: (*levels).clone() });
        }
        assert_eq!(cluster.image.features.level(REPLICATION_VERSION), expected, "{told:?}, {restarts}");
        let is_newest = cluster.image.features.require_release_4_4("Tests").is_ok();
        assert_eq!(is_newest, expected == 3, "only if all nodes support the levels of 4.4: {told:?}, {restarts}");
        let has_formats = is_newest && told[1].1 == &new;
        assert_eq!(cluster.image.features.level(FORMAT_VERSION) > 0, has_formats, "{told:?}, {restarts}");
    }
}

proptest! {
    /// No partition waits for ever for a comparison, and no candidate lacks an acknowledged record.
    #[test]
    fn comparisons_end_with_a_leader_that_has_everything(
        min_in_sync in 1..4_usize,
        steps in prop::collection::vec((step(), any::<bool>()), 1..60),
    ) {
        let cluster = Cluster::comparing(min_in_sync);
        let mut history = History { cluster, brokers: 3, acknowledged: 0, stored: vec![0; 3] };
        for (step, time_passes) in &steps {
            history.take(step);
            let History { cluster, stored, acknowledged, .. } = &mut history;
            let candidates: Vec<BrokerId> = (1..=3).map(BrokerId).filter(|id| cluster.partition().is_candidate(*id)).collect();
            prop_assert!(candidates.iter().all(|id| stored[id.0 as usize - 1] == *acknowledged));
            let active: Vec<i32> = candidates.iter().filter(|id| cluster.image.is_active(**id)).map(|id| id.0).collect();
            if *time_passes {
                active.iter().for_each(|id| drop(cluster.report(*id, log(0, *acknowledged as i64, 0))));
                let state = cluster.pass(WAIT);
                let leader = cluster.image.leader_of(cluster.partition());
                prop_assert_eq!(leader.is_some(), !active.is_empty(), "{}", state);
            }
        }
    }
}

#[test]
fn an_automatic_unclean_election_waits_a_bounded_time_for_a_replica_that_may_be_starting() {
    let mut cluster = without_complete_replica(true);
    cluster.unseen = vec![3];
    cluster.report(1, log(0, 30, 0));
    assert_eq!([cluster.report(2, log(0, 20, 0)), cluster.pass(WAIT * 9)], ["none | 3 | "; 2]);
    assert_eq!(cluster.pass(WAIT), "1 | 1 | ");
}
