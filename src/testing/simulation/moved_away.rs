//! A replica moves away while its broker is down or paused, or its disk is dead. Its directory must be freed afterwards, but never while it has
//! the only copy of an acknowledged record.

use crate::broker::{Host, Hosts};
use crate::client::Connection;
use crate::cluster::{ClusterPlan, node_id};
use crate::disks::{DISK_A, DISK_B, Sickness};
use crate::groups::text;
use crate::nemesis::ms;
use crate::producer::REQUEST_TIMEOUT;
use crate::scenario::{Scenario, pick};
use crate::side_topic::{self, Writer};
use crate::small_cluster::{lost, scenario, with_cluster_of};
use crate::topics::ServerNumber;
use crate::world::{World, fail};
use coreline_formats::ids::BrokerId;
use coreline_formats::log::partition_metadata::encode_id;
use coreline_io::sim::DiskFaults;
use kafka_protocol::messages::alter_partition_reassignments_request::{ReassignablePartition, ReassignableTopic};
use kafka_protocol::messages::elect_leaders_request::TopicPartitions;
use kafka_protocol::messages::{AlterPartitionReassignmentsRequest, ElectLeadersRequest, TopicName};
use std::collections::BTreeMap;
use std::path::PathBuf;
use std::rc::Rc;
use std::time::Duration;

const TOPIC: &str = "moved-away";
const UNCLEAN: i8 = 1;
/// The time between two looks of a broker at the replicas that have left it.
const ROUND_MS: u64 = 5000;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Story {
    BrokerIsDown,
    BrokerIsPaused,
    DiskIsDead,
    /// The broker gets the replica back at about the moment at which it frees the directory.
    ReplicaReturns,
    /// The broker has acknowledged records alone, which an unclean election gives up.
    UncleanElection,
    /// The same, but the broker is paused, and learns of the move with the replica open.
    UncleanElectionDuringPause,
}

/// The finale, for 3 brokers that are all voters.
pub(crate) async fn run(world: &Rc<World>, hosts: &mut Hosts) {
    let has_all = async || if world.metadata.image().voters.len() == 3 { Ok(()) } else { Err("too few".to_owned()) };
    hosts.until("all servers become voters", has_all).await;
    let rng = world.rng();
    let (gone, step) = (rng.index(3), 1 + rng.index(2));
    let paused = pick(&rng, &[Story::BrokerIsPaused, Story::UncleanElectionDuringPause]);
    let story = pick(&rng, &[Story::BrokerIsDown, Story::ReplicaReturns, Story::UncleanElection, paused]);
    play(world, hosts, story, [gone, (gone + step) % 3, (gone + 2 * step) % 3]).await;
}

fn value(number: u32) -> Vec<u8> {
    format!("<record {number} of a replica that moves>").into_bytes()
}

/// Writes the next 3 records.
async fn write(hosts: &mut Hosts, writer: &mut Writer, acknowledged: &mut BTreeMap<u32, i64>) {
    for _ in 0..3 {
        let number = acknowledged.len() as u32;
        let send =
            async || writer.send(number, Some(&value(number))).await.map(|at| acknowledged.extend([(number, at)]));
        hosts.until("write a record", send).await;
    }
}

/// Reassigns the partition, and waits until all its replicas are in sync.
async fn move_to(world: &World, hosts: &mut Hosts, servers: &[ServerNumber]) {
    let ids = Vec::from_iter(servers.iter().map(|server| BrokerId(node_id(*server))));
    let wanted = ReassignablePartition::default().with_replicas(Some(ids.iter().map(|id| id.0.into()).collect()));
    let topic = ReassignableTopic::default().with_name(TopicName(text(TOPIC))).with_partitions(vec![wanted]);
    let request = AlterPartitionReassignmentsRequest::default().with_timeout_ms(1000).with_topics(vec![topic]);
    let is_moved = async || {
        let now = world.metadata.partition(TOPIC).ok_or("no partition")?;
        if !now.target().eq(ids.iter().copied()) {
            let connection = Connection::open_to(world, "admin", servers[0]).await.map_err(lost)?;
            return Err(format!("{:?}", connection.call(0, &request, REQUEST_TIMEOUT).await.map_err(lost)?));
        }
        if now.all_in_sync() && !now.is_reassigning() { Ok(()) } else { Err(format!("{now:?}")) }
    };
    hosts.until("the partition moves", is_moved).await;
}

