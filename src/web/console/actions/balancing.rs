//! Gives the balancer its tasks. The preview of each is its dry run.

use super::{Action, Command, Control, Field, Input, Needs, Plan, conflict};
use crate::answer::Refusal;
use crate::console::Tab;
use crate::console::balancing::{DECOMMISSIONING, MAINTENANCE, moves, obstacles};
use crate::console::page_elements::address;
use coreline_client::balance::{Balancer, moves_in_words};
use coreline_client::in_words::counted;
use coreline_client::quorum::objection_to_voters;
use coreline_formats::protocol::balance::{Action as Task, BrokerRow, DescribeBalanceResponse, Scope};
use coreline_security::acl_binding::Operation;
use maud::{Html, html};
use std::time::Duration;

/// How long rates are measured for a plan, as the balancer itself does.
const PLAN_WINDOW: Duration = Duration::from_secs(3);
const NEEDS: Needs = Needs::Cluster(Operation::Alter);
const BROKER: &[Field] = &[Field("broker", "Broker", Control::Given)];

pub(in crate::console) static START: Action = Action {
    name: "start-balancing",
    title: "Start balancing",
    done: "Balancing has started.",
    tab: Tab::Balancing,
    needs: NEEDS,
    fields: &[],
    plan: |input| Box::pin(start(input)),
};

pub(in crate::console) static CANCEL: Action = Action {
    name: "cancel-balancing",
    title: "Cancel balancing",
    done: "Balancing was cancelled.",
    tab: Tab::Balancing,
    needs: NEEDS,
    fields: &[],
    plan: |input| Box::pin(cancel(input)),
};

pub(in crate::console) static BEGIN_MAINTENANCE: Action = Action {
    name: "begin-maintenance",
    title: "Begin maintenance",
    done: "Maintenance has begun. Do not stop the broker before it leads no partitions.",
    tab: Tab::Balancing,
    needs: NEEDS,
    fields: BROKER,
    plan: |input| Box::pin(begin_maintenance(input)),
};

pub(in crate::console) static END_MAINTENANCE: Action = Action {
    name: "end-maintenance",
    title: "End maintenance",
    done: "Maintenance has ended.",
    tab: Tab::Balancing,
    needs: NEEDS,
    fields: BROKER,
    plan: |input| Box::pin(end_maintenance(input)),
};

pub(in crate::console) static DECOMMISSION: Action = Action {
    name: "decommission",
    title: "Decommission",
    done: "Decommissioning has started. Stop and disable the broker once it has left this list.",
    tab: Tab::Balancing,
    needs: NEEDS,
    fields: BROKER,
    plan: |input| Box::pin(decommission(input)),
};

pub(in crate::console) static CANCEL_DECOMMISSION: Action = Action {
    name: "cancel-decommission",
    title: "Cancel decommissioning",
    done: "Decommissioning was cancelled.",
    tab: Tab::Balancing,
    needs: NEEDS,
    fields: BROKER,
    plan: |input| Box::pin(cancel_decommission(input)),
};

/// Validates a task, and returns the plan for it.
async fn dry_run(input: &Input, task: Task, broker: i32) -> Result<DescribeBalanceResponse, Refusal> {
    let (scope, window) = match task {
        Task::Balance => (Scope::Balance, PLAN_WINDOW),
        Task::Decommission => (Scope::Decommission, Duration::ZERO),
        _ => (Scope::Current, Duration::ZERO),
    };
    let checked = input.work(move |work| {
        let mut balancer = Balancer::connect(&work.access)?;
        balancer.alter(task, broker, true)?;
        balancer.describe(scope, broker, window)
    });
    checked.await
}

/// Does the same for a task about the broker of the form, which must be in `mode` if that is given.
async fn dry_run_on_broker(
    input: &Input,
    task: Task,
    mode: Option<&str>,
) -> Result<(BrokerRow, DescribeBalanceResponse), Refusal> {
    let id = input.form.optional("broker")?.ok_or_else(|| Refusal::wrong("broker: expected a node id"))?;
    let state = dry_run(input, task, id).await?;
    let broker = state
        .brokers
        .iter()
        .find(|broker| broker.id == id)
        .ok_or_else(|| Refusal::not_found(format!("broker {id}")))?;
    match mode {
        Some(mode) if broker.mode.as_deref() != Some(mode) => {
            Err(conflict(format!("broker {id} is not in {mode} mode")))
        }
        _ => Ok((broker.clone(), state)),
    }
}

