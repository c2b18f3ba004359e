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

use std::collections::BTreeMap;

/// A broker that has a share.
#[derive(Clone, Copy, Debug)]
pub(super) struct Holder {
    pub(super) rack: usize,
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

/// Returns the share of each holder. `amounts` has, for each number of replicas, the amount of one replica of all partitions
/// with that number.
pub(super) fn shares(holders: &[Holder], amounts: &BTreeMap<usize, i64>) -> Vec<i64> {
    let mut racks: BTreeMap<usize, Rack> = BTreeMap::new();
    for holder in holders {
        let rack = racks.entry(holder.rack).or_default();
        rack.brokers += 1;
        rack.weight += holder.weight;
    }
    let mut total = 0.0;
    for (factor, amount) in amounts {
        let (factor, amount) = ((*factor).min(holders.len()), *amount as f64);
        // Every rack has `level` replicas of such a partition, as far as it has brokers, and some have one more.
        let placed = |level: usize| racks.values().map(|rack| rack.brokers.min(level)).sum::<usize>();
        let level = (0..=factor).rfind(|level| placed(*level) <= factor).unwrap_or(0);
        let top = level + usize::from(placed(level) < factor);
        for rack in racks.values_mut() {
            rack.least += amount * rack.brokers.min(level) as f64;
            rack.most += amount * rack.brokers.min(top) as f64;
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
            let holders = brokers.map(|(rack, weight)| Holder { rack, weight });
            assert_eq!(shares(&holders, &[(factor, 600)].into()), expected, "{brokers:?} with {factor} replicas");
        }
    }
}
