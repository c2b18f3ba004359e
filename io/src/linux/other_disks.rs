//! The disks of a node apart from that of its data directory, as one shard uses them.
//!
//! A call on a disk that hangs occupies its thread. Each disk therefore has threads of its own, so that calls on the other
//! disks never wait behind it. They start with the shard's first call on the disk: most shards of a large node use only one.

use super::durable::DurableWrites;
use super::large_reads::LargeReads;
use crate::blocking::Blocking;
use crate::sync::Semaphore;
use std::cell::{Cell, OnceCell};
use std::path::{Path, PathBuf};
use std::rc::Rc;

/// The most files that a shard opens at the same time on one disk. Callers may request thousands at once while few
/// descriptors are free.
pub(crate) const OPENS_IN_FLIGHT_MAX: usize = 16;

/// The threads of a shard for one disk.
#[derive(Debug)]
pub(crate) struct DiskThreads {
    pub(crate) helpers: Blocking,
    pub(crate) durable: DurableWrites,
}

/// One of [`LinuxOptions::other_dirs`](super::LinuxOptions::other_dirs).
#[derive(Debug)]
pub(crate) struct OtherDisk {
    root: PathBuf,
    helpers: usize,
    threads: OnceCell<Option<DiskThreads>>,
    /// Limits concurrent opens: each open file needs two descriptors for a moment.
    pub(crate) opening: Rc<Semaphore>,
    large_reads: LargeReads,
    is_fenced: Cell<bool>,
}

impl OtherDisk {
    /// Returns the threads for this disk. If the process can have no more, it shares those of the data directory.
    pub(crate) fn threads(&self) -> Option<&DiskThreads> {
        let start = || {
            let helpers = Blocking::named("coreline-disk", self.helpers).ok()?;
            Some(DiskThreads { helpers, durable: DurableWrites::start().ok()? })
        };
        self.threads.get_or_init(start).as_ref()
    }
}

/// Never returns if the disk is [fenced](crate::Runtime::fence).
pub(crate) async fn unless_fenced(disk: Option<&Rc<OtherDisk>>) {
    if disk.is_some_and(|disk| disk.is_fenced.get()) {
        std::future::pending::<()>().await;
    }
}

/// See the [module](self).
#[derive(Debug)]
pub(crate) struct OtherDisks {
    disks: Vec<Rc<OtherDisk>>,
    /// For all other paths.
    large_reads: LargeReads,
}

impl OtherDisks {
    /// Each disk gets `helpers` threads for blocking calls, besides those for durable writes.
    pub(crate) fn new(roots: &[PathBuf], helpers: usize) -> Self {
        let disk = |root: &PathBuf| OtherDisk {
            root: root.clone(),
            helpers,
            threads: OnceCell::new(),
            opening: Semaphore::new(OPENS_IN_FLIGHT_MAX),
            large_reads: LargeReads::default(),
            is_fenced: Cell::new(false),
        };
        Self { disks: roots.iter().map(disk).map(Rc::new).collect(), large_reads: LargeReads::default() }
    }

    /// Returns the threads for large reads on a disk; `None` stands for that of the data directory.
    pub(crate) fn large_reads<'a>(&'a self, disk: Option<&'a Rc<OtherDisk>>) -> &'a LargeReads {
        disk.map_or(&self.large_reads, |disk| &disk.large_reads)
    }

    /// Returns the disk that holds `path`; `None` for all paths outside of these disks.
    pub(crate) fn of(&self, path: &Path) -> Option<&Rc<OtherDisk>> {
        self.disks.iter().find(|disk| path.starts_with(&disk.root))
    }

    pub(crate) fn fence(&self, path: &Path) {
        self.of(path).expect("only another disk than that of the data directory is fenced").is_fenced.set(true);
    }
}
