//! Groups with members of both protocols, and groups that change their type.

use super::super::config::{GroupsConfig, MigrationPolicy};
use super::super::coordinator::Group;
use super::super::{Request, Response, Token};
use super::embedded_protocol::{decode_assignment, encode_assignment, tests::subscription_bytes, to_assignment};
use super::test_bed::*;
use crate::groups::assignor::Assignment;
use bytes::Bytes;
use coreline_formats::error_code::ErrorCode;
use coreline_formats::ids::TopicId;
use kafka_protocol::messages as codec;
use kafka_protocol::messages::join_group_request::JoinGroupRequestProtocol;
use kafka_protocol::messages::leave_group_request::MemberIdentity;
use kafka_protocol::messages::sync_group_request::SyncGroupRequestAssignment;
use kafka_protocol::protocol::StrBytes;

fn text(text: &str) -> StrBytes {
    StrBytes::from_string(text.to_owned())
}

fn group_id() -> codec::GroupId {
    codec::GroupId(text(GROUP))
}

fn set(topic: TopicId, partitions: &[i32]) -> Assignment {
    Assignment::from_parts([(topic, partitions.to_vec())])
}

fn classic_join(member: &str, owned: &[(&str, &[i32])]) -> codec::JoinGroupRequest {
    let protocol = JoinGroupRequestProtocol::default()
        .with_name(text("cooperative-sticky"))
        .with_metadata(subscription_bytes(1, &["t"], owned));
    codec::JoinGroupRequest::default()
        .with_group_id(group_id())
        .with_member_id(text(member))
        .with_session_timeout_ms(10_000)
        .with_rebalance_timeout_ms(20_000)
        .with_protocol_type(text("consumer"))
        .with_protocols(vec![protocol])
}

/// Joins a group with members of the consumer protocol, which responds at once.
fn join_now(bed: &mut TestBed, request: codec::JoinGroupRequest) -> codec::JoinGroupResponse {
    match bed.ask(9, Request::JoinGroup(request)) {
        Response::JoinGroup(response) => response,
        other => panic!("{other:?}"),
    }
}

fn joined(bed: &mut TestBed, token: Token) -> codec::JoinGroupResponse {
    match bed.answer(token) {
        Some(Response::JoinGroup(response)) => response,
        other => panic!("{other:?}"),
    }
}

fn sync_request(member: &str, generation: i32) -> codec::SyncGroupRequest {
    codec::SyncGroupRequest::default()
        .with_group_id(group_id())
        .with_member_id(text(member))
        .with_generation_id(generation)
        .with_protocol_type(Some(text("consumer")))
        .with_protocol_name(Some(text("cooperative-sticky")))
}

fn sync(bed: &mut TestBed, member: &str, generation: i32) -> Result<Assignment, ErrorCode> {
    match bed.ask(5, Request::SyncGroup(sync_request(member, generation))) {
        Response::SyncGroup(response) if response.error_code == 0 => {
            let (named, _) = decode_assignment(&response.assignment).unwrap();
            Ok(to_assignment(&named, &bed.topics))
        }
        Response::SyncGroup(response) => Err(ErrorCode::from_code(response.error_code).unwrap()),
        other => panic!("{other:?}"),
    }
}

fn classic_heartbeat(bed: &mut TestBed, member: &str, generation: i32) -> ErrorCode {
    let request = codec::HeartbeatRequest::default()
        .with_group_id(group_id())
        .with_member_id(text(member))
        .with_generation_id(generation);
    match bed.ask(4, Request::Heartbeat(request)) {
        Response::Heartbeat(response) => ErrorCode::from_code(response.error_code).unwrap(),
        other => panic!("{other:?}"),
    }
}

fn leave(bed: &mut TestBed, members: &[(&str, Option<&str>)]) -> Vec<i16> {
    let identities = members.iter().map(|(member, instance)| {
        MemberIdentity::default().with_member_id(text(member)).with_group_instance_id(instance.map(text))
    });
    let request = codec::LeaveGroupRequest::default().with_group_id(group_id()).with_members(identities.collect());
    match bed.ask(5, Request::LeaveGroup(request)) {
        Response::LeaveGroup(response) => response.members.iter().map(|m| m.error_code).collect(),
        other => panic!("{other:?}"),
    }
}

