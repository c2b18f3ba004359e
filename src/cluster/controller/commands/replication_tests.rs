//! Tests of commands about partitions with several replicas.

use super::*;
use crate::controller::default_replicas::GrowthWatch;
use coreline_config::BrokerConfig;
use coreline_formats::ids::PartitionIndex;
use std::collections::BTreeSet;

/// Creates topic `t` with these replicas.
fn create_on(image: &mut ClusterImage, replicas: &[&[i32]]) {
    let assignments = (0..).zip(replicas.iter().map(|ids| ids.to_vec())).collect();
    let created = create(image, vec![NewTopic { partitions: -1, replication_factor: -1, assignments, ..new("t") }]);
    assert!(created[0].is_ok(), "{created:?}");
}

/// Asks for other replicas of partitions of `t`. Returns an error for each partition that stays.
fn reassign(
    image: &mut ClusterImage,
    asked: &[(i32, Option<&[i32]>)],
    factor_may_change: bool,
) -> Vec<Option<CommandError>> {
    let one = |(partition, replicas): &(i32, Option<&[i32]>)| {
        let replicas = replicas.map(<[i32]>::to_vec);
        Reassignment { topic: "t".into(), partition: *partition, replicas }
    };
    let reassignments = asked.iter().map(one).collect();
    match run(image, &Command::AlterReassignments { reassignments, factor_may_change, unclean: false }) {
        Outcome::Partitions(results) => results.into_iter().map(Result::err).collect(),
        other => panic!("expected results of partitions, got {other:?}"),
    }
}

/// Has the leaders of a topic say that all replicas are in sync, except those of brokers that are away.
fn catch_up(image: &mut ClusterImage, topic: &str) {
    let id = image.topic(topic).expect("created").id;
    for (index, partition) in (0..).map(PartitionIndex).zip(partitions(image, topic)) {
        let PartitionImage { leader, leader_epoch, partition_epoch, replicas, isr, .. } = partition;
        if isr.len() < replicas.len() {
            let with_epoch = |id: &BrokerId| (*id, image.brokers[id].epoch);
            let isr = replicas.iter().filter(|id| image.is_active(**id)).map(with_epoch).collect();
            let partition = PartitionId { topic: id, index };
            let changes = vec![IsrChange { partition, leader_epoch, partition_epoch, isr }];
            let epoch = image.brokers[&leader].epoch;
            run(image, &Command::AlterIsr { leader, epoch, changes });
        }
    }
}

fn replicas_of(image: &ClusterImage, topic: &str) -> Vec<Vec<i32>> {
    let all = partitions(image, topic).into_iter();
    all.map(|partition| partition.replicas.into_iter().map(|id| id.0).collect()).collect()
}

#[test]
fn a_new_topic_has_as_many_replicas_as_it_asks_for() {
    let mut image = cluster(3);
    assert_eq!(create(&mut image, vec![NewTopic { partitions: 6, replication_factor: 3, ..new("t") }]), [Ok((6, 3))]);
    for partition in partitions(&image, "t") {
        let distinct: BTreeSet<_> = partition.replicas.iter().collect();
        assert_eq!((distinct.len(), &partition.isr, partition.leader), (3, &partition.replicas, partition.replicas[0]));
    }
    // New partitions have as many as the first one.
    assert_eq!(reassign(&mut image, &[(0, Some(&[1, 2]))], true), [None]);
    let topics = vec![MorePartitions { name: "t".into(), count: 7, assignments: None }];
    assert_eq!(codes(run(&mut image, &Command::CreatePartitions { topics, validate_only: false })), [Ok((7, -1))]);
    assert_eq!(replicas_of(&image, "t").last().map(Vec::len), Some(2));
    // A broker that is away is not in sync.
    let stops = heartbeat(&image, 3, false);
    run(&mut image, &stops);
    assert_eq!(create(&mut image, vec![NewTopic { replication_factor: 3, ..new("u") }]), [Ok((1, 3))]);
    let partition = partitions(&image, "u").remove(0);
    assert_eq!((partition.isr.len(), partition.replicas[2]), (2, BrokerId(3)));
}

