//! Consumers with `isolation.level=read_committed`. Like Kafka's consumers, they use the list of aborted transactions in
//! each answer to leave out aborted records.

use crate::auditor::LATEST;
use crate::client::Lost;
use crate::cycles::Name;
use crate::groups::text;
use crate::links::Links;
use crate::producer::REQUEST_TIMEOUT;
use crate::records::{self, RecordId};
use crate::replicas::has_exact_ends;
use crate::topics::ServerNumber;
use crate::transaction_oracle::{RECORDS_MAX, TransactionOracle};
use crate::transactions::{self, LOGS, TOPIC};
use crate::unclean_transactions;
use crate::world::{World, fail};
use bytes::{Buf, BytesMut};
use coreline_formats::error_code::ErrorCode;
use coreline_io::sim::SimRng;
use kafka_protocol::messages::fetch_request::{FetchPartition, FetchTopic};
use kafka_protocol::messages::fetch_response::PartitionData;
use kafka_protocol::messages::list_offsets_request::{ListOffsetsPartition, ListOffsetsTopic};
use kafka_protocol::messages::{BrokerId, FetchRequest, ListOffsetsRequest, ListTransactionsRequest, TopicName};
use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;
use std::time::Duration;

pub(crate) const TRANSACTIONAL: u8 = 1 << 4;
const CONTROL: u8 = 1 << 5;

/// An offset in each of the logs.
pub(crate) type Positions = [i64; LOGS as usize];

/// Reads all logs until the last fault; sometimes starts again at the beginning.
pub(crate) async fn keep_reading(world: Rc<World>, oracle: Rc<RefCell<TransactionOracle>>) {
    let (rng, mut positions) = (world.rng(), [0; LOGS as usize]);
    let mut links = Links::new(&world, "log-reader");
    while !world.finishing.get() {
        if links.any().await.is_ok() {
            while !world.finishing.get() {
                if rng.one_in(20) {
                    positions = [0; LOGS as usize];
                }
                if read_on(&world, &oracle, &mut links, &rng, None, &mut positions, &mut |_, _, _| {}).await.is_err() {
                    break;
                }
                world.client.sleep(Duration::from_micros(rng.below(20_000))).await;
            }
        }
        links.lost();
        links.close();
        world.client.sleep(Duration::from_millis(5)).await;
    }
}

/// Reads all logs from the beginning to the end, after all producers are done, and checks the result.
pub(crate) async fn last_reading(world: Rc<World>, oracle: Rc<RefCell<TransactionOracle>>, producers: u32) {
    let (rng, mut positions, mut read) = (world.rng(), [0; LOGS as usize], BTreeMap::new());
    let mut links = Links::new(&world, "log-reader");
    loop {
        if links.any().await.is_ok()
            && let Ok(ends) = settled_ends(&world, &oracle, &mut links, producers).await
        {
            let mut at_end = Ok(false);
            while at_end == Ok(false) {
                let mut seen = |log, offset, id| {
                    read.insert((log, offset), id);
                };
                at_end = read_on(&world, &oracle, &mut links, &rng, None, &mut positions, &mut seen).await;
                // A new leader shows its readers only later how far its predecessor was.
                let has_all = positions.iter().zip(&ends).all(|(position, end)| position >= end);
                at_end = at_end.map(|at_end| at_end && has_all);
            }
            if at_end == Ok(true) {
                break;
            }
        }
        links.lost();
        links.close();
        world.client.sleep(Duration::from_millis(5)).await;
    }
    let verdict = oracle.borrow().finish(&read);
    world.check(verdict);
}

/// Checks the offsets of all groups, and waits until all transactions are complete. Returns the ends of the logs; 0 if
/// they have one replica, whose reader sees the end.
async fn settled_ends(
    world: &World,
    oracle: &RefCell<TransactionOracle>,
    links: &mut Links,
    producers: u32,
) -> Result<Positions, Lost> {
    for producer in 0..producers {
        transactions::fetch_offset(world, oracle, links, producer).await?;
    }
    none_is_open(world, links).await?;
    let mut ends = [0; LOGS as usize];
    if !world.is_replicated() {
        return Ok(ends);
    }
    for (log, end) in (0..).zip(&mut ends) {
        let leader = links.leader(TOPIC, log).await?;
        let wanted = ListOffsetsPartition::default().with_partition_index(log).with_timestamp(LATEST);
        let wanted = wanted.with_current_leader_epoch(links.known_epoch(TOPIC, log));
        let topic = ListOffsetsTopic::default().with_name(TopicName(text(TOPIC))).with_partitions(vec![wanted]);
        let request = ListOffsetsRequest::default().with_replica_id(BrokerId(-1)).with_topics(vec![topic]);
        let answer = links.to(leader).await?.call(7, &request, REQUEST_TIMEOUT).await?;
        let found = answer.topics.first().and_then(|topic| topic.partitions.first()).ok_or(Lost)?;
        links.heed(found.error_code);
        if found.error_code != 0 {
            return Err(Lost);
        }
        *end = found.offset;
    }
    Ok(ends)
}