fn is_classic(bed: &TestBed) -> bool {
    matches!(bed.coordinator.groups[GROUP].group, Group::Classic(_))
}

/// A reconciled group with a member `a` of the consumer protocol and a classic member. Returns the classic member's id
/// and the topic.
fn mixed_group(bed: &mut TestBed) -> (String, TopicId) {
    let t = bed.topics.set("t", 2);
    bed.ok(join("a", &["t"]));
    let first = join_now(bed, classic_join("", &[]));
    assert_eq!(first.error_code, ErrorCode::MemberIdRequired as i16);
    let c = first.member_id.to_string();
    let second = join_now(bed, classic_join(&c, &[]));
    assert_eq!((second.error_code, second.generation_id), (0, 2));
    assert_eq!(second.protocol_name.as_deref(), Some("cooperative-sticky"));
    assert_eq!((second.leader.as_str(), second.members.len()), ("", 0), "there is no leader");
    bed.reload();
    assert_eq!(sync(bed, &c, 2), Ok(Assignment::EMPTY));
    assert_eq!(classic_heartbeat(bed, &c, 2), ErrorCode::None, "another member still owns its partition");
    assert_eq!(assigned(&bed.ok(heartbeat("a", 1))), Some(set(t, &[0])));
    assert_eq!(classic_heartbeat(bed, &c, 2), ErrorCode::None);
    bed.ok(heartbeat("a", 1).with_topic_partitions(owned(&set(t, &[0]))));
    assert_eq!(classic_heartbeat(bed, &c, 2), ErrorCode::RebalanceInProgress);
    assert_eq!(join_now(bed, classic_join(&c, &[])).generation_id, 2);
    assert_eq!(sync(bed, &c, 2), Ok(set(t, &[1])));
    assert_eq!(classic_heartbeat(bed, &c, 2), ErrorCode::None);
    assert_eq!(bed.group().state_name(), "Stable");
    bed.reload();
    (c, t)
}

#[test]
fn a_classic_member_in_a_consumer_group() {
    let mut bed = TestBed::new();
    let (c, t) = mixed_group(&mut bed);
    // The classic member has to revoke a partition for a third member. Its heartbeat, its join and its sync tell it so.
    bed.topics.set("t", 3);
    bed.ok(join("b", &["t"]));
    bed.ok(heartbeat("a", 2));
    assert_eq!(classic_heartbeat(&mut bed, &c, 2), ErrorCode::RebalanceInProgress);
    assert_eq!(sync(&mut bed, &c, 2), Err(ErrorCode::RebalanceInProgress));
    let again = join_now(&mut bed, classic_join(&c, &[("t", &[1])]));
    assert_eq!(again.generation_id, 3);
    assert_eq!(sync(&mut bed, &c, 3), Ok(set(t, &[1])));
    assert_eq!(classic_heartbeat(&mut bed, &c, 2), ErrorCode::IllegalGeneration);
    assert_eq!(sync(&mut bed, &c, 2), Err(ErrorCode::IllegalGeneration));
    assert_eq!(classic_heartbeat(&mut bed, "a", 3), ErrorCode::UnknownMemberId, "not a classic member");
    assert_eq!(classic_heartbeat(&mut bed, "x", 3), ErrorCode::UnknownMemberId);
    assert_eq!(bed.group().validate_offset_commit(&c, 2, 8), Err(ErrorCode::IllegalGeneration));
    assert_eq!(bed.group().validate_offset_commit(&c, 3, 8), Ok(()));
    assert_eq!(leave(&mut bed, &[("x", None), (&c, None)]), [ErrorCode::UnknownMemberId as i16, 0]);
    assert!(!is_classic(&bed));
    bed.reload();
}

