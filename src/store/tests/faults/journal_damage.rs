//! Tests of a damaged journal. The store refuses to start after damage that a crash cannot have caused, and says what
//! is wrong. It accepts what a crash leaves behind.

use super::super::compaction::{of_one_key, ten_batches_a_segment};
use super::super::harness::*;
use super::super::unchecked_bytes::assert_holes_stay_readable;
use crate::*;
use bytes::Bytes;
use coreline_formats::log::journal::salvage::{LapPart, Salvage};
use coreline_formats::log::journal::{Entry, FRAME_HEADER_LEN, FrameBuilder, FrameHeader, decode_frame};
use coreline_formats::log::log_config::LogConfig;
use coreline_io::BLOCK;
use coreline_io::sim::{CrashKind, DiskOp, SimNode};
use std::path::{Path, PathBuf};
use std::time::Duration;

const SHARD: &str = "/data/journal/shard-0000";
const BATCHES: u64 = 60;
/// Value bytes of each batch. Each batch is written in a frame of its own.
const BATCH_BYTES: usize = 3_000;

/// Opens a store that flushes nothing by itself: the journal holds all batches, in two laps.
async fn open_unflushed(node: &SimNode) -> Result<Store, StoreError> {
    let mut options = dying_options(0, &Fatals::default());
    (options.flush_bytes, options.unflushed_bytes_max) = (64 << 20, 64 << 20);
    let store = LogStore::open(node.runtime(), options).await?;
    store.assign(spec(0, 0, small_config()));
    store.assignments_complete();
    Ok(store)
}

/// Returns a node that was restarted after [`BATCHES`] acknowledged batches. `how` says how it crashed; `None` stands
/// for a clean shutdown.
fn ended(seed: u64, how: Option<CrashKind>) -> (coreline_io::sim::SimWorld, SimNode) {
    let (world, node) = world(seed);
    world.block_on(async {
        let store = open_unflushed(&node).await.expect("opens");
        for n in 0..BATCHES {
            store.append(id(0), batch_of(&[n], BATCH_BYTES), LOCAL).await.expect("acked");
        }
        if how.is_none() {
            store.shutdown().await.expect("closes");
        }
    });
    node.crash_by(how.unwrap_or(CrashKind::Kill));
    node.restart();
    (world, node)
}

fn file(number: u64) -> PathBuf {
    Path::new(SHARD).join(format!("{number:06}.journal"))
}

/// Returns position and header of each frame of the newest lap in a journal file.
fn frames(node: &SimNode, path: &Path) -> Vec<(usize, FrameHeader)> {
    let bytes = Bytes::from(node.file_contents(path).expect("the file"));
    let (mut at, mut found) = (0, Vec::<(usize, FrameHeader)>::new());
    while let Some((header, _)) = decode_frame(&bytes.slice(at.min(bytes.len())..)) {
        if found.last().is_some_and(|(_, last)| last.lap != header.lap) {
            break;
        }
        found.push((at, header));
        at += header.encoded_len();
    }
    found
}

/// Flips a bit in frame `n` of a file. A negative `n` counts from the end. Returns the position of the frame.
fn damage(node: &SimNode, path: &Path, n: isize) -> usize {
    let frames = frames(node, path);
    let (at, _) = frames[if n < 0 { frames.len() - n.unsigned_abs() } else { n.unsigned_abs() }];
    let mut bytes = node.file_contents(path).expect("the file");
    bytes[at + 100] ^= 1;
    node.put_file(path, &bytes);
    at
}