/// The codes and the messages are those of Kafka 4.2.
#[test]
fn reassignments_are_refused_as_kafka_does() {
    let mut image = cluster(3);
    create_on(&mut image, &[&[1, 2], &[2, 3]]);
    let before = image.clone();
    let table: [(i32, Option<&[i32]>, ErrorCode, &str); 7] = [
        (9, Some(&[1]), ErrorCode::UnknownTopicOrPartition, "Unable to find partition t:9."),
        (-1, None, ErrorCode::UnknownTopicOrPartition, "Unable to find partition t:-1."),
        (0, None, ErrorCode::NoReassignmentInProgress, "No reassignment is going on."),
        (
            0,
            Some(&[]),
            ErrorCode::InvalidReplicaAssignment,
            "The manual partition assignment includes an empty replica list.",
        ),
        (
            0,
            Some(&[7, 1]),
            ErrorCode::InvalidReplicaAssignment,
            "The manual partition assignment includes broker 7, but no such broker is registered.",
        ),
        (
            0,
            Some(&[7, 1, 1]),
            ErrorCode::InvalidReplicaAssignment,
            "The manual partition assignment includes the broker 1 more than once.",
        ),
        (0, Some(&[1, 2, 3]), ErrorCode::InvalidReplicationFactor, "The replication factor is changed from 2 to 3"),
    ];
    for (index, replicas, code, message) in table {
        let refused = reassign(&mut image, &[(index, replicas)], false);
        assert_eq!(refused, [Some(CommandError::new(code, message))], "{index} to {replicas:?}");
    }
    assert_eq!(image, before);
    // One that is refused does not fail the others, and a partition may be named twice.
    let mixed: [(i32, Option<&[i32]>); 4] = [(0, Some(&[2, 3])), (9, None), (0, Some(&[3, 1])), (1, Some(&[2, 3]))];
    let refused = reassign(&mut image, &mixed, false);
    assert_eq!(refused.iter().map(Option::is_some).collect::<Vec<_>>(), [false, true, false, false]);
    assert_eq!(replicas_of(&image, "t"), [vec![3, 1, 2], vec![2, 3]]);
    let epochs = partitions(&image, "t").into_iter().map(|partition| partition.partition_epoch);
    assert_eq!(epochs.collect::<Vec<_>>(), [2, 0], "nothing was to do for the second partition");
}

#[test]
fn the_last_new_replica_in_sync_completes_a_reassignment() {
    let mut image = cluster(4);
    create_on(&mut image, &[&[1, 2], &[1, 2], &[2, 3]]);
    let asked: [(i32, Option<&[i32]>); 3] = [(0, Some(&[3])), (1, Some(&[4, 3])), (2, Some(&[2]))];
    assert_eq!(reassign(&mut image, &asked, true), [None, None, None]);
    let leaders = |image: &ClusterImage| partitions(image, "t").iter().map(|p| p.leader.0).collect::<Vec<_>>();
    let expected = [vec![3, 1, 2], vec![4, 3, 1, 2], vec![2]];
    assert_eq!(replicas_of(&image, "t"), expected, "the last one is complete at once");
    assert_eq!(leaders(&image), [1, 1, 2]);
    assert_eq!(ClusterImage::from_records(0, &image.to_records()), image, "a snapshot has what is going on");
    catch_up(&mut image, "t");
    assert_eq!(replicas_of(&image, "t"), [vec![3], vec![4, 3], vec![2]]);
    assert_eq!(leaders(&image), [3, 4, 2]);
    assert!(partitions(&image, "t").iter().all(|partition| !is_reassigning(partition)));
    assert!(image.core_loads(BrokerId(1)).is_empty(), "broker 1 is empty");
}

