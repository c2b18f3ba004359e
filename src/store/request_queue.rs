//! Queues for requests of many loads that are served in groups. Requests that arrive while a group is served form the
//! next one.

use coreline_io::sync::OneshotSender;
use std::cell::{Cell, RefCell};
use std::collections::VecDeque;

/// Requests in order of arrival, each with the sender for its answer, and the number of tasks that serve them.
#[derive(Debug)]
pub(crate) struct RequestQueue<Q, A> {
    waiting: RefCell<VecDeque<(Q, OneshotSender<A>)>>,
    serving: Cell<usize>,
}

impl<Q, A> Default for RequestQueue<Q, A> {
    fn default() -> Self {
        Self { waiting: RefCell::default(), serving: Cell::new(0) }
    }
}

impl<Q, A> RequestQueue<Q, A> {
    pub(crate) fn push(&self, request: Q, sender: OneshotSender<A>) {
        self.waiting.borrow_mut().push_back((request, sender));
    }

    /// Takes up to `max` requests, the oldest first. `None` if there are none: the calling task must end, and is not
    /// counted any more.
    pub(crate) fn next_group(&self, max: usize) -> Option<(Vec<Q>, Vec<OneshotSender<A>>)> {
        let mut waiting = self.waiting.borrow_mut();
        let count = waiting.len().min(max);
        if count == 0 {
            self.serving.set(self.serving.get() - 1);
            return None;
        }
        Some(waiting.drain(..count).unzip())
    }

    /// Returns true if the caller may start another task, and counts that task. There are at most `tasks_max`.
    pub(crate) fn may_serve(&self, tasks_max: usize) -> bool {
        let serves = self.serving.get() < tasks_max;
        self.serving.set(self.serving.get() + usize::from(serves));
        serves
    }
}
