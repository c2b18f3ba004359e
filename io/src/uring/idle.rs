//! Idle waits: while only a socket can need this core, it sleeps in `epoll_wait`, without glommio's rings.
//!
//! glommio needs nine calls of `io_uring_enter` and a `membarrier` to fall asleep and wake up: it sets and cancels
//! timers and links rings. For small requests that come one by one, this is a quarter of their total cost. So while
//! nothing is in progress in the rings, a task of `readiness.rs`, the idle task, itself sleeps in `epoll_wait` (an
//! *idle wait*). A request then costs one wake-up, a `recv` and a send. The conditions of an idle wait:
//!
//! * No task is ready. Every task is polled with a waker of this file, which counts ready tasks ([`CountedTask`]).
//! * Nothing is in progress in the rings ([`Idle::in_ring`]).
//! * No other thread needs the core. A waker that is called on another thread notifies the core: one atomic exchange,
//!   and a write to an eventfd if the core is in an idle wait.
//!
//! A task that another thread wakes is also put into a list ([`Shared::woken`]). After the wait, the idle task wakes
//! the listed tasks again on their own thread, because glommio would find them only in a check of its rings, which
//! costs more than everything else. Only files that were dropped need such a check: glommio closes them
//! ([`CheckRingsOnDrop`]).
//!
//! While the idle task [watches](Idle::watch_list) that list, glommio is not told at all. It would keep a clone of its waker for
//! each wake-up until its next check, and it panics at 32,768 clones.
//!
//! An idle wait ends when the next timer is due ([`Idle::timers`]), and the idle task wakes the task that waits for it: with
//! glommio's timers, the core would sleep in the rings for the last millisecond, and check them before and after that.
//!
//! An idle core still checks its rings twice a second. So an event that this file misses is late, not lost.

use crate::linux::{Polling, Side, Spin, Timers, WakeEvent};
use std::cell::{Cell, RefCell};
use std::io;
use std::pin::Pin;
use std::rc::Rc;
use std::sync::atomic::{AtomicBool, AtomicU8, AtomicUsize, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, OnceLock, PoisonError};
use std::task::{Context, Poll, Wake, Waker};

/// States of a shard. A notification outside an idle wait prevents the next idle wait.
const RUNNING: u8 = 0;
const WAITING: u8 = 1;
const NOTIFIED: u8 = 2;

/// States of a task: not ready; ready and counted; finished, and never counted again.
const IDLE: u8 = 0;
const READY: u8 = 1;
const DONE: u8 = 2;

/// The part of [`Idle`] that other threads access.
#[derive(Debug)]
struct Shared {
    thread: usize,
    /// Tasks that were woken and not polled since.
    ready: AtomicUsize,
    wait_state: AtomicU8,
    /// Tasks that other threads woke, each at most once.
    woken: Mutex<Vec<Arc<Task>>>,
    /// True while the idle task looks at `woken` before the core can sleep.
    is_watched: AtomicBool,
    /// True if the rings have work that nothing else reports: files to close.
    check_rings: AtomicBool,
    /// Raised to end an idle wait.
    event: WakeEvent,
}

/// A guard that makes the core check its rings when it is dropped. Declare it after the value whose drop leaves work
/// for the rings.
#[derive(Debug)]
pub(super) struct CheckRingsOnDrop(Arc<Shared>);

impl Drop for CheckRingsOnDrop {
    fn drop(&mut self) {
        self.0.check_rings.store(true, Ordering::SeqCst);
        self.0.notify();
    }
}

impl Shared {
    fn woken(&self) -> MutexGuard<'_, Vec<Arc<Task>>> {
        // Nothing panics while the lock is held.
        self.woken.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Notifies the shard. Returns true if that ended an idle wait.
    fn notify(&self) -> bool {
        // The exchange orders earlier changes of the caller before the shard's next check of this state.
        let waited = self.wait_state.swap(NOTIFIED, Ordering::SeqCst) == WAITING;
        if waited {
            self.event.raise();
        }
        waited
    }
}

/// The pending work of a shard, which decides whether its core may begin an idle wait.
pub(super) struct Idle {
    shared: Arc<Shared>,
    /// The memory of an earlier list of woken tasks, for the next one. Otherwise another thread would allocate each list,
    /// and this one free it: the allocator has no fast way for that.
    spare: RefCell<Vec<Arc<Task>>>,
    /// Ready when an idle wait may pay off: after socket events, when the rings have done their work, and at each
    /// heartbeat. The idle task waits for it.
    pub(super) may_wait: Side,
    /// Operations in progress in the rings or on glommio's thread pool.
    in_ring: Cell<usize>,
    /// Operations in progress on the shard's helper threads, which run on the same core.
    in_helper: Cell<usize>,
    /// Decides whether to poll before sleeping.
    spin: Cell<Spin>,
    /// The tasks that wait for timers.
    pub(super) timers: Rc<Timers>,
    /// The number of polls of tasks so far.
    polls: Cell<u64>,
}

