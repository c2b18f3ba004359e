//! Finds the backlogs of share groups, on the broker of their coordinator.
//!
//! Only the coordinator knows all partitions of a group, whether or not it has consumers. It sends their stored snapshots to the
//! leaders, which [measure them](super::backlog_at_leader).
//!
//! A scrape begins a survey of the groups of its shard, and waits for it briefly. If the survey takes longer, or the last one was too
//! recent for its size, the scrape reports the last result. Nothing runs between scrapes.

use super::Shares;
use super::backlog_at_leader::POSITIONS_MAX;
use crate::backlog::{Backlog, TopicBacklog};
use crate::metrics::BacklogReport;
use crate::snapshot::Snapshot;
use bytes::Bytes;
use coreline_cluster::controller::ClusterImage;
use coreline_coordinators::groups::share::SharePositions;
use coreline_formats::cold::Gather;
use coreline_formats::error_code::{CommandError, ErrorCode};
use coreline_formats::ids::{BrokerId, PartitionId, TopicId};
use coreline_formats::protocol::share::call::{END_OFFSETS, Position, ShareCallRequest};
use coreline_io::sync::Notify;
use coreline_io::{Monotonic, TaskGroup, within};
use futures_util::future::join_all;
use std::cell::{Cell, RefCell};
use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

/// How long a scrape waits for the surveys of all shards together.
const SCRAPE_WAITS: Duration = Duration::from_secs(2);
/// The time from the start of one survey to the next, for each share-partition. It bounds the cost of frequent scrapes.
const PAUSE_PER_PARTITION: Duration = Duration::from_micros(500);
/// A request to a leader ends with the position that takes it beyond this size.
const REQUEST_BYTES: usize = 64 << 10;

/// The surveys of one shard.
#[derive(Debug, Default)]
pub(super) struct Surveys {
    /// The result of the last one, by group and topic.
    found: RefCell<BTreeMap<(Arc<str>, TopicId), TopicBacklog>>,
    is_running: Cell<bool>,
    ended: Notify,
    not_before: Cell<Monotonic>,
}

/// Returns all existing partitions of a group, each with the snapshot from which a queue would begin.
pub fn share_partitions(positions: &SharePositions, image: &ClusterImage) -> Vec<(PartitionId, Bytes)> {
    let seen: BTreeMap<TopicId, i32> = positions.topics.iter().map(|topic| (topic.id, topic.partitions)).gather();
    let topics: BTreeSet<TopicId> = positions.snapshots.keys().map(|id| id.topic).chain(seen.keys().copied()).gather();
    let topics = topics.into_iter().filter_map(|id| image.visible_topic_by_id(id));
    let ids = topics.flat_map(|topic| (0..topic.partitions.len()).map(move |index| topic.partition_id(index)));
    let with_snapshot = |id: PartitionId| {
        let stored = positions.snapshots.get(&id).cloned();
        let is_added = |seen: &i32| id.index.0 >= *seen && stored.as_ref().is_none_or(Bytes::is_empty);
        match seen.get(&id.topic) {
            // The group will begin it at offset 0 as soon as it has a consumer again.
            Some(seen) if is_added(seen) => Some((id, Snapshot::at(0).encode())),
            Some(_) => Some((id, stored.unwrap_or_default())),
            None => Some((id, stored?)),
        }
    };
    ids.filter_map(with_snapshot).collect()
}

impl Shares {
    /// Returns the backlog in each partition of some groups, with the group's place in `groups`; `None` where it is unknown.
    pub(crate) async fn backlogs(
        self: &Rc<Self>,
        groups: &[SharePositions],
    ) -> Vec<(usize, PartitionId, Option<Backlog>)> {
        let (image, mut by_leader) = (self.shard.image(), BTreeMap::<BrokerId, Vec<_>>::new());
        for (place, positions) in groups.iter().enumerate() {
            for (id, snapshot) in share_partitions(positions, &image) {
                let leader = image.partition(id).map_or(BrokerId(-1), |partition| partition.leader);
                by_leader.entry(leader).or_default().push((place, id, snapshot));
            }
            self.shard.runtime.yield_if_due().await;
        }
        let ask = async |(leader, all): (BrokerId, Vec<(usize, PartitionId, Bytes)>)| {
            let mut found = Vec::with_capacity(all.len());
            while found.len() < all.len() {
                let (mut part, mut bytes) = (Vec::new(), 0);
                for (place, id, snapshot) in all[found.len()..].iter().take(POSITIONS_MAX) {
                    let position = Position { group: groups[*place].group.to_string(), snapshot: snapshot.clone() };
                    bytes += position.group.len() + snapshot.len();
                    part.push((*id, position));
                    if bytes >= REQUEST_BYTES {
                        break;
                    }
                }
                // A leader that does not respond is not asked again in this survey.
                let Ok(mut measured) = self.ask_for_backlogs(leader, &part).await else { break };
                measured.resize(part.len(), None);
                found.append(&mut measured);
                self.shard.runtime.yield_if_due().await;
            }
            found.resize(all.len(), None);
            all.into_iter().zip(found).map(|((place, id, _), backlog)| (place, id, backlog))
        };
        join_all(by_leader.into_iter().map(ask)).await.into_iter().flatten().collect()
    }

