//! The mirrors of other clusters, with the state and the lag of their topics.

use super::page_elements::{ROWS, Tone, address, badge, bytes, facts, notice, number, table};
use super::{Page, Tab};
use crate::answer::Refusal;
use crate::app::{App, Work};
use crate::request::Asked;
use coreline_client::Admin;
use coreline_client::mirrors::{remark, seconds};
use coreline_cluster::controller::mirrors::LinkDetails;
use coreline_connection::Client;
use coreline_formats::protocol::mirror::{MirrorRow, TopicRow, TopicStatus};
use coreline_security::Resource;
use coreline_security::acl_binding::Operation;
use maud::{Html, html};
use std::cmp::Reverse;
use std::time::Duration;

const REFRESH: Duration = Duration::from_secs(3);

pub(super) async fn page(app: &App, asked: &Asked) -> Result<Page, Refusal> {
    asked.user.check(Operation::Describe, Resource::Cluster)?;
    let ask = |work: &Work| {
        Admin::new(&mut Client::connect(&work.access.servers, &work.access.options)?).describe_mirrors("")
    };
    let mirrors = app.on_thread(asked.user.asker(), ask).await?;
    let content = html! {
        @if mirrors.is_empty() {
            p.muted { "There are no mirrors. " code { "coreline mirror create" } " copies topics from another cluster with the same offsets." }
        }
        @for (one, details) in mirrors { (mirror(one, &details.link)) }
    };
    let above = Some(vec![("Topics".to_owned(), "/console/topics".to_owned())]);
    Ok(Page { title: "Mirrors".to_owned(), tab: Tab::Topics, above, content, refresh: Some(REFRESH) })
}

fn mirror(mut mirror: MirrorRow, details: &LinkDetails) -> Html {
    mirror.topics.sort_by_cached_key(|topic| Reverse((topic.note.is_some(), topic.lag())));
    let throttle =
        if mirror.throttle > 0 { format!("{}/s", bytes(mirror.throttle.unsigned_abs())) } else { "none".to_owned() };
    let texts = [
        ("State", mirror.state.as_str()),
        ("Source", mirror.source.as_str()),
        ("Topics", mirror.pattern.as_str()),
        ("Throttle", throttle.as_str()),
    ];
    html! {
        h2 { (mirror.name) }
        (facts(texts.map(|(name, text)| (name, html! { (text) }))))
        @for setting in details.settings() { p.muted { "Selection: " (setting) } }
        @for problem in &mirror.problems { (notice(Tone::Doubtful, problem)) }
        @for line in mirror.topics.iter().flat_map(|topic| &topic.set_aside).take(ROWS) { (notice(Tone::Doubtful, line)) }
        (table(["Topic", "State", "Lag", "Lag in seconds", "Note"], mirror.topics.iter().take(ROWS).map(cells)))
        @if mirror.topics.len() > ROWS {
            p.muted { "These are the " (ROWS) " topics with a note or the largest lag. " code { "coreline mirror describe" } " lists all." }
        }
        @if !details.moved.is_empty() {
            (table(["Applications that have moved here"], details.moved.iter().take(ROWS).map(|moved| [moved.in_words()])))
        }
    }
}

fn cells(topic: &TopicRow) -> [Html; 5] {
    let (records, ms) = topic.lag();
    let tone = match topic.state {
        _ if topic.note.is_some() => Tone::Bad,
        TopicStatus::Mirroring => Tone::Good,
        _ => Tone::Plain,
    };
    [
        html! { a href=(address(&["console", "topics", &topic.name], &[])) { (topic.name) } },
        badge(tone, topic.state.as_str()),
        html! { (number(records)) },
        html! { (seconds(ms)) },
        html! { (remark(topic)) },
    ]
}
