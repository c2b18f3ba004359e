//! Measures the groups that a core coordinates. Only the coordinator knows all partitions of a group, whether or not it has
//! members, so it sends their positions to the leaders.
//!
//! A survey runs at an interval, because a loss must be noticed without a scrape. A scrape or a tool begins the next one sooner,
//! and gets the last result if that takes too long.

use crate::lag_at_leader::id_of;
use crate::rounds::Rounds;
use crate::topic_lag::{Now, Observed, PartitionState, TopicLag};
use crate::{GroupId, Usage};
use coreline_cluster::controller::{ClusterImage, TopicImage};
use coreline_coordinators::groups::{Coordinator, GroupPositions};
use coreline_formats::cold::Gather;
use coreline_formats::error_code::ErrorCode;
use coreline_formats::ids::{BrokerId, PartitionId, TopicId};
use coreline_formats::protocol::usage::{Lag, MEASURE, MEASURE_ALL, Measurement, Position, UsageRequest, VERSION};
use coreline_share_groups::driver::share_partitions;
use futures_util::future::join_all;
use std::cell::{Cell, RefCell};
use std::collections::{BTreeMap, BTreeSet};
use std::ops::Bound::{Excluded, Unbounded};
use std::sync::Arc;
use std::time::Duration;

const INTERVAL: Duration = Duration::from_secs(20);
/// The time from the start of one survey to the next, for each position.
const PAUSE_PER_POSITION: Duration = Duration::from_micros(500);
/// How long a scrape waits for the surveys of all shards, which it asks in turn, and how long a tool waits.
const SCRAPE_WAITS: Duration = Duration::from_secs(1);
const TOOL_WAITS: Duration = Duration::from_secs(3);
/// A survey stops downloading after this time, so that a slow object store does not keep the other figures from being current.
const DOWNLOADS_FOR: Duration = Duration::from_secs(10);
/// How long a leader may take for one request.
const RESPONSE_WITHIN: Duration = Duration::from_secs(6);
/// Groups are measured together until they have this many positions.
const BATCH_POSITIONS: usize = 1024;
/// The limits of one request to a leader. It ends with the position that takes it beyond the size.
const REQUEST_POSITIONS: usize = 128;
const REQUEST_BYTES: usize = 64 << 10;
/// The most lines about expired records from one survey.
const LINES_MAX: usize = 100;
/// A page of lags ends with the group that takes it to this length.
pub(crate) const PAGE_LAGS: usize = 500;

/// The result of the last survey for a group.
#[derive(Debug, Default)]
pub(crate) struct GroupLag {
    /// The number of the last survey that has found the group.
    survey: u64,
    pub(crate) topics: BTreeMap<TopicId, TopicLag>,
}

/// The surveys of one shard.
#[derive(Debug, Default)]
pub(crate) struct Surveys {
    pub(crate) groups: RefCell<BTreeMap<GroupId, GroupLag>>,
    rounds: Rounds,
    /// True if a tool waits for the next one, which may then download.
    is_for_tool: Cell<bool>,
    /// The coordinators whose groups the last one has found.
    covered: RefCell<BTreeSet<PartitionId>>,
}

/// One group in one topic, while it is measured.
struct Reading {
    group: GroupId,
    topic: Arc<TopicImage>,
    is_shared: bool,
    is_running: bool,
    /// These two are by partition. A share group has no position in a partition that it has never been assigned.
    positions: Vec<Option<Position>>,
    observed: Vec<Observed>,
}

/// What one survey has seen so far.
#[derive(Default)]
struct Survey {
    number: u64,
    downloads: bool,
    /// A leader that does not respond is not asked again.
    silent: RefCell<BTreeSet<BrokerId>>,
    positions: u32,
    losses: usize,
}

