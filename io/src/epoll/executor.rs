//! The executor of a thread: runs the ready tasks, and takes the events of sockets and timers in between.

use super::EpollRuntime;
use super::ready::Task;
use super::shares::UsedShares;
use crate::counters::add;
use crate::linux::{STALL, Turn, Turns, clock, event_buffer};
use crate::runtime::{Monotonic, TaskGroup};
use futures_util::future::LocalBoxFuture;
use std::cell::Cell;
use std::future::poll_fn;
use std::rc::Rc;
use std::sync::Arc;
use std::task::{Context, Poll, Waker};
use std::time::Duration;

/// The time for which tasks run before the core looks for events.
const SLICE: Duration = Duration::from_millis(1);
/// The longest sleep.
const SLEEP_MAX: Duration = Duration::from_secs(10);
/// The shortest time between two checks of how long the thread has waited for a processor.
const HEARTBEAT: Duration = Duration::from_millis(100);

/// The time slice of the running tasks.
#[derive(Debug)]
pub(super) struct Slice {
    began: Cell<Monotonic>,
    /// The end of the last poll.
    last: Cell<Monotonic>,
    turn: Cell<Turn>,
}

impl Slice {
    pub(super) fn begin(now: Monotonic) -> Rc<Self> {
        Rc::new(Self { began: Cell::new(now), last: Cell::new(now), turn: Cell::default() })
    }

    fn begin_again(&self, now: Monotonic) {
        self.began.set(now);
        self.last.set(now);
    }

    /// Returns true if the slice was over at the end of the last poll.
    fn was_over(&self) -> bool {
        self.last.get().since(self.began.get()) > SLICE
    }
}

impl Turns for Rc<Slice> {
    fn is_over(&self) -> bool {
        let now = clock::now();
        now.since(self.began.get()) > SLICE || now.since(self.last.get()) > self.turn.get().time()
    }

    fn end(&self) -> LocalBoxFuture<'_, ()> {
        Box::pin(run_again_last())
    }
}

/// Puts the current task behind all others of its group that are ready.
async fn run_again_last() {
    let mut is_last = false;
    poll_fn(|cx| {
        if std::mem::replace(&mut is_last, true) {
            return Poll::Ready(());
        }
        cx.waker().wake_by_ref();
        Poll::Pending
    })
    .await;
}

impl EpollRuntime {
    /// Runs `main`, and the tasks that it starts, on this thread. When `main` has returned, drops all other tasks with
    /// their sockets and files. Must be called only once.
    pub fn block_on<F: Future>(&self, main: F) -> F::Output {
        let mut main = std::pin::pin!(main);
        let main_task = Task::new(TaskGroup::Requests, usize::MAX, &self.0.ready);
        let waker = Waker::from(Arc::clone(&main_task));
        waker.wake_by_ref();
        let (mut events, mut shares) = (event_buffer(), UsedShares::default());
        loop {
            self.take_events(&mut events);
            while let Some(task) = self.0.ready.pop(&mut shares) {
                let turn = Turn::of(task.group, self.0.slice.last.get());
                self.0.slice.turn.set(turn);
                let took = if Arc::ptr_eq(&task, &main_task) {
                    task.begin_poll();
                    let polled = main.as_mut().poll(&mut Context::from_waker(&waker));
                    if let Poll::Ready(output) = polled {
                        self.finish();
                        return output;
                    }
                    self.poll_ended("main")
                } else {
                    self.run(&task)
                };
                shares.ran(task.group, took);
                if turn.end(took) || self.0.slice.was_over() {
                    break;
                }
            }
        }
    }

    /// Polls a task. Returns how long that took.
    fn run(&self, task: &Arc<Task>) -> Duration {
        task.begin_poll();
        // A statement of its own, which ends the borrow: the task itself may start others.
        let idle = self.0.tasks.borrow_mut().take(task);
        let Some((name, mut future)) = idle else { return Duration::ZERO };
        let waker = Waker::from(Arc::clone(task));
        let polled = future.as_mut().poll(&mut Context::from_waker(&waker));
        if polled.is_pending() {
            self.0.tasks.borrow_mut().put_back(task, Some((name, future)));
        } else {
            self.0.tasks.borrow_mut().put_back(task, None);
            // Destructors may start tasks, too.
            drop(future);
        }
        self.poll_ended(name)
    }

