//! Fires the timers of a core that is busy, or sleeps in the rings. An idle core fires them itself (`idle.rs`).
//!
//! Most timers are time limits of requests, and are dropped long before they are due. So they are only entries of
//! [`Timers`], and glommio has one timer for the earliest of them. That one is not moved when its entry is dropped: the
//! alarm's task then wakes in vain, once.

use crate::linux::{Timers, clock};
use crate::runtime::Monotonic;
use glommio::timer::Timer;
use std::cell::RefCell;
use std::pin::Pin;
use std::task::{Context, Poll, Waker};

/// The timer of glommio that stands for all timers of a shard.
#[derive(Default)]
pub(super) struct Alarm {
    /// It is due no later than any timer for which a task waits.
    set: RefCell<Option<(Monotonic, Timer)>>,
    /// The task that fires the timers. `None` before its first poll, which sets the alarm.
    task: RefCell<Option<Waker>>,
}

impl Alarm {
    /// Has the timers fired at `at`, or earlier.
    #[inline]
    pub(super) fn rings_by(&self, at: Monotonic) {
        if self.set.borrow().as_ref().is_none_or(|(due, _)| at < *due) {
            self.set(at);
        }
    }

    fn set(&self, at: Monotonic) {
        let Some(task) = &*self.task.borrow() else { return };
        let mut timer = Timer::new(at.since(clock::now()));
        if Pin::new(&mut timer).poll(&mut Context::from_waker(task)).is_ready() {
            task.wake_by_ref();
        }
        self.set.replace(Some((at, timer)));
    }

    /// Fires `timers` when they are due, as long as the executor runs.
    pub(super) async fn ring(&self, timers: &Timers) {
        std::future::poll_fn(|cx| {
            self.task.borrow_mut().get_or_insert_with(|| cx.waker().clone());
            self.set.take();
            timers.fire(clock::now());
            timers.next().into_iter().for_each(|at| self.set(at));
            Poll::Pending
        })
        .await
    }

    /// Drops the waker of the task, which keeps the runtime alive, at the end of the executor.
    pub(super) fn stop(&self) {
        self.task.take();
        self.set.take();
    }
}
