//! The rules for committed offsets, one test each.

use super::harness::*;
use crate::groups::config::GroupsConfig;
use crate::groups::copied_offsets::{CopyOffsets, HeldOffsets};
use crate::groups::{Event, Request, Response, Topic, Topics};
use coreline_formats::ids::{PartitionId, PartitionIndex, ProducerId, TopicId};
use coreline_formats::protocol::topic_name::hidden;
use kafka_protocol::messages::offset_fetch_request::{OffsetFetchRequestGroup, OffsetFetchRequestTopics};
use kafka_protocol::messages::{ConsumerGroupHeartbeatRequest, OffsetDeleteRequest, TopicName};
use std::sync::Arc;

const OFFSET_METADATA_TOO_LARGE: i16 = 12;
const ILLEGAL_GENERATION: i16 = 22;
const UNKNOWN_MEMBER_ID: i16 = 25;
const REBALANCE_IN_PROGRESS: i16 = 27;
const NON_EMPTY_GROUP: i16 = 68;
const GROUP_ID_NOT_FOUND: i16 = 69;
const GROUP_SUBSCRIBED_TO_TOPIC: i16 = 86;

const MINUTE: i64 = 60_000;
const WEEK: i64 = 10_080 * MINUTE;
const CHECK: i64 = 600_000;

fn offset(topic: &str, partition: i32, offset: i64) -> (String, i32, i64) {
    (topic.to_owned(), partition, offset)
}

#[test]
fn offsets_can_be_committed_without_members() {
    let mut world = World::new();
    assert_eq!(world.commit(8, commit("", -1, &[("t", 0, 5), ("t", 1, 6), ("u", 0, 7)])), [0, 0, 0]);
    assert_eq!(world.commit(8, commit("", -1, &[("t", 0, 3)])), [0], "a client may go back");
    let expected = [offset("t", 0, 3), offset("t", 1, 6), offset("u", 0, 7)];
    assert_eq!(world.offsets(), expected);
    assert_eq!(world.state(), "Empty");
    assert_eq!(world.list(&[], &[]), [["group", "Empty", "classic", ""].map(str::to_owned)]);
    world.crash();
    assert_eq!(world.offsets(), expected);
    assert_eq!(world.state(), "Empty");
}

#[test]
fn a_fetch_returns_the_named_partitions_or_all() {
    let mut world = World::new();
    let asked = |name: &str, partitions: &[i32]| {
        OffsetFetchRequestTopics::default().with_name(TopicName(text(name))).with_partition_indexes(partitions.to_vec())
    };
    let request = OffsetFetchRequestGroup::default().with_topics(Some(vec![asked("t", &[0, 1])]));
    let nothing = world.fetch(request.clone());
    assert_eq!(nothing.error_code, 0, "an unknown group has no offsets");
    assert!(nothing.topics[0].partitions.iter().all(|one| one.committed_offset == -1 && one.error_code == 0));
    world.commit(8, commit("", -1, &[("t", 1, 6)]));
    let partitions = &world.fetch(request).topics[0].partitions;
    let seen = partitions.iter().map(|one| (one.partition_index, one.committed_offset, one.metadata.as_deref()));
    assert_eq!(seen.collect::<Vec<_>>(), [(0, -1, Some("")), (1, 6, Some("m"))]);
}

#[test]
fn a_list_by_topic_id_leaves_out_deleted_topics() {
    let mut world = World::new();
    world.commit(8, commit("", -1, &[("t", 0, 1), ("u", 0, 1)]));
    assert_eq!(world.offsets().len(), 2, "by name");
    let group = OffsetFetchRequestGroup::default().with_group_id(group_id(GROUP)).with_topics(None);
    let Response::OffsetFetch(listed) = world.other(10, Request::OffsetFetch { group, require_stable: true }) else {
        panic!("another answer")
    };
    let ids: Vec<_> = listed.topics.iter().map(|topic| topic.topic_id).collect();
    assert_eq!(ids, [SomeTopics.id_of("t").expect("a topic").0], "u does not exist");
}

