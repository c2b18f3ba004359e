//! Checks of the CPUs that run shards.

use super::super::changes::Change;
use super::super::kernel_text::{Cpus, cpu_list, parse_cpus};
use super::super::machine::{CPUS, Device, Machine};
use super::Finding;
use crate::table::joined;
use coreline_formats::cold::Gather;
use std::path::Path;

/// Idle states with at least this exit latency are disabled, as by `cpupower idle-set -D 10`.
const EXIT_LATENCY_US: u64 = 10;

fn shards(machine: &Machine<'_>) -> String {
    format!("CPUs {}", cpu_list(&machine.shard_cpus))
}

fn or_none(cpus: &Cpus) -> String {
    if cpus.is_empty() { "none".to_owned() } else { cpu_list(cpus) }
}

/// Returns the setting that runs shards on these CPUs. It takes no ranges, and a number without a comma is a count.
pub(super) fn cores_setting(cpus: &Cpus) -> String {
    format!("coreline.cores={}{}", joined(cpus, ","), if cpus.len() > 1 { "" } else { "," })
}

pub(super) fn governor(machine: &Machine<'_>) -> Option<Finding> {
    let paths = machine.shard_cpus.iter().map(|cpu| format!("{CPUS}/cpu{cpu}/cpufreq/scaling_governor"));
    // CPUs may share a policy, to which their directories are links.
    let mut paths: Vec<String> = paths.filter_map(|path| machine.host.resolve(&path)).collect();
    paths.sort();
    paths.dedup();
    Finding::of_files(machine, &shards(machine), paths, "performance")
}

pub(super) fn idle_states(machine: &Machine<'_>) -> Option<Finding> {
    let (mut changes, mut slowest_us) = (Vec::new(), None);
    for directory in machine.shard_cpus.iter().map(|cpu| format!("{CPUS}/cpu{cpu}/cpuidle")) {
        for state in machine.host.list(&directory) {
            let path = format!("{directory}/{state}/disable");
            let latency =
                machine.host.read(&format!("{directory}/{state}/latency")).and_then(|us| us.parse::<u64>().ok());
            let Some((latency_us, from)) = latency.zip(machine.host.value(&path)) else { continue };
            slowest_us = slowest_us.max(Some(if from == "0" { latency_us } else { 0 }));
            changes.extend((latency_us >= EXIT_LATENCY_US).then(|| Change { path, from, to: "1".to_owned() }));
        }
    }
    let (present, wanted) = (format!("wakes in {} µs", slowest_us?), format!("below {EXIT_LATENCY_US} µs"));
    Some(Finding::new(shards(machine), present, wanted).with_changes(changes))
}

pub(super) fn spare_core(machine: &Machine<'_>) -> Option<Finding> {
    let spare = machine.spare_cpus();
    let finding = Finding::new("CPUs without a shard", or_none(&spare), "at least 1");
    let remedy = "Leave one core out of coreline.cores.";
    (machine.online_cpus.len() > 1).then(|| finding.optional_if(spare.is_empty(), remedy))
}

pub(super) fn isolation(machine: &Machine<'_>) -> Option<Finding> {
    let isolated = parse_cpus(&machine.host.read(&format!("{CPUS}/isolated"))?);
    // The kernel needs one CPU for everything else.
    let has_spare = machine.shard_cpus.len() < machine.online_cpus.len();
    let wanted: Cpus = machine.shard_cpus.iter().copied().skip(usize::from(!has_spare)).gather();
    let list = or_none(&wanted);
    let remedy = format!(
        "Boot with isolcpus=managed_irq,domain,{list} nohz_full={list} rcu_nocbs={list}, and set {}",
        cores_setting(&wanted)
    );
    Some(Finding::new("isolated CPUs", or_none(&isolated), list).optional_if(!wanted.is_subset(&isolated), remedy))
}

pub(super) fn hyper_threads(machine: &Machine<'_>) -> Option<Finding> {
    let mut first_threads = Cpus::new();
    for cpu in &machine.shard_cpus {
        let siblings = parse_cpus(&machine.host.read(&format!("{CPUS}/cpu{cpu}/topology/thread_siblings_list"))?);
        first_threads.insert(*siblings.intersection(&machine.shard_cpus).next().unwrap_or(cpu));
    }
    let (count, cores) = (machine.shard_cpus.len(), first_threads.len());
    let remedy = format!("For the lowest latency, set {}", cores_setting(&first_threads));
    let finding = Finding::new(shards(machine), format!("{cores} physical"), format!("{count} physical"));
    Some(finding.optional_if(cores < count, remedy))
}

pub(super) fn quota(machine: &Machine<'_>) -> Option<Finding> {
    let groups = machine.read_process("cgroup")?;
    let group = groups.lines().find_map(|line| line.strip_prefix("0::"))?;
    let limits = Path::new(group)
        .ancestors()
        .filter_map(|group| machine.host.read(&format!("/sys/fs/cgroup{}/cpu.max", group.display())));
    let limit = limits.into_iter().find(|limit| !limit.starts_with("max"));
    let finding = Finding::new(machine.process_in_words(), limit.as_deref().unwrap_or("none"), "none");
    Some(finding.manual_if(
        limit.is_some(),
        "Remove the quota (cpu.max, CPUQuota=), and assign whole cores (cpuset.cpus, AllowedCPUs=).",
    ))
}

pub(super) fn numa(machine: &Machine<'_>) -> Vec<Finding> {
    let finding = |device: &Device| {
        let (node, near) = machine.numa_node(device)?;
        let remedy = format!("Run the shards on CPUs of NUMA node {node}, to which {} is attached.", device.name);
        let finding =
            Finding::new(&device.name, format!("near CPUs {}", or_none(&near)), format!("near {}", shards(machine)));
        Some(finding.optional_if(!machine.shard_cpus.is_subset(&near), remedy))
    };
    machine.disks.iter().chain(&machine.network_cards).filter_map(finding).collect()
}
