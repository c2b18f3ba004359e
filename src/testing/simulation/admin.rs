//! An administrator: creates topics, adds partitions, deletes topics and creates them again, and deletes records.

use crate::client::{Connection, Lost};
use crate::links::Links;
use crate::operator::Task;
use crate::producer::REQUEST_TIMEOUT;
use crate::scenario::{Fault, TopicPlan};
use crate::small_cluster::lost;
use crate::topics::{Asked, LifeNumber, Listed};
use crate::world::{World, fail};
use coreline_cluster::controller::features::{METADATA_VERSION, RELEASE_4_4, SHARE_VERSION, STREAMS_VERSION};
use coreline_formats::error_code::ErrorCode;
use futures_util::future::join;
use kafka_protocol::messages::create_partitions_request::CreatePartitionsTopic;
use kafka_protocol::messages::create_topics_request::{CreatableTopic, CreatableTopicConfig};
use kafka_protocol::messages::delete_records_request::{DeleteRecordsPartition, DeleteRecordsTopic};
use kafka_protocol::messages::delete_topics_request::DeleteTopicState;
use kafka_protocol::messages::metadata_request::MetadataRequestTopic;
use kafka_protocol::messages::update_features_request::FeatureUpdateKey;
use kafka_protocol::messages::{
    CreatePartitionsRequest, CreateTopicsRequest, DeleteRecordsRequest, DeleteTopicsRequest, MetadataRequest,
    TopicName, UpdateFeaturesRequest,
};
use kafka_protocol::protocol::StrBytes;
use std::rc::Rc;
use std::time::Duration;

/// From this number of partitions on, a topic gets no more. Each one makes all clients slower, and some runs are long.
const GROWN_MAX: usize = 40;

pub(crate) fn text(text: &str) -> StrBytes {
    StrBytes::from_string(text.to_owned())
}

fn name(name: &str) -> TopicName {
    TopicName(text(name))
}

/// Returns true for errors that may go away when the request is sent again.
fn is_temporary(world: &World, code: Option<ErrorCode>) -> bool {
    use ErrorCode as E;
    match code {
        Some(E::KafkaStorageError | E::NotController | E::RequestTimedOut | E::LeaderNotAvailable) => true,
        // All brokers of a cluster may be unavailable for a moment.
        Some(E::InvalidReplicationFactor) => world.is_cluster(),
        _ => false,
    }
}

/// Repeats `attempt` on new connections until it succeeds.
async fn until_done(world: &World, who: &str, mut attempt: impl AsyncFnMut(&Connection) -> Result<(), Lost>) {
    loop {
        if let Ok(connection) = Connection::open(world, who).await
            && attempt(&connection).await == Ok(())
        {
            return;
        }
        world.client.sleep(Duration::from_millis(5)).await;
    }
}

/// Creates the topics.
pub(crate) async fn make_topics(world: &World) {
    for plan in &world.scenario.topics {
        world.doing("admin", format!("creating {}", plan.name));
        until_done(world, "admin", async |connection| make(world, connection, plan).await).await;
    }
    world.done("admin");
}

async fn make(world: &World, connection: &Connection, plan: &TopicPlan) -> Result<(), Lost> {
    // Only the answer to its creation proves that all cores know the topic.
    let settled = !plan.auto && create(world, connection, plan).await?;
    let asked = world.oracle.borrow().topics.asking(connection.server);
    let topic = MetadataRequestTopic::default().with_name(Some(name(&plan.name)));
    let request = MetadataRequest::default().with_topics(Some(vec![topic])).with_allow_auto_topic_creation(plan.auto);
    let answer = connection.call(12, &request, REQUEST_TIMEOUT).await?;
    let [topic] = answer.topics.as_slice() else { fail(format!("requested one topic, got {answer:?}")) };
    match ErrorCode::from_code(topic.error_code) {
        Some(ErrorCode::None) => {
            seen(world, connection, &asked, plan, topic.topic_id, topic.partitions.len());
            let mut oracle = world.oracle.borrow_mut();
            let now = oracle.checks();
            let life = oracle.topics.by_id(topic.topic_id).map(|(life, _)| life).filter(|_| settled);
            if let Some(life) = life {
                oracle.topics.settled(life, connection.server, plan.partitions as usize, now);
            }
            Ok(())
        }
        // The topic was deleted in the meantime.
        Some(ErrorCode::UnknownTopicOrPartition) if plan.auto || plan.lives > 1 => Err(Lost),
        code if is_temporary(world, code) => Err(Lost),
        code => fail(format!("{connection:?}: Metadata of {}: {code:?}", plan.name)),
    }
}

