//! Three brokers with two log directories each, and the metadata on a third disk. Each test causes one chain of faults.

use crate::broker::DATA_DIR;
use crate::client::Connection;
use crate::cluster::{ClusterPlan, later_directory, node_id};
use crate::disks::{DISK_A, DISK_B, Sickness, describe, request_move};
use crate::groups::text;
use crate::lost_files::refuses_to_start;
use crate::nemesis::ms;
use crate::probe::Probe;
use crate::producer::REQUEST_TIMEOUT;
use crate::records::{self, Codec, RecordId};
use crate::scenario::Scenario;
use crate::small_cluster::{
    ALL, Cluster, TOPIC, lost, produce_to, scenario, with_cluster, with_cluster_of, with_seeded_cluster,
};
use crate::topics::ServerNumber;
use crate::{racks, replicas};
use coreline_formats::error_code::ErrorCode;
use coreline_formats::protocol::describe_health::{DescribeHealthRequest, STUCK};
use coreline_io::sim::{DiskFaults, DiskOp, SimNode, SimRng, seeds};
use coreline_node::exit_codes::ExitReason;
use kafka_protocol::messages::alter_partition_reassignments_request::{ReassignablePartition, ReassignableTopic};
use kafka_protocol::messages::{AlterPartitionReassignmentsRequest, BrokerId, ElectLeadersRequest, TopicName};
use std::ops::Range;
use std::path::{Path, PathBuf};
use std::time::Duration;

/// A topic with partitions on all disks.
const OTHER: &str = "other";
/// The server that is no broker, in clusters that have one.
const CONTROLLER: ServerNumber = 3;

fn with_disks(test: impl AsyncFnOnce(&mut Cluster)) {
    let plain = scenario();
    let cluster = plain.cluster.clone().map(ClusterPlan::with_default_timeouts);
    with_cluster_of(Scenario { log_dirs: &[DISK_A, DISK_B], cluster, ..plain }, &[("segment.ms", "50")], test);
}

fn other_than(dir: &str) -> &'static str {
    if dir == DISK_A { DISK_B } else { DISK_A }
}

/// Returns the directories that list a replica, each with whether it is only being copied there.
async fn listed(cluster: &mut Cluster, server: ServerNumber, (topic, index): (&str, i32)) -> Vec<(String, bool)> {
    let ask = async |world: &_| {
        describe(&Connection::open_to(world, "admin", server).await.map_err(lost)?).await.map_err(lost)
    };
    let mut found = Vec::new();
    for dir in cluster.until("describe the log directories", ask).await {
        let partitions = dir.topics.iter().filter(|t| t.name.as_str() == topic).flat_map(|t| &t.partitions);
        found.extend(
            partitions.filter(|p| p.partition_index == index).map(|p| (dir.log_dir.to_string(), p.is_future_key)),
        );
    }
    found
}

async fn disk_of(cluster: &mut Cluster, server: ServerNumber) -> String {
    listed(cluster, server, (TOPIC, 0)).await.into_iter().find(|(_, is_future)| !is_future).expect("a replica").0
}

async fn ask_to_move(cluster: &mut Cluster, server: ServerNumber, replica: (&str, i32), to: &str) -> Option<ErrorCode> {
    let connection = Connection::open_to(&cluster.world, "admin", server).await.expect("the server is up");
    request_move(&connection, replica, to).await.expect("a response")
}

async fn wait_until_on(cluster: &mut Cluster, server: ServerNumber, replica: (&str, i32), dir: &str) {
    for _ in 0..500 {
        if listed(cluster, server, replica).await == [(dir.to_owned(), false)] {
            return;
        }
        cluster.hosts.pass(ms(20)).await;
    }
    panic!("{replica:?} is not only in {dir}: {:?}", listed(cluster, server, replica).await);
}

/// Returns a partition of another topic that `server` leads, after moving it to `dir`.
async fn neighbor(cluster: &mut Cluster, server: ServerNumber, dir: &str) -> i32 {
    cluster.create(OTHER, 3, &[]).await;
    let find = async |world: &_| {
        let connection = Connection::open_to(world, "observer", server).await.map_err(lost)?;
        let all = replicas::partitions(world, &connection).await.map_err(lost)?;
        let led = all.iter().find(|p| p.topic.0.as_str() == OTHER && p.leader == Some(server) && p.in_sync.len() == 3);
        led.map(|partition| partition.index).ok_or_else(|| format!("{all:?}"))
    };
    let index = cluster.until("a partition of the server", find).await;
    cluster.hosts.pass(ms(100)).await;
    assert_eq!(ask_to_move(cluster, server, (OTHER, index), dir).await, Some(ErrorCode::None));
    wait_until_on(cluster, server, (OTHER, index), dir).await;
    index
}

/// Writes to that partition through `server`, without a retry, and returns how long it took.
async fn write_neighbor(cluster: &Cluster, server: ServerNumber, index: i32) -> Duration {
    let (id, begun) = (RecordId { producer: 1, number: 0 }, cluster.world.handle.now());
    let batch = records::encode(0, id, &[100], false, cluster.world.client.wall_ms(), Codec::None, None);
    produce_to(&cluster.world, server, (OTHER, index), ALL, batch).await.expect("the other disk works");
    cluster.world.handle.now().since(begun)
}

