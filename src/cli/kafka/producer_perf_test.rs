//! `kafka-producer-perf-test`: sends records, and prints throughput and latency. The load comes from `coreline_bench`.

use super::{TIMEOUT, ToolResult, print};
use crate::client_config::{ClientConfig, Part};
use crate::produce::{acks, codec};
use crate::text_input::{read_file, with_line_feeds};
use bytes::Bytes;
use clap::{ArgGroup, Parser};
use coreline_bench::load::{Acknowledged, LoadError, RecordLoad};
use coreline_client::refused_with_reason;
use coreline_connection::ConnectOptions;
use coreline_formats::ids::mix;
use coreline_formats::{Error, failure};
use regex::Regex;
use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::sync::Mutex;
use std::time::{Duration, Instant};

const BATCH_BYTES: usize = 16 << 10;
const LINGER_MS: u64 = 5;
const IN_FLIGHT: usize = 5;

/// Send records to a topic as fast as possible or at a fixed rate, and print throughput and latency.
#[derive(Debug, Parser)]
#[command(name = "kafka-producer-perf-test", version)]
#[command(group(ArgGroup::new("payload").required(true).args(["record_size", "payload_file", "payload_monotonic"])))]
pub(super) struct Args {
    /// The brokers to connect to, separated by commas. Without this flag, those in the property bootstrap.servers, or
    /// else in the environment variable CORELINE_BOOTSTRAP_SERVER.
    #[arg(long, value_name = "HOST:PORT")]
    bootstrap_server: Option<String>,
    /// The topic. The broker creates a missing topic if auto.create.topics.enable is set.
    #[arg(long)]
    topic: String,
    /// Number of records.
    #[arg(long, allow_hyphen_values = true, value_name = "N")]
    num_records: i64,
    /// Bytes of each record, which consists of random letters.
    #[arg(long, allow_hyphen_values = true, value_name = "BYTES")]
    record_size: Option<i64>,
    /// A text file with payloads, one of which is chosen at random for each record.
    #[arg(long, value_name = "FILE")]
    payload_file: Option<PathBuf>,
    /// Send increasing numbers as payloads, starting at 0.
    #[arg(long)]
    payload_monotonic: bool,
    /// A regular expression for the text between the records of --payload-file.
    #[arg(long, default_value = "\\n", value_name = "REGEX")]
    payload_delimiter: String,
    /// Records per second; -1 sends as fast as possible.
    #[arg(long, allow_hyphen_values = true, value_name = "N")]
    throughput: f64,
    /// Settings of the producer, as name=value: acks, batch.size, bootstrap.servers, client.id, compression.type,
    /// enable.idempotence, linger.ms, max.in.flight.requests.per.connection, request.timeout.ms.
    #[arg(long, visible_alias = "producer-props", num_args = 1.., value_name = "NAME=VALUE")]
    command_property: Vec<String>,
    /// A properties file with settings of the producer. --command-property takes precedence.
    #[arg(long, visible_alias = "producer.config", env = "CORELINE_COMMAND_CONFIG", value_name = "FILE")]
    command_config: Option<PathBuf>,
    /// Number of records for the warm-up. A second summary excludes them.
    #[arg(long, default_value_t = 0, allow_hyphen_values = true, value_name = "N")]
    warmup_records: i64,
    /// The interval between progress reports.
    #[arg(long, default_value_t = 5000, allow_hyphen_values = true, value_name = "MS")]
    reporting_interval: i64,
    /// Not supported: this producer has no metrics besides those in the summary.
    #[arg(long)]
    print_metrics: bool,
    /// Not supported: this producer has no transactions.
    #[arg(long, hide = true, value_name = "ID")]
    transactional_id: Option<String>,
    /// Not supported: this producer has no transactions.
    #[arg(long, hide = true, value_name = "MS")]
    transaction_duration_ms: Option<i64>,
}

