//! Limits the memory that all requests of one shard use together. Memory is counted when bytes arrive, not when a size is
//! announced.
//!
//! | request | when it is counted | when there is no room |
//! | --- | --- | --- |
//! | up to 16 KiB | once it is complete | it is served all the same, but its connection handles one request at a time |
//! | up to 2 MiB | whole, at its first bytes | it stays in the kernel until it is complete, then waits in a queue |
//! | larger | in pieces, as bytes arrive | it stays half-read until there is room; one request per process may exceed the limit |
//!
//! Half-read requests never use the last quarter of the memory (at least 2 MiB). So a client that has sent a whole request
//! of up to 2 MiB waits only for this process, never for another client. Several larger requests may together use up
//! their part of the memory while all of them are half-read. One of them may exceed the limit, so it can always
//! complete. `frames` limits how long a client that stops sending may keep others waiting.
//!
//! Records that have to reach other replicas count until they are committed on this broker. The log limits the memory
//! that they take from there on, and a replica may not answer for long.
//!
//! Requests of followers count as small up to 256 KiB: those that hold the memory may wait for them.

use coreline_io::Runtime;
use coreline_io::sync::{Notify, Semaphore};
use futures_util::future::select;
use std::cell::Cell;
use std::pin::pin;
use std::rc::Rc;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

/// Requests up to this size are counted whole, because the allocator may give them memory that was in use before. A
/// larger request gets fresh address space, which takes no memory until bytes arrive.
pub(crate) const COUNTED_WHOLE: usize = 2 << 20;

/// How long to wait at most between two attempts to take the [`OverLimit`] permit: a shard that returns it does not
/// notify the others.
const PERMIT_POLL: Duration = Duration::from_millis(10);

/// Lets one request of the process grow beyond the limit, up to `socket.request.max.bytes`. All shards share the permit;
/// only requests that find no room touch it.
#[derive(Clone, Debug, Default)]
pub struct OverLimit(Arc<AtomicBool>);

impl OverLimit {
    fn try_take(&self) -> Option<OverLimitPermit> {
        let taken = self.0.swap(true, Ordering::Relaxed);
        (!taken).then(|| OverLimitPermit(Arc::clone(&self.0)))
    }
}

/// Dropping the permit returns it.
#[derive(Debug)]
struct OverLimitPermit(Arc<AtomicBool>);

impl Drop for OverLimitPermit {
    fn drop(&mut self) {
        self.0.store(false, Ordering::Relaxed);
    }
}

/// The memory for the requests of one shard.
#[derive(Clone, Debug)]
pub struct RequestMemory(Rc<Counts>);

#[derive(Debug)]
struct Counts {
    total: usize,
    /// Half-read requests may grow only up to this total.
    half_read_max: usize,
    /// Bytes of requests that share their connection's buffer. They are never refused, so the sum may exceed the total.
    small: Cell<usize>,
    /// Bytes of requests with a buffer of their own.
    large: Cell<usize>,
    /// Bytes of responses with records, and of other large ones, that are being sent.
    responses: Rc<Cell<usize>>,
    /// Large requests that wait for memory.
    waiting: Cell<usize>,
    /// Notified when `waiting` becomes more than 0.
    wanted: Notify,
    /// Notified when memory is returned while requests wait.
    freed: Notify,
    /// The queue of requests that are complete in the kernel.
    complete_queue: Rc<Semaphore>,
    /// The queue of half-read requests.
    half_read_queue: Rc<Semaphore>,
    over_limit: OverLimit,
}

impl RequestMemory {
    /// Creates a limit of `total` bytes.
    pub fn new(total: usize) -> Self {
        Self::sharing(total, OverLimit::default())
    }

    /// Creates a limit of `total` bytes, with a permit that the shards of a process share.
    pub fn sharing(total: usize, over_limit: OverLimit) -> Self {
        let reserve = (total / 4).max(COUNTED_WHOLE).min(total);
        Self(Rc::new(Counts {
            total,
            half_read_max: total - reserve,
            small: Cell::default(),
            large: Cell::default(),
            responses: Rc::default(),
            waiting: Cell::default(),
            wanted: Notify::default(),
            freed: Notify::default(),
            complete_queue: Semaphore::new(1),
            half_read_queue: Semaphore::new(1),
            over_limit,
        }))
    }

