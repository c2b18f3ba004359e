//! The layout of the machine according to sysfs: which cores are hyper-threads of one physical core, and on which NUMA
//! node cores and disks are.
//!
//! Whatever cannot be read is unknown, and is not an error: containers and virtual machines hide parts of sysfs.

use std::collections::BTreeMap;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};

/// The most layers of device mapper and RAID devices that are followed to their disks.
const LAYERS_MAX: usize = 8;

/// Reads the layout of a machine.
#[derive(Clone, Debug)]
pub struct Topology {
    sys: PathBuf,
}

impl Topology {
    /// Returns the layout of this machine.
    pub fn of_machine() -> Self {
        Self::at("/sys")
    }

    /// Returns the layout that the sysfs tree at `sys` describes.
    pub fn at(sys: impl Into<PathBuf>) -> Self {
        Self { sys: sys.into() }
    }

    fn core_dir(&self, core: usize) -> PathBuf {
        self.sys.join(format!("devices/system/cpu/cpu{core}"))
    }

    /// Returns the NUMA node of a core.
    pub fn numa_node_of_core(&self, core: usize) -> Option<u32> {
        entries(&self.core_dir(core)).find_map(|path| path.file_name()?.to_str()?.strip_prefix("node")?.parse().ok())
    }

    /// Returns the NUMA node of the device that holds a directory. `None` if it has no device (tmpfs, NFS, overlays), if
    /// the firmware does not say, or if the device consists of disks on several nodes.
    pub fn numa_node_of_directory(&self, directory: &Path) -> Option<u32> {
        let device = std::fs::metadata(directory).ok()?.dev();
        let link = format!("dev/block/{}:{}", libc::major(device), libc::minor(device));
        self.numa_node_of_device(&self.sys.join(link), LAYERS_MAX)
    }

    fn numa_node_of_device(&self, link: &Path, layers: usize) -> Option<u32> {
        let (device, sys) = (link.canonicalize().ok()?, self.sys.canonicalize().ok()?);
        // A partition is below its disk, and a disk is below its controller on the PCI bus.
        for dir in device.ancestors().take_while(|dir| dir.starts_with(&sys)) {
            if let Ok(text) = std::fs::read_to_string(dir.join("numa_node")) {
                // An unknown node is -1, which does not parse.
                return text.trim().parse().ok();
            }
            let mut parts: Vec<PathBuf> = entries(&dir.join("slaves")).collect();
            if dir.parent().is_some_and(|parent| parent.ends_with("nvme-subsystem")) {
                // With native multipathing, an NVMe disk is a virtual device. Its subsystem links to the controllers.
                parts.extend(entries(dir).filter(|path| path.is_symlink() && path.join("numa_node").exists()));
            }
            if let Some((first, others)) = parts.split_first() {
                let node_of = |part: &PathBuf| self.numa_node_of_device(part, layers.checked_sub(1)?);
                return node_of(first).filter(|node| others.iter().all(|part| node_of(part) == Some(*node)));
            }
        }
        None
    }

    /// Sorts cores, the best for a shard first. Each physical core comes once before any comes again, because two
    /// hyper-threads are much slower than two cores. Within that order, the NUMA nodes in `near` come first and take turns.
    /// The others follow one by one, so that few shards talk across nodes.
    pub(crate) fn best_first(&self, cores: &[usize], near: &[u32]) -> Vec<usize> {
        let (mut threads, mut turns) = (BTreeMap::new(), BTreeMap::new());
        let mut ranked = Vec::with_capacity(cores.len());
        for &core in cores {
            // All threads of a physical core have the same text.
            let siblings = std::fs::read_to_string(self.core_dir(core).join("topology/thread_siblings_list"));
            let thread = siblings.map_or(0, |siblings| count(&mut threads, siblings));
            let node = self.numa_node_of_core(core);
            let is_far = !node.is_some_and(|node| near.contains(&node));
            let turn = if is_far { 0 } else { count(&mut turns, (thread, node)) };
            ranked.push((thread, is_far, turn, node, core));
        }
        ranked.sort_unstable();
        ranked.into_iter().map(|(.., core)| core).collect()
    }
}

/// Counts a key. Returns how often it was counted before.
fn count<K: Ord>(counts: &mut BTreeMap<K, usize>, key: K) -> usize {
    let count = counts.entry(key).or_default();
    *count += 1;
    *count - 1
}