fn processes(cluster: &Cluster, server: ServerNumber) -> u64 {
    cluster.world.servers[server].processes.get().into()
}

async fn restart(cluster: &mut Cluster, server: ServerNumber) {
    cluster.hosts.all[server].stop().await;
    cluster.start(&[server]);
    cluster.hosts.wait_until_ready().await;
}

/// Removes a directory of a server that is down, and returns its files by their paths in it.
fn take_out(cluster: &Cluster, server: ServerNumber, dir: &str) -> Vec<(PathBuf, Vec<u8>)> {
    let machine = cluster.machine(server);
    let file =
        |(path, _): (PathBuf, u64)| Some((path.strip_prefix(dir).ok()?.to_owned(), machine.file_contents(&path)?));
    let files = machine.files().into_iter().filter_map(file).collect();
    assert!(machine.remove_path(dir), "there is no {dir}");
    files
}

/// Puts these files in the place of a directory.
fn put_in(cluster: &Cluster, server: ServerNumber, dir: &str, files: &[(PathBuf, Vec<u8>)]) {
    cluster.machine(server).remove_path(dir);
    files.iter().for_each(|(path, contents)| cluster.machine(server).put_file(Path::new(dir).join(path), contents));
}

/// Writes records of which the first are in segments, and the last only in the journals.
async fn write_to_segments_and_journals(cluster: &mut Cluster) {
    cluster.write(5).await;
    cluster.hosts.restart_all(None).await;
    cluster.hosts.wait_until_ready().await;
    cluster.all_in_sync().await;
    cluster.write(5).await;
}

/// Each broker loses the disk with its replica, which it makes again on the replacement or on its other disk.
#[test]
fn replaced_disks_that_return_bring_back_their_segments_and_their_journals() {
    for (is_on_replacement, restarts) in [(true, 1), (false, 1), (false, 2)] {
        with_disks(async |cluster| {
            write_to_segments_and_journals(cluster).await;
            let mut dirs = Vec::new();
            for server in 0..3 {
                dirs.push(disk_of(cluster, server).await);
            }
            cluster.kill(&[0, 1, 2]);
            let shelf: Vec<_> = (0..3).map(|server| take_out(cluster, server, &dirs[server])).collect();
            for (host, dir) in cluster.hosts.all.iter_mut().zip(&dirs) {
                host.replace_disk(dir);
                host.set("cordoned.log.dirs", if is_on_replacement { other_than(dir) } else { dir });
            }
            // At its second startup, the node forgets the old disk.
            for _ in 0..restarts {
                cluster.start(&[0, 1, 2]);
                cluster.hosts.wait_until_ready().await;
                cluster.hosts.pass(ms(1000)).await;
                cluster.partition("no replica has the records", |found| found.leader.is_none()).await;
                cluster.kill(&[0, 1, 2]);
            }
            (0..3).for_each(|server| put_in(cluster, server, &dirs[server], &shelf[server]));
            cluster.start(&[0, 1, 2]);
            cluster.hosts.wait_until_ready().await;
            let unclean = ElectLeadersRequest::default().with_election_type(1).with_topic_partitions(None);
            let connection = Connection::open(&cluster.world, "admin").await.expect("the servers are up");
            connection.call(2, &unclean.with_timeout_ms(1000), REQUEST_TIMEOUT).await.expect("a response");
            cluster.write(1).await;
            cluster.check_all().await;
        });
    }
}

#[test]
fn an_old_copy_on_a_disk_that_returns_does_not_replace_a_newer_one_and_is_kept() {
    with_disks(async |cluster| {
        write_to_segments_and_journals(cluster).await;
        let dir = disk_of(cluster, 0).await;
        let bytes: usize = cluster.check(0).await.values().map(|batch| batch.len()).sum();
        cluster.kill(&[0]);
        let shelf = take_out(cluster, 0, &dir);
        cluster.hosts.all[0].replace_disk(&dir);
        cluster.hosts.all[0].set("cordoned.log.dirs", &dir);
        cluster.start(&[0]);
        cluster.hosts.wait_until_ready().await;
        wait_until_on(cluster, 0, (TOPIC, 0), other_than(&dir)).await;
        cluster.all_in_sync().await;
        cluster.write(5).await;
        cluster.kill(&[0, 1, 2]);
        put_in(cluster, 0, &dir, &shelf);
        cluster.start(&[0, 1, 2]);
        cluster.hosts.wait_until_ready().await;
        cluster.check_all().await;
        assert_eq!(disk_of(cluster, 0).await, other_than(&dir));
        let is_kept =
            |path: &Path| path.to_string_lossy().contains("-stray/") && path.extension() == Some("log".as_ref());
        let kept: u64 = cluster.machine(0).files().iter().filter(|(path, _)| is_kept(path)).map(|(_, len)| len).sum();
        assert_eq!(kept, bytes as u64);
    });
}

