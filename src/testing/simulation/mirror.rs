//! Mirrors: between two clusters with faults in both, and from a source that misbehaves.

mod applications;
mod group_offsets;
mod progress;
mod tiered_copies;

use crate::admin::raise_level;
use crate::auditor::LATEST;
use crate::client::Connection;
use crate::cluster::ClusterPlan;
use crate::groups::text;
use crate::mirror_source::{Conduct, FakeSource, VALUE_BYTES};
use crate::producer::REQUEST_TIMEOUT;
use crate::records::{self, Codec, RecordId, Sequence};
use crate::replicas::{self, CONSUMER};
use crate::run::{Stage, set_up};
use crate::scenario::Scenario;
use crate::small_cluster::{ALL, Cluster, TOPIC, lost, produce, produce_to, scenario};
use crate::world::{PORT, Server, World};
use coreline_cluster::controller::features::{METADATA_VERSION, RELEASE_4_4};
use coreline_formats::protocol::mirror::{
    Action, AlterMirrorRequest, DescribeMirrorRequest, MirrorRow, SecuritySettings, flag,
};
use coreline_io::sim::{SimRng, SimWorld, run_seeds};
use kafka_protocol::messages::incremental_alter_configs_request::{AlterConfigsResource, AlterableConfig};
use kafka_protocol::messages::list_offsets_request::{ListOffsetsPartition, ListOffsetsTopic};
use kafka_protocol::messages::write_txn_markers_request::{WritableTxnMarker, WritableTxnMarkerTopic};
use kafka_protocol::messages::{
    IncrementalAlterConfigsRequest, InitProducerIdRequest, ListOffsetsRequest, TopicName, WriteTxnMarkersRequest,
};
use std::cell::Cell;
use std::rc::Rc;
use std::time::Duration;

const NAME: &str = "m";
pub(crate) const SECOND: Duration = Duration::from_secs(1);

/// Returns a world with the cluster that mirrors: 3 brokers with 2 cores each.
fn stage(seed: u64) -> (SimWorld, Cluster) {
    stage_of(seed, scenario())
}

fn stage_of(seed: u64, scenario: Scenario) -> (SimWorld, Cluster) {
    let is_traced = std::env::var("CORELINE_LOG")
        .map(|filter| tracing_subscriber::fmt().with_ansi(false).with_env_filter(filter).try_init())
        .is_ok();
    let cluster = Some(ClusterPlan::of_many(&SimRng::new(1), 3, 2));
    let Stage { sim, world, client: _ } = set_up(seed, Scenario { cluster, ..scenario }, is_traced);
    let cluster = Cluster::new(world, sim.rng());
    (sim, cluster)
}

/// Adds a second cluster to a world: 3 brokers, and a controller of its own.
fn source_cluster(sim: &SimWorld, beside: &World, has_users: bool) -> Cluster {
    let plan = ClusterPlan { has_users, ..ClusterPlan::of_three_with_a_controller(&SimRng::new(2)) };
    let server = |number| Server {
        machine: sim.node(&format!("source-{number}")),
        is_broker: number < 4,
        processes: Cell::new(0),
        has_other_disks: Cell::new(false),
    };
    let scenario = Scenario { cluster: Some(plan), ..scenario() };
    let world =
        World::new(sim.handle(), beside.client.clone(), (1..=4).map(server).collect(), scenario, sim.rng(), false);
    let mut cluster = Cluster::new(Rc::clone(&world), sim.rng());
    let controller = format!("{}:{}", world.servers[3].machine.ip(), PORT + 1);
    for (host, server) in cluster.hosts.all.iter_mut().zip(&world.servers) {
        let listener = if server.is_broker {
            format!("PLAINTEXT://{}", server.address())
        } else {
            format!("CONTROLLER://{controller}")
        };
        host.set("listeners", &listener);
        host.set("controller.quorum.voters", &format!("4@{controller}"));
    }
    cluster
}

