//! A member of a share group that reads one topic, for `coreline consume --share` and the demo.

use super::Groups;
use crate::fetched_records::Fetched;
use crate::in_words::printable;
use crate::leaders::{Leaders, Topics, trouble};
use crate::offset_reset::{Target, plan};
use crate::{Outage, error_message};
use coreline_connection::{FetchedBatches, Member, Membership, OffsetSpec};
use coreline_formats::Error;
use coreline_formats::cold::Gather;
use coreline_formats::error_code::ErrorCode;
use coreline_formats::ids::{PartitionId, PartitionIndex, TopicId, mix};
use coreline_formats::protocol::share::FETCH_VERSION;
use coreline_formats::protocol::share::{AcknowledgeType, Acknowledgement, FetchLimits, ShareRequest};
use coreline_formats::protocol::share::{CLOSE, OPEN};
use kafka_protocol::messages::share_fetch_response::PartitionData;
use std::collections::{BTreeMap, BTreeSet};
use std::hash::{BuildHasher, RandomState};
use std::time::{Duration, Instant};

/// The most records that one poll acquires.
const RECORDS_MAX: u64 = 500;
const BYTES_MAX: i32 = 8 << 20;
/// The pause after a failure that passes.
const PAUSE: Duration = Duration::from_millis(200);

/// The share session with one broker.
#[derive(Debug, Default)]
struct Session {
    /// The epoch of the next request.
    epoch: i32,
    partitions: BTreeSet<PartitionId>,
    /// The offsets that the member holds, and what the next request says about them.
    held: BTreeMap<PartitionId, BTreeMap<i64, AcknowledgeType>>,
}

/// Reads a topic as a member of a share group. What the caller does not acknowledge before the next poll is released.
pub struct ShareReader {
    groups: Groups,
    leaders: Leaders,
    topic: String,
    member: Member,
    next_heartbeat: Instant,
    assigned: Vec<PartitionId>,
    /// By the node id of the broker.
    sessions: BTreeMap<i32, Session>,
    /// True if the leaders must be looked up.
    is_stale: bool,
    polls: usize,
    outage: Outage,
}

impl ShareReader {
    /// Creates a member, which joins with its first poll. A group that is new to the topic and has no members begins at
    /// `start`; otherwise `share.auto.offset.reset` decides.
    pub fn new(
        mut groups: Groups,
        mut leaders: Leaders,
        (group, topic): (&str, &str),
        start: OffsetSpec,
    ) -> Result<Self, Error> {
        let partitions = leaders.partitions(&Topics::Named(vec![topic.to_owned()]))?;
        let is_idle = groups.find(group)?.is_none_or(|found| found.state == "Empty");
        if is_idle
            && !groups
                .share_offsets(group)?
                .iter()
                .any(|((name, _), progress)| name == topic && progress.start.is_some())
        {
            let target = match start {
                OffsetSpec::Earliest => Target::Earliest,
                OffsetSpec::Latest => Target::Latest,
                OffsetSpec::At(ms) => Target::Time(ms),
            };
            // That fails without a leader. A partition that is left out would begin at its end later.
            let offsets = plan(&mut groups, target, &partitions, &BTreeMap::new())?.offsets;
            // If another member has joined meanwhile, it has set the offsets.
            if let Err(why) = groups.alter_share_offsets(group, &offsets)
                && groups.share_offsets(group)?.keys().all(|(name, _)| name != topic)
            {
                return Err(why.about(printable(group)));
            }
        }
        Ok(Self::joining(groups, leaders, (group, topic)))
    }

    /// Creates a member, which joins with its first poll. `share.auto.offset.reset` decides where a new group begins.
    pub fn joining(mut groups: Groups, leaders: Leaders, (group, topic): (&str, &str)) -> Self {
        groups.do_not_repeat();
        let random = RandomState::new().hash_one(std::process::id());
        Self {
            groups,
            leaders,
            topic: topic.to_owned(),
            member: Member::new(group, format!("{random:016x}{:016x}", mix(random))),
            next_heartbeat: Instant::now(),
            assigned: Vec::new(),
            sessions: BTreeMap::new(),
            is_stale: false,
            polls: 0,
            outage: Outage::default(),
        }
    }

