//! `kafka-consumer-perf-test`: reads records as a member of a group, and prints the throughput.

use super::consumer_config::ConsumerConfig;
use super::date_format::DateFormat;
use super::{ToolResult, print};
use crate::client_config::ClientConfig;
use clap::{ArgGroup, Parser};
use coreline_client::fetched_records::Fetched;
use coreline_client::group_reader::GroupReader;
use coreline_client::leaders::Leaders;
use coreline_client::now_ms;
use coreline_connection::OffsetSpec;
use coreline_formats::{Error, failure};
use jiff::tz::TimeZone;
use jiff::{Timestamp, ZonedDateTime};
use std::path::PathBuf;
use std::time::{Duration, Instant};

/// The longest wait for records.
const WAIT: Duration = Duration::from_millis(100);
const MEGABYTE: f64 = (1 << 20) as f64;

/// Read records of a topic as fast as possible, and print the throughput.
#[derive(Debug, Parser)]
#[command(name = "kafka-consumer-perf-test", version)]
#[command(group(ArgGroup::new("topics").required(true).args(["topic", "include"])))]
pub(super) struct Args {
    /// The brokers to connect to, separated by commas.
    #[arg(long, alias = "broker-list", env = "CORELINE_BOOTSTRAP_SERVER", value_name = "HOST:PORT")]
    bootstrap_server: String,
    /// The topic.
    #[arg(long)]
    topic: Option<String>,
    /// Read all topics whose names match this regular expression.
    #[arg(long, value_name = "REGEX")]
    include: Option<String>,
    /// Number of records.
    #[arg(long, visible_alias = "messages", value_name = "N")]
    num_records: u64,
    /// The group to join; by default a new one.
    #[arg(long)]
    group: Option<String>,
    /// Maximum number of bytes to fetch per partition in one request.
    #[arg(long, default_value_t = 1 << 20, value_name = "BYTES")]
    fetch_size: i32,
    /// Start at the latest offset instead of the earliest in partitions without a committed offset.
    #[arg(long)]
    from_latest: bool,
    /// Stop if no record arrives for this time.
    #[arg(long, num_args = 0..=1, default_value_t = 10_000, default_missing_value = "10000", value_name = "MS")]
    timeout: u64,
    /// Print a line for each interval, instead of one at the end.
    #[arg(long)]
    show_detailed_stats: bool,
    /// Time between two lines of --show-detailed-stats.
    #[arg(long, default_value_t = 5000, value_name = "MS")]
    reporting_interval: u64,
    /// Date format, as a Java SimpleDateFormat pattern.
    #[arg(long, default_value = "yyyy-MM-dd HH:mm:ss:SSS", value_name = "PATTERN")]
    date_format: String,
    /// Do not print the names of the columns.
    #[arg(long)]
    hide_header: bool,
    /// Settings of the consumer, as name=value: client.id, isolation.level, request.timeout.ms, session.timeout.ms. May
    /// be repeated.
    #[arg(long, value_name = "NAME=VALUE")]
    command_property: Vec<String>,
    /// A properties file with settings of the consumer. --command-property takes precedence.
    #[arg(long, visible_alias = "consumer.config", env = "CORELINE_COMMAND_CONFIG", value_name = "FILE")]
    command_config: Option<PathBuf>,
    /// No effect: the kernel chooses the size.
    #[arg(long, hide = true, value_name = "BYTES")]
    socket_buffer_size: Option<u64>,
    /// Not supported: this consumer has no metrics besides those in the table.
    #[arg(long)]
    print_metrics: bool,
}

/// What was read, and how long that took.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
struct Progress {
    ms: i64,
    records: u64,
    bytes: u64,
    /// The part of the time that joining the group took.
    joining_ms: i64,
}

impl Progress {
    /// Returns what came after `before`.
    const fn since(self, before: Self) -> Self {
        Self {
            ms: self.ms - before.ms,
            records: self.records - before.records,
            bytes: self.bytes - before.bytes,
            joining_ms: self.joining_ms - before.joining_ms,
        }
    }

    fn megabytes(self) -> f64 {
        self.bytes as f64 / MEGABYTE
    }

    /// Returns megabytes and records per second of some milliseconds.
    fn rates(self, ms: i64) -> (f64, f64) {
        let seconds = ms.max(1) as f64 / 1000.0;
        (self.megabytes() / seconds, self.records as f64 / seconds)
    }

    /// Formats times and rates without the time for joining.
    fn fetching(self) -> String {
        let ms = self.ms - self.joining_ms;
        let (megabytes, records) = if ms > 0 { self.rates(ms) } else { (0.0, 0.0) };
        format!("{}, {ms}, {megabytes:.4}, {records:.4}", self.joining_ms)
    }

    /// Formats the line for the whole run.
    fn summary(self, from: &str, to: &str) -> String {
        let (megabytes, records) = self.rates(self.ms);
        let (total, fetching) = (self.megabytes(), self.fetching());
        format!("{from}, {to}, {total:.4}, {megabytes:.4}, {}, {records:.4}, {fetching}\n", self.records)
    }

    /// Formats the line for the interval after `before`.
    fn detail(self, before: Self, time: &str) -> String {
        let interval = self.since(before);
        let (megabytes, records) = interval.rates(interval.ms);
        let (total, fetching) = (self.megabytes(), interval.fetching());
        format!("{time}, 0, {total:.4}, {megabytes:.4}, {}, {records:.4}, {fetching}\n", self.records)
    }
}

fn header(detailed: bool) -> String {
    let times = if detailed { "time, threadId" } else { "start.time, end.time" };
    format!(
        "{times}, data.consumed.in.MB, MB.sec, data.consumed.in.nMsg, nMsg.sec, rebalance.time.ms, fetch.time.ms, \
         fetch.MB.sec, fetch.nMsg.sec\n"
    )
}

