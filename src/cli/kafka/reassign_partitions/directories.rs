//! The data directories of replicas: where they are, and moves to others on the same broker (KIP-113).

use super::brokers::Brokers;
use super::json_files::{Replica, Replicas, in_words};
use crate::kafka::print;
use coreline_client::groups::TopicPartition;
use coreline_client::in_words::not_found;
use coreline_client::{error_name, str_bytes, topic_name};
use coreline_formats::error_code::ErrorCode;
use kafka_protocol::messages::alter_replica_log_dirs_request::{AlterReplicaLogDir, AlterReplicaLogDirTopic};
use kafka_protocol::messages::describe_log_dirs_request::DescribableLogDirTopic;
use kafka_protocol::messages::describe_log_dirs_response::DescribeLogDirsResult;
use kafka_protocol::messages::{AlterReplicaLogDirsRequest, DescribeLogDirsRequest};
use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;
use std::time::{Duration, Instant};

/// The pause before a broker is asked again to move a replica that it does not have yet.
const RETRY: Duration = Duration::from_millis(100);

/// Where a replica is.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Place {
    /// Its directory; `None` if no directory of the broker has it.
    pub(crate) now: Option<String>,
    /// The directory that it is being moved to.
    pub(crate) next: Option<String>,
}

/// Returns the places of replicas. Those of brokers that are not there are empty.
pub(crate) fn places(brokers: &Brokers, replicas: &Replicas) -> Result<BTreeMap<Replica, Place>, String> {
    let mut by_broker: BTreeMap<i32, BTreeMap<&str, Vec<i32>>> = BTreeMap::new();
    let mut found: BTreeMap<Replica, Place> = BTreeMap::new();
    for (partition, ids) in replicas {
        for id in ids {
            found.insert((partition.clone(), *id), Place::default());
            by_broker.entry(*id).or_default().entry(&partition.0).or_default().push(partition.1);
        }
    }
    for (id, topics) in by_broker {
        let Some(mut broker) = brokers.connect(id)? else { continue };
        let topic = |(name, partitions): (&str, Vec<i32>)| {
            DescribableLogDirTopic::default().with_topic(topic_name(name)).with_partitions(partitions)
        };
        let topics = topics.into_iter().map(topic).collect();
        let response = broker.call(&DescribeLogDirsRequest::default().with_topics(Some(topics)))?;
        response.results.iter().for_each(|directory| note(&mut found, id, directory));
    }
    Ok(found)
}

/// Checks that the brokers have the directories that a plan names.
pub(crate) fn check_exist(brokers: &Brokers, wanted: &BTreeMap<Replica, String>) -> Result<(), String> {
    for (id, directory) in BTreeSet::from_iter(wanted.iter().map(|((_, id), directory)| (*id, directory))) {
        let Some(mut broker) = brokers.connect(id)? else { continue };
        let known = broker.call(&DescribeLogDirsRequest::default().with_topics(Some(Vec::new())))?.results;
        if known.iter().all(|known| Path::new(known.log_dir.as_str()) != Path::new(directory)) {
            return Err(format!("{} on broker {id}", not_found("log directory", directory)));
        }
    }
    Ok(())
}

/// Notes which replicas of a broker are in one of its directories.
fn note(found: &mut BTreeMap<Replica, Place>, broker: i32, directory: &DescribeLogDirsResult) {
    for topic in &directory.topics {
        for partition in &topic.partitions {
            let replica = ((topic.name.0.to_string(), partition.partition_index), broker);
            if let Some(place) = found.get_mut(&replica) {
                let which = if partition.is_future_key { &mut place.next } else { &mut place.now };
                *which = Some(directory.log_dir.to_string());
            }
        }
    }
}

/// Returns the directories of replicas that are somewhere.
pub(crate) fn current(places: BTreeMap<Replica, Place>) -> BTreeMap<Replica, String> {
    places.into_iter().filter_map(|(replica, place)| Some((replica, place.now?))).collect()
}

/// Returns the replicas that a plan wants to have in certain directories.
pub(crate) fn replicas_of(wanted: &BTreeMap<Replica, String>) -> Replicas {
    let mut replicas = Replicas::new();
    wanted.keys().for_each(|(partition, id)| replicas.entry(partition.clone()).or_default().push(*id));
    replicas
}

/// Returns a line about the move of a replica to the directory `wanted`, and true if the move has ended. The lines are
/// those of Kafka's tool.
fn progress(replica: &Replica, place: &Place, wanted: &str) -> (String, bool) {
    let (partition, broker) = (in_words(&replica.0), replica.1);
    match (&place.now, &place.next) {
        (None, _) => {
            let line = format!(
                "Partition {partition} is not found in any live log dir on broker {broker}. There is likely an offline \
                 log directory on the broker."
            );
            (line, false)
        }
        (Some(_), Some(next)) if next == wanted => {
            (format!("Reassignment of replica {partition}-{broker} is still in progress."), false)
        }
        (Some(_), Some(next)) => {
            let line = format!(
                "Partition {partition} on broker {broker} is being moved to log dir {next} instead of {wanted}."
            );
            (line, false)
        }
        (Some(now), None) if now == wanted => {
            (format!("Reassignment of replica {partition}-{broker} completed successfully."), true)
        }
        (Some(now), None) => {
            let line =
                format!("Partition {partition} on broker {broker} is not being moved from log dir {now} to {wanted}.");
            (line, true)
        }
    }
}

