//! One consumer. A client that disconnects cancels its request at any `await`, so positions advance only after the last one.

use super::bodies::{Settings, Target};
use super::coordinator::{Beat, Commits, Coordinator, Topics};
use super::positions::{Assignment, Positions};
use crate::proxy::caller::Caller;
use crate::proxy::fetch::{FETCH_BYTES, Fetcher, Offsets, Polled, list_offsets, try_list_offsets};
use crate::proxy::limits::Reserved;
use bytes::Bytes;
use coreline_client::groups::TopicPartition;
use coreline_connection::OffsetSpec;
use coreline_formats::cold::Gather;
use coreline_rest_messages::page::{Layout, Size};
use coreline_rest_messages::{ApiError, RECORDS_MAX, code, quoted};
use coreline_security::acl_binding::Operation;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;
use tokio::time::{Instant, sleep};

/// The default of Kafka's `auto.commit.interval.ms`.
const COMMIT_INTERVAL: Duration = Duration::from_secs(5);
/// The pause after a failed heartbeat.
const HEARTBEAT_BACKOFF: Duration = Duration::from_secs(1);

/// The state of a consumer that has subscribed.
#[derive(Debug)]
struct Membership {
    topics: Topics,
    next_heartbeat: Instant,
    /// The coordinator's assignment, while the consumer has another one.
    target: Option<Assignment>,
    /// Why the last heartbeat has failed.
    error: Option<ApiError>,
}

#[derive(Debug)]
pub(super) struct Consumer {
    caller: Caller,
    settings: Settings,
    coordinator: Coordinator,
    /// `None` if the client assigns partitions, or the consumer has none.
    membership: Option<Membership>,
    positions: Positions,
    /// The consumer's share of the limit on partitions.
    reserved: Reserved,
    fetcher: Fetcher,
    next_commit: Instant,
}

fn illegal(message: impl Into<String>) -> ApiError {
    ApiError::new(code::ILLEGAL_STATE, message)
}

fn without_metadata(offsets: Offsets) -> Commits {
    offsets.into_iter().map(|(at, offset)| (at, (offset, String::new()))).gather()
}

impl Consumer {
    /// `idle_max` also limits how long the group waits for the consumer to release a partition.
    pub(super) fn new(caller: Caller, group: &str, member_id: String, settings: Settings, idle_max: Duration) -> Self {
        Self {
            reserved: caller.limits.partitions.overdraw(0),
            caller,
            settings,
            coordinator: Coordinator::new(group, member_id, idle_max),
            membership: None,
            positions: Positions::default(),
            fetcher: Fetcher::new(Layout::Array, settings.format, settings.is_read_committed),
            next_commit: Instant::now() + COMMIT_INTERVAL,
        }
    }

    pub(super) fn act_for(&mut self, caller: Caller) {
        self.caller = caller;
    }

    /// Returns the subscribed topics; for a pattern, those of the assigned partitions.
    pub(super) fn subscription(&self) -> BTreeSet<&String> {
        match self.membership.as_ref().map(|membership| &membership.topics) {
            None => BTreeSet::new(),
            Some(Topics::Named(names)) => names.iter().gather(),
            Some(Topics::Matching(_)) => self.assignment().map(|(topic, _)| topic).gather(),
        }
    }

    pub(super) fn assignment(&self) -> impl Iterator<Item = &TopicPartition> {
        self.positions.assigned().map(|(at, _)| at)
    }

    /// Replaces the subscription, unless the coordinator rejects the new one.
    pub(super) async fn subscribe(&mut self, topics: Topics) -> Result<(), ApiError> {
        if self.membership.is_none() && self.assignment().next().is_some() {
            return Err(illegal("the consumer has assigned partitions: delete its subscription first"));
        }
        if matches!(&topics, Topics::Named(names) if names.is_empty()) {
            return self.unsubscribe().await;
        }
        let beat = self.coordinator.heartbeat(&self.caller, &topics, self.positions.assigned()).await;
        if beat.is_err() && self.membership.is_none() {
            self.coordinator.leave(&self.caller).await;
        }
        let beat = beat?;
        self.membership = Some(Membership { topics, next_heartbeat: Instant::now(), target: None, error: None });
        self.note_beat(Ok(beat));
        self.maintain().await
    }

