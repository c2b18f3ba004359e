//! A replica comes back with less than it acknowledged, and nothing on its disk says so. Each defence of the other nodes must
//! save the records alone: the controller's comparison of logs, and the followers' refusal to truncate.

use crate::cluster::ClusterPlan;
use crate::nemesis::ms;
use crate::records::{self, Codec, RecordId};
use crate::scenario::Scenario;
use crate::small_cluster::{ALL, Cluster, produce, scenario, with_cluster_of};
use crate::topics::ServerNumber;
use coreline_cluster::controller::format::NewFile;
use coreline_config::BrokerConfig;
use coreline_io::sim::SimRng;
use std::time::Duration;

/// The server that is the controller, and no broker.
const CONTROLLER: ServerNumber = 3;
/// `broker.session.timeout.ms`.
const SESSION: Duration = Duration::from_secs(9);
/// High watermarks are on the disks after this time.
const CHECKPOINT: Duration = Duration::from_secs(6);
/// The records in the older copy, and all that were acknowledged.
const COPIED: u32 = 5;
const WRITTEN: u32 = 25;

/// The brokers in the order in which they lead. The first one comes back short.
type Order = [ServerNumber; 3];
pub(crate) type Defences = fn(&mut BrokerConfig);

const BOTH: Defences = |_| ();
const COMPARISON: Defences = |config| config.refuses_truncation = false;
const REFUSAL: Defences = |config| config.compares_logs = false;
pub(crate) const NEITHER: Defences = |config| (config.compares_logs, config.refuses_truncation) = (false, false);

/// Carries out a test after all replicas have got [`WRITTEN`] records. It gets a copy of the leader's disk from the time of
/// [`COPIED`] records. The broker has not started since.
fn with_older_copy(settings: &[(&str, &str)], test: impl AsyncFnOnce(&mut Cluster, Order, Vec<NewFile>)) {
    let plan = ClusterPlan::of_three_with_a_controller(&SimRng::new(1));
    with_cluster_of(Scenario { cluster: Some(plan), ..scenario() }, settings, async |cluster| {
        cluster.write(COPIED).await;
        let order = Order::try_from(cluster.all_in_sync().await.replicas).expect("three replicas");
        let copy = cluster.hosts.all[order[0]].copy_directory();
        cluster.write(WRITTEN - COPIED).await;
        test(cluster, order, copy).await;
    });
}

/// All servers end at once. The controller and `short` start again, the latter with `disk`.
fn outage(cluster: &mut Cluster, defences: Defences, short: ServerNumber, disk: Vec<NewFile>) {
    cluster.kill(&[0, 1, 2, CONTROLLER]);
    cluster.hosts.all.iter_mut().for_each(|host| host.tune = defences);
    cluster.hosts.all[short].replace_directory(disk);
    cluster.start(&[CONTROLLER, short]);
}

/// Starts the two complete replicas, one of them after its session has ended.
async fn come_back(cluster: &mut Cluster, [_, next, last]: Order) {
    cluster.start(&[next]);
    cluster.hosts.pass(SESSION + ms(3000)).await;
    cluster.start(&[last]);
    cluster.hosts.wait_until_ready().await;
    cluster.all_tell("all are in sync again", |partition| partition.in_sync.len() == 3).await;
}

/// Checks that all replicas have what was acknowledged, and that producers can go on.
async fn has_everything(cluster: &mut Cluster) {
    cluster.write(5).await;
    cluster.check_all().await;
}

async fn leads(cluster: &mut Cluster, broker: ServerNumber) {
    cluster.partition("the broker leads", |partition| partition.leader == Some(broker)).await;
}

/// Writes records of another producer, which the cluster of the test does not expect to find again.
async fn write_others(cluster: &mut Cluster, leader: ServerNumber, acks: i16, count: u32) -> Vec<RecordId> {
    let ids: Vec<RecordId> = (0..count).map(|number| RecordId { producer: 1, number }).collect();
    for id in &ids {
        let batch = records::encode(0, *id, &[100], false, cluster.world.client.wall_ms(), Codec::None, None);
        cluster.until("write a record", async |world| produce(world, leader, acks, batch.clone()).await).await;
    }
    ids
}

