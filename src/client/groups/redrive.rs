//! Has a share group deliver the records of its dead letters again, for `coreline group redrive` and the console.
//!
//! The leader of each share-partition remembers the letters that it has redriven, so every request can be repeated.

use super::Groups;
use super::dead_letters::{self, DeadLetter, RecordId, Source};
use crate::in_words::{counted, not_found, printable};
use crate::leaders::{Leaders, may_find_leader};
use crate::settings::{Extra, Kind};
use crate::{Admin, ClusterAccess, check_code, error_reason, refused_with_reason};
use coreline_formats::cold::{Gather, Order};
use coreline_formats::error_code::ErrorCode;
use coreline_formats::protocol::share::redrive::{Letter, Position, RedriveRequest, Verdict};
use coreline_formats::{Error, failure};
use std::collections::{BTreeMap, BTreeSet};
use std::ops::RangeInclusive;
use std::sync::Arc;
use std::time::{Duration, Instant};
use uuid::Uuid;

const TOPIC_SETTING: &str = "errors.deadletterqueue.topic.name";
/// The pause after a round in which no letter has advanced.
const PAUSE: Duration = Duration::from_millis(200);

/// Which letters are redriven. An empty list does not restrict them.
#[derive(Clone, Debug, Default)]
pub struct Selection {
    /// The topics of the records, each with some of its partitions or with all.
    pub topics: Vec<(String, Option<Vec<i32>>)>,
    /// The offsets of the records.
    pub offsets: Vec<RangeInclusive<i64>>,
    /// The letters were written from this time on, and before that one; in milliseconds since the epoch.
    pub since_ms: Option<i64>,
    pub until_ms: Option<i64>,
    /// Only this number of records, those with the oldest letters.
    pub records_max: Option<usize>,
    /// The topic that has the letters, if it is not that of the group's settings.
    pub dead_letter_topic: Option<String>,
    /// Only the letters in these partitions of that topic, up to and including these positions.
    pub last_letters: Option<BTreeMap<i32, Position>>,
}

/// Parses an offset, or a range such as `10-19`.
pub fn parse_offsets(text: &str) -> Result<RangeInclusive<i64>, Error> {
    let (first, last) = text.split_once('-').unwrap_or((text, text));
    let range = first.trim().parse().and_then(|first| Ok(first..=last.trim().parse()?));
    range.ok().filter(|range| !range.is_empty()).ok_or_else(|| "expected an offset, or a range such as 10-19".into())
}

impl Selection {
    fn reaches(&self, source: &Source, letter: &DeadLetter) -> bool {
        let last_letters = self.last_letters.as_ref();
        last_letters.is_none_or(|all| all.get(&source.letters_partition).is_some_and(|last| letter.position <= *last))
    }

    fn has(&self, source: &Source, letter: &DeadLetter) -> bool {
        let is_named = |(topic, partitions): &(String, Option<Vec<i32>>)| {
            *topic == source.topic && partitions.as_ref().is_none_or(|all| all.contains(&source.partition))
        };
        (self.topics.is_empty() || self.topics.iter().any(is_named))
            && (self.offsets.is_empty() || self.offsets.iter().any(|range| range.contains(&letter.record.offset)))
            && self.reaches(source, letter)
            && self.since_ms.is_none_or(|since| since <= letter.time_ms)
            && self.until_ms.is_none_or(|until| letter.time_ms < until)
    }
}

/// How far a letter has come.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Status {
    NotSelected,
    /// It was redriven before.
    Earlier,
    /// Its record is in the log.
    Ready,
    Redriven,
    /// Its record cannot be delivered, for this reason.
    Gone(&'static str),
    /// It is not redriven for this reason, and a later run can do that.
    Left(Arc<str>),
}

