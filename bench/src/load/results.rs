//! The result of a run, as text and as one line of JSON. The names of the fields are those of the JSON files.

use super::broker_counters::Costs;
use super::broker_process::Sample;
use super::timeline::Moment;
use super::{Mode, Workload};
use coreline_formats::text::decode;
use coreline_formats::{Error, failure};
use hdrhistogram::Histogram;
use std::fmt::Write as _;
use std::fs::OpenOptions;
use std::io::{self, Write};
use std::path::{Path, PathBuf};

/// Latencies in microseconds.
#[derive(Clone, Debug, Default, serde::Serialize, serde::Deserialize)]
pub struct Latency {
    /// A description of the measured time, such as "from intended send to ack".
    pub of: String,
    /// Number of latencies.
    pub count: u64,
    /// Arithmetic mean.
    pub mean_us: f64,
    /// Percentiles: (percent, microseconds).
    pub percentiles_us: Vec<(f64, u64)>,
    /// The longest latency.
    pub max_us: u64,
    /// As `percentiles_us`, with enough points to draw a curve.
    #[serde(default)]
    pub curve_us: Vec<(f64, u64)>,
    /// The latencies by the time span in which they began; in an open loop, in which they were meant to begin.
    #[serde(default)]
    pub over_time: Vec<Span>,
}

/// The latencies that began in one time span of a run.
#[derive(Clone, Debug, serde::Serialize, serde::Deserialize)]
pub struct Span {
    /// The start of the span, in seconds since the load began, warm-up included.
    pub at_seconds: f64,
    /// The length of the span.
    pub seconds: f64,
    /// Number of latencies.
    pub count: u64,
    /// Median.
    pub p50_us: u64,
    /// 99th percentile.
    pub p99_us: u64,
    /// The longest latency.
    pub max_us: u64,
}

const PERCENTILES: &[f64] = &[50.0, 90.0, 95.0, 99.0, 99.9, 99.99, 99.999];

impl Latency {
    pub(super) fn from_nanos(of: &str, histogram: &Histogram<u64>) -> Self {
        let us = |nanos: u64| nanos / 1000;
        Self {
            of: of.to_owned(),
            count: histogram.len(),
            mean_us: histogram.mean() / 1000.0,
            percentiles_us: PERCENTILES.iter().map(|p| (*p, us(histogram.value_at_percentile(*p)))).collect(),
            max_us: us(histogram.max()),
            // Four points for each halving of the distance to 100 %, up to 99.999 %.
            curve_us: (0..=66)
                .map(|step| 100.0 * (1.0 - 0.5f64.powf(f64::from(step) / 4.0)))
                .map(|percent| (percent, us(histogram.value_at_percentile(percent))))
                .collect(),
            over_time: Vec::new(),
        }
    }

    /// Returns the latency at one of the percentiles in `percentiles_us`; `None` for other percentiles.
    pub fn at(&self, percent: f64) -> Option<u64> {
        self.percentiles_us.iter().find(|(p, _)| (p - percent).abs() < 1e-9).map(|(_, us)| *us)
    }
}

/// The minimum latencies that any broker needs for a durable record and its acknowledgement.
#[derive(Clone, Debug, Default, serde::Serialize, serde::Deserialize)]
pub struct Floor {
    /// One write with its `fdatasync`, on the broker's core if that is known.
    pub flush: Latency,
    /// One network round trip of a message as large as the record.
    pub echo: Latency,
    /// The same as `flush`, but on the core of the load generator.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub flush_from_load: Option<Latency>,
}

impl Floor {
    /// Returns the median of `latency`, divided by the sum of the medians of flush and round trip.
    fn ratio(&self, latency: &Latency) -> Option<f64> {
        let sum = self.flush.at(50.0)? + self.echo.at(50.0)?;
        Some(latency.at(50.0)? as f64 / sum.max(1) as f64)
    }
}

