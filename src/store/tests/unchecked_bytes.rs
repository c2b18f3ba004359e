//! Tests that wrong bytes from a disk or a client are not served, acknowledged or used to delete.

use super::compaction::{of_one_key, survivors, ten_batches_a_segment};
use super::harness::*;
use crate::*;
use bytes::BytesMut;
use coreline_formats::error_code::ErrorCode;
use coreline_formats::ids::{LeaderEpoch, Offset};
use coreline_formats::log::batch::{self, BatchBuilder, Compression};
use coreline_formats::log::compaction::CleanerCheckpoint;
use coreline_formats::log::known_gaps::{GAPS_FILE, KnownGaps};
use coreline_formats::log::log_config::{LogConfig, Ratio};
use coreline_formats::log::synthetic_batches::fillers;
use coreline_formats::log::{log_start, rewrite_number};
use coreline_io::sim::{DiskOp, SimNode, SimWorld};
use coreline_io::{BLOCK, OpenOptions};
use std::ops::Range;
use std::path::{Path, PathBuf};
use std::time::Duration;

const RECORDS: u64 = 60;

fn path(name: &str) -> PathBuf {
    PathBuf::from(SimNode::DATA_DIR).join("topic0-0").join(name)
}

fn segments(node: &SimNode) -> Vec<PathBuf> {
    let files = node.files().into_iter().map(|(path, _)| path);
    let mut found: Vec<_> = files.filter(|file| file.extension().is_some_and(|ending| ending == "log")).collect();
    found.retain(|file| file.starts_with(path("")));
    found.sort();
    found
}

/// Returns a stopped node whose partition has several segments, and begins at `start`.
fn filled(start: i64) -> (SimWorld, SimNode) {
    let (world, node) = world(1);
    world.block_on(async {
        let store = open(&node, &Fatals::default(), 1, 0).await;
        for number in 0..RECORDS {
            store.append(id(0), batch_of(&[number], 4_000), LOCAL).await.expect("acked");
        }
        store.log(id(0)).delete_local_records(Offset(start)).await.expect("deleted");
        store.shutdown().await.expect("closes");
    });
    restart(&node);
    assert!(segments(&node).len() >= 3);
    (world, node)
}

/// Starts the node and reads from `from` on, as a consumer does. Returns the number of records, all right, and the error after them.
fn consume(world: &SimWorld, node: &SimNode, from: i64, max_bytes: usize) -> (u64, Option<ReadError>) {
    remove_states(node);
    let found = world.block_on(async {
        let store = open(node, &Fatals::default(), 1, 0).await;
        let mut next = from;
        let mut error = None;
        while next < RECORDS as i64 && error.is_none() {
            match store.log(id(0)).read_local(request(next, max_bytes)).await {
                Ok(result) => {
                    let records = decode(&result);
                    assert!(!records.is_empty(), "a consumer would wait at offset {next} for ever");
                    for record in records {
                        assert_eq!(record, (next, next as u64));
                        next += 1;
                    }
                }
                Err(failed) => error = Some(failed),
            }
        }
        store.shutdown().await.expect("closes");
        ((next - from) as u64, error)
    });
    restart(node);
    found
}

#[test]
fn a_flipped_bit_of_a_batch_reaches_no_consumer() {
    let (world, node) = filled(0);
    let file = segments(&node).remove(1);
    let right = node.file_contents(&file).expect("a segment");
    let batches: Vec<_> = batch::batches(&right).map(|found| found.expect("whole")).collect();
    for (header, range) in [&batches[0], &batches[3], &batches[batches.len() - 1]] {
        // The base offset, which the checksum does not cover, the length, a timestamp and a value.
        let bits = (56..64).chain([0, 7, 35, 8 * 11, 8 * 30, 8 * 2_000]);
        for (bit, max_bytes) in bits.flat_map(|bit| [(bit, 1), (bit, 30_000)]) {
            let mut wrong = right.clone();
            wrong[range.start + bit / 8] ^= 1 << (bit % 8);
            node.put_file(&file, &wrong);
            let (count, error) = consume(&world, &node, 0, max_bytes);
            assert_eq!(error.map(|error| error.code), Some(ErrorCode::KafkaStorageError), "bit {bit}");
            assert_eq!(count as i64, header.base_offset.0, "the records before bit {bit} are served");
        }
    }
}

