//! Nodes that may not use io_uring, and nodes on file systems in memory or without direct I/O.

use super::metrics::{ANY_PORT, ask, endpoint};
use super::{Node, SmallDisk, directory, expected, lines, refused, start_command};
use std::path::Path;
use std::process::Command;

/// Returns a command that runs `command` with io_uring forbidden, as containers do.
fn without_io_uring(command: &Command) -> Command {
    let program = Path::new(env!("CARGO_MANIFEST_DIR")).join("src/testing/start/without_io_uring.py");
    let mut wrapped = Command::new("python3");
    wrapped.arg(program).arg(command.get_program()).args(command.get_args());
    wrapped
}

#[test]
fn without_io_uring_a_killed_node_keeps_all_records() {
    let dir = directory();
    let settings = ["coreline.cores=2", "log.segment.bytes=1048576", ANY_PORT];
    let start = || Node::spawn(dir.path(), without_io_uring(&start_command(dir.path(), &settings)));
    let node = start();
    let log = node.log();
    assert_eq!(log.matches("io_uring is not available").count(), 1, "one warning: {log}");
    assert!(log.contains("file I/O uses a thread pool"), "{log}");
    assert_eq!(node.json(&["status", "--json"])["brokers"][0]["io_backend"], "epoll");
    let page = ask(endpoint(&node), b"GET /metrics HTTP/1.1\r\nHost: node\r\n\r\n");
    assert!(page.contains("coreline_io_backend{shard=\"1\",backend=\"epoll\"} 1\n"), "{page}");
    node.ok(&["topic", "create", "t", "--partitions", "3"], "");
    node.ok(&["produce", "t"], &lines(0..500));
    // These go straight to segments, of which some are closed.
    let large: String = (0..40).map(|n| format!("{n:02}{}\n", "x".repeat(100_000))).collect();
    node.ok(&["produce", "large"], &large);
    node.kill();

    let node = start();
    assert_eq!(node.values("t"), expected(0..500));
    assert!(node.values("large") == large.lines().collect::<Vec<_>>());
    node.ok(&["produce", "t"], &lines(500..510));
    node.stop();
    // The data do not depend on how they were written.
    let node = Node::start(dir.path(), &["coreline.cores=1"]);
    assert_eq!(node.json(&["status", "--json"])["brokers"][0]["io_backend"], "io_uring");
    assert_eq!(node.values("t"), expected(0..510));
    node.stop();
}

#[test]
fn a_node_that_insists_on_io_uring_says_how_to_get_it() {
    let dir = directory();
    let command = start_command(dir.path(), &["coreline.io.backend=io_uring"]);
    let (code, said) = refused(without_io_uring(&command));
    assert_eq!(code, Some(13), "{said}");
    assert!(said.contains("io_uring is not available") && said.contains("coreline.io.backend=io_uring"), "{said}");
}

#[test]
fn data_in_memory_outlive_the_process_and_no_more() {
    let Ok(dir) = tempfile::tempdir_in("/dev/shm") else {
        return coreline_test_features::skip("/dev/shm cannot be written");
    };
    let data = format!("log.dirs={}", dir.path().join("data").display());
    kill_in_turn(dir.path(), &data, "all data is lost on reboot");
}

#[test]
fn without_direct_io_a_killed_node_keeps_all_records() {
    let Some(disk) = SmallDisk::without_direct_io() else { return };
    kill_in_turn(directory().path(), &disk.data(), "on a file system without direct I/O");
}

/// Kills one node after the other, each with another backend than the one before. Each must warn once, and have all records.
fn kill_in_turn(dir: &Path, data: &str, warning: &str) {
    for (run, backend) in ["io_uring", "epoll", "io_uring"].into_iter().enumerate() {
        let node = Node::start(dir, &["coreline.cores=1", &format!("coreline.io.backend={backend}"), data]);
        let log = node.log();
        assert_eq!(log.matches(warning).count(), 1, "{log}");
        let before = 100 * u32::try_from(run).expect("few runs");
        if run > 0 {
            assert_eq!(node.values("t"), expected(0..before), "{backend}");
        }
        node.ok(&["produce", "t"], &lines(before..before + 100));
        node.kill();
    }
}