    async fn ask_for_backlogs(
        self: &Rc<Self>,
        leader: BrokerId,
        all: &[(PartitionId, Position)],
    ) -> Result<Vec<Option<Backlog>>, CommandError> {
        match self.ask(leader, ShareCallRequest::backlog(all)).await {
            Ok(response) => {
                Ok(response.numbers.as_chunks().0.iter().map(|pair| Backlog::from_numbers(*pair)).collect())
            }
            // During an upgrade, the leader may only tell its high watermarks.
            Err(error) if error.code == ErrorCode::InvalidRequest => {
                let ids: Vec<PartitionId> = all.iter().map(|(id, _)| *id).collect();
                let ends = self.ask(leader, ShareCallRequest::about(END_OFFSETS, &ids)).await?.numbers;
                let backlog = |((_, position), end): (&(PartitionId, Position), i64)| {
                    let snapshot = Snapshot::decode(&position.snapshot).ok().filter(|_| end >= 0)?;
                    Some(Backlog { lag: snapshot.lag(end), oldest_ms: None })
                };
                Ok(all.iter().zip(ends).map(backlog).collect())
            }
            Err(error) => Err(error),
        }
    }

    /// Measures the groups that this shard coordinates, for the next [report](Self::report). Waits only briefly for the result.
    pub(crate) async fn survey(self: &Rc<Self>, groups: Vec<SharePositions>) {
        let (surveys, runtime) = (&self.surveys, &self.shard.runtime);
        if groups.is_empty() && !surveys.is_running.get() {
            return surveys.found.borrow_mut().clear();
        }
        if runtime.now() >= surveys.not_before.get() && !surveys.is_running.replace(true) {
            drop(runtime.spawn(TaskGroup::Background, "share backlogs", Box::pin(Rc::clone(self).run_survey(groups))));
        }
        let ended = async {
            while surveys.is_running.get() {
                surveys.ended.notified().await;
            }
        };
        within(runtime, SCRAPE_WAITS / self.shard.shards as u32, ended).await;
    }

    async fn run_survey(self: Rc<Self>, groups: Vec<SharePositions>) {
        let (surveys, runtime) = (&self.surveys, &self.shard.runtime);
        let (began, mut found) = (runtime.now(), BTreeMap::<_, TopicBacklog>::new());
        let all = self.backlogs(&groups).await;
        let pause = PAUSE_PER_PARTITION.saturating_mul(u32::try_from(all.len()).unwrap_or(u32::MAX));
        for (place, id, backlog) in all {
            found.entry((Arc::clone(&groups[place].group), id.topic)).or_default().add(backlog);
            runtime.yield_if_due().await;
        }
        for (key, backlog) in &mut found {
            surveys.found.borrow().get(key).into_iter().for_each(|before| backlog.keep_up_with(before));
            runtime.yield_if_due().await;
        }
        surveys.found.replace(found);
        surveys.not_before.set(began.plus(pause));
        surveys.is_running.set(false);
        surveys.ended.notify_all();
    }

    /// Returns the result of the last survey.
    pub(super) async fn report_backlogs(&self, pause: &impl AsyncFn()) -> Vec<BacklogReport> {
        let (image, wall_ms, found) =
            (self.shard.image(), self.shard.runtime.wall_ms(), self.surveys.found.borrow().clone());
        let mut reports = Vec::with_capacity(found.len());
        for ((group, topic), TopicBacklog { sum, unknown, .. }) in found {
            if let Some(topic) = image.visible_topic_by_id(topic).map(|topic| Arc::clone(&topic.name)) {
                reports.push(BacklogReport { group, topic, lag: sum.lag, age_ms: sum.age_ms(wall_ms), unknown });
            }
            pause().await;
        }
        reports
    }
}