/// The load reads these batches. With a base offset that is too high, the log would seem to be complete without those after it.
#[test]
fn a_flipped_base_offset_in_the_last_segment_moves_and_cuts_nothing() {
    for from_end in 1..=3 {
        for bit in (56..64).chain([7, 35]) {
            let (world, node) = filled(0);
            let file = segments(&node).pop().expect("a segment");
            let mut wrong = node.file_contents(&file).expect("a segment");
            let batches = Vec::from_iter(batch::batches(&wrong).map_while(Result::ok).map(|(_, range)| range));
            wrong[batches[batches.len() - from_end].start + bit / 8] ^= 1 << (bit % 8);
            node.put_file(&file, &wrong);
            let (_, error) = consume(&world, &node, 0, 30_000);
            assert_eq!(error.map(|error| error.code), Some(ErrorCode::KafkaStorageError), "bit {bit} of {from_end}");
            assert!(node.file_contents(&file).is_some_and(|now| now == wrong), "bit {bit} of {from_end}");
        }
    }
}

#[test]
fn a_partition_is_reported_as_long_as_its_reads_fail() {
    let (world, node) = filled(0);
    assert!(node.flip_bit(&segments(&node)[0], 2_000..2_001));
    with_store(&world, &node, async |store| {
        let stuck = || Vec::from_iter(store.common.options.jobs.stuck().into_iter().map(|job| job.subject));
        for _ in 0..2 {
            for _ in 0..5 {
                store.log(id(0)).read_local(request(0, 1)).await.expect_err("it is corrupt");
                node.runtime().sleep(Duration::from_secs(9)).await;
                assert_eq!(stuck(), ["topic0-0"]);
            }
            node.runtime().sleep(Duration::from_secs(20)).await;
            assert!(stuck().is_empty());
        }
    });
}

#[test]
fn readers_of_one_range_verify_it_once() {
    let (world, node) = filled(0);
    with_store(&world, &node, async |store| {
        let mut served = 0;
        for _ in 0..3 {
            served = store.log(id(0)).read_local(request(0, 30_000)).await.expect("readable").records.concat().len();
        }
        assert_eq!(store.stats().verified_bytes, served as u64);
    });
}

#[test]
fn a_lost_segment_that_no_list_has_is_no_gap_until_it_is_accepted() {
    let (world, node) = filled(0);
    let lost = segments(&node).remove(1).with_extension("");
    for (file, _) in node.files() {
        if file.with_extension("") == lost || file.to_string_lossy().contains("segment-lists/") {
            node.remove_path(&file);
        }
    }
    let (count, error) = consume(&world, &node, 0, 30_000);
    let message = error.expect("it is refused").message;
    assert!(count == 0 && message.contains("no segments with the offsets") && message.contains(GAPS_FILE), "{message}");
    node.put_file(path(GAPS_FILE), b"");
    with_store(&world, &node, async |store| {
        let first = lost.file_name().and_then(|name| name.to_str()?.parse().ok()).expect("a base offset");
        let records = decode(&store.log(id(0)).read_local(request(first, 1)).await.expect("readable"));
        assert!(records[0].0 > first && records[0].1 == records[0].0 as u64, "{records:?}");
    });
}

