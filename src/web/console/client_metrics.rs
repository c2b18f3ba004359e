//! The metrics that clients push (KIP-714), beside what the brokers see of the same clients.
//!
//! ```text
//! /console/client-metrics?q=orders                 the client instances of all brokers
//! /console/client-metrics/one?node=1&instance=ID   the last push of one instance
//! ```

use super::clients::list_of_each;
use super::page_elements::{Tone, address, facts, filter, notice, number, pager, rows_of_page, table};
use super::{Page, Tab};
use crate::answer::Refusal;
use crate::app::{App, Work};
use crate::request::Asked;
use coreline_client::check_code;
use coreline_client::each_node::{brokers, on_each};
use coreline_client::topic_use::active_brokers;
use coreline_formats::Error;
use coreline_formats::cold::Order;
use coreline_formats::log::partition_metadata::decode_id;
use coreline_formats::protocol::describe_client_metrics::PushingClient;
use coreline_formats::protocol::describe_traffic::RatesRow;
use coreline_monitoring::telemetry::{PUSH_BYTES_MAX, decompressed, instance_name, otlp};
use coreline_security::Resource;
use coreline_security::acl_binding::Operation;
use maud::{Html, html};
use std::sync::atomic::{AtomicI32, Ordering};
use std::time::Duration;
use uuid::Uuid;

const REFRESH: Duration = Duration::from_secs(10);
/// The most values of one push that are shown, and the most characters of a name or of the labels.
const POINTS_MAX: usize = 10_000;
const CHARACTERS_MAX: usize = 500;

pub(super) async fn list(app: &App, asked: &Asked) -> Result<Page, Refusal> {
    asked.user.check(Operation::Describe, Resource::Cluster)?;
    let query = asked.query();
    let wanted = query.get("q").unwrap_or_default().to_owned();
    let ask = move |work: &Work| {
        // The most that a broker knows; -1 if none responds.
        let subscriptions = AtomicI32::new(-1);
        let listed = list_of_each(&mut active_brokers(&work.access)?, "clients", |broker| {
            let found = broker.ask(|admin| admin.describe_pushes(&wanted, Uuid::nil()))?;
            check_code(found.error_code, None)?;
            subscriptions.fetch_max(found.subscriptions, Ordering::Relaxed);
            Ok((found.clients, found.matching))
        });
        Ok((listed, subscriptions.into_inner()))
    };
    let ((mut rows, problems), subscriptions) = app.on_thread(asked.user.asker(), ask).await?;
    rows.order_by(|(_, a), (_, b)| (&a.client_id, a.instance).cmp(&(&b.client_id, b.instance)));
    let shown = rows_of_page(query, rows.len());
    let cells = |(broker, client): &(i32, PushingClient)| {
        let name = instance_name(client.instance);
        let link =
            address(&["console", "client-metrics", "one"], &[("node", &broker.to_string()), ("instance", &name)]);
        let PushingClient { client_id, principal, host, software, .. } = client;
        [
            html! { a href=(link) { (name) } },
            html! { (client_id) },
            html! { (principal) },
            html! { (host) },
            html! { (software) },
            html! { (last_push(client)) },
        ]
    };
    let content = html! {
        @for problem in &problems { (notice(Tone::Doubtful, problem)) }
        @if subscriptions == 0 {
            p.muted {
                "The cluster has no subscription, so clients push no metrics. Create one with "
                code { "kafka-configs --alter --client-metrics all --add-config 'metrics=*,interval.ms=30000'" }
                ". Clients that start afterwards appear here."
            }
        }
        (filter(query, "Filter by client id, user, address or software"))
        (table(["Instance", "Client id", "User", "Address", "Software", "Last push"], rows[shown.clone()].iter().map(cells)))
        (pager(query, &shown, rows.len()))
    };
    Ok(Page {
        title: "Client metrics".to_owned(),
        tab: Tab::Nodes,
        above: Some(Vec::new()),
        content,
        refresh: Some(REFRESH),
    })
}

