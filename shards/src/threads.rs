//! Runs shards on threads: one per selected core, pinned to it, with an executor.
//!
//! A shard is pinned before it allocates its buffers, so Linux places them on its NUMA node, unless the process has
//! another memory policy.

use crate::context::{Running, ShardContext, run_main};
use crate::cores::inherited_cores;
use crate::cpu_quota::Quota;
use crate::mesh::link::{LinkReceiver, LinkSender, between_all};
use crate::mesh::ring::{RingReceiver, RingSender, ring};
use crate::mesh::{Delivery, MeshProtocol, Packet, RING_CAPACITY};
use crate::panics::AbortOnPanic;
use crate::shutdown::{Latch, Shutdown, ShutdownHandle};
use crate::{CoreError, CoreSelection, ShardId, mesh, signals};
use core_affinity::CoreId;
use coreline_io::blocking::with_thread_advice;
use coreline_io::epoll::EpollRuntime;
use coreline_io::linux::{Backend, DurableWrites, LinuxOptions, io_memory_per_shard};
use coreline_io::uring::UringRuntime;
use coreline_io::{Runtime, file_system, kernel};
use futures_util::future::LocalBoxFuture;
use glommio::{LocalExecutor, LocalExecutorBuilder, Placement};
use std::sync::mpsc;
use std::time::Duration;

/// The options of [`run`].
#[derive(Clone, Debug)]
pub struct ShardsOptions {
    /// The cores to run on.
    pub cores: CoreSelection,
    /// True if other processes select from the same cores, as containers do. All would select the same ones, so shards are
    /// not pinned if `cores` leaves a choice.
    pub shares_host: bool,
    /// The NUMA nodes whose cores are preferred, if `cores` leaves a choice: those of the disks.
    pub near: Vec<u32>,
    /// The number of shards; `None` for one per core. If there are more shards than cores, several share a core.
    pub shards: Option<usize>,
    /// How the shards do their I/O.
    pub backend: Backend,
    /// With io_uring: the time that an idle shard spins in its rings before it sleeps; `None` to sleep at once. On
    /// dedicated cores about 50 µs make a call between shards ten times as fast.
    pub spin: Option<Duration>,
    /// With io_uring: bytes registered with each executor's rings for direct I/O; `None` for as many as the limit of
    /// locked memory allows.
    pub io_memory: Option<usize>,
    /// With io_uring: entries of each executor's submission rings.
    pub ring_depth: usize,
    /// The handle that asks all shards to stop. Keep a clone of it to stop them from outside.
    pub shutdown: ShutdownHandle,
    /// Options of each shard's runtime.
    pub runtime: LinuxOptions,
}

impl Default for ShardsOptions {
    fn default() -> Self {
        Self {
            cores: CoreSelection::All,
            shares_host: false,
            near: Vec::new(),
            shards: None,
            backend: Backend::default(),
            spin: None,
            io_memory: None,
            ring_depth: 128,
            shutdown: ShutdownHandle::new(),
            runtime: LinuxOptions::default(),
        }
    }
}

impl ShardsOptions {
    /// Returns the core of each shard.
    pub fn core_of_each_shard(&self) -> Result<Vec<usize>, CoreError> {
        let cores = self.cores.resolve_near(&self.near)?;
        Ok(cores.iter().copied().cycle().take(self.shards.unwrap_or(cores.len())).collect())
    }

    /// Returns true if each shard is pinned to its core.
    fn pins(&self) -> Result<bool, CoreError> {
        let is_choice = self.shares_host && !matches!(self.cores, CoreSelection::List(_));
        Ok(!is_choice || self.cores.resolve()?.len() == inherited_cores()?.len())
    }
}

