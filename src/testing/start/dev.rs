//! `coreline dev`: its addresses, its commands, and that it leaves nothing behind, however it ends.

use super::harness::eventually;
use super::metrics::ask;
use super::{PATIENCE, coreline, directory, lines, refused, text};
use coreline_connection::Client;
use rustix::process::{Pid, Signal, kill_process};
use serde_json::Value;
use std::fs;
use std::io::{BufRead, BufReader, ErrorKind, Write};
use std::net::TcpStream;
use std::path::Path;
use std::process::{Child, Command, Stdio};
use std::sync::mpsc::RecvTimeoutError::Disconnected;
use std::sync::mpsc::{Receiver, channel};
use std::time::Duration;

/// A process that prints what `coreline dev --json` prints. Dropping it kills the process.
struct Dev {
    process: Child,
    output: Receiver<String>,
    addresses: Value,
}

impl Dev {
    fn start(tmp: &Path, flags: &[&str]) -> Self {
        Self::spawn(tmp, coreline().args(["dev", "--json"]).args(flags))
    }

    fn spawn(tmp: &Path, command: &mut Command) -> Self {
        command.env("TMPDIR", tmp).stdin(Stdio::piped()).stdout(Stdio::piped());
        let mut process = command.spawn().expect("the binary runs");
        let stdout = BufReader::new(process.stdout.take().expect("piped"));
        let (sender, output) = channel();
        std::thread::spawn(move || stdout.lines().map_while(Result::ok).try_for_each(|line| sender.send(line)).ok());
        let mut dev = Self { process, output, addresses: Value::Null };
        dev.addresses = serde_json::from_str(&dev.line()).expect("JSON");
        dev
    }

    fn line(&self) -> String {
        self.output.recv_timeout(PATIENCE).expect("a line of output")
    }

    fn send(&mut self, command: &[u8]) -> String {
        self.process.stdin.as_mut().expect("piped").write_all(&[command, &b"\n"[..]].concat()).expect("it reads");
        self.line()
    }

    fn ok(&mut self, command: &str) {
        assert_eq!(self.send(command.as_bytes()), "ok", "{command}");
    }

    fn address(&self, node: usize) -> &str {
        self.addresses["nodes"][node - 1]["address"].as_str().expect("an address")
    }

    /// Runs a command against the cluster, and returns its output.
    fn client(&self, arguments: &[&str], input: &str) -> String {
        let mut command = coreline();
        let servers = self.addresses["bootstrap_servers"].as_str().expect("addresses");
        command.args(arguments).args(["--bootstrap-server", servers]).stdin(Stdio::piped()).stdout(Stdio::piped());
        let mut child = command.spawn().expect("the binary runs");
        child.stdin.take().expect("piped").write_all(input.as_bytes()).expect("it reads");
        let output = child.wait_with_output().expect("the command ends");
        assert!(output.status.success(), "{arguments:?}");
        text(&output.stdout)
    }

    fn exit_code(&mut self) -> Option<i32> {
        assert!(self.output.recv_timeout(PATIENCE).is_err_and(|why| why == Disconnected), "it goes on");
        self.process.wait().expect("our child").code()
    }
}

impl Drop for Dev {
    fn drop(&mut self) {
        // It may have ended already.
        let _ = self.process.kill();
        let _ = self.process.wait();
    }
}

/// Returns the ids of the processes that run with this `TMPDIR`. Those that have ended have no environment any more.
fn processes(tmp: &Path) -> Vec<String> {
    let variable = format!("TMPDIR={}\0", tmp.display());
    let has_it =
        |pid: &String| fs::read(format!("/proc/{pid}/environ")).is_ok_and(|all| text(&all).contains(&variable));
    let names = fs::read_dir("/proc").expect("mounted").flatten().filter_map(|one| one.file_name().into_string().ok());
    names.filter(has_it).collect()
}

fn written_bytes(pid: &str) -> u64 {
    let io = fs::read_to_string(format!("/proc/{pid}/io")).expect("the process runs");
    io.lines().find_map(|line| line.strip_prefix("write_bytes: ")?.parse().ok()).expect("a counter")
}

fn files(tmp: &Path) -> usize {
    fs::read_dir(tmp).expect("a directory").count()
}

fn is_refused(address: &str) -> bool {
    TcpStream::connect(address).is_err_and(|error| error.kind() == ErrorKind::ConnectionRefused)
}

#[test]
fn a_node_serves_a_group_and_schemas_and_writes_little() {
    let tmp = directory();
    let mut dev = Dev::start(tmp.path(), &["--control"]);
    dev.client(&["produce", "t"], &lines(0..3));
    assert_eq!(dev.client(&["consume", "t", "--group", "g", "-n", "1"], ""), lines(0..1));
    let registry = dev.addresses["schema_registry_url"].as_str().and_then(|url| url.strip_prefix("http://"));
    let subjects =
        ask(registry.expect("a URL"), b"GET /subjects HTTP/1.1\r\nHost: 127.0.0.1\r\nConnection: close\r\n\r\n");
    assert!(subjects.starts_with("HTTP/1.1 200") && subjects.trim_end().ends_with("[]"), "{subjects}");
    let written: Vec<u64> = processes(tmp.path()).iter().map(|pid| written_bytes(pid)).collect();
    assert!(written.len() == 2 && written.iter().sum::<u64>() <= 10 << 20, "{written:?}");

    for end in ["kill 1", "stop 1"] {
        dev.ok(end);
        assert!(is_refused(dev.address(1)), "{end}");
        assert_eq!(dev.send(b"pause 1"), "error: node 1: it is not running; start it first");
        dev.ok("start 1");
    }
    let before = processes(tmp.path());
    dev.ok("restart 1");
    assert_ne!(processes(tmp.path()), before);
    dev.ok("pause 1");
    assert!(!is_refused(dev.address(1)) && Client::connect(dev.address(1), Duration::from_millis(200)).is_err());
    dev.ok("resume 1");
    assert_eq!(dev.client(&["consume", "t", "--group", "g", "--exit"], ""), lines(1..3), "records and offsets stay");

    drop(dev.process.stdin.take());
    assert_eq!(dev.exit_code(), Some(0));
    assert_eq!((processes(tmp.path()).len(), files(tmp.path())), (0, 0));
}

