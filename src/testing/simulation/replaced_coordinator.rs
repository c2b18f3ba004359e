//! A coordinator of transactions that is cut off does not know of its successor, and clients may still find it. Other
//! brokers stop waiting for a silent coordinator or leader as soon as it is replaced.

use crate::client::Connection;
use crate::cluster::ClusterPlan;
use crate::groups::text;
use crate::links::{Coordinates, find_coordinator};
use crate::nemesis::ms;
use crate::producer::REQUEST_TIMEOUT;
use crate::records::{self, Codec, RecordId, Sequence};
use crate::replicas;
use crate::scenario::Scenario;
use crate::small_cluster::{ALL, Cluster, TOPIC, lost, scenario, with_cluster, with_cluster_of};
use crate::topics::ServerNumber;
use crate::world::World;
use coreline_formats::error_code::ErrorCode;
use coreline_io::sim::SimRng;
use kafka_protocol::messages::add_partitions_to_txn_request::AddPartitionsToTxnTopic;
use kafka_protocol::messages::produce_request::{PartitionProduceData, TopicProduceData};
use kafka_protocol::messages::{
    AddPartitionsToTxnRequest, EndTxnRequest, InitProducerIdRequest, ProduceRequest, ProducerId, TopicName,
    TransactionalId,
};
use kafka_protocol::protocol::Request;
use std::fmt::Debug;

const ID: &str = "transactional";
/// In this version of the requests, all transactions of a producer have the same epoch. librdkafka uses it.
const VERSION: i16 = 3;

/// The id and the epoch of a producer.
type Producer = (ProducerId, i16);

async fn call<Q: Request + Debug>(world: &World, server: ServerNumber, request: &Q) -> Result<Q::Response, String>
where
    Q::Response: Debug,
{
    let connection = Connection::open_to(world, ID, server).await.map_err(lost)?;
    connection.call(VERSION, request, REQUEST_TIMEOUT).await.map_err(lost)
}

fn check(code: i16) -> Result<(), String> {
    if code == 0 { Ok(()) } else { Err(format!("{:?}", ErrorCode::from_code(code))) }
}

/// Waits until `asked` names a coordinator other than `than`.
async fn coordinator(cluster: &mut Cluster, asked: ServerNumber, than: Option<ServerNumber>) -> ServerNumber {
    let find = async |world: &World| {
        let connection = Connection::open_to(world, ID, asked).await.map_err(lost)?;
        let found = find_coordinator(world, &connection, Coordinates::Transaction, ID).await.map_err(lost)?;
        found.ok().filter(|found| Some(*found) != than).ok_or(format!("{found:?}"))
    };
    cluster.until("find the coordinator", find).await
}

async fn init(world: &World, server: ServerNumber) -> Result<Producer, String> {
    let request = InitProducerIdRequest::default()
        .with_transactional_id(Some(TransactionalId(text(ID))))
        .with_transaction_timeout_ms(60_000)
        .with_producer_id(ProducerId(-1))
        .with_producer_epoch(-1);
    let answer = call(world, server, &request).await?;
    check(answer.error_code).map(|()| (answer.producer_id, answer.producer_epoch))
}

async fn begin(world: &World, server: ServerNumber, producer: Producer) -> Result<(), String> {
    add(world, server, producer, (TOPIC, 0)).await
}

async fn add(
    world: &World,
    server: ServerNumber,
    (id, epoch): Producer,
    (topic, index): (&str, i32),
) -> Result<(), String> {
    let topic = AddPartitionsToTxnTopic::default().with_name(TopicName(text(topic))).with_partitions(vec![index]);
    let request = AddPartitionsToTxnRequest::default()
        .with_v3_and_below_transactional_id(TransactionalId(text(ID)))
        .with_v3_and_below_producer_id(id)
        .with_v3_and_below_producer_epoch(epoch)
        .with_v3_and_below_topics(vec![topic]);
    let answer = call(world, server, &request).await?;
    check(answer.results_by_topic_v3_and_below[0].results_by_partition[0].partition_error_code)
}

async fn end(world: &World, server: ServerNumber, (id, epoch): Producer, commit: bool) -> Result<(), String> {
    let request = EndTxnRequest::default()
        .with_transactional_id(TransactionalId(text(ID)))
        .with_producer_id(id)
        .with_producer_epoch(epoch)
        .with_committed(commit);
    check(call(world, server, &request).await?.error_code)
}

/// It knows only the previous transaction, which was committed. If it confirmed a commit, the producer would go on, and
/// abort these records together with its next ones. If it refused an abort, the producer would end.
#[test]
fn it_does_not_take_the_next_transaction_for_the_one_that_it_knows() {
    for commit in [true, false] {
        with_cluster(async |cluster| {
            let old = coordinator(cluster, 0, None).await;
            let producer = cluster.until("get a producer id", async |world| init(world, old).await).await;
            cluster.until("begin the first transaction", async |world| begin(world, old, producer).await).await;
            // The second answer comes once the transaction is complete.
            for _ in 0..2 {
                cluster.until("commit it", async |world| end(world, old, producer, true).await).await;
            }
            let others: Vec<ServerNumber> = cluster.world.brokers().into_iter().filter(|other| *other != old).collect();
            others.iter().for_each(|other| cluster.cut(old, *other));
            let new = coordinator(cluster, others[0], Some(old)).await;
            cluster.until("begin the next transaction", async |world| begin(world, new, producer).await).await;

            let answer = end(&cluster.world, old, producer, commit).await;
            assert!(answer.is_err() && answer != check(ErrorCode::InvalidTxnState.code()), "{commit}: {answer:?}");
            cluster.until("end it", async |world| end(world, new, producer, commit).await).await;
        });
    }
}

