//! Clock, entropy, tasks, and the [`Runtime`] trait that combines them with disk and network.

use crate::counters::Counters;
use crate::disk::Disk;
use crate::net::Net;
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

/// Clocks and timers.
pub trait Clock {
    /// Returns the time of the monotonic clock.
    fn now(&self) -> Monotonic;
    /// Returns the time of the wall clock, in milliseconds since the Unix epoch. This clock may jump.
    fn wall_ms(&self) -> i64;
    /// Waits at least `duration`.
    fn sleep(&self, duration: Duration) -> impl Future<Output = ()> + 'static;
}

/// Returns the output of a future, or `None` if it takes longer than `limit`. The future is polled before the timer.
pub async fn within<T>(clock: &impl Clock, limit: Duration, future: impl Future<Output = T>) -> Option<T> {
    match select(pin!(future), pin!(clock.sleep(limit))).await {
        Either::Left((output, _)) => Some(output),
        Either::Right(_) => None,
    }
}

/// Random numbers, for ids and jitter. The simulator seeds them.
pub trait Entropy {
    /// Returns 64 random bits.
    fn next_u64(&self) -> u64;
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

/// Cooperative tasks of one executor.
pub trait Tasks {
    /// Starts a task in `group`. Logs of stalls and panics contain `name`. The task may be polled before this returns:
    /// hold no `RefCell` borrow across the call.
    fn spawn<T: 'static>(
        &self,
        group: TaskGroup,
        name: &'static str,
        task: impl Future<Output = T> + 'static,
    ) -> JoinHandle<T>;

    /// Lets other ready tasks run.
    fn yield_now(&self) -> impl Future<Output = ()>;

    /// Returns true if the current task has used up its time slice.
    fn should_yield(&self) -> bool;

    /// Lets other ready tasks run if the current task has used up its time slice. Call it after each step of a loop that
    /// may have thousands.
    fn yield_if_due(&self) -> impl Future<Output = ()> {
        async move {
            if self.should_yield() {
                self.yield_now().await;
            }
        }
    }

    /// Returns the longest stall (a poll that held the core too long) between two times, with the task's name. The
    /// backend remembers only the newest stalls. Returns `None` if there was no stall, or if the backend detects none.
    fn longest_stall_between(&self, _from: Monotonic, _to: Monotonic) -> Option<(&'static str, Duration)> {
        None
    }
}

/// What a shard tells about itself, for metrics.
pub trait Meter {
    /// Returns the name of the backend: `io_uring`, `epoll` or `simulation`.
    fn backend(&self) -> &'static str;
    /// Returns the totals since the shard's start.
    fn counters(&self) -> Counters;
    /// Returns the number of stalls (polls that held the core too long) since the shard's start, and the duration of
    /// the longest one.
    fn stalled(&self) -> (u64, Duration);
}

/// All I/O of a shard. Every implementation is a handle that is cheap to clone.
pub trait Runtime: Clock + Entropy + Tasks + Meter + Disk + Net + Clone + 'static {}

impl<T: Clock + Entropy + Tasks + Meter + Disk + Net + Clone + 'static> Runtime for T {}
