//! The parts of a machine that a node uses: CPUs, file systems, block devices, network cards, and its process.

use super::host::Host;
use super::kernel_text::{Cpus, Mount, mount_of, parse_cpus, words_after};
use crate::disk_locality::numa_nodes_of_disks;
use coreline_broker::self_test::directories;
use coreline_config::{BrokerConfig, CoreChoice};
use coreline_formats::cold::{Gather, Order};
use coreline_shards::CoreSelection;
use std::collections::BTreeSet;
use std::path::Path;

pub(super) const CPUS: &str = "/sys/devices/system/cpu";
/// Device mappers and software RAID stack on each other, but not deeper than this.
const STACK_MAX: usize = 8;

/// A disk or a network card.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Device {
    pub(super) name: String,
    /// Its directory in `/sys/devices`.
    pub(super) path: String,
}

impl Device {
    fn at(path: String) -> Self {
        Self { name: path.rsplit('/').next().unwrap_or_default().to_owned(), path }
    }
}

#[derive(Debug)]
pub(super) struct Machine<'a> {
    pub(super) host: &'a Host,
    pub(super) online_cpus: Cpus,
    pub(super) shard_cpus: Cpus,
    /// The directories of the node, each with its file system.
    pub(super) mounts: Vec<(String, Mount)>,
    /// The physical devices below these file systems.
    pub(super) disks: Vec<Device>,
    pub(super) network_cards: Vec<Device>,
    /// The name in `/proc` of the node's process; `None` if no node runs.
    pub(super) node: Option<String>,
}

impl<'a> Machine<'a> {
    pub(super) fn of(host: &'a Host, config: &BrokerConfig, node: Option<String>) -> Self {
        let online_cpus = parse_cpus(&host.read(&format!("{CPUS}/online")).unwrap_or_default());
        let mountinfo = host.read("/proc/self/mountinfo").unwrap_or_default();
        let mount = |directory: &Path| {
            // A new node has not created its directory yet.
            let existing = directory.ancestors().find_map(|path| host.resolve(path.to_str()?))?;
            Some((directory.display().to_string(), mount_of(&mountinfo, &existing)?))
        };
        let mounts: Vec<_> = directories(config).iter().filter_map(|directory| mount(directory)).collect();
        let below =
            |(_, mount): &(String, Mount)| disks_below(host, &format!("/sys/dev/block/{}", mount.device), STACK_MAX);
        let mut disks: Vec<Device> = mounts.iter().flat_map(below).collect();
        disks.order();
        disks.dedup();
        let shard_cpus = shard_cpus(host, config, &online_cpus, node.as_deref());
        Self { host, online_cpus, shard_cpus, mounts, disks, network_cards: network_cards(host), node }
    }

    /// Reads a file of the node's process, or of this one: a node that is started from the same shell inherits from it.
    pub(super) fn read_process(&self, file: &str) -> Option<String> {
        self.host.read(&format!("/proc/{}/{file}", self.node.as_deref().unwrap_or("self")))
    }

    pub(super) fn process_in_words(&self) -> &'static str {
        if self.node.is_some() { "the running node" } else { "this shell" }
    }

    /// Returns the CPUs that run no shard.
    pub(super) fn spare_cpus(&self) -> Cpus {
        &self.online_cpus - &self.shard_cpus
    }

    /// Returns the CPUs that share no physical core with a shard.
    pub(super) fn cpus_of_free_cores(&self) -> Cpus {
        let taken: Cpus = self.physical_cores(&self.shard_cpus).into_iter().flatten().gather();
        &self.online_cpus - &taken
    }

    /// Returns the CPUs for interrupts and packets; none if all run shards. Work on the other hyper-thread of a shard's core
    /// slows the shard down, but less than work that interrupts it.
    pub(super) fn interrupt_cpus(&self) -> Cpus {
        let free = self.cpus_of_free_cores();
        if free.is_empty() { self.spare_cpus() } else { free }
    }

    /// Returns the hyper-threads of each physical core that has one of `cpus`. A CPU without a known topology is a core.
    pub(super) fn physical_cores(&self, cpus: &Cpus) -> BTreeSet<Cpus> {
        let core = |cpu: &usize| {
            let siblings = self.host.read(&format!("{CPUS}/cpu{cpu}/topology/thread_siblings_list"));
            let mut threads = parse_cpus(&siblings.unwrap_or_default());
            threads.insert(*cpu);
            threads
        };
        cpus.iter().map(core).gather()
    }

    /// Returns the NUMA node to which a device is attached, and its CPUs.
    pub(super) fn numa_node(&self, device: &Device) -> Option<(u32, Cpus)> {
        // It is -1 on a machine with one socket.
        let node: u32 = self.host.read(&self.inherited(device, "numa_node")?)?.parse().ok()?;
        Some((node, parse_cpus(&self.host.read(&format!("/sys/devices/system/node/node{node}/cpulist"))?)))
    }

    /// Returns the path of a file of a device, or of the nearest of its parents, such as its PCI function.
    pub(super) fn inherited(&self, device: &Device, file: &str) -> Option<String> {
        let candidates = Path::new(&device.path).ancestors().map(|path| format!("{}/{file}", path.display()));
        candidates.take_while(|path| path.starts_with("/sys/devices/")).find(|path| self.host.real(path).exists())
    }
}

