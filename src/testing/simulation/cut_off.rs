//! Cuts a leader off from all other servers for long, while clients that ignore the metadata write to it with `acks=1`. Once
//! it has a successor, it must stop acknowledging within the time that the manual promises.
//!
//! ```text
//! sometimes its follower is killed first, so that it is alone in sync
//!   ─▶ it is cut off ─▶ the follower returns, and may be elected ─▶ the network is repaired
//! ```

use crate::balancer;
use crate::broker::Hosts;
use crate::client::{Connection, Lost};
use crate::cluster::node_id;
use crate::coverage::Reach;
use crate::groups::text;
use crate::nemesis::ms;
use crate::probe::TOPIC;
use crate::producer::REQUEST_TIMEOUT;
use crate::records::{self, Codec, RecordId};
use crate::scenario::pick;
use crate::topics::ServerNumber;
use crate::world::{World, fail, server_name};
use coreline_formats::error_code::ErrorCode;
use coreline_io::Monotonic;
use coreline_io::sim::SimNode;
use kafka_protocol::messages::create_topics_request::{CreatableReplicaAssignment, CreatableTopic};
use kafka_protocol::messages::metadata_request::MetadataRequestTopic;
use kafka_protocol::messages::produce_request::{PartitionProduceData, TopicProduceData};
use kafka_protocol::messages::{BrokerId, CreateTopicsRequest, MetadataRequest, ProduceRequest, TopicName};
use std::rc::Rc;
use std::time::Duration;

const WHO: &str = "stubborn producer";

pub(crate) async fn run(world: &Rc<World>, hosts: &mut Hosts) {
    let (rng, brokers) = (world.rng(), world.brokers());
    let leader = pick(&rng, &brokers);
    let follower = pick(&rng, &Vec::from_iter(brokers.into_iter().filter(|other| *other != leader)));
    let mut exists = false;
    let attempt = async || create(world, [leader, follower]).await.map(|is_created| exists = is_created);
    hosts.until("create the topic", attempt).await;
    if !exists {
        return;
    }
    let session = ms(world.scenario.cluster.as_ref().map_or(0, |cluster| cluster.session_ms));
    hosts.pass(ms(500)).await;
    if rng.one_in(2) {
        world.fault(&format!("{} is killed", server_name(follower)));
        hosts.all[follower].crash_for(false, session + ms(1500));
        hosts.pass(session + ms(1000)).await;
    }
    let node = world.servers[leader].machine.clone();
    let others = world.servers.iter().enumerate().filter(|(other, _)| *other != leader);
    let others: Vec<SimNode> = others.map(|(_, other)| other.machine.clone()).collect();
    world.fault(&format!("{} is cut off from all other nodes", server_name(leader)));
    world.cut_off();
    others.iter().for_each(|other| world.handle.partition(&node, other));
    // The epoch of the successor, and when the follower first told it.
    let mut replaced: Option<(i32, Monotonic)> = None;
    let mut until = world.handle.now().plus(session * 2 + ms(3000));
    while world.handle.now() < until {
        if let Ok((id, epoch)) = leadership(world, follower).await
            && id.0 == node_id(follower)
            && replaced.is_none()
        {
            replaced = Some((epoch, world.handle.now()));
            until = world.handle.now().plus(session / 2 + ms(1000));
        }
        let sent = world.handle.now();
        let is_acknowledged = write(world, leader).await == Ok(true);
        if let Some((epoch, since)) = replaced {
            world.reach(Reach::LeaderReplaced);
            let late: Duration = sent.since(since);
            // If the follower has led before the cut, the controller may have elected the other server since.
            let leads_again = async || leadership(world, leader).await.is_ok_and(|(_, own)| own > epoch);
            if is_acknowledged && late > session / 2 && !leads_again().await {
                fail(format!("{} acknowledges {late:?} after its successor got epoch {epoch}", server_name(leader)));
            }
        }
        hosts.pass(ms(200)).await;
    }
    others.iter().for_each(|other| world.handle.heal(&node, other));
    world.reached_again();
}

/// Creates a topic with one partition on these servers, unless it exists. Returns false if an operator is decommissioning one
/// of them.
async fn create(world: &World, servers: [ServerNumber; 2]) -> Result<bool, String> {
    let replicas = servers.map(|server| BrokerId(node_id(server)));
    let topic = CreatableTopic::default()
        .with_name(TopicName(text(TOPIC)))
        .with_num_partitions(-1)
        .with_replication_factor(-1)
        .with_assignments(vec![CreatableReplicaAssignment::default().with_broker_ids(replicas.into())]);
    let request = CreateTopicsRequest::default().with_topics(vec![topic]).with_timeout_ms(1000);
    let connection = Connection::open(world, WHO).await.map_err(|_| "no connection")?;
    let answer = connection.call(5, &request, REQUEST_TIMEOUT).await.map_err(|_| "no answer")?;
    let why = answer.topics[0].error_message.as_deref().unwrap_or_default();
    let is_leaving = why.ends_with("is being decommissioned.") || why.ends_with("no such broker is registered.");
    match ErrorCode::from_code(answer.topics[0].error_code) {
        Some(ErrorCode::None | ErrorCode::TopicAlreadyExists) => Ok(true),
        Some(ErrorCode::InvalidReplicaAssignment) if balancer::is_on(world) && is_leaving => Ok(false),
        code => Err(format!("{code:?}")),
    }
}

/// Returns the leader of the partition and its epoch, as a server knows them.
async fn leadership(world: &World, server: ServerNumber) -> Result<(BrokerId, i32), Lost> {
    let topic = MetadataRequestTopic::default().with_name(Some(TopicName(text(TOPIC))));
    let request = MetadataRequest::default().with_topics(Some(vec![topic])).with_allow_auto_topic_creation(false);
    let answer = Connection::open_to(world, WHO, server).await?.call(12, &request, REQUEST_TIMEOUT).await?;
    let partition = answer.topics.first().and_then(|topic| topic.partitions.first()).ok_or(Lost)?;
    Ok((partition.leader_id, partition.leader_epoch))
}

/// Returns true if a server acknowledges a record with `acks=1`.
async fn write(world: &World, server: ServerNumber) -> Result<bool, Lost> {
    let id = RecordId { producer: 0, number: 0 };
    let batch = records::encode(0, id, &[10], false, world.client.wall_ms(), Codec::None, None);
    let data = PartitionProduceData::default().with_records(Some(batch));
    let topic = TopicProduceData::default().with_name(TopicName(text(TOPIC))).with_partition_data(vec![data]);
    let request = ProduceRequest::default().with_acks(1).with_timeout_ms(2000).with_topic_data(vec![topic]);
    let answer = Connection::open_to(world, WHO, server).await?.call(9, &request, REQUEST_TIMEOUT).await?;
    Ok(answer.responses[0].partition_responses[0].error_code == 0)
}
