//! `coreline.max.cores`: the most cores that the partitions of a topic use on one broker. Pure.
//!
//! New partitions are [placed](super::core_placement) within the limit. When a topic exceeds it, or may use more cores than
//! before, each broker moves its own replicas, one at a time:
//!
//! ```text
//! replicas on core      0 1 2 3 4 5
//! no limit              2 2 2 2 2 2
//! limit set to 2        0 6 0 0 6 0     it keeps the cores with the fewest other partitions
//! limit raised to 4     3 3 0 3 3 0     the controller has listed the broker in SPREADING
//! ```
//!
//! An excess shows in the metadata. That a topic should spread does not, because an operator may have gathered its partitions
//! on purpose. So the controller records it, and a broker that is down at that time spreads the topic later.
//!
//! A broker copies the layout of those with as many cores that are done. Each core then replicates from one core of another
//! broker, which saves connections and group commits.

use super::core_placement::{hash_id, loads_of, spares_first_core};
use super::image::{ClusterImage, PartitionImage, TopicImage};
use super::records::{ConfigResource, MetadataRecord};
use coreline_formats::cold::Gather;
use coreline_formats::ids::BrokerId;
use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};

/// The topic setting; 0 means no limit.
pub const MAX_CORES: &str = "coreline.max.cores";
/// The brokers that have yet to spread a topic, separated by commas. It is stored with the topic's settings. Only the
/// controller sets it, and clients do not see it.
pub(crate) const SPREADING: &str = "coreline.max.cores.spreading";

type Settings = BTreeMap<String, String>;

/// Returns the limit of a topic with these settings of its own, which is at least 1.
pub fn limit(own: &Settings) -> Option<usize> {
    own.get(MAX_CORES)?.trim().parse().ok().filter(|limit| *limit > 0)
}

/// Returns false if a topic with these settings may be on any cores.
pub fn has_rules(own: &Settings) -> bool {
    own.contains_key(MAX_CORES) || own.contains_key(SPREADING)
}

/// Returns the brokers in [`SPREADING`].
pub(super) fn spreading(own: &Settings) -> BTreeSet<BrokerId> {
    let ids = own.get(SPREADING).into_iter().flat_map(|list| list.split(','));
    ids.filter_map(|id| id.parse().ok()).map(BrokerId).gather()
}

/// Returns the record that sets [`SPREADING`] to these brokers; `None` if it has them.
pub(super) fn set_spreading(topic: &TopicImage, brokers: &BTreeSet<BrokerId>) -> Option<MetadataRecord> {
    let ids: Vec<String> = brokers.iter().map(|broker| broker.0.to_string()).collect();
    let value = (!ids.is_empty()).then(|| ids.join(","));
    let resource = ConfigResource::Topic(topic.id);
    (topic.configs.get(SPREADING) != value.as_ref()).then(|| MetadataRecord::ConfigChanged {
        resource,
        name: SPREADING.to_owned(),
        value,
    })
}

/// Returns the record that lists the brokers which must spread a topic once it has the settings `after`.
pub(super) fn after_change(image: &ClusterImage, topic: &TopicImage, after: &Settings) -> Option<MetadataRecord> {
    let [old, new] = [&topic.configs, after].map(|own| limit(own).unwrap_or(usize::MAX));
    if old == new {
        return None;
    }
    let all = TopicCores::of_all(image, topic).into_iter();
    let due = all.filter(|(_, own)| (new > old || own.spreads) && !is_spread(&own.counts, new));
    set_spreading(topic, &due.map(|(broker, _)| broker).gather())
}

/// Returns the record that takes a broker off the list, if the move of one of its replicas completes the spreading.
pub(super) fn after_move(
    image: &ClusterImage,
    topic: &TopicImage,
    broker: BrokerId,
    (from, to): (u16, u16),
) -> Option<MetadataRecord> {
    let mut brokers = spreading(&topic.configs);
    if !brokers.remove(&broker) {
        return None;
    }
    let mut own = TopicCores::of(image, topic, broker);
    // A reassignment or a restart may have completed it. This move is then not to be undone.
    let was_settled = own.is_settled();
    let (from, to) = (own.core(from), own.core(to));
    own.counts[from] -= 1;
    own.counts[to] += 1;
    set_spreading(topic, &brokers).filter(|_| was_settled || own.is_settled())
}

/// Returns true if these numbers of replicas by core are within the limit, and as even as it allows.
pub(super) fn is_spread(counts: &[u32], limit: usize) -> bool {
    let used = || counts.iter().copied().filter(|count| *count > 0);
    let has_room = used().count() < limit.min(counts.len());
    let fewest = if has_room { 0 } else { used().min().unwrap_or(0) };
    used().count() <= limit && used().all(|count| count <= fewest + 1)
}

/// The cores that the replicas of one topic use on one broker.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TopicCores {
    /// The number of replicas on each core. Never empty.
    counts: Vec<u32>,
    /// `usize::MAX` if there is none.
    limit: usize,
    /// True if the broker is listed in [`SPREADING`].
    spreads: bool,
}

impl TopicCores {
    fn without_replicas(image: &ClusterImage, topic: &TopicImage, broker: BrokerId) -> Self {
        Self {
            counts: vec![0; usize::from(image.shards_of(broker).max(1))],
            limit: limit(&topic.configs).unwrap_or(usize::MAX),
            spreads: spreading(&topic.configs).contains(&broker),
        }
    }

    /// Counts the replicas of a broker.
    pub fn of(image: &ClusterImage, topic: &TopicImage, broker: BrokerId) -> Self {
        let mut own = Self::without_replicas(image, topic, broker);
        topic.partitions.iter().filter(|p| p.is_on(broker)).for_each(|p| own.add(p.slot_on(broker)));
        own
    }

