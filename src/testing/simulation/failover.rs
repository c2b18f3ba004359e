//! Replication step by step, one test for each, from the smallest on. Seeds combine such events at random; whoever
//! changes replication begins here:
//!
//! ```text
//! cargo test --no-default-features --test simulation failover                         all of them
//! cargo test --no-default-features --test simulation failover::a_leader_stops         one of them
//! CORELINE_LOG=debug cargo test … failover::a_leader_stops -- --nocapture             with the log of the servers
//! ```

use crate::broker::Hosts;
use crate::client::{Connection, Lost};
use crate::cluster::ClusterPlan;
use crate::groups::text;
use crate::producer::REQUEST_TIMEOUT;
use crate::records::{self, Codec, RecordId, Sequence};
use crate::replicas::{self, Batches, Partition};
use crate::run::{Stage, set_up};
use crate::scenario::{Bias, CleanerPlan, Scenario};
use crate::topics::ServerNumber;
use crate::world::{World, server_name};
use coreline::error_code::ErrorCode;
use coreline_io::Clock;
use coreline_io::sim::SimRng;
use kafka_protocol::messages::create_topics_request::{CreatableTopic, CreatableTopicConfig};
use kafka_protocol::messages::produce_request::{PartitionProduceData, TopicProduceData};
use kafka_protocol::messages::{CreateTopicsRequest, ProduceRequest, TopicName};
use std::collections::BTreeMap;
use std::rc::Rc;
use std::time::Duration;

const TOPIC: &str = "t";
/// How long the cluster may take for anything, in virtual time.
const PATIENCE: Duration = Duration::from_secs(60);
const PAUSE: Duration = Duration::from_millis(20);

/// Three servers, and one partition with a replica on each.
struct Cluster {
    world: Rc<World>,
    hosts: Hosts,
    rng: SimRng,
    /// What was acknowledged, by offset.
    acknowledged: BTreeMap<i64, RecordId>,
    next: u32,
}

/// A plain scenario: nothing happens by itself, and caches and journals have room.
pub(crate) fn scenario() -> Scenario {
    let rng = SimRng::new(1);
    let cleaner =
        CleanerPlan { backoff_ms: 200, retention_check_ms: 200, dedupe_buffer_bytes: 1 << 20, io_buffer_bytes: 4000 };
    Scenario {
        journal_file_bytes: 256 << 10,
        unflushed_bytes: 256 << 10,
        cache_bytes: 1 << 20,
        flush_bytes: 64 << 10,
        direct_bytes_min: usize::MAX,
        balances: false,
        steering: true,
        open_files: 256,
        cleaner,
        written: false,
        topics: Vec::new(),
        faults: Vec::new(),
        net_delay_us_max: 300,
        request_bytes: None,
        cluster: Some(ClusterPlan::of_three(&rng)),
        ..Scenario::new(&rng, Some(Bias::None))
    }
}

/// Starts a cluster, creates the partition, and carries out a test.
fn with_cluster(test: impl AsyncFnOnce(&mut Cluster)) {
    with_cluster_of(scenario(), &[], test);
}

fn with_cluster_of(scenario: Scenario, topic_settings: &[(&str, &str)], test: impl AsyncFnOnce(&mut Cluster)) {
    if let Ok(filter) = std::env::var("CORELINE_LOG") {
        // Several tests of one process may try it.
        let _ = tracing_subscriber::fmt().with_ansi(false).with_env_filter(filter).try_init();
    }
    let Stage { sim, world, client: _ } = set_up(1, scenario, std::env::var_os("CORELINE_LOG").is_some());
    let (hosts, rng) = (Hosts::new(&world), sim.rng());
    let mut cluster = Cluster { world, hosts, rng, acknowledged: BTreeMap::new(), next: 0 };
    sim.block_on(async {
        cluster.hosts.start(&cluster.rng);
        cluster.hosts.wait_until_ready().await;
        cluster.create(topic_settings).await;
        test(&mut cluster).await;
    });
}

