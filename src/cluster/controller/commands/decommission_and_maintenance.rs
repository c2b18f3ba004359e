//! Begins and ends the maintenance or decommissioning of a broker, after a check that the cluster can do without it.
//! Also records that a broker keeps restarting.

use super::balancer_runs_and_moves::{Changes, refuse};
use super::internal_topic_replication::factor_key;
use super::{CommandError, Context};
use crate::controller::balancing::{BalancingChange, Mode, Reason};
use crate::controller::image::{ClusterImage, PartitionImage, TopicImage};
use crate::controller::rack_spread::RackSpread;
use crate::controller::records::MetadataRecord;
use crate::controller::{BrokerList, Shortfall};
use coreline_formats::cold::Gather;
use coreline_formats::error_code::ErrorCode;
use coreline_formats::ids::BrokerId;
use coreline_formats::{Error, failure};
use std::collections::BTreeSet;

/// Returns the first problem that `find` has with a partition, and the number of further partitions with one.
fn check_partitions(
    image: &ClusterImage,
    find: impl Fn(&TopicImage, &PartitionImage) -> Option<String>,
) -> Result<(), Error> {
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
    let purge = topic.trashed.as_ref().map_or_else(String::new, |trashed| {
        format!(". The topic is in the trash: undelete it first, or run `coreline topic purge {}`", trashed.name)
    });
    Err(failure!("{}-{index} {problem}{more}{purge}", topic.name))
}

/// Checks that writes and changes of the metadata go on while a broker, and all others in maintenance, are down.
pub(super) fn check_maintenance(image: &ClusterImage, broker: BrokerId, context: &Context<'_>) -> Result<(), Error> {
    let stays = |id: BrokerId| id != broker && !image.balancing.is_in_maintenance(id);
    let problem = |topic: &TopicImage, partition: &PartitionImage| {
        if !partition.isr.contains(&broker) {
            return None;
        }
        let left: BrokerList = partition.isr.iter().copied().filter(|id| stays(*id) && image.is_active(*id)).collect();
        let others: BrokerList = partition.replicas.iter().copied().filter(|id| *id != broker).collect();
        let rule = context.elections.of_topic(image, topic).rule_for_writes(image, partition);
        let (lack, remedy) = match rule.shortfall(&left)? {
            Shortfall::Replicas { needed, in_sync } => (
                format!("{in_sync} in-sync replicas, but min.insync.replicas is {needed}"),
                "Increase its replication factor first",
            ),
            Shortfall::Racks { needed, in_sync } => (
                format!("in-sync replicas in {in_sync} racks, but min.insync.racks is {needed}"),
                "Add a replica in another rack first",
            ),
            Shortfall::Eligible => unreachable!("only the refusal of a write depends on eligible replicas"),
        };
        let wait = "Wait until its other replicas are in sync and out of maintenance";
        Some(format!("would be left with {lack}. {}", if rule.is_enough(&others) { wait } else { remedy }))
    };
    check_partitions(image, problem)
        .and_then(|()| check_quorum_without(image, broker, context))
        .map_err(|why| why.about(format_args!("broker {broker} cannot enter maintenance")))
}

/// Returns the number of voters that `remain`, and how many of them stay `up`, unless these are a majority.
fn lacks_majority(
    image: &ClusterImage,
    remain: impl Fn(BrokerId) -> bool,
    up: impl Fn(BrokerId) -> bool,
) -> Option<(usize, usize)> {
    let voters = || image.voters.values().map(|voter| voter.node).filter(|node| remain(*node));
    Some((voters().count(), voters().filter(|node| up(*node)).count())).filter(|(all, up)| 2 * up <= *all)
}