/// Reads at an offset in a hole, in two processes, and expects the record after the hole.
fn assert_hole_is_skipped(world: &SimWorld, node: &SimNode, hole: Range<i64>) {
    for _ in 0..2 {
        remove_states(node);
        world.block_on(async {
            let store = open(node, &Fatals::default(), 1, 0).await;
            let read = store.log(id(0)).read_local(request(hole.start, 1)).await.expect("readable");
            assert_eq!(decode(&read)[0], (hole.end, hole.end as u64));
            store.shutdown().await.expect("closes");
        });
        restart(node);
    }
}

fn base_of(segment: &Path) -> i64 {
    segment.file_stem().and_then(|name| name.to_str()?.parse().ok()).expect("a base offset")
}

/// An import or a restore leaves an empty file beside its holes. Those of earlier releases leave none.
#[test]
fn the_holes_of_an_import_or_a_restore_stay_readable() {
    for is_of_earlier_release in [false, true] {
        let (world, node) = filled(0);
        let all = segments(&node);
        for (file, _) in node.files() {
            if file.with_extension("log") == all[1] || file.to_string_lossy().contains("segment-lists/") {
                node.remove_path(&file);
            }
        }
        node.put_file(path(GAPS_FILE), b"");
        if is_of_earlier_release {
            assert!(node.remove_path(path(GAPS_FILE)));
        }
        assert_hole_is_skipped(&world, &node, base_of(&all[1])..base_of(&all[2]));
        // An earlier release has loaded the log, so only its list has the hole.
        assert!(node.remove_path(path(GAPS_FILE)));
        assert_hole_is_skipped(&world, &node, base_of(&all[1])..base_of(&all[2]));
    }
}

/// Starts the node, reads from each offset on, and expects the records at `offsets`. It does so with the files of this release and with
/// those of 0.5.0, which writes no [`GAPS_FILE`]; and each with and without the lists of segments, which a crash may precede.
pub(super) fn assert_holes_stay_readable(world: &SimWorld, node: &SimNode, config: &LogConfig, offsets: &[i64]) {
    for (has_gaps_file, has_lists) in [(true, true), (true, false), (false, true), (false, false)] {
        if !has_gaps_file {
            node.remove_path(path(GAPS_FILE));
        }
        if !has_lists {
            node.remove_path(Path::new(SimNode::DATA_DIR).join("segment-lists"));
        }
        remove_states(node);
        world.block_on(async {
            let store = open_assigned(node, dying_options(0, &Fatals::default()), [spec(0, 0, config.clone())]).await;
            for from in 0..=offsets[offsets.len() - 1] {
                let found = Vec::from_iter(survivors(&store, 0, from, 2_000).await.into_iter().map(|(at, _)| at));
                let expected = Vec::from_iter(offsets.iter().copied().filter(|at| *at >= from));
                assert_eq!(found, expected, "from {from}, {GAPS_FILE}: {has_gaps_file}, lists: {has_lists}");
            }
            store.shutdown().await.expect("closes");
        });
        restart(node);
    }
}

#[test]
fn the_holes_of_compaction_stay_readable() {
    let (world, node) = world(1);
    // The cleaner compacts only on demand.
    let config = LogConfig { min_cleanable_dirty_ratio: Ratio::new(1.0), ..ten_batches_a_segment() };
    let kept = [2, 22, 32, 34];
    world.block_on(async {
        let store = open_cleaning(&node, &Fatals::default(), [spec(0, 0, config.clone())]).await;
        for offset in 0..35_i64 {
            let key = if kept.contains(&offset) { offset as u8 } else { 34 };
            store.append(id(0), one_record(NOW + offset, Some(&[key]), &[key; 700]), LOCAL).await.expect("acked");
        }
        let mut state = store.log(id(0)).compact_now().await.expect("begins");
        while state.pending {
            node.runtime().sleep(Duration::from_millis(1)).await;
            state = store.log(id(0)).compaction_state().await.expect("a state");
        }
        store.shutdown().await.expect("closes");
    });
    restart(&node);
    assert_holes_stay_readable(&world, &node, &config, &kept);
    // An earlier release has compacted the log after a downgrade.
    node.put_file(path(GAPS_FILE), KnownGaps::default().encode().as_bytes());
    assert_holes_stay_readable(&world, &node, &config, &kept);
    assert_holes_stay_readable(&world, &node, &LogConfig { compacted: false, ..config }, &kept);
}

