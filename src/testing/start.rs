//! Tests of the real binary: command lines, their output, and exit codes.
//!
//! The tests do not depend on timing: they wait for the ready line, for answers and for exits. `PATIENCE` only turns a hang
//! into a failure.

#[path = "start/backends.rs"]
mod backends;
#[path = "start/balance.rs"]
mod balance;
#[path = "start/balancer.rs"]
mod balancer;
#[path = "start/benchmarks.rs"]
mod benchmarks;
#[path = "start/cluster.rs"]
mod cluster;
#[path = "start/cluster_script.rs"]
mod cluster_script;
#[path = "start/command_rules.rs"]
mod command_rules;
#[path = "start/commands.rs"]
mod commands;
#[path = "start/console_groups.rs"]
mod console_groups;
#[path = "start/dev.rs"]
mod dev;
#[path = "start/directories.rs"]
mod directories;
#[path = "start/features.rs"]
mod features;
#[path = "start/harness.rs"]
mod harness;
#[path = "start/health.rs"]
mod health;
#[path = "start/http.rs"]
mod http;
#[path = "start/import.rs"]
mod import;
#[path = "start/log_messages.rs"]
mod log_messages;
#[path = "start/memory.rs"]
mod memory;
#[path = "start/metrics.rs"]
mod metrics;
#[path = "start/moves.rs"]
mod moves;
#[path = "start/on_call.rs"]
mod on_call;
#[path = "start/quorum.rs"]
mod quorum;
#[path = "start/registry.rs"]
mod registry;
#[path = "start/released.rs"]
mod released;
#[path = "start/restore.rs"]
mod restore;
#[path = "start/security.rs"]
mod security;
#[path = "start/settings.rs"]
mod settings;
#[path = "start/setups.rs"]
mod setups;
#[path = "start/several_disks.rs"]
mod several_disks;
#[path = "start/share_groups.rs"]
mod share_groups;
#[path = "start/steering.rs"]
mod steering;
#[path = "start/trash.rs"]
mod trash;
#[path = "start/tune.rs"]
mod tune;

use harness::{Node, PATIENCE, SMALL_JOURNAL, coreline, directory, refused, start_command, start_from};
use serde_json::Value;
use std::net::TcpListener;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::time::Instant;
use tempfile::TempDir;

fn text(bytes: &[u8]) -> String {
    String::from_utf8_lossy(bytes).into_owned()
}

fn lines(range: std::ops::Range<u32>) -> String {
    range.map(|n| format!("record-{n:04}\n")).collect()
}

fn expected(range: std::ops::Range<u32>) -> Vec<String> {
    range.map(|n| format!("record-{n:04}")).collect()
}

#[test]
fn the_ready_line_has_address_and_settings() {
    let dir = directory();
    let node = Node::start(dir.path(), &["coreline.cores=1", "coreline.durability=written"]);
    let data = format!(" data={} ", dir.path().join("data").display());
    for part in [concat!("coreline ", env!("CARGO_PKG_VERSION"), " ready on 127.0.0.1:"), " cores=1 ", &data] {
        assert!(node.ready.contains(part), "{part} in {}", node.ready);
    }
    assert!(node.ready.contains(" durability=written "), "{}", node.ready);
    assert_eq!(node.end("INT"), Some(0), "SIGINT stops the node like SIGTERM");
}

