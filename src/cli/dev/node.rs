//! One node of `coreline dev`: its ports, which outlive its processes, and its process.

use crate::start::{self, StartArgs};
use coreline_config::Override;
use coreline_formats::failure;
use rustix::io::retry_on_intr;
use rustix::process::{
    Pid, Signal, WaitId, WaitIdOptions, getppid, kill_process, set_parent_process_death_signal, waitid,
};
use socket2::{Domain, Socket, Type};
use std::fs::File;
use std::io;
use std::net::{Ipv4Addr, SocketAddr};
use std::os::unix::process::CommandExt;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, ExitCode, Stdio};

/// The lines of a node's log that are shown if it fails.
const LOG_LINES: usize = 5;

/// A port of 127.0.0.1 that the kernel gives to no other program, even while the node is down.
///
/// The socket is bound, but does not listen. With `SO_REUSEADDR`, the node can therefore listen on the same port, and
/// connections are refused while it does not.
#[derive(Debug)]
pub(super) struct Port {
    pub(super) address: SocketAddr,
    _socket: Socket,
}

impl Port {
    fn reserve() -> io::Result<Self> {
        let socket = Socket::new(Domain::IPV4, Type::STREAM, None)?;
        socket.set_reuse_address(true)?;
        socket.bind(&SocketAddr::from((Ipv4Addr::LOCALHOST, 0)).into())?;
        let address = socket.local_addr()?.as_socket().ok_or(io::ErrorKind::InvalidInput)?;
        Ok(Self { address, _socket: socket })
    }
}

/// A node, running or not. Dropping it kills its process.
#[derive(Debug)]
pub(super) struct Node {
    pub(super) id: u8,
    pub(super) clients: Port,
    pub(super) controller: Port,
    pub(super) http: Port,
    pub(super) directory: PathBuf,
    pub(super) settings: Vec<Override>,
    /// `None` once the process has been waited for, so that no signal reaches another process with its id.
    process: Option<Child>,
    /// Implies that there is a process.
    is_paused: bool,
}

impl Node {
    /// Reserves the ports and creates the directory of a node, which has no settings yet.
    pub(super) fn new(id: u8, home: &Path) -> io::Result<Self> {
        let directory = home.join(format!("node-{id}"));
        std::fs::create_dir(&directory)?;
        let (clients, controller, http) = (Port::reserve()?, Port::reserve()?, Port::reserve()?);
        Ok(Self { id, clients, controller, http, directory, settings: Vec::new(), process: None, is_paused: false })
    }

    /// Returns the URL of the schema registry and the console.
    pub(super) fn url(&self) -> String {
        format!("http://{}", self.http.address)
    }

    pub(super) fn log(&self) -> PathBuf {
        self.directory.join("log")
    }

    pub(super) fn has_process(&self) -> bool {
        self.process.is_some()
    }

    pub(super) fn is_running(&self) -> bool {
        self.has_process() && !self.is_paused
    }

    /// Starts or resumes the process. Only the main thread may call this: the process is killed when the calling thread ends.
    pub(super) fn start(&mut self) -> io::Result<()> {
        if self.has_process() {
            return self.resume();
        }
        let log = File::options().create(true).append(true).open(self.log())?;
        let mut command = Command::new(std::env::current_exe()?);
        command.args(["dev", "--child-of", &std::process::id().to_string()]);
        command.args(self.settings.iter().map(|(key, value)| format!("--override={key}={value}")));
        // In a process group of its own, because Ctrl-C is for the command, which then ends the nodes.
        command.process_group(0).stdin(Stdio::null()).stdout(log.try_clone()?).stderr(log);
        self.process = Some(command.spawn()?);
        Ok(())
    }

    /// Returns when all threads of the process have stopped.
    pub(super) fn pause(&mut self) -> io::Result<()> {
        let pid = self.pid()?;
        kill_process(pid, Signal::STOP)?;
        let options = WaitIdOptions::STOPPED | WaitIdOptions::EXITED | WaitIdOptions::NOWAIT;
        retry_on_intr(|| waitid(WaitId::Pid(pid), options))?;
        self.is_paused = true;
        Ok(())
    }

    pub(super) fn resume(&mut self) -> io::Result<()> {
        kill_process(self.pid()?, Signal::CONT)?;
        self.is_paused = false;
        Ok(())
    }

    /// Sends a signal that ends the process, if there is one, and waits for its end.
    pub(super) fn end(&mut self, signal: Signal) -> io::Result<()> {
        let Some(process) = &mut self.process else { return Ok(()) };
        let pid = Pid::from_child(process);
        kill_process(pid, signal)?;
        // A paused process handles SIGTERM only when it continues.
        kill_process(pid, Signal::CONT)?;
        process.wait()?;
        (self.process, self.is_paused) = (None, false);
        Ok(())
    }

    /// Says how the process has ended, if it has since the last call and [`Node::end`] was not the cause.
    pub(super) fn take_unexpected_exit(&mut self) -> Option<String> {
        let status = self.process.as_mut()?.try_wait().ok()??;
        (self.process, self.is_paused) = (None, false);
        Some(format!("node {} has exited ({status}):\n{}", self.id, end_of_log(&self.log())))
    }

    fn pid(&self) -> io::Result<Pid> {
        self.process.as_ref().map(Pid::from_child).ok_or_else(|| io::Error::other("it is not running; start it first"))
    }
}

impl Drop for Node {
    fn drop(&mut self) {
        // The data is about to be removed, so a graceful shutdown would only take time.
        let _ = self.end(Signal::KILL);
    }
}

/// Runs a node in this process, which the kernel kills when `parent` ends, even if `parent` is killed or the node is paused.
pub(super) fn run_as_child_of(parent: i32, settings: &[Override]) -> ExitCode {
    if let Err(cause) = set_parent_process_death_signal(Some(Signal::KILL)) {
        return crate::finish(Err(failure!("failed to tie the node to its parent process: {cause}")));
    }
    // The parent may have ended before that.
    if Pid::as_raw(getppid()) != parent {
        return crate::finish(Err(failure!("process {parent} is not the parent of this node")));
    }
    start::run(&StartArgs { overrides: settings.to_vec(), ..StartArgs::default() })
}

/// Returns the last lines of a node's log.
pub(crate) fn end_of_log(log: &Path) -> String {
    let log = std::fs::read_to_string(log).unwrap_or_default();
    let lines: Vec<&str> = log.lines().collect();
    lines[lines.len().saturating_sub(LOG_LINES)..].join("\n")
}
