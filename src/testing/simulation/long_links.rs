//! Replication between brokers that are 10 ms apart. All times are virtual. Sizes are scaled down: a batch stands for 1 MiB,
//! which is the default of `replica.fetch.max.bytes`, so a batch every 2 ms stands for 500 MiB/s.

use crate::client::Connection;
use crate::cluster::ClusterPlan;
use crate::groups::text;
use crate::nemesis::ms;
use crate::producer::REQUEST_TIMEOUT;
use crate::records::{self, Codec, RecordId};
use crate::replicas;
use crate::run::{Stage, set_up};
use crate::scenario::Scenario;
use crate::small_cluster::{ALL, Cluster, TOPIC, produce_to, scenario};
use crate::topics::ServerNumber;
use crate::world::World;
use bytes::Bytes;
use coreline_io::TaskGroup;
use coreline_io::sim::SimRng;
use kafka_protocol::messages::produce_request::{PartitionProduceData, TopicProduceData};
use kafka_protocol::messages::{ProduceRequest, TopicName};
use std::cell::Cell;
use std::collections::VecDeque;
use std::rc::Rc;
use std::time::Duration;

const BATCH_BYTES: usize = 2 << 10;
const DELAY: Duration = ms(10);
const ROUND_TRIP: Duration = ms(20);

/// Runs a test with the leader and its followers, which are not apart yet. Then compares the replicas.
fn with_replicas(test: impl AsyncFnOnce(&mut Cluster, [ServerNumber; 3])) {
    let plan = ClusterPlan::of_three_with_a_controller(&SimRng::new(1)).with_fetch_bytes(BATCH_BYTES as u64);
    let cluster = Some(ClusterPlan { stall_ms: 250, ..plan });
    let scenario = Scenario { cluster, journal_file_bytes: 8 << 20, unflushed_bytes: 8 << 20, ..scenario() };
    let Stage { sim, world, client: _ } = set_up(1, scenario, false);
    let mut cluster = Cluster::new(world, sim.rng());
    for host in &mut cluster.hosts.all {
        host.set("replica.fetch.response.max.bytes", &(10 * BATCH_BYTES).to_string());
        host.set("replica.lag.time.max.ms", "30000");
    }
    sim.block_on(async {
        cluster.hosts.start(&cluster.rng);
        cluster.hosts.wait_until_ready().await;
        cluster.create(TOPIC, 1, &[]).await;
        cluster.write(1).await;
        let replicas = cluster.all_in_sync().await.replicas.try_into().expect("three replicas");
        test(&mut cluster, replicas).await;
        cluster.write(1).await;
        cluster.check_all().await;
    });
}

fn move_apart(cluster: &Cluster, [leader, followers @ ..]: [ServerNumber; 3]) {
    followers.into_iter().for_each(|follower| cluster.delay(leader, follower, DELAY));
}

fn batch(cluster: &Cluster, bytes: usize) -> Bytes {
    let id = RecordId { producer: 1, number: 0 };
    records::encode(0, id, &[records::size_in(bytes, id)], false, cluster.world.client.wall_ms(), Codec::None, None)
}

/// A producer with `acks=all`. It stops when it is dropped.
struct Load {
    acknowledged: Rc<Cell<u32>>,
}

impl Load {
    /// Sends a batch after each `pause`, unless `in_flight` are not acknowledged yet.
    fn start(cluster: &Cluster, leader: ServerNumber, in_flight: usize, pause: Duration) -> Self {
        let data = PartitionProduceData::default().with_records(Some(batch(cluster, BATCH_BYTES)));
        let topic = TopicProduceData::default().with_name(TopicName(text(TOPIC))).with_partition_data(vec![data]);
        let request = ProduceRequest::default().with_acks(ALL).with_timeout_ms(2000).with_topic_data(vec![topic]);
        let (world, acknowledged) = (Rc::clone(&cluster.world), Rc::new(Cell::new(0)));
        let counter = Rc::downgrade(&acknowledged);
        drop(cluster.world.client.spawn(TaskGroup::Requests, "load", async move {
            let connection = Connection::open_to(&world, "load", leader).await.expect("the leader runs");
            let mut sent = VecDeque::new();
            while counter.strong_count() > 0 {
                sent.push_back(connection.call(9, &request, REQUEST_TIMEOUT));
                world.handle.sleep(pause).await;
                if sent.len() == in_flight {
                    let response = sent.pop_front().expect("some are in flight").await.expect("the leader responds");
                    assert_eq!(response.responses[0].partition_responses[0].error_code, 0);
                    counter.upgrade().into_iter().for_each(|count| count.set(count.get() + 1));
                }
            }
        }));
        Self { acknowledged }
    }

