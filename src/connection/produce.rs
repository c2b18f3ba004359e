//! Producing: records and their partitions, batches, Produce requests, and what their responses mean. Only the methods of
//! [`Client`] perform I/O. When to send a batch, and when to send it again, is up to the caller.

use super::{Client, ClientError, ClientResult, topic_name};
use bytes::Bytes;
use coreline_formats::ids::{LeaderEpoch, Offset, ProducerEpoch, ProducerId};
use coreline_formats::log::batch::{BatchBuilder, Compression, HEADER_LEN, TRANSACTIONAL};
use kafka_protocol::messages::produce_request::{PartitionProduceData, TopicProduceData};
use kafka_protocol::messages::produce_response::PartitionProduceResponse;
use kafka_protocol::messages::{ApiKey, InitProducerIdRequest, ProduceRequest, ProduceResponse, TransactionalId};
use kafka_protocol::protocol::StrBytes;

/// The last version that identifies topics by name, not by id. Older brokers get the highest version that they support.
pub const PRODUCE_VERSION: i16 = 12;
/// What a record or a header takes in a batch besides its data, at most.
const OVERHEAD_BYTES: usize = 32;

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

impl NewRecord {
    /// Returns an upper bound of the record's bytes in an uncompressed batch.
    #[must_use]
    pub fn size(&self) -> usize {
        let len = |bytes: &Option<Bytes>| bytes.as_ref().map_or(0, Bytes::len);
        let headers = self.headers.iter().map(|(name, value)| name.len() + len(value) + OVERHEAD_BYTES);
        len(&self.key) + len(&self.value) + headers.sum::<usize>() + OVERHEAD_BYTES
    }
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

impl ProducerSequence {
    /// Returns the place of the first batch of a producer with this id and epoch.
    #[must_use]
    pub const fn start((producer_id, producer_epoch): (i64, i16)) -> Self {
        Self { producer_id, producer_epoch, first: 0 }
    }

