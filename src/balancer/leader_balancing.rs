//! Chooses preferred leaders, so that brokers serve similar traffic and lead similar numbers of partitions. This only
//! reorders replicas, and copies nothing.
//!
//! With `coreline.leader.racks`, the controller lets the first replica in the best rack lead. So only the replicas in that rack
//! change places here, and the shares are those that the racks allow.

use super::Tolerance;
use super::imbalance_penalty::{ONE, RATE_FLOOR, Tally};
use super::model::{Mobility, Model, Partition};
use coreline_cluster::controller::leader_racks::LeaderRacks;
use std::collections::BTreeMap;

const fn traffic_of(partition: &Partition) -> i64 {
    partition.bytes_in + partition.bytes_out
}

/// Without a tolerance, only the partitions that the plan changes anyway are reordered.
pub(super) fn even_out(model: &mut Model, tolerance: Option<Tolerance>) {
    let is_member: Vec<bool> = (0..model.brokers.len()).map(|broker| model.is_member(broker)).collect();
    let Tolerance { stored_percent, rate_percent } = tolerance.unwrap_or(Tolerance::TARGET);
    let mut traffic = tally(model, &is_member, traffic_of, (rate_percent, RATE_FLOOR));
    let mut counts = tally(model, &is_member, |_| ONE, (stored_percent, 0));
    let may_change = |p: &Partition| p.reason.is_some() || tolerance.is_some() && p.mobility == Mobility::Free;
    let racks = &model.racks;
    // The first replica that stays leads at the end of a reassignment.
    for partition in model.partitions.iter_mut().filter(|partition| partition.reason.is_some()) {
        if let Some(position) = racks.leader_position(partition.topic, &partition.replicas) {
            partition.replicas[..=position].rotate_right(1);
        }
    }
    // Directly from brokers above their share to those below it, and only then through others.
    for is_direct in [true, false] {
        let mut has_changed = true;
        while std::mem::take(&mut has_changed) {
            for partition in model.partitions.iter_mut().filter(|partition| may_change(partition)) {
                let Some(leader) = racks.leader_position(partition.topic, &partition.replicas) else { continue };
                let (from, rate, ranks) =
                    (partition.replicas[leader], traffic_of(partition), racks.ranks(partition.topic));
                let gains = |tally: &Tally, to, amount| {
                    tally.gains(from, to, amount) && (!is_direct || tally.is_uneven(from, to))
                };
                let is_better =
                    |to| gains(&traffic, to, rate) || gains(&counts, to, ONE) && traffic.tolerates(from, to, rate);
                let others = partition.replicas.iter().copied().enumerate().skip(leader + 1);
                let others = others.filter(|(_, to)| ranks[*to] == ranks[from]);
                let better = others.filter(|(_, to)| is_member[from] && is_member[*to] && is_better(*to));
                if let Some((position, to)) = better.min_by_key(|(_, to)| counts.surplus(*to)) {
                    partition.replicas.swap(0, position);
                    traffic.shift(from, to, rate);
                    counts.shift(from, to, ONE);
                    has_changed = true;
                }
            }
        }
    }
}

/// Returns a tally in which the members have the same share of what they lead together, as far as preferred racks allow it.
fn tally(model: &Model, is_member: &[bool], amount: fn(&Partition) -> i64, (percent, floor): (i64, i64)) -> Tally {
    let racks = &model.racks;
    let leader = |p: &Partition| Some(p.replicas[racks.leader_position(p.topic, &p.replicas)?]);
    let led = || model.partitions.iter().filter_map(|p| Some((p, leader(p)?)));
    // By preference and rank: one of the topics, and the amount that only brokers of this rank may lead.
    let (mut bound, mut total) = (BTreeMap::new(), 0);
    for (partition, leader) in led().filter(|(_, leader)| is_member[*leader]) {
        total += amount(partition);
        let rank = racks.ranks(partition.topic)[leader];
        if rank != LeaderRacks::UNLISTED {
            let key = (racks.preference(partition.topic), rank);
            bound.entry(key).or_insert((partition.topic, 0)).1 += amount(partition);
        }
    }
    let members: Vec<usize> = (0..is_member.len()).filter(|broker| is_member[*broker]).collect();
    let mut least = vec![0; is_member.len()];
    for ((_, rank), (topic, sum)) in bound {
        let in_rack = || members.iter().filter(|broker| racks.ranks(topic)[**broker] == rank);
        let each = sum / in_rack().count() as i64;
        in_rack().for_each(|broker| least[*broker] += each);
    }
    let level = level(members.iter().map(|broker| least[*broker]).collect(), total);
    let mut tally = Tally::new(&least.iter().map(|least| level.max(*least)).collect::<Vec<_>>(), percent, floor);
    led().for_each(|(partition, leader)| tally.add(leader, amount(partition)));
    tally
}

/// Returns what each broker leads of a total, except those that must lead more: each has an amount that it leads at `least`.
fn level(mut least: Vec<i64>, mut total: i64) -> i64 {
    least.sort_unstable();
    while let Some(most) = least.last().filter(|most| **most > total / least.len() as i64) {
        total -= most;
        least.pop();
    }
    total / least.len().max(1) as i64
}
