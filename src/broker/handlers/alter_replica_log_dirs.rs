//! AlterReplicaLogDirs: moves partitions between the directories of `log.dirs` (KIP-113). There is one directory, so a
//! partition is either there already or cannot move.

use super::describe_log_dirs::data_dir;
use crate::Shard;
use crate::net::RequestContext;
use coreline_io::Runtime;
use coreline_pure::error_code::ErrorCode;
use coreline_pure::security::Resource;
use coreline_pure::security::acl::Operation;
use kafka_protocol::messages::alter_replica_log_dirs_response::{
    AlterReplicaLogDirPartitionResult, AlterReplicaLogDirTopicResult,
};
use kafka_protocol::messages::{AlterReplicaLogDirsRequest, AlterReplicaLogDirsResponse, TopicName};
use std::collections::BTreeMap;

pub(super) fn handle<R: Runtime>(
    shard: &Shard<R>,
    context: &RequestContext,
    request: AlterReplicaLogDirsRequest,
) -> AlterReplicaLogDirsResponse {
    let refusal = context.rights.check(Operation::Alter, Resource::Cluster).err();
    let (image, here) = (shard.image(), data_dir(shard));
    // If a request names a partition twice, the last directory counts, as in Kafka.
    let mut codes: BTreeMap<String, BTreeMap<i32, ErrorCode>> = BTreeMap::new();
    for dir in &request.dirs {
        for topic in &dir.topics {
            let partitions = codes.entry(topic.name.0.to_string()).or_default();
            let found = image.topic(&topic.name);
            partitions.extend(topic.partitions.iter().map(|index| {
                let code = match found.and_then(|topic| topic.partition(*index)) {
                    _ if dir.path.as_str() != here => ErrorCode::LogDirNotFound,
                    None => ErrorCode::UnknownTopicOrPartition,
                    Some(partition) if partition.replicas.contains(&shard.node_id()) => ErrorCode::None,
                    Some(_) => ErrorCode::ReplicaNotAvailable,
                };
                (*index, refusal.unwrap_or(code))
            }));
        }
    }
    let partition = |(index, code): (i32, ErrorCode)| {
        AlterReplicaLogDirPartitionResult::default().with_partition_index(index).with_error_code(code.code())
    };
    let topic = |(name, partitions): (String, BTreeMap<i32, ErrorCode>)| {
        AlterReplicaLogDirTopicResult::default()
            .with_topic_name(TopicName(name.into()))
            .with_partitions(partitions.into_iter().map(partition).collect())
    };
    AlterReplicaLogDirsResponse::default().with_results(codes.into_iter().map(topic).collect())
}
