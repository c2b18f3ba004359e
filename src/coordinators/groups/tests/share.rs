//! The membership of share groups. The errors are also compared with Kafka's, by `membership_probe.py`.

use super::harness::{group_id, text};
use super::membership_bed::{Bed, GROUP};
use crate::groups::share::ShareGroupStatus;
use crate::groups::{Event, Request, Response};
use crate::share_state::progress::ProgressRequest;
use crate::share_state::snapshot::Snapshot;
use coreline_formats::error_code::ErrorCode;
use coreline_formats::ids::{PartitionId, PartitionIndex, TopicId};
use kafka_protocol::messages::{ShareGroupHeartbeatRequest, TopicName};

/// Returns the error code, the member's epoch, and the number of assigned partitions if the response has an assignment.
fn beat(bed: &mut Bed, member: &str, epoch: i32, topics: &[&str]) -> (i16, i32, Option<usize>) {
    let request = ShareGroupHeartbeatRequest::default()
        .with_group_id(group_id(GROUP))
        .with_member_id(text(member))
        .with_member_epoch(epoch)
        .with_subscribed_topic_names((!topics.is_empty()).then(|| topics.iter().map(|t| TopicName(text(t))).collect()));
    let Response::ShareGroupHeartbeat(response) = bed.ask(1, Request::ShareGroupHeartbeat(request)) else { panic!() };
    let partitions = response.assignment.map(|all| all.topic_partitions.iter().map(|t| t.partitions.len()).sum());
    (response.error_code, response.member_epoch, partitions)
}

fn find(bed: &mut Bed, create: bool) -> Result<ShareGroupStatus, ErrorCode> {
    let Response::FindShareGroup(found) = bed.ask(0, Request::FindShareGroup { group: GROUP.into(), create }) else {
        panic!()
    };
    found.map_err(|error| error.code)
}

/// Returns the topics of the share-partitions in the response.
fn progress(bed: &mut Bed, request: ProgressRequest) -> Vec<TopicId> {
    let Response::ShareProgress(found) = bed.ask(0, Request::ShareProgress { group: GROUP.into(), request }) else {
        panic!()
    };
    found.expect("it is accepted").into_iter().map(|(partition, _)| partition.topic).collect()
}

#[test]
fn a_member_gets_its_partitions_at_once_and_again_after_a_lost_response() {
    let mut bed = Bed::new(|config| config.share_max_size = 3);
    bed.topics.set("t", 2);
    assert_eq!(beat(&mut bed, "a", 0, &["t"]), (0, 2, Some(2)));
    assert_eq!(beat(&mut bed, "a", 2, &[]), (0, 2, None));
    assert_eq!(beat(&mut bed, "b", 0, &["t"]), (0, 3, Some(1)));
    assert_eq!(beat(&mut bed, "a", 2, &[]), (0, 3, Some(1)));
    bed.reload(true);
    assert_eq!(beat(&mut bed, "a", 2, &[]), (0, 3, Some(1)));
    assert_eq!(beat(&mut bed, "a", 1, &[]).0, ErrorCode::FencedMemberEpoch.code());
    assert_eq!(beat(&mut bed, "c", 0, &["later"]), (0, 4, Some(0)));
    assert_eq!(beat(&mut bed, "d", 0, &["t"]).0, ErrorCode::GroupMaxSizeReached.code());
    bed.topics.set("later", 5);
    assert_eq!(beat(&mut bed, "c", 4, &[]), (0, 5, Some(5)));
}

#[test]
fn sessions_expire_but_the_group_does_not() {
    let mut bed = Bed::new(|_| {});
    bed.topics.set("t", 2);
    beat(&mut bed, "a", 0, &["t"]);
    bed.pass(1);
    beat(&mut bed, "b", 0, &["t"]);
    bed.pass(44_999);
    assert_eq!(beat(&mut bed, "a", 2, &[]).0, ErrorCode::UnknownMemberId.code());
    assert_eq!(beat(&mut bed, "b", 3, &[]), (0, 4, Some(2)));
    bed.reload(false);
    bed.pass(2 * bed.config.offsets_retention_ms);
    assert_eq!(find(&mut bed, false).map(|status| (status.members, status.topics.len())), Ok((0, 1)));
}

