//! The log takes batches up to `max.message.bytes`. A request that needs more is refused and changes nothing; what need not
//! stay together is divided. Otherwise the coordinator would be loaded again, and all its groups would wait for that.
//! The harness fails if the log would refuse a step.

use super::harness::*;
use crate::groups::{Request, Response, Topics};
use bytes::Bytes;
use kafka_protocol::messages::txn_offset_commit_request::{
    TxnOffsetCommitRequestPartition, TxnOffsetCommitRequestTopic,
};
use kafka_protocol::messages::{TopicName, TxnOffsetCommitRequest};

const UNKNOWN_SERVER_ERROR: i16 = -1;

#[test]
fn a_commit_that_is_too_large_changes_nothing() {
    let mut world = World::new();
    world.batch_bytes_max = 400;
    let large: Vec<(&str, i32, i64)> = (0..10).map(|partition| ("t", partition, 6)).collect();
    assert_eq!(world.commit(8, commit("", -1, &large)), [UNKNOWN_SERVER_ERROR; 10]);
    assert!(world.list(&[], &[]).is_empty(), "the group does not exist");
    assert_eq!(world.commit(8, commit("", -1, &[("t", 0, 5)])), [0]);
    assert_eq!(world.commit(8, commit("", -1, &large)), [UNKNOWN_SERVER_ERROR; 10]);
    for _ in 0..2 {
        assert_eq!(world.offsets(), [("t".to_owned(), 0, 5)]);
        world.crash();
    }
}

#[test]
fn a_commit_in_a_transaction_that_is_too_large_changes_nothing() {
    let mut world = World::new();
    let mut commit_first = |count: i32| {
        let partitions = (0..count).map(|index| TxnOffsetCommitRequestPartition::default().with_partition_index(index));
        let topic = TxnOffsetCommitRequestTopic::default()
            .with_name(TopicName(text("t")))
            .with_partitions(partitions.collect());
        let request = TxnOffsetCommitRequest::default()
            .with_group_id(group_id(GROUP))
            .with_generation_id_or_member_epoch(-1)
            .with_topics(vec![topic]);
        let topic_ids = vec![SomeTopics.id_of("t").expect("a topic")];
        world.batch_bytes_max = 400;
        match world.other(5, Request::TxnOffsetCommit { request, topic_ids, guard: None }) {
            Response::TxnOffsetCommit(response) => {
                response.topics[0].partitions.iter().map(|partition| partition.error_code).collect::<Vec<i16>>()
            }
            other => panic!("{other:?}"),
        }
    };
    assert_eq!(commit_first(10), [UNKNOWN_SERVER_ERROR; 10]);
    assert_eq!(commit_first(1), [0]);
    assert_eq!(world.list(&[], &[]).len(), 1);
}

#[test]
fn the_records_of_a_commit_that_is_far_too_large_are_not_made() {
    let mut world = World::new();
    world.batch_bytes_max = 400;
    assert_eq!(world.commit(8, commit("", -1, &[("t", 0, 6); 1000])), [UNKNOWN_SERVER_ERROR; 1000]);
    let topic = TxnOffsetCommitRequestTopic::default()
        .with_name(TopicName(text("t")))
        .with_partitions(vec![TxnOffsetCommitRequestPartition::default(); 1000]);
    let request = TxnOffsetCommitRequest::default()
        .with_group_id(group_id(GROUP))
        .with_generation_id_or_member_epoch(-1)
        .with_topics(vec![topic]);
    let topic_ids = vec![SomeTopics.id_of("t").expect("a topic")];
    let response = world.other(5, Request::TxnOffsetCommit { request, topic_ids, guard: None });
    let Response::TxnOffsetCommit(response) = response else { panic!("{response:?}") };
    assert!(response.topics[0].partitions.iter().all(|partition| partition.error_code == UNKNOWN_SERVER_ERROR));
    assert_eq!(world.most_made, 0);
}

#[test]
fn an_assignment_that_is_too_large_is_refused() {
    let mut world = World::new();
    let (ids, _) = world.stable(vec![join("")]);
    world.batch_bytes_max = 2_000;
    for (assignment, code, state) in
        [(vec![7_u8; 2_000], UNKNOWN_SERVER_ERROR, "PreparingRebalance"), (vec![7; 20], 0, "Stable")]
    {
        let token = world.join(&join(&ids[0]));
        let generation = world.joined(token).generation_id;
        let token = world.sync(sync(&ids[0], generation, &[(&ids[0], &assignment)]));
        let expected = if code == 0 { Bytes::from(assignment) } else { Bytes::new() };
        assert_eq!(world.synced(token), (code, expected));
        assert_eq!(world.state(), state);
    }
}

#[test]
fn a_static_member_whose_subscription_has_become_too_large_begins_a_generation() {
    let mut world = World::new();
    let (_, generation) = world.stable(vec![join("").instance("a")]);
    world.batch_bytes_max = 2_000;
    let large = Join { protocols: vec![("range", Bytes::from(vec![0_u8; 2_000]))], ..join("").instance("a") };
    let token = world.join(&large);
    assert_eq!(world.joined(token).generation_id, generation + 1);
}

/// As after a load, if the clients have failed with the last coordinator.
#[test]
fn many_sessions_expire_together() {
    let mut world = World::new();
    world.batch_bytes_max = 1_000;
    for group in 0..50 {
        let request = join("").version(3).request().with_group_id(group_id(&format!("g{group}")));
        world.ask(3, Request::JoinGroup(request));
    }
    world.pass(3_000);
    assert_eq!(world.list(&["CompletingRebalance"], &[]).len(), 50);
    world.pass(10_000);
    assert_eq!(world.list(&["Empty"], &[]).len(), 50);
}

#[test]
fn any_number_of_offsets_can_be_deleted() {
    let topic = "t".repeat(200);
    for expire in [false, true] {
        let mut world = World::new();
        world.batch_bytes_max = 600;
        for partition in 0..50 {
            assert_eq!(world.commit(8, commit("", -1, &[(&topic, partition, 1)])), [0]);
        }
        let some: Vec<i32> = (0..20).collect();
        assert_eq!(world.delete_offsets(&topic, &some), (0, vec![0; 20]));
        assert_eq!(world.offsets().len(), 30);
        if expire {
            world.pass(8 * 24 * 3_600_000);
        } else {
            assert_eq!(world.delete_group(), 0);
        }
        world.crash();
        assert!(world.list(&[], &[]).is_empty());
    }
}