async fn start(cluster: &mut Cluster) {
    cluster.hosts.start(&cluster.rng);
    cluster.hosts.wait_until_ready().await;
}

pub(crate) async fn try_alter(
    world: &World,
    action: Action,
    request: &AlterMirrorRequest,
) -> Result<Vec<String>, String> {
    let request =
        AlterMirrorRequest { action: action as i8, name: NAME.to_owned(), timeout_ms: 5000, ..request.clone() };
    let response =
        Connection::open(world, "operator").await.map_err(lost)?.call(0, &request, 30 * SECOND).await.map_err(lost)?;
    response.error_message.map_or(Ok(response.messages), Err)
}

/// Returns the settings with which a mirror logs in at a source with users.
pub(crate) fn login() -> SecuritySettings {
    let login =
        r#"org.apache.kafka.common.security.plain.PlainLoginModule required username="admin" password="admin";"#;
    let settings = [("security.protocol", "SASL_PLAINTEXT"), ("sasl.mechanism", "PLAIN"), ("sasl.jaas.config", login)];
    SecuritySettings { entries: settings.map(|(key, value)| (key.to_owned(), value.into())).into() }
}

pub(crate) async fn alter(cluster: &mut Cluster, action: Action, flags: i32) -> Vec<String> {
    let request = AlterMirrorRequest { flags, ..AlterMirrorRequest::default() };
    cluster.until("alter the mirror", async |world| try_alter(world, action, &request).await).await
}

/// Raises the feature level to one with mirrors.
pub(crate) async fn upgrade(cluster: &mut Cluster) {
    raise(cluster, METADATA_VERSION, RELEASE_4_4).await;
}

async fn raise(cluster: &mut Cluster, feature: &str, level: i16) {
    cluster.until("raise the feature level", async |world| raise_level(world, feature, level).await).await;
}

async fn create(cluster: &mut Cluster, source: String, flags: i32, throttle: i64) {
    upgrade(cluster).await;
    let request = AlterMirrorRequest { source, pattern: ".*".to_owned(), flags, throttle, ..Default::default() };
    cluster.until("create the mirror", async |world| try_alter(world, Action::Create, &request).await).await;
    cluster.all_in_sync().await;
}

pub(crate) async fn described(cluster: &mut Cluster, what: &str, holds: impl Fn(&MirrorRow) -> bool) {
    let describe = async |world: &World| {
        let connection = Connection::open(world, "operator").await.map_err(lost)?;
        let found = connection.call(0, &DescribeMirrorRequest::default(), 10 * SECOND).await.map_err(lost)?.mirrors;
        if found.first().is_some_and(|row| !row.topics.is_empty() && holds(row)) {
            Ok(())
        } else {
            Err(format!("{found:#?}"))
        }
    };
    cluster.until(what, describe).await;
}

pub(crate) async fn reaches(cluster: &mut Cluster, end: i64) {
    let has_all = |row: &MirrorRow| row.topics[0].state == "mirroring" && row.topics[0].partitions[0].end == end;
    described(cluster, &format!("the mirror reaches offset {end}"), has_all).await;
}

async fn notes(cluster: &mut Cluster, state: &str, expected: &str) {
    let says = |row: &MirrorRow| {
        row.topics[0].state == state && row.topics[0].note.as_ref().is_some_and(|note| note.contains(expected))
    };
    described(cluster, expected, says).await;
}

/// Starts both clusters, and a mirror of a topic with 3 records.
pub(crate) fn with_two(seed: u64, settings: &[(&str, &str)], test: impl AsyncFnOnce(&mut Cluster, &mut Cluster)) {
    let (sim, mut target) = stage(seed);
    let mut source = source_cluster(&sim, &target.world, false);
    sim.block_on(async {
        start(&mut source).await;
        start(&mut target).await;
        source.create(TOPIC, 1, settings).await;
        source.all_in_sync().await;
        for _ in 0..3 {
            source.write_such(|id| !records::is_tombstone(id)).await;
        }
        create(&mut target, source.world.servers[0].address().to_string(), 0, 0).await;
        reaches(&mut target, source.end()).await;
        test(&mut source, &mut target).await;
    });
}

