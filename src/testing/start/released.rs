//! Compatibility with released versions: this version reads their data completely.
//!
//! Each folder of `src/testing/released` is named after the commit of a release. `cluster.py` checks those with the data of
//! a cluster. Those with the data of a single node contain:
//!
//! | file | content |
//! | --- | --- |
//! | `killed.tar.zst` | the data directory (`d`) of that release after a `kill -9` |
//! | `expected.txt` | facts about this data, as the release itself reported them |

use super::{Node, directory, text};
use std::collections::BTreeMap;
use std::fmt::Write as _;
use std::io::Write as _;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

/// Settings that disable retention: no stored record may expire.
pub(super) const KEEP: [&str; 3] = ["coreline.cores=1", "log.retention.ms=-1", "offsets.retention.minutes=52560000"];

pub(super) fn releases() -> Vec<PathBuf> {
    let folder = Path::new(env!("CARGO_MANIFEST_DIR")).join("src/testing/released");
    let mut found: Vec<PathBuf> =
        std::fs::read_dir(folder).expect("the folder of releases").map(|e| e.expect("an entry").path()).collect();
    found.retain(|release| release.join("killed.tar.zst").exists());
    found.sort();
    assert!(!found.is_empty());
    found
}

pub(super) fn unpack(release: &Path, to: &Path) {
    let packed = std::fs::read(release.join("killed.tar.zst")).expect("the stored data");
    let tar = zstd::stream::decode_all(&packed[..]).expect("zstd");
    let mut unpacking =
        Command::new("tar").args(["x", "-C"]).arg(to).stdin(Stdio::piped()).spawn().expect("tar is installed");
    unpacking.stdin.take().expect("piped").write_all(&tar).expect("tar reads it");
    assert!(unpacking.wait().expect("tar ends").success());
    std::fs::rename(to.join("d"), to.join("data")).expect("the archive contains d");
}

/// Returns the sorted lines of an output, because partitions are read in any order.
fn sorted(output: &str) -> Vec<&str> {
    let mut lines: Vec<&str> = output.lines().collect();
    lines.sort_unstable();
    lines
}

fn checksum(lines: &[&str]) -> u32 {
    lines.iter().fold(0, |crc, line| crc32c::crc32c_append(crc32c::crc32c_append(crc, line.as_bytes()), b"\n"))
}

/// Runs the binary through a link with the name of a Kafka tool.
fn tool(node: &Node, links: &Path, name: &str, arguments: &[&str]) -> String {
    let link = links.join(name);
    if !link.exists() {
        std::os::unix::fs::symlink(env!("CARGO_BIN_EXE_coreline"), &link).expect("a link");
    }
    let output = Command::new(link).args(["--bootstrap-server", &node.address]).args(arguments).output().expect("runs");
    assert!(output.status.success(), "{name} {arguments:?}: {}", text(&output.stderr));
    text(&output.stdout)
}

/// Describes the stored data: topics, checksums of records, committed offsets, settings.
pub(super) fn facts(node: &Node, links: &Path) -> String {
    let mut facts = String::new();
    let topics = node.json(&["topic", "describe", "--json"]);
    for topic in topics.as_array().expect("a list") {
        let name = topic["name"].as_str().expect("a name");
        if !name.starts_with("__") {
            writeln!(
                facts,
                "{name}: {} partitions, {}",
                topic["partitions"].as_array().map_or(0, Vec::len),
                topic["configs"]
            )
            .expect("a string");
        }
    }
    for topic in ["plain", "rolled", "again", "appendtime"] {
        let records = node.ok(&["consume", topic, "--exit", "--format", "json", "--headers"], "");
        let records = sorted(&records);
        writeln!(facts, "{topic}: {} records, CRC {:08x}", records.len(), checksum(&records)).expect("a string");
    }
    let arguments =
        ["consume", "transactions", "--exit", "--isolation-level", "read_committed", "--format", "key-value"];
    let committed = node.ok(&arguments, "");
    let committed = sorted(&committed);
    writeln!(facts, "transactions: {} committed, CRC {:08x}", committed.len(), checksum(&committed)).expect("a string");

    // A compacted topic guarantees only the last value of each key that was not deleted.
    let records = node.ok(&["consume", "compacted", "--exit", "--format", "key-value"], "");
    let last: BTreeMap<&str, &str> = records.lines().filter_map(|line| line.split_once('\t')).collect();
    let kept = last.iter().filter(|(_, value)| !value.is_empty() && **value != "null");
    let kept: Vec<String> = kept.map(|(key, value)| format!("{key} {value}")).collect();
    let kept: Vec<&str> = kept.iter().map(String::as_str).collect();
    writeln!(facts, "compacted: {} keys, CRC {:08x}", kept.len(), checksum(&kept)).expect("a string");

    for group in ["classic-group", "new-group", "in-transaction"] {
        let described = tool(node, links, "kafka-consumer-groups", &["--describe", "--group", group]);
        for line in sorted(&described).into_iter().filter(|line| line.contains("plain")) {
            let columns: Vec<&str> = line.split_whitespace().take(6).collect();
            writeln!(facts, "{}", columns.join(" ")).expect("a string");
        }
    }
    let offsets = tool(node, links, "kafka-get-offsets", &["--topic-partitions", "plain,rolled,again,transactions"]);
    for line in sorted(&offsets) {
        writeln!(facts, "{line}").expect("a string");
    }
    let broker = ["--entity-type", "brokers", "--entity-name", "1", "--describe"];
    let settings = tool(node, links, "kafka-configs", &broker);
    let kept = settings.split_whitespace().find(|word| word.starts_with("log.cleaner.backoff.ms="));
    writeln!(facts, "{}", kept.unwrap_or("log.cleaner.backoff.ms is not set")).expect("a string");
    facts
}

#[test]
fn released_data_is_complete() {
    for release in releases() {
        let name = release.file_name().expect("a commit").to_string_lossy().into_owned();
        let dir = directory();
        unpack(&release, dir.path());
        let node = Node::start(dir.path(), &KEEP);
        let now = facts(&node, dir.path());
        let expected = std::fs::read_to_string(release.join("expected.txt")).expect("a file of the release");
        assert_eq!(now, expected, "{name}: its data reads differently now");

        // New records continue the logs, and a restart changes nothing of the stored data.
        node.ok(&["produce", "again", "-k", ":"], "k:after\n");
        assert_eq!(node.ok(&["consume", "again", "--exit", "--offset", "-1"], ""), "after\n", "{name}");
        node.stop();
        let node = Node::start(dir.path(), &KEEP);
        let again: Vec<&str> = now.lines().filter(|line| !line.starts_with("again")).collect();
        let stored = facts(&node, dir.path());
        assert_eq!(stored.lines().filter(|line| !line.starts_with("again")).collect::<Vec<_>>(), again, "{name}");
        node.stop();
    }
}
