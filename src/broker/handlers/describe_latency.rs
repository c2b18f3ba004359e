//! DescribeLatency, an API of Coreline: how long requests took in each stage, for all shards together and for each shard.

use coreline_formats::cold::Order;
use coreline_formats::protocol::describe_latency::{
    DescribeLatencyRequest, DescribeLatencyResponse, FlushRow, LatencyRow, SlowRow,
};
use coreline_io::Monotonic;
use coreline_monitoring::latency::{Part, Row, Slow, Snapshot, Span, Stage};
use coreline_node::Shard;
use coreline_node::cores::messages::{Reply, Request};
use coreline_node::metrics::Steps;
use coreline_node::net::RequestContext;
use coreline_security::Resource;
use coreline_security::acl_binding::Operation;
use coreline_shards::ShardId;
use std::cmp::Reverse;

/// The shard number of rows for all shards.
const ALL: i32 = -1;

pub(super) async fn handle(
    shard: &Shard,
    context: &RequestContext,
    request: DescribeLatencyRequest,
) -> DescribeLatencyResponse {
    match context.rights.check(Operation::Describe, Resource::Cluster) {
        Ok(()) => describe(shard, request).await,
        Err(_) => DescribeLatencyResponse::default(),
    }
}

pub(super) async fn describe(shard: &Shard, request: DescribeLatencyRequest) -> DescribeLatencyResponse {
    let span = if request.since_start { Span::All } else { Span::Recent };
    let slowest = usize::try_from(request.slowest).unwrap_or(0);
    let (mut of_shards, mut sum, mut of_each) = (Vec::new(), Snapshot::default(), Vec::new());
    for id in ShardId::all(shard.shards) {
        // A shard that does not answer is stopping, as the whole node is.
        let Some(found) = snapshot(shard, id, span, slowest).await else { continue };
        let steps = Steps::begin(&shard.runtime, &shard.meters.longest_scrape_step);
        let pause = async || steps.pause().await;
        if request.by_shard {
            of_shards.extend(describe_rows(i32::from(id.0), &found.rows, &pause).await);
            of_each.extend(found.slowest.first().cloned());
        }
        sum.add_slowest(found.slowest, slowest);
        add_rows(&mut sum, found.rows, &pause).await;
    }
    let steps = Steps::begin(&shard.runtime, &shard.meters.longest_scrape_step);
    let mut rows = describe_rows(ALL, &sum.rows, &async || steps.pause().await).await;
    rows.extend(of_shards);
    let now = shard.runtime.now();
    DescribeLatencyResponse {
        shards: i32::try_from(shard.shards).unwrap_or(i32::MAX),
        rows,
        slowest: with_each_shard(sum.slowest, of_each).into_iter().map(|slow| of_slow(slow, now)).collect(),
    }
}

/// Adds histograms of a shard to those of all. Calls `pause` after each, because a histogram may have hundreds of
/// different times.
async fn add_rows(sum: &mut Snapshot, rows: Vec<Row>, pause: &impl AsyncFn()) {
    for row in rows {
        sum.add_row(row);
        pause().await;
    }
}

/// Returns statistics of histograms. Calls `pause` after each, as [`add_rows`] does.
async fn describe_rows(shard: i32, rows: &[Row], pause: &impl AsyncFn()) -> Vec<LatencyRow> {
    let mut described = Vec::with_capacity(rows.len());
    for row in rows {
        described.push(of_row(shard, row));
        pause().await;
    }
    described
}

/// Adds the slowest request of each shard that has none among the slowest of all.
fn with_each_shard(mut slowest: Vec<Slow>, mut of_each: Vec<Slow>) -> Vec<Slow> {
    of_each.retain(|slow| !slowest.iter().any(|known| known.shard == slow.shard));
    of_each.order_by_key(|slow| Reverse(slow.timeline.busy()));
    slowest.extend(of_each);
    slowest
}

async fn snapshot(shard: &Shard, of: ShardId, span: Span, slowest: usize) -> Option<Snapshot> {
    if of == shard.id {
        return Some(shard.latencies.snapshot(&shard.runtime, span, slowest).await);
    }
    match shard.mesh.call(of, Request::Latencies { span, slowest }).await {
        Ok(Reply::Latencies(snapshot)) => Some(snapshot),
        Ok(other) => unreachable!("expected latencies, got {other:?}"),
        Err(_) => None,
    }
}

fn signed(number: u64) -> i64 {
    i64::try_from(number).unwrap_or(i64::MAX)
}

fn of_row(shard: i32, row: &Row) -> LatencyRow {
    let summary = row.summary();
    let nanos = [summary.mean, summary.p50, summary.p90, summary.p99, summary.p999, summary.max].map(signed);
    let stage = if let Part::Stage(stage) = row.part { stage as i8 } else { -1 };
    LatencyRow { shard, api: row.api, stage, count: signed(summary.count), nanos }
}

fn of_slow(slow: Slow, now: Monotonic) -> SlowRow {
    let Slow { shard, request, timeline, stall } = slow;
    let stages = Stage::ALL.into_iter().map(|stage| (stage as i8, signed(timeline.spent(stage))));
    SlowRow {
        shard: i32::from(shard),
        api: request.api,
        version: request.version,
        correlation_id: request.correlation_id,
        client_id: request.client_id,
        peer: request.peer,
        ended_ago: signed(now.nanos.saturating_sub(timeline.ended())),
        stages: stages.filter(|(_, nanos)| *nanos > 0).collect(),
        flush: timeline.flush().map(|flush| FlushRow {
            shard: i32::from(flush.shard),
            group: flush.group.map_or(-1, signed),
            partitions: i32::try_from(flush.partitions).unwrap_or(i32::MAX),
            bytes: signed(flush.bytes),
            nanos: signed(flush.nanos),
        }),
        stall: stall.map(|stall| (stall.task, signed(stall.nanos))),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use coreline_monitoring::latency::{Distribution, SlowRequest, Timeline};
    use futures_util::FutureExt;
    use std::cell::Cell;

    /// Fails if the core is not given to others between two histograms.
    #[test]
    fn others_are_served_while_latencies_are_added() {
        let row = |api| Row { api, part: Part::Whole, times: Distribution::default() };
        let (pauses, mut sum) = (Cell::new(0), Snapshot::default());
        let pause = async || pauses.set(pauses.get() + 1);
        let added = add_rows(&mut sum, vec![row(1), row(0), row(1)], &pause).now_or_never();
        assert_eq!((added, pauses.get()), (Some(()), 3));
        let described = describe_rows(ALL, &sum.rows, &pause).now_or_never().expect("nothing waits");
        let apis: Vec<i16> = described.iter().map(|row| row.api).collect();
        assert_eq!((apis, pauses.get()), (vec![0, 1], 5));
    }

    #[test]
    fn each_shard_has_a_slow_request() {
        let slow = |shard: u16, busy: u64| {
            let mut timeline = Timeline::begin(1);
            timeline.mark(Stage::Handle, 1 + busy);
            Slow { shard, request: SlowRequest::default(), timeline, stall: None }
        };
        let all = with_each_shard(vec![slow(0, 9), slow(0, 8)], vec![slow(0, 9), slow(1, 3), slow(2, 5)]);
        let found: Vec<(u16, u64)> = all.iter().map(|slow| (slow.shard, slow.timeline.busy())).collect();
        assert_eq!(found, [(0, 9), (0, 8), (2, 5), (1, 3)]);
    }
}
