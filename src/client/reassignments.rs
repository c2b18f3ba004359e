//! Partitions that get other replicas (KIP-455).
//!
//! | module | job |
//! | --- | --- |
//! | `plan` | proposals, and the files with topics and replicas |
//! | `brokers` | the brokers, and their settings |
//! | `throttles` | how much brokers may send and receive for replicas that move |
//! | `directories` | the data directories of replicas |

pub mod brokers;
pub mod directories;
pub mod plan;
pub mod throttles;

use super::admin::TIMEOUT_MS;
use super::groups::TopicPartition;
use super::{Admin, check_code, error_message, topic_name};
use coreline_connection::{ClientResult, Topic};
use coreline_formats::Error;
use coreline_formats::cold::Gather;
use coreline_formats::error_code::ErrorCode;
use kafka_protocol::messages::alter_partition_reassignments_request::{ReassignablePartition, ReassignableTopic};
use kafka_protocol::messages::{
    AlterPartitionReassignmentsRequest, BrokerId, ListPartitionReassignmentsRequest, ListPartitionReassignmentsResponse,
};
use plan::Replicas;
use std::collections::{BTreeMap, BTreeSet};

/// The replicas of a partition while they change.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Reassignment {
    /// All of them, the old ones and the new ones.
    pub replicas: Vec<i32>,
    /// The new ones.
    pub adding: Vec<i32>,
    /// Those that will leave.
    pub removing: Vec<i32>,
}

/// The partitions whose replicas change.
pub type Reassignments = BTreeMap<TopicPartition, Reassignment>;

impl Admin<'_> {
    /// Returns all partitions that are getting other replicas.
    pub fn reassignments(&mut self) -> Result<Reassignments, Error> {
        let response = self.client.call(&request())?;
        check_code(response.error_code, response.error_message.as_ref())?;
        Ok(read(&response))
    }

    /// Returns those that the broker tells this client, for a description of topics. As in Kafka's tool, there are none on
    /// old brokers, which do not know the API, and for users who may not describe the cluster.
    pub fn visible_reassignments(&mut self) -> Result<Reassignments, Error> {
        if self.client.version_of::<ListPartitionReassignmentsRequest>().is_err() {
            return Ok(Reassignments::new());
        }
        visible(&self.client.call(&request())?)
    }

    /// Gives partitions other replicas, or those from before where there are none. Returns the reason for each partition
    /// that stays as it is.
    pub fn reassign(
        &mut self,
        wanted: &BTreeMap<TopicPartition, Option<Vec<i32>>>,
        factor_may_change: bool,
    ) -> ClientResult<BTreeMap<TopicPartition, String>> {
        let mut topics: BTreeMap<&str, Vec<ReassignablePartition>> = BTreeMap::new();
        for ((topic, index), replicas) in wanted {
            let replicas = replicas.as_ref().map(|ids| ids.iter().copied().map(BrokerId).collect());
            let partition = ReassignablePartition::default().with_partition_index(*index).with_replicas(replicas);
            topics.entry(topic).or_default().push(partition);
        }
        let topic =
            |(name, partitions)| ReassignableTopic::default().with_name(topic_name(name)).with_partitions(partitions);
        let request = AlterPartitionReassignmentsRequest::default().with_timeout_ms(TIMEOUT_MS);
        let request = request.with_topics(topics.into_iter().map(topic).collect());
        let response = self.client.call(&request.with_allow_replication_factor_change(factor_may_change))?;
        let mut refused = BTreeMap::new();
        if response.error_code != 0 {
            let why = error_message(response.error_code, response.error_message.as_ref());
            refused.extend(wanted.keys().map(|partition| (partition.clone(), why.clone())));
        }
        for topic in &response.responses {
            for partition in topic.partitions.iter().filter(|partition| partition.error_code != 0) {
                let why = error_message(partition.error_code, partition.error_message.as_ref());
                refused.insert((topic.name.0.to_string(), partition.partition_index), why);
            }
        }
        Ok(refused)
    }

    /// Returns the replicas of all partitions of these topics. Unknown topics are left out.
    pub fn replicas_of_topics(&mut self, topics: &BTreeSet<&str>) -> Result<Replicas, Error> {
        let wanted = self.client.metadata(None)?.topics.into_iter().filter(|(name, _)| topics.contains(name.as_str()));
        let partitions = |(name, topic): (String, Topic)| {
            (0..).zip(topic.replicas).map(move |(index, ids)| ((name.clone(), index), ids))
        };
        Ok(wanted.flat_map(partitions).gather())
    }
}

fn visible(response: &ListPartitionReassignmentsResponse) -> Result<Reassignments, Error> {
    if response.error_code == ErrorCode::ClusterAuthorizationFailed.code() {
        return Ok(Reassignments::new());
    }
    check_code(response.error_code, response.error_message.as_ref())?;
    Ok(read(response))
}

fn request() -> ListPartitionReassignmentsRequest {
    ListPartitionReassignmentsRequest::default().with_timeout_ms(TIMEOUT_MS).with_topics(None)
}

fn read(response: &ListPartitionReassignmentsResponse) -> Reassignments {
    let ids = |ids: &Vec<BrokerId>| ids.iter().map(|id| id.0).collect();
    let mut found = Reassignments::new();
    for topic in &response.topics {
        for partition in &topic.partitions {
            let [replicas, adding, removing] =
                [&partition.replicas, &partition.adding_replicas, &partition.removing_replicas].map(ids);
            let at = (topic.name.0.to_string(), partition.partition_index);
            found.insert(at, Reassignment { replicas, adding, removing });
        }
    }
    found
}

#[cfg(test)]
mod tests {
    use super::*;
    use kafka_protocol::messages::list_partition_reassignments_response::{
        OngoingPartitionReassignment, OngoingTopicReassignment,
    };

    #[test]
    fn a_reassignment_has_old_and_new_replicas() {
        let ids = |ids: &[i32]| ids.iter().copied().map(BrokerId).collect();
        let partition = OngoingPartitionReassignment::default().with_partition_index(3).with_replicas(ids(&[4, 2, 1]));
        let partition = partition.with_adding_replicas(ids(&[4])).with_removing_replicas(ids(&[1]));
        let topic = OngoingTopicReassignment::default().with_name(topic_name("t")).with_partitions(vec![partition]);
        let found = read(&ListPartitionReassignmentsResponse::default().with_topics(vec![topic]));
        let expected = Reassignment { replicas: vec![4, 2, 1], adding: vec![4], removing: vec![1] };
        assert_eq!(found, BTreeMap::from([(("t".to_owned(), 3), expected)]));
    }

    #[test]
    fn who_may_not_describe_the_cluster_sees_no_reassignments() {
        let answer =
            |code: ErrorCode| visible(&ListPartitionReassignmentsResponse::default().with_error_code(code.code()));
        assert_eq!(answer(ErrorCode::ClusterAuthorizationFailed), Ok(Reassignments::new()));
        assert_eq!(
            answer(ErrorCode::NotController),
            Err(Error::refused(ErrorCode::NotController.code(), "NOT_CONTROLLER"))
        );
    }
}
