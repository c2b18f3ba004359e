//! Reads partitions as a member of a group: joins it, sends its heartbeats, and commits what was processed. After the
//! broker has restarted, it goes on as the same member.

use super::fetched_records::Fetched;
use super::group_member::GroupMember;
use super::groups::TopicPartition;
use super::leaders::Topics;
use super::record_reader::{LOOK_FOR_PARTITIONS, Reader};
use super::{Outage, RETRY};
use coreline_connection::{Commit, Membership, OffsetSpec};
use coreline_formats::Error;
use std::collections::BTreeMap;
use std::time::{Duration, Instant};

/// The default of Kafka's `auto.commit.interval.ms`.
pub const COMMIT_INTERVAL: Duration = Duration::from_secs(5);
/// The default of Kafka's `session.timeout.ms`.
pub const SESSION_TIMEOUT_MS: i32 = 45_000;

/// How a [`GroupReader`] begins and commits.
#[derive(Clone, Copy, Debug)]
pub struct GroupOptions {
    /// Where to begin in partitions without a committed offset.
    pub otherwise: OffsetSpec,
    /// The time between two commits; `None` commits nothing.
    pub commit_interval: Option<Duration>,
}

pub struct GroupReader {
    member: GroupMember,
    reader: Reader,
    topics: Topics,
    options: GroupOptions,
    /// The partitions of the topics when the member joined.
    known: Vec<TopicPartition>,
    /// Positions behind the processed records, since the member joined.
    processed: BTreeMap<TopicPartition, Commit<'static>>,
    next_look: Instant,
    next_commit: Instant,
    has_partitions: bool,
    joined: bool,
    rebalancing: Duration,
    outage: Outage,
}

impl GroupReader {
    /// Creates a reader that joins the group with its first poll.
    pub fn new(member: GroupMember, reader: Reader, topics: Topics, options: GroupOptions) -> Self {
        let now = Instant::now();
        Self {
            member,
            reader,
            topics,
            options,
            known: Vec::new(),
            processed: BTreeMap::new(),
            next_look: now,
            next_commit: now,
            has_partitions: false,
            joined: false,
            rebalancing: Duration::ZERO,
            outage: Outage::default(),
        }
    }

    /// Notes that the first `count` records of a partition's part were processed: the next commit includes them.
    pub fn processed(&mut self, part: &Fetched, count: usize) {
        let last = count.checked_sub(1).and_then(|last| part.records.get(last));
        // Control batches and compacted records may follow the last record, or come alone.
        let end = if count == part.records.len() { part.next_offset } else { None };
        let Some(next) = end.or(last.map(|last| last.offset + 1)) else { return };
        let leader_epoch = last.map_or(-1, |last| last.leader_epoch);
        self.processed.insert((part.topic.clone(), part.partition), Commit { leader_epoch, ..Commit::at(next) });
    }

    /// True if the member has joined, and has read all records that existed then.
    pub fn at_end(&self) -> bool {
        self.joined && self.reader.at_end()
    }

    /// Returns how long a broker has not answered.
    pub fn outage(&self) -> Duration {
        self.outage.duration().max(self.reader.outage())
    }

    /// Returns the time that was spent on joining the group.
    pub fn rebalancing(&self) -> Duration {
        self.rebalancing
    }

    /// Fetches the next records. Waits up to `wait` for the first byte, and longer during a rebalance.
    pub fn poll(&mut self, wait: Duration) -> Result<Vec<Fetched>, Error> {
        match self.stay_member() {
            Ok(()) => self.outage.end(),
            Err(error) if error.is_transient() => {
                self.outage.note(error.message());
                std::thread::sleep(RETRY.min(wait));
                return Ok(Vec::new());
            }
            Err(error) => return Err(error),
        }
        if self.joined && self.has_partitions {
            let parts = self.reader.poll(wait);
            self.note_begun();
            return parts;
        }
        if self.joined {
            std::thread::sleep(wait);
        }
        Ok(Vec::new())
    }

    /// Joins the group if needed, sends a heartbeat, and commits, each when it is due.
    fn stay_member(&mut self) -> Result<(), Error> {
        if !self.joined {
            self.join()?;
        }
        let mut membership = self.member.heartbeat()?;
        if self.next_look <= Instant::now() {
            self.next_look = Instant::now() + LOOK_FOR_PARTITIONS;
            if self.reader.leaders().partitions(&self.topics)? != self.known {
                membership = Membership::Rejoin;
            }
        }
        if self.next_commit <= Instant::now() || membership == Membership::Rejoin {
            self.next_commit = Instant::now() + self.options.commit_interval.unwrap_or(COMMIT_INTERVAL);
            if self.commit()? == Membership::Rejoin {
                membership = Membership::Rejoin;
            }
        }
        self.joined = membership == Membership::Member;
        Ok(())
    }

    fn join(&mut self) -> Result<(), Error> {
        let started = Instant::now();
        self.known = self.reader.leaders().partitions(&self.topics)?;
        let mut names: Vec<String> = self.known.iter().map(|(topic, _)| topic.clone()).collect();
        names.dedup();
        let assigned = self.member.join(&names)?;
        let partitions = assigned.into_iter().flat_map(|(t, list)| list.into_iter().map(move |p| (t.clone(), p)));
        let partitions: Vec<TopicPartition> = partitions.collect();
        self.has_partitions = !partitions.is_empty();
        self.processed.clear();
        self.reader.resume(partitions, self.member.committed()?, self.options.otherwise)?;
        self.note_begun();
        self.next_look = Instant::now() + LOOK_FOR_PARTITIONS;
        self.rebalancing += started.elapsed();
        self.joined = true;
        Ok(())
    }

    fn note_begun(&mut self) {
        self.processed.extend(self.reader.take_begun().into_iter().map(|(partition, at)| (partition, Commit::at(at))));
    }

    fn commit(&mut self) -> Result<Membership, Error> {
        if self.options.commit_interval.is_none() {
            return Ok(Membership::Member);
        }
        let membership = self.member.commit(&self.processed)?;
        // Positions that have not changed need no other commit.
        self.processed.clear();
        Ok(membership)
    }

    /// Commits what was processed, and leaves the group.
    pub fn close(&mut self) -> Result<(), Error> {
        if !self.joined {
            return Ok(());
        }
        self.joined = false;
        let committed = self.commit();
        self.member.leave()?;
        committed?;
        Ok(())
    }
}
