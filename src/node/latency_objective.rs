//! Runs the [latency objective](coreline_pacing::fair_share::objective): measures light producers, and throttles heavy ones.
//!
//! Both may be on different cores. Each shard counts by itself, and adds its counts to those of the node twice per period. The
//! shard that finds a period over decides. No shard waits for another one, and no timer runs.

use coreline_formats::cold::Order;
use coreline_formats::protocol::describe_objective::{DescribeObjectiveResponse, ThrottledRow};
use coreline_io::Monotonic;
use coreline_pacing::fair_share::load_meter::{Bucket, LIGHT_BYTES_PER_SECOND};
use coreline_pacing::fair_share::objective::{Objective, Observed, PERIOD, State};
use std::cell::RefCell;
use std::cmp::Reverse;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;

/// Clients are told milliseconds. A shorter wait is added to the next one.
const WAIT_MIN: Duration = Duration::from_millis(1);
/// The interval at which shards and connections report.
const REPORT_EVERY: Duration = PERIOD.checked_div(2).expect("not 0");
/// The most throttled clients that are named.
const NAMED_MAX: usize = 10;
/// A client is named for this long after it was last throttled: longer than the usual interval of scrapes.
const NAMED_FOR: Duration = Duration::from_secs(30);
/// Longer client ids are cut off there.
const NAME_BYTES_MAX: usize = 200;

/// What a connection has produced as a heavy client.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct HeavyUse {
    bucket: Bucket,
    /// The start of the current measurement of its rate.
    since: Monotonic,
    bytes: usize,
    was_throttled: bool,
}

/// The objective of a node. All its shards have a clone.
#[derive(Clone, Debug)]
pub struct NodeObjective(Arc<Shared>);

#[derive(Debug)]
struct Shared {
    objective: Duration,
    /// The limit of a heavy connection in bytes per second; 0 if there is none.
    limit: AtomicU64,
    /// Only ever tried, so that a stopped core delays nobody.
    decisions: Mutex<Decisions>,
}

#[derive(Debug, Default)]
struct Decisions {
    controller: Objective,
    period: Counts,
    total: Observed,
}

/// What has happened since some time.
#[derive(Debug, Default)]
struct Counts {
    since: Monotonic,
    observed: Observed,
    /// The heaviest throttled clients, and when each was last throttled.
    throttled: Vec<(ThrottledRow, Monotonic)>,
}

impl Counts {
    fn name(&mut self, client: ThrottledRow, now: Monotonic) {
        let is_same = |row: &ThrottledRow| {
            (&row.principal, &row.client_id, &row.host) == (&client.principal, &client.client_id, &client.host)
        };
        self.throttled.retain(|(row, at)| !is_same(row) && now.since(*at) < NAMED_FOR);
        self.throttled.push((client, now));
        self.throttled.order_by_key(|(row, _)| Reverse(row.bytes_per_second));
        self.throttled.truncate(NAMED_MAX);
    }
}

impl NodeObjective {
    /// Creates the objective of a node that has just started.
    pub fn new(objective: Duration) -> Self {
        Self(Arc::new(Shared { objective, limit: AtomicU64::new(0), decisions: Mutex::default() }))
    }

    /// Takes over the counts of a shard, unless another shard is doing the same.
    fn report(&self, counts: &mut Counts, now: Monotonic) {
        let Ok(mut decisions) = self.0.decisions.try_lock() else { return };
        let Decisions { controller, period, total } = &mut *decisions;
        let Counts { observed, throttled, .. } = std::mem::replace(counts, Counts { since: now, ..Counts::default() });
        period.observed.add(observed);
        total.add(observed);
        throttled.into_iter().for_each(|(client, at)| period.name(client, at));
        if now.since(period.since) < PERIOD {
            return;
        }
        let before = controller.state(now.since_start());
        controller.decide(now.since_start(), std::mem::take(&mut period.observed));
        period.since = now;
        let state = controller.state(now.since_start());
        self.0.limit.store(state.limit().unwrap_or(0), Ordering::Relaxed);
        if state == State::Unreachable && before != state {
            tracing::warn!(
                "cannot meet coreline.latency.objective.ms={}, even with heavy producers throttled: the disk, the network or \
                 other replicas are too slow. Run 'coreline latency' to see which, or increase the objective",
                self.0.objective.as_millis()
            );
        }
    }
}

/// The part of one shard in the objective of its node.
#[derive(Debug)]
pub struct ShardObjective {
    node: NodeObjective,
    counts: RefCell<Counts>,
    /// The last description, for when another shard has the lock.
    described: RefCell<DescribeObjectiveResponse>,
}

impl ShardObjective {
    /// Creates the part of a shard.
    pub fn new(node: NodeObjective) -> Self {
        Self { node, counts: RefCell::default(), described: RefCell::default() }
    }

    /// Counts a Produce request of a light client that has arrived at `began`, and is answered now.
    pub(crate) fn light_answered(&self, began: Monotonic, now: Monotonic) {
        let late = u64::from(now.since(began) > self.node.0.objective);
        self.count(now, Observed { requests: 1, late, ..Observed::default() });
    }

