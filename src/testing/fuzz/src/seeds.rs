//! Valid inputs for all targets. The code under test creates them, so they follow changes of the formats.

use crate::security;
use bytes::Bytes;
use coreline_cluster::controller::features::SupportedLevels;
use coreline_cluster::controller::image::PartitionImage;
use coreline_cluster::controller::node_messages::{
    self as messages, NodeRequest, NodeResponse, Observer, QuorumState, QuorumView, Ticket,
};
use coreline_cluster::controller::raft_log::{SnapshotFile, encode_group, encode_snapshot};
use coreline_cluster::controller::raft_wire::encode_message;
use coreline_cluster::controller::records::{ConfigResource, MetadataRecord, encode_records};
use coreline_cluster::controller::{Command, NewTopic, Outcome};
use coreline_config::reference_markdown;
use coreline_formats::ids::{
    BrokerId, LeaderEpoch, Offset, PartitionId, PartitionIndex, ProducerEpoch, ProducerId, TopicId,
};
use coreline_formats::log::batch::{BatchBuilder, parse_header};
use coreline_formats::log::index::{OffsetEntry, TimeEntry};
use coreline_formats::log::journal::{Entry, FrameBuilder, Lap};
use coreline_formats::log::leader_epochs::LeaderEpochs;
use coreline_formats::log::partition_metadata;
use coreline_formats::log::producer_state::ProducerStates;
use coreline_formats::log::segment::{FileKind, file_name};
use coreline_formats::log::txn_index::{AbortedTxn, encode};
use coreline_formats::log::txn_marker::{EndTxnMarker, build_marker};
use coreline_formats::protocol::Api;
use std::io::Write as _;
use uuid::Uuid;

/// A random number generator (xorshift64*) with the same numbers on every run.
pub(crate) struct Dice(pub(crate) u64);

impl Dice {
    pub(crate) fn below(&mut self, bound: usize) -> usize {
        self.0 ^= self.0 >> 12;
        self.0 ^= self.0 << 25;
        self.0 ^= self.0 >> 27;
        (self.0.wrapping_mul(0x2545_f491_4f6c_dd1d) >> 33) as usize % bound
    }
}

/// OpenTelemetry's `MetricsData` with a gauge and a sum.
pub(crate) fn client_metrics() -> Vec<Vec<u8>> {
    let field =
        |number: u8, parts: &[&[u8]]| [&[number << 3 | 2, parts.concat().len() as u8][..], &parts.concat()].concat();
    let attribute = [field(1, &[b"topic"]), field(2, &[&field(1, &[b"t"])])].concat();
    let point = field(1, &[&[4 << 3 | 1], &1.5_f64.to_le_bytes(), &field(7, &[&attribute])]);
    let metric = |kind| field(2, &[&field(1, &[b"name"]), &field(kind, &[&point, &[2 << 3, 1]])]);
    [5, 7].map(|kind| field(1, &[&field(1, &[&field(1, &[&attribute])]), &field(2, &[&metric(kind)])])).into()
}

/// Requests of every API and version: creates random ones and keeps the longest of those that can be decoded.
pub(crate) fn request_frames() -> Vec<Vec<u8>> {
    let mut dice = Dice(0x5eed);
    let mut frames = Vec::new();
    for api in Api::all() {
        for version in api.min..=api.max {
            let mut found: Vec<Vec<u8>> = (0..300)
                .map(|_| request(&mut dice, api, version))
                .filter(|frame| coreline_formats::protocol::fuzz_request_frame(frame))
                .collect();
            found.sort_by_key(|frame| std::cmp::Reverse(frame.len()));
            frames.extend(found.into_iter().take(2));
        }
    }
    frames
}

fn request(dice: &mut Dice, api: &Api, version: i16) -> Vec<u8> {
    let mut frame = vec![0; 4];
    frame.extend(api.key.code().to_be_bytes());
    frame.extend(version.to_be_bytes());
    frame.extend([0, 0, 0, 1, 0, 1, b'c']);
    if version >= api.flexible_from {
        frame.push(0);
    }
    for _ in 0..dice.below(60) {
        let byte = if dice.below(4) == 0 { dice.below(4) as u8 } else { 0 };
        frame.push(byte);
    }
    let size = frame.len() as i32 - 4;
    frame[..4].copy_from_slice(&size.to_be_bytes());
    frame
}

