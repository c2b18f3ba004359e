//! What replication needs of the logs of leaders and followers.

use super::disk_failure_alarm::Patience;
use super::log::PartitionLog;
use crate::LogStore;
use crate::replicas::Diverged;
use crate::types::{AppendError, FetchedBatches, ReadError};
use bytes::Bytes;
use coreline_cluster::replication::truncation_refusal::PlannedTruncation;
use coreline_formats::ids::{LeaderEpoch, Offset, PartitionId};
use coreline_formats::log::journal::salvage::LogEnd;
use coreline_io::sync::Notified;
use futures_util::future::LocalBoxFuture;
use std::ops::Range;
use std::path::PathBuf;
use std::pin::pin;
use std::rc::Rc;

impl<'a> PartitionLog<'a> {
    /// Returns true if a corrupt partition is [given up](Self::give_up_damaged).
    pub fn is_given_up(self) -> bool {
        self.with(|store, id| store.storage.damage.is_given_up(id))
    }

    /// Returns the number of bytes in a log from `offset` on; 0 if the log is not loaded. Reads nothing, so the number
    /// may be an estimate.
    pub fn bytes_from(self, offset: Offset) -> u64 {
        self.with(|store, id| store.reader.bytes_from(id, offset))
    }

    /// Keeps a corrupt partition from being loaded until its files are set aside, or until this is called with `false`.
    /// So nobody can take it for a replica with all records while others replace it. One that is loaded stays in use,
    /// but no leader learns where its log ends.
    pub fn give_up_damaged(self, is_given_up: bool) {
        self.with(|store, id| store.replicas.give_up_damaged(id, is_given_up));
    }

    /// Returns true if a log has begun after offset 0, and has neither batches nor producers.
    pub fn lacks_producers(self) -> bool {
        self.with(|store, id| store.replicas.lacks_producers(id))
    }

    /// Returns a snapshot of the producers for a follower whose log begins at `start`; `None` if it needs none.
    pub fn producers_before(self, start: Offset) -> Option<Bytes> {
        self.with(|store, id| store.replicas.producers_before(id, start))
    }