#[test]
fn members_without_a_common_protocol_are_refused() {
    let mut bed = TestBed::new();
    mixed_group(&mut bed);
    let mut other_name = classic_join("d", &[]);
    other_name.protocols[0].name = text("range");
    let mut malformed = classic_join("d", &[]);
    malformed.protocols[0].metadata = Bytes::from_static(&[0, 1, 255]);
    for request in [
        classic_join("d", &[]).with_protocol_type(text("connect")),
        classic_join("d", &[]).with_protocols(Vec::new()),
        other_name,
        malformed,
    ] {
        let before = bed.log.len();
        let response = join_now(&mut bed, request);
        assert_eq!(response.error_code, ErrorCode::InconsistentGroupProtocol as i16);
        assert_eq!(bed.log.len(), before);
    }
}

#[test]
fn a_classic_member_without_heartbeats_is_removed() {
    let mut bed = TestBed::new();
    let (c, _) = mixed_group(&mut bed);
    bed.wait(9_999);
    assert!(bed.group().members.contains_key(c.as_str()));
    bed.wait(1);
    assert!(!bed.group().members.contains_key(c.as_str()), "its own session timeout");
    assert!(!is_classic(&bed));
}

#[test]
fn a_classic_member_that_does_not_join_or_sync_in_time_is_removed() {
    for joins in [false, true] {
        let mut bed = TestBed::new();
        let (c, _) = mixed_group(&mut bed);
        bed.ok(join("b", &["t"]));
        assert_eq!(classic_heartbeat(&mut bed, &c, 2), ErrorCode::RebalanceInProgress);
        let mut generation = 2;
        if joins {
            generation = join_now(&mut bed, classic_join(&c, &[("t", &[1])])).generation_id;
        }
        for _ in 0..4 {
            bed.wait(5_000);
            classic_heartbeat(&mut bed, &c, generation);
        }
        assert!(!bed.group().members.contains_key(c.as_str()), "joins: {joins}");
    }
}

#[test]
fn the_group_is_downgraded_when_the_last_consumer_member_leaves() {
    for expires in [false, true] {
        let mut bed = TestBed::new();
        let (c, t) = mixed_group(&mut bed);
        if expires {
            for _ in 0..9 {
                bed.wait(5_000);
                if !is_classic(&bed) {
                    classic_heartbeat(&mut bed, &c, 2);
                }
            }
        } else {
            bed.ok(heartbeat("a", -1));
        }
        assert!(is_classic(&bed));
        assert_eq!([2, 3].map(|known| classic_heartbeat(&mut bed, &c, known)), [ErrorCode::RebalanceInProgress; 2]);
        let token = bed.post(9, Request::JoinGroup(classic_join(&c, &[("t", &[1])])));
        let response = joined(&mut bed, token);
        assert_eq!((response.error_code, response.generation_id), (0, 4));
        assert_eq!(response.leader.as_str(), c, "it is the leader now");
        assert_eq!(classic_heartbeat(&mut bed, &c, 2), ErrorCode::IllegalGeneration);
        let assignment = encode_assignment(&set(t, &[0, 1]), 1, &bed.topics);
        let given = SyncGroupRequestAssignment::default().with_member_id(text(&c)).with_assignment(assignment);
        bed.ask(5, Request::SyncGroup(sync_request(&c, 4).with_assignments(vec![given])));
        assert_eq!(classic_heartbeat(&mut bed, &c, 4), ErrorCode::None);
        bed.reload();
        assert!(is_classic(&bed));
        assert_eq!(classic_heartbeat(&mut bed, &c, 4), ErrorCode::None, "still a classic group after the reload");

        // Upgrade again: the members keep their partitions until they rejoin.
        let response = bed.ok(join("b", &["t"]));
        assert_eq!((response.member_epoch, assigned(&response)), (5, Some(Assignment::EMPTY)));
        bed.reload();
        assert_eq!(classic_heartbeat(&mut bed, &c, 4), ErrorCode::RebalanceInProgress);
        let response = join_now(&mut bed, classic_join(&c, &[("t", &[0, 1])]));
        assert_eq!(response.generation_id, 4, "partitions are revoked first");
        let kept = sync(&mut bed, &c, 4).unwrap();
        assert_eq!(kept.len(), 1);
        assert_eq!(classic_heartbeat(&mut bed, &c, 4), ErrorCode::RebalanceInProgress);
        let kept_partitions = kept.of(t).to_vec();
        let response = join_now(&mut bed, classic_join(&c, &[("t", &kept_partitions)]));
        assert_eq!(response.generation_id, 5);
        assert_eq!(sync(&mut bed, &c, 5), Ok(kept));
        assert_eq!(assigned(&bed.ok(heartbeat("b", 5))).map(|a| a.len()), Some(1));
        assert_eq!(bed.group().state_name(), "Stable");
    }
}

