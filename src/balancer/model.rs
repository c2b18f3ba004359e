//! The cluster as the planner sees and changes it. Brokers, racks and partitions are numbered from 0.

use super::rack_rules::RackRules;
use super::{Goal, Loads};
use coreline_cluster::controller::ClusterImage;
use coreline_cluster::controller::balancing::Reason;
use coreline_cluster::controller::commands::Move;
use coreline_formats::cold::{Gather, Order};
use coreline_formats::ids::{BrokerId, PartitionId, TopicId};
use coreline_formats::protocol::replica_loads::ReplicaLoadsResponse;
use std::collections::{BTreeMap, BTreeSet};

/// A relieved disk, and one that gets a replica which need not move, stays this many points below the limit.
const MARGIN_PERCENT: i64 = 10;

/// What may happen to the replicas of a broker.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Role {
    /// It gives and takes replicas.
    Member,
    /// It keeps its replicas, and takes none: it is fenced, in maintenance or cordoned, or has not reported.
    Passive,
    /// Its replicas must move.
    Leaving(Reason),
}

#[derive(Clone, Debug, Default)]
pub(super) struct Disk {
    /// The bytes of its replicas.
    pub(super) used: i64,
    /// The bytes that replicas could take. Other files count as neither used nor available.
    pub(super) capacity: i64,
    /// The size of the file system.
    pub(super) size: i64,
    pub(super) accepts_replicas: bool,
    /// The partitions that it has now.
    pub(super) replicas: Vec<usize>,
}

impl Disk {
    /// Returns the bytes that it can take before its usage exceeds a percentage; negative if it does already.
    pub(super) const fn room(&self, percent: i64) -> i64 {
        (self.capacity as i128 * percent as i128 / 100) as i64 - self.used
    }
}

#[derive(Clone, Debug)]
pub(super) struct Broker {
    pub(super) id: BrokerId,
    pub(super) rack: usize,
    pub(super) role: Role,
    pub(super) disks: Vec<Disk>,
    /// True if it gains or loses a replica, or is moving one between its disks. Its disks are evened out afterwards.
    pub(super) is_changing: bool,
}

impl Broker {
    /// Returns the disk with the most room, if `bytes` fit into it.
    pub(super) fn disk_for(&self, bytes: i64, percent: i64) -> Option<usize> {
        let fitting = self.disks.iter().enumerate().filter(|(_, d)| d.accepts_replicas && d.room(percent) >= bytes);
        fitting.max_by_key(|(_, disk)| disk.room(percent)).map(|(at, _)| at)
    }
}

/// Which moves a partition may have.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Mobility {
    Free,
    /// Only necessary ones: it has moved lately, the balancer is moving it, or its topic is excluded.
    Held,
    /// None: an operator is reassigning it.
    Reassigning,
    /// None: it has no leader to copy from.
    Offline,
}

#[derive(Clone, Debug)]
pub(super) struct Partition {
    pub(super) id: PartitionId,
    pub(super) topic: usize,
    /// The replicas once the reassignment in progress, if any, is complete.
    pub(super) before: Vec<usize>,
    /// The replicas according to the plan so far, the preferred leader first.
    pub(super) replicas: Vec<usize>,
    pub(super) bytes: i64,
    pub(super) bytes_in: i64,
    pub(super) bytes_out: i64,
    pub(super) mobility: Mobility,
    /// The reason for its first change.
    pub(super) reason: Option<Reason>,
}

#[derive(Clone, Debug)]
pub(super) struct Model {
    /// Registered brokers, and unregistered ones that are still listed as replicas.
    pub(super) brokers: Vec<Broker>,
    pub(super) partitions: Vec<Partition>,
    pub(super) racks: RackRules,
    /// Disks above this usage are relieved, and take no replicas at all.
    pub(super) high_percent: i64,
    /// Disks above this usage take only replicas of brokers that leave.
    pub(super) low_percent: i64,
}

impl Model {
    pub(super) fn new(image: &ClusterImage, loads: &Loads, goal: &Goal) -> Self {
        let removed = image.removed_brokers().filter(|id| image.replica_count(*id) > 0);
        let ids: BTreeSet<BrokerId> = image.brokers.keys().copied().chain(removed).gather();
        let racks = RackRules::new(image, &ids);
        let broker = |id: &BrokerId| {
            let rack = racks.rack(ids.range(..id).count());
            Broker { id: *id, rack, role: role(image, *id, loads.get(id), goal), disks: Vec::new(), is_changing: false }
        };
        let (high_percent, low_percent) = (goal.disk_percent, goal.disk_percent - MARGIN_PERCENT);
        let mut model = Self {
            brokers: ids.iter().map(broker).collect(),
            partitions: Vec::new(),
            racks,
            high_percent,
            low_percent,
        };
        let firsts = model.add_partitions(image, goal);
        for (broker, id) in ids.iter().enumerate() {
            loads.get(id).into_iter().for_each(|load| model.add_load(broker, load, &firsts));
        }
        model.add_copies(image);
        model
    }

    fn number_of(&self, id: BrokerId) -> Option<usize> {
        self.brokers.binary_search_by_key(&id, |broker| broker.id).ok()
    }

