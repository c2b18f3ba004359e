//! A node with several log directories, and the commands for them. `scripts/test --long test_disks` has real faults.

use crate::features::tool;
use crate::harness::eventually;
use crate::{Node, SMALL_JOURNAL, coreline, directory, expected, lines, refused, text};
use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;
use tempfile::TempDir;

/// The directories of a node, and its configuration file.
struct Machine(TempDir);

impl Machine {
    fn path(&self, name: &str) -> PathBuf {
        self.0.path().join(name)
    }

    fn configure(&self, log_dirs: &[&str], more: &str) -> &Self {
        let log_dirs: Vec<String> = log_dirs.iter().map(|name| self.path(name).display().to_string()).collect();
        let fixed = format!("listeners=PLAINTEXT://127.0.0.1:0\ncoreline.cores=2\n{SMALL_JOURNAL}");
        let settings = format!("{fixed}\nlog.dirs={}\n{more}\n", log_dirs.join(","));
        fs::write(self.path("server.properties"), settings).expect("written");
        self
    }

    fn command(&self, words: &str) -> Command {
        let mut command = coreline();
        command.current_dir(self.0.path()).args(words.split(' '));
        command
    }

    fn start(&self) -> Node {
        Node::spawn(self.0.path(), self.command("start --config server.properties"))
    }

    fn refusal(&self) -> String {
        refused(self.command("start --config server.properties")).1
    }

    /// Runs a command that must have this exit code, and returns all its output.
    fn run(&self, words: &str, code: i32) -> String {
        let output = self.command(words).output().expect("the binary runs");
        let said = text(&output.stdout) + &text(&output.stderr);
        assert_eq!(output.status.code(), Some(code), "{words}: {said}");
        said
    }

    fn partitions_in(&self, name: &str) -> Vec<PathBuf> {
        let entries = fs::read_dir(self.path(name)).expect("a directory").flatten();
        entries.filter(|entry| entry.file_name().to_string_lossy().starts_with("t-")).map(|e| e.path()).collect()
    }
}

fn fill(node: &Node, topic: &str) {
    node.ok(&["topic", "create", topic, "--partitions", "4"], "");
    for partition in 0..4 {
        node.ok(&["produce", topic, "--partition", &partition.to_string()], &lines(partition * 5..partition * 5 + 5));
    }
}

#[track_caller]
fn assert_says(said: &str, part: &str) {
    assert!(said.contains(part), "{part:?} is not in: {said}");
}

#[test]
fn partitions_are_spread_and_the_offline_tools_find_all_disks() {
    let machine = Machine(directory());
    let node = machine.configure(&["a", "b"], "metadata.log.dir=m").start();
    fill(&node, "t");
    node.kill();
    let node = machine.start();
    assert_eq!(node.values("t"), expected(0..20));
    assert_eq!(node.json(&["status", "--json"])["brokers"][0]["directories"].as_array().map(Vec::len), Some(2));
    node.stop();
    assert_eq!(["m", "a", "b"].map(|name| machine.partitions_in(name).len()), [0, 2, 2]);
    assert_says(&machine.run("storage info -c server.properties", 0), "Found log directories:\n  m\n");
    assert_says(&machine.run("log verify m", 0), "20 records");
    assert_says(&machine.run("log stray list b", 0), "no stray");
    // An operator moves a partition by hand.
    let moved = machine.partitions_in("b").remove(0);
    fs::rename(&moved, machine.path("elsewhere")).expect("moved");
    for directory in ["m", "b"] {
        assert_says(&machine.run(&format!("log verify {directory}"), 1), "the directory is missing");
    }
    fs::rename(machine.path("elsewhere"), machine.path("a").join(moved.file_name().expect("a name"))).expect("moved");
    for directory in ["m", "b"] {
        assert_says(&machine.run(&format!("log verify {directory}"), 0), "no corruption found");
    }
    let node = machine.start();
    assert_eq!(node.values("t"), expected(0..20));
    node.stop();
    assert_says(&machine.run("log verify m", 0), "20 records");
}

#[test]
fn a_disk_is_added_by_a_command_and_its_empty_mount_point_is_not_used() {
    let machine = Machine(directory());
    let node = machine.configure(&["a"], "").start();
    fill(&node, "old");
    node.kill();
    assert_says(&machine.run("storage add-disk -c server.properties b", 1), "is not in log.dirs");
    fs::create_dir(machine.path("b")).expect("a mount point");
    assert_says(&machine.configure(&["a", "b"], "").refusal(), "coreline storage add-disk");
    machine.run("storage add-disk -c server.properties b", 0);
    assert_says(&machine.run("storage add-disk -c server.properties b", 1), "already formatted");
    let node = machine.start();
    fill(&node, "t");
    node.stop();
    assert_eq!(machine.partitions_in("b").len(), 4, "the new disk gets the new replicas");

    fs::rename(machine.path("b"), machine.path("unmounted")).expect("renamed");
    fs::create_dir(machine.path("b")).expect("a mount point");
    let properties = fs::read_to_string(machine.path("a/meta.properties")).expect("a file");
    let cluster = properties.lines().find_map(|line| line.strip_prefix("cluster.id=")).expect("an id");
    let format = format!("storage format -g -c server.properties --cluster-id={cluster}");
    assert_says(&machine.run(&format, 0), "whose disk is missing");
    let node = machine.start();
    assert_eq!(node.values("old"), expected(0..20));
    assert_says(&text(&node.run(&["log", "scrub", "t"], "").stdout), "its disk is offline");
    let status = text(&node.run(&["status"], "").stdout);
    assert!(status.contains("b: offline") && !status.contains("cannot be verified"), "{status}");
    assert_eq!(node.ok(&["topic", "describe", "t"], "").matches("leader -1").count(), 4);
    assert_says(
        &text(&node.run(&["disk", "drain", &machine.path("b").display().to_string()], "").stderr),
        "is offline",
    );
    node.stop();
    assert_says(&machine.run("log verify a", 0), "was not checked");
    fs::remove_dir(machine.path("b")).expect("nothing was written to it");

    // Disks are recognized by their ids.
    let node = machine.configure(&["a", "unmounted"], "").start();
    assert_eq!(node.values("t"), expected(0..20));
    node.stop();

    fs::rename(machine.path("a"), machine.path("metadata")).expect("renamed");
    assert_says(&machine.refusal(), "has no metadata");
    assert_says(&machine.run(&format, 1), "If the disk of");
    assert_says(&machine.run("storage add-disk -c server.properties a", 1), "no other node has a copy");
}

