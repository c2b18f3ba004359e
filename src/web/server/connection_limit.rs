//! Limits the number of open connections without letting idle ones keep out new clients, such as health checks.
//!
//! Each connection holds a [`Slot`]. When all are taken and another client connects, the server closes a connection on
//! which it waits for the client, once the grace period of that wait is over. A connection whose request is being
//! processed is never closed. With 3 slots:
//!
//! ```text
//! a: idle for 20 s   b: request in progress   c: idle for 1 s     d connects: a is closed
//! b, c and d: requests in progress                                e connects: it waits until one of them is idle
//! ```

use std::cell::{Cell, RefCell};
use std::rc::Rc;
use std::time::Duration;
use tokio::sync::Notify;
use tokio::time::{Instant, timeout_at};

/// What the server knows of one connection.
#[derive(Debug, Default)]
struct Occupant {
    /// From when the connection may be closed for another one; `None` while its request is being processed.
    evictable_from: Cell<Option<Instant>>,
    evicted: Notify,
}

/// The slots of one listener. Only its accept loop calls [`Slots::acquire`].
#[derive(Debug)]
pub(super) struct Slots {
    capacity: usize,
    /// At most `capacity`, in the order of their arrival.
    occupants: RefCell<Vec<Rc<Occupant>>>,
    /// Notified when a slot is released, or its connection becomes idle.
    changed: Notify,
}

/// The right to keep one connection open. Dropping it releases the slot.
#[derive(Debug)]
pub(crate) struct Slot {
    slots: Rc<Slots>,
    occupant: Rc<Occupant>,
}

impl Slots {
    pub(super) fn new(capacity: usize) -> Rc<Self> {
        Rc::new(Self { capacity, occupants: RefCell::default(), changed: Notify::new() })
    }

    /// Returns the number of free slots.
    pub(super) fn free(&self) -> usize {
        self.capacity - self.taken()
    }

    pub(super) fn taken(&self) -> usize {
        self.occupants.borrow().len()
    }

    /// Takes a slot for a client that has connected. Evicts an idle connection if none is free.
    pub(super) async fn acquire(self: &Rc<Self>) -> Slot {
        while self.free() == 0 {
            match self.first_evictable() {
                Some((from, _)) if from > Instant::now() => drop(timeout_at(from, self.changed.notified()).await),
                Some((_, occupant)) => {
                    occupant.evicted.notify_one();
                    self.changed.notified().await;
                }
                None => self.changed.notified().await,
            }
        }
        let occupant = Rc::new(Occupant::default());
        self.occupants.borrow_mut().push(Rc::clone(&occupant));
        Slot { slots: Rc::clone(self), occupant }
    }

    /// Returns the connection whose grace period ends first, and when.
    fn first_evictable(&self) -> Option<(Instant, Rc<Occupant>)> {
        let occupants = self.occupants.borrow();
        let waiting = occupants.iter().filter_map(|occupant| Some((occupant.evictable_from.get()?, occupant)));
        waiting.min_by_key(|(from, _)| *from).map(|(from, occupant)| (from, Rc::clone(occupant)))
    }
}

impl Slot {
    /// Notes that the server waits for the client. After `grace`, a new connection may take the slot.
    pub(super) fn wait_for_client(&self, grace: Duration) {
        self.occupant.evictable_from.set(Some(Instant::now() + grace));
        self.slots.changed.notify_one();
    }

    /// Notes that the server works for the client, which keeps the slot meanwhile.
    pub(crate) fn work(&self) {
        self.occupant.evictable_from.set(None);
    }

    /// Completes when the connection must be closed. Poll this before the connection, so that no request begins after the
    /// decision.
    pub(super) async fn evicted(&self) {
        self.occupant.evicted.notified().await;
    }
}

impl Drop for Slot {
    fn drop(&mut self) {
        self.slots.occupants.borrow_mut().retain(|other| !Rc::ptr_eq(other, &self.occupant));
        self.slots.changed.notify_one();
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use futures_util::FutureExt;
    use std::pin::pin;
    use tokio::runtime::Builder;

    #[test]
    fn only_the_connection_that_is_idle_longest_is_evicted() {
        let runtime = Builder::new_current_thread().enable_time().build().expect("a runtime");
        let _entered = runtime.enter();
        let slots = Slots::new(4);
        let [busy, in_grace, oldest, newer] = [(); 4].map(|()| slots.acquire().now_or_never().expect("a free slot"));
        let evicted = |all: [&Slot; 4]| all.map(|slot| slot.evicted().now_or_never().is_some());
        busy.wait_for_client(Duration::ZERO);
        busy.work();
        in_grace.wait_for_client(Duration::from_secs(3600));
        let mut next = pin!(slots.acquire());
        assert!(next.as_mut().now_or_never().is_none());
        assert_eq!(evicted([&busy, &in_grace, &oldest, &newer]), [false; 4]);

        oldest.wait_for_client(Duration::ZERO);
        newer.wait_for_client(Duration::ZERO);
        assert!(next.as_mut().now_or_never().is_none(), "the limit holds until the connection is closed");
        assert_eq!(evicted([&busy, &in_grace, &oldest, &newer]), [false, false, true, false]);
        drop(oldest);
        let slot = next.now_or_never();
        assert_eq!((slot.is_some(), slots.free()), (true, 0));
    }
}
