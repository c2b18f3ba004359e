//! Checks whether the cluster can do without a broker: for a while (maintenance), or permanently (decommissioning).

use crate::controller::elections::ElectionSettings;
use crate::controller::image::{ClusterImage, PartitionImage, TopicImage};
use coreline_formats::ids::BrokerId;
use std::collections::BTreeSet;

/// Returns the first problem that `find` has with a partition, and the number of further partitions with one.
fn check_partitions(
    image: &ClusterImage,
    find: impl Fn(&TopicImage, &PartitionImage) -> Option<String>,
) -> Result<(), String> {
    let find = &find;
    let mut problems = image.topics().flat_map(|topic| {
        let numbered = topic.partitions.iter().enumerate();
        numbered.filter_map(move |(index, partition)| Some((topic, index, find(topic, partition)?)))
    });
    let Some((topic, index, problem)) = problems.next() else { return Ok(()) };
    let more = match problems.count() {
        0 => String::new(),
        1 => " (1 more partition is affected)".to_owned(),
        more => format!(" ({more} more partitions are affected)"),
    };
    Err(format!("{}-{index} {problem}{more}", topic.name))
}

/// Checks that writes and changes of the metadata go on while a broker, and all others in maintenance, are down.
pub(super) fn check_maintenance(
    image: &ClusterImage,
    broker: BrokerId,
    settings: ElectionSettings,
) -> Result<(), String> {
    let stays = |id: BrokerId| id != broker && !image.balancing.is_in_maintenance(id);
    let problem = |topic: &TopicImage, partition: &PartitionImage| {
        if !partition.isr.contains(&broker) {
            return None;
        }
        let needed = partition.min_in_sync(settings.of_topic(image, topic).min_in_sync);
        let left = partition.isr.iter().filter(|id| stays(**id) && image.is_active(**id)).count();
        let next = if partition.replicas.len() > needed {
            "Wait until its other replicas are in sync and out of maintenance"
        } else {
            "Increase its replication factor first"
        };
        (left < needed)
            .then(|| format!("would be left with {left} in-sync replicas, but min.insync.replicas is {needed}. {next}"))
    };
    check_partitions(image, problem).map_err(|why| format!("broker {broker} cannot enter maintenance: {why}"))?;
    // A quorum of 1 or 2 tolerates no failure, and must still be able to reboot.
    let is_fenced = |id: BrokerId| image.brokers.get(&id).is_some_and(|known| known.fenced);
    let (voters, left) =
        (image.voters.len(), image.voters.values().filter(|v| stays(v.node) && !is_fenced(v.node)).count());
    if image.is_voter(broker) && voters > 2 && 2 * left <= voters {
        return Err(format!(
            "broker {broker} cannot enter maintenance: only {left} of {voters} controllers would be left. Wait until the \
             others are running and out of maintenance"
        ));
    }
    Ok(())
}

/// Checks that every partition can keep its replication factor and its number of racks without a broker.
pub(super) fn check_decommission(image: &ClusterImage, broker: BrokerId) -> Result<(), String> {
    let remaining = || image.brokers.iter().filter(|(id, _)| **id != broker && !image.balancing.is_leaving(**id));
    let (brokers, racks) =
        (remaining().count(), remaining().map(|(_, known)| &known.rack).collect::<BTreeSet<_>>().len());
    let refuse = |why: &str| format!("broker {broker} cannot be decommissioned: {why}");
    if brokers == 0 {
        return Err(refuse("it is the last broker"));
    }
    if image.is_voter(broker) && image.voters.values().all(|v| v.node == broker || image.balancing.is_leaving(v.node)) {
        return Err(refuse(
            "it is the last voter of the controller quorum. Add another one with `coreline quorum add`",
        ));
    }
    let problem = |_: &TopicImage, partition: &PartitionImage| {
        // Also partitions of other brokers that are being decommissioned: they may need this one.
        if !partition.target().any(|id| id == broker || image.balancing.is_leaving(id)) {
            return None;
        }
        let factor = partition.target().count();
        let used: BTreeSet<_> = partition.target().filter_map(|id| Some(&image.brokers.get(&id)?.rack)).collect();
        if factor > brokers {
            Some(format!(
                "has replication factor {factor}, but only {brokers} brokers would remain. Add a broker, or lower the \
                 factor with `coreline topic alter`"
            ))
        } else if used.len() > racks {
            Some(format!(
                "is spread over {} racks, but only {racks} would remain. Add a broker to the rack",
                used.len()
            ))
        } else if !image.is_active(broker) && partition.replicas[..] == [broker] {
            Some("has no other replica to copy from. Start the broker, or delete the topic".to_owned())
        } else {
            None
        }
    };
    check_partitions(image, problem).map_err(|why| refuse(&why))
}
