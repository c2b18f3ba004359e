//! Partitions that this broker leads: their high watermarks, and the changes of their in-sync replicas.

mod follower_watch;
mod hand_overs;
mod lag_report;
mod proof_of_leadership;
mod stalled_followers;

use super::common::CHANGES_MAX;
use super::full_disk_leaves_isr::FullDiskReplicas;
use super::sessions::{FollowerSession, Sessions};
use crate::Shard;
use coreline_cluster::controller::commands::IsrChange;
use coreline_cluster::controller::{Command, CommandError, InSyncRule, Outcome, PartitionImage};
use coreline_cluster::replication::leading::{IsrRules, Leading};
use coreline_cluster::replication::session::Position;
use coreline_cluster::stalls::{Standing, Thresholds};
use coreline_config::keys;
use coreline_formats::error_code::ErrorCode;
use coreline_formats::id_map::IdMap;
use coreline_formats::ids::{BrokerId, LeaderEpoch, Offset, PartitionId};
use coreline_io::sync::Notify;
use coreline_store::EndOffsets;
use follower_watch::FollowerWatch;
use futures_util::future::select;
use std::cell::{Cell, RefCell};
use std::collections::BTreeSet;
use std::pin::pin;
use std::rc::Rc;
use std::time::Duration;

/// The pause between two looks for followers that are late.
const LOOK: Duration = Duration::from_millis(500);

/// A partition that this broker leads.
struct Led {
    leading: Leading,
    /// The end of what this broker has committed.
    end: i64,
    /// The low watermark that the store knows.
    low_watermark: i64,
    /// Where the in-sync followers begin, as far as the store knows.
    followers_begin: i64,
    /// It is among the partitions that are watched.
    is_watched: bool,
    /// The followers that fetch it.
    sessions: Vec<Rc<FollowerSession>>,
}

/// The partitions that this shard leads, and that have other replicas.
pub(super) struct Leader {
    shard: Rc<Shard>,
    sessions: Rc<Sessions>,
    full_disk_replicas: Rc<FullDiskReplicas>,
    /// Notified when a change of the in-sync replicas may be due.
    isr_due: Rc<Notify>,
    led: RefCell<IdMap<Led>>,
    /// Partitions in which a follower may be late, or get in sync. The others are at rest.
    watched: RefCell<BTreeSet<PartitionId>>,
    /// Partitions with a follower that may be in sync again, or is stalled.
    candidates: RefCell<BTreeSet<PartitionId>>,
    /// Consumers read from followers: these must know a new high watermark at once. Otherwise they get it with the next
    /// records, or once they have waited for long enough, which costs nothing.
    tells_offsets_at_once: bool,
    thresholds: Thresholds,
    /// For so long, a fetch proves that its follower has not replaced this leader.
    followed_within: Duration,
    follower_watch: FollowerWatch,
    hand_overs: RefCell<hand_overs::HandOvers>,
    is_quorum_leaving: Cell<bool>,
    /// The followers that have announced their shutdown and are not fenced, each with the epoch of its registration.
    leaving: RefCell<BTreeSet<(BrokerId, i64)>>,
}

impl Leader {
    pub(super) fn new(
        shard: &Rc<Shard>,
        sessions: &Rc<Sessions>,
        full_disk_replicas: &Rc<FullDiskReplicas>,
        isr_due: &Rc<Notify>,
        thresholds: Thresholds,
        fetch_wait: Duration,
    ) -> Rc<Self> {
        let session = Duration::from_millis(shard.config.get(keys::BROKER_SESSION_TIMEOUT_MS).unsigned_abs());
        Rc::new(Self {
            shard: Rc::clone(shard),
            sessions: Rc::clone(sessions),
            full_disk_replicas: Rc::clone(full_disk_replicas),
            isr_due: Rc::clone(isr_due),
            led: RefCell::default(),
            watched: RefCell::default(),
            candidates: RefCell::default(),
            tells_offsets_at_once: shard.config.selects_nearest_replica(),
            thresholds,
            // After a response, a follower may commit its records before it sends the next request. But it can be elected
            // right after a request, and the replaced leader must not go on for longer than with a lease.
            followed_within: (fetch_wait + thresholds.silent() + thresholds.slow()).min(session / 2),
            follower_watch: FollowerWatch::new(thresholds),
            hand_overs: RefCell::default(),
            is_quorum_leaving: Cell::new(false),
            leaving: RefCell::default(),
        })
    }

