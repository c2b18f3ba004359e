//! The start offsets and the lag of share groups.

use super::{Groups, TopicPartition, group_id, the_group};
use crate::{check_code, refused_with_reason, topic_name};
use coreline_connection::Client;
use coreline_formats::Error;
use coreline_formats::cold::Gather;
use coreline_formats::error_code::ErrorCode;
use coreline_formats::protocol::share::offsets::{WITH_LAG, age_ms, backlog_of, offsets_of};
use kafka_protocol::messages::alter_share_group_offsets_request::{
    AlterShareGroupOffsetsRequestPartition, AlterShareGroupOffsetsRequestTopic,
};
use kafka_protocol::messages::delete_share_group_offsets_request::DeleteShareGroupOffsetsRequestTopic;
use kafka_protocol::messages::{
    AlterShareGroupOffsetsRequest, DeleteShareGroupOffsetsRequest, DescribeShareGroupOffsetsRequest,
    DescribeShareGroupOffsetsResponse,
};
use std::collections::BTreeMap;

/// The type of share groups in [`Listed::kind`](super::Listed::kind).
pub const SHARE: &str = "Share";

/// How far a share group has come in a partition.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Progress {
    /// All records before this offset are finished; `None` before the first fetch.
    pub start: Option<i64>,
    /// The number of records that are not finished; `None` if it is unknown.
    pub lag: Option<i64>,
    /// The age of the oldest of these records; 0 without one, and `None` if it is unknown.
    pub age_ms: Option<i64>,
    /// The leader epoch in which the state was written.
    pub leader_epoch: Option<i32>,
}

/// Returns the sum of the known lags; `None` if none is known.
pub fn total_lag(partitions: &BTreeMap<TopicPartition, Progress>) -> Option<i64> {
    partitions.values().filter_map(|progress| progress.lag).reduce(i64::saturating_add)
}

/// Says how long a record has waited, in its largest unit: `45 s`, `12 min`, `5 h` or `3 days`.
pub fn age_in_words(age_ms: i64) -> String {
    match age_ms / 1000 {
        seconds @ ..120 => format!("{seconds} s"),
        seconds @ 120..7200 => format!("{} min", seconds / 60),
        seconds @ 7200..172_800 => format!("{} h", seconds / 3600),
        seconds => format!("{} days", seconds / 86_400),
    }
}

impl Groups {
    /// Returns true if there is a share group with this id that the client may describe.
    pub fn is_share_group(&mut self, group: &str) -> Result<bool, Error> {
        Ok(self.find(group)?.is_some_and(|found| found.kind == SHARE))
    }

    /// Returns the progress of a share group in all its partitions.
    pub fn share_offsets(&mut self, group: &str) -> Result<BTreeMap<TopicPartition, Progress>, Error> {
        self.share_progress(group, &offsets_of(group))
    }

    /// As [`Self::share_offsets`], with the ages of the oldest records. The lag follows the logs: it includes
    /// partitions from which the group has not fetched yet, and no deleted records. Kafka responds as to the other method.
    pub fn share_backlog(&mut self, group: &str) -> Result<BTreeMap<TopicPartition, Progress>, Error> {
        self.share_progress(group, &backlog_of(group))
    }

    fn share_progress(
        &mut self,
        group: &str,
        request: &DescribeShareGroupOffsetsRequest,
    ) -> Result<BTreeMap<TopicPartition, Progress>, Error> {
        let call = |client: &mut Client| client.call_requiring(request, WITH_LAG);
        let code =
            |response: &DescribeShareGroupOffsetsResponse| response.groups.first().map_or(0, |group| group.error_code);
        let response = self.cluster.call_coordinator(group, call, code)?;
        let described = the_group(response.groups, "DescribeShareGroupOffsets")?;
        let error = ErrorCode::from(described.error_code);
        if error != ErrorCode::None {
            let message = described.error_message.as_deref().unwrap_or(error.text());
            return Err(refused_with_reason(error.code(), Some(message)));
        }
        let mut found = BTreeMap::new();
        for topic in described.topics {
            for each in topic.partitions {
                let [start, lag] = [each.start_offset, each.lag].map(|number| (number >= 0).then_some(number));
                found.insert(
                    (topic.topic_name.to_string(), each.partition_index),
                    Progress {
                        start,
                        lag,
                        age_ms: age_ms(&each),
                        leader_epoch: Some(each.leader_epoch).filter(|epoch| *epoch >= 0),
                    },
                );
            }
        }
        Ok(found)
    }

    /// Sets start offsets of a share group without members, and creates the group if it does not exist.
    pub fn alter_share_offsets(&mut self, group: &str, offsets: &BTreeMap<TopicPartition, i64>) -> Result<(), Error> {
        let mut topics: BTreeMap<&str, Vec<_>> = BTreeMap::new();
        for ((topic, index), offset) in offsets {
            let partition = AlterShareGroupOffsetsRequestPartition::default().with_partition_index(*index);
            topics.entry(topic).or_default().push(partition.with_start_offset(*offset));
        }
        let topic = |(name, partitions)| {
            AlterShareGroupOffsetsRequestTopic::default().with_topic_name(topic_name(name)).with_partitions(partitions)
        };
        let request = AlterShareGroupOffsetsRequest::default().with_group_id(group_id(group));
        let request = request.with_topics(topics.into_iter().map(topic).collect());
        let response = self.cluster.call_coordinator(group, |client| client.call(&request), |a| a.error_code)?;
        check_code(response.error_code, response.error_message.as_ref())?;
        for topic in &response.responses {
            for each in &topic.partitions {
                let named = |why: Error| why.about(format_args!("{}-{}", topic.topic_name.0, each.partition_index));
                check_code(each.error_code, each.error_message.as_ref()).map_err(named)?;
            }
        }
        Ok(())
    }

    /// Deletes the state of a share group without members in some topics. Returns the result for each.
    pub fn delete_share_offsets(
        &mut self,
        group: &str,
        topics: &[String],
    ) -> Result<BTreeMap<String, Result<(), Error>>, Error> {
        let topic = |name: &String| DeleteShareGroupOffsetsRequestTopic::default().with_topic_name(topic_name(name));
        let request = DeleteShareGroupOffsetsRequest::default().with_group_id(group_id(group));
        let request = request.with_topics(topics.iter().map(topic).collect());
        let response = self.cluster.call_coordinator(group, |client| client.call(&request), |a| a.error_code)?;
        check_code(response.error_code, response.error_message.as_ref())?;
        let results = response.responses.iter();
        Ok(results
            .map(|each| (each.topic_name.0.to_string(), check_code(each.error_code, each.error_message.as_ref())))
            .gather())
    }
}