/// Limits a redrive.
#[derive(Clone, Copy)]
pub struct Limits<'a> {
    /// How long it waits while no letter advances.
    pub patience: Duration,
    /// The number of letters of the group that it may keep in memory.
    pub letters_max: usize,
    /// Returns false if it must end.
    pub may_go_on: &'a dyn Fn() -> bool,
}

#[derive(Debug)]
struct Entry {
    letter: DeadLetter,
    status: Status,
    /// True while the current step has no final answer about it.
    is_open: bool,
}

/// The letters of a group, and what has become of them.
#[derive(Debug)]
pub struct Redrive {
    group: String,
    /// The name of the dead-letter topic.
    pub topic: String,
    topic_id: Uuid,
    /// The number of records in it that name the group, and are no valid letters.
    pub invalid: usize,
    has_members: bool,
    entries: BTreeMap<Source, Vec<Entry>>,
}

fn dead_letter_topic(access: &ClusterAccess, group: &str) -> Result<String, Error> {
    let mut client = access.connect()?;
    let mut results = Admin::new(&mut client).describe_configs(Kind::Group, &[group], None, Extra::Nothing)?;
    let described = results.pop().unwrap_or_default();
    check_code(described.error_code, described.error_message.as_ref())
        .map_err(|why| why.about(format_args!("failed to read the settings of {}", printable(group))))?;
    let name = described.configs.into_iter().find(|setting| setting.name.as_str() == TOPIC_SETTING);
    let name =
        name.and_then(|setting| setting.value).map(|name| name.trim().to_owned()).filter(|name| !name.is_empty());
    name.ok_or_else(|| {
        failure!(
            "{} has no dead-letter topic: set {TOPIC_SETTING}, or name the topic that has its letters",
            printable(group)
        )
    })
}

impl Redrive {
    /// Reads the letters of a group, and asks the brokers which of the selected ones can be redriven. Changes nothing.
    pub fn plan(access: &ClusterAccess, group: &str, selection: &Selection, limits: Limits<'_>) -> Result<Self, Error> {
        let mut groups = Groups::connect(&access.servers, &access.options)?;
        let listed = groups.find(group)?.ok_or_else(|| not_found("group", group))?;
        if listed.kind != super::share::SHARE {
            return Err(failure!("{} is not a share group: only those have dead letters", printable(group)));
        }
        let has_members = !groups.describe_as(&listed.kind, group)?.members.is_empty();
        let topic = selection.dead_letter_topic.clone().map_or_else(|| dead_letter_topic(access, group), Ok)?;
        let check = |letters| match letters <= limits.letters_max && (limits.may_go_on)() {
            true => Ok(()),
            false => Err(failure!("{topic} has too many letters: use the command line")),
        };
        let leaders = Leaders::connect(&access.servers, &access.options)?;
        let letters = dead_letters::read(leaders, (&topic, group), limits.patience, &check)?;
        let entries = letters.by_source.into_iter().map(|(source, all)| {
            // A failover can write two letters for one record. They stay together, so that it is delivered once.
            let records: BTreeSet<RecordId> =
                all.iter().filter(|each| selection.has(&source, each)).map(|each| each.record).gather();
            let entry = |letter: DeadLetter| Entry {
                is_open: records.contains(&letter.record) && selection.reaches(&source, &letter),
                letter,
                status: Status::NotSelected,
            };
            let entries = all.into_iter().map(entry).collect();
            (source, entries)
        });
        let (group, topic_id, invalid) = (group.to_owned(), letters.topic_id, letters.invalid);
        let mut redrive = Self { group, topic, topic_id, invalid, has_members, entries: entries.gather() };
        // Read after the letters, so that it has the partitions of them all.
        let mut read = groups.share_offsets(&redrive.group)?;
        read.retain(|_, progress| progress.start.is_some());
        // The broker would begin a share-partition for a forged letter.
        let is_read = |source: &Source| read.contains_key(&(source.topic.clone(), source.partition));
        redrive.run(access, limits, true, &is_read)?;
        selection.records_max.into_iter().for_each(|most| redrive.keep_oldest(most));
        Ok(redrive)
    }

