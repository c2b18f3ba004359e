//! Decides which moves of a plan start now.
//!
//! Each broker copies only a few replicas at a time. So each of them is done soon and frees the space of the old replica, a
//! cancellation wastes little, and most of a plan can still change. How fast a broker copies is up to [the pace](coreline_pacing::move_rate).

use super::Plan;
use coreline_cluster::controller::ClusterImage;
use coreline_cluster::controller::balancing::Reason;
use coreline_cluster::controller::commands::Move;
use coreline_formats::ids::BrokerId;
use std::collections::{BTreeMap, VecDeque};

/// The most replicas that a broker copies at a time.
const COPIES_MAX: usize = 32;
/// A broker that copies this many bytes begins no further replica, unless it has only one.
const COPY_BYTES_MAX: i64 = 1 << 30;
/// The most moves in one command. Each is logged, which takes a core some microseconds.
const STEP_MAX: usize = 100;

/// The moves of a plan that have not started, by the first broker that they copy to.
#[derive(Clone, Debug, Default)]
pub(crate) struct Schedule(BTreeMap<Option<BrokerId>, VecDeque<Move>>);

impl Schedule {
    /// Creates the schedule of these moves. Those to one broker start in their order.
    pub(crate) fn new(moves: Vec<Move>) -> Self {
        let mut queues: BTreeMap<_, VecDeque<Move>> = BTreeMap::new();
        for planned in moves {
            let receiver = planned.receivers().next();
            queues.entry(receiver).or_default().push_back(planned);
        }
        Self(queues)
    }

    /// Takes over a newer plan. One that only improves the balance does not replace an unfinished one of the same kind: plans
    /// reach their goal by different moves, and alternating between them copies more than either.
    pub(crate) fn update(&mut self, plan: Plan) {
        // Necessary moves come first in a plan, and so in each queue.
        let mut firsts = self.0.values().filter_map(VecDeque::front).peekable();
        let is_unfinished = firsts.peek().is_some() && firsts.all(|first| first.reason.is_optional());
        if !(is_unfinished && plan.reason().is_some_and(Reason::is_optional)) {
            *self = Self::new(plan.moves);
        }
    }

    /// Removes and returns the moves that start now. Drops those that are no longer possible.
    pub(crate) fn next(&mut self, image: &ClusterImage) -> Vec<Move> {
        let mut copies: BTreeMap<BrokerId, (usize, i64)> = BTreeMap::new();
        let add = |copies: &mut BTreeMap<BrokerId, (usize, i64)>, broker, bytes| {
            let (count, sum) = copies.entry(broker).or_default();
            (*count, *sum) = (*count + 1, *sum + bytes);
        };
        for (id, own) in &image.balancing.moves {
            // A move that only waits for a leader or for another replica must not hold up the rest.
            let Some(partition) = image.partition(*id).filter(|p| image.leader_of(p).is_some()) else { continue };
            let late = partition.adding.iter().filter(|broker| !partition.isr.contains(broker));
            late.for_each(|broker| add(&mut copies, *broker, own.bytes));
        }
        let mut started = Vec::new();
        // Changes of the preferred leader have no receiver, and come last.
        for queue in self.0.values_mut().rev() {
            while let Some(planned) = queue.front().filter(|_| started.len() < STEP_MAX) {
                let has_capacity = |broker| {
                    let (count, bytes) = copies.get(&broker).copied().unwrap_or_default();
                    count < 2 || count < COPIES_MAX && bytes < COPY_BYTES_MAX
                };
                if !planned.receivers().all(has_capacity) {
                    break;
                }
                if let Some(planned) = queue.pop_front().filter(|planned| planned.is_possible(image)) {
                    planned.receivers().for_each(|broker| add(&mut copies, broker, planned.bytes));
                    started.push(planned);
                }
            }
        }
        started
    }
}
