//! Tests of what follows from a registration: new leader epochs, and a snapshot that has them.

use super::*;
use coreline_cluster::controller::Member;
use coreline_cluster::controller::raft_log::decode_snapshot;
use coreline_config::Endpoint;
use coreline_io::Runtime;
use std::path::PathBuf;

async fn register(controller: &Controller) {
    controller.broker().register(Endpoint { host: "h".into(), port: 9 }, Vec::new()).await.expect("registers");
}

/// Opens the metadata and registers the node, as a start does before it serves anyone.
async fn serve(rt: Runtime) -> Opened {
    let (controller, handle) = open(rt, LOG_BYTES_MAX).await.expect("opens");
    register(&controller).await;
    (controller, handle)
}

/// Returns the lowest and the highest leader epoch of the topic `t`.
fn epochs(image: &ClusterImage) -> Option<(i32, i32)> {
    let epochs = || image.topic("t").into_iter().flat_map(|t| &t.partitions).map(|p| p.leader_epoch.0);
    Some((epochs().min()?, epochs().max()?))
}

/// Starts the node `starts` times, each time after a power loss, and creates the topic `t`. Returns the epochs of the
/// last start.
fn started(world: &SimWorld, node: &SimNode, starts: usize) -> (i32, i32) {
    let mut last = None;
    for _ in 0..starts {
        last = on_node(world, node, async |rt| {
            let (_controller, handle) = serve(rt).await;
            if handle.image().topic("t").is_none() {
                only(handle.submit(create("t")).await).expect("created");
            }
            epochs(&handle.image())
        });
        node.crash();
        node.restart();
    }
    last.expect("there is a topic")
}

fn contents(node: &SimNode, directory: &str) -> BTreeMap<PathBuf, Vec<u8>> {
    let files = node.files().into_iter().map(|(path, _)| path).filter(|path| path.starts_with(directory));
    files.map(|path| (path.clone(), node.file_contents(&path).expect("it is listed"))).collect()
}

#[test]
fn leader_epochs_grow_with_every_start_however_the_last_one_ended() {
    let mut served = 0;
    for seed in 0..40 {
        let world = SimWorld::new(seed, SimOptions::default());
        let (node, rng) = (world.node("n"), world.rng());
        // The highest epoch that clients may have seen, and the number of starts in which they have.
        let seen = Rc::new(Cell::new((-1, 0)));
        for _ in 0..12 {
            let (rt, seen) = (node.runtime(), seen.clone());
            rt.clone().spawn(TaskGroup::Requests, "node", async move {
                let (_controller, handle) = serve(rt).await;
                let (last, starts) = seen.get();
                if let Some((lowest, highest)) = epochs(&handle.image()) {
                    assert!(lowest > last, "seed {seed}: epoch {lowest} after {last}");
                    seen.set((highest, starts + 1));
                } else {
                    only(handle.submit(create("t")).await).expect("created");
                    let (_, highest) = epochs(&handle.image()).expect("it has partitions");
                    seen.set((highest, starts + 1));
                }
                std::future::pending::<()>().await;
            });
            world.run_for(Duration::from_micros(rng.below(60_000)));
            node.crash_by(if rng.one_in(2) { CrashKind::Kill } else { CrashKind::PowerLoss });
            node.restart();
        }
        served += seen.get().1;
    }
    assert!(served > 40, "only {served} starts have served: the test is of little use");
}

/// Returns the records of the snapshot, and those of the log after it.
fn records(node: &SimNode) -> (Vec<MetadataRecord>, Vec<MetadataRecord>) {
    let snapshot = decode_snapshot(node.file_contents(SNAPSHOT).expect("a snapshot").into()).expect("whole");
    let log = node.file_contents(format!("/data/__cluster_metadata-0/log-{:020}", snapshot.index)).expect("its log");
    let entries = replay(&log.into()).expect("whole").entries.into_iter();
    let later = entries.flat_map(|entry| decode_records(entry.data).expect("known records"));
    (decode_records(snapshot.records).expect("known records"), later.collect())
}

#[test]
fn a_snapshot_replaces_the_registration_of_a_single_node() {
    let world = SimWorld::new(1, SimOptions::default());
    let node = world.node("n");
    let (lowest, highest) = started(&world, &node, 3);
    let (snapshot, later) = records(&node);
    let partitions = snapshot.into_iter().flat_map(|record| match record {
        MetadataRecord::PartitionsCreated { partitions, .. } => partitions,
        _ => Vec::new(),
    });
    let written: Vec<i32> = partitions.map(|partition| partition.leader_epoch.0).collect();
    assert_eq!((written.len(), written.iter().min(), written.iter().max()), (3, Some(&lowest), Some(&highest)));
    assert!(!later.iter().any(|record| matches!(record, MetadataRecord::BrokerRegistered { .. })));
}

