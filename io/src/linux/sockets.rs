//! Socket readiness: one epoll set per shard with all its sockets.
//!
//! Sockets are read and written by plain non-blocking calls (`streams.rs`), and the set tells when to try again. Each
//! backend awaits the set in its own way, and calls [`Sockets::deliver`] when there are events.
//!
//! The set is edge-triggered: an event reports a change since the last one. A reader tries first. It waits only after
//! `EAGAIN` or a short read, which both mean that no bytes are left. One thread does all of it, so no event can be lost
//! between the attempt and the wait.
//!
//! Large transfers take turns, and the set is checked between them. So a small request waits for 1 or 2 of them, however many
//! connections have megabytes to move.

use super::event::WakeEvent;
use super::splice::Splicer;
use super::turns::{pause_if_due, turn_bytes};
use super::zero_copy::{Loans, ZeroCopy};
use crate::counters::{CounterCells, add};
use crate::error::{IoError, IoResult};
use crate::sync::Semaphore;
use bytes::Bytes;
use futures_util::future::LocalBoxFuture;
use socket2::SockRef;
use std::cell::{Cell, RefCell};
use std::collections::VecDeque;
use std::io;
use std::net::Shutdown;
use std::os::fd::{AsFd, AsRawFd, BorrowedFd, FromRawFd, OwnedFd, RawFd};
use std::rc::Rc;
use std::task::{Context, Poll, Waker};
use std::time::Duration;

/// Events taken from the kernel by one call; the next call takes the rest.
const EVENTS_MAX: usize = 256;
/// A transfer of this size is large.
const LARGE_BYTES: usize = 32 << 10;
/// A closed socket with lent buffers is reset if its peer takes nothing for this long.
const LINGERS_FOR: Duration = Duration::from_secs(10);

/// Returns a buffer for the events of one call.
pub(crate) fn event_buffer() -> Vec<libc::epoll_event> {
    vec![libc::epoll_event { events: 0, u64: 0 }; EVENTS_MAX]
}

/// The turns of tasks on a core: a task whose peer is always ready must not occupy it.
pub(crate) trait Turns {
    /// Returns true if the current turn has used up its time slice.
    fn is_over(&self) -> bool;
    /// Ends the turn: lets other tasks run.
    fn end(&self) -> LocalBoxFuture<'_, ()>;
}

/// The sockets of a shard and their epoll set.
pub(crate) struct Sockets {
    epoll: OwnedFd,
    slots: RefCell<Slots>,
    counters: Rc<CounterCells>,
    turns: Box<dyn Turns>,
    /// The bytes of large transfers since other connections last had a turn.
    turn_bytes: Cell<usize>,
    /// The line of large transfers that wait for a turn. Its first one holds the only permit.
    line: Rc<Semaphore>,
    /// The buffer of [`Self::check`].
    events: RefCell<Vec<libc::epoll_event>>,
    zero_copy: ZeroCopy,
    splicer: Splicer,
}

#[derive(Default)]
struct Slots {
    entries: Vec<Slot>,
    free: Vec<u32>,
}

/// The slot of one socket. `generation` changes with each socket, so that late events of a closed socket wake nothing.
struct Slot {
    generation: u32,
    state: Option<Rc<State>>,
}

/// The readiness of a socket, and the tasks that wait for it.
#[derive(Default)]
struct State {
    readable: Side,
    writable: Side,
    /// The peer ended the stream, or an error is pending: after a short read there may be more to read.
    hung_up: Cell<bool>,
    /// The socket's descriptor, for reading its completions.
    raw_fd: RawFd,
    loans: RefCell<Loans>,
    /// The socket, if its owner has dropped it while buffers were lent. Completions can be read only while it is open.
    lingering: RefCell<Option<OwnedFd>>,
}

/// Something that a task waits for.
#[derive(Default)]
pub(crate) struct Side {
    ready: Cell<bool>,
    waiter: Cell<Option<Waker>>,
}

