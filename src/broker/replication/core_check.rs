//! This shard's part of the node's regular check for stalls, and what its followers prove about its leadership.

use super::Replication;
use super::following::Purpose;
use crate::Shard;
use crate::lease::IN_DOUBT;
use coreline_cluster::controller::elections::ElectionSettings;
use coreline_cluster::stalls::self_check::CoreSample;
use coreline_config::DynamicValues;
use coreline_formats::ids::{BrokerId, PartitionId};
use coreline_io::{Monotonic, Runtime};
use std::time::Duration;

impl<R: Runtime> Replication<R> {
    /// Takes over the node's lease, if it has one yet, and returns what this shard has measured since the last check.
    pub fn check(&self, lease: Option<Monotonic>) -> CoreSample {
        let (shard, now) = (&self.shard, self.shard.runtime.now());
        lease.into_iter().for_each(|until| shard.lease.renew(until));
        if !shard.lease.holds(now) {
            // Producers would wait until their own timeouts for followers that have another leader.
            let in_doubt: Vec<_> = self.watched.borrow().iter().copied().filter(|id| !self.is_followed(*id)).collect();
            in_doubt.into_iter().for_each(|id| shard.store.refuse_waiting(id, IN_DOUBT));
        }
        let writes = shard.store.write_times().map(|times| times.sample(now.since_start())).unwrap_or_default();
        self.follower_watch.standings.borrow_mut().leader_took(writes.finished, now.since_start());
        let fetchers = self.fetchers.borrow();
        let keeping_up = fetchers.values().filter(|fetcher| fetcher.purpose == Purpose::KeepUp && !fetcher.is_empty());
        let silent = keeping_up.filter(|fetcher| fetcher.silence(now) > self.silence_max);
        CoreSample { writes, silent_leaders: silent.map(|f| (f.leader.broker, f.leader.core)).collect() }
    }

    /// Returns true if the leadership of some partition of this shard is [in doubt](crate::lease).
    #[must_use]
    pub fn may_be_replaced(&self) -> bool {
        !self.shard.lease.holds(self.shard.runtime.now()) && self.led.borrow().keys().any(|id| !self.is_followed(*id))
    }

    /// Returns false if this shard leads a partition, and a replica that can be elected does not fetch it. That replica may
    /// be the new leader.
    pub(super) fn is_followed(&self, id: PartitionId) -> bool {
        let (led, now) = (self.led.borrow(), self.now());
        let Some(led) = led.get(&id) else { return true };
        let is_recent = |heard: Duration| now.saturating_sub(heard) <= self.followed_within;
        let fetches = |follower: BrokerId| {
            let mut sessions = led.sessions.iter().filter(|session| session.follower.0 == follower);
            sessions.any(|session| session.fetches(id) && is_recent(session.heard.get()))
        };
        !led.leading.may_be_replaced(fetches, || elects_uncleanly(&self.shard, id))
    }
}

/// Returns true if any replica of a partition can be elected. The file of this node stands for those of the controllers.
fn elects_uncleanly<R: Runtime>(shard: &Shard<R>, id: PartitionId) -> bool {
    let unclean = shard.config.flag(DynamicValues::default(), "unclean.leader.election.enable");
    let (own, image) = (ElectionSettings { unclean, ..ElectionSettings::default() }, shard.image());
    image.topic_by_id(id.topic).is_some_and(|topic| own.of_topic(&image, topic).unclean)
}
