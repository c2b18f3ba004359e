use super::super::assignor::Assignment;
use super::super::config::{GroupConfig, GroupsConfig};
use super::super::records::Key;
use super::super::{Request, Response, Topic};
use super::member::{CurrentAssignment, MemberState};
use super::reconciliation::Reconciliation;
use super::subscription::{group_hash, topic_hash};
use super::test_bed::*;
use coreline_formats::error_code::ErrorCode;
use coreline_formats::ids::TopicId;
use coreline_security::acl_binding::{Operation, PatternKind, Permission, ResourceKind};
use coreline_security::authorizer::ClientRights;
use coreline_security::{Acl, Acls, Identity, Principal, Rights, SecurityProtocol};
use kafka_protocol::messages as codec;
use kafka_protocol::protocol::StrBytes;
use std::sync::Arc;
use uuid::Uuid;

fn text(text: &str) -> Option<StrBytes> {
    Some(StrBytes::from_string(text.to_owned()))
}

fn set(topic: TopicId, partitions: &[i32]) -> Assignment {
    Assignment::from_parts([(topic, partitions.to_vec())])
}

#[test]
fn a_member_joins_and_gets_everything() {
    let mut bed = TestBed::new();
    let t = bed.topics.set("t", 3);
    let response = bed.ok(join("a", &["t"]));
    assert_eq!(response.member_id, text("a"));
    assert_eq!((response.member_epoch, response.heartbeat_interval_ms), (1, 5000));
    assert_eq!(assigned(&response), Some(set(t, &[0, 1, 2])));
    assert_eq!(bed.group().state_name(), "Stable");
    // A heartbeat without changes: no assignment, no records.
    let records = bed.log.len();
    let response = bed.ok(heartbeat("a", 1));
    assert_eq!((response.member_epoch, assigned(&response), bed.log.len()), (1, None, records));
    // A heartbeat with all fields gets the full assignment.
    let mut full = join("a", &["t"]);
    full.member_epoch = 1;
    full.topic_partitions = owned(&set(t, &[0, 1, 2]));
    assert_eq!(assigned(&bed.ok(full)), Some(set(t, &[0, 1, 2])));
    assert_eq!(bed.log.len(), records);
    bed.reload();
}

#[test]
fn version_0_assigns_member_ids() {
    let mut bed = TestBed::new();
    bed.topics.set("t", 1);
    let Response::ConsumerGroupHeartbeat(first) = bed.ask(0, Request::ConsumerGroupHeartbeat(join("", &["t"]))) else {
        panic!("another answer")
    };
    assert_eq!(first.error_code, 0);
    assert!(first.member_id.is_some_and(|id| !id.is_empty()));
    assert_eq!(
        bed.refused(join("", &["t"])),
        ErrorCode::InvalidRequest,
        "from version 1 on, members generate their ids"
    );
}

#[test]
fn invalid_requests_are_refused() {
    let mut bed = TestBed::new();
    let long = "x".repeat(40_000);
    for (request, expected) in [
        (join("a", &[]).with_rebalance_timeout_ms(-1), ErrorCode::InvalidRequest),
        (join("a", &[]).with_topic_partitions(None), ErrorCode::InvalidRequest),
        (join("a", &[]).with_topic_partitions(owned(&set(TopicId::default(), &[1]))), ErrorCode::InvalidRequest),
        (join("a", &[]).with_subscribed_topic_names(None), ErrorCode::InvalidRequest),
        (join("a", &[]).with_instance_id(text("")), ErrorCode::InvalidRequest),
        (join("a", &[]).with_rack_id(text("")), ErrorCode::InvalidRequest),
        (join("a", &[]).with_group_id(codec::GroupId::default()), ErrorCode::InvalidRequest),
        (join(&long, &[]), ErrorCode::InvalidRequest),
        (join_regex("a", &long), ErrorCode::InvalidRegularExpression),
        (heartbeat("", 1), ErrorCode::InvalidRequest),
        (heartbeat("a", -2), ErrorCode::InvalidRequest),
        (heartbeat("a", -3), ErrorCode::InvalidRequest),
        (join("a", &[]).with_server_assignor(text("sticky")), ErrorCode::UnsupportedAssignor),
        (heartbeat("a", 1), ErrorCode::GroupIdNotFound),
        (heartbeat("a", -1), ErrorCode::GroupIdNotFound),
    ] {
        assert_eq!(bed.refused(request.clone()), expected, "{request:?}");
    }
    assert!(bed.try_group().is_none());
}

/// Two members; the second one waits for a partition that the first has to revoke.
fn two_members(bed: &mut TestBed) -> TopicId {
    let t = bed.topics.set("t", 2);
    bed.ok(join("a", &["t"]));
    let joined = bed.ok(join("b", &["t"]));
    assert_eq!((joined.member_epoch, assigned(&joined)), (2, Some(Assignment::EMPTY)));
    assert_eq!(bed.group().state_name(), "Reconciling");
    t
}

