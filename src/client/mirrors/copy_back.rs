//! Rolls back an application: appends the records that were written here after a promotion to the source, and sets groups there
//! to the same records. It is a client of both clusters, because a mirror never changes its source.

mod matching;

use super::verify::check_source;
use crate::fetched_records::Record;
use crate::groups::{Groups, TopicPartition};
use crate::in_words::counted;
use crate::leaders::{Leaders, Topics};
use crate::offset_reset::{self, Offsets};
use crate::record_reader::{IsolationLevel, PARTITION_BYTES, ReadOptions, Reader, Start};
use crate::record_sender::{BUFFER_BYTES, LineError, SendOptions, Sender};
use crate::settings::{Kind, key_and_value};
use crate::topic_changes::Mode;
use crate::{Admin, ClusterAccess};
use coreline_connection::{Compression, ConnectOptions, NewRecord, OffsetSpec};
use coreline_formats::cold::Gather;
use coreline_formats::protocol::mirror::{MirrorRow, TopicRow, TopicStatus};
use coreline_formats::{Error, failure};
use matching::{Fingerprint, Habits, Matcher, timestamp};
use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use std::time::Duration;

/// How long one request may take, and how long a broker may be away.
pub const TIMEOUT: Duration = Duration::from_secs(60);
const POLL: Duration = Duration::from_millis(100);
const BATCH_BYTES: usize = 256 << 10;
const RETRIES: u32 = 100;

/// One of the two clusters.
struct Side {
    /// Its name in messages.
    name: &'static str,
    servers: String,
    options: ConnectOptions,
    reader: Reader,
    groups: Groups,
}

impl Side {
    fn connect(name: &'static str, servers: &str, options: ConnectOptions) -> Result<Self, Error> {
        let read = ReadOptions {
            isolation_level: IsolationLevel::ReadCommitted,
            reset: None,
            partition_bytes: PARTITION_BYTES,
        };
        let (leaders, groups) = (Leaders::connect(servers, &options)?, Groups::connect(servers, &options)?);
        Ok(Self { name, servers: servers.to_owned(), options, reader: Reader::new(leaders, read), groups })
    }

    /// Also finds their leaders.
    fn partitions(&mut self, topic: &str) -> Result<Vec<TopicPartition>, Error> {
        let found = self.reader.leaders().partitions(&Topics::Named(vec![topic.to_owned()]));
        found.map_err(|why| why.about(self.name))
    }

    fn offset(&mut self, at: &TopicPartition, spec: OffsetSpec, is_read_committed: bool) -> Result<i64, Error> {
        let found = self.reader.leaders().offsets(std::slice::from_ref(at), spec, is_read_committed).all();
        let found = found.map_err(|why| why.about(self.name))?;
        found.get(at).copied().ok_or_else(|| failure!("{} did not tell its offsets", self.name))
    }

    /// Returns the end of a partition. Fails if a transaction is open, because its records cannot be read yet.
    fn settled_end(&mut self, at: &TopicPartition) -> Result<i64, Error> {
        self.partitions(&at.0)?;
        let end = self.offset(at, OffsetSpec::Latest, false)?;
        match self.offset(at, OffsetSpec::Latest, true)? {
            stable if stable < end => Err(failure!(
                "{} has an open transaction at offset {stable}; stop its producer, and wait until it has ended",
                self.name
            )),
            _ => Ok(end),
        }
    }

    /// Passes the committed records in a range to `take`, as far as the log has them.
    fn read(
        &mut self,
        at: &TopicPartition,
        range: Range<i64>,
        mut take: impl FnMut(Record) -> Result<(), Error>,
    ) -> Result<(), Error> {
        self.partitions(&at.0)?;
        let start = range.start.max(self.offset(at, OffsetSpec::Earliest, false)?);
        if start >= range.end {
            return Ok(());
        }
        self.reader.assign(vec![at.clone()], Start::Offset(start));
        while !self.reader.at_end() {
            let fetched = self.reader.poll(POLL).map_err(|why| why.about(self.name))?;
            let records = fetched.into_iter().flat_map(|part| part.records);
            records.filter(|record| range.contains(&record.offset)).try_for_each(&mut take)?;
            if self.reader.outage() > TIMEOUT {
                return Err(failure!("{} has not responded for {} s", self.name, TIMEOUT.as_secs()));
            }
        }
        Ok(())
    }

    fn habits(&mut self, at: &TopicPartition) -> Result<Habits, Error> {
        self.partitions(&at.0)?;
        let leaders = self.reader.leaders();
        let node = leaders.of(&at.0, at.1)?;
        let all = Admin::new(leaders.client(node)?).settings(Kind::Topic, &at.0)?;
        let has =
            |key: &str, part: &str| all.iter().map(key_and_value).any(|(k, value)| k == key && value.contains(part));
        Ok(Habits {
            compacts: has("cleanup.policy", "compact"),
            sets_timestamps: has("message.timestamp.type", "LogAppendTime"),
        })
    }

