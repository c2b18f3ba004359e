//! Leaders stay in the preferred racks, which the files of the servers name.

use crate::client::Connection;
use crate::producer::REQUEST_TIMEOUT;
use crate::small_cluster::{Cluster, lost, with_cluster};
use crate::topics::ServerNumber;
use coreline_formats::protocol::describe_racks::DescribeRacksRequest;
use std::time::Duration;

async fn led_by(cluster: &mut Cluster, server: ServerNumber) {
    cluster.partition("a leader in the best rack", |partition| partition.leader == Some(server)).await;
    cluster.write(2).await;
}

#[test]
fn leadership_follows_the_preferred_racks_through_an_outage() {
    with_cluster(async |cluster| {
        let first = cluster.leader().await;
        let (best, next) = ((first + 2) % 3, (first + 1) % 3);
        for server in 0..3 {
            cluster.hosts.all[server].set("broker.rack", ["r0", "r1", "r2"][server]);
            cluster.hosts.all[server].set("coreline.leader.racks", ["x,r2,r1", "x,r0,r2", "x,r1,r0"][first]);
            cluster.hosts.all[server].set("auto.leader.rebalance.enable", "true");
            cluster.hosts.all[server].set("leader.imbalance.check.interval.seconds", "3600");
        }
        cluster.hosts.restart_all(Some(true)).await;
        cluster.all_in_sync().await;
        led_by(cluster, best).await;
        cluster.kill(&[best]);
        led_by(cluster, next).await;
        cluster.start(&[best]);
        led_by(cluster, best).await;
        cluster.all_in_sync().await;
        for _ in 0..5 {
            cluster.hosts.pass(Duration::from_millis(700)).await;
            assert_eq!(cluster.leader().await, best);
        }
        let describe = async |world: &_| {
            let connection = Connection::open_to(world, "admin", best).await.map_err(lost)?;
            connection.call(0, &DescribeRacksRequest { named_max: 1 }, REQUEST_TIMEOUT).await.map_err(lost)
        };
        let found = cluster.until("describe the racks", describe).await;
        assert_eq!((found.racks[best].leaders, found.unknown_leader_racks[0].0.as_str()), (1, "x"));
        cluster.check_all().await;
    });
}
