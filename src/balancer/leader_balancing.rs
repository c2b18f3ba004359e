//! Chooses preferred leaders, so that brokers serve similar traffic and lead similar numbers of partitions. This only
//! reorders replicas, and copies nothing.

use super::Tolerance;
use super::imbalance_penalty::{ONE, RATE_FLOOR, Tally};
use super::model::{Mobility, Model, Partition};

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
    // Directly from brokers above their share to those below it, and only then through others.
    for is_direct in [true, false] {
        let mut has_changed = true;
        while std::mem::take(&mut has_changed) {
            for partition in model.partitions.iter_mut().filter(|partition| may_change(partition)) {
                let (Some(from), rate) = (partition.replicas.first().copied(), traffic_of(partition)) else { continue };
                let gains = |tally: &Tally, to, amount| {
                    tally.gains(from, to, amount) && (!is_direct || tally.is_uneven(from, to))
                };
                let is_better =
                    |to| gains(&traffic, to, rate) || gains(&counts, to, ONE) && traffic.tolerates(from, to, rate);
                let others = partition.replicas.iter().copied().enumerate().skip(1);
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

/// Returns a tally in which all members have the same share of what they lead together.
fn tally(model: &Model, is_member: &[bool], amount: fn(&Partition) -> i64, (percent, floor): (i64, i64)) -> Tally {
    let led = || model.partitions.iter().filter_map(|p| Some((*p.replicas.first()?, amount(p))));
    let total: i64 = led().filter(|(leader, _)| is_member[*leader]).map(|(_, amount)| amount).sum();
    let members = is_member.iter().filter(|is_member| **is_member).count().max(1) as i64;
    let mut tally = Tally::new(&vec![total / members; is_member.len()], percent, floor);
    led().for_each(|(leader, amount)| tally.add(leader, amount));
    tally
}