    fn sender(&self, (topic, partition): &TopicPartition) -> Result<Sender, Error> {
        let options = SendOptions {
            topic: topic.clone(),
            partition: Some(*partition),
            // A record may fit max.message.bytes only if it is compressed.
            compression: Compression::Gzip,
            acks: -1,
            is_idempotent: true,
            batch_bytes: BATCH_BYTES,
            buffer_bytes: BUFFER_BYTES,
            retries: RETRIES,
            retry_backoff: POLL,
            delivery_timeout: TIMEOUT,
            skip_refused: false,
            connection: self.options.clone(),
        };
        Sender::open(&self.servers, options)
    }
}

/// What is to be done in one partition.
#[derive(Debug, Default)]
struct Task {
    /// False if groups only read it.
    is_copied: bool,
    /// The offset of each group here, and afterwards at the source.
    positions: BTreeMap<String, i64>,
}

/// The connections to both clusters. After any failure, a rollback can be repeated.
pub struct Rollback {
    here: Side,
    source: Side,
    /// The topics of all mirrors of the source.
    mirrored: BTreeMap<String, TopicRow>,
    is_dry_run: bool,
}

impl Rollback {
    /// Connects to the source of `mirror` and to this cluster, whose mirrors are `all`.
    pub fn connect(
        mirror: &MirrorRow,
        all: Vec<MirrorRow>,
        source_options: ConnectOptions,
        here: ClusterAccess,
        mode: Mode,
    ) -> Result<Self, Error> {
        let is_related = |other: &MirrorRow| other.source_cluster_id == mirror.source_cluster_id;
        let rows = all.into_iter().filter(is_related).flat_map(|other| other.topics);
        let mirrored = rows.map(|row| (row.name.clone(), row)).gather();
        let mut source = Side::connect("the source", &mirror.source, source_options)?;
        check_source(source.reader.leaders(), mirror)?;
        let here = Side::connect("this cluster", &here.servers, here.options)?;
        Ok(Self { here, source, mirrored, is_dry_run: mode == Mode::ValidateOnly })
    }

    /// Copies the records of some topics, and sets the offsets of some groups. Returns what was done. `note` gets the
    /// warnings at once, because a later group may fail.
    pub fn run(&mut self, topics: &[String], groups: &[String], note: impl Fn(String)) -> Result<Vec<String>, Error> {
        let mut counts: BTreeMap<String, usize> = BTreeMap::new();
        let mut positions: BTreeMap<String, Offsets> = groups.iter().map(|id| (id.clone(), Offsets::new())).gather();
        let again = |why: Error| why.reworded(|why| format!("{why}. The command can be repeated."));
        for (at, mut task) in self.plan(topics, groups)? {
            let count =
                self.carry_out(&at, &mut task).map_err(|why| again(why.about(format_args!("{}-{}", at.0, at.1))))?;
            if task.is_copied {
                *counts.entry(at.0.clone()).or_default() += count;
            }
            for (group, next) in task.positions {
                positions.entry(group).or_default().insert(at.clone(), next);
            }
        }
        let verb = if self.is_dry_run { "Would copy" } else { "Copied" };
        let copied =
            |(topic, count): (&String, &usize)| format!("{verb} {} of topic {topic}.", counted(count, "record"));
        let mut lines = Vec::from_iter(counts.iter().map(copied));
        for (group, offsets) in &positions {
            let line = self.set_offsets(group, offsets, &note);
            lines.push(line.map_err(|why| again(why.about(format_args!("group {group}"))))?);
        }
        Ok(lines)
    }

    /// Returns the offset up to which both clusters have the same records in a partition.
    fn common_end(&self, (topic, index): &TopicPartition) -> i64 {
        match self.mirrored.get(topic) {
            Some(row) if row.is_read_only() => i64::MAX,
            row => row.and_then(|row| row.partitions.iter().find(|p| p.index == *index)).map_or(0, |p| p.end),
        }
    }

