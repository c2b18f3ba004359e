//! The one way in which the tests of the binary get a node, a cluster and ports.

use super::features::tool;
use super::text;
use coreline_connection::Client;
use serde_json::Value;
use std::collections::BTreeMap;
use std::fs;
use std::io::{BufRead, BufReader, Write};
use std::net::TcpListener;
use std::os::linux::net::SocketAddrExt;
use std::os::unix::net::{SocketAddr, UnixDatagram};
use std::path::{Path, PathBuf};
use std::process::{Command, ExitStatus, Output, Stdio};
use std::sync::atomic::{AtomicU32, Ordering};
use std::sync::mpsc::{Receiver, channel};
use std::time::{Duration, Instant};
use tempfile::TempDir;

/// A process that takes longer hangs.
pub(super) const PATIENCE: Duration = Duration::from_secs(120);
/// Keeps the tests' journals small.
pub(super) const SMALL_JOURNAL: &str = "coreline.journal.bytes=16777216";

pub(super) fn coreline() -> Command {
    Command::new(env!("CARGO_BIN_EXE_coreline"))
}

pub(super) fn directory() -> TempDir {
    let root = std::env::var_os("CORELINE_TEST_DIR").map_or_else(|| env!("CARGO_TARGET_TMPDIR").into(), PathBuf::from);
    fs::create_dir_all(&root).expect("a directory for all tests");
    tempfile::Builder::new().prefix("start-").tempdir_in(root).expect("a directory for the test")
}

/// Creates the command `coreline start` with the data directory `dir/data` and a free port.
pub(super) fn start_command(dir: &Path, overrides: &[&str]) -> Command {
    let mut command = coreline();
    let data = format!("log.dirs={}", dir.join("data").display());
    command.args(["start", "--override", "listeners=PLAINTEXT://127.0.0.1:0", "--override", &data]);
    command.args(["--override", SMALL_JOURNAL]);
    for one in overrides {
        command.args(["--override", one]);
    }
    command.stdin(Stdio::null());
    command
}

/// Creates the command `coreline start` with a configuration file.
pub(super) fn start_from(file: &Path) -> Command {
    let mut command = coreline();
    command.args(["start", "--config"]).arg(file).stdin(Stdio::null());
    command
}

/// A running node. Dropping it kills the process.
pub(super) struct Node {
    pub(super) pid: u32,
    pub(super) ready: String,
    pub(super) address: String,
    lines: Receiver<String>,
    exit: Receiver<ExitStatus>,
    ended: bool,
    pub(super) log: PathBuf,
}

impl Node {
    pub(super) fn start(dir: &Path, overrides: &[&str]) -> Self {
        Self::spawn(dir, start_command(dir, overrides))
    }

    /// Runs a command that starts a node, with its log in `dir`, and waits until the node is ready.
    pub(super) fn spawn(dir: &Path, command: Command) -> Self {
        let mut node = Self::launch(dir, command);
        let Ok(ready) = node.lines.recv_timeout(PATIENCE) else { panic!("no ready line\n{}", node.log()) };
        let address = ready.split_once(" ready on ").and_then(|(_, rest)| rest.split(' ').next());
        node.address = address.unwrap_or_else(|| panic!("not a ready line: {ready}")).to_owned();
        node.ready = ready;
        node
    }

    /// Runs a command whose node must not get ready, and waits until its log has the reason.
    pub(super) fn stuck(dir: &Path, command: Command, reason: &str) -> Self {
        let node = Self::launch(dir, command);
        eventually(&format!("the log has no {reason:?}"), || node.log().contains(reason).then_some(()));
        assert_eq!(node.lines.try_recv().ok(), None, "the node is ready");
        node
    }

    fn launch(dir: &Path, mut command: Command) -> Self {
        let log = dir.join("stderr");
        let stderr = fs::File::create(&log).expect("a file for the log");
        command.stdin(Stdio::null()).stdout(Stdio::piped()).stderr(stderr);
        let mut child = command.spawn().expect("the binary runs");
        let stdout = child.stdout.take().expect("piped");
        let (line, lines) = channel();
        std::thread::spawn(move || {
            BufReader::new(stdout).lines().map_while(Result::ok).try_for_each(|l| line.send(l)).ok();
        });
        let pid = child.id();
        let (exited, exit) = channel();
        std::thread::spawn(move || exited.send(child.wait().expect("our child")).ok());
        Self { pid, ready: String::new(), address: String::new(), lines, exit, ended: false, log }
    }

    /// A thread of its own writes the log, so a response may overtake a message.
    fn await_log(&self) {
        let is_writing = |thread: fs::DirEntry| {
            let stat = fs::read_to_string(thread.path().join("stat")).unwrap_or_default();
            stat.contains("(coreline-log) R") || stat.contains("(coreline-log) D")
        };
        let threads = || fs::read_dir(format!("/proc/{}/task", self.pid)).into_iter().flatten().flatten();
        eventually("the log is not written", || (!threads().any(is_writing)).then_some(()));
    }

