//! Clusters that begin with `--initial-controllers`, and disks that are formatted with the same flag again.

use super::*;
use coreline_cluster::controller::PartitionImage;
use coreline_cluster::controller::features::FeatureLevels;
use coreline_cluster::controller::meta_properties::MetaProperties;
use coreline_cluster::controller::voters::{Voters, voter_id};

/// Returns machines with empty disks, whose settings name the controllers only as bootstrap servers.
fn machines(seed: u64, count: i32) -> Cluster {
    let mut cluster = Cluster::stopped(seed, count, 0, 0);
    for machine in &mut cluster.machines {
        let mut config = BrokerConfig::clone(&machine.config);
        config.quorum.servers = config.quorum.voters.drain(..).map(|named| named.address).collect();
        machine.config = Arc::new(config);
    }
    cluster
}

/// Empties the disk of a machine, and formats it with a list of the first `listed` machines.
fn format(cluster: &Cluster, at: usize, listed: i32) {
    let voter = |node: i32| {
        let (directory, host) = (Uuid::from_u128(node as u128), format!("10.0.0.{node}"));
        Voter { id: voter_id(directory), node: BrokerId(node), directory, host, port: PORT }
    };
    let voters: Voters = (1..=listed).map(|node| (voter(node).id, voter(node))).collect();
    let Voter { node, directory, .. } = voter(at as i32 + 1);
    let files = NewDirectory { node, cluster_id: CLUSTER.to_owned(), directory };
    let disk = &cluster.machines[at].node;
    disk.remove_path(SimNode::DATA_DIR);
    for (path, file) in files.first_voter(&voters, &FeatureLevels::default()) {
        disk.put_file(format!("{}/{path}", SimNode::DATA_DIR), &file);
    }
}

fn begun(seed: u64) -> Cluster {
    let cluster = machines(seed, 3);
    for at in 0..3 {
        format(&cluster, at, 3);
        cluster.start(at);
    }
    cluster.agreed();
    cluster
}

fn votes(cluster: &Cluster, at: usize) -> bool {
    cluster.image(at).is_some() && cluster.controller(at).node.replica().raft(RaftNode::is_voter)
}

/// Only the lost disk and a node that is down have the topic.
#[test]
fn a_lost_disk_makes_no_majority_with_a_voter_that_is_behind() {
    for lost in 0..3 {
        let cluster = begun(lost as u64);
        let (behind, ahead) = ((lost + 1) % 3, (lost + 2) % 3);
        let old_number = cluster.controller(lost).node.id;
        cluster.crash(behind, CrashKind::PowerLoss);
        cluster.create(ahead, "t");
        [lost, ahead].into_iter().for_each(|at| cluster.crash(at, CrashKind::PowerLoss));
        format(&cluster, lost, 3);
        [lost, behind].into_iter().for_each(|at| cluster.restart(at));
        cluster.world.run_for(Duration::from_secs(10));
        assert!((0..3).all(|at| cluster.image(at).is_none()), "node {lost}: a broker has registered");
        cluster.restart(ahead);
        cluster.until("the new disk votes, although nobody has asked for that", 30, || votes(&cluster, lost));
        cluster.agreed();
        let image = cluster.image(lost).expect("it runs");
        assert!(image.topic("t").is_some() && image.voters.len() == 3 && !image.voters.contains_key(&old_number));
        cluster.crash(ahead, CrashKind::PowerLoss);
        cluster.create(lost, "after");
    }
}

/// The third may have begun the cluster with an earlier disk of one of the two.
/// A copy of a disk is a voter, unlike an empty one. The logs are small, so the new majority soon has only a snapshot to send.
#[test]
fn a_node_keeps_changes_that_a_later_snapshot_lacks() {
    let cluster = Cluster::new(1, 3, 0, 0);
    let ahead = cluster.agreed();
    assert!(
        cluster.image(ahead).is_some_and(|image| coreline_cluster::controller::required_levels::are_reached(&image))
    );
    let (restored, behind) = ((ahead + 1) % 3, (ahead + 2) % 3);
    let disk = &cluster.machines[restored].node;
    let with_contents = |(path, _): (std::path::PathBuf, u64)| Some((disk.file_contents(&path)?, path));
    let copy: Vec<_> = disk.files().into_iter().filter_map(with_contents).collect();
    cluster.crash(behind, CrashKind::PowerLoss);
    for name in ["forgotten", "last"] {
        cluster.create(ahead, name);
    }
    [ahead, restored].into_iter().for_each(|at| cluster.crash(at, CrashKind::PowerLoss));
    disk.restart();
    disk.remove_path(SimNode::DATA_DIR);
    copy.iter().for_each(|(contents, path)| disk.put_file(path, contents));
    cluster.start(restored);
    cluster.restart(behind);
    cluster.until("two nodes serve", 60, || cluster.image(restored).is_some() && cluster.image(behind).is_some());
    for number in 0..40 {
        cluster.create(behind, &format!("t{number}"));
    }
    cluster.restart(ahead);
    cluster.world.run_for(Duration::from_secs(5));
    let exit = cluster.machines[ahead].node.exited().expect("the node refuses the snapshot");
    assert!(exit.message.contains("coreline quorum recover"), "{exit:?}");
}

