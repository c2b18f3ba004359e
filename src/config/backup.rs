//! The settings of backups in the object store.

use super::tiering::{OBJECT_BYTES, UPLOADS_MAX, URL};
use super::{BrokerConfig, DynamicValues, keys};
use coreline_formats::{Error, failure};
use std::time::Duration;

/// The interval between backups.
pub const INTERVAL: &str = keys::BACKUP_INTERVAL_MS.name;

/// The topic setting that marks a topic while `coreline restore --topic` fills it. Its value names the backup and the topic there.
pub const RESTORING_FROM: &str = keys::topic::RESTORING_FROM.name;

/// Returns true if a topic with these settings of its own is not completely restored.
#[inline]
pub fn is_restoring(own: &std::collections::BTreeMap<String, String>) -> bool {
    own.get(RESTORING_FROM).is_some_and(|source| !source.is_empty())
}

impl BrokerConfig {
    /// Returns the interval between backups, as stored for the cluster or else as in the file; `None` if they are disabled.
    pub fn effective_backup_interval(&self, dynamic: DynamicValues<'_>) -> Option<Duration> {
        Some(Duration::from_millis(self.effective(dynamic, keys::BACKUP_INTERVAL_MS).unsigned_abs()))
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
    pub fn check_backups(&self) -> Result<(), Error> {
        let lacks_store = self.backup_interval().is_some() && !self.has_object_store();
        if lacks_store { Err(failure!("{INTERVAL} requires {URL}")) } else { Ok(()) }
    }

    /// Returns the bytes that each shard may hold for the uploads of a backup. With a store, backups can begin at any time.
    pub(crate) fn backup_bytes_of_shard(&self) -> u64 {
        if self.has_object_store() { (UPLOADS_MAX * OBJECT_BYTES) as u64 } else { 0 }
    }
}
