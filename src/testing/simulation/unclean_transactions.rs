//! Transactions in the [topic with unclean elections](crate::unclean_topic). Such an election may keep a record and lose its marker.
//!
//! - No marker contradicts what the producer has asked for, or was told.
//! - A transaction hangs only if there has been an unclean election since it began.
//! - The last stable offset is that of the first hanging transaction, and moves on when an operator aborts it.

use crate::auditor::{EARLIEST, LATEST};
use crate::client::Connection;
use crate::cluster::ClusterPlan;
use crate::groups::text;
use crate::links::{Coordinates, find_coordinator};
use crate::nemesis::ms;
use crate::producer::REQUEST_TIMEOUT;
use crate::replicas::{self, CONSUMER, Partition};
use crate::scenario::Scenario;
use crate::side_topic;
use crate::small_cluster::{ALL, lost, scenario, with_cluster_of};
use crate::stuck_jobs::reports;
use crate::unclean_topic::{self, TOPIC};
use crate::world::{World, fail};
use coreline_formats::error_code::ErrorCode;
use coreline_formats::ids::{self, LeaderEpoch, Offset, ProducerEpoch};
use coreline_formats::log::batch::{self, BatchBuilder};
use coreline_formats::protocol::describe_health::DescribeHealthRequest;
use coreline_io::sim::SimRng;
use kafka_protocol::messages::add_partitions_to_txn_request::AddPartitionsToTxnTopic;
use kafka_protocol::messages::describe_producers_request::TopicRequest;
use kafka_protocol::messages::list_offsets_request::{ListOffsetsPartition, ListOffsetsTopic};
use kafka_protocol::messages::produce_request::{PartitionProduceData, TopicProduceData};
use kafka_protocol::messages::write_txn_markers_request::{WritableTxnMarker, WritableTxnMarkerTopic};
use kafka_protocol::messages::{
    AddPartitionsToTxnRequest, DescribeProducersRequest, EndTxnRequest, InitProducerIdRequest, ListOffsetsRequest,
    ProduceRequest, ProducerId, TopicName, TransactionalId, WriteTxnMarkersRequest,
};
use std::collections::BTreeMap;
use std::rc::Rc;
use std::time::Duration;

pub(crate) const WHO: &str = "unclean transactions";
pub(crate) const PREFIX: &str = "unclean-";
const TRANSACTIONS_MAX: usize = 12;
const TIMEOUT_MS: i32 = 5_000;
const TRANSACTIONAL: i16 = 0x10;

/// A transaction with 1 record. Each has a producer of its own: as in Kafka, a later marker of the same producer would end it.
pub(crate) struct Transaction {
    name: TransactionalId,
    producer: (ProducerId, i16),
}

/// What the producer knows of a transaction.
struct Known {
    /// The length of the partition's history when it began.
    since: usize,
    /// `None` if it has asked for a commit, but was not told the outcome.
    is_committed: Option<bool>,
}

fn check(code: i16) -> Result<(), String> {
    if code == 0 { Ok(()) } else { Err(format!("{:?}", ErrorCode::from_code(code))) }
}

async fn coordinator(world: &World, name: &TransactionalId) -> Result<Connection, String> {
    let any = Connection::open(world, WHO).await.map_err(lost)?;
    let found = find_coordinator(world, &any, Coordinates::Transaction, name).await.map_err(lost)?;
    Connection::open_to(world, WHO, found.map_err(|code| format!("error {code}"))?).await.map_err(lost)
}

async fn leader(world: &World, topic: &str) -> Result<(Partition, Connection), String> {
    let partition = side_topic::find(world, topic).await?;
    let connection = Connection::open_to(world, WHO, partition.leader.ok_or("no leader")?).await.map_err(lost)?;
    Ok((partition, connection))
}

impl Transaction {
    pub(crate) async fn begin(world: &World, number: usize, timeout_ms: i32) -> Result<Self, String> {
        let name = TransactionalId(text(&format!("{PREFIX}{number}")));
        let request = InitProducerIdRequest::default()
            .with_transactional_id(Some(name.clone()))
            .with_transaction_timeout_ms(timeout_ms)
            .with_producer_id(ProducerId(-1))
            .with_producer_epoch(-1);
        let answer = coordinator(world, &name).await?.call(3, &request, REQUEST_TIMEOUT).await.map_err(lost)?;
        check(answer.error_code).map(|()| Self { name, producer: (answer.producer_id, answer.producer_epoch) })
    }

