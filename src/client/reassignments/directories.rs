//! The data directories of replicas: where they are, and moves to others on the same broker (KIP-113).

use super::brokers::Brokers;
use super::plan::{Replica, Replicas, in_words};
use crate::in_words::not_found;
use crate::log_dirs::Destination;
use crate::{Admin, error_name, grouped};
use coreline_formats::cold::Gather;
use coreline_formats::error_code::ErrorCode;
use coreline_formats::{Error, failure};
use kafka_protocol::messages::describe_log_dirs_response::DescribeLogDirsResult;
use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;
use std::time::{Duration, Instant};

/// The pause before a broker is asked again to move a replica that it does not have yet.
const RETRY: Duration = Duration::from_millis(100);

/// Where a replica is.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Place {
    /// Its directory; `None` if no directory of the broker has it.
    pub now: Option<String>,
    /// The directory that it is being moved to.
    pub next: Option<String>,
}

/// Returns the places of replicas. Those of brokers that are not there are empty.
pub fn places(brokers: &Brokers, replicas: &Replicas) -> Result<BTreeMap<Replica, Place>, Error> {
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
        let response = Admin::new(&mut broker).describe_log_dirs(Some(topics.into_iter().collect()))?;
        response.results.iter().for_each(|directory| note(&mut found, id, directory));
    }
    Ok(found)
}

/// Checks that the brokers have the directories that a plan names.
pub fn check_exist(brokers: &Brokers, wanted: &BTreeMap<Replica, String>) -> Result<(), Error> {
    for (id, directory) in
        wanted.iter().map(|((_, id), directory)| (*id, directory)).gather::<BTreeSet<(i32, &String)>>()
    {
        let Some(mut broker) = brokers.connect(id)? else { continue };
        let known = Admin::new(&mut broker).describe_log_dirs(Some(Vec::new()))?.results;
        if known.iter().all(|known| Path::new(known.log_dir.as_str()) != Path::new(directory)) {
            return Err(failure!("{} on broker {id}", not_found("log directory", directory)));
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
pub fn current(places: BTreeMap<Replica, Place>) -> BTreeMap<Replica, String> {
    places.into_iter().filter_map(|(replica, place)| Some((replica, place.now?))).gather()
}

/// Returns the replicas that a plan wants to have in certain directories.
pub fn replicas_of(wanted: &BTreeMap<Replica, String>) -> Replicas {
    let mut replicas = Replicas::new();
    wanted.keys().for_each(|(partition, id)| replicas.entry(partition.clone()).or_default().push(*id));
    replicas
}

/// Has brokers move replicas to these directories. A broker that is about to get a replica is asked again. Returns
/// those that could not be moved in time. `tell` gets each of the others, with its directory.
pub fn begin_moves(
    brokers: &Brokers,
    mut wanted: BTreeMap<Replica, String>,
    patience: Duration,
    tell: fn(&Replica, &str),
) -> Result<Vec<Replica>, Error> {
    let deadline = Instant::now() + patience;
    loop {
        for replica in accepted(brokers, &wanted)? {
            let directory = wanted.remove(&replica).unwrap_or_default();
            tell(&replica, &directory);
        }
        if wanted.is_empty() || Instant::now() >= deadline {
            return Ok(wanted.into_keys().collect());
        }
        std::thread::sleep(RETRY);
    }
}

/// Asks the brokers to move replicas. Returns those that they have.
fn accepted(brokers: &Brokers, wanted: &BTreeMap<Replica, String>) -> Result<Vec<Replica>, Error> {
    let mut by_broker: BTreeMap<i32, Vec<_>> = BTreeMap::new();
    for (((topic, index), broker), directory) in wanted {
        by_broker.entry(*broker).or_default().push((directory.as_str(), (topic.as_str(), *index)));
    }
    let mut accepted = Vec::new();
    for (id, moves) in by_broker {
        let Some(mut broker) = brokers.connect(id)? else { continue };
        let destinations =
            grouped(moves).into_iter().map(|(directory, partitions)| Destination { directory, partitions });
        for topic in Admin::new(&mut broker).move_replicas(&destinations.collect::<Vec<_>>())? {
            for partition in &topic.partitions {
                let replica = ((topic.topic_name.0.to_string(), partition.partition_index), id);
                match ErrorCode::from_code(partition.error_code) {
                    Some(ErrorCode::None) => accepted.push(replica),
                    Some(ErrorCode::ReplicaNotAvailable) => {}
                    _ => {
                        let (at, why) = (in_words(&replica.0), error_name(partition.error_code));
                        return Err(failure!("Failed to alter dir for {at}-{id}: {why}"));
                    }
                }
            }
        }
    }
    Ok(accepted)
}
