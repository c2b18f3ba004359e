//! A simulated machine with one process, one disk, one address and clocks of its own.

use super::core::Core;
use super::disk::DiskState;
use super::faults::DiskFaults;
use super::rng::SimRng;
use super::runtime::SimRuntime;
use super::{CrashKind, NodeExit};
use crate::Monotonic;
use crate::Runtime;
use std::cell::{Cell, RefCell};
use std::net::{IpAddr, Ipv4Addr};
use std::ops::Range;
use std::path::{Path, PathBuf};
use std::rc::Rc;

/// The speed of a clock that agrees with the world's.
const TRUE_SPEED: u64 = 1000;

/// A node's monotonic clock. It agrees with the world's until its speed changes.
#[derive(Clone, Copy)]
struct LocalClock {
    /// The world's time at the last change of the speed, and what this clock showed then, in nanoseconds.
    changed: (u64, u64),
    /// The milliseconds that this clock advances in a second.
    speed: u64,
}

impl LocalClock {
    fn at(self, world: u64) -> u64 {
        let (since, shown) = self.changed;
        shown.saturating_add(scaled(world - since, self.speed, TRUE_SPEED))
    }
}

/// Returns `nanos * to / from`, rounded up.
fn scaled(nanos: u64, to: u64, from: u64) -> u64 {
    let exact = (u128::from(nanos) * u128::from(to)).div_ceil(u128::from(from));
    u64::try_from(exact).unwrap_or(u64::MAX)
}

/// The state of a node.
pub(super) struct NodeState {
    pub(super) index: usize,
    pub(super) name: String,
    /// The number of the current process. Handles of earlier processes no longer work.
    incarnation: Cell<u64>,
    up: Cell<bool>,
    /// How often the machine has lost its power.
    power_losses: Cell<u64>,
    paused: Cell<bool>,
    /// The processor that runs no task, while the others do.
    stopped_processor: Cell<Option<usize>>,
    /// Tasks that were woken while the process or their processor was paused.
    woken: RefCell<Vec<u64>>,
    clock: Cell<LocalClock>,
    wall_offset_ms: Cell<i64>,
    pub(super) rng: SimRng,
    pub(super) disk: DiskState,
    exit: RefCell<Option<NodeExit>>,
}

impl NodeState {
    pub(super) fn new(index: usize, name: &str, rng: SimRng) -> Self {
        Self {
            index,
            name: name.to_owned(),
            incarnation: Cell::new(1),
            up: Cell::new(true),
            power_losses: Cell::new(0),
            paused: Cell::new(false),
            stopped_processor: Cell::new(None),
            woken: RefCell::default(),
            clock: Cell::new(LocalClock { changed: (0, 0), speed: TRUE_SPEED }),
            wall_offset_ms: Cell::new(0),
            disk: DiskState::new(rng.fork()),
            rng,
            exit: RefCell::default(),
        }
    }

    pub(super) fn ip(&self) -> IpAddr {
        let number = self.index as u32 + 1;
        IpAddr::V4(Ipv4Addr::from(u32::from(Ipv4Addr::new(10, 0, 0, 0)) + number))
    }

    pub(super) fn is_up(&self) -> bool {
        self.up.get()
    }

    /// Returns the id of the machine's current start.
    pub(super) fn boot_id(&self) -> String {
        format!("{}-{}", self.name, self.power_losses.get())
    }

    pub(super) fn is_alive(&self, incarnation: u64) -> bool {
        self.up.get() && self.incarnation.get() == incarnation
    }

    pub(super) fn mark_down(&self) {
        self.up.set(false);
        self.paused.set(false);
        self.stopped_processor.set(None);
        self.woken.borrow_mut().clear();
    }

    /// Returns true if the process, or the task's processor, is paused. It then gets the task back when it goes on.
    pub(super) fn holds_back(&self, task: u64, processor: usize) -> bool {
        let is_paused = self.paused.get() || self.stopped_processor.get() == Some(processor);
        if is_paused {
            self.woken.borrow_mut().push(task);
        }
        is_paused
    }

    /// Returns what the node's monotonic clock shows.
    pub(super) fn now(&self, core: &Core) -> Monotonic {
        Monotonic { nanos: self.clock.get().at(core.now().nanos) }
    }

