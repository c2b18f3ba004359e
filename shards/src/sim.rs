//! Runs shards in a simulated node: all in one thread, in an order that the world's seed decides.

use crate::ShardId;
use crate::context::{Running, ShardContext, run_main};
use crate::mesh::link::{between_all, queue};
use crate::mesh::{self, Delivery, MeshProtocol, RING_CAPACITY};
use crate::shutdown::{Latch, Shutdown, ShutdownHandle};
use coreline_io::sim::SimNode;
use coreline_io::{JoinHandle, TaskGroup};

/// Shards that run in a simulated node.
#[derive(Debug)]
pub struct SimShards<E> {
    /// The handle that asks all shards to stop.
    pub shutdown: ShutdownHandle,
    mains: Vec<JoinHandle<Result<(), E>>>,
}

/// The main function of a shard failed. The other shards were asked to stop and have stopped.
#[derive(Debug, thiserror::Error)]
#[error("shard {shard}: {error}")]
pub struct SimShardError<E> {
    /// The shard; the first one if several failed.
    pub shard: ShardId,
    /// Its error.
    pub error: E,
}

impl<E> SimShards<E> {
    /// Waits until the main functions of all shards have returned. If the node crashes, waits forever. Call it from a task
    /// outside the node.
    pub async fn join(self) -> Result<(), SimShardError<E>> {
        let mut failed = None;
        for (index, main) in self.mains.into_iter().enumerate() {
            if let Err(error) = main.await {
                failed = failed.or(Some(SimShardError { shard: ShardId::from_index(index), error }));
            }
        }
        failed.map_or(Ok(()), Err)
    }
}

/// Starts shards in `node`, like [`crate::threads::run`] on cores. A crash of the node drops them. Packets of the
/// mesh arrive in order, after random delays.
pub fn start<P, F, Fut, E>(node: &SimNode, shards: usize, main: F) -> SimShards<E>
where
    P: MeshProtocol,
    F: Fn(ShardContext<P>) -> Fut + Clone + 'static,
    Fut: Future<Output = Result<(), E>> + 'static,
    E: 'static,
{
    assert!(shards > 0, "a node needs at least one shard");
    let shutdown = ShutdownHandle::new();
    let (holder, all_returned) = Latch::new();
    let mut mains = Vec::with_capacity(shards);
    for (index, links) in between_all(shards, || queue(RING_CAPACITY)).into_iter().enumerate() {
        let shard = ShardId::from_index(index);
        let runtime = node.runtime_on(index);
        let mesh = mesh::start(&runtime, shard, links, Delivery::Delayed);
        let shutdown = Shutdown::start(&runtime, shutdown.clone());
        let running = Running { holder: holder.clone(), all_returned: all_returned.clone() };
        let ctx = ShardContext::<P> { shard, shards, runtime: runtime.clone(), mesh, shutdown };
        mains.push(runtime.spawn(TaskGroup::Requests, "shard-main", run_main(ctx, running, main.clone())));
    }
    SimShards { shutdown, mains }
}
