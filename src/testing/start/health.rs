//! Health checks of a real node, as load balancers and Kubernetes make them.

use super::metrics::{ANY_PORT, ask, endpoint};
use super::{Node, PATIENCE, SmallDisk, coreline, directory, http, refused, start_command, text};
use std::collections::BTreeMap;
use std::io::{ErrorKind, Read, Write};
use std::net::TcpStream;
use std::path::PathBuf;
use std::process::{Command, Stdio};
use std::time::Instant;

/// Returns the status code and the body of a response.
fn check(address: &str, method: &str, path: &str) -> (String, String) {
    let answer =
        ask(address, format!("{method} {path} HTTP/1.1\r\nHost: localhost\r\nConnection: close\r\n\r\n").as_bytes());
    let (head, body) = answer.split_once("\r\n\r\n").expect("a head and a body");
    (head.split(' ').nth(1).expect("a status").to_owned(), body.to_owned())
}

#[test]
fn a_node_that_serves_is_alive_and_ready() {
    let dir = directory();
    let node = Node::start(dir.path(), &[ANY_PORT, "coreline.cores=2"]);
    let address = endpoint(&node);
    let table = [
        ("GET", "/health/live", "200", "alive\n"),
        ("GET", "/health/ready", "200", "ready\n"),
        ("HEAD", "/health/live", "200", ""),
        ("HEAD", "/health/ready", "200", ""),
        ("HEAD", "/metrics", "200", ""),
        ("POST", "/health/ready", "405", "405 Method Not Allowed\n"),
        ("GET", "/health", "404", "404 Not Found\n"),
    ];
    for (method, path, status, body) in table {
        assert_eq!(check(address, method, path), (status.to_owned(), body.to_owned()), "{method} {path}");
    }
    node.stop();
}

#[test]
fn idle_connections_do_not_delay_a_health_check() {
    let dir = directory();
    let node = Node::start(dir.path(), &[ANY_PORT, http::ANY_PORT, "coreline.cores=1"]);
    for (address, count) in [(endpoint(&node), 100), (http::address(&node), 300)] {
        let mut idle: Vec<TcpStream> = (0..count).map(|_| TcpStream::connect(address).expect("connects")).collect();
        idle.iter_mut().step_by(2).for_each(|stream| drop(stream.write_all(b"GET /hea")));
        assert_eq!(check(address, "GET", "/health/live"), ("200".to_owned(), "alive\n".to_owned()));
        // Had the check waited for idle connections to time out, none of the first 50 would be left.
        let is_open = |stream: &&TcpStream| {
            stream.set_nonblocking(true).expect("a socket");
            stream.peek(&mut [0]).is_err_and(|error| error.kind() == ErrorKind::WouldBlock)
        };
        let open = idle[..50].iter().filter(is_open).count();
        assert!((1..50).contains(&open), "{address}: {open} of the oldest connections are open");
    }
    node.stop();
}

/// Waits until a health check fails with a message, and checks that the metrics name the cause.
fn fails_with(node: &Node, path: &str, message: &str, cause: &str) {
    let (address, begun) = (endpoint(node), Instant::now());
    while !matches!(check(address, "GET", path), (status, body) if status == "503" && body.contains(message)) {
        assert!(begun.elapsed() < PATIENCE, "{path}: {:?}\n{}", check(address, "GET", path), node.log());
    }
    let page = check(address, "GET", "/metrics").1;
    assert!(page.contains(&format!("coreline_node_problem{{cause=\"{cause}\"}} 1\n")), "{page}");
}

/// A frozen file system. Dropping this thaws it.
struct Frozen(PathBuf);

impl Frozen {
    fn new(mount: PathBuf) -> Self {
        assert!(Command::new("fsfreeze").arg("--freeze").arg(&mount).status().expect("fsfreeze runs").success());
        Self(mount)
    }
}

impl Drop for Frozen {
    fn drop(&mut self) {
        drop(Command::new("fsfreeze").arg("--unfreeze").arg(&self.0).status());
    }
}

