//! The fuzz targets. Each one accepts any bytes and must not panic. If the bytes can be decoded, encoding and decoding the
//! result again must not change it.
//!
//! Many targets also run on a copy of the input with a correct checksum: otherwise they would hardly ever get past the check.

use crate::{audit, registry, rest, schemas, security, seeds};
use bytes::{Bytes, BytesMut};
use coreline_cluster::controller::ClusterImage;
use coreline_cluster::controller::meta_properties::MetaProperties;
use coreline_cluster::controller::node_messages::{self as messages, NodeRequest, NodeResponse};
use coreline_cluster::controller::raft_log::{SnapshotFile, decode_snapshot, encode_snapshot, group_after, replay};
use coreline_cluster::controller::raft_wire::{decode_message, encode_message};
use coreline_cluster::controller::records::{decode_records, encode_image, encode_records};
use coreline_cluster::disks::placement_file::{Encoder, PlacementFile};
use coreline_config::{
    BrokerConfig, Mistyped, VariableSource, parse_override, read_properties, replace_variables, validate_topic,
};
use coreline_coordinators::groups::records::{GroupMetadataValue, Key, OffsetCommitValue};
use coreline_coordinators::groups::records_consumer::{
    ConsumerGroupCurrentMemberAssignmentValue, ConsumerGroupMemberMetadataValue, ConsumerGroupMetadataValue,
    ConsumerGroupRegularExpressionValue, ConsumerGroupTargetAssignmentMemberValue,
    ConsumerGroupTargetAssignmentMetadataValue,
};
use coreline_coordinators::groups::{Coordinator, Effects, Event, Now, Topic, Topics};
use coreline_formats::Error;
use coreline_formats::ids::{LeaderEpoch, Offset, TopicId};
use coreline_formats::log::append_validation::Intake;
use coreline_formats::log::batch;
use coreline_formats::log::compaction::{
    BatchCleaner, Cleaned, ENTRY_BYTES, KeyReader, KeyStep, OffsetMap, Retention, Step, Transactions,
};
use coreline_formats::log::index::{OffsetEntry, TimeEntry, valid_offset_index, valid_time_index};
use coreline_formats::log::journal::{self, FrameBuilder, decode_frame};
use coreline_formats::log::leader_epochs::LeaderEpochs;
use coreline_formats::log::log_config::LogConfig;
use coreline_formats::log::producer_state::{ExpiryStep, ProducerStates};
use coreline_formats::log::stepped_scan::ScanBuffers;
use coreline_formats::log::{partition_metadata, segment, txn_index, txn_marker};
use coreline_node::security::tls::{fuzz_tls_records, fuzz_tls_server};
use coreline_security::fuzz::{fuzz_login_as_client, fuzz_login_as_server, seeds_of_clients, seeds_of_servers};
use std::collections::{BTreeMap, HashMap};
use std::ops::ControlFlow;
use std::path::Path;
use std::sync::Arc;

/// A fuzz target.
#[derive(Clone, Copy)]
pub(crate) struct Target {
    /// The name for `scripts/fuzz`.
    pub(crate) name: &'static str,
    /// Runs the target on an input. A panic is a failure.
    pub(crate) run: fn(&[u8]),
    /// Valid inputs to start from.
    pub(crate) seeds: fn() -> Vec<Vec<u8>>,
}

