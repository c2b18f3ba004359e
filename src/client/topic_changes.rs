//! Creates and deletes topics, adds partitions, and deletes records.

use super::in_words::not_hosted;
use super::leaders::Leaders;
use super::{Trouble, error_reason, str_bytes, topic_name};
use coreline_connection::Client;
use coreline_formats::error_code::ErrorCode;
use kafka_protocol::messages::create_partitions_request::CreatePartitionsTopic;
use kafka_protocol::messages::create_topics_request::{CreatableTopic, CreatableTopicConfig};
use kafka_protocol::messages::create_topics_response::CreatableTopicResult;
use kafka_protocol::messages::delete_records_request::{DeleteRecordsPartition, DeleteRecordsTopic};
use kafka_protocol::messages::delete_topics_request::DeleteTopicState;
use kafka_protocol::messages::delete_topics_response::DeletableTopicResult;
use kafka_protocol::messages::{
    CreatePartitionsRequest, CreateTopicsRequest, DeleteRecordsRequest, DeleteTopicsRequest,
};
use kafka_protocol::protocol::StrBytes;
use std::collections::BTreeMap;

const TIMEOUT_MS: i32 = 60_000;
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
pub fn check(name: &str, code: i16, message: Option<&StrBytes>) -> Result<(), Trouble> {
    if code == 0 { Ok(()) } else { Err(Trouble::Refused(code, refusal(name, code, message))) }
}

/// Creates topics with these numbers of partitions and replicas; -1 stands for the default. Returns the result of each.
pub fn create_topics<'a>(
    client: &mut Client,
    names: &[String],
    (partitions, replicas): (i32, i16),
    settings: impl Iterator<Item = (&'a str, &'a str)>,
    mode: Mode,
) -> Result<Vec<CreatableTopicResult>, String> {
    let config =
        |(key, value)| CreatableTopicConfig::default().with_name(str_bytes(key)).with_value(Some(str_bytes(value)));
    let configs: Vec<_> = settings.map(config).collect();
    let topic = |name: &String| {
        CreatableTopic::default()
            .with_name(topic_name(name))
            .with_num_partitions(partitions)
            .with_replication_factor(replicas)
            .with_configs(configs.clone())
    };
    let request = CreateTopicsRequest::default().with_topics(names.iter().map(topic).collect());
    Ok(client.call(&request.with_timeout_ms(TIMEOUT_MS).with_validate_only(mode == Mode::ValidateOnly))?.topics)
}

/// Raises the number of partitions of a topic to `count`.
pub fn add_partitions(client: &mut Client, name: &str, count: i32, mode: Mode) -> Result<(), Trouble> {
    let topic = CreatePartitionsTopic::default().with_name(topic_name(name)).with_count(count).with_assignments(None);
    let request = CreatePartitionsRequest::default().with_topics(vec![topic]).with_timeout_ms(TIMEOUT_MS);
    let response = client.call(&request.with_validate_only(mode == Mode::ValidateOnly))?;
    response.results.iter().try_for_each(|result| check(name, result.error_code, result.error_message.as_ref()))
}

/// Deletes the records before an offset in these partitions; in all if none is named. Deletes nothing if a partition has
/// no leader. Returns the new log start offset of each partition.
pub fn delete_records(
    leaders: &mut Leaders,
    name: &str,
    before: i64,
    partitions: &[i32],
) -> Result<BTreeMap<i32, i64>, Trouble> {
    let all: Vec<i32> = match leaders.refresh(Some(&[name]))?.topics.get(name) {
        _ if !partitions.is_empty() => partitions.to_vec(),
        Some(topic) if topic.error_code == 0 => (0..).zip(&topic.leaders).map(|(index, _)| index).collect(),
        Some(topic) => return Err(Trouble::Refused(topic.error_code, refusal(name, topic.error_code, None))),
        None => return Err(refusal(name, ErrorCode::UnknownTopicOrPartition.code(), None).into()),
    };
    let mut by_leader: BTreeMap<i32, Vec<DeleteRecordsPartition>> = BTreeMap::new();
    let count = all.len();
    for index in all {
        let partition = DeleteRecordsPartition::default().with_partition_index(index).with_offset(before);
        by_leader.entry(leaders.of(name, index)?).or_default().push(partition);
    }
    let (mut starts, mut failure) = (BTreeMap::new(), None);
    for (leader, partitions) in by_leader {
        let topic = DeleteRecordsTopic::default().with_name(topic_name(name)).with_partitions(partitions);
        let request = DeleteRecordsRequest::default().with_topics(vec![topic]).with_timeout_ms(TIMEOUT_MS);
        let mut ask = || {
            let mut checked = Ok(());
            for found in leaders.client(leader)?.call(&request)?.topics.into_iter().flat_map(|topic| topic.partitions) {
                starts.extend((found.error_code == 0).then_some((found.partition_index, found.low_watermark)));
                checked = checked.and(check(&format!("{name}-{}", found.partition_index), found.error_code, None));
            }
            checked
        };
        failure = failure.or(ask().err());
    }
    match failure {
        None => Ok(starts),
        Some(trouble) if starts.is_empty() => Err(trouble),
        Some(trouble) => Err(trouble.about(format_args!(
            "records were deleted in at least {} of {count} partitions, but one has failed",
            starts.len()
        ))),
    }
}

/// Deletes topics. Returns the result of each.
pub fn delete_topics(client: &mut Client, names: &[String]) -> Result<Vec<DeletableTopicResult>, String> {
    let request = DeleteTopicsRequest::default().with_timeout_ms(TIMEOUT_MS);
    let request = if client.version_of::<DeleteTopicsRequest>()? >= 6 {
        let topic = |name: &String| DeleteTopicState::default().with_name(Some(topic_name(name)));
        request.with_topics(names.iter().map(topic).collect())
    } else {
        request.with_topic_names(names.iter().map(|name| topic_name(name)).collect())
    };
    Ok(client.call(&request)?.responses)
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
