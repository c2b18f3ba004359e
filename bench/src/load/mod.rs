//! The load generator, for any Kafka-protocol broker. Each mode is a file:
//!
//! | mode | load |
//! | --- | --- |
//! | `produce` | producers: an open loop with `--rate`, a closed loop of `--in-flight` requests without it |
//! | `consume` | consumers that read the topic as fast as possible |
//! | `both` | producers at a fixed rate and consumers; end-to-end latency (in `consume`) |
//! | `one` | one record at a time, from send to receipt |
//! | `floor` | one durable record at a time, compared with one disk flush and one network round trip |
//! | `probe` | the time until the broker, and each partition of an existing topic, responds |
//!
//! In the open loop, latency counts from the *intended* send time. So a broker that stalls cannot improve its figures by
//! delaying the load.
//!
//! Three loads are separate: `groups` for group coordinators; `records`, which sends a number of records as a normal
//! producer does; and [`suite`], which compares clusters over whole sets of workloads.
//!
//! All loads run on one `producer` and one `consumer`. They differ in when they send which records, and in what they measure.

mod batch;
mod broker_counters;
mod broker_process;
mod connection;
mod consume;
mod consumer;
mod floor;
mod group_members;
mod groups;
mod html_page;
mod latency_histograms;
mod markdown_table;
mod one;
mod partition_shares;
mod pending_requests;
mod phases;
mod probe;
mod produce;
mod producer;
mod records;
mod results;
pub mod suite;
mod svg_charts;
mod timeline;
mod topics;

pub use broker_counters::Costs;
pub use group_members::Protocol;
pub use groups::{GroupsMode, GroupsWorkload, run as run_groups};
pub use html_page::html_page;
pub use markdown_table::markdown_table;
pub use records::{Acknowledged, RecordLoad};
pub use results::{Floor, Latency, RunResult, Span, read_results};
pub use timeline::Moment;

use coreline_connection::{Client, ClientError, ConnectOptions, Security};
use coreline_formats::{Error, failure};
use partition_shares::Share;
use std::io;
use std::path::PathBuf;
use std::time::Duration;

/// The kind of load.
#[derive(Clone, Copy, Debug, PartialEq, Eq, clap::ValueEnum, serde::Serialize)]
#[serde(rename_all = "lowercase")]
pub enum Mode {
    /// Producers only.
    Produce,
    /// Consumers only: read all records that the topic has at the start.
    Consume,
    /// Producers at a fixed rate and consumers, to measure end-to-end latency.
    Both,
    /// One record at a time, from send to receipt.
    One,
    /// One record at a time, from send to acknowledgement, compared with one fdatasync and one network round trip.
    Floor,
    /// Wait until the broker responds, and until each partition of an existing topic has acknowledged a record.
    Probe,
}

/// A workload. By default one partition with records of 1 KiB, as fast as possible.
#[derive(Clone, Debug, clap::Args, serde::Serialize)]
pub struct Workload {
    /// The kind of load.
    #[arg(value_enum)]
    pub mode: Mode,
    /// The broker to connect to.
    #[arg(long, env = "CORELINE_BOOTSTRAP_SERVER", default_value = "127.0.0.1:9092", value_name = "HOST:PORT")]
    pub bootstrap_server: String,
    /// Name of the topic; created if it does not exist.
    #[arg(long, default_value = "bench")]
    pub topic: String,
    /// Number of partitions, if the topic is created.
    #[arg(long, default_value_t = 1)]
    pub partitions: i32,
    /// Use only the first N partitions; 0 uses all. With mode probe, -1 uses none.
    #[arg(long, default_value_t = 0, allow_hyphen_values = true)]
    pub active: i32,
    /// Size of a record's value in bytes.
    #[arg(long, default_value_t = 1024)]
    pub record_size: usize,
    /// Records per second across all connections; 0 sends as fast as possible.
    #[arg(long, default_value_t = 0)]
    pub rate: u64,
    /// Size of a batch in bytes, if --rate is 0.
    #[arg(long, default_value_t = 128 << 10)]
    pub batch_bytes: usize,
    /// Size of a Produce request across all its partitions in bytes, if --rate is 0.
    #[arg(long, default_value_t = 1 << 20)]
    pub request_bytes: usize,
    /// Number of connections that produce, and of those that consume.
    #[arg(long, default_value_t = 1)]
    pub connections: usize,
    /// Number of in-flight requests per connection.
    #[arg(long, default_value_t = 5)]
    pub in_flight: usize,
    /// Acknowledgements to wait for: 0, 1 or all (-1).
    #[arg(long, default_value_t = -1, value_parser = parse_acks, allow_hyphen_values = true)]
    pub acks: i16,
    /// Duration of the measurement in seconds.
    #[arg(long, default_value_t = 20.0)]
    pub seconds: f64,
    /// Duration of the load before the measurement, in seconds.
    #[arg(long, default_value_t = 5.0)]
    pub warmup: f64,
    /// Stop after this number of bytes in values, instead of --seconds; 0 stops by time.
    #[arg(long, default_value_t = 0)]
    pub bytes: u64,
    /// Where mode floor writes and syncs: a directory on the file system of the broker's data.
    #[arg(long, value_name = "DIR")]
    #[serde(skip)]
    pub floor_dir: Option<PathBuf>,
    /// The time from which mode probe counts, in milliseconds since the epoch; 0 is now.
    #[arg(long, default_value_t = 0)]
    pub since_ms: u64,
    /// Timeout of mode probe in seconds.
    #[arg(long, default_value_t = 600)]
    pub probe_timeout: u64,
    /// Process id of the broker, to measure its CPU and memory.
    #[arg(long)]
    pub broker_pid: Option<u32>,
    /// Coreline's metrics endpoint. The report then shows copies, allocations and system calls per request, and the run fails if
    /// sent records were copied in user space.
    #[arg(long, value_name = "HOST:PORT")]
    pub metrics: Option<String>,
    /// Name of the run in reports.
    #[arg(long, default_value = "")]
    pub label: String,
    /// Append the result to this file, as one line of JSON.
    #[arg(long)]
    #[serde(skip)]
    pub json: Option<PathBuf>,
    /// How connections are encrypted, and the load generator authenticates.
    #[arg(skip)]
    #[serde(skip)]
    pub security: Security,
}

