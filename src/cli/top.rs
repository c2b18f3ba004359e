//! `coreline top`: prints the current load of a cluster by client, user, topic, core and disk.

use super::CommonArgs;
use super::table::table;
use super::terminal;
use crate::json_records::object_of;
use crate::units::duration;
use coreline_client::each_node::{NodeClient, brokers, on_each};
use coreline_client::in_words::{printable, time};
use coreline_client::traffic::{FetchTimes, Label, Order, Row, Traffic, View};
use coreline_formats::Error;
use serde_json::{Map, Value, json};
use std::fmt::Write as _;
use std::io::IsTerminal;
use std::time::Duration;

const TIMEOUT: Duration = Duration::from_secs(10);

/// Print the current load by client, user, topic, core and disk, the heaviest first.
///
/// Clients and users are averaged over the last 5 to 10 seconds, everything else over the refresh interval. With the topics
/// of all brokers, it recommends coreline.max.cores for those that use too many or too few cores. The Describe permission on
/// the cluster is required.
#[derive(Debug, clap::Args)]
pub(crate) struct TopArgs {
    #[command(flatten)]
    common: CommonArgs,
    /// Print only these tables, separated by commas.
    #[arg(long, value_enum, value_delimiter = ',', value_name = "KIND")]
    by: Vec<View>,
    /// What to sort the rows by.
    #[arg(long, value_enum, default_value = "load")]
    sort: Order,
    /// The rows of each table. By default, 5 of several tables, 25 of a single one, and all in JSON.
    #[arg(long, short = 'n', value_name = "ROWS")]
    limit: Option<usize>,
    /// Only the load of this broker; may be repeated.
    #[arg(long, value_name = "ID")]
    broker: Vec<i32>,
    /// Print once, as --json does. By default, the output on a terminal is updated until you interrupt it.
    #[arg(long)]
    once: bool,
    /// The refresh interval; seconds if it has no unit.
    #[arg(long, default_value = "1s", value_name = "DURATION", value_parser = duration(1..=3600))]
    every: Duration,
}

/// Runs the command and returns its output. On a terminal, without `--json` and `--once`, prints the output again and
/// again until the terminal is closed.
///
/// # Errors
/// Returns a message for the user if no broker reports its load.
pub(crate) fn run(args: &TopArgs) -> Result<String, Error> {
    let (access, interval) = (args.common.access(TIMEOUT)?, args.every);
    let views = if args.by.is_empty() { &View::ALL[..] } else { &args.by };
    let (mut nodes, with_topics) = (brokers(&access, &args.broker)?, views.contains(&View::Topic));
    let mut traffic = Traffic::measure(&mut nodes, with_topics, interval);
    if !traffic.has_responses() {
        return Err(problems(&traffic).trim_end().into());
    }
    // The setting applies to all brokers, so the load of some says too little.
    let advises = with_topics && args.broker.is_empty();
    let fetches = |nodes: &mut [NodeClient], traffic: &Traffic| {
        let responds = |id| traffic.problems().all(|(silent, _)| silent != id);
        views.contains(&View::Disk).then(|| FetchTimes::of(nodes, responds))
    };
    let floods = |nodes: &mut [NodeClient], traffic: &Traffic| -> Vec<String> {
        let is_asked = |id| views.contains(&View::Client) && traffic.problems().all(|(silent, _)| silent != id);
        let found = on_each(nodes, |node| {
            let warnings = if is_asked(node.id) { node.warnings("producer_ids") } else { Vec::new() };
            Ok(Vec::from_iter(warnings.iter().map(|what| format!("broker {}: {}", node.id, printable(what)))))
        });
        found.into_iter().flatten().flatten().collect()
    };
    if args.common.json {
        let mut all = to_json(&traffic, views, args.sort, args.limit.unwrap_or(usize::MAX));
        if advises {
            all["core_advice"] = traffic.core_advice().to_json();
        }
        if let Some(fetches) = fetches(&mut nodes, &traffic) {
            all["fetches"] = fetches.iter().map(fetches_to_json).collect();
        }
        if let floods @ [_, ..] = &floods(&mut nodes, &traffic)[..] {
            all["warnings"] = json!(floods);
        }
        return Ok(format!("{all}\n"));
    }
    let limit = args.limit.unwrap_or(if views.len() == 1 { 25 } else { 5 });
    let text = |nodes: &mut [NodeClient], traffic: &Traffic| {
        let mut advice = if advises { traffic.core_advice().lines() } else { Vec::new() };
        advice.extend(floods(nodes, traffic));
        let advice = if advice.is_empty() { String::new() } else { format!("\n{}\n", advice.join("\n")) };
        to_text(traffic, views, args.sort, limit)
            + &fetches_to_text(&fetches(nodes, traffic).unwrap_or_default())
            + &advice
    };
    if args.once || !std::io::stdout().is_terminal() {
        return Ok(text(&mut nodes, &traffic));
    }
    while terminal::redraw(&text(&mut nodes, &traffic)) {
        if traffic.problems().next().is_some() {
            // A broker may have been fenced, or may be back.
            nodes = brokers(&access, &args.broker).unwrap_or(nodes);
        }
        traffic.measure_again(&mut nodes, with_topics, interval);
    }
    Ok(String::new())
}

