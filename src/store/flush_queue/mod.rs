//! Decides which partitions are flushed when, and how fast. Commits and loads add partitions; [`crate::flusher`] serves
//! the queue.
//!
//! To free space in the journal, a pass flushes the partitions that still need their batches there. A pass begins only
//! when the previous one is done.
//!
//! The size at which a flush is due differs between partitions, so that those that grow at the same rate are not all
//! due at once.

mod pace;
pub(crate) mod queue;

use crate::common::Common;
use crate::flush_queue::queue::{FlushQueue, Limit};
use crate::journal::Journal;
use crate::partition::Partition;
use coreline_formats::ids::PartitionId;
use coreline_io::sync::Notify;
use futures_util::future::select;
use std::pin::pin;
use std::rc::Rc;
use std::time::Duration;

/// After a round that nobody waited for, the flushers pause for this many times its duration, at most [`PAUSE_MAX`].
const PAUSE_FACTOR: u32 = 3;
const PAUSE_MAX: Duration = Duration::from_millis(100);

/// The partitions of a shard that wait for a flush, and the pace of flushes.
pub(crate) struct FlushScheduler {
    common: Rc<Common>,
    journal: Rc<Journal>,
    queue: FlushQueue,
}

impl FlushScheduler {
    pub(crate) fn new(common: &Rc<Common>, journal: &Rc<Journal>) -> Rc<Self> {
        Rc::new(Self { common: Rc::clone(common), journal: Rc::clone(journal), queue: FlushQueue::default() })
    }

    /// Queues a partition for a flush, unless it is queued already.
    pub(crate) fn push(&self, partition: &Rc<Partition>) {
        if !partition.flush_queued.replace(true) {
            self.queue.due.borrow_mut().push_back(partition.clone());
            self.queue.wake.notify_all();
        }
    }

    /// Queues partitions that `live_after` leads to, unless a flush is still queued or under way. Tasks that wait until
    /// flushes free space call this repeatedly. Without the check, a partition that is being flushed would be queued
    /// again for the few batches that arrived meanwhile.
    pub(crate) fn start_pass(&self, live_after: impl Fn(Option<PartitionId>) -> Option<PartitionId>) {
        if self.queue.is_idle() {
            self.push_all(self.queue.next_pass(live_after));
        } else if self.is_urgent() {
            self.queue.wake.notify_all();
        }
    }

    /// Returns true if flushes must go as fast as they can: appends wait for space or soon will, the journal is too
    /// long for a fast recovery, or the store is closing. Otherwise the flushers run one round at a time, with pauses,
    /// because clients wait for the group commits that share the device.
    pub(crate) fn is_urgent(&self) -> bool {
        !self.common.lifecycle.is_open() || self.is_short_of_space() || self.journal.is_too_long()
    }

    /// Returns true if appends wait for memory or for space in the journal, or soon will.
    pub(crate) fn is_short_of_space(&self) -> bool {
        self.journal.pending().unflushed() > self.common.options.unflushed_bytes_max / 4 * 3
            || self.journal.is_pressed()
    }

    /// Pauses the flushers to leave the device to other I/O. The pause ends early when flushes must hurry.
    pub(crate) async fn pause(&self, after: Duration) {
        self.queue.is_paused.set(true);
        let pause = self.common.rt.sleep((after * PAUSE_FACTOR).min(PAUSE_MAX));
        let hurry = async {
            loop {
                let woken = self.queue.wake.notified();
                if self.is_urgent() {
                    return;
                }
                woken.await;
            }
        };
        select(pin!(pause), pin!(hurry)).await;
        self.queue.is_paused.set(false);
        self.queue.wake.notify_all();
    }

    pub(crate) fn push_all(&self, ids: impl IntoIterator<Item = PartitionId>) {
        for id in ids {
            if let Some(partition) = self.common.partitions.get(id) {
                self.push(&partition);
            }
        }
    }

    /// Returns the notification that idle flushers wait for.
    pub(crate) fn wakeup(&self) -> &Rc<Notify> {
        &self.queue.wake
    }

    /// Takes the partitions of the next round. Unless there are none, the caller must call [`Self::end_round`].
    pub(crate) fn begin_round(&self, hurry: bool) -> Vec<Rc<Partition>> {
        let round = self.queue.next_round(hurry);
        round.iter().for_each(|partition| partition.flush_queued.set(false));
        self.queue.rounds.set(self.queue.rounds.get() + usize::from(!round.is_empty()));
        round
    }

    pub(crate) fn end_round(&self) {
        self.queue.rounds.set(self.queue.rounds.get() - 1);
    }

    /// See [`FlushQueue::take_thread`].
    pub(crate) fn take_thread(&self, limit: Limit, bytes: usize) -> Option<Rc<()>> {
        self.queue.take_thread(limit, bytes)
    }

    /// See [`FlushQueue::has_direct_write`].
    pub(crate) fn has_direct_write(&self) -> bool {
        self.queue.has_direct_write()
    }

    #[cfg(test)]
    pub(crate) fn is_idle(&self) -> bool {
        self.queue.is_idle()
    }
}