    /// Gives up all partitions, whose records the client has processed.
    pub(super) async fn unsubscribe(&mut self) -> Result<(), ApiError> {
        self.positions.acknowledge();
        self.leave().await
    }

    /// Gives up all partitions. Returns the error of the automatic commit.
    pub(super) async fn leave(&mut self) -> Result<(), ApiError> {
        let committed = self.auto_commit().await;
        self.membership = None;
        self.change_to(Assignment::new())?;
        self.coordinator.leave(&self.caller).await;
        committed
    }

    pub(super) async fn assign(&mut self, partitions: Vec<TopicPartition>) -> Result<(), ApiError> {
        if self.membership.is_some() {
            return Err(illegal("the consumer has a subscription: delete it before you assign partitions"));
        }
        let (image, mut target) = (self.caller.newest_image().await?, Assignment::new());
        for at in partitions {
            let topic_id = self.caller.topic(&image, Operation::Read, &at.0, Some(at.1))?.id;
            target.insert(at, topic_id);
        }
        self.positions.acknowledge();
        // As in Kafka's consumer, a failed automatic commit only causes duplicates.
        let _ = self.auto_commit().await;
        self.change_to(target)
    }

    fn change_to(&mut self, target: Assignment) -> Result<(), ApiError> {
        self.reserved.resize(target.len())?;
        self.positions.change_to(target);
        Ok(())
    }

    /// Returns when [`Consumer::maintain`] has something to do.
    pub(super) fn next_due(&self) -> Option<Instant> {
        let heartbeat = self.membership.as_ref().map(|membership| membership.next_heartbeat);
        heartbeat.into_iter().chain(self.settings.auto_commit.then_some(self.next_commit)).min()
    }

    /// Commits, sends a heartbeat, and follows the coordinator's assignment, each if it is due. Returns the error of the last
    /// heartbeat.
    pub(super) async fn maintain(&mut self) -> Result<(), ApiError> {
        if self.next_commit <= Instant::now() {
            // The next commit includes what this one has missed.
            let _ = self.auto_commit().await;
        }
        // The second heartbeat confirms a new assignment, so that other members get the released partitions sooner.
        for _ in 0..2 {
            let Some(membership) = &self.membership else { return Ok(()) };
            if membership.next_heartbeat <= Instant::now() {
                let beat =
                    self.coordinator.heartbeat(&self.caller, &membership.topics, self.positions.assigned()).await;
                self.note_beat(beat);
            }
            self.reconcile().await?;
        }
        self.membership.as_ref().and_then(|membership| membership.error.clone()).map_or(Ok(()), Err)
    }

    fn note_beat(&mut self, beat: Result<Beat, ApiError>) {
        let Some(membership) = &mut self.membership else { return };
        let (pause, error) = match beat {
            Ok(Beat::Member(target, interval)) => {
                membership.target = Some(target).filter(|target| !self.positions.equals(target));
                (interval, None)
            }
            Ok(Beat::Fenced) => {
                membership.target = None;
                self.positions = Positions::default();
                (Duration::ZERO, self.reserved.resize(0).err())
            }
            Err(error) => (HEARTBEAT_BACKOFF, Some(error)),
        };
        (membership.next_heartbeat, membership.error) = (Instant::now() + pause, error);
    }