/// The result of a run.
#[derive(Clone, Debug, serde::Serialize, serde::Deserialize)]
pub struct RunResult {
    /// The name of the run.
    pub label: String,
    /// `produce`, `consume`, `both`, `one`, `floor` or `probe`.
    pub mode: String,
    /// The settings of the run.
    pub workload: serde_json::Value,
    /// Duration of the measurement.
    pub seconds: f64,
    /// Records that were acknowledged or received during the measurement.
    pub records: u64,
    /// Bytes in the values of these records.
    pub bytes: u64,
    /// Latencies, if the mode measures them.
    pub latency: Option<Latency>,
    /// The minimum latencies for comparison; mode `floor` only.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub floor: Option<Floor>,
    /// Mode `probe` only: the time until the broker responded.
    #[serde(default)]
    pub first_answer_seconds: Option<f64>,
    /// CPU seconds of the broker during the measurement.
    pub broker_cpu_seconds: Option<f64>,
    /// Resident memory of the broker at the end, in bytes.
    pub broker_rss_bytes: Option<u64>,
    /// Usage of the cores and of the broker during the run.
    #[serde(default)]
    pub watched: Vec<Moment>,
    /// The cost of the load for the broker, by its metrics, warm-up included.
    #[serde(default)]
    pub costs: Option<Costs>,
}

/// The measurements that all modes have in common.
pub(super) struct Measured {
    pub(super) seconds: f64,
    pub(super) records: u64,
    pub(super) latency: Option<Latency>,
    /// Usage of the broker's process before and after.
    pub(super) broker: Option<(Sample, Sample)>,
}

impl RunResult {
    pub(super) fn new(workload: &Workload, measured: Measured) -> Self {
        let Measured { seconds, records, latency, broker } = measured;
        let mode = match workload.mode {
            Mode::Produce => "produce",
            Mode::Consume => "consume",
            Mode::Both => "both",
            Mode::One => "one",
            Mode::Floor => "floor",
            Mode::Probe => "probe",
        };
        Self {
            label: workload.label.clone(),
            mode: mode.to_owned(),
            workload: serde_json::to_value(workload).unwrap_or_default(),
            seconds,
            records,
            bytes: records * workload.record_size as u64,
            latency,
            floor: None,
            first_answer_seconds: None,
            broker_cpu_seconds: broker.map(|(before, after)| after.cpu_seconds - before.cpu_seconds),
            broker_rss_bytes: broker.map(|(_, after)| after.rss_bytes),
            watched: Vec::new(),
            costs: None,
        }
    }

    /// Returns the megabytes (10^6) of values per second.
    pub(crate) fn megabytes_per_second(&self) -> f64 {
        self.bytes as f64 / 1e6 / self.seconds.max(1e-9)
    }

    /// Returns the CPU seconds of the broker per GiB (2^30) of values.
    pub(crate) fn cpu_seconds_per_gib(&self) -> Option<f64> {
        self.broker_cpu_seconds.filter(|_| self.bytes > 0).map(|s| s / (self.bytes as f64 / f64::from(1 << 30)))
    }

    /// Returns the text report.
    pub fn text(&self) -> String {
        let mut text = String::new();
        let rate = self.records as f64 / self.seconds.max(1e-9);
        let name = if self.label.is_empty() { &self.mode } else { &self.label };
        if let Some(first) = self.first_answer_seconds {
            let _ = write!(text, "{name}: first response after {first:.3} s");
            if self.records > 0 {
                let _ = write!(text, ", all {} partitions have acknowledged after {:.3} s", self.records, self.seconds);
            }
            text.push('\n');
            return text;
        }
        let _ = writeln!(
            text,
            "{name}: {:.1} MB/s, {rate:.0} records/s over {:.1} s",
            self.megabytes_per_second(),
            self.seconds
        );
        if let Some(latency) = &self.latency {
            let _ = write!(text, "  latency {}: mean {:.0} µs", latency.of, latency.mean_us);
            for (percent, us) in &latency.percentiles_us {
                let _ = write!(text, ", p{percent} {us}");
            }
            let _ = writeln!(text, ", max {} ({} values)", latency.max_us, latency.count);
        }
        if let (Some(floor), Some(latency)) = (&self.floor, &self.latency) {
            for part in [Some(&floor.flush), Some(&floor.echo), floor.flush_from_load.as_ref()].into_iter().flatten() {
                let at = |percent| part.at(percent).unwrap_or_default();
                let (p50, p99) = (at(50.0), at(99.0));
                let _ = writeln!(text, "  {}: mean {:.0} µs, p50 {p50}, p99 {p99}", part.of, part.mean_us);
            }
            let ratio = floor.ratio(latency).unwrap_or_default();
            let _ = writeln!(text, "  p50 to ack is {ratio:.2} × the sum of the first two");
        }
        if let (Some(cpu), Some(rss)) = (self.broker_cpu_seconds, self.broker_rss_bytes) {
            let core = 100.0 * cpu / self.seconds.max(1e-9);
            let _ = write!(text, "  broker: {cpu:.2} CPU s ({core:.0} % of a core)");
            if let Some(per_gib) = self.cpu_seconds_per_gib() {
                let _ = write!(text, ", {per_gib:.2} CPU s/GiB");
            }
            let _ = writeln!(text, ", RSS {} MiB", rss >> 20);
        }
        text.extend(self.costs.map(|costs| costs.text()));
        text
    }
}

