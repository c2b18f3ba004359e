//! Tests of commands: tables of requests and the error codes that Kafka answers.

use super::*;
use crate::controller::BrokerList;
use crate::controller::{NamedAddress, PartitionImage};
use coreline_formats::error_code::ErrorCode;
use uuid::Uuid;

#[path = "commands/policy_tests.rs"]
mod policies;
#[path = "commands/replication_tests.rs"]
mod replication;
#[path = "commands/topic_cores_tests.rs"]
mod topic_cores;
#[path = "commands/trash_tests.rs"]
mod trash;

fn image() -> ClusterImage {
    let mut image = ClusterImage::default();
    image.apply(&MetadataRecord::ClusterFormatted { cluster_id: "c".into() });
    image.apply(&MetadataRecord::ShardsChanged { broker: None, shards: 2 });
    run(&mut image, &register(9092));
    image
}

fn register(port: u16) -> Command {
    let (id, host) = (BrokerId(1), "h".to_owned());
    Command::RegisterBroker { id, host, port, rack: None, served: None, member: None }
}

fn run(image: &mut ClusterImage, command: &Command) -> Outcome {
    run_while(image, &[], command)
}

/// Carries out a command while the controller hears of the brokers `alive`.
fn run_while(image: &mut ClusterImage, alive: &[i32], command: &Command) -> Outcome {
    run_beside(image, (alive, &[]), command)
}

/// Carries out a command while the controller hears of the brokers `alive`, and has connections to the processes of those
/// in `running`.
fn run_beside(image: &mut ClusterImage, (alive, running): (&[i32], &[i32]), command: &Command) -> Outcome {
    let mut n = 0_u64;
    let mut random = || {
        n += 0x1234_5678_9abc;
        n ^ image.topic_count() as u64
    };
    let mut context = Context {
        num_partitions: 3,
        replication_factor: -1,
        delete_topics: true,
        now_ms: 0,
        policies: &Default::default(),
        elections: ElectionSettings::default(),
        random: &mut random,
        is_alive: &|id| alive.contains(&id.0),
        is_running: &|id| running.contains(&id.0),
        may_have_ended: &|_| false,
        may_serve_soon: &|_, _| false,
        salvaged_end: &|_, _| None,
        disk_of: &|_| DiskState::HasRoom,
        standing_of: &|_| crate::stalls::Standing::Healthy,
        comparison: None,
    };
    let (records, outcome) = evaluate(&image.clone(), command, &mut context);
    records.iter().for_each(|r| image.apply(r));
    outcome
}

fn new(name: &str) -> NewTopic {
    NewTopic { name: name.into(), partitions: 1, replication_factor: 1, ..NewTopic::default() }
}

fn create(image: &mut ClusterImage, topics: Vec<NewTopic>) -> Vec<Result<(i32, i16), ErrorCode>> {
    codes(run(image, &Command::CreateTopics { topics, validate_only: false }))
}

fn codes(outcome: Outcome) -> Vec<Result<(i32, i16), ErrorCode>> {
    match outcome {
        Outcome::Topics(topics) => topics.into_iter().map(|t| t.result.map_err(|e| e.code)).collect(),
        other => panic!("expected results of topics, got {other:?}"),
    }
}

type Expected = Result<(i32, i16), ErrorCode>;

