//! Creates the topics of a load, and waits until their leaders serve them.

use super::{LoadError, TIMEOUT};
use coreline_client::Admin;
use coreline_client::topic_changes::{Mode, NewTopic};
use coreline_connection::{Cause, Client, Cluster, ConnectOptions, OffsetSpec, retry};
use coreline_formats::cold::Gather;
use coreline_formats::error_code::ErrorCode;
use std::collections::BTreeMap;
use std::time::{Duration, Instant};

const RETRY: Duration = Duration::from_millis(20);

/// Creates a topic unless it exists. With -1 `replicas`, it gets the broker's default.
pub(super) fn create_if_missing(
    client: &mut Client,
    name: &str,
    partitions: i32,
    replicas: i16,
) -> Result<(), LoadError> {
    let topic = NewTopic { name, partitions, replicas, assignments: Vec::new(), settings: Vec::new() };
    match Admin::new(client).create_topics(&[topic], Mode::Apply)?.first().map_or(0, |topic| topic.error_code) {
        code if code == 0 || code == ErrorCode::TopicAlreadyExists.code() => Ok(()),
        code => Err(LoadError::Refused { what: format!("create topic {name}"), code }),
    }
}

/// Repeats `attempt` for up to a minute, while a broker refuses it for a reason that may pass.
pub(super) fn wait_until_ready<T>(attempt: impl FnMut() -> Result<T, LoadError>) -> Result<T, LoadError> {
    let may_pass = |result: &Result<T, LoadError>| matches!(result, Err(LoadError::Refused { code, .. }) if Cause::of(*code).may_pass());
    retry(Instant::now() + TIMEOUT, RETRY, attempt, may_pass)
}

/// Returns the address of each partition's leader. Fails if a partition has none.
pub(super) fn leaders(cluster: &Cluster, topic: &str) -> Result<Vec<String>, LoadError> {
    let refused = |code| LoadError::Refused { what: format!("metadata of {topic}"), code };
    let no_leader = || refused(ErrorCode::LeaderNotAvailable.code());
    match cluster.topics.get(topic) {
        Some(topic) if topic.error_code != 0 => Err(refused(topic.error_code)),
        Some(topic) if !topic.leaders.is_empty() => topic
            .leaders
            .iter()
            .map(|node| cluster.address_of(*node).map(str::to_owned).ok_or_else(no_leader))
            .collect(),
        _ => Err(no_leader()),
    }
}

/// The partitions that each broker leads, by its address: the number of the topic, and the partition's index.
pub(super) type Leaders = BTreeMap<String, Vec<(usize, i32)>>;

/// Returns the leaders of the first `active` partitions of each topic. Fails unless they respond to ListOffsets, because
/// metadata may name a leader that has not taken over yet. The other partitions are not touched: a broker would load them.
pub(super) fn serving_leaders(
    cluster: &Cluster,
    options: &ConnectOptions,
    topics: &[&str],
    active: usize,
) -> Result<Leaders, LoadError> {
    let mut found = Leaders::new();
    for (number, topic) in topics.iter().enumerate() {
        for (index, address) in (0..).zip(leaders(cluster, topic)?).take(active) {
            found.entry(address).or_default().push((number, index));
        }
    }
    for (address, led) in &found {
        let mut client = Client::connect(address, options)?;
        for of_topic in led.chunk_by(|a, b| a.0 == b.0) {
            let indexes: Vec<i32> = of_topic.iter().map(|(_, index)| *index).collect();
            offsets(&mut client, topics[of_topic[0].0], &indexes, OffsetSpec::Latest)?;
        }
    }
    Ok(found)
}

/// Returns the first offset or the end offset of each partition.
pub(super) fn offsets(
    leader: &mut Client,
    topic: &str,
    partitions: &[i32],
    which: OffsetSpec,
) -> Result<BTreeMap<i32, i64>, LoadError> {
    let accepted = |(partition, offset): (i32, Result<i64, i16>)| match offset {
        Ok(offset) => Ok((partition, offset)),
        Err(code) => Err(LoadError::Refused { what: format!("list offsets of {topic}-{partition}"), code }),
    };
    leader.list_offsets(topic, partitions, which)?.into_iter().map(accepted).try_gather()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_outage_is_waited_for_and_a_refusal_is_not() {
        let mut codes = [ErrorCode::UnknownTopicOrPartition, ErrorCode::TopicAuthorizationFailed].into_iter();
        let refused = |code: ErrorCode| Err(LoadError::Refused { what: String::new(), code: code.code() });
        let ended = wait_until_ready(|| codes.next().map_or(Ok(()), refused));
        assert!(matches!(ended, Err(LoadError::Refused { code: 29, .. })), "{ended:?}");
    }
}