#[test]
fn a_hung_disk_shows_in_the_serving_check_the_metrics_and_the_status() {
    let Some(disk) = SmallDisk::mount(256) else { return };
    let dir = directory();
    let node =
        Node::start(dir.path(), &[ANY_PORT, &disk.data(), "coreline.cores=1", "coreline.journal.bytes=16777216"]);
    node.ok(&["produce", "t"], "before\n");
    let frozen = Frozen::new(disk.path());
    let mut produce = coreline();
    produce.args(["produce", "t", "--bootstrap-server", &node.address]).stdin(Stdio::piped()).stderr(Stdio::null());
    let mut producer = produce.spawn().expect("the binary runs");
    producer.stdin.take().expect("piped").write_all(b"meanwhile\n").expect("the producer reads");
    fails_with(&node, "/health/serving", "hangs; check the disk", "hung_disk");
    assert_eq!(check(endpoint(&node), "GET", "/health/live").0, "200", "a restart would not help");
    let status = node.run(&["status"], "");
    assert!(!status.status.success() && text(&status.stdout).contains("hangs; check the disk"), "{status:?}");
    drop(frozen);
    assert!(producer.wait().expect("the producer ends").success());
    assert_eq!(node.values("t"), ["before", "meanwhile"]);
    node.stop();
}

#[test]
fn a_stopped_core_fails_the_liveness_check() {
    let dir = directory();
    let node = Node::start(dir.path(), &[ANY_PORT, "coreline.cores=2"]);
    // Each shard is the oldest thread with its name on its processor.
    let mut shards = BTreeMap::new();
    for task in std::fs::read_dir(format!("/proc/{}/task", node.pid)).expect("a running process").flatten() {
        let status = std::fs::read_to_string(task.path().join("status")).unwrap_or_default();
        let field = |name: &str| status.lines().find_map(|line| line.strip_prefix(name)).unwrap_or_default().trim();
        if let (true, Ok(processor)) =
            (field("Name:").starts_with("coreline-shard"), field("Cpus_allowed_list:").parse::<u32>())
        {
            shards.entry(processor).or_insert(field("Pid:").to_owned());
        }
    }
    let script = concat!(env!("CARGO_MANIFEST_DIR"), "/src/testing/harness/faults/stop_thread.py");
    let thread = shards.values().nth(1).expect("two shards");
    let mut tracer = Command::new("python3")
        .args([script, thread])
        .stdin(Stdio::piped())
        .stdout(Stdio::piped())
        .spawn()
        .expect("Python");
    if tracer.stdout.as_mut().expect("piped").read(&mut [0]).expect("a pipe") == 1 {
        fails_with(&node, "/health/live", "core 1 is not responding", "stopped_core");
    } else {
        coreline_test_features::skip("ptrace is not allowed here");
    }
    tracer.wait().expect("it ends with its input");
    node.stop();
}

#[test]
fn a_second_process_with_the_same_metrics_listener_reports_the_lock() {
    let dir = directory();
    let node = Node::start(dir.path(), &[ANY_PORT, "coreline.cores=1"]);
    let same = format!("coreline.metrics.listener={}", endpoint(&node));
    let (code, error) = refused(start_command(dir.path(), &[&same, "coreline.cores=1"]));
    assert_eq!(code, Some(11), "{error}");
    node.stop();
}

#[test]
fn a_node_with_a_full_disk_is_alive_but_not_ready() {
    let Some(disk) = SmallDisk::mount(120) else { return };
    let (dir, data) = (directory(), disk.data());
    let settings = [ANY_PORT, "coreline.cores=1", "log.segment.delete.delay.ms=0", &data];
    let node = Node::start(dir.path(), &settings);
    let address = endpoint(&node);
    node.ok(&["topic", "create", "t", "--config", "segment.bytes=2097152"], "");
    let some: String = (0..20).map(|n| format!("{n:03}-{}\n", "x".repeat(200_000))).collect();
    let filled = (0..100).find(|_| !node.run(&["produce", "t"], &some).status.success());
    assert!(filled.is_some(), "the disk never fills up");
    let (status, reason) = check(address, "GET", "/health/ready");
    assert!(status == "503" && reason.contains("because the disk of "), "{status} {reason}");
    assert_eq!(check(address, "GET", "/health/live").0, "200");
    node.ok(&["topic", "delete", "t"], "");
    // No write has to succeed first: the node is ready as soon as the files are removed.
    let deleted = Instant::now();
    while check(address, "GET", "/health/ready").0 != "200" {
        assert!(deleted.elapsed() < PATIENCE, "the node does not get ready\n{}", node.log());
    }
    node.stop();
}