    fn keep_oldest(&mut self, mut most: usize) {
        let ready = self.entries.iter_mut().flat_map(|(source, all)| all.iter_mut().map(move |entry| (source, entry)));
        let mut ready: Vec<_> = ready.filter(|(_, entry)| entry.status == Status::Ready).collect();
        ready.order_by_key(|(_, entry)| entry.letter.time_ms);
        let mut kept = BTreeSet::new();
        for (source, entry) in ready {
            if most > 0 && kept.insert((source, entry.letter.record)) {
                most -= 1;
            } else if !kept.contains(&(source, entry.letter.record)) {
                entry.status = Status::NotSelected;
            }
        }
    }

    /// Redrives the letters that are ready. While a partition is full, it waits for the group's consumers.
    pub fn apply(&mut self, access: &ClusterAccess, limits: Limits<'_>) -> Result<(), Error> {
        self.entries.values_mut().flatten().for_each(|entry| entry.is_open = entry.status == Status::Ready);
        self.run(access, limits, false, &|_| true)
    }

    /// Returns the selected letters.
    pub fn letters(&self) -> impl Iterator<Item = (&Source, &DeadLetter, &Status)> {
        let all = self
            .entries
            .iter()
            .flat_map(|(source, all)| all.iter().map(move |each| (source, &each.letter, &each.status)));
        all.filter(|(.., status)| **status != Status::NotSelected)
    }

    /// Returns the number of letters whose status `select` chooses.
    pub fn count(&self, select: impl Fn(&Status) -> bool) -> usize {
        self.letters().filter(|(.., status)| select(status)).count()
    }

    /// Fails if letters are left for a later run.
    pub fn check_complete(&self) -> Result<(), Error> {
        let mut left = self.letters().filter_map(|(source, _, status)| match status {
            Status::Left(why) => Some((source, why)),
            _ => None,
        });
        let Some((Source { topic, partition, .. }, why)) = left.next() else { return Ok(()) };
        Err(failure!(
            "{} left; redrive again to continue. {topic}-{partition}: {why}",
            counted(left.count() + 1, "letter")
        ))
    }

    /// Sends the open letters in rounds, so that a partition that is full or unavailable does not hold up the others.
    fn run(
        &mut self,
        access: &ClusterAccess,
        limits: Limits<'_>,
        validate_only: bool,
        is_read: &dyn Fn(&Source) -> bool,
    ) -> Result<(), Error> {
        let leaders = Leaders::connect(&access.servers, &access.options)?;
        let request = RedriveRequest { group: self.group.clone(), validate_only, ..RedriveRequest::default() };
        let mut sender = Sender { leaders, request, has_members: self.has_members, may_go_on: limits.may_go_on };
        let (mut advanced, mut open_before) = (Instant::now(), usize::MAX);
        loop {
            for (source, entries) in self.entries.iter_mut().filter(|(_, all)| all.iter().any(|each| each.is_open)) {
                sender.request.letters_in = (self.topic_id, source.letters_partition);
                let Err(error) = sender.send(source, entries, is_read(source)) else { continue };
                if error.code().is_some_and(is_about_group) {
                    return Err(error);
                }
                let why: Arc<str> = Arc::from(error.message());
                for entry in entries.iter_mut().filter(|entry| entry.is_open) {
                    (entry.status, entry.is_open) = (Status::Left(Arc::clone(&why)), error.is_transient());
                }
                // The leader may have changed. If this fails, so does the next request, and tells why.
                let _ = sender.leaders.refresh(Some(&[]));
            }
            let open = self.entries.values().flatten().filter(|entry| entry.is_open).count();
            if open == 0 || !(limits.may_go_on)() {
                return Ok(());
            }
            if open < std::mem::replace(&mut open_before, open) {
                advanced = Instant::now();
            } else if advanced.elapsed() >= limits.patience {
                return Ok(());
            } else {
                std::thread::sleep(PAUSE);
            }
        }
    }
}

