//! Checks of memory, limits, and other settings of the kernel.

use super::super::changes::Change;
use super::super::kernel_text::words_after;
use super::super::machine::Machine;
use super::Finding;
use coreline_client::in_words::bytes;

const OPEN_FILES_MIN: u64 = 65_536;
const LOCKED_BYTES_MIN: u64 = 64 << 20;
/// The default since Linux 5.4.
const BACKLOG_MIN: u64 = 4096;
/// Clock sources that a process reads without a system call, the best first.
const FAST_CLOCKS: [&str; 4] = ["tsc", "arch_sys_counter", "kvm-clock", "hyperv_clocksource_tsc_page"];

pub(super) fn huge_pages(machine: &Machine<'_>) -> Option<Finding> {
    Finding::of_files(machine, "machine", ["/sys/kernel/mm/transparent_hugepage/enabled".to_owned()], "madvise")
}

pub(super) fn heap_huge_pages(machine: &Machine<'_>) -> Option<Finding> {
    let is_it = |variable: &str| variable.starts_with("GLIBC_TUNABLES=") && variable.contains("glibc.malloc.hugetlb=1");
    let is_on = machine.read_process("environ")?.split('\0').any(is_it);
    let remedy =
        "With that many, set GLIBC_TUNABLES=glibc.malloc.hugetlb=1:glibc.malloc.top_pad=67108864 for the node.";
    Some(Finding::new(machine.process_in_words(), if is_on { "on" } else { "off" }, "on").optional_if(!is_on, remedy))
}

pub(super) fn swap(machine: &Machine<'_>) -> Option<Finding> {
    // The first line has the headings.
    let is_on = machine.host.read("/proc/swaps")?.lines().count() > 1;
    let finding = Finding::new("machine", if is_on { "on" } else { "off" }, "off");
    Some(finding.manual_if(is_on, "Run swapoff --all, and remove the swap entries from /etc/fstab."))
}

/// Checks the soft (0) or the hard (1) value of a resource limit.
fn limit(
    machine: &Machine<'_>,
    (name, which): (&str, usize),
    min: u64,
    format: fn(u64) -> String,
    remedy: &str,
) -> Option<Finding> {
    let limits = machine.read_process("limits")?;
    let value = words_after(&limits, name).get(which)?.parse::<u64>().ok();
    let (present, wanted) = (value.map_or_else(|| "unlimited".to_owned(), format), format!("at least {}", format(min)));
    Some(
        Finding::new(machine.process_in_words(), present, wanted)
            .manual_if(value.is_some_and(|value| value < min), remedy),
    )
}

/// A node raises its soft limit to the hard one.
pub(super) fn open_files(machine: &Machine<'_>) -> Option<Finding> {
    let remedy = "Set LimitNOFILE=1048576 in the node's systemd unit, as the package does, or raise ulimit -Hn.";
    limit(machine, ("Max open files", 1), OPEN_FILES_MIN, |count| count.to_string(), remedy)
}

pub(super) fn locked_memory(machine: &Machine<'_>) -> Option<Finding> {
    let remedy = "Set LimitMEMLOCK=infinity in the node's systemd unit, as the package does, or raise ulimit -l.";
    limit(machine, ("Max locked memory", 0), LOCKED_BYTES_MIN, bytes, remedy)
}

pub(super) fn clock_source(machine: &Machine<'_>) -> Option<Finding> {
    const DIRECTORY: &str = "/sys/devices/system/clocksource/clocksource0";
    let path = format!("{DIRECTORY}/current_clocksource");
    let (present, available) =
        (machine.host.value(&path)?, machine.host.read(&format!("{DIRECTORY}/available_clocksource"))?);
    let usable = std::iter::once(present.as_str()).filter(|present| FAST_CLOCKS.contains(present));
    let offered = FAST_CLOCKS.into_iter().filter(|fast| available.split_whitespace().any(|source| source == *fast));
    let wanted = usable.chain(offered).next();
    let finding = Finding::of_files(machine, "machine", [path], wanted.unwrap_or(FAST_CLOCKS[0]))?;
    Some(finding.manual_if(
        wanted.is_none(),
        "The kernel offers no fast source: search dmesg for \"clocksource\", and check the firmware.",
    ))
}

/// Never changes anything: whoever has disabled io_uring has done so for security.
pub(super) fn io_uring(machine: &Machine<'_>) -> Option<Finding> {
    let finding = |present| Finding::new("machine", present, "enabled");
    Some(match machine.host.read("/proc/sys/kernel/io_uring_disabled")?.as_str() {
        "0" => finding("enabled"),
        "1" => {
            finding("for one group").optional_if(true, "Make sure that the node's user is in kernel.io_uring_group.")
        }
        _ => finding("disabled")
            .manual_if(true, "If your security policy allows it, run: sysctl kernel.io_uring_disabled=0"),
    })
}

pub(super) fn listen_backlog(machine: &Machine<'_>) -> Option<Finding> {
    let path = "/proc/sys/net/core/somaxconn".to_owned();
    let from = machine.host.value(&path)?;
    let to = from.parse::<u64>().ok()?.max(BACKLOG_MIN).to_string();
    Some(Finding::new("net.core.somaxconn", &from, format!("at least {BACKLOG_MIN}")).with_changes(vec![Change {
        path,
        from,
        to,
    }]))
}
