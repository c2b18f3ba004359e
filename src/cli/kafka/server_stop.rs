//! `kafka-server-stop`: stops the nodes that run on this machine, or one of them.

use super::{ToolResult, print};
use crate::client_config::read_properties;
use clap::Parser;
use coreline_config::keys;
use coreline_formats::cold::Order;
use coreline_formats::failure;
use rustix::process::{Pid, Signal, getuid, kill_process};
use std::collections::BTreeMap;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

/// The time for an orderly stop.
const PATIENCE: Duration = Duration::from_secs(120);
/// The time between two checks whether a process has ended.
const LOOK_AGAIN: Duration = Duration::from_millis(50);

/// Shut down the current user's nodes on this machine, or those of all users if run as root. The environment variable
/// SIGNAL selects a signal other than TERM.
#[derive(Debug, Parser)]
#[command(name = "kafka-server-stop", version)]
pub(super) struct Args {
    /// Stop only the node with this node.id.
    #[arg(long, value_name = "ID")]
    node_id: Option<String>,
    /// Stop only nodes with this role: broker or controller. Nodes without process.roles have both.
    #[arg(long, value_name = "ROLE")]
    process_role: Option<String>,
}

/// A process that runs a node.
#[derive(Clone, Debug, PartialEq, Eq)]
struct RunningNode {
    process: i32,
    /// The settings in its configuration file and on its command line.
    settings: BTreeMap<String, String>,
}

impl RunningNode {
    fn id(&self) -> &str {
        self.settings
            .get(keys::NODE_ID.name)
            .or_else(|| self.settings.get(keys::BROKER_ID.name))
            .map_or("1", |id| id.trim())
    }

    fn is_wanted(&self, args: &Args) -> bool {
        let roles = self.settings.get(keys::PROCESS_ROLES.name).map_or("broker,controller", String::as_str);
        match (&args.node_id, &args.process_role) {
            (Some(id), _) => self.id() == id,
            (None, Some(wanted)) => roles.trim() == wanted || roles.split(',').any(|role| role.trim() == wanted),
            (None, None) => true,
        }
    }
}

pub(super) fn run(args: &Args) -> ToolResult {
    let name = std::env::var("SIGNAL").unwrap_or_else(|_| "TERM".to_owned());
    let signal = signal(&name).ok_or_else(|| failure!("SIGNAL={name}: expected TERM, INT, QUIT, HUP or KILL"))?;
    if args.node_id.is_some() && args.process_role.is_some() {
        print("When both node-id and process-role are provided, the value for node-id will take precedence\n");
    }
    let kill = |process: i32| -> std::io::Result<()> {
        if let Some(process) = Pid::from_raw(process) {
            kill_process(process, signal)?;
        }
        Ok(())
    };
    stop(Path::new("/proc"), getuid().as_raw(), args, &kill)
}

fn signal(name: &str) -> Option<Signal> {
    match name.strip_prefix("SIG").unwrap_or(name) {
        // HUP stops Kafka too, but makes a node of Coreline read its file again.
        "TERM" | "15" | "HUP" | "1" => Some(Signal::TERM),
        "INT" | "2" => Some(Signal::INT),
        "QUIT" | "3" => Some(Signal::QUIT),
        "KILL" | "9" => Some(Signal::KILL),
        _ => None,
    }
}

/// Stops the wanted nodes of a user, and waits until they have ended. `processes` is the directory `/proc`.
fn stop(processes: &Path, user: u32, args: &Args, kill: &dyn Fn(i32) -> std::io::Result<()>) -> ToolResult {
    let mut nodes = running_nodes(processes, user);
    nodes.retain(|node| node.is_wanted(args));
    if nodes.is_empty() {
        return Err("No kafka server to stop".into());
    }
    for node in &nodes {
        kill(node.process).map_err(|e| failure!("process {} of node {}: {e}", node.process, node.id()))?;
    }
    let deadline = Instant::now() + PATIENCE;
    for node in &nodes {
        let RunningNode { process, .. } = node;
        while read_node(processes, *process).is_some() {
            if Instant::now() > deadline {
                let seconds = PATIENCE.as_secs();
                return Err(failure!("process {process} of node {} has not exited after {seconds} seconds", node.id()));
            }
            std::thread::sleep(LOOK_AGAIN);
        }
        print(&format!("Stopped node {} (process {process})\n", node.id()));
    }
    Ok(())
}

/// Finds the processes of a user that run nodes; those of all users for root.
fn running_nodes(processes: &Path, user: u32) -> Vec<RunningNode> {
    let entries = std::fs::read_dir(processes).into_iter().flatten().flatten();
    let mine = entries.filter(|entry| user == 0 || entry.metadata().is_ok_and(|data| data.uid() == user));
    let numbers = mine.filter_map(|entry| entry.file_name().to_str()?.parse().ok());
    let mut nodes: Vec<RunningNode> = numbers.filter_map(|process| read_node(processes, process)).collect();
    nodes.order_by_key(|node| node.process);
    nodes
}

/// Returns the node that a process runs; `None` if it runs something else, or has ended.
fn read_node(processes: &Path, process: i32) -> Option<RunningNode> {
    let directory = processes.join(process.to_string());
    let line = std::fs::read(directory.join("cmdline")).ok()?;
    let words: Vec<String> = line.split(|b| *b == 0).map(|word| String::from_utf8_lossy(word).into_owned()).collect();
    let (file, overrides) = node_arguments(&words)?;
    // The file may have a path from the directory in which the process was started.
    let from = std::fs::read_link(directory.join("cwd")).unwrap_or_default();
    let mut settings = file.and_then(|file| read_properties(&from.join(file)).ok()).unwrap_or_default();
    settings.extend(overrides);
    Some(RunningNode { process, settings })
}