#[test]
fn members_commit_in_their_generation() {
    let mut world = World::new();
    // (version, member, generation), without a group.
    assert_eq!(world.commit(8, commit("x", 1, &[("t", 0, 1)])), [ILLEGAL_GENERATION]);
    assert_eq!(world.commit(9, commit("x", 1, &[("t", 0, 1)])), [GROUP_ID_NOT_FOUND]);
    let (ids, generation) = world.stable(vec![join(""), join("")]);
    for (member, epoch, expected) in [
        (ids[0].as_str(), generation, 0),
        (&ids[0], generation - 1, ILLEGAL_GENERATION),
        (&ids[0], generation + 1, ILLEGAL_GENERATION),
        (&ids[0], -1, ILLEGAL_GENERATION),
        ("nobody", generation, UNKNOWN_MEMBER_ID),
        ("", generation, UNKNOWN_MEMBER_ID),
        ("", -1, UNKNOWN_MEMBER_ID),
    ] {
        assert_eq!(world.commit(8, commit(member, epoch, &[("t", 0, 9)])), [expected], "{member} {epoch}");
    }
    assert_eq!(world.offsets(), [offset("t", 0, 9)]);
    let tokens = [world.join(&join(&ids[0])), world.join(&join(&ids[1]))];
    for token in tokens {
        world.joined(token);
    }
    let late = commit(&ids[1], generation + 1, &[("t", 0, 10)]);
    assert_eq!(world.commit(8, late), [REBALANCE_IN_PROGRESS], "between join and sync");
    let zombie = commit(&ids[1], generation, &[("t", 0, 10)]);
    assert_eq!(world.commit(8, zombie), [ILLEGAL_GENERATION]);
    assert_eq!(world.offsets(), [offset("t", 0, 9)]);
}

#[test]
fn an_offset_belongs_to_one_topic_id() {
    let mut world = World::new();
    world.commit(8, commit("", -1, &[("t", 0, 1)]));
    let id = SomeTopics.id_of("t").expect("a topic").0;
    for (asked, expected) in [(Default::default(), 1), (id, 1), (uuid::Uuid::from_u128(7), -1)] {
        let topic = OffsetFetchRequestTopics::default()
            .with_name(TopicName(text("t")))
            .with_topic_id(asked)
            .with_partition_indexes(vec![0]);
        let response = world.fetch(OffsetFetchRequestGroup::default().with_topics(Some(vec![topic])));
        assert_eq!(response.topics[0].partitions[0].committed_offset, expected, "{asked}");
    }
    // As if the topic had been deleted and created again while no coordinator ran.
    let mut old = commit("", -1, &[("t", 0, 9)]);
    old.topics[0].topic_id = uuid::Uuid::from_u128(7);
    assert_eq!(world.commit(10, old), [0]);
    let topic = OffsetFetchRequestTopics::default().with_name(TopicName(text("t"))).with_partition_indexes(vec![0]);
    let response = world.fetch(OffsetFetchRequestGroup::default().with_topics(Some(vec![topic])));
    assert_eq!(response.topics[0].partitions[0].committed_offset, -1, "the offset is that of an older topic");
    assert!(world.offsets().is_empty());
}

#[test]
fn a_commit_keeps_a_session_alive() {
    let mut world = World::new();
    let (ids, generation) = world.stable(vec![join("")]);
    for at in 0..5 {
        world.pass(8000);
        assert_eq!(world.commit(8, commit(&ids[0], generation, &[("t", 0, at)])), [0]);
    }
}

