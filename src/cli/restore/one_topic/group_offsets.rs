//! Where consumer groups and share groups stood in a topic, according to the `__consumer_offsets` of its backup.
//!
//! The new topic has another id, so without these positions a group would begin at its end, and skip its backlog. A share group
//! continues at its first unfinished record, and so repeats those that it had finished after that one.

use super::source::Source;
use bytes::Bytes;
use coreline_backup::{Archive, Backup, Chain};
use coreline_cluster::controller::{ClusterImage, TopicImage};
use coreline_coordinators::groups::records::{Key, OffsetCommitValue};
use coreline_coordinators::groups::share::records::ShareKey;
use coreline_coordinators::share_state::progress::Stored;
use coreline_coordinators::share_state::snapshot::Snapshot;
use coreline_formats::Error;
use coreline_formats::cold::Order;
use coreline_formats::ids::{ProducerId, TopicId};
use coreline_formats::log::batch;
use coreline_formats::log::compression::DECOMPRESSED_BYTES_MAX;
use coreline_formats::log::txn_marker::read_marker;
use coreline_formats::protocol::topic_name::OFFSETS_TOPIC;
use futures_util::{StreamExt, TryStreamExt, stream};
use std::collections::BTreeMap;
use std::ops::RangeInclusive;
use std::sync::Arc;

/// With chunks of 8 MiB, these take 256 MiB of memory.
const PARTITIONS_AT_ONCE: usize = 4;
const CHUNKS_AT_ONCE: usize = 8;

/// Where a group continues in one partition.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct Place {
    pub(super) offset: i64,
    /// The text that a consumer has committed with the offset.
    pub(super) metadata: Arc<str>,
    committed_ms: i64,
}

/// The position of one group.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct Position {
    pub(super) group: Arc<str>,
    pub(super) is_share: bool,
    /// By partition. Each is within the restored log.
    pub(super) places: BTreeMap<i32, Place>,
}

/// The records about one topic in a partition of `__consumer_offsets`.
struct Replay<'a> {
    id: TopicId,
    /// For offsets that were stored without a topic id.
    name: &'a str,
    current: BTreeMap<Key, Place>,
    /// The offsets of open transactions. A restore aborts those that are left.
    pending: BTreeMap<ProducerId, BTreeMap<Key, Place>>,
}

impl<'a> Replay<'a> {
    const fn new(id: TopicId, name: &'a str) -> Self {
        Self { id, name, current: BTreeMap::new(), pending: BTreeMap::new() }
    }

    /// Returns `None` for a record about something else.
    fn place(&self, key: &Key, value: &[u8]) -> Result<Option<Place>, Error> {
        match key {
            Key::OffsetCommit { topic, .. } => {
                let OffsetCommitValue { offset, metadata, commit_timestamp_ms, topic_id, .. } =
                    OffsetCommitValue::decode(value).map_err(|error| error.to_string())?;
                let is_ours = if topic_id.0.is_nil() { **topic == *self.name } else { topic_id == self.id };
                Ok((is_ours && offset >= 0).then_some(Place { offset, metadata, committed_ms: commit_timestamp_ms }))
            }
            Key::Share { key: ShareKey::Progress(id), .. } if id.topic == self.id => {
                let stored = Stored::decode(value).map_err(|error| error.to_string())?;
                let snapshot = Snapshot::decode(&stored.snapshot).ok();
                Ok(snapshot.map(|snapshot| Place { offset: snapshot.start(), ..Place::default() }))
            }
            _ => Ok(None),
        }
    }

    fn apply(&mut self, producer: Option<ProducerId>, key: &[u8], value: Option<&[u8]>) -> Result<(), Error> {
        let Some(key) = Key::decode(key).map_err(|error| error.to_string())? else { return Ok(()) };
        let place = value.map(|value| self.place(&key, value)).transpose()?.flatten();
        if let Some(producer) = producer {
            if let Some(place) = place {
                self.pending.entry(producer).or_default().insert(key, place);
            }
            return Ok(());
        }
        // As in the coordinator, the later record wins, whenever the transaction ends.
        for pending in self.pending.values_mut() {
            pending.remove(&key);
        }
        self.current.remove(&key);
        self.current.extend(place.map(|place| (key, place)));
        Ok(())
    }

