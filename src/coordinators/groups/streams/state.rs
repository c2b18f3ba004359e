//! The state of a Streams group, and the records that change it.

use super::super::Record;
use super::super::coordinator::Context;
use super::super::records::{Key, ReplayError};
use super::super::records_consumer::ConsumerGroupTargetAssignmentMetadataValue as TargetMetadataValue;
use super::super::timers::Deadline;
use super::reconciliation::Current;
use super::records::{MemberMetadataValue, MetadataValue, StreamsKey, encode};
use super::target_assignment::Job;
use super::tasks::{Roles, Tasks};
use super::topology::Configured;
use crate::groups::Topics;
use bytes::Bytes;
use coreline_formats::cold::{Gather, Order};
use coreline_formats::protocol::streams_group::{Assignment, Subtopology, TaskOffset, Topology};
use std::collections::BTreeMap;
use std::sync::Arc;

/// A member of a Streams group: one thread of the application.
#[derive(Clone, Debug, Default)]
pub(super) struct Member {
    pub(super) info: MemberMetadataValue,
    /// Descriptions share this and the next three fields with the member.
    pub(super) current: Arc<Current>,
    pub(super) target: Arc<Roles>,
    /// What the member has last reported about its state stores. Records do not have it.
    pub(super) task_offsets: Arc<[TaskOffset]>,
    pub(super) task_end_offsets: Arc<[TaskOffset]>,
    /// The same offsets as `task_offsets`, for the assignor.
    pub(super) stored: Arc<Tasks<i64>>,
    /// What `stored` was when the member joined.
    pub(super) brought: Arc<Tasks<i64>>,
    /// The number of its last heartbeat among those of the group; 0 if this coordinator has had none.
    pub(super) last_heartbeat: u64,
    /// The number of the heartbeat since which it [waits](super::restarts) for the tasks of another member. Its target is empty.
    pub(super) waits_since: Option<u64>,
    /// True if it has got the target of a member that was removed.
    pub(super) is_heir: bool,
    /// The member is removed when this is due.
    pub(super) session: Deadline,
    /// The time to revoke tasks. The member is removed when this is due.
    pub(super) rebalance: Deadline,
}

impl Member {
    /// The value of a client tag.
    pub(super) fn tag(&self, key: &str) -> Option<&Arc<str>> {
        self.info.client_tags.iter().find(|tag| *tag.key == *key).map(|tag| &tag.value)
    }
}

/// The topology of a group. It does not change while the group exists.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct GroupTopology {
    /// Its subtopologies are ordered by id.
    pub(super) value: Topology,
    /// The id of the subtopology that reads each input topic.
    pub(super) readers: BTreeMap<Arc<str>, Arc<str>>,
}

impl GroupTopology {
    pub(super) fn new(mut value: Topology) -> Self {
        value.subtopologies.order_by(|a, b| a.subtopology_id.cmp(&b.subtopology_id));
        let all = value.subtopologies.iter();
        let readers = all.flat_map(|each| each.inputs().map(|name| (name.clone(), each.subtopology_id.clone())));
        Self { readers: readers.gather(), value }
    }

    pub(super) fn subtopology(&self, id: &str) -> Option<&Subtopology> {
        let all = &self.value.subtopologies;
        all.binary_search_by(|each| (*each.subtopology_id).cmp(id)).ok().map(|at| &all[at])
    }
}

