//! The deterministic backend: several nodes in one thread, a virtual clock, and one seed that decides everything random.
//!
//! ```
//! use coreline_io::sim::{SimOptions, SimWorld};
//! use coreline_io::{BLOCK, OpenOptions};
//! use bytes::Bytes;
//! use std::path::Path;
//!
//! let world = SimWorld::new(42, SimOptions::default());
//! let node = world.node("a");
//! let path = Path::new("/data/journal");
//! let options = OpenOptions { create: true, ..OpenOptions::default() };
//!
//! let rt = node.runtime();
//! world.block_on(async {
//!     let file = rt.open(path, options).await.unwrap();
//!     rt.sync_dir(Path::new("/data")).await.unwrap();          // the file's name is durable
//!     file.write_at(0, &[Bytes::from(vec![1; BLOCK])]).await.unwrap();
//!     file.sync_data().await.unwrap();                         // the first block is durable
//!     file.write_at(BLOCK as u64, &[Bytes::from(vec![2; BLOCK])]).await.unwrap();
//! });
//! node.crash();                                                // power loss: the second block may be torn
//! node.restart();
//!
//! let contents = node.file_contents(path).unwrap();
//! assert!(contents[..BLOCK].iter().all(|&b| b == 1));
//! assert!(contents[BLOCK..].chunks(512).all(|sector| sector == [0; 512] || sector == [2; 512]));
//! ```
//!
//! # What is modelled
//!
//! * **Time** is virtual. When no task is ready, it jumps to the next timer or completion. (After 10,000 polls without
//!   such a jump, each poll costs a microsecond, so that a task that spins until some time gets there.) Ready tasks are
//!   polled in random order, whatever their group. `should_yield` is true at random. The same seed, options and program
//!   give the same run; compare [`SimWorld::trace_hash`] to check it.
//! * **Disk**: each node has one, with sparse files of 4 KiB pages. A write takes effect at a random moment before it
//!   completes.
//!   - A power loss keeps any subset of the 512-byte sectors of writes that no completed `sync_data` covers, including
//!     writes in flight. Of the changes to a file's size since then (appends, truncations), it keeps the first n and
//!     loses the rest, with a random n; data past the resulting size is lost. The same applies to the creations,
//!     renames and removals in a directory since its last `sync_dir`.
//!   - After a failed sync, the changes it covered stay uncertain, even if a later sync succeeds.
//!   - `kill -9` ([`CrashKind::Kill`]) keeps everything that took effect and may tear writes in flight. Changes that were
//!     not synced can still be lost in a later power loss.
//! * **Disk faults**: errors, slow operations, operations that never return, a full device, flipped bits
//!   ([`DiskFaults`], [`SimNode::flip_bit`]).
//! * **Clocks** of a node can jump (the wall clock), and be faster or slower than the world's.
//! * **Processes** can be paused ([`SimNode::pause`]): their connections stay open, and nobody answers.
//! * **Network**: ordered streams with delay, a bounded buffer in each direction, short reads and writes. The delay between
//!   two nodes can grow.
//!   - A partition holds back all sent bytes until it heals, as retransmission would; neither side gets an error. Bytes of
//!     a connection that is aborted meanwhile are lost.
//!   - A crash resets the node's connections. If a partition hides the reset, the other side keeps a half-open connection
//!     until it sends something after the partition has healed. Bytes that arrived before a reset stay readable.
//!   - Connecting to a node that is down is refused; connecting through a partition times out.
//!   - If several listeners share an address, a random one gets each connection.
//! * **Exit**: a process that ends itself ([`exit_node`]) takes its node down as `kill -9` does.
//!
//! # What is not modelled
//!
//! * A rename between two directories is durable at once, with all earlier changes of both directories.
//! * A file uses as much space as its size, holes included. A node has one file system.
//! * `sync_dir` makes the names in a directory durable, but not the directory's own name in its parent.
//! * CPU time costs nothing, and scheduling groups have no weight.
//! * Within a connection, packets are never lost for good, reordered or corrupted.
//! * After a crash, calls from outside the node through its old handles return an error.

mod core;
mod disk;
mod faults;
mod image;
mod net;
mod node;
mod objects;
mod rng;
mod runtime;
mod seeds;
#[cfg(test)]
mod tests;
mod tree;

pub use self::core::polled_node;
pub(crate) use disk::{SimFile, SimLock};
pub use faults::{DiskFaults, DiskOp};
pub(crate) use net::{SimListener, SimParcel, SimStream};
pub use node::SimNode;
pub use objects::{ObjectFaults, SimBucket, SimObjects};
pub use rng::SimRng;
pub(crate) use runtime::SimRuntime;
pub use seeds::{run_seeds, seeds};

