//! Compares a mirror with its source. It reads both clusters as a consumer, so that the result does not depend on the mirror's
//! own state.

use crate::leaders::Leaders;
use crate::{Admin, check_code, error_name};
use coreline_cluster::controller::mirrors::{Extras, Link};
use coreline_connection::OffsetSpec::{self, Earliest, Latest};
use coreline_connection::{Client, ClientResult, FetchLimits, Positions};
use coreline_formats::log::batch::RecordBatchHeader;
use coreline_formats::protocol::mirror::{MirrorRow, ProblemKind, TopicRow, TopicStatus};
use coreline_formats::{Error, failure};
use coreline_mirror::report::Details;
use coreline_mirror::source_response_parsing::cluster_id_of;
use coreline_mirror::states::{Kind, State};
use coreline_mirror::topic_selection::Selection;
use coreline_mirror::verify::{Comparison, checked_headers};
use std::time::{Duration, Instant};

const FETCH_BYTES: i32 = 4 << 20;

/// How often one step of a partition may fail in a row: leaders change, and retention moves log starts.
const ATTEMPTS: u32 = 5;
const RETRY: Duration = Duration::from_secs(2);
/// How long the mirror gets to copy what the source had when the command began.
const CATCH_UP_WITHIN: Duration = Duration::from_secs(30);
const POLL: Duration = Duration::from_millis(100);

/// One partition in one cluster.
struct Side<'a> {
    leaders: &'a mut Leaders,
    topic: &'a str,
    index: i32,
}

impl Side<'_> {
    fn call<T>(&mut self, request: impl FnOnce(&mut Client) -> ClientResult<T>) -> Result<T, Error> {
        self.leaders.call(self.leaders.of(self.topic, self.index)?, request)
    }

    fn offset(&mut self, spec: OffsetSpec) -> Result<i64, Error> {
        let (topic, index) = (self.topic, self.index);
        let found = self.call(|client| client.list_offsets(topic, &[index], spec))?.remove(&index);
        found.ok_or("the response is empty")?.map_err(|code| Error::refused(code, error_name(code)))
    }

    fn headers(&mut self, offset: i64) -> Result<Vec<RecordBatchHeader>, Error> {
        let mut positions = Positions::new();
        positions.entry(self.topic.to_owned()).or_default().insert(self.index, offset);
        let limits = FetchLimits { wait: Duration::ZERO, partition_bytes: FETCH_BYTES };
        let found =
            self.call(|client| client.fetch_batches(&positions, limits))?.pop().ok_or("the response is empty")?;
        check_code(found.error_code, None)?;
        let headers = checked_headers(&found.batches).map_err(|error| error.to_string())?;
        let has_progress = headers.last().is_some_and(|last| last.next_offset().0 > offset);
        if has_progress { Ok(headers) } else { Err(failure!("no records were returned for offset {offset}")) }
    }

    fn is_compacted(&mut self) -> Result<bool, Error> {
        let node = self.leaders.of(self.topic, self.index)?;
        let policy = Admin::new(self.leaders.client(node)?).cleanup_policy(self.topic);
        Ok(policy.inspect_err(|_| self.leaders.close(node))?.contains("compact"))
    }
}

/// Compares from `next` on, up to the end that this cluster had at first. After an error, `next` says where to continue.
fn compare(
    source: &mut Side<'_>,
    here: &mut Side<'_>,
    last: Option<i64>,
    next: &mut i64,
    found: &mut Comparison,
) -> Result<(), Error> {
    // This cluster first: its end can only be behind what the source has a moment later.
    let (end, source_end, is_compacted) = (here.offset(Latest)?, source.offset(Latest)?, here.is_compacted()?);
    if source_end < end {
        found
            .difference
            .get_or_insert_with(|| format!("the source ends at offset {source_end}, this cluster at {end}"));
    }
    let (start, source_start, end) = (here.offset(Earliest)?, source.offset(Earliest)?, end.min(source_end));
    if start > source_start {
        found
            .difference
            .get_or_insert_with(|| format!("the source starts at offset {source_start}, this cluster at {start}"));
    }
    *next = (*next).max(start).max(source_start).max(last.map_or(0, |last| end - last));
    while *next < end {
        *next = found.add(&source.headers(*next)?, &here.headers(*next)?, *next..end, is_compacted);
    }
    Ok(())
}