#[test]
fn creating_topics_answers_as_kafka_does() {
    let mut image = image();
    let topic = |f: &dyn Fn(&mut NewTopic)| {
        let mut t = new("t");
        f(&mut t);
        t
    };
    let assigned = |a: Vec<(i32, Vec<i32>)>| {
        topic(&|t| {
            (t.partitions, t.replication_factor) = (-1, -1);
            t.assignments.clone_from(&a);
        })
    };
    let table: Vec<(NewTopic, Expected)> = vec![
        (topic(&|t| t.name = "a b".into()), Err(ErrorCode::InvalidTopicException)),
        (topic(&|t| t.name = "..".into()), Err(ErrorCode::InvalidTopicException)),
        // The topic's directory would be the directory of the metadata log.
        (topic(&|t| t.name = "__cluster_metadata".into()), Err(ErrorCode::InvalidRequest)),
        (topic(&|t| t.partitions = 0), Err(ErrorCode::InvalidPartitions)),
        (topic(&|t| t.partitions = -2), Err(ErrorCode::InvalidPartitions)),
        (topic(&|t| t.partitions = 200_000), Err(ErrorCode::PolicyViolation)),
        (topic(&|t| t.replication_factor = 2), Err(ErrorCode::InvalidReplicationFactor)),
        (topic(&|t| t.replication_factor = 0), Err(ErrorCode::InvalidReplicationFactor)),
        (topic(&|t| drop(t.configs.insert("no.such".into(), "1".into()))), Err(ErrorCode::InvalidConfig)),
        (topic(&|t| t.assignments = vec![(0, vec![1])]), Err(ErrorCode::InvalidRequest)),
        (assigned(vec![(1, vec![1])]), Err(ErrorCode::InvalidReplicaAssignment)),
        (assigned(vec![(0, vec![7])]), Err(ErrorCode::InvalidReplicaAssignment)),
        (assigned(vec![(0, vec![1, 1])]), Err(ErrorCode::InvalidReplicaAssignment)),
        (assigned(vec![(0, vec![])]), Err(ErrorCode::InvalidReplicaAssignment)),
        (topic(&|t| (t.partitions, t.replication_factor) = (-1, -1)), Ok((3, 1))),
    ];
    for (topic, expected) in table {
        assert_eq!(create(&mut image, vec![topic.clone()]), [expected], "{topic:?}");
    }
    assert_eq!(create(&mut image, vec![new("t")]), [Err(ErrorCode::TopicAlreadyExists)]);
    assert_eq!(create(&mut image, vec![new("x.y"), new("x_y")]), [Ok((1, 1)), Err(ErrorCode::InvalidTopicException)]);
    let twice = vec![new("d"), new("d"), new("e")];
    assert_eq!(create(&mut image, twice), [Err(ErrorCode::InvalidRequest), Err(ErrorCode::InvalidRequest), Ok((1, 1))]);
    assert!(image.topic("t").expect("made").partitions.iter().all(|p| p.leader == BrokerId(1)));
}

#[test]
fn validating_changes_nothing() {
    let mut image = image();
    let before = image.clone();
    let outcome = run(&mut image, &Command::CreateTopics { topics: vec![new("t")], validate_only: true });
    assert_eq!(codes(outcome), [Ok((1, 1))]);
    assert_eq!(image, before);
}

#[test]
fn topics_are_deleted_by_name_and_by_id() {
    let mut image = image();
    create(&mut image, vec![new("a"), new("b")]);
    let id = image.topic("b").expect("made").id;
    let topics = vec![
        TopicRef::Name("a".into()),
        TopicRef::Id(id),
        TopicRef::Name("z".into()),
        TopicRef::Id(TopicId::default()),
    ];
    let outcome = run(&mut image, &Command::DeleteTopics { topics });
    let expected =
        [Ok((-1, -1)), Ok((-1, -1)), Err(ErrorCode::UnknownTopicOrPartition), Err(ErrorCode::UnknownTopicId)];
    assert_eq!(codes(outcome), expected);
    assert_eq!(image.topic_count(), 0);
}

#[test]
fn the_number_of_partitions_only_increases() {
    let mut image = image();
    create(&mut image, vec![new("a")]);
    let mut grow = |name: &str, count, assignments: Option<Vec<Vec<i32>>>| {
        let topics = vec![MorePartitions { name: name.into(), count, assignments }];
        codes(run(&mut image, &Command::CreatePartitions { topics, validate_only: false }))
    };
    assert_eq!(grow("a", 3, None), [Ok((3, -1))]);
    assert_eq!(grow("a", 3, None), [Err(ErrorCode::InvalidPartitions)]);
    assert_eq!(grow("a", 2, None), [Err(ErrorCode::InvalidPartitions)]);
    assert_eq!(grow("z", 2, None), [Err(ErrorCode::UnknownTopicOrPartition)]);
    assert_eq!(grow("a", 5, Some(vec![vec![1]])), [Err(ErrorCode::InvalidReplicaAssignment)]);
    assert_eq!(grow("a", 4, Some(vec![vec![1]])), [Ok((4, -1))]);
    let topic = image.topic("a").expect("made");
    let shards: Vec<u16> = topic.partitions.iter().map(|p| p.shard).collect();
    assert!(shards.windows(2).all(|w| w[0] != w[1]), "partitions alternate between two shards: {shards:?}");
}

