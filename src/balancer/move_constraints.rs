//! A model with the tallies of its replicas, and the rules that every move between brokers obeys.

use super::Tolerance;
use super::broker_fair_shares::{Holder, shares};
use super::imbalance_penalty::{BYTES_FLOOR, ONE, RATE_FLOOR, Tally};
use super::model::{Model, Partition, Role};
use coreline_cluster::controller::balancing::Reason;
use std::collections::BTreeMap;

/// What replicas carry, in the order of importance. Counts come last, because small idle replicas even them out at little cost.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Amount {
    Writes,
    Bytes,
    Count,
}

impl Amount {
    pub(super) const ALL: [Self; 3] = [Self::Writes, Self::Bytes, Self::Count];

    pub(super) const fn of(self, partition: &Partition) -> i64 {
        match self {
            Self::Writes => partition.bytes_in,
            Self::Bytes => partition.bytes,
            Self::Count => ONE,
        }
    }
}

#[derive(Debug)]
pub(super) struct Placement {
    pub(super) model: Model,
    tallies: [Tally; 3],
}

impl Placement {
    pub(super) fn new(model: Model, tolerance: Tolerance) -> Self {
        Self { tallies: Amount::ALL.map(|amount| tally(&model, amount, tolerance)), model }
    }

    pub(super) fn into_model(self) -> Model {
        self.model
    }

    pub(super) const fn tally(&self, amount: Amount) -> &Tally {
        &self.tallies[amount as usize]
    }

    /// Returns how many replicas of a partition, other than that on `from`, are in the rack of a broker. Those that leave do
    /// not count. A broker without a rack counts as sharing one.
    pub(super) fn in_rack_of(&self, partition: &Partition, from: usize, broker: usize) -> usize {
        let brokers = &self.model.brokers;
        let stays = |other: usize| other != from && !matches!(brokers[other].role, Role::Leaving(_));
        partition
            .replicas
            .iter()
            .filter(|other| brokers[**other].rack == brokers[broker].rack && stays(**other))
            .count()
            + usize::from(self.model.racks.is_outside(broker))
    }

    /// Returns the rank of the best preferred rack that a partition is in after a move. Replicas that leave do not count.
    pub(super) fn rank_after(&self, partition: &Partition, from: usize, to: usize) -> usize {
        let stays = |other: &usize| *other != from && !matches!(self.model.brokers[*other].role, Role::Leaving(_));
        self.model.racks.best_rank(partition.topic, partition.replicas.iter().copied().filter(stays).chain([to]))
    }

    /// Returns true if a broker can take a replica of a partition, and keep its disk usage within a percentage.
    pub(super) fn accepts(&self, partition: &Partition, to: usize, percent: i64) -> bool {
        self.model.is_member(to)
            && !partition.replicas.contains(&to)
            && self.model.brokers[to].disk_for(partition.bytes, percent).is_some()
    }

    /// Returns the broker at which a replica that has to move disturbs the balance least, among those whose rack has at most
    /// `in_rack_max` other replicas of the partition.
    pub(super) fn best_broker(&self, at: usize, from: usize, in_rack_max: usize, percent: i64) -> Option<usize> {
        let partition = &self.model.partitions[at];
        let cost =
            |to| Amount::ALL.iter().map(|amount| self.tally(*amount).cost(to, amount.of(partition))).sum::<f64>();
        let brokers = (0..self.model.brokers.len()).filter(|to| self.accepts(partition, *to, percent));
        let ranked = brokers.map(|to| (self.in_rack_of(partition, from, to), to)).filter(|(n, _)| *n <= in_rack_max);
        let racks = |in_rack, to| (in_rack, self.rank_after(partition, from, to), self.model.racks.is_outside(to));
        let costs = ranked.map(|(in_rack, to)| (racks(in_rack, to), cost(to), to));
        costs.min_by(|a, b| a.0.cmp(&b.0).then(a.1.total_cmp(&b.1))).map(|(.., to)| to)
    }

    /// Moves a replica to a broker that [accepts](Self::accepts) it.
    pub(super) fn shift(&mut self, at: usize, from: usize, to: usize, reason: Reason) {
        let Model { brokers, partitions, .. } = &mut self.model;
        let partition = &mut partitions[at];
        let replica = partition.replicas.iter_mut().find(|broker| **broker == from);
        *replica.expect("only replicas that exist are moved") = to;
        partition.reason.get_or_insert(reason);
        Amount::ALL.iter().for_each(|amount| self.tallies[*amount as usize].shift(from, to, amount.of(partition)));
        let disk = brokers[to].disk_for(partition.bytes, 100).expect("the broker accepts the replica");
        brokers[to].disks[disk].used += partition.bytes;
        (brokers[from].is_changing, brokers[to].is_changing) = (true, true);
    }
}

/// Returns the tally of an amount. The members share the replicas of all brokers but the passive ones.
fn tally(model: &Model, amount: Amount, tolerance: Tolerance) -> Tally {
    let (mut amounts, preferred) = (BTreeMap::new(), model.racks.best_brokers(|broker| model.is_member(broker)));
    for partition in &model.partitions {
        let factor = partition.replicas.iter().filter(|broker| model.brokers[**broker].role != Role::Passive).count();
        let rack = preferred[model.racks.preference(partition.topic)].map(|broker| model.brokers[broker].rack);
        *amounts.entry((factor, rack)).or_default() += amount.of(partition);
    }
    let members = || model.brokers.iter().enumerate().filter(|(_, broker)| broker.role == Role::Member);
    let holders = members().map(|(at, broker)| {
        let size: i64 = broker.disks.iter().map(|disk| disk.size).sum();
        let rack = (!model.racks.is_outside(at)).then_some(broker.rack);
        Holder { rack, weight: if amount == Amount::Bytes { size.max(1) as f64 } else { 1.0 } }
    });
    let mut of_brokers = vec![0; model.brokers.len()];
    members().zip(shares(&holders.collect::<Vec<_>>(), &amounts)).for_each(|((at, _), share)| of_brokers[at] = share);
    let mut tally = match amount {
        Amount::Writes => Tally::new(&of_brokers, tolerance.rate_percent, RATE_FLOOR),
        Amount::Bytes => Tally::new(&of_brokers, tolerance.stored_percent, BYTES_FLOOR),
        Amount::Count => Tally::new(&of_brokers, tolerance.stored_percent, 0),
    };
    for partition in &model.partitions {
        partition.replicas.iter().for_each(|broker| tally.add(*broker, amount.of(partition)));
    }
    tally
}
