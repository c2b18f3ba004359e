//! Fetches the partitions in which this broker is far behind, on a connection of their own. What it takes, and when it
//! rests, is decided by [`coreline_cluster::replication::catching_up`].

use super::{End, Fetcher, Follower, Purpose, Terms};
use crate::peers::Connection;
use crate::replication::common::{LeaderCore, is_in_sync, setting};
use crate::replication::throttles::ASKED_EVERY;
use coreline_balancer::move_rate_controller;
use coreline_cluster::controller::PartitionImage;
use coreline_cluster::replication::catching_up::{Behind, Urgency, is_behind};
use coreline_cluster::replication::following::LogEnd;
use coreline_formats::ids::PartitionId;
use coreline_io::Runtime;
use coreline_store::LeadingGap;
use futures_util::future::select;
use std::pin::pin;
use std::rc::Rc;
use std::time::Duration;

/// Added to the number of the core in the number of a session. Cores are counted in 16 bits.
const SESSIONS_FROM: i32 = 1 << 16;
/// The longest time for which the leader may wait with an answer. Partitions that join meanwhile wait, too.
const WAIT_MS_MAX: i32 = 100;
/// The topic of a schema registry. Kafka does not know it as an internal one.
const SCHEMAS_TOPIC: &str = "_schemas";

/// Who limits the bytes of a partition that this broker fetches.
#[derive(Clone, Copy, Default)]
struct Throttled {
    by_leader: bool,
    by_follower: bool,
    by_balancer: bool,
}

impl Throttled {
    const fn is_limited(self) -> bool {
        self.by_leader || self.by_follower || self.by_balancer
    }
}

impl<R: Runtime> Follower<R> {
    /// Fetches a few partitions at a time on one connection, until none is far behind any more.
    pub(super) async fn catch_up_on(self: &Rc<Self>, fetcher: &Fetcher, connection: &Connection<R>) -> Result<(), End> {
        fetcher.following.borrow_mut().begin();
        while !fetcher.is_empty() && !connection.is_used_up() {
            let joined = fetcher.joined.notified();
            if self.paced_rate(fetcher) == Some(0) {
                select(joined, pin!(self.shard.runtime.sleep(move_rate_controller::PERIOD / 2))).await;
                continue;
            }
            let throttled_for = self.take_turns(fetcher);
            if fetcher.following.borrow().is_empty() {
                select(joined, pin!(self.shard.runtime.sleep(throttled_for))).await;
                continue;
            }
            let begun = self.now();
            let response = self.request(fetcher, connection, 0, self.catch_up_terms(fetcher)).await?;
            match self.receive(fetcher, response, LeadingGap::Accept).await {
                Err(End::Moved) => {
                    fetcher.following.borrow_mut().begin();
                    continue;
                }
                commit => self.finish(fetcher, commit?.await),
            }
            let rest = self.rest_after(fetcher, self.now().saturating_sub(begun));
            if !rest.is_zero() {
                // Producers may wait for a partition that joins.
                select(fetcher.joined.notified(), pin!(self.shard.runtime.sleep(rest))).await;
            }
        }
        Ok(())
    }

    fn rest_after(&self, fetcher: &Fetcher, took: Duration) -> Duration {
        let leaders = self.leaders_to_catch_up_with();
        let mut behind = fetcher.behind.borrow_mut();
        let (rest, bytes) = (behind.rest_after(took, leaders), behind.take_bytes());
        if behind.is_paced() { rest.max(self.shard.move_pace.copied(bytes, self.shard.runtime.now())) } else { rest }
    }

    /// Returns the rate that the balancer has set, if it applies to this connection.
    fn paced_rate(&self, fetcher: &Fetcher) -> Option<u64> {
        self.shard.move_pace.rate(self.shard.runtime.now()).filter(|_| fetcher.behind.borrow().is_paced())
    }

    /// Asks the leader for the partitions whose turn it is. Returns how long the throttle holds back others.
    fn take_turns(&self, fetcher: &Fetcher) -> Duration {
        let throttled_for = self.throttles.borrow().fetched.wait(self.now()).min(ASKED_EVERY);
        let (mut behind, mut following) = (fetcher.behind.borrow_mut(), fetcher.following.borrow_mut());
        if !throttled_for.is_zero() {
            for id in behind.hold_back() {
                following.remove(id);
            }
        }
        while let Some((id, end)) = behind.next_turn(throttled_for.is_zero()) {
            following.put(id, end);
        }
        throttled_for
    }

    /// Returns the number of leaders' cores with partitions in which this core is far behind.
    fn leaders_to_catch_up_with(&self) -> u32 {
        let fetchers = self.fetchers.borrow();
        let behind = fetchers.values().filter(|fetcher| fetcher.purpose == Purpose::CatchUp && !fetcher.is_empty());
        u32::try_from(behind.count()).unwrap_or(u32::MAX)
    }