pub(crate) const TARGETS: &[Target] = &[
    Target { name: "request_frame", run: request_frame, seeds: seeds::request_frames },
    Target { name: "record_batch", run: record_batch, seeds: seeds::batches },
    Target { name: "journal", run: journal_frame, seeds: seeds::journal_frames },
    Target { name: "segment", run: log_segment, seeds: seeds::segments },
    Target { name: "index", run: indexes, seeds: seeds::indexes },
    Target { name: "checkpoints", run: checkpoints, seeds: seeds::checkpoints },
    Target { name: "metadata", run: metadata, seeds: seeds::metadata },
    Target { name: "node_messages", run: node_messages, seeds: seeds::node_messages },
    Target { name: "client_metrics", run: coreline_monitoring::telemetry::otlp::fuzz, seeds: seeds::client_metrics },
    Target { name: "kafka_share_state", run: coreline_share_groups::kafka_state::fuzz, seeds: kafka_share_states },
    Target { name: "pattern", run: coreline_formats::pattern::fuzz, seeds: coreline_formats::pattern::fuzz_seeds },
    Target { name: "placements", run: placements, seeds: seeds::placements },
    Target { name: "properties", run: properties, seeds: seeds::properties },
    Target { name: "txn_index", run: transaction_index, seeds: seeds::txn_indexes },
    Target { name: "compaction", run: compaction, seeds: seeds::batches },
    Target { name: "group_records", run: group_records, seeds: seeds::group_records },
    Target { name: "group_values", run: group_values, seeds: seeds::group_values },
    Target { name: "login_as_server", run: fuzz_login_as_server, seeds: seeds_of_clients },
    Target { name: "login_as_client", run: fuzz_login_as_client, seeds: seeds_of_servers },
    Target { name: "access_tokens", run: security::access_tokens, seeds: security::access_token_seeds },
    Target { name: "tls_server", run: fuzz_tls_server, seeds: security::hello_seeds },
    Target { name: "tls_records", run: fuzz_tls_records, seeds: security::record_seeds },
    Target { name: "key_stores", run: security::stores, seeds: security::store_seeds },
    Target { name: "security_texts", run: security::texts, seeds: security::text_seeds },
    Target { name: "avro", run: schemas::avro, seeds: schemas::avro_seeds },
    Target { name: "json_schema", run: schemas::json_schema, seeds: schemas::json_schema_seeds },
    Target { name: "protobuf", run: schemas::protobuf, seeds: schemas::protobuf_seeds },
    Target { name: "workload", run: workload, seeds: seeds::workloads },
    Target { name: "kernel_text", run: coreline_cli::tune::fuzz_kernel_text, seeds: seeds::kernel_texts },
    Target { name: "tiered_objects", run: coreline_tiering::fuzz, seeds: coreline_tiering::fuzz_seeds },
    Target { name: "backups", run: coreline_backup::fuzz, seeds: coreline_backup::fuzz_seeds },
    Target { name: "topic_use", run: coreline_usage::fuzz, seeds: || vec![vec![1; 64]] },
    Target { name: "rest_requests", run: rest::requests, seeds: rest::request_seeds },
    Target { name: "rest_page", run: rest::page, seeds: seeds::batches },
    Target { name: "registry", run: registry::registry, seeds: registry::registry_seeds },
    Target { name: "audit_schemas", run: audit::schema_record, seeds: audit::schema_record_seeds },
    Target { name: "audit_event", run: coreline_cli::fuzz_audit_event, seeds: audit::event_seeds },
    Target {
        name: "desired_state",
        run: coreline_cli::fuzz_desired_state,
        seeds: || vec![include_bytes!("../../../desired-state/testdata/shop.yaml").to_vec()],
    },
    Target { name: "mirror_source", run: coreline_mirror::fuzz::source_response, seeds: coreline_mirror::fuzz::seeds },
];

/// Parses a workload file of `coreline bench suite`.
fn workload(bytes: &[u8]) {
    let _ = coreline_cli::bench_suite::parse_workload(&String::from_utf8_lossy(bytes), "file");
}

/// Decodes a request frame of any API and version: size, header and body.
fn request_frame(data: &[u8]) {
    coreline_formats::protocol::fuzz_request_frame(data);
}

const BATCH_BYTES_MAX: usize = 1 << 20;

/// Validates a record batch from a producer, once unchanged and once with correct length, version and checksum.
fn record_batch(data: &[u8]) {
    one_batch(data);
    if data.len() >= batch::HEADER_LEN {
        let mut whole = data.to_vec();
        let length = u32::try_from(whole.len() - batch::LENGTH_END).expect("an input is small");
        whole[8..12].copy_from_slice(&length.to_be_bytes());
        whole[16] = 2;
        seal_batch(&mut whole);
        one_batch(&whole);
    }
}