use self::core::Core;
use self::node::NodeState;
use crate::{JoinHandle, Monotonic};
use std::ops::RangeInclusive;
use std::rc::Rc;
use std::time::Duration;

/// The way in which a process dies.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum CrashKind {
    /// The machine loses power: data that was not synced may be lost or torn.
    PowerLoss,
    /// `kill -9`: completed writes survive; writes in flight may be torn.
    Kill,
}

/// The exit code and message of a process that ended itself.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct NodeExit {
    /// The exit code.
    pub code: i32,
    /// The message that the process gave.
    pub message: String,
}

/// Settings of a simulated world. The defaults are a fast disk, a local network, and power losses as crashes.
#[derive(Clone, Debug)]
pub struct SimOptions {
    /// The kind of crash that [`SimNode::crash`] causes.
    pub crash: CrashKind,
    /// How long a read takes.
    pub disk_read: RangeInclusive<Duration>,
    /// How long a write takes.
    pub disk_write: RangeInclusive<Duration>,
    /// How long a sync takes.
    pub disk_sync: RangeInclusive<Duration>,
    /// How long opening, renaming, listing and the like take.
    pub disk_meta: RangeInclusive<Duration>,
    /// One in this many disk operations takes ten times as long; 0 for none.
    pub disk_slow_one_in: u64,
    /// Panic if a file is written after a failed sync: the process should have stopped.
    pub assert_no_write_after_failed_sync: bool,
    /// One-way delay between two nodes.
    pub net_delay: RangeInclusive<Duration>,
    /// One-way delay of a connection within a node.
    pub loopback_delay: RangeInclusive<Duration>,
    /// Unread bytes in one direction of a connection that make the sender wait.
    pub socket_buffer_bytes: usize,
    /// One in this many socket reads and writes transfers fewer bytes than possible; 0 for none.
    pub short_io_one_in: u64,
    /// How long a connection attempt through a partition takes to fail.
    pub connect_timeout: Duration,
    /// The longest delay of a timer past its time.
    pub timer_slack: Duration,
    /// `should_yield` is true once in this many calls; 0 for never.
    pub yield_one_in: u64,
    /// The wall clock's time at the start, in milliseconds since the Unix epoch.
    pub wall_ms_start: i64,
    /// A run that needs more polls than this fails.
    pub steps_max: Option<u64>,
}

impl Default for SimOptions {
    fn default() -> Self {
        let micros = |from, to| Duration::from_micros(from)..=Duration::from_micros(to);
        Self {
            crash: CrashKind::PowerLoss,
            disk_read: micros(40, 150),
            disk_write: micros(20, 120),
            disk_sync: micros(50, 300),
            disk_meta: micros(2, 60),
            disk_slow_one_in: 64,
            assert_no_write_after_failed_sync: false,
            net_delay: micros(30, 300),
            loopback_delay: micros(5, 40),
            socket_buffer_bytes: 64 * 1024,
            short_io_one_in: 4,
            connect_timeout: Duration::from_secs(5),
            timer_slack: Duration::from_micros(50),
            yield_one_in: 8,
            wall_ms_start: 1_767_225_600_000,
            steps_max: Some(50_000_000),
        }
    }
}

/// Simulated nodes and their network, driven by one seed. See the [module](self).
///
/// Dropping it ends all tasks. Nodes and runtimes that were taken from it must not be used afterwards.
pub struct SimWorld {
    core: Rc<Core>,
}

impl std::fmt::Debug for SimWorld {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "SimWorld(seed {}, {})", self.core.seed, self.core)
    }
}

impl SimWorld {
    /// Creates an empty world.
    pub fn new(seed: u64, options: SimOptions) -> Self {
        Self { core: Core::new(seed, options) }
    }

    /// Returns the seed.
    pub fn seed(&self) -> u64 {
        self.core.seed
    }

    /// Returns the node with this name. Creates and starts it if it does not exist.
    pub fn node(&self, name: &str) -> SimNode {
        let mut nodes = self.core.nodes.borrow_mut();
        let known = nodes.iter().find(|n| n.name == name).cloned();
        let state = known.unwrap_or_else(|| {
            let node = Rc::new(NodeState::new(nodes.len(), name, self.core.rng.fork()));
            nodes.push(node.clone());
            node
        });
        SimNode { core: self.core.clone(), state }
    }

    /// Returns a handle that a task of this world may own, such as the driver of a test.
    pub fn handle(&self) -> SimHandle {
        SimHandle { core: self.core.clone() }
    }

