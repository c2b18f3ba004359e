//! The broker settings that topics and groups inherit. They are usually in configuration files, which a disaster takes with it.
//!
//! A backup has their effective values, and those of the other settings of the cluster that are not the defaults. Where the file of
//! a restored node would delete more, or has no value, the restore sets the old value for the whole cluster. It only lists other
//! differences, because the operator may have intended them.
//!
//! ```text
//! log.retention.ms    in the backup    in the new file    restored cluster
//!                     -1               (7 days)           -1, as a dynamic default
//!                     (7 days)         -1                 -1
//! ```

use coreline_cluster::controller::{ClusterImage, ConfigResource, MetadataRecord};
use coreline_cluster::settings::cluster_values;
use coreline_config::racks::MIN_RACKS;
use coreline_config::shared_defaults::BrokerDefaults;
use coreline_config::{BrokerConfig, TOPIC_KEYS, broker_key, describe_topic, keys};
use coreline_formats::cold::Gather;
use std::collections::BTreeMap;

/// Values by the name of the broker setting.
pub type Defaults = BTreeMap<String, String>;

const CLEANUP_POLICY: &str = "log.cleanup.policy";
/// A cluster with fewer brokers than these settings ask for could create no topic, or accept no write.
const REPLICAS: [&str; 3] = ["default.replication.factor", "min.insync.replicas", "transaction.state.log.min.isr"];
/// A lower value of these settings deletes more. A negative one is no limit.
const LIMITS: [&str; 4] =
    ["log.retention.ms", "log.retention.bytes", "log.cleaner.delete.retention.ms", "log.cleaner.min.compaction.lag.ms"];

/// Returns the effective defaults of a node. The dynamic settings of single brokers are left out, as they are in a restore.
pub fn effective(config: &BrokerConfig, image: &ClusterImage) -> Defaults {
    let dynamic = cluster_values(image);
    let described = TOPIC_KEYS.iter().zip(describe_topic(config, dynamic, &BTreeMap::new()));
    // The first synonym has the unit of the topic's setting.
    let of_topics =
        described.filter_map(|(key, described)| Some((key.synonyms.first()?.0.to_owned(), described.value?)));
    let offsets = keys::OFFSETS_RETENTION_MINUTES;
    of_topics.chain([(offsets.name.to_owned(), config.get(offsets).to_string())]).gather()
}

/// Returns what a backup records of a node: the [`effective`] defaults, and the other settings of the cluster that were chosen.
pub fn recorded(config: &BrokerConfig, image: &ClusterImage) -> Defaults {
    let mut all = own(config, image).chosen();
    all.extend(effective(config, image));
    all
}

fn own(config: &BrokerConfig, image: &ClusterImage) -> BrokerDefaults {
    // Only a later version can store a value that this one does not understand.
    BrokerDefaults::of(config, cluster_values(image)).unwrap_or_default()
}

/// Returns the settings in a backup for which a node has no value, and whose old values put no more records at risk.
pub fn lacking(before: &Defaults, config: &BrokerConfig, image: &ClusterImage) -> Defaults {
    let own = own(config, image);
    before.iter().filter_map(|(name, value)| Some((name.clone(), own.would_take(name, value)?))).gather()
}

/// Returns what a restore to this many `brokers` stores for the cluster: what it must [keep](to_keep), and what the node is
/// [`lacking`], as far as the metadata can hold it and the new cluster can honour it.
pub fn to_store(before: &Defaults, config: &BrokerConfig, image: &ClusterImage, brokers: usize) -> Defaults {
    let mut all = lacking(before, config, image);
    all.retain(|name, value| {
        let is_too_many = REPLICAS.contains(&name.as_str()) && value.parse().is_ok_and(|count: usize| count > brokers);
        broker_key(name).is_ok_and(|key| key.dynamic) && !is_too_many && name != MIN_RACKS
    });
    all.extend(to_keep(before, config, image));
    all
}

/// A default that a restored node does not share with the backup.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Difference {
    /// The name of the broker setting.
    pub name: String,
    /// Its value in the backup.
    pub before: String,
    /// Its value on the node.
    pub now: String,
}