fn one_batch(bytes: &[u8]) {
    for found in batch::batches(bytes) {
        let Ok((header, range)) = found else { break };
        let times = batch::record_times(&header, &bytes[range.clone()]);
        if let Ok(times) = times {
            assert!(times.len() <= usize::try_from(header.record_count).unwrap_or(0));
        }
        let _ = batch::records(&header, &bytes[range]).count();
        let mut states = ProducerStates::default();
        let before = states.clone();
        let _ = states.check(&header);
        if let Some(undo) = states.update(&header) {
            states.undo(undo);
        }
        assert_eq!(states, before);
    }
    accept(bytes);
    let Ok(header) = batch::validate(bytes, BATCH_BYTES_MAX) else { return };
    let mut stamped = bytes[..header.size_in_bytes()].to_vec();
    batch::assign(&mut stamped, Offset(77), LeaderEpoch(3), Some(5));
    let again = batch::parse_header(&stamped).expect("a batch with assigned offsets has a header");
    assert_eq!((again.base_offset, again.max_timestamp), (Offset(77), 5));
    batch::check_crc(&again, &stamped).expect("a batch with assigned offsets has a valid checksum");
}

/// Checks that the broker can read the records of each batch that it accepts from a producer.
fn accept(bytes: &[u8]) {
    let mut sent = BytesMut::from(bytes);
    if let Some(base_offset) = sent.get_mut(..8) {
        base_offset.fill(0);
    }
    let config = LogConfig::default();
    let intake =
        Intake { config: &config, topic: "t", partition: 0, now_ms: 1_700_000_000_000, own: false, schemas: None };
    let mut buffers = ScanBuffers::default();
    let scanned = intake.scannable(&sent).and_then(|header| {
        let mut scan = buffers.begin(&header, &sent)?;
        std::iter::repeat_with(|| scan.step()).find_map(std::ops::ControlFlow::break_value)?
    });
    let quickly = scanned.and_then(|found| intake.accept_scanned(sent.clone(), found).ok());
    let accepted = intake.accept(sent);
    if let Some(quickly) = quickly {
        assert_eq!(quickly.ok().map(|found| found.batch), accepted.as_ref().ok().map(|found| found.batch.clone()));
    }
    let Ok(accepted) = accepted else { return };
    let times = batch::record_times(&accepted.header, &accepted.batch).expect("records that were accepted");
    assert_eq!(i32::try_from(times.len()), Ok(accepted.header.record_count));
}

/// Sets the correct checksum of a batch.
fn seal_batch(batch: &mut [u8]) {
    let crc = crc32c::crc32c(&batch[21..]);
    batch[17..21].copy_from_slice(&crc.to_be_bytes());
}

/// Decodes a frame of the journal, once unchanged and once with correct length and checksum.
fn journal_frame(data: &[u8]) {
    let _ = decode_frame(&Bytes::copy_from_slice(data));
    // A frame has: magic, CRC of everything after it, lap, sequence, length, entries.
    if data.len() < journal::FRAME_HEADER_LEN {
        return;
    }
    let mut frame = data.to_vec();
    frame[..4].copy_from_slice(&journal::MAGIC.to_be_bytes());
    let length = u32::try_from(frame.len() - journal::FRAME_HEADER_LEN).expect("an input is small");
    frame[24..28].copy_from_slice(&length.to_be_bytes());
    let crc = crc32c::crc32c(&frame[8..]);
    frame[4..8].copy_from_slice(&crc.to_be_bytes());
    let Some((header, entries)) = decode_frame(&frame.into()) else { return };
    let mut builder = FrameBuilder::default();
    entries.iter().for_each(|e| builder.push(e));
    let again = builder.finish(header.lap, header.sequence).bytes;
    let (_, decoded) = decode_frame(&again).expect("a frame that was encoded here");
    assert!(decoded.iter().zip(&entries).all(|(a, b)| a == b || matches!(a, journal::Entry::Deleted { .. })));
    assert_eq!(decoded.len(), entries.len());
}

/// Scans a segment as recovery does, once unchanged and once with correct checksums.
fn log_segment(data: &[u8]) {
    let mut bytes = data.to_vec();
    let mut at = 0;
    while let Some(length) = bytes.get(at + 8..at + batch::LENGTH_END) {
        let length = u32::from_be_bytes(length.try_into().expect("4 bytes")) as usize;
        let end = length.checked_add(at + batch::LENGTH_END);
        let Some(end) = end.filter(|e| *e <= bytes.len() && *e >= at + batch::HEADER_LEN) else { break };
        seal_batch(&mut bytes[at..end]);
        at = end;
    }
    for input in [data, &bytes] {
        let mut ends = 0;
        let (valid, _) = segment::scan(input, 0, |header, position| {
            assert_eq!(position, ends);
            ends += header.size_in_bytes();
            ControlFlow::Continue(())
        });
        assert_eq!(valid, ends);
        assert!(valid <= input.len());
    }
    if let Ok(text) = std::str::from_utf8(data)
        && let Some((base, kind)) = segment::parse_file_name(text)
    {
        assert_eq!(segment::file_name(base, kind), text);
    }
}

