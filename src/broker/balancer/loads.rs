//! Measures the replicas of this broker, and collects the loads of all brokers.

use crate::Shard;
use crate::controller::settings::dynamic_values;
use crate::cores::messages::{Reply, Request};
use crate::disks::space::{DiskSpace, disk_space};
use crate::disks::{LogDir, Trouble};
use crate::metrics::{core_load, signed};
use coreline_balancer::Loads;
use coreline_balancer::rates::{ReplicaSample, TopicSample, rows};
use coreline_formats::ids::{BrokerId, PartitionId, PartitionIndex, TopicId};
use coreline_formats::protocol::replica_loads::{DiskMoveRow, DiskRow, ReplicaLoadsRequest, ReplicaLoadsResponse};
use coreline_io::Runtime;
use coreline_shards::ShardId;
use futures_util::future::{Either, join_all, select};
use std::collections::BTreeMap;
use std::pin::pin;
use std::time::Duration;

/// How long a broker may take for its loads, besides the measurement. Plans are made without a broker that takes longer.
const RESPONSE_WITHIN: Duration = Duration::from_secs(15);

/// Returns the present state of the replicas of this shard. It loads their logs.
pub(crate) async fn sample<R: Runtime>(shard: &Shard<R>) -> BTreeMap<TopicId, TopicSample> {
    let (image, me, disks) = (shard.image(), shard.node_id(), shard.store.several().map(|own| &own.disks));
    let written: BTreeMap<_, _> = core_load(shard, true).await.topics.into_iter().collect();
    let mut topics = BTreeMap::new();
    for topic in image.topics() {
        let mut replicas = BTreeMap::new();
        for (id, partition) in topic.partitions_on(me, shard.id.0, shard.shards as u16) {
            shard.runtime.yield_if_due().await;
            let (Ok(bytes), Some(ends)) = (shard.store.log_size(id).await, shard.store.end_offsets(id)) else {
                continue;
            };
            let disk = disks.and_then(|disks| disks.disk_of(id)).unwrap_or(0);
            let future = disks.and_then(|disks| disks.move_of(id)).filter(|wish| wish.to != disk);
            let (disk, future_disk) = (disk.cast_signed(), future.map_or(-1, |wish| wish.to.cast_signed()));
            let (bytes, end, is_leader) = (signed(bytes), ends.log_end.0, partition.leader == me);
            replicas.insert(id, ReplicaSample { bytes, end, is_leader, disk, future_disk });
        }
        if !replicas.is_empty() {
            let bytes_in = written.get(&topic.id).map_or(0, |intake| intake.bytes);
            let bytes_out = shard.meters.fetches_of(topic.id).map_or(0, |fetches| fetches.bytes);
            topics.insert(topic.id, TopicSample { replicas, traffic: (signed(bytes_in), signed(bytes_out)) });
        }
        shard.runtime.yield_if_due().await;
    }
    topics
}

/// Returns a sample of each shard. One that does not respond is stopping, as the whole node is.
async fn sample_all<R: Runtime>(shard: &Shard<R>) -> Vec<BTreeMap<TopicId, TopicSample>> {
    let of_shard = async |id| match shard.mesh.call(id, Request::ReplicaSample).await {
        Ok(Reply::ReplicaSample(topics)) => topics,
        Ok(other) => unreachable!("expected a sample of replicas, got {other:?}"),
        Err(_) => BTreeMap::new(),
    };
    let any = async |id| if id == shard.id { sample(shard).await } else { of_shard(id).await };
    join_all(ShardId::all(shard.shards).map(any)).await
}

/// Returns the loads of this broker, with rates over a window.
pub(crate) async fn measure<R: Runtime>(shard: &Shard<R>, window: Duration) -> ReplicaLoadsResponse {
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

async fn disks<R: Runtime>(shard: &Shard<R>) -> Vec<DiskRow> {
    let row = |space: Option<DiskSpace>, is_usable: bool| {
        let DiskSpace { free_bytes, size_bytes } = space.unwrap_or_default();
        let accepts_replicas = is_usable && space.is_some();
        DiskRow { free_bytes: signed(free_bytes), size_bytes: signed(size_bytes), accepts_replicas }
    };
    let Some(own) = shard.store.several() else {
        let (image, directory) = (shard.image(), &shard.config.data_dir);
        let is_cordoned = shard.config.is_cordoned(dynamic_values(&image, shard.node_id()), directory);
        return vec![row(disk_space(&shard.runtime, directory).await, !is_cordoned)];
    };
    // Under heavy load, all disks are slow.
    let works = |dir: &LogDir| matches!(dir.trouble(shard.runtime.now()), None | Some(Trouble::Slow));
    own.disks.configured().map(|(_, dir)| row(dir.space(), works(dir) && !dir.is_cordoned())).collect()
}

/// Asks for moves between the disks of this broker. Those that have become impossible since they were planned are left out.
pub(crate) fn move_between_disks<R: Runtime>(shard: &Shard<R>, moves: &[DiskMoveRow]) {
    let Some(own) = shard.store.several() else { return };
    for row in moves {
        let id = PartitionId { topic: TopicId(row.topic), index: PartitionIndex(row.index) };
        let target = own.disks.online().find(|(disk, dir)| disk.cast_signed() == row.disk && !dir.is_cordoned());
        let is_readable = own.disks.disk_of(id).is_some_and(|disk| own.disks.dir(disk).is_online());
        if let Some((disk, _)) = target.filter(|_| is_readable) {
            own.disks.request_move(id, disk);
        }
    }
}

/// Sends a request to another broker. Returns `None` if that fails or refuses it.
pub(super) async fn call<R: Runtime>(
    shard: &Shard<R>,
    broker: BrokerId,
    request: &ReplicaLoadsRequest,
    within: Duration,
) -> Option<ReplicaLoadsResponse> {
    let response = shard.peers.call_alone(&shard.address_of(broker)?, 0, request, within + RESPONSE_WITHIN).await;
    let response = response.inspect_err(|error| tracing::debug!("broker {broker} did not report its load: {error}"));
    response.ok().filter(|response| response.error_code == 0)
}

/// Returns the loads of all active brokers that respond in time.
pub(super) async fn collect<R: Runtime>(shard: &Shard<R>, window: Duration) -> Loads {
    let request = ReplicaLoadsRequest { window_ms: window.as_millis() as i32, disk_moves: Vec::new() };
    let of_broker = async |broker: BrokerId| {
        if broker != shard.node_id() {
            return Some((broker, call(shard, broker, &request, window).await?));
        }
        match select(pin!(measure(shard, window)), pin!(shard.runtime.sleep(window + RESPONSE_WITHIN))).await {
            Either::Left((load, _)) => Some((broker, load)),
            Either::Right(_) => None,
        }
    };
    let image = shard.image();
    let active = image.brokers.keys().copied().filter(|id| image.is_active(*id));
    join_all(active.map(of_broker)).await.into_iter().flatten().collect()
}