fn plan(input: &Input, task: Task, broker: i32, effect: Html, command: Command) -> Plan {
    let apply = input.work(move |work| Balancer::connect(&work.access)?.alter(task, broker, false));
    Plan::leading_to(address(&["console", "balancing"], &[]), effect, command, apply)
}

async fn start(input: Input) -> Result<Plan, Refusal> {
    let state = dry_run(&input, Task::Balance, -1).await?;
    match &state.paused {
        _ if state.is_running => return Err(conflict("a balancing run is already in progress")),
        Some(why) => return Err(conflict(format!("the cluster cannot be balanced now, because {why}"))),
        None if state.planned.count + state.displaced_leaders == 0 => {
            return Err(conflict("the cluster is already balanced"));
        }
        None => {}
    }
    let effect = html! {
        p {
            "Balancing will make " (moves_in_words(&state.planned))
            @if state.displaced_leaders > 0 { ", and return " (counted(state.displaced_leaders, "partition")) " to the preferred leader" }
            ". The balancer measures again as it proceeds, so its moves may differ from these."
        }
        (obstacles(&state))
        (moves(&state.planned))
    };
    Ok(plan(&input, Task::Balance, -1, effect, Command::new("coreline cluster balance").switch("no-wait")))
}

async fn cancel(input: Input) -> Result<Plan, Refusal> {
    let state = dry_run(&input, Task::CancelBalance, -1).await?;
    if !state.is_running {
        return Err(conflict("no balancing run is in progress"));
    }
    let effect = html! {
        p {
            "The balancing run will end, and its moves in progress will be cancelled. Completed moves are not undone."
            @if state.is_automatic { " It will start again unless you set coreline.cluster.balance=off." }
        }
        (moves(&state.moving))
    };
    Ok(plan(&input, Task::CancelBalance, -1, effect, Command::new("coreline cluster balance").switch("cancel")))
}

async fn begin_maintenance(input: Input) -> Result<Plan, Refusal> {
    let (BrokerRow { id, leaders, .. }, _) = dry_run_on_broker(&input, Task::BeginMaintenance, None).await?;
    let effect = html! {
        p { "Broker " (id) " will hand over the leadership of " (counted(leaders, "partition")) ", so that it can be restarted. It keeps its replicas." }
    };
    let command = Command::new("coreline broker maintenance").argument(id).argument("on").switch("no-wait");
    Ok(plan(&input, Task::BeginMaintenance, id, effect, command))
}

async fn end_maintenance(input: Input) -> Result<Plan, Refusal> {
    let (BrokerRow { id, .. }, _) = dry_run_on_broker(&input, Task::EndMaintenance, Some(MAINTENANCE)).await?;
    let effect =
        html! { p { "Broker " (id) " will leave maintenance, and lead the partitions whose preferred leader it is." } };
    let command = Command::new("coreline broker maintenance").argument(id).argument("off").switch("no-wait");
    Ok(plan(&input, Task::EndMaintenance, id, effect, command))
}

async fn decommission(input: Input) -> Result<Plan, Refusal> {
    let (BrokerRow { id, is_voter, .. }, state) = dry_run_on_broker(&input, Task::Decommission, None).await?;
    let voters = input.image.voters.values().map(|voter| voter.node);
    let staying: Vec<i32> = voters.filter(|node| !input.image.balancing.is_leaving(*node)).map(|node| node.0).collect();
    if staying.contains(&id)
        && let Some(why) = objection_to_voters(staying.len() - 1)
    {
        let command = format!("coreline broker decommission {id} --allow-two-voters");
        return Err(conflict(format!("{why}. If that is intended, run: {command}")));
    }
    let effect = html! {
        p { "All replicas will move off broker " (id) ": " (moves_in_words(&state.planned)) "." }
        (obstacles(&state))
        (moves(&state.planned))
    };
    let command = Command::new("coreline broker decommission").argument(id).switch("no-wait");
    let vote = if is_voter { "removed from the controller quorum and " } else { "" };
    let loss = format!("Broker {id} will then be {vote}unregistered.");
    Ok(plan(&input, Task::Decommission, id, effect, command).destroying(loss, id))
}

async fn cancel_decommission(input: Input) -> Result<Plan, Refusal> {
    let (BrokerRow { id, .. }, _) = dry_run_on_broker(&input, Task::CancelDecommission, Some(DECOMMISSIONING)).await?;
    let effect = html! {
        p { "Broker " (id) " will stay in the cluster, and its moves in progress will be cancelled. Completed moves are not undone." }
    };
    Ok(plan(
        &input,
        Task::CancelDecommission,
        id,
        effect,
        Command::new("coreline broker decommission").argument(id).switch("cancel"),
    ))
}