/// Otherwise most groups would lose their offsets.
#[test]
fn the_topics_of_coordinators_get_no_more_partitions() {
    let mut image = image();
    for (name, setting) in [
        ("__consumer_offsets", "offsets.topic.num.partitions"),
        ("__transaction_state", "transaction.state.log.num.partitions"),
    ] {
        create(&mut image, vec![new(name)]);
        let topics = vec![MorePartitions { name: name.into(), count: 2, assignments: None }];
        let Outcome::Topics(outcomes) = run(&mut image, &Command::CreatePartitions { topics, validate_only: false })
        else {
            panic!("expected results of topics")
        };
        let refused = outcomes[0].result.as_ref().expect_err("it has 1 partition");
        assert_eq!(refused.code, ErrorCode::InvalidRequest);
        assert!(refused.message.contains(setting), "{}", refused.message);
        assert_eq!(image.topic(name).expect("made").partitions.len(), 1);
    }
}

/// Clients that know a deleted topic of the same name ignore metadata with lower leader epochs.
#[test]
fn new_partitions_begin_at_the_leader_epoch_of_the_others() {
    let mut image = image();
    let epochs = |image: &ClusterImage| {
        let topic = image.topic("a").expect("made");
        topic.partitions.iter().map(|partition| partition.leader_epoch.0).collect::<Vec<_>>()
    };
    create(&mut image, vec![new("a")]);
    assert_eq!(epochs(&image), [0], "as in Kafka");
    for port in 1..=2 {
        run(&mut image, &register(port));
    }
    assert_eq!(epochs(&image), [2]);
    run(&mut image, &Command::DeleteTopics { topics: vec![TopicRef::Name("a".into())] });
    create(&mut image, vec![new("a")]);
    assert_eq!(epochs(&image), [2]);
    let topics = vec![MorePartitions { name: "a".into(), count: 2, assignments: None }];
    run(&mut image, &Command::CreatePartitions { topics, validate_only: false });
    assert_eq!(epochs(&image), [2, 2]);
}

/// Changes settings of a topic. Returns the error code, if any.
fn alter(
    image: &mut ClusterImage,
    topic: &str,
    operations: &[(&str, AlterOperation, &str)],
    replace: bool,
) -> Option<ErrorCode> {
    let operation = |(key, operation, value): &(&str, AlterOperation, &str)| {
        ((*key).to_owned(), *operation, Some((*value).to_owned()))
    };
    let operations = operations.iter().map(operation).collect();
    let changes = vec![ConfigChange { resource: ResourceRef::Topic(topic.into()), operations, replace }];
    match run(image, &Command::AlterConfigs { changes, validate_only: false }) {
        Outcome::Configs(mut results) => results.remove(0).err().map(|error| error.code),
        other => panic!("expected results of changes, got {other:?}"),
    }
}

#[test]
fn settings_replace_or_add() {
    use AlterOperation::{Delete, Set};
    let mut image = image();
    create(&mut image, vec![new("a")]);
    let mut alter = |operations: &[(&str, AlterOperation, &str)], replace| {
        assert_eq!(alter(&mut image, "a", operations, replace), None);
        image.topic("a").expect("made").configs.iter().map(|(k, v)| format!("{k}={v}")).collect::<Vec<_>>()
    };
    let both = [("flush.ms", Set, "1"), ("segment.ms", Set, "2")];
    assert_eq!(alter(&both, false), ["flush.ms=1", "segment.ms=2"]);
    assert_eq!(alter(&[("flush.ms", Delete, "")], false), ["segment.ms=2"]);
    assert_eq!(alter(&[("retention.ms", Set, "3")], true), ["retention.ms=3"]);
}

