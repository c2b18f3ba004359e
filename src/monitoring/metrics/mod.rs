//! Metrics: the table of all families, their text for Prometheus, and the HTTP requests of scrapes and health checks.
//!
//! Shards collect [`Samples`] (`broker/metrics/`), and a [`Page`] holds those of all shards. [`Family`] lists all
//! names, so a metric that is not in the table does not compile.

#[cfg(test)]
mod dashboard_tests;
pub mod http;
mod metric_names;
mod page;

pub use metric_names::Family;
pub use page::{Format, Page};

use smallvec::SmallVec;

/// The type of a family's samples.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Kind {
    /// A value that only grows while the process runs.
    Counter,
    /// A value that can grow and shrink.
    Gauge,
    /// A distribution of times, as numbers of requests in buckets.
    Histogram,
    /// A distribution, as quantiles.
    Summary,
}

impl Kind {
    /// Returns the type's name for Prometheus.
    pub const fn name(self) -> &'static str {
        match self {
            Self::Counter => "counter",
            Self::Gauge => "gauge",
            Self::Histogram => "histogram",
            Self::Summary => "summary",
        }
    }

    /// Returns what follows the family's name in samples without a suffix of their own.
    pub const fn suffix(self) -> &'static str {
        if matches!(self, Self::Counter) { "_total" } else { "" }
    }
}

/// A sample's value.
#[derive(Clone, Debug, PartialEq)]
pub enum Value {
    /// An integer, for a counter or a gauge.
    Whole(u64),
    /// A floating-point number, for a counter or a gauge.
    Real(f64),
    /// A distribution, for a histogram.
    Times(Box<Times>),
    /// A distribution, for a summary.
    Summary(Box<Summary>),
}

/// A distribution of times over the buckets of a histogram.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Times {
    /// The sum of all times, in seconds.
    pub sum: f64,
    /// Number of times in each bucket, not cumulative. The last one holds those above all [`BOUNDS_NANOS`].
    pub buckets: [u64; BOUNDS_NANOS.len() + 1],
}

/// Upper bounds of the buckets of all histograms, in nanoseconds: from the fastest flush of a device to the usual timeout of
/// clients.
pub const BOUNDS_NANOS: [u64; 18] = [
    50_000,
    100_000,
    250_000,
    500_000,
    1_000_000,
    2_500_000,
    5_000_000,
    10_000_000,
    25_000_000,
    50_000_000,
    100_000_000,
    250_000_000,
    500_000_000,
    1_000_000_000,
    2_500_000_000,
    5_000_000_000,
    10_000_000_000,
    30_000_000_000,
];

impl Times {
    /// Adds `count` times of `nanos` each.
    pub fn add(&mut self, nanos: u64, count: u64) {
        self.sum += nanos as f64 * 1e-9 * count as f64;
        self.buckets[BOUNDS_NANOS.partition_point(|bound| *bound < nanos)] += count;
    }

    /// Adds all times of `other`.
    pub fn merge(&mut self, other: &Self) {
        self.sum += other.sum;
        self.buckets.iter_mut().zip(other.buckets).for_each(|(count, more)| *count += more);
    }

    /// Returns the number of times.
    pub fn count(&self) -> u64 {
        self.buckets.iter().sum()
    }
}

/// Some quantiles of a distribution.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Summary {
    /// The label of each quantile, and its value.
    pub quantiles: Vec<(&'static str, f64)>,
    /// The number of all values since the start, and their sum; `None` if the quantiles are of a shorter period.
    pub totals: Option<(u64, f64)>,
}

/// One value of one family, as a shard reports it. All texts are constants, so that shards build no strings.
#[derive(Clone, Debug, PartialEq)]
pub struct Sample {
    /// The family that the sample belongs to.
    pub family: Family,
    /// Names and values of labels, without that of the shard.
    pub labels: SmallVec<(&'static str, &'static str), 2>,
    /// The value.
    pub value: Value,
}

/// The samples of a shard.
#[derive(Clone, Debug, Default)]
pub struct Samples(Vec<Sample>);

impl Samples {
    /// Adds a sample.
    pub fn put(&mut self, family: Family, labels: &[(&'static str, &'static str)], value: Value) {
        self.0.push(Sample { family, labels: SmallVec::from(labels), value });
    }

    /// Adds an integer without labels.
    pub fn whole(&mut self, family: Family, value: u64) {
        self.put(family, &[], Value::Whole(value));
    }

    /// Adds a floating-point number without labels.
    pub fn real(&mut self, family: Family, value: f64) {
        self.put(family, &[], Value::Real(value));
    }

    /// Returns the samples, in the order in which they were added.
    pub fn into_inner(self) -> Vec<Sample> {
        self.0
    }
}
