//! A topic with one partition that a single client writes and checks. The oracle does not know it, and the comparison of replicas
//! does.

use crate::auditor::{EARLIEST, LATEST};
use crate::client::Connection;
use crate::cluster::node_id;
use crate::groups::text;
use crate::probe::Probe;
use crate::producer::REQUEST_TIMEOUT;
use crate::replicas::{self, Batches, CONSUMER, EARLIEST_LOCAL, Partition};
use crate::small_cluster::{ALL as ACKS_ALL, lost};
use crate::topics::ServerNumber;
use crate::world::{World, fail};
use crate::{
    admin, archive, deleted_keys, older_controller, racks, second_cluster, share_consumer, small_cluster, trash,
    unclean_topic,
};
use coreline_formats::error_code::ErrorCode;
use coreline_formats::ids::{LeaderEpoch, Offset};
use coreline_formats::log::batch::{self, BatchBuilder};
use kafka_protocol::messages::create_topics_request::{
    CreatableReplicaAssignment, CreatableTopic, CreatableTopicConfig,
};
use kafka_protocol::messages::delete_records_request::{DeleteRecordsPartition, DeleteRecordsTopic};
use kafka_protocol::messages::{BrokerId, CreateTopicsRequest, DeleteRecordsRequest, TopicName};
use std::collections::BTreeMap;
use std::path::PathBuf;
use std::rc::Rc;

/// The names of all such topics.
pub(crate) const ALL: [&str; 15] = [
    archive::TOPIC,
    deleted_keys::TOPIC,
    crate::full_disks::TOPIC,
    crate::erasure::TOPIC,
    crate::bit_rot::TOPIC,
    crate::damaged_file::TOPIC,
    crate::unfinished_copy::TOPIC,
    crate::governance::TOPIC,
    older_controller::TOPIC,
    racks::TOPIC,
    second_cluster::INCOMING,
    share_consumer::DEAD_LETTERS,
    small_cluster::TOPIC,
    trash::TOPIC,
    unclean_topic::TOPIC,
];
/// The settings with which readers soon need the object store.
const TIERED: [(&str, &str); 3] =
    [("remote.storage.enable", "true"), ("segment.ms", "100"), ("local.retention.ms", "50")];

/// Returns the settings that tier a topic, in a run with tiering.
pub(crate) fn tiered(world: &World) -> &'static [(&'static str, &'static str)] {
    if world.scenario.features.tiering { &TIERED } else { &[] }
}

/// The key of each record and its value, by offset. A tombstone has no value.
pub(crate) type Records = BTreeMap<i64, (Vec<u8>, Option<Vec<u8>>)>;

/// Returns the records of batches, without transaction markers.
pub(crate) fn records(batches: &Batches) -> Records {
    let mut all = Records::new();
    for bytes in batches.values() {
        let header = batch::parse_header(bytes).unwrap_or_else(|error| fail(error));
        let read = batch::for_each_as_stored(&header, bytes, usize::MAX, |record| {
            let entry = (record.key.unwrap_or_default().to_vec(), record.value.map(<[u8]>::to_vec));
            all.extend((!header.is_control()).then_some((record.offset.0, entry)));
        });
        read.unwrap_or_else(|error| fail(error));
    }
    all
}

/// Returns the offset of the value of each key that a reader of a compacted log ends up with.
pub(crate) fn values(records: &Records) -> BTreeMap<Vec<u8>, i64> {
    let last: BTreeMap<_, _> =
        records.iter().map(|(offset, (key, value))| (key, value.as_ref().and(Some(*offset)))).collect();
    last.into_iter().filter_map(|(key, offset)| Some((key.clone(), offset?))).collect()
}

/// A log, or the part of it that one replica has.
#[derive(Debug)]
pub(crate) struct Log {
    pub(crate) start: i64,
    pub(crate) end: i64,
    pub(crate) records: Records,
}

