//! Collects the stuck jobs of all shards. They fail no health check: a restart seldom helps, and clients are still served.

use super::node_health_checks::RESPONSE_MAX;
use coreline_io::within;
use coreline_jobs::Report;
use coreline_node::Shard;
use coreline_node::cores::messages::{Reply, Request};
use coreline_shards::ShardId;
use futures_util::future::join_all;

/// Returns the stuck jobs of a broker. Any of its shards can ask. A core that does not respond is a problem by itself.
pub async fn stuck_jobs(shard: &Shard) -> Report {
    let ask = |core| within(&shard.runtime, RESPONSE_MAX, shard.mesh.probe(core, Request::StuckJobs));
    let mut all = Report::default();
    for reply in join_all(ShardId::all(shard.shards).map(ask)).await.into_iter().flatten().flatten() {
        let Reply::StuckJobs(report) = reply else { unreachable!("expected the shard's stuck jobs, got {reply:?}") };
        all.merge(*report);
    }
    all
}
