//! Checks liveness: once the faults are over, all background work finishes without a restart, and no broker calls a job stuck.

use crate::broker::Hosts;
use crate::client::Connection;
use crate::coverage::Reach;
use crate::producer::REQUEST_TIMEOUT;
use crate::small_cluster::{Cluster, lost, scenario, with_cluster_of};
use crate::topics::ServerNumber;
use crate::world::{World, server_name};
use coreline_formats::protocol::describe_health::{DescribeHealthRequest, ProblemRow, STUCK};
use coreline_io::sim::ObjectFaults;
use coreline_jobs::PATIENCE;

pub(crate) async fn none_is_left(world: &World, hosts: &mut Hosts) {
    if world.scenario.outwaits_jobs {
        hosts.pass(PATIENCE).await;
        world.reach(Reach::JobsOutwaited);
    }
    for server in world.brokers() {
        let counts = |row: &ProblemRow| {
            row.cause.strip_prefix(STUCK).is_some_and(|kind| {
                kind != "compaction" || !world.excuses.borrow().may_give_up_compaction(server, &row.message)
            })
        };
        let none_is_stuck = async || {
            let connection = Connection::open_to(world, "operator", server).await.map_err(|_| "no connection")?;
            let answer = connection.call(0, &DescribeHealthRequest, REQUEST_TIMEOUT).await.map_err(|_| "no answer")?;
            let Some(row) = answer.problems.into_iter().find(counts) else { return Ok(()) };
            Err(row.message)
        };
        hosts.until(&format!("the jobs of {} advance", server_name(server)), none_is_stuck).await;
    }
}

/// Waits until a broker reports a stuck job of this kind with these words; with `None`, until it reports none.
pub(crate) async fn reports(cluster: &mut Cluster, server: ServerNumber, expected: Option<(&str, &str)>) {
    let ask = async |world: &World| {
        let connection = Connection::open_to(world, "operator", server).await.map_err(lost)?;
        let problems = connection.call(0, &DescribeHealthRequest, REQUEST_TIMEOUT).await.map_err(lost)?.problems;
        let mut stuck = problems.iter().filter_map(|row| Some((row.cause.strip_prefix(STUCK)?, &row.message)));
        let is_right = match expected {
            Some((kind, words)) => stuck.any(|found| found.0 == kind && found.1.contains(words)),
            None => stuck.next().is_none(),
        };
        if is_right { Ok(()) } else { Err(format!("{problems:?}")) }
    };
    cluster.until("the expected report", ask).await;
}

#[test]
fn uploads_and_backups_are_stuck_while_the_object_store_is_down() {
    let settings = [("remote.storage.enable", "true"), ("segment.ms", "50"), ("local.retention.ms", "50")];
    with_cluster_of(crate::features::with_object_store(scenario()), &settings, async |cluster| {
        let (world, leader) = (cluster.world.clone(), cluster.leader().await);
        let refuse = |refused| {
            let clients = world.object_clients.iter();
            clients.for_each(|client| client.faults.update(|faults| ObjectFaults { refused, ..faults }));
        };
        reports(cluster, 0, None).await;
        refuse(100);
        cluster.write(3).await;
        cluster.hosts.pass(PATIENCE).await;
        reports(cluster, leader, Some(("tiering", "SlowDown"))).await;
        reports(cluster, 0, Some(("backup", "SlowDown"))).await;
        cluster.write(3).await;
        refuse(0);
        for server in 0..3 {
            reports(cluster, server, None).await;
        }
    });
}