/// Compresses a body with each codec, and returns each result with the codec's attributes. Snappy is there twice: with
/// and without the framing of Java's library.
fn compressed(body: &[u8]) -> Vec<(i16, Vec<u8>)> {
    let mut gzip = flate2::write::GzEncoder::new(Vec::new(), flate2::Compression::default());
    gzip.write_all(body).expect("a write to memory");
    let mut lz4 =
        lz4::EncoderBuilder::new().block_mode(lz4::BlockMode::Independent).build(Vec::new()).expect("an encoder");
    lz4.write_all(body).expect("a write to memory");
    let (lz4, finished) = lz4.finish();
    finished.expect("an end");
    let snappy = snap::raw::Encoder::new().compress_vec(body).expect("a small body");
    let mut blocks = b"\x82SNAPPY\0\0\0\0\x01\0\0\0\x01".to_vec();
    blocks.extend((snappy.len() as u32).to_be_bytes());
    blocks.extend(&snappy);
    let zstd = zstd::bulk::compress(body, 0).expect("a small body");
    vec![(1, gzip.finish().expect("an end")), (2, snappy), (2, blocks), (3, lz4), (4, zstd)]
}

fn plain(base: i64, records: i64) -> Vec<u8> {
    let mut builder = BatchBuilder::default();
    for n in 0..records {
        builder.push(1_699_999_999_000 + n, Some(b"key"), (n != 1).then_some(b"value".as_slice()));
    }
    builder.build(Offset(base), LeaderEpoch(0))
}

fn idempotent(base: i64, sequence: i32) -> Vec<u8> {
    let mut builder = BatchBuilder::default().producer(ProducerId(7), ProducerEpoch(1), sequence);
    builder.push(1_699_999_999_000, None, Some(b"value"));
    builder.build(Offset(base), LeaderEpoch(1))
}

/// Returns a copy of the batch `original` with other attributes and another body.
fn with_body(original: &[u8], attributes: i16, body: &[u8]) -> Vec<u8> {
    let mut batch = original[..61].to_vec();
    batch.extend(body);
    batch[21..23].copy_from_slice(&attributes.to_be_bytes());
    let length = u32::try_from(batch.len() - 12).expect("a seed is small");
    batch[8..12].copy_from_slice(&length.to_be_bytes());
    let crc = crc32c::crc32c(&batch[21..]);
    batch[17..21].copy_from_slice(&crc.to_be_bytes());
    batch
}

pub(crate) fn batches() -> Vec<Vec<u8>> {
    let three = plain(0, 3);
    let mut all = vec![three.clone(), plain(100, 1), idempotent(5, 0)];
    all.extend(compressed(&three[61..]).iter().map(|(attributes, body)| with_body(&three, *attributes, body)));
    all.push(with_body(&three, 0x10, &three[61..]));
    all.push(with_body(&three, 0x20, &three[61..]));
    all.push([three, plain(3, 2)].concat());
    all
}

fn partition(n: u128) -> PartitionId {
    PartitionId { topic: TopicId(Uuid::from_u128(n)), index: PartitionIndex(n as i32) }
}

pub(crate) fn journal_frames() -> Vec<Vec<u8>> {
    let batches = Entry::Batches { partition: partition(1), base_offset: Offset(7), bytes: plain(7, 2).into() };
    let others = [
        Entry::Truncate { partition: partition(2), to: Offset(3) },
        Entry::LogStart { partition: partition(3), start: Offset(9) },
        Entry::HighWatermark { partition: partition(4), offset: Offset(10) },
        Entry::Flushed { partition: partition(5), to: Offset(11), mark: None },
        Entry::Deleted { partition: partition(6) },
        Entry::LiveFrom { lap: Lap(77), frames_before: Some(3) },
    ];
    [vec![batches.clone()], others.to_vec(), std::iter::once(batches).chain(others).collect()]
        .iter()
        .map(|entries| {
            let mut builder = FrameBuilder::default();
            entries.iter().for_each(|e| builder.push(e));
            let unpadded = 32 + builder.bytes();
            let mut frame = builder.finish(Lap::default().next(0xabcd), 3).bytes.to_vec();
            frame.truncate(unpadded);
            frame
        })
        .collect()
}

pub(crate) fn segments() -> Vec<Vec<u8>> {
    let whole = [plain(0, 3), idempotent(3, 0), idempotent(4, 1), plain(9, 1)].concat();
    let mut torn = whole.clone();
    torn.truncate(whole.len() - 5);
    let name = file_name(42, FileKind::TimeIndex).into_bytes();
    vec![[whole.clone(), vec![0; 70]].concat(), whole, torn, name]
}

