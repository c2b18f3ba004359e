//! Tests of elections and in-sync replicas: histories of a partition, the refusals of AlterIsr, and random histories in
//! which no acknowledged record may be lost.

use super::*;
use crate::controller::commands::{Command, ConfigChange, Evaluation, IsrChange, Reassignment, ResourceRef, evaluate};
use crate::controller::elections::{NO_LEADER, displaced, without_room};
use crate::controller::image::Member;
use crate::controller::longest_log_and_unclean_elections::{Comparison, LogReports};
use crate::stalls::Standing;
use coreline_config::AlterOperation;
use coreline_formats::ids::{LeaderEpoch, Offset};
use coreline_formats::log::journal::salvage::LogEnd;
use proptest::prelude::*;
use std::time::Duration;
use uuid::Uuid;

#[path = "leader_racks_tests.rs"]
mod leader_racks;
#[path = "rack_tests.rs"]
mod racks;
#[path = "short_replicas_tests.rs"]
mod short_replicas;
#[path = "stalled_broker_demotion_tests.rs"]
mod stalled_brokers;

const TOPIC: TopicId = TopicId(Uuid::from_u128(7));

/// Brokers 1, 2, … with the topic `t`, as the active controller sees them.
struct Cluster {
    image: ClusterImage,
    settings: ElectionSettings,
    /// The number of disks that there have been.
    disks: u128,
    /// The brokers that wait with salvaged journals, and where their logs end.
    salvaged: BTreeMap<i32, i64>,
    /// The brokers that nobody has seen since an outage.
    unseen: Vec<i32>,
    /// The brokers that may serve soon.
    may_serve_soon: Vec<i32>,
    /// What is known of the brokers' disks. All others have room.
    disk_states: BTreeMap<i32, DiskState>,
    /// The brokers that are not healthy.
    standings: BTreeMap<i32, Standing>,
    /// `None` if logs are not compared.
    reports: Option<LogReports>,
    now: Duration,
    /// The brokers whose sessions last.
    alive: Vec<i32>,
    /// The racks with which brokers register.
    racks: BTreeMap<i32, String>,
}

fn ids(ids: &[i32]) -> Vec<BrokerId> {
    ids.iter().copied().map(BrokerId).collect()
}

impl Cluster {
    /// Creates a cluster whose brokers all serve. The replicas of each partition of `t` are in sync.
    fn new(brokers: i32, partitions: &[&[i32]], settings: ElectionSettings) -> Self {
        let (image, salvaged, disk_states) = (ClusterImage::default(), BTreeMap::new(), BTreeMap::new());
        let (unseen, may_serve_soon) = (Vec::new(), Vec::new());
        let mut cluster = Self {
            image,
            settings,
            disks: 0,
            salvaged,
            unseen,
            may_serve_soon,
            disk_states,
            standings: BTreeMap::new(),
            reports: None,
            now: Duration::ZERO,
            alive: Vec::new(),
            racks: BTreeMap::new(),
        };
        (1..=brokers).for_each(|id| cluster.start(id, true));
        let partition = |replicas: &&[i32]| {
            let (leader, replicas) = (BrokerId(replicas[0]), ids(replicas));
            PartitionImage {
                leader,
                isr: replicas.clone().into(),
                replicas: replicas.into(),
                ..PartitionImage::default()
            }
        };
        let (first, partitions) = (PartitionIndex(0), partitions.iter().map(partition).collect());
        cluster.image.apply(&MetadataRecord::TopicCreated { id: TOPIC, name: "t".into() });
        cluster.image.apply(&MetadataRecord::PartitionsCreated { topic: TOPIC, first, partitions });
        cluster
    }

    /// Carries out a command, and returns its records.
    fn records_of(&mut self, command: &Command) -> (Vec<MetadataRecord>, Outcome) {
        let (records, outcome) = self.with_context(|context| evaluate(&self.image, command, context));
        records.iter().for_each(|record| self.image.apply(record));
        (records, outcome)
    }

