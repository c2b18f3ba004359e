//! Describes Streams groups and share groups in the terms of consumer groups: members with partitions.

use super::{Description, Groups, Member, group_id, the_group};
use crate::topic_changes::check;
use crate::{Admin, check_code};
use coreline_formats::Error;
use coreline_formats::error_code::ErrorCode;
use kafka_protocol::messages::streams_group_describe_response::{DescribedGroup, TaskIds};
use kafka_protocol::messages::{
    ShareGroupDescribeRequest, ShareGroupDescribeResponse, StreamsGroupDescribeRequest, StreamsGroupDescribeResponse,
};
use std::collections::{BTreeMap, BTreeSet};

/// Returns the partitions that tasks read: those with their numbers in each input topic of their subtopologies.
fn input_partitions(group: &DescribedGroup, tasks: &[TaskIds]) -> BTreeMap<String, Vec<i32>> {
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

impl Groups {
    /// Describes a Streams group with its topology and its tasks.
    pub fn describe_tasks(&mut self, group: &str) -> Result<DescribedGroup, Error> {
        let request = StreamsGroupDescribeRequest::default().with_group_ids(vec![group_id(group)]);
        let code =
            |response: &StreamsGroupDescribeResponse| response.groups.first().map_or(0, |group| group.error_code);
        let response = self.cluster.call_coordinator(group, |client| client.call(&request), code)?;
        let found = the_group(response.groups, "StreamsGroupDescribe")?;
        check_code(found.error_code, found.error_message.as_ref())?;
        Ok(found)
    }

    /// Describes a Streams group. A member has the input partitions of its active tasks.
    pub(super) fn describe_streams(&mut self, group: &str) -> Result<Description, Error> {
        let found = self.describe_tasks(group)?;
        let subtopologies = found.topology.iter().flat_map(|topology| topology.subtopologies.iter().flatten());
        // While one of these topics is missing, no member has a task.
        let subscription: BTreeSet<_> = subtopologies
            .flat_map(|each| {
                let internal = each.repartition_source_topics.iter().chain(&each.state_changelog_topics);
                each.source_topics.iter().chain(internal.map(|topic| &topic.name)).map(|name| name.as_str().into())
            })
            .collect();
        let members = found.members.iter().map(|member| Member {
            id: member.member_id.to_string(),
            instance: member.instance_id.as_deref().map(str::to_owned),
            client_id: member.client_id.to_string(),
            host: member.client_host.to_string(),
            epoch: Some(member.member_epoch),
            subscription: subscription.clone(),
            assignment: input_partitions(&found, &member.assignment.active_tasks),
            target: Some(input_partitions(&found, &member.target_assignment.active_tasks)),
        });
        Ok(Description {
            group: group.to_owned(),
            kind: "Streams".to_owned(),
            state: found.group_state.to_string(),
            assignor: found.assignor_name.as_deref().unwrap_or_default().to_owned(),
            epochs: Some((found.group_epoch, found.assignment_epoch)),
            members: members.collect(),
            coordinator: Default::default(),
        })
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

    /// Describes a share group. Several members may have the same partition.
    pub(super) fn describe_share_members(&mut self, group: &str) -> Result<Description, Error> {
        let request = ShareGroupDescribeRequest::default().with_group_ids(vec![group_id(group)]);
        let code = |response: &ShareGroupDescribeResponse| response.groups.first().map_or(0, |group| group.error_code);
        let response = self.cluster.call_coordinator(group, |client| client.call(&request), code)?;
        let found = the_group(response.groups, "ShareGroupDescribe")?;
        check_code(found.error_code, found.error_message.as_ref())?;
        let members = found.members.into_iter().map(|member| {
            let topics = member.assignment.topic_partitions.into_iter();
            Member {
                id: member.member_id.to_string(),
                client_id: member.client_id.to_string(),
                host: member.client_host.to_string(),
                epoch: Some(member.member_epoch),
                subscription: member.subscribed_topic_names.iter().map(|name| name.0.as_str().into()).collect(),
                assignment: topics.map(|topic| (topic.topic_name.to_string(), topic.partitions)).collect(),
                ..Member::default()
            }
        });
        Ok(Description {
            group: group.to_owned(),
            kind: "Share".to_owned(),
            state: found.group_state.to_string(),
            assignor: found.assignor_name.to_string(),
            epochs: Some((found.group_epoch, found.assignment_epoch)),
            members: members.collect(),
            coordinator: Default::default(),
        })
    }
}
