//! Share consumers that crash, stall, renew and acknowledge late, while brokers lose power, are cut off or delayed, and partitions
//! move between cores.
//!
//! | check | when |
//! | --- | --- |
//! | No record is delivered after its accept was confirmed. | always |
//! | Two consumers never both have acknowledgements confirmed for the same time, whichever brokers confirm them. | always |
//! | No record is delivered while another consumer holds it. | between faults: locks do not survive a failover |
//! | Each record was accepted or has a dead letter, and the start offset reaches the end. | at the end |

use crate::client::{Connection, Lost};
use crate::cluster::ClusterPlan;
use crate::groups::text;
use crate::producer::REQUEST_TIMEOUT;
use crate::replicas::{self, Partition};
use crate::scenario::Scenario;
use crate::small_cluster::{Cluster, TOPIC, lost, scenario, with_seeded_cluster};
use crate::world::World;
use coreline::ids::{PartitionId, PartitionIndex, TopicId};
use coreline::log::batch;
use coreline::protocol::move_partition::MovePartitionRequest;
use coreline::protocol::share::AcknowledgeType::{self, Accept, Reject, Release, Renew};
use coreline::protocol::share::client::FetchRequest;
use coreline::protocol::share::{Acknowledgement, FetchLimits, ShareRequest};
use coreline_io::sim::{SimRng, seeds};
use coreline_io::{Clock, Monotonic, TaskGroup, Tasks};
use kafka_protocol::messages as m;
use m::alter_share_group_offsets_request::{
    AlterShareGroupOffsetsRequestPartition, AlterShareGroupOffsetsRequestTopic,
};
use m::describe_share_group_offsets_request::DescribeShareGroupOffsetsRequestGroup;
use m::incremental_alter_configs_request::{AlterConfigsResource, AlterableConfig};
use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;
use std::time::Duration;

const GROUP: &str = "queue";
const DEAD_LETTERS: &str = "dlq.t";
const LOCK: Duration = Duration::from_secs(1);
const DELIVERY_LIMIT: i16 = 3;
const CONSUMERS: usize = 5;
const INVALID_RECORD_STATE: i16 = 121;

/// A confirmed acknowledgement. It proves that the member could acknowledge the record from `received` to `sent`.
#[derive(Debug)]
struct Tenure {
    member: String,
    received: Monotonic,
    sent: Monotonic,
    confirmed: Monotonic,
}

/// What the consumers have seen.
#[derive(Default)]
struct Ledger {
    /// When the accept of a record was first confirmed.
    confirmed: BTreeMap<i64, Monotonic>,
    /// The records whose accept was confirmed, or has an unknown outcome.
    accepted: BTreeSet<i64>,
    tenures: BTreeMap<i64, Vec<Tenure>>,
    /// Who has sent an accept or a reject of a record, or has received its last delivery, and when.
    endings: BTreeMap<i64, Vec<(String, Monotonic)>>,
    /// The consumer that holds a record, and the earliest end of its lock.
    held: BTreeMap<i64, (usize, Monotonic)>,
    /// Since when there has been no fault; `None` during one.
    calm_since: Option<Monotonic>,
    is_over: bool,
    redelivered: usize,
    refused: usize,
    exclusive: usize,
    renewed: usize,
}

impl Ledger {
    fn deliver(&mut self, consumer: usize, offset: i64, (asked, now): (Monotonic, Monotonic)) {
        let confirmed = self.confirmed.get(&offset).filter(|at| **at < asked);
        assert_eq!(confirmed, None, "offset {offset} is delivered at {now:?}, after its accept was confirmed");
        if self.calm_since.is_some_and(|since| since < asked) {
            let before = self.held.insert(offset, (consumer, asked.plus(LOCK - Duration::from_millis(1))));
            assert!(
                before.is_none_or(|(_, until)| until < now),
                "offset {offset} is held by {before:?} and by {consumer}"
            );
            self.exclusive += 1;
        }
    }

