//! Leaders of partitions with several replicas, when brokers end, stop, or come back. Nobody replicates records here: the
//! tests say who is in sync.

use super::*;
use coreline_cluster::controller::broker_sessions::DiskState;
use coreline_cluster::controller::commands::{Election, IsrChange};
use coreline_cluster::controller::elections::NO_LEADER;
use coreline_cluster::controller::{Member, PartitionImage, Registration};
use coreline_formats::ids::{LeaderEpoch, Offset, PartitionId, PartitionIndex};
use coreline_formats::log::journal::salvage::{LEFT_FILE, LogEnd, LogEnds, encode_log_ends};
use coreline_io::Runtime;

/// Waits until all brokers serve, and creates a topic whose partitions have these replicas. Returns the machine that
/// leads the quorum.
fn with_topic(cluster: &Cluster, name: &str, replicas: &[&[i32]]) -> usize {
    let leader = cluster.agreed();
    let serves = |image: Arc<ClusterImage>| image.brokers.values().all(|broker| !broker.fenced);
    cluster.until("all brokers serve", 10, || cluster.image(leader).is_some_and(serves));
    let topic = name;
    let assignments = (0..).zip(replicas).map(|(index, replicas)| (index, replicas.to_vec())).collect();
    let (name, partitions, replication_factor) = (name.to_owned(), -1, -1);
    let topics = vec![NewTopic { name, partitions, replication_factor, assignments, ..NewTopic::default() }];
    let created = submit(cluster, leader, Command::CreateTopics { topics, validate_only: false });
    assert!(only(Ok(created)).is_ok());
    let is_known = |at| cluster.image(at).is_none_or(|image| image.topic(topic).is_some());
    cluster.until("all nodes know the topic", 10, || (0..cluster.machines.len()).all(is_known));
    leader
}

fn submit(cluster: &Cluster, at: usize, command: Command) -> Outcome {
    cluster.submit(at, command).expect("it is carried out")
}

fn partitions(cluster: &Cluster, at: usize, topic: &str) -> Vec<PartitionImage> {
    let image = cluster.image(at).expect("the node runs");
    image.topic(topic).expect("created").partitions.clone()
}

/// Returns the brokers that clients of one node find as leaders.
fn leaders(cluster: &Cluster, at: usize, topic: &str) -> Vec<Option<i32>> {
    let image = cluster.image(at).expect("the node runs");
    partitions(cluster, at, topic).iter().map(|partition| image.leader_of(partition).map(|id| id.0)).collect()
}

fn id_of(cluster: &Cluster, topic: &str) -> PartitionId {
    let image = (0..cluster.machines.len()).find_map(|at| cluster.image(at)).expect("one runs");
    PartitionId { topic: image.topic(topic).expect("created").id, index: PartitionIndex(0) }
}

/// Returns the command that asks for these in-sync replicas of a topic's only partition, as its leader does.
fn alter_isr(cluster: &Cluster, at: usize, topic: &str, isr: &[i32]) -> Command {
    let (image, partition) = (cluster.image(at).expect("it runs"), partitions(cluster, at, topic).remove(0));
    let epoch = |id: BrokerId| image.brokers[&id].epoch;
    let isr = isr.iter().map(|id| (BrokerId(*id), epoch(BrokerId(*id)))).collect();
    let PartitionImage { leader, leader_epoch, partition_epoch, .. } = partition;
    let change = IsrChange { partition: id_of(cluster, topic), leader_epoch, partition_epoch, isr };
    Command::AlterIsr { leader, epoch: epoch(leader), changes: vec![change] }
}

const SPREAD: &[&[i32]] = &[&[1, 2, 3], &[2, 3, 1], &[3, 1, 2], &[3, 2, 1]];