    fn now(&self) -> Duration {
        self.shard.runtime.now().since_start()
    }

    /// Returns the partitions, in order.
    pub(super) fn partitions(&self) -> Vec<PartitionId> {
        self.led.borrow().keys().collect()
    }

    /// Returns true if this shard leads a partition, in any epoch.
    pub(super) fn has(&self, id: PartitionId) -> bool {
        self.led.borrow().contains_key(&id)
    }

    /// Returns true if this broker leads a partition in this epoch. Otherwise the high watermark here may be that of
    /// the next leader. A follower that does not know that one yet may have other records below it, and must not show
    /// them.
    pub(super) fn leads(&self, id: PartitionId, epoch: LeaderEpoch) -> bool {
        self.led.borrow().get(&id).is_some_and(|led| led.leading.epoch() == epoch)
    }

    /// Reads what is known of the followers of a partition. Returns `None` if it is not led here.
    pub(super) fn look_at<T>(&self, id: PartitionId, read: impl FnOnce(&Leading) -> T) -> Option<T> {
        self.led.borrow().get(&id).map(|led| read(&led.leading))
    }

    pub(super) const fn tells_offsets_at_once(&self) -> bool {
        self.tells_offsets_at_once
    }

    /// Notes that a follower no longer fetches a partition on this connection.
    pub(super) fn detach(&self, id: PartitionId, serving: &FollowerSession) {
        if let Some(led) = self.led.borrow_mut().get_mut(&id) {
            led.sessions.retain(|session| !std::ptr::eq(&**session, serving));
        }
    }

    /// Leads a partition, or takes over newer metadata of one that it leads.
    pub(super) fn lead(&self, id: PartitionId, partition: &PartitionImage, rule: InSyncRule) {
        assert_eq!(partition.leader, self.shard.node_id(), "{id}: only the elected broker leads");

        let now = self.now();
        let mut led = self.led.borrow_mut();
        if let Some(known) = led.get_mut(&id).filter(|known| known.leading.epoch() == partition.leader_epoch) {
            known.leading.update(partition, rule, now);
            known.is_watched = true;
        } else {
            // Not loaded: the first position of a follower loads it. What is not committed here was not acknowledged,
            // and a full disk may take it back.
            let end = self.shard.store.log(id).local_end_offsets().map_or(-1, |ends| ends.committed.0);
            let leading = Leading::new(id, partition, rule, end, now);
            led.insert(
                id,
                Led {
                    leading,
                    end,
                    low_watermark: -1,
                    followers_begin: i64::MAX,
                    is_watched: true,
                    sessions: Vec::new(),
                },
            );
        }
        drop(led);
        self.watched.borrow_mut().insert(id);
        self.move_high_watermark(id);
        self.move_low_watermark(id);
    }

    /// Tells the store what the followers have, because the log was hidden for a move. It may have missed that, or be in another
    /// store now.
    pub(super) async fn tell_store_again(&self, id: PartitionId) {
        if !self.has(id) {
            return;
        }
        // The store takes it only for a loaded log.
        drop(self.shard.store.log(id).load_end_offsets().await);
        let ends = self.shard.store.log(id).local_end_offsets();
        if let Some(led) = self.led.borrow_mut().get_mut(&id) {
            led.end = ends.map_or(led.end, |ends| led.end.max(ends.committed.0));
            led.low_watermark = -1;
            led.followers_begin = i64::MAX;
        }
        self.move_high_watermark(id);
        self.move_low_watermark(id);
    }

