//! `bench groups`: loads group coordinators with heartbeats, one large rebalance, or offset commits.
//!
//! `lanes` groups are created at a time. Each of their members has its own connection, because JoinGroup blocks until the other
//! members have joined; the next groups use the same connections again. For groups of the classic protocol, set the broker's
//! `group.initial.rebalance.delay.ms` long enough for all members of a group to join (1000, for example): otherwise the first
//! members form a generation without the others.

use super::broker_process::{Sample, sample};
use super::connection::Connection;
use super::group_members::{Members, Protocol};
use super::results::append_json;
use super::topics::{create_if_missing, wait_until_ready};
use super::{LoadError, TIMEOUT};
use coreline_connection::{Client, Commit, ConnectOptions, CoordinatorKind, Security, commit_errors, commit_request};
use hdrhistogram::Histogram;
use kafka_protocol::messages::{ListGroupsRequest, OffsetCommitRequest};
use serde_json::{Value, json};
use std::fmt::Write as _;
use std::path::PathBuf;
use std::time::{Duration, Instant};

const COMMIT: i16 = 8;

/// The kind of load.
#[derive(Clone, Copy, Debug, PartialEq, Eq, clap::ValueEnum)]
pub enum GroupsMode {
    /// Create the groups, then send heartbeats of all members in turn.
    Heartbeats,
    /// Create one group of --members members, then rebalance it.
    Rebalance,
    /// Commit offsets of the groups, as fast as the connections allow.
    Commits,
}

/// A workload for group coordinators.
#[derive(Clone, Debug, clap::Args)]
pub struct GroupsWorkload {
    /// The kind of load.
    #[arg(value_enum)]
    pub mode: GroupsMode,
    /// The broker: a single node, which coordinates all groups.
    #[arg(long, env = "CORELINE_BOOTSTRAP_SERVER", default_value = "127.0.0.1:9092", value_name = "HOST:PORT")]
    pub bootstrap_server: String,
    /// Number of groups.
    #[arg(long, default_value_t = 1000)]
    pub groups: usize,
    /// Number of members of each group.
    #[arg(long, default_value_t = 5)]
    pub members: usize,
    /// Group protocol of the members.
    #[arg(long, value_enum, default_value = "classic")]
    pub protocol: Protocol,
    /// The topic that all groups subscribe to; created if it does not exist.
    #[arg(long, default_value = "bench-groups")]
    pub topic: String,
    /// Number of partitions, if the topic is created.
    #[arg(long, default_value_t = 10)]
    pub partitions: i32,
    /// Number of groups that are created at a time; each of their members needs a connection.
    #[arg(long, default_value_t = 100)]
    pub lanes: usize,
    /// Heartbeats per second across all members.
    #[arg(long, default_value_t = 3000)]
    pub rate: u64,
    /// Number of connections that commit offsets.
    #[arg(long, default_value_t = 64)]
    pub connections: usize,
    /// Number of in-flight commits per connection.
    #[arg(long, default_value_t = 4)]
    pub in_flight: usize,
    /// Number of partitions in each commit.
    #[arg(long, default_value_t = 1)]
    pub offsets: i32,
    /// Duration of the measurement in seconds.
    #[arg(long, default_value_t = 10.0)]
    pub seconds: f64,
    /// Process id of the broker, to measure its CPU and memory.
    #[arg(long)]
    pub broker_pid: Option<u32>,
    /// Append the result to this file, as one line of JSON.
    #[arg(long)]
    pub json: Option<PathBuf>,
    /// How connections are encrypted, and the load generator authenticates.
    #[arg(skip)]
    pub security: Security,
}

impl GroupsWorkload {
    /// Returns the settings of all connections.
    pub(super) fn connection(&self) -> ConnectOptions {
        ConnectOptions { security: self.security.clone(), ..TIMEOUT.into() }
    }
}

/// The result of a run, for people and for programs.
struct Report {
    text: String,
    values: Value,
}

/// Runs a workload and returns a text report. Appends the result to the file of `--json`.
///
/// # Errors
/// See [`LoadError`]. A single failed request ends the run.
pub fn run(workload: &GroupsWorkload) -> Result<String, LoadError> {
    if [workload.groups, workload.members, workload.lanes, workload.connections, workload.in_flight].contains(&0) {
        return Err(LoadError::Workload(
            "--groups, --members, --lanes, --connections and --in-flight must be at least 1".into(),
        ));
    }
    prepare(workload)?;
    let Report { text, values } = match workload.mode {
        GroupsMode::Heartbeats => heartbeats(workload),
        GroupsMode::Rebalance => rebalance(workload),
        GroupsMode::Commits => commits(workload),
    }?;
    if let Some(path) = &workload.json {
        append_json(path, &values).map_err(|e| LoadError::Workload(format!("{}: {e}", path.display())))?;
    }
    Ok(text)
}

