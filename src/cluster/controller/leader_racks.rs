//! The order in which the replicas of a partition lead: by `coreline.leader.racks`, and within a rack as they are listed.
//!
//! The order is derived and never stored, so a change of the setting holds for existing topics without a reassignment.
//! Everything that chooses among replicas uses it, which keeps two mechanisms from sending a leadership back and forth. It
//! only ranks the replicas that may lead anyway, so it never keeps a partition offline.
//!
//! ```text
//! racks      a: brokers 1, 2   b: broker 3   c: broker 4          coreline.leader.racks=a,b
//! replicas   4 3 2 1
//! order      2 1 3 4           2 is the preferred leader
//! ```

use super::broker_list::BrokerList;
use super::image::{ClusterImage, PartitionImage, TopicImage};
use coreline_config::racks::LEADER_RACKS;
use coreline_formats::cold::Order;
use coreline_formats::ids::BrokerId;
use std::collections::BTreeMap;

/// The racks in which the partitions of a topic should be led, the best first. The default prefers none.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct LeaderRacks<'a>(&'a str);

impl<'a> LeaderRacks<'a> {
    /// The rank of all racks that are not listed, and of brokers without a rack.
    pub const UNLISTED: usize = usize::MAX;

    /// Returns the racks of a list that is separated by commas.
    pub const fn new(list: &'a str) -> Self {
        Self(list)
    }

    /// Returns the default of the cluster, if one is set.
    pub fn of_cluster(image: &'a ClusterImage) -> Option<Self> {
        Some(Self(image.broker_configs.get(&None)?.get(LEADER_RACKS)?))
    }

    /// Returns the racks of a topic that has these settings. An empty value of its own turns the default off.
    pub fn of_settings(image: &'a ClusterImage, own: &'a BTreeMap<String, String>) -> Self {
        own.get(LEADER_RACKS).map(|list| Self(list)).or_else(|| Self::of_cluster(image)).unwrap_or_default()
    }

    /// Returns the racks of a topic.
    pub fn of_topic(image: &'a ClusterImage, topic: &'a TopicImage) -> Self {
        Self::of_settings(image, &topic.configs)
    }

    /// Returns the names of the racks, the best first.
    pub fn names(self) -> impl Iterator<Item = &'a str> {
        self.0.split(',').map(str::trim).filter(|name| !name.is_empty())
    }

    /// Returns true if no rack is preferred.
    pub fn is_empty(self) -> bool {
        self.0.is_empty() || self.names().next().is_none()
    }

    /// Returns the position of a rack in the list, or [`UNLISTED`](Self::UNLISTED).
    pub fn rank(self, rack: Option<&str>) -> usize {
        self.names().position(|name| Some(name) == rack).unwrap_or(Self::UNLISTED)
    }

    /// Returns the [rank](Self::rank) of a broker's rack.
    pub(crate) fn rank_of(self, image: &ClusterImage, broker: BrokerId) -> usize {
        if self.0.is_empty() {
            return Self::UNLISTED;
        }
        self.rank(image.brokers.get(&broker).and_then(|broker| broker.rack.as_deref()))
    }

    /// Returns the replicas of a partition in the order in which they lead.
    pub fn in_order(self, image: &ClusterImage, partition: &PartitionImage) -> BrokerList {
        let mut replicas = partition.replicas.clone();
        replicas.order_by_key(|id| self.rank_of(image, *id));
        replicas
    }

    /// Returns the preferred leader of a partition, whether or not it can lead now.
    pub fn preferred_leader(self, image: &ClusterImage, partition: &PartitionImage) -> Option<BrokerId> {
        partition.replicas.iter().copied().min_by_key(|id| self.rank_of(image, *id))
    }

    /// Returns the replica that should take over from the leader, among those that `can_lead`: the preferred leader, or
    /// else the first one in a better rack. Each such change moves up in the order, so they come to an end.
    pub fn better_leader(
        self,
        image: &ClusterImage,
        partition: &PartitionImage,
        can_lead: impl Fn(BrokerId) -> bool,
    ) -> Option<BrokerId> {
        let preferred = self.preferred_leader(image, partition).filter(|id| *id != partition.leader)?;
        if can_lead(preferred) {
            return Some(preferred);
        }
        let rank = |id: BrokerId| self.rank_of(image, id);
        let better = partition.replicas.iter().copied().filter(|id| rank(*id) < rank(partition.leader));
        better.filter(|id| can_lead(*id)).min_by_key(|id| rank(*id))
    }
}
