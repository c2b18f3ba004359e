//! The glommio backend: io_uring, direct I/O, one epoll set per shard.
//!
//! Each executor has one [`UringRuntime`], which is created inside it. glommio has some traps; these files deal with
//! them:
//!
//! * It detects IOPOLL wrongly, and panics on some devices and renamed files: `disk/template.rs`.
//! * Its reads near the end of a file need care, and its buffers must not leave their executor: `file.rs`, `loan.rs`.
//! * It has no vectored socket writes, and interrupts its thread for each socket completion: `readiness.rs`.
//! * Its executor may sleep while tasks are ready: `slice.rs`.
//! * Falling asleep in its rings is expensive: `idle.rs` sleeps in `epoll_wait`.
//! * Its timers are expensive for what most requests need, a limit that is never reached: `alarm.rs`.
//! * Nobody takes care of an operation whose future was dropped: `abandoned.rs`.
//! * Its direct writes and flushes complete on kernel workers, which may have to wait for a processor: durable writes
//!   have a thread of their own (`linux/durable.rs`).

mod abandoned;
mod alarm;
mod disk;
mod duplicate;
mod file;
mod idle;
mod loan;
mod readiness;
mod slice;
mod tasks;

pub use file::UringFile;

use crate::counters::CounterCells;
use crate::linux::{DurableWrites, EntropyPool, LinuxOptions, OPENS_IN_FLIGHT_MAX, OtherDisks, Stalls, Turn, clock};
use crate::sync::Semaphore;
use std::cell::RefCell;
use std::path::PathBuf;
use std::pin::Pin;
use std::rc::Rc;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

/// More than the operations that a shard has in its rings for one disk. The kernel starts a worker only when it needs one.
const WORKERS_OF_DISK: u32 = 128;

/// All I/O of a shard, on glommio. A handle that stays on its executor.
#[derive(Clone)]
pub struct UringRuntime(Rc<Inner>);

pub(crate) struct Inner {
    options: LinuxOptions,
    queues: tasks::Queues,
    tasks: tasks::Registry,
    stalls: Stalls,
    slice: slice::Slice,
    idle: idle::Idle,
    alarm: alarm::Alarm,
    entropy: EntropyPool,
    counters: Rc<CounterCells>,
    /// Directories whose file system was checked, and how files below them are opened.
    prepared: RefCell<Vec<(PathBuf, disk::Mode)>>,
    /// Limits concurrent opens: each open file needs two descriptors for a moment.
    opening: Rc<Semaphore>,
    lender: Arc<loan::Lender>,
    abandoned: abandoned::Abandoned,
    /// The executor is about to end: glommio's thread begins no more jobs.
    is_ending: Arc<AtomicBool>,
    durable: DurableWrites,
    last_written: duplicate::LastWritten,
    other_disks: OtherDisks,
    /// Created with the first socket.
    readiness: RefCell<Option<Rc<readiness::Readiness>>>,
}

impl std::fmt::Debug for UringRuntime {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("UringRuntime").field("options", &self.0.options).finish_non_exhaustive()
    }
}

impl UringRuntime {
    /// Creates the runtime of the executor that runs the calling task. `durable` must come from its thread. Panics outside
    /// an executor.
    pub fn new(options: LinuxOptions, durable: DurableWrites) -> Self {
        let idle = idle::Idle::new(options.polling).expect("an eventfd for a new executor");
        if !options.other_dirs.is_empty() {
            // Without it, a few operations on a disk that hangs would occupy all workers. Kernels before 5.15 refuse it.
            let _ = crate::kernel::allow_ring_workers(WORKERS_OF_DISK * (options.other_dirs.len() as u32 + 1));
        }
        let runtime = Self(Rc::new(Inner {
            // One thread, as glommio has for the data directory.
            other_disks: OtherDisks::new(&options.other_dirs, 1),
            options,
            queues: tasks::Queues::create(),
            tasks: tasks::Registry::default(),
            stalls: Stalls::default(),
            slice: slice::Slice::default(),
            idle,
            alarm: alarm::Alarm::default(),
            entropy: EntropyPool::default(),
            counters: Rc::default(),
            prepared: RefCell::default(),
            opening: Semaphore::new(OPENS_IN_FLIGHT_MAX),
            lender: loan::Lender::new(),
            abandoned: abandoned::Abandoned::default(),
            is_ending: Arc::default(),
            durable,
            last_written: duplicate::LastWritten::default(),
            readiness: RefCell::default(),
        }));
        slice::start(&runtime);
        let inner = Rc::clone(&runtime.0);
        let alarm = async move { inner.alarm.ring(&inner.idle.timers).await };
        runtime.spawn_own_into(runtime.0.queues.preemption(), "timers", alarm);
        runtime
    }

    /// Shuts this runtime down, as the last step of an executor: drops all unfinished tasks with their sockets and
    /// files, and waits until operations under way have ended and the kernel has closed the files.
    ///
    /// Without this call, everything that waiting tasks own stays open until the process ends, listening sockets
    /// included: glommio never drops a waiting task. The calling task must not do anything afterwards.
    ///
    /// Returns false if the disk does not answer. The caller must then forget the executor instead of dropping it: the
    /// kernel still uses its buffers, and its thread for blocking calls would panic.
    pub async fn finish(&self) -> bool {
        self.0.tasks.cancel_all();
        self.0.idle.drop_wakers();
        self.0.alarm.stop();
        *self.0.readiness.borrow_mut() = None;
        self.0.is_ending.store(true, Ordering::SeqCst);
        if !self.0.abandoned.ended(abandoned::WAIT_MAX).await {
            return false;
        }
        self.0.lender.free_returned();
        // glommio closes dropped files in a ring that begins its operations in order, and tells nobody when it is done. So
        // wait for later operations of that ring.
        if let Ok(root) = glommio::io::Directory::open("/").await {
            let _ = root.close().await;
        }
        true
    }

    /// Returns the number of unfinished tasks.
    pub(crate) fn tasks(&self) -> usize {
        self.0.tasks.len()
    }

    pub(crate) fn other_disks(&self) -> &OtherDisks {
        &self.0.other_disks
    }

    pub(crate) fn stalls(&self) -> &Stalls {
        &self.0.stalls
    }

    pub(crate) fn entropy(&self) -> &EntropyPool {
        &self.0.entropy
    }

    /// Runs the part of an executor's main task that uses this runtime. Like a spawned task, it can then be woken by
    /// other threads while the core sleeps.
    pub async fn attend<F: Future>(&self, main: F) -> F::Output {
        let mut main = std::pin::pin!(main);
        let counted = self.0.idle.counted();
        std::future::poll_fn(|cx| {
            self.0.slice.poll_begins(clock::now(), Turn::Long);
            counted.poll(main.as_mut(), cx)
        })
        .await
    }

    /// Makes the core check its rings when the result is dropped.
    fn check_rings_on_drop(&self) -> idle::CheckRingsOnDrop {
        self.0.idle.check_rings_on_drop()
    }

    pub(crate) fn counters(&self) -> &CounterCells {
        &self.0.counters
    }

    /// Waits at least `duration`.
    pub(crate) fn sleep(&self, duration: Duration) -> impl Future<Output = ()> + use<> {
        let (runtime, mut sleep) = (self.clone(), self.0.idle.timers.sleep(duration));
        std::future::poll_fn(move |cx| {
            let polled = Pin::new(&mut sleep).poll(cx);
            if polled.is_pending() {
                runtime.0.alarm.rings_by(sleep.at());
            }
            polled
        })
    }
}