impl Difference {
    /// Returns true if the node may delete records that the old cluster kept.
    pub fn deletes_more(&self) -> bool {
        let limit = |text: &str| text.parse::<u64>().unwrap_or(u64::MAX);
        self.name == CLEANUP_POLICY || LIMITS.contains(&self.name.as_str()) && limit(&self.now) < limit(&self.before)
    }
}

/// Compares the defaults in a backup with those of a node in a cluster with this `image`.
pub fn differences(before: &Defaults, config: &BrokerConfig, image: &ClusterImage) -> Vec<Difference> {
    let differ = |(name, now): (String, String)| {
        let before = before.get(&name).filter(|before| **before != now)?.clone();
        Some(Difference { name, before, now })
    };
    effective(config, image).into_iter().filter_map(differ).collect()
}

/// Returns the defaults in a backup that a restore must set, so that a node deletes no more than the old cluster.
pub(crate) fn to_keep(before: &Defaults, config: &BrokerConfig, image: &ClusterImage) -> Defaults {
    let deleting = differences(before, config, image).into_iter().filter(Difference::deletes_more);
    deleting.map(|difference| (difference.name, difference.before)).gather()
}

/// Sets defaults for the whole cluster.
pub fn keep(image: &mut ClusterImage, kept: &Defaults) {
    for (name, value) in kept.clone() {
        image.apply(&MetadataRecord::ConfigChanged {
            resource: ConfigResource::Broker(None),
            name,
            value: Some(value),
        });
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn config(settings: &[(&str, &str)]) -> BrokerConfig {
        let settings = settings.iter().map(|(key, value)| ((*key).to_owned(), (*value).to_owned()));
        BrokerConfig::from_settings(settings).expect("valid")
    }

    #[test]
    fn a_restore_stores_what_the_new_file_lacks_but_neither_the_store_nor_a_shorter_retention() {
        let image = ClusterImage::default();
        let old = config(&[
            ("coreline.remote.storage.url", "file:///old"),
            ("coreline.backup.interval.ms", "5"),
            ("auto.create.topics.enable", "false"),
            ("coreline.topic.trash.ms", "7"),
            ("default.replication.factor", "4"),
            ("log.retention.hours", "1"),
            ("super.users", "User:a"),
        ]);
        let (before, new) = (recorded(&old, &image), config(&[("coreline.topic.trash.ms", "0")]));
        assert!(!before.contains_key("coreline.remote.storage.url"));
        let stored = |brokers| Vec::from_iter(to_store(&before, &new, &image, brokers).into_keys());
        assert_eq!(stored(3), ["auto.create.topics.enable", "coreline.backup.interval.ms"]);
        assert_eq!(stored(4)[2..], ["default.replication.factor"]);
        assert_eq!(lacking(&before, &new, &image)["super.users"], "User:a");
    }

    #[test]
    fn a_restore_keeps_the_defaults_without_which_it_would_delete_more() {
        type Settings<'a> = &'a [(&'a str, &'a str)];
        let table: [(Settings<'_>, Settings<'_>, Settings<'_>, usize); 7] = [
            (&[("log.retention.ms", "-1")], &[], &[("log.retention.ms", "-1")], 0),
            (&[("log.retention.hours", "200")], &[], &[("log.retention.ms", "720000000")], 0),
            (&[("log.retention.hours", "1")], &[("log.retention.minutes", "60")], &[], 0),
            (&[], &[("log.retention.bytes", "5")], &[("log.retention.bytes", "-1")], 0),
            (&[(CLEANUP_POLICY, "compact")], &[], &[(CLEANUP_POLICY, "compact")], 0),
            (&[], &[("log.retention.ms", "-1")], &[], 1),
            (&[(keys::OFFSETS_RETENTION_MINUTES.name, "99999"), ("min.insync.replicas", "3")], &[], &[], 2),
        ];
        for (old, new, expected, listed) in table {
            let (mut image, new) = (ClusterImage::default(), config(new));
            let before = effective(&config(old), &image);
            let kept = to_keep(&before, &new, &image);
            assert_eq!(Vec::from_iter(kept.iter().map(|(key, value)| (&key[..], &value[..]))), expected, "{old:?}");
            keep(&mut image, &kept);
            let left = differences(&before, &new, &image);
            assert!(left.len() == listed && !left.iter().any(Difference::deletes_more), "{old:?}: {left:?}");
        }
    }
}