/// `mirror resume --accept-gaps` fills the offsets that the source has deleted with batches without records.
#[test]
fn the_holes_of_a_mirror_stay_readable() {
    let (world, node) = world(1);
    let config = LogConfig { compacted: false, is_mirrored: true, ..ten_batches_a_segment() };
    // One hole follows the last record of a segment, and one is inside a segment.
    let kept: Vec<i64> = (0..10).chain(30..35).chain(40..50).collect();
    world.block_on(async {
        let store = open_assigned(&node, dying_options(0, &Fatals::default()), [spec(0, 0, config.clone())]).await;
        let mut end = 0;
        for &offset in &kept {
            let mut record = of_one_key(offset);
            batch::assign(&mut record, Offset(offset), LeaderEpoch(0), None);
            let header = batch::parse_header(&record).expect("a header");
            let batches = fillers(end..offset, LeaderEpoch(0)).chain([(header, record.freeze())]).collect();
            let append = Append::mirrored(MirroredBatches { after: Offset(end), batches }, LOCAL);
            store.log(id(0)).append(append).await.expect("acked");
            end = offset + 1;
        }
        store.shutdown().await.expect("closes");
    });
    restart(&node);
    assert_holes_stay_readable(&world, &node, &config, &kept);
}

#[test]
fn a_segment_that_is_cut_after_its_last_index_entry_is_no_gap_unless_an_earlier_release_has_sealed_it() {
    let (world, node) = filled(0);
    let all = segments(&node);
    let bytes = node.file_contents(&all[0]).expect("a segment");
    let (header, range) = batch::batches(&bytes).map_while(Result::ok).last().expect("a batch");
    node.put_file(&all[0], &bytes[..range.start]);
    let index = node.file_contents(all[0].with_extension("index")).expect("an index");
    node.put_file(all[0].with_extension("index"), &index[..index.len() - 8]);
    let (count, error) = consume(&world, &node, 0, 30_000);
    assert_eq!((count as i64, error.map(|it| it.code)), (header.base_offset.0, Some(ErrorCode::KafkaStorageError)));
    assert!(node.remove_path(path(GAPS_FILE)));
    assert_hole_is_skipped(&world, &node, header.base_offset.0..base_of(&all[1]));
}

#[test]
fn only_the_first_roll_after_a_load_looks_for_the_file_of_the_gaps() {
    let (world, node) = filled(0);
    let before = segments(&node).len();
    with_store(&world, &node, async |store| {
        store.log(id(0)).load_local_offsets().await.expect("loads");
        node.disk_faults(|f| f.slow(DiskOp::Meta, GAPS_FILE, Duration::ZERO));
        for number in RECORDS..2 * RECORDS {
            store.append(id(0), batch_of(&[number], 4_000), LOCAL).await.expect("acked");
        }
        store.shutdown().await.expect("closes");
    });
    assert!(segments(&node).len() >= before + 2);
    assert_eq!(node.disk_faults(|f| f.hits()), 1);
}

#[test]
fn a_corrupt_log_start_deletes_nothing() {
    let (world, node) = filled(10);
    let file = path("log-start-offset-checkpoint");
    let right = String::from_utf8(node.file_contents(&file).expect("a log start")).expect("text");
    let before = segments(&node);
    for wrong in [right.replace(" 10\n", " 50\n"), right.replace(" 10\n", " 00\n"), String::new()] {
        node.put_file(&file, wrong.as_bytes());
        let message = consume(&world, &node, 50, 30_000).1.expect("it is refused").message;
        assert!(message.contains("log-start-offset-checkpoint is corrupt"), "{message}");
        assert_eq!(segments(&node), before);
    }
    node.put_file(&file, right.as_bytes());
    assert_eq!(consume(&world, &node, 10, 30_000).0, RECORDS - 10);
}

