//! Consuming: Fetch and ListOffsets requests, and their responses. Only the methods of [`Client`] perform I/O.
//! The caller keeps its positions.

use super::{Client, ClientResult, topic_name};
use coreline_formats::cold::Gather;
use coreline_formats::log::fetched_batches::FetchedBatches;
use kafka_protocol::messages::fetch_request::{FetchPartition, FetchTopic};
use kafka_protocol::messages::list_offsets_request::{ListOffsetsPartition, ListOffsetsTopic};
use kafka_protocol::messages::{BrokerId, FetchRequest, FetchResponse, ListOffsetsRequest, ListOffsetsResponse};
use std::collections::BTreeMap;
use std::iter::once;
use std::time::Duration;

/// The last version of Fetch that identifies topics by name, not by id. Older brokers get the highest version that they support.
pub const FETCH_VERSION: i16 = 12;
/// The highest version of ListOffsets that this client sends.
pub const LIST_OFFSETS_VERSION: i16 = 7;

/// The next offset to read in each partition, by topic.
pub type Positions = BTreeMap<String, BTreeMap<i32, i64>>;

/// Limits of a fetch.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct FetchLimits {
    /// The longest time that the broker waits for the first byte.
    pub wait: Duration,
    /// Bytes of each partition. The broker exceeds this limit if the first batch is larger.
    pub partition_bytes: i32,
}

/// The offset to look up with ListOffsets.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum OffsetSpec {
    /// The log start offset.
    Earliest,
    /// The high watermark; the last stable offset if the client reads committed records only.
    Latest,
    /// The first record with this timestamp or a later one, in milliseconds since the epoch.
    At(i64),
}

/// Creates a Fetch request without a session, from the given position in each partition.
pub fn fetch_request<'a>(
    positions: impl IntoIterator<Item = (&'a str, &'a BTreeMap<i32, i64>)>,
    limits: FetchLimits,
) -> FetchRequest {
    let partition = |(p, offset): (&i32, &i64)| {
        FetchPartition::default()
            .with_partition(*p)
            .with_current_leader_epoch(-1)
            .with_fetch_offset(*offset)
            .with_last_fetched_epoch(-1)
            .with_log_start_offset(-1)
            .with_partition_max_bytes(limits.partition_bytes)
    };
    let topic = |(topic, partitions): (&str, &BTreeMap<i32, i64>)| {
        FetchTopic::default().with_topic(topic_name(topic)).with_partitions(partitions.iter().map(partition).collect())
    };
    FetchRequest::default()
        .with_replica_id(BrokerId(-1))
        .with_max_wait_ms(i32::try_from(limits.wait.as_millis()).unwrap_or(i32::MAX))
        .with_min_bytes(1)
        .with_max_bytes(50 << 20)
        .with_session_epoch(-1)
        .with_topics(positions.into_iter().map(topic).collect())
}

/// Returns what a Fetch response has for each partition.
pub fn fetched(response: FetchResponse) -> impl Iterator<Item = FetchedBatches> {
    response.responses.into_iter().flat_map(|topic| {
        topic.partitions.into_iter().map(move |p| FetchedBatches {
            topic: topic.topic.as_str().to_owned(),
            partition: p.partition_index,
            error_code: p.error_code,
            high_watermark: p.high_watermark,
            batches: p.records.unwrap_or_default(),
            aborted: p.aborted_transactions.iter().flatten().map(|txn| (txn.first_offset, txn.producer_id.0)).collect(),
        })
    })
}

/// Creates a request for an offset of each of some partitions, which are given by topic.
pub fn list_offsets_request(
    wanted: &BTreeMap<&str, Vec<i32>>,
    spec: OffsetSpec,
    committed: bool,
) -> ListOffsetsRequest {
    let timestamp = match spec {
        OffsetSpec::Earliest => -2,
        OffsetSpec::Latest => -1,
        OffsetSpec::At(ms) => ms,
    };
    let partition = |p: &i32| ListOffsetsPartition::default().with_partition_index(*p).with_timestamp(timestamp);
    let topic = |(topic, partitions): (&&str, &Vec<i32>)| {
        ListOffsetsTopic::default()
            .with_name(topic_name(topic))
            .with_partitions(partitions.iter().map(partition).collect())
    };
    ListOffsetsRequest::default()
        .with_replica_id(BrokerId(-1))
        .with_isolation_level(committed.into())
        .with_topics(wanted.iter().map(topic).collect())
}

/// Returns the offset or Kafka's error code by topic and partition.
pub fn listed_offsets(response: &ListOffsetsResponse) -> BTreeMap<(String, i32), Result<i64, i16>> {
    let mut found = BTreeMap::new();
    for topic in &response.topics {
        for p in &topic.partitions {
            let offset = if p.error_code == 0 { Ok(p.offset) } else { Err(p.error_code) };
            found.insert((topic.name.0.to_string(), p.partition_index), offset);
        }
    }
    found
}

impl Client {
    /// Sets the isolation level of later fetches and offset look-ups: `read_committed` if true, else `read_uncommitted`, which
    /// is the default.
    pub fn read_committed(&mut self, committed: bool) {
        self.committed = committed;
    }

    /// Fetches from the given position in each partition. The caller decodes the batches.
    ///
    /// # Errors
    /// See [`ClientError`](crate::ClientError).
    pub fn fetch_batches(&mut self, positions: &Positions, limits: FetchLimits) -> ClientResult<Vec<FetchedBatches>> {
        let positions = positions.iter().map(|(topic, partitions)| (topic.as_str(), partitions));
        let request = fetch_request(positions, limits).with_isolation_level(i8::from(self.committed));
        let version = self.version_of::<FetchRequest>()?.min(FETCH_VERSION);
        Ok(fetched(self.call_version(&request, version)?).collect())
    }

    /// Looks up an offset of each partition. Returns the offset or Kafka's error code by partition; the offset is -1 if no
    /// record has the timestamp or a later one.
    ///
    /// # Errors
    /// See [`ClientError`](crate::ClientError).
    pub fn list_offsets(
        &mut self,
        topic: &str,
        partitions: &[i32],
        spec: OffsetSpec,
    ) -> ClientResult<BTreeMap<i32, Result<i64, i16>>> {
        let found = self.list_offsets_of(&once((topic, partitions.to_vec())).gather::<BTreeMap<_, _>>(), spec)?;
        Ok(found.into_iter().map(|((_, partition), offset)| (partition, offset)).gather())
    }

    /// Looks up offsets like [`list_offsets`](Self::list_offsets), in several topics with one request.
    ///
    /// # Errors
    /// See [`ClientError`](crate::ClientError).
    pub fn list_offsets_of(
        &mut self,
        wanted: &BTreeMap<&str, Vec<i32>>,
        spec: OffsetSpec,
    ) -> ClientResult<BTreeMap<(String, i32), Result<i64, i16>>> {
        let version = self.version_of::<ListOffsetsRequest>()?.min(LIST_OFFSETS_VERSION);
        Ok(listed_offsets(&self.call_version(&list_offsets_request(wanted, spec, self.committed), version)?))
    }
}
