//! Describes groups of all types in the terms of consumer groups: members with partitions.

use super::{Description, Groups, Member, group_id, the_group};
use crate::topic_changes::check;
use crate::{Admin, check_code};
use coreline_connection::{Client, ClientResult, classic_assignment};
use coreline_formats::Error;
use coreline_formats::cold::Gather;
use coreline_formats::error_code::ErrorCode;
use coreline_formats::protocol::consumer_protocol::subscription_topics;
use kafka_protocol::messages::{
    ConsumerGroupDescribeRequest, DescribeGroupsRequest, GroupId, ShareGroupDescribeRequest,
    StreamsGroupDescribeRequest, consumer_group_describe_response as consumer, describe_groups_response as classic,
    share_group_describe_response as share, streams_group_describe_response as streams,
};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

/// The description of each group, or the coordinator's refusal.
type Descriptions = Vec<Result<Description, Error>>;

impl Groups {
    /// Describes a group of any type.
    pub fn describe(&mut self, group: &str) -> Result<Description, Error> {
        let kind = self.find(group)?.map(|found| found.kind);
        self.describe_as(kind.as_deref().unwrap_or_default(), group)
    }

    /// Describes a group whose type is known from a list.
    pub fn describe_as(&mut self, kind: &str, group: &str) -> Result<Description, Error> {
        let call = |client: &mut Client| describe_groups(client, kind, vec![group_id(group)]);
        let code = |found: &Descriptions| found.first().and_then(|first| first.as_ref().err()?.code()).unwrap_or(0);
        let api = match kind {
            "Consumer" | "Streams" | "Share" => format!("{kind}GroupDescribe"),
            _ => "DescribeGroups".to_owned(),
        };
        let described = the_group(self.cluster.call_coordinator(group, call, code)?, &api)??;
        Ok(Description { group: group.to_owned(), coordinator: self.cluster.coordinator(group)?, ..described })
    }

    /// Describes a Streams group with its topology and its tasks.
    pub fn describe_tasks(&mut self, group: &str) -> Result<streams::DescribedGroup, Error> {
        let call = |client: &mut Client| streams_groups(client, vec![group_id(group)]);
        let code = |found: &Vec<streams::DescribedGroup>| found.first().map_or(0, |first| first.error_code);
        let found = the_group(self.cluster.call_coordinator(group, call, code)?, "StreamsGroupDescribe")?;
        check_code(found.error_code, found.error_message.as_ref()).map(|()| found)
    }

    /// Deletes internal topics of a Streams group. Those that do not exist are skipped.
    pub fn delete_internal_topics(&mut self, group: &str, topics: &BTreeSet<String>) -> Result<(), Error> {
        if topics.is_empty() {
            return Ok(());
        }
        let (address, _) = self.cluster.coordinator(group)?;
        let results = Admin::new(self.cluster.connections.client_at(&address)?)
            .delete_topics(&topics.iter().cloned().collect::<Vec<_>>())?;
        let mut existing = results.iter().filter(|topic| topic.error_code != ErrorCode::UnknownTopicOrPartition.code());
        existing.try_for_each(|topic| {
            check(topic.name.as_ref().map_or("", |name| name.as_str()), topic.error_code, topic.error_message.as_ref())
        })
    }
}

/// Asks a coordinator for groups of one type.
pub(super) fn describe_groups(client: &mut Client, kind: &str, groups: Vec<GroupId>) -> ClientResult<Descriptions> {
    Ok(match kind {
        "Consumer" => {
            let request = ConsumerGroupDescribeRequest::default().with_group_ids(groups);
            client.call(&request)?.groups.iter().map(of_consumer_group).collect()
        }
        "Share" => {
            let request = ShareGroupDescribeRequest::default().with_group_ids(groups);
            client.call(&request)?.groups.into_iter().map(of_share_group).collect()
        }
        "Streams" => streams_groups(client, groups)?.iter().map(of_streams_group).collect(),
        _ => {
            let request = DescribeGroupsRequest::default().with_groups(groups);
            client.call(&request)?.groups.iter().map(of_classic_group).collect()
        }
    })
}

fn streams_groups(client: &mut Client, groups: Vec<GroupId>) -> ClientResult<Vec<streams::DescribedGroup>> {
    Ok(client.call(&StreamsGroupDescribeRequest::default().with_group_ids(groups))?.groups)
}

fn of_classic_group(found: &classic::DescribedGroup) -> Result<Description, Error> {
    check_code(found.error_code, found.error_message.as_ref())?;
    let subscription = |metadata: &[u8]| {
        let mut topics = BTreeSet::new();
        subscription_topics(metadata, &mut topics).map(|()| topics).unwrap_or_default()
    };
    let member = |m: &classic::DescribedGroupMember| Member {
        id: m.member_id.to_string(),
        instance: m.group_instance_id.as_ref().map(ToString::to_string),
        client_id: m.client_id.to_string(),
        host: m.client_host.to_string(),
        epoch: None,
        subscription: subscription(&m.member_metadata),
        assignment: classic_assignment(&m.member_assignment),
        target: None,
    };
    Ok(Description {
        group: found.group_id.to_string(),
        kind: "Classic".to_owned(),
        state: found.group_state.to_string(),
        assignor: found.protocol_data.to_string(),
        epochs: None,
        members: found.members.iter().map(member).collect(),
        coordinator: Default::default(),
    })
}