async fn elect(world: &World, leader: ServerNumber) -> Result<(), String> {
    if world.metadata.partition(TOPIC).is_some_and(|now| now.leader.0 == node_id(leader)) {
        return Ok(());
    }
    let topic = TopicPartitions::default().with_topic(TopicName(text(TOPIC))).with_partitions(vec![0]);
    let request = ElectLeadersRequest::default().with_election_type(UNCLEAN).with_topic_partitions(Some(vec![topic]));
    let connection = Connection::open_to(world, "admin", leader).await.map_err(lost)?;
    Err(format!("{:?}", connection.call(2, &request.with_timeout_ms(1000), REQUEST_TIMEOUT).await))
}

/// Returns the files in the directories of the partition, also those that are named after the topic's id.
fn files(world: &World, host: &Host) -> Vec<PathBuf> {
    let id = world.metadata.image().topic(TOPIC).expect("it was created").id;
    let names = [format!("/{TOPIC}-0"), format!("/{}-0", encode_id(id))];
    let all = host.node().files().into_iter().map(|(path, _)| path);
    all.filter(|path| names.iter().any(|name| path.to_string_lossy().contains(name))).collect()
}

fn kill(host: &mut Host) {
    host.crash_for(false, Duration::ZERO);
    host.stay_down();
}

async fn play(world: &Rc<World>, hosts: &mut Hosts, story: Story, [gone, stays, new]: [ServerNumber; 3]) {
    hosts.until("create a topic", async || side_topic::create_on(world, TOPIC, gone).await).await;
    move_to(world, hosts, &[gone, stays]).await;
    let (mut writer, mut acknowledged) = (Writer::new(world, TOPIC), BTreeMap::new());
    // Some records are in segments, and the later ones only in a journal.
    write(hosts, &mut writer, &mut acknowledged).await;
    hosts.all[gone].stop().await;
    hosts.all[gone].start_after(Duration::ZERO);
    hosts.wait_until_ready().await;
    move_to(world, hosts, &[gone, stays]).await;
    write(hosts, &mut writer, &mut acknowledged).await;

    world.fault(&format!("the replica of {} moves away: {story:?}", hosts.all[gone].name()));
    let is_paused = matches!(story, Story::BrokerIsPaused | Story::UncleanElectionDuringPause);
    let is_unclean = matches!(story, Story::UncleanElection | Story::UncleanElectionDuringPause);
    let silence = |host: &mut Host| if is_paused { host.node().pause() } else { kill(host) };
    match story {
        Story::BrokerIsDown | Story::BrokerIsPaused | Story::ReplicaReturns => silence(&mut hosts.all[gone]),
        Story::DiskIsDead => {
            let own = files(world, &hosts.all[gone]);
            let dir = if own.iter().any(|path| path.starts_with(DISK_A)) { DISK_A } else { DISK_B };
            hosts.all[gone].keeps_offline_disks = true;
            hosts.all[gone].node().disk_faults(|faults| Sickness::Dead.cause(faults, dir));
        }
        Story::UncleanElection | Story::UncleanElectionDuringPause => {
            kill(&mut hosts.all[stays]);
            write(hosts, &mut writer, &mut acknowledged).await;
            silence(&mut hosts.all[gone]);
            hosts.all[stays].start_after(Duration::ZERO);
            hosts.until("hold an unclean election", async || elect(world, stays).await).await;
        }
    }
    move_to(world, hosts, &[stays, new]).await;
    write(hosts, &mut writer, &mut acknowledged).await;
    if story == Story::DiskIsDead {
        // The broker runs, and must not report the replica as gone.
        hosts.pass(ms(ROUND_MS + 500)).await;
        hosts.all[gone].stop().await;
        hosts.all[gone].node().disk_faults(DiskFaults::clear);
    }
    assert!(!files(world, &hosts.all[gone]).is_empty(), "the directory is still there");
    if is_paused {
        hosts.all[gone].node().resume();
    } else {
        hosts.all[gone].start_after(Duration::ZERO);
    }
    hosts.wait_until_ready().await;

    match story {
        Story::BrokerIsDown | Story::BrokerIsPaused | Story::DiskIsDead => {
            let is_forgotten = async || {
                let image = world.metadata.image();
                let id = image.topic(TOPIC).expect("it was created").partition_id(0);
                image.departed.last_epoch(BrokerId(node_id(gone)), id).map_or(Ok(()), |epoch| Err(format!("{epoch:?}")))
            };
            hosts.until("the departure is forgotten", is_forgotten).await;
            assert_eq!(files(world, &hosts.all[gone]), Vec::<PathBuf>::new(), "the directories are freed");
        }
        Story::ReplicaReturns => {
            hosts.pass(ms(ROUND_MS - 100 + world.rng().below(120))).await;
            move_to(world, hosts, &[stays, gone]).await;
            write(hosts, &mut writer, &mut acknowledged).await;
            // Only the new replica has the records from now on.
            move_to(world, hosts, &[gone]).await;
        }
        Story::UncleanElection | Story::UncleanElectionDuringPause => hosts.pass(ms(2 * ROUND_MS + 1000)).await,
    }
    check(world, hosts, gone, &acknowledged, is_unclean).await;
}

