//! Streams groups, rule by rule. The errors and statuses are also compared with Kafka's, by `membership_probe.py`.

use super::harness::{commit, group_id};
use super::membership_bed::*;
use crate::groups::{Event, Request, Response};
use coreline_formats::error_code::ErrorCode;
use coreline_formats::protocol::streams_group::{
    CopartitionGroup, Endpoint, HeartbeatRequest, HeartbeatResponse, StatusCode, Subtopology, TaskOffset, Topology,
};
use std::time::{Duration, Instant};

/// A cluster in which all topics of the topology exist.
fn ready(partitions: i32, standbys: i32) -> Bed {
    let mut bed = Bed::new(|config| config.streams.num_standby_replicas = standbys);
    for name in ["in", "re", "log"] {
        bed.topics.set(name, partitions);
    }
    bed
}

fn statuses(response: &HeartbeatResponse) -> Vec<i8> {
    response.status.iter().map(|status| status.status_code).collect()
}

fn sizes(response: &HeartbeatResponse) -> Option<[usize; 2]> {
    assigned(response).map(|owned| owned.map(|tasks| tasks.len()))
}

fn commit_code(bed: &mut Bed, member: &str, epoch: i32, (topic, partition): (&str, i32)) -> i16 {
    match bed.ask(9, Request::OffsetCommit(commit(member, epoch, &[(topic, partition, 7)]))) {
        Response::OffsetCommit(response) => response.topics[0].partitions[0].error_code,
        other => panic!("{other:?}"),
    }
}

#[test]
fn tasks_are_assigned_when_all_topics_exist_and_the_delay_is_over() {
    let mut bed = Bed::new(|config| config.streams.initial_rebalance_delay_ms = 3000);
    let first = bed.beat(join("a", "p"));
    let expected = [StatusCode::AssignmentDelayed as i8, StatusCode::MissingSourceTopics as i8];
    assert_eq!((first.member_epoch, statuses(&first), sizes(&first)), (1, expected.to_vec(), Some([0, 0])));
    bed.topics.set("in", 3);
    assert_eq!(&*bed.beat(heartbeat("a", 1)).status[1].status_detail, "Internal topics are missing: log, re");
    assert_eq!(&*bed.describe().group_state, "NotReady");
    bed.pass(2999);
    assert_eq!(bed.describe().assignment_epoch, 1);
    bed.pass(1);
    assert_eq!(&*bed.describe().group_state, "Reconciling");
    let response = bed.beat(heartbeat("a", 1));
    assert_eq!((statuses(&response), sizes(&response)), (vec![], Some([6, 0])));
    let written = bed.log.len();
    assert_eq!((sizes(&bed.beat(heartbeat("a", response.member_epoch))), bed.log.len()), (None, written));
    // The changelog no longer has a partition for each task.
    bed.topics.set("in", 4);
    let response = bed.beat(heartbeat("a", response.member_epoch));
    assert_eq!(
        (statuses(&response), sizes(&response)),
        (vec![StatusCode::IncorrectlyPartitionedTopics as i8], Some([0, 0]))
    );
}

#[test]
fn a_repartition_topic_matches_the_topic_that_it_is_joined_with() {
    let mut bed = Bed::new(|_| {});
    bed.topics.set("in", 6);
    bed.topics.set("customers", 4);
    let mut topology = topology();
    topology.subtopologies[1].source_topics.push("customers".into());
    let together =
        CopartitionGroup { source_topics: vec![0], repartition_source_topics: vec![0], ..Default::default() };
    topology.subtopologies[1].copartition_groups.push(together);
    let mut wrong = topology.clone();
    wrong.subtopologies[1].copartition_groups[0].source_topics = vec![-1];
    let refused = bed.beat(HeartbeatRequest { topology: Some(wrong), ..join("a", "p") });
    assert_eq!((refused.error_code, bed.log.len()), (ErrorCode::StreamsInvalidTopology.code(), 0));
    let epoch = bed.beat(HeartbeatRequest { topology: Some(topology), ..join("a", "p") }).member_epoch;
    assert_eq!(sizes(&bed.beat(heartbeat("a", epoch))), Some([10, 0]));
    let described = bed.describe().topology.and_then(|topology| topology.subtopologies).expect("a topology").remove(1);
    assert_eq!(
        [&described.repartition_source_topics, &described.state_changelog_topics].map(|t| t[0].partitions),
        [4, 4]
    );
}