/// A topic of which each broker leads a partition.
const WIDE: &str = "wide";
const SESSION_MS: u64 = 4000;

/// The coordinator of a producer, and a partition of [`WIDE`] that another broker leads.
#[derive(Clone, Copy)]
struct Apart {
    coordinator: ServerNumber,
    producer: Producer,
    leader: ServerNumber,
    index: i32,
}

/// A silent follower leaves the ISR after 1 s, and a silent leader is replaced after [`SESSION_MS`].
fn with_leader_apart(test: impl AsyncFnOnce(&mut Cluster, Apart)) {
    let plan = ClusterPlan { session_ms: SESSION_MS, ..ClusterPlan::of_three_with_a_controller(&SimRng::new(1)) };
    with_cluster_of(Scenario { cluster: Some(plan), ..scenario() }, &[], async |cluster| {
        cluster.create(WIDE, 3, &[]).await;
        let coordinator = coordinator(cluster, 0, None).await;
        let producer = cluster.until("get a producer id", async |world| init(world, coordinator).await).await;
        let find = async |world: &World| {
            let connection = Connection::open_to(world, ID, coordinator).await.map_err(lost)?;
            let all = replicas::partitions(world, &connection).await.map_err(lost)?;
            let mut led = all.iter().filter(|p| p.topic.as_str() == WIDE).filter_map(|p| Some((p.leader?, p.index)));
            led.find(|(leader, _)| *leader != coordinator).ok_or(format!("{all:?}"))
        };
        let (leader, index) = cluster.until("find a partition on another broker", find).await;
        test(cluster, Apart { coordinator, producer, leader, index }).await;
    });
}

fn cut_off(cluster: &Cluster, server: ServerNumber) {
    (0..cluster.hosts.all.len()).filter(|other| *other != server).for_each(|other| cluster.cut(server, other));
}

#[test]
fn markers_go_to_the_next_leader_as_soon_as_a_silent_one_is_replaced() {
    with_leader_apart(async |cluster, Apart { coordinator, producer, leader, index }| {
        let begin = async |world: &World| add(world, coordinator, producer, (WIDE, index)).await;
        let commit = async |world: &World| end(world, coordinator, producer, true).await;
        // The first transaction opens the connection for markers. The next one begins only once they are written.
        cluster.until("begin", begin).await;
        cluster.until("commit", commit).await;
        cluster.until("begin", begin).await;
        cut_off(cluster, leader);
        let cut = cluster.world.handle.now();
        cluster.until("commit", commit).await;
        cluster.until("begin", begin).await;
        let paused = cluster.world.handle.now().since(cut);
        assert!((ms(SESSION_MS / 2)..ms(SESSION_MS + 1000)).contains(&paused), "{paused:?}");
    });
}

/// Returns the error for a transactional batch in a partition that was not added to the transaction.
async fn produce_unverified(world: &World, Apart { producer: (id, epoch), leader, index, .. }: Apart) -> ErrorCode {
    const TRANSACTIONAL: u8 = 0x10;
    let (record, sequence) = (RecordId { producer: 0, number: 0 }, Sequence { producer_id: id.0, epoch, base: 0 });
    let mut batch =
        records::encode(0, record, &[100], false, world.client.wall_ms(), Codec::None, Some(sequence)).to_vec();
    batch[22] |= TRANSACTIONAL;
    let crc = crc32c::crc32c(&batch[21..]);
    batch[17..21].copy_from_slice(&crc.to_be_bytes());
    let data = PartitionProduceData::default().with_index(index).with_records(Some(batch.into()));
    let request = ProduceRequest::default()
        .with_transactional_id(Some(TransactionalId(text(ID))))
        .with_acks(ALL)
        .with_timeout_ms(30_000)
        .with_topic_data(vec![
            TopicProduceData::default().with_name(TopicName(text(WIDE))).with_partition_data(vec![data]),
        ]);
    let connection = Connection::open_to(world, ID, leader).await.map_err(lost).expect("clients reach the leader");
    let response = connection.call(9, &request, ms(30_000)).await.map_err(lost).expect("the leader responds");
    ErrorCode::from(response.responses[0].partition_responses[0].error_code)
}

#[test]
fn a_verification_ends_as_soon_as_a_silent_coordinator_is_replaced() {
    with_leader_apart(async |cluster, apart| {
        assert_eq!(produce_unverified(&cluster.world, apart).await, ErrorCode::InvalidTxnState);
        cut_off(cluster, apart.coordinator);
        let cut = cluster.world.handle.now();
        cluster.hosts.pass(ms(SESSION_MS / 2)).await;
        assert_eq!(produce_unverified(&cluster.world, apart).await, ErrorCode::NotEnoughReplicas);
        let paused = cluster.world.handle.now().since(cut);
        assert!((ms(SESSION_MS / 2 + 500)..ms(SESSION_MS + 1000)).contains(&paused), "{paused:?}");
    });
}