/// Validates and searches offset and time indexes.
fn indexes(data: &[u8]) {
    let Some((head, index)) = data.split_first_chunk::<8>() else { return };
    let wanted = i64::from_be_bytes(*head);
    for base in [0, 1 << 40] {
        let valid = valid_offset_index(index, base, u64::from(u32::MAX));
        assert!(valid <= index.len());
        let _ = OffsetEntry::lookup(&index[..valid], base, wanted);
        let _ = OffsetEntry::lookup(index, base, wanted);
        for n in 0..valid / 8 {
            let entry = OffsetEntry::get(index, base, n).expect("a valid entry");
            assert_eq!(entry.encode(base).as_ref().map(<[u8; 8]>::as_slice), index.get(n * 8..n * 8 + 8));
            assert_eq!(OffsetEntry::lookup(&index[..valid], base, entry.offset), entry.position);
        }
        let valid = valid_time_index(index, base);
        assert!(valid <= index.len());
        let _ = TimeEntry::before(&index[..valid], base, wanted);
        let _ = TimeEntry::get(index, base, head[0] as usize);
    }
}

/// Decodes transaction indexes and markers, and searches the indexes.
fn transaction_index(data: &[u8]) {
    let notes = txn_index::decode_notes(&String::from_utf8_lossy(data)).unwrap_or_default();
    assert_eq!(txn_index::decode_notes(&txn_index::encode_notes(&notes)).as_ref(), Some(&notes));
    let Some((head, index)) = data.split_first_chunk::<8>() else { return };
    assert!(
        notes.values().flatten().all(|note| !note.fits(index) || note.entries() * txn_index::ENTRY_LEN <= index.len())
    );
    let base = i64::from_be_bytes(*head) & 0xff;
    let (entries, whole) = txn_index::decode(index, Offset(base));
    let bytes = txn_index::encode(&entries);
    assert_eq!(bytes[..], index[..bytes.len()]);
    assert!(!whole || bytes.len() == index.len());
    for (from, to) in [(0, i64::MAX), (base, base + 10), (i64::from(head[0]), i64::from(head[1]))] {
        let (mut found, mut again) = (Vec::new(), Vec::new());
        let complete = txn_index::collect(&entries[..], Offset(from), Offset(to), &mut found);
        assert_eq!(txn_index::collect(&txn_index::Entries(&bytes), Offset(from), Offset(to), &mut again), complete);
        assert_eq!(found, again);
        assert!(found.iter().all(|txn| txn.last_offset.0 >= from && txn.first_offset.0 < to));
        // Search the original index, too, which may be damaged.
        txn_index::collect(&txn_index::Entries(index), Offset(from), Offset(to), &mut again);
    }
    for found in batch::batches(data) {
        let Ok((header, range)) = found else { break };
        let mut states = ProducerStates::default();
        let noted = states.note(&header, &data[range.clone()]);
        assert!(noted.aborted.is_none(), "there is no open transaction");
        if let Some(marker) = txn_marker::read_marker(&header, &data[range]) {
            let producer = (header.producer_id, header.producer_epoch);
            let built = txn_marker::build_marker(producer, marker, header.base_offset, LeaderEpoch(0), 5);
            let again = batch::parse_header(&built).expect("a header");
            assert_eq!(txn_marker::read_marker(&again, &built), Some(marker));
        }
    }
}

