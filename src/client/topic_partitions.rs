//! The partitions of topics, with their eligible leader replicas (KIP-966).

use super::leaders::Leaders;
use super::nodes::Allowed;
use super::{Admin, topic_name};
use coreline_connection::{Client, ClientResult, metadata_request};
use coreline_formats::Error;
use coreline_formats::cold::Order;
use kafka_protocol::messages::describe_topic_partitions_request::{Cursor, TopicRequest};
use kafka_protocol::messages::describe_topic_partitions_response::{
    DescribeTopicPartitionsResponsePartition, DescribeTopicPartitionsResponseTopic,
};
use kafka_protocol::messages::metadata_response::{
    MetadataResponseBroker, MetadataResponsePartition, MetadataResponseTopic,
};
use kafka_protocol::messages::{DescribeTopicPartitionsRequest, MetadataResponse};

/// The default for the largest number of partitions in one response.
pub const PARTITIONS_MAX: i32 = 2000;

impl Admin<'_> {
    /// As [`Client::metadata`], with the whole response.
    pub fn describe_metadata(&mut self, topics: Option<&[String]>) -> ClientResult<MetadataResponse> {
        self.client.call(&metadata_request(topics, false))
    }

    /// Returns the brokers that serve clients, with their hosts and racks. It needs no permission.
    pub fn list_brokers(&mut self) -> ClientResult<Vec<MetadataResponseBroker>> {
        Ok(self.client.call(&metadata_request::<&str>(Some(&[]), true))?.brokers)
    }

    /// Returns Kafka's error code for a topic, and what the user may do with it.
    pub fn allowed_on_topic(&mut self, topic: &str) -> Result<(i16, Allowed), Error> {
        let request = metadata_request::<&str>(Some(&[topic]), false).with_include_topic_authorized_operations(true);
        let response = self.client.call(&request)?;
        let found = response.topics.first().ok_or("the Metadata response lacks the topic")?;
        Ok((found.error_code, Allowed(found.topic_authorized_operations)))
    }
}

/// Describes the partitions of topics, with at most `limit` partitions in each response.
pub fn describe_topics(
    client: &mut Client,
    names: &[String],
    limit: i32,
) -> Result<Vec<DescribeTopicPartitionsResponseTopic>, Error> {
    if client.version_of::<DescribeTopicPartitionsRequest>().is_err() {
        return by_metadata(client, names);
    }
    let mut found: Vec<DescribeTopicPartitionsResponseTopic> = Vec::new();
    let mut cursor: Option<Cursor> = None;
    loop {
        let topics = names.iter().map(|n| TopicRequest::default().with_name(topic_name(n))).collect();
        let request = DescribeTopicPartitionsRequest::default()
            .with_topics(topics)
            .with_response_partition_limit(limit)
            .with_cursor(cursor.take());
        let response = client.call(&request)?;
        for topic in response.topics {
            match found.last_mut() {
                Some(last) if last.name == topic.name => last.partitions.extend(topic.partitions),
                _ => found.push(topic),
            }
        }
        match response.next_cursor {
            None => return Ok(found),
            Some(next) => {
                cursor =
                    Some(Cursor::default().with_topic_name(next.topic_name).with_partition_index(next.partition_index));
            }
        }
    }
}

/// Returns the topics whose names begin with a prefix, without a listing of all topics. It is meant for a few small ones.
pub fn names_with_prefix(leaders: &mut Leaders, prefix: &str) -> Result<Vec<String>, Error> {
    let (mut names, mut cursor) = (Vec::new(), Some(Cursor::default().with_topic_name(topic_name(prefix))));
    while cursor.as_ref().is_some_and(|cursor| cursor.topic_name.starts_with(prefix)) {
        let request = DescribeTopicPartitionsRequest::default().with_response_partition_limit(8).with_cursor(cursor);
        let response = leaders.call_any(|client| client.call(&request))?;
        names.extend(response.topics.iter().filter_map(|topic| Some(topic.name.as_ref()?.to_string())));
        cursor = response
            .next_cursor
            .map(|next| Cursor::default().with_topic_name(next.topic_name).with_partition_index(next.partition_index));
    }
    names.retain(|name: &String| name.starts_with(prefix));
    names.dedup();
    Ok(names)
}

/// Describes topics as brokers of Kafka before 3.8 do, which have no eligible leader replicas.
fn by_metadata(client: &mut Client, names: &[String]) -> Result<Vec<DescribeTopicPartitionsResponseTopic>, Error> {
    let partition = |p: MetadataResponsePartition| {
        DescribeTopicPartitionsResponsePartition::default()
            .with_error_code(p.error_code)
            .with_partition_index(p.partition_index)
            .with_leader_id(p.leader_id)
            .with_leader_epoch(p.leader_epoch)
            .with_replica_nodes(p.replica_nodes)
            .with_isr_nodes(p.isr_nodes)
            .with_offline_replicas(p.offline_replicas)
    };
    let topic = |t: MetadataResponseTopic| {
        DescribeTopicPartitionsResponseTopic::default()
            .with_error_code(t.error_code)
            .with_name(t.name)
            .with_topic_id(t.topic_id)
            .with_is_internal(t.is_internal)
            .with_partitions(t.partitions.into_iter().map(partition).collect())
    };
    let mut found: Vec<_> = Admin::new(client).describe_metadata(Some(names))?.topics.into_iter().map(topic).collect();
    found.order_by(|a, b| a.name.cmp(&b.name));
    Ok(found)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::old_kafka::old_kafka;

    #[test]
    fn a_broker_of_kafka_2_describes_its_topics() {
        let mut client = Client::connect("old:9092", old_kafka()).expect("it answers");
        let topics = describe_topics(&mut client, &["t".to_owned()], PARTITIONS_MAX).expect("it has the topic");
        let [topic] = &topics[..] else { panic!("one topic: {topics:?}") };
        let described = |p: &DescribeTopicPartitionsResponsePartition| {
            (p.partition_index, p.leader_id.0, p.replica_nodes.len(), p.eligible_leader_replicas.is_some())
        };
        assert_eq!(topic.name, Some(topic_name("t")));
        assert_eq!(topic.partitions.iter().map(described).collect::<Vec<_>>(), [(1, 2, 2, false), (0, 2, 2, false)]);
    }
}