fn parse_acks(text: &str) -> Result<i16, Error> {
    match text {
        "all" | "-1" => Ok(-1),
        "0" => Ok(0),
        "1" => Ok(1),
        other => Err(failure!("expected 0, 1 or all, got {other}")),
    }
}

/// The reason why a run failed.
#[derive(Debug, thiserror::Error)]
pub enum LoadError {
    /// An error of the client.
    #[error(transparent)]
    Client(#[from] ClientError),
    /// An error of a connection of the load generator.
    #[error("connection to {address}: {cause}")]
    Connection {
        /// The broker's address.
        address: String,
        /// The error of the operating system.
        cause: io::Error,
    },
    /// The broker returned an error code.
    #[error("{what}: error code {code}")]
    Refused {
        /// The request, and the topic or partition that it was about.
        what: String,
        /// Kafka's error code.
        code: i16,
    },
    /// The workload is invalid, or cannot run here.
    #[error("{0}")]
    Workload(String),
}

const TIMEOUT: Duration = Duration::from_secs(60);

impl Workload {
    /// Returns the settings of all connections.
    fn connection(&self) -> ConnectOptions {
        ConnectOptions { security: self.security.clone(), ..TIMEOUT.into() }
    }

    fn check(&self) -> Result<(), LoadError> {
        let wrong = |what: &str| Err(LoadError::Workload(what.to_owned()));
        if self.connections == 0 || self.in_flight == 0 || self.partitions <= 0 {
            return wrong("--connections, --in-flight and --partitions must be at least 1");
        }
        if self.mode == Mode::Both && self.rate == 0 {
            return wrong(
                "mode both needs --rate: at full speed, end-to-end latency only measures how long records queue",
            );
        }
        if self.record_size < batch::STAMP_BYTES {
            return wrong("--record-size must be at least 8: each record carries its intended send time");
        }
        if self.acks == 0 && self.mode == Mode::Produce {
            return wrong("mode produce needs --acks 1 or all: with acks 0 there are no responses to measure");
        }
        Ok(())
    }
}

/// Runs a workload and returns the measurements.
///
/// # Errors
/// See [`LoadError`]. A single failed record ends the run, because the figures of such a run would not be comparable.
pub fn run(workload: &Workload) -> Result<RunResult, LoadError> {
    workload.check()?;
    let load = |run: &dyn Fn(&[Share]) -> Result<RunResult, LoadError>| {
        let mut client = Client::connect(&workload.bootstrap_server, workload.connection())?;
        let shares = partition_shares::prepare(&mut client, workload)?;
        let scrape = || workload.metrics.as_deref().map(broker_counters::Counters::scrape).transpose();
        let before = scrape()?;
        let watch = timeline::Recorder::start(workload.broker_pid);
        let result = run(&shares);
        let watched = watch.stop();
        let result = result?;
        let costs = before.zip(scrape()?).map(|(before, after)| before.until(&after));
        Ok(RunResult { watched, costs, ..result })
    };
    let result = match workload.mode {
        Mode::Produce => load(&|shares| produce::run(workload, shares, None)),
        Mode::Consume => load(&|shares| consume::run(workload, shares)),
        Mode::Both => load(&|shares| consume::run_with_producers(workload, shares)),
        Mode::One => load(&|shares| one::run(workload, shares)),
        Mode::Floor => load(&|shares| floor::run(workload, shares)),
        Mode::Probe => probe::run(workload),
    }?;
    if let Some(path) = &workload.json {
        results::append_json(path, &result).map_err(|e| LoadError::Workload(format!("{}: {e}", path.display())))?;
    }
    // Encrypted records are copies.
    let is_plain = workload.security.tls.is_none();
    if let Some(Err(why)) = result.costs.filter(|_| is_plain).map(|costs| costs.check()) {
        return Err(LoadError::Workload(format!("{}{why}", result.text())));
    }
    Ok(result)
}