/// MirrorMaker sends the settings of all topics every ten minutes. Fails if a setting is written without a comparison.
#[test]
fn settings_that_stay_as_they_are_are_not_written_again() {
    use AlterOperation::{Append, Delete, Set};
    let mut image = image();
    create(&mut image, vec![new("a")]);
    assert_eq!(alter(&mut image, "a", &[("cleanup.policy", Set, "compact"), ("flush.ms", Set, "1")], false), None);
    let same = [("cleanup.policy", Append, "compact"), ("flush.ms", Set, "1"), ("segment.ms", Delete, "")];
    let other = [("cleanup.policy", Set, "compact"), ("flush.ms", Set, "2"), ("segment.ms", Delete, "")];
    for (operations, replace, expected) in [(same, false, 0), (same, true, 0), (other, false, 1), (other, true, 1)] {
        let operation =
            |(key, operation, value): (&str, AlterOperation, &str)| (key.to_owned(), operation, Some(value.to_owned()));
        let operations = operations.map(operation).to_vec();
        let changes = [ConfigChange { resource: ResourceRef::Topic("a".into()), operations, replace }];
        let (records, outcome) =
            alter_configs::alter_configs(&image, &changes, false, Default::default(), &Default::default());
        assert_eq!((records.len(), outcome), (expected, Outcome::Configs(vec![Ok(())])), "{changes:?}");
    }
}

/// Two nodes that have the same metadata may each send a change of one list.
#[test]
fn changes_of_a_list_start_from_its_newest_value() {
    use AlterOperation::{Append, Set, Subtract};
    const KEY: &str = "leader.replication.throttled.replicas";
    let mut image = image();
    create(&mut image, vec![new("a")]);
    let table = [
        (Append, "0:1", "0:1"),
        (Append, "1:1", "0:1,1:1"),
        (Append, "2:1", "0:1,1:1,2:1"),
        (Subtract, "1:1", "0:1,2:1"),
    ];
    for (operation, item, expected) in table {
        assert_eq!(alter(&mut image, "a", &[(KEY, operation, item)], false), None, "{operation:?} {item}");
        assert_eq!(image.topic("a").expect("made").configs[KEY], expected);
    }
    let wrong: [(&str, &str, AlterOperation, &str, ErrorCode); 4] = [
        ("a", KEY, Append, "x", ErrorCode::InvalidConfig),
        ("a", "segment.ms", Append, "1", ErrorCode::InvalidConfig),
        ("b", "segment.ms", Set, "x", ErrorCode::InvalidConfig),
        ("b", KEY, Append, "0:1", ErrorCode::UnknownTopicOrPartition),
    ];
    for (topic, key, operation, value, code) in wrong {
        assert_eq!(alter(&mut image, topic, &[(key, operation, value)], false), Some(code), "{topic} {key}");
    }
    assert_eq!(image.topic("a").expect("made").configs[KEY], "0:1,2:1");
}

/// The command by which a broker of a cluster registers.
fn join(id: i32, directory: u128, rack: Option<&str>) -> Command {
    let listeners = vec![NamedAddress { name: "PLAINTEXT".into(), host: "h".into(), port: 9092 }];
    let member = Member { directory: Uuid::from_u128(directory), listeners, ..Member::default() };
    let (id, host, rack) = (BrokerId(id), "h".to_owned(), rack.map(str::to_owned));
    Command::RegisterBroker { id, host, port: 9092, rack, served: None, member: Some(member) }
}

/// The command by which broker 1 registers from the directory that it has served from.
fn restart() -> Command {
    let mut command = join(1, 1, None);
    if let Command::RegisterBroker { served, .. } = &mut command {
        *served = Some(0);
    }
    command
}

fn heartbeat(image: &ClusterImage, id: i32, serves: bool) -> Command {
    Command::Heartbeat { id: BrokerId(id), epoch: image.brokers[&BrokerId(id)].epoch, serves, disk: DiskState::HasRoom }
}

