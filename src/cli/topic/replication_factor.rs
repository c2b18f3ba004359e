//! Another number of replicas for the partitions of a topic.

use crate::dry_run::DryRun;
use coreline_client::Admin;
use coreline_client::groups::TopicPartition;
use coreline_client::reassignments::Reassignments;
use coreline_client::settings::{Kind, key_and_value};
use coreline_cluster::controller::leader_racks::LeaderRacks;
use coreline_cluster::controller::replica_placement::{Candidate, check_factor};
use coreline_cluster::controller::replication_factor::ReplicaChooser;
use coreline_config::racks::LEADER_RACKS;
use coreline_connection::Client;
use coreline_formats::ids::BrokerId;
use coreline_formats::{Error, failure};
use kafka_protocol::messages::MetadataResponse;
use std::collections::BTreeMap;

/// The replicas that partitions are to have.
type Wanted = BTreeMap<TopicPartition, Option<Vec<i32>>>;

/// Changes the number of replicas of each partition of a topic. New ones are filled in the background. `metadata` has
/// the topic, and the brokers.
pub(super) fn change(
    client: &mut Client,
    name: &str,
    metadata: &MetadataResponse,
    factor: usize,
    dry_run: DryRun,
) -> Result<(), Error> {
    let (going_on, registered) = (Admin::new(client).reassignments()?, Admin::new(client).registered_brokers()?);
    // It is only a preference, so a user who may not describe the settings can still change the factor.
    let own = Admin::new(client).settings(Kind::Topic, name).unwrap_or_default();
    let racks = own.iter().map(key_and_value).find(|(key, _)| key == LEADER_RACKS).unwrap_or_default().1;
    let wanted = plan((name, LeaderRacks::new(&racks)), metadata, (&going_on, registered.as_deref()), factor)
        .map_err(|why| why.about(name))?;
    if wanted.is_empty() || dry_run.is_on {
        return Ok(());
    }
    match Admin::new(client).reassign(&wanted, true)?.into_iter().next() {
        Some(((_, index), why)) => Err(failure!("{name}-{index}: {why}")),
        None => Ok(()),
    }
}

/// Returns the partitions that need other replicas. What is going on counts as if it were complete. Replicas on
/// brokers that are not `registered` do not count, and are replaced.
fn plan(
    (name, racks): (&str, LeaderRacks<'_>),
    metadata: &MetadataResponse,
    (going_on, registered): (&Reassignments, Option<&[i32]>),
    factor: usize,
) -> Result<Wanted, Error> {
    let brokers = metadata.brokers.iter().map(|broker| Candidate {
        id: BrokerId(broker.node_id.0),
        rack: broker.rack.as_ref().map(|rack| rack.as_str()),
        fenced: false,
    });
    let brokers: Vec<Candidate<'_>> = brokers.collect();
    check_factor(factor, brokers.len())?;
    let mut partitions: BTreeMap<TopicPartition, Vec<BrokerId>> = BTreeMap::new();
    for partition in metadata.topics.iter().flat_map(|topic| &topic.partitions) {
        let at = (name.to_owned(), partition.partition_index);
        let leaves = |id: &i32| going_on.get(&at).is_some_and(|moving| moving.removing.contains(id));
        let replicas = partition.replica_nodes.iter().map(|id| id.0).filter(|id| !leaves(id)).map(BrokerId).collect();
        partitions.insert(at, replicas);
    }
    let mut chooser = ReplicaChooser::new(&brokers, partitions.values().map(Vec::as_slice)).preferring(racks);
    let mut wanted = Wanted::new();
    for (at, replicas) in &partitions {
        let is_registered = |id: &BrokerId| registered.is_none_or(|all| all.contains(&id.0));
        let kept: Vec<BrokerId> = replicas.iter().copied().filter(is_registered).collect();
        if kept.len() != factor || kept.len() != replicas.len() {
            let chosen = chooser.choose(&kept, factor).into_iter().map(|id| id.0).collect();
            wanted.insert(at.clone(), Some(chosen));
        }
    }
    Ok(wanted)
}

#[cfg(test)]
mod tests {
    use super::*;
    use coreline_client::reassignments::Reassignment;
    use coreline_client::topic_name;
    use kafka_protocol::messages::metadata_response::{
        MetadataResponseBroker, MetadataResponsePartition, MetadataResponseTopic,
    };

    #[test]
    fn only_partitions_with_another_number_of_replicas_change() {
        let broker = |id: i32| MetadataResponseBroker::default().with_node_id(id.into());
        let partition = |(index, replicas): (i32, &[i32])| {
            let ids = replicas.iter().map(|id| (*id).into()).collect();
            MetadataResponsePartition::default().with_partition_index(index).with_replica_nodes(ids)
        };
        // Partition 3 moves from broker 1 to broker 2.
        let replicas: [&[i32]; 4] = [&[1], &[2, 3], &[3], &[2, 1]];
        let topic = MetadataResponseTopic::default().with_name(Some(topic_name("t")));
        let topic = topic.with_partitions((0..).zip(replicas).map(partition).collect());
        let metadata = MetadataResponse::default().with_topics(vec![topic]).with_brokers((1..=3).map(broker).collect());
        let moving = Reassignment { replicas: vec![2, 1], adding: vec![2], removing: vec![1] };
        let going_on = BTreeMap::from([(("t".to_owned(), 3), moving)]);
        let plan = |factor| -> Result<Vec<(i32, Vec<i32>)>, Error> {
            let wanted = plan(("t", LeaderRacks::default()), &metadata, (&going_on, None), factor)?.into_iter();
            Ok(wanted.map(|((_, index), replicas)| (index, replicas.unwrap_or_default())).collect())
        };
        assert_eq!(plan(2), Ok(vec![(0, vec![1, 2]), (2, vec![3, 1]), (3, vec![2, 1])]));
        assert_eq!(plan(1), Ok(vec![(1, vec![2])]));
        assert!(plan(4).is_err_and(|why| why.message().contains("only 3 broker(s)")));
        let without_3 = metadata.clone().with_brokers((1..=2).map(broker).collect());
        let wanted =
            super::plan(("t", LeaderRacks::default()), &without_3, (&going_on, Some(&[1, 2])), 2).expect("2 brokers");
        assert_eq!(wanted[&("t".to_owned(), 1)], Some(vec![2, 1]), "it had 2 replicas, but broker 3 is unregistered");
    }
}
