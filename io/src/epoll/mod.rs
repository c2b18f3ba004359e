//! The backend for hosts and containers that forbid io_uring: epoll and helper threads.
//!
//! Each thread of the broker has an [`EpollRuntime`], with which it runs its tasks: by groups, like glommio, and with
//! the same epoll set for sockets as the io_uring backend. Executors of general use have one queue for all tasks, and
//! share their epoll set among threads.
//!
//! Reads, writes and syncs of files, and calls on directories, run on threads of the shard, on its core. So each of
//! them costs two switches between threads. Only durable writes cost the same as with io_uring, because a thread makes
//! them there, too (`linux/durable.rs`).

mod buffer;
mod executor;
mod file;
mod ready;
mod shares;
mod tasks;

pub use file::EpollFile;

use crate::blocking::Blocking;
use crate::counters::{CounterCells, add};
use crate::linux::{
    DurableWrites, EntropyPool, LinuxOptions, OtherDisk, OtherDisks, Sleep, Sockets, Spin, Stalls, Timers, clock,
};
use crate::runtime::Monotonic;
use executor::Slice;
use ready::Ready;
use std::cell::{Cell, RefCell};
use std::io;
use std::path::PathBuf;
use std::rc::Rc;
use std::sync::Arc;
use std::sync::atomic::AtomicUsize;
use std::time::Duration;
use tasks::TaskTable;

/// The number of a shard's threads for calls that wait for the disk. It limits how many reads can be in progress.
const HELPERS: usize = 8;

/// All I/O of a shard, and its executor. A handle that stays on its thread.
#[derive(Clone)]
pub struct EpollRuntime(Rc<Inner>);

struct Inner {
    options: LinuxOptions,
    ready: Arc<Ready>,
    tasks: RefCell<TaskTable>,
    slice: Rc<Slice>,
    timers: Rc<Timers>,
    sockets: Rc<Sockets>,
    /// Decides whether to poll before sleeping.
    spin: Cell<Spin>,
    helpers: Blocking,
    /// Calls in progress on helper threads, which run on the same core.
    helped: Cell<usize>,
    durable: DurableWrites,
    other_disks: OtherDisks,
    /// Bytes in buffers that are in use.
    held: Arc<AtomicUsize>,
    /// Directories whose file system was checked, and whether files below them are opened with O_DIRECT.
    prepared: RefCell<Vec<(PathBuf, bool)>>,
    entropy: EntropyPool,
    counters: Rc<CounterCells>,
    stalls: Stalls,
    /// The last [`Stalls::heartbeat`].
    heartbeat: Cell<Monotonic>,
}

impl std::fmt::Debug for EpollRuntime {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("EpollRuntime").field("options", &self.0.options).finish_non_exhaustive()
    }
}

/// Counts a call on a helper thread until it is dropped.
struct Helped<'a>(&'a Cell<usize>);

impl Drop for Helped<'_> {
    fn drop(&mut self) {
        self.0.set(self.0.get() - 1);
    }
}

impl EpollRuntime {
    /// Creates the runtime of the calling thread, with its helper threads. [`EpollRuntime::block_on`] runs tasks.
    ///
    /// # Errors
    /// The process has no descriptors or threads left.
    pub fn new(options: LinuxOptions) -> io::Result<Self> {
        let (now, ready, counters) = (clock::now(), Ready::new()?, Rc::<CounterCells>::default());
        let slice = Slice::begin(now);
        let sockets =
            Sockets::new(ready.event(), Rc::clone(&counters), Box::new(Rc::clone(&slice)), options.zero_copy)?;
        Ok(Self(Rc::new(Inner {
            spin: Cell::new(Spin::new(options.polling)),
            other_disks: OtherDisks::new(&options.other_dirs, HELPERS),
            options,
            ready,
            tasks: RefCell::default(),
            slice,
            timers: Rc::default(),
            sockets,
            helpers: Blocking::named("coreline-files", HELPERS)?,
            helped: Cell::default(),
            durable: DurableWrites::start()?,
            held: Arc::default(),
            prepared: RefCell::default(),
            entropy: EntropyPool::default(),
            counters,
            stalls: Stalls::default(),
            heartbeat: Cell::new(now),
        })))
    }

    /// Counts a call on a helper thread until the result is dropped.
    fn helped(&self) -> Helped<'_> {
        self.0.helped.set(self.0.helped.get() + 1);
        Helped(&self.0.helped)
    }

    pub(crate) fn other_disks(&self) -> &OtherDisks {
        &self.0.other_disks
    }

    /// Returns the helper threads for a disk; `None` stands for that of the data directory.
    fn helpers_for<'a>(&'a self, disk: Option<&'a Rc<OtherDisk>>) -> &'a Blocking {
        disk.and_then(|disk| disk.threads()).map_or(&self.0.helpers, |threads| &threads.helpers)
    }

    /// Runs `job` on a helper thread for `disk` while other tasks run.
    pub(crate) async fn run_blocking_for<T: Send + 'static>(
        &self,
        disk: Option<&Rc<OtherDisk>>,
        job: impl FnOnce() -> T + Send + 'static,
    ) -> T {
        add(&self.0.counters.blocking_jobs, 1);
        let _helped = self.helped();
        self.helpers_for(disk).run(job).await.expect("calls on files do not panic")
    }

    /// Returns the number of unfinished tasks.
    pub(crate) fn tasks(&self) -> usize {
        self.0.tasks.borrow().len()
    }

    pub(crate) fn sleep(&self, duration: Duration) -> Sleep {
        self.0.timers.sleep(duration)
    }

    /// Returns this shard's sockets. Fails only in the other backend, which creates its epoll set with the first one.
    pub(crate) fn sockets(&self) -> io::Result<Rc<Sockets>> {
        Ok(Rc::clone(&self.0.sockets))
    }

    pub(crate) fn counters(&self) -> &CounterCells {
        &self.0.counters
    }

    pub(crate) fn stalls(&self) -> &Stalls {
        &self.0.stalls
    }

    pub(crate) fn entropy(&self) -> &EntropyPool {
        &self.0.entropy
    }
}
