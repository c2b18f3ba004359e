//! The replicas of a partition that their brokers have moved to another core than that of the partition's slot.

use coreline_formats::ids::BrokerId;
use std::collections::BTreeMap;
use std::sync::Arc;

/// The core of each replica that has moved. Few partitions have one, so it takes 8 bytes.
///
/// An entry stays when its replica leaves the broker. If the replica comes back, perhaps unnoticed by the broker, it is
/// on the same core again. Invariant: the map is not empty.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct MovedReplicas(Option<Arc<BTreeMap<BrokerId, u16>>>);

impl MovedReplicas {
    /// Returns the core to which a broker has moved its replica.
    #[inline]
    pub fn of(&self, broker: BrokerId) -> Option<u16> {
        self.0.as_ref()?.get(&broker).copied()
    }

    /// Returns true if no replica has moved.
    pub fn is_empty(&self) -> bool {
        self.0.is_none()
    }

    /// Returns the brokers in order, each with its core.
    pub fn iter(&self) -> impl Iterator<Item = (BrokerId, u16)> {
        self.0.iter().flat_map(|cores| cores.iter().map(|(broker, core)| (*broker, *core)))
    }
}

/// Of several cores for a broker, the last one counts.
impl FromIterator<(BrokerId, u16)> for MovedReplicas {
    fn from_iter<T: IntoIterator<Item = (BrokerId, u16)>>(moves: T) -> Self {
        let mut cores = BTreeMap::new();
        cores.extend(moves);
        Self((!cores.is_empty()).then(|| Arc::new(cores)))
    }
}
