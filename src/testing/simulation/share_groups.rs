//! Share groups while brokers lose power, are cut off or delayed, and partitions move between cores. Further tests add partitions,
//! close connections with waiting fetches, limit the rate, tier the log and reuse offsets. The consumers and their checks are in
//! `share_consumer`.

use crate::client::{Connection, Lost};
use crate::cluster::ClusterPlan;
use crate::coverage::Reach;
use crate::features::with_object_store;
use crate::groups::text;
use crate::nemesis::ms;
use crate::producer::REQUEST_TIMEOUT;
use crate::queue::redrive;
use crate::records::{self, Codec, RecordId};
use crate::scenario::Scenario;
use crate::share_consumer::{
    DEAD_LETTERS, DELIVERY_LIMIT, GROUP, LOCK, Ledger, SETTINGS, consume, coordinator, create_group, dead_letters,
    find, has_backlog, has_finished, limit_fetches,
};
use crate::small_cluster::{ALL, Cluster, TOPIC, lost, produce_to, scenario, with_seeded_cluster};
use crate::world::World;
use crate::{mirror, replicas, side_topic};
use coreline_formats::ids::{PartitionId, PartitionIndex, TopicId};
use coreline_formats::log::batch;
use coreline_formats::protocol::mirror::{Action, AlterMirrorRequest, flag};
use coreline_formats::protocol::move_partition::MovePartitionRequest;
use coreline_formats::protocol::share::AcknowledgeType::{self, Accept, Release};
use coreline_formats::protocol::share::{Acknowledgement, FetchLimits, ShareRequest};
use coreline_io::TaskGroup;
use coreline_io::sim::{ObjectFaults, SimRng, seeds};
use futures_util::future::{LocalBoxFuture, join};
use kafka_protocol::messages as m;
use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::rc::Rc;
use std::time::Duration;

const CONSUMERS: usize = 5;

async fn allow_short_locks(cluster: &mut Cluster) {
    cluster.hosts.all.iter_mut().for_each(|host| host.set("group.share.min.record.lock.duration.ms", "1000"));
    cluster.hosts.restart_all(None).await;
    cluster.hosts.wait_until_ready().await;
}

/// Creates the group.
async fn begin(cluster: &mut Cluster, settings: &[(&str, &str)]) {
    cluster.until("create the group", async |world| create_group(world, settings).await).await;
}

async fn work(cluster: &mut Cluster, rounds: u64) {
    for _ in 0..rounds {
        cluster.write(3).await;
        cluster.hosts.pass(Duration::from_millis(cluster.rng.below(60))).await;
    }
}

async fn cause_fault(cluster: &mut Cluster) {
    let leader = cluster.leader().await;
    let coordinator = cluster.until("the coordinator", async |world| coordinator(world).await).await.server;
    let victim = [leader, coordinator, cluster.rng.index(3)][cluster.rng.index(3)];
    let others = [(victim + 1) % 3, (victim + 2) % 3];
    work(cluster, 2).await;
    match cluster.rng.below(6) {
        0 | 1 => cluster.hosts.all[victim].crash_for(true, Duration::from_millis(cluster.rng.below(3000))),
        2 => cluster.hosts.restart_all(Some(true)).await,
        3 => others.iter().for_each(|other| cluster.cut(victim, *other)),
        4 => {
            others.iter().for_each(|other| cluster.delay(victim, *other, Duration::from_millis(cluster.rng.below(700))))
        }
        _ => {
            for to_core in [0, 1, 0] {
                let request = MovePartitionRequest { topic: Some(TOPIC.to_owned()), partition: 0, to_core };
                if let Ok(connection) = Connection::open_to(&cluster.world, "mover", leader).await {
                    let _ = connection.call(0, &request, REQUEST_TIMEOUT).await;
                }
                work(cluster, 2).await;
            }
        }
    }
    work(cluster, 6).await;
    cluster.hosts.pass(Duration::from_millis(cluster.rng.below(3000))).await;
    others.iter().for_each(|other| cluster.heal(victim, *other));
    cluster.hosts.wait_until_ready().await;
    cluster.all_in_sync().await;
}

