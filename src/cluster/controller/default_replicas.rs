//! The replication factor and `min.insync.replicas` of topics for which nothing sets them.
//!
//! ```text
//! registered brokers    1   2   3 or more
//! replicas              1   2   3
//! min.insync.replicas   1   1   2
//! ```
//!
//! Topics of release 0.5.0 and earlier keep the minimum of 1, because a higher one could stop their producers. The id of a
//! topic tells them apart: unlike a stored setting, it hides no later setting of the cluster, and older versions keep it.
//!
//! The id also marks a topic that got fewer than 3 replicas only for lack of brokers. It gets one on each broker that registers for
//! the first time, until it has 3. Nothing else adds any, so a lower factor that an operator chooses later stays.

use super::image::{ClusterImage, PartitionImage};
use super::replica_placement::candidates;
use coreline_config::{Described, Source};
use coreline_formats::ids::{BrokerId, TopicId};
use uuid::Uuid;

pub(super) const FACTOR: usize = 3;
/// The version in the UUID of a new topic. Kafka and earlier releases make version 4, and the audit log has version 8.
const ID_VERSION: u8 = 15;
/// The same for a topic that [grows].
const GROWING_ID_VERSION: u8 = 14;

/// Returns the replication factor of a new topic. Brokers that are down count, or the topic would lack their replicas for good.
pub fn replication_factor(image: &ClusterImage) -> i16 {
    factor_for(candidates(image).len()) as i16
}

/// Returns that factor in a cluster with this number of brokers.
pub fn factor_for(brokers: usize) -> usize {
    brokers.clamp(1, FACTOR)
}

/// Returns the id of a new topic.
pub(super) fn topic_id(random: Uuid, grows: bool) -> TopicId {
    let mut bytes = uuid::Builder::from_random_bytes(random.into_bytes()).into_uuid().into_bytes();
    let version = if grows { GROWING_ID_VERSION } else { ID_VERSION };
    bytes[6] = (version << 4) | (bytes[6] & 0x0f);
    TopicId(Uuid::from_bytes(bytes))
}

/// Returns true if the default `min.insync.replicas` of a topic depends on its replication factor.
pub(super) const fn follows_factor(topic: TopicId) -> bool {
    topic.0.get_version_num() == ID_VERSION as usize || grows(topic)
}

/// Returns true if a topic gets replicas on new brokers.
pub(super) const fn grows(topic: TopicId) -> bool {
    topic.0.get_version_num() == GROWING_ID_VERSION as usize
}

/// Returns true while a partition gets the replicas for which its topic has lacked brokers. These copies are paced like the
/// balancer's moves, but are not its own: it would cancel them while the new broker is away, and nothing would start them again.
pub fn is_growing(topic: TopicId, partition: &PartitionImage) -> bool {
    grows(topic) && !partition.adding.is_empty() && partition.removing.is_empty() && partition.replicas.len() <= FACTOR
}

/// Finds out whether any partition [is growing](is_growing). Only a new broker starts that, so other changes need no search.
#[derive(Debug, Default)]
pub struct GrowthWatch {
    /// The brokers at the last search that found nothing.
    settled: Vec<BrokerId>,
}

impl GrowthWatch {
    /// Returns true if one is.
    pub fn finds_growth(&mut self, image: &ClusterImage) -> bool {
        if image.brokers.keys().eq(&self.settled) {
            return false;
        }
        let is_found = image.topics().any(|topic| topic.partitions.iter().any(|one| is_growing(topic.id, one)));
        if !is_found {
            self.settled = image.brokers.keys().copied().collect();
        }
        is_found
    }
}

/// Returns that default. With 2 replicas, a minimum of 2 would stop writes during every restart.
pub const fn min_in_sync(factor: usize) -> usize {
    if factor >= FACTOR { 2 } else { 1 }
}

impl PartitionImage {
    /// Returns the number of replicas, without those that a reassignment is adding.
    pub fn factor(&self) -> usize {
        self.replicas.len().saturating_sub(self.adding.len())
    }
}

