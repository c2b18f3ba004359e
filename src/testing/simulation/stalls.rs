//! How soon writes resume while one node is stalled but not dead, with the default timeouts. All times are virtual, so the
//! bounds are those of the protocol and do not depend on the machine.

use crate::client::Connection;
use crate::cluster::ClusterPlan;
use crate::disks::{DISK_A, DISK_B};
use crate::groups::text;
use crate::links::{Coordinates, find_coordinator};
use crate::nemesis::{hang, ms};
use crate::producer::REQUEST_TIMEOUT;
use crate::replicas::{self, Partition};
use crate::run::within;
use crate::scenario::Scenario;
use crate::small_cluster::{ALL, Cluster, TOPIC, lost, scenario, with_cluster_of, with_seeded_cluster};
use crate::topics::ServerNumber;
use crate::world::World;
use coreline_formats::error_code::ErrorCode;
use coreline_formats::protocol::move_partition::MovePartitionRequest;
use coreline_io::sim::{DiskFaults, DiskOp, SimRng, run_seeds};
use coreline_node::exit_codes::ExitReason;
use coreline_shards::activity::Activity;
use kafka_protocol::messages::describe_quorum_request::{PartitionData, TopicData};
use kafka_protocol::messages::offset_commit_request::{OffsetCommitRequestPartition, OffsetCommitRequestTopic};
use kafka_protocol::messages::offset_fetch_request::OffsetFetchRequestTopic;
use kafka_protocol::messages::{DescribeQuorumRequest, GroupId, OffsetCommitRequest, OffsetFetchRequest, TopicName};
use std::cell::Cell;
use std::rc::Rc;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

/// The request timeout of the producer.
const CLIENT_TIMEOUT: Duration = Duration::from_millis(1500);
/// From this time after the start of a fault, no write may take longer than [`SETTLED_MAX`].
const SETTLED_AFTER: Duration = Duration::from_secs(5);
const SETTLED_MAX: Duration = Duration::from_millis(50);
/// What the election of another active controller may add.
const ELECTION: Duration = Duration::from_secs(2);
/// For so long, the delays of one node raise the thresholds for the others.
const REMEMBERED_FOR: Duration = Duration::from_secs(70);
/// What that may add to a write. It covers one hang of a stuttering disk.
const AFTER_ANOTHER_STALL: Duration = Duration::from_millis(500);
/// The server that [`with_brokers`] adds to the brokers.
const CONTROLLER: ServerNumber = 3;
const GROUP: &str = "group";

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Stall {
    Pause,
    HungDisk,
    /// The disk hangs for 400 ms of each second.
    StutteringDisk,
    StoppedCore(usize),
}

impl Stall {
    /// Returns the bound for the slowest write.
    fn bound(self, leads: bool) -> Duration {
        match self {
            _ if !leads => ms(500),
            Self::Pause | Self::StoppedCore(_) => ms(3500),
            Self::HungDisk | Self::StutteringDisk => ms(2000),
        }
    }

    /// Begins the fault. Returns the function that ends it.
    fn begin(self, cluster: &Cluster, server: ServerNumber) -> impl FnOnce() + use<> {
        let (machine, handle) = (cluster.machine(server).clone(), cluster.world.handle.clone());
        let lasts = Rc::new(Cell::new(true));
        match self {
            Self::Pause => machine.pause(),
            Self::HungDisk => machine.disk_faults(hang),
            Self::StoppedCore(core) => machine.stop_processor(core),
            Self::StutteringDisk => {
                let (machine, lasts) = (machine.clone(), Rc::clone(&lasts));
                drop(cluster.world.handle.spawn("stutter", async move {
                    while lasts.get() {
                        machine.disk_faults(hang);
                        handle.sleep(ms(400)).await;
                        machine.disk_faults(DiskFaults::clear);
                        handle.sleep(ms(600)).await;
                    }
                }));
            }
        }
        move || {
            lasts.set(false);
            machine.resume();
            machine.disk_faults(DiskFaults::clear);
        }
    }
}

fn run(plan: fn(&SimRng) -> ClusterPlan, settings: &[(&str, &str)], test: impl AsyncFnOnce(&mut Cluster)) {
    let cluster = Some(plan(&SimRng::new(1)).with_default_timeouts());
    with_cluster_of(Scenario { cluster, ..scenario() }, settings, async |cluster| {
        cluster.write(5).await;
        test(cluster).await;
    });
}

