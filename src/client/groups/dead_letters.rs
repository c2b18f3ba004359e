//! Reads the letters of one share group from a dead-letter topic.

use crate::fetched_records::Record;
use crate::leaders::{Leaders, Topics};
use crate::record_reader::{IsolationLevel, PARTITION_BYTES, ReadOptions, Reader, Start};
use coreline_connection::{Cluster, OffsetSpec};
use coreline_formats::cold::Gather;
use coreline_formats::protocol::share::redrive::{HEADER_PREFIX, IDENTITY_HEADER, Position};
use coreline_formats::protocol::topic_name;
use coreline_formats::{Error, failure};
use std::collections::BTreeMap;
use std::time::Duration;
use uuid::Uuid;

/// The number of bytes of a key that are kept.
const KEY_BYTES_MAX: usize = 60;
const POLL: Duration = Duration::from_millis(200);

/// A share-partition, and a partition of the dead-letter topic that has letters of it.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Source {
    pub topic: String,
    pub partition: i32,
    pub letters_partition: i32,
}

/// Which record a letter is about, within its [`Source`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct RecordId {
    pub offset: i64,
    /// `None` in letters of other clusters, of Kafka and of earlier releases.
    pub topic_id: Option<Uuid>,
    /// The leader epoch, or -1.
    pub epoch: i32,
}

/// A dead letter. Any client that may write to its topic can have made it up.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DeadLetter {
    pub position: Position,
    pub record: RecordId,
    /// When it was written, in milliseconds since the epoch.
    pub time_ms: i64,
    pub deliveries: Option<i16>,
    /// False if the record has reached the delivery limit.
    pub is_rejected: bool,
    /// The beginning of its key.
    pub key: Option<String>,
}

/// The letters of a group.
#[derive(Debug, Default)]
pub struct Letters {
    /// The id of the dead-letter topic.
    pub topic_id: Uuid,
    /// In the order of their positions.
    pub by_source: BTreeMap<Source, Vec<DeadLetter>>,
    /// The number of records that name the group, but no valid topic, partition and offset.
    pub invalid: usize,
}

/// Returns a header of the broker. A copy has the headers of its record before them, which may have the same names.
fn header<'a>(record: &'a Record, name: &str) -> Option<&'a str> {
    let (_, value) = record.headers.iter().rfind(|(key, _)| key.strip_prefix(HEADER_PREFIX) == Some(name))?;
    std::str::from_utf8(value.as_ref()?).ok()
}

fn parse(record: &Record, letters_partition: i32, cluster_id: &str) -> Option<(Source, DeadLetter)> {
    let topic = header(record, "topic").filter(|name| topic_name::check(name).is_ok())?.to_owned();
    let partition = header(record, "partition")?.parse().ok().filter(|index| *index >= 0)?;
    let offset = header(record, "offset")?.parse().ok().filter(|offset| *offset >= 0)?;
    // A mirror copies the offsets of records, but not their topic ids and epochs.
    let identity = || {
        let (topic_id, epoch) =
            header(record, IDENTITY_HEADER)?.strip_prefix(cluster_id)?.strip_prefix(':')?.split_once(':')?;
        Some((Some(topic_id.parse().ok()?), epoch.parse().ok()?))
    };
    let (topic_id, epoch) = identity().unwrap_or((None, -1));
    let letter = DeadLetter {
        position: Position { epoch: record.leader_epoch.max(0), offset: record.offset },
        record: RecordId { offset, topic_id, epoch },
        time_ms: record.append_time.unwrap_or(record.timestamp),
        deliveries: header(record, "delivery.count").and_then(|count| count.parse().ok()),
        is_rejected: header(record, "message").is_some_and(|message| message.contains("rejected")),
        key: record.key.as_ref().map(|key| String::from_utf8_lossy(&key[..key.len().min(KEY_BYTES_MAX)]).into_owned()),
    };
    Some((Source { topic, partition, letters_partition }, letter))
}

