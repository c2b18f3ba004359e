//! Searches the audit log, with the user's permission to read its topic.
//!
//! ```text
//! /console/audit?hours=24&user=alice&resource=orders&kind=change
//! ```

use super::page_elements::{Tone, badge, moment, notice, number, table};
use super::{Page, Tab};
use crate::answer::Refusal;
use crate::app::{App, Work};
use crate::request::Asked;
use coreline_client::audit::{Event, Filter, Found, KINDS, search};
use coreline_client::now_ms;
use coreline_formats::protocol::topic_name::AUDIT_TOPIC;
use coreline_security::Resource;
use coreline_security::acl_binding::Operation;
use maud::{Html, html};

const SHOWN_MAX: usize = 200;
const HOUR_MS: i64 = 3_600_000;
const PERIODS: [(u32, &str); 5] = [(1, "1 hour"), (24, "1 day"), (168, "7 days"), (720, "30 days"), (2160, "90 days")];

pub(super) async fn page(app: &App, asked: &Asked) -> Result<Page, Refusal> {
    asked.user.check(Operation::Read, Resource::Topic(AUDIT_TOPIC))?;
    let query = asked.query();
    let (hours, text) = (query.parsed("hours", 1_u32)?, |name: &str| query.get(name).map(str::to_owned));
    let filter = Filter {
        since_ms: now_ms() - i64::from(hours) * HOUR_MS,
        until_ms: None,
        user: text("user"),
        resource: text("resource"),
        text: text("q"),
        kinds: text("kind").into_iter().collect(),
        only_failures: query.get("failed").is_some(),
    };
    let found = match app.metadata().await?.audit_log() {
        Some(_) => {
            let work = move |work: &Work| search(&work.access, &filter, SHOWN_MAX, || work.may_go_on());
            Some(app.on_thread(asked.user.asker(), work).await?)
        }
        None => None,
    };
    let content = html! {
        @if let Some(found) = &found {
            form method="get" { fieldset {
                label { "Last" select name="hours" {
                    @for (value, name) in PERIODS { option value=(value) selected[value == hours] { (name) } }
                } }
                label { "Kind" select name="kind" {
                    option value="" { "all" }
                    @for kind in KINDS { option selected[query.get("kind") == Some(kind)] { (kind) } }
                } }
                @for (name, title) in [("user", "User"), ("resource", "Resource"), ("q", "Contains")] {
                    label { (title) input name=(name) value=[query.get(name)]; }
                }
                label { "Outcome" select name="failed" {
                    option value="" { "any" }
                    option value="true" selected[query.get("failed").is_some()] { "failed" }
                } }
                button.primary { "Search" }
            } }
            (results(found))
        } @else {
            (notice(Tone::Doubtful, "The cluster has no audit log. Set coreline.audit.enable=true on all nodes."))
        }
    };
    Ok(Page { title: "Audit log".to_owned(), tab: Tab::Security, above: Some(Vec::new()), content, refresh: None })
}

fn results(found: &Found) -> Html {
    html! {
        @if let Some(at_ms) = found.stopped_at_ms {
            (notice(Tone::Doubtful, html! { "The search timed out at " (moment(at_ms)) ", so newer events are missing. Choose a shorter period, or use coreline audit." }))
        }
        p.muted {
            "Matching events: " (number(found.matches as i64)) "."
            @if found.matches > found.events.len() as u64 { " The newest " (found.events.len()) " are shown." }
        }
        div.events { (table(["Time", "User", "Event", "Resource and details"], found.events.iter().rev().map(cells))) }
    }
}

fn cells(event: &Event) -> [Html; 4] {
    let tone = if event.is_failure { Tone::Bad } else { Tone::Doubtful };
    [
        html! { (moment(event.time_ms)) @if event.count > 1 { div.muted { (event.count) " times" } } },
        html! { div { (event.user) } div.muted { (event.address) } },
        html! {
            div { (event.message) }
            div.muted { (event.operation) " on node " (event.node) }
            @if event.outcome != "ok" { (badge(tone, &event.outcome)) }
        },
        html! { div { (event.resource) } div.muted { (event.details) } },
    ]
}
