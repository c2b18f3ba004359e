//! Looks at each replica by itself: which brokers have all records of a partition, and whether their logs are the same.
//!
//! In the end, both before and after a restart of all nodes, the logs of all replicas are byte-identical, and compacted
//! ones, internal ones too, have the same value for each key and the same record at each offset.
//! All replicas get in sync. A broker treats files as corrupt and fetches them
//! again only if its disk has failed, or if it was restored with its old metadata.

use crate::auditor::{EARLIEST, LATEST};
use crate::client::{Connection, Lost};
use crate::coverage::Reach;
use crate::excuses::{damaged_directory, outdated_directory};
use crate::producer::REQUEST_TIMEOUT;
use crate::records::{self, HEADER, ReadRecord};
use crate::topics::ServerNumber;
use crate::world::{World, fail, server_name};
use crate::{deleted_keys, side_topic};
use bytes::{Buf, Bytes};
use coreline_formats::error_code::ErrorCode;
use coreline_formats::log::batch;
use futures_util::future::join_all;
use kafka_protocol::messages::fetch_request::{FetchPartition, FetchTopic};
use kafka_protocol::messages::list_offsets_request::{ListOffsetsPartition, ListOffsetsTopic};
use kafka_protocol::messages::list_offsets_response::ListOffsetsPartitionResponse;
use kafka_protocol::messages::metadata_response::MetadataResponsePartition;
use kafka_protocol::messages::{BrokerId, FetchRequest, FetchResponse, ListOffsetsRequest, MetadataRequest, TopicName};
use std::collections::BTreeMap;
use std::path::PathBuf;
use std::rc::Rc;
use std::time::Duration;
use uuid::Uuid;

pub(crate) const WHO: &str = "replicas";
/// From this version on, Fetch names topics by their ids.
const BY_ID: i16 = 13;
/// Asks for the first offset on a broker's disk. Followers do not read from the object store.
pub(crate) const EARLIEST_LOCAL: i64 = -4;
/// The replica id of a consumer: only leaders answer it.
pub(crate) const CONSUMER: BrokerId = BrokerId(-1);
/// The replica id of a tool that compares replicas.
pub(crate) const TOOL: BrokerId = BrokerId(-2);

/// A partition, as a server tells it.
#[derive(Clone, Debug)]
pub(crate) struct Partition {
    pub(crate) topic: TopicName,
    pub(crate) id: Uuid,
    pub(crate) index: i32,
    /// `None` if nobody leads it now.
    pub(crate) leader: Option<ServerNumber>,
    pub(crate) leader_epoch: i32,
    pub(crate) replicas: Vec<ServerNumber>,
    pub(crate) in_sync: Vec<ServerNumber>,
}

impl Partition {
    pub(crate) fn name(&self) -> String {
        format!("{}-{}", self.topic.0, self.index)
    }

    fn is_in_sync_beside(&self, server: ServerNumber) -> bool {
        self.in_sync.iter().any(|id| *id != server)
    }
}

/// Returns all partitions of all topics, as a server knows them.
pub(crate) async fn partitions(world: &World, connection: &Connection) -> Result<Vec<Partition>, Lost> {
    let request = MetadataRequest::default().with_topics(None).with_allow_auto_topic_creation(false);
    let answer = connection.call(12, &request, REQUEST_TIMEOUT).await?;
    let servers = |ids: &[BrokerId]| ids.iter().map(|id| world.server_with_id(id.0, None)).collect::<Vec<_>>();
    let mut all = Vec::new();
    for topic in &answer.topics {
        let name = topic.name.clone().unwrap_or_default();
        let partition = |p: &MetadataResponsePartition| Partition {
            topic: name.clone(),
            id: topic.topic_id,
            index: p.partition_index,
            leader: (p.leader_id.0 >= 0).then(|| world.server_with_id(p.leader_id.0, None)),
            leader_epoch: p.leader_epoch,
            replicas: servers(&p.replica_nodes),
            in_sync: servers(&p.isr_nodes),
        };
        all.extend(topic.partitions.iter().map(partition));
    }
    Ok(all)
}

/// Returns true if each partition with several replicas has one in sync on another server than this one.
pub(crate) async fn others_have_all(world: &World, server: ServerNumber) -> bool {
    others_tell(world, server, |partition| partition.replicas.len() == 1 || partition.is_in_sync_beside(server)).await
}

