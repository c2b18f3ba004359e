//! Decides which core owns a new partition: deterministic, even, and recorded in the metadata log.
//!
//! Each new partition goes to the core on which its leader's broker leads the fewest partitions of its topic. Ties go
//! to the core with the fewest replicas of the topic, then with the fewest of all, then to the first core in an order
//! that starts at a hash of the topic's id. So the numbers of partitions of one topic that a broker leads on its cores
//! differ by at most one. With one replica the same holds for all partitions of the broker as long as no topic was
//! deleted: each topic gives every core the same number, and the remainder goes to the least loaded cores.
//!
//! In a cluster, core 0 also follows the metadata, and on one broker it runs the active controller. A broker with many
//! cores [spares](spares_first_core) it: it gets a partition only when all other cores lead more of the topic.
//!
//! A partition with several replicas has one of 1024 slots. Each broker maps the slot to a core of its own:
//!
//! ```text
//! slot                     0 1 2 3 4 5 6 7 8 9 …
//! broker with four cores   0 1 2 3 0 1 2 3 0 1 …
//! broker with six cores    0 1 2 3 4 5 0 1 2 3 …
//! ```
//! So brokers with the same number of cores have it on the same core, and few cores of two brokers need a connection. A
//! broker with more cores than its leader uses all of them, and so does one that starts with more than before.
//!
//! A topic with a [limit on its cores](super::topic_cores) gets at most that many slots. It is then within the limit on every
//! broker, whatever its number of cores, and also after a reassignment.

use super::image::{ClusterImage, PartitionImage};
use super::records::MetadataRecord;
use super::topic_cores::{self, is_spread, set_spreading, spreading};
use coreline_formats::ids::{BrokerId, PartitionId, PartitionIndex, TopicId, mix};
use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};

/// The number of cores of a broker whose journals may be those of other cores than the metadata say, until its next
/// start has emptied them: metadata were lost, or the broker has another directory. No node has as many.
pub(crate) const CORES_UNKNOWN: u16 = u16::MAX;

/// The number of slots for partitions with several replicas.
const SLOTS: usize = 1024;

/// With fewer cores, a broker would give up too much of its capacity by sparing one.
const SPARED_FROM_CORES: usize = 16;

/// Returns true if core 0 of a broker with this number of cores gets fewer partitions than the others.
pub fn spares_first_core(image: &ClusterImage, broker: BrokerId, cores: usize) -> bool {
    cores >= SPARED_FROM_CORES && image.brokers.get(&broker).is_some_and(|broker| broker.member.is_some())
}

/// Chooses cores for new partitions, one after the other.
#[derive(Clone, Debug)]
pub(crate) struct Placer<'a> {
    image: &'a ClusterImage,
    /// Number of partitions on each core of the brokers that have got one; at least one core each.
    loads: BTreeMap<BrokerId, Vec<u32>>,
}

impl<'a> Placer<'a> {
    /// Starts with the partitions of the image.
    pub(crate) fn new(image: &'a ClusterImage) -> Self {
        Self { image, loads: BTreeMap::new() }
    }