/// Their sessions would last for nine seconds.
#[test]
fn partitions_of_a_killed_process_have_other_leaders_at_once() {
    for (seed, is_controller) in [(1, false), (2, true), (3, false), (4, true)] {
        let cluster = Cluster::new(seed, 3, 0, 0);
        let leader = with_topic(&cluster, "t", SPREAD);
        let killed = if is_controller { leader } else { (leader + 1) % 3 };
        let (survivor, gone) = ((leader + 2) % 3, killed as i32 + 1);
        assert!(leaders(&cluster, survivor, "t").contains(&Some(gone)));
        cluster.crash(killed, CrashKind::Kill);
        let has_others = || leaders(&cluster, survivor, "t").iter().all(|id| id.is_some_and(|id| id != gone));
        cluster.until("other brokers lead", 2, has_others);
        let is_in_sync = |partition: &PartitionImage| partition.isr.contains(&BrokerId(gone));
        assert!(!partitions(&cluster, survivor, "t").iter().any(is_in_sync));
        cluster.restart(killed);
        let serves = || cluster.image(survivor).is_some_and(|image| image.is_active(BrokerId(gone)));
        cluster.until("the broker serves again", 20, serves);
    }
}

/// Cuts the power of a machine whose journal nobody has closed: records that were only written may be gone.
fn lose_power(cluster: &Cluster, at: usize) {
    let journal = format!("{}/journal/shard-0000/000000.journal", SimNode::DATA_DIR);
    cluster.machines[at].node.put_file(journal, b"x");
    cluster.crash(at, CrashKind::PowerLoss);
}

/// The metadata say that all brokers serve. So those that come back leave the ISR to the last one, until its session ends.
#[test]
fn brokers_lead_again_after_all_have_lost_their_power_and_one_is_gone() {
    for (durability, has_proxy) in [("durable", false), ("durable", true), ("written", false)] {
        let mut cluster = Cluster::stopped(1, 3, 0, 0);
        cluster.configure(&[("coreline.durability", durability)]);
        cluster.begin();
        with_topic(&cluster, "t", &[&[1, 2], &[1, 3], &[3, 1]]);
        (0..3).for_each(|at| lose_power(&cluster, at));
        if has_proxy {
            // It accepts connections in the place of the broker.
            let node = &cluster.machines[0].node;
            node.restart();
            let accepting = accept_connections(node.runtime(), None, Rc::clone(&cluster.work));
            drop(node.runtime().spawn(TaskGroup::Requests, "proxy", accepting));
        }
        [1, 2].iter().for_each(|at| cluster.restart(*at));
        cluster.until("the others lead", 60, || {
            let is_gone = cluster.image(1).is_some_and(|image| !image.is_active(BrokerId(1)));
            is_gone && leaders(&cluster, 1, "t").iter().all(Option::is_some)
        });
    }
}

/// Creates the topic `t` on the brokers 4 and 5. Both are away then, and 4 may lack records that were only written. Returns
/// the machine that leads the quorum, too.
fn with_unsynced_records() -> (Cluster, usize) {
    let mut cluster = Cluster::stopped(1, 3, 2, 0);
    cluster.configure(&[("coreline.durability", "written"), ("min.insync.replicas", "2")]);
    cluster.begin();
    let leader = with_topic(&cluster, "t", &[&[4, 5]]);
    let is_fenced = |id: i32| cluster.image(leader).is_some_and(|image| !image.is_active(BrokerId(id)));
    lose_power(&cluster, 3);
    cluster.until("the broker is fenced", 20, || is_fenced(4));
    cluster.crash(4, CrashKind::Kill);
    cluster.until("the broker is fenced", 20, || is_fenced(5));
    (cluster, leader)
}

