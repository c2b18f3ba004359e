//! The metrics of share groups.

use crate::record_delivery_state::Outcomes;
use coreline_formats::cold::{Gather, Order};
use coreline_monitoring::metrics::{Family, Page};
use coreline_node::metrics::Metrics;
use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::sync::Arc;

/// The most pairs of a group and a topic on a page: those with the largest lag.
const SERIES_MAX: usize = 1000;

/// What one shard reports about share groups.
#[derive(Debug, Default)]
pub struct ShareReport {
    /// The share sessions of the broker; only one shard counts them.
    pub sessions: usize,
    /// The memory of the share-partitions.
    pub bytes: usize,
    /// What has happened to records since the start.
    pub outcomes: Outcomes,
    /// The number of dead letters since the start.
    pub dead_letters: u64,
    /// The share-partitions in use.
    pub partitions: Vec<SharePartitionReport>,
    /// The backlogs of the groups that the shard coordinates.
    pub backlogs: Vec<BacklogReport>,
}

/// The backlog of one group in all partitions of a topic, on all brokers.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct BacklogReport {
    /// The share group.
    pub group: Arc<str>,
    /// The topic.
    pub topic: Arc<str>,
    /// The records that are not finished.
    pub lag: i64,
    /// The age of the oldest of them: 0 without one, and `None` if it is unknown.
    pub age_ms: Option<i64>,
    /// The number of partitions that could not be measured.
    pub unknown: u64,
}

/// One share-partition in use.
#[derive(Debug)]
pub struct SharePartitionReport {
    /// The share group.
    pub group: Arc<str>,
    /// The topic.
    pub topic: Arc<str>,
    /// The records that are not finished.
    pub lag: i64,
    /// Those of them that were delivered.
    pub unfinished: i64,
    /// Those of them that wait for the dead-letter topic.
    pub dead: i64,
}

impl Metrics for ShareReport {
    fn write(page: &mut Page, shards: &[&Self]) {
        let reports = || shards.iter();
        let mut all = Outcomes::default();
        reports().for_each(|report| all += report.outcomes);
        page.whole(Family::ShareSessions, &[], reports().map(|report| report.sessions as u64).sum());
        page.whole(Family::ShareMemory, &[], reports().map(|report| report.bytes as u64).sum());
        let counts = [
            ("acquired", all.acquired),
            ("accepted", all.accepted),
            ("released", all.released),
            ("rejected", all.rejected),
            ("renewed", all.renewed),
            ("expired", all.expired),
            ("delivery_limit", all.over_limit),
            ("dropped", all.dropped),
            ("dead_letter", reports().map(|report| report.dead_letters).sum()),
        ];
        for (event, count) in counts {
            page.whole(Family::ShareRecords, &[("event", event)], count);
        }
        let mut sums: BTreeMap<(&str, &str), [i64; 3]> = BTreeMap::new();
        for each in reports().flat_map(|report| &report.partitions) {
            let sum = sums.entry((&each.group, &each.topic)).or_default();
            *sum = [sum[0] + each.lag, sum[1] + each.unfinished, sum[2] + each.dead];
        }
        let mut sums: Vec<_> = sums.into_iter().collect();
        sums.order_by_key(|(_, [lag, ..])| Reverse(*lag));
        for ((group, topic), [lag, unfinished, dead]) in sums.into_iter().take(SERIES_MAX) {
            let labels = [("group", group), ("topic", topic)];
            page.whole(Family::ShareLag, &labels, lag as u64);
            page.whole(Family::ShareUnfinished, &labels, unfinished as u64);
            page.whole(Family::ShareDeadPending, &labels, dead as u64);
        }
        put_backlogs(page, reports().flat_map(|report| &report.backlogs));
    }
}

fn put_backlogs<'a>(page: &mut Page, all: impl Iterator<Item = &'a BacklogReport>) {
    // For a moment after its coordinator has moved to another core, two shards report a group.
    let distinct: BTreeMap<_, _> = all.map(|each| ((&each.group, &each.topic), each)).gather();
    let mut all: Vec<&BacklogReport> = distinct.into_values().collect();
    all.order_by_key(|each| Reverse((each.lag, each.unknown)));
    for each in all.into_iter().take(SERIES_MAX) {
        let labels = [("group", &*each.group), ("topic", &*each.topic)];
        // Nothing is known to wait, but that is no proof that nothing does.
        if each.lag > 0 || each.unknown == 0 {
            page.whole(Family::ShareBacklog, &labels, each.lag as u64);
            each.age_ms.into_iter().for_each(|age_ms| page.real(Family::ShareOldest, &labels, age_ms as f64 / 1000.0));
        }
        page.whole(Family::ShareUnmeasured, &labels, each.unknown);
    }
}
