//! What a debug bundle says about the machine of a node. Only the files listed here are read. Command lines, the
//! environment and mount options are not among them, because they may hold secrets.

use super::tune;
use coreline_config::BrokerConfig;
use std::fs::File;
use std::io::Read as _;

/// The name of each file in the bundle, and its source.
const FILES: [(&str, &str); 16] = [
    ("os-release", "/etc/os-release"),
    ("kernel", "/proc/version"),
    ("uptime", "/proc/uptime"),
    ("cpuinfo", "/proc/cpuinfo"),
    ("loadavg", "/proc/loadavg"),
    ("stat", "/proc/stat"),
    ("meminfo", "/proc/meminfo"),
    ("diskstats", "/proc/diskstats"),
    ("interrupts", "/proc/interrupts"),
    ("net-dev", "/proc/net/dev"),
    ("net-snmp", "/proc/net/snmp"),
    ("pressure-cpu", "/proc/pressure/cpu"),
    ("pressure-io", "/proc/pressure/io"),
    ("pressure-memory", "/proc/pressure/memory"),
    ("process-limits", "/proc/self/limits"),
    ("process-status", "/proc/self/status"),
];
/// Longer files are truncated. `/proc/interrupts` has a column for each CPU.
const FILE_BYTES_MAX: u64 = 1 << 20;

/// Returns names and texts of files. What this kernel does not have is left out.
pub(super) fn files(config: &BrokerConfig) -> Vec<(String, String)> {
    let read = |(name, source): (&str, &str)| {
        let mut bytes = Vec::new();
        File::open(source).ok()?.take(FILE_BYTES_MAX).read_to_end(&mut bytes).ok()?;
        Some((format!("host/{name}"), String::from_utf8_lossy(&bytes).into_owned()))
    };
    let tuning = ("host/tune.json".to_owned(), format!("{:#}\n", tune::report_of_this_node(config)));
    FILES.into_iter().filter_map(read).chain([tuning]).collect()
}
