//! StreamsGroupHeartbeat: members join, report their tasks, and leave.

use super::super::coordinator::{Client, Context};
use super::super::requests::too_large;
use super::HeartbeatResult;
use super::reconciliation::Current;
use super::records::{MemberMetadataValue, MetadataValue, StreamsKey, encode};
use super::requests::{LEFT_STATIC, invalid};
use super::state::{GroupTopology, Member, StreamsGroup};
use super::tasks::{Roles, Tasks};
use super::topology::Configured;
use coreline_formats::cold::Gather;
use coreline_formats::error_code::{CommandError, ErrorCode};
use coreline_formats::protocol::streams_group::{HeartbeatRequest, HeartbeatResponse, Status, StatusCode, TaskOffset};
use std::collections::BTreeMap;
use std::sync::Arc;

/// How often members report the offsets of their state stores; Kafka's default.
const TASK_OFFSET_INTERVAL_MS: i32 = 60_000;

/// Kafka's default. Members compare it only with the lag of warm-up tasks, which are never assigned.
const ACCEPTABLE_RECOVERY_LAG: i32 = 10_000;

/// How long after the first member the processes of a starting application get back the tasks whose state they bring.
const START_MS: i64 = 10 * 60_000;

impl StreamsGroup {
    /// Handles a valid heartbeat, including joins and leaves. A refused request changes nothing.
    pub(super) fn heartbeat(
        &mut self,
        cx: &mut Context<'_>,
        client: &Client,
        request: &HeartbeatRequest,
    ) -> Result<HeartbeatResult, CommandError> {
        let (id, known_epoch) = (&request.member_id, request.member_epoch);
        let replaced = self.check_member(cx, request)?;
        let mut response = HeartbeatResponse { member_id: id.clone(), ..HeartbeatResponse::default() };
        if known_epoch < 0 {
            self.leave(cx, request);
            response.member_epoch = known_epoch;
            return Ok(HeartbeatResult { response, ..HeartbeatResult::default() });
        }
        let owned = match (&request.active_tasks, &request.standby_tasks, &request.warmup_tasks) {
            (Some(active), Some(standby), Some(warmup)) => Some(Roles::from_ids(active, standby, warmup)),
            _ => None,
        };
        let topology = self.check_topology(request)?;
        let configured = self.configured(cx, &topology.value)?;
        if known_epoch > 0 {
            check_progress(&self.members[id].current, known_epoch, owned.as_ref(), &configured)?;
        }
        let was_empty = self.members.is_empty();
        let is_new = replaced.is_none() && !self.members.contains_key(id);
        self.update(cx, client, request, replaced, &topology, &configured)?;
        // From here on, the request cannot be refused.
        let settings = cx.streams_settings(&self.id);
        if was_empty {
            let until_ms = cx.now.monotonic_ms + i64::from(settings.initial_rebalance_delay_ms);
            self.delay = Some((until_ms, "initial rebalance delay"));
            self.starts_until_ms = Some(cx.now.monotonic_ms + START_MS);
        }
        response.heartbeat_interval_ms = settings.sessions.heartbeat_interval_ms;
        response.task_offset_interval_ms = TASK_OFFSET_INTERVAL_MS;
        response.acceptable_recovery_lag = Some(ACCEPTABLE_RECOVERY_LAG);
        self.note_reports(request, &topology);
        self.note_heartbeat(id, is_new);
        let delayed = self.assign(cx, &configured);
        // A member that is behind may have missed the response with its assignment.
        let is_behind = known_epoch == 0 || known_epoch != self.members[id].current.epoch;
        let changed = self.reconcile(cx, id, known_epoch, owned.as_ref());
        self.start_session(cx, id);

        let member = &self.members[id];
        response.member_epoch = member.current.epoch;
        response.status = self.statuses(cx, client, member, [delayed, configured.obstacle.clone()]);
        if changed || is_behind || owned.is_some_and(|owned| owned != member.current.assigned.plain()) {
            let tasks = member.current.assigned.assignment();
            (response.active_tasks, response.standby_tasks) = (Some(tasks.active_tasks), Some(tasks.standby_tasks));
            response.warmup_tasks = Some(Vec::new());
        }
        response.endpoint_information_epoch = self.endpoints_epoch;
        let has_news = known_epoch == 0 || request.endpoint_information_epoch != self.endpoints_epoch;
        let endpoints = has_news.then(|| self.endpoints(&topology, &configured));
        Ok(HeartbeatResult { response, endpoints, topics_to_create: configured.missing.clone() })
    }

