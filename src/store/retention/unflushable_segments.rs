//! Deletes segments that a full disk has no space to flush and seal. Their last batches are only in the journal, and are dropped.
//!
//! The journal has the new log start already, so a load after a crash at any step finds the same records. Their producers are saved
//! first: otherwise a batch that is sent again would be stored again.

use super::delete_records::ROLL_BYTES_MIN;
use super::{Retention, io};
use crate::checkpoints::states::Invalidated;
use crate::files::guard::WriteGuard;
use crate::partition::Partition;
use crate::types::StoreError;
use coreline_formats::log::retention::Policy;
use coreline_formats::log::segment::FileKind;
use coreline_io::{IoErrorKind, IoResult};
use std::rc::Rc;

impl Retention {
    /// A follower with a full disk frees nothing until its leader deletes a segment, and an active one does not expire while it grows.
    pub(super) fn close_overdue(&self, partition: &Partition, policy: Policy) {
        let Policy { deletes: true, retention_ms, retention_bytes } = policy else { return };
        if partition.spec.borrow().all_in_sync {
            return;
        }
        partition.with(|log| {
            let active = log.segments.active();
            let age_ms = active.first_timestamp.map_or(0, |first_ms| self.common.rt.wall_ms().saturating_sub(first_ms));
            let is_overdue = (0..age_ms).contains(&retention_ms)
                || u64::try_from(retention_bytes).is_ok_and(|limit| limit < active.size);
            is_overdue && active.size >= ROLL_BYTES_MIN && log.segments.close_before(i64::MAX)
        });
    }

    /// This includes a log that is held: a truncation may wait for the space that only its dead segments can give to the journal.
    pub(super) fn must_discard(&self, partition: &Partition) -> bool {
        self.common.lifecycle.needs_space()
            && self.common.lifecycle.is_open()
            && !partition.leaving.get()
            && partition.with(|log| log.has_dead_unsealed()) == Some(true)
    }

    /// The caller holds the segments lock.
    pub(super) async fn discard(self: &Rc<Self>, partition: &Rc<Partition>) -> Result<(), StoreError> {
        let guard = self.storage.files.invalidate_to_free_space(partition).await.map_err(StoreError::Refused)?;
        if !self.must_discard(partition) {
            return Ok(());
        }
        // The log start may move during each write.
        while let Some((offset, snapshot)) = partition.with(|log| log.prepare_discard()).flatten() {
            let saved = self.save_producers(&guard, partition, offset, &snapshot).await;
            saved.map_err(io("save the producers of deleted segments"))?;
            partition.with(|log| log.snapshots.skip_pending(offset + 1));
        }
        let dead = self.storage.segments.discard_dead(partition);
        self.count_deleted(&dead);
        // An older snapshot may have a transaction open whose marker is deleted now.
        let outdated = partition.with(|log| log.snapshots.remove_all_before(log.segments[0].base)).unwrap_or_default();
        let snapshots = outdated.into_iter().map(|offset| (offset, FileKind::Snapshot)).collect();
        let segments = dead.iter().flat_map(|(base, _)| FileKind::SEGMENT.map(|kind| (*base, kind))).collect();
        for files in [snapshots, segments] as [Vec<_>; 2] {
            for (base, kind) in files {
                let path = self.storage.files.segment_path(partition, base, kind);
                let removed = guard.remove(&path).await;
                self.storage.files.forget(&path);
                if let Some(error) = removed.err().filter(|error| error.kind != IoErrorKind::NotFound) {
                    return Err(io("remove a deleted segment")(self.common.lifecycle.sync_failed(error)));
                }
            }
            // Beside a later segment, a load would take the unfinished one for a corrupt one.
            let synced = self.storage.files.sync_dir(&guard.dir()).await;
            synced.map_err(|error| io("remove a deleted segment")(self.common.lifecycle.sync_failed(error)))?;
        }
        // That writes the log start, and releases the journal.
        self.storage.flush_queue.push(partition);
        Ok(())
    }

    /// Writes the snapshot at `offset`, before which all records are deleted. If necessary, it takes the space of the disk reserve,
    /// and that of the indexes of those records: the reserve may be gone, and nothing else may ever free this disk.
    async fn save_producers(
        &self,
        guard: &WriteGuard<'_, Invalidated>,
        partition: &Rc<Partition>,
        offset: i64,
        snapshot: &[u8],
    ) -> IoResult<()> {
        match self.storage.segments.write_snapshot(partition, offset, snapshot).await {
            Err(error) if error.kind == IoErrorKind::StorageFull => {
                self.common.lifecycle.space_ran_out("producer snapshot", &error);
            }
            written => return written,
        }
        let _alone = self.storage.reserve.use_alone().await;
        self.storage.reserve.spend_and_renew(&self.common.rt, &self.common.lifecycle).await;
        match self.storage.segments.write_snapshot(partition, offset, snapshot).await {
            Err(error) if error.kind == IoErrorKind::StorageFull => {}
            written => return written,
        }
        let bases = partition.with(|log| Vec::from_iter(log.segments.iter().map(|segment| segment.base)));
        for base in bases.into_iter().flatten().filter(|base| *base < offset) {
            for kind in [FileKind::OffsetIndex, FileKind::TimeIndex] {
                let path = self.storage.files.segment_path(partition, base, kind);
                // Most of these segments have no files yet.
                let _ = guard.remove(&path).await;
                self.storage.files.forget(&path);
            }
        }
        self.storage.files.sync_dir(&guard.dir()).await.map_err(|error| self.common.lifecycle.sync_failed(error))?;
        self.storage.segments.write_snapshot(partition, offset, snapshot).await
    }
}
