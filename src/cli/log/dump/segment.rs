//! Segments: a line for each batch and for each record, as Kafka's dump-log prints them.

use super::super::batch_reader::{BatchReader, Next};
use super::Dump;
use super::{Decoder, Options};
use crate::internal_records::{InternalTopic, Undecoded, record as internal_record};
use coreline_formats::log::batch::{self, Compression, Record, RecordBatchHeader};
use coreline_formats::log::compression::DECOMPRESSED_BYTES_MAX;
use std::io;
use std::path::Path;

pub(super) fn print(path: &Path, base: i64, dump: &mut Dump<'_>) -> io::Result<()> {
    writeln!(dump.out, "Log starting offset: {base}")?;
    let max = dump.options.max_bytes.unwrap_or(u64::MAX);
    let mut reader = BatchReader::open(path)?;
    loop {
        match reader.next()? {
            Next::Batch { position, bytes, .. } if position + bytes.len() as u64 > max => return Ok(()),
            Next::Batch { header, position, bytes } => print_batch(&header, position, &bytes, dump)?,
            Next::End => return Ok(()),
            Next::Padding { position, .. } | Next::Invalid { position, .. } if position >= max => return Ok(()),
            Next::Padding { position, bytes } => {
                writeln!(dump.out, "Found {bytes} bytes of padding at byte {position}")?;
                return Ok(());
            }
            Next::Invalid { position, bytes, why } => {
                let name = path.file_name().unwrap_or_default().to_string_lossy();
                writeln!(dump.out, "Found {bytes} invalid bytes at the end of {name}")?;
                dump.problems.push(format!("byte {position}: {why}"));
                return Ok(());
            }
        }
    }
}

pub(super) const fn timestamp_type(header: &RecordBatchHeader) -> &'static str {
    if header.is_log_append_time() { "LogAppendTime" } else { "CreateTime" }
}

pub(super) const fn codec_name(codec: Compression) -> &'static str {
    match codec {
        Compression::None => "none",
        Compression::Gzip => "gzip",
        Compression::Snappy => "snappy",
        Compression::Lz4 => "lz4",
        Compression::Zstd => "zstd",
    }
}

/// Prints a batch, and its records if the arguments ask for them.
pub(super) fn print_batch(
    header: &RecordBatchHeader,
    position: u64,
    bytes: &[u8],
    dump: &mut Dump<'_>,
) -> io::Result<()> {
    let valid = batch::check_crc(header, bytes);
    let horizon = match header.delete_horizon_ms() {
        None => "OptionalLong.empty".to_owned(),
        Some(time) => format!("OptionalLong[{time}]"),
    };
    writeln!(
        dump.out,
        "baseOffset: {} lastOffset: {} count: {} baseSequence: {} lastSequence: {} producerId: {} producerEpoch: {} \
         partitionLeaderEpoch: {} isTransactional: {} isControl: {} deleteHorizonMs: {horizon} position: {position} \
         {}: {} size: {} magic: 2 compresscodec: {} crc: {} isvalid: {}",
        header.base_offset,
        header.last_offset(),
        header.record_count,
        header.base_sequence,
        header.last_sequence(),
        header.producer_id,
        header.producer_epoch,
        header.partition_leader_epoch,
        header.is_transactional(),
        header.is_control(),
        timestamp_type(header),
        header.max_timestamp,
        header.size_in_bytes(),
        header.compression().map_or_else(|e| e.to_string(), |c| codec_name(c).to_owned()),
        header.crc,
        valid.is_ok(),
    )?;
    if let Err(e) = valid {
        dump.problems.push(format!("byte {position}: {e}"));
    }
    if !dump.options.with_records() {
        return Ok(());
    }
    let mut written = Ok(());
    let read = batch::for_each_as_stored(header, bytes, DECOMPRESSED_BYTES_MAX, |record| {
        if written.is_ok() {
            written = print_record(header, record, dump);
        }
    });
    if let Err(e) = read {
        dump.problems.push(format!("batch at byte {position}: {e}"));
    }
    written
}

