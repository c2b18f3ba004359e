//! Decodes the records that a broker has sent.

use bytes::Bytes;
use coreline_connection::{FetchedBatch, FetchedBatches, Marks};
use coreline_formats::log::batch::{BatchError, Compression, RecordBatchHeader, check_crc, for_each_record};
use coreline_formats::{Error, failure};
use std::collections::BTreeMap;

/// Limit on the uncompressed records of a batch: the largest array of Kafka's clients.
const UNCOMPRESSED_BYTES_MAX: usize = i32::MAX as usize;

/// A record of a partition.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Record {
    pub offset: i64,
    /// The producer's timestamp, in milliseconds.
    pub timestamp: i64,
    /// The time at which the broker has appended the record, if the topic has `LogAppendTime`. Kafka's tools print it instead.
    pub append_time: Option<i64>,
    pub leader_epoch: i32,
    pub key: Option<Bytes>,
    /// `None` for a tombstone.
    pub value: Option<Bytes>,
    /// Name and value of each header, in order. Several may have the same name.
    pub headers: Vec<(String, Option<Bytes>)>,
    /// Its word of [`Marks`], if the reader marks the records that are not committed.
    pub transaction: Option<&'static str>,
}

/// The result of a fetch for one partition.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Fetched {
    pub topic: String,
    pub partition: i32,
    /// Without control records and those of aborted transactions.
    pub records: Vec<Record>,
    /// The offset after the last complete batch; `None` if there was no complete batch.
    pub next_offset: Option<i64>,
    /// For a share group, the last offset and the delivery count of each acquired range.
    pub deliveries: BTreeMap<i64, i16>,
}

impl Fetched {
    /// Decodes the complete batches: brokers may cut off the last one. Skips records before `from`, because the first batch may
    /// begin earlier. Ends before a damaged batch, so that those before it are not lost.
    ///
    /// # Errors
    /// The first batch is damaged.
    pub fn decode(fetched: FetchedBatches, from: i64) -> Result<Self, Error> {
        Self::decode_marked(fetched, from, &Marks::new())
    }

    /// Does the same, and gives the records their marks.
    pub(crate) fn decode_marked(fetched: FetchedBatches, from: i64, marks: &Marks) -> Result<Self, Error> {
        let (topic, partition) = (fetched.topic.clone(), fetched.partition);
        let mut found = Self { topic, partition, ..Self::default() };
        for batch in fetched.complete() {
            let decoded = batch.and_then(|FetchedBatch { header, range, is_hidden }| {
                let bytes = fetched.batches.slice(range);
                let records = if is_hidden { Vec::new() } else { decode_batch(&header, &bytes, from, marks)? };
                Ok((records, header.next_offset().0))
            });
            match decoded {
                Ok((records, next)) => {
                    found.records.extend(records);
                    found.next_offset = Some(next);
                }
                Err(_) if found.next_offset.is_some() => break,
                Err(why) => return Err(failure!("{}-{partition}: the batch at offset {from}: {why}", found.topic)),
            }
        }
        Ok(found)
    }
}

/// Returns the records of a batch from offset `from` on.
fn decode_batch(
    header: &RecordBatchHeader,
    batch: &Bytes,
    from: i64,
    marks: &Marks,
) -> Result<Vec<Record>, BatchError> {
    check_crc(header, batch)?;
    let is_plain = header.compression()? == Compression::None;
    let part = |bytes: &[u8]| if is_plain { batch.slice_ref(bytes) } else { Bytes::copy_from_slice(bytes) };
    let (mut found, mut damage) = (Vec::new(), None);
    for_each_record(&header.with_create_time(), batch, UNCOMPRESSED_BYTES_MAX, |record| {
        if record.offset.0 < from {
            return;
        }
        let headers = record.header_fields().map_err(|why| damage = Some(why)).unwrap_or_default();
        let headers =
            headers.into_iter().map(|(name, value)| (String::from_utf8_lossy(name).into_owned(), value.map(part)));
        found.push(Record {
            offset: record.offset.0,
            timestamp: record.timestamp,
            append_time: header.is_log_append_time().then_some(header.max_timestamp),
            leader_epoch: header.partition_leader_epoch.0,
            key: record.key.map(part),
            value: record.value.map(part),
            headers: headers.collect(),
            transaction: marks.get(&header.base_offset.0).copied(),
        });
    })?;
    damage.map_or(Ok(found), Err)
}