/// Older versions join segments in a compaction, and the lists would still name all of them. Such a version registers, but
/// does not note that beside the metadata.
#[test]
fn no_segment_is_missed_after_an_older_version_has_served() {
    const LIST: &str = "/data/segment-lists/shard-0000";
    let world = SimWorld::new(10, SimOptions::default());
    let node = world.node("n");
    started(&world, &node, 1);
    node.put_file(LIST, b"segments");
    started(&world, &node, 2);
    assert!(node.file_contents(LIST).is_some(), "only this version has served");
    on_node(&world, &node, async |rt| {
        let (_controller, handle) = open(rt, LOG_BYTES_MAX).await.expect("opens");
        handle.submit(registration(9)).await.expect("registers");
    });
    node.crash();
    node.restart();
    started(&world, &node, 1);
    assert_eq!(node.file_contents(LIST), None);
}

/// Partitions, and clients, have epochs that a restored metadata log does not know.
#[test]
fn epochs_keep_growing_when_the_metadata_comes_from_a_backup() {
    let world = SimWorld::new(2, SimOptions::default());
    let node = world.node("n");
    started(&world, &node, 2);
    let backup = contents(&node, "/data/__cluster_metadata-0");
    let (_, last) = started(&world, &node, 5);
    assert!(node.remove_path("/data/__cluster_metadata-0"));
    backup.iter().for_each(|(path, file)| node.put_file(path, file));
    let (first, _) = started(&world, &node, 1);
    assert!(first > last, "epoch {first} after {last}");
}

#[test]
fn the_copy_replaces_a_snapshot_that_is_damaged_or_missing() {
    let damages: [fn(&SimNode); 6] = [
        |node| assert!(node.flip_bit(SNAPSHOT, 50..51)),
        |node| node.disk_faults(|f| f.fail_next(DiskOp::Read, "-0/snapshot")),
        |node| assert!(node.remove_path(SNAPSHOT)),
        |node| node.put_file(SNAPSHOT, b""),
        // The snapshot itself does not need its copy.
        |node| assert!(node.flip_bit(SNAPSHOT_COPY, 50..51)),
        |node| assert!(node.remove_path(SNAPSHOT_COPY)),
    ];
    for damage in damages {
        let world = SimWorld::new(3, SimOptions::default());
        let node = world.node("n");
        started(&world, &node, 2);
        let snapshot = node.file_contents(SNAPSHOT);
        assert_eq!(node.file_contents(SNAPSHOT_COPY), snapshot);
        damage(&node);
        let image = on_node(&world, &node, async |rt| open(rt, LOG_BYTES_MAX).await.expect("opens").1.image());
        assert!(image.topic("t").is_some());
        assert_eq!(node.file_contents(SNAPSHOT), snapshot);
    }
}

#[test]
fn the_copy_is_enough_as_long_as_the_disk_is_full() {
    let world = SimWorld::new(6, SimOptions::default());
    let node = world.node("n");
    let (_, before) = started(&world, &node, 2);
    assert!(node.flip_bit(SNAPSHOT, 50..51));
    node.disk_faults(|f| f.no_room(DiskOp::Write, "-0/snapshot"));
    let (full, _) = started(&world, &node, 2);
    assert!(full > before, "epoch {full} after {before}");
    node.disk_faults(|f| f.clear());
    let (again, _) = started(&world, &node, 1);
    assert!(again > full, "epoch {again} after {full}");
    assert_eq!(node.file_contents(SNAPSHOT), node.file_contents(SNAPSHOT_COPY));
}