#[test]
fn topics_by_the_command_line() {
    let dir = directory();
    let node = Node::start(dir.path(), &["coreline.cores=2"]);
    let create = ["topic", "create", "orders", "--partitions", "3", "--config", "segment.bytes=2097152"];
    node.ok(&create, "");
    assert!(node.fails(&create, "").contains("TOPIC_ALREADY_EXISTS"));
    node.ok(&["topic", "create", "orders", "--if-not-exists"], "");
    node.ok(&["topic", "create", "a", "b"], "");
    assert_eq!(node.ok(&["topic", "list"], ""), "a\nb\norders\n");
    let listed = node.json(&["topic", "list", "--json"]);
    assert_eq!((&listed[2]["name"], &listed[2]["partitions"]), (&"orders".into(), &3.into()));

    let wrong = node.fails(&["topic", "create", "c", "--config", "segment.byte=5"], "");
    assert!(wrong.contains("INVALID_CONFIG") && wrong.contains("segment.bytes"), "{wrong}");
    let wrong = node.fails(&["topic", "create", "no blanks"], "");
    assert!(wrong.contains("INVALID_TOPIC_EXCEPTION"), "{wrong}");
    let wrong = node.fails(&["topic", "create", "c", "--replication-factor", "2"], "");
    assert!(wrong.contains("INVALID_REPLICATION_FACTOR"), "{wrong}");

    node.ok(&["topic", "alter", "orders", "--partitions", "5", "--config", "flush.ms=5000"], "");
    let described = &node.json(&["topic", "describe", "orders", "--json"])[0];
    assert_eq!(described["partitions"].as_array().map(Vec::len), Some(5), "{described}");
    assert_eq!(described["configs"]["flush.ms"], "5000");
    assert_eq!(described["partitions"][4]["leader"], 1);
    node.ok(&["topic", "alter", "orders", "--delete-config", "flush.ms"], "");
    let plain = node.ok(&["topic", "describe", "orders"], "");
    assert!(plain.contains("segment.bytes=2097152") && !plain.contains("flush.ms"), "{plain}");
    assert!(node.fails(&["topic", "alter", "orders", "--partitions", "2"], "").contains("INVALID_PARTITIONS"));

    node.ok(&["topic", "delete", "orders", "a"], "");
    assert!(node.fails(&["topic", "delete", "orders"], "").contains("UNKNOWN_TOPIC_OR_PARTITION"));
    node.ok(&["topic", "delete", "orders", "--if-exists"], "");
    assert!(node.fails(&["topic", "describe", "orders"], "").contains("UNKNOWN_TOPIC_OR_PARTITION"));
    node.stop();

    let node = Node::start(dir.path(), &["coreline.cores=2"]);
    assert_eq!(node.ok(&["topic", "list"], ""), "b\n", "topics after a restart");
    node.stop();
}

#[test]
fn produce_and_consume_commands() {
    let dir = directory();
    let node = Node::start(dir.path(), &["coreline.cores=2"]);
    node.ok(&["topic", "create", "t", "--partitions", "2"], "");
    let said = node
        .ok(&["produce", "t", "-p", "1", "--key-separator", ":", "-H", "from=here", "-z", "zstd"], "k:v\n:no key\n");
    assert!(said.contains('2'), "{said}");
    let out = node.ok(&["consume", "t", "--exit", "--format", "json", "-p", "1"], "");
    let records: Vec<Value> = out.lines().map(|l| serde_json::from_str(l).expect("JSON")).collect();
    assert_eq!(records.len(), 2, "{out}");
    assert_eq!((&records[0]["key"], &records[0]["value"]), (&"k".into(), &"v".into()));
    assert_eq!((&records[0]["offset"], &records[1]["offset"]), (&0.into(), &1.into()));
    assert_eq!(records[0]["headers"]["from"], "here");
    assert_eq!(node.ok(&["consume", "t", "-p", "1", "-o", "-1", "-n", "1"], ""), "no key\n");
    assert!(node.fails(&["consume", "nothing-there", "--exit"], "").contains("UNKNOWN_TOPIC_OR_PARTITION"));
    node.ok(&["produce", "made-on-demand"], "x\n");
    assert_eq!(node.values("made-on-demand"), ["x"]);
    node.stop();
}

/// A file system for a test: a small ext4 in a file, or one without direct I/O. Dropping it unmounts it.
struct SmallDisk(TempDir);