/// Reads a whole topic. `check` gets the number of letters so far, and may end the reading with an error.
pub fn read(
    mut leaders: Leaders,
    (topic, group): (&str, &str),
    patience: Duration,
    check: &dyn Fn(usize) -> Result<(), Error>,
) -> Result<Letters, Error> {
    let partitions = leaders.partitions(&Topics::Named(vec![topic.to_owned()]))?;
    // A topic that was undeleted under another name has kept its id.
    let names: BTreeMap<Uuid, String> =
        leaders.refresh(None)?.topics.iter().map(|(name, found)| (found.id, name.clone())).gather();
    let id_in = |cluster: &Cluster| cluster.topics.get(topic).map(|found| found.id).unwrap_or_default();
    let (topic_id, cluster_id) = (id_in(leaders.cluster()), leaders.cluster().id.clone().unwrap_or_default());
    let (isolation_level, reset) = (IsolationLevel::ReadUncommitted, Some(OffsetSpec::Earliest));
    let mut reader = Reader::new(leaders, ReadOptions { isolation_level, reset, partition_bytes: PARTITION_BYTES });
    reader.assign(partitions, Start::Spec(OffsetSpec::Earliest));
    let (mut letters, mut count) = (Letters { topic_id, ..Letters::default() }, 0);
    while !reader.at_end() {
        for fetched in reader.poll(POLL)? {
            for record in fetched.records.iter().filter(|record| header(record, "group") == Some(group)) {
                let Some((mut source, letter)) = parse(record, fetched.partition, &cluster_id) else {
                    letters.invalid += 1;
                    continue;
                };
                if let Some(name) = letter.record.topic_id.and_then(|id| names.get(&id)) {
                    source.topic.clone_from(name);
                }
                let known = letters.by_source.entry(source).or_default();
                if known.last().is_some_and(|last| last.position >= letter.position) {
                    return Err(failure!("{topic} was truncated while it was read: try again"));
                }
                known.push(letter);
                count += 1;
            }
        }
        if reader.outage() > patience {
            return Err(failure!("{topic} cannot be read: see `coreline status`"));
        }
        check(count)?;
    }
    if id_in(reader.leaders().refresh(Some(&[topic]))?) != topic_id {
        return Err(failure!("{topic} was deleted while it was read: try again"));
    }
    Ok(letters)
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    fn parsed(headers: &[(&str, &str)]) -> Option<(String, RecordId)> {
        let header = |(name, value): &(&str, &str)| (format!("{HEADER_PREFIX}{name}"), Some(value.to_string().into()));
        let record = Record { headers: headers.iter().map(header).collect(), ..Record::default() };
        parse(&record, 0, "here").map(|(source, letter)| (source.topic, letter.record))
    }

    #[test]
    fn the_last_headers_count_and_ids_only_in_their_cluster() {
        let id = Uuid::from_u128(7);
        for (cluster, topic_id, epoch) in [("here", Some(id), 3), ("hereafter", None, -1), ("there", None, -1)] {
            let identity = format!("{cluster}:{id}:3");
            let headers =
                [("topic", "own"), ("topic", "t"), ("partition", "0"), ("offset", "5"), (IDENTITY_HEADER, &identity)];
            assert_eq!(parsed(&headers), Some(("t".to_owned(), RecordId { offset: 5, topic_id, epoch })));
        }
    }

    proptest! {
        #[test]
        fn forged_letters_are_refused_or_valid(topic in "[a/ ]{0,2}", offset in "-?[0-9x]{0,20}", identity in "here:.{0,9}") {
            let headers = [("topic", &*topic), ("partition", "0"), ("offset", &*offset), (IDENTITY_HEADER, &*identity)];
            let is_valid = ["a", "aa"].contains(&&*topic) && offset.parse::<i64>().is_ok_and(|offset| offset >= 0);
            prop_assert_eq!(parsed(&headers).is_some(), is_valid);
        }
    }
}
