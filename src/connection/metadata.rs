//! Metadata of a cluster: its brokers, topics and partition leaders.

use super::{Client, ClientResult};
use coreline_formats::cold::Gather;
use kafka_protocol::messages::metadata_request::MetadataRequestTopic;
use kafka_protocol::messages::metadata_response::MetadataResponseTopic;
use kafka_protocol::messages::{BrokerId, MetadataRequest, TopicName};
use kafka_protocol::protocol::StrBytes;
use std::collections::BTreeMap;
use uuid::Uuid;

/// A broker.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Node {
    /// The node id.
    pub id: i32,
    /// The advertised `host:port`.
    pub address: String,
}

/// A topic.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Topic {
    /// The topic id; nil from brokers without KIP-516.
    pub id: Uuid,
    /// True for topics of the brokers themselves, such as `__consumer_offsets`.
    pub internal: bool,
    /// Kafka's error code for the topic; 0 if there is none.
    pub error_code: i16,
    /// The node id of each partition's leader, in the order of the partitions; -1 if there is no leader.
    pub leaders: Vec<i32>,
    /// The node ids of each partition's replicas, in the same order.
    pub replicas: Vec<Vec<i32>>,
    /// The node ids of those that are in sync, in the same order.
    pub in_sync: Vec<Vec<i32>>,
}

/// The content of one metadata response.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Cluster {
    /// The id of the cluster; `None` from very old brokers.
    pub id: Option<String>,
    /// The brokers.
    pub nodes: Vec<Node>,
    /// The requested topics by name.
    pub topics: BTreeMap<String, Topic>,
}

impl Cluster {
    /// Returns the `host:port` of a broker; `None` if the cluster has no such broker.
    pub fn address_of(&self, node: i32) -> Option<&str> {
        self.nodes.iter().find(|n| n.id == node).map(|n| n.address.as_str())
    }

    /// Returns the node id of a partition's leader, or -1 if it has none; `None` if there is no such partition.
    pub fn leader_of(&self, topic: &str, partition: i32) -> Option<i32> {
        self.topics.get(topic)?.leaders.get(usize::try_from(partition).ok()?).copied()
    }
}

/// Returns the name of a topic as messages have it.
pub fn topic_name(topic: &str) -> TopicName {
    TopicName(StrBytes::from_string(topic.to_owned()))
}

/// Returns `host:port`, with brackets around an IPv6 address.
pub fn host_port(host: &str, port: i32) -> String {
    if host.contains(':') { format!("[{host}]:{port}") } else { format!("{host}:{port}") }
}

/// Creates the request for some topics, or for all if `topics` is `None`. With `create`, the broker may create missing ones.
pub fn metadata_request<S: AsRef<str>>(topics: Option<&[S]>, create: bool) -> MetadataRequest {
    let topic = |name: &S| MetadataRequestTopic::default().with_name(Some(topic_name(name.as_ref())));
    let topics = topics.map(|names| names.iter().map(topic).collect());
    MetadataRequest::default().with_topics(topics).with_allow_auto_topic_creation(create)
}

/// Returns the name of a topic, and what a response tells of it.
fn topic(told: &MetadataResponseTopic) -> (String, Topic) {
    let count = told.partitions.len();
    let (mut leaders, mut replicas, mut in_sync) = (vec![-1; count], vec![Vec::new(); count], vec![Vec::new(); count]);
    let ids = |nodes: &[BrokerId]| nodes.iter().map(|node| node.0).collect::<Vec<_>>();
    for partition in &told.partitions {
        if let Some(index) = usize::try_from(partition.partition_index).ok().filter(|index| *index < count) {
            leaders[index] = partition.leader_id.0;
            replicas[index] = ids(&partition.replica_nodes);
            in_sync[index] = ids(&partition.isr_nodes);
        }
    }
    let name = told.name.as_ref().map(|name| name.0.to_string()).unwrap_or_default();
    let (id, internal, error_code) = (told.topic_id, told.is_internal, told.error_code);
    (name, Topic { id, internal, error_code, leaders, replicas, in_sync })
}

impl Client {
    /// Requests the metadata of some topics, or of all if `topics` is `None`. Never creates a topic.
    ///
    /// # Errors
    /// See [`super::ClientError`].
    pub fn metadata(&mut self, topics: Option<&[&str]>) -> ClientResult<Cluster> {
        self.metadata_with(topics, false)
    }

    /// Requests the metadata of one topic. The broker creates a missing topic if `auto.create.topics.enable` is set.
    ///
    /// # Errors
    /// See [`super::ClientError`].
    pub fn metadata_or_create(&mut self, topic: &str) -> ClientResult<Cluster> {
        self.metadata_with(Some(&[topic]), true)
    }

    fn metadata_with(&mut self, topics: Option<&[&str]>, create: bool) -> ClientResult<Cluster> {
        let response = self.call(&metadata_request(topics, create))?;
        let nodes =
            response.brokers.iter().map(|b| Node { id: b.node_id.0, address: host_port(&b.host, b.port) }).collect();
        let topics = response.topics.iter().map(topic).gather();
        Ok(Cluster { id: response.cluster_id.as_ref().map(ToString::to_string), nodes, topics })
    }
}
