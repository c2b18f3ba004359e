//! Slow requests with their stages, and what they waited for.

use super::heat_map::{MINUTE_MS, clock};
use crate::console::page_elements::{Tone, facts, moment, notice, time};
use crate::history::latencies::{Latencies, SlowRequest};
use coreline_client::slow_requests::{Bar, busy, reasons, stage_name, title, total, waterfall};
use coreline_formats::cold::Order;
use coreline_monitoring::latency::Stage;
use maud::{Html, html};
use std::cmp::Reverse;

/// A measurement is about the seconds before it, so what ended shortly before a minute may be in its cell.
const BEFORE_MS: i64 = 20_000;
/// The width of a waterfall, in units of its own: it takes all the room that there is.
const WIDTH: f64 = 600.0;
const NONE_KEPT: &str = "No request from this minute was retained. For every 15 seconds, the slowest request of each \
                         core and 20 others across the cluster are retained for 1 hour.";
/// Slow requests that one page shows.
const SHOWN_MAX: usize = 50;

/// Shows the slow requests of the minute that `at_ms` is in; only those of a broker, or of one of its cores, if these are
/// given.
pub(super) fn of_minute(latencies: &Latencies, (broker, core): (Option<i32>, Option<i32>), at_ms: i64) -> Html {
    let from = at_ms - at_ms.rem_euclid(MINUTE_MS);
    let is_there = |slow: &&SlowRequest| {
        broker.is_none_or(|broker| broker == slow.broker)
            && core.is_none_or(|core| core == slow.request.shard)
            && (from.saturating_sub(BEFORE_MS)..from.saturating_add(MINUTE_MS)).contains(&slow.ended_ms)
    };
    let mut slow: Vec<&SlowRequest> = latencies.slow().filter(is_there).collect();
    slow.order_by_key(|slow| Reverse(busy(&slow.request)));
    slow.truncate(SHOWN_MAX);
    html! {
        p {
            "At " (clock(from)) " UTC"
            @if let Some(broker) = broker { " on broker " (broker) }
            @if let Some(core) = core { ", core " (core) }
            ", the slowest first."
        }
        @if slow.is_empty() {
            (notice(Tone::Plain, NONE_KEPT))
        }
        @for slow in slow { (one(slow)) }
        (meanings())
    }
}

fn one(slow: &SlowRequest) -> Html {
    let SlowRequest { broker, ended_ms, request } = slow;
    html! {
        section {
            h2 { (time(total(request))) }
            p.wrap { (title(request)) " of broker " (broker) ", ended " (moment(*ended_ms)) }
            div.scroll {
                table {
                    @for Bar { stage, nanos, span: (begin, end) } in waterfall(request) {
                        tr {
                            td { (stage_name(stage)) }
                            td.number { (time(nanos)) }
                            td {
                                svg.stage viewBox={ "0 0 " (WIDTH) " 14" } preserveAspectRatio="none" role="img"
                                    aria-label=(stage_name(stage)) {
                                    // Even the shortest stage can be seen.
                                    @let (from, width) = ((begin * WIDTH).min(WIDTH - 1.0), ((end - begin) * WIDTH).max(1.0));
                                    rect.bar x=(format!("{from:.1}")) y="1" width=(format!("{width:.1}")) height="12" {}
                                }
                            }
                        }
                    }
                }
            }
            @for reason in reasons(request) { p.wrap { (reason) } }
        }
    }
}

/// Explains the stages.
pub(super) fn meanings() -> Html {
    html! {
        details #stages {
            summary { "What the stages mean" }
            (facts(Stage::ALL.map(|stage| (stage.name(), html! { (meaning(stage)) }))))
        }
    }
}

const fn meaning(stage: Stage) -> &'static str {
    match stage {
        Stage::Queue => "waiting for earlier requests on the same connection",
        Stage::Parse => "decoding the request",
        Stage::Hop => "forwarding to the core that owns the partition, and back",
        Stage::Intake => "validating the records",
        Stage::Journal => "waiting for the previous disk write; for a fetch, for the read budget",
        Stage::Device => "writing the records to disk; for a fetch, reading them",
        Stage::Replicas => "waiting for replication to the followers",
        Stage::Handle => "processing the request",
        Stage::Read => "reading records from memory or tiered storage",
        Stage::Wait => "intentional delay: waiting for new records or for other group members",
        Stage::Ready => "encoding the response and waiting for earlier responses",
        Stage::Send => "sending the response",
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use coreline_formats::protocol::describe_latency::{DescribeLatencyResponse, FlushRow, SlowRow};
    use std::collections::BTreeMap;

    #[test]
    fn a_minute_has_the_requests_of_its_core_with_their_reasons() {
        let flush = FlushRow { shard: 1, group: 7, partitions: 3, bytes: 4096, nanos: 6_000_000 };
        let slow = |shard: i32, client: &str| SlowRow {
            shard,
            client_id: client.into(),
            stages: vec![(4, 4_000_000), (5, 6_000_000)],
            flush: Some(flush.clone()),
            ..SlowRow::default()
        };
        let mut latencies = Latencies::default();
        let found =
            DescribeLatencyResponse { shards: 2, rows: Vec::new(), slowest: vec![slow(0, "<a>"), slow(1, "b")] };
        latencies.note(5 * MINUTE_MS, BTreeMap::from([(2, found)]));
        let page = |of, minute: i64| of_minute(&latencies, of, minute * MINUTE_MS + 5).into_string();
        let one = page((Some(2), Some(0)), 5);
        assert!(
            one.contains("10.0 ms") && one.contains("&lt;a&gt;") && one.contains("waited on group commit 7"),
            "{one}"
        );
        assert!(one.contains("x=\"240.0\"") && one.contains("width=\"360.0\""), "{one}");
        assert_eq!((one.matches("<section").count(), page((Some(2), None), 5).matches("<section").count()), (1, 2));
        for (of, minute) in [((Some(1), None), 5), ((None, Some(2)), 5), ((None, None), 4), ((None, None), 7)] {
            assert!(page(of, minute).contains("No request from this minute was retained"), "{of:?} {minute}");
        }
    }
}