/// ```text
/// new log ─▶ sync of the directory ─▶ new snapshot, by rename ─▶ sync of the directory ─▶ old log removed ─▶ copy
/// ```
/// If the second sync finds no room, nobody knows which snapshot a crash leaves: the process must end.
#[test]
fn a_snapshot_without_room_loses_nothing_and_leaves_nothing_behind() {
    let mut ended = 0;
    let syncs = (0..10).map(|passing| (DiskOp::Sync, "__cluster_metadata-0", passing));
    for (op, path, passing) in syncs.chain([(DiskOp::Write, "-0/snapshot.tmp", 0)]) {
        let world = SimWorld::new(7, SimOptions::default());
        let node = world.node("n");
        started(&world, &node, 1);
        let created = Rc::new(Cell::new(false));
        let (rt, disk, done) = (node.runtime(), node.clone(), created.clone());
        rt.clone().spawn(TaskGroup::Requests, "node", async move {
            let (controller, handle) = open(rt, LOG_BYTES_MAX).await.expect("opens");
            disk.disk_faults(|f| f.no_room_after(op, path, passing));
            register(&controller).await;
            only(handle.submit(create("later")).await).expect("created");
            done.set(true);
            std::future::pending::<()>().await;
        });
        world.run_for(Duration::from_secs(1));
        let files = contents(&node, "/data/__cluster_metadata-0");
        let names: Vec<_> = files.keys().map(|path| path.display().to_string()).collect();
        if let Some(exit) = node.exited() {
            assert_eq!(exit.code, i32::from(ExitReason::MetadataFailed.code()));
            ended += 1;
        } else {
            let logs = names.iter().filter(|name| name.contains("/log-")).count();
            let temporary = names.iter().any(|name| name.ends_with(".tmp"));
            assert!(created.get() && logs == 1 && !temporary, "{op:?} {passing}: {names:?}");
        }
        node.disk_faults(|f| f.clear());
        node.crash();
        node.restart();
        let image = on_node(&world, &node, async |rt| open(rt, LOG_BYTES_MAX).await.expect("opens").1.image());
        let there = ["t", "later"].map(|name| image.topic(name).is_some());
        assert_eq!(there, [true, created.get()], "{op:?} {passing}");
    }
    assert!(ended > 0, "the sync of the snapshot's name never failed");
}

/// Returns the settings of a node that is a broker, and the only controller of a cluster that others may join.
fn with_controller_listener() -> Arc<BrokerConfig> {
    let listeners = "PLAINTEXT://127.0.0.1:9092,CONTROLLER://127.0.0.1:9093";
    config(&[("listeners", listeners), ("controller.listener.names", "CONTROLLER")])
}

/// All machines start at once, and one is a clone: both registrations are committed together.
#[test]
fn a_broker_registers_again_if_a_copy_has_registered_after_it() {
    let world = SimWorld::new(9, SimOptions::default());
    let node = world.node("n");
    let has_registered = Rc::new(Cell::new(false));
    let (rt, done) = (node.runtime(), has_registered.clone());
    rt.clone().spawn(TaskGroup::Requests, "node", async move {
        let (controller, handle) = start(rt, with_controller_listener(), LOG_BYTES_MAX).await.expect("opens");
        let member = Some(Member { directory: controller.directory().id(), ..Member::default() });
        let (id, host) = (controller.node.node_id(), "h".to_owned());
        let copy = Command::RegisterBroker { id, host, port: 9, rack: None, served: None, member };
        let ((), copied) = join(register(&controller), handle.submit(copy)).await;
        assert!(matches!(copied, Ok(Outcome::Broker(Ok(())))), "{copied:?}");
        done.set(true);
        std::future::pending::<()>().await;
    });
    world.run_for(Duration::from_secs(20));
    assert!(has_registered.get());
}

/// A broker with a listener for other nodes gets clients once the metadata say that it serves them. On a full disk,
/// they must be able to make room.
#[test]
fn a_broker_of_a_cluster_serves_clients_on_a_full_disk() {
    let world = SimWorld::new(8, SimOptions::default());
    let node = world.node("n");
    let config = with_controller_listener();
    for starts in 1..=3 {
        let served = Rc::new(Cell::new(false));
        let (rt, config, disk, done) = (node.runtime(), config.clone(), node.clone(), served.clone());
        rt.clone().spawn(TaskGroup::Requests, "node", async move {
            let (controller, handle) = start(rt.clone(), config, LOG_BYTES_MAX).await.expect("opens");
            register(&controller).await;
            drop(rt.spawn(TaskGroup::Cluster, "heartbeats", Rc::clone(controller.broker()).send_heartbeats()));
            controller.broker().served().await;
            done.set(true);
            disk.set_disk_capacity(Some(0));
            // Uses all space that is not reserved for starts.
            while handle.submit(Command::AllocateProducerIds).await.is_ok() {}
            std::future::pending::<()>().await;
        });
        world.run_for(Duration::from_secs(20));
        assert!(served.get(), "start {starts}");
        node.crash();
        node.restart();
    }
}

#[test]
fn an_outdated_copy_replaces_nothing() {
    let world = SimWorld::new(4, SimOptions::default());
    let node = world.node("n");
    started(&world, &node, 2);
    let outdated = node.file_contents(SNAPSHOT_COPY).expect("a copy");
    started(&world, &node, 1);
    node.put_file(SNAPSHOT_COPY, &outdated);
    assert!(node.remove_path(SNAPSHOT));
    let error = on_node(&world, &node, async |rt| open(rt, LOG_BYTES_MAX).await.map(drop).expect_err("refused"));
    assert!(error.to_string().contains("log-00000000000000000000: missing"), "{error}");
}