    /// Applies the batches that end after `start`.
    fn add(&mut self, chunk: &[u8], start: i64) -> Result<(), Error> {
        for found in batch::batches(chunk) {
            let (header, range) = found.map_err(|error| error.to_string())?;
            if let Some(marker) = read_marker(&header, &chunk[range.clone()]) {
                let ended = self.pending.remove(&header.producer_id).filter(|_| marker.commit);
                self.current.extend(ended.into_iter().flatten());
            } else if !header.is_control() && header.next_offset().0 > start {
                let (producer, mut failure) = (header.is_transactional().then_some(header.producer_id), None);
                let read = batch::for_each_record(&header, &chunk[range], DECOMPRESSED_BYTES_MAX, |record| {
                    if let Some(Err(why)) = record.key.map(|key| self.apply(producer, key, record.value)) {
                        failure = Some(why);
                    }
                });
                read.map_err(|error| error.to_string())?;
                failure.map_or(Ok(()), Err)?;
            }
        }
        Ok(())
    }

    /// Reads a partition. Returns why its positions may be missing or old, if they may.
    async fn read(&mut self, archive: &Archive, chain: &Chain) -> Result<Option<String>, Error> {
        let (mut chunks, mut fault) =
            (stream::iter(&chain.chunks).map(|chunk| archive.chunk(chunk)).buffered(CHUNKS_AT_ONCE), None);
        while let Some(read) = chunks.next().await {
            fault = read?.and_then(|bytes: Bytes| self.add(&bytes, chain.start)).err().or(fault);
        }
        Ok(fault.map(Error::into_message))
    }
}

/// Collects the places by group. `logs` has the offsets from the start to the end of each partition.
fn by_group(places: impl Iterator<Item = (Key, Place)>, logs: &[RangeInclusive<i64>]) -> Vec<Position> {
    let mut places: Vec<_> = places.collect();
    // While a topic goes into the trash, a group has offsets under both names.
    places.order_by_key(|(_, place)| place.committed_ms);
    let mut groups = BTreeMap::<_, BTreeMap<i32, Place>>::new();
    for (key, place) in places {
        let (group, is_share, partition) = match key {
            Key::OffsetCommit { group, partition, .. } => (group, false, partition),
            Key::Share { group, key: ShareKey::Progress(id) } => (group, true, id.index.0),
            _ => continue,
        };
        let Some(log) = usize::try_from(partition).ok().and_then(|index| logs.get(index)) else { continue };
        // A consumer whose offset is out of range would jump to the end.
        let place = Place { offset: place.offset.max(*log.start()).min(*log.end()), ..place };
        groups.entry((group, is_share)).or_default().insert(partition, place);
    }
    let position = |((group, is_share), mut places): ((Arc<str>, bool), BTreeMap<i32, Place>)| {
        // A share group begins at the start of partitions that were added since it last ran.
        for (partition, log) in (0..).zip(logs).filter(|_| is_share) {
            places.entry(partition).or_insert_with(|| Place { offset: *log.start(), ..Place::default() });
        }
        Position { group, is_share, places }
    };
    groups.into_iter().map(position).collect()
}

