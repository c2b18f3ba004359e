//! Decides when leadership returns to preferred leaders.
//!
//! As in Kafka, it does every `leader.imbalance.check.interval.seconds`. It returns sooner after an operator has ended a
//! maintenance or started a balancing run, and with `coreline.cluster.balance=on` also after a broker has come back. So it
//! does when a full disk has free space again. Each partition is tried once between two such events, so a leader that hands
//! over again, because its disk hangs for example, does not get the partition back at once.
//!
//! Topics with `coreline.leader.racks` have further events, which leave other topics alone: a change of that setting, new
//! replicas, and a broker that comes back.

use super::balancing::Mode;
use super::broker_sessions::DiskState;
use super::image::{ClusterImage, TopicImage};
use super::leader_racks::LeaderRacks;
use super::leaders_to_replace::better_leaders;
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
    /// The same for the topics with preferred racks.
    racks_prompt_until: Duration,
    /// The metadata at the previous call.
    seen: ClusterImage,
    /// Each with the broker that was to lead it: a replica in a better rack may catch up later.
    tried: BTreeSet<(PartitionId, BrokerId)>,
    /// The brokers whose disks were full, and have had no free space since.
    full: BTreeSet<BrokerId>,
}

impl LeaderReturn {
    /// Creates the state of a node that has just become the active controller.
    pub fn new(interval: Option<Duration>, now: Duration) -> Self {
        let (events, prompt_until, racks_prompt_until, seen, tried, full) = Default::default();
        Self {
            interval,
            last_check: now,
            is_checking: false,
            events,
            prompt_until,
            racks_prompt_until,
            seen,
            tried,
            full,
        }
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
        self.full.extend(image.brokers.keys().filter(|id| disk_of(**id) == DiskState::Full));
        let freed = self.full.extract_if(.., |id| disk_of(*id) == DiskState::HasRoom).count();
        let has_changed = events != self.events || freed > 0 && self.interval.is_some();
        if has_changed || events.is_balancing {
            (self.events, self.prompt_until) = (events, now + PROMPT_FOR);
        }
        let is_due = self.interval.is_some_and(|interval| now >= self.last_check + interval);
        if has_changed || is_due && !self.is_checking {
            self.tried.clear();
        }
        self.follow_racks(image, now);
        let is_for_all = is_due || now < self.prompt_until;
        if !is_for_all && now >= self.racks_prompt_until {
            return Vec::new();
        }
        let topics = image.topics().filter(|topic| is_for_all || prefers_racks(image, topic));
        let all = topics.flat_map(|topic| better_leaders(image, topic, disk_of));
        let partitions: Vec<_> = all.filter(|next| self.tried.insert(*next)).map(|(id, _)| id).take(STEP).collect();
        self.is_checking = is_due && !partitions.is_empty();
        if is_due && !self.is_checking {
            self.last_check = now;
        }
        partitions
    }

    /// Looks for the events of topics with preferred racks since the previous call.
    fn follow_racks(&mut self, image: &ClusterImage, now: Duration) {
        let seen = std::mem::replace(&mut self.seen, image.clone());
        // Without automatic returns, a new controller or a broker that comes back moves no leader. It has seen no brokers.
        if self.interval.is_none() && seen.brokers.is_empty() {
            return;
        }
        let mut has_changed = LeaderRacks::of_cluster(&seen) != LeaderRacks::of_cluster(image)
            || self.interval.is_some() && seen.brokers != image.brokers;
        has_changed = has_changed && image.topics().any(|topic| prefers_racks(image, topic));
        let mut has_new_replicas = false;
        for (before, after) in image.changed_topics(&seen) {
            let Some(after) = after.filter(|topic| prefers_racks(image, topic)) else { continue };
            let racks = LeaderRacks::of_topic(image, after);
            has_changed |= before.is_some_and(|before| LeaderRacks::of_topic(&seen, before) != racks);
            let replicas = after.partitions.iter().map(|partition| &partition.replicas);
            has_new_replicas |= before.is_none_or(|before| before.partitions.iter().map(|p| &p.replicas).ne(replicas));
        }
        if has_changed {
            self.tried.retain(|(id, _)| image.topic_by_id(id.topic).is_some_and(|topic| !prefers_racks(image, topic)));
        }
        if has_changed || has_new_replicas {
            self.racks_prompt_until = now + PROMPT_FOR;
        }
    }
}

fn prefers_racks(image: &ClusterImage, topic: &TopicImage) -> bool {
    !LeaderRacks::of_topic(image, topic).is_empty()
}
