//! Moves that are necessary: off brokers that are being decommissioned, are gone or keep restarting, and off disks that are
//! offline or filling up.

use super::model::{Mobility, Role};
use super::move_constraints::Placement;
use super::{DiskMove, Goal, Loads};
use coreline_cluster::controller::ClusterImage;
use coreline_cluster::controller::balancing::Reason;
use coreline_formats::cold::{Gather, Order};
use coreline_formats::ids::{BrokerId, PartitionId};
use coreline_formats::protocol::replica_loads::ReplicaRow;
use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};

/// Moves all replicas off the brokers that leave, and off dead disks. Returns why some cannot move.
pub(super) fn replace_replicas(
    placement: &mut Placement,
    image: &ClusterImage,
    loads: &Loads,
    goal: &Goal,
) -> Vec<String> {
    let model = &placement.model;
    // A broker reports only the replicas that it can read.
    let of_broker = |id: &BrokerId| {
        Some((*id, loads.get(id)?.replicas.iter().map(ReplicaRow::partition).gather::<BTreeSet<PartitionId>>()))
    };
    let readable: BTreeMap<BrokerId, BTreeSet<PartitionId>> =
        goal.with_dead_disks.iter().filter_map(of_broker).gather();
    let is_on_dead_disk = |broker: BrokerId, id: PartitionId| {
        readable.get(&broker).is_some_and(|readable| !readable.contains(&id))
            && image.partition(id).is_some_and(|known| !known.isr.contains(&broker))
    };
    let mut leaving = Vec::new();
    for (at, partition) in model.partitions.iter().enumerate() {
        for from in &partition.replicas {
            let broker = &model.brokers[*from];
            if let Role::Leaving(reason) = broker.role {
                leaving.push((at, *from, reason));
            } else if is_on_dead_disk(broker.id, partition.id) {
                leaving.push((at, *from, Reason::OfflineDisk(broker.id)));
            }
        }
    }
    // The small ones fill the gaps that the large ones leave.
    leaving.order_by_key(|(at, ..)| Reverse(model.partitions[*at].bytes));
    // By broker and cause: the first partition, and their number.
    let mut stuck: BTreeMap<(usize, &str), (usize, usize)> = BTreeMap::new();
    for (at, from, reason) in leaving {
        match replacement(placement, at, from)
            .and_then(|to| keeps_promised_racks(placement, image, goal, at, (from, to)).map(|()| to))
        {
            Ok(to) => placement.shift(at, from, to, reason),
            Err(why) => stuck.entry((from, why)).or_insert((at, 0)).1 += 1,
        }
    }
    let describe = |((from, why), (first, count)): ((usize, &str), (usize, usize))| {
        let (broker, name) =
            (placement.model.brokers[from].id, image.partition_name(placement.model.partitions[first].id));
        let more = if count > 1 { format!(" and {} more", count - 1) } else { String::new() };
        if let Role::Leaving(_) = placement.model.brokers[from].role {
            return format!("{name}{more} cannot move off broker {broker}: {why}");
        }
        format!(
            "{name}{more} cannot move off the offline disk of broker {broker}: {why}. The broker copies them to its other \
             disks if you remove that one from log.dirs and restart it"
        )
    };
    stuck.into_iter().map(describe).collect()
}

/// Checks a move against `min.insync.racks`. The replica in a lost rack stays, because writes go on as soon as it returns.
fn keeps_promised_racks(
    placement: &Placement,
    image: &ClusterImage,
    goal: &Goal,
    at: usize,
    (from, to): (usize, usize),
) -> Result<(), &'static str> {
    let (brokers, partition) = (&placement.model.brokers, &placement.model.partitions[at]);
    if brokers[from].rack == brokers[to].rack {
        return Ok(());
    }
    let topic = image.topic_by_id(partition.id.topic).expect("the model is made from this image");
    let known = topic.partition(partition.id.index.0).expect("the model is made from this image");
    let target: Vec<BrokerId> =
        partition.replicas.iter().map(|b| brokers[if *b == from { to } else { *b }].id).collect();
    let racks = goal.elections.of_topic(image, topic).racks;
    racks
        .check_move(image, known, &target)
        .map_err(|_| "fewer racks than min.insync.racks would be left; add a broker to its rack")
}