/// Checks that the quorum keeps its majority while a broker is down: now, and once the decommissioned voters have left it.
fn check_quorum_without(image: &ClusterImage, broker: BrokerId, context: &Context<'_>) -> Result<(), Error> {
    if !image.is_voter(broker) {
        return Ok(());
    }
    // The metadata does not say whether a node runs that is only a controller.
    let is_down = |id| if image.brokers.contains_key(&id) { !image.is_active(id) } else { !(context.is_alive)(id) };
    let up = |id| id != broker && !image.balancing.is_in_maintenance(id) && !is_down(id);
    let later = || lacks_majority(image, |id| !image.balancing.is_leaving(id), up);
    let Some((voters, left)) = lacks_majority(image, |_| true, up).or_else(later) else { return Ok(()) };
    let next = if voters > 2 {
        "Wait until the others are running and out of maintenance"
    } else {
        "Add voters with `coreline quorum add` until there are 3. A graceful shutdown also moves leadership, but topics \
         and leaders cannot change until the node is back"
    };
    Err(failure!("only {left} of {voters} controllers would be left, which stops the quorum. {next}"))
}

/// Checks that every partition can keep its replication factor and its number of racks without a broker.
pub(super) fn check_decommission(image: &ClusterImage, broker: BrokerId) -> Result<(), Error> {
    let remaining = || image.brokers.iter().filter(|(id, _)| **id != broker && !image.balancing.is_leaving(**id));
    let (brokers, racks) =
        (remaining().count(), RackSpread::of(remaining().map(|(_, known)| known.rack.as_deref())).racks);
    let refuse = |why: &str| failure!("broker {broker} cannot be decommissioned: {why}");
    if brokers == 0 {
        return Err(refuse("it is the last broker"));
    }
    if image.is_voter(broker) && image.voters.values().all(|v| v.node == broker || image.balancing.is_leaving(v.node)) {
        return Err(refuse(
            "it is the last voter of the controller quorum. Add another one with `coreline quorum add`",
        ));
    }
    let remains = |id| id != broker && !image.balancing.is_leaving(id);
    if image.is_voter(broker) && lacks_majority(image, remains, |id| !image.balancing.is_in_maintenance(id)).is_some() {
        return Err(refuse(
            "the remaining controllers would have no majority without those in maintenance. End that first",
        ));
    }
    let problem = |topic: &TopicImage, partition: &PartitionImage| {
        // Also partitions of other brokers that are being decommissioned: they may need this one.
        if !partition.target().any(|id| id == broker || image.balancing.is_leaving(id)) {
            return None;
        }
        let factor = partition.target().count();
        let used: BTreeSet<&str> = partition.target().filter_map(|id| image.brokers.get(&id)?.rack.as_deref()).gather();
        if factor > brokers {
            // The controller would add the replicas again.
            let first = factor_key(&topic.name).map_or_else(String::new, |key| {
                format!(", after all controllers have been restarted with {key}={brokers} or less")
            });
            Some(format!(
                "has replication factor {factor}, but only {brokers} brokers would remain. Add a broker, or lower the \
                 factor with `coreline topic alter`{first}"
            ))
        } else if used.len() > racks.max(1) {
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
    check_partitions(image, problem).map_err(|why| refuse(why.message()))
}

fn unknown<T>(image: &ClusterImage, broker: BrokerId) -> Result<T, CommandError> {
    let known = image.brokers.keys().map(ToString::to_string).collect::<Vec<_>>().join(", ");
    let message = format!("broker {broker} is not registered: the brokers are {known}");
    Err(CommandError::new(ErrorCode::BrokerIdNotRegistered, message))
}

pub(super) fn maintenance(
    image: &ClusterImage,
    broker: BrokerId,
    is_on: bool,
    context: &Context<'_>,
) -> Result<Changes, CommandError> {
    let change =
        |mode, text: &str| Ok(Changes::of(BalancingChange::Mode(broker, mode), format!("broker {broker} {text}")));
    match (image.balancing.mode(broker), is_on) {
        _ if !image.brokers.contains_key(&broker) => unknown(image, broker),
        (Some(Mode::Maintenance), false) => change(None, "left maintenance at an operator's request"),
        (Some(Mode::Maintenance), true) | (_, false) => Ok(Changes::default()),
        (Some(Mode::Decommissioning | Mode::Decommissioned | Mode::Retired), true) => {
            refuse(format!("broker {broker} is being decommissioned: cancel that first"))
        }
        (None | Some(Mode::Unstable), true) => {
            check_maintenance(image, broker, context).or_else(|why| refuse(why.into_message()))?;
            change(Some(Mode::Maintenance), "entered maintenance at an operator's request")
        }
    }
}

/// Notes that a broker keeps restarting, or no longer does. What an operator has decided about it takes precedence.
pub(super) fn set_unstable(image: &ClusterImage, broker: BrokerId, is_unstable: bool) -> Result<Changes, CommandError> {
    let (mode, text) = match (image.balancing.mode(broker), is_unstable) {
        (None, true) if image.brokers.contains_key(&broker) => {
            (Some(Mode::Unstable), format!("replacing the replicas of broker {broker}, because it keeps restarting"))
        }
        (Some(Mode::Unstable), false) => (None, format!("broker {broker} no longer counts as unstable")),
        _ => return Ok(Changes::default()),
    };
    Ok(Changes::of(BalancingChange::Mode(broker, mode), text))
}

pub(super) fn decommission(
    image: &ClusterImage,
    broker: BrokerId,
    may_be_unknown: bool,
) -> Result<Changes, CommandError> {
    let text = format!("decommissioning broker {broker} at an operator's request");
    if image.balancing.mode(broker) == Some(Mode::Decommissioned) {
        return Ok(Changes::of(BalancingChange::Mode(broker, Some(Mode::Retired)), text));
    }
    if image.balancing.is_leaving(broker) {
        return Ok(Changes::default());
    }
    // A broker that was unregistered by hand may still be listed as a replica.
    if image.last_epoch_of(broker).is_none() && !(may_be_unknown && broker.0 >= 0) {
        return unknown(image, broker);
    }
    check_decommission(image, broker).or_else(|why| refuse(why.into_message()))?;
    Ok(Changes::of(BalancingChange::Mode(broker, Some(Mode::Decommissioning)), text))
}

pub(super) fn cancel_decommission(
    image: &ClusterImage,
    broker: BrokerId,
    context: &Context<'_>,
) -> Result<Changes, CommandError> {
    match image.balancing.mode(broker) {
        Some(Mode::Decommissioning) => {
            let text = format!("cancelled the decommissioning of broker {broker} at an operator's request");
            let changes = Changes::of(BalancingChange::Mode(broker, None), text);
            Ok(changes.cancelling(image, context, |_, own| own.reason == Reason::Decommission(broker)))
        }
        Some(Mode::Retired) => {
            let text = format!("broker {broker} may join again at an operator's request");
            Ok(Changes::of(BalancingChange::Mode(broker, Some(Mode::Decommissioned)), text))
        }
        Some(Mode::Decommissioned) => {
            refuse(format!("broker {broker} is already decommissioned: restart it to add it again as an empty broker"))
        }
        _ if image.last_epoch_of(broker).is_none() => unknown(image, broker),
        _ => Ok(Changes::default()),
    }
}

pub(super) fn finish_decommission(image: &ClusterImage, broker: BrokerId) -> Result<Changes, CommandError> {
    if image.balancing.mode(broker) != Some(Mode::Decommissioning) {
        return Ok(Changes::default());
    }
    if image.replica_count(broker) > 0 || image.is_voter(broker) {
        return refuse(format!("broker {broker} still has replicas or a vote"));
    }
    let text = format!("unregistered broker {broker}, because it has no replicas left");
    let mut changes = Changes::of(BalancingChange::Mode(broker, Some(Mode::Retired)), text);
    let registered = image.brokers.get(&broker);
    changes
        .records
        .extend(registered.map(|known| MetadataRecord::BrokerUnregistered { id: broker, epoch: known.epoch }));
    Ok(changes)
}
