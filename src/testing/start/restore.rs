//! `coreline restore --topic` and `--rehearse`, beside a node that keeps running.

use super::harness::{Node, coreline, directory, eventually};
use serde_json::Value;
use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::process::Output;

const TIERED: [&str; 4] = ["--config", "remote.storage.enable=true", "--config", "local.retention.ms=1"];

fn succeeded(output: &Output) -> String {
    assert!(output.status.success(), "{output:?}");
    String::from_utf8_lossy(&output.stdout).into_owned()
}

fn files(path: &Path) -> BTreeMap<PathBuf, Vec<u8>> {
    let entries = std::fs::read_dir(path).expect("a directory").map(|entry| entry.expect("an entry").path());
    let contents = |path: PathBuf| match std::fs::read(&path) {
        Ok(bytes) => [(path, bytes)].into(),
        Err(_) => files(&path),
    };
    entries.flat_map(contents).collect()
}

/// Returns the offset, the timestamp and the value of each record.
fn records(node: &Node, topic: &str) -> Vec<[Value; 3]> {
    let lines = node.ok(&["consume", topic, "--exit", "--json"], "");
    let record = |line| serde_json::from_str::<Value>(line).expect("JSON");
    lines.lines().map(record).map(|record| ["offset", "timestamp", "value"].map(|key| record[key].clone())).collect()
}

#[test]
fn a_backup_is_served_as_a_new_topic_and_by_a_rehearsal() {
    let (old, new, bucket) = (directory(), directory(), directory());
    let store = format!("coreline.remote.storage.url=file://{}", bucket.path().display());
    let settings =
        ["coreline.cores=1", &store, "coreline.backup.interval.ms=100", "remote.log.manager.task.interval.ms=50"];
    let file = new.path().join("server.properties");
    let text = format!("log.dirs={}\n{}\n", new.path().join("data").display(), settings.join("\n"));
    std::fs::write(&file, text).expect("a configuration file");
    let file = file.to_str().expect("UTF-8");

    let node = Node::start(old.path(), &settings);
    node.ok(&["topic", "create", "plain", "--config", "retention.ms=123456789"], "");
    node.ok(&[&["topic", "create", "tiered"][..], &TIERED].concat(), "");
    let restore = |topic, name| ["restore", "--config", file, "--topic", topic, "--as", name, "--json", "--execute"];
    let plan = |topic| serde_json::from_slice::<Value>(&node.run(&restore(topic, "unused")[..8], "").stdout).ok();
    for topic in ["plain", "tiered"] {
        node.ok(&["produce", topic], "a\nb\nc\n");
        node.ok(&["topic", "delete-records", topic, "--before", "1"], "");
        node.ok(&["produce", topic], "d\n");
    }
    for topic in ["plain", "tiered"] {
        eventually("no backup has the records", || {
            plan(topic).filter(|plan| plan["partitions"][0]["log_end_offset"] == 4)
        });
    }
    let expected = ["plain", "tiered"].map(|topic| records(&node, topic));
    assert_eq!(expected.each_ref().map(Vec::len), [3, 3]);

    // An interrupted command has left an empty topic.
    let begun = plan("plain").expect("a plan");
    let text = |key: &str| begun[key].as_str().expect("a text");
    let mark = format!("coreline.restoring.from={}/{}", text("backup"), text("topic_id"));
    node.ok(&["topic", "create", "plain-2", "--config", &mark], "");
    assert!(node.fails(&["produce", "plain-2"], "x\n").contains("POLICY_VIOLATION"));
    assert!(node.fails(&restore("tiered", "plain-2"), "").contains("is being restored from"));
    assert_eq!(node.json(&restore("plain", "plain-2"))["is_resumed"], true);
    node.ok(&restore("tiered", "tiered-2"), "");
    assert_eq!(["plain-2", "tiered-2"].map(|topic| records(&node, topic)), expected);
    assert!(node.ok(&["topic", "describe", "tiered-2"], "").contains("local.retention.ms=1"));
    assert!(node.fails(&restore("plain", "plain-2"), "").contains("already exists"));
    assert!(node.fails(&restore("absent", "other"), "").contains("in any backup"));
    node.ok(&["produce", "plain-2"], "e\n");
    assert_eq!(records(&node, "plain-2")[3][0], 4);

    let gone = format!("coreline.restoring.from=0000000001-ffff000000000000/{}", text("topic_id"));
    node.ok(&["topic", "create", "stale", "--config", &gone], "");
    assert!(node.fails(&restore("plain", "stale"), "").contains("no longer kept"));
    node.ok(&["topic", "delete", "stale"], "");
    // The last record is only in backups that have the topic in the trash.
    node.ok(&["topic", "alter", "plain-2", "--config", "coreline.topic.trash.ms=600000"], "");
    node.ok(&["produce", "plain-2"], "f\n");
    node.ok(&["topic", "delete", "plain-2"], "");
    let is_trashed = |plan: &Value| plan["topic"].as_str().is_some_and(|name| name.starts_with("plain-2~"));
    eventually("no plan has the topic from the trash", || plan("plain-2").filter(is_trashed));
    node.ok(&[&restore("plain-2", "plain-3")[..], &["--set", "coreline.deletion.protection=true"]].concat(), "");
    assert_eq!(node.values("plain-3"), ["b", "c", "d", "e", "f"]);
    assert!(node.fails(&["topic", "delete", "plain-3"], "").contains("POLICY_VIOLATION"));
    let production = node.json(&["status", "--json"])["cluster_id"].clone();
    node.stop();

    let before = files(bucket.path());
    succeeded(&coreline().args(["restore", "--config", file, "--rehearse", "--execute"]).output().expect("it runs"));
    let node = Node::start(new.path(), &settings);
    assert_eq!(["plain", "tiered"].map(|topic| records(&node, topic)), expected);
    node.ok(&["produce", "tiered"], "test\n");
    assert_eq!(node.values("tiered"), ["b", "c", "d", "test"]);
    let status = node.json(&["status", "--json"]);
    assert!(status["rehearsal_of"] == production && status["cluster_id"] != production, "{status}");
    let refusal = node.fails(&["mirror", "create", "m", "--from", &node.address], "");
    assert!(refusal.contains("is a rehearsal"), "{refusal}");
    node.ok(&["topic", "delete", "tiered"], "");
    let take_over = ["tier", "take-over", "--config", file, "--incarnation", "0000000000000001-1"];
    let refusal = coreline().args(take_over).output().expect("it runs").stderr;
    assert!(String::from_utf8_lossy(&refusal).contains("is a rehearsal"));
    node.stop();
    assert!(files(bucket.path()) == before, "the rehearsal has changed the store");
}