#[test]
fn damage_that_a_crash_cannot_have_left_refuses_the_start() {
    type Damage = fn(&SimNode) -> Vec<String>;
    let table: [(&str, Damage); 7] = [
        ("a frame of the newest lap", |node| {
            let at = damage(node, &file(1), 3);
            let offset = frames(node, &file(0)).len() + 3;
            let missing =
                format!("partition 0 of the topic with id AAAAAAAAAAAAAAAAAAAAAQ offsets {offset} to {offset}");
            vec![format!("000001.journal: corrupt at byte {at}"), missing]
        }),
        ("the last frame of the lap before", |node| {
            vec![format!("000000.journal: corrupt at byte {}", damage(node, &file(0), -1)), "the next lap".to_owned()]
        }),
        ("the first frame of the newest lap", |node| {
            damage(node, &file(1), 0);
            vec!["000001.journal: corrupt at byte 0".to_owned()]
        }),
        ("the first frame of the lap before", |node| {
            damage(node, &file(0), 0);
            vec!["000000.journal: corrupt at byte 0".to_owned()]
        }),
        ("the file of the newest lap", |node| {
            assert!(node.remove_path(file(1)));
            vec!["000001.journal: missing".to_owned()]
        }),
        ("the file of the lap before", |node| {
            assert!(node.remove_path(file(0)));
            vec!["the file with lap 1 is missing".to_owned()]
        }),
        ("the directory", |node| {
            assert!(node.remove_path(SHARD));
            vec![format!("{SHARD}: missing after an unclean shutdown")]
        }),
    ];
    for (name, damage) in table {
        for how in [Some(CrashKind::Kill), Some(CrashKind::PowerLoss), None] {
            let (world, node) = ended(60, how);
            assert!(how.is_none() || frames(&node, &file(1)).len() > 5, "two laps");
            let words = damage(&node);
            // Every start must be refused, not only the first.
            for _ in 0..2 {
                let opened = world.block_on(open_unflushed(&node));
                match (opened, how) {
                    // After a clean shutdown the journal is not needed.
                    (Ok(store), None) => {
                        let found = world.block_on(read_all(&store, id(0), 0, 50_000));
                        assert_eq!(found.len() as u64, BATCHES, "{name}");
                        break;
                    }
                    (Ok(_), Some(how)) => panic!("{name}, {how:?}: it opens"),
                    (Err(error), _) => {
                        let error = error.to_string();
                        let command = format!("coreline log salvage {SHARD}");
                        for word in words.iter().chain([&command]) {
                            assert!(error.contains(word), "{name}, {how:?}: {error:?} does not say {word:?}");
                        }
                    }
                }
                node.crash_by(CrashKind::PowerLoss);
                node.restart();
            }
        }
    }
}

/// Replaces the journal as `coreline log salvage` does. That of 0.5.0 writes the same frames.
#[test]
fn the_holes_of_a_salvaged_journal_stay_readable() {
    let (world, node) = world(68);
    world.block_on(async {
        let store = open_unflushed(&node).await.expect("opens");
        for n in 0..25 {
            store.append(id(0), of_one_key(n), LOCAL).await.expect("acked");
        }
    });
    restart(&node);
    // Descending, because frames are found only up to the first corrupt one.
    let lost = [15, 11, 10];
    for offset in lost {
        damage(&node, &file(0), offset as isize);
    }
    let lap = LapPart::read(&node.file_contents(file(0)).expect("the file").into()).expect("intact frames");
    let left = Salvage::of(vec![lap], |_| None).expect("known entries");
    node.put_file(file(1), &left.encode(left.newest.next(1)).collect::<Vec<_>>().concat());
    assert!(node.remove_path(file(0)));
    node.remove_path("/data/journal/high-watermarks");
    // One hole follows the last record of a segment, and one is inside a segment.
    let config = LogConfig { compacted: false, ..ten_batches_a_segment() };
    let kept: Vec<i64> = (0..25).filter(|offset| !lost.contains(offset)).collect();
    assert_holes_stay_readable(&world, &node, &config, &kept);
}

fn cut(node: &SimNode, path: &Path, len: usize) {
    node.put_file(path, &node.file_contents(path).expect("the file")[..len]);
}

