//! The data directory: reserved names, missing files, and directories without a topic.

use crate::{Node, coreline, directory, expected, lines, refused, start_command, text};
use coreline_formats::protocol::topic_name::{BROKER_ENTRIES, parse_directory};
use std::collections::BTreeSet;
use std::fs;
use std::path::Path;

const SMALL: &[&str] = &["coreline.cores=2", "log.segment.bytes=1048576"];

/// Runs a command on the files of a stopped node. Returns the exit code and all output.
fn on_files(arguments: &[&str], data: &Path, more: &[&str]) -> (Option<i32>, String) {
    let output = coreline().args(arguments).arg(data).args(more).output().expect("the binary runs");
    (output.status.code(), text(&output.stdout) + &text(&output.stderr))
}

fn verify(data: &Path) -> (Option<i32>, String) {
    on_files(&["log", "verify"], data, &[])
}

fn copy(from: &Path, to: &Path) {
    fs::create_dir_all(to).expect("a directory");
    for entry in fs::read_dir(from).expect("a directory").flatten() {
        fs::copy(entry.path(), to.join(entry.file_name())).expect("a copy");
    }
}

/// `BROKER_ENTRIES` must list everything that the broker itself keeps in the data directory, so that no topic can use these
/// names.
#[test]
fn topics_cannot_use_the_names_of_the_brokers_own_files() {
    let dir = directory();
    let data = dir.path().join("data");
    let node = Node::start(dir.path(), SMALL);
    node.ok(&["topic", "create", "t"], "");
    node.ok(&["produce", "t"], &lines(0..3));
    let own = || {
        let names =
            fs::read_dir(&data).expect("the data").flatten().map(|e| e.file_name().to_string_lossy().into_owned());
        // The last two are written only from time to time, and no partition's directory can have their names.
        names.filter(|name| !["t-0", ".topic-use", ".scrub"].contains(&name.as_str())).collect::<BTreeSet<String>>()
    };
    let known: BTreeSet<String> = BROKER_ENTRIES.iter().map(|&name| name.to_owned()).collect();
    assert!(own().is_subset(&known), "{:?}", own());
    for (topic, _) in own().iter().filter_map(|name| parse_directory(name)) {
        assert!(node.fails(&["topic", "create", topic], "").contains("INVALID_REQUEST"), "{topic}");
        let said = node.fails(&["consume", topic, "--exit"], "");
        assert!(said.contains("UNKNOWN_TOPIC_OR_PARTITION"), "{said}");
    }
    node.stop();
    let unused: Vec<String> = known.difference(&own()).cloned().collect();
    assert_eq!(unused, ["future-replicas", "replica-placement"], "only a node with several disks has these");
    assert!(own().is_subset(&known), "after a clean stop: {:?}", own());
}

#[test]
fn a_missing_segment_is_reported_and_affects_only_its_partition() {
    let dir = directory();
    let data = dir.path().join("data");
    let node = Node::start(dir.path(), SMALL);
    let large: String = (0..40).map(|n| format!("{n:02}{}\n", "x".repeat(100_000))).collect();
    for topic in ["t", "other"] {
        node.ok(&["topic", "create", topic], "");
        node.ok(&["produce", topic], &large);
    }
    node.stop();
    assert_eq!(verify(&data).0, Some(0), "{}", verify(&data).1);
    let first = data.join("t-0/00000000000000000000.log");
    let kept = dir.path().join("kept");
    fs::rename(&first, &kept).expect("the first segment exists");
    let (code, said) = verify(&data);
    assert!(code == Some(1) && said.contains("t-0") && said.contains("offset 0 is missing"), "{said}");

    // The second start finds the files of a killed process. It must report the same.
    for _ in 0..2 {
        let node = Node::start(dir.path(), SMALL);
        for _ in 0..3 {
            let said = node.fails(&["consume", "t", "--exit"], "");
            assert!(said.contains("KAFKA_STORAGE_ERROR"), "{said}");
        }
        assert_eq!(node.values("other").len(), 40);
        assert_eq!(node.log().matches("failed to load the partition").count(), 1, "{}", node.log());
        node.kill();
    }
    fs::rename(&kept, &first).expect("put back");
    let node = Node::start(dir.path(), SMALL);
    assert_eq!(node.values("t").len(), 40);
    node.stop();
    assert_eq!(verify(&data).0, Some(0), "{}", verify(&data).1);
}

