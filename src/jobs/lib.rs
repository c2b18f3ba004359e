//! The [loop](Rounds) of background work, and its progress, from which a node tells what is stuck.
//!
//! Each shard has one [`Jobs`]. Background work holds a [`Job`] for each thing that can be stuck by itself, such as the
//! uploads of one partition, and tells it what happens. A job that has work to do and does not advance is [`Stuck`].
//!
//! ```text
//! time   0 s        10 s       20 s              70 s          90 s
//! call   working    advanced   waits_for(503)                  advanced
//! stuck  ·          ·          ·                 yes, for 60 s ·
//! ```
//!
//! The owner of a job never decides that it is stuck, and need not run for it to be reported: work that hangs in a call is
//! found like work that fails again and again.

mod kind;
mod report;
mod rounds;
#[cfg(test)]
mod tests;

pub use kind::Kind;
pub use report::Report;
pub use rounds::{Rounds, spawn_until};

use coreline_io::{Monotonic, Runtime};
use std::cell::RefCell;
use std::collections::BTreeMap;
use std::fmt;
use std::rc::Rc;
use std::time::Duration;

/// By default, a job with work to do may go this long without advancing.
pub const PATIENCE: Duration = Duration::from_secs(60);

/// The jobs of one shard. Clones share them.
#[derive(Clone)]
pub struct Jobs(Rc<Board>);

struct Board {
    now: Box<dyn Fn() -> Monotonic>,
    /// Only the jobs that have work, by the order in which they got it. Idle jobs cost a report nothing.
    busy: RefCell<BTreeMap<u64, Rc<RefCell<Progress>>>>,
    warnings: RefCell<BTreeMap<&'static str, Vec<String>>>,
}

#[derive(Debug)]
struct Progress {
    kind: Kind,
    subject: String,
    patience: Duration,
    /// `None` while the job is idle.
    work: Option<Work>,
}

#[derive(Debug)]
struct Work {
    /// The key in [`Board::busy`].
    key: u64,
    /// When the job last advanced, or got this work.
    since: Monotonic,
    wait: Option<Obstacle>,
}

/// Why a job does not advance. The texts are clauses without a full stop.
#[derive(Debug)]
pub struct Obstacle {
    /// Such as `the object store does not respond`.
    pub cause: String,
    /// Such as `check the network`.
    pub next_step: String,
    /// True if it cannot pass by itself. The job is then stuck at once.
    pub needs_operator: bool,
}

impl Obstacle {
    /// Returns an obstacle that may pass by itself.
    pub fn passing(cause: impl fmt::Display, next_step: impl fmt::Display) -> Self {
        Self { cause: cause.to_string(), next_step: next_step.to_string(), needs_operator: false }
    }

    /// Returns an obstacle that only an operator can remove.
    pub fn lasting(cause: impl fmt::Display, next_step: impl fmt::Display) -> Self {
        Self { needs_operator: true, ..Self::passing(cause, next_step) }
    }
}

/// A job that has work to do, and does not advance.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Stuck {
    /// The kind of work.
    pub kind: Kind,
    /// What the job works on, such as a partition. Empty if there is only one job of the kind.
    pub subject: String,
    /// The time since it last advanced.
    pub duration: Duration,
    /// What it waits for.
    pub cause: String,
    /// What an operator can do.
    pub next_step: String,
}

impl Jobs {
    /// Creates the jobs of a shard, which measure time by its clock.
    pub fn new(clock: Runtime) -> Self {
        Self::with_time(move || clock.now())
    }

    /// Creates jobs that get the time from a function.
    pub fn with_time(now: impl Fn() -> Monotonic + 'static) -> Self {
        Self(Rc::new(Board { now: Box::new(now), busy: RefCell::default(), warnings: RefCell::default() }))
    }

    /// Returns a new job, which is idle. `subject` names what it works on, such as `orders-0`, or is empty.
    #[must_use]
    pub fn track(&self, kind: Kind, subject: impl Into<String>) -> Job {
        let progress = Progress { kind, subject: subject.into(), patience: PATIENCE, work: None };
        Job { board: Rc::clone(&self.0), progress: Rc::new(RefCell::new(progress)) }
    }

    /// Replaces the warnings of a kind: what an operator should know, although nothing is stuck.
    pub fn set_warnings(&self, kind: &'static str, messages: Vec<String>) {
        self.0.warnings.borrow_mut().insert(kind, messages);
    }

    /// Returns the jobs that are stuck, in the order in which they got their work.
    pub fn stuck(&self) -> Vec<Stuck> {
        let now = (self.0.now)();
        self.0.busy.borrow().values().filter_map(|progress| progress.borrow().stuck(now)).collect()
    }

