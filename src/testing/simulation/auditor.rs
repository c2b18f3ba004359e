//! A client that regularly checks topics, leaders, offsets, times and the cluster id.

use crate::admin::text;
use crate::client::{Connection, Lost};
use crate::cluster::node_id;
use crate::epochs::ToldLeader;
use crate::oracle::{PartitionNumber, Time};
use crate::producer::REQUEST_TIMEOUT;
use crate::topics::{LifeNumber, Listed, ServerNumber};
use crate::world::{World, fail, server_name};
use crate::{balancer, groups, probe, side_topic, transactions};
use coreline_formats::error_code::ErrorCode;
use coreline_io::sim::SimRng;
use kafka_protocol::messages::list_offsets_request::{ListOffsetsPartition, ListOffsetsTopic};
use kafka_protocol::messages::list_offsets_response::ListOffsetsPartitionResponse;
use kafka_protocol::messages::metadata_response::MetadataResponsePartition;
use kafka_protocol::messages::{
    ApiVersionsRequest, BrokerId, DescribeClusterRequest, ListOffsetsRequest, MetadataRequest, TopicName,
};
use std::collections::BTreeMap;
use std::rc::Rc;
use std::time::Duration;
use uuid::Uuid;

pub(crate) const LATEST: i64 = -1;
pub(crate) const EARLIEST: i64 = -2;
const LARGEST: i64 = -3;

/// The leaders of partitions, by the topic's id and the partition's index.
type Leaders = BTreeMap<(Uuid, i32), ServerNumber>;

/// Runs all checks repeatedly; the last time after the last fault, and then on each server.
pub(crate) async fn audit(world: Rc<World>) {
    let rng = world.rng();
    let mut left = world.brokers();
    loop {
        world.doing("auditor", "connecting");
        let last = world.finishing.get();
        let server = if last { left[0] } else { world.any_broker() };
        if let Ok(connection) = Connection::open_to(&world, "auditor", server).await
            && ask(&world, &connection, &rng, last).await == Ok(())
            && last
        {
            left.remove(0);
            if left.is_empty() {
                break;
            }
        }
        world.client.sleep(Duration::from_millis(5 + rng.below(60))).await;
    }
    world.done("auditor");
}

async fn ask(world: &World, connection: &Connection, rng: &SimRng, last: bool) -> Result<(), Lost> {
    world.doing("auditor", format!("asking {}", server_name(connection.server)));
    let request = ApiVersionsRequest::default()
        .with_client_software_name(text("simulation"))
        .with_client_software_version(text("1"));
    let answer = connection.call(3, &request, REQUEST_TIMEOUT).await?;
    if answer.error_code != 0 || answer.api_keys.is_empty() {
        fail(format!("{connection:?}: ApiVersions: {answer:?}"));
    }
    let leaders = topics(world, connection, last).await?;
    all_offsets(world, connection, &leaders, rng).await?;
    let mut outcome = Ok(());
    for other in world.brokers().into_iter().filter(|other| *other != connection.server) {
        // If one does not answer, ask the others all the same.
        outcome = outcome.and(match Connection::open_to(world, "auditor", other).await {
            Ok(other) => all_offsets(world, &other, &leaders, rng).await,
            Err(Lost) => Err(Lost),
        });
    }
    outcome?;
    cluster(world, connection).await
}

/// Checks the cluster id.
async fn cluster(world: &World, connection: &Connection) -> Result<(), Lost> {
    let answer = connection.call(1, &DescribeClusterRequest::default(), REQUEST_TIMEOUT).await?;
    if answer.error_code != 0 {
        fail(format!("{connection:?}: DescribeCluster: {answer:?}"));
    }
    world.cluster_id(&answer.cluster_id);
    Ok(())
}