/// A topic is deleted by mistake and created again, then its old directory is restored from a backup.
#[test]
fn records_of_a_deleted_topic_can_be_adopted() {
    let dir = directory();
    let (data, backup) = (dir.path().join("data"), dir.path().join("backup"));
    let node = Node::start(dir.path(), SMALL);
    node.ok(&["topic", "create", "orders"], "");
    node.ok(&["produce", "orders"], &lines(0..50));
    node.stop();
    copy(&data.join("orders-0"), &backup);
    let node = Node::start(dir.path(), SMALL);
    node.ok(&["topic", "delete", "orders"], "");
    node.ok(&["topic", "create", "orders", "again"], "");
    node.stop();
    copy(&backup, &data.join("orders-0"));

    let node = Node::start(dir.path(), SMALL);
    node.ok(&["produce", "orders"], "new\n");
    assert_eq!(node.values("orders"), ["new"]);
    assert!(node.log().contains("coreline log stray"), "{}", node.log());
    let (code, said) = on_files(&["log", "stray", "adopt"], &data, &["any"]);
    assert!(code == Some(2) && said.contains("a node is running on this directory"), "{said}");
    node.stop();

    let (code, listed) = on_files(&["log", "stray", "list"], &data, &["--json"]);
    let listed: serde_json::Value = serde_json::from_str(&listed).expect("JSON");
    assert_eq!((code, &listed[0]["topic"], &listed[0]["partition"]), (Some(0), &"orders".into(), &0.into()));
    let stray = listed[0]["directory"].as_str().expect("a name");
    let (code, said) = on_files(&["log", "stray", "adopt"], &data, &[stray]);
    assert!(code == Some(2) && said.contains("is not empty"), "{said}");
    let (code, said) = on_files(&["log", "stray", "adopt"], &data, &[stray, "--partition", "nobody-0"]);
    assert!(code == Some(2) && said.contains("topic create nobody"), "{said}");
    let adopt = [stray, "--partition", "again-0", "--json", "--dry-run"];
    let (_, planned) = on_files(&["log", "stray", "adopt"], &data, &adopt);
    let (code, said) = on_files(&["log", "stray", "adopt"], &data, &adopt[..4]);
    assert!(planned.starts_with(&said), "{planned}");
    let adopted: serde_json::Value = serde_json::from_str(&said).expect("JSON");
    let offsets = [&adopted["first_offset"], &adopted["last_offset"]].map(serde_json::Value::as_i64);
    assert_eq!((code, &adopted["topic"], offsets), (Some(0), &"again".into(), [Some(0), Some(49)]));

    let node = Node::start(dir.path(), SMALL);
    assert_eq!(node.values("again"), expected(0..50));
    assert_eq!(node.values("orders"), ["new"]);
    node.ok(&["produce", "again"], &lines(50..60));
    node.kill();
    let node = Node::start(dir.path(), SMALL);
    assert_eq!(node.values("again"), expected(0..60));
    node.stop();
    let (_, said) = on_files(&["log", "stray", "list"], &data, &[]);
    assert!(said.contains("no stray partition directories"), "{said}");
    // A broker names the directory after the topic id if its journal has records of a replica that has moved away.
    copy(&data.join("orders-0"), &data.join("Xa4QdA6bRt-70PTVPOq1BQ-0"));
    let (_, said) = on_files(&["log", "stray", "list"], &data, &[]);
    assert!(said.contains("an old replica of partition 0 of orders") && !said.contains("no topic"), "{said}");
}

#[test]
fn old_metadata_does_not_drop_the_records_of_a_partition_that_has_changed_cores() {
    let dir = directory();
    let (metadata, backup) = (dir.path().join("data/__cluster_metadata-0"), dir.path().join("backup"));
    let node = Node::start(dir.path(), SMALL);
    node.ok(&["topic", "create", "t", "--partitions", "1"], "");
    let described = node.json(&["partition", "describe", "--topic", "t", "--json"]);
    let other = (1 - described["partitions"][0]["core"].as_u64().expect("a number")).to_string();
    node.stop();
    copy(&metadata, &backup);
    let node = Node::start(dir.path(), SMALL);
    node.ok(&["partition", "move", "--topic", "t", "--partition", "0", "--to-core", &other], "");
    node.ok(&["produce", "t"], &lines(0..3));
    node.kill();
    fs::remove_dir_all(&metadata).expect("removed");
    copy(&backup, &metadata);
    let (code, said) = refused(start_command(dir.path(), SMALL));
    assert!(code == Some(14) && said.contains("coreline.cores"), "{said}");
    let node = Node::start(dir.path(), &["coreline.cores=1"]);
    assert_eq!(node.values("t"), expected(0..3));
    node.stop();
}