impl Idle {
    pub(super) fn new(polling: Polling) -> io::Result<Self> {
        let event = WakeEvent::new()?;
        let (ready, wait_state) = (AtomicUsize::new(0), AtomicU8::new(RUNNING));
        let (woken, is_watched, check_rings) = Default::default();
        let thread = this_thread();
        let shared = Arc::new(Shared { thread, ready, wait_state, woken, is_watched, check_rings, event });
        let (in_ring, in_helper, timers) = (Cell::new(0), Cell::new(0), Rc::default());
        let (spin, polls) = (Cell::new(Spin::new(polling)), Cell::new(0));
        let (spare, may_wait) = (RefCell::default(), Side::default());
        Ok(Self { shared, spare, may_wait, in_ring, in_helper, spin, timers, polls })
    }

    /// Returns the event that ends an idle wait.
    pub(super) fn event(&self) -> &WakeEvent {
        &self.shared.event
    }

    pub(super) fn check_rings_on_drop(&self) -> CheckRingsOnDrop {
        CheckRingsOnDrop(Arc::clone(&self.shared))
    }

    /// Marks an operation of the rings as in progress until the result is dropped.
    pub(super) fn in_ring(&self) -> InRing<'_> {
        self.in_ring.set(self.in_ring.get() + 1);
        InRing(self)
    }

    /// Marks work of a helper thread as in progress until the result is dropped. Its waker ends an idle wait.
    pub(super) fn in_helper(&self) -> InHelper<'_> {
        self.in_helper.set(self.in_helper.get() + 1);
        InHelper(&self.in_helper)
    }

    /// Notes that the caller handles all notifications, and stays ready otherwise, until the result is dropped.
    pub(super) fn watch_list(&self) -> Watching<'_> {
        self.shared.is_watched.store(true, Ordering::SeqCst);
        Watching(self)
    }

    /// Returns true while a helper thread works.
    pub(super) fn is_helper_busy(&self) -> bool {
        self.in_helper.get() > 0
    }

    /// Forgets the woken tasks that have ended. The idle task empties the list, too, but only a core with sockets has it.
    pub(super) fn forget_ended(&self) {
        self.shared.woken().retain(|task| task.state.load(Ordering::SeqCst) != DONE);
    }

    /// Returns the number of tasks in the list of those that other threads woke.
    #[cfg(test)]
    pub(super) fn listed(&self) -> usize {
        self.shared.woken().len()
    }

    /// Drops the wakers of tasks, which keep the runtime alive, at the end of the executor.
    pub(super) fn drop_wakers(&self) {
        self.shared.woken().clear();
        // The idle task was cancelled. Now it ends.
        self.may_wait.set_ready();
    }

    /// Calls `f` with the record of the last waits, which decides about polling.
    pub(super) fn spin<T>(&self, f: impl FnOnce(&mut Spin) -> T) -> T {
        let mut spin = self.spin.get();
        let result = f(&mut spin);
        self.spin.set(spin);
        result
    }

    /// Registers a new task and counts it as ready.
    pub(super) fn counted(&self) -> CountedTask {
        self.shared.ready.fetch_add(1, Ordering::SeqCst);
        let shared = Arc::clone(&self.shared);
        let (state, listed) = (AtomicU8::new(READY), AtomicBool::new(false));
        let task = Arc::new(Task { state, listed, inner: OnceLock::new(), shared });
        CountedTask { waker: Waker::from(Arc::clone(&task)), task }
    }

    /// Returns the number of polls of tasks so far.
    pub(super) fn polls(&self) -> u64 {
        self.polls.get()
    }

    pub(super) fn polled(&self) {
        self.polls.set(self.polls.get().wrapping_add(1));
    }

    /// Returns true if a task is ready.
    pub(super) fn has_ready_tasks(&self) -> bool {
        self.shared.ready.load(Ordering::SeqCst) > 0
    }

    /// Returns true if the shard was notified and has not handled that yet.
    pub(super) fn is_notified(&self) -> bool {
        self.shared.wait_state.load(Ordering::SeqCst) == NOTIFIED
    }

    /// Handles a notification: makes the tasks ready that other threads woke. Returns `Some(true)` if the rings must be
    /// checked, and `None` if there was no notification.
    pub(super) fn take_notification(&self) -> Option<bool> {
        self.shared.wait_state.compare_exchange(NOTIFIED, RUNNING, Ordering::SeqCst, Ordering::SeqCst).ok()?;
        self.wake_listed();
        Some(self.shared.check_rings.swap(false, Ordering::SeqCst))
    }

    /// Makes the tasks ready that other threads woke.
    pub(super) fn wake_listed(&self) {
        let mut woken = self.spare.take();
        std::mem::swap(&mut woken, &mut *self.shared.woken());
        for task in woken.drain(..) {
            // From here on, another wake-up puts the task into the list again.
            task.listed.store(false, Ordering::SeqCst);
            if let Some(inner) = task.inner.get() {
                inner.wake_by_ref();
            }
        }
        self.spare.replace(woken);
    }

    /// Returns true while operations are in progress in the rings: they would not end an idle wait.
    pub(super) fn is_ring_busy(&self) -> bool {
        self.in_ring.get() > 0
    }

    /// Begins an idle wait, which the next notification ends. Returns false if the shard was already notified.
    pub(super) fn begin_wait(&self) -> bool {
        self.shared.wait_state.compare_exchange(RUNNING, WAITING, Ordering::SeqCst, Ordering::SeqCst).is_ok()
    }

    /// Ends an idle wait. Returns true if there was a notification, which the caller must then handle.
    pub(super) fn end_wait(&self) -> bool {
        self.shared.wait_state.compare_exchange(WAITING, RUNNING, Ordering::SeqCst, Ordering::SeqCst).is_err()
    }
}