impl Cluster {
    /// Repeats an attempt until it returns something.
    async fn until<T>(&mut self, what: &str, mut attempt: impl AsyncFnMut(&World) -> Result<T, String>) -> T {
        let begun = self.world.handle.now();
        loop {
            let world: &World = &self.world;
            match attempt(world).await {
                Ok(done) => return done,
                Err(why) => {
                    let waited = self.world.handle.now().since(begun);
                    assert!(waited < PATIENCE, "{what}: not within {PATIENCE:?}: {why}");
                }
            }
            self.hosts.pass(PAUSE).await;
        }
    }

    async fn create(&mut self, settings: &[(&str, &str)]) {
        self.until("create the topic", async |world| {
            let settings = [("min.insync.replicas", "2")]
                .iter()
                .chain(settings)
                .map(|(key, value)| CreatableTopicConfig::default().with_name(text(key)).with_value(Some(text(value))));
            let topic = CreatableTopic::default()
                .with_name(TopicName(text(TOPIC)))
                .with_num_partitions(1)
                .with_replication_factor(3)
                .with_configs(settings.collect());
            let request = CreateTopicsRequest::default().with_topics(vec![topic]).with_timeout_ms(1000);
            let connection = Connection::open(world, "admin").await.map_err(lost)?;
            let answer = connection.call(7, &request, REQUEST_TIMEOUT).await.map_err(lost)?;
            let topic = &answer.topics[0];
            match ErrorCode::from_code(topic.error_code) {
                Some(ErrorCode::None | ErrorCode::TopicAlreadyExists) => Ok(()),
                code => Err(format!("{code:?} {:?}", topic.error_message)),
            }
        })
        .await;
        self.all_in_sync().await;
    }

    /// Waits until a server tells the partition so that it is `right`.
    async fn partition(&mut self, what: &str, right: impl Fn(&Partition) -> bool) -> Partition {
        self.until(what, async |world| find(world, &right).await).await
    }

    async fn leader(&mut self) -> ServerNumber {
        let found = self.partition("a leader", |partition| partition.leader.is_some()).await;
        found.leader.expect("it was looked for")
    }

    async fn next_leader(&mut self, than: ServerNumber) -> ServerNumber {
        let is_other = |partition: &Partition| partition.leader.is_some_and(|leader| leader != than);
        self.partition("another leader", is_other).await.leader.expect("it was looked for")
    }

    async fn all_in_sync(&mut self) -> Partition {
        self.partition("three in-sync replicas", |p| p.in_sync.len() == 3 && p.leader.is_some()).await
    }

    /// Writes records with `acks=all`, each in a batch of its own, until all are acknowledged.
    async fn write(&mut self, count: u32) {
        for number in self.next..self.next + count {
            self.write_one(RecordId { producer: 0, number }, false).await;
        }
        self.next += count;
    }

    async fn write_one(&mut self, id: RecordId, has_key: bool) {
        let batch = records::encode(0, id, &[100], has_key, self.world.client.wall_ms(), Codec::None, None);
        let written = self.until("write a record", async |world| {
            let found = find(world, &|partition: &Partition| partition.leader.is_some()).await?;
            produce(world, found.leader.expect("it was looked for"), batch.clone()).await
        });
        let offset = written.await;
        self.acknowledged.insert(offset, id);
    }

    /// Writes the next record with a key that is `wanted`.
    async fn write_such(&mut self, wanted: impl Fn(RecordId) -> bool) -> RecordId {
        let id = (self.next..).map(|number| RecordId { producer: 0, number }).find(|id| wanted(*id)).expect("one");
        self.next = id.number + 1;
        self.write_one(id, true).await;
        id
    }

    /// Writes records, but none with `spared_key`, until a replica has compacted `record` away.
    async fn compact_away(&mut self, record: RecordId, server: ServerNumber, spared_key: u32) {
        let begun = self.world.handle.now();
        while self.records(server).await.contains(&record) {
            assert!(self.world.handle.now().since(begun) < PATIENCE, "{record:?} stays on {}", server_name(server));
            self.write_such(|id| records::key(id) != spared_key).await;
            self.hosts.pass(PAUSE).await;
        }
    }