    /// Counts a Produce request of a heavy client. Returns how long its connection must wait before the next one.
    pub(crate) fn heavy_arrived(
        &self,
        used: &mut HeavyUse,
        client: impl FnOnce() -> ThrottledRow,
        bytes: usize,
        now: Monotonic,
    ) -> Option<Duration> {
        let limit = Some(self.node.0.limit.load(Ordering::Relaxed)).filter(|limit| *limit > 0);
        // A request waits for those before it, not for itself: a connection below the limit is never throttled.
        let wait = limit.and_then(|limit| {
            let owed = used.bucket.add(now.since_start(), 0, limit);
            used.bucket.add(now.since_start(), bytes, limit);
            (owed >= WAIT_MIN).then_some(owed)
        });
        used.bytes += bytes;
        used.was_throttled |= wait.is_some();
        let time = now.since(used.since);
        if time >= REPORT_EVERY {
            let rate = (used.bytes as f64 / time.as_secs_f64()) as u64;
            if used.was_throttled {
                let mut client = ThrottledRow { bytes_per_second: rate.cast_signed(), ..client() };
                for name in [&mut client.client_id, &mut client.principal] {
                    name.truncate(name.floor_char_boundary(NAME_BYTES_MAX));
                }
                self.counts.borrow_mut().name(client, now);
            }
            // A client with rare large requests could not be throttled.
            let heaviest_bytes_per_second = if rate > LIGHT_BYTES_PER_SECOND / 2 { rate } else { 0 };
            self.count(now, Observed { heaviest_bytes_per_second, ..Observed::default() });
            *used = HeavyUse { bucket: used.bucket, since: now, ..HeavyUse::default() };
        }
        wait
    }

    fn count(&self, now: Monotonic, observed: Observed) {
        let mut counts = self.counts.borrow_mut();
        counts.observed.add(observed);
        if now.since(counts.since) >= REPORT_EVERY {
            self.node.report(&mut counts, now);
        }
    }

    /// Returns the state of the node's objective, without the fields about the disk.
    pub fn describe(&self, now: Monotonic) -> DescribeObjectiveResponse {
        let mut described = self.described.borrow_mut();
        if let Ok(decisions) = self.node.0.decisions.try_lock() {
            let state = decisions.controller.state(now.since_start());
            let recent = decisions.period.throttled.iter().filter(|(_, at)| now.since(*at) < NAMED_FOR);
            described.state = state.number() as i8;
            described.limit_bytes_per_second = state.limit().unwrap_or(0).cast_signed();
            described.requests = decisions.total.requests.cast_signed();
            described.late_requests = decisions.total.late.cast_signed();
            described.throttled = recent.map(|(client, _)| client.clone()).collect();
        }
        let objective_nanos = i64::try_from(self.node.0.objective.as_nanos()).unwrap_or(i64::MAX);
        DescribeObjectiveResponse { objective_nanos, ..described.clone() }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn ms(ms: u64) -> Monotonic {
        Monotonic::default().plus(Duration::from_millis(ms))
    }

    #[test]
    fn late_requests_on_one_shard_throttle_the_heaviest_clients_of_another() {
        let node = NodeObjective::new(Duration::from_millis(2));
        let (first, second) = (ShardObjective::new(node.clone()), ShardObjective::new(node));
        let client = |id: &'static str| move || ThrottledRow { client_id: id.repeat(300), ..ThrottledRow::default() };
        let (mut heaviest, mut modest, mut next, mut sent) = (HeavyUse::default(), HeavyUse::default(), 0, 0);
        for now in 1..10_000 {
            // The light client is late whenever the other one sends faster than 1 MiB in 5 ms.
            let is_crowded = first.describe(ms(now)).limit_bytes_per_second.cast_unsigned().wrapping_sub(1) > 200 << 20;
            first.light_answered(ms(now - 1), ms(now + if is_crowded && now % 20 == 0 { 5 } else { 0 }));
            if now >= next {
                let wait = second.heavy_arrived(&mut heaviest, client("é"), 1 << 20, ms(now));
                next = now + wait.map_or(1, |wait| wait.as_millis() as u64);
                sent += u64::from(now >= 5_000);
            }
            if now % 50 == 0 {
                assert_eq!(second.heavy_arrived(&mut modest, client("m"), 1 << 20, ms(now)), None);
            }
        }
        assert!((140..230).contains(&(sent / 5)), "{} MiB/s", sent / 5);
        let found = first.describe(ms(10_000));
        let names: Vec<&str> = found.throttled.iter().map(|client| &*client.client_id).collect();
        assert_eq!((found.state, names), (1, vec![&*"é".repeat(100)]));
        assert!(found.late_requests * 100 < found.requests, "{found:?}");
        let later = first.describe(ms(60_000));
        assert_eq!((later.state, later.limit_bytes_per_second, later.throttled), (0, 0, Vec::new()));
    }
}
