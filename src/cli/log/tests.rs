//! Tests of `dump`, `verify` and `salvage` with files that Kafka 4.2 wrote, and with damaged files.

use super::salvage::{self, SalvageArgs};
use super::verify::{Report, verify};
use super::{data_dir, dump, kind_of};
use crate::dry_run::DryRun;
use coreline_cluster::controller::MetadataRecord;
use coreline_cluster::controller::raft_log::{encode_group, replay};
use coreline_cluster::controller::records::encode_records;
use coreline_coordinators::groups::records::Key;
use coreline_formats::ids::{LeaderEpoch, Offset, PartitionId};
use coreline_formats::log::batch::BatchBuilder;
use coreline_formats::log::index::OffsetEntry;
use coreline_formats::log::journal::{Entry, FRAME_HEADER_LEN, FrameBuilder, FrameHeader, Lap};
use std::fs;
use std::path::Path;

const KAFKA: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../formats/log/testdata/kafka-4.2");
const KAFKA_TXN: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../formats/log/testdata/kafka-4.2-txn");
const LOG: &str = "00000000000000000000.log";
/// Returns the printed text and the reported problems.
fn dumped(path: &Path) -> (String, Vec<String>) {
    dumped_with(path, &dump::Options { print_data_log: true, ..dump::Options::default() })
}

fn dumped_with(path: &Path, options: &dump::Options) -> (String, Vec<String>) {
    let (mut out, mut problems) = (Vec::new(), Vec::new());
    dump::file(path, options, &mut out, &mut problems).expect("the file can be read");
    (String::from_utf8(out).expect("text"), problems)
}

fn copied() -> tempfile::TempDir {
    let dir = tempfile::tempdir().expect("a directory");
    for entry in fs::read_dir(KAFKA).expect("the files").flatten() {
        fs::copy(entry.path(), dir.path().join(entry.file_name())).expect("a copy");
    }
    dir
}

fn change(path: &Path, change: impl FnOnce(&mut Vec<u8>)) {
    let mut bytes = fs::read(path).expect("the file");
    change(&mut bytes);
    fs::write(path, bytes).expect("the file");
}

/// Returns three values for each finding: true for damage or false for a note, the file name, and the byte.
fn findings(report: &Report) -> Vec<(bool, String, u64)> {
    let name = |p: &Path| p.file_name().expect("a name").to_string_lossy().into_owned();
    report.findings.iter().map(|f| (f.damage, name(&f.file), f.byte)).collect()
}

fn checked(dir: &Path) -> Report {
    verify(dir, 2).expect("a directory of a log")
}

/// `dump.txt` is the output of Kafka's own tool.
#[test]
fn dump_prints_the_same_as_kafka() {
    for dir in [KAFKA, KAFKA_TXN] {
        let expected = fs::read_to_string(Path::new(dir).join("dump.txt")).expect("the text");
        let mut ours = String::new();
        for line in expected.lines().filter_map(|l| l.strip_prefix("Dumping ")) {
            let (text, problems) = dumped(&Path::new(dir).join(line));
            assert_eq!(problems, [""; 0], "{line}");
            ours += &text.replace(&format!("{dir}/"), "");
        }
        // Kafka 4.4 no longer ends the line of a producer without batches with a blank.
        let trimmed =
            |line: &str| if line.starts_with("producerId") { line.trim_end() } else { line }.to_owned() + "\n";
        assert_eq!(ours, expected.lines().map(trimmed).collect::<String>());
    }
}

#[test]
fn an_aborted_transaction_needs_its_marker() {
    let dir = tempfile::tempdir().expect("a directory");
    for name in [LOG, "00000000000000000000.txnindex"] {
        fs::copy(Path::new(KAFKA_TXN).join(name), dir.path().join(name)).expect("a copy");
    }
    // With another segment after it, the first one is closed, and its index must be complete.
    let mut builder = BatchBuilder::default();
    builder.push(5, None, Some(b"v"));
    fs::write(dir.path().join("00000000000000000020.log"), builder.build(Offset(20), LeaderEpoch(0))).expect("a file");
    let damage = |report: &Report| findings(report).into_iter().filter(|f| f.0).collect::<Vec<_>>();
    assert_eq!(damage(&checked(dir.path())), []);
    let index = dir.path().join("00000000000000000000.txnindex");
    // The second entry names the offset before its control batch, where a record is.
    change(&index, |bytes| bytes[34 + 25] = 8 + 4);
    assert_eq!(damage(&checked(dir.path())), [(true, "00000000000000000000.txnindex".to_owned(), 34)]);
}

