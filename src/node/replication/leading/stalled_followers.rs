//! Finds followers that stall producers, long before `replica.lag.time.max.ms`. [`coreline_cluster::stalls::slow_follower_detection`] decides.
//!
//! The check visits connections, not partitions, and runs only while records are being replicated.

use super::Leader;
use crate::replication::common::is_in_sync;
use crate::replication::sessions::FollowerSession;
use coreline_cluster::controller::commands::IsrChange;
use coreline_cluster::stalls::Standing;
use coreline_cluster::stalls::slow_follower_detection::Process;
use coreline_formats::ids::{BrokerId, PartitionId};
use std::rc::Rc;
use std::time::Duration;

/// The number of checks within the stall threshold. A stall is noticed at most one check late.
const CHECKS: u32 = 5;

impl Leader {
    /// Notes that there are records for a connection of a follower.
    pub(crate) fn expect_acknowledgement(&self, session: &FollowerSession, now: Duration) {
        // A follower that catches up rests between its requests.
        if session.keeps_up {
            session.acknowledgements.borrow_mut().owe(now);
            if !self.follower_watch.is_due.replace(true) {
                self.follower_watch.became_due.notify_all();
            }
        }
    }

    /// Notes how long the writes of this shard take: a slow leader must not blame its followers.
    pub(crate) fn writes_took(&self, took: Duration, now: Duration) {
        self.follower_watch.standings.borrow_mut().leader_took(took, now);
    }

    /// Checks the followers until the node stops.
    pub(crate) async fn watch_followers(self: Rc<Self>) {
        let watch = &self.follower_watch;
        let interval = self.thresholds.slow() / CHECKS;
        loop {
            while !watch.is_due.replace(false) {
                watch.became_due.notified().await;
            }
            let due = self.now() + interval;
            self.shard.runtime.sleep(interval).await;
            let now = self.now();
            watch.standings.borrow_mut().leader_took(now.saturating_sub(due), now);
            self.check_followers(now);
        }
    }

    fn check_followers(&self, now: Duration) {
        let watch = &self.follower_watch;
        let sessions = self.sessions.all();
        let timed = |session: &Rc<FollowerSession>| (session.follower.0, *session.acknowledgements.borrow());
        let mut stalled: Vec<Process> = Vec::new();
        for session in sessions.values() {
            let Some(since) = session.acknowledgements.borrow().owed_since() else { continue };
            watch.is_due.set(true);
            let all = sessions.values().filter(|other| other.keeps_up).map(timed);
            if !watch.standings.borrow().is_overdue(timed(session), all, now) {
                continue;
            }
            if self.is_awaited(session, since) {
                let mut disks = watch.stalled_disks.borrow_mut();
                let disks = disks.entry(session.follower.0).or_default();
                if !stalled.contains(&session.follower)
                    && watch.standings.borrow().of(session.follower, now) == Standing::Healthy
                {
                    disks.clear();
                }
                disks.insert(session.disk);
                stalled.push(session.follower);
            } else {
                session.acknowledgements.borrow_mut().cancel();
            }
        }
        let new = watch.standings.borrow_mut().set_stalled(&stalled, now);
        if !new.is_empty() {
            self.evict(&new);
        }
    }

    /// Returns true if a partition has waited for a connection since this time. A follower also closes connections that it
    /// no longer needs, without a last request.
    fn is_awaited(&self, session: &Rc<FollowerSession>, since: Duration) -> bool {
        let led = self.led.borrow();
        let waits = |id: &PartitionId| {
            led.get(id).is_some_and(|led| {
                led.sessions.iter().any(|known| Rc::ptr_eq(known, session))
                    && led.leading.has_waited_for(session.follower.0, led.end, since)
            })
        };
        let found = session.awaited_in.get().filter(waits);
        session.awaited_in.set(found.or_else(|| self.watched.borrow().iter().copied().find(waits)));
        session.awaited_in.get().is_some()
    }

    /// Has the ISR checked at once in the partitions that wait for these followers. Idle partitions keep them until their
    /// next write: a brief stall must not rewrite the metadata of all partitions.
    fn evict(&self, followers: &[BrokerId]) {
        let led = self.led.borrow();
        let mut candidates = self.candidates.borrow_mut();
        let has_one = |id: &PartitionId| {
            led.get(id).is_some_and(|led| followers.iter().any(|follower| led.leading.is_in_sync(*follower)))
        };
        candidates.extend(self.watched.borrow().iter().copied().filter(has_one));
        self.isr_due.notify_all();
    }

    /// Notes and logs the stalled followers that these changes remove from an ISR.
    pub(super) fn note_evictions(&self, changes: &[IsrChange]) {
        let mut standings = self.follower_watch.standings.borrow_mut();
        for follower in standings.stalled().collect::<Vec<_>>() {
            let removes = |change: &&IsrChange| {
                is_in_sync(&self.shard, change.partition, follower) && change.isr.iter().all(|(id, _)| *id != follower)
            };
            let partitions = changes.iter().filter(removes).count();
            if partitions > 0 {
                standings.removed(follower, self.now());
                tracing::warn!(
                    partitions,
                    "removing broker {follower} from the ISR: it acknowledges records much later than the other replicas"
                );
            }
        }
    }
}
