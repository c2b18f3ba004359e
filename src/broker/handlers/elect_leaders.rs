//! ElectLeaders: makes the first replica of partitions their leader, or the most complete one where nobody leads (KIP-183,
//! KIP-460).

use super::support::metadata_access::MetadataAccess;
use coreline_cluster::controller::commands::{Election, check_election};
use coreline_cluster::controller::{ClusterImage, Command, CommandError, Outcome, TopicImage};
use coreline_formats::error_code::ErrorCode;
use coreline_formats::ids::{PartitionId, PartitionIndex};
use coreline_formats::protocol::codec::text;
use coreline_formats::protocol::topic_name;
use coreline_io::Monotonic;
use coreline_security::acl_binding::Operation;
use kafka_protocol::messages::elect_leaders_request::TopicPartitions;
use kafka_protocol::messages::elect_leaders_response::{PartitionResult, ReplicaElectionResult};
use kafka_protocol::messages::{ElectLeadersRequest, ElectLeadersResponse, TopicName};
use std::time::Duration;

/// The largest number of partitions for which one command elects leaders.
const ELECTIONS_MAX: usize = 1000;
const REPEAT_AFTER: Duration = Duration::from_millis(100);

/// A topic, and its partitions by index. Those that need an election have an id, the others the reason why they get no
/// other leader.
type Asked = (TopicName, Vec<(i32, Result<PartitionId, CommandError>)>);

pub(super) async fn handle(
    node: &MetadataAccess<'_>,
    version: i16,
    request: ElectLeadersRequest,
) -> ElectLeadersResponse {
    if let Err(error) = node.rights.check_cluster(Operation::Alter) {
        return refuse(version, request, &error);
    }
    let until = node.runtime.now().plus(Duration::from_millis(u64::try_from(request.timeout_ms).unwrap_or(0)));
    let image = match node.newest_image(request.timeout_ms).await {
        Ok(image) => image,
        Err(error) => return refuse(version, request, &error),
    };
    let election = match request.election_type {
        0 => Election::Preferred,
        1 => Election::Unclean,
        kind => {
            let message = format!("Unknown election type {kind}");
            return refuse(version, request, &CommandError::new(ErrorCode::InvalidRequest, message));
        }
    };
    let is_for_all = request.topic_partitions.is_none();
    let mut asked: Vec<Asked> = match request.topic_partitions {
        Some(topics) => topics.into_iter().map(|topic| named(&image, election, topic)).collect(),
        None => image.visible_topics().map(|topic| needed(&image, election, topic)).collect(),
    };
    let due = asked.iter_mut().flat_map(|(_, partitions)| partitions).map(|(_, found)| found);
    elect(node, election, due.filter_map(|found| Some((*found.as_ref().ok()?, found))).collect(), until).await;
    if is_for_all {
        // As in Kafka. Somebody else may have elected the leader meanwhile.
        let is_done =
            |found: &Result<_, CommandError>| found.as_ref().is_err_and(|why| why.code == ErrorCode::ElectionNotNeeded);
        asked.iter_mut().for_each(|(_, partitions)| partitions.retain(|(_, found)| !is_done(found)));
        asked.retain(|(_, partitions)| !partitions.is_empty());
    }
    ElectLeadersResponse::default().with_replica_election_results(asked.into_iter().map(results_of).collect())
}

/// Elects leaders, and notes each result. Elections that wait for the reports of logs are repeated only after all others, whose
/// time they must not use up.
async fn elect(
    node: &MetadataAccess<'_>,
    election: Election,
    mut open: Vec<(PartitionId, &mut Result<PartitionId, CommandError>)>,
    until: Monotonic,
) {
    loop {
        for part in open.chunks_mut(ELECTIONS_MAX) {
            let left = i32::try_from(until.since(node.runtime.now()).as_millis()).unwrap_or(i32::MAX);
            let command = Command::ElectLeaders { election, partitions: part.iter().map(|(id, _)| *id).collect() };
            let results = match node.controller.submit_within(node.runtime, command, left).await {
                Ok(Outcome::Partitions(results)) => results,
                Ok(other) => unreachable!("expected the outcome of elections, got {other:?}"),
                Err(error) => vec![Err(error); part.len()],
            };
            part.iter_mut().zip(results).for_each(|((id, found), result)| **found = result.map(|()| *id));
        }
        open.retain(|(_, found)| found.as_ref().is_err_and(|why| why.code == ErrorCode::LeaderNotAvailable));
        // The client should get the reason before its own timeout.
        if open.is_empty() || until.since(node.runtime.now()) < 4 * REPEAT_AFTER {
            return;
        }
        node.runtime.sleep(REPEAT_AFTER).await;
    }
}

/// Refuses the whole request.
fn refuse(version: i16, request: ElectLeadersRequest, error: &CommandError) -> ElectLeadersResponse {
    let topic = |asked: TopicPartitions| {
        let refused = |index: &i32| result(*index, Some(error));
        let partitions = asked.partitions.iter().map(refused).collect();
        ReplicaElectionResult::default().with_topic(asked.topic).with_partition_result(partitions)
    };
    let results = request.topic_partitions.into_iter().flatten().map(topic).collect();
    // Responses of version 0 have no error for the whole request.
    let code = if version == 0 { ErrorCode::None } else { error.code };
    ElectLeadersResponse::default().with_error_code(code.code()).with_replica_election_results(results)
}

/// Finds the partitions of a topic that a request names.
fn named(image: &ClusterImage, election: Election, asked: TopicPartitions) -> Asked {
    let TopicPartitions { topic, partitions, .. } = asked;
    let known = image.topic(&topic);
    let unknown = |message: String| Err(CommandError::new(ErrorCode::UnknownTopicOrPartition, message));
    let find = |index: i32| {
        let Some(known) = known else {
            return unknown(format!("No such topic as {}", topic_name::beginning(&topic)));
        };
        let Some(partition) = known.partition(index) else {
            return unknown(format!("No such partition as {}-{index}", known.name));
        };
        let id = PartitionId { topic: known.id, index: PartitionIndex(index) };
        check_election(image, election, known, partition).map(|()| id)
    };
    let partitions = partitions.into_iter().map(|index| (index, find(index))).collect();
    (topic, partitions)
}

/// Returns the partitions of a topic that need an election.
fn needed(image: &ClusterImage, election: Election, topic: &TopicImage) -> Asked {
    let numbered = topic.partitions.iter().enumerate().map(|(at, partition)| (topic.partition_id(at), partition));
    let needed = numbered.filter(|(_, partition)| check_election(image, election, topic, partition).is_ok());
    (TopicName(text(&topic.name)), needed.map(|(id, _)| (id.index.0, Ok(id))).collect())
}

fn results_of((topic, partitions): Asked) -> ReplicaElectionResult {
    let results = partitions.into_iter().map(|(index, found)| result(index, found.as_ref().err())).collect();
    ReplicaElectionResult::default().with_topic(topic).with_partition_result(results)
}

fn result(index: i32, error: Option<&CommandError>) -> PartitionResult {
    let (code, message) = (error.map_or(ErrorCode::None, |error| error.code), error.map(|error| text(&error.message)));
    PartitionResult::default().with_partition_id(index).with_error_code(code.code()).with_error_message(message)
}