#[test]
fn no_record_is_lost_held_twice_or_delivered_after_a_confirmed_accept() {
    for seed in seeds(3) {
        println!("seed {seed}");
        let plan = Some(ClusterPlan::of_three(&SimRng::new(1)));
        with_seeded_cluster(seed, Scenario { cluster: plan, ..scenario() }, &[], async |cluster| {
            allow_short_locks(cluster).await;
            cluster.create(DEAD_LETTERS, 1, &[("errors.deadletterqueue.group.enable", "true")]).await;
            begin(cluster, &SETTINGS).await;
            let ledger = Rc::<RefCell<Ledger>>::default();
            for consumer in 0..CONSUMERS {
                let consuming = consume(Rc::clone(&cluster.world), Rc::clone(&ledger), consumer, cluster.world.rng());
                drop(cluster.world.client.spawn(TaskGroup::Requests, "share consumer", consuming));
            }
            let (world, is_over) = (Rc::clone(&cluster.world), Cell::new(false));
            let faults = async {
                for _ in 0..5 {
                    // Leaders return to their preferred replicas a moment after a fault.
                    cluster.hosts.pass(Duration::from_secs(3)).await;
                    ledger.borrow_mut().calm_since = Some(cluster.world.handle.now());
                    work(cluster, 12).await;
                    ledger.borrow_mut().calm_since = None;
                    ledger.borrow_mut().held.clear();
                    cause_fault(cluster).await;
                }
                is_over.set(true);
            };
            let ((), redriven) = join(faults, redrive::run(&world, &ledger, || is_over.get())).await;
            let end = cluster.end();
            cluster.until("all records are finished", async |world| has_finished(world, 0, end).await).await;
            ledger.borrow_mut().is_over = true;
            // The last responses are still on their way.
            cluster.hosts.pass(Duration::from_secs(9)).await;
            let letters =
                cluster.until("read the dead letters", async |world| dead_letters(world).await.map_err(lost)).await;
            redrive::check(&world, &ledger, &redriven).await;
            let ledger = ledger.borrow();
            let missing: Vec<i64> =
                (0..end).filter(|offset| !ledger.accepted.contains(offset) && !letters.contains_key(offset)).collect();
            assert_eq!(missing, [0; 0], "these records were neither accepted nor given up");
            ledger.check_finished(end, &letters);
            ledger.check_tenures(&letters);
            let seen = [
                ledger.confirmed.len(),
                letters.len(),
                ledger.redelivered,
                ledger.refused,
                ledger.exclusive,
                ledger.renewed,
                redriven.len(),
            ];
            assert!(seen.iter().all(|count| *count > 0), "the run has tested too little: {seen:?}");
        });
    }
}

/// A consumer of one partition, whose steps a test chooses. Dropping it closes its connection.
struct Worker {
    connection: Connection,
    id: PartitionId,
    member: String,
    epoch: i32,
    /// True if the last response has told it to pause.
    is_throttled: Rc<Cell<bool>>,
}

impl Worker {
    async fn connect(world: &World, index: i32) -> Result<Self, Lost> {
        let partition = find(world, TOPIC, index).await?;
        let connection = Connection::open_to(world, "worker", partition.leader.ok_or(Lost)?).await?;
        let id = PartitionId { topic: TopicId(partition.id), index: PartitionIndex(index) };
        Ok(Self {
            connection,
            id,
            member: world.rng().below(1 << 60).to_string(),
            epoch: 0,
            is_throttled: Rc::default(),
        })
    }

    /// Sends acknowledgements and a fetch for one record at once. The future returns its offset and its delivery count.
    fn send(
        &mut self,
        ack: Option<(i64, AcknowledgeType)>,
        max_wait_ms: i32,
    ) -> impl Future<Output = Result<Option<(i64, i16)>, Lost>> + use<> {
        let acks = ack.iter().map(|&(offset, kind)| Acknowledgement { first: offset, last: offset, kind });
        let request = ShareRequest {
            group: Some(GROUP.to_owned()),
            member: Some(self.member.clone()),
            epoch: self.epoch,
            fetch: Some(FetchLimits { max_wait_ms, min_bytes: 1, max_bytes: 1 << 20, max_records: 1, acquire_mode: 1 }),
            partitions: [(self.id, Some(acks.collect()))].into(),
            ..ShareRequest::default()
        };
        self.epoch += 1;
        let response: LocalBoxFuture<'static, _> =
            Box::pin(self.connection.call(2, &request.to_fetch(), Duration::from_secs(30)));
        let is_throttled = Rc::clone(&self.is_throttled);
        async move {
            let response = response.await?;
            is_throttled.set(response.throttle_time_ms > 0);
            let ranges =
                response.responses.iter().flat_map(|topic| &topic.partitions).flat_map(|each| &each.acquired_records);
            Ok(ranges.map(|range| (range.first_offset, range.delivery_count)).next())
        }
    }
}