impl SmallDisk {
    /// Returns `None` if this machine does not allow it.
    fn mount(mib: u64) -> Option<Self> {
        let dir = directory();
        let (image, at) = (dir.path().join("image"), dir.path().join("mnt"));
        std::fs::create_dir(&at).expect("a directory");
        std::fs::File::create(&image).and_then(|f| f.set_len(mib << 20)).expect("an image");
        let run = |program: &str, arguments: &[&str], path: &[&Path]| {
            let ran =
                Command::new(program).args(arguments).args(path).stderr(Stdio::null()).stdout(Stdio::null()).status();
            ran.is_ok_and(|status| status.success())
        };
        let made = run("mkfs.ext4", &["-q"], &[&image]) && run("mount", &["-o", "loop"], &[&image, &at]);
        if !made {
            coreline_test_features::skip(
                "mkfs.ext4 and mount -o loop do not work here (they need root and loop devices)",
            );
        }
        made.then_some(Self(dir))
    }

    /// Returns `None` if this machine does not allow it.
    fn without_direct_io() -> Option<Self> {
        let dir = directory();
        let at = dir.path().join("mnt");
        std::fs::create_dir(&at).expect("a directory");
        // Since Linux 6.6, tmpfs has direct I/O.
        let mounted = Command::new("mount").args(["-t", "ramfs", "ramfs"]).arg(&at).output();
        let is_mounted = mounted.is_ok_and(|done| done.status.success());
        if !is_mounted {
            coreline_test_features::skip("mount -t ramfs does not work here (it needs root)");
        }
        is_mounted.then_some(Self(dir))
    }

    fn path(&self) -> PathBuf {
        self.0.path().join("mnt")
    }

    /// Returns the setting for a data directory on this file system.
    fn data(&self) -> String {
        format!("log.dirs={}", self.path().join("data").display())
    }

    /// Makes all writes fail, as the kernel does after an error of the file system.
    fn becomes_read_only(&self) {
        let done = Command::new("mount").args(["-o", "remount,abort"]).arg(self.path()).output().expect("mount runs");
        assert!(done.status.success(), "{}", text(&done.stderr));
    }

    /// Unmounts the file system. If a process of a failed test still uses it, the kernel unmounts it when that process
    /// ends.
    fn unmount(&self) {
        let unmounted = Command::new("umount").arg(self.path()).output();
        if !unmounted.is_ok_and(|done| done.status.success()) {
            drop(Command::new("umount").arg("--lazy").arg(self.path()).output());
        }
    }

    /// Unmounts the file system, repairs it, and mounts it again.
    fn repair(&self) {
        self.unmount();
        let image = self.0.path().join("image");
        drop(Command::new("fsck.ext4").args(["-f", "-y"]).arg(&image).output());
        let done = Command::new("mount").args(["-o", "loop"]).args([image, self.path()]).output().expect("mount runs");
        assert!(done.status.success(), "{}", text(&done.stderr));
    }
}

impl Drop for SmallDisk {
    fn drop(&mut self) {
        self.unmount();
    }
}

#[test]
fn a_node_with_a_full_disk_serves_reads_and_accepts_writes_again_after_a_deletion() {
    let Some(disk) = SmallDisk::mount(120) else { return };
    let (dir, data) = (directory(), disk.data());
    let node = Node::start(dir.path(), &["coreline.cores=1", "log.segment.delete.delay.ms=0", &data]);
    node.ok(&["topic", "create", "t", "--config", "segment.bytes=2097152"], "");
    let some: String = (0..20).map(|n| format!("{n:03}-{}\n", "x".repeat(200_000))).collect();
    let mut rounds = 0;
    let refused = loop {
        let output = node.run(&["produce", "t"], &some);
        if !output.status.success() {
            break text(&output.stderr);
        }
        rounds += 1;
        assert!(rounds < 100, "the disk never fills up");
    };
    assert!(refused.contains("KAFKA_STORAGE_ERROR"), "{refused}");
    let read = node.values("t");
    let whole = |v: &String| v.len() == 200_004;
    assert!(read.len() >= rounds * 20 && read.iter().all(whole), "{} records of {rounds} rounds", read.len());
    node.ok(&["topic", "delete-records", "t", "--before", &(rounds * 20 - 5).to_string()], "");
    // The files are deleted in the background: try until there is space.
    let deadline = Instant::now() + PATIENCE;
    while !node.run(&["produce", "t"], "again\n").status.success() {
        assert!(Instant::now() < deadline, "{}", node.log());
    }
    assert!(node.values("t").contains(&"again".to_owned()));
    node.stop();
}