#[test]
fn a_cluster_survives_the_loss_of_a_node_and_of_all() {
    let tmp = directory();
    let mut dev = Dev::start(tmp.path(), &["--control", "--nodes", "3"]);
    dev.client(&["produce", "t"], &lines(0..2));
    let topic = |address: &str| {
        let mut client = Client::connect(address, PATIENCE).expect("it serves");
        client.metadata(None).expect("it responds").topics["t"].clone()
    };
    let leader = eventually("no leader", || usize::try_from(topic(dev.address(1)).leaders[0]).ok());
    dev.ok(&format!("kill {leader}"));
    dev.client(&["produce", "t"], &lines(2..4));
    dev.ok(&format!("start {leader}"));
    assert_eq!(topic(dev.address(leader)).in_sync[0].len(), 3, "the command waits for the replicas");

    dev.ok("kill 1 2 3");
    // Node 1 cannot serve alone, so the command must not wait for that.
    dev.ok("start 1");
    dev.ok("start 2 3");
    assert_eq!(dev.client(&["consume", "t", "--exit"], ""), lines(0..4));

    dev.ok("pause 2");
    kill_process(Pid::from_child(&dev.process), Signal::TERM).expect("it runs");
    assert_eq!(dev.exit_code(), Some(0));
    assert_eq!((processes(tmp.path()).len(), files(tmp.path())), (0, 0));
}

#[test]
fn it_ends_with_its_parent() {
    for signal in [None, Some(Signal::KILL)] {
        let tmp = directory();
        let mut shell = Command::new("sh");
        shell.args(["-c", "\"$0\" dev --json & read -r line", env!("CARGO_BIN_EXE_coreline")]);
        let mut parent = Dev::spawn(tmp.path(), &mut shell);
        assert_eq!((processes(tmp.path()).len(), files(tmp.path())), (3, 1));
        match signal {
            Some(signal) => kill_process(Pid::from_child(&parent.process), signal).expect("it runs"),
            None => drop(parent.process.stdin.take()),
        }
        eventually("a process is left", || processes(tmp.path()).is_empty().then_some(()));
        assert_eq!(files(tmp.path()), 0);
    }
}

#[test]
fn after_sigkill_no_node_is_left_and_the_next_run_removes_the_data() {
    let tmp = directory();
    let mut killed = Dev::start(tmp.path(), &["--control"]);
    killed.ok("pause 1");
    drop(killed);
    eventually("a node is left", || processes(tmp.path()).is_empty().then_some(()));
    let foreign = tmp.path().join("coreline-dev-of-the-user");
    fs::create_dir(&foreign).expect("created");
    assert_eq!(files(tmp.path()), 2);

    let running = [Dev::start(tmp.path(), &[]), Dev::start(tmp.path(), &[])];
    let has_log = |dev: &Dev| Path::new(dev.addresses["nodes"][0]["log"].as_str().expect("a path")).exists();
    assert!(files(tmp.path()) == 3 && foreign.exists() && running.iter().all(has_log));
}

#[test]
fn bad_input_is_explained() {
    let tmp = directory();
    let (missing, list) = (tmp.path().join("missing"), tmp.path().join("a,b"));
    for (flags, temporary, code, expected) in [
        ("--nodes=0", tmp.path(), 2, "1..=5"),
        ("--nodes=6", tmp.path(), 2, "1..=5"),
        ("--override=num.partitions", tmp.path(), 2, "expected key=value"),
        ("--override=num.partitions=none", tmp.path(), 1, "num.partitions"),
        ("--override=log.dirs=elsewhere", tmp.path(), 1, "use `coreline start`"),
        ("--json", missing.as_path(), 1, "set TMPDIR"),
        ("--json", list.as_path(), 1, "without a comma"),
    ] {
        let mut command = coreline();
        command.args(["dev", flags]).env("TMPDIR", temporary);
        let (found, said) = refused(command);
        assert!(found == Some(code) && said.contains(expected), "{flags}: {found:?} {said}");
        assert_eq!(files(tmp.path()), 0, "{flags}");
    }

    let mut dev = Dev::start(tmp.path(), &["--control"]);
    let table: [(&[u8], &str); 6] = [
        (b"", "expected one of stop, kill, pause, resume, start, restart, got ''"),
        (b"crash\xff 1", "got 'crash\u{fffd}'"),
        (b"kill", "expected a node id, as in 'kill 1'"),
        (b"kill 0", "expected a node id from 1 to 1, got '0'"),
        (b"kill 1 2", "got '2'"),
        (b"kill all", "got 'all'"),
    ];
    for (command, expected) in table {
        let said = dev.send(command);
        assert!(said.starts_with("error: ") && said.ends_with(expected), "{said}");
    }
    assert!(!is_refused(dev.address(1)), "an invalid command has no effect");
}