/// The node had one directory, which now is only `metadata.log.dir`.
#[test]
fn replicas_are_not_left_behind_in_the_metadata_directory() {
    for (is_moved, is_clean) in [(false, true), (true, false), (true, true)] {
        with_cluster(async |cluster| {
            write_to_segments_and_journals(cluster).await;
            if is_clean {
                cluster.hosts.all[0].stop().await;
            } else {
                cluster.kill(&[0]);
            }
            cluster.hosts.all[0].log_dirs = vec![DISK_A];
            cluster.hosts.all[0].replace_disk(DISK_A);
            if is_moved {
                let files = take_out(cluster, 0, &format!("{DATA_DIR}/{TOPIC}-0"));
                put_in(cluster, 0, &format!("{DISK_A}/{TOPIC}-0"), &files);
            }
            cluster.start(&[0]);
            let is_complete = is_moved && is_clean;
            if !is_complete {
                cluster.hosts.all[0].may_not_start = vec![ExitReason::DataDirectory];
                let before = processes(cluster, 0);
                while processes(cluster, 0) < before + 2 {
                    cluster.hosts.pass(ms(1)).await;
                    assert!(!cluster.hosts.all[0].is_ready(), "moved: {is_moved}");
                }
                cluster.kill(&[0]);
                cluster.hosts.all[0].log_dirs.push(DATA_DIR);
                cluster.start(&[0]);
            }
            cluster.hosts.wait_until_ready().await;
            cluster.check_all().await;
            // A directory without the records of its journal is not used: this replica was fetched again.
            assert_eq!(disk_of(cluster, 0).await, if is_complete { DISK_A } else { DATA_DIR }, "moved: {is_moved}");
        });
    }
}

#[test]
fn a_sick_disk_loses_its_leaderships_within_2_s_and_the_other_disk_does_not_notice() {
    for sickness in [Sickness::Dead, Sickness::Hung, Sickness::Full] {
        with_disks(async |cluster| {
            cluster.write(5).await;
            let leader = cluster.leader().await;
            let sick = disk_of(cluster, leader).await;
            let index = neighbor(cluster, leader, other_than(&sick)).await;
            write_neighbor(cluster, leader, index).await;
            cluster.hosts.all[leader].keeps_offline_disks = true;
            cluster.machine(leader).disk_faults(|faults| sickness.cause(faults, &sick));
            let (begun, world) = (cluster.world.handle.now(), cluster.world.clone());
            let batch = records::encode(0, RecordId { producer: 2, number: 0 }, &[100], false, 1, Codec::None, None);
            let refused = cluster
                .world
                .handle
                .spawn("producer", async move { produce_to(&world, leader, (TOPIC, 0), ALL, batch).await });
            while cluster.world.handle.now().since(begun) < ms(1950) {
                let took = write_neighbor(cluster, leader, index).await;
                assert!(took < ms(20), "{sickness:?}: {took:?}");
                cluster.hosts.pass(ms(10)).await;
            }
            assert_ne!(cluster.leader().await, leader, "{sickness:?}");
            drop(refused.await);
            cluster.write(5).await;
            let resumed = cluster.world.handle.now().since(begun);
            assert!(resumed < ms(2500), "{sickness:?}: {resumed:?}");
            cluster.hosts.pass(ms(20_000)).await;
            write_neighbor(cluster, leader, index).await;
            assert_eq!(processes(cluster, leader), 1);
            assert_eq!(cluster.hosts.all[leader].offline_disk().is_some(), sickness == Sickness::Dead);
            cluster.machine(leader).disk_faults(DiskFaults::clear);
            if sickness == Sickness::Dead {
                restart(cluster, leader).await;
            }
            cluster.check_all().await;
        });
    }
}

#[test]
fn a_node_starts_without_a_disk_and_does_not_use_its_empty_mount_point() {
    with_disks(async |cluster| {
        cluster.write(5).await;
        let leader = cluster.leader().await;
        let missing = disk_of(cluster, leader).await;
        let index = neighbor(cluster, leader, other_than(&missing)).await;
        cluster.kill(&[leader]);
        let machine = cluster.machine(leader).clone();
        let on_disk = || machine.files().into_iter().map(|(path, _)| path).filter(|path| path.starts_with(&missing));
        let unmounted: Vec<_> = on_disk().map(|path| (machine.file_contents(&path).expect("a file"), path)).collect();
        machine.remove_path(&missing);
        cluster.hosts.all[leader].keeps_offline_disks = true;
        cluster.start(&[leader]);
        cluster.hosts.wait_until_ready().await;
        cluster.write(5).await;
        cluster.create("later", 4, &[]).await;
        cluster.hosts.pass(ms(15_000)).await;
        assert!(cluster.hosts.all[leader].offline_disk().is_some_and(|why| why.contains("no meta.properties")));
        assert_eq!(on_disk().count(), 0);
        assert_eq!(listed(cluster, leader, (TOPIC, 0)).await, []);
        assert_eq!(listed(cluster, leader, (OTHER, index)).await.len(), 1);
        assert_eq!(listed(cluster, leader, ("later", 3)).await, [(other_than(&missing).to_owned(), false)]);
        assert!(!cluster.partition("the partition", |_| true).await.in_sync.contains(&leader));
        cluster.hosts.all[leader].stop().await;
        unmounted.iter().for_each(|(contents, path)| machine.put_file(path, contents));
        cluster.start(&[leader]);
        cluster.check_all().await;
        assert_eq!(disk_of(cluster, leader).await, missing);
    });
}