/// Checks that all replicas of the mirror have the source's batches, apart from the leader epochs.
pub(crate) async fn check_same(source: &mut Cluster, target: &mut Cluster) {
    target.continue_from(source);
    target.check_all().await;
    let leader = source.leader().await;
    let [there, here] = [source.check(leader).await, target.check(0).await]
        .map(|batches| batches.into_iter().map(|(offset, batch)| (offset, batch.slice(16..))).collect::<Vec<_>>());
    assert_eq!(there, here);
}

async fn one_fault(source: &mut Cluster, target: &mut Cluster) {
    let (rng, handle) = (target.rng.fork(), target.world.handle.clone());
    let (there, here) = (source.leader().await, target.leader().await);
    let (from, to) = (source.machine(there).clone(), target.machine(here).clone());
    source.write(2).await;
    let down = Duration::from_millis(rng.below(6000));
    match rng.index(7) {
        0 => source.hosts.all[there].crash_for(rng.one_in(2), down),
        1 => target.hosts.all[here].crash_for(rng.one_in(2), down),
        2 => target.hosts.all.iter_mut().for_each(|host| host.crash_for(true, down)),
        3 => handle.partition(&from, &to),
        4 => handle.slow_down(&from, &to, down / 4),
        5 => from.pause(),
        // The old leader of the mirror still reaches the source, and goes on appending.
        _ => (0..3).filter(|other| *other != here).for_each(|other| target.cut(here, other)),
    }
    for _ in 0..=rng.index(4) {
        source.write(1).await;
        target.hosts.pass(Duration::from_millis(rng.below(3000))).await;
    }
    from.resume();
    handle.heal(&from, &to);
    handle.slow_down(&from, &to, Duration::ZERO);
    (0..3).filter(|other| *other != here).for_each(|other| target.heal(here, other));
    source.all_in_sync().await;
    source.hosts.wait_until_ready().await;
    target.hosts.wait_until_ready().await;
}

#[test]
fn a_mirror_is_exact_after_faults_in_both_clusters() {
    run_seeds(4, |seed| {
        with_two(seed, &[], async |source, target| {
            for _ in 0..4 {
                one_fault(source, target).await;
            }
            source.write(1).await;
            // A broker fails at some point of the first attempt to promote.
            let (world, victim) = (Rc::clone(&target.world), target.rng.index(3));
            drop(
                target
                    .world
                    .handle
                    .spawn("promotion", async move { try_alter(&world, Action::Promote, &Default::default()).await }),
            );
            target.hosts.pass(Duration::from_millis(1000 + target.rng.below(200))).await;
            target.hosts.all[victim].crash_for(true, SECOND);
            alter(target, Action::Promote, 0).await;
            target.hosts.wait_until_ready().await;
            check_same(source, target).await;
            target.write(2).await;
            target.check_all().await;
            source.write(1).await;
            notes(target, "promoted", "offsets that were not mirrored").await;
        });
    });
}

#[test]
fn neither_producers_nor_coordinators_write_before_the_promotion_and_ids_do_not_clash_after_it() {
    with_two(1, &[], async |source, target| {
        let batch = |number, epoch| {
            let (id, sequence) = (RecordId { producer: 1, number }, Sequence { producer_id: 0, epoch, base: 0 });
            records::encode(0, id, &[10], false, 1, Codec::None, Some(sequence))
        };
        let (there, here) = (source.leader().await, target.leader().await);
        assert!(produce(&target.world, here, ALL, batch(0, 0)).await.is_err_and(|why| why.contains("read-only")));
        let topic = WritableTxnMarkerTopic::default().with_name(TopicName(text(TOPIC))).with_partition_indexes(vec![0]);
        let markers =
            WriteTxnMarkersRequest::default().with_markers(vec![WritableTxnMarker::default().with_topics(vec![topic])]);
        let connection = Connection::open_to(&target.world, "coordinator", here).await.expect("it runs");
        let written = connection.call(1, &markers, REQUEST_TIMEOUT).await.expect("it responds");
        assert_eq!((written.markers[0].topics[0].partitions[0].error_code, target.latest(here).await), (0, Ok(3)));

        assert_eq!(produce(&source.world, there, ALL, batch(1, 7)).await, Ok(3));
        alter(target, Action::Promote, 0).await;
        // Each replica must have forgotten the source's producer, also after a restart.
        target.hosts.restart_all(Some(true)).await;
        let write = async |world: &World| produce(world, world.any_broker(), ALL, batch(2, 0)).await;
        assert_eq!(target.until("a producer with the same id writes", write).await, 5, "after the marker");
    });
}