/// As [`others_have_all`], but false while a topic has only one replica: it may get a partition on this server at any
/// moment.
pub(crate) async fn others_will_have_all(world: &World, server: ServerNumber) -> bool {
    others_tell(world, server, |partition| partition.replicas.len() > 1 && partition.is_in_sync_beside(server)).await
}

/// Returns true if something holds for all partitions, as the first other server that answers knows them.
async fn others_tell(world: &World, server: ServerNumber, holds: impl Fn(&Partition) -> bool) -> bool {
    let others: Vec<ServerNumber> = world.brokers().into_iter().filter(|other| *other != server).collect();
    for other in others {
        if let Ok(connection) = Connection::open_to(world, WHO, other).await
            && let Ok(partitions) = partitions(world, &connection).await
        {
            return partitions.iter().all(holds);
        }
    }
    false
}

/// Returns false if a response may have the upper bounds of a new leader in place of high watermarks and last stable offsets.
pub(crate) fn has_exact_ends(world: &World, response: &FetchResponse) -> bool {
    let mut partitions = response.responses.iter().flat_map(|topic| &topic.partitions);
    !world.is_replicated() || partitions.all(|found| found.records.as_ref().is_none_or(Bytes::is_empty))
}

/// The batches of a log, by their first offsets.
pub(crate) type Batches = BTreeMap<i64, Bytes>;

/// Reads a log from one offset up to another one, from the replica of the server at the other end of a connection.
/// Waits until it has them.
pub(crate) async fn read(
    world: &World,
    connection: &Connection,
    partition: &Partition,
    (from, to): (i64, i64),
) -> Result<Batches, Lost> {
    let (mut next, mut batches) = (from, Batches::new());
    while next < to {
        let wanted = FetchPartition::default()
            .with_partition(partition.index)
            .with_fetch_offset(next)
            .with_current_leader_epoch(-1)
            .with_partition_max_bytes(1 << 20);
        let topic = FetchTopic::default().with_topic_id(partition.id).with_partitions(vec![wanted]);
        let request = FetchRequest::default()
            .with_max_wait_ms(100)
            .with_min_bytes(1)
            .with_max_bytes(1 << 20)
            .with_session_id(0)
            .with_session_epoch(-1)
            .with_topics(vec![topic]);
        let answer = connection.call(BY_ID, &request, REQUEST_TIMEOUT).await?;
        let found = answer.responses.first().and_then(|topic| topic.partitions.first());
        let Some(found) = found else { fail(format!("{connection:?}: asked for one partition, got {answer:?}")) };
        let (name, code) = (partition.name(), ErrorCode::from_code(found.error_code));
        let at = format!("{name} on {} at {next} of {to}: {code:?}", server_name(connection.server));
        world.doing(WHO, at);
        if !matches!(code, Some(ErrorCode::None | ErrorCode::OffsetNotAvailable)) {
            return Err(Lost);
        }
        let found = split(found.records.clone().unwrap_or_default());
        for (first, last, batch) in found.unwrap_or_else(|what| fail(format!("{connection:?}: {name}: {what}"))) {
            batches.insert(first, batch);
            next = last + 1;
        }
    }
    Ok(batches)
}

/// As [`read`], with a new connection for each part. A fetch returns 1 segment at most, so a whole log may take longer
/// than a SASL session lasts.
pub(crate) async fn read_in_parts(
    world: &World,
    server: ServerNumber,
    partition: &Partition,
    (from, to): (i64, i64),
) -> Result<Batches, Lost> {
    const OFFSETS_EACH: i64 = 250;
    let (mut next, mut batches) = (from, Batches::new());
    while next < to {
        let connection = Connection::open_to(world, WHO, server).await?;
        batches.extend(read(world, &connection, partition, (next, to.min(next + OFFSETS_EACH))).await?);
        let (first, batch) = batches.last_key_value().expect("a read waits for a batch");
        next = last_offset(*first, batch) + 1;
    }
    Ok(batches)
}

fn last_offset(first: i64, batch: &Bytes) -> i64 {
    first + i64::from((&batch[23..27]).get_i32())
}