    /// Has the next looks for late followers include a partition, because something has happened to it.
    fn watch(&self, id: PartitionId, led: &mut Led) {
        if !std::mem::replace(&mut led.is_watched, true) {
            self.watched.borrow_mut().insert(id);
        }
    }

    /// Forgets a partition that this broker does not lead any more.
    pub(super) fn stop_leading(&self, id: PartitionId) {
        if self.led.borrow_mut().remove(&id).is_some() {
            self.shard.store.forget_low_watermark(id);
        }
    }

    /// Notes that this broker has committed records of a partition that it leads.
    pub(super) fn committed(&self, id: PartitionId, end: i64) {
        match self.led.borrow_mut().get_mut(&id) {
            Some(led) => {
                led.end = end;
                self.watch(id, led);
                led.sessions.retain(|session| !session.is_over());
                self.expect_followers(id, led);
                // Most followers were sent the records while this broker wrote them.
                let lacking = led.sessions.iter().filter(|serving| !serving.session.borrow().has_sent(id, end));
                lacking.filter(|serving| serving.has_records(id, false)).for_each(|serving| serving.wake());
            }
            None => return,
        }
        self.move_high_watermark(id);
    }

    /// Wakes the requests of followers that wait for records of a partition. `is_light`: a light client has written them.
    pub(super) fn wake_followers(&self, id: PartitionId, is_light: bool) {
        if let Some(led) = self.led.borrow().get(&id) {
            led.sessions.iter().filter(|session| session.has_records(id, is_light)).for_each(|session| session.wake());
        }
    }

    /// Notes that the followers owe an acknowledgement, unless they have committed the records before this broker. One that
    /// is known to be stalled is not waited for.
    fn expect_followers(&self, id: PartitionId, led: &Led) {
        let now = self.now();
        let lacks_records =
            |session: &&Rc<FollowerSession>| led.leading.has_waited_for(session.follower.0, led.end, now);
        led.sessions.iter().filter(lacks_records).for_each(|session| self.expect_acknowledgement(session, now));
        if self.follower_watch.standings.borrow().stalled().any(|follower| led.leading.is_in_sync(follower)) {
            self.check_isr_now(id);
        }
    }

    fn check_isr_now(&self, id: PartitionId) {
        if self.candidates.borrow_mut().insert(id) {
            self.isr_due.notify_all();
        }
    }

    /// Tells followers of a new high watermark or log start: with their next answer, or at once if consumers read from
    /// them.
    pub(super) fn offsets_moved(&self, id: PartitionId) {
        if let Some(led) = self.led.borrow().get(&id) {
            led.sessions.iter().for_each(|session| session.has_offsets(id));
            if self.tells_offsets_at_once {
                led.sessions.iter().for_each(|session| session.wake());
            }
        }
    }

    /// Notes from where to where a follower has the log. Returns false if this broker does not lead the partition in
    /// that epoch, or does not know that the follower has a replica.
    pub(super) fn followed(
        &self,
        id: PartitionId,
        session: &Rc<FollowerSession>,
        position: Position,
        log_start: i64,
        own_end: Offset,
    ) -> bool {
        let now = self.now();
        let high_watermark = self.shard.store.log(id).local_end_offsets().map_or(0, |ends| ends.high_watermark.0);
        let mut all = self.led.borrow_mut();
        // The leader epoch may have ended since the position was compared with the log.
        let led = all.get_mut(&id).filter(|led| led.leading.epoch() == position.leader_epoch);
        let Some(led) = led else { return false };
        led.end = led.end.max(own_end.0);
        // The follower has moved its replica to another disk, and a request on the old connection has come last. Its log does
        // not shrink within a leader epoch, and it would not tell its position again before the next write.
        let is_for_other_disk =
            |other: &Rc<FollowerSession>| other.follower == session.follower && other.disk != session.disk;
        if led.sessions.iter().any(is_for_other_disk) && led.leading.has_passed(session.follower, position.end) {
            return true;
        }
        if !led.leading.followed(session.follower, position.end, led.end, now) {
            return false;
        }
        led.leading.begins_at(session.follower, log_start);
        self.watch(id, led);
        if !led.sessions.iter().any(|known| Rc::ptr_eq(known, session)) {
            // Each connection has its own. A quiet partition would keep those of all that have ended.
            led.sessions.retain(|known| !known.is_over());
            led.sessions.push(Rc::clone(session));
        }
        let may_join = led.leading.has_candidate(high_watermark);
        drop(all);
        self.move_high_watermark(id);
        self.move_low_watermark(id);
        // During a probation, the regular check is enough.
        if may_join && self.follower_watch.standings.borrow().may_return(session.follower, now) {
            self.check_isr_now(id);
        }
        true
    }

