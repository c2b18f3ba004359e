//! The response to DescribeBalance.

use super::{Loads, Plan};
use coreline_cluster::controller::balancing::Mode;
use coreline_cluster::controller::broker_sessions::DiskState;
use coreline_cluster::controller::elections::displaced;
use coreline_cluster::controller::{ClusterImage, PartitionImage};
use coreline_formats::cold::Gather;
use coreline_formats::ids::{BrokerId, PartitionId};
use coreline_formats::protocol::balance::{Appended, BrokerRow, DescribeBalanceResponse, MoveRow, Moves};
use coreline_formats::protocol::replica_loads::ReplicaRow;
use std::collections::{BTreeMap, BTreeSet};

/// Describes the brokers, the moves in progress and a plan. Like [`plan`](super::plan), this must not run on a shard.
pub(crate) fn report(image: &ClusterImage, loads: &Loads, plan: Plan, is_automatic: bool) -> DescribeBalanceResponse {
    let mut planned = Moves::default();
    for next in &plan.moves {
        let bytes = next.bytes * next.receivers().count() as i64;
        planned.add(MoveRow { bytes, ..row(image, next.partition, (&next.from, &next.to), next.reason) });
    }
    for next in &plan.disk_moves {
        let here = &[next.broker][..];
        planned.add(MoveRow { bytes: next.bytes, ..row(image, next.partition, (here, here), next.reason) });
    }
    let (moving, waits) = moving(image, loads, &plan);
    let blocked = blocked(image, &plan);
    DescribeBalanceResponse {
        error_code: 0,
        error_message: None,
        is_automatic,
        is_running: image.balancing.is_running,
        brokers: brokers(image, loads),
        moving,
        planned,
        displaced_leaders: displaced(image, &|_| DiskState::HasRoom, usize::MAX).len() as i64,
        paused: plan.paused,
        obstacles: [plan.obstacles, blocked].concat(),
        decisions: image.balancing.decisions.iter().map(|decision| (decision.at_ms, decision.text.clone())).collect(),
        waits: Appended(waits),
    }
}

/// Returns a sentence for each thing that reassignments wait for, other than their own copying.
fn blocked(image: &ClusterImage, plan: &Plan) -> Vec<String> {
    // By cause: the first partition, and their number.
    let mut causes: BTreeMap<String, (PartitionId, usize)> = BTreeMap::new();
    for (id, wait) in plan.waits.iter().filter(|(_, wait)| !wait.is_routine(image)) {
        causes.entry(wait.describe(image)).or_insert((*id, 0)).1 += 1;
    }
    let describe = |(cause, (first, count)): (String, (PartitionId, usize))| match (image.partition_name(first), count)
    {
        (name, 1) => format!("the move of {name} waits for {cause}"),
        (name, _) => format!("the moves of {name} and {} more wait for {cause}", count - 1),
    };
    causes.into_iter().map(describe).collect()
}

fn row(image: &ClusterImage, id: PartitionId, (from, to): (&[BrokerId], &[BrokerId]), why: impl ToString) -> MoveRow {
    let ids = |brokers: &[BrokerId]| brokers.iter().map(|broker| broker.0).collect();
    let topic = image.topic_by_id(id.topic).map(|topic| topic.name.to_string()).unwrap_or_default();
    MoveRow { topic, partition: id.index.0, from: ids(from), to: ids(to), reason: why.to_string(), bytes: 0, rate: 0 }
}