/// Creates the topic, and waits until the coordinators are available.
fn prepare(workload: &GroupsWorkload) -> Result<(), LoadError> {
    let mut client = Client::connect(&workload.bootstrap_server, workload.connection())?;
    create_if_missing(&mut client, &workload.topic, workload.partitions, 1)?;
    wait_until_ready(|| {
        let code = match client.find_coordinator(CoordinatorKind::Group, "bench")?.error_code {
            0 => client.call(&ListGroupsRequest::default())?.error_code,
            code => code,
        };
        if code == 0 {
            Ok(())
        } else {
            Err(LoadError::Refused { what: "no group coordinator is available".to_owned(), code })
        }
    })
}

fn cpu_sample(workload: &GroupsWorkload) -> Option<Sample> {
    workload.broker_pid.and_then(sample)
}

/// Returns the broker's CPU seconds between two samples.
fn cpu(before: Option<Sample>, after: Option<Sample>) -> Option<f64> {
    Some(after?.cpu_seconds - before?.cpu_seconds)
}

/// Creates a histogram of nanoseconds, up to a minute.
fn histogram() -> Histogram<u64> {
    Histogram::new_with_bounds(1, 60_000_000_000, 3).expect("valid bounds")
}

/// Appends the latencies to `text`. Returns them as JSON.
fn percentiles(text: &mut String, histogram: &Histogram<u64>) -> Value {
    let [p50, p99, p999] = [50.0, 99.0, 99.9].map(|percent| histogram.value_at_percentile(percent) / 1000);
    let max = histogram.max() / 1000;
    let _ = writeln!(text, "latency µs: p50 {p50}, p99 {p99}, p99.9 {p999}, max {max}");
    json!({ "p50_us": p50, "p99_us": p99, "p999_us": p999, "max_us": max })
}

fn heartbeats(workload: &GroupsWorkload) -> Result<Report, LoadError> {
    let start = cpu_sample(workload);
    let began = Instant::now();
    let mut members = Members::create(workload)?;
    let made = began.elapsed().as_secs_f64();
    let (all, before) = (members.count(), cpu_sample(workload));
    let mut histogram = histogram();
    // One burst per millisecond.
    let burst = (workload.rate / 1000).max(1);
    let (began, mut sent) = (Instant::now(), 0u64);
    while began.elapsed().as_secs_f64() < workload.seconds {
        let due = began + Duration::from_secs_f64(sent as f64 / workload.rate as f64);
        if let Some(wait) = due.checked_duration_since(Instant::now()) {
            std::thread::sleep(wait);
        }
        members.heartbeats(usize::try_from(burst).unwrap_or(1), &mut histogram)?;
        sent += burst;
    }
    let seconds = began.elapsed().as_secs_f64();
    let after = cpu_sample(workload);
    let mut text = format!(
        "{all} members in {} groups ({:?} protocol), created in {made:.1} s; {:.0} heartbeats/s for {seconds:.1} s\n",
        workload.groups,
        workload.protocol,
        sent as f64 / seconds
    );
    let latency = percentiles(&mut text, &histogram);
    if let Some(cpu) = cpu(before, after) {
        let share = cpu / seconds * 100.0;
        let each = share / (sent as f64 / seconds / 1000.0);
        let _ = writeln!(text, "broker: {share:.2} % of a core, {each:.2} % per 1,000 heartbeats/s");
    }
    if let (Some(start), Some(before)) = (start, before) {
        let grown = before.rss_bytes.saturating_sub(start.rss_bytes);
        let _ = writeln!(
            text,
            "broker: {} MiB resident, {} additional bytes per member",
            before.rss_bytes >> 20,
            grown / all as u64
        );
    }
    let _ = writeln!(text, "members that had to rejoin: {}", members.rebalanced());
    let values = json!({
        "mode": "heartbeats", "groups": workload.groups, "members": all, "made_seconds": made, "seconds": seconds,
        "heartbeats_per_second": sent as f64 / seconds, "latency": latency, "cpu_seconds": cpu(before, after),
        "rss_bytes": before.map(|sample| sample.rss_bytes), "joined_again": members.rebalanced(),
    });
    Ok(Report { text, values })
}