fn entries(directory: &Path) -> impl Iterator<Item = PathBuf> + use<> {
    std::fs::read_dir(directory).into_iter().flatten().flatten().map(|entry| entry.path())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::CoreSelection;

    /// A sysfs tree in a temporary directory.
    struct Tree(Topology);

    impl Tree {
        fn new(name: &str) -> Self {
            let sys = std::env::temp_dir().join(format!("coreline-topology-{}-{name}", std::process::id()));
            std::fs::create_dir_all(&sys).expect("create");
            Self(Topology::at(sys))
        }

        /// Two sockets with 4 physical cores each and 2 threads per core. `number` numbers socket, core and thread.
        fn two_sockets(name: &str, number: fn(usize, usize, usize) -> usize) -> Self {
            let tree = Self::new(name);
            for (socket, core, thread) in (0..16).map(|n| (n / 8, n / 2 % 4, n % 2)) {
                let dir = format!("devices/system/cpu/cpu{}", number(socket, core, thread));
                let siblings = format!("{},{}\n", number(socket, core, 0), number(socket, core, 1));
                tree.write(&format!("{dir}/topology/thread_siblings_list"), &siblings);
                tree.link(&format!("{dir}/node{socket}"), &format!("devices/system/node/node{socket}"));
            }
            tree
        }

        fn place(&self, path: &str) -> PathBuf {
            let path = self.0.sys.join(path);
            std::fs::create_dir_all(path.parent().expect("a directory")).expect("create");
            path
        }

        fn write(&self, path: &str, text: &str) {
            std::fs::write(self.place(path), text).expect("write");
        }

        fn link(&self, path: &str, to: &str) {
            let (path, to) = (self.place(path), self.0.sys.join(to));
            std::fs::create_dir_all(&to).expect("create");
            let _ = std::fs::remove_file(&path);
            std::os::unix::fs::symlink(to, path).expect("link");
        }

        fn choose(&self, count: usize, allowed: &[usize], near: &[u32]) -> Vec<usize> {
            CoreSelection::Count(count).resolve_among(&self.0.best_first(allowed, near)).expect("enough cores")
        }

        /// Returns the NUMA node of a directory on this device.
        fn numa_node_on(&self, device: &str) -> Option<u32> {
            let number = std::fs::metadata(&self.0.sys).expect("it exists").dev();
            self.link(&format!("dev/block/{}:{}", libc::major(number), libc::minor(number)), device);
            self.0.numa_node_of_directory(&self.0.sys)
        }
    }

    impl Drop for Tree {
        fn drop(&mut self) {
            let _ = std::fs::remove_dir_all(&self.0.sys);
        }
    }

    const ALL: [usize; 16] = [0, 1, 2, 3, 4, 5, 6, 7, 8, 9, 10, 11, 12, 13, 14, 15];

    /// The numbering of many virtual machines.
    #[test]
    fn neighbouring_hyper_threads_are_used_last() {
        let tree = Tree::two_sockets("neighbours", |socket, core, thread| socket * 8 + core * 2 + thread);
        assert_eq!(tree.choose(4, &ALL, &[]), [0, 2, 4, 6]);
        assert_eq!(tree.choose(9, &ALL, &[]), [0, 1, 2, 4, 6, 8, 10, 12, 14]);
        assert_eq!(tree.choose(16, &ALL, &[1]), ALL);
        assert_eq!(tree.choose(3, &[1, 2, 3, 5], &[]), [1, 2, 5], "a thread whose sibling is not allowed is a core");
        assert_eq!([7, 8, 16].map(|core| tree.0.numa_node_of_core(core)), [Some(0), Some(1), None]);
    }

    /// The numbering of many servers: the sockets alternate, and the second threads follow all first ones.
    #[test]
    fn few_shards_share_a_socket_near_their_disks() {
        let tree = Tree::two_sockets("alternating", |socket, core, thread| thread * 8 + core * 2 + socket);
        assert_eq!(tree.choose(4, &ALL, &[]), [0, 2, 4, 6]);
        assert_eq!(tree.choose(3, &ALL, &[1]), [1, 3, 5]);
        assert_eq!(tree.choose(5, &ALL, &[1]), [0, 1, 3, 5, 7], "a distant core before a hyper-thread");
        assert_eq!(tree.choose(4, &ALL, &[1, 0, 1]), [0, 1, 2, 3], "each disk has cores nearby");
    }

    #[test]
    fn without_sysfs_cores_are_taken_in_order() {
        let tree = Tree::new("empty");
        assert_eq!(tree.choose(3, &ALL, &[1]), [0, 1, 2]);
        assert_eq!(tree.0.numa_node_of_directory(&tree.0.sys), None);
    }

    #[test]
    fn a_directory_is_on_the_numa_node_of_its_disks() {
        let tree = Tree::new("disks");
        let controllers = [("a", "0\n"), ("b", "1\n"), ("c", "1\n"), ("unknown", "-1\n")];
        for (name, node) in controllers {
            tree.write(&format!("devices/pci0000:00/{name}/numa_node"), node);
        }
        let disk = |name: &str| format!("devices/pci0000:00/{name}/host0/block/sd{name}");
        let stack = |name: &str, parts: &[&str]| {
            let device = format!("devices/virtual/block/{name}");
            parts.iter().enumerate().for_each(|(n, part)| tree.link(&format!("{device}/slaves/{n}"), part));
            device
        };
        let subsystem = "devices/virtual/nvme-subsystem/nvme-subsys0";
        tree.write("devices/pci0000:00/b/nvme/nvme0/numa_node", "1\n");
        tree.link(&format!("{subsystem}/nvme0"), "devices/pci0000:00/b/nvme/nvme0");
        tree.link(&format!("{subsystem}/subsystem"), "class/nvme-subsystem");
        let raid = stack("md0", &[&disk("b"), &disk("c")]);
        for (device, expected) in [
            (disk("a"), Some(0)),
            (format!("{}/sdb1", disk("b")), Some(1)),
            (disk("unknown"), None),
            (format!("{subsystem}/nvme0n1/nvme0n1p1"), Some(1)),
            (stack("dm-0", &[&format!("{raid}/md0p1")]), Some(1)),
            (stack("md1", &[&disk("a"), &disk("b")]), None),
            (stack("loop0", &[]), None),
            (stack("dm-1", &["devices/virtual/block/dm-1"]), None),
        ] {
            assert_eq!(tree.numa_node_on(&device), expected, "{device}");
        }
    }
}