fn fetches_to_json(of: &FetchTimes) -> Value {
    json!({ "broker": of.broker, "fetches": of.all, "from_disk": of.from_disk,
        "budget_wait_us": of.budget_nanos / 1000, "device_wait_us": of.device_nanos / 1000 })
}

fn fetches_to_text(all: &[FetchTimes]) -> String {
    let cells = |of: &FetchTimes| {
        let counts = [of.broker.into(), of.all, of.from_disk].map(|count| count.to_string());
        counts.into_iter().chain([of.budget_nanos, of.device_nanos].map(time)).collect()
    };
    let headings = ["Broker", "Fetches", "From disk", "Wait for budget", "Wait for device"];
    if all.is_empty() {
        return String::new();
    }
    format!("\n{}", table(&headings, 1.., &all.iter().map(cells).collect::<Vec<_>>()))
}

fn problems(traffic: &Traffic) -> String {
    traffic.problems().map(|(id, why)| format!("no data from broker {id}: {}\n", printable(why))).collect()
}

pub(super) fn to_json(traffic: &Traffic, views: &[View], order: Order, limit: usize) -> Value {
    let mut all = Map::new();
    for view in views {
        let object = |row: Row| -> Value {
            let label = |label| match label {
                Label::Text(text) => json!(text),
                Label::Number(number) => json!(number),
            };
            let labels = view.labels().iter().map(|(key, _)| *key).zip(row.labels.into_iter().map(label));
            let values = view.columns().iter().map(|column| column.key).zip(row.values.into_iter().map(Value::from));
            object_of(labels.chain(values))
        };
        all.insert(view.name().0.to_owned(), traffic.rows(*view, order).into_iter().take(limit).map(object).collect());
    }
    let errors = traffic.problems().map(|(id, why)| json!({ "broker": id, "error": why }));
    all.insert("errors".to_owned(), errors.collect());
    all.into()
}

fn to_text(traffic: &Traffic, views: &[View], order: Order, limit: usize) -> String {
    let section = |view: &View| {
        let rows = traffic.rows(*view, order);
        let labels = view.labels().iter().map(|(_, heading)| *heading);
        let headings: Vec<&str> = labels.chain(view.columns().iter().map(|column| column.heading)).collect();
        let cells = |row: &Row| {
            let values = view.columns().iter().zip(&row.values).map(|(column, value)| column.unit.format(*value));
            row.labels.iter().map(Label::to_string).chain(values).collect()
        };
        let mut out = table(&headings, view.labels().len().., &rows.iter().take(limit).map(cells).collect::<Vec<_>>());
        if rows.is_empty() {
            out.push_str("(no traffic)\n");
        } else if rows.len() > limit {
            let _ = writeln!(out, "({} more)", rows.len() - limit);
        }
        out
    };
    let sections = views.iter().map(section).chain(Some(problems(traffic)).filter(|text| !text.is_empty()));
    sections.collect::<Vec<_>>().join("\n")
}
