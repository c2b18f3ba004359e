//! Queues for requests of many loads that are served in groups. Requests that arrive while a group is served form the
//! next one.

use crate::types::StoreError;
use coreline_io::sync::OneshotSender;
use coreline_io::{DirContents, IoResult, Runtime};
use std::cell::{Cell, RefCell};
use std::collections::VecDeque;
use std::path::PathBuf;
use std::rc::Rc;

/// Requests in order of arrival, each with the sender for its answer, and the number of tasks that serve them.
#[derive(Debug)]
pub(crate) struct Line<Q, A> {
    pub(super) waiting: RefCell<VecDeque<(Q, OneshotSender<A>)>>,
    pub(super) serving: Cell<usize>,
}

impl<Q, A> Default for Line<Q, A> {
    fn default() -> Self {
        Self { waiting: RefCell::default(), serving: Cell::new(0) }
    }
}

impl<Q, A> Line<Q, A> {
    pub(crate) fn push(&self, question: Q, sender: OneshotSender<A>) {
        self.waiting.borrow_mut().push_back((question, sender));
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

/// Files that a load has written and that no sync covers yet.
#[derive(Debug)]
pub(crate) struct Unsynced<F> {
    pub(crate) files: Vec<Rc<F>>,
    /// The directory of the files. It must be synced, too, because their names must be durable.
    pub(crate) dir: PathBuf,
    /// A file that exists: a sync of the whole file system needs a file, and does not work with a directory.
    pub(crate) there: PathBuf,
}

/// The request queues of a store.
#[derive(Debug)]
pub(crate) struct Gather<R: Runtime> {
    pub(super) dirs: Line<PathBuf, IoResult<DirContents>>,
    pub(super) syncs: Line<Unsynced<R::File>, Result<(), StoreError>>,
    /// Syncs of the data directory, for names that have changed in it.
    pub(super) names: Line<(), IoResult<()>>,
}

impl<R: Runtime> Default for Gather<R> {
    fn default() -> Self {
        Self { dirs: Line::default(), syncs: Line::default(), names: Line::default() }
    }
}