pub(super) fn run(args: &Args) -> ToolResult {
    check(args)?;
    // Not by clap: for it, the variable would be a flag, which takes precedence over the properties.
    let load = load(args, std::env::var("CORELINE_BOOTSTRAP_SERVER").ok())?;
    let mut values = Values::new(args)?;
    let warmup = u64::try_from(args.warmup_records).unwrap_or(0);
    if warmup > 0 {
        print(&format!(
            "Warmup first {warmup} records. Steady state results will print after the complete test summary.\n"
        ));
    }
    let interval = Duration::from_millis(args.reporting_interval.unsigned_abs());
    let report = Mutex::new(Report::new(interval, warmup, Instant::now()));
    let acknowledged = |records: &[Acknowledged]| {
        let text = report.lock().expect("no thread panics while it holds the lock").record(records);
        print(&text);
    };
    let done = load.run(|number| values.next(number), &acknowledged);
    let report = report.into_inner().expect("no thread panics while it holds the lock");
    if report.all.all.records > 0 {
        print(&report.summary(Instant::now()));
    }
    done.map_err(|error| match error {
        LoadError::Refused { what, code } => refused_with_reason(code, None).about(what),
        other => failure!("{other}"),
    })
}

/// Checks what Kafka's tool checks, with its messages.
fn check(args: &Args) -> ToolResult {
    let transactions = [
        ("--transactional-id", args.transactional_id.is_some()),
        ("--transaction-duration-ms", args.transaction_duration_ms.is_some()),
    ];
    if let Some((flag, _)) = transactions.iter().find(|(_, is_given)| *is_given) {
        return Err(failure!("{flag} is not supported: this tool sends records without transactions"));
    }
    if args.print_metrics {
        tracing::warn!("--print-metrics: this tool has no metrics besides those in the summary");
    }
    let wrong = [
        (args.num_records <= 0, "--num-records should be greater than zero."),
        (
            args.warmup_records >= args.num_records,
            "The value for --warmup-records must be strictly fewer than the number of records in the test, --num-records.",
        ),
        (args.record_size.is_some_and(|size| size <= 0), "--record-size should be greater than zero."),
        (args.reporting_interval <= 0, "--reporting-interval should be greater than zero."),
        (
            !args.throughput.is_finite() || args.throughput == 0.0,
            "--throughput should be greater than zero, or -1 to send as fast as possible.",
        ),
    ];
    wrong.iter().find(|(is_wrong, _)| *is_wrong).map_or(Ok(()), |(_, why)| Err((*why).into()))
}

/// Returns what to send, and how. `usual` are the brokers of the environment.
fn load(args: &Args, usual: Option<String>) -> Result<RecordLoad, Error> {
    let mut config = ClientConfig::read(args.command_config.as_deref(), &args.command_property)?;
    let client_id = "perf-producer-client".to_owned();
    let connection = config.connection(ConnectOptions { client_id, ..TIMEOUT.into() })?;
    let servers = config.take("bootstrap.servers");
    let missing = "expected --bootstrap-server, or the property bootstrap.servers";
    let acks = acks(config.take("acks").as_deref().unwrap_or("all"))?;
    let found = RecordLoad {
        servers: args.bootstrap_server.clone().or(servers).or(usual).ok_or(missing)?,
        connection,
        topic: args.topic.clone(),
        records: args.num_records.unsigned_abs(),
        rate: (args.throughput > 0.0).then_some(args.throughput),
        compression: codec(config.take("compression.type").as_deref().unwrap_or("none"))?,
        acks,
        is_idempotent: config.take_idempotence(acks)?.unwrap_or(true),
        batch_bytes: config.take_number("batch.size")?.unwrap_or(BATCH_BYTES),
        linger: Duration::from_millis(config.take_number("linger.ms")?.unwrap_or(LINGER_MS)),
        in_flight: config.take_number("max.in.flight.requests.per.connection")?.unwrap_or(IN_FLIGHT).max(1),
    };
    config.finish(Part::Producer)?;
    Ok(found)
}

/// The values of the records.
#[derive(Debug)]
enum Values {
    /// This number of random letters.
    Random(usize, Random),
    /// One of these, chosen at random.
    OneOf(Vec<Bytes>, Random),
    Number,
}

