//! Checks of the file systems of a node, and of the disks below them.

use super::super::kernel_text::{Mount, mount_of};
use super::super::machine::{Device, Machine};
use super::Finding;
use coreline_io::file_system::{NO_JOURNAL, Promise, promise};

pub(super) fn file_system(machine: &Machine<'_>) -> Vec<Finding> {
    let release = machine.host.read("/proc/sys/kernel/osrelease").unwrap_or_default();
    let finding = |(directory, mount): &(String, Mount)| {
        let device = machine.host.resolve(&format!("/sys/dev/block/{}", mount.device)).unwrap_or_default();
        let task =
            machine.host.read(&format!("/sys/fs/ext4/{}/journal_task", device.rsplit('/').next().unwrap_or_default()));
        let options = format!("{},{}", mount.options, if task.as_deref() == Some("<none>") { NO_JOURNAL } else { "" });
        let finding = Finding::new(directory, &mount.kind, "ext4 or xfs");
        match promise(&mount.kind, &options, &release) {
            Promise::Kept => finding,
            Promise::Unknown => {
                finding.manual_if(true, "Use ext4 or XFS, and in a container a volume: others have not been verified.")
            }
            Promise::Broken(why) => {
                finding.manual_if(true, format!("The file system of {directory} is not safe: {why}."))
            }
        }
    };
    machine.mounts.iter().map(finding).collect()
}

pub(super) fn noatime(machine: &Machine<'_>) -> Vec<Finding> {
    let finding = |(directory, mount): &(String, Mount)| {
        let present =
            mount.options.split(',').find(|option| ["noatime", "relatime"].contains(option)).unwrap_or("atime");
        let remedy = format!("Add noatime to the options of {} in /etc/fstab, and remount it.", mount.point);
        Finding::new(directory, present, "noatime").manual_if(present != "noatime", remedy)
    };
    machine.mounts.iter().map(finding).collect()
}

pub(super) fn dedicated(machine: &Machine<'_>) -> Vec<Finding> {
    let root = machine.host.read("/proc/self/mountinfo").and_then(|mounts| mount_of(&mounts, "/"));
    let finding = |(directory, mount): &(String, Mount)| {
        let is_shared = root.as_ref().is_some_and(|root| root.device == mount.device);
        let finding =
            Finding::new(directory, if is_shared { "shared with /" } else { "not shared with /" }, "not shared with /");
        finding.manual_if(is_shared, "Put the node's data on a device that nothing else writes to (log.dirs).")
    };
    machine.mounts.iter().map(finding).collect()
}

pub(super) fn scheduler(machine: &Machine<'_>) -> Vec<Finding> {
    let finding =
        |disk: &Device| Finding::of_files(machine, &disk.name, [format!("{}/queue/scheduler", disk.path)], "none");
    machine.disks.iter().filter_map(finding).collect()
}

/// Never changes anything. `queue/write_cache` is only the kernel's view: "write through" there stops the flushes, and
/// leaves the cache of the device on. And no file tells whether a device has power-loss protection.
pub(super) fn write_cache(machine: &Machine<'_>) -> Vec<Finding> {
    let finding = |Device { name, path }: &Device| {
        let of_kernel = machine.host.read(&format!("{path}/queue/write_cache"))?;
        let scsi =
            machine.host.list(&format!("{path}/device/scsi_disk")).pop().map(|id| format!("device/scsi_disk/{id}/"));
        let of_device = machine.host.read(&format!("{path}/{}cache_type", scsi.unwrap_or_default()));
        let has_cache = of_device.map(|kind| kind.starts_with("write back"));
        Some(match (of_kernel == "write back", has_cache) {
            (true, _) => Finding::new(name, of_kernel, "write back"),
            // An NVMe drive with power-loss protection reports no volatile cache.
            (false, None) => Finding::new(name, "no volatile cache", "no volatile cache"),
            (false, Some(true)) => Finding::new(name, "cache is not flushed", "write back").manual_if(
                true,
                format!(
                    "A power loss can destroy acknowledged data. Run: echo 'write back' > {path}/queue/write_cache"
                ),
            ),
            (false, Some(false)) => Finding::new(name, of_kernel, "write back")
                .optional_if(true, "Enable the write cache of the device if it has power-loss protection."),
        })
    };
    machine.disks.iter().filter_map(finding).collect()
}