#[test]
fn partitions_are_revoked_before_they_are_assigned() {
    let mut bed = TestBed::new();
    let t = two_members(&mut bed);
    let told = bed.ok(heartbeat("a", 1));
    assert_eq!((told.member_epoch, assigned(&told)), (1, Some(set(t, &[0]))));
    bed.reload();
    // a has not reported that 1 is revoked, so b has to wait.
    for owns in [None, owned(&set(t, &[0, 1]))] {
        let told = bed.ok(heartbeat("a", 1).with_topic_partitions(owns));
        assert_eq!((told.member_epoch, assigned(&told)), (1, None));
        assert_eq!(assigned(&bed.ok(heartbeat("b", 2))), None);
    }
    let done = bed.ok(heartbeat("a", 1).with_topic_partitions(owned(&set(t, &[0]))));
    assert_eq!((done.member_epoch, assigned(&done)), (2, None));
    bed.reload();
    let got = bed.ok(heartbeat("b", 2));
    assert_eq!((got.member_epoch, assigned(&got)), (2, Some(set(t, &[1]))));
    assert_eq!(bed.group().state_name(), "Stable");
    bed.reload();
}

#[test]
fn a_member_that_must_revoke_more_partitions_stays_in_its_epoch() {
    let mut bed = TestBed::new();
    bed.topics.set("t", 3);
    bed.ok(join("a", &["t"]));
    bed.ok(join("b", &["t"]));
    let two = assigned(&bed.ok(heartbeat("a", 1))).expect("it must revoke one partition");
    bed.ok(join("c", &["t"]));
    let told = bed.ok(heartbeat("a", 1).with_topic_partitions(owned(&two)));
    let one = assigned(&told).expect("it must revoke another one");
    assert_eq!((two.len(), one.len(), told.member_epoch), (2, 1, 1));
    // That response was lost. The member still owns both, and must not be fenced for that.
    assert_eq!(bed.ok(heartbeat("a", 1).with_topic_partitions(owned(&two))).member_epoch, 1);
    assert_eq!(bed.ok(heartbeat("a", 1).with_topic_partitions(owned(&one))).member_epoch, 3);
    bed.reload();
}

#[test]
fn a_member_that_leaves_frees_its_partitions() {
    let mut bed = TestBed::new();
    let t = two_members(&mut bed);
    let left = bed.ok(heartbeat("a", -1));
    assert_eq!((left.member_epoch, left.heartbeat_interval_ms, assigned(&left)), (-1, 0, None));
    assert_eq!(bed.group().state_name(), "Assigning");
    let got = bed.ok(heartbeat("b", 2));
    assert_eq!((got.member_epoch, assigned(&got)), (3, Some(set(t, &[0, 1]))));
    assert_eq!(bed.refused(heartbeat("a", 2)), ErrorCode::UnknownMemberId);
    assert_eq!(bed.refused(heartbeat("a", -1)), ErrorCode::UnknownMemberId);
    bed.ok(heartbeat("b", -1));
    assert_eq!(bed.group().state_name(), "Empty");
    bed.reload();
    // The group stays, and its epoch goes on.
    assert_eq!(bed.ok(join("c", &["t"])).member_epoch, 5);
}

#[test]
fn wrong_member_epochs_are_fenced() {
    let mut bed = TestBed::new();
    let t = two_members(&mut bed);
    bed.ok(heartbeat("a", 1));
    bed.ok(heartbeat("a", 1).with_topic_partitions(owned(&set(t, &[0]))));
    // The member has epoch 2 now; the response may have been lost.
    assert_eq!(bed.refused(heartbeat("a", 3)), ErrorCode::FencedMemberEpoch);
    assert_eq!(bed.refused(heartbeat("a", 1)), ErrorCode::FencedMemberEpoch, "it must report its partitions");
    let too_much = heartbeat("a", 1).with_topic_partitions(owned(&set(t, &[0, 1])));
    assert_eq!(bed.refused(too_much), ErrorCode::FencedMemberEpoch);
    for _ in 0..2 {
        let again = heartbeat("a", 1).with_topic_partitions(owned(&set(t, &[0])));
        assert_eq!(bed.ok(again).member_epoch, 2);
    }
    // The member has got epoch 2 now, so it cannot be in epoch 1 any more.
    bed.ok(join("c", &["t"]));
    bed.ok(heartbeat("a", 2));
    let again = heartbeat("a", 1).with_topic_partitions(owned(&set(t, &[0])));
    assert_eq!(bed.refused(again), ErrorCode::FencedMemberEpoch);
}

#[test]
fn a_member_that_loses_several_responses_is_not_fenced() {
    let mut bed = TestBed::new();
    let t = bed.topics.set("t", 2);
    bed.topics.set("u", 1);
    bed.ok(join("a", &["t"]));
    let again = join("a", &["t"]).with_member_epoch(1).with_topic_partitions(owned(&set(t, &[0, 1])));
    for (other, topic, epoch) in [("b", "u", 2), ("c", "u", 3), ("d", "t", 3)] {
        bed.ok(join(other, &[topic]));
        assert_eq!(bed.ok(again.clone()).member_epoch, epoch, "after the join of {other}");
    }
    let told = bed.ok(again);
    assert_eq!((told.member_epoch, assigned(&told).map(|left| left.len())), (3, Some(1)), "it must revoke a partition");
    bed.reload();
}

