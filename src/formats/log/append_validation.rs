//! Validates a producer's batch before it is appended. If the topic wants another codec, `recompression.rs` compresses it
//! anew.
//!
//! The result depends only on the bytes, the topic's settings and the time, so a helper thread can do the work when it
//! takes long ([`Intake::is_heavy`]). The caller checks sequences and assigns offsets and log append times afterwards.
//!
//! Every acknowledged record must be readable, so the records of all batches are checked. For a compressed batch that usually takes
//! only a [scan in steps](super::stepped_scan), which the caller makes between [`Intake::scannable`] and [`Intake::accept_scanned`].

use super::batch::{self, BatchError, Compression, Record, RecordBatchHeader};
use super::compression;
use super::log_config::{Encoding, LogConfig, TimestampType};
use super::recompression::recompress;
use super::record_numbers::number_records;
use super::record_scan::{Scan, scan};
use super::schema_check::{SchemaCheck, SchemaFault};
use super::schema_ids::{Identifier, SchemaIds};
use crate::error_code::ErrorCode;
use bytes::BytesMut;
use std::borrow::Cow;

/// Limit on the faulty records named in a response: a batch may hold millions.
const RECORD_ERRORS_MAX: usize = 1000;

/// Largest record count that is checked on the shard's own thread: about 2 ms. A usual batch of 1 MiB has 150,000
/// records.
const RECORDS_IN_CALL_MAX: i32 = 250_000;

/// The most unregistered ids of a batch that are worth a second look. More of them are no ids of schemas: the records only
/// happen to begin with a zero byte.
const NEW_SCHEMAS_MAX: usize = 10;

/// Why one record of a batch was refused.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RecordError {
    /// The record's index in its batch.
    pub batch_index: i32,
    /// What is wrong with the record.
    pub message: String,
}

/// A refused batch.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{code}: {message}")]
pub struct Refused {
    /// Kafka's code.
    pub code: ErrorCode,
    /// What was expected and what was received.
    pub message: String,
    /// The faulty records, if the fault is in single records.
    pub record_errors: Vec<RecordError>,
    /// Exists if schemas that are not registered are the only fault: they may have been registered on another node a moment
    /// ago, so the batch is worth a second look.
    pub unregistered: Option<Unregistered>,
}

/// A batch with schemas that are not registered.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Unregistered {
    /// The batch.
    pub batch: BytesMut,
    /// The ids or GUIDs of the schemas.
    pub ids: Vec<Identifier>,
}

impl Refused {
    /// Refuses a batch as a whole.
    pub fn new(code: ErrorCode, message: impl Into<String>) -> Self {
        Self { code, message: message.into(), record_errors: Vec::new(), unregistered: None }
    }
}

impl Unregistered {
    /// Returns the same with the next fault; `None` if that makes a second look useless.
    fn with(mut self, fault: Fault) -> Option<Self> {
        let Fault::Schema(SchemaFault { unregistered: Some(id), .. }) = fault else { return None };
        if !self.ids.contains(&id) {
            self.ids.push(id);
        }
        (self.ids.len() <= NEW_SCHEMAS_MAX).then_some(self)
    }
}

impl From<BatchError> for Refused {
    fn from(error: BatchError) -> Self {
        Self::new(error.error_code(), error.to_string())
    }
}

/// A batch that is ready to be stored, except for its offset, leader epoch and log append time.
#[derive(Debug)]
pub struct Accepted {
    /// The batch's header.
    pub header: RecordBatchHeader,
    /// The whole batch, header included.
    pub batch: BytesMut,
}

/// Validates the batches that are sent to one partition.
#[derive(Clone, Copy, Debug)]
pub struct Intake<'a> {
    /// The topic's settings.
    pub config: &'a LogConfig,
    /// The topic's name, for error messages.
    pub topic: &'a str,
    /// The partition's index, for error messages.
    pub partition: i32,
    /// The broker's clock, in milliseconds.
    pub now_ms: i64,
    /// True if this node made the batches. They are stored unchanged, and batches of coordinators have no sequence
    /// numbers.
    pub own: bool,
    /// The registered schemas, for topics that check them.
    pub schemas: Option<&'a SchemaIds>,
}

