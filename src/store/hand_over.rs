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
//! partition: until it names the other shard, this shard can [take the partition back](crate::PartitionLog::take_back).
//! After a crash at any point, all acknowledged records are in the segments, or in the journal of the shard that the
//! metadata names.
//!
//! One of several replicas also takes its high watermark along. It stays while something about it is known only in this
//! shard's memory: a truncation, a suspected corruption, a reset, or batches that its followers have and it has not.
//!
//! A restart may also find a partition on another shard than before, without a hand-over: other brokers got the replica
//! while the node was down, and gave it back. The first shard then [writes the same entry](crate::LogStore::disown).

use crate::checkpoints::states::Invalidated;
use crate::commit::Committer;
use crate::common::Common;
use crate::lifecycle::storage_full;
use crate::partition::carried_state::Handed;
use crate::partition::truncation_lock::Turn;
use crate::partition::{Log, Partition, Phase};
use crate::recovery::Loader;
use crate::storage::Storage;
use crate::types::{Offer, Role, StoreError};
use coreline_formats::error_code::ErrorCode;
use coreline_formats::ids::PartitionId;
use coreline_formats::log::partition_state::segment_list::SegmentList;
use coreline_io::{IoResult, TaskGroup};
use futures_util::future::LocalBoxFuture;
use futures_util::{StreamExt, stream};
use std::cell::RefCell;
use std::collections::BTreeSet;
use std::rc::Rc;
use std::time::Duration;

/// Interval of checks for a condition that has no notification.
const POLL_INTERVAL: Duration = Duration::from_millis(1);
/// The maximum number of partitions that are disowned at the same time. They share group commits.
const DISOWNED_AT_ONCE: usize = 256;

/// A partition that is hidden from requests; see [`crate::LogStore::withdraw`].
#[derive(Debug)]
pub struct Withdrawn(Rc<Partition>);

impl Withdrawn {
    /// Returns the partition.
    pub fn id(&self) -> PartitionId {
        self.0.id
    }
}

/// A partition that has left its store; see [`crate::LogStore::depart`].
#[derive(Debug)]
pub struct Departed {
    pub(crate) partition: Rc<Partition>,
    pub(crate) handed: Handed,
    pub(crate) invalidated: Invalidated,
    /// The last [`FlushedSegments::version`](crate::FlushedSegments::version) of its files.
    pub version: u64,
}

/// Hands partitions over to other shards of the node, and takes over what they send.
pub(crate) struct HandOver {
    common: Rc<Common>,
    storage: Rc<Storage>,
    commits: Rc<Committer>,
    loader: Rc<Loader>,
    /// Replicas that may arrive or come back, until their move is over.
    expected_replicas: RefCell<BTreeSet<PartitionId>>,
}

impl HandOver {
    pub(crate) fn new(
        common: &Rc<Common>,
        storage: &Rc<Storage>,
        commits: &Rc<Committer>,
        loader: &Rc<Loader>,
    ) -> Rc<Self> {
        Rc::new(Self {
            common: Rc::clone(common),
            storage: Rc::clone(storage),
            commits: Rc::clone(commits),
            loader: Rc::clone(loader),
            expected_replicas: RefCell::default(),
        })
    }

    /// See [`crate::LogStore::withdraw`].
    pub(crate) fn withdraw(&self, id: PartitionId) -> Option<Withdrawn> {
        let partition = self.common.partitions.get_active(id)?;
        partition.leaving.set(true);
        Some(Withdrawn(partition))
    }

    /// See [`crate::LogStore::put_back`].
    pub(crate) fn put_back(&self, withdrawn: Withdrawn) {
        let Withdrawn(partition) = withdrawn;
        partition.leaving.set(false);
        if partition.spec.borrow().config.compacted {
            // The cleaner may have skipped the partition while it was hidden.
            self.storage.cleaner_queue.try_again(partition.id);
        }
        partition.changed.notify_all();
        self.common.lifecycle.progressed();
    }

    /// See [`crate::LogStore::is_handed_over`].
    pub(crate) async fn is_handed_over(&self, id: PartitionId) -> bool {
        loop {
            let progress = self.common.lifecycle.next_progress();
            match self.common.partitions.get(id) {
                Some(here) if here.leaving.get() => progress.await,
                Some(_) => return false,
                None => return self.common.partitions.has_left(id),
            }
        }
    }