#[test]
fn a_replaced_disk_is_filled_from_other_brokers_also_if_it_had_the_metadata() {
    for has_metadata in [false, true] {
        with_disks(async |cluster| {
            cluster.write(20).await;
            let leader = cluster.leader().await;
            let dir = disk_of(cluster, leader).await;
            cluster.kill(&[leader]);
            let host = &cluster.hosts.all[leader];
            match has_metadata {
                true => host.replace_metadata(later_directory(leader, &host.cluster_id(), &cluster.rng)),
                false => host.replace_disk(&dir),
            }
            // At once: the controller still takes it for the leader.
            cluster.start(&[leader]);
            cluster.write(5).await;
            cluster.hosts.wait_until_ready().await;
            cluster.hosts.pass(ms(5000)).await;
            cluster.check_all().await;
        });
    }
}

#[test]
fn the_last_in_sync_replica_is_not_replaced_by_an_empty_one() {
    with_disks(async |cluster| {
        cluster.write(5).await;
        let leader = cluster.leader().await;
        let dir = disk_of(cluster, leader).await;
        cluster.kill(&[0, 1, 2]);
        cluster.hosts.all[leader].replace_disk(&dir);
        // The two are a quorum, and one of them has all records.
        cluster.start(&[leader, (leader + 1) % 3]);
        cluster.write(5).await;
        cluster.start(&[(leader + 2) % 3]);
        cluster.hosts.pass(ms(5000)).await;
        cluster.check_all().await;
    });
}

#[test]
fn a_node_gains_a_disk_and_gives_it_up_again() {
    with_cluster(async |cluster| {
        cluster.write(5).await;
        let leader = cluster.leader().await;
        let first = disk_of(cluster, leader).await;
        cluster.kill(&[leader]);
        cluster.hosts.all[leader].log_dirs.push(DISK_A);
        cluster.hosts.all[leader].may_not_start = vec![ExitReason::DataDirectory];
        cluster.start(&[leader]);
        cluster.hosts.pass(ms(3000)).await;
        assert!(!cluster.hosts.all[leader].is_ready(), "nobody has formatted the directory");
        cluster.hosts.all[leader].replace_disk(DISK_A);
        cluster.hosts.wait_until_ready().await;
        assert_eq!(disk_of(cluster, leader).await, first);
        for dir in [DISK_A, &first] {
            cluster.all_in_sync().await;
            assert_eq!(ask_to_move(cluster, leader, (TOPIC, 0), dir).await, Some(ErrorCode::None));
            wait_until_on(cluster, leader, (TOPIC, 0), dir).await;
            cluster.write(5).await;
        }
        assert!(cluster.hosts.all[leader].properties().is_one_of_several);
        cluster.hosts.all[leader].log_dirs.pop();
        restart(cluster, leader).await;
        assert!(!cluster.hosts.all[leader].properties().is_one_of_several, "older versions can start again");
        cluster.check_all().await;
    });
}

#[test]
fn moves_of_leaders_and_followers_hardly_delay_a_producer() {
    with_disks(async |cluster| {
        let leader = cluster.leader().await;
        for server in [0, 1, 2, 0, 1, 2] {
            let to = other_than(&disk_of(cluster, server).await);
            assert_eq!(ask_to_move(cluster, server, (TOPIC, 0), to).await, Some(ErrorCode::None));
            while listed(cluster, server, (TOPIC, 0)).await != [(to.to_owned(), false)] {
                let begun = cluster.world.handle.now();
                assert!(cluster.try_write(leader, ALL).await);
                let took = cluster.world.handle.now().since(begun);
                assert!(took < ms(100), "{took:?}");
            }
            let found = cluster.partition("the partition", |_| true).await;
            assert_eq!((found.leader, found.in_sync.len()), (Some(leader), 3));
        }
        cluster.check_all().await;
    });
}

/// A high watermark without records waits for the end of the followers' requests. By then the leader's log is between two disks.
#[test]
fn followers_learn_the_high_watermark_although_the_leader_moves() {
    with_cluster_of(Scenario { log_dirs: &[DISK_A, DISK_B], ..scenario() }, &[], async |cluster| {
        let leader = cluster.leader().await;
        let from = disk_of(cluster, leader).await;
        cluster.write(1).await;
        cluster.machine(leader).disk_faults(|faults| faults.slow(DiskOp::Sync, &format!("{from}/journal/"), ms(1000)));
        assert_eq!(ask_to_move(cluster, leader, (TOPIC, 0), other_than(&from)).await, Some(ErrorCode::None));
        wait_until_on(cluster, leader, (TOPIC, 0), other_than(&from)).await;
        cluster.check_all().await;
    });
}