#[test]
fn a_subscription_that_the_log_would_refuse_changes_nothing() {
    let mut bed = Bed::new(|_| {});
    bed.batch_bytes_max = 1000;
    let long = "t".repeat(900);
    assert_eq!((beat(&mut bed, "a", 0, &[&long]).0, find(&mut bed, false)), (-1, Err(ErrorCode::GroupIdNotFound)));
    assert_eq!(beat(&mut bed, "a", 0, &["t"]).1, 2);
    assert_eq!(beat(&mut bed, "a", 2, &[&long]).0, -1);
    assert_eq!(beat(&mut bed, "a", 2, &[]), (0, 2, None));
}

#[test]
fn the_state_of_share_partitions_is_deleted_with_its_topic_or_its_group() {
    let mut bed = Bed::new(|_| {});
    let ids = ["t", "u", "v"].map(|name| bed.topics.set(name, 1));
    assert!(find(&mut bed, true).is_ok());
    bed.ask(0, Request::ChangeShareTopics { group: GROUP.into(), add: ids.to_vec(), remove: Vec::new() });
    let starts = ids.map(|topic| (PartitionId { topic, index: PartitionIndex(0) }, 5)).to_vec();
    progress(&mut bed, ProgressRequest::Reset { starts, are_copies: false });
    bed.topics.remove("t");
    bed.step(Event::TopicsDeleted(vec![("t".into(), ids[0])].into()));
    bed.ask(0, Request::ChangeShareTopics { group: GROUP.into(), add: Vec::new(), remove: vec![ids[1]] });
    bed.reload(true);
    assert_eq!(progress(&mut bed, ProgressRequest::List), [ids[2]]);
    assert_eq!(find(&mut bed, false).map(|status| status.topics.iter().map(|t| t.id).collect()), Ok(vec![ids[2]]));
    bed.ask(2, Request::DeleteGroup(group_id(GROUP)));
    assert_eq!(bed.compacted(), []);
    bed.reload(false);
    assert_eq!(find(&mut bed, false), Err(ErrorCode::GroupIdNotFound));
}

/// Claims a share-partition, and returns its start offset if it has one.
fn claim(bed: &mut Bed, topic: TopicId, index: i32) -> Option<i64> {
    let request =
        ProgressRequest::Claim { partition: PartitionId { topic, index: PartitionIndex(index) }, leader_epoch: 0 };
    let Response::ShareProgress(found) = bed.ask(0, Request::ShareProgress { group: GROUP.into(), request }) else {
        panic!()
    };
    Snapshot::decode(&found.expect("it is accepted")[0].1.snapshot).ok().map(|snapshot| snapshot.start())
}

#[test]
fn a_partition_that_is_added_to_a_topic_of_the_group_begins_at_offset_0() {
    let mut bed = Bed::new(|_| {});
    let (t, other) = (bed.topics.set("t", 1), bed.topics.set("other", 1));
    assert_eq!(beat(&mut bed, "a", 0, &["t"]), (0, 2, Some(1)));
    bed.topics.set("t", 2);
    assert_eq!(beat(&mut bed, "a", 2, &[]), (0, 3, Some(2)));
    bed.reload(true);
    assert_eq!([0, 1].map(|index| claim(&mut bed, t, index)), [None, Some(0)]);
    bed.topics.set("t", 3);
    assert_eq!(claim(&mut bed, t, 2), Some(0), "before the next heartbeat");
    beat(&mut bed, "a", -1, &[]);
    bed.topics.set("t", 5);
    bed.topics.set("other", 2);
    // An operator sets the offset of one added partition while the group is empty.
    bed.ask(0, Request::ChangeShareTopics { group: GROUP.into(), add: vec![t], remove: Vec::new() });
    let starts = vec![(PartitionId { topic: t, index: PartitionIndex(3) }, 7)];
    progress(&mut bed, ProgressRequest::Reset { starts, are_copies: false });
    beat(&mut bed, "b", 0, &["t", "other"]);
    assert_eq!([3, 4].map(|index| claim(&mut bed, t, index)), [Some(7), Some(0)]);
    assert_eq!(claim(&mut bed, other, 1), None, "the topic is new to the group");
}
