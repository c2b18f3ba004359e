//! Tests of `coreline.max.cores`: every way in which a partition gets a core.

use super::*;
use crate::controller::topic_cores::{MAX_CORES, SPREADING, Step, TopicCores, next_step};
use coreline_config::AlterOperation;
use proptest::prelude::*;
use std::collections::BTreeSet;

fn restart_with(image: &mut ClusterImage, broker: i32, shards: u16) {
    run(image, &Command::ChangeShards { broker: Some(BrokerId(broker)), epoch: None, shards });
}

/// Creates a cluster of brokers with these numbers of cores.
fn brokers_with(cores: &[u16]) -> ClusterImage {
    let mut image = cluster(cores.len() as i32);
    (1..).zip(cores).for_each(|(broker, cores)| restart_with(&mut image, broker, *cores));
    image
}

fn limited(name: &str, partitions: i32, replication_factor: i16, limit: usize) -> Vec<NewTopic> {
    let configs = [(MAX_CORES.to_owned(), limit.to_string())].into();
    vec![NewTopic { partitions, replication_factor, configs, ..new(name) }]
}

fn set_limit(image: &mut ClusterImage, name: &str, limit: usize) -> Result<(), ErrorCode> {
    let operations = vec![(MAX_CORES.to_owned(), AlterOperation::Set, Some(limit.to_string()))];
    let changes = vec![ConfigChange { resource: ResourceRef::Topic(name.into()), operations, replace: true }];
    match run(image, &Command::AlterConfigs { changes, validate_only: false }) {
        Outcome::Configs(mut results) => results.remove(0).map_err(|error| error.code),
        other => panic!("expected results of changes, got {other:?}"),
    }
}

/// Returns the core of each replica of a broker.
fn cores_on(image: &ClusterImage, name: &str, broker: i32) -> Vec<u16> {
    let broker = BrokerId(broker);
    let own = partitions(image, name).into_iter().filter(|partition| partition.is_on(broker));
    own.map(|partition| partition.core_on(broker, image.shards_of(broker))).collect()
}

fn used(image: &ClusterImage, name: &str, broker: i32) -> usize {
    BTreeSet::from_iter(cores_on(image, name, broker)).len()
}

fn move_to(image: &mut ClusterImage, name: &str, broker: BrokerId, Step { index, to }: Step) {
    let topic = image.topic(name).expect("created");
    let (partition, found, epoch) = (topic.partition_id(index), &topic.partitions[index], image.brokers[&broker].epoch);
    let command = match found.replicas.len() {
        1 => Command::MovePartition { partition, partition_epoch: Some(found.partition_epoch), to },
        _ => Command::MoveReplica { partition, partition_epoch: found.partition_epoch, broker, epoch, to },
    };
    assert_eq!(code(run(image, &command)), None, "{command:?}");
}

/// Has the brokers move their replicas, one broker after the other. Returns the most moves of one.
fn settle(image: &mut ClusterImage, name: &str) -> usize {
    let mut most = 0;
    for broker in Vec::from_iter(image.brokers.keys().copied()) {
        let mut moves = 0;
        while let Some(step) = next_step(image, image.topic(name).expect("created"), broker, |_| ()) {
            let (topic, cores) = (image.topic(name).expect("created"), image.shards_of(broker));
            let from = topic.partitions[step.index].core_on(broker, cores);
            assert!(TopicCores::of(image, topic, broker).allows(from, step.to), "{step:?}");
            moves += 1;
            assert!(moves <= 2 * topic.partitions.len(), "the moves do not end");
            move_to(image, name, broker, step);
        }
        most = most.max(moves);
    }
    most
}

proptest! {
    #[test]
    fn new_partitions_are_within_the_limit_on_any_number_of_cores(
        cores in prop::collection::vec(1_u16..20, 3..5), factor in 1_i16..4, limit in 1_usize..6,
        (first, more) in (1..20_i32, 1..20_i32), later in 1_u16..40,
    ) {
        let mut image = brokers_with(&cores);
        prop_assert!(create(&mut image, limited("t", first, factor, limit))[0].is_ok());
        let topics = vec![MorePartitions { name: "t".into(), count: first + more, assignments: None }];
        let added = codes(run(&mut image, &Command::CreatePartitions { topics, validate_only: false }));
        prop_assert!(added[0].is_ok());
        // Each partition gets a replica on every broker.
        let replicas = Some(Vec::from_iter(1..=cores.len() as i32));
        let everywhere = |partition| Reassignment { topic: "t".into(), partition, replicas: replicas.clone() };
        let reassignments = (0..first + more).map(everywhere).collect();
        let (mut reassigned, command) =
            (image.clone(), Command::AlterReassignments { reassignments, factor_may_change: true, unclean: false });
        run(&mut reassigned, &command);
        prop_assert_eq!(cores_on(&reassigned, "t", 1).len(), (first + more) as usize);
        let mut restarted = image.clone();
        restart_with(&mut restarted, 1, later);
        for image in [image, reassigned, restarted] {
            prop_assert!((1..=cores.len() as i32).all(|broker| used(&image, "t", broker) <= limit));
        }
    }

    #[test]
    fn every_change_of_the_limit_is_reached(
        cores in prop::collection::vec(1_u16..9, 3..5), factor in 1_i16..4, count in 1..20_i32,
        limits in prop::collection::vec(0_usize..6, 1..5),
    ) {
        let (mut image, mut before) = (brokers_with(&cores), usize::MAX);
        prop_assert!(create(&mut image, limited("t", count, factor, 0))[0].is_ok());
        for limit in limits {
            prop_assert_eq!(set_limit(&mut image, "t", limit), Ok(()));
            settle(&mut image, "t");
            let limit = if limit == 0 { usize::MAX } else { limit };
            for (broker, cores) in (1..).zip(&cores) {
                let widest = limit.min(usize::from(*cores)).min(cores_on(&image, "t", broker).len());
                let used = used(&image, "t", broker);
                prop_assert!(used <= limit && (limit <= before || used == widest), "broker {}: {}", broker, used);
            }
            prop_assert!(!image.topic("t").expect("created").configs.contains_key(SPREADING));
            before = limit;
        }
    }
}

