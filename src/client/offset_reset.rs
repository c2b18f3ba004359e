//! Plans new offsets for a group without members: nothing is changed until they are committed.

use super::groups::{Groups, TopicPartition};
use coreline_connection::OffsetSpec;
use coreline_formats::cold::Gather;
use coreline_formats::{Error, failure};
use std::collections::BTreeMap;
use std::fmt;

/// An offset of each partition.
pub type Offsets = BTreeMap<TopicPartition, i64>;

/// Where a group reads on after a reset.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Target {
    /// At the first record.
    Earliest,
    /// At the end of the log.
    Latest,
    /// Where it is; partitions without a committed offset are reset to the end of the log.
    Current,
    /// At this offset, limited to the range of each log.
    Offset(i64),
    /// At the first record with this timestamp or a later one, in milliseconds since the epoch.
    Time(i64),
    /// So many records later, or earlier if the number is negative, limited to the range of each log.
    Shift(i64),
}

/// The new offsets of a group.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Plan {
    pub offsets: Offsets,
    /// Where they are not what was asked for.
    pub limits: Vec<Limit>,
}

/// Why a partition gets another offset than the one that was asked for.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Limit {
    /// The log does not reach so far. It gets the nearest offset.
    OfLog { partition: TopicPartition, wanted: i64, given: i64 },
    /// It has no record from that time on. It gets the end of the log.
    NoLaterRecord(TopicPartition),
}

impl fmt::Display for Limit {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::OfLog { partition: (topic, index), wanted, given } if given > wanted => {
                write!(f, "offset {wanted} of {topic}-{index} is below the log start offset, {given}")
            }
            Self::OfLog { partition: (topic, index), wanted, given } => {
                write!(f, "offset {wanted} of {topic}-{index} is beyond the log end offset, {given}")
            }
            Self::NoLaterRecord((topic, index)) => {
                write!(f, "{topic}-{index} has no record at or after that time: using the log end offset")
            }
        }
    }
}

/// Returns the state of a group that has members; `None` if it has no members or does not exist. A commit creates a
/// group that does not exist.
pub fn state_with_members(groups: &mut Groups, group: &str) -> Result<Option<String>, Error> {
    let state = groups.find(group)?.map(|found| found.state);
    Ok(state.filter(|state| !["Empty", "Dead"].contains(&state.as_str())))
}

/// Sets the committed offsets of a group without members, or the start offsets of a share group.
pub fn apply(groups: &mut Groups, group: &str, offsets: &Offsets) -> Result<(), Error> {
    if groups.is_share_group(group)? {
        groups.alter_share_offsets(group, offsets)
    } else {
        groups.commit(group, offsets)
    }
}

/// Returns the committed offsets of a group, or the start offsets of a share group.
pub fn committed(groups: &mut Groups, group: &str) -> Result<Offsets, Error> {
    if groups.is_share_group(group)? {
        return Ok(groups
            .share_offsets(group)?
            .into_iter()
            .filter_map(|(at, progress)| Some((at, progress.start?)))
            .gather());
    }
    Ok(groups.offsets(group)?.into_iter().map(|(partition, committed)| (partition, committed.offset)).gather())
}

/// Computes new offsets for `partitions`. `committed` are the offsets that the group has now.
///
/// # Errors
/// An offset of a partition is unknown, because it has no leader, for example.
pub fn plan(
    groups: &mut Groups,
    target: Target,
    partitions: &[TopicPartition],
    committed: &Offsets,
) -> Result<Plan, Error> {
    let without_limits = |offsets: Offsets| Plan { offsets, limits: Vec::new() };
    let plan = match target {
        Target::Earliest => groups.log_offsets(partitions, OffsetSpec::Earliest).map(without_limits),
        Target::Latest => groups.log_offsets(partitions, OffsetSpec::Latest).map(without_limits),
        Target::Current => {
            let (known, missing): (Vec<_>, Vec<_>) =
                partitions.iter().cloned().partition(|p| committed.contains_key(p));
            let mut offsets = groups.log_offsets(&missing, OffsetSpec::Latest)?;
            offsets.extend(known.into_iter().filter_map(|p| committed.get(&p).map(|offset| (p, *offset))));
            Ok(without_limits(offsets))
        }
        Target::Offset(offset) => within_logs(groups, &partitions.iter().map(|p| (p.clone(), offset)).gather()),
        Target::Time(ms) => by_time(groups, partitions, ms),
        Target::Shift(by) => within_logs(groups, &shifted(partitions, committed, by)?),
    };
    with_all(partitions, plan?)
}