#[test]
fn a_member_that_was_away_while_its_group_was_downgraded_may_join_again() {
    let mut bed = TestBed::new();
    mixed_group(&mut bed);
    bed.ok(heartbeat("a", -1));
    for others in [1, 0] {
        let Group::Classic(group) = &bed.coordinator.groups[GROUP].group else { panic!("a consumer group") };
        assert_eq!(group.members().len(), others);
        assert_eq!(bed.refused(heartbeat("a", 2)), ErrorCode::UnknownMemberId);
        bed.wait(10_000);
    }
    bed.ok(join("a", &["t"]));
}

#[test]
fn a_coordinator_that_fails_after_a_downgrade_gives_no_partition_to_two_members() {
    let mut bed = TestBed::new();
    bed.topics.set("t", 4);
    bed.ok(join("a", &["t"]));
    assert_eq!(join_now(&mut bed, classic_join("c", &[])).generation_id, 2);
    let kept = assigned(&bed.ok(heartbeat("a", 1))).expect("it must revoke two partitions");
    bed.ok(heartbeat("a", 1).with_topic_partitions(owned(&kept)));
    assert_eq!(join_now(&mut bed, classic_join("c", &[])).generation_id, 2);
    assert_eq!(sync(&mut bed, "c", 2).map(|partitions| partitions.len()), Ok(2));
    // One of them is for another member, but its owner does not know it yet.
    assert_eq!(join_now(&mut bed, classic_join("d", &[])).generation_id, 3);
    bed.ok(heartbeat("a", -1));
    assert!(is_classic(&bed));
    bed.reload();
    let response = join_now(&mut bed, classic_join("d", &[]));
    assert_eq!((response.error_code, response.generation_id), (0, 4));
    assert_eq!(sync(&mut bed, "d", 4), Ok(Assignment::EMPTY));
}

/// The last member of the consumer protocol does not leave, but joins again with the classic one. So the group has no
/// new epoch, as it has after a member has left.
#[test]
fn a_coordinator_that_fails_after_a_downgrade_leaves_no_partition_without_a_reader() {
    let mut bed = TestBed::new();
    let t = bed.topics.set("t", 2);
    bed.ok(join("a", &["t"]));
    assert_eq!(join_now(&mut bed, classic_join("c", &[])).generation_id, 2);
    // It has given up one partition. The other member does not know yet that it may have it.
    assert_eq!(join_now(&mut bed, classic_join("a", &[])).generation_id, 2);
    assert_eq!([sync(&mut bed, "a", 2), sync(&mut bed, "c", 2)], [Ok(set(t, &[0])), Ok(Assignment::EMPTY)]);
    bed.wait(5_000);
    assert_eq!(classic_heartbeat(&mut bed, "a", 2), ErrorCode::None);
    assert_eq!(classic_heartbeat(&mut bed, "c", 2), ErrorCode::RebalanceInProgress);
    bed.wait(5_000);
    let Group::Classic(group) = &bed.coordinator.groups[GROUP].group else { panic!("a consumer group") };
    assert_eq!([1, 2].map(|epoch| group.validate_offset_commit("a", None, epoch, false).is_ok()), [false, true]);
    for member in ["a", "c"] {
        assert_eq!(classic_heartbeat(&mut bed, member, 2), ErrorCode::RebalanceInProgress, "{member} may commit first");
    }
    bed.reload();
    for member in ["a", "c"] {
        assert_eq!(classic_heartbeat(&mut bed, member, 2), ErrorCode::IllegalGeneration, "{member} must join again");
    }
    let leader = bed.post(9, Request::JoinGroup(classic_join("a", &[("t", &[0])])));
    bed.post(9, Request::JoinGroup(classic_join("c", &[])));
    assert_eq!(joined(&mut bed, leader).members.len(), 2, "it assigns all partitions again");
}