fn seen(world: &World, by: &Connection, asked: &Asked, plan: &TopicPlan, id: uuid::Uuid, partitions: usize) {
    let listed = Listed { name: plan.name.clone(), id, partitions };
    let verdict = world.oracle.borrow_mut().topic_seen(by.server, asked, &listed);
    world.check(verdict);
}

/// Creates a topic. Returns false if it existed already.
async fn create(world: &World, connection: &Connection, plan: &TopicPlan) -> Result<bool, Lost> {
    let config = |(key, value): &(&str, String)| {
        CreatableTopicConfig::default().with_name(text(key)).with_value(Some(text(value)))
    };
    let topic = CreatableTopic::default()
        .with_name(name(&plan.name))
        .with_num_partitions(plan.partitions)
        .with_replication_factor(world.replicas())
        .with_configs(plan.configs.iter().map(config).collect());
    let request = CreateTopicsRequest::default().with_topics(vec![topic]).with_timeout_ms(10_000);
    let asked = world.oracle.borrow().topics.asking(connection.server);
    let first = world.oracle.borrow_mut().topics.creating(&plan.name);
    let answer = connection.call(7, &request, REQUEST_TIMEOUT).await?;
    let [topic] = answer.topics.as_slice() else { fail(format!("requested one topic, got {answer:?}")) };
    match ErrorCode::from_code(topic.error_code) {
        Some(ErrorCode::None) => {
            world.trace(|| format!("{} is created, {}", plan.name, topic.topic_id));
            let partitions = usize::try_from(topic.num_partitions).unwrap_or(0);
            seen(world, connection, &asked, plan, topic.topic_id, partitions);
            Ok(true)
        }
        Some(ErrorCode::TopicAlreadyExists) if first => {
            fail(format!("{connection:?}: {} exists before anybody else created it: a command ran twice", plan.name))
        }
        Some(ErrorCode::TopicAlreadyExists) => Ok(false),
        Some(ErrorCode::UnsupportedVersion) if world.is_cluster() => {
            drop(raise_levels(world).await);
            Err(Lost)
        }
        // A broker without the settings of the object store refuses tiered topics, until the operator corrects that.
        Some(ErrorCode::InvalidConfig)
            if plan.cleanup.tiered && world.scenario.has(Fault::Operator(Task::UnsetStore)) =>
        {
            Err(Lost)
        }
        code if is_temporary(world, code) => Err(Lost),
        code => fail(format!("{connection:?}: CreateTopics of {}: {code:?} {:?}", plan.name, topic.error_message)),
    }
}

/// Raises the feature levels that tiered topics, mirrors, share groups and Streams groups need. A new cluster does that by itself
/// only if all its controllers start before any broker restarts.
pub(crate) async fn raise_levels(world: &World) -> Result<(), String> {
    let levels = [(METADATA_VERSION, RELEASE_4_4), (SHARE_VERSION, 2), (STREAMS_VERSION, 1)];
    for (feature, level) in levels {
        raise_level(world, feature, level).await?;
    }
    Ok(())
}

/// Raises those levels at once.
pub(crate) async fn upgrade(world: Rc<World>) {
    world.retry("upgrade", async || raise_levels(&world).await).await;
}

/// Raises a feature to at least this level.
pub(crate) async fn raise_level(world: &World, feature: &str, level: i16) -> Result<(), String> {
    let update = FeatureUpdateKey::default().with_feature(text(feature)).with_max_version_level(level);
    let request = UpdateFeaturesRequest::default().with_feature_updates(vec![update]);
    let connection = Connection::open(world, "admin").await.map_err(lost)?;
    let response = connection.call(1, &request, REQUEST_TIMEOUT).await.map_err(lost)?;
    let is_raised = response.error_code == 0 && response.results.iter().all(|result| result.error_code == 0);
    let is_higher = response.error_message.as_ref().is_some_and(|message| message.contains("Can't downgrade"));
    if is_raised || is_higher { Ok(()) } else { Err(format!("{response:?}")) }
}

