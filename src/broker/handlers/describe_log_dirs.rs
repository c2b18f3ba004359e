//! DescribeLogDirs: the data directory of this node, its free space, and the sizes of the partitions in it.

use crate::Shard;
use crate::cores::messages::{Reply, Request};
use crate::net::RequestContext;
use coreline_io::Runtime;
use coreline_pure::ids::{PartitionId, PartitionIndex};
use coreline_pure::protocol::codec::text;
use coreline_pure::security::Resource;
use coreline_pure::security::acl::Operation;
use coreline_shards::ShardId;
use kafka_protocol::messages::describe_log_dirs_response::{
    DescribeLogDirsPartition, DescribeLogDirsResult, DescribeLogDirsTopic,
};
use kafka_protocol::messages::{DescribeLogDirsRequest, DescribeLogDirsResponse, TopicName};
use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;

pub(super) async fn handle<R: Runtime>(
    shard: &Rc<Shard<R>>,
    context: &RequestContext,
    request: DescribeLogDirsRequest,
) -> DescribeLogDirsResponse {
    if let Err(code) = context.rights.check(Operation::Describe, Resource::Cluster) {
        return DescribeLogDirsResponse::default().with_error_code(code.code());
    }
    let image = shard.image();
    let named = request.topics.as_ref().map(|topics| {
        let mut named: BTreeMap<&str, BTreeSet<i32>> = BTreeMap::new();
        for asked in topics {
            named.entry(asked.topic.0.as_str()).or_default().extend(&asked.partitions);
        }
        named
    });
    // A client that names topics wants few of many.
    let topics: Vec<_> = match &named {
        None => image.topics().collect(),
        Some(named) => named.keys().filter_map(|name| image.topic(name)).collect(),
    };
    let wanted = |topic: &str, index: i32| named.as_ref().is_none_or(|named| named[topic].contains(&index));
    let mut by_shard: BTreeMap<ShardId, Vec<PartitionId>> = BTreeMap::new();
    for topic in topics {
        for (index, partition) in topic.partitions.iter().enumerate() {
            let (id, core) = (topic.partition_id(index), shard.core_of(partition));
            if partition.is_on(shard.node_id()) && wanted(&topic.name, id.index.0) && context.covers(core) {
                by_shard.entry(core).or_default().push(id);
            }
        }
        // There may be thousands.
        shard.runtime.yield_if_due().await;
    }
    let mut topics: BTreeMap<&str, Vec<DescribeLogDirsPartition>> = BTreeMap::new();
    for (owner, ids) in by_shard {
        for (id, size) in sizes(shard, owner, ids).await {
            if let Some(topic) = image.topic_by_id(id.topic) {
                topics.entry(&topic.name).or_default().push(partition(id.index, size));
            }
        }
    }
    let topic = |(name, partitions): (&str, Vec<DescribeLogDirsPartition>)| {
        DescribeLogDirsTopic::default().with_name(TopicName(text(name))).with_partitions(partitions)
    };
    let directory = &shard.config.data_dir;
    let bytes = |b: coreline_io::IoResult<u64>| b.map_or(-1, |b| i64::try_from(b).unwrap_or(i64::MAX));
    let free = bytes(shard.runtime.free_bytes(directory).await);
    let total = bytes(shard.runtime.total_bytes(directory).await);
    let result = DescribeLogDirsResult::default()
        .with_log_dir(text(&data_dir(shard)))
        .with_topics(topics.into_iter().map(topic).collect())
        .with_usable_bytes(free)
        .with_total_bytes(total);
    DescribeLogDirsResponse::default().with_results(vec![result])
}

/// Returns the absolute path of the data directory, as in Kafka: clients do not know this process's working directory.
pub(super) fn data_dir<R: Runtime>(shard: &Shard<R>) -> String {
    let directory = &shard.config.data_dir;
    let path = std::path::absolute(directory).unwrap_or_else(|_| directory.clone());
    path.to_string_lossy().into_owned()
}

fn partition(index: PartitionIndex, size: u64) -> DescribeLogDirsPartition {
    DescribeLogDirsPartition::default()
        .with_partition_index(index.0)
        .with_partition_size(i64::try_from(size).unwrap_or(i64::MAX))
}

/// Returns the log sizes of partitions of one shard, in bytes. Partitions that cannot be read are left out.
async fn sizes<R: Runtime>(shard: &Rc<Shard<R>>, owner: ShardId, ids: Vec<PartitionId>) -> Vec<(PartitionId, u64)> {
    if owner == shard.id {
        return shard.log_sizes(ids).await;
    }
    match shard.mesh.call(owner, Request::LogSizes(ids)).await {
        Ok(Reply::LogSizes(sizes)) => sizes,
        _ => Vec::new(),
    }
}