    /// Checks all that can be checked before the first change.
    fn plan(&mut self, topics: &[String], groups: &[String]) -> Result<BTreeMap<TopicPartition, Task>, Error> {
        let mut tasks: BTreeMap<TopicPartition, Task> = BTreeMap::new();
        for topic in topics {
            if let Some(row) = self.mirrored.get(topic).filter(|row| row.state != TopicStatus::Promoted) {
                return Err(failure!("expected a topic that is promoted, but {topic} is {}; leave it out", row.state));
            }
            for at in self.here.partitions(topic)? {
                tasks.entry(at).or_default().is_copied = true;
            }
        }
        for group in groups {
            for side in [&mut self.here, &mut self.source] {
                if offset_reset::state_with_members(&mut side.groups, group)?.is_some() {
                    return Err(failure!("group {group} has members at {}; stop them", side.name));
                }
            }
            let offsets = offset_reset::committed(&mut self.here.groups, group)?;
            let is_share = self.here.groups.is_share_group(group)?;
            if !offsets.is_empty() && is_share != self.source.groups.is_share_group(group)? {
                return Err(failure!("group {group} is a share group in only one of the clusters; leave it out"));
            }
            for (at, offset) in offsets {
                tasks.entry(at).or_default().positions.insert(group.clone(), offset);
            }
        }
        let mut known = BTreeSet::new();
        for at in tasks.keys() {
            if !known.contains(at) {
                let found = self.source.partitions(&at.0);
                known.extend(found.map_err(|why| why.reworded(|why| format!("{why}; create the topic there")))?);
            }
            if !known.contains(at) {
                return Err(failure!("the source does not have partition {} of {}; add it there", at.1, at.0));
            }
        }
        Ok(tasks)
    }

    /// Returns the result, and the end of the partition at the source.
    fn compare<'a>(
        &mut self,
        at: &TopicPartition,
        here: &'a [Fingerprint],
        habits: Habits,
    ) -> Result<(Matcher<'a>, i64), Error> {
        let (from, end, mut matcher) = (self.common_end(at), self.source.settled_end(at)?, Matcher::new(here, habits));
        if end < from {
            return Err(failure!("the source ends at offset {end}, but the promotion was at {from}"));
        }
        self.source.read(at, from..end, |record| {
            matcher.add(&Fingerprint::of(&record, habits));
            Ok(())
        })?;
        Ok((matcher, end))
    }

    /// Appends the records with these offsets here to the source.
    fn append(&mut self, at: &TopicPartition, offsets: &[i64]) -> Result<(), Error> {
        let (Some(first), Some(last)) = (offsets.first(), offsets.last()) else { return Ok(()) };
        let mut sender = self.source.sender(at)?;
        let refused =
            |LineError { line, why, .. }| failure!("the source did not take the record with offset {line}: {why}");
        self.here.read(at, *first..last + 1, |record| {
            if offsets.binary_search(&record.offset).is_err() {
                return Ok(());
            }
            let timestamp_ms = timestamp(&record);
            let Record { offset, key, value, headers, .. } = record;
            sender.add(offset.unsigned_abs(), None, NewRecord { key, value, headers, timestamp_ms }).map_err(refused)
        })?;
        sender.flush_all().map_err(refused)
    }

    /// Copies a partition, and translates the positions in it. Returns the number of records that the source lacked.
    fn carry_out(&mut self, at: &TopicPartition, task: &mut Task) -> Result<usize, Error> {
        let from = self.common_end(at);
        if !task.is_copied && task.positions.values().all(|next| *next <= from) {
            return Ok(0);
        }
        // Another application may still write what the groups only read.
        let end = if task.is_copied { self.here.settled_end(at)? } else { i64::MAX };
        let (habits, mut here) = (self.source.habits(at)?, Vec::new());
        self.here.read(at, from..end, |record| {
            here.push(Fingerprint::of(&record, habits));
            Ok(())
        })?;
        let (mut matcher, mut source_end) = self.compare(at, &here, habits)?;
        let missing = if task.is_copied { matcher.missing() } else { Vec::new() };
        if !missing.is_empty() && !self.is_dry_run {
            self.append(at, &missing)?;
            (matcher, source_end) = self.compare(at, &here, habits)?;
            if !matcher.missing().is_empty() {
                return Err("the source does not return all records that were copied".into());
            }
        }
        for next in task.positions.values_mut().filter(|next| **next > from) {
            *next = matcher.position(*next).unwrap_or(source_end);
        }
        if task.is_copied && self.here.settled_end(at)? != end {
            return Err("a producer still writes to this cluster; stop it".into());
        }
        Ok(missing.len())
    }

    fn set_offsets(&mut self, group: &str, offsets: &Offsets, note: &impl Fn(String)) -> Result<String, Error> {
        let partitions = counted(offsets.len(), "partition");
        if offsets.is_empty() {
            return Ok(format!("Group {group} has no offsets here."));
        } else if self.is_dry_run {
            return Ok(format!("Would set the offsets of group {group} in {partitions}."));
        }
        let plan = offset_reset::within_logs(&mut self.source.groups, offsets)?;
        plan.limits.iter().for_each(|limit| note(format!("At the source, for group {group}, {limit}.")));
        offset_reset::apply(&mut self.source.groups, group, &plan.offsets)?;
        Ok(format!("Set the offsets of group {group} in {partitions}."))
    }
}