/// The brokers have allocated blocks of ids before the mirror was created. Those of Kafka begin at 0, too.
#[test]
fn new_producers_get_no_id_that_a_source_may_have_used() {
    with_two(1, &[], async |_, target| {
        let request = InitProducerIdRequest::default().with_transactional_id(None);
        for server in 0..3 {
            let init = async |world: &World| {
                let connection = Connection::open_to(world, "producer", server).await.map_err(lost)?;
                let answer = connection.call(4, &request, REQUEST_TIMEOUT).await.map_err(lost)?;
                (answer.error_code == 0).then_some(answer.producer_id.0).ok_or(format!("{answer:?}"))
            };
            assert!(target.until("get a producer id", init).await > i64::from(u32::MAX));
        }
    });
}

#[test]
fn records_that_expired_before_they_were_mirrored_stop_the_topic() {
    with_two(1, &[], async |source, target| {
        alter(target, Action::Pause, 0).await;
        target.hosts.pass(SECOND).await;
        source.write(4).await;
        source.delete_records().await;
        source.write(2).await;
        alter(target, Action::Resume, 0).await;
        notes(target, "stopped", "deleted offsets 3 to 6").await;
        assert!(
            try_alter(&target.world, Action::Promote, &Default::default())
                .await
                .is_err_and(|why| why.contains("has stopped"))
        );
        assert_eq!(range(target).await, (0, 3));
        alter(target, Action::Resume, flag::ACCEPT_GAPS).await;
        reaches(target, 9).await;
        target.hosts.pass(2 * SECOND).await;
        assert_eq!(range(target).await, (7, 9));
    });
}

async fn protect(cluster: &mut Cluster, value: &str) {
    let setting = AlterableConfig::default().with_name(text("coreline.deletion.protection"));
    let topic = AlterConfigsResource::default().with_resource_type(2).with_resource_name(text(TOPIC));
    let topic = topic.with_configs(vec![setting.with_value(Some(text(value)))]);
    let request = IncrementalAlterConfigsRequest::default().with_resources(vec![topic]);
    let set = async |world: &World| {
        let connection = Connection::open(world, "operator").await.map_err(lost)?;
        let answer = connection.call(1, &request, 10 * SECOND).await.map_err(lost)?;
        if answer.responses[0].error_code == 0 { Ok(()) } else { Err(format!("{answer:?}")) }
    };
    cluster.until("set the protection", set).await;
    cluster.hosts.pass(SECOND).await;
}

#[test]
fn a_protected_copy_keeps_the_records_that_its_source_deletes_until_they_expire() {
    with_two(1, &[("retention.ms", "60000")], async |source, target| {
        protect(target, "true").await;
        source.delete_records().await;
        source.write(2).await;
        reaches(target, 5).await;
        target.hosts.pass(2 * SECOND).await;
        assert_eq!(range(target).await, (0, 5));
        protect(target, "false").await;
        target.hosts.pass(2 * SECOND).await;
        assert_eq!(range(target).await, (3, 5));
        protect(target, "true").await;
        source.delete_records().await;
        target.hosts.pass(10 * SECOND).await;
        assert_eq!(range(target).await, (3, 5));
        target.hosts.pass(60 * SECOND).await;
        assert_eq!(range(target).await, (5, 5));
    });
}

