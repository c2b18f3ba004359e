//! `coreline cluster`. `init` sets up a cluster, with its `plan` and the texts of its `properties` files; `balance` is here.

mod init;
mod plan;
mod properties;

use crate::CommonArgs;
use crate::balance::follow::{follow, follow_leaders};
use crate::balance::output::{Report, Status};
use crate::balance::{PLAN_WINDOW, TaskArgs, connect};
use coreline_client::balance::{Balancer, moves_in_words};
use coreline_formats::protocol::balance::{Action, Scope};
use coreline_formats::{Error, failure};
use std::time::Duration;

/// Set up a production cluster, add nodes to it, and balance it.
#[derive(Debug, clap::Args)]
pub(crate) struct ClusterArgs {
    #[command(flatten)]
    common: CommonArgs,
    #[command(subcommand)]
    command: Command,
}

#[derive(Debug, clap::Subcommand)]
enum Command {
    /// Write a folder for each node of a secure cluster, and admin.properties for its operator.
    ///
    /// Copy each folder to its machine, and start the node with its server.properties. The cluster has TLS, an
    /// administrator, ACLs, 3 replicas, automatic repair, the trash, encrypted credentials and metrics. To add a node, run
    /// the command again with the same directory.
    Init(init::InitArgs),
    /// Even out replicas, leaders, bytes and measured load over brokers, racks and disks.
    ///
    /// The Alter and Describe permissions on the cluster are required.
    Balance {
        #[command(flatten)]
        task: TaskArgs,
        /// End the balancing run, and cancel its moves in progress. Completed moves are not undone.
        #[arg(long, conflicts_with = "no_wait")]
        cancel: bool,
    },
}

/// Runs the command. Returns its output.
///
/// # Errors
/// Returns a message for the user if the cluster cannot be reached, refuses the command or is unhealthy.
pub(crate) fn run(args: &ClusterArgs) -> Result<String, Error> {
    let (task, cancel) = match &args.command {
        Command::Init(own) => return init::run(own, args.common.json),
        Command::Balance { task, cancel } => (task, cancel),
    };
    let mut balancer = connect(&args.common)?;
    let report = if *cancel { cancel_run(&mut balancer, task)? } else { balance(&mut balancer, task)? };
    Ok(report.format(args.common.json))
}

fn cancel_run(balancer: &mut Balancer, task: &TaskArgs) -> Result<Report, Error> {
    let has_changed = balancer.alter(Action::CancelBalance, -1, task.dry_run.is_on)?;
    let state = balancer.describe(Scope::Current, -1, Duration::ZERO)?;
    if task.dry_run.is_on {
        let summary =
            if state.is_running { "would cancel the balancing run" } else { "no balancing run is in progress" };
        return Ok(Report { status: Status::DryRun, summary: summary.to_owned(), state });
    }
    let summary = match (has_changed, state.is_automatic) {
        (false, _) => "no balancing run is in progress",
        (true, false) => "balancing cancelled",
        (true, true) => {
            "balancing cancelled; it starts again automatically unless you set coreline.cluster.balance=off"
        }
    };
    Ok(Report { status: Status::Cancelled, summary: summary.to_owned(), state })
}

fn balance(balancer: &mut Balancer, task: &TaskArgs) -> Result<Report, Error> {
    balancer.alter(Action::Balance, -1, true)?;
    let state = balancer.describe(Scope::Balance, -1, PLAN_WINDOW)?;
    if let Some(why) = state.paused.as_ref().filter(|_| !state.is_running) {
        return Err(failure!("the cluster cannot be balanced now, because {why}. See `coreline status`"));
    }
    let plan = moves_in_words(&state.planned);
    if state.planned.count + state.displaced_leaders == 0 && !state.is_running {
        return Ok(Report { status: Status::Complete, summary: "the cluster is balanced".to_owned(), state });
    }
    if task.dry_run.is_on {
        return Ok(Report { status: Status::DryRun, summary: format!("balancing would make {plan}"), state });
    }
    balancer.alter(Action::Balance, -1, false)?;
    if task.no_wait {
        return Ok(Report { status: Status::Started, summary: format!("balancing started: {plan}"), state });
    }
    crate::terminal::note(format_args!("balancing: {plan}"));
    follow(balancer, |state| !state.is_running)?;
    let state = follow_leaders(balancer, |state| state.displaced_leaders)?;
    if balancer.describe(Scope::Balance, -1, Duration::ZERO)?.planned.bytes > 0 {
        // Another operator has cancelled the run, or the cluster has changed while it ran.
        let summary = "the balancing run has ended; run the command again to improve the balance further".to_owned();
        return Ok(Report { status: Status::Complete, summary, state });
    }
    Ok(Report { status: Status::Complete, summary: "the cluster is balanced".to_owned(), state })
}