    fn move_high_watermark(&self, id: PartitionId) {
        let moved = self
            .led
            .borrow()
            .get(&id)
            .and_then(|led| Some((led.leading.epoch(), led.leading.high_watermark(led.end)?)));
        if let Some((epoch, to)) = moved {
            self.shard.store.log(id).set_high_watermark(epoch, Offset(to));
        }
    }

    /// Tells the store before which offset all replicas that may lead next have deleted the records: a client may wait
    /// for it. Also tells it from which on all in-sync followers have them: consumers may be sent there.
    fn move_low_watermark(&self, id: PartitionId) {
        let mut all = self.led.borrow_mut();
        let Some(led) = all.get_mut(&id) else { return };
        let store = &self.shard.store;
        let epoch = led.leading.epoch();
        let low_watermark = led.leading.low_watermark();
        let begin = led.leading.followers_begin();
        if std::mem::replace(&mut led.low_watermark, low_watermark) != low_watermark {
            store.log(id).set_low_watermark(epoch, Offset(low_watermark));
        }
        if std::mem::replace(&mut led.followers_begin, begin) != begin {
            store.log(id).set_followers_begin(epoch, Offset(begin));
        }
    }

    /// Asks the controller for other in-sync replicas whenever a follower is late, or has caught up, and whenever this
    /// broker has no room for the records of other leaders.
    pub(super) async fn keep_isr(self: Rc<Self>) {
        let lag_max = Duration::from_millis(self.shard.config.get(keys::REPLICA_LAG_TIME_MAX_MS).unsigned_abs());
        let pause = LOOK.min(lag_max / 2);
        let mut next_look = self.now() + pause;
        loop {
            let found = self.isr_due.notified();
            self.full_disk_replicas.leave_isr().await;
            let mut of: Vec<PartitionId> = self.candidates.take().into_iter().collect();
            if next_look <= self.now() {
                // One may be late, or an answer of the controller is lost. Ten thousand quiet partitions cost nothing.
                of = self.watched.borrow().iter().copied().collect();
                next_look = self.now() + pause;
            }
            let changes = self.due_changes(lag_max, &of).await;
            if !changes.is_empty() {
                self.note_evictions(&changes);
                self.change_isr(changes).await;
                continue;
            }
            let look = self.shard.runtime.sleep(next_look.saturating_sub(self.now()));
            select(found, pin!(look)).await;
        }
    }

    /// Returns the changes that are due in some partitions.
    async fn due_changes(&self, lag_max: Duration, of: &[PartitionId]) -> Vec<IsrChange> {
        let now = self.now();
        // Always the newest metadata, which may come while others are looked at. After a look at older ones, a partition
        // could be at rest, and nobody would see that the broker of a follower serves by now.
        let active_epoch = |id: BrokerId| {
            self.shard.controller.look(|image| {
                let known = image.brokers.get(&id).filter(|broker| !broker.fenced);
                known.map(|broker| broker.epoch)
            })
        };
        let standing_of = |id: BrokerId| {
            let standings = self.follower_watch.standings.borrow();
            active_epoch(id).map_or(Standing::Healthy, |epoch| standings.of((id, epoch), now))
        };
        let rules = IsrRules { lag_max, active_epoch: &active_epoch, standing_of: &standing_of };
        let mut changes = Vec::new();
        for id in of {
            let Some((ends, change)) = self.look(*id, now, rules) else { continue };
            if let Some(change) = change {
                changes.push(change);
                // From now on, whoever deletes records also waits for the replicas that may join.
                self.move_low_watermark(*id);
            }
            if ends.high_watermark < ends.committed {
                // It may have waited for a follower that is gone.
                self.move_high_watermark(*id);
            }
            if changes.len() == CHANGES_MAX {
                break;
            }
            // There may be ten thousand.
            self.shard.runtime.yield_if_due().await;
        }
        changes
    }