    /// Sets the cores of new partitions of a topic, whose leaders and replicas are known. `existing` are the topic's
    /// other partitions, and `limit` is the limit on its cores.
    ///
    /// # Panics
    /// If a partition is led by a broker that has no replica.
    pub(super) fn place(
        &mut self,
        limit: Option<usize>,
        topic: TopicId,
        existing: &[PartitionImage],
        new: &mut [PartitionImage],
    ) {
        let hash = hash_id(topic);
        let mut slots: BTreeSet<u16> = BTreeSet::new();
        for partition in existing.iter().filter(|_| limit.is_some()) {
            slots.extend(partition.replicas.iter().map(|broker| partition.slot_on(*broker)));
        }
        let mut of_topic: BTreeMap<BrokerId, TopicLoads> = BTreeMap::new();
        for partition in new {
            for broker in &partition.replicas {
                let cores = self.loads.entry(*broker).or_insert_with(|| loads_of(self.image, *broker)).len();
                of_topic.entry(*broker).or_insert_with(|| TopicLoads::new(cores, *broker, existing));
            }
            let (leader, load) = (&of_topic[&partition.leader], &self.loads[&partition.leader]);
            let spares_first = spares_first_core(self.image, partition.leader, load.len());
            let core = leader.choose(hash, load, spares_first, usize::MAX);
            partition.shard = match (limit, partition.replicas.len()) {
                (Some(limit), _) if slots.len() >= limit => {
                    // Brokers that have narrowed the topic may have kept different cores.
                    let all: Vec<&TopicLoads> = partition.replicas.iter().map(|broker| &of_topic[broker]).collect();
                    let rank = |slot: &u16| {
                        let core_on = |loads: &TopicLoads| usize::from(*slot) % loads.all.len();
                        let exceeded = all.iter().filter(|loads| !loads.may_use(core_on(loads), limit)).count();
                        (exceeded, leader.led[core_on(leader)], leader.all[core_on(leader)])
                    };
                    slots.iter().copied().min_by_key(rank).expect("a limit is at least 1")
                }
                (_, 1) => u16::try_from(core).expect("cores are counted in 16 bits"),
                // One slot for each core, or the slots would be used up before the cores are.
                (Some(_), _) => slot_on(core, load.len(), hash),
                // The partitions that one core leads get different slots, and so do those of different leaders.
                (None, _) => {
                    let earlier = self.image.brokers.range(..partition.leader).count() + leader.led[core] as usize;
                    slot_on(core, load.len(), hash.wrapping_add(earlier as u64))
                }
            };
            slots.extend(limit.and(Some(partition.shard)));
            for broker in &partition.replicas {
                let load = self.loads.get_mut(broker).expect("counted above");
                let core = usize::from(partition.shard) % load.len();
                load[core] += 1;
                of_topic.get_mut(broker).expect("counted above").add(core, *broker == partition.leader);
            }
        }
    }
}

/// Returns one of the slots that a broker with this number of cores maps to `core`. `turn` chooses among them.
fn slot_on(core: usize, cores: usize, turn: u64) -> u16 {
    let turns = (SLOTS / cores).max(1) as u64;
    u16::try_from(core + cores * (turn % turns) as usize).expect("slots and cores are counted in 16 bits")
}

/// Returns the slot of a partition that is about to get further replicas. The brokers that have it keep it on their cores.
pub(crate) fn slot_of_shared(image: &ClusterImage, id: PartitionId, partition: &PartitionImage) -> u16 {
    // A slot that all replicas have left may date from an earlier limit of the topic, also if that has none now. The new replicas
    // follow those of the largest broker.
    if partition.replicas.iter().all(|broker| partition.moved.of(*broker).is_some())
        && let Some(model) =
            partition.replicas.iter().min_by_key(|broker| (Reverse(image.shards_of(**broker)), **broker))
    {
        return partition.slot_on(*model);
    }
    if image.topic_by_id(id.topic).is_some_and(|topic| topic_cores::limit(&topic.configs).is_some()) {
        return partition.shard;
    }
    let [broker] = partition.replicas[..] else { return partition.shard };
    match image.shards_of(broker) {
        0 | CORES_UNKNOWN => partition.shard,
        cores => {
            let turn = mix(hash_id(id.topic) ^ u64::from(id.index.0.unsigned_abs()));
            slot_on(usize::from(partition.core(cores)), usize::from(cores), turn)
        }
    }
}

/// Numbers of partitions of one topic on each core of one broker.
#[derive(Clone, Debug)]
struct TopicLoads {
    /// Those that the broker leads.
    led: Vec<u32>,
    /// All that it has a replica of.
    all: Vec<u32>,
    /// The number of cores that have one.
    used: usize,
}

