//! Awaits the epoll set of a shard's sockets through the ring.
//!
//! glommio interrupts its thread for each completed socket operation and has no public way to await a descriptor. So
//! sockets are read and written by plain non-blocking calls, and only the epoll set is awaited: one completion reports
//! all sockets that became ready. [`Readable`] shows how a descriptor that is not a socket is awaited. While the rings
//! have nothing to do, even this is avoided: a second task, which runs last, sleeps in `epoll_wait` (`idle.rs`).

use super::UringRuntime;
use crate::counters::add;
use crate::linux::{Sockets, Turns, clock, event_buffer};
use crate::runtime::{Monotonic, TaskGroup};
use futures_io::AsyncRead;
use futures_util::future::LocalBoxFuture;
use std::io;
use std::mem::ManuallyDrop;
use std::os::fd::{AsRawFd, FromRawFd, RawFd};
use std::pin::Pin;
use std::rc::Rc;
use std::task::{Context, Poll};
use std::time::Duration;

/// After this many yields in a row during which no other task was polled, the idle task stops yielding to tasks that
/// count as ready.
const IDLE_YIELDS_MAX: usize = 64;

/// The longest time between two checks of the rings by an idle core. Each takes a dozen system calls.
const CHECK_WITHIN: Duration = Duration::from_millis(500);
/// After this time, an idle core checks its rings as soon as something else has woken it.
const CHECK_AFTER: Duration = Duration::from_millis(400);

/// The sockets of a shard, and the task that sleeps until they are ready.
pub(super) struct Readiness {
    sockets: Rc<Sockets>,
}

impl Turns for UringRuntime {
    fn is_over(&self) -> bool {
        self.should_yield()
    }

    fn end(&self) -> LocalBoxFuture<'_, ()> {
        // Otherwise a completed write would wait until glommio checks its rings.
        self.0.idle.wake_listed();
        Box::pin(self.yield_now())
    }
}

impl UringRuntime {
    /// Wakes the tasks whose sockets are ready or whose helper threads are done, without a check of the rings.
    pub(super) fn wake_waiting(&self) {
        self.0.idle.wake_listed();
        if let Some(readiness) = &*self.0.readiness.borrow() {
            readiness.sockets.check();
        }
    }

    /// Returns this shard's sockets. The first call creates their epoll set.
    pub(crate) fn sockets(&self) -> io::Result<Rc<Sockets>> {
        if let Some(readiness) = &*self.0.readiness.borrow() {
            return Ok(Rc::clone(&readiness.sockets));
        }
        let sockets = Sockets::new(
            self.0.idle.event(),
            Rc::clone(&self.0.counters),
            Box::new(self.clone()),
            self.0.options.zero_copy,
        )?;
        let readiness = Rc::new(Readiness { sockets: Rc::clone(&sockets) });
        *self.0.readiness.borrow_mut() = Some(Rc::clone(&readiness));
        self.spawn_own(TaskGroup::Requests, "socket readiness", watch(self.clone(), Rc::clone(&readiness)));
        self.spawn_idle_task("idle", wait_when_idle(self.clone(), readiness));
        Ok(sockets)
    }
}

/// Awaits the epoll set and wakes the tasks that wait for its events, as long as the executor runs.
async fn watch(runtime: UringRuntime, readiness: Rc<Readiness>) {
    let mut events = event_buffer();
    loop {
        Readable::new(readiness.sockets.as_raw_fd()).await;
        readiness.take(&runtime, &mut events, Duration::ZERO);
        runtime.0.idle.wake_listed();
        runtime.0.idle.may_wait.set_ready();
    }
}

/// Waits for socket events, or until the rings have no work. Then sleeps in `epoll_wait` whenever no task is ready, until
/// the rings have work again.
async fn wait_when_idle(runtime: UringRuntime, readiness: Rc<Readiness>) {
    let mut events = event_buffer();
    loop {
        std::future::poll_fn(|cx| runtime.0.idle.may_wait.poll(cx)).await;
        runtime.0.idle.may_wait.set_not_ready();
        wait_while_idle(&runtime, &readiness, &mut events).await;
    }
}

async fn wait_while_idle(runtime: &UringRuntime, readiness: &Readiness, events: &mut [libc::epoll_event]) {
    let idle = &runtime.0.idle;
    let _watching = idle.watch_list();
    let (mut useless_yields, mut polls) = (0, idle.polls());
    let mut last_check = clock::now();
    loop {
        if let Some(check) = idle.take_notification() {
            if check {
                check_rings().await;
            }
        } else if idle.has_ready_tasks() {
            runtime.yield_now().await;
            // This poll of the idle task counts as one.
            useless_yields = if idle.polls() == polls + 1 { useless_yields + 1 } else { 0 };
            polls = idle.polls();
            if useless_yields > IDLE_YIELDS_MAX {
                return;
            }
        } else if idle.is_ring_busy() {
            return;
        } else {
            let now = clock::now();
            if idle.timers.fire(now) {
                continue;
            }
            let unchecked = now.since(last_check);
            if unchecked >= CHECK_AFTER {
                check_rings().await;
                last_check = now;
                continue;
            }
            readiness.idle_wait(runtime, events, now, idle.timers.until_next(now, CHECK_WITHIN - unchecked));
        }
    }
}

