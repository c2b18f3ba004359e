//! StreamsGroupDescribe, and the endpoints for interactive queries.
//!
//! Both list all tasks of a group, which takes milliseconds for a large one. So the coordinator only returns references to
//! the assignments, and the handler builds the lists piece by piece, yielding in between.

use super::super::coordinator::Context;
use super::assignor;
use super::reconciliation::Current;
use super::records::MemberMetadataValue;
use super::state::{GroupTopology, Member, StreamsGroup};
use super::tasks::{Roles, Tasks};
use super::topology::Configured;
use coreline_formats::cold::Gather;
use coreline_formats::protocol::streams_group::{
    DescribedGroup, DescribedMember, DescribedSubtopology, DescribedTopology, Endpoint, EndpointToPartitions,
    TaskOffset, TopicInfo, TopicPartition,
};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

impl StreamsGroup {
    /// Kafka's name of the group's state.
    pub(crate) fn state_name(&self) -> &'static str {
        let topology_epoch = self.topology.as_ref().map(|topology| topology.value.epoch);
        if self.members.is_empty() {
            "Empty"
        } else if topology_epoch != Some(self.metadata.validated_topology_epoch) {
            "NotReady"
        } else if self.metadata.epoch > self.assignment_epoch {
            "Assigning"
        } else if self.members.values().all(|member| member.current.is_reconciled_to(self.assignment_epoch)) {
            "Stable"
        } else {
            "Reconciling"
        }
    }

    pub(super) fn describe(&self, cx: &Context<'_>) -> Description {
        let view = |(id, member): (&Arc<str>, &Member)| MemberView {
            id: id.clone(),
            info: member.info.clone(),
            current: member.current.clone(),
            target: member.target.clone(),
            task_offsets: member.task_offsets.clone(),
            task_end_offsets: member.task_end_offsets.clone(),
        };
        let group = DescribedGroup {
            group_id: self.id.clone(),
            group_state: self.state_name().into(),
            group_epoch: self.metadata.epoch,
            assignment_epoch: self.assignment_epoch,
            topology: self.topology.as_ref().map(|topology| self.describe_topology(cx, topology)),
            assignor_name: Some(assignor::NAME.into()),
            ..DescribedGroup::default()
        };
        Description { group, members: self.members.iter().map(view).collect() }
    }

    fn describe_topology(&self, cx: &Context<'_>, topology: &GroupTopology) -> DescribedTopology {
        fn sorted<T: Ord>(mut all: Vec<T>) -> Vec<T> {
            all.sort_unstable();
            all
        }
        let configured = self.configured(cx, &topology.value).unwrap_or_default();
        let sized = |topic: &TopicInfo| TopicInfo {
            partitions: configured.partitions.get(&topic.name).copied().unwrap_or(topic.partitions),
            ..topic.clone()
        };
        let subtopologies = topology.value.subtopologies.iter().map(|each| DescribedSubtopology {
            subtopology_id: each.subtopology_id.clone(),
            source_topics: sorted(each.source_topics.clone()),
            repartition_sink_topics: sorted(each.repartition_sink_topics.clone()),
            state_changelog_topics: sorted(each.state_changelog_topics.iter().map(sized).collect()),
            repartition_source_topics: sorted(each.repartition_source_topics.iter().map(sized).collect()),
        });
        DescribedTopology { epoch: topology.value.epoch, subtopologies: Some(subtopologies.collect()) }
    }

    pub(super) fn endpoints(&self, topology: &Arc<GroupTopology>, configured: &Arc<Configured>) -> Endpoints {
        let mut members: BTreeMap<&Endpoint, Vec<Arc<Current>>> = BTreeMap::new();
        for member in self.members.values() {
            let Some(endpoint) = &member.info.user_endpoint else { continue };
            members.entry(endpoint).or_default().push(member.current.clone());
        }
        let members = members.into_iter().map(|(endpoint, all)| (endpoint.clone(), all)).collect();
        Endpoints { topology: topology.clone(), configured: configured.clone(), members }
    }
}

/// A group at one moment.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Description {
    /// The group without its members.
    pub group: DescribedGroup,
    members: Vec<MemberView>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
struct MemberView {
    id: Arc<str>,
    info: MemberMetadataValue,
    current: Arc<Current>,
    target: Arc<Roles>,
    task_offsets: Arc<[TaskOffset]>,
    task_end_offsets: Arc<[TaskOffset]>,
}

impl From<DescribedGroup> for Description {
    fn from(group: DescribedGroup) -> Self {
        Self { group, members: Vec::new() }
    }
}

impl Description {
    /// Describes the members one by one.
    pub fn members(&self) -> impl ExactSizeIterator<Item = DescribedMember> {
        self.members.iter().map(|member| {
            let info = member.info.clone();
            DescribedMember {
                member_id: member.id.clone(),
                member_epoch: member.current.epoch,
                instance_id: info.instance_id,
                rack_id: info.rack_id,
                client_id: info.client_id,
                client_host: info.client_host,
                topology_epoch: info.topology_epoch,
                process_id: info.process_id,
                user_endpoint: info.user_endpoint,
                client_tags: info.client_tags,
                task_offsets: member.task_offsets.to_vec(),
                task_end_offsets: member.task_end_offsets.to_vec(),
                assignment: member.current.assigned.assignment(),
                target_assignment: member.target.assignment(),
                is_classic: false,
            }
        })
    }
}

/// The endpoints of a group at one moment. The members of a process have the same endpoint.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Endpoints {
    topology: Arc<GroupTopology>,
    configured: Arc<Configured>,
    members: Vec<(Endpoint, Vec<Arc<Current>>)>,
}

impl Endpoints {
    /// Lists the endpoints one by one, each with the input partitions of its tasks.
    pub fn each(&self) -> impl ExactSizeIterator<Item = EndpointToPartitions> {
        self.members.iter().map(|(endpoint, members)| EndpointToPartitions {
            user_endpoint: endpoint.clone(),
            active_partitions: self.inputs(members.iter().map(|current| &current.assigned.active)),
            standby_partitions: self.inputs(members.iter().map(|current| &current.assigned.standby)),
        })
    }

    fn inputs<'a, T: Copy + 'a>(&self, sets: impl Iterator<Item = &'a Tasks<T>>) -> Vec<TopicPartition> {
        let mut all: BTreeMap<&Arc<str>, Vec<i32>> = BTreeMap::new();
        for (id, tasks) in sets.flat_map(Tasks::parts) {
            // Each only once: a client may repeat a name any number of times.
            let topics: BTreeSet<&Arc<str>> =
                self.topology.subtopology(id).into_iter().flat_map(|each| each.inputs()).gather();
            for topic in topics {
                // An input may have fewer partitions than its subtopology has tasks.
                let count = self.configured.partitions.get(topic).copied().unwrap_or(0);
                let partitions = tasks.iter().map(|(partition, _)| *partition);
                all.entry(topic).or_default().extend(partitions.filter(|partition| *partition < count));
            }
        }
        let used = all.into_iter().filter(|(_, partitions)| !partitions.is_empty());
        used.map(|(topic, partitions)| TopicPartition { topic: topic.clone(), partitions }).collect()
    }
}
