//! Replicas move between cores while records are written and brokers fail.

use crate::client::Connection;
use crate::cluster::ClusterPlan;
use crate::producer::REQUEST_TIMEOUT;
use crate::scenario::Scenario;
use crate::small_cluster::{ALL, Cluster, TOPIC, lost, scenario, with_seeded_cluster};
use crate::topics::ServerNumber;
use crate::world::World;
use coreline::protocol::move_partition::MovePartitionRequest;
use coreline_io::sim::{SimRng, seeds};
use coreline_io::{TaskGroup, Tasks};
use std::rc::Rc;
use std::time::Duration;

fn with_two_cores(seed: u64, test: impl AsyncFnOnce(&mut Cluster)) {
    let cluster = Some(ClusterPlan::of_three(&SimRng::new(1)).with_default_timeouts());
    with_seeded_cluster(seed, Scenario { cluster, ..scenario() }, &[], test);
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