/// The replicas that are to leave may be the only ones that ever come back.
#[test]
fn a_reassignment_goes_on_while_the_new_replicas_are_away() {
    let mut image = cluster(3);
    create_on(&mut image, &[&[1, 2], &[1, 3]]);
    let stops = heartbeat(&image, 2, false);
    run(&mut image, &stops);
    let brokers = [1, 3].map(|id| (BrokerId(id), image.brokers[&BrokerId(id)].epoch)).to_vec();
    run(&mut image, &Command::FenceBrokers { brokers });
    assert_eq!(reassign(&mut image, &[(0, Some(&[1])), (1, Some(&[3]))], true), [None, None]);
    let asked = partitions(&image, "t").remove(0);
    for (id, expected) in [
        (2, [vec![1, 2], vec![3, 1]]),
        // Nothing else changes in the first partition. In the second one, broker 3 is not in sync any more.
        (1, [vec![1], vec![3, 1]]),
        (3, [vec![1], vec![3, 1]]),
    ] {
        let serves = heartbeat(&image, id, true);
        run(&mut image, &serves);
        assert_eq!(replicas_of(&image, "t"), expected, "broker {id} has come back");
    }
    let complete = partitions(&image, "t").remove(0);
    assert!(complete.partition_epoch > asked.partition_epoch && complete.leader_epoch > asked.leader_epoch);
    catch_up(&mut image, "t");
    assert_eq!(replicas_of(&image, "t"), [[1], [3]]);
}

#[test]
fn internal_topics_get_replicas_when_the_cluster_grows() {
    const TOPIC: &str = "__consumer_offsets";
    let config = BrokerConfig::default();
    let mut image = cluster(1);
    create(&mut image, vec![NewTopic { partitions: 25, ..new(TOPIC) }, NewTopic { partitions: 2, ..new("t") }]);
    assert_eq!(more_internal_replicas(&image, &config), None, "there is no other broker");
    for brokers in 2..=4 {
        assert_eq!(run(&mut image, &join(brokers, brokers as u128, None)), Outcome::Broker(Ok(())));
        assert_eq!(more_internal_replicas(&image, &config), None, "the new broker does not serve yet");
        let serves = heartbeat(&image, brokers, true);
        run(&mut image, &serves);
        let mut rounds = 0;
        while let Some(command) = more_internal_replicas(&image, &config) {
            run(&mut image, &command);
            let busy = partitions(&image, TOPIC).iter().filter(|partition| is_reassigning(partition)).count();
            assert!((1..=10).contains(&busy), "{busy} at once");
            if busy == 10 {
                assert_eq!(more_internal_replicas(&image, &config), None, "these come first");
            }
            catch_up(&mut image, TOPIC);
            rounds += 1;
        }
        let factor = brokers.min(3) as usize;
        assert_eq!(rounds, if brokers == 4 { 0 } else { 3 }, "25 partitions, 10 at a time");
        assert!(replicas_of(&image, TOPIC).iter().all(|replicas| replicas.len() == factor && replicas[0] == 1));
    }
    assert_eq!(replicas_of(&image, "t"), [[1], [1]], "other topics stay as they are");
}

#[test]
fn a_topic_that_has_lacked_brokers_gets_its_replicas_when_they_register() {
    let mut image = cluster(1);
    create(&mut image, vec![NewTopic { partitions: 2, replication_factor: -1, ..new("t") }, new("explicit")]);
    for id in 2..=4 {
        assert_eq!(run(&mut image, &join(id, id as u128, None)), Outcome::Broker(Ok(())));
        let serves = heartbeat(&image, id, true);
        run(&mut image, &serves);
    }
    catch_up(&mut image, "t");
    assert_eq!(replicas_of(&image, "t"), [[1, 2, 3], [1, 2, 3]]);
    assert!(!partitions(&image, "t").iter().any(is_reassigning));
    assert_eq!(replicas_of(&image, "explicit"), [[1]]);

    assert_eq!(reassign(&mut image, &[(0, Some(&[1]))], true), [None]);
    run(&mut image, &join(5, 5, None));
    assert_eq!(replicas_of(&image, "t")[0], [1], "the choice of an operator stays");
}

#[test]
fn the_copies_of_a_growing_topic_are_paced_until_they_are_in_sync() {
    let (mut image, mut watch) = (cluster(1), GrowthWatch::default());
    create(&mut image, vec![NewTopic { replication_factor: -1, ..new("t") }]);
    for id in 2..=3 {
        assert!(!watch.finds_growth(&image));
        run(&mut image, &join(id, id as u128, None));
        assert!(watch.finds_growth(&image));
        let serves = heartbeat(&image, id, true);
        run(&mut image, &serves);
        assert!(watch.finds_growth(&image));
        catch_up(&mut image, "t");
    }
    assert!(!watch.finds_growth(&image));
}

