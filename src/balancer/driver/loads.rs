//! Measures the replicas of this broker, and collects the loads of all brokers.

use super::local_storage::{disks, sample};
use super::messages::{BalancerCall, BalancerReply};
use crate::Loads;
use crate::rates::{TopicSample, rows};
use coreline_formats::cold::Gather;
use coreline_formats::ids::{BrokerId, TopicId};
use coreline_formats::protocol::replica_loads::{ReplicaLoadsRequest, ReplicaLoadsResponse};
use coreline_node::Shard;
use coreline_shards::ShardId;
use futures_util::future::join_all;
use std::collections::BTreeMap;
use std::time::Duration;

/// How long a broker may take for its loads, besides the measurement. Plans are made without a broker that takes longer.
const RESPONSE_WITHIN: Duration = Duration::from_secs(15);

/// Returns a sample of each shard. One that does not respond is stopping, as the whole node is.
async fn sample_all(shard: &Shard) -> Vec<BTreeMap<TopicId, TopicSample>> {
    let of_shard = async |id| match shard.call_feature(id, BalancerCall::Sample).await {
        Some(BalancerReply::Sample(topics)) => topics,
        Some(other) => unreachable!("expected a sample of replicas, got {other:?}"),
        None => BTreeMap::new(),
    };
    let any = async |id| if id == shard.id { sample(shard).await } else { of_shard(id).await };
    join_all(ShardId::all(shard.shards).map(any)).await
}

/// Returns the loads of this broker, with rates over a window.
pub(crate) async fn measure(shard: &Shard, window: Duration) -> ReplicaLoadsResponse {
    let before = if window.is_zero() { Vec::new() } else { sample_all(shard).await };
    let begun = shard.runtime.now();
    shard.runtime.sleep(window).await;
    let (after, mut replicas) = (sample_all(shard).await, Vec::new());
    let time = shard.runtime.now().since(begun);
    for (core, topics) in after.into_iter().enumerate() {
        for (topic, now) in topics {
            replicas.extend(rows(topic, before.get(core).and_then(|topics| topics.get(&topic)), &now, time));
            shard.runtime.yield_if_due().await;
        }
    }
    ReplicaLoadsResponse { error_code: 0, disks: disks(shard).await, replicas }
}

/// Sends a request to another broker. Returns `None` if that fails or refuses it.
pub(super) async fn call(
    shard: &Shard,
    broker: BrokerId,
    request: &ReplicaLoadsRequest,
    within: Duration,
) -> Option<ReplicaLoadsResponse> {
    let response = shard.call_broker(broker, 0, request, within + RESPONSE_WITHIN).await;
    let response = response.inspect_err(|error| tracing::debug!("broker {broker} did not report its load: {error}"));
    response.ok().filter(|response| response.error_code == 0)
}

/// Returns the loads of all active brokers that respond in time.
pub(super) async fn collect(shard: &Shard, window: Duration) -> Loads {
    let request = ReplicaLoadsRequest { window_ms: window.as_millis() as i32, disk_moves: Vec::new() };
    let of_broker = async |broker: BrokerId| {
        if broker != shard.node_id() {
            return Some((broker, call(shard, broker, &request, window).await?));
        }
        let measuring = Box::pin(measure(shard, window));
        Some((broker, coreline_io::within(&shard.runtime, window + RESPONSE_WITHIN, measuring).await?))
    };
    join_all(shard.active_brokers().into_iter().map(of_broker)).await.into_iter().flatten().gather()
}