/// That one has all records. If the other led meanwhile, it would remove some of them.
#[test]
fn a_broker_that_lacks_records_waits_for_one_that_reads_its_journals() {
    let (cluster, leader) = with_unsynced_records();
    let Machine { node, config, .. } = &cluster.machines[4];
    node.restart();
    let (rt, config, has_registered) = (node.runtime(), Arc::clone(config), Rc::new(Cell::new(false)));
    let done = Rc::clone(&has_registered);
    drop(rt.clone().spawn(TaskGroup::Requests, "process", async move {
        let address = Endpoint { host: rt.ip().to_string(), port: BROKER_PORT };
        let opened = Controller::open_with(rt.clone(), config, fatal(), helpers(), LOG_BYTES).await;
        let controller = opened.expect("the directory is formatted");
        controller.start().await.expect("the files are whole");
        controller.broker().register(address, Vec::new()).await.expect("registers");
        done.set(true);
        rt.sleep(Duration::from_secs(5)).await;
        Rc::clone(controller.broker()).send_heartbeats().await;
    }));
    cluster.until("the broker has registered", 20, || has_registered.get());
    cluster.restart(3);
    let serves = |id: i32| cluster.image(leader).is_some_and(|image| image.is_active(BrokerId(id)));
    cluster.until("both brokers serve", 30, || serves(4) && serves(5));
    let PartitionImage { isr, eligible, .. } = partitions(&cluster, leader, "t").remove(0);
    assert_eq!((isr, eligible), ([BrokerId(5)].into(), [].into()));
}

/// The other one ends at every start, and begins another session each time.
#[test]
fn a_broker_that_lacks_records_does_not_wait_for_ever() {
    let (cluster, leader) = with_unsynced_records();
    let other_starts = || assert_eq!(register_copy(&cluster, leader, 4), Ok(()));
    other_starts();
    cluster.restart(3);
    let starts = (0..30).take_while(|_| {
        other_starts();
        cluster.world.run_for(Duration::from_secs(5));
        cluster.image(leader).is_some_and(|image| !image.is_active(BrokerId(4)))
    });
    let starts = starts.count();
    assert!((10..20).contains(&starts), "it has waited for {starts} starts");
}

/// Until it has heard of one that is in sync, the high watermark waits for those that were.
#[test]
fn the_next_active_controller_hears_of_the_other_brokers_at_once() {
    let mut cluster = Cluster::stopped(1, 3, 1, 0);
    cluster.configure(&[("broker.heartbeat.interval.ms", "60000"), ("broker.session.timeout.ms", "120000")]);
    cluster.begin();
    let leader = cluster.agreed();
    with_topic(&cluster, "t", &[&[leader as i32 + 1, 4]]);
    cluster.crash(leader, CrashKind::Kill);
    cluster.until("the high watermark can move", 10, || {
        let PartitionImage { leader, eligible, .. } = partitions(&cluster, (leader + 1) % 3, "t").remove(0);
        leader == BrokerId(4) && eligible.is_empty()
    });
}

/// A process that is paused, or cut off, does not refuse connections.
#[test]
fn a_paused_process_keeps_its_partitions_for_its_session() {
    let cluster = Cluster::new(1, 3, 1, 0);
    let leader = with_topic(&cluster, "t", &[&[4, 1]]);
    cluster.machines[3].node.pause();
    cluster.world.run_for(Duration::from_secs(5));
    assert_eq!(leaders(&cluster, leader, "t"), [Some(4)]);
    cluster.until("the other replica leads", 10, || leaders(&cluster, leader, "t") == [Some(1)]);
    cluster.machines[3].node.resume();
    cluster.until("the broker serves again", 10, || {
        cluster.image(leader).is_some_and(|image| image.is_active(BrokerId(4)))
    });
    assert_eq!(leaders(&cluster, leader, "t"), [Some(1)], "it has to catch up");
}