#[test]
fn a_new_broker_that_fails_does_not_keep_internal_topics_from_growing() {
    const TOPIC: &str = "__consumer_offsets";
    let config = BrokerConfig::default();
    let mut image = cluster(1);
    create(&mut image, vec![NewTopic { partitions: 25, ..new(TOPIC) }]);
    for broker in 2..=3 {
        run(&mut image, &join(broker, broker as u128, None));
        let serves = heartbeat(&image, broker, true);
        run(&mut image, &serves);
    }
    let first = more_internal_replicas(&image, &config).expect("there are other brokers");
    run(&mut image, &first);
    let fails = heartbeat(&image, 2, false);
    run(&mut image, &fails);
    assert_eq!(more_internal_replicas(&image, &config), None, "broker 3 copies the first ones");
    catch_up(&mut image, TOPIC);
    let next = more_internal_replicas(&image, &config).expect("the others do not wait for broker 2");
    run(&mut image, &next);
    let grown = replicas_of(&image, TOPIC).iter().filter(|replicas| replicas.len() > 1).count();
    assert_eq!(grown, 20);
}

#[test]
fn a_replica_moves_alone_and_only_from_the_state_that_its_broker_has_closed() {
    let mut image = cluster(3);
    create_on(&mut image, &[&[1, 2]]);
    let partition = image.topic("t").expect("created").partition_id(0);
    let before = partitions(&image, "t").remove(0);
    let (from, known, epoch) = (before.core(2), before.partition_epoch, image.brokers[&BrokerId(2)].epoch);
    let moves = |broker, partition_epoch, epoch, to| Command::MoveReplica {
        partition,
        partition_epoch,
        broker: BrokerId(broker),
        epoch,
        to,
    };
    let to = 1 - from;
    let of_all = Command::MovePartition { partition, partition_epoch: Some(known), to };
    for refused in [moves(2, known + 1, epoch, to), moves(2, known, epoch + 1, to), moves(3, known, epoch, to), of_all]
    {
        assert!(matches!(run(&mut image, &refused), Outcome::Moved(Err(_))), "{refused:?}");
    }
    // The second time, the answer to the first one was lost.
    for _ in 0..2 {
        assert!(matches!(run(&mut image, &moves(2, known, epoch, to)), Outcome::Moved(Ok(()))));
        let after = partitions(&image, "t").remove(0);
        assert_eq!([1, 2].map(|broker| after.core_on(BrokerId(broker), 2)), [from, to]);
        assert_eq!((after.leader_epoch.0, after.partition_epoch), (before.leader_epoch.0 + 1, known + 1));
    }
    assert_eq!(image.core_loads(BrokerId(2)).len(), usize::from(to) + 1);
    assert!(matches!(run(&mut image, &moves(2, known, epoch, from)), Outcome::Moved(Err(_))), "a late command");
}

/// Its broker sees both steps as one: with another slot, two of its cores would have the files open.
#[test]
fn a_replica_that_leaves_and_comes_back_in_one_request_stays_on_its_core() {
    let mut image = cluster(3);
    let (one, three): (&[i32], &[i32]) = (&[1], &[1, 2, 3]);
    create_on(&mut image, &[one; 8]);
    let asked: Vec<_> = (0..8).map(|index| (index, Some(three))).collect();
    assert!(reassign(&mut image, &asked, true).iter().all(Option::is_none));
    let stops = heartbeat(&image, 3, false);
    run(&mut image, &stops);
    catch_up(&mut image, "t");
    // The slot of a partition with one replica follows from the number of its broker's cores.
    run(&mut image, &Command::ChangeShards { broker: Some(BrokerId(1)), epoch: None, shards: 3 });
    let before = partitions(&image, "t");
    let again: Vec<_> = (0..8).flat_map(|index| [(index, None), (index, Some(three))]).collect();
    assert!(reassign(&mut image, &again, true).iter().all(Option::is_none));
    for (before, after) in before.iter().zip(&partitions(&image, "t")) {
        assert_eq!((&after.replicas, after.shard), (&before.replicas, before.shard));
        assert_eq!([before.isr.len(), after.isr.len()], [2, 1], "broker 2 has left");
        assert!(after.leader_epoch > before.leader_epoch, "what it has told before does not count");
    }
}