#[test]
fn dump_prints_headers_and_keys() {
    let dir = tempfile::tempdir().expect("a directory");
    let mut builder = BatchBuilder::default();
    builder.push(5, Some(b"k"), None);
    let mut batch = builder.build(Offset(7), LeaderEpoch(3));
    // Adds a header `h: v` to the record: replaces the header count 0, and corrects all lengths.
    batch.truncate(batch.len() - 1);
    batch.extend([2, 2, b'h', 2, b'v']);
    batch[61] += 8;
    let length = batch.len() as u32 - 12;
    batch[8..12].copy_from_slice(&length.to_be_bytes());
    let crc = crc32c::crc32c(&batch[21..]);
    batch[17..21].copy_from_slice(&crc.to_be_bytes());
    let path = dir.path().join("00000000000000000007.log");
    fs::write(&path, &batch).expect("the file");
    let (text, problems) = dumped(&path);
    assert_eq!(problems, [""; 0]);
    let record = "| offset: 7 CreateTime: 5 keySize: 1 valueSize: -1 sequence: -1 headerKeys: [h] key: k\n";
    assert!(text.ends_with(record), "{text}");
}

#[test]
fn dump_decodes_integers_and_internal_topics() {
    let dir = tempfile::tempdir().expect("a directory");
    let path = dir.path().join(LOG);
    let mut builder = BatchBuilder::default();
    builder.push(5, Some(&7_i32.to_be_bytes()), Some(&8_i64.to_be_bytes()));
    let group = Key::GroupMetadata { group: "g".into() }.encode();
    builder.push(5, Some(&group), None);
    builder.push(5, Some(&[0, 99]), Some(b"new"));
    builder.push(5, Some(&group), Some(&[0, 99]));
    fs::write(&path, builder.build(Offset(0), LeaderEpoch(0))).expect("the file");
    let records = |options: dump::Options| {
        let (text, problems) = dumped_with(&path, &dump::Options { skip_record_metadata: true, ..options });
        assert_eq!(problems, [""; 0]);
        text.lines().filter_map(|line| line.strip_prefix("| ")).map(str::to_owned).collect::<Vec<_>>()
    };
    let (key, value) = (Some(dump::Decoder::IntegerDecoder), Some(dump::Decoder::LongDecoder));
    let decoded = records(dump::Options { key_decoder_class: key, value_decoder_class: value, ..Default::default() });
    assert_eq!(decoded[0], "key: 7 payload: 8");
    let decoded = records(dump::Options { offsets_decoder: true, ..Default::default() });
    assert_eq!(decoded[1], r#"key: {"type":"2","data":{"group":"g"}} payload: <DELETE>"#);
    assert_eq!(decoded[2], "key: Unknown record type 99 at offset 2, skipping.");
    assert!(decoded[3].starts_with("key: Error at offset 3, skipping. "), "{}", decoded[3]);
}

#[test]
fn dump_checks_indexes_without_printing_them() {
    let index = Path::new(KAFKA).join("00000000000000000000.index");
    let text = |options| dumped_with(&index, &options).0.lines().skip(1).map(str::to_owned).collect::<Vec<_>>();
    let check = || dump::Options { index_sanity_check: true, ..Default::default() };
    assert_eq!(text(check()), [format!("{} passed sanity check.", index.display())]);
    assert_eq!(text(dump::Options { verify_index_only: true, ..Default::default() }), [""; 0]);
    assert!(text(dump::Options::default()).iter().all(|line| line.starts_with("offset: ")));
    let dir = copied();
    let index = dir.path().join("00000000000000000000.index");
    change(&index, |bytes| bytes[15] -= 1);
    let (text, problems) = dumped_with(&index, &check());
    assert!(!text.contains("passed") && problems.len() == 1, "{text}{problems:?}");
}

#[test]
fn dump_stops_after_a_number_of_bytes() {
    let (all, _) = dumped(&Path::new(KAFKA).join(LOG));
    // The fourth batch begins at byte 387.
    let options = dump::Options { max_bytes: Some(388), ..Default::default() };
    let (some, problems) = dumped_with(&Path::new(KAFKA).join(LOG), &options);
    assert_eq!(problems, [""; 0]);
    let batches = |text: &str| text.lines().filter(|line| line.starts_with("baseOffset: ")).count();
    assert!(batches(&all) > 3);
    assert_eq!(batches(&some), 3);
}

#[test]
fn dump_prints_json() {
    let json = |name: &str, options: &dump::Options| {
        let (mut out, mut problems) = (Vec::new(), Vec::new());
        dump::json::file(&Path::new(KAFKA).join(name), options, &mut out, &mut problems).expect("the file can be read");
        assert_eq!(problems, [""; 0], "{name}");
        let text = String::from_utf8(out).expect("text");
        text.lines().map(|line| serde_json::from_str(line).expect("JSON")).collect::<Vec<serde_json::Value>>()
    };
    let data = dump::Options { print_data_log: true, ..dump::Options::default() };
    let batches = json(LOG, &data);
    assert!(
        batches.iter().all(|batch| batch["valid"] == true && batch["file"].as_str().expect("a path").ends_with(LOG))
    );
    let counts: u64 = batches.iter().map(|batch| batch["count"].as_u64().expect("a number")).sum();
    let records: Vec<_> = batches.iter().flat_map(|batch| batch["records"].as_array().expect("a list")).collect();
    assert_eq!((counts, records.len()), (30, 30));
    assert_eq!((&records[29]["offset"], &records[0]["key"]), (&29.into(), &serde_json::Value::Null));
    assert_eq!(records[0]["value"].as_str().map(str::len), Some(60));
    assert!(json(LOG, &dump::Options::default()).iter().all(|batch| batch.get("records").is_none()));
    let lines = |name| json(name, &data).len();
    assert_eq!([lines("00000000000000000000.index"), lines("00000000000000000000.timeindex")], [6, 6]);
    assert_eq!(json("leader-epoch-checkpoint", &data)[1]["start_offset"], 24);
    assert_eq!(json("partition.metadata", &data)[0]["topic_id"], "_NdvfjQYQPC3l7Q5kEOA2w");
    // Each entry of a snapshot, as in the text.
    let (text, _) = dumped(&Path::new(KAFKA).join("00000000000000000030.snapshot"));
    assert_eq!(lines("00000000000000000030.snapshot"), text.lines().count() - 1);
}

#[test]
fn dump_prints_a_journal_up_to_the_end_of_its_lap() {
    let dir = tempfile::tempdir().expect("a directory");
    let path = dir.path().join("000000.journal");
    let mut builder = BatchBuilder::default();
    builder.push(5, None, Some(b"v"));
    let bytes = builder.build(Offset(7), LeaderEpoch(3)).into();
    let frame = |entry: &Entry, lap, sequence| {
        let mut builder = FrameBuilder::default().after_unsynced(0);
        builder.push(entry);
        builder.finish(lap, sequence).bytes.to_vec()
    };
    let (old, new) = (Lap::default().next(1), Lap::default().next(1).next(2));
    let batches = Entry::Batches { partition: PartitionId::default(), base_offset: Offset(7), bytes };
    let file = [
        frame(&Entry::LiveFrom { lap: new, frames_before: None }, new, 0),
        frame(&batches, new, 1),
        frame(&batches, old, 2),
    ]
    .concat();
    fs::write(&path, &file).expect("the file");
    let (text, problems) = dumped(&path);
    assert_eq!(problems, [""; 0]);
    assert!(text.contains("lap: 2:00000002 sequence: 1 position: 4096"), "{text}");
    assert!(text.contains("| offset: 7 CreateTime: 5 keySize: -1 valueSize: 1"), "{text}");
    assert!(text.ends_with(
        "at byte 8192 of 12288: 2 frames; a frame of lap 1:00000001 follows, from an earlier use of the file\n"
    ));
    assert!(checked(dir.path()).is_whole());
    // Only the frame in the middle is damaged.
    let third = [frame(&batches, new, 0), frame(&batches, new, 1), frame(&batches, new, 2)].concat();
    fs::write(&path, &third).expect("the file");
    change(&path, |b| b[4096 + 70] ^= 1);
    assert_eq!(findings(&checked(dir.path())), [(true, "000000.journal".to_owned(), 4096)]);
}

#[test]
fn verify_finds_no_damage_in_kafkas_files() {
    let report = checked(Path::new(KAFKA));
    assert_eq!(findings(&report), []);
    assert_eq!((report.records, report.files), (30, 5));
}

#[test]
fn verify_reports_the_byte_of_the_damage() {
    let dir = copied();
    let in_log = |byte| [(true, LOG.to_owned(), byte)];
    let log = dir.path().join(LOG);
    // The fourth batch begins at byte 387; an index entry points at it.
    change(&log, |b| b[387 + 70] ^= 1);
    assert_eq!(findings(&checked(dir.path())), in_log(387));
    change(&log, |b| b[387 + 70] ^= 1);
    change(&log, |b| b[387 + 8] = 0xff);
    let report = checked(dir.path());
    assert!(findings(&report).iter().all(|f| *f == in_log(387)[0]) && !report.is_whole());
    assert!(report.findings[1].what.contains("valid batch follows at byte 516"), "{:?}", report.findings);
}

#[test]
fn a_torn_end_is_damage_only_in_closed_segments_and_after_a_clean_shutdown() {
    let dir = copied();
    let log = dir.path().join(LOG);
    change(&log, |b| b.truncate(3300));
    assert_eq!(findings(&checked(dir.path())), [(false, LOG.to_owned(), 3234)]);
    change(&log, |b| b.resize(8192, 0));
    assert_eq!(findings(&checked(dir.path())), [(false, LOG.to_owned(), 3234)], "zeros within the last batch");
    // With another segment after it, the segment is closed and may not be torn.
    fs::copy(Path::new(KAFKA).join(LOG), dir.path().join("00000000000000000040.log")).expect("a copy");
    assert!(findings(&checked(dir.path())).contains(&(true, LOG.to_owned(), 3234)));
    // The file `clean` marks a clean shutdown.
    let node = tempfile::tempdir().expect("a directory");
    fs::create_dir_all(node.path().join("journal/shard-0000")).expect("a directory");
    fs::create_dir_all(node.path().join("t-0")).expect("a directory");
    fs::write(node.path().join("journal/shard-0000/clean"), "1\n").expect("a file");
    fs::copy(Path::new(KAFKA).join(LOG), node.path().join("t-0").join(LOG)).expect("a copy");
    assert!(checked(node.path()).is_whole());
    change(&node.path().join("t-0").join(LOG), |b| b.truncate(3300));
    assert_eq!(findings(&checked(node.path())), [(true, LOG.to_owned(), 3234)]);
}

#[test]
fn padding_in_the_last_segment_is_not_damage() {
    let dir = copied();
    for name in [LOG, "00000000000000000000.index", "00000000000000000000.timeindex"] {
        change(&dir.path().join(name), |b| b.resize(b.len().next_multiple_of(4096), 0));
    }
    assert_eq!(findings(&checked(dir.path())), []);
    assert!(dumped(&dir.path().join(LOG)).0.ends_with("Found 733 bytes of padding at byte 3363\n"));
}

#[test]
fn verify_checks_indexes_snapshots_and_checkpoints() {
    type Break = fn(&mut Vec<u8>);
    let table: [(&str, u64, bool, Break); 5] = [
        ("00000000000000000000.index", 8, true, |b| b[15] -= 1),
        ("00000000000000000000.timeindex", 12, true, |b| b[19] += 1),
        ("00000000000000000030.snapshot", 0, false, |b| b[40] ^= 1),
        ("leader-epoch-checkpoint", 0, true, |b| b[0] = b'7'),
        ("partition.metadata", 0, true, |b| b.truncate(20)),
    ];
    for (name, byte, damage, broken) in table {
        let dir = copied();
        change(&dir.path().join(name), broken);
        let found = findings(&checked(dir.path()));
        assert_eq!(found, [(damage, name.to_owned(), byte)], "{name}");
    }
    assert_eq!(kind_of(Path::new("a/log-0.txt")), None);
    assert!(verify(tempfile::tempdir().expect("a directory").path(), 1).is_err(), "no files to verify");
}

/// Kafka 2 and 3 write such entries for batches that a follower or a compaction appends together.
#[test]
fn an_index_entry_may_stand_for_several_batches() {
    const INDEX: &str = "00000000000000000000.index";
    let dir = tempfile::tempdir().expect("a directory");
    let batch = |offset: i64| {
        let mut builder = BatchBuilder::default();
        builder.push(5, None, Some(b"v")).push(5, None, Some(b"v"));
        builder.build(Offset(offset), LeaderEpoch(0))
    };
    let mut batches = [0, 10, 20, 30].map(batch);
    let size = batches[0].len() as u32;
    // Compaction has removed the last records of the third one: it has those of offsets 20 and 21, and ends at 25.
    batches[2][23..27].copy_from_slice(&5_i32.to_be_bytes());
    let crc = crc32c::crc32c(&batches[2][21..]);
    batches[2][17..21].copy_from_slice(&crc.to_be_bytes());
    fs::write(dir.path().join(LOG), batches.concat()).expect("a file");
    // Offset and position of each entry, and whether the first one is right.
    let table: [(&[(i64, u32)], bool); 8] = [
        (&[(11, size), (21, 2 * size), (31, 3 * size)], true),
        (&[(25, size), (31, 3 * size)], true),
        (&[(21, size)], true),
        (&[(31, size)], true),
        (&[(12, size)], false),
        (&[(23, size)], false),
        (&[(32, size)], false),
        (&[(21, size), (31, 2 * size)], false),
    ];
    for (entries, is_right) in table {
        let entry = |(offset, position): &(i64, u32)| {
            OffsetEntry { offset: *offset, position: *position }.encode(0).expect("a small offset")
        };
        let index: Vec<u8> = entries.iter().flat_map(entry).collect();
        fs::write(dir.path().join(INDEX), index).expect("a file");
        let expected = if is_right { Vec::new() } else { vec![(true, INDEX.to_owned(), 0)] };
        assert_eq!(findings(&checked(dir.path())), expected, "{entries:?}");
    }
}

/// Raft has the change itself in the data of the entry. The records that belong to it are in the context.
#[test]
fn a_change_of_the_voters_is_no_damage() {
    let records = encode_records(&[MetadataRecord::VotersChanged { voters: Vec::new() }]);
    let (added, removed) = ([&1_u32.to_be_bytes()[..], &7_u64.to_be_bytes()].concat(), 0_u32.to_be_bytes());
    let entry = raft::eraftpb::Entry {
        entry_type: raft::eraftpb::EntryType::EntryConfChangeV2,
        index: 1,
        term: 1,
        data: bytes::Bytes::from_static(b"\x12\x02\x10\x07"),
        context: [&added[..], &removed, &records].concat().into(),
        ..raft::eraftpb::Entry::default()
    };
    let dir = tempfile::tempdir().expect("a directory");
    let path = dir.path().join("log-00000000000000000000");
    fs::write(&path, encode_group(1, &[entry], None)).expect("the file");
    assert_eq!(findings(&checked(dir.path())), []);
    let (text, problems) = dumped(&path);
    assert_eq!(problems, [""; 0]);
    assert!(text.contains("| VotersChanged"), "{text}");
}

/// Creates a data directory with a journal and a metadata log. Both consist of the given blocks, of which the third is
/// damaged.
fn damaged_node(blocks: impl Fn(u64) -> (Vec<u8>, Vec<u8>)) -> (tempfile::TempDir, [std::path::PathBuf; 2]) {
    let node = tempfile::tempdir().expect("a directory");
    let paths = ["journal/shard-0000/000000.journal", "__cluster_metadata-0/log-00000000000000000000"];
    let (mut journal, mut metadata): (Vec<_>, Vec<_>) = (0..5).map(blocks).unzip();
    for blocks in [&mut journal, &mut metadata] {
        blocks[2][40] ^= 1;
    }
    let paths = paths.map(|path| node.path().join(path));
    for (path, blocks) in paths.iter().zip([journal, metadata]) {
        fs::create_dir_all(path.parent().expect("a directory")).expect("a directory");
        fs::write(path, blocks.concat()).expect("a file");
    }
    fs::write(node.path().join("journal/shard-0000/states"), "any").expect("a file");
    (node, paths)
}

#[test]
fn salvage_keeps_intact_entries_and_the_old_files() {
    let lap = Lap::default().next(9);
    let (node, paths) = damaged_node(|n| {
        let mut builder = BatchBuilder::default();
        builder.push(5, None, Some(b"v"));
        let (base_offset, bytes) = (Offset(n as i64), builder.build(Offset(n as i64), LeaderEpoch(3)).into());
        let mut frame = FrameBuilder::default();
        frame.push(&Entry::Batches { partition: PartitionId::default(), base_offset, bytes });
        let mut entry = raft::eraftpb::Entry::default();
        (entry.index, entry.term) = (n + 1, 1);
        (frame.finish(lap, n).bytes.to_vec(), encode_group(n + 1, &[entry], None).to_vec())
    });
    let run =
        |path: &Path| salvage::run(&SalvageArgs { path: path.to_owned(), json: false, dry_run: DryRun::default() });
    let directory = |n: usize| paths[n].parent().expect("a directory");
    for path in [node.path(), &paths[0], Path::new("/nowhere/journal/shard-0000")] {
        assert!(run(path).expect_err("not what a node names").message().contains("expected DIR/journal/shard-NNNN"));
    }
    let lock = data_dir::lock(node.path()).expect("nobody has it");
    assert!(run(directory(0)).expect_err("in use").message().contains("a node is running on this directory"));
    drop(lock);
    for (n, path) in paths.iter().enumerate() {
        let before = fs::read(path).expect("the file");
        let preview = SalvageArgs { path: directory(n).to_owned(), json: false, dry_run: DryRun { is_on: true } };
        assert_eq!((salvage::run(&preview), fs::read(path).expect("the file")), (Ok(true), before.clone()));
        assert_eq!(run(directory(n)), Ok(true));
        let aside = node.path().join("set-aside").join((n + 1).to_string());
        let aside = aside.join(path.strip_prefix(node.path()).expect("in it"));
        assert_eq!(fs::read(&aside).expect("set aside"), before, "{}", aside.display());
    }
    let names = fs::read_dir(directory(0)).expect("the journal").flatten().map(|entry| entry.file_name());
    assert_eq!(names.collect::<Vec<_>>(), ["000001.journal"], "nothing of before");
    let (text, problems) = dumped(&directory(0).join("000001.journal"));
    assert_eq!(problems, [""; 0]);
    let offsets: Vec<&str> = text.lines().filter_map(|l| l.strip_prefix("baseOffset: ")?.split(' ').next()).collect();
    assert_eq!(offsets, ["0", "1", "2", "3", "4"], "one without records stands for the third: {text}");
    assert!(text.contains("lap: 2:"), "{text}");
    let log = replay(&fs::read(&paths[1]).expect("the log").into()).expect("whole");
    assert_eq!(log.entries.iter().map(|e| e.index).collect::<Vec<_>>(), [1, 2, 3, 4, 5, 6]);
    assert!(checked(node.path()).is_whole());
    assert_eq!(run(directory(1)), Ok(true), "nothing is damaged any more");
    assert!(!node.path().join("set-aside/3").exists());
}

#[test]
fn salvage_does_not_take_what_a_newer_version_wrote_for_damage() {
    let (node, paths) = damaged_node(|n| {
        let mut frame = FrameBuilder::default();
        frame.push(&Entry::Deleted { partition: PartitionId::default() });
        let mut frame = frame.finish(Lap::default().next(9), n).bytes.to_vec();
        let mut entry = raft::eraftpb::Entry::default();
        (entry.index, entry.term) = (n + 1, 1);
        if n == 3 {
            entry.data = vec![200, 0].into();
            let end = FRAME_HEADER_LEN + FrameHeader::parse(&frame).expect("a frame").length as usize;
            frame[FRAME_HEADER_LEN] = 200;
            let crc = crc32c::crc32c(&frame[8..end]);
            frame[4..8].copy_from_slice(&crc.to_be_bytes());
        }
        (frame, encode_group(n + 1, &[entry], None).to_vec())
    });
    for path in &paths {
        let (before, directory) = (fs::read(path).expect("the file"), path.parent().expect("a directory"));
        let args = SalvageArgs { path: directory.to_owned(), json: true, dry_run: DryRun::default() };
        let refused = salvage::run(&args).expect_err("a newer version wrote it");
        assert!(
            refused.message().contains("newer Coreline") && refused.message().contains("Nothing was changed"),
            "{refused}"
        );
        assert_eq!(fs::read(path).expect("the file"), before);
        assert!(!directory.join("salvaged.tmp").exists() && !node.path().join("set-aside").exists());
    }
}