#[test]
fn a_broker_that_stops_hands_its_partitions_over_first() {
    for stops in 0..3 {
        let cluster = Cluster::new(stops as u64, 3, 0, 0);
        with_topic(&cluster, "t", SPREAD);
        let (controller, survivor) = (cluster.controller(stops), (stops + 1) % 3);
        let own = on_node(&cluster.world, &cluster.machines[stops].node, async move |_| {
            controller.broker().stop_serving().await;
            // The broker still runs, and knows who leads.
            controller.node.image()
        });
        let gone = BrokerId(stops as i32 + 1);
        let topic = own.topic("t").expect("created");
        let leaders_then: Vec<_> = topic.partitions.iter().map(|partition| own.leader_of(partition)).collect();
        assert!(leaders_then.iter().all(|id| id.is_some_and(|id| id != gone)), "{leaders_then:?}");
        cluster.stop(stops);
        cluster.until("the others know", 1, || leaders(&cluster, survivor, "t").iter().all(Option::is_some));
    }
}

#[test]
fn a_delayed_heartbeat_does_not_undo_a_controlled_shutdown() {
    let cluster = Cluster::new(1, 3, 1, 0);
    let leader = with_topic(&cluster, "t", &[&[4]]);
    let (id, controller) = (BrokerId(4), cluster.controller(3));
    let epoch = controller.node.epoch().expect("registered");
    on_node(&cluster.world, &cluster.machines[3].node, async move |_| controller.broker().stop_serving().await);
    submit(&cluster, leader, Command::Heartbeat { id, epoch, serves: true, disk: DiskState::HasRoom });
    let serves = || cluster.image(leader).is_some_and(|image| image.is_active(id));
    assert!(!serves());
    cluster.stop(3);
    cluster.restart(3);
    cluster.until("the next process serves", 20, serves);
}

#[test]
fn a_broker_with_another_disk_leads_only_where_the_loss_is_accepted() {
    let cluster = Cluster::new(1, 3, 1, 0);
    let leader = with_topic(&cluster, "both", &[&[4, 1]]);
    with_topic(&cluster, "alone", &[&[4]]);
    let Machine { node, config, .. } = &cluster.machines[3];
    cluster.crash(3, CrashKind::PowerLoss);
    assert!(node.remove_path(SimNode::DATA_DIR));
    format_directory(node, config.node_id, CLUSTER, 100);
    cluster.restart(3);
    let serves = || cluster.image(3).is_some_and(|image| image.is_active(BrokerId(4)));
    cluster.until("the broker serves", 30, serves);
    cluster.agreed();
    assert_eq!(leaders(&cluster, leader, "both"), [Some(1)]);
    let alone = &partitions(&cluster, leader, "alone")[0];
    assert_eq!((alone.leader, alone.isr.len()), (NO_LEADER, 0));
    let partition = id_of(&cluster, "alone");
    let elect = |election| submit(&cluster, 3, Command::ElectLeaders { election, partitions: vec![partition] });
    assert!(matches!(elect(Election::Preferred), Outcome::Partitions(results) if results[0].is_err()));
    assert_eq!(elect(Election::Unclean), Outcome::Partitions(vec![Ok(())]));
    assert_eq!(leaders(&cluster, 3, "alone"), [Some(4)]);
}

/// Creates the topic `t` on the brokers 4 and 5, which are killed, and the journal of 4 is salvaged. Returns the machine
/// that leads the quorum.
fn with_salvaged_journal(cluster: &Cluster) -> usize {
    for machine in &cluster.machines {
        machine.config.reload(&config(&[("min.insync.replicas", "2")]));
    }
    let leader = with_topic(cluster, "t", &[&[4, 5]]);
    for at in [4, 3] {
        cluster.crash(at, CrashKind::Kill);
        let is_fenced = |image: Arc<ClusterImage>| !image.is_active(BrokerId(at as i32 + 1));
        cluster.until("the broker is fenced", 20, || cluster.image(leader).is_some_and(is_fenced));
    }
    cluster.machines[3].node.put_file(format!("{}/journal/{LEFT_FILE}", SimNode::DATA_DIR), b"");
    leader
}