/// All brokers move their replica and lose power together, so none can make up for what another loses.
#[test]
fn a_move_survives_a_power_loss_at_any_step() {
    with_disks(async |cluster| {
        let mut has_moved = [0, 0];
        for step in (0..60).step_by(3) {
            cluster.write(3).await;
            let mut targets = Vec::new();
            for server in 0..3 {
                let to = other_than(&disk_of(cluster, server).await);
                assert_eq!(ask_to_move(cluster, server, (TOPIC, 0), to).await, Some(ErrorCode::None));
                targets.push(to);
            }
            cluster.write(step % 2).await;
            cluster.hosts.pass(Duration::from_micros(u64::from(step * step) * 100)).await;
            for (server, to) in targets.iter().enumerate() {
                let is_there = |(path, _): &(PathBuf, u64)| path.starts_with(format!("{to}/{TOPIC}-0"));
                has_moved[usize::from(cluster.machine(server).files().iter().any(is_there))] += 1;
            }
            cluster.hosts.restart_all(Some(true)).await;
            cluster.hosts.wait_until_ready().await;
            cluster.check_all().await;
            for server in 0..3 {
                let to =
                    listed(cluster, server, (TOPIC, 0)).await.into_iter().max_by_key(|found| found.1).expect("one").0;
                wait_until_on(cluster, server, (TOPIC, 0), &to).await;
            }
        }
        assert!(has_moved.iter().all(|count| *count > 6), "power losses before and after the switch: {has_moved:?}");
    });
}

#[test]
fn startup_completes_a_move_that_was_recorded() {
    with_disks(async |cluster| {
        cluster.write(5).await;
        let mut targets = Vec::new();
        for server in [0, 1, 2] {
            targets.push(other_than(&disk_of(cluster, server).await));
        }
        for (server, to) in targets.iter().enumerate() {
            let machine = cluster.machine(server).clone();
            let names = || machine.files().into_iter().map(|(path, _)| path.display().to_string());
            let records =
                || names().filter(|name| name.contains("replica-placement") && !name.ends_with("tmp")).count();
            let before = records();
            assert_eq!(ask_to_move(cluster, server, (TOPIC, 0), to).await, Some(ErrorCode::None));
            machine.disk_faults(|faults| faults.slow(DiskOp::Sync, "replica-placement", ms(5)));
            while records() == before {
                cluster.hosts.pass(ms(1)).await;
            }
            // The copy cannot get its name.
            machine.disk_faults(|faults| faults.stuck(DiskOp::Meta, to));
            cluster.hosts.pass(ms(20)).await;
            assert!(names().any(|name| name.contains("future-replicas")));
        }
        cluster.kill(&[0, 1, 2]);
        (0..3).for_each(|server| cluster.machine(server).disk_faults(DiskFaults::clear));
        cluster.start(&[0, 1, 2]);
        cluster.check_all().await;
        for (server, to) in targets.iter().enumerate() {
            assert_eq!(listed(cluster, server, (TOPIC, 0)).await, [((*to).to_owned(), false)]);
        }
    });
}

/// Under the partition's name, the outdated directory would be loaded if the other disk were lost.
#[test]
fn startup_sets_aside_a_directory_that_a_move_has_left() {
    with_disks(async |cluster| {
        write_to_segments_and_journals(cluster).await;
        let (from, machine) = (disk_of(cluster, 0).await, cluster.machine(0).clone());
        machine.disk_faults(|faults| faults.slow(DiskOp::Sync, "replica-placement", ms(100)));
        let hits = || machine.disk_faults(|faults| faults.hits());
        let before = hits();
        assert_eq!(ask_to_move(cluster, 0, (TOPIC, 0), other_than(&from)).await, Some(ErrorCode::None));
        while hits() == before {
            cluster.hosts.pass(ms(1)).await;
        }
        machine.disk_faults(|faults| faults.no_room(DiskOp::Meta, &format!("{from}/{TOPIC}-0")));
        cluster.hosts.pass(ms(2000)).await;
        cluster.write(5).await;
        // The disk stays online without space for the new name, and if the directory cannot be read.
        restart(cluster, 0).await;
        machine.disk_faults(|faults| faults.fail_every(DiskOp::Read, &format!("{from}/{TOPIC}-0")));
        restart(cluster, 0).await;
        neighbor(cluster, 0, &from).await;
        assert!(cluster.hosts.all[0].has_two_copies());

        machine.disk_faults(DiskFaults::clear);
        restart(cluster, 0).await;
        assert!(!cluster.hosts.all[0].has_two_copies());
        assert!(machine.files().iter().any(|(path, _)| path.to_string_lossy().contains("-stray/")));
        assert_eq!(disk_of(cluster, 0).await, other_than(&from));
        cluster.check_all().await;
    });
}

/// The next startup may be too late: the new disk may be gone by then.
#[test]
fn a_move_removes_the_old_directory_once_there_is_space_or_fails_its_disk() {
    for is_full in [true, false] {
        with_disks(async |cluster| {
            write_to_segments_and_journals(cluster).await;
            let (from, machine) = (disk_of(cluster, 0).await, cluster.machine(0).clone());
            let old = format!("{from}/{TOPIC}-0");
            let is_left = || machine.files().iter().any(|(path, _)| path.starts_with(&old));
            cluster.hosts.all[0].keeps_offline_disks = true;
            // The copy is complete when the placement is recorded.
            machine.disk_faults(|faults| faults.slow(DiskOp::Sync, "replica-placement", ms(100)));
            let hits = || machine.disk_faults(|faults| faults.hits());
            let before = hits();
            assert_eq!(ask_to_move(cluster, 0, (TOPIC, 0), other_than(&from)).await, Some(ErrorCode::None));
            while hits() == before {
                cluster.hosts.pass(ms(1)).await;
            }
            machine.disk_faults(|faults| match is_full {
                true => faults.no_room(DiskOp::Meta, &old),
                false => faults.fail_every(DiskOp::Read, &format!("{old}/partition.metadata")),
            });
            cluster.hosts.pass(ms(2000)).await;
            assert!(is_left());
            machine.disk_faults(DiskFaults::clear);
            cluster.hosts.pass(ms(2000)).await;
            assert_eq!(cluster.hosts.all[0].offline_disk().is_none(), is_full);
            if !is_full {
                restart(cluster, 0).await;
            }
            assert!(!is_left(), "full: {is_full}");
            assert_eq!(disk_of(cluster, 0).await, other_than(&from));
            cluster.check_all().await;
        });
    }
}