pub(crate) fn indexes() -> Vec<Vec<u8>> {
    let (mut offsets, mut times) = (104i64.to_be_bytes().to_vec(), 2000i64.to_be_bytes().to_vec());
    for (n, (offset, position)) in [(4, 4096), (10, 8200), (100, 12_400)].into_iter().enumerate() {
        offsets.extend(OffsetEntry { offset, position }.encode(0).expect("close to the base offset"));
        times.extend(
            TimeEntry { timestamp: 1000 * (n as i64 + 1), offset }.encode(0).expect("close to the base offset"),
        );
    }
    vec![[offsets.clone(), vec![0; 16]].concat(), offsets, times]
}

pub(crate) fn txn_indexes() -> Vec<Vec<u8>> {
    let entry = |producer, first, last, stable| AbortedTxn {
        producer_id: ProducerId(producer),
        first_offset: Offset(first),
        last_offset: Offset(last),
        last_stable_offset: Offset(stable),
    };
    let index = encode(&[entry(1, 0, 10, 5), entry(2, 5, 12, 13), entry(3, 20, 30, 31)]);
    let marker = EndTxnMarker { commit: false, coordinator_epoch: 3 };
    let producer = (ProducerId(4), ProducerEpoch(1));
    let marker = build_marker(producer, marker, Offset(9), LeaderEpoch(0), 1_700_000_000_000);
    let notes = b"1\n3\n0\n3 2 1234567890\n40 x 1\n".to_vec();
    let (whole, torn) =
        ([3_i64.to_be_bytes().to_vec(), index.clone()].concat(), [vec![0; 8], index[..70].to_vec()].concat());
    vec![whole, torn, marker, notes]
}

pub(crate) fn checkpoints() -> Vec<Vec<u8>> {
    let mut states = ProducerStates::default();
    for sequence in 0..3 {
        states.update(&parse_header(&idempotent(i64::from(sequence), sequence)).expect("well formed"));
    }
    let mut epochs = LeaderEpochs::default();
    for (epoch, start) in [(0, 0), (2, 10), (5, 30)] {
        epochs.note(LeaderEpoch(epoch), Offset(start));
    }
    let id = TopicId(Uuid::from_u128(0x1234_5678_9abc));
    vec![
        ProducerStates::default().encode_snapshot(),
        states.encode_snapshot(),
        epochs.encode().into_bytes(),
        partition_metadata::encode(id).into_bytes(),
    ]
}

fn records() -> Vec<MetadataRecord> {
    let topic = TopicId(Uuid::from_u128(9));
    let placed = PartitionImage {
        leader: BrokerId(1),
        leader_epoch: LeaderEpoch(0),
        partition_epoch: 0,
        shard: 1,
        replicas: [BrokerId(1)].into(),
        isr: [BrokerId(1)].into(),
        ..PartitionImage::default()
    };
    let setting = |resource, value: Option<&str>| MetadataRecord::ConfigChanged {
        resource,
        name: "segment.bytes".into(),
        value: value.map(Into::into),
    };
    vec![
        MetadataRecord::ClusterFormatted { cluster_id: partition_metadata::encode_id(topic) },
        MetadataRecord::BrokerRegistered {
            id: BrokerId(1),
            host: "h".into(),
            port: 9092,
            rack: None,
            epoch: 1,
            member: None,
        },
        MetadataRecord::ShardsChanged { broker: None, shards: 2 },
        MetadataRecord::TopicCreated { id: topic, name: "t".into() },
        MetadataRecord::PartitionsCreated { topic, first: PartitionIndex(0), partitions: vec![placed] },
        MetadataRecord::PartitionPlaced { topic, index: PartitionIndex(0), shard: 0 },
        setting(ConfigResource::Topic(topic), Some("1000000")),
        setting(ConfigResource::Broker(None), None),
        MetadataRecord::ProducerIdsAllocated { next: 1000 },
        MetadataRecord::FeatureLevelChanged { name: "group.version".into(), level: 0 },
        MetadataRecord::ControllerRegistered { id: 2, levels: SupportedLevels::default() },
        MetadataRecord::TopicDeleted { id: topic },
    ]
    .into_iter()
    .chain(security::records())
    .collect()
}