impl Side {
    pub(crate) fn set_ready(&self) {
        self.ready.set(true);
        if let Some(waiter) = self.waiter.take() {
            waiter.wake();
        }
    }

    pub(crate) fn set_not_ready(&self) {
        self.ready.set(false);
    }

    #[inline]
    pub(crate) fn poll(&self, cx: &mut Context<'_>) -> Poll<()> {
        if self.ready.get() {
            self.waiter.take();
            return Poll::Ready(());
        }
        let waiter = self.waiter.take();
        let same = waiter.filter(|waiter| waiter.will_wake(cx.waker()));
        self.waiter.set(Some(same.unwrap_or_else(|| cx.waker().clone())));
        Poll::Pending
    }
}

/// A socket in the epoll set. Dropping it closes the socket and removes it from the set.
pub(crate) struct Registered {
    /// `None` only after [`Registered::into_parts`].
    fd: Option<OwnedFd>,
    state: Rc<State>,
    slot: u32,
    sockets: Rc<Sockets>,
}

impl std::fmt::Debug for Registered {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Registered").field("fd", &self.fd).finish_non_exhaustive()
    }
}

impl Sockets {
    /// Creates the epoll set of a shard, which reports `event`, too.
    pub(crate) fn new(
        event: &WakeEvent,
        counters: Rc<CounterCells>,
        turns: Box<dyn Turns>,
        zero_copy: ZeroCopy,
    ) -> io::Result<Rc<Self>> {
        // SAFETY: a call without pointers.
        #[allow(unsafe_code)]
        let epoll = check(unsafe { libc::epoll_create1(libc::EPOLL_CLOEXEC) })?;
        // SAFETY: the kernel just created this descriptor, and nothing else owns it.
        #[allow(unsafe_code)]
        let epoll = unsafe { OwnedFd::from_raw_fd(epoll) };
        let (slots, turn_bytes, line, events) =
            (RefCell::default(), Cell::new(0), Semaphore::new(1), event_buffer().into());
        let sockets = Rc::new(Self {
            epoll,
            slots,
            counters,
            turns,
            turn_bytes,
            line,
            events,
            zero_copy,
            splicer: Splicer::default(),
        });
        // The event is not a socket: its token belongs to no slot.
        sockets.add(event.as_raw_fd(), libc::EPOLLIN | libc::EPOLLET, u64::MAX)?;
        Ok(sockets)
    }

    /// Adds a socket to the set. It has `loans` if it comes from another shard.
    pub(super) fn register(self: &Rc<Self>, fd: OwnedFd, loans: Loans) -> IoResult<Registered> {
        add(&self.counters.lent_bytes, loans.bytes());
        let state = Rc::new(State { raw_fd: fd.as_raw_fd(), loans: loans.into(), ..State::default() });
        state.readable.ready.set(true);
        state.writable.ready.set(true);
        let (slot, generation) = self.slots.borrow_mut().take(&state);
        // From here on, dropping `registered` frees the slot.
        let registered = Registered { fd: Some(fd), state, slot, sockets: Rc::clone(self) };
        let interest = libc::EPOLLIN | libc::EPOLLOUT | libc::EPOLLRDHUP | libc::EPOLLET;
        let token = u64::from(generation) << 32 | u64::from(slot);
        self.add(registered.raw_fd(), interest, token).map_err(|cause| IoError::new("epoll", cause))?;
        Ok(registered)
    }

    fn add(&self, fd: RawFd, interest: i32, token: u64) -> io::Result<()> {
        let mut event = libc::epoll_event { events: interest as u32, u64: token };
        // SAFETY: both descriptors are open, and the event is live.
        #[allow(unsafe_code)]
        check(unsafe { libc::epoll_ctl(self.epoll.as_raw_fd(), libc::EPOLL_CTL_ADD, fd, &raw mut event) })?;
        Ok(())
    }