/// Runs a test on three brokers and a separate controller.
fn with_brokers(test: impl AsyncFnOnce(&mut Cluster)) {
    run(ClusterPlan::of_three_with_a_controller, &[], test);
}

fn others(server: ServerNumber) -> [ServerNumber; 2] {
    [(server + 1) % 3, (server + 2) % 3]
}

/// Returns the partition as a server knows it.
async fn partition_at(cluster: &mut Cluster, server: ServerNumber) -> Partition {
    let ask = async |world: &World| {
        let connection = Connection::open_to(world, "observer", server).await.map_err(lost)?;
        let partitions = replicas::partitions(world, &connection).await.map_err(lost)?;
        partitions.into_iter().find(|partition| partition.topic.0.as_str() == TOPIC).ok_or("no topic".to_owned())
    };
    cluster.until("ask for the partition", ask).await
}

/// Writes one record with `acks=all`, and returns how long that took. The metadata come from the server `informant`.
async fn timed_write(cluster: &mut Cluster, informant: ServerNumber) -> Duration {
    let (handle, begun) = (cluster.world.handle.clone(), cluster.world.handle.now());
    loop {
        if let Some(leader) = partition_at(cluster, informant).await.leader
            && within(&handle, CLIENT_TIMEOUT, cluster.try_write(leader, ALL)).await == Some(true)
        {
            return handle.now().since(begun);
        }
        assert!(handle.now().since(begun) < ms(20_000), "writes do not resume");
        cluster.hosts.pass(ms(50)).await;
    }
}

/// Writes for 8 s while a server is stalled. Checks the latency, and that the server returns with all records.
async fn write_through(cluster: &mut Cluster, stall: Stall, server: ServerNumber, allowance: Duration) {
    write_through_with(cluster, stall, server, (allowance, Duration::ZERO)).await;
}

/// The first allowance applies until the writes have settled, the second to all writes.
async fn write_through_with(
    cluster: &mut Cluster,
    stall: Stall,
    server: ServerNumber,
    (allowance, always): (Duration, Duration),
) {
    let informant = others(server)[0];
    let leads = partition_at(cluster, informant).await.leader == Some(server);
    let (end, begun) = (stall.begin(cluster, server), cluster.world.handle.now());
    while let at = cluster.world.handle.now().since(begun)
        && at < ms(8000)
    {
        let took = timed_write(cluster, informant).await;
        let bound = if at < SETTLED_AFTER { stall.bound(leads) + allowance } else { SETTLED_MAX };
        assert!(
            took <= bound + always,
            "{stall:?} of server {server} (leads: {leads}): the write at {at:?} took {took:?}"
        );
        cluster.hosts.pass(ms(40)).await;
    }
    end();
    // Requests that have timed out may be appended only now.
    timed_write(cluster, informant).await;
    cluster.check_all().await;
}

const STALLS: [Stall; 5] =
    [Stall::Pause, Stall::HungDisk, Stall::StutteringDisk, Stall::StoppedCore(0), Stall::StoppedCore(1)];

#[test]
fn a_stalled_follower_delays_writes_once_by_less_than_half_a_second() {
    for stall in STALLS {
        with_brokers(async |cluster| {
            let follower = others(cluster.leader().await)[0];
            write_through(cluster, stall, follower, Duration::ZERO).await;
        });
    }
}

#[test]
fn a_stalled_leader_is_replaced_within_seconds() {
    for stall in STALLS {
        with_brokers(async |cluster| {
            let leader = cluster.leader().await;
            write_through(cluster, stall, leader, Duration::ZERO).await;
        });
    }
}

async fn move_to_core(cluster: &mut Cluster, server: ServerNumber, to_core: i32) {
    let place = async |world: &World| {
        let connection = Connection::open_to(world, "mover", server).await.map_err(lost)?;
        let request = MovePartitionRequest { topic: Some(TOPIC.into()), partition: 0, to_core };
        connection.call(0, &request, REQUEST_TIMEOUT).await.map_err(lost)?;
        let request = MovePartitionRequest { to_core: -1, ..request };
        let found = connection.call(0, &request, REQUEST_TIMEOUT).await.map_err(lost)?;
        (found.partitions[0].core == to_core).then_some(()).ok_or(format!("{found:?}"))
    };
    cluster.until("move the partition", place).await;
}

