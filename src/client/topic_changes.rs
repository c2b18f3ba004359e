//! Creates and deletes topics, adds partitions, and deletes records.

use super::admin::TIMEOUT_MS;
use super::in_words::not_hosted;
use super::leaders::Leaders;
use super::{Admin, error_reason, str_bytes, topic_name};
use coreline_connection::ClientResult;
use coreline_formats::Error;
use coreline_formats::error_code::ErrorCode;
use kafka_protocol::messages::create_partitions_request::{CreatePartitionsAssignment, CreatePartitionsTopic};
use kafka_protocol::messages::create_partitions_response::CreatePartitionsTopicResult;
use kafka_protocol::messages::create_topics_request::{
    CreatableReplicaAssignment, CreatableTopic, CreatableTopicConfig,
};
use kafka_protocol::messages::create_topics_response::CreatableTopicResult;
use kafka_protocol::messages::delete_records_request::{DeleteRecordsPartition, DeleteRecordsTopic};
use kafka_protocol::messages::delete_records_response::DeleteRecordsTopicResult;
use kafka_protocol::messages::delete_topics_request::DeleteTopicState;
use kafka_protocol::messages::delete_topics_response::DeletableTopicResult;
use kafka_protocol::messages::{
    BrokerId, CreatePartitionsRequest, CreateTopicsRequest, DeleteRecordsRequest, DeleteTopicsRequest,
};
use kafka_protocol::protocol::StrBytes;
use std::collections::BTreeMap;

/// The offset with which DeleteRecords deletes all records.
pub const END: i64 = -1;

/// Whether the broker makes a change, or only checks it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Mode {
    Apply,
    ValidateOnly,
}

/// Formats an error of the broker: `NAME: CODE: reason`.
pub fn refusal(name: &str, code: i16, message: Option<&StrBytes>) -> String {
    if code == ErrorCode::UnknownTopicOrPartition.code() {
        return not_hosted("topic", name);
    }
    format!("{name}: {}", error_reason(code, message.map(StrBytes::as_str)))
}

/// Returns the error of a part of a response, see [`refusal`].
pub fn check(name: &str, code: i16, message: Option<&StrBytes>) -> Result<(), Error> {
    if code == 0 { Ok(()) } else { Err(Error::refused(code, refusal(name, code, message))) }
}

/// A topic to create. -1 stands for the default number of partitions or replicas.
#[derive(Clone, Debug)]
pub struct NewTopic<'a> {
    pub name: &'a str,
    pub partitions: i32,
    pub replicas: i16,
    /// The brokers of each partition; empty if the controller chooses them.
    pub assignments: Vec<Vec<BrokerId>>,
    pub settings: Vec<(&'a str, &'a str)>,
}

/// A higher number of partitions for a topic.
#[derive(Clone, Debug)]
pub struct NewPartitions<'a> {
    pub topic: &'a str,
    /// The number afterwards.
    pub count: i32,
    /// The brokers of each new partition; `None` if the controller chooses them.
    pub assignments: Option<Vec<Vec<BrokerId>>>,
}

/// For each topic, partitions with the first offset to keep.
pub type FirstOffsets<'a> = BTreeMap<&'a str, Vec<(i32, i64)>>;