/// A Streams group.
///
/// Invariants: no member's epoch is above `assignment_epoch`, which is not above the group's epoch. Counting the tasks that
/// are being revoked, a task is active on at most one member, and has at most one replica in a process.
#[derive(Clone, Debug)]
pub struct StreamsGroup {
    pub(super) id: Arc<str>,
    pub(super) metadata: MetadataValue,
    /// Wall-clock time at which the current epoch began. That of a group without members began when the last one left.
    epoch_since_ms: i64,
    pub(super) assignment_epoch: i32,
    pub(super) topology: Option<Arc<GroupTopology>>,
    pub(super) members: BTreeMap<Arc<str>, Member>,
    // Records do not have the following fields.
    /// The topology as applied to the topics of an epoch.
    pub(super) configured: Option<(u64, Arc<Configured>)>,
    /// The assignment that is being computed.
    pub(super) job: Option<Box<Job>>,
    /// The monotonic time before which no assignment begins, and the name of the setting that says so.
    pub(super) delay: Option<(i64, &'static str)>,
    /// The number of heartbeats that this coordinator has accepted.
    pub(super) heartbeats: u64,
    /// Until this monotonic time, the application counts as starting: more processes with state are expected.
    pub(super) starts_until_ms: Option<i64>,
    /// The time of the next step of the assignment.
    pub(super) wake: Deadline,
    /// Changes with the endpoints and their tasks. It begins at random, so that the value of an earlier coordinator is not
    /// taken for the current one.
    pub(super) endpoints_epoch: i32,
    /// The first member that has asked to shut down the application. The request ends when the group is empty.
    pub(super) shutdown_by: Option<Arc<str>>,
}

impl StreamsGroup {
    /// True if the topology was applied to these topics already.
    pub(in crate::groups) fn knows(&self, topics: &dyn Topics) -> bool {
        self.configured.as_ref().is_some_and(|(epoch, _)| *epoch == topics.epoch())
    }

    /// An empty group. As in Kafka, its epochs are 1, so a member has a valid epoch before the first assignment.
    pub fn new(id: Arc<str>) -> Self {
        Self {
            id,
            metadata: MetadataValue {
                epoch: 1,
                metadata_hash: 0,
                validated_topology_epoch: -1,
                last_assignment_configs: None,
            },
            epoch_since_ms: 0,
            assignment_epoch: 1,
            topology: None,
            members: BTreeMap::new(),
            configured: None,
            job: None,
            delay: None,
            heartbeats: 0,
            starts_until_ms: None,
            wake: Deadline::default(),
            endpoints_epoch: 0,
            shutdown_by: None,
        }
    }

    /// Number of members.
    pub(crate) fn members_len(&self) -> usize {
        self.members.len()
    }

    /// The time before which the retention of no offset starts, in wall-clock milliseconds.
    pub(crate) fn retention_start(&self) -> i64 {
        if self.members.is_empty() { self.epoch_since_ms } else { 0 }
    }

    /// True if the group has members, and its topology reads the topic.
    pub(crate) fn is_subscribed(&self, topic: &str) -> bool {
        !self.members.is_empty() && self.topology.as_ref().is_some_and(|topology| topology.readers.contains_key(topic))
    }

    /// Returns the topics that the group is subscribed to.
    pub(in crate::groups) fn subscribed_names(&self) -> impl Iterator<Item = &Arc<str>> {
        self.topology.iter().filter(|_| !self.members.is_empty()).flat_map(|topology| topology.readers.keys())
    }

    /// Applies a record that was written at this time, while the partition is being loaded. The caller handles the
    /// tombstone of the group itself.
    pub fn replay(&mut self, key: &StreamsKey, value: Option<&[u8]>, written_ms: i64) -> Result<(), ReplayError> {
        match (key, value) {
            (StreamsKey::Metadata, Some(value)) => {
                (self.metadata, self.epoch_since_ms) = (key.decode(value)?, written_ms)
            }
            (StreamsKey::Topology, Some(value)) => {
                self.topology = Some(Arc::new(GroupTopology::new(key.decode(value)?)))
            }
            (StreamsKey::MemberMetadata(id), Some(value)) => self.member_or_new(id).info = key.decode(value)?,
            (StreamsKey::MemberMetadata(id), None) => drop(self.members.remove(id)),
            (StreamsKey::TargetAssignmentMetadata, Some(value)) => {
                self.assignment_epoch = TargetMetadataValue::decode(value)?.assignment_epoch.max(1);
            }
            (StreamsKey::TargetAssignmentMember(id), Some(value)) => {
                let Assignment { active_tasks, standby_tasks, warmup_tasks } = key.decode(value)?;
                self.member_or_new(id).target = Arc::new(Roles::from_ids(&active_tasks, &standby_tasks, &warmup_tasks));
            }
            (StreamsKey::CurrentMemberAssignment(id), Some(value)) => {
                self.member_or_new(id).current = Arc::new(Current::from_record(&key.decode(value)?));
            }
            // These tombstones come in one batch with that of their member or their group.
            (_, None) => {}
        }
        Ok(())
    }

