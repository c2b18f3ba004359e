//! The settings of backups in the object store.

use super::key_definition::{Definition, Kind, Rule, dynamic, key};
use super::tiering::{OBJECT_BYTES, UPLOADS_MAX, URL};
use super::{BrokerConfig, DynamicValues};
use std::time::Duration;

/// The interval between backups.
pub const INTERVAL: &str = "coreline.backup.interval.ms";
/// How long the objects of replaced backups stay.
pub const DELETE_DELAY: &str = "coreline.backup.delete.delay.ms";
/// How long earlier backups are kept.
pub const KEEP: &str = "coreline.backup.keep.ms";

/// The topic setting that marks a topic while `coreline restore --topic` fills it. Its value names the backup and the topic there.
pub const RESTORING_FROM: &str = "coreline.restoring.from";
pub(super) const RESTORING_DOC: &str = "Set by coreline restore --topic until the topic is complete. While it is not empty, clients can neither read nor write the topic, and nothing expires.";

/// Returns true if a topic with these settings of its own is not completely restored.
#[inline]
pub fn is_restoring(own: &std::collections::BTreeMap<String, String>) -> bool {
    own.get(RESTORING_FROM).is_some_and(|source| !source.is_empty())
}

pub(super) const KEYS: &[Definition] = &[
    dynamic(key(
        INTERVAL,
        Kind::Long,
        Some("0"),
        Rule::Between(0, 86_400_000),
        "The interval at which the whole cluster is backed up to coreline.remote.storage.url, for coreline restore. A disaster loses this much time, plus the duration of a backup. 0 disables backups.",
    )),
    dynamic(key(
        DELETE_DELAY,
        Kind::Long,
        Some("900000"),
        Rule::AtLeast(0),
        "How long the objects of a backup stay after a newer one has replaced it. A copy of the bucket that takes less time has a whole backup.",
    )),
    dynamic(key(
        KEEP,
        Kind::Long,
        Some("86400000"),
        Rule::AtLeast(0),
        "How long earlier backups are kept for coreline restore --at, with the tiered records that they need. Older ones are thinned out. A change applies to new backups. 0 keeps none.",
    )),
];

impl BrokerConfig {
    /// Returns the interval between backups, as stored for the cluster or else as in the file; `None` if they are disabled.
    pub fn effective_backup_interval(&self, dynamic: DynamicValues<'_>) -> Option<Duration> {
        Some(Duration::from_millis(self.effective_integer(dynamic, INTERVAL).unsigned_abs()))
            .filter(|interval| !interval.is_zero())
    }

    /// Returns the interval between backups in the file; `None` if it disables them.
    fn backup_interval(&self) -> Option<Duration> {
        self.effective_backup_interval(DynamicValues::default())
    }

    /// Checks that backups, if they are enabled, have an object store.
    ///
    /// # Errors
    /// What to change.
    pub fn check_backups(&self) -> Result<(), String> {
        let lacks_store = self.backup_interval().is_some() && !self.has_object_store();
        if lacks_store { Err(format!("{INTERVAL} requires {URL}")) } else { Ok(()) }
    }

    /// Returns the bytes that each shard may hold for the uploads of a backup. With a store, backups can begin at any time.
    pub(crate) fn backup_bytes_of_shard(&self) -> u64 {
        if self.has_object_store() { (UPLOADS_MAX * OBJECT_BYTES) as u64 } else { 0 }
    }
}