/// As after a restore, the node has no record of its replicas' disks. It must not give this one the other disk, empty.
#[test]
fn startup_does_not_overlook_a_directory_that_it_cannot_read() {
    with_disks(async |cluster| {
        write_to_segments_and_journals(cluster).await;
        let dir = disk_of(cluster, 0).await;
        neighbor(cluster, 0, other_than(&dir)).await;
        cluster.hosts.all[0].set("cordoned.log.dirs", &dir);
        cluster.hosts.all[0].stop().await;
        assert!(cluster.machine(0).remove_path(format!("{DATA_DIR}/replica-placement")));
        let file = format!("{TOPIC}-0/partition.metadata");
        cluster.machine(0).disk_faults(|faults| faults.fail_next(DiskOp::Read, &file));
        cluster.hosts.all[0].keeps_offline_disks = true;
        cluster.hosts.all[0].may_not_start = vec![ExitReason::DataDirectory];
        cluster.start(&[0]);
        cluster.hosts.wait_until_ready().await;
        assert_eq!(disk_of(cluster, 0).await, dir);
    });
}

/// Stops the first server, and moves the directory of its replica to its other disk by hand. Returns that disk.
async fn move_by_hand(cluster: &mut Cluster) -> &'static str {
    let from = disk_of(cluster, 0).await;
    cluster.hosts.all[0].stop().await;
    let files = take_out(cluster, 0, &format!("{from}/{TOPIC}-0"));
    put_in(cluster, 0, &format!("{}/{TOPIC}-0", other_than(&from)), &files);
    other_than(&from)
}

#[test]
fn startup_does_not_take_a_directory_with_a_corrupt_topic_id_for_that_of_another_topic() {
    with_disks(async |cluster| {
        write_to_segments_and_journals(cluster).await;
        let to = move_by_hand(cluster).await;
        cluster.machine(0).put_file(format!("{to}/{TOPIC}-0/partition.metadata"), &[]);
        cluster.hosts.all[0].keeps_offline_disks = true;
        cluster.start(&[0]);
        cluster.hosts.wait_until_ready().await;
        let why = cluster.hosts.all[0].offline_disk().expect("a disk is offline");
        assert!(why.contains("partition.metadata") && why.contains("topic_id: "), "{why}");
    });
}

/// An empty replica could take its place otherwise.
#[test]
fn startup_does_not_take_an_unreadable_directory_for_that_of_another_topic() {
    with_disks(async |cluster| {
        write_to_segments_and_journals(cluster).await;
        let to = move_by_hand(cluster).await;
        let file = format!("{to}/{TOPIC}-0/partition.metadata");
        cluster.machine(0).disk_faults(|faults| faults.fail_every(DiskOp::Read, &file));
        cluster.hosts.all[0].keeps_offline_disks = true;
        cluster.start(&[0]);
        cluster.hosts.wait_until_ready().await;
        let why = cluster.hosts.all[0].offline_disk().expect("a disk is offline");
        assert!(why.contains(&file) && why.contains("if a deleted topic has left it"), "{why}");
    });
}

/// A shutdown at the end of a move leaves the empty directory of the future replica behind.
#[test]
fn startup_does_not_remove_a_directory_that_was_moved_by_hand_after_a_move() {
    with_disks(async |cluster| {
        write_to_segments_and_journals(cluster).await;
        let (first, machine) = (other_than(&disk_of(cluster, 0).await), cluster.machine(0).clone());
        let names = || machine.files().into_iter().map(|(path, _)| path);
        assert_eq!(ask_to_move(cluster, 0, (TOPIC, 0), first).await, Some(ErrorCode::None));
        machine.disk_faults(|faults| faults.slow(DiskOp::Sync, "future-replicas", ms(5)));
        let future = loop {
            match names().find(|path| path.starts_with(format!("{first}/future-replicas"))) {
                Some(path) => break path.iter().take(6).collect::<PathBuf>(),
                None => cluster.hosts.pass(ms(1)).await,
            }
        };
        wait_until_on(cluster, 0, (TOPIC, 0), first).await;
        let second = move_by_hand(cluster).await;
        machine.put_file(future.join("left"), &[]);
        cluster.start(&[0]);
        cluster.hosts.wait_until_ready().await;
        assert_eq!(disk_of(cluster, 0).await, second);
        cluster.check_all().await;
    });
}