/// Creates a cluster of brokers 1, 2, …, which serve clients, each with two cores.
fn cluster(brokers: i32) -> ClusterImage {
    let mut image = ClusterImage::default();
    for id in 1..=brokers {
        assert_eq!(run(&mut image, &join(id, id as u128, None)), Outcome::Broker(Ok(())));
        run(&mut image, &Command::ChangeShards { broker: Some(BrokerId(id)), epoch: None, shards: 2 });
        let serves = heartbeat(&image, id, true);
        assert_eq!(run(&mut image, &serves), Outcome::Broker(Ok(())));
    }
    image
}

fn code(outcome: Outcome) -> Option<ErrorCode> {
    match outcome {
        Outcome::Broker(result) | Outcome::Moved(result) => result.err().map(|error| error.code),
        other => panic!("expected one result, got {other:?}"),
    }
}

fn message(outcome: Outcome) -> String {
    match outcome {
        Outcome::Topics(mut topics) => topics.remove(0).result.expect_err("refused").message,
        Outcome::Broker(result) => result.expect_err("refused").message,
        other => panic!("expected an error, got {other:?}"),
    }
}

fn partitions(image: &ClusterImage, topic: &str) -> Vec<PartitionImage> {
    image.topic(topic).expect("made").partitions.clone()
}

#[test]
fn another_machine_cannot_take_the_id_of_a_broker_that_is_alive() {
    let mut image = cluster(2);
    let again = restart();
    assert_eq!(code(run_while(&mut image, &[1, 2], &again)), None, "the same directory: the earlier process has ended");
    assert_eq!(image.brokers[&BrokerId(1)].epoch, 1);
    let other = join(1, 100, None);
    let refused = run_while(&mut image, &[1, 2], &other);
    assert!(message(refused.clone()).contains("Another broker is registered with that broker id: h:9092"));
    assert_eq!(code(refused), Some(ErrorCode::DuplicateBrokerRegistration));
    assert_eq!(image.shards_of(BrokerId(1)), 2);
    assert_eq!(code(run_while(&mut image, &[2], &other)), None, "the old machine is gone");
    assert_eq!(
        image.shards_of(BrokerId(1)),
        core_placement::CORES_UNKNOWN,
        "the new one may have journals of other cores"
    );
    let copied = join(3, 2, None);
    assert_eq!(code(run_while(&mut image, &[1, 2], &copied)), Some(ErrorCode::InvalidRegistration));
    // A node that was a cluster of its own joins others.
    let mut image = self::image();
    assert_eq!(code(run_while(&mut image, &[1], &join(1, 1, None))), None);
    assert_eq!(image.shards_of(BrokerId(1)), 2);
}

/// Otherwise the original would end, and the copy might lead without the newest records.
#[test]
fn a_copy_of_a_directory_is_refused_while_the_original_is_used() {
    let mut image = cluster(2);
    let copy = join(1, 1, None);
    let refused = run_beside(&mut image, (&[1, 2], &[1, 2]), &copy);
    assert!(message(refused.clone()).contains("with the same data directory"), "{refused:?}");
    assert_eq!((code(refused), image.brokers[&BrokerId(1)].epoch), (Some(ErrorCode::DuplicateBrokerRegistration), 0));
    assert_eq!(code(run_beside(&mut image, (&[2], &[1, 2]), &copy)), None, "the original is paused, or cut off");
}

/// The message is Kafka's.
#[test]
fn a_broker_must_support_the_levels_of_the_cluster() {
    let mut image = cluster(1);
    let register = |group: (i16, i16)| {
        let mut command = join(2, 2, None);
        let Command::RegisterBroker { member: Some(member), .. } = &mut command else { unreachable!("a member") };
        let others = SupportedLevels::default();
        let others = others.all().filter(|(name, _)| *name != "group.version").map(|(name, l)| (name.to_owned(), l));
        member.levels = others.chain([("group.version".to_owned(), group)]).collect();
        command
    };
    for (group, range) in [((0, 0), "0 and 0"), ((2, 3), "2 and 3")] {
        let refused = run(&mut image, &register(group));
        let expected = format!(
            "Unable to register because the broker does not support finalized version 1 of group.version. The broker \
             wants a version between {range}, inclusive."
        );
        assert_eq!((message(refused.clone()), code(refused)), (expected, Some(ErrorCode::UnsupportedVersion)));
    }
    assert_eq!(image.brokers.len(), 1);
    // A newer program joins a cluster with old levels.
    image.apply(&MetadataRecord::FeatureLevelChanged { name: "group.version".into(), level: 0 });
    assert_eq!(code(run(&mut image, &register((0, 9)))), None);
}