#[test]
fn a_task_moves_after_its_owner_has_revoked_it() {
    let mut bed = ready(2, 0);
    let a = bed.beat(join("a", "p"));
    let b = bed.beat(join("b", "q"));
    assert_eq!((sizes(&a), sizes(&b)), (Some([4, 0]), Some([0, 0])));
    let kept = assigned(&bed.beat(heartbeat("a", a.member_epoch))).expect("it must revoke tasks");
    let lost = assigned(&a).expect("tasks")[0].difference(&kept[0]).next().cloned().expect("a task");
    let input = |(id, partition): &Task| (if &**id == "0" { "in" } else { "re" }, *partition);
    assert_eq!(sizes(&bed.beat(heartbeat("b", b.member_epoch))), None);
    assert_eq!(commit_code(&mut bed, "a", a.member_epoch, input(&lost)), 0);

    assert_eq!(bed.beat(reporting(heartbeat("a", a.member_epoch), &kept)).member_epoch, b.member_epoch);
    assert_eq!(sizes(&bed.beat(heartbeat("b", b.member_epoch))), Some([2, 0]));
    // The earlier epoch is valid for the tasks that a member has had since then, also with another coordinator.
    bed.reload(true);
    let stale = ErrorCode::StaleMemberEpoch.code();
    assert_eq!(commit_code(&mut bed, "a", a.member_epoch, input(kept[0].first().expect("a task"))), 0);
    assert_eq!(commit_code(&mut bed, "a", a.member_epoch, input(&lost)), stale);
    assert_eq!(commit_code(&mut bed, "b", a.member_epoch, input(&lost)), stale);
    assert_eq!(commit_code(&mut bed, "b", b.member_epoch, input(&lost)), 0);
}

#[test]
fn a_standby_task_becomes_active_without_being_revoked() {
    let mut bed = ready(1, 1);
    let a = bed.beat(join("a", "p"));
    let b = bed.beat(join("b", "q"));
    let kept = assigned(&bed.beat(heartbeat("a", a.member_epoch))).expect("it must revoke a task");
    bed.beat(reporting(heartbeat("a", a.member_epoch), &kept));
    bed.beat(heartbeat("b", b.member_epoch));
    let members = bed.describe().members;
    let standby = members.iter().position(|member| !member.assignment.standby_tasks.is_empty()).expect("a standby");
    bed.beat(heartbeat(&members[1 - standby].member_id, -1));
    let response = bed.beat(heartbeat(&members[standby].member_id, b.member_epoch));
    assert_eq!((sizes(&response), &*bed.describe().group_state), (Some([2, 0]), "Stable"));
}

#[test]
fn a_new_member_gets_the_tasks_whose_state_it_has() {
    for partition in 0..3 {
        let mut bed = ready(3, 0);
        bed.config.streams.initial_rebalance_delay_ms = 10;
        bed.reload(false);
        let task_offsets = Some(vec![TaskOffset { subtopology_id: "1".into(), partition, offset: 5 }]);
        bed.beat(join("a", "p"));
        bed.beat(join("b", "q"));
        bed.beat(HeartbeatRequest { task_offsets, ..join("c", "r") });
        bed.pass(10);
        assert!(assigned(&bed.beat(heartbeat("c", 1))).expect("tasks")[0].contains(&("1".into(), partition)));
    }
}

#[test]
fn members_that_are_silent_or_do_not_revoke_are_removed() {
    let mut bed = ready(2, 0);
    let (a, b) = (bed.beat(join("a", "p")).member_epoch, bed.beat(join("b", "q")).member_epoch);
    bed.beat(heartbeat("a", a));
    bed.pass(19_999);
    assert_eq!(bed.beat(heartbeat("a", a)).error_code, 0);
    bed.pass(1);
    assert_eq!(bed.beat(heartbeat("a", a)).error_code, ErrorCode::UnknownMemberId.code());
    assert_eq!(sizes(&bed.beat(heartbeat("b", b))), Some([4, 0]));
    bed.pass(44_999);
    assert_eq!(bed.describe().members.len(), 1);
    bed.pass(1);
    assert_eq!(&*bed.describe().group_state, "Empty");
}

#[test]
fn endpoints_are_sent_when_they_have_changed_and_by_a_new_coordinator() {
    let mut bed = ready(2, 0);
    let user_endpoint = Some(Endpoint { host: "h".into(), port: 1 });
    let a = bed.beat(HeartbeatRequest { user_endpoint, ..join("a", "p") });
    let endpoints = |bed: &mut Bed| {
        let request = HeartbeatRequest {
            endpoint_information_epoch: a.endpoint_information_epoch,
            ..heartbeat("a", a.member_epoch)
        };
        let all = bed.beat(request).partitions_by_user_endpoint?;
        Some(all[0].active_partitions.iter().map(|topic| topic.partitions.len()).sum::<usize>())
    };
    assert_eq!(endpoints(&mut bed), None);
    bed.reload(false);
    assert_eq!(endpoints(&mut bed), Some(4));
    bed.beat(join("b", "q"));
    assert_eq!(endpoints(&mut bed), Some(2));
}

#[test]
fn an_endpoint_has_the_partitions_of_a_repeated_input_once() {
    let mut bed = ready(2, 0);
    let mut request =
        HeartbeatRequest { user_endpoint: Some(Endpoint { host: "h".into(), port: 1 }), ..join("a", "p") };
    request.topology.as_mut().expect("a join has one").subtopologies[0].source_topics = vec!["in".into(); 1000];
    let a = bed.beat(request);
    bed.reload(false);
    let all =
        bed.beat(heartbeat("a", a.member_epoch)).partitions_by_user_endpoint.expect("a new coordinator sends them");
    assert_eq!(all[0].active_partitions.iter().map(|topic| topic.partitions.len()).sum::<usize>(), 4);
}

