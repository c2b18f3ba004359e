//! What racks mean for a plan, besides the spread of replicas: brokers that lack one, and `coreline.leader.racks`.

use coreline_cluster::controller::ClusterImage;
use coreline_cluster::controller::leader_racks::LeaderRacks;
use coreline_cluster::controller::rack_spread::RackSpread;
use coreline_formats::cold::Gather;
use coreline_formats::ids::BrokerId;
use std::collections::{BTreeMap, BTreeSet};

/// Brokers and topics have the numbers that they have in the model.
#[derive(Clone, Debug)]
pub(super) struct RackRules {
    /// The number of each broker's rack.
    numbers: Vec<usize>,
    /// For each broker, whether it [lacks a rack](RackSpread::is_outside).
    is_outside: Vec<bool>,
    /// For each different value of `coreline.leader.racks`, the rank of each broker.
    ranks: Vec<Vec<usize>>,
    /// For each topic, the position of its value in `ranks`.
    of_topics: Vec<usize>,
}

impl RackRules {
    pub(super) fn new(image: &ClusterImage, brokers: &BTreeSet<BrokerId>) -> Self {
        let rack = |id: &BrokerId| image.brokers.get(id).and_then(|broker| broker.rack.as_deref());
        let spread = RackSpread::of(brokers.iter().map(rack));
        let racks: BTreeSet<_> = brokers.iter().map(|id| spread.rack(rack(id))).gather();
        let (mut positions, mut ranks) = (BTreeMap::new(), Vec::new());
        let of_topics = image.topics().map(|topic| {
            let preferred = LeaderRacks::of_topic(image, topic);
            *positions.entry(preferred).or_insert_with(|| {
                ranks.push(brokers.iter().map(|id| preferred.rank(rack(id))).collect());
                ranks.len() - 1
            })
        });
        Self {
            of_topics: of_topics.collect(),
            ranks,
            numbers: brokers.iter().map(|id| racks.range(..spread.rack(rack(id))).count()).collect(),
            // The rack of a broker that was unregistered is unknown, not missing.
            is_outside: brokers
                .iter()
                .map(|id| image.brokers.contains_key(id) && spread.is_outside(rack(id)))
                .collect(),
        }
    }

    pub(super) fn rack(&self, broker: usize) -> usize {
        self.numbers[broker]
    }

    pub(super) fn is_outside(&self, broker: usize) -> bool {
        self.is_outside[broker]
    }

    /// Returns how well each broker suits as a leader of a topic; lower is better.
    pub(super) fn ranks(&self, topic: usize) -> &[usize] {
        &self.ranks[self.of_topics[topic]]
    }

    /// Returns a number that topics with the same [ranks](Self::ranks) share.
    pub(super) fn preference(&self, topic: usize) -> usize {
        self.of_topics[topic]
    }

    /// Returns the rank of the best of these brokers.
    pub(super) fn best_rank(&self, topic: usize, brokers: impl IntoIterator<Item = usize>) -> usize {
        let ranks = self.ranks(topic);
        brokers.into_iter().map(|broker| ranks[broker]).min().unwrap_or(LeaderRacks::UNLISTED)
    }

    /// Returns for each [preference](Self::preference) a member in the best of its racks that has one.
    pub(super) fn best_brokers(&self, is_member: impl Fn(usize) -> bool) -> Vec<Option<usize>> {
        let best = |ranks: &Vec<usize>| {
            let listed =
                (0..ranks.len()).filter(|broker| is_member(*broker) && ranks[*broker] != LeaderRacks::UNLISTED);
            listed.min_by_key(|broker| ranks[*broker])
        };
        self.ranks.iter().map(best).collect()
    }

    /// Returns the position of the preferred leader among the replicas of a partition.
    pub(super) fn leader_position(&self, topic: usize, replicas: &[usize]) -> Option<usize> {
        let ranks = self.ranks(topic);
        (0..replicas.len()).min_by_key(|at| ranks[replicas[*at]])
    }
}