/// A batch that passed the checks.
struct Checked {
    header: RecordBatchHeader,
    /// The uncompressed records, if they are not in the batch like this.
    plain: Option<Vec<u8>>,
    /// How the records must be written again, if they must be.
    encoding: Option<Encoding>,
}

/// What is wrong with a record. A batch may have a hundred thousand faults, so only those in the answer get a text.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Fault {
    /// A compacted topic needs a key.
    NoKey,
    /// The timestamp is out of bounds.
    Untimely,
    /// Only the broker may set the log append time.
    LogAppendTime,
    Schema(SchemaFault),
}

impl Intake<'_> {
    /// True if [`Intake::accept`] has to compress, decompress, or check very many records: too long for the shard's own
    /// thread.
    pub fn is_heavy(&self, batch: &[u8]) -> bool {
        let Ok(header) = batch::parse_header(batch) else { return false };
        let long =
            if is_compressed(&header) { self.reads_records() } else { header.record_count > RECORDS_IN_CALL_MAX };
        long || self.target_encoding(&header).is_some()
    }

    /// Checks a batch and returns it ready to be stored.
    ///
    /// # Errors
    /// The first fault, with the faulty records.
    #[inline]
    pub fn accept(&self, batch: BytesMut) -> Result<Accepted, Refused> {
        self.accept_with(batch, None)
    }

    /// Returns the header of a compressed batch that needs no more than a scan, if that finds nothing unusual.
    pub fn scannable(&self, batch: &[u8]) -> Option<RecordBatchHeader> {
        batch::parse_header(batch).ok().filter(|header| {
            is_compressed(header)
                && header.size_in_bytes() <= self.config.max_message_bytes
                && header.delete_horizon_ms().is_none()
                && self.target_encoding(header).is_none()
                && !self.checks_schemas()
        })
    }

    /// Returns true if [`Self::accept_scanned`] decides about a batch with this result.
    pub fn is_settled_by(&self, header: &RecordBatchHeader, found: &Scan) -> bool {
        !self.may_hold_faults(header, found)
    }

    /// Does what [`Self::accept`] does for a [scannable](Self::scannable) batch, without decompressing it again.
    ///
    /// # Errors
    /// Returns the batch if its records need a closer look.
    pub fn accept_scanned(&self, batch: BytesMut, found: Scan) -> Result<Result<Accepted, Refused>, BytesMut> {
        match self.scannable(&batch) {
            Some(header) if self.is_settled_by(&header, &found) => Ok(self.accept_with(batch, Some(found))),
            _ => Err(batch),
        }
    }

    fn accept_with(&self, mut batch: BytesMut, scanned: Option<Scan>) -> Result<Accepted, Refused> {
        let Checked { mut header, plain, encoding } = match self.check(&mut batch, scanned) {
            Ok(checked) => checked,
            Err(mut refused) => {
                if let Some(unregistered) = &mut refused.unregistered {
                    unregistered.batch = batch;
                }
                return Err(refused);
            }
        };
        let (expected, found) = (header.size_in_bytes(), batch.len());
        if expected != found {
            let message = format!("expected exactly one record batch of {expected} bytes, found {found} bytes");
            return Err(Refused::new(ErrorCode::InvalidRecord, message));
        }
        if let Some(encoding) = encoding {
            batch = recompress(&header, &batch, plain.as_deref(), encoding)?;
            header = batch::parse_header(&batch)?;
        }
        self.check_size(&header)?;
        Ok(Accepted { header, batch })
    }

    /// True if the records must be read. Those that this node has made are read only to find their keys.
    fn reads_records(&self) -> bool {
        !self.own || self.config.compacted
    }

    /// True if the producer set the `LogAppendTime` attribute in a topic of this timestamp type: only the broker may
    /// set it.
    fn claims_log_append_time(&self, header: &RecordBatchHeader) -> bool {
        !self.own && !self.checks_timestamps() && header.is_log_append_time()
    }

    fn checks_schemas(&self) -> bool {
        !self.own && self.config.validates_schemas()
    }

    fn checks_timestamps(&self) -> bool {
        !self.own && self.config.message_timestamp_type == TimestampType::CreateTime
    }

    /// True if the timestamp is -1 (none), or within `message.timestamp.before.max.ms` and
    /// `message.timestamp.after.max.ms`.
    fn is_timely(&self, timestamp: i64) -> bool {
        timestamp == -1 || self.is_within_bounds(timestamp)
    }

    fn is_within_bounds(&self, timestamp: i64) -> bool {
        let early = self.now_ms.saturating_sub(timestamp) > self.config.message_timestamp_before_max_ms;
        let late = timestamp.saturating_sub(self.now_ms) > self.config.message_timestamp_after_max_ms;
        !(early || late)
    }

    fn check_size(&self, header: &RecordBatchHeader) -> Result<(), Refused> {
        let (size, max) = (header.size_in_bytes(), self.config.max_message_bytes);
        if size > max {
            return Err(BatchError::TooLarge { size, max }.into());
        }
        if size as u64 > self.config.segment_bytes {
            let message =
                format!("batch has {size} bytes, which is more than segment.bytes: {}", self.config.segment_bytes);
            return Err(Refused::new(ErrorCode::RecordListTooLarge, message));
        }
        Ok(())
    }

    fn check_decompressed_size(&self, header: &RecordBatchHeader, size: usize) -> Result<(), Refused> {
        let max = self.config.max_decompressed_message_bytes;
        if size > max && is_compressed(header) && !self.own {
            let message =
                format!("a record has {size} bytes after decompression, but max.decompressed.message.bytes is {max}");
            return Err(Refused::new(ErrorCode::InvalidRecord, message));
        }
        Ok(())
    }

    /// Checks the first batch of `bytes` and, unless they are `scanned`, its records.
    fn check(&self, bytes: &mut [u8], scanned: Option<Scan>) -> Result<Checked, Refused> {
        let max_bytes = self.config.max_message_bytes;
        let mut header =
            if self.own { batch::validate_own(bytes, max_bytes) } else { batch::validate(bytes, max_bytes) }?;
        if self.checks_timestamps() && header.max_timestamp < -1 {
            let message = format!("timestamp {} is negative", header.max_timestamp);
            return Err(Refused::new(ErrorCode::InvalidTimestamp, message));
        }
        let batch = &mut bytes[..header.size_in_bytes()];
        if !self.own && compression::has_dependent_blocks(header.compression()?, &batch[batch::HEADER_LEN..]) {
            let message = "the lz4 frame has dependent blocks, which Kafka's consumer cannot read";
            return Err(Refused::new(ErrorCode::InvalidRecord, message));
        }
        if self.checks_timestamps() && header.is_log_append_time() {
            // In a topic of type `CreateTime`, the producer's timestamps count even if it set this attribute, as in
            // Kafka.
            batch::clear_log_append_time(batch);
            header = batch::parse_header(batch)?;
        }
        if !self.own && header.delete_horizon_ms().is_some() {
            // The first compaction would remove its tombstones.
            batch::clear_delete_horizon(batch);
            header = batch::parse_header(batch)?;
        }
        let mut encoding = self.target_encoding(&header);
        let (found, plain) = match scanned {
            Some(found) => {
                self.check_decompressed_size(&header, found.largest)?;
                (found, None)
            }
            None if !self.reads_records() && encoding.is_none() => {
                return Ok(Checked { header, plain: None, encoding });
            }
            None => self.read_records(&header, batch, &mut encoding)?,
        };
        // Some clients (sarama) leave out the max timestamp, but searches by time need it.
        let latest = found.latest.max(-1);
        if self.checks_timestamps() && latest != header.max_timestamp {
            batch::set_max_timestamp(batch, latest);
            header = batch::parse_header(batch)?;
        }
        Ok(Checked { header, plain, encoding })
    }

    /// Checks the records of a batch. Also returns them uncompressed, if they are not in the batch like this. If they had to be
    /// numbered, `encoding` says how they must be written again.
    fn read_records(
        &self,
        header: &RecordBatchHeader,
        batch: &[u8],
        encoding: &mut Option<Encoding>,
    ) -> Result<(Scan, Option<Vec<u8>>), Refused> {
        let mut body = batch::plain_body(header, batch, compression::DECOMPRESSED_BYTES_MAX)?;
        let mut scanned = scan(&body, header.record_count, header.base_timestamp);
        // Looked for only in batches that would be refused, so that all others cost nothing more.
        if scanned.is_err()
            && let Some(numbered) = number_records(&body)
        {
            scanned = scan(&numbered, header.record_count, header.base_timestamp);
            body = Cow::Owned(numbered);
            encoding.get_or_insert(Encoding { codec: header.compression()?, level: None });
        }
        let found = scanned?;
        self.check_decompressed_size(header, found.largest)?;
        if self.may_hold_faults(header, &found) {
            self.check_records(header, &body)?;
        }
        let plain = match body {
            Cow::Owned(plain) => Some(plain),
            Cow::Borrowed(_) => None,
        };
        Ok((found, plain))
    }

    /// True if the topic may refuse some of the records, so that each must be checked.
    fn may_hold_faults(&self, header: &RecordBatchHeader, found: &Scan) -> bool {
        let timely = || self.is_within_bounds(found.earliest) && self.is_within_bounds(found.latest);
        (self.config.compacted && found.keyless)
            || (self.checks_timestamps() && !timely())
            || self.checks_schemas()
            || self.claims_log_append_time(header)
    }

    /// Checks each record: a key if the topic is compacted, a timestamp within the topic's bounds, registered schemas.
    fn check_records(&self, header: &RecordBatchHeader, body: &[u8]) -> Result<(), Refused> {
        let schemas = self.checks_schemas().then(|| SchemaCheck::new(self.config, self.topic, self.schemas));
        let (mut at, mut faults, mut bad_timestamp) = (0, 0, false);
        let (mut errors, mut unregistered) = (Vec::new(), Some(Unregistered::default()));
        batch::for_each_plain(header, body, |record| {
            if let Some(fault) = self.fault(header, record, schemas) {
                bad_timestamp |= matches!(fault, Fault::Untimely | Fault::LogAppendTime);
                unregistered = unregistered.take().and_then(|known| known.with(fault));
                faults += 1;
                if errors.len() < RECORD_ERRORS_MAX {
                    errors.push(RecordError { batch_index: at, message: self.describe(fault, record, schemas) });
                }
            }
            at += 1;
        })?;
        if faults == 0 {
            return Ok(());
        }
        let (code, message) = if bad_timestamp {
            let message = "One or more records have been rejected due to invalid timestamp".to_owned();
            (ErrorCode::InvalidTimestamp, message)
        } else {
            let message = format!("One or more records have been rejected due to {faults} record errors in total");
            (ErrorCode::InvalidRecord, message)
        };
        // The caller puts the batch into `unregistered`.
        Err(Refused { code, message, record_errors: errors, unregistered })
    }

    /// Returns what is wrong with a record.
    fn fault(
        &self,
        header: &RecordBatchHeader,
        record: &Record<'_>,
        schemas: Option<SchemaCheck<'_>>,
    ) -> Option<Fault> {
        if self.config.compacted && record.key.is_none() {
            return Some(Fault::NoKey);
        }
        if self.checks_timestamps() && !self.is_timely(record.timestamp) {
            return Some(Fault::Untimely);
        }
        if self.claims_log_append_time(header) {
            return Some(Fault::LogAppendTime);
        }
        schemas?.fault(record).map(Fault::Schema)
    }

    /// Says what is wrong with a record.
    fn describe(&self, fault: Fault, record: &Record<'_>, schemas: Option<SchemaCheck<'_>>) -> String {
        match fault {
            Fault::NoKey => {
                let place = format!("{}-{}", self.topic, self.partition);
                format!("Compacted topic cannot accept message without key in topic partition {place}.")
            }
            Fault::Untimely => {
                let from = self.now_ms.saturating_sub(self.config.message_timestamp_before_max_ms);
                let to = self.now_ms.saturating_add(self.config.message_timestamp_after_max_ms);
                let (time, offset) = (record.timestamp, record.offset);
                format!(
                    "Timestamp {time} of message with offset {offset} is out of range. The timestamp should be within [{from}, {to}]"
                )
            }
            Fault::LogAppendTime => "Producer should not set timestamp type to LogAppendTime.".to_owned(),
            Fault::Schema(fault) => schemas.map(|schemas| schemas.describe(fault)).unwrap_or_default(),
        }
    }
}