/// Reads a partition up to its high watermark: the whole log from its leader, or the local part from another replica.
pub(crate) async fn read(world: &World, partition: &Partition, replica: Option<ServerNumber>) -> Result<Log, String> {
    let name = partition.name();
    let leader = partition.leader.ok_or_else(|| format!("{name} has no leader"))?;
    let connection = Connection::open_to(world, "reader", leader).await.map_err(lost)?;
    let ask = async |time| {
        let found = replicas::offset_for(CONSUMER, &connection, partition, time).await.map_err(lost)?;
        found.map_err(|code| format!("{connection:?}: offset {time} of {name}: {code:?}"))
    };
    let (mut start, end) = (ask(EARLIEST).await?, ask(LATEST).await?);
    let connection = Connection::open_to(world, "reader", replica.unwrap_or(leader)).await.map_err(lost)?;
    if connection.server != leader {
        start = start.max(replicas::offset(&connection, partition, EARLIEST_LOCAL).await.map_err(lost)?);
    }
    let batches = replicas::read(world, &connection, partition, (start, end)).await;
    world.done(replicas::WHO);
    let mut records =
        records(&batches.map_err(|_| format!("{connection:?}: {start}..{end} of {name} cannot be read"))?);
    records.retain(|offset, _| (start..end).contains(offset));
    Ok(Log { start, end, records })
}

/// Returns all partitions, as any broker knows them.
pub(crate) async fn partitions(world: &World) -> Result<Vec<Partition>, String> {
    replicas::partitions(world, &Connection::open(world, "reader").await.map_err(lost)?).await.map_err(lost)
}

/// Returns the partition of a topic.
pub(crate) async fn find(world: &World, topic: &str) -> Result<Partition, String> {
    let found = partitions(world).await?.into_iter().find(|partition| partition.topic.0.as_str() == topic);
    found.ok_or_else(|| format!("there is no topic {topic}"))
}

/// Returns the partition of a topic, if it has a leader and all its replicas are in sync.
pub(crate) async fn in_sync(world: &World, topic: &str) -> Result<Partition, String> {
    let found = find(world, topic).await?;
    if found.leader.is_some() && found.in_sync.len() == found.replicas.len() {
        Ok(found)
    } else {
        Err(format!("{found:?}"))
    }
}

/// Returns the paths and sizes of a topic's segments on a server, also of those that await their removal.
pub(crate) fn segments(world: &World, server: ServerNumber, topic: &str) -> Vec<(PathBuf, u64)> {
    let is_segment = |path: &str| path.contains(&format!("/{topic}-0/")) && path.contains(".log");
    world.servers[server].machine.files().into_iter().filter(|(path, _)| is_segment(&path.to_string_lossy())).collect()
}

/// Creates a topic, unless it exists.
pub(crate) async fn create(world: &World, name: &str, factor: i16, settings: &[(&str, &str)]) -> Result<(), String> {
    admin::raise_levels(world).await?;
    let setting = |(key, value): &(&str, &str)| {
        CreatableTopicConfig::default().with_name(text(key)).with_value(Some(text(value)))
    };
    let topic = CreatableTopic::default().with_name(TopicName(text(name))).with_num_partitions(1);
    let topic = topic.with_replication_factor(factor).with_configs(settings.iter().map(setting).collect());
    send(world, topic).await
}

/// Creates a topic whose only replica is on this server, unless it exists.
pub(crate) async fn create_on(world: &World, name: &str, server: ServerNumber) -> Result<(), String> {
    let replicas = CreatableReplicaAssignment::default().with_broker_ids(vec![BrokerId(node_id(server))]);
    let topic = CreatableTopic::default().with_name(TopicName(text(name))).with_num_partitions(-1);
    let alone = CreatableTopicConfig::default().with_name(text("min.insync.replicas")).with_value(Some(text("1")));
    send(world, topic.with_replication_factor(-1).with_assignments(vec![replicas]).with_configs(vec![alone])).await
}

async fn send(world: &World, topic: CreatableTopic) -> Result<(), String> {
    let name = topic.name.0.clone();
    let request = CreateTopicsRequest::default().with_topics(vec![topic]).with_timeout_ms(1000);
    let connection = Connection::open(world, "admin").await.map_err(lost)?;
    let answer = connection.call(7, &request, REQUEST_TIMEOUT).await.map_err(lost)?;
    match ErrorCode::from_code(answer.topics[0].error_code) {
        Some(ErrorCode::None | ErrorCode::TopicAlreadyExists) => Ok(()),
        code => Err(format!("creating {name}: {code:?} {:?}", answer.topics[0].error_message)),
    }
}

