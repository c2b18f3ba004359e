//! What the fetches of its followers prove about the leadership of this shard, while its [lease](crate::leader_lease) does not hold.

use super::Leader;
use crate::Shard;
use crate::leader_lease::IN_DOUBT;
use coreline_cluster::controller::elections::ElectionSettings;
use coreline_config::keys;
use coreline_formats::ids::{BrokerId, PartitionId};
use std::time::Duration;

impl Leader {
    /// Refuses the waiting appends of partitions whose leadership is in doubt. Their producers would wait until their own
    /// timeouts for followers that have another leader.
    pub(crate) fn refuse_in_doubt(&self) {
        let in_doubt: Vec<_> = self.watched.borrow().iter().copied().filter(|id| !self.is_followed(*id)).collect();
        in_doubt.into_iter().for_each(|id| self.shard.store.log(id).refuse_waiting(IN_DOUBT));
    }

    /// Returns true if the leadership of some partition of this shard is [in doubt](crate::leader_lease).
    pub(crate) fn may_be_replaced(&self) -> bool {
        !self.shard.lease.holds(self.shard.runtime.now()) && self.led.borrow().keys().any(|id| !self.is_followed(id))
    }

    /// Returns false if this shard leads a partition, and a replica that can be elected does not fetch it. That replica may
    /// be the new leader.
    pub(crate) fn is_followed(&self, id: PartitionId) -> bool {
        let led = self.led.borrow();
        let now = self.now();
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
fn elects_uncleanly(shard: &Shard, id: PartitionId) -> bool {
    let unclean = shard.config.get(keys::UNCLEAN_LEADER_ELECTION_ENABLE);
    let own = ElectionSettings { unclean, ..ElectionSettings::default() };
    let image = shard.image();
    image.topic_by_id(id.topic).is_some_and(|topic| own.of_topic(&image, topic).unclean)
}