fn is_compressed(header: &RecordBatchHeader) -> bool {
    header.compression().is_ok_and(|codec| codec != Compression::None)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::ids::{LeaderEpoch, Offset, ProducerEpoch, ProducerId};
    use crate::log::batch::BatchBuilder;
    use proptest::prelude::*;

    const NOW: i64 = 1_700_000_000_000;
    const CODECS: [Compression; 5] =
        [Compression::None, Compression::Gzip, Compression::Snappy, Compression::Lz4, Compression::Zstd];

    fn intake(config: &LogConfig) -> Intake<'_> {
        Intake { config, topic: "t", partition: 3, now_ms: NOW, own: false, schemas: None }
    }

    /// Key, value, and age in milliseconds relative to [`NOW`].
    type Sent<'a> = (Option<&'a [u8]>, &'a [u8], i64);

    fn built(codec: Compression, records: &[Sent<'_>]) -> BytesMut {
        let producer = (ProducerId(7), ProducerEpoch(1), 40);
        let mut builder = BatchBuilder::default().compression(codec).producer(producer.0, producer.1, producer.2);
        for (key, value, before) in records {
            builder.push(NOW - before, *key, Some(value));
        }
        BytesMut::from(&builder.build(Offset(0), LeaderEpoch(-1))[..])
    }

    fn encoding(codec: Compression) -> LogConfig {
        LogConfig { compression: Some(Encoding { codec, level: None }), ..LogConfig::default() }
    }

    proptest! {
        #[test]
        fn arbitrary_bytes_do_not_panic(bytes in prop::collection::vec(any::<u8>(), 0..200), to in 0..5_usize) {
            let config = LogConfig { compacted: true, ..encoding(CODECS[to]) };
            let _ = intake(&config).is_heavy(&bytes);
            let _ = intake(&config).accept(BytesMut::from(&bytes[..]));
        }

        #[test]
        fn damaged_records_with_a_right_checksum_do_not_panic(
            from in 0..5_usize, to in 0..5_usize, at in 0..400_usize, bytes in prop::collection::vec(any::<u8>(), 1..9),
        ) {
            let mut sent = built(CODECS[from], &[(Some(b"k"), &[7; 300], 0), (None, b"v", 5)]);
            let at = batch::HEADER_LEN + at % (sent.len() - batch::HEADER_LEN);
            for (to, from) in sent[at..].iter_mut().zip(&bytes) {
                *to = *from;
            }
            batch::write_crc(&mut sent);
            let _ = intake(&encoding(CODECS[to])).accept(sent);
        }
    }

    #[test]
    fn two_batches_are_refused() {
        let one = built(Compression::None, &[(None, b"first", 1)]);
        let sent = BytesMut::from(&[&one[..], &one].concat()[..]);
        let refused = intake(&LogConfig::default()).accept(sent).expect_err("two batches");
        assert_eq!(refused.code, ErrorCode::InvalidRecord, "as Kafka");
        assert!(refused.message.contains(&format!("one record batch of {} bytes", one.len())), "{refused}");
    }

    #[test]
    fn a_recompressed_batch_must_fit_the_limits() {
        let sent = built(Compression::Zstd, &[(None, &[0; 5000], 0)]);
        let plain = LogConfig { max_message_bytes: 4000, ..encoding(Compression::None) };
        assert!(sent.len() < 4000);
        let refused = intake(&plain).accept(sent.clone()).expect_err("larger than the topic takes");
        assert_eq!(refused.code, ErrorCode::MessageTooLarge);
        let segment = LogConfig { segment_bytes: 4000, ..encoding(Compression::None) };
        assert_eq!(intake(&segment).accept(sent.clone()).expect_err("too large").code, ErrorCode::RecordListTooLarge);
        let small = LogConfig { max_message_bytes: 50, ..LogConfig::default() };
        assert_eq!(intake(&small).accept(sent).expect_err("as it came").code, ErrorCode::MessageTooLarge);
    }

    /// Batches with a correct checksum whose records cannot be read, and the expected error messages.
    fn unreadable(codec: Compression) -> Vec<(BytesMut, &'static str)> {
        let good = built(codec, &[(Some(b"k"), b"first", 0), (None, b"second", 0)]);
        let changed = |change: &dyn Fn(&mut BytesMut)| {
            let mut batch = good.clone();
            change(&mut batch);
            batch::write_crc(&mut batch);
            batch
        };
        let counted = |count: i32| {
            changed(&|batch| {
                batch[23..27].copy_from_slice(&(count - 1).to_be_bytes());
                batch[57..61].copy_from_slice(&count.to_be_bytes());
            })
        };
        let mut found = vec![
            (counted(1), "batch has 13 more bytes after its 1 records"),
            (counted(3), "record 3 of 3 cannot be read: a varint is truncated"),
        ];
        if codec == Compression::None {
            let longer = changed(&|batch| batch[batch::HEADER_LEN] += 2);
            found.push((longer, "record 1 of 2 cannot be read: it has more bytes"));
        } else {
            found.push((changed(&|batch| batch[batch::HEADER_LEN..].fill(0xee)), "failed to decompress records"));
        }
        found
    }

    #[test]
    fn unreadable_records_are_refused() {
        let config = LogConfig::default();
        for codec in CODECS {
            for (sent, expected) in unreadable(codec) {
                let refused = intake(&config).accept(sent.clone()).expect_err(expected);
                assert_eq!((refused.code, refused.record_errors.len()), (ErrorCode::InvalidRecord, 0), "as Kafka");
                assert!(refused.message.starts_with(expected), "{codec:?}: {refused}");
                let compressed = codec != Compression::None;
                assert_eq!(intake(&config).is_heavy(&sent), compressed);
            }
        }
    }

    #[test]
    fn lz4_with_dependent_blocks_is_refused() {
        let plain = built(Compression::None, &[(None, b"a", 0)]);
        for (mode, expected) in
            [(lz4::BlockMode::Independent, None), (lz4::BlockMode::Linked, Some(ErrorCode::InvalidRecord))]
        {
            let header = built(Compression::Lz4, &[(None, b"a", 0)])[..batch::HEADER_LEN].to_vec();
            let mut encoder = lz4::EncoderBuilder::new().block_mode(mode).build(header).expect("an encoder");
            std::io::Write::write_all(&mut encoder, &plain[batch::HEADER_LEN..]).expect("to memory");
            let mut sent = BytesMut::from(&encoder.finish().0[..]);
            let length = (sent.len() - batch::LENGTH_END) as i32;
            sent[8..batch::LENGTH_END].copy_from_slice(&length.to_be_bytes());
            batch::write_crc(&mut sent);
            assert_eq!(intake(&LogConfig::default()).accept(sent).err().map(|refused| refused.code), expected);
        }
    }

    #[test]
    fn an_unlikely_count_of_records_is_checked() {
        let mut sent = built(Compression::Gzip, &[(None, b"a", 0)]);
        sent[23..27].copy_from_slice(&(i32::MAX - 1).to_be_bytes());
        sent[57..61].copy_from_slice(&i32::MAX.to_be_bytes());
        batch::write_crc(&mut sent);
        let refused = intake(&LogConfig::default()).accept(sent).expect_err("it has 1 record");
        assert_eq!(refused.code, ErrorCode::InvalidRecord);
    }

    #[test]
    fn a_producer_cannot_set_a_delete_horizon() {
        let plain = built(Compression::Gzip, &[(None, b"a", 0)]);
        let mut sent = plain.clone();
        sent[22] |= 0x40;
        batch::write_crc(&mut sent);
        assert_eq!(intake(&LogConfig::default()).accept(sent).expect("taken").batch, plain);
    }

    #[test]
    fn very_many_records_are_heavy() {
        let mut sent = built(Compression::None, &[(None, b"a", 0)]);
        assert!(!intake(&LogConfig::default()).is_heavy(&sent));
        sent[57..61].copy_from_slice(&(RECORDS_IN_CALL_MAX + 1).to_be_bytes());
        assert!(intake(&LogConfig::default()).is_heavy(&sent));
    }

    #[test]
    fn the_topic_decides_whose_timestamps_count() {
        for codec in CODECS {
            let mut sent = built(codec, &[(None, b"a", 9), (None, b"b", 4)]);
            sent[22] |= 0x08;
            batch::write_crc(&mut sent);
            let accepted = intake(&LogConfig::default()).accept(sent.clone()).expect("taken");
            assert!(!accepted.header.is_log_append_time());
            batch::check_crc(&accepted.header, &accepted.batch).expect("its CRC is right");
            let times = batch::record_times(&accepted.header, &accepted.batch).expect("records");
            assert_eq!(times, [(Offset(0), NOW - 9), (Offset(1), NOW - 4)]);
            let stamping = LogConfig { message_timestamp_type: TimestampType::LogAppendTime, ..LogConfig::default() };
            let refused = intake(&stamping).accept(sent).expect_err("only the broker can say so");
            assert_eq!((refused.code, refused.record_errors.len()), (ErrorCode::InvalidTimestamp, 2));
        }
    }

    /// A batch as KafkaEx sends it up to 0.13: each record says that its offset is that of the batch.
    fn without_numbers(codec: Compression, timestamp: i64, values: &[String]) -> BytesMut {
        let alone = |value: &String| {
            let mut builder = BatchBuilder::default();
            builder.push(timestamp, Some(b"k"), Some(value.as_bytes())).build(Offset(0), LeaderEpoch(-1))
        };
        let records: Vec<u8> = values.iter().flat_map(|value| alone(value).split_off(batch::HEADER_LEN)).collect();
        let (mut first, count) = (alone(&values[0]), values.len() as i32);
        first[23..27].copy_from_slice(&(count - 1).to_be_bytes());
        first[57..61].copy_from_slice(&count.to_be_bytes());
        let header = batch::parse_header(&first).expect("a header");
        recompress(&header, &first, Some(&records), Encoding { codec, level: None }).expect("compressed")
    }

    #[test]
    fn records_are_numbered_if_the_producer_has_not() {
        // From the 64th on, an offset takes two bytes.
        let values: Vec<String> = (0..100).map(|n| format!("value {n}")).collect();
        let check = |config: &LogConfig, sent: BytesMut, codec: Compression, timestamp: i64| {
            let Accepted { header, batch } = intake(config).accept(sent).expect("taken");
            batch::check_crc(&header, &batch).expect("its CRC is right");
            assert_eq!((header.size_in_bytes(), header.compression()), (batch.len(), Ok(codec)));
            let (mut read, key) = (Vec::new(), Some(&b"k"[..]));
            batch::for_each_as_stored(&header, &batch, 1 << 20, |record| {
                assert_eq!((record.timestamp, record.key), (timestamp, key));
                read.push((record.offset.0, String::from_utf8_lossy(record.value.expect("a value")).into_owned()));
            })
            .expect("readable");
            assert_eq!(read, (0..).zip(values.clone()).collect::<Vec<_>>(), "{codec:?}");
        };
        let config = LogConfig::default();
        for codec in CODECS {
            check(&config, without_numbers(codec, NOW, &values), codec, NOW);
            check(&encoding(Compression::None), without_numbers(codec, -1, &values), Compression::None, -1);
        }
        // Earlier releases stored such batches. Readers number their records, unless some are missing.
        let stored = without_numbers(Compression::Gzip, NOW, &values);
        let header = batch::parse_header(&stored).expect("a header");
        assert_eq!(batch::record_times(&header, &stored), Ok((0..100).map(|at| (Offset(at), NOW)).collect()));
        assert!(batch::record_times(&RecordBatchHeader { last_offset_delta: 100, ..header }, &stored).is_err());
    }

    #[test]
    fn a_compressed_record_must_not_exceed_its_limit() {
        let config = LogConfig { max_decompressed_message_bytes: 1000, ..LogConfig::default() };
        let code = |codec, bytes| {
            let values = ["a".repeat(900), "b".repeat(bytes), "c".repeat(900)];
            intake(&config).accept(without_numbers(codec, NOW, &values)).err().map(|refused| refused.code)
        };
        assert_eq!(code(Compression::Zstd, 900), None, "the limit is not that of the batch");
        assert_eq!(code(Compression::Zstd, 1001), Some(ErrorCode::InvalidRecord));
        assert_eq!(code(Compression::None, 1001), None);
    }

    #[test]
    fn records_with_wrong_numbers_are_refused() {
        let mut sent = without_numbers(Compression::None, NOW, &["a".to_owned(), "b".to_owned(), "c".to_owned()]);
        let record_bytes = (sent.len() - batch::HEADER_LEN) / 3;
        // The last record: length, attributes, timestamp, offset 2.
        let at = sent.len() - record_bytes + 3;
        sent[at] = 4;
        batch::write_crc(&mut sent);
        let refused = intake(&LogConfig::default()).accept(sent).expect_err("the offsets are 0, 0 and 2");
        assert_eq!(refused.code, ErrorCode::InvalidRecord);
        assert!(refused.message.ends_with("its offset delta is not consecutive"), "{refused}");
    }

    #[test]
    fn the_number_of_record_errors_is_limited() {
        let config = LogConfig { compacted: true, ..LogConfig::default() };
        let keyless: Sent<'_> = (None, b"", 0);
        let refused = intake(&config).accept(built(Compression::None, &[keyless; 5000])).expect_err("no keys");
        assert_eq!(refused.record_errors.len(), RECORD_ERRORS_MAX);
        assert!(refused.message.contains("5000 record errors"), "{refused}");
    }

    #[test]
    fn bombs_are_refused() {
        let bomb = vec![0; compression::DECOMPRESSED_BYTES_MAX];
        let sent = built(Compression::Zstd, &[(None, &bomb, 0)]);
        assert!(sent.len() < 100_000, "{}", sent.len());
        let refused = intake(&encoding(Compression::Lz4)).accept(sent).expect_err("refused");
        assert!(refused.message.contains("uncompressed"), "{refused}");
        assert_eq!(refused.code, ErrorCode::MessageTooLarge, "a producer may send smaller batches");
    }

    #[test]
    fn every_records_timestamp_is_checked() {
        let config = LogConfig {
            message_timestamp_before_max_ms: 1000,
            message_timestamp_after_max_ms: 50,
            ..LogConfig::default()
        };
        for codec in CODECS {
            let sent = built(codec, &[(None, b"a", 0), (None, b"b", 1001), (None, b"c", 1000), (None, b"d", -51)]);
            let refused = intake(&config).accept(sent.clone()).expect_err("two are out of bounds");
            assert_eq!(refused.code, ErrorCode::InvalidTimestamp);
            assert_eq!(refused.record_errors.iter().map(|e| e.batch_index).collect::<Vec<_>>(), [1, 3]);
            assert_eq!(intake(&config).is_heavy(&sent), codec != Compression::None);
            let good = built(codec, &[(None, b"c", 1000), (None, b"d", -50)]);
            intake(&config).accept(good).expect("at the bounds");
            let stamped = LogConfig { message_timestamp_type: TimestampType::LogAppendTime, ..config.clone() };
            intake(&stamped).accept(sent).expect("the broker's time counts");
        }
        let late = built(Compression::None, &[(None, b"late", -3_600_001), (None, b"in time", -3_600_000)]);
        let refused = intake(&LogConfig::default()).accept(late).expect_err("one is too late");
        assert_eq!(refused.record_errors.len(), 1);
        assert!(refused.record_errors[0].message.starts_with("Timestamp 1700003600001 of message with offset 0"));
    }

    #[test]
    fn a_negative_max_timestamp_is_refused() {
        let mut sent = built(Compression::None, &[(None, b"a", 0)]);
        batch::set_max_timestamp(&mut sent, -2);
        let refused = intake(&LogConfig::default()).accept(sent.clone()).expect_err("only -1 means none");
        assert_eq!(refused.code, ErrorCode::InvalidTimestamp);
        let stamped = LogConfig { message_timestamp_type: TimestampType::LogAppendTime, ..LogConfig::default() };
        intake(&stamped).accept(sent).expect("the broker's time counts");
    }

    #[test]
    fn records_without_a_key_are_named() {
        let config = LogConfig { compacted: true, ..LogConfig::default() };
        for codec in CODECS {
            let sent = built(codec, &[(Some(b"k"), b"a", 0), (None, b"b", 0), (None, b"c", 0)]);
            let refused = intake(&config).accept(sent).expect_err("two without a key");
            assert_eq!(refused.code, ErrorCode::InvalidRecord);
            assert_eq!(refused.record_errors.iter().map(|e| e.batch_index).collect::<Vec<_>>(), [1, 2]);
        }
    }

    #[test]
    fn a_missing_max_timestamp_is_filled_in() {
        for codec in CODECS {
            let mut sent = built(codec, &[(None, b"a", 9), (None, b"b", 4)]);
            batch::set_max_timestamp(&mut sent, -1);
            let accepted = intake(&LogConfig::default()).accept(sent).expect("taken");
            assert_eq!(accepted.header.max_timestamp, NOW - 4);
        }
    }
}