type Setting = (String, String);

/// Returns configuration file and overrides, if this is the command line of a node.
fn node_arguments(words: &[String]) -> Option<(Option<PathBuf>, Vec<Setting>)> {
    let program = Path::new(words.first()?).file_name()?.to_str()?;
    let arguments = match (program.strip_suffix(".sh").unwrap_or(program), words.get(1).map(String::as_str)) {
        ("coreline", Some("start")) => &words[2..],
        // With -daemon, the node is another process.
        ("kafka-server-start", Some(first)) if first != "-daemon" => &words[1..],
        _ => return None,
    };
    let (mut file, mut overrides) = (None, Vec::new());
    let mut arguments = arguments.iter().filter(|word| !word.is_empty());
    while let Some(word) = arguments.next() {
        let (flag, value) = match word.split_once('=') {
            Some((flag, value)) if flag.starts_with("--") => (flag, Some(value.to_owned())),
            _ if word.starts_with("--") => (word.as_str(), arguments.next().cloned()),
            _ => ("--config", Some(word.clone())),
        };
        match (flag, value) {
            ("--config", Some(path)) => file = Some(path.into()),
            ("--override", Some(text)) => {
                overrides.extend(text.split_once('=').map(|(key, value)| (key.trim().to_owned(), value.to_owned())));
            }
            _ => {}
        }
    }
    Some((file, overrides))
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::cell::RefCell;

    /// Creates a directory like `/proc` with these command lines.
    fn processes(lines: &[(i32, &str)]) -> tempfile::TempDir {
        let directory = tempfile::tempdir().expect("a directory");
        for (process, line) in lines {
            let entry = directory.path().join(process.to_string());
            std::fs::create_dir(&entry).expect("a directory");
            std::fs::write(entry.join("cmdline"), line.replace(' ', "\0") + "\0").expect("written");
        }
        std::fs::write(directory.path().join("uptime"), "1").expect("written");
        directory
    }

    /// Runs the tool. Returns its result and the processes that got a signal, which end at once.
    fn stopped(directory: &Path, user: u32, line: &str) -> (ToolResult, Vec<i32>) {
        let args = Args::try_parse_from(line.split(' ')).expect("valid");
        let killed = RefCell::new(Vec::new());
        let kill = |process: i32| {
            killed.borrow_mut().push(process);
            std::fs::remove_dir_all(directory.join(process.to_string()))
        };
        let done = stop(directory, user, &args, &kill);
        (done, killed.into_inner())
    }

    #[test]
    fn only_nodes_are_stopped() {
        let lines = [
            (7, "/usr/bin/coreline start --override node.id=3"),
            (8, "coreline log dump start"),
            (9, "bash /opt/kafka/bin/kafka-server-start.sh server.properties"),
            (10, "/links/kafka-server-start.sh server.properties"),
            (11, "kafka-server-start -daemon server.properties"),
            (12, "vi coreline start"),
            (13, ""),
        ];
        let directory = processes(&lines);
        assert_eq!(stopped(directory.path(), 0, "s"), (Ok(()), vec![7, 10]));
        assert_eq!(stopped(directory.path(), 0, "s"), (Err("No kafka server to stop".into()), vec![]));
    }

    #[test]
    fn a_node_is_found_by_its_id_or_role() {
        let directory = processes(&[]);
        let file = directory.path().join("server.properties");
        std::fs::write(&file, "node.id=5\nprocess.roles=broker\n").expect("written");
        let lines = [
            (7, "coreline start --override=node.id=3".to_owned()),
            (8, format!("coreline start --config {}", file.display())),
            (9, format!("kafka-server-start {} --override node.id=6", file.display())),
            (10, "coreline start".to_owned()),
        ];
        let create = || processes(&lines.each_ref().map(|(process, line)| (*process, line.as_str())));
        for (line, expected) in [
            ("s --node-id=3", vec![7]),
            ("s --node-id 5", vec![8]),
            ("s --node-id=6 --process-role=other", vec![9]),
            ("s --node-id=1", vec![10]),
            ("s --process-role=controller", vec![7, 10]),
            ("s --process-role=broker", vec![7, 8, 9, 10]),
        ] {
            assert_eq!(stopped(create().path(), 0, line), (Ok(()), expected), "{line}");
        }
    }

    #[test]
    fn nodes_of_other_users_are_left_alone() {
        let directory = processes(&[(7, "coreline start")]);
        let owner = std::fs::metadata(directory.path()).expect("there").uid();
        assert!(stopped(directory.path(), owner + 1, "s").0.is_err());
        assert_eq!(stopped(directory.path(), owner, "s").1, [7]);
    }

    #[test]
    fn signals_have_names_and_numbers() {
        assert_eq!((signal("TERM"), signal("SIGKILL")), (Some(Signal::TERM), Some(Signal::KILL)));
        assert_eq!((signal("2"), signal("STOP")), (Some(Signal::INT), None));
        assert_eq!(signal("HUP"), Some(Signal::TERM), "a node would go on");
    }
}
