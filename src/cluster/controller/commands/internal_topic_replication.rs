//! More replicas for internal topics. They are created with as many as there are brokers, which may be one, and get the
//! others when the cluster grows: a few partitions at a time, because copies take disks and network from clients.
//!
//! Other topics [grow](default_replicas) at the first registration of a broker.

use super::new_replica_assignment::explicit_factor;
use super::reassignments::{is_reassigning, reassigned};
use super::{Command, Context};
use crate::controller::core_placement::slot_of_shared;
use crate::controller::default_replicas;
use crate::controller::image::{ClusterImage, PartitionImage, TopicImage};
use crate::controller::leader_racks::LeaderRacks;
use crate::controller::records::MetadataRecord;
use crate::controller::replica_placement::candidates;
use crate::controller::replication_factor::ReplicaChooser;
use coreline_config::{BrokerConfig, DynamicValues, Key, keys};
use coreline_formats::ids::{BrokerId, PartitionId, PartitionIndex};
use coreline_formats::protocol::topic_name::{AUDIT_TOPIC, OFFSETS_TOPIC, STATE_TOPIC};

/// The internal topics, and the settings for their replication factors.
const FACTORS: [(&str, Key<i64>); 2] = [
    (OFFSETS_TOPIC, keys::OFFSETS_TOPIC_REPLICATION_FACTOR),
    (STATE_TOPIC, keys::TRANSACTION_STATE_LOG_REPLICATION_FACTOR),
];

/// The largest number of partitions that get replicas at the same time.
const AT_ONCE: usize = 10;

/// Returns the setting up to which a topic gets more replicas.
pub(super) fn factor_key(topic: &str) -> Option<&'static str> {
    let audit = (AUDIT_TOPIC, keys::AUDIT_REPLICATION_FACTOR);
    FACTORS.into_iter().chain([audit]).find(|(name, _)| *name == topic).map(|(_, key)| key.name)
}

/// Returns the command that gives internal topics more replicas; `None` if they have what the settings ask for, or as
/// many as there are brokers that serve. The active controller calls this regularly.
pub fn more_internal_replicas(image: &ClusterImage, config: &BrokerConfig) -> Option<Command> {
    let stored = DynamicValues { broker: None, default: image.broker_configs.get(&None) };
    let factor = |key: Key<i64>| i16::try_from(config.effective(stored, key)).unwrap_or(i16::MAX);
    let audit = image.audit_log().map(|topic| (topic.name.to_string(), factor(keys::AUDIT_REPLICATION_FACTOR)));
    let factors: Vec<_> =
        FACTORS.map(|(topic, key)| (topic.to_owned(), factor(key))).into_iter().chain(audit).collect();
    let is_due = !add(image, &factors).is_empty();
    is_due.then_some(Command::AddInternalReplicas { factors })
}

/// Returns the records that give partitions of these topics more replicas, up to the factor of each topic.
pub(super) fn add(image: &ClusterImage, factors: &[(String, i16)]) -> Vec<MetadataRecord> {
    let brokers = candidates(image);
    let found = |(name, factor): &(String, i16)| Some((&**image.topic(name)?, usize::try_from(*factor).ok()?));
    let topics: Vec<(&TopicImage, usize)> = factors.iter().filter_map(found).collect();
    let copies = topics.iter().flat_map(|(topic, _)| &topic.partitions).filter(|partition| is_copied(image, partition));
    let mut left = AT_ONCE.saturating_sub(copies.count());
    let mut records = Vec::new();
    for (topic, factor) in topics {
        let mut chooser = ReplicaChooser::new(&brokers, topic.partitions.iter().map(|partition| &*partition.replicas))
            .preferring(LeaderRacks::of_topic(image, topic));
        let mut partitions = Vec::new();
        for (index, partition) in (0..).map(PartitionIndex).zip(&topic.partitions) {
            let has_leader = image.leader_of(partition).is_some();
            if left == 0 || partition.replicas.len() >= factor || is_reassigning(partition) || !has_leader {
                continue;
            }
            let target = chooser.choose(&partition.replicas, factor);
            if target.len() > partition.replicas.len() {
                partitions.push((index, grown(image, PartitionId { topic: topic.id, index }, partition, &target)));
                left -= 1;
            }
        }
        if !partitions.is_empty() {
            records.push(MetadataRecord::PartitionsChanged { topic: topic.id, partitions });
        }
    }
    records
}

/// Adds to the records of a command the replicas for a broker that they register for the first time.
pub(super) fn add_to_new_broker(before: &ClusterImage, records: &mut Vec<MetadataRecord>, context: &Context<'_>) {
    let new = records.iter().find_map(|record| match record {
        MetadataRecord::BrokerRegistered { id, .. } if !before.brokers.contains_key(id) => Some(*id),
        _ => None,
    });
    let Some(new) = new.filter(|id| !before.balancing.is_leaving(*id)) else { return };
    let factor = explicit_factor(before, context).map_or(default_replicas::FACTOR, |set| set.unsigned_abs().into());
    let brokers = candidates(before).len();
    if brokers >= factor.min(default_replicas::FACTOR) {
        return;
    }
    let mut image = before.clone();
    records.iter().for_each(|record| image.apply(record));
    for topic in image.topics().filter(|topic| default_replicas::grows(topic.id) && !topic.is_trashed()) {
        let mut partitions = Vec::new();
        for (index, partition) in (0..).map(PartitionIndex).zip(&topic.partitions) {
            // Otherwise an operator has chosen fewer replicas, or is moving some.
            if partition.replicas.len() == brokers && partition.removing.is_empty() && !partition.is_on(new) {
                let target: Vec<BrokerId> = partition.replicas.iter().copied().chain([new]).collect();
                partitions.push((index, grown(&image, PartitionId { topic: topic.id, index }, partition, &target)));
            }
        }
        if !partitions.is_empty() {
            records.push(MetadataRecord::PartitionsChanged { topic: topic.id, partitions });
        }
    }
}

/// Returns a partition that is being reassigned to `target`, which includes its replicas.
fn grown(image: &ClusterImage, id: PartitionId, partition: &PartitionImage, target: &[BrokerId]) -> PartitionImage {
    let mut after = reassigned(partition, target);
    after.partition_epoch = partition.partition_epoch.wrapping_add(1);
    after.shard = slot_of_shared(image, id, partition);
    after
}

/// Returns true if a new replica is being filled. A replica whose broker is away does not count: it waits.
fn is_copied(image: &ClusterImage, partition: &PartitionImage) -> bool {
    let is_filled = |id: &BrokerId| image.is_active(*id) && !partition.isr.contains(id);
    image.leader_of(partition).is_some() && partition.adding.iter().any(is_filled)
}
