//! A topology applied to the cluster's topics: the numbers of partitions of internal topics, the numbers of tasks, and what
//! keeps the application from running.
//!
//! ```text
//! orders (6) ─ subtopology 0 ─▶ by-customer-repartition ─┐
//!                                        customers (4) ──┴ subtopology 1, co-partitioned ─▶ totals-changelog
//! ```
//!
//! The repartition topic would get 6 partitions like its input, but must match `customers`, so it gets 4. A changelog has
//! one partition for each task of its subtopology: 4.

use super::super::Topics;
use super::super::consumer::group_hash;
use coreline_formats::cold::{Gather, Order};
use coreline_formats::error_code::{CommandError, ErrorCode};
use coreline_formats::protocol::streams_group::{
    CopartitionGroup, Status, StatusCode, Subtopology, TopicInfo, Topology,
};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

/// The largest number of tasks of a group. It bounds the memory of an assignment.
pub(super) const TASKS_MAX: usize = 100_000;

/// How often subtopologies are visited to find the numbers of partitions of repartition topics. Kafka Streams numbers them
/// in the direction of the data, so one round is usually enough.
const ROUNDS_MAX: usize = 64;

/// Numbers of partitions, by topic.
type Partitions = BTreeMap<Arc<str>, i32>;

/// The tasks of a subtopology: its partitions from 0 to `count`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct TaskRange {
    pub(super) subtopology: Arc<str>,
    pub(super) count: usize,
    /// Only tasks with state get standby replicas.
    pub(super) is_stateful: bool,
}

/// See the [module](self).
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct Configured {
    /// Changes with the ids and numbers of partitions of the topology's topics.
    pub(super) hash: i64,
    /// Why no tasks can be assigned; `None` if the topology is ready.
    pub(super) obstacle: Option<Status>,
    /// The internal topics that do not exist.
    pub(super) missing: Vec<TopicInfo>,
    /// Ordered by subtopology; empty unless the topology is ready.
    pub(super) tasks: Vec<TaskRange>,
    /// All topics; empty unless the topology is ready.
    pub(super) partitions: Partitions,
}

impl Configured {
    /// The number of tasks of a subtopology.
    pub(super) fn tasks_of(&self, subtopology: &str) -> Option<usize> {
        let at = self.tasks.binary_search_by(|range| (*range.subtopology).cmp(subtopology)).ok()?;
        Some(self.tasks[at].count)
    }
}