    /// Checks that the member is known or may join. Returns the static member that it replaces.
    fn check_member(&self, cx: &Context<'_>, request: &HeartbeatRequest) -> Result<Option<Arc<str>>, CommandError> {
        let (id, joins) = (&request.member_id, request.member_epoch == 0);
        let refuse = |code, message: String| Err(CommandError::new(code, message));
        let known = self.members.get_key_value(id);
        if let Some(instance) = &request.instance_id {
            let has_instance = |(_, member): &(_, &Member)| member.info.instance_id.as_ref() == Some(instance);
            match known.filter(has_instance).or_else(|| self.members.iter().find(has_instance)) {
                None if joins => {}
                None => return refuse(ErrorCode::UnknownMemberId, format!("Instance id {instance} is unknown.")),
                Some((owner, _)) if owner == id => return Ok(None),
                Some((owner, member)) if joins && member.current.epoch == LEFT_STATIC => {
                    return Ok(Some(owner.clone()));
                }
                Some((owner, _)) if joins => {
                    let message = format!(
                        "Static member {id} with instance id {instance} cannot join the group because the instance id \
                         is owned by {owner} member."
                    );
                    return refuse(ErrorCode::UnreleasedInstanceId, message);
                }
                Some((owner, _)) => {
                    let message =
                        format!("Static member {id} with instance id {instance} was fenced by member {owner}.");
                    return refuse(ErrorCode::FencedInstanceId, message);
                }
            }
        }
        let max = cx.config.streams_max_size;
        match known {
            None if !joins => {
                refuse(ErrorCode::UnknownMemberId, format!("Member {id} is not a member of group {}.", self.id))
            }
            None if self.members.len() >= usize::try_from(max).unwrap_or(0) => {
                let message = format!("The streams group has reached its maximum capacity of {max} members.");
                refuse(ErrorCode::GroupMaxSizeReached, message)
            }
            _ => Ok(None),
        }
    }

    /// Returns the group's topology, or that of its first member.
    fn check_topology(&self, request: &HeartbeatRequest) -> Result<Arc<GroupTopology>, CommandError> {
        match (&self.topology, request.topology.clone().map(GroupTopology::new)) {
            (Some(own), Some(sent)) if sent.value.epoch >= own.value.epoch && sent.value != own.value => {
                Err(invalid("Topology updates are not supported yet."))
            }
            (Some(own), _) => Ok(own.clone()),
            (None, Some(sent)) => Ok(Arc::new(sent)),
            (None, None) => Err(invalid("The group has no topology, and the request does not have one either.")),
        }
    }

