//! The target assignment of a Streams group: when a new one is needed, and its computation in steps.
//!
//! A small group gets it within the heartbeat that needs it. For a large one, a timer continues the work, and other requests
//! run in between. Members may come and go meanwhile: that begins a new epoch, whose assignment follows this one.

use super::super::coordinator::Context;
use super::super::timers::{Timer, TimerKind};
use super::assignor::{Assignor, Candidate, ENTRIES_PER_UNIT};
use super::records::MetadataValue;
use super::state::{Member, StreamsGroup};
use super::topology::{Configured, configure};
use coreline_config::StreamsSettings;
use coreline_formats::error_code::CommandError;
use coreline_formats::protocol::streams_group::{KeyValue, Status, StatusCode, Topology};
use std::ops::Bound::{Excluded, Unbounded};
use std::sync::Arc;

/// A step ends after this many units of work of the [assignor](super::assignor).
const STEP_UNITS: usize = 2000;

/// The units of work for reading a member, or for writing its record, besides those for its tasks.
const MEMBER_UNITS: usize = 8;

/// The computation of the target assignment of one epoch.
#[derive(Clone, Debug)]
pub(super) struct Job {
    epoch: i32,
    assignor: Assignor,
    has_all_members: bool,
    is_starting: bool,
    tags: Vec<Arc<str>>,
}

/// The settings that an assignment depends on, as Kafka stores them.
fn assignment_configs(settings: &StreamsSettings) -> Vec<KeyValue> {
    let pair = |key: &str, value: String| KeyValue { key: key.into(), value: value.into() };
    let mut configs = vec![pair("num.standby.replicas", settings.num_standby_replicas.to_string())];
    let tags = &settings.rack_aware_assignment_tags;
    configs.extend((!tags.is_empty()).then(|| pair("rack.aware.assignment.tags", tags.join(","))));
    configs
}

fn candidate(id: &Arc<str>, member: &Member, job: &Job) -> Candidate {
    Candidate {
        id: id.clone(),
        process: member.info.process_id.clone(),
        tags: job.tags.iter().map(|key| member.tag(key).cloned()).collect(),
        previous: member.target.clone(),
        stored: member.stored.clone(),
        brought: job.is_starting.then(|| member.brought.clone()),
    }
}

impl StreamsGroup {
    /// Applies the group's topology, or the one that it is about to get, to the current topics.
    pub(super) fn configured(&self, cx: &Context<'_>, topology: &Topology) -> Result<Arc<Configured>, CommandError> {
        match &self.configured {
            Some((epoch, configured)) if *epoch == cx.topics.epoch() => Ok(configured.clone()),
            _ => configure(topology, cx.topics, cx.effects.batch_bytes_max()).map(Arc::new),
        }
    }

    /// Returns the metadata of a new epoch if `bump` is set, or if topics or settings have changed.
    pub(super) fn next_metadata(
        &self,
        cx: &Context<'_>,
        topology: &Topology,
        configured: &Configured,
        bump: bool,
    ) -> Option<MetadataValue> {
        let now = MetadataValue {
            epoch: self.metadata.epoch,
            metadata_hash: configured.hash,
            validated_topology_epoch: if configured.obstacle.is_none() { topology.epoch } else { -1 },
            last_assignment_configs: Some(assignment_configs(cx.streams_settings(&self.id))),
        };
        (bump || now != self.metadata).then(|| MetadataValue { epoch: now.epoch.saturating_add(1), ..now })
    }

    /// Begins the assignment of the current epoch if it is due. Returns a status if it has to wait.
    pub(super) fn assign(&mut self, cx: &mut Context<'_>, configured: &Arc<Configured>) -> Option<Status> {
        if self.job.is_some() || self.assignment_epoch >= self.metadata.epoch {
            return None;
        }
        if let Some((until_ms, reason)) = self.delay.filter(|(until_ms, _)| *until_ms > cx.now.monotonic_ms) {
            self.wake_at(cx, until_ms);
            return Some(
                StatusCode::AssignmentDelayed.with(format!("Assignment delayed due to the configured {reason}.")),
            );
        }
        let settings = cx.streams_settings(&self.id);
        let assignor = Assignor::new(configured.clone(), usize::try_from(settings.num_standby_replicas).unwrap_or(0));
        let tags = settings.rack_aware_assignment_tags.clone();
        let is_starting = self.starts_until_ms.is_some_and(|until_ms| cx.now.monotonic_ms < until_ms);
        self.step(
            cx,
            Box::new(Job { epoch: self.metadata.epoch, assignor, has_all_members: false, is_starting, tags }),
        );
        None
    }

    fn wake_at(&mut self, cx: &mut Context<'_>, at_ms: i64) {
        self.wake.set(cx.timers, at_ms, || Timer { group: self.id.clone(), kind: TimerKind::Assignment });
    }

    /// Continues the assignment, or begins the one that was delayed.
    pub(super) fn on_wake(&mut self, cx: &mut Context<'_>) {
        if let Some(job) = self.job.take() {
            return self.step(cx, job);
        }
        // Internal topics may have been created during the delay. The next heartbeat reports an invalid topology.
        let Some(topology) = self.topology.clone().filter(|_| !self.members.is_empty()) else { return };
        let Ok(configured) = self.configured(cx, &topology.value) else { return };
        if let Some(metadata) = self.next_metadata(cx, &topology.value, &configured, false) {
            self.put_metadata(cx, metadata);
        }
        self.assign(cx, &configured);
    }

    fn step(&mut self, cx: &mut Context<'_>, mut job: Box<Job>) {
        let mut units = 0;
        while units < STEP_UNITS {
            let Some(cost) = self.work(cx, &mut job) else {
                // This record comes last: if a crash keeps only some targets, all are computed again.
                self.put_assignment_epoch(cx, job.epoch);
                cx.rebalanced(&self.id, job.epoch, self.members.len(), None);
                let interval_ms = i64::from(cx.streams_settings(&self.id).assignment_interval_ms);
                self.delay = Some((cx.now.monotonic_ms + interval_ms, "assignment interval"));
                return;
            };
            units += cost;
        }
        self.job = Some(job);
        self.wake_at(cx, cx.now.monotonic_ms + 1);
    }

    /// Reads a member, lets the assignor work, or writes the target of a member. Returns the cost; `None` at the end.
    fn work(&mut self, cx: &mut Context<'_>, job: &mut Job) -> Option<usize> {
        if !job.has_all_members {
            let after = job.assignor.last_member().map_or(Unbounded, |id| Excluded(&**id));
            match self.members.range::<str, _>((after, Unbounded)).find(|(_, member)| member.waits_since.is_none()) {
                Some((id, member)) => {
                    let candidate = candidate(id, member, job);
                    job.assignor.add(candidate);
                }
                None => job.has_all_members = true,
            }
            return Some(MEMBER_UNITS);
        }
        job.assignor.work().or_else(|| {
            let (id, target) = job.assignor.take_result()?;
            let lists = target.active.parts().count() + target.standby.parts().count();
            let cost = MEMBER_UNITS + lists + (target.active.len() + target.standby.len()) / ENTRIES_PER_UNIT;
            if self.members.get(&id).is_some_and(|member| *member.target != target) {
                self.put_target(cx, &id, target);
            }
            Some(cost)
        })
    }
}
