//! [`SimRuntime`] with its clock, entropy and tasks. `disk.rs` and `net.rs` have its other methods.

use super::core::Core;
use super::node::NodeState;
use super::rng::nanos_of;
use crate::runtime::AnyRuntime;
use crate::{Counters, IoError, JoinHandle, Monotonic, Runtime, TaskGroup};
use std::rc::Rc;
use std::task::Poll;
use std::time::Duration;

/// The runtime of one simulated process. After a crash of the node its operations fail and its tasks are dropped: call
/// [`super::SimNode::runtime`] again after [`super::SimNode::restart`].
#[derive(Clone)]
pub(crate) struct SimRuntime {
    pub(super) core: Rc<Core>,
    pub(super) node: Rc<NodeState>,
    pub(super) incarnation: u64,
    /// The processor on which its tasks run.
    pub(super) processor: usize,
}

impl Runtime {
    /// Returns the address of the simulated node. Panics on a real machine.
    pub fn ip(&self) -> std::net::IpAddr {
        match &self.0 {
            AnyRuntime::Sim(runtime) => runtime.node.ip(),
            #[cfg(feature = "uring")]
            AnyRuntime::Linux(_) => panic!("only a simulated node has one address"),
        }
    }
}

impl std::fmt::Debug for SimRuntime {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "SimRuntime({}, incarnation {})", self.node.name, self.incarnation)
    }
}

impl SimRuntime {
    /// Returns true if the process of this runtime still runs.
    pub(super) fn is_alive(&self) -> bool {
        self.node.is_alive(self.incarnation)
    }

    /// Returns the error of an operation after the process has crashed. Only callers outside the process can get it.
    pub(super) fn dead(&self, operation: &'static str) -> IoError {
        IoError::new(operation, std::io::Error::other(format!("node {} crashed", self.node.name)))
    }

    pub(crate) fn now(&self) -> Monotonic {
        self.node.now(&self.core)
    }

    pub(crate) fn wall_ms(&self) -> i64 {
        self.node.wall_ms(&self.core)
    }

    pub(crate) fn sleep(&self, duration: Duration) -> impl Future<Output = ()> + use<> {
        let slack = self.core.rng.nanos(&(Duration::ZERO..=self.core.options.timer_slack));
        self.core.sleep(self.node.world_nanos(nanos_of(duration)).saturating_add(slack))
    }

    pub(crate) fn next_u64(&self) -> u64 {
        self.node.rng.next_u64()
    }

    pub(crate) fn spawn<T: 'static>(
        &self,
        _group: TaskGroup,
        name: &'static str,
        task: impl Future<Output = T> + 'static,
    ) -> JoinHandle<T> {
        if !self.is_alive() {
            // This happens if a destructor starts a task during the crash.
            drop(task);
            return JoinHandle::new(std::future::pending());
        }
        self.core.spawn(Some((self.node.index, self.processor)), name, task)
    }

    pub(crate) fn yield_now(&self) -> impl Future<Output = ()> {
        let mut yielded = false;
        std::future::poll_fn(move |cx| {
            if yielded {
                return Poll::Ready(());
            }
            yielded = true;
            cx.waker().wake_by_ref();
            Poll::Pending
        })
    }

    pub(crate) fn should_yield(&self) -> bool {
        self.core.rng.one_in(self.core.options.yield_one_in)
    }
}

/// The simulator counts nothing: its time is not real.
impl SimRuntime {
    pub(crate) fn backend(&self) -> &'static str {
        "simulation"
    }

    pub(crate) fn counters(&self) -> Counters {
        Counters::default()
    }

    pub(crate) fn longest_stall_between(&self, _from: Monotonic, _to: Monotonic) -> Option<(&'static str, Duration)> {
        None
    }

    pub(crate) fn stalled(&self) -> (u64, Duration) {
        (0, Duration::ZERO)
    }
}