    /// Returns the number of stuck jobs, and a few of each kind.
    pub fn report(&self) -> Report {
        let (now, mut report) = ((self.0.now)(), Report::default());
        for progress in self.0.busy.borrow().values().map(|progress| progress.borrow()) {
            if let Some(work) = progress.stuck_work(now) {
                report.add(progress.kind, now.since(work.since), || progress.describe(work, now));
            }
        }
        for (kind, messages) in self.0.warnings.borrow().iter() {
            messages.iter().for_each(|message| report.warn(kind, message));
        }
        report
    }
}

impl Default for Jobs {
    /// Returns jobs whose time stands still, for tools that nobody asks for a report.
    fn default() -> Self {
        Self::with_time(|| Monotonic { nanos: 0 })
    }
}

impl fmt::Debug for Jobs {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Jobs").field("busy", &self.0.busy.borrow().len()).finish_non_exhaustive()
    }
}

impl Progress {
    fn stuck_work(&self, now: Monotonic) -> Option<&Work> {
        self.work.as_ref().filter(|work| {
            now.since(work.since) >= self.patience || work.wait.as_ref().is_some_and(|wait| wait.needs_operator)
        })
    }

    fn stuck(&self, now: Monotonic) -> Option<Stuck> {
        self.stuck_work(now).map(|work| self.describe(work, now))
    }

    fn describe(&self, work: &Work, now: Monotonic) -> Stuck {
        let (cause, next_step) = match &work.wait {
            Some(wait) => (wait.cause.as_str(), wait.next_step.as_str()),
            None => ("its current step has not finished", self.kind.next_step()),
        };
        Stuck {
            kind: self.kind,
            subject: self.subject.clone(),
            duration: now.since(work.since),
            cause: cause.to_owned(),
            next_step: next_step.to_owned(),
        }
    }
}

/// One piece of background work. It belongs to the shard of its [`Jobs`], and ends when it is dropped, so that a broker does
/// not report work that has passed to another one.
pub struct Job {
    board: Rc<Board>,
    progress: Rc<RefCell<Progress>>,
}

impl Job {
    /// Sets how long the job may go without advancing, for work whose steps can take longer than [`PATIENCE`].
    #[must_use]
    pub fn with_patience(self, patience: Duration) -> Self {
        self.progress.borrow_mut().patience = patience;
        self
    }

    /// Notes that the job has work to do. If it had work before, nothing changes: another attempt is not progress.
    pub fn working(&self) {
        self.change(|_, _| {});
    }

    /// Notes that the job has made progress, and has more to do.
    pub fn advanced(&self) {
        self.change(|work, now| (work.since, work.wait) = (now, None));
    }

    /// Notes that the job has nothing to do.
    pub fn idle(&self) {
        let work = self.progress.borrow_mut().work.take();
        if let Some(work) = work {
            self.board.busy.borrow_mut().remove(&work.key);
        }
    }

    /// Notes a [passing](Obstacle::passing) obstacle.
    pub fn waits_for(&self, cause: impl fmt::Display, next_step: impl fmt::Display) {
        self.report(Some(Obstacle::passing(cause, next_step)));
    }

    /// Notes a [lasting](Obstacle::lasting) obstacle.
    pub fn blocked(&self, cause: impl fmt::Display, next_step: impl fmt::Display) {
        self.report(Some(Obstacle::lasting(cause, next_step)));
    }

    /// Notes what has kept the job from finishing its work. With `None`, it is idle.
    pub fn report(&self, obstacle: Option<Obstacle>) {
        if obstacle.is_some() { self.change(|work, _| work.wait = obstacle) } else { self.idle() }
    }

    /// Returns true if the job is reported as stuck.
    pub fn is_stuck(&self) -> bool {
        self.progress.borrow().stuck_work((self.board.now)()).is_some()
    }

    fn change(&self, change: impl FnOnce(&mut Work, Monotonic)) {
        let now = (self.board.now)();
        let mut progress = self.progress.borrow_mut();
        let work = progress.work.get_or_insert_with(|| {
            let mut busy = self.board.busy.borrow_mut();
            let key = busy.last_key_value().map_or(0, |(last, _)| last + 1);
            busy.insert(key, Rc::clone(&self.progress));
            Work { key, since: now, wait: None }
        });
        change(work, now);
    }
}

impl Drop for Job {
    fn drop(&mut self) {
        self.idle();
    }
}

impl fmt::Debug for Job {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.progress.fmt(f)
    }
}