#[test]
fn a_member_may_rejoin() {
    let mut bed = TestBed::new();
    bed.topics.set("t", 1);
    bed.ok(join("a", &["t"]));
    // Epoch 1 came after epoch 0, so this is a retry after a lost response.
    assert_eq!(bed.ok(join("a", &["t"])).member_epoch, 1);
    bed.ok(join("a", &["t", "u"]).with_server_assignor(text("range")));
    assert_eq!(bed.group().epoch, 2);
    assert_eq!(bed.ok(join("a", &["t"])).member_epoch, 3);
    assert_eq!(bed.group().members["a"].info.assignor.as_deref(), Some("range"), "fields that are not sent stay");
    bed.wait(45_001);
    assert_eq!(bed.ok(join("a", &["t"])).member_epoch, 5);
    bed.reload();
}

#[test]
fn a_session_expires() {
    let mut bed = TestBed::new();
    bed.topics.set("t", 2);
    bed.ok(join("a", &["t"]));
    bed.wait(20_000);
    bed.ok(join("b", &["t"]));
    bed.wait(25_000);
    assert!(bed.group().members.contains_key("a") || bed.now.monotonic_ms >= 46_000);
    bed.wait(1);
    assert!(!bed.group().members.contains_key("a"));
    assert_eq!(bed.refused(heartbeat("a", 1)), ErrorCode::UnknownMemberId);
    assert_eq!(bed.ok(heartbeat("b", 2)).member_epoch, 3);
    bed.reload();
    // After a reload, sessions start again.
    bed.wait(44_000);
    assert!(!bed.group().is_empty());
    bed.wait(1_000);
    assert!(bed.group().is_empty());
    bed.reload();
}

#[test]
fn a_group_has_its_own_session_timeout_and_interval() {
    let mut bed = TestBed::new();
    let own = GroupConfig {
        consumer_session_timeout_ms: Some(10_000),
        consumer_heartbeat_interval_ms: Some(1_000),
        ..GroupConfig::default()
    };
    bed.coordinator.set_group_configs(Arc::new([(Arc::from(GROUP), own)].into()));
    bed.topics.set("t", 2);
    assert_eq!(bed.ok(join("a", &["t"])).heartbeat_interval_ms, 1_000);
    bed.wait(9_999);
    assert!(!bed.group().is_empty());
    bed.wait(1);
    assert!(bed.group().is_empty());
}

#[test]
fn a_member_that_does_not_revoke_in_time_is_removed() {
    for reload in [false, true] {
        let mut bed = TestBed::new();
        let t = two_members(&mut bed);
        bed.ok(heartbeat("a", 1));
        if reload {
            bed.reload();
        }
        bed.wait(29_999);
        bed.ok(heartbeat("a", 1));
        bed.wait(1);
        assert!(!bed.group().members.contains_key("a"), "the rebalance timeout");
        assert_eq!(assigned(&bed.ok(heartbeat("b", 2))), Some(set(t, &[0, 1])));
        bed.reload();
    }
}

#[test]
fn a_member_that_revokes_in_time_stays() {
    let mut bed = TestBed::new();
    let t = two_members(&mut bed);
    bed.ok(heartbeat("a", 1));
    bed.wait(29_000);
    bed.ok(heartbeat("a", 1).with_topic_partitions(owned(&set(t, &[0]))));
    bed.ok(heartbeat("b", 2));
    bed.wait(10_000);
    assert_eq!(bed.group().members.len(), 2);
}

#[test]
fn static_members_keep_their_partitions() {
    let mut bed = TestBed::new();
    let t = bed.topics.set("t", 2);
    bed.ok(static_join("a1", "i", &["t"]));
    bed.ok(join("b", &["t"]));
    let with_instance = |member: &str, epoch| heartbeat(member, epoch).with_instance_id(text("i"));
    assert_eq!(bed.refused(static_join("a2", "i", &["t"])), ErrorCode::UnreleasedInstanceId);
    assert_eq!(bed.refused(with_instance("a2", 1)), ErrorCode::FencedInstanceId);
    assert_eq!(bed.refused(with_instance("a2", -2)), ErrorCode::FencedInstanceId);
    assert_eq!(bed.refused(heartbeat("a1", 1).with_instance_id(text("j"))), ErrorCode::UnknownMemberId);
    bed.ok(with_instance("a1", 1));
    bed.ok(with_instance("a1", 1).with_topic_partitions(owned(&set(t, &[0]))));
    bed.ok(heartbeat("b", 2));
    let epoch = bed.group().epoch;

    let left = bed.ok(with_instance("a1", -2));
    assert_eq!((left.member_id, left.member_epoch), (text("a1"), -2));
    bed.reload();
    assert_eq!(bed.group().epoch, epoch, "no rebalance");
    assert_eq!(assigned(&bed.ok(heartbeat("b", 2))), None, "its partitions are reserved");
    assert_eq!(bed.refused(with_instance("a1", 2)), ErrorCode::FencedMemberEpoch);

    let back = bed.ok(static_join("a2", "i", &["t"]));
    assert_eq!((back.member_epoch, assigned(&back)), (epoch, Some(set(t, &[0]))));
    assert_eq!(bed.group().epoch, epoch, "no rebalance");
    bed.reload();
    assert_eq!(bed.refused(with_instance("a1", 2)), ErrorCode::FencedInstanceId);

    // The member stays away for longer than its session: its partitions are free.
    bed.ok(with_instance("a2", -2));
    bed.wait(30_000);
    bed.ok(heartbeat("b", 2));
    bed.wait(15_000);
    assert_eq!(assigned(&bed.ok(heartbeat("b", 2))), Some(set(t, &[0, 1])));
    assert_eq!(bed.refused(with_instance("a2", -2)), ErrorCode::UnknownMemberId);
    bed.reload();
}

