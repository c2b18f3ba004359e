//! Checks of how network cards spread their work over the CPUs, after `Documentation/networking/scaling.rst` of Linux.
//!
//! | | some CPUs run no shard | all CPUs run shards |
//! | --- | --- | --- |
//! | packets are processed | on those CPUs | on all |
//! | receive queues (RSS), or RPS in their place | one for each of those cores | one for each core |
//! | RFS, which processes a packet on the CPU that reads it | off | on |
//! | XPS, which chooses the transmit queue by the CPU | shards share as few queues as possible | the same |
//!
//! Packets get their CPU at a physical card, so a bond or a VLAN is checked through the cards below it. The gain depends on
//! the card and the traffic, so the findings are optional, and come with the commands.

use super::super::kernel_text::{Cpus, cpu_list, cpu_mask, parse_cpus, parse_mask};
use super::super::machine::{CPUS, Device, Machine};
use super::Finding;
use super::cpus::cores_setting;
use crate::table::{joined, shell_word};
use coreline_formats::cold::Gather;

/// A machine with at least this many physical cores should leave one in this many to interrupts.
const CORES_PER_INTERRUPT_CORE: usize = 16;
/// The size of the table of flows that the kernel's documentation suggests.
const FLOWS: usize = 32_768;

/// Returns the directories of the receive (`rx`) or transmit (`tx`) queues of a card, by number.
fn queues_of(machine: &Machine<'_>, card: &Device, direction: &str) -> Vec<String> {
    let directory = format!("{}/queues", card.path);
    let names = machine.host.list(&directory).into_iter().filter(|name| name.starts_with(direction));
    names.map(|name| format!("{directory}/{name}")).collect()
}

/// Reads a file of each queue. Returns `None` if the card has no queue, or the kernel lacks the feature.
fn read_queues(machine: &Machine<'_>, card: &Device, direction: &str, file: &str) -> Option<Vec<String>> {
    let read = |queue: &String| machine.host.read(&format!("{queue}/{file}"));
    let texts: Vec<String> = queues_of(machine, card, direction).iter().map(read).collect::<Option<_>>()?;
    (!texts.is_empty()).then_some(texts)
}

fn in_queues(card: &Device, command: &str) -> String {
    format!("Run: cd /sys/class/net/{}/queues && {command}", shell_word(&card.name))
}

/// Returns the CPUs that should process the packets of a card: those for interrupts if there are any, and of these the
/// ones on the card's NUMA node if there are any.
fn receivers(machine: &Machine<'_>, card: &Device) -> Cpus {
    let spare = machine.interrupt_cpus();
    let all = if spare.is_empty() { machine.shard_cpus.clone() } else { spare };
    let near = machine.numa_node(card).map(|(_, near)| &near & &all);
    near.filter(|near| !near.is_empty()).unwrap_or(all)
}

/// Hyper-threads gain nothing from queues of their own, and a small node needs no more queues than it has shards.
fn queues_wanted(machine: &Machine<'_>, card: &Device) -> usize {
    machine.physical_cores(&receivers(machine, card)).len().min(machine.shard_cpus.len())
}

pub(super) fn interrupt_cores(machine: &Machine<'_>) -> Option<Finding> {
    let all = machine.physical_cores(&machine.online_cpus);
    if all.len() < CORES_PER_INTERRUPT_CORE || machine.network_cards.is_empty() {
        return None;
    }
    let (free, mut used): (Vec<Cpus>, Vec<Cpus>) =
        all.into_iter().partition(|core| core.is_disjoint(&machine.shard_cpus));
    let wanted = used.len().div_ceil(CORES_PER_INTERRUPT_CORE);
    // The cards take turns, and each gets the first core on its NUMA node.
    let mut given_up = Cpus::new();
    for card in machine.network_cards.iter().cycle().take(wanted.saturating_sub(free.len())) {
        let near = machine.numa_node(card).map(|(_, near)| near).unwrap_or_default();
        given_up.extend(used.remove(used.iter().position(|core| core.is_subset(&near)).unwrap_or(0)));
    }
    let remedy = format!(
        "Leave CPUs {} to interrupts: set {}, restart the node, and run this command with --apply.",
        cpu_list(&given_up),
        cores_setting(&(&machine.shard_cpus - &given_up))
    );
    let finding = Finding::new("physical cores without a shard", free.len().to_string(), format!("at least {wanted}"));
    Some(finding.optional_if(free.len() < wanted, remedy))
}

pub(super) fn receive_queues(machine: &Machine<'_>) -> Vec<Finding> {
    let finding = |card: &Device| {
        let (present, wanted) = (queues_of(machine, card, "rx").len(), queues_wanted(machine, card));
        let name = shell_word(&card.name);
        let remedy = format!(
            "If ethtool -l {name} shows that the card has that many, run: ethtool -L {name} combined {wanted} \
             (this interrupts its traffic briefly)."
        );
        let finding = Finding::new(&card.name, present.to_string(), format!("at least {wanted}"));
        (present > 0).then(|| finding.optional_if(present < wanted, remedy))
    };
    machine.network_cards.iter().filter_map(finding).collect()
}