    /// Returns the place of the next batch, if this one has `records`. After the largest number, the sequence begins at 0 again.
    #[must_use]
    pub const fn after(self, records: usize) -> Self {
        Self { first: self.first.wrapping_add(records as i32) & i32::MAX, ..self }
    }
}

/// Where a broker has stored a batch.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct StoredBatch {
    /// The offset of the first record.
    pub base_offset: i64,
    /// The broker's timestamp; negative unless the topic has `LogAppendTime`.
    pub append_time_ms: i64,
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

impl ProduceRefusal {
    /// Returns the message about the first faulty record, or else the one about the batch.
    #[must_use]
    pub fn reason(&self) -> &str {
        self.records.first().map(|(_, why)| why).filter(|why| !why.is_empty()).unwrap_or(&self.message)
    }
}

/// Encodes records as one batch.
///
/// # Errors
/// Returns the reason if the batch is empty or too large.
pub fn encode_batch(
    records: &[NewRecord],
    compression: Compression,
    sequence: Option<ProducerSequence>,
) -> Result<Bytes, String> {
    encode(records, compression, sequence, 0)
}

fn encode(
    records: &[NewRecord],
    compression: Compression,
    sequence: Option<ProducerSequence>,
    attributes: i16,
) -> Result<Bytes, String> {
    let bytes: usize = records.iter().map(NewRecord::size).sum();
    if records.is_empty() || bytes > i32::MAX as usize - HEADER_LEN {
        return Err(format!("the batch has {bytes} bytes"));
    }
    let mut batch = BatchBuilder::with_capacity(bytes).attributes(attributes).compression(compression);
    if let Some(ProducerSequence { producer_id, producer_epoch, first }) = sequence {
        batch = batch.producer(ProducerId(producer_id), ProducerEpoch(producer_epoch), first);
    }
    let mut headers = Vec::new();
    for record in records {
        headers.clear();
        headers.extend(record.headers.iter().map(|(name, value)| (name.as_bytes(), value.as_deref())));
        batch.push_with_headers(record.timestamp_ms, record.key.as_deref(), record.value.as_deref(), &headers);
    }
    Ok(batch.finish(Offset(0), LeaderEpoch(-1)).into())
}

/// Creates a Produce request. Each topic comes with its partitions and their batches.
pub fn produce_request<'a, B: IntoIterator<Item = (i32, Bytes)>>(
    acks: i16,
    topics: impl IntoIterator<Item = (&'a str, B)>,
) -> ProduceRequest {
    let partition = |(index, batch)| PartitionProduceData::default().with_index(index).with_records(Some(batch));
    let topic = |(name, batches): (&str, B)| {
        let batches = batches.into_iter().map(partition).collect();
        TopicProduceData::default().with_name(topic_name(name)).with_partition_data(batches)
    };
    let topics = topics.into_iter().map(topic).collect();
    ProduceRequest::default().with_acks(acks).with_timeout_ms(30_000).with_topic_data(topics)
}

/// Returns the topic, the partition and the fate of each batch of a Produce request.
pub fn produced(response: &ProduceResponse) -> impl Iterator<Item = (&str, i32, Result<StoredBatch, ProduceRefusal>)> {
    response.responses.iter().flat_map(|topic| {
        topic.partition_responses.iter().map(|partition| (topic.name.as_str(), partition.index, fate(partition)))
    })
}

fn fate(partition: &PartitionProduceResponse) -> Result<StoredBatch, ProduceRefusal> {
    if partition.error_code == 0 {
        return Ok(StoredBatch { base_offset: partition.base_offset, append_time_ms: partition.log_append_time_ms });
    }
    let text = |message: &Option<StrBytes>| message.as_deref().unwrap_or_default().to_owned();
    let faulty = partition.record_errors.iter();
    let faulty =
        faulty.filter_map(|e| Some((usize::try_from(e.batch_index).ok()?, text(&e.batch_index_error_message))));
    Err(ProduceRefusal {
        code: partition.error_code,
        message: text(&partition.error_message),
        records: faulty.collect(),
    })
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
        let (attributes, version) = match transaction {
            // The first version in which a batch adds its partition to the transaction.
            Some(_) => (TRANSACTIONAL, PRODUCE_VERSION),
            None => (0, self.version_of::<ProduceRequest>()?.min(PRODUCE_VERSION)),
        };
        let batch = encode(records, compression, sequence, attributes)
            .map_err(|what| ClientError::Encode { api: ApiKey::Produce, what })?;
        let request = produce_request(acks, [(topic, [(partition, batch)])]).with_transactional_id(transaction);
        if acks == 0 {
            self.send_only(&request, version)?;
            return Ok(Ok(-1));
        }
        let response = self.call_version(&request, version)?;
        let none = || self.malformed(ApiKey::Produce, "expected one partition, got none");
        let (_, _, fate) = produced(&response).next().ok_or_else(none)?;
        Ok(fate.map(|stored| stored.base_offset).map_err(|mut refusal| {
            refusal.records.retain(|(index, _)| *index < records.len());
            refusal
        }))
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
    use kafka_protocol::records::{BatchDecodeInfo, RecordBatchDecoder};

    #[test]
    fn keys_go_where_kafkas_clients_send_them() {
        // Values of Kafka's Utils.murmur2, as its clients' own tests list them.
        for (key, hash) in
            [("21", -973_932_308_i32), ("foobar", -790_332_482), ("a-little-bit-long-string", -985_981_536)]
        {
            assert_eq!(murmur2(key.as_bytes()) as i32, hash, "{key}");
        }
    }

    #[test]
    fn records_become_one_batch() {
        let records = vec![NewRecord { value: Some(Bytes::from_static(b"x")), ..Default::default() }; 5];
        // Sequence numbers continue with 0 after the largest one, also within a batch.
        let last = ProducerSequence { producer_id: 7, producer_epoch: 2, first: i32::MAX - 1 };
        assert_eq!(last.after(records.len()).first, 3);
        let of_last = (7, 2, i32::MAX - 1);
        for (sequence, transactional, expected) in
            [(None, false, (-1, -1, -1)), (Some(last), false, of_last), (Some(last), true, of_last)]
        {
            let attributes = if transactional { TRANSACTIONAL } else { 0 };
            let mut batch = encode(&records, Compression::None, sequence, attributes).expect("encodes");
            let info = RecordBatchDecoder::decode_batch_info(&mut batch).expect("decodes");
            let producer = |b: &BatchDecodeInfo| (b.producer_id, b.producer_epoch, b.base_sequence);
            let found: Vec<_> = info.iter().map(|b| (b.record_count, b.transactional, producer(b))).collect();
            assert_eq!(found, [(5, transactional, expected)]);
        }
    }

    #[test]
    fn another_decoder_reads_the_records() {
        let headers = vec![("h".to_owned(), Some("1".into())), ("none".to_owned(), None)];
        let first =
            NewRecord { key: Some("k".into()), value: Some("long ".repeat(99).into()), headers, timestamp_ms: 9 };
        let records = [first, NewRecord { timestamp_ms: 5, ..NewRecord::default() }];
        for codec in [Compression::None, Compression::Gzip, Compression::Snappy, Compression::Lz4] {
            let mut batch = encode_batch(&records, codec, None).expect("encodes");
            let found = RecordBatchDecoder::decode(&mut batch).expect("decodes").records.into_iter();
            let found = found.map(|record| {
                let headers = record.headers.into_iter().map(|(name, value)| (name.to_string(), value)).collect();
                NewRecord { key: record.key, value: record.value, headers, timestamp_ms: record.timestamp }
            });
            assert_eq!(found.collect::<Vec<_>>(), records, "{codec:?}");
        }
    }

    #[test]
    fn headers_may_have_the_same_name() {
        let headers = ["1", "2"].map(|value| ("h".to_owned(), Some(Bytes::from(value)))).to_vec();
        let batch = encode_batch(&[NewRecord { headers, ..NewRecord::default() }], Compression::None, None);
        // Two headers: each has a name and a value of one byte.
        assert!(batch.expect("encodes").ends_with(b"\x04\x02h\x021\x02h\x022"));
    }
}
