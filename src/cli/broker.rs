//! `coreline broker`: lists brokers, puts them into maintenance, and decommissions them.

use crate::CommonArgs;
use crate::balance::follow::{follow, follow_leaders};
use crate::balance::output::{Report, Status};
use crate::balance::{TIMEOUT, TaskArgs, WINDOW, connect};
use crate::dry_run::DryRun;
use crate::quorum::refuse_two_voters;
use coreline_client::balance::{Balancer, moves_in_words};
use coreline_client::in_words::{counted, unknown_broker};
use coreline_client::quorum::Quorum;
use coreline_formats::error_code::ErrorCode;
use coreline_formats::protocol::balance::{Action, BrokerRow, DescribeBalanceResponse, Scope};
use coreline_formats::{Error, failure};
use std::time::Duration;

/// List brokers, put them into maintenance, and decommission them.
///
/// The Describe permission on the cluster is required, and Alter for changes.
#[derive(Debug, clap::Args)]
pub(crate) struct BrokerArgs {
    #[command(flatten)]
    common: CommonArgs,
    #[command(subcommand)]
    command: Command,
}

#[derive(Debug, clap::Subcommand)]
enum Command {
    /// Print the state, replicas, leaders, bytes and load of each broker, and the moves in progress.
    List,
    /// Move all replicas off a broker, remove it from the controller quorum, and unregister it.
    ///
    /// The command is refused if a partition could not keep its replication factor or its number of racks, or if 2
    /// voters would remain. It also works for a broker that is permanently lost.
    Decommission {
        /// The node id of the broker.
        #[arg(value_parser = clap::value_parser!(i32).range(0..))]
        node: i32,
        #[command(flatten)]
        task: TaskArgs,
        /// Keep the broker, and cancel the moves in progress. Completed moves are not undone.
        #[arg(long, conflicts_with = "no_wait")]
        cancel: bool,
        /// Also accept a node id with which no broker has ever registered: remove its vote, if it has one, and keep it from
        /// joining.
        #[arg(long, conflicts_with = "cancel")]
        allow_unknown: bool,
        /// Proceed although the quorum will have 2 voters, which tolerate no failure.
        #[arg(long, conflicts_with = "cancel")]
        allow_two_voters: bool,
    },
    /// Let a decommissioned broker join the cluster again, or cancel a decommissioning in progress.
    ///
    /// The command also succeeds if nothing keeps the broker out, so scripts may run it before they start any broker.
    Recommission {
        /// The node id of the broker.
        #[arg(value_parser = clap::value_parser!(i32).range(0..))]
        node: i32,
        #[command(flatten)]
        dry_run: DryRun,
    },
    /// Move leadership off a broker, so that it can be rebooted, or give it back.
    ///
    /// The command is refused if a partition would have too few in-sync replicas without the broker, or the
    /// controller quorum no majority.
    Maintenance {
        /// The node id of the broker.
        #[arg(value_parser = clap::value_parser!(i32).range(0..))]
        node: i32,
        /// Whether maintenance begins or ends.
        #[arg(value_enum)]
        switch: Switch,
        #[command(flatten)]
        task: TaskArgs,
    },
}

#[derive(Clone, Copy, Debug, clap::ValueEnum)]
enum Switch {
    On,
    Off,
}

