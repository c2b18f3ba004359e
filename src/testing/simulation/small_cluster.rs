//! A cluster with one partition, in which nothing happens by itself: tests cause each fault and each write.

use crate::auditor::LATEST;
use crate::broker::Hosts;
use crate::client::{Connection, Lost};
use crate::cluster::ClusterPlan;
use crate::groups::text;
use crate::producer::REQUEST_TIMEOUT;
use crate::records::{self, Codec, RecordId};
use crate::replicas::{self, Batches, CONSUMER, Partition};
use crate::run::{Stage, set_up, within};
use crate::scenario::{Bias, CleanerPlan, Scenario};
use crate::topics::ServerNumber;
use crate::world::{World, server_name};
use coreline_formats::error_code::ErrorCode;
use coreline_io::sim::{SimNode, SimRng};
use kafka_protocol::messages::create_topics_request::{CreatableTopic, CreatableTopicConfig};
use kafka_protocol::messages::delete_records_request::{DeleteRecordsPartition, DeleteRecordsTopic};
use kafka_protocol::messages::produce_request::{PartitionProduceData, TopicProduceData};
use kafka_protocol::messages::{CreateTopicsRequest, DeleteRecordsRequest, MetadataRequest, ProduceRequest, TopicName};
use std::collections::BTreeMap;
use std::rc::Rc;
use std::time::Duration;

pub(crate) const TOPIC: &str = "t";
/// The value of `acks` that means all in-sync replicas.
pub(crate) const ALL: i16 = -1;
/// How long the cluster may take for anything, in virtual time.
const PATIENCE: Duration = Duration::from_secs(60);
const PAUSE: Duration = Duration::from_millis(20);

/// Three brokers, and one partition with a replica on each.
pub(crate) struct Cluster {
    pub(crate) world: Rc<World>,
    pub(crate) hosts: Hosts,
    pub(crate) rng: SimRng,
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
pub(crate) fn with_cluster(test: impl AsyncFnOnce(&mut Cluster)) {
    with_cluster_of(scenario(), &[], test);
}

pub(crate) fn with_cluster_of(
    scenario: Scenario,
    topic_settings: &[(&str, &str)],
    test: impl AsyncFnOnce(&mut Cluster),
) {
    with_seeded_cluster(1, scenario, topic_settings, test);
}

/// The seed chooses the order of tasks, the delays of disks and links, and what `Cluster::rng` returns.
pub(crate) fn with_seeded_cluster(
    seed: u64,
    scenario: Scenario,
    topic_settings: &[(&str, &str)],
    test: impl AsyncFnOnce(&mut Cluster),
) {
    if let Ok(filter) = std::env::var("CORELINE_LOG") {
        // Several tests of one process may try it.
        let _ = tracing_subscriber::fmt().with_ansi(false).with_env_filter(filter).try_init();
    }
    let Stage { sim, world, client: _ } = set_up(seed, scenario, std::env::var_os("CORELINE_LOG").is_some());
    let mut cluster = Cluster::new(world, sim.rng());
    sim.block_on(async {
        cluster.hosts.start(&cluster.rng);
        cluster.hosts.wait_until_ready().await;
        cluster.create(TOPIC, 1, topic_settings).await;
        cluster.all_in_sync().await;
        test(&mut cluster).await;
    });
}

impl Cluster {
    /// Formats the directories. No server runs yet.
    pub(crate) fn new(world: Rc<World>, rng: SimRng) -> Self {
        Self { hosts: Hosts::new(&world), world, rng, acknowledged: BTreeMap::new(), next: 0 }
    }

    /// Expects the records that another cluster has acknowledged, which this one mirrors.
    pub(crate) fn continue_from(&mut self, source: &Self) {
        (self.acknowledged, self.next) = (source.acknowledged.clone(), source.next);
    }

    /// Leaves out record numbers, so that the next records differ from those that another cluster writes.
    pub(crate) fn skip_numbers(&mut self, count: u32) {
        self.next += count;
    }

    /// Kills servers at the same moment. They stay down until [`Self::start`].
    pub(crate) fn kill(&mut self, servers: &[ServerNumber]) {
        for server in servers {
            self.hosts.all[*server].crash_for(false, Duration::ZERO);
            self.hosts.all[*server].stay_down();
        }
    }