    /// Waits for events for at most `wait`, and wakes the tasks that wait for them. Returns the number of events. A wait of
    /// a millisecond or more is rounded down to whole ones.
    pub(crate) fn deliver(&self, events: &mut [libc::epoll_event], wait: Duration) -> usize {
        let is_brief = !wait.is_zero() && wait < Duration::from_millis(1);
        let count = if is_brief { self.wait_briefly(events, wait) } else { self.wait(events, wait) };
        let count = match count {
            Ok(count) => usize::try_from(count).expect("not negative"),
            Err(error) if error.kind() == io::ErrorKind::Interrupted => 0,
            Err(error) => panic!("epoll_wait on the shard's epoll set: {error}"),
        };
        for event in &events[..count] {
            let (what, token) = (event.events, event.u64);
            let Some(state) = self.slots.borrow().find(token) else { continue };
            state.deliver(what);
            if what & libc::EPOLLERR as u32 != 0 && self.collect_loans(&state) && state.lingering.take().is_some() {
                self.slots.borrow_mut().release(token as u32);
            }
        }
        if !wait.is_zero() {
            self.turn_bytes.set(0);
        }
        count
    }

    /// Wakes the tasks whose sockets have become ready, between two turns.
    pub(crate) fn check(&self) {
        self.deliver(&mut self.events.borrow_mut(), Duration::ZERO);
    }

    /// Releases the buffers that the kernel is done with. Returns true if the socket has lent no others.
    fn collect_loans(&self, state: &State) -> bool {
        let mut loans = state.loans.borrow_mut();
        let returned = loans.collect(state.raw_fd, self.zero_copy);
        self.uncount_lent(returned.bytes);
        add(&self.counters.lent_direct_bytes, returned.bytes - returned.copied_bytes);
        add(&self.counters.lent_copied_bytes, returned.copied_bytes);
        loans.is_empty()
    }

    fn uncount_lent(&self, bytes: usize) {
        self.counters.lent_bytes.set(self.counters.lent_bytes.get() - bytes as u64);
    }

    fn wait(&self, events: &mut [libc::epoll_event], wait: Duration) -> io::Result<i32> {
        let most = i32::try_from(events.len()).expect("the buffer has few events");
        let wait = i32::try_from(wait.as_millis()).expect("a short time");
        // SAFETY: pointer and length describe a live buffer.
        #[allow(unsafe_code)]
        check(unsafe { libc::epoll_wait(self.epoll.as_raw_fd(), events.as_mut_ptr(), most, wait) })
    }

    /// As [`Sockets::wait`], for less than a millisecond. Each request that comes while a group commit pauses ends such a
    /// wait, so it takes one call where the kernel allows that.
    fn wait_briefly(&self, events: &mut [libc::epoll_event], wait: Duration) -> io::Result<i32> {
        let (fd, no_mask) = (self.as_raw_fd(), std::ptr::null::<libc::sigset_t>());
        // The kernel's own `timespec`, which has 64 bits on every processor.
        let limit = [0, i64::from(wait.subsec_nanos())];
        // SAFETY: pointer and length describe a live buffer, `limit` is live, and a null pointer for the mask is allowed.
        #[allow(unsafe_code)]
        let count = unsafe {
            libc::syscall(
                libc::SYS_epoll_pwait2,
                fd,
                events.as_mut_ptr(),
                events.len(),
                &raw const limit,
                no_mask,
                0usize,
            )
        };
        match check(count as i32) {
            // Linux before 5.11, or a sandbox that does not know the call.
            Err(error) if error.kind() != io::ErrorKind::Interrupted => self.poll_briefly(wait),
            waited => return waited,
        }
        self.wait(events, Duration::ZERO)
    }

    /// Waits until there are events, for less than a second, and takes none.
    fn poll_briefly(&self, wait: Duration) {
        debug_assert!(wait < Duration::from_secs(1), "{wait:?}");
        let mut set = libc::pollfd { fd: self.as_raw_fd(), events: libc::POLLIN, revents: 0 };
        let wait = libc::timespec { tv_sec: 0, tv_nsec: wait.subsec_nanos() as _ };
        // SAFETY: both structs are live, and a null pointer for the signal mask is allowed.
        #[allow(unsafe_code)]
        let _interrupted_or_not = unsafe { libc::ppoll(&raw mut set, 1, &raw const wait, std::ptr::null()) };
    }

