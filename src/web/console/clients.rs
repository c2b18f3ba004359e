//! The open connections of all brokers.

use super::page_elements::{Mood, age, filter, notice, number, pager, rows_of_page, table};
use super::{Page, Tab};
use crate::answer::Refusal;
use crate::app::{App, Work};
use crate::request::Asked;
use coreline_client::check_code;
use coreline_client::each_node::{brokers, on_each};
use coreline_formats::protocol::describe_connections::{ConnectionRow, DescribeConnectionsRequest};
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
    let request = DescribeConnectionsRequest { filter: query.get("q").unwrap_or_default().to_owned() };
    let ask = move |work: &Work| {
        let mut nodes = brokers(&work.access, node.as_slice())?;
        nodes.retain(|broker| !broker.is_fenced || node.is_some());
        let responses = on_each(&mut nodes, |broker| {
            let response = broker.call(&request)?;
            check_code(response.error_code, None)?;
            Ok(response)
        });
        Ok(nodes.iter().map(|broker| broker.id).zip(responses).collect::<Vec<_>>())
    };
    let (mut rows, mut problems) = (Vec::new(), Vec::new());
    for (broker, response) in app.on_thread(asked.user.asker(), ask).await? {
        match response {
            Err(why) => problems.push(format!("Broker {broker} is missing: {why}")),
            Ok(response) => {
                let (listed, all) = (response.connections.len() as i64, response.matching);
                if listed < all {
                    problems.push(format!(
                        "Broker {broker} lists {} of {} connections: use the filter.",
                        number(listed),
                        number(all)
                    ));
                }
                rows.extend(response.connections.into_iter().map(|row| (broker, row)));
            }
        }
    }
    rows.sort_by(|(_, a), (_, b)| (&a.client_id, &a.address).cmp(&(&b.client_id, &b.address)));
    let shown = rows_of_page(query, rows.len());
    let content = html! {
        @for problem in &problems { (notice(Mood::Doubtful, problem)) }
        (filter(query, "Filter by client id, user, address or software"))
        (table(HEADINGS, rows[shown.clone()].iter().map(|(broker, row)| cells(*broker, row))))
        (pager(query, &shown, rows.len()))
    };
    let title = node.map_or("Connected clients".to_owned(), |node| format!("Clients of broker {node}"));
    Ok(Page { title, tab: Tab::Nodes, above: Some(Vec::new()), content, refresh: Some(REFRESH) })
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