/// If it led, the other replica would remove what it lacks.
#[test]
fn a_broker_with_a_salvaged_journal_waits_until_another_one_can_lead() {
    let cluster = Cluster::new(1, 3, 2, 0);
    let leader = with_salvaged_journal(&cluster);
    let is_active = |id: i32| cluster.image(leader).is_some_and(|image| image.is_active(BrokerId(id)));
    // A marker that cannot be read is not absent.
    cluster.machines[3].node.disk_faults(|faults| faults.fail_every(DiskOp::Read, LEFT_FILE));
    cluster.restart(3);
    cluster.world.run_for(Duration::from_secs(30));
    assert_eq!(leaders(&cluster, leader, "t"), [None]);
    cluster.restart(4);
    cluster.until("both brokers serve", 30, || is_active(4) && is_active(5));
    let PartitionImage { isr, eligible, .. } = partitions(&cluster, leader, "t").remove(0);
    assert_eq!((isr, eligible), ([BrokerId(5)].into(), [].into()));
}

/// None of them can lead before the others.
#[test]
fn of_brokers_with_salvaged_journals_the_one_that_has_most_leads() {
    for (ends, expected) in [([5, 7], 5), ([7, 5], 4), ([7, 7], 4)] {
        let cluster = Cluster::new(1, 3, 2, 0);
        let controller = with_salvaged_journal(&cluster);
        for (at, end) in [3, 4].into_iter().zip(ends) {
            let end = LogEnd { epoch: LeaderEpoch(1), offset: Offset(end) };
            let log_ends: LogEnds = vec![(id_of(&cluster, "t"), end)];
            let file = encode_log_ends(&log_ends).into_bytes();
            cluster.machines[at].node.put_file(format!("{}/journal/{LEFT_FILE}", SimNode::DATA_DIR), &file);
        }
        cluster.restart(3);
        cluster.world.run_for(Duration::from_secs(30));
        assert_eq!(leaders(&cluster, controller, "t"), [None], "the other one may have everything");
        cluster.restart(4);
        cluster.until("one of them leads", 30, || leaders(&cluster, controller, "t") == [Some(expected)]);
        let serves = |id: i32| cluster.image(controller).is_some_and(|image| image.is_active(BrokerId(id)));
        cluster.until("both brokers serve", 30, || serves(4) && serves(5));
        assert_eq!(partitions(&cluster, controller, "t")[0].isr, [BrokerId(expected)]);
    }
}

/// It sends no heartbeats meanwhile, so a process with a copy of its directory may take its place. Its first heartbeat
/// would then end it.
#[test]
fn a_broker_that_was_replaced_does_not_wait_for_others() {
    let cluster = Cluster::new(1, 3, 2, 0);
    let leader = with_salvaged_journal(&cluster);
    let epoch = || cluster.image(leader).expect("the node runs").brokers[&BrokerId(4)].epoch;
    let (last, Machine { node, config, .. }) = (epoch(), &cluster.machines[3]);
    node.restart();
    let (rt, config, goes_on) = (node.runtime(), Arc::clone(config), Rc::new(Cell::new(false)));
    let done = Rc::clone(&goes_on);
    drop(rt.clone().spawn(TaskGroup::Requests, "process", async move {
        let address = Endpoint { host: rt.ip().to_string(), port: BROKER_PORT };
        let opened = Controller::open_with(rt, config, fatal(), helpers(), LOG_BYTES).await;
        let controller = opened.expect("the directory is formatted");
        controller.start().await.expect("the files are whole");
        controller.broker().register(address, Vec::new()).await.expect("registers");
        done.set(true);
    }));
    cluster.until("the broker has registered", 20, || epoch() > last);
    cluster.world.run_for(Duration::from_secs(5));
    assert!(!goes_on.get(), "it waits");
    assert_eq!(register_copy(&cluster, leader, 3), Ok(()));
    cluster.until("the broker goes on", 10, || goes_on.get());
}