    /// Takes over, durably, what the leader of `leader_epoch` has got from [`Self::producers_before`]. Does nothing unless
    /// the log still begins at `start` and [lacks them](Self::lacks_producers).
    ///
    /// # Errors
    /// As [`Self::read_local`]; `NOT_LEADER_OR_FOLLOWER` in another leader epoch; `CORRUPT_MESSAGE`.
    pub fn take_over_producers(
        self,
        leader_epoch: LeaderEpoch,
        start: Offset,
        snapshot: Bytes,
    ) -> LocalBoxFuture<'a, Result<(), ReadError>> {
        Box::pin(self.wait(Patience::UntilOffline, move |store, id| {
            store.replicas.take_over_producers(id, leader_epoch, start, snapshot)
        }))
    }

    /// Waits until nothing of a log is uncommitted. Returns its end, and the leader epoch of its last record, which is
    /// -1 if there is none. Loads the partition if necessary.
    ///
    /// # Errors
    /// As [`Self::read_local`].
    pub async fn committed_end(self) -> Result<(Offset, LeaderEpoch), ReadError> {
        self.wait(Patience::UntilOffline, |store, id| store.replicas.committed_end(id)).await
    }

    /// Returns how far a log is committed here, and its high watermark. Loads the partition if necessary.
    ///
    /// # Errors
    /// As [`Self::read_local`].
    pub async fn extent(self) -> Result<(LogEnd, Offset), ReadError> {
        self.wait(Patience::UntilHung, |store, id| store.replicas.extent(id)).await
    }

    /// Returns what [`Self::truncate_to`] would do. Loads the partition if necessary.
    ///
    /// # Errors
    /// As [`Self::read_local`].
    pub fn plan_truncation(self, diverged: Diverged) -> LocalBoxFuture<'a, Result<PlannedTruncation, ReadError>> {
        Box::pin(self.wait(Patience::UntilOffline, move |store, id| store.replicas.plan_truncation(id, diverged)))
    }

    /// Compares the end of a follower's log, and the leader epoch of its last record, with this log. Returns `None` if
    /// this log begins with the same records; otherwise, where the two part. `may_lead`: the follower may lead next, so
    /// it has all that was acknowledged.
    ///
    /// # Errors
    /// As [`Self::read_local`]; `OFFSET_OUT_OF_RANGE` if the follower's log ends before this one begins.
    pub async fn find_divergence(
        self,
        leader_epoch: LeaderEpoch,
        (end, last_epoch): (Offset, LeaderEpoch),
        may_lead: bool,
    ) -> Result<Option<Diverged>, ReadError> {
        self.wait(Patience::UntilHung, |store, id| {
            store.replicas.find_divergence(id, leader_epoch, (end, last_epoch), may_lead)
        })
        .await
    }

    /// Removes what a follower has beyond the common part of both logs, as the leader of `leader_epoch` has found it.
    /// Returns the new end, and the leader epoch of the last record.
    ///
    /// # Errors
    /// As [`Self::read_local`]; `NOT_LEADER_OR_FOLLOWER` in another leader epoch.
    pub fn truncate_to(
        self,
        leader_epoch: LeaderEpoch,
        diverged: Diverged,
    ) -> LocalBoxFuture<'a, Result<(Offset, LeaderEpoch), ReadError>> {
        Box::pin(
            self.wait(Patience::UntilOffline, move |store, id| store.replicas.truncate_to(id, leader_epoch, diverged)),
        )
    }

    /// Truncates as [`Self::truncate_to`] does, after it has made a durable copy of the records from `from` on.
    ///
    /// # Errors
    /// As [`Self::truncate_to`]; `KAFKA_STORAGE_ERROR` if the disk has no space for the copy. The log stays as it is then.
    pub fn set_aside_and_truncate(
        self,
        leader_epoch: LeaderEpoch,
        diverged: Diverged,
        from: Offset,
    ) -> LocalBoxFuture<'a, Result<(), ReadError>> {
        Box::pin(self.wait(Patience::UntilOffline, move |store, id| {
            store.replicas.set_aside_and_truncate(id, leader_epoch, diverged, from)
        }))
    }

    /// Moves the start of a follower's log to that of its leader, the one of `leader_epoch`. A log that ends before
    /// `start` is emptied, and continues at `start`.
    ///
    /// # Errors
    /// As [`Self::read_local`]; `NOT_LEADER_OR_FOLLOWER` in another leader epoch.
    pub fn follow_log_start(
        self,
        leader_epoch: LeaderEpoch,
        start: Offset,
    ) -> LocalBoxFuture<'a, Result<(), ReadError>> {
        Box::pin(
            self.wait(Patience::UntilOffline, move |store, id| {
                store.replicas.follow_log_start(id, leader_epoch, start)
            }),
        )
    }

    /// Records that all replicas that may lead next have deleted the records before `to`.
    pub fn set_low_watermark(self, leader_epoch: LeaderEpoch, to: Offset) {
        self.with(|store, id| store.replicas.set_low_watermark(id, leader_epoch, to));
    }

    /// Records that all in-sync followers have the records from `begin` on. Reads from the leader return this offset.
    pub fn set_followers_begin(self, leader_epoch: LeaderEpoch, begin: Offset) {
        self.with(|store, id| store.replicas.set_followers_begin(id, leader_epoch, begin));
    }

    /// Waits until all replicas that may lead next have deleted the records before `start`.
    ///
    /// # Errors
    /// `NOT_LEADER_OR_FOLLOWER` if another broker leads by then, or the partition leaves this shard.
    pub async fn deleted_by_all(self, start: Offset) -> Result<(), ReadError> {
        self.wait(Patience::UntilOffline, |store, id| store.replicas.deleted_by_all(id, start)).await
    }

    /// Moves the high watermark of a partition to `to`, but not beyond what is committed here, and never back. Does
    /// nothing unless `leader_epoch` is the current one, and the partition has other replicas.
    pub fn set_high_watermark(self, leader_epoch: LeaderEpoch, to: Offset) {
        self.with(|store, id| store.replicas.set_high_watermark(id, leader_epoch, to));
    }

    /// Refuses the waiting appends of a replicated partition with `NOT_LEADER_OR_FOLLOWER`. Their batches stay in the log.
    pub fn refuse_waiting(self, message: &str) {
        self.with(|store, id| store.replicas.refuse_waiting(id, message));
    }

    /// Appends whole batches that the leader has sent, as they are. The first one may begin before
    /// the log end, and there may be gaps where compaction has removed records. Once the batches are in the log,
    /// returns the future of their commit, with the new end and the leader epoch of the last record. The next batches may be
    /// received before that is complete.
    ///
    /// After the load of a log, and after each truncation, [`PartitionLog::committed_end`] must tell where to fetch from.
    /// Until then, all batches are refused: they may have been asked for before, and would leave a gap.
    ///
    /// # Errors
    /// `FENCED_LEADER_EPOCH`, `OFFSET_OUT_OF_RANGE`, `CORRUPT_MESSAGE`, `KAFKA_STORAGE_ERROR`,
    /// `UNKNOWN_TOPIC_OR_PARTITION`; `OFFSET_NOT_AVAILABLE` for a gap that is refused.
    pub async fn receive_fetched(
        self,
        fetched: FetchedBatches,
    ) -> Result<impl Future<Output = Result<(Offset, LeaderEpoch), AppendError>> + use<>, AppendError> {
        let (store, alarm) = self.store().ok_or_else(|| self.refusal())?;
        let receiving = pin!(Rc::clone(&store.replicas).receive_fetched(self.id, fetched));
        let commit = match alarm {
            None => receiving.await?,
            Some(alarm) => alarm.watch(Patience::UntilOffline, receiving).await??,
        };
        let alarm = alarm.cloned();
        Ok(async move {
            match alarm {
                None => commit.await,
                Some(alarm) => alarm.watch(Patience::UntilOffline, pin!(commit)).await?,
            }
        })
    }

    /// Makes a durable copy of the records from `from` on of a mirrored log that leads. Returns its directory and its offsets.
    ///
    /// # Errors
    /// As [`Self::rewind`]; `KAFKA_STORAGE_ERROR` if the disk has no space for the copy, or a batch cannot be read.
    pub fn set_aside(
        self,
        leader_epoch: LeaderEpoch,
        from: Offset,
    ) -> LocalBoxFuture<'a, Result<(PathBuf, Range<Offset>), ReadError>> {
        Box::pin(self.wait(Patience::UntilOffline, move |store, id| store.replicas.set_aside(id, leader_epoch, from)))
    }

    /// Durably truncates a mirrored log that leads. A log that begins after `to` is emptied, and begins at 0.
    ///
    /// # Errors
    /// As [`Self::read_local`]; `NOT_LEADER_OR_FOLLOWER` in another leader epoch; `POLICY_VIOLATION` if records from `to` on are
    /// only in tiered storage.
    pub fn rewind(self, leader_epoch: LeaderEpoch, to: Offset) -> LocalBoxFuture<'a, Result<(), ReadError>> {
        Box::pin(self.wait(Patience::UntilOffline, move |store, id| store.replicas.rewind(id, leader_epoch, to)))
    }

    /// Returns the offset before which a leader may lack tombstones and markers. It covers all reads that have finished.
    ///
    /// # Errors
    /// As [`Self::read_local`].
    pub async fn removed_end(self) -> Result<Offset, ReadError> {
        self.wait(Patience::UntilOffline, |store, id| store.replicas.removed_end(id)).await
    }

    /// Returns true if a follower can continue its log with that of the leader of `leader_epoch`, which has told `removed_end`.
    /// If so, it has durably taken over that offset.
    ///
    /// # Errors
    /// As [`Self::read_local`]; `NOT_LEADER_OR_FOLLOWER` in another leader epoch.
    pub fn continue_log(
        self,
        leader_epoch: LeaderEpoch,
        removed_end: Offset,
    ) -> LocalBoxFuture<'a, Result<bool, ReadError>> {
        Box::pin(
            self.wait(Patience::UntilOffline, move |store, id| {
                store.replicas.continue_log(id, leader_epoch, removed_end)
            }),
        )
    }

    /// Empties the log of a follower. With `keeps_files`, they are set aside like those of a corrupt replica; `is_in_sync` is as
    /// for [`LogStore::set_damaged_aside`].
    ///
    /// # Errors
    /// As [`Self::continue_log`]; `KAFKA_STORAGE_ERROR` if there is no space to keep the files. The log stays as it is then.
    pub async fn begin_again(
        self,
        leader_epoch: LeaderEpoch,
        keeps_files: bool,
        is_in_sync: impl Fn(&str, i32) -> bool + 'static,
    ) -> Result<(), ReadError> {
        self.wait(Patience::UntilOffline, |store, id| {
            store.replicas.begin_again(id, leader_epoch, keeps_files, Box::new(is_in_sync))
        })
        .await
    }
}