    pub(super) fn log(&self) -> String {
        self.await_log();
        fs::read_to_string(&self.log).unwrap_or_default()
    }

    pub(super) fn signal(&self, name: &str) {
        let sent = Command::new("kill").args(["-s", name, &self.pid.to_string()]).status().expect("kill runs");
        assert!(sent.success(), "kill -s {name}");
    }

    /// Waits until the process ends.
    pub(super) fn wait(&mut self) -> ExitStatus {
        let Ok(status) = self.exit.recv_timeout(PATIENCE) else { panic!("the process does not end\n{}", self.log()) };
        self.ended = true;
        status
    }

    /// Sends a signal and waits until the process ends. Returns the exit code; `None` if the signal killed it.
    pub(super) fn end(mut self, signal: &str) -> Option<i32> {
        self.signal(signal);
        let status = self.wait();
        assert_eq!(self.lines.try_iter().collect::<Vec<_>>(), Vec::<String>::new(), "output after the ready line");
        status.code()
    }

    pub(super) fn stop(self) {
        let log = self.log.clone();
        let code = self.end("TERM");
        assert_eq!(code, Some(0), "{}", fs::read_to_string(log).unwrap_or_default());
    }

    pub(super) fn kill(self) {
        self.await_log();
        assert_eq!(self.end("KILL"), None);
    }

    /// Runs a coreline command against the node.
    pub(super) fn run(&self, arguments: &[&str], input: &str) -> Output {
        let mut command = coreline();
        command.args(arguments).args(["--bootstrap-server", &self.address]);
        let mut child = command
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .stderr(Stdio::piped())
            .spawn()
            .expect("the binary runs");
        // Fails if the command ends before it has read everything.
        let _ = child.stdin.take().expect("piped").write_all(input.as_bytes());
        child.wait_with_output().expect("the command ends")
    }

    pub(super) fn ok(&self, arguments: &[&str], input: &str) -> String {
        let output = self.run(arguments, input);
        assert!(output.status.success(), "{arguments:?}: {}\n{}", text(&output.stderr), self.log());
        text(&output.stdout)
    }

    /// Runs a command that must fail with exit code 1. Returns its error message.
    pub(super) fn fails(&self, arguments: &[&str], input: &str) -> String {
        let output = self.run(arguments, input);
        assert_eq!(output.status.code(), Some(1), "{arguments:?}: {}", text(&output.stdout));
        text(&output.stderr)
    }

    pub(super) fn json(&self, arguments: &[&str]) -> Value {
        let out = self.ok(arguments, "");
        serde_json::from_str(&out).unwrap_or_else(|e| panic!("{e}: {out}"))
    }

    /// Returns all values of a topic, sorted, because partitions are read in any order.
    pub(super) fn values(&self, topic: &str) -> Vec<String> {
        let out = self.ok(&["consume", topic, "--exit"], "");
        let mut values: Vec<String> = out.lines().map(str::to_owned).collect();
        values.sort();
        values
    }
}

impl Drop for Node {
    fn drop(&mut self) {
        if !self.ended {
            // This fails if the process has ended by itself.
            let _ = Command::new("kill").args(["-s", "KILL", &self.pid.to_string()]).output();
            let _ = self.exit.recv_timeout(PATIENCE);
        }
    }
}

/// Runs a start that must fail. Returns the exit code and the error message.
pub(super) fn refused(mut command: Command) -> (Option<i32>, String) {
    let output = command.output().expect("the binary runs");
    assert_eq!(text(&output.stdout), "", "a ready line of a start that failed");
    (output.status.code(), text(&output.stderr))
}

pub(super) const NODES: [i32; 3] = [1, 2, 3];

/// Returns a port that no other test gets while this process runs.
pub(super) fn free_port() -> u16 {
    free_ports(&[0])
}

/// Reserves the ports at these offsets from the one that it returns, as `src/testing/harness/nodes/ports.py` does and explains.
pub(super) fn free_ports(offsets: &[u16]) -> u16 {
    const FIRST: u32 = 12_000;
    const COUNT: u32 = 8_000;
    static NEXT: AtomicU32 = AtomicU32::new(0);
    let reserve = |port: u16| {
        let name = SocketAddr::from_abstract_name(format!("coreline-test-port-{port}")).ok()?;
        UnixDatagram::bind_addr(&name).ok().filter(|_| TcpListener::bind(("127.0.0.1", port)).is_ok())
    };
    // Test runs that begin one after the other try different ports.
    let begin = std::process::id() % COUNT * 101;
    let tried = (0..COUNT).map(|_| FIRST + (begin + NEXT.fetch_add(1, Ordering::Relaxed)) % COUNT);
    let mut ports = tried.map(|port| u16::try_from(port).expect("the range is below 65536"));
    let names = |first: &u16| offsets.iter().map(|offset| reserve(first + offset)).collect::<Option<Vec<_>>>();
    ports.find(|first| names(first).map(Vec::leak).is_some()).expect("free ports")
}