/// Where the metadata have no settings, those in the active controller's file count. SIGHUP makes it read them again.
#[test]
fn leaders_follow_settings_that_were_read_again() {
    for is_full in [false, true] {
        let cluster = Cluster::new(1, 3, 1, 0);
        let read_again = |min: &str| {
            for machine in &cluster.machines {
                machine.config.reload(&config(&[("min.insync.replicas", min)]));
            }
        };
        read_again("2");
        let leader = with_topic(&cluster, "t", &[&[1, 4]]);
        cluster.crash(3, CrashKind::Kill);
        let eligible = || partitions(&cluster, leader, "t").remove(0).eligible;
        cluster.until("the high watermark waits for the other replica", 10, || eligible() == [BrokerId(4)]);
        if is_full {
            (0..3).for_each(|at| cluster.fill_disk(at));
            cluster.until_refused(&Command::AllocateProducerIds);
        }
        read_again("1");
        cluster.until("one replica is enough", 5, || eligible().is_empty());
    }
}

/// Starts a broker, and ends it once it knows of the last registration under its id, but before its own.
fn end_before_registration(cluster: &Cluster, leader: usize, at: usize) {
    let Machine { node, config, .. } = &cluster.machines[at];
    let (id, config) = (BrokerId(config.node_id), Arc::clone(config));
    let last = cluster.image(leader).expect("the node runs").brokers[&id].epoch;
    node.restart();
    on_node(&cluster.world, node, async move |rt: Runtime| {
        let opened = Controller::open_with(rt, config, fatal(), helpers(), LOG_BYTES).await;
        let controller = opened.expect("the directory is formatted");
        controller.start().await.expect("the files are whole");
        while controller.node.broker_epoch(id) != Some(last) {
            controller.node.replica().changed().await;
        }
        controller.settled().await;
        controller.shutdown().await;
    });
    cluster.crash(at, CrashKind::Kill);
}

/// A broker with a new disk sees the registration of the old one, and is stopped. Then somebody removes the broker, and
/// with it what the metadata know of the old disk.
#[test]
fn an_empty_disk_is_not_taken_for_that_of_a_removed_broker() {
    let cluster = Cluster::new(1, 3, 1, 0);
    let (leader, id) = (with_topic(&cluster, "alone", &[&[4]]), BrokerId(4));
    let Machine { node, config, .. } = &cluster.machines[3];
    cluster.crash(3, CrashKind::PowerLoss);
    assert!(node.remove_path(SimNode::DATA_DIR));
    format_directory(node, config.node_id, CLUSTER, 100);
    end_before_registration(&cluster, leader, 3);
    cluster.until("the broker is fenced", 20, || cluster.image(leader).is_some_and(|image| !image.is_active(id)));
    assert_eq!(submit(&cluster, leader, Command::UnregisterBroker { id }), Outcome::Broker(Ok(())));
    cluster.restart(3);
    cluster.until("the broker serves", 30, || cluster.image(3).is_some_and(|image| image.is_active(id)));
    cluster.agreed();
    let alone = &partitions(&cluster, leader, "alone")[0];
    assert_eq!((alone.leader, alone.isr.len()), (NO_LEADER, 0));
}

/// The copy does not know of the last start, and may lack what was acknowledged since.
#[test]
fn a_broker_with_an_older_copy_of_its_disk_does_not_lead_while_another_one_can() {
    let cluster = Cluster::new(1, 3, 1, 0);
    for machine in &cluster.machines {
        machine.config.reload(&config(&[("min.insync.replicas", "2")]));
    }
    let leader = with_topic(&cluster, "t", &[&[1, 4]]);
    let (node, id) = (&cluster.machines[3].node, BrokerId(4));
    let serves = || cluster.image(leader).is_some_and(|image| image.is_active(id));
    let eligible = || partitions(&cluster, leader, "t").remove(0).eligible;
    let copy: Vec<_> = node.files().into_iter().map(|(path, _)| (node.file_contents(&path), path)).collect();
    for (is_older, expected) in [(false, vec![id]), (true, vec![])] {
        cluster.crash(3, CrashKind::Kill);
        cluster.until("the high watermark waits for this replica", 10, || !serves() && eligible() == [id]);
        if is_older {
            assert!(node.remove_path(SimNode::DATA_DIR));
            copy.iter().for_each(|(contents, path)| node.put_file(path, contents.as_ref().expect("it is listed")));
            end_before_registration(&cluster, leader, 3);
        }
        cluster.restart(3);
        cluster.until("the broker serves", 20, serves);
        assert_eq!(eligible(), expected);
    }
}

