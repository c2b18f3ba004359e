//! The CPU quota of this process's control group.
//!
//! A container with a quota of 2.5 CPUs sees all cores of its host. With a shard on each of them, the quota would be used up
//! early in every period of 100 ms, and all shards would stop until the next one.

use std::path::{Component, Path};

/// A limit of CPU time per period.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Quota {
    cpu_time_us: u64,
    period_us: u64,
}

impl Quota {
    /// Returns the number of cores that can be busy all the time: rounded down, at least one. The rest of the quota is
    /// left for helper threads.
    pub(crate) fn cores(self) -> usize {
        usize::try_from(self.cpu_time_us / self.period_us).unwrap_or(usize::MAX).max(1)
    }

    /// Returns the quota in CPUs, such as 2.5.
    pub(crate) fn cpus(self) -> f64 {
        self.cpu_time_us as f64 / self.period_us as f64
    }

    /// Returns the smallest quota among this process's control group and its ancestors; `None` if there is no quota.
    pub(crate) fn of_process() -> Option<Self> {
        let groups = std::fs::read_to_string("/proc/self/cgroup").ok()?;
        Self::of_groups(&groups, Path::new("/sys/fs/cgroup"))
    }

    /// Returns the smallest quota of the process. `groups` is the text of `/proc/self/cgroup`, `mounted` the mount
    /// point of the control groups.
    fn of_groups(groups: &str, mounted: &Path) -> Option<Self> {
        let found = groups.lines().flat_map(|line| {
            let mut parts = line.splitn(3, ':');
            let (controllers, path) = (parts.nth(1).unwrap_or_default(), parts.next().unwrap_or_default());
            // In cgroup v2 there is one hierarchy, whose line lists no controllers. In v1 one hierarchy has `cpu`.
            let roots = match controllers {
                "" => vec![mounted.to_path_buf(), mounted.join("unified")],
                of_cpu if of_cpu.split(',').any(|name| name == "cpu") => {
                    vec![mounted.join(of_cpu), mounted.join("cpu")]
                }
                _ => Vec::new(),
            };
            roots.into_iter().flat_map(|root| quotas_of_ancestors(&root, path)).collect::<Vec<_>>()
        });
        found.min_by(|a, b| a.cpus().total_cmp(&b.cpus()))
    }
}

/// Returns the quotas of the group at `path` and of its ancestors. In a container, `path` may be a path on the host;
/// then only `root` exists, which is the container's own group.
fn quotas_of_ancestors(root: &Path, path: &str) -> Vec<Quota> {
    let names = Path::new(path).components().filter(|part| matches!(part, Component::Normal(_)));
    let inside: std::path::PathBuf = names.collect();
    inside.ancestors().filter_map(|group| quota_of(&root.join(group))).collect()
}

fn quota_of(group: &Path) -> Option<Quota> {
    let read = |name: &str| std::fs::read_to_string(group.join(name)).ok();
    let (cpu_time_us, period_us) = match read("cpu.max") {
        // Without a quota the text is `max 100000`, which does not parse.
        Some(text) => {
            let (cpu_time_us, period_us) = text.trim().split_once(' ')?;
            (cpu_time_us.parse().ok()?, period_us.parse().ok()?)
        }
        // Without a quota the text is `-1`, which does not parse either.
        None => (read("cpu.cfs_quota_us")?.trim().parse().ok()?, read("cpu.cfs_period_us")?.trim().parse().ok()?),
    };
    (period_us > 0).then_some(Quota { cpu_time_us, period_us })
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns the number of cores for a process in `groups`, with these files below the mount point.
    fn cores(groups: &str, files: &[(&str, &str)]) -> Option<usize> {
        let mounted = std::env::temp_dir().join(format!(
            "coreline-quota-{}-{:?}",
            std::process::id(),
            std::thread::current().id()
        ));
        for (path, text) in files {
            let path = mounted.join(path);
            std::fs::create_dir_all(path.parent().expect("a directory")).expect("create");
            std::fs::write(path, text).expect("write");
        }
        let found = Quota::of_groups(groups, &mounted).map(Quota::cores);
        let _ = std::fs::remove_dir_all(&mounted);
        found
    }

    #[test]
    fn the_smallest_quota_is_found_and_rounded_down() {
        let (v2, v1) = ("0::/a/b\n", "5:cpu,cpuacct:/docker/x\n4:memory:/\n0::/\n");
        for (groups, files, expected) in [
            (v2, &[("cpu.max", "max 100000\n")][..], None),
            (v2, &[("a/b/cpu.max", "250000 100000\n")], Some(2)),
            (v2, &[("a/b/cpu.max", "400000 100000\n"), ("a/cpu.max", "300000 100000\n")], Some(3)),
            (v2, &[("a/b/cpu.max", "50000 100000\n")], Some(1)),
            // In a container: the path is the host's, the mount point is the container's group.
            (v2, &[("cpu.max", "199999 100000\n")], Some(1)),
            ("0::/../../other\n", &[("cpu.max", "800000 100000\n")], Some(8)),
            (v2, &[("a/b/cpu.max", "100000 0\n")], None),
            (v2, &[("a/b/cpu.max", "some text\n")], None),
            (v1, &[("cpu/cpu.cfs_quota_us", "-1\n"), ("cpu/cpu.cfs_period_us", "100000\n")], None),
            (v1, &[("cpu/cpu.cfs_quota_us", "600000\n"), ("cpu/cpu.cfs_period_us", "100000\n")], Some(6)),
            (
                v1,
                &[
                    ("cpu,cpuacct/docker/x/cpu.cfs_quota_us", "150000\n"),
                    ("cpu,cpuacct/docker/x/cpu.cfs_period_us", "50000\n"),
                ],
                Some(3),
            ),
            ("", &[("cpu.max", "100000 100000\n")], None),
        ] {
            assert_eq!(cores(groups, files), expected, "{groups:?} {files:?}");
        }
    }
}