/// A client keeps its member id if it does not get the response to its join, or if its epoch is fenced. Java's
/// consumers end after `UNRELEASED_INSTANCE_ID`.
#[test]
fn a_static_member_may_join_again_under_its_own_id() {
    let mut bed = TestBed::new();
    let t = bed.topics.set("t", 2);
    bed.ok(static_join("a", "i", &["t"]));
    assert_eq!(bed.refused(heartbeat("a", 7).with_instance_id(text("i"))), ErrorCode::FencedMemberEpoch);
    let records = bed.log.len();
    let again = bed.ok(static_join("a", "i", &["t"]));
    assert_eq!((again.member_epoch, assigned(&again)), (1, Some(set(t, &[0, 1]))));
    assert_eq!(bed.log.len(), records, "it has what it had");
    assert_eq!(bed.refused(static_join("b", "i", &["t"])), ErrorCode::UnreleasedInstanceId);
}

#[test]
fn a_static_member_may_leave_permanently() {
    let mut bed = TestBed::new();
    bed.topics.set("t", 2);
    bed.ok(static_join("a1", "i", &["t"]));
    assert_eq!(bed.ok(heartbeat("a1", -1).with_instance_id(text("i"))).member_epoch, -1);
    assert!(bed.group().is_empty());
    bed.ok(static_join("a2", "i", &["t"]));
    bed.reload();
}

#[test]
fn a_static_member_may_rejoin_with_another_subscription() {
    let mut bed = TestBed::new();
    bed.topics.set("t", 2);
    let u = bed.topics.set("u", 1);
    bed.ok(static_join("a1", "i", &["t"]));
    bed.ok(heartbeat("a1", -2).with_instance_id(text("i")));
    let back = bed.ok(static_join("a2", "i", &["u"]));
    assert_eq!((back.member_epoch, assigned(&back)), (2, Some(set(u, &[0]))));
    bed.reload();
}

#[test]
fn the_size_of_a_group_is_limited() {
    let mut bed = TestBed::with_config(GroupsConfig { consumer_max_size: 1, ..GroupsConfig::default() });
    bed.topics.set("t", 2);
    bed.ok(join("a", &["t"]));
    assert_eq!(bed.refused(join("b", &["t"])), ErrorCode::GroupMaxSizeReached);
    bed.ok(heartbeat("a", 1));
    bed.ok(heartbeat("a", -1));
    bed.ok(join("b", &["t"]));
}

#[test]
fn a_static_member_may_return_to_a_full_group() {
    let mut bed = TestBed::with_config(GroupsConfig { consumer_max_size: 1, ..GroupsConfig::default() });
    let t = bed.topics.set("t", 2);
    bed.ok(static_join("a1", "i", &["t"]));
    assert_eq!(bed.refused(static_join("b", "j", &["t"])), ErrorCode::GroupMaxSizeReached);
    assert_eq!(bed.refused(static_join("a2", "i", &["t"])), ErrorCode::UnreleasedInstanceId);
    bed.ok(heartbeat("a1", -2).with_instance_id(text("i")));
    assert_eq!(assigned(&bed.ok(static_join("a2", "i", &["t"]))), Some(set(t, &[0, 1])));
}

#[test]
fn created_grown_and_deleted_topics_are_reassigned() {
    let mut bed = TestBed::new();
    let first = bed.ok(join("a", &["t"]));
    assert_eq!((first.member_epoch, assigned(&first)), (1, Some(Assignment::EMPTY)));
    let t = bed.topics.set("t", 1);
    let response = bed.ok(heartbeat("a", 1));
    assert_eq!((response.member_epoch, assigned(&response)), (2, Some(set(t, &[0]))));
    bed.topics.set("other", 9);
    assert_eq!(bed.ok(heartbeat("a", 2)).member_epoch, 2, "a topic without subscribers");
    bed.topics.set("t", 2);
    assert_eq!(assigned(&bed.ok(heartbeat("a", 2))), Some(set(t, &[0, 1])));
    bed.reload();
    assert_eq!(bed.ok(heartbeat("a", 3)).member_epoch, 3, "no change since the reload");
    bed.topics.delete("t");
    let response = bed.ok(heartbeat("a", 3));
    assert_eq!(
        (response.member_epoch, assigned(&response)),
        (3, Some(Assignment::EMPTY)),
        "partitions are revoked first"
    );
    assert_eq!(bed.ok(heartbeat("a", 3).with_topic_partitions(Some(Vec::new()))).member_epoch, 4);
    bed.reload();
}

