//! Fetches the partitions in which this broker is far behind, on a connection of their own. What it takes, and when it
//! rests, is decided by [`coreline_cluster::replication::catching_up`].
//!
//! It works in rounds. A round has several requests, whose responses continue each other. Beside light clients it has one, unless
//! the [link is long](coreline_cluster::replication::high_latency_links), and a rest follows. Partitions change their turns and
//! connections only between rounds.

use super::states::FollowState;
use super::{Disconnect, Fetcher, Follower, Purpose, Received, RequestOptions};
use crate::peers::Connection;
use crate::replication::common::{LeaderCore, is_in_sync};
use crate::replication::throttles::ASKED_EVERY;
use coreline_cluster::controller::PartitionImage;
use coreline_cluster::controller::default_replicas::is_growing;
use coreline_cluster::replication::backlog;
use coreline_cluster::replication::catching_up::{Behind, Urgency, is_behind};
use coreline_cluster::replication::following::LogEnd;
use coreline_cluster::replication::high_latency_links::Link;
use coreline_formats::ids::PartitionId;
use coreline_formats::log::schema_ids::is_registry_topic;
use coreline_formats::protocol::replica_fetch::{ONLY_LIGHT, STREAMING};
use coreline_pacing::move_rate;
use coreline_store::LeadingGap;
use futures_util::future::select;
use std::collections::BTreeMap;
use std::collections::btree_map::Entry;
use std::pin::pin;
use std::rc::Rc;
use std::time::Duration;

/// Added to the number of the core in the number of a session. Cores are counted in 16 bits.
const SESSIONS_FROM: i32 = 1 << 16;
/// The longest time for which the leader may wait with an answer. Partitions that join meanwhile wait, too.
const WAIT_MS_MAX: i32 = 100;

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

/// The requests that are sent together.
#[derive(Clone, Copy)]
struct Round {
    requests: usize,
    version: i16,
    options: RequestOptions,
}

/// Adds what a later response of a round has of a partition.
fn add_later(earlier: &mut Received, later: Received) {
    let has_lag = later.taken > 0 || later.fetched.lag_bytes >= 0;
    let lag_bytes = if has_lag { later.fetched.lag_bytes } else { earlier.fetched.lag_bytes };
    earlier.fetched = later.fetched;
    earlier.fetched.lag_bytes = lag_bytes;
    earlier.taken += later.taken;
    earlier.commit = later.commit.or(earlier.commit.take());
}

impl Follower {
    /// Fetches a few partitions at a time on one connection, until none is far behind any more.
    pub(super) async fn catch_up_on(
        self: &Rc<Self>,
        fetcher: &Fetcher,
        connection: &Connection,
    ) -> Result<(), Disconnect> {
        fetcher.following.borrow_mut().begin();
        let mut link = Link::default();
        let mut version = 0;
        while !fetcher.is_empty() && !connection.is_used_up() {
            let joined = fetcher.joined.notified();
            if self.paced_rate(fetcher) == Some(0) {
                select(joined, pin!(self.shard.runtime.sleep(move_rate::PERIOD / 2))).await;
                continue;
            }
            let throttled_for = self.take_turns(fetcher);
            if fetcher.following.borrow().is_empty() {
                select(joined, pin!(self.shard.runtime.sleep(throttled_for))).await;
                continue;
            }
            // Before the round: afterwards, its partitions no longer have their turns.
            let streams = self.may_stream(fetcher);
            let round = self.next_round(fetcher, &link, version, streams);
            if std::mem::replace(&mut version, round.version) != round.version {
                fetcher.following.borrow_mut().begin();
            }
            let begun = self.now();
            let mut received = BTreeMap::new();
            let largest = self.fetch_round(fetcher, connection, round, &mut received).await;
            // Also after a failure: these records are committed.
            self.finish(fetcher, received.into_values().collect());
            let took = self.now().saturating_sub(begun);
            match largest {
                Err(Disconnect::Moved) => {
                    fetcher.following.borrow_mut().begin();
                    continue;
                }
                largest => link.round_ended(took, largest?),
            }
            let rest = self.rest_after(fetcher, took, link.round_trip(), streams);
            if !rest.is_zero() {
                // Producers may wait for a partition that joins.
                select(fetcher.joined.notified(), pin!(self.shard.runtime.sleep(rest))).await;
            }
        }
        Ok(())
    }

    /// Returns true if no rate applies, and no light client would wait behind the records on this broker. The leader's clients have
    /// its read budget.
    fn may_stream(&self, fetcher: &Fetcher) -> bool {
        !fetcher.behind.borrow().is_limited() && !self.shard.store.has_light_clients(self.shard.runtime.now())
    }