#[test]
fn an_unclean_election_at_the_source_stops_the_topic_and_a_forced_promotion_keeps_its_records() {
    with_two(1, &[("min.insync.replicas", "1"), ("unclean.leader.election.enable", "true")], async |source, target| {
        let leader = source.leader().await;
        let followers: Vec<_> = (0..3).filter(|server| *server != leader).collect();
        source.kill(&followers);
        source.write(2).await;
        let end = source.end();
        reaches(target, end).await;
        target.continue_from(source);
        alter(target, Action::Pause, 0).await;
        source.kill(&[leader]);
        source.start(&followers);
        source.next_leader(leader).await;
        source.give_up_from(3);
        source.write(end as u32).await;
        alter(target, Action::Resume, 0).await;
        notes(target, "stopped", "other records").await;
        source.kill(&followers);
        let report = alter(target, Action::Promote, flag::FORCE).await.concat();
        assert!(report.contains(&format!("t-0: mirrored up to offset {end}")), "{report}");
        target.write(1).await;
        target.check_all().await;
    });
}

/// Returns the log start and the high watermark.
pub(crate) async fn range(cluster: &mut Cluster) -> (i64, i64) {
    let partition = cluster.partition("a leader", |partition| partition.leader.is_some()).await;
    let ask = async |world: &World| {
        let connection = Connection::open_to(world, "reader", world.any_broker()).await.map_err(lost)?;
        let offset = async |which| {
            replicas::offset_for(CONSUMER, &connection, &partition, which)
                .await
                .map_err(lost)?
                .map_err(|code| format!("{code:?}"))
        };
        Ok((offset(-2).await?, offset(LATEST).await?))
    };
    cluster.until("ask for the offsets", ask).await
}

fn with_fake(seed: u64, offsets: &[i64], throttle: i64, test: impl AsyncFnOnce(&FakeSource, &mut Cluster)) {
    let (sim, mut target) = stage(seed);
    let source = FakeSource::start(&sim.node("source"), sim.rng());
    source.offsets.replace(offsets.to_vec());
    sim.block_on(async {
        start(&mut target).await;
        create(&mut target, source.address.to_string(), flag::NO_GROUPS | flag::NO_ACLS | flag::NO_QUOTAS, throttle)
            .await;
        test(&source, &mut target).await;
    });
}

#[test]
fn a_promotion_aborts_a_transaction_whose_marker_was_lost_with_the_source() {
    with_fake(1, &[0], 0, async |source, target| {
        let partition = ListOffsetsPartition::default().with_timestamp(LATEST);
        let topic = ListOffsetsTopic::default().with_name(TopicName(text(TOPIC))).with_partitions(vec![partition]);
        let request =
            ListOffsetsRequest::default().with_replica_id(CONSUMER).with_isolation_level(1).with_topics(vec![topic]);
        let is_stable_to = async |world: &World, expected| {
            let connection = Connection::open(world, "reader").await.map_err(lost)?;
            let found =
                connection.call(8, &request, REQUEST_TIMEOUT).await.map_err(lost)?.topics[0].partitions[0].offset;
            (found == expected).then_some(()).ok_or(format!("the last stable offset is {found}"))
        };
        reaches(target, 1).await;
        source.conduct.set(Conduct::WithoutMarker);
        source.offsets.borrow_mut().push(1);
        reaches(target, 2).await;
        target.until("the transaction is open", async |world| is_stable_to(world, 1).await).await;
        source.conduct.set(Conduct::Down);
        alter(target, Action::Promote, flag::FORCE).await;
        target.until("a marker ends the transaction", async |world| is_stable_to(world, 3).await).await;
    });
}

