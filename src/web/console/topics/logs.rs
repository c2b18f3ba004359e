//! Asks the leaders of a topic's partitions for offsets, sizes and records. The records are decoded by the code of the broker's
//! log: it bears whatever a producer has sent, and this is the broker's process.

use coreline_client::groups::TopicPartition;
use coreline_client::leaders::Leaders;
use coreline_client::partition_lookups::Size;
use coreline_client::{ClusterAccess, refused_with_reason};
use coreline_config::PAGE_BATCH_BYTES;
use coreline_connection::{FetchLimits, Marks, OffsetSpec, Positions};
use coreline_formats::Error;
use coreline_formats::cold::Gather;
use coreline_formats::error_code::ErrorCode;
use coreline_formats::log::batch::{BatchError, Record, RecordBatchHeader, batches, for_each_record};
use coreline_formats::log::compression::DECOMPRESSED_BYTES_MAX;
use std::collections::BTreeMap;
use std::iter::once;
use std::ops::Range;
use std::sync::{Mutex, PoisonError};
use std::time::Duration;

/// The smallest number of bytes to ask for at a time.
const BYTES_MIN: i64 = 16 << 10;
/// The largest number of bytes to ask for at a time.
const BYTES_MAX: i64 = 1 << 20;
/// The bytes of a usual record.
const RECORD_BYTES: i64 = 1 << 10;

/// Held while a batch of more than [`PAGE_BATCH_BYTES`] is in memory, so that all pages of the process together have only one.
static LARGE_BATCH: Mutex<()> = Mutex::new(());

/// A result for each partition; an error says why there is none.
pub(super) type ByPartition<T> = BTreeMap<i32, Result<T, Error>>;

/// The logs of a topic.
pub(super) struct Logs {
    topic: String,
    leaders: Leaders,
}

/// What [`Logs::read`] does with what it reads.
pub(super) trait Visitor {
    /// Returns false to end reading.
    fn may_go_on(&self) -> bool;
    /// Gets each record, in the order of offsets. One that is not known to be committed has its word of [`Marks`].
    fn see(&mut self, batch: &RecordBatchHeader, record: &Record<'_>, mark: Option<&'static str>);
    /// Gets the reason why some records cannot be read.
    fn miss(&mut self, why: String);
    /// Learns that the next records have been deleted meanwhile. Reading continues at the log start offset.
    fn miss_deleted(&mut self) {}
}

impl Logs {
    pub(super) fn open(access: &ClusterAccess, topic: &str) -> Result<Self, Error> {
        let mut leaders = Leaders::connect(&access.servers, &access.options)?;
        leaders.refresh(Some(&[topic]))?;
        Ok(Self { topic: topic.to_owned(), leaders })
    }

    fn named(&self, partitions: &[i32]) -> Vec<TopicPartition> {
        partitions.iter().map(|index| (self.topic.clone(), *index)).collect()
    }

    /// Looks up an offset of each partition; -1 if no record has the timestamp or a later one.
    pub(super) fn look_up(&mut self, partitions: &[i32], spec: OffsetSpec) -> ByPartition<i64> {
        let found = self.leaders.offsets(&self.named(partitions), spec, false).partitions;
        found.into_iter().map(|((_, index), offset)| (index, offset)).gather()
    }

    /// Returns the offsets of each partition: from the first record that is left to the high watermark.
    pub(super) fn offsets(&mut self, partitions: &[i32]) -> ByPartition<Range<i64>> {
        let mut ends = self.look_up(partitions, OffsetSpec::Latest);
        let first = self.look_up(partitions, OffsetSpec::Earliest);
        let both = first.into_iter().filter_map(|(partition, first)| {
            let end = ends.remove(&partition)?;
            Some((partition, first.and_then(|first| Ok(first..end?))))
        });
        both.gather()
    }

    /// Returns the bytes of each partition's log at its leader. Partitions whose leader does not return them are left
    /// out.
    pub(super) fn sizes(&mut self, partitions: &[i32]) -> BTreeMap<i32, Size> {
        let found = self.leaders.sizes(&self.named(partitions)).known();
        found.into_iter().map(|((_, index), size)| (index, size)).gather()
    }

    /// Reads the records of a partition that have these offsets. Returns false if the visitor has ended that.
    pub(super) fn read(
        &mut self,
        partition: i32,
        offsets: &Range<i64>,
        visitor: &mut dyn Visitor,
    ) -> Result<bool, Error> {
        let leader = self.leaders.of(&self.topic, partition)?;
        let bytes = (offsets.end - offsets.start).saturating_mul(RECORD_BYTES).clamp(BYTES_MIN, BYTES_MAX);
        let limits = FetchLimits { wait: Duration::ZERO, partition_bytes: i32::try_from(bytes).unwrap_or(i32::MAX) };
        let mut next = offsets.start;
        while next < offsets.end {
            if !visitor.may_go_on() {
                return Ok(false);
            }
            let positions: Positions =
                once((self.topic.clone(), once((partition, next)).gather::<BTreeMap<i32, i64>>())).gather();
            let fetched = self.leaders.client(leader)?.fetch_marked(&positions, limits)?;
            let (fetched, marks) =
                fetched.into_iter().next().ok_or("the Fetch response does not have the partition")?;
            match fetched.error_code {
                0 => {}
                code if code == ErrorCode::OffsetOutOfRange.code() => {
                    visitor.miss_deleted();
                    let first = self.look_up(&[partition], OffsetSpec::Earliest).remove(&partition).transpose()?;
                    // Unless the log start has moved past it, the position is beyond the log end.
                    next = first.filter(|first| *first > next).unwrap_or(offsets.end);
                    continue;
                }
                code => return Err(refused_with_reason(code, None)),
            }
            // The batch at the log start offset may begin with deleted records.
            let after = read_batches(&fetched.batches, &marks, &(next..offsets.end), visitor);
            // Without a whole batch, there is no further record.
            next = after.filter(|after| *after > next).unwrap_or(offsets.end);
        }
        Ok(true)
    }
}

