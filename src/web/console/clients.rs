//! The open connections of all brokers.

use super::page_elements::{Tone, age, filter, notice, number, pager, rows_of_page, table};
use super::{Page, Tab};
use crate::answer::Refusal;
use crate::app::{App, Work};
use crate::request::Asked;
use coreline_client::check_code;
use coreline_client::each_node::{NodeClient, brokers, on_each};
use coreline_formats::Error;
use coreline_formats::cold::Order;
use coreline_formats::protocol::describe_connections::ConnectionRow;
use coreline_security::Resource;
use coreline_security::acl_binding::Operation;
use maud::html;
use std::time::Duration;

const REFRESH: Duration = Duration::from_secs(10);
const HEADINGS: [&str; 8] =
    ["Client id", "User", "Address", "Software", "Listener", "Served by", "Connected for", "Idle for"];

pub(super) async fn page(app: &App, asked: &Asked) -> Result<Page, Refusal> {
    asked.user.check(Operation::Describe, Resource::Cluster)?;
    let (query, node) = (asked.query(), asked.query().optional::<i32>("node")?);
    let wanted = query.get("q").unwrap_or_default().to_owned();
    let ask = move |work: &Work| {
        let mut nodes = brokers(&work.access, node.as_slice())?;
        nodes.retain(|broker| !broker.is_fenced || node.is_some());
        Ok(list_of_each(&mut nodes, "connections", |broker| {
            let found = broker.ask(|admin| admin.describe_connections(&wanted))?;
            check_code(found.error_code, None).map(|()| (found.connections, found.matching))
        }))
    };
    let (mut rows, problems) = app.on_thread(asked.user.asker(), ask).await?;
    rows.order_by(|(_, a), (_, b)| (&a.client_id, &a.address).cmp(&(&b.client_id, &b.address)));
    let shown = rows_of_page(query, rows.len());
    let content = html! {
        @for problem in &problems { (notice(Tone::Doubtful, problem)) }
        (filter(query, "Filter by client id, user, address or software"))
        (table(HEADINGS, rows[shown.clone()].iter().map(|(broker, row)| cells(*broker, row))))
        (pager(query, &shown, rows.len()))
    };
    let title = node.map_or("Connected clients".to_owned(), |node| format!("Clients of broker {node}"));
    Ok(Page { title, tab: Tab::Nodes, above: Some(Vec::new()), content, refresh: Some(REFRESH) })
}

/// Asks each broker for its rows and the number of all that match. Returns the rows with their brokers, and says what is missing.
pub(super) fn list_of_each<T: Send>(
    nodes: &mut [NodeClient],
    things: &str,
    ask: impl Fn(&mut NodeClient) -> Result<(Vec<T>, i64), Error> + Sync,
) -> (Vec<(i32, T)>, Vec<String>) {
    let (mut rows, mut problems) = (Vec::new(), Vec::new());
    for (response, node) in on_each(nodes, ask).into_iter().zip(nodes.iter()) {
        let broker = node.id;
        match response {
            Err(why) => problems.push(format!("Broker {broker} is missing: {why}")),
            Ok((listed, all)) => {
                let count = listed.len() as i64;
                if count < all {
                    let [count, all] = [count, all].map(number);
                    problems.push(format!("Broker {broker} lists {count} of {all} {things}: use the filter."));
                }
                rows.extend(listed.into_iter().map(|row| (broker, row)));
            }
        }
    }
    (rows, problems)
}

fn cells(broker: i32, row: &ConnectionRow) -> [String; 8] {
    let span = |ms: i64| match Duration::from_millis(ms.unsigned_abs()) {
        time if time.as_secs() < 120 => format!("{} s", time.as_secs()),
        time => age(time),
    };
    let listener =
        if row.mechanism.is_empty() { row.listener.clone() } else { format!("{} ({})", row.listener, row.mechanism) };
    let [id, user, address, software] =
        [&row.client_id, &row.principal, &row.address, &row.software].map(String::clone);
    [
        id,
        user,
        address,
        software,
        listener,
        format!("broker {broker}, core {}", row.core),
        span(row.age_ms),
        span(row.idle_ms),
    ]
}