    pub(crate) fn start(&mut self, servers: &[ServerNumber]) {
        servers.iter().for_each(|server| self.hosts.all[*server].start_after(Duration::ZERO));
    }

    pub(crate) fn machine(&self, server: ServerNumber) -> &SimNode {
        self.hosts.all[server].node()
    }

    /// Holds back what two servers send to each other, until [`Self::heal`].
    pub(crate) fn cut(&self, one: ServerNumber, other: ServerNumber) {
        self.world.handle.partition(self.machine(one), self.machine(other));
    }

    /// Makes everything that two servers send to each other late, until [`Self::heal`].
    pub(crate) fn delay(&self, one: ServerNumber, other: ServerNumber, by: Duration) {
        self.world.handle.slow_down(self.machine(one), self.machine(other), by);
    }

    pub(crate) fn heal(&self, one: ServerNumber, other: ServerNumber) {
        self.world.handle.heal(self.machine(one), self.machine(other));
        self.delay(one, other, Duration::ZERO);
    }

    /// Repeats an attempt until it returns something.
    pub(crate) async fn until<T>(
        &mut self,
        what: &str,
        mut attempt: impl AsyncFnMut(&World) -> Result<T, String>,
    ) -> T {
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

    /// Creates a topic with 3 replicas.
    pub(crate) async fn create(&mut self, name: &str, partitions: i32, settings: &[(&str, &str)]) {
        self.until("create the topic", async |world| {
            let settings: BTreeMap<&str, &str> =
                [("min.insync.replicas", "2")].iter().chain(settings).copied().collect();
            let settings = settings
                .iter()
                .map(|(key, value)| CreatableTopicConfig::default().with_name(text(key)).with_value(Some(text(value))));
            let topic = CreatableTopic::default()
                .with_name(TopicName(text(name)))
                .with_num_partitions(partitions)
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
    }

    /// Waits until a server tells the partition so that it is `right`.
    pub(crate) async fn partition(&mut self, what: &str, right: impl Fn(&Partition) -> bool) -> Partition {
        self.until(what, async |world| find(world, &right).await).await
    }

    /// Waits until each server that serves clients tells the partition so that it is `right`.
    pub(crate) async fn all_tell(&mut self, what: &str, right: impl Fn(&Partition) -> bool) {
        for server in self.world.brokers() {
            if self.hosts.all[server].is_ready() {
                self.until(what, async |world| find_at(world, [server], &right).await).await;
            }
        }
    }

    /// Waits until one broker names another one to its clients.
    pub(crate) async fn knows(&mut self, server: ServerNumber, other: ServerNumber) {
        let request = MetadataRequest::default().with_topics(Some(Vec::new()));
        let ask = async |world: &World| {
            let connection = Connection::open_to(world, "observer", server).await.map_err(lost)?;
            let brokers = connection.call(12, &request, REQUEST_TIMEOUT).await.map_err(lost)?.brokers;
            let is_named = brokers.iter().any(|broker| world.server_with_id(broker.node_id.0, None) == other);
            if is_named { Ok(()) } else { Err(format!("{brokers:?}")) }
        };
        self.until("a broker learns of another one", ask).await;
    }

    pub(crate) async fn leader(&mut self) -> ServerNumber {
        let found = self.partition("a leader", |partition| partition.leader.is_some()).await;
        found.leader.expect("it was looked for")
    }

    pub(crate) async fn next_leader(&mut self, than: ServerNumber) -> ServerNumber {
        let is_other = |partition: &Partition| partition.leader.is_some_and(|leader| leader != than);
        self.partition("another leader", is_other).await.leader.expect("it was looked for")
    }

    pub(crate) async fn all_in_sync(&mut self) -> Partition {
        self.partition("three in-sync replicas", |p| p.in_sync.len() == 3 && p.leader.is_some()).await
    }

    /// Writes records with `acks=all`, each in a batch of its own, until all are acknowledged.
    pub(crate) async fn write(&mut self, count: u32) {
        for number in self.next..self.next + count {
            self.write_one(RecordId { producer: 0, number }, false).await;
        }
        self.next += count;
    }

    async fn write_one(&mut self, id: RecordId, has_key: bool) {
        let batch = records::encode(0, id, &[100], has_key, self.world.client.wall_ms(), Codec::None, None);
        let written = self.until("write a record", async |world| {
            let found = find(world, &|partition: &Partition| partition.leader.is_some()).await?;
            produce(world, found.leader.expect("it was looked for"), ALL, batch.clone()).await
        });
        let offset = written.await;
        self.note_acknowledged(offset, id);
    }

    /// Sends one record to a server, once. Returns true if it is acknowledged.
    pub(crate) async fn try_write(&mut self, server: ServerNumber, acks: i16) -> bool {
        let id = RecordId { producer: 0, number: self.next };
        self.next += 1;
        let batch = records::encode(0, id, &[100], false, self.world.client.wall_ms(), Codec::None, None);
        let written = produce(&self.world, server, acks, batch).await;
        if let (Ok(offset), ALL) = (&written, acks) {
            self.note_acknowledged(*offset, id);
        }
        written.is_ok()
    }

    fn note_acknowledged(&mut self, offset: i64, id: RecordId) {
        assert!(offset >= self.end(), "{id:?} got offset {offset}: {:?} is lost", self.acknowledged.get(&offset));
        self.acknowledged.insert(offset, id);
    }

    /// Accepts that the acknowledged records from this offset on are lost.
    pub(crate) fn give_up_from(&mut self, offset: i64) {
        self.acknowledged.retain(|known, _| *known < offset);
    }

    /// Returns the offset after the last record that was acknowledged with `acks=all`.
    pub(crate) fn end(&self) -> i64 {
        self.acknowledged.keys().last().map_or(0, |last| last + 1)
    }

    /// Waits until a server knows that it leads, and asks it for the latest offset, as a consumer does.
    pub(crate) async fn latest(&mut self, server: ServerNumber) -> Result<i64, Option<ErrorCode>> {
        let partition = self.partition("the partition", |_| true).await;
        let ask = async |world: &World| {
            let connection = Connection::open_to(world, "reader", server).await.map_err(lost)?;
            match replicas::offset_for(CONSUMER, &connection, &partition, LATEST).await.map_err(lost)? {
                Err(Some(ErrorCode::NotLeaderOrFollower)) => Err("it does not lead".to_owned()),
                answer => Ok(answer),
            }
        };
        self.until("ask for the latest offset", ask).await
    }

    /// Deletes all records, on all replicas that may lead.
    pub(crate) async fn delete_records(&mut self) {
        let wanted = DeleteRecordsPartition::default().with_partition_index(0).with_offset(self.end());
        let topic = DeleteRecordsTopic::default().with_name(TopicName(text(TOPIC))).with_partitions(vec![wanted]);
        let request = DeleteRecordsRequest::default().with_topics(vec![topic]).with_timeout_ms(1000);
        let leader = self.leader().await;
        let delete = async |world: &World| {
            let connection = Connection::open_to(world, "admin", leader).await.map_err(lost)?;
            let answer = connection.call(2, &request, REQUEST_TIMEOUT).await.map_err(lost)?;
            if answer.topics[0].partitions[0].error_code == 0 { Ok(()) } else { Err(format!("{answer:?}")) }
        };
        self.until("delete the records", delete).await;
        self.acknowledged.clear();
    }

    /// Writes the next record with a key that is `wanted`.
    pub(crate) async fn write_such(&mut self, wanted: impl Fn(RecordId) -> bool) -> RecordId {
        let id = (self.next..).map(|number| RecordId { producer: 0, number }).find(|id| wanted(*id)).expect("one");
        self.next = id.number + 1;
        self.write_one(id, true).await;
        id
    }

    /// Writes records, but none with `spared_key`, until a replica has compacted `record` away.
    pub(crate) async fn compact_away(&mut self, record: RecordId, server: ServerNumber, spared_key: u32) {
        let begun = self.world.handle.now();
        while self.records(server).await.contains(&record) {
            assert!(self.world.handle.now().since(begun) < PATIENCE, "{record:?} stays on {}", server_name(server));
            self.write_such(|id| records::key(id) != spared_key).await;
            self.hosts.pass(PAUSE).await;
        }
    }

    /// Returns the records of one replica.
    pub(crate) async fn records(&mut self, server: ServerNumber) -> Vec<RecordId> {
        let batches = self.read(server).await;
        let decoded = batches.values().flat_map(|batch| records::decode(0, batch).expect("a batch of this partition"));
        decoded.flat_map(|batch| batch.records).map(|record| record.id).collect()
    }

    /// Reads one replica up to the last acknowledged record.
    async fn read(&mut self, server: ServerNumber) -> Batches {
        let partition = self.partition("the partition", |_| true).await;
        let end = self.end();
        let read = self.until("read a replica", async |world| {
            let connection = Connection::open_to(world, "reader", server).await.map_err(lost)?;
            let reading = within(&world.handle, PATIENCE, replicas::read(world, &connection, &partition, (0, end)));
            reading.await.and_then(Result::ok).ok_or_else(|| world.unfinished().join("; "))
        });
        read.await
    }

    /// Reads everything from one replica, and checks that it has what was acknowledged. Returns its batches.
    pub(crate) async fn check(&mut self, server: ServerNumber) -> Batches {
        let batches = self.read(server).await;
        for (offset, id) in &self.acknowledged {
            let batch = batches.get(offset).unwrap_or_else(|| panic!("{} lacks {id:?}", server_name(server)));
            let found = records::decode(0, batch).expect("a batch of this partition");
            assert_eq!(found[0].records[0].id, *id, "at offset {offset} on {}", server_name(server));
        }
        batches
    }

    /// Checks that all replicas are in sync, and have the same bytes.
    pub(crate) async fn check_all(&mut self) {
        let partition = self.all_in_sync().await;
        let first = self.check(partition.replicas[0]).await;
        for server in &partition.replicas[1..] {
            let other = self.check(*server).await;
            assert_eq!(replicas::difference(&first, &other, false), None, "{}", server_name(*server));
        }
    }
}

pub(crate) fn lost(_: Lost) -> String {
    "no answer".to_owned()
}

/// Asks all servers for the partition. Returns it as the first one tells it for which it is `right`.
async fn find(world: &World, right: &impl Fn(&Partition) -> bool) -> Result<Partition, String> {
    find_at(world, world.brokers(), right).await
}

async fn find_at(
    world: &World,
    servers: impl IntoIterator<Item = ServerNumber>,
    right: &impl Fn(&Partition) -> bool,
) -> Result<Partition, String> {
    let mut told = Vec::new();
    for server in servers {
        let Ok(connection) = Connection::open_to(world, "observer", server).await else { continue };
        let Ok(partitions) = replicas::partitions(world, &connection).await else { continue };
        match partitions.into_iter().find(|partition| partition.topic.0.as_str() == TOPIC) {
            Some(found) if right(&found) => return Ok(found),
            found => told.push((server_name(server), found)),
        }
    }
    Err(format!("the servers tell {told:?}"))
}

/// Returns the offset of a batch once it is acknowledged.
pub(crate) async fn produce(
    world: &World,
    leader: ServerNumber,
    acks: i16,
    batch: bytes::Bytes,
) -> Result<i64, String> {
    produce_to(world, leader, (TOPIC, 0), acks, batch).await
}

/// As [`produce`], for any partition.
pub(crate) async fn produce_to(
    world: &World,
    leader: ServerNumber,
    (topic, index): (&str, i32),
    acks: i16,
    batch: bytes::Bytes,
) -> Result<i64, String> {
    let data = PartitionProduceData::default().with_index(index).with_records(Some(batch));
    let topic = TopicProduceData::default().with_name(TopicName(text(topic))).with_partition_data(vec![data]);
    let request = ProduceRequest::default().with_acks(acks).with_timeout_ms(2000).with_topic_data(vec![topic]);
    let connection = Connection::open_to(world, "producer", leader).await.map_err(lost)?;
    let answer = connection.call(9, &request, REQUEST_TIMEOUT).await.map_err(lost)?;
    let found = &answer.responses[0].partition_responses[0];
    world.trace(|| format!("{}: {:?}", server_name(leader), ErrorCode::from_code(found.error_code)));
    if found.error_code == 0 { Ok(found.base_offset) } else { Err(format!("{found:?}")) }
}
