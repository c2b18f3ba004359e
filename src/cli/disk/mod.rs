//! `coreline disk`: lists the log directories of brokers, and empties one.
//!
//! | file | job |
//! | --- | --- |
//! | `plan` | chooses a directory for each replica that must move; no I/O |
//! | `drain` | carries a drain out, follows it, and cancels it |
//! | `next_steps` | what is left to do after a drain; no I/O |

mod drain;
mod next_steps;
mod plan;
#[cfg(test)]
mod samples;

use super::CommonArgs;
use super::table::{joined, table};
use coreline_client::broker_disks::{Directory, Disks};
use coreline_client::each_node::{NodeClient, brokers, on_each};
use coreline_client::in_words::bytes;
use coreline_formats::{Error, failure};
use serde_json::{Value, json};
use std::time::Duration;

/// A broker loads each log to tell its size, which may take long after a restart.
const TIMEOUT: Duration = Duration::from_secs(60);

/// List the log directories of brokers, and drain one so that its disk can be removed.
///
/// The Describe and DescribeConfigs permissions on the cluster are required, and Alter and AlterConfigs for a drain.
#[derive(Debug, clap::Args)]
pub(crate) struct DiskArgs {
    #[command(flatten)]
    common: CommonArgs,
    /// Only this broker. A drain needs it if the cluster has several.
    #[arg(long, global = true, value_name = "ID")]
    broker: Option<i32>,
    #[command(subcommand)]
    action: Action,
}

#[derive(Debug, clap::Subcommand)]
enum Action {
    /// Print the state, replicas and space of each log directory.
    List,
    Drain(drain::DrainArgs),
}

/// Runs the command. Returns its output.
pub(crate) fn run(args: &DiskArgs) -> Result<String, Error> {
    let access = args.common.access(TIMEOUT)?;
    let mut nodes = brokers(&access, args.broker.as_slice())?;
    match (&args.action, &nodes[..]) {
        (Action::List, _) => list(&mut nodes, args.common.json),
        (Action::Drain(drain), [node]) => drain::run(drain, (node, &access.options), args.common.json),
        (Action::Drain(_), all) => Err(failure!(
            "the cluster has the brokers {}: add --broker with the one that has this disk",
            joined(all.iter().map(|node| node.id), ", ")
        )),
    }
}

/// Names the brokers that cannot be asked on standard error, and fails only if none can.
fn list(nodes: &mut [NodeClient], as_json: bool) -> Result<String, Error> {
    let found = on_each(nodes, |node| match node.is_fenced {
        true => Err("it is fenced; see coreline status".into()),
        false => Disks::read(node.id, node.client()?),
    });
    let (mut objects, mut rows, mut problems) = (Vec::new(), Vec::new(), Vec::new());
    for (node, disks) in nodes.iter().zip(found) {
        match disks {
            Err(why) => problems.push(format!("broker {}: {why}", node.id)),
            Ok(disks) => {
                objects.extend((0..disks.dirs.len()).map(|at| to_json(&disks, at)));
                rows.extend((0..disks.dirs.len()).map(|at| to_row(&disks, at)));
            }
        }
    }
    if problems.len() == nodes.len() {
        return Err(problems.join("; ").into());
    }
    problems.iter().for_each(|problem| super::print_error(problem));
    let headings = ["Broker", "Directory", "State", "Replicas", "Moving off", "Data", "Free", "Size", "Metadata"];
    Ok(if as_json { format!("{}\n", Value::from(objects)) } else { table(&headings, 3..8, &rows) })
}

fn moving_off(disks: &Disks, at: usize) -> usize {
    disks.on(at).filter(|replica| replica.next.is_some()).count()
}

fn state(disks: &Disks, at: usize) -> &'static str {
    match &disks.dirs[at] {
        Directory { is_online: false, .. } => "offline",
        Directory { is_cordoned: false, .. } => "online",
        _ if moving_off(disks, at) > 0 => "draining",
        _ if disks.on(at).next().is_none() => "drained",
        _ => "cordoned",
    }
}

fn to_json(disks: &Disks, at: usize) -> Value {
    let dir = &disks.dirs[at];
    let known = |number: u64| dir.is_online.then_some(number);
    json!({ "broker": disks.broker, "directory": dir.path, "state": state(disks, at), "cordoned": dir.is_cordoned,
        "replicas": known(disks.on(at).count() as u64), "moving_off": known(moving_off(disks, at) as u64),
        "replica_bytes": known(disks.bytes_on(at)), "free_bytes": known(dir.free_bytes), "size_bytes": known(dir.size_bytes),
        "has_metadata": dir.has_metadata })
}

fn to_row(disks: &Disks, at: usize) -> Vec<String> {
    let dir = &disks.dirs[at];
    let counts = [disks.on(at).count(), moving_off(disks, at)].map(|count| count.to_string());
    let numbers = counts.into_iter().chain([disks.bytes_on(at), dir.free_bytes, dir.size_bytes].map(bytes));
    let mut row = vec![disks.broker.to_string(), dir.path.clone(), state(disks, at).to_owned()];
    row.extend(numbers.map(|number| if dir.is_online { number } else { "-".to_owned() }));
    row.push(if dir.has_metadata { "yes" } else { "no" }.to_owned());
    row
}