/// Lets workers accept, release, stall and crash at random, until the group has finished a partition up to `end`.
async fn finish(cluster: &mut Cluster, ledger: &mut Ledger, index: i32, end: i64) {
    let rng = cluster.rng.fork();
    let attempt = async |world: &World| {
        let (mut worker, mut ack) = (Worker::connect(world, index).await.map_err(lost)?, None);
        while let Some((offset, count)) = worker.send(ack, 100).await.map_err(lost)? {
            ledger.receive(offset, count);
            ledger.throttled += usize::from(worker.is_throttled.get());
            ack = match rng.below(10) {
                0 | 1 => return Err("the worker has crashed".to_owned()),
                2 => {
                    world.client.sleep(LOCK + ms(100)).await;
                    None
                }
                3..=5 => Some((offset, Release)),
                _ => {
                    ledger.accepted.insert(offset);
                    Some((offset, Accept))
                }
            };
        }
        has_finished(world, index, end).await
    };
    cluster.until("finish the records", attempt).await;
    ledger.check_finished(end, &BTreeMap::new());
}

/// Writes records to any partition. Returns its end offset.
async fn write_to(cluster: &mut Cluster, index: i32, count: u32) -> i64 {
    let mut end = 0;
    for number in 0..count {
        let (id, now_ms) = (RecordId { producer: 0, number }, cluster.world.client.wall_ms());
        let batch = records::encode(index as u32, id, &[100], false, now_ms, Codec::None, None);
        let write = async |world: &World| {
            let leader = find(world, TOPIC, index).await.map_err(lost)?.leader.expect("it was looked for");
            produce_to(world, leader, (TOPIC, index), ALL, batch.clone()).await
        };
        end = cluster.until("write a record", write).await + 1;
    }
    end
}

async fn add_partition(cluster: &mut Cluster, index: i32) {
    let topic = m::create_partitions_request::CreatePartitionsTopic::default().with_name(m::TopicName(text(TOPIC)));
    let request =
        m::CreatePartitionsRequest::default().with_topics(vec![topic.with_count(index + 1).with_assignments(None)]);
    let add = async |world: &World| {
        let connection = Connection::open(world, "admin").await.map_err(lost)?;
        let response = connection.call(3, &request.clone().with_timeout_ms(1000), REQUEST_TIMEOUT).await;
        find(world, TOPIC, index).await.map(drop).map_err(|_| format!("{response:?}"))
    };
    cluster.until("add a partition", add).await;
}

/// A process with more workers than the delivery limit crashes while they wait for records of a finished partition.
async fn crash_while_waiting(cluster: &mut Cluster, index: i32) {
    let mut pool = Vec::new();
    for _ in 0..2 * DELIVERY_LIMIT {
        let mut worker =
            cluster.until("connect", async |world| Worker::connect(world, index).await.map_err(lost)).await;
        drop(worker.send(None, 20_000));
        pool.push(worker);
    }
    cluster.hosts.pass(ms(200)).await;
    drop(pool);
    // A response that crosses the end of its connection counts: no broker can tell that from a crash after its receipt.
    cluster.hosts.pass(ms(5)).await;
}

/// A worker crashes when its next record is acquired, and the response waits for the write of its acknowledgement.
async fn crash_before_the_response(cluster: &mut Cluster, ledger: &mut Ledger, index: i32) {
    let take = async |world: &World| {
        let mut worker = Worker::connect(world, index).await.map_err(lost)?;
        let taken = worker.send(None, 1000).await.map_err(lost)?;
        Ok((worker, taken.ok_or("no record has arrived")?))
    };
    let (mut worker, (offset, count)) = cluster.until("take a record", take).await;
    ledger.receive(offset, count);
    ledger.accepted.insert(offset);
    let links = [(0, 1), (0, 2), (1, 2)];
    links.iter().for_each(|(one, other)| cluster.delay(*one, *other, ms(100)));
    drop(worker.send(Some((offset, Accept)), 1000));
    cluster.hosts.pass(ms(20)).await;
    drop(worker);
    cluster.hosts.pass(ms(500)).await;
    links.iter().for_each(|(one, other)| cluster.heal(*one, *other));
}

