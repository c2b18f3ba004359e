//! Decides when the journal's [old bytes](crate::journal::old_bytes) are overwritten, and takes the steps.
//!
//! | cause | the erasure begins |
//! | --- | --- |
//! | A request, as by `coreline log compact` | at once |
//! | A partition is deleted, or the topic of one that has moved to another store | after [`DELAY`], or at a clean shutdown |
//! | Startup, because the last process may have left one undone | after [`DELAY`] |
//!
//! An erasure covers all causes from before its start, so many deletions cost only one.

use crate::commit::Committer;
use crate::journal::old_bytes::ErasureStep;
use crate::lifecycle::{RETRY_AFTER, storage_full};
use crate::types::FatalReason;
use coreline_formats::ids::{PartitionId, TopicId};
use coreline_formats::protocol::compact_topic::JournalErasure;
use coreline_io::sync::Notify;
use coreline_io::{IoError, Monotonic, TaskGroup, WriteSyncError};
use coreline_jobs::Kind;
use futures_util::future::select;
use std::cell::{Cell, RefCell};
use std::collections::BTreeSet;
use std::pin::pin;
use std::rc::Rc;
use std::time::Duration;

/// In this time a busy journal overwrites most of its old bytes by itself.
const DELAY: Duration = Duration::from_secs(60);
/// Each shard waits this much longer than the one before, so that they do not all write at once.
const STAGGER: Duration = Duration::from_secs(2);
/// The number of shards after which that begins again.
const STAGGERED_SHARDS: u16 = 32;
/// The interval of checks for a flush or a new lap.
const POLL_INTERVAL: Duration = Duration::from_millis(10);
/// After each slice, the erasure leaves the device to the commits of all shards for this many times as long.
const PAUSE_FACTOR: u32 = 3;

/// The causes for erasures, numbered from 1. Invariant: no field exceeds `caused`.
#[derive(Debug, Default)]
pub(super) struct Erasures {
    caused: Cell<u64>,
    /// The last cause that a complete erasure has covered.
    done: Cell<u64>,
    /// The last cause that was a request.
    requested: Cell<u64>,
    /// The last cause that was a deletion.
    deleted: Cell<u64>,
    follows_deletions: Cell<bool>,
    /// The topics with a partition that has moved to another store of the node. Nobody has asked to erase those yet.
    moved: RefCell<BTreeSet<TopicId>>,
    /// The last step has failed.
    is_failing: Cell<bool>,
    on_request: Notify,
}

impl Erasures {
    fn is_requested(&self) -> bool {
        self.requested.get() > self.done.get()
    }

    fn assert_invariants(&self) {
        let latest = self.done.get().max(self.requested.get()).max(self.deleted.get());
        assert!(latest <= self.caused.get(), "cause {latest} of {}", self.caused.get());
    }
}

impl Committer {
    /// See [`crate::LogStore::erase_journal`].
    pub(crate) fn erase_journal(self: &Rc<Self>) {
        self.erasures.requested.set(self.cause_erasure());
        self.erasures.is_failing.set(false);
        self.erasures.on_request.notify_all();
    }

    /// See [`crate::LogStore::erase_journal_after_deletions`].
    pub(crate) fn erase_journal_after_deletions(self: &Rc<Self>) {
        self.erasures.follows_deletions.set(true);
        self.cause_erasure();
    }

    /// Notes that the journal's records of a partition do not count any more.
    pub(super) fn note_released(self: &Rc<Self>, id: PartitionId) {
        if self.common.partitions.get(id).is_some_and(|partition| partition.leaving.get()) {
            self.erasures.moved.borrow_mut().insert(id.topic);
        } else {
            self.erase_deleted();
        }
    }

    /// Notes that a topic is deleted, whether or not this store still has a partition of it.
    pub(crate) fn topic_deleted(self: &Rc<Self>, topic: TopicId) {
        if self.erasures.moved.borrow_mut().remove(&topic) {
            self.erase_deleted();
        }
    }

    fn erase_deleted(self: &Rc<Self>) {
        if self.erasures.follows_deletions.get() {
            self.erasures.deleted.set(self.cause_erasure());
        }
    }

