//! The metrics of mirrors.

use coreline_monitoring::metrics::{Family, Page};
use coreline_node::metrics::Metrics;
use std::collections::BTreeMap;
use std::sync::Arc;

/// What one shard reports about its mirrored partitions, by the name of the mirror.
#[derive(Debug, Default)]
pub(crate) struct MirrorReport(pub BTreeMap<String, MirrorTotals>);

/// The figures of one mirror.
#[derive(Debug, Default)]
pub(crate) struct MirrorTotals {
    /// By topic: the sum of the lags in offsets, and the largest lag in milliseconds.
    pub lags: BTreeMap<Arc<str>, (u64, u64)>,
    /// The number of partitions in each state.
    pub states: BTreeMap<String, u64>,
    /// The bytes that were copied.
    pub bytes: u64,
}

impl MirrorTotals {
    /// Adds the lag of some partitions of a topic.
    pub(crate) fn add_lag(&mut self, topic: &Arc<str>, (records, ms): (u64, u64)) {
        let lag = self.lags.entry(Arc::clone(topic)).or_default();
        *lag = (lag.0.saturating_add(records), lag.1.max(ms));
    }
}

impl Metrics for MirrorReport {
    fn write(page: &mut Page, shards: &[&Self]) {
        let mut all: BTreeMap<&str, MirrorTotals> = BTreeMap::new();
        for (name, part) in shards.iter().flat_map(|shard| &shard.0) {
            let totals = all.entry(name).or_default();
            part.lags.iter().for_each(|(topic, lag)| totals.add_lag(topic, *lag));
            part.states.iter().for_each(|(state, count)| *totals.states.entry(state.clone()).or_default() += count);
            totals.bytes += part.bytes;
        }
        for (name, totals) in all {
            for (topic, (records, ms)) in &totals.lags {
                let labels = [("mirror", name), ("topic", &**topic)];
                page.whole(Family::MirrorLagRecords, &labels, *records);
                page.real(Family::MirrorLagSeconds, &labels, *ms as f64 / 1000.0);
            }
            for (state, count) in totals.states {
                page.whole(Family::MirrorPartitions, &[("mirror", name), ("state", state.as_str())], count);
            }
            page.whole(Family::MirrorBytes, &[("mirror", name)], totals.bytes);
        }
    }
}