#[test]
fn no_record_is_finished_unseen_through_added_partitions_and_closed_connections() {
    for seed in seeds(2) {
        println!("seed {seed}");
        with_seeded_cluster(seed, scenario(), &[], async |cluster| {
            allow_short_locks(cluster).await;
            begin(cluster, &SETTINGS[..2]).await;
            let mut ledgers = vec![Ledger::default()];
            for round in 0..6 {
                let index = if round % 3 == 1 {
                    add_partition(cluster, ledgers.len() as i32).await;
                    ledgers.push(Ledger::default());
                    ledgers.len() as i32 - 1
                } else {
                    let index = cluster.rng.index(ledgers.len()) as i32;
                    crash_while_waiting(cluster, index).await;
                    index
                };
                let (ledger, end) = (&mut ledgers[index as usize], write_to(cluster, index, 8).await);
                if round == 4 {
                    // The added partition has records, and the group has not heard of it yet.
                    cluster.hosts.restart_all(Some(true)).await;
                    cluster.hosts.wait_until_ready().await;
                    cluster.all_in_sync().await;
                    cluster.until("the backlog", async |world| has_backlog(world, index, end).await).await;
                } else {
                    crash_before_the_response(cluster, ledger, index).await;
                }
                finish(cluster, ledger, index, end).await;
            }
            let dropped = ledgers.iter().map(|ledger| ledger.receipts.len() - ledger.accepted.len()).sum::<usize>();
            assert!(dropped > 0, "no record has reached the delivery limit");
        });
    }
}

#[test]
fn no_record_is_finished_unseen_through_a_quota_a_slow_object_store_and_a_failover() {
    let tiered = [("remote.storage.enable", "true"), ("segment.ms", "50"), ("local.retention.ms", "50")];
    for seed in seeds(1) {
        println!("seed {seed}");
        with_seeded_cluster(seed, with_object_store(scenario()), &tiered, async |cluster| {
            allow_short_locks(cluster).await;
            begin(cluster, &SETTINGS[..2]).await;
            cluster.until("set a quota", async |world| limit_fetches(world, "worker", 150.0).await).await;
            let (mut ledger, end) = (Ledger::default(), write_to(cluster, 0, 10).await);
            cluster.hosts.pass(Duration::from_secs(2)).await;
            let leader = cluster.leader().await;
            cluster.kill(&[leader]);
            cluster.next_leader(leader).await;
            // Each download outlasts a lock.
            for client in &cluster.world.object_clients {
                client.faults.update(|faults| ObjectFaults { delay: LOCK + ms(200), ..faults });
            }
            cluster.until("the backlog", async |world| has_backlog(world, 0, end).await).await;
            finish(cluster, &mut ledger, 0, end).await;
            cluster.until("no backlog", async |world| has_backlog(world, 0, 0).await).await;
            let is_cold = cluster.world.reached.get().has(Reach::ColdRead);
            assert!(is_cold && ledger.throttled > 0, "the run has tested too little: {}", ledger.throttled);
        });
    }
}

/// Accepts the records of the first partition up to its end. Returns their offsets.
async fn accept_all(cluster: &mut Cluster) -> Vec<i64> {
    let (end, mut offsets) = (cluster.end(), Vec::new());
    let attempt = async |world: &World| {
        let (mut worker, mut ack) = (Worker::connect(world, 0).await.map_err(lost)?, None);
        while let Some((offset, _)) = worker.send(ack, 1000).await.map_err(lost)? {
            offsets.push(offset);
            ack = Some((offset, Accept));
        }
        has_finished(world, 0, end).await
    };
    cluster.until("accept the records", attempt).await;
    offsets
}

#[test]
fn records_at_offsets_that_an_unclean_election_has_reused_are_delivered() {
    let plan = Some(ClusterPlan::of_three_with_a_controller(&SimRng::new(1)));
    let settings = [("min.insync.replicas", "1"), ("unclean.leader.election.enable", "true")];
    with_seeded_cluster(1, Scenario { cluster: plan, ..scenario() }, &settings, async |cluster| {
        begin(cluster, &SETTINGS[1..2]).await;
        cluster.write(3).await;
        cluster.check_all().await;
        let replicas = cluster.all_in_sync().await.replicas;
        let (ahead, behind) = replicas.split_at(2);
        cluster.kill(behind);
        cluster.write(4).await;
        assert_eq!(accept_all(cluster).await, Vec::from_iter(0..7));
        cluster.kill(ahead);
        cluster.start(behind);
        cluster.partition("an unclean election", |partition| partition.leader == Some(behind[0])).await;
        cluster.give_up_from(3);
        // The log is longer than before when the group comes back.
        cluster.write(6).await;
        cluster.start(ahead);
        cluster.check_all().await;
        cluster.until("the backlog", async |world| has_backlog(world, 0, 6).await).await;
        assert_eq!(accept_all(cluster).await, Vec::from_iter(3..9));
    });
}

