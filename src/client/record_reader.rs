//! Reads partitions from their leaders, without a group. Reading goes on where it was after a broker has restarted, and
//! includes partitions that are added meanwhile.

use super::fetched_records::Fetched;
use super::groups::TopicPartition;
use super::leaders::{Leaders, Topics, trouble};
use super::{Outage, RETRY, error_reason};
use clap::ValueEnum;
use coreline_connection::{Client, FetchLimits, FetchedBatches, Marks, OffsetSpec, Positions};
use coreline_formats::cold::Gather;
use coreline_formats::error_code::ErrorCode;
use coreline_formats::{Error, failure};
use std::collections::{BTreeMap, BTreeSet};
use std::time::{Duration, Instant};

/// The time between two looks for new partitions.
pub(crate) const LOOK_FOR_PARTITIONS: Duration = Duration::from_secs(30);
/// The time between two looks for topics while none exists.
const LOOK_FOR_TOPIC: Duration = Duration::from_millis(250);
/// A topic that is missing for this time was deleted.
const GONE_AFTER: Duration = Duration::from_secs(10);
/// Bytes of each partition in one response: the default of Kafka's `max.partition.fetch.bytes`.
pub const PARTITION_BYTES: i32 = 1 << 20;

/// The position at which reading begins.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Start {
    /// An offset that the broker looks up; the end offset if it finds none.
    Spec(OffsetSpec),
    /// A fixed offset.
    Offset(i64),
    /// This number of offsets before the end offset.
    Last(i64),
}

/// The isolation level for transactional records.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
#[value(rename_all = "snake_case")]
pub enum IsolationLevel {
    /// Only records of committed transactions, up to the first open transaction.
    ReadCommitted,
    /// All records.
    ReadUncommitted,
}

/// How a [`Reader`] reads.
#[derive(Clone, Copy, Debug)]
pub struct ReadOptions {
    pub isolation_level: IsolationLevel,
    /// Where reading goes on in a partition whose log no longer has the position; `None` makes that an error.
    pub reset: Option<OffsetSpec>,
    /// Bytes of each partition in one response.
    pub partition_bytes: i32,
}

/// Reads partitions.
pub struct Reader {
    leaders: Leaders,
    options: ReadOptions,
    /// The next offset to read.
    positions: Offsets,
    /// The end offsets when reading began.
    ends: Offsets,
    /// Where to begin, until all leaders have answered where that is.
    begin: Option<Start>,
    /// The partitions whose leaders have not answered that yet.
    waiting: BTreeSet<TopicPartition>,
    /// The offsets of a group, which have precedence over `begin`.
    committed: Offsets,
    /// Where partitions without such an offset have begun, unless at their first record, and where others were reset to.
    begun: Offsets,
    /// The topics whose new partitions are read, too, and the time of the next look for them.
    followed: Option<(Topics, Instant)>,
    /// An error that is returned after the records that came with it.
    failed: Option<Error>,
    outage: Outage,
    /// Records that are not committed get their marks.
    marks: bool,
}

type Offsets = BTreeMap<TopicPartition, i64>;
/// Decodes the batches of a partition from an offset on. Returns the offset after the last one, if there is one, with the result.
type Decode<T> = fn(FetchedBatches, i64, &Marks) -> Result<(Option<i64>, T), Error>;

impl Reader {
    /// Creates a reader without partitions.
    pub fn new(leaders: Leaders, options: ReadOptions) -> Self {
        Self {
            leaders,
            options,
            positions: Offsets::new(),
            ends: Offsets::new(),
            begin: None,
            waiting: BTreeSet::new(),
            committed: Offsets::new(),
            begun: Offsets::new(),
            followed: None,
            failed: None,
            outage: Outage::default(),
            marks: false,
        }
    }

    /// Makes a reader with [`IsolationLevel::ReadUncommitted`] mark the records that are not committed. It then fetches those of
    /// transactions twice.
    #[must_use]
    pub fn with_marks(self) -> Self {
        Self { marks: !self.is_read_committed(), ..self }
    }

    /// Returns the metadata, to look up partitions.
    pub fn leaders(&mut self) -> &mut Leaders {
        &mut self.leaders
    }

