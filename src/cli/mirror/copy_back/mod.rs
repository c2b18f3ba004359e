//! `coreline mirror copy-back`: appends the records that were written here after a promotion to the source, and sets groups there
//! to the same records. It is a client of both clusters, because a mirror never changes its source.

mod matching;

use super::{describe_one, is_read_only, output};
use crate::CommonArgs;
use crate::client_config::options_of_file;
use crate::dry_run::DryRun;
use crate::terminal::note;
use coreline_client::Admin;
use coreline_client::fetched_records::Record;
use coreline_client::groups::{Groups, TopicPartition};
use coreline_client::in_words::counted;
use coreline_client::leaders::{Leaders, Topics};
use coreline_client::mirrors::describe;
use coreline_client::offset_reset::{self, Offsets};
use coreline_client::record_reader::{IsolationLevel, PARTITION_BYTES, ReadOptions, Reader, Start};
use coreline_client::record_sender::{BUFFER_BYTES, LineError, SendOptions, Sender};
use coreline_client::settings::{Kind, key_and_value};
use coreline_connection::{Compression, ConnectOptions, NewRecord, OffsetSpec};
use coreline_formats::cold::Gather;
use coreline_formats::protocol::mirror::{MirrorRow, TopicRow};
use coreline_formats::{Error, failure};
use matching::{Fingerprint, Habits, Matcher, timestamp};
use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use std::path::PathBuf;
use std::time::Duration;

/// How long one request may take, and how long a broker may be away.
const TIMEOUT: Duration = Duration::from_secs(60);
const POLL: Duration = Duration::from_millis(100);
const BATCH_BYTES: usize = 256 << 10;
const RETRIES: u32 = 100;

#[derive(Debug, clap::Args)]
#[command(group(clap::ArgGroup::new("application").args(["topics", "groups"]).required(true).multiple(true)))]
pub(super) struct CopyBackArgs {
    /// The name of the mirror.
    name: String,
    /// Copy the committed records that this topic has got since its promotion. Can be repeated.
    #[arg(long = "topic", value_name = "TOPIC")]
    topics: Vec<String>,
    /// Let this group continue at the source with the first records that it has not read here. Can be repeated.
    #[arg(long = "group", value_name = "GROUP")]
    groups: Vec<String>,
    /// A properties file with the Kafka client settings for TLS and SASL at the source, for a user that may write there.
    #[arg(long, value_name = "FILE")]
    source_config: Option<PathBuf>,
    #[command(flatten)]
    pub(super) dry_run: DryRun,
}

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

struct Rollback {
    here: Side,
    source: Side,
    /// The topics of all mirrors of the source.
    mirrored: BTreeMap<String, TopicRow>,
    is_dry_run: bool,
}

impl Rollback {
    /// Returns the offset up to which both clusters have the same records in a partition.
    fn common_end(&self, (topic, index): &TopicPartition) -> i64 {
        match self.mirrored.get(topic) {
            Some(row) if is_read_only(row) => i64::MAX,
            row => row.and_then(|row| row.partitions.iter().find(|p| p.index == *index)).map_or(0, |p| p.end),
        }
    }

    /// Checks all that can be checked before the first change.
    fn plan(&mut self, args: &CopyBackArgs) -> Result<BTreeMap<TopicPartition, Task>, Error> {
        let mut tasks: BTreeMap<TopicPartition, Task> = BTreeMap::new();
        for topic in &args.topics {
            if let Some(row) = self.mirrored.get(topic).filter(|row| row.state != "promoted") {
                return Err(failure!("expected a topic that is promoted, but {topic} is {}; leave it out", row.state));
            }
            for at in self.here.partitions(topic)? {
                tasks.entry(at).or_default().is_copied = true;
            }
        }
        for group in &args.groups {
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

    fn set_offsets(&mut self, group: &str, offsets: &Offsets) -> Result<String, Error> {
        let partitions = counted(offsets.len(), "partition");
        if offsets.is_empty() {
            return Ok(format!("Group {group} has no offsets here."));
        } else if self.is_dry_run {
            return Ok(format!("Would set the offsets of group {group} in {partitions}."));
        }
        let plan = offset_reset::within_logs(&mut self.source.groups, offsets)?;
        plan.limits.iter().for_each(|limit| note(format_args!("At the source, for group {group}, {limit}.")));
        offset_reset::apply(&mut self.source.groups, group, &plan.offsets)?;
        Ok(format!("Set the offsets of group {group} in {partitions}."))
    }
}

pub(super) fn run(args: &CopyBackArgs, common: &CommonArgs) -> Result<String, Error> {
    let client = &mut common.connect(TIMEOUT)?;
    let (mirror, _) = describe_one(client, &args.name)?;
    let is_related = |other: &MirrorRow| other.source_cluster_id == mirror.source_cluster_id;
    let rows = describe(client, "")?.into_iter().filter(is_related).flat_map(|other| other.topics);
    let mirrored = rows.map(|row| (row.name.clone(), row)).gather();
    let options = options_of_file(args.source_config.as_deref(), TIMEOUT.into())?;
    let mut source = Side::connect("the source", &mirror.source, options)?;
    super::verify::check_source(source.reader.leaders(), &mirror)?;
    let here = Side::connect("this cluster", &common.bootstrap_server, common.options(TIMEOUT)?)?;
    let mut rollback = Rollback { here, source, mirrored, is_dry_run: args.dry_run.is_on };

    let mut counts: BTreeMap<String, usize> = BTreeMap::new();
    let mut groups: BTreeMap<String, Offsets> = args.groups.iter().map(|id| (id.clone(), Offsets::new())).gather();
    let again = |why: Error| why.reworded(|why| format!("{why}. The command can be repeated."));
    for (at, mut task) in rollback.plan(args)? {
        let count =
            rollback.carry_out(&at, &mut task).map_err(|why| again(why.about(format_args!("{}-{}", at.0, at.1))))?;
        if task.is_copied {
            *counts.entry(at.0.clone()).or_default() += count;
        }
        for (group, next) in task.positions {
            groups.entry(group).or_default().insert(at.clone(), next);
        }
    }
    let verb = if rollback.is_dry_run { "Would copy" } else { "Copied" };
    let copied = |(topic, count): (&String, &usize)| format!("{verb} {} of topic {topic}.", counted(count, "record"));
    let mut lines = Vec::from_iter(counts.iter().map(copied));
    for (group, offsets) in &groups {
        let line =
            rollback.set_offsets(group, offsets).map_err(|why| again(why.about(format_args!("group {group}"))))?;
        lines.push(line);
    }
    Ok(output::messages(&lines, common.json))
}
