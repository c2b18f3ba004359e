//! How far the followers of this node's partitions are behind.

use coreline_cluster::replication::leading::lag_metrics::Lag;
use coreline_formats::ids::BrokerId;
use coreline_monitoring::metrics::{Family, Page};
use coreline_node::metrics::ShardReport;
use std::collections::BTreeMap;

/// Adds the largest lag of each follower over all shards.
pub(super) fn put_replica_lags(page: &mut Page, shards: &[ShardReport]) {
    let mut lags: BTreeMap<BrokerId, Lag> = BTreeMap::new();
    for (id, lag) in shards.iter().flat_map(|shard| &shard.lags.followers) {
        let largest = lags.entry(*id).or_default();
        *largest = largest.max(*lag);
    }
    for (id, lag) in &lags {
        let follower = id.to_string();
        page.whole(Family::ReplicaLag, &[("follower", &follower)], lag.records);
        page.real(Family::ReplicaLagSeconds, &[("follower", &follower)], lag.time.as_secs_f64());
    }
    page.whole(Family::MaxReplicaLag, &[], lags.values().map(|lag| lag.records).max().unwrap_or(0));
}