    /// Reads these partitions from now on, from `start`.
    pub fn assign(&mut self, partitions: Vec<TopicPartition>, start: Start) {
        self.positions = partitions.into_iter().map(|partition| (partition, 0)).gather();
        self.waiting = self.positions.keys().cloned().gather();
        self.committed.clear();
        self.begun.clear();
        self.ends.clear();
        self.begin = Some(start);
        self.followed = None;
    }

    /// Reads new partitions of these topics, too, from their first offset.
    pub fn follow(&mut self, topics: Topics) {
        let pause = if self.positions.is_empty() { LOOK_FOR_TOPIC } else { LOOK_FOR_PARTITIONS };
        self.followed = Some((topics, Instant::now() + pause));
    }

    /// Reads these partitions from now on: each from its offset in `committed`. Partitions without an offset there
    /// begin at `otherwise`. So do those whose log no longer has it, unless the options reset to the earliest offset.
    pub fn resume(
        &mut self,
        partitions: Vec<TopicPartition>,
        committed: Offsets,
        otherwise: OffsetSpec,
    ) -> Result<(), Error> {
        self.assign(partitions, Start::Spec(otherwise));
        self.committed = committed;
        match self.seek(Start::Spec(otherwise)) {
            // The next polls ask again.
            Err(error) if error.is_transient() => Ok(()),
            sought => sought,
        }
    }

    /// Sets the positions of the partitions that wait for that, as far as their leaders answer: one lost broker must
    /// not keep the others from being read.
    fn seek(&mut self, start: Start) -> Result<(), Error> {
        let (mut by_leader, mut trouble) = (BTreeMap::<i32, Vec<TopicPartition>>::new(), None);
        for (topic, partition) in &self.waiting {
            match self.leaders.of(topic, *partition) {
                Ok(node) => by_leader.entry(node).or_default().push((topic.clone(), *partition)),
                Err(without_leader) => trouble = Some(without_leader),
            }
        }
        for partitions in by_leader.into_values() {
            if let Err(error) = self.seek_in(&partitions, start) {
                trouble = Some(error);
            }
        }
        if let Some(trouble) = trouble {
            return Err(trouble);
        }
        self.begin = None;
        Ok(())
    }

    /// Sets the positions of partitions that have the same leader.
    fn seek_in(&mut self, partitions: &[TopicPartition], start: Start) -> Result<(), Error> {
        let ends = self.list_offsets(partitions, OffsetSpec::Latest)?;
        let found = match start {
            Start::Offset(_) | Start::Spec(OffsetSpec::Latest) => Offsets::new(),
            Start::Spec(spec) => self.list_offsets(partitions, spec)?,
            Start::Last(_) => self.list_offsets(partitions, OffsetSpec::Earliest)?,
        };
        let committed = self.committed_in(partitions)?;
        for partition in partitions {
            let end = ends.get(partition).copied().unwrap_or(0);
            let found = found.get(partition).copied().filter(|offset| *offset >= 0);
            let at = match start {
                Start::Offset(offset) => offset,
                // Without a record that has such a timestamp, reading begins at the end.
                Start::Spec(_) => found.unwrap_or(end),
                Start::Last(count) => (end - count).max(found.unwrap_or(0)),
            };
            if !committed.contains_key(partition) && !matches!(start, Start::Spec(OffsetSpec::Earliest)) {
                self.begun.insert(partition.clone(), at);
            }
            let at = committed.get(partition).copied().unwrap_or(at);
            self.positions.insert(partition.clone(), at);
            self.ends.insert(partition.clone(), end);
            self.waiting.remove(partition);
        }
        Ok(())
    }

    /// Returns the committed offsets of partitions, as far as their logs still have them.
    fn committed_in(&mut self, partitions: &[TopicPartition]) -> Result<Offsets, Error> {
        let known = |partition: &TopicPartition| Some((partition.clone(), *self.committed.get(partition)?));
        let mut committed: Offsets = partitions.iter().filter_map(known).gather();
        if committed.is_empty() {
            return Ok(committed);
        }
        let first = self.list_offsets(partitions, OffsetSpec::Earliest)?;
        // A member that read all records may have committed an offset after the last stable one.
        let last = self.leaders.offsets(partitions, OffsetSpec::Latest, false).all()?;
        committed.retain(|partition, offset| {
            let start = first.get(partition).copied().unwrap_or(0);
            if (start..=last.get(partition).copied().unwrap_or(0)).contains(offset) {
                return true;
            }
            tracing::warn!("{}-{}: the committed offset {offset} is out of range", partition.0, partition.1);
            *offset = start;
            matches!(self.options.reset, Some(OffsetSpec::Earliest))
        });
        Ok(committed)
    }