    /// Returns the records of one replica.
    async fn records(&mut self, server: ServerNumber) -> Vec<RecordId> {
        let batches = self.read(server).await;
        let decoded = batches.values().flat_map(|batch| records::decode(0, batch).expect("a batch of this partition"));
        decoded.flat_map(|batch| batch.records).map(|record| record.id).collect()
    }

    /// Reads one replica up to the last acknowledged record.
    async fn read(&mut self, server: ServerNumber) -> Batches {
        let partition = self.partition("the partition", |_| true).await;
        let end = self.acknowledged.keys().last().map_or(0, |last| last + 1);
        let read = self.until("read a replica", async |world| {
            let connection = Connection::open_to(world, "reader", server).await.map_err(lost)?;
            replicas::read(world, &connection, &partition, (0, end)).await.map_err(|_| world.unfinished().join("; "))
        });
        read.await
    }

    /// Reads everything from one replica, and checks that it has what was acknowledged. Returns its batches.
    async fn check(&mut self, server: ServerNumber) -> Batches {
        let batches = self.read(server).await;
        for (offset, id) in &self.acknowledged {
            let batch = batches.get(offset).unwrap_or_else(|| panic!("{} lacks {id:?}", server_name(server)));
            let found = records::decode(0, batch).expect("a batch of this partition");
            assert_eq!(found[0].records[0].id, *id, "at offset {offset} on {}", server_name(server));
        }
        batches
    }

    /// Checks that all replicas are in sync, and have the same bytes.
    async fn check_all(&mut self) {
        let partition = self.all_in_sync().await;
        let first = self.check(partition.replicas[0]).await;
        for server in &partition.replicas[1..] {
            let other = self.check(*server).await;
            assert_eq!(replicas::difference(&first, &other, false), None, "{}", server_name(*server));
        }
    }
}

fn lost(_: Lost) -> String {
    "no answer".to_owned()
}

/// Asks all servers for the partition. Returns it as the first one tells it for which it is `right`.
async fn find(world: &World, right: &impl Fn(&Partition) -> bool) -> Result<Partition, String> {
    let mut told = Vec::new();
    for server in world.brokers() {
        let Ok(connection) = Connection::open_to(world, "observer", server).await else { continue };
        let Ok(partitions) = replicas::partitions(world, &connection).await else { continue };
        match partitions.into_iter().find(|partition| partition.topic.0.as_str() == TOPIC) {
            Some(found) if right(&found) => return Ok(found),
            found => told.push((server_name(server), found)),
        }
    }
    Err(format!("the servers tell {told:?}"))
}

/// Returns the offset of a batch that all in-sync replicas have.
async fn produce(world: &World, leader: ServerNumber, batch: bytes::Bytes) -> Result<i64, String> {
    let data = PartitionProduceData::default().with_index(0).with_records(Some(batch));
    let topic = TopicProduceData::default().with_name(TopicName(text(TOPIC))).with_partition_data(vec![data]);
    let request = ProduceRequest::default().with_acks(-1).with_timeout_ms(2000).with_topic_data(vec![topic]);
    let connection = Connection::open_to(world, "producer", leader).await.map_err(lost)?;
    let answer = connection.call(9, &request, REQUEST_TIMEOUT).await.map_err(lost)?;
    let found = &answer.responses[0].partition_responses[0];
    world.trace(|| format!("{}: {:?}", server_name(leader), ErrorCode::from_code(found.error_code)));
    if found.error_code == 0 { Ok(found.base_offset) } else { Err(format!("{found:?}")) }
}

#[test]
fn a_leader_stops() {
    with_cluster(async |cluster| {
        cluster.write(20).await;
        let leader = cluster.leader().await;
        cluster.hosts.all[leader].stay_down();
        cluster.hosts.all[leader].stop().await;
        let next = cluster.next_leader(leader).await;
        cluster.check(next).await;
    });
}