/// The journals must be flushed. The exit code must not send the operator to look for corruption.
#[test]
fn a_change_of_cores_on_a_full_disk_is_refused_for_lack_of_space() {
    with_cluster_of(Scenario { log_dirs: &[DATA_DIR, DISK_A], ..scenario() }, &[], async |cluster| {
        cluster.write(1).await;
        cluster.check_all().await;
        assert_eq!(ask_to_move(cluster, 0, (TOPIC, 0), DATA_DIR).await, Some(ErrorCode::None));
        wait_until_on(cluster, 0, (TOPIC, 0), DATA_DIR).await;
        cluster.write(60).await;
        cluster.kill(&[0]);
        cluster.machine(0).set_disk_capacity(Some(0));
        cluster.hosts.all[0].shards += 1;
        assert!(refuses_to_start(&mut cluster.hosts, 0, vec![ExitReason::DataDirectory]).await);
        cluster.machine(0).set_disk_capacity(None);
        cluster.start(&[0]);
        cluster.hosts.wait_until_ready().await;
        cluster.check_all().await;
    });
}

/// The partitions of [`truncates_once`].
const TRUNCATING: [(&str, i32); 3] = [(TOPIC, 0), (OTHER, 0), (OTHER, 1)];

/// Writes the records with these numbers to each of them.
async fn write_to_all(cluster: &mut Cluster, numbers: Range<u32>) {
    cluster.write(numbers.end - numbers.start).await;
    let mut probe = Probe::new(&cluster.world);
    for number in numbers {
        let id = RecordId { producer: 1, number };
        let batch = records::encode(0, id, &[100], false, cluster.world.client.wall_ms(), Codec::None, None);
        for index in 0..2 {
            let write = async |_: &_| probe.send((OTHER, index), batch.clone(), ALL).await;
            cluster.until("write to the other topic", write).await;
        }
    }
}

/// Returns the files in which a partition has set records aside, or has begun to.
fn files_aside(machine: &SimNode, (topic, index): (&str, i32)) -> Vec<PathBuf> {
    let is_aside = |path: &str| path.contains(&format!("/{topic}-{index}.")) && path.contains("-truncated/");
    machine.files().into_iter().map(|(path, _)| path).filter(|path| is_aside(&path.to_string_lossy())).collect()
}