#[test]
fn a_coordinator_that_fails_after_a_downgrade_has_the_members_elect_a_leader() {
    let mut bed = TestBed::new();
    let t = bed.topics.set("t", 1);
    bed.ok(join("a", &["t"]));
    assert_eq!(join_now(&mut bed, classic_join("a", &[])).generation_id, 1);
    assert_eq!(sync(&mut bed, "a", 1), Ok(set(t, &[0])));
    bed.wait(5_000);
    assert_eq!(classic_heartbeat(&mut bed, "a", 1), ErrorCode::None);
    bed.wait(5_000);
    assert!(is_classic(&bed));
    bed.reload();
    assert_eq!(classic_heartbeat(&mut bed, "a", 1), ErrorCode::IllegalGeneration, "it must join again");
    let token = bed.post(9, Request::JoinGroup(classic_join("a", &[("t", &[0])])));
    assert_eq!(joined(&mut bed, token).leader.as_str(), "a");
}

#[test]
fn members_that_wait_in_an_upgraded_group_are_asked_to_rejoin() {
    let mut bed = TestBed::new();
    bed.topics.set("t", 2);
    let token = bed.post(3, Request::JoinGroup(classic_join("", &[])));
    assert_eq!(bed.answer(token), None, "the initial delay");
    bed.ok(join("a", &["t"]));
    let response = joined(&mut bed, token);
    assert_eq!(response.error_code, ErrorCode::RebalanceInProgress as i16);
    assert!(!is_classic(&bed));
    bed.reload();
    let id = response.member_id.to_string();
    assert_eq!(join_now(&mut bed, classic_join(&id, &[])).generation_id, 2);
}

/// A consumer group tells each member the first of its own protocols, a classic group the one that was selected.
#[test]
fn a_member_whose_group_changes_between_its_join_and_its_sync_joins_again() {
    let mut bed = TestBed::new();
    bed.topics.set("t", 2);
    let mut request = classic_join("", &[]);
    let range = request.protocols[0].clone().with_name(text("range"));
    request.protocols.insert(0, range);
    let token = bed.post(3, Request::JoinGroup(request.clone()));
    bed.post(3, Request::JoinGroup(classic_join("", &[])));
    bed.wait(3_000);
    bed.wait(3_000);
    let response = joined(&mut bed, token);
    assert_eq!(response.protocol_name.as_deref(), Some("cooperative-sticky"));
    bed.ok(join("a", &["t"]));
    assert_eq!(sync(&mut bed, &response.member_id, 1), Err(ErrorCode::RebalanceInProgress));

    let response = join_now(&mut bed, request.with_member_id(response.member_id));
    assert_eq!(response.protocol_name.as_deref(), Some("range"));
    bed.ok(heartbeat("a", -1));
    assert!(is_classic(&bed));
    let request = sync_request(&response.member_id, response.generation_id).with_protocol_name(Some(text("range")));
    let Response::SyncGroup(synced) = bed.ask(5, Request::SyncGroup(request)) else { panic!("another answer") };
    assert_eq!(synced.error_code, ErrorCode::RebalanceInProgress as i16);
}

#[test]
fn a_member_keeps_its_epoch_while_its_group_changes_back_and_forth() {
    let mut bed = TestBed::new();
    let (c, _) = mixed_group(&mut bed);
    // The only member of the consumer protocol is restarted.
    bed.ok(heartbeat("a", -1));
    assert!(is_classic(&bed));
    bed.ok(join("b", &["t"]));
    bed.reload();
    assert_eq!(bed.group().validate_offset_commit(&c, 2, 8), Ok(()));
    assert_eq!(classic_heartbeat(&mut bed, &c, 2), ErrorCode::RebalanceInProgress);
}