    /// Returns how long the world takes until the node's clock has advanced by `nanos`.
    pub(super) fn world_nanos(&self, nanos: u64) -> u64 {
        scaled(nanos, TRUE_SPEED, self.clock.get().speed)
    }

    /// Returns what the node's wall clock shows, in milliseconds since the Unix epoch.
    pub(super) fn wall_ms(&self, core: &Core) -> i64 {
        let elapsed_ms = (self.now(core).nanos / 1_000_000) as i64;
        core.options.wall_ms_start + elapsed_ms + self.wall_offset_ms.get()
    }

    pub(super) fn crash(&self, core: &Rc<Core>, kind: CrashKind) {
        if !self.up.get() {
            return;
        }
        core.trace(10, self.index as u64);
        // Mark the node first: destructors that run in the drops below must see that the process is dead.
        self.mark_down();
        // Connections before the tasks that hold them: peers get a reset, as from the kernel of a dead process.
        core.net.crash(core, self.index);
        core.drop_tasks(self.index);
        if kind == CrashKind::PowerLoss {
            self.power_losses.set(self.power_losses.get() + 1);
        }
        self.disk.crash(kind);
    }

    pub(super) fn exit(&self, core: &Rc<Core>, exit: NodeExit) {
        self.exit.replace(Some(exit));
        self.crash(core, CrashKind::Kill);
    }
}

/// A handle of a simulated node; cheap to clone.
#[derive(Clone)]
pub struct SimNode {
    pub(super) core: Rc<Core>,
    pub(super) state: Rc<NodeState>,
}

impl std::fmt::Debug for SimNode {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "SimNode({})", self.state.name)
    }
}

impl SimNode {
    /// The data directory. It exists on every node, durably.
    pub const DATA_DIR: &'static str = "/data";

    /// Each directory in this one is a file system of its own, with the same capacity as that of the data directory.
    pub(crate) const MOUNTS: &'static str = "/mnt";

    /// Returns the node's name.
    pub fn name(&self) -> &str {
        &self.state.name
    }

    /// Returns the node's address, 10.0.0.n.
    pub fn ip(&self) -> IpAddr {
        self.state.ip()
    }

    /// Creates a runtime for the current process. The node must be up (asserted).
    pub fn runtime(&self) -> Runtime {
        self.runtime_on(0)
    }

    /// Works like [`SimNode::runtime`], for tasks on one processor: see [`SimNode::stop_processor`].
    pub fn runtime_on(&self, processor: usize) -> Runtime {
        assert!(self.is_up(), "node {} is down: restart it first", self.state.name);
        let incarnation = self.state.incarnation.get();
        SimRuntime { core: self.core.clone(), node: self.state.clone(), incarnation, processor }.into()
    }

    /// Returns true if the node's process runs.
    pub fn is_up(&self) -> bool {
        self.state.is_up()
    }

    /// Crashes the node as [`super::SimOptions::crash`] specifies. Does nothing if it is down.
    ///
    /// Drops all tasks of the node, resets its connections and releases its listeners and locks. If a task crashes its own
    /// node, it is dropped when its poll returns. The `JoinHandle` of a dropped task never resolves.
    pub fn crash(&self) {
        self.state.crash(&self.core, self.core.options.crash);
    }

    /// Crashes the node in the given way. Does nothing if it is down.
    pub fn crash_by(&self, kind: CrashKind) {
        self.state.crash(&self.core, kind);
    }

    /// Starts a new process without any tasks; call [`SimNode::runtime`] for its runtime. The node must be down (asserted).
    pub fn restart(&self) {
        assert!(!self.is_up(), "node {} is up: crash it first", self.state.name);
        self.state.incarnation.set(self.state.incarnation.get() + 1);
        self.state.up.set(true);
        self.state.exit.replace(None);
    }

    /// Returns the exit code and message if the process has ended itself with [`super::exit_node`] since the last
    /// restart.
    pub fn exited(&self) -> Option<NodeExit> {
        self.state.exit.borrow().clone()
    }

    /// Stops the process as `SIGSTOP` does: none of its tasks runs. The kernel goes on: connections stay open, bytes arrive,
    /// operations of the disk complete. Does nothing if the node is down.
    pub fn pause(&self) {
        self.core.trace(11, self.state.index as u64);
        self.state.paused.set(self.is_up());
    }

