//! Keeps a follower from continuing a log that has missed tombstones or transaction markers.
//!
//! These expire only while all replicas are in sync. But a directory may be older than that: the replica was removed and is
//! assigned again, or its disk was restored from a copy. So the leader tells the end of what may have expired, and
//! [`FollowerLog::can_continue`] decides.
//!
//! ```text
//! leader      0: a=1 (compacted)   40: a=null (expired)   41 ‥ 90      removed before 41
//! follower    0: a=1  ‥ 30                                             would keep a=1 for ever: it begins again
//! ```
//! The new copy lacks the same tombstones, so it takes over the leader's offset before it gets its first record.

use crate::partition::Partition;
use crate::replicas::log_start::OldFiles;
use crate::replicas::{IsInSync, Replicas, check_follows};
use crate::types::{ReadError, not_leader, read_failed};
use coreline_formats::ids::{LeaderEpoch, Offset, PartitionId};
use coreline_formats::log::compaction::{CleanerCheckpoint, FollowerLog};
use coreline_io::TaskGroup;
use futures_util::future::LocalBoxFuture;
use std::rc::Rc;

impl Replicas {
    /// See [`crate::PartitionLog::removed_end`].
    pub(crate) async fn removed_end(self: &Rc<Self>, id: PartitionId) -> Result<Offset, ReadError> {
        let partition = self.common.partitions.get_active(id).ok_or_else(not_leader)?;
        let mut checkpoint = self.storage.files.cleaner_checkpoint(&partition).await.map_err(read_failed)?;
        self.common.partitions.with_log(&partition, |log, _| {
            if checkpoint.removed_end > log.end() {
                // An unclean election has chosen an incomplete copy. The records that it gets from now on are whole.
                checkpoint.removed_end = log.end();
                log.cleaner_checkpoint = Some(Box::new(checkpoint));
            }
            Offset(checkpoint.removed_end)
        })
    }

    /// See [`crate::PartitionLog::continue_log`].
    pub(crate) async fn continue_log(
        self: &Rc<Self>,
        id: PartitionId,
        leader_epoch: LeaderEpoch,
        removed_end: Offset,
    ) -> Result<bool, ReadError> {
        let (this, partition) = (Rc::clone(self), self.loader.loaded(id).await?);
        // It must not end halfway, as in `truncate_to`.
        let checking = async move {
            let _turn = this.common.turns.turn(id).await;
            this.loader.load(&partition).await?;
            if !this.storage.locks.lock_unless_stuck(&partition).await.map_err(read_failed)? {
                return Err(not_leader().into());
            }
            let continues = this.take_over_removed_end(&partition, leader_epoch, removed_end).await;
            this.storage.locks.unlock(&partition);
            continues
        };
        self.common.rt.spawn(TaskGroup::Replication, "compare removed tombstones", checking).await
    }

    /// See [`crate::PartitionLog::begin_again`].
    pub(crate) fn begin_again(
        self: &Rc<Self>,
        id: PartitionId,
        leader_epoch: LeaderEpoch,
        keeps_files: bool,
        is_in_sync: IsInSync,
    ) -> LocalBoxFuture<'_, Result<(), ReadError>> {
        Box::pin(async move {
            let (this, partition) = (Rc::clone(self), self.loader.loaded(id).await?);
            // It must not end halfway, as in `truncate_to`.
            let emptying = async move {
                let _turn = this.common.turns.turn(id).await;
                this.loader.load(&partition).await?;
                this.loader.remove_refused(&partition).await.map_err(read_failed)?;
                if keeps_files {
                    this.storage
                        .directories
                        .make_room_for_damaged(&this.storage.files.dir(&partition), is_in_sync)
                        .await?;
                }
                let old_files = if keeps_files { OldFiles::SetAside } else { OldFiles::Remove };
                let aside = this.empty_log(&partition, old_files, || check_follows(&partition, leader_epoch)).await?;
                tracing::warn!(
                    partition = %partition.dir_name(),
                    "the leader has removed tombstones or transaction markers that this replica never received; fetching all \
                     records again{}",
                    aside.map(|aside| format!(". The old files are kept in {}", aside.display())).unwrap_or_default()
                );
                Ok(())
            };
            self.common.rt.spawn(TaskGroup::Replication, "begin a log again", emptying).await
        })
    }

    /// See [`RemovedTombstones::continue_log`]. The caller holds the segments lock.
    async fn take_over_removed_end(
        &self,
        partition: &Rc<Partition>,
        leader_epoch: LeaderEpoch,
        removed_end: Offset,
    ) -> Result<bool, ReadError> {
        let own = self.storage.files.cleaner_checkpoint(partition).await.map_err(read_failed)?;
        check_follows(partition, leader_epoch)?;
        let log = self
            .common
            .partitions
            .with_log(partition, |log, _| FollowerLog { offsets: Offset(log.start())..Offset(log.end()) })?;
        if !log.can_continue(removed_end) {
            return Ok(false);
        }
        if own.removed_end < removed_end.0 {
            self.storage.segments.make_dir(partition).await.map_err(read_failed)?;
            let new = CleanerCheckpoint { removed_end: removed_end.0, ..own };
            let written = self.storage.files.write_cleaner_checkpoint(partition, new).await;
            written.map_err(|error| read_failed(self.common.lifecycle.directory_failed(error)))?;
        }
        Ok(true)
    }
}
