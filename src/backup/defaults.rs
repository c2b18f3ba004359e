//! The broker settings that topics and groups inherit. They are usually in configuration files, which a disaster takes with it.
//!
//! A backup has their effective values. Where the file of a restored node would delete more, the restore sets the old value for
//! the whole cluster. It only lists other differences, because the operator may have intended them.
//!
//! ```text
//! log.retention.ms    in the backup    in the new file    restored cluster
//!                     -1               (7 days)           -1, as a dynamic default
//!                     (7 days)         -1                 -1
//! ```

use coreline_cluster::controller::{ClusterImage, ConfigResource, MetadataRecord};
use coreline_config::{BrokerConfig, DynamicValues, TOPIC_KEYS, describe_topic};
use std::collections::BTreeMap;

/// Values by the name of the broker setting.
pub type Defaults = BTreeMap<String, String>;

const OFFSETS_RETENTION: &str = "offsets.retention.minutes";
const CLEANUP_POLICY: &str = "log.cleanup.policy";
/// A lower value of these settings deletes more. A negative one is no limit.
const LIMITS: [&str; 4] =
    ["log.retention.ms", "log.retention.bytes", "log.cleaner.delete.retention.ms", "log.cleaner.min.compaction.lag.ms"];

/// Returns the effective defaults of a node. The dynamic settings of single brokers are left out, as they are in a restore.
#[must_use]
pub fn effective(config: &BrokerConfig, image: &ClusterImage) -> Defaults {
    let dynamic = DynamicValues { broker: None, default: image.broker_configs.get(&None) };
    let described = TOPIC_KEYS.iter().zip(describe_topic(config, dynamic, &BTreeMap::new()));
    // The first synonym has the unit of the topic's setting.
    let of_topics =
        described.filter_map(|(key, described)| Some((key.synonyms.first()?.0.to_owned(), described.value?)));
    of_topics.chain([(OFFSETS_RETENTION.to_owned(), config.integer(OFFSETS_RETENTION).to_string())]).collect()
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
    #[must_use]
    pub fn deletes_more(&self) -> bool {
        let limit = |text: &str| text.parse::<u64>().unwrap_or(u64::MAX);
        self.name == CLEANUP_POLICY || LIMITS.contains(&self.name.as_str()) && limit(&self.now) < limit(&self.before)
    }
}

/// Compares the defaults in a backup with those of a node in a cluster with this `image`.
#[must_use]
pub fn differences(before: &Defaults, config: &BrokerConfig, image: &ClusterImage) -> Vec<Difference> {
    let differ = |(name, now): (String, String)| {
        let before = before.get(&name).filter(|before| **before != now)?.clone();
        Some(Difference { name, before, now })
    };
    effective(config, image).into_iter().filter_map(differ).collect()
}

/// Returns the defaults in a backup that a restore must set, so that a node deletes no more than the old cluster.
#[must_use]
pub fn to_keep(before: &Defaults, config: &BrokerConfig, image: &ClusterImage) -> Defaults {
    let deleting = differences(before, config, image).into_iter().filter(Difference::deletes_more);
    deleting.map(|difference| (difference.name, difference.before)).collect()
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
    fn a_restore_keeps_the_defaults_without_which_it_would_delete_more() {
        type Settings<'a> = &'a [(&'a str, &'a str)];
        let table: [(Settings<'_>, Settings<'_>, Settings<'_>, usize); 7] = [
            (&[("log.retention.ms", "-1")], &[], &[("log.retention.ms", "-1")], 0),
            (&[("log.retention.hours", "200")], &[], &[("log.retention.ms", "720000000")], 0),
            (&[("log.retention.hours", "1")], &[("log.retention.minutes", "60")], &[], 0),
            (&[], &[("log.retention.bytes", "5")], &[("log.retention.bytes", "-1")], 0),
            (&[(CLEANUP_POLICY, "compact")], &[], &[(CLEANUP_POLICY, "compact")], 0),
            (&[], &[("log.retention.ms", "-1")], &[], 1),
            (&[(OFFSETS_RETENTION, "99999"), ("min.insync.replicas", "3")], &[], &[], 2),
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
