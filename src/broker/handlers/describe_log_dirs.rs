//! DescribeLogDirs: the log directories of this node, their free space, and the sizes of the replicas in them.

use coreline_cluster::disks::ALL_REPLICAS_TAG;
use coreline_config::tiering::REMOTE_SIZE_TAG;
use coreline_formats::cold::Gather;
use coreline_formats::error_code::ErrorCode;
use coreline_formats::ids::{PartitionId, PartitionIndex};
use coreline_formats::protocol::ResponseFrame;
use coreline_formats::protocol::codec::{self, text};
use coreline_node::Shard;
use coreline_node::cores::pauses::Pauses;
use coreline_node::disks::space::{DiskSpace, disk_space};
use coreline_node::disks::{LogDir, Move, absolute};
use coreline_node::net::RequestContext;
use coreline_security::Resource;
use coreline_security::acl_binding::Operation;
use coreline_shards::ShardId;
use kafka_protocol::messages::describe_log_dirs_response::{
    DescribeLogDirsPartition, DescribeLogDirsResult, DescribeLogDirsTopic,
};
use kafka_protocol::messages::{DescribeLogDirsRequest, DescribeLogDirsResponse, TopicName};
use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;

pub(super) async fn handle(
    shard: &Rc<Shard>,
    context: &RequestContext,
    request: DescribeLogDirsRequest,
) -> ResponseFrame {
    let mut response = describe_all(shard, context, request).await;
    let dirs = shard.store.several().into_iter().flat_map(|own| own.disks.configured());
    let cordoned: Vec<String> = dirs.filter(|(_, dir)| dir.is_cordoned()).map(|(_, dir)| dir.name.clone()).collect();
    for dir in &mut response.results {
        dir.is_cordoned = cordoned.iter().any(|name| *name == *dir.log_dir);
    }
    let count = response.results.iter().flat_map(|dir| &dir.topics).map(|topic| topic.partitions.len()).sum();
    let request = context.request.clone();
    shard.off_core_if_many(count, move || codec::encode(&request, &response)).await
}

