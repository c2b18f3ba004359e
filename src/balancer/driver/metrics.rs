//! The figures of the balancer for the metrics page.

use crate::Plan;
use coreline_cluster::controller::ClusterImage;
use coreline_cluster::controller::balancing::Mode;

/// What the last plan has found.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct PlanFigures {
    moves: u64,
    bytes: u64,
    blocked: u64,
    obstacles: u64,
    is_paused: bool,
}

impl PlanFigures {
    /// This looks at every move, so it must not run on a shard.
    pub(super) fn of(image: &ClusterImage, plan: &Plan) -> Self {
        let copies = plan.moves.iter().map(|next| next.bytes * next.receivers().count() as i64);
        Self {
            moves: (plan.moves.len() + plan.disk_moves.len()) as u64,
            bytes: copies.chain(plan.disk_moves.iter().map(|next| next.bytes)).sum::<i64>().unsigned_abs(),
            blocked: plan.waits.values().filter(|wait| !wait.is_routine(image)).count() as u64,
            obstacles: plan.obstacles.len() as u64,
            is_paused: image.balancing.is_running && plan.paused.is_some(),
        }
    }
}

/// The state of the balancer in numbers. Those that come from a plan are up to one interval old.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Figures {
    /// The number of moves by their state.
    pub moves: [(&'static str, u64); 3],
    /// The bytes that the planned moves will copy.
    pub planned_bytes: u64,
    /// The reassignments that this process has started.
    pub started: u64,
    /// The number of reasons why replicas that have to move cannot.
    pub obstacles: u64,
    /// True while a balancing run is paused.
    pub is_paused: bool,
    /// The number of brokers by their mode.
    pub brokers: [(&'static str, u64); 3],
}

impl Figures {
    pub(super) fn new(image: &ClusterImage, plan: PlanFigures, started: u64) -> Self {
        let with = |mode| image.balancing.modes.values().filter(|known| **known == mode).count() as u64;
        Self {
            moves: [
                ("planned", plan.moves),
                ("in_progress", image.balancing.moves.len() as u64),
                ("blocked", plan.blocked),
            ],
            planned_bytes: plan.bytes,
            started,
            obstacles: plan.obstacles,
            is_paused: plan.is_paused,
            brokers: [
                ("maintenance", with(Mode::Maintenance)),
                ("decommissioning", with(Mode::Decommissioning)),
                ("unstable", with(Mode::Unstable)),
            ],
        }
    }
}
