//! The current load by client, user, topic, core and disk, as `coreline top` shows it.
//!
//! ```text
//! /console/load                      the heaviest of each kind
//! /console/load?by=clients&sort=in   a longer list of one kind, in another order
//! /console/load?node=1               the load of one broker
//! ```

use super::page_elements::{ROWS, Tone, address, listed, notice, sorts};
use super::{Page, Tab};
use crate::answer::Refusal;
use crate::app::{App, Work};
use crate::request::{Asked, Params};
use coreline_client::each_node::brokers;
use coreline_client::traffic::{Label, Order, Row, Traffic, View};
use coreline_security::Resource;
use coreline_security::acl_binding::Operation;
use maud::{Html, html};
use std::time::Duration;

/// The time between the two samples of a page, and between two pages.
const INTERVAL: Duration = Duration::from_secs(1);
/// The rows of each list on the page with all of them.
const FEW: usize = 10;
/// The parameter `sort` for each of the first columns.
const ORDERS: [(&str, Order); 3] = [("requests", Order::Requests), ("in", Order::In), ("out", Order::Out)];

pub(super) async fn page(app: &App, asked: &Asked, rest: &[&str]) -> Result<Page, Refusal> {
    if !rest.is_empty() {
        return Err(Refusal::not_found(rest.join("/")));
    }
    asked.user.check(Operation::Describe, Resource::Cluster)?;
    let query = asked.query();
    let only = chosen(query, "by", &View::ALL.map(|view| (view.name().0, view)))?;
    let order = chosen(query, "sort", &ORDERS)?.unwrap_or_default();
    let node: Option<i32> = query.optional("node")?;
    let views = only.map_or(View::ALL.to_vec(), |view| vec![view]);
    let measure = move |work: &Work| {
        let traffic =
            Traffic::measure(&mut brokers(&work.access, node.as_slice())?, views.contains(&View::Topic), INTERVAL);
        let problems: Vec<String> =
            traffic.problems().map(|(id, why)| format!("Broker {id} is missing: {why}")).collect();
        Ok((problems, views.into_iter().map(|view| (view, traffic.rows(view, order))).collect::<Vec<_>>()))
    };
    let (problems, mut lists) = app.on_thread(asked.user.asker(), measure).await?;
    for (_, rows) in lists.iter_mut().filter(|(view, _)| *view == View::Topic) {
        rows.retain(|row| asked.user.may(Operation::Describe, Resource::Topic(&row.labels[0].to_string())));
    }
    let content = html! {
        @for problem in &problems { (notice(Tone::Doubtful, problem)) }
        p.muted {
            "The load of " @if let Some(node) = node { "broker " (node) } @else { "all brokers" }
            ". Clients and users are averaged over 5 to 10 seconds, everything else over 1 second."
        }
        @if only.is_some() || node.is_some() { p.links { a href=(address(&["console", "load"], &[])) { "Show everything" } } }
        @for (view, rows) in &lists { (section(*view, rows, only.is_some(), query)) }
    };
    Ok(Page { title: "Load".to_owned(), tab: Tab::Load, above: None, content, refresh: Some(INTERVAL) })
}

/// Returns the choice that a parameter names.
fn chosen<T: Copy>(query: &Params, parameter: &str, choices: &[(&str, T)]) -> Result<Option<T>, Refusal> {
    let Some(name) = query.get(parameter) else { return Ok(None) };
    let found = choices.iter().find(|(known, _)| *known == name).map(|(_, choice)| Some(*choice));
    found.ok_or_else(|| {
        let names: Vec<&str> = choices.iter().map(|(known, _)| *known).collect();
        Refusal::wrong(format!("{parameter}={name}: expected one of {}", names.join(", ")))
    })
}

fn section(view: View, rows: &[Row], is_alone: bool, query: &Params) -> Html {
    let ((name, heading), shown) = (view.name(), rows.len().min(if is_alone { ROWS } else { FEW }));
    html! {
        section {
            h2 { @if is_alone { (heading) } @else { a href=(listed(&query.with("by", name))) { (heading) } } }
            @if rows.is_empty() { p.muted { "No traffic." } } @else {
                div.scroll {
                    table {
                        tr {
                            @for (_, heading) in view.labels() { th { (heading) } }
                            @for (at, column) in view.columns().iter().enumerate() {
                                th.number {
                                    @if let Some((order, _)) = ORDERS.get(at) { (sorts(query, order, column.heading)) }
                                    @else { (column.heading) }
                                }
                            }
                        }
                        @for row in &rows[..shown] {
                            tr {
                                @for ((key, _), label) in view.labels().iter().zip(&row.labels) { td { (linked(key, label, query)) } }
                                @for (column, value) in view.columns().iter().zip(&row.values) { td.number { (column.unit.format(*value)) } }
                            }
                        }
                    }
                }
                @if shown < rows.len() { p.muted { "The first " (shown) " of " (rows.len()) } }
            }
        }
    }
}

fn linked(key: &str, label: &Label, query: &Params) -> Html {
    let text = label.to_string();
    match key {
        "topic" => html! { a href=(address(&["console", "topics", &text], &[])) { (text) } },
        "broker" => html! { a href=(listed(&query.with("node", &text))) { (text) } },
        _ => html! { (text) },
    }
}