async fn describe_all(
    shard: &Rc<Shard>,
    context: &RequestContext,
    request: DescribeLogDirsRequest,
) -> DescribeLogDirsResponse {
    if let Err(code) = context.rights.check(Operation::Describe, Resource::Cluster) {
        return DescribeLogDirsResponse::default().with_error_code(code.code());
    }
    let image = shard.image();
    // The encoder of later versions writes no tagged fields.
    let lists_all =
        request.unknown_tagged_fields.contains_key(&ALL_REPLICAS_TAG) && context.request.header.api_version < 5;
    let named = request.topics.as_ref().map(|topics| {
        let mut named: BTreeMap<&str, BTreeSet<i32>> = BTreeMap::new();
        for asked in topics {
            named.entry(asked.topic.0.as_str()).or_default().extend(&asked.partitions);
        }
        named
    });
    // A client that names topics wants few of many.
    let topics: Vec<_> = match &named {
        // Also those in the trash, under their hidden names: a disk that has them is not empty.
        None => image.topics().collect(),
        Some(named) => named.keys().filter_map(|name| image.topic(name)).collect(),
    };
    let wanted = |topic: &str, index: i32| named.as_ref().is_none_or(|named| named[topic].contains(&index));
    let mut by_shard: BTreeMap<ShardId, Vec<PartitionId>> = BTreeMap::new();
    for topic in topics {
        for (index, partition) in topic.partitions.iter().enumerate() {
            let (id, core) = (topic.partition_id(index), shard.core_of(partition));
            let is_covered = lists_all || context.covers(core);
            if partition.is_on(shard.node_id()) && wanted(&topic.name, id.index.0) && is_covered {
                by_shard.entry(core).or_default().push(id);
            }
        }
        // There may be thousands.
        shard.runtime.yield_if_due().await;
    }
    let disks = shard.store.several().map(|own| &*own.disks);
    let mut by_disk: BTreeMap<u16, ByTopic<'_>> = BTreeMap::new();
    let pauses = Pauses::new(&shard.runtime);
    for (owner, ids) in by_shard {
        let mut unreadable: BTreeSet<PartitionId> =
            if lists_all { ids.iter().copied().gather() } else { BTreeSet::new() };
        for (id, size, remote) in shard.log_sizes_on(owner, ids).await {
            pauses.step().await;
            unreadable.remove(&id);
            let Some(topic) = image.topic_by_id(id.topic) else { continue };
            let mut add = |disk, found| by_disk.entry(disk).or_default().entry(&topic.name).or_default().push(found);
            // The request first: a move that ends in between must not appear on neither disk.
            let wish = disks.and_then(|disks| disks.move_of(id));
            let disk = disks.and_then(|disks| disks.disk_of(id)).unwrap_or(0);
            let remote = remote.map(|bytes| (REMOTE_SIZE_TAG, bytes.to_be_bytes().to_vec().into()));
            add(disk, partition(id.index, size).with_unknown_tagged_fields(remote.into_iter().gather()));
            if let Some(Move { to, copied_bytes, lag }) = wish.filter(|wish| wish.to != disk) {
                add(to, partition(id.index, copied_bytes).with_offset_lag(lag).with_is_future_key(true));
            }
        }
        for id in unreadable {
            pauses.step().await;
            // A new replica may have no disk yet.
            let disk = disks.map_or(Some(0), |disks| disks.disk_of(id));
            if let Some((disk, topic)) = disk.zip(image.topic_by_id(id.topic)) {
                let found = partition(id.index, 0).with_partition_size(-1);
                by_disk.entry(disk).or_default().entry(&topic.name).or_default().push(found);
            }
        }
    }
    let mut describe = |disk, name: &str, space| describe(name, by_disk.remove(&disk).unwrap_or_default(), space);
    let results = match disks {
        Some(disks) => {
            let result = |(disk, dir): (u16, &LogDir)| match dir.is_online() {
                true => describe(disk, &dir.name, dir.space()),
                false => offline(&dir.name),
            };
            disks.configured().map(result).collect()
        }
        None => {
            let directory = &shard.config.data_dir;
            vec![describe(0, &absolute(directory), disk_space(&shard.runtime, directory).await)]
        }
    };
    let tags = lists_all.then(|| (ALL_REPLICAS_TAG, Default::default()));
    DescribeLogDirsResponse::default().with_results(results).with_unknown_tagged_fields(tags.into_iter().gather())
}

type ByTopic<'a> = BTreeMap<&'a str, Vec<DescribeLogDirsPartition>>;

fn describe(name: &str, topics: ByTopic<'_>, space: Option<DiskSpace>) -> DescribeLogDirsResult {
    let topic = |(name, partitions): (&str, Vec<DescribeLogDirsPartition>)| {
        DescribeLogDirsTopic::default().with_name(TopicName(text(name))).with_partitions(partitions)
    };
    let bytes = |of: fn(DiskSpace) -> u64| space.map_or(-1, |space| i64::try_from(of(space)).unwrap_or(i64::MAX));
    DescribeLogDirsResult::default()
        .with_log_dir(text(name))
        .with_topics(topics.into_iter().map(topic).collect())
        .with_usable_bytes(bytes(|space| space.free_bytes))
        .with_total_bytes(bytes(|space| space.size_bytes))
}

fn offline(name: &str) -> DescribeLogDirsResult {
    describe(name, ByTopic::new(), None).with_error_code(ErrorCode::KafkaStorageError.code())
}

fn partition(index: PartitionIndex, size: u64) -> DescribeLogDirsPartition {
    DescribeLogDirsPartition::default()
        .with_partition_index(index.0)
        .with_partition_size(i64::try_from(size).unwrap_or(i64::MAX))
}