pub(super) async fn one(app: &App, asked: &Asked) -> Result<Page, Refusal> {
    asked.user.check(Operation::Describe, Resource::Cluster)?;
    let query = asked.query();
    let name = query.get("instance").unwrap_or_default();
    let missing = || Refusal::not_found(format!("client instance {name}"));
    let instance = decode_id(name).map(|id| id.0).filter(|id| !id.is_nil()).ok_or_else(missing)?;
    let node: Option<i32> = query.optional("node")?;
    let ask = move |work: &Work| {
        let mut nodes = brokers(&work.access, node.as_slice())?;
        let found = on_each(&mut nodes, |broker| Ok(broker.ask(|admin| admin.describe_pushes("", instance))?.clients));
        let Some(client) = found.into_iter().flatten().flatten().min_by_key(|client| client.age_ms) else {
            return Ok(None);
        };
        let (seen, points) = (seen_by_brokers(work, &client)?, points(&client));
        Ok(Some((client, seen, points)))
    };
    let (client, seen, (mut points, all)) = app.on_thread(asked.user.asker(), ask).await?.ok_or_else(missing)?;
    let (listed, wanted) = (points.len(), query.get("q").unwrap_or_default());
    points.retain(|[name, labels, _]| name.contains(wanted) || labels.contains(wanted));
    let shown = rows_of_page(query, points.len());
    let content = html! {
        (facts([
            ("Client id", html! { (client.client_id) }),
            ("User", html! { (client.principal) }),
            ("Address", html! { (client.host) }),
            ("Software", html! { (client.software) }),
            ("Push interval", html! { (number(client.interval_ms.into())) " ms" }),
            ("Last push", html! { (last_push(&client)) }),
        ]))
        h2 { "As the brokers see it" }
        p.muted { "All connections with this client id, user and address. Rates are measured for the heaviest clients only." }
        (table(["Broker", "Connections", "Requests/s", "Bytes in/s", "Bytes out/s"], seen))
        h2 { "As the client reports it" }
        @if listed < all { (notice(Tone::Doubtful, format!("Only the first {listed} of {all} values are shown."))) }
        (filter(query, "Filter by metric or label"))
        (table(["Metric", "Labels", "Value"], points[shown.clone()].iter().cloned()))
        (pager(query, &shown, points.len()))
    };
    Ok(Page {
        title: format!("Client instance {name}"),
        tab: Tab::Nodes,
        above: Some(Vec::new()),
        content,
        refresh: Some(REFRESH),
    })
}

fn last_push(client: &PushingClient) -> String {
    format!("{} s ago{}", client.age_ms / 1000, if client.is_terminated { ", at shutdown" } else { "" })
}

/// Returns one row for each broker.
fn seen_by_brokers(work: &Work, client: &PushingClient) -> Result<Vec<[Html; 5]>, Error> {
    let mut nodes = active_brokers(&work.access)?;
    let is_same = |id: &str, principal: &str, address: &str| {
        let host = address
            .parse::<std::net::SocketAddr>()
            .map_or_else(|_| address.to_owned(), |socket| socket.ip().to_string());
        (id, principal, host.trim_start_matches('/')) == (&client.client_id, &client.principal, &client.host)
    };
    let rows = on_each(&mut nodes, |broker| {
        let connections = broker.ask(|admin| admin.describe_connections(&client.client_id))?.connections;
        let open = connections.iter().filter(|row| is_same(&row.client_id, &row.principal, &row.address)).count();
        let traffic = broker.ask(|admin| admin.describe_traffic(false))?.clients;
        let rates = traffic.iter().find(|row| is_same(&row.client_id, &row.principal, &row.host)).map(|row| row.rates);
        let rate =
            |of: fn(RatesRow) -> f64| rates.map(of).map_or_else(|| "–".to_owned(), |rate| number(rate.round() as i64));
        Ok([open.to_string(), rate(|r| r.requests), rate(|r| r.received_bytes), rate(|r| r.sent_bytes)])
    });
    let row = |(id, row): (i32, Result<[String; 4], Error>)| {
        let [open, requests, received, sent] =
            row.unwrap_or_else(|why| [why.into_message(), String::new(), String::new(), String::new()]);
        [id.to_string(), open, requests, received, sent].map(|text| html! { (text) })
    };
    Ok(nodes.iter().map(|broker| broker.id).zip(rows).map(row).collect())
}

/// Returns the name, labels and value of the first points of the client's last push, and the number of all.
fn points(client: &PushingClient) -> (Vec<[String; 3]>, usize) {
    let data = decompressed(client.compression, &client.metrics, PUSH_BYTES_MAX).unwrap_or_default();
    let cut = |text: &str| {
        text.char_indices().nth(CHARACTERS_MAX).map_or_else(|| text.to_owned(), |(at, _)| format!("{}…", &text[..at]))
    };
    let (mut rows, mut all) = (Vec::new(), 0);
    // The broker has checked the push.
    let _ = otlp::read_points(&data, |point| {
        all += 1;
        if rows.len() < POINTS_MAX {
            let labels: Vec<String> = point.labels.iter().map(|(key, value)| format!("{key}={value}")).collect();
            let value = (point.value * 1000.0).round() / 1000.0;
            let value = if point.is_delta { format!("{value:+} in the interval") } else { value.to_string() };
            rows.push([cut(point.name), cut(&labels.join(", ")), value]);
        }
    });
    rows.order();
    (rows, all)
}