/// Corrects the described settings of a topic with this replication factor.
pub fn describe_for_topic(settings: &mut [Described], topic: TopicId, factor: usize) {
    if follows_factor(topic) {
        set_default(settings, "min.insync.replicas", &min_in_sync(factor).to_string());
    }
}

/// Corrects the described settings of a broker: tools create topics with the factor that they read there.
pub fn describe_for_broker(settings: &mut [Described], image: &ClusterImage) {
    set_default(settings, "default.replication.factor", &replication_factor(image).to_string());
}

fn set_default(settings: &mut [Described], key: &str, value: &str) {
    let Some(setting) = settings.iter_mut().find(|setting| setting.name == key) else { return };
    if setting.source == Source::Default {
        setting.value = Some(value.to_owned());
    }
    for synonym in setting.synonyms.iter_mut().filter(|synonym| synonym.source == Source::Default) {
        synonym.value = Some(value.to_owned());
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::controller::elections::ElectionSettings;
    use crate::controller::{ConfigResource, MetadataRecord};
    use crate::settings::dynamic_values;
    use coreline_config::{BrokerConfig, describe_topic};

    #[test]
    fn brokers_that_are_down_count() {
        let mut image = ClusterImage::default();
        for (id, expected) in [(1, 1), (2, 2), (3, 3), (4, 3)] {
            let (id, host) = (BrokerId(id), "h".to_owned());
            image.apply(&MetadataRecord::BrokerRegistered { id, host, port: 1, rack: None, epoch: 0, member: None });
            image.apply(&MetadataRecord::BrokerFenced { id, fenced: id.0 > 1 });
            assert_eq!(replication_factor(&image), expected);
        }
    }

    #[test]
    fn new_topics_with_three_replicas_need_two_unless_anything_sets_the_minimum() {
        const KEY: &str = "min.insync.replicas";
        let (new, old) =
            (topic_id(Uuid::nil(), false), TopicId(uuid::Builder::from_random_bytes([0xff; 16]).into_uuid()));
        let node = BrokerId(BrokerConfig::default().node_id);
        // The topic, its replicas, where the minimum is set to 1, and the effective minimum.
        let cases = [
            (new, 3, "nowhere", 2),
            (new, 5, "nowhere", 2),
            (new, 2, "nowhere", 1),
            (old, 3, "nowhere", 1),
            (new, 3, "topic", 1),
            (new, 3, "broker", 1),
            (new, 3, "cluster", 1),
            (new, 3, "file", 1),
        ];
        for (id, factor, place, expected) in cases {
            let mut image = ClusterImage::from_records(1, &[MetadataRecord::TopicCreated { id, name: "t".into() }]);
            let resource = match place {
                "topic" => Some(ConfigResource::Topic(id)),
                "broker" => Some(ConfigResource::Broker(Some(node))),
                "cluster" => Some(ConfigResource::Broker(None)),
                _ => None,
            };
            if let Some(resource) = resource {
                image.apply(&MetadataRecord::ConfigChanged { resource, name: KEY.into(), value: Some("1".into()) });
            }
            let file = (place == "file").then(|| (KEY.to_owned(), "1".to_owned()));
            let config = BrokerConfig::from_settings(file).expect("valid");
            let topic = image.topic("t").expect("created");
            let partition =
                PartitionImage { replicas: (1..=factor).map(BrokerId).collect(), ..PartitionImage::default() };
            let rule = ElectionSettings::of_node(&config).of_topic_on(node, &image, topic).rule(&image, &partition);
            assert!(rule.is_at_minimum(&partition.replicas[..expected]), "{factor} replicas, set in {place}");

            let mut described = describe_topic(&config, dynamic_values(&image, node), &topic.configs);
            describe_for_topic(&mut described, id, partition.factor());
            let found = described.into_iter().find(|setting| setting.name == KEY).expect("described");
            assert_eq!(
                (found.value, found.source == Source::Default),
                (Some(expected.to_string()), place == "nowhere")
            );
        }
    }
}