#[test]
fn deleted_records_stay_deleted_without_the_file_of_the_log_start() {
    let (world, node) = filled(10);
    let file = path("log-start-offset-checkpoint");
    assert!(node.remove_path(&file));
    assert_eq!(consume(&world, &node, 9, 30_000).1.map(|error| error.code), Some(ErrorCode::OffsetOutOfRange));
    assert_eq!(node.file_contents(&file), Some(log_start::encode("topic0", 0, 10).into_bytes()));
}

#[test]
fn a_read_that_begins_at_a_batch_with_a_lowered_offset_skips_no_record() {
    let (world, node) = filled(0);
    let file = segments(&node).remove(1);
    let right = node.file_contents(&file).expect("a segment");
    let batches = batch::batches(&right).map(|found| found.expect("whole"));
    for (header, range) in batches.skip(1).filter(|(header, _)| header.base_offset.0 % 2 == 1) {
        let mut wrong = right.clone();
        wrong[range.start + 7] ^= 1;
        node.put_file(&file, &wrong);
        let (count, error) = consume(&world, &node, header.base_offset.0, 30_000);
        assert_eq!((count, error.map(|error| error.code)), (0, Some(ErrorCode::KafkaStorageError)));
    }
}

/// The second read knows its position from the first one, and needs no index.
#[test]
fn a_read_that_is_repeated_notices_an_offset_that_was_lowered_meanwhile() {
    let (world, node) = filled(0);
    let file = segments(&node).remove(1);
    let mut bytes = node.file_contents(&file).expect("a segment");
    let odd = batch::batches(&bytes).map_while(Result::ok).skip(1).find(|(header, _)| header.base_offset.0 % 2 == 1);
    let (header, range) = odd.expect("a batch");
    bytes[range.start + 7] ^= 1;
    bytes.truncate((range.start + 8).next_multiple_of(BLOCK));
    with_store(&world, &node, async |store| {
        let asked = || request(header.base_offset.0, 200_000);
        store.log(id(0)).read_local(asked()).await.expect("readable");
        // Its bytes leave the cache.
        node.runtime().sleep(Duration::from_secs(20)).await;
        let segment = node.runtime().open(&file, OpenOptions::default()).await.expect("a segment");
        segment.write_at(0, &[bytes.into()]).await.expect("written");
        let error = store.log(id(0)).read_local(asked()).await.expect_err("a record would be skipped");
        assert_eq!(error.code, ErrorCode::KafkaStorageError);
    });
}

#[test]
fn a_corrupt_file_that_reveals_losses_refuses_the_start_until_it_is_removed() {
    for name in ["segment-lists/shard-0000", "journal-laps/shard-0000"] {
        let (world, node) = filled(0);
        // After a clean shutdown, nothing depends on the journal.
        world.block_on(async {
            let store = open(&node, &Fatals::default(), 2, 0).await;
            store.append(id(1), batch_of(&[0], 100), LOCAL).await.expect("acked");
        });
        restart(&node);
        let file = PathBuf::from(SimNode::DATA_DIR).join(name);
        let mut bytes = node.file_contents(&file).expect("a file");
        bytes[20] ^= 1;
        node.put_file(&file, &bytes);
        let opened = world.block_on(LogStore::open(node.runtime(), small_options(0, &Fatals::default())));
        assert!(matches!(&opened, Err(StoreError::Corrupt(why)) if why.contains(name)), "{opened:?}");
        restart(&node);
        assert!(node.remove_path(&file));
        assert_eq!(consume(&world, &node, 0, 30_000).0, RECORDS);
    }
}