fn sequence_of(header: &RecordBatchHeader, record: &Record<'_>) -> i64 {
    if header.base_sequence < 0 {
        return -1;
    }
    let sequence = i64::from(header.base_sequence) + (record.offset.0.wrapping_sub(header.base_offset.0));
    if sequence > i64::from(i32::MAX) { sequence - i64::from(i32::MAX) - 1 } else { sequence }
}

fn print_record(header: &RecordBatchHeader, record: &Record<'_>, dump: &mut Dump<'_>) -> io::Result<()> {
    let size = |field: Option<&[u8]>| field.map_or(-1, |f| f.len() as i64);
    let text = |field: &[u8]| String::from_utf8_lossy(field).into_owned();
    let mut separator = "| ";
    if !dump.options.skip_record_metadata {
        let keys = record.header_keys().unwrap_or_default();
        let keys: Vec<String> = keys.into_iter().map(text).collect();
        write!(
            dump.out,
            "| offset: {} {}: {} keySize: {} valueSize: {} sequence: {} headerKeys: [{}]",
            record.offset,
            timestamp_type(header),
            record.timestamp,
            size(record.key),
            size(record.value),
            sequence_of(header, record),
            keys.join(","),
        )?;
        if header.is_control() {
            write!(dump.out, " {}", marker(record))?;
        }
        separator = " ";
    }
    if dump.options.with_data() && !header.is_control() {
        let (key, payload) = key_and_payload(record, dump.options);
        if let Some(key) = key {
            write!(dump.out, "{separator}key: {key}")?;
        }
        if let Some(payload) = payload {
            write!(dump.out, " payload: {payload}")?;
        }
    }
    writeln!(dump.out)
}

/// Returns the texts of a record's key and value.
fn key_and_payload(record: &Record<'_>, options: &Options) -> (Option<String>, Option<String>) {
    match (options.internal_topic(), record.key) {
        (Some(topic), Some(key)) => internal_key_and_payload(record, topic, key),
        _ => {
            let text = |decoder: Option<Decoder>, field: Option<&[u8]>| {
                field.map(|bytes| decoder.unwrap_or(Decoder::StringDecoder).text(bytes))
            };
            (text(options.key_decoder_class, record.key), text(options.value_decoder_class, record.value))
        }
    }
}

/// Returns the texts of an internal topic's record, as Kafka prints them. Without a payload, the key says why.
fn internal_key_and_payload(record: &Record<'_>, topic: InternalTopic, key: &[u8]) -> (Option<String>, Option<String>) {
    match internal_record(topic, key, record.value, true) {
        Ok(decoded) => {
            let (key, payload) = decoded.key_and_payload();
            (Some(key), Some(payload))
        }
        Err(Undecoded::Type(kind)) => {
            (Some(format!("Unknown record type {kind} at offset {}, skipping.", record.offset)), None)
        }
        Err(Undecoded::Bytes(why)) => (Some(format!("Error at offset {}, skipping. {why}", record.offset)), None),
    }
}

/// Returns the text of a control record. Its key consists of version and type, its value of version and coordinator epoch.
pub(super) fn marker(record: &Record<'_>) -> String {
    let short = |bytes: Option<&[u8]>, at: usize| {
        bytes.and_then(|b| b.get(at..at + 2)).and_then(|b| Some(i16::from_be_bytes(b.try_into().ok()?)))
    };
    let epoch = record.value.and_then(|b| Some(i32::from_be_bytes(b.get(2..6)?.try_into().ok()?)));
    match (short(record.key, 2), epoch) {
        (Some(0), Some(epoch)) => format!("endTxnMarker: ABORT coordinatorEpoch: {epoch}"),
        (Some(1), Some(epoch)) => format!("endTxnMarker: COMMIT coordinatorEpoch: {epoch}"),
        (other, _) => format!("controlType: UNKNOWN({})", other.unwrap_or(-1)),
    }
}