#[test]
fn a_broker_is_fenced_until_it_serves_and_when_it_is_silent() {
    let mut image = cluster(2);
    let broker = BrokerId(1);
    let old = heartbeat(&image, 1, true);
    run(&mut image, &join(1, 1, None));
    assert!(!image.is_active(broker));
    assert_eq!(code(run(&mut image, &old)), Some(ErrorCode::StaleBrokerEpoch));
    assert!(!image.is_active(broker), "the heartbeat was one of the earlier process");
    let serves = heartbeat(&image, 1, true);
    run(&mut image, &serves);
    assert!(image.is_active(broker));
    let epoch = image.brokers[&broker].epoch;
    for (brokers, alive, stays) in [
        (vec![(broker, epoch - 1)], vec![], true),
        // It was heard of after the controller had decided to fence it.
        (vec![(broker, epoch)], vec![1], true),
        (vec![(broker, epoch), (BrokerId(9), 0)], vec![], false),
    ] {
        assert_eq!(run_while(&mut image, &alive, &Command::FenceBrokers { brokers }), Outcome::Done);
        assert_eq!(image.is_active(broker), stays);
    }
    let unknown = Command::Heartbeat { id: BrokerId(9), epoch: 0, serves: true, disk: DiskState::HasRoom };
    assert_eq!(code(run(&mut image, &unknown)), Some(ErrorCode::BrokerIdNotRegistered));
}

#[test]
fn a_removed_broker_leaves_topics_that_can_be_deleted() {
    let mut image = cluster(2);
    create(&mut image, vec![NewTopic { partitions: 4, ..new("t") }]);
    let remove = |id| Command::UnregisterBroker { id: BrokerId(id) };
    assert_eq!(code(run(&mut image, &remove(9))), Some(ErrorCode::BrokerIdNotRegistered));
    assert_eq!(code(run_while(&mut image, &[1, 2], &remove(2))), Some(ErrorCode::InvalidRequest), "it serves");
    let stops = heartbeat(&image, 2, false);
    run(&mut image, &stops);
    assert_eq!(code(run_while(&mut image, &[1, 2], &remove(2))), Some(ErrorCode::InvalidRequest), "it is starting");
    assert_eq!(code(run_while(&mut image, &[1], &remove(2))), None);
    let leaders = |image: &ClusterImage| partitions(image, "t").iter().filter_map(|p| image.leader_of(p)).count();
    assert_eq!((image.brokers.len(), leaders(&image)), (1, 2));
    assert_eq!(ClusterImage::from_records(0, &image.to_records()), image);
    // Its directory comes back: the partitions have their leader again, and the process that was removed is not taken
    // for it.
    let old = Command::Heartbeat { id: BrokerId(2), epoch: 0, serves: true, disk: DiskState::HasRoom };
    let mut again = join(2, 2, None);
    if let Command::RegisterBroker { served, .. } = &mut again {
        *served = Some(0);
    }
    run(&mut image, &again);
    assert_eq!(code(run(&mut image, &old)), Some(ErrorCode::StaleBrokerEpoch));
    let serves = heartbeat(&image, 2, true);
    run(&mut image, &serves);
    assert_eq!((leaders(&image), image.shards_of(BrokerId(2))), (4, 2));
    let deleted = run(&mut image, &Command::DeleteTopics { topics: vec![TopicRef::Name("t".into())] });
    assert_eq!(codes(deleted), [Ok((-1, -1))]);
    assert!(image.core_loads(BrokerId(2)).is_empty());
}

/// It may come from a backup, and have records of a partition in the journal of another core than the metadata say.
#[test]
fn a_new_directory_of_a_removed_broker_empties_its_journals_first() {
    let mut image = cluster(2);
    let stops = heartbeat(&image, 2, false);
    run(&mut image, &stops);
    assert_eq!(code(run(&mut image, &Command::UnregisterBroker { id: BrokerId(2) })), None);
    assert_eq!(image.shards_of(BrokerId(2)), 2);
    assert_eq!(code(run(&mut image, &join(2, 100, None))), None);
    assert_eq!(image.shards_of(BrokerId(2)), core_placement::CORES_UNKNOWN);
}

