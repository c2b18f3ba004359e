//! The quota for changes of the cluster (`controller_mutation_rate`): each partition that a client creates or deletes
//! counts.

use super::metadata_access::MetadataAccess;
use coreline_cluster::controller::CommandError;
use coreline_cluster::controller::commands::PARTITIONS_PER_COMMAND_MAX;
use coreline_formats::cold::Gather;
use coreline_formats::error_code::ErrorCode;
use std::collections::BTreeSet;

/// Returns what a client is told that must ask again later.
pub(in crate::handlers) fn refusal() -> CommandError {
    CommandError::new(ErrorCode::ThrottlingQuotaExceeded, "The throttling quota has been exceeded.")
}

/// Divides topics into those that may get their new partitions, and those that must wait.
///
/// What the controller refuses anyway is not counted: names that occur twice, and too many partitions for one request.
pub(in crate::handlers) fn divide<T>(
    node: &MetadataAccess<'_>,
    topics: Vec<T>,
    name: fn(&T) -> &str,
    partitions: impl Fn(&T) -> usize,
) -> (Vec<T>, Vec<T>) {
    if !node.usage.is_counted() {
        return (topics, Vec::new());
    }
    let twice: BTreeSet<String> = {
        let mut seen = BTreeSet::new();
        topics.iter().map(name).filter(|name| !seen.insert(*name)).map(str::to_owned).gather()
    };
    // The client may have no right to know whether a topic exists that it names twice: that must not change the answer.
    let once = topics.iter().filter(|topic| !twice.contains(name(topic)));
    let total: usize = once.map(&partitions).sum();
    if total as i64 > PARTITIONS_PER_COMMAND_MAX {
        return (topics, Vec::new());
    }
    let now = node.runtime.now();
    let may_change = |topic: &T| twice.contains(name(topic)) || node.usage.may_change(partitions(topic), now);
    topics.into_iter().partition(may_change)
}