    /// Changes to the coordinator's assignment, unless the client is still processing records of a revoked partition.
    async fn reconcile(&mut self) -> Result<(), ApiError> {
        let target = self.membership.as_ref().and_then(|membership| membership.target.clone());
        let Some(target) = target.filter(|target| self.positions.can_change_to(target)) else { return Ok(()) };
        // If this fails, the next owner reads some records again.
        let _ = self.auto_commit().await;
        self.change_to(target)?;
        if let Some(membership) = &mut self.membership {
            (membership.target, membership.next_heartbeat) = (None, Instant::now());
        }
        Ok(())
    }

    async fn auto_commit(&mut self) -> Result<(), ApiError> {
        self.next_commit = Instant::now() + COMMIT_INTERVAL;
        if !self.settings.auto_commit {
            return Ok(());
        }
        self.store(self.of_existing_topics(self.positions.uncommitted()).await?).await
    }

    /// Leaves out deleted topics, so that a new topic with the same name does not inherit their offsets.
    async fn of_existing_topics(&self, mut offsets: Offsets) -> Result<Commits, ApiError> {
        if !offsets.is_empty() {
            let image = self.caller.newest_image().await?;
            for (at, _) in
                self.positions.assigned().filter(|(_, topic_id)| image.visible_topic_by_id(*topic_id).is_none())
            {
                offsets.remove(at);
            }
        }
        Ok(without_metadata(offsets))
    }

    /// Commits the given offsets, or else all records that the consumer has returned.
    pub(super) async fn commit(&mut self, given: Option<Commits>) -> Result<(), ApiError> {
        match given {
            Some(commits) => self.store(commits).await,
            None => self.store(self.of_existing_topics(self.positions.next()).await?).await,
        }
    }

    async fn store(&mut self, commits: Commits) -> Result<(), ApiError> {
        self.coordinator.commit(&self.caller, &commits).await?;
        commits.iter().for_each(|(at, (offset, _))| self.positions.note_committed(at, *offset));
        Ok(())
    }

    pub(super) async fn committed(&mut self, partitions: &[TopicPartition]) -> Result<Commits, ApiError> {
        self.coordinator.committed(&self.caller, partitions).await
    }

    /// Moves partitions to their beginning or end. As in Kafka's consumer, an empty list means all of them.
    pub(super) async fn seek_all(&mut self, partitions: Vec<TopicPartition>, spec: OffsetSpec) -> Result<(), ApiError> {
        let partitions = if partitions.is_empty() { self.assignment().cloned().collect() } else { partitions };
        self.seek(partitions.into_iter().map(|at| (at, Target::Lookup(spec))).gather()).await
    }

    /// Moves all of the partitions or none.
    pub(super) async fn seek(&mut self, targets: BTreeMap<TopicPartition, Target>) -> Result<(), ApiError> {
        let (mut offsets, mut lookups) = (Offsets::new(), Vec::<(OffsetSpec, Vec<TopicPartition>)>::new());
        for (at, target) in targets {
            if !self.positions.contains(&at) {
                return Err(illegal(format!(
                    "partition {} of {} is not assigned to this consumer",
                    at.1,
                    quoted(&at.0)
                )));
            }
            match (target, lookups.last_mut()) {
                (Target::Offset(offset), _) => drop(offsets.insert(at, offset)),
                (Target::Lookup(spec), Some((last, partitions))) if spec == *last => partitions.push(at),
                (Target::Lookup(spec), _) => lookups.push((spec, vec![at])),
            }
        }
        let is_read_committed = self.settings.is_read_committed;
        // The ends come first, so that no record is skipped that is written in between.
        let by_time = lookups.iter().filter(|(spec, _)| matches!(spec, OffsetSpec::At(_)));
        let by_time = Vec::from_iter(by_time.flat_map(|(_, partitions)| partitions.iter().cloned()));
        let ends = list_offsets(&self.caller, &by_time, OffsetSpec::Latest, is_read_committed).await?;
        for (spec, partitions) in lookups {
            offsets.extend(list_offsets(&self.caller, &partitions, spec, is_read_committed).await?);
        }
        for (at, end) in ends {
            // -1 says that there is no record at or after the timestamp.
            offsets.entry(at).and_modify(|offset| *offset = if *offset < 0 { end } else { *offset });
        }
        offsets.iter().for_each(|(at, offset)| self.positions.seek(at, *offset));
        Ok(())
    }