impl TopicLoads {
    /// Counts those of the topic's partitions that a broker has.
    fn new<'p>(cores: usize, broker: BrokerId, partitions: impl IntoIterator<Item = &'p PartitionImage>) -> Self {
        let mut loads = Self { led: vec![0; cores], all: vec![0; cores], used: 0 };
        for partition in partitions.into_iter().filter(|partition| partition.is_on(broker)) {
            loads.add(usize::from(partition.slot_on(broker)) % cores, partition.leader == broker);
        }
        loads
    }

    fn add(&mut self, core: usize, is_led: bool) {
        self.led[core] += u32::from(is_led);
        self.used += usize::from(self.all[core] == 0);
        self.all[core] += 1;
    }

    fn may_use(&self, core: usize, limit: usize) -> bool {
        self.all[core] > 0 || self.used < limit
    }

    /// Returns the core for one more partition that the broker leads. `load` are the numbers of all its partitions.
    fn choose(&self, hash: u64, load: &[u32], spares_first: bool, limit: usize) -> usize {
        let cores = load.len();
        let start = (hash % cores as u64) as usize;
        let rank = |&core: &usize| {
            (self.led[core], spares_first && core == 0, self.all[core], load[core], (core + cores - start) % cores)
        };
        (0..cores)
            .filter(|core| self.may_use(*core, limit))
            .min_by_key(rank)
            .expect("a topic may use at least one core")
    }
}

/// Returns the number of partitions on each core of a broker.
pub(super) fn loads_of(image: &ClusterImage, broker: BrokerId) -> Vec<u32> {
    let cores = match image.shards_of(broker) {
        0 | CORES_UNKNOWN => 1,
        cores => usize::from(cores),
    };
    counts(cores, image.core_loads(broker).iter().copied().enumerate())
}

/// Adds up numbers of partitions by core. Brokers may have fewer cores than the metadata expect: they count from the
/// first one again.
fn counts(cores: usize, partitions: impl Iterator<Item = (usize, u32)>) -> Vec<u32> {
    let mut counts = vec![0; cores];
    partitions.for_each(|(core, partitions)| counts[core % cores] += partitions);
    counts
}

/// Hashes a topic id, because ids may differ in few bits.
pub(super) fn hash_id(topic: TopicId) -> u64 {
    let (high, low) = topic.0.as_u64_pair();
    mix(high ^ low.rotate_left(32))
}

