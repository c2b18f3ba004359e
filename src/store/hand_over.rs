//! Moves a partition to another shard: all its records go into its segments, and the journal notes that its entries for
//! the partition no longer count. The other shard opens the partition as after a clean shutdown.
//!
//! ```text
//! withdraw: hidden from requests → all appends committed → held: no new commits
//!   → durable: segments, indexes, producer state, log start → durable journal entry: earlier entries do not count → gone
//! ```
//! Until the last step the partition stays in the store's map, so that flushes find it. No step locks the segments
//! while it waits for the journal, because the journal may wait for space that only a flush of this partition frees.
//!
//! The journal entry must be durable before the other shard writes its first batch. Otherwise, if the partition came
//! back later, old frames of this journal could be replayed over newer records. Only the metadata decides who owns the
//! partition: until it names the other shard, this shard can [take the partition back](LogStore::take_back). After a
//! crash at any point, all acknowledged records are in the segments, or in the journal of the shard that the metadata
//! names.
//!
//! A start may also find a partition on another shard than before, without a hand-over: other brokers got the replica
//! while the node was down, and gave it back. The first shard then [writes the same entry](LogStore::disown).

use super::LogStore;
use super::disk_full::storage_full;
use super::partition::carried_state::Handed;
use super::partition::{Log, Partition, Phase};
use super::types::{Role, StoreError};
use coreline_io::{IoResult, Runtime};
use coreline_pure::error_code::ErrorCode;
use coreline_pure::ids::PartitionId;
use coreline_pure::log::journal::Entry;
use futures_util::StreamExt;
use futures_util::stream;
use std::rc::Rc;
use std::time::Duration;

/// Interval of checks for a condition that has no notification.
const LOOK_AGAIN: Duration = Duration::from_millis(1);
/// The maximum number of partitions that are disowned at the same time. They share group commits.
const DISOWNED_AT_ONCE: usize = 256;

/// A partition that is hidden from requests; see [`LogStore::withdraw`].
#[derive(Debug)]
pub struct Withdrawn(Rc<Partition>);

impl<R: Runtime> LogStore<R> {
    /// Returns true if requests can find the partition in this store.
    #[must_use]
    pub fn has(&self, id: PartitionId) -> bool {
        self.partition(id).is_some()
    }

    /// Hides a partition from new requests. Work in progress continues. Returns `None` if requests cannot find the
    /// partition.
    pub fn withdraw(&self, id: PartitionId) -> Option<Withdrawn> {
        let partition = self.partition(id)?;
        partition.leaving.set(true);
        Some(Withdrawn(partition))
    }

    /// Makes a withdrawn partition visible to requests again.
    pub fn put_back(&self, withdrawn: Withdrawn) {
        let Withdrawn(partition) = withdrawn;
        partition.leaving.set(false);
        if partition.spec.borrow().config.compacted {
            // The cleaner may have skipped the partition while it was hidden.
            self.cleaner.try_again(partition.id);
        }
        partition.changed.notify_all();
        self.lifecycle.progressed();
    }

    /// Removes a partition from the store for its deletion. If the partition is moving to another shard, waits until
    /// the move has succeeded or failed.
    pub(super) async fn take_out(&self, id: PartitionId) -> Option<Rc<Partition>> {
        loop {
            let progress = self.lifecycle.next_progress();
            match self.resident(id) {
                None => return self.partitions.take_departed(id),
                Some(here) if !here.leaving.get() => return self.partitions.remove(id),
                Some(_) => progress.await,
            }
        }
    }

    /// Returns true if a partition was handed over to another shard, and the metadata may not say so yet. Waits for the end
    /// of a move that is under way.
    pub async fn is_handed_over(&self, id: PartitionId) -> bool {
        loop {
            let progress = self.lifecycle.next_progress();
            match self.resident(id) {
                Some(here) if here.leaving.get() => progress.await,
                Some(_) => return false,
                None => return self.partitions.has_left(id),
            }
        }
    }

    /// Writes all records of a withdrawn partition to its segments and removes the partition from this store. Returns
    /// the state that the other shard needs. No request for the partition may be in progress.
    ///
    /// # Errors
    /// The partition has other replicas; it cannot be loaded, flushed or noted in the journal; the store is stopping;
    /// or a compaction waits for disk space in the middle of a swap. The partition then stays in this store.
    pub async fn hand_over(self: &Rc<Self>, withdrawn: Withdrawn) -> Result<Handed, StoreError> {
        let handed = self.hand_over_partition(&withdrawn.0).await;
        if handed.is_err() {
            self.put_back(withdrawn);
        }
        handed
    }

