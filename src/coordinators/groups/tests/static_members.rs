//! Static members (KIP-345, KIP-814).

use super::harness::*;
use crate::groups::config::GroupsConfig;

const UNKNOWN_MEMBER_ID: i16 = 25;
const GROUP_MAX_SIZE_REACHED: i16 = 81;
const FENCED_INSTANCE_ID: i16 = 82;

fn three() -> (World, Vec<String>, i32) {
    let mut world = World::new();
    let (ids, generation) = world.stable(vec![join("").instance("a"), join("").instance("b"), join("").instance("c")]);
    (world, ids, generation)
}

#[test]
fn a_restarted_member_keeps_its_assignment_without_a_rebalance() {
    let (mut world, ids, generation) = three();
    assert!(ids[1].starts_with("b-"));
    let token = world.join(&join("").instance("b"));
    let response = world.joined(token);
    assert_eq!((response.error_code, response.generation_id), (0, generation));
    assert_ne!(&*response.member_id, ids[1]);
    assert_eq!(&*response.leader, ids[0]);
    assert_eq!(world.state(), "Stable");
    let new = response.member_id.to_string();
    for _ in 0..2 {
        let token = world.sync(sync(&new, generation, &[]).with_group_instance_id(Some(text("b"))));
        assert_eq!(world.synced(token), (0, ids[1].clone().into()), "the assignment of its old member id");
        assert_eq!(world.heartbeat(&new, Some("b"), generation), 0);
        assert_eq!(world.heartbeat(&ids[1], Some("b"), generation), FENCED_INSTANCE_ID);
        assert_eq!(world.heartbeat(&ids[1], None, generation), UNKNOWN_MEMBER_ID);
        let old = commit(&ids[1], generation, &[("t", 0, 1)]).with_group_instance_id(Some(text("b")));
        assert_eq!(world.commit(8, old), [FENCED_INSTANCE_ID]);
        let before = world.describe();
        world.crash();
        assert_eq!(world.describe(), before, "the new id is in the log");
    }
}

#[test]
fn a_restarted_member_of_a_full_group_takes_its_own_place() {
    let mut world = World::with(GroupsConfig { max_size: 2, ..GroupsConfig::default() });
    let (_, generation) = world.stable(vec![join("").instance("a"), join("").instance("b")]);
    let token = world.join(&join("").instance("b"));
    let response = world.joined(token);
    assert_eq!((response.error_code, response.generation_id), (0, generation));
    let token = world.join(&join("").instance("c"));
    assert_eq!(world.joined(token).error_code, GROUP_MAX_SIZE_REACHED);
}

#[test]
fn a_leader_that_rejoins_is_told_not_to_assign() {
    let (mut world, ids, generation) = three();
    let token = world.join(&join("").instance("a").version(9));
    let response = world.joined(token);
    assert_eq!((response.error_code, response.generation_id), (0, generation));
    assert!(response.skip_assignment);
    assert_eq!(response.leader, response.member_id);
    assert_eq!(response.members.len(), 3);
    let new = response.member_id.to_string();
    let token = world.join(&join("").instance("a").version(8));
    let response = world.joined(token);
    assert_eq!(&*response.leader, new, "an older client is told that it does not lead");
    assert!(!response.skip_assignment && response.members.is_empty());
    assert_ne!(ids[0], new);
}

#[test]
fn a_restart_with_another_protocol_rebalances() {
    let (mut world, ids, generation) = three();
    let token = world.join(&join("").instance("b").protocols(&["sticky", "range"]));
    assert_eq!(world.joined(token).generation_id, generation, "all members still support range");
    let mut world = World::new();
    let (ids2, generation) = world.stable(vec![join("").instance("a").protocols(&["range", "sticky"])]);
    let token = world.join(&join("").instance("a").protocols(&["sticky"]));
    let response = world.joined(token);
    assert_eq!(response.protocol_name.as_deref(), Some("sticky"));
    assert_eq!(response.generation_id, generation + 1);
    assert_ne!((ids, ids2), Default::default());
}

#[test]
fn the_group_waits_for_a_member_that_has_stopped_without_leaving() {
    let (mut world, ids, generation) = three();
    let token = world.join(&Join { protocols: vec![("range", subscription(&["u"]))], ..join(&ids[0]).instance("a") });
    world.pass(9_000);
    for (id, instance) in [(&ids[1], "b"), (&ids[2], "c")] {
        assert_eq!(world.heartbeat(id, Some(instance), generation), 27);
    }
    assert!(world.waits(token));
    let two = world.join(&join(&ids[1]).instance("b"));
    world.pass(51_000);
    let response = world.joined(token);
    assert_eq!(response.members.len(), 2, "until its session ends");
    assert_eq!(world.joined(two).generation_id, generation + 1);
}

