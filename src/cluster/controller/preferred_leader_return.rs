//! Decides when leadership returns to preferred leaders.
//!
//! As in Kafka, it does every `leader.imbalance.check.interval.seconds`. It returns sooner after an operator has ended a
//! maintenance or started a balancing run, and with `coreline.cluster.balance=on` also after a broker has come back. Each
//! partition is tried once between two such events, so a leader that hands over again, because its disk hangs for example, does
//! not get the partition back at once.

use super::balancing::Mode;
use super::broker_sessions::DiskState;
use super::elections::displaced;
use super::image::ClusterImage;
use coreline_formats::ids::{BrokerId, PartitionId};
use std::collections::BTreeSet;
use std::time::Duration;

/// How many partitions get another leader at the same time. Their clients have to find it.
const STEP: usize = 100;
/// For how long after an event leadership returns as soon as possible. A broker needs some time to catch up.
const PROMPT_FOR: Duration = Duration::from_secs(300);

/// What ends a wait for the next interval when it changes.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
struct Events {
    in_maintenance: Vec<BrokerId>,
    is_balancing: bool,
    /// The active brokers and the epochs of their registrations, with `coreline.cluster.balance=on`.
    active: Vec<(BrokerId, i64)>,
}

/// The state of the active controller. Times are those of its monotonic clock.
#[derive(Clone, Debug)]
pub struct LeaderReturn {
    /// `None` with `auto.leader.rebalance.enable=false`.
    interval: Option<Duration>,
    last_check: Duration,
    is_checking: bool,
    events: Events,
    prompt_until: Duration,
    tried: BTreeSet<PartitionId>,
}

impl LeaderReturn {
    /// Creates the state of a node that has just become the active controller.
    #[must_use]
    pub fn new(interval: Option<Duration>, now: Duration) -> Self {
        let (events, tried) = Default::default();
        Self { interval, last_check: now, is_checking: false, events, prompt_until: Duration::ZERO, tried }
    }

    /// Returns the partitions whose preferred leader is to be elected now. Call this about once a second.
    pub fn next(
        &mut self,
        image: &ClusterImage,
        disk_of: &dyn Fn(BrokerId) -> DiskState,
        is_automatic: bool,
        now: Duration,
    ) -> Vec<PartitionId> {
        let (state, follows_brokers) = (&image.balancing, is_automatic && self.interval.is_some());
        let active = image.brokers.iter().filter(|(_, broker)| follows_brokers && !broker.fenced);
        let events = Events {
            in_maintenance: state
                .modes
                .iter()
                .filter(|(_, mode)| **mode == Mode::Maintenance)
                .map(|(id, _)| *id)
                .collect(),
            is_balancing: state.is_running || !state.moves.is_empty(),
            active: active.map(|(id, broker)| (*id, broker.epoch)).collect(),
        };
        let has_changed = events != self.events;
        if has_changed || events.is_balancing {
            (self.events, self.prompt_until) = (events, now + PROMPT_FOR);
        }
        let is_due = self.interval.is_some_and(|interval| now >= self.last_check + interval);
        if has_changed || is_due && !self.is_checking {
            self.tried.clear();
        }
        if !is_due && now >= self.prompt_until {
            return Vec::new();
        }
        let mut partitions = displaced(image, disk_of, self.tried.len() + STEP);
        partitions.retain(|id| !self.tried.contains(id));
        partitions.truncate(STEP);
        self.tried.extend(&partitions);
        self.is_checking = is_due && !partitions.is_empty();
        if is_due && !self.is_checking {
            self.last_check = now;
        }
        partitions
    }
}
