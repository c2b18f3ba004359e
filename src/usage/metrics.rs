//! The metrics of groups. Each family has the groups and topics with its largest values.

use crate::topic_lag::Totals;
use crate::{GroupId, Usage};
use coreline_formats::cold::Order;
use coreline_monitoring::metrics::{Family, Page};
use coreline_node::metrics::Metrics;
use std::cmp::Reverse;
use std::collections::BinaryHeap;
use std::sync::Arc;

/// The most samples of a family.
const SERIES_MAX: usize = 1000;

/// A value with its group and topic. Equal values are told apart by name, so that the choice does not depend on chance.
type Sample = (u64, GroupId, Arc<str>);

/// Returns the value of a family for a group, which may be a share group; `None` if it has no sample.
type Read = fn(&Totals, bool) -> Option<u64>;
type Write = fn(&mut Page, &[(&str, &str)], u64);

const FAMILIES: [(Read, Write); 6] = [
    // Nothing is known to be unread, but that is no proof that nothing is. Share groups have a family of their own.
    (
        |totals, is_shared| {
            (!is_shared && (totals.records > 0 || totals.unmeasured == 0)).then_some(totals.records as u64)
        },
        |page, labels, records| page.whole(Family::GroupLag, labels, records),
    ),
    (
        |totals, _| Some(totals.age_ms? as u64),
        |page, labels, ms| page.real(Family::GroupLagSeconds, labels, ms as f64 / 1000.0),
    ),
    (
        |totals, _| Some(totals.catch_up_ms? as u64),
        |page, labels, ms| page.whole(Family::GroupCatchUp, labels, ms / 1000),
    ),
    (
        |totals, _| (totals.retention_used > 0.0).then_some((totals.retention_used * 1000.0) as u64),
        |page, labels, thousandths| page.real(Family::GroupRetentionUsed, labels, thousandths as f64 / 1000.0),
    ),
    (
        |totals, _| Some(totals.expired as u64),
        |page, labels, records| page.whole(Family::GroupExpired, labels, records),
    ),
    (
        |totals, _| (totals.unmeasured > 0).then_some(totals.unmeasured as u64),
        |page, labels, partitions| page.whole(Family::GroupUnmeasured, labels, partitions),
    ),
];

/// What one shard reports: for each family, the samples with the smallest on top.
#[derive(Debug, Default)]
pub(crate) struct LagReport([BinaryHeap<Reverse<Sample>>; FAMILIES.len()]);

impl LagReport {
    fn add(&mut self, group: &GroupId, topic: &Arc<str>, totals: &Totals, is_shared: bool) {
        for ((read, _), largest) in FAMILIES.iter().zip(&mut self.0) {
            largest.extend(read(totals, is_shared).map(|value| Reverse((value, Arc::clone(group), Arc::clone(topic)))));
            if largest.len() > SERIES_MAX {
                largest.pop();
            }
        }
    }
}

impl Metrics for LagReport {
    const PARTS: usize = FAMILIES.len();

    fn write(page: &mut Page, shards: &[&Self]) {
        (0..Self::PARTS).for_each(|part| Self::write_part(page, shards, part));
    }

    fn write_part(page: &mut Page, shards: &[&Self], part: usize) {
        let mut all: Vec<&Sample> =
            shards.iter().flat_map(|report| &report.0[part]).map(|Reverse(sample)| sample).collect();
        if all.len() > SERIES_MAX {
            all.select_nth_unstable_by_key(SERIES_MAX, |sample| Reverse(*sample));
            all.truncate(SERIES_MAX);
        }
        all.order_by_key(|(value, group, topic)| (group, topic, Reverse(*value)));
        // For a moment after its coordinator has moved to another core, 2 shards report a group.
        all.dedup_by_key(|(_, group, topic)| (group, topic));
        for (value, group, topic) in all {
            FAMILIES[part].1(page, &[("group", group), ("topic", topic)], *value);
        }
    }
}

impl Usage {
    /// Returns the result of the last survey. Calls `pause` after each short step.
    pub(crate) async fn report(&self, pause: &impl AsyncFn()) -> LagReport {
        let (image, now, mut report, mut last) = (self.shard.image(), self.now(), LagReport::default(), None);
        while let Some(group) = self.group_after(last.as_deref()) {
            let of_topics: Vec<_> = {
                let groups = self.surveys.groups.borrow();
                groups[&group]
                    .topics
                    .iter()
                    .map(|(id, lag)| (*id, lag.totals(now.monotonic_ms), lag.is_shared))
                    .collect()
            };
            for (id, totals, is_shared) in of_topics {
                if let Some(topic) = image.visible_topic_by_id(id) {
                    report.add(&group, &topic.name, &totals, is_shared);
                }
                pause().await;
            }
            last = Some(group);
        }
        report
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use coreline_monitoring::metrics::Format;

    #[test]
    fn only_the_largest_values_are_shown_once_and_no_0_without_proof() {
        let (mut shards, mut totals) = ([LagReport::default(), LagReport::default()], Totals::default());
        let lines = |shards: &[LagReport; 2]| {
            let mut page = Page::new(Format::Text, false);
            LagReport::write(&mut page, &shards.each_ref());
            let text = page.finish().concat();
            text.lines().filter(|line| line.starts_with("coreline_group_lag{")).map(str::to_owned).collect::<Vec<_>>()
        };
        shards.iter_mut().for_each(|shard| shard.add(&"moved".into(), &"t".into(), &totals, false));
        totals.unmeasured = 1;
        shards[0].add(&"silent".into(), &"t".into(), &totals, false);
        assert_eq!(lines(&shards), ["coreline_group_lag{group=\"moved\",topic=\"t\"} 0"]);
        for records in 1..=3000 {
            totals.records = records;
            shards[records as usize % 2].add(&format!("g{records}").into(), &"t".into(), &totals, false);
        }
        let found = lines(&shards);
        assert_eq!((found.len(), found[0].as_str()), (1000, "coreline_group_lag{group=\"g2001\",topic=\"t\"} 2001"));
    }
}