/// Checks what a server tells of all topics. The `last` answer must be complete. Returns the leaders.
async fn topics(world: &World, connection: &Connection, last: bool) -> Result<Leaders, Lost> {
    let (server, mut leaders) = (connection.server, Leaders::new());
    let asked = world.oracle.borrow().topics.asking(server);
    // Only this process can answer: the connection ends with it.
    let process = world.servers[server].processes.get();
    let may_have_none = world.is_cluster() || world.servers[server].has_other_disks.get();
    let request = MetadataRequest::default().with_topics(None).with_allow_auto_topic_creation(false);
    let answer = connection.call(12, &request, REQUEST_TIMEOUT).await?;
    for broker in &answer.brokers {
        world.server_with_id(broker.node_id.0, Some((broker.host.as_str(), broker.port)));
    }
    let (mut listed, mut lacks) = (Vec::new(), Vec::new());
    let may_be_decommissioned = balancer::is_on(world) && !world.settled.get();
    if answer.brokers.len() < world.brokers().len() && !may_be_decommissioned {
        lacks.push(format!("brokers besides {:?}", answer.brokers));
    }
    for topic in &answer.topics {
        let name = topic.name.as_ref().map(|n| n.0.to_string()).unwrap_or_default();
        let has_none = |p: &MetadataResponsePartition| {
            may_have_none && p.leader_id.0 == -1 && p.error_code == ErrorCode::LeaderNotAvailable.code()
        };
        if topic.error_code != 0 || topic.partitions.iter().any(|p| p.error_code != 0 && !has_none(p)) {
            fail(format!("{connection:?}: Metadata of {name}: {topic:?}"));
        }
        for partition in &topic.partitions {
            let index = partition.partition_index;
            let missing = missing_replicas(world, topic.is_internal, partition);
            lacks.extend(missing.map(|count| format!("{count} in-sync replicas of {name}-{index}")));
            if has_none(partition) {
                lacks.push(format!("the leader of {name}-{index}"));
            } else {
                let leader = world.server_with_id(partition.leader_id.0, None);
                leaders.insert((topic.topic_id, index), leader);
            }
        }
        let of_others = [groups::TOPIC, transactions::TOPIC, probe::TOPIC].iter().chain(&side_topic::ALL);
        if topic.is_internal || of_others.into_iter().any(|other| *other == name) {
            // The producers do not write to these topics, and other clients check them.
            continue;
        }
        let one = Listed { name, id: topic.topic_id, partitions: topic.partitions.len() };
        // Even if the answer to its creation was lost, a listed topic must stay.
        let seen = world.oracle.borrow_mut().topic_seen(server, &asked, &one);
        world.check(seen);
        for partition in &topic.partitions {
            let (place, epoch) = ((one.id, partition.partition_index), partition.leader_epoch);
            let Some(leader) = leaders.get(&place) else { continue };
            let told = ToldLeader { server, process, leader: *leader, epoch };
            let seen = world.oracle.borrow_mut().leader_seen(place, told);
            world.check(seen);
        }
        listed.push(one);
    }
    let gone = world.oracle.borrow_mut().topics_listed(&asked, &listed);
    world.check(gone);
    if last && world.is_cluster() {
        lacks.extend(world.oracle.borrow().topics.complete(&listed).err());
        knows_all(world, server, &lacks)?;
    }
    Ok(leaders)
}

/// Returns how many replicas of a partition are not in sync, if there are any.
fn missing_replicas(world: &World, is_internal: bool, partition: &MetadataResponsePartition) -> Option<usize> {
    let (in_sync, replicas) = (partition.isr_nodes.len(), partition.replica_nodes.len());
    // Internal topics are created with as many replicas as there are brokers, and get the others later.
    let wanted = if is_internal { replicas.max(world.replicas().min(3) as usize) } else { replicas };
    (in_sync < wanted).then(|| wanted - in_sync)
}

/// Checks that a server lacks nothing. After a fault it may still take a moment.
fn knows_all(world: &World, server: ServerNumber, lacks: &[String]) -> Result<(), Lost> {
    // A task of its own, so that the message about an unfinished run tells what is missing.
    let task = format!("metadata of {}", server_name(server));
    if lacks.is_empty() {
        world.done(&task);
        return Ok(());
    }
    world.doing(&task, format!("lacks {}", lacks.join(", ")));
    Err(Lost)
}

/// A requested partition, and what was known of it when the request was sent.
struct Question {
    life: LifeNumber,
    topic: String,
    index: i32,
    partition: PartitionNumber,
    /// The number of checks that the oracle had made.
    asked_at: u64,
    committed: i64,
    start: i64,
    time: i64,
}

/// Returns the questions to a server: about all partitions that it leads.
fn questions(
    world: &World,
    server: ServerNumber,
    leaders: &Leaders,
    time: impl Fn(PartitionNumber) -> i64,
) -> Vec<Question> {
    let (oracle, teller) = (world.oracle.borrow(), world.teller(server));
    let mut all = Vec::new();
    for (life, topic) in oracle.topics.all().filter(|(_, l)| l.is_there()) {
        for (index, &partition) in topic.partitions.iter().enumerate() {
            let leads = leaders.get(&(topic.id, index as i32)) == Some(&server);
            if world.is_cluster() && !(leads && world.knows_name(server, topic, index as i32)) {
                continue;
            }
            let (told, start) = oracle.floor(partition, teller);
            // An earlier leader that does not know of the next one yet tells what it knew.
            let is_replaced = world.newest(&topic.name, index as i32).is_none_or(|now| now.leader.0 != node_id(server));
            let may_lag = world.is_replicated() && !world.settled.get() && is_replaced;
            all.push(Question {
                life,
                topic: topic.name.clone(),
                index: index as i32,
                partition,
                asked_at: oracle.checks(),
                committed: if may_lag { told } else { oracle.committed_end(partition) },
                start: if may_lag { start } else { start.max(oracle.deleted_to(partition)) },
                time: time(partition),
            });
        }
    }
    all
}

