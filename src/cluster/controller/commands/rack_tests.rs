//! Tests of elections, demotions and refusals where brokers have racks, on the cluster of `elect_leaders_tests.rs`.

use super::*;
use crate::controller::RackSettings;
use crate::controller::commands::{MorePartitions, NewTopic};
use coreline_config::racks::{KEEP_RACKS, LEADER_RACKS, MIN_RACKS, MIN_RACKS_CAP};

const DEFAULT: ResourceRef = ResourceRef::Broker(None);

fn topic() -> ResourceRef {
    ResourceRef::Topic("t".into())
}

impl Cluster {
    /// Creates brokers 1, 2, … in these racks, where `-` is none. `min` is the `min.insync.racks` in the controller's file.
    fn in_racks(racks: &str, replicas: &[i32], min: usize) -> Self {
        let settings = RackSettings { min, ..RackSettings::default() };
        let mut cluster = Self::new(0, &[], ElectionSettings { racks: settings, ..ElectionSettings::default() });
        cluster.racks =
            (1..).zip(racks.chars()).filter(|(_, rack)| *rack != '-').map(|(id, rack)| (id, rack.into())).collect();
        (1..=racks.len() as i32).for_each(|id| cluster.start(id, true));
        let (leader, replicas) = (BrokerId(replicas[0]), ids(replicas));
        let partition = PartitionImage {
            leader,
            isr: replicas.clone().into(),
            replicas: replicas.into(),
            ..PartitionImage::default()
        };
        let (first, partitions) = (PartitionIndex(0), vec![partition]);
        cluster.image.apply(&MetadataRecord::PartitionsCreated { topic: TOPIC, first, partitions });
        cluster
    }

    /// Sets or removes a setting. Returns the message of a refusal.
    fn try_set(&mut self, resource: ResourceRef, key: &str, value: Option<&str>) -> Result<(), String> {
        let operation = if value.is_some() { AlterOperation::Set } else { AlterOperation::Delete };
        let operations = vec![(key.to_owned(), operation, value.map(str::to_owned))];
        let changes = vec![ConfigChange { resource, operations, replace: false }];
        match self.run(&Command::AlterConfigs { changes, validate_only: false }) {
            Outcome::Configs(mut results) => results.remove(0).map_err(|error| error.message),
            other => panic!("expected the outcome of settings, got {other:?}"),
        }
    }

    /// Returns why writes with `acks=all` are refused, or nothing.
    fn write_error(&self) -> String {
        let settings = self.settings.of_topic(&self.image, self.image.topic("t").expect("created"));
        settings.refusal(&self.image, self.partition()).map(|shortfall| shortfall.to_string()).unwrap_or_default()
    }
}

const ONE_RACK: &str = "min.insync.racks=2, racks in sync: 1";

#[test]
fn the_last_replica_of_a_second_rack_stays_eligible_and_leads_after_the_loss_of_the_first() {
    let mut cluster = Cluster::in_racks("aabb", &[1, 2, 3, 4], 2);
    let history = [
        (Event::Isr(&[1, 2, 3]), "1 | 1 2 3 | ", ""),
        (Event::Isr(&[1, 2]), "1 | 1 2 | 3", ONE_RACK),
        (Event::Fail(&[1, 2]), "3 | 3 | 1 2", ONE_RACK),
        (Event::Isr(&[3, 4]), "3 | 3 4 | 1 2", ONE_RACK),
        (Event::Start(2), "3 | 3 4 | 1 2", ONE_RACK),
        (Event::Isr(&[3, 4, 2]), "3 | 3 4 2 | ", ""),
    ];
    for (event, state, refusal) in history {
        happen(&mut cluster, event);
        assert_eq!((&*cluster.state(), &*cluster.write_error()), (state, refusal), "{event:?}");
    }
}

#[test]
fn the_surviving_rack_accepts_writes_while_the_minimum_is_lowered() {
    for (resource, key) in [(topic(), MIN_RACKS), (DEFAULT, MIN_RACKS), (DEFAULT, MIN_RACKS_CAP)] {
        let mut cluster = Cluster::in_racks("aab", &[1, 2, 3], 2);
        cluster.fence(&[1, 2]);
        assert_eq!((&*cluster.state(), &*cluster.write_error()), ("3 | 3 | 1 2", ONE_RACK));
        assert_eq!(cluster.try_set(resource.clone(), key, Some("1")), Ok(()));
        assert_eq!((&*cluster.state(), &*cluster.write_error()), ("3 | 3 | ", ""), "{key}");
        assert_eq!(cluster.try_set(resource, key, None), Ok(()));
        assert_eq!(
            (&*cluster.state(), &*cluster.write_error()),
            ("3 | 3 | ", ONE_RACK),
            "the others lack records by now"
        );
    }
}