    /// Waits until a transfer of up to `bytes` has its turn, if it is large. [`Self::transferred`] must follow.
    pub(super) async fn wait_for_turn(&self, bytes: usize) {
        if bytes >= LARGE_BYTES && (self.turn_bytes.get() >= turn_bytes() || self.line.available() == 0) {
            // In a box: most connections never come here.
            Box::pin(self.wait_in_line()).await;
        }
    }

    async fn wait_in_line(&self) {
        let _first = self.line.acquire(1).await;
        if self.turn_bytes.get() >= turn_bytes() {
            pause_if_due();
            self.check();
            self.turns.end().await;
            self.turn_bytes.set(0);
        }
    }

    #[inline]
    pub(super) fn transferred(&self, bytes: usize) {
        if bytes >= LARGE_BYTES {
            self.turn_bytes.set(self.turn_bytes.get() + bytes);
        }
    }

    /// Lets other tasks run if the current one has used up its time slice.
    pub(super) async fn yield_if_slice_is_over(&self) {
        if self.turns.is_over() {
            self.turns.end().await;
        }
    }
}

impl AsRawFd for Sockets {
    fn as_raw_fd(&self) -> RawFd {
        self.epoll.as_raw_fd()
    }
}

impl Slots {
    fn take(&mut self, state: &Rc<State>) -> (u32, u32) {
        let slot = self.free.pop().unwrap_or_else(|| {
            self.entries.push(Slot { generation: 0, state: None });
            u32::try_from(self.entries.len() - 1).expect("fewer sockets than descriptors")
        });
        let entry = &mut self.entries[slot as usize];
        assert!(entry.state.is_none(), "slot {slot} is free");
        entry.state = Some(Rc::clone(state));
        (slot, entry.generation)
    }

    fn release(&mut self, slot: u32) {
        let entry = &mut self.entries[slot as usize];
        entry.state = None;
        entry.generation = entry.generation.wrapping_add(1);
        self.free.push(slot);
    }

    fn find(&self, token: u64) -> Option<Rc<State>> {
        let (generation, slot) = ((token >> 32) as u32, token as u32);
        let entry = self.entries.get(slot as usize)?;
        if entry.generation == generation { entry.state.clone() } else { None }
    }
}

impl State {
    fn deliver(&self, events: u32) {
        let has = |flags: i32| events & flags as u32 != 0;
        // Completions of lent buffers raise EPOLLERR, too. A real error ends the connection, which raises EPOLLHUP as well.
        let error = if self.loans.borrow().were_used() { 0 } else { libc::EPOLLERR };
        if has(libc::EPOLLRDHUP | libc::EPOLLHUP | error) {
            self.hung_up.set(true);
        }
        if has(libc::EPOLLIN | libc::EPOLLRDHUP | libc::EPOLLHUP | error) {
            self.readable.set_ready();
        }
        if has(libc::EPOLLOUT | libc::EPOLLHUP | error) {
            self.writable.set_ready();
        }
    }
}

