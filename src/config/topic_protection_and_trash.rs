//! The settings that guard against the deletion of a topic by mistake: protection, and the trash.

use super::{BrokerConfig, DynamicValues, keys, topic};
use std::collections::BTreeMap;

/// The topic setting with which deletions are refused.
pub const PROTECTION: &str = keys::topic::DELETION_PROTECTION.name;
/// How long a deleted topic stays in the trash: a setting of brokers and of topics.
pub const TRASH_MS: &str = keys::TOPIC_TRASH_MS.name;
/// The free space below which a broker purges the trash.
pub const MIN_FREE_PERCENT: &str = keys::TOPIC_TRASH_MIN_FREE_PERCENT.name;

/// The settings that AlterConfigs keeps although it replaces all others. Tools that use it send only the settings that they know.
pub const GUARDS: [&str; 2] = [PROTECTION, TRASH_MS];

impl crate::BrokerConfig {
    /// Returns `coreline.disk.reserve.bytes` for a disk of this size. By default, the trash is purged long before that is reached.
    pub fn disk_reserve(&self, size_bytes: u64) -> u64 {
        self.effective_disk_reserve(DynamicValues::default(), size_bytes)
    }

    /// As [`Self::disk_reserve`], with the settings that were made at run time.
    pub fn effective_disk_reserve(&self, dynamic: DynamicValues<'_>, size_bytes: u64) -> u64 {
        const DEFAULT_BYTES_MAX: u64 = 2 << 30;
        let twice_percent = Some(self.effective(dynamic, keys::TOPIC_TRASH_MIN_FREE_PERCENT).unsigned_abs())
            .filter(|percent| (1..4).contains(percent));
        let default = (size_bytes / 200 * twice_percent.unwrap_or(4)).min(DEFAULT_BYTES_MAX);
        u64::try_from(self.get(keys::DISK_RESERVE_BYTES)).unwrap_or(default)
    }
}

/// Returns true if a topic with these settings of its own is protected. The setting has no default at the broker.
pub fn is_protected(own: &BTreeMap<String, String>) -> bool {
    own.get(PROTECTION).is_some_and(|value| value.trim().eq_ignore_ascii_case("true"))
}

/// Returns the [`TRASH_MS`] among these settings.
pub fn trash_ms(own: &BTreeMap<String, String>) -> Option<i64> {
    own.get(TRASH_MS)?.trim().parse().ok()
}

/// Returns the reason why a protected topic is not deleted.
pub fn protected_message(topic: &str) -> String {
    format!(
        "The topic '{topic}' is protected against deletion. To lift the protection, run `coreline topic alter {topic} \
         --delete-config {PROTECTION}`."
    )
}

impl BrokerConfig {
    /// Returns the [`TRASH_MS`] of topics that have none of their own.
    pub fn trash_ms(&self, dynamic: DynamicValues<'_>) -> i64 {
        let definition = keys::topic::TOPIC_TRASH_MS.definition;
        topic::effective(definition, self, dynamic, &BTreeMap::new()).parse().expect("it was checked when it was set")
    }
}