impl Usage {
    pub(crate) async fn survey_for_ever(&self) {
        let (runtime, surveys) = (&self.shard.runtime, &self.surveys);
        let mut due = runtime.now().plus(INTERVAL);
        for number in 1..u64::MAX {
            surveys.rounds.begin(runtime, due).await;
            let (began, is_due) = (runtime.now(), runtime.now() >= due);
            let mut survey = Survey { number, downloads: surveys.is_for_tool.take() || is_due, ..Survey::default() };
            Box::pin(self.survey(&mut survey)).await;
            due = if is_due { runtime.now().plus(INTERVAL) } else { due };
            surveys.rounds.end(began.plus(PAUSE_PER_POSITION * survey.positions));
        }
    }

    /// Returns false if groups of this shard may be missing, because their coordinator is new.
    pub(crate) async fn survey_for_tool(&self) -> bool {
        self.surveys.is_for_tool.set(true);
        self.surveys.rounds.refresh(&self.shard.runtime, TOOL_WAITS).await;
        self.groups.hosted().iter().all(|id| self.surveys.covered.borrow().contains(id))
    }

    /// Brings the lags up to date for a [report](Self::report), if that is quick. It reads nothing from the object store.
    pub(crate) async fn survey_for_scrape(&self) {
        if !self.groups.hosted().is_empty() || !self.surveys.groups.borrow().is_empty() {
            self.surveys.rounds.refresh(&self.shard.runtime, SCRAPE_WAITS / self.shard.shards as u32).await;
        }
    }

    async fn survey(&self, survey: &mut Survey) {
        let (runtime, mut batch, coordinators) = (&self.shard.runtime, Vec::<Reading>::new(), self.groups.hosted());
        let mut covered: BTreeSet<PartitionId> = coordinators.iter().copied().gather();
        let (downloads_until, mut measured) = (runtime.now().plus(DOWNLOADS_FOR), 0);
        for &coordinator in &coordinators {
            let mut last: Option<GroupId> = None;
            loop {
                let step = self.look_at_groups(coordinator, |groups| groups.positions_after(last.as_deref())).await;
                if step.is_none() {
                    covered.remove(&coordinator);
                }
                let Some(groups) = step.filter(|groups| !groups.is_empty()) else { break };
                last = groups.last().map(|positions| Arc::clone(&positions.group));
                for positions in groups {
                    let readings = self.readings(positions).await;
                    survey.positions += readings.iter().map(|reading| reading.positions.len() as u32).sum::<u32>();
                    batch.extend(readings);
                }
                if (survey.positions - measured) as usize >= BATCH_POSITIONS {
                    self.update(std::mem::take(&mut batch), survey).await;
                    (measured, survey.downloads) =
                        (survey.positions, survey.downloads && runtime.now() < downloads_until);
                }
                runtime.yield_if_due().await;
            }
        }
        self.update(batch, survey).await;
        if survey.losses > LINES_MAX {
            let count = survey.losses - LINES_MAX;
            tracing::warn!(count, "records of further groups were deleted unread; see `coreline status`");
        }
        self.forget_other_groups(survey.number, covered.len() == coordinators.len()).await;
        self.surveys.covered.replace(covered);
    }

    /// Removes the groups that a survey has not found. If a coordinator was loading or busy, only those that have left this shard.
    async fn forget_other_groups(&self, survey: u64, is_whole: bool) {
        let is_here = |group: &str| self.groups.find(group).is_ok_and(|(_, shard)| shard == self.shard.id);
        let mut last = None;
        while let Some(group) = self.group_after(last.as_deref()) {
            if self.surveys.groups.borrow()[&group].survey != survey && (is_whole || !is_here(&group)) {
                self.surveys.groups.borrow_mut().remove(&group);
            }
            last = Some(group);
            self.shard.runtime.yield_if_due().await;
        }
    }

    pub(crate) fn group_after(&self, after: Option<&str>) -> Option<GroupId> {
        let groups = self.surveys.groups.borrow();
        groups
            .range::<str, _>((after.map_or(Unbounded, Excluded), Unbounded))
            .next()
            .map(|(group, _)| Arc::clone(group))
    }