/// The first lap ends far from the end of its file, and in the last one a file is used again.
#[test]
fn a_truncated_or_removed_file_of_the_newest_lap_refuses_the_start() {
    for (preallocates, batches) in [(false, 1), (false, 5), (true, 5), (false, 110), (true, 110)] {
        let (world, node) = world(65);
        let lap = world.block_on(async {
            let store = open(&node, &Fatals::default(), 1, 0).await;
            if preallocates {
                store.preallocate_journal();
                node.runtime().sleep(Duration::from_secs(2)).await;
            }
            for n in 0..batches {
                store.append(id(0), batch_of(&[n], BATCH_BYTES), LOCAL).await.expect("acked");
            }
            store.storage.journal.last_lap()
        });
        assert_eq!(lap.number() > 3, batches > 100);
        node.crash_by(CrashKind::PowerLoss);
        let files = paths(&node).into_iter().filter(|path| path.ends_with(".journal"));
        let mut files = files.map(PathBuf::from);
        let path = files.find(|path| frames(&node, path).first().is_some_and(|(_, first)| first.lap == lap));
        let path = path.expect("the file of the newest lap");
        let whole = node.file_contents(&path).expect("the file");
        let (last, _) = frames(&node, &path).pop().expect("a frame");
        for len in [Some(0), Some(100), Some(last), Some(last + 100), None] {
            match len {
                Some(len) => cut(&node, &path, len),
                None => assert!(node.remove_path(&path)),
            }
            node.restart();
            let error = world.block_on(open_unflushed(&node)).expect_err("refused").to_string();
            let what = len.map_or("missing".to_owned(), |len| format!("truncated to {len} bytes"));
            assert!(error.contains(&format!("{}: {what}", path.display())), "{preallocates}, {batches}: {error}");
            node.crash_by(CrashKind::Kill);
            node.put_file(&path, &whole);
        }
        node.restart();
        let store = world.block_on(open_unflushed(&node)).expect("opens");
        assert_eq!(world.block_on(read_all(&store, id(0), 0, 50_000)).len() as u64, batches);
    }
}

/// The disk is too full for the length of the next file and for its first frame, so only the note knows of that lap.
#[test]
fn a_lap_without_frames_is_no_damage_and_hides_none_of_the_lap_before() {
    for is_cut in [false, true] {
        let (world, node) = ended(66, Some(CrashKind::Kill));
        world.block_on(async {
            let store = open_unflushed(&node).await.expect("opens");
            for path in [".journal", ".log"] {
                node.disk_faults(|f| f.no_room(DiskOp::Write, path));
            }
            store.append(id(0), batch_of(&[BATCHES], BATCH_BYTES), LOCAL).await.expect_err("the disk is full");
            assert_eq!(store.storage.journal.last_lap().number(), 3);
        });
        node.crash_by(CrashKind::PowerLoss);
        node.disk_faults(|f| f.clear());
        if is_cut {
            cut(&node, &file(1), 2 * BLOCK);
        }
        node.restart();
        match world.block_on(open_unflushed(&node)) {
            Ok(store) => {
                assert!(!is_cut, "it opens");
                assert_eq!(world.block_on(read_all(&store, id(0), 0, 50_000)).len() as u64, BATCHES);
            }
            Err(error) => assert!(is_cut && error.to_string().contains("000001.journal: corrupt at byte"), "{error}"),
        }
    }
}

/// Earlier releases extend a file with its frames, and their note has no length.
#[test]
fn a_short_file_of_an_earlier_release_opens() {
    const NOTE: &str = "/data/journal-laps/shard-0000";
    let (world, node) = ended(67, Some(CrashKind::Kill));
    let (header, entries) = decode_frame(&node.file_contents(NOTE).expect("the note").into()).expect("whole");
    // This is also the pattern by which 0.5.0 reads the note.
    let [Entry::LiveFrom { lap, .. }] = entries[..] else { panic!("{entries:?}") };
    let mut old = FrameBuilder::default();
    old.push(&Entry::LiveFrom { lap, frames_before: None });
    node.put_file(NOTE, &old.finish(header.lap, header.sequence).bytes);
    let (last, _) = frames(&node, &file(1)).pop().expect("a frame");
    cut(&node, &file(1), last + 100);
    let store = world.block_on(open_unflushed(&node)).expect("opens");
    assert_eq!(world.block_on(read_all(&store, id(0), 0, 50_000)).len() as u64, BATCHES - 1);
}

/// Damage of the newest frame looks like a frame that the crash has torn.
#[test]
fn the_last_frame_of_all_may_be_torn() {
    let (world, node) = ended(61, Some(CrashKind::Kill));
    damage(&node, &file(1), -1);
    let store = world.block_on(open_unflushed(&node)).expect("opens");
    let found = world.block_on(read_all(&store, id(0), 0, 50_000));
    assert_eq!(found.len() as u64, BATCHES - 1);
}

