//! The settings of tiered storage (KIP-405).

mod topic_validation;

pub use topic_validation::validate_change;

pub(super) use topic_validation::validate;

use super::BrokerConfig;
use super::keys::{self, REMOTE_LOG_STORAGE_SYSTEM_ENABLE};
use coreline_formats::{Error, failure};
use std::collections::BTreeMap;

/// The topic setting that enables tiered storage.
pub const ENABLE: &str = keys::topic::REMOTE_STORAGE_ENABLE.name;
/// The location of the object store.
pub const URL: &str = keys::REMOTE_STORAGE_URL.name;

/// Counts how often tiered storage was disabled for a topic. The controller stores it with the topic's settings, but clients can
/// neither see nor change it.
pub const GENERATION: &str = "coreline.remote.storage.generation";

/// The tagged field of a partition in a DescribeLogDirs response in which a leader reports the bytes in the object store, as a
/// big-endian 64-bit number. Kafka has no such field, and its clients skip it.
pub const REMOTE_SIZE_TAG: i32 = 10_000;

/// The size at which an object is complete.
pub const OBJECT_BYTES: usize = 8 << 20;
/// The number of objects that a shard uploads at the same time.
pub const UPLOADS_MAX: usize = 4;

fn is_true(value: Option<&str>) -> bool {
    value.is_some_and(|value| value.trim().eq_ignore_ascii_case("true"))
}

/// Returns true if a topic with these settings of its own is tiered. The setting has no default at the broker.
pub fn is_enabled(own: &BTreeMap<String, String>) -> bool {
    is_true(own.get(ENABLE).map(String::as_str))
}

/// Returns the [`GENERATION`] of a topic with these settings of its own.
pub fn generation(own: &BTreeMap<String, String>) -> u32 {
    own.get(GENERATION).and_then(|text| text.parse().ok()).unwrap_or(0)
}

impl BrokerConfig {
    /// Returns true if this node has an object store.
    pub fn has_object_store(&self) -> bool {
        self.explicit(URL).is_some_and(|url| !url.trim().is_empty())
    }

    /// Checks that Kafka's switch, if it is set, agrees with the URL.
    ///
    /// # Errors
    /// What to change.
    pub fn check_tiering_switch(&self) -> Result<(), Error> {
        match self
            .explicit(REMOTE_LOG_STORAGE_SYSTEM_ENABLE.name)
            .filter(|value| !value.trim().is_empty())
            .map(|value| is_true(Some(value)))
        {
            Some(true) if !self.has_object_store() => Err(failure!(
                "{REMOTE_LOG_STORAGE_SYSTEM_ENABLE}=true requires {URL}: Kafka's storage plugins and their settings are not used"
            )),
            Some(false) if self.has_object_store() => {
                Err(failure!("{REMOTE_LOG_STORAGE_SYSTEM_ENABLE}=false contradicts {URL}: remove one of them"))
            }
            _ => Ok(()),
        }
    }

    /// Returns the bytes that each shard may hold for uploads and downloads.
    pub(crate) fn tiering_bytes_of_shard(&self) -> u64 {
        if !self.has_object_store() {
            return 0;
        }
        self.get(keys::REMOTE_STORAGE_CACHE_BYTES).unsigned_abs() + (UPLOADS_MAX * OBJECT_BYTES) as u64
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::tests::map;
    use crate::{DynamicValues, validate_effective};

    #[test]
    fn the_settings_of_a_tiered_topic_must_agree() {
        let broker = BrokerConfig::of(&[(URL, "file:///tiers")]);
        let verdict = |broker: &BrokerConfig, own: &[(&str, &str)]| {
            let own = map(&[&[(ENABLE, "true")], own].concat());
            validate_effective(broker, DynamicValues::default(), &own).err().map(|e| e.to_string()).unwrap_or_default()
        };
        assert!(verdict(&BrokerConfig::default(), &[]).contains("is disabled in the broker"));
        let table: [(&[(&str, &str)], &str); 11] = [
            (&[("remote.copy.lag.ms", "5"), ("local.retention.ms", "5"), ("remote.copy.lag.bytes", "9")], ""),
            (&[("remote.copy.lag.ms", "6"), ("local.retention.ms", "5")], "must not exceed local.retention.ms"),
            (&[("remote.copy.lag.bytes", "6"), ("retention.bytes", "5")], "must not exceed local.retention.bytes"),
            (&[], ""),
            (&[("local.retention.ms", "5"), ("local.retention.bytes", "5")], ""),
            (&[("remote.log.copy.disable", "true")], ""),
            (&[("cleanup.policy", "compact,delete")], "without compact"),
            (&[("local.retention.ms", "6"), ("retention.ms", "5")], "must not exceed retention.ms"),
            (&[("local.retention.ms", "-1")], "must not exceed retention.ms"),
            (&[("local.retention.bytes", "6"), ("retention.bytes", "5")], "must not exceed retention.bytes"),
            (&[("remote.log.copy.disable", "true"), ("local.retention.ms", "5")], "to be -2 or equal"),
        ];
        for (own, expected) in table {
            let said = verdict(&broker, own);
            assert!(said.contains(expected) && said.is_empty() == expected.is_empty(), "{own:?}: {said}");
        }
    }

    #[test]
    fn disabling_must_be_confirmed() {
        let on = map(&[(ENABLE, "true")]);
        assert!(validate_change(&on, &map(&[])).is_err());
        assert!(validate_change(&on, &map(&[(ENABLE, "false")])).is_err());
        assert!(validate_change(&on, &map(&[("remote.log.delete.on.disable", "true")])).is_ok());
        assert!(validate_change(&map(&[]), &on).is_ok());
    }

    #[test]
    fn the_switch_and_the_url_must_agree() {
        let agree = |settings: &[(&str, &str)]| BrokerConfig::of(settings).check_tiering_switch().is_ok();
        assert!(
            agree(&[])
                && agree(&[(URL, "file:///t")])
                && agree(&[(URL, "file:///t"), (REMOTE_LOG_STORAGE_SYSTEM_ENABLE.name, "true")])
        );
        assert!(
            !agree(&[(REMOTE_LOG_STORAGE_SYSTEM_ENABLE.name, "true")])
                && !agree(&[(URL, "file:///t"), (REMOTE_LOG_STORAGE_SYSTEM_ENABLE.name, "false")])
        );
    }
}
