//! The checks, in the order of the output. A check only reads: it returns the changes that it wants.

mod cpus;
mod interrupts;
mod network;
mod storage;
mod system;

use super::changes::Change;
use super::machine::Machine;
use coreline_formats::cold::Gather;
use std::collections::BTreeSet;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum State {
    Ok,
    /// `--apply` can correct it.
    Change,
    /// The operator must correct it: that takes a reboot or a remount, or is not safe for a program to decide.
    Manual,
    /// Whether to follow the advice depends on the hardware or the workload.
    Optional,
    /// The machine has no such setting.
    Absent,
}

impl State {
    pub(super) const fn name(self) -> &'static str {
        match self {
            Self::Ok => "ok",
            Self::Change => "change",
            Self::Manual => "manual",
            Self::Optional => "optional",
            Self::Absent => "n/a",
        }
    }
}

/// The result of a check for one device or directory, or for the whole machine.
#[derive(Clone, Debug)]
pub(super) struct Finding {
    pub(super) subject: String,
    pub(super) present: String,
    pub(super) wanted: String,
    pub(super) state: State,
    /// Not empty exactly in the state [`State::Change`].
    pub(super) changes: Vec<Change>,
    /// What to do in the states [`State::Manual`] and [`State::Optional`].
    pub(super) remedy: Option<String>,
}

impl Finding {
    /// Creates a finding in the state [`State::Ok`].
    fn new(subject: impl Into<String>, present: impl Into<String>, wanted: impl Into<String>) -> Self {
        let (subject, present, wanted) = (subject.into(), present.into(), wanted.into());
        Self { subject, present, wanted, state: State::Ok, changes: Vec::new(), remedy: None }
    }

    /// Creates the finding about tunables that must all have the value `wanted`; `None` if none of them exists.
    fn of_files(
        machine: &Machine<'_>,
        subject: &str,
        paths: impl IntoIterator<Item = String>,
        wanted: &str,
    ) -> Option<Self> {
        let change = |path: String| Some(Change { from: machine.host.value(&path)?, path, to: wanted.to_owned() });
        let all: Vec<Change> = paths.into_iter().filter_map(change).collect();
        let values: BTreeSet<&str> = all.iter().map(|change| change.from.as_str()).gather();
        let present = Vec::from_iter(values).join(", ");
        (!all.is_empty()).then(|| Self::new(subject, present, wanted).with_changes(all))
    }

    /// Adds those of the changes that change something.
    fn with_changes(self, mut changes: Vec<Change>) -> Self {
        changes.retain(|change| change.from != change.to);
        if changes.is_empty() { self } else { Self { state: State::Change, changes, ..self } }
    }

    fn manual_if(self, is_wrong: bool, remedy: impl Into<String>) -> Self {
        if is_wrong {
            Self { state: State::Manual, changes: Vec::new(), remedy: Some(remedy.into()), ..self }
        } else {
            self
        }
    }

    fn optional_if(self, applies: bool, remedy: impl Into<String>) -> Self {
        if applies { Self { state: State::Optional, remedy: Some(remedy.into()), ..self } } else { self }
    }
}

#[derive(Debug)]
pub(super) struct Check {
    pub(super) name: &'static str,
    pub(super) why: &'static str,
    find: fn(&Machine<'_>) -> Vec<Finding>,
}

impl Check {
    /// Returns at least one finding.
    pub(super) fn inspect(&self, machine: &Machine<'_>) -> Vec<Finding> {
        let found = (self.find)(machine);
        if found.is_empty() { vec![Finding { state: State::Absent, ..Finding::new("-", "-", "-") }] } else { found }
    }
}

macro_rules! checks {
    ($($name:literal $find:path: $why:literal;)*) => {
        /// A function may return an `Option` or a `Vec` of findings.
        pub(super) static CHECKS: &[Check] =
            &[$(Check { name: $name, why: $why, find: |machine| $find(machine).into_iter().collect() },)*];
    };
}

checks! {
    "governor" cpus::governor: "A core that has slowed down serves the next requests slowly, until it speeds up again.";
    "idle-states" cpus::idle_states: "Waking from a deep idle state takes as long as a durable write.";
    "spare-core" cpus::spare_core: "A shard that shares its core with other processes waits for whole time slices.";
    "cpu-isolation" cpus::isolation: "The scheduler places no other task on an isolated core.";
    "hyper-threads" cpus::hyper_threads: "Two shards on one physical core slow each other down.";
    "cpu-quota" cpus::quota: "An exhausted CPU quota stops all shards for the rest of its period.";
    "numa" cpus::numa: "I/O to a device on another socket crosses the link between the sockets.";
    "irqbalance" interrupts::irqbalance: "irqbalance moves interrupts to the cores of shards, and overrides their affinity.";
    "interrupts" interrupts::affinity: "An interrupt on the wrong core delays a shard, and makes each fsync slower.";
    "interrupt-cores" network::interrupt_cores: "On a large machine, processing packets takes whole cores, and delays the shards that share them.";
    "receive-queues" network::receive_queues: "One CPU processes all packets of a receive queue, and can limit the whole node.";
    "rps" network::rps: "Receive packet steering makes up for missing queues. Otherwise it only adds interrupts between CPUs.";
    "rfs" network::rfs: "Receive flow steering processes a packet on the core of its shard, which helps unless other cores are left for that.";
    "xps" network::xps: "Shards that send through the same transmit queue wait for its lock.";
    "file-system" storage::file_system: "Not every file system keeps synced data after a power loss.";
    "noatime" storage::noatime: "Otherwise reading a file causes writes, which an fsync may have to wait for.";
    "dedicated-disk" storage::dedicated: "An fsync also waits for data that other processes have written.";
    "io-scheduler" storage::scheduler: "A scheduler adds latency, and a solid-state drive gains nothing from reordering.";
    "write-cache" storage::write_cache: "The write cache speeds up writes, but the kernel must know of it in order to flush it.";
    "huge-pages" system::huge_pages: "The binary's code is then mapped on huge pages, and no other allocation waits for one.";
    "heap-huge-pages" system::heap_huge_pages: "Huge pages for the heap save CPU time with thousands of busy partitions.";
    "swap" system::swap: "A shard stops while one of its pages is read back from swap.";
    "open-files" system::open_files: "Each connection and each open segment needs a file descriptor.";
    "locked-memory" system::locked_memory: "The buffers of io_uring and of zero-copy sends are locked memory.";
    "clock-source" system::clock_source: "Each request reads the clock several times, and other sources need a system call.";
    "io-uring" system::io_uring: "Without io_uring, a node uses helper threads, which take more CPU time.";
    "listen-backlog" system::listen_backlog: "In a burst of new connections, clients beyond the backlog wait for 1 second or more.";
}