/// Refuses a plan that leaves out some of these partitions: the group would go on there where it is, and nobody would know.
fn with_all(partitions: &[TopicPartition], plan: Plan) -> Result<Plan, Error> {
    match partitions.iter().find(|partition| !plan.offsets.contains_key(*partition)) {
        None => Ok(plan),
        Some((topic, index)) => Err(failure!(
            "failed to list the offsets of {topic}-{index}: it has no leader, or the leader returned an error"
        )),
    }
}

fn shifted(partitions: &[TopicPartition], committed: &Offsets, by: i64) -> Result<Offsets, Error> {
    let one = |partition: &TopicPartition| {
        let (topic, index) = partition;
        let now = committed.get(partition).ok_or_else(|| {
            failure!("Cannot shift offset for partition {topic}-{index} since there is no current committed offset")
        })?;
        Ok((partition.clone(), now.saturating_add(by)))
    };
    partitions.iter().map(one).try_gather()
}

/// Limits offsets to the range of each log.
pub fn within_logs(groups: &mut Groups, wanted: &Offsets) -> Result<Plan, Error> {
    let partitions: Vec<TopicPartition> = wanted.keys().cloned().collect();
    let first = groups.log_offsets(&partitions, OffsetSpec::Earliest)?;
    let last = groups.log_offsets(&partitions, OffsetSpec::Latest)?;
    limited(wanted, &first, &last)
}

fn limited(wanted: &Offsets, first: &Offsets, last: &Offsets) -> Result<Plan, Error> {
    let mut plan = Plan::default();
    for (partition, &wanted) in wanted {
        let (Some(first), Some(last)) = (first.get(partition), last.get(partition)) else {
            return Err(failure!("{}-{}: UNKNOWN_TOPIC_OR_PARTITION", partition.0, partition.1));
        };
        // A log may be cut between the two answers.
        let given = wanted.min(*last).max(*first);
        if given != wanted {
            plan.limits.push(Limit::OfLog { partition: partition.clone(), wanted, given });
        }
        plan.offsets.insert(partition.clone(), given);
    }
    Ok(plan)
}

fn by_time(groups: &mut Groups, partitions: &[TopicPartition], ms: i64) -> Result<Plan, Error> {
    // In this order, no record that is written in between is skipped.
    let mut ends = groups.log_offsets(partitions, OffsetSpec::Latest)?;
    let mut offsets = groups.log_offsets(partitions, OffsetSpec::At(ms))?;
    ends.retain(|partition, _| offsets.get(partition).is_some_and(|offset| *offset < 0));
    let limits = ends.keys().cloned().map(Limit::NoLaterRecord).collect();
    offsets.extend(ends);
    // The end of a partition that had no leader at first is unknown.
    offsets.retain(|_, offset| *offset >= 0);
    Ok(Plan { offsets, limits })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn offsets(list: &[(i32, i64)]) -> Offsets {
        list.iter().map(|(partition, offset)| (("t".to_owned(), *partition), *offset)).collect()
    }

    #[test]
    fn offsets_are_limited_to_the_log() {
        let (first, last) = (offsets(&[(0, 10), (1, 10), (2, 10)]), offsets(&[(0, 20), (1, 20), (2, 20)]));
        let plan = limited(&offsets(&[(0, 5), (1, 15), (2, 25)]), &first, &last).expect("all partitions are known");
        assert_eq!(plan.offsets, offsets(&[(0, 10), (1, 15), (2, 20)]));
        let said: Vec<String> = plan.limits.iter().map(ToString::to_string).collect();
        assert_eq!(
            said,
            ["offset 5 of t-0 is below the log start offset, 10", "offset 25 of t-2 is beyond the log end offset, 20"]
        );
        assert!(limited(&offsets(&[(3, 1)]), &first, &last).is_err());
    }

    #[test]
    fn a_plan_leaves_out_no_partition() {
        let partitions = [0, 1].map(|index| ("t".to_owned(), index));
        let plan = |list| with_all(&partitions, Plan { offsets: offsets(list), limits: Vec::new() });
        assert!(plan(&[(0, 5), (1, 7)]).is_ok());
        assert!(plan(&[(0, 5)]).is_err_and(|why| why.message().contains("t-1")));
    }

    #[test]
    fn only_committed_offsets_can_be_shifted() {
        let (committed, partition) = (offsets(&[(0, 5)]), |index| ("t".to_owned(), index));
        assert_eq!(shifted(&[partition(0)], &committed, -7), Ok(offsets(&[(0, -2)])));
        assert!(shifted(&[partition(0), partition(1)], &committed, 1).is_err_and(|why| why.message().contains("t-1")));
    }
}
