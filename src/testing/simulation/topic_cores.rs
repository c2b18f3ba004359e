//! `coreline.max.cores`: an operator keeps changing it on random topics, beside all faults and features. Once the faults are
//! over, every broker must reach it without a restart.

use crate::broker::Hosts;
use crate::client::Connection;
use crate::cluster::ClusterPlan;
use crate::groups::text;
use crate::producer::REQUEST_TIMEOUT;
use crate::racks::set;
use crate::scenario::{Scenario, pick};
use crate::small_cluster::{ALL, Cluster, lost, produce_to, scenario, with_cluster_of};
use crate::topics::ServerNumber;
use crate::world::{World, server_name};
use crate::{records, side_topic, stuck_jobs};
use coreline_cluster::controller::topic_cores::MAX_CORES;
use coreline_formats::protocol::move_partition::MovePartitionRequest;
use coreline_io::sim::SimRng;
use coreline_jobs::PATIENCE;
use kafka_protocol::messages::DescribeConfigsRequest;
use kafka_protocol::messages::describe_configs_request::DescribeConfigsResource;
use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;
use std::time::Duration;

pub(crate) const WHO: &str = "limiter of cores";

/// Changes limits until the last fault.
pub(crate) async fn run(world: Rc<World>) {
    let rng = world.rng();
    while !world.finishing.get() {
        let image = world.metadata.image();
        let names = Vec::from_iter(image.visible_topics().filter(|t| !t.internal).map(|t| t.name.to_string()));
        if !names.is_empty() {
            let (name, limit) = (&names[rng.index(names.len())], pick(&rng, &["0", "1", "1", "2", "3"]));
            let changed = set(&world, Some(name.as_str()), MAX_CORES, limit).await;
            world.trace(|| format!("{MAX_CORES}={limit} for {name}: {changed:?}"));
        }
        for _ in 0..1 + rng.below(4) {
            world.pause(&rng).await;
        }
    }
}

/// Returns the core of each replica of a broker, by topic and in the order of the partitions.
async fn cores_on(world: &World, server: ServerNumber) -> Result<BTreeMap<String, Vec<i32>>, String> {
    let connection = Connection::open_to(world, WHO, server).await.map_err(lost)?;
    let all = MovePartitionRequest { topic: None, partition: -1, to_core: -1 };
    let mut cores: BTreeMap<String, Vec<i32>> = BTreeMap::new();
    for placed in connection.call(0, &all, REQUEST_TIMEOUT).await.map_err(lost)?.partitions {
        cores.entry(placed.topic).or_default().push(placed.core);
    }
    Ok(cores)
}

fn distinct(cores: &[i32]) -> usize {
    BTreeSet::from_iter(cores).len()
}

/// Succeeds if no topic exceeds the limit that a broker describes for it.
async fn within_limits(world: &World, server: ServerNumber) -> Result<(), String> {
    const OF_TOPIC: i8 = 2;
    let connection = Connection::open_to(world, WHO, server).await.map_err(lost)?;
    for (name, cores) in cores_on(world, server).await? {
        let resource = DescribeConfigsResource::default().with_resource_type(OF_TOPIC).with_resource_name(text(&name));
        let resource = resource.with_configuration_keys(Some(vec![text(MAX_CORES)]));
        let request = DescribeConfigsRequest::default().with_resources(vec![resource]);
        let response = connection.call(4, &request, REQUEST_TIMEOUT).await.map_err(lost)?;
        let value = response.results[0].configs.first().and_then(|config| config.value.as_ref());
        let limit: usize = value.and_then(|value| value.parse().ok()).ok_or_else(|| format!("{response:?}"))?;
        if limit > 0 && distinct(&cores) > limit {
            return Err(format!("{name} has {MAX_CORES}={limit}, and is on the cores {cores:?}"));
        }
    }
    Ok(())
}