fn of_consumer_group(found: &consumer::DescribedGroup) -> Result<Description, Error> {
    check_code(found.error_code, found.error_message.as_ref())?;
    let assignment = |a: &consumer::Assignment| {
        a.topic_partitions.iter().map(|t| (t.topic_name.0.to_string(), t.partitions.clone())).gather()
    };
    let member = |m: &consumer::Member| Member {
        id: m.member_id.to_string(),
        instance: m.instance_id.as_ref().map(ToString::to_string),
        client_id: m.client_id.to_string(),
        host: m.client_host.to_string(),
        epoch: Some(m.member_epoch),
        subscription: m.subscribed_topic_names.iter().map(|name| Arc::<str>::from(name.0.as_str())).gather(),
        assignment: assignment(&m.assignment),
        target: Some(assignment(&m.target_assignment)),
    };
    Ok(Description {
        group: found.group_id.to_string(),
        kind: "Consumer".to_owned(),
        state: found.group_state.to_string(),
        assignor: found.assignor_name.to_string(),
        epochs: Some((found.group_epoch, found.assignment_epoch)),
        members: found.members.iter().map(member).collect(),
        coordinator: Default::default(),
    })
}

/// Several members may have the same partition.
fn of_share_group(found: share::DescribedGroup) -> Result<Description, Error> {
    check_code(found.error_code, found.error_message.as_ref())?;
    let members = found.members.into_iter().map(|member| {
        let topics = member.assignment.topic_partitions.into_iter();
        Member {
            id: member.member_id.to_string(),
            client_id: member.client_id.to_string(),
            host: member.client_host.to_string(),
            epoch: Some(member.member_epoch),
            subscription: member.subscribed_topic_names.iter().map(|name| Arc::<str>::from(name.0.as_str())).gather(),
            assignment: topics.map(|topic| (topic.topic_name.to_string(), topic.partitions)).gather(),
            ..Member::default()
        }
    });
    Ok(Description {
        group: found.group_id.to_string(),
        kind: "Share".to_owned(),
        state: found.group_state.to_string(),
        assignor: found.assignor_name.to_string(),
        epochs: Some((found.group_epoch, found.assignment_epoch)),
        members: members.collect(),
        coordinator: Default::default(),
    })
}

/// A member has the input partitions of its active tasks.
fn of_streams_group(found: &streams::DescribedGroup) -> Result<Description, Error> {
    check_code(found.error_code, found.error_message.as_ref())?;
    let subtopologies = found.topology.iter().flat_map(|topology| topology.subtopologies.iter().flatten());
    // While one of these topics is missing, no member has a task.
    let subscription: BTreeSet<Arc<str>> = subtopologies
        .flat_map(|each| {
            let internal = each.repartition_source_topics.iter().chain(&each.state_changelog_topics);
            each.source_topics
                .iter()
                .chain(internal.map(|topic| &topic.name))
                .map(|name| Arc::<str>::from(name.as_str()))
        })
        .gather();
    let members = found.members.iter().map(|member| Member {
        id: member.member_id.to_string(),
        instance: member.instance_id.as_deref().map(str::to_owned),
        client_id: member.client_id.to_string(),
        host: member.client_host.to_string(),
        epoch: Some(member.member_epoch),
        subscription: subscription.clone(),
        assignment: input_partitions(found, &member.assignment.active_tasks),
        target: Some(input_partitions(found, &member.target_assignment.active_tasks)),
    });
    Ok(Description {
        group: found.group_id.to_string(),
        kind: "Streams".to_owned(),
        state: found.group_state.to_string(),
        assignor: found.assignor_name.as_deref().unwrap_or_default().to_owned(),
        epochs: Some((found.group_epoch, found.assignment_epoch)),
        members: members.collect(),
        coordinator: Default::default(),
    })
}

/// Returns the partitions that tasks read: those with their numbers in each input topic of their subtopologies.
fn input_partitions(group: &streams::DescribedGroup, tasks: &[streams::TaskIds]) -> BTreeMap<String, Vec<i32>> {
    let mut partitions = BTreeMap::new();
    for ids in tasks {
        let all = group.topology.iter().flat_map(|topology| topology.subtopologies.iter().flatten());
        for each in all.filter(|each| each.subtopology_id == ids.subtopology_id) {
            let inputs =
                each.source_topics.iter().chain(each.repartition_source_topics.iter().map(|topic| &topic.name));
            partitions.extend(inputs.map(|topic| (topic.to_string(), ids.partitions.clone())));
        }
    }
    partitions
}