    /// Records the end of a poll. Returns how long it took.
    fn poll_ended(&self, name: &'static str) -> Duration {
        let now = clock::now();
        let took = now.since(self.0.slice.last.replace(now));
        if took > STALL {
            self.0.stalls.record(name, took, now);
        }
        took
    }

    /// Wakes the tasks that wait for sockets and timers. If no task is ready, sleeps until there is one. Begins a new
    /// time slice.
    fn take_events(&self, events: &mut [libc::epoll_event]) {
        let began = clock::now();
        let ready = &self.0.ready;
        let limit = if ready.is_empty() { self.0.timers.until_next(began, SLEEP_MAX) } else { Duration::ZERO };
        if limit.is_zero() {
            self.wait(events, Duration::ZERO);
        } else if !self.spin(events, began, limit) && ready.begin_sleep() {
            // This may end up to a millisecond before the next timer; the rest is another wait.
            self.wait(events, limit);
            let counters = &self.0.counters;
            add(&counters.idle_waits, 1);
            add(&counters.idle_waits_notified, usize::from(ready.end_sleep()));
            if self.0.helped.get() == 0 {
                let mut spin = self.0.spin.get();
                spin.waited(clock::now().since(began), false);
                self.0.spin.set(spin);
            }
        }
        let now = clock::now();
        self.0.timers.fire(now);
        self.0.slice.begin_again(now);
        if now.since(self.0.heartbeat.get()) >= HEARTBEAT {
            self.0.heartbeat.set(now);
            self.0.stalls.heartbeat(now);
        }
    }

    /// Waits for events of sockets, for at most `wait`.
    fn wait(&self, events: &mut [libc::epoll_event], wait: Duration) {
        let count = self.0.sockets.deliver(events, wait);
        add(&self.0.counters.readiness_wakeups, usize::from(count > 0));
        add(&self.0.counters.readiness_events, count);
    }

    /// Polls for events before the core sleeps, while that is worth it. Returns true if the core need not sleep: there
    /// is work, or a timer is due after `limit`.
    fn spin(&self, events: &mut [libc::epoll_event], began: Monotonic, limit: Duration) -> bool {
        let mut spin = self.0.spin.get();
        // Whether helper threads are busy cannot change during this call.
        let helped = self.0.helped.get() > 0;
        let most = spin.budget(began, helped).min(limit);
        if most.is_zero() {
            self.0.spin.set(spin);
            return false;
        }
        add(&self.0.counters.spins, 1);
        let mut last = began;
        let is_awake = loop {
            if self.0.sockets.deliver(events, Duration::ZERO) > 0 || !self.0.ready.is_empty() {
                add(&self.0.counters.spins_successful, 1);
                if !helped {
                    spin.waited(last.since(began), true);
                }
                break true;
            }
            let now = clock::now();
            if spin.checked(now.since(last), now) || now.since(began) >= most {
                break most == limit;
            }
            last = now;
            if helped {
                // They need this core to finish.
                std::thread::yield_now();
            }
        };
        self.0.spin.set(spin);
        is_awake
    }

    /// Starts a task.
    pub(crate) fn start(&self, group: TaskGroup, name: &'static str, task: LocalBoxFuture<'static, ()>) {
        let task = self.0.tasks.borrow_mut().add(group, (name, task), &self.0.ready);
        Waker::from(task).wake();
    }

    pub(crate) async fn yield_now(&self) {
        run_again_last().await;
    }

    pub(crate) fn should_yield(&self) -> bool {
        self.0.slice.is_over()
    }

    /// Drops all tasks.
    fn finish(&self) {
        // Destructors may start further tasks.
        while self.0.tasks.borrow().len() > 0 {
            let tasks = self.0.tasks.take();
            drop(tasks);
        }
        self.0.ready.close();
    }
}