/// Core 0 reports the stalls of its node, and the followers of another core still get their responses.
#[test]
fn a_leader_whose_core_0_stops_is_replaced_whichever_core_has_the_partition() {
    // Without a rest, core 0 stops before it has ever checked the other one.
    for (to_core, rest) in [(0, 1000), (1, 1000), (1, 0)] {
        with_brokers(async |cluster| {
            let leader = cluster.leader().await;
            move_to_core(cluster, leader, to_core).await;
            cluster.hosts.pass(ms(rest)).await;
            cluster.write(5).await;
            write_through(cluster, Stall::StoppedCore(0), leader, Duration::ZERO).await;
        });
    }
}

#[test]
fn a_brief_stop_of_core_0_on_all_nodes_moves_no_leader() {
    for seed in 0..8 {
        let plan = ClusterPlan::of_three_with_a_controller(&SimRng::new(seed)).with_default_timeouts();
        with_seeded_cluster(seed, Scenario { cluster: Some(plan), ..scenario() }, &[], async |cluster| {
            let leader = cluster.leader().await;
            for server in 0..3 {
                move_to_core(cluster, server, i32::from(seed > 0)).await;
            }
            cluster.write(5).await;
            cluster.hosts.pass(ms(1000 + seed * 130)).await;
            (0..3).for_each(|server| cluster.machine(server).stop_processor(0));
            // The longer stops last until the leader has told its followers.
            cluster.hosts.pass(ms(if seed < 2 { 900 } else { 1700 + seed * 70 })).await;
            (0..3).for_each(|server| cluster.machine(server).resume());
            cluster.hosts.pass(ms(2000)).await;
            let partition = partition_at(cluster, leader).await;
            assert_eq!((partition.leader, partition.in_sync.len()), (Some(leader), 3));
        });
    }
}

/// One of the three servers is the active controller.
#[test]
fn a_stalled_active_controller_adds_only_its_election() {
    for stall in [Stall::Pause, Stall::HungDisk, Stall::StutteringDisk] {
        for server in 0..3 {
            run(ClusterPlan::of_three, &[], async |cluster| write_through(cluster, stall, server, ELECTION).await);
        }
    }
}

/// The seed chooses whether the brokers are also the controllers, and two stalls: their kind, server and moment. In half of the
/// seeds, the second one comes while the first is remembered.
#[test]
fn writes_resume_in_time_after_random_stalls() {
    run_seeds(4, |seed| {
        let rng = SimRng::new(seed);
        let (plan, allowance) = if rng.one_in(2) {
            (ClusterPlan::of_three(&rng), ELECTION)
        } else {
            (ClusterPlan::of_three_with_a_controller(&rng), Duration::ZERO)
        };
        let scenario = Scenario { cluster: Some(plan.with_default_timeouts()), ..scenario() };
        with_seeded_cluster(seed, scenario, &[], async |cluster| {
            cluster.write(5).await;
            let second =
                if seed % 2 == 0 { (REMEMBERED_FOR, Duration::ZERO) } else { (Duration::ZERO, AFTER_ANOTHER_STALL) };
            for (rest, always) in [(Duration::ZERO, Duration::ZERO), second] {
                cluster.hosts.pass(rest + ms(rng.below(3000))).await;
                write_through_with(cluster, STALLS[rng.index(STALLS.len())], rng.index(3), (allowance, always)).await;
            }
        });
    });
}

#[test]
fn a_leader_with_a_hung_disk_refuses_waiting_writes_and_names_its_successor() {
    for plan in [ClusterPlan::of_three, ClusterPlan::of_three_with_a_controller] {
        for acks in [1, ALL] {
            run(plan, &[], async |cluster| {
                let (old, begun) = (cluster.leader().await, cluster.world.handle.now());
                let end = Stall::HungDisk.begin(cluster, old);
                assert!(!cluster.try_write(old, acks).await);
                let waited = cluster.world.handle.now().since(begun);
                assert!(waited < ms(1900), "acks={acks}: only a timeout ended the request, after {waited:?}");
                // The other core, which may serve the next request, gets the new metadata a moment later.
                cluster.hosts.pass(ms(5)).await;
                assert!(partition_at(cluster, old).await.leader.is_some_and(|leader| leader != old));
                end();
                cluster.write(5).await;
                cluster.check_all().await;
            });
        }
    }
}