    /// Stops the tasks of one processor until [`SimNode::resume`], as a blocking call or an endless loop does.
    pub fn stop_processor(&self, processor: usize) {
        self.core.trace(13, self.state.index as u64);
        self.state.stopped_processor.set(self.is_up().then_some(processor));
    }

    /// Lets a paused process go on, as `SIGCONT` does, and a stopped processor. Does nothing if neither is paused.
    pub fn resume(&self) {
        let had_stopped_processor = self.state.stopped_processor.take().is_some();
        if self.state.paused.replace(false) || had_stopped_processor {
            self.core.trace(12, self.state.index as u64);
            self.core.wake_all(self.state.woken.take());
        }
    }

    /// Makes the node's clocks advance by `ms_per_second` of their own in each second of the world; 1000 is the right speed.
    /// Timers that run already are not affected.
    pub fn set_clock_speed(&self, ms_per_second: u64) {
        assert!(ms_per_second > 0, "a clock does not stand still");
        let (now, clock) = (self.core.now().nanos, &self.state.clock);
        clock.set(LocalClock { changed: (now, clock.get().at(now)), speed: ms_per_second });
    }

    /// Returns what the node's wall clock shows, in milliseconds since the Unix epoch.
    pub fn wall_ms(&self) -> i64 {
        self.state.wall_ms(&self.core)
    }

    /// Sets the difference of the node's wall clock from the world's, in milliseconds. Does not change the monotonic clock.
    pub fn set_clock_offset_ms(&self, offset_ms: i64) {
        self.state.wall_offset_ms.set(offset_ms);
    }

    /// Moves the node's wall clock by `by_ms`; backwards if negative.
    pub fn jump_clock_ms(&self, by_ms: i64) {
        self.state.wall_offset_ms.set(self.state.wall_offset_ms.get() + by_ms);
    }

    /// Changes the faults of the node's disk. They survive crashes and restarts.
    pub fn disk_faults<T>(&self, change: impl FnOnce(&mut DiskFaults) -> T) -> T {
        self.state.disk.change_faults(&self.core, change)
    }

    /// Gives bad sectors to all files whose paths contain `part`: they cannot be read until [`SimNode::repair_files`].
    /// Unlike [`DiskFaults::fail_every`], this stays with the files if they get other names, and does not affect new ones.
    pub fn spoil_files(&self, part: &str) {
        self.state.disk.spoil(part);
    }

    /// Makes all files readable that [`SimNode::spoil_files`] has spoiled.
    pub fn repair_files(&self) {
        self.state.disk.repair();
    }

    /// Limits the disk to `bytes`; `None` for no limit.
    pub fn set_disk_capacity(&self, bytes: Option<u64>) {
        self.disk_faults(|f| f.set_capacity(bytes));
    }

    /// Returns how many bytes of files the node's processes have read so far.
    pub fn read_bytes(&self) -> u64 {
        self.state.disk.read_bytes()
    }

    /// Simulates silent corruption: flips a random bit in `range` of a file. Returns false if the file does not exist or
    /// has no bytes in the range.
    pub fn flip_bit(&self, path: impl AsRef<Path>, range: Range<u64>) -> bool {
        self.state.disk.flip_bit(path.as_ref(), range)
    }

    /// Returns the paths and lengths of all files.
    pub fn files(&self) -> Vec<(PathBuf, u64)> {
        self.state.disk.files()
    }

    /// Returns the contents of a file, as a process would read them now.
    pub fn file_contents(&self, path: impl AsRef<Path>) -> Option<Vec<u8>> {
        self.state.disk.contents(path.as_ref())
    }

    /// Creates or replaces a file and creates its directories, all durably.
    pub fn put_file(&self, path: impl AsRef<Path>, contents: &[u8]) {
        self.state.disk.put(&self.core, path.as_ref(), contents);
    }

    /// Removes a file, or a directory with its contents, durably. Returns false if it does not exist.
    pub fn remove_path(&self, path: impl AsRef<Path>) -> bool {
        self.state.disk.remove(path.as_ref())
    }
}