    /// Returns the positions of a group in all partitions of the topics that it reads.
    async fn readings(&self, of: GroupPositions) -> Vec<Reading> {
        let (image, mut readings) = (self.shard.image(), BTreeMap::<TopicId, Reading>::new());
        for (name, offsets) in &of.topics {
            let Some(topic) = image.topic(name) else { continue };
            let mut committed = vec![-1; topic.partitions.len()];
            for (index, offset) in offsets_in(topic, offsets) {
                committed[index] = offset;
            }
            // The offsets of an earlier topic with its name do not make the group a reader of this one.
            if offsets.is_empty() || committed.iter().any(|offset| *offset >= 0) {
                let reading = readings.entry(topic.id).or_insert_with(|| Reading::new(&of, topic));
                for (index, offset) in committed.into_iter().enumerate() {
                    self.place(reading, index, Position { offset, ..Position::default() }).await;
                }
            }
        }
        for (id, snapshot) in of.share.iter().flat_map(|share| share_partitions(share, &image)) {
            let Some(topic) = image.visible_topic_by_id(id.topic) else { continue };
            let reading = readings.entry(topic.id).or_insert_with(|| Reading::new(&of, topic));
            self.place(reading, id.index.0 as usize, Position { offset: -1, snapshot, ..Position::default() }).await;
        }
        readings.into_values().collect()
    }

    /// Completes a position, and adds it to a reading.
    async fn place(&self, reading: &mut Reading, index: usize, position: Position) {
        let known = |group: &GroupLag| group.topics.get(&reading.topic.id)?.partitions.get(index).copied();
        let known =
            self.surveys.groups.borrow().get(&reading.group).and_then(known).unwrap_or_else(PartitionState::new);
        reading.observed[index] =
            Observed { offset: position.offset, measurement: Measurement::default(), offset_after: None };
        reading.positions[index] = Some(Position {
            topic: reading.topic.id.0,
            partition: index as i32,
            is_shared: reading.is_shared,
            previous_offset: known.offset,
            counted_until: known.counted_until,
            ..position
        });
        self.shard.runtime.yield_if_due().await;
    }

    /// Has the leaders measure all positions.
    async fn observe(&self, readings: &mut [Reading], survey: &Survey) {
        let (image, mut by_leader) = (self.shard.image(), BTreeMap::<BrokerId, Vec<(usize, usize)>>::new());
        for (place, reading) in readings.iter().enumerate() {
            for (index, position) in reading.positions.iter().enumerate() {
                let partition = position.as_ref().and_then(|position| image.partition(id_of(position)));
                if let Some(leader) = partition.and_then(|partition| image.leader_of(partition)) {
                    by_leader.entry(leader).or_default().push((place, index));
                }
                self.shard.runtime.yield_if_due().await;
            }
        }
        let all = &*readings;
        let ask = async |(leader, places): (BrokerId, Vec<(usize, usize)>)| {
            let position = |(place, index): &(usize, usize)| {
                Some(Position { group: all[*place].group.to_string(), ..all[*place].positions[*index].clone()? })
            };
            let found = self.ask_leader(leader, places.iter().filter_map(position), survey).await;
            places.into_iter().zip(found)
        };
        for ((place, index), measurement) in join_all(by_leader.into_iter().map(ask)).await.into_iter().flatten() {
            readings[place].observed[index].measurement = measurement;
            self.shard.runtime.yield_if_due().await;
        }
        for of_group in readings.chunk_by_mut(|a, b| a.group == b.group) {
            self.confirm_offsets(of_group).await;
        }
    }

    /// Returns the measurements of the first positions: of all, unless the leader fails.
    async fn ask_leader(
        &self,
        leader: BrokerId,
        positions: impl Iterator<Item = Position>,
        survey: &Survey,
    ) -> Vec<Measurement> {
        let (mut left, mut found) = (positions.peekable(), Vec::new());
        while left.peek().is_some() && !survey.silent.borrow().contains(&leader) {
            let (mut part, mut bytes) = (Vec::new(), 0);
            while let Some(position) = left.next_if(|_| part.len() < REQUEST_POSITIONS && bytes < REQUEST_BYTES) {
                bytes += position.group.len() + position.snapshot.len();
                part.push(position);
            }
            let count = part.len();
            match self.measure_on(leader, part, survey.downloads).await.filter(|measured| measured.len() == count) {
                Some(measured) => found.extend(measured),
                None => drop(survey.silent.borrow_mut().insert(leader)),
            }
        }
        found
    }

