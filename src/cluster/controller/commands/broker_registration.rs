//! Decides whether a broker may register, with which epoch, and what that means for its partitions.

use super::partition_sweep::{BrokerChange, Sweep};
use super::{CommandError, Context};
use crate::controller::balancing::Mode;
use crate::controller::features::{SupportedLevels, UnsupportedLevel};
use crate::controller::image::{ClusterImage, Member};
use coreline_formats::error_code::ErrorCode;
use coreline_formats::ids::{BrokerId, TopicId};
use coreline_formats::log::partition_metadata::encode_id;

/// Returns what a broker told at its last registration, if that was with another directory than `new`.
fn other_directory<'a>(image: &'a ClusterImage, id: BrokerId, new: &Member) -> Option<&'a Member> {
    let known = image.brokers.get(&id)?.member.as_ref()?;
    (known.directory != new.directory).then_some(known)
}

/// Names the other machine that uses the id of a broker, if there is one, and what to do. The same directory is accepted at
/// once: its lock proves that the earlier process has ended. Only a copy of it can be there while that process runs.
fn rival(image: &ClusterImage, id: BrokerId, new: &Member, context: &Context<'_>) -> Option<String> {
    let broker = image.brokers.get(&id).filter(|_| (context.is_alive)(id))?;
    let what = match other_directory(image, id, new) {
        Some(known) => {
            let directory = encode_id(TopicId(known.directory));
            format!("with directory {directory}. Stop it, or use a different node.id for this node")
        }
        None if (context.is_running)(id) => {
            "with the same data directory. One of the two directories is a copy: stop the node that uses it".to_owned()
        }
        None => return None,
    };
    Some(format!("{}:{}, {what}", broker.host, broker.port))
}

/// Checks that a broker that registers was not decommissioned, that no other machine has its id, and that its program
/// supports the levels of the cluster.
pub(super) fn check_registration(
    image: &ClusterImage,
    id: BrokerId,
    member: Option<&Member>,
    context: &Context<'_>,
) -> Result<(), CommandError> {
    let Some(new) = member else { return Ok(()) };
    if image.balancing.mode(id) == Some(Mode::Retired) {
        let message = format!(
            "broker {id} was decommissioned. Stop and disable it, or run `coreline broker recommission {id}` to let it \
             join again"
        );
        return Err(CommandError::new(ErrorCode::PolicyViolation, message));
    }
    if let Some(rival) = rival(image, id, new, context) {
        let message = format!("Another broker is registered with that broker id: {rival}");
        return Err(CommandError::new(ErrorCode::DuplicateBrokerRegistration, message));
    }
    let has_directory = |known: &Member| known.directory == new.directory && !new.directory.is_nil();
    let mut others = image.brokers.iter().filter(|(other, _)| **other != id);
    match others.find(|(_, broker)| broker.member.as_ref().is_some_and(has_directory)) {
        Some((other, _)) => {
            let directory = encode_id(TopicId(new.directory));
            let message = format!("Broker {other} is already registered with directory {directory}");
            Err(CommandError::new(ErrorCode::InvalidRegistration, message))
        }
        None => check_levels(image, &new.levels),
    }
}

/// Checks that a broker supports the levels of the cluster. The message is Kafka's.
fn check_levels(image: &ClusterImage, levels: &SupportedLevels) -> Result<(), CommandError> {
    levels.check_all(&image.features).map_err(|UnsupportedLevel { feature, level, min, max }| {
        let message = format!(
            "Unable to register because the broker does not support finalized version {level} of {feature}. The broker \
             wants a version between {min} and {max}, inclusive."
        );
        CommandError::new(ErrorCode::UnsupportedVersion, message)
    })
}

/// Returns the epoch of a broker's next registration.
///
/// It is higher than that of every process that has served from the directory. The metadata may lack some of their
/// registrations: if it comes from a backup, or was salvaged. But the logs of partitions, and clients, have leader
/// epochs that follow from these.
pub(super) fn next_epoch(image: &ClusterImage, id: BrokerId, served: Option<i64>) -> i64 {
    image.last_epoch_of(id).max(served).map_or(0, |epoch| epoch + 1)
}

/// Returns true if the disk of a broker that registers lacks records that the broker had. `served` is the last epoch
/// under which somebody has served from the directory.
///
/// The id of the directory proves nothing: `--initial-controllers` gives it to each new disk, and the metadata forget it
/// when a broker is removed. But a directory from which nobody has ever served cannot have the records (KIP-966). If the
/// broker has only ended during its first start, it was never in sync, and loses nothing.
pub(super) fn is_emptied(image: &ClusterImage, id: BrokerId, new: &Member, served: Option<i64>) -> bool {
    let knows_epochs = match image.brokers.get(&id) {
        // The first release, which had no clusters, does not store its epoch.
        Some(broker) => broker.member.is_some(),
        None => image.last_epoch_of(id).is_some(),
    };
    other_directory(image, id, new).is_some() || knows_epochs && served.is_none()
}

/// Returns what the registration of a broker means for its partitions: a new process has to follow first, and one with
/// another disk has to begin from nothing.
pub(super) fn leave_partitions(
    image: &ClusterImage,
    id: BrokerId,
    member: Option<&Member>,
    served: Option<i64>,
) -> Option<Sweep> {
    let emptied = is_emptied(image, id, member?, served).then_some(id);
    Sweep::settle(image, BrokerChange { emptied, restarted: Some(id), ..BrokerChange::to(false, vec![id]) })
}