#[test]
fn a_new_cluster_waits_for_all_listed_controllers() {
    for late in 0..3 {
        let cluster = machines(late as u64, 3);
        (0..3).for_each(|at| format(&cluster, at, 3));
        (0..3).filter(|at| *at != late).for_each(|at| cluster.start(at));
        cluster.world.run_for(Duration::from_secs(5));
        assert!((0..3).all(|at| cluster.image(at).is_none()), "without node {late}");
        cluster.start(late);
        cluster.agreed();
        assert!((0..3).all(|at| votes(&cluster, at)));
    }
}

#[test]
fn a_new_cluster_begins_although_first_starts_are_interrupted() {
    for seed in 0..12 {
        let cluster = machines(seed, if seed % 4 == 0 { 1 } else { 3 });
        let (rng, count) = (&cluster.work.rng, cluster.machines.len());
        for at in 0..count {
            format(&cluster, at, count as i32);
            cluster.start(at);
        }
        for _ in 0..8 {
            let (at, most) = (rng.index(count), [5_000, 30_000, 250_000][rng.index(3)]);
            cluster.world.run_for(Duration::from_micros(rng.below(most)));
            cluster.crash(at, CrashKind::PowerLoss);
            cluster.restart(at);
        }
        cluster.until("all vote", 60, || (0..count).all(|at| votes(&cluster, at)));
    }
}

/// Others may have got votes since, and would take it for the voter that they know.
#[test]
fn the_only_listed_controller_is_another_voter_with_each_disk() {
    let cluster = machines(1, 1);
    let numbers = [0, 1].map(|_| {
        cluster.crash(0, CrashKind::PowerLoss);
        format(&cluster, 0, 1);
        cluster.restart(0);
        cluster.agreed();
        cluster.controller(0).node.id
    });
    assert_ne!(numbers[0], numbers[1]);
}

/// Creates the topic `t`, whose only replica is on the first machine. Ends that one, and returns the partition after `change`
/// and the next start.
fn sole_replica_after(is_clean: bool, change: impl FnOnce(&Cluster, &SimNode)) -> PartitionImage {
    let cluster = begun(1);
    let topic = NewTopic { name: "t".into(), assignments: vec![(0, vec![1])], ..NewTopic::default() };
    let topics = vec![NewTopic { partitions: -1, replication_factor: -1, ..topic }];
    only(cluster.submit(0, Command::CreateTopics { topics, validate_only: false })).expect("created");
    // As the first start of a store leaves it.
    let node = &cluster.machines[0].node;
    if is_clean {
        cluster.stop(0)
    } else {
        cluster.crash(0, CrashKind::Kill)
    }
    node.put_file("/data/journal/shard-0000/000000.journal", b"records");
    change(&cluster, node);
    cluster.restart(0);
    cluster.agreed();
    cluster.image(1).and_then(|image| Some(image.topic("t")?.partitions[0].clone())).expect("it exists")
}

#[test]
fn an_empty_disk_with_the_old_directory_id_is_not_in_sync() {
    for is_clean in [false, true] {
        let partition = sole_replica_after(is_clean, |cluster, _| format(cluster, 0, 3));
        assert!(partition.isr.is_empty() && partition.eligible.is_empty(), "{partition:?}");
    }
}

/// The disk was full when the broker registered, or somebody has removed the line.
#[test]
fn a_disk_with_records_stays_in_sync_without_the_epoch_of_its_broker() {
    let partition = sole_replica_after(false, |_, node| {
        let found = MetaProperties::parse(&node.file_contents(META_PROPERTIES).expect("formatted")).expect("whole");
        assert!(found.broker_epoch.is_some());
        node.put_file(META_PROPERTIES, MetaProperties { broker_epoch: None, ..found }.encode().as_bytes());
    });
    assert_eq!((partition.leader, &partition.isr[..]), (BrokerId(1), &[BrokerId(1)][..]));
}
