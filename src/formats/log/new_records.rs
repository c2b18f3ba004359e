//! The records of a producer: their partitions, their sequence numbers, and the batches in which they are sent.

use super::batch::{BatchBuilder, Compression, HEADER_LEN};
use crate::ids::{LeaderEpoch, Offset, ProducerEpoch, ProducerId};
use crate::{Error, failure};
use bytes::Bytes;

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
    pub fn size(&self) -> usize {
        let len = |bytes: &Option<Bytes>| bytes.as_ref().map_or(0, Bytes::len);
        let headers = self.headers.iter().map(|(name, value)| name.len() + len(value) + OVERHEAD_BYTES);
        len(&self.key) + len(&self.value) + headers.sum::<usize>() + OVERHEAD_BYTES
    }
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
    pub const fn start((producer_id, producer_epoch): (i64, i16)) -> Self {
        Self { producer_id, producer_epoch, first: 0 }
    }

    /// Returns the place of the next batch, if this one has `records`. After the largest number, the sequence begins at 0 again.
    #[must_use]
    pub const fn after(self, records: usize) -> Self {
        Self { first: self.first.wrapping_add(records as i32) & i32::MAX, ..self }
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
) -> Result<Bytes, Error> {
    encode_with_attributes(records, compression, sequence, 0)
}

/// Does the same with the given attributes.
///
/// # Errors
/// See [`encode_batch`].
pub fn encode_with_attributes(
    records: &[NewRecord],
    compression: Compression,
    sequence: Option<ProducerSequence>,
    attributes: i16,
) -> Result<Bytes, Error> {
    let bytes: usize = records.iter().map(NewRecord::size).sum();
    if records.is_empty() || bytes > i32::MAX as usize - HEADER_LEN {
        return Err(failure!("the batch has {bytes} bytes"));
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

/// Returns the partition that Kafka's Java client chooses for a key.
pub fn partition_of_key(key: &[u8], partitions: usize) -> i32 {
    ((murmur2(key) & 0x7fff_ffff) as usize % partitions.max(1)) as i32
}

/// Computes MurmurHash2 (Austin Appleby, public domain) with the seed of Kafka's clients.
fn murmur2(data: &[u8]) -> u32 {
    const M: u32 = 0x5bd1_e995;
    let mut h = 0x9747_b28c_u32 ^ data.len() as u32;
    let (chunks, rest) = data.as_chunks();
    for chunk in chunks {
        let mut k = u32::from_le_bytes(*chunk).wrapping_mul(M);
        k ^= k >> 24;
        h = h.wrapping_mul(M) ^ k.wrapping_mul(M);
    }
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
    use crate::log::batch::TRANSACTIONAL;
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
            let mut batch = encode_with_attributes(&records, Compression::None, sequence, attributes).expect("encodes");
            let info = RecordBatchDecoder::decode_batch_info(&mut batch).expect("decodes");
            let producer = |b: &BatchDecodeInfo| (b.producer_id, b.producer_epoch, b.base_sequence);
            let found: Vec<_> = info.iter().map(|b| (b.record_count, b.transactional, producer(b))).collect();
            assert_eq!(found, [(5, transactional, expected)]);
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
