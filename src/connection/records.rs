//! Requests about the records of partitions: InitProducerId, Produce, Fetch and ListOffsets.

use super::batch::encode;
use super::{Client, ClientError, ClientResult};
use bytes::Bytes;
use kafka_protocol::messages::fetch_request::{FetchPartition, FetchTopic};
use kafka_protocol::messages::list_offsets_request::{ListOffsetsPartition, ListOffsetsTopic};
use kafka_protocol::messages::produce_request::{PartitionProduceData, TopicProduceData};
use kafka_protocol::messages::{
    ApiKey, BrokerId, FetchRequest, InitProducerIdRequest, ListOffsetsRequest, ProduceRequest, TopicName,
    TransactionalId,
};
use kafka_protocol::protocol::StrBytes;
use kafka_protocol::records::Compression;
use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

// The last versions that identify topics by name, not by id. Older brokers get the highest version that they support.
const PRODUCE_VERSION: i16 = 12;
/// The highest version of Fetch that this client sends.
pub const FETCH_VERSION: i16 = 12;
const LIST_OFFSETS_VERSION: i16 = 7;

/// A record to send.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct NewRecord {
    /// The key.
    pub key: Option<Bytes>,
    /// The value; `None` makes the record a tombstone.
    pub value: Option<Bytes>,
    /// Headers in order. Several may have the same name.
    pub headers: Vec<(String, Option<Bytes>)>,
    /// Milliseconds since the epoch.
    pub timestamp_ms: i64,
}

/// How a batch is sent.
#[derive(Clone, Copy, Debug)]
pub struct ProduceOptions {
    /// The codec of the batch.
    pub compression: Compression,
    /// The acknowledgements to wait for: 0, 1 or -1 (all).
    pub acks: i16,
    /// The place of the batch among those of an idempotent producer.
    pub sequence: Option<ProducerSequence>,
}

/// Identifies a batch of an idempotent producer. The broker stores such a batch once, however often it is sent.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ProducerSequence {
    /// The producer's id.
    pub producer_id: i64,
    /// The producer's epoch.
    pub producer_epoch: i16,
    /// The sequence number of the batch's first record in its partition.
    pub first: i32,
}

/// The reason why a broker did not store a batch.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ProduceRefusal {
    /// Kafka's error code.
    pub code: i16,
    /// The broker's message; empty if it sent none.
    pub message: String,
    /// The position in the batch and the message of each faulty record, if the broker names them.
    pub records: Vec<(usize, String)>,
}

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

/// The result of a fetch for one partition.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct FetchedBatches {
    /// The topic.
    pub topic: String,
    /// The partition's index.
    pub partition: i32,
    /// Kafka's error code; 0 if there is none.
    pub error_code: i16,
    /// The high watermark.
    pub high_watermark: i64,
    /// Record batches. The first one may begin before the requested offset, and the last one may be cut off.
    pub batches: Bytes,
    /// First offset and producer id of the aborted transactions in them, for a client that reads committed records only.
    pub aborted: Vec<(i64, i64)>,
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

/// Returns the name of a topic as messages have it.
pub fn topic_name(topic: &str) -> TopicName {
    TopicName(StrBytes::from_string(topic.to_owned()))
}

/// Finds the records of aborted transactions among fetched ones, which must be checked in the order of their offsets.
#[derive(Debug)]
pub struct AbortedTransactions {
    /// First offset and producer id of the transactions that begin later, by descending offset.
    upcoming: Vec<(i64, i64)>,
    /// Producer ids of the aborted transactions that are open at the current offset.
    open: BTreeSet<i64>,
}

impl AbortedTransactions {
    /// Takes [`FetchedBatches::aborted`].
    #[must_use]
    pub fn new(mut aborted: Vec<(i64, i64)>) -> Self {
        aborted.sort_by_key(|(first_offset, _)| Reverse(*first_offset));
        Self { upcoming: aborted, open: BTreeSet::new() }
    }