#[test]
fn partitions_are_spread_over_the_brokers_that_serve() {
    let mut image = cluster(3);
    create(&mut image, vec![NewTopic { partitions: 6, ..new("t") }]);
    let on = |image: &ClusterImage, broker: i32| {
        let there = partitions(image, "t").into_iter().filter(|p| p.leader == BrokerId(broker));
        there.map(|p| (p.replicas, p.isr, p.shard)).collect::<Vec<_>>()
    };
    for broker in 1..=3 {
        let id = BrokerList::from([BrokerId(broker)]);
        let mut there = on(&image, broker);
        there.sort_by_key(|(_, _, shard)| *shard);
        assert_eq!(there, [(id.clone(), id.clone(), 0), (id.clone(), id, 1)], "one on each core of broker {broker}");
    }
    let stops = heartbeat(&image, 2, false);
    run(&mut image, &stops);
    let topics = vec![MorePartitions { name: "t".into(), count: 10, assignments: None }];
    run(&mut image, &Command::CreatePartitions { topics, validate_only: false });
    assert_eq!([1, 2, 3].map(|broker| on(&image, broker).len()), [4, 2, 4]);
}

/// The messages are those of Kafka 4.2.
#[test]
fn replicas_that_cannot_be_are_refused() {
    let mut image = cluster(3);
    let topic = |factor, assignments: Vec<(i32, Vec<i32>)>| {
        let partitions = if assignments.is_empty() { 1 } else { -1 };
        NewTopic { partitions, replication_factor: factor, assignments, ..new("t") }
    };
    let made = |topic| Command::CreateTopics { topics: vec![topic], validate_only: true };
    let refused = message(run(&mut image, &made(topic(4, vec![]))));
    assert_eq!(
        refused,
        "Unable to replicate the partition 4 time(s): The target replication factor of 4 cannot be reached because \
         only 3 broker(s) are registered."
    );
    let refused = message(run(&mut image, &made(topic(-1, vec![(0, vec![1, 2]), (1, vec![3])]))));
    assert!(refused.ends_with("consistent with previous partitions, which have 2 replica(s)."), "{refused}");
    for id in 1..=3 {
        assert_eq!(codes(run(&mut image, &made(topic(-1, vec![(0, vec![id])])))), [Ok((1, 1))]);
        let stops = heartbeat(&image, id, false);
        run(&mut image, &stops);
        let refused = message(run(&mut image, &made(topic(-1, vec![(0, vec![id])]))));
        assert!(refused.contains("for partition 0 are fenced or in controlled shutdown"), "{refused}");
    }
    let refused = run(&mut image, &made(topic(1, vec![])));
    assert_eq!(codes(refused.clone()), [Err(ErrorCode::InvalidReplicationFactor)]);
    assert_eq!(message(refused), "Unable to replicate the partition 1 time(s): All brokers are currently fenced.");
}

/// The file of a node that is a cluster of its own may have been written for Kafka, and ask for three replicas.
#[test]
fn the_default_number_of_replicas_is_for_clusters() {
    let (mut image, mut random) = (image(), || 7_u64);
    let mut context = Context {
        num_partitions: 1,
        replication_factor: 3,
        delete_topics: true,
        now_ms: 0,
        policies: &Default::default(),
        elections: ElectionSettings::default(),
        random: &mut random,
        is_alive: &|_| false,
        is_running: &|_| false,
        may_have_ended: &|_| false,
        may_serve_soon: &|_, _| false,
        salvaged_end: &|_, _| None,
        disk_of: &|_| DiskState::HasRoom,
        standing_of: &|_| crate::stalls::Standing::Healthy,
        comparison: None,
    };
    let topics = vec![NewTopic { replication_factor: -1, ..new("t") }];
    let command = Command::CreateTopics { topics, validate_only: false };
    let (records, outcome) = evaluate(&image, &command, &mut context);
    assert_eq!(codes(outcome), [Ok((1, 1))]);
    records.iter().for_each(|record| image.apply(record));
    assert_eq!(partitions(&image, "t")[0].replicas, [BrokerId(1)]);
    for (brokers, expected) in [(3, Ok((1, 3))), (2, Err(ErrorCode::InvalidReplicationFactor))] {
        assert_eq!(codes(evaluate(&cluster(brokers), &command, &mut context).1), [expected], "{brokers} brokers");
    }
}