/// Returns a stopped node whose partition has 20 records of each of the leader epochs 0 to 2.
fn with_three_epochs() -> (SimWorld, SimNode) {
    let (world, node) = world(1);
    for epoch in 0..3 {
        world.block_on(async {
            let store = open(&node, &Fatals::default(), 1, epoch).await;
            for number in 0..20 {
                store.append(id(0), batch_of(&[number], 4_000), LOCAL).await.expect("acked");
            }
            store.shutdown().await.expect("closes");
        });
        restart(&node);
    }
    (world, node)
}

#[test]
fn the_end_of_an_epoch_is_not_told_while_it_cannot_be_checked() {
    let (world, node) = with_three_epochs();
    world.block_on(async {
        let store = open(&node, &Fatals::default(), 1, 9).await;
        store.log(id(0)).load_local_offsets().await.expect("loads");
        node.disk_faults(|f| f.fail_every(DiskOp::Read, ".log"));
        let error = store.log(id(0)).local_epoch_end(LeaderEpoch(0), None).await.expect_err("it is unchecked");
        assert_eq!(error.code, ErrorCode::KafkaStorageError);
        node.disk_faults(|f| f.clear());
        let end = store.log(id(0)).local_epoch_end(LeaderEpoch(0), None).await.expect("it is checked");
        assert_eq!(end.end_offset, Offset(20));
    });
}

#[test]
fn a_corrupt_file_of_leader_epochs_sends_nobody_to_a_wrong_offset() {
    let (world, node) = with_three_epochs();
    let file = path("leader-epoch-checkpoint");
    assert_eq!(node.file_contents(&file).expect("epochs"), b"0\n3\n0 0\n1 20\n2 40\n");
    for (entries, is_right) in [
        ("1 20\n2 40", true),
        ("1 21\n2 40", false),
        ("1 10\n2 40", false),
        ("1 20\n2 41", false),
        ("1 20\n3 40", false),
    ] {
        node.put_file(&file, format!("0\n3\n0 0\n{entries}\n").as_bytes());
        world.block_on(async {
            let store = open(&node, &Fatals::default(), 1, 9).await;
            for epoch in 0..3 {
                match store.log(id(0)).local_epoch_end(LeaderEpoch(epoch), None).await {
                    Ok(end) => assert_eq!(end.end_offset, Offset(20 * i64::from(epoch + 1)), "{entries:?}"),
                    Err(error) => {
                        assert!(!is_right && error.message.contains("leader-epoch-checkpoint is corrupt"), "{error}")
                    }
                }
            }
        });
        restart(&node);
    }
}

#[test]
fn a_log_start_of_an_earlier_release_loads_and_gets_a_checksum() {
    let (world, node) = filled(10);
    let file = path("log-start-offset-checkpoint");
    node.put_file(&file, b"0\n1\ntopic0 0 10\n");
    assert_eq!(consume(&world, &node, 10, 30_000).0, RECORDS - 10);
    assert_eq!(node.file_contents(&file), Some(log_start::encode("topic0", 0, 10).into_bytes()));
}

#[test]
fn a_rewrite_number_of_an_earlier_release_gets_a_checksum_that_reveals_a_flipped_bit() {
    let (world, node) = filled(0);
    let file = path("segments-rewritten");
    node.put_file(&file, b"0000000000000007\n");
    assert_eq!(consume(&world, &node, 0, 30_000).0, RECORDS);
    let mut bytes = node.file_contents(&file).expect("the number");
    assert_eq!(bytes, rewrite_number::encode(7).into_bytes());
    bytes[15] ^= 1;
    node.put_file(&file, &bytes);
    let message = consume(&world, &node, 0, 30_000).1.expect("it is refused").message;
    assert!(message.contains("segments-rewritten is corrupt"), "{message}");
    assert!(node.remove_path(&file));
    assert_eq!(consume(&world, &node, 0, 30_000).0, RECORDS);
}