#[test]
fn offsets_beyond_31_bits_survive_a_power_loss_and_retention_waits_for_the_promotion() {
    const FIRST: i64 = 7_000_000_000;
    with_fake(1, &[FIRST, FIRST + 1, 2 * FIRST], 0, async |source, target| {
        // The records are decades old.
        source.settings.replace(vec![("retention.ms", "1000")]);
        reaches(target, 2 * FIRST + 1).await;
        target.hosts.pass(20 * SECOND).await;
        target.hosts.restart_all(Some(true)).await;
        source.offsets.borrow_mut().push(2 * FIRST + 1);
        reaches(target, 2 * FIRST + 2).await;
        target.all_in_sync().await;
        assert_eq!(range(target).await, (FIRST, 2 * FIRST + 2));
        alter(target, Action::Promote, 0).await;
        target.hosts.pass(5 * SECOND).await;
        assert!(range(target).await.0 > FIRST);
    });
}

#[test]
fn a_protected_copy_keeps_expired_records_until_its_source_deletes_them() {
    const FIRST: i64 = 7_000_000_000;
    with_fake(1, &[FIRST, FIRST + 1, 2 * FIRST], 0, async |source, target| {
        source.settings.replace(vec![("retention.ms", "1000")]);
        reaches(target, 2 * FIRST + 1).await;
        target.hosts.pass(20 * SECOND).await;
        protect(target, "true").await;
        target.hosts.pass(10 * SECOND).await;
        assert_eq!(range(target).await.0, FIRST);
        source.offsets.borrow_mut().remove(0);
        target.hosts.pass(10 * SECOND).await;
        assert_eq!(range(target).await.0, FIRST + 1);
    });
}

#[test]
fn a_source_that_is_slow_down_or_sends_nonsense_harms_no_other_topic() {
    run_seeds(2, |seed| {
        with_fake(seed, &[0], 0, async |source, target| {
            target.create("local", LOCAL_PARTITIONS, &[]).await;
            let faults = [
                (Conduct::Hung, "no response"),
                (Conduct::Trickling, "fetch from broker 0 of the source failed: no response"),
                (Conduct::Down, "connection was closed"),
                (Conduct::Malformed, "failed to decode"),
                (Conduct::Oversize, "the response has 20"),
                (Conduct::Corrupt, "corrupt batch"),
            ];
            for (end, (conduct, problem)) in (1..).zip(faults) {
                reaches(target, end).await;
                source.conduct.set(conduct);
                source.offsets.borrow_mut().push(end);
                described(target, problem, |row| {
                    row.problems.concat().contains(problem) && row.topics[0].lag().1 > 5000
                })
                .await;
                check_other_topic(target).await;
                assert_eq!(range(target).await, (0, end));
                source.conduct.set(Conduct::Honest);
            }
            reaches(target, 1 + faults.len() as i64).await;
        });
    });
}

/// Enough for each core of each broker to lead one.
const LOCAL_PARTITIONS: i32 = 6;

/// Checks that the leaders of the topic `local` acknowledge each write at the first attempt, and without a delay.
async fn check_other_topic(cluster: &mut Cluster) {
    let batch = records::encode(0, RecordId { producer: 0, number: 0 }, &[50_000], false, 1, Codec::None, None);
    let world = Rc::clone(&cluster.world);
    let connection = Connection::open(&world, "observer").await.expect("no broker has failed");
    let partitions = replicas::partitions(&world, &connection).await.expect("no broker has failed");
    let leaders: Vec<_> =
        partitions.iter().filter(|p| p.topic.0.as_str() == "local").map(|p| (p.index, p.leader)).collect();
    assert_eq!(leaders.len(), LOCAL_PARTITIONS as usize);
    for (index, leader) in leaders {
        let began = world.client.now();
        let written = produce_to(&world, leader.expect("a leader"), ("local", index), ALL, batch.clone()).await;
        let took = world.client.now().since(began);
        assert!(written.is_ok() && took < SECOND / 4, "local-{index}: {written:?} after {took:?} of virtual time");
    }
}