#[test]
fn a_node_ends_when_its_file_system_becomes_read_only_and_loses_nothing() {
    let Some(disk) = SmallDisk::mount(120) else { return };
    let (dir, data) = (directory(), disk.data());
    let settings = ["coreline.cores=1", &data];
    let mut node = Node::start(dir.path(), &settings);
    node.ok(&["topic", "create", "t"], "");
    node.ok(&["produce", "t"], &lines(0..200));
    disk.becomes_read_only();
    let output = node.run(&["produce", "t", "--timeout", "1"], "never\n");
    assert!(!output.status.success(), "a record was acknowledged that cannot be durable");
    let status = node.wait();
    assert!((20..=23).contains(&status.code().unwrap_or(-1)), "{status}\n{}", node.log());
    drop(node);
    disk.repair();
    let node = Node::start(dir.path(), &settings);
    assert_eq!(node.values("t")[..200], expected(0..200));
    node.stop();
}

#[test]
fn the_compact_command() {
    let dir = directory();
    let node = Node::start(dir.path(), &["coreline.cores=2", "log.cleaner.backoff.ms=3600000"]);
    let compacted = ["--config", "cleanup.policy=compact", "--config", "compression.type=zstd"];
    node.ok(&[&["topic", "create", "t", "--partitions", "2"][..], &compacted].concat(), "");
    let records: String = (0..1000).map(|n| format!("key-{}:value-{n}\n", n % 7)).collect();
    node.ok(&["produce", "t", "-p", "1", "--key-separator", ":"], &records);
    let said = node.ok(&["log", "compact", "t"], "");
    assert_eq!(said, "t-0 is compacted up to offset 0\nt-1 is compacted up to offset 1000\n");
    assert_eq!(node.values("t"), (993..1000).map(|n| format!("value-{n}")).collect::<Vec<_>>());
    node.ok(&["produce", "t", "-p", "1", "--key-separator", ":"], "key-0:last\n");
    let again = node.json(&["log", "compact", "t", "--partition", "1", "--json"]);
    assert_eq!(
        (&again[0]["partition"], &again[0]["compacted_end"], &again[0]["end"]),
        (&1.into(), &1001.into(), &1001.into())
    );
    assert_eq!(node.values("t").len(), 7);
    assert_eq!(
        node.ok(&["log", "compact", "t"], "").lines().count(),
        2,
        "an answer for each partition, even if there is nothing to do"
    );
    node.ok(&["topic", "create", "plain"], "");
    let refused = node.run(&["log", "compact", "plain"], "");
    assert_eq!(refused.status.code(), Some(1));
    assert!(text(&refused.stdout).contains("plain-0: POLICY_VIOLATION"), "{}", text(&refused.stdout));
    let refused = node.run(&["log", "compact", "none"], "");
    assert_eq!(refused.status.code(), Some(2));
    assert!(text(&refused.stderr).contains("topic \"none\" does not exist"), "{}", text(&refused.stderr));
    node.stop();
}

