//! New partitions.

use super::delete_topics::unknown_topic;
use super::new_replica_assignment::replicas_of_more;
use super::rack_checks::check_new_partitions;
use super::{CommandError, Context, Evaluated, MorePartitions, Outcome, PARTITIONS_PER_COMMAND_MAX, TopicOutcome};
use crate::controller::BrokerList;
use crate::controller::core_placement::Placer;
use crate::controller::image::{ClusterImage, PartitionImage, Registration};
use crate::controller::mirrors::read_only_message;
use crate::controller::object_store::restore_of;
use crate::controller::records::MetadataRecord;
use crate::controller::topic_cores;
use coreline_formats::error_code::ErrorCode;
use coreline_formats::ids::{BrokerId, LEADER_EPOCHS_OF_RESTORE, LeaderEpoch, PartitionIndex, TopicId};
use coreline_formats::protocol::topic_name::{self, OFFSETS_TOPIC, STATE_TOPIC};
use std::collections::BTreeMap;

/// The topics whose number of partitions stays, and the settings for it. An id's hash and this number tell in which
/// partition a group or a transactional id is: with another number, most would be looked for elsewhere.
const FIXED: [(&str, &str); 2] =
    [(OFFSETS_TOPIC, "offsets.topic.num.partitions"), (STATE_TOPIC, "transaction.state.log.num.partitions")];

/// Refuses a request that creates more partitions than Kafka allows for one request.
pub(super) fn check_partition_limit(partitions: impl Iterator<Item = i64>) -> Result<(), CommandError> {
    if partitions.sum::<i64>() > PARTITIONS_PER_COMMAND_MAX {
        let message = "Excessively large number of partitions per request.";
        return Err(CommandError::new(ErrorCode::PolicyViolation, message));
    }
    Ok(())
}

/// Counts how often each name occurs.
pub(super) fn count_names<'a>(names: impl Iterator<Item = &'a str>) -> BTreeMap<&'a str, usize> {
    let mut times = BTreeMap::new();
    names.for_each(|name| *times.entry(name).or_default() += 1);
    times
}

/// Adds partitions to topics, one by one: an invalid request for one does not fail the others.
pub(super) fn create_partitions(
    image: &ClusterImage,
    topics: &[MorePartitions],
    validate_only: bool,
    context: &Context<'_>,
) -> Evaluated {
    let mut records = Vec::new();
    let mut outcomes = Vec::new();
    let added = |more: &MorePartitions| {
        let there = image.topic(&more.name).map_or(0, |t| t.partitions.len() as i64);
        (i64::from(more.count) - there).max(0)
    };
    let limit = check_partition_limit(topics.iter().map(added));
    let times = count_names(topics.iter().map(|t| t.name.as_str()));
    let mut placer = Placer::new(image);
    for more in topics {
        let checked = if let Err(e) = &limit {
            Err(e.clone())
        } else if times[more.name.as_str()] > 1 {
            Err(CommandError::new(ErrorCode::InvalidRequest, "Duplicate topic name."))
        } else if let Some(mirrored) = image.topic(&more.name).and_then(|topic| image.mirrors.read_only(topic.id)) {
            Err(CommandError::new(ErrorCode::PolicyViolation, read_only_message(&more.name, &mirrored.link)))
        } else if image.topic(&more.name).is_some_and(|topic| topic.is_audit_log()) {
            Err(super::audit_log::refusal())
        } else {
            add_partitions(image, more, &mut placer, context)
        };
        let result = checked.map(|record| {
            if !validate_only {
                records.push(record);
            }
            (more.count, -1)
        });
        outcomes.push(TopicOutcome { name: Some(more.name.clone()), id: TopicId::default(), result });
    }
    (records, Outcome::Topics(outcomes))
}