fn rebalance(workload: &GroupsWorkload) -> Result<Report, LoadError> {
    let one = GroupsWorkload { groups: 1, lanes: 1, ..workload.clone() };
    let mut members = Members::create(&one)?;
    let before = cpu_sample(workload);
    let took = members.rebalance()?;
    let after = cpu_sample(workload);
    let mut text = format!(
        "{} members, {} partitions ({:?} protocol): {:.3} s from the last join to the last member's assignment\n",
        workload.members,
        workload.partitions,
        workload.protocol,
        took.as_secs_f64()
    );
    if let Some(cpu) = cpu(before, after) {
        let _ = writeln!(text, "broker: {cpu:.2} CPU seconds");
    }
    let values = json!({
        "mode": "rebalance", "members": workload.members, "partitions": workload.partitions,
        "seconds": took.as_secs_f64(), "cpu_seconds": cpu(before, after),
    });
    Ok(Report { text, values })
}

fn commit_of(workload: &GroupsWorkload, group: usize, offset: i64) -> OffsetCommitRequest {
    let commits =
        (0..workload.offsets).map(|index| (&*workload.topic, index % workload.partitions, Commit::at(offset)));
    commit_request(&format!("bench-commits-{group}"), commits)
}

/// Commits offsets on one connection until `end`. Returns the number of commits and their latencies.
fn commit_until(workload: &GroupsWorkload, number: usize, end: Instant) -> Result<(u64, Histogram<u64>), LoadError> {
    let connection = Connection::open(&workload.bootstrap_server, &workload.connection())?;
    let (mut histogram, mut responses, mut frames) = (histogram(), connection.buffered(), Vec::new());
    let (mut count, mut sent, mut times) = (0u64, 0i32, std::collections::VecDeque::new());
    loop {
        // Reads all buffered responses first, so that the next commits share one system call.
        while responses.buffer().is_empty() && times.len() < workload.in_flight && Instant::now() < end {
            let group = (number + sent as usize * workload.connections) % workload.groups;
            frames.extend_from_slice(&connection.frame(&commit_of(workload, group, i64::from(sent)), COMMIT)?);
            times.push_back(Instant::now());
            sent = sent.wrapping_add(1) & i32::MAX;
        }
        if !frames.is_empty() {
            connection.send_frames(&frames)?;
            frames.clear();
        }
        let Some(at) = times.pop_front() else { return Ok((count, histogram)) };
        if let Some((_, _, code)) = commit_errors(&connection.receive_from(&mut responses, COMMIT)?).next() {
            return Err(LoadError::Refused { what: "OffsetCommit".to_owned(), code });
        }
        count += 1;
        histogram.saturating_record(u64::try_from(at.elapsed().as_nanos()).unwrap_or(u64::MAX));
    }
}

fn commits(workload: &GroupsWorkload) -> Result<Report, LoadError> {
    let (began, before) = (Instant::now(), cpu_sample(workload));
    let end = began + Duration::from_secs_f64(workload.seconds);
    let done: Vec<Result<_, LoadError>> = std::thread::scope(|scope| {
        let one = |number| scope.spawn(move || commit_until(workload, number, end));
        let threads: Vec<_> = (0..workload.connections).map(one).collect();
        threads.into_iter().map(|t| t.join().unwrap_or_else(|panic| std::panic::resume_unwind(panic))).collect()
    });
    let (seconds, after) = (began.elapsed().as_secs_f64(), cpu_sample(workload));
    let mut histogram = histogram();
    let mut count = 0;
    for one in done {
        let (commits, latencies) = one?;
        count += commits;
        let _ = histogram.add(latencies);
    }
    let rate = count as f64 / seconds;
    let offsets = f64::from(workload.offsets);
    let mut text = format!(
        "{} groups, {} connections with {} commits in flight each: {rate:.0} commits/s, {:.0} offsets/s, for \
         {seconds:.1} s\n",
        workload.groups,
        workload.connections,
        workload.in_flight,
        rate * offsets
    );
    let latency = percentiles(&mut text, &histogram);
    if let Some(cpu) = cpu(before, after) {
        let each = cpu * 1e6 / count as f64;
        let _ = writeln!(text, "broker: {:.0} % of a core, {each:.1} CPU µs per commit", cpu / seconds * 100.0);
    }
    let values = json!({
        "mode": "commits", "groups": workload.groups, "connections": workload.connections, "seconds": seconds,
        "commits_per_second": rate, "offsets_per_second": rate * offsets, "latency": latency,
        "cpu_seconds": cpu(before, after),
    });
    Ok(Report { text, values })
}
