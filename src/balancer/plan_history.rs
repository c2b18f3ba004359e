//! What the balancer remembers between plans. Nothing of this is stored: a broker that takes the balancer over waits longer
//! before a repair, and may move a partition sooner again.

use super::{Goal, Loads, Tolerance};
use coreline_cluster::controller::ClusterImage;
use coreline_cluster::controller::balancing::Mode;
use coreline_cluster::controller::commands::Move;
use coreline_config::BalanceSettings;
use coreline_formats::cold::Gather;
use coreline_formats::ids::{BrokerId, PartitionId};
use coreline_formats::protocol::balance::Scope;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

/// A partition that has moved stays for this long, unless it must move or the brokers change. Shifting load thus cannot send
/// it back and forth.
const HELD_FOR: Duration = Duration::from_secs(3600);
/// A move is cancelled once its new broker has been away for this long, which is longer than a restart takes.
const ABANDONED_AFTER: Duration = Duration::from_secs(60);
/// The number of consecutive measurements that must find an imbalance before an automatic run starts.
const CONFIRMATIONS: u32 = 2;

/// What a plan depends on, apart from partitions and loads. When it changes, the plan is outdated.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Situation {
    brokers: Vec<(BrokerId, bool)>,
    modes: BTreeMap<BrokerId, Mode>,
    is_running: bool,
    settings: BalanceSettings,
    excluded: Vec<String>,
}

impl Situation {
    /// Returns the present situation.
    pub(crate) fn of(image: &ClusterImage, settings: BalanceSettings) -> Self {
        // If each restart of an unstable broker outdated the plan, its repair would never begin.
        let is_away = |id: BrokerId| !image.is_active(id) || image.balancing.is_unstable(id);
        let (brokers, state) = (image.brokers.keys().map(|id| (*id, is_away(*id))).collect(), &image.balancing);
        Self { brokers, modes: state.modes.clone(), is_running: state.is_running, settings, excluded: Vec::new() }
    }

    /// Adds the [excluded](Goal::excluded) topics.
    #[must_use]
    pub(crate) fn excluding(self, excluded: Vec<String>) -> Self {
        Self { excluded, ..self }
    }
}

/// The disks of one broker that were offline at its last report.
#[derive(Clone, Copy, Debug)]
struct OfflineDisks {
    count: usize,
    /// When the last of them was first reported.
    since: Duration,
    /// The time of the last report, and the epoch of the broker then.
    reported: (Duration, Option<i64>),
}

/// See the comment at the top of this file. Times are those of the broker's monotonic clock.
#[derive(Clone, Debug, Default)]
pub(crate) struct Memory {
    /// The fenced brokers, and since when. One that registers, and crashes before it serves, has been away all the time.
    away: BTreeMap<BrokerId, Duration>,
    offline_disks: BTreeMap<BrokerId, OfflineDisks>,
    /// The partitions that stay, and until when.
    held: BTreeMap<PartitionId, Duration>,
    brokers: Vec<BrokerId>,
    /// The brokers that are away, and whose replicas a repair replaces.
    replaced: BTreeSet<BrokerId>,
    /// Whether a run is in progress, or is about to be started automatically.
    is_running: bool,
    imbalances: u32,
}

impl Memory {
    /// Takes note of the newest metadata.
    pub(crate) fn observe(&mut self, image: &ClusterImage, now: Duration) {
        // The time of a repair begins when maintenance ends.
        let is_away = |id: &BrokerId| !image.is_active(*id) && !image.balancing.is_in_maintenance(*id);
        self.away.retain(|id, _| is_away(id) && image.brokers.contains_key(id));
        for id in image.brokers.keys().filter(|id| is_away(id)) {
            self.away.entry(*id).or_insert(now);
        }
        self.offline_disks.retain(|id, _| image.brokers.contains_key(id) && !image.balancing.is_in_maintenance(*id));
        // An operator who asks for a run gets the plan that the dry run has shown.
        let is_requested = image.balancing.is_running && !self.is_running && self.imbalances < CONFIRMATIONS;
        // The partitions that a repair has moved are the ones that its broker gets back.
        let has_returned = self.replaced.extract_if(.., |id| image.is_active(*id)).count() > 0;
        if is_requested || has_returned || !image.brokers.keys().eq(&self.brokers) {
            self.brokers = image.brokers.keys().copied().collect();
            self.held.clear();
        }
        self.is_running = image.balancing.is_running;
        if self.is_running {
            self.imbalances = 0;
        }
    }