/// Decodes the small files of a partition: producer snapshot, leader epochs, `partition.metadata`.
fn checkpoints(data: &[u8]) {
    let mut sealed = data.to_vec();
    if sealed.len() >= 10 {
        let crc = crc32c::crc32c(&sealed[6..]);
        sealed[..2].copy_from_slice(&1i16.to_be_bytes());
        sealed[2..6].copy_from_slice(&crc.to_be_bytes());
    }
    for input in [data, &sealed] {
        if let Some(mut states) = ProducerStates::decode_snapshot(input) {
            let again =
                ProducerStates::decode_snapshot(&states.encode_snapshot()).expect("a snapshot that was encoded here");
            // Compare the encoded snapshots, because the format does not contain everything (the time of a batch).
            assert_eq!(again.encode_snapshot(), states.encode_snapshot());
            assert_eq!(again.len(), states.len());
            states.expire_some(ExpiryStep::all(0, 1));
        }
    }
    let Ok(text) = std::str::from_utf8(data) else { return };
    if let Some(mut epochs) = LeaderEpochs::decode(text) {
        assert_eq!(LeaderEpochs::decode(&epochs.encode()), Some(epochs.clone()));
        let _ = epochs.end_offset_for(LeaderEpoch(3), LeaderEpoch(9), Offset(50));
        epochs.truncate_from_start(Offset(20));
        epochs.truncate_from_end(Offset(40));
        assert_eq!(LeaderEpochs::decode(&epochs.encode()), Some(epochs));
    }
    if let Some(gaps) = coreline_formats::log::known_gaps::KnownGaps::decode(text) {
        let _ = gaps.explains(0, 100);
    }
    drop(coreline_formats::log::journal::salvage::decode_log_ends(data));
    if let Some(id) = partition_metadata::decode(text) {
        assert_eq!(partition_metadata::decode(&partition_metadata::encode(id)), Some(id));
    }
}

/// Decodes the metadata log, its snapshot, Raft messages and metadata records, and builds an image from the records.
fn metadata(data: &[u8]) {
    let bytes = Bytes::copy_from_slice(data);
    for input in [bytes.clone(), sealed_group(data)] {
        if let Ok(found) = replay(&input) {
            assert!(found.end as usize <= input.len().next_multiple_of(4096));
            let _ = group_after(&input, &found);
        }
    }
    let _ = decode_snapshot(bytes.clone());
    let snapshot = SnapshotFile { index: 3, term: 2, voters: vec![1], records: bytes.clone() };
    assert_eq!(decode_snapshot(encode_snapshot(&snapshot)), Ok(snapshot));
    if let Ok(message) = decode_message(bytes.clone()) {
        assert_eq!(decode_message(encode_message(&message)), Ok(message));
    }
    if let Ok(records) = decode_records(bytes) {
        assert_eq!(decode_records(encode_records(&records)).as_ref(), Ok(&records));
        let mut image = ClusterImage::default();
        records.iter().for_each(|r| image.apply(r));
        let snapshot = image.to_records();
        assert_eq!(encode_image(&image), encode_records(&snapshot));
        assert_eq!(ClusterImage::from_snapshot(0, snapshot.clone()).to_records(), snapshot);
    }
}

/// Decodes what the nodes of a cluster say to each other.
fn node_messages(data: &[u8]) {
    let bytes = Bytes::copy_from_slice(data);
    if let Ok(found) = messages::decode::<NodeRequest>(bytes.clone()) {
        assert_eq!(messages::decode(messages::encode(&found.0, &found.1)), Ok(found));
    }
    if let Ok(found) = messages::decode::<NodeResponse>(bytes) {
        assert_eq!(messages::decode(messages::encode(&found.0, &found.1)), Ok(found));
    }
    let known = |context: &[u8]| -> Vec<_> {
        let outcomes = messages::decode_outcomes(context).into_iter();
        outcomes.filter_map(|(id, outcome)| Some((id, outcome?))).collect()
    };
    let outcomes = known(data);
    assert_eq!(known(&messages::encode_outcomes(&outcomes)), outcomes);
}

/// Decodes a file of `replica-placement/`, with and without its checksum.
fn placements(data: &[u8]) {
    let _ = PlacementFile::decode(data);
    let Ok(found) = PlacementFile::decode_contents(data) else { return };
    let mut encoder = Encoder::new(found.number, &found.disks);
    found.entries.clone().into_entries().for_each(|(id, placement)| encoder.push(id, placement));
    let again = PlacementFile::decode(&encoder.finish()).expect("it was encoded");
    assert_eq!((&again.disks, again.entries.len()), (&found.disks, found.entries.len()));
    assert_eq!(PlacementFile::merge(vec![found, again.clone()]).entries.len(), again.entries.len());
}

/// Returns a metadata log whose first group has the input as payload, with a correct checksum.
fn sealed_group(payload: &[u8]) -> Bytes {
    let mut group = b"CLMG".to_vec();
    group.extend(1u64.to_be_bytes());
    group.extend(u32::try_from(payload.len()).expect("an input is small").to_be_bytes());
    let crc = crc32c::crc32c_append(crc32c::crc32c(&group[4..16]), payload);
    group.extend(crc.to_be_bytes());
    group.extend(payload);
    group.into()
}