/// Writes the journal in the format of older versions, which did not record which frames were durable. With
/// `durability=written` a power loss may have taken a frame and left later ones, so the store must open: it keeps the
/// frames before the damage.
#[test]
fn a_journal_that_says_nothing_of_flushes_opens_as_it_did() {
    for damaged in [None, Some(3)] {
        let (world, node) = ended(62, Some(CrashKind::Kill));
        for path in [file(0), file(1)] {
            let bytes = Bytes::from(node.file_contents(&path).expect("the file"));
            let mut old = Vec::new();
            for (at, header) in frames(&node, &path) {
                let (_, entries) = decode_frame(&bytes.slice(at..)).expect("whole");
                let mut frame = FrameBuilder::default();
                for entry in &entries {
                    frame.push(&match entry {
                        Entry::LiveFrom { lap, .. } => Entry::LiveFrom { lap: *lap, frames_before: None },
                        entry => entry.clone(),
                    });
                }
                let frame = frame.finish(header.lap, header.sequence).bytes;
                assert_eq!(frame[33..36], [0; 3], "the note is where there were zeros");
                old.extend_from_slice(&frame);
            }
            node.put_file(&path, &old);
        }
        assert!(node.remove_path("/data/journal-laps"));
        let kept = damaged.map_or(BATCHES, |n| (frames(&node, &file(0)).len() + n) as u64);
        if let Some(n) = damaged {
            damage(&node, &file(1), n as isize);
        }
        let store = world.block_on(open_unflushed(&node)).expect("opens");
        let found = world.block_on(read_all(&store, id(0), 0, 50_000));
        assert_eq!(found.len() as u64, kept, "{damaged:?}");
    }
}

/// For another number of cores, an older version empties the journals and removes them. It does not know the notes about
/// their laps.
#[test]
fn a_journal_that_an_older_version_has_removed_is_not_missed() {
    const NOTE: &str = "/data/journal-laps/shard-0000";
    for how in [Some(CrashKind::Kill), None] {
        let (world, node) = ended(64, how);
        assert!(node.remove_path(SHARD));
        assert_eq!(world.block_on(open_unflushed(&node)).is_err(), how.is_some(), "{how:?}");
        node.crash_by(CrashKind::Kill);
        node.restart();
        let remove = || world.block_on(remove_outdated_notes(&node.runtime(), Path::new(SimNode::DATA_DIR)));
        node.disk_faults(|f| f.fail_next(DiskOp::Read, NOTE));
        remove().expect_err("the note may still count");
        remove().expect("the disk works");
        assert_eq!(node.file_contents(NOTE).is_none(), how.is_some(), "the note of a clean shutdown stays: {how:?}");
        world.block_on(open_unflushed(&node)).expect("opens");
    }
}

/// Earlier builds would have taken the frame for the end of the journal.
#[test]
fn an_entry_of_a_newer_version_refuses_the_start() {
    let (world, node) = ended(63, Some(CrashKind::Kill));
    let (at, header) = frames(&node, &file(1)).pop().expect("a frame");
    let mut bytes = node.file_contents(file(1)).expect("the file");
    bytes[at + FRAME_HEADER_LEN] = 200;
    let crc = crc32c::crc32c(&bytes[at + 8..at + FRAME_HEADER_LEN + header.length as usize]);
    bytes[at + 4..at + 8].copy_from_slice(&crc.to_be_bytes());
    node.put_file(file(1), &bytes);
    let error = world.block_on(open_unflushed(&node)).expect_err("refused");
    assert!(error.to_string().contains("entry of kind 200"), "{error}");
}

#[test]
fn a_clean_mark_that_a_killed_start_removed_does_not_come_back() {
    for seed in 0..32 {
        let (world, node) = ended(seed, None);
        let mark = Path::new(SHARD).join("clean");
        world.block_on(async { node.runtime().remove_file(&mark).await.expect("the mark of a clean end") });
        node.crash_by(CrashKind::Kill);
        node.restart();
        world.block_on(async { drop(open_unflushed(&node).await.expect("opens")) });
        node.crash_by(CrashKind::PowerLoss);
        node.restart();
        assert_eq!(node.file_contents(&mark), None, "seed {seed}: segments may hold what no sync covers");
    }
}