    /// Returns, once, the positions that a group must commit even without records: its next lookup would find later ones.
    pub(crate) fn take_begun(&mut self) -> Offsets {
        std::mem::take(&mut self.begun)
    }

    /// True if all records that existed when reading began have been read.
    pub fn at_end(&self) -> bool {
        self.begin.is_none()
            && self.positions.iter().all(|(partition, at)| self.ends.get(partition).is_none_or(|end| at >= end))
    }

    /// Returns how long a broker has not answered.
    pub fn outage(&self) -> Duration {
        self.outage.duration()
    }

    /// Fetches the next records. Waits up to `wait` for the first byte. Returns no records while a broker does not
    /// answer.
    pub fn poll(&mut self, wait: Duration) -> Result<Vec<Fetched>, Error> {
        self.poll_with(wait, |part, from, marks| {
            Fetched::decode_marked(part, from, marks).map(|part| (part.next_offset, part))
        })
    }

    /// Does the same for a caller that decodes the batches itself. The first one may begin before the position.
    pub fn poll_batches(&mut self, wait: Duration) -> Result<Vec<FetchedBatches>, Error> {
        self.poll_with(wait, |part, _, _| {
            let last = part.complete().map_while(Result::ok).last();
            Ok((last.map(|batch| batch.header.next_offset().0), part))
        })
    }

    fn poll_with<T>(&mut self, wait: Duration, decode: Decode<T>) -> Result<Vec<T>, Error> {
        if let Some(why) = self.failed.take() {
            return Err(why);
        }
        let sought = self.begin.map_or(Ok(()), |start| self.seek(start));
        self.look_for_partitions();
        let (found, mut trouble) = self.fetch(wait, decode);
        if trouble.as_ref().is_none_or(Error::is_transient) {
            trouble = sought.err().or(trouble);
        }
        match trouble {
            None => self.outage.end(),
            Some(error) if error.is_transient() => {
                self.outage.note(error.message());
                if found.is_empty() {
                    std::thread::sleep(RETRY.min(wait));
                }
                self.failed = self.refresh().err();
            }
            Some(error) if found.is_empty() => return Err(error),
            Some(error) => self.failed = Some(error),
        }
        Ok(found)
    }

    /// Requests the metadata again, after trouble with a leader. Leaves out a topic that was deleted, and fails if no
    /// other is left.
    fn refresh(&mut self) -> Result<(), Error> {
        let names: BTreeSet<&str> = self.positions.keys().map(|(topic, _)| topic.as_str()).gather();
        let names: Vec<&str> = names.into_iter().collect();
        // If the request fails, the next fetch shows whether the trouble has passed.
        let Ok(cluster) = self.leaders.refresh(Some(&names)) else { return Ok(()) };
        let code = ErrorCode::UnknownTopicOrPartition.code();
        let missing = names.iter().find(|name| cluster.topics.get(**name).is_none_or(|t| t.error_code == code));
        let missing = missing.map(|name| (*name).to_owned());
        let Some(topic) = missing.filter(|_| self.outage.duration() > GONE_AFTER) else { return Ok(()) };
        let why = format!("{topic}: {}", error_reason(code, Some("the topic was deleted")));
        self.positions.retain(|(name, _), _| *name != topic);
        self.waiting.retain(|(name, _)| *name != topic);
        if self.positions.is_empty() {
            return Err(why.into());
        }
        tracing::warn!("{why}; continuing with the other topics");
        Ok(())
    }