/// Makes glommio check its rings: awaits a short timer, which only such a check completes.
async fn check_rings() {
    let (mut checked, mut after) = (false, Duration::from_micros(1));
    while !checked {
        let mut timer = glommio::timer::Timer::new(after);
        // On a slow machine the timer may be due before its first poll. Then try again with a longer one.
        after *= 2;
        std::future::poll_fn(|cx| {
            let polled = Pin::new(&mut timer).poll(cx);
            // A timer that is due at its first poll completes without a check.
            checked |= polled.is_pending();
            polled
        })
        .await;
    }
}

/// A future that completes when a descriptor is readable, for every descriptor that supports `poll`.
///
/// This uses an undocumented property of glommio: a `UnixStream` created from a descriptor queues a `POLL_ADD` for it
/// at once, whatever the descriptor is, and `poll_read` waits for that. Then `poll_read` tries `recv`, which fails for
/// an epoll set with `ENOTSOCK`. That was the stream's only operation. The stream is never dropped: it owns nothing but
/// the number of a descriptor that belongs to another owner.
struct Readable(ManuallyDrop<glommio::net::UnixStream>);

impl Readable {
    /// Creates the future. `fd` must stay open until it completes or the executor ends.
    fn new(fd: RawFd) -> Self {
        // SAFETY: the stream is never dropped, so it never closes the descriptor, which keeps its owner.
        #[allow(unsafe_code)]
        Self(ManuallyDrop::new(unsafe { glommio::net::UnixStream::from_raw_fd(fd) }))
    }
}

impl Future for Readable {
    type Output = ();

    fn poll(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<()> {
        match Pin::new(&mut *self.0).poll_read(cx, &mut [0; 1]) {
            Poll::Pending => Poll::Pending,
            Poll::Ready(result) => {
                let error = result.err().and_then(|error| error.raw_os_error());
                debug_assert_eq!(error, Some(libc::ENOTSOCK), "recv of an epoll set");
                Poll::Ready(())
            }
        }
    }
}

impl Readiness {
    /// Waits for events for at most `most`, unless another thread has notified this one.
    fn idle_wait(&self, runtime: &UringRuntime, events: &mut [libc::epoll_event], began: Monotonic, most: Duration) {
        let idle = &runtime.0.idle;
        if self.spin(runtime, events, began, most) || !idle.begin_wait() {
            return;
        }
        // This may end up to a millisecond before the next timer; the rest is another wait.
        let count = self.take(runtime, events, most);
        let notified = idle.end_wait();
        let now = clock::now();
        runtime.0.slice.slept(now);
        if !idle.is_helper_busy() {
            idle.spin(|spin| spin.waited(now.since(began), false));
        }
        add(&runtime.0.counters.idle_waits, 1);
        add(&runtime.0.counters.idle_waits_notified, usize::from(notified && count > 0));
    }

    /// Polls for events before an idle wait, while that is worth it and at most for `wait_limit`. Returns true if the core
    /// need not sleep: there is work, or `wait_limit` is over.
    fn spin(
        &self,
        runtime: &UringRuntime,
        events: &mut [libc::epoll_event],
        began: Monotonic,
        wait_limit: Duration,
    ) -> bool {
        let idle = &runtime.0.idle;
        // Whether helper threads are busy cannot change during this call.
        let helped = idle.is_helper_busy();
        let most = idle.spin(|spin| spin.budget(began, helped)).min(wait_limit);
        if most.is_zero() {
            return false;
        }
        add(&runtime.0.counters.spins, 1);
        let mut last = began;
        let has_work = loop {
            if idle.is_notified() || self.sockets.deliver(events, Duration::ZERO) > 0 {
                break true;
            }
            let now = clock::now();
            let taken = idle.spin(|spin| spin.checked(now.since(last), now));
            if taken || now.since(began) >= most {
                break false;
            }
            last = now;
            if helped {
                // A helper thread needs this core to finish, and gets it at once only with a higher priority.
                std::thread::yield_now();
            }
        };
        let now = clock::now();
        runtime.0.slice.slept(now);
        if has_work {
            add(&runtime.0.counters.spins_successful, 1);
            runtime.0.lender.free_returned();
            if !helped {
                idle.spin(|spin| spin.waited(now.since(began), true));
            }
        }
        has_work || most == wait_limit
    }

    /// Waits for events for at most `wait`, and wakes the tasks that wait for them. Returns the number of events.
    fn take(&self, runtime: &UringRuntime, events: &mut [libc::epoll_event], wait: Duration) -> usize {
        let count = self.sockets.deliver(events, wait);
        add(&runtime.0.counters.readiness_wakeups, 1);
        add(&runtime.0.counters.readiness_events, count);
        runtime.0.lender.free_returned();
        count
    }
}