    /// Writes the changes of the member, the topology and the epoch in one batch, and applies them if the log takes it.
    fn update(
        &mut self,
        cx: &mut Context<'_>,
        client: &Client,
        request: &HeartbeatRequest,
        replaced: Option<Arc<str>>,
        topology: &Arc<GroupTopology>,
        configured: &Arc<Configured>,
    ) -> Result<(), CommandError> {
        let (id, written) = (&request.member_id, cx.effects.records.len());
        let before = self.members.get(replaced.as_ref().unwrap_or(id));
        let info = updated(before.map(|member| member.info.clone()).unwrap_or_default(), client, request);
        let ends_wait =
            before.is_some_and(|old| self.waits_in_vain(old) || (replaced.is_some() && old.waits_since.is_some()));
        let bump = match (before, &replaced) {
            (None, _) => true,
            // It gets tasks of its own.
            _ if ends_wait => true,
            // An assignment in progress has the old member.
            (_, Some(_)) if self.job.is_some() || self.members.contains_key(id) => true,
            (Some(Member { info: old, .. }), _) => {
                (&old.process_id, &old.client_tags, old.topology_epoch, &old.rack_id, &old.user_endpoint)
                    != (&info.process_id, &info.client_tags, info.topology_epoch, &info.rack_id, &info.user_endpoint)
            }
        };
        let inherited = before.filter(|_| replaced.is_some()).map(|old| old.target.clone());
        if let Some((old, target)) = replaced.as_ref().zip(inherited.as_ref()) {
            self.member_tombstones(cx, old);
            self.write(cx, StreamsKey::TargetAssignmentMember(id.clone()), Some(encode(&target.assignment())));
        }
        if replaced.is_some() || before.is_none_or(|member| member.info != info) {
            self.write(cx, StreamsKey::MemberMetadata(id.clone()), Some(encode(&info)));
        }
        if self.topology.is_none() {
            self.write(cx, StreamsKey::Topology, Some(encode(&topology.value)));
        }
        let metadata = self.next_metadata(cx, &topology.value, configured, bump);
        if let Some(metadata) = &metadata {
            self.write(cx, StreamsKey::Metadata, Some(encode(metadata)));
        }
        if cx.remove_if_too_large(&self.id, written) {
            return Err(too_large());
        }
        if let Some((old, target)) = replaced.zip(inherited) {
            self.members.remove(&old);
            self.member_or_new(id).target = target;
            self.endpoints_changed();
        }
        let member = self.member_or_new(id);
        (member.info, member.waits_since) = (info, member.waits_since.filter(|_| !ends_wait));
        (self.topology, self.configured) = (Some(topology.clone()), Some((cx.topics.epoch(), configured.clone())));
        metadata.into_iter().for_each(|metadata| self.apply_metadata(cx, metadata));
        Ok(())
    }

    /// Keeps what a heartbeat reports and no record has. Offsets are kept once for each task of a known subtopology.
    fn note_reports(&mut self, request: &HeartbeatRequest, topology: &GroupTopology) {
        if request.shutdown_application {
            self.shutdown_by.get_or_insert_with(|| request.member_id.clone());
        }
        let known = |offsets: &[TaskOffset]| -> Arc<[TaskOffset]> {
            let each = offsets.iter().filter_map(|task| {
                let subtopology_id = topology.subtopology(&task.subtopology_id)?.subtopology_id.clone();
                Some(((subtopology_id.clone(), task.partition), TaskOffset { subtopology_id, ..*task }))
            });
            each.take(super::topology::TASKS_MAX)
                .gather::<BTreeMap<(Arc<str>, i32), TaskOffset>>()
                .into_values()
                .collect()
        };
        let member = self.member_or_new(&request.member_id);
        if let Some(offsets) = &request.task_offsets {
            member.task_offsets = known(offsets);
            let mut stored = Tasks::default();
            member.task_offsets.iter().for_each(|task| stored.push(&task.subtopology_id, task.partition, task.offset));
            member.stored = Arc::new(stored);
            if request.member_epoch == 0 {
                member.brought = member.stored.clone();
            }
        }
        if let Some(offsets) = &request.task_end_offsets {
            member.task_end_offsets = known(offsets);
        }
    }

    /// Returns the conditions to report to a member, with those of the assignment.
    fn statuses(&self, cx: &Context<'_>, client: &Client, member: &Member, more: [Option<Status>; 2]) -> Vec<Status> {
        let (own, group) = (member.info.topology_epoch, self.topology.as_ref().map_or(0, |each| each.value.epoch));
        let stale = (own < group).then(|| {
            let detail = format!("The member's topology epoch {own} is behind the group's topology epoch {group}.");
            StatusCode::StaleTopology.with(detail)
        });
        let shutdown = self.shutdown_by.as_ref().map(|id| {
            StatusCode::ShutdownApplication.with(format!(
                "Streams group member {id} encountered a fatal error and requested a shutdown for the entire application."
            ))
        });
        let tags = cx.streams_settings(&self.id).rack_aware_assignment_tags.iter();
        let missing: Vec<&str> = tags.map(|key| &**key).filter(|key| member.tag(key).is_none()).collect();
        let untagged = (client.api_version >= 1 && !missing.is_empty()).then(|| {
            StatusCode::MissingClientTags.with(format!(
                "Missing required client tags for rack-aware standby assignment: [{}]. Configure them via \
                 'client.tag.<tagKey>' in your Streams config.",
                missing.join(", ")
            ))
        });
        [stale].into_iter().chain(more).chain([shutdown, untagged]).flatten().collect()
    }

