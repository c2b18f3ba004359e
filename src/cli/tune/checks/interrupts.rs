//! Checks of the interrupts of disks and network cards.
//!
//! If some CPUs run no shard, interrupts belong there, and if possible not on the other hyper-thread of a shard's core.
//! Otherwise each one belongs on a single CPU, in turn, so that they neither wander nor pile up on one shard. The kernel
//! itself ties each queue of an NVMe or virtio disk to the CPUs that use it, and refuses to change that.

use super::super::changes::Change;
use super::super::kernel_text::{Cpus, cpu_list, parse_cpus};
use super::super::machine::{Device, Machine, processes};
use super::Finding;

pub(super) fn irqbalance(machine: &Machine<'_>) -> Option<Finding> {
    // A sandbox (ProtectProc=) may hide the processes of other users.
    machine.host.read("/proc/1/comm")?;
    let is_it = |pid: &String| machine.host.read(&format!("/proc/{pid}/comm")).is_some_and(|name| name == "irqbalance");
    let runs = processes(machine.host).iter().any(is_it);
    let finding = Finding::new("machine", if runs { "running" } else { "not running" }, "not running");
    Some(finding.manual_if(runs, "Run: systemctl disable --now irqbalance"))
}

pub(super) fn affinity(machine: &Machine<'_>) -> Vec<Finding> {
    let spare = machine.interrupt_cpus();
    let wanted = if spare.is_empty() {
        "each on one CPU".to_owned()
    } else if machine.cpus_of_free_cores().is_empty() {
        format!("on CPUs {} (no physical core is free)", cpu_list(&spare))
    } else {
        format!("on CPUs {}", cpu_list(&spare))
    };
    let (mut turns, mut seen) = (machine.shard_cpus.iter().cycle(), Vec::new());
    let finding = |device: &Device| {
        // The namespaces of one NVMe drive share their interrupts.
        let directory = machine.inherited(device, "msi_irqs").filter(|directory| !seen.contains(directory))?;
        let (mut count, mut present, mut changes) = (0, Cpus::new(), Vec::new());
        for irq in machine.host.list(&directory).iter().filter(|irq| !is_managed(machine, irq)) {
            let path = format!("/proc/irq/{irq}/smp_affinity_list");
            let Some(from) = machine.host.value(&path) else { continue };
            let (cpus, turn) = (parse_cpus(&from), turns.next()?);
            let (is_right, to) = match spare.is_empty() {
                true => (cpus.len() == 1, turn.to_string()),
                false => (cpus.is_subset(&spare), cpu_list(&spare)),
            };
            changes.extend((!is_right).then_some(Change { path, from, to }));
            present.extend(cpus);
            count += 1;
        }
        seen.push(directory);
        if count == 0 {
            return Some(Finding::new(&device.name, "managed by the kernel", "managed by the kernel"));
        }
        let present = format!("{count} on CPUs {}", cpu_list(&present));
        Some(Finding::new(&device.name, present, &wanted).with_changes(changes))
    };
    machine.disks.iter().chain(&machine.network_cards).filter_map(finding).collect()
}

/// Newer kernels make the affinity of a managed interrupt read-only. With older ones, only the name of its handler tells.
/// The configuration interrupt of a virtio device almost never fires, and is left alone, too.
fn is_managed(machine: &Machine<'_>, irq: &str) -> bool {
    let is_disk_queue = |name: &String| name.starts_with("nvme") || name.contains("-req") || name.ends_with("-config");
    machine.host.is_read_only(&format!("/proc/irq/{irq}/smp_affinity_list"))
        || machine.host.list(&format!("/proc/irq/{irq}")).iter().any(is_disk_queue)
}
