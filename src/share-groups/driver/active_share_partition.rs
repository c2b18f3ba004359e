//! A share-partition in use: its state machine, how much of that is durable, and the fetches that wait for its records.
//!
//! Fetches wait in line, and only the first is woken when there are records. Once it has taken its part, or has ended for
//! another reason, the next one is woken if records are left. So 200 idle consumers cost one wake-up for each commit.

use super::Shares;
use super::memory_limit::Account;
use super::messages::ShareMessage;
use crate::record_delivery_state::SharePartition;
use coreline_formats::error_code::CommandError;
use coreline_formats::ids::PartitionId;
use coreline_io::sync::{Notify, Semaphore};
use coreline_node::net::share_session::SessionKey;
use coreline_shards::ShardId;
use coreline_store::EndOffsets;
use std::cell::{Cell, RefCell};
use std::collections::{BTreeMap, VecDeque};
use std::rc::Rc;
use std::sync::Arc;

/// A waiting fetch: the shard of its connection, and its id there.
pub(super) type WaiterId = (ShardId, u64);

/// One share-partition on the core that leads its partition.
#[derive(Debug)]
pub(super) struct Queue {
    pub(super) group: Arc<str>,
    pub(super) id: PartitionId,
    /// This broker has led the partition in all epochs from that of the claim to this one.
    pub(super) leader_epoch: Cell<i32>,
    /// `None` until it is loaded, and after the queue has ended.
    pub(super) state: RefCell<Option<SharePartition>>,
    /// Why the queue serves no more requests.
    pub(super) error: RefCell<Option<CommandError>>,
    /// The end offsets of the log, as last seen.
    pub(super) ends: Cell<EndOffsets>,
    /// Counts the requests for a write. `durable ≤ version` is the last one that a committed write has covered.
    pub(super) version: Cell<i64>,
    pub(super) durable: Cell<i64>,
    /// Notified when `version` grows.
    pub(super) changed: Notify,
    /// Notified when `durable` grows or the queue ends.
    pub(super) written: Notify,
    /// Notified when there are dead records.
    pub(super) died: Notify,
    /// When the timer fires next, in monotonic milliseconds. `rearmed` is notified when that becomes earlier.
    pub(super) armed_ms: Cell<i64>,
    pub(super) rearmed: Notify,
    /// When a consumer last fetched, and when the coordinator was last asked whether this is still the owner.
    pub(super) used_ms: Cell<i64>,
    pub(super) verified_ms: Cell<i64>,
    pub(super) created_ms: i64,
    /// When a fetch could first take its records. Its turn begins then, so that it does not end before a slow consumer is back.
    pub(super) offered_ms: Cell<Option<i64>>,
    /// Until when it delivers nothing, because another partition [waits for its memory](super::turns).
    pub(super) paused_until_ms: Cell<Option<i64>>,
    /// Held from a read until its records are acquired: otherwise all fetches would read the same ones.
    pub(super) turn: Rc<Semaphore>,
    /// The size of the records that were last read, to choose the size of the next read.
    pub(super) record_bytes: Cell<usize>,
    /// For each member, the id of its session, and the version that must be durable before it gets records.
    sessions: RefCell<BTreeMap<Arc<str>, (u64, i64)>>,
    /// The waiting fetches, each with the version of its session.
    waiters: RefCell<VecDeque<(WaiterId, i64)>>,
    pub(super) account: Account,
}

impl Queue {
    pub(super) fn new(group: Arc<str>, id: PartitionId, leader_epoch: i32, account: Account, now_ms: i64) -> Self {
        let none = Default::default();
        let ends =
            EndOffsets { log_start: none, last_stable: none, high_watermark: none, committed: none, log_end: none };
        Self {
            group,
            id,
            leader_epoch: Cell::new(leader_epoch),
            state: RefCell::default(),
            error: RefCell::default(),
            ends: Cell::new(ends),
            version: Cell::new(0),
            durable: Cell::new(0),
            changed: Notify::default(),
            written: Notify::default(),
            died: Notify::default(),
            armed_ms: Cell::new(now_ms),
            rearmed: Notify::default(),
            used_ms: Cell::new(now_ms),
            verified_ms: Cell::new(now_ms),
            created_ms: now_ms,
            offered_ms: Cell::new(None),
            paused_until_ms: Cell::new(None),
            turn: Semaphore::new(1),
            record_bytes: Cell::new(256),
            sessions: RefCell::default(),
            waiters: RefCell::default(),
            account,
        }
    }

    /// Has the current state written. Returns the version that is durable afterwards.
    pub(super) fn request_write(&self) -> i64 {
        self.version.set(self.version.get() + 1);
        self.changed.notify_all();
        self.version.get()
    }

    /// Waits until a version is durable.
    pub(super) async fn is_durable(&self, version: i64) -> Result<(), CommandError> {
        while self.durable.get() < version {
            self.check()?;
            self.written.notified().await;
        }
        Ok(())
    }

