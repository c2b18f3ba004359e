//! The brokers of new partitions: chosen by the client, or by the [placement](crate::controller::replica_placement).
//! With Kafka's checks and messages.

use super::reassignments::target_factor;
use super::{CommandError, Context, NewTopic};
use crate::controller::default_replicas;
use crate::controller::image::{ClusterImage, TopicImage};
use crate::controller::leader_racks::LeaderRacks;
use crate::controller::replica_placement::{candidates, place_preferring};
use coreline_config::topic_policies::Shape;
use coreline_formats::cold::Order;
use coreline_formats::error_code::ErrorCode;
use coreline_formats::ids::BrokerId;

/// The replicas of each new partition, the preferred leader first. At least one of each is active.
type Replicas = Vec<Vec<BrokerId>>;

/// Returns the replicas of a new topic's partitions.
pub(super) fn replicas_of_new_topic(
    image: &ClusterImage,
    topic: &NewTopic,
    context: &Context<'_>,
) -> Result<Replicas, CommandError> {
    let all = if topic.assignments.is_empty() { placed(image, topic, context) } else { assigned(image, topic) }?;
    // Only now are the numbers of partitions and replicas known.
    let replicas = all.first().map_or(0, Vec::len);
    context.policies.check(
        image,
        None,
        Shape { name: &topic.name, partitions: all.len(), replicas, settings: &topic.configs },
    )?;
    Ok(all)
}

/// Returns `default.replication.factor`: as stored for the cluster, as in the file of the active controller, or by
/// the number of brokers.
pub(super) fn default_factor(image: &ClusterImage, context: &Context<'_>) -> i16 {
    explicit_factor(image, context).unwrap_or_else(|| default_replicas::replication_factor(image))
}

/// Returns `default.replication.factor` if anything sets it.
pub(super) fn explicit_factor(image: &ClusterImage, context: &Context<'_>) -> Option<i16> {
    let stored = image.broker_configs.get(&None).and_then(|all| all.get("default.replication.factor"));
    let stored = stored.and_then(|text| text.trim().parse::<i32>().ok());
    let of_file = (context.replication_factor != -1).then_some(context.replication_factor);
    stored.map(|factor| i16::try_from(factor).unwrap_or(i16::MAX)).or(of_file)
}

fn is_alone(image: &ClusterImage) -> bool {
    image.brokers.values().all(|broker| broker.member.is_none())
}

/// Returns true if a new topic of a cluster gets fewer replicas than usual only because there are not enough brokers yet.
pub(super) fn lacks_brokers(image: &ClusterImage, topic: &NewTopic, context: &Context<'_>) -> bool {
    let is_default =
        topic.replication_factor == -1 && topic.assignments.is_empty() && explicit_factor(image, context).is_none();
    is_default && !is_alone(image) && candidates(image).len() < default_replicas::FACTOR
}

/// Returns the replicas that the controller chooses for a new topic's partitions.
fn placed(image: &ClusterImage, topic: &NewTopic, context: &Context<'_>) -> Result<Replicas, CommandError> {
    let refuse = |code, message: &str| Err(CommandError::new(code, message));
    // A node that is a cluster of its own refuses several replicas only where a topic asks for them: the default in a
    // file that was written for several nodes must not prevent every new topic.
    let default = if is_alone(image) { 1 } else { default_factor(image, context) };
    let factor = if topic.replication_factor == -1 { default } else { topic.replication_factor };
    let Some(replicas) = usize::try_from(factor).ok().filter(|factor| *factor > 0) else {
        let message = "Replication factor must be larger than 0, or -1 to use the default value.";
        return refuse(ErrorCode::InvalidReplicationFactor, message);
    };
    let partitions = if topic.partitions == -1 { context.num_partitions } else { topic.partitions };
    let Some(partitions) = usize::try_from(partitions).ok().filter(|partitions| *partitions > 0) else {
        return refuse(ErrorCode::InvalidPartitions, "Number of partitions was set to an invalid non-positive value.");
    };
    let racks = LeaderRacks::of_settings(image, &topic.configs);
    place_preferring(&candidates(image), (&topic.name, racks), &[], partitions, replicas).or_else(|why| {
        let message = format!("Unable to replicate the partition {factor} time(s): {why}");
        refuse(ErrorCode::InvalidReplicationFactor, &message)
    })
}

