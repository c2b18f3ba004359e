//! The settings that guard against the deletion of a topic by mistake: protection, and the trash.

use super::key_definition::{Definition, Kind, Rule, dynamic, key};
use super::{BrokerConfig, DynamicValues, topic, topic_key};
use std::collections::BTreeMap;

/// The topic setting with which deletions are refused.
pub const PROTECTION: &str = "coreline.deletion.protection";
/// How long a deleted topic stays in the trash: a setting of brokers and of topics.
pub const TRASH_MS: &str = "coreline.topic.trash.ms";
/// The free space below which a broker purges the trash.
pub const MIN_FREE_PERCENT: &str = "coreline.topic.trash.min.free.percent";

/// The settings that AlterConfigs keeps although it replaces all others. Tools that use it send only the settings that they know.
pub const GUARDS: [&str; 2] = [PROTECTION, TRASH_MS];

pub(super) const PROTECTION_DOC: &str = "Whether to refuse deleting the topic, deleting its records with DeleteRecords, and any change of a setting or a dynamic default that would delete its records sooner. Its current retention and compaction still apply.";
pub(super) const TRASH_DOC: &str = "How long a deleted topic stays in the trash, from which coreline topic undelete brings it back. The value at the time of the deletion applies. 0 disables the trash.";

pub(super) const KEYS: &[Definition] = &[
    Definition { dynamic: true, ..key(TRASH_MS, Kind::Long, Some("0"), Rule::AtLeast(0), TRASH_DOC) },
    dynamic(key(
        MIN_FREE_PERCENT,
        Kind::Int,
        Some("5"),
        Rule::Between(0, 100),
        "While a log directory has less free space than this, topics that take space in it are purged from the trash, the largest first. 0 disables this.",
    )),
];

impl crate::BrokerConfig {
    /// Returns `coreline.disk.reserve.bytes` for a disk of this size. By default, the trash is purged long before that is reached.
    pub fn disk_reserve(&self, size_bytes: u64) -> u64 {
        self.effective_disk_reserve(DynamicValues::default(), size_bytes)
    }

    /// As [`Self::disk_reserve`], with the settings that were made at run time.
    pub fn effective_disk_reserve(&self, dynamic: DynamicValues<'_>, size_bytes: u64) -> u64 {
        const DEFAULT_BYTES_MAX: u64 = 2 << 30;
        let twice_percent = Some(self.effective_integer(dynamic, MIN_FREE_PERCENT).unsigned_abs())
            .filter(|percent| (1..4).contains(percent));
        let default = (size_bytes / 200 * twice_percent.unwrap_or(4)).min(DEFAULT_BYTES_MAX);
        u64::try_from(self.integer("coreline.disk.reserve.bytes")).unwrap_or(default)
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
        let definition = topic_key(TRASH_MS).expect("a key of the table");
        topic::effective(definition, self, dynamic, &BTreeMap::new()).parse().expect("it was checked when it was set")
    }
}