/// Prints how far the moves to these directories are. Returns true if all have ended.
pub(crate) fn verify(brokers: &Brokers, wanted: &BTreeMap<Replica, String>) -> Result<bool, String> {
    let places = places(brokers, &replicas_of(wanted))?;
    let moves = wanted.iter().map(|(replica, directory)| (replica.1, replica, directory));
    let mut moves: Vec<(i32, &Replica, &String)> = moves.collect();
    moves.sort();
    let moves = moves.into_iter();
    let (lines, ended): (Vec<String>, Vec<bool>) =
        moves.map(|(_, replica, directory)| progress(replica, &places[replica], directory)).unzip();
    print(&format!("{}\n", lines.join("\n")));
    Ok(ended.into_iter().all(|ended| ended))
}

/// Has brokers move replicas to these directories. A broker that is about to get a replica is asked again. Returns
/// those that could not be moved in time. `tell` gets a line for each of the others.
pub(crate) fn begin_moves(
    brokers: &Brokers,
    mut wanted: BTreeMap<Replica, String>,
    patience: Duration,
    tell: fn(&str),
) -> Result<Vec<Replica>, String> {
    let deadline = Instant::now() + patience;
    loop {
        for replica in accepted(brokers, &wanted)? {
            let directory = wanted.remove(&replica).unwrap_or_default();
            let (partition, broker) = (in_words(&replica.0), replica.1);
            // With a blank at the end, as Kafka's tool.
            tell(&format!(
                "Successfully started moving log directory to {directory} for replica {partition} with broker \
                 {broker} \n"
            ));
        }
        if wanted.is_empty() || Instant::now() >= deadline {
            return Ok(wanted.into_keys().collect());
        }
        std::thread::sleep(RETRY);
    }
}

/// Asks the brokers to move replicas. Returns those that they have.
fn accepted(brokers: &Brokers, wanted: &BTreeMap<Replica, String>) -> Result<Vec<Replica>, String> {
    let mut by_broker: BTreeMap<i32, BTreeMap<&str, Vec<&TopicPartition>>> = BTreeMap::new();
    for ((partition, broker), directory) in wanted {
        by_broker.entry(*broker).or_default().entry(directory).or_default().push(partition);
    }
    let mut accepted = Vec::new();
    for (id, directories) in by_broker {
        let Some(mut broker) = brokers.connect(id)? else { continue };
        let topic = |(name, index): &&TopicPartition| {
            AlterReplicaLogDirTopic::default().with_name(topic_name(name)).with_partitions(vec![*index])
        };
        let directory = |(path, partitions): (&str, Vec<&TopicPartition>)| {
            let topics = partitions.iter().map(topic).collect();
            AlterReplicaLogDir::default().with_path(str_bytes(path)).with_topics(topics)
        };
        let request = AlterReplicaLogDirsRequest::default();
        let response = broker.call(&request.with_dirs(directories.into_iter().map(directory).collect()))?;
        for topic in &response.results {
            for partition in &topic.partitions {
                let replica = ((topic.topic_name.0.to_string(), partition.partition_index), id);
                match ErrorCode::from_code(partition.error_code) {
                    Some(ErrorCode::None) => accepted.push(replica),
                    Some(ErrorCode::ReplicaNotAvailable) => {}
                    _ => {
                        let (at, why) = (in_words(&replica.0), error_name(partition.error_code));
                        return Err(format!("Failed to alter dir for {at}-{id}: {why}"));
                    }
                }
            }
        }
    }
    Ok(accepted)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_progress_of_a_move_is_told_as_kafkas_tool_does() {
        let replica = (("t".to_owned(), 3), 1);
        let place = |now: Option<&str>, next: Option<&str>| Place {
            now: now.map(str::to_owned),
            next: next.map(str::to_owned),
        };
        let lost = "Partition t-3 is not found in any live log dir on broker 1. There is likely an offline log \
                    directory on the broker.";
        let elsewhere = "Partition t-3 on broker 1 is being moved to log dir /c instead of /b.";
        let table = [
            (place(None, None), lost, false),
            (place(Some("/a"), Some("/b")), "Reassignment of replica t-3-1 is still in progress.", false),
            (place(Some("/a"), Some("/c")), elsewhere, false),
            (place(Some("/b"), None), "Reassignment of replica t-3-1 completed successfully.", true),
            (place(Some("/a"), None), "Partition t-3 on broker 1 is not being moved from log dir /a to /b.", true),
        ];
        for (place, line, has_ended) in table {
            assert_eq!(progress(&replica, &place, "/b"), (line.to_owned(), has_ended));
        }
    }
}
