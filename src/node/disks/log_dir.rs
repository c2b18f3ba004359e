//! The state of one log directory. Any shard reports to it and reads it, and none ever waits for another one here.

use super::space::DiskSpace;
use coreline_cluster::disks::directory_id_matching::Presence;
use coreline_io::Monotonic;
pub use coreline_store::Trouble;
use coreline_store::{LateDeletions, SharedCleaner, SharedDisk};
use std::path::{Path, PathBuf};
use std::sync::OnceLock;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::atomic::{AtomicBool, AtomicU64};
use std::time::Duration;

/// Returns the absolute path of a directory, as in Kafka: clients do not know this process's working directory.
pub fn absolute(dir: &Path) -> String {
    let path = std::path::absolute(dir).unwrap_or_else(|_| dir.to_path_buf());
    path.components().collect::<PathBuf>().to_string_lossy().into_owned()
}

/// One disk of the node: a directory of `log.dirs`, or one that was there and still has replicas.
#[derive(Debug)]
pub struct LogDir {
    /// The path as it is configured.
    pub path: PathBuf,
    /// The absolute path, as clients are told.
    pub name: String,
    /// What startup has found.
    pub presence: Presence,
    /// The node cannot go on without it.
    pub(super) holds_metadata: bool,
    pub(super) model: SharedDisk,
    /// Of each disk, because a compaction that hangs never returns the memory that it has borrowed.
    pub(super) cleaner: SharedCleaner,
    pub(super) late_deletions: LateDeletions,
    pub(super) failure: OnceLock<String>,
    /// Until when each of hung, full and slow holds, unless a shard reports it again; in nanoseconds.
    until: [AtomicU64; 3],
    /// Until when it counts as much slower than the disks of the other nodes, in nanoseconds.
    slower_until: AtomicU64,
    /// A test has found space, although a store has refused its last write.
    pub(super) has_room: AtomicBool,
    free_bytes: AtomicU64,
    size_bytes: AtomicU64,
    pub(super) replicas: AtomicU64,
    pub(super) written_bytes: AtomicU64,
    /// Bytes per second that were written lately.
    pub(super) load: AtomicU64,
    pub(super) is_cordoned: AtomicBool,
}

impl LogDir {
    pub(super) fn new(path: PathBuf, presence: Presence, holds_metadata: bool, objective: Option<Duration>) -> Self {
        let failure = match &presence {
            Presence::Online => OnceLock::new(),
            Presence::Offline(why) => why.clone().into(),
            Presence::Removed => "it is no longer in log.dirs".to_owned().into(),
            Presence::Replaced => "it was replaced".to_owned().into(),
        };
        Self {
            name: absolute(&path),
            path,
            presence,
            holds_metadata,
            model: SharedDisk::new(objective),
            cleaner: SharedCleaner::default(),
            late_deletions: LateDeletions::default(),
            failure,
            until: Default::default(),
            slower_until: AtomicU64::default(),
            has_room: AtomicBool::default(),
            free_bytes: AtomicU64::default(),
            size_bytes: AtomicU64::default(),
            replicas: AtomicU64::default(),
            written_bytes: AtomicU64::default(),
            load: AtomicU64::default(),
            is_cordoned: AtomicBool::default(),
        }
    }

    /// Returns true unless the disk has failed or is missing.
    pub fn is_online(&self) -> bool {
        self.failure.get().is_none()
    }

    /// Returns true if it is in `log.dirs`.
    pub const fn is_configured(&self) -> bool {
        matches!(self.presence, Presence::Online | Presence::Offline(_))
    }

    /// Returns true if it is in `cordoned.log.dirs`.
    pub fn is_cordoned(&self) -> bool {
        self.is_cordoned.load(Relaxed)
    }

    /// Returns the number of replicas that it holds.
    pub fn replicas(&self) -> u64 {
        self.replicas.load(Relaxed)
    }

    /// Returns the bytes that were written to its journals and segments since startup.
    pub fn written_bytes(&self) -> u64 {
        self.written_bytes.load(Relaxed)
    }

    /// Returns its space as of the last second; `None` while it is offline.
    pub fn space(&self) -> Option<DiskSpace> {
        let space = DiskSpace { free_bytes: self.free_bytes.load(Relaxed), size_bytes: self.size_bytes.load(Relaxed) };
        self.is_online().then_some(space)
    }

    pub(super) fn set_space(&self, space: DiskSpace) {
        self.free_bytes.store(space.free_bytes, Relaxed);
        self.size_bytes.store(space.size_bytes, Relaxed);
    }

    /// Notes a passing trouble.
    pub(super) fn report(&self, trouble: Trouble, until: Monotonic) {
        self.until[trouble as usize - 1].fetch_max(until.nanos, Relaxed);
    }

    /// Notes that the disks of the other nodes are much faster.
    pub(super) fn report_slower(&self, until: Monotonic) {
        self.slower_until.fetch_max(until.nanos, Relaxed);
    }

    /// Returns true if other nodes would serve its partitions much faster.
    pub(crate) fn is_slower_than_peers(&self, now: Monotonic) -> bool {
        now.nanos < self.slower_until.load(Relaxed)
    }

    pub(super) fn is_reported(&self, trouble: Trouble, now: Monotonic) -> bool {
        now.nanos < self.until[trouble as usize - 1].load(Relaxed)
    }

    /// Returns the most severe trouble.
    pub fn trouble(&self, now: Monotonic) -> Option<Trouble> {
        if !self.is_online() {
            return Some(Trouble::Offline);
        }
        let holds = |trouble: &Trouble| {
            self.is_reported(*trouble, now) && !(*trouble == Trouble::Full && self.has_room.load(Relaxed))
        };
        [Trouble::Hung, Trouble::Full, Trouble::Slow].into_iter().find(holds)
    }

    /// Returns what is wrong, and the next step.
    pub fn describe(&self, trouble: Trouble) -> String {
        let name = &self.name;
        let replicas = self.replicas();
        let why = self.failure.get().map_or("", String::as_str);
        match trouble {
            Trouble::Offline if self.is_configured() => format!(
                "the log directory {name} is offline, with {replicas} replicas: {why}. Repair and mount its disk, or \
                 format a new one with `coreline storage add-disk`; then restart the node"
            ),
            Trouble::Offline => format!(
                "{replicas} replicas are offline, because they were in {name} and {why}. They are made again on other \
                 disks once other brokers lead their partitions"
            ),
            Trouble::Hung => format!("a write to {name} hangs; check the disk and the kernel log"),
            Trouble::Full => format!(
                "writes to {name} are rejected because its disk is full; free space or inodes, or move replicas to \
                 another log directory"
            ),
            Trouble::Slow => format!("writes to {name} are slow; check the disk, and what else uses it"),
        }
    }
}