/// Repeats a step for one partition after errors. The step returns with an error whether it has made progress before.
fn with_retries<T>(
    source: &mut Side<'_>,
    here: &mut Side<'_>,
    mut step: impl FnMut(&mut Side<'_>, &mut Side<'_>) -> Result<T, (Error, bool)>,
) -> Result<T, Error> {
    let mut failures = 0;
    loop {
        let (why, has_advanced) = match step(source, here) {
            Ok(done) => return Ok(done),
            Err(failure) => failure,
        };
        failures = if has_advanced { 1 } else { failures + 1 };
        if failures == ATTEMPTS {
            return Err(why.about(format_args!("cannot verify {}-{}", here.topic, here.index)));
        }
        std::thread::sleep(RETRY);
        for leaders in [&mut *source.leaders, &mut *here.leaders] {
            // If this fails, so does the next attempt, with its own reason.
            let _ = leaders.refresh(None);
        }
    }
}

/// Waits until this cluster has reached `source_end`, or until the deadline, and compares the partition.
fn compare_partition(
    source: &mut Side<'_>,
    here: &mut Side<'_>,
    last: Option<i64>,
    (source_end, deadline): (i64, Instant),
) -> Result<Comparison, Error> {
    let end = loop {
        let end = with_retries(source, here, |_, here| here.offset(Latest).map_err(|why| (why, false)))?;
        if end >= source_end || Instant::now() >= deadline {
            break end;
        }
        std::thread::sleep(POLL);
    };
    let (mut found, mut next) = (Comparison::default(), 0);
    with_retries(source, here, |source, here| {
        let before = next;
        compare(source, here, last, &mut next, &mut found).map_err(|why| (why, next > before))
    })?;
    if end < source_end {
        found.difference.get_or_insert_with(|| format!("offsets {end} to {} are not mirrored yet", source_end - 1));
    }
    Ok(found)
}

/// Returns why a topic is not the same as its source, whatever its records are.
fn known_difference(topic: &TopicRow, source_partitions: Option<usize>) -> Option<String> {
    let here = topic.partitions.len();
    match (source_partitions, &topic.note) {
        (None, _) => Some("the source does not have the topic".to_owned()),
        (Some(there), _) if there != here => Some(format!("the source has {there} partitions, this cluster {here}")),
        (_, Some(note)) => {
            Some(format!("{}: {note}", if topic.state == TopicStatus::Stopped { "stopped" } else { "warning" }))
        }
        (_, None) => None,
    }
}

/// Requests the metadata of all topics, and fails if they are not those of the mirror's source.
pub(super) fn check_source(source: &mut Leaders, mirror: &MirrorRow) -> Result<(), Error> {
    let reported = source.refresh(None)?.id.clone().unwrap_or_default();
    if cluster_id_of(&reported, &mirror.source_cluster_id, &mirror.source) != mirror.source_cluster_id {
        return Err(failure!(
            "{} does not lead to cluster {} from this machine",
            mirror.source,
            mirror.source_cluster_id
        ));
    }
    Ok(())
}

/// The topics of a mirror that are to be compared.
#[derive(Debug)]
pub struct Verification<'a> {
    mirror: &'a MirrorRow,
    details: &'a Details,
    topics: Vec<&'a TopicRow>,
    /// True if no topics were named, so that the mirror must also have all that it selects.
    is_of_all: bool,
}

/// The result of a [`Verification`].
#[derive(Debug)]
pub struct Verdict<'a> {
    /// By the name of the topic.
    pub comparisons: Vec<(&'a str, Comparison)>,
    /// Why the mirror is not the same as its source.
    pub failure: Option<String>,
}

impl<'a> Verification<'a> {
    /// Chooses the `named` topics, or all read-only ones if there are none.
    pub fn new(mirror: &'a MirrorRow, details: &'a Details, named: &[String]) -> Result<Self, Error> {
        let is_copy = |topic: &&TopicRow| {
            matches!(topic.state, TopicStatus::Copying | TopicStatus::Mirroring | TopicStatus::Stopped)
        };
        let mut topics: Vec<&TopicRow> = mirror.topics.iter().filter(is_copy).collect();
        if let Some(unknown) = named.iter().find(|name| !topics.iter().any(|topic| topic.name == **name)) {
            return Err(failure!("mirror {} has no read-only topic {unknown}", mirror.name));
        }
        topics.retain(|topic| named.is_empty() || named.contains(&topic.name));
        if topics.is_empty() {
            return Err(failure!("mirror {} has no read-only topics to verify", mirror.name));
        }
        Ok(Self { mirror, details, topics, is_of_all: named.is_empty() })
    }