    /// Returns true if a new queue would load the same state: there is no lock, backoff, dead letter or pending write.
    pub(super) fn is_all_stored(&self) -> bool {
        let is_at_rest = |state: &SharePartition| state.dead() == 0 && state.next_deadline().is_none();
        self.durable.get() == self.version.get() && self.state.borrow().as_ref().is_some_and(is_at_rest)
    }

    pub(super) fn check(&self) -> Result<(), CommandError> {
        self.error.borrow().clone().map_or(Ok(()), Err)
    }

    /// Notes that a session uses the queue. Returns the version that must be durable before it gets records.
    ///
    /// Offsets can be reset or deleted while the group is empty, which a queue only learns from its next write. So a new
    /// session waits for one. That also makes the start offset durable before the first record is delivered.
    pub(super) fn add_session(&self, key: &SessionKey) -> i64 {
        let mut sessions = self.sessions.borrow_mut();
        if let Some((_, version)) = sessions.get(&key.member).filter(|(id, _)| *id == key.id) {
            return *version;
        }
        let version = self.request_write();
        sessions.insert(Arc::clone(&key.member), (key.id, version));
        version
    }

    /// Returns true if this is the member's newest session here.
    pub(super) fn has_session(&self, key: &SessionKey) -> bool {
        self.sessions.borrow().get(&key.member).is_some_and(|(id, _)| *id == key.id)
    }

    /// Removes a session. Returns false if it is not the member's newest one here.
    pub(super) fn remove_session(&self, key: &SessionKey) -> bool {
        self.has_session(key) && self.sessions.borrow_mut().remove(&key.member).is_some()
    }

    /// Returns the offset up to which the group may read.
    pub(super) fn readable_end(&self, state: &SharePartition) -> i64 {
        let ends = self.ends.get();
        if state.settings.reads_committed { ends.last_stable.0 } else { ends.high_watermark.0 }
    }

    /// Returns the number of fetches that want records, too.
    pub(super) fn rivals(&self) -> usize {
        self.waiters.borrow().len() + self.turn.waiting()
    }

    pub(super) fn add_waiter(&self, waiter: WaiterId, version: i64) {
        let mut waiters = self.waiters.borrow_mut();
        if !waiters.iter().any(|(other, _)| *other == waiter) {
            waiters.push_back((waiter, version));
        }
    }

    pub(super) fn remove_waiter(&self, waiter: WaiterId) {
        self.waiters.borrow_mut().retain(|(other, _)| *other != waiter);
    }
}

impl Shares {
    pub(super) fn find(&self, group: &str, id: PartitionId) -> Option<Rc<Queue>> {
        self.queues.borrow().get(&id)?.get(group).cloned()
    }

    /// Changes the state of a queue, if it is loaded, and keeps the counts and the dead letters up to date.
    pub(super) fn update<T>(&self, queue: &Queue, change: impl FnOnce(&mut SharePartition) -> T) -> Option<T> {
        let mut state = queue.state.borrow_mut();
        let state = state.as_mut()?;
        state.may_be_outdated = state.settings.dead_letter_topic.is_none() && !self.hears_controllers();
        let result = change(state);
        let mut outcomes = self.outcomes.get();
        outcomes += std::mem::take(&mut state.outcomes);
        self.outcomes.set(outcomes);
        self.memory.update(&queue.account, state.unfinished(), state.redriven.spans(), queue.sessions.borrow().len());
        if state.dead() > 0 {
            queue.died.notify_all();
        }
        Some(result)
    }

    /// Wakes the first fetch in line, if there are records for it.
    pub(super) fn wake_next(&self, queue: &Queue) {
        let mut waiters = queue.waiters.borrow_mut();
        let Some(place) = waiters.iter().position(|(_, version)| *version <= queue.durable.get()) else { return };
        if queue.state.borrow().as_ref().is_some_and(|state| self.next_offset(queue, state, 0).is_some())
            && let Some(((shard, id), _)) = waiters.remove(place)
        {
            self.post(shard, ShareMessage::Wake(id));
        }
    }

    /// Removes a fetch from the lines. It may have been woken without taking the records, so the next one is woken.
    pub(super) fn end_wait(&self, waiter: WaiterId, group: &str, partitions: &[PartitionId]) {
        for queue in partitions.iter().filter_map(|id| self.find(group, *id)) {
            queue.remove_waiter(waiter);
            self.wake_next(&queue);
        }
    }

    /// Makes a queue answer all requests with an error, including those that wait.
    pub(super) fn fail(&self, queue: &Queue, error: CommandError) {
        queue.error.borrow_mut().get_or_insert(error);
        queue.state.take();
        queue.written.notify_all();
        for ((shard, id), _) in queue.waiters.take() {
            self.post(shard, ShareMessage::Wake(id));
        }
    }

    /// Ends a queue. The next fetch creates another one, if the partition is still here.
    pub(super) fn end(&self, queue: &Rc<Queue>, error: CommandError) {
        self.fail(queue, error);
        self.memory.close(&queue.group, &queue.account);
        let mut queues = self.queues.borrow_mut();
        if let Some(groups) = queues.get_mut(&queue.id) {
            groups.retain(|_, other| !Rc::ptr_eq(other, queue));
            if groups.is_empty() {
                queues.remove(&queue.id);
            }
        }
    }
}