#[test]
fn changed_subscriptions_are_reassigned() {
    let mut bed = TestBed::new();
    let (t, u) = (bed.topics.set("t", 1), bed.topics.set("u", 1));
    bed.ok(join("a", &["t"]));
    let other = heartbeat("a", 1).with_subscribed_topic_names(Some(topic_names(&["u"])));
    let response = bed.ok(other);
    assert_eq!((response.member_epoch, assigned(&response)), (1, Some(Assignment::EMPTY)));
    let response = bed.ok(heartbeat("a", 1).with_topic_partitions(Some(Vec::new())));
    assert_eq!((response.member_epoch, assigned(&response)), (2, Some(set(u, &[0]))));
    // Another change while partitions are being revoked.
    bed.ok(heartbeat("a", 2).with_subscribed_topic_names(Some(topic_names(&["t", "t"]))));
    let response = bed.ok(heartbeat("a", 2).with_subscribed_topic_names(Some(topic_names(&[]))));
    assert_eq!((response.member_epoch, assigned(&response)), (2, None));
    let response = bed.ok(heartbeat("a", 2).with_topic_partitions(Some(Vec::new())));
    assert_eq!(response.member_epoch, 4);
    assert!(!bed.group().is_subscribed("t"));
    let _ = t;
    bed.reload();
}

#[test]
fn regular_expressions_are_resolved() {
    let mut bed = TestBed::new();
    let t1 = bed.topics.set("t-1", 1);
    bed.topics.set("other-t-1", 1);
    for bad in ["(", "a)|(b", "[", "(?P<n", "x{100000}{100000}", &"(".repeat(300)] {
        assert_eq!(bed.refused(join_regex("a", bad)), ErrorCode::InvalidRegularExpression, "{bad}");
    }
    let response = bed.ok(join_regex("a", "t-.*"));
    assert_eq!((response.member_epoch, assigned(&response)), (1, Some(set(t1, &[0]))));
    assert!(bed.group().is_subscribed("t-1") && !bed.group().is_subscribed("other-t-1"));
    bed.reload();
    bed.ok(heartbeat("a", 1));

    // A new topic is found when the last refresh was long enough ago.
    let t2 = bed.topics.set("t-2", 1);
    assert_eq!(bed.ok(heartbeat("a", 1)).member_epoch, 1);
    bed.wait(10_000);
    let both = Assignment::from_parts([(t1, vec![0]), (t2, vec![0])]);
    assert_eq!(assigned(&bed.ok(heartbeat("a", 1))), Some(both.clone()));
    bed.reload();

    // Names in addition to an expression. An expression without subscribers is removed.
    bed.ok(join_regex("b", "none.*"));
    assert_eq!(bed.group().regexes.len(), 2);
    bed.ok(heartbeat("b", 3)
        .with_subscribed_topic_regex(text(""))
        .with_subscribed_topic_names(Some(topic_names(&["t-2"]))));
    assert_eq!(bed.group().regexes.keys().map(|k| &**k).collect::<Vec<_>>(), ["t-.*"]);
    bed.reload();
    bed.ok(heartbeat("a", -1));
    assert!(bed.group().regexes.is_empty());
    bed.reload();
}

/// The rights of a client that may read topics with these names.
fn may_read(topics: &[&str]) -> Option<ClientRights> {
    let mut acls = Acls::default();
    for topic in topics {
        let acl = Acl {
            resource: ResourceKind::Topic,
            pattern: PatternKind::Literal,
            name: (*topic).to_owned(),
            principal: Principal::anonymous(),
            host: "*".to_owned(),
            operation: Operation::Read,
            permission: Permission::Allow,
        };
        acls.set(&acl, true);
    }
    let identity = Identity::anonymous(SecurityProtocol::Plaintext);
    Rights::new(&Arc::default(), &Arc::new(acls), &identity, &Arc::from("/127.0.0.1")).of_client()
}

#[test]
fn expressions_find_only_what_the_member_may_describe() {
    let mut bed = TestBed::new();
    let [a, b] = ["a", "b"].map(|name| bed.topics.set(name, 1));
    bed.rights = may_read(&["a"]);
    assert_eq!(assigned(&bed.ok(join_regex("m", ".*"))), Some(set(a, &[0])));
    // An ACL that changes later counts as soon as expressions may be resolved again.
    bed.rights = may_read(&["b"]);
    assert_eq!(bed.ok(heartbeat("m", 1)).member_epoch, 1);
    bed.wait(10_000);
    assert_eq!(assigned(&bed.ok(heartbeat("m", 1))), Some(Assignment::EMPTY), "a is taken away");
    let revoked = heartbeat("m", 1).with_topic_partitions(owned(&Assignment::EMPTY));
    assert_eq!(assigned(&bed.ok(revoked)), Some(set(b, &[0])));
    assert!(!bed.group().is_subscribed("a"));
    bed.reload();
}

/// Lets time pass until no search is left. Returns the number of steps.
fn finish_searches(bed: &mut TestBed) -> usize {
    let mut steps = 0;
    while bed.coordinator.next_deadline().is_some_and(|at| at <= bed.now.monotonic_ms + 1) {
        bed.wait(1);
        steps += 1;
    }
    steps
}