    pub(super) fn member_or_new(&mut self, id: &Arc<str>) -> &mut Member {
        self.members.entry(id.clone()).or_default()
    }

    /// Writes a record of the group; `None` is a tombstone.
    pub(super) fn write(&self, cx: &mut Context<'_>, key: StreamsKey, value: Option<Bytes>) {
        cx.effects.records.push(Record { key: Key::Streams { group: self.id.clone(), key }.encode(), value });
    }

    pub(super) fn put_metadata(&mut self, cx: &mut Context<'_>, metadata: MetadataValue) {
        self.write(cx, StreamsKey::Metadata, Some(encode(&metadata)));
        self.apply_metadata(cx, metadata);
    }

    pub(super) fn apply_metadata(&mut self, cx: &Context<'_>, metadata: MetadataValue) {
        (self.metadata, self.epoch_since_ms) = (metadata, cx.now.wall_ms);
        // A member may have come or gone, or have another endpoint.
        self.endpoints_changed();
    }

    pub(super) fn endpoints_changed(&mut self) {
        self.endpoints_epoch = self.endpoints_epoch.checked_add(1).unwrap_or(1);
    }

    pub(super) fn put_target(&mut self, cx: &mut Context<'_>, id: &Arc<str>, target: Roles) {
        cx.effects.divide();
        self.write(cx, StreamsKey::TargetAssignmentMember(id.clone()), Some(encode(&target.assignment())));
        self.member_or_new(id).target = Arc::new(target);
    }

    pub(super) fn put_assignment_epoch(&mut self, cx: &mut Context<'_>, assignment_epoch: i32) {
        assert!(assignment_epoch <= self.metadata.epoch, "group {}: a target for epoch {assignment_epoch}", self.id);
        cx.effects.divide();
        self.write(cx, StreamsKey::TargetAssignmentMetadata, Some(TargetMetadataValue { assignment_epoch }.encode()));
        self.assignment_epoch = assignment_epoch;
    }

    pub(super) fn put_current(&mut self, cx: &mut Context<'_>, id: &Arc<str>, current: Current) {
        cx.effects.divide();
        self.write(cx, StreamsKey::CurrentMemberAssignment(id.clone()), Some(encode(&current.to_record())));
        let member = self.member_or_new(id);
        let before = std::mem::replace(&mut member.current, Arc::new(current));
        if member.info.user_endpoint.is_some() && before.assigned != member.current.assigned {
            self.endpoints_changed();
        }
    }

    pub(super) fn member_tombstones(&self, cx: &mut Context<'_>, id: &Arc<str>) {
        for key in [StreamsKey::CurrentMemberAssignment, StreamsKey::TargetAssignmentMember, StreamsKey::MemberMetadata]
        {
            self.write(cx, key(id.clone()), None);
        }
    }

    /// Writes the tombstones that delete the group, which has no members.
    pub fn tombstones(&self, cx: &mut Context<'_>) {
        assert!(self.members.is_empty(), "Streams group {} is deleted with members", self.id);
        for key in [StreamsKey::TargetAssignmentMetadata, StreamsKey::Metadata, StreamsKey::Topology] {
            self.write(cx, key, None);
        }
    }
}