    /// Sends the acknowledgements, and acquires at most `records` records. Waits up to `wait` for the first.
    pub fn poll(&mut self, wait: Duration, records: u64) -> Result<Vec<Fetched>, Error> {
        let mut parts = Vec::new();
        match self.try_poll(wait, records.min(RECORDS_MAX) as i32, &mut parts) {
            Ok(()) => self.outage.end(),
            Err(error) if error.is_transient() => {
                self.outage.note(error.message());
                self.is_stale = true;
                std::thread::sleep(PAUSE);
            }
            Err(error) => return Err(error),
        }
        Ok(parts)
    }

    fn try_poll(&mut self, wait: Duration, mut records: i32, parts: &mut Vec<Fetched>) -> Result<(), Error> {
        if Instant::now() >= self.next_heartbeat {
            self.heartbeat()?;
        }
        if self.is_stale {
            self.leaders.refresh(Some(&[&self.topic]))?;
            self.is_stale = false;
        }
        let mut wanted: BTreeMap<i32, BTreeSet<PartitionId>> =
            self.sessions.keys().map(|node| (*node, BTreeSet::new())).gather();
        let mut result = Ok(());
        for id in &self.assigned {
            match self.leaders.of(&self.topic, id.index.0) {
                Ok(node) => drop(wanted.entry(node).or_default().insert(*id)),
                Err(error) => result = Err(error),
            }
        }
        let mut wanted: Vec<_> = wanted.into_iter().collect();
        let Some(first) = self.polls.checked_rem(wanted.len()) else {
            std::thread::sleep(wait);
            return result;
        };
        self.polls += 1;
        wanted.rotate_left(first);
        let wait_ms = (wait.as_millis() / wanted.len() as u128) as i32;
        for (node, partitions) in wanted {
            let max_wait_ms = if parts.is_empty() { wait_ms } else { 0 };
            let limits =
                FetchLimits { max_wait_ms, min_bytes: 1, max_bytes: BYTES_MAX, max_records: records, acquire_mode: 1 };
            let before = parts.len();
            result = result.and(self.fetch(node, Some(partitions), limits, parts));
            records -= parts[before..].iter().map(|part| part.records.len() as i32).sum::<i32>();
        }
        result
    }

    fn heartbeat(&mut self) -> Result<(), Error> {
        let (request, group) = (self.member.share_heartbeat(&self.topic), self.member.group());
        let response = self.groups.call_coordinator(group, |client| client.call(&request), |a| a.error_code)?;
        let why =
            format!("{}: {}", printable(group), error_message(response.error_code, response.error_message.as_ref()));
        match self.member.advanced(response.error_code, response.member_epoch) {
            Ok(Membership::Member) => {}
            Ok(Membership::Rejoin) => return Err(Error::transient(why)),
            Err(_) => return Err(why.into()),
        }
        self.next_heartbeat =
            Instant::now() + Duration::from_millis(response.heartbeat_interval_ms.unsigned_abs().into());
        if let Some(assignment) = response.assignment {
            let topics = assignment.topic_partitions.into_iter();
            let id = |topic, index| PartitionId { topic: TopicId(topic), index: PartitionIndex(index) };
            self.assigned = topics
                .flat_map(|each| each.partitions.into_iter().map(move |index| id(each.topic_id, index)))
                .collect();
            self.is_stale = true;
        }
        Ok(())
    }

    /// Sends one request of the session with a broker. Without `partitions`, it closes the session.
    fn fetch(
        &mut self,
        node: i32,
        partitions: Option<BTreeSet<PartitionId>>,
        limits: FetchLimits,
        parts: &mut Vec<Fetched>,
    ) -> Result<(), Error> {
        // After a failure there is no session, and the broker releases the records.
        let Session { epoch, partitions: before, held } = self.sessions.remove(&node).unwrap_or_default();
        let partitions = partitions.filter(|partitions| !partitions.is_empty());
        let mut request = ShareRequest {
            group: Some(self.member.group().to_owned()),
            member: Some(self.member.id().to_owned()),
            epoch: if partitions.is_some() { epoch } else { CLOSE },
            fetch: Some(limits),
            partitions: partitions.iter().flatten().map(|id| (*id, Some(Vec::new()))).gather(),
            ..ShareRequest::default()
        };
        request.forgotten = before.into_iter().filter(|id| !request.partitions.contains_key(id)).collect();
        for (id, offsets) in held {
            let each = offsets.into_iter().map(|(offset, kind)| Acknowledgement { first: offset, last: offset, kind });
            request.partitions.insert(id, Some(each.collect()));
        }
        let response = self.leaders.call(node, |client| client.call_requiring(&request.to_fetch(), FETCH_VERSION))?;
        if response.error_code != 0 {
            self.leaders.close(node);
            let why = format!(
                "{}: {}",
                self.member.group(),
                error_message(response.error_code, response.error_message.as_ref())
            );
            let is_lost = matches!(
                ErrorCode::from(response.error_code),
                ErrorCode::ShareSessionNotFound
                    | ErrorCode::InvalidShareSessionEpoch
                    | ErrorCode::ShareSessionLimitReached
            );
            return Err(if is_lost { Error::transient(why) } else { why.into() });
        }
        let (mut held, mut result) = (BTreeMap::new(), Ok(()));
        for topic in response.responses {
            for data in topic.partitions {
                let id = PartitionId { topic: TopicId(topic.topic_id), index: PartitionIndex(data.partition_index) };
                result = result.and(self.take(data, held.entry(id).or_default(), parts));
            }
        }
        if let Some(partitions) = partitions {
            self.sessions.insert(node, Session { epoch: epoch.checked_add(1).unwrap_or(OPEN + 1), partitions, held });
        }
        result
    }