fn local_time(ms: i64) -> ZonedDateTime {
    Timestamp::from_millisecond(ms).unwrap_or_default().to_zoned_datetime(TimeZone::system())
}

pub(super) fn run(args: &Args) -> ToolResult {
    let dates =
        DateFormat::parse(&args.date_format).map_err(|error| error.reworded(|why| format!("--date-format {why}")))?;
    if args.reporting_interval == 0 {
        return Err("Reporting interval must be greater than 0.".into());
    }
    if args.print_metrics {
        tracing::warn!("--print-metrics: this tool has no metrics besides those in the table");
    }
    if args.socket_buffer_size.is_some() {
        tracing::warn!("--socket-buffer-size has no effect here");
    }
    if !args.hide_header {
        print(&header(args.show_detailed_stats));
    }
    let mut reader = join(args)?;
    let started = now_ms();
    let read = read(args, &mut reader, started, &dates);
    let closed = reader.close();
    let read = read?;
    if !args.show_detailed_stats {
        let [from, to] = [started, started + read.ms].map(|ms| dates.format(&local_time(ms)));
        print(&read.summary(&from, &to));
    }
    closed
}

/// Returns a member of the group that has not joined yet.
fn join(args: &Args) -> Result<GroupReader, Error> {
    let config = ClientConfig::read(args.command_config.as_deref(), &args.command_property)?;
    // The tool would commit for that group, which may be that of an application.
    if let Some(group) = config.get("group.id").filter(|_| args.group.is_none()) {
        return Err(failure!("the client settings have group.id={group}: name the group of this test with --group"));
    }
    let mut config = ConsumerConfig::new(config, "perf-consumer-client", OffsetSpec::Earliest)?;
    if args.from_latest {
        config.otherwise = OffsetSpec::Latest;
    }
    // In Kafka's tool, this flag takes precedence even if it is not given.
    config.partition_bytes = args.fetch_size;
    let mut leaders = Leaders::connect(&args.bootstrap_server, &config.connection)?;
    let topics = config.topics(&mut leaders, args.topic.as_deref(), args.include.as_deref())?;
    let group = args.group.clone().unwrap_or_else(|| format!("perf-consumer-{}", now_ms() % 100_000));
    config.join(&args.bootstrap_server, leaders, topics, &group)
}

/// Reads the records. Prints the lines of `--show-detailed-stats`.
fn read(args: &Args, reader: &mut GroupReader, started: i64, dates: &DateFormat) -> Result<Progress, Error> {
    let timeout = Duration::from_millis(args.timeout);
    let interval = i64::try_from(args.reporting_interval).unwrap_or(i64::MAX);
    let (mut read, mut reported, mut last) = (Progress::default(), Progress::default(), Instant::now());
    while read.records < args.num_records {
        if last.elapsed() > timeout {
            print(&format!(
                "WARNING: Exiting before consuming the expected number of records: timeout ({} ms) exceeded. You can use \
                 the --timeout option to increase the timeout.\n",
                args.timeout
            ));
            break;
        }
        let parts = reader.poll(WAIT)?;
        for part in &parts {
            let count = add(&mut read, part, args.num_records);
            reader.processed(part, count);
        }
        if parts.iter().any(|part| !part.records.is_empty()) {
            last = Instant::now();
        }
        read.ms = now_ms() - started;
        read.joining_ms = i64::try_from(reader.rebalancing().as_millis()).unwrap_or(i64::MAX);
        if args.show_detailed_stats && read.ms - reported.ms >= interval && read.records > reported.records {
            print(&read.detail(reported, &dates.format(&local_time(started + read.ms))));
            reported = read;
        }
    }
    Ok(read)
}

/// Adds the records of a part, up to `max` in all. Returns their number.
fn add(read: &mut Progress, part: &Fetched, max: u64) -> usize {
    let wanted = usize::try_from(max - read.records).unwrap_or(usize::MAX).min(part.records.len());
    for record in &part.records[..wanted] {
        let size = |field: &Option<bytes::Bytes>| field.as_ref().map_or(0, |bytes| bytes.len() as u64);
        read.records += 1;
        read.bytes += size(&record.key) + size(&record.value);
    }
    wanted
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_lines_are_those_of_kafka() {
        let read = Progress { ms: 4000, records: 300, bytes: 8 << 20, joining_ms: 3000 };
        let expected = "A, B, 8.0000, 2.0000, 300, 75.0000, 3000, 1000, 8.0000, 300.0000\n";
        assert_eq!(read.summary("A", "B"), expected);
        let before = Progress { ms: 3500, records: 100, bytes: 7 << 20, joining_ms: 3000 };
        let expected = "C, 0, 8.0000, 2.0000, 300, 400.0000, 0, 500, 2.0000, 400.0000\n";
        assert_eq!(read.detail(before, "C"), expected);
        let joined = Progress { ms: 10, joining_ms: 10, ..Progress::default() };
        assert!(joined.summary("", "").ends_with(", 10, 0, 0.0000, 0.0000\n"));
        assert_eq!(header(true).split(", ").count(), expected.split(", ").count());
    }

    #[test]
    fn flags_have_kafkas_names_and_defaults() {
        let parse = |line: &str| Args::try_parse_from(format!("c --bootstrap-server b:1 {line}").split(' '));
        let args = parse("--topic t --messages 5 --timeout").expect("valid");
        assert_eq!((args.num_records, args.timeout, args.fetch_size), (5, 10_000, 1_048_576));
        assert!(parse("--topic t").is_err() && parse("--num-records 5").is_err());
        assert!(parse("--include t.* --num-records 5 --timeout 7").is_ok_and(|args| args.timeout == 7));
    }
}
