//! Share consumers that crash, stall, renew and acknowledge late, and the ledger that checks what they receive.
//!
//! | check | when |
//! | --- | --- |
//! | No record is delivered after its accept was confirmed. | always, except by an earlier leader while its lease may last |
//! | Two consumers never both have acknowledgements confirmed for the same time, whichever brokers confirm them. | always |
//! | No record is delivered while another consumer holds it. | between faults: locks do not survive a failover |
//! | No delivery count exceeds the number of times that consumers have received the record. | always |
//! | Each record was accepted, has a dead letter, or was received as often as the limit says. | once the start offset has passed it |

use crate::client::{Connection, Lost};
use crate::groups::text;
use crate::producer::REQUEST_TIMEOUT;
use crate::replicas::{self, Partition};
use crate::small_cluster::{TOPIC, lost};
use crate::topics::ServerNumber;
use crate::world::World;
use coreline_formats::ids::{PartitionId, PartitionIndex, TopicId};
use coreline_formats::log::batch;
use coreline_formats::protocol::share::AcknowledgeType::{self, Accept, Reject, Release, Renew};
use coreline_formats::protocol::share::offsets::{age_ms, backlog_of};
use coreline_formats::protocol::share::{Acknowledgement, FetchLimits, ShareRequest};
use coreline_io::Monotonic;
use coreline_io::sim::SimRng;
use kafka_protocol::messages as m;
use m::alter_share_group_offsets_request::{
    AlterShareGroupOffsetsRequestPartition, AlterShareGroupOffsetsRequestTopic,
};
use m::describe_share_group_offsets_request::{
    DescribeShareGroupOffsetsRequestGroup, DescribeShareGroupOffsetsRequestTopic,
};
use m::incremental_alter_configs_request::{AlterConfigsResource, AlterableConfig};
use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;
use std::time::Duration;

pub(crate) const GROUP: &str = "queue";
pub(crate) const CLIENT_ID: &str = "share consumer";
pub(crate) const DEAD_LETTERS: &str = "dlq.t";
pub(crate) const LOCK: Duration = Duration::from_secs(1);
pub(crate) const DELIVERY_LIMIT: i16 = 3;
const INVALID_RECORD_STATE: i16 = 121;
/// The settings of the group. The last one is left out where records are to be dropped.
pub(crate) const SETTINGS: [(&str, &str); 3] = [
    ("share.record.lock.duration.ms", "1000"),
    ("share.delivery.count.limit", "3"),
    ("errors.deadletterqueue.topic.name", DEAD_LETTERS),
];

/// A confirmed acknowledgement. It proves that the member could acknowledge the record from `received` to `sent`.
#[derive(Debug)]
struct Tenure {
    member: String,
    received: Monotonic,
    sent: Monotonic,
    confirmed: Monotonic,
}

/// The leader epoch in which a session began, and its server.
type Leadership = (i32, ServerNumber);

/// What the consumers have seen.
#[derive(Default)]
pub(crate) struct Ledger {
    /// When the accept of a record was first confirmed, and by which leader.
    pub(crate) confirmed: BTreeMap<i64, (Monotonic, Leadership)>,
    /// The records whose accept was confirmed, or has an unknown outcome.
    pub(crate) accepted: BTreeSet<i64>,
    /// When the last redrive of a record was confirmed. An accept that was sent before does not finish it for good.
    pub(crate) redriven_at: BTreeMap<i64, Monotonic>,
    /// How often consumers have received each record.
    pub(crate) receipts: BTreeMap<i64, i16>,
    /// The consumers that wait for a response, which may have an earlier delivery than another consumer has received.
    fetching: BTreeSet<usize>,
    /// Offsets and delivery counts that are compared with the receipts once these consumers have their responses.
    unchecked: Vec<(i64, i16, BTreeSet<usize>)>,
    tenures: BTreeMap<i64, Vec<Tenure>>,
    /// Who has sent an accept or a reject of a record, or has received its last delivery, and when.
    pub(crate) endings: BTreeMap<i64, Vec<(String, Monotonic)>>,
    /// The consumer that holds a record, and the earliest end of its lock.
    pub(crate) held: BTreeMap<i64, (usize, Monotonic)>,
    /// Since when there has been no fault; `None` during one.
    pub(crate) calm_since: Option<Monotonic>,
    pub(crate) is_over: bool,
    /// A fetch without a response counts as a receipt of the offsets below this one: the response may have been sent.
    pub(crate) may_be_written: i64,
    pub(crate) redelivered: usize,
    pub(crate) refused: usize,
    pub(crate) exclusive: usize,
    pub(crate) renewed: usize,
    pub(crate) throttled: usize,
}

impl Ledger {
    pub(crate) fn receive(&mut self, offset: i64, delivery_count: i16) {
        *self.receipts.entry(offset).or_default() += 1;
        self.unchecked.push((offset, delivery_count, self.fetching.clone()));
        self.check_counts();
    }