#[test]
fn narrow_topics_get_different_cores_and_the_same_ones_on_all_brokers() {
    let names = ["a", "b", "c", "d"];
    for is_set_later in [false, true] {
        let mut image = brokers_with(&[12; 3]);
        for name in names {
            assert!(create(&mut image, limited(name, 36, 3, if is_set_later { 0 } else { 3 }))[0].is_ok());
        }
        for name in names {
            assert_eq!(set_limit(&mut image, name, 3), Ok(()));
            assert_eq!(settle(&mut image, name), if is_set_later { 27 } else { 0 });
            assert!([2, 3].iter().all(|broker| cores_on(&image, name, *broker) == cores_on(&image, name, 1)));
            let led = partitions(&image, name).into_iter().filter(|partition| partition.leader == BrokerId(1));
            assert_eq!(BTreeSet::from_iter(led.map(|partition| partition.core_on(BrokerId(1), 12))).len(), 3);
        }
        assert_eq!(BTreeSet::from_iter(names.iter().flat_map(|name| cores_on(&image, name, 1))).len(), 12);
    }
}

#[test]
fn a_new_replica_of_a_narrowed_topic_needs_no_move() {
    let mut image = brokers_with(&[8; 3]);
    assert!(create(&mut image, limited("t", 24, 2, 0))[0].is_ok());
    assert_eq!(set_limit(&mut image, "t", 1), Ok(()));
    settle(&mut image, "t");
    let before = cores_on(&image, "t", 1)[0];
    let everywhere = |partition| Reassignment { topic: "t".into(), partition, replicas: Some(vec![1, 2, 3]) };
    let reassignments = (0..24).map(everywhere).collect();
    run(&mut image, &Command::AlterReassignments { reassignments, factor_may_change: true, unclean: false });
    assert!((1..=3).all(|broker| cores_on(&image, "t", broker) == [before; 24]));
}

#[test]
fn a_new_replica_of_a_widened_topic_is_as_wide_as_the_others() {
    for (cores, limit, expected) in [([8, 8, 8], 0, 8), ([8, 8, 8], 4, 4), ([2, 8, 8], 0, 8)] {
        let mut image = brokers_with(&cores);
        let mut topics = limited("t", 64, 2, 1);
        (topics[0].partitions, topics[0].replication_factor) = (-1, -1);
        topics[0].assignments = (0..64).map(|partition| (partition, vec![1, 2])).collect();
        assert!(create(&mut image, topics)[0].is_ok());
        assert_eq!(set_limit(&mut image, "t", limit), Ok(()));
        settle(&mut image, "t");
        let replaced = |partition| Reassignment { topic: "t".into(), partition, replicas: Some(vec![1, 3]) };
        let reassignments = (0..64).map(replaced).collect();
        run(&mut image, &Command::AlterReassignments { reassignments, factor_may_change: true, unclean: false });
        assert_eq!(used(&image, "t", 3), expected, "{cores:?}, limit {limit}");
    }
}

#[test]
fn a_broker_with_more_cores_spreads_a_topic_once() {
    let mut image = brokers_with(&[2; 3]);
    assert!(create(&mut image, limited("t", 12, 3, 4))[0].is_ok());
    restart_with(&mut image, 2, 8);
    assert_eq!((settle(&mut image, "t"), used(&image, "t", 2)), (6, 4));
    let cores = cores_on(&image, "t", 2);
    let index = cores.iter().position(|core| *core != cores[0]).expect("4 cores");
    move_to(&mut image, "t", BrokerId(2), Step { index, to: cores[0] });
    assert_eq!(settle(&mut image, "t"), 0, "what an operator moves stays");
    let own = TopicCores::of(&image, image.topic("t").expect("created"), BrokerId(2));
    assert!((0..8).all(|to| own.allows(cores[0], to) == cores.contains(&to)));
}

#[test]
fn a_limit_that_cannot_be_honoured_is_refused() {
    let mut image = cluster(1);
    assert!(create(&mut image, vec![new("t"), new("__consumer_offsets")]).iter().all(Result::is_ok));
    assert_eq!(set_limit(&mut image, "__consumer_offsets", 1), Err(ErrorCode::InvalidConfig));
    assert_eq!(set_limit(&mut image, "t", 1), Ok(()));
}