pub(crate) fn metadata() -> Vec<Vec<u8>> {
    let records = records();
    let bytes = encode_records(&records);
    let mut entry = raft::eraftpb::Entry::default();
    (entry.term, entry.index, entry.data) = (1, 1, bytes.clone());
    let vote = raft::eraftpb::HardState { term: 1, vote: 1, commit: 1, ..Default::default() };
    let group = encode_group(1, std::slice::from_ref(&entry), Some(&vote));
    let mut message = raft::eraftpb::Message::default();
    message.entries.push(entry);
    let mut seeds: Vec<Bytes> = records.iter().map(|r| encode_records([r])).collect();
    let snapshot = SnapshotFile { index: 1, term: 1, voters: vec![1], records: bytes.clone() };
    // One seed is only the payload of a group, because the target adds the rest.
    seeds.extend([encode_snapshot(&snapshot), group.slice(20..group.len().min(600)), group, encode_message(&message)]);
    seeds.push(bytes);
    seeds.iter().map(|b| b.to_vec()).collect()
}

pub(crate) fn node_messages() -> Vec<Vec<u8>> {
    let cluster_id = || "c".to_owned();
    let command = Command::CreateTopics { topics: vec![NewTopic::default()], validate_only: false };
    let (directory, levels) = (Uuid::nil(), SupportedLevels::default());
    let observer = Observer { id: 7, node: BrokerId(1), directory, controller: None, joins: true, levels };
    let requests = [
        NodeRequest::Find { cluster_id: cluster_id() },
        NodeRequest::Raft { cluster_id: cluster_id(), sender: None, committed: Some(2) },
        NodeRequest::Fetch { cluster_id: cluster_id(), observer, next: 3, stored: 2, wait_ms: 500 },
        NodeRequest::Submit {
            cluster_id: cluster_id(),
            command,
            ticket: Ticket { id: 5, term: 2 },
            defaults: Default::default(),
        },
        NodeRequest::ChangeVoters { cluster_id: cluster_id(), add: Vec::new(), remove: vec![7] },
    ];
    let submit = |command| {
        let (command, ticket) = (Command::Security(command), Ticket { id: 6, term: 2 });
        NodeRequest::Submit { cluster_id: cluster_id(), command, ticket, defaults: Default::default() }
    };
    let requests: Vec<NodeRequest> = requests.into_iter().chain(security::commands().into_iter().map(submit)).collect();
    let outcome = Outcome::ProducerIds(1000);
    let responses = [
        NodeResponse::Found(QuorumView::default()),
        NodeResponse::Submitted { outcome: outcome.clone(), index: 4 },
        NodeResponse::Described(QuorumState::default()),
    ];
    let attached = [Bytes::from_static(b"attached")];
    let requests = requests.iter().map(|request| messages::encode(request, &attached));
    let responses = responses.iter().map(|response| messages::encode(response, &[]));
    let outcomes = std::iter::once(messages::encode_outcomes(&[(5, outcome)]));
    requests.chain(responses).chain(outcomes).map(|seed| seed.to_vec()).collect()
}

const LISTENERS: &str = "listeners=IN://[::1]:9092,OUT://:9093,C://a:9094\ncontroller.listener.names=C\n\
    advertised.listeners=OUT://a.example:0\nlistener.security.protocol.map=IN:PLAINTEXT,OUT:PLAINTEXT\n\
    controller.quorum.voters=1@a:9094\ncontroller.quorum.bootstrap.servers=a:9094\n";

const PROVIDERS: &str = "config.providers=e,f\n\
    config.providers.e.class=org.apache.kafka.common.config.provider.EnvVarConfigProvider\n\
    config.providers.e.param.allowlist.pattern=R.*\n\
    config.providers.f.class=org.apache.kafka.common.config.provider.FileConfigProvider\n\
    broker.rack=${e:RACK}-${f:/a:/a}\n";

pub(crate) fn placements() -> Vec<Vec<u8>> {
    use coreline_cluster::disks::placement_file::{Encoder, KnownDisk, Placement};
    let disk =
        |id| KnownDisk { id: uuid::Uuid::from_u128(id), path: "/d".into(), needs_drain: true, is_replaced: false };
    let mut encoder = Encoder::new(7, &[disk(0), disk(1)]);
    encoder.push(Default::default(), Placement { disk: 1, number: 3 });
    let file = encoder.finish();
    // The second one is the part after the checksum.
    vec![file.clone(), file[10..].to_vec()]
}