#[test]
fn offsets_outlast_migrations_and_expire_with_the_empty_group() {
    let mut bed = ready(2, 0);
    let offsets =
        |bed: &Bed| bed.coordinator.groups.get(GROUP).map(|slot| (slot.group.type_name(), slot.offsets.iter().count()));
    assert_eq!(commit_code(&mut bed, "", -1, ("in", 0)), 0);
    bed.beat(join("a", "p"));
    bed.reload(true);
    assert_eq!(offsets(&bed), Some(("streams", 1)));
    bed.beat(heartbeat("a", -1));
    bed.ask(9, Request::JoinGroup(super::harness::join("").request()));
    bed.reload(false);
    assert_eq!(offsets(&bed), Some(("classic", 1)));
    bed.beat(join("a", "p"));
    bed.pass(bed.config.offsets_retention_ms);
    assert_eq!(offsets(&bed), Some(("streams", 1)), "retention begins when the session has expired");
    bed.pass(bed.config.offsets_retention_check_interval_ms);
    assert_eq!((offsets(&bed), bed.compacted()), (None, vec![]));
}

#[test]
fn what_is_too_large_is_refused_and_changes_nothing() {
    let mut bed = ready(2, 0);
    (bed.batch_bytes_max, bed.config.streams_max_size) = (4000, 2);
    bed.reload(false);
    let large = |member| HeartbeatRequest { rack_id: Some("r".repeat(4000).into()), ..join(member, "p") };
    assert_eq!((bed.beat(large("a")).error_code, bed.describe().error_code), (-1, ErrorCode::GroupIdNotFound.code()));
    let epoch = bed.beat(join("a", "p")).member_epoch;
    let before = bed.describe();
    assert_eq!((bed.beat(large("a")).error_code, bed.beat(large("b")).error_code, bed.describe()), (-1, -1, before));
    assert_eq!(
        ["b", "c"].map(|member| bed.beat(join(member, "p")).error_code),
        [0, ErrorCode::GroupMaxSizeReached.code()]
    );
    for (partitions, expected) in [(300, "would exceed max.message.bytes"), (50_001, "at most 100000")] {
        for name in ["in", "re", "log"] {
            bed.topics.set(name, partitions);
        }
        assert!(bed.beat(heartbeat("a", epoch)).status[0].status_detail.contains(expected), "{partitions}");
    }
    bed.pass(45_000);
    bed.ask(2, Request::DeleteGroup(group_id(GROUP)));
    assert_eq!(bed.compacted(), []);
}

/// Lets members join a group with 10,000 stateful tasks and 2 standby replicas of each. Returns the number of steps of the
/// assignment, and the longest step or heartbeat.
fn assign_10_000_tasks(members: usize, subtopologies: i32) -> (usize, Duration) {
    let mut bed = ready(10_000 / subtopologies, 2);
    bed.config.streams.initial_rebalance_delay_ms = 10;
    bed.reload(false);
    let each = |id: i32| Subtopology {
        subtopology_id: id.to_string().into(),
        source_topics: vec!["in".into()],
        state_changelog_topics: topology().subtopologies.remove(1).state_changelog_topics,
        ..Subtopology::default()
    };
    let topology = Some(Topology { epoch: 0, subtopologies: (0..subtopologies).map(each).collect() });
    for member in 0..members {
        let request = join(&member.to_string(), &(member / 4).to_string());
        bed.beat(HeartbeatRequest { topology: topology.clone(), ..request });
    }
    bed.pass(9);
    let (mut steps, mut longest) = (0, Duration::ZERO);
    let mut timed = |work: &mut dyn FnMut()| {
        let began = Instant::now();
        work();
        longest = longest.max(began.elapsed());
    };
    while bed.coordinator.groups[GROUP].group.state_name() == "Assigning" {
        bed.now.move_to(bed.now.monotonic_ms + 1);
        timed(&mut || drop(bed.step(Event::Tick)));
        steps += 1;
    }
    for member in 0..members {
        timed(&mut || drop(bed.beat(heartbeat(&member.to_string(), 1))));
    }
    let group = bed.describe();
    let active: usize = group.members.iter().map(|member| tasks(&member.assignment.active_tasks).len()).sum();
    assert_eq!((&*group.group_state, active), ("Stable", 10_000));
    (steps, longest)
}

/// The times mean something only in a release build:
/// `cargo test --release -p coreline-coordinators --lib a_large_group -- --nocapture`.
#[test]
fn a_large_group_is_assigned_in_many_steps() {
    for (members, subtopologies) in [(1, 1), (12, 10), (100, 100), (400, 10)] {
        let (steps, longest) = assign_10_000_tasks(members, subtopologies);
        println!("{members} members, {subtopologies} subtopologies: {steps} steps, the longest {longest:?}");
        assert!((30..200).contains(&steps), "{steps} steps");
    }
}