    /// Compares all records, or only the `last` offsets of each partition.
    pub fn run(self, mut source: Leaders, mut here: Leaders, last: Option<i64>) -> Result<Verdict<'a>, Error> {
        let Self { mirror, details: Details { link, states }, topics, is_of_all } = self;
        check_source(&mut source, mirror)?;
        let existing = &here.refresh(None)?.topics;
        let following =
            states.iter().filter(|row| is_of_all && (row.kind, row.state) == (Kind::Topic, State::Following));
        // The states are those of all mirrors of the source, and some seconds old.
        let (filters, extras) = (link.filters.clone(), Extras { schemas: true, ..Extras::default() });
        let selection = Selection::of(&Link { topics: mirror.pattern.clone(), filters, extras, ..Link::default() })?;
        let is_due = |name: &&String| selection.has_topic(name) && source.cluster().topics.contains_key(*name);
        let missing = following.flat_map(|row| &row.names).filter(is_due).find(|name| !existing.contains_key(*name));
        let missing =
            missing.map(|name| format!("topic {name} has not been created here: see `coreline mirror describe`"));
        let mut targets = Vec::new();
        for row in topics {
            let (topic, mut ends) = (row.name.as_str(), Vec::new());
            let count = source.cluster().topics.get(topic).map(|topic| topic.leaders.len());
            for index in (0..).take(count.unwrap_or(0).min(row.partitions.len())) {
                let (source, here) =
                    (&mut Side { leaders: &mut source, topic, index }, &mut Side { leaders: &mut here, topic, index });
                ends.push(with_retries(source, here, |source, _| source.offset(Latest).map_err(|why| (why, false)))?);
            }
            targets.push((topic, known_difference(row, count), ends));
        }
        let (mut results, deadline) = (Vec::new(), Instant::now() + CATCH_UP_WITHIN);
        for (topic, difference, ends) in targets {
            let deadline = if difference.is_some() { Instant::now() } else { deadline };
            let mut total = Comparison { difference, ..Comparison::default() };
            for (index, end) in (0..).zip(ends) {
                let (source, here) =
                    (&mut Side { leaders: &mut source, topic, index }, &mut Side { leaders: &mut here, topic, index });
                let found = compare_partition(source, here, last, (end, deadline))?;
                (total.equal, total.compacted) = (total.equal + found.equal, total.compacted + found.compacted);
                total.difference =
                    total.difference.or(found.difference.map(|what| format!("partition {index}: {what}")));
            }
            results.push((topic, total));
        }
        let different = results.iter().filter(|(_, found)| found.difference.is_some()).count();
        let differences =
            (different > 0).then(|| format!("{different} of {} topics differ from their source", results.len()));
        let fails = |problem: &&String| match ProblemKind::from_wire(problem) {
            Some(ProblemKind::IdsDiffer) => true,
            Some(ProblemKind::Undecided) => is_of_all,
            None => false,
        };
        let conflict = || mirror.problems.iter().filter(fails).cloned().reduce(|all, next| format!("{all}. {next}"));
        Ok(Verdict { comparisons: results, failure: differences.or_else(conflict).or(missing) })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_topic_that_has_stopped_or_lacks_partitions_is_not_the_same() {
        let mut topic =
            TopicRow { state: TopicStatus::Mirroring, partitions: vec![Default::default()], ..Default::default() };
        assert_eq!(known_difference(&topic, Some(1)), None);
        assert_eq!(known_difference(&topic, Some(2)).as_deref(), Some("the source has 2 partitions, this cluster 1"));
        (topic.state, topic.note) = (TopicStatus::Stopped, Some("a gap".to_owned()));
        assert_eq!(known_difference(&topic, Some(1)).as_deref(), Some("stopped: a gap"));
    }
}
