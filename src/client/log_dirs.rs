//! The requests about the log directories of a broker (KIP-113).

use super::{Admin, str_bytes, topic_name};
use coreline_cluster::disks::ALL_REPLICAS_TAG;
use coreline_connection::ClientResult;
use kafka_protocol::messages::alter_replica_log_dirs_request::{AlterReplicaLogDir, AlterReplicaLogDirTopic};
use kafka_protocol::messages::alter_replica_log_dirs_response::AlterReplicaLogDirTopicResult;
use kafka_protocol::messages::describe_log_dirs_request::DescribableLogDirTopic;
use kafka_protocol::messages::{AlterReplicaLogDirsRequest, DescribeLogDirsRequest, DescribeLogDirsResponse};

/// A log directory, and the partitions whose replicas are to move there.
#[derive(Clone, Debug)]
pub struct Destination<'a> {
    pub directory: &'a str,
    pub partitions: Vec<(&'a str, i32)>,
}

impl Admin<'_> {
    /// Describes the log directories, with the replicas of these partitions of topics; with `None`, of all.
    pub fn describe_log_dirs(
        &mut self,
        topics: Option<Vec<(&str, Vec<i32>)>>,
    ) -> ClientResult<DescribeLogDirsResponse> {
        let topic = |(name, partitions): (&str, Vec<i32>)| {
            DescribableLogDirTopic::default().with_topic(topic_name(name)).with_partitions(partitions)
        };
        let topics = topics.map(|topics| topics.into_iter().map(topic).collect());
        self.client.call(&DescribeLogDirsRequest::default().with_topics(topics))
    }

    /// Describes them with all replicas, including those that the broker cannot read or has in the trash. Only a response that
    /// repeats [`ALL_REPLICAS_TAG`] has these.
    pub(crate) fn describe_all_replicas(&mut self) -> ClientResult<DescribeLogDirsResponse> {
        let request = DescribeLogDirsRequest::default().with_topics(None);
        self.client.call(&request.with_unknown_tagged_field(ALL_REPLICAS_TAG, Default::default()))
    }

    /// Has the broker move replicas to other log directories. Returns the result of each.
    pub(crate) fn move_replicas(
        &mut self,
        destinations: &[Destination<'_>],
    ) -> ClientResult<Vec<AlterReplicaLogDirTopicResult>> {
        let topic = |&(name, index): &(&str, i32)| {
            AlterReplicaLogDirTopic::default().with_name(topic_name(name)).with_partitions(vec![index])
        };
        let directory = |destination: &Destination<'_>| {
            let topics = destination.partitions.iter().map(topic).collect();
            AlterReplicaLogDir::default().with_path(str_bytes(destination.directory)).with_topics(topics)
        };
        let request = AlterReplicaLogDirsRequest::default().with_dirs(destinations.iter().map(directory).collect());
        Ok(self.client.call(&request)?.results)
    }
}
