//! How long requests take: by core and minute, by stage, and one by one.
//!
//! ```text
//! /console/latency                       all cores over the last hour, and the stages of requests
//! /console/latency?node=1                the same for one node
//! /console/latency?stage=journal         the time that requests spent in one stage
//! /console/latency?node=1&core=3&at=…    the slow requests of one minute, each with its stages
//! ```

mod heat_map;
mod objective;
mod slow;

use super::page_elements::{Tone, address, moment, notice, number, time};
use super::{Page, Tab};
use crate::answer::Refusal;
use crate::app::App;
use crate::history::EVERY;
use crate::history::latencies::{Latencies, SlowRequest};
use crate::request::{Asked, Params};
use coreline_client::slow_requests::{api_name, busy, stage_name, stage_of};
use coreline_formats::cold::Order;
use coreline_formats::protocol::describe_latency::LatencyRow;
use coreline_monitoring::latency::Stage;
use coreline_security::Resource;
use coreline_security::acl_binding::Operation;
use maud::{Html, html};
use std::cmp::Reverse;

/// The slowest requests of the hour that the page lists.
const SLOWEST: usize = 10;

pub(super) fn page(app: &App, asked: &Asked, rest: &[&str]) -> Result<Page, Refusal> {
    if !rest.is_empty() {
        return Err(Refusal::not_found(rest.join("/")));
    }
    asked.user.check(Operation::Describe, Resource::Cluster)?;
    let query = asked.query();
    let (node, core) = (query.optional("node")?, query.optional("core")?);
    let at: i64 = query.parsed("at", -1)?;
    if at >= 0 {
        let content = slow::of_minute(&app.history().latencies, (node, core), at);
        let (title, above) = ("Slow requests".to_owned(), Some(Vec::new()));
        return Ok(Page { title, tab: Tab::Latency, above, content, refresh: None });
    }
    let (stage, history) = (stage(query)?, app.history());
    let newest = history.latencies.newest.get(&node.unwrap_or(app.config.node_id));
    let content = html! {
        (over_time(&history.latencies, node, stage, query))
        (objective::section(&history.objectives, node))
        section {
            h2 { "Request stages" }
            @if newest.is_none() { (notice(Tone::Plain, "No data yet, or this broker did not respond to the last query.")) }
            (table(newest.map(Vec::as_slice).unwrap_or_default(), node, query))
        }
    };
    Ok(Page { title: "Latency".to_owned(), tab: Tab::Latency, above: None, content, refresh: Some(EVERY) })
}

/// Returns the address of this page with other parameters. A link without any would lead to the same ones again.
fn link(query: &Params) -> String {
    address(&["console", "latency"], &[]) + &query.to_query()
}

/// Returns the stage that the map shows; `None` for whole requests.
fn stage(query: &Params) -> Result<Option<Stage>, Refusal> {
    let Some(name) = query.get("stage") else { return Ok(None) };
    let found = Stage::ALL.into_iter().find(|stage| stage.name() == name);
    let expected = || format!("stage={name}: expected one of {}", Stage::ALL.map(Stage::name).join(", "));
    found.map(Some).ok_or_else(|| Refusal::wrong(expected()))
}

fn over_time(latencies: &Latencies, node: Option<i32>, stage: Option<Stage>, query: &Params) -> Html {
    let by_p99 = query.get("show") == Some("p99");
    let (whole, other) = if by_p99 { (&latencies.p99, "") } else { (&latencies.longest, "p99") };
    let timeline = stage.and_then(|stage| latencies.stages.get(&stage)).unwrap_or(whole);
    let mut slow: Vec<&SlowRequest> =
        latencies.slow().filter(|slow| node.is_none_or(|node| node == slow.broker)).collect();
    slow.order_by_key(|slow| Reverse(busy(&slow.request)));
    slow.truncate(SLOWEST);
    html! {
        p {
            @if let Some(stage) = stage { "The longest time in the stage " strong { (stage.name()) } }
            @else if by_p99 { "The 99th percentile (p99)" }
            @else { "The slowest request" }
            " of each minute, by core" @if let Some(node) = node { " of broker " (node) }
            ". Select a cell to see what its requests waited for."
        }
        p.links {
            @if stage.is_some() { a href=(link(&query.with("stage", ""))) { "Show total latency" } }
            @else { a href=(link(&query.with("show", other))) { @if by_p99 { "Show the slowest" } @else { "Show p99" } } }
            @if node.is_some() { " " a href=(link(&query.with("node", ""))) { "Show all brokers" } }
        }
        (heat_map::draw(timeline, node, query))
        @if !slow.is_empty() {
            h2 { "Slowest requests" }
            (slowest(&slow))
        }
    }
}