    /// See [`crate::LogStore::hand_over`] and [`crate::LogStore::depart`].
    pub(crate) async fn hand_over(self: &Rc<Self>, withdrawn: Withdrawn) -> Result<Departed, StoreError> {
        let departed = self.hand_over_partition(&withdrawn.0).await;
        if departed.is_err() {
            self.put_back(withdrawn);
        }
        departed
    }

    async fn hand_over_partition(self: &Rc<Self>, partition: &Rc<Partition>) -> Result<Departed, StoreError> {
        let context = || StoreError::io(format!("hand {} over", partition.dir_name()));
        let _turn = self.settle_replica(partition).await?;
        // The partition takes no requests until this is done.
        let _waiting = self.storage.flush_queue.suspend_pacing();
        // A swap of compacted segments must end first. If it waits for disk space, which may never come, the move
        // fails, because the partition's clients are waiting.
        self.storage.locks.wait_for_swap(partition).await.map_err(context())?;
        // Loading makes unsynced files of the last process durable and adds records that only its journal has.
        let loaded = self.loader.load(partition).await;
        loaded.map_err(|error| StoreError::Corrupt(error.message))?;
        self.all_committed(partition).await?;
        self.loader.flush_partition(partition).await.map_err(context())?;
        // Only the next startup would tell the other shard that there is a file.
        self.loader.remove_refused(partition).await.map_err(context())?;
        self.commits.hold(partition).await;
        let refuse = |log: &mut Log| {
            // Refuses markers that arrived in the meantime: their coordinator writes them again, to the new shard.
            log.undo_uncommitted(ErrorCode::NotLeaderOrFollower, "the partition is moving to another core");
        };
        partition.with(refuse);
        let finished = self.finish_held(partition).await.map_err(context());
        if let Err(error) = finished.and_then(|()| self.check_settled(partition)) {
            self.commits.unhold(partition);
            return Err(error);
        }
        // Commits stay blocked, but the segments are unlocked while this waits for the journal: the journal may wait
        // for a flush of this partition. That flush finds nothing to do.
        self.storage.locks.unlock(partition);
        let invalidated = self.commits.journal_deletion(partition.id).await.map_err(|code| {
            self.commits.resume_commits(partition);
            StoreError::Refused(code)
        })?;
        self.storage.locks.lock(partition).await;
        partition.with(refuse);
        let spec = partition.spec.borrow().clone();
        // Without a list, that of an earlier replica could count.
        let empty = || SegmentList { epoch: Some(spec.leader_epoch), ..SegmentList::default() };
        let segments = self.storage.lists.current_list(partition).or_else(|| (spec.role != Role::Alone).then(empty));
        let (runs, mut departed) = partition.with_phase(|phase| match std::mem::replace(phase, Phase::Deleted) {
            Phase::Ready(log) => {
                let mut log = log.into_log();
                log.refuse_acks_all(ErrorCode::NotLeaderOrFollower, "the partition is moving to another core");
                let (runs, version) = (log.take_runs(), log.segments.version());
                let handed = Handed::of(*log, &spec, segments, self.storage.cleaner_queue.request_of(partition.id));
                Ok((runs, Departed { partition: Rc::clone(partition), handed, invalidated, version }))
            }
            _ => Err(StoreError::Stopped),
        })?;
        self.storage.cache.free_runs(runs);
        // In case the partition comes back: its next load here uses this state.
        self.expect(partition.id, departed.handed.clone());
        self.storage.journal.release_all(partition.id);
        self.storage.files.forget_dir(&self.storage.files.dir(partition));
        partition.changed.notify_all();
        self.storage.cleaner_queue.has_left(partition.id).await;
        self.common.partitions.has_departed(Rc::clone(partition));
        // Not earlier: until now, a write of the lists took the partition for one of this shard.
        departed.handed.list_generation = self.storage.lists.generation();
        self.common.lifecycle.progressed();
        Ok(departed)
    }