impl Values {
    fn new(args: &Args) -> Result<Self, Error> {
        let random = Random::default();
        Ok(match (&args.payload_file, args.record_size) {
            (Some(file), _) => Self::OneOf(read_payloads(file, &args.payload_delimiter)?, random),
            (None, Some(size)) => Self::Random(usize::try_from(size).unwrap_or(usize::MAX), random),
            (None, None) => Self::Number,
        })
    }

    /// Returns the value of a record by its number.
    fn next(&mut self, number: u64) -> Bytes {
        match self {
            Self::Random(size, random) => (0..*size).map(|_| b'A' + random.below(26) as u8).collect(),
            Self::OneOf(values, random) => values[random.below(values.len() as u32) as usize].clone(),
            Self::Number => number.to_string().into(),
        }
    }
}

/// Reads the records of a file. Lines may end with LF, CRLF or CR.
fn read_payloads(file: &Path, delimiter: &str) -> Result<Vec<Bytes>, Error> {
    print(&format!("Reading payloads from: {}\n", std::path::absolute(file).as_deref().unwrap_or(file).display()));
    let text = read_file(file)?;
    if text.is_empty() {
        return Err(failure!("{}: expected records, the file is empty", file.display()));
    }
    let values: Vec<Bytes> = if delimiter == "\\n" {
        with_line_feeds(text).lines().map(|line| line.to_owned().into()).collect()
    } else {
        let delimiter = Regex::new(delimiter).map_err(|e| failure!("--payload-delimiter {delimiter}: {e}"))?;
        let mut values: Vec<&str> = delimiter.split(&text).collect();
        // Nothing follows the last delimiter.
        values.pop_if(|last| last.is_empty());
        values.into_iter().map(|value| value.to_owned().into()).collect()
    };
    print(&format!("Number of records read: {}\n", values.len()));
    if values.is_empty() { Err(failure!("{}: expected records, found none", file.display())) } else { Ok(values) }
}

/// A generator of random numbers (SplitMix64). Each run sends the same records.
#[derive(Debug, Default)]
struct Random(u64);

impl Random {
    /// Returns a number below `limit`.
    fn below(&mut self, limit: u32) -> u32 {
        let high = mix(self.0) >> 32;
        self.0 = self.0.wrapping_add(0x9e37_79b9_7f4a_7c15);
        ((high * u64::from(limit)) >> 32) as u32
    }
}

/// Records and their latencies in milliseconds, over some time.
#[derive(Clone, Debug, Default)]
struct Counts {
    records: u64,
    bytes: u64,
    latency_sum: u64,
    latency_max: u64,
}

impl Counts {
    fn add(&mut self, bytes: usize, latency: u64) {
        self.records += 1;
        self.bytes += bytes as u64;
        self.latency_sum += latency;
        self.latency_max = self.latency_max.max(latency);
    }

    fn latency_mean(&self) -> f64 {
        self.latency_sum as f64 / self.records.max(1) as f64
    }

    /// Returns records and megabytes per second.
    fn rates(&self, time: Duration) -> (f64, f64) {
        let seconds = time.as_secs_f64().max(0.001);
        (self.records as f64 / seconds, self.bytes as f64 / seconds / f64::from(1 << 20))
    }
}

/// The statistics of all records, or of those after the warm-up.
#[derive(Debug)]
struct Statistics {
    is_steady_state: bool,
    started: Instant,
    all: Counts,
    /// The number of records by latency in milliseconds.
    latencies: BTreeMap<u64, u64>,
    window_started: Instant,
    /// The records since the last line about the progress.
    window: Counts,
}

impl Statistics {
    fn new(is_steady_state: bool, started: Instant) -> Self {
        let (all, latencies, window) = (Counts::default(), BTreeMap::new(), Counts::default());
        Self { is_steady_state, started, all, latencies, window_started: started, window }
    }

    /// Adds a record. Returns the line about the progress if it is due.
    fn record(&mut self, record: &Acknowledged, interval: Duration) -> Option<String> {
        let latency = (record.acknowledged - record.ready).as_millis() as u64;
        self.all.add(record.bytes, latency);
        self.window.add(record.bytes, latency);
        *self.latencies.entry(latency).or_default() += 1;
        let time = record.acknowledged.saturating_duration_since(self.window_started);
        if time < interval {
            return None;
        }
        let window = std::mem::take(&mut self.window);
        self.window_started = record.acknowledged;
        let (records, megabytes) = window.rates(time);
        let begin = if self.is_steady_state && window.records == self.all.records { "In steady state.\n" } else { "" };
        Some(format!(
            "{begin}{} records sent, {records:.1} records/sec ({megabytes:.2} MB/sec), {:.1} ms avg latency, \
             {:.1} ms max latency.\n",
            window.records,
            window.latency_mean(),
            window.latency_max as f64
        ))
    }