fn slowest(slow: &[&SlowRequest]) -> Html {
    html! {
        div.scroll {
            table {
                tr {
                    th { "API" } th.number { "Latency" } th { "Client" } th.number { "Broker" } th.number { "Core" }
                    th { "Ended" }
                }
                @for SlowRequest { broker, ended_ms, request } in slow.iter().copied() {
                    @let of = [broker.to_string(), request.shard.to_string(), ended_ms.to_string()];
                    @let [node, core, at] = of.each_ref().map(String::as_str);
                    @let minute = address(&["console", "latency"], &[("node", node), ("core", core), ("at", at)]);
                    tr {
                        td { a href=(minute) { (api_name(request.api)) } }
                        td.number { (time(busy(request))) }
                        td { (request.client_id) " at " (request.peer) }
                        td.number { (node) }
                        td.number { (core) }
                        td { (moment(*ended_ms)) }
                    }
                }
            }
        }
    }
}

fn table(rows: &[LatencyRow], node: Option<i32>, query: &Params) -> Html {
    html! {
        p.muted {
            "Requests to " @if let Some(node) = node { "broker " (node) } @else { "this node" }
            " in the 10 to 20 seconds before the last sample. A sample is taken every " (EVERY.as_secs()) " seconds. "
            "Select a stage to show it in the heat map."
        }
        div.scroll {
            table {
                tr {
                    th { "API" } th { "Stage" } th.number { "Requests" }
                    @for name in ["Mean", "p50", "p90", "p99", "p99.9", "Max"] { th.number { (name) } }
                }
                @for row in rows {
                    tr {
                        td { (api_name(row.api)) }
                        td {
                            @let name = stage_of(row.stage).map_or("", Stage::name);
                            a href=(link(&query.with("page", "").with("stage", name))) { (stage_name(row.stage)) }
                        }
                        td.number { (number(row.count)) }
                        @for nanos in row.nanos { td.number { (time(nanos)) } }
                    }
                }
            }
        }
        (slow::meanings())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use coreline_formats::protocol::describe_latency::DescribeLatencyResponse;
    use std::collections::BTreeMap;

    #[test]
    fn the_map_shows_whole_requests_or_a_stage() {
        let row = |stage, nanos| LatencyRow { shard: 0, api: 0, stage, count: 1, nanos: [nanos; 6] };
        let rows = vec![row(-1, 5_000_000), row(Stage::Journal as i8, 2_000_000)];
        let mut latencies = Latencies::default();
        let found = DescribeLatencyResponse { shards: 1, rows: rows.clone(), slowest: Vec::new() };
        latencies.note(0, BTreeMap::from([(1, found)]));
        let page = |text: &str| {
            let query = Params::parse(text.as_bytes());
            let stage = stage(&query).expect("a stage");
            over_time(&latencies, None, stage, &query).into_string() + &table(&rows, None, &query).into_string()
        };
        let (whole, journal) = (page("node=1"), page("node=1&stage=journal"));
        assert!(whole.contains("5.00 ms\"") && whole.contains("?node=1&amp;stage=journal\">journal</a>"), "{whole}");
        assert!(journal.contains("2.00 ms\"") && !journal.contains("5.00 ms\""), "{journal}");
        assert!(journal.contains("?node=1\">total</a>") && journal.contains("Show total latency"), "{journal}");
        assert!(stage(&Params::parse(b"stage=x")).is_err_and(|refusal| refusal.why.contains("expected one of queue")));
    }
}