    /// Notes that the client has processed all records that it has received.
    pub(super) fn acknowledge(&mut self) {
        self.positions.acknowledge();
    }

    /// Returns the next records as a JSON array, if any arrive within `wait`.
    pub(super) async fn poll(&mut self, bytes_max: usize, wait: Duration) -> Result<Option<Bytes>, ApiError> {
        if self.membership.is_none() && self.assignment().next().is_none() {
            return Err(illegal("the consumer has neither a subscription nor assigned partitions"));
        }
        self.maintain().await?;
        if self.membership.is_none() {
            self.follow_recreated_topics().await?;
        }
        self.find_positions().await?;
        let (mut positions, size) = (self.positions.next(), Size { bytes: bytes_max, records: RECORDS_MAX });
        // Concurrent reads could otherwise postpone a rebalance for ever.
        if let Some(target) = self.membership.as_ref().and_then(|membership| membership.target.as_ref()) {
            positions.retain(|at, _| target.contains_key(at));
        }
        if positions.is_empty() {
            sleep(wait).await;
            return Ok(None);
        }
        self.caller.limits.responses.check(FETCH_BYTES)?;
        let Polled { page, advanced, out_of_range, error } =
            self.fetcher.poll(&self.caller, &positions, size, wait).await?;
        self.reset(&out_of_range, "its position is out of range").await?;
        if page.is_empty() {
            advanced.iter().for_each(|(at, next)| self.positions.skip(at, *next));
            return error.map_or(Ok(None), Err);
        }
        if !wait.is_zero() && !page.has_at_least(self.settings.bytes_min) {
            drop(page);
            sleep(wait).await;
            return Ok(None);
        }
        let text = page.finish();
        let text = self.caller.limits.responses.reserve(text.len())?.attach(text);
        advanced.iter().for_each(|(at, next)| self.positions.advance(at, *next));
        Ok(Some(text))
    }

    /// Forgets the positions in topics that were deleted and created again. For a subscription, the coordinator does this.
    async fn follow_recreated_topics(&mut self) -> Result<(), ApiError> {
        let image = self.caller.image().await?;
        let current = |at: &TopicPartition, known| image.topic(&at.0).map_or(known, |topic| topic.id);
        if self.positions.assigned().all(|(at, known)| current(at, known) == known) {
            return Ok(());
        }
        self.change_to(self.positions.assigned().map(|(at, known)| (at.clone(), current(at, known))).gather())
    }

    /// Begins new partitions at their committed offsets.
    async fn find_positions(&mut self) -> Result<(), ApiError> {
        let unknown = self.positions.unknown();
        if unknown.is_empty() {
            return Ok(());
        }
        for (at, (offset, _)) in self.committed(&unknown).await? {
            self.positions.seek(&at, offset);
            self.positions.note_committed(&at, offset);
        }
        self.reset(&self.positions.unknown(), "the group has no committed offset").await
    }

    /// Applies `auto.offset.reset`. Partitions without a leader are left to the next poll.
    async fn reset(&mut self, partitions: &[TopicPartition], why: &str) -> Result<(), ApiError> {
        let Some((topic, partition)) = partitions.first() else { return Ok(()) };
        let no_policy = || illegal(format!("cannot read {topic}-{partition}: {why}, and auto.offset.reset is none"));
        let spec = self.settings.reset.ok_or_else(no_policy)?;
        let (found, _) = try_list_offsets(&self.caller, partitions, spec, self.settings.is_read_committed).await?;
        found.iter().for_each(|(at, offset)| self.positions.seek(at, *offset));
        Ok(())
    }
}