/// Returns the record that adds partitions to one topic.
pub(super) fn add_partitions(
    image: &ClusterImage,
    more: &MorePartitions,
    placer: &mut Placer<'_>,
    context: &Context<'_>,
) -> Result<MetadataRecord, CommandError> {
    let topic = image.topic(&more.name).ok_or_else(|| unknown_topic(&more.name))?;
    let there = topic.partitions.len();
    let refuse = |code, message: String| Err(CommandError::new(code, message));
    let wanted = usize::try_from(more.count).unwrap_or(0);
    if wanted <= there {
        let message = if wanted == there {
            format!("Topic already has {there} partition(s).")
        } else {
            let (name, count) = (&more.name, more.count);
            format!("The topic {name} currently has {there} partition(s); {count} would not be an increase.")
        };
        return refuse(ErrorCode::InvalidPartitions, message);
    }
    if let Some((name, setting)) = FIXED.iter().find(|(name, _)| *name == more.name) {
        let message = format!(
            "The number of partitions of {name} cannot be changed: it determines the coordinator of each group and \
             transactional ID, and most of them would lose their state. {setting} applies only when the topic is \
             created."
        );
        return refuse(ErrorCode::InvalidRequest, message);
    }
    if !topic_name::has_room_for(&more.name, more.count) {
        let message = format!("The name of partition {}'s directory would be longer than 255 bytes.", more.count - 1);
        return refuse(ErrorCode::InvalidPartitions, message);
    }
    let replicas = replicas_of_more(image, topic, wanted - there, more.assignments.as_deref())?;
    context.policies.check_partitions(image, &more.name, more.count)?;
    let first = PartitionIndex(i32::try_from(there).expect("partitions are counted in 31 bits"));
    let partitions = place_partitions(image, placer, (topic.id, &topic.configs), &topic.partitions, replicas);
    let racks = context.elections.racks.of_topic(image, &topic.configs);
    check_new_partitions(image, racks, &partitions, more.assignments.is_some())?;
    Ok(MetadataRecord::PartitionsCreated { topic: topic.id, first, partitions })
}

/// Makes new partitions of a topic whose other partitions are `existing`. Each is led by its first active replica.
///
/// They begin at the leader epoch of their leader's registration, which is 0 at the first start. Clients that know a
/// deleted topic of the same name remember its epochs, and ignore metadata with lower ones. In a restored cluster,
/// the epoch shows that restore even if the leader has joined later: the schema registry skips ids by it.
pub(super) fn place_partitions(
    image: &ClusterImage,
    placer: &mut Placer<'_>,
    (topic, settings): (TopicId, &BTreeMap<String, String>),
    existing: &[PartitionImage],
    replicas: Vec<Vec<BrokerId>>,
) -> Vec<PartitionImage> {
    let restored = LeaderEpoch(restore_of(image.index).cast_signed().saturating_mul(LEADER_EPOCHS_OF_RESTORE));
    let new = |replicas: Vec<BrokerId>| {
        let isr: BrokerList = replicas.iter().copied().filter(|broker| image.is_active(*broker)).collect();
        let leader = isr[0];
        let leader_epoch = image.brokers.get(&leader).map_or(LeaderEpoch(0), Registration::leader_epoch).max(restored);
        PartitionImage { leader, leader_epoch, replicas: replicas.into(), isr, ..PartitionImage::default() }
    };
    let mut partitions: Vec<PartitionImage> = replicas.into_iter().map(new).collect();
    placer.place(topic_cores::limit(settings), topic, existing, &mut partitions);
    partitions
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_new_partition_shows_a_restore_although_its_leader_has_joined_later() {
        let (id, host) = (BrokerId(1), "one".to_owned());
        let records = vec![
            MetadataRecord::BrokerRegistered { id, host, port: 9092, rack: None, epoch: 3, member: None },
            MetadataRecord::ShardsChanged { broker: None, shards: 1 },
        ];
        for (index, expected) in [(9, 3), (2 << 32, 200_000)] {
            let (image, settings) = (ClusterImage::from_snapshot(index, records.clone()), BTreeMap::new());
            let topic = (TopicId::default(), &settings);
            let placed = place_partitions(&image, &mut Placer::new(&image), topic, &[], vec![vec![id]]);
            assert_eq!(placed[0].leader_epoch, LeaderEpoch(expected));
        }
    }
}
