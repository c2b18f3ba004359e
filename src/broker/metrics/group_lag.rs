//! The lag of groups on a page: the groups' committed offsets, from the shards of their coordinators, and the high
//! watermarks, from the shards that own the partitions or from [their leaders](super::leaders_offsets).

use super::node_report::NodeReport;
use coreline_coordinators::groups::CommittedOffsets;
use coreline_monitoring::metrics::{Family, Page};
use std::cmp::Reverse;
use std::collections::BinaryHeap;
use std::sync::Arc;

/// The most lags on a page: the largest.
const LAGS_MAX: usize = 1000;

/// A lag with its group and topic.
type Lag = (u64, Arc<str>, Arc<str>);

/// Adds the lag of each group in each topic, and removes the committed offsets from the reports.
pub(super) async fn put_lags(page: &mut Page, node: &mut NodeReport, pause: &impl AsyncFn()) {
    let committed: Vec<_> = node.shards.iter_mut().map(|shard| std::mem::take(&mut shard.groups.committed)).collect();
    // The smallest lag is on top. Equal lags are told apart by name, so that the choice does not depend on chance.
    let mut largest: BinaryHeap<Reverse<Lag>> = BinaryHeap::new();
    for offsets in committed.into_iter().flatten() {
        if let Some(lag) = lag_of(node, &offsets) {
            largest.push(Reverse((lag, offsets.group, offsets.topic)));
            if largest.len() > LAGS_MAX {
                largest.pop();
            }
        }
        pause().await;
    }
    let mut largest: Vec<_> = largest.into_iter().map(|Reverse((lag, group, topic))| (group, topic, lag)).collect();
    largest.sort_unstable();
    for (group, topic, lag) in largest {
        page.whole(Family::GroupLag, &[("group", &group), ("topic", &topic)], lag);
    }
    pause().await;
}

/// Returns how many records of the topic the group has not committed, in the partitions whose high watermarks are known. Returns
/// `None` if there are none, and instead of a 0 that a silent leader or a log that is not loaded might contradict.
fn lag_of(node: &NodeReport, committed: &CommittedOffsets) -> Option<u64> {
    let (mut sum, mut is_incomplete) = (None, false);
    for (id, partition, offset) in node.committed_partitions(committed) {
        let (own, leaders) = (node.log_of(partition, id), node.leaders_offsets.high_watermark(id));
        is_incomplete |= leaders.is_none() && (own.is_none() || node.must_ask_leader(partition, id));
        if let Some(high_watermark) = own.map(|log| log.high_watermark).max(leaders) {
            *sum.get_or_insert(0) += high_watermark.saturating_sub(u64::try_from(offset).unwrap_or(0));
        }
    }
    sum.filter(|sum| *sum > 0 || !is_incomplete)
}
