//! A cluster with many brokers, cores and partitions goes through a start of all nodes and a failover, and holds no election that
//! it does not need.
//!
//! `CORELINE_BROKERS`, `CORELINE_CORES` and `CORELINE_PARTITIONS` set its size. Virtual time passes for disks, links and timers,
//! not for computation: this finds what waits too long or exceeds a limit, not what takes too much CPU.

use crate::broker::Hosts;
use crate::client::Connection;
use crate::cluster::{ClusterPlan, Role};
use crate::groups::text;
use crate::producer::REQUEST_TIMEOUT;
use crate::records::{self, Codec, RecordId};
use crate::run::{Stage, set_up_for};
use crate::scenario::{CleanerPlan, Scenario};
use crate::small_cluster::{self, ALL, lost, produce_to};
use crate::topics::ServerNumber;
use crate::world::World;
use coreline_io::sim::SimRng;
use kafka_protocol::messages::create_topics_request::CreatableTopic;
use kafka_protocol::messages::describe_quorum_request::{PartitionData, TopicData};
use kafka_protocol::messages::{CreateTopicsRequest, DescribeQuorumRequest, MetadataRequest, TopicName};
use std::collections::BTreeMap;
use std::rc::Rc;
use std::time::Duration;

const PARTITIONS_OF_TOPIC: usize = 1000;
/// The number of partitions that get records.
const WRITTEN: usize = 50;
/// Longer than the session of a broker: one that the controller does not hear would be fenced by then.
const QUIET: Duration = Duration::from_secs(10);
/// The pause between two looks at the metadata, and the number of looks.
const PAUSE: Duration = Duration::from_millis(500);
const LOOKS_MAX: u32 = 120;

#[derive(Clone, Debug, PartialEq, Eq)]
struct Partition {
    leader: Option<ServerNumber>,
    leader_epoch: i32,
    replicas: Vec<ServerNumber>,
    in_sync: Vec<ServerNumber>,
}

/// By topic and index.
type Partitions = BTreeMap<(String, i32), Partition>;

struct Cluster {
    world: Rc<World>,
    hosts: Hosts,
    /// The server that is asked. It is no voter, and is never the one that fails.
    observer: ServerNumber,
}

fn size(variable: &str, default: usize) -> usize {
    let parse = |text: String| text.parse().unwrap_or_else(|_| panic!("{variable}={text}: expected a number"));
    std::env::var(variable).map_or(default, parse)
}

fn scenario(brokers: usize, cores: usize) -> Scenario {
    let plain = small_cluster::scenario();
    Scenario {
        cluster: Some(ClusterPlan::of_many(&SimRng::new(1), brokers, cores)),
        cleaner: CleanerPlan { backoff_ms: 15_000, retention_check_ms: 300_000, ..plain.cleaner },
        journal_file_bytes: 64 << 10,
        flush_bytes: 8 << 10,
        ..plain
    }
}

impl Cluster {
    /// Returns the active controller and its term.
    async fn quorum(&mut self) -> (ServerNumber, i32) {
        let log = TopicData::default().with_topic_name(TopicName(text("__cluster_metadata")));
        let request =
            DescribeQuorumRequest::default().with_topics(vec![log.with_partitions(vec![PartitionData::default()])]);
        let (world, observer, mut found) = (&self.world, self.observer, (0, 0));
        let ask = async || {
            let connection = Connection::open_to(world, "observer", observer).await.map_err(lost)?;
            let answer = connection.call(2, &request, REQUEST_TIMEOUT).await.map_err(lost)?;
            let log = answer.topics.first().and_then(|topic| topic.partitions.first());
            let log = log.filter(|log| log.error_code == 0).ok_or_else(|| format!("{answer:?}"))?;
            found = (world.server_with_id(log.leader_id.0, None), log.leader_epoch);
            Ok(())
        };
        self.hosts.until("find the active controller", ask).await;
        found
    }

    async fn partitions(&self) -> Partitions {
        let connection = Connection::open_to(&self.world, "observer", self.observer).await.expect("it serves");
        let request = MetadataRequest::default().with_topics(None);
        let answer = connection.call(12, &request, QUIET).await.expect("it answers");
        let (server, mut all) = (|id: i32| self.world.server_with_id(id, None), Partitions::new());
        for topic in answer.topics {
            let name = topic.name.unwrap_or_default();
            for told in topic.partitions {
                let partition = Partition {
                    leader: (told.leader_id.0 >= 0).then(|| server(told.leader_id.0)),
                    leader_epoch: told.leader_epoch,
                    replicas: told.replica_nodes.iter().map(|id| server(id.0)).collect(),
                    in_sync: told.isr_nodes.iter().map(|id| server(id.0)).collect(),
                };
                all.insert((name.to_string(), told.partition_index), partition);
            }
        }
        all
    }

