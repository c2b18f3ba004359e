//! The state of the balancer as tables and as JSON. All commands print the same object.

use crate::table::table;
use coreline_client::balance::{move_in_words, moves_in_words, progress_in_words, time_left};
use coreline_client::in_words::bytes;
use coreline_formats::protocol::balance::{BrokerRow, DescribeBalanceResponse, MoveRow, Moves};
use serde_json::{Value, json};
use std::fmt::Write as _;

/// The text lists this number of moves; JSON has all that the broker has sent.
const LISTED_MAX: usize = 25;

/// How far a command has come.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Status {
    Listed,
    DryRun,
    Started,
    Complete,
    Cancelled,
}

/// The result of a command.
#[derive(Debug)]
pub(crate) struct Report {
    pub(crate) status: Status,
    pub(crate) summary: String,
    pub(crate) state: DescribeBalanceResponse,
}

impl Report {
    pub(crate) fn format(&self, as_json: bool) -> String {
        if !as_json {
            return self.to_text();
        }
        let mut all = to_json(&self.state);
        let status = match self.status {
            Status::Listed => return format!("{all}\n"),
            Status::DryRun => "dry-run",
            Status::Started => "started",
            Status::Complete => "complete",
            Status::Cancelled => "cancelled",
        };
        (all["status"], all["summary"]) = (status.into(), self.summary.as_str().into());
        format!("{all}\n")
    }

    fn to_text(&self) -> String {
        let state = &self.state;
        let sections = match self.status {
            Status::Listed => {
                let progress = progress_in_words(state).map(|text| text + "\n").unwrap_or_default();
                vec![brokers(&state.brokers), moves(&state.moving, &state.waits.0) + &progress]
            }
            Status::DryRun => vec![moves(&state.planned, &[])],
            Status::Complete => vec![brokers(&state.brokers)],
            Status::Started | Status::Cancelled => Vec::new(),
        };
        let paused =
            state.paused.iter().filter(|_| state.is_running).map(|why| format!("balancing is paused, because {why}"));
        let lines = state.obstacles.iter().cloned().chain(paused).chain([self.summary.clone()]);
        let ending = crate::table::lines(lines.filter(|line| !line.is_empty()));
        sections.into_iter().chain([ending]).filter(|section| !section.is_empty()).collect::<Vec<_>>().join("\n")
    }
}

fn brokers(rows: &[BrokerRow]) -> String {
    let cells = |row: &BrokerRow| {
        let state = row.mode.as_ref().map_or_else(|| row.state.clone(), |mode| format!("{}, {mode}", row.state));
        let size = |count: i64| if row.has_reported { bytes(count.unsigned_abs()) } else { "-".to_owned() };
        let rack = row.rack.clone().unwrap_or_else(|| "-".to_owned());
        let counts = [row.id.to_string(), rack, state, row.replicas.to_string(), row.leaders.to_string()];
        counts.into_iter().chain([row.bytes, row.free_bytes, row.bytes_in, row.bytes_out].map(size)).collect()
    };
    let headings = ["broker", "rack", "state", "replicas", "leaders", "size", "free", "in/s", "out/s"];
    table(&headings, 3.., &rows.iter().map(cells).collect::<Vec<_>>())
}

/// `waits` are what the first moves wait for.
fn moves(moves: &Moves, waits: &[String]) -> String {
    if moves.count == 0 {
        return String::new();
    }
    let mut rows: Vec<Vec<String>> =
        moves.listed.iter().take(LISTED_MAX).map(|row| move_in_words(row).into()).collect();
    let mut headings = vec!["partition", "from", "to", "to copy", "time left", "reason"];
    if !waits.is_empty() {
        headings.push("waits for");
        for (at, row) in rows.iter_mut().enumerate() {
            row.push(waits.get(at).map_or("-", String::as_str).to_owned());
        }
    }
    let mut out = table(&headings, 3..5, &rows);
    if moves.count > rows.len() as i64 {
        let _ = writeln!(out, "({} more)", moves.count - rows.len() as i64);
    }
    out
}

/// Returns what `coreline status` says of the balancer; nothing if it has nothing to do, and would not have.
pub(crate) fn status_lines(state: &DescribeBalanceResponse) -> Vec<String> {
    let is_decommissioning = |broker: &BrokerRow| broker.mode.as_deref() == Some("decommissioning");
    let modes = state.brokers.iter().filter_map(|broker| {
        let mode = match broker.mode.as_deref()? {
            "decommissioning" => "is being decommissioned",
            "unstable" => "keeps restarting, so its replicas are re-created elsewhere",
            _ => "is in maintenance",
        };
        Some(format!("broker {} {mode}", broker.id))
    });
    let is_working = state.is_automatic || state.is_running || state.brokers.iter().any(is_decommissioning);
    let work = match state.planned.listed.first() {
        _ if is_working => progress_in_words(state),
        Some(first) => Some(format!(
            "coreline.cluster.balance=on would make {}, because {}",
            moves_in_words(&state.planned),
            first.reason
        )),
        None => None,
    };
    let paused = state.paused.iter().filter(|_| state.is_running).map(|why| format!("paused, because {why}"));
    modes.chain(work).chain(paused).chain(state.obstacles.iter().cloned()).collect()
}

pub(crate) fn to_json(state: &DescribeBalanceResponse) -> Value {
    let broker = |row: &BrokerRow| {
        let reported = |number: i64| row.has_reported.then_some(number);
        json!({
            "id": row.id, "rack": row.rack, "state": row.state, "mode": row.mode, "voter": row.is_voter,
            "replicas": row.replicas, "leaders": row.leaders,
            "bytes": reported(row.bytes), "free_bytes": reported(row.free_bytes),
            "bytes_in_per_second": reported(row.bytes_in), "bytes_out_per_second": reported(row.bytes_out),
        })
    };
    let seconds = |bytes, rate| time_left(bytes, rate).map(|time| time.as_secs());
    let one = |row: &MoveRow| {
        json!({
            "topic": row.topic, "partition": row.partition, "from": row.from, "to": row.to, "reason": row.reason,
            "bytes": row.bytes, "seconds_left": seconds(row.bytes, row.rate),
        })
    };
    let list = |moves: &Moves| json!({ "count": moves.count, "bytes": moves.bytes, "moves": moves.listed.iter().map(one).collect::<Value>() });
    let mut moving = list(&state.moving);
    for at in 0..state.moving.listed.len() {
        moving["moves"][at]["waits_for"] = json!(state.waits.0.get(at));
    }
    json!({
        "automatic": state.is_automatic,
        "balancing": state.is_running,
        "paused": state.paused,
        "obstacles": state.obstacles,
        "brokers": state.brokers.iter().map(broker).collect::<Value>(),
        "moving": moving,
        "planned": list(&state.planned),
        "seconds_left": seconds(state.moving.bytes + state.planned.bytes, state.moving.rate),
        "decisions": state.decisions.iter().map(|(at_ms, text)| json!({ "time_ms": at_ms, "text": text })).collect::<Value>(),
    })
}