    /// Returns the number of free bytes.
    pub fn available(&self) -> usize {
        self.0.total.saturating_sub(self.0.used())
    }

    /// Returns true if each connection should handle only one request at a time.
    pub fn is_full(&self) -> bool {
        self.0.used() >= self.0.total
    }

    /// Counts a request of `bytes` that is in its connection's buffer.
    #[must_use]
    pub fn reserve_small(&self, bytes: usize) -> Reservation {
        self.0.small.set(self.0.small.get() + bytes);
        Reservation { memory: Rc::clone(&self.0), bytes, kind: Kind::Small }
    }

    /// Creates a reservation of 0 bytes for a request that gets a buffer of its own.
    #[must_use]
    pub(crate) fn begin_large(&self) -> Reservation {
        Reservation { memory: Rc::clone(&self.0), bytes: 0, kind: Kind::Large }
    }

    /// Counts a response with records until it is sent. Responses use none of the requests' memory: a client that reads
    /// slowly must not keep others from writing.
    pub(crate) fn count_response(&self, bytes: usize) -> CountedResponse {
        self.0.responses.set(self.0.responses.get() + bytes);
        CountedResponse { memory: Rc::clone(&self.0), bytes }
    }

    /// Returns the count of the bytes in responses that are being sent.
    pub fn response_bytes(&self) -> Rc<Cell<usize>> {
        Rc::clone(&self.0.responses)
    }

    /// Returns true if a request waits for memory that another request may hold.
    pub(crate) fn is_wanted(&self) -> bool {
        self.0.waiting.get() > 0
    }

    /// Waits until [`RequestMemory::is_wanted`] becomes true.
    pub(crate) async fn wanted(&self) {
        self.0.wanted.notified().await;
    }
}

impl Counts {
    fn used(&self) -> usize {
        self.small.get() + self.large.get()
    }

    fn wait(&self) -> Waiting<'_> {
        self.waiting.set(self.waiting.get() + 1);
        self.wanted.notify_all();
        Waiting(self)
    }
}

/// Counts a waiting request until this value is dropped.
struct Waiting<'a>(&'a Counts);

impl Drop for Waiting<'_> {
    fn drop(&mut self) {
        self.0.waiting.set(self.0.waiting.get() - 1);
    }
}

/// Counts a response until this value is dropped.
#[derive(Debug)]
pub(crate) struct CountedResponse {
    memory: Rc<Counts>,
    bytes: usize,
}

impl Drop for CountedResponse {
    fn drop(&mut self) {
        self.memory.responses.set(self.memory.responses.get() - self.bytes);
    }
}

/// The memory that one request has reserved; dropping the reservation returns it.
#[derive(Debug)]
pub struct Reservation {
    memory: Rc<Counts>,
    bytes: usize,
    kind: Kind,
}

#[derive(Debug)]
enum Kind {
    Small,
    Large,
    /// Bytes beyond those reserved so far are not counted.
    OverLimit(#[expect(dead_code, reason = "dropping it returns the permit")] OverLimitPermit),
}

impl Reservation {
    /// Returns the number of reserved bytes.
    pub fn bytes(&self) -> usize {
        self.bytes
    }

    /// Returns true while the records that are being sent to clients take as much memory as requests may use. Further
    /// responses must then be small.
    pub fn must_respond_small(&self) -> bool {
        self.memory.responses.get() >= self.memory.total
    }

    /// Returns true if the request exceeds the limit. Such a request must not make others wait for its client.
    pub(crate) fn is_over_limit(&self) -> bool {
        matches!(self.kind, Kind::OverLimit(_))
    }