#[test]
fn the_latency_command_shows_each_stage() {
    let dir = directory();
    let node = Node::start(dir.path(), &["coreline.cores=2"]);
    node.ok(&["topic", "create", "t", "--partitions", "4"], "");
    for partition in ["0", "1", "2", "3"] {
        node.ok(&["produce", "t", "-p", partition], &lines(0..10));
    }
    assert_eq!(node.values("t").len(), 40);
    let found = node.json(&["latency", "--json", "--by-shard", "--since-start"]);
    assert_eq!(found["shards"], 2);
    let rows = found["latencies"].as_array().expect("rows");
    let count = |api: &str, stage: &str, all: bool| -> u64 {
        let wanted = |row: &&Value| row["api"] == api && row["stage"] == stage && row["shard"].is_null() == all;
        rows.iter().filter(wanted).map(|row| row["count"].as_u64().expect("a number")).sum()
    };
    // The command decides how many requests it makes of its lines, and the kernel decides which shards get the connections.
    // So the test knows neither the exact number of requests nor which of them went to another shard.
    let produced = count("Produce", "total", true);
    assert!(produced >= 4, "{found}");
    for stage in ["parse", "journal", "device", "ready", "send", "total"] {
        let counts = (count("Produce", stage, true), count("Produce", stage, false));
        assert_eq!(counts, (produced, produced), "{stage}: {found}");
    }
    for stage in ["parse", "read", "ready", "send"] {
        assert_eq!(count("Fetch", stage, true), count("Fetch", "total", true), "{stage}: {found}");
    }
    assert!(count("Fetch", "total", true) > 0 && count("CreateTopics", "handle", true) == 1, "{found}");
    // Repeat if the request is no longer among the remembered ones, because the command took too long.
    let slow = loop {
        node.ok(&["produce", "t", "-p", "0"], "x\n");
        let found = node.json(&["latency", "--json", "--slowest", "1000"]);
        let slowest = found["slowest"].as_array().expect("a list");
        if let Some(slow) = slowest.iter().find(|slow| slow["api"] == "Produce") {
            break slow.clone();
        }
    };
    let stages = slow["stages"].as_array().expect("a list").iter();
    let sum: f64 = stages.map(|stage| stage["us"].as_f64().expect("a number")).sum();
    assert!((sum - slow["total_us"].as_f64().expect("a number")).abs() < 0.001, "{slow}");
    assert!(slow["flush"]["bytes"].as_u64() > Some(0) && slow["flush"]["partitions"] == 1, "{slow}");
    let text = node.ok(&["latency", "--slowest", "1", "--since-start"], "");
    assert!(text.contains("\nProduce "), "{text}");
    node.stop();
}

#[test]
fn a_changed_topic_setting_applies_at_once() {
    let dir = directory();
    let node = Node::start(dir.path(), &["coreline.cores=2"]);
    node.ok(&["topic", "create", "t", "--partitions", "4"], "");
    let record = format!("{}\n", "x".repeat(10_000));
    node.ok(&["produce", "t", "-p", "3"], &record);
    node.ok(&["topic", "alter", "t", "--config", "max.message.bytes=5000"], "");
    for partition in ["0", "1", "2", "3"] {
        let said = node.fails(&["produce", "t", "-p", partition], &record);
        assert!(said.contains("MESSAGE_TOO_LARGE"), "{said}");
    }
    node.ok(&["topic", "alter", "t", "--delete-config", "max.message.bytes"], "");
    node.ok(&["produce", "t", "-p", "3"], &record);
    node.stop();
}

#[test]
fn acknowledged_records_survive_stops_and_kills() {
    let dir = directory();
    let one = ["coreline.cores=1"];
    let two = ["coreline.cores=2"];
    let node = Node::start(dir.path(), &one);
    node.ok(&["topic", "create", "t", "--partitions", "4"], "");
    node.ok(&["produce", "t", "-p", "0"], &lines(0..10));
    node.stop();
    // Restart after clean stops and after kills, with the same and with another number of cores.
    let mut next = 10;
    for (cores, killed) in [(&one, true), (&two, true), (&one, true), (&two, false), (&two, true), (&one, false)] {
        let node = Node::start(dir.path(), cores);
        assert_eq!(node.values("t"), expected(0..next), "{}", node.log());
        for partition in ["0", "1", "2", "3"] {
            node.ok(&["produce", "t", "-p", partition], &lines(next..next + 3));
            next += 3;
        }
        assert_eq!(node.values("t"), expected(0..next));
        if killed { node.kill() } else { node.stop() }
    }
    let node = Node::start(dir.path(), &two);
    assert_eq!(node.values("t"), expected(0..next));
    node.stop();
}