/// The reason why the shards did not start, or the error of a shard.
#[derive(Debug, thiserror::Error)]
pub enum ShardsError<E> {
    /// The selection of cores is invalid.
    #[error(transparent)]
    Cores(#[from] CoreError),
    /// The kernel's io_uring lacks operations that executors need.
    #[error("{0}")]
    Kernel(std::io::Error),
    /// A shard's thread could not be created.
    #[error("shard {shard} on core {core}: cannot create a thread: {cause}")]
    Thread {
        /// The shard.
        shard: ShardId,
        /// Its core.
        core: usize,
        /// The error of the operating system.
        cause: std::io::Error,
    },
    /// A shard's executor could not be created.
    #[error("shard {shard} on core {core}: the executor did not start: {cause}")]
    Executor {
        /// The shard.
        shard: ShardId,
        /// Its core.
        core: usize,
        /// The error message.
        cause: String,
    },
    /// The main function of a shard failed. The other shards were asked to stop and have stopped.
    #[error("shard {shard}: {error}")]
    Main {
        /// The shard; the first one if several failed.
        shard: ShardId,
        /// Its error.
        error: E,
    },
}

/// Starts the shards, runs `main` on each of them, and blocks until all have returned.
///
/// If `main` fails on one shard, the others are asked to stop and the error is returned. A panic on a shard's thread aborts
/// the process. Shard threads receive no signals; see [`crate::signals::on_terminate`].
pub fn run<P, F, Fut, E>(options: ShardsOptions, main: F) -> Result<(), ShardsError<E>>
where
    P: MeshProtocol,
    F: Fn(ShardContext<P>) -> Fut + Send + Clone + 'static,
    Fut: Future<Output = Result<(), E>> + 'static,
    E: Send + 'static,
{
    let (cores, pins) = (options.core_of_each_shard()?, options.pins()?);
    if !pins {
        tracing::info!("the shards are not pinned, because the host is shared; a list of cores pins them");
    }
    if options.backend == Backend::Uring {
        kernel::check_operations().map_err(ShardsError::Kernel)?;
    }
    if let (CoreSelection::All, Some(quota)) = (&options.cores, Quota::of_process()) {
        let (cpus, shards) = (quota.cpus(), cores.len());
        tracing::info!(cpus, shards, "the cgroup CPU quota limits the number of shards");
    }
    if let Some(directory) = &options.runtime.data_dir {
        file_system::warn_of(directory);
    }
    let io_memory = options.io_memory.unwrap_or_else(|| io_memory_per_shard(cores.len()));
    let (holder, all_returned) = Latch::new();
    let (report, reports) = mpsc::channel();
    let mut start_signals = Vec::with_capacity(cores.len());
    let mut threads = Vec::with_capacity(cores.len());
    let mut failed = None;
    let rings = between_all(cores.len(), || ring::<Packet<P>>(RING_CAPACITY));
    for ((index, &core), ends) in cores.iter().enumerate().zip(rings) {
        let shard = ShardId::from_index(index);
        let running = Running { holder: holder.clone(), all_returned: all_returned.clone() };
        let (start, started) = mpsc::channel();
        let (options, main, report) = (options.clone(), main.clone(), report.clone());
        let thread = std::thread::Builder::new().name(format!("coreline-shard-{shard}")).spawn(move || {
            let _abort = AbortOnPanic;
            signals::block_in_this_thread();
            let executor = match Executor::create(shard, core, pins, io_memory, &options) {
                Ok(executor) => executor,
                Err(error) => {
                    let _ = report.send(Some(error));
                    return Ok(());
                }
            };
            let _ = report.send(None);
            // Wait until all shards have an executor: a shard could wait forever for a peer that failed to start.
            if started.recv().is_err() {
                return Ok(());
            }
            let ShardsOptions { runtime: options, shutdown, .. } = options;
            coreline_io::allocations::with_free_lists(|| {
                executor.run(options, |runtime| Box::pin(shard_main(runtime, shard, ends, running, shutdown, main)))
            })
        });
        match thread {
            Ok(thread) => threads.push((shard, thread)),
            Err(cause) => {
                failed = Some(ShardsError::Thread { shard, core, cause: with_thread_advice(cause) });
                break;
            }
        }
        start_signals.push(start);
    }
    drop((holder, all_returned));
    for report in reports.iter().take(threads.len()) {
        failed = failed.or_else(|| report.map(|(shard, core, cause)| ShardsError::Executor { shard, core, cause }));
    }
    if failed.is_none() {
        for start in &start_signals {
            let _ = start.send(());
        }
    }
    drop(start_signals);
    for (shard, thread) in threads {
        let result = thread.join().expect("a shard that panics aborts the process");
        if let Err(error) = result {
            failed = failed.or(Some(ShardsError::Main { shard, error }));
        }
    }
    failed.map_or(Ok(()), Err)
}

/// glommio's time slice. It is long because glommio would sleep, although tasks are ready, if this timer ended before the
/// first task of a round has run. The runtime has its own time slices (`uring/slice.rs` of `coreline-io`).
const PREEMPT_TIMER: Duration = Duration::from_secs(10);

type StartFailure = (ShardId, usize, String);

/// The executor of a shard's thread.
enum Executor {
    Uring(LocalExecutor, Box<DurableWrites>),
    Epoll(EpollRuntime),
}

impl Executor {
    /// Pins the calling thread to its core if `pins`, and creates its executor.
    fn create(
        shard: ShardId,
        core: usize,
        pins: bool,
        io_memory: usize,
        options: &ShardsOptions,
    ) -> Result<Self, StartFailure> {
        // Pin the thread here; threads that it creates inherit this. glommio's own pinning reads the machine's topology
        // from sysfs and panics if that is not readable. It comes first, because Linux puts a page on the NUMA node of
        // the thread that first touches it.
        if pins && !core_affinity::set_for_current(CoreId { id: core }) {
            let cause = std::io::Error::last_os_error();
            return Err((shard, core, format!("cannot pin the thread to its core: {cause}")));
        }
        match options.backend {
            Backend::Uring => {
                let no_thread = |cause| (shard, core, format!("cannot create a thread for durable writes: {cause}"));
                let durable = DurableWrites::start().map_err(no_thread)?;
                Ok(Self::Uring(glommio_executor(shard, core, io_memory, options)?, Box::new(durable)))
            }
            Backend::Epoll => {
                let created = EpollRuntime::new(options.runtime.clone());
                created.map(Self::Epoll).map_err(|cause| (shard, core, cause.to_string()))
            }
        }
    }

