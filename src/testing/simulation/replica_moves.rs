//! Replicas move between cores while records are written and brokers fail.

use crate::auditor::EARLIEST;
use crate::client::Connection;
use crate::cluster::{ClusterPlan, node_id};
use crate::groups::text;
use crate::producer::REQUEST_TIMEOUT;
use crate::replicas::{self, CONSUMER, EARLIEST_LOCAL};
use crate::run::{Stage, set_up};
use crate::scenario::Scenario;
use crate::small_cluster::{ALL, Cluster, TOPIC, lost, scenario, with_seeded_cluster};
use crate::topics::ServerNumber;
use crate::world::World;
use crate::{features, mirror, side_topic};
use coreline_formats::protocol::move_partition::MovePartitionRequest;
use coreline_io::TaskGroup;
use coreline_io::sim::{DiskFaults, DiskOp, SimRng, seeds};
use kafka_protocol::messages::fetch_request::{FetchPartition, FetchTopic};
use kafka_protocol::messages::{DeleteTopicsRequest, FetchRequest, TopicName};
use std::rc::Rc;
use std::time::Duration;

fn with_two_cores(seed: u64, test: impl AsyncFnOnce(&mut Cluster)) {
    let cluster = Some(ClusterPlan::of_three(&SimRng::new(1)).with_default_timeouts());
    with_seeded_cluster(seed, Scenario { cluster, ..scenario() }, &[], test);
}

/// Nobody detects stalls, so a move may wait for a disk.
fn with_two_patient_cores(test: impl AsyncFnOnce(&mut Cluster)) {
    let mut plan = ClusterPlan::of_three(&SimRng::new(1));
    plan.servers.iter_mut().for_each(|server| server.shards = 2);
    with_seeded_cluster(1, Scenario { cluster: Some(plan), ..scenario() }, &[], test);
}

/// Moves the replica of a server to its other core.
async fn move_replica(world: &World, server: ServerNumber) -> Result<(), String> {
    let connection = Connection::open_to(world, "mover", server).await.map_err(lost)?;
    let ask = async |to_core| {
        let request = MovePartitionRequest { topic: Some(TOPIC.to_owned()), partition: 0, to_core };
        let answer = connection.call(0, &request, REQUEST_TIMEOUT).await.map_err(lost)?;
        answer.partitions.first().map(|placed| placed.core).ok_or_else(|| format!("{answer:?}"))
    };
    let to = 1 - ask(-1).await?;
    ask(to).await?;
    assert_eq!(ask(-1).await?, to);
    Ok(())
}

#[test]
fn each_replica_moves_and_no_write_fails() {
    with_two_cores(1, async |cluster| {
        cluster.write(3).await;
        let leader = cluster.leader().await;
        for server in [0, 1, 2, 0, 1, 2] {
            let world = Rc::clone(&cluster.world);
            let (moved, ()) = futures_util::join!(move_replica(&world, server), async {
                for _ in 0..10 {
                    assert!(cluster.try_write(leader, ALL).await, "during the move on server {server}");
                }
            });
            assert_eq!(moved, Ok(()), "on server {server}");
            cluster.write(1).await;
            assert_eq!(cluster.all_in_sync().await.leader, Some(leader));
        }
        cluster.check_all().await;
        cluster.hosts.restart_all(Some(true)).await;
        cluster.hosts.wait_until_ready().await;
        cluster.write(1).await;
        cluster.check_all().await;
    });
}

/// Any broker loses power at any step of a move: the one that moves its replica, the leader, or the active controller.
#[test]
fn power_losses_during_moves_lose_nothing() {
    for seed in seeds(3) {
        with_two_cores(seed, async |cluster| {
            for _ in 0..6 {
                cluster.write(2).await;
                let (world, mover) = (Rc::clone(&cluster.world), cluster.rng.index(3));
                let moving = async move { move_replica(&world, mover).await };
                let moving = cluster.world.client.spawn(TaskGroup::Requests, "mover", moving);
                let leader = cluster.leader().await;
                for _ in 0..cluster.rng.below(3) {
                    cluster.try_write(leader, ALL).await;
                }
                cluster.hosts.pass(Duration::from_micros(cluster.rng.below(4000))).await;
                let failed = [mover, leader, cluster.rng.index(3)][cluster.rng.index(3)];
                cluster.hosts.all[failed].crash_for(true, Duration::from_millis(cluster.rng.below(600)));
                cluster.write(2).await;
                let _ = moving.await;
                cluster.hosts.wait_until_ready().await;
                cluster.all_in_sync().await;
            }
            cluster.check_all().await;
        });
    }
}

/// The follower commits a record while its log is hidden for the move. No further record makes it report its position.
#[test]
fn a_follower_rejoins_after_a_move_that_has_failed() {
    with_two_patient_cores(async |cluster| {
        cluster.write(1).await;
        let leader = cluster.leader().await;
        let (world, follower) = (Rc::clone(&cluster.world), (leader + 1) % 3);
        cluster.machine(follower).disk_faults(|faults| faults.stuck(DiskOp::Sync, "/journal/"));
        assert!(cluster.try_write(leader, 1).await);
        cluster.hosts.pass(Duration::from_millis(10)).await;
        let (moved, _) = futures_util::join!(
            move_replica(&world, follower),
            cluster.partition("the follower has left the ISR", |partition| !partition.in_sync.contains(&follower))
        );
        assert!(moved.is_err());
        cluster.machine(follower).disk_faults(DiskFaults::clear);
        cluster.all_in_sync().await;
        cluster.write(1).await;
        cluster.check_all().await;
    });
}

