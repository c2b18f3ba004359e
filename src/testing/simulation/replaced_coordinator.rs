//! A coordinator of transactions that is cut off does not know of its successor, and clients may still find it.

use crate::client::Connection;
use crate::groups::text;
use crate::links::{Coordinates, find_coordinator};
use crate::producer::REQUEST_TIMEOUT;
use crate::small_cluster::{Cluster, TOPIC, lost, with_cluster};
use crate::topics::ServerNumber;
use crate::world::World;
use coreline::error_code::ErrorCode;
use kafka_protocol::messages::add_partitions_to_txn_request::AddPartitionsToTxnTopic;
use kafka_protocol::messages::{
    AddPartitionsToTxnRequest, EndTxnRequest, InitProducerIdRequest, ProducerId, TopicName, TransactionalId,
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

async fn begin(world: &World, server: ServerNumber, (id, epoch): Producer) -> Result<(), String> {
    let topic = AddPartitionsToTxnTopic::default().with_name(TopicName(text(TOPIC))).with_partitions(vec![0]);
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
