//! The throttles of replicas that are not in sync (KIP-73): this broker limits what it sends to them as a leader, and
//! what it takes in as a follower.
//!
//! A broker's limit is for all its cores. Those that have something to limit get equal parts of it: each core finds out
//! in the metadata which ones these are.

use coreline_cluster::controller::ClusterImage;
use coreline_cluster::settings::dynamic_values;
use coreline_config::{ReplicationRates, ThrottledReplicas, resolve_replication_rates};
use coreline_formats::ids::{BrokerId, PartitionId, TopicId};
use coreline_pacing::rate_limiter::RateLimiter;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

/// The longest time to wait before a throttle is asked again: its rate may have changed.
pub(super) const ASKED_EVERY: Duration = Duration::from_secs(1);

/// The throttles of one core.
#[derive(Debug, Default)]
pub(super) struct Throttles {
    /// Topics with throttled replicas.
    topics: BTreeMap<TopicId, ThrottledReplicas>,
    /// What this core sends as a leader.
    pub(super) sent: RateLimiter,
    /// What it takes in as a follower.
    pub(super) fetched: RateLimiter,
}

impl Throttles {
    /// Takes over newer metadata.
    pub(super) fn update(&mut self, before: &ClusterImage, after: &ClusterImage, me: BrokerId, now: Duration) {
        for (old, new) in after.changed_topics(before) {
            if old.zip(new).is_some_and(|(old, new)| old.id == new.id && old.configs == new.configs) {
                continue;
            }
            if let Some(old) = old {
                self.topics.remove(&old.id);
            }
            if let Some(new) = new
                && let Some(replicas) = ThrottledReplicas::of_topic(&new.configs)
            {
                self.topics.insert(new.id, replicas);
            }
        }
        let ReplicationRates { leader, follower } = resolve_replication_rates(dynamic_values(after, me));
        let (sending, fetching) = self.cores(after, me);
        self.sent.set_rate(now, leader / sending);
        self.fetched.set_rate(now, follower / fetching);
    }

    /// Returns true if a leader must limit what it sends for a partition.
    pub(super) fn hold_for_leader(&self, id: PartitionId, leader: BrokerId) -> bool {
        self.topics.get(&id.topic).is_some_and(|replicas| replicas.hold_for_leader(id.index, leader))
    }

    /// Returns true if a follower must limit what it takes in for a partition.
    pub(super) fn hold_for_follower(&self, id: PartitionId, follower: BrokerId) -> bool {
        self.topics.get(&id.topic).is_some_and(|replicas| replicas.hold_for_follower(id.index, follower))
    }

    /// Returns how many cores of a broker limit what they send now, and what they take in; at least 1.
    fn cores(&self, image: &ClusterImage, broker: BrokerId) -> (u64, u64) {
        let cores = image.shards_of(broker);
        let mut sending = BTreeSet::new();
        let mut fetching = BTreeSet::new();
        for id in self.topics.keys() {
            let Some(topic) = image.topic_by_id(*id) else { continue };
            for (at, partition) in topic.partitions.iter().enumerate() {
                if partition.all_in_sync() || !partition.is_on(broker) {
                    continue;
                }
                let id = topic.partition_id(at);
                let core = partition.core_on(broker, cores);
                if partition.leader == broker && self.hold_for_leader(id, broker) {
                    sending.insert(core);
                } else if !partition.isr.contains(&broker) && self.hold_for_follower(id, broker) {
                    fetching.insert(core);
                }
            }
        }
        (sending.len().max(1) as u64, fetching.len().max(1) as u64)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use coreline_cluster::controller::{ConfigResource, MetadataRecord, PartitionImage};
    use coreline_formats::ids::PartitionIndex;
    use uuid::Uuid;

    const TOPIC: TopicId = TopicId(Uuid::from_u128(1));

    fn partition(index: i32) -> PartitionId {
        PartitionId { topic: TOPIC, index: PartitionIndex(index) }
    }

    fn changed(image: &ClusterImage, record: &MetadataRecord) -> ClusterImage {
        let mut image = image.clone();
        image.apply(record);
        image
    }

    fn set(resource: ConfigResource, name: &str, value: Option<&str>) -> MetadataRecord {
        MetadataRecord::ConfigChanged { resource, name: name.to_owned(), value: value.map(str::to_owned) }
    }

    /// Returns how long the throttles hold after 1000 bytes each way, in milliseconds.
    fn held_ms(throttles: &Throttles) -> (u128, u128) {
        let held =
            |throttle: &RateLimiter| RateLimiter::new(throttle.rate()).book(Duration::ZERO, 1000).ends_in.as_millis();
        (held(&throttles.sent), held(&throttles.fetched))
    }

    /// Broker 1 leads partitions on four cores. Broker 3 has all of them, and is in sync in the first one.
    #[test]
    fn cores_with_something_to_limit_share_the_rate() {
        let ids = |ids: &[i32]| ids.iter().copied().map(BrokerId).collect::<Vec<_>>();
        let of_core = |shard: u16| PartitionImage {
            leader: BrokerId(1),
            replicas: ids(&[1, 2, 3]).into(),
            isr: if shard == 0 { ids(&[1, 2, 3]).into() } else { ids(&[1, 2]).into() },
            shard,
            ..PartitionImage::default()
        };
        let mut image = ClusterImage::default();
        image.apply(&MetadataRecord::ShardsChanged { broker: None, shards: 4 });
        image.apply(&MetadataRecord::TopicCreated { id: TOPIC, name: "t".into() });
        let (first, partitions) = (PartitionIndex(0), (0..4).map(of_core).collect());
        image.apply(&MetadataRecord::PartitionsCreated { topic: TOPIC, first, partitions });
        for key in ["leader.replication.throttled.rate", "follower.replication.throttled.rate"] {
            image.apply(&set(ConfigResource::Broker(None), key, Some("12000")));
        }
        let brokers = [1, 2, 3].map(BrokerId);
        let mut all = [(); 3].map(|()| Throttles::default());
        for (throttles, me) in all.iter_mut().zip(brokers) {
            throttles.update(&ClusterImage::default(), &image, me, Duration::ZERO);
            assert!(!throttles.hold_for_leader(partition(1), me) && !throttles.hold_for_follower(partition(1), me));
            assert_eq!(held_ms(throttles), (83, 83), "nothing is shared");
        }
        let mut next = |name: &str, value: Option<&str>| {
            let after = changed(&image, &set(ConfigResource::Topic(TOPIC), name, value));
            all.iter_mut()
                .zip(brokers)
                .for_each(|(throttles, me)| throttles.update(&image, &after, me, Duration::ZERO));
            image = after;
            let holds = all[0].hold_for_leader(partition(1), BrokerId(1));
            let holds_fetched = all[2].hold_for_follower(partition(1), BrokerId(3));
            (holds, holds_fetched, all.each_ref().map(held_ms))
        };
        let (leaders, followers) = ("leader.replication.throttled.replicas", "follower.replication.throttled.replicas");
        // Broker 1 sends from the cores 1, 2 and 3.
        assert_eq!(next(leaders, Some("*")), (true, false, [(250, 83), (83, 83), (83, 83)]));
        assert_eq!(next(followers, Some("0:3,1:3,2:3")), (true, true, [(250, 83), (83, 83), (83, 166)]));
        assert_eq!(next(leaders, None), (false, true, [(83, 83), (83, 83), (83, 166)]));
        assert_eq!(next(followers, None), (false, false, [(83, 83); 3]));
    }
}