/// The guard of [`Idle::in_ring`].
pub(super) struct InRing<'a>(&'a Idle);

impl Drop for InRing<'_> {
    fn drop(&mut self) {
        let left = self.0.in_ring.get() - 1;
        self.0.in_ring.set(left);
        if left == 0 {
            self.0.may_wait.set_ready();
        }
    }
}

/// The guard of [`Idle::watch_list`].
pub(super) struct Watching<'a>(&'a Idle);

impl Drop for Watching<'_> {
    fn drop(&mut self) {
        // In this order: a thread lists a task before it reads the flag.
        self.0.shared.is_watched.store(false, Ordering::SeqCst);
        self.0.wake_listed();
    }
}

/// The guard of [`Idle::in_helper`].
pub(super) struct InHelper<'a>(&'a Cell<usize>);

impl Drop for InHelper<'_> {
    fn drop(&mut self) {
        self.0.set(self.0.get() - 1);
    }
}

/// A task whose wake-ups are counted.
pub(super) struct CountedTask {
    task: Arc<Task>,
    waker: Waker,
}

impl CountedTask {
    /// Polls the task's future with a waker that counts.
    pub(super) fn poll<F: Future + ?Sized>(&self, future: Pin<&mut F>, cx: &Context<'_>) -> Poll<F::Output> {
        self.task.begin(cx.waker());
        let polled = future.poll(&mut Context::from_waker(&self.waker));
        if polled.is_ready() {
            self.task.end();
        }
        polled
    }
}

impl Drop for CountedTask {
    fn drop(&mut self) {
        self.task.end();
    }
}

#[derive(Debug)]
struct Task {
    state: AtomicU8,
    /// True while the task is in the list of tasks that other threads woke.
    listed: AtomicBool,
    /// glommio's waker, which is the same for every poll.
    inner: OnceLock<Waker>,
    shared: Arc<Shared>,
}

impl Task {
    fn begin(&self, inner: &Waker) {
        self.inner.get_or_init(|| inner.clone());
        self.leave(IDLE);
    }

    fn end(&self) {
        self.leave(DONE);
    }

    fn leave(&self, state: u8) {
        if self.state.swap(state, Ordering::SeqCst) == READY {
            self.shared.ready.fetch_sub(1, Ordering::SeqCst);
        }
    }
}

impl Wake for Task {
    fn wake(self: Arc<Self>) {
        self.wake_by_ref();
    }

    fn wake_by_ref(self: &Arc<Self>) {
        if self.state.compare_exchange(IDLE, READY, Ordering::SeqCst, Ordering::SeqCst).is_ok() {
            self.shared.ready.fetch_add(1, Ordering::SeqCst);
        }
        let on_own_thread = self.shared.thread == this_thread();
        if !on_own_thread && !self.listed.swap(true, Ordering::SeqCst) {
            self.shared.woken().push(Arc::clone(self));
        }
        // Without the idle task, the core may sleep in the rings, and only glommio's waker ends that.
        if !on_own_thread && (self.shared.notify() || self.shared.is_watched.load(Ordering::SeqCst)) {
            return;
        }
        if let Some(inner) = self.inner.get() {
            inner.wake_by_ref();
        }
    }
}

/// Returns a number that differs from that of every other living thread.
fn this_thread() -> usize {
    thread_local!(static HERE: u8 = const { 0 });
    HERE.with(|here| std::ptr::from_ref(here).addr())
}
