//! Ways to lose acknowledged records that need several faults at just the right moments, which seeds hardly ever reach.
//! Each test makes one of them happen, and fails if the rule against it is broken.

mod deleted_divergence;
mod first_copy;
mod late_successors;
mod removed_tombstones;
mod replaced_leader;
mod stuck_replicas;
mod tiered_replicas;

use crate::client::Connection;
use crate::cluster::ClusterPlan;
use crate::groups::text;
use crate::nemesis::ms;
use crate::producer::REQUEST_TIMEOUT;
use crate::records::{self, Codec, RecordId, Sequence};
use crate::scenario::Scenario;
use crate::small_cluster::{ALL, Cluster, TOPIC, produce, scenario, with_cluster_of};
use crate::topics::ServerNumber;
use coreline_formats::error_code::ErrorCode;
use coreline_io::sim::SimRng;
use kafka_protocol::messages::fetch_request::{FetchPartition, FetchTopic};
use kafka_protocol::messages::fetch_response::PartitionData;
use kafka_protocol::messages::{FetchRequest, TopicName};

/// The server that is the controller, and no broker.
const CONTROLLER: ServerNumber = 3;

/// The brokers in the order in which they lead: the leader, the next one, and the last one.
type Order = [ServerNumber; 3];

/// Carries out a test, after all replicas have got some records. Afterwards all faults end, and each replica must have
/// everything that was acknowledged.
fn loses_nothing(test: impl AsyncFnOnce(&mut Cluster, Order)) {
    loses_nothing_in(scenario(), test);
}

fn loses_nothing_in(scenario: Scenario, test: impl AsyncFnOnce(&mut Cluster, Order)) {
    let plan = ClusterPlan::of_three_with_a_controller(&SimRng::new(1));
    with_cluster_of(Scenario { cluster: Some(plan), ..scenario }, &[], async |cluster| {
        cluster.write(5).await;
        // A follower shows records only once it has learnt the high watermark.
        cluster.check_all().await;
        let partition = cluster.all_in_sync().await;
        let order = Order::try_from(partition.replicas).expect("three replicas");
        assert_eq!(partition.leader, Some(order[0]));
        test(cluster, order).await;
        // The controller elects one of the brokers that are left, if it may.
        cluster.hosts.pass(ms(10_000)).await;
        for one in order {
            (0..=CONTROLLER).filter(|other| *other != one).for_each(|other| cluster.heal(one, other));
        }
        cluster.start(&order);
        cluster.write(5).await;
        cluster.check_all().await;
    });
}

/// Kills a follower, and waits until all brokers know that it has left the in-sync replicas.
async fn leave(cluster: &mut Cluster, follower: ServerNumber) {
    cluster.kill(&[follower]);
    cluster.all_tell("a follower leaves", |partition| !partition.in_sync.contains(&follower)).await;
}

/// Starts a follower, and waits until the first broker knows that it is in sync.
async fn join(cluster: &mut Cluster, follower: ServerNumber) {
    cluster.start(&[follower]);
    cluster.partition("a follower joins", |partition| partition.in_sync.contains(&follower)).await;
}

/// Starts a broker, and waits until it serves clients and `other` knows that.
async fn come_back(cluster: &mut Cluster, broker: ServerNumber, other: ServerNumber) {
    cluster.start(&[broker]);
    cluster.hosts.wait_for(|host| host.server == broker).await;
    cluster.knows(other, broker).await;
}

/// Sends a Fetch request that does not wait.
async fn fetch(cluster: &Cluster, server: ServerNumber, version: i16, offset: i64) -> PartitionData {
    let wanted = FetchPartition::default().with_fetch_offset(offset).with_partition_max_bytes(1 << 20);
    let wanted = wanted.with_current_leader_epoch(-1);
    let topic = FetchTopic::default().with_topic(TopicName(text(TOPIC))).with_partitions(vec![wanted]);
    let request = FetchRequest::default().with_max_bytes(1 << 20).with_session_epoch(-1).with_topics(vec![topic]);
    let connection = Connection::open_to(&cluster.world, "consumer", server).await.expect("it runs");
    let response = connection.call(version, &request, REQUEST_TIMEOUT).await.expect("it responds");
    response.responses[0].partitions[0].clone()
}

#[test]
fn a_replica_that_is_not_in_sync_is_the_only_one_left() {
    loses_nothing(async |cluster, [leader, next, last]| {
        leave(cluster, last).await;
        cluster.write(5).await;
        cluster.kill(&[leader, next]);
        cluster.start(&[last]);
    });
}

/// KIP-966: the high watermark has stood still, so those that left have everything below it.
#[test]
fn the_last_replica_in_sync_loses_its_disk() {
    loses_nothing(async |cluster, [leader, next, last]| {
        leave(cluster, last).await;
        leave(cluster, next).await;
        assert!(!cluster.try_write(leader, ALL).await, "one replica is less than min.insync.replicas");
        assert!(cluster.try_write(leader, 1).await);
        assert_eq!(cluster.latest(leader).await, Ok(cluster.end()), "consumers see a record that only one disk has");
        cluster.hosts.all[leader].lose_disk(&cluster.rng, ms(100));
    });
}

