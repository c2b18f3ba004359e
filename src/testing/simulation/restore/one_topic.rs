//! The batches of one partition are restored into a new topic, as `coreline restore --topic` sends them, and its leader crashes
//! meanwhile. The command's own reading of the backup is not simulated.

use crate::broker::Hosts;
use crate::client::Connection;
use crate::groups::text;
use crate::producer::REQUEST_TIMEOUT;
use crate::replicas::{self, Batches, Partition};
use crate::side_topic::{self, Log};
use crate::small_cluster::lost;
use crate::world::{World, fail};
use bytes::Bytes;
use coreline_config::backup::RESTORING_FROM;
use coreline_formats::protocol::backup::{RestoreRecordsRequest, RestoreRecordsResponse};
use kafka_protocol::messages::IncrementalAlterConfigsRequest;
use kafka_protocol::messages::incremental_alter_configs_request::{AlterConfigsResource, AlterableConfig};
use std::time::Duration;

const TOPIC: &str = "restored";
const BATCHES_MAX: usize = 20;
const OF_TOPIC: i8 = 2;
const DELETE: i8 = 1;

/// Returns the first batches of a partition, and the log that they make.
async fn source(world: &World, pick: u64) -> Result<(Batches, Log), String> {
    let mut all = side_topic::partitions(world).await?;
    all.retain(|partition| !partition.topic.0.starts_with("__"));
    let partition = &all[(pick % all.len() as u64) as usize];
    let Log { start, mut end, .. } = side_topic::read(world, partition, None).await?;
    let batches = replicas::read(world, &to_leader(world, partition).await?, partition, (start, end)).await;
    world.done(replicas::WHO);
    let mut batches = batches.map_err(lost)?;
    end = batches.keys().nth(BATCHES_MAX).map_or(end, |base| end.min(*base));
    batches.retain(|base, _| *base < end);
    let mut records = side_topic::records(&batches);
    records.retain(|offset, _| (start..end).contains(offset));
    Ok((batches, Log { start, end, records }))
}

async fn to_leader(world: &World, partition: &Partition) -> Result<Connection, String> {
    Connection::open_to(world, "operator", partition.leader.ok_or("there is no leader")?).await.map_err(lost)
}

async fn send(world: &World, request: RestoreRecordsRequest) -> Result<RestoreRecordsResponse, String> {
    let partition = side_topic::find(world, TOPIC).await?;
    let request = RestoreRecordsRequest { topic: partition.id, ..request };
    let response = to_leader(world, &partition).await?.call(0, &request, REQUEST_TIMEOUT).await.map_err(lost)?;
    if response.error_code == 0 { Ok(response) } else { Err(format!("{response:?}")) }
}

/// Continues at the end of the log. With `whole`, it then completes the partition.
async fn fill(world: &World, batches: &Batches, whole: Option<&Log>) -> Result<(), String> {
    let append =
        |after, records| RestoreRecordsRequest { after, records, log_start: -1, log_end: -1, ..Default::default() };
    let mut end = send(world, append(-1, Bytes::new())).await?.log_end;
    let rest = batches.range(end..).map(|(_, batch)| append(-1, batch.clone()));
    let last =
        whole.map(|log| RestoreRecordsRequest { log_start: log.start, log_end: log.end, ..append(-1, Bytes::new()) });
    for request in rest.chain(last) {
        let response = send(world, RestoreRecordsRequest { after: end, ..request }).await?;
        end = response.is_applied.then_some(response.log_end).ok_or("the log has another end")?;
    }
    Ok(())
}

async fn remove_mark(world: &World) -> Result<(), String> {
    let change = AlterableConfig::default().with_name(text(RESTORING_FROM)).with_config_operation(DELETE);
    let topic = AlterConfigsResource::default().with_resource_type(OF_TOPIC).with_resource_name(text(TOPIC));
    let request = IncrementalAlterConfigsRequest::default().with_resources(vec![topic.with_configs(vec![change])]);
    let connection = Connection::open(world, "operator").await.map_err(lost)?;
    let response = connection.call(1, &request, REQUEST_TIMEOUT).await.map_err(lost)?;
    if response.responses[0].error_code == 0 { Ok(()) } else { Err(format!("{response:?}")) }
}

pub(super) async fn run(world: &World, hosts: &mut Hosts) {
    let (pick, mut found) = (world.rng().next_u64(), None);
    hosts.until("read a partition", async || source(world, pick).await.map(|read| found = Some(read))).await;
    let (batches, expected) = found.expect("it was read");
    let own =
        [(RESTORING_FROM, "a backup"), ("cleanup.policy", "delete"), ("retention.ms", "-1"), ("retention.bytes", "-1")];
    let settings = [&own, side_topic::tiered(world)].concat();
    hosts
        .until("create a topic to restore", async || {
            side_topic::create(world, TOPIC, world.replicas(), &settings).await
        })
        .await;
    let half: Batches = batches.clone().into_iter().take(batches.len() / 2).collect();
    hosts.until("restore half of a topic", async || fill(world, &half, None).await).await;
    let leader = side_topic::find(world, TOPIC).await.ok().and_then(|partition| partition.leader);
    world.fault("the leader of the topic that is being restored crashes");
    hosts
        .all
        .iter_mut()
        .filter(|host| Some(host.server) == leader)
        .for_each(|host| host.crash_for(false, Duration::ZERO));
    hosts.until("restore a topic", async || fill(world, &batches, Some(&expected)).await).await;
    hosts.until("complete a restored topic", async || remove_mark(world).await).await;
    hosts.wait_until_ready().await;
    let check = async || {
        let log = side_topic::read(world, &side_topic::find(world, TOPIC).await?, None).await?;
        if log.records != expected.records || log.start != expected.start || log.end < expected.end {
            fail(format!("the restored topic has {log:?} instead of {expected:?}"));
        }
        Ok(())
    };
    hosts.until("read a restored topic", check).await;
}
