//! The groups and the clients that use a topic.

use super::super::page_elements::{ROWS, Tone, address, notice, number, pager, rows_of_page, table};
use super::super::{Page, Tab};
use crate::answer::Refusal;
use crate::app::{App, Work};
use crate::request::Asked;
use coreline_client::group_lag::{Lag, in_words, of_all_groups};
use coreline_client::topic_use::{Use, active_brokers, role};
use coreline_cluster::controller::TopicImage;
use maud::{Html, html};

/// The groups that the page of a topic names. The others have a page of their own.
const GROUPS_MAX: usize = 10;

fn groups(lags: &[Lag]) -> Html {
    let row = |lag: &Lag| {
        let link = html! { a href=(address(&["console", "groups", "one"], &[("group", &lag.group)])) { (lag.group) } };
        [link, html! { (number(lag.records)) }, html! { (in_words(lag)) }]
    };
    table(["Group", "Lag", "Lag in time"], lags.iter().map(row))
}

/// Returns the sections about the groups and the clients of a topic.
pub(super) fn sections(used: &Use) -> Html {
    html! {
        h2 { "Groups" }
        @if used.groups.is_empty() { p.muted { "No group that you may describe reads it." } } @else {
            (groups(&used.groups[..used.groups.len().min(GROUPS_MAX)]))
            @if used.groups.len() > GROUPS_MAX { p.muted { "and " (used.groups.len() - GROUPS_MAX) " more" } }
        }
        @if let Some(clients) = &used.clients {
            h2 { "Connected clients" }
            @if clients.is_empty() { p.muted { "No open connection has used it." } } @else {
                @let rows = clients.iter().take(ROWS).map(|each| [&each.client_id, role(each), &each.principal, &each.host]);
                (table(["Client", "Role", "User", "Host"], rows))
                @if clients.len() > ROWS { p.muted { "and " (clients.len() - ROWS) " more" } }
            }
        }
    }
}

pub(super) async fn page(app: &App, asked: &Asked, topic: &TopicImage) -> Result<Page, Refusal> {
    let names = [topic.name.to_string()];
    let find = move |work: &Work| Ok(of_all_groups(&mut active_brokers(&work.access)?, &names));
    let (found, failures) = app.on_thread(asked.user.asker(), find).await?;
    let found: Vec<Lag> = found.into_values().flatten().collect();
    let shown = rows_of_page(asked.query(), found.len());
    let above = vec![(topic.name.to_string(), address(&["console", "topics", &topic.name], &[]))];
    let content = html! {
        @for why in &failures { (notice(Tone::Doubtful, format!("Groups may be missing: {why}"))) }
        (groups(&found[shown.clone()]))
        (pager(asked.query(), &shown, found.len()))
    };
    let title = format!("{}: groups", topic.name);
    Ok(Page { title, tab: Tab::Topics, above: Some(above), content, refresh: None })
}