/// 3 partitions set records aside one after the other, in an order that the seed chooses. While the first one does, `disturb` makes
/// the others follow their leader anew. The third delays a further truncation of the second until that could have fetched new
/// records. `disturb` gets the follower, the leader, and the partitions that wait.
fn truncates_once(disturb: impl AsyncFnOnce(&mut Cluster, ServerNumber, ServerNumber, Vec<(&'static str, i32)>)) {
    let settings = [("unclean.leader.election.enable", "true"), ("min.insync.replicas", "1")];
    let plan = Some(ClusterPlan::of_three_with_a_controller(&SimRng::new(1)));
    let scenario = Scenario { log_dirs: &[DISK_A, DISK_B], cluster: plan, ..scenario() };
    with_seeded_cluster(seeds(1).start, scenario, &settings, async |cluster| {
        cluster.create(OTHER, 2, &settings).await;
        write_to_all(cluster, 0..5).await;
        let [first, second, last] = cluster.all_in_sync().await.replicas[..] else { panic!("3 replicas") };
        cluster.kill(&[last]);
        cluster.all_tell("a follower leaves", |partition| partition.in_sync.len() == 2).await;
        write_to_all(cluster, 5..15).await;
        // High watermarks reach the disks.
        cluster.hosts.pass(ms(6000)).await;
        cluster.kill(&[first, second]);
        cluster.start(&[last]);
        cluster.partition("an unclean election", |partition| partition.leader == Some(last)).await;
        cluster.give_up_from(5);
        write_to_all(cluster, 15..20).await;

        let machine = cluster.machine(first).clone();
        machine.disk_faults(|faults| faults.slow(DiskOp::Write, "-truncated", ms(20_000)));
        cluster.start(&[first]);
        let waiting = || Vec::from_iter(TRUNCATING.into_iter().filter(|it| files_aside(&machine, *it).is_empty()));
        let has_begun = async |_: &_| if waiting().len() == 2 { Ok(()) } else { Err(format!("{:?}", waiting())) };
        cluster.until("1 partition sets records aside", has_begun).await;
        // The others learn that they must, too.
        cluster.hosts.pass(ms(2000)).await;
        disturb(cluster, first, last, waiting()).await;
        assert_eq!(waiting().len(), 2, "the others still wait");
        // Long enough for a second copy.
        cluster.hosts.pass(ms(80_000)).await;
        for partition in TRUNCATING {
            let decode = |path: PathBuf| records::decode(0, &machine.file_contents(path).expect("a file"));
            let batches = files_aside(&machine, partition).into_iter().flat_map(|path| decode(path).expect("batches"));
            let mut numbers: Vec<u32> =
                batches.flat_map(|batch| batch.records).map(|record| record.id.number).collect();
            // A write that has waited for the killed follower may have been repeated.
            numbers.dedup();
            assert_eq!(numbers, Vec::from_iter(5..15), "{partition:?}");
        }
        cluster.start(&[second]);
        cluster.check_all().await;
    });
}

#[test]
fn moves_do_not_make_a_follower_truncate_twice() {
    truncates_once(async |cluster, follower, _, waiting| {
        for replica in waiting {
            let (from, _) = listed(cluster, follower, replica).await.remove(0);
            for to in [other_than(&from), &from] {
                assert_eq!(ask_to_move(cluster, follower, replica, to).await, Some(ErrorCode::None));
                wait_until_on(cluster, follower, replica, to).await;
            }
        }
    });
}

/// No other replica may lead, so the leader keeps its epoch.
#[test]
fn a_leader_that_is_fenced_for_a_while_does_not_make_a_follower_truncate_twice() {
    truncates_once(async |cluster, _, leader, _| {
        for topic in [TOPIC, OTHER] {
            let forbid =
                async |world: &_| racks::set(world, Some(topic), "unclean.leader.election.enable", "false").await;
            cluster.until("forbid unclean elections", forbid).await;
        }
        cluster.cut(leader, CONTROLLER);
        cluster.hosts.pass(ms(11_000)).await;
        cluster.heal(leader, CONTROLLER);
    });
}

#[test]
fn a_move_is_throttled_and_a_failed_target_leaves_the_replica_where_it_is() {
    with_disks(async |cluster| {
        let leader = cluster.leader().await;
        cluster.hosts.all[leader].set("replica.alter.log.dirs.io.max.bytes.per.second", "10000");
        restart(cluster, leader).await;
        cluster.all_in_sync().await;
        cluster.write(300).await;
        let from = disk_of(cluster, leader).await;
        let to = other_than(&from);
        assert_eq!(ask_to_move(cluster, leader, (TOPIC, 0), "/mnt/c").await, Some(ErrorCode::LogDirNotFound));
        assert_eq!(ask_to_move(cluster, leader, (TOPIC, 0), to).await, Some(ErrorCode::None));
        cluster.hosts.pass(ms(2000)).await;
        let mut during = listed(cluster, leader, (TOPIC, 0)).await;
        during.sort_by_key(|found| found.1);
        assert_eq!(during, [(from.clone(), false), (to.to_owned(), true)], "50 KB take 5 s");
        cluster.hosts.all[leader].keeps_offline_disks = true;
        cluster.machine(leader).disk_faults(|faults| faults.fail_every(DiskOp::Write, to));
        cluster.hosts.pass(ms(10_000)).await;
        assert_eq!(listed(cluster, leader, (TOPIC, 0)).await, [(from, false)]);
        cluster.write(5).await;
        cluster.check_all().await;
    });
}

async fn reassign(cluster: &Cluster, servers: &[ServerNumber]) {
    let ids = servers.iter().map(|server| BrokerId(node_id(*server))).collect();
    let wanted = ReassignablePartition::default().with_replicas(Some(ids));
    let topic = ReassignableTopic::default().with_name(TopicName(text(TOPIC))).with_partitions(vec![wanted]);
    let request = AlterPartitionReassignmentsRequest::default().with_timeout_ms(5000).with_topics(vec![topic]);
    let connection = Connection::open_to(&cluster.world, "admin", servers[0]).await.expect("the server is up");
    let response = connection.call(0, &request, REQUEST_TIMEOUT).await.expect("a response");
    assert_eq!(response.responses[0].partitions[0].error_code, 0, "{response:?}");
}

async fn stuck_moves(cluster: &Cluster, server: ServerNumber) -> String {
    let connection = Connection::open_to(&cluster.world, "admin", server).await.expect("the server is up");
    let problems = connection.call(0, &DescribeHealthRequest, REQUEST_TIMEOUT).await.expect("a response").problems;
    problems.into_iter().filter(|row| row.cause == format!("{STUCK}move")).map(|row| row.message + "\n").collect()
}

#[test]
fn moves_to_a_disk_and_to_a_broker_are_reported_while_they_hang() {
    const RATE: &str = "replica.alter.log.dirs.io.max.bytes.per.second";
    with_disks(async |cluster| {
        // Whole blocks, because the last one is copied without the throttle.
        cluster.write(100).await;
        write_to_segments_and_journals(cluster).await;
        let leader = cluster.leader().await;
        let (follower, absent) = ((leader + 1) % 3, (leader + 2) % 3);
        reassign(cluster, &[leader, follower]).await;
        cluster.all_tell("two replicas", |found| found.replicas.len() == 2).await;
        cluster.hosts.all[absent].stop().await;
        cluster.hosts.all[absent].stay_down();
        reassign(cluster, &[leader, follower, absent]).await;
        cluster.hosts.all[leader].set(RATE, "0");
        let to = other_than(&disk_of(cluster, leader).await);
        assert_eq!(ask_to_move(cluster, leader, (TOPIC, 0), to).await, Some(ErrorCode::None));
        cluster.hosts.pass(ms(67_000)).await;
        let stuck = stuck_moves(cluster, leader).await;
        assert!(
            stuck.contains(&format!("broker {} is fenced or unregistered; it is needed for t-0", absent + 1)),
            "{stuck}"
        );
        assert!(stuck.contains(&format!("the move of t-0 to {to} copies nothing")), "{stuck}");
        cluster.hosts.all[leader].set(RATE, "1000000");
        cluster.start(&[absent]);
        cluster.check_all().await;
        wait_until_on(cluster, leader, (TOPIC, 0), to).await;
        cluster.hosts.pass(ms(5000)).await;
        assert_eq!(stuck_moves(cluster, leader).await, "");
    });
}