    /// Looks for a change that is due in a partition. Also returns the offsets of its log; `None` if it is not led here, or
    /// not loaded.
    fn look(&self, id: PartitionId, now: Duration, rules: IsrRules<'_>) -> Option<(EndOffsets, Option<IsrChange>)> {
        let mut all = self.led.borrow_mut();
        let Some(led) = all.get_mut(&id) else {
            self.watched.borrow_mut().remove(&id);
            return None;
        };
        let ends = self.shard.store.log(id).local_end_offsets()?;
        led.leading.leads_from(ends.log_start.0);
        // A new leader cannot time its stalled predecessor, which never fetches. The controller removes that one once
        // another replica is in sync.
        let is_held_up = || led.leading.has_missed_a_follower(now.saturating_sub(self.thresholds.slow()));
        let returns = |id: &BrokerId| self.follower_watch.standings.borrow().has_served(*id, now) || is_held_up();
        let returning: Vec<BrokerId> = led.leading.candidates(ends.high_watermark.0).filter(returns).collect();
        let standing_of = |follower: BrokerId| {
            let newest =
                led.sessions.iter().rev().find(|session| session.follower.0 == follower && session.fetches(id));
            match (rules.standing_of)(follower) {
                Standing::Healthy => Standing::Healthy,
                Standing::OnProbation if returning.contains(&follower) => Standing::Healthy,
                _ if newest.is_some_and(|session| self.follower_watch.spares(follower, session.disk)) => {
                    Standing::Healthy
                }
                standing => standing,
            }
        };
        let rules = IsrRules { standing_of: &standing_of, ..rules };
        let change = led.leading.due_change(led.end, ends.high_watermark.0, now, rules);
        if led.leading.is_at_rest() {
            led.is_watched = false;
            self.watched.borrow_mut().remove(&id);
        }
        Some((ends, change))
    }

    async fn change_isr(&self, changes: Vec<IsrChange>) {
        if changes.is_empty() {
            return;
        }
        let leader = self.shard.node_id();
        let Some(epoch) = self.shard.image().brokers.get(&leader).map(|broker| broker.epoch) else { return };
        let asked: Vec<(PartitionId, LeaderEpoch)> = changes.iter().map(|c| (c.partition, c.leader_epoch)).collect();
        let outcome = self.shard.controller.submit(Command::AlterIsr { leader, epoch, changes }).await;
        let results = match outcome {
            Ok(Outcome::Partitions(results)) => results,
            Ok(other) => unreachable!("expected the outcome of changed replicas, got {other:?}"),
            Err(error) => vec![Err(error); asked.len()],
        };
        for ((id, epoch), result) in asked.into_iter().zip(results) {
            let Err(CommandError { code, message }) = result else { continue };
            tracing::debug!(partition = %id, "the in-sync replicas stay: {message}");
            if code == ErrorCode::RequestTimedOut {
                // The change may still be made. The next metadata of the partition tell it.
                continue;
            }
            if let Some(led) = self.led.borrow_mut().get_mut(&id).filter(|led| led.leading.epoch() == epoch) {
                let mut standings = self.follower_watch.standings.borrow_mut();
                for follower in led.leading.refused().into_iter().filter(|_| code == ErrorCode::ReplicaNotAvailable) {
                    self.follower_watch.stalled_disks.borrow_mut().remove(&follower.0);
                    standings.refused_by_controller(follower, self.now());
                }
            }
            // Clients need not wait any more for the replicas that were asked for.
            self.move_high_watermark(id);
            self.move_low_watermark(id);
        }
    }
}