    /// Runs `main` to its end, then drops all tasks: listening sockets that they hold must not outlive the shard. The
    /// future is boxed so that it is compiled once, not once for each executor.
    fn run<T>(self, options: LinuxOptions, main: impl FnOnce(Runtime) -> LocalBoxFuture<'static, T>) -> T {
        match self {
            Self::Uring(executor, durable) => {
                let (result, has_ended) = executor.run(async {
                    let runtime = UringRuntime::new(options, *durable);
                    let result = runtime.attend(main(runtime.clone().into())).await;
                    (result, runtime.finish().await)
                });
                if !has_ended {
                    tracing::warn!("the disk is not responding; exiting without waiting for pending I/O");
                    std::mem::forget(executor);
                }
                result
            }
            Self::Epoll(runtime) => runtime.block_on(main(runtime.clone().into())),
        }
    }
}

fn glommio_executor(
    shard: ShardId,
    core: usize,
    io_memory: usize,
    options: &ShardsOptions,
) -> Result<LocalExecutor, StartFailure> {
    // glommio panics if it cannot create its thread for blocking calls: check that one more thread is possible.
    let probe = std::thread::Builder::new().spawn(|| {}).map(std::thread::JoinHandle::join).map_err(with_thread_advice);
    probe
        .map_err(|cause| (shard, core, format!("cannot create a thread for blocking calls: {cause}")))?
        .expect("an empty thread does not panic");
    let mut builder = LocalExecutorBuilder::new(Placement::Unbound)
        .name(&format!("coreline-shard-{shard}"))
        .io_memory(io_memory)
        .ring_depth(options.ring_depth)
        .preempt_timer(PREEMPT_TIMER);
    if let Some(spin) = options.spin {
        builder = builder.spin_before_park(spin);
    }
    builder.make().map_err(|cause| (shard, core, cause.to_string()))
}

async fn shard_main<P, F, Fut, E>(
    runtime: Runtime,
    shard: ShardId,
    ends: Vec<Option<Ends<P>>>,
    running: Running,
    shutdown: ShutdownHandle,
    main: F,
) -> Result<(), E>
where
    P: MeshProtocol,
    F: Fn(ShardContext<P>) -> Fut,
    Fut: Future<Output = Result<(), E>>,
{
    let shards = ends.len();
    let links = ends.into_iter().map(|ends| {
        let (sender, receiver) = ends?;
        Some((LinkSender::Ring(sender), LinkReceiver::Ring(receiver)))
    });
    let links = links.collect();
    let mesh = mesh::start(&runtime, shard, links, Delivery::Immediate);
    let shutdown = Shutdown::start(&runtime, shutdown);
    run_main(ShardContext { shard, shards, runtime, mesh, shutdown }, running, main).await
}

/// A shard's ends of the two rings between it and a peer.
type Ends<P> = (RingSender<Packet<P>>, RingReceiver<Packet<P>>);