enum Failure {
    /// The topics do not suit the topology, but may later.
    Waits(Status),
    /// No topics could suit it.
    Invalid(&'static str),
}

fn misfit<T>(detail: String) -> Result<T, Failure> {
    Err(Failure::Waits(StatusCode::IncorrectlyPartitionedTopics.with(detail)))
}

/// Applies a topology whose subtopologies are ordered by id. The tasks of a member must fit a batch of `batch_bytes_max`.
///
/// # Errors
/// `STREAMS_INVALID_TOPOLOGY`.
pub(super) fn configure(
    topology: &Topology,
    topics: &dyn Topics,
    batch_bytes_max: usize,
) -> Result<Configured, CommandError> {
    let names: BTreeSet<&Arc<str>> = topology.topics().gather();
    let found: Vec<_> = names.into_iter().filter_map(|name| Some((name, topics.shape_of(name)?))).collect();
    let hash = group_hash(found.iter().flat_map(|(_, (id, partitions))| {
        let (high, low) = id.0.as_u64_pair();
        [high as i64, low as i64, i64::from(*partitions)]
    }));
    let existing = found.into_iter().map(|(name, (_, partitions))| (name.clone(), partitions)).gather();
    match plan(topology, &existing, batch_bytes_max) {
        Ok(configured) => Ok(Configured { hash, ..configured }),
        Err(Failure::Waits(status)) => Ok(Configured { hash, obstacle: Some(status), ..Configured::default() }),
        Err(Failure::Invalid(message)) => Err(CommandError::new(ErrorCode::StreamsInvalidTopology, message)),
    }
}

fn plan(topology: &Topology, existing: &Partitions, batch_bytes_max: usize) -> Result<Configured, Failure> {
    let all = &topology.subtopologies;
    let sources: BTreeSet<&Arc<str>> = all.iter().flat_map(|each| &each.source_topics).gather();
    let absent: Vec<_> = sources.iter().copied().filter(|name| !existing.contains_key(*name)).collect();
    if !absent.is_empty() {
        let detail = format!("Source topics {} are missing.", summary(&absent));
        return Err(Failure::Waits(StatusCode::MissingSourceTopics.with(detail)));
    }
    let mut partitions: Partitions = sources.iter().map(|name| ((*name).clone(), existing[*name])).gather();
    size_repartition_topics(all, &mut partitions)?;
    for each in all {
        each.copartition_groups.iter().try_for_each(|group| copartition(each, group, &mut partitions))?;
    }
    let mut tasks = Vec::with_capacity(all.len());
    for each in all {
        let count = widest_input(each, &partitions).ok_or(Failure::Invalid("A subtopology has no source topics."))?;
        // The changelog of a table may be its source topic.
        for changelog in each.state_changelog_topics.iter().filter(|topic| !sources.contains(&topic.name)) {
            let shared = partitions.entry(changelog.name.clone()).or_default();
            *shared = count.max(*shared);
        }
        let (subtopology, is_stateful) = (each.subtopology_id.clone(), !each.state_changelog_topics.is_empty());
        tasks.push(TaskRange { subtopology, count: usize::try_from(count).unwrap_or(0), is_stateful });
    }
    check_size(&tasks, batch_bytes_max)?;
    let mut missing = BTreeMap::new();
    for topic in all.iter().flat_map(|each| each.repartition_source_topics.iter().chain(&each.state_changelog_topics)) {
        let (name, expected) = (&topic.name, partitions[&topic.name]);
        match existing.get(name) {
            None => drop(missing.insert(name, TopicInfo { partitions: expected, ..topic.clone() })),
            Some(found) if *found == expected => {}
            Some(found) => {
                let detail = "has different number of partitions";
                return misfit(format!("Existing topic {name} {detail}: expected {expected}, found {found}"));
            }
        }
    }
    if missing.is_empty() {
        return Ok(Configured { tasks, partitions, ..Configured::default() });
    }
    let detail = format!("Internal topics are missing: {}", summary(&missing.keys().copied().collect::<Vec<_>>()));
    let obstacle = Some(StatusCode::MissingInternalTopics.with(detail));
    Ok(Configured { obstacle, missing: missing.into_values().collect(), ..Configured::default() })
}

/// Names the first three topics, and counts the others.
fn summary(names: &[&Arc<str>]) -> String {
    let first = names.iter().take(3).map(|name| &***name).collect::<Vec<_>>().join(", ");
    if names.len() > 3 { format!("{first} and {} additional topics", names.len() - 3) } else { first }
}

fn widest_input(subtopology: &Subtopology, partitions: &Partitions) -> Option<i32> {
    subtopology.inputs().filter_map(|name| partitions.get(name)).copied().max()
}

/// Gives each repartition topic the number of partitions that the application asks for, or else that of the widest input of
/// the first subtopology that writes to it.
fn size_repartition_topics(all: &[Subtopology], partitions: &mut Partitions) -> Result<(), Failure> {
    let repartitioned = || all.iter().flat_map(|each| &each.repartition_source_topics);
    partitions.extend(repartitioned().filter(|t| t.partitions > 0).map(|t| (t.name.clone(), t.partitions)));
    let mut open: Vec<&Subtopology> = all.iter().collect();
    // Ids are decimal numbers.
    open.order_by_key(|each| each.subtopology_id.len());
    for _ in 0..ROUNDS_MAX {
        let before = open.len();
        open.retain(|each| {
            let sinks = &each.repartition_sink_topics;
            let Some(count) = widest_input(each, partitions) else {
                return sinks.iter().any(|name| !partitions.contains_key(name));
            };
            for name in sinks {
                partitions.entry(name.clone()).or_insert(count);
            }
            false
        });
        if open.len() == before {
            break;
        }
    }
    if !open.is_empty() {
        return Err(Failure::Invalid(
            "Failed to compute number of partitions for all repartition topics. There may be loops in the topology that \
             cannot be resolved.",
        ));
    }
    if repartitioned().any(|topic| !partitions.contains_key(&topic.name)) {
        return Err(Failure::Invalid(
            "Failed to compute number of partitions for all repartition topics, because a repartition source topic is \
             never used as a sink topic.",
        ));
    }
    Ok(())
}

/// Gives all topics of a co-partition group the same number of partitions: that of its source topics, or else the one that
/// the application asks for, or else the highest.
fn copartition(each: &Subtopology, group: &CopartitionGroup, partitions: &mut Partitions) -> Result<(), Failure> {
    fn pick<'a, T>(all: &'a [T], positions: &[i16]) -> Result<Vec<&'a T>, Failure> {
        let picked = positions.iter().map(|at| all.get(usize::try_from(*at).ok()?)).collect::<Option<_>>();
        picked.ok_or(Failure::Invalid("A copartition group refers to a topic that its subtopology does not have."))
    }
    let sources = pick(&each.source_topics, &group.source_topics)?;
    let internal = pick(&each.repartition_source_topics, &group.repartition_source_topics)?;
    let fixed = || internal.iter().filter(|topic| topic.partitions > 0);
    let deciding = if sources.is_empty() { fixed().map(|topic| &topic.name).collect() } else { sources };
    let counts: BTreeMap<&Arc<str>, i32> = deciding.into_iter().map(|name| (name, partitions[name])).gather();
    let highest = internal.iter().map(|topic| partitions[&topic.name]).max();
    let Some(count) = counts.values().next().copied().or(highest) else { return Ok(()) };
    if counts.values().any(|other| *other != count) {
        let all: Vec<String> = counts.iter().map(|(name, count)| format!("{name}={count}")).collect();
        return misfit(format!("Following topics do not have the same number of partitions: [{{{}}}]", all.join(", ")));
    }
    if let Some(TopicInfo { name, partitions: asked, .. }) = fixed().find(|topic| topic.partitions != count) {
        return misfit(format!(
            "Number of partitions [{asked}] of repartition topic [{name}] doesn't match number of partitions [{count}] \
             of the source topic."
        ));
    }
    partitions.extend(internal.iter().map(|topic| (topic.name.clone(), count)));
    Ok(())
}

/// Checks that there are not too many tasks. One member may get all of them, and its record must fit a batch: it has up to
/// 8 bytes for a task, each subtopology in up to 4 lists, and a key with 2 ids of up to 32 KiB.
fn check_size(tasks: &[TaskRange], batch_bytes_max: usize) -> Result<(), Failure> {
    let count: usize = tasks.iter().map(|range| range.count).sum();
    let bytes = 8 * count + tasks.iter().map(|range| 4 * (range.subtopology.len() + 16)).sum::<usize>();
    if count > TASKS_MAX {
        misfit(format!("The topology has {count} tasks, but a group may have at most {TASKS_MAX}."))
    } else if bytes + (66 << 10).min(batch_bytes_max / 2) > batch_bytes_max {
        misfit(format!("The assignment of {count} tasks would exceed max.message.bytes of __consumer_offsets."))
    } else {
        Ok(())
    }
}
