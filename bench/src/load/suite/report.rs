//! The results of a suite. The names of the fields are those of its JSON.

use super::spec::Spec;
use super::target::Target;
use crate::load::Latency;
use std::collections::BTreeMap;

/// A cluster has kept up if it has acknowledged this share of the rate.
const SUSTAINED: f64 = 0.97;
/// A percentile is reported only if this many records lie beyond it.
const BEYOND_MIN: f64 = 10.0;

/// Everything that a suite has found.
#[derive(Clone, Debug, serde::Serialize)]
pub struct Report {
    /// The clusters.
    pub clusters: Vec<ClusterFacts>,
    /// The replication factor of all topics.
    pub replication_factor: i16,
    /// Their settings.
    pub topic_configs: Vec<(String, String)>,
    /// The limit on load threads.
    pub threads: usize,
    /// The results.
    pub workloads: Vec<WorkloadResult>,
}

/// What a cluster says about itself.
#[derive(Clone, Debug, serde::Serialize)]
pub struct ClusterFacts {
    /// Its name in the report.
    pub name: String,
    /// The addresses of its brokers.
    pub brokers: Vec<String>,
    /// The settings of its first broker that differ from their defaults or affect durability.
    pub settings: BTreeMap<String, String>,
}

/// The results of one workload.
#[derive(Clone, Debug, serde::Serialize)]
pub struct WorkloadResult {
    /// The workload.
    pub spec: Spec,
    /// By rising rate, and then by cluster.
    pub steps: Vec<StepResult>,
}

/// The result of one rate on one cluster.
#[derive(Clone, Debug, Default, serde::Serialize)]
pub struct StepResult {
    /// The name of the cluster.
    pub cluster: String,
    /// The records per second that were offered; `None` for as many as possible.
    pub rate: Option<u64>,
    /// The records per second that were acknowledged.
    pub records_per_second: f64,
    /// The same in megabytes (10^6) of values.
    pub megabytes_per_second: f64,
    /// Until the acknowledgement.
    pub produce: Option<Latency>,
    /// Until a consumer has the record.
    pub end_to_end: Option<Latency>,
    /// Records that consumers had not read when the step ended.
    pub unread_records: u64,
    /// How long consumers took to read the backlog, if the workload has one.
    pub backlog_seconds: Option<f64>,
    /// Why the step failed.
    pub error: Option<String>,
}

/// Returns a percentile in microseconds, if enough records were measured for it.
pub(super) fn percentile(latency: Option<&Latency>, percent: f64) -> Option<u64> {
    latency.filter(|latency| latency.count as f64 * (100.0 - percent) / 100.0 >= BEYOND_MIN - 1e-6)?.at(percent)
}

/// Formats microseconds as milliseconds, with 3 digits or more.
pub(super) fn milliseconds(us: Option<u64>) -> String {
    let decimals = |us| [100_000, 10_000].into_iter().filter(|limit| us < *limit).count();
    us.map_or_else(|| "–".to_owned(), |us| format!("{:.*}", decimals(us), us as f64 / 1e3))
}

impl StepResult {
    pub(super) fn failed(target: &Target, rate: Option<u64>, error: &str) -> Self {
        Self { cluster: target.name.clone(), rate, error: Some(error.to_owned()), ..Self::default() }
    }

    /// Returns what a reader must know besides the figures.
    pub(super) fn remarks(&self) -> String {
        if let Some(error) = &self.error {
            return format!("failed: {error}");
        }
        let is_behind = self.rate.is_some_and(|rate| self.records_per_second < rate as f64 * SUSTAINED);
        let remarks = [
            is_behind.then(|| "rate not sustained".to_owned()),
            (self.unread_records > 0).then(|| format!("consumers were {} records behind", self.unread_records)),
            self.backlog_seconds.map(|seconds| format!("backlog read in {seconds:.1} s")),
        ];
        remarks.into_iter().flatten().collect::<Vec<_>>().join("; ")
    }

    pub(super) fn offered(&self) -> String {
        self.rate.map_or_else(|| "full speed".to_owned(), |rate| format!("{rate}/s"))
    }

    /// Returns one line about the step.
    pub(super) fn text(&self) -> String {
        let p99 = |latency: &Option<Latency>| milliseconds(percentile(latency.as_ref(), 99.0));
        let figures = self.error.is_none().then(|| {
            let (produce, end_to_end) = (p99(&self.produce), p99(&self.end_to_end));
            format!("{:.1} MB/s, p99 {produce} ms, end to end {end_to_end} ms", self.megabytes_per_second)
        });
        let parts: Vec<_> = figures.into_iter().chain(Some(self.remarks()).filter(|text| !text.is_empty())).collect();
        format!("{} at {}: {}", self.cluster, self.offered(), parts.join("; "))
    }
}

impl Report {
    /// Returns the number of steps that failed.
    pub fn failures(&self) -> usize {
        self.workloads.iter().flat_map(|workload| &workload.steps).filter(|step| step.error.is_some()).count()
    }
}