#[test]
fn records_reach_all_replicas() {
    with_cluster(async |cluster| {
        cluster.write(20).await;
        cluster.check_all().await;
    });
}

#[test]
fn a_killed_leader_is_replaced_and_comes_back() {
    with_cluster(async |cluster| {
        for power in [false, true] {
            cluster.write(10).await;
            let leader = cluster.leader().await;
            cluster.hosts.all[leader].stay_down();
            cluster.hosts.all[leader].crash(power, Duration::from_millis(1)).await;
            let next = cluster.next_leader(leader).await;
            cluster.check(next).await;
            // The other two are enough for acknowledgements.
            cluster.write(10).await;
            cluster.hosts.all[leader].start_after(Duration::ZERO);
            cluster.check_all().await;
        }
    });
}

#[test]
fn nothing_is_acknowledged_by_one_of_three() {
    with_cluster(async |cluster| {
        cluster.write(10).await;
        let leader = cluster.leader().await;
        let others: Vec<ServerNumber> = cluster.world.brokers().into_iter().filter(|other| *other != leader).collect();
        for other in &others {
            cluster.hosts.all[*other].stay_down();
            cluster.hosts.all[*other].crash(false, Duration::from_millis(1)).await;
        }
        let id = RecordId { producer: 9, number: 0 };
        let batch = records::encode(0, id, &[100], false, cluster.world.client.wall_ms(), Codec::None, None);
        for _ in 0..3 {
            let answer = produce(&cluster.world, leader, batch.clone()).await;
            assert!(answer.is_err(), "acknowledged at offset {answer:?}, but two of three replicas are down");
        }
        for other in others {
            cluster.hosts.all[other].start_after(Duration::ZERO);
        }
        cluster.write(10).await;
        cluster.check_all().await;
    });
}

#[test]
fn a_leader_that_was_replaced_does_not_blame_a_producer_for_a_gap() {
    with_cluster(async |cluster| {
        let now_ms = cluster.world.client.wall_ms();
        let batch = |number: u32| {
            let sequence = Sequence { producer_id: 5, epoch: 0, base: number as i32 };
            records::encode(0, RecordId { producer: 0, number }, &[100], false, now_ms, Codec::None, Some(sequence))
        };
        let is_refused = |answer: &Result<i64, String>, code: ErrorCode| {
            answer.as_ref().is_err_and(|answer| answer.contains(&format!("error_code: {},", code.code())))
        };
        let old = cluster.leader().await;
        cluster.until("write the first record", async |world| produce(world, old, batch(0)).await).await;
        let servers = &cluster.world.servers;
        for other in cluster.world.brokers().into_iter().filter(|other| *other != old) {
            cluster.world.handle.partition(&servers[old].machine, &servers[other].machine);
        }
        let new = cluster.next_leader(old).await;
        cluster.until("write the second record", async |world| produce(world, new, batch(1)).await).await;
        let answer = produce(&cluster.world, old, batch(2)).await;
        assert!(is_refused(&answer, ErrorCode::NotLeaderOrFollower), "{answer:?}");
        let is_named = async |world: &World| {
            let answer = produce(world, new, batch(7)).await;
            if is_refused(&answer, ErrorCode::OutOfOrderSequenceNumber) { Ok(()) } else { Err(format!("{answer:?}")) }
        };
        cluster.until("a real gap is named", is_named).await;
    });
}

#[test]
fn all_servers_lose_power_at_once() {
    with_cluster(async |cluster| {
        cluster.write(20).await;
        cluster.hosts.restart_all(Some(true)).await;
        cluster.write(10).await;
        cluster.check_all().await;
    });
}

#[test]
fn an_empty_disk_is_filled_again() {
    with_cluster(async |cluster| {
        cluster.write(20).await;
        let frail = 2;
        cluster.hosts.all[frail].lose_disk(&cluster.rng, Duration::from_millis(100));
        cluster.write(10).await;
        cluster.check_all().await;
        // It has everything, and may lead.
        for other in [0, 1] {
            cluster.hosts.all[other].stop().await;
            cluster.hosts.all[other].start_after(Duration::from_secs(1));
            cluster.write(10).await;
            cluster.check_all().await;
        }
    });
}