pub(super) fn rps(machine: &Machine<'_>) -> Vec<Finding> {
    // The kernel removes isolated CPUs from the mask, and refuses one that has no others.
    let isolated = parse_cpus(&machine.host.read(&format!("{CPUS}/isolated")).unwrap_or_default());
    let in_words = |cpus: &Cpus| if cpus.is_empty() { "off".to_owned() } else { format!("on CPUs {}", cpu_list(cpus)) };
    let finding = |card: &Device| {
        let masks: Vec<Cpus> =
            read_queues(machine, card, "rx", "rps_cpus")?.iter().map(|mask| parse_mask(mask)).collect();
        let usable = &receivers(machine, card) - &isolated;
        let is_needed = masks.len() < queues_wanted(machine, card).min(usable.len());
        let wanted = if is_needed { usable } else { Cpus::new() };
        // The queues may divide the CPUs among them.
        let present: Cpus = masks.iter().flatten().copied().gather();
        let is_right = present == wanted && masks.iter().all(|mask| mask.is_empty() == wanted.is_empty());
        let remedy = in_queues(card, &format!("echo {} | tee rx-*/rps_cpus", cpu_mask(&wanted)));
        Some(Finding::new(&card.name, in_words(&present), in_words(&wanted)).optional_if(!is_right, remedy))
    };
    machine.network_cards.iter().filter_map(finding).collect()
}

pub(super) fn rfs(machine: &Machine<'_>) -> Vec<Finding> {
    let is_set = |count: &str| count.parse::<u64>().is_ok_and(|count| count > 0);
    let is_wanted = machine.spare_cpus().is_empty() && machine.shard_cpus.len() > 1;
    let finding = |card: &Device| {
        let has_table = is_set(&machine.host.read("/proc/sys/net/core/rps_sock_flow_entries")?);
        let counts = read_queues(machine, card, "rx", "rps_flow_cnt")?;
        // It takes both the table of the machine and that of a queue.
        let present = match counts.iter().filter(|count| has_table && is_set(count)).count() {
            0 => "off",
            queues if queues == counts.len() => "on",
            _ => "on for some queues",
        };
        let (wanted, flows) = if is_wanted { ("on", (FLOWS / counts.len()).next_power_of_two()) } else { ("off", 0) };
        let mut remedy = in_queues(card, &format!("echo {flows} | tee rx-*/rps_flow_cnt"));
        if is_wanted && !has_table {
            remedy += &format!(" && sysctl net.core.rps_sock_flow_entries={FLOWS}");
        }
        Some(Finding::new(&card.name, present, wanted).optional_if(present != wanted, remedy))
    };
    machine.network_cards.iter().filter_map(finding).collect()
}

pub(super) fn xps(machine: &Machine<'_>) -> Vec<Finding> {
    let shards = &machine.shard_cpus;
    let finding = |card: &Device| {
        // With one queue there is no choice.
        let masks = read_queues(machine, card, "tx", "xps_cpus").filter(|masks| masks.len() > 1)?;
        let sharing_max = shards.len().div_ceil(masks.len());
        let wanted = format!("shards per queue: at most {sharing_max}");
        // The kernel looks at this map first, and only an administrator sets it.
        let by_receive_queue = read_queues(machine, card, "tx", "xps_rxqs").unwrap_or_default();
        if by_receive_queue.iter().any(|mask| !parse_mask(mask).is_empty()) {
            return Some(Finding::new(&card.name, "by receive queue", "by receive queue"));
        }
        let of_queues: Vec<Cpus> = masks.iter().map(|mask| &parse_mask(mask) & shards).collect();
        let unmapped = of_queues.iter().fold(shards.clone(), |rest, mapped| &rest - mapped);
        let sharing = of_queues.iter().map(Cpus::len).max().unwrap_or_default();
        let present = match unmapped.is_empty() {
            true => format!("shards per queue: {sharing}"),
            false => format!("no queue for CPUs {}", cpu_list(&unmapped)),
        };
        // Neighbouring CPUs share a queue, because they tend to share a cache.
        let mut better = vec![Cpus::new(); masks.len()];
        for (place, cpu) in shards.iter().enumerate() {
            better[place * masks.len() / shards.len()].insert(*cpu);
        }
        let list = joined(better.iter().map(cpu_mask), " ");
        let remedy =
            in_queues(card, &format!("n=0 && for m in {list}; do echo $m > tx-$n/xps_cpus; n=$((n + 1)); done"));
        Some(
            Finding::new(&card.name, present, wanted)
                .optional_if(!unmapped.is_empty() || sharing > sharing_max, remedy),
        )
    };
    machine.network_cards.iter().filter_map(finding).collect()
}