/// Places the partitions of a broker again for a new number of cores. `None` stands for a node that is a cluster of its
/// own. Returns the records to commit; none if the number stays the same.
///
/// Partitions with several replicas stay: they keep their slots, and moved replicas their cores, modulo the number of cores.
/// A broker with more cores than before is told to spread the topics that have a limit, because they have few slots.
pub(crate) fn place_all_again(image: &ClusterImage, broker: Option<BrokerId>, cores: u16) -> Vec<MetadataRecord> {
    let before = broker.map_or(image.shards, |broker| image.shards_of(broker));
    if before == cores {
        return Vec::new();
    }
    let is_here = |partition: &&PartitionImage| broker.is_none_or(|broker| partition.is_on(broker));
    let stays = |partition: &&PartitionImage| partition.replicas.len() > 1;
    let count = usize::from(cores.max(1));
    let staying = image.topics().flat_map(|topic| topic.partitions.iter().filter(is_here).filter(stays));
    let mut load =
        counts(count, staying.map(|partition| (usize::from(partition.slot_on(broker.unwrap_or_default())), 1)));
    let spares_first = broker.is_some_and(|broker| spares_first_core(image, broker, count));
    let mut records = vec![MetadataRecord::ShardsChanged { broker, shards: cores }];
    for topic in image.topics() {
        let (hash, limit) = (hash_id(topic.id), topic_cores::limit(&topic.configs));
        let staying = topic.partitions.iter().filter(is_here).filter(stays);
        let mut of_topic = TopicLoads::new(count, broker.unwrap_or_default(), staying);
        for (index, partition) in (0..).zip(&topic.partitions).filter(|(_, p)| is_here(p) && !stays(p)) {
            let core = of_topic.choose(hash, &load, spares_first, limit.unwrap_or(usize::MAX));
            load[core] += 1;
            of_topic.add(core, true);
            let shard = u16::try_from(core).expect("cores are counted in 16 bits");
            if shard != partition.shard || !partition.moved.is_empty() {
                records.push(MetadataRecord::PartitionPlaced { topic: topic.id, index: PartitionIndex(index), shard });
            }
        }
        if let Some((broker, limit)) = broker.zip(limit)
            && (before < cores || before == CORES_UNKNOWN)
            && !is_spread(&of_topic.all, limit)
        {
            let mut brokers = spreading(&topic.configs);
            brokers.insert(broker);
            records.extend(set_spreading(topic, &brokers));
        }
    }
    records
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::controller::Member;
    use proptest::prelude::*;
    use uuid::Uuid;

    const ALONE: BrokerId = BrokerId(1);

    fn topic(id: u128) -> TopicId {
        TopicId(Uuid::from_u128(id))
    }

    fn within_one(counts: &[u32]) -> bool {
        counts.iter().max().expect("some") - counts.iter().min().expect("some") <= 1
    }

    fn count(places: impl IntoIterator<Item = u16>, cores: u16) -> Vec<u32> {
        counts(usize::from(cores), places.into_iter().map(|place| (usize::from(place), 1)))
    }

    /// Returns the cores of a topic's partitions on a broker.
    fn places_on(partitions: &[PartitionImage], broker: BrokerId) -> impl Iterator<Item = u16> {
        partitions.iter().filter(move |partition| partition.is_on(broker)).map(|partition| partition.shard)
    }

    /// Returns new partitions with these replicas, each led by the first.
    fn unplaced<'p>(replicas: impl IntoIterator<Item = &'p [BrokerId]>) -> Vec<PartitionImage> {
        let partition = |replicas: &[BrokerId]| PartitionImage {
            leader: replicas[0],
            replicas: replicas.to_vec().into(),
            ..PartitionImage::default()
        };
        replicas.into_iter().map(partition).collect()
    }

    /// Creates a topic whose partitions have these replicas, and places them.
    fn create_replicated<'p>(image: &mut ClusterImage, id: u128, replicas: impl IntoIterator<Item = &'p [BrokerId]>) {
        let mut partitions = unplaced(replicas);
        Placer::new(image).place(None, topic(id), &[], &mut partitions);
        image.apply(&MetadataRecord::TopicCreated { id: topic(id), name: format!("t{id}") });
        image.apply(&MetadataRecord::PartitionsCreated { topic: topic(id), first: PartitionIndex(0), partitions });
    }

    /// Creates a topic with one partition on each of these brokers, and places them.
    fn create(image: &mut ClusterImage, id: u128, brokers: &[BrokerId]) {
        create_replicated(image, id, brokers.iter().map(std::slice::from_ref));
    }

    /// Creates the image of a node that is a cluster of its own, with topics of these sizes.
    fn image(cores: u16, sizes: &[usize]) -> ClusterImage {
        let mut image = ClusterImage::default();
        image.apply(&MetadataRecord::ShardsChanged { broker: None, shards: cores });
        for (id, size) in (0..).zip(sizes) {
            create(&mut image, id, &vec![ALONE; *size]);
        }
        image
    }

    /// Creates a cluster of brokers with these numbers of cores, and topics with these brokers.
    fn cluster(cores: &[u16], topics: &[Vec<usize>]) -> ClusterImage {
        let mut image = ClusterImage::default();
        for (id, cores) in (1..).map(BrokerId).zip(cores) {
            let (host, member) = ("h".to_owned(), Some(Member::default()));
            image.apply(&MetadataRecord::BrokerRegistered { id, host, port: 1, rack: None, epoch: 0, member });
            place_all_again(&image, Some(id), *cores).iter().for_each(|record| image.apply(record));
        }
        for (id, brokers) in (0..).zip(topics) {
            let broker = |n: &usize| BrokerId((n % cores.len()) as i32 + 1);
            create(&mut image, id, &brokers.iter().map(broker).collect::<Vec<_>>());
        }
        image
    }

    proptest! {
        #[test]
        fn topics_and_the_node_are_within_one(cores in 1_u16..20, sizes in prop::collection::vec(1_usize..40, 1..30)) {
            let image = image(cores, &sizes);
            for topic in image.topics() {
                prop_assert!(within_one(&count(places_on(&topic.partitions, ALONE), cores)));
            }
            let loads = loads_of(&image, ALONE);
            prop_assert!(loads.len() == usize::from(cores) && within_one(&loads), "{:?}", loads);
        }

        #[test]
        fn a_topic_that_grows_stays_within_one(
            id in any::<u128>(), cores in 1_u16..20, steps in prop::collection::vec(1_usize..9, 1..9),
        ) {
            let image = image(cores, &[]);
            let mut partitions: Vec<PartitionImage> = Vec::new();
            for step in steps {
                let mut more = unplaced(vec![&[ALONE][..]; step]);
                Placer::new(&image).place(None, topic(id), &partitions, &mut more);
                partitions.extend(more);
                prop_assert!(within_one(&count(places_on(&partitions, ALONE), cores)));
            }
        }

        #[test]
        fn a_new_number_of_cores_is_balanced_again(
            before in 1_u16..20, after in 1_u16..20, sizes in prop::collection::vec(1_usize..40, 1..30),
        ) {
            let mut image = image(before, &sizes);
            let records = place_all_again(&image, None, after);
            prop_assert_eq!(records.is_empty(), before == after);
            for record in &records {
                image.apply(record);
            }
            prop_assert_eq!(image.shards, after);
            prop_assert!(image.topics().all(|t| t.partitions.iter().all(|p| p.shard < after)));
            prop_assert!(within_one(&loads_of(&image, ALONE)));
            prop_assert!(place_all_again(&image, None, after).is_empty());
        }

        #[test]
        fn each_broker_spreads_its_partitions_over_its_own_cores(
            cores in prop::collection::vec(1_u16..9, 1..5),
            topics in prop::collection::vec(prop::collection::vec(0..4_usize, 1..30), 1..20),
            (changed, now) in (0..4_usize, 1_u16..9),
        ) {
            let mut image = cluster(&cores, &topics);
            let mut cores: Vec<(BrokerId, u16)> = (1..).map(BrokerId).zip(cores).collect();
            let changed = changed % cores.len();
            for round in 0..2 {
                for (broker, cores) in &cores {
                    prop_assert_eq!(image.shards_of(*broker), *cores);
                    let loads = loads_of(&image, *broker);
                    prop_assert!(within_one(&loads), "round {}: {:?}", round, loads);
                    for topic in image.topics() {
                        prop_assert!(places_on(&topic.partitions, *broker).all(|core| core < *cores));
                        prop_assert!(within_one(&count(places_on(&topic.partitions, *broker), *cores)));
                    }
                }
                // One broker starts with another number of cores. The partitions of the others stay where they are.
                let broker = cores[changed].0;
                let before = image.clone();
                place_all_again(&before, Some(broker), now).iter().for_each(|record| image.apply(record));
                cores[changed].1 = now;
                for (other, _) in cores.iter().filter(|(other, _)| *other != broker) {
                    prop_assert_eq!(image.core_loads(*other), before.core_loads(*other));
                }
            }
        }
    }

    #[test]
    fn topics_of_one_partition_are_spread_over_all_cores() {
        let image = image(4, &[]);
        let first = |n| {
            let mut partitions = unplaced([&[ALONE][..]]);
            Placer::new(&image).place(None, topic(n), &[], &mut partitions);
            partitions[0].shard
        };
        let counts = count((0..4000).map(first), 4);
        assert!(counts.iter().all(|c| (900..1100).contains(c)), "{counts:?}");
    }

    #[test]
    fn a_member_with_many_cores_spares_the_core_of_the_controller() {
        let first_core = |cores, topics: &[Vec<usize>]| loads_of(&cluster(&[cores], topics), BrokerId(1))[0];
        let small = vec![vec![0; 5]; 48];
        assert_eq!((first_core(15, &small), first_core(16, &small)), (16, 0));
        assert_eq!(first_core(16, &[vec![0; 47]]), 2, "a large topic uses all cores");
    }

    const THREE: [BrokerId; 3] = [BrokerId(1), BrokerId(2), BrokerId(3)];

    /// Three brokers with four cores: all have each partition, and each leads a third of them.
    fn replicated(partitions: usize) -> ClusterImage {
        let mut image = cluster(&[4; 3], &[]);
        let around = [1, 2, 3, 1, 2].map(BrokerId);
        create_replicated(&mut image, 0, (0..partitions).map(|partition| &around[partition % 3..][..3]));
        image
    }

    /// Returns how many partitions of the first topic a broker leads on each of its cores.
    fn led(image: &ClusterImage, broker: BrokerId, cores: u16) -> Vec<u32> {
        let partitions = &image.topic("t0").expect("created").partitions;
        let led = partitions.iter().filter(|partition| partition.leader == broker).map(|partition| partition.shard);
        count(led, cores)
    }

    #[test]
    fn leaders_and_followers_are_spread_over_cores() {
        let image = replicated(12);
        for broker in THREE {
            assert_eq!((loads_of(&image, broker), led(&image, broker, 4)), (vec![3; 4], vec![1; 4]), "{broker}");
        }
    }

    #[test]
    fn partitions_with_several_replicas_use_the_cores_that_brokers_get() {
        let mut image = replicated(24);
        for broker in THREE {
            place_all_again(&image.clone(), Some(broker), 8).iter().for_each(|record| image.apply(record));
            assert_eq!((loads_of(&image, broker), led(&image, broker, 8)), (vec![3; 8], vec![1; 8]), "{broker}");
        }
    }

    #[test]
    fn a_partition_that_gets_more_replicas_stays_on_its_core() {
        let image = cluster(&[4; 2], &[vec![0; 64]]);
        let partitions = &image.topic("t0").expect("created").partitions;
        let slot = |(index, partition): (i32, &PartitionImage)| {
            let id = PartitionId { topic: topic(0), index: PartitionIndex(index) };
            slot_of_shared(&image, id, partition)
        };
        let slots: Vec<u16> = (0..).zip(partitions).map(slot).collect();
        assert!(partitions.iter().zip(&slots).all(|(partition, slot)| slot % 4 == partition.shard));
        let with_more_cores = count(slots, 8);
        assert!(with_more_cores.iter().all(|count| (4..13).contains(count)), "{with_more_cores:?}");
    }

    #[test]
    fn a_partition_with_several_replicas_keeps_its_slot() {
        let mut image = replicated(12);
        let (broker, others) = (BrokerId(1), [BrokerId(2), BrokerId(3)]);
        let change = |image: &ClusterImage| place_all_again(image, Some(broker), 3);
        assert_eq!(change(&image), [MetadataRecord::ShardsChanged { broker: Some(broker), shards: 3 }]);
        create(&mut image, 1, &[broker; 6]);
        let before = image.clone();
        change(&before).iter().for_each(|record| image.apply(record));
        assert_eq!(loads_of(&image, broker), [6; 3], "each core leads two partitions of the topic");
        assert!(others.iter().all(|other| image.core_loads(*other) == before.core_loads(*other)));
    }
}