    /// Plans the next round of a session that has `version` so far.
    fn next_round(&self, fetcher: &Fetcher, link: &Link, version: i16, streams: bool) -> Round {
        let options = self.catch_up_options(fetcher);
        if link.needs_probe() {
            return Round {
                requests: 1,
                version,
                options: RequestOptions { max_wait_ms: 0, max_bytes: ONLY_LIGHT, ..options },
            };
        }
        let bytes = options.max_bytes.unsigned_abs() as usize;
        let bytes_max = self.response_bytes_max().unsigned_abs() as usize;
        let requests = if streams { link.streamed_requests(bytes, bytes_max) } else { link.requests(bytes, bytes_max) };
        // Throttles are checked between rounds.
        if requests == 1 || fetcher.behind.borrow().is_limited() {
            return Round { requests: 1, version: 0, options };
        }
        // The last request would wait if the others have brought everything.
        Round { requests, version: STREAMING, options: RequestOptions { max_wait_ms: 0, ..options } }
    }

    /// Sends the requests of a round, and commits their responses one after the other. Returns the size of the largest one.
    async fn fetch_round(
        self: &Rc<Self>,
        fetcher: &Fetcher,
        connection: &Connection,
        Round { requests, version, options }: Round,
        all: &mut BTreeMap<PartitionId, Received>,
    ) -> Result<usize, Disconnect> {
        let responses: Vec<_> = (0..requests).map(|_| self.request(fetcher, connection, version, options)).collect();
        let mut largest = 0;
        for response in responses {
            let response = response.await?;
            largest = largest.max(response.partitions.iter().map(|fetched| fetched.records.len()).sum());
            // A gap is one of compaction. A partition whose records were not committed is no longer fetched, and is not asked
            // for again before the next round.
            for received in self.receive(fetcher, response, LeadingGap::Accept).await?.await {
                if matches!(received.commit, Some(Err(_))) {
                    self.finish(fetcher, vec![received]);
                    continue;
                }
                match all.entry(received.id) {
                    Entry::Occupied(earlier) => add_later(earlier.into_mut(), received),
                    Entry::Vacant(first) => _ = first.insert(received),
                }
            }
        }
        Ok(largest)
    }

    /// Returns the rest after a round. Its round trip was no work for either broker, and the next one is a rest, too.
    fn rest_after(&self, fetcher: &Fetcher, took: Duration, round_trip: Duration, streams: bool) -> Duration {
        let leaders = self.leaders_to_catch_up_with();
        let mut behind = fetcher.behind.borrow_mut();
        let rest = behind.rest_after(took.saturating_sub(round_trip), leaders).saturating_sub(round_trip);
        let rest = if streams { Duration::ZERO } else { rest };
        let bytes = behind.take_bytes();
        if behind.is_paced() { rest.max(self.shard.move_pace.copied(bytes, self.shard.runtime.now())) } else { rest }
    }

    /// Returns the rate that the balancer has set, if it applies to this connection.
    fn paced_rate(&self, fetcher: &Fetcher) -> Option<u64> {
        self.shard.move_pace.rate(self.shard.runtime.now()).filter(|_| fetcher.behind.borrow().is_paced())
    }