/// Returns true if all partitions would get this error.
fn is_about_group(code: i16) -> bool {
    matches!(ErrorCode::from(code), ErrorCode::GroupAuthorizationFailed | ErrorCode::UnsupportedVersion)
}

/// Returns the open letters with their indexes, in the order of the topic, except that those of one record are neighbours.
fn open_letters(entries: &[Entry]) -> Vec<(usize, Letter)> {
    let (mut from, mut first_of, mut open) = (Position::default(), BTreeMap::new(), Vec::new());
    for (index, Entry { letter, status, is_open }) in entries.iter().enumerate() {
        let DeadLetter { position, record, .. } = *letter;
        if *is_open {
            let letter = Letter { position, from, offset: record.offset, epoch: record.epoch };
            open.push((*first_of.entry(record).or_insert(index), index, letter));
        }
        if !matches!(status, Status::Earlier | Status::Redriven) {
            from = position.next();
        }
    }
    open.order_by_key(|(first, ..)| *first);
    open.into_iter().map(|(_, index, letter)| (index, letter)).collect()
}

/// Sends letters to the leaders of their records.
struct Sender<'a> {
    leaders: Leaders,
    request: RedriveRequest,
    has_members: bool,
    may_go_on: &'a dyn Fn() -> bool,
}

impl Sender<'_> {
    /// Sends the open letters of a source until one must wait. The error is about all that are still open.
    fn send(&mut self, source: &Source, entries: &mut [Entry], is_read: bool) -> Result<(), Error> {
        let topic_id = self.topic_id(&source.topic)?;
        for entry in entries.iter_mut().filter(|entry| entry.is_open) {
            let why = match (topic_id, entry.letter.record.topic_id) {
                (None, _) => "its topic was deleted",
                (Some(now), Some(then)) if now != then => "its topic was deleted and created again",
                _ if !is_read => "the group does not read its partition",
                _ => continue,
            };
            (entry.status, entry.is_open) = (Status::Gone(why), false);
        }
        let request = &mut self.request;
        (request.topic, request.topic_id) = (source.topic.clone(), topic_id.unwrap_or_default());
        (request.partition, request.oldest) = (source.partition, entries[0].letter.position);
        let open = open_letters(entries);
        let mut rest = &open[..];
        while !rest.is_empty() {
            let most = rest.len().min(RedriveRequest::LETTERS_MAX);
            let ends_record = |end: &usize| rest.get(*end).is_none_or(|next| next.1.offset != rest[end - 1].1.offset);
            let some = rest.split_off(..(1..=most).rfind(ends_record).unwrap_or(most)).unwrap_or_default();
            let mut wait = None;
            for ((index, _), verdict) in some.iter().zip(self.call(source, some)?) {
                match self.status(verdict) {
                    Ok(status) => (entries[*index].status, entries[*index].is_open) = (status, false),
                    Err(error) => wait = Some(error),
                }
            }
            wait.map_or(Ok(()), Err)?;
        }
        Ok(())
    }

    /// Returns the id of a topic; `None` if it does not exist.
    fn topic_id(&mut self, topic: &str) -> Result<Option<Uuid>, Error> {
        self.check_time()?;
        if !self.leaders.cluster().topics.contains_key(topic) {
            self.leaders.refresh(Some(&[topic]))?;
        }
        let found = self.leaders.cluster().topics.get(topic).ok_or("the Metadata response lacks the topic")?;
        match found.error_code {
            0 => Ok(Some(found.id)),
            code if code == ErrorCode::UnknownTopicOrPartition.code() => Ok(None),
            code => Err(trouble(code, None)),
        }
    }

    fn check_time(&self) -> Result<(), Error> {
        if (self.may_go_on)() { Ok(()) } else { Err("the time for one page is over".into()) }
    }

    fn call(&mut self, source: &Source, letters: &[(usize, Letter)]) -> Result<Vec<Verdict>, Error> {
        self.check_time()?;
        self.request.letters = letters.iter().map(|(_, letter)| *letter).collect();
        let leader = self.leaders.of(&source.topic, source.partition)?;
        let response = self.leaders.call(leader, |client| client.call_version(&self.request, 0));
        let response = response.map_err(|why| {
            why.about("no response from the leader, which must be a Coreline broker that can redrive")
        })?;
        if response.error_code != 0 {
            return Err(trouble(response.error_code, response.error_message.as_deref()));
        }
        let verdicts: Option<Vec<Verdict>> = response.verdicts.into_iter().map(Verdict::from_code).collect();
        verdicts.filter(|all| all.len() == letters.len()).ok_or_else(|| "invalid RedriveRecords response".into())
    }

    fn status(&self, verdict: Verdict) -> Result<Status, Error> {
        let full = "the partition has reached share.partition.max.record.locks or its memory limit";
        match verdict {
            Verdict::Earlier if self.request.validate_only => Ok(Status::Earlier),
            Verdict::Redriven | Verdict::Unfinished if self.request.validate_only => Ok(Status::Ready),
            // The letter was ready, so `Earlier` comes from a request whose response was lost, or from a concurrent run.
            Verdict::Redriven | Verdict::Unfinished | Verdict::Earlier => Ok(Status::Redriven),
            Verdict::Deleted => Ok(Status::Gone("retention or DeleteRecords has removed the record")),
            Verdict::Compacted => Ok(Status::Gone("compaction has removed the record")),
            Verdict::Truncated => Ok(Status::Gone("the record was truncated from the log, as by an unclean election")),
            Verdict::Full if self.has_members => {
                Err(Error::transient(format!("{full}, and its consumers finish no records")))
            }
            Verdict::Full => Err(failure!("{full}: start consumers")),
            Verdict::Later => {
                Err(Error::transient("the log or the dead-letter topic is not available: see `coreline status`"))
            }
            Verdict::TooScattered => {
                Err("too many letters between redriven ones are left: redrive them, or delete them from their topic"
                    .into())
            }
        }
    }
}