/// Fails the run unless each acknowledged record is in the partition, or still in a segment on the broker that it has left.
async fn check(
    world: &World,
    hosts: &mut Hosts,
    gone: ServerNumber,
    acknowledged: &BTreeMap<u32, i64>,
    has_lost: bool,
) {
    let mut given_up = Vec::new();
    let read = async || {
        let log = side_topic::read(world, &side_topic::find(world, TOPIC).await?, None).await?;
        let has = |number: u32, at: &i64| log.records.get(at).is_some_and(|record| record.1 == Some(value(number)));
        given_up = acknowledged.iter().filter(|(number, at)| !has(**number, at)).map(|(number, _)| *number).collect();
        Ok(())
    };
    hosts.until("read the partition", read).await;
    assert_eq!(!given_up.is_empty(), has_lost, "the partition lacks the records {given_up:?}");
    if has_lost {
        // This moves the records of the journal to segments.
        hosts.all[gone].stop().await;
    }
    let host = &hosts.all[gone];
    let kept: Vec<u8> =
        files(world, host).iter().filter_map(|path| host.node().file_contents(path)).flatten().collect();
    let is_kept = |value: Vec<u8>| kept.windows(value.len()).any(|at| at == value);
    if let Some(number) = given_up.into_iter().find(|number| !is_kept(value(*number))) {
        fail(format!("{} has freed the only copy of record {number} of {TOPIC}", host.name()));
    }
}

fn tell(mut scenario: Scenario, story: Story) {
    // The world knows the newest metadata only in random runs, and in those with a trash.
    scenario.features.trash = true;
    with_cluster_of(scenario, &[], async |cluster| {
        play(&Rc::clone(&cluster.world), &mut cluster.hosts, story, [2, 0, 1]).await
    });
}

#[test]
fn the_directory_is_freed_after_the_broker_or_its_disk_returns() {
    tell(scenario(), Story::BrokerIsDown);
    tell(scenario(), Story::BrokerIsPaused);
    let cluster = scenario().cluster.map(ClusterPlan::with_default_timeouts);
    tell(Scenario { log_dirs: &[DISK_A, DISK_B], cluster, ..scenario() }, Story::DiskIsDead);
}

#[test]
fn the_only_copy_of_acknowledged_records_is_kept_after_an_unclean_election() {
    tell(scenario(), Story::UncleanElection);
    tell(scenario(), Story::UncleanElectionDuringPause);
}