    /// Returns true if a transactional record belongs to an aborted transaction. The record that ends a transaction, a control
    /// record, must be shown, too.
    pub fn contains(&mut self, offset: i64, producer_id: i64, is_control: bool) -> bool {
        while let Some((_, producer)) = self.upcoming.pop_if(|(first_offset, _)| *first_offset <= offset) {
            self.open.insert(producer);
        }
        if is_control {
            self.open.remove(&producer_id);
            return false;
        }
        self.open.contains(&producer_id)
    }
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

impl Client {
    /// Gets the id and the epoch of a new idempotent producer, or Kafka's error code.
    ///
    /// # Errors
    /// See [`ClientError`].
    pub fn init_producer(&mut self) -> ClientResult<Result<(i64, i16), i16>> {
        let request = InitProducerIdRequest::default()
            .with_transactional_id(None)
            .with_transaction_timeout_ms(i32::MAX)
            .with_producer_id((-1).into())
            .with_producer_epoch(-1);
        let response = self.call(&request)?;
        Ok(match response.error_code {
            0 => Ok((response.producer_id.0, response.producer_epoch)),
            code => Err(code),
        })
    }

    /// Makes later batches part of the open transaction of a transactional id. They need the sequence numbers of its producer,
    /// and a broker that adds their partitions to the transaction by itself, as Kafka does since 4.0.
    pub fn join_transaction(&mut self, id: &str) {
        self.transactional_id = Some(TransactionalId(StrBytes::from_string(id.to_owned())));
    }

    /// Sends records to one partition as one batch. Returns the offset of the first record, or the reason why the
    /// broker did not store them. With `acks` 0 there is no response, and the offset is -1.
    ///
    /// # Errors
    /// See [`ClientError`].
    pub fn produce(
        &mut self,
        topic: &str,
        partition: i32,
        records: &[NewRecord],
        options: ProduceOptions,
    ) -> ClientResult<Result<i64, ProduceRefusal>> {
        let ProduceOptions { compression, acks, sequence } = options;
        let transaction = self.transactional_id.clone();
        let batch = encode(records, compression, sequence, transaction.is_some())
            .map_err(|what| ClientError::Encode { api: ApiKey::Produce, what })?;
        let data = PartitionProduceData::default().with_index(partition).with_records(Some(batch));
        let topic = TopicProduceData::default().with_name(topic_name(topic)).with_partition_data(vec![data]);
        let version = if transaction.is_some() {
            // The first version in which a batch adds its partition to the transaction.
            PRODUCE_VERSION
        } else {
            self.version_of::<ProduceRequest>()?.min(PRODUCE_VERSION)
        };
        let request = ProduceRequest::default()
            .with_transactional_id(transaction)
            .with_acks(acks)
            .with_timeout_ms(30_000)
            .with_topic_data(vec![topic]);
        if acks == 0 {
            self.send_only(&request, version)?;
            return Ok(Ok(-1));
        }
        let response = self.call_version(&request, version)?;
        let found = response.responses.iter().flat_map(|t| &t.partition_responses).next();
        let found = found.ok_or_else(|| self.malformed(ApiKey::Produce, "expected one partition, got none"))?;
        if found.error_code == 0 {
            return Ok(Ok(found.base_offset));
        }
        let text = |message: &Option<StrBytes>| message.as_ref().map(ToString::to_string).unwrap_or_default();
        let faulty = found.record_errors.iter().filter_map(|e| {
            let index = usize::try_from(e.batch_index).ok().filter(|index| *index < records.len())?;
            Some((index, text(&e.batch_index_error_message)))
        });
        let (code, message, records) = (found.error_code, text(&found.error_message), faulty.collect());
        Ok(Err(ProduceRefusal { code, message, records }))
    }

    /// Sets the isolation level of later fetches and offset look-ups: `read_committed` if true, else `read_uncommitted`, which
    /// is the default.
    pub fn read_committed(&mut self, committed: bool) {
        self.committed = committed;
    }

