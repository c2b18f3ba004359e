//! Tasks: one glommio queue per scheduling group.

use super::UringRuntime;
use super::idle::CountedTask;
use crate::linux::{STALL, Turn, clock};
use crate::runtime::TaskGroup;
use futures_util::future::LocalBoxFuture;
use glommio::{Latency, Shares, TaskQueueHandle};
use std::cell::{Cell, RefCell};
use std::pin::Pin;
use std::rc::Rc;
use std::task::{Context, Poll};

pub(super) struct Queues {
    groups: [TaskQueueHandle; TaskGroup::ALL.len()],
    preemption: TaskQueueHandle,
    idle: TaskQueueHandle,
}

impl Queues {
    /// Creates the queues in the calling task's executor.
    pub(super) fn create() -> Self {
        let create = |shares: usize, name: &str| {
            glommio::executor().create_task_queue(Shares::Static(shares), Latency::NotImportant, name)
        };
        Self {
            groups: TaskGroup::ALL.map(|group| create(group.shares(), &format!("{group:?}"))),
            preemption: create(TaskGroup::Requests.shares(), "preemption"),
            idle: create(1, "idle"),
        }
    }

    fn of(&self, group: TaskGroup) -> TaskQueueHandle {
        self.groups[group as usize]
    }

    /// Returns the queue of the task that sleeps while no other task is ready: it has the fewest shares, so it runs
    /// last.
    pub(super) fn idle(&self) -> TaskQueueHandle {
        self.idle
    }

    /// Returns the queue of the preemption channels (`slice.rs`) and the alarm: its tasks use almost no time, so they run first.
    pub(super) fn preemption(&self) -> TaskQueueHandle {
        self.preemption
    }
}

/// The unfinished tasks. glommio has no such list: when its executor ends, it does not drop waiting tasks, so their
/// sockets would stay open.
#[derive(Default)]
pub(super) struct Registry {
    entries: RefCell<Vec<Option<Rc<TaskCell>>>>,
    free: RefCell<Vec<usize>>,
    /// The number of the runtime's own tasks, which never end.
    own: Cell<usize>,
}

struct TaskCell(RefCell<Option<(LocalBoxFuture<'static, ()>, CountedTask)>>);

impl TaskCell {
    /// Drops the task's future, unless the task is being polled. Such a task has requested the cancellation itself.
    /// Returns false if there is nothing to drop.
    fn cancel(&self) -> bool {
        let future = self.0.try_borrow_mut().ok().and_then(|mut future| future.take());
        let is_there = future.is_some();
        // Nothing is borrowed here: destructors may wake and spawn tasks.
        drop(future);
        is_there
    }
}

impl Registry {
    fn add(&self, task: Rc<TaskCell>) -> usize {
        let mut entries = self.entries.borrow_mut();
        match self.free.borrow_mut().pop() {
            Some(index) => {
                entries[index] = Some(task);
                index
            }
            None => {
                entries.push(Some(task));
                entries.len() - 1
            }
        }
    }

    fn remove(&self, index: usize) {
        let task = self.entries.borrow_mut()[index].take();
        assert!(task.is_some(), "task {index} was removed twice");
        self.free.borrow_mut().push(index);
    }

    /// Returns the number of unfinished tasks, without the runtime's own.
    pub(super) fn len(&self) -> usize {
        self.entries.borrow().len() - self.free.borrow().len() - self.own.get()
    }

    /// Drops the futures of all tasks except the one that is being polled.
    pub(super) fn cancel_all(&self) {
        // Destructors may start further tasks, also in places that were looked at before.
        while self.cancel_each() {}
    }

    /// Returns false if there was no task to cancel.
    fn cancel_each(&self) -> bool {
        let (mut index, mut has_cancelled) = (0, false);
        loop {
            let task = match self.entries.borrow().get(index) {
                Some(task) => task.clone(),
                None => return has_cancelled,
            };
            has_cancelled |= task.is_some_and(|task| task.cancel());
            index += 1;
        }
    }
}

/// The future that glommio runs: a task whose polls are timed. Costs two reads of the clock per poll.
struct Timed {
    runtime: UringRuntime,
    name: &'static str,
    /// `None` for the tasks of the runtime itself.
    group: Option<TaskGroup>,
    task: Rc<TaskCell>,
    index: usize,
}

impl Timed {
    fn new(
        runtime: UringRuntime,
        group: Option<TaskGroup>,
        name: &'static str,
        task: LocalBoxFuture<'static, ()>,
    ) -> Self {
        let task = Rc::new(TaskCell(RefCell::new(Some((task, runtime.0.idle.counted())))));
        let index = runtime.0.tasks.add(Rc::clone(&task));
        Self { runtime, name, group, task, index }
    }
}

impl Drop for Timed {
    fn drop(&mut self) {
        self.runtime.0.tasks.remove(self.index);
    }
}

impl Future for Timed {
    type Output = ();

    fn poll(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<()> {
        let mut task = self.task.0.borrow_mut();
        // The task was cancelled.
        let Some((future, counted)) = task.as_mut() else { return Poll::Ready(()) };
        let (slice, idle) = (&self.runtime.0.slice, &self.runtime.0.idle);
        idle.polled();
        let before = clock::now();
        let turn = self.group.map_or(Turn::Long, |group| Turn::of(group, before));
        slice.poll_begins(before, turn);
        let polled = counted.poll(future.as_mut(), cx);
        let after = clock::now();
        let took = slice.poll_ended(after);
        let must_check = turn.end(took);
        // glommio queues a task that has yielded only after this poll, and so behind those that are woken here.
        if !self.runtime.end_slice_if_over(after) && must_check {
            self.runtime.wake_waiting();
            slice.worked_until(clock::now());
        }
        if took > STALL {
            self.runtime.0.stalls.record(self.name, took, after);
        }
        polled
    }
}

impl UringRuntime {
    /// Starts a task of the runtime itself, which runs until the executor ends.
    pub(super) fn spawn_own(&self, group: TaskGroup, name: &'static str, task: impl Future<Output = ()> + 'static) {
        self.spawn_own_into(self.0.queues.of(group), name, task);
    }

    pub(super) fn spawn_idle_task(&self, name: &'static str, task: impl Future<Output = ()> + 'static) {
        self.spawn_own_into(self.0.queues.idle(), name, task);
    }

    pub(super) fn spawn_own_into(
        &self,
        queue: TaskQueueHandle,
        name: &'static str,
        task: impl Future<Output = ()> + 'static,
    ) {
        self.0.tasks.own.set(self.0.tasks.own.get() + 1);
        self.start_in(queue, None, name, Box::pin(task));
    }

    /// Starts a task.
    pub(crate) fn start(&self, group: TaskGroup, name: &'static str, task: LocalBoxFuture<'static, ()>) {
        self.start_in(self.0.queues.of(group), Some(group), name, task);
    }

    fn start_in(
        &self,
        queue: TaskQueueHandle,
        group: Option<TaskGroup>,
        name: &'static str,
        task: LocalBoxFuture<'static, ()>,
    ) {
        let timed = Timed::new(self.clone(), group, name, task);
        glommio::spawn_local_into(timed, queue).expect("the queues live as long as the executor").detach();
    }

    pub(crate) async fn yield_now(&self) {
        // Yields to other groups as well, by their shares. A yield within the queue would keep this group running until
        // glommio's timer ends.
        glommio::executor().yield_task_queue_now().await;
    }

    pub(crate) fn should_yield(&self) -> bool {
        glommio::executor().need_preempt() || {
            let now = clock::now();
            self.end_slice_if_over(now) || self.0.slice.turn_is_over(now)
        }
    }
}