#[test]
fn a_new_member_that_was_restarted_waits_for_the_others() {
    let mut world = World::new();
    let patient = Join { session_ms: 60_000, ..join("") };
    let (ids, generation) = world.stable(vec![patient.clone()]);
    let first = world.join(&join("").instance("a"));
    let second = world.join(&join("").instance("a"));
    assert_eq!(world.joined(first).error_code, FENCED_INSTANCE_ID);
    world.pass(30_000);
    assert!(world.waits(second), "for longer than its session timeout");
    let token = world.join(&Join { member: ids[0].clone(), ..patient });
    assert_eq!([token, second].map(|token| world.joined(token).generation_id), [generation + 1; 2]);
}

#[test]
fn a_group_without_rebalance_timeout_waits_for_its_static_members() {
    let mut world = World::new();
    world.stable(vec![join("").instance("a"), join("").instance("b")]);
    for instance in ["a", "b"] {
        let token = world.join(&Join { rebalance_ms: 0, ..join("").instance(instance) });
        assert_eq!(world.joined(token).error_code, 0);
    }
    assert_eq!(world.leave(&[("", Some("b"))]), [0]);
    world.pass(9_000);
    assert_eq!(world.state(), "PreparingRebalance");
    world.pass(1_000);
    assert_eq!(world.state(), "Empty");
}

#[test]
fn pending_requests_of_the_old_member_id_are_fenced() {
    let mut world = World::new();
    let first = world.join(&join("").instance("a"));
    let second = world.join(&join("").instance("a"));
    assert_eq!(world.joined(first).error_code, FENCED_INSTANCE_ID);
    world.pass(3000);
    let one = world.joined(second);
    let token = world.sync(sync(&one.member_id, 1, &[(&one.member_id, b"x")]));
    assert_eq!(world.synced(token).0, 0);
    let (ids, generation) = ([one.member_id.to_string()], 1);
    // During the sync phase of the other member.
    let (other, wait) = world.join_with_id(join(""));
    let leader = world.join(&join(&ids[0]).instance("a"));
    world.joined(leader);
    world.joined(wait);
    let wait = world.sync(sync(&other, generation + 1, &[]));
    let token = world.join(&join("").instance("a"));
    assert_eq!(world.synced(wait).0, 27, "the leader has changed, so there is another rebalance");
    assert!(world.waits(token));
    assert_eq!(world.state(), "PreparingRebalance");
}

#[test]
fn unknown_instance_ids_and_wrong_member_ids_get_errors() {
    let (mut world, ids, generation) = three();
    assert_eq!(world.heartbeat(&ids[0], Some("nobody"), generation), UNKNOWN_MEMBER_ID);
    assert_eq!(world.heartbeat(&ids[0], Some("b"), generation), FENCED_INSTANCE_ID);
    let token = world.join(&join(&ids[0]).instance("b"));
    assert_eq!(world.joined(token).error_code, FENCED_INSTANCE_ID);
    let token = world.sync(sync(&ids[0], generation, &[]).with_group_instance_id(Some(text("b"))));
    assert_eq!(world.synced(token).0, FENCED_INSTANCE_ID);
    let codes = world.leave(&[(&ids[0], Some("b")), ("", Some("b")), (&ids[2], Some("c")), ("", Some("b"))]);
    assert_eq!(codes, [FENCED_INSTANCE_ID, 0, 0, UNKNOWN_MEMBER_ID]);
}

#[test]
fn a_group_waits_for_static_members_until_their_sessions_expire() {
    let mut world = World::with(GroupsConfig::default());
    let long = Join { session_ms: 120_000, rebalance_ms: 10_000, ..join("").instance("a") };
    let (ids, generation) = world.stable(vec![long.clone(), Join { instance: Some("b".into()), ..long.clone() }]);
    assert_eq!(world.leave(&[(&ids[0], Some("a"))]), [0]);
    world.pass(60_000);
    assert_eq!(world.state(), "PreparingRebalance");
    let token = world.join(&Join { instance: Some("b".into()), ..long });
    let response = world.joined(token);
    assert_eq!((response.generation_id, response.members.len()), (generation + 1, 1));
}