/// Reads `server.properties` in any encoding, with its variables, `--override`, topic settings, and `meta.properties`.
fn properties(data: &[u8]) {
    if let Ok(found) = MetaProperties::parse(data) {
        assert_eq!(MetaProperties::parse(found.encode().as_bytes()), Ok(found));
    }
    if let Ok(text) = std::str::from_utf8(data) {
        let _ = parse_override(text);
    }
    let Ok(found) = read_properties(data) else { return };
    let mut settings: BTreeMap<String, String> = found.into_iter().map(|p| (p.key, p.value)).collect();
    let _ = validate_topic(&settings);
    settings.iter().for_each(|(key, value)| drop(Mistyped::find(key, value, None)));
    let _ = replace_variables(&mut settings, &AnyVariable, |_| true);
    if let Ok(config) = BrokerConfig::from_settings(settings) {
        assert_eq!(config.registered_listener.0 < config.listeners.len(), config.quorum.is_broker);
        let (_, _, _) = (config.unused_notice(), config.notices(), config.part_in_cluster());
    }
}

/// Every variable and every file exists.
struct AnyVariable;

impl VariableSource for AnyVariable {
    fn environment(&self, name: &str) -> Option<String> {
        Some(name.to_owned())
    }

    fn file(&self, path: &Path) -> Result<Option<Vec<u8>>, Error> {
        Ok(Some(format!("{}=1", path.display()).into_bytes()))
    }
}

struct NoTopics;

impl Topics for NoTopics {
    fn by_name(&self, _name: &str) -> Option<Topic> {
        None
    }

    fn by_id(&self, _id: TopicId) -> Option<Topic> {
        None
    }

    fn names(&self) -> Vec<Arc<str>> {
        Vec::new()
    }

    fn epoch(&self) -> u64 {
        0
    }
}

/// The value of a snapshot with one acknowledged range, from offset 1 to 5.
fn kafka_share_states() -> Vec<Vec<u8>> {
    vec![[&[0; 38][..], &[2], &1_i64.to_be_bytes(), &5_i64.to_be_bytes(), &[2, 0, 1, 0, 0]].concat()]
}

/// Loads a partition of `__consumer_offsets` into a coordinator, then fires its timers. The input has a key and a value
/// for each record, each after its length; the length `0xffff` means a null.
fn group_records(data: &[u8]) {
    let [mut coordinator, mut successor] = std::array::from_fn(|_| Coordinator::new(Default::default(), 1));
    let mut rest = data;
    while let Some(key) = take_part(&mut rest) {
        let value = take_part(&mut rest).flatten();
        if let Some(key) = key {
            let _ = coordinator.replay(key, value, 0);
            let _ = successor.replay(key, value, 0);
            if let Ok(Some(key)) = Key::decode(key) {
                if let (Key::Streams { key, .. }, Some(value)) = (&key, value)
                    && let Ok(written) = key.reencode(value)
                {
                    assert_eq!(key.reencode(&written), Ok(written));
                }
                assert_eq!(Key::decode(&key.encode()), Ok(Some(key)));
            }
        }
        value.into_iter().for_each(group_value);
    }
    let mut effects = Effects::default();
    let mut now = Now { monotonic_ms: 0, wall_ms: 1_700_000_000_000 };
    coordinator.loaded(now, &NoTopics, &mut effects);
    coordinator.step(now, &NoTopics, Event::TopicsChanged, &mut effects);
    for _ in 0..20 {
        now.monotonic_ms = coordinator.next_deadline().unwrap_or(i64::MAX / 2).max(now.monotonic_ms);
        coordinator.step(now, &NoTopics, Event::Tick, &mut effects);
    }
    // The next coordinator must be able to load the records that this one has appended to the partition.
    for record in effects.records {
        successor.replay(&record.key, record.value.as_deref(), 0).expect("a record from the coordinator");
    }
}

/// Takes the next key or value. Returns `None` at the end of the input, `Some(None)` for a null.
fn take_part<'a>(rest: &mut &'a [u8]) -> Option<Option<&'a [u8]>> {
    let (length, after) = rest.split_first_chunk()?;
    let length = u16::from_be_bytes(*length);
    if length == u16::MAX {
        *rest = after;
        return Some(None);
    }
    let (part, after) = after.split_at(after.len().min(usize::from(length)));
    *rest = after;
    Some(Some(part))
}

