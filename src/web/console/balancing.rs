//! What the balancer is doing: the brokers, the moves in progress, and each decision with its reason.

use super::actions::balancing::{BEGIN_MAINTENANCE, CANCEL, CANCEL_DECOMMISSION, DECOMMISSION, END_MAINTENANCE, START};
use super::actions::{Offer, elections};
use super::page_elements::{ROWS, Tone, address, badge, bytes, moment, notice, number, table};
use super::{Page, Tab};
use crate::answer::Refusal;
use crate::app::{App, Work};
use crate::request::Asked;
use coreline_client::balance::{Balancer, move_in_words, progress_in_words};
use coreline_client::in_words::counted;
use coreline_formats::protocol::balance::{BrokerRow, DescribeBalanceResponse, Moves, Scope};
use coreline_security::Resource;
use coreline_security::acl_binding::Operation;
use maud::{Html, html};
use std::time::{Duration, Instant};

/// The modes of a broker in DescribeBalance.
pub(super) const MAINTENANCE: &str = "maintenance";
pub(super) const DECOMMISSIONING: &str = "decommissioning";
/// How long rates are measured.
const WINDOW: Duration = Duration::from_secs(1);
const REFRESH_MIN: Duration = Duration::from_secs(2);

pub(super) async fn page(app: &App, asked: &Asked) -> Result<Page, Refusal> {
    asked.user.check(Operation::Describe, Resource::Cluster)?;
    let (began, describe) =
        (Instant::now(), |work: &Work| Balancer::connect(&work.access)?.describe(Scope::Current, -1, WINDOW));
    let (state, offer) = (app.on_thread(asked.user.asker(), describe).await?, Offer::to(&asked.user, app));
    let content = html! {
        (summary(&state))
        (obstacles(&state))
        p.links { (offer.link(if state.is_running { &CANCEL } else { &START }, &[])) (offer.link(&elections::ELECT, &[])) }
        h2 { "Brokers" }
        div.scroll {
            table {
                tr {
                    th { "Broker" } th { "State" } th { "Rack" }
                    @for heading in ["Replicas", "Leaders", "Size", "Free", "In/s", "Out/s"] { th.number { (heading) } }
                    th {}
                }
                @for row in &state.brokers { (broker(row, offer)) }
            }
        }
        @if state.moving.count > 0 { h2 { "Moves in progress" } (moves(&state.moving)) }
        @if state.planned.count > 0 { h2 { "Waiting moves" } (moves(&state.planned)) }
        h2 { "Decisions" }
        @if state.decisions.is_empty() { p.muted { "The balancer has made no decisions yet." } } @else {
            div.scroll {
                table {
                    tr { th { "Time" } th { "Decision" } }
                    @for (at_ms, text) in state.decisions.iter().rev() { tr { td { (moment(*at_ms)) } td.sentence { (text) } } }
                }
            }
        }
    };
    // In a large cluster, a plan takes seconds of a thread.
    let refresh = REFRESH_MIN.max(began.elapsed().saturating_sub(WINDOW) * 4);
    Ok(Page { title: "Balancing".to_owned(), tab: Tab::Balancing, above: None, content, refresh: Some(refresh) })
}

fn summary(state: &DescribeBalanceResponse) -> Html {
    html! {
        (notice(Tone::Plain, html! {
            @if state.is_running { "A balancing run is in progress. " }
            (progress_in_words(state).unwrap_or_else(|| "No replicas are moving".to_owned())) ". "
            @if state.displaced_leaders > 0 { "The preferred leader does not lead " (counted(state.displaced_leaders, "partition")) ". " }
            "Automatic balancing is " (if state.is_automatic { "on" } else { "off" }) " (coreline.cluster.balance)."
        }))
        @if let Some(why) = state.paused.as_ref().filter(|_| state.is_running) {
            (notice(Tone::Doubtful, format!("Balancing is paused, because {why}.")))
        }
    }
}

/// Says why replicas that have to move cannot.
pub(super) fn obstacles(state: &DescribeBalanceResponse) -> Html {
    html! { @for obstacle in state.obstacles.iter().take(ROWS) { (notice(Tone::Doubtful, obstacle)) } }
}

pub(super) fn moves(moves: &Moves) -> Html {
    let rows = moves.listed.iter().take(ROWS).map(move_in_words);
    let others = moves.count - rows.len() as i64;
    html! {
        @if moves.count > 0 { (table(["Partition", "From", "To", "To copy", "Time left", "Reason"], rows)) }
        @if others > 0 { p.muted { "and " (number(others)) " more" } }
    }
}

fn broker(row: &BrokerRow, offer: Offer<'_>) -> Html {
    let id = row.id.to_string();
    let actions = match row.mode.as_deref() {
        Some(DECOMMISSIONING) => vec![&CANCEL_DECOMMISSION],
        Some(MAINTENANCE) => vec![&END_MAINTENANCE, &DECOMMISSION],
        _ => vec![&BEGIN_MAINTENANCE, &DECOMMISSION],
    };
    html! {
        tr {
            td { @if row.state == "unregistered" { "broker " (id) } @else { a href=(address(&["console", "nodes", &id], &[])) { "broker " (id) } } }
            td {
                (badge(if row.state == "active" { Tone::Good } else { Tone::Bad }, &row.state))
                @if let Some(mode) = &row.mode { " " (badge(Tone::Doubtful, mode)) }
            }
            td { (row.rack.as_deref().unwrap_or("–")) }
            @for count in [row.replicas, row.leaders] { td.number { (number(count)) } }
            @for size in [row.bytes, row.free_bytes, row.bytes_in, row.bytes_out] {
                td.number { @if row.has_reported { (bytes(size.unsigned_abs())) } @else { "–" } }
            }
            td.actions { @for action in actions { (offer.link(action, &[("broker", &id)])) } }
        }
    }
}
