//! A topic that only finales use. The oracle does not know its records. But they must be the same on all replicas, and a
//! finale may ask that the topic takes them.

use crate::client::Lost;
use crate::groups::text;
use crate::links::Links;
use crate::producer::REQUEST_TIMEOUT;
use crate::records::{self, Codec, RecordId};
use crate::small_cluster::lost;
use crate::topics::ServerNumber;
use crate::world::{World, server_name};
use bytes::Bytes;
use coreline_formats::error_code::ErrorCode;
use kafka_protocol::messages::create_topics_request::CreatableTopic;
use kafka_protocol::messages::produce_request::{PartitionProduceData, TopicProduceData};
use kafka_protocol::messages::{CreateTopicsRequest, ProduceRequest, TopicName};
use std::rc::Rc;

pub(crate) const TOPIC: &str = "probed";
/// Enough for all cores of a server.
pub(crate) const PARTITIONS: i32 = 8;
/// The size of each batch. They fill blocks: then old data behind a new batch may look valid.
pub(crate) const BATCH_BYTES: usize = 4096;

/// A client that writes to the topic.
pub(crate) struct Probe {
    world: Rc<World>,
    links: Links,
    /// The number of records so far.
    records: u32,
}

impl Probe {
    pub(crate) fn new(world: &Rc<World>) -> Self {
        Self { world: world.clone(), links: Links::new(world, "probe"), records: 0 }
    }

    /// Creates the topic, unless it exists.
    pub(crate) async fn create(&mut self) -> Result<(), String> {
        let topic = CreatableTopic::default().with_name(TopicName(text(TOPIC))).with_num_partitions(PARTITIONS);
        let topic = topic.with_replication_factor(self.world.replicas());
        let request = CreateTopicsRequest::default().with_topics(vec![topic]).with_timeout_ms(1000);
        self.links.drop_lost();
        let connection = self.links.any().await.map_err(lost)?;
        let answer = connection.call(5, &request, REQUEST_TIMEOUT).await.map_err(lost)?;
        match ErrorCode::from_code(answer.topics[0].error_code) {
            Some(ErrorCode::None | ErrorCode::TopicAlreadyExists) => Ok(()),
            code => Err(format!("{code:?}")),
        }
    }

    /// Writes one batch to the leader of a partition.
    pub(crate) async fn write(&mut self, index: i32, acks: i16) -> Result<(), String> {
        let id = RecordId { producer: 0, number: self.records };
        self.records += 1;
        let (sizes, now_ms) = ([records::size_in(BATCH_BYTES, id)], self.world.client.wall_ms());
        let batch = records::encode(index as u32, id, &sizes, false, now_ms, Codec::None, None);
        self.send((TOPIC, index), batch, acks).await.map(drop)
    }

    /// Returns the server that gets the batches of a partition, if that is known.
    pub(crate) fn leader(&self, (topic, index): (&str, i32)) -> Option<ServerNumber> {
        self.links.known_leader(topic, index)
    }

    /// Sends a batch to the leader of a partition of any topic. Returns its offset.
    pub(crate) async fn send(&mut self, (topic, index): (&str, i32), batch: Bytes, acks: i16) -> Result<i64, String> {
        self.links.drop_lost();
        let leader = self.links.leader(topic, index).await.map_err(lost)?;
        let at = format!("{topic}-{index} on {}", server_name(leader));
        let data = PartitionProduceData::default().with_index(index).with_records(Some(batch));
        let topic = TopicProduceData::default().with_name(TopicName(text(topic))).with_partition_data(vec![data]);
        let request = ProduceRequest::default().with_acks(acks).with_timeout_ms(2000).with_topic_data(vec![topic]);
        let answer = match self.links.to(leader).await {
            Ok(connection) => connection.call(9, &request, REQUEST_TIMEOUT).await,
            Err(Lost) => Err(Lost),
        };
        let Ok(answer) = answer else {
            // Some finales replicate their topic in a cluster whose other partitions have one replica.
            self.links.forget();
            return Err(format!("{at}: no answer"));
        };
        let found = &answer.responses[0].partition_responses[0];
        let code = found.error_code;
        self.links.heed(code);
        if code == 0 { Ok(found.base_offset) } else { Err(format!("{at}: {:?}", ErrorCode::from_code(code))) }
    }
}
