//! What takes the space of this broker's disks.

use coreline_cluster::controller::TopicImage;
use coreline_formats::ids::PartitionId;
use coreline_node::Shard;
use coreline_node::disks::absolute;
use coreline_node::disks::space::{DiskSpace, disk_space};
use coreline_shards::ShardId;

/// Returns some of the replicas of a topic on this broker, each with its size on the disk.
pub(crate) async fn replicas(
    shard: &Shard,
    topic: &TopicImage,
    is_wanted: impl Fn(PartitionId) -> bool,
) -> Vec<(PartitionId, u64)> {
    let mut found = Vec::new();
    for core in ShardId::all(shard.shards) {
        let here = topic.partitions_on(shard.node_id(), core.0, shard.shards as u16).map(|(id, _)| id);
        let ids: Vec<_> = here.filter(|id| is_wanted(*id)).collect();
        if !ids.is_empty() {
            found.extend(shard.log_sizes_on(core, ids).await.into_iter().map(|(id, local, _)| (id, local)));
        }
    }
    shard.runtime.yield_if_due().await;
    found
}

/// Returns the number, the name and the space of each log directory whose space is known.
pub(crate) async fn disks(shard: &Shard) -> Vec<(u16, String, DiskSpace)> {
    if let Some(own) = shard.store.several() {
        return own.disks.online().filter_map(|(disk, dir)| Some((disk, dir.name.clone(), dir.space()?))).collect();
    }
    let directory = &shard.config.data_dir;
    Vec::from_iter(disk_space(&shard.runtime, directory).await.map(|space| (0, absolute(directory), space)))
}
