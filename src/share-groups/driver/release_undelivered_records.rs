//! What becomes of acquired records once the connection is done with their response.
//!
//! | the response | its records |
//! | --- | --- |
//! | was written while the client was there | count as delivered, and their locks begin |
//! | found the client gone, or was held back for a quota | are available again, and the delivery is not counted |
//! | could not be written | the same, when the session ends |
//!
//! While a quota mutes a connection, the broker reads none of its acknowledgements. All locks of its sessions are extended by
//! that time.

use super::Shares;
use super::messages::{Settlement, ShareMessage};
use coreline_formats::ids::PartitionId;
use coreline_formats::protocol::share::Acquired;
use coreline_node::net::share_session::SessionKey;
use coreline_shards::ShardId;
use std::collections::BTreeMap;
use std::time::Duration;

impl Shares {
    /// Tells the shards of a session's partitions about a response. It waits until the messages are queued, so that the next
    /// request of the session, or its end, does not overtake them.
    pub(crate) async fn settle(
        &self,
        session: &SessionKey,
        records: Vec<(PartitionId, Vec<Acquired>)>,
        is_sent: bool,
        muted_for: Duration,
    ) {
        let muted_ms = i64::try_from(muted_for.as_millis()).unwrap_or(i64::MAX);
        let mut by_shard = BTreeMap::<ShardId, Vec<_>>::new();
        if muted_ms > 0 {
            by_shard.extend((0..self.shard.shards).map(|shard| (ShardId(shard as u16), Vec::new())));
        }
        for (id, acquired) in records {
            // The locks of a partition that has left this broker are gone.
            if let Ok(shard) = self.shard_of(id) {
                by_shard.entry(shard).or_default().push((id, acquired));
            }
        }
        for (shard, records) in by_shard {
            let settlement = Settlement { session: session.clone(), records, is_sent, muted_ms };
            if shard == self.shard.id {
                self.settle_here(&settlement);
            } else {
                self.shard.post_feature(shard, ShareMessage::Settle(settlement)).await;
            }
        }
    }

    pub(super) fn settle_here(&self, Settlement { session, records, is_sent, muted_ms }: &Settlement) {
        let now_ms = self.now_ms();
        for (id, acquired) in records {
            let Some(queue) = self.find(&session.group, *id).filter(|queue| queue.has_session(session)) else {
                continue;
            };
            if *is_sent {
                self.update(&queue, |state| {
                    state.sent(now_ms, &session.member, acquired);
                    queue.arm(now_ms + state.settings.lock_duration_ms);
                });
            } else {
                // The stored state does not count the deliveries of held records, so it stays the same.
                self.update(&queue, |state| state.recall(&session.member, acquired));
                self.wake_next(&queue);
            }
        }
        if *muted_ms > 0 {
            let queues = self.queues.borrow();
            let of_group = queues.values().filter_map(|groups| groups.get(&session.group));
            for queue in of_group.filter(|queue| queue.has_session(session)) {
                self.update(queue, |state| state.postpone(&session.member, *muted_ms));
            }
        }
    }
}
