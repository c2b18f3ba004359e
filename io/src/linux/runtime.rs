//! [`LinuxRuntime`] with its clock, entropy, tasks and counters.

use super::clock;
use super::options::Backend;
use super::sockets::Sockets;
use super::stalls::Stalls;
use crate::counters::{CounterCells, Counters};
use crate::epoll::EpollRuntime;
use crate::error::{IoError, IoResult};
use crate::runtime::{AnyRuntime, JoinHandle, Monotonic, Runtime, TaskGroup};
use crate::sync::oneshot;
use crate::uring::UringRuntime;
use futures_util::future::{Either, LocalBoxFuture};
use std::rc::Rc;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

/// All I/O of a shard on a real machine. A handle that stays on its executor.
///
/// One type for both backends, so that everything above is compiled once. A call costs one comparison more.
#[derive(Clone, Debug)]
pub(crate) enum LinuxRuntime {
    /// On io_uring.
    Uring(UringRuntime),
    /// On an epoll set and helper threads.
    Epoll(EpollRuntime),
}

/// Evaluates an expression with the runtime of the backend in use.
macro_rules! with_backend {
    ($self:expr, $runtime:ident => $result:expr) => {
        match $self {
            $crate::linux::LinuxRuntime::Uring($runtime) => $result,
            $crate::linux::LinuxRuntime::Epoll($runtime) => $result,
        }
    };
}
pub(super) use with_backend;

impl From<UringRuntime> for Runtime {
    fn from(runtime: UringRuntime) -> Self {
        LinuxRuntime::Uring(runtime).into()
    }
}

impl From<EpollRuntime> for Runtime {
    fn from(runtime: EpollRuntime) -> Self {
        LinuxRuntime::Epoll(runtime).into()
    }
}

impl Runtime {
    /// Returns the number of unfinished tasks. Panics in the simulation, which does not count them by shard.
    pub fn tasks(&self) -> usize {
        match &self.0 {
            AnyRuntime::Linux(runtime) => with_backend!(runtime, runtime => runtime.tasks()),
            #[cfg(feature = "sim")]
            AnyRuntime::Sim(_) => panic!("only a real runtime counts its tasks"),
        }
    }
}

impl LinuxRuntime {
    pub(super) fn cells(&self) -> &CounterCells {
        with_backend!(self, runtime => runtime.counters())
    }

    fn stalls(&self) -> &Stalls {
        with_backend!(self, runtime => runtime.stalls())
    }

    /// Returns this shard's sockets.
    pub(super) fn sockets(&self) -> IoResult<Rc<Sockets>> {
        with_backend!(self, runtime => runtime.sockets()).map_err(|cause| IoError::new("epoll", cause))
    }
}

/// The longest sleep: a century. glommio's timers cannot represent every time.
const SLEEP_MAX: Duration = Duration::from_secs(100 * 365 * 86_400);

impl LinuxRuntime {
    #[inline]
    pub(crate) fn now(&self) -> Monotonic {
        clock::now()
    }

    pub(crate) fn wall_ms(&self) -> i64 {
        match SystemTime::now().duration_since(UNIX_EPOCH) {
            Ok(since) => i64::try_from(since.as_millis()).unwrap_or(i64::MAX),
            // The host's clock is before 1970: report it as it is.
            Err(before) => -i64::try_from(before.duration().as_millis()).unwrap_or(i64::MAX),
        }
    }

    pub(crate) fn sleep(&self, duration: Duration) -> impl Future<Output = ()> + use<> {
        let duration = duration.min(SLEEP_MAX);
        match self {
            Self::Uring(runtime) => Either::Left(runtime.sleep(duration)),
            Self::Epoll(runtime) => Either::Right(runtime.sleep(duration)),
        }
    }

    pub(crate) fn next_u64(&self) -> u64 {
        with_backend!(self, runtime => runtime.entropy()).next_u64()
    }

    pub(crate) fn spawn<T: 'static>(
        &self,
        group: TaskGroup,
        name: &'static str,
        task: impl Future<Output = T> + 'static,
    ) -> JoinHandle<T> {
        let (sender, receiver) = oneshot();
        // Both backends keep tasks in boxes. With the box made here, they are compiled once, not once for each task.
        let task: LocalBoxFuture<'static, ()> = Box::pin(async move { sender.send(task.await) });
        with_backend!(self, runtime => runtime.start(group, name, task));
        JoinHandle::receiving(receiver)
    }

    pub(crate) async fn yield_now(&self) {
        with_backend!(self, runtime => runtime.yield_now().await);
    }

    pub(crate) fn should_yield(&self) -> bool {
        with_backend!(self, runtime => runtime.should_yield())
    }

    pub(crate) fn longest_stall_between(&self, from: Monotonic, to: Monotonic) -> Option<(&'static str, Duration)> {
        self.stalls().longest_between(from, to).map(|stall| (stall.task, stall.took))
    }

    pub(crate) fn backend(&self) -> &'static str {
        let backend = match self {
            Self::Uring(_) => Backend::Uring,
            Self::Epoll(_) => Backend::Epoll,
        };
        backend.name()
    }

    pub(crate) fn counters(&self) -> Counters {
        self.cells().snapshot()
    }

    pub(crate) fn stalled(&self) -> (u64, Duration) {
        (self.stalls().count(), self.stalls().longest())
    }
}