/// The files of nodes whose settings name their controllers. The nodes themselves end with their [`Node`].
pub(super) struct Cluster {
    pub(super) dir: TempDir,
    /// The addresses of the controller listeners.
    controllers: BTreeMap<i32, String>,
}

impl Cluster {
    /// Writes the configuration files of three nodes that are brokers and controllers.
    pub(super) fn configure() -> Self {
        Self::with_roles(&NODES, &NODES)
    }

    /// Writes a configuration file for each node. A node can have both roles.
    pub(super) fn with_roles(brokers: &[i32], controllers: &[i32]) -> Self {
        let address = || format!("127.0.0.1:{}", free_port());
        let cluster = Self { dir: directory(), controllers: controllers.iter().map(|id| (*id, address())).collect() };
        let voters: Vec<String> = controllers.iter().map(|id| format!("{id}@{}", cluster.controller(*id))).collect();
        for id in brokers.iter().chain(controllers.iter().filter(|id| !brokers.contains(id))) {
            let broker = brokers.contains(id).then(|| ("broker", format!("PLAINTEXT://{}", address())));
            let controller = cluster.controllers.get(id).map(|at| ("controller", format!("CONTROLLER://{at}")));
            let (roles, listeners): (Vec<_>, Vec<_>) = broker.into_iter().chain(controller).unzip();
            let (roles, listeners, voters) = (roles.join(","), listeners.join(","), voters.join(","));
            fs::create_dir(cluster.home(*id)).expect("a directory for the node");
            let settings = format!(
                "process.roles={roles}\n\
                 node.id={id}\n\
                 controller.quorum.voters={voters}\n\
                 controller.listener.names=CONTROLLER\n\
                 listeners={listeners}\n\
                 listener.security.protocol.map=PLAINTEXT:PLAINTEXT,CONTROLLER:PLAINTEXT\n\
                 log.dirs={}\n\
                 coreline.cores=1\n\
                 {SMALL_JOURNAL}\n",
                cluster.home(*id).join("data").display()
            );
            fs::write(cluster.file(*id), settings).expect("written");
        }
        cluster
    }

    /// Returns the configuration file of a node.
    pub(super) fn file(&self, id: i32) -> PathBuf {
        self.home(id).join("server.properties")
    }

    /// Replaces the text of a node's configuration file.
    pub(super) fn edit(&self, id: i32, change: impl FnOnce(String) -> String) {
        fs::write(self.file(id), change(fs::read_to_string(self.file(id)).expect("readable"))).expect("written");
    }

    /// Returns the directory of a node. Its data directory is `data` there, as for [`Node::start`].
    pub(super) fn home(&self, id: i32) -> PathBuf {
        self.dir.path().join(format!("node-{id}"))
    }

    /// Returns the address of a node's controller listener.
    pub(super) fn controller(&self, id: i32) -> String {
        self.controllers[&id].clone()
    }

    pub(super) fn storage(&self, arguments: &[&str]) -> String {
        let (code, said) = tool(self.dir.path(), "kafka-storage", arguments);
        assert_eq!(code, Some(0), "{arguments:?}: {said}");
        said
    }

    pub(super) fn format(&self, id: i32, cluster_id: &str) {
        self.storage(&["format", "-t", cluster_id, "-c", self.file(id).to_str().expect("text")]);
    }

    /// Formats these nodes for a new cluster, and returns its id.
    pub(super) fn format_new(&self, nodes: &[i32]) -> String {
        let cluster_id = self.storage(&["random-uuid"]).trim().to_owned();
        nodes.iter().for_each(|id| self.format(*id, &cluster_id));
        cluster_id
    }

    pub(super) fn command(&self, id: i32) -> Command {
        start_from(&self.file(id))
    }

    pub(super) fn start(&self, id: i32) -> Node {
        Node::spawn(&self.home(id), self.command(id))
    }

    /// Starts the three nodes at once, because none gets ready alone. Returns when clients of each are told of all three.
    pub(super) fn start_all(&self) -> [Node; 3] {
        let nodes = std::thread::scope(|scope| {
            let starting = NODES.map(|id| scope.spawn(move || self.start(id)));
            starting.map(|node| node.join().expect("the node gets ready"))
        });
        for node in &nodes {
            eventually("a node does not name all three", || {
                let found = Client::connect(&node.address, PATIENCE).ok()?.metadata(None).ok()?;
                (found.nodes.len() == NODES.len()).then_some(())
            });
        }
        nodes
    }
}

/// Repeats a question until it has an answer.
pub(super) fn eventually<T>(problem: &str, ask: impl Fn() -> Option<T>) -> T {
    let begun = Instant::now();
    loop {
        if let Some(answer) = ask() {
            return answer;
        }
        assert!(begun.elapsed() < PATIENCE, "{problem}");
        std::thread::sleep(Duration::from_millis(20));
    }
}