/// Otherwise no write would be accepted for as long as the disk is full.
#[test]
fn a_leader_whose_disk_is_full_is_replaced() {
    with_cluster(async |cluster| {
        cluster.write(10).await;
        let full = cluster.leader().await;
        let machine = cluster.world.servers[full].machine.clone();
        let used: u64 = machine.files().iter().map(|(_, len)| len.next_multiple_of(4096)).sum();
        machine.set_disk_capacity(Some(used));
        // The journal was filled ahead, and takes some more records.
        while cluster.leader().await == full {
            cluster.write(1).await;
        }
        cluster.write(10).await;
        machine.set_disk_capacity(None);
        cluster.check_all().await;
    });
}

/// With `coreline.durability=written`, the leader may lack records that it has acknowledged.
#[test]
fn a_leader_that_loses_unsynced_records_gets_them_back() {
    with_cluster_of(Scenario { written: true, ..scenario() }, &[], async |cluster| {
        for _ in 0..3 {
            cluster.write(10).await;
            let leader = cluster.leader().await;
            cluster.hosts.all[leader].stay_down();
            cluster.hosts.all[leader].crash(true, Duration::from_millis(1)).await;
            let next = cluster.next_leader(leader).await;
            cluster.check(next).await;
            cluster.hosts.all[leader].start_after(Duration::ZERO);
            cluster.check_all().await;
        }
    });
}

#[test]
fn a_partition_that_is_missing_on_one_disk_is_fetched_again() {
    with_cluster(async |cluster| {
        cluster.write(20).await;
        let damaged = cluster.leader().await;
        cluster.hosts.all[damaged].stop().await;
        cluster.hosts.all[damaged].lose_partition("t-0");
        cluster.write(10).await;
        cluster.check_all().await;
        // It has everything, and may lead.
        for other in (0..3).filter(|other| *other != damaged) {
            cluster.hosts.all[other].stop().await;
            cluster.hosts.all[other].start_after(Duration::from_secs(1));
            cluster.write(10).await;
            cluster.check_all().await;
        }
    });
}

#[test]
fn a_key_stays_deleted_although_a_replica_was_away_for_longer_than_tombstones_stay() {
    let compacted = [
        ("cleanup.policy", "compact"),
        ("min.cleanable.dirty.ratio", "0"),
        ("delete.retention.ms", "0"),
        ("segment.ms", "10"),
    ];
    with_cluster_of(scenario(), &compacted, async |cluster| {
        let value = cluster.write_such(|id| !records::is_tombstone(id)).await;
        let key = records::key(value);
        let has_key = |id: RecordId| records::key(id) == key;
        let leader = cluster.leader().await;
        let away = cluster.world.brokers().into_iter().find(|other| *other != leader).expect("three brokers");
        cluster.hosts.all[away].stay_down();
        cluster.hosts.all[away].stop().await;
        let tombstone = cluster.write_such(|id| has_key(id) && records::is_tombstone(id)).await;
        // The first compaction gives the tombstone its delete horizon. The one that removes a later record is after that.
        let leader = cluster.leader().await;
        cluster.compact_away(value, leader, key).await;
        let replaced = cluster.write_such(|id| !has_key(id)).await;
        cluster.write_such(|id| records::key(id) == records::key(replaced)).await;
        cluster.compact_away(replaced, leader, key).await;

        cluster.hosts.all[away].start_after(Duration::ZERO);
        let partition = cluster.all_in_sync().await;
        let last = cluster.records(away).await.into_iter().rfind(|id| has_key(*id));
        assert_ne!(last, Some(value), "the deleted key is back");
        for server in partition.replicas {
            cluster.compact_away(tombstone, server, key).await;
        }
    });
}