    /// Asks the leader for the partitions whose turn it is. Returns how long the throttle holds back others.
    fn take_turns(&self, fetcher: &Fetcher) -> Duration {
        let throttled_for = self.throttles.borrow().fetched.wait(self.now()).min(ASKED_EVERY);
        let mut behind = fetcher.behind.borrow_mut();
        let mut following = fetcher.following.borrow_mut();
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

    fn catch_up_options(&self, fetcher: &Fetcher) -> RequestOptions {
        let all = self.response_bytes_max();
        let part = self.settings.partition_bytes;
        let paced = self.paced_rate(fetcher).and_then(|rate| i32::try_from(move_rate::response_bytes(rate)).ok());
        let part = part.min(paced.unwrap_or(part));
        RequestOptions {
            session: SESSIONS_FROM + i32::from(self.shard.id.0),
            max_wait_ms: self.settings.wait_ms.min(WAIT_MS_MAX),
            // Clients of both brokers wait while a large answer is read, sent and written.
            max_bytes: if fetcher.behind.borrow().is_in_sync() { all } else { all.min(part) },
            lag_bytes_max: -1,
        }
    }

    /// Begins to fetch a partition from this position on. A throttled one begins as if it were far behind, because
    /// nobody limits what the other connection brings.
    pub(super) fn begin(
        self: &Rc<Self>,
        id: PartitionId,
        leader: LeaderCore,
        from: FollowState,
        end: LogEnd,
        purpose: Purpose,
    ) {
        if purpose == Purpose::CatchUp || self.throttled(id, leader).is_limited() {
            self.catch_up(id, from, self.behind(id, leader, end, u64::MAX));
        } else {
            self.keep_up(id, from, end);
        }
    }

    /// Puts a partition on the connection that suits how far it is behind, after a response that had `taken` bytes of it and
    /// left `lag_bytes`.
    pub(super) fn choose_connection(
        self: &Rc<Self>,
        fetcher: &Fetcher,
        id: PartitionId,
        end: LogEnd,
        taken: u64,
        lag_bytes: u64,
    ) {
        let throttled = self.throttled(id, fetcher.leader);
        if throttled.by_follower {
            self.throttles.borrow().fetched.book(self.now(), taken);
        }
        fetcher.behind.borrow_mut().answered(id, taken, lag_bytes);
        let part = u64::from(self.part_bytes());
        let is_behind = is_behind(lag_bytes, part, throttled.is_limited());
        let has_backlog = match is_behind {
            true => is_in_sync(&self.shard, id, self.shard.node_id()),
            false => backlog::is_busy(taken, part) && !throttled.is_limited(),
        };
        let from = FollowState::Fetched(fetcher.purpose);
        if has_backlog && self.followed.borrow().get(id).is_some_and(|followed| !followed.has_gap) {
            self.stuck_followers.caught_up(id);
            self.stream_backlog(id, from, end);
        } else if !is_behind {
            self.stuck_followers.caught_up(id);
            self.followed.borrow_mut().set_gap(id, false);
            self.keep_up(id, from, end);
        } else {
            if taken > 0 {
                self.stuck_followers.lags(id, || self.shard.image().partition_name(id), lag_bytes, self.now());
            }
            self.catch_up(id, from, self.behind(id, fetcher.leader, end, lag_bytes));
        }
    }

    /// Returns what decides the turns of a partition that is far behind.
    fn behind(&self, id: PartitionId, leader: LeaderCore, end: LogEnd, lag_bytes: u64) -> Behind {
        let Throttled { by_leader, by_follower, by_balancer } = self.throttled(id, leader);
        Behind {
            end,
            urgency: if by_balancer { Urgency::Paced } else { self.urgency(id) },
            is_throttled: by_follower,
            is_throttled_by_leader: by_leader,
            lag_bytes,
        }
    }

    fn urgency(&self, id: PartitionId) -> Urgency {
        if is_in_sync(&self.shard, id, self.shard.node_id()) {
            return Urgency::InSync;
        }
        let image = self.shard.image();
        let topic = image.topic_by_id(id.topic);
        let is_internal = topic.is_some_and(|topic| topic.internal || is_registry_topic(&topic.name));
        if is_internal { Urgency::Internal } else { Urgency::Other }
    }

    /// Returns who limits the bytes of a partition that this broker fetches: nobody while it is in sync.
    fn throttled(&self, id: PartitionId, leader: LeaderCore) -> Throttled {
        let throttles = self.throttles.borrow();
        let me = self.shard.node_id();
        let by_leader = throttles.hold_for_leader(id, leader.broker);
        let by_follower = throttles.hold_for_follower(id, me);
        // The rate is looked at first: without one, this costs a follower next to nothing.
        let by_balancer = self.shard.move_pace.is_valid(|| self.shard.runtime.now()) && self.is_paced_move(id);
        let throttled = Throttled { by_leader, by_follower, by_balancer };
        if throttled.is_limited() && !is_in_sync(&self.shard, id, me) { throttled } else { Throttled::default() }
    }

    /// Returns true if a paced move or a growing topic adds a replica on this broker, and the partition lacks none meanwhile.
    fn is_paced_move(&self, id: PartitionId) -> bool {
        let image = self.shard.image();
        let is_added = |partition: &PartitionImage| {
            let is_complete =
                partition.replicas.iter().all(|b| partition.adding.contains(b) || partition.isr.contains(b));
            is_complete && partition.adding.contains(&self.shard.node_id())
        };
        let is_own = image.balancing.moves.get(&id).is_some_and(|own| own.reason.is_paced());
        image.partition(id).is_some_and(|partition| (is_own || is_growing(id.topic, partition)) && is_added(partition))
    }
}
