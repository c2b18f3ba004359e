//! Refuses new partitions and changes of settings after which `min.insync.racks` could not be met even with all replicas
//! in sync. A lower value is always accepted: that is how an operator gets out of such a state.

use super::{CommandError, ResourceRef};
use crate::controller::RackSettings;
use crate::controller::image::{ClusterImage, PartitionImage, TopicImage};
use crate::controller::records::{ConfigResource, MetadataRecord};
use coreline_config::racks::{LEADER_RACKS, MIN_RACKS, NOT_FOR_ONE_BROKER};
use coreline_formats::error_code::ErrorCode;
use coreline_formats::ids::BrokerId;
use std::collections::BTreeMap;

/// The most items and bytes of `coreline.leader.racks`. The list is searched for each replica of each partition.
const LEADER_RACKS_MAX: usize = 32;
const LEADER_RACKS_BYTES_MAX: usize = 1024;

/// Checks the settings of a resource that change from `before` to `after`, without a look at partitions.
pub(super) fn check_settings(
    resource: &ResourceRef,
    before: &BTreeMap<String, String>,
    after: &BTreeMap<String, String>,
) -> Result<(), CommandError> {
    let changed = |key: &str| after.get(key).filter(|value| before.get(key) != Some(*value));
    if let ResourceRef::Broker(Some(_)) = resource
        && let Some(key) = NOT_FOR_ONE_BROKER.into_iter().find(|key| changed(key).is_some())
    {
        let message = format!("{key} cannot be set for one broker. Set it as the default of all brokers.");
        return Err(CommandError::new(ErrorCode::InvalidRequest, message));
    }
    let is_long = |list: &String| list.len() > LEADER_RACKS_BYTES_MAX || list.split(',').count() > LEADER_RACKS_MAX;
    if changed(LEADER_RACKS).is_some_and(is_long) {
        let message =
            format!("{LEADER_RACKS} takes at most {LEADER_RACKS_MAX} racks and {LEADER_RACKS_BYTES_MAX} bytes.");
        return Err(CommandError::new(ErrorCode::InvalidConfig, message));
    }
    Ok(())
}

/// Checks the partitions that a topic gets. `racks` are its settings, and `is_assigned` is true if the client has chosen the
/// replicas.
pub(super) fn check_new_partitions(
    image: &ClusterImage,
    racks: RackSettings,
    partitions: &[PartitionImage],
    is_assigned: bool,
) -> Result<(), CommandError> {
    let checked = partitions.iter().try_for_each(|partition| racks.check_placement(image, &partition.replicas));
    checked.map_err(|why| {
        let (code, next) = if is_assigned {
            (ErrorCode::InvalidReplicaAssignment, "Assign replicas in more racks")
        } else {
            (ErrorCode::InvalidReplicationFactor, "Increase the replication factor, add brokers in other racks")
        };
        CommandError::new(code, format!("{why}. {next}, or set a lower {MIN_RACKS} for the topic."))
    })
}

/// Checks the partitions of all topics whose `min.insync.racks` rises with the `records` of one resource. `of_node` are the
/// controller's own settings.
pub(super) fn check_raise(
    image: &ClusterImage,
    records: &[MetadataRecord],
    of_node: RackSettings,
) -> Result<(), CommandError> {
    let changes_min =
        |record: &&MetadataRecord| matches!(record, MetadataRecord::ConfigChanged { name, .. } if name == MIN_RACKS);
    let Some(record @ MetadataRecord::ConfigChanged { resource, .. }) = records.iter().find(changes_min) else {
        return Ok(());
    };
    let mut after = image.clone();
    after.apply(record);
    let check = |topic: &TopicImage| {
        let racks = of_node.of_topic(&after, &topic.configs);
        let rises =
            image.topic_by_id(topic.id).is_some_and(|old| of_node.of_topic(image, &old.configs).min < racks.min);
        if rises && !topic.is_trashed() { check_topic(image, topic, racks) } else { Ok(()) }
    };
    match resource {
        ConfigResource::Topic(id) => after.topic_by_id(*id).map_or(Ok(()), |topic| check(topic)),
        _ => after.topics().try_for_each(|topic| check(topic)),
    }
}

/// Checks each partition as it will be if its reassignment, if any, is completed, and if that is cancelled.
fn check_topic(image: &ClusterImage, topic: &TopicImage, racks: RackSettings) -> Result<(), CommandError> {
    for (index, partition) in topic.partitions.iter().enumerate() {
        let target: Vec<BrokerId> = partition.target().collect();
        let settled: Vec<BrokerId> =
            partition.replicas.iter().copied().filter(|id| !partition.adding.contains(id)).collect();
        let checks = [
            (target, "Reassign the partition to more racks first, or give its topic a lower value"),
            (settled, "Wait until its reassignment is complete"),
        ];
        for (replicas, next) in checks {
            racks.check_placement(image, &replicas).map_err(|why| {
                let message = format!("{}-{index} would reject all writes with acks=all: {why}. {next}.", topic.name);
                CommandError::new(ErrorCode::InvalidConfig, message)
            })?;
        }
    }
    Ok(())
}