#[test]
fn a_costly_expression_is_resolved_in_slices() {
    let mut bed = TestBed::new();
    let names: Vec<String> = (0..8).map(|n| format!("{}{n}", "t".repeat(100))).collect();
    let ids: Vec<TopicId> = names.iter().map(|name| bed.topics.set(name, 1)).collect();
    bed.rights = may_read(&[&names[0], &names[6], &names[7]]);
    let joined = bed.ok(join_regex("a", "(.*){1000}[0-6]"));
    assert_eq!((joined.member_epoch, assigned(&joined)), (1, Some(Assignment::EMPTY)));
    assert!(finish_searches(&mut bed) >= 3);
    assert_eq!(assigned(&bed.ok(heartbeat("a", 1))), Some(Assignment::from_pairs([(ids[0], 0), (ids[6], 0)])));

    // The next coordinator repeats a search that was interrupted.
    bed.ok(join_regex("b", "(.*){1000}7"));
    bed.reload();
    bed.ok(heartbeat("b", 3));
    assert!(!bed.group().is_subscribed(&names[7]));
    finish_searches(&mut bed);
    assert_eq!(assigned(&bed.ok(heartbeat("b", 3))), Some(set(ids[7], &[0])));

    // A search ends with its last subscriber.
    bed.ok(join_regex("c", "(.*){1000}"));
    bed.ok(heartbeat("c", -1));
    finish_searches(&mut bed);
    assert_eq!(bed.group().regexes.len(), 2);
}

#[test]
fn a_stored_expression_of_the_last_release_still_finds_new_topics() {
    const OLD: &str = "(?x) t-.* # not RE2";
    let mut bed = TestBed::new();
    assert_eq!(bed.refused(join_regex("a", OLD)), ErrorCode::InvalidRegularExpression);
    // The records are those of another expression of the same length, with its text replaced.
    let stand_in = "x".repeat(OLD.len());
    bed.ok(join_regex("a", &stand_in));
    let replaced = |bytes: &bytes::Bytes| {
        let mut bytes = bytes.to_vec();
        if let Some(at) = bytes.windows(OLD.len()).position(|text| text == stand_in.as_bytes()) {
            bytes[at..at + OLD.len()].copy_from_slice(OLD.as_bytes());
        }
        bytes
    };
    bed.coordinator = super::super::Coordinator::new(GroupsConfig::default(), 2);
    for record in &bed.log {
        bed.coordinator.replay(&replaced(&record.key), record.value.as_ref().map(replaced).as_deref(), 0).unwrap();
    }
    let t = bed.topics.set("t-1", 1);
    assert_eq!(assigned(&bed.ok(heartbeat("a", 1))), Some(set(t, &[0])));
}

/// The work of a rebalance grows with the lists that are not shared.
#[test]
fn members_share_a_new_list_of_topics_behind_many_with_the_old_one() {
    let mut bed = TestBed::new();
    for member in 0..20 {
        bed.ok(join(&format!("m{member:02}"), if member < 10 { &["old"] } else { &["new"] }));
    }
    let mut lists: Vec<_> = bed.group().members.values().map(|member| member.info.topics.as_ptr()).collect();
    lists.dedup();
    assert_eq!(lists.len(), 2);
}

#[test]
fn members_that_expire_together_do_not_each_read_the_topics() {
    let mut bed = TestBed::new();
    bed.topics.set("t", 4);
    for member in 0..20 {
        bed.ok(join(&format!("m{member}"), &["t"]));
    }
    bed.topics.reads.set(0);
    bed.wait(45_000);
    assert_eq!((bed.group().members_len(), bed.topics.reads.get()), (0, 0));
}

/// Expected values from Kafka's own hash library (hash4j, streaming XXH3).
#[test]
fn hashes_are_the_same_as_kafkas() {
    let rack = |racks: &[&str]| racks.iter().map(|r| Arc::from(*r)).collect::<Vec<Arc<str>>>();
    let topic = |high, low, name: &str, partitions, racks| Topic {
        id: TopicId(Uuid::from_u64_pair(high, low)),
        name: Arc::from(name),
        partitions,
        racks,
    };
    let orders = topic_hash(&topic(0x0102_0304_0506_0708, 0x090a_0b0c_0d0e_0f10, "orders", 3, Vec::new()));
    let zurich = topic_hash(&topic(1, 2, "zürich", 2, vec![rack(&["r2", "r1"]), rack(&["r2"])]));
    assert_eq!(orders, 3_653_115_502_262_934_565);
    assert_eq!(zurich, 6_422_485_181_425_017_797);
    assert_eq!(topic_hash(&topic(1, 2, "big", 200, Vec::new())), 8_388_980_817_277_686_832);
    assert_eq!(group_hash([orders, zurich]), -2_360_939_906_895_530_089);
    assert_eq!(group_hash([]), 0);
}