/// Returns the positions in a topic of a backup, and a warning if some could not be read.
pub(super) async fn read(
    (archive, backup): (&Archive, &Backup),
    (image, topic): (&ClusterImage, &TopicImage),
    sources: &[Source<'_>],
) -> Result<(Vec<Position>, Option<String>), Error> {
    let offsets_topic = image.topic(OFFSETS_TOPIC).map(|topic| topic.id);
    let chains = backup.chains.iter().filter(|(id, _)| Some(id.topic) == offsets_topic);
    let replays = stream::iter(chains).map(async |(id, chain)| {
        let mut replay = Replay::new(topic.id, &topic.name);
        let gap = backup.details.as_ref().and_then(|details| details.gaps.get(id).cloned());
        let fault = replay.read(archive, chain).await?.or(gap);
        Ok::<_, Error>((replay.current, fault.map(|why| format!("{OFFSETS_TOPIC}-{}: {why}", id.index))))
    });
    let replays: Vec<_> = replays.buffered(PARTITIONS_AT_ONCE).try_collect().await?;
    let fault = replays.iter().find_map(|(_, fault)| fault.as_ref());
    let warning = fault.map(|why| format!("the positions of some groups may be missing or old: {why}"));
    let logs = Vec::from_iter(sources.iter().map(|source| source.start..=source.end()));
    Ok((by_group(replays.into_iter().flat_map(|(places, _)| places), &logs), warning))
}

#[cfg(test)]
mod tests {
    use super::*;
    use coreline_formats::ids::{LeaderEpoch, Offset, PartitionId, PartitionIndex, ProducerEpoch};
    use coreline_formats::log::batch::{BatchBuilder, TRANSACTIONAL};
    use coreline_formats::log::txn_marker::{EndTxnMarker, build_marker};
    use uuid::Uuid;

    const OURS: TopicId = TopicId(Uuid::from_u128(1));
    const PRODUCER: (ProducerId, ProducerEpoch) = (ProducerId(7), ProducerEpoch(0));

    fn record(key: &Key, value: Option<Bytes>, is_transactional: bool) -> Vec<u8> {
        let mut builder = BatchBuilder::default();
        if is_transactional {
            builder = builder.attributes(TRANSACTIONAL).producer(PRODUCER.0, PRODUCER.1, 0);
        }
        builder.push(0, Some(&key.encode()), value.as_deref());
        builder.build(Offset(0), LeaderEpoch(0))
    }

    fn commit(topic_id: TopicId, offset: Option<i64>, is_transactional: bool) -> Vec<u8> {
        let value = |offset| OffsetCommitValue {
            offset,
            leader_epoch: 3,
            metadata: "".into(),
            commit_timestamp_ms: 1,
            expire_timestamp_ms: -1,
            topic_id,
            is_copy: false,
        };
        let key = Key::OffsetCommit { group: "g".into(), topic: "t".into(), partition: 0 };
        record(&key, offset.map(|offset| value(offset).encode()), is_transactional)
    }

    /// Returns the partitions and offsets in a topic with 2 partitions, which have the offsets 10 to 100.
    fn offsets(batches: &[Vec<u8>]) -> Vec<(i32, i64)> {
        let mut replay = Replay::new(OURS, "t");
        replay.add(&batches.concat(), 0).expect("valid");
        let positions = by_group(replay.current.into_iter(), &[10..=100, 10..=100]);
        positions.iter().flat_map(|position| &position.places).map(|(index, place)| (*index, place.offset)).collect()
    }

    #[test]
    fn a_group_continues_at_its_last_committed_offset_within_the_log() {
        let (plain, pending) = (|offset| commit(OURS, Some(offset), false), |offset| commit(OURS, Some(offset), true));
        let end = |commit| {
            build_marker(PRODUCER, EndTxnMarker { commit, coordinator_epoch: 0 }, Offset(0), LeaderEpoch(0), 0)
        };
        let table = [
            (vec![plain(20), plain(30)], Some(30)),
            (vec![plain(20), commit(OURS, None, false)], None),
            (vec![commit(TopicId(Uuid::from_u128(2)), Some(20), false)], None),
            (vec![commit(TopicId::default(), Some(20), false)], Some(20)),
            (vec![plain(20), pending(30)], Some(20)),
            (vec![plain(20), pending(30), end(false), end(true)], Some(20)),
            (vec![plain(20), pending(30), end(true)], Some(30)),
            (vec![pending(30), plain(20), end(true)], Some(20)),
            (vec![plain(5)], Some(10)),
            (vec![plain(500)], Some(100)),
        ];
        for (row, (batches, expected)) in table.into_iter().enumerate() {
            assert_eq!(offsets(&batches), Vec::from_iter(expected.map(|offset| (0, offset))), "row {row}");
        }
    }

    #[test]
    fn a_share_group_begins_at_the_start_of_a_partition_that_it_has_not_seen() {
        let key = ShareKey::Progress(PartitionId { topic: OURS, index: PartitionIndex(0) });
        let value = Stored { snapshot: Snapshot::at(40).encode(), ..Stored::default() }.encode();
        assert_eq!(offsets(&[record(&Key::Share { group: "s".into(), key }, Some(value), false)]), [(0, 40), (1, 10)]);
    }

    proptest::proptest! {
        #[test]
        fn no_record_makes_it_panic(value: Vec<u8>, noise: Vec<u8>) {
            let key = Key::OffsetCommit { group: "g".into(), topic: "t".into(), partition: 0 };
            let _ = Replay::new(OURS, "t").add(&[record(&key, Some(value.into()), false), noise].concat(), 0);
        }
    }
}