/// Splits records into batches, each with its first and its last offset.
fn split(mut records: Bytes) -> Result<Vec<(i64, i64, Bytes)>, String> {
    let mut batches = Vec::new();
    while !records.is_empty() {
        let size = records.get(8..12).map_or(0, |mut size| size.get_i32() as usize + 12);
        if size < HEADER || size > records.len() {
            return Err(format!("a batch of {size} bytes where {} are left", records.len()));
        }
        let batch = records.split_to(size);
        let first = (&batch[..8]).get_i64();
        batches.push((first, last_offset(first, &batch), batch));
    }
    Ok(batches)
}

/// Returns the first difference between two logs, which were read from the same offset on. Each replica removes records
/// by itself where the topic `is_compacted`: then only the leader epochs must be the same.
pub(crate) fn difference(one: &Batches, other: &Batches, is_compacted: bool) -> Option<String> {
    let epoch = |batch: &Bytes| (&batch[12..16]).get_i32();
    let told = |batch: Option<&Bytes>| {
        batch.map_or_else(
            || "no batch".to_owned(),
            |b| format!("{} bytes of epoch {}, CRC {:#x}", b.len(), epoch(b), (&b[17..21]).get_u32()),
        )
    };
    let differs = |offset: &&i64| match (one.get(*offset), other.get(*offset)) {
        (Some(one), Some(other)) if is_compacted => epoch(one) != epoch(other),
        (one, other) => !is_compacted && one != other,
    };
    let offset = one.keys().chain(other.keys()).filter(differs).min()?;
    Some(format!("offset {offset}: {} and {}", told(one.get(offset)), told(other.get(offset))))
}

/// Compares the logs of all replicas of all partitions. No client writes any more.
pub(crate) async fn compare_all(world: Rc<World>) {
    let all = loop {
        world.doing(WHO, "looking for partitions");
        if let Ok(connection) = Connection::open(&world, WHO).await
            && let Ok(all) = partitions(&world, &connection).await
        {
            break all;
        }
        world.client.sleep(Duration::from_millis(20)).await;
    };
    let replicated: Vec<_> = all.into_iter().filter(|partition| partition.replicas.len() > 1).collect();
    // A fetch returns 1 segment at most. One after the other, many partitions take longer than the run waits.
    for some in replicated.chunks(4) {
        join_all(some.iter().map(|partition| compare_until_done(&world, partition.clone()))).await;
    }
    world.done(WHO);
}

async fn compare_until_done(world: &World, mut partition: Partition) {
    while compare(world, &partition).await.is_err() {
        world.client.sleep(Duration::from_millis(20)).await;
        // Another one may lead by now.
        if let Ok(connection) = Connection::open(world, WHO).await
            && let Ok(all) = partitions(world, &connection).await
        {
            let is_same = |other: &Partition| (other.id, other.index) == (partition.id, partition.index);
            partition = all.into_iter().find(is_same).unwrap_or(partition);
        }
    }
}

async fn compare(world: &World, partition: &Partition) -> Result<(), Lost> {
    let leader = partition.leader.ok_or(Lost)?;
    let connection = Connection::open_to(world, WHO, leader).await?;
    let range = (offset(&connection, partition, EARLIEST).await?, offset(&connection, partition, LATEST).await?);
    let name = partition.topic.0.as_str();
    let plan = world.scenario.topics.iter().find(|plan| plan.name == name);
    let is_compacted = name.starts_with("__")
        || name == deleted_keys::TOPIC
        || plan.is_some_and(|plan| plan.intent().cleanup.compacted);
    for other in partition.replicas.iter().copied().filter(|other| *other != leader) {
        let of_other = Connection::open_to(world, WHO, other).await?;
        // One that has led before may have deleted more.
        let range = (range.0.max(offset(&of_other, partition, EARLIEST_LOCAL).await?), range.1);
        let from = async |server| read_in_parts(world, server, partition, range).await;
        let (first, second) = futures_util::join!(from(leader), from(other));
        let (mut first, mut second) = (first?, second?);
        let (first_newer, second_newer) = (first.split_off(&range.1), second.split_off(&range.1));
        if let Some(what) = difference(&first, &second, is_compacted) {
            let (one, other) = (server_name(leader), server_name(other));
            fail(format!("the logs of {} on {one} and {other} differ: {what}", partition.name()));
        }
        if is_compacted {
            let [one, second] =
                [&first, &second].map(|log| side_topic::records(&without_aborted(log)).split_off(&range.0));
            if let Some(record) =
                one.iter().find(|(offset, record)| second.get(offset).is_some_and(|found| found != *record))
            {
                fail(format!("{} on {} differs from its leader's {record:?}", partition.name(), server_name(other)));
            }
            if side_topic::values(&one) != side_topic::values(&second) {
                world.doing(
                    WHO,
                    format!("{} on {} has other values than its leader", partition.name(), server_name(other)),
                );
                return Err(Lost);
            }
        }
        if plan.is_some() && is_compacted {
            let values = [&first, &second].map(|log| values(world, partition, log, range.0));
            if values[0] != values[1] {
                // A reader that the cleaner overtakes can miss a tombstone. The run fails if the difference stays.
                let (one, other) = (server_name(leader), server_name(other));
                world.doing(WHO, format!("{} has other values on {one} than on {other}: {values:?}", partition.name()));
                return Err(Lost);
            }
        }
        // A coordinator that has started may write transaction markers again, also between the two reads.
        if let Some(what) = difference(&first_newer, &second_newer, is_compacted) {
            world.trace(|| format!("{} is compared again, it has grown: {what}", partition.name()));
            return Err(Lost);
        }
    }
    Ok(())
}

