//! A value is erased on a quiet partition, by a deadline or on request, and must leave every replica and, on request, every
//! journal. Then all producers must expire soon after a restart.

use crate::broker::Hosts;
use crate::client::Connection;
use crate::nemesis::ms;
use crate::producer::REQUEST_TIMEOUT;
use crate::scenario::pick;
use crate::side_topic::{self, Writer};
use crate::small_cluster::{lost, scenario, with_seeded_cluster};
use crate::topics::ServerNumber;
use crate::world::{World, fail, server_name};
use coreline_formats::protocol::compact_topic::{CompactTopicRequest, JournalErasure};
use kafka_protocol::messages::DescribeProducersRequest;
use kafka_protocol::messages::describe_producers_request::TopicRequest;
use std::rc::Rc;

pub(crate) const TOPIC: &str = "erased";
const VALUE: &[u8] = b"personal data";

pub(crate) async fn run(world: &Rc<World>, hosts: &mut Hosts) {
    let (rng, mut writer) = (world.rng(), Writer::new(world, TOPIC));
    let on_request = rng.one_in(2);
    let settings =
        [("cleanup.policy", "compact"), ("max.compaction.lag.ms", if on_request { "86400000" } else { "2000" })];
    hosts.until(TOPIC, async || side_topic::create(world, TOPIC, world.replicas(), &settings).await).await;
    for value in [Some(VALUE), None] {
        hosts.until("write a record", async || writer.send(1, value).await).await;
    }
    let at = pick(&rng, &world.brokers());
    world.fault(&format!("a value is erased with {settings:?}, and {} crashes", server_name(at)));
    hosts.all[at].crash_for(!world.scenario.written, ms(rng.below(1000)));
    // The clock of a server may have been set back.
    world.servers.iter().for_each(|server| server.machine.jump_clock_ms(600_000));
    hosts.until("the value leaves all replicas", async || is_erased(world, on_request).await).await;

    world.fault(&format!("the journals are overwritten, and {} crashes meanwhile", server_name(at)));
    hosts.until("begin the erasure", async || ask(world, at, true).await.map(drop)).await;
    world.handle.sleep(ms(rng.below(100))).await;
    hosts.all[at].crash_for(!world.scenario.written, ms(rng.below(1000)));
    for broker in world.brokers() {
        hosts.until("the value leaves the journals", async || is_overwritten(world, broker).await).await;
    }

    world.fault("all nodes restart with a short producer.id.expiration.ms");
    for host in &mut hosts.all {
        host.set("producer.id.expiration.ms", "1000");
        host.set("producer.id.expiration.check.interval.ms", "1000");
    }
    hosts.restart_all(rng.one_in(2).then_some(false)).await;
    hosts.until("all producers expire", async || has_no_producer(world).await).await;
}

async fn is_erased(world: &World, on_request: bool) -> Result<(), String> {
    let partition = side_topic::find(world, TOPIC).await?;
    for &replica in &partition.replicas {
        let log = side_topic::read(world, &partition, Some(replica)).await?;
        if log.records.values().any(|(_, value)| value.is_some()) {
            let request = CompactTopicRequest { topic: TOPIC.to_owned(), partitions: Vec::new(), begin: on_request };
            let connection = Connection::open_to(world, "operator", replica).await.map_err(lost)?;
            return Err(format!(
                "{connection:?} has {log:?}: {:?}",
                connection.call(0, &request, REQUEST_TIMEOUT).await
            ));
        }
    }
    Ok(())
}

async fn ask(world: &World, broker: ServerNumber, begin: bool) -> Result<JournalErasure, String> {
    let request = CompactTopicRequest { topic: TOPIC.to_owned(), partitions: Vec::new(), begin };
    let connection = Connection::open_to(world, "operator", broker).await.map_err(lost)?;
    let response = connection.call(0, &request, REQUEST_TIMEOUT).await.map_err(lost)?;
    if response.error_code == 0 { Ok(response.journals) } else { Err(format!("{response:?}")) }
}

/// Has the journals of a broker overwritten, and checks them once it says that they are.
async fn is_overwritten(world: &World, broker: ServerNumber) -> Result<(), String> {
    let server = &world.servers[broker];
    let (process, mut state) = (server.processes.get(), ask(world, broker, true).await?);
    while state == JournalErasure::Pending {
        world.handle.sleep(ms(100)).await;
        state = ask(world, broker, false).await?;
    }
    if state != JournalErasure::Done || server.processes.get() != process {
        return Err(format!("{} has restarted, or says {state:?}", server_name(broker)));
    }
    // A disk that the broker no longer uses keeps its files.
    let files = server.machine.files().into_iter().filter(|_| !server.has_other_disks.get());
    for (path, _) in files.filter(|(path, _)| path.extension().is_some_and(|ending| ending == "journal")) {
        if server.machine.file_contents(&path).is_some_and(|file| file.windows(VALUE.len()).any(|at| at == VALUE)) {
            fail(format_args!("{} of {} has the erased value", path.display(), server_name(broker)));
        }
    }
    Ok(())
}

/// Asks all partitions each time: the producers of replayed batches begin to expire only when a request loads their partition.
async fn has_no_producer(world: &World) -> Result<(), String> {
    let mut outcome = Ok(());
    for partition in side_topic::partitions(world).await?.into_iter().filter(|found| found.topic.starts_with("topic-"))
    {
        let topic = TopicRequest::default().with_name(partition.topic).with_partition_indexes(vec![partition.index]);
        let request = DescribeProducersRequest::default().with_topics(vec![topic]);
        let connection =
            Connection::open_to(world, "operator", partition.leader.ok_or("no leader")?).await.map_err(lost)?;
        let response = connection.call(0, &request, REQUEST_TIMEOUT).await.map_err(lost)?;
        let found = &response.topics[0].partitions[0];
        if found.error_code != 0 || !found.active_producers.is_empty() {
            outcome = Err(format!("{response:?}"));
        }
    }
    outcome
}

#[test]
fn erased_values_leave_all_replicas() {
    for seed in 0..4 {
        with_seeded_cluster(seed, scenario(), &[], async |cluster| {
            cluster.write(3).await;
            run(&cluster.world, &mut cluster.hosts).await;
            cluster.check_all().await;
        });
    }
}