/// Returns the process id of a node on the machine; the lowest one if there are several.
pub(super) fn running_node(host: &Host) -> Option<String> {
    let is_node = |pid: &String| match host.read(&format!("/proc/{pid}/comm")).as_deref() {
        Some("coreline") => {
            host.read(&format!("/proc/{pid}/cmdline")).is_some_and(|line| line.split('\0').nth(1) == Some("start"))
        }
        // The kernel truncates the name of the link.
        name => name == Some("kafka-server-st") && host.list(&format!("/proc/{pid}/task")).len() > 1,
    };
    processes(host).into_iter().find(is_node)
}

pub(super) fn processes(host: &Host) -> Vec<String> {
    host.list("/proc").into_iter().filter(|name| name.parse::<u32>().is_ok()).collect()
}

/// Returns the CPUs that a process or a thread may use.
fn allowed_cpus(host: &Host, directory: &str) -> Option<Cpus> {
    Some(parse_cpus(words_after(&host.read(&format!("{directory}/status"))?, "Cpus_allowed_list:").first()?))
}

fn shard_cpus(host: &Host, config: &BrokerConfig, online: &Cpus, node: Option<&str>) -> Cpus {
    let process = format!("/proc/{}", node.unwrap_or("self"));
    let allowed = allowed_cpus(host, &process).map_or_else(|| online.clone(), |allowed| &allowed & online);
    let count = match &config.cores {
        CoreChoice::All => return allowed,
        CoreChoice::List(cpus) => return cpus.iter().copied().gather(),
        CoreChoice::Count(count) => *count,
    };
    // A node chooses which CPUs these are. One that runs shows its choice in the affinity of its threads.
    let threads = host.list(&format!("{process}/task")).into_iter().map(|thread| format!("{process}/task/{thread}"));
    let is_shard =
        |thread: &String| host.read(&format!("{thread}/comm")).is_some_and(|name| name.starts_with("coreline-shard"));
    let pinned: Cpus = threads.filter(is_shard).filter_map(|thread| allowed_cpus(host, &thread)).flatten().gather();
    if pinned.len() == count {
        return pinned;
    }
    // Only on its own machine can this process choose as a node would.
    let chosen =
        host.is_own().then(|| CoreSelection::Count(count).resolve_near(&numa_nodes_of_disks(config)).ok()).flatten();
    chosen.map_or_else(|| allowed.into_iter().take(count).gather(), |cpus| cpus.into_iter().gather())
}

/// Returns the whole devices that a partition, a RAID array or a logical volume is stored on.
fn disks_below(host: &Host, link: &str, depth: usize) -> Vec<Device> {
    let Some(path) = host.resolve(link).filter(|_| depth > 0) else { return Vec::new() };
    if host.read(&format!("{path}/partition")).is_some() {
        return disks_below(host, &format!("{path}/.."), depth - 1);
    }
    match &host.list(&format!("{path}/slaves"))[..] {
        [] => vec![Device::at(path)],
        members => {
            members.iter().flat_map(|name| disks_below(host, &format!("{path}/slaves/{name}"), depth - 1)).collect()
        }
    }
}

/// Returns the physical interfaces that are not down.
fn network_cards(host: &Host) -> Vec<Device> {
    let paths =
        host.list("/sys/class/net").into_iter().filter_map(|name| host.resolve(&format!("/sys/class/net/{name}")));
    let is_used = |path: &String| {
        !path.contains("/virtual/") && host.read(&format!("{path}/operstate")).is_some_and(|state| state != "down")
    };
    paths.filter(is_used).map(Device::at).collect()
}