/// Runs the command. Returns its output.
///
/// # Errors
/// Returns a message for the user if the cluster cannot be reached or refuses the command.
pub(crate) fn run(args: &BrokerArgs) -> Result<String, Error> {
    let balancer = &mut connect(&args.common)?;
    let report = match &args.command {
        Command::List => Report {
            status: Status::Listed,
            summary: String::new(),
            state: balancer.describe(Scope::Current, -1, WINDOW)?,
        },
        Command::Decommission { node, cancel: true, task, .. } if task.dry_run.is_on => {
            let would_change = alter(balancer, Action::CancelDecommission, *node, true)?;
            let state = current(balancer)?;
            let summary = match (would_change, find(&state, *node)) {
                (true, None) => format!("broker {node} would be allowed in the cluster"),
                (true, Some(_)) => format!("broker {node} would no longer be decommissioned"),
                (false, _) => format!("broker {node} is not being decommissioned"),
            };
            Report { status: Status::DryRun, summary, state }
        }
        Command::Decommission { node, cancel: true, .. } => {
            let has_changed = alter(balancer, Action::CancelDecommission, *node, false)?;
            let state = current(balancer)?;
            let summary = match (has_changed, find(&state, *node)) {
                (true, None) => may_join(*node),
                (true, Some(_)) => format!("broker {node} is no longer being decommissioned"),
                (false, _) => format!("broker {node} is not being decommissioned"),
            };
            Report { status: Status::Cancelled, summary, state }
        }
        Command::Decommission { node, task, allow_unknown, allow_two_voters, .. } => {
            let action = decommission_action(balancer, *node, *allow_unknown);
            if !allow_two_voters {
                check_remaining_voters(balancer, &args.common, action, *node)?;
            }
            decommission(balancer, action, *node, task)?
        }
        Command::Recommission { node, dry_run } => recommission(balancer, *node, dry_run.is_on)?,
        Command::Maintenance { node, switch: Switch::On, task } => begin_maintenance(balancer, *node, task)?,
        Command::Maintenance { node, switch: Switch::Off, task } => end_maintenance(balancer, *node, task)?,
    };
    Ok(report.format(args.common.json))
}

/// Gives the balancer a task for a broker. Returns true if that has changed something.
fn alter(balancer: &mut Balancer, action: Action, node: i32, validate_only: bool) -> Result<bool, Error> {
    balancer.alter(action, node, validate_only).map_err(|why| match current(balancer) {
        Ok(state) if why.has_code(ErrorCode::BrokerIdNotRegistered) => {
            unknown_broker(node, state.brokers.iter().map(|broker| broker.id)).into()
        }
        _ => why,
    })
}

fn may_join(node: i32) -> String {
    format!(
        "broker {node} may join the cluster. Start it, or restart it if it has been running since it was decommissioned"
    )
}

fn recommission(balancer: &mut Balancer, node: i32, is_dry_run: bool) -> Result<Report, Error> {
    // The id is unknown, or may join already, or the node is alone and cannot decommission anything.
    let is_free = [ErrorCode::BrokerIdNotRegistered, ErrorCode::InvalidRequest, ErrorCode::UnsupportedVersion];
    let has_changed = match balancer.alter(Action::CancelDecommission, node, is_dry_run) {
        Err(why) if is_free.into_iter().any(|code| why.has_code(code)) => false,
        other => other?,
    };
    let state = current(balancer)?;
    let (status, summary) = match find(&state, node).filter(|broker| broker.state != "unregistered") {
        _ if is_dry_run => (Status::DryRun, format!("broker {node} would be allowed in the cluster")),
        None => (Status::Complete, may_join(node)),
        Some(_) if has_changed => (Status::Complete, format!("broker {node} is no longer decommissioned")),
        Some(_) => (Status::Complete, format!("broker {node} is already in the cluster")),
    };
    Ok(Report { status, summary, state })
}

fn current(balancer: &mut Balancer) -> Result<DescribeBalanceResponse, Error> {
    balancer.describe(Scope::Current, -1, Duration::ZERO)
}

fn find(state: &DescribeBalanceResponse, node: i32) -> Option<&BrokerRow> {
    state.brokers.iter().find(|broker| broker.id == node)
}

fn leaders(state: &DescribeBalanceResponse, node: i32) -> i64 {
    find(state, node).map_or(0, |broker| broker.leaders)
}

fn decommission_action(balancer: &mut Balancer, node: i32, allow_unknown: bool) -> Action {
    let is_unknown = allow_unknown
        && balancer
            .alter(Action::Decommission, node, true)
            .is_err_and(|why| why.has_code(ErrorCode::BrokerIdNotRegistered));
    if is_unknown { Action::DecommissionUnknown } else { Action::Decommission }
}

/// Refuses to begin a decommissioning that leaves 2 voters, once those in progress are complete, too.
fn check_remaining_voters(
    balancer: &mut Balancer,
    common: &CommonArgs,
    action: Action,
    node: i32,
) -> Result<(), Error> {
    // The refusals of the controller come first, because no flag overrides them.
    alter(balancer, action, node, true)?;
    let (state, quorum) = (current(balancer)?, Quorum::describe(&mut common.connect(TIMEOUT)?)?);
    let is_leaving = |id: &i32| find(&state, *id).is_some_and(|row| row.mode.as_deref() == Some("decommissioning"));
    let staying: Vec<i32> = quorum.voters.iter().map(|voter| voter.id).filter(|id| !is_leaving(id)).collect();
    if !staying.contains(&node) {
        return Ok(());
    }
    refuse_two_voters(staying.len() - 1)
}

