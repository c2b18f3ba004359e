//! Carries out the plans of the balancer, in rounds: measure, plan, and start moves until the plan is done or outdated. A
//! round can begin from the metadata alone, so it does not matter which broker ran the last one, or which controller committed it.

use super::job_progress::{Task, TaskProgress, decommissioning};
use super::loads::{call, collect};
use super::local_storage::move_between_disks;
use super::metrics::PlanFigures;
use super::planner::{Planner, excluded_topics, settings};
use crate::{DiskMove, Loads, Plan, Schedule, Situation};
use coreline_cluster::controller::balancing::DECISIONS_MAX;
use coreline_cluster::controller::commands::{BalanceCommand, check_is_cluster};
use coreline_cluster::controller::node_messages::QuorumCall;
use coreline_cluster::controller::{ClusterImage, Command, CommandError, Outcome};
use coreline_cluster::singleton_tasks;
use coreline_formats::ids::BrokerId;
use coreline_formats::protocol::balance::Scope;
use coreline_formats::protocol::replica_loads::{DiskMoveRow, ReplicaLoadsRequest};
use coreline_io::within;
use coreline_jobs::Rounds;
use coreline_node::Shard;
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

/// How long rates are measured for a plan.
const WINDOW: Duration = Duration::from_secs(3);
/// The pause between two steps of a plan.
const STEP: Duration = Duration::from_millis(250);
/// The pause before the next round while a task cannot proceed, unless the interval is shorter.
const RETRY: Duration = Duration::from_secs(5);

struct Runner {
    shard: Rc<Shard>,
    planner: Rc<Planner>,
    /// The moves that earlier rounds have not started, and the situation that they were planned for.
    waiting: Option<(Situation, Schedule)>,
    /// Paces the steps of a plan, and knows what the last round has warned of.
    rounds: Rounds,
}

/// Runs the balancer whenever it has a task and this broker is the one to run it. Never returns.
pub(super) async fn run(shard: Rc<Shard>, planner: Rc<Planner>) {
    let mut runner = Runner { rounds: Rounds::every(&shard.runtime, STEP), shard, planner, waiting: None };
    let mut progress: Option<TaskProgress> = None;
    loop {
        let image = runner.observe();
        if runner.has_task(&image) {
            let has_offline_disks = runner.planner.memory.borrow().has_offline_disks();
            let (situation, task) = (runner.situation(&image), Task::of(&image, has_offline_disks));
            let interval = settings(&runner.shard, &image).interval;
            progress.take_if(|progress| progress.task != task);
            let progress = progress.get_or_insert_with(|| TaskProgress::new(&runner.shard.jobs, task, interval));
            drop(image);
            // Boxed, because most nodes never need it.
            Box::pin(runner.round(&situation, progress)).await;
        } else {
            drop(image);
            (runner.waiting, progress) = (None, None);
            runner.planner.figures.take();
            runner.shard.controller.changed().await;
        }
    }
}

/// Returns true if something is in progress, or somebody waits for it.
fn is_busy(image: &ClusterImage) -> bool {
    image.balancing.is_running || !image.balancing.moves.is_empty() || decommissioning(image).next().is_some()
}

/// Has the controller carry out a command. Returns the number of its decisions.
pub(super) async fn submit(shard: &Shard, command: BalanceCommand) -> Result<usize, CommandError> {
    let command = Command::Balance { command, at_ms: shard.runtime.wall_ms(), validate_only: false };
    match shard.submit(command, None).await? {
        Outcome::Decisions(decided) => decided.map(|decisions| decisions.len()),
        other => unreachable!("expected decisions, got {other:?}"),
    }
}

impl Runner {
    fn now(&self) -> Duration {
        self.shard.runtime.now().since_start()
    }

    /// Returns the newest metadata, and lets the balancer remember what it needs of it.
    fn observe(&self) -> Arc<ClusterImage> {
        let image = self.shard.image();
        self.planner.memory.borrow_mut().observe(&image, self.now());
        image
    }