    /// Takes note of the disks that brokers report as offline.
    pub(crate) fn observe_disks(
        &mut self,
        image: &ClusterImage,
        loads: &Loads,
        settings: BalanceSettings,
        now: Duration,
    ) {
        for (id, load) in loads {
            let count = load.disks.iter().filter(|disk| disk.size_bytes == 0 && !disk.accepts_replicas).count();
            let epoch = image.last_epoch_of(*id);
            // Only a restart brings a disk back. After a long time without reports, it may have failed a second time.
            let lasts = |known: &OfflineDisks| {
                let (then, epoch_then) = known.reported;
                count <= known.count && (epoch == epoch_then || now.saturating_sub(then) < settings.repair_after)
            };
            let since = self.offline_disks.remove(id).filter(lasts).map_or(now, |known| known.since);
            if count > 0 && !image.balancing.is_in_maintenance(*id) {
                self.offline_disks.insert(*id, OfflineDisks { count, since, reported: (now, epoch) });
            }
        }
    }

    /// Returns true if a broker has last reported a disk as offline.
    pub(crate) fn has_offline_disks(&self) -> bool {
        !self.offline_disks.is_empty()
    }

    /// Takes note of moves that start. A repair takes any broker that it can get, so its partition is not held: it returns
    /// to a better rack or broker as soon as there is one.
    pub(crate) fn note_moves(&mut self, moves: &[Move], now: Duration) {
        for next in moves {
            if next.reason.is_repair() {
                self.held.remove(&next.partition);
            } else {
                self.hold([next.partition], now);
            }
        }
    }

    /// Keeps partitions where they are, because the balancer or an operator has just moved them.
    pub(crate) fn hold(&mut self, partitions: impl IntoIterator<Item = PartitionId>, now: Duration) {
        self.held.extend(partitions.into_iter().map(|id| (id, now + HELD_FOR)));
    }

    /// Notes whether a measurement has found an imbalance. Returns true if an automatic run is due.
    pub(crate) const fn confirms_imbalance(&mut self, is_found: bool) -> bool {
        self.imbalances = if is_found { self.imbalances.saturating_add(1) } else { 0 };
        self.imbalances >= CONFIRMATIONS
    }

    fn has_been_away(&self, broker: BrokerId, time: Duration, now: Duration) -> bool {
        self.away.get(&broker).is_some_and(|since| now.saturating_sub(*since) >= time)
    }

    /// Returns the moves of the balancer that wait for a new broker which is away.
    pub(crate) fn abandoned(&self, image: &ClusterImage, now: Duration) -> Vec<PartitionId> {
        let is_lost = |id: &BrokerId| self.has_been_away(*id, ABANDONED_AFTER, now) || !image.brokers.contains_key(id);
        let waits = |id: &PartitionId| image.partition(*id).is_some_and(|p| p.adding.iter().any(is_lost));
        image.balancing.moves.keys().copied().filter(waits).collect()
    }

    /// Returns the goal of a plan. `broker` is that of [`Scope::Decommission`].
    pub(crate) fn goal(
        &mut self,
        image: &ClusterImage,
        settings: BalanceSettings,
        (scope, broker): (Scope, BrokerId),
        now: Duration,
    ) -> Goal {
        self.held.retain(|_, until| now < *until);
        let (is_automatic, is_running) =
            (settings.is_automatic || scope == Scope::Automatic, image.balancing.is_running);
        let is_gone = |id: &BrokerId| is_automatic && self.has_been_away(*id, settings.repair_after, now);
        let expired: Vec<BrokerId> = self.away.keys().copied().filter(is_gone).collect();
        self.replaced.extend(&expired);
        let tolerance = match scope {
            _ if is_running => Some(Tolerance::TARGET),
            Scope::Balance => Some(Tolerance::TARGET),
            Scope::Automatic => Some(Tolerance::TRIGGER),
            Scope::Current | Scope::Decommission => None,
        };
        // The controller refuses every reassignment that keeps a replica on an unregistered broker.
        let is_decommissioning = image.balancing.modes.values().any(|mode| *mode == Mode::Decommissioning);
        let replaces_removed = is_automatic || is_decommissioning || scope == Scope::Decommission;
        let holds = is_running || scope != Scope::Balance;
        let is_dead = |disks: &OfflineDisks| is_automatic && now.saturating_sub(disks.since) >= settings.repair_after;
        Goal {
            with_dead_disks: self.offline_disks.iter().filter(|(_, disks)| is_dead(disks)).map(|(id, _)| *id).gather(),
            decommission: (scope == Scope::Decommission).then_some(broker),
            gone: expired.into_iter().chain(image.removed_brokers().filter(|_| replaces_removed)).gather(),
            relieves_disks: is_automatic || tolerance.is_some(),
            disk_percent: settings.disk_percent,
            tolerance,
            held: self.held.keys().copied().filter(|_| holds).gather(),
            ..Goal::default()
        }
    }
}
