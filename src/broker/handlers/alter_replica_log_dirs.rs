//! AlterReplicaLogDirs: requests moves of replicas between the directories of `log.dirs` (KIP-113). The shards that own
//! them carry them out.

use coreline_cluster::controller::{ClusterImage, TopicImage};
use coreline_cluster::settings::dynamic_values;
use coreline_config::is_same_path;
use coreline_formats::error_code::ErrorCode;
use coreline_formats::ids::{PartitionId, PartitionIndex};
use coreline_node::Shard;
use coreline_node::disks::absolute;
use coreline_node::net::RequestContext;
use coreline_security::Resource;
use coreline_security::acl_binding::Operation;
use kafka_protocol::messages::alter_replica_log_dirs_response::{
    AlterReplicaLogDirPartitionResult, AlterReplicaLogDirTopicResult,
};
use kafka_protocol::messages::{AlterReplicaLogDirsRequest, AlterReplicaLogDirsResponse, TopicName};
use std::collections::BTreeMap;
use std::path::Path;

pub(super) fn handle(
    shard: &Shard,
    context: &RequestContext,
    request: AlterReplicaLogDirsRequest,
) -> AlterReplicaLogDirsResponse {
    let refusal = context.rights.check(Operation::Alter, Resource::Cluster).err();
    let image = shard.image();
    // If a request names a partition twice, the last directory counts, as in Kafka.
    let mut wanted: BTreeMap<&TopicName, BTreeMap<i32, Result<u16, ErrorCode>>> = BTreeMap::new();
    for dir in &request.dirs {
        let disk = find_disk(shard, &image, Path::new(dir.path.as_str()));
        for topic in dir.topics.iter().filter(|topic| !topic.partitions.is_empty()) {
            wanted.entry(&topic.name).or_default().extend(topic.partitions.iter().map(|index| (*index, disk)));
        }
    }
    let topic = |(name, partitions): (&TopicName, BTreeMap<_, _>)| {
        let topic = image.topic_or_trashed(name).map(|topic| &**topic);
        let partition = |(index, disk)| {
            let error = refusal.or_else(|| request_move(shard, (topic, index), disk).err());
            AlterReplicaLogDirPartitionResult::default()
                .with_partition_index(index)
                .with_error_code(error.unwrap_or(ErrorCode::None).code())
        };
        AlterReplicaLogDirTopicResult::default()
            .with_topic_name(name.clone())
            .with_partitions(partitions.into_iter().map(partition).collect())
    };
    AlterReplicaLogDirsResponse::default().with_results(wanted.into_iter().map(topic).collect())
}

/// Returns the index of the log directory with this absolute path, if it can take replicas.
fn find_disk(shard: &Shard, image: &ClusterImage, path: &Path) -> Result<u16, ErrorCode> {
    let is_named = |(_, dir): &(u16, &std::path::PathBuf)| is_same_path(Path::new(&absolute(dir)), path);
    let (disk, dir) = (0..).zip(shard.config.log_dirs()).find(is_named).ok_or(ErrorCode::LogDirNotFound)?;
    if shard.store.several().is_some_and(|own| !own.disks.dir(disk).is_online()) {
        return Err(ErrorCode::KafkaStorageError);
    }
    if shard.config.is_cordoned(dynamic_values(image, shard.node_id()), dir) {
        return Err(ErrorCode::InvalidReplicaAssignment);
    }
    Ok(disk)
}

fn request_move(
    shard: &Shard,
    (topic, index): (Option<&TopicImage>, i32),
    disk: Result<u16, ErrorCode>,
) -> Result<(), ErrorCode> {
    let (disk, topic) = (disk?, topic.ok_or(ErrorCode::UnknownTopicOrPartition)?);
    let partition = topic.partition(index).ok_or(ErrorCode::UnknownTopicOrPartition)?;
    if let Some(own) = shard.store.several() {
        let id = PartitionId { topic: topic.id, index: PartitionIndex(index) };
        if own.disks.disk_of(id).is_some_and(|now| !own.disks.dir(now).is_online()) {
            return Err(ErrorCode::KafkaStorageError);
        }
        // As in Kafka, a replica that a reassignment is about to add is then created there.
        own.disks.request_move(id, disk);
    }
    if partition.is_on(shard.node_id()) { Ok(()) } else { Err(ErrorCode::ReplicaNotAvailable) }
}