fn group_value(value: &[u8]) {
    if let Ok(decoded) = OffsetCommitValue::decode(value) {
        assert_eq!(OffsetCommitValue::decode(&decoded.encode()), Ok(decoded));
    }
    if let Ok(decoded) = GroupMetadataValue::decode(value) {
        assert_eq!(GroupMetadataValue::decode(&decoded.encode()), Ok(decoded));
    }
    if let Ok(decoded) = ConsumerGroupMemberMetadataValue::decode(value) {
        assert_eq!(ConsumerGroupMemberMetadataValue::decode(&decoded.encode()), Ok(decoded));
    }
    if let Ok(decoded) = ConsumerGroupCurrentMemberAssignmentValue::decode(value) {
        assert_eq!(ConsumerGroupCurrentMemberAssignmentValue::decode(&decoded.encode()), Ok(decoded));
    }
}

/// Runs the log cleaner on one batch: adds the keys to a map that has space for only a few, then cleans the batch.
fn compaction(data: &[u8]) {
    if data.len() < batch::HEADER_LEN {
        return;
    }
    let mut whole = data.to_vec();
    let length = u32::try_from(whole.len() - batch::LENGTH_END).expect("an input is small");
    whole[8..12].copy_from_slice(&length.to_be_bytes());
    seal_batch(&mut whole);
    let Ok(header) = batch::parse_header(&whole) else { return };
    let mut map = OffsetMap::new(8 * ENTRY_BYTES, 0.9, 100, (1, 2));
    let Ok(mut keys) = KeyReader::new(&header, &whole, 0) else { return };
    let mapped_end = loop {
        match keys.step(&mut map) {
            Ok(KeyStep::More) => {}
            Ok(KeyStep::Done) => break i64::MAX,
            Ok(KeyStep::Full(offset)) => break offset,
            Err(_) => return,
        }
    };
    let may_go = Transactions::new([]).on_batch(&header, &whole);
    for now_ms in [0, i64::MAX / 2] {
        let last_records = HashMap::from([(header.producer_id, header.last_offset().0)]);
        let retention = Retention {
            map: &map,
            mapped_end,
            upper_bound: 0,
            now_ms,
            delete_retention_ms: 1000,
            all_in_sync: true,
            last_records: &last_records,
            epochs: &LeaderEpochs::default(),
        };
        let Ok(mut cleaner) = BatchCleaner::new(&header, &whole, &retention, may_go) else { return };
        loop {
            match cleaner.step() {
                Ok(Step::More) => {}
                Ok(Step::Done(Cleaned::Rewritten(rewritten), counts)) => {
                    check_rewritten(&header, &rewritten, counts.kept);
                    break;
                }
                Ok(Step::Done(..)) | Err(_) => break,
            }
        }
    }
}

/// Checks a batch that the cleaner has rewritten.
fn check_rewritten(before: &batch::RecordBatchHeader, bytes: &[u8], kept: u64) {
    let header = batch::parse_header(bytes).expect("a rewritten batch has a header");
    batch::check_crc(&header, bytes).expect("a rewritten batch has a valid checksum");
    assert_eq!(header.size_in_bytes(), bytes.len());
    assert_eq!((header.base_offset, header.last_offset()), (before.base_offset, before.last_offset()));
    let times = batch::record_times(&header, bytes).expect("a rewritten batch has records");
    assert_eq!(times.len() as u64, kept);
}

/// Decodes single keys and values of `__consumer_offsets`.
fn group_values(data: &[u8]) {
    if let Ok(Some(key)) = Key::decode(data) {
        assert_eq!(Key::decode(&key.encode()).ok(), Some(Some(key)));
    }
    macro_rules! values {
        ($($value:ty)*) => {
            $(if let Ok(value) = <$value>::decode(data) {
                assert!(<$value>::decode(&value.encode()).is_ok());
            })*
        };
    }
    values!(OffsetCommitValue GroupMetadataValue ConsumerGroupMetadataValue ConsumerGroupMemberMetadataValue
        ConsumerGroupTargetAssignmentMetadataValue ConsumerGroupTargetAssignmentMemberValue
        ConsumerGroupCurrentMemberAssignmentValue ConsumerGroupRegularExpressionValue);
}
