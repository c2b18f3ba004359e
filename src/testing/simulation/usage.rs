//! Checks the lag that brokers report, after the last restart of a run.
//!
//! - Every partition of every group is measured, and the age of its oldest unread record is known.
//! - A consumer group lags if a record outside of transactions follows its offset, and does not if no record does.

use crate::broker::Hosts;
use crate::client::Connection;
use crate::producer::REQUEST_TIMEOUT;
use crate::replicas::{self, CONSUMER};
use crate::small_cluster::{self, lost, with_cluster};
use crate::topics::ServerNumber;
use crate::world::World;
use crate::{auditor, side_topic};
use coreline_formats::log::batch;
use coreline_formats::protocol::usage::{
    GROUP, GROUPS, Lag, PartitionLag, TOPICS, UsageRequest, UsageResponse, VERSION,
};
use std::time::Duration;

async fn ask(world: &World, server: ServerNumber, request: &UsageRequest) -> Result<UsageResponse, String> {
    let connection = Connection::open_to(world, "operator", server).await.map_err(lost)?;
    let response = connection.call(VERSION, request, 10 * REQUEST_TIMEOUT).await.map_err(lost)?;
    if response.error_code == 0 { Ok(response) } else { Err(format!("{response:?}")) }
}

pub(crate) async fn lags_match_the_logs(world: &World, hosts: &mut Hosts) {
    for server in world.brokers() {
        let check = async || {
            let mut listed =
                ask(world, server, &UsageRequest { operation: GROUPS, ..UsageRequest::default() }).await?.lags;
            listed.dedup_by(|a, b| a.group == b.group);
            for Lag { group, .. } in listed {
                let request = UsageRequest { operation: GROUP, group: Some(group), ..UsageRequest::default() };
                for lag in ask(world, server, &request).await?.lags {
                    if lag.unmeasured > 0 || lag.age_ms < 0 {
                        return Err(format!("{lag:?}"));
                    }
                    for partition in lag.partitions.iter().filter(|partition| partition.offset >= 0) {
                        compare(world, &lag, partition).await?;
                    }
                }
            }
            Ok(())
        };
        hosts.until("the lags match the logs", check).await;
    }
}

async fn compare(world: &World, lag: &Lag, measured: &PartitionLag) -> Result<(), String> {
    let mut all = side_topic::partitions(world).await?.into_iter();
    let partition = all
        .find(|each| each.topic.0.as_str() == lag.topic && each.index == measured.partition)
        .ok_or("no partition")?;
    let leader = partition.leader.ok_or("no leader")?;
    let connection = Connection::open_to(world, "reader", leader).await.map_err(lost)?;
    let start = replicas::offset_for(CONSUMER, &connection, &partition, auditor::EARLIEST).await.map_err(lost)?;
    let unread = start.map_err(|code| format!("{code:?}"))?.max(measured.offset).min(measured.end)..measured.end;
    let batches = replicas::read_in_parts(world, leader, &partition, (unread.start, unread.end)).await;
    world.done(replicas::WHO);
    let (mut has_any, mut has_plain) = (false, false);
    for bytes in batches.map_err(|_| "the log cannot be read")?.values() {
        let header = batch::parse_header(bytes).expect("a batch");
        let read = batch::for_each_as_stored(&header, bytes, usize::MAX, |record| {
            has_any |= unread.contains(&record.offset.0) && !header.is_control();
            has_plain |= unread.contains(&record.offset.0) && !header.is_transactional();
        });
        read.expect("its records");
    }
    let is_right =
        if measured.records == 0 { !has_plain } else { has_any && measured.records == unread.end - unread.start };
    if is_right {
        Ok(())
    } else {
        Err(format!("{unread:?} are unread, with records: {has_any}: {measured:?} of {lag:?}"))
    }
}

#[test]
fn the_time_of_the_last_write_outlives_the_leader_and_a_crash_of_all() {
    with_cluster(async |cluster| {
        let request = UsageRequest {
            operation: TOPICS,
            topics: vec![small_cluster::TOPIC.to_owned()],
            ..UsageRequest::default()
        };
        let (leader, mut written_ms) = (cluster.leader().await, 0);
        // The second write comes too soon after the first one to be passed on at once.
        for wait in [10, 70] {
            written_ms = cluster.world.client.wall_ms();
            cluster.write(1).await;
            cluster.hosts.pass(Duration::from_secs(wait)).await;
        }
        let is_known_on = async |world: &World, server| {
            let times = ask(world, server, &request).await?.topics.first().ok_or("no topic")?.times;
            let is_right = (written_ms..written_ms + 6000).contains(&times.written_ms) && times.read_ms == 0;
            if is_right { Ok(()) } else { Err(format!("written at {written_ms}: {times:?}")) }
        };
        cluster.hosts.restart_all(Some(true)).await;
        cluster.kill(&[leader]);
        let next = cluster.next_leader(leader).await;
        cluster.until("the new leader knows", async |world| is_known_on(world, next).await).await;
    });
}