    /// Fetches from the given position in each partition. The caller decodes the batches.
    ///
    /// # Errors
    /// See [`ClientError`].
    pub fn fetch_batches(&mut self, positions: &Positions, limits: FetchLimits) -> ClientResult<Vec<FetchedBatches>> {
        let positions = positions.iter().map(|(topic, partitions)| (topic.as_str(), partitions));
        let request = fetch_request(positions, limits).with_isolation_level(i8::from(self.committed));
        let version = self.version_of::<FetchRequest>()?.min(FETCH_VERSION);
        let response = self.call_version(&request, version)?;
        let mut fetched = Vec::new();
        for topic in response.responses {
            for p in topic.partitions {
                let aborted = p.aborted_transactions.unwrap_or_default();
                fetched.push(FetchedBatches {
                    topic: topic.topic.0.to_string(),
                    partition: p.partition_index,
                    error_code: p.error_code,
                    high_watermark: p.high_watermark,
                    batches: p.records.unwrap_or_default(),
                    aborted: aborted.iter().map(|txn| (txn.first_offset, txn.producer_id.0)).collect(),
                });
            }
        }
        Ok(fetched)
    }

    /// Looks up an offset of each partition. Returns the offset or Kafka's error code by partition; the offset is -1 if no
    /// record has the timestamp or a later one.
    ///
    /// # Errors
    /// See [`ClientError`].
    pub fn list_offsets(
        &mut self,
        topic: &str,
        partitions: &[i32],
        spec: OffsetSpec,
    ) -> ClientResult<BTreeMap<i32, Result<i64, i16>>> {
        let found = self.list_offsets_of(&BTreeMap::from([(topic, partitions.to_vec())]), spec)?;
        Ok(found.into_iter().map(|((_, partition), offset)| (partition, offset)).collect())
    }

    /// Looks up offsets like [`list_offsets`](Self::list_offsets), in several topics with one request.
    ///
    /// # Errors
    /// See [`ClientError`].
    pub fn list_offsets_of(
        &mut self,
        wanted: &BTreeMap<&str, Vec<i32>>,
        spec: OffsetSpec,
    ) -> ClientResult<BTreeMap<(String, i32), Result<i64, i16>>> {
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
        let request = ListOffsetsRequest::default()
            .with_replica_id(BrokerId(-1))
            .with_isolation_level(i8::from(self.committed))
            .with_topics(wanted.iter().map(topic).collect());
        let version = self.version_of::<ListOffsetsRequest>()?.min(LIST_OFFSETS_VERSION);
        let response = self.call_version(&request, version)?;
        let mut found = BTreeMap::new();
        for topic in &response.topics {
            for p in &topic.partitions {
                let offset = if p.error_code == 0 { Ok(p.offset) } else { Err(p.error_code) };
                found.insert((topic.name.0.to_string(), p.partition_index), offset);
            }
        }
        Ok(found)
    }
}

/// Returns the partition that Kafka's Java client chooses for a key.
#[must_use]
pub fn partition_of_key(key: &[u8], partitions: usize) -> i32 {
    ((murmur2(key) & 0x7fff_ffff) as usize % partitions.max(1)) as i32
}

/// Computes MurmurHash2 (Austin Appleby, public domain) with the seed of Kafka's clients.
fn murmur2(data: &[u8]) -> u32 {
    const M: u32 = 0x5bd1_e995;
    let mut h = 0x9747_b28c_u32 ^ data.len() as u32;
    let mut chunks = data.chunks_exact(4);
    for chunk in &mut chunks {
        let mut k = u32::from_le_bytes(chunk.try_into().expect("4 bytes")).wrapping_mul(M);
        k ^= k >> 24;
        h = h.wrapping_mul(M) ^ k.wrapping_mul(M);
    }
    let rest = chunks.remainder();
    if !rest.is_empty() {
        for (i, byte) in rest.iter().enumerate() {
            h ^= u32::from(*byte) << (8 * i);
        }
        h = h.wrapping_mul(M);
    }
    h ^= h >> 13;
    h = h.wrapping_mul(M);
    h ^ (h >> 15)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn keys_go_where_kafkas_clients_send_them() {
        // Values of Kafka's Utils.murmur2, as its clients' own tests list them.
        for (key, hash) in
            [("21", -973_932_308_i32), ("foobar", -790_332_482), ("a-little-bit-long-string", -985_981_536)]
        {
            assert_eq!(murmur2(key.as_bytes()) as i32, hash, "{key}");
        }
    }
}