#[test]
fn a_node_can_have_more_partitions_than_descriptors() {
    let dir = directory();
    let start = || {
        let node = start_command(dir.path(), &["coreline.cores=1"]);
        let mut limited = Command::new("sh");
        limited.args(["-c", "ulimit -n 256; exec \"$0\" \"$@\""]).arg(node.get_program()).args(node.get_args());
        Node::spawn(dir.path(), limited)
    };
    let node = start();
    assert!(node.log().contains("the file descriptor limit is low"), "{}", node.log());
    node.ok(&["topic", "create", "t", "--partitions", "300"], "");
    let record = |n: u32| format!("{{\"partition\":{},\"value\":\"record-{n:04}\"}}\n", n % 300);
    node.ok(&["produce", "t", "--format", "json"], &(0..600).map(record).collect::<String>());
    node.stop();
    let node = start();
    assert_eq!(node.values("t"), expected(0..600));
    node.stop();
}

#[test]
fn a_second_process_cannot_use_the_data_directory() {
    let dir = directory();
    let node = Node::start(dir.path(), &["coreline.cores=1"]);
    let (code, said) = refused(start_command(dir.path(), &["coreline.cores=1"]));
    assert_eq!(code, Some(11), "{said}");
    assert!(said.contains(&dir.path().join("data").display().to_string()) && said.contains("log.dirs"), "{said}");
    node.ok(&["topic", "list"], "");
    node.kill();
    Node::start(dir.path(), &["coreline.cores=1"]).stop();
}

#[test]
fn the_error_about_a_used_port_names_the_setting() {
    let dir = directory();
    let taken = TcpListener::bind("127.0.0.1:0").expect("a free port");
    let address = taken.local_addr().expect("bound").to_string();
    let listeners = format!("listeners=PLAINTEXT://{address}");
    let (code, said) = refused(start_command(dir.path(), &[&listeners, "coreline.cores=2"]));
    assert_eq!(code, Some(12), "{said}");
    assert!(said.contains(&address) && said.contains("--override listeners"), "{said}");
    // The port is used by another node.
    let (first, second) = (directory(), directory());
    let node = Node::start(first.path(), &["coreline.cores=1"]);
    let listeners = format!("listeners=PLAINTEXT://{}", node.address);
    let (code, said) = refused(start_command(second.path(), &[&listeners, "coreline.cores=1"]));
    assert_eq!(code, Some(12), "{said}");
    node.stop();
}

#[test]
fn errors_about_settings_name_them() {
    let table: &[(&str, &[&str])] = &[
        ("log.segment.byte=2097152", &["\"log.segment.byte\"", "\"log.segment.bytes\""]),
        ("authorizer.class.name=x", &["authorizer.class.name=x", "not supported", "ACLs"]),
        ("process.roles=broker", &["process.roles=broker", "controller.quorum.voters"]),
        ("log.segment.bytes=many", &["log.segment.bytes", "many"]),
        ("log.segment.bytes=5", &["log.segment.bytes", "at least"]),
        ("listeners=SSL://127.0.0.1:0", &["listeners", "ssl.keystore.location"]),
        ("log.dirs=a,a", &["log.dirs", "listed twice"]),
        ("coreline.cores=none", &["coreline.cores", "none"]),
        ("coreline.cores=100000", &["coreline.cores"]),
        ("nothing", &["nothing", "key=value"]),
    ];
    let dir = directory();
    for (setting, parts) in table {
        let (code, said) = refused(start_command(dir.path(), &[setting]));
        assert_eq!(code, Some(2), "{setting}: {said}");
        for part in *parts {
            assert!(said.contains(part), "{setting}: {part} in {said}");
        }
    }
    let (code, said) = refused(start_command(dir.path(), &["log.segment.byte=1", "num.partition=1"]));
    assert!(code == Some(2) && said.contains("log.segment.bytes") && said.contains("num.partitions"), "{said}");
}