/// Searches in all partitions that a server leads: by their ends, and by time.
async fn all_offsets(world: &World, connection: &Connection, leaders: &Leaders, rng: &SimRng) -> Result<(), Lost> {
    let some = rng.below(1000);
    for time in [EARLIEST, LATEST, LARGEST, rng.below(i64::MAX as u64) as i64] {
        offsets(world, connection, leaders, |_| time).await?;
    }
    let near = |partition| (world.oracle.borrow().some_time(partition, some).unwrap_or(0) + some as i64 % 3 - 1).max(0);
    offsets(world, connection, leaders, near).await
}

/// Requests the offset of a timestamp from all partitions that a server leads.
async fn offsets(
    world: &World,
    connection: &Connection,
    leaders: &Leaders,
    time: impl Fn(PartitionNumber) -> i64,
) -> Result<(), Lost> {
    let questions = questions(world, connection.server, leaders, time);
    let mut asked: Vec<ListOffsetsTopic> = Vec::new();
    for q in &questions {
        let wanted = ListOffsetsPartition::default()
            .with_partition_index(q.index)
            .with_timestamp(q.time)
            .with_current_leader_epoch(-1);
        match asked.last_mut().filter(|t| t.name.0.as_str() == q.topic) {
            Some(topic) => topic.partitions.push(wanted),
            None => {
                let name = TopicName(text(&q.topic));
                asked.push(ListOffsetsTopic::default().with_name(name).with_partitions(vec![wanted]));
            }
        }
    }
    let isolation = (questions.len() % 2) as i8;
    let request =
        ListOffsetsRequest::default().with_replica_id(BrokerId(-1)).with_isolation_level(isolation).with_topics(asked);
    let answer = connection.call(7, &request, REQUEST_TIMEOUT).await?;
    let found: Vec<_> = answer.topics.iter().flat_map(|t| t.partitions.iter().map(|p| (&t.name, p))).collect();
    if found.len() != questions.len() {
        fail(format!("{connection:?}: ListOffsets: requested {} partitions, got {}", questions.len(), found.len()));
    }
    for (name, answer) in found {
        let wanted = (name.0.as_str(), answer.partition_index);
        let Some(q) = questions.iter().find(|q| (q.topic.as_str(), q.index) == wanted) else {
            fail(format!("{connection:?}: ListOffsets: {wanted:?} was not requested"))
        };
        offset(world, connection, q, answer)?;
    }
    Ok(())
}

fn offset(
    world: &World,
    connection: &Connection,
    q: &Question,
    answer: &ListOffsetsPartitionResponse,
) -> Result<(), Lost> {
    let mut oracle = world.oracle.borrow_mut();
    if !oracle.topics.get(q.life).is_there() {
        // There may be another topic of this name by now.
        return Ok(());
    }
    let now_ms = world.broker_ms_max();
    let (partition, found) = (q.partition, (answer.offset, answer.timestamp));
    let found = (found.0 >= 0).then_some(found);
    let verdict = match (ErrorCode::from_code(answer.error_code), q.time, found) {
        (Some(ErrorCode::None), LATEST, Some((end, _))) => {
            oracle.end_seen(partition, q.committed, end, "the latest offset")
        }
        (Some(ErrorCode::None), EARLIEST, Some((start, _))) => oracle.start_seen(partition, q.start, start, now_ms),
        (Some(ErrorCode::None), LARGEST, found) => oracle.by_time(partition, q.committed, Time::Largest, found, now_ms),
        (Some(ErrorCode::None), time, found) if time >= 0 => {
            oracle.by_time(partition, q.committed, Time::From(time), found, now_ms)
        }
        (Some(ErrorCode::KafkaStorageError), ..) => {
            drop(oracle);
            world.storage_error(partition, q.asked_at);
            return Err(Lost);
        }
        (Some(ErrorCode::UnknownTopicOrPartition), ..)
            if !oracle.topics.get(q.life).has(connection.server, q.index, q.asked_at) =>
        {
            return Err(Lost);
        }
        // The leader may not know yet that it is one, or how far its predecessor was.
        (Some(ErrorCode::NotLeaderOrFollower), ..) if world.is_cluster() => return Err(Lost),
        // The replica was leaving its disk.
        (Some(ErrorCode::NotLeaderOrFollower), ..) if world.scenario.disk_moves_us_max.is_some() => return Err(Lost),
        (Some(ErrorCode::OffsetNotAvailable), ..) if world.is_replicated() => return Err(Lost),
        (code, ..) => {
            fail(format!("{connection:?}: ListOffsets {} of {}-{}: {code:?} {answer:?}", q.time, q.topic, q.index))
        }
    };
    world.check(verdict);
    Ok(())
}