fn trouble(code: i16, message: Option<&str>) -> Error {
    let passes =
        may_find_leader(code) || [ErrorCode::RequestTimedOut, ErrorCode::UnknownTopicId].contains(&code.into());
    if passes { Error::transient(error_reason(code, message)) } else { refused_with_reason(code, message) }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn spans_cover_no_letter_that_is_left_and_the_letters_of_a_record_stay_together() {
        // The position of each letter, the offset of its record, and its status.
        let table = [
            (2, 70, Status::Earlier),
            (5, 71, Status::Ready),
            (6, 72, Status::NotSelected),
            (8, 73, Status::Ready),
            (9, 74, Status::Redriven),
            (12, 71, Status::Ready),
        ];
        let entries = table.map(|(at, offset, status)| {
            let (position, record) =
                (Position { epoch: 0, offset: at }, RecordId { offset, topic_id: None, epoch: -1 });
            let letter = DeadLetter { position, record, time_ms: 0, deliveries: None, is_rejected: true, key: None };
            Entry { letter, is_open: status == Status::Ready, status }
        });
        let open = open_letters(&entries).into_iter().map(|(_, each)| (each.from.offset, each.position.offset));
        assert_eq!(open.collect::<Vec<_>>(), [(0, 5), (9, 12), (7, 8)]);
    }

    #[test]
    fn offsets_are_numbers_or_ranges() {
        assert_eq!(["7", " 10 - 19"].map(parse_offsets), [Ok(7..=7), Ok(10..=19)]);
        assert!(["", "-1", "5-4", "1-", "x", "1--2"].iter().all(|text| parse_offsets(text).is_err()));
    }
}