    fn look_for_partitions(&mut self) {
        let due = self.followed.as_ref().filter(|(_, due)| *due <= Instant::now());
        let Some(topics) = due.map(|(topics, _)| topics.clone()) else { return };
        let found = self.leaders.partitions(&topics).unwrap_or_default();
        let new: Vec<TopicPartition> = found.into_iter().filter(|p| !self.positions.contains_key(p)).collect();
        // If the broker does not answer, the next look finds them.
        let first = self.list_offsets(&new, OffsetSpec::Earliest).unwrap_or_default();
        self.positions.extend(first);
        self.follow(topics);
    }

    /// Fetches from all leaders. Returns what came, and the last trouble with a leader.
    fn fetch<T>(&mut self, wait: Duration, decode: Decode<T>) -> (Vec<T>, Option<Error>) {
        let (mut by_leader, mut trouble) = (BTreeMap::<i32, Positions>::new(), None);
        for (at, offset) in &self.positions {
            let (topic, partition) = at;
            if self.waiting.contains(at) {
                continue;
            }
            match self.leaders.of(topic, *partition) {
                Ok(node) => {
                    by_leader.entry(node).or_default().entry(topic.clone()).or_default().insert(*partition, *offset);
                }
                Err(without_leader) => trouble = Some(without_leader),
            }
        }
        if self.positions.is_empty() {
            // No topic matches yet.
            std::thread::sleep(wait);
        }
        let wait = wait / u32::try_from(by_leader.len().max(1)).unwrap_or(u32::MAX);
        let limits = FetchLimits { wait, partition_bytes: self.options.partition_bytes };
        let (is_read_committed, marks, mut found) = (self.is_read_committed(), self.marks, Vec::new());
        for (node, positions) in by_leader {
            let request = |client: &mut Client| {
                if marks {
                    return client.fetch_marked(&positions, limits);
                }
                client.read_committed(is_read_committed);
                Ok(client.fetch_batches(&positions, limits)?.into_iter().map(|part| (part, Marks::new())).collect())
            };
            let fetched = match self.leaders.call(node, request) {
                Ok(fetched) => fetched,
                Err(error) => {
                    trouble = Some(error);
                    continue;
                }
            };
            for (part, marks) in fetched {
                match self.accept(part, &marks, decode) {
                    Ok(part) => found.extend(part),
                    Err(error) => trouble = Some(error),
                }
            }
        }
        (found, trouble)
    }

    fn is_read_committed(&self) -> bool {
        self.options.isolation_level == IsolationLevel::ReadCommitted
    }

    /// Decodes the records of a partition, and moves the position behind them. Returns `None` if the partition has an error that
    /// the next fetch will not meet again.
    fn accept<T>(&mut self, part: FetchedBatches, marks: &Marks, decode: Decode<T>) -> Result<Option<T>, Error> {
        let key = (part.topic.clone(), part.partition);
        let name = format!("{}-{}", part.topic, part.partition);
        match part.error_code {
            0 => {
                let Some(at) = self.positions.get_mut(&key) else { return Ok(None) };
                let (next, part) = decode(part, *at, marks)?;
                *at = next.unwrap_or(*at);
                Ok(Some(part))
            }
            code if code == ErrorCode::OffsetOutOfRange.code() => {
                let at = self.positions.get(&key).copied().unwrap_or(0);
                let error = || failure!("{name}: offset {at} is out of range (OFFSET_OUT_OF_RANGE)");
                let reset = self.options.reset.ok_or_else(error)?;
                let mut look_up =
                    |spec| self.list_offsets(std::slice::from_ref(&key), spec).map(|o| o.get(&key).copied());
                // The end counts if no record is as young as the wanted one. In this order, none is skipped.
                let end = look_up(OffsetSpec::Latest)?;
                let next = look_up(reset)?.and_then(|found| if found < 0 { end } else { Some(found) });
                let next = next.ok_or_else(error)?;
                tracing::warn!("{name}: offset {at} is out of range; resuming at offset {next}");
                self.begun.insert(key.clone(), next);
                self.positions.insert(key, next);
                Ok(None)
            }
            code => Err(trouble(&name, code)),
        }
    }

    /// Looks up an offset of each of the partitions.
    fn list_offsets(&mut self, partitions: &[TopicPartition], spec: OffsetSpec) -> Result<Offsets, Error> {
        self.leaders.offsets(partitions, spec, self.is_read_committed()).all()
    }
}