#[test]
fn no_replica_is_removed_when_all_disks_are_slow_alike() {
    for plan in [ClusterPlan::of_three, ClusterPlan::of_three_with_a_controller] {
        for sync_ms in [300, 900, 1700] {
            run(plan, &[], async |cluster| {
                (0..3)
                    .for_each(|server| cluster.machine(server).disk_faults(|f| f.slow(DiskOp::Sync, "", ms(sync_ms))));
                let until = cluster.world.handle.now().plus(ms(12_000));
                while cluster.world.handle.now() < until {
                    let partition = partition_at(cluster, 0).await;
                    assert_eq!(partition.in_sync.len(), 3, "each sync takes {sync_ms} ms");
                    cluster.try_write(partition.leader.expect("no broker is fenced"), ALL).await;
                    cluster.hosts.pass(ms(40)).await;
                }
            });
        }
    }
}

#[test]
fn a_stalled_follower_stays_in_sync_where_min_insync_replicas_needs_it() {
    with_brokers(async |cluster| {
        let leader = cluster.leader().await;
        let [killed, hung] = others(leader);
        cluster.kill(&[killed]);
        cluster.write(1).await;
        let end = Stall::HungDisk.begin(cluster, hung);
        for _ in 0..3 {
            assert!(!cluster.try_write(leader, ALL).await, "acknowledged by a single disk");
            assert!(partition_at(cluster, leader).await.in_sync.contains(&hung));
        }
        end();
    });
}

/// Writes for a time. Returns how often the leader has changed.
async fn leader_changes(cluster: &mut Cluster, time: Duration) -> usize {
    let (until, mut leaders) = (cluster.world.handle.now().plus(time), Vec::new());
    while cluster.world.handle.now() < until {
        let leader = partition_at(cluster, 0).await.leader.expect("no broker is fenced");
        leaders.push(leader);
        cluster.try_write(leader, ALL).await;
        cluster.hosts.pass(ms(300)).await;
    }
    leaders.dedup();
    leaders.len() - 1
}

#[test]
fn leadership_stays_when_the_disks_of_all_nodes_are_slow_at_random() {
    for log_dirs in [scenario().log_dirs, &[DISK_A, DISK_B]] {
        let cluster = Some(ClusterPlan::of_three(&SimRng::new(1)).with_default_timeouts());
        with_cluster_of(Scenario { cluster, log_dirs, ..scenario() }, &[], async |cluster| {
            for server in 0..3 {
                let (machine, handle) = (cluster.machine(server).clone(), cluster.world.handle.clone());
                let rng = SimRng::new(server as u64);
                drop(cluster.world.handle.spawn("shared storage", async move {
                    loop {
                        machine.disk_faults(DiskFaults::clear);
                        if rng.one_in(2) {
                            machine.disk_faults(|f| f.slow(DiskOp::Sync, "", ms(rng.below(1500))));
                        }
                        handle.sleep(ms(100)).await;
                    }
                }));
            }
            let at_first = leader_changes(cluster, ms(10_000)).await;
            let later = leader_changes(cluster, ms(12_000)).await;
            assert!(at_first <= 1 && later == 0, "{log_dirs:?}: {at_first} changes, and then {later}");
        });
    }
}

#[test]
fn one_slow_disk_of_several_loses_its_leaderships() {
    let cluster = Some(ClusterPlan::of_three(&SimRng::new(1)).with_default_timeouts());
    with_cluster_of(Scenario { cluster, log_dirs: &[DISK_A, DISK_B], ..scenario() }, &[], async |cluster| {
        let leader = cluster.leader().await;
        cluster.machine(leader).disk_faults(|f| f.slow(DiskOp::Sync, "/mnt/", ms(400)));
        assert_eq!(leader_changes(cluster, ms(4000)).await, 1);
    });
}

#[test]
fn leadership_stays_when_all_nodes_lack_processor_time() {
    for plan in [ClusterPlan::of_three, ClusterPlan::of_three_with_a_controller] {
        run(plan, &[], async |cluster| {
            for server in 0..cluster.world.servers.len() {
                let (machine, handle) = (cluster.machine(server).clone(), cluster.world.handle.clone());
                let (rng, cores) = (SimRng::new(server as u64), if server == CONTROLLER { 1 } else { 2 });
                drop(cluster.world.handle.spawn("overload", async move {
                    loop {
                        if rng.one_in(2) {
                            machine.pause();
                        } else {
                            machine.stop_processor(rng.index(cores));
                        }
                        handle.sleep(ms(300 + rng.below(1500))).await;
                        machine.resume();
                        handle.sleep(ms(300 + rng.below(2000))).await;
                    }
                }));
            }
            let at_first = leader_changes(cluster, ms(10_000)).await;
            let later = leader_changes(cluster, ms(12_000)).await;
            assert!(at_first <= 2 && later == 0, "{at_first} changes, and then {later}");
        });
    }
}