/// KIP-207: a consumer that is told less would read records again, or stop before the end.
#[test]
fn a_new_leader_does_not_know_the_high_watermark() {
    loses_nothing(async |cluster, [leader, next, last]| {
        cluster.cut(next, last);
        cluster.write(1).await;
        cluster.kill(&[leader]);
        assert_eq!(cluster.next_leader(leader).await, next);
        assert_eq!(
            cluster.latest(next).await,
            Err(Some(ErrorCode::OffsetNotAvailable)),
            "the end is {}",
            cluster.end()
        );
        let end = cluster.end();
        // The version, the fetch offset, and the response: its error, its high watermark, and whether it has records.
        for (version, offset, expected) in [
            (12, 0, (ErrorCode::None, end, true)),
            (12, end - 1, (ErrorCode::OffsetNotAvailable, -1, false)),
            (10, end - 1, (ErrorCode::NotLeaderOrFollower, -1, false)),
            (12, end, (ErrorCode::None, end, false)),
        ] {
            let found = fetch(cluster, next, version, offset).await;
            let has_records = found.records.is_some_and(|records| !records.is_empty());
            assert_eq!((ErrorCode::from(found.error_code), found.high_watermark, has_records), expected, "at {offset}");
            assert_eq!(found.last_stable_offset, found.high_watermark);
        }
    });
}

#[test]
fn the_leader_learns_late_that_a_replica_has_joined() {
    loses_nothing(async |cluster, [leader, next, last]| {
        leave(cluster, last).await;
        cluster.delay(leader, CONTROLLER, ms(500));
        join(cluster, last).await;
        cluster.cut(leader, last);
        cluster.try_write(leader, ALL).await;
        cluster.kill(&[leader, next]);
    });
}

#[test]
fn the_controller_never_hears_that_a_replica_should_leave() {
    loses_nothing(async |cluster, [leader, next, _]| {
        cluster.cut(leader, CONTROLLER);
        cluster.cut(leader, next);
        cluster.try_write(leader, ALL).await;
        assert_eq!(cluster.next_leader(leader).await, next);
    });
}

/// The high watermark of a new leader lags, so a replica that has reached it may still lack acknowledged records.
#[test]
fn a_replica_joins_a_new_leader() {
    loses_nothing(async |cluster, [leader, next, last]| {
        leave(cluster, last).await;
        cluster.write(1).await;
        cluster.kill(&[leader]);
        cluster.delay(next, last, ms(300));
        join(cluster, last).await;
        cluster.cut(next, last);
        cluster.kill(&[next]);
    });
}

/// KIP-903: the request names the process that has followed.
#[test]
fn a_replica_loses_its_disk_while_the_request_to_add_it_is_on_its_way() {
    loses_nothing(async |cluster, [leader, next, last]| {
        leave(cluster, last).await;
        // The leader learns that the broker is back before it hears from it.
        cluster.delay(leader, last, ms(200));
        come_back(cluster, last, leader).await;
        cluster.world.handle.partition_one_way(cluster.machine(leader), cluster.machine(CONTROLLER));
        cluster.hosts.pass(ms(1500)).await;
        cluster.cut(leader, last);
        cluster.hosts.all[last].lose_disk(&cluster.rng, ms(1));
        come_back(cluster, last, next).await;
        cluster.heal(leader, CONTROLLER);
        cluster.hosts.pass(ms(500)).await;
        cluster.kill(&[leader, next]);
    });
}

/// With `coreline.durability=written`, it may no longer have what it has acknowledged.
#[test]
fn an_eligible_replica_has_lost_its_power() {
    loses_nothing_in(Scenario { written: true, ..scenario() }, async |cluster, [leader, next, last]| {
        leave(cluster, last).await;
        cluster.write(20).await;
        cluster.hosts.all[next].crash_for(true, ms(100));
        cluster.cut(leader, next);
        come_back(cluster, next, leader).await;
        cluster.kill(&[leader]);
    });
}

/// The copy has the id of the directory, but knows only an older registration.
#[test]
fn an_eligible_replica_comes_back_with_an_older_copy_of_its_disk() {
    loses_nothing(async |cluster, [leader, next, last]| {
        leave(cluster, next).await;
        let copy = cluster.hosts.all[next].copy_directory();
        join(cluster, next).await;
        leave(cluster, last).await;
        cluster.write(5).await;
        leave(cluster, next).await;
        cluster.hosts.all[next].replace_directory(copy);
        cluster.cut(leader, next);
        come_back(cluster, next, leader).await;
        cluster.kill(&[leader]);
    });
}

/// The producer has not got the answer, and sends the batch again. The new leader has never had it.
#[test]
fn a_batch_is_repeated_that_was_deleted_before_the_leader_began() {
    let plan = ClusterPlan::of_three_with_a_controller(&SimRng::new(1));
    with_cluster_of(Scenario { cluster: Some(plan), ..scenario() }, &[], async |cluster| {
        let [leader, next, _] = Order::try_from(cluster.all_in_sync().await.replicas).expect("three replicas");
        let (id, now_ms) = (RecordId { producer: 1, number: 0 }, cluster.world.client.wall_ms());
        let sequence = Sequence { producer_id: 5, epoch: 0, base: 0 };
        let batch = records::encode(0, id, &[100], false, now_ms, Codec::None, Some(sequence));
        let first = cluster.until("write it", async |world| produce(world, leader, ALL, batch.clone()).await).await;
        cluster.write(1).await;
        cluster.delete_records().await;
        leave(cluster, next).await;
        cluster.hosts.all[next].lose_disk(&cluster.rng, ms(1));
        join(cluster, next).await;
        cluster.kill(&[leader]);
        assert_eq!(cluster.next_leader(leader).await, next);
        let again = cluster.until("repeat it", async |world| produce(world, next, ALL, batch.clone()).await).await;
        assert_eq!(again, first, "it is stored twice");
    });
}
