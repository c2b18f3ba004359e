//! An operator who deletes a topic by mistake, again and again, and undeletes it. Sometimes another topic takes its name
//! meanwhile, and is deleted first or replaced in one step. Every acknowledged record must come back.

use crate::admin::raise_level;
use crate::client::Connection;
use crate::coverage::Reach;
use crate::features::with_object_store;
use crate::producer::REQUEST_TIMEOUT;
use crate::side_topic::{self, Writer};
use crate::small_cluster::{self, lost, scenario, with_cluster_of};
use crate::world::{World, fail};
use coreline_cluster::controller::features::{METADATA_VERSION, RELEASE_4_4};
use coreline_formats::ids::TopicId;
use coreline_formats::protocol::manage_trash::{ManageTrashRequest, PURGE, REPLACE, UNDELETE};
use kafka_protocol::messages::DeleteTopicsRequest;
use kafka_protocol::messages::delete_topics_request::DeleteTopicState;
use std::collections::BTreeMap;
use std::rc::Rc;
use std::time::Duration;

pub(crate) const TOPIC: &str = "mistake";
/// Longer than any run, whatever happens to the clocks.
const KEPT: (&str, &str) = ("coreline.topic.trash.ms", "86400000000");
/// A topic that takes the name refuses the records that are checked, so a broker that lags cannot acknowledge them there.
const SUCCESSOR: [(&str, &str); 1] = [("max.message.bytes", "200")];
const CHECKED_VALUE: [u8; 300] = [b'v'; 300];

/// Succeeds once the metadata show that the topic is deleted. Until then, it sends the request.
async fn delete(world: &World, id: TopicId) -> Result<(), String> {
    if world.metadata.image().visible_topic_by_id(id).is_none() {
        return Ok(());
    }
    let topic = DeleteTopicState::default().with_name(None).with_topic_id(id.0);
    let request = DeleteTopicsRequest::default().with_topics(vec![topic]).with_timeout_ms(1000);
    let connection = Connection::open(world, "admin").await.map_err(lost)?;
    Err(format!("deleting: {:?}", connection.call(6, &request, REQUEST_TIMEOUT).await.map_err(lost)?))
}

/// Succeeds once the metadata show that the topic is back. Until then, it sends the request. It deletes a successor first, unless it
/// `replaces` it .
async fn undelete(world: &World, name: &str, id: TopicId, replaces: bool) -> Result<(), String> {
    let image = world.metadata.image();
    match image.topic(name).map(|holder| holder.id) {
        Some(holder) if holder == id => return Ok(()),
        Some(_) if replaces => {}
        Some(successor) => delete(world, successor).await?,
        None if image.topic_by_id(id).is_none() => fail(format!("{name} has left the trash for good")),
        None => {}
    }
    // Whether records are lost is for the check of the records to say.
    let request = ManageTrashRequest {
        action: if replaces { REPLACE } else { UNDELETE },
        names: vec![name.into()],
        id: id.0,
        accept_loss: true,
        ..Default::default()
    };
    let connection = Connection::open(world, "admin").await.map_err(lost)?;
    Err(format!("undeleting: {:?}", connection.call(0, &request, REQUEST_TIMEOUT).await.map_err(lost)?))
}

/// Succeeds once the trash has no topic that `id` has replaced. Until then, it purges one.
async fn purge_replaced(world: &World, id: TopicId) -> Result<(), String> {
    let image = world.metadata.image();
    let replaced = image.trash().find(|(topic, trashed)| &*trashed.name == TOPIC && topic.id != id);
    let Some(replaced) = replaced.map(|(topic, _)| topic.id) else { return Ok(()) };
    world.reach(Reach::Replaced);
    let request = ManageTrashRequest { action: PURGE, names: vec![TOPIC.into()], id: replaced.0, ..Default::default() };
    let connection = Connection::open(world, "admin").await.map_err(lost)?;
    Err(format!("purging: {:?}", connection.call(0, &request, REQUEST_TIMEOUT).await.map_err(lost)?))
}

/// Returns the topic whose records are checked: the only one with a trash time of its own.
fn checked_topic(world: &World) -> Result<TopicId, String> {
    let image = world.metadata.image();
    let mut topics = image.topics().filter(|topic| &*topic.directory == TOPIC && topic.configs.contains_key(KEPT.0));
    topics.next().map(|topic| topic.id).ok_or_else(|| format!("there is no topic {TOPIC}"))
}