impl Registered {
    #[inline]
    pub(super) fn fd(&self) -> BorrowedFd<'_> {
        self.fd.as_ref().expect("there until it is given away").as_fd()
    }

    #[inline]
    pub(super) fn raw_fd(&self) -> RawFd {
        self.fd().as_raw_fd()
    }

    /// Returns the set that the socket is in.
    pub(super) fn sockets(&self) -> &Rc<Sockets> {
        &self.sockets
    }

    pub(super) fn counters(&self) -> &CounterCells {
        &self.sockets.counters
    }

    /// Returns false if a read has to wait for an event.
    pub(super) fn is_readable(&self) -> bool {
        self.state.readable.ready.get()
    }

    /// Returns true if the peer ended the stream or an error is pending: there will be no more events.
    pub(super) fn has_hung_up(&self) -> bool {
        self.state.hung_up.get()
    }

    /// Waits until a read may succeed.
    pub(super) async fn readable(&self) {
        std::future::poll_fn(|cx| self.state.readable.poll(cx)).await;
    }

    /// Waits until a write may succeed.
    pub(super) async fn writable(&self) {
        std::future::poll_fn(|cx| self.state.writable.poll(cx)).await;
    }

    /// Records `EAGAIN` from a read: the next read first waits for an event.
    pub(super) fn not_readable(&self) {
        self.state.readable.set_not_ready();
    }

    /// Records `EAGAIN` from a write: the next write first waits for an event.
    pub(super) fn not_writable(&self) {
        self.state.writable.set_not_ready();
    }

    /// Records a short read: no bytes are left, and new bytes raise an event. Does nothing once the peer has hung up,
    /// because no event follows that one.
    #[inline]
    pub(super) fn drained(&self) {
        if !self.state.hung_up.get() {
            self.not_readable();
        }
    }

    /// Wakes the reading and the writing task; their next call reports what happened.
    pub(super) fn wake(&self) {
        self.state.hung_up.set(true);
        self.state.readable.set_ready();
        self.state.writable.set_ready();
    }

    /// Returns true if a send of `bytes` in `parts` pieces should lend them to the kernel.
    pub(super) fn should_lend(&self, bytes: usize, parts: usize) -> bool {
        self.counters().lent_bytes.get() + bytes as u64 <= self.sockets.zero_copy.lent_bytes_max as u64
            && self.state.loans.borrow_mut().are_worth_it(self.raw_fd(), bytes, parts)
    }

    /// Returns the shard's pipe, unless sends without a copy are switched off.
    pub(super) fn splicer(&self) -> Option<&Splicer> {
        (self.sockets.zero_copy.lent_bytes_max > 0).then_some(&self.sockets.splicer)
    }

    /// Keeps the first `sent` bytes of `parts` until the kernel is done with them.
    pub(super) fn lent(&self, parts: &VecDeque<Bytes>, sent: usize) {
        self.state.loans.borrow_mut().add(parts, sent);
        add(&self.counters().lent_bytes, sent);
    }

    pub(super) fn has_loans(&self) -> bool {
        !self.state.loans.borrow().is_empty()
    }

    /// Removes the socket from the set.
    pub(super) fn into_parts(mut self) -> (OwnedFd, Loans) {
        let (epoll, socket) = (self.sockets.as_raw_fd(), self.raw_fd());
        // SAFETY: both descriptors are open; DEL takes no event.
        #[allow(unsafe_code)]
        let removed = unsafe { libc::epoll_ctl(epoll, libc::EPOLL_CTL_DEL, socket, std::ptr::null_mut()) };
        assert_eq!(removed, 0, "removing a registered socket from its epoll set: {}", io::Error::last_os_error());
        let loans = self.state.loans.take();
        self.sockets.uncount_lent(loans.bytes());
        (self.fd.take().expect("there until now"), loans)
    }
}

impl Drop for Registered {
    fn drop(&mut self) {
        if let Some(fd) = self.fd.take_if(|_| !self.sockets.collect_loans(&self.state)) {
            // The peer sees the same as after a close. Both calls fail only if the connection has ended already.
            let _ = SockRef::from(&fd).set_tcp_user_timeout(Some(LINGERS_FOR));
            let _ = SockRef::from(&fd).shutdown(Shutdown::Both);
            self.state.lingering.replace(Some(fd));
            return;
        }
        // Closing the only descriptor of a socket removes it from the set.
        self.sockets.slots.borrow_mut().release(self.slot);
    }
}

/// Returns the result of a system call, or its error.
fn check(result: i32) -> io::Result<i32> {
    if result < 0 { Err(io::Error::last_os_error()) } else { Ok(result) }
}