#[test]
fn a_broker_that_returns_in_another_rack_or_in_none_does_not_count_for_its_old_one() {
    for rack in [Some("a"), None] {
        let mut cluster = Cluster::in_racks("aab", &[1, 2, 3], 2);
        cluster.racks.remove(&3);
        cluster.racks.extend(rack.map(|rack| (3, rack.to_owned())));
        cluster.start(3, false);
        cluster.alter_isr(&ids(&[1, 2, 3]));
        assert_eq!((&*cluster.state(), &*cluster.write_error()), ("1 | 1 2 3 | ", ONE_RACK));
    }
}

#[test]
fn a_demotion_keeps_a_second_rack_in_sync_unless_latency_is_chosen() {
    use Standing::{Slow, Stalled};
    let cases = [
        ("aab", vec![(3, Stalled)], ["1 | 1 2 3 | ", "1 | 1 2 | "]),
        ("aab", vec![(1, Stalled)], ["2 | 2 3 | "; 2]),
        ("abb", vec![(1, Stalled)], ["2 | 1 2 3 | ", "2 | 2 3 | "]),
        ("abc", vec![(3, Stalled)], ["1 | 1 2 | "; 2]),
        ("aabb", vec![(3, Stalled), (4, Stalled)], ["1 | 1 2 3 4 | ", "1 | 1 2 | "]),
        ("aaab", vec![(3, Stalled), (4, Slow)], ["1 | 1 2 4 | "; 2]),
    ];
    for (racks, standings, expected) in cases {
        let found = ["true", "false"].map(|keeps| {
            let mut cluster = Cluster::in_racks(racks, &[1, 2, 3, 4][..racks.len()], 1);
            cluster.set(topic(), KEEP_RACKS, keeps);
            cluster.standings = standings.iter().copied().collect();
            cluster.run(&Command::DemoteBrokers);
            cluster.state()
        });
        assert_eq!(found, expected, "{standings:?} in {racks}");
    }
}

#[test]
fn a_broker_on_probation_joins_an_isr_that_has_one_rack() {
    let mut cluster = Cluster::in_racks("aab", &[1, 2, 3], 1);
    cluster.standings.insert(3, Standing::OnProbation);
    cluster.alter_isr(&ids(&[1, 2]));
    cluster.alter_isr(&ids(&[1, 2, 3]));
    assert_eq!(cluster.state(), "1 | 1 2 3 | ");
}

#[track_caller]
fn assert_refused<T: std::fmt::Debug>(result: Result<T, String>, expected: &str) {
    assert!(result.as_ref().is_err_and(|message| message.contains(expected)), "{result:?}");
}

#[test]
fn a_minimum_is_raised_only_where_the_replicas_allow_it() {
    let mut cluster = Cluster::in_racks("aa-b", &[1, 2, 3], 1);
    assert_refused(cluster.try_set(ResourceRef::Broker(Some(BrokerId(1))), MIN_RACKS, Some("2")), "for one broker");
    for resource in [topic(), DEFAULT] {
        assert_refused(
            cluster.try_set(resource, MIN_RACKS, Some("2")),
            "broker 2 in rack a, broker 3 without broker.rack",
        );
    }
    cluster.set(topic(), MIN_RACKS, "1");
    cluster.set(DEFAULT, MIN_RACKS, "2");
    assert_refused(cluster.try_set(topic(), MIN_RACKS, None), "t-0 would reject all writes");
    assert_eq!(cluster.reassign(Some(&[1, 2, 4])), Ok(()));
    assert_refused(cluster.try_set(topic(), MIN_RACKS, None), "Wait until its reassignment is complete");
    cluster.alter_isr(&ids(&[1, 2, 3, 4]));
    assert_eq!(cluster.try_set(topic(), MIN_RACKS, None), Ok(()));

    let changes = vec![ConfigChange { resource: DEFAULT, operations: Vec::new(), replace: true }];
    let (records, _) = cluster.records_of(&Command::AlterConfigs { changes, validate_only: false });
    assert_eq!(records, [], "a tool that replaces all settings may not know this one");
}