/// Returns the broker that takes a replica in place of one that leaves.
fn replacement(placement: &Placement, at: usize, from: usize) -> Result<usize, &'static str> {
    let (model, partition) = (&placement.model, &placement.model.partitions[at]);
    match partition.mobility {
        Mobility::Offline => return Err("the partition is offline"),
        Mobility::Reassigning => return Err("an operator's reassignment is in progress"),
        Mobility::Free | Mobility::Held => {}
    }
    // A broker that is only rebooting still counts: its rack is worth the wait.
    let could_take =
        |to: &usize| !matches!(model.brokers[*to].role, Role::Leaving(_)) && !partition.replicas.contains(to);
    let in_rack = (0..model.brokers.len()).filter(could_take).map(|to| placement.in_rack_of(partition, from, to)).min();
    let in_rack_min = in_rack.ok_or("every other broker has a replica already; add a broker")?;
    let in_rack_max = in_rack_min.max(placement.in_rack_of(partition, from, from));
    let found = placement.best_broker(at, from, in_rack_max, model.high_percent);
    found.ok_or("no running broker in a suitable rack has disk space below coreline.cluster.balance.disk.percent")
}

/// Moves replicas off the disks above the high mark until they are below the low mark: to another disk of the same broker if
/// possible. Returns why some disks stay above the high mark.
pub(super) fn relieve_disks(placement: &mut Placement, disk_moves: &mut Vec<DiskMove>) -> Vec<String> {
    let (high, low) = (placement.model.high_percent, placement.model.low_percent);
    let mut obstacles = Vec::new();
    for broker in 0..placement.model.brokers.len() {
        for disk in 0..placement.model.brokers[broker].disks.len() {
            let room = |placement: &Placement, percent| placement.model.brokers[broker].disks[disk].room(percent);
            let model = &placement.model;
            if room(placement, high) >= 0 || matches!(model.brokers[broker].role, Role::Leaving(_)) {
                continue;
            }
            let mut left = model.brokers[broker].disks[disk].replicas.clone();
            left.retain(|at| model.partitions[*at].bytes > 0);
            left.order_by_key(|at| Reverse(model.partitions[*at].bytes));
            // First the largest ones that are needed as a whole, then the smallest ones that are not.
            left.retain(|at| {
                let is_needed = placement.model.partitions[*at].bytes <= -room(placement, low);
                !(is_needed && move_off(placement, *at, (broker, disk), disk_moves))
            });
            for at in left.into_iter().rev() {
                if room(placement, low) < 0 {
                    move_off(placement, at, (broker, disk), disk_moves);
                }
            }
            if room(placement, high) < 0 {
                let id = placement.model.brokers[broker].id;
                obstacles.push(format!(
                    "a disk of broker {id} is more than {high} % full, and no other disk can take its replicas; add \
                     capacity or shorten retention"
                ));
            }
        }
    }
    obstacles
}

/// Moves a replica off a disk. Returns false if it has nowhere to go.
fn move_off(
    placement: &mut Placement,
    at: usize,
    (from, disk): (usize, usize),
    disk_moves: &mut Vec<DiskMove>,
) -> bool {
    let (model, partition) = (&placement.model, &placement.model.partitions[at]);
    let (id, bytes, broker, low) = (partition.id, partition.bytes, model.brokers[from].id, model.low_percent);
    let reason = Reason::DiskUsage(broker);
    if let Some(other) = model.brokers[from].disk_for(bytes, low) {
        disk_moves.push(DiskMove { partition: id, broker, disk: other as i16, reason, bytes });
        placement.model.brokers[from].disks[other].used += bytes;
        placement.model.brokers[from].is_changing = true;
    } else {
        let may_move = matches!(partition.mobility, Mobility::Free | Mobility::Held);
        let found = placement.best_broker(at, from, placement.in_rack_of(partition, from, from), low);
        let Some(to) = found.filter(|_| may_move) else { return false };
        placement.shift(at, from, to, reason);
    }
    placement.model.brokers[from].disks[disk].used -= bytes;
    true
}
