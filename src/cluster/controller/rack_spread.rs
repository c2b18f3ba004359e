//! How brokers without a rack count when replicas are spread over racks: for new partitions, for another replication factor,
//! and in the balancer.
//!
//! Such a broker may stand anywhere, so it is no further rack. It counts as if it shared a rack with another replica: it gets
//! its part of the replicas that a partition has beyond one in each rack, and no others. While there is at most one rack,
//! nothing can be spread, and all brokers are alike.

use coreline_formats::cold::Gather;
use std::collections::BTreeSet;

/// The racks of a cluster's brokers.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct RackSpread {
    /// The number of different values of `broker.rack`.
    pub racks: usize,
}

impl RackSpread {
    /// Counts the racks of these brokers.
    pub fn of<'a>(brokers: impl IntoIterator<Item = Option<&'a str>>) -> Self {
        Self { racks: brokers.into_iter().flatten().gather::<BTreeSet<&str>>().len() }
    }

    /// Returns the rack that a broker counts in.
    pub fn rack(self, of_broker: Option<&str>) -> Option<&str> {
        of_broker.filter(|_| self.racks > 1)
    }

    /// Returns true for a broker that lacks a rack, while the others are in several.
    pub const fn is_outside(self, of_broker: Option<&str>) -> bool {
        self.racks > 1 && of_broker.is_none()
    }

    /// Returns with how many of a partition's `others` replicas one on this broker would share its rack.
    pub fn sharing<'a>(self, of_broker: Option<&str>, others: impl Iterator<Item = Option<&'a str>>) -> usize {
        let same = others.filter(|other| self.rack(*other) == self.rack(of_broker)).count();
        same + usize::from(self.is_outside(of_broker))
    }
}