#[test]
fn the_assignor_with_most_votes_is_used() {
    let mut bed = TestBed::new();
    bed.topics.set("t", 4);
    bed.topics.set("u", 4);
    bed.ok(join("a", &["t", "u"]).with_server_assignor(text("range")));
    let name = |bed: &mut TestBed| {
        let id = codec::GroupId(StrBytes::from_static_str(GROUP));
        match bed.ask(1, Request::ConsumerGroupDescribe(id)) {
            Response::ConsumerGroupDescribe(described) => described.assignor_name.to_string(),
            other => panic!("{other:?}"),
        }
    };
    assert_eq!(name(&mut bed), "range");
    bed.ok(join("b", &["t", "u"]).with_server_assignor(text("uniform")));
    assert_eq!(name(&mut bed), "uniform", "ties go to the first one of the setting");
    bed.ok(join("c", &["t", "u"]).with_server_assignor(text("range")));
    assert_eq!(name(&mut bed), "range");
}

#[test]
fn commits_and_fetches_are_checked() {
    let mut bed = TestBed::new();
    bed.topics.set("t", 1);
    bed.ok(join("a", &["t"]));
    let group = bed.group();
    for (member, epoch, version, expected) in [
        ("a", 1, 9, Ok(())),
        ("a", 1, 8, Err(ErrorCode::UnsupportedVersion)),
        ("a", 0, 9, Err(ErrorCode::StaleMemberEpoch)),
        ("a", 2, 9, Err(ErrorCode::StaleMemberEpoch)),
        ("b", 1, 9, Err(ErrorCode::UnknownMemberId)),
        ("", -1, 9, Err(ErrorCode::UnknownMemberId)),
    ] {
        assert_eq!(group.validate_offset_commit(member, epoch, version), expected, "{member} {epoch}");
    }
    assert_eq!(group.validate_offset_fetch(None, -1), Ok(()));
    assert_eq!(group.validate_offset_fetch(Some("a"), 1), Ok(()));
    assert_eq!(group.validate_offset_fetch(Some("a"), 0), Err(ErrorCode::StaleMemberEpoch));
    assert_eq!(group.validate_offset_fetch(Some("b"), 1), Err(ErrorCode::UnknownMemberId));
    bed.ok(heartbeat("a", -1));
    assert_eq!(bed.group().validate_offset_commit("", -1, 2), Ok(()), "an admin client, no members");
}

#[test]
fn a_group_is_described() {
    let mut bed = TestBed::new();
    let t = two_members(&mut bed);
    let id = codec::GroupId(StrBytes::from_static_str(GROUP));
    let Response::ConsumerGroupDescribe(described) = bed.ask(1, Request::ConsumerGroupDescribe(id)) else {
        panic!("another answer")
    };
    assert_eq!(&*described.group_state, "Reconciling");
    assert_eq!((described.group_epoch, described.assignment_epoch), (2, 2));
    let [a, b] = &described.members[..] else { panic!("two members") };
    assert_eq!((&*a.member_id, a.member_epoch, a.member_type), ("a", 1, 1));
    assert_eq!((&*a.client_id, &*a.client_host), ("client", "/127.0.0.1"));
    assert_eq!(a.subscribed_topic_names, topic_names(&["t"]));
    assert_eq!(a.assignment.topic_partitions[0].partitions, [0, 1]);
    assert_eq!(a.target_assignment.topic_partitions[0].partitions, [0]);
    assert_eq!(
        (a.assignment.topic_partitions[0].topic_id, &*a.assignment.topic_partitions[0].topic_name.0),
        (t.0, "t")
    );
    assert!(b.assignment.topic_partitions.is_empty());
    assert_eq!(b.target_assignment.topic_partitions[0].partitions, [1]);
}

#[test]
fn deleting_a_group_writes_all_tombstones() {
    let mut bed = TestBed::new();
    bed.topics.set("t", 1);
    bed.ok(join_regex("a", "t"));
    let id = || codec::GroupId(StrBytes::from_static_str(GROUP));
    let delete = |bed: &mut TestBed| match bed.ask(2, Request::DeleteGroup(id())) {
        Response::DeleteGroup(result) => result.error_code,
        other => panic!("{other:?}"),
    };
    assert_eq!(delete(&mut bed), ErrorCode::NonEmptyGroup as i16);
    bed.ok(heartbeat("a", -1));
    assert_eq!(delete(&mut bed), 0);
    assert!(bed.try_group().is_none());
    bed.reload();
    let mut live = std::collections::BTreeMap::new();
    for record in &bed.log {
        live.insert(record.key.clone(), record.value.is_some());
    }
    assert!(live.values().all(|value| !value), "every key ends in a tombstone");
    assert_eq!(bed.ok(join("a", &["t"])).member_epoch, 1);
}

#[test]
fn the_log_tells_when_the_last_member_left() {
    let mut bed = TestBed::new();
    bed.ok(join("a", &["t"]));
    bed.ok(heartbeat("a", -1));
    assert_eq!(bed.group().retention_start(), bed.now.wall_ms);
    let left = bed.log.last().cloned().expect("the group's new epoch");
    bed.reload();
    bed.coordinator.replay(&left.key, left.value.as_deref(), 77).unwrap();
    assert_eq!(bed.group().retention_start(), 77);
}

#[test]
fn records_of_older_brokers_get_tombstones() {
    let mut bed = TestBed::new();
    bed.topics.set("t", 1);
    bed.ok(join("a", &["t"]));
    let key = Key::ConsumerGroupPartitionMetadata { group: Arc::from(GROUP) };
    bed.coordinator.replay(&key.encode(), Some(b"\0\0\x01\0"), 0).unwrap();
    bed.topics.set("t", 2);
    bed.ok(heartbeat("a", 1));
    assert!(bed.log.contains(&key.tombstone()));
}

