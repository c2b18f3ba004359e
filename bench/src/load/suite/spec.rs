//! A workload, in the terms of the OpenMessaging Benchmark, and the standard set.

/// Records per second of the warm-up: enough for a JVM to compile its hot code, and not enough to fill a disk.
pub(super) const WARMUP_RATE: u64 = 20_000;

/// How fast a workload produces.
#[derive(Clone, Copy, Debug, PartialEq, Eq, serde::Serialize)]
#[serde(rename_all = "lowercase")]
pub enum Pace {
    /// This many records per second, by all producers together.
    Fixed(u64),
    /// First as fast as possible, and then at several shares of that rate.
    Sweep,
}

/// A workload.
#[derive(Clone, Debug, PartialEq, serde::Serialize)]
pub struct Spec {
    /// Its name in reports.
    pub name: String,
    /// The number of topics.
    pub topics: usize,
    /// The partitions of each.
    pub partitions_per_topic: usize,
    /// The size of a record's value.
    pub record_bytes: usize,
    /// Producers, each of which writes to all partitions of its topic.
    pub producers_per_topic: usize,
    /// How often each record is consumed.
    pub subscriptions: usize,
    /// Consumers that share the partitions of a topic.
    pub consumers_per_subscription: usize,
    /// The rate.
    pub pace: Pace,
    /// Consumers begin only when they are this many bytes behind, all subscriptions together.
    pub backlog_bytes: u64,
    /// The load before each measurement.
    pub warmup_seconds: f64,
    /// The duration of each measurement.
    pub seconds: f64,
    /// The settings of its file that have no effect here, each with the reason.
    pub notes: Vec<String>,
}

/// Returns the standard workloads. Each of their steps is measured for `seconds`.
pub fn standard_workloads(seconds: f64) -> Vec<Spec> {
    let workload = |name: &str, partitions_per_topic, record_bytes, subscriptions| Spec {
        name: name.to_owned(),
        topics: 1,
        partitions_per_topic,
        record_bytes,
        producers_per_topic: 4,
        subscriptions,
        consumers_per_subscription: 4,
        pace: Pace::Sweep,
        backlog_bytes: 0,
        warmup_seconds: seconds / 4.0,
        seconds,
        notes: Vec::new(),
    };
    vec![
        workload("1 KiB, 16 partitions", 16, 1024, 1),
        workload("100 bytes, 100 partitions", 100, 100, 1),
        workload("1 KiB, 16 partitions, 3 subscriptions", 16, 1024, 3),
    ]
}

/// Returns the load that a cluster gets before the first measurement.
pub(super) fn warmup(seconds: f64) -> Spec {
    Spec { warmup_seconds: 0.0, ..standard_workloads(seconds).swap_remove(0) }
}