    /// Returns the batches that are acknowledged in the time of a round trip, once the followers have adapted.
    async fn throughput(&self, cluster: &mut Cluster) -> f64 {
        const ROUND_TRIPS: u32 = 15;
        cluster.hosts.pass(10 * ROUND_TRIP).await;
        let before = self.acknowledged.get();
        cluster.hosts.pass(ROUND_TRIPS * ROUND_TRIP).await;
        f64::from(self.acknowledged.get() - before) / f64::from(ROUND_TRIPS)
    }
}

#[test]
fn a_partition_keeps_its_throughput_however_much_is_in_flight() {
    // Each window holds what the producer sends in 2 round trips.
    for (in_flight, pause_ms) in [(4, 10), (10, 4), (32, 2)] {
        with_replicas(async |cluster, replicas @ [leader, ..]| {
            let load = Load::start(cluster, leader, in_flight, ms(pause_ms));
            let near = load.throughput(cluster).await;
            // The whole window piles up at the leader.
            replicas[1..].iter().for_each(|follower| cluster.cut(leader, *follower));
            cluster.hosts.pass(ms(100)).await;
            replicas[1..].iter().for_each(|follower| cluster.heal(leader, *follower));
            move_apart(cluster, replicas);
            let far = load.throughput(cluster).await;
            println!("{in_flight} in flight: {far:.1} batches in a round trip, and {near:.1} without the delay");
            assert!(far >= 0.8 * near, "{in_flight} in flight: {far} batches in a round trip instead of {near}");
        });
    }
}

#[test]
fn a_backlog_does_not_delay_other_partitions() {
    with_replicas(async |cluster, replicas @ [leader, ..]| {
        cluster.create("other", 3, &[]).await;
        let find = async |world: &World| {
            let connection = Connection::open_to(world, "observer", leader).await.map_err(|_| "no connection")?;
            let all = replicas::partitions(world, &connection).await.map_err(|_| "no response")?;
            let beside =
                all.into_iter().find(|found| found.topic.0.as_str() == "other" && found.leader == Some(leader));
            Ok(beside.ok_or("each broker leads one")?.index)
        };
        let other = ("other", cluster.until("a partition with the same leader", find).await);
        move_apart(cluster, replicas);
        let load = Load::start(cluster, leader, 128, Duration::ZERO);
        // The followers need a while to find out that one response in a round trip is too little.
        cluster.hosts.pass(15 * ROUND_TRIP).await;
        let throughput = load.throughput(cluster).await;
        println!("{throughput:.1} batches in a round trip");
        assert!(throughput >= 12.0, "{throughput} batches in a round trip");
        let mut round_trips = Vec::new();
        for _ in 0..5 {
            cluster.hosts.pass(ms(cluster.rng.below(20))).await;
            let begun = cluster.world.handle.now();
            produce_to(&cluster.world, leader, other, ALL, batch(cluster, 200)).await.expect("acknowledged");
            round_trips.push(cluster.world.handle.now().since(begun).div_duration_f64(ROUND_TRIP));
        }
        // Now and then, a record arrives just after an idle request has timed out, and waits for the next one.
        round_trips.sort_by(f64::total_cmp);
        assert!(round_trips[2] < 1.2 && round_trips[4] < 2.2, "writes took {round_trips:?} round trips");
    });
}

#[test]
fn a_replica_catches_up_with_a_busy_partition() {
    with_replicas(async |cluster, replicas @ [leader, _, away]| {
        move_apart(cluster, replicas);
        cluster.kill(&[away]);
        cluster.partition("the replica is out of sync", |partition| partition.in_sync.len() == 2).await;
        let _load = Load::start(cluster, leader, 32, ms(3));
        cluster.hosts.pass(ms(600)).await;
        cluster.start(&[away]);
        let begun = cluster.world.handle.now();
        cluster.all_in_sync().await;
        let took = cluster.world.handle.now().since(begun);
        println!("in sync after {took:?}");
        assert!(took < ms(3000), "in sync after {took:?}");
    });
}

#[test]
fn a_stalled_follower_is_removed_during_a_backlog_and_after_it() {
    for has_ended in [false, true] {
        with_replicas(async |cluster, replicas @ [leader, _, stalled]| {
            move_apart(cluster, replicas);
            let mut load = Some(Load::start(cluster, leader, 32, Duration::ZERO));
            cluster.hosts.pass(10 * ROUND_TRIP).await;
            if load.take_if(|_| has_ended).is_some() {
                cluster.hosts.pass(ms(4000)).await;
                cluster.write(3).await;
            }
            cluster.machine(stalled).pause();
            let begun = cluster.world.handle.now();
            assert!(cluster.try_write(leader, ALL).await);
            let took = cluster.world.handle.now().since(begun);
            assert!(took < ms(500), "a write took {took:?}; the backlog had ended: {has_ended}");
            cluster.machine(stalled).resume();
        });
    }
}