/// Appends a result to a file, as one line of JSON.
pub(super) fn append_json(path: &Path, result: &impl serde::Serialize) -> io::Result<()> {
    let mut file = OpenOptions::new().create(true).append(true).open(path)?;
    let mut line = serde_json::to_vec(result)?;
    line.push(b'\n');
    file.write_all(&line)
}

/// Reads the files that runs with `--json` wrote.
///
/// # Errors
/// Returns a message with the file's name and the reason if a file cannot be read or decoded.
pub fn read_results(files: &[PathBuf]) -> Result<Vec<RunResult>, Error> {
    let mut results = Vec::new();
    for file in files {
        let bytes = std::fs::read(file).map_err(|e| failure!("{}: {e}", file.display()))?;
        results.extend(parse_results(&bytes).map_err(|why| why.about(file.display()))?);
    }
    Ok(results)
}

fn parse_results(bytes: &[u8]) -> Result<Vec<RunResult>, Error> {
    let text = decode(bytes).map_err(|e| failure!("{e}"))?;
    text.lines().map(|line| serde_json::from_str(line).map_err(|e| failure!("{e}"))).collect()
}

#[cfg(test)]
impl RunResult {
    /// Creates a result without latencies, for tests.
    pub(super) fn example(label: &str, records: u64) -> Self {
        Self {
            label: label.to_owned(),
            mode: "produce".to_owned(),
            workload: serde_json::Value::Null,
            seconds: 1.0,
            records,
            bytes: records,
            latency: None,
            floor: None,
            first_answer_seconds: None,
            broker_cpu_seconds: None,
            broker_rss_bytes: None,
            watched: Vec::new(),
            costs: None,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn results_are_read_as_an_editor_saves_them() {
        let line = serde_json::to_string(&RunResult::example("ä", 1)).expect("JSON");
        let text = format!("\u{feff}{line}\r\n{line}\r\n");
        let utf16: Vec<u8> = text.encode_utf16().flat_map(u16::to_le_bytes).collect();
        for bytes in [text.as_bytes(), utf16.as_slice()] {
            let results = parse_results(bytes).expect("valid");
            assert_eq!(Vec::from_iter(results.iter().map(|result| result.label.as_str())), ["ä", "ä"]);
        }
        assert!(parse_results(b"\xe4").is_err_and(|why| why.message().ends_with("save it as UTF-8")));
    }

    #[test]
    fn the_report_of_floor_compares_the_broker_with_flush_and_round_trip() {
        let at = |of: &str, p50| Latency { of: of.to_owned(), percentiles_us: vec![(50.0, p50)], ..Latency::default() };
        let floor =
            Floor { flush: at("one flush", 80), echo: at("one echo", 20), flush_from_load: Some(at("from afar", 900)) };
        let result = RunResult { latency: Some(at("to ack", 145)), floor: Some(floor), ..RunResult::example("one", 1) };
        assert!(result.text().contains("p50 to ack is 1.45 × the sum"), "{}", result.text());
    }
}