    /// As in Kafka, an acknowledgement of a record that is finished for good may be ignored and confirmed. It proves nothing.
    fn check_tenures(&self, letters: &BTreeMap<i64, i16>) {
        for (offset, all) in &self.tenures {
            let endings = self.endings.get(offset).map_or(&[][..], Vec::as_slice);
            // The response with the last delivery may have been lost.
            if endings.is_empty() && letters.get(offset) == Some(&DELIVERY_LIMIT) {
                continue;
            }
            let counts =
                |own: &&Tenure| endings.iter().all(|(member, at)| *member == own.member || *at > own.confirmed);
            for (a, b) in all.iter().filter(counts).flat_map(|a| all.iter().filter(counts).map(move |b| (a, b))) {
                let is_apart = a.member == b.member || a.sent <= b.received || b.sent <= a.received;
                assert!(is_apart, "two members could acknowledge offset {offset}: {a:?} and {b:?}");
            }
        }
    }

    fn let_go(&mut self, consumer: usize) {
        self.held.retain(|_, (holder, _)| *holder != consumer);
    }
}

async fn find(world: &World, topic: &str) -> Result<Partition, Lost> {
    let connection = Connection::open(world, "observer").await?;
    let all = replicas::partitions(world, &connection).await?;
    all.into_iter().find(|partition| partition.topic.0.as_str() == topic && partition.leader.is_some()).ok_or(Lost)
}

async fn consume(world: Rc<World>, ledger: Rc<RefCell<Ledger>>, consumer: usize, rng: SimRng) {
    for life in 0.. {
        if ledger.borrow().is_over {
            return;
        }
        let _ = session(&world, &ledger, (consumer, life), &rng).await;
        ledger.borrow_mut().let_go(consumer);
        world.client.sleep(Duration::from_millis(rng.below(200))).await;
    }
}

/// Fetches and acknowledges on one connection, until the consumer crashes or gets an error.
async fn session(
    world: &World,
    ledger: &RefCell<Ledger>,
    (consumer, life): (usize, usize),
    rng: &SimRng,
) -> Result<(), Lost> {
    let partition = find(world, TOPIC).await?;
    let connection = Connection::open_to(world, "share consumer", partition.leader.ok_or(Lost)?).await?;
    let (member, id) =
        (format!("{consumer}-{life}"), PartitionId { topic: TopicId(partition.id), index: PartitionIndex(0) });
    let (mut held, mut received, mut renewals) = (Vec::<i64>::new(), world.handle.now(), 0);
    for epoch in 0.. {
        let renews = renewals > 0;
        let kind =
            || if renews { Renew } else { [Release, Release, Reject].get(rng.index(10)).copied().unwrap_or(Accept) };
        let acks: Vec<(i64, AcknowledgeType)> = held.drain(..).map(|offset| (offset, kind())).collect();
        let batches = acks.iter().map(|&(offset, kind)| Acknowledgement { first: offset, last: offset, kind });
        let limits = FetchLimits {
            max_wait_ms: 200,
            max_bytes: 1 << 20,
            max_records: 1 + rng.below(4) as i32,
            ..FetchLimits::default()
        };
        let request = ShareRequest {
            group: Some(GROUP.to_owned()),
            member: Some(member.clone()),
            epoch,
            fetch: Some(if renews { FetchLimits::default() } else { limits }),
            renews,
            partitions: [(id, Some(batches.collect()))].into(),
            ..ShareRequest::default()
        };
        let asked = world.handle.now();
        if !renews {
            ledger.borrow_mut().let_go(consumer);
        }
        for (offset, _) in acks.iter().filter(|(_, kind)| matches!(kind, Accept | Reject)) {
            ledger.borrow_mut().endings.entry(*offset).or_default().push((member.clone(), asked));
        }
        let answer = connection.call(2, &FetchRequest::new(&request), Duration::from_secs(8)).await;
        let (answer, now) = (answer.map(|body| FetchRequest::read(body).expect("a response")), world.handle.now());
        let found = answer.as_ref().ok().and_then(|answer| answer.responses.first()?.partitions.first());
        {
            let mut ledger = ledger.borrow_mut();
            let outcome = found.map(|found| found.acknowledge_error_code);
            ledger.refused += usize::from(outcome == Some(INVALID_RECORD_STATE));
            for (offset, kind) in acks.into_iter().filter(|_| outcome != Some(INVALID_RECORD_STATE)) {
                ledger.accepted.extend((kind == Accept).then_some(offset));
                held.extend(renews.then_some(offset));
                if outcome == Some(0) {
                    let tenure = Tenure { member: member.clone(), received, sent: asked, confirmed: now };
                    ledger.tenures.entry(offset).or_default().push(tenure);
                    ledger.renewed += usize::from(renews);
                    if kind == Accept {
                        ledger.confirmed.entry(offset).or_insert(now);
                    }
                }
            }
            for range in found.iter().flat_map(|found| &found.acquired_records) {
                ledger.redelivered += usize::from(range.delivery_count > 1);
                for offset in range.first_offset..=range.last_offset {
                    held.push(offset);
                    ledger.deliver(consumer, offset, (asked, now));
                    if range.delivery_count >= DELIVERY_LIMIT {
                        ledger.endings.entry(offset).or_default().push((member.clone(), asked));
                    }
                }
                received = now;
            }
            if ledger.is_over || found.is_some_and(|found| found.error_code != 0) {
                return Ok(());
            }
        }
        assert_eq!(answer?.error_code, 0, "the session is in order");
        renewals = if held.is_empty() { 0 } else { renewals - u64::from(renews) };
        match rng.below(20) {
            _ if renewals > 0 => world.client.sleep(LOCK / 4).await,
            0 => return Ok(()),
            1 if !held.is_empty() => world.client.sleep(LOCK + Duration::from_millis(rng.below(500))).await,
            // Long enough to outlast a failover.
            2 | 3 if !held.is_empty() => renewals = rng.below(30),
            _ => world.client.sleep(Duration::from_micros(rng.below(30_000))).await,
        }
    }
    Ok(())
}

