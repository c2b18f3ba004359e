//! The content of files as JSON: for each batch, entry or frame an object on a line of its own, which names the file.

use super::super::batch_reader::{BatchReader, Next};
use super::{Dump, Options, journal, segment};
use crate::internal_records::record as internal_record;
use crate::json_records::text_or_hex;
use crate::log::{Kind, kind_of};
use bytes::Bytes;
use coreline_cluster::controller::raft_log::{decode_snapshot, replay};
use coreline_cluster::controller::raft_wire::entry_records;
use coreline_cluster::controller::records::decode_records;
use coreline_formats::cold::Gather;
use coreline_formats::ids::Offset;
use coreline_formats::log::batch::{self, Record, RecordBatchHeader};
use coreline_formats::log::compression::DECOMPRESSED_BYTES_MAX;
use coreline_formats::log::index::{OffsetEntry, TimeEntry, valid_offset_index, valid_time_index};
use coreline_formats::log::leader_epochs::LeaderEpochs;
use coreline_formats::log::log_start;
use coreline_formats::log::partition_metadata;
use coreline_formats::log::producer_state::snapshot_entries;
use coreline_formats::log::segment::{FileKind, file_name};
use coreline_formats::log::txn_index;
use serde_json::{Map, Value, json};
use std::fs;
use std::io::{self, Write};
use std::path::Path;

/// Prints one file, and adds its defects to `problems`.
pub(in crate::log) fn file(
    path: &Path,
    options: &Options,
    out: &mut impl Write,
    problems: &mut Vec<String>,
) -> io::Result<()> {
    let kind = kind_of(path);
    if let Some(Kind::Partition(_, FileKind::Log)) = kind {
        return batches(path, &mut Dump { options, out, problems });
    }
    // The other files are small: what is wrong with them is found as for the output as text.
    super::file(path, options, &mut io::sink(), problems)?;
    let bytes = Bytes::from(fs::read(path)?);
    let items = match kind {
        Some(Kind::Partition(base, kind)) if options.with_index_entries() => of_partition(path, base, kind, &bytes)?,
        Some(Kind::Journal) => of_journal(&bytes),
        Some(Kind::Placement) => super::placements::items(&bytes),
        Some(Kind::MetadataLog) => of_metadata_log(&bytes),
        Some(Kind::MetadataSnapshot) => decode_snapshot(bytes).map_or_else(
            |_| Vec::new(),
            |found| vec![json!({ "index": found.index, "term": found.term, "records": metadata(found.records) })],
        ),
        Some(kind) => of_checkpoint(kind, &String::from_utf8_lossy(&bytes)),
        None => Vec::new(),
    };
    items.into_iter().try_for_each(|item| put(path, item, out))
}

/// Writes a line.
fn put(path: &Path, mut item: Value, out: &mut dyn Write) -> io::Result<()> {
    item["file"] = path.display().to_string().into();
    writeln!(out, "{item}")
}

fn batches(path: &Path, dump: &mut Dump<'_>) -> io::Result<()> {
    let max = dump.options.max_bytes.unwrap_or(u64::MAX);
    let mut reader = BatchReader::open(path)?;
    loop {
        match reader.next()? {
            Next::Batch { position, bytes, .. } if position + bytes.len() as u64 > max => return Ok(()),
            Next::Batch { header, position, bytes } => put(path, of_batch(&header, position, &bytes, dump), dump.out)?,
            Next::End | Next::Padding { .. } => return Ok(()),
            Next::Invalid { position, why, .. } => {
                if position < max {
                    dump.problems.push(format!("byte {position}: {why}"));
                }
                return Ok(());
            }
        }
    }
}

fn of_batch(
    header: &RecordBatchHeader,
    position: u64,
    bytes: &[u8],
    Dump { options, problems, .. }: &mut Dump<'_>,
) -> Value {
    let valid = batch::check_crc(header, bytes);
    let mut fields: Map<String, Value> = [
        ("position", json!(position)),
        ("size", json!(header.size_in_bytes())),
        ("base_offset", json!(header.base_offset.0)),
        ("last_offset", json!(header.last_offset().0)),
        ("count", json!(header.record_count)),
        ("leader_epoch", json!(header.partition_leader_epoch.0)),
        ("producer_id", json!(header.producer_id.0)),
        ("producer_epoch", json!(header.producer_epoch.0)),
        ("base_sequence", json!(header.base_sequence)),
        ("last_sequence", json!(header.last_sequence())),
        ("transactional", json!(header.is_transactional())),
        ("control", json!(header.is_control())),
        ("delete_horizon_ms", json!(header.delete_horizon_ms())),
        ("timestamp_type", json!(segment::timestamp_type(header))),
        ("max_timestamp", json!(header.max_timestamp)),
        ("compression", json!(header.compression().ok().map(segment::codec_name))),
        ("crc", json!(header.crc)),
        ("valid", json!(valid.is_ok())),
    ]
    .into_iter()
    .map(|(name, value)| (name.to_owned(), value))
    .gather();
    if let Err(e) = valid {
        problems.push(format!("byte {position}: {e}"));
    }
    if options.with_records() {
        let mut records = Vec::new();
        let read = batch::for_each_as_stored(header, bytes, DECOMPRESSED_BYTES_MAX, |record| {
            records.push(of_record(header, record, options));
        });
        if let Err(e) = read {
            problems.push(format!("batch at byte {position}: {e}"));
        }
        fields.insert("records".to_owned(), records.into());
    }
    fields.into()
}

