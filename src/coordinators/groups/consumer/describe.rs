//! ConsumerGroupDescribe.

use super::super::assignor::Assignment;
use super::super::config::GroupsConfig;
use super::super::coordinator::Topics;
use super::member::Member;
use super::state::ConsumerGroup;
use coreline_formats::cold::Gather;
use coreline_formats::ids::TopicId;
use coreline_formats::protocol::codec::text;
use kafka_protocol::messages as codec;
use kafka_protocol::messages::consumer_group_describe_response as response;
use kafka_protocol::protocol::StrBytes;
use std::collections::{BTreeMap, BTreeSet};

/// The names of the assigned topics that exist.
type Names = BTreeMap<TopicId, StrBytes>;

impl ConsumerGroup {
    /// Kafka's name of the group's state. Kafka has another one, `Dead`, for groups that do not exist.
    pub(crate) fn state_name(&self) -> &'static str {
        if self.members.is_empty() {
            "Empty"
        } else if self.epoch > self.assignment_epoch {
            "Assigning"
        } else if self.members.values().all(|m| m.is_reconciled_to(self.assignment_epoch)) {
            "Stable"
        } else {
            "Reconciling"
        }
    }

    /// Describes the group.
    pub fn describe(&self, config: &GroupsConfig, topics: &dyn Topics) -> response::DescribedGroup {
        // Each topic is read once: that takes as long as it has partitions, and many members may have one of them.
        let assignments = self.members.values().flat_map(|member| [&member.current.assigned, &member.target]);
        let ids: BTreeSet<TopicId> = assignments.flat_map(|assignment| assignment.topics().map(|(id, _)| id)).gather();
        let names: Names = ids.into_iter().filter_map(|id| Some((id, text(&topics.by_id(id)?.name)))).gather();
        let members = self.members.iter().map(|(id, member)| describe_member(id, member, &names));
        response::DescribedGroup::default()
            .with_group_id(codec::GroupId(text(&self.id)))
            .with_group_state(StrBytes::from_static_str(self.state_name()))
            .with_group_epoch(self.epoch)
            .with_assignment_epoch(self.assignment_epoch)
            .with_assignor_name(StrBytes::from_static_str(self.assignor(config).name()))
            .with_members(members.collect())
    }
}

fn describe_member(id: &str, member: &Member, names: &Names) -> response::Member {
    let info = &member.info;
    response::Member::default()
        .with_member_id(text(id))
        .with_instance_id(info.instance.as_deref().map(text))
        .with_rack_id(info.rack.as_deref().map(text))
        .with_member_epoch(member.current.epoch)
        .with_client_id(text(&info.client_id))
        .with_client_host(text(&info.client_host))
        .with_subscribed_topic_names(info.topics.iter().map(|name| codec::TopicName(text(name))).collect())
        // As in Kafka, a member without expression has an empty one.
        .with_subscribed_topic_regex(Some(text(info.regex.as_deref().unwrap_or_default())))
        .with_assignment(describe_assignment(&member.current.assigned, names))
        .with_target_assignment(describe_assignment(&member.target, names))
        .with_member_type(i8::from(!member.is_classic()))
}

/// Deleted topics have no name and are left out.
fn describe_assignment(assignment: &Assignment, names: &Names) -> response::Assignment {
    let parts = assignment.topics().filter_map(|(id, partitions)| {
        let name = codec::TopicName(names.get(&id)?.clone());
        let described = response::TopicPartitions::default().with_topic_id(id.0).with_topic_name(name);
        Some(described.with_partitions(partitions.to_vec()))
    });
    response::Assignment::default().with_topic_partitions(parts.collect())
}
