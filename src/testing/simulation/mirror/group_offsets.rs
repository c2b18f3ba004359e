//! The offsets of groups between two clusters.

use super::{SECOND, alter, described, notes, try_alter, with_two};
use crate::client::Connection;
use crate::groups::text;
use crate::mirror_reversal::{commit, coordinator, has_offset};
use crate::producer::REQUEST_TIMEOUT;
use crate::small_cluster::{Cluster, TOPIC, lost};
use crate::world::World;
use coreline_formats::protocol::mirror::Action;
use kafka_protocol::messages::alter_share_group_offsets_request::{
    AlterShareGroupOffsetsRequestPartition, AlterShareGroupOffsetsRequestTopic,
};
use kafka_protocol::messages::describe_share_group_offsets_request::DescribeShareGroupOffsetsRequestGroup;
use kafka_protocol::messages::{self as m, GroupId, TopicName};

async fn delete_group(cluster: &mut Cluster, group: &str) {
    let request = m::DeleteGroupsRequest::default().with_groups_names(vec![GroupId(text(group))]);
    let attempt = async |world: &World| {
        let response = coordinator(world, group).await?.call(2, &request, REQUEST_TIMEOUT).await.map_err(lost)?;
        if response.results[0].error_code == 0 { Ok(()) } else { Err(format!("{response:?}")) }
    };
    cluster.until("delete the group", attempt).await;
}

#[test]
fn a_group_follows_its_recorded_owner_across_restarts() {
    with_two(1, &[], async |source, target| {
        for group in ["deleted", "reset", "moved"] {
            commit(source, group, 2).await;
            has_offset(target, group, 2).await;
        }
        // No broker of the mirror sees these changes happen.
        alter(target, Action::Pause, 0).await;
        target.hosts.restart_all(Some(true)).await;
        delete_group(source, "deleted").await;
        commit(source, "reset", 1).await;
        commit(source, "moved", 3).await;
        commit(target, "moved", 0).await;
        alter(target, Action::Resume, 0).await;
        has_offset(target, "deleted", -1).await;
        has_offset(target, "reset", 1).await;
        described(target, "the group is named", |row| row.problems.concat().contains("delete it here: moved")).await;
        has_offset(target, "moved", 0).await;
        delete_group(target, "moved").await;
        has_offset(target, "moved", 3).await;

        // The source deletes the offsets with their topic. Here, both stay.
        let request =
            m::DeleteTopicsRequest::default().with_topic_names(vec![TopicName(text(TOPIC))]).with_timeout_ms(5000);
        let connection = Connection::open(&source.world, "operator").await.expect("it runs");
        assert_eq!(connection.call(4, &request, 10 * SECOND).await.expect("it responds").responses[0].error_code, 0);
        notes(target, "stopped", "deleted at the source").await;
        has_offset(target, "reset", 1).await;
    });
}

#[test]
fn a_whole_mirror_is_not_promoted_with_the_offsets_of_a_trial() {
    with_two(1, &[], async |source, target| {
        commit(source, "tried", 1).await;
        has_offset(target, "tried", 1).await;
        commit(target, "tried", 3).await;
        let refusal = try_alter(&target.world, Action::Promote, &Default::default()).await;
        assert!(refusal.as_ref().is_err_and(|why| why.contains("tried. Delete them here")), "{refusal:?}");
        delete_group(target, "tried").await;
        alter(target, Action::Promote, 0).await;
        has_offset(target, "tried", 1).await;
    });
}

async fn set_start(cluster: &mut Cluster, start: i64) {
    let partition = AlterShareGroupOffsetsRequestPartition::default().with_start_offset(start);
    let topic = AlterShareGroupOffsetsRequestTopic::default().with_topic_name(TopicName(text(TOPIC)));
    let request = m::AlterShareGroupOffsetsRequest::default().with_group_id(GroupId(text("workers")));
    let request = request.with_topics(vec![topic.with_partitions(vec![partition])]);
    let attempt = async |world: &World| {
        let response = coordinator(world, "workers").await?.call(0, &request, REQUEST_TIMEOUT).await.map_err(lost)?;
        if response.error_code == 0 { Ok(()) } else { Err(format!("{response:?}")) }
    };
    cluster.until("set the start offset", attempt).await;
}

/// `None` if the group has no topic.
async fn has_start(cluster: &mut Cluster, start: Option<i64>) {
    let group = DescribeShareGroupOffsetsRequestGroup::default().with_group_id(GroupId(text("workers")));
    let request = m::DescribeShareGroupOffsetsRequest::default().with_groups(vec![group.with_topics(None)]);
    let attempt = async |world: &World| {
        let response = coordinator(world, "workers").await?.call(0, &request, REQUEST_TIMEOUT).await.map_err(lost)?;
        let found = response.groups[0].topics.first().map(|topic| topic.partitions[0].start_offset);
        if (response.groups[0].error_code, found) == (0, start) { Ok(()) } else { Err(format!("{response:?}")) }
    };
    cluster.until(&format!("the share group starts at {start:?}"), attempt).await;
}

#[test]
fn a_share_group_comes_along() {
    with_two(1, &[], async |source, target| {
        set_start(source, 2).await;
        has_start(target, Some(2)).await;
        delete_group(source, "workers").await;
        has_start(target, None).await;
        set_start(source, 1).await;
        let said = alter(target, Action::Promote, 0).await.concat();
        assert!(said.contains("may repeat records beyond them: workers"), "{said}");
        has_start(target, Some(1)).await;
    });
}

#[test]
fn a_share_group_is_deleted_with_its_source_across_restarts() {
    with_two(1, &[], async |source, target| {
        set_start(source, 2).await;
        has_start(target, Some(2)).await;
        alter(target, Action::Pause, 0).await;
        target.hosts.restart_all(Some(true)).await;
        delete_group(source, "workers").await;
        alter(target, Action::Resume, 0).await;
        has_start(target, None).await;
        // Its id is free for a group of another type.
        commit(source, "workers", 1).await;
        has_offset(target, "workers", 1).await;
    });
}
