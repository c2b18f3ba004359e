//! The replicas and disks of this broker: their present state, and moves between the disks.

use crate::rates::{ReplicaSample, TopicSample};
use coreline_cluster::settings::dynamic_values;
use coreline_formats::cold::Gather;
use coreline_formats::ids::{PartitionId, PartitionIndex, TopicId};
use coreline_formats::protocol::replica_loads::{DiskMoveRow, DiskRow};
use coreline_node::Shard;
use coreline_node::disks::space::{DiskSpace, disk_space};
use coreline_node::disks::{LogDir, Trouble};
use coreline_node::metrics::{core_load, signed};
use std::collections::BTreeMap;

/// Returns the present state of the replicas of this shard. It loads their logs.
pub(super) async fn sample(shard: &Shard) -> BTreeMap<TopicId, TopicSample> {
    let (image, me, disks) = (shard.image(), shard.node_id(), shard.store.several().map(|own| &own.disks));
    let written: BTreeMap<_, _> = core_load(shard, true).await.topics.into_iter().gather();
    let mut topics = BTreeMap::new();
    for topic in image.topics() {
        let mut replicas = BTreeMap::new();
        for (id, partition) in topic.partitions_on(me, shard.id.0, shard.shards as u16) {
            shard.runtime.yield_if_due().await;
            let (Ok(bytes), Some(ends)) = (shard.store.log(id).size().await, shard.store.log(id).end_offsets()) else {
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

/// Returns the disks of this broker.
pub(super) async fn disks(shard: &Shard) -> Vec<DiskRow> {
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
pub(crate) fn move_between_disks(shard: &Shard, moves: &[DiskMoveRow]) {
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