/// Registers another process with a copy of a broker's directory, as if its machine had been cloned.
fn register_copy(cluster: &Cluster, leader: usize, at: usize) -> Result<(), ErrorCode> {
    let id = BrokerId(at as i32 + 1);
    let Registration { host, port, epoch, member, .. } =
        cluster.image(leader).expect("the node runs").brokers[&id].clone();
    let member = member.map(|member| Member { incarnation: Uuid::from_u128(99), ..member });
    let command = Command::RegisterBroker { id, host, port, rack: None, served: Some(epoch), member };
    match submit(cluster, leader, command) {
        Outcome::Broker(registered) => registered.map_err(|error| error.code),
        other => panic!("expected the outcome of a registration, got {other:?}"),
    }
}

/// The original would end, and the copy might lead without the newest records.
#[test]
fn a_copy_of_a_directory_does_not_take_the_place_of_a_broker() {
    let cluster = Cluster::new(1, 3, 1, 0);
    let leader = with_topic(&cluster, "t", SPREAD);
    cluster.world.run_for(Duration::from_secs(5));
    for at in 0..4 {
        let refused = Err(ErrorCode::DuplicateBrokerRegistration);
        assert_eq!(register_copy(&cluster, leader, at), refused, "broker {}", at + 1);
    }
    cluster.crash(3, CrashKind::Kill);
    cluster.until("the next process is accepted", 1, || register_copy(&cluster, leader, 3).is_ok());
}

/// Starts three nodes that look every ten seconds for first replicas that do not lead, and not every five minutes.
fn with_frequent_looks() -> Cluster {
    let mut cluster = Cluster::stopped(1, 3, 0, 0);
    cluster.configure(&[("leader.imbalance.check.interval.seconds", "10")]);
    cluster.begin();
    cluster
}

#[test]
fn first_replicas_lead_again_once_they_have_caught_up() {
    let cluster = with_frequent_looks();
    with_topic(&cluster, "t", &[&[1, 2, 3]]);
    cluster.crash(0, CrashKind::Kill);
    cluster.until("another one leads", 5, || leaders(&cluster, 1, "t") == [Some(2)]);
    cluster.restart(0);
    let serves = || cluster.image(1).is_some_and(|image| image.is_active(BrokerId(1)));
    cluster.until("the broker serves again", 20, serves);
    cluster.world.run_for(Duration::from_secs(25));
    assert_eq!(leaders(&cluster, 1, "t"), [Some(2)], "it is not in sync");
    let ask = alter_isr(&cluster, 1, "t", &[2, 3, 1]);
    assert_eq!(submit(&cluster, 1, ask), Outcome::Partitions(vec![Ok(())]));
    cluster.until("the first replica leads", 15, || leaders(&cluster, 1, "t") == [Some(1)]);
}

/// Otherwise producers with `acks=all`, and deletions of records, would wait for a late replica until there is room.
#[test]
fn replicas_leave_the_isr_and_join_again_while_all_disks_are_full() {
    let cluster = Cluster::new(1, 3, 0, 0);
    let leader = with_topic(&cluster, "t", &[&[1, 2, 3]]);
    (0..3).for_each(|at| cluster.fill_disk(at));
    cluster.until_refused(&Command::AllocateProducerIds);
    for isr in [&[1, 2][..], &[1, 2, 3]].into_iter().cycle().take(20) {
        let ask = alter_isr(&cluster, leader, "t", isr);
        assert_eq!(submit(&cluster, leader, ask), Outcome::Partitions(vec![Ok(())]), "{isr:?}");
    }
}