/// Waits until no transaction is being completed. A transaction that is still ongoing is an error: a late request of a
/// former producer epoch must have started it. Only the workload with unclean elections leaves some to their timeout.
async fn none_is_open(world: &World, links: &mut Links) -> Result<(), Lost> {
    for server in world.brokers() {
        let connection = links.to(server).await?;
        loop {
            let answer = connection.call(0, &ListTransactionsRequest::default(), REQUEST_TIMEOUT).await?;
            let mut states = answer.transaction_states.iter().map(|t| &*t.transaction_state);
            let mut ongoing = answer.transaction_states.iter().filter(|t| &*t.transaction_state == "Ongoing");
            if ongoing.any(|t| !t.transactional_id.starts_with(unclean_transactions::PREFIX)) {
                let open = &answer.transaction_states;
                fail(format!("{connection:?}: all producers are done, but there are transactions: {open:?}"));
            }
            if answer.error_code == 0 && !states.any(|state| state == "Ongoing" || state.starts_with("Prepare")) {
                break;
            }
            world.client.sleep(Duration::from_millis(3)).await;
        }
    }
    Ok(())
}

/// Fetches once from all logs, as part of the transaction `by` if there is one. Returns true at the end of all logs.
pub(crate) async fn read_on(
    world: &World,
    oracle: &RefCell<TransactionOracle>,
    links: &mut Links,
    rng: &SimRng,
    by: Option<Name>,
    positions: &mut Positions,
    seen: &mut impl FnMut(i32, i64, RecordId),
) -> Result<bool, Lost> {
    let bytes_max = [1, 700, 3000, 1 << 20][rng.index(4)];
    let mut leaders: BTreeMap<ServerNumber, Vec<i32>> = BTreeMap::new();
    for log in 0..LOGS {
        leaders.entry(links.leader(TOPIC, log).await?).or_default().push(log);
    }
    let mut at_end = true;
    for (server, logs) in leaders {
        let partitions = logs.into_iter().map(|log| {
            let partition = FetchPartition::default().with_partition(log).with_fetch_offset(positions[log as usize]);
            let leader_epoch = links.known_epoch(TOPIC, log);
            partition.with_current_leader_epoch(leader_epoch).with_partition_max_bytes(bytes_max)
        });
        let topic = FetchTopic::default().with_topic(TopicName(text(TOPIC))).with_partitions(partitions.collect());
        let request = FetchRequest::default()
            .with_max_wait_ms(if by.is_some() { 0 } else { 20 })
            .with_min_bytes(1)
            .with_max_bytes(1 << 20)
            .with_session_id(0)
            .with_session_epoch(-1)
            .with_isolation_level(1)
            .with_topics(vec![topic]);
        let answer = links.to(server).await?.call(12, &request, REQUEST_TIMEOUT).await?;
        let is_exact = has_exact_ends(world, &answer);
        for found in answer.responses.iter().flat_map(|t| &t.partitions) {
            links.heed(found.error_code);
            at_end &= one_log(world, oracle, by, positions, found, is_exact, seen)?;
        }
    }
    Ok(at_end)
}

fn one_log(
    world: &World,
    oracle: &RefCell<TransactionOracle>,
    by: Option<Name>,
    positions: &mut Positions,
    found: &PartitionData,
    is_exact: bool,
    seen: &mut impl FnMut(i32, i64, RecordId),
) -> Result<bool, Lost> {
    let (log, stable, high_watermark) = (found.partition_index, found.last_stable_offset, found.high_watermark);
    match ErrorCode::from_code(found.error_code) {
        Some(ErrorCode::None) => {}
        Some(ErrorCode::KafkaStorageError | ErrorCode::NotLeaderOrFollower | ErrorCode::UnknownTopicOrPartition) => {
            return Err(Lost);
        }
        // Another server leads by now, or this one does not know yet that it does.
        Some(ErrorCode::FencedLeaderEpoch | ErrorCode::UnknownLeaderEpoch | ErrorCode::OffsetNotAvailable)
            if world.is_replicated() =>
        {
            return Err(Lost);
        }
        code => fail(format!("log {log}: Fetch of committed records: {code:?}")),
    }
    let position = &mut positions[log as usize];
    let aborted = found.aborted_transactions.iter().flatten().map(|a| (a.first_offset, a.producer_id.0));
    let mut aborted: Vec<(i64, i64)> = aborted.collect();
    aborted.sort_unstable();
    let read = committed(log, &found.records.clone().unwrap_or_default(), aborted, *position);
    let (records, next) = read.unwrap_or_else(|e| fail(format!("log {log}: {e}")));
    world.trace(|| {
        let who = by.map_or_else(|| "a reader".to_owned(), |by| format!("{by:?}"));
        format!("{who}: log {log}: {position}..{next} of {stable} and {high_watermark}: {records:?}")
    });
    let mut oracle = oracle.borrow_mut();
    world.check(oracle.stable(log, if is_exact { stable } else { stable.min(next) }, high_watermark));
    world.check(oracle.read(by, log, (*position, next, stable), &records));
    records.iter().for_each(|(offset, id)| seen(log, *offset, *id));
    *position = next;
    Ok(next == high_watermark)
}