    fn with_context<T>(&self, evaluate: impl FnOnce(&mut Context<'_>) -> T) -> T {
        let mut random = || 1_u64;
        let mut context = Context {
            num_partitions: 1,
            replication_factor: 1,
            delete_topics: true,
            now_ms: 0,
            policies: &Default::default(),
            elections: self.settings,
            random: &mut random,
            is_alive: &|id| self.alive.contains(&id.0),
            is_running: &|_| false,
            may_have_ended: &|id| self.unseen.contains(&id.0),
            may_serve_soon: &|id, _| self.may_serve_soon.contains(&id.0),
            salvaged_end: &|id, _| {
                let offset = Offset(*self.salvaged.get(&id.0)?);
                Some(LogEnd { epoch: LeaderEpoch(1), offset })
            },
            disk_of: &|id| self.disk_of(id),
            standing_of: &|id| self.standings.get(&id.0).copied().unwrap_or_default(),
            comparison: self.reports.as_ref().map(|reports| Comparison { reports, now: self.now }),
        };
        evaluate(&mut context)
    }

    fn run(&mut self, command: &Command) -> Outcome {
        self.records_of(command).1
    }

    fn disk_of(&self, id: BrokerId) -> DiskState {
        self.disk_states.get(&id.0).copied().unwrap_or(DiskState::HasRoom)
    }

    fn epoch(&self, id: i32) -> i64 {
        self.image.brokers[&BrokerId(id)].epoch
    }

    /// Starts the process of a broker, on a new disk or on that of the last process, and lets it serve.
    fn start(&mut self, id: i32, is_emptied: bool) {
        let known = self.image.brokers.get(&BrokerId(id)).and_then(|broker| broker.member.clone());
        self.disks += 1;
        let new = Member { directory: Uuid::from_u128(self.disks), ..Member::default() };
        let member = Some(known.filter(|_| !is_emptied).unwrap_or(new));
        let (rack, id, host) = (self.racks.get(&id).cloned(), BrokerId(id), "h".to_owned());
        let served = self.image.last_epoch_of(id).filter(|_| !is_emptied);
        let register = Command::RegisterBroker { id, host, port: 1, rack, served, member };
        assert_eq!(self.run(&register), Outcome::Broker(Ok(())));
        self.serve(id.0, true);
    }

    fn serve(&mut self, id: i32, serves: bool) {
        let (epoch, disk) = (self.epoch(id), DiskState::HasRoom);
        let heartbeat = Command::Heartbeat { id: BrokerId(id), epoch, serves, disk };
        assert_eq!(self.run(&heartbeat), Outcome::Broker(Ok(())));
    }

    fn fence(&mut self, brokers: &[i32]) {
        let brokers = brokers.iter().map(|id| (BrokerId(*id), self.epoch(*id))).collect();
        self.run(&Command::FenceBrokers { brokers });
    }

    fn partition(&self) -> &PartitionImage {
        &self.image.topic("t").expect("created").partitions[0]
    }

    /// Returns the change that the leader of the first partition asks for.
    fn change(&self, isr: &[BrokerId]) -> IsrChange {
        let PartitionImage { leader_epoch, partition_epoch, .. } = *self.partition();
        let partition = PartitionId { topic: TOPIC, index: PartitionIndex(0) };
        let isr = isr.iter().map(|id| (*id, self.epoch(id.0))).collect();
        IsrChange { partition, leader_epoch, partition_epoch, isr }
    }

    fn alter(&mut self, change: IsrChange) -> Result<(), ErrorCode> {
        let leader = self.partition().leader;
        let command = Command::AlterIsr { leader, epoch: self.epoch(leader.0), changes: vec![change] };
        only(self.run(&command))
    }

    fn alter_isr(&mut self, isr: &[BrokerId]) {
        assert_eq!(self.alter(self.change(isr)), Ok(()));
    }

    /// Has a broker say that it lacks records of the first partition.
    fn lose_records(&mut self, id: i32) -> Result<(), ErrorCode> {
        let partitions = vec![PartitionId { topic: TOPIC, index: PartitionIndex(0) }];
        let (broker, epoch, log_ends) = (BrokerId(id), self.epoch(id), Vec::new());
        only(self.run(&Command::LoseRecords { broker, epoch, partitions, log_ends }))
    }

    /// Asks for other replicas of the first partition, or cancels that.
    fn reassign(&mut self, replicas: Option<&[i32]>) -> Result<(), ErrorCode> {
        let replicas = replicas.map(<[i32]>::to_vec);
        let reassignments = vec![Reassignment { topic: "t".into(), partition: 0, replicas }];
        let unclean = self.settings.unclean;
        only(self.run(&Command::AlterReassignments { reassignments, factor_may_change: true, unclean }))
    }

    fn elect(&mut self, election: Election) -> Result<(), ErrorCode> {
        let partitions = vec![PartitionId { topic: TOPIC, index: PartitionIndex(0) }];
        only(self.run(&Command::ElectLeaders { election, partitions }))
    }

    fn set(&mut self, resource: ResourceRef, key: &str, value: &str) {
        let operations = vec![(key.to_owned(), AlterOperation::Set, Some(value.to_owned()))];
        let changes = vec![ConfigChange { resource, operations, replace: false }];
        assert_eq!(self.run(&Command::AlterConfigs { changes, validate_only: false }), Outcome::Configs(vec![Ok(())]));
    }

    /// Returns leader, ISR and eligible replicas of the first partition; the leader is in brackets if it is gone.
    fn state(&self) -> String {
        let PartitionImage { leader, isr, eligible, .. } = self.partition();
        let list = |ids: &[BrokerId]| ids.iter().map(ToString::to_string).collect::<Vec<_>>().join(" ");
        let leader = match leader {
            &NO_LEADER => "none".to_owned(),
            leader if self.image.is_active(*leader) => leader.to_string(),
            leader => format!("({leader})"),
        };
        format!("{leader} | {} | {}", list(isr), list(eligible))
    }
}

fn only(outcome: Outcome) -> Result<(), ErrorCode> {
    match outcome {
        Outcome::Partitions(mut results) if results.len() == 1 => results.remove(0).map_err(|error| error.code),
        other => panic!("expected the outcome of one partition, got {other:?}"),
    }
}

/// What happens to the partition.
#[derive(Clone, Copy, Debug)]
enum Event {
    /// The sessions of these brokers end.
    Fail(&'static [i32]),
    /// A broker stops in order.
    Stop(i32),
    /// A broker starts again.
    Start(i32),
    /// It does with another disk.
    StartEmpty(i32),
    /// The leader asks for these in-sync replicas.
    Isr(&'static [i32]),
    Elect(Election),
    /// A setting of the topic.
    Set(&'static str, &'static str),
}

/// Lets something happen, and checks the epochs.
fn happen(cluster: &mut Cluster, event: Event) {
    let before = cluster.partition().clone();
    match event {
        Event::Fail(brokers) => cluster.fence(brokers),
        Event::Stop(id) => cluster.serve(id, false),
        Event::Start(id) => cluster.start(id, false),
        Event::StartEmpty(id) => cluster.start(id, true),
        Event::Isr(isr) => cluster.alter_isr(&ids(isr)),
        Event::Elect(election) => assert_eq!(cluster.elect(election), Ok(())),
        Event::Set(key, value) => cluster.set(ResourceRef::Topic("t".into()), key, value),
    }
    let after = cluster.partition();
    assert!(*after == before || after.partition_epoch > before.partition_epoch, "{event:?}: {before:?} {after:?}");
    assert!(after.leader_epoch >= before.leader_epoch);
    assert!(after.leader == before.leader || after.leader_epoch > before.leader_epoch, "{event:?}");
}

/// Checks the state of a partition with the replicas 1, 2 and 3 after each event.
fn check(settings: ElectionSettings, history: &[(Event, &str)]) {
    let mut cluster = Cluster::new(3, &[&[1, 2, 3]], settings);
    assert_eq!(cluster.state(), "1 | 1 2 3 | ");
    for (number, (event, expected)) in history.iter().enumerate() {
        happen(&mut cluster, *event);
        assert_eq!(cluster.state(), *expected, "event {number}, {event:?}, with {settings:?}");
    }
}

const UNCLEAN: Event = Event::Elect(Election::Unclean);
const PREFERRED: Event = Event::Elect(Election::Preferred);

#[test]
fn leaders_come_from_the_isr_and_then_from_the_eligible_replicas() {
    use Event::{Fail, Isr, Set, Start, StartEmpty, Stop};
    let min = |min_in_sync| ElectionSettings { min_in_sync, ..ElectionSettings::default() };
    // The example of the module's documentation.
    let example = [
        (Fail(&[1]), "2 | 2 3 | "),
        (Fail(&[2]), "3 | 3 | 2"),
        (Fail(&[3]), "(3) | 3 | 2"),
        (Start(2), "2 | 2 | 3"),
        (Start(1), "2 | 2 | 3"),
        (Isr(&[2, 1]), "2 | 2 1 | "),
        (Start(3), "2 | 2 1 | "),
        (Isr(&[2, 1, 3]), "2 | 2 1 3 | "),
        (PREFERRED, "1 | 2 1 3 | "),
    ];
    check(min(2), &example);
    // The last in-sync replica stays, and nobody else leads without losing records.
    let last = [
        (Stop(3), "1 | 1 2 | "),
        (Stop(2), "1 | 1 | "),
        (Fail(&[1]), "(1) | 1 | "),
        (Start(2), "(1) | 1 | "),
        (UNCLEAN, "2 | 2 | "),
        (Start(1), "2 | 2 | "),
    ];
    check(min(1), &last);
    // All fail at once: each of them has everything.
    check(min(2), &[(Fail(&[1, 2, 3]), "(1) | 1 2 3 | "), (Start(3), "3 | 3 | 1 2"), (Start(1), "3 | 3 | 1 2")]);
    // A process that starts again while it leads has to follow first.
    check(min(2), &[(Start(1), "2 | 2 3 | "), (Isr(&[2, 3, 1]), "2 | 2 3 1 | ")]);
    // Other disks.
    let emptied = [
        (StartEmpty(1), "2 | 2 3 | "),
        (Fail(&[3]), "2 | 2 | 3"),
        (StartEmpty(3), "2 | 2 | "),
        (StartEmpty(2), "none |  | "),
        (Start(2), "none |  | "),
        (UNCLEAN, "1 | 1 | "),
    ];
    check(min(2), &emptied);
    // A replica that is late.
    check(min(3), &[(Isr(&[1, 2]), "1 | 1 2 | 3"), (Fail(&[1]), "2 | 2 | 1 3"), (Fail(&[2]), "3 | 3 | 1 2")]);
    // A lower minimum: the high watermark goes on without the eligible replicas.
    let lower = [(Fail(&[2, 3]), "1 | 1 | 2 3"), (Set("min.insync.replicas", "1"), "1 | 1 | ")];
    check(min(2), &lower);
    // Not while nobody leads: the second one still has everything.
    let leaderless = [
        (Fail(&[1]), "2 | 2 3 | "),
        (Fail(&[2]), "3 | 3 | 2"),
        (Fail(&[3]), "(3) | 3 | 2"),
        (Set("min.insync.replicas", "1"), "(3) | 3 | 2"),
        (Start(2), "2 | 2 | "),
    ];
    check(min(2), &leaderless);
}

#[test]
fn any_replica_leads_where_lost_records_are_accepted() {
    use Event::{Fail, Set, Start};
    let unclean = ElectionSettings { min_in_sync: 1, unclean: true, ..ElectionSettings::default() };
    check(unclean, &[(Fail(&[2, 3]), "1 | 1 | "), (Start(3), "1 | 1 | "), (Fail(&[1]), "3 | 3 | ")]);
    // Not as long as one without any loss is there.
    let two = ElectionSettings { min_in_sync: 2, unclean: true, ..ElectionSettings::default() };
    check(two, &[(Fail(&[2, 3]), "1 | 1 | 2 3"), (Fail(&[1]), "(1) | 1 | 2 3"), (Start(3), "3 | 3 | 1 2")]);
    let later = [
        (Fail(&[2, 3]), "1 | 1 | "),
        (Start(2), "1 | 1 | "),
        (Fail(&[1]), "(1) | 1 | "),
        (Set("unclean.leader.election.enable", "true"), "2 | 2 | "),
    ];
    check(ElectionSettings::default(), &later);
}

/// The first replica would be one without any records, and the reassignment be complete: the others remove theirs.
#[test]
fn a_replica_that_is_being_added_leads_last_where_lost_records_are_accepted() {
    for (late, state) in [(&[2][..], "2 | 2 | "), (&[][..], "3 | 3 | ")] {
        let mut cluster = Cluster::new(
            3,
            &[&[1, 2]],
            ElectionSettings { min_in_sync: 1, unclean: true, ..ElectionSettings::default() },
        );
        cluster.fence(&[2]);
        late.iter().for_each(|id| cluster.start(*id, false));
        assert_eq!(cluster.reassign(Some(&[3])), Ok(()));
        assert_eq!(cluster.state(), "1 | 1 | ");
        cluster.fence(&[1]);
        assert_eq!(cluster.state(), state, "also there: {late:?}");
    }
}

#[test]
fn a_broker_that_lacks_records_does_not_lead_while_another_one_can() {
    let settings = ElectionSettings { min_in_sync: 2, unclean: true, ..ElectionSettings::default() };
    let mut cluster = Cluster::new(4, &[&[1, 2, 3]], settings);
    let nobody = Err(ErrorCode::EligibleLeadersNotAvailable);
    for (id, expected, state) in [
        (3, Ok(()), "1 | 1 2 | "),
        (3, Ok(()), "1 | 1 2 | "),
        (1, Ok(()), "2 | 2 | "),
        (2, nobody, "2 | 2 | "),
        (4, Err(ErrorCode::UnknownTopicOrPartition), "2 | 2 | "),
    ] {
        let before = cluster.partition().clone();
        assert_eq!(cluster.lose_records(id), expected, "broker {id}");
        let after = cluster.partition();
        assert_eq!(after.leader_epoch > before.leader_epoch, expected.is_ok(), "the leader forgets how far {id} was");
        assert_eq!(after.partition_epoch > before.partition_epoch, expected.is_ok());
        assert_eq!(cluster.state(), state);
    }
    // The others have all records, and are away.
    let mut cluster = Cluster::new(3, &[&[1, 2, 3]], settings);
    cluster.fence(&[2, 3]);
    assert_eq!((cluster.lose_records(1), cluster.state().as_str()), (nobody, "1 | 1 | 2 3"));
    cluster.start(2, false);
    assert_eq!((cluster.lose_records(1), cluster.state().as_str()), (Ok(()), "2 | 2 | 3"));
    let (broker, epoch) = (BrokerId(2), cluster.epoch(2) - 1);
    let partitions = vec![PartitionId { topic: TOPIC, index: PartitionIndex(0) }];
    let stale = Command::LoseRecords { broker, epoch, partitions, log_ends: Vec::new() };
    assert_eq!(only(cluster.run(&stale)), Err(ErrorCode::StaleBrokerEpoch));
}

/// They would wait for each other for ever. The others remove what the next leader lacks.
#[test]
fn brokers_with_salvaged_journals_leave_partitions_to_the_one_that_has_most() {
    let mut cluster =
        Cluster::new(3, &[&[1, 2, 3]], ElectionSettings { min_in_sync: 2, ..ElectionSettings::default() });
    cluster.fence(&[1, 2, 3]);
    let nobody = Err(ErrorCode::EligibleLeadersNotAvailable);
    cluster.salvaged = BTreeMap::from([(1, 10), (2, 30)]);
    assert_eq!(cluster.lose_records(1), nobody, "broker 3 may have everything");
    cluster.salvaged.insert(3, 30);
    for (id, expected, state) in [
        (2, nobody, "(1) | 1 2 3 | "),
        (1, Ok(()), "(2) | 2 3 | "),
        (3, Ok(()), "(2) | 2 | "),
        (2, nobody, "(2) | 2 | "),
    ] {
        assert_eq!((cluster.lose_records(id), cluster.state().as_str()), (expected, state), "broker {id}");
    }
    for id in [3, 2, 1] {
        cluster.serve(id, true);
    }
    assert_eq!(cluster.state(), "2 | 2 | ");
}

/// All have lost their power, and the metadata still say that they serve.
#[test]
fn a_broker_that_comes_back_first_leads_if_the_others_never_do() {
    for (is_emptied, comes_back, states) in [
        (false, false, ["1 | 1 | 2", "2 | 2 | "]),
        (false, true, ["1 | 1 | 2", "1 | 1 | "]),
        (true, false, ["1 | 1 | ", "(1) | 1 | "]),
    ] {
        let mut cluster = Cluster::new(2, &[&[1, 2]], ElectionSettings::default());
        cluster.unseen = vec![1];
        cluster.start(2, is_emptied);
        assert_eq!(cluster.state(), states[0], "another disk: {is_emptied}");
        if comes_back {
            cluster.unseen.clear();
            cluster.run(&Command::ElectMissingLeaders);
        } else {
            cluster.fence(&[1]);
        }
        assert_eq!(cluster.state(), states[1], "another disk: {is_emptied}, 1 comes back: {comes_back}");
    }
    let mut cluster = Cluster::new(3, &[&[1, 2, 3]], ElectionSettings::default());
    cluster.unseen = vec![1];
    cluster.start(2, false);
    assert_eq!(cluster.state(), "1 | 1 3 | ", "3 has everything, too, and is there");
}

/// The metadata say that it serves. But after an outage it may never come back, and the records would be gone with the
/// replica that leaves.
#[test]
fn a_reassignment_goes_on_until_a_new_replica_has_been_heard_of() {
    for (restarts, comes_back, states) in [
        (false, true, ["1 | 1 2 | ", "1 | 1 | "]),
        (true, true, ["1 | 1 | 2", "1 | 1 | "]),
        (true, false, ["1 | 1 | 2", "2 | 2 | "]),
    ] {
        let mut cluster = Cluster::new(2, &[&[1, 2]], ElectionSettings::default());
        cluster.unseen = vec![1];
        if restarts {
            cluster.start(2, false);
        }
        assert_eq!(cluster.reassign(Some(&[1])), Ok(()));
        assert_eq!((cluster.state().as_str(), cluster.partition().replicas.len()), (states[0], 2));
        if comes_back {
            cluster.unseen.clear();
            cluster.run(&Command::ElectMissingLeaders);
        } else {
            cluster.fence(&[1]);
        }
        let replicas = if comes_back { 1 } else { 2 };
        assert_eq!((cluster.state().as_str(), cluster.partition().replicas.len()), (states[1], replicas));
    }
}

/// The same with one that was there before, and another one that is being added and has everything.
#[test]
fn a_reassignment_is_not_cancelled_before_an_old_replica_has_been_heard_of() {
    let mut cluster = Cluster::new(3, &[&[1]], ElectionSettings::default());
    assert_eq!(cluster.reassign(Some(&[2, 3])), Ok(()));
    cluster.alter_isr(&ids(&[1, 2]));
    cluster.unseen = vec![1];
    cluster.start(2, false);
    assert_eq!(cluster.state(), "1 | 1 | 2");
    assert_eq!(cluster.reassign(None), Err(ErrorCode::InvalidReplicaAssignment));
    cluster.unseen.clear();
    assert_eq!((cluster.reassign(None), cluster.state().as_str()), (Ok(()), "1 | 1 | "));
}

/// It would lead without records that another one has, which is not there yet, or reads its journals. But that one may
/// never serve.
#[test]
fn a_broker_that_lacks_records_asks_again_while_another_one_may_serve_soon() {
    let nobody = Err(ErrorCode::EligibleLeadersNotAvailable);
    for (has_registered, serves) in [(false, false), (false, true), (true, false), (true, true)] {
        let mut cluster = Cluster::new(2, &[&[1, 2]], ElectionSettings::default());
        (cluster.unseen, cluster.may_serve_soon) = (vec![1], vec![1]);
        cluster.serve(2, false);
        if has_registered {
            cluster.serve(1, false);
        }
        assert_eq!(cluster.lose_records(2), Err(ErrorCode::LeaderNotAvailable), "1 has registered: {has_registered}");
        cluster.may_serve_soon.clear();
        let (expected, state) = if serves {
            cluster.unseen.clear();
            cluster.serve(1, true);
            (Ok(()), "1 | 1 | ")
        } else {
            cluster.fence(&[1]);
            (nobody, "2 | 2 | ")
        };
        assert_eq!(cluster.lose_records(2), expected, "1 serves: {serves}");
        cluster.serve(2, true);
        assert_eq!(cluster.state(), state, "1 has registered: {has_registered}");
    }
}

/// It has registered, and ended before it could store the epoch.
#[test]
fn a_broker_that_ends_during_its_first_start_changes_no_partition() {
    let mut cluster = Cluster::new(2, &[&[1, 2]], ElectionSettings::default());
    let (id, host, member) = (BrokerId(3), "h".to_owned(), Some(Member::default()));
    let register = Command::RegisterBroker { id, host, port: 1, rack: None, served: None, member };
    cluster.run(&register);
    assert_eq!(cluster.reassign(Some(&[3, 1])), Ok(()));
    let before = cluster.partition().clone();
    assert_eq!(cluster.run(&register), Outcome::Broker(Ok(())));
    assert_eq!(*cluster.partition(), before);
}

/// What the metadata knew of its directory is gone with it.
#[test]
fn a_broker_that_was_removed_leads_again_if_its_directory_has_served() {
    for (has_served, state) in [(true, "1 | 1 | "), (false, "none |  | ")] {
        let mut cluster = Cluster::new(2, &[&[1]], ElectionSettings::default());
        let served = has_served.then(|| cluster.epoch(1));
        cluster.fence(&[1]);
        assert_eq!(cluster.run(&Command::UnregisterBroker { id: BrokerId(1) }), Outcome::Broker(Ok(())));
        let member = Some(Member { directory: Uuid::from_u128(9), ..Member::default() });
        let (id, host) = (BrokerId(1), "h".to_owned());
        let register = Command::RegisterBroker { id, host, port: 1, rack: None, served, member };
        assert_eq!(cluster.run(&register), Outcome::Broker(Ok(())));
        cluster.serve(1, true);
        assert_eq!(cluster.state(), state, "from a directory that has served: {has_served}");
    }
}

#[test]
fn settings_of_topics_count_before_those_of_the_cluster_and_the_controller() {
    let mut cluster =
        Cluster::new(2, &[&[1, 2]], ElectionSettings { min_in_sync: 2, unclean: true, ..ElectionSettings::default() });
    let found = |cluster: &Cluster| {
        let topic = cluster.image.topic("t").expect("created");
        let ElectionSettings { min_in_sync, unclean, .. } = cluster.settings.of_topic(&cluster.image, topic);
        (min_in_sync, unclean)
    };
    assert_eq!(found(&cluster), (2, true));
    cluster.set(ResourceRef::Broker(None), "min.insync.replicas", "3");
    cluster.set(ResourceRef::Broker(None), "unclean.leader.election.enable", "false");
    assert_eq!(found(&cluster), (3, false));
    cluster.set(ResourceRef::Topic("t".into()), "min.insync.replicas", "1");
    cluster.set(ResourceRef::Topic("t".into()), "unclean.leader.election.enable", "true");
    assert_eq!(found(&cluster), (1, true));
}

/// A broker may lead thousands of partitions.
#[test]
fn a_change_of_brokers_takes_one_record_for_each_topic() {
    let mut cluster = Cluster::new(3, &[&[1, 2], &[2, 3], &[3, 1], &[1, 3]], ElectionSettings::default());
    let brokers = vec![(BrokerId(1), cluster.epoch(1))];
    let (records, _) = cluster.records_of(&Command::FenceBrokers { brokers });
    let (partitions, others) = match &records[..] {
        [MetadataRecord::PartitionsChanged { partitions, .. }, others @ ..] => (partitions, others),
        others => panic!("expected changed partitions first, got {others:?}"),
    };
    assert_eq!(others, [MetadataRecord::BrokerFenced { id: BrokerId(1), fenced: true }]);
    let leaders: Vec<(i32, i32)> = partitions.iter().map(|(index, after)| (index.0, after.leader.0)).collect();
    assert_eq!(leaders, [(0, 2), (2, 3), (3, 3)]);
    assert!(cluster.records_of(&Command::ElectMissingLeaders).0.is_empty(), "nothing is left to do");
}

#[test]
fn commands_about_brokers_examine_one_topic_in_each_step() {
    let mut cluster = Cluster::new(3, &[&[1, 2, 3]], ElectionSettings::default());
    for (id, name) in [(8, "u"), (9, "v")] {
        let (topic, first) = (TopicId(Uuid::from_u128(id)), PartitionIndex(0));
        let partitions = cluster.image.topic_by_id(TOPIC).unwrap().partitions.to_vec();
        cluster.image.apply(&MetadataRecord::TopicCreated { id: topic, name: name.into() });
        cluster.image.apply(&MetadataRecord::PartitionsCreated { topic, first, partitions });
    }
    cluster.standings.insert(1, Standing::Stalled);
    let (id, epoch, disk) = (BrokerId(1), cluster.epoch(1), DiskState::HasRoom);
    let member = cluster.image.brokers[&id].member.clone();
    for command in [
        Command::FenceBrokers { brokers: vec![(id, epoch)] },
        Command::Heartbeat { id, epoch, serves: false, disk },
        Command::RegisterBroker { id, host: "h".into(), port: 1, rack: None, served: Some(epoch), member },
        Command::DemoteBrokers,
    ] {
        let mut evaluation = cluster.with_context(|context| Evaluation::begin(&cluster.image, &command, context));
        let steps = std::iter::repeat_with(|| cluster.with_context(|context| evaluation.step(context)));
        assert_eq!(steps.take_while(|took| *took).count(), 3, "{command:?}");
        let (records, _) = cluster.with_context(|context| evaluation.finish(context));
        let mut after = cluster.image.clone();
        records.iter().for_each(|record| after.apply(record));
        assert!(after.topics().all(|topic| topic.partitions[0].leader == BrokerId(2)), "{command:?}: {records:?}");
    }
    // The usual heartbeat changes nothing, and examines no topic.
    let command = Command::Heartbeat { id, epoch, serves: true, disk };
    assert!(!cluster.with_context(|context| Evaluation::begin(&cluster.image, &command, context).step(context)));
}

/// Older versions read its metadata.
#[test]
fn a_node_that_is_a_cluster_of_its_own_changes_no_leaders() {
    let mut cluster = Cluster::new(
        0,
        &[&[1], &[9, 1]],
        ElectionSettings { min_in_sync: 1, unclean: true, ..ElectionSettings::default() },
    );
    let (id, host) = (BrokerId(1), "h".to_owned());
    let register = Command::RegisterBroker { id, host, port: 1, rack: None, served: None, member: None };
    let operations = vec![("min.insync.replicas".to_owned(), AlterOperation::Set, Some("2".to_owned()))];
    let changes = vec![ConfigChange { resource: ResourceRef::Topic("t".into()), operations, replace: false }];
    for command in [register, Command::AlterConfigs { changes, validate_only: false }, Command::ElectMissingLeaders] {
        let (records, _) = cluster.records_of(&command);
        let is_newer = |record: &MetadataRecord| matches!(record, MetadataRecord::PartitionsChanged { .. });
        assert!(!records.iter().any(is_newer), "{command:?}: {records:?}");
    }
}

#[test]
fn elections_are_refused_as_in_kafka() {
    let mut cluster = Cluster::new(2, &[&[1, 2]], ElectionSettings::default());
    let both = [Election::Preferred, Election::Unclean];
    assert_eq!(both.map(|election| cluster.elect(election)), [Err(ErrorCode::ElectionNotNeeded); 2]);
    cluster.fence(&[1]);
    assert_eq!(cluster.state(), "2 | 2 | ");
    cluster.start(1, false);
    let not_in_sync = [Err(ErrorCode::PreferredLeaderNotAvailable), Err(ErrorCode::ElectionNotNeeded)];
    assert_eq!(both.map(|election| cluster.elect(election)), not_in_sync);
    cluster.fence(&[1, 2]);
    let nobody = [Err(ErrorCode::PreferredLeaderNotAvailable), Err(ErrorCode::EligibleLeadersNotAvailable)];
    assert_eq!(both.map(|election| cluster.elect(election)), nobody);
    assert_eq!(cluster.state(), "(2) | 2 | ");
    let partitions = vec![PartitionId { topic: TOPIC, index: PartitionIndex(9) }];
    let unknown = Command::ElectLeaders { election: Election::Preferred, partitions };
    assert_eq!(only(cluster.run(&unknown)), Err(ErrorCode::UnknownTopicOrPartition));
}

#[test]
fn first_replicas_are_displaced_while_they_are_in_sync_and_do_not_lead() {
    let mut cluster = Cluster::new(3, &[&[1, 2], &[1, 3], &[2, 1]], ElectionSettings::default());
    let found = |cluster: &Cluster, max| {
        let displaced = displaced(&cluster.image, &|id| cluster.disk_of(id), max);
        displaced.into_iter().map(|id| id.index.0).collect::<Vec<_>>()
    };
    cluster.start(1, false);
    assert_eq!(found(&cluster, 9), [0; 0], "it has to catch up");
    cluster.alter_isr(&ids(&[2, 1]));
    assert_eq!(found(&cluster, 9), [0]);
    assert_eq!(found(&cluster, 0), [0; 0]);
    cluster.disk_states.insert(1, DiskState::InDoubt);
    assert_eq!(found(&cluster, 9), [0; 0], "its disk was full a moment ago");
    cluster.disk_states.insert(1, DiskState::Full);
    assert_eq!(cluster.elect(Election::Preferred), Err(ErrorCode::PreferredLeaderNotAvailable));
    cluster.disk_states.clear();
    assert_eq!(cluster.elect(Election::Preferred), Ok(()));
    assert_eq!((found(&cluster, 9), cluster.partition().leader), (vec![], BrokerId(1)));
}

#[test]
fn a_leader_with_a_full_disk_makes_way_for_in_sync_replicas_with_room() {
    use DiskState::{Full, HasRoom, InDoubt};
    // What is known of the disks of brokers 1 to 3, the partitions with a successor, and who leads the first one then.
    for (disks, expected, leader) in [
        ([HasRoom, HasRoom, HasRoom], &[][..], 1),
        ([InDoubt, HasRoom, HasRoom], &[], 1),
        ([Full, HasRoom, HasRoom], &[0, 1], 2),
        ([Full, InDoubt, HasRoom], &[0], 3),
        ([Full, Full, HasRoom], &[0], 3),
        ([Full, Full, InDoubt], &[], 1),
        ([Full, Full, Full], &[], 1),
        ([HasRoom, Full, HasRoom], &[2], 1),
    ] {
        let mut cluster = Cluster::new(3, &[&[1, 2, 3], &[1, 2], &[2, 1], &[1]], ElectionSettings::default());
        cluster.disk_states = (1..).zip(disks).collect();
        let found = without_room(&cluster.image, &|id| cluster.disk_of(id), 9);
        assert_eq!(found.iter().map(|id| id.index.0).collect::<Vec<_>>(), expected, "{disks:?}");
        assert_eq!(cluster.elect(Election::WithRoom).is_ok(), leader != 1, "{disks:?}");
        assert_eq!(cluster.state(), format!("{leader} | 1 2 3 | "), "{disks:?}");
    }
    let mut cluster = Cluster::new(3, &[&[1, 2, 3]], ElectionSettings::default());
    cluster.disk_states.insert(1, Full);
    cluster.alter_isr(&ids(&[1, 3]));
    assert_eq!(cluster.elect(Election::WithRoom), Ok(()));
    assert_eq!(cluster.state(), "3 | 1 3 | ", "broker 2 may lack records");
}

#[test]
fn another_in_sync_replica_leads_in_the_place_of_one_that_cannot_read_records() {
    let in_place_of = |id| Election::InPlaceOf(BrokerId(id));
    let mut cluster = Cluster::new(3, &[&[1, 2, 3]], ElectionSettings::default());
    cluster.alter_isr(&ids(&[1, 3]));
    assert_eq!(cluster.elect(in_place_of(1)), Ok(()));
    assert_eq!(cluster.state(), "3 | 1 3 | ", "broker 2 may lack records");
    assert_eq!(cluster.elect(in_place_of(1)), Err(ErrorCode::ElectionNotNeeded), "a late copy of the command");
    cluster.disk_states.insert(1, DiskState::Full);
    assert_eq!(cluster.elect(in_place_of(3)), Err(ErrorCode::EligibleLeadersNotAvailable));
    assert_eq!(cluster.state(), "3 | 1 3 | ");
}

/// The codes are those of Kafka's AlterPartition.
/// What is wrong with a change, how it gets wrong, and the error.
type Spoiled<'a> = (&'a str, &'a dyn Fn(&mut IsrChange), ErrorCode);

#[test]
fn wrong_in_sync_replicas_are_refused() {
    let mut cluster = Cluster::new(4, &[&[1, 2, 3]], ElectionSettings::default());
    cluster.fence(&[2]);
    cluster.start(3, false);
    assert_eq!(cluster.state(), "1 | 1 | ");
    let right = cluster.change(&ids(&[1, 3]));
    let table: [Spoiled<'_>; 12] = [
        ("unknown partition", &|c| c.partition.index.0 = 9, ErrorCode::UnknownTopicOrPartition),
        ("old leader epoch", &|c| c.leader_epoch.0 -= 1, ErrorCode::FencedLeaderEpoch),
        ("newer leader epoch", &|c| c.leader_epoch.0 += 1, ErrorCode::NotController),
        ("old partition epoch", &|c| c.partition_epoch -= 1, ErrorCode::InvalidUpdateVersion),
        ("newer partition epoch", &|c| c.partition_epoch += 1, ErrorCode::NotController),
        ("no replica", &|c| c.isr.push((BrokerId(4), 0)), ErrorCode::InvalidRequest),
        ("twice", &|c| c.isr.push(c.isr[1]), ErrorCode::InvalidRequest),
        ("without the leader", &|c| c.isr.retain(|(id, _)| id.0 != 1), ErrorCode::InvalidRequest),
        ("nobody", &|c| c.isr.clear(), ErrorCode::InvalidRequest),
        ("a fenced broker", &|c| c.isr.push((BrokerId(2), 0)), ErrorCode::IneligibleReplica),
        ("an earlier process", &|c| c.isr[1].1 -= 1, ErrorCode::IneligibleReplica),
        ("an unknown process", &|c| c.isr[1].1 = -1, ErrorCode::IneligibleReplica),
    ];
    for (what, spoil, expected) in table {
        let mut change = right.clone();
        spoil(&mut change);
        assert_eq!(cluster.alter(change), Err(expected), "{what}");
    }
    let (leader, epoch) = (BrokerId(1), cluster.epoch(1));
    let ask = |leader, epoch| Command::AlterIsr { leader, epoch, changes: vec![right.clone()] };
    assert_eq!(only(cluster.run(&ask(leader, epoch - 1))), Err(ErrorCode::StaleBrokerEpoch));
    assert_eq!(only(cluster.run(&ask(BrokerId(9), 0))), Err(ErrorCode::StaleBrokerEpoch));
    let other = ask(BrokerId(3), cluster.epoch(3));
    assert_eq!(only(cluster.run(&other)), Err(ErrorCode::InvalidRequest), "it does not lead");
    let twice = Command::AlterIsr { leader, epoch, changes: vec![right.clone(), right] };
    let Outcome::Partitions(results) = cluster.run(&twice) else { panic!("expected the outcome of partitions") };
    let codes: Vec<_> = results.into_iter().map(|result| result.map_err(|error| error.code)).collect();
    assert_eq!(codes, [Ok(()), Err(ErrorCode::InvalidUpdateVersion)]);
    assert_eq!(cluster.state(), "1 | 1 3 | ");
    // A new leader does not know the process of a replica that was in sync before.
    let mut unknown = cluster.change(&ids(&[1, 3]));
    unknown.isr[1].1 = -1;
    let before = cluster.partition().partition_epoch;
    assert_eq!(cluster.alter(unknown), Ok(()));
    assert_eq!(cluster.partition().partition_epoch, before + 1, "the leader waits for another epoch");
}

/// One step of a random history. Brokers are counted from 0, modulo their number.
#[derive(Clone, Debug)]
enum Step {
    Fence(Vec<usize>),
    Start {
        broker: usize,
        is_emptied: bool,
    },
    Stop(usize),
    /// A broker that runs finds its files damaged, and drops them if it may.
    Lose(usize),
    /// Producers get acknowledgements, if the high watermark may move.
    Write,
    /// A follower catches up, and the leader asks for it.
    Join(usize),
    /// A follower is late.
    Leave(usize),
    Elect(bool),
    /// The disk of a broker is full, and others lead.
    Fill(usize),
    MinInSync(usize),
}

fn step() -> impl Strategy<Value = Step> {
    prop_oneof![
        3 => prop::collection::vec(0..9_usize, 1..4).prop_map(Step::Fence),
        4 => (0..9_usize, prop::bool::weighted(0.2))
            .prop_map(|(broker, is_emptied)| Step::Start { broker, is_emptied }),
        1 => (0..9_usize).prop_map(Step::Stop),
        2 => (0..9_usize).prop_map(Step::Lose),
        5 => Just(Step::Write),
        5 => (0..9_usize).prop_map(Step::Join),
        2 => (0..9_usize).prop_map(Step::Leave),
        1 => prop::bool::weighted(0.7).prop_map(Step::Elect),
        1 => (0..9_usize).prop_map(Step::Fill),
        1 => (1..4_usize).prop_map(Step::MinInSync),
    ]
}

/// A cluster, and which acknowledged records are on which disk.
struct History {
    cluster: Cluster,
    brokers: usize,
    acknowledged: u64,
    /// How many of the acknowledged records each broker has.
    stored: Vec<u64>,
}

impl History {
    /// Returns the id of a broker.
    fn id(&self, broker: usize) -> i32 {
        (broker % self.brokers) as i32 + 1
    }

    fn stored(&mut self, id: BrokerId) -> &mut u64 {
        &mut self.stored[id.0 as usize - 1]
    }

    fn write(&mut self) {
        let partition = self.cluster.partition().clone();
        let topic = self.cluster.image.topic("t").expect("created");
        let image = &self.cluster.image;
        let refusal = self.cluster.settings.of_topic(image, topic).refusal(image, &partition);
        if partition.leader != NO_LEADER && refusal.is_none() {
            // Also under a leader that is fenced and does not know it: all in-sync replicas follow it.
            self.acknowledged += 1;
            let acknowledged = self.acknowledged;
            partition.isr.iter().for_each(|id| *self.stored(*id) = acknowledged);
        }
    }

    /// Changes the in-sync replicas, if the leader is there.
    fn alter_isr(&mut self, change: impl FnOnce(&mut Vec<BrokerId>)) {
        let partition = self.cluster.partition();
        if self.cluster.image.is_active(partition.leader) {
            let mut isr = partition.isr.to_vec();
            change(&mut isr);
            self.cluster.alter_isr(&isr);
        }
    }

    fn take(&mut self, step: &Step) {
        match step {
            Step::Fence(brokers) => {
                let brokers: Vec<i32> = brokers.iter().map(|broker| self.id(*broker)).collect();
                self.cluster.fence(&brokers);
            }
            Step::Start { broker, is_emptied } => {
                let id = self.id(*broker);
                if *is_emptied {
                    *self.stored(BrokerId(id)) = 0;
                }
                self.cluster.start(id, *is_emptied);
            }
            Step::Stop(broker) => self.cluster.serve(self.id(*broker), false),
            Step::Lose(broker) => {
                let id = self.id(*broker);
                if self.cluster.lose_records(id) == Ok(()) {
                    *self.stored(BrokerId(id)) = 0;
                }
            }
            Step::Write => self.write(),
            Step::Join(broker) => {
                let id = BrokerId(self.id(*broker));
                let partition = self.cluster.partition();
                let may_join = partition.is_on(id) && !partition.isr.contains(&id) && self.cluster.image.is_active(id);
                if may_join && self.cluster.image.is_active(partition.leader) {
                    *self.stored(id) = self.acknowledged;
                    self.alter_isr(|isr| isr.push(id));
                }
            }
            Step::Leave(broker) => {
                let id = BrokerId(self.id(*broker));
                if id != self.cluster.partition().leader {
                    self.alter_isr(|isr| isr.retain(|other| *other != id));
                }
            }
            Step::Elect(is_preferred) => {
                let election = if *is_preferred { Election::Preferred } else { Election::Unclean };
                if self.cluster.elect(election) == Ok(()) && !is_preferred {
                    // The loss was accepted. Others follow the new leader.
                    let leader = self.cluster.partition().leader;
                    self.acknowledged = *self.stored(leader);
                    let left = self.acknowledged;
                    self.stored.iter_mut().for_each(|stored| *stored = left.min(*stored));
                }
            }
            Step::Fill(broker) => {
                let id = self.id(*broker);
                self.cluster.disk_states = BTreeMap::from([(id, DiskState::Full)]);
                if self.cluster.elect(Election::WithRoom) == Ok(()) {
                    assert_ne!(self.cluster.partition().leader, BrokerId(id));
                }
            }
            Step::MinInSync(min) => {
                self.cluster.set(ResourceRef::Topic("t".into()), "min.insync.replicas", &min.to_string());
            }
        }
    }

    fn check(&self) {
        let (partition, image) = (self.cluster.partition(), &self.cluster.image);
        let PartitionImage { leader, isr, eligible, .. } = partition;
        let mut safe = isr.iter().chain(eligible);
        assert!(safe.clone().all(|id| partition.is_on(*id)), "{partition:?}");
        assert!(isr.iter().all(|id| !eligible.contains(id)), "{partition:?}");
        assert!(isr.contains(leader) || *leader == NO_LEADER && safe.clone().next().is_none(), "{partition:?}");
        let lacks = safe.clone().find(|id| self.stored[id.0 as usize - 1] != self.acknowledged);
        assert_eq!(lacks, None, "may lead without all {} records: {partition:?}", self.acknowledged);
        assert!(image.is_active(*leader) || !safe.any(|id| image.is_active(*id)), "nobody leads: {partition:?}");
        assert!(!image.is_active(*leader) || isr.iter().all(|id| image.is_active(*id)), "{partition:?}");
    }
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 1000, ..ProptestConfig::default() })]

