//! Finds partitions whose replicas are not all in sync.

use super::groups::TopicPartition;
use coreline_connection::Topic;
use std::collections::BTreeMap;

/// By partition: the node ids of replicas that are not in sync. Partitions without such replicas have no entry.
pub(crate) type MissingReplicas = BTreeMap<TopicPartition, Vec<i32>>;

/// Returns the partitions of `topics` with replicas that are not in sync, including those that a reassignment is adding.
pub(crate) fn not_in_sync(topics: &BTreeMap<String, Topic>) -> MissingReplicas {
    let mut missing = MissingReplicas::new();
    for (name, topic) in topics {
        for (partition, (replicas, in_sync)) in (0..).zip(topic.replicas.iter().zip(&topic.in_sync)) {
            let late: Vec<i32> = replicas.iter().filter(|id| !in_sync.contains(id)).copied().collect();
            if !late.is_empty() {
                missing.insert((name.clone(), partition), late);
            }
        }
    }
    missing
}
