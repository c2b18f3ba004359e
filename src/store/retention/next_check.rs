//! Finds the time before which nothing of a partition can be due, so that passes skip it without loading it.

use super::{Retention, io, policy};
use crate::file_names::DELETED_FILE_SUFFIX;
use crate::partition::Partition;
use crate::types::StoreError;
use coreline_formats::log::segment::{FileKind, parse_file_name};
use coreline_io::{DirContents, IoErrorKind};
use std::collections::BTreeMap;
use std::rc::Rc;
use std::time::Duration;

impl Retention {
    /// Returns the time (wall clock, milliseconds) before which nothing of a partition that is not loaded can be
    /// deleted.
    pub(super) async fn next_due_ms(self: &Rc<Self>, partition: &Rc<Partition>) -> Result<i64, StoreError> {
        let (config, deletes) = {
            let spec = partition.spec.borrow();
            (spec.config.clone(), policy(&spec).deletes)
        };
        let due_ms = |newest_ms: i64| newest_ms.saturating_add(config.retention_ms).saturating_add(1);
        if config.retention_bytes != 0
            && let Some(first_ms) = self.storage.states.known_first_timestamp(partition.id)
        {
            let may_expire = deletes && config.retention_ms >= 0;
            return Ok(if may_expire { due_ms(first_ms) } else { i64::MAX });
        }
        let dir = self.storage.files.dir(partition);
        let entries = match self.storage.files.list(&dir).await {
            Ok(entries) => entries,
            Err(error) if error.kind == IoErrorKind::NotFound => return Ok(i64::MAX),
            Err(error) => return Err(io("list the partition")(error)),
        };
        let left = entries.iter().filter(|e| e.name.ends_with(DELETED_FILE_SUFFIX)).map(|e| dir.join(&e.name));
        self.storage.removals.schedule(left.collect(), Duration::ZERO);
        let mut logs = BTreeMap::new();
        for entry in &entries {
            if let Some((base, FileKind::Log)) = parse_file_name(&entry.name) {
                logs.insert(base, entry.len);
            }
        }
        if let Some(second) = logs.keys().nth(1)
            && self
                .storage
                .files
                .read_log_start(&dir, &DirContents::default())
                .await?
                .is_some_and(|start| *second <= start)
        {
            // The node stopped before it deleted these segments.
            return Ok(i64::MIN);
        }
        let Some((first, size)) = logs.first_key_value().filter(|_| deletes) else { return Ok(i64::MAX) };
        let others: u64 = logs.values().sum::<u64>() - size;
        if u64::try_from(config.retention_bytes).is_ok_and(|limit| others >= limit) {
            return Ok(i64::MIN);
        }
        if config.retention_ms < 0 {
            return Ok(i64::MAX);
        }
        // Only a sealed segment has a complete time index. For the active one, use the timestamp of its first batch.
        let last = if logs.len() > 1 { self.last_timestamp(partition, *first).await } else { Ok(-1) };
        let timestamp = match last.map_err(io("read the age of a segment"))? {
            // Do the same if the time index is missing or empty.
            none if none < 0 => self.first_timestamp_of(partition, *first).await,
            last => Ok(last),
        };
        let newest_ms = match timestamp.map_err(io("read the age of a segment"))? {
            none if none < 0 => self.storage.files.file_time(partition, *first).await?.unwrap_or(i64::MAX),
            timestamp => timestamp,
        };
        Ok(due_ms(newest_ms))
    }
}