/// A backlog up to the high watermark of an old checkpoint would be too low.
#[test]
fn the_backlog_is_unknown_while_the_high_watermark_is_behind() {
    let plan = Some(ClusterPlan::of_three_with_a_controller(&SimRng::new(1)));
    let settings = [("min.insync.replicas", "3")];
    with_seeded_cluster(1, Scenario { cluster: plan, ..scenario() }, &settings, async |cluster| {
        begin(cluster, &SETTINGS[1..2]).await;
        cluster.write(1).await;
        cluster.kill(&[0, 1, 2]);
        cluster.start(&[0, 1]);
        cluster.hosts.pass(ms(12_000)).await;
        cluster.until("load the group", async |world| has_finished(world, 0, 0).await).await;
        assert!(has_backlog(&cluster.world, 0, 0).await.is_err(), "the record is not counted");
        cluster.start(&[2]);
        cluster.until("the backlog", async |world| has_backlog(world, 0, 1).await).await;
    });
}

/// After the crash, the high watermark is that of an old checkpoint, until all 3 replicas are back.
#[test]
fn a_dead_letter_waits_for_its_copy_while_the_high_watermark_is_behind() {
    let plan = Some(ClusterPlan::of_three_with_a_controller(&SimRng::new(1)));
    with_seeded_cluster(
        1,
        Scenario { cluster: plan, ..scenario() },
        &[("min.insync.replicas", "3")],
        async |cluster| {
            begin(cluster, &[SETTINGS[2], ("errors.deadletterqueue.copy.record.enable", "true")]).await;
            cluster.write(1).await;
            let reject = async |world: &World| {
                let mut worker = Worker::connect(world, 0).await.map_err(lost)?;
                let (offset, _) = worker.send(None, 1000).await.map_err(lost)?.ok_or("no record")?;
                worker.send(Some((offset, AcknowledgeType::Reject)), 0).await.map_err(lost)
            };
            cluster.until("reject the record", reject).await;
            cluster.kill(&[0, 1, 2]);
            cluster.start(&[0, 1]);
            cluster.hosts.pass(ms(12_000)).await;
            let takes_letters = [("errors.deadletterqueue.group.enable", "true")];
            cluster
                .until("create the topic", async |world| {
                    side_topic::create(world, DEAD_LETTERS, 2, &takes_letters).await
                })
                .await;
            let fetch = async |world: &World| {
                Worker::connect(world, 0).await.map_err(lost)?.send(None, 1000).await.map_err(lost)
            };
            cluster.until("load the queue", fetch).await;
            cluster.hosts.pass(ms(5000)).await;
            cluster.start(&[2]);
            cluster.until("the record is finished", async |world| has_finished(world, 0, 1).await).await;

            let read = async |world: &World| {
                let partition = find(world, DEAD_LETTERS, 0).await?;
                let connection = Connection::open_to(world, "reader", partition.leader.ok_or(Lost)?).await?;
                replicas::read(world, &connection, &partition, (0, 1)).await
            };
            let letter = &cluster.until("read the letter", async |world| read(world).await.map_err(lost)).await[&0];
            let has_value = batch::records(&batch::parse_header(letter).expect("a batch"), letter)
                .map(|record| record.expect("a record").value.is_some());
            assert_eq!(Vec::from_iter(has_value), [true]);
        },
    );
}

#[test]
fn records_at_offsets_that_a_reversed_mirror_has_reused_are_delivered() {
    mirror::with_two(1, &[], async |old, new| {
        begin(old, &SETTINGS[1..2]).await;
        new.continue_from(old);
        mirror::alter(new, Action::Promote, flag::FORCE).await;
        old.write(4).await;
        assert_eq!(accept_all(old).await, Vec::from_iter(0..7));
        new.skip_numbers(100);
        new.write(6).await;
        mirror::upgrade(old).await;
        let source = new.world.servers[0].address().to_string();
        let request = AlterMirrorRequest { source, pattern: ".*".to_owned(), ..AlterMirrorRequest::default() };
        old.until("reverse the mirror", async |world| mirror::try_alter(world, Action::Reverse, &request).await).await;
        mirror::reaches(old, new.end()).await;
        old.continue_from(new);
        assert_eq!(accept_all(old).await, Vec::from_iter(3..9));
    });
}
