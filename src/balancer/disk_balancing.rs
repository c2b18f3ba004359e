//! Evens out the bytes on the disks of each broker, in proportion to their sizes.

use super::imbalance_penalty::{BYTES_FLOOR, Tally};
use super::model::{Broker, Mobility, Model, Partition, Role};
use super::{DiskMove, Tolerance};
use coreline_cluster::controller::balancing::Reason;
use coreline_formats::cold::Order;
use std::cmp::Reverse;

/// A broker that gains or loses replicas waits for a later plan: it chooses the disks of its new replicas itself.
pub(super) fn even_out(model: &mut Model, tolerance: Tolerance, moves: &mut Vec<DiskMove>) {
    let Model { brokers, partitions, low_percent, .. } = model;
    let is_due = |broker: &&mut Broker| broker.role == Role::Member && !broker.is_changing && broker.disks.len() > 1;
    for broker in brokers.iter_mut().filter(is_due) {
        even_out_broker(broker, partitions, (tolerance, *low_percent), moves);
    }
}

fn even_out_broker(
    Broker { id, disks, .. }: &mut Broker,
    partitions: &[Partition],
    (tolerance, low_percent): (Tolerance, i64),
    moves: &mut Vec<DiskMove>,
) {
    let usable: Vec<usize> = (0..disks.len()).filter(|disk| disks[*disk].accepts_replicas).collect();
    let (used, size) = usable.iter().fold((0, 0), |(used, size), at| (used + disks[*at].used, size + disks[*at].size));
    let shares: Vec<i64> =
        disks.iter().map(|disk| (used as f64 * disk.size as f64 / size.max(1) as f64) as i64).collect();
    let mut tally = Tally::new(&shares, tolerance.stored_percent, BYTES_FLOOR);
    disks.iter().enumerate().for_each(|(at, disk)| tally.add(at, disk.used));
    let on_disks = usable.iter().flat_map(|disk| disks[*disk].replicas.iter().map(|at| (*disk, &partitions[*at])));
    let mut left: Vec<(usize, &Partition)> = on_disks.filter(|(_, p)| p.mobility == Mobility::Free).collect();
    left.order_by_key(|(_, partition)| Reverse(partition.bytes));
    // First the largest ones that take no disk past its share, then the smallest ones that do.
    for may_overshoot in [false, true] {
        left.retain(|(from, Partition { id: partition, bytes, .. })| {
            let helps = |to: &usize| {
                tally.is_uneven(*from, *to)
                    && tally.gains(*from, *to, *bytes)
                    && (may_overshoot || !tally.overshoots(*from, *to, *bytes))
                    && disks[*to].room(low_percent) >= *bytes
            };
            let Some(to) = usable.iter().copied().filter(helps).min_by_key(|to| tally.surplus(*to)) else {
                return true;
            };
            tally.shift(*from, to, *bytes);
            disks[to].used += bytes;
            let (partition, broker, bytes) = (*partition, *id, *bytes);
            moves.push(DiskMove { partition, broker, disk: to as i16, reason: Reason::Bytes, bytes });
            false
        });
        left.reverse();
    }
}