    /// Returns the latency that this share of the records does not exceed.
    fn percentile(&self, share: f64) -> u64 {
        let index = (share * self.all.records as f64) as u64;
        let mut before = 0;
        let reaches = |(_, count): &(&u64, &u64)| {
            before += **count;
            before > index
        };
        self.latencies.iter().find(reaches).map_or(self.all.latency_max, |(latency, _)| *latency)
    }

    fn summary(&self, now: Instant) -> String {
        let (records, megabytes) = self.all.rates(now.saturating_duration_since(self.started));
        let [median, p95, p99, p999] = [0.5, 0.95, 0.99, 0.999].map(|share| self.percentile(share));
        format!(
            "{}{} records sent, {records:.6} records/sec ({megabytes:.2} MB/sec), {:.2} ms avg latency, \
             {:.2} ms max latency, {median} ms 50th, {p95} ms 95th, {p99} ms 99th, {p999} ms 99.9th.\n",
            self.all.records,
            if self.is_steady_state { " steady state" } else { "" },
            self.all.latency_mean(),
            self.all.latency_max as f64,
        )
    }
}

/// What the tool prints about a run.
#[derive(Debug)]
struct Report {
    interval: Duration,
    /// The number of the first record after the warm-up; 0 if there is no warm-up.
    warmup: u64,
    all: Statistics,
    steady_state: Option<Statistics>,
}

impl Report {
    fn new(interval: Duration, warmup: u64, now: Instant) -> Self {
        Self { interval, warmup, all: Statistics::new(false, now), steady_state: None }
    }

    /// Adds acknowledged records. Returns lines about the progress.
    fn record(&mut self, records: &[Acknowledged]) -> String {
        let mut text = String::new();
        for record in records {
            let is_steady_state = self.warmup > 0 && record.number >= self.warmup;
            let line = self.all.record(record, self.interval);
            // After the warm-up, its own statistics show the progress.
            text += &line.filter(|_| self.steady_state.is_none()).unwrap_or_default();
            if is_steady_state {
                let steady_state = self.steady_state.get_or_insert_with(|| Statistics::new(true, record.ready));
                text += &steady_state.record(record, self.interval).unwrap_or_default();
            }
        }
        text
    }