#[test]
fn metadata_that_is_too_long_is_refused_for_its_partition() {
    let mut world = World::with(GroupsConfig { offset_metadata_max_bytes: 3, ..GroupsConfig::default() });
    let mut request = commit("", -1, &[("t", 0, 1), ("t", 1, 1)]);
    request.topics[0].partitions[0].committed_metadata = Some(text("four"));
    assert_eq!(world.commit(8, request), [OFFSET_METADATA_TOO_LARGE, 0]);
    assert_eq!(world.offsets(), [offset("t", 1, 1)]);
    let mut request = commit("", -1, &[("t", 1, 2)]);
    request.topics[0].partitions[0].committed_metadata = Some(text("ééé"));
    assert_eq!(world.commit(8, request), [0], "three UTF-16 code units");
    let mut request = commit("", -1, &[("t", 2, 1)]);
    request.topics[0].partitions[0].committed_metadata = None;
    assert_eq!(world.commit(8, request), [0]);
}

#[test]
fn offsets_without_members_expire_a_week_after_their_commit() {
    let mut world = World::new();
    world.commit(8, commit("", -1, &[("t", 0, 1)]));
    world.pass(WEEK - MINUTE);
    world.commit(8, commit("", -1, &[("t", 1, 1)]));
    world.pass(CHECK + MINUTE);
    assert_eq!(world.offsets(), [offset("t", 1, 1)]);
    world.pass(WEEK);
    assert_eq!(world.list(&[], &[]), Vec::<[String; 4]>::new(), "the group is deleted with its last offset");
    world.crash();
    assert_eq!(world.list(&[], &[]), Vec::<[String; 4]>::new());
}

#[test]
fn retention_starts_when_a_group_becomes_empty() {
    let mut world = World::new();
    let (ids, generation) = world.stable(vec![Join { session_ms: 1_800_000, ..join("") }]);
    world.commit(8, commit(&ids[0], generation, &[("t", 0, 1), ("u", 0, 1)]));
    for _ in 0..WEEK / (20 * MINUTE) + 2 {
        world.pass(20 * MINUTE);
        assert_eq!(world.heartbeat(&ids[0], None, generation), 0);
    }
    assert_eq!(world.offsets(), [offset("t", 0, 1)], "no member is subscribed to u");
    world.leave(&[(&ids[0], None)]);
    world.crash();
    world.pass(WEEK - MINUTE);
    assert_eq!(world.offsets(), [offset("t", 0, 1)], "the week starts when the group becomes empty");
    world.pass(CHECK + MINUTE);
    assert!(world.offsets().is_empty());
    assert_eq!(world.state(), "Dead");
}

#[test]
fn an_offset_that_is_reset_in_an_empty_group_is_kept_for_a_week() {
    let mut world = World::new();
    let (ids, generation) = world.stable(vec![join("")]);
    world.commit(8, commit(&ids[0], generation, &[("t", 0, 9), ("t", 1, 9)]));
    world.leave(&[(&ids[0], None)]);
    world.pass(WEEK - MINUTE);
    world.commit(8, commit("", -1, &[("t", 0, 5)]));
    world.pass(CHECK + MINUTE);
    assert_eq!(world.offsets(), [offset("t", 0, 5)]);
    world.pass(WEEK);
    assert!(world.offsets().is_empty());
}

#[test]
fn quiet_partitions_keep_their_offsets_while_consumers_restart() {
    let mut world = World::with(GroupsConfig { consumer_session_timeout_ms: i32::MAX, ..GroupsConfig::default() });
    let member = ConsumerGroupHeartbeatRequest::default().with_group_id(group_id(GROUP)).with_member_id(text("m"));
    let joining = member
        .clone()
        .with_rebalance_timeout_ms(30_000)
        .with_subscribed_topic_names(Some(vec![TopicName(text("t"))]))
        .with_topic_partitions(Some(Vec::new()));
    world.other(1, Request::ConsumerGroupHeartbeat(joining));
    assert_eq!(world.commit(9, commit("m", 1, &[("t", 0, 1)])), [0]);
    world.pass(2 * WEEK);
    world.other(1, Request::ConsumerGroupHeartbeat(member.with_member_epoch(-1)));
    world.pass(WEEK / 2);
    world.crash();
    world.pass(WEEK / 2 - MINUTE);
    assert_eq!(world.offsets(), [offset("t", 0, 1)], "the week starts when the last member leaves");
    world.pass(CHECK + MINUTE);
    assert!(world.offsets().is_empty());
}