fn brokers(image: &ClusterImage, loads: &Loads) -> Vec<BrokerRow> {
    let mut leaders: BTreeMap<BrokerId, i64> = BTreeMap::new();
    let partitions = image.topics().flat_map(|topic| &topic.partitions);
    partitions.filter_map(|partition| image.leader_of(partition)).for_each(|id| *leaders.entry(id).or_default() += 1);
    let is_listed =
        |id: &BrokerId| image.replica_count(*id) > 0 || image.balancing.mode(*id) == Some(Mode::Decommissioning);
    let describe = |id: BrokerId| {
        let (known, load) = (image.brokers.get(&id), loads.get(&id));
        let sum = |of: fn(&ReplicaRow) -> i64| load.iter().flat_map(|load| &load.replicas).map(of).sum();
        let mode = match image.balancing.mode(id) {
            Some(Mode::Maintenance) => Some("maintenance"),
            Some(Mode::Decommissioning) => Some("decommissioning"),
            Some(Mode::Unstable) => Some("unstable"),
            Some(Mode::Decommissioned | Mode::Retired) | None => None,
        };
        BrokerRow {
            id: id.0,
            rack: known.and_then(|known| known.rack.clone()),
            state: known.map_or("unregistered", |known| if known.fenced { "fenced" } else { "active" }).to_owned(),
            mode: mode.map(str::to_owned),
            is_voter: image.is_voter(id),
            has_reported: load.is_some(),
            replicas: image.replica_count(id) as i64,
            leaders: leaders.get(&id).copied().unwrap_or(0),
            bytes: sum(|replica| replica.bytes),
            free_bytes: load.iter().flat_map(|load| &load.disks).map(|disk| disk.free_bytes).sum(),
            bytes_in: sum(|replica| replica.bytes_in),
            bytes_out: sum(|replica| replica.bytes_out),
        }
    };
    let others = image.removed_brokers().chain(image.balancing.modes.keys().copied()).filter(is_listed);
    image.brokers.keys().copied().chain(others).gather::<BTreeSet<_>>().into_iter().map(describe).collect()
}

/// Returns the moves in progress, and what the listed reassignments among them wait for.
fn moving(image: &ClusterImage, loads: &Loads, plan: &Plan) -> (Moves, Vec<String>) {
    let all =
        image.topics().flat_map(|topic| topic.partitions.iter().enumerate().map(|(at, p)| (topic.partition_id(at), p)));
    let reassigning: BTreeMap<PartitionId, &PartitionImage> = all.filter(|(_, p)| p.is_reassigning()).gather();
    let replicas = || loads.iter().flat_map(|(broker, load)| load.replicas.iter().map(move |row| (*broker, row)));
    let of_reassigning = replicas().filter(|(_, row)| reassigning.contains_key(&row.partition()));
    let rows: BTreeMap<_, _> = of_reassigning.map(|(broker, row)| ((row.partition(), broker), *row)).gather();
    let (mut moves, mut waits) = (Moves::default(), Vec::new());
    for (id, partition) in reassigning {
        let from: Vec<BrokerId> =
            partition.replicas.iter().copied().filter(|b| !partition.adding.contains(b)).collect();
        let own = image.balancing.moves.get(&id);
        let why =
            own.map_or_else(|| "it was requested outside of the balancer".to_owned(), |own| own.reason.to_string());
        let mut described = row(image, id, (&from, &partition.target().collect::<Vec<_>>()), why);
        let on = |broker: BrokerId| rows.get(&(id, broker)).copied().unwrap_or_default();
        for copy in partition.adding.iter().filter(|broker| !partition.isr.contains(broker)).map(|broker| on(*broker)) {
            described.bytes += (on(partition.leader).bytes - copy.bytes).max(0);
            described.rate += (copy.growth - on(partition.leader).growth).max(0);
        }
        moves.add(described);
        if waits.len() < moves.listed.len() {
            waits.push(plan.waits.get(&id).map_or_else(|| "the controller".to_owned(), |wait| wait.describe(image)));
        }
    }
    for (broker, replica) in replicas().filter(|(_, row)| row.future_disk >= 0) {
        let (here, why) = (&[broker][..], "it is moving to another disk");
        moves.add(MoveRow { bytes: replica.bytes, ..row(image, replica.partition(), (here, here), why) });
    }
    (moves, waits)
}