    fn summary(&self, now: Instant) -> String {
        let steady_state = self.steady_state.as_ref().map(|statistics| statistics.summary(now));
        self.all.summary(now) + &steady_state.unwrap_or_default()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use coreline_connection::Compression;

    fn args(line: &str) -> Args {
        let line = format!("p --topic t --num-records 10 --throughput -1 {line}");
        Args::try_parse_from(line.split_whitespace()).expect("valid")
    }

    #[test]
    fn properties_set_the_producer() {
        let props = "--producer-props bootstrap.servers=a:1,b:2 acks=1 linger.ms=7 batch.size=99 compression.type=lz4";
        let usual = || Some("production:1".to_owned());
        let found = load(&args(&format!("--record-size 5 {props}")), usual()).expect("valid");
        assert_eq!((found.servers.as_str(), found.acks, found.batch_bytes), ("a:1,b:2", 1, 99));
        assert_eq!((found.compression, found.linger, found.rate), (Compression::Lz4, Duration::from_millis(7), None));
        let found = load(&args(&format!("--record-size 5 --bootstrap-server c:3 {props}")), usual()).expect("valid");
        assert_eq!(found.servers, "c:3");
        assert_eq!(load(&args("--record-size 5"), usual()).expect("valid").servers, "production:1");
        assert!(load(&args("--record-size 5"), None).is_err_and(|error| error.message().contains("bootstrap.servers")));
        let error = load(&args("--record-size 5 --bootstrap-server c:3 --producer-props transactional.id=x"), None);
        assert!(error.expect_err("no transactions").message().contains("transactional.id"));
    }

    #[test]
    fn wrong_arguments_have_kafkas_messages() {
        for (line, expected) in [
            ("--record-size 5", None),
            ("--record-size 0", Some("--record-size should be greater than zero.")),
            ("--record-size 5 --reporting-interval 0", Some("--reporting-interval should be greater than zero.")),
            ("--record-size 5 --warmup-records 10", Some("The value for --warmup-records must be strictly fewer")),
            ("--record-size 5 --transactional-id x", Some("--transactional-id is not supported")),
        ] {
            match expected {
                None => assert_eq!(check(&args(line)), Ok(())),
                Some(text) => {
                    assert!(check(&args(line)).is_err_and(|error| error.message().starts_with(text)), "{line}")
                }
            }
        }
        let both = "p --topic t --num-records 1 --throughput 1 --record-size 5 --payload-monotonic";
        assert!(Args::try_parse_from(both.split(' ')).is_err());
    }

    #[test]
    fn values_are_random_chosen_or_numbers() {
        let mut values = Values::new(&args("--record-size 40")).expect("valid");
        let (one, two) = (values.next(0), values.next(1));
        assert!(one.len() == 40 && one != two && one.iter().all(u8::is_ascii_uppercase), "{one:?}");
        let file = tempfile::NamedTempFile::new().expect("a file");
        std::fs::write(file.path(), "\u{feff}one\r\ntwo\r\n").expect("written");
        let path = file.path().display();
        let Values::OneOf(all, _) = Values::new(&args(&format!("--payload-file {path}"))).expect("valid") else {
            panic!("expected the values of the file");
        };
        assert_eq!(all, ["one", "two"]);
        std::fs::write(file.path(), "one;;two;").expect("written");
        assert_eq!(read_payloads(file.path(), ";").expect("valid"), ["one", "", "two"]);
        std::fs::write(file.path(), "").expect("written");
        assert!(read_payloads(file.path(), "\\n").is_err());
        assert_eq!(Values::new(&args("--payload-monotonic")).expect("valid").next(12), "12");
    }

    #[test]
    fn the_lines_are_those_of_kafka() {
        let start = Instant::now();
        let at = |ms| start + Duration::from_millis(ms);
        let record = |number, ready, acknowledged| Acknowledged {
            number,
            bytes: 1 << 20,
            ready: at(ready),
            acknowledged: at(acknowledged),
        };
        let mut report = Report::new(Duration::from_secs(1), 0, start);
        assert_eq!(report.record(&[record(0, 0, 10), record(1, 0, 20)]), "");
        let line = report.record(&[record(2, 900, 2000)]);
        let expected = "3 records sent, 1.5 records/sec (1.50 MB/sec), 376.7 ms avg latency, 1100.0 ms max latency.\n";
        assert_eq!(line, expected);
        let expected = "3 records sent, 0.750000 records/sec (0.75 MB/sec), 376.67 ms avg latency, \
                        1100.00 ms max latency, 20 ms 50th, 1100 ms 95th, 1100 ms 99th, 1100 ms 99.9th.\n";
        assert_eq!(report.summary(at(4000)), expected);
    }

    #[test]
    fn records_after_the_warm_up_have_their_own_summary() {
        let start = Instant::now();
        let at = |ms| start + Duration::from_millis(ms);
        let record = |number, ms| Acknowledged { number, bytes: 1, ready: at(ms), acknowledged: at(ms + 1) };
        let mut report = Report::new(Duration::from_secs(1), 2, start);
        assert_eq!(report.record(&[record(0, 0), record(1, 10), record(2, 20)]), "");
        let lines = report.record(&[record(3, 3000)]);
        assert!(lines.starts_with("In steady state.\n2 records sent, "), "{lines}");
        assert_eq!(lines.lines().count(), 2, "{lines}");
        let summary = report.summary(at(4000));
        let lines: Vec<&str> = summary.lines().collect();
        assert!(lines[0].starts_with("4 records sent, ") && lines[1].starts_with("2 steady state records sent, "));
    }
}