    async fn measure_on(
        &self,
        leader: BrokerId,
        positions: Vec<Position>,
        downloads: bool,
    ) -> Option<Vec<Measurement>> {
        if leader == self.shard.node_id() {
            return Some(self.measure(positions, downloads).await);
        }
        let request = UsageRequest {
            operation: if downloads { MEASURE_ALL } else { MEASURE },
            positions,
            ..UsageRequest::default()
        };
        let call = self.shard.call_broker(leader, VERSION, &request, RESPONSE_WITHIN);
        let response = self.shard.controller.unless(|image| !image.is_active(leader), call).await?;
        Some(
            response
                .inspect_err(|why| tracing::debug!("failed to measure groups on broker {leader}: {why}"))
                .ok()?
                .measurements,
        )
    }

    /// Reads the offsets of a group again, if a log begins after one of them.
    async fn confirm_offsets(&self, readings: &mut [Reading]) {
        let is_overtaken = |(position, observed): (&Option<Position>, &Observed)| {
            let is_before =
                |position: &Position| position.offset.max(position.counted_until) < observed.measurement.log_start;
            position.as_ref().is_some_and(|position| !position.is_shared && is_before(position))
        };
        self.shard.runtime.yield_if_due().await;
        if !readings.iter().any(|reading| reading.positions.iter().zip(&reading.observed).any(is_overtaken)) {
            return;
        }
        let Some(now) = self.positions_of(&readings[0].group).await.ok().flatten().filter(|now| !now.has_pending)
        else {
            return;
        };
        for reading in readings {
            let Some(offsets) = now.topics.get(&reading.topic.name) else { continue };
            reading.observed.iter_mut().for_each(|observed| observed.offset_after = Some(-1));
            for (index, offset) in offsets_in(&reading.topic, offsets) {
                reading.observed[index].offset_after = Some(offset);
            }
        }
    }

    async fn positions_of(&self, group: &str) -> Result<Option<GroupPositions>, ErrorCode> {
        let (coordinator, _) = self.groups.find(group)?;
        let found = self.look_at_groups(coordinator, |groups| groups.positions_of(group)).await;
        found.ok_or(ErrorCode::CoordinatorLoadInProgress)
    }

    /// Measures whole groups, and keeps the results.
    async fn update(&self, mut readings: Vec<Reading>, survey: &mut Survey) {
        self.observe(&mut readings, survey).await;
        for of_group in readings.chunk_by(|a, b| a.group == b.group) {
            let (group, image) = (&of_group[0].group, self.shard.image());
            for reading in of_group {
                let (records, offsets) = {
                    let mut groups = self.surveys.groups.borrow_mut();
                    let lag = groups.entry(Arc::clone(group)).or_default().topics.entry(reading.topic.id).or_default();
                    (reading.apply(lag, self.now(), &image), lag.deleted_unseen)
                };
                // The leader has logged what a share group has lost.
                survey.losses += usize::from(records > 0 && !reading.is_shared || offsets > 0);
                if offsets > 0 && survey.losses <= LINES_MAX {
                    let topic = &*reading.topic.name;
                    tracing::warn!(
                        ?group,
                        topic,
                        offsets,
                        "a group stands before the log start, and may have missed records"
                    );
                }
                if records > 0 && !reading.is_shared && survey.losses <= LINES_MAX {
                    let topic = &*reading.topic.name;
                    tracing::warn!(
                        ?group,
                        topic,
                        records,
                        "retention or DeleteRecords has deleted records that a group had not read"
                    );
                }
                self.shard.runtime.yield_if_due().await;
            }
            let mut groups = self.surveys.groups.borrow_mut();
            let known = groups.entry(Arc::clone(group)).or_default();
            known.survey = survey.number;
            known.topics.retain(|id, _| of_group.binary_search_by_key(id, |reading| reading.topic.id).is_ok());
        }
    }