/// Returns the records that a broker has set aside.
pub(crate) fn set_aside(cluster: &Cluster, broker: ServerNumber) -> Vec<RecordId> {
    let files = cluster.hosts.all[broker].copy_directory().into_iter().filter(|(path, _)| path.contains("-truncated/"));
    let batches = files.flat_map(|(_, file)| records::decode(0, &file).expect("whole batches"));
    batches.flat_map(|batch| batch.records).map(|record| record.id).collect()
}

/// Returns the records that the older copy lacks.
fn missing_in_copy() -> Vec<RecordId> {
    (COPIED..WRITTEN).map(|number| RecordId { producer: 0, number }).collect()
}

/// Shows that the other tests cause a loss at all.
#[test]
fn without_a_defence_an_older_copy_deletes_the_records_of_all() {
    with_older_copy(&[], async |cluster, order, copy| {
        cluster.hosts.pass(CHECKPOINT).await;
        outage(cluster, NEITHER, order[0], copy);
        come_back(cluster, order).await;
        assert_eq!(cluster.latest(order[0]).await, Ok(COPIED.into()));
    });
}

#[test]
fn each_defence_saves_the_records_from_an_older_copy_or_a_disk_without_logs() {
    for (defences, is_empty) in [(COMPARISON, false), (COMPARISON, true), (REFUSAL, false), (REFUSAL, true)] {
        with_older_copy(&[], async |cluster, order, mut copy| {
            // A newly formatted directory would notice by itself that it has never served.
            copy.retain(|(path, _)| {
                !is_empty || path == "meta.properties" || path.starts_with("__cluster_metadata-0/")
            });
            cluster.hosts.pass(CHECKPOINT).await;
            outage(cluster, defences, order[0], copy);
            come_back(cluster, order).await;
            has_everything(cluster).await;
            assert!(order.iter().all(|broker| set_aside(cluster, *broker).is_empty()));
        });
    }
}

/// No follower knows that the records were committed.
#[test]
fn the_comparison_saves_records_above_the_checkpoints() {
    with_older_copy(&[], async |cluster, order, copy| {
        outage(cluster, COMPARISON, order[0], copy);
        come_back(cluster, order).await;
        has_everything(cluster).await;
    });
}

/// The broker that stops last is the only one in sync, and starts first.
#[test]
fn each_defence_saves_the_records_after_a_graceful_shutdown() {
    for defences in [COMPARISON, REFUSAL] {
        with_older_copy(&[], async |cluster, order @ [short, next, last], copy| {
            cluster.check_all().await;
            for broker in [last, next, short] {
                cluster.hosts.all[broker].stay_down();
                cluster.hosts.all[broker].stop().await;
            }
            outage(cluster, defences, short, copy);
            cluster.hosts.pass(SESSION / 2).await;
            come_back(cluster, order).await;
            has_everything(cluster).await;
        });
    }
}

#[test]
fn the_next_controller_gets_the_reports_again() {
    with_older_copy(&[], async |cluster, order @ [short, ..], copy| {
        outage(cluster, COMPARISON, short, copy);
        cluster.hosts.pass(SESSION + SESSION / 2).await;
        cluster.partition("it waits for a second log", |partition| partition.leader.is_none()).await;
        cluster.hosts.all[CONTROLLER].crash_for(false, ms(1));
        come_back(cluster, order).await;
        has_everything(cluster).await;
    });
}

#[test]
fn an_eligible_replica_that_has_not_restarted_leads_without_a_wait() {
    with_older_copy(&[], async |cluster, [leader, next, last], _| {
        cluster.kill(&[last]);
        cluster.all_tell("a follower leaves", |partition| partition.in_sync.len() == 2).await;
        cluster.cut(leader, next);
        assert!(!cluster.try_write(leader, ALL).await);
        cluster.all_tell("the other one is late", |partition| partition.in_sync == [leader]).await;
        let failed = cluster.world.handle.now();
        cluster.kill(&[leader]);
        leads(cluster, next).await;
        assert!(cluster.world.handle.now().since(failed) < ms(2000));
    });
}