#[test]
fn a_command_fails_if_its_output_cannot_be_written() {
    let full = || std::fs::File::options().write(true).open("/dev/full").expect("a device that is always full");
    let dir = directory();
    let status = start_command(dir.path(), &["no.such.key=1"]).stderr(full()).stdout(Stdio::null()).status().unwrap();
    assert_eq!(status.code(), Some(2), "an unknown setting, with an error message that cannot be written");
    let node = Node::start(dir.path(), &[]);
    node.ok(&["topic", "create", "orders"], "");
    let list = ["topic", "list", "--bootstrap-server", &node.address];
    let out = coreline().args(list).stdout(full()).stderr(Stdio::piped()).output().unwrap();
    assert_eq!(out.status.code(), Some(1));
    assert!(text(&out.stderr).contains("failed to write to standard output"), "{}", text(&out.stderr));
    node.stop();
}

#[test]
fn overrides_take_precedence_over_the_configuration_file() {
    let dir = directory();
    let file = dir.path().join("server.properties");
    let data = dir.path().join("data");
    let settings = format!(
        "# a comment\nlisteners=PLAINTEXT://127.0.0.1:0\nlog.dirs = {}\nnum.partitions: 7\ncoreline.cores=2\n{SMALL_JOURNAL}\n",
        data.display()
    );
    std::fs::write(&file, settings).expect("written");
    let start = || start_from(&file);
    let mut command = start();
    command.args(["--override", "coreline.cores=1"]);
    let node = Node::spawn(dir.path(), command);
    assert!(node.ready.contains(" cores=1 "), "{}", node.ready);
    node.ok(&["topic", "create", "t"], "");
    let described = &node.json(&["topic", "describe", "t", "--json"])[0];
    assert_eq!(described["partitions"].as_array().map(Vec::len), Some(7));
    node.stop();

    std::fs::write(&file, "num.partitions=1\n=2\n").expect("written");
    let (code, said) = refused(start());
    assert!(code == Some(2) && said.contains("server.properties") && said.contains("line 2"), "{said}");
    std::fs::remove_file(&file).expect("removed");
    let (code, said) = refused(start());
    assert!(code == Some(2) && said.contains("server.properties"), "{said}");
}

#[test]
fn the_error_about_an_impossible_data_directory_names_it() {
    let dir = directory();
    let file = dir.path().join("file");
    std::fs::write(&file, "not a directory").expect("written");
    let inside = format!("log.dirs={}", file.join("data").display());
    let (code, said) = refused(start_command(dir.path(), &[&inside]));
    assert_eq!(code, Some(10), "{said}");
    assert!(said.contains(&file.display().to_string()) && said.contains("--override log.dirs"), "{said}");
}

#[test]
fn a_node_refuses_the_data_of_another_node_id() {
    let dir = directory();
    Node::start(dir.path(), &["coreline.cores=1", "node.id=1"]).stop();
    let (code, said) = refused(start_command(dir.path(), &["coreline.cores=1", "node.id=2"]));
    assert_eq!(code, Some(10), "{said}");
    assert!(said.contains("node.id=2"), "{said}");
}

#[test]
fn help_and_version() {
    let said = |arguments: &[&str]| {
        let output = coreline().args(arguments).output().expect("the binary runs");
        assert!(output.status.success(), "{arguments:?}");
        text(&output.stdout)
    };
    assert_eq!(said(&["--version"]), concat!("coreline ", env!("CARGO_PKG_VERSION"), "\n"));
    assert!(said(&["--help"]).contains("start"));
    for command in ["start", "topic", "produce", "consume", "bench"] {
        assert!(said(&[command, "--help"]).contains("Usage"), "{command}");
    }
    let output =
        coreline().args(["topic", "list", "--bootstrap-server", "127.0.0.1:1"]).output().expect("the binary runs");
    assert_eq!(output.status.code(), Some(1));
    assert!(text(&output.stderr).contains("127.0.0.1:1"), "{}", text(&output.stderr));
}