    pub(crate) async fn write(&self, world: &World, topic: &str) -> Result<(), String> {
        let (id, epoch) = self.producer;
        let added = AddPartitionsToTxnTopic::default().with_name(TopicName(text(topic))).with_partitions(vec![0]);
        let request = AddPartitionsToTxnRequest::default()
            .with_v3_and_below_transactional_id(self.name.clone())
            .with_v3_and_below_producer_id(id)
            .with_v3_and_below_producer_epoch(epoch)
            .with_v3_and_below_topics(vec![added]);
        let answer = coordinator(world, &self.name).await?.call(3, &request, REQUEST_TIMEOUT).await.map_err(lost)?;
        check(answer.results_by_topic_v3_and_below[0].results_by_partition[0].partition_error_code)?;
        let mut builder =
            BatchBuilder::default().producer(ids::ProducerId(id.0), ProducerEpoch(epoch), 0).attributes(TRANSACTIONAL);
        let batch = builder.push(world.client.wall_ms(), Some(b"t"), Some(b"value")).build(Offset(0), LeaderEpoch(-1));
        let data = PartitionProduceData::default().with_records(Some(batch.into()));
        let data = TopicProduceData::default().with_name(TopicName(text(topic))).with_partition_data(vec![data]);
        let request = ProduceRequest::default()
            .with_transactional_id(Some(self.name.clone()))
            .with_acks(ALL)
            .with_timeout_ms(2000)
            .with_topic_data(vec![data]);
        let answer = leader(world, topic).await?.1.call(9, &request, REQUEST_TIMEOUT).await.map_err(lost)?;
        check(answer.responses[0].partition_responses[0].error_code)
    }

    pub(crate) async fn end(&self, world: &World, commits: bool) -> Result<(), String> {
        let request = EndTxnRequest::default()
            .with_transactional_id(self.name.clone())
            .with_producer_id(self.producer.0)
            .with_producer_epoch(self.producer.1)
            .with_committed(commits);
        let connection = coordinator(world, &self.name).await?;
        check(connection.call(3, &request, REQUEST_TIMEOUT).await.map_err(lost)?.error_code)
    }
}

/// Does what `coreline transaction abort` does. The leader may know the coordinator epoch of a marker that it lacks: a new replica
/// gets the producers' state before it has fetched the log.
async fn abort(connection: &Connection, (id, epoch): (ProducerId, i16)) -> Result<(), String> {
    let topic = TopicRequest::default().with_name(TopicName(text(TOPIC))).with_partition_indexes(vec![0]);
    let request = DescribeProducersRequest::default().with_topics(vec![topic]);
    let answer = connection.call(0, &request, REQUEST_TIMEOUT).await.map_err(lost)?;
    let described = &answer.topics[0].partitions[0];
    check(described.error_code)?;
    let producer = described.active_producers.iter().find(|producer| producer.producer_id == id);
    let coordinator_epoch = producer.ok_or(format!("the leader does not know producer {}", id.0))?.coordinator_epoch;
    let topic = WritableTxnMarkerTopic::default().with_name(TopicName(text(TOPIC))).with_partition_indexes(vec![0]);
    let marker = WritableTxnMarker::default().with_producer_id(id).with_producer_epoch(epoch).with_topics(vec![topic]);
    let marker = marker.with_coordinator_epoch(coordinator_epoch.max(0));
    let request = WriteTxnMarkersRequest::default().with_markers(vec![marker]);
    let answer = connection.call(1, &request, REQUEST_TIMEOUT).await.map_err(lost)?;
    check(answer.markers[0].topics[0].partitions[0].error_code)
}

async fn last_stable(connection: &Connection) -> Result<i64, String> {
    let wanted = ListOffsetsPartition::default().with_timestamp(LATEST).with_current_leader_epoch(-1);
    let topic = ListOffsetsTopic::default().with_name(TopicName(text(TOPIC))).with_partitions(vec![wanted]);
    let request =
        ListOffsetsRequest::default().with_replica_id(CONSUMER).with_isolation_level(1).with_topics(vec![topic]);
    let answer = connection.call(7, &request, REQUEST_TIMEOUT).await.map_err(lost)?;
    let found = &answer.topics[0].partitions[0];
    check(found.error_code).map(|()| found.offset)
}

pub(crate) async fn run(world: Rc<World>) {
    world.retry(WHO, async || unclean_topic::create(&world).await).await;
    let (rng, mut all) = (world.rng(), BTreeMap::new());
    while all.len() < TRANSACTIONS_MAX && !world.finishing.get() {
        let transaction = world.retry(WHO, async || Transaction::begin(&world, all.len(), TIMEOUT_MS).await).await;
        let since = world.metadata.unclean_history().len();
        let commits = transaction.write(&world, TOPIC).await.is_ok() && rng.one_in(2);
        // Meanwhile, a replica may get the record and leave the ISR.
        world.client.sleep(ms(rng.below(1500))).await;
        let is_told = transaction.end(&world, commits).await.is_ok();
        all.insert(transaction.producer.0.0, Known { since, is_committed: (is_told || !commits).then_some(commits) });
    }
    while !world.finishing.get() {
        world.client.sleep(ms(100)).await;
    }
    // By then, each coordinator has ended what was left open.
    let (patience, began) = (ms(3 * TIMEOUT_MS as u64), world.handle.now());
    world.retry(WHO, async || all_have_ended(&world, &mut all, world.handle.now().since(began) > patience).await).await;
}