#[test]
fn old_clients_may_set_a_retention_time() {
    let mut world = World::new();
    world.commit(2, commit("", -1, &[("t", 0, 1)]).with_retention_time_ms(30 * MINUTE));
    world.crash();
    world.pass(29 * MINUTE);
    assert_eq!(world.offsets().len(), 1);
    world.pass(MINUTE + CHECK);
    assert!(world.offsets().is_empty());
    world.commit(2, commit("", -1, &[("t", 0, 1)]).with_retention_time_ms(i64::MAX));
    world.pass(2 * WEEK);
    assert_eq!(world.offsets().len(), 1, "it never ends");
}

#[test]
fn offsets_of_subscribed_topics_cannot_be_deleted() {
    let mut world = World::new();
    assert_eq!(world.delete_offsets("t", &[0]).0, GROUP_ID_NOT_FOUND);
    let (ids, generation) = world.stable(vec![join("")]);
    world.commit(8, commit(&ids[0], generation, &[("t", 0, 1), ("u", 0, 1), ("u", 1, 1)]));
    assert_eq!(world.delete_offsets("t", &[0]), (0, vec![GROUP_SUBSCRIBED_TO_TOPIC]));
    assert_eq!(world.delete_offsets("u", &[0, 7]), (0, vec![0, 0]));
    assert_eq!(world.offsets(), [offset("t", 0, 1), offset("u", 1, 1)]);
    world.crash();
    assert_eq!(world.offsets(), [offset("t", 0, 1), offset("u", 1, 1)]);
    world.leave(&[(&ids[0], None)]);
    assert_eq!(world.delete_offsets("t", &[0]), (0, vec![0]));
    let Some(Response::OffsetDelete(response)) = ({
        let token = world.ask(0, Request::OffsetDelete(OffsetDeleteRequest::default()));
        world.take(token)
    }) else {
        panic!("an answer")
    };
    assert_eq!(response.error_code, 24, "INVALID_GROUP_ID");
}

#[test]
fn only_groups_of_consumers_may_delete_offsets_while_they_have_members() {
    let mut world = World::new();
    let (id, token) = world.join_with_id(Join { protocol_type: "connect", ..join("") });
    world.pass(3000);
    world.joined(token);
    assert_eq!(world.delete_offsets("t", &[0]).0, NON_EMPTY_GROUP);
    world.leave(&[(&id, None)]);
    assert_eq!(world.delete_offsets("t", &[0]).0, 0);
}

#[test]
fn offsets_are_deleted_with_their_topic() {
    let mut world = World::new();
    let old = SomeTopics.id_of("t").expect("a topic");
    world.commit(8, commit("", -1, &[("t", 0, 1), ("tt", 0, 1)]));
    world.deleted("t", old);
    assert_eq!(world.offsets(), [offset("tt", 0, 1)]);
    world.deleted("tt", old);
    assert_eq!(world.offsets(), [offset("tt", 0, 1)], "a newer topic with the same name");
    world.crash();
    assert_eq!(world.offsets(), [offset("tt", 0, 1)]);
}

/// Four groups: two with many offsets, between two with one offset each.
fn many() -> World {
    let mut world = World::new();
    for (group, partitions) in [("a", 0..1), ("b", 0..9000), ("c", 0..4500), ("d", 0..1)] {
        for partition in partitions {
            let request = commit("", -1, &[("t", partition, 1)]).with_group_id(group_id(group));
            world.commit(8, request);
        }
    }
    world.most_records = 0;
    world
}