/// Returns the replicas that the client has assigned to a new topic's partitions.
fn assigned(image: &ClusterImage, topic: &NewTopic) -> Result<Replicas, CommandError> {
    let refuse = |code, message: &str| Err(CommandError::new(code, message));
    if topic.replication_factor != -1 {
        let message = "A manual partition assignment was specified, but replication factor was not set to -1.";
        return refuse(ErrorCode::InvalidRequest, message);
    }
    if topic.partitions != -1 {
        let message = "A manual partition assignment was specified, but numPartitions was not set to -1.";
        return refuse(ErrorCode::InvalidRequest, message);
    }
    let mut sorted = topic.assignments.clone();
    sorted.order();
    if let Some(twice) = sorted.windows(2).find(|w| w[0].0 == w[1].0) {
        let message = format!("Found multiple manual partition assignments for partition {}", twice[0].0);
        return refuse(ErrorCode::InvalidReplicaAssignment, &message);
    }
    if sorted.iter().enumerate().any(|(i, (index, _))| i32::try_from(i) != Ok(*index)) {
        let message = "partitions should be a consecutive 0-based integer sequence";
        return refuse(ErrorCode::InvalidReplicaAssignment, message);
    }
    check_assignments(image, 0, None, sorted.into_iter().map(|(_, replicas)| replicas).collect())
}

/// Returns the replicas of `count` partitions that are added to a topic; `assignments` are those that the client has
/// chosen.
pub(super) fn replicas_of_more(
    image: &ClusterImage,
    topic: &TopicImage,
    count: usize,
    assignments: Option<&[Vec<i32>]>,
) -> Result<Replicas, CommandError> {
    let refuse = |code, message: String| Err(CommandError::new(code, message));
    let (there, factor) = (topic.partitions.len(), topic.partitions.first().map_or(1, target_factor));
    match assignments {
        Some(chosen) if chosen.len() != count => {
            let message = format!(
                "Attempted to add {count} additional partition(s), but only {} assignment(s) were specified.",
                chosen.len()
            );
            refuse(ErrorCode::InvalidReplicaAssignment, message)
        }
        Some(chosen) => check_assignments(image, there, Some(factor), chosen.to_vec()),
        None => {
            let named = (&*topic.name, LeaderRacks::of_topic(image, topic));
            place_preferring(&candidates(image), named, &topic.partitions, count, factor)
                .or_else(|why| refuse(ErrorCode::InvalidReplicationFactor, why.into_message()))
        }
    }
}

/// Checks replicas that a client chose, for partitions from index `first` on. `factor` is the replication factor that
/// each partition must have, if it is already fixed.
fn check_assignments(
    image: &ClusterImage,
    first: usize,
    mut factor: Option<usize>,
    assignments: Vec<Vec<i32>>,
) -> Result<Replicas, CommandError> {
    let refuse = |message: String| Err(CommandError::new(ErrorCode::InvalidReplicaAssignment, message));
    for (index, replicas) in (first..).zip(&assignments) {
        check_replicas(image, replicas, |_| false)?;
        let before = *factor.get_or_insert(replicas.len());
        if replicas.len() != before {
            let message = format!(
                "The manual partition assignment includes a partition with {} replica(s), but this is not consistent \
                 with previous partitions, which have {before} replica(s).",
                replicas.len()
            );
            return refuse(message);
        }
        if !replicas.iter().any(|id| image.is_active(BrokerId(*id))) {
            return refuse(format!(
                "All brokers specified in the manual partition assignment for partition {index} are fenced or in \
                 controlled shutdown."
            ));
        }
    }
    Ok(assignments.into_iter().map(|replicas| replicas.into_iter().map(BrokerId).collect()).collect())
}

/// Checks that a client chose replicas on different brokers of the cluster, and at least one. A broker that is being
/// decommissioned may keep a replica that it `has`, but gets no new one.
pub(super) fn check_replicas(
    image: &ClusterImage,
    replicas: &[i32],
    has: impl Fn(BrokerId) -> bool,
) -> Result<(), CommandError> {
    let refuse = |message: String| Err(CommandError::new(ErrorCode::InvalidReplicaAssignment, message));
    if replicas.is_empty() {
        return refuse("The manual partition assignment includes an empty replica list.".to_owned());
    }
    // Kafka names the first problem in the order of the ids.
    let mut sorted = replicas.to_vec();
    sorted.sort_unstable();
    for (at, id) in sorted.iter().enumerate() {
        if !image.brokers.contains_key(&BrokerId(*id)) {
            return refuse(format!(
                "The manual partition assignment includes broker {id}, but no such broker is registered."
            ));
        }
        if image.balancing.is_leaving(BrokerId(*id)) && !has(BrokerId(*id)) {
            return refuse(format!(
                "The manual partition assignment includes broker {id}, which is being decommissioned."
            ));
        }
        if at > 0 && sorted[at - 1] == *id {
            return refuse(format!("The manual partition assignment includes the broker {id} more than once."));
        }
    }
    Ok(())
}
