//! `coreline dev`: a throw-away node or cluster for the tests of applications.
//!
//! ```text
//! test ── "kill 2\n" ──▶ coreline dev ──▶ a process for each node
//!      ◀──── "ok\n" ────┘
//! ```
//!
//! The fixtures in `src/packaging/fixtures` only speak this protocol, so that all languages get the same behaviour.
//!
//! | module | job |
//! | --- | --- |
//! | `cluster` | carries out commands, and waits until the nodes serve |
//! | `control` | parses commands |
//! | `home` | the temporary directory |
//! | `node` | the ports and the process of one node |
//! | `settings` | what makes a node start quickly and write little |

mod cluster;
mod control;
mod home;
mod node;
mod settings;

pub(crate) use node::end_of_log;

use crate::table::{joined, table};
use crate::terminal;
use cluster::Cluster;
use coreline_client::in_words::printable;
use coreline_config::{Override, parse_override};
use coreline_formats::{Error, failure};
use coreline_shards::signals;
use home::Home;
use rustix::process::{Pid, getppid};
use serde_json::{Value, json};
use std::io::BufRead;
use std::process::ExitCode;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::mpsc::{Sender, channel};
use std::time::Duration;

/// Every node is a voter, and a quorum has at most this many.
const NODES_MAX: i64 = 5;
/// How often the command checks for signals, for the end of its parent, and for nodes that have exited.
const CHECK_EVERY: Duration = Duration::from_millis(50);

/// Run a throw-away node or cluster for tests.
///
/// It listens on free ports of 127.0.0.1, includes the schema registry, and prints its addresses when it serves. It exits,
/// and removes its data, on Ctrl-C or when its parent process ends.
#[derive(Debug, clap::Args)]
pub(crate) struct DevArgs {
    /// The number of nodes. With 3 or more, topics have 3 replicas by default.
    #[arg(long, default_value_t = 1, value_name = "COUNT", value_parser = clap::value_parser!(u8).range(1..=NODES_MAX))]
    nodes: u8,
    /// A setting of all nodes; may be repeated.
    #[arg(long = "override", value_name = "KEY=VALUE", value_parser = parse_override)]
    overrides: Vec<Override>,
    /// Read commands from standard input, and exit when it closes. A command is a line with stop, kill, pause, resume, start
    /// or restart, followed by node ids. The response is a line with "ok", or with "error: " and the reason.
    #[arg(long)]
    control: bool,
    /// Print the addresses as one line of JSON.
    #[arg(long)]
    json: bool,
    /// Be a node of the `coreline dev` that has this process id.
    #[arg(long, hide = true, value_name = "PID")]
    child_of: Option<i32>,
}

/// Tells whether the command must end.
#[derive(Debug)]
struct Lifetime {
    parent: Option<Pid>,
    is_signalled: Arc<AtomicBool>,
}

impl Lifetime {
    fn begin() -> Result<Self, Error> {
        let is_signalled = Arc::new(AtomicBool::new(false));
        let (terminated, hung_up) = (Arc::clone(&is_signalled), Arc::clone(&is_signalled));
        let parent = getppid();
        signals::on_terminate(move || terminated.store(true, Ordering::Relaxed))
            .and_then(|()| signals::on_hang_up(move || hung_up.store(true, Ordering::Relaxed)))
            .map_err(|cause| failure!("failed to install signal handlers: {cause}"))?;
        Ok(Self { parent, is_signalled })
    }

    /// The parent is polled, because `PR_SET_PDEATHSIG` would fire as soon as the *thread* ends that has started this process,
    /// and test frameworks use pools of threads.
    fn is_over(&self) -> bool {
        self.is_signalled.load(Ordering::Relaxed) || getppid() != self.parent
    }
}

/// Runs the command until it is told to end.
pub(crate) fn run(args: &DevArgs) -> ExitCode {
    match args.child_of {
        Some(parent) => node::run_as_child_of(parent, &args.overrides),
        None => crate::finish(supervise(args).map(|()| (String::new(), true))),
    }
}

fn supervise(args: &DevArgs) -> Result<(), Error> {
    let lifetime = Lifetime::begin()?;
    // Declared before the cluster, so that it is removed after the nodes have ended.
    let home = Home::create()?;
    let mut cluster = Cluster::format(home.path(), args.nodes, &args.overrides)?;
    let served = serve(args, &mut cluster, &lifetime);
    // A wait that the end has interrupted is no failure.
    if lifetime.is_over() { Ok(()) } else { served }
}

fn serve(args: &DevArgs, cluster: &mut Cluster, lifetime: &Lifetime) -> Result<(), Error> {
    cluster.start_all(lifetime)?;
    terminal::print(&if args.json { format!("{}\n", addresses(cluster)) } else { guide(cluster) })?;
    // This thread keeps a sender, so that the channel also times the loop without --control.
    let (sender, lines) = channel();
    if args.control {
        let sender = sender.clone();
        std::thread::spawn(move || read_lines(&sender));
    }
    while !lifetime.is_over() {
        let received = lines.recv_timeout(CHECK_EVERY);
        while let Some(exit) = cluster.take_unexpected_exit() {
            if !args.control && cluster.is_down() {
                return Err(exit.into());
            }
            crate::print_error(&exit);
        }
        match received {
            Ok(Some(line)) => {
                let done = control::parse(&line, args.nodes).and_then(|command| cluster.obey(&command, lifetime));
                let response =
                    done.map_or_else(|why| format!("error: {}", printable(why.message())), |()| "ok".to_owned());
                terminal::print(&format!("{response}\n"))?;
            }
            Ok(None) => break,
            Err(_) => {}
        }
    }
    Ok(())
}

/// Sends the lines of standard input, and `None` after the last one.
fn read_lines(sender: &Sender<Option<String>>) {
    // A line that is not UTF-8 gets an error like any other invalid command.
    let lines = std::io::stdin().lock().split(b'\n').map_while(Result::ok);
    for line in lines.map(|line| Some(String::from_utf8_lossy(&line).into_owned())).chain([None]) {
        // Nobody receives any more once the command ends.
        let _ = sender.send(line);
    }
}

fn bootstrap_servers(cluster: &Cluster) -> String {
    joined(cluster.nodes().iter().map(|node| node.clients.address), ",")
}

/// Returns what `--json` prints.
fn addresses(cluster: &Cluster) -> Value {
    let describe = |node: &node::Node| {
        json!({
            "id": node.id,
            "address": node.clients.address.to_string(),
            "url": node.url(),
            "log": node.log().to_string_lossy(),
        })
    };
    json!({
        "bootstrap_servers": bootstrap_servers(cluster),
        "schema_registry_url": cluster.nodes()[0].url(),
        "nodes": cluster.nodes().iter().map(describe).collect::<Vec<Value>>(),
    })
}

/// Returns the addresses for a person.
fn guide(cluster: &Cluster) -> String {
    let row = |node: &node::Node| {
        vec![node.id.to_string(), node.clients.address.to_string(), node.url(), node.log().display().to_string()]
    };
    let rows: Vec<Vec<String>> = cluster.nodes().iter().map(row).collect();
    format!(
        "bootstrap.servers={}\nschema.registry.url={}\n\n{}\nPress Ctrl-C to stop, and to remove all data.\n",
        bootstrap_servers(cluster),
        cluster.nodes()[0].url(),
        table(&["node", "address", "console", "log"], 0..0, &rows)
    )
}