#[test]
fn a_group_that_is_upgraded_between_two_rebalances_takes_no_partitions_from_its_members() {
    let mut bed = TestBed::new();
    let t = bed.topics.set("t", 2);
    let token = bed.post(3, Request::JoinGroup(classic_join("", &[])));
    bed.wait(3_000);
    let c = joined(&mut bed, token).member_id.to_string();
    let both = encode_assignment(&set(t, &[0, 1]), 1, &bed.topics);
    let given = SyncGroupRequestAssignment::default().with_member_id(text(&c)).with_assignment(both);
    bed.ask(5, Request::SyncGroup(sync_request(&c, 1).with_assignments(vec![given])));
    let token = bed.post(9, Request::JoinGroup(classic_join(&c, &[("t", &[0, 1])])));
    assert_eq!(joined(&mut bed, token).generation_id, 2);
    // Another rebalance begins before the leader has sent its assignment.
    bed.post(3, Request::JoinGroup(classic_join("", &[])));
    let response = bed.ok(join("a", &["t"]));
    assert_eq!(assigned(&response), Some(Assignment::EMPTY), "the first member still owns both partitions");
}

#[test]
fn a_partition_that_moves_stays_with_its_owner_during_an_upgrade() {
    let mut bed = TestBed::new();
    let t = bed.topics.set("t", 2);
    let token = bed.post(3, Request::JoinGroup(classic_join("", &[("t", &[0, 1])])));
    bed.wait(3_000);
    let c = joined(&mut bed, token).member_id.to_string();
    // The first round of a cooperative rebalance: partition 1 is assigned to nobody.
    let kept = encode_assignment(&set(t, &[0]), 1, &bed.topics);
    let given = SyncGroupRequestAssignment::default().with_member_id(text(&c)).with_assignment(kept);
    bed.ask(5, Request::SyncGroup(sync_request(&c, 1).with_assignments(vec![given])));
    assert_eq!(assigned(&bed.ok(join("a", &["t"]))), Some(Assignment::EMPTY));
    bed.reload();
    assert_eq!(classic_heartbeat(&mut bed, &c, 1), ErrorCode::RebalanceInProgress);
    assert_eq!(join_now(&mut bed, classic_join(&c, &[("t", &[0])])).generation_id, 2);
    assert_eq!(sync(&mut bed, &c, 2), Ok(set(t, &[0])));
    assert_eq!(assigned(&bed.ok(heartbeat("a", 2))), Some(set(t, &[1])));
}

#[test]
fn partitions_that_the_classic_leader_has_not_assigned_get_a_reader() {
    let mut bed = TestBed::new();
    let t = bed.topics.set("t", 1);
    let token = bed.post(9, Request::JoinGroup(classic_join("", &[]).with_group_instance_id(Some(text("i")))));
    bed.wait(3_000);
    let c = joined(&mut bed, token).member_id.to_string();
    let all = encode_assignment(&set(t, &[0]), 1, &bed.topics);
    let given = SyncGroupRequestAssignment::default().with_member_id(text(&c)).with_assignment(all);
    bed.ask(5, Request::SyncGroup(sync_request(&c, 1).with_assignments(vec![given])));
    // The leader is restarted with the consumer protocol before it sees the new partition.
    bed.topics.set("t", 2);
    assert_eq!(assigned(&bed.ok(static_join("a", "i", &["t"]))), Some(set(t, &[0, 1])));
    bed.reload();
}

#[test]
fn the_migration_policy_is_respected() {
    let with_policy = |consumer_migration_policy| {
        TestBed::with_config(GroupsConfig { consumer_migration_policy, ..GroupsConfig::default() })
    };
    for (policy, up, down) in [
        (MigrationPolicy::Bidirectional, true, true),
        (MigrationPolicy::Upgrade, true, false),
        (MigrationPolicy::Downgrade, false, true),
        (MigrationPolicy::Disabled, false, false),
    ] {
        let mut bed = with_policy(policy);
        let (c, _) = mixed_group(&mut bed);
        bed.ok(heartbeat("a", -1));
        assert_eq!(is_classic(&bed), down, "{policy:?}");
        assert!(
            down || classic_heartbeat(&mut bed, &c, 2) == ErrorCode::RebalanceInProgress,
            "the group stays a consumer group"
        );

        let mut bed = with_policy(policy);
        bed.topics.set("t", 2);
        bed.post(3, Request::JoinGroup(classic_join("", &[])));
        let expected = if up { ErrorCode::None } else { ErrorCode::GroupIdNotFound };
        assert_eq!(bed.refused_or_not(join("a", &["t"])), expected, "{policy:?}");
    }
}