/// Leaves out the records of aborted transactions, which each replica removes in its own time.
fn without_aborted(log: &Batches) -> Batches {
    let mut is_aborted = BTreeMap::new();
    let stays = |(_, bytes): &(i64, Bytes)| {
        let header = batch::parse_header(bytes).unwrap_or_else(|error| fail(error));
        if header.is_control() {
            let read = batch::for_each_as_stored(&header, bytes, usize::MAX, |marker| {
                is_aborted.insert(header.producer_id, marker.key == Some(&[0; 4][..]));
            });
            read.unwrap_or_else(|error| fail(error));
        }
        !header.is_transactional() || is_aborted.get(&header.producer_id) != Some(&true)
    };
    log.clone().into_iter().rev().filter(stays).collect()
}

/// Returns the offset of the value of each key that a reader of a compacted log from offset `start` on ends up with. Replicas
/// compact by themselves, but must agree on that.
fn values(world: &World, partition: &Partition, log: &Batches, start: i64) -> BTreeMap<u32, i64> {
    let oracle = world.oracle.borrow();
    let known = oracle.topics.by_id(partition.id).and_then(|(_, life)| life.partitions.get(partition.index as usize));
    // Nobody writes to a partition that the oracle does not know.
    let Some(&number) = known else { return BTreeMap::new() };
    let decode = |batch: &Bytes| records::decode(number, batch).unwrap_or_else(|what| fail(what));
    let all: Vec<ReadRecord> = log.values().flat_map(decode).flat_map(|batch| batch.records).collect();
    let mut values = BTreeMap::new();
    for ReadRecord { offset, id, .. } in all.iter().filter(|record| record.offset >= start) {
        if records::is_tombstone(*id) {
            values.remove(&records::key(*id));
        } else {
            values.insert(records::key(*id), *offset);
        }
    }
    if oracle.last_tombstones(number).any(|offset| offset >= start && all.iter().all(|record| record.offset != offset))
    {
        world.reach(Reach::TombstoneRemoved);
    }
    values
}

/// Checks that no broker has set the files of a partition aside as damaged, to fetch them again from others. Nobody else
/// would notice that crashes and full disks have damaged them. Nor may it take a replica for outdated without a reason.
pub(crate) fn none_is_damaged(world: &World) {
    // Against the manual, it has started with the metadata of its copy. If nobody has noticed that, it has dropped what its
    // journals had of partitions that have moved to other cores since.
    let restored = world.runs_on_snapshot.get();
    for server in world.brokers().into_iter().filter(|server| Some(*server) != restored) {
        let files = world.servers[server].machine.files();
        let is_damaged = |path: &str| {
            let is_excused = |directory| world.excuses.borrow().may_have_set_aside(server, directory);
            damaged_directory(path).is_some_and(|directory| !is_excused(directory))
        };
        if let Some((path, _)) = files.iter().find(|(path, _)| is_damaged(&path.to_string_lossy())) {
            fail(format!("{} took {} for damaged, but its disk has never failed", server_name(server), path.display()));
        }
        let is_unexplained = |path: &str| {
            outdated_directory(path).is_some_and(|directory| !may_be_outdated(world, server, directory, &files))
        };
        if let Some((path, _)) = files.iter().find(|(path, _)| is_unexplained(&path.to_string_lossy())) {
            fail(format!("{} took {} for outdated, but it has missed nothing", server_name(server), path.display()));
        }
    }
}