/// Checks the markers, and fails while a transaction is open. With `aborts`, aborts the first one if it may hang.
async fn all_have_ended(world: &World, all: &mut BTreeMap<i64, Known>, aborts: bool) -> Result<(), String> {
    side_topic::in_sync(world, TOPIC).await?;
    let (partition, connection) = leader(world, TOPIC).await?;
    let ask = async |time| replicas::offset(&connection, &partition, time).await.map_err(lost);
    let range = (ask(EARLIEST).await?, ask(LATEST).await?);
    let batches = replicas::read(world, &connection, &partition, range).await;
    world.done(replicas::WHO);
    let mut open = BTreeMap::new();
    for (offset, bytes) in batches.map_err(lost)? {
        let header = batch::parse_header(&bytes).unwrap_or_else(|error| fail(error));
        let (id, epoch) = (header.producer_id.0, header.producer_epoch.0);
        if !header.is_control() {
            open.extend(header.is_transactional().then_some((id, (offset, epoch))));
        } else if open.remove(&id).is_some() {
            let mut commits = false;
            let read = batch::for_each_as_stored(&header, &bytes, usize::MAX, |marker| {
                commits = marker.key != Some(&[0; 4][..]);
            });
            read.unwrap_or_else(|error| fail(error));
            if all[&id].is_committed == Some(!commits) {
                fail(format!("{TOPIC}: the marker at offset {offset} says {commits}, against producer {id}"));
            }
        }
    }
    let (first, stable) = (open.iter().min_by_key(|(_, (offset, _))| *offset), last_stable(&connection).await?);
    let Some((id, (offset, epoch))) = first else {
        return if stable >= range.1 { Ok(()) } else { Err(format!("nothing is open in {range:?}, but at {stable}")) };
    };
    let known = all.get_mut(id).expect("only this client has transactions here");
    let may_hang = world.metadata.unclean_history()[known.since..].iter().any(|(_, is_unclean)| *is_unclean);
    if aborts && may_hang && stable == *offset {
        known.is_committed = None;
        abort(&connection, (ProducerId(*id), *epoch)).await?;
    }
    Err(format!("the transaction at offset {offset} is open, and the last stable offset is {stable}"))
}

/// The record is an hour old, as that of a stream processor may be, and after a restart its time is all that the leader knows.
#[test]
fn a_transaction_that_has_lost_its_marker_is_reported_until_it_is_aborted() {
    let cluster = Some(ClusterPlan::of_three_with_a_controller(&SimRng::new(1)));
    with_cluster_of(Scenario { cluster, ..scenario() }, &[], async |cluster| {
        cluster.hosts.all.iter_mut().for_each(|host| host.set("transaction.max.timeout.ms", "60000"));
        cluster.hosts.restart_all(None).await;
        cluster.until(TOPIC, unclean_topic::create).await;
        let Partition { leader, replicas, .. } =
            cluster.until(TOPIC, async |world| side_topic::in_sync(world, TOPIC).await).await;
        let follower = replicas.into_iter().find(|server| Some(*server) != leader).expect("there are 2 replicas");
        let transaction = cluster.until("begin", async |world| Transaction::begin(world, 0, 60_000).await).await;
        cluster.until("write", async |world| transaction.write(world, TOPIC).await).await;
        let is_stable_at = async |world: &World, expected: i64| {
            let found = last_stable(&self::leader(world, TOPIC).await?.1).await?;
            if found == expected { Ok(()) } else { Err(format!("the last stable offset is {found}")) }
        };
        cluster.kill(&[follower]);
        cluster.until("commit", async |world| transaction.end(world, true).await).await;
        cluster.until("the marker is committed", async |world| is_stable_at(world, 2).await).await;
        cluster.hosts.pass(ms(1000)).await;
        cluster.kill(&Vec::from_iter(leader));
        cluster.start(&[follower]);
        cluster.until("an unclean election", async |world| is_stable_at(world, 0).await).await;
        cluster.start(&Vec::from_iter(leader));
        cluster.hosts.wait_until_ready().await;
        cluster.world.handle.sleep(Duration::from_secs(150)).await;
        let leader = cluster.until(TOPIC, async |world| side_topic::in_sync(world, TOPIC).await).await.leader;
        let leader = leader.expect("it is in sync");
        let health = async |world: &World| {
            let connection = Connection::open_to(world, WHO, leader).await.map_err(lost)?;
            connection.call(0, &DescribeHealthRequest, REQUEST_TIMEOUT).await.map_err(lost)
        };
        let problems = cluster.until("ask for problems", health).await.problems;
        assert_eq!(problems, [], "a transaction gets the longest timeout again, whatever the age of its records");
        cluster.world.handle.sleep(Duration::from_secs(100)).await;
        reports(cluster, leader, Some(("transaction", "at offset 0"))).await;
        cluster
            .until("abort", async |world| abort(&self::leader(world, TOPIC).await?.1, transaction.producer).await)
            .await;
        cluster.world.handle.sleep(Duration::from_secs(30)).await;
        reports(cluster, leader, None).await;
    });
}
