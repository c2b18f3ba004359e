//! [`ShardContext`], which every shard's main function gets, and the code that runs around that function.

use crate::ShardId;
use crate::mesh::{Mesh, MeshProtocol};
use crate::shutdown::{Latch, LatchHolder, Shutdown};
use coreline_io::{Runtime, TaskGroup};

/// Everything that the main function of a shard needs. Stays on its shard; cheap to clone.
pub struct ShardContext<P: MeshProtocol> {
    /// This shard.
    pub shard: ShardId,
    /// The number of shards.
    pub shards: usize,
    /// Disk, network, clock, entropy, tasks.
    pub runtime: Runtime,
    /// Calls and events to other shards.
    pub mesh: Mesh<P>,
    /// The request to stop.
    pub shutdown: Shutdown,
}

impl<P: MeshProtocol> Clone for ShardContext<P> {
    fn clone(&self) -> Self {
        Self {
            shard: self.shard,
            shards: self.shards,
            runtime: self.runtime.clone(),
            mesh: self.mesh.clone(),
            shutdown: self.shutdown.clone(),
        }
    }
}

impl<P: MeshProtocol> std::fmt::Debug for ShardContext<P> {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("ShardContext").field("shard", &self.shard).field("shards", &self.shards).finish_non_exhaustive()
    }
}

/// The latch that tells each shard when the main functions of all shards have returned.
#[derive(Clone, Debug)]
pub(crate) struct Running {
    /// Held while a main function runs.
    pub(crate) holder: LatchHolder,
    /// Opens when all holders are dropped.
    pub(crate) all_returned: Latch,
}

/// Runs one shard's main function. If it fails, asks the other shards to stop. Closes the mesh only when all main functions
/// have returned, so that a shard that stops late can still call one that stopped early.
pub(crate) async fn run_main<P, F, Fut, E>(ctx: ShardContext<P>, running: Running, main: F) -> Result<(), E>
where
    P: MeshProtocol,
    F: FnOnce(ShardContext<P>) -> Fut,
    Fut: Future<Output = Result<(), E>>,
{
    let Running { holder, all_returned } = running;
    let result = main(ctx.clone()).await;
    if result.is_err() {
        ctx.shutdown.request();
    }
    drop(holder);
    all_returned.opened().await;
    // Ends the task that waits for a shutdown request, in case there was none.
    ctx.shutdown.request();
    ctx.mesh.close();
    // Let the tasks run that `close` has woken: callers, whose calls failed, and the mesh's own tasks. They are ready
    // before the tasks that are spawned here.
    for group in TaskGroup::ALL {
        ctx.runtime.spawn(group, "shard-close", async {}).await;
    }
    result
}