#[test]
fn a_cleaner_checkpoint_that_is_corrupt_lost_or_old_hides_no_removed_tombstones() {
    let (world, node) = world(65);
    let open = async || open_cleaning(&node, &Fatals::default(), [spec(0, 0, ten_batches_a_segment())]).await;
    world.block_on(async {
        let store = open().await;
        for later in 0..25 {
            store.append(id(0), of_one_key(later), LOCAL).await.expect("acked");
        }
        until(&node, || store.stats().compactions > 0).await;
        store.shutdown().await.expect("closes");
    });
    let file = path("cleaner-offset-checkpoint");
    let removed_end = |contents: Option<&str>| {
        restart(&node);
        match contents {
            Some(text) => node.put_file(&file, text.as_bytes()),
            None => assert!(node.remove_path(&file)),
        }
        world.block_on(async {
            let store = open().await;
            store.pause_compaction(Some(id(0)));
            store.log(id(0)).load_local_offsets().await.expect("loads");
            store.log(id(0)).removed_end().await.expect("it is known")
        })
    };
    let active = Offset(base_of(segments(&node).last().expect("a segment")));
    assert_eq!(removed_end(None), active);
    assert_eq!(removed_end(Some("0\n1\ntopic0 0 10\nremoved 0\ncrc32c=00000000\n")), active);
    assert_eq!(removed_end(Some("0\n1\ntopic0 0 10\n")), Offset(10));
    let checked = CleanerCheckpoint { compacted_end: 10, removed_end: 10 }.encode("topic0", 0);
    assert_eq!(node.file_contents(&file), Some(checked.into_bytes()));
}

fn compressed(codec: Compression, records: usize) -> Vec<u8> {
    let mut builder = BatchBuilder::default().compression(codec);
    for _ in 0..records {
        builder.push(NOW, None, Some(&[7; 1_000]));
    }
    builder.build(Offset(0), LeaderEpoch(-1))
}

#[test]
fn a_compressed_batch_that_cannot_be_read_is_not_acknowledged() {
    let (world, node) = world(1);
    with_store(&world, &node, async |store| {
        for codec in [Compression::Gzip, Compression::Snappy, Compression::Lz4, Compression::Zstd] {
            let good = compressed(codec, 5);
            let mut unfinished = BytesMut::from(&good[..good.len() - 4]);
            let length = (unfinished.len() - batch::LENGTH_END) as i32;
            unfinished[8..12].copy_from_slice(&length.to_be_bytes());
            let crc = batch::append_crc(0, &unfinished[batch::CRC_START..]);
            unfinished[batch::CRC_START - 4..batch::CRC_START].copy_from_slice(&crc.to_be_bytes());
            let refused = store.append(id(0), unfinished, LOCAL).await.expect_err("its stream has no end");
            assert_eq!(refused.code, ErrorCode::InvalidRecord, "{codec:?}");
            store.append(id(0), BytesMut::from(&good[..]), LOCAL).await.expect("acked");
        }
        assert_eq!(store.log(id(0)).appended_end(), Some(20));
    });
}

#[test]
fn a_light_client_does_not_wait_for_the_scans_of_heavy_ones() {
    let (world, node) = world(1);
    world.block_on(async {
        let store = open(&node, &Fatals::default(), 2, 0).await;
        for partition in 0..2 {
            store.log(id(partition)).load_local_offsets().await.expect("loads");
        }
        let batch = |records| BytesMut::from(&compressed(Compression::Zstd, records)[..]);
        let heavy: Vec<_> = (0..20).map(|_| store.append(id(0), batch(1_000), LOCAL)).collect();
        store.log(id(1)).favour(node.runtime().now());
        let light = store.append(id(1), batch(1), LOCAL);
        while store.log(id(1)).pending_appends() > 0 {
            node.runtime().yield_now().await;
        }
        assert!(store.log(id(0)).pending_appends() > 0, "the heavy batches were first");
        for appended in heavy.into_iter().chain([light]) {
            appended.await.expect("acked");
        }
    });
}
