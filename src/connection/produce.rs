//! Producing: Produce requests, and what their responses mean. Only the methods of [`Client`] perform I/O.
//! When to send a batch, and when to send it again, is up to the caller.

use super::{Client, ClientError, ClientResult, topic_name};
use bytes::Bytes;
use coreline_formats::log::batch::{Compression, TRANSACTIONAL};
use coreline_formats::log::new_records::{NewRecord, ProducerSequence, encode_with_attributes};
use kafka_protocol::messages::produce_request::{PartitionProduceData, TopicProduceData};
use kafka_protocol::messages::produce_response::PartitionProduceResponse;
use kafka_protocol::messages::{
    ApiKey, EndTxnRequest, InitProducerIdRequest, ProduceRequest, ProduceResponse, TransactionalId,
};
use kafka_protocol::protocol::StrBytes;

/// The last version that identifies topics by name, not by id. Older brokers get the highest version that they support.
pub const PRODUCE_VERSION: i16 = 12;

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
    pub fn reason(&self) -> &str {
        self.records.first().map(|(_, why)| why).filter(|why| !why.is_empty()).unwrap_or(&self.message)
    }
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

    /// Commits or aborts the transaction that this client has joined. Returns Kafka's error code.
    ///
    /// # Errors
    /// See [`ClientError`].
    pub fn end_transaction(&mut self, producer_id: i64, producer_epoch: i16, commits: bool) -> ClientResult<i16> {
        let request = EndTxnRequest::default()
            .with_transactional_id(self.transactional_id.take().unwrap_or_default())
            .with_producer_id(producer_id.into())
            .with_producer_epoch(producer_epoch)
            .with_committed(commits);
        Ok(self.call(&request)?.error_code)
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
        let batch = encode_with_attributes(records, compression, sequence, attributes)
            .map_err(|what| ClientError::Encode { api: ApiKey::Produce, what: what.into_message() })?;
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

#[cfg(test)]
mod tests {
    use super::*;
    use crate::encode_batch;
    use kafka_protocol::records::RecordBatchDecoder;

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
}