#[cfg(test)]
mod tests {
    use super::*;
    use coreline_connection::{NewRecord, encode_batch};
    use coreline_formats::ids::{LeaderEpoch, Offset, ProducerEpoch, ProducerId};
    use coreline_formats::log::batch::BatchBuilder;

    fn fetched(batches: Vec<u8>) -> FetchedBatches {
        let (topic, aborted) = ("t".to_owned(), vec![(20, 7)]);
        FetchedBatches { topic, partition: 3, error_code: 0, high_watermark: 99, batches: batches.into(), aborted }
    }

    /// Returns a batch of two records at this offset, whose producer has the id 7.
    fn batch(offset: i64, attributes: i16) -> Vec<u8> {
        let mut batch = BatchBuilder::default().attributes(attributes).producer(ProducerId(7), ProducerEpoch(0), 0);
        batch.push(5, None, Some(b"a")).push(6, None, Some(b"b"));
        batch.build(Offset(offset), LeaderEpoch(4))
    }

    fn offsets(found: &Fetched) -> Vec<i64> {
        found.records.iter().map(|record| record.offset).collect()
    }

    #[test]
    fn headers_with_the_same_name_are_all_there() {
        let headers = ["1", "2"].map(|value| ("h".to_owned(), Some(Bytes::from(value)))).to_vec();
        let (key, value) = (Some(Bytes::from_static(b"k")), Some(Bytes::from("long ".repeat(99))));
        let sent = NewRecord { key: key.clone(), value: value.clone(), headers: headers.clone(), timestamp_ms: 9 };
        for codec in [Compression::None, Compression::Gzip, Compression::Snappy, Compression::Lz4, Compression::Zstd] {
            let batch = encode_batch(std::slice::from_ref(&sent), codec, None).expect("encodes");
            let found = Fetched::decode(fetched(batch.to_vec()), 0).expect("whole");
            let (key, value, headers) = (key.clone(), value.clone(), headers.clone());
            let expected = Record { timestamp: 9, leader_epoch: -1, key, value, headers, ..Record::default() };
            assert_eq!(found.records, [expected], "{codec:?}");
        }
    }

    #[test]
    fn records_have_the_time_of_the_producer_and_that_of_the_broker() {
        let times = |attributes| {
            let found = Fetched::decode(fetched(batch(0, attributes)), 0).expect("whole");
            found.records.iter().map(|record| (record.timestamp, record.append_time)).collect::<Vec<_>>()
        };
        assert_eq!((times(0), times(8)), (vec![(5, None), (6, None)], vec![(5, Some(6)), (6, Some(6))]));
    }

    #[test]
    fn only_records_that_count_are_returned() {
        // The third batch is of an aborted transaction, and the fourth one ends it.
        let all = [batch(10, 0), batch(12, 0x10), batch(20, 0x10), batch(22, 0x30), batch(24, 0x10)].concat();
        for cut_off in [0, 1, 70, 200] {
            let end = batch(26, 0);
            let all = [&all[..], &end[..end.len().min(cut_off)]].concat();
            let found = Fetched::decode(fetched(all), 11).expect("whole");
            let next = if cut_off == 200 { 28 } else { 26 };
            let expected: Vec<i64> = [11, 12, 13, 24, 25, 26, 27].into_iter().filter(|offset| *offset < next).collect();
            assert_eq!((offsets(&found), found.next_offset), (expected, Some(next)), "{cut_off}");
        }
    }

    #[test]
    fn records_before_a_damaged_batch_are_returned_first() {
        let mut damaged = batch(12, 0);
        *damaged.last_mut().expect("not empty") ^= 1;
        let found = Fetched::decode(fetched([batch(10, 0), damaged.clone()].concat()), 10).expect("the first is whole");
        assert_eq!((offsets(&found), found.next_offset), (vec![10, 11], Some(12)));
        let error = Fetched::decode(fetched(damaged), 12).expect_err("damaged");
        assert!(error.message().starts_with("t-3: the batch at offset 12: batch has CRC "), "{error}");
    }
}
