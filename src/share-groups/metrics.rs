//! The metrics of share groups.

use crate::record_delivery_state::Outcomes;
use coreline_host::Metrics;
use coreline_monitoring::metrics::{Family, Page};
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
        sums.sort_by_key(|(_, [lag, ..])| Reverse(*lag));
        for ((group, topic), values) in sums.into_iter().take(SERIES_MAX) {
            for (family, value) in
                [Family::ShareLag, Family::ShareUnfinished, Family::ShareDeadPending].into_iter().zip(values)
            {
                page.whole(family, &[("group", group), ("topic", topic)], value as u64);
            }
        }
    }
}