/// Shows the records of whole batches that have these offsets. Returns the offset after the last batch that
/// was read.
fn read_batches(bytes: &[u8], marks: &Marks, offsets: &Range<i64>, visitor: &mut dyn Visitor) -> Option<i64> {
    let mut next = None;
    for (header, range) in batches(bytes).map_while(Result::ok) {
        next = Some(header.next_offset().0);
        let is_wanted = header.base_offset.0 < offsets.end && header.last_offset().0 >= offsets.start;
        if !is_wanted || header.is_control() {
            continue;
        }
        let mut show = |bytes_max| {
            for_each_record(&header, &bytes[range.clone()], bytes_max, |record| {
                if offsets.contains(&record.offset.0) {
                    visitor.see(&header, record, marks.get(&header.base_offset.0).copied());
                }
            })
        };
        // A batch is decompressed before its first record is shown, so none is shown twice.
        let mut seen = show(PAGE_BATCH_BYTES);
        if matches!(seen, Err(BatchError::TooLargeUncompressed(_))) {
            let _alone = LARGE_BATCH.lock().unwrap_or_else(PoisonError::into_inner);
            seen = show(DECOMPRESSED_BYTES_MAX);
        }
        if let Err(why) = seen {
            visitor.miss(format!("records from offset {} to {}: {why}", header.base_offset, header.last_offset()));
        }
        // One response may have hundreds of batches that each decompress to the limit.
        if !visitor.may_go_on() {
            break;
        }
    }
    next
}

#[cfg(test)]
mod tests {
    use super::*;
    use bytes::Bytes;
    use coreline_connection::{Compression, NewRecord, encode_batch};
    use proptest::prelude::*;

    /// Notes what it sees.
    #[derive(Default)]
    struct Notes {
        offsets: Vec<i64>,
        missed: Vec<String>,
        /// The offsets that were seen while no other page could have a large batch.
        alone: Vec<i64>,
        has_left: bool,
    }

    impl Visitor for Notes {
        fn may_go_on(&self) -> bool {
            !self.has_left
        }

        fn see(&mut self, _batch: &RecordBatchHeader, record: &Record<'_>, _mark: Option<&'static str>) {
            self.offsets.push(record.offset.0);
            self.alone.extend(LARGE_BATCH.try_lock().is_err().then_some(record.offset.0));
        }

        fn miss(&mut self, why: String) {
            self.missed.push(why);
        }
    }

    /// Returns a batch of three records.
    fn batch(first: i64, compression: Compression) -> Vec<u8> {
        let records = vec![NewRecord { value: Some(Bytes::from_static(b"value")), ..NewRecord::default() }; 3];
        let mut batch = encode_batch(&records, compression, None).expect("encodes").to_vec();
        batch[..8].copy_from_slice(&first.to_be_bytes());
        batch
    }

    #[test]
    fn only_wanted_records_of_whole_batches_are_read() {
        let mut damaged = batch(16, Compression::Zstd);
        // There is no such codec.
        damaged[22] = 7;
        let cut = batch(22, Compression::None);
        let parts = [
            &batch(10, Compression::None)[..],
            &batch(13, Compression::Gzip),
            &damaged,
            &batch(19, Compression::None),
            &cut[..70],
        ];
        let mut notes = Notes::default();
        assert_eq!(read_batches(&parts.concat(), &Marks::new(), &(11..21), &mut notes), Some(22));
        assert_eq!(notes.offsets, [11, 12, 13, 14, 15, 19, 20]);
        assert!(
            notes.missed.len() == 1 && notes.missed[0].starts_with("records from offset 16 to 18: "),
            "{:?}",
            notes.missed
        );
        assert_eq!(read_batches(&cut[..70], &Marks::new(), &(0..99), &mut Notes::default()), None);
    }

    #[test]
    fn only_one_page_at_a_time_decompresses_a_large_batch() {
        let record = NewRecord { value: Some(vec![0; PAGE_BATCH_BYTES].into()), ..NewRecord::default() };
        let large = encode_batch(&[record], Compression::Zstd, None).expect("encodes");
        let bytes = [&large[..], &batch(1, Compression::Zstd)].concat();
        let mut notes = Notes::default();
        assert_eq!(read_batches(&bytes, &Marks::new(), &(0..9), &mut notes), Some(4));
        assert_eq!((notes.offsets, notes.alone), (vec![0, 1, 2, 3], vec![0]));
        assert_eq!(
            read_batches(&bytes, &Marks::new(), &(0..9), &mut Notes { has_left: true, ..Notes::default() }),
            Some(1)
        );
    }

    proptest! {
        #[test]
        fn whatever_a_producer_has_sent_is_borne(at in 0..200_usize, damage in prop::collection::vec(any::<u8>(), 0..40)) {
            for compression in [Compression::None, Compression::Snappy, Compression::Lz4] {
                let mut bytes = batch(0, compression);
                for (byte, damage) in bytes.iter_mut().skip(at).zip(&damage) {
                    *byte = *damage;
                }
                read_batches(&bytes, &Marks::new(), &(0..i64::MAX), &mut Notes::default());
            }
        }
    }
}