    /// Adds the acquired records of a partition to `parts` and to `held`.
    fn take(
        &self,
        data: PartitionData,
        held: &mut BTreeMap<i64, AcknowledgeType>,
        parts: &mut Vec<Fetched>,
    ) -> Result<(), Error> {
        let (topic, partition) = (self.topic.clone(), data.partition_index);
        if data.acknowledge_error_code != 0 {
            let why = error_message(data.acknowledge_error_code, data.acknowledge_error_message.as_ref());
            tracing::warn!(
                "{topic}-{partition}: records may be delivered again, because their acknowledgement failed: {why}"
            );
        }
        if data.error_code != 0 {
            return Err(trouble(&format!("{topic}-{partition}"), data.error_code));
        }
        let Some(from) = data.acquired_records.first().map(|range| range.first_offset) else { return Ok(()) };
        let offsets = data.acquired_records.iter().flat_map(|range| range.first_offset..=range.last_offset);
        held.extend(offsets.map(|offset| (offset, AcknowledgeType::Release)));
        let batches = data.records.unwrap_or_default();
        let batches =
            FetchedBatches { topic, partition, error_code: 0, high_watermark: -1, batches, aborted: Vec::new() };
        let mut part = Fetched::decode(batches, from)?;
        // What has no record in the batches that could be read is a gap.
        held.range_mut(..part.next_offset.unwrap_or(from)).for_each(|(_, kind)| *kind = AcknowledgeType::Gap);
        part.records
            .retain(|record| held.get_mut(&record.offset).map(|kind| *kind = AcknowledgeType::Release).is_some());
        part.deliveries = data.acquired_records.iter().map(|range| (range.last_offset, range.delivery_count)).gather();
        parts.push(part);
        Ok(())
    }

    /// Notes what to say about a record of the last poll.
    pub fn acknowledge(&mut self, partition: i32, offset: i64, kind: AcknowledgeType) {
        let held = self.sessions.values_mut().flat_map(|session| &mut session.held);
        let of_partition = held.filter(|(id, _)| id.index.0 == partition);
        of_partition.filter_map(|(_, offsets)| offsets.get_mut(&offset)).for_each(|noted| *noted = kind);
    }

    /// Returns true if the group has finished all records of the member's partitions.
    pub fn is_drained(&mut self) -> bool {
        let holds_nothing = self.sessions.values().flat_map(|session| session.held.values()).all(BTreeMap::is_empty);
        let is_drained = |all: BTreeMap<_, super::share::Progress>| {
            self.assigned
                .iter()
                .all(|id| all.get(&(self.topic.clone(), id.index.0)).is_some_and(|each| each.lag == Some(0)))
        };
        holds_nothing
            && !self.assigned.is_empty()
            && self.groups.share_offsets(self.member.group()).is_ok_and(is_drained)
    }

    /// Returns for how long requests have been failing.
    pub fn outage(&self) -> Duration {
        self.outage.duration()
    }

    /// Sends the last acknowledgements, and leaves the group.
    pub fn close(&mut self) -> Result<(), Error> {
        let mut result = Ok(());
        for node in self.sessions.keys().copied().collect::<Vec<_>>() {
            result = result.and(self.fetch(node, None, FetchLimits::default(), &mut Vec::new()));
        }
        if self.member.epoch() > 0 {
            self.member = self.member.leaving();
            // If this fails, the member is removed after its session timeout.
            let _ = self.heartbeat();
        }
        result
    }
}