    fn situation(&self, image: &ClusterImage) -> Situation {
        Situation::of(image, settings(&self.shard, image)).excluding(excluded_topics(&self.shard, image))
    }

    fn has_task(&mut self, image: &ClusterImage) -> bool {
        let is_automatic = settings(&self.shard, image).is_automatic;
        if !(is_automatic || is_busy(image)) || singleton_tasks::runner(image) != Some(self.shard.node_id()) {
            return false;
        }
        let checked = check_is_cluster(image);
        if let Err(error) = &checked {
            let warning = format!("balancer: coreline.cluster.balance=on has no effect: {}", error.message);
            self.rounds.warn(vec![warning], |text| tracing::warn!("{text}"));
        }
        checked.is_ok()
    }

    async fn submit(&self, command: BalanceCommand) -> Result<usize, CommandError> {
        submit(&self.shard, command).await
    }

    async fn round(&mut self, situation: &Situation, progress: &TaskProgress) {
        let (interval, mut warnings) = (settings(&self.shard, &self.shard.image()).interval, Vec::new());
        let has_worked = self.work(situation, interval, progress, &mut warnings).await.unwrap_or_else(|error| {
            warnings.push(format!("will retry: {}", error.message));
            false
        });
        progress.round_ends(&warnings);
        let warnings = warnings.iter().map(|text| format!("balancer: {text}")).collect();
        self.rounds.warn(warnings, |text| tracing::warn!("{text}"));
        if !has_worked {
            let pause = if is_busy(&self.shard.image()) { RETRY.min(interval) } else { interval };
            let changes = async {
                while self.situation(&self.observe()) == *situation {
                    self.shard.controller.changed().await;
                }
            };
            within(&self.shard.runtime, pause, changes).await;
        }
    }

    /// Returns true if moves were started or in progress, so that the next round should follow at once.
    async fn work(
        &mut self,
        situation: &Situation,
        interval: Duration,
        progress: &TaskProgress,
        warnings: &mut Vec<String>,
    ) -> Result<bool, CommandError> {
        let (image, waiting) = (self.shard.image(), self.waiting.take());
        for broker in decommissioning(&image).filter(|broker| image.replica_count(*broker) == 0) {
            if let Err(error) = self.remove(broker).await {
                warnings.push(format!("failed to remove broker {broker}; will retry: {}", error.message));
            }
        }
        let abandoned = self.planner.memory.borrow().abandoned(&image, self.now());
        drop(image);
        if !abandoned.is_empty() {
            self.submit(BalanceCommand::Abandon(abandoned)).await?;
        }
        let loads = Arc::new(collect(&self.shard, WINDOW.min(interval)).await);
        let mut plan = self.plan(Scope::Current, &loads).await?;
        let image = self.observe();
        if self.situation(&image) != *situation {
            return Ok(false);
        }
        warnings.append(&mut plan.obstacles);
        let is_copying = loads.values().flat_map(|load| &load.replicas).any(|replica| replica.future_disk >= 0);
        progress.planned(plan.moves.len() + plan.disk_moves.len());
        // The reassignments of operators may be what the task waits for.
        if is_copying || !plan.of_operators.is_empty() {
            progress.advanced();
        }
        if plan.reason().is_some() || !image.balancing.moves.is_empty() {
            drop(image);
            self.start_disk_moves(&plan.disk_moves).await?;
            let mut schedule = waiting.filter(|(then, _)| then == situation).map(|(_, rest)| rest).unwrap_or_default();
            schedule.update(plan);
            let has_worked = self.carry_out(&mut schedule, situation, interval, progress).await?;
            self.waiting = Some((situation.clone(), schedule));
            return Ok(has_worked);
        }
        match plan.paused {
            Some(why) => {
                warnings.extend(image.balancing.is_running.then(|| format!("balancing is paused, because {why}")))
            }
            None if is_copying => {}
            None if image.balancing.is_running => self.submit(BalanceCommand::Finish).await.map(drop)?,
            None if settings(&self.shard, &image).is_automatic => {
                let reason = self.plan(Scope::Automatic, &loads).await?.reason();
                if self.planner.memory.borrow_mut().confirms_imbalance(reason.is_some()) {
                    self.submit(BalanceCommand::Start(reason)).await?;
                }
            }
            None => {}
        }
        Ok(false)
    }

