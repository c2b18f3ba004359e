//! The fair share of each broker in an amount that replicas carry, such as bytes.
//!
//! Shares follow the weights of the brokers, as far as the spread over racks allows. With 3 replicas and 3 racks, each rack has
//! a third, however many brokers it has:
//!
//! ```text
//! rack     a      b      c
//! brokers  1      2      3      4
//! share    33 %   33 %   17 %   17 %
//! ```
//!
//! A preferred rack has a replica of each of its partitions. Brokers without a rack have only replicas beyond one in each rack.

use std::collections::BTreeMap;

/// A broker that has a share.
#[derive(Clone, Copy, Debug)]
pub(super) struct Holder {
    /// `None` if it lacks a rack, while others are in several.
    pub(super) rack: Option<usize>,
    /// Greater than 0.
    pub(super) weight: f64,
}

#[derive(Clone, Copy, Debug, Default)]
struct Rack {
    brokers: usize,
    weight: f64,
    /// The amount that it must hold, and that it can.
    least: f64,
    most: f64,
}

/// Returns the share of each holder. `amounts` has, for each number of replicas and each rack that must have one of them, the
/// amount of one replica of all such partitions.
pub(super) fn shares(holders: &[Holder], amounts: &BTreeMap<(usize, Option<usize>), i64>) -> Vec<i64> {
    let mut racks: BTreeMap<Option<usize>, Rack> = BTreeMap::new();
    for holder in holders {
        let rack = racks.entry(holder.rack).or_default();
        rack.brokers += 1;
        rack.weight += holder.weight;
    }
    let mut total = 0.0;
    for ((factor, preferred), amount) in amounts {
        let (factor, amount) = ((*factor).min(holders.len()), *amount as f64);
        // Every rack has `level` replicas of such a partition, as far as it has brokers, and some have one more.
        let has = |(name, rack): (&Option<usize>, &Rack), level: usize| {
            rack.brokers.min(level.saturating_sub(usize::from(name.is_none())))
        };
        let placed = |level: usize| racks.iter().map(|rack| has(rack, level)).sum::<usize>();
        let level = (0..=factor + 1).rfind(|level| placed(*level) <= factor).unwrap_or(0);
        let top = level + usize::from(placed(level) < factor);
        let is_bound = factor > 0 && preferred.is_some() && racks.contains_key(preferred);
        for (name, rack) in &mut racks {
            let own = usize::from(is_bound && name == preferred);
            let most = if is_bound && factor == 1 { own } else { has((name, rack), top) };
            rack.least += amount * has((name, rack), level).max(own) as f64;
            rack.most += amount * most.max(own) as f64;
        }
        total += amount * factor as f64;
    }
    // The amount per weight at which the racks together hold the total, by bisection.
    let held = |rack: &Rack, per_weight: f64| (per_weight * rack.weight).clamp(rack.least, rack.most);
    let (mut low, mut high) = (0.0, racks.values().map(|rack| rack.most / rack.weight).fold(0.0, f64::max));
    for _ in 0..64 {
        let middle = f64::midpoint(low, high);
        let is_enough = racks.values().map(|rack| held(rack, middle)).sum::<f64>() >= total;
        (low, high) = if is_enough { (low, middle) } else { (middle, high) };
    }
    let share = |holder: &Holder| held(&racks[&holder.rack], high) * holder.weight / racks[&holder.rack].weight;
    holders.iter().map(|holder| share(holder).round() as i64).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn racks_limit_the_shares() {
        for (brokers, factor, expected) in [
            (&[(0, 1.0), (0, 1.0), (0, 1.0), (0, 1.0)], 3, [450, 450, 450, 450]),
            (&[(0, 1.0), (0, 1.0), (0, 2.0), (0, 2.0)], 1, [100, 100, 200, 200]),
            (&[(0, 1.0), (1, 1.0), (2, 1.0), (2, 1.0)], 3, [600, 600, 300, 300]),
            (&[(0, 1.0), (1, 1.0), (2, 1.0), (2, 1.0)], 2, [300, 300, 300, 300]),
            (&[(0, 1.0), (1, 1.0), (1, 1.0), (1, 1.0)], 2, [600, 200, 200, 200]),
        ] {
            let holders = brokers.map(|(rack, weight)| Holder { rack: Some(rack), weight });
            assert_eq!(
                shares(&holders, &[((factor, None), 600)].into()),
                expected,
                "{brokers:?} with {factor} replicas"
            );
        }
    }

    #[test]
    fn a_preferred_rack_has_more_and_a_broker_without_a_rack_no_more() {
        for (racks, kind, expected) in [
            ([Some(0), Some(0), Some(1), Some(2)], (1, Some(0)), [300, 300, 0, 0]),
            ([Some(0), Some(1), Some(2), Some(3)], (2, Some(0)), [600, 200, 200, 200]),
            ([Some(0), Some(1), Some(2), None], (3, None), [600, 600, 600, 0]),
            ([Some(0), Some(0), Some(1), None], (3, None), [400, 400, 600, 400]),
        ] {
            let holders = racks.map(|rack| Holder { rack, weight: 1.0 });
            assert_eq!(shares(&holders, &[(kind, 600)].into()), expected, "{racks:?} with {kind:?}");
        }
    }
}