/// Returns the committed records of an answer, selected as Kafka's clients do it, and the next offset to fetch from.
fn committed(
    log: i32,
    mut bytes: &[u8],
    aborted: Vec<(i64, i64)>,
    position: i64,
) -> Result<(Vec<(i64, RecordId)>, i64), String> {
    let (mut all, mut next, mut aborted) = (Vec::new(), position, aborted.into_iter().peekable());
    let mut dropping = BTreeSet::new();
    while !bytes.is_empty() {
        let size = bytes.get(8..12).map_or(0, |mut len| len.get_i32() as usize + 12);
        let Some((batch, rest)) = bytes.split_at_checked(size).filter(|_| size > records::HEADER) else {
            return Err(format!("a batch of {size} bytes in {}", bytes.len()));
        };
        bytes = rest;
        let (base, last_delta) = ((&batch[..8]).get_i64(), (&batch[23..27]).get_i32());
        let (last, producer) = (base + i64::from(last_delta), (&batch[43..51]).get_i64());
        let stored = (&batch[17..21]).get_u32();
        if stored != crc32c::crc32c(&batch[21..]) || last < position {
            return Err(format!("a batch at {base}..={last} with CRC {stored:#x}, fetched from {position}"));
        }
        next = last + 1;
        while let Some((_, id)) = aborted.next_if(|(first, _)| *first <= last) {
            dropping.insert(id);
        }
        if batch[22] & CONTROL != 0 {
            if marker_type(batch)? == ABORT {
                dropping.remove(&producer);
            }
        } else if !dropping.contains(&producer) {
            let mut plain = BytesMut::from(batch);
            plain[22] &= !TRANSACTIONAL;
            set_crc(&mut plain);
            let batches = records::decode(log as u32, &plain)?;
            let wanted = batches.iter().flat_map(|b| &b.records).filter(|r| r.offset >= position);
            all.extend(wanted.map(|r| (r.offset, r.id)));
        }
    }
    Ok((all, next))
}

pub(crate) fn set_crc(batch: &mut [u8]) {
    let crc = crc32c::crc32c(&batch[21..]);
    batch[17..21].copy_from_slice(&crc.to_be_bytes());
}

/// The marker type of an aborted transaction.
const ABORT: i16 = 0;

/// Returns the type in the key of a control record; the key's first two bytes are a version.
fn marker_type(batch: &[u8]) -> Result<i16, String> {
    let mut record = &batch[records::HEADER..];
    let _length = records::get_varint(&mut record)?;
    let Some((_attributes, rest)) = record.split_first() else { return Err("an empty marker".to_owned()) };
    record = rest;
    let (_time, _offset) = (records::get_varint(&mut record)?, records::get_varint(&mut record)?);
    let key = records::get_varint(&mut record)?;
    if key != 4 || record.len() < 4 {
        return Err(format!("a marker with a key of {key} bytes"));
    }
    Ok((&record[2..4]).get_i16())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::records::{Codec, Sequence};

    #[test]
    fn aborted_records_are_left_out() {
        let id = |number| RecordId { producer: 1, number: number * RECORDS_MAX };
        let batch = |number: u32, base: i64, producer_id: i64| {
            let sequence = Sequence { producer_id, epoch: 0, base: 0 };
            let bytes = records::encode(0, id(number), &[3], false, 9, Codec::None, Some(sequence));
            let mut bytes = BytesMut::from(&bytes[..]);
            bytes[22] |= TRANSACTIONAL;
            set_crc(&mut bytes);
            bytes[..8].copy_from_slice(&base.to_be_bytes());
            bytes.freeze()
        };
        let bytes = [batch(0, 0, 7), batch(1, 1, 8)].concat();
        assert_eq!(committed(0, &bytes, vec![(0, 7)], 0), Ok((vec![(1, id(1))], 2)));
        assert_eq!(committed(0, &bytes, vec![], 0), Ok((vec![(0, id(0)), (1, id(1))], 2)));
    }
}