    async fn plan(&self, scope: Scope, loads: &Arc<Loads>) -> Result<Plan, CommandError> {
        let with_figures = |image: &ClusterImage, _: &Loads, plan: Plan| (PlanFigures::of(image, &plan), plan);
        let (figures, plan) =
            self.planner.plan(&self.shard, (scope, BrokerId(-1)), Arc::clone(loads), with_figures).await?;
        if scope == Scope::Current {
            self.planner.figures.set(figures);
        }
        self.planner.memory.borrow_mut().hold(plan.of_operators.iter().copied(), self.now());
        Ok(plan)
    }

    /// Takes the vote from a broker without replicas, and unregisters it.
    async fn remove(&self, broker: BrokerId) -> Result<(), CommandError> {
        let remove: Vec<u64> = self.shard.image().voters.values().filter(|v| v.node == broker).map(|v| v.id).collect();
        if !remove.is_empty() {
            self.shard.controller.call_quorum(QuorumCall::ChangeVoters { add: Vec::new(), remove }).await?;
            let text =
                format!("removed broker {broker} from the controller quorum, because it is being decommissioned");
            self.submit(BalanceCommand::Note(vec![text])).await?;
        }
        self.submit(BalanceCommand::FinishDecommission(broker)).await.map(drop)
    }

    /// Starts moves as earlier ones complete, for one interval at most. Returns false if nothing has happened.
    async fn carry_out(
        &self,
        schedule: &mut Schedule,
        situation: &Situation,
        interval: Duration,
        progress: &TaskProgress,
    ) -> Result<bool, CommandError> {
        let (until, mut has_worked) = (self.now() + interval, false);
        loop {
            let (moves, is_moving) = match self.observe() {
                image if self.situation(&image) != *situation || self.now() >= until => return Ok(has_worked),
                image => (schedule.next(&image), !image.balancing.moves.is_empty()),
            };
            if moves.is_empty() && !is_moving {
                return Ok(has_worked);
            }
            has_worked = true;
            let mut has_started = false;
            if !moves.is_empty() {
                self.planner.memory.borrow_mut().note_moves(&moves, self.now());
                let started = self.submit(BalanceCommand::Move(moves)).await?;
                self.planner.started.set(self.planner.started.get() + started as u64);
                has_started = started > 0;
            }
            if has_started || is_moving {
                progress.advanced();
            }
            self.rounds.pause().await;
        }
    }

    /// Each broker queues its moves, and carries them out at the rate of `replica.alter.log.dirs.io.max.bytes.per.second`.
    async fn start_disk_moves(&self, moves: &[DiskMove]) -> Result<(), CommandError> {
        for of_broker in moves.chunk_by(|one, other| one.broker == other.broker) {
            // A later round starts the rest. Until then, the plan can still change.
            let (of_broker, broker) = (&of_broker[..of_broker.len().min(DECISIONS_MAX)], of_broker[0].broker);
            let row = |next: &DiskMove| DiskMoveRow {
                topic: next.partition.topic.0,
                index: next.partition.index.0,
                disk: next.disk,
            };
            let request = ReplicaLoadsRequest { window_ms: 0, disk_moves: of_broker.iter().map(row).collect() };
            if broker == self.shard.node_id() {
                move_between_disks(&self.shard, &request.disk_moves);
            } else if call(&self.shard, broker, &request, Duration::ZERO).await.is_none() {
                continue;
            }
            self.planner.memory.borrow_mut().hold(of_broker.iter().map(|next| next.partition), self.now());
            let describe = |next: &DiskMove| {
                let (name, number) = (self.shard.image().partition_name(next.partition), next.disk + 1);
                format!("moving {name} to log directory {number} of broker {broker}, because {}", next.reason)
            };
            self.submit(BalanceCommand::Note(of_broker.iter().map(describe).collect())).await?;
        }
        Ok(())
    }
}