#[test]
fn expired_offsets_are_deleted_in_batches() {
    let mut world = many();
    let written = world.log.len();
    world.pass(WEEK + CHECK);
    assert!(world.list(&[], &[]).is_empty());
    assert_eq!(world.log.len(), written + 13_502 + 4, "every offset, and every group");
    assert!(world.most_records <= 4000, "{}", world.most_records);
}

#[test]
fn offsets_of_deleted_topics_are_deleted_in_batches() {
    let mut world = many();
    let written = world.log.len();
    // An offset belongs to a topic by its id, because the name changes in the trash.
    world.deleted("t", TopicId(uuid::Uuid::max()));
    assert_eq!(world.log.len(), written);
    world.deleted("t", SomeTopics.id_of("t").expect("a topic"));
    world.deleted("x", SomeTopics.id_of("t").expect("a topic"));
    assert_eq!(world.log.len(), written + 4000);
    world.pass(10);
    assert_eq!(world.log.len(), written + 13_502);
    assert_eq!(world.list(&[], &[]).len(), 4, "groups stay until they expire");
}

#[test]
fn a_jump_of_the_wall_clock_expires_neither_sessions_nor_offsets_of_members() {
    let mut world = World::new();
    let (ids, generation) = world.stable(vec![Join { session_ms: 1_800_000, ..join("") }]);
    world.commit(8, commit(&ids[0], generation, &[("t", 0, 1)]));
    for (jump, next) in [(60 * WEEK, 2), (-120 * WEEK, 3), (60 * WEEK, 4)] {
        world.now.wall_ms += jump;
        world.pass(20 * MINUTE);
        assert_eq!(world.heartbeat(&ids[0], None, generation), 0);
        assert_eq!(world.offsets(), [offset("t", 0, next - 1)]);
        assert_eq!(world.commit(8, commit(&ids[0], generation, &[("t", 0, next)])), [0]);
        world.crash();
        assert_eq!(world.offsets(), [offset("t", 0, next)]);
        assert_eq!(world.heartbeat(&ids[0], None, generation), 0, "its session was restarted");
    }
    // The clock went back while the group was empty: its offsets must not expire early.
    world.leave(&[(&ids[0], None)]);
    world.now.wall_ms -= 60 * WEEK;
    world.pass(WEEK);
    assert_eq!(world.offsets(), [offset("t", 0, 4)]);
}

#[test]
fn a_copy_is_marked_until_a_client_commits_and_never_overwrites_an_unseen_commit() {
    let mut world = World::new();
    let id = PartitionId { topic: SomeTopics.id_of("t").expect("it exists"), index: PartitionIndex(0) };
    let held = |offset, is_copy| HeldOffsets::from([(id, (offset, is_copy))]);
    let copy = |world: &mut World, expected, change: Option<Option<i64>>| {
        let changes = Vec::from_iter(change.map(|offset| (id, offset.map(|offset| (offset, None)))));
        match world.other(0, Request::CopyOffsets(CopyOffsets { group: GROUP.into(), expected, changes, marks: true }))
        {
            Response::CopyOffsets(result) => result.map_err(|code| code.code()),
            other => panic!("{other:?}"),
        }
    };
    assert_eq!(copy(&mut world, HeldOffsets::new(), Some(Some(5))), Ok(HeldOffsets::new()));
    world.crash();
    assert_eq!(copy(&mut world, HeldOffsets::new(), None), Ok(held(5, true)));
    assert_eq!(world.commit(8, commit("", -1, &[("t", 0, 5)])), [0]);
    assert_eq!(copy(&mut world, held(5, true), Some(None)), Err(NON_EMPTY_GROUP));
    assert_eq!(copy(&mut world, held(5, false), Some(None)), Ok(held(5, false)));
    world.crash();
    assert_eq!(world.offsets(), []);
    world.stable(vec![join("")]);
    assert_eq!(copy(&mut world, HeldOffsets::new(), Some(Some(5))), Err(NON_EMPTY_GROUP));
}

