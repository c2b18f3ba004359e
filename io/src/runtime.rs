//! [`Runtime`] with its clock, entropy and tasks. `disk.rs` and `net.rs` have its other methods.

use crate::backend::{backend, backend_future, backends};
use crate::counters::Counters;
#[cfg(feature = "uring")]
use crate::sync::OneshotReceiver;
use futures_util::future::{Either, LocalBoxFuture, select};
use std::pin::{Pin, pin};
use std::task::{Context, Poll};
use std::time::Duration;

/// A point on the monotonic clock, in nanoseconds since the start of this process or simulation.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Monotonic {
    /// Nanoseconds since the start.
    pub nanos: u64,
}

impl Monotonic {
    /// Returns the time from `earlier` to `self`; zero if `earlier` is later.
    pub fn since(self, earlier: Self) -> Duration {
        Duration::from_nanos(self.nanos.saturating_sub(earlier.nanos))
    }

    /// Returns the time since the clock's zero. State machines count in that.
    pub fn since_start(self) -> Duration {
        Duration::from_nanos(self.nanos)
    }

    /// Returns the point that is `duration` later.
    #[must_use]
    pub fn plus(self, duration: Duration) -> Self {
        Self { nanos: self.nanos.saturating_add(u64::try_from(duration.as_nanos()).unwrap_or(u64::MAX)) }
    }
}

/// Returns the output of a future, or `None` if it takes longer than `limit`. The future is polled before the timer.
pub async fn within<T>(clock: &Runtime, limit: Duration, future: impl Future<Output = T>) -> Option<T> {
    match select(pin!(future), pin!(clock.sleep(limit))).await {
        Either::Left((output, _)) => Some(output),
        Either::Right(_) => None,
    }
}

/// The scheduling group of a task; groups share a core by weight, most important first.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub enum TaskGroup {
    /// Little work that has a deadline: elections and heartbeats between nodes. With a queue of its own it does not
    /// wait behind requests.
    Cluster,
    /// Reads, handles and answers requests.
    Requests,
    /// Work that a request waits for: group commits, replication.
    Replication,
    /// Moves data from memory to its final files.
    Flush,
    /// Recovery and upkeep.
    Background,
}

impl TaskGroup {
    /// All groups, most important first.
    pub const ALL: [Self; 5] = [Self::Cluster, Self::Requests, Self::Replication, Self::Flush, Self::Background];

    /// Returns the group's share of a busy core, relative to the other groups.
    pub const fn shares(self) -> usize {
        match self {
            Self::Cluster | Self::Requests => 1000,
            Self::Replication => 800,
            Self::Flush => 300,
            Self::Background => 100,
        }
    }
}

/// The result of a spawned task. Dropping this does not cancel the task.
pub struct JoinHandle<T>(LocalBoxFuture<'static, T>);

impl<T> JoinHandle<T> {
    /// Wraps the backend's handle. The future must return the task's output, and dropping it must not cancel the task.
    pub fn new(inner: impl Future<Output = T> + 'static) -> Self {
        Self(Box::pin(inner))
    }

    /// Returns the handle of a task that sends its output to `output`. If an executor that ends has dropped the task,
    /// there will be no output, and the handle waits forever.
    #[cfg(feature = "uring")]
    pub(crate) fn receiving(output: OneshotReceiver<T>) -> Self
    where
        T: 'static,
    {
        Self::new(async move {
            match output.await {
                Some(output) => output,
                None => std::future::pending().await,
            }
        })
    }
}

impl<T> std::fmt::Debug for JoinHandle<T> {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("JoinHandle")
    }
}

impl<T> Future for JoinHandle<T> {
    type Output = T;

    fn poll(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<T> {
        self.0.as_mut().poll(cx)
    }
}

/// All I/O of a shard: clock, entropy, tasks, disk and network. A handle that is cheap to clone, and stays on its executor.
#[derive(Clone, Debug)]
pub struct Runtime(pub(crate) AnyRuntime);

backends!(#[derive(Clone, Debug)] Runtime(AnyRuntime): LinuxRuntime, SimRuntime);

impl Runtime {
    /// Returns the time of the monotonic clock.
    #[inline]
    pub fn now(&self) -> Monotonic {
        backend!(AnyRuntime, &self.0, inner => inner.now())
    }

    /// Returns the time of the wall clock, in milliseconds since the Unix epoch. This clock may jump.
    pub fn wall_ms(&self) -> i64 {
        backend!(AnyRuntime, &self.0, inner => inner.wall_ms())
    }

    /// Waits at least `duration`.
    pub fn sleep(&self, duration: Duration) -> impl Future<Output = ()> + use<> {
        backend_future!(AnyRuntime, &self.0, inner => inner.sleep(duration))
    }

    /// Returns 64 random bits.
    pub fn next_u64(&self) -> u64 {
        backend!(AnyRuntime, &self.0, inner => inner.next_u64())
    }

    /// Starts a task in `group`. Logs of stalls and panics contain `name`. The task may be polled before this returns:
    /// hold no `RefCell` borrow across the call.
    pub fn spawn<T: 'static>(
        &self,
        group: TaskGroup,
        name: &'static str,
        task: impl Future<Output = T> + 'static,
    ) -> JoinHandle<T> {
        backend!(AnyRuntime, &self.0, inner => inner.spawn(group, name, task))
    }

    /// Lets other ready tasks run.
    pub fn yield_now(&self) -> impl Future<Output = ()> {
        backend_future!(AnyRuntime, &self.0, inner => inner.yield_now())
    }

    /// Returns true if the current task has used up its time slice.
    pub fn should_yield(&self) -> bool {
        backend!(AnyRuntime, &self.0, inner => inner.should_yield())
    }

    /// Lets other ready tasks run if the current task has used up its time slice. Call it after each step of a loop that
    /// may have thousands.
    pub async fn yield_if_due(&self) {
        if self.should_yield() {
            self.yield_now().await;
        }
    }

    /// Returns the longest stall (a poll that held the core too long) between two times, with the task's name. The
    /// backend remembers only the newest stalls. Returns `None` if there was no stall, or if the backend detects none.
    pub fn longest_stall_between(&self, from: Monotonic, to: Monotonic) -> Option<(&'static str, Duration)> {
        backend!(AnyRuntime, &self.0, inner => inner.longest_stall_between(from, to))
    }

    /// Returns the name of the backend: `io_uring`, `epoll` or `simulation`.
    pub fn backend(&self) -> &'static str {
        backend!(AnyRuntime, &self.0, inner => inner.backend())
    }

    /// Returns the totals since the shard's start.
    pub fn counters(&self) -> Counters {
        backend!(AnyRuntime, &self.0, inner => inner.counters())
    }

    /// Returns the number of stalls (polls that held the core too long) since the shard's start, and the duration of
    /// the longest one.
    pub fn stalled(&self) -> (u64, Duration) {
        backend!(AnyRuntime, &self.0, inner => inner.stalled())
    }
}
