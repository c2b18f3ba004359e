//! When the balancer must wait.

use super::Loads;
use coreline_cluster::controller::ClusterImage;

/// Returns why nothing may move. If most brokers are away, the cause is rarely their hardware, and the others could not
/// take their replicas.
pub(super) fn outage(image: &ClusterImage) -> Option<String> {
    let (away, all) = (image.brokers.values().filter(|broker| broker.fenced).count(), image.brokers.len());
    (2 * away > all).then(|| format!("{away} of {all} brokers are fenced, so no replicas are moved"))
}

/// Returns why moves that only improve the balance must wait: they would compete with a recovery, or follow from shares that
/// are about to change.
pub(super) fn pause(image: &ClusterImage, loads: &Loads) -> Option<String> {
    let of_broker = image.brokers.iter().find_map(|(id, broker)| {
        if image.balancing.is_in_maintenance(*id) {
            Some(format!("broker {id} is in maintenance"))
        } else if broker.fenced {
            (image.replica_count(*id) > 0).then(|| format!("broker {id} is fenced"))
        } else {
            (!loads.contains_key(id)).then(|| format!("broker {id} has not reported its load"))
        }
    });
    let of_partition = || {
        image.topics().find_map(|topic| {
            topic.partitions.iter().enumerate().find_map(|(index, partition)| {
                let is_late = |id| !partition.isr.contains(id) && !partition.adding.contains(id);
                let state = match image.leader_of(partition) {
                    None => "offline",
                    Some(_) if partition.replicas.iter().any(is_late) => "under-replicated",
                    Some(_) => return None,
                };
                Some(format!("{}-{index} is {state}", topic.name))
            })
        })
    };
    of_broker.or_else(of_partition)
}