    /// Whoever leads without an unclean election has every record that was acknowledged with `acks=all`.
    #[test]
    fn no_clean_election_loses_acknowledged_records(
        replicas in 1..5_usize,
        min_in_sync in 1..4_usize,
        unseen in prop::collection::vec(1..5_i32, 0..5),
        steps in prop::collection::vec(step(), 1..60),
    ) {
        let of_partition: Vec<i32> = (1..=replicas as i32).collect();
        let settings = ElectionSettings { min_in_sync, ..ElectionSettings::default() };
        let cluster = Cluster { unseen, ..Cluster::new(4, &[&of_partition[..]], settings) };
        let mut history = History { cluster, brokers: 4, acknowledged: 0, stored: vec![0; 4] };
        let mut epoch = LeaderEpoch(0);
        for step in &steps {
            let leader = history.cluster.partition().leader;
            history.take(step);
            history.check();
            let partition = history.cluster.partition();
            let is_newer = partition.leader_epoch > epoch;
            prop_assert!(is_newer || partition.leader_epoch == epoch && partition.leader == leader);
            epoch = partition.leader_epoch;
        }
    }
}

#[test]
fn only_the_leader_renews_its_epoch_and_only_once() {
    let mut cluster = Cluster::new(3, &[&[1, 2, 3]], ElectionSettings::default());
    let before = cluster.partition().clone();
    let mut renew = |id: i32, older_by: i64| {
        let partitions = vec![(PartitionId { topic: TOPIC, index: PartitionIndex(0) }, before.leader_epoch)];
        let (leader, epoch) = (BrokerId(id), cluster.epoch(id) - older_by);
        only(cluster.run(&Command::RenewLeaderEpochs { leader, epoch, partitions }))
    };
    assert_eq!(renew(2, 0), Err(ErrorCode::FencedLeaderEpoch));
    assert_eq!(renew(1, 1), Err(ErrorCode::StaleBrokerEpoch));
    assert_eq!(renew(1, 0), Ok(()));
    assert_eq!(renew(1, 0), Err(ErrorCode::FencedLeaderEpoch), "a late copy of the command");
    let (leader_epoch, partition_epoch) = (LeaderEpoch(before.leader_epoch.0 + 1), before.partition_epoch + 1);
    assert_eq!(*cluster.partition(), PartitionImage { leader_epoch, partition_epoch, ..before });
}

#[test]
fn the_setting_of_the_broker_that_asks_does_not_allow_an_unclean_cancellation() {
    let mut cluster = Cluster::new(3, &[&[1]], ElectionSettings::default());
    assert_eq!(cluster.reassign(Some(&[2, 3])), Ok(()));
    cluster.alter_isr(&ids(&[1, 2]));
    cluster.fence(&[1]);
    let reassignments = vec![Reassignment { topic: "t".into(), partition: 0, replicas: None }];
    let cancel = Command::AlterReassignments { reassignments, factor_may_change: true, unclean: true };
    assert_eq!(only(cluster.run(&cancel)), Err(ErrorCode::InvalidReplicaAssignment));
    cluster.settings.unclean = true;
    assert_eq!(only(cluster.run(&cancel)), Ok(()));
}