/// Returns the acknowledged records.
pub(crate) async fn run(world: Rc<World>) -> BTreeMap<i64, u32> {
    let settings = [&[KEPT, ("coreline.durability", "durable")], side_topic::tiered(&world)].concat();
    let create = async || side_topic::create(&world, TOPIC, world.replicas(), &settings).await;
    let id = world.retry(TOPIC, async || create().await.and_then(|()| checked_topic(&world))).await;
    let (rng, mut writer, mut acknowledged) = (world.rng(), Writer::new(&world, TOPIC), BTreeMap::new());
    while !world.finishing.get() {
        writer.sent += 1;
        acknowledged.extend(writer.send(writer.sent, Some(&CHECKED_VALUE)).await.map(|offset| (offset, writer.sent)));
        world.pause(&rng).await;
        if !rng.one_in(5) {
            continue;
        }
        world.retry(TOPIC, async || delete(&world, id).await).await;
        if rng.one_in(2) && side_topic::create(&world, TOPIC, world.replicas(), &SUCCESSOR).await.is_ok() {
            drop(writer.write().await);
        }
        for _ in 0..rng.below(8) {
            world.pause(&rng).await;
        }
        let replaces = rng.one_in(2);
        world.retry(TOPIC, async || undelete(&world, TOPIC, id, replaces).await).await;
        world.retry(TOPIC, async || purge_replaced(&world, id).await).await;
        if !acknowledged.is_empty() {
            world.reach(Reach::Undeleted);
        }
    }
    acknowledged
}

/// Puts the topic into the trash. Succeeds once the metadata show that.
pub(crate) async fn put_away(world: &World) -> Result<(), String> {
    delete(world, checked_topic(world)?).await
}

/// Takes the topic out of the trash. Succeeds once the metadata show that.
pub(crate) async fn take_out(world: &World) -> Result<(), String> {
    undelete(world, TOPIC, checked_topic(world)?, false).await
}

/// Undeletes the topic once more, because a deletion that had timed out may have been carried out late.
pub(crate) async fn bring_back(world: &World) {
    world.retry(TOPIC, async || take_out(world).await).await;
}

#[test]
fn a_tiered_topic_comes_back_to_brokers_that_have_missed_or_forgotten_each_step() {
    const TOPIC: &str = small_cluster::TOPIC;
    let settings = [KEPT, ("remote.storage.enable", "true"), ("segment.ms", "100"), ("local.retention.ms", "50")];
    let mut scenario = with_object_store(scenario());
    scenario.features.trash = true;
    with_cluster_of(scenario, &[], async |cluster| {
        cluster.until("raise a level", async |world| raise_level(world, METADATA_VERSION, RELEASE_4_4).await).await;
        let holder = |world: &World| world.metadata.image().topic(TOPIC).expect("it was created").id;
        let plain = holder(&cluster.world);
        cluster.until("make room for a topic with the settings", async |world| delete(world, plain).await).await;
        cluster.create(TOPIC, 1, &settings).await;
        let id = holder(&cluster.world);
        let mut writer = Writer::new(&cluster.world, TOPIC);
        let mut acknowledged = BTreeMap::new();
        for down in 0..3 {
            for _ in 0..5 {
                acknowledged.extend([cluster.until("write", async |_| writer.write().await).await]);
                cluster.hosts.pass(Duration::from_millis(60)).await;
            }
            cluster.kill(&[down]);
            cluster.until("delete", async |world| delete(world, id).await).await;
            cluster.create(TOPIC, 1, &[]).await;
            cluster.until("write to the successor", async |_| writer.write().await).await;
            // One broker misses everything, another one starts while both topics exist.
            if down > 0 {
                cluster.start(&[down]);
                cluster.all_in_sync().await;
            }
            cluster.hosts.pass(Duration::from_secs(1)).await;
            let (successor, replaces) = (holder(&cluster.world), down != 1);
            cluster.until("undelete", async |world| undelete(world, TOPIC, id, replaces).await).await;
            let is_kept = cluster.world.metadata.image().topic_by_id(successor).is_some_and(|topic| topic.is_trashed());
            assert!(is_kept || !replaces, "the topic that was replaced is not in the trash");
            if down == 0 {
                cluster.start(&[down]);
            }
            cluster.all_tell("all know that it is back", |partition| partition.in_sync.len() == 3).await;
            cluster.all_in_sync().await;
            side_topic::check_kept(&cluster.world, TOPIC, &acknowledged).await;
        }
    });
}