#[test]
fn a_leader_sends_consumers_to_followers_after_a_move_that_has_failed() {
    with_two_patient_cores(async |cluster| {
        for host in &mut cluster.hosts.all {
            host.set("broker.rack", &format!("rack-{}", host.server));
            host.set("replica.selector.class", "org.apache.kafka.common.replica.RackAwareReplicaSelector");
        }
        cluster.hosts.restart_all(None).await;
        cluster.hosts.wait_until_ready().await;
        cluster.all_in_sync().await;
        cluster.write(1).await;
        let leader = cluster.leader().await;
        let (world, near, other) = (Rc::clone(&cluster.world), (leader + 1) % 3, (leader + 2) % 3);
        let topic = FetchTopic::default().with_topic(TopicName(text(TOPIC)));
        let topic = topic.with_partitions(vec![FetchPartition::default().with_partition_max_bytes(1000)]);
        let request = FetchRequest::default().with_rack_id(text(&format!("rack-{near}"))).with_topics(vec![topic]);
        let is_sent_on = async |world: &World| {
            let connection = Connection::open_to(world, "reader", leader).await.map_err(lost)?;
            let response = connection.call(12, &request, REQUEST_TIMEOUT).await.map_err(lost)?;
            let preferred = response.responses[0].partitions[0].preferred_read_replica.0;
            if preferred == node_id(near) { Ok(()) } else { Err(format!("{preferred}")) }
        };
        cluster.until("the consumer is sent to its rack", is_sent_on).await;

        // A change of the ISR ends the move.
        cluster.machine(leader).disk_faults(|faults| faults.stuck(DiskOp::Sync, "/journal/"));
        let (moved, ()) = futures_util::join!(move_replica(&world, leader), async {
            cluster.hosts.pass(Duration::from_millis(50)).await;
            cluster.kill(&[other]);
            cluster.partition("a replica has left the ISR", |partition| partition.in_sync.len() == 2).await;
            cluster.machine(leader).disk_faults(DiskFaults::clear);
        });
        assert!(moved.is_err());
        cluster.until("the consumer is still sent to its rack", is_sent_on).await;
    });
}

/// Starts a single node whose partition has 3 records, all only in the object store.
fn with_uploaded_records(seed: u64, test: impl AsyncFnOnce(&mut Cluster)) {
    let scenario = features::with_object_store(Scenario { cluster: None, shards: 2, ..scenario() });
    let Stage { sim, world, client: _ } = set_up(seed, scenario, false);
    let cluster = &mut Cluster::new(world, sim.rng());
    sim.block_on(async {
        cluster
            .until("create the topic", async |world| {
                side_topic::create(world, TOPIC, 1, side_topic::tiered(world)).await
            })
            .await;
        cluster.write(3).await;
        let partition = cluster.partition("the partition", |_| true).await;
        let is_uploaded = async |world: &World| {
            let connection = Connection::open_to(world, "reader", 0).await.map_err(lost)?;
            let local = replicas::offset(&connection, &partition, EARLIEST_LOCAL).await;
            if local == Ok(3) { Ok(()) } else { Err(format!("{local:?}")) }
        };
        cluster.until("all records are only in the object store", is_uploaded).await;
        test(cluster).await;
    });
}

/// On a single node, the partition keeps its leader epoch when it moves.
#[test]
fn deleted_tiered_records_stay_deleted_when_the_partition_returns_to_a_core() {
    with_uploaded_records(1, async |cluster| {
        // A pass over the partitions would drop the manifest on the core that the partition has left.
        cluster.hosts.all.iter_mut().for_each(|host| host.set("remote.log.manager.task.interval.ms", "600000"));
        cluster.hosts.restart_all(None).await;
        cluster.hosts.wait_until_ready().await;
        assert_eq!(mirror::range(cluster).await, (0, 3));
        cluster.until("move the partition", async |world| move_replica(world, 0).await).await;
        cluster.delete_records().await;
        cluster.until("move it back", async |world| move_replica(world, 0).await).await;
        assert_eq!(mirror::range(cluster).await, (3, 3));
    });
}

/// The request and the deletion wait for the same load. The seed chooses which of them goes on first.
#[test]
fn a_tiered_partition_that_is_deleted_during_a_request_does_not_tell_its_local_start() {
    for seed in seeds(8) {
        with_uploaded_records(seed, async |cluster| {
            let partition = cluster.partition("the partition", |_| true).await;
            cluster.kill(&[0]);
            let (files, slow) = (format!("/{}/", partition.name()), [DiskOp::Read, DiskOp::Meta]);
            cluster.machine(0).disk_faults(|faults| slow.map(|op| faults.slow(op, &files, Duration::from_millis(50))));
            cluster.start(&[0]);
            cluster.hosts.wait_until_ready().await;
            let open = async || Connection::open_to(&cluster.world, "admin", 0).await.expect("the server is up");
            let (reader, admin) = (open().await, open().await);
            let (start, _) =
                futures_util::join!(replicas::offset_for(CONSUMER, &reader, &partition, EARLIEST), async {
                    cluster.world.handle.sleep(Duration::from_millis(10)).await;
                    let request = DeleteTopicsRequest::default().with_topic_names(vec![partition.topic.clone()]);
                    admin.call(5, &request.with_timeout_ms(1000), REQUEST_TIMEOUT).await
                });
            assert!(matches!(start, Ok(Ok(0) | Err(_))), "seed {seed}: {start:?}");
        });
    }
}