/// [`SomeTopics`], after something has happened to `t`.
enum Changed {
    Mirrored,
    Renamed(Arc<str>),
}

impl Topics for Changed {
    fn by_name(&self, name: &str) -> Option<Topic> {
        SomeTopics.by_name(name)
    }

    fn by_id(&self, id: TopicId) -> Option<Topic> {
        SomeTopics.by_id(id)
    }

    fn renamed(&self, _: TopicId) -> Option<Arc<str>> {
        if let Self::Renamed(name) = self { Some(Arc::clone(name)) } else { None }
    }

    fn has_renamed(&self) -> bool {
        matches!(self, Self::Renamed(_))
    }

    fn has_mirror(&self, _: TopicId) -> bool {
        matches!(self, Self::Mirrored)
    }

    fn names(&self) -> Vec<Arc<str>> {
        SomeTopics.names()
    }

    fn epoch(&self) -> u64 {
        SomeTopics.epoch()
    }
}

/// A mirror has copied offset 5 of partition 0, and was then paused.
fn paused_mirror() -> World {
    let mut world = World::new();
    world.topics = Box::new(Changed::Mirrored);
    let id = PartitionId { topic: SomeTopics.id_of("t").expect("it exists"), index: PartitionIndex(0) };
    let changes = vec![(id, Some((5, None)))];
    let request = CopyOffsets { group: GROUP.into(), expected: HeldOffsets::new(), changes, marks: true };
    assert!(matches!(world.other(0, Request::CopyOffsets(request)), Response::CopyOffsets(Ok(_))));
    world
}

#[test]
fn the_retention_of_a_copy_begins_when_its_mirror_is_deleted() {
    for down_ms in [0, 2 * WEEK] {
        let mut world = paused_mirror();
        world.commit(8, commit("", -1, &[("t", 1, 6)]));
        world.pass(4 * WEEK);
        assert_eq!(world.offsets(), [offset("t", 0, 5)], "a client's offset expires");
        world.now.wall_ms += down_ms;
        world.crash();
        world.topics = Box::new(SomeTopics);
        world.pass(WEEK / 2);
        world.crash();
        world.pass(WEEK / 2 - MINUTE);
        assert_eq!(world.offsets(), [offset("t", 0, 5)], "{down_ms}");
        world.pass(3 * CHECK + MINUTE);
        assert!(world.list(&[], &[]).is_empty(), "{down_ms}");
    }
}

#[test]
fn the_release_of_a_copy_supersedes_no_pending_offset() {
    let mut world = paused_mirror();
    let record = &world.log[0];
    let replayed = world.coordinator.replay_in_transaction(ProducerId(1), &record.key, record.value.as_deref());
    replayed.expect("our own record");
    world.topics = Box::new(SomeTopics);
    world.pass(2 * WEEK);
    assert_eq!(world.log.len(), 1);
}

#[test]
fn the_retention_time_of_an_old_client_begins_anew_after_the_trash() {
    for is_missed in [false, true] {
        let (mut world, id) = (World::new(), SomeTopics.id_of("t").expect("it exists"));
        let in_trash: Arc<str> = hidden("t", id).into();
        world.commit(2, commit("", -1, &[("t", 0, 1)]).with_retention_time_ms(30 * MINUTE));
        world.topics = Box::new(Changed::Renamed(Arc::clone(&in_trash)));
        world.event(Event::TopicsRenamed(vec![(Arc::from("t"), id)].into()));
        world.pass(WEEK);
        world.topics = Box::new(Changed::Renamed("t".into()));
        if is_missed {
            world.crash();
        } else {
            world.event(Event::TopicsRenamed(vec![(in_trash, id)].into()));
        }
        world.pass(29 * MINUTE);
        assert_eq!(world.offsets(), [offset("t", 0, 1)], "{is_missed}");
        world.pass(MINUTE + CHECK);
        assert!(world.offsets().is_empty(), "{is_missed}");
    }
}