    async fn hand_over_partition(self: &Rc<Self>, partition: &Rc<Partition>) -> Result<Handed, StoreError> {
        let context = || StoreError::io(format!("hand {} over", partition.dir_name()));
        if partition.spec.borrow().role != Role::Alone {
            // Its replicas look for it on this core.
            return Err(StoreError::Refused(ErrorCode::NotLeaderOrFollower));
        }
        // The partition takes no requests until this is done.
        let _waiting = self.hurry_flushers();
        // A swap of compacted segments must end first. If it waits for disk space, which may never come, the move
        // fails, because the partition's clients are waiting.
        self.swap_is_over(partition).await.map_err(context())?;
        // Loading makes unsynced files of the last process durable and adds records that only its journal has.
        let loaded = self.load(partition).await;
        loaded.map_err(|error| StoreError::Corrupt(error.message))?;
        self.all_committed(partition).await?;
        self.flush_partition(partition).await.map_err(context())?;
        // Only the next start would tell the other shard that there is a file.
        self.remove_refused(partition).await.map_err(context())?;
        self.hold(partition).await;
        let refuse = |log: &mut Log| {
            // Refuses markers that arrived in the meantime: their coordinator writes them again, to the new shard.
            log.undo_uncommitted(ErrorCode::NotLeaderOrFollower, "the partition moves to another core");
        };
        partition.with(refuse);
        if let Err(error) = self.finish_held(partition).await {
            self.let_go(partition);
            return Err(context()(error));
        }
        // Commits stay blocked, but the segments are unlocked while this waits for the journal: the journal may wait
        // for a flush of this partition. That flush finds nothing to do.
        self.leave_segments(partition);
        if let Err(code) = self.journal_entry(Entry::Deleted { partition: partition.id }).await {
            self.let_commit(partition);
            return Err(StoreError::Refused(code));
        }
        self.take_segments(partition).await;
        partition.with(refuse);
        let segments = self.current_list(partition);
        let (runs, handed) = partition.with_phase(|phase| match std::mem::replace(phase, Phase::Deleted) {
            Phase::Ready(log) => {
                let mut log = log.into_log();
                Ok((log.take_runs(), Handed::of(*log, segments)))
            }
            _ => Err(StoreError::Stopped),
        })?;
        self.free_runs(runs);
        // In case the partition comes back: its next load here uses this state.
        self.expect(partition.id, handed.clone());
        self.journal.release_all(partition.id);
        self.forget_files(&self.dir(partition));
        partition.changed.notify_all();
        self.cleaner.has_left(partition.id).await;
        self.partitions.has_departed(Rc::clone(partition));
        self.lifecycle.progressed();
        Ok(handed)
    }

    /// Waits until all appends are committed or refused, and all moves of the log start are journaled or refused.
    async fn all_committed(&self, partition: &Rc<Partition>) -> Result<(), StoreError> {
        loop {
            let changed = partition.changed.notified();
            if !self.lifecycle.is_open() {
                return Err(StoreError::Stopped);
            }
            let waits = !partition.pending_appends.is_empty();
            match partition.with(|log| log.has_uncommitted()) {
                _ if waits => self.rt.sleep(LOOK_AGAIN).await,
                Some(true) => changed.await,
                _ if self.commits.starts.borrow().contains(&partition.id) => changed.await,
                _ => return Ok(()),
            }
        }
    }

    /// Writes what a load after a clean shutdown expects: the last segment at its exact length, its indexes, the
    /// producer snapshot, and the log start.
    async fn finish_held(self: &Rc<Self>, partition: &Rc<Partition>) -> IoResult<()> {
        if partition.with(|log| log.files.has_directory() || !log.files.has_start()) != Some(true) {
            return Ok(());
        }
        if let Some(base) = partition.with(|log| log.complete()).flatten() {
            self.complete_files(partition, base).await?;
        }
        // Writes the producer snapshot, and the log start if it was journaled after the flush.
        self.sync_segments(partition).await?;
        // The journal's copy is not needed any more. Release it, so that nobody waits for its file.
        self.release_synced(&[partition], false).await
    }

    /// Takes a partition back after its move has failed. It is loaded at its next use. Returns false if the partition
    /// had not left.
    pub fn take_back(&self, id: PartitionId) -> bool {
        let Some(departed) = self.partitions.take_departed(id) else { return false };
        // The move may have failed because the partition got other replicas. It was assigned again then: with its old
        // role, it would not wait for them.
        if self.resident(id).is_none() {
            let spec = departed.spec.borrow().clone();
            self.assign(spec);
        }
        true
    }

    /// Ends a move: drops what this shard has kept for it. If the partition is not in this store, another shard owns
    /// it.
    pub fn move_is_over(&self, id: PartitionId) {
        self.partitions.take_departed(id);
        self.partitions.take_arriving(id);
    }

    /// Notes durably that what the journal has of these partitions does not count any more, nor their states, because
    /// other shards of this node have them since the start. No shard may write to them before this returns.
    ///
    /// ```text
    /// journal of shard 0   records 0 to 9                       the node is down, and the partition gets another shard
    /// journal of shard 1                    records 5′ to 7′    the node is down again
    /// ```
    /// Without the note, records 8 and 9 would follow 7′ if the partition came back to shard 0. And if the number of
    /// shards changed, all of 5 to 9 could take the place of 5′ to 7′.
    ///
    /// # Errors
    /// The disk is full, or the store is stopping.
    pub async fn disown(self: &Rc<Self>, ids: impl IntoIterator<Item = PartitionId>) -> Result<(), StoreError> {
        let entries = ids.into_iter().map(|partition| self.journal_entry(Entry::Deleted { partition }));
        let mut journaled = stream::iter(entries).buffer_unordered(DISOWNED_AT_ONCE);
        while let Some(result) = journaled.next().await {
            if result.is_err() && self.disk_is_full() {
                return Err(StoreError::io("note which partitions other cores have now")(storage_full()));
            }
            result.map_err(|_| StoreError::Stopped)?;
        }
        Ok(())
    }

    /// Keeps the state that another shard has handed over, for the next load of the partition.
    pub fn expect(&self, id: PartitionId, handed: Handed) {
        self.list_came(id, handed.segments());
        self.partitions.arrives(id, handed);
    }
}