    /// Prepares the move of a log that has other replicas. Returns the turn, without which nobody truncates it.
    async fn settle_replica(&self, partition: &Partition) -> Result<Option<Turn<'_>>, StoreError> {
        if partition.spec.borrow().role == Role::Alone {
            return Ok(None);
        }
        // No wait: whoever has the turn may need records that this partition no longer takes.
        let turn = self
            .common
            .turns
            .try_turn(partition.id)
            .ok_or(StoreError::Unsettled("it is being aligned with its leader"))?;
        self.check_settled(partition)?;
        if !self.storage.lists.write_if_reset(partition.id).await {
            return Err(StoreError::Unsettled("the disk has no space to record that it was recreated"));
        }
        Ok(Some(turn))
    }

    /// Fails if the next load, on any shard, would not know something that matters to the other replicas.
    fn check_settled(&self, partition: &Partition) -> Result<(), StoreError> {
        if self.storage.damage.is_suspect(partition.id) {
            return Err(StoreError::Unsettled("its files may be corrupt"));
        }
        let has_retracted = |log: &mut Log| log.replica.as_ref().is_some_and(|replica| replica.has_retracted());
        if partition.with(has_retracted) == Some(true) {
            // Otherwise only the next append would ask for that epoch.
            let epoch = partition.spec.borrow().leader_epoch;
            self.commits.announce(partition.id, Some(Offer::Retracted(epoch)));
            return Err(StoreError::Unsettled("it is waiting for a new leader epoch"));
        }
        Ok(())
    }

    /// Waits until all appends are committed or refused, and all moves of the log start are journaled or refused.
    async fn all_committed(&self, partition: &Rc<Partition>) -> Result<(), StoreError> {
        loop {
            let changed = partition.changed.notified();
            if !self.common.lifecycle.is_open() {
                return Err(StoreError::Stopped);
            }
            let waits = !partition.pending_appends.is_empty();
            match partition.with(|log| log.has_uncommitted()) {
                _ if waits => self.common.rt.sleep(POLL_INTERVAL).await,
                Some(true) => changed.await,
                _ if self.commits.moves_log_start(partition.id) => changed.await,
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
            self.storage.segments.complete_files(partition, base).await?;
        }
        // Writes the producer snapshot, and the log start if it was journaled after the flush.
        self.storage.segments.sync_segments(partition).await?;
        // The journal's copy is not needed any more. Release it, so that nobody waits for its file.
        self.storage.segments.release_synced(&[partition], false).await
    }

    /// See [`crate::LogStore::move_is_over`].
    pub(crate) fn move_is_over(&self, id: PartitionId) {
        self.common.partitions.take_departed(id);
        self.common.partitions.take_arriving(id);
        if !self.expected_replicas.borrow_mut().remove(&id) {
            return;
        }
        // The checkpoint of the new shard must name the replica, and that of the old one must not any more.
        self.storage.high_watermarks.note_change();
        if self.common.partitions.contains(id) {
            // The old shard's next file lacks the list, and a third one may have that of an earlier replica.
            let lists = Rc::clone(&self.storage.lists);
            drop(self.common.rt.spawn(
                TaskGroup::Background,
                "list a moved replica",
                async move { lists.write().await },
            ));
        } else {
            self.storage.high_watermarks.take(id);
            self.storage.lists.is_loaded(id);
        }
    }

    /// See [`crate::LogStore::disown`].
    pub(crate) fn disown<'a>(
        self: &'a Rc<Self>,
        ids: &'a mut dyn Iterator<Item = PartitionId>,
    ) -> LocalBoxFuture<'a, Result<(), StoreError>> {
        Box::pin(async move {
            let entries = ids.map(|partition| self.commits.journal_deletion(partition));
            let mut journaled = stream::iter(entries).buffer_unordered(DISOWNED_AT_ONCE);
            while let Some(result) = journaled.next().await {
                if result.is_err() && self.common.lifecycle.disk_was_full_recently() {
                    return Err(StoreError::io("note which partitions other cores have now")(storage_full()));
                }
                result.map_err(|_| StoreError::Stopped)?;
            }
            Ok(())
        })
    }

    /// See [`crate::LogStore::expect`].
    pub(crate) fn expect(&self, id: PartitionId, handed: Handed) {
        self.storage.lists.insert(id, handed.segments());
        self.storage.lists.has_seen(handed.list_generation);
        if let Some(high_watermark) = handed.high_watermark() {
            // All its records are synced, so no earlier limit of the proof applies.
            self.storage.high_watermarks.take(id);
            self.storage.high_watermarks.keep(id, high_watermark);
            self.expected_replicas.borrow_mut().insert(id);
        }
        self.common.partitions.arrives(id, handed);
    }
}