    /// Runs the world until `future` completes. All other tasks stay where they are and continue in the next call.
    ///
    /// # Panics
    /// If a task panics, if no task can ever run again, or if the run takes too many steps. The last two messages list the
    /// unfinished tasks.
    pub fn block_on<T>(&self, future: impl Future<Output = T>) -> T {
        self.core.block_on(future)
    }

    /// Runs the world for `duration` of virtual time.
    pub fn run_for(&self, duration: Duration) {
        self.core.block_on(self.core.sleep(rng::nanos_of(duration)));
    }

    /// Starts a task that belongs to no node, so that it survives crashes.
    pub fn spawn<T: 'static>(&self, name: &'static str, task: impl Future<Output = T> + 'static) -> JoinHandle<T> {
        self.core.spawn(None, name, task)
    }

    /// Returns the virtual time.
    pub fn now(&self) -> Monotonic {
        self.core.now()
    }

    /// Returns the number of polls so far.
    pub fn steps(&self) -> u64 {
        self.core.steps()
    }

    /// Returns a hash of all events so far and their order. Two runs with the same hash were the same.
    pub fn trace_hash(&self) -> u64 {
        self.core.trace_hash()
    }

    /// Returns a random number generator for the driver of a test. Drawing from it does not change the world's own
    /// choices.
    pub fn rng(&self) -> SimRng {
        self.core.rng.fork()
    }

    /// Partitions two nodes in both directions.
    pub fn partition(&self, a: &SimNode, b: &SimNode) {
        self.handle().partition(a, b);
    }

    /// Holds back everything that `from` sends to `to`.
    pub fn partition_one_way(&self, from: &SimNode, to: &SimNode) {
        self.handle().partition_one_way(from, to);
    }

    /// Heals the partition between two nodes in both directions.
    pub fn heal(&self, a: &SimNode, b: &SimNode) {
        self.handle().heal(a, b);
    }
}

impl Drop for SimWorld {
    fn drop(&mut self) {
        self.core.close();
    }
}

/// A handle that controls a [`SimWorld`] from one of its tasks.
#[derive(Clone)]
pub struct SimHandle {
    core: Rc<Core>,
}

impl std::fmt::Debug for SimHandle {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "SimHandle(seed {}, {})", self.core.seed, self.core)
    }
}

impl SimHandle {
    /// Starts a task that belongs to no node.
    pub fn spawn<T: 'static>(&self, name: &'static str, task: impl Future<Output = T> + 'static) -> JoinHandle<T> {
        self.core.spawn(None, name, task)
    }

    /// Waits for `duration` of virtual time.
    pub fn sleep(&self, duration: Duration) -> impl Future<Output = ()> + 'static {
        self.core.sleep(rng::nanos_of(duration))
    }

    /// Returns the virtual time.
    pub fn now(&self) -> Monotonic {
        self.core.now()
    }

    /// Partitions two nodes in both directions.
    pub fn partition(&self, a: &SimNode, b: &SimNode) {
        self.partition_one_way(a, b);
        self.partition_one_way(b, a);
    }

    /// Holds back everything that `from` sends to `to`.
    pub fn partition_one_way(&self, from: &SimNode, to: &SimNode) {
        self.core.net.cut(from.state.index, to.state.index);
    }

    /// Heals the partition between two nodes in both directions.
    pub fn heal(&self, a: &SimNode, b: &SimNode) {
        self.core.net.heal(&self.core, a.state.index, b.state.index);
        self.core.net.heal(&self.core, b.state.index, a.state.index);
    }

    /// Has a firewall forget the idle connections between two nodes. It drops their packets, and new connections work.
    pub fn forget_idle_connections(&self, a: &SimNode, b: &SimNode) {
        self.core.net.forget_idle(&self.core, a.state.index, b.state.index);
    }

    /// Makes everything that two nodes send to each other take `extra` longer than usual; zero ends this. Bytes that are
    /// on their way keep their delay, and later ones do not overtake them.
    pub fn slow_down(&self, a: &SimNode, b: &SimNode, extra: Duration) {
        let (a, b, extra) = (a.state.index, b.state.index, rng::nanos_of(extra));
        self.core.net.slow_down(a, b, extra);
        self.core.net.slow_down(b, a, extra);
    }
}

/// Ends the calling simulated process, as `std::process::exit` does for a real one. The node crashes as with
/// [`CrashKind::Kill`], and [`SimNode::exited`] returns the exit code. A call from a task without a node fails the run.
pub fn exit_node(code: i32, message: impl Into<String>) -> ! {
    std::panic::resume_unwind(Box::new(NodeExit { code, message: message.into() }))
}