#[test]
fn groups_with_custom_assignors_are_not_upgraded() {
    let mut bed = TestBed::new();
    let t = bed.topics.set("t", 2);
    let token = bed.post(3, Request::JoinGroup(classic_join("", &[])));
    bed.wait(3_000);
    let response = joined(&mut bed, token);
    let c = response.member_id.to_string();
    let plain = encode_assignment(&set(t, &[0, 1]), 1, &bed.topics);
    let mut custom = plain[..plain.len() - 4].to_vec();
    custom.extend_from_slice(&[0, 0, 0, 1, 9]);
    let given = SyncGroupRequestAssignment::default().with_member_id(text(&c)).with_assignment(custom.into());
    bed.ask(5, Request::SyncGroup(sync_request(&c, 1).with_assignments(vec![given])));
    assert_eq!(bed.refused(join("a", &["t"])), ErrorCode::GroupIdNotFound);
    assert_eq!(classic_heartbeat(&mut bed, &c, 1), ErrorCode::None);
}

#[test]
fn a_static_member_may_change_its_protocol() {
    // The group is full: the member takes its own place.
    let mut bed = TestBed::with_config(GroupsConfig { consumer_max_size: 1, ..GroupsConfig::default() });
    let t = bed.topics.set("t", 2);
    bed.ok(static_join("a1", "i", &["t"]));
    let response = join_now(&mut bed, classic_join("", &[]).with_group_instance_id(Some(text("i"))));
    let c = response.member_id.to_string();
    assert_eq!(response.error_code, 0);
    bed.reload();
    let with_instance = sync_request(&c, response.generation_id).with_group_instance_id(Some(text("i")));
    let Response::SyncGroup(synced) = bed.ask(5, Request::SyncGroup(with_instance)) else { panic!("another answer") };
    let (named, _) = decode_assignment(&synced.assignment).unwrap();
    assert_eq!(to_assignment(&named, &bed.topics), set(t, &[0, 1]), "it keeps its partitions");
    let old = heartbeat("a1", 1).with_instance_id(Some(text("i")));
    assert_eq!(bed.refused(old), ErrorCode::FencedInstanceId);
    // And back to the consumer protocol, without leaving first.
    let back = bed.ok(static_join("a2", "i", &["t"]));
    assert_eq!(assigned(&back), Some(set(t, &[0, 1])));
    assert_eq!(leave(&mut bed, &[("", Some("i"))]), [0], "by an admin client");
    bed.reload();
}

#[test]
fn a_group_keeps_its_type_if_the_log_does_not_take_the_other() {
    let mut bed = TestBed::new();
    bed.topics.set("t", 2);
    let token = bed.post(3, Request::JoinGroup(classic_join("", &[])));
    bed.batch_bytes_max = 200;
    assert_eq!(bed.refused(join("a", &["t"])), ErrorCode::UnknownServerError);
    assert!(is_classic(&bed) && bed.answer(token).is_none(), "its member still waits");

    let mut bed = TestBed::new();
    let (c, t) = mixed_group(&mut bed);
    bed.batch_bytes_max = 400;
    let timers = bed.coordinator.timers.len();
    bed.ok(heartbeat("a", -1));
    assert!(!is_classic(&bed));
    assert_eq!(bed.coordinator.timers.len(), timers, "each timer may cause another attempt, so an attempt adds none");
    bed.reload();
    assert_eq!(classic_heartbeat(&mut bed, &c, 2), ErrorCode::RebalanceInProgress);
    assert_eq!(join_now(&mut bed, classic_join(&c, &[("t", &[1])])).generation_id, 3);
    assert_eq!(sync(&mut bed, &c, 3), Ok(set(t, &[0, 1])));
}