/// Returns true for a directory of a compacted topic whose replica may have missed tombstones.
fn may_be_outdated(world: &World, server: ServerNumber, directory: &str, files: &[(PathBuf, u64)]) -> bool {
    let compacted = world.scenario.topics.iter().filter(|plan| plan.intent().cleanup.compacted);
    let mut names = compacted.map(|plan| plan.name.as_str()).chain([deleted_keys::TOPIC]);
    names.any(|name| directory.contains(&format!("/{name}-")))
        && world.excuses.borrow().may_be_outdated(server, directory, files)
}

/// Asks any replica for its first offset, or for its end.
pub(crate) async fn offset(connection: &Connection, partition: &Partition, time: i64) -> Result<i64, Lost> {
    offset_for(TOOL, connection, partition, time).await?.map_err(|_| Lost)
}

/// Asks for an offset with this replica id in the request.
pub(crate) async fn offset_for(
    asker: BrokerId,
    connection: &Connection,
    partition: &Partition,
    time: i64,
) -> Result<Result<i64, Option<ErrorCode>>, Lost> {
    let found = list_offset(asker, connection, (partition.topic.clone(), partition.index), time).await?;
    Ok(if found.error_code == 0 { Ok(found.offset) } else { Err(ErrorCode::from_code(found.error_code)) })
}

/// As [`offset_for`], for a partition that is known only by its name.
pub(crate) async fn list_offset(
    asker: BrokerId,
    connection: &Connection,
    (topic, index): (TopicName, i32),
    time: i64,
) -> Result<ListOffsetsPartitionResponse, Lost> {
    let wanted =
        ListOffsetsPartition::default().with_partition_index(index).with_timestamp(time).with_current_leader_epoch(-1);
    let topic = ListOffsetsTopic::default().with_name(topic).with_partitions(vec![wanted]);
    let request = ListOffsetsRequest::default().with_replica_id(asker).with_topics(vec![topic]);
    let answer = connection.call(8, &request, REQUEST_TIMEOUT).await?;
    let found = answer.topics.first().and_then(|topic| topic.partitions.first()).cloned();
    Ok(found.unwrap_or_else(|| fail(format!("requested one partition, got {answer:?}"))))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::records::{Codec, RecordId, encode};

    fn batch(offset: i64, epoch: i32, number: u32) -> Bytes {
        let id = RecordId { producer: 1, number };
        let mut batch = encode(0, id, &[7], false, 5, Codec::None, None).to_vec();
        batch[..8].copy_from_slice(&offset.to_be_bytes());
        batch[12..16].copy_from_slice(&epoch.to_be_bytes());
        batch.into()
    }

    fn log(all: &[Bytes]) -> Batches {
        let batches = split(all.concat().into()).expect("whole batches").into_iter();
        batches.map(|(first, _, batch)| (first, batch)).collect()
    }

    #[test]
    fn logs_are_compared_byte_by_byte() {
        let [first, second, third] = [batch(4, 1, 0), batch(5, 1, 1), batch(6, 2, 2)];
        let one = log(&[first.clone(), second.clone(), third.clone()]);
        assert_eq!(one.keys().copied().collect::<Vec<_>>(), [4, 5, 6]);
        assert_eq!(difference(&one, &one, false), None);
        let cases = [
            // The other log, what is wrong, and whether that also counts for a compacted one.
            (log(&[first.clone(), second.clone()]), "offset 6", false),
            (log(&[second.clone(), third.clone()]), "offset 4", false),
            (log(&[first.clone(), batch(5, 1, 9), third.clone()]), "offset 5", false),
            (log(&[first, batch(5, 2, 1), third]), "offset 5", true),
        ];
        for (other, expected, also_compacted) in cases {
            let found = difference(&one, &other, false).expect(expected);
            assert!(found.starts_with(expected), "{found}");
            assert_eq!(difference(&one, &other, true).is_some(), also_compacted, "{found}");
        }
        assert!(split(second.slice(..second.len() - 1)).is_err());
    }
}