fn of_record(header: &RecordBatchHeader, record: &Record<'_>, options: &Options) -> Value {
    let mut found = json!({ "offset": record.offset.0, "timestamp": record.timestamp });
    if header.is_control() {
        found["marker"] = segment::marker(record).into();
        return found;
    }
    if !options.with_data() {
        let size = |field: Option<&[u8]>| field.map(<[u8]>::len);
        (found["key_size"], found["value_size"]) = (json!(size(record.key)), json!(size(record.value)));
        return found;
    }
    let decoded = match (options.internal_topic(), record.key) {
        (Some(topic), Some(key)) => internal_record(topic, key, record.value, true).ok(),
        _ => None,
    };
    let text = |decoder: Option<super::Decoder>, field: Option<&[u8]>| match (decoder, field) {
        (Some(decoder), Some(field)) => Value::from(decoder.text(field)),
        _ => text_or_hex(field),
    };
    // What `internal_record` returns is JSON already.
    let parse = |text: &str| serde_json::from_str::<Value>(text).unwrap_or_else(|_| text.into());
    (found["key"], found["value"]) = match decoded {
        Some(decoded) => (parse(&decoded.key), decoded.value.map_or(Value::Null, |(_, value)| parse(&value))),
        None => (text(options.key_decoder_class, record.key), text(options.value_decoder_class, record.value)),
    };
    found
}

/// Returns the entries of an index, or of a snapshot of the producers.
fn of_partition(path: &Path, base: i64, kind: FileKind, bytes: &[u8]) -> io::Result<Vec<Value>> {
    Ok(match kind {
        FileKind::OffsetIndex => {
            let log_bytes = fs::metadata(path.with_file_name(file_name(base, FileKind::Log)))?.len();
            let valid = &bytes[..valid_offset_index(bytes, base, log_bytes)];
            let entries = (0..).map_while(|n| OffsetEntry::get(valid, base, n));
            entries.map(|entry| json!({ "offset": entry.offset, "position": entry.position })).collect()
        }
        FileKind::TimeIndex => {
            let valid = &bytes[..valid_time_index(bytes, base)];
            let entries = (0..).map_while(|n| TimeEntry::get(valid, base, n));
            entries.map(|entry| json!({ "timestamp": entry.timestamp, "offset": entry.offset })).collect()
        }
        FileKind::TxnIndex => {
            let entry = |txn: &txn_index::AbortedTxn| {
                json!({ "producer_id": txn.producer_id.0, "first_offset": txn.first_offset.0,
                    "last_offset": txn.last_offset.0, "last_stable_offset": txn.last_stable_offset.0 })
            };
            txn_index::decode(bytes, Offset(base)).0.iter().map(entry).collect()
        }
        FileKind::Snapshot => snapshot_entries(bytes)
            .unwrap_or_default()
            .iter()
            .map(|entry| {
                json!({ "producer_id": entry.id.0, "producer_epoch": entry.epoch.0,
                    "coordinator_epoch": entry.coordinator_epoch, "last_timestamp": entry.last_timestamp,
                    "last_sequence": entry.batch.last_sequence, "last_offset": entry.batch.last_offset.0,
                    "transaction_first_offset": entry.current_txn_first_offset.map(|offset| offset.0) })
            })
            .collect(),
        FileKind::Log => Vec::new(),
    })
}

fn of_journal(bytes: &Bytes) -> Vec<Value> {
    let frames = journal::frames(bytes).0.into_iter().map(|(position, header, entries)| {
        let entries: Vec<String> = entries.iter().map(journal::entry_text).collect();
        json!({ "position": position, "lap": journal::lap_text(header.lap), "sequence": header.sequence,
            "size": header.encoded_len(), "entries": entries })
    });
    frames.collect()
}

fn of_metadata_log(bytes: &Bytes) -> Vec<Value> {
    let entries = replay(bytes).map(|found| found.entries).unwrap_or_default().into_iter().map(|entry| {
        json!({ "index": entry.index, "term": entry.term, "type": format!("{:?}", entry.entry_type),
            "records": metadata(entry_records(&entry).unwrap_or_default()) })
    });
    entries.collect()
}

/// Returns metadata records as the output as text has them.
fn metadata(records: Bytes) -> Vec<String> {
    decode_records(records)
        .unwrap_or_default()
        .into_iter()
        .map(|record| format!("{:?}", record.without_password()))
        .collect()
}

fn of_checkpoint(kind: Kind, text: &str) -> Vec<Value> {
    match kind {
        Kind::LeaderEpochs => {
            let epochs = LeaderEpochs::decode(text).unwrap_or_default();
            epochs.entries().iter().map(|e| json!({ "epoch": e.epoch.0, "start_offset": e.start.0 })).collect()
        }
        Kind::TopicId => {
            let id = partition_metadata::decode(text).map(partition_metadata::encode_id);
            id.map(|id| json!({ "topic_id": id })).into_iter().collect()
        }
        Kind::LogStart => {
            log_start::decode(text).map(|start| json!({ "log_start_offset": start })).into_iter().collect()
        }
        _ => Vec::new(),
    }
}
