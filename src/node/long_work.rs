//! Runs computations that cannot be divided into short steps on the node's helper threads.
//!
//! Coordinators have 1 thread for every 8 shards, at least 1 and at most 4. Other work has as many, and runs in the
//! order of its arrival.

use coreline_io::sync::Semaphore;
use coreline_io::{Blocking, Runtime};
use coreline_security::time_quota::TimeQuota;
use std::any::Any;
use std::rc::Rc;

/// Work on fewer entries, such as partitions, stays on the core, so that it does not wait behind the long work of others.
pub const ENTRIES_ON_CORE_MAX: usize = 512;

/// The result of any job. With its type erased, the pool's queues are compiled once instead of once for each caller.
type Output = Box<dyn Any + Send>;

/// The long computations of one shard. They run one at a time, so the clients of a shard occupy at most one helper thread.
#[derive(Debug)]
pub struct LongWork {
    helpers: Blocking,
    turn: Rc<Semaphore>,
}

impl LongWork {
    /// Creates the queue of a shard.
    pub fn new(helpers: Blocking) -> Self {
        Self { helpers, turn: Semaphore::new(1) }
    }

    /// Returns the result of `work`. Its time counts towards `quota`, as if it had held the core.
    pub async fn run<T: Send + 'static>(
        &self,
        clock: &Runtime,
        quota: TimeQuota,
        work: impl FnOnce() -> T + Send + 'static,
    ) -> T {
        let output = Box::pin(self.run_any(clock, quota, Box::new(move || Box::new(work())))).await;
        *output.downcast().expect("the job returns its own type")
    }

    /// Keeps all work waiting while the result lives.
    #[doc(hidden)] // For the tests of other crates.
    pub fn occupy(&self) -> coreline_io::sync::Permit {
        self.turn.try_acquire(1).expect("no work runs")
    }

    async fn run_any(&self, clock: &Runtime, quota: TimeQuota, job: Box<dyn FnOnce() -> Output + Send>) -> Output {
        let _turn = self.turn.acquire(1).await;
        let (output, took) = self.helpers.run_timed(job).await.expect("a panic ends the process");
        let now = clock.now().nanos;
        quota.count_since(now.saturating_sub(took.as_nanos() as u64), || now);
        output
    }
}