    /// Returns all reserved bytes.
    pub fn release(&mut self) {
        let count = if matches!(self.kind, Kind::Small) {
            &self.memory.small
        } else {
            self.kind = Kind::Large;
            &self.memory.large
        };
        count.set(count.get() - self.bytes);
        self.bytes = 0;
        if self.memory.waiting.get() > 0 {
            self.memory.freed.notify_all();
        }
    }

    /// Splits off a reservation of `bytes`, or of all if there are fewer. The permit to exceed the limit goes with it.
    pub fn split_off(&mut self, bytes: usize) -> Self {
        let bytes = bytes.min(self.bytes);
        self.bytes -= bytes;
        let left = if matches!(self.kind, Kind::Small) { Kind::Small } else { Kind::Large };
        Self { memory: Rc::clone(&self.memory), bytes, kind: std::mem::replace(&mut self.kind, left) }
    }

    /// Reserves `more` bytes for a half-read request if there is room for half-read requests.
    pub(crate) fn try_grow(&mut self, more: usize) -> bool {
        if more == 0 || self.is_over_limit() {
            return true;
        }
        let fits = self.memory.used() + more <= self.memory.half_read_max;
        if fits {
            self.grow(more);
        }
        fits
    }

    /// Reserves the rest of a request that its client has sent completely, as soon as there is room. If no other large
    /// request has memory, the reservation is made whatever the limit is.
    pub(crate) async fn grow_complete(&mut self, more: usize) {
        let memory = Rc::clone(&self.memory);
        let _waiting = memory.wait();
        let _first = memory.complete_queue.acquire(1).await;
        while memory.used() + more > memory.total && memory.large.get() > 0 {
            memory.freed.notified().await;
        }
        self.grow(more);
    }

    /// Reserves `more` bytes for a half-read request as soon as there is room, or takes the permit to exceed the limit.
    pub(crate) async fn grow_half_read(&mut self, clock: &Runtime, more: usize) {
        let memory = Rc::clone(&self.memory);
        let _waiting = memory.wait();
        let _first = memory.half_read_queue.acquire(1).await;
        while !self.try_grow(more) {
            if let Some(permit) = memory.over_limit.try_take() {
                self.kind = Kind::OverLimit(permit);
                return;
            }
            let freed = pin!(memory.freed.notified());
            let poll = pin!(clock.sleep(PERMIT_POLL));
            select(freed, poll).await;
        }
    }

    fn grow(&mut self, more: usize) {
        assert!(!matches!(self.kind, Kind::Small), "only a request with a buffer of its own grows");
        self.memory.large.set(self.memory.large.get() + more);
        self.bytes += more;
    }
}

impl Drop for Reservation {
    fn drop(&mut self) {
        self.release();
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use coreline_io::sim::{SimOptions, SimWorld};

    #[test]
    fn a_part_of_a_reservation_is_returned_by_itself() {
        let memory = RequestMemory::new(8 << 20);
        let mut small = memory.reserve_small(1000);
        let mut large = memory.begin_large();
        assert!(large.try_grow(1 << 20));
        let held = || (8 << 20) - memory.available();
        let parts = [small.split_off(600), large.split_off(usize::MAX)];
        assert_eq!((small.bytes(), large.bytes(), held()), (400, 0, 1000 + (1 << 20)));
        drop(parts);
        assert_eq!(held(), 400);
        drop((small, large));
        assert_eq!(held(), 0);
    }

    #[test]
    fn the_permit_to_exceed_the_limit_goes_with_the_part() {
        let world = SimWorld::new(1, SimOptions::default());
        let clock = world.node("a").runtime();
        let memory = RequestMemory::new(1000);
        let mut first = memory.begin_large();
        world.block_on(first.grow_half_read(&clock, 5000));
        assert!(first.is_over_limit());
        let records = first.split_off(5000);
        assert!(!first.is_over_limit() && records.is_over_limit());
        drop(first);
        assert!(memory.0.over_limit.try_take().is_none(), "the records still take the memory");
        drop(records);
        assert!(memory.0.over_limit.try_take().is_some());
    }
}