async fn coordinator(world: &World) -> Result<Connection, String> {
    let request = m::FindCoordinatorRequest::default().with_key(text(GROUP));
    let connection = Connection::open(world, "admin").await.map_err(lost)?;
    let found = connection.call(3, &request, REQUEST_TIMEOUT).await.map_err(lost)?;
    if found.error_code != 0 {
        return Err(format!("{found:?}"));
    }
    Connection::open_to(world, "admin", world.server_with_id(found.node_id.0, None)).await.map_err(lost)
}

/// Configures the group and sets its start offset, which creates it.
async fn create_group(world: &World) -> Result<(), String> {
    let connection = coordinator(world).await?;
    let settings = [
        ("share.record.lock.duration.ms", "1000"),
        ("share.delivery.count.limit", "3"),
        ("errors.deadletterqueue.topic.name", DEAD_LETTERS),
    ];
    let settings =
        settings.map(|(key, value)| AlterableConfig::default().with_name(text(key)).with_value(Some(text(value))));
    let resource = AlterConfigsResource::default().with_resource_type(32).with_resource_name(text(GROUP));
    let request =
        m::IncrementalAlterConfigsRequest::default().with_resources(vec![resource.with_configs(settings.into())]);
    let configured = connection.call(1, &request, REQUEST_TIMEOUT).await.map_err(lost)?;
    let topic = AlterShareGroupOffsetsRequestTopic::default().with_topic_name(m::TopicName(text(TOPIC)));
    let topic = topic.with_partitions(vec![AlterShareGroupOffsetsRequestPartition::default()]);
    let request =
        m::AlterShareGroupOffsetsRequest::default().with_group_id(m::GroupId(text(GROUP))).with_topics(vec![topic]);
    let altered = connection.call(0, &request, REQUEST_TIMEOUT).await.map_err(lost)?;
    if (configured.responses[0].error_code, altered.error_code) == (0, 0) {
        Ok(())
    } else {
        Err(format!("{configured:?} {altered:?}"))
    }
}