    /// Handles a heartbeat with epoch -1 (leave) or -2 (a static member leaves temporarily).
    fn leave(&mut self, cx: &mut Context<'_>, request: &HeartbeatRequest) {
        let id = &request.member_id;
        if request.shutdown_application {
            self.shutdown_by.get_or_insert_with(|| id.clone());
        }
        if request.member_epoch != LEFT_STATIC {
            return self.fence(cx, id);
        }
        // The member keeps its tasks until it returns or its session expires.
        let assigned = self.members[id].current.assigned.clone();
        self.put_current(cx, id, Current { epoch: LEFT_STATIC, assigned, ..Current::default() });
        self.update_revocation_timeout(cx, id);
    }

    /// Removes a member. The next heartbeat of another one begins the new assignment.
    pub(super) fn fence(&mut self, cx: &mut Context<'_>, id: &Arc<str>) {
        self.member_tombstones(cx, id);
        let removed = self.members.remove(id);
        self.put_metadata(cx, MetadataValue { epoch: self.metadata.epoch.saturating_add(1), ..self.metadata.clone() });
        if let Some(removed) = removed {
            self.pass_on_target(cx, &removed);
        }
        // If its process returns, it brings offsets that cannot be compared with those of the start.
        self.starts_until_ms = None;
        if self.members.is_empty() {
            (self.shutdown_by, self.job, self.configured) = (None, None, None);
        }
    }
}

/// Checks the epoch and the tasks that a member reports. The previous epoch is accepted if the member has no tasks but its
/// own: then the responses with the current epoch were lost.
fn check_progress(
    current: &Current,
    epoch: i32,
    owned: Option<&Roles>,
    configured: &Configured,
) -> Result<(), CommandError> {
    let foreign = owned.map(|owned| current.foreign(owned));
    if epoch != current.epoch && (epoch != current.previous_epoch || !foreign.as_ref().is_some_and(Roles::is_empty)) {
        let relation = if epoch > current.epoch { "greater" } else { "smaller" };
        let message = format!(
            "The streams group member has a {relation} member epoch ({epoch}) than the one known by the group \
             coordinator ({}). The member must abandon all its partitions and rejoin.",
            current.epoch
        );
        return Err(CommandError::new(ErrorCode::FencedMemberEpoch, message));
    }
    // The member's own tasks are not checked: their topic may have been replaced by one with fewer partitions.
    let Some(foreign) = foreign.filter(|_| configured.obstacle.is_none()) else { return Ok(()) };
    for (id, tasks) in foreign.active.parts().chain(foreign.standby.parts()) {
        let unknown = || invalid(format!("Subtopology {id} does not exist in the topology."));
        let count = configured.tasks_of(id).ok_or_else(unknown)?;
        if let Some((task, ())) = tasks.iter().find(|(task, ())| !usize::try_from(*task).is_ok_and(|at| at < count)) {
            let detail = "is invalid. Number of tasks for this subtopology";
            return Err(invalid(format!("Task {task} for subtopology {id} {detail}: {count}")));
        }
    }
    Ok(())
}

/// Applies the fields that are set in a request.
fn updated(old: MemberMetadataValue, client: &Client, request: &HeartbeatRequest) -> MemberMetadataValue {
    let joins = request.member_epoch == 0;
    MemberMetadataValue {
        instance_id: request.instance_id.clone().or(old.instance_id),
        rack_id: request.rack_id.clone().or(old.rack_id),
        client_id: client.id.clone(),
        client_host: client.host.clone(),
        rebalance_timeout_ms: match request.rebalance_timeout_ms {
            -1 => old.rebalance_timeout_ms,
            sent => sent,
        },
        topology_epoch: request.topology.as_ref().map_or(old.topology_epoch, |topology| topology.epoch),
        process_id: request.process_id.clone().unwrap_or(old.process_id),
        // A joining member sends all fields, so it has no endpoint if it sends none.
        user_endpoint: request.user_endpoint.clone().or(old.user_endpoint.filter(|_| !joins)),
        client_tags: request.client_tags.clone().unwrap_or(old.client_tags),
    }
}
