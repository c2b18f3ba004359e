//! `kafka-server-start`: runs a node with a configuration file, with `-daemon` in the background.

use super::{ToolResult, print};
use crate::start::{self, StartArgs};
use crate::terminal::note;
use clap::Parser;
use coreline_formats::{Error, failure};
use std::ffi::OsString;
use std::fs::{File, OpenOptions};
use std::io::{Read, Seek, SeekFrom};
use std::os::unix::process::CommandExt;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, ExitCode, Stdio};
use std::time::{Duration, Instant};

/// The node's output with `-daemon`, in the directory `$LOG_DIR` or `logs`.
const OUTPUT: &str = "kafkaServer.out";
/// How long `-daemon` waits until the node is ready. A node with much to recover takes longer.
const PATIENCE: Duration = Duration::from_secs(60);
/// The time between two looks at the output.
const LOOK_AGAIN: Duration = Duration::from_millis(50);
/// This text is in the line that a node prints when it is ready.
const READY: &str = " ready on ";

/// Run a node. With -daemon as the first argument, run it in the background.
#[derive(Debug, Parser)]
#[command(name = "kafka-server-start", version)]
#[command(override_usage = "kafka-server-start [-daemon] server.properties [--override property=value]*")]
pub(super) struct Args {
    /// The configuration file.
    #[arg(value_name = "server.properties")]
    file: PathBuf,
    #[command(flatten)]
    start: StartArgs,
}

/// Runs the tool with the arguments of the process.
pub(super) fn main(args: &mut dyn Iterator<Item = OsString>) -> ExitCode {
    let mut words: Vec<OsString> = args.collect();
    let is_daemon = words.get(1).is_some_and(|word| word == "-daemon");
    if is_daemon {
        words.remove(1);
    }
    let Args { file, mut start } = match super::parse(&mut words.iter().cloned()) {
        Ok(args) => args,
        Err(code) => return code,
    };
    if !is_daemon {
        start.config = Some(file);
        return start::run(&start);
    }
    match start_daemon(&words[1..]) {
        Ok(()) => ExitCode::SUCCESS,
        Err(problem) => {
            note(problem);
            ExitCode::FAILURE
        }
    }
}

/// Starts this program again in the background, with the arguments of a node.
fn start_daemon(arguments: &[OsString]) -> ToolResult {
    let program = std::env::current_exe().map_err(|e| failure!("cannot find the coreline binary: {e}"))?;
    let directory = std::env::var_os("LOG_DIR").map_or_else(|| "logs".into(), PathBuf::from);
    std::fs::create_dir_all(&directory).map_err(|e| failure!("{}: {e}", directory.display()))?;
    let output = directory.join(OUTPUT);
    let mut command = Command::new(program);
    command.arg0("kafka-server-start").args(arguments);
    let (child, is_ready) = start_in_background(command, &output, PATIENCE)?;
    let state = if is_ready { "is ready" } else { "has started, but is not ready yet" };
    print(&format!("The node {state}: process {}, output in {}\n", child.id(), output.display()));
    Ok(())
}

/// Starts a process that goes on without this one and its terminal. Appends its output to a file, and waits until it
/// says there that it is ready, for at most `patience`. Returns the process, and true if it is ready.
fn start_in_background(mut command: Command, output: &Path, patience: Duration) -> Result<(Child, bool), Error> {
    let failed = |e: std::io::Error| failure!("{}: {e}", output.display());
    let mut file = OpenOptions::new().create(true).read(true).append(true).open(output).map_err(failed)?;
    let before = file.seek(SeekFrom::End(0)).map_err(failed)?;
    command.stdin(Stdio::null());
    command.stdout(file.try_clone().map_err(failed)?).stderr(file.try_clone().map_err(failed)?);
    // In a group of its own, the process gets no signals from the terminal.
    let mut child = command.process_group(0).spawn().map_err(|e| failure!("failed to start the node: {e}"))?;
    let deadline = Instant::now() + patience;
    loop {
        let exit = child.try_wait().map_err(failed)?;
        let text = read_from(&mut file, before).map_err(failed)?;
        if text.lines().any(|line| line.contains(READY)) {
            return Ok((child, true));
        }
        if let Some(status) = exit {
            return Err(failure!("{}the node has exited with {status}; its output is in {}", text, output.display()));
        }
        if Instant::now() >= deadline {
            return Ok((child, false));
        }
        std::thread::sleep(LOOK_AGAIN);
    }
}

fn read_from(file: &mut File, position: u64) -> std::io::Result<String> {
    let mut bytes = Vec::new();
    file.seek(SeekFrom::Start(position))?;
    file.read_to_end(&mut bytes)?;
    Ok(String::from_utf8_lossy(&bytes).into_owned())
}

#[cfg(test)]
mod tests {
    use super::*;
    use clap::CommandFactory;

    #[test]
    fn arguments_are_a_file_and_overrides() {
        Args::command().debug_assert();
        let args = Args::try_parse_from(["s", "f", "--override", "node.id=2"]).expect("valid");
        assert_eq!((args.file, args.start.overrides), ("f".into(), vec![("node.id".to_owned(), "2".to_owned())]));
        assert!(Args::try_parse_from(["s"]).is_err(), "no file");
    }

    /// Runs a shell that stands for a node.
    fn started(script: &str, patience: Duration) -> (Result<(Child, bool), Error>, String) {
        let directory = tempfile::tempdir().expect("a directory");
        let output = directory.path().join(OUTPUT);
        std::fs::write(&output, "coreline 1 ready on an earlier address\n").expect("written");
        let mut command = Command::new("sh");
        command.args(["-c", script]);
        let done = start_in_background(command, &output, patience);
        (done, std::fs::read_to_string(&output).expect("there"))
    }

    #[test]
    fn a_daemon_is_ready_when_it_says_so() {
        let forever = Duration::from_secs(120);
        let (done, output) = started("echo one; echo coreline 1 ready on here; exec sleep 600", forever);
        let (mut child, is_ready) = done.expect("started");
        child.kill().and_then(|()| child.wait()).expect("our own child");
        assert!(is_ready);
        assert!(output.starts_with("coreline 1 ready on an earlier"), "what was there stays: {output}");
        let (done, _) = started("exec sleep 600", Duration::ZERO);
        let (mut child, is_ready) = done.expect("started");
        child.kill().and_then(|()| child.wait()).expect("our own child");
        assert!(!is_ready, "the line of an earlier start does not count");
    }

    #[test]
    fn a_daemon_that_ends_is_an_error_with_its_output() {
        let (done, _) = started("echo the data directory is in use >&2; exit 3", Duration::from_secs(120));
        let error = done.expect_err("it has ended");
        assert!(
            error.message().starts_with("the data directory is in use\n") && error.message().contains("exit status: 3"),
            "{error}"
        );
    }
}
