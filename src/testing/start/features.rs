//! `kafka-storage` and `kafka-features` with a real node, and directories that the node must leave alone.

use crate::{Node, coreline, directory, refused, start_command, text};
use std::fs;
use std::path::Path;
use std::process::Command;

/// Runs the binary through a link with the name of a Kafka tool. Returns the exit code and all output.
pub(super) fn tool(dir: &Path, name: &str, arguments: &[&str]) -> (Option<i32>, String) {
    let link = dir.join(name);
    if !link.exists() {
        std::os::unix::fs::symlink(env!("CARGO_BIN_EXE_coreline"), &link).expect("a link");
    }
    let output = Command::new(link).args(arguments).output().expect("the binary runs");
    (output.status.code(), text(&output.stdout) + &text(&output.stderr))
}

#[test]
fn a_node_starts_on_a_directory_that_was_formatted() {
    let dir = directory();
    let config = dir.path().join("server.properties");
    fs::write(&config, format!("log.dirs={}\n", dir.path().join("data").display())).expect("written");
    let config = config.to_str().expect("text");
    let storage = |arguments: &[&str]| tool(dir.path(), "kafka-storage", arguments);
    assert_eq!(storage(&["info", "-c", config]).0, Some(1), "nothing is there");
    let in_json = || {
        // Only standard output: if the test's directory is below /tmp, a warning about that is on standard error.
        let output = coreline().args(["storage", "info", "-c", config, "--json"]).output().expect("the binary runs");
        (output.status.code(), serde_json::from_slice::<serde_json::Value>(&output.stdout).expect("JSON"))
    };
    let (code, found) = in_json();
    assert!(code == Some(1) && found["cluster_id"].is_null() && found["problem"].is_string(), "{found}");
    let (code, id) = storage(&["random-uuid"]);
    assert_eq!((code, id.trim().len()), (Some(0), 22), "{id}");
    let (code, said) = storage(&["format", "-t", id.trim(), "-c", config, "--standalone"]);
    assert_eq!(code, Some(0), "{said}");
    let node = Node::start(dir.path(), &["coreline.cores=1"]);
    assert!(node.ready.contains(&format!(" cluster={}", id.trim())), "{}", node.ready);
    node.stop();
    let (code, said) = storage(&["info", "-c", config]);
    assert!(code == Some(0) && said.contains(&format!("Found metadata: {{cluster.id={}, ", id.trim())), "{said}");
    let (code, found) = in_json();
    assert!(code == Some(0) && found["cluster_id"] == id.trim() && found["problem"].is_null(), "{found}");
    assert_eq!(storage(&["format", "-t", id.trim(), "-c", config]).0, Some(1), "it is formatted already");
}

#[test]
fn feature_levels_survive_a_restart() {
    let dir = directory();
    let start = || Node::start(dir.path(), &["coreline.cores=1"]);
    let run = |node: &Node, arguments: &[&str]| {
        let server = ["--bootstrap-server", node.address.as_str()];
        tool(dir.path(), "kafka-features", &[&server[..], arguments].concat())
    };
    let is_on = |node: &Node| {
        let (code, said) = run(node, &["describe"]);
        assert_eq!((code, said.lines().count()), (Some(0), 7), "{said}");
        let line = "Feature: group.version\tSupportedMinVersion: 0\tSupportedMaxVersion: 1\tFinalizedVersionLevel: 1\t";
        said.lines().any(|said| said.starts_with(line))
    };
    let node = start();
    assert!(is_on(&node));
    let lowered = run(&node, &["downgrade", "--feature", "group.version=0"]);
    assert_eq!(lowered, (Some(0), "group.version was downgraded to 0.\n".to_owned()));
    node.kill();
    let node = start();
    assert!(!is_on(&node));
    let (code, said) = run(&node, &["upgrade", "--feature", "group.version=9"]);
    assert!(code == Some(1) && said.starts_with("Could not upgrade group.version to 9. "), "{said}");
    assert!(said.ends_with("1 out of 1 operation(s) failed.\n"), "{said}");
    assert_eq!(run(&node, &["upgrade", "--feature", "group.version=1"]).0, Some(0));
    assert!(is_on(&node));
    let (code, said) = run(&node, &["downgrade", "--release-version", "4.2"]);
    assert!(code == Some(1) && said.contains("might delete metadata"), "{said}");
    node.stop();
    // A node that begins at the level of an older release.
    fs::remove_dir_all(dir.path().join("data")).expect("the data");
    let config = dir.path().join("old.properties");
    fs::write(&config, format!("node.id=1\nlog.dirs={}\n", dir.path().join("data").display())).expect("written");
    let (code, said) =
        tool(dir.path(), "kafka-storage", &["format", "-t", "a", "-r", "4.2", "-c", config.to_str().expect("text")]);
    assert_eq!(code, Some(0), "{said}");
    let node = start();
    for (operation, release, level) in
        [("downgrade", "4.0", "4.0-IV3"), ("upgrade", "4.2", "4.2-IV1"), ("upgrade", "4.4", "4.4-IV2")]
    {
        let (code, said) = run(&node, &[operation, "--release-version", release]);
        assert_eq!(code, Some(0), "{said}");
        let (_, said) = run(&node, &["describe"]);
        assert!(said.contains(&format!("FinalizedVersionLevel: {level}\t")), "{said}");
    }
    node.stop();
}

#[test]
fn a_start_changes_nothing_in_a_directory_of_kafka() {
    let dir = directory();
    let data = dir.path().join("data");
    let files = [("bootstrap.checkpoint", "x"), ("meta.properties", "version=1\nnode.id=1\ncluster.id=a\n")];
    fs::create_dir(&data).expect("a directory");
    files.iter().for_each(|(name, contents)| fs::write(data.join(name), contents).expect("written"));
    let (code, said) = refused(start_command(dir.path(), &["coreline.cores=1"]));
    assert!(code == Some(10) && said.contains("a data directory of Apache Kafka"), "{code:?} {said}");
    assert!(said.contains(&format!("coreline import {} --to ", data.display())), "{said}");
    assert_eq!(fs::read_dir(&data).expect("the directory").count(), files.len());
    for (name, contents) in files {
        assert_eq!(fs::read_to_string(data.join(name)).expect("the file"), contents);
    }
}