#[test]
fn a_partition_moves_between_the_cores_of_its_broker() {
    let mut image = cluster(2);
    run(&mut image, &Command::ChangeShards { broker: Some(BrokerId(2)), epoch: None, shards: 4 });
    let assignments = vec![(0, vec![1]), (1, vec![2])];
    create(&mut image, vec![NewTopic { partitions: -1, replication_factor: -1, assignments, ..new("t") }]);
    let topic = image.topic("t").expect("made").id;
    let mut moved = |index, to| {
        let partition = PartitionId { topic, index: coreline_formats::ids::PartitionIndex(index) };
        code(run(&mut image, &Command::MovePartition { partition, partition_epoch: None, to }))
    };
    assert_eq!([moved(0, 3), moved(0, 2)], [Some(ErrorCode::InvalidRequest); 2], "broker 1 has two cores");
    assert_eq!([moved(1, 3), moved(1, 2)], [None; 2], "broker 2 has four");
    assert_eq!(moved(1, 2), None, "the answer was lost");
    assert_eq!(moved(2, 0), Some(ErrorCode::UnknownTopicOrPartition));
}

/// Another core may use the partition by then. What only the journal of the old core has would be lost.
#[test]
fn a_command_that_comes_late_changes_no_cores() {
    let mut image = cluster(1);
    create(&mut image, vec![new("t")]);
    let partition = image.topic("t").expect("made").partition_id(0);
    // The commands of the process that is registered.
    let commands = |image: &ClusterImage| {
        let PartitionImage { partition_epoch, shard, .. } = partitions(image, "t")[0];
        let (broker, epoch) = (Some(BrokerId(1)), Some(image.brokers[&BrokerId(1)].epoch));
        let moves = Command::MovePartition { partition, partition_epoch: Some(partition_epoch), to: 1 - shard };
        (moves, Command::ChangeShards { broker, epoch, shards: 3 })
    };
    let (moves, changes) = commands(&image);
    run(&mut image, &restart());
    let started = image.clone();
    assert_eq!(code(run(&mut image, &moves)), Some(ErrorCode::InvalidRequest));
    assert_eq!(code(run(&mut image, &changes)), Some(ErrorCode::StaleBrokerEpoch));
    assert_eq!(image, started);
    // The same process has moved the partition there and back since.
    let (there, changes) = commands(&image);
    assert_eq!(code(run(&mut image, &there)), None);
    let (back, _) = commands(&image);
    assert_eq!(code(run(&mut image, &back)), None);
    assert_eq!(code(run(&mut image, &there)), Some(ErrorCode::InvalidRequest));
    assert_eq!((run(&mut image, &changes), image.shards_of(BrokerId(1))), (Outcome::Done, 3));
}

#[test]
fn a_voter_keeps_what_it_has_told_last() {
    let voter = |id, port| Voter { id, node: BrokerId(1), directory: Uuid::nil(), host: "h".into(), port };
    let (old, new) = (SupportedLevels::from_iter([]), SupportedLevels::default());
    let mut image = image();
    for (told, levels, ports) in [
        (voter(2, 1), &old, vec![1]),
        (voter(2, 5), &old, vec![5]),
        (voter(2, 5), &new, vec![5]),
        (voter(3, 7), &old, vec![5, 7]),
    ] {
        run(&mut image, &Command::UpdateVoter { voter: told.clone(), levels: levels.clone() });
        assert_eq!(image.voters.values().map(|voter| voter.port).collect::<Vec<_>>(), ports);
        assert_eq!(image.controllers.get(&told.id), Some(levels));
    }
    assert_eq!(image.controllers.get(&2), Some(&new));
}