#[test]
fn a_topic_in_the_trash_leaves_a_cordoned_disk_and_comes_back_without_that_disk() {
    let machine = Machine(directory());
    let trash = "coreline.topic.trash.ms=86400000\ncoreline.topic.trash.min.free.percent=0";
    let node = machine.configure(&["a", "b"], trash).start();
    fill(&node, "t");
    let cordon = format!("cordoned.log.dirs={}", machine.path("b").display());
    node.ok(&["setting", "set", &cordon, "--broker", "1"], "");
    let listed = |prefix: &str| {
        let (_, said) = tool(machine.0.path(), "kafka-log-dirs", &["--describe", "--bootstrap-server", &node.address]);
        let all: serde_json::Value = serde_json::from_str(said.lines().last().expect("a line")).expect("JSON");
        [0, 1].map(|disk| all["brokers"][0]["logDirs"][disk]["partitions"].to_string().matches(prefix).count())
    };
    assert_eq!(listed("\"t-"), [2, 2]);
    node.ok(&["topic", "delete", "t"], "");
    eventually("the replicas are not listed on the other disk", || (listed("\"t~") == [4, 0]).then_some(()));
    node.ok(&["setting", "reset", "cordoned.log.dirs", "--broker", "1"], "");
    node.stop();
    let node = machine.configure(&["a"], trash).start();
    node.ok(&["topic", "undelete", "t"], "");
    assert_eq!(node.values("t"), expected(0..20));
}

#[test]
fn a_drained_disk_is_removed_as_the_command_says() {
    let machine = Machine(directory());
    let more =
        "coreline.topic.trash.ms=86400000\ncoreline.topic.trash.min.free.percent=0\noffsets.topic.num.partitions=2";
    let node = machine.configure(&["a", "b"], more).start();
    fill(&node, "t");
    node.ok(&["group", "reset", "g", "--topic", "t", "--to-latest", "--execute"], "");
    node.ok(&["topic", "delete", "t"], "");
    let (a, b) = (machine.path("a").display().to_string(), machine.path("b").display().to_string());
    let state = |disk: usize| {
        let listed = &node.json(&["disk", "list", "--json"])[disk];
        (listed["state"].as_str().expect("a state").to_owned(), listed["replicas"].as_u64().expect("a number"))
    };
    assert_eq!(node.json(&["disk", "drain", &b, "--dry-run", "--json"])["moves"].as_array().map(Vec::len), Some(3));
    assert_eq!(state(1), ("online".to_owned(), 3));
    assert_eq!(node.json(&["disk", "drain", &b, "--json"])["status"], "complete");
    assert_eq!([state(0), state(1)], [("online".to_owned(), 6), ("drained".to_owned(), 0)]);
    assert_says(&text(&node.run(&["disk", "drain", &a], "").stderr), "no other log directory");
    node.ok(&["disk", "drain", &b, "--cancel"], "");
    assert_eq!(state(1), ("online".to_owned(), 0));
    assert_says(&node.ok(&["disk", "drain", &b], ""), &format!("set log.dirs={a},"));
    node.stop();
    fs::remove_dir_all(machine.path("b")).expect("the disk is taken out");
    let node = machine.configure(&["a"], more).start();
    node.ok(&["setting", "reset", "cordoned.log.dirs", "--broker", "1"], "");
    node.ok(&["topic", "undelete", "t"], "");
    assert_eq!(node.values("t"), expected(0..20));
}

#[test]
fn wrong_directories_are_refused_with_the_cause() {
    let machine = Machine(directory());
    machine.configure(&["other", "foreign"], "").start().stop();
    machine.configure(&["a", "b"], "").start().stop();
    std::os::unix::fs::symlink(Path::new("b"), machine.path("link")).expect("a link");
    for (log_dirs, cause) in [
        (&["a", "b", "b/"][..], "is listed twice"),
        (&["a", "b", "b/c"], "is inside"),
        (&["a", "b", "link"], "have the same directory.id"),
        (&["a", "b", "foreign"], "of the cluster"),
        (&["b", "a"], "first in log.dirs"),
        (&["b"], "one of several log directories"),
    ] {
        assert_says(&machine.configure(log_dirs, "").refusal(), cause);
    }
    machine.configure(&["a", "b"], "").start().stop();
}

/// Older versions ignored the setting.
#[test]
fn metadata_stays_in_the_log_directory_that_has_it() {
    let machine = Machine(directory());
    let node = machine.configure(&["a"], "").start();
    fill(&node, "t");
    node.stop();
    let node = machine.configure(&["a"], "metadata.log.dir=m").start();
    assert_eq!(node.values("t"), expected(0..20));
    assert_says(&node.log(), "metadata.log.dir=m has no effect");
    assert!(!machine.path("m").exists());
}