#[test]
fn a_source_that_ends_too_early_stops_the_topic_only_if_that_lasts() {
    with_fake(1, &[0, 1, 2], 0, async |source, target| {
        reaches(target, 3).await;
        for lasts in [false, true] {
            alter(target, Action::Pause, 0).await;
            let last = source.offsets.borrow_mut().pop();
            alter(target, Action::Resume, 0).await;
            if lasts {
                return notes(target, "stopped", "ends at offset 3, but 4").await;
            }
            described(target, "a problem", |row| row.problems.concat().contains("ends at offset 2, but 3")).await;
            source.offsets.borrow_mut().extend(last.into_iter().chain([3]));
            reaches(target, 4).await;
        }
    });
}

#[test]
fn a_replaced_leader_of_the_source_that_still_responds_is_left() {
    with_two(1, &[], async |source, target| {
        let leader = source.leader().await;
        (0..4).filter(|other| *other != leader).for_each(|other| source.cut(leader, other));
        let next = source.next_leader(leader).await;
        while !source.try_write(next, ALL).await {}
        target.hosts.pass(60 * SECOND).await;
        reaches(target, source.end()).await;
    });
}

#[test]
fn the_throttle_limits_the_first_copy() {
    with_fake(1, &Vec::from_iter(0..200), 20 * VALUE_BYTES as i64, async |_, target| {
        let began = target.world.client.now();
        described(target, "the copy ends", |row| row.topics[0].partitions[0].end == 200).await;
        let took = target.world.client.now().since(began);
        assert!((8 * SECOND..13 * SECOND).contains(&took), "{took:?} of virtual time");
    });
}

#[test]
fn a_tombstone_that_may_have_been_missed_blocks_the_promotion() {
    with_fake(1, &[0, 2], 0, async |source, target| {
        source.settings.replace(vec![("cleanup.policy", "compact"), ("delete.retention.ms", "10000")]);
        target.hosts.pass(30 * SECOND).await;
        // A mirror that keeps up misses nothing, whatever is compacted.
        source.offsets.borrow_mut().push(4);
        described(target, "no warning", |row| row.topics[0].partitions[0].end == 5 && row.topics[0].note.is_none())
            .await;
        alter(target, Action::Pause, 0).await;
        target.hosts.pass(11 * SECOND).await;
        source.offsets.borrow_mut().push(9);
        alter(target, Action::Resume, 0).await;
        notes(target, "mirroring", "delete.retention.ms").await;
        assert!(
            try_alter(&target.world, Action::Promote, &Default::default())
                .await
                .is_err_and(|why| why.contains("--ignore-warnings"))
        );
        alter(target, Action::Promote, flag::IGNORE_WARNINGS).await;
        assert_eq!(range(target).await, (0, 10));
    });
}

#[test]
fn a_new_pattern_in_the_legacy_syntax_is_refused() {
    with_two(1, &[], async |source, target| {
        let source = source.world.servers[0].address().to_string();
        let request = AlterMirrorRequest { source, pattern: "(?x) a".to_owned(), ..AlterMirrorRequest::default() };
        for action in [Action::Plan, Action::CheckReverse, Action::Reverse, Action::Create] {
            let why = try_alter(&target.world, action, &request).await.expect_err("it must be refused");
            assert!(why.contains("expected a regular expression"), "{why}");
        }
    });
}

#[test]
fn a_leader_that_may_have_been_replaced_does_not_follow_the_log_start_of_the_source() {
    with_two(1, &[], async |source, target| {
        let partition = target.all_in_sync().await;
        let leader = partition.leader.expect("a leader");
        partition.replicas.iter().filter(|other| **other != leader).for_each(|other| target.cut(leader, *other));
        target.hosts.pass(10 * SECOND).await;
        source.delete_records().await;
        target.hosts.pass(10 * SECOND).await;
        let connection = Connection::open_to(&target.world, "reader", leader).await.expect("it runs");
        assert_eq!(replicas::offset_for(CONSUMER, &connection, &partition, -2).await.expect("it responds"), Ok(0));
    });
}