    /// Returns the number of each topic's first partition.
    fn add_partitions(&mut self, image: &ClusterImage, goal: &Goal) -> BTreeMap<TopicId, usize> {
        let mut firsts = BTreeMap::new();
        for (number, topic) in image.topics().enumerate() {
            firsts.insert(topic.id, self.partitions.len());
            let is_excluded = goal.excludes(topic);
            for (index, partition) in topic.partitions.iter().enumerate() {
                let id = topic.partition_id(index);
                let replicas: Vec<usize> = partition.target().filter_map(|id| self.number_of(id)).collect();
                let mobility = if image.leader_of(partition).is_none() {
                    Mobility::Offline
                } else if partition.is_reassigning() && !image.balancing.moves.contains_key(&id) {
                    Mobility::Reassigning
                } else if partition.is_reassigning() || is_excluded || goal.held.contains(&id) {
                    Mobility::Held
                } else {
                    Mobility::Free
                };
                let (before, topic, reason) = (replicas.clone(), number, None);
                let (bytes, bytes_in, bytes_out) = (0, 0, 0);
                self.partitions.push(Partition {
                    id,
                    topic,
                    before,
                    replicas,
                    bytes,
                    bytes_in,
                    bytes_out,
                    mobility,
                    reason,
                });
            }
        }
        firsts
    }

    fn add_load(&mut self, number: usize, load: &ReplicaLoadsResponse, firsts: &BTreeMap<TopicId, usize>) {
        let broker = &mut self.brokers[number];
        broker.disks.extend(load.disks.iter().map(|row| Disk {
            capacity: row.free_bytes,
            size: row.size_bytes,
            accepts_replicas: row.accepts_replicas,
            ..Disk::default()
        }));
        for row in &load.replicas {
            // The broker may have newer or older metadata.
            let at = firsts.get(&TopicId(row.topic)).zip(usize::try_from(row.index).ok()).map(|(a, b)| a + b);
            let Some(at) = at.filter(|at| self.partitions.get(*at).is_some_and(|p| p.id == row.partition())) else {
                continue;
            };
            let partition = &mut self.partitions[at];
            partition.bytes = partition.bytes.max(row.bytes);
            partition.bytes_in += row.bytes_in;
            partition.bytes_out += row.bytes_out;
            let number_of = |disk: i16| usize::try_from(disk).ok().filter(|disk| *disk < load.disks.len());
            let (Some(disk), future) = (number_of(row.disk), number_of(row.future_disk)) else { continue };
            broker.disks[disk].capacity += row.bytes;
            broker.is_changing |= future.is_some();
            if partition.replicas.contains(&number) {
                broker.disks[future.unwrap_or(disk)].used += row.bytes;
                broker.disks[disk].replicas.extend(future.is_none().then_some(at));
            }
        }
    }

    /// Reserves space for the replicas that are being copied. What they have already counts twice, which is on the safe side.
    fn add_copies(&mut self, image: &ClusterImage) {
        let known = image.topics().flat_map(|topic| &topic.partitions);
        for (at, partition) in known.enumerate().filter(|(_, partition)| partition.is_reassigning()) {
            for id in partition.adding.iter().chain(&partition.removing) {
                let Some(number) = self.number_of(*id) else { continue };
                let broker = &mut self.brokers[number];
                broker.is_changing = true;
                if let Some(disk) = broker.disk_for(0, 100).filter(|_| !partition.isr.contains(id)) {
                    broker.disks[disk].used += self.partitions[at].bytes;
                }
            }
        }
    }

    pub(super) fn is_member(&self, broker: usize) -> bool {
        self.brokers[broker].role == Role::Member
    }

    /// Returns the differences between the plan and the cluster.
    pub(super) fn moves(&self) -> Vec<Move> {
        let ids = |brokers: &[usize]| brokers.iter().map(|broker| self.brokers[*broker].id).collect();
        let of_partition = |partition: &Partition| {
            let Partition { id, before, replicas, bytes, reason, .. } = partition;
            let is_copied = replicas.iter().any(|broker| !before.contains(broker));
            let reason = match (is_copied, replicas.first() == before.first()) {
                (true, _) => (*reason)?,
                (false, false) => Reason::Leaders,
                (false, true) => return None,
            };
            Some(Move { partition: *id, from: ids(before), to: ids(replicas), reason, bytes: *bytes })
        };
        let mut moves: Vec<Move> = self.partitions.iter().filter_map(of_partition).collect();
        // Lost redundancy first.
        moves.order_by_key(|planned| (!planned.reason.is_repair(), planned.reason.is_optional()));
        moves
    }

    pub(super) fn of_operators(&self) -> Vec<PartitionId> {
        self.partitions.iter().filter(|p| p.mobility == Mobility::Reassigning).map(|p| p.id).collect()
    }
}

fn role(image: &ClusterImage, id: BrokerId, load: Option<&ReplicaLoadsResponse>, goal: &Goal) -> Role {
    let has_disk = load.is_some_and(|load| load.disks.iter().any(|disk| disk.accepts_replicas));
    if image.balancing.is_leaving(id) || goal.decommission == Some(id) {
        Role::Leaving(Reason::Decommission(id))
    } else if image.balancing.is_unstable(id) {
        Role::Leaving(Reason::Restarts(id))
    } else if goal.gone.contains(&id) && !image.is_active(id) {
        Role::Leaving(Reason::Repair(id))
    } else if image.is_active(id) && !image.balancing.is_in_maintenance(id) && has_disk {
        Role::Member
    } else {
        Role::Passive
    }
}