    /// Notes that all receipts of a consumer's last fetch are counted.
    fn has_fetched(&mut self, consumer: usize) {
        self.fetching.remove(&consumer);
        for (_, _, awaited) in &mut self.unchecked {
            awaited.remove(&consumer);
        }
        self.check_counts();
    }

    fn check_counts(&mut self) {
        for (offset, count, _) in self.unchecked.extract_if(.., |(_, _, awaited)| awaited.is_empty()) {
            let receipts = self.receipts[&offset];
            assert!(count <= receipts, "offset {offset} has delivery count {count} at receipt {receipts}");
        }
    }

    /// Checks the records before `end`, which the group has finished. `letters` has the delivery count of each dead letter.
    pub(crate) fn check_finished(&self, end: i64, letters: &BTreeMap<i64, i16>) {
        let is_unseen = |offset: &i64| {
            let expected = letters.get(offset).copied().unwrap_or(DELIVERY_LIMIT);
            !self.accepted.contains(offset) && self.receipts.get(offset).is_none_or(|receipts| *receipts < expected)
        };
        let unseen: Vec<i64> = (0..end).filter(is_unseen).collect();
        assert_eq!(unseen, [0; 0], "these records were given up too early; receipts: {:?}", self.receipts);
    }

    fn deliver(&mut self, world: &World, (consumer, by): (usize, Leadership), offset: i64, asked: Monotonic) {
        let now = world.handle.now();
        let is_replaced =
            |at: Monotonic, next: Leadership| by.0 < next.0 && by.1 != next.1 && asked.since(at) <= world.lease();
        let confirmed = self.confirmed.get(&offset).filter(|(at, next)| *at < asked && !is_replaced(*at, *next));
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
    pub(crate) fn check_tenures(&self, letters: &BTreeMap<i64, i16>) {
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

pub(crate) async fn find(world: &World, topic: &str, index: i32) -> Result<Partition, Lost> {
    let connection = Connection::open(world, "observer").await?;
    let all = replicas::partitions(world, &connection).await?;
    all.into_iter()
        .find(|each| (each.topic.0.as_str(), each.index) == (topic, index) && each.leader.is_some())
        .ok_or(Lost)
}

pub(crate) async fn consume(world: Rc<World>, ledger: Rc<RefCell<Ledger>>, consumer: usize, rng: SimRng) {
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
    let partition = find(world, TOPIC, 0).await?;
    let connection = Connection::open_to(world, CLIENT_ID, partition.leader.ok_or(Lost)?).await?;
    let (member, id) =
        (format!("{consumer}-{life}"), PartitionId { topic: TopicId(partition.id), index: PartitionIndex(0) });
    let leadership = (partition.leader_epoch, connection.server);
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
        ledger.borrow_mut().fetching.insert(consumer);
        let answer = connection.call(2, &request.to_fetch(), Duration::from_secs(8)).await;
        let now = world.handle.now();
        let found = answer.as_ref().ok().and_then(|answer| answer.responses.first()?.partitions.first());
        world.trace(|| {
            let found = found.map(|p| (p.acknowledge_error_code, p.error_code, &p.acquired_records));
            format!("{member}, {connection:?}: {acks:?} at {asked:?}: {found:?}")
        });
        {
            let mut ledger = ledger.borrow_mut();
            for offset in (0..ledger.may_be_written).filter(|_| answer.is_err()) {
                *ledger.receipts.entry(offset).or_default() += 1;
            }
            ledger.throttled += usize::from(answer.as_ref().is_ok_and(|answer| answer.throttle_time_ms > 0));
            let outcome = found.map(|found| found.acknowledge_error_code);
            ledger.refused += usize::from(outcome == Some(INVALID_RECORD_STATE));
            for (offset, kind) in acks.into_iter().filter(|_| outcome != Some(INVALID_RECORD_STATE)) {
                ledger.accepted.extend((kind == Accept).then_some(offset));
                held.extend(renews.then_some(offset));
                if outcome == Some(0) {
                    let tenure = Tenure { member: member.clone(), received, sent: asked, confirmed: now };
                    ledger.tenures.entry(offset).or_default().push(tenure);
                    ledger.renewed += usize::from(renews);
                    if kind == Accept && ledger.redriven_at.get(&offset).is_none_or(|at| *at < asked) {
                        ledger.confirmed.entry(offset).or_insert((now, leadership));
                    }
                }
            }
            for range in found.iter().flat_map(|found| &found.acquired_records) {
                ledger.redelivered += usize::from(range.delivery_count > 1);
                for offset in range.first_offset..=range.last_offset {
                    held.push(offset);
                    ledger.receive(offset, range.delivery_count);
                    ledger.deliver(world, (consumer, leadership), offset, asked);
                    if range.delivery_count >= DELIVERY_LIMIT {
                        ledger.endings.entry(offset).or_default().push((member.clone(), asked));
                    }
                }
                received = now;
            }
            ledger.has_fetched(consumer);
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

pub(crate) async fn coordinator(world: &World) -> Result<Connection, String> {
    let request = m::FindCoordinatorRequest::default().with_key(text(GROUP));
    let connection = Connection::open(world, "admin").await.map_err(lost)?;
    let found = connection.call(3, &request, REQUEST_TIMEOUT).await.map_err(lost)?;
    if found.error_code != 0 {
        return Err(format!("{found:?}"));
    }
    Connection::open_to(world, "admin", world.server_with_id(found.node_id.0, None)).await.map_err(lost)
}

/// Changes settings of the group.
pub(crate) async fn configure_group(world: &World, settings: &[(&str, &str)]) -> Result<(), String> {
    let settings = settings
        .iter()
        .map(|(key, value)| AlterableConfig::default().with_name(text(key)).with_value(Some(text(value))));
    let resource = AlterConfigsResource::default().with_resource_type(32).with_resource_name(text(GROUP));
    let request =
        m::IncrementalAlterConfigsRequest::default().with_resources(vec![resource.with_configs(settings.collect())]);
    // A dead-letter topic is confirmed after half a session.
    let configured = coordinator(world).await?.call(1, &request, 3 * REQUEST_TIMEOUT).await.map_err(lost)?;
    if configured.responses[0].error_code == 0 { Ok(()) } else { Err(format!("{configured:?}")) }
}

/// Configures the group and sets its start offset, which creates it.
pub(crate) async fn create_group(world: &World, settings: &[(&str, &str)]) -> Result<(), String> {
    configure_group(world, settings).await?;
    let topic = AlterShareGroupOffsetsRequestTopic::default().with_topic_name(m::TopicName(text(TOPIC)));
    let topic = topic.with_partitions(vec![AlterShareGroupOffsetsRequestPartition::default()]);
    let request =
        m::AlterShareGroupOffsetsRequest::default().with_group_id(m::GroupId(text(GROUP))).with_topics(vec![topic]);
    let altered = coordinator(world).await?.call(0, &request, REQUEST_TIMEOUT).await.map_err(lost)?;
    if altered.error_code == 0 { Ok(()) } else { Err(format!("{altered:?}")) }
}

/// Sets the quota of the consumers with a client id.
pub(crate) async fn limit_fetches(world: &World, client_id: &str, bytes_per_second: f64) -> Result<(), String> {
    use m::alter_client_quotas_request::{EntityData, EntryData, OpData};
    let workers = EntityData::default().with_entity_type(text("client-id")).with_entity_name(Some(text(client_id)));
    let rate = OpData::default().with_key(text("consumer_byte_rate")).with_value(bytes_per_second);
    let quota = EntryData::default().with_entity(vec![workers]).with_ops(vec![rate]);
    let request = m::AlterClientQuotasRequest::default().with_entries(vec![quota]);
    let connection = Connection::open(world, "admin").await.map_err(lost)?;
    let response = connection.call(1, &request, REQUEST_TIMEOUT).await.map_err(lost)?;
    if response.entries[0].error_code == 0 { Ok(()) } else { Err(format!("{response:?}")) }
}

/// Succeeds if the stored start offset of a partition has reached `end`.
pub(crate) async fn has_finished(world: &World, index: i32, end: i64) -> Result<(), String> {
    let topic = DescribeShareGroupOffsetsRequestTopic::default().with_topic_name(m::TopicName(text(TOPIC)));
    let group = DescribeShareGroupOffsetsRequestGroup::default().with_group_id(m::GroupId(text(GROUP)));
    let group = group.with_topics(Some(vec![topic.with_partitions(vec![index])]));
    let request = m::DescribeShareGroupOffsetsRequest::default().with_groups(vec![group]);
    let answer = coordinator(world).await?.call(0, &request, REQUEST_TIMEOUT).await.map_err(lost)?;
    let start = answer.groups[0].topics.first().map(|topic| topic.partitions[0].start_offset);
    if start >= Some(end) { Ok(()) } else { Err(format!("the end is {end}: {answer:?}")) }
}

/// Succeeds if the group's coordinator reports this lag for a partition, and knows the age of its oldest record.
pub(crate) async fn has_backlog(world: &World, index: i32, lag: i64) -> Result<(), String> {
    let response = coordinator(world).await?.call(1, &backlog_of(GROUP), REQUEST_TIMEOUT).await;
    let groups = response.map_err(lost)?.groups;
    let mut partitions = groups[0].topics.iter().flat_map(|topic| &topic.partitions);
    let is_right = partitions.any(|each| (each.partition_index, each.lag) == (index, lag) && age_ms(each).is_some());
    if is_right { Ok(()) } else { Err(format!("expected a lag of {lag}: {groups:?}")) }
}

/// Returns the offsets that the dead letters name, with their delivery counts.
pub(crate) async fn dead_letters(world: &World) -> Result<BTreeMap<i64, i16>, Lost> {
    let partition = find(world, DEAD_LETTERS, 0).await?;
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