pub(crate) fn properties() -> Vec<Vec<u8>> {
    let mut seeds: Vec<Vec<u8>> = [
        "node.id=1\nlog.dirs=/tmp/x\n",
        "a\\u0041 : b\\\n  c\n! no\n# no\n",
        "segment.bytes=1048576\n",
        LISTENERS,
        PROVIDERS,
    ]
    .map(|text| text.as_bytes().to_vec())
    .to_vec();
    seeds.push([0xfeff].into_iter().chain("a=b\r\nc=\u{1f600}".encode_utf16()).flat_map(u16::to_le_bytes).collect());
    seeds.push(b"version=1\nnode.id=1\ncluster.id=a-b\ndirectory.id=c\ncoreline.broker.epoch=7\n".to_vec());
    // Every key with its default, from the table of the reference page: | `key` | type | default | …
    for line in reference_markdown().lines() {
        let cells: Vec<&str> = line.split('|').map(|cell| cell.trim().trim_matches('`')).collect();
        if line.starts_with("| `") && cells.len() > 3 {
            seeds.push(format!("{}={}\n", cells[1], cells[3]).into_bytes());
        }
    }
    seeds
}

/// Returns records that Kafka's own code has serialised: one seed for each, and one with all of them.
pub(crate) fn group_records() -> Vec<Vec<u8>> {
    let bytes = |hex: &str| -> Vec<u8> {
        (0..hex.len()).step_by(2).map(|at| u8::from_str_radix(&hex[at..at + 2], 16).expect("hex")).collect()
    };
    let framed = |hex: &str| {
        let bytes = bytes(hex);
        let length = u16::try_from(bytes.len()).expect("a short record");
        [&length.to_be_bytes()[..], &bytes].concat()
    };
    let table =
        include_str!("../../../coordinators/groups/testdata/records.txt").lines().filter(|line| !line.starts_with('#'));
    let mut seeds: Vec<Vec<u8>> = table
        .map(|line| {
            let columns: Vec<&str> = line.split(' ').collect();
            [framed(columns[2]), framed(columns[3])].concat()
        })
        .collect();
    // A share-partition of group "g" with two unfinished ranges. Kafka has no such record.
    let (key, owner) = (format!("2710000167{}", "01".repeat(20)), "00".repeat(22));
    seeds.push([framed(&key), framed(&format!("{owner}00000000000000140200050401010006000200"))].concat());
    // One without ranges, with a span of redriven letters.
    let letters = format!("0001{}01000000020009", "02".repeat(20));
    seeds.push([framed(&key), framed(&format!("{owner}000000000000001400{letters}"))].concat());
    let membership = include_str!("../../../coordinators/groups/testdata/membership_records.txt").lines().skip(1);
    seeds.extend(membership.map(|line| line.split(' ').flat_map(framed).collect()));
    seeds.push(seeds.concat());
    seeds
}

/// Returns each key and each value of the same table as a seed. The table's lines have the form
/// `name version key value`, with key and value in hexadecimal digits.
pub(crate) fn group_values() -> Vec<Vec<u8>> {
    let table = include_str!("../../../coordinators/groups/testdata/records.txt");
    let fields = table.lines().filter(|line| !line.starts_with('#')).flat_map(|line| line.split(' ').skip(2));
    fields.map(from_hex).collect()
}

pub(crate) fn workloads() -> Vec<Vec<u8>> {
    let text = "name: 'a: b'\ntopics: &n 1\npartitionsPerTopic: 16\nmessageSize: 100 # bytes\nkeyDistributor: \"NO_KEY\"\n\
        producersPerTopic: 4\nsubscriptionsPerTopic: 1\nproducerRate: 50_000\nconsumerBacklogSizeGB: 1\ntestDurationMinutes: 5\n";
    vec![text.into()]
}

fn from_hex(text: &str) -> Vec<u8> {
    let digits: Vec<u32> = text.chars().filter_map(|c| c.to_digit(16)).collect();
    digits.as_chunks().0.iter().map(|[high, low]| (high * 16 + low) as u8).collect()
}

/// Returns files of `/sys` and `/proc`, as `coreline tune` reads them.
pub(crate) fn kernel_texts() -> Vec<Vec<u8>> {
    let texts = [
        "0-3,8,10-11\n",
        "none [mq-deadline] kyber\n",
        "Max open files            1024                 524288               files\n",
        "28 1 254:0 / / rw,relatime - ext4 /dev/vda rw\n30 28 8:1 / /var/lib rw shared:1 - xfs /dev/sda1 rw\n",
    ];
    texts.map(Vec::from).to_vec()
}