    /// Counts the replicas of each broker that has some.
    pub fn of_all(image: &ClusterImage, topic: &TopicImage) -> BTreeMap<BrokerId, Self> {
        let mut all = BTreeMap::new();
        for partition in &topic.partitions {
            for broker in &partition.replicas {
                let own = all.entry(*broker).or_insert_with(|| Self::without_replicas(image, topic, *broker));
                own.add(partition.slot_on(*broker));
            }
        }
        all
    }

    fn core(&self, slot: u16) -> usize {
        usize::from(slot) % self.counts.len()
    }

    fn add(&mut self, slot: u16) {
        let core = self.core(slot);
        self.counts[core] += 1;
    }

    /// Returns the cores that have a replica, in order.
    pub fn in_use(&self) -> impl Iterator<Item = usize> {
        (0..self.counts.len()).filter(move |core| self.counts[*core] > 0)
    }

    /// Returns the number of cores that the replicas could use without a limit.
    pub fn widest(&self) -> usize {
        self.counts.len().min(self.counts.iter().map(|count| *count as usize).sum())
    }

    /// Returns true if no replica has to move.
    pub fn is_settled(&self) -> bool {
        if self.spreads { is_spread(&self.counts, self.limit) } else { self.in_use().count() <= self.limit }
    }

    /// Returns false if moving a replica would take the topic to more cores than its limit allows.
    pub fn allows(&self, from: u16, to: u16) -> bool {
        self.counts[self.core(to)] > 0 || self.counts[self.core(from)] == 1 || self.in_use().count() < self.limit
    }

    /// Returns the cores on which the topic should end up, the best first. A move to one of them does not change the choice.
    fn chosen(&self, image: &ClusterImage, topic: &TopicImage, broker: BrokerId, models: &[&Self]) -> Vec<usize> {
        let (cores, load) = (self.counts.len(), loads_of(image, broker));
        let spares_first = spares_first_core(image, broker, cores);
        let start = (hash_id(topic.id) % cores as u64) as usize;
        let mean = self.counts.iter().sum::<u32>() / self.in_use().count().max(1) as u32;
        let mut ranked: Vec<usize> = (0..cores).collect();
        ranked.sort_by_cached_key(|&core| {
            let count = self.counts[core];
            let of_models: u32 = models.iter().map(|model| model.counts[core]).sum();
            // Such as a replica that a reassignment has just brought. It should join the others, and not they it.
            let is_stray = count * 2 < mean;
            let others = load.get(core).map_or(0, |all| all.saturating_sub(count));
            let is_spared = spares_first && core == 0;
            (
                count == 0,
                is_stray,
                Reverse(of_models),
                is_spared,
                others,
                Reverse(count),
                (core + cores - start) % cores,
            )
        });
        ranked.truncate(self.limit);
        ranked
    }
}

/// The move of a broker's replica to another of its cores.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Step {
    /// The index of the partition.
    pub index: usize,
    /// Its new core.
    pub to: u16,
}

/// Returns the next move that a broker needs to settle a topic. Among the replicas that would do, it takes one with the lowest
/// `hindrance`, which gets the index of a partition.
pub fn next_step<H: Ord>(
    image: &ClusterImage,
    topic: &TopicImage,
    broker: BrokerId,
    hindrance: impl Fn(usize) -> H,
) -> Option<Step> {
    let mut models = TopicCores::of_all(image, topic);
    let own = models.remove(&broker).filter(|own| !own.is_settled())?;
    models.retain(|_, other| other.counts.len() == own.counts.len() && other.is_settled());
    let chosen = own.chosen(image, topic, broker, &Vec::from_iter(models.values()));
    let mut is_chosen = vec![false; own.counts.len()];
    chosen.iter().for_each(|core| is_chosen[*core] = true);

    // The topic first gets within its limit, and then even.
    let (counts, narrows) = (&own.counts, own.in_use().count() > own.limit);
    let helps = |from: usize, to: usize| {
        is_chosen[to] && if narrows { !is_chosen[from] } else { counts[to] + 2 <= counts[from] }
    };
    let core_on = |partition: &PartitionImage, broker: BrokerId| own.core(partition.slot_on(broker));
    let copied = |partition: &PartitionImage| {
        let on_models = partition.replicas.iter().filter(|other| models.contains_key(*other));
        on_models.map(|other| core_on(partition, *other)).find(|to| helps(core_on(partition, broker), *to))
    };
    // Counting by preferred leader spreads the leaders of each broker, although all brokers choose alike.
    let replicas = || topic.partitions.iter().enumerate().filter(|(_, partition)| partition.is_on(broker));
    let mut by_leader: BTreeMap<(BrokerId, usize), i64> = BTreeMap::new();
    replicas().for_each(|(_, p)| *by_leader.entry((p.replicas[0], core_on(p, broker))).or_default() += 1);
    let alike = |p: &PartitionImage, core: usize| by_leader.get(&(p.replicas[0], core)).copied().unwrap_or(0);

    let emptiest = chosen.iter().copied().min_by_key(|core| counts[*core])?;
    let due = replicas().filter(|(_, partition)| helps(core_on(partition, broker), emptiest));
    let (index, partition) = due.min_by_key(|&(index, partition)| {
        let from = core_on(partition, broker);
        let unevenness = alike(partition, from) - alike(partition, emptiest);
        (hindrance(index), copied(partition).is_none(), Reverse(counts[from]), Reverse(unevenness))
    })?;
    let fewest_alike = || chosen.iter().copied().min_by_key(|core| (alike(partition, *core), counts[*core]));
    let to = copied(partition).or_else(|| fewest_alike().filter(|_| narrows)).unwrap_or(emptiest);
    Some(Step { index, to: u16::try_from(to).expect("cores are counted in 16 bits") })
}