    /// See [`crate::LogStore::journal_erasure`].
    pub(crate) fn journal_erasure(&self) -> JournalErasure {
        match self.erasures.is_requested() {
            false => JournalErasure::Done,
            true if self.erasures.is_failing.get() || !self.common.lifecycle.is_open() => JournalErasure::Failing,
            true => JournalErasure::Pending,
        }
    }

    /// Overwrites the journal if it may have deleted records, until the `deadline`. The clean mark must be durable.
    pub(crate) async fn erase_closed_journal(&self, deadline: Option<Monotonic>) {
        if self.erasures.deleted.get() <= self.erasures.done.get() && !self.erasures.is_requested() {
            return;
        }
        let erased = self
            .storage
            .journal
            .overwrite_all(|| deadline.is_none_or(|deadline| self.common.rt.now() < deadline))
            .await;
        if let Err(WriteSyncError::Write(error) | WriteSyncError::Sync(error)) = erased {
            tracing::warn!(%error, "failed to overwrite deleted records in the journal; will retry after the next startup");
        }
    }

    /// Returns the number of a new cause. One task runs while any is not covered.
    fn cause_erasure(self: &Rc<Self>) -> u64 {
        let Erasures { caused, done, .. } = &self.erasures;
        if caused.replace(caused.get() + 1) == done.get() {
            // Not in the task: a new journal gets its first records before that runs, and has nothing to erase.
            self.storage.journal.begin_erasure();
            drop(self.common.rt.spawn(TaskGroup::Background, "journal erasure", Rc::clone(self).erase(caused.get())));
        }
        caused.get()
    }

    /// Runs erasures until all causes are covered. The first has begun, and `covers` the causes up to that one.
    async fn erase(self: Rc<Self>, mut covers: u64) {
        let Erasures { caused, done, requested, on_request, .. } = &self.erasures;
        loop {
            if !self.erasures.is_requested() && self.storage.journal.erasure_step().is_some() {
                let delay = DELAY + STAGGER * u32::from(self.common.options.shard % STAGGERED_SHARDS);
                select(pin!(on_request.notified()), pin!(self.common.rt.sleep(delay))).await;
            }
            if requested.get() <= covers {
                if !self.overwrite_old_bytes().await {
                    return;
                }
                done.set(covers);
            }
            self.erasures.assert_invariants();
            if caused.get() == done.get() {
                return;
            }
            covers = caused.get();
            self.storage.journal.begin_erasure();
        }
    }

    /// Completes the erasure that has begun. Returns false if the store closes first.
    async fn overwrite_old_bytes(&self) -> bool {
        let job = self
            .common
            .options
            .jobs
            .track(Kind::Compaction, format!("the journal of core {}", self.common.options.shard));
        while self.common.lifecycle.is_open() {
            let Some(step) = self.storage.journal.erasure_step() else { return true };
            job.working();
            let taken = self.take_erasure_step(step).await;
            self.erasures.is_failing.set(taken.is_err());
            match taken {
                Ok(()) if matches!(step, ErasureStep::Overwrite(_)) => job.advanced(),
                Ok(()) => self.common.rt.sleep(POLL_INTERVAL).await,
                Err(error) => {
                    let cause = format!("erased records cannot be overwritten: {error}");
                    job.waits_for(cause, "check the disk and its free space");
                    self.common.rt.sleep(RETRY_AFTER).await;
                }
            }
        }
        false
    }

    async fn take_erasure_step(&self, step: ErasureStep) -> Result<(), IoError> {
        match step {
            ErasureStep::Overwrite(file) => {
                let began = self.common.rt.now();
                match self.storage.journal.overwrite_next(file).await {
                    Ok(()) => {}
                    Err(WriteSyncError::Write(error)) => return Err(error),
                    Err(WriteSyncError::Sync(error)) => {
                        self.common.lifecycle.die(FatalReason::JournalSync, &error);
                        return Err(error);
                    }
                }
                self.common.rt.sleep(self.common.rt.now().since(began) * PAUSE_FACTOR).await;
            }
            // The current file may have the last blocks for the entries that free space, so its lap must not end.
            _ if self.common.lifecycle.disk_is_full() => return Err(storage_full()),
            ErasureStep::Flush => {
                self.storage.flush_queue.start_pass(|last| self.storage.journal.oldest_live_after(last))
            }
            ErasureStep::NewLap => {
                self.queue.wants_new_lap.set(true);
                self.queue.wake.notify_all();
            }
        }
        Ok(())
    }
}