/// Deletes the records of a topic before an offset, or with -1 all of them.
pub(crate) async fn delete_records(world: &World, topic: &str, before: i64) -> Result<(), String> {
    let leader = find(world, topic).await?.leader.ok_or("no leader")?;
    let wanted = DeleteRecordsPartition::default().with_offset(before);
    let topic = DeleteRecordsTopic::default().with_name(TopicName(text(topic))).with_partitions(vec![wanted]);
    let request = DeleteRecordsRequest::default().with_topics(vec![topic]).with_timeout_ms(1000);
    let connection = Connection::open_to(world, "operator", leader).await.map_err(lost)?;
    let response = connection.call(2, &request, REQUEST_TIMEOUT).await.map_err(lost)?;
    if response.topics[0].partitions[0].error_code == 0 { Ok(()) } else { Err(format!("{response:?}")) }
}

/// Returns the key of the record with this number.
pub(crate) fn key(number: u32) -> Vec<u8> {
    number.to_string().into_bytes()
}

/// The producer of a topic. It sends each record once, with `acks=all`, and with its number as its key.
pub(crate) struct Writer {
    world: Rc<World>,
    topic: &'static str,
    probe: Probe,
    /// The number of records that were sent.
    pub(crate) sent: u32,
    /// How much older than the present the timestamps are.
    pub(crate) age_ms: i64,
}

impl Writer {
    pub(crate) fn new(world: &Rc<World>, topic: &'static str) -> Self {
        Self { world: Rc::clone(world), topic, probe: Probe::new(world), sent: 0, age_ms: 0 }
    }

    /// Returns the server that has acknowledged the last record.
    pub(crate) fn leader(&self) -> Option<ServerNumber> {
        self.probe.leader((self.topic, 0))
    }

    /// Writes the next record. Returns its offset and its number.
    pub(crate) async fn write(&mut self) -> Result<(i64, u32), String> {
        self.sent += 1;
        Ok((self.send(self.sent, Some(b"value")).await?, self.sent))
    }

    pub(crate) async fn send(&mut self, number: u32, value: Option<&[u8]>) -> Result<i64, String> {
        let (mut builder, time_ms) = (BatchBuilder::default(), self.world.client.wall_ms() - self.age_ms);
        let batch = builder.push(time_ms, Some(&key(number)), value).build(Offset(0), LeaderEpoch(-1));
        let written = self.probe.send((self.topic, 0), batch.into(), ACKS_ALL).await;
        self.world
            .trace(|| format!("{}: key {number}, {} bytes: {written:?}", self.topic, value.map_or(0, <[u8]>::len)));
        written
    }

    /// Writes until the last fault. Returns the number of each acknowledged record, by its offset.
    pub(crate) async fn write_until_finishing(&mut self, of_run: &World) -> BTreeMap<i64, u32> {
        let (rng, mut acknowledged) = (of_run.rng(), BTreeMap::new());
        while !of_run.finishing.get() {
            if let Ok((offset, number)) = self.write().await
                && let Some(before) = acknowledged.insert(offset, number)
            {
                fail(format!("{}: records {before} and {number} were both acknowledged at {offset}", self.topic));
            }
            of_run.pause(&rng).await;
        }
        acknowledged
    }
}

/// Fails the run unless the leader of a topic has these records, which are given by offset and number.
pub(crate) async fn check_kept(world: &World, topic: &'static str, acknowledged: &BTreeMap<i64, u32>) {
    let log = world.retry(topic, async || read(world, &find(world, topic).await?, None).await).await;
    for (offset, number) in acknowledged {
        let found = log.records.get(offset).map(|(key, _)| String::from_utf8_lossy(key));
        if found.as_deref() != Some(&number.to_string()) {
            let Log { start, end, .. } = log;
            fail(format!("{topic} has {start}..{end}, with {found:?} at offset {offset} instead of record {number}"));
        }
    }
}