    fn catch_up_terms(&self, fetcher: &Fetcher) -> Terms {
        let (all, part) = (self.response_bytes_max(), setting(&self.shard, "replica.fetch.max.bytes"));
        let paced =
            self.paced_rate(fetcher).and_then(|rate| i32::try_from(move_rate_controller::response_bytes(rate)).ok());
        let part = part.min(paced.unwrap_or(part));
        Terms {
            session: SESSIONS_FROM + i32::from(self.shard.id.0),
            max_wait_ms: setting(&self.shard, "replica.fetch.wait.max.ms").min(WAIT_MS_MAX),
            // Clients of both brokers wait while a large answer is read, sent and written.
            max_bytes: if fetcher.behind.borrow().is_in_sync() { all } else { all.min(part) },
            lag_bytes_max: -1,
        }
    }

    /// Begins to fetch a partition from this position on. A throttled one begins as if it were far behind, because
    /// nobody limits what the other connection brings.
    pub(super) fn begin(self: &Rc<Self>, id: PartitionId, leader: LeaderCore, end: LogEnd, purpose: Purpose) {
        if purpose == Purpose::CatchUp || self.throttled(id, leader).is_limited() {
            self.catch_up(id, leader, end, u64::MAX);
            self.fetcher(leader, Purpose::CatchUp).joined.notify_all();
        } else {
            self.keep_up(id, leader, end);
        }
    }

    /// Goes on with a partition after an answer that had this many bytes of it, and left others: on the connection that
    /// suits how far it is behind.
    pub(super) fn go_on(
        self: &Rc<Self>,
        fetcher: &Fetcher,
        id: PartitionId,
        end: LogEnd,
        (taken, lag_bytes): (u64, u64),
    ) {
        let throttled = self.throttled(id, fetcher.leader);
        if throttled.by_follower {
            self.throttles.borrow().fetched.book(self.now(), taken);
        }
        // The next position may be told on the other connection.
        fetcher.following.borrow_mut().remove(id);
        fetcher.behind.borrow_mut().answered(id, taken, lag_bytes);
        let part = setting(&self.shard, "replica.fetch.max.bytes").unsigned_abs();
        if is_behind(lag_bytes, part.into(), throttled.is_limited()) {
            if taken > 0 {
                self.setbacks.lags((id, || self.shard.image().partition_name(id)), lag_bytes, self.now());
            }
            self.catch_up(id, fetcher.leader, end, lag_bytes);
            if fetcher.purpose == Purpose::KeepUp {
                self.fetcher(fetcher.leader, Purpose::CatchUp).joined.notify_all();
            }
        } else {
            fetcher.behind.borrow_mut().remove(id);
            self.setbacks.caught_up(id);
            self.keep_up(id, fetcher.leader, end);
        }
    }

    /// Lets a partition that is far behind wait for its turn.
    fn catch_up(self: &Rc<Self>, id: PartitionId, leader: LeaderCore, end: LogEnd, lag_bytes: u64) {
        let Throttled { by_leader, by_follower, by_balancer } = self.throttled(id, leader);
        let behind = Behind {
            end,
            urgency: if by_balancer { Urgency::Paced } else { self.urgency(id) },
            is_throttled: by_follower,
            is_throttled_by_leader: by_leader,
            lag_bytes,
        };
        self.fetcher(leader, Purpose::CatchUp).behind.borrow_mut().put(id, behind);
    }

    fn urgency(&self, id: PartitionId) -> Urgency {
        if is_in_sync(&self.shard, id, self.shard.node_id()) {
            return Urgency::InSync;
        }
        let image = self.shard.image();
        let topic = image.topic_by_id(id.topic);
        let is_internal = topic.is_some_and(|topic| topic.internal || &*topic.name == SCHEMAS_TOPIC);
        if is_internal { Urgency::Internal } else { Urgency::Other }
    }

    /// Returns who limits the bytes of a partition that this broker fetches: nobody while it is in sync.
    fn throttled(&self, id: PartitionId, leader: LeaderCore) -> Throttled {
        let (throttles, me) = (self.throttles.borrow(), self.shard.node_id());
        let (by_leader, by_follower) =
            (throttles.hold_for_leader(id, leader.broker), throttles.hold_for_follower(id, me));
        // The rate is looked at first: without one, this costs a follower next to nothing.
        let by_balancer = self.shard.move_pace.is_valid(|| self.shard.runtime.now()) && self.is_paced_move(id);
        let throttled = Throttled { by_leader, by_follower, by_balancer };
        if throttled.is_limited() && !is_in_sync(&self.shard, id, me) { throttled } else { Throttled::default() }
    }

    /// Returns true if the balancer adds a replica on this broker, and the partition does not lack one meanwhile.
    fn is_paced_move(&self, id: PartitionId) -> bool {
        let image = self.shard.image();
        let is_added = |partition: &PartitionImage| {
            let is_complete =
                partition.replicas.iter().all(|b| partition.adding.contains(b) || partition.isr.contains(b));
            is_complete && partition.adding.contains(&self.shard.node_id())
        };
        image.balancing.moves.get(&id).is_some_and(|own| own.reason.is_paced())
            && image.partition(id).is_some_and(is_added)
    }
}