/// Changes a topic until the last fault: adds partitions, deletes records, deletes the topic and creates it again.
pub(crate) async fn live(world: Rc<World>, plan: TopicPlan) {
    let (rng, who) = (world.rng(), format!("admin-of-{}", plan.name));
    let mut links = Links::new(&world, &who);
    while !world.finishing.get() {
        world.doing(&who, "waiting");
        let micros = rng.below(plan.change_ms_max * 1000);
        world.client.sleep(Duration::from_micros(micros)).await;
        let Some((life, state)) = world.oracle.borrow().topics.by_name(&plan.name).map(|(n, l)| (n, l.clone())) else {
            continue;
        };
        if !state.is_there() {
            world.doing(&who, "creating it again");
            until_done(&world, &who, async |connection| make(&world, connection, &plan).await).await;
        } else if plan.grows && state.partitions.len() < GROWN_MAX && rng.one_in(2) {
            let to = state.partitions.len() + 1 + rng.index(3);
            world.doing(&who, format!("adding partitions up to {to}"));
            world.oracle.borrow_mut().topics.growing(life, to);
            let (mut first, only_life) = (true, plan.lives == 1);
            until_done(&world, &who, async |connection| {
                grow(&world, connection, life, to, std::mem::take(&mut first) && only_life).await
            })
            .await;
        } else if state.mortal && rng.one_in(2) {
            world.doing(&who, "deleting");
            // If a network partition delays a deletion by name, it may hit the next topic of this name. In a cluster, a
            // command may also wait for an active controller.
            let late =
                world.is_cluster() || world.scenario.faults.iter().any(|(_, f)| matches!(f, Fault::Partition { .. }));
            let by_id = late || rng.one_in(2);
            // Sometimes another client creates a topic of the same name at the same time.
            let delay = by_id.then(|| Duration::from_micros(rng.below(300))).filter(|_| rng.one_in(2));
            let again = async {
                let Some(delay) = delay else { return };
                world.client.sleep(delay).await;
                until_done(&world, "another", async |connection| make(&world, connection, &plan).await).await;
            };
            join(delete_life(&world, &who, life, by_id), again).await;
            world.trace(|| format!("{} is deleted, {}", plan.name, state.id));
        } else if plan.is_cut {
            world.doing(&who, "deleting records");
            let index = rng.index(state.partitions.len());
            // Not repeated: if the answer is lost, the records may or may not be deleted.
            if let Ok(leader) = links.leader(&state.name, index as i32).await
                && world.knows_name(leader, &state, index as i32)
                && let Ok(connection) = Connection::open_to(&world, &who, leader).await
                && cut(&world, &connection, life, index, rng.below(1000)).await.is_err()
            {
                links.forget();
            }
        }
    }
    world.done(&who);
}

async fn delete_life(world: &World, who: &str, life: LifeNumber, by_id: bool) {
    world.oracle.borrow_mut().topics.leaving(life);
    let mut first = true;
    until_done(world, who, async |connection| delete(world, connection, life, by_id, std::mem::take(&mut first)).await)
        .await;
}

/// Adds partitions. `alone` is true if nobody can have added them before.
async fn grow(world: &World, connection: &Connection, life: LifeNumber, to: usize, alone: bool) -> Result<(), Lost> {
    let (topic, id) = {
        let oracle = world.oracle.borrow();
        let life = oracle.topics.get(life);
        (life.name.clone(), life.id)
    };
    let wanted = CreatePartitionsTopic::default().with_name(name(&topic)).with_count(to as i32).with_assignments(None);
    let request = CreatePartitionsRequest::default().with_topics(vec![wanted]).with_timeout_ms(10_000);
    let answer = connection.call(3, &request, REQUEST_TIMEOUT).await?;
    let [result] = answer.results.as_slice() else { fail(format!("requested one topic, got {answer:?}")) };
    match ErrorCode::from_code(result.error_code) {
        // InvalidPartitions: an earlier request, whose answer was lost, has added them. Not all cores may know them yet.
        code @ Some(ErrorCode::None | ErrorCode::InvalidPartitions) if code == Some(ErrorCode::None) || !alone => {
            world.trace(|| format!("{topic} has {to} partitions"));
            let listed = Listed { name: topic, id, partitions: to };
            let verdict = world.oracle.borrow_mut().topic_seen(connection.server, &Asked::default(), &listed);
            world.check(verdict);
            if code == Some(ErrorCode::None) {
                let mut oracle = world.oracle.borrow_mut();
                let now = oracle.checks();
                oracle.topics.settled(life, connection.server, to, now);
            }
            Ok(())
        }
        code if is_temporary(world, code) => Err(Lost),
        code => {
            fail(format!("{connection:?}: CreatePartitions of {topic} to {to}: {code:?} {:?}", result.error_message))
        }
    }
}