#[test]
fn new_partitions_are_in_as_many_racks_as_promised() {
    let mut cluster = Cluster::in_racks("aaab", &[1, 4], 2);
    // A lowered minimum is restored later, and a rack that is down returns.
    cluster.fence(&[4]);
    cluster.set(DEFAULT, MIN_RACKS_CAP, "1");
    let mut run = |command| match cluster.run(&command) {
        Outcome::Topics(mut outcomes) => outcomes.remove(0).result.map_err(|error| error.message),
        other => panic!("expected the outcome of a topic, got {other:?}"),
    };
    let create = |name: &str, replication_factor, assignments: Vec<(i32, Vec<i32>)>, own: Option<&str>| {
        let configs = own.map(|min| (MIN_RACKS.to_owned(), min.to_owned())).into_iter().collect();
        let topic = NewTopic { name: name.to_owned(), partitions: -1, replication_factor, assignments, configs };
        Command::CreateTopics { topics: vec![topic], validate_only: true }
    };
    assert_refused(run(create("_schemas", 1, Vec::new(), None)), "Increase the replication factor");
    assert_refused(run(create("u", -1, vec![(0, vec![1, 2, 3])], None)), "Assign replicas in more racks");
    assert_eq!(run(create("u", 1, Vec::new(), Some("1"))), Ok((1, 1)));
    assert_eq!(run(create("u", 2, Vec::new(), None)), Ok((1, 2)));
    let add = |assignments| {
        let topics = vec![MorePartitions { name: "t".to_owned(), count: 2, assignments }];
        Command::CreatePartitions { topics, validate_only: true }
    };
    assert_refused(run(add(Some(vec![vec![1, 2]]))), "the replicas are in 1 rack(s)");
    assert_eq!(run(add(None)), Ok((2, -1)));
}

proptest! {
    /// Whatever has happened short of the loss of a disk, the other racks elect a leader with all acknowledged records.
    #[test]
    fn the_loss_of_a_rack_needs_no_unclean_election(
        racks in prop::sample::select(vec!["aab", "abb", "aabb", "abc", "ab-c"]),
        lost in prop::sample::select(vec!["a", "b"]),
        steps in prop::collection::vec(step(), 1..60),
    ) {
        let brokers = racks.len();
        let cluster = Cluster::in_racks(racks, &[1, 2, 3, 4][..brokers], 2);
        let mut history = History { cluster, brokers, acknowledged: 0, stored: vec![0; brokers] };
        let loses_records = |step: &&Step| matches!(step, Step::Start { is_emptied: true, .. } | Step::Lose(_) | Step::Elect(false));
        for step in steps.iter().filter(|step| !loses_records(step)) {
            history.take(step);
            history.check();
        }
        let (gone, left): (Vec<i32>, Vec<i32>) = (1..=brokers as i32).partition(|id| history.cluster.racks.get(id).is_some_and(|rack| rack == lost));
        history.cluster.fence(&gone);
        left.iter().for_each(|id| history.cluster.serve(*id, true));
        history.check();
        prop_assert!(left.contains(&history.cluster.partition().leader.0), "{}", history.cluster.state());
    }
}

#[test]
fn the_value_in_a_file_becomes_the_default_only_if_there_is_none_and_the_replicas_allow_it() {
    let add = Command::AddDefault { name: MIN_RACKS.into(), value: "2".into() };
    for (replicas, earlier, expected) in [([1, 3], None, 2), ([1, 2], None, 1), ([1, 3], Some("1"), 1)] {
        let mut cluster = Cluster::in_racks("aab", &replicas, 2);
        earlier.into_iter().for_each(|value| cluster.set(DEFAULT, MIN_RACKS, value));
        cluster.run(&add);
        let stored = RackSettings::default().of_topic(&cluster.image, &Default::default()).min;
        assert_eq!(stored, expected, "replicas {replicas:?}, earlier default {earlier:?}");
    }
}

#[test]
fn an_empty_rack_name_does_not_make_up_for_a_rack_that_a_move_gives_up() {
    let mut cluster = Cluster::in_racks("abc", &[1, 2], 2);
    cluster.image.brokers.values_mut().last().expect("broker 3").rack = Some(String::new());
    assert_eq!(cluster.reassign(Some(&[1, 3])), Err(ErrorCode::InvalidReplicaAssignment));
}

#[test]
fn a_long_list_of_leader_racks_is_refused() {
    let mut cluster = Cluster::in_racks("aab", &[1, 2, 3], 1);
    let racks = |count: usize| (0..count).map(|rack| rack.to_string()).collect::<Vec<_>>().join(",");
    for (list, is_accepted) in [(racks(32), true), (racks(33), false), ("a".repeat(1025), false)] {
        assert_eq!(cluster.try_set(topic(), LEADER_RACKS, Some(&list)).is_ok(), is_accepted, "{list}");
    }
}