#[test]
fn a_follower_with_brief_hiccups_returns_5_seconds_after_each() {
    with_brokers(async |cluster| {
        let leader = cluster.leader().await;
        for _ in 0..3 {
            let end = Stall::Pause.begin(cluster, others(leader)[0]);
            timed_write(cluster, leader).await;
            cluster.hosts.pass(ms(300)).await;
            assert_eq!(partition_at(cluster, leader).await.in_sync.len(), 2);
            end();
            let ended = cluster.world.handle.now();
            while partition_at(cluster, leader).await.in_sync.len() < 3 {
                cluster.hosts.pass(ms(200)).await;
            }
            let out = cluster.world.handle.now().since(ended);
            assert!(out.abs_diff(ms(5000)) < ms(1000), "out for {out:?}");
            cluster.hosts.pass(ms(1000)).await;
        }
    });
}

#[test]
fn a_follower_that_stalls_every_second_returns_after_30_seconds_and_delays_producers_only_then() {
    with_brokers(async |cluster| {
        let leader = cluster.leader().await;
        let (end, begun) = (Stall::StutteringDisk.begin(cluster, others(leader)[0]), cluster.world.handle.now());
        // The seconds at which it has delayed a write, and those at which it was in sync.
        let (mut delays, mut in_sync) = (Vec::new(), Vec::new());
        while let at = cluster.world.handle.now().since(begun).as_secs()
            && at < 33
        {
            let took = timed_write(cluster, leader).await;
            assert!(took <= ms(500), "the write at {at} s took {took:?}");
            delays.extend((took > SETTLED_MAX).then_some(at));
            cluster.hosts.pass(ms(100)).await;
            in_sync.extend((partition_at(cluster, leader).await.in_sync.len() == 3).then_some(at));
        }
        assert!(in_sync.iter().any(|at| (30..32).contains(at)), "in sync at {in_sync:?}");
        assert!(delays.len() <= 3 && !delays.iter().any(|at| (1..30).contains(at)), "delays at {delays:?}");
        end();
    });
}

#[test]
fn a_second_stall_during_the_probation_of_the_first_has_the_same_bounds() {
    for (stall, leads) in [(Stall::Pause, false), (Stall::Pause, true), (Stall::HungDisk, true)] {
        with_brokers(async |cluster| {
            let leader = cluster.leader().await;
            let [second, first] = others(leader);
            let end = Stall::Pause.begin(cluster, first);
            timed_write(cluster, leader).await;
            cluster.hosts.pass(ms(2700)).await;
            end();
            cluster.hosts.pass(ms(500)).await;
            assert_eq!(partition_at(cluster, leader).await.in_sync.len(), 2);
            let server = if leads { leader } else { second };
            let end = stall.begin(cluster, server);
            let took = timed_write(cluster, others(server)[0]).await;
            // A new leader must first find out that the old one does not follow it.
            let allowance = if leads { ms(500) } else { Duration::ZERO };
            assert!(took <= stall.bound(leads) + allowance, "{stall:?} (leads: {leads}): {took:?}");
            end();
            cluster.check(first).await;
        });
    }
}

#[test]
fn a_paused_leader_with_one_follower_is_replaced_within_2_seconds_and_stays_in_the_isr() {
    with_brokers(async |cluster| {
        let old = cluster.leader().await;
        let [follower, killed] = others(old);
        cluster.kill(&[killed]);
        cluster.write(1).await;
        let end = Stall::Pause.begin(cluster, old);
        cluster.hosts.pass(ms(2000)).await;
        let partition = partition_at(cluster, follower).await;
        assert_eq!((partition.leader, partition.in_sync.len()), (Some(follower), 2));
        assert!(!cluster.try_write(follower, ALL).await, "acknowledged by a single disk");
        end();
        cluster.write(1).await;
        cluster.check(follower).await;
    });
}