fn decommission(balancer: &mut Balancer, action: Action, node: i32, task: &TaskArgs) -> Result<Report, Error> {
    let is_unknown = action == Action::DecommissionUnknown;
    alter(balancer, action, node, task.dry_run.is_on)?;
    let before = balancer.describe(Scope::Decommission, node, Duration::ZERO)?;
    if is_unknown && task.dry_run.is_on {
        let summary = format!("broker {node} has never registered, so decommissioning it would move nothing");
        return Ok(Report { status: Status::DryRun, summary, state: before });
    }
    let plan = moves_in_words(&before.planned);
    let is_voter = find(&before, node).is_some_and(|broker| broker.is_voter);
    if find(&before, node).is_some() {
        if task.dry_run.is_on {
            let vote = if is_voter { ", and remove it from the controller quorum" } else { "" };
            let summary = format!("decommissioning broker {node} would make {plan}{vote}");
            return Ok(Report { status: Status::DryRun, summary, state: before });
        }
        let summary = format!("decommissioning broker {node}: {plan}");
        if task.no_wait {
            return Ok(Report { status: Status::Started, summary, state: before });
        }
        crate::terminal::note(summary);
    }
    let state = follow(balancer, |state| find(state, node).is_none_or(|broker| broker.mode.is_none()))?;
    if find(&state, node).is_some() {
        return Err(failure!(
            "broker {node} is still in the cluster: the task was cancelled, or the broker was restarted"
        ));
    }
    // There is something to cancel only in a cluster that keeps the broker out.
    let mut summary = if balancer.alter(Action::CancelDecommission, node, true).is_ok() {
        format!(
            "broker {node} is decommissioned. Stop and disable it: it can join again only after `coreline broker \
             recommission {node}`"
        )
    } else {
        format!("broker {node} is decommissioned. Stop and disable it: if it is restarted, it joins as an empty broker")
    };
    if is_voter {
        summary += ". Remove it from controller.quorum.voters, if the other nodes list it there, and check `coreline quorum describe`";
    }
    Ok(Report { status: Status::Complete, summary, state })
}

fn begin_maintenance(balancer: &mut Balancer, node: i32, task: &TaskArgs) -> Result<Report, Error> {
    alter(balancer, Action::BeginMaintenance, node, task.dry_run.is_on)?;
    if task.dry_run.is_on || task.no_wait {
        let state = current(balancer)?;
        let (status, verb) =
            if task.dry_run.is_on { (Status::DryRun, "would hand") } else { (Status::Started, "is handing") };
        let summary = format!("broker {node} {verb} over {}", counted(leaders(&state, node), "partition"));
        return Ok(Report { status, summary, state });
    }
    let state = follow_leaders(balancer, |state| leaders(state, node))?;
    match leaders(&state, node) {
        0 => Ok(Report {
            status: Status::Complete,
            summary: format!("broker {node} is in maintenance, and leads no partitions"),
            state,
        }),
        left => Err(failure!(
            "broker {node} is in maintenance, but still leads {}, because no healthy replica can take over. Do not stop \
             it yet: see `coreline status`, and repeat the command",
            counted(left, "partition")
        )),
    }
}

fn end_maintenance(balancer: &mut Balancer, node: i32, task: &TaskArgs) -> Result<Report, Error> {
    alter(balancer, Action::EndMaintenance, node, task.dry_run.is_on)?;
    let (status, verb, state) = match (task.dry_run.is_on, task.no_wait) {
        (true, _) => (Status::DryRun, "would leave", current(balancer)?),
        (_, true) => (Status::Started, "has left", current(balancer)?),
        _ => (Status::Complete, "has left", follow_leaders(balancer, |state| state.displaced_leaders)?),
    };
    let summary =
        format!("broker {node} {verb} maintenance, and leads {}", counted(leaders(&state, node), "partition"));
    Ok(Report { status, summary, state })
}
