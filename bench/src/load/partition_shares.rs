//! Creates the topic of a run, and distributes its partitions over the connections.

use super::{LoadError, TIMEOUT, Workload};
use coreline_connection::{Client, OffsetSpec, topic_name};
use kafka_protocol::messages::CreateTopicsRequest;
use kafka_protocol::messages::create_topics_request::CreatableTopic;
use std::time::Instant;

const TOPIC_ALREADY_EXISTS: i16 = 36;

/// The partitions of one connection: the broker at `address` leads all of them.
#[derive(Clone, Debug)]
pub(super) struct Share {
    pub(super) address: String,
    pub(super) partitions: Vec<i32>,
}

/// Creates the topic if it does not exist, and distributes its partitions over `workload.connections` connections to each leader.
pub(super) fn prepare(client: &mut Client, workload: &Workload) -> Result<Vec<Share>, LoadError> {
    create(client, workload)?;
    let deadline = Instant::now() + TIMEOUT;
    let cluster = loop {
        let cluster = client.metadata(Some(&[&workload.topic]))?;
        let led =
            |t: &coreline_connection::Topic| t.error_code == 0 && !t.leaders.is_empty() && !t.leaders.contains(&-1);
        if cluster.topics.get(&workload.topic).is_some_and(led) {
            break cluster;
        }
        if Instant::now() > deadline {
            return Err(LoadError::Workload(format!(
                "topic {}: some partitions still have no leader after a minute",
                workload.topic
            )));
        }
    };
    let leaders = &cluster.topics[&workload.topic].leaders;
    let active = if workload.active > 0 { workload.active as usize } else { leaders.len() };
    let mut shares: Vec<Share> = Vec::new();
    for (partition, leader) in leaders.iter().enumerate().take(active) {
        let address = cluster.address_of(*leader).unwrap_or(&workload.bootstrap_server);
        let mine = |s: &&mut Share| s.address == address;
        let of_leader = shares.iter().filter(|s| s.address == address).count();
        if of_leader < workload.connections {
            shares.push(Share { address: address.to_owned(), partitions: vec![partition as i32] });
        } else {
            let smallest = shares.iter_mut().filter(mine).min_by_key(|s| s.partitions.len()).expect("one is there");
            smallest.partitions.push(partition as i32);
        }
    }
    // If there are more connections than partitions, several connections use the same partitions.
    let dealt = shares.len();
    for i in dealt..workload.connections {
        shares.push(shares[i % dealt].clone());
    }
    shares.iter().try_for_each(|share| wait_for_leaders(workload, share))?;
    Ok(shares)
}

/// Waits until all partitions respond to ListOffsets: metadata may name a leader that has not taken over yet.
fn wait_for_leaders(workload: &Workload, share: &Share) -> Result<(), LoadError> {
    let deadline = Instant::now() + TIMEOUT;
    loop {
        match super::consume::offsets(workload, share, OffsetSpec::Latest) {
            Err(LoadError::Refused { .. }) if Instant::now() < deadline => {}
            other => return other.map(drop),
        }
    }
}

fn create(client: &mut Client, workload: &Workload) -> Result<(), LoadError> {
    let topic = CreatableTopic::default()
        .with_name(topic_name(&workload.topic))
        .with_num_partitions(workload.partitions)
        .with_replication_factor(-1);
    let response = client.call(&CreateTopicsRequest::default().with_topics(vec![topic]).with_timeout_ms(60_000))?;
    match response.topics.first().map_or(0, |t| t.error_code) {
        0 | TOPIC_ALREADY_EXISTS => Ok(()),
        code => Err(LoadError::Refused { what: format!("create topic {}", workload.topic), code }),
    }
}