/// Waits until all brokers have reached all limits.
pub(crate) async fn all_are_reached(world: &World, hosts: &mut Hosts) {
    if !world.scenario.features.limits_cores {
        return;
    }
    for server in world.brokers() {
        let is_reached = async || within_limits(world, server).await;
        hosts.until(&format!("{} reaches {MAX_CORES}", server_name(server)), is_reached).await;
    }
}

const WIDE: &str = "wide";
const PARTITIONS: i32 = 12;

/// Three brokers with 4 cores each, and a topic on all of them.
fn with_wide_topic(test: impl AsyncFnOnce(&mut Cluster)) {
    let cluster = Some(ClusterPlan::of_many(&SimRng::new(1), 3, 4));
    with_cluster_of(Scenario { cluster, ..scenario() }, &[], async |cluster| {
        cluster.create(WIDE, PARTITIONS, &[]).await;
        all_use(cluster, 4).await;
        test(cluster).await;
    });
}

async fn limit_to(cluster: &mut Cluster, limit: &str) {
    cluster.until("change the limit", async |world| set(world, Some(WIDE), MAX_CORES, limit).await).await;
}

/// Succeeds if the replicas are evenly on this many cores, and on the same ones on all brokers.
async fn are_on(world: &World, count: usize) -> Result<(), String> {
    let mut all = Vec::new();
    for server in 0..3 {
        all.push(cores_on(world, server).await?.remove(WIDE).unwrap_or_default());
    }
    let is_even = |core: &i32| all[0].iter().filter(|other| *other == core).count() * count == PARTITIONS as usize;
    let is_right = distinct(&all[0]) == count && all[0].iter().all(is_even) && all.iter().all(|cores| *cores == all[0]);
    if is_right { Ok(()) } else { Err(format!("{all:?}")) }
}

async fn all_use(cluster: &mut Cluster, count: usize) {
    cluster.until("the expected cores", async |world| are_on(world, count).await).await;
}

#[test]
fn a_topic_narrows_and_widens_and_no_write_fails() {
    with_wide_topic(async |cluster| {
        let mut partitions = cluster.until("the partitions", async |world| side_topic::partitions(world).await).await;
        partitions.retain(|partition| partition.topic.0.as_str() == WIDE);
        for (limit, count) in [("2", 2), ("1", 1), ("3", 3), ("0", 4)] {
            limit_to(cluster, limit).await;
            let is_done = async |world: &World| {
                for partition in &partitions {
                    let (id, now) = (records::RecordId { producer: 0, number: 0 }, world.client.wall_ms());
                    let batch = records::encode(0, id, &[100], false, now, records::Codec::None, None);
                    let written =
                        produce_to(world, partition.leader.expect("led"), (WIDE, partition.index), ALL, batch).await;
                    assert!(written.is_ok(), "on the way to {limit}: {written:?}");
                }
                are_on(world, count).await
            };
            cluster.until("the expected cores", is_done).await;
        }
    });
}

#[test]
fn a_broker_that_was_down_follows_later() {
    with_wide_topic(async |cluster| {
        for (limit, count) in [("1", 1), ("0", 4)] {
            cluster.kill(&[0]);
            limit_to(cluster, limit).await;
            cluster.hosts.pass(Duration::from_secs(30)).await;
            cluster.start(&[0]);
            all_use(cluster, count).await;
        }
    });
}

#[test]
fn a_limit_that_cannot_be_reached_is_reported() {
    with_wide_topic(async |cluster| {
        cluster.kill(&[2]);
        cluster.hosts.pass(Duration::from_secs(15)).await;
        limit_to(cluster, "1").await;
        // The first replica has hardly moved when the quorum is lost.
        cluster.hosts.pass(Duration::from_millis(100)).await;
        cluster.kill(&[1]);
        cluster.hosts.pass(PATIENCE + Duration::from_secs(20)).await;
        stuck_jobs::reports(cluster, 0, Some(("move", "coreline.max.cores of topic wide"))).await;
        cluster.start(&[1, 2]);
        all_use(cluster, 1).await;
        stuck_jobs::reports(cluster, 0, None).await;
    });
}