async fn active_controller(cluster: &mut Cluster) -> ServerNumber {
    let log = TopicData::default().with_topic_name(TopicName(text("__cluster_metadata")));
    let log = log.with_partitions(vec![PartitionData::default()]);
    let request = DescribeQuorumRequest::default().with_topics(vec![log]);
    let ask = async |world: &World| {
        let connection = Connection::open(world, "observer").await.map_err(lost)?;
        let response = connection.call(2, &request, REQUEST_TIMEOUT).await.map_err(lost)?;
        let log = response.topics.first().and_then(|topic| topic.partitions.first()).filter(|log| log.error_code == 0);
        log.map(|log| world.server_with_id(log.leader_id.0, None)).ok_or_else(|| format!("{response:?}"))
    };
    cluster.until("find the active controller", ask).await
}

/// The leader cannot have that follower removed, because the request would go to it.
#[test]
fn a_leader_that_is_cut_off_from_a_follower_which_is_the_active_controller_is_replaced() {
    run(ClusterPlan::of_three, &[], async |cluster| {
        while let leader = cluster.leader().await
            && leader == active_controller(cluster).await
        {
            cluster.hosts.all[leader].stop().await;
            cluster.start(&[leader]);
            cluster.hosts.wait_until_ready().await;
            cluster.all_in_sync().await;
        }
        let (old, controller) = (cluster.leader().await, active_controller(cluster).await);
        cluster.cut(old, controller);
        let took = timed_write(cluster, controller).await;
        assert!(took <= Stall::Pause.bound(true), "{took:?}");
        cluster.heal(old, controller);
        cluster.check_all().await;
    });
}

#[test]
fn one_follower_that_cannot_reach_its_leader_does_not_depose_it() {
    with_brokers(async |cluster| {
        let leader = cluster.leader().await;
        let [witness, killed] = others(leader);
        // Now the witness stays in sync, and is the majority of the followers.
        cluster.kill(&[killed]);
        cluster.write(1).await;
        cluster.cut(leader, witness);
        cluster.hosts.pass(ms(5000)).await;
        assert_eq!(partition_at(cluster, witness).await.leader, Some(leader));
    });
}

#[test]
fn a_leader_that_its_followers_cannot_reach_is_replaced_and_evicts_neither() {
    with_brokers(async |cluster| {
        let old = cluster.leader().await;
        others(old).into_iter().for_each(|follower| cluster.cut(old, follower));
        let took = timed_write(cluster, others(old)[0]).await;
        let in_sync = partition_at(cluster, others(old)[0]).await.in_sync;
        assert!(took <= ms(3500) && others(old).iter().all(|other| in_sync.contains(other)), "{took:?}: {in_sync:?}");
        others(old).into_iter().for_each(|follower| cluster.heal(old, follower));
        cluster.check_all().await;
    });
}

#[test]
fn a_node_exits_when_a_core_stays_stopped() {
    with_brokers(async |cluster| {
        let server = cluster.leader().await;
        let processes = |cluster: &Cluster| cluster.world.servers[server].processes.get();
        cluster.machine(server).stop_processor(1);
        cluster.hosts.pass(ms(9000)).await;
        cluster.hosts.all[server].may_exit_with = vec![ExitReason::Shard];
        cluster.hosts.pass(ms(2000)).await;
        assert_eq!(processes(cluster), 2);
        cluster.write(5).await;
        cluster.check_all().await;
    });
}

#[test]
fn a_node_outlasts_a_core_that_is_only_busy() {
    with_brokers(async |cluster| {
        // All simulated cores share this thread, and so this clock, which grows whenever it is read.
        let reads = AtomicU64::new(0);
        Activity::own().set_cpu_clock(Some(Arc::new(move || Some(ms(reads.fetch_add(200, Ordering::Relaxed))))));
        // The watch learns of a core's clock from its first response.
        cluster.hosts.pass(ms(1000)).await;
        let server = cluster.leader().await;
        let end = Stall::StoppedCore(1).begin(cluster, server);
        cluster.hosts.pass(ms(15_000)).await;
        assert_ne!(partition_at(cluster, others(server)[0]).await.leader, Some(server));
        end();
        Activity::own().set_cpu_clock(None);
        assert_eq!(cluster.world.servers[server].processes.get(), 1);
        cluster.write(5).await;
        cluster.check_all().await;
    });
}

#[test]
fn a_leader_without_inodes_is_replaced() {
    run(ClusterPlan::of_three_with_a_controller, &[("segment.ms", "10")], async |cluster| {
        let full = cluster.leader().await;
        cluster.machine(full).disk_faults(DiskFaults::no_inodes);
        // The journal takes some more records.
        while cluster.leader().await == full {
            cluster.write(1).await;
        }
        cluster.write(10).await;
        cluster.machine(full).disk_faults(DiskFaults::clear);
        cluster.check_all().await;
    });
}