async fn delete(
    world: &World,
    connection: &Connection,
    life: LifeNumber,
    by_id: bool,
    first: bool,
) -> Result<(), Lost> {
    let (topic, id) = {
        let oracle = world.oracle.borrow();
        let life = oracle.topics.get(life);
        (life.name.clone(), life.id)
    };
    let state = DeleteTopicState::default();
    let state = if by_id { state.with_name(None).with_topic_id(id) } else { state.with_name(Some(name(&topic))) };
    let request = DeleteTopicsRequest::default().with_topics(vec![state]).with_timeout_ms(10_000);
    let answer = connection.call(6, &request, REQUEST_TIMEOUT).await?;
    let [result] = answer.responses.as_slice() else { fail(format!("requested one topic, got {answer:?}")) };
    match ErrorCode::from_code(result.error_code) {
        code @ Some(ErrorCode::None | ErrorCode::UnknownTopicOrPartition | ErrorCode::UnknownTopicId)
            if code == Some(ErrorCode::None) || !first =>
        {
            world.oracle.borrow_mut().topics.gone(life, connection.server);
            Ok(())
        }
        code if is_temporary(world, code) => Err(Lost),
        code => fail(format!("{connection:?}: DeleteTopics of {topic} {id}: {code:?} {:?}", result.error_message)),
    }
}

/// Deletes records up to a random offset of a log.
async fn cut(
    world: &World,
    connection: &Connection,
    life: LifeNumber,
    index: usize,
    thousandth: u64,
) -> Result<(), Lost> {
    let (topic, partition, floor, to, asked_at) = {
        let mut oracle = world.oracle.borrow_mut();
        let (topic, partition) = (oracle.topics.get(life).name.clone(), oracle.topics.get(life).partitions[index]);
        let (start, end) = (oracle.start(partition), oracle.committed_end(partition));
        let floor = oracle.floor(partition, world.teller(connection.server));
        let to = start.1 + (end - start.1).max(0) * thousandth as i64 / 1000;
        oracle.cutting(partition, to);
        (topic, partition, floor, to, oracle.checks())
    };
    let wanted = DeleteRecordsPartition::default().with_partition_index(index as i32).with_offset(to);
    let wanted = DeleteRecordsTopic::default().with_name(name(&topic)).with_partitions(vec![wanted]);
    let request = DeleteRecordsRequest::default().with_topics(vec![wanted]).with_timeout_ms(10_000);
    let answer = connection.call(2, &request, REQUEST_TIMEOUT).await?;
    let found = answer.topics.first().and_then(|t| t.partitions.first());
    let Some(found) = found else { fail(format!("requested one partition, got {answer:?}")) };
    match ErrorCode::from_code(found.error_code) {
        Some(ErrorCode::None) => {
            world.trace(|| format!("{topic}-{index}: records before {to} are deleted"));
            let now_ms = world.broker_ms_max();
            let seen = world.oracle.borrow_mut().start_seen(partition, floor.1.max(to), found.low_watermark, now_ms);
            world.check(seen);
            world.oracle.borrow_mut().deleted(partition, to);
            Ok(())
        }
        code if is_temporary(world, code) || code == Some(ErrorCode::NotLeaderOrFollower) => Err(Lost),
        // A new leader may not know yet how far its predecessor was, until it has told that high watermark itself.
        Some(ErrorCode::OffsetOutOfRange | ErrorCode::OffsetNotAvailable) if world.is_replicated() && floor.0 < to => {
            Err(Lost)
        }
        // The topic may be deleted or not be known to all cores, or there is a new topic of this name with a shorter log.
        Some(ErrorCode::UnknownTopicOrPartition | ErrorCode::OffsetOutOfRange)
            if !world.oracle.borrow().topics.get(life).has(connection.server, index as i32, asked_at) =>
        {
            Err(Lost)
        }
        code => fail(format!("{connection:?}: DeleteRecords of {topic}-{index} to {to}: {code:?}")),
    }
}
