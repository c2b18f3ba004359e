//! The metrics of mirrors.

use super::mirror_report::MirrorTotals;
use super::node_report::NodeReport;
use coreline_monitoring::metrics::{Family, Page};
use std::collections::BTreeMap;

pub(super) fn put_mirrors(page: &mut Page, node: &NodeReport) {
    let mut all: BTreeMap<&str, MirrorTotals> = BTreeMap::new();
    for (name, part) in node.shards.iter().flat_map(|shard| &shard.mirrors.0) {
        let totals = all.entry(name).or_default();
        part.lags.iter().for_each(|(topic, lag)| totals.add_lag(topic, *lag));
        part.states.iter().for_each(|(state, count)| *totals.states.entry(state).or_default() += count);
        totals.bytes += part.bytes;
    }
    for (name, totals) in all {
        for (topic, (records, ms)) in &totals.lags {
            let labels = [("mirror", name), ("topic", &**topic)];
            page.whole(Family::MirrorLagRecords, &labels, *records);
            page.real(Family::MirrorLagSeconds, &labels, *ms as f64 / 1000.0);
        }
        for (state, count) in totals.states {
            page.whole(Family::MirrorPartitions, &[("mirror", name), ("state", state)], count);
        }
        page.whole(Family::MirrorBytes, &[("mirror", name)], totals.bytes);
    }
}