/// Waits until `asked` names a coordinator of the group other than `than`.
async fn coordinator(cluster: &mut Cluster, asked: ServerNumber, than: Option<ServerNumber>) -> ServerNumber {
    let find = async |world: &World| {
        let connection = Connection::open_to(world, GROUP, asked).await.map_err(lost)?;
        let found = find_coordinator(world, &connection, Coordinates::Group, GROUP).await.map_err(lost)?;
        found.ok().filter(|found| Some(*found) != than).ok_or(format!("{found:?}"))
    };
    cluster.until("find the coordinator", find).await
}

async fn commit(cluster: &mut Cluster, server: ServerNumber, offset: i64) {
    let partition = OffsetCommitRequestPartition::default().with_committed_offset(offset);
    let topic = OffsetCommitRequestTopic::default().with_name(TopicName(text(TOPIC))).with_partitions(vec![partition]);
    let request = OffsetCommitRequest::default().with_group_id(GroupId(text(GROUP))).with_topics(vec![topic]);
    let attempt = async |world: &World| {
        let connection = Connection::open_to(world, GROUP, server).await.map_err(lost)?;
        let response = connection.call(8, &request, REQUEST_TIMEOUT).await.map_err(lost)?;
        if response.topics[0].partitions[0].error_code == 0 { Ok(()) } else { Err(format!("{response:?}")) }
    };
    cluster.until("commit an offset", attempt).await;
}

async fn committed(world: &World, server: ServerNumber) -> Result<i64, Option<ErrorCode>> {
    let topic = OffsetFetchRequestTopic::default().with_name(TopicName(text(TOPIC))).with_partition_indexes(vec![0]);
    let request = OffsetFetchRequest::default().with_group_id(GroupId(text(GROUP))).with_topics(Some(vec![topic]));
    let connection = Connection::open_to(world, GROUP, server).await.map_err(|_| None)?;
    let response = connection.call(7, &request, REQUEST_TIMEOUT).await.map_err(|_| None)?;
    match response.error_code {
        0 => Ok(response.topics[0].partitions[0].committed_offset),
        code => Err(ErrorCode::from_code(code)),
    }
}

#[test]
fn a_follower_with_a_slow_disk_does_not_stop_offset_commits() {
    with_brokers(async |cluster| {
        let coordinator = coordinator(cluster, 0, None).await;
        commit(cluster, coordinator, 1).await;
        cluster.machine(others(coordinator)[0]).disk_faults(|f| f.slow(DiskOp::Sync, "", ms(6000)));
        let begun = cluster.world.handle.now();
        for offset in 2..10 {
            commit(cluster, coordinator, offset).await;
        }
        assert!(cluster.world.handle.now().since(begun) < ms(500));
    });
}

#[test]
fn a_replaced_broker_serves_no_outdated_offsets_and_acknowledges_no_writes() {
    with_brokers(async |cluster| {
        let old = coordinator(cluster, 0, None).await;
        commit(cluster, old, 100).await;
        cluster.cut(old, CONTROLLER);
        let new = coordinator(cluster, others(old)[0], Some(old)).await;
        commit(cluster, new, 200).await;
        cluster.hosts.pass(ms(1500)).await;
        assert_eq!(committed(&cluster.world, old).await, Err(Some(ErrorCode::NotCoordinator)));
    });
    with_brokers(async |cluster| {
        let old = cluster.leader().await;
        cluster.cut(old, CONTROLLER);
        cluster.next_leader(old).await;
        cluster.hosts.pass(ms(1500)).await;
        assert!(!cluster.try_write(old, 1).await);
    });
}

#[test]
fn leaders_and_coordinators_serve_without_a_controller_while_their_followers_do() {
    with_brokers(async |cluster| {
        let (leader, coordinator) = (cluster.leader().await, coordinator(cluster, 0, None).await);
        commit(cluster, coordinator, 100).await;
        cluster.kill(&[CONTROLLER]);
        cluster.hosts.pass(ms(12_000)).await;
        assert!(cluster.try_write(leader, 1).await && cluster.try_write(leader, ALL).await);
        assert_eq!(committed(&cluster.world, coordinator).await, Ok(100));
    });
}
