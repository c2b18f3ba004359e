//! Tells the [jobs](coreline_jobs) of the shard whether the task of the balancer advances. A move that has started is a job
//! of the broker that carries it out, so this one is stuck only if moves cannot start, or the task cannot end.

use coreline_cluster::controller::ClusterImage;
use coreline_cluster::controller::balancing::Mode;
use coreline_formats::ids::BrokerId;
use coreline_jobs::{Job, Jobs, Kind, PATIENCE};
use std::cell::Cell;
use std::time::Duration;

/// What the balancer works on.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Task {
    Decommission(Vec<BrokerId>),
    Balance,
    /// Nobody has asked for anything, and a broker is away or keeps restarting: its replicas are re-created after some time.
    Repair,
    /// The same for a disk that is offline.
    DiskRepair,
    /// Nobody has asked for anything. Disks that fill up are relieved.
    Watch,
}

pub(super) fn decommissioning(image: &ClusterImage) -> impl Iterator<Item = BrokerId> {
    image.balancing.modes.iter().filter(|(_, mode)| **mode == Mode::Decommissioning).map(|(id, _)| *id)
}

impl Task {
    pub(super) fn of(image: &ClusterImage, has_offline_disks: bool) -> Self {
        let leaving: Vec<BrokerId> = decommissioning(image).collect();
        let mut known = image.brokers.keys().copied().chain(image.removed_brokers());
        let has_failed = |id| !image.is_active(id) || image.balancing.is_unstable(id);
        match () {
            () if !leaving.is_empty() => Self::Decommission(leaving),
            () if image.balancing.is_running => Self::Balance,
            () if known.any(|id| has_failed(id) && image.replica_count(id) > 0) => Self::Repair,
            () if has_offline_disks => Self::DiskRepair,
            () => Self::Watch,
        }
    }

    /// Returns true if an operator waits for its end. The others have work only while something is in their way.
    const fn has_end(&self) -> bool {
        matches!(self, Self::Decommission(_) | Self::Balance)
    }

    const fn next_step(&self) -> &'static str {
        match self {
            Self::Decommission(_) => {
                "start or add brokers that can take the replicas, or cancel it with `coreline broker decommission ID --cancel`"
            }
            Self::Balance => "remove the cause, or end the run with `coreline cluster balance --cancel`",
            Self::Repair => "start the missing brokers, or add brokers that can take their replicas",
            Self::DiskRepair => {
                "replace the disk or remove it from log.dirs, and restart its broker; or add brokers that can take the replicas"
            }
            Self::Watch => "see `coreline broker list` for the state and the disks of the brokers",
        }
    }
}

/// The job of one task.
#[derive(Debug)]
pub(super) struct TaskProgress {
    pub(super) task: Task,
    job: Job,
    /// The number of moves in the last plan.
    planned: Cell<usize>,
    has_advanced: Cell<bool>,
}

impl TaskProgress {
    /// `interval` is the longest pause between two rounds.
    pub(super) fn new(jobs: &Jobs, task: Task, interval: Duration) -> Self {
        let job = match &task {
            Task::Decommission(brokers) => {
                let ids: Vec<String> = brokers.iter().map(BrokerId::to_string).collect();
                jobs.track(Kind::Move, format!("decommissioning of broker {}", ids.join(", ")))
            }
            Task::Balance => jobs.track(Kind::Move, "balancing"),
            // Only the next round finds out that an obstacle has passed.
            Task::Repair => jobs.track(Kind::Repair, "replicas of missing brokers").with_patience(PATIENCE + interval),
            Task::DiskRepair => {
                jobs.track(Kind::Repair, "replicas of offline disks").with_patience(PATIENCE + interval)
            }
            Task::Watch => jobs.track(Kind::Move, "automatic balancing").with_patience(PATIENCE + interval),
        };
        if task.has_end() {
            job.working();
        }
        Self { task, job, planned: Cell::new(0), has_advanced: Cell::new(false) }
    }

    /// Notes that moves have started, or are in progress.
    pub(super) fn advanced(&self) {
        self.has_advanced.set(true);
        self.job.advanced();
    }

    /// Notes the number of moves that remain. Small ones between disks may be over before a round sees them.
    pub(super) fn planned(&self, moves: usize) {
        if moves < self.planned.replace(moves) {
            self.advanced();
        }
    }

    /// Notes the end of a round, with what was in its way.
    pub(super) fn round_ends(&self, obstacles: &[String]) {
        if !obstacles.is_empty() {
            self.job.waits_for(obstacles.join("; "), self.task.next_step());
        } else if !self.task.has_end() {
            self.job.idle();
        } else if !self.has_advanced.get() {
            let cause = "the planned moves do not start, or fail";
            self.job.waits_for(cause, "look for `balancer:` and `failed to move` in the logs of the brokers");
        }
        self.has_advanced.set(false);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use coreline_io::Monotonic;
    use std::rc::Rc;

    /// Runs 30 rounds of 10 s, and returns subject and cause if the job is stuck after any of them.
    fn stuck(task: Task, round: impl Fn(&TaskProgress, usize) -> Vec<String>) -> Option<String> {
        let seconds = Rc::new(Cell::new(0));
        let clock = Rc::clone(&seconds);
        let jobs = Jobs::with_time(move || Monotonic { nanos: clock.get() * 1_000_000_000 });
        let progress = TaskProgress::new(&jobs, task, Duration::from_secs(30));
        (0..30).find_map(|number| {
            progress.round_ends(&round(&progress, number));
            seconds.set(seconds.get() + 10);
            jobs.stuck().pop().map(|stuck| format!("{}: {}", stuck.subject, stuck.cause))
        })
    }

    #[test]
    fn a_task_is_stuck_if_nothing_moves_although_something_should() {
        let decommission = || Task::Decommission(vec![BrokerId(4)]);
        let no_room = |_: &TaskProgress, _| vec!["no room".to_owned()];
        assert_eq!(stuck(decommission(), no_room).as_deref(), Some("decommissioning of broker 4: no room"));
        assert_eq!(stuck(Task::Repair, no_room).as_deref(), Some("replicas of missing brokers: no room"));
        assert_eq!(stuck(Task::DiskRepair, no_room).as_deref(), Some("replicas of offline disks: no room"));
        let plan = |moves: fn(usize) -> usize| {
            move |progress: &TaskProgress, round| {
                progress.planned(moves(round));
                Vec::new()
            }
        };
        assert!(stuck(Task::Balance, plan(|_| 5)).is_some_and(|why| why.contains("do not start")));
        assert_eq!(stuck(Task::Balance, plan(|round| 100 - round)), None);
        assert_eq!(stuck(Task::Watch, plan(|_| 0)), None);
        let others_move = |progress: &TaskProgress, round| {
            progress.advanced();
            no_room(progress, round)
        };
        assert_eq!(stuck(decommission(), others_move), None);
    }
}