    /// Waits until each partition has a leader, and all its replicas are in sync except that on `down`.
    async fn settled(&mut self, down: Option<ServerNumber>) -> Partitions {
        let is_settled = |partition: &Partition| {
            let is_right = |server: &ServerNumber| partition.in_sync.contains(server) == (down != Some(*server));
            partition.leader.is_some() && partition.leader != down && partition.replicas.iter().all(is_right)
        };
        for _ in 0..LOOKS_MAX {
            let partitions = self.partitions().await;
            if partitions.values().all(is_settled) {
                return partitions;
            }
            self.hosts.pass(PAUSE).await;
        }
        panic!("not settled: {:?}", self.partitions().await.into_iter().find(|(_, partition)| !is_settled(partition)));
    }

    async fn create(&self, partitions: usize) {
        let connection = Connection::open_to(&self.world, "admin", self.observer).await.expect("it serves");
        for first in (0..partitions).step_by(PARTITIONS_OF_TOPIC) {
            let topic = CreatableTopic::default().with_name(TopicName(text(&format!("t{first}"))));
            let count = (partitions - first).min(PARTITIONS_OF_TOPIC) as i32;
            let topics = vec![topic.with_num_partitions(count).with_replication_factor(3)];
            let request = CreateTopicsRequest::default().with_topics(topics).with_timeout_ms(10_000);
            let answer = connection.call(7, &request, QUIET).await.expect("it answers");
            assert_eq!(answer.topics[0].error_code, 0, "{answer:?}");
        }
    }

    /// Writes record `number` of some partitions, and checks that they still have the earlier ones.
    async fn write(&mut self, partitions: &Partitions, number: u32) {
        let (world, id) = (&self.world, RecordId { producer: 0, number });
        let batch = records::encode(0, id, &[100], false, world.client.wall_ms(), Codec::None, None);
        for ((topic, index), partition) in partitions.iter().step_by(partitions.len().div_ceil(WRITTEN)) {
            let write = async || {
                let leader = partition.leader.expect("it is settled");
                let offset = produce_to(world, leader, (topic, *index), ALL, batch.clone()).await?;
                assert_eq!(offset, i64::from(number), "{topic}-{index}");
                Ok(())
            };
            self.hosts.until("write a record", write).await;
        }
    }

    /// Checks that neither the active controller nor any partition changes for a while.
    async fn stays(&mut self, quorum: (ServerNumber, i32), partitions: &Partitions) {
        self.hosts.pass(QUIET).await;
        assert_eq!(self.quorum().await, quorum, "the controllers have held another election");
        let now = self.partitions().await;
        assert_eq!(now.iter().zip(partitions).find(|(now, before)| now != before), None);
    }
}

#[test]
fn a_large_cluster_holds_no_needless_election() {
    let (brokers, cores) = (size("CORELINE_BROKERS", 6), size("CORELINE_CORES", 4));
    let count = size("CORELINE_PARTITIONS", 120);
    let Stage { sim, world, client: _ } = set_up_for(1, scenario(brokers, cores), false, None);
    let plan = world.scenario.cluster.as_ref().expect("a cluster");
    let observer = plan.servers.iter().position(|server| server.role == Role::Broker).expect("at least 4 brokers");
    let mut cluster = Cluster { hosts: Hosts::new(&world), world: Rc::clone(&world), observer };
    let reached = |what: &str| println!("{what} at {:.1?} of virtual time", sim.now().since_start());
    sim.block_on(async {
        cluster.hosts.start(&sim.rng());
        cluster.hosts.wait_until_ready().await;
        let first = cluster.quorum().await;
        cluster.create(count).await;
        let created = cluster.settled(None).await;
        assert_eq!(created.len(), count);
        cluster.write(&created, 0).await;
        assert_eq!(cluster.quorum().await, first, "an election during the creation of topics");
        reached("all partitions are created");

        cluster.hosts.restart_all(Some(true)).await;
        cluster.hosts.wait_until_ready().await;
        let (quorum, early) = (cluster.quorum().await, cluster.partitions().await);
        assert_eq!(quorum.1, first.1 + 1, "more than one election after the start");
        let started = cluster.settled(None).await;
        reached("all replicas are in sync after a start of all nodes");
        for (name, partition) in early.iter().filter(|(_, partition)| partition.leader.is_some()) {
            assert_eq!(started[name].leader, partition.leader, "{name:?} has lost its first leader");
        }
        cluster.write(&started, 1).await;
        cluster.stays(quorum, &started).await;

        let failed = quorum.0;
        cluster.hosts.all[failed].crash_for(true, Duration::ZERO);
        cluster.hosts.all[failed].stay_down();
        reached("the active controller loses power");
        let replaced = cluster.settled(Some(failed)).await;
        reached("its partitions have other leaders");
        for (name, before) in started.iter().filter(|(_, before)| before.leader != Some(failed)) {
            assert_eq!(replaced[name].leader, before.leader, "{name:?} had a healthy leader");
            assert!(before.replicas.contains(&failed) || replaced[name] == *before, "{name:?} has changed");
        }
        let next = cluster.quorum().await;
        assert_eq!(next.1, quorum.1 + 1, "more than one election after the failure");
        cluster.write(&replaced, 2).await;
        cluster.stays(next, &replaced).await;
    });
    println!("{brokers} brokers, {cores} cores each, {count} partitions: {} polls", sim.steps());
}
