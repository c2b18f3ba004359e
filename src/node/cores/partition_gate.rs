//! Holds back requests for a partition that moves to another shard, and tells when earlier requests are finished.
//!
//! ```text
//! request                                    a move, on every shard
//! finds the partitions' shards in the image  close(p): new requests for p wait from now on
//! enter(): without awaiting in between       requests_finished(): all earlier permits are returned
//! sends requests to these shards             …p moves, every shard has the new image…
//! drops its permit                           open(): the waiting requests look up p's shard again
//! ```
//!
//! A request must not await anything between the lookup and `enter`: the permit guarantees that what it has found stays
//! true until the permit is dropped.

use coreline_formats::ids::PartitionId;
use coreline_io::sync::Notify;
use std::cell::{Cell, RefCell};
use std::rc::{Rc, Weak};

/// While a request holds a permit, no partition that the request has found moves to another shard.
#[derive(Clone, Debug)]
pub struct GatePermit(#[expect(dead_code, reason = "the reference is counted")] Rc<Generation>);

/// The permits given between two calls of [`Permits::returned`].
#[derive(Debug)]
struct Generation(Rc<Notify>);

impl Drop for Generation {
    fn drop(&mut self) {
        self.0.notify_all();
    }
}

/// Counts permits by generation.
#[derive(Debug)]
struct Permits {
    current: RefCell<Rc<Generation>>,
    earlier: RefCell<Vec<Weak<Generation>>>,
    generation_ended: Rc<Notify>,
}

impl Default for Permits {
    fn default() -> Self {
        let generation_ended = Rc::<Notify>::default();
        let current = RefCell::new(Rc::new(Generation(Rc::clone(&generation_ended))));
        Self { current, earlier: RefCell::default(), generation_ended }
    }
}

impl Permits {
    fn give(&self) -> GatePermit {
        GatePermit(Rc::clone(&self.current.borrow()))
    }

    /// Waits until every permit given so far is returned, including those that an earlier, cancelled call waited for.
    async fn returned(&self) {
        let old = self.current.replace(Rc::new(Generation(Rc::clone(&self.generation_ended))));
        self.earlier.borrow_mut().push(Rc::downgrade(&old));
        drop(old);
        loop {
            let ended = self.generation_ended.notified();
            self.earlier.borrow_mut().retain(|generation| generation.strong_count() > 0);
            if self.earlier.borrow().is_empty() {
                return;
            }
            ended.await;
        }
    }
}

/// The gate of one shard. A node moves one partition at a time.
#[derive(Debug, Default)]
pub struct PartitionGate {
    closed: Cell<Option<PartitionId>>,
    opened: Notify,
    /// For requests of this shard's connections.
    requests: Permits,
    /// For requests of other shards. They are counted apart, because a client's request may wait for a coordinator, and the
    /// coordinator for the end of the move.
    remote_requests: Permits,
}

impl PartitionGate {
    /// Gives a permit to a request that does not need the [closed](Self::is_closed) partition.
    #[must_use]
    pub fn enter(&self) -> GatePermit {
        self.requests.give()
    }

    /// Gives a permit to a request that has not looked up its partitions yet. Waits while a partition moves that the
    /// request `needs`. `needs` is called again after each move, because topic names may have changed.
    pub async fn enter_unless_closed(&self, needs: impl Fn(PartitionId) -> bool) -> GatePermit {
        while let Some(moving) = self.closed.get().filter(|id| needs(*id)) {
            self.wait_until_open(moving).await;
        }
        self.enter()
    }

    /// Gives a permit to a request of another shard. Such a request never waits: if the partition has moved, the
    /// request fails.
    #[must_use]
    pub(crate) fn enter_remote(&self) -> GatePermit {
        self.remote_requests.give()
    }

    /// Returns true while the partition moves.
    pub fn is_closed(&self, id: PartitionId) -> bool {
        self.closed.get() == Some(id)
    }

    /// Waits until the partition does not move.
    pub(crate) async fn wait_until_open(&self, id: PartitionId) {
        while self.is_closed(id) {
            self.opened.notified().await;
        }
    }

    /// Holds back new requests for the partition from now on.
    pub fn close(&self, id: PartitionId) {
        self.closed.set(Some(id));
    }

    /// Lets requests for the partition pass again. Returns false if the gate was not closed for this partition.
    pub fn open(&self, id: PartitionId) -> bool {
        let was_closed = self.is_closed(id);
        if was_closed {
            self.closed.set(None);
            self.opened.notify_all();
        }
        was_closed
    }

    /// Waits until all permits are dropped that requests of this shard's connections hold when this is called.
    pub async fn requests_finished(&self) {
        self.requests.returned().await;
    }

    /// Waits until every request that other shards have sent so far is answered.
    pub async fn remote_requests_finished(&self) {
        self.remote_requests.returned().await;
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use coreline_formats::ids::{PartitionIndex, TopicId};
    use futures_util::FutureExt;
    use std::pin::pin;

    fn partition(index: i32) -> PartitionId {
        PartitionId { topic: TopicId::default(), index: PartitionIndex(index) }
    }

    #[test]
    fn earlier_permits_are_waited_for_and_later_ones_are_not() {
        let gate = PartitionGate::default();
        let first = gate.enter();
        let mut cancelled = pin!(gate.requests_finished());
        assert!(cancelled.as_mut().now_or_never().is_none());
        let second = gate.enter();
        let mut finished = pin!(gate.requests_finished());
        assert!(finished.as_mut().now_or_never().is_none());
        let _third = gate.enter();
        drop(second);
        assert!(finished.as_mut().now_or_never().is_none(), "the first permit is of an earlier generation");
        drop(first);
        assert!(finished.as_mut().now_or_never().is_some());
    }

    #[test]
    fn requests_wait_until_their_partition_is_open() {
        let gate = PartitionGate::default();
        gate.close(partition(1));
        assert!(gate.is_closed(partition(1)) && !gate.is_closed(partition(2)));
        let (mut one, mut all) = (pin!(gate.wait_until_open(partition(1))), pin!(gate.enter_unless_closed(|_| true)));
        assert!(one.as_mut().now_or_never().is_none() && all.as_mut().now_or_never().is_none());
        assert!(
            gate.enter_unless_closed(|id| id == partition(2)).now_or_never().is_some(),
            "its partition does not move"
        );
        assert!(!gate.open(partition(2)));
        assert!(one.as_mut().now_or_never().is_none());
        assert!(gate.open(partition(1)));
        // The next move begins before the waiting requests run.
        gate.close(partition(2));
        assert!(one.as_mut().now_or_never().is_some());
        assert!(all.as_mut().now_or_never().is_none(), "it needs the second partition, too");
        assert!(gate.open(partition(2)));
        assert!(all.as_mut().now_or_never().is_some());
    }
}