/// Otherwise nobody could write to these partitions for as long as the disk is full.
#[test]
fn others_lead_until_a_disk_that_was_full_has_had_room_for_a_while() {
    let cluster = with_frequent_looks();
    let leader = with_topic(&cluster, "t", &[&[1, 2, 3]]);
    let is_full = Rc::new(Cell::new(true));
    let found = Rc::clone(&is_full);
    let watching = Rc::clone(cluster.controller(0).broker()).watch_disk(async move || found.get());
    drop(cluster.machines[0].node.runtime().spawn(TaskGroup::Cluster, "disk watch", watching));
    cluster.until("another one leads", 10, || leaders(&cluster, leader, "t") == [Some(2)]);
    is_full.set(false);
    let disk = || cluster.controller(leader).brokers.disk_of(BrokerId(1));
    cluster.world.run_for(Duration::from_secs(50));
    assert_eq!((disk(), leaders(&cluster, leader, "t")), (DiskState::InDoubt, vec![Some(2)]));
    cluster.until("the broker may lead", 20, || disk() == DiskState::HasRoom);
    cluster.until("the first replica leads", 15, || leaders(&cluster, leader, "t") == [Some(1)]);
}

/// Otherwise, the old core could take back a partition that another core owns by then.
#[test]
fn a_move_between_cores_is_answered_once_the_broker_knows_of_it() {
    let cluster = Cluster::new(1, 3, 1, 0);
    with_topic(&cluster, "t", &[&[4]]);
    let core = || partitions(&cluster, 3, "t")[0].core(2);
    let (partition, to) = (id_of(&cluster, "t"), 1 - core());
    // Other commands are answered after 30 s.
    cluster.machines[3].node.disk_faults(|faults| faults.slow(DiskOp::Write, "/log-", Duration::from_secs(40)));
    let command = Command::MovePartition { partition, partition_epoch: None, to };
    assert_eq!(submit(&cluster, 3, command), Outcome::Moved(Ok(())));
    assert_eq!(core(), to);
}

/// A broker cannot tell a lost heartbeat from a lost response. With a lease without a start, it would never pause retention.
#[test]
fn the_lease_of_a_broker_is_limited_without_a_response_to_its_first_heartbeat() {
    let cluster = Cluster::new(1, 3, 1, 0);
    cluster.agreed();
    cluster.crash(3, CrashKind::Kill);
    let Machine { node, config, .. } = &cluster.machines[3];
    node.restart();
    let (rt, config, running) = (node.runtime(), Arc::clone(config), Running::default());
    let registered = Rc::clone(&running);
    drop(rt.clone().spawn(TaskGroup::Requests, "process", async move {
        let address = Endpoint { host: rt.ip().to_string(), port: BROKER_PORT };
        let opened = Controller::open_with(rt, config, fatal(), helpers(), LOG_BYTES).await;
        let controller = opened.expect("the directory is formatted");
        let handle = controller.start().await.expect("the files are whole");
        controller.broker().register(address, Vec::new()).await.expect("registers");
        *registered.borrow_mut() = Some((controller, handle));
    }));
    cluster.until("the broker has registered", 30, || running.borrow().is_some());
    let broker = Rc::clone(running.borrow().as_ref().expect("it has registered").0.broker());
    cluster.cut_off(3, true);
    drop(node.runtime().spawn(TaskGroup::Cluster, "heartbeats", Rc::clone(&broker).send_heartbeats()));
    cluster.until("the lease has a start", 1, || broker.lease_start().is_some());
    let start = broker.lease_start();
    cluster.world.run_for(Duration::from_secs(10));
    assert_eq!(broker.lease_start(), start, "a heartbeat without a response renews nothing");
}