async fn start_offset(world: &World) -> Result<i64, String> {
    let group =
        DescribeShareGroupOffsetsRequestGroup::default().with_group_id(m::GroupId(text(GROUP))).with_topics(None);
    let request = m::DescribeShareGroupOffsetsRequest::default().with_groups(vec![group]);
    let answer = coordinator(world).await?.call(0, &request, REQUEST_TIMEOUT).await.map_err(lost)?;
    answer.groups[0].topics.first().map(|topic| topic.partitions[0].start_offset).ok_or_else(|| format!("{answer:?}"))
}

/// Returns the offsets that the dead letters name, with their delivery counts.
async fn dead_letters(world: &World) -> Result<BTreeMap<i64, i16>, Lost> {
    let partition = find(world, DEAD_LETTERS).await?;
    let connection = Connection::open_to(world, "reader", partition.leader.ok_or(Lost)?).await?;
    let end = replicas::offset_for(replicas::CONSUMER, &connection, &partition, crate::auditor::LATEST)
        .await?
        .map_err(|_| Lost)?;
    let mut offsets = BTreeMap::new();
    for bytes in replicas::read(world, &connection, &partition, (0, end)).await?.values() {
        for record in batch::records(&batch::parse_header(bytes).expect("a batch"), bytes) {
            let headers = record.expect("a record").header_fields().expect("headers");
            let number = |wanted: &[u8]| -> i64 {
                let value = headers.iter().find(|(name, _)| *name == wanted).and_then(|(_, value)| *value);
                String::from_utf8_lossy(value.expect("the header")).parse().expect("a number")
            };
            offsets.insert(number(b"__dlq.errors.offset"), number(b"__dlq.errors.delivery.count") as i16);
        }
    }
    Ok(offsets)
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
            cluster.hosts.all.iter_mut().for_each(|host| host.set("group.share.min.record.lock.duration.ms", "1000"));
            cluster.hosts.restart_all(None).await;
            cluster.hosts.wait_until_ready().await;
            cluster.create(DEAD_LETTERS, 1, &[("errors.deadletterqueue.group.enable", "true")]).await;
            cluster.until("create the group", async |world| create_group(world).await).await;
            let ledger = Rc::<RefCell<Ledger>>::default();
            for consumer in 0..CONSUMERS {
                let consuming = consume(Rc::clone(&cluster.world), Rc::clone(&ledger), consumer, cluster.world.rng());
                drop(cluster.world.client.spawn(TaskGroup::Requests, "share consumer", consuming));
            }
            for _ in 0..5 {
                // Leaders return to their preferred replicas a moment after a fault.
                cluster.hosts.pass(Duration::from_secs(3)).await;
                ledger.borrow_mut().calm_since = Some(cluster.world.handle.now());
                work(cluster, 12).await;
                ledger.borrow_mut().calm_since = None;
                ledger.borrow_mut().held.clear();
                cause_fault(cluster).await;
            }
            let end = cluster.end();
            let is_done = async |world: &World| {
                start_offset(world)
                    .await
                    .and_then(|at| if at >= end { Ok(()) } else { Err(format!("at {at} of {end}")) })
            };
            cluster.until("all records are finished", is_done).await;
            ledger.borrow_mut().is_over = true;
            // The last responses are still on their way.
            cluster.hosts.pass(Duration::from_secs(9)).await;
            let letters =
                cluster.until("read the dead letters", async |world| dead_letters(world).await.map_err(lost)).await;
            let ledger = ledger.borrow();
            let missing: Vec<i64> =
                (0..end).filter(|offset| !ledger.accepted.contains(offset) && !letters.contains_key(offset)).collect();
            assert_eq!(missing, [0; 0], "these records were neither accepted nor given up");
            ledger.check_tenures(&letters);
            let seen = [
                ledger.confirmed.len(),
                letters.len(),
                ledger.redelivered,
                ledger.refused,
                ledger.exclusive,
                ledger.renewed,
            ];
            assert!(seen.iter().all(|count| *count > 0), "the run has tested too little: {seen:?}");
        });
    }
}