/// It has more records than the others by then, but none of them is committed.
#[test]
fn a_short_leader_that_was_elected_alone_is_stopped_when_another_replica_returns() {
    with_older_copy(&[], async |cluster, order @ [short, ..], copy| {
        cluster.hosts.pass(CHECKPOINT).await;
        outage(cluster, BOTH, short, copy);
        cluster.hosts.pass(SESSION).await;
        leads(cluster, short).await;
        write_others(cluster, short, 1, 2 * WRITTEN).await;
        come_back(cluster, order).await;
        has_everything(cluster).await;
    });
}

/// With `min.insync.replicas=1`, the others are not even eligible any more.
#[test]
fn of_two_committed_histories_the_shorter_one_is_set_aside() {
    for count in [0, 3, 2 * WRITTEN] {
        with_older_copy(&[("min.insync.replicas", "1")], async |cluster, order @ [short, next, last], copy| {
            cluster.hosts.pass(CHECKPOINT).await;
            outage(cluster, BOTH, short, copy);
            cluster.hosts.pass(SESSION).await;
            leads(cluster, short).await;
            let others = write_others(cluster, short, ALL, count).await;
            come_back(cluster, order).await;
            let expected = if count < WRITTEN {
                [others, Vec::new(), Vec::new()]
            } else {
                cluster.give_up_from(COPIED.into());
                [Vec::new(), missing_in_copy(), missing_in_copy()]
            };
            has_everything(cluster).await;
            assert_eq!([short, next, last].map(|broker| set_aside(cluster, broker)), expected, "{count} records");
        });
    }
}

#[test]
fn an_unclean_election_completes_and_the_removed_records_are_set_aside() {
    let settings = [("unclean.leader.election.enable", "true")];
    with_older_copy(&settings, async |cluster, [leader, next, last], _| {
        cluster.kill(&[last]);
        cluster.all_tell("a follower leaves", |partition| partition.in_sync.len() == 2).await;
        cluster.write(10).await;
        cluster.hosts.pass(CHECKPOINT).await;
        cluster.kill(&[leader, next]);
        cluster.start(&[last]);
        leads(cluster, last).await;
        cluster.give_up_from(WRITTEN.into());
        cluster.start(&[leader, next]);
        has_everything(cluster).await;
        assert_eq!(cluster.leader().await, last);
        let lost: Vec<RecordId> = (WRITTEN..WRITTEN + 10).map(|number| RecordId { producer: 0, number }).collect();
        assert_eq!([leader, next].map(|broker| set_aside(cluster, broker)), [lost.clone(), lost]);
    });
}

/// The old leader has the only copy of the records 25 to 34. The new one has others there, and has deleted those before 30.
#[test]
fn records_before_the_start_of_an_unclean_leader_are_set_aside_too() {
    let settings = [("unclean.leader.election.enable", "true"), ("min.insync.replicas", "1")];
    with_older_copy(&settings, async |cluster, [leader, next, last], _| {
        cluster.kill(&[next, last]);
        cluster.all_tell("the followers leave", |partition| partition.in_sync == [leader]).await;
        cluster.write(10).await;
        cluster.hosts.pass(CHECKPOINT).await;
        cluster.kill(&[leader]);
        cluster.start(&[last]);
        leads(cluster, last).await;
        cluster.give_up_from(WRITTEN.into());
        cluster.write(5).await;
        cluster.delete_records().await;
        cluster.start(&[leader, next]);
        cluster.all_in_sync().await;
        let all: Vec<RecordId> = (0..WRITTEN + 10).map(|number| RecordId { producer: 0, number }).collect();
        assert_eq!(set_aside(cluster, leader), all);
    });
}

/// It has committed records that the leader has not, but only because the leader has deleted them.
#[test]
fn a_follower_behind_the_leaders_log_start_begins_anew_without_an_election() {
    with_older_copy(&[], async |cluster, [leader, _, last], _| {
        cluster.hosts.pass(CHECKPOINT).await;
        cluster.kill(&[last]);
        cluster.write(10).await;
        cluster.delete_records().await;
        cluster.start(&[last]);
        cluster.all_in_sync().await;
        assert_eq!((cluster.leader().await, set_aside(cluster, last)), (leader, Vec::new()));
    });
}