    /// Measures one group of this shard now. It leaves the results of the surveys alone, which count each loss once.
    pub(crate) async fn measure_group(&self, group: &str) -> Result<Vec<Lag>, ErrorCode> {
        let Some(positions) = self.positions_of(group).await? else { return Ok(Vec::new()) };
        let mut readings = self.readings(positions).await;
        let known = |reading: &Reading| self.surveys.groups.borrow().get(group)?.topics.get(&reading.topic.id).cloned();
        let known: Vec<TopicLag> = readings.iter().map(|reading| known(reading).unwrap_or_default()).collect();
        self.observe(&mut readings, &Survey { downloads: true, ..Survey::default() }).await;
        let (image, now, mut lags) = (self.shard.image(), self.now(), Vec::new());
        for (reading, mut lag) in readings.into_iter().zip(known) {
            reading.apply(&mut lag, now, &image);
            let partitions = lag.describe_partitions(&reading.observed);
            lags.push(Lag { partitions, ..lag.describe(group, &reading.topic.name, now.monotonic_ms) });
            self.shard.runtime.yield_if_due().await;
        }
        Ok(lags)
    }

    /// Returns a page of the last results. It is empty after the last group.
    pub(crate) fn lags_after(&self, after: Option<&str>) -> Vec<Lag> {
        let (image, now, mut lags) = (self.shard.image(), self.now(), Vec::new());
        for (group, known) in
            self.surveys.groups.borrow().range::<str, _>((after.map_or(Unbounded, Excluded), Unbounded))
        {
            let describe = |(id, lag): (&TopicId, &TopicLag)| {
                Some(lag.describe(group, &image.visible_topic_by_id(*id)?.name, now.monotonic_ms))
            };
            lags.extend(known.topics.iter().filter_map(describe));
            if lags.len() >= PAGE_LAGS {
                break;
            }
        }
        lags
    }

    pub(crate) fn now(&self) -> Now {
        let runtime = &self.shard.runtime;
        Now { monotonic_ms: runtime.now().since_start().as_millis() as i64, wall_ms: runtime.wall_ms() }
    }

    /// Passes a coordinator of this shard to `look`. Returns `None` if it is loading or busy.
    async fn look_at_groups<T>(&self, id: PartitionId, look: impl FnOnce(&Coordinator) -> T) -> Option<T> {
        let _visit = self.groups.visit(id).await;
        self.groups.look_at(id, look)
    }
}

impl Reading {
    fn new(of: &GroupPositions, topic: &Arc<TopicImage>) -> Self {
        let nothing_unread = Measurement { is_known: true, oldest_ms: -1, expires_in_ms: -1, ..Measurement::default() };
        let observed =
            vec![Observed { offset: -1, measurement: nothing_unread, offset_after: None }; topic.partitions.len()];
        Self {
            group: Arc::clone(&of.group),
            topic: Arc::clone(topic),
            is_shared: of.share.is_some(),
            is_running: of.is_running,
            positions: vec![None; observed.len()],
            observed,
        }
    }

    /// Returns the number of records that have expired.
    fn apply(&self, lag: &mut TopicLag, now: Now, image: &ClusterImage) -> i64 {
        (lag.is_shared, lag.is_running) = (self.is_shared, self.is_running);
        lag.update(now, &self.observed, image.mirrors.read_only(self.topic.id).is_some())
    }
}

/// Returns those of the offsets under a topic's name that are for its partitions, with their indexes.
fn offsets_in<'a>(
    topic: &'a TopicImage,
    offsets: &'a [(i32, i64, TopicId)],
) -> impl Iterator<Item = (usize, i64)> + 'a {
    let is_its =
        |(index, _, id): &&(i32, i64, TopicId)| (id.0.is_nil() || *id == topic.id) && topic.partition(*index).is_some();
    offsets.iter().filter(is_its).map(|(index, offset, _)| (*index as usize, (*offset).max(-1)))
}