impl Admin<'_> {
    /// Creates topics. Returns the result of each.
    pub fn create_topics(&mut self, topics: &[NewTopic<'_>], mode: Mode) -> ClientResult<Vec<CreatableTopicResult>> {
        let assignment = |(index, brokers): (i32, &Vec<BrokerId>)| {
            CreatableReplicaAssignment::default().with_partition_index(index).with_broker_ids(brokers.clone())
        };
        let config = |&(key, value): &(&str, &str)| {
            CreatableTopicConfig::default().with_name(str_bytes(key)).with_value(Some(str_bytes(value)))
        };
        let creatable = |topic: &NewTopic<'_>| {
            CreatableTopic::default()
                .with_name(topic_name(topic.name))
                .with_num_partitions(topic.partitions)
                .with_replication_factor(topic.replicas)
                .with_assignments((0..).zip(&topic.assignments).map(assignment).collect())
                .with_configs(topic.settings.iter().map(config).collect())
        };
        let request = CreateTopicsRequest::default()
            .with_topics(topics.iter().map(creatable).collect())
            .with_timeout_ms(TIMEOUT_MS)
            .with_validate_only(mode == Mode::ValidateOnly);
        Ok(self.client.call(&request)?.topics)
    }

    /// Creates topics that differ only in their names. Returns the result of each.
    pub fn create_equal_topics<'a>(
        &mut self,
        names: &[String],
        (partitions, replicas): (i32, i16),
        settings: impl Iterator<Item = (&'a str, &'a str)>,
        mode: Mode,
    ) -> Result<Vec<CreatableTopicResult>, Error> {
        let settings: Vec<_> = settings.collect();
        let topics = names.iter().map(|name| NewTopic {
            name,
            partitions,
            replicas,
            assignments: Vec::new(),
            settings: settings.clone(),
        });
        Ok(self.create_topics(&topics.collect::<Vec<_>>(), mode)?)
    }

    /// Raises the numbers of partitions of topics. Returns the result of each.
    pub fn create_partitions(
        &mut self,
        topics: &[NewPartitions<'_>],
        mode: Mode,
    ) -> ClientResult<Vec<CreatePartitionsTopicResult>> {
        let assignment =
            |brokers: &Vec<BrokerId>| CreatePartitionsAssignment::default().with_broker_ids(brokers.clone());
        let topic = |new: &NewPartitions<'_>| {
            CreatePartitionsTopic::default()
                .with_name(topic_name(new.topic))
                .with_count(new.count)
                .with_assignments(new.assignments.as_ref().map(|all| all.iter().map(assignment).collect()))
        };
        let request = CreatePartitionsRequest::default()
            .with_topics(topics.iter().map(topic).collect())
            .with_timeout_ms(TIMEOUT_MS)
            .with_validate_only(mode == Mode::ValidateOnly);
        Ok(self.client.call(&request)?.results)
    }

    /// Raises the number of partitions of a topic to `count`.
    pub fn add_partitions(&mut self, name: &str, count: i32, mode: Mode) -> Result<(), Error> {
        let results = self.create_partitions(&[NewPartitions { topic: name, count, assignments: None }], mode)?;
        results.iter().try_for_each(|result| check(name, result.error_code, result.error_message.as_ref()))
    }

    /// Deletes topics. Returns the result of each.
    pub fn delete_topics(&mut self, names: &[String]) -> Result<Vec<DeletableTopicResult>, Error> {
        let request = DeleteTopicsRequest::default().with_timeout_ms(TIMEOUT_MS);
        let request = if self.client.version_of::<DeleteTopicsRequest>()? >= 6 {
            let topic = |name: &String| DeleteTopicState::default().with_name(Some(topic_name(name)));
            request.with_topics(names.iter().map(topic).collect())
        } else {
            request.with_topic_names(names.iter().map(|name| topic_name(name)).collect())
        };
        Ok(self.client.call(&request)?.responses)
    }

    /// Deletes records of partitions that this broker leads. Returns the result of each.
    pub fn delete_records(&mut self, offsets: &FirstOffsets<'_>) -> ClientResult<Vec<DeleteRecordsTopicResult>> {
        let partition = |&(index, offset): &(i32, i64)| {
            DeleteRecordsPartition::default().with_partition_index(index).with_offset(offset)
        };
        let topics = offsets.iter().map(|(name, partitions)| {
            DeleteRecordsTopic::default()
                .with_name(topic_name(name))
                .with_partitions(partitions.iter().map(partition).collect())
        });
        let request = DeleteRecordsRequest::default().with_topics(topics.collect()).with_timeout_ms(TIMEOUT_MS);
        Ok(self.client.call(&request)?.topics)
    }
}

/// Deletes the records before an offset in these partitions; in all if none is named. Deletes nothing if a partition has
/// no leader. Returns the new log start offset of each partition.
pub fn delete_records(
    leaders: &mut Leaders,
    name: &str,
    before: i64,
    partitions: &[i32],
) -> Result<BTreeMap<i32, i64>, Error> {
    let all: Vec<i32> = match leaders.refresh(Some(&[name]))?.topics.get(name) {
        _ if !partitions.is_empty() => partitions.to_vec(),
        Some(topic) if topic.error_code == 0 => (0..).zip(&topic.leaders).map(|(index, _)| index).collect(),
        Some(topic) => return Err(Error::refused(topic.error_code, refusal(name, topic.error_code, None))),
        None => return Err(refusal(name, ErrorCode::UnknownTopicOrPartition.code(), None).into()),
    };
    let mut by_leader: BTreeMap<i32, Vec<(i32, i64)>> = BTreeMap::new();
    let count = all.len();
    for index in all {
        by_leader.entry(leaders.of(name, index)?).or_default().push((index, before));
    }
    let (mut starts, mut failure) = (BTreeMap::new(), None);
    for (leader, partitions) in by_leader {
        let offsets = FirstOffsets::from([(name, partitions)]);
        let mut ask = || {
            let mut checked = Ok(());
            let topics = Admin::new(leaders.client(leader)?).delete_records(&offsets)?;
            for found in topics.into_iter().flat_map(|topic| topic.partitions) {
                starts.extend((found.error_code == 0).then_some((found.partition_index, found.low_watermark)));
                checked = checked.and(check(&format!("{name}-{}", found.partition_index), found.error_code, None));
            }
            checked
        };
        failure = failure.or(ask().err());
    }
    match failure {
        None => Ok(starts),
        Some(error) if starts.is_empty() => Err(error),
        Some(error) => Err(error.about(format_args!(
            "records were deleted in at least {} of {count} partitions, but one has failed",
            starts.len()
        ))),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn refusals_have_the_reason_of_the_broker() {
        let message = str_bytes("replication factor 3 is larger than the number of brokers: 1");
        let text = refusal("t", 38, Some(&message));
        assert_eq!(text, "t: INVALID_REPLICATION_FACTOR: replication factor 3 is larger than the number of brokers: 1");
    }
}
