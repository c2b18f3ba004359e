//! Begins and ends the maintenance or decommissioning of a broker, after a check that the cluster can do without it.

use super::balancer_runs_and_moves::{Changes, refuse};
use super::{CommandError, Context};
use crate::controller::balancing::{BalancingChange, Mode, Reason};
use crate::controller::elections::ElectionSettings;
use crate::controller::image::{ClusterImage, PartitionImage, TopicImage};
use crate::controller::records::MetadataRecord;
use coreline_formats::error_code::ErrorCode;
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
    let purge = topic.trashed.as_ref().map_or_else(String::new, |trashed| {
        format!(". The topic is in the trash: undelete it first, or run `coreline topic purge {}`", trashed.name)
    });
    Err(format!("{}-{index} {problem}{more}{purge}", topic.name))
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
        (Some(_), true) => refuse(format!("broker {broker} is being decommissioned: cancel that first")),
        (None, true) => {
            check_maintenance(image, broker, context.elections).or_else(refuse)?;
            change(Some(Mode::Maintenance), "entered maintenance at an operator's request")
        }
    }
}

pub(super) fn decommission(image: &ClusterImage, broker: BrokerId) -> Result<Changes, CommandError> {
    if image.balancing.is_leaving(broker) {
        return Ok(Changes::default());
    }
    // A broker that was unregistered by hand may still be listed as a replica.
    if image.last_epoch_of(broker).is_none() {
        return unknown(image, broker);
    }
    check_decommission(image, broker).or_else(refuse)?;
    let text = format!("decommissioning broker {broker} at an operator's request");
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
    let mut changes = Changes::of(BalancingChange::Mode(broker, Some(Mode::Decommissioned)), text);
    let registered = image.brokers.get(&broker);
    changes
        .records
        .extend(registered.map(|known| MetadataRecord::BrokerUnregistered { id: broker, epoch: known.epoch }));
    Ok(changes)
}