#[test]
fn a_member_with_an_unknown_state_must_rejoin() {
    let mut bed = TestBed::new();
    bed.topics.set("t", 1);
    bed.ok(join("a", &["t"]));
    let key = Key::ConsumerGroupCurrentMemberAssignment { group: Arc::from(GROUP), member: Arc::from("a") };
    let mut value = CurrentAssignment { epoch: 1, previous_epoch: 1, ..CurrentAssignment::default() }.to_record();
    value.state = 77;
    bed.log.push(key.with(value.encode()));
    bed.coordinator.replay(&key.encode(), Some(&value.encode()), 0).unwrap();
    assert_eq!(bed.refused(heartbeat("a", 1)), ErrorCode::FencedMemberEpoch);
    assert_eq!(bed.ok(heartbeat("a", 1).with_topic_partitions(Some(Vec::new()))).member_epoch, 1);
    assert_eq!(bed.group().state_name(), "Stable");
}

/// The example of [`Reconciliation::next`].
#[test]
fn reconciliation_takes_one_step_at_a_time() {
    let t = TopicId(Uuid::from_u128(1));
    let free = std::cell::Cell::new(false);
    let reconcile = |now: &CurrentAssignment, owned: Option<&Assignment>| {
        Reconciliation {
            target_epoch: 5,
            target: &set(t, &[0, 7]),
            subscribed: &[t],
            known_epoch: 3,
            owned,
            subscription_changed: false,
            is_free: &|_, partition| partition != 7 || free.get(),
        }
        .next(now)
    };
    let start =
        CurrentAssignment { epoch: 3, previous_epoch: 2, assigned: set(t, &[0, 1, 2]), ..CurrentAssignment::default() };
    let first = reconcile(&start, None);
    let state = MemberState::UnrevokedPartitions;
    assert_eq!(
        first,
        CurrentAssignment { epoch: 3, previous_epoch: 2, state, assigned: set(t, &[0]), revoking: set(t, &[1, 2]) }
    );
    assert_eq!(reconcile(&first, None), first);
    assert_eq!(reconcile(&first, Some(&set(t, &[0, 2]))), first);
    let second = reconcile(&first, Some(&set(t, &[0])));
    let state = MemberState::UnreleasedPartitions;
    let assigned = set(t, &[0]);
    assert_eq!(second, CurrentAssignment { epoch: 5, previous_epoch: 3, state, assigned, revoking: Assignment::EMPTY });
    assert_eq!(reconcile(&second, None), second, "the previous epoch is kept while it waits");
    free.set(true);
    let state = MemberState::Stable;
    let assigned = set(t, &[0, 7]);
    assert_eq!(reconcile(&second, None), CurrentAssignment { state, assigned, ..second });
}

#[test]
fn a_subscription_that_is_too_large_changes_nothing() {
    let mut bed = TestBed::new();
    bed.topics.set("t", 2);
    bed.batch_bytes_max = 2_000;
    let names: Vec<String> = (0..100).map(|n| format!("a-topic-that-does-not-exist-{n}")).collect();
    let names: Vec<&str> = names.iter().map(String::as_str).collect();
    assert_eq!(bed.refused(join("a", &names)), ErrorCode::UnknownServerError);
    assert!(bed.try_group().is_none());
    bed.ok(join("a", &["t"]));
    for member in ["a", "b"] {
        assert_eq!(bed.refused(join(member, &names)), ErrorCode::UnknownServerError);
        bed.reload();
    }
    assert_eq!(bed.ok(heartbeat("a", 1)).member_epoch, 1);
}

#[test]
fn an_expression_that_matches_too_many_topics_gets_none() {
    let mut bed = TestBed::new();
    let names: Vec<String> = (0..100).map(|n| format!("a-topic-with-a-long-name-{n}")).collect();
    for name in &names {
        bed.topics.set(name, 1);
    }
    bed.batch_bytes_max = 2_000;
    assert_eq!(assigned(&bed.ok(join_regex("a", "a-.*"))), Some(Assignment::EMPTY));
    for name in &names[10..] {
        bed.topics.delete(name);
    }
    bed.wait(10_000);
    assert_eq!(assigned(&bed.ok(heartbeat("a", 1))).map(|all| all.len()), Some(10));
    bed.reload();
}

#[test]
fn the_targets_of_a_large_group_need_several_batches() {
    let mut bed = TestBed::new();
    bed.topics.set("t", 200);
    bed.batch_bytes_max = 2_500;
    for member in 0..60 {
        bed.ok(join(&format!("m{member:02}"), &["t"]));
    }
    bed.topics.set("t", 400);
    let before = bed.log.len();
    bed.ok(heartbeat("m59", 60));
    let keys = bed.log[before..].iter().map(|record| Key::decode(&record.key).expect("our own record"));
    let targets = keys.filter(|key| matches!(key, Some(Key::ConsumerGroupTargetAssignmentMember { .. })));
    assert_eq!(targets.count(), 60);
    bed.reload();
}
