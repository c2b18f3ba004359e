//! One server after another goes for good, as the manual says, while most controllers stay. Those that are left must
//! change the metadata each time, also right after a crash. In the end their files ask for fewer in-sync replicas, and
//! they must take writes with `acks=all` again. Comes after all other checks.

use crate::broker::Hosts;
use crate::client::Connection;
use crate::cluster::{Beginning, node_id};
use crate::groups::text;
use crate::nemesis::ms;
use crate::probe::{self, Probe};
use crate::producer::REQUEST_TIMEOUT;
use crate::replicas::{self, Partition};
use crate::small_cluster::lost;
use crate::topics::ServerNumber;
use crate::world::{World, server_name};
use coreline_formats::error_code::ErrorCode;
use kafka_protocol::messages::create_topics_request::CreatableTopic;
use kafka_protocol::messages::describe_quorum_request::{PartitionData, TopicData};
use kafka_protocol::messages::{CreateTopicsRequest, DescribeQuorumRequest, RemoveRaftVoterRequest, TopicName};
use std::rc::Rc;
use std::time::Duration;

const WHO: &str = "operator";
/// The server that stays.
const LAST: ServerNumber = 0;
/// How long a change of the voters may take.
const CHANGE_TIMEOUT: Duration = Duration::from_secs(40);
/// After so long, replicas that are gone are not in sync any more.
const GONE_AFTER_MS: u64 = 20_000;

pub(crate) async fn run(world: &Rc<World>, hosts: &mut Hosts) {
    let Some(cluster) = &world.scenario.cluster else { return };
    let (rng, mut probe) = (world.rng(), Probe::new(world));
    let votes = |server: ServerNumber| cluster.servers[server].role.is_controller();
    let mut left: Vec<ServerNumber> = (0..world.servers.len()).collect();
    let voters = left.iter().filter(|server| votes(**server)).count();
    // Where the files name the voters, these would get their votes back.
    let may_lose_votes = cluster.beginning == Beginning::Formatted;
    if may_lose_votes {
        for server in left.iter().filter(|server| votes(**server)) {
            hosts.all[*server].set("controller.quorum.auto.join.enable", "false");
        }
        hosts.restart_all(None).await;
        hosts.wait_until_ready().await;
    }
    hosts.until("create the topic of the probe", async || probe.create().await).await;
    let mut others = left[1..].to_vec();
    while !others.is_empty() {
        let at = others.swap_remove(rng.index(others.len()));
        let running = left.iter().filter(|server| votes(**server)).count();
        if votes(at) && !may_lose_votes && 2 * (running - 1) <= voters {
            continue;
        }
        hosts.until("all replicas that are left are in sync", async || are_in_sync(world, &left).await).await;
        world.fault(&format!("{} goes for good", server_name(at)));
        left.retain(|server| *server != at);
        let loses_vote = may_lose_votes && votes(at);
        // Of two voters, both must agree to that.
        let is_first = loses_vote && running == 2;
        if is_first {
            hosts.until("take away a vote", async || take_vote(world, at).await).await;
        }
        hosts.all[at].stay_down();
        hosts.all[at].crash(false, ms(1)).await;
        if loses_vote && !is_first {
            hosts.until("take away a vote", async || take_vote(world, at).await).await;
        }
        if rng.one_in(2) {
            world.fault(&format!("{} is killed", server_name(LAST)));
            hosts.all[LAST].crash(false, ms(rng.below(60))).await;
        }
        let topic = format!("without-{}", server_name(at));
        hosts.until(&format!("create {topic}"), async || create(world, &topic).await).await;
        hosts.pass(ms(2 * cluster.session_ms)).await;
    }
    hosts.pass(ms(GONE_AFTER_MS)).await;
    for server in &left {
        hosts.all[*server].set("min.insync.replicas", "1");
    }
    let mut led = Vec::new();
    hosts
        .until("list the partitions", async || {
            led = led_by(world, &left).await?;
            Ok(())
        })
        .await;
    for partition in led {
        let what = format!("write to {} with acks=all", partition.name());
        hosts.until(&what, async || probe.write(partition.index, -1).await).await;
    }
}

/// Returns the partitions of the probe that one of these servers leads.
async fn led_by(world: &World, left: &[ServerNumber]) -> Result<Vec<Partition>, String> {
    let connection = Connection::open_to(world, WHO, LAST).await.map_err(lost)?;
    let mut all = replicas::partitions(world, &connection).await.map_err(lost)?;
    let is_led = |partition: &Partition| partition.leader.is_some_and(|leader| left.contains(&leader));
    all.retain(|partition| partition.topic.0.as_str() == probe::TOPIC && is_led(partition));
    Ok(all)
}

/// Returns an error as long as one of these servers lacks records. Nobody has those of partitions without a leader.
async fn are_in_sync(world: &World, left: &[ServerNumber]) -> Result<(), String> {
    let lags = |partition: &Partition| {
        let mut living = partition.replicas.iter().filter(|replica| left.contains(replica));
        living.any(|replica| !partition.in_sync.contains(replica))
    };
    match led_by(world, left).await?.into_iter().find(lags) {
        Some(partition) => Err(format!("{partition:?}")),
        None => Ok(()),
    }
}

/// Takes the vote of a server away, unless it has none any more.
async fn take_vote(world: &World, at: ServerNumber) -> Result<(), String> {
    let connection = Connection::open_to(world, WHO, LAST).await.map_err(lost)?;
    let partition = PartitionData::default().with_partition_index(0);
    let log = TopicData::default().with_topic_name(TopicName(text("__cluster_metadata")));
    let request = DescribeQuorumRequest::default().with_topics(vec![log.with_partitions(vec![partition])]);
    let answer = connection.call(2, &request, REQUEST_TIMEOUT).await.map_err(lost)?;
    let found = answer.topics.first().and_then(|topic| topic.partitions.first());
    let Some(found) = found.filter(|found| !found.current_voters.is_empty()) else { return Err(format!("{answer:?}")) };
    let id = node_id(at);
    let Some(voter) = found.current_voters.iter().find(|voter| voter.replica_id.0 == id) else { return Ok(()) };
    // Without this, the request would name a cluster whose id is empty.
    let request = RemoveRaftVoterRequest::default().with_cluster_id(None);
    let request = request.with_voter_id(id).with_voter_directory_id(voter.replica_directory_id);
    let answer = connection.call(0, &request, CHANGE_TIMEOUT).await.map_err(lost)?;
    if answer.error_code == 0 { Ok(()) } else { Err(format!("{answer:?}")) }
}

async fn create(world: &World, name: &str) -> Result<(), String> {
    let topic = CreatableTopic::default().with_name(TopicName(text(name))).with_num_partitions(1);
    let request = CreateTopicsRequest::default().with_topics(vec![topic.with_replication_factor(1)]);
    let connection = Connection::open_to(world, WHO, LAST).await.map_err(lost)?;
    let answer = connection.call(5, &request.with_timeout_ms(1000), REQUEST_TIMEOUT).await.map_err(lost)?;
    match ErrorCode::from_code(answer.topics[0].error_code) {
        Some(ErrorCode::None | ErrorCode::TopicAlreadyExists) => Ok(()),
        code => Err(format!("{code:?} {:?}", answer.topics[0].error_message)),
    }
}
