//! A leader sends records while it writes them. All times are virtual, so they count fsyncs whatever the machine.

use crate::cluster::ClusterPlan;
use crate::nemesis::{hang, ms};
use crate::records::{self, Codec, RecordId};
use crate::run::within;
use crate::scenario::Scenario;
use crate::small_cluster::{ALL, Cluster, produce_to, scenario, with_cluster_of};
use crate::topics::ServerNumber;
use coreline_io::TaskGroup;
use coreline_io::sim::{DiskFaults, DiskOp, SimRng};
use std::rc::Rc;
use std::time::Duration;

const FSYNC: Duration = Duration::from_millis(40);

/// Runs a test with the leader and its followers, once through the journal and once with direct writes.
fn with_replicas(test: impl AsyncFn(&mut Cluster, [ServerNumber; 3])) {
    for direct_bytes_min in [usize::MAX, 1] {
        let cluster = Some(ClusterPlan::of_three_with_a_controller(&SimRng::new(1)).with_default_timeouts());
        with_cluster_of(Scenario { cluster, direct_bytes_min, ..scenario() }, &[], async |cluster| {
            cluster.write(5).await;
            let replicas = cluster.all_in_sync().await.replicas.try_into().expect("three replicas");
            test(cluster, replicas).await;
        });
    }
}

#[test]
fn a_write_waits_for_the_fsync_of_each_replica_but_only_once() {
    with_replicas(async |cluster, replicas @ [leader, follower, _]| {
        for slow in [&replicas[..], &[leader], &[follower]] {
            let slow_down = |faults: &mut DiskFaults| faults.slow(DiskOp::Sync, "", FSYNC);
            slow.iter().for_each(|server| cluster.machine(*server).disk_faults(slow_down));
            let begun = cluster.world.handle.now();
            assert!(cluster.try_write(leader, ALL).await);
            let fsyncs = cluster.world.handle.now().since(begun).div_duration_f64(FSYNC);
            assert!((1.0..1.2).contains(&fsyncs), "with slow disks on {slow:?}, a write took {fsyncs} fsyncs");
            slow.iter().for_each(|server| cluster.machine(*server).disk_faults(DiskFaults::clear));
        }
    });
}

/// Keeps all cores busy with records of `bytes`, until the run ends.
async fn start_other_producers(cluster: &mut Cluster, bytes: usize) {
    const PARTITIONS: i32 = 12;
    cluster.create("other", PARTITIONS, &[]).await;
    // Each server gets requests for each partition, and refuses those that it does not lead.
    for (server, index) in (0..3).flat_map(|server| (0..PARTITIONS).map(move |index| (server, index))) {
        let world = Rc::clone(&cluster.world);
        let id = RecordId { producer: 1, number: 0 };
        let batch = records::encode(0, id, &[bytes], false, world.client.wall_ms(), Codec::None, None);
        drop(cluster.world.client.spawn(TaskGroup::Requests, "other producer", async move {
            loop {
                if produce_to(&world, server, ("other", index), 1, batch.clone()).await.is_err() {
                    world.handle.sleep(ms(500)).await;
                }
            }
        }));
    }
}

/// A record waits for the group commit in progress, and then for its own.
#[test]
fn followers_receive_records_while_they_sync_earlier_ones() {
    let cluster = Some(ClusterPlan::of_three_with_a_controller(&SimRng::new(1)).with_default_timeouts());
    // The start of another journal file would add fsyncs.
    with_cluster_of(Scenario { cluster, journal_file_bytes: 8 << 20, ..scenario() }, &[], async |cluster| {
        let leader = cluster.leader().await;
        cluster.write(1).await;
        (0..3).for_each(|server| cluster.machine(server).disk_faults(|faults| faults.slow(DiskOp::Sync, "", FSYNC)));
        start_other_producers(cluster, 100).await;
        cluster.hosts.pass(ms(2000)).await;
        for _ in 0..20 {
            cluster.hosts.pass(ms(cluster.rng.below(40))).await;
            let begun = cluster.world.handle.now();
            assert!(cluster.try_write(leader, ALL).await);
            let fsyncs = cluster.world.handle.now().since(begun).div_duration_f64(FSYNC);
            assert!(fsyncs < 2.2, "a write took {fsyncs} fsyncs");
        }
    });
}

/// The heavy records go directly to slow segments, and the light ones through the journal.
#[test]
fn a_light_write_does_not_wait_for_the_heavy_ones_of_followers() {
    // With the smaller limit, followers have no room for further heavy records.
    for fetch_bytes in [1 << 20, 80 << 10] {
        let plan = ClusterPlan::of_three_with_a_controller(&SimRng::new(1)).with_default_timeouts();
        let cluster = Some(plan.with_fetch_bytes(fetch_bytes));
        let scenario = Scenario { cluster, journal_file_bytes: 8 << 20, direct_bytes_min: 16 << 10, ..scenario() };
        with_cluster_of(scenario, &[], async |cluster| {
            let leader = cluster.leader().await;
            cluster.write(1).await;
            start_other_producers(cluster, 70 << 10).await;
            (0..3).for_each(|server| {
                cluster.machine(server).disk_faults(|faults| faults.slow(DiskOp::Sync, ".log", FSYNC))
            });
            cluster.hosts.pass(ms(300)).await;
            for _ in 0..30 {
                cluster.hosts.pass(ms(cluster.rng.below(40))).await;
                let begun = cluster.world.handle.now();
                assert!(cluster.try_write(leader, ALL).await);
                let took = cluster.world.handle.now().since(begun);
                assert!(took < FSYNC / 2, "with responses of {fetch_bytes} bytes, a write took {took:?}");
            }
            assert_eq!(cluster.all_in_sync().await.leader, Some(leader));
        });
    }
}

#[test]
fn the_offset_of_a_record_that_only_the_followers_could_store_is_reused_in_a_new_epoch() {
    with_replicas(async |cluster, [leader, ..]| {
        cluster.machine(leader).disk_faults(|faults| {
            // The followers commit the record before the write fails.
            faults.slow(DiskOp::Write, "", FSYNC);
            faults.no_room(DiskOp::Write, "");
        });
        assert!(!cluster.try_write(leader, ALL).await);
        cluster.machine(leader).disk_faults(DiskFaults::clear);
        cluster.write(5).await;
        assert_eq!(cluster.end(), 10, "the next record takes the offset of the rejected one");
        assert_eq!(cluster.leader().await, leader);
        cluster.check_all().await;
    });
}

#[test]
fn replicas_agree_after_the_leader_has_lost_a_record_that_it_had_sent() {
    for followers_restart in [false, true] {
        with_replicas(async |cluster, replicas @ [leader, ..]| {
            cluster.machine(leader).disk_faults(hang);
            let handle = cluster.world.handle.clone();
            assert_eq!(within(&handle, ms(100), cluster.try_write(leader, ALL)).await, None);
            let failing = if followers_restart { &replicas[..] } else { &[leader] };
            cluster.kill(failing);
            cluster.machine(leader).disk_faults(DiskFaults::clear);
            cluster.start(failing);
            cluster.write(5).await;
            assert_eq!(cluster.end(), 11, "a follower leads, with the record that was not acknowledged");
            cluster.check_all().await;
        });
    }
}
