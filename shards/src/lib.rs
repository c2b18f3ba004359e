//! Shards: one executor per core, pinned to it, and the mesh that connects them. Independent of Kafka.
//!
//! * `threads::run` starts a thread with an executor on every selected core. `sim::start` starts the same shards in a
//!   simulated node. Both give each shard a [`ShardContext`].
//! * [`Mesh`]: calls and events between shards, over bounded queues. Credits prevent a deadlock of two shards that flood
//!   each other.
//! * [`HandOff`]: a connection that moves to another shard.
//! * [`Shutdown`]: a request to stop, seen by all shards. The mesh works until the last shard has stopped.
//! * [`Topology`]: hyper-threads and NUMA nodes, for the choice of cores.
//! * [`activity`]: what a shard runs, for another thread to see when it does not respond.
//! * [`Blocking`]: helper threads for work that would block a core.
//!
//! `src/docs/cores.md` in the repository describes how the broker uses its shards.

pub mod activity;
mod context;
mod cores;
mod cpu_quota;
mod credits;
mod handoff;
pub mod mesh;
mod panics;
mod shutdown;
pub mod signals;
#[cfg(feature = "sim")]
pub mod sim;
pub mod standard_error;
#[cfg(feature = "uring")]
pub mod threads;
mod topology;

pub use context::ShardContext;
pub use coreline_io::blocking::{self, Blocking};
pub use cores::{CoreError, CoreSelection};
pub use handoff::{Adopted, HandOff};
pub use mesh::{CallPermit, CallReply, Mesh, MeshClosed, MeshHandler, MeshProtocol, PostPermit, ReplyTo};
pub use panics::install_panic_hook;
pub use shutdown::{Shutdown, ShutdownHandle};
pub use topology::Topology;

/// Identifies a shard: its index among the shards of this process.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct ShardId(pub u16);

impl ShardId {
    /// Returns the shard's index.
    pub const fn index(self) -> usize {
        self.0 as usize
    }

    /// Returns the ids of all shards of a process with `count` shards.
    pub fn all(count: usize) -> impl Iterator<Item = Self> {
        (0..count).map(Self::from_index)
    }

    /// Returns the last of `count` shards.
    pub fn last(count: usize) -> Self {
        Self::from_index(count - 1)
    }

    /// Returns the shard at `index`. Panics above 65,535.
    pub fn from_index(index: usize) -> Self {
        Self(u16::try_from(index).expect("at most 65,536 shards"))
    }
}

impl std::fmt::Display for ShardId {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "{}", self.0)
    }
}