impl LogStore {
    /// Returns the partitions with other replicas whose files are corrupt: they cannot be loaded, or some of their old
    /// records cannot be read.
    pub fn damaged(&self) -> Vec<PartitionId> {
        self.storage.damage.damaged()
    }

    /// Waits until another partition is found corrupt, or cannot be read, after this call.
    pub fn damage_found(&self) -> Notified<'_> {
        self.storage.damage.notified()
    }

    /// Sets aside the files of a follower that was given up, also if it is in use. Its log is empty then. `is_in_sync`
    /// returns true for a partition of which this broker has all records again.
    ///
    /// # Errors
    /// The log leads, or follows another leader by now; there is no space for the corrupt files beside the new ones;
    /// the store is stopping; or an I/O error. The partition stays given up.
    pub async fn set_damaged_aside(
        self: &Rc<Self>,
        id: PartitionId,
        is_in_sync: impl Fn(&str, i32) -> bool + 'static,
    ) -> Result<(), ReadError> {
        self.replicas.set_damaged_aside(id, Box::new(is_in_sync)).await
    }

    /// Returns true if new batches would wait for a group commit that is in progress.
    pub fn is_committing(&self) -> bool {
        self.commits.is_busy()
    }

    /// Forgets what [`PartitionLog::set_low_watermark`] has noted, because this broker does not lead the partition any more.
    pub fn forget_low_watermark(&self, id: PartitionId) {
        self.replicas.forget_low_watermark(id);
    }

    /// Returns the number of partitions with a low watermark.
    #[doc(hidden)] // For the tests of other crates.
    pub fn low_watermarks(&self) -> usize {
        self.replicas.low_watermarks()
    }

    /// Checks one failed read, if it is a minute old, and the other replicas `can_spare` this one. If its segment is
    /// corrupt, and there is space for another copy, the partition is among the [damaged](Self::damaged) ones from now
    /// on. `is_in_sync` is as for [`Self::set_damaged_aside`]. Returns true while there are other failed reads.
    pub async fn look_into_failed_read(
        self: &Rc<Self>,
        can_spare: impl Fn(PartitionId) -> bool,
        is_in_sync: impl Fn(&str, i32) -> bool,
    ) -> bool {
        self.replicas.look_into_failed_read(&can_spare, &is_in_sync).await
    }

    /// Returns a partition in which a reader has been stuck for ten minutes at records that are corrupt here, if
    /// another replica `can_lead`. Returns it again only if a reader is stuck for as long again.
    pub async fn find_stuck_reader(self: &Rc<Self>, can_lead: impl Fn(PartitionId) -> bool) -> Option<PartitionId> {
        self.replicas.find_stuck_reader(&can_lead).await
    }
}
